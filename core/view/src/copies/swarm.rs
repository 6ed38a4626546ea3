//! Finds the copies that sync services have put into Docker Swarms, and the Swarm services that use those copies. A
//! sync service is a service in wardroom with the swarm executor. wardroom cannot verify what Docker reports here.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Executor, FileRecord, Service, SwarmCopy, SwarmService};

use crate::format;

/// A service of a Docker Swarm that uses a version of a secret.
#[derive(Clone, Copy, Debug)]
pub struct SwarmServiceUse<'a> {
    /// The managers' record that a secret version was put into the Swarm. It names the secret and the version.
    pub file_record: &'a FileRecord,
    pub copy: &'a SwarmCopy,
    pub service: &'a SwarmService,
}

impl SwarmServiceUse<'_> {
    /// Describes the service's tasks that have the value, such as `2 tasks on m1, m2`.
    pub fn describe_tasks(&self) -> String {
        match self.service.tasks {
            0 => "no running task".to_owned(),
            tasks => {
                format!("{} on {}", format::count(tasks, "task"), super::abbreviated_list(&self.service.hostnames))
            }
        }
    }
}

/// What Docker reports about the secret version in this record, or `None` if the record is not about a Docker Swarm.
pub fn copy_of(file_record: &FileRecord) -> Option<&SwarmCopy> {
    file_record.copy.as_ref()?.swarm.as_ref()
}

/// Whether the copy appeared after its version was revoked, because somebody created its name in the Swarm again.
pub(crate) fn is_restored(view: &ClusterView, file_record: &FileRecord) -> bool {
    let Some(secret) = view.secrets.get(&file_record.secret_id) else { return false };
    copy_of(file_record).is_some_and(|copy| copy.revoked)
        && secret.version(file_record.version).is_some_and(|version| version.state_since_ms < file_record.since_ms)
}

/// Whether the service syncs its secrets into a Docker Swarm.
pub fn is_sync_service(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| spec.executor() == Executor::Swarm)
}

/// The service in this cluster that has put the secret version into a Docker Swarm, or `None` if it was removed.
pub fn sync_service_of<'a>(view: &'a ClusterView, copy: &SwarmCopy) -> Option<&'a Service> {
    view.services.values().find(|service| is_sync_service(service) && format::service_name(service) == copy.service)
}

/// Whether the value is gone from Docker's store and from all Swarm services, but may remain on unreachable nodes.
pub fn is_only_on_unreachable_nodes(copy: &SwarmCopy) -> bool {
    let is_in_docker_store = !copy.names.is_empty();
    !is_in_docker_store && copy.services.is_empty() && !copy.unreachable.is_empty()
}

/// The Docker Swarm services that use the secret versions in these records. Records that are not about a Docker Swarm
/// are skipped.
pub fn users<'a>(copies: impl IntoIterator<Item = &'a FileRecord>) -> impl Iterator<Item = SwarmServiceUse<'a>> {
    let swarm_copies = copies.into_iter().filter_map(|file_record| Some((file_record, copy_of(file_record)?)));
    swarm_copies.flat_map(|(file_record, copy)| {
        copy.services.iter().map(move |service| SwarmServiceUse { file_record, copy, service })
    })
}

/// The Swarm services that use any version of the secret, and got it from the sync service named `synced_by`.
pub fn users_of_secret<'a>(view: &'a ClusterView, secret_id: &str, synced_by: &str) -> Vec<SwarmServiceUse<'a>> {
    users(view.unconfirmed_copies.owned_by(secret_id)).filter(|user| user.copy.service == synced_by).collect()
}
