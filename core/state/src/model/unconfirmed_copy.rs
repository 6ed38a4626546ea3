//! Defines unconfirmed copies, which are copies of values whose erasure no worker will ever confirm. Since format 6.
//!
//! Each has a file record in the state `Unconfirmed`, and outlives its task, its version and its secret. It stays until
//! the program that made the copy confirms the erasure, or an admin writes it off.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use wardroom_records::file_record::SecretRemoved;

use crate::model::file_record::{FileRecord, FileRecordKey};
use crate::model::ids::SecretId;

/// The label of a service whose program renders its secrets into other files. The value lists those files.
pub const RENDERED_FILES_LABEL: &str = "wardroom.render";
/// How many copies of one version get a record of their own. Further copies are only counted, so that jobs that are
/// killed in a loop cannot fill the state.
pub(crate) const NAMED_COPIES_MAX: usize = if cfg!(test) { 3 } else { 100 };

/// The record of one unconfirmed copy. It stores names instead of ids, because the objects may be removed before the
/// copy is closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnconfirmedCopy {
    pub secret_name: String,
    pub hostname: String,
    pub task_name: String,
    pub holder: Holder,
}

/// The machine, file or system that holds an unconfirmed copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Holder {
    RemovedNode,
    LostRunner {
        operator: String,
    },
    /// The files that `wardroom render` has written.
    RenderedFiles {
        paths: String,
    },
    /// All copies of one version beyond the limit of named ones. The audit log lists their deliveries.
    Others {
        count: u64,
    },
    /// A Docker Swarm. Since format 7.
    Swarm(SwarmCopy),
}

/// A value that a service of the swarm executor has put into a Docker Swarm, as Docker reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmCopy {
    /// The name of the sync service. If that service is recreated under the same name, the new one takes over the copy.
    pub service: String,
    /// Docker's id of the Swarm. It is empty until the first report about the copy.
    pub swarm_id: String,
    /// The secrets and configs in Docker's store that contain the value.
    pub names: Vec<String>,
    /// Docker's ids of these secrets and configs, including removed ones.
    pub ids: Vec<String>,
    pub services: Vec<SwarmService>,
    /// The nodes that may still have the value. Each is a [`wardroom_records::swarm::LostSwarmNode`].
    pub unreachable: Vec<String>,
    /// Whether the value was revoked, and must be taken away from the Swarm's services. A value that is merely
    /// destroyed stays for as long as they use it.
    pub revoked: bool,
}

/// A service of a Docker Swarm whose spec or containers have a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmService {
    pub name: String,
    /// The number of its containers that have the value, on reachable nodes.
    pub tasks: u32,
    pub hostnames: Vec<String>,
    /// When the service was last found to have reverted to an earlier version, and was updated again; 0 means never.
    pub reverted_at_ms: i64,
    /// Why the service still has a revoked value, or cannot be given a new one.
    pub problem: String,
}

/// What the new value of a secret waits for in a Docker Swarm. Since format 8.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmProgress {
    /// A description of what the sync waits for. May be empty.
    pub text: String,
    /// Whether the sync cannot continue until an operator acts.
    pub needs_operator: bool,
}

/// The secrets that a task of the swarm executor is still syncing. It has finished with all others.
pub type Syncing = BTreeMap<SecretId, SwarmProgress>;

impl SwarmCopy {
    /// One of the Swarm's services whose containers run with the value.
    pub fn running_service(&self) -> Option<&str> {
        self.services.iter().find(|service| service.tasks > 0).map(|service| service.name.as_str())
    }

    /// Describes where the copy is, such as `the Docker Swarm (stored as db_v2, service shop_app)`.
    fn location(&self) -> String {
        let stored = self.names.iter().map(|name| format!("stored as {name}"));
        let services = self.services.iter().map(|service| format!("service {}", service.name));
        let nodes = self.unreachable.iter().map(|hostname| format!("unreachable node {hostname}"));
        let parts: Vec<String> = stored.chain(services).chain(nodes).collect();
        if parts.is_empty() {
            "the Docker Swarm".to_owned()
        } else {
            format!("the Docker Swarm ({})", parts.join(", "))
        }
    }
}

/// A machine that may have a copy of every value that was created up to `since_ms`. Since format 7.
///
/// The record stays until the machine has shown that it has none, or an admin writes it off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspectMachine {
    pub hostname: String,
    pub since_ms: i64,
    pub suspicion: Suspicion,
    /// The values for which an admin has written it off.
    pub written_off: BTreeSet<SecretValues>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Suspicion {
    /// The machine has not deleted the state that it had as a manager.
    FormerManager,
    /// The cluster was restored from a backup or from a single manager, so the state may lack deliveries to this
    /// worker.
    NotReported,
    /// The worker has reported these files, which have no record in the restored state, and has not erased them yet.
    UnknownFiles(BTreeSet<FileRecordKey>),
}

/// One version of a secret, or all of them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecretValues {
    pub secret: SecretId,
    pub version: Option<u32>,
}

impl SuspectMachine {
    /// Whether an admin has written the machine off for this version, or for the whole secret.
    pub(crate) fn is_written_off(&self, secret: &SecretId, version: u32) -> bool {
        self.written_off.contains(&SecretValues { secret: secret.clone(), version: None })
            || self.written_off.contains(&SecretValues { secret: secret.clone(), version: Some(version) })
    }

    /// Describes where the copies are, such as `the disk of the former manager ember`.
    pub fn location(&self) -> String {
        let hostname = &self.hostname;
        match self.suspicion {
            Suspicion::FormerManager => format!("the disk of the former manager {hostname}"),
            Suspicion::NotReported => format!("{hostname}, which has not reported since the cluster was restored"),
            Suspicion::UnknownFiles(_) => format!("tasks on {hostname} from before the cluster was restored"),
        }
    }
}

/// Why the records of unconfirmed copies are closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Closure {
    /// The program that has rendered the files has checked that they no longer contain the value.
    Erased,
    WrittenOff {
        reason: String,
    },
}

impl UnconfirmedCopy {
    /// Describes where the copy is, such as `web.1 on the removed node ember`.
    pub fn location(&self) -> String {
        let Self { hostname, task_name, .. } = self;
        match &self.holder {
            Holder::RemovedNode => format!("{task_name} on the removed node {hostname}"),
            Holder::LostRunner { operator } => format!("a lost job of runner {operator} on {hostname}"),
            Holder::RenderedFiles { paths } => format!("{paths} on {hostname}"),
            Holder::Others { count: 1 } => "1 more place".to_owned(),
            Holder::Others { count } => format!("{count} more places"),
            Holder::Swarm(copy) => copy.location(),
        }
    }

    /// The details of the copy, if it is in a Docker Swarm.
    pub fn swarm(&self) -> Option<&SwarmCopy> {
        if let Holder::Swarm(copy) = &self.holder { Some(copy) } else { None }
    }
}

impl FileRecord {
    /// Records the name of the secret, which is being removed. It is stored in the message, because no other field for
    /// it exists in every format.
    pub(crate) fn note_removed_secret(&mut self, name: &str) {
        self.message = SecretRemoved { name }.to_string();
    }

    /// The name of the secret, if it was removed.
    pub(crate) fn removed_secret(&self) -> Option<&str> {
        Some(SecretRemoved::parse(&self.message)?.name)
    }
}
