//! Defines every command that can change the state. Random values and times are part of the command.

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

/// The caller, as identified by the manager that took the call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    /// `admin:root`, `viewer:ada`, `worker:<node id>`, `system`.
    pub name: String,
    /// `local` or an address.
    pub from: String,
}

/// A change of the state. Commands are encoded by their position, so a variant never moves or changes its meaning, and
/// new variants go at the end.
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
    /// Changes desired states, files or placement, or removes finished tasks. Proposed by the leader's reconcile loop.
    ChangeTasks { changes: Vec<TaskChange> },
    /// A worker's report about its tasks and files. The worker is identified by its certificate.
    Report { node: NodeId, tasks: Vec<TaskReport>, receipts: Vec<Receipt>, inventory: bool },
    /// Records whether the leader can reach a node.
    SetNodeState { node: NodeId, state: NodeState, message: String },
    /// Sets whether a node is active, paused or drained.
    SetAvailability { node: NodeId, availability: Availability },
    /// Records the certificate that a node has received.
    SetCertificate { node: NodeId, certificate: Certificate },
    /// Records the progress of a rotation. Proposed by the leader's reconcile loop.
    AdvanceRotation { rotation: RotationId, phase: RotationPhase, progress: Vec<RotationProgress>, message: String },
    /// Records a refused call in the audit log.
    NoteRefusal { method: String, reason: String },
    /// Admits a node with a join token. A node whose key is known rejoins under its old id. It then updates its
    /// hostname, address, version, certificate and `runs_tasks`, keeps everything else including its Raft id, and does
    /// not count as a use of the token.
    AdmitNode { node: Node, token_digest: [u8; 32] },
    /// Replaces the join token of a role.
    RotateToken { role: Role, token: JoinToken },
    /// Changes the cluster's settings.
    UpdateCluster(UpdateCluster),
    /// Replaces the root. The old root retires, and its key is deleted.
    RotateRoot(RotateRoot),
    /// Stops trusting an old root, once none of its certificates is valid any more.
    RetireRoot { fingerprint: String },
    /// Changes the role that a node should have. A promotion needs a Raft id that was never used; a demotion has 0.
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
        /// The version of the node's program.
        version: String,
    },
    /// Turns autolock on or off, or replaces the unlock key. Turning it on needs a new key, and so does a rotation
    /// while it is on. Disks change only after the new key is confirmed.
    SetLock {
        autolock: bool,
        unlock_key: Option<NewUnlockKey>,
        /// The cluster's `version_index`.
        expected: Option<u64>,
    },
    /// Orders every manager to switch to a new DEK and to destroy the previous one.
    OrderDek,
    /// Revokes like [`Command::RevokeSecret`], and orders new DEKs so that the value is unreadable in every old record.
    /// For a revoked value, only orders the DEKs.
    ShredSecret { secret: SecretId, version: Option<u32>, expected: Option<u64> },
    /// Records one manager's keys, as that manager reported them.
    RecordKeys { node: NodeId, keys: ManagerKeys },
    /// Records an action in the audit log that changes nothing else: an unlock key, a join token or a backup was
    /// read, a manager was locked or unlocked, or text was searched for values.
    NoteAccess {
        /// `unlock-key.read`, `join-token.read`, `backup.read`, `swarm.unlock`, `swarm.lock`, `secret.scan`.
        action: String,
        object: String,
        detail: String,
    },
    /// Confirms that an operator has stored the current unlock key safely. From then on the managers' disks need it.
    /// Orders a new DEK.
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
    /// Occupies the position of a removed command, because commands are encoded by their position.
    Vacant(Never),
    /// The commands from here on belong to format 4. They are proposed only once every manager supports it.
    ///
    /// Raises the format of commands and states, once every manager supports it.
    RaiseFormat { format: u8 },
    /// Like [`Command::Report`], with the reads that the worker has observed.
    ReportWithReads {
        node: NodeId,
        tasks: Vec<TaskReport>,
        receipts: Vec<Receipt>,
        reads: Vec<ReadReceipt>,
        inventory: bool,
    },
    /// Applies several changes of one request in order, all of them or none.
    All(#[serde(deserialize_with = "crate::command::group::deserialize")] Vec<Command>),
    /// Destroys the previous version once that rotation is done.
    EraseOld { rotation: RotationId },
    /// Replaces the data that a node's agent reports about its platform and engine.
    SetNodeInfo { node: NodeId, info: BTreeMap<String, String> },
    /// The commands from here on belong to format 5. They are proposed only once every manager supports it.
    ///
    /// Sets the state's time back to that of the proposal, after a wrong clock has moved it ahead. Timeouts that
    /// started in the future start again now.
    SetTimeBack,
    /// Creates a network for the services of several stacks.
    CreateNetwork {
        name: String,
        /// See [`crate::model::network::Network::settings`].
        settings: Vec<u8>,
    },
    /// Removes a network that no service uses.
    RemoveNetwork { name: String },
    /// Sets whether operators who are not admins may run programs with access to the machine on managers.
    AllowOperatorsOnManagers { allowed: bool },
    /// Confirms that the cluster from before a restore no longer runs, so that sources and hooks may make changes at
    /// other systems again.
    ConfirmOldClusterGone,
    /// Adds an operator with the role runner, and replaces a runner of that name whose token has expired. The token
    /// then admits workers with [`Command::AdmitNode`].
    AddRunner { operator: Operator, runner: Runner },
    /// Sets whether the cluster allows runners. If it does not, running ones lose their access.
    AllowRunners { allowed: bool },
    /// The commands from here on belong to format 6. They are proposed only once every manager supports it.
    ///
    /// Closes the records of copies whose erasure no worker will confirm.
    CloseCopies { copies: Vec<FileRecordKey>, closure: Closure },
    /// Sets the extra CA certificates, in PEM format, that managers trust when they fetch the keys of a runner's
    /// identity issuer.
    SetIssuerCa { operator: OperatorId, pem: String },
    /// Sets or clears the expiry date of a version's value.
    SetValueExpiry { secret: SecretId, version: VersionId, expiry: Option<ValueExpiry> },
    /// Changes the record of findings, alerts and backups.
    Monitoring(MonitoringChange),
    /// Changes teams, their members, or the roles of Unix users.
    Team(TeamChange),
    /// The commands from here on belong to format 7. They are proposed only once every manager supports it.
    ///
    /// Writes off these suspect machines for the given values, or entirely if `values` is `None`.
    WriteOffMachines { nodes: Vec<NodeId>, values: Option<SecretValues>, reason: String },
    /// A worker's report, with what its tasks of the swarm executor have found in their Docker Swarms.
    ReportWithSwarms {
        node: NodeId,
        tasks: Vec<TaskReport>,
        receipts: Vec<Receipt>,
        reads: Vec<ReadReceipt>,
        inventory: bool,
        swarms: Vec<SwarmReport>,
    },
    /// Sets the retire hook of a secret. In format 7, also records a run of it.
    Retire { secret: SecretId, change: RetireChange },
    /// The commands from here on belong to format 8. They are proposed only once every manager supports it.
    ///
    /// Moves a database account, or a key with a retire hook, through its life cycle.
    Credential(CredentialChange),
    /// Limits rotations by age to these hours, as an operator has written them. `None` allows any time.
    SetRotateHours { secret: SecretId, hours: Option<String> },
    /// [`Self::ReportWithSwarms`], with the secrets that each task is still syncing.
    ReportWithSyncing {
        node: NodeId,
        tasks: Vec<TaskReport>,
        receipts: Vec<Receipt>,
        reads: Vec<ReadReceipt>,
        inventory: bool,
        swarms: Vec<SwarmReport>,
        syncing: BTreeMap<TaskId, Syncing>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetireChange {
    /// Sets the hook and clears its failures. `None` removes the hook, and gives up on the values that it has not
    /// retired.
    SetHook(Option<String>),
    /// The leader is about to run the hook. Refused while anything may use the value.
    Begin { version: u32 },
    /// The hook has ended. Without an error, the value is destroyed.
    End { version: u32, error: Option<String> },
}

/// The values that a task of the swarm executor has found in its Docker Swarm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SwarmReport {
    pub task: TaskId,
    pub swarm_id: String,
    /// The copies in the Swarm, by secret and version.
    pub copies: BTreeMap<(SecretId, u32), SwarmCopy>,
    /// Whether the list is complete, so that a value that is not listed is neither in the Swarm nor being written to
    /// it.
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

/// `None` leaves a setting unchanged.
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
    /// The cluster's `version_index`.
    pub expected: Option<u64>,
}

/// `None` leaves a field unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateSecret {
    pub secret: SecretId,
    pub labels: Option<BTreeMap<String, String>>,
    pub max_age_ms: Option<u64>,
    pub keep_versions: Option<u32>,
    pub lease_ms: Option<u64>,
    pub expected: Option<u64>,
}

/// `None` leaves a field unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateRetention {
    pub secret: SecretId,
    pub keep_ms: Option<u64>,
    /// `Some(None)` removes the schedule.
    pub schedule: Option<Option<Schedule>>,
    pub expected: Option<u64>,
}

/// A type without values.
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
    /// The epoch after the current one.
    pub epoch: u32,
    /// First bytes of a check value of the key.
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
    /// Marks the task's node as gone, so that no worker will report on the task.
    Orphan { task: TaskId, message: String },
    /// Removes a finished task whose erasures are all confirmed.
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
