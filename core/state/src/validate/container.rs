//! Checks a container's image, hostname, networks, mounts and ports.

use std::collections::BTreeSet;

use super::run_spec::absolute;
use super::target::{SECRETS_DIR, is_below};
use super::{quoted, require};
use crate::model::service::{Mount, MountKind, Port, RunSpec};
use crate::refusal::Refusal;

/// The beginning of a template, which the worker expands for each task, in a hostname or a mount. Since format 4.
pub const TEMPLATE: &str = "{{";
const IMAGE_MAX: usize = 512;
const HOSTNAME_MAX: usize = 63;
const NAME_MAX: usize = 255;
const NETWORKS_MAX: usize = 64;
/// Names of networks that every engine has.
pub const OF_EVERY_ENGINE: [&str; 4] = ["bridge", "host", "none", "default"];
/// The most networks that users can create in a cluster.
const CLUSTER_NETWORKS_MAX: usize = 1_000;
/// Each message about the cluster contains all of its networks.
const NETWORK_BYTES_MAX: usize = 4 * 1024;
const MOUNTS_MAX: usize = 200;
const PORTS_MAX: usize = 1_000;
/// Prefix of the labels by which the agent finds its containers.
const OWN_LABELS: &str = "wardroom.";

pub(super) fn check(run: &RunSpec) -> Result<(), Refusal> {
    image(&run.image)?;
    hostname(&run.hostname)?;
    networks(&run.networks)?;
    mounts(&run.mounts)?;
    ports(&run.ports)?;
    for (key, value) in &run.container_labels {
        let problem = || format!("'{}' is reserved for wardroom; choose another name", quoted(key));
        require(!key.starts_with(OWN_LABELS), "container label", problem)?;
        let is_whole = !key.is_empty() && !key.contains('\0') && !value.contains('\0');
        require(is_whole, "container label", || "it needs a name, and cannot contain a NUL byte")?;
    }
    Ok(())
}

fn image(image: &str) -> Result<(), Refusal> {
    let is_blank = |letter: char| letter.is_control() || letter.is_whitespace();
    let is_valid = image.len() <= IMAGE_MAX && !image.starts_with('-') && !image.contains(is_blank);
    require(is_valid, "image", || {
        format!("'{}' is not an image reference; write NAME, NAME:TAG or NAME@DIGEST", quoted(image))
    })
}

fn hostname(name: &str) -> Result<(), Refusal> {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
    let edges = [name.bytes().next(), name.bytes().last()];
    let well_formed = edges.into_iter().flatten().all(|edge| edge.is_ascii_alphanumeric());
    let is_name = well_formed && name.len() <= HOSTNAME_MAX && name.bytes().all(fits);
    let is_template = name.contains(TEMPLATE) && name.len() <= IMAGE_MAX;
    require(is_name || is_template, "hostname", || {
        format!("'{}' is not valid; use up to {HOSTNAME_MAX} characters from [a-zA-Z0-9-.]", quoted(name))
    })
}

/// Whether the engine accepts the name for a network or volume.
fn is_engine_name(name: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    name.starts_with(|first: char| first.is_ascii_alphanumeric()) && name.len() <= NAME_MAX && name.bytes().all(fits)
}

fn network_name(name: &str) -> Result<(), Refusal> {
    require(is_engine_name(name), "network", || format!("'{}' is not a network name", quoted(name)))
}

fn networks(networks: &[String]) -> Result<(), Refusal> {
    require(networks.len() <= NETWORKS_MAX, "networks", || format!("at most {NETWORKS_MAX} are allowed"))?;
    let mut seen = BTreeSet::new();
    for name in networks {
        network_name(name)?;
        require(seen.insert(name), "network", || format!("'{name}' is listed twice"))?;
    }
    Ok(())
}

/// Checks a network that a user creates in a cluster with this many others.
pub fn new_network(name: &str, settings: &[u8], others: usize) -> Result<(), Refusal> {
    const PART: &str = "network";
    network_name(name)?;
    require(!OF_EVERY_ENGINE.contains(&name), PART, || {
        format!("{name} is a predefined Docker network; choose another name")
    })?;
    let is_short = settings.len() <= NETWORK_BYTES_MAX;
    require(is_short, PART, || format!("its options and labels exceed {NETWORK_BYTES_MAX} bytes"))?;
    let has_room = others < CLUSTER_NETWORKS_MAX;
    require(has_room, PART, || {
        format!("a cluster can have at most {CLUSTER_NETWORKS_MAX} networks; remove unused ones")
    })
}

fn mounts(mounts: &[Mount]) -> Result<(), Refusal> {
    require(mounts.len() <= MOUNTS_MAX, "mounts", || format!("at most {MOUNTS_MAX} are allowed"))?;
    let mut seen = BTreeSet::new();
    for mount in mounts {
        let target = mount_target(&mount.target)?;
        source(mount)?;
        require(seen.insert(target), "mount", || format!("Duplicate mount point: {}", quoted(&mount.target)))?;
    }
    Ok(())
}

/// Refuses a mount in place of the folder of secrets, or inside it.
pub(super) fn check_secrets_are_visible(mounts: &[Mount]) -> Result<(), Refusal> {
    for mount in mounts {
        let target = mount_target(&mount.target)?;
        let hides_secrets = target == SECRETS_DIR || is_below(&target, SECRETS_DIR);
        require(!hides_secrets, "mount", || format!("'{target}' would hide the secrets; mount it elsewhere"))?;
    }
    Ok(())
}

/// The path without empty parts and `.`.
fn mount_target(text: &str) -> Result<String, Refusal> {
    const PART: &str = "mount target";
    absolute(PART, text)?;
    let parts: Vec<&str> = text.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    require(!parts.is_empty(), PART, || "destination can't be '/'")?;
    let has_dots = parts.contains(&"..");
    require(!has_dots, PART, || format!("'{}' contains '..'; write the path without it", quoted(text)))?;
    Ok(format!("/{}", parts.join("/")))
}

fn source(mount: &Mount) -> Result<(), Refusal> {
    let source = mount.source.as_str();
    match mount.kind {
        MountKind::Bind => absolute("source of a bind mount", source),
        MountKind::Volume => {
            // An anonymous volume has no name.
            let is_valid = source.is_empty() || is_engine_name(source) || source.contains(TEMPLATE);
            require(is_valid, "mount", || {
                format!("'{}' is not a volume name; use [a-zA-Z0-9][a-zA-Z0-9_.-]", quoted(source))
            })
        }
        MountKind::Tmpfs => require(source.is_empty(), "mount", || "a tmpfs cannot have a source; omit the source"),
    }
}

fn ports(ports: &[Port]) -> Result<(), Refusal> {
    require(ports.len() <= PORTS_MAX, "published ports", || format!("at most {PORTS_MAX} are allowed"))?;
    let mut published = Vec::with_capacity(ports.len());
    for port in ports {
        require(port.target != 0, "port", || "0 is not a port number; use 1 to 65535")?;
        let place = (port.published, port.protocol);
        let is_free = port.published == 0 || !published.contains(&place);
        require(is_free, "port", || format!("{} is published twice", port.published))?;
        published.push(place);
    }
    Ok(())
}
