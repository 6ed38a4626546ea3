//! Orders a service's changes: its update first, then, one at a time, rotations that restart or signal its tasks.
//! Rotations that a health check watches also wait for each other. They run in the order in which they started, so that
//! a failure has one cause. While a rotation waits or is paused, tasks keep their files, and new tasks get the previous
//! version, unless an update waits because tasks fail with that one.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::RotationMessage;
use wardroom_state::State;
use wardroom_state::model::ids::{RotationId, SecretId};
use wardroom_state::model::rotation::{Rotation, RotationPhase};
use wardroom_state::model::secret::{Version, VersionState};
use wardroom_state::model::service::{Grant, OnChange, Service, UpdateState};
use wardroom_state::model::task::{SecretFile, Task, TaskState};

use crate::placement::is_displaced;
use crate::reconcile::settled::{has_health_check, is_watched};
use crate::reconcile::slots::has_failed_value;
use crate::stale_values::replace_at_ms;

/// A service with the order of its changes at one time.
pub(crate) struct RolloutQueue<'a> {
    pub(crate) state: &'a State,
    pub(crate) service: &'a Service,
    pub(crate) now_ms: i64,
    /// Secrets whose rotation waits here, and the version that new tasks get meanwhile.
    held: BTreeMap<&'a SecretId, u32>,
    /// Of those, the secrets whose previous version would only make the update fail again.
    repairing: BTreeSet<&'a SecretId>,
    waiting: BTreeMap<&'a RotationId, String>,
}

impl<'a> RolloutQueue<'a> {
    pub(crate) fn of(state: &'a State, service: &'a Service, now_ms: i64) -> Self {
        let mut rollout_queue = Self {
            state,
            service,
            now_ms,
            held: BTreeMap::new(),
            repairing: BTreeSet::new(),
            waiting: BTreeMap::new(),
        };
        let mut active: Option<&Rotation> = None;
        for rotation in rotations(state, service) {
            if rotation.phase == RotationPhase::RollingBack {
                if rollout_queue.has_version_of(rotation) {
                    active = Some(rotation);
                }
            } else if rotation.paused {
                rollout_queue.hold(rotation, None);
            } else if let Some(update) = rollout_queue.blocking_update(rotation) {
                rollout_queue.hold(rotation, Some(update));
                if rollout_queue.has_failed_before(rotation) {
                    rollout_queue.repairing.insert(&rotation.secret);
                }
            } else if is_stepwise(state, service, rotation) {
                match active {
                    Some(first) => {
                        let secret = state.secret_name(&first.secret);
                        let service = &service.spec.name;
                        rollout_queue
                            .hold(rotation, Some(format!("waits for the rotation of {secret} at service {service}")));
                    }
                    None if rollout_queue.is_finished(rotation) => {}
                    None => active = Some(rotation),
                }
            }
        }
        rollout_queue
    }

    /// Lets a rotation wait. Without a previous version, new tasks get the new one.
    fn hold(&mut self, rotation: &'a Rotation, why: Option<String>) {
        let before = rotation.from.and_then(|from| self.state.version_with_value(&rotation.secret, from));
        self.held.extend(before.map(|before| (&rotation.secret, before.number)));
        self.waiting.extend(why.map(|why| (&rotation.id, why)));
    }

    fn blocking_update(&self, rotation: &Rotation) -> Option<String> {
        let status = self.service.update_status.as_ref()?;
        let name = &self.service.spec.name;
        let replaces = || on_changes(self.state, self.service, rotation).contains(&OnChange::Restart);
        match status.state {
            UpdateState::Updating => Some(format!("waits for the update of service {name}")),
            UpdateState::RollbackStarted => Some(format!("waits for the rollback of service {name}")),
            // Replacing tasks would continue the paused update.
            UpdateState::Paused | UpdateState::RollbackPaused if replaces() => {
                Some(RotationMessage::UpdatePaused { service: name }.to_string())
            }
            _ => None,
        }
    }

    /// Whether a task has failed with the previous version, and another one has run with the new version.
    fn has_failed_before(&self, rotation: &Rotation) -> bool {
        let has = |task: &Task, version| {
            task.files.iter().any(|file| file.secret == rotation.secret && Some(file.version) == version)
        };
        let has_failed = |task: &Task| task.status.state == TaskState::Failed;
        self.tasks().any(|task| has_failed(task) && has(task, rotation.from))
            && self
                .tasks()
                .any(|task| !has_failed(task) && task.status.running_since_ms > 0 && has(task, Some(rotation.to)))
    }

    /// Whether a task that has not ended has the rotation's version.
    fn has_version_of(&self, rotation: &Rotation) -> bool {
        let has = |file: &SecretFile| file.secret == rotation.secret && file.version == rotation.to;
        self.reachable().any(|task| !task.status.state.is_final() && task.files.iter().any(has))
    }

    /// Whether every task has the rotation's version and has settled with it.
    fn is_finished(&self, rotation: &Rotation) -> bool {
        self.unended().filter(|task| task.node.is_some()).all(|task| {
            let settled = self.rotation_settled_at_ms(task, rotation);
            task.is_live() && settled.is_some_and(|at_ms| at_ms <= self.now_ms)
        })
    }

    pub(crate) fn tasks(&self) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.state.tasks_of(&self.service.id)
    }

    /// All tasks except those on nodes that are down, for which no change waits.
    fn reachable(&self) -> impl Iterator<Item = &'a Task> + use<'a> {
        let state = self.state;
        self.tasks().filter(move |task| !state.is_unreachable(task))
    }

    /// The reachable tasks that should run.
    pub(crate) fn live(&self) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.reachable().filter(|task| task.is_live())
    }

    /// Reachable tasks that have not ended, except those that are being removed.
    pub(crate) fn unended(&self) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.reachable().filter(|task| !task.status.state.is_final() && task.desired < TaskState::Remove)
    }

    /// Why the rotation waits at this service; `None` if it does not wait or is itself paused.
    pub(crate) fn why_waiting(&self, rotation: &Rotation) -> Option<&str> {
        self.waiting.get(&rotation.id).map(String::as_str)
    }

    /// The files that a new task gets.
    pub(crate) fn files_for_new(&self) -> Vec<SecretFile> {
        self.state.files_with(self.service, |grant| self.version_for_new(grant))
    }

    fn version_for_new(&self, grant: &Grant) -> Option<&'a Version> {
        let held = self.held_version(grant).filter(|_| !self.repairing.contains(&grant.secret));
        let before = held.and_then(|from| self.state.version_with_value(&grant.secret, from));
        before.or_else(|| self.state.version_wanted(grant))
    }

    fn held_version(&self, grant: &Grant) -> Option<u32> {
        self.held.get(&grant.secret).copied().filter(|_| grant.pinned.is_none())
    }

    /// The files that an existing task should have.
    fn files_for(&self, task: &Task) -> Vec<SecretFile> {
        self.state.files_with(self.service, |grant| {
            let mut files = task.files.iter();
            let has = files.find(|file| file.target == grant.target && file.secret == grant.secret);
            // If the current version is revoked during its rotation, the other tasks keep theirs.
            let has_no_current = grant.pinned.is_none() && self.state.version_wanted(grant).is_none();
            let keeps = has.filter(|_| has_no_current || self.held_version(grant).is_some());
            let kept = keeps.and_then(|file| self.state.version_with_value(&grant.secret, file.version));
            // A failed version is replaced even if the rotation waits.
            let kept = kept.filter(|version| version.state != VersionState::Failed);
            kept.or_else(|| self.version_for_new(grant))
        })
    }

    /// Whether every secret that the service grants has a version to deliver.
    pub(crate) fn is_complete(&self) -> bool {
        self.without_value().is_none()
    }

    /// The name of a secret that the service grants and that has no version to deliver.
    pub(crate) fn without_value(&self) -> Option<&'a str> {
        // The task that syncs a Docker Swarm has to run then more than ever: it removes the revoked value there.
        let mut grants = self.service.spec.grants.iter().filter(|_| !self.service.spec.run.executor.is_swarm());
        let grant = grants.find(|grant| self.version_for_new(grant).is_none())?;
        Some(self.state.secret_name(&grant.secret))
    }

    /// When the task is to be replaced, unless its program reads the new version before. Secrets whose rotation waits
    /// do not count.
    pub(crate) fn replace_at_ms(&self, task: &Task) -> Option<i64> {
        let files = task.files.iter().filter(|file| !self.held.contains_key(&file.secret));
        files.filter_map(|file| replace_at_ms(self.state, self.service, task, file)).min()
    }

    /// Whether the program had its time to read the new version of a file, and may still use an old one.
    pub(crate) fn uses_old_value(&self, task: &Task) -> bool {
        self.replace_at_ms(task).is_some_and(|at_ms| at_ms <= self.now_ms)
    }

    /// Whether the task has to be replaced: it runs an earlier spec or on a node that no longer fits, a file changed
    /// that requires a restart, or its program may still use an old value.
    pub(crate) fn is_outdated(&self, task: &Task) -> bool {
        self.has_older_generation(task)
            || is_displaced(self.state, self.service, task)
            || self.in_place(task) != self.files_for(task)
            || self.uses_old_value(task)
    }

    fn has_older_generation(&self, task: &Task) -> bool {
        task.generation != self.service.generation
    }

    /// Whether the task has to be replaced, or files of it still have to change in order.
    pub(crate) fn needs_step(&self, task: &Task) -> bool {
        self.is_outdated(task) || self.files_to_change_now(task) != self.in_place(task)
    }

    /// Whether a file that differs from the wanted ones can change only with the task.
    pub(crate) fn restarts_for_files(&self, task: &Task) -> bool {
        let wanted = self.files_for(task);
        let needs_restart = |new: &SecretFile| {
            let is_missing = restarts(new) && !task.files.contains(new);
            is_missing || self.until_template_restarts(task, new.clone()).is_none_or(|file| file != *new)
        };
        wanted.iter().any(needs_restart) || task.files.iter().any(|file| restarts(file) && !wanted.contains(file))
    }

    /// The task's files after all changes that need no restart. A task without a node gets all new files. A task that
    /// is going to be replaced keeps its own files, in their newest versions, because its successor's may not suit it.
    pub(crate) fn in_place(&self, task: &Task) -> Vec<SecretFile> {
        let wanted = self.files_for(task).into_iter().filter_map(|file| self.until_template_restarts(task, file));
        let wanted: Vec<SecretFile> = wanted.collect();
        let is_older = self.has_older_generation(task);
        if !is_older && (task.node.is_none() || !self.restarts_for_files(task)) {
            return wanted;
        }
        let mut files = BTreeMap::new();
        if !is_older && self.service.spec.one_off {
            // It has no successor that could get the new files.
            files.extend(wanted.iter().filter(|new| !restarts(new)).map(|new| (&new.target, new.clone())));
        }
        for file in &task.files {
            let mut grants = self.service.spec.grants.iter();
            let is_granted = grants.any(|grant| grant.target == file.target || grant.secret == file.secret);
            match find(&wanted, &file.target) {
                Some(new) if new.secret == file.secret && !restarts(new) && !restarts(file) => {
                    let newest = SecretFile { uid: file.uid, gid: file.gid, mode: file.mode, ..new.clone() };
                    files.insert(&file.target, newest);
                }
                _ if is_older || is_granted || restarts(file) => drop(files.insert(&file.target, file.clone())),
                _ => {}
            }
        }
        files.into_values().collect()
    }

    /// What the task has in place of `wanted` for now. A value that a template with `on-change=restart` inserts changes
    /// only with the task.
    fn until_template_restarts(&self, task: &Task, wanted: SecretFile) -> Option<SecretFile> {
        let present = task.file_at(&wanted.target);
        let is_same_value = present.is_some_and(|file| file.version_id == wanted.version_id);
        if is_same_value || self.service.spec.one_off || !self.state.insertions(task, &wanted).iter().any(restarts) {
            return Some(wanted);
        }
        present.cloned()
    }

    /// The files after those changes in place that need no order: plain swaps, new and removed files, and returns from
    /// a failed version.
    pub(crate) fn files_to_change_now(&self, task: &Task) -> Vec<SecretFile> {
        let in_its_turn = |new: SecretFile| {
            let before = find(&task.files, &new.target).filter(|before| **before != new);
            let is_watched = |file: &SecretFile| is_watched(self.state, self.service, task, file);
            let watched = |before: &&SecretFile| is_watched(before) || is_watched(&new);
            let waits = before.filter(watched).filter(|before| !has_failed_value(self.state, before));
            waits.cloned().unwrap_or(new)
        };
        let files = self.in_place(task);
        if task.node.is_none() {
            return files;
        }
        files.into_iter().map(in_its_turn).collect()
    }
}

/// The running rotations of secrets that the service follows, in the order in which they started.
fn rotations<'a>(state: &'a State, service: &'a Service) -> Vec<&'a Rotation> {
    let grants = service.spec.grants.iter().filter(|grant| grant.pinned.is_none());
    let mut rotations: Vec<&Rotation> = grants.filter_map(|grant| state.running_rotation(&grant.secret)).collect();
    rotations.sort_by_key(|rotation| (rotation.started_at_ms, &rotation.id));
    rotations.dedup_by_key(|rotation| &rotation.id);
    rotations
}

/// The `on-change` of each grant that follows the rotation, and of each template that inserts such a grant's value.
fn on_changes(state: &State, service: &Service, rotation: &Rotation) -> Vec<OnChange> {
    let mut all = Vec::new();
    for grant in service.spec.grants.iter().filter(|grant| grant.secret == rotation.secret && grant.pinned.is_none()) {
        all.push(grant.on_change.clone());
        all.extend(state.templates_with(service, grant).into_iter().map(|template| template.on_change.clone()));
    }
    all
}

/// Whether the rotation has to wait for others. Rotations with `auto` run together, so that a task with two new
/// versions is replaced once.
fn is_stepwise(state: &State, service: &Service, rotation: &Rotation) -> bool {
    on_changes(state, service, rotation).iter().any(|on_change| match on_change {
        OnChange::Auto => false,
        OnChange::Swap => has_health_check(service),
        OnChange::Restart | OnChange::Signal(_) => true,
    })
}

fn restarts(file: &SecretFile) -> bool {
    file.on_change == OnChange::Restart
}

fn find<'a>(files: &'a [SecretFile], target: &str) -> Option<&'a SecretFile> {
    files.iter().find(|file| file.target == target)
}
