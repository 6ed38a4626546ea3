//! Decides whether a task is healthy, and when it has settled: when it has stayed healthy for its service's monitor
//! time.

use wardroom_api::TaskActivity;
use wardroom_state::State;
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, FileRecordState, Reading};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::Rotation;
use wardroom_state::model::service::{Executor, OnChange, Service};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::reconcile::rollout_queue::RolloutQueue;
use crate::stale_values::{may_use_old_value, verified_since_ms};

/// Whether the task is running, is not applying a change, and has a verified receipt for each of its files.
///
/// Two kinds of file need no verified receipt, because they would block every other change of the task: a template that
/// has lost one of its values, and a file that a Docker Swarm has refused.
pub(crate) fn is_healthy(state: &State, task: &Task) -> bool {
    if !is_running_idle(task) && !only_syncs_rotations(state, task) {
        return false;
    }
    task.files.iter().all(|file| {
        verified_since_ms(state, task, file).is_some()
            || state.is_failed_template(task, file)
            || is_refused_by_swarm(state, task, file)
    })
}

/// Whether the task is running, and all secrets that it is syncing to a Docker Swarm are being rotated. Each of those
/// rotations waits for the Swarm itself, possibly for days, so other changes do not have to.
fn only_syncs_rotations(state: &State, task: &Task) -> bool {
    let Some(syncing) = state.syncing(&task.id) else { return false };
    is_running(task) && syncing.keys().all(|secret| state.running_rotation(secret).is_some())
}

fn is_refused_by_swarm(state: &State, task: &Task, file: &SecretFile) -> bool {
    let mut file_records = state.file_records_of_task(&task.id);
    state.syncs_swarm(task)
        && file_records.any(|(key, record)| key.matches_file(file) && record.state == FileRecordState::Failed)
}

/// Whether the task is running, and has finished passing changes of `secret` on to its programs or its Docker Swarm. If
/// the task has not reported which secrets it is syncing, it must have finished with all of them.
pub(crate) fn has_applied_secret(state: &State, task: &Task, secret: &SecretId) -> bool {
    match state.syncing(&task.id) {
        Some(syncing) => is_running(task) && !syncing.contains_key(secret),
        None => is_running_idle(task),
    }
}

fn is_running(task: &Task) -> bool {
    task.is_live() && task.status.state == TaskState::Running
}

/// Whether the task is running, and is neither running its reload hook nor syncing a Docker Swarm.
pub(crate) fn is_running_idle(task: &Task) -> bool {
    let is_busy = matches!(task.status.activity(), Some(TaskActivity::Reloading | TaskActivity::Syncing { .. }));
    is_running(task) && !is_busy
}

/// Whether the task's reload hook is running.
pub(crate) fn is_reloading(task: &Task) -> bool {
    task.status.activity() == Some(TaskActivity::Reloading)
}

/// Whether the service has a health check. As in Docker, the test `NONE` disables the check.
pub(crate) fn has_health_check(service: &Service) -> bool {
    let Some(health) = &service.spec.run.health else { return false };
    health.test.first().is_none_or(|keyword| keyword != "NONE")
}

/// Whether a change of the file has to be monitored in this task before the next task gets it.
///
/// A restart, a signal or a failing health check can affect the task as soon as the file changes. Any other change
/// matters only when the program reads the file again, so all tasks get it at once.
pub(crate) fn needs_monitoring(state: &State, service: &Service, task: &Task, file: &SecretFile) -> bool {
    if has_health_check(service) {
        return true;
    }
    let copies = state.with_insertions(task, file);
    copies.iter().any(|copy| !matches!(copy.on_change, OnChange::Swap | OnChange::Auto))
}

impl RolloutQueue<'_> {
    /// Returns when the task settles, which is `monitor_ms` after the last change to its status or its monitored files.
    /// Returns 0 if nothing has changed since `started_at_ms`, and `None` while the task is not healthy.
    pub(crate) fn settled_at_ms(&self, task: &Task, started_at_ms: i64, monitor_ms: u64) -> Option<i64> {
        if !is_healthy(self.state, task) {
            return None;
        }

        let monitored_files = task.files.iter().filter(|file| needs_monitoring(self.state, self.service, task, file));
        let file_changes = monitored_files.filter_map(|file| verified_since_ms(self.state, task, file));
        let last_change_ms = file_changes.fold(task.status.since_ms, i64::max);
        if last_change_ms < started_at_ms {
            return Some(0);
        }
        Some(last_change_ms.saturating_add_unsigned(monitor_ms))
    }

    /// Returns the time `monitor_ms` after a file of the task was last written, erased or read. Returns 0 if none was
    /// since `started_at_ms`. Every file counts, even one that needs no monitoring before the next task gets it,
    /// because the program may read it again and crash.
    pub(crate) fn files_monitored_until_ms(&self, task: &Task, started_at_ms: i64, monitor_ms: u64) -> i64 {
        if self.has_no_program() {
            return 0;
        }
        let file_records = self.state.file_records_of_task(&task.id);
        match file_records.map(|(key, record)| self.last_file_event_ms(key, record)).max() {
            Some(last_event_ms) if last_event_ms >= started_at_ms => last_event_ms.saturating_add_unsigned(monitor_ms),
            _ => 0,
        }
    }

    /// Returns when the task settles with the rotation's new version. Returns `None` while the task is not healthy, has
    /// not verified that version, or may still have to be replaced to use it.
    pub(crate) fn rotation_settled_at_ms(&self, task: &Task, rotation: &Rotation) -> Option<i64> {
        let state = self.state;
        let service = self.service;
        if task.status.state != TaskState::Running || !state.has_verified_rotation(service, task, rotation) {
            return None;
        }
        if self.has_no_program() || state.syncs_swarm(task) {
            // The leader adds no monitor time, because the task itself monitors the program of `wardroom run` or the
            // Swarm's services.
            return if has_applied_secret(state, task, &rotation.secret) { Some(0) } else { None };
        }

        let monitor_ms = service.spec.update.monitor_ms;
        let settled_at_ms = self.settled_at_ms(task, rotation.started_at_ms, monitor_ms)?;
        let mut copies = Vec::new();
        for file in task.files.iter().filter(|file| file.secret == rotation.secret) {
            if may_use_old_value(state, service, task, file) {
                return None;
            }
            copies.extend(state.with_insertions(task, file));
        }

        // Even a plain swap is monitored: if the program reads the file and crashes, the rotation must be rolled back.
        let file_records = state.file_records_of_task(&task.id);
        let rotated_records = file_records.filter(|(key, _)| copies.iter().any(|copy| key.matches_file(copy)));
        match rotated_records.map(|(key, record)| self.last_file_event_ms(key, record)).max() {
            Some(last_event_ms) => Some(settled_at_ms.max(last_event_ms.saturating_add_unsigned(monitor_ms))),
            None => Some(settled_at_ms),
        }
    }

    /// When the file was written or erased, or when the program read it, whichever is later.
    fn last_file_event_ms(&self, key: &FileRecordKey, record: &FileRecord) -> i64 {
        match self.state.reading(key) {
            Some(Reading::Read(read_at_ms)) => read_at_ms.max(record.since_ms),
            _ => record.since_ms,
        }
    }

    /// Whether the service only writes files and has no reload hook, so that the leader has no program to monitor.
    fn has_no_program(&self) -> bool {
        let run = &self.service.spec.run;
        run.executor == Executor::Files && run.reload.is_none()
    }
}
