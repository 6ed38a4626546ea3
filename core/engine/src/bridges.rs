//! Recognises the network interfaces that a Docker Engine creates.

/// The engine names most of its bridges after their network's id. A machine's own may begin alike, such as `br-lan`.
pub fn is_bridge_of_engine(name: &str) -> bool {
    let is_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    ["docker0", "docker_gwbridge"].contains(&name) || name.strip_prefix("br-").is_some_and(is_id)
}
