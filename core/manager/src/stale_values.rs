//! Decides which running programs still use an old value, based on the version that they read last. With
//! `on-change=auto`, a program gets the service's monitor time to read the new value, and then its task is replaced.
//! For a credential, a read is not enough, because a program may reread its file and keep a connection's settings.
//!
//! All decisions depend only on the reads that workers have reported, so a new leader makes the same decisions.

use wardroom_api::passes_values_on;
use wardroom_state::model::file_record::{FileRecordKey, FileRecordState, Reading};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::VersionState;
use wardroom_state::model::service::{Executor, OnChange, Service};
use wardroom_state::model::task::{SecretFile, Task, TaskState};
use wardroom_state::{Feature, State};

use crate::wire::runs_once;

/// How long a worker may need to erase a replaced file, and to prove that no program has its value.
pub(crate) const PROOF_DELAY_MS: i64 = 2_000;

/// Which version of a secret file a task's program is using, judging by the version that it read last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VersionInUse {
    /// The program has read no version of the file.
    None,
    /// The program last read the version that is in the file now, at this time in Unix milliseconds.
    Current(i64),
    /// The program last read this earlier version, at this time in Unix milliseconds.
    Earlier(FileRecordKey, i64),
    /// The program may have read an earlier version, because the worker could not watch the file.
    Unknown,
}

/// Returns since when the task has had `file` with the right content, as confirmed by its worker. Returns `None` if
/// that is not confirmed.
pub(crate) fn verified_since_ms(state: &State, task: &Task, file: &SecretFile) -> Option<i64> {
    let (_, file_record) = state.file_records_of_task(&task.id).find(|(key, _)| key.matches_file(file))?;
    (file_record.state == FileRecordState::Present && file_record.verified).then_some(file_record.since_ms)
}

/// Returns which version of the file the task's program uses.
fn version_in_use(state: &State, task: &Task, file: &SecretFile) -> VersionInUse {
    find_version_in_use(state, task, &file.target, |key| key.secret == file.secret && key.version == file.version)
}

/// Returns which version the task's program will be using right after a new version has replaced the file at `target`.
pub(crate) fn version_in_use_after_file_change(state: &State, task: &Task, target: &str) -> VersionInUse {
    // Once the file is replaced, none of the versions that the task has had so far is the current one.
    find_version_in_use(state, task, target, |_| false)
}

/// Finds out which version of the file named `target` the task's program has read last. `is_current` says whether a
/// file record is about the version that is in the file now.
fn find_version_in_use(
    state: &State,
    task: &Task,
    target: &str,
    is_current: impl Fn(&FileRecordKey) -> bool,
) -> VersionInUse {
    // A task that syncs secrets into a Docker Swarm has no program that reads files. What the Swarm's containers have
    // is tracked separately.
    if state.syncs_swarm(task) {
        return VersionInUse::None;
    }

    let mut reads = Vec::new();
    let mut may_have_missed_read = false;
    for (key, _) in state.file_records_of_task(&task.id).filter(|(key, _)| key.target == target) {
        match state.reading(key) {
            Some(Reading::Read(at_ms)) => reads.push((key, at_ms)),
            // The worker watched this version's file and saw no read. A read would stay on record for as long as the
            // task runs, so the program has certainly not read this version.
            Some(Reading::Watched) => {}
            // The worker could not watch this file. That matters only for an earlier version.
            None => may_have_missed_read |= !is_current(key),
        }
    }

    // If two reads have the same time, the current version counts as the later one.
    match reads.into_iter().max_by_key(|&(key, at_ms)| (at_ms, is_current(key), key)) {
        Some((key, at_ms)) if is_current(key) => VersionInUse::Current(at_ms),
        Some((key, at_ms)) => VersionInUse::Earlier(key.clone(), at_ms),
        None if may_have_missed_read => VersionInUse::Unknown,
        None => VersionInUse::None,
    }
}

/// Returns whether the task's program may still use an old value of `file`, and so has to be replaced.
///
/// This applies only to files with `on-change=auto`. It also covers the templates that include the file's value.
pub(crate) fn may_use_old_value(state: &State, service: &Service, task: &Task, file: &SecretFile) -> bool {
    let is_replaceable = !service.spec.one_off && service.spec.run.executor != Executor::Files;
    if !is_replaceable || runs_once(&service.spec) {
        return false;
    }
    let files_with_value = state.file_and_copies_in_templates(task, file);
    files_with_value.iter().any(|file| {
        file.on_change == OnChange::Auto && (may_be_stale(state, task, file) || lacks_proof(state, task, file))
    })
}

/// Whether the task may have an earlier credential of `file` in memory, so that only its restart lets wardroom withdraw
/// that.
fn lacks_proof(state: &State, task: &Task, file: &SecretFile) -> bool {
    if !state.supports(Feature::MEMORY_COPIES) {
        return false;
    }
    let value_of = |number| state.version(&file.secret, number).map(|version| version.fingerprint);
    let mut keys = state.file_records_of_task(&task.id).map(|(key, _)| key);
    keys.any(|key| {
        key.secret == file.secret
            && key.target == file.target
            && key.version != file.version
            && state.has_working_credential(&key.secret, key.version)
            && value_of(key.version) != value_of(file.version)
            && (state.memory_copy(key).is_some() || matches!(state.reading(key), Some(Reading::Read(_))))
    })
}

fn may_be_stale(state: &State, task: &Task, file: &SecretFile) -> bool {
    matches!(version_in_use(state, task, file), VersionInUse::Earlier(..) | VersionInUse::Unknown)
}

/// Whether a running `run` or `render` has passed this version to programs that nobody watches. They may have rejected
/// its successor without a sign, as a server does after `kill -HUP`.
pub(crate) fn is_kept_by_unwatched_programs(state: &State, secret: &SecretId, version: u32) -> bool {
    let mut services = state.tasks_with(secret).filter(|task| task.is_live()).map(|task| &task.service);
    let mut copies = state.file_records_of_version(secret, version).filter_map(|(key, _)| state.memory_copy(key));
    services.any(|id| {
        state
            .services()
            .get(id)
            .is_some_and(|service| passes_values_on(&service.spec.labels, &service.spec.run.command))
    }) && copies.any(|copy| !copy.readers.are_watched())
}

/// Returns when a running task is replaced if its program has still not read the new version of `file`. The program
/// gets the service's monitoring period to do so.
///
/// Returns `None` if the task does not need to read the file, or if its worker has not confirmed the new file yet.
pub(crate) fn replace_at_ms(state: &State, service: &Service, task: &Task, file: &SecretFile) -> Option<i64> {
    if task.status.state != TaskState::Running || !may_use_old_value(state, service, task, file) {
        return None;
    }
    let readable_since_ms = verified_since_ms(state, task, file)?.max(task.status.running_since_ms);
    let due_ms = readable_since_ms.saturating_add_unsigned(service.spec.update.monitor_ms);
    let is_stale = state.file_and_copies_in_templates(task, file).iter().any(|file| may_be_stale(state, task, file));
    Some(if is_stale { due_ms } else { due_ms.max(readable_since_ms.saturating_add(PROOF_DELAY_MS)) })
}

/// Returns whether the task's program uses a version whose rotation was rolled back.
pub(crate) fn uses_failed_version(state: &State, task: &Task) -> bool {
    for file in task.files.iter().flat_map(|file| state.file_and_copies_in_templates(task, file)) {
        if let VersionInUse::Earlier(key, _) = version_in_use(state, task, &file)
            && let Some(version) = state.version(&key.secret, key.version)
            && version.state == VersionState::Failed
        {
            return true;
        }
    }
    false
}
