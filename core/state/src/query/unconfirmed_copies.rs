//! Finds the places where a secret value may remain although no worker will confirm its erasure: unconfirmed copies,
//! including those in Docker Swarms, and suspect machines.

use std::collections::BTreeMap;

use crate::model::file_record::FileRecordKey;
use crate::model::ids::{NodeId, SecretId, TaskId};
use crate::model::node::NO_RAFT_ID;
use crate::model::service::Service;
use crate::model::task::Task;
use crate::model::unconfirmed_copy::{SecretValues, SuspectMachine, Suspicion, SwarmCopy, Syncing, UnconfirmedCopy};
use crate::store::State;

impl State {
    pub fn unconfirmed_copy(&self, key: &FileRecordKey) -> Option<&UnconfirmedCopy> {
        self.secrets.unconfirmed_copies.get(key)
    }

    /// All unconfirmed copies, by secret and version.
    pub fn unconfirmed_copies(&self) -> impl Iterator<Item = (&FileRecordKey, &UnconfirmedCopy)> {
        self.secrets.unconfirmed_copies.iter()
    }

    /// The unconfirmed copies that are in Docker Swarms.
    pub fn swarm_copies(&self) -> impl Iterator<Item = (&FileRecordKey, &SwarmCopy)> {
        self.unconfirmed_copies().filter_map(|(key, copy)| Some((key, copy.swarm()?)))
    }

    pub fn swarm_copies_of<'a>(
        &'a self,
        secret: &'a SecretId,
    ) -> impl Iterator<Item = (&'a FileRecordKey, &'a SwarmCopy)> {
        self.file_records_of_secret(secret).filter_map(|(key, _)| Some((key, self.unconfirmed_copy(key)?.swarm()?)))
    }

    /// Returns the service that keeps this copy in its Docker Swarm up to date, or `None` if that service was removed.
    pub fn service_of_copy(&self, copy: &SwarmCopy) -> Option<&Service> {
        let service = self.find_service(&copy.service).ok()?;
        // `find_service` also matches ids and ignores case, and the name may since belong to another kind of service.
        let is_sync_service = service.spec.name == copy.service && service.spec.run.executor.is_swarm();
        is_sync_service.then_some(service)
    }

    /// Returns the secrets that the task is still copying into its Docker Swarm.
    ///
    /// Returns `None` if the task's last report had no such list. In that case, only the task's status message says
    /// whether it is still syncing.
    pub fn syncing(&self, task: &TaskId) -> Option<&Syncing> {
        self.services.syncing.get(task)
    }

    /// Whether the task copies its secrets into a Docker Swarm, that is, whether it has the swarm executor.
    pub fn syncs_swarm(&self, task: &Task) -> bool {
        let Some(service) = self.services().get(&task.service) else { return false };
        service.run_spec_of(task.generation).is_some_and(|run| run.executor.is_swarm())
    }

    /// Whether a worker of the cluster can still report that the programs with this file's value have ended.
    pub fn is_watched(&self, key: &FileRecordKey) -> bool {
        self.nodes().contains_key(&key.node)
            && self.unconfirmed_copy(key).is_none()
            && self.memory_copy(key).is_some_and(|copy| copy.readers.are_watched())
    }

    pub fn suspect_machines(&self) -> &BTreeMap<NodeId, SuspectMachine> {
        &self.nodes.suspect_machines
    }

    /// The machines that may still hold secret values and were removed from the cluster, so that they will never
    /// confirm an erasure.
    pub fn lost_machines(&self) -> impl Iterator<Item = (&NodeId, &SuspectMachine)> {
        self.suspect_machines().iter().filter(|(id, _)| !self.nodes().contains_key(*id))
    }

    /// Whether a node that has a manager's certificate is a manager of the cluster from before a restore or a forced
    /// new cluster. That cluster may still run, and its managers may have the only copy of the latest changes, so this
    /// cluster must neither remove nor demote them: they would delete their data.
    pub fn is_manager_of_old_cluster(&self, id: &NodeId) -> bool {
        // Only a forced new cluster removes a manager without demoting it first.
        let was_dropped = self.removed().get(id.as_str()).is_some_and(|tombstone| tombstone.raft_id != NO_RAFT_ID);
        let was_promoted_later = self.nodes().get(id).is_some_and(|node| !node.is_in_raft())
            && self.suspect_machines().get(id).is_some_and(|machine| machine.suspicion == Suspicion::NotReported);
        was_dropped || was_promoted_later
    }

    /// Whether a machine whose contents are unknown, such as a former manager, may hold any of the versions in
    /// `values`.
    ///
    /// It may if the version already existed when the machine became suspect, and no admin has written the machine off
    /// for that version.
    pub fn machine_may_have(&self, machine: &SuspectMachine, values: &SecretValues) -> bool {
        let Some(secret) = self.secrets().get(&values.secret) else { return false };
        secret.versions.values().any(|version| {
            let is_selected = values.version.is_none_or(|number| number == version.number);
            let existed = version.created_at_ms <= machine.since_ms;
            is_selected && existed && !machine.is_written_off(&values.secret, version.number)
        })
    }

    /// The name of a file record's secret, even if the secret has been removed.
    pub fn secret_name_of_file<'a>(&'a self, key: &FileRecordKey) -> Option<&'a str> {
        if let Some(secret) = self.secrets().get(&key.secret) {
            return Some(&secret.name);
        }
        if let Some(copy) = self.secrets.memory_copies.get(key) {
            return Some(&copy.secret_name);
        }
        match self.unconfirmed_copy(key) {
            Some(copy) => Some(&copy.secret_name),
            None => self.file_records().get(key)?.removed_secret(),
        }
    }
}
