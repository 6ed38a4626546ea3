//! Defines every command that can change the state. Any random value or time that a command needs is part of the
//! command, so that all managers get the same result.

mod credential;
mod encoding;
mod group;
mod monitoring;
mod team;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::credential::{CredentialChange, Statements, StepResult};
pub use self::encoding::{decode_proposal, encode_proposal};
pub use self::monitoring::{FindingChanges, MonitoringChange};
pub use self::team::TeamChange;
use crate::model::cluster::{Cluster, JoinToken};
use crate::model::file_record::{FileRecordKey, FileRecordState, Reading};
use crate::model::ids::{NodeId, OperatorId, RotationId, SecretId, ServiceId, TaskId, VersionId};
use crate::model::keys::{EncryptedUnlockKey, ManagerKeys};
use crate::model::node::{Availability, Certificate, Node, NodeState, Role};
use crate::model::operator::Operator;
use crate::model::rotation::{RotationCause, RotationPhase, RotationProgress, RotationSteer};
use crate::model::runner::Runner;
use crate::model::secret::{EncryptedValue, Schedule, Template, ValueExpiry};
use crate::model::service::{ServiceSpec, UpdateState};
use crate::model::task::{SecretFile, TaskState};
use crate::model::unconfirmed_copy::{Closure, SecretValues, SwarmCopy, Syncing};

/// One proposed change as stored in the log. Raft assigns its index when it is applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The leader's time, in Unix milliseconds. Only [`Command::SetTimeBack`] moves the state's time back.
    pub at_ms: i64,
    pub actor: Actor,
    pub command: Command,
}

/// Who made the API request that led to a command, as authenticated by the manager that received the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// The caller's role and name for the audit log, such as `admin:root`, `viewer:ada` or `worker:<node id>`. It is
    /// `system` for changes that the cluster makes on its own.
    pub name: String,
    /// Where the request came from: `local` or a network address.
    pub from: String,
}

/// A change of the state. Commands are encoded by their position, so a variant never moves or changes its meaning, and
/// new variants go at the end. A command of a newer format is proposed only once every manager supports that format.
///
/// A field named `expected` holds the `version_index` that the caller has seen. If the object has changed since, the
/// command is refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Creates the cluster. Always the first command.
    Bootstrap { cluster: Cluster, nodes: Vec<Node> },
    /// Creates a secret with its first version.
    CreateSecret(CreateSecret),
    /// Adds a version, makes it current and starts a rotation.
    RotateSecret(RotateSecret),
    /// Deletes a version's value and orders the erasure of its files. Without a version, revokes all of them and also
    /// removes the secret's grants.
    RevokeSecret { secret: SecretId, version: Option<u32>, expected: Option<u64> },
    /// Removes a secret that no service uses.
    RemoveSecret { secret: SecretId },
    /// Creates a service. The reconcile loop creates its tasks.
    CreateService { id: ServiceId, spec: ServiceSpec },
    /// Replaces the spec of a service.
    UpdateService { id: ServiceId, spec: ServiceSpec, expected: Option<u64> },
    /// Removes a service, and shuts down its tasks.
    RemoveService { id: ServiceId },
    /// Creates tasks. Proposed by the leader's reconcile loop.
    CreateTasks { tasks: Vec<NewTask> },
    /// Changes whether tasks should run, which secret files they get or which node they are on, or removes finished
    /// tasks. Proposed by the leader's reconcile loop.
    ChangeTasks { changes: Vec<TaskChange> },
    /// A worker's report about its tasks and files. The worker is identified by its certificate. If `inventory` is set,
    /// the receipts list every file that the worker has.
    Report { node: NodeId, tasks: Vec<TaskReport>, receipts: Vec<Receipt>, inventory: bool },
    /// Records whether the leader can reach a node.
    SetNodeState { node: NodeId, state: NodeState, message: String },
    /// Sets whether a node is active, paused or drained.
    SetAvailability { node: NodeId, availability: Availability },
    /// Records the certificate that a node has received.
    SetCertificate { node: NodeId, certificate: Certificate },
    /// Records the progress of a rotation. Proposed by the leader's reconcile loop.
    AdvanceRotation { rotation: RotationId, phase: RotationPhase, progress: Vec<RotationProgress>, message: String },
    /// Records a denied API request in the audit log.
    NoteRefusal { method: String, reason: String },
    /// Lets a node join the cluster with a join token.
    ///
    /// If the cluster already knows the node's public key, the node rejoins under its old id, which does not count as a
    /// use of the token. Its hostname, address, version, certificate and `runs_tasks` are updated. Everything else
    /// stays the same, including its Raft id.
    AdmitNode { node: Node, token_digest: [u8; 32] },
    /// Replaces the join token of a role.
    RotateToken { role: Role, token: JoinToken },
    /// Changes the cluster's settings.
    UpdateCluster(UpdateCluster),
    /// Replaces the cluster's root CA and both join tokens. The old root's private key is deleted, but its certificate
    /// stays trusted until `RetireRoot`.
    RotateRoot(RotateRoot),
    /// Stops trusting a root CA that has been replaced. Refused while a node or an operator has a valid certificate
    /// from that root.
    RetireRoot { fingerprint: String },
    /// Starts to promote or demote a node. For a promotion, `raft_id` must be a Raft id that was never used. For a
    /// demotion, it is 0.
    SetDesiredRole { node: NodeId, role: Role, raft_id: u64 },
    /// Completes a promotion or demotion, once Raft's membership matches the desired role.
    SetRole { node: NodeId, role: Role, certificate: Option<Certificate> },
    /// Records the address at which other nodes reach a manager.
    SetNodeAddress { node: NodeId, address: String },
    /// Replaces all labels of a node.
    SetLabels { node: NodeId, labels: BTreeMap<String, String> },
    /// Removes a worker that is down. With `force`, removes a node in any state.
    RemoveNode { node: NodeId, force: bool },
    /// Makes `node` the only manager after the quorum was lost, and removes the other managers. A known node keeps its
    /// labels and availability. An unknown one (a restore on a new machine) is added as given here.
    ForceNewCluster { node: Node },
    /// Adds an operator with the certificate that was issued to it.
    AddOperator { operator: Operator },
    /// Removes an operator, whose certificate is refused from then on.
    RemoveOperator { id: OperatorId },
    /// Changes a secret's policy and labels.
    UpdateSecret(UpdateSecret),
    /// Updates the hostname and version that a node reports when it registers.
    DescribeNode {
        node: NodeId,
        hostname: String,
        /// The version of wardroom that the node runs.
        version: String,
    },
    /// Turns autolock on or off, or replaces the unlock key.
    ///
    /// `unlock_key` is required to turn autolock on. If autolock is on already, passing a key rotates the unlock key.
    /// The managers' disks switch to a new key only after `ConfirmUnlockKey`.
    SetLock {
        autolock: bool,
        unlock_key: Option<NewUnlockKey>,
        /// The cluster's `version_index` as the caller last saw it. The command is refused if it has changed since.
        expected: Option<u64>,
    },
    /// Orders every manager to switch to a new data-encryption key (DEK) for its disk, and to destroy the old one.
    OrderDek,
    /// Revokes like [`Command::RevokeSecret`], and also makes the value unreadable in old log entries and snapshots, by
    /// ordering every manager to replace the key that encrypts its disk (DEK).
    ///
    /// If the value is revoked already, only the DEKs are replaced.
    ShredSecret { secret: SecretId, version: Option<u32>, expected: Option<u64> },
    /// Records a manager's report of which unlock key and data-encryption key protect its disk.
    RecordKeys { node: NodeId, keys: ManagerKeys },
    /// Records an action in the audit log that changes nothing else: an unlock key, a join token or a backup was
    /// read, a manager was locked or unlocked, or text was searched for values.
    NoteAccess {
        /// The action in the audit record, such as `unlock-key.read`, `join-token.read`, `backup.read`, `swarm.unlock`,
        /// `swarm.lock` or `secret.scan`.
        action: String,
        object: String,
        detail: String,
    },
    /// Confirms that an operator has stored the current unlock key safely. The managers then switch their disks to that
    /// key, and replace their DEKs.
    ConfirmUnlockKey { epoch: u32 },
    /// Restores the previous spec. As in Docker, the current spec becomes the previous one.
    RollbackService { id: ServiceId, expected: Option<u64> },
    /// Updates several services, all of them or none.
    UpdateServices { updates: Vec<ServiceUpdate> },
    /// Records the progress of an update or a rollback. [`UpdateState::RollbackStarted`] rolls a failed update back and
    /// restores the previous spec.
    AdvanceUpdate { service: ServiceId, state: UpdateState, message: String },
    /// Pauses, resumes or cancels a rotation.
    SteerRotation { rotation: RotationId, steer: RotationSteer },
    /// Destroys superseded and failed versions. Refused if one of them is still needed.
    DestroyVersions { secret: SecretId, versions: Vec<u32>, why: String },
    /// Changes how long old versions are kept and how new ones are created.
    UpdateRetention(UpdateRetention),
    /// Records why a scheduled rotation could not start.
    NoteScheduleFailure { secret: SecretId, reason: String },
    /// Sets whether the cluster refuses to pass secrets in environment variables.
    SetPolicy { refuse_env: bool },
    /// A placeholder for a command that no longer exists. Commands are encoded by their position in this enum, so
    /// removing the variant would change the encoding of all later ones.
    Vacant(Never),

    // The commands from here on belong to format 4.
    /// Upgrades the cluster to a newer format of commands and states, once every manager supports that format.
    RaiseFormat { format: u8 },
    /// Like [`Command::Report`], but also says which secret files the tasks' programs have read.
    ReportWithReads {
        node: NodeId,
        tasks: Vec<TaskReport>,
        receipts: Vec<Receipt>,
        reads: Vec<ReadReceipt>,
        inventory: bool,
    },
    /// Applies several changes of one request in order, all of them or none.
    All(#[serde(deserialize_with = "crate::command::group::deserialize")] Vec<Command>),
    /// Makes the given rotation destroy the secret's previous version as soon as the rotation is done.
    EraseOld { rotation: RotationId },
    /// Replaces what a node has reported about its OS, architecture and Docker engine, for placement constraints.
    SetNodeInfo { node: NodeId, info: BTreeMap<String, String> },

    // The commands from here on belong to format 5.
    /// Sets the state's time back to that of the proposal, after a wrong clock has moved it ahead. Timeouts that
    /// started in the future start again now.
    SetTimeBack,
    /// Creates a Docker network that belongs to no stack, so that services of several stacks can share it.
    CreateNetwork {
        name: String,
        /// See [`crate::model::network::Network::settings`].
        settings: Vec<u8>,
    },
    /// Removes a network that no service uses.
    RemoveNetwork { name: String },
    /// Sets whether operators who are not admins may run programs on manager nodes, if those programs would have access
    /// to the machine itself.
    AllowOperatorsOnManagers { allowed: bool },
    /// Confirms, after a restore, that the original cluster no longer runs. This cluster may then make changes in other
    /// systems again, such as setting database passwords.
    ConfirmOldClusterGone,
    /// Adds an operator with the runner role, whose token lets short-lived workers such as CI jobs join with
    /// [`Command::AdmitNode`]. Replaces an operator of the same name and role whose token has expired.
    AddRunner { operator: Operator, runner: Runner },
    /// Sets whether runners (short-lived workers such as CI jobs) may join the cluster. Turning this off also ends the
    /// access of the runners that have already joined.
    AllowRunners { allowed: bool },

    // The commands from here on belong to format 6.
    /// Stops tracking these unconfirmed copies of secret values, because they were erased or an admin accepts that they
    /// may still exist.
    CloseCopies { copies: Vec<FileRecordKey>, closure: Closure },
    /// Sets extra CA certificates, in PEM format, for an operator whose CI jobs must prove their identity. Managers
    /// trust them when they download the signing keys of the CI system.
    SetIssuerCa { operator: OperatorId, pem: String },
    /// Sets or clears the expiry date of a version's value.
    SetValueExpiry { secret: SecretId, version: VersionId, expiry: Option<ValueExpiry> },
    /// Changes the monitoring data: detected problems, the receivers of alerts, and the records of backups.
    Monitoring(MonitoringChange),
    /// Changes teams, their members, or the roles of Unix users.
    Team(TeamChange),

    // The commands from here on belong to format 7.
    /// Records that an admin accepts that these machines may still hold `values`, or any value at all if `values` is
    /// `None`.
    WriteOffMachines { nodes: Vec<NodeId>, values: Option<SecretValues>, reason: String },
    /// Like `ReportWithReads`, but also lists the values that the worker's sync tasks have found in their Docker
    /// Swarms.
    ReportWithSwarms {
        node: NodeId,
        tasks: Vec<TaskReport>,
        receipts: Vec<Receipt>,
        reads: Vec<ReadReceipt>,
        inventory: bool,
        swarms: Vec<SwarmReport>,
    },
    /// Sets or removes a secret's retire hook, the program that revokes old values at their provider. In format 7, this
    /// command also records the start and the end of each run of the hook.
    Retire { secret: SecretId, change: RetireChange },

    // The commands from here on belong to format 8.
    /// Moves a database account, or a key with a retire hook, through its life cycle.
    Credential(CredentialChange),
    /// Limits the automatic rotation of a secret that has reached its maximum age to certain hours. `hours` is the text
    /// that the operator wrote, and `None` allows any time.
    SetRotateHours { secret: SecretId, hours: Option<String> },
    /// Like [`Self::ReportWithSwarms`], but also lists the secrets that each task is still copying into its Docker
    /// Swarm.
    ReportWithSyncing {
        node: NodeId,
        tasks: Vec<TaskReport>,
        receipts: Vec<Receipt>,
        reads: Vec<ReadReceipt>,
        inventory: bool,
        swarms: Vec<SwarmReport>,
        syncing: BTreeMap<TaskId, Syncing>,
    },

    // The commands from here on belong to format 9.
    /// Like [`Self::ReportWithSyncing`], but also says which values programs may have in their memory.
    ReportWithMemory {
        node: NodeId,
        tasks: Vec<TaskReport>,
        receipts: Vec<Receipt>,
        reads: Vec<ReadReceipt>,
        inventory: bool,
        swarms: Vec<SwarmReport>,
        syncing: BTreeMap<TaskId, Syncing>,
        memory: Vec<MemoryReceipt>,
    },
    /// Records that a machine has a certificate of this cluster, although a restore has lost the record of its node.
    NoteUnknownNode { node: NodeId, hostname: String },
    /// Records that a machine whose node a restore has lost or removed is erasing its data, in order to leave.
    NoteUnknownNodeLeft { node: NodeId },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetireChange {
    /// Sets the name of the retire hook, and forgets its earlier failures. `None` removes the hook, and gives up on the
    /// old values that it has not revoked yet.
    SetHook(Option<String>),
    /// The leader is about to run the hook that revokes this version's value at its provider. Refused while anything
    /// may use the value.
    Begin { version: u32 },
    /// The hook that revokes this version's value at its provider has exited. If it succeeded, the value is destroyed.
    End { version: u32, error: Option<String> },
}

/// The values that a task of the swarm executor has found in its Docker Swarm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmReport {
    pub task: TaskId,
    pub swarm_id: String,
    /// Where each secret value is in the Docker Swarm, by secret and version number.
    pub copies: BTreeMap<(SecretId, u32), SwarmCopy>,
    /// Whether `copies` is complete. If so, a value that is not listed is neither in the Swarm nor being written to it.
    pub is_complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateSecret {
    pub id: SecretId,
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub max_age_ms: u64,
    pub template: Template,
    pub schedule: Option<Schedule>,
    pub version: NewVersion,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateSecret {
    pub secret: SecretId,
    pub version: NewVersion,
    pub rotation: RotationId,
    pub cause: RotationCause,
    pub expected: Option<u64>,
}

/// New settings for the cluster. A field that is `None` leaves its setting unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateCluster {
    pub certificate_lifetime_ms: Option<u64>,
    pub heartbeat_ms: Option<u64>,
    pub task_history: Option<u32>,
    pub snapshot_every: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateRoot {
    /// The new root certificate in PEM format.
    pub root_certificate: String,
    pub root_fingerprint: String,
    pub root_key_id: String,
    pub root_not_after_ms: i64,
    pub encrypted_root_key: Vec<u8>,
    /// A certificate for the new root's key, signed by the old root, in PEM format.
    pub cross_signed: String,
    pub worker_token: JoinToken,
    pub manager_token: JoinToken,
    /// The cluster's `version_index` as the caller last saw it. The command is refused if it has changed since.
    pub expected: Option<u64>,
}

/// New labels and policy settings for a secret. A field that is `None` leaves its setting unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateSecret {
    pub secret: SecretId,
    pub labels: Option<BTreeMap<String, String>>,
    pub max_age_ms: Option<u64>,
    pub keep_versions: Option<u32>,
    pub lease_ms: Option<u64>,
    pub expected: Option<u64>,
}

/// New settings for how long a secret keeps old versions and how it gets new ones. A field that is `None` leaves its
/// setting unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateRetention {
    pub secret: SecretId,
    pub keep_ms: Option<u64>,
    /// The new schedule. `None` leaves the schedule unchanged, and `Some(None)` removes it.
    pub schedule: Option<Option<Schedule>>,
    pub expected: Option<u64>,
}

/// A type that has no values, so that an enum variant that contains it cannot be constructed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Never {}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceUpdate {
    pub id: ServiceId,
    pub spec: ServiceSpec,
    pub expected: Option<u64>,
}

/// A new unlock key, already encrypted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewUnlockKey {
    /// The sequence number of the new key, which must be one more than that of the current key.
    pub epoch: u32,
    /// Four bytes that identify the key without revealing it.
    pub check: [u8; 4],
    pub encrypted: EncryptedUnlockKey,
}

/// A new version. The proposer has already encrypted the value and chosen the id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewVersion {
    pub id: VersionId,
    pub size: u32,
    pub encrypted: EncryptedValue,
    pub receipt_digest: [u8; 32],
    pub fingerprint: [u8; 32],
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTask {
    pub id: TaskId,
    pub service: ServiceId,
    pub slot: u32,
    pub generation: u64,
    pub node: Option<NodeId>,
    pub files: Vec<SecretFile>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TaskChange {
    /// Changes the state that the task should have.
    Desire { task: TaskId, desired: TaskState },
    /// Places the task on a node.
    Place { task: TaskId, node: NodeId },
    /// Replaces the task's files.
    Files { task: TaskId, files: Vec<SecretFile> },
    /// Marks the task as orphaned: its node is gone, so no worker will report on it again.
    Orphan { task: TaskId, message: String },
    /// Removes a finished task once none of its secret files may still exist on its worker.
    Reap { task: TaskId },
    /// Records why a task has no node yet.
    Wait { task: TaskId, message: String },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    pub task: TaskId,
    pub state: TaskState,
    pub message: String,
    pub error: String,
    pub exit_code: i32,
    pub pid: u32,
    pub secrets_dir: String,
    pub health: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub task: TaskId,
    pub secret: SecretId,
    pub version: u32,
    pub target: String,
    pub state: FileRecordState,
    /// For a `Present` file, the HMAC-SHA256 of the bytes that the worker has read back from it.
    pub digest: Option<[u8; 32]>,
    pub message: String,
}

/// A worker's report about whether a program has read one file. `reading` is `None` if the worker can no longer tell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadReceipt {
    pub task: TaskId,
    pub secret: SecretId,
    pub version: u32,
    pub target: String,
    pub reading: Option<Reading>,
}

/// A worker's report about whether programs may have the value of one file in their memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryReceipt {
    pub task: TaskId,
    pub secret: SecretId,
    pub version: u32,
    pub target: String,
    /// Whether the worker has proof that no program has the value.
    pub is_released: bool,
    pub outlives_task: bool,
    pub outlives_boot: bool,
    pub programs: Vec<String>,
}
