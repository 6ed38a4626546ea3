//! Defines unconfirmed copies, which are copies of values whose erasure no worker will ever confirm.
//!
//! An example is a file on a node that was removed while it was down.
//!
//! Each copy has a file record in the state `Unconfirmed`, which stays even if the task, version or secret is removed.
//! It is deleted once the program that made the copy confirms the erasure, or an admin writes the copy off (accepts
//! that it may still exist).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use wardroom_records::file_record::SecretRemoved;

use crate::model::file_record::{FileRecord, FileRecordKey};
use crate::model::ids::SecretId;

/// The label that marks a service whose program writes its secrets into other files, such as configuration files. The
/// label's value lists the paths of those files.
pub const RENDERED_FILES_LABEL: &str = "wardroom.render";
/// How many unconfirmed copies of one version get a record of their own. Further copies are only counted. Otherwise a
/// CI job that is started and killed in a loop could fill the state with records.
pub(crate) const COPY_RECORDS_MAX: usize = if cfg!(test) { 3 } else { 100 };

/// The record of a copy of a secret value whose erasure no worker will confirm. It stores names instead of ids, because
/// it may outlive the secret, the node and the task.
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
    /// Once `COPY_RECORDS_MAX` copies of one secret version are on record, further ones are only counted here. The
    /// audit log shows where they were delivered.
    Others {
        count: u64,
    },
    /// A Docker Swarm.
    Swarm(SwarmCopy),
}

/// A secret value that wardroom has copied into a Docker Swarm, as Docker reports it. The copy is made by a sync
/// service, which is a service with the swarm executor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmCopy {
    /// The name of the service in wardroom that syncs the value into the Swarm. If that service is removed and created
    /// again under the same name, the new service takes over the copy.
    pub service: String,
    /// Docker's id of the Swarm that has the secret value. Empty until a worker first reports the value there.
    pub swarm_id: String,
    /// The names of the Docker secrets and configs in the Swarm that contain the copied secret value.
    pub names: Vec<String>,
    /// Docker's ids of the secrets and configs that contain the value, including those that have since been removed.
    pub ids: Vec<String>,
    pub services: Vec<SwarmService>,
    /// The Swarm nodes that went down or were removed while they had the value, and so may still have it. Each entry is
    /// the text form of a [`wardroom_records::swarm::LostSwarmNode`].
    pub unreachable: Vec<String>,
    /// Whether the value was revoked, and must therefore be taken away from the Swarm's services.
    ///
    /// If its version was only destroyed for being old, the value stays in the Swarm as long as services there use it.
    pub revoked: bool,
}

/// A service in a Docker Swarm that uses a synced value, either in its spec or in containers that still run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmService {
    pub name: String,
    /// How many of the service's containers have the value. Containers on unreachable nodes are not counted.
    pub tasks: u32,
    pub hostnames: Vec<String>,
    /// When wardroom last found that this service had gone back to an earlier version of the secret, and updated it
    /// again. 0 means never.
    pub reverted_at_ms: i64,
    /// Why the service still has a revoked value, or cannot be given a new one. A second line warns that a new
    /// value would stop all its tasks.
    pub problem: String,
}

impl SwarmService {
    /// Splits `problem` into the obstacle and the warning of an outage. Either may be empty.
    pub fn problem_and_outage(&self) -> (&str, &str) {
        self.problem.split_once('\n').unwrap_or((&self.problem, ""))
    }
}

/// Why the new value of a secret has not reached all services of a Docker Swarm yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmProgress {
    /// What must happen before all of the Swarm's services have the new value, as text for people. May be empty.
    pub text: String,
    /// Whether the sync cannot continue until an operator acts.
    pub needs_operator: bool,
}

/// The secrets that a task is still copying into its Docker Swarm, each with the reason for the delay. A secret that is
/// not listed is up to date in the Swarm.
pub type Syncing = BTreeMap<SecretId, SwarmProgress>;

impl SwarmCopy {
    /// Returns the name of the first Swarm service that has running containers with this value, if there is one.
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

/// A machine that may hold secret values although the state has no record of them, such as a former manager that has
/// not deleted its data.
///
/// It may have any value that was created up to `since_ms`. The record stays until the machine has shown that it has no
/// such value, or until an admin writes it off (accepts the risk).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SuspectMachine {
    pub hostname: String,
    pub since_ms: i64,
    pub suspicion: Suspicion,
    /// The values for which an admin has accepted that this machine may still have them. The machine is no longer
    /// reported as a holder of these values.
    pub written_off: BTreeSet<SecretValues>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Suspicion {
    /// The machine has not deleted the state that it had as a manager.
    FormerManager,
    /// The cluster was restored from a backup or from a single manager, and this worker has not listed its files since.
    /// It may have received files that the restored state knows nothing about.
    NotReported,
    /// After a restore from a backup or from a single manager, the worker has reported these secret files, of which the
    /// restored state has no record. It has not erased them yet.
    UnknownFiles(BTreeSet<FileRecordKey>),
    /// The machine has a certificate of this cluster, but it joined after the backup that was restored.
    UnknownNode,
}

/// One version of a secret, or all of them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SecretValues {
    pub secret: SecretId,
    pub version: Option<u32>,
}

impl SuspectMachine {
    /// Whether an admin has accepted that the machine may still have this version, either for the version alone or for
    /// the whole secret.
    pub(crate) fn is_written_off(&self, secret: &SecretId, version: u32) -> bool {
        self.written_off.contains(&SecretValues { secret: secret.clone(), version: None })
            || self.written_off.contains(&SecretValues { secret: secret.clone(), version: Some(version) })
    }

    /// Describes where secret values may remain, such as `the disk of the former manager ember`.
    pub fn location(&self) -> String {
        let hostname = &self.hostname;
        match self.suspicion {
            Suspicion::FormerManager => format!("the disk of the former manager {hostname}"),
            Suspicion::NotReported => format!("{hostname}, which has not reported since the cluster was restored"),
            Suspicion::UnknownFiles(_) => format!("tasks on {hostname} from before the cluster was restored"),
            Suspicion::UnknownNode => format!("tasks on {hostname}, which joined after the restored backup"),
        }
    }
}

/// Why an unconfirmed copy no longer needs to be tracked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Closure {
    /// The program that wrote the value into files has checked that those files no longer contain it.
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
    /// Stores the name of this record's secret, which is being removed, so that the name can still be shown afterwards.
    ///
    /// The name goes into `message`, because the stored format of a file record has no field for it.
    pub(crate) fn note_removed_secret(&mut self, name: &str) {
        self.message = SecretRemoved { name }.to_string();
    }

    /// Returns the name that `note_removed_secret` has stored, or `None` if the record has no such note.
    pub(crate) fn removed_secret(&self) -> Option<&str> {
        Some(SecretRemoved::parse(&self.message)?.name)
    }
}
