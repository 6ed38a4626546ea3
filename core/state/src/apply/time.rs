//! Sets the state's time back after a wrong clock has moved it ahead.
//!
//! Whatever waits or expires counts from a recorded time. A recorded time in the future would let nothing end until
//! then, so it becomes the present. Audit records stay as they are, because their chain protects them.

use super::audit::format_duration;
use super::cluster::set_network;
use super::transaction::Transaction;
use crate::event::ObjectKey;
use crate::model::file_record::{FileRecordKey, Reading};
use crate::model::ids::{NodeId, RotationId, SecretId, ServiceId, TaskId};
use crate::model::network::Network;
use crate::store::indexes::Id;

/// Does nothing if the time of the proposal is not earlier than the state's.
pub(super) fn set_back(transaction: &mut Transaction<'_>) {
    let now_ms = transaction.now_ms;
    let ahead_ms = u64::try_from(transaction.state.at_ms().saturating_sub(now_ms)).unwrap_or(0);
    if ahead_ms == 0 {
        return;
    }
    let limit = |times: &mut [&mut i64]| times.iter_mut().for_each(|time| **time = now_ms.min(**time));
    edit_changed::<NodeId>(transaction, |node| limit(&mut [&mut node.created_at_ms, &mut node.state_since_ms]));
    edit_changed::<SecretId>(transaction, |secret| {
        limit(&mut [&mut secret.created_at_ms, &mut secret.updated_at_ms]);
        for version in secret.versions.values_mut() {
            limit(&mut [&mut version.created_at_ms, &mut version.state_since_ms]);
        }
        if let Some((failed_ms, _)) = secret.schedule_failure.as_deref_mut() {
            limit(&mut [failed_ms]);
        }
    });
    edit_changed::<ServiceId>(transaction, |service| {
        limit(&mut [&mut service.created_at_ms, &mut service.updated_at_ms]);
        if let Some(update) = &mut service.update_status {
            limit(&mut [&mut update.started_at_ms, &mut update.completed_at_ms]);
        }
    });
    edit_changed::<TaskId>(transaction, |task| {
        let status = &mut task.status;
        limit(&mut [&mut task.created_at_ms, &mut status.since_ms, &mut status.running_since_ms]);
    });
    edit_changed::<RotationId>(transaction, |rotation| {
        limit(&mut [&mut rotation.started_at_ms, &mut rotation.finished_at_ms]);
    });
    edit_changed::<FileRecordKey>(transaction, |file_record| limit(&mut [&mut file_record.since_ms]));
    let reads = transaction.state.format4.reads.iter();
    let later = reads.filter(|(_, reading)| matches!(reading, Reading::Read(at_ms) if *at_ms > now_ms));
    for key in later.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
        transaction.set_reading(&key, Some(Reading::Read(now_ms)));
    }
    let limit_since = |since_ms: &mut Option<i64>| *since_ms = since_ms.map(|since_ms| since_ms.min(now_ms));
    transaction.edit_part(|state| &mut state.format5.outside_held_since_ms, limit_since);
    transaction.edit_part(|state| &mut state.format5.runners_refused_since_ms, limit_since);
    let later = transaction.state.networks().values().filter(|network| network.created_at_ms > now_ms);
    for network in later.cloned().collect::<Vec<_>>() {
        set_network(transaction, &network.name, Some(Network { created_at_ms: now_ms, ..network.clone() }));
    }
    let later = transaction.state.suspect_machines().iter().filter(|(_, machine)| machine.since_ms > now_ms);
    for (id, mut machine) in later.map(|(id, machine)| (id.clone(), machine.clone())).collect::<Vec<_>>() {
        machine.since_ms = now_ms;
        super::suspect_machine::set(transaction, &id, Some(machine));
    }
    super::operator::history::set_back(transaction);
    transaction.edit_monitoring(|monitoring| {
        monitoring.findings.values_mut().for_each(|finding| limit(&mut [&mut finding.since_ms]));
        monitoring.backups.iter_mut().for_each(|backup| limit(&mut [&mut backup.at_ms]));
        monitoring.former_operators.iter_mut().for_each(|former| limit(&mut [&mut former.removed_at_ms]));
        monitoring.backup_schedule.iter_mut().for_each(|schedule| limit(&mut [&mut schedule.since_ms]));
    });
    transaction.emit_change(ObjectKey::Cluster);
    let back = format_duration(ahead_ms - ahead_ms % 1_000);
    transaction.audit("cluster.time", transaction.cluster_name(), format!("{back} back, because a clock was wrong"));
}

/// Changes the objects for which `edit` makes a difference.
fn edit_changed<I: Id<Object: PartialEq>>(transaction: &mut Transaction<'_>, edit: impl Fn(&mut I::Object)) {
    let is_changed = |object: &I::Object| {
        let mut edited = object.clone();
        edit(&mut edited);
        edited != *object
    };
    let changed = I::objects(&transaction.state.base).iter().filter(|(_, object)| is_changed(object));
    for id in changed.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
        transaction.edit(&id, &edit);
    }
}

#[cfg(test)]
mod tests {
    use crate::command::{Actor, Command, Proposal};
    use crate::model::file_record::{FileRecordState, Reading};
    use crate::store::State;
    use crate::testing::{Script, create, receipt, receipts, rotate, secret};

    const HOUR_MS: i64 = 3_600_000;

    fn apply_at(state: &mut State, at_ms: i64, command: Command) {
        let actor = Actor { name: "system".into(), from: "local".into() };
        state.apply(state.index() + 1, &Proposal { at_ms, actor, command }).unwrap();
        assert_eq!(state.check(), Vec::<String>::new());
    }

    #[test]
    fn after_the_time_is_set_back_nothing_but_the_audit_chain_is_in_the_future() {
        let mut script = Script::with_web(&["db"]);
        let state = &mut script.state;
        let created_ms = state.secrets()[&secret("db")].created_at_ms;
        apply_at(state, HOUR_MS, rotate("db", 2));
        apply_at(state, HOUR_MS, receipts("n1", vec![receipt("t1", "db", 1, FileRecordState::Present)]));
        let key = state.file_records().keys().next().unwrap().clone();
        state.format4.reads.insert(key.clone(), Reading::Read(HOUR_MS));
        apply_at(state, 2_000, create("key"));
        assert_eq!(state.at_ms(), HOUR_MS, "no other command moves the time back");

        apply_at(state, 2_000, Command::SetTimeBack);
        assert_eq!(state.at_ms(), 2_000);
        let db = &state.secrets()[&secret("db")];
        assert_eq!((db.created_at_ms, db.versions[&1].created_at_ms), (created_ms, created_ms), "earlier times stay");
        assert_eq!((db.versions[&1].state_since_ms, db.versions[&2].created_at_ms), (2_000, 2_000));
        assert_eq!(state.reading(&key), Some(Reading::Read(2_000)));
        assert!(state.rotations().values().all(|rotation| rotation.started_at_ms == 2_000));
        assert!(state.file_records().values().all(|file_record| file_record.since_ms <= 2_000));
        assert!(state.tasks().values().all(|task| task.status.since_ms <= 2_000));
        let last = state.audit().next_back().unwrap();
        assert_eq!((last.at_ms, last.detail.as_str()), (2_000, "3598s back, because a clock was wrong"));

        let before = state.digest();
        apply_at(state, 3_000, Command::SetTimeBack);
        assert_eq!(state.digest(), before, "the time is never set ahead");
    }
}
