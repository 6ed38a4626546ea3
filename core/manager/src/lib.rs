//! Runs one manager: its part in Raft, its replica of the state, and its services.
//!
//! ```text
//! operator ─> control ─> propose ─> raft ─> replica ─> control/watch ─> operator
//!                                              ├─────> dispatcher ─> worker ─> (receipt) ─> propose
//!                                              └─────> reconcile ─> propose      on the leader only
//! ```
//!
//! All I/O goes through [`Dependencies`], so that a test can replay a whole cluster in one thread from a seed.
//!
//! A part imports only parts that are listed after it.
//!
//! | part | what it does |
//! |---|---|
//! | [`issuer`] | issues certificates for the process that runs a manager |
//! | `manager/` | starts and stops everything else |
//! | `control/` | serves operators, and machines that join |
//! | `dispatcher/` | serves workers |
//! | `peer/` | serves the other managers, apart from Raft |
//! | `monitoring/` | the leader's loops for findings, alerts and scheduled backups |
//! | `reconcile/` | the leader's loops for tasks, updates and rotations |
//! | `sources/` | gets values from stores, databases and hooks |
//! | `membership/` | adds and removes the members of Raft |
//! | `disk_keys/` | rotates the keys of this manager's disk |
//! | `maintenance/` | loops for clocks, disk space and format upgrades |
//! | `placement`, `stale_values`, `runner`, `secret_values`, `value_keys`, `worklist/` | rules that the above share |
//! | `context/` | the handles and tables that all of the above share |
//! | `propose/` | gets a command committed, on any manager |
//! | `raft/` | consensus and its storage; the only user of openraft |
//! | `net/` | connections, and the identity of their peers |
//! | `cluster_time`, `status_table`, `replica` | what this manager knows: the time, the managers, the state |
//! | [`backup`], `root_ca` | the format of backups; the root's key |
//! | `auth/`, `wire/` | who may call what; conversion between the state and the protos, also for earlier releases |
//! | `config`, `hooks`, `failure`, `entry_limits`, `single_flight`, `opaque` | settings, I/O traits and small types |

mod auth;
pub mod backup;
mod cluster_time;
mod config;
mod context;
mod control;
mod disk_keys;
mod dispatcher;
mod entry_limits;
mod failure;
mod hooks;
pub mod issuer;
mod maintenance;
mod manager;
mod membership;
mod monitoring;
mod net;
mod opaque;
mod peer;
mod placement;
mod propose;
mod raft;
mod reconcile;
mod replica;
mod root_ca;
mod runner;
mod secret_values;
mod single_flight;
mod sources;
mod stale_values;
mod status_table;
#[cfg(test)]
mod tests;
mod value_keys;
mod wire;
mod worklist;

pub use config::{Dependencies, ManagerConfig, Timing};
pub use hooks::{
    AccountStep, AlertError, AlertRequest, HookFailure, Hooks, Inspection, JobIssuer, NoHooks, OldValue,
    SourceOperation, SourceReply,
};
pub use manager::{Manager, StartError};
pub use net::Peer;
pub use net::local_socket::{LocalConnection, LocalUser, SocketGroup};
pub use net::server::{actor_without_role, is_from_group_user, request_actor, serve_local};
pub use peer::key_transfer::{FetchError, fetch_keys};
pub use peer::lock_audit::LockEvent;
pub use propose::forwarding::Proposer;
pub use propose::local::Committed;
pub use raft::{
    ForceNewClusterError, InitializeError, Leadership, LostEntries, NO_LEADER, NewClusterPosition, NewClusterSource,
    OpenError, ProposeError, SnapshotGone, StopReason, force_new_cluster,
};
pub use replica::{Applied, Replica};
pub use root_ca::{RootError, decrypt_root};
pub use status_table::{ManagerStatuses, StatusEntry, StatusTable};
/// The caller of [`Manager::initialize`] builds the cluster's first change from these types.
pub use wardroom_state as state;
