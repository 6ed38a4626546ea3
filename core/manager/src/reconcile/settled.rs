//! Decides when a task has stayed healthy for the whole monitoring time of its service.

use wardroom_api::TaskActivity;
use wardroom_state::State;
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, FileRecordState, Reading};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::rotation::Rotation;
use wardroom_state::model::service::{Executor, OnChange, Service};
use wardroom_state::model::task::{SecretFile, Task, TaskState};
use wardroom_state::model::unconfirmed_copy::Syncing;

use crate::reconcile::rollout_queue::RolloutQueue;
use crate::stale_values::{may_use_old_value, verified_since_ms};

/// Whether the task runs, its reload hook does not, and every file of it has a receipt that matches its version. A
/// template that has lost one of its values does not count, and neither does a file that a Docker Swarm has refused,
/// because they would hold up every other change of the task.
pub(crate) fn is_well(state: &State, task: &Task) -> bool {
    let is_accounted_for = |file: &SecretFile| {
        verified_since_ms(state, task, file).is_some()
            || state.is_failed_template(task, file)
            || is_refused_by_swarm(state, task, file)
    };
    // Each rotation waits for the Docker Swarm by itself, possibly for days.
    let only_rotates = |syncing: &Syncing| syncing.keys().all(|secret| state.running_rotation(secret).is_some());
    let is_free = is_at_rest(task) || (is_running(task) && state.syncing(&task.id).is_some_and(only_rotates));
    is_free && task.files.iter().all(is_accounted_for)
}

fn is_refused_by_swarm(state: &State, task: &Task, file: &SecretFile) -> bool {
    let mut file_records = state.file_records_of_task(&task.id);
    state.syncs_swarm(task)
        && file_records.any(|(key, file_record)| key.is_of(file) && file_record.state == FileRecordState::Failed)
}

/// Like [`is_at_rest`], but only for changes of this secret, if the task has said which ones it is syncing.
pub(crate) fn has_passed_on(state: &State, task: &Task, secret: &SecretId) -> bool {
    match state.syncing(&task.id) {
        Some(syncing) => is_running(task) && !syncing.contains_key(secret),
        None => is_at_rest(task),
    }
}

fn is_running(task: &Task) -> bool {
    task.is_live() && task.status.state == TaskState::Running
}

/// Whether the task runs, and is not passing a change of its files on to programs or to a Docker Swarm.
pub(crate) fn is_at_rest(task: &Task) -> bool {
    let is_busy = matches!(task.status.activity(), Some(TaskActivity::Reloading | TaskActivity::Syncing { .. }));
    is_running(task) && !is_busy
}

/// Whether the task's reload hook is running.
pub(crate) fn is_reloading(task: &Task) -> bool {
    task.status.activity() == Some(TaskActivity::Reloading)
}

/// Whether the service has a health check.
pub(crate) fn has_health_check(service: &Service) -> bool {
    let health = service.spec.run.health.as_ref();
    health.is_some_and(|health| health.test.first().is_none_or(|word| word != "NONE"))
}

/// Whether the next task waits for this one. A signal or a failing health check can affect the task as soon as the file
/// changes. Otherwise a change matters only when the program reads the file again, so all tasks get it together.
pub(crate) fn is_watched(state: &State, service: &Service, task: &Task, file: &SecretFile) -> bool {
    let affects_at_once = |copy: &SecretFile| !matches!(copy.on_change, OnChange::Swap | OnChange::Auto);
    has_health_check(service) || state.with_insertions(task, file).iter().any(affects_at_once)
}

impl RolloutQueue<'_> {
    /// When a healthy task counts as settled: the monitor time after the last change to it since `began_ms`. Returns 0
    /// if nothing changed, and `None` while the task is not healthy.
    pub(crate) fn settled_at_ms(&self, task: &Task, began_ms: i64, monitor_ms: u64) -> Option<i64> {
        if !is_well(self.state, task) {
            return None;
        }
        let watched = task.files.iter().filter(|file| is_watched(self.state, self.service, task, file));
        let changed = watched.filter_map(|file| verified_since_ms(self.state, task, file));
        let last = changed.chain([task.status.since_ms]).filter(|at_ms| *at_ms >= began_ms).max();
        Some(last.map_or(0, |at_ms| at_ms.saturating_add_unsigned(monitor_ms)))
    }

    /// Until when a task is watched because its files were written, changed, erased or read since `began_ms`; 0 if none
    /// was. A plain swap counts too: the next task does not wait for it, but a program may read the file again and
    /// crash.
    pub(crate) fn files_watched_until_ms(&self, task: &Task, began_ms: i64, monitor_ms: u64) -> i64 {
        if self.runs_nothing() {
            return 0;
        }
        let file_records = self.state.file_records_of_task(&task.id);
        let changes = file_records.map(|(key, file_record)| self.last_affected_ms(key, file_record));
        let last = changes.filter(|at_ms| *at_ms >= began_ms).max();
        last.map_or(0, |at_ms| at_ms.saturating_add_unsigned(monitor_ms))
    }

    /// Like [`Self::settled_at_ms`], for one rotation. A plain swap is watched as well: if a program reads the file
    /// again and crashes, the rotation must be rolled back. A service without a program only needs the receipts.
    /// Returns `None` also while the program may have to be replaced to use the new version.
    pub(crate) fn rotation_settled_at_ms(&self, task: &Task, rotation: &Rotation) -> Option<i64> {
        let state = self.state;
        let service = self.service;
        if task.status.state != TaskState::Running || !state.has_verified_rotation(service, task, rotation) {
            return None;
        }
        if self.runs_nothing() || state.syncs_swarm(task) {
            // The task itself watches the program of `wardroom run`, or the Swarm's services, for their monitor times.
            return has_passed_on(state, task, &rotation.secret).then_some(0);
        }
        let monitor_ms = service.spec.update.monitor_ms;
        let settled = self.settled_at_ms(task, rotation.started_at_ms, monitor_ms)?;
        let files = || task.files.iter().filter(|file| file.secret == rotation.secret);
        if files().any(|file| may_use_old_value(state, service, task, file)) {
            return None;
        }
        let copies: Vec<SecretFile> = files().flat_map(|file| state.with_insertions(task, file)).collect();
        let changed = state.file_records_of_task(&task.id).filter(|(key, _)| copies.iter().any(|copy| key.is_of(copy)));
        let last = changed.map(|(key, file_record)| self.last_affected_ms(key, file_record)).max();
        Some(last.map_or(settled, |at_ms| settled.max(at_ms.saturating_add_unsigned(monitor_ms))))
    }

    /// When a change of the file last affected the program: when the file was written or erased, or when the program
    /// read it.
    fn last_affected_ms(&self, key: &FileRecordKey, file_record: &FileRecord) -> i64 {
        match self.state.reading(key) {
            Some(Reading::Read(at_ms)) => at_ms.max(file_record.since_ms),
            _ => file_record.since_ms,
        }
    }

    /// Whether the service has no program for the leader to watch: it runs none, and has no reload hook.
    fn runs_nothing(&self) -> bool {
        let run = &self.service.spec.run;
        run.executor == Executor::Files && run.reload.is_none()
    }
}
