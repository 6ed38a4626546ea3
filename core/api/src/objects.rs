//! Adds methods to the API's objects, such as a key of kind and id, or a secret's current version.

use wardroom_records::node::NodeMessage;
use wardroom_records::task::TaskActivity;

use crate::v1::{
    Executor, FileRecord, Kind, ManagerStatus, Node, NodeState, Object, ObjectKey, RunSpec, Secret, ServiceSpec, Task,
    Version, VersionState, object,
};

impl Object {
    /// Returns the key that identifies the object in change messages, or `None` if this client does not know its kind.
    pub fn key(&self) -> Option<ObjectKey> {
        let (kind, id) = match self.kind.as_ref()? {
            object::Kind::Cluster(cluster) => (Kind::Cluster, cluster.id.clone()),
            object::Kind::Node(node) => (Kind::Node, node.id.clone()),
            object::Kind::Secret(secret) => (Kind::Secret, secret.id.clone()),
            object::Kind::Service(service) => (Kind::Service, service.id.clone()),
            object::Kind::Task(task) => (Kind::Task, task.id.clone()),
            object::Kind::Rotation(rotation) => (Kind::Rotation, rotation.id.clone()),
            object::Kind::FileRecord(file_record) => (Kind::FileRecord, file_record.id()),
            object::Kind::Operator(operator) => (Kind::Operator, operator.id.clone()),
            object::Kind::Audit(record) => (Kind::Audit, record.sequence.to_string()),
            object::Kind::Monitoring(_) => (Kind::Monitoring, String::new()),
            object::Kind::Teams(_) => (Kind::Teams, String::new()),
        };
        Some(ObjectKey { kind: kind.into(), id })
    }
}

/// An object of the cluster's state, as lists and watches return it.
pub trait ClusterObject: Sized {
    const KIND: Kind;

    /// Unwraps a generic object. Returns `None` if it is of another kind.
    fn from_object(object: Object) -> Option<Self>;
}

/// Implements the conversions to and from [`Object`]. Each row is `Message => Kind`, with `[*]` if it is boxed.
macro_rules! objects {
    ($($message:ident => $kind:ident $([$unbox:tt])?),+ $(,)?) => {$(
        impl From<crate::v1::$message> for Object {
            fn from(message: crate::v1::$message) -> Self {
                Self { kind: Some(object::Kind::$kind(message.into())) }
            }
        }

        impl ClusterObject for crate::v1::$message {
            const KIND: Kind = Kind::$kind;

            fn from_object(object: Object) -> Option<Self> {
                match object.kind {
                    Some(object::Kind::$kind(message)) => Some($($unbox)? message),
                    _ => None,
                }
            }
        }
    )+};
}
objects!(
    Cluster => Cluster [*], Node => Node, Secret => Secret, Service => Service [*], Task => Task, Rotation => Rotation,
    FileRecord => FileRecord, AuditRecord => Audit, Operator => Operator, Monitoring => Monitoring [*], Teams => Teams,
);

impl FileRecord {
    /// Returns the id `node/task/secret/version/target`. The target comes last because it may contain slashes.
    pub fn id(&self) -> String {
        let Self { node_id, task_id, secret_id, version, target, .. } = self;
        format!("{node_id}/{task_id}/{secret_id}/{version}/{target}")
    }

    /// If this record is about a secret value that a template has inserted into its file, returns the file names of the
    /// template and of that secret.
    pub fn insertion(&self) -> Option<Insertion<'_>> {
        let (template, input) = self.target.split_once(Insertion::SEPARATOR)?;
        Some(Insertion { template, input })
    }

    /// The name of the file that actually contains the value. For a value that a template has inserted, that is the
    /// template's file.
    pub fn file_target(&self) -> &str {
        match self.insertion() {
            Some(insertion) => insertion.template,
            None => &self.target,
        }
    }
}

/// A secret value that a template has inserted into its expanded file. That makes another copy of the value, so workers
/// report on it separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Insertion<'a> {
    /// The file name (target) of the template.
    pub template: &'a str,
    /// The file name (target) of the secret whose value was inserted.
    pub input: &'a str,
}

impl Insertion<'_> {
    /// The text between the two file names in [`Self::target`]. It cannot occur inside either name, because no path
    /// component of a target may start with `..`.
    const SEPARATOR: &'static str = "/../";

    /// Returns the pseudo file name, such as `app.conf/../db_password`, under which this insertion appears in workers'
    /// reports and in file records.
    pub fn target(self) -> String {
        [self.template, self.input].join(Self::SEPARATOR)
    }
}

impl Task {
    /// Whether the task's reload hook is running, or is about to.
    pub fn is_reloading(&self) -> bool {
        TaskActivity::parse(&self.message) == Some(TaskActivity::Reloading)
    }

    /// Whether the task is copying its files into a Docker Swarm.
    pub fn is_syncing(&self) -> bool {
        matches!(TaskActivity::parse(&self.message), Some(TaskActivity::Syncing { .. }))
    }
}

impl Node {
    /// Whether the node has left the cluster by itself, so that it is not expected back.
    pub fn has_left(&self) -> bool {
        self.state() == NodeState::Down && NodeMessage::parse(&self.message) == Some(NodeMessage::Left)
    }
}

/// The part that a manager plays in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftRole {
    Leader,
    Follower,
    Candidate,
    /// Receives the log, but has no vote.
    Learner,
}

impl ManagerStatus {
    /// Parses `role`. Returns `None` if the manager has stopped, or reports no role that this client knows.
    pub fn raft_role(&self) -> Option<RaftRole> {
        match self.role.as_str() {
            "leader" => Some(RaftRole::Leader),
            "follower" => Some(RaftRole::Follower),
            "candidate" => Some(RaftRole::Candidate),
            "learner" => Some(RaftRole::Learner),
            _ => None,
        }
    }
}

impl Secret {
    pub fn current_version(&self) -> Option<&Version> {
        self.version(self.current)
    }

    /// Whether the newest version was rolled back. A retire hook destroys such a version soon afterwards.
    pub fn was_rolled_back(&self) -> bool {
        self.versions.last().is_some_and(|newest| {
            let is_abandoned = (1..newest.number).contains(&self.current);
            newest.state() == VersionState::Failed || (is_abandoned && self.retire_hook.is_some())
        })
    }

    pub fn version(&self, number: u32) -> Option<&Version> {
        self.versions.iter().find(|version| version.number == number)
    }

    /// Returns all versions that have the same value as `version`, including itself, oldest first. Values that differ
    /// only in what `--trim` removes, such as a final newline, count as the same, because a leak of one exposes the
    /// others.
    pub fn versions_with_value_of(&self, version: &Version) -> impl DoubleEndedIterator<Item = &Version> {
        let oldest_number = version.first_with_trimmed_value();
        self.versions.iter().filter(move |other| other.first_with_trimmed_value() == oldest_number)
    }
}

impl Version {
    /// Returns the number of the oldest version with the same value, which may be this version itself.
    pub fn first_with_value(&self) -> u32 {
        let repeats_earlier_value = self.same_as != 0;
        if repeats_earlier_value { self.same_as } else { self.number }
    }

    /// Returns the number of the oldest version with the same value, ignoring what `--trim` removes, such as a final
    /// newline.
    fn first_with_trimmed_value(&self) -> u32 {
        let matches_earlier_when_trimmed = self.same_trimmed_as != 0;
        if matches_earlier_when_trimmed { self.same_trimmed_as } else { self.first_with_value() }
    }

    /// Returns whether the managers still store the value of this version.
    pub fn has_value(&self) -> bool {
        !matches!(self.state(), VersionState::Revoked | VersionState::Destroyed)
    }
}

impl ServiceSpec {
    /// The executor of the service's tasks. The default is a process.
    pub fn executor(&self) -> Executor {
        match self.run.as_ref().map(RunSpec::executor) {
            None | Some(Executor::Unspecified) => Executor::Process,
            Some(executor) => executor,
        }
    }

    /// Returns the command line. For a process, it is the program and its arguments. For a container, it is only the
    /// arguments.
    pub fn command(&self) -> &[String] {
        match &self.run {
            Some(run) => &run.command,
            None => &[],
        }
    }

    pub fn grants_secret(&self, secret_id: &str) -> bool {
        self.grants.iter().any(|grant| grant.secret_id == secret_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{AuditRecord, Cluster, Rotation, Service, Task};

    fn check(object: impl Into<Object>, kind: Kind, id: &str) {
        assert_eq!(object.into().key(), Some(ObjectKey { kind: kind.into(), id: id.into() }));
    }

    #[test]
    fn every_kind_of_object_has_a_key() {
        check(Cluster { id: "c".into(), ..Default::default() }, Kind::Cluster, "c");
        check(Node { id: "n".into(), ..Default::default() }, Kind::Node, "n");
        check(Secret { id: "s".into(), ..Default::default() }, Kind::Secret, "s");
        check(Service { id: "v".into(), ..Default::default() }, Kind::Service, "v");
        check(Task { id: "t".into(), ..Default::default() }, Kind::Task, "t");
        check(Rotation { id: "r".into(), ..Default::default() }, Kind::Rotation, "r");
        check(AuditRecord { sequence: 7, ..Default::default() }, Kind::Audit, "7");
        let file_record = FileRecord {
            node_id: "n".into(),
            task_id: "t".into(),
            secret_id: "s".into(),
            version: 2,
            target: "a/b".into(),
            ..Default::default()
        };
        check(file_record, Kind::FileRecord, "n/t/s/2/a/b");
        assert_eq!(Object { kind: None }.key(), None);
    }

    #[test]
    fn the_current_version_is_found_by_number() {
        let version = |number| Version { number, ..Default::default() };
        let mut secret = Secret { current: 2, versions: vec![version(1), version(2)], ..Default::default() };
        assert_eq!(secret.current_version().map(|version| version.number), Some(2));
        secret.current = 0;
        assert_eq!(secret.current_version(), None);
    }
}
