//! Decides which running programs still use an old value, by what they last read. With `on-change=auto` their tasks are
//! replaced, after they had the service's monitor time to read the new value.
//!
//! All decisions follow from the reads that workers report for each version, so a new leader decides the same.

use wardroom_state::State;
use wardroom_state::model::file_record::{FileRecordKey, FileRecordState, Reading};
use wardroom_state::model::secret::VersionState;
use wardroom_state::model::service::{Executor, OnChange, Service};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

/// The version of a file that a task's program uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VersionInUse {
    /// The program has read no version of the file.
    None,
    /// The present version; read at this time (Unix milliseconds).
    Present(i64),
    /// An earlier version; read at this time.
    Earlier(FileRecordKey, i64),
    /// Unknown, because the worker cannot see which programs read files.
    Unknown,
}

/// Since when the task has a receipt that matches the version of the file.
pub(crate) fn verified_since_ms(state: &State, task: &Task, file: &SecretFile) -> Option<i64> {
    let (_, file_record) = state.file_records_of_task(&task.id).find(|(key, _)| key.is_of(file))?;
    (file_record.state == FileRecordState::Present && file_record.verified).then_some(file_record.since_ms)
}

pub(crate) fn uses(state: &State, task: &Task, file: &SecretFile) -> VersionInUse {
    let is_present = |key: &FileRecordKey| key.secret == file.secret && key.version == file.version;
    uses_at(state, task, &file.target, is_present)
}

/// Does the same for the time after another version has replaced the file.
pub(crate) fn will_use(state: &State, task: &Task, target: &str) -> VersionInUse {
    uses_at(state, task, target, |_| false)
}

fn uses_at(state: &State, task: &Task, target: &str, is_present: impl Fn(&FileRecordKey) -> bool) -> VersionInUse {
    if state.syncs_swarm(task) {
        // It has no program. The Swarm's containers never change their version, and are known from the copies.
        return VersionInUse::None;
    }
    let versions = state.file_records_of_task(&task.id).filter(|(key, _)| key.target == target);
    let versions: Vec<(&FileRecordKey, Option<Reading>)> = versions.map(|(key, _)| (key, state.reading(key))).collect();
    let reads = versions.iter().filter_map(|(key, reading)| match reading {
        Some(Reading::Read(at_ms)) => Some((*at_ms, is_present(key), *key)),
        _ => None,
    });
    match reads.max() {
        Some((at_ms, true, _)) => return VersionInUse::Present(at_ms),
        Some((at_ms, false, key)) => return VersionInUse::Earlier(key.clone(), at_ms),
        None => {}
    }
    // Reads stay recorded for as long as the task runs, even if the version is destroyed.
    let mut earlier = versions.iter().filter(|(key, _)| !is_present(key));
    if earlier.all(|(_, reading)| *reading == Some(Reading::Watched)) {
        VersionInUse::None
    } else {
        VersionInUse::Unknown
    }
}

/// Whether a program uses an old value of the file, or may do so, and has it from a file or a template with
/// `on-change=auto`. Its task is replaced unless the program reads the new value.
pub(crate) fn may_use_old_value(state: &State, service: &Service, task: &Task, file: &SecretFile) -> bool {
    let is_replaceable = !service.spec.one_off && service.spec.run.executor != Executor::Files;
    let is_stale = |copy: &SecretFile| copy.on_change == OnChange::Auto && may_be_stale(state, task, copy);
    is_replaceable && state.with_insertions(task, file).iter().any(is_stale)
}

fn may_be_stale(state: &State, task: &Task, file: &SecretFile) -> bool {
    matches!(uses(state, task, file), VersionInUse::Earlier(..) | VersionInUse::Unknown)
}

/// When a running task that may use an old value is to be replaced: after the monitor time.
pub(crate) fn replace_at_ms(state: &State, service: &Service, task: &Task, file: &SecretFile) -> Option<i64> {
    if task.status.state != TaskState::Running || !may_use_old_value(state, service, task, file) {
        return None;
    }
    let since_ms = verified_since_ms(state, task, file)?.max(task.status.running_since_ms);
    Some(since_ms.saturating_add_unsigned(service.spec.update.monitor_ms))
}

/// Whether the program uses a version whose rotation was rolled back.
pub(crate) fn uses_failed_version(state: &State, task: &Task) -> bool {
    let failed = |key: &FileRecordKey| {
        let version = state.version(&key.secret, key.version);
        version.is_some_and(|version| version.state == VersionState::Failed)
    };
    let mut files = task.files.iter().flat_map(|file| state.with_insertions(task, file));
    files.any(|file| matches!(uses(state, task, &file), VersionInUse::Earlier(key, _) if failed(&key)))
}
