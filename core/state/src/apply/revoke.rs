//! Revokes a secret or one version: cuts its files and drops the sealed value at once. The version is destroyed once
//! the last worker has confirmed the erasure.

use wardroom_records::audit::{Event, Versions};

use super::audit::counted;
use super::rotation::end;
use super::secret::{credential, retire};
use super::transaction::Transaction;
use super::{check_unchanged, file_record, manager_keys, unconfirmed_copy, version};
use crate::model::file_record::FileRecordKey;
use crate::model::ids::{SecretId, ServiceId, TaskId};
use crate::model::keys::{DekOrderReason, version_list};
use crate::model::rotation::RotationPhase;
use crate::model::secret::{Secret, VersionState};
use crate::model::task::Task;
use crate::refusal::Refusal;

/// Revokes one version, or all of them.
pub(super) fn apply(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    version: Option<u32>,
    expected: Option<u64>,
) -> Result<(), Refusal> {
    check_unchanged(transaction.state.require(id)?.version_index, expected)?;
    match version {
        None => revoke_all(transaction, id),
        Some(number) => revoke_version(transaction, id, number),
    }
}

/// Revokes a value, and orders every manager to destroy the key of its old records.
pub(super) fn shred(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    version: Option<u32>,
    expected: Option<u64>,
) -> Result<(), Refusal> {
    manager_keys::check_dek_order_limit(transaction.state)?;
    match apply(transaction, id, version, expected) {
        // The value may be revoked already, but records from before can still be read.
        Ok(()) | Err(Refusal::AlreadyRevoked { .. } | Refusal::VersionAlreadyRevoked { .. }) => {}
        Err(refusal) => return Err(refusal),
    }
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    let versions = version.map_or_else(|| secret.versions.keys().copied().collect(), |number| vec![number]);
    let description = version_list(&versions);
    credential::mark_shredded(transaction, id, &versions);
    let order = manager_keys::order_new_deks(
        transaction,
        DekOrderReason::Shred { secret: id.clone(), name: name.clone(), versions },
    );
    let detail = format!("{description}: DEK order {order}, {}", manager_keys::pending(transaction.state, order));
    transaction.audit("secret.shred", name, detail);
    Ok(())
}

/// Revokes every version, and removes the grants too.
fn revoke_all(transaction: &mut Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    let live = live_versions(secret);
    let services: Vec<ServiceId> = transaction.state.services_with(id).map(|service| service.id.clone()).collect();
    if live.is_empty() && services.is_empty() {
        return Err(Refusal::AlreadyRevoked { secret: name });
    }

    end(transaction, id, RotationPhase::Failed, "the secret was revoked");
    for service in &services {
        transaction.edit(service, |service| {
            service.spec.grants.retain(|grant| grant.secret != *id);
            if let Some(previous) = &mut service.previous {
                previous.grants.retain(|grant| grant.secret != *id);
            }
        });
    }
    credential::include_other_account(transaction, id);
    let erasure_pending = withdraw(transaction, id, &live, |_| true);
    let note = format!("every version, cut from {}, {erasure_pending}", counted(services.len(), "service"));
    transaction.audit_event(&Event::Revoked { versions: Versions::all(&name), note: &note });
    for number in live {
        version::finish_revocation(transaction, id, number);
    }
    Ok(())
}

/// Revokes one version and keeps the grants. Without its current version, the secret has none until the next rotation.
fn revoke_version(transaction: &mut Transaction<'_>, id: &SecretId, number: u32) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    if !secret.versions.contains_key(&number) {
        return Err(Refusal::VersionNotFound { secret: name, version: number });
    }
    if !live_versions(secret).contains(&number) {
        return Err(Refusal::VersionAlreadyRevoked { secret: name, version: number });
    }

    if transaction.state.running_rotation(id).is_some_and(|rotation| rotation.to == number) {
        end(transaction, id, RotationPhase::Failed, &format!("v{number} was revoked"));
    }
    let erasure_pending = withdraw(transaction, id, &[number], |version| version == number);
    transaction.audit_event(&Event::Revoked { versions: Versions::one(&name, number), note: &erasure_pending });
    version::finish_revocation(transaction, id, number);
    Ok(())
}

fn live_versions(secret: &Secret) -> Vec<u32> {
    let gone = |state| matches!(state, VersionState::Revoked | VersionState::Destroyed);
    secret.versions.values().filter(|version| !gone(version.state)).map(|version| version.number).collect()
}

/// Deletes the values of the `live` versions, and orders the erasure of all files whose version `is_affected`. Returns
/// how many workers have to confirm it, as `2 erasure receipts owed`.
fn withdraw(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    live: &[u32],
    is_affected: impl Fn(u32) -> bool,
) -> String {
    let has_one = |task: &&Task| task.files.iter().any(|file| file.secret == *id && is_affected(file.version));
    let tasks: Vec<TaskId> = transaction.state.tasks_with(id).filter(has_one).map(|task| task.id.clone()).collect();
    for task in &tasks {
        transaction.edit(task, |task| task.files.retain(|file| file.secret != *id || !is_affected(file.version)));
        file_record::update_insertions(transaction, task);
    }
    let keys = transaction.state.file_records_of_secret(id).map(|(key, _)| key).filter(|key| is_affected(key.version));
    let keys: Vec<FileRecordKey> = keys.cloned().collect();
    let mut owing = 0;
    for key in &keys {
        owing += usize::from(file_record::order_erasure(transaction, key));
        unconfirmed_copy::swarm::revoke(transaction, key);
    }
    retire::audit_unretired_versions(transaction, id, |number| live.contains(&number), "revoked");
    credential::revoke(transaction, id, &is_affected);
    let now_ms = transaction.now_ms;
    transaction.edit(id, |secret| {
        for number in live {
            secret.set_version_state(*number, VersionState::Revoked, now_ms);
        }
        secret.current = secret.current.filter(|current| !live.contains(current));
    });
    let open = keys.iter().filter(|key| transaction.state.unconfirmed_copy(key).is_some()).count();
    match (owing, open) {
        (0, 0) => "no worker holds it".to_owned(),
        (owing, 0) => format!("{} owed", counted(owing, "erasure receipt")),
        (owing, open) => format!("{} owed, {open} open elsewhere", counted(owing, "erasure receipt")),
    }
}

#[cfg(test)]
mod tests {
    use crate::command::{Command, TaskChange};
    use crate::model::file_record::FileRecordState::{Erased, Present};
    use crate::model::ids::TaskId;
    use crate::model::secret::VersionState;
    use crate::testing::{self, Script, change, expect, inventory, receipt, receipts, revoke, rotate, spec, update};

    #[test]
    fn a_revoked_secret_is_destroyed_after_the_last_erasure_receipt() {
        let mut script = Script::with_web(&["api", "db"]);
        script.start("t2", "web", "n2");
        for (node, task) in [("n1", "t1"), ("n2", "t2")] {
            script.play(receipts(node, vec![receipt(task, "db", 1, Present), receipt(task, "api", 1, Present)]));
        }
        expect(
            &script.play(revoke("db", None)),
            "secret s-db
             service svc-web
             task t1
             task t2
             holding s-db v1 t1: Present, proven, owed
             holding s-db v1 t2: Present, proven, owed
             secret.revoke db [ok] every version, cut from 1 service, 2 erasure receipts owed",
        );
        let revoked = script.state.find_secret("db").unwrap();
        assert_eq!((revoked.current, revoked.versions[&1].encrypted.is_none()), (None, true));
        script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)]));
        assert_eq!(script.version("db", 1), VersionState::Revoked);
        expect(
            &script.play(receipts("n2", vec![receipt("t2", "db", 1, Erased)])),
            "secret s-db
             holding s-db v1 t2: Erased
             secret.erase db v1 -> flint web.1 [ok] target db
             secret.destroy db v1 [ok] revoked, and no worker holds it",
        );
        expect(
            &script.play(revoke("db", None)),
            "Precondition: secret 'db' is already revoked; rotate it to give it a new value, or remove it",
        );
        expect(
            &script.play(update("web", spec("web", &["api", "db"]))),
            "Precondition: secret 'db' has no current version; rotate it first",
        );
    }

    #[test]
    fn a_revoked_secret_that_no_worker_has_is_destroyed_at_once() {
        let mut script = Script::new();
        script.play(testing::create("db"));
        script.play(rotate("db", 2));
        expect(
            &script.play(revoke("db", None)),
            "secret s-db
             rotation r-db-2
             rotation.failed db [failed] v1 -> v2: the secret was revoked
             secret.revoke db [ok] every version, cut from 0 services, no worker holds it
             secret.destroy db v1 [ok] revoked, and no worker holds it
             secret.destroy db v2 [ok] revoked, and no worker holds it",
        );
        expect(
            &script.play(rotate("db", 3)),
            "secret s-db\nrotation r-db-3\nsecret.rotate db [ok] none -> v3 (db_v3), 12 bytes",
        );
    }

    #[test]
    fn revoking_one_version_keeps_the_grants() {
        let mut script = Script::with_web(&["db"]);
        script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
        script.play(rotate("db", 2));
        expect(
            &script.play(revoke("db", Some(2))),
            "secret s-db
             rotation r-db-2
             rotation.failed db [failed] v1 -> v2: v2 was revoked
             secret.revoke db v2 [ok] no worker holds it
             secret.destroy db v2 [ok] revoked, and no worker holds it",
        );
        assert_eq!(script.state.find_secret("db").unwrap().current, None);
        assert!(testing::files_wanted(&script.state, script.state.find_service("web").unwrap()).is_empty());
        expect(&script.play(revoke("db", Some(2))), "Precondition: version 2 of secret 'db' is already revoked");
        expect(
            &script.play(revoke("db", Some(9))),
            "NotFound: secret db has no version 9; list its versions and choose one of them",
        );
        // The task has had the first version until now.
        expect(
            &script.play(revoke("db", Some(1))),
            "secret s-db
             task t1
             holding s-db v1 t1: Present, proven, owed
             secret.revoke db v1 [ok] 1 erasure receipt owed",
        );
        script.play(rotate("db", 3));
        expect(&script.refresh("t1"), "task t1\nholding s-db v3 t1: Pending");
    }

    #[test]
    fn a_lost_node_is_listed_until_it_returns_without_the_files() {
        let mut script = Script::with_web(&["db"]);
        script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
        let orphan = TaskChange::Orphan { task: TaskId::new("t1"), message: "ember is down".into() };
        expect(&script.play(change(orphan)), "task t1\nholding s-db v1 t1: Present, proven, owed");
        script.play(revoke("db", None));
        let reap = || change(TaskChange::Reap { task: TaskId::new("t1") });
        expect(
            &script.play(reap()),
            "Precondition: the erasure of task web.1's files is not confirmed yet; wait for its node to respond",
        );
        expect(
            &script.play(inventory("n1", Vec::new())),
            "secret s-db
             holding s-db v1 t1: Erased
             secret.erase db v1 -> ember web.1 [ok] target db, not in the worker's inventory
             secret.destroy db v1 [ok] revoked, and no worker holds it",
        );
        expect(&script.play(reap()), "-task t1\n-holding s-db v1 t1");
    }

    #[test]
    fn a_worker_that_has_the_file_again_must_erase_it_again() {
        let mut script = Script::with_web(&["db"]);
        let report_state = |state| receipts("n1", vec![receipt("t1", "db", 1, state)]);
        script.play(report_state(Present));
        script.play(revoke("db", None));
        script.play(report_state(Erased));
        assert_eq!(script.version("db", 1), VersionState::Destroyed);
        script.play(report_state(Present));
        assert_eq!(script.version("db", 1), VersionState::Revoked);
        script.play(report_state(Erased));
        assert_eq!(script.version("db", 1), VersionState::Destroyed);
        expect(
            &script.play(Command::RemoveSecret { secret: testing::secret("db") }),
            "-secret s-db\n-holding s-db v1 t1\nsecret.remove db [ok] 1 version",
        );
    }
}
