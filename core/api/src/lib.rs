//! Contains the generated gRPC code, the client, the watch feed and the view of a cluster.
//!
//! This crate has no domain types, keys, files or TLS, so that a console can link it alone.

mod call_error;
pub mod channel;
mod client;
mod defaults;
mod encoded;
mod encoded_list;
mod grouped;
mod host;
pub mod host_files;
pub mod job_claims;
mod log_feed;
mod method;
pub mod net;
mod objects;
mod redact;
pub mod reference;
pub mod scan;
mod view;
pub mod watch_feed;
mod words;

#[path = "generated/wardroom.v1.rs"]
#[rustfmt::skip]
pub mod v1;

#[path = "generated/methods.rs"]
#[rustfmt::skip]
mod methods;

pub use call_error::{CallError, CallKind, LOCKED, NO_LEADER, UNKNOWN_CALL};
pub use client::{CallFuture, Client};
pub use encoded_list::EncodedList;
pub use grouped::Grouped;
pub use host::{EngineHost, Host, HostError, PORT, SOCKET, manager_address};
pub use log_feed::LogFeed;
pub use method::{Method, Outcome, Plaintext, Written};
pub use methods::METHODS;
pub use net::{BoxStream, Duplex, Listener, Net, TcpNet, hostname};
pub use objects::{ClusterObject, LEFT};
pub use view::ClusterView;
pub use watch_feed::{FeedEvent, WatchFeed};
pub use words::{MODES, Word, Words, value_of, word_of};

/// Prefix of the name of a secret that stores the login to an outside store.
pub const SOURCE: &str = "source/";
