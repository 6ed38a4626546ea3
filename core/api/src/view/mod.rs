//! Builds a client's view of the cluster from the messages of a watch. It uses no clock and no connection. The console
//! and the tests read it.
//!
//! Invariant: the objects are exactly those that a manager's replica had at `index`. The status of a manager is the
//! latest one that it sent, regardless of the index.

mod grouped;

use std::collections::{BTreeMap, BTreeSet};

pub use self::grouped::Grouped;
use crate::v1::{
    AuditRecord, Caller, Change, Cluster, FileRecord, Kind, ManagerStatus, Monitoring, Node, Object, ObjectKey,
    Operator, Role, Rotation, Secret, SecretsLeftOut, Service, Snapshot, Task, Teams, WatchMessage, change, object,
    watch_message,
};
use crate::{RaftRole, SOURCE};

/// A client's copy of all objects of the cluster and of the managers' statuses. The maps are keyed by id.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterView {
    /// The Raft index of the objects. 0 before the first snapshot.
    pub index: u64,
    pub cluster: Option<Cluster>,
    pub nodes: BTreeMap<String, Node>,
    /// The secrets and configs. The "owner" by which they are indexed is their lower-case name; see `secret_named`.
    pub secrets: Grouped<Secret>,
    /// The credentials of sources. Each is stored as a secret, but users do not manage it as one.
    pub sources: BTreeMap<String, Secret>,
    /// Counts the secrets that are missing from `secrets`. In a large cluster, a view can be built from a summary,
    /// which leaves out most secrets.
    pub left_out: SecretsLeftOut,
    pub services: BTreeMap<String, Service>,
    /// The tasks of all services. `owned_by` finds them by service id.
    pub tasks: Grouped<Task>,
    /// The running and finished rotations. `owned_by` finds them by secret id.
    pub rotations: Grouped<Rotation>,
    /// One record for each delivered file, grouped by secret. The id is `node/task/secret/version/target`.
    pub file_records: Grouped<FileRecord>,
    /// The records of secret values that are outside a worker's control, such as in rendered files, in a Docker Swarm
    /// or on a removed node, so that no worker will confirm their erasure. They are not included in `file_records`.
    pub unconfirmed_copies: Grouped<FileRecord>,
    /// The records of secret values that templates have inserted into their files. They are not included in
    /// `file_records`.
    pub insertions: Grouped<FileRecord>,
    pub audit: BTreeMap<u64, AuditRecord>,
    pub operators: BTreeMap<String, Operator>,
    /// The recorded problems, alert settings and backups. `None` on a Docker Swarm, and until all managers support
    /// version 6 of the state format.
    pub monitoring: Option<Monitoring>,
    /// The teams and the history of who could read which secrets. `None` on a Docker Swarm, and until all managers
    /// support version 6 of the state format.
    pub teams: Option<Teams>,
    /// The user who is watching. `None` in a view that was built from lists, on a Docker Swarm, and with managers of
    /// earlier releases.
    pub caller: Option<Caller>,
    /// The latest status of each manager, by node id. It is kept while the manager is unreachable.
    pub managers: BTreeMap<String, ManagerStatus>,
    /// The unreachable managers by node id, each with the reason.
    pub unreachable_managers: BTreeMap<String, String>,
}

impl ClusterView {
    pub fn from_snapshot(snapshot: Snapshot) -> Self {
        let mut view = Self::default();
        view.replace_objects(snapshot);
        view
    }

    /// Applies a watch message to the view. Returns `false` and changes nothing if the message is empty, or if its
    /// changes are older than the view, as they can be after reconnecting to a manager that lags behind.
    pub fn apply(&mut self, message: &WatchMessage) -> bool {
        self.apply_owned(message.clone())
    }

    /// Like [`Self::apply`], but takes ownership of the message to avoid copying its objects. Returns `false` if the
    /// message was ignored, because it is empty or its changes are older than the view.
    pub fn apply_owned(&mut self, message: WatchMessage) -> bool {
        match message.body {
            Some(watch_message::Body::Snapshot(snapshot)) => {
                self.replace_objects(snapshot);
                self.index = message.index;
            }
            Some(watch_message::Body::Changes(changes)) => {
                if message.index < self.index {
                    return false;
                }
                for change in changes.changes {
                    self.apply_change(change);
                }
                self.index = message.index;
            }
            Some(watch_message::Body::Manager(status)) => {
                self.unreachable_managers.remove(&status.node_id);
                self.managers.insert(status.node_id.clone(), status);
            }
            Some(watch_message::Body::ManagerLost(lost)) => {
                self.unreachable_managers.insert(lost.node_id, lost.reason);
            }
            None => return false,
        }
        true
    }

    /// Replaces all objects with those of a snapshot. The statuses of managers arrive in separate messages, so they are
    /// kept, unless the snapshot shows that the manager's node was removed.
    fn replace_objects(&mut self, snapshot: Snapshot) {
        *self = Self {
            left_out: snapshot.left_out.unwrap_or_default(),
            caller: snapshot.caller,
            managers: std::mem::take(&mut self.managers),
            unreachable_managers: std::mem::take(&mut self.unreachable_managers),
            ..Self::default()
        };
        for object in snapshot.objects {
            self.put(object);
        }
        // A watch may leave out nodes altogether. Its snapshot then says nothing about which managers were removed.
        if !self.nodes.is_empty() {
            let nodes = &self.nodes;
            self.managers.retain(|id, _| nodes.contains_key(id));
            self.unreachable_managers.retain(|id, _| nodes.contains_key(id));
        }
    }

    fn apply_change(&mut self, change: Change) {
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
            Some(Kind::Node(node)) => {
                self.nodes.insert(node.id.clone(), node);
            }
            // Managers store a source as a secret with a name prefix.
            Some(Kind::Secret(secret)) if secret.name.starts_with(SOURCE) => {
                self.sources.insert(secret.id.clone(), secret);
            }
            Some(Kind::Secret(secret)) => self.secrets.insert(secret.id.clone(), secret),
            Some(Kind::Service(service)) => {
                self.services.insert(service.id.clone(), *service);
            }
            Some(Kind::Task(task)) => self.tasks.insert(task.id.clone(), task),
            Some(Kind::Rotation(rotation)) => self.rotations.insert(rotation.id.clone(), rotation),
            Some(Kind::Operator(operator)) => {
                self.operators.insert(operator.id.clone(), operator);
            }
            Some(Kind::FileRecord(file_record)) => self.put_file_record(file_record),
            Some(Kind::Audit(record)) => {
                self.audit.insert(record.sequence, record);
            }
            None => {}
        }
    }

    /// Stores the reported state of a secret's copy on a worker in one of three maps: `unconfirmed_copies` if no worker
    /// will ever confirm its erasure, `insertions` if it is a value inside a template's file, or else `file_records`.
    fn put_file_record(&mut self, file_record: FileRecord) {
        let id = file_record.id();
        if file_record.never_confirmed {
            // The record may have been in one of the other maps while a confirmation was still expected.
            self.file_records.remove(&id);
            self.insertions.remove(&id);
            self.unconfirmed_copies.insert(id, file_record);
        } else if file_record.insertion().is_some() {
            self.insertions.insert(id, file_record);
        } else {
            self.file_records.insert(id, file_record);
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
                self.unreachable_managers.remove(id);
            }
            Kind::Secret => {
                self.secrets.remove(id);
                self.sources.remove(id);
            }
            Kind::Service => {
                self.services.remove(id);
            }
            Kind::Task => self.tasks.remove(id),
            Kind::Rotation => self.rotations.remove(id),
            Kind::FileRecord => {
                self.file_records.remove(id);
                self.insertions.remove(id);
                self.unconfirmed_copies.remove(id);
            }
            Kind::Operator => {
                self.operators.remove(id);
            }
            Kind::Audit => {
                if let Ok(sequence) = id.parse::<u64>() {
                    self.audit.remove(&sequence);
                }
            }
            Kind::Unspecified => {}
        }
    }
}

fn saturating_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// Queries that screens and tests share.
impl ClusterView {
    /// Finds a secret by its name, ignoring case, as Docker does.
    pub fn secret_named(&self, name: &str) -> Option<&Secret> {
        self.secrets.owned_by(&name.to_ascii_lowercase()).next()
    }

    pub fn service_named(&self, name: &str) -> Option<&Service> {
        self.services.values().find(|service| service.spec.as_ref().is_some_and(|spec| spec.name == name))
    }

    /// Returns the number of secrets in the cluster. This includes any that the manager left out of this view to save
    /// time.
    pub fn secret_count(&self) -> usize {
        self.secrets.len() + saturating_usize(self.left_out.all)
    }

    /// Returns the number of secrets that have a current version, including any that the manager left out of this view.
    pub fn current_secret_count(&self) -> usize {
        let in_view = self.secrets.values().filter(|secret| secret.current != 0).count();
        in_view + saturating_usize(self.left_out.current)
    }

    /// Returns how many secrets have some problem, given the ids of those in the view that have it.
    ///
    /// In a large cluster, the view may contain only a few examples of the secrets with a problem. For each example,
    /// `left_out.alike` counts the omitted secrets with the same problem, and these are added.
    pub fn count_with_omitted(&self, secret_ids: &BTreeSet<String>) -> usize {
        let omitted_counts = self.left_out.alike.iter().filter(|(id, _)| secret_ids.contains(*id));
        let omitted: usize = omitted_counts.map(|(_, count)| saturating_usize(*count)).sum();
        secret_ids.len() + omitted
    }

    /// Returns the services to which the secret is granted.
    pub fn services_granted(&self, secret_id: &str) -> impl Iterator<Item = &Service> {
        self.services
            .values()
            .filter(move |service| service.spec.as_ref().is_some_and(|spec| spec.grants_secret(secret_id)))
    }

    pub fn tasks_of_service(&self, service_id: &str) -> impl Iterator<Item = &Task> {
        self.tasks.owned_by(service_id)
    }

    pub fn tasks_on_node(&self, node_id: &str) -> impl Iterator<Item = &Task> {
        self.tasks.values().filter(move |task| task.node_id == node_id)
    }

    pub fn file_records_of_secret(&self, secret_id: &str) -> impl Iterator<Item = &FileRecord> {
        self.file_records.owned_by(secret_id)
    }

    /// Returns the newest rotation of the secret, whether or not it is still running.
    pub fn rotation_of_secret(&self, secret_id: &str) -> Option<&Rotation> {
        self.rotations.owned_by(secret_id).max_by_key(|rotation| (rotation.started_at_ms, rotation.version_index))
    }

    /// Returns the reachable manager that reports itself as the leader in the highest term. Returns `None` if the
    /// quorum is lost, because a leader keeps reporting its role even though it can no longer commit anything.
    pub fn leader(&self) -> Option<&ManagerStatus> {
        if self.has_lost_quorum() {
            return None;
        }
        let reachable =
            self.managers.values().filter(|status| !self.unreachable_managers.contains_key(&status.node_id));
        reachable.filter(|status| status.raft_role() == Some(RaftRole::Leader)).max_by_key(|status| status.term)
    }

    /// Returns whether at least half of the voting managers are known to be unreachable.
    pub fn has_lost_quorum(&self) -> bool {
        if self.unreachable_managers.is_empty() {
            return false;
        }
        let unreachable = self.voters().filter(|node| self.unreachable_managers.contains_key(&node.id)).count();
        unreachable > 0 && unreachable * 2 >= self.voters().count()
    }

    /// Returns the managers that have a vote in Raft, which are all that are not known to be learners.
    fn voters(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(|node| node.role() == Role::Manager && !self.is_learner(&node.id))
    }

    fn is_learner(&self, node_id: &str) -> bool {
        // A manager that has not contacted the cluster yet reports the role "learner" with term 0, even if it can vote.
        self.managers
            .get(node_id)
            .is_some_and(|status| status.raft_role() == Some(RaftRole::Learner) && status.term > 0)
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
