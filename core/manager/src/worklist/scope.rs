//! Determines which services and secrets a change may affect.

use std::collections::BTreeSet;

use wardroom_state::State;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{SecretId, ServiceId};
use wardroom_state::model::service::Mode;
use wardroom_state::model::task::Task;
use wardroom_state::validate::SOURCE_PREFIX;

use crate::replica::Changes;

/// The services and secrets that a loop on the leader has to examine after some changes to the cluster state.
/// Everything else is unaffected, and can be skipped.
#[derive(Debug, Default)]
pub(crate) struct Scope {
    /// Services whose tasks may have to change. This includes removed services that still have tasks.
    pub(crate) services: BTreeSet<ServiceId>,
    /// Secrets whose old versions or credentials may no longer be needed, or whose next value may be due.
    pub(crate) secrets: BTreeSet<SecretId>,
}

impl Scope {
    /// Returns the scope for a full round: all services, the secrets with a schedule, and the secrets with a rotation
    /// that was told to erase the old value.
    pub(crate) fn everything(state: &State) -> Self {
        let services = state.services().keys().chain(state.tasks().values().map(|task| &task.service));
        let mut scope = Self { services: services.cloned().collect(), secrets: BTreeSet::new() };
        scope.add_scheduled_secrets(state);
        scope.add_secrets_with_erasing_rotations(state);
        scope
    }

    /// Adds the objects that `changes` may affect. A change to the cluster itself may affect all of them.
    pub(crate) fn add(&mut self, state: &State, changes: &Changes) {
        if changes.touches(|key| matches!(key, ObjectKey::Cluster)) {
            let Self { services, secrets } = Self::everything(state);
            self.services.extend(services);
            self.secrets.extend(secrets);
        }
        for key in &changes.keys {
            self.add_affected_by(state, key);
        }
        if changes.may_free_capacity() {
            self.services.extend(state.tasks_without_node().map(|task| task.service.clone()));
        }
    }

    /// Adds the services and secrets that a change to one object may affect.
    fn add_affected_by(&mut self, state: &State, key: &ObjectKey) {
        match key {
            ObjectKey::Service(id) => {
                self.services.insert(id.clone());
                for task in state.tasks_of(id) {
                    self.add_secrets_of_task(task);
                }
                // The service may have been pinned to an old version of a secret, which kept that version from being
                // destroyed. The pin may be gone now, so look at those secrets again.
                self.add_secrets_with_erasing_rotations(state);
            }
            ObjectKey::Task(id) => {
                if let Some(task) = state.tasks().get(id) {
                    self.services.insert(task.service.clone());
                    self.add_secrets_of_task(task);
                }
            }
            ObjectKey::FileRecord(key) => {
                if let Some(task) = state.tasks().get(&key.task) {
                    self.services.insert(task.service.clone());
                }
                self.secrets.insert(key.secret.clone());
            }
            ObjectKey::Secret(id) => self.add_secret_and_dependents(state, id),
            ObjectKey::Rotation(id) => {
                if let Some(rotation) = state.rotations().get(id) {
                    self.add_secret_and_dependents(state, &rotation.secret);
                }
            }
            ObjectKey::Node(id) => {
                let global_services = state.services().values().filter(|service| service.spec.mode == Mode::Global);
                self.services.extend(global_services.map(|service| service.id.clone()));
                self.services.extend(state.tasks_on(id).map(|task| task.service.clone()));
            }
            ObjectKey::Cluster
            | ObjectKey::Operator(_)
            | ObjectKey::Monitoring
            | ObjectKey::Teams
            | ObjectKey::Audit(_) => {}
        }
    }

    fn add_secrets_of_task(&mut self, task: &Task) {
        self.secrets.extend(task.files.iter().map(|file| file.secret.clone()));
    }

    fn add_secret_and_dependents(&mut self, state: &State, id: &SecretId) {
        self.secrets.insert(id.clone());
        self.services.extend(state.services_with(id).map(|service| service.id.clone()));
        self.services.extend(state.tasks_with(id).map(|task| task.service.clone()));

        // After a restore from a backup, scheduled rotations are suspended or not depending on the kind of their
        // source. So a change to a source can affect every scheduled secret. Sources are stored as secrets, and a
        // secret that no longer exists may have been one.
        let may_be_source = state.secrets().get(id).is_none_or(|secret| secret.name.starts_with(SOURCE_PREFIX));
        let is_restored_cluster = state.outside_held_since_ms().is_some();
        if may_be_source && is_restored_cluster {
            self.add_scheduled_secrets(state);
        }
    }

    fn add_scheduled_secrets(&mut self, state: &State) {
        self.secrets.extend(state.scheduled_secrets().map(|secret| secret.id.clone()));
    }

    fn add_secrets_with_erasing_rotations(&mut self, state: &State) {
        self.secrets.extend(state.rotations_destroying_previous_version().map(|rotation| rotation.secret.clone()));
    }

    /// Estimates how many objects a round examines: the services with their tasks, and the secrets.
    pub(crate) fn count_objects(&self, state: &State) -> usize {
        let services_and_tasks = self.services.iter().map(|id| 1 + state.tasks_of(id).count());
        services_and_tasks.sum::<usize>() + self.secrets.len()
    }
}
