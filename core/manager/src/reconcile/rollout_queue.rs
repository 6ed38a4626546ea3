//! Puts a service's changes in order, and derives from that order which files each task should have.
//!
//! The service's update goes first. Rotations that restart or signal its tasks, or that a health check can observe,
//! follow one at a time in the order in which they started, so that a failure has only one possible cause.
//!
//! While a rotation waits or is paused, existing tasks keep their files, and new tasks get the previous version. There
//! is one exception: if the previous version makes the tasks of a pending update fail, new tasks get the new version.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::{MissingFile, RotationMessage};
use wardroom_state::State;
use wardroom_state::model::ids::{RotationId, SecretId};
use wardroom_state::model::rotation::{Rotation, RotationPhase};
use wardroom_state::model::secret::{Version, VersionState};
use wardroom_state::model::service::{Grant, OnChange, Service, UpdateState, UpdateStatus};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::placement::must_move_for_new_constraints;
use crate::reconcile::settled::{has_health_check, has_reload_hook, is_healthy, needs_monitoring};
use crate::reconcile::shared_units;
use crate::reconcile::slots::is_failed_version;
use crate::stale_values::replace_at_ms;
use crate::wire::runs_once;

/// Decides in which order the pending changes of one service reach its tasks, and so which secret files each task
/// should have right now.
///
/// The changes are the service's own update and the rotations of its secrets. A rotation that has to wait for another
/// change is "held back".
pub(crate) struct RolloutQueue<'a> {
    pub(crate) state: &'a State,
    pub(crate) service: &'a Service,
    pub(crate) now_ms: i64,
    /// Whether the tasks run once. They get new files in place, whatever their grants ask for.
    runs_once: bool,
    /// For each secret whose rotation has to wait at this service, the number of the previous version. New tasks get
    /// that version in the meantime.
    versions_while_held_back: BTreeMap<&'a SecretId, u32>,
    /// The secrets whose rotation is waiting for an update of the service, but whose previous version makes the
    /// service's tasks fail. New tasks get the new version of these secrets anyway, or the update would fail again.
    secrets_with_failing_old_version: BTreeSet<&'a SecretId>,
    wait_reasons: BTreeMap<&'a RotationId, String>,
    /// Whether a rotation waits for another service, whose progress does not wake this one.
    pub(crate) waits_for_other_service: bool,
}

impl<'a> RolloutQueue<'a> {
    /// Builds the queue for `service`. It goes through the running rotations of the service's secrets, and decides
    /// which of them may proceed and which have to wait.
    pub(crate) fn new(state: &'a State, service: &'a Service, now_ms: i64) -> Self {
        let mut queue = Self {
            state,
            service,
            now_ms,
            runs_once: runs_once(&service.spec),
            versions_while_held_back: BTreeMap::new(),
            secrets_with_failing_old_version: BTreeSet::new(),
            wait_reasons: BTreeMap::new(),
            waits_for_other_service: false,
        };

        // The rotation whose turn it is, among those that must not overlap.
        let mut active_rotation: Option<&Rotation> = None;
        for rotation in running_rotations(state, service) {
            if rotation.phase == RotationPhase::RollingBack {
                // A rotation that is being rolled back never waits. Later rotations wait for it as long as a task still
                // has the failed version.
                if queue.any_task_has_new_version(rotation) {
                    active_rotation = Some(rotation);
                }
            } else if rotation.paused {
                queue.hold_back(rotation, None);
            } else if let Some(reason) = queue.blocked_by_update(rotation) {
                queue.hold_back(rotation, Some(reason));
                if queue.new_version_fixes_failure(rotation) {
                    queue.secrets_with_failing_old_version.insert(&rotation.secret);
                }
            } else if let Some(unit) = shared_units::busy_before(state, service, rotation) {
                queue.hold_back(rotation, Some(format!("waits for the rotation of another service with unit {unit}")));
                queue.waits_for_other_service = true;
            } else if must_run_alone(state, service, rotation) {
                if let Some(active) = active_rotation {
                    let secret = state.secret_name(&active.secret);
                    let service = &service.spec.name;
                    let reason = format!("waits for the rotation of {secret} at service {service}");
                    queue.hold_back(rotation, Some(reason));
                } else if !queue.has_settled_with(rotation) {
                    active_rotation = Some(rotation);
                }
            }
        }
        queue
    }

    /// Makes `rotation` wait at this service, so that tasks keep getting the previous version of the secret. `reason`
    /// is the explanation for operators, which a paused rotation does not need.
    ///
    /// If the previous version no longer has a value, only the reason is recorded, and tasks get the new version.
    fn hold_back(&mut self, rotation: &'a Rotation, reason: Option<String>) {
        if let Some(from) = rotation.from
            && let Some(previous) = self.state.version_with_value(&rotation.secret, from)
        {
            self.versions_while_held_back.insert(&rotation.secret, previous.number);
        }
        if let Some(reason) = reason {
            self.wait_reasons.insert(&rotation.id, reason);
        }
    }

    /// If the rotation has to wait for an update of the service, returns the message that says so.
    fn blocked_by_update(&self, rotation: &Rotation) -> Option<String> {
        let status = self.service.update_status.as_ref()?;
        let name = &self.service.spec.name;
        match status.state {
            UpdateState::Updating => Some(format!("waits for the update of service {name}")),
            UpdateState::RollbackStarted => Some(format!("waits for the rollback of service {name}")),
            // The rotation would have to replace tasks. The replacements would run the new spec, and so would continue
            // the update although it is paused.
            UpdateState::Paused | UpdateState::RollbackPaused if self.is_restarted_by(rotation) => {
                Some(RotationMessage::UpdatePaused { service: name }.to_string())
            }
            _ => None,
        }
    }

    fn is_restarted_by(&self, rotation: &Rotation) -> bool {
        on_change_actions(self.state, self.service, rotation).contains(&OnChange::Restart)
    }

    /// Whether the rotation's new version appears to fix the service: one task has failed with the previous version,
    /// and another has run with the new version without failing.
    fn new_version_fixes_failure(&self, rotation: &Rotation) -> bool {
        let Some(previous_version) = rotation.from else { return false };
        let previous_has_failed = self.tasks().any(|task| {
            task.status.state == TaskState::Failed && has_version(task, &rotation.secret, previous_version)
        });
        // A host program fails without its task, and that leaves no trace once it is repaired.
        if !previous_has_failed && !has_reload_hook(self.service) {
            return false;
        }

        self.tasks().any(|task| {
            let has_run = task.status.running_since_ms > 0;
            has_run && task.status.state != TaskState::Failed && has_version(task, &rotation.secret, rotation.to)
        })
    }

    /// Whether any task still has the rotation's new version. Tasks that have ended, or whose node is down, are
    /// ignored.
    fn any_task_has_new_version(&self, rotation: &Rotation) -> bool {
        self.reachable_tasks()
            .any(|task| !task.status.state.is_final() && has_version(task, &rotation.secret, rotation.to))
    }

    /// Whether every task on a reachable node has the rotation's new version, and has stayed healthy with it.
    fn has_settled_with(&self, rotation: &Rotation) -> bool {
        self.unfinished_tasks().filter(|task| task.node.is_some()).all(|task| {
            let settled_at_ms = self.rotation_settled_at_ms(task, rotation);
            task.is_live() && settled_at_ms.is_some_and(|at_ms| at_ms <= self.now_ms)
        })
    }

    /// All tasks of the service, including those that have ended.
    pub(crate) fn tasks(&self) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.state.tasks_of(&self.service.id)
    }

    /// The service's tasks, without those that may still be running on a node that is down. Updates and rotations do
    /// not wait for such tasks.
    fn reachable_tasks(&self) -> impl Iterator<Item = &'a Task> + use<'a> {
        let state = self.state;
        self.tasks().filter(move |task| !state.is_unreachable(task))
    }

    /// The service's tasks that should run and have not ended, except for those on nodes that are down.
    pub(crate) fn live_tasks(&self) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.reachable_tasks().filter(|task| task.is_live())
    }

    /// The service's tasks that have not ended. This includes tasks that are shutting down, but not tasks that are
    /// being removed or whose node is down.
    pub(crate) fn unfinished_tasks(&self) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.reachable_tasks().filter(|task| !task.status.state.is_final() && task.desired < TaskState::Remove)
    }

    /// The message that says what `rotation` is waiting for at this service. Returns `None` if it is not waiting, or
    /// only because it is paused.
    pub(crate) fn wait_reason(&self, rotation: &Rotation) -> Option<&str> {
        self.wait_reasons.get(&rotation.id).map(String::as_str)
    }

    pub(crate) fn files_for_new_task(&self) -> Vec<SecretFile> {
        self.state.files_with(self.service, |grant| self.version_to_start_with(grant))
    }

    fn version_to_start_with(&self, grant: &Grant) -> Option<&'a Version> {
        let rotation = self.state.running_rotation(&grant.secret);
        if rotation.is_some_and(|rotation| self.repairs_restore(rotation) || self.has_reached_swarm(rotation)) {
            return self.state.granted_version(grant);
        }
        self.version_during_first_trial(grant).or_else(|| self.version_for_new_task(grant))
    }

    /// Whether a sync task has had the new version. With the previous one, its successor would undo that in the Swarm.
    fn has_reached_swarm(&self, rotation: &Rotation) -> bool {
        self.service.spec.run.executor.is_swarm()
            && self.tasks().any(|task| has_version(task, &rotation.secret, rotation.to))
    }

    /// Whether the rotation began before a restore was confirmed. The backup's value is then no safe one to start with.
    fn repairs_restore(&self, rotation: &Rotation) -> bool {
        let is_unconfirmed = self.state.outside_held_since_ms().is_some();
        !rotation.paused && (is_unconfirmed || rotation.started_at_ms < self.state.restore_confirmed_at_ms())
    }

    /// The previous version of the granted secret, if host programs have got the new one and none has passed with it.
    /// A machine that boots meanwhile starts with that, and takes its turn later, even if it was the one to try it.
    fn version_during_first_trial(&self, grant: &Grant) -> Option<&'a Version> {
        let rotation = self.state.running_rotation(&grant.secret)?;
        if !has_reload_hook(self.service) || grant.pinned.is_some() || rotation.phase == RotationPhase::RollingBack {
            return None;
        }
        let has_new_version = |task: &&Task| task.node.is_some() && has_version(task, &grant.secret, rotation.to);
        // A task that has to be replaced would never get the new version, if an ended task held it back.
        let counts = |task: &&Task| task.is_live() || !self.is_restarted_by(rotation);
        let mut trials = self.reachable_tasks().filter(has_new_version).filter(counts).peekable();
        let is_untested = trials.peek().is_some() && trials.all(|task| !is_healthy(self.state, task));
        self.state.version_with_value(&grant.secret, rotation.from?).filter(|_| is_untested)
    }

    /// The version of the granted secret that a new task gets. That is normally the version that the grant refers to.
    /// While the secret's rotation is paused or waits for another change of this service, it is the previous version,
    /// unless that one makes the service's tasks fail.
    fn version_for_new_task(&self, grant: &Grant) -> Option<&'a Version> {
        if let Some(number) = self.version_while_held_back(grant)
            && !self.secrets_with_failing_old_version.contains(&grant.secret)
            && let Some(previous) = self.state.version_with_value(&grant.secret, number)
        {
            return Some(previous);
        }
        self.state.granted_version(grant)
    }

    /// If the rotation of the granted secret is paused or waits for another change of this service, returns the number
    /// of the version from before the rotation.
    ///
    /// Returns `None` for a grant that is pinned to a version, because rotations do not affect it.
    fn version_while_held_back(&self, grant: &Grant) -> Option<u32> {
        if grant.pinned.is_some() {
            return None;
        }
        self.versions_while_held_back.get(&grant.secret).copied()
    }

    /// The files that an existing task should have, even if it has to be replaced to get them.
    fn desired_files(&self, task: &Task) -> Vec<SecretFile> {
        if self.is_ahead_of_restore(task) {
            return self.state.files_with(self.service, |grant| self.state.granted_version(grant));
        }
        self.state.files_with(self.service, |grant| match self.version_to_keep(task, grant) {
            Some(version) => Some(version),
            None if task.node.is_none() => self.version_to_start_with(grant),
            None => self.version_for_new_task(grant),
        })
    }

    /// Whether the task's worker has newer values than the restored state lists for it. Such a task waits for no turn:
    /// that would not keep its files as they are, but replace them with those of the backup.
    pub(crate) fn is_ahead_of_restore(&self, task: &Task) -> bool {
        task.node.as_ref().is_some_and(|node| self.state.keeps_newer_values(node))
    }

    /// Returns the version of the granted secret that `task` has now, if the task should keep it for the time being.
    ///
    /// That is the case while the secret's rotation is paused, or waits for another change of this service. It is also
    /// the case if the secret has no current version, because that was revoked during its rotation.
    fn version_to_keep(&self, task: &Task, grant: &Grant) -> Option<&'a Version> {
        let file = task.files.iter().find(|file| file.target == grant.target && file.secret == grant.secret)?;
        let has_no_current_version = grant.pinned.is_none() && self.state.granted_version(grant).is_none();
        if !has_no_current_version && self.version_while_held_back(grant).is_none() {
            return None;
        }

        let version = self.state.version_with_value(&grant.secret, file.version)?;
        // A task never keeps a version that was marked as failed, even while the rotation is waiting.
        (version.state != VersionState::Failed).then_some(version)
    }

    /// Whether a new task would get all the files that it needs.
    pub(crate) fn all_secrets_have_values(&self) -> bool {
        self.describe_missing_value().is_none()
    }

    /// Names the first file that a new task would lack, and what to do about it.
    pub(crate) fn describe_missing_value(&self) -> Option<String> {
        // A task that syncs secrets into a Docker Swarm must run even if a secret has no value, because it is this task
        // that removes a revoked value from the Swarm.
        if self.service.spec.run.executor.is_swarm() {
            return None;
        }
        if let Some(target) = self.state.awaited_revoked_target(self.service) {
            return Some(MissingFile::Revoked { target }.to_string());
        }
        let grant = self.service.spec.grants.iter().find(|grant| self.version_for_new_task(grant).is_none())?;
        let secret = self.state.secret_name(&grant.secret);
        Some(MissingFile::NoVersion { secret }.to_string())
    }

    /// The time by which the task's program must have read the new versions of its secret files. If it has not, the
    /// task is replaced. Returns `None` if no such read is outstanding. Secrets whose rotation is waiting do not count.
    pub(crate) fn read_deadline_ms(&self, task: &Task) -> Option<i64> {
        let files = task.files.iter().filter(|file| !self.versions_while_held_back.contains_key(&file.secret));
        files.filter_map(|file| replace_at_ms(self.state, self.service, task, file)).min()
    }

    /// Whether the program may still use an old version of a file, although its time to read the new one is over.
    pub(crate) fn missed_read_deadline(&self, task: &Task) -> bool {
        self.read_deadline_ms(task).is_some_and(|deadline_ms| deadline_ms <= self.now_ms)
    }

    /// Whether the task has to be replaced: it runs an earlier spec, its node no longer satisfies the constraints, a
    /// changed file requires a restart, or its program has not read a new version in time.
    pub(crate) fn is_outdated(&self, task: &Task) -> bool {
        self.has_older_generation(task)
            || must_move_for_new_constraints(self.state, self.service, task)
            || self.files_without_restart(task) != self.desired_files(task)
            || self.missed_read_deadline(task)
    }

    /// Whether the task keeps its files, because the update that grants other secrets is paused. The reload hook may
    /// have failed with them on another machine.
    pub(crate) fn is_held_by_paused_update(&self, task: &Task) -> bool {
        let grant = |file: &SecretFile| (file.target.clone(), file.secret.clone());
        self.service.is_paused()
            && has_reload_hook(self.service)
            && task.files.iter().map(grant).ne(self.files_without_restart(task).iter().map(grant))
    }

    fn has_older_generation(&self, task: &Task) -> bool {
        task.generation != self.service.generation
    }

    /// Whether the task needs a change that is made in only a few tasks at a time. That is either a replacement of the
    /// task, or a file change after which the task has to be watched for failures.
    pub(crate) fn needs_rollout_step(&self, task: &Task) -> bool {
        self.is_outdated(task) || self.files_after_immediate_changes(task) != self.files_without_restart(task)
    }

    /// Whether the task has to be replaced to get the secret files that it should have, for example because a changed
    /// file has `on-change=restart`.
    pub(crate) fn files_require_restart(&self, task: &Task) -> bool {
        if self.runs_once && !self.service.spec.one_off {
            return false;
        }
        let desired_files = self.desired_files(task);
        for desired in &desired_files {
            // No receipt shows when a new owner or mode has been applied, so only a new task can be waited for.
            let has_other_access =
                |file: &SecretFile| (file.uid, file.gid, file.mode) != (desired.uid, desired.gid, desired.mode);
            if has_reload_hook(self.service) && task.file_at(&desired.target).is_some_and(has_other_access) {
                return true;
            }
            if restarts_on_change(desired) && !task.files.contains(desired) {
                return true;
            }
            // A template that includes the file's value may have `on-change=restart` too.
            let template_needs_restart = self.file_until_restart(task, desired.clone()).as_ref() != Some(desired);
            if template_needs_restart {
                return true;
            }
        }
        // Removing a file with `on-change=restart` also requires a restart.
        task.files.iter().any(|file| restarts_on_change(file) && !desired_files.contains(file))
    }

    /// Returns the secret files that the task would have after all changes that need no restart.
    ///
    /// A task that has no node yet is not running, so it can take all the new files, unless it was created from an
    /// older spec.
    pub(crate) fn files_without_restart(&self, task: &Task) -> Vec<SecretFile> {
        let new_files: Vec<SecretFile> =
            self.desired_files(task).into_iter().filter_map(|file| self.file_until_restart(task, file)).collect();
        let needs_replacement =
            self.has_older_generation(task) || (task.node.is_some() && self.files_require_restart(task));
        if needs_replacement { self.files_until_replaced(task, &new_files) } else { new_files }
    }

    /// Returns the secret files that a task should have while it is waiting to be replaced.
    ///
    /// `new_files` are meant for the replacement, and may not suit the running program. So the task keeps its own set
    /// of files, and takes from `new_files` only the new versions that need no restart.
    fn files_until_replaced(&self, task: &Task, new_files: &[SecretFile]) -> Vec<SecretFile> {
        let runs_older_spec = self.has_older_generation(task);
        let mut files_by_target = BTreeMap::new();
        if !runs_older_spec && self.service.spec.one_off {
            // A one-off task is never replaced, so give it newly granted files directly.
            for new in new_files.iter().filter(|new| !restarts_on_change(new)) {
                files_by_target.insert(&new.target, new.clone());
            }
        }

        for file in &task.files {
            let mut grants = self.service.spec.grants.iter();
            let is_granted = grants.any(|grant| grant.target == file.target || grant.secret == file.secret);
            if let Some(new) = find_file(new_files, &file.target)
                && new.secret == file.secret
                && !restarts_on_change(new)
                && !restarts_on_change(file)
            {
                // The file gets the new version, but keeps its owner and mode.
                let updated_file = SecretFile { uid: file.uid, gid: file.gid, mode: file.mode, ..new.clone() };
                files_by_target.insert(&file.target, updated_file);
            } else if runs_older_spec || is_granted || restarts_on_change(file) {
                // Keep the file as it is. Even without a grant, it stays if the task's older spec may need it, or if
                // removing it requires a restart.
                files_by_target.insert(&file.target, file.clone());
            }
        }
        files_by_target.into_values().collect()
    }

    /// Returns the file that the running task can have in place of `desired` without a restart.
    ///
    /// That is normally `desired` itself. But if a template with `on-change=restart` includes the value, the value may
    /// change only when the task is replaced. Until then the result is the task's current file under that name, or
    /// `None` if it has none.
    fn file_until_restart(&self, task: &Task, desired: SecretFile) -> Option<SecretFile> {
        let current = task.file_at(&desired.target);
        let is_same_value = current.is_some_and(|file| file.version_id == desired.version_id);
        if is_same_value || self.service.spec.one_off || self.runs_once {
            return Some(desired);
        }
        let template_restarts = self.state.insertions(task, &desired).iter().any(restarts_on_change);
        if template_restarts { current.cloned() } else { Some(desired) }
    }

    /// Returns the secret files that the task would have after the changes that need not wait for a rolling update.
    ///
    /// Those changes are adding or removing a file, reverting a version that was rolled back, and switching to a new
    /// version that cannot make the task fail at once. If the service has a reload hook, every change waits.
    pub(crate) fn files_after_immediate_changes(&self, task: &Task) -> Vec<SecretFile> {
        let mut files = self.files_without_restart(task);
        if task.node.is_none() {
            // The task is not running yet, so no change can make it fail.
            return files;
        }
        if self.is_ahead_of_restore(task) {
            return files;
        }
        // An offline worker erases a revoked file as soon as it is back, and should have the replacement by then.
        let returns_to_revocation =
            self.state.is_unreachable(task) && self.state.files_being_removed(task).next().is_some();
        if has_reload_hook(self.service) && !returns_to_revocation {
            return task.files.clone();
        }
        for file in &mut files {
            if let Some(current) = find_file(&task.files, &file.target)
                && self.change_waits_for_turn(task, current, file)
            {
                file.clone_from(current);
            }
        }
        files
    }

    /// Whether the task must wait for its turn in the rollout before its file `current` is replaced with `new`. That is
    /// so if the change could make the task fail. A version that was marked as failed is replaced without waiting.
    fn change_waits_for_turn(&self, task: &Task, current: &SecretFile, new: &SecretFile) -> bool {
        if current == new {
            return false;
        }
        let is_monitored = needs_monitoring(self.state, self.service, task, current)
            || needs_monitoring(self.state, self.service, task, new);
        is_monitored && !is_failed_version(self.state, current)
    }
}

/// The status of the service's update or rollback, unless it has finished or is paused.
pub(crate) fn running_update(service: &Service) -> Option<&UpdateStatus> {
    let status = service.update_status.as_ref()?;
    match status.state {
        UpdateState::Updating | UpdateState::RollbackStarted => Some(status),
        _ => None,
    }
}

/// The running rotations of the secrets that are granted to the service, oldest first. Grants that are pinned to a
/// version are ignored.
fn running_rotations<'a>(state: &'a State, service: &'a Service) -> Vec<&'a Rotation> {
    let grants = service.spec.grants.iter().filter(|grant| grant.pinned.is_none());
    let mut rotations: Vec<&Rotation> = grants.filter_map(|grant| state.running_rotation(&grant.secret)).collect();
    rotations.sort_by_key(|rotation| (rotation.started_at_ms, &rotation.id));
    rotations.dedup_by_key(|rotation| &rotation.id);
    rotations
}

/// Lists what happens to the service's tasks when the rotated secret changes, such as a restart or a signal. These are
/// the `on-change` settings of the secret's unpinned grants, and of the templates that include its value.
fn on_change_actions(state: &State, service: &Service, rotation: &Rotation) -> Vec<OnChange> {
    let mut actions = Vec::new();
    for grant in service.spec.grants.iter().filter(|grant| grant.secret == rotation.secret && grant.pinned.is_none()) {
        actions.push(grant.on_change.clone());
        actions.extend(
            state.templates_with_value_of(service, grant).into_iter().map(|template| template.on_change.clone()),
        );
    }
    actions
}

/// Whether `rotation` can make the service's tasks fail at once, through a restart, a signal or a health check. Such
/// rotations run one at a time at each service, so that the cause of a failure is clear.
///
/// Rotations with `on-change=auto` may overlap, so that a task with two new versions is replaced only once.
fn must_run_alone(state: &State, service: &Service, rotation: &Rotation) -> bool {
    on_change_actions(state, service, rotation).iter().any(|on_change| match on_change {
        OnChange::Auto => false,
        OnChange::Swap => has_health_check(service),
        OnChange::Restart | OnChange::Signal(_) => true,
    })
}

fn has_version(task: &Task, secret: &SecretId, version: u32) -> bool {
    task.files.iter().any(|file| file.secret == *secret && file.version == version)
}

fn restarts_on_change(file: &SecretFile) -> bool {
    file.on_change == OnChange::Restart
}

fn find_file<'a>(files: &'a [SecretFile], target: &str) -> Option<&'a SecretFile> {
    files.iter().find(|file| file.target == target)
}
