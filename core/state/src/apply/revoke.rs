//! Revokes a whole secret or one of its versions.
//!
//! # Guarantees
//!
//! - The version's encrypted value is deleted by the revoke itself, so it cannot be delivered again. Nothing that uses
//!   the value can delay this, because a revoke is the response to a leak.
//! - The version is taken away from every task, and the erasure of every file is ordered, including copies in templates
//!   and in Docker Swarms.
//! - The version stays `Revoked` while an erasure is pending, and then becomes `Destroyed` (see `version`).
//! - Its credential is marked as revoked, so the leader withdraws it without waiting for programs. For a key, the
//!   credential retains an encrypted copy of the value, because the retire hook needs it as its input.
//!
//! # Assumptions
//!
//! - Workers erase the files that are no longer assigned to them, and send a receipt for each.
//! - Old log entries and snapshots still contain the encrypted value. Only [`shred`] makes those unreadable.

use wardroom_records::audit::{Event, Versions};

use super::audit::counted;
use super::secret::{credential, retire};
use super::transaction::Transaction;
use super::version::every_version;
use super::{check_unchanged, file_record, manager_keys, revoked_grants, rotation, unconfirmed_copy, version};
use crate::model::file_record::FileRecordKey;
use crate::model::ids::{SecretId, ServiceId, TaskId};
use crate::model::keys::{DekOrderReason, version_list};
use crate::model::secret::{Secret, VersionState};
use crate::refusal::Refusal;

/// Revokes one version, or the whole secret if `version` is `None`.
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

/// Revokes like [`apply`], and orders every manager to replace the key that encrypts its disk (DEK), which makes the
/// secret's value unreadable in old log entries and snapshots.
pub(super) fn shred(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    version: Option<u32>,
    expected: Option<u64>,
) -> Result<(), Refusal> {
    manager_keys::check_dek_order_limit(transaction.state)?;
    match apply(transaction, id, version, expected) {
        // A version that is already revoked can still be shredded, because its value remains in old log entries and
        // snapshots. So carry on in that case.
        Ok(()) | Err(Refusal::AlreadyRevoked { .. } | Refusal::VersionAlreadyRevoked { .. }) => {}
        Err(refusal) => return Err(refusal),
    }

    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    let versions = match version {
        Some(number) => vec![number],
        None => secret.versions.keys().copied().collect(),
    };
    let description = version_list(&versions);
    // A copy that is kept for the retire hook outlives this DEK order, and needs another one when it is deleted.
    credential::mark_shredded(transaction, id, &versions);

    let reason = DekOrderReason::Shred { secret: id.clone(), name: name.clone(), versions };
    let dek_order = manager_keys::order_new_deks(transaction, reason);
    let pending_managers = manager_keys::describe_pending_managers(transaction.state, dek_order);
    transaction.audit("secret.shred", name, format!("{description}: DEK order {dek_order}, {pending_managers}"));
    Ok(())
}

/// Revokes every version of the secret, aborts its running rotation, and removes its grants from all services.
fn revoke_all(transaction: &mut Transaction<'_>, id: &SecretId) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    let versions = revocable_versions(secret);
    let services: Vec<ServiceId> = transaction.state.services_with(id).map(|service| service.id.clone()).collect();
    if versions.is_empty() && services.is_empty() {
        return Err(Refusal::AlreadyRevoked { secret: name });
    }

    rotation::abort_running(transaction, id, "the secret was revoked");
    for service in &services {
        revoked_grants::note_revocation(transaction, service, id);
        transaction.edit(service, |service| {
            service.spec.grants.retain(|grant| grant.secret != *id);
            if let Some(previous) = &mut service.previous {
                previous.grants.retain(|grant| grant.secret != *id);
            }
        });
    }
    // Withdraw both accounts of a database role. Only `versions` have values left to delete, but the files and
    // credentials of every version are affected.
    credential::list_both_accounts_for_withdrawal(transaction, id);
    let erasure_note = revoke_values(transaction, id, &versions, every_version);

    let note = format!("every version, cut from {}, {erasure_note}", counted(services.len(), "service"));
    transaction.audit_event(&Event::Revoked { versions: Versions::all(&name), note: &note });
    for number in versions {
        version::finish_revocation(transaction, id, number);
    }
    Ok(())
}

/// Revokes one version and keeps the grants. If it was the current version, the secret has no current version until its
/// next rotation. A running rotation to this version is aborted.
pub(super) fn revoke_version(transaction: &mut Transaction<'_>, id: &SecretId, number: u32) -> Result<(), Refusal> {
    let secret = transaction.state.require(id)?;
    let name = secret.name.to_string();
    if !secret.versions.contains_key(&number) {
        return Err(Refusal::VersionNotFound { secret: name, version: number });
    }
    if !revocable_versions(secret).contains(&number) {
        return Err(Refusal::VersionAlreadyRevoked { secret: name, version: number });
    }

    if transaction.state.running_rotation(id).is_some_and(|rotation| rotation.to == number) {
        rotation::abort_running(transaction, id, &format!("v{number} was revoked"));
    }
    let erasure_note = revoke_values(transaction, id, &[number], |version| version == number);
    transaction.audit_event(&Event::Revoked { versions: Versions::one(&name, number), note: &erasure_note });
    version::finish_revocation(transaction, id, number);
    Ok(())
}

/// The numbers of the versions that are neither revoked nor destroyed.
fn revocable_versions(secret: &Secret) -> Vec<u32> {
    let versions = secret.versions.values().filter(|version| !version.state.is_without_value());
    versions.map(|version| version.number).collect()
}

/// Deletes the stored values of `versions`, takes files away from tasks and orders their erasure, and marks credentials
/// for withdrawal.
///
/// `is_affected` selects the version numbers whose files and credentials are affected. It may select more than
/// `versions`, because a version that is already destroyed can still have copies in a Docker Swarm.
///
/// Returns a note for the audit record that says how many erasures are pending, such as `2 erasure receipts owed`.
fn revoke_values(
    transaction: &mut Transaction<'_>,
    id: &SecretId,
    versions: &[u32],
    is_affected: impl Fn(u32) -> bool,
) -> String {
    remove_from_tasks(transaction, id, &is_affected);

    let keys = transaction.state.file_records_of_secret(id).map(|(key, _)| key);
    let affected_keys: Vec<FileRecordKey> = keys.filter(|key| is_affected(key.version)).cloned().collect();
    let mut pending_count = 0;
    for key in &affected_keys {
        let needs_receipt = file_record::order_erasure(transaction, key);
        if needs_receipt {
            pending_count += 1;
        }
        unconfirmed_copy::swarm::revoke(transaction, key);
    }

    // These two calls need the values, so they must come before the values are deleted.
    retire::audit_unretired_versions(transaction, id, |number| versions.contains(&number), "revoked");
    credential::revoke(transaction, id, &is_affected);
    delete_values(transaction, id, versions);

    let unconfirmed_count =
        affected_keys.iter().filter(|key| transaction.state.unconfirmed_copy(key).is_some()).count();
    describe_pending_erasures(pending_count, unconfirmed_count)
}

/// Takes the files of the selected versions away from all tasks.
fn remove_from_tasks(transaction: &mut Transaction<'_>, id: &SecretId, is_affected: impl Fn(u32) -> bool) {
    let tasks: Vec<TaskId> = transaction
        .state
        .tasks_with(id)
        .filter(|task| task.files.iter().any(|file| file.secret == *id && is_affected(file.version)))
        .map(|task| task.id.clone())
        .collect();
    for task in &tasks {
        transaction.edit(task, |task| task.files.retain(|file| file.secret != *id || !is_affected(file.version)));
        file_record::update_insertions(transaction, task);
    }
}

/// Marks the versions as revoked, which deletes their values. If one of them is current, the secret no longer has a
/// current version.
fn delete_values(transaction: &mut Transaction<'_>, id: &SecretId, versions: &[u32]) {
    let now_ms = transaction.now_ms;
    transaction.edit(id, |secret| {
        for number in versions {
            secret.set_version_state(*number, VersionState::Revoked, now_ms);
        }
        if secret.current.is_some_and(|current| versions.contains(&current)) {
            secret.current = None;
        }
    });
}

fn describe_pending_erasures(pending_count: usize, unconfirmed_count: usize) -> String {
    match (pending_count, unconfirmed_count) {
        (0, 0) => "no worker holds it".to_owned(),
        (_, 0) => format!("{} owed", counted(pending_count, "erasure receipt")),
        _ => format!("{} owed, {unconfirmed_count} open elsewhere", counted(pending_count, "erasure receipt")),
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
