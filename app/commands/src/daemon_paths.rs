//! The default paths of a machine's daemon.

pub const DAEMON_SOCKET: &str = "/run/wardroom/wardroom.sock";

pub const DAEMON_STATE: &str = "/var/lib/wardroom";

/// The name of the file that exists in the state directory while the machine belongs to a cluster.
pub const MEMBERSHIP: &str = "node.json";
