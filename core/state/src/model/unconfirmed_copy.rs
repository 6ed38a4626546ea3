//! Defines open copies: values that went to a place whose worker will never confirm their erasure. Since format 6.
//!
//! An open copy is an unconfirmed holding that outlives its task, its version and its secret. It stays until the one
//! who made it confirms the erasure, or an admin writes it off.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use wardroom_records::file_record::SecretRemoved;

use crate::model::file_record::{FileRecord, FileRecordKey};
use crate::model::ids::SecretId;

/// The label of a service whose program renders its secrets into other files. The value lists those files.
pub const RENDERED_FILES_LABEL: &str = "wardroom.render";
/// The most copies of one version that have a record of their own. Jobs that are killed in a loop must not fill the
/// state.
pub(crate) const NAMED_COPIES_MAX: usize = if cfg!(test) { 3 } else { 100 };

/// Has the names of the objects, because they may be removed before the copy is closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnconfirmedCopy {
    pub secret_name: String,
    pub hostname: String,
    pub task_name: String,
    pub holder: Holder,
}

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
    /// The copies past the limit for one version. The audit chain has their deliveries.
    Others {
        count: u64,
    },
    /// Since format 7.
    Swarm(SwarmCopy),
}

/// A value that a service of the swarm executor has put into a Docker Swarm, as Docker reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmCopy {
    /// The name of that service. Another service of this name continues its work.
    pub service: String,
    /// Empty from the assignment of the value until the first report about it.
    pub swarm_id: String,
    /// The secrets and configs in Docker's store that contain the value.
    pub names: Vec<String>,
    /// Docker's ids of those, and of removed ones.
    pub ids: Vec<String>,
    pub services: Vec<SwarmService>,
    /// The nodes that may still have the value. Each is a [`wardroom_records::swarm::LostSwarmNode`].
    pub unreachable: Vec<String>,
    /// Only a revoked value is taken away from the Swarm's services. A destroyed one stays while they use it.
    pub revoked: bool,
}

/// A service of a Docker Swarm whose spec or containers have a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmService {
    pub name: String,
    /// Its containers with the value, on nodes that respond.
    pub tasks: u32,
    pub hostnames: Vec<String>,
    /// When it was last found with an earlier version, and moved forward; 0: never.
    pub reverted_at_ms: i64,
    /// Why it keeps a revoked value, or could not get a new one now.
    pub problem: String,
}

/// What the new value of a secret waits for in a Docker Swarm. Since format 8.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmProgress {
    /// May be empty.
    pub text: String,
    /// Whether nothing more happens until somebody acts.
    pub needs_operator: bool,
}

/// The secrets that a task of the swarm executor is still syncing. It has finished with all others.
pub type Syncing = BTreeMap<SecretId, SwarmProgress>;

impl SwarmCopy {
    /// One of the Swarm's services whose containers run with the value.
    pub fn running_service(&self) -> Option<&str> {
        self.services.iter().find(|service| service.tasks > 0).map(|service| service.name.as_str())
    }

    /// Such as `the Docker Swarm (stored as db_v2, service shop_app)`.
    fn place(&self) -> String {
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

/// A machine that may have a copy of every value that was created until some time. Since format 7.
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
    /// It has not deleted the state that it had as a manager.
    FormerManager,
    /// The state comes from a backup or from one survivor, so it may lack deliveries to this worker.
    NotReported,
    /// The worker has reported these files, of which that state knows nothing, and not yet their erasure.
    UnknownFiles(BTreeSet<FileRecordKey>),
}

/// One version of a secret, or all of them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecretValues {
    pub secret: SecretId,
    pub version: Option<u32>,
}

impl SuspectMachine {
    /// Where the copies are, such as `the disk of the former manager ember`.
    pub fn place(&self) -> String {
        let hostname = &self.hostname;
        match self.suspicion {
            Suspicion::FormerManager => format!("the disk of the former manager {hostname}"),
            Suspicion::NotReported => format!("{hostname}, which has not reported since the cluster was restored"),
            Suspicion::UnknownFiles(_) => format!("tasks on {hostname} from before the cluster was restored"),
        }
    }
}

/// Why copies are closed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Closure {
    /// The program that has rendered the files has checked that they no longer contain the value.
    Erased,
    WrittenOff {
        reason: String,
    },
}

impl UnconfirmedCopy {
    /// Where the copy is, such as `web.1 on the removed node ember`.
    pub fn place(&self) -> String {
        let Self { hostname, task_name, .. } = self;
        match &self.holder {
            Holder::RemovedNode => format!("{task_name} on the removed node {hostname}"),
            Holder::LostRunner { operator } => format!("a lost job of runner {operator} on {hostname}"),
            Holder::RenderedFiles { paths } => format!("{paths} on {hostname}"),
            Holder::Others { count: 1 } => "1 more place".to_owned(),
            Holder::Others { count } => format!("{count} more places"),
            Holder::Swarm(copy) => copy.place(),
        }
    }

    pub fn swarm(&self) -> Option<&SwarmCopy> {
        if let Holder::Swarm(copy) = &self.holder { Some(copy) } else { None }
    }
}

impl FileRecord {
    /// Records that the secret was removed. The message is the only place for its name that every format has.
    pub(crate) fn note_removed_secret(&mut self, name: &str) {
        self.message = SecretRemoved { name }.to_string();
    }

    pub(crate) fn removed_secret(&self) -> Option<&str> {
        Some(SecretRemoved::parse(&self.message)?.name)
    }
}
