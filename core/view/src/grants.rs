//! Finds the secret version that a grant refers to, and counts the tasks to which that version was delivered.

use std::collections::BTreeMap;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, Secret, SecretFile, Service, Task};

use crate::{format, secrets};

/// The active tasks of some services, by service id. A screen builds this once for all its visible rows, because
/// searching all tasks for each row would be slow.
pub struct ActiveTasks<'a>(BTreeMap<&'a str, Vec<&'a Task>>);

impl<'a> ActiveTasks<'a> {
    /// Collects the active tasks of the services whose id `includes_service` accepts.
    pub fn collect(view: &'a ClusterView, includes_service: impl Fn(&str) -> bool) -> Self {
        let mut by_service: BTreeMap<&str, Vec<&Task>> = BTreeMap::new();
        for task in view.tasks.values() {
            if format::is_active(task) && includes_service(&task.service_id) {
                by_service.entry(&task.service_id).or_default().push(task);
            }
        }
        Self(by_service)
    }

    pub fn of_service(&self, service_id: &str) -> &[&'a Task] {
        match self.0.get(service_id) {
            Some(tasks) => tasks,
            None => &[],
        }
    }
}

/// The grants of a service. A service without a spec has none.
pub fn of_service(service: &Service) -> &[Grant] {
    match &service.spec {
        Some(spec) => &spec.grants,
        None => &[],
    }
}

/// Groups the grants of a service by secret id, for callers that look up many secrets.
pub fn by_secret(service: &Service) -> BTreeMap<&str, Vec<&Grant>> {
    let mut grants: BTreeMap<&str, Vec<&Grant>> = BTreeMap::new();
    for grant in of_service(service) {
        grants.entry(&grant.secret_id).or_default().push(grant);
    }
    grants
}

/// The version that the grant delivers: the pinned one, or else the current one. Returns 0 if there is neither.
pub fn effective_version(secret: &Secret, grant: &Grant) -> u32 {
    if grant.pinned == 0 { secret.current } else { grant.pinned }
}

/// Counts the `tasks` that are known to have `version` of the granted secret, because their worker has confirmed it.
pub fn count_verified_tasks(view: &ClusterView, tasks: &[&Task], grant: &Grant, version: u32) -> usize {
    tasks.iter().filter(|task| has_verified_file(view, task, grant, version)).count()
}

fn has_verified_file(view: &ClusterView, task: &Task, grant: &Grant, version: u32) -> bool {
    task.files
        .iter()
        .any(|file| is_file_of(grant, file) && file.version == version && secrets::is_verified(view, task, file))
}

/// Whether a task has this file because of `grant`, in any version.
pub(crate) fn is_file_of(grant: &Grant, file: &SecretFile) -> bool {
    file.secret_id == grant.secret_id && file.target == grant.target
}

/// Whether there is at least one task, and the delivery of `version` is verified for all of them.
pub fn is_verified_in_all_tasks(view: &ClusterView, tasks: &[&Task], grant: &Grant, version: u32) -> bool {
    !tasks.is_empty() && count_verified_tasks(view, tasks, grant, version) == tasks.len()
}

/// Whether new tasks of some service would wait, because the secret is granted but has no value.
pub fn awaits_value(view: &ClusterView, secret: &wardroom_api::v1::Secret) -> bool {
    let mut grants = view.services.values().flat_map(of_service);
    secret.current == 0 && grants.any(|grant| grant.secret_id == secret.id)
}

/// Whether a revocation has taken this file from its service, so that a new task starts without it.
pub fn has_lost_grant(view: &ClusterView, file: &wardroom_api::v1::FileRecord) -> bool {
    let service = view.service_named(wardroom_api::service_of(&file.task_name));
    service.is_some_and(|service| service.revoked_grants.iter().any(|grant| grant.target == file.target))
}

/// The command that restarts a service with a successor of its revoked file.
pub(crate) fn replacement_command(service: &str, target: &str) -> String {
    let grant = crate::advice::quoted(&format!("source=NEW_SECRET,target={target}")).to_string();
    format!("wardroom service update --force --secret-add {grant} {service}")
}

/// The name of a service that would lose its file if this version were revoked.
pub(crate) fn service_that_pins<'a>(view: &'a ClusterView, secret_id: &str, version: u32) -> Option<&'a str> {
    let mut specs = view.services.values().flat_map(|service| &service.spec);
    let spec =
        specs.find(|spec| spec.grants.iter().any(|grant| grant.secret_id == secret_id && grant.pinned == version));
    spec.filter(|_| crate::Capabilities::of(view).runs_rotations).map(|spec| spec.name.as_str())
}
