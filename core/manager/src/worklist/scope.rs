//! Derives from a change which services and secrets it may concern.

use std::collections::BTreeSet;

use wardroom_state::State;
use wardroom_state::event::ObjectKey;
use wardroom_state::model::ids::{SecretId, ServiceId, TaskId};
use wardroom_state::model::service::Mode;
use wardroom_state::validate::SOURCE;

use crate::replica::Changes;

/// The services and secrets that a change may concern.
#[derive(Debug, Default)]
pub(crate) struct Scope {
    /// Includes removed services that still have tasks.
    pub(crate) services: BTreeSet<ServiceId>,
    /// Secrets with a version or a login that may have become unnecessary, or whose next value may be due.
    pub(crate) secrets: BTreeSet<SecretId>,
}

impl Scope {
    pub(crate) fn everything(state: &State) -> Self {
        let services = state.services().keys().chain(state.tasks().values().map(|task| &task.service));
        let mut scope = Self { services: services.cloned().collect(), secrets: BTreeSet::new() };
        scope.add_scheduled(state);
        scope.add_erasing(state);
        scope
    }

    pub(crate) fn add(&mut self, state: &State, changes: &Changes) {
        if changes.touches(|key| matches!(key, ObjectKey::Cluster)) {
            let Self { services, secrets } = Self::everything(state);
            self.services.extend(services);
            self.secrets.extend(secrets);
        }
        for key in &changes.keys {
            self.add_object(state, key);
        }
        if changes.may_make_room() {
            self.services.extend(state.tasks_without_node().map(|task| task.service.clone()));
        }
    }

    fn add_object(&mut self, state: &State, key: &ObjectKey) {
        match key {
            ObjectKey::Service(id) => {
                self.services.insert(id.clone());
                state.tasks_of(id).for_each(|task| self.add_files(state, &task.id));
                // The service may have pinned a version until now.
                self.add_erasing(state);
            }
            ObjectKey::Task(id) => {
                self.services.extend(state.tasks().get(id).map(|task| task.service.clone()));
                self.add_files(state, id);
            }
            ObjectKey::FileRecord(key) => {
                self.services.extend(state.tasks().get(&key.task).map(|task| task.service.clone()));
                self.secrets.insert(key.secret.clone());
            }
            ObjectKey::Secret(id) => self.add_secret(state, id),
            ObjectKey::Rotation(id) => {
                if let Some(rotation) = state.rotations().get(id) {
                    self.add_secret(state, &rotation.secret);
                }
            }
            ObjectKey::Node(id) => {
                let global = state.services().values().filter(|service| service.spec.mode == Mode::Global);
                self.services.extend(global.map(|service| service.id.clone()));
                self.services.extend(state.tasks_on(id).map(|task| task.service.clone()));
            }
            ObjectKey::Cluster
            | ObjectKey::Operator(_)
            | ObjectKey::Monitoring
            | ObjectKey::Teams
            | ObjectKey::Audit(_) => {}
        }
    }

    fn add_files(&mut self, state: &State, task: &TaskId) {
        let files = state.tasks().get(task).into_iter().flat_map(|task| &task.files);
        self.secrets.extend(files.map(|file| file.secret.clone()));
    }

    fn add_secret(&mut self, state: &State, id: &SecretId) {
        self.secrets.insert(id.clone());
        self.services.extend(state.services_with(id).map(|service| service.id.clone()));
        self.services.extend(state.tasks_with(id).map(|task| task.service.clone()));
        // The label of a source decides whether its secrets wait after a restore. A removed secret may have been a
        // source.
        let may_be_source = state.secrets().get(id).is_none_or(|secret| secret.name.starts_with(SOURCE));
        if may_be_source && state.outside_held_since_ms().is_some() {
            self.add_scheduled(state);
        }
    }

    fn add_scheduled(&mut self, state: &State) {
        self.secrets.extend(state.scheduled_secrets().map(|secret| secret.id.clone()));
    }

    /// Adds the secrets whose rotations destroy the previous version.
    fn add_erasing(&mut self, state: &State) {
        self.secrets.extend(state.rotations_that_erase().map(|rotation| rotation.secret.clone()));
    }

    /// The number of objects that a round looks at, roughly.
    pub(crate) fn objects(&self, state: &State) -> usize {
        let services = self.services.iter().map(|id| 1 + state.tasks_of(id).count());
        services.sum::<usize>() + self.secrets.len()
    }
}
