//! Decides whether a task is healthy, and when it has settled: when it has stayed healthy for its service's monitor
//! time.

use wardroom_api::host_files::longest_watch_ms;
use wardroom_api::{ProgramHealth, TaskActivity};
use wardroom_state::State;
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, FileRecordState, Reading};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::Rotation;
use wardroom_state::model::service::{Executor, OnChange, Service};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::reconcile::rollout_queue::RolloutQueue;
use crate::stale_values::{may_use_old_value, verified_since_ms};

/// Whether the task has applied its files, and no host program that uses them has failed or is still monitored.
pub(crate) fn is_healthy(state: &State, task: &Task) -> bool {
    !matches!(program_health(state, task), ProgramHealth::Monitored | ProgramHealth::Failed(_))
        && has_applied_files(state, task)
}

/// Says why the reload hook or a host program fails with the files that the task has now.
pub(crate) fn program_failure(state: &State, task: &Task) -> Option<String> {
    let ProgramHealth::Failed(reason) = program_health(state, task) else { return None };
    // A failed hook also marks the files that have changed as failed.
    let mut records = state.file_records_of_task(&task.id);
    let has_failed_file = records.any(|(_, record)| record.state == FileRecordState::Failed && !record.erasure_pending);
    // Until the worker has answered for every file, the failure is that of an earlier change.
    let has_receipt = |file| verified_since_ms(state, task, file).is_some() || has_failed_receipt(state, task, file);
    let has_answered =
        is_running_idle(task) && task.files.iter().all(has_receipt) && state.files_being_removed(task).next().is_none();
    (has_applied_files(state, task) || (has_answered && has_failed_file)).then_some(reason)
}

pub(crate) fn is_on_trial(state: &State, task: &Task) -> bool {
    program_health(state, task) == ProgramHealth::Monitored
}

/// Whether a host program is known to run with the task's files.
pub(crate) fn has_running_program(state: &State, task: &Task) -> bool {
    program_health(state, task) == ProgramHealth::Running
}

fn program_health(state: &State, task: &Task) -> ProgramHealth {
    match state.services().get(&task.service) {
        Some(service) if service.spec.run.executor == Executor::Files => ProgramHealth::parse(&task.status.health),
        _ => ProgramHealth::NotWatched,
    }
}

pub(crate) fn has_reload_hook(service: &Service) -> bool {
    service.spec.run.reload.is_some()
}

/// Whether the task is running, is not busy applying a change, and its worker has confirmed that all its secret files
/// have the right content. Syncing rotated secrets into a Docker Swarm does not count as being busy.
///
/// Two kinds of file need no such confirmation, because they may never get one and would block every other change of
/// the task. These are a template that refers to a value that is gone, and a file that a Docker Swarm has refused.
fn has_applied_files(state: &State, task: &Task) -> bool {
    let has_hook = state.services().get(&task.service).is_some_and(has_reload_hook);
    if has_hook && state.files_being_removed(task).next().is_some() {
        return false;
    }
    if !is_running_idle(task) && !is_only_syncing_rotations(state, task) {
        return false;
    }
    task.files.iter().all(|file| {
        verified_since_ms(state, task, file).is_some()
            || state.is_failed_template(task, file)
            || is_refused_by_swarm(state, task, file)
    })
}

/// Whether the task is running, and is busy only with syncing rotated secrets into a Docker Swarm.
///
/// Such a task counts as healthy. The sync can take days, and the rotations wait for it anyway, so other changes should
/// not be held up too.
fn is_only_syncing_rotations(state: &State, task: &Task) -> bool {
    let Some(syncing) = state.syncing(&task.id) else { return false };
    is_running(task) && syncing.keys().all(|secret| state.running_rotation(secret).is_some())
}

/// Whether the task copies secrets into a Docker Swarm, and has reported that it could not do so with `file`.
fn is_refused_by_swarm(state: &State, task: &Task, file: &SecretFile) -> bool {
    state.syncs_swarm(task) && has_failed_receipt(state, task, file)
}

fn has_failed_receipt(state: &State, task: &Task, file: &SecretFile) -> bool {
    let mut file_records = state.file_records_of_task(&task.id);
    file_records.any(|(key, record)| key.matches_file(file) && record.state == FileRecordState::Failed)
}

/// Whether the task is running, and has finished passing the latest version of `secret` on to its programs or its
/// Docker Swarm.
///
/// If the task does not report which secrets it is still working on, it must not be busy at all.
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

/// Whether a task has to be watched for failures after `file` changes, before the rollout gives the change to the next
/// task.
///
/// A restart, a signal, a reload hook or a failing health check can affect the task as soon as the file changes. Any
/// other change matters only when the program reads the file again, so all tasks get it at once.
pub(crate) fn needs_monitoring(state: &State, service: &Service, task: &Task, file: &SecretFile) -> bool {
    if has_health_check(service) || has_reload_hook(service) {
        return true;
    }
    // A template that includes the value changes with the file, so its `on-change` setting counts too.
    // `Swap` and `Auto` replace the file without restarting or signalling the program at that moment.
    let copies = state.file_and_copies_in_templates(task, file);
    copies.iter().any(|copy| !matches!(copy.on_change, OnChange::Swap | OnChange::Auto))
}

impl RolloutQueue<'_> {
    /// The task whose node went down while its programs were the first to try a change. The change may have stopped
    /// them, and would then stop the others too.
    pub(crate) fn task_lost_on_trial(&self) -> Option<&Task> {
        let state = self.state;
        let is_up_to_date = |task: &Task| task.is_live() && !self.needs_rollout_step(task);
        let mut lost = self.tasks().filter(|task| has_reload_hook(self.service) && state.is_unreachable(task));
        let task = lost.find(|task| (is_reloading(task) || is_on_trial(state, task)) && is_up_to_date(task))?;
        let mut others = self.live_tasks().filter(|other| program_health(state, other) != ProgramHealth::Stopped);
        let has_passed_elsewhere = others.any(|other| is_up_to_date(other) && is_healthy(state, other));
        (!has_passed_elsewhere).then_some(task)
    }

    /// Until when a rotation waits for the host programs of a new task to start. The worker judges a new value by how
    /// they ran with the previous one.
    pub(crate) fn starting_until_ms(&self, task: &Task) -> Option<i64> {
        let is_starting = has_reload_hook(self.service)
            && task.node.is_some()
            && (task.status.state < TaskState::Running || is_reloading(task) || is_on_trial(self.state, task));
        let watch_ms = longest_watch_ms(self.service.spec.update.monitor_ms);
        let until_ms = task.created_at_ms.saturating_add_unsigned(watch_ms);
        (is_starting && until_ms > self.now_ms).then_some(until_ms)
    }

    /// Returns when the task counts as settled, that is, as having stayed healthy for `monitor_ms`.
    ///
    /// That period starts with the last change to the task's status, or to a file that could make it fail. Returns
    /// `Some(0)` if nothing has changed since `started_at_ms`, and `None` while the task is not healthy.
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

    /// Returns until when the task has to be watched because of its files, which is `monitor_ms` after one of them was
    /// last written, erased or read.
    ///
    /// Returns 0 if that has not happened since `started_at_ms`, or if the service runs no program. Every file counts
    /// here, because the program may read any of them again and crash.
    pub(crate) fn files_monitored_until_ms(&self, task: &Task, started_at_ms: i64, monitor_ms: u64) -> i64 {
        if self.only_writes_files() {
            return 0;
        }
        let file_records = self.state.file_records_of_task(&task.id);
        match file_records.map(|(key, record)| self.last_file_event_ms(key, record)).max() {
            Some(last_event_ms) if last_event_ms >= started_at_ms => last_event_ms.saturating_add_unsigned(monitor_ms),
            _ => 0,
        }
    }

    /// Returns when the task will have stayed healthy with the rotation's new version for the service's monitoring
    /// period.
    ///
    /// Returns `None` while the task is not healthy, has not confirmed that version, or may still have to be replaced
    /// in order to use it.
    pub(crate) fn rotation_settled_at_ms(&self, task: &Task, rotation: &Rotation) -> Option<i64> {
        let state = self.state;
        let service = self.service;
        if task.status.state != TaskState::Running || !state.has_verified_rotation(service, task, rotation) {
            return None;
        }
        if self.only_writes_files() || state.syncs_swarm(task) {
            // Here the worker watches the secret's users itself: the host's programs, or the services of the Docker
            // Swarm. So the leader adds no monitoring period. `Some(0)` means that the task has already settled.

            return (has_applied_secret(state, task, &rotation.secret) && !is_on_trial(state, task)).then_some(0);
        }

        let monitor_ms = service.spec.update.monitor_ms;
        let settled_at_ms = self.settled_at_ms(task, rotation.started_at_ms, monitor_ms)?;
        // The files with the rotated secret, and the copies of its value in templates.
        let mut rotated_files = Vec::new();
        for file in task.files.iter().filter(|file| file.secret == rotation.secret) {
            if may_use_old_value(state, service, task, file) {
                return None;
            }
            rotated_files.extend(state.file_and_copies_in_templates(task, file));
        }

        // Even if the file was only replaced, without a restart or a signal, wait for the monitoring period after the
        // program reads it. If the program then crashes, the rotation must be rolled back.
        let file_records = state.file_records_of_task(&task.id);
        let rotated_records = file_records.filter(|(key, _)| rotated_files.iter().any(|file| key.matches_file(file)));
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
    fn only_writes_files(&self) -> bool {
        let run = &self.service.spec.run;
        run.executor == Executor::Files && run.reload.is_none()
    }
}
