//! Sets the state's time back after a wrong clock has moved it ahead.
//!
//! Timeouts and expiries count from recorded times, so a recorded time in the future would delay them until then. Such
//! times are therefore set to the present. Audit records keep their times, because they are hashed.

use super::audit::format_duration;
use super::cluster::set_network;
use super::transaction::Transaction;
use crate::event::ObjectKey;
use crate::model::file_record::{FileRecordKey, Reading};
use crate::model::ids::{NodeId, RotationId, SecretId, ServiceId, TaskId};
use crate::model::network::Network;
use crate::store::indexes::Id;

/// Sets the state's time back to the time of the current command, along with later times at which things happened, such
/// as the creation of a secret. Does nothing unless the command's time is earlier than the state's.
pub(super) fn set_back(transaction: &mut Transaction<'_>) {
    let ahead_ms = u64::try_from(transaction.state.at_ms().saturating_sub(transaction.now_ms)).unwrap_or(0);
    if ahead_ms == 0 {
        return;
    }

    set_back_objects(transaction);
    set_back_reads(transaction);
    set_back_cluster(transaction);
    super::operator::history::set_back(transaction);
    set_back_monitoring(transaction);

    // Because something has changed, `Transaction::finish` sets the state's time to that of the proposal.
    transaction.emit_change(ObjectKey::Cluster);
    let whole_seconds = format_duration(ahead_ms - ahead_ms % 1_000);
    transaction.audit(
        "cluster.time",
        transaction.cluster_name(),
        format!("{whole_seconds} back, because a clock was wrong"),
    );
}

/// Sets a time that is in the future to the present.
fn clamp_to_now(time_ms: &mut i64, now_ms: i64) {
    *time_ms = now_ms.min(*time_ms);
}

/// Moves the timestamps of nodes, secrets, services, tasks, rotations and file records back to the present, if they lie
/// in the future.
fn set_back_objects(transaction: &mut Transaction<'_>) {
    let now_ms = transaction.now_ms;
    edit_all::<NodeId>(transaction, |node| {
        clamp_to_now(&mut node.created_at_ms, now_ms);
        clamp_to_now(&mut node.state_since_ms, now_ms);
    });
    edit_all::<SecretId>(transaction, |secret| {
        clamp_to_now(&mut secret.created_at_ms, now_ms);
        clamp_to_now(&mut secret.updated_at_ms, now_ms);
        for version in secret.versions.values_mut() {
            clamp_to_now(&mut version.created_at_ms, now_ms);
            clamp_to_now(&mut version.state_since_ms, now_ms);
        }
        if let Some((failed_at_ms, _)) = secret.schedule_failure.as_deref_mut() {
            clamp_to_now(failed_at_ms, now_ms);
        }
    });
    edit_all::<ServiceId>(transaction, |service| {
        clamp_to_now(&mut service.created_at_ms, now_ms);
        clamp_to_now(&mut service.updated_at_ms, now_ms);
        if let Some(update) = &mut service.update_status {
            clamp_to_now(&mut update.started_at_ms, now_ms);
            clamp_to_now(&mut update.completed_at_ms, now_ms);
        }
    });
    edit_all::<TaskId>(transaction, |task| {
        clamp_to_now(&mut task.created_at_ms, now_ms);
        clamp_to_now(&mut task.status.since_ms, now_ms);
        clamp_to_now(&mut task.status.running_since_ms, now_ms);
    });
    edit_all::<RotationId>(transaction, |rotation| {
        clamp_to_now(&mut rotation.started_at_ms, now_ms);
        clamp_to_now(&mut rotation.finished_at_ms, now_ms);
    });
    edit_all::<FileRecordKey>(transaction, |file_record| clamp_to_now(&mut file_record.since_ms, now_ms));
}

/// Moves the recorded times at which programs read their files back to the present, if they lie in the future.
fn set_back_reads(transaction: &mut Transaction<'_>) {
    let now_ms = transaction.now_ms;
    let reads = transaction.state.secrets.reads.iter();
    let future_reads = reads.filter(|(_, reading)| matches!(reading, Reading::Read(at_ms) if *at_ms > now_ms));
    let keys: Vec<FileRecordKey> = future_reads.map(|(key, _)| key.clone()).collect();
    for key in keys {
        transaction.set_reading(&key, Some(Reading::Read(now_ms)));
    }
}

/// Moves the cluster-wide timestamps back to the present, if they lie in the future.
///
/// These say when the cluster was restored, when it stopped allowing runners, when each network was created, and when
/// each machine became suspect.
fn set_back_cluster(transaction: &mut Transaction<'_>) {
    let now_ms = transaction.now_ms;
    // `outside_held_since_ms` is the time of the restore, since which changes in other systems are suspended.
    let restored_at_ms = transaction.state.outside_held_since_ms.map(|since_ms| since_ms.min(now_ms));
    transaction.set_unhashed_field(|state| &mut state.outside_held_since_ms, restored_at_ms);
    let refused_since_ms = transaction.state.access.runners_refused_since_ms.map(|since_ms| since_ms.min(now_ms));
    transaction.set_unhashed_field(|state| &mut state.access.runners_refused_since_ms, refused_since_ms);

    let future_networks: Vec<Network> =
        transaction.state.networks().values().filter(|network| network.created_at_ms > now_ms).cloned().collect();
    for network in future_networks {
        set_network(transaction, &network.name, Some(Network { created_at_ms: now_ms, ..network.clone() }));
    }

    let future_machines = transaction.state.suspect_machines().iter().filter(|(_, machine)| machine.since_ms > now_ms);
    let future_machines: Vec<_> = future_machines.map(|(id, machine)| (id.clone(), machine.clone())).collect();
    for (id, mut machine) in future_machines {
        machine.since_ms = now_ms;
        super::suspect_machine::store(transaction, &id, Some(machine));
    }
}

fn set_back_monitoring(transaction: &mut Transaction<'_>) {
    let now_ms = transaction.now_ms;
    transaction.edit_monitoring(|monitoring| {
        for finding in monitoring.findings.values_mut() {
            clamp_to_now(&mut finding.since_ms, now_ms);
        }
        for backup in &mut monitoring.backups {
            clamp_to_now(&mut backup.at_ms, now_ms);
        }
        for operator in &mut monitoring.former_operators {
            clamp_to_now(&mut operator.removed_at_ms, now_ms);
        }
        if let Some(schedule) = &mut monitoring.backup_schedule {
            clamp_to_now(&mut schedule.since_ms, now_ms);
        }
    });
}

/// Applies `edit` to all objects of one kind. Objects that it would not change are not written, and get no event.
fn edit_all<I: Id<Object: PartialEq>>(transaction: &mut Transaction<'_>, edit: impl Fn(&mut I::Object)) {
    let mut changed_ids = Vec::new();
    for (id, object) in I::objects(transaction.state) {
        let mut edited_copy = object.clone();
        edit(&mut edited_copy);
        if edited_copy != *object {
            changed_ids.push(id.clone());
        }
    }
    for id in changed_ids {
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
        assert_eq!(state.invariant_violations(), Vec::<String>::new());
    }

    #[test]
    fn after_the_time_is_set_back_nothing_but_the_audit_chain_is_in_the_future() {
        let mut script = Script::with_web(&["db"]);
        let state = &mut script.state;
        let created_ms = state.secrets()[&secret("db")].created_at_ms;
        apply_at(state, HOUR_MS, rotate("db", 2));
        apply_at(state, HOUR_MS, receipts("n1", vec![receipt("t1", "db", 1, FileRecordState::Present)]));
        let key = state.file_records().keys().next().unwrap().clone();
        state.secrets.reads.insert(key.clone(), Reading::Read(HOUR_MS));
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
