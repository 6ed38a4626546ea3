//! Groups the data of the [`State`](super::State) by subject. `snapshot` defines the order in which it is stored.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::access::AccessHistory;
use crate::model::audit::{AuditArchive, AuditRecords};
use crate::model::credential::{AccountNotes, Credential, CredentialKey, DatabaseCheck};
use crate::model::file_record::{FileRecord, FileRecordKey, MemoryCopy, Reading};
use crate::model::ids::{NodeId, OperatorId, RotationId, SecretId, ServiceId, TaskId};
use crate::model::monitoring::Monitoring;
use crate::model::network::Network;
use crate::model::node::{Node, Tombstone};
use crate::model::operator::Operator;
use crate::model::rotation::Rotation;
use crate::model::runner::Runner;
use crate::model::secret::{ErasedKey, RetireHook, Secret, SharedSetting, SharedValue, ValueExpiry};
use crate::model::service::{RevokedGrants, Service};
use crate::model::task::Task;
use crate::model::team::Teams;
use crate::model::unconfirmed_copy::{SuspectMachine, Syncing, UnconfirmedCopy};
use crate::store::objects::Objects;

/// Secrets, their rotations and credentials, and the copies of their values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SecretData {
    pub(crate) all: Objects<SecretId, Secret>,
    /// The expiry dates of values, by secret and version number. A secret without any has no entry.
    pub(crate) value_expiries: BTreeMap<SecretId, BTreeMap<u32, ValueExpiry>>,
    /// Notes which versions repeat an earlier value, ignoring a byte order mark or a trailing newline (see `--trim`).
    /// Maps a secret and a version number to the fingerprint of the earlier version.
    pub(crate) same_values: BTreeMap<SecretId, BTreeMap<u32, [u8; 32]>>,

    pub(crate) rotations: Objects<RotationId, Rotation>,
    /// Rotations that destroy the previous version once they are done.
    pub(crate) erase_old: BTreeSet<RotationId>,
    /// The hours to which each secret's automatic rotation is limited; see [`crate::command::Command::SetRotateHours`].
    pub(crate) rotate_hours: BTreeMap<SecretId, String>,

    pub(crate) retire_hooks: BTreeMap<SecretId, RetireHook>,
    pub(crate) credentials: BTreeMap<CredentialKey, Credential>,
    /// The `--retire-after` of each secret that has set it, in milliseconds.
    pub(crate) retire_after: BTreeMap<SecretId, u64>,
    pub(crate) account_notes: BTreeMap<CredentialKey, AccountNotes>,
    /// The last check of each secret's database, if it has found a problem.
    pub(crate) database_checks: BTreeMap<SecretId, DatabaseCheck>,
    /// When each key was retired, by a fingerprint that is the same in all secrets.
    pub(crate) retired_keys: BTreeMap<[u8; 32], i64>,
    pub(crate) shared_values: BTreeMap<SecretId, BTreeSet<SharedValue>>,
    pub(crate) shared_settings: BTreeMap<SecretId, BTreeSet<SharedSetting>>,
    pub(crate) erased_keys: BTreeMap<SecretId, BTreeSet<ErasedKey>>,
    /// The removed secrets whose database accounts or keys have yet to be withdrawn, each with the time of its removal.
    ///
    /// Clients receive those credentials as part of the cluster object, since the secret no longer exists.
    pub(crate) removed_with_credentials: BTreeMap<SecretId, i64>,

    pub(crate) file_records: Objects<FileRecordKey, FileRecord>,
    /// Whether programs have read their files. Only files that the worker can watch have an entry.
    pub(crate) reads: BTreeMap<FileRecordKey, Reading>,
    /// The copies of secret values whose erasure no worker will confirm. Each also has a file record under the same
    /// key, which is kept as long as the copy is listed here.
    pub(crate) unconfirmed_copies: BTreeMap<FileRecordKey, UnconfirmedCopy>,
    /// The delivered values that programs may have in their memory. These also keep their file records.
    pub(crate) memory_copies: BTreeMap<FileRecordKey, MemoryCopy>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServiceData {
    pub(crate) all: Objects<ServiceId, Service>,
    pub(crate) tasks: Objects<TaskId, Task>,
    /// The secrets that each task is still copying into its Docker Swarm; see [`super::State::syncing`].
    pub(crate) syncing: BTreeMap<TaskId, Syncing>,
    /// See [`super::State::revoked_grants`]. A service without any has no entry.
    pub(crate) revoked_grants: BTreeMap<ServiceId, RevokedGrants>,
    /// Networks that users have created, by name.
    pub(crate) networks: BTreeMap<String, Network>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeData {
    pub(crate) all: Objects<NodeId, Node>,
    /// What each node has reported about itself, for placement constraints. The keys are names such as `platform.os`
    /// and `engine.labels.disk`.
    pub(crate) info: BTreeMap<NodeId, BTreeMap<String, String>>,
    /// For each runner (a short-lived worker), the operator whose token it joined with. An entry stays for some time
    /// after the runner is removed.
    pub(crate) runners: BTreeMap<NodeId, OperatorId>,
    /// Raft ids of former managers, which are never reused.
    pub(crate) retired_raft_ids: BTreeSet<u64>,
    /// The machines that may hold secret values although no file record says so, such as former managers. An entry
    /// stays after its node is removed.
    pub(crate) suspect_machines: BTreeMap<NodeId, SuspectMachine>,
}

/// Who may use the cluster, and who could in the past.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AccessData {
    pub(crate) operators: Objects<OperatorId, Operator>,
    pub(crate) teams: Teams,
    /// Whether operators who are not admins may run programs on manager nodes, if those programs would have access to
    /// the machine itself.
    pub(crate) operators_on_managers: bool,
    /// The token of each operator with the runner role, and the secrets that the token can fetch.
    pub(crate) runners: BTreeMap<OperatorId, Runner>,
    /// Extra CA certificates for verifying the identity of an operator's CI jobs; see
    /// [`crate::command::Command::SetIssuerCa`].
    pub(crate) issuer_cas: BTreeMap<OperatorId, String>,
    /// When the cluster stopped allowing runners; `None` if it allows them.
    pub(crate) runners_refused_since_ms: Option<i64>,
    /// Removed nodes and operators, by id.
    pub(crate) removed: BTreeMap<String, Tombstone>,
    pub(crate) history: AccessHistory,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MonitoringData {
    /// Findings and the receivers of their alerts, with the backups and audit forwarders that are watched.
    pub(crate) alerts: Monitoring,
    /// The newest audit records, oldest first.
    pub(crate) audit: AuditRecords,
    /// The number of audit records ever written.
    pub(crate) audit_length: u64,
    /// The hash of the newest audit record, or zeros if there is none yet.
    pub(crate) audit_head: [u8; 32],
    pub(crate) earlier_changes: AuditArchive,
    /// How many API requests have been denied.
    pub(crate) refusals: u64,
}
