//! Defines the arguments of `wardroom swarm`, `node` and `context`. No option takes an unlock key: it comes
//! from a file, a descriptor, standard input, or a prompt without echo.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use wardroom_api::v1;
use wardroom_spec::duration;

use super::{Choice, List, TaskListing, choice};

#[derive(Debug, Subcommand)]
pub enum Swarm {
    Init(SwarmInit),
    Join(SwarmJoin),
    JoinToken(SwarmJoinToken),
    Leave {
        /// Leave even if this node is a manager
        #[arg(short, long)]
        force: bool,
    },
    Update(SwarmUpdate),
    Unlock(SwarmUnlock),
    UnlockKey(SwarmUnlockKey),
    Lock,
    Dek(SwarmDek),
    Ca(SwarmCa),
    StepDown {
        /// New leader (default: the manager with the most complete log)
        #[arg(value_name = "NODE")]
        to: Option<String>,
    },
    Info,
}

#[derive(Debug, Args)]
pub struct Addresses {
    /// Set the address that other nodes connect to
    #[arg(long, value_name = "IP|INTERFACE[:PORT]")]
    pub advertise_addr: Option<String>,
    /// Set the listen address (default 0.0.0.0:2377)
    #[arg(long, value_name = "IP|INTERFACE[:PORT]")]
    pub listen_addr: Option<String>,
}

#[derive(Debug, Args)]
pub struct SwarmInit {
    #[command(flatten)]
    pub addresses: Addresses,
    /// Require an unlock key after each restart of a manager, and print it
    #[arg(long, conflicts_with = "force_new_cluster")]
    pub autolock: bool,
    /// Set the node's availability: active, pause or drain
    #[arg(long, value_parser = choice(AVAILABILITIES), default_value = "active")]
    pub availability: v1::Availability,
    /// Set the validity of node certificates, at least 1h (default 2160h)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub cert_expiry: Option<Duration>,
    /// Set the heartbeat interval of workers (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub dispatcher_heartbeat: Option<Duration>,
    /// Set the number of finished tasks kept per slot (default 5)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub task_history_limit: Option<u32>,
    /// Set the number of log entries between snapshots (default 10000)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_interval: Option<u64>,
    /// Recover a cluster that lost its quorum, from this manager's state
    #[arg(long)]
    pub force_new_cluster: bool,
    /// Set the name of the cluster (default: default)
    #[arg(long, value_name = "NAME", conflicts_with = "force_new_cluster")]
    pub name: Option<String>,
}

#[derive(Debug, Args)]
pub struct SwarmJoin {
    /// Join with this token; other users can see it, so prefer --token-file
    #[arg(long, value_name = "TOKEN", conflicts_with = "token_file")]
    pub token: Option<String>,
    /// Read the join token from a file (- for stdin)
    #[arg(long, value_name = "FILE|-")]
    pub token_file: Option<PathBuf>,
    #[command(flatten)]
    pub addresses: Addresses,
    /// Set the node's availability: active, pause or drain
    #[arg(long, value_parser = choice(AVAILABILITIES), default_value = "active")]
    pub availability: v1::Availability,
    /// Addresses of managers, tried in turn (default port 2377)
    #[arg(value_name = "HOST:PORT", required = true)]
    pub remotes: Vec<String>,
}

#[derive(Debug, Args)]
pub struct SwarmJoinToken {
    /// Create a new token and reject the old one
    #[arg(long)]
    pub rotate: bool,
    /// Expire the new token after this time
    #[arg(long, value_name = "DURATION", requires = "rotate", value_parser = duration::parse_positive)]
    pub ttl: Option<Duration>,
    /// Limit how many nodes can join with the new token
    #[arg(long, value_name = "N", requires = "rotate", value_parser = clap::value_parser!(u32).range(1..))]
    pub max_uses: Option<u32>,
    /// Print only the token
    #[arg(short, long)]
    pub quiet: bool,
    /// Role of the machines that join with the token
    // A string, because a wrong role gets Docker's error message instead of clap's.
    #[arg(value_name = "worker|manager")]
    pub role: String,
}

#[derive(Debug, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of its own")]
pub struct SwarmUpdate {
    /// Turn autolock on or off; when turned on, the unlock key is printed
    #[arg(long, value_name = "true|false")]
    pub autolock: Option<bool>,
    /// Set the validity of node certificates, at least 1h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub cert_expiry: Option<Duration>,
    /// Set the heartbeat interval of workers
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub dispatcher_heartbeat: Option<Duration>,
    /// Set the number of finished tasks kept per slot
    #[arg(long, value_name = "N")]
    pub task_history_limit: Option<u32>,
    /// Set the number of log entries between snapshots
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_interval: Option<u64>,
    /// Refuse or allow `wardroom run --env`, because environments leak
    #[arg(long, value_name = "true|false")]
    pub refuse_env: Option<bool>,
    /// Allow or refuse processes of operators on managers, where they can control the cluster
    #[arg(long, value_name = "true|false")]
    pub operators_on_managers: Option<bool>,
    /// Make users of the socket's group admins unless an operator names them
    #[arg(long, value_name = "true|false")]
    pub group_admins: Option<bool>,
    /// Allow runners, which get secrets with a token
    #[arg(long, conflicts_with = "no_runners")]
    pub runners: bool,
    /// Refuse runners, and end those that are running
    #[arg(long)]
    pub no_runners: bool,
    /// Confirm that the cluster from before a restore does not run any more
    #[arg(long)]
    pub old_cluster_gone: bool,
    /// Return without waiting for all managers to apply the change
    #[arg(short, long)]
    pub detach: bool,
}

#[derive(Debug, Default, Args)]
pub struct SwarmCa {
    /// Replace the root certificate without disconnecting nodes
    #[arg(long)]
    pub rotate: bool,
    /// With --rotate: set the validity of node certificates, at least 1h
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_positive)]
    pub cert_expiry: Option<Duration>,
    /// Return without waiting for the nodes to get new certificates
    #[arg(short, long)]
    pub detach: bool,
    /// Hide progress output and the new root certificate
    #[arg(short, long)]
    pub quiet: bool,
}

#[derive(Debug, Default, Args)]
pub struct SwarmUnlock {
    /// Read the unlock key, or one share a line, from a file (- for stdin)
    #[arg(long, value_name = "FILE|-", conflicts_with = "key_fd")]
    pub key_file: Option<PathBuf>,
    /// Read the unlock key from this open file descriptor
    #[arg(long, value_name = "N")]
    pub key_fd: Option<u16>,
    // Accepts a key that was given as an argument, so that the error does not repeat it.
    #[arg(hide = true)]
    pub misplaced: Vec<OsString>,
}

#[derive(Debug, Default, Args)]
pub struct SwarmUnlockKey {
    /// Create a new unlock key for all managers
    #[arg(long, conflicts_with = "epoch")]
    pub rotate: bool,
    /// Print only the key, or one share a line
    #[arg(short, long)]
    pub quiet: bool,
    /// Split the key into N shares
    #[arg(long, value_name = "N", requires = "threshold", value_parser = clap::value_parser!(u32).range(2..=255))]
    pub shares: Option<u32>,
    /// Set the number of shares that unlock a manager
    #[arg(long, value_name = "K", requires = "shares", value_parser = clap::value_parser!(u32).range(2..=255))]
    pub threshold: Option<u32>,
    /// Show the unlock key with this number
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub epoch: Option<u32>,
    /// Return without waiting for all managers to use the new key
    #[arg(short, long)]
    pub detach: bool,
}

#[derive(Debug, Args)]
pub struct SwarmDek {
    /// Replace the key of every manager and destroy the old one
    #[arg(long)]
    pub rotate: bool,
    /// Return without waiting for the managers
    #[arg(short, long, requires = "rotate")]
    pub detach: bool,
}

#[derive(Debug, Subcommand)]
pub enum Node {
    Ls(List),
    Inspect(NodeInspect),
    Ps {
        /// Id, hostname or unique id prefix (default: the connected node)
        #[arg(value_name = "NODE")]
        references: Vec<String>,
        #[command(flatten)]
        listing: TaskListing,
    },
    Update(NodeUpdate),
    Promote(NodeChange),
    Demote(NodeChange),
    Rm(NodeRm),
}

#[derive(Debug, Args)]
pub struct NodeInspect {
    /// Id, hostname or unique id prefix; self for the connected node
    #[arg(value_name = "self|NODE", required = true)]
    pub references: Vec<String>,
    /// Print readable text instead of JSON
    #[arg(long)]
    pub pretty: bool,
}

const AVAILABILITIES: &[Choice<v1::Availability>] = &[
    Choice { word: "active", help: "Take tasks", value: v1::Availability::Active },
    Choice { word: "pause", help: "Keep current tasks, but take no new ones", value: v1::Availability::Pause },
    Choice { word: "drain", help: "Move all tasks to other nodes", value: v1::Availability::Drain },
];
const ROLES: &[Choice<v1::Role>] = &[
    Choice { word: "worker", help: "", value: v1::Role::Worker },
    Choice { word: "manager", help: "", value: v1::Role::Manager },
];

#[derive(Debug, Default, Args)]
pub struct NodeUpdate {
    /// Set whether the node takes tasks
    #[arg(long, value_parser = choice(AVAILABILITIES))]
    pub availability: Option<v1::Availability>,
    /// Add or change a label (repeatable)
    #[arg(long, value_name = "k=v")]
    pub label_add: Vec<String>,
    /// Remove a label (repeatable)
    #[arg(long, value_name = "k")]
    pub label_rm: Vec<String>,
    /// Promote or demote the node
    #[arg(long, value_parser = choice(ROLES))]
    pub role: Option<v1::Role>,
    /// Id, hostname or unique id prefix
    #[arg(value_name = "NODE")]
    pub reference: String,
}

#[derive(Debug, Args)]
pub struct NodeChange {
    /// Id, hostname or unique id prefix
    #[arg(value_name = "NODE", required = true)]
    pub references: Vec<String>,
}

#[derive(Debug, Args)]
pub struct NodeRm {
    /// Remove a node even if it is up
    #[arg(short, long)]
    pub force: bool,
    #[command(flatten)]
    pub change: NodeChange,
}

#[derive(Debug, Subcommand)]
pub enum Context {
    // The address is not an argument here: it comes from the global options `--host` and `--bundle`.
    Create {
        /// Name of the context
        name: String,
    },
    Import(ContextImport),
    Use {
        /// Name of a context, or default for the cluster of this machine
        #[arg(value_name = "NAME|default")]
        name: String,
    },
    Ls {
        /// Print only names
        #[arg(short, long)]
        quiet: bool,
    },
    Rm {
        /// Remove even the current context
        #[arg(short, long)]
        force: bool,
        /// Names of contexts
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
    },
}

/// The target cluster is not an argument here: it comes from the global options `--context` and `--host`.
#[derive(Debug, Args)]
pub struct ContextImport {
    /// Context of a Docker Swarm
    pub name: String,
    /// Read values from the files in this folder, named as the secrets
    #[arg(long, value_name = "FOLDER")]
    pub values: Option<PathBuf>,
    /// Read missing values with a temporary service on the Swarm
    #[arg(long)]
    pub read_values: bool,
    /// Set the image of the temporary service; it needs only cat
    #[arg(long, value_name = "IMAGE", default_value = "busybox", requires = "read_values")]
    pub image: String,
}
