//! Opens and closes the records of copies whose erasure no worker will confirm. Those in a Docker Swarm have
//! their own rules, in `swarm`.

pub(super) mod swarm;

use wardroom_records::audit::{Event, Versions};

use super::audit::shorten;
use super::file_record;
use super::transaction::Transaction;
use crate::event::ObjectKey;
use crate::model::file_record::{FileRecordKey, FileRecordState};
use crate::model::ids::{NodeId, TaskId};
use crate::model::unconfirmed_copy::{Closure, Holder, NAMED_COPIES_MAX, RENDERED_FILES_LABEL, UnconfirmedCopy};
use crate::store::indexes::UNCONFIRMED_COPIES;

const PATHS_CHARACTERS_MAX: usize = 4_096;

/// Keeps the record of a file whose node is removed. The caller marks its holding as unconfirmed.
pub(super) fn open_for_removed_node(transaction: &mut Transaction<'_>, key: &FileRecordKey) {
    let holder = match transaction.state.format5.runner_nodes.get(&key.node) {
        Some(operator) => {
            let name = transaction.state.operators().get(operator).map(|operator| &operator.name);
            let removed = || transaction.state.removed().get(operator.as_str()).map(|tombstone| &tombstone.name);
            Holder::LostRunner { operator: name.or_else(removed).cloned().unwrap_or_default() }
        }
        None => Holder::RemovedNode,
    };
    open(transaction, key, holder);
}

/// Keeps the records of the files that were lost before the cluster had format 6, as far as they are still known.
pub(super) fn backfill_removed_nodes(transaction: &mut Transaction<'_>) {
    let lost = transaction
        .state
        .file_records()
        .iter()
        .filter(|(_, file_record)| file_record.state == FileRecordState::Unconfirmed);
    let lost: Vec<FileRecordKey> = lost.map(|(key, _)| key.clone()).collect();
    for key in &lost {
        open_for_removed_node(transaction, key);
    }
}

/// Records the other files into which the task's program renders the file with this key, if it does.
pub(super) fn open_for_rendered_files(transaction: &mut Transaction<'_>, source: &FileRecordKey) {
    let service =
        transaction.state.tasks().get(&source.task).and_then(|task| transaction.state.services().get(&task.service));
    let spec = service.map(|service| &service.spec).filter(|spec| spec.one_off);
    let Some(paths) = spec.and_then(|spec| spec.labels.get(RENDERED_FILES_LABEL)) else { return };
    let paths = shorten(paths, PATHS_CHARACTERS_MAX);
    // No target of a task contains `..`, so no receipt is about this key.
    let key = FileRecordKey { target: "../rendered".to_owned(), ..source.clone() };
    if open(transaction, &key, Holder::RenderedFiles { paths }) {
        file_record::insert(transaction, key, FileRecordState::Unconfirmed);
    }
}

/// Returns whether the copy has got a record of its own.
fn open(transaction: &mut Transaction<'_>, key: &FileRecordKey, holder: Holder) -> bool {
    if transaction.state.format() < 6 || transaction.state.unconfirmed_copy(key).is_some() {
        return false;
    }
    let secret_name = transaction.state.name_of_held_secret(key).unwrap_or_default().to_owned();
    let of_version = transaction.state.file_records_of_version(&key.secret, key.version);
    if of_version.filter(|(other, _)| transaction.state.unconfirmed_copy(other).is_some()).count() >= NAMED_COPIES_MAX {
        count_unnamed(transaction, key, secret_name);
        return false;
    }
    let task_name = transaction.state.tasks().get(&key.task).map(|task| task.name.clone()).unwrap_or_default();
    let copy = UnconfirmedCopy { secret_name, hostname: transaction.hostname(&key.node), task_name, holder };
    set(transaction, key, Some(copy));
    true
}

fn count_unnamed(transaction: &mut Transaction<'_>, copy: &FileRecordKey, secret_name: String) {
    let key = FileRecordKey::new(&copy.secret, copy.version, &NodeId::new(""), &TaskId::new(""), "");
    let before = match transaction.state.unconfirmed_copy(&key) {
        Some(UnconfirmedCopy { holder: Holder::Others { count }, .. }) => *count,
        _ => 0,
    };
    let holder = Holder::Others { count: before.saturating_add(1) };
    set(
        transaction,
        &key,
        Some(UnconfirmedCopy { secret_name, hostname: String::new(), task_name: String::new(), holder }),
    );
    file_record::insert(transaction, key, FileRecordState::Unconfirmed);
}

fn set(transaction: &mut Transaction<'_>, key: &FileRecordKey, copy: Option<UnconfirmedCopy>) {
    transaction.set_entry(UNCONFIRMED_COPIES, |state| &mut state.format6.unconfirmed_copies, key, copy);
    transaction.emit_change(ObjectKey::FileRecord(key.clone()));
}

/// Closes the copies. Leaves out those that are closed already, and those that cannot be erased yet.
pub(super) fn close(transaction: &mut Transaction<'_>, keys: &[FileRecordKey], closure: &Closure) {
    for key in keys {
        let Some(copy) = transaction.state.unconfirmed_copy(key) else { continue };
        let secret = copy.secret_name.clone();
        let versions = Versions::one(&secret, key.version);
        let place = shorten(&copy.place(), 500);
        match closure {
            Closure::Erased if !can_be_erased(transaction, key, copy) => continue,
            Closure::Erased => transaction.audit_event(&Event::CopyErased { versions, place: &place }),
            Closure::WrittenOff { reason } => {
                transaction.audit_event(&Event::WrittenOff { versions, place: &place, reason: &shorten(reason, 500) });
            }
        }
        set(transaction, key, None);
        transaction.remove_file_record(key);
    }
}

/// Only rendered files can be checked, and only once their task no longer has the version.
fn can_be_erased(transaction: &Transaction<'_>, key: &FileRecordKey, copy: &UnconfirmedCopy) -> bool {
    let is_same_version = |other: &FileRecordKey| other.secret == key.secret && other.version == key.version;
    let mut of_task = transaction.state.file_records_of_task(&key.task);
    matches!(copy.holder, Holder::RenderedFiles { .. })
        && !of_task.any(|(other, file_record)| is_same_version(other) && file_record.is_live())
}
