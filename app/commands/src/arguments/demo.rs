//! Defines the arguments of `wardroom demo` and `daemon`, which start nodes of their own.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub struct Demo {
    #[command(subcommand)]
    pub command: Option<DemoCommand>,
    /// Run without the console until SIGINT or SIGTERM
    #[arg(long)]
    pub headless: bool,
    /// Store the cluster in this directory instead of a temporary one
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Set the number of managers in a new cluster
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=7))]
    pub managers: u8,
    /// Set the number of workers in a new cluster
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u8).range(0..=32))]
    pub workers: u8,
    /// Do not create sample secrets and services, or a past
    #[arg(long)]
    pub empty: bool,
    /// Derive ids and sample values from this seed; unsafe for real secrets
    #[arg(long, value_name = "S")]
    pub seed: Option<u64>,
    /// Keep the temporary directory on exit
    #[arg(long)]
    pub keep: bool,
    #[command(flatten)]
    pub sharing: Sharing,
}

/// The option `--share` of commands that start a temporary cluster.
#[derive(Clone, Copy, Debug, Args)]
pub struct Sharing {
    /// Give other users of this machine read-only access
    #[arg(long)]
    pub share: bool,
}

#[derive(Debug, Subcommand)]
pub enum DemoCommand {
    Fault(DemoFault),
    Slow {
        /// Whether deliveries and elections take seconds
        #[arg(value_name = "on|off", hide_possible_values = true)]
        state: Switch,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Switch {
    On,
    Off,
}

const FAULTS: [&str; 8] = ["stop", "start", "freeze", "thaw", "cut", "join", "fill-disk", "free-disk"];

#[derive(Debug, Args)]
pub struct DemoFault {
    /// Fault to inject (stop, freeze, cut, fill-disk), or the action that clears it
    #[arg(value_name = "FAULT", value_parser = FAULTS)]
    pub fault: String,
    /// Name of the node, such as manager-1
    pub node: String,
}

#[derive(Debug, Args)]
pub struct Daemon {
    /// Set the state directory
    #[arg(long, value_name = "DIR", default_value = crate::daemon_paths::DAEMON_STATE)]
    pub state_dir: PathBuf,
    /// Set the path of the control socket
    #[arg(long, value_name = "PATH", default_value = crate::daemon_paths::DAEMON_SOCKET)]
    pub socket: PathBuf,
    /// Do not serve the Docker API on docker.sock
    #[arg(long)]
    pub no_docker_socket: bool,
    /// Allow members of this Unix group to use the control socket
    #[arg(long, value_name = "GROUP")]
    pub group: Option<String>,
    /// Set the node's name (default: the hostname of this machine)
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,
    /// Set the hooks directory (default: hooks/ in the state directory)
    #[arg(long, value_name = "DIR")]
    pub hooks_dir: Option<PathBuf>,
    /// Change the address that other nodes connect to
    #[arg(long, value_name = "IP|INTERFACE[:PORT]")]
    pub advertise_addr: Option<String>,
    /// Stop the tasks that a crashed daemon left running, erase their files, and exit
    #[arg(long)]
    pub end_tasks: bool,
}
