//! Contains the generated gRPC code, the client, the watch feed and the view of a cluster.
//!
//! This crate has no domain types, keys, files or TLS, so that a console can link it alone.

mod audit_filter;
mod backoff;
mod call_error;
pub mod channel;
mod client;
mod encoded;
pub mod feeds;
mod host;
pub mod host_files;
pub mod job_claims;
mod labels;
pub mod legacy;
mod method;
pub mod net;
mod objects;
pub mod receiver;
mod redact;
pub mod reference;
pub mod rights;
pub mod scan;
pub mod spec;
pub mod teams;
mod version_scope;
mod view;

#[path = "generated/wardroom.v1.rs"]
#[rustfmt::skip]
pub mod v1;

#[path = "generated/methods.rs"]
#[rustfmt::skip]
mod methods;

pub use audit_filter::service_of;
pub use backoff::Backoff;
pub use call_error::{
    CallError, CallKind, Cause, Condition, LEFT_BEHIND, LOCKED, NO_LEADER, NOT_LEADER, ObjectKind, Obstacle, WRONG_KEY,
    cause_at_source, is_not_leader, not_on_docker_swarm, source_error,
};
pub use channel::Keepalive;
pub use client::{CallFuture, Client};
pub use encoded::list::EncodedList;
pub use feeds::log::LogFeed;
pub use feeds::watch::{FeedEvent, WatchFeed};
pub use host::{EngineHost, Host, HostError, PORT, SOCKET, SPARE_PORTS, manager_address};
pub use labels::{LabelTable, Labeled, MODES, label_of_number, number_of_label};
pub use method::{ChangeAnswer, Method, Outcome, Plaintext, RpcRequest};
pub use methods::{RequestRef, Rpc};
pub use net::{BoxStream, Duplex, Listener, Net, TcpNet, hostname};
pub use objects::{ClusterObject, Insertion, RaftRole};
pub use version_scope::VersionScope;
pub use view::{ClusterView, Grouped};
pub use wardroom_records::finding::{FormerAccess, Severity};
pub use wardroom_records::node::{NodeMessage, RunnerHostname};
pub use wardroom_records::plan::{MAY_FAIL, NO_READY_NODE, OUTAGE, StackWarning, ValueCheck, WITHOUT_FILE};
pub use wardroom_records::rotation::RotationMessage;
pub use wardroom_records::swarm::{LostSwarmNode, StuckRollback};
pub use wardroom_records::task::{MissingFile, ProgramHealth, TaskActivity};
pub use wardroom_records::{BOOT_ID_FACT, DEFAULT_RETIRE_AFTER_MS, PASSES_ON_LABEL, audit, passes_values_on};
pub use wardroom_text::{patterns, plural};

/// The name prefix of a secret that stores the credentials for an external source of values, such as Vault.
pub const SOURCE: &str = "source/";
/// Docker-style configs (files that are not sensitive) are stored as secrets whose names have this prefix.
pub const CONFIG: &str = "config/";
/// The label on the temporary service that a `run` command creates, if that command restarts its program whenever a
/// secret gets a new value.
pub const RESTARTS_LABEL: &str = "wardroom.restarts";
/// The label that limits the take-over of a sync service to some targets, which it separates with commas.
pub const TAKE_OVER_LABEL: &str = "wardroom.take-over";
/// The constraint that keeps a finished job of a Docker Swarm from running again. No node meets it.
pub const PARKED_CONSTRAINT: &str = "node.id==parked-by-wardroom";
/// The minimum number of characters in the passphrase of a backup.
pub const PASSPHRASE_MIN: usize = 12;
/// The free disk space that a manager needs. It has to fit the Raft log, and a new snapshot next to the previous one.
pub const FREE_BYTES_MIN: u64 = 512 << 20;
/// The label that marks a service whose program renders its secrets into other files. The managers record those files
/// as copies of the secrets.
pub const RENDERED_FILES_LABEL: &str = "wardroom.render";
