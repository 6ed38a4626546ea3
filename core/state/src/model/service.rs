//! Defines services: what they run, how they are updated, and their grants.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::constraint::Constraint;
use crate::model::ids::{SecretId, ServiceId};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub id: ServiceId,
    pub spec: ServiceSpec,
    /// The spec from before the last update, which a rollback restores. While an update is unfinished, the secrets that
    /// this spec uses cannot be removed.
    pub previous: Option<ServiceSpec>,
    /// Counts the changes of `spec.run`, starting at 1. A task that has a lower generation than its service runs an
    /// outdated spec.
    pub generation: u64,
    /// Earlier values of `spec.run`, by generation. Each is kept as long as a task of that generation exists.
    pub earlier_run_specs: BTreeMap<u64, RunSpec>,
    /// The state of the last update or rollback; `None` before the first.
    pub update_status: Option<UpdateStatus>,
    pub created_at_ms: i64,
    pub updated_at_ms: i64,
    pub version_index: u64,
}

impl Service {
    /// Returns the run spec that the service had in the given generation. Returns `None` if that spec was deleted
    /// because no task uses it any more.
    pub fn run_spec_of(&self, generation: u64) -> Option<&RunSpec> {
        if generation == self.generation { Some(&self.spec.run) } else { self.earlier_run_specs.get(&generation) }
    }

    /// The grants of the spec that a rollback would restore. Empty if there is no such spec.
    pub(crate) fn previous_grants(&self) -> &[Grant] {
        match &self.previous {
            Some(previous) => &previous.grants,
            None => &[],
        }
    }

    /// Whether an update or a rollback is running or paused, so that the previous spec may still be needed.
    pub(crate) fn has_unfinished_update(&self) -> bool {
        self.update_status.as_ref().is_some_and(|status| !status.state.is_finished())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceSpec {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub run: RunSpec,
    pub mode: Mode,
    /// The secrets that the service's tasks get as files. They are sorted by target (file name), so that equal specs
    /// have equal encodings.
    pub grants: Vec<Grant>,
    /// A node must satisfy all of these to run a task of the service.
    pub constraints: Vec<Constraint>,
    /// The maximum number of the service's tasks on one node; 0 means any number.
    pub max_per_node: u32,
    pub restart: RestartPolicy,
    pub update: RollSettings,
    pub rollback: RollSettings,
    /// Whether the service runs only once, and is removed when its task has ended. `wardroom run` creates such
    /// services.
    pub one_off: bool,
}

impl ServiceSpec {
    pub(crate) fn grants_secret(&self, secret: &SecretId) -> bool {
        self.grants.iter().any(|grant| grant.secret == *secret)
    }

    pub(crate) fn pins_version(&self, secret: &SecretId, version: u32) -> bool {
        self.grants.iter().any(|grant| grant.secret == *secret && grant.pinned == Some(version))
    }
}

impl Default for ServiceSpec {
    fn default() -> Self {
        Self {
            name: String::new(),
            labels: BTreeMap::new(),
            run: RunSpec::default(),
            mode: Mode::Replicated(1),
            grants: Vec::new(),
            constraints: Vec::new(),
            max_per_node: 0,
            restart: RestartPolicy::default(),
            update: RollSettings::default(),
            rollback: RollSettings::default(),
            one_off: false,
        }
    }
}

/// The signals that a service can ask to receive when one of its secrets changes.
pub const SIGNALS: [&str; 9] =
    ["SIGHUP", "SIGINT", "SIGQUIT", "SIGUSR1", "SIGUSR2", "SIGTERM", "SIGCONT", "SIGWINCH", "SIGALRM"];

/// The part of a service's spec that says what each task runs. Any change to it replaces the service's tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunSpec {
    pub executor: Executor,
    /// The image of a container.
    pub image: String,
    /// The entrypoint of a container. If it is empty, the image's entrypoint is used.
    pub entrypoint: Vec<String>,
    /// The program and arguments of a process, or the arguments of a container. Empty for [`Executor::Files`].
    pub command: Vec<String>,
    /// Environment variables as `NAME=value`, in the user's order. They are not encrypted, so they must not hold
    /// secrets.
    pub env: Vec<String>,
    /// `user`, `uid`, `user:group` or `uid:gid`. If it is empty, the image's user or the worker's own is used.
    pub user: String,
    /// Supplementary groups, by name or number.
    pub groups: Vec<String>,
    /// The working directory. If it is empty, the image's directory or `/` is used.
    pub dir: String,
    /// The hostname of a container. If it is empty, the engine chooses one.
    pub hostname: String,
    /// Whether to run an init process inside the container.
    pub init: bool,
    /// Whether the container's root file system is read-only.
    pub read_only: bool,
    /// The names of the networks to connect to. If there are none, the engine's default network is used.
    pub networks: Vec<String>,
    pub mounts: Vec<Mount>,
    /// Ports published on the node that runs the container.
    pub ports: Vec<Port>,
    pub container_labels: BTreeMap<String, String>,
    /// The name of the signal that stops the task. If it is empty, the image's signal or SIGTERM is used.
    pub stop_signal: String,
    /// The time between the stop signal and SIGKILL. The default is ten seconds.
    pub stop_grace_ms: Option<u64>,
    pub health: Option<HealthCheck>,
    /// How to tell programs on the host that the secret files have changed. Only for [`Executor::Files`], whose tasks
    /// run no program of their own.
    pub reload: Option<Reload>,
    /// `service update --force` increases this number, which replaces the tasks although nothing else has changed.
    pub force: u64,
}

/// A part of a [`RunSpec`] into which people put passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting<'a> {
    Variable(&'a str),
    Command,
    HealthCheck,
}

impl std::fmt::Display for Setting<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Variable(name) => write!(f, "the variable {name}"),
            Self::Command => f.write_str("the command"),
            Self::HealthCheck => f.write_str("the health check"),
        }
    }
}

impl RunSpec {
    /// Each variable and argument, with the setting that it belongs to.
    pub fn texts(&self) -> impl Iterator<Item = (Setting<'_>, &String)> {
        let variables =
            self.env.iter().map(|text| (Setting::Variable(text.split('=').next().unwrap_or_default()), text));
        let reload = if let Some(Reload::Command(words)) = &self.reload { words.as_slice() } else { &[] };
        let commands = self.entrypoint.iter().chain(&self.command).chain(reload).map(|text| (Setting::Command, text));
        let checks = self.health.iter().flat_map(|health| &health.test).map(|text| (Setting::HealthCheck, text));
        variables.chain(commands).chain(checks)
    }

    pub fn setting_with(&self, text: &str) -> Option<Setting<'_>> {
        self.texts().find_map(|(setting, own)| (own == text).then_some(setting))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Executor {
    #[default]
    Process,
    Files,
    Container,
    /// A container with additional options, for which `RunSpec` has no fields. This crate only stores and compares the
    /// encoded options; workers decode them.
    ContainerWith(Vec<u8>),
    /// The task runs no program, but copies its files into a Docker Swarm as Docker secrets and configs, and keeps them
    /// up to date.
    Swarm {
        /// Whether the task also manages secrets and configs that already exist in the Swarm.
        take_over: bool,
    },
}

impl Executor {
    /// The name of the executor in messages and audit records.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Process => "process",
            Self::Files => "files",
            Self::Swarm { .. } => "swarm",
            Self::Container | Self::ContainerWith(_) => "container",
        }
    }

    pub fn is_swarm(&self) -> bool {
        matches!(self, Self::Swarm { .. })
    }

    pub fn is_container(&self) -> bool {
        matches!(self, Self::Container | Self::ContainerWith(_))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    pub kind: MountKind,
    /// Path on the node, or a volume's name; empty for [`MountKind::Tmpfs`].
    pub source: String,
    /// Absolute path inside the container.
    pub target: String,
    pub read_only: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountKind {
    Bind,
    Volume,
    Tmpfs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// Port on the node; 0: the engine chooses.
    pub published: u16,
    /// Port inside the container.
    pub target: u16,
    pub protocol: Protocol,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    Tcp,
    Udp,
    Sctp,
}

/// How to check a task's health. The task is `Starting` until the first success, and fails after `retries` failures in
/// a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthCheck {
    /// `["CMD", program, args...]`, `["CMD-SHELL", line]`, or `["NONE"]`, which also disables the image's check. If it
    /// is empty, the image's check is used.
    pub test: Vec<String>,
    /// The time between two checks; 0 means 30 seconds.
    pub interval_ms: u64,
    /// How long one check may take; 0 means 30 seconds.
    pub timeout_ms: u64,
    /// Failures do not count for this long after the task has started.
    pub start_period_ms: u64,
    /// How many checks must fail in a row; 0 means three.
    pub retries: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reload {
    /// Sends `signal` to the process whose id is in the file at `path`.
    Pidfile { path: String, signal: String },
    /// Runs `systemctl reload UNIT`.
    Unit(String),
    /// Runs this program with these arguments.
    Command(Vec<String>),
}

/// Whether and how soon a task that has exited is replaced by a new one. `Default` has Docker's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestartPolicy {
    pub condition: RestartCondition,
    /// The delay before a task is restarted.
    ///
    /// If `max_attempts` is 0 (unlimited), the delay doubles with each consecutive failure, up to a minute. A
    /// configured delay of more than a minute is used as it is.
    pub delay_ms: u64,
    /// How often one replica may be restarted within `window_ms`; 0 means any number of times.
    pub max_attempts: u64,
    /// The period in which restarts count towards `max_attempts`, measured back from the replica's last exit. 0 means
    /// that all restarts count.
    pub window_ms: u64,
}

impl Default for RestartPolicy {
    fn default() -> Self {
        Self { condition: RestartCondition::Any, delay_ms: 5_000, max_attempts: 0, window_ms: 0 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartCondition {
    None,
    OnFailure,
    Any,
}

/// How an update or a rollback replaces tasks. `Default` has Docker's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollSettings {
    /// Number of tasks to replace at once; 0: all.
    pub parallelism: u32,
    /// The delay between replacing one batch of tasks and the next.
    pub delay_ms: u64,
    /// How long a new task must run before it counts as successful.
    pub monitor_ms: u64,
    pub on_failure: FailureAction,
    /// The fraction of replaced tasks that may fail, in parts per million.
    pub max_failure_ppm: u32,
    pub order: RollOrder,
}

impl Default for RollSettings {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay_ms: 0,
            monitor_ms: 5_000,
            on_failure: FailureAction::Pause,
            max_failure_ppm: 0,
            order: RollOrder::StopFirst,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureAction {
    Pause,
    Continue,
    /// Rolls the update back. This is not allowed in the settings for rollbacks, because a failed rollback cannot be
    /// rolled back again.
    Rollback,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RollOrder {
    StopFirst,
    /// The new task starts before the old one is stopped.
    StartFirst,
}

/// The progress of a service's last update or rollback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateStatus {
    pub state: UpdateState,
    pub started_at_ms: i64,
    /// When the update or rollback completed; 0 until then.
    pub completed_at_ms: i64,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpdateState {
    Updating,
    Paused,
    Completed,
    RollbackStarted,
    RollbackPaused,
    RollbackCompleted,
}

impl UpdateState {
    /// Whether the update or the rollback has completed.
    pub(crate) fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::RollbackCompleted)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    Replicated(u32),
    Global,
}

/// A service's access to a secret: the file's path, owner and mode, and what happens when the secret changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    /// File name below the secrets directory, or an absolute path inside a container.
    pub target: String,
    pub secret: SecretId,
    /// The number of the version that the service always gets, or `None` if it gets whichever version is current.
    pub pinned: Option<u32>,
    pub uid: u32,
    pub gid: u32,
    /// Permission bits, at most 0777.
    pub mode: u32,
    pub on_change: OnChange,
}

/// What remains of a grant whose secret was revoked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokedGrant {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
    /// Until an operator runs a program without the file.
    pub is_needed: bool,
    /// Whether the program of a task had read the file.
    pub was_read: bool,
}

/// The revoked grants of a service's spec and of its previous spec, by target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RevokedGrants {
    pub(crate) current: BTreeMap<String, RevokedGrant>,
    pub(crate) previous: BTreeMap<String, RevokedGrant>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OnChange {
    /// Replaces the file's content atomically. Nothing restarts.
    Swap,
    /// Replaces the tasks, as Docker does.
    Restart,
    /// Like `Swap`, then sends this signal to the process, e.g. `SIGHUP`.
    Signal(String),
    /// Replaces the file's content like `Swap`. If a task has read the old version and does not read the new one in
    /// time, the task is replaced as well.
    Auto,
}
