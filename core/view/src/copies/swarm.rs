//! Finds the copies that services of the swarm executor have put into Docker Swarms, and the Swarms' services that have
//! them. All of this is as Docker reports it: nothing is verified.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Executor, FileRecord, Service, SwarmCopy, SwarmService};

use crate::format;

/// A service of a Docker Swarm that has a version of a secret.
#[derive(Clone, Copy, Debug)]
pub struct SwarmUser<'a> {
    /// Has the secret and the version.
    pub file_record: &'a FileRecord,
    pub copy: &'a SwarmCopy,
    pub service: &'a SwarmService,
}

impl SwarmUser<'_> {
    /// `2 tasks on m1, m2`.
    pub fn tasks(&self) -> String {
        match self.service.tasks {
            0 => "no running task".to_owned(),
            tasks => format!("{} on {}", format::count(tasks, "task"), super::list(&self.service.hostnames)),
        }
    }
}

pub fn copy_of(file_record: &FileRecord) -> Option<&SwarmCopy> {
    file_record.copy.as_ref()?.swarm.as_ref()
}

/// Whether the service has the swarm executor.
pub fn syncs(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| spec.executor() == Executor::Swarm)
}

/// The service that looks after the copy, unless it was removed.
pub fn service_of<'a>(view: &'a ClusterView, copy: &SwarmCopy) -> Option<&'a Service> {
    view.services.values().find(|service| syncs(service) && format::service_name(service) == copy.service)
}

/// Whether all that is left of the copy is on nodes of the Swarm that do not respond.
pub fn is_out_of_reach(copy: &SwarmCopy) -> bool {
    copy.names.is_empty() && copy.services.is_empty() && !copy.unreachable.is_empty()
}

/// The Swarms' services that have one of these copies.
pub fn users<'a>(copies: impl IntoIterator<Item = &'a FileRecord>) -> impl Iterator<Item = SwarmUser<'a>> {
    let copies = copies.into_iter().filter_map(|file_record| Some((file_record, copy_of(file_record)?)));
    copies.flat_map(|(file_record, copy)| {
        copy.services.iter().map(move |service| SwarmUser { file_record, copy, service })
    })
}

/// Those that have a version of the secret from the service with this name.
pub fn users_of<'a>(view: &'a ClusterView, secret_id: &str, synced_by: &str) -> Vec<SwarmUser<'a>> {
    users(view.unconfirmed_copies.of(secret_id)).filter(|user| user.copy.service == synced_by).collect()
}
