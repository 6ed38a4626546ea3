//! Builds a client's view of the cluster from the messages of a watch. It uses no clock and no connection. The console
//! and the tests read it.
//!
//! Invariant: the objects are those of the replica at exactly `index`. A manager's status is the latest one that it
//! sent, and belongs to no index.

mod grouped;

use std::collections::{BTreeMap, BTreeSet};

pub use self::grouped::Grouped;
use crate::SOURCE;
use crate::v1::{
    AuditRecord, Caller, Change, Cluster, FileRecord, Kind, ManagerStatus, Monitoring, Node, Object, ObjectKey,
    Operator, Rotation, Secret, SecretsLeftOut, Service, Snapshot, Task, Teams, WatchMessage, change, object,
    watch_message,
};

/// All objects and managers' statuses, by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterView {
    /// The Raft index of the objects. 0 before the first snapshot.
    pub index: u64,
    pub cluster: Option<Cluster>,
    pub nodes: BTreeMap<String, Node>,
    /// Grouped by name.
    pub secrets: Grouped<Secret>,
    /// The logins of sources. Each is stored as a secret, but users do not manage it as one.
    pub sources: BTreeMap<String, Secret>,
    /// In a summary, the secrets that are not in `secrets`.
    pub left_out: SecretsLeftOut,
    pub services: BTreeMap<String, Service>,
    /// Grouped by service.
    pub tasks: Grouped<Task>,
    /// Grouped by secret, as the holdings are.
    pub rotations: Grouped<Rotation>,
    /// By `node/task/secret/version/target`.
    pub file_records: Grouped<FileRecord>,
    /// The holdings whose erasure no worker will confirm. They are not among `file_records`.
    pub unconfirmed_copies: Grouped<FileRecord>,
    /// The holdings of values inside the files of templates. They are not among `file_records`, which has one per file.
    pub insertions: Grouped<FileRecord>,
    pub audit: BTreeMap<u64, AuditRecord>,
    pub operators: BTreeMap<String, Operator>,
    /// `None` on a Docker Swarm, and until all managers support format 6.
    pub monitoring: Option<Monitoring>,
    /// `None` where `monitoring` is.
    pub teams: Option<Teams>,
    /// Who watches. `None` in a view that is made of lists, on a Docker Swarm, and with earlier managers.
    pub caller: Option<Caller>,
    /// The latest status of each manager, by node id. Kept while the manager is lost.
    pub managers: BTreeMap<String, ManagerStatus>,
    /// Why a manager does not answer, by node id.
    pub lost_managers: BTreeMap<String, String>,
}

impl ClusterView {
    pub fn of(snapshot: Snapshot) -> Self {
        let mut view = Self::default();
        view.replace(snapshot);
        view
    }

    /// Applies a message. Returns false if it is empty, or if its changes are older than this view, as a replica that
    /// lags behind the last one may send them.
    pub fn apply(&mut self, message: &WatchMessage) -> bool {
        self.take(message.clone())
    }

    /// Like [`Self::apply`], without a copy of the objects.
    pub fn take(&mut self, message: WatchMessage) -> bool {
        match message.body {
            Some(watch_message::Body::Snapshot(snapshot)) => {
                self.replace(snapshot);
                self.index = message.index;
            }
            Some(watch_message::Body::Changes(changes)) => {
                if message.index < self.index {
                    return false;
                }
                for change in changes.changes {
                    self.change(change);
                }
                self.index = message.index;
            }
            Some(watch_message::Body::Manager(status)) => {
                self.lost_managers.remove(&status.node_id);
                self.managers.insert(status.node_id.clone(), status);
            }
            Some(watch_message::Body::ManagerLost(lost)) => {
                self.lost_managers.insert(lost.node_id, lost.reason);
            }
            None => return false,
        }
        true
    }

    /// Replaces all objects with those of a snapshot. Managers' statuses come separately, so they stay unless their
    /// node is gone.
    fn replace(&mut self, snapshot: Snapshot) {
        let managers = std::mem::take(&mut self.managers);
        let lost_managers = std::mem::take(&mut self.lost_managers);
        let left_out = snapshot.left_out.unwrap_or_default();
        *self = Self { left_out, caller: snapshot.caller, managers, lost_managers, ..Self::default() };
        for object in snapshot.objects {
            self.put(object);
        }
        if !self.nodes.is_empty() {
            let nodes = &self.nodes;
            self.managers.retain(|id, _| nodes.contains_key(id));
            self.lost_managers.retain(|id, _| nodes.contains_key(id));
        }
    }

    fn change(&mut self, change: Change) {
        match change.action {
            Some(change::Action::Put(object)) => self.put(object),
            Some(change::Action::Removed(key)) => self.remove(&key),
            None => {}
        }
    }

    /// Adds or replaces an object. Ignores kinds that this client does not know, because a newer manager may send them.
    fn put(&mut self, object: Object) {
        use object::Kind;
        match object.kind {
            Some(Kind::Cluster(cluster)) => self.cluster = Some(*cluster),
            Some(Kind::Monitoring(monitoring)) => self.monitoring = Some(*monitoring),
            Some(Kind::Teams(teams)) => self.teams = Some(teams),
            Some(Kind::Node(node)) => drop(self.nodes.insert(node.id.clone(), node)),
            Some(Kind::Secret(secret)) if secret.name.starts_with(SOURCE) => {
                self.sources.insert(secret.id.clone(), secret);
            }
            Some(Kind::Secret(secret)) => self.secrets.insert(secret.id.clone(), secret),
            Some(Kind::Service(service)) => drop(self.services.insert(service.id.clone(), *service)),
            Some(Kind::Task(task)) => self.tasks.insert(task.id.clone(), task),
            Some(Kind::Rotation(rotation)) => self.rotations.insert(rotation.id.clone(), rotation),
            Some(Kind::Operator(operator)) => drop(self.operators.insert(operator.id.clone(), operator)),
            Some(Kind::FileRecord(file_record)) if file_record.never_confirmed => {
                self.file_records.remove(&file_record.id());
                self.insertions.remove(&file_record.id());
                self.unconfirmed_copies.insert(file_record.id(), file_record);
            }
            Some(Kind::FileRecord(file_record)) if file_record.insertion().is_some() => {
                self.insertions.insert(file_record.id(), file_record);
            }
            Some(Kind::FileRecord(file_record)) => self.file_records.insert(file_record.id(), file_record),
            Some(Kind::Audit(record)) => drop(self.audit.insert(record.sequence, record)),
            None => {}
        }
    }

    fn remove(&mut self, key: &ObjectKey) {
        let id = key.id.as_str();
        match key.kind() {
            Kind::Cluster => self.cluster = None,
            Kind::Monitoring => self.monitoring = None,
            Kind::Teams => self.teams = None,
            Kind::Node => {
                self.nodes.remove(id);
                self.managers.remove(id);
                self.lost_managers.remove(id);
            }
            Kind::Secret => {
                self.secrets.remove(id);
                self.sources.remove(id);
            }
            Kind::Service => drop(self.services.remove(id)),
            Kind::Task => self.tasks.remove(id),
            Kind::Rotation => self.rotations.remove(id),
            Kind::FileRecord => {
                self.file_records.remove(id);
                self.insertions.remove(id);
                self.unconfirmed_copies.remove(id);
            }
            Kind::Operator => drop(self.operators.remove(id)),
            Kind::Audit => drop(id.parse().ok().and_then(|sequence: u64| self.audit.remove(&sequence))),
            Kind::Unspecified => {}
        }
    }
}

fn count(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// Queries that screens and tests share.
impl ClusterView {
    /// The secret with that name. Case does not matter, as in Docker.
    pub fn secret_named(&self, name: &str) -> Option<&Secret> {
        self.secrets.of(&name.to_ascii_lowercase()).next()
    }

    pub fn service_named(&self, name: &str) -> Option<&Service> {
        self.services.values().find(|service| service.spec.as_ref().is_some_and(|spec| spec.name == name))
    }

    pub fn secret_count(&self) -> usize {
        self.secrets.len() + count(self.left_out.all)
    }

    pub fn current_secret_count(&self) -> usize {
        self.secrets.values().filter(|secret| secret.current != 0).count() + count(self.left_out.current)
    }

    /// The number of secrets that need the same attention as these, with those that a summary leaves out.
    pub fn count_with_alike(&self, secrets: &BTreeSet<String>) -> usize {
        let alike = self.left_out.alike.iter().filter(|(id, _)| secrets.contains(*id));
        secrets.len() + alike.map(|(_, alike)| count(*alike)).sum::<usize>()
    }

    pub fn services_granted(&self, secret_id: &str) -> impl Iterator<Item = &Service> {
        self.services
            .values()
            .filter(move |service| service.spec.as_ref().is_some_and(|spec| spec.grants_secret(secret_id)))
    }

    pub fn tasks_of_service(&self, service_id: &str) -> impl Iterator<Item = &Task> {
        self.tasks.of(service_id)
    }

    pub fn tasks_on_node(&self, node_id: &str) -> impl Iterator<Item = &Task> {
        self.tasks.values().filter(move |task| task.node_id == node_id)
    }

    pub fn file_records_of_secret(&self, secret_id: &str) -> impl Iterator<Item = &FileRecord> {
        self.file_records.of(secret_id)
    }

    /// The newest rotation of the secret, running or not.
    pub fn rotation_of_secret(&self, secret_id: &str) -> Option<&Rotation> {
        self.rotations.of(secret_id).max_by_key(|rotation| (rotation.started_at_ms, rotation.version_index))
    }

    /// The manager that reports itself as leader in the highest term. Lost managers do not count. A manager keeps
    /// that role when it has lost its quorum, but leads no longer.
    pub fn leader(&self) -> Option<&ManagerStatus> {
        if self.has_lost_quorum() {
            return None;
        }
        let answering = self.managers.values().filter(|status| !self.lost_managers.contains_key(&status.node_id));
        answering.filter(|status| status.role == "leader").max_by_key(|status| status.term)
    }

    /// Whether so many managers with a vote are known not to answer that the others are no majority.
    pub fn has_lost_quorum(&self) -> bool {
        if self.lost_managers.is_empty() {
            return false;
        }
        let learns = |id: &str| self.managers.get(id).is_some_and(|status| status.role == "learner" && status.term > 0);
        let voters = || self.nodes.values().filter(|node| node.role() == crate::v1::Role::Manager && !learns(&node.id));
        let lost = voters().filter(|node| self.lost_managers.contains_key(&node.id)).count();
        lost > 0 && lost * 2 >= voters().count()
    }

    /// The node's hostname, or its id if the hostname is unknown.
    pub fn hostname<'a>(&'a self, node_id: &'a str) -> &'a str {
        match self.nodes.get(node_id) {
            Some(node) if !node.hostname.is_empty() => &node.hostname,
            _ => node_id,
        }
    }
}

#[cfg(test)]
mod tests;
