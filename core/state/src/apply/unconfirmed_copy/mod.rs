//! Opens and closes the records of unconfirmed copies, which are copies whose erasure no worker will confirm. Copies in
//! a Docker Swarm have their own rules, in `swarm`.
//!
//! # Guarantees
//!
//! - A record is opened for each file on a removed node, and for each value that `wardroom render` may write into other
//!   files. It outlives its task, version and secret, so that a value is not reported as erased while such a copy may
//!   exist.
//! - A record is closed only if `render` has checked its files or an admin writes it off. Both are audited.
//! - Beyond [`COPY_RECORDS_MAX`] copies of one version, further ones are only counted, so that the state stays bounded.
//!
//! # Assumptions
//!
//! - The proposer of `Closure::Erased` has checked the rendered files. The state can check only that the task no longer
//!   has the version, and so cannot render it again.

pub(super) mod swarm;

use wardroom_records::audit::{Event, Versions};

use super::audit::shorten;
use super::file_record;
use super::transaction::Transaction;
use crate::encoding::Feature;
use crate::event::ObjectKey;
use crate::model::file_record::{FileRecordKey, FileRecordState};
use crate::model::ids::{NodeId, OperatorId, TaskId};
use crate::model::unconfirmed_copy::{COPY_RECORDS_MAX, Closure, Holder, RENDERED_FILES_LABEL, UnconfirmedCopy};
use crate::store::State;
use crate::store::indexes::UNCONFIRMED_COPIES;

const PATHS_CHARACTERS_MAX: usize = 4_096;
/// The placeholder target (file name) in the record of a secret value that `wardroom render` writes into other files.
/// No real target contains `..`, so a worker's receipt can never refer to this record.
const RENDERED_TARGET: &str = "../rendered";

/// Starts to track a file as an unconfirmed copy, because its node is being removed and will never confirm the erasure.
/// The caller must set the file record to `Unconfirmed`.
pub(super) fn track_file_on_removed_node(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let holder = match transaction.state.nodes.runners.get(&key.node) {
        Some(operator) => Holder::LostRunner { operator: operator_name(transaction.state, operator) },
        None => Holder::RemovedNode,
    };
    start_tracking(transaction, key, holder);
}

/// The name of an existing or removed operator, or an empty string if it is unknown.
fn operator_name(state: &State, id: &OperatorId) -> String {
    if let Some(operator) = state.operators().get(id) {
        return operator.name.clone();
    }
    state.removed().get(id.as_str()).map_or_default(|tombstone| tombstone.name.clone())
}

/// If the file `source` is delivered to a task of `wardroom render`, starts to track the files into which that command
/// writes the value. Does nothing for other tasks.
pub(super) fn track_rendered_files(transaction: &mut Transaction<'_>, source: &FileRecordKey) {
    let Some(task) = transaction.state.tasks().get(&source.task) else { return };
    let Some(service) = transaction.state.services().get(&task.service) else { return };
    if !service.spec.one_off {
        return;
    }
    let Some(paths) = service.spec.labels.get(RENDERED_FILES_LABEL) else { return };

    let holder = Holder::RenderedFiles { paths: shorten(paths, PATHS_CHARACTERS_MAX) };
    let key = FileRecordKey { target: RENDERED_TARGET.to_owned(), ..source.clone() };
    let is_new_record = start_tracking(transaction, &key, holder);
    if is_new_record {
        file_record::insert(transaction, key, FileRecordState::Unconfirmed);
    }
}

/// Starts to track an unconfirmed copy, and returns whether a new record was created under `key`.
///
/// Returns `false` if the record exists already, if the state's format has no such records, or if the version has so
/// many copies that this one is only counted.
fn start_tracking(transaction: &mut Transaction<'_>, key: &FileRecordKey, holder: Holder) -> bool {
    let state = &*transaction.state;
    if !state.supports(Feature::UNCONFIRMED_COPIES) || state.unconfirmed_copy(key).is_some() {
        return false;
    }

    let secret_name = state.secret_name_of_file(key).unwrap_or_default().to_owned();
    let file_records = state.file_records_of_version(&key.secret, key.version);
    let copy_count = file_records.filter(|(other, _)| state.unconfirmed_copy(other).is_some()).count();
    if copy_count >= COPY_RECORDS_MAX {
        count_copy_without_record(transaction, key, secret_name);
        return false;
    }

    let task_name = state.tasks().get(&key.task).map_or_default(|task| task.name.clone());
    let copy = UnconfirmedCopy { secret_name, hostname: transaction.hostname(&key.node), task_name, holder };
    store(transaction, key, Some(copy));
    true
}

/// Counts one more copy of a secret value whose erasure no worker will confirm, without recording where it is. This is
/// for a version that already has `COPY_RECORDS_MAX` such copies on record.
///
/// The count is kept in one extra record for the version, whose key has an empty node, task and target.
fn count_copy_without_record(transaction: &mut Transaction<'_>, copy_key: &FileRecordKey, secret_name: String) {
    let counter_key = FileRecordKey::new(&copy_key.secret, copy_key.version, &NodeId::new(""), &TaskId::new(""), "");
    let old_count = match transaction.state.unconfirmed_copy(&counter_key) {
        Some(UnconfirmedCopy { holder: Holder::Others { count }, .. }) => *count,
        _ => 0,
    };
    let holder = Holder::Others { count: old_count.saturating_add(1) };
    let counter = UnconfirmedCopy { secret_name, hostname: String::new(), task_name: String::new(), holder };
    store(transaction, &counter_key, Some(counter));
    file_record::insert(transaction, counter_key, FileRecordState::Unconfirmed);
}

/// Stops tracking these unconfirmed copies, and writes an audit record for each.
///
/// A copy is skipped if it is not tracked, or if `closure` says that it is erased but `can_count_as_erased` does not
/// accept that.
pub(super) fn close(transaction: &mut Transaction<'_>, keys: &[FileRecordKey], closure: &Closure) {
    for key in keys {
        if let Closure::WrittenOff { reason } = closure {
            super::memory_copy::write_off(transaction, key, reason);
        }
        let Some(copy) = transaction.state.unconfirmed_copy(key) else { continue };
        let secret = copy.secret_name.clone();
        let versions = Versions::one(&secret, key.version);
        let location = shorten(&copy.location(), 500);
        match closure {
            Closure::Erased if !can_count_as_erased(transaction, key, copy) => continue,
            Closure::Erased => transaction.audit_event(&Event::CopyErased { versions, location: &location }),
            Closure::WrittenOff { reason } => {
                transaction.audit_event(&Event::WrittenOff {
                    versions,
                    location: &location,
                    reason: &shorten(reason, 500),
                });
            }
        }
        remove(transaction, key);
    }
}

/// Whether to accept a client's claim that an unconfirmed copy is erased.
///
/// A client can check that only for rendered files. Even then, the task must no longer have the version, because it
/// could otherwise write the value into the files again.
fn can_count_as_erased(transaction: &Transaction<'_>, key: &FileRecordKey, copy: &UnconfirmedCopy) -> bool {
    if !matches!(copy.holder, Holder::RenderedFiles { .. }) {
        return false;
    }
    let task_has_version = transaction
        .state
        .file_records_of_task(&key.task)
        .any(|(other, file_record)| other.has_same_version(key) && file_record.is_live());
    !task_has_version
}

/// Stops tracking a copy of a secret value whose erasure no worker will confirm. Deletes both entries under `key`: the
/// `UnconfirmedCopy`, which says where the value is, and the `FileRecord`, which marks it as not erased.
fn remove(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    store(transaction, key, None);
    transaction.remove_file_record(key);
}

fn store(transaction: &mut Transaction<'_>, key: &FileRecordKey, copy: Option<UnconfirmedCopy>) {
    transaction.set_map_entry(UNCONFIRMED_COPIES, |state| &mut state.secrets.unconfirmed_copies, key, copy);
    transaction.emit_change(ObjectKey::FileRecord(key.clone()));
}
