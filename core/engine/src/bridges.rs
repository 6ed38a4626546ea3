//! Recognizes the network interfaces that a Docker Engine creates.

/// Whether the network interface with this name is a bridge that a Docker Engine has created.
pub fn is_bridge_of_engine(name: &str) -> bool {
    // Most of these bridges are named `br-` and the short id of their network. The prefix alone is not enough, because
    // a machine may have a bridge of its own with a name such as `br-lan`.
    match name.strip_prefix("br-") {
        Some(id) => id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => matches!(name, "docker0" | "docker_gwbridge"),
    }
}
