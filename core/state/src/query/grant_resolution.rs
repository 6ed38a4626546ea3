//! Resolves a service's grants to exact versions, and counts the tasks that have proven them.

use crate::model::file_record::FileRecordState;
use crate::model::ids::SecretId;
use crate::model::node::NodeState;
use crate::model::rotation::{Rotation, RotationProgress};
use crate::model::secret::{Version, VersionState};
use crate::model::service::{Grant, OnChange, Service};
use crate::model::task::{SecretFile, Task};
use crate::store::State;

impl State {
    /// The files of a task of the service, sorted by target, with the version that `version` chooses for each grant.
    /// Grants without a version are skipped.
    pub fn files_with<'a>(
        &'a self,
        service: &Service,
        version: impl Fn(&Grant) -> Option<&'a Version>,
    ) -> Vec<SecretFile> {
        let grants = service.spec.grants.iter();
        grants.filter_map(|grant| Some(file_of(grant, version(grant)?))).collect()
    }

    /// The version that a grant refers to now, if its value exists.
    pub fn version_wanted(&self, grant: &Grant) -> Option<&Version> {
        let secret = self.base.secrets.get(&grant.secret)?;
        self.version_with_value(&grant.secret, grant.pinned.or(secret.current)?)
    }

    /// That version of the secret, if its value exists.
    pub fn version_with_value(&self, secret: &SecretId, number: u32) -> Option<&Version> {
        self.version(secret, number).filter(|version| version.encrypted.is_some())
    }

    /// Whether the rotation can be rolled back: the previous version still has its value, and no newer one is current.
    pub fn can_roll_back(&self, rotation: &Rotation) -> bool {
        let before = rotation.from.and_then(|from| self.version_with_value(&rotation.secret, from));
        let secret = self.base.secrets.get(&rotation.secret);
        secret.is_some_and(|secret| secret.current == Some(rotation.to))
            && before.is_some_and(|before| before.state == VersionState::Superseded)
    }

    /// Services whose tasks the rotation changes.
    pub fn followers<'a>(&'a self, rotation: &'a Rotation) -> impl Iterator<Item = &'a Service> {
        self.services_with(&rotation.secret).filter(|service| service.followed(rotation).next().is_some())
    }

    /// Whether the task has not ended and its node is down, so that nobody knows whether it still runs.
    pub fn is_unreachable(&self, task: &Task) -> bool {
        let is_down = |id| self.nodes().get(id).is_none_or(|node| node.state == NodeState::Down);
        !task.status.state.is_final() && task.node.as_ref().is_some_and(is_down)
    }

    /// Whether tasks may stay on a node that is down. Managers of earlier formats refuse to finish a rotation without
    /// them.
    pub fn keeps_unreachable_tasks(&self) -> bool {
        self.format() >= 7
    }

    /// For each of [`Self::followers`]: the number of its live placed tasks that can be reached, and how many of them
    /// have proven every file of the rotation's new version. All must have before the rotation is done.
    pub fn rotation_progress(&self, rotation: &Rotation) -> Vec<RotationProgress> {
        let progress = |service: &Service| {
            let mut tasks = 0_u32;
            let mut verified = 0_u32;
            for task in self.tasks_of(&service.id).filter(|task| task.is_placed_and_live()) {
                if self.keeps_unreachable_tasks() && self.is_unreachable(task) {
                    continue;
                }
                tasks = tasks.saturating_add(1);
                verified = verified.saturating_add(self.has_verified_rotation(service, task, rotation).into());
            }
            RotationProgress { service: service.id.clone(), tasks, verified, settled: 0 }
        };
        self.followers(rotation).map(progress).collect()
    }

    /// Whether the worker has proven, by receipts with the right digest, that all files of the task that follow the
    /// secret have the rotation's new version.
    pub fn has_verified_rotation(&self, service: &Service, task: &Task, rotation: &Rotation) -> bool {
        service.followed_by(task, rotation).all(|target| self.has_verified_file(task, rotation, target))
    }

    fn has_verified_file(&self, task: &Task, rotation: &Rotation, target: &str) -> bool {
        self.file_records_of_task(&task.id).any(|(key, file_record)| {
            key.secret == rotation.secret
                && key.version == rotation.to
                && key.target == target
                && file_record.state == FileRecordState::Present
                && file_record.verified
        })
    }
}

impl Service {
    /// Targets that follow the rotation's secret. None for one-off services, because their task does not run again for
    /// a new version.
    pub fn followed<'a>(&'a self, rotation: &'a Rotation) -> impl Iterator<Item = &'a str> {
        let follows = |grant: &&Grant| {
            let left_alone = self.spec.one_off && grant.on_change == OnChange::Restart;
            grant.secret == rotation.secret && grant.pinned.is_none() && !left_alone
        };
        self.spec.grants.iter().filter(follows).map(|grant| grant.target.as_str())
    }

    /// The targets of [`Self::followed`] that this task has. A task of an earlier generation keeps the files that it
    /// started with.
    pub fn followed_by<'a>(&'a self, task: &'a Task, rotation: &'a Rotation) -> impl Iterator<Item = &'a str> {
        let has = move |target: &str| {
            let mut files = task.files.iter();
            files.any(|file| file.target == target && file.secret == rotation.secret)
        };
        let current = task.generation == self.generation;
        self.followed(rotation).filter(move |target| current || has(target))
    }
}

fn file_of(grant: &Grant, version: &Version) -> SecretFile {
    SecretFile {
        target: grant.target.clone(),
        secret: grant.secret.clone(),
        version_id: version.id.clone(),
        version: version.number,
        uid: grant.uid,
        gid: grant.gid,
        mode: grant.mode,
        on_change: grant.on_change.clone(),
    }
}
