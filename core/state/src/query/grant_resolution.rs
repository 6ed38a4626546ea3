//! Works out which exact secret versions a service's tasks get, and counts the tasks that have proved that they have a
//! rotation's new version.

use crate::encoding::Feature;
use crate::model::file_record::FileRecordState;
use crate::model::ids::SecretId;
use crate::model::node::NodeState;
use crate::model::rotation::{Rotation, RotationProgress};
use crate::model::secret::{Version, VersionState};
use crate::model::service::{Grant, OnChange, Service};
use crate::model::task::{SecretFile, Task};
use crate::store::State;

impl State {
    /// Builds the files for a task of the service. Like its grants, they are sorted by target. `choose_version` picks
    /// the version for each grant, and a grant for which it returns `None` gets no file.
    pub fn files_with<'a>(
        &'a self,
        service: &Service,
        choose_version: impl Fn(&Grant) -> Option<&'a Version>,
    ) -> Vec<SecretFile> {
        let grants = service.spec.grants.iter();
        grants.filter_map(|grant| Some(build_file(grant, choose_version(grant)?))).collect()
    }

    /// The version that a grant refers to, which is the pinned one or else the current one. `None` if it has no value.
    pub fn granted_version(&self, grant: &Grant) -> Option<&Version> {
        let secret = self.secrets.all.get(&grant.secret)?;
        let number = grant.pinned.or(secret.current)?;
        self.version_with_value(&grant.secret, number)
    }

    /// This version of the secret, if it still has its value.
    pub fn version_with_value(&self, secret: &SecretId, number: u32) -> Option<&Version> {
        let version = self.version(secret, number)?;
        version.encrypted.is_some().then_some(version)
    }

    /// Whether the rotation can be rolled back: its new version is still current, and the previous one has its value.
    pub fn can_roll_back(&self, rotation: &Rotation) -> bool {
        let Some(from) = rotation.from else { return false };
        let Some(previous) = self.version_with_value(&rotation.secret, from) else { return false };
        previous.state == VersionState::Superseded && self.current_version_number(&rotation.secret) == Some(rotation.to)
    }

    /// The services whose tasks get the rotation's new version.
    pub fn services_in_rotation<'a>(&'a self, rotation: &'a Rotation) -> impl Iterator<Item = &'a Service> {
        self.services_with(&rotation.secret).filter(|service| service.rotated_targets(rotation).next().is_some())
    }

    /// Whether the task has not finished and its node is down, so that it is unknown whether the task still runs.
    pub fn is_unreachable(&self, task: &Task) -> bool {
        let Some(node_id) = &task.node else { return false };
        !task.status.state.is_final() && self.nodes().get(node_id).is_none_or(|node| node.state == NodeState::Down)
    }

    /// Whether tasks may stay assigned to a node that is down.
    ///
    /// Older managers would refuse to finish a rotation until those tasks had confirmed the new version, which they
    /// cannot do.
    pub fn may_keep_tasks_on_down_nodes(&self) -> bool {
        self.supports(Feature::UNREACHABLE_TASKS)
    }

    /// Counts, for each service in the rotation, the tasks that must get the new version and those that have verified
    /// it. The rotation can be done only once the two counts are equal.
    pub fn rotation_progress(&self, rotation: &Rotation) -> Vec<RotationProgress> {
        self.services_in_rotation(rotation).map(|service| self.service_progress(service, rotation)).collect()
    }

    /// Counts the service's live tasks that have a node, and those that have proved that they have the new version.
    /// Tasks on unreachable nodes are left out. The result's `settled` count is 0; the leader sets it.
    fn service_progress(&self, service: &Service, rotation: &Rotation) -> RotationProgress {
        let mut tasks = 0_u32;
        let mut verified = 0_u32;
        for task in self.tasks_of(&service.id).filter(|task| task.is_placed_and_live()) {
            if self.may_keep_tasks_on_down_nodes() && self.is_unreachable(task) {
                continue;
            }
            tasks = tasks.saturating_add(1);
            if self.has_verified_rotation(service, task, rotation) {
                verified = verified.saturating_add(1);
            }
        }
        RotationProgress { service: service.id.clone(), tasks, verified, settled: 0 }
    }

    /// Whether the worker has proved, by a matching digest, that each of the task's files that the rotation changes
    /// contains the new version.
    pub fn has_verified_rotation(&self, service: &Service, task: &Task, rotation: &Rotation) -> bool {
        service.rotated_targets_of_task(task, rotation).all(|target| self.has_verified_file(task, rotation, target))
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
    /// The targets (file names) at which this service gets the rotation's new version.
    ///
    /// A grant that is pinned to a version is left out. So is a grant that would restart a one-off service, because
    /// such a service's task never runs a second time.
    pub fn rotated_targets<'a>(&'a self, rotation: &'a Rotation) -> impl Iterator<Item = &'a str> {
        self.spec
            .grants
            .iter()
            .filter(|grant| grant.secret == rotation.secret && grant.pinned.is_none())
            .filter(|grant| !self.spec.one_off || grant.on_change != OnChange::Restart)
            .map(|grant| grant.target.as_str())
    }

    /// The targets (file names) at which `task` gets the rotation's new version. If the task still runs an earlier spec
    /// of the service, these are only the targets at which it already has the secret.
    pub fn rotated_targets_of_task<'a>(
        &'a self,
        task: &'a Task,
        rotation: &'a Rotation,
    ) -> impl Iterator<Item = &'a str> {
        let is_up_to_date = task.generation == self.generation;
        self.rotated_targets(rotation).filter(move |target| {
            is_up_to_date || task.files.iter().any(|file| file.target == *target && file.secret == rotation.secret)
        })
    }
}

fn build_file(grant: &Grant, version: &Version) -> SecretFile {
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
