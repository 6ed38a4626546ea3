//! The default paths of a machine's daemon.

pub const DAEMON_SOCKET: &str = "/run/wardroom/wardroom.sock";

pub const DAEMON_STATE: &str = "/var/lib/wardroom";

/// The file in the state directory of a machine that belongs to a cluster.
pub const MEMBERSHIP: &str = "node.json";
