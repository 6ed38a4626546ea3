//! Defines the arguments of `wardroom service` and `stack`.

mod settings;
pub use self::settings::{Edit, GivenSetting};

use std::path::PathBuf;

use clap::{ArgAction, Args, Subcommand};
use wardroom_api::v1::Executor;

use self::settings::GivenSettings;
use super::{Choice, Inspect, List, References, ValueError, choice};

#[derive(Debug, Subcommand)]
pub enum Service {
    Create(Box<ServiceCreate>),
    Ls(List),
    Ps {
        /// Id, name or unique id prefix
        #[arg(value_name = "SERVICE", required = true)]
        references: Vec<String>,
        #[command(flatten)]
        listing: TaskListing,
    },
    Inspect(Inspect),
    Update(Box<ServiceUpdate>),
    Rollback(ServiceRollback),
    Scale(ServiceScale),
    Logs(ServiceLogs),
    Rm(References),
}

/// The options of commands that list tasks.
#[derive(Debug, Default, Args)]
pub struct TaskListing {
    /// Filter by id=, name=, node= or desired-state= (repeatable)
    #[arg(short, long = "filter", value_name = "K=V")]
    pub filters: Vec<String>,
    /// Show full ids, errors and commands
    #[arg(long)]
    pub no_trunc: bool,
    /// Show ids instead of hostnames
    #[arg(long)]
    pub no_resolve: bool,
    /// Print only ids
    #[arg(short, long)]
    pub quiet: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct ImageOptions {
    /// Set the image
    #[arg(long, value_name = "IMAGE")]
    pub image: Option<String>,
    /// Send your registry login to the workers
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Keep the image's tag; each worker looks it up
    #[arg(long)]
    pub no_resolve_image: bool,
}

/// How programs of the host learn that their files have changed. Only one way can be set.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct ReloadHook {
    /// Files executor: signal the process whose id is in this file
    #[arg(long, value_name = "FILE")]
    pub reload_pidfile: Option<String>,
    /// Set the signal for --reload-pidfile (default SIGHUP)
    #[arg(long, value_name = "SIGNAL", requires = "reload_pidfile")]
    pub reload_signal: Option<String>,
    /// Files executor: reload this systemd unit
    #[arg(long, value_name = "UNIT", conflicts_with = "reload_pidfile")]
    pub reload_unit: Option<String>,
    /// Files executor: stop this systemd unit before the files change, and start it afterwards
    #[arg(long, value_name = "UNIT", conflicts_with_all = ["reload_pidfile", "reload_unit", "reload_cmd"])]
    pub restart_unit: Option<String>,
    /// Files executor: run this command
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["reload_pidfile", "reload_unit"])]
    pub reload_cmd: Option<String>,
}

/// Whether the command waits for the tasks, and prints progress.
#[derive(Clone, Debug, Default, Args)]
pub struct Waiting {
    /// Return without waiting for the tasks to run
    #[arg(short, long)]
    pub detach: bool,
    /// Hide progress output
    #[arg(short = 'q', long)]
    pub quiet: bool,
}

#[derive(Debug, Args)]
pub struct ServiceRollback {
    #[command(flatten)]
    pub waiting: Waiting,
    /// Id, name or unique id prefix
    #[arg(value_name = "SERVICE")]
    pub reference: String,
}

#[derive(Debug, Args)]
pub struct ServiceScale {
    /// Return without waiting for the tasks to run
    #[arg(short, long)]
    pub detach: bool,
    /// Services, each with its number of replicas
    #[arg(value_name = "SERVICE=REPLICAS", required = true)]
    pub sizes: Vec<String>,
}

#[derive(Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct ServiceLogs {
    /// Follow log output
    #[arg(short, long)]
    pub follow: bool,
    /// Show only the last N lines of each task
    #[arg(short = 'n', long, value_name = "N", default_value = "all", value_parser = tail)]
    pub tail: Tail,
    /// Show logs since a time (2026-01-02T03:04:05Z) or for a duration (42m)
    #[arg(long, value_name = "T")]
    pub since: Option<String>,
    /// Show timestamps
    #[arg(short, long)]
    pub timestamps: bool,
    /// Hide task ids
    #[arg(long)]
    pub no_task_ids: bool,
    /// Show ids instead of names
    #[arg(long)]
    pub no_resolve: bool,
    /// Show full ids
    #[arg(long)]
    pub no_trunc: bool,
    /// Print only the lines, without a prefix
    #[arg(long)]
    pub raw: bool,
    /// Also show the ids of the node and the task
    #[arg(long)]
    pub details: bool,
    /// Service or task
    #[arg(value_name = "SERVICE|TASK")]
    pub reference: String,
}

const EXECUTORS: &[Choice<Executor>] = &[
    Choice { word: "container", help: "Run a container", value: Executor::Container },
    Choice { word: "process", help: "Run a program on the worker", value: Executor::Process },
    Choice { word: "files", help: "Provide only files, and run nothing", value: Executor::Files },
];

#[derive(Debug, Default, Args)]
pub struct ServiceCreate {
    // Accept a name that begins with a hyphen here, so that the manager refuses it with its message about names.
    /// Set the name (default: a random name)
    #[arg(long, value_name = "NAME", allow_hyphen_values = true)]
    pub name: Option<String>,
    /// Set what runs the tasks (default: container, or process after --)
    #[arg(long, value_parser = choice(EXECUTORS))]
    pub executor: Option<Executor>,
    /// Read variables from a file, one a line (repeatable)
    #[arg(long = "env-file", value_name = "FILE")]
    pub env_files: Vec<PathBuf>,
    #[command(flatten)]
    pub image: ImageOptions,
    #[command(flatten)]
    pub settings: GivenSettings<false>,
    #[command(flatten)]
    pub reload: ReloadHook,
    #[command(flatten)]
    pub waiting: Waiting,
    /// Image and its arguments, as in Docker
    #[arg(value_name = "IMAGE [COMMAND] [ARG...]", allow_hyphen_values = true)]
    pub words: Vec<String>,
    /// Program and arguments of a process, after --
    #[arg(last = true, value_name = "CMD")]
    pub command: Vec<String>,
}

#[derive(Debug, Default, Args)]
pub struct ServiceUpdate {
    #[command(flatten)]
    pub changes: SpecChanges,
    /// Replace the tasks even if nothing has changed
    #[arg(long)]
    pub force: bool,
    /// Return to the previous configuration
    #[arg(long)]
    pub rollback: bool,
    #[command(flatten)]
    pub waiting: Waiting,
    /// Id, name or unique id prefix
    #[arg(value_name = "SERVICE")]
    pub reference: String,
}

/// The changes of a spec.
#[derive(Clone, Debug, Default, PartialEq, Args)]
pub struct SpecChanges {
    /// Remove a secret, by name or id (repeatable)
    #[arg(long, value_name = "SECRET")]
    pub secret_rm: Vec<String>,
    /// Set the command of a process, or the arguments of a container
    #[arg(long, value_name = "COMMAND", allow_hyphen_values = true)]
    pub args: Option<String>,
    #[command(flatten)]
    pub image: ImageOptions,
    #[command(flatten)]
    pub settings: GivenSettings<true>,
    #[command(flatten)]
    pub reload: ReloadHook,
}

#[derive(Debug, Subcommand)]
pub enum Stack {
    Deploy(StackDeploy),
    Config(StackConfig),
    Ls,
    Services {
        /// Name of the stack
        #[arg(value_name = "STACK")]
        name: String,
        #[command(flatten)]
        listing: List,
    },
    Ps {
        /// Name of the stack
        #[arg(value_name = "STACK")]
        name: String,
        #[command(flatten)]
        listing: TaskListing,
    },
    Rm {
        /// Names of stacks
        #[arg(value_name = "STACK", required = true)]
        names: Vec<String>,
    },
}

/// The compose files of a stack.
#[derive(Debug, Args)]
pub struct Files {
    /// Read a compose file (- for stdin); later files override earlier ones
    #[arg(short = 'c', long = "compose-file", value_name = "FILE|-", required = true)]
    pub paths: Vec<PathBuf>,
}

#[derive(Debug, Args)]
pub struct StackDeploy {
    #[command(flatten)]
    pub files: Files,
    /// Remove services and unused secrets that the files no longer name
    #[arg(long)]
    pub prune: bool,
    /// Return without waiting for the tasks to run; --detach=false waits
    #[arg(short, long, value_name = "BOOL", default_value_t = true, action = ArgAction::Set,
        num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub detach: bool,
    /// Send your registry logins to the workers
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Accept Docker's option; workers look up a tag if the image is missing
    #[arg(long, value_name = "WHEN", value_parser = ["always", "changed", "never"], hide = true)]
    pub resolve_image: Option<String>,
    /// Name of the stack, which begins the names of its services and secrets
    #[arg(value_name = "STACK")]
    pub name: String,
}

#[derive(Debug, Args)]
pub struct StackConfig {
    #[command(flatten)]
    pub files: Files,
    /// Leave variables unexpanded
    #[arg(long)]
    pub skip_interpolation: bool,
}

/// How many of the last lines to print.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tail {
    #[default]
    All,
    Last(u32),
}

pub fn tail(text: &str) -> Result<Tail, ValueError> {
    match text {
        "all" => Ok(Tail::All),
        text => text.parse().map(Tail::Last).map_err(|_| ValueError::Tail(text.to_owned())),
    }
}
