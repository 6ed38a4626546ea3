//! Defines a manager's settings, and its interfaces to the outside world.

use std::sync::Arc;

use wardroom_api::net::Net;
use wardroom_ca::Clock;
use wardroom_keys::Random;
use wardroom_log::{Disk, Spawn};

use crate::hooks::Hooks;

#[derive(Clone, Debug)]
pub struct ManagerConfig {
    pub cluster_id: String,
    /// The common name in this manager's certificate.
    pub node_id: String,
    /// This manager's Raft id. Never 0 and never reused.
    pub raft_id: u64,
    pub hostname: String,
    /// `host:port` to bind the TLS port to. Port 0 picks a free port.
    pub listen: String,
    /// `host:port` at which the other managers reach this one. If empty, the bound address is used.
    pub advertise: String,
    pub timing: Timing,
    /// The maximum number of entries that stay in the log although a snapshot already covers them. They let a follower
    /// catch up after a short absence without receiving a snapshot.
    pub retained_log_entries: u64,
    /// Whether the manager belongs to a demo or a local cluster. The status of such a cluster leaves out the advice
    /// that is meant for production clusters.
    pub is_embedded: bool,
}

/// Raft's timings for fast disks, in milliseconds. A manager lengthens them automatically if disks or the network are
/// slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub heartbeat_ms: u64,
    pub election_min_ms: u64,
    pub election_max_ms: u64,
}

impl Timing {
    /// For managers on one machine or one local network with disks that sync in a few milliseconds.
    ///
    /// A follower waits for the leader's lease (`election_max_ms`), and then for a random time between the two election
    /// bounds. Elections therefore begin 260 to 320 ms after the last heartbeat, and writes are acknowledged again
    /// within half a second of a leader's failure. A shorter heartbeat would gain little, and on a busy disk the
    /// largest appends would take longer than one heartbeat.
    pub const fn fast() -> Self {
        Self { heartbeat_ms: 40, election_min_ms: 100, election_max_ms: 160 }
    }

    /// For managers whose network or disks stall at times, as between sites. Elections begin 900 to 1200 ms after the
    /// last heartbeat. A failed leader is replaced later than under [`Self::fast`], but stalls cause no needless
    /// elections.
    pub const fn calm() -> Self {
        Self { heartbeat_ms: 100, election_min_ms: 300, election_max_ms: 600 }
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self::calm()
    }
}

/// A manager's interfaces to everything outside itself.
#[derive(Clone)]
pub struct Dependencies {
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub net: Arc<dyn Net>,
    /// The disk, with all paths relative to this manager's data directory.
    pub disk: Arc<dyn Disk>,
    /// Runs the log's writer: on a thread of its own, or as a task in a simulation.
    pub spawn: Spawn,
    /// Runs hook programs, queries sources, sends alerts and stores backups.
    pub hooks: Arc<dyn Hooks>,
}
