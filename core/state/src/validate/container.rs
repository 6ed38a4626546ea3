//! Checks a container's image, hostname, networks, mounts and ports.

use std::collections::BTreeSet;

use super::run_spec::check_absolute_path;
use super::target::{SECRETS_DIR, is_below};
use super::{
    ends_with_alphanumeric, escape_input, has_space_or_control, is_alphanumeric_or, require, starts_with_alphanumeric,
};
use crate::model::service::{Mount, MountKind, Port, RunSpec};
use crate::refusal::Refusal;

/// Marks a hostname or a mount source as a template, which the worker expands for each task.
pub const TEMPLATE_START: &str = "{{";
const IMAGE_MAX: usize = 512;
const HOSTNAME_MAX: usize = 63;
const HOSTNAME_TEMPLATE_MAX: usize = 512;
const NAME_MAX: usize = 255;
const NETWORKS_MAX: usize = 64;
/// The names of the networks that every Docker engine has.
pub const PREDEFINED_NETWORKS: [&str; 4] = ["bridge", "host", "none", "default"];
/// The maximum number of networks that users can create in a cluster.
const CLUSTER_NETWORKS_MAX: usize = 1_000;
/// The maximum size of one network's encoded settings. It is small, because all networks are sent to clients whenever
/// the cluster object changes.
const NETWORK_BYTES_MAX: usize = 4 * 1024;
const MOUNTS_MAX: usize = 200;
const PORTS_MAX: usize = 1_000;
/// The prefix of the labels by which the agent finds its containers.
const RESERVED_LABEL_PREFIX: &str = "wardroom.";

/// Checks the container settings of a run spec.
pub(super) fn check(run: &RunSpec) -> Result<(), Refusal> {
    check_image(&run.image)?;
    check_hostname(&run.hostname)?;
    check_networks(&run.networks)?;
    check_mounts(&run.mounts)?;
    check_ports(&run.ports)?;
    for (key, value) in &run.container_labels {
        check_label(key, value)?;
    }
    Ok(())
}

fn check_label(key: &str, value: &str) -> Result<(), Refusal> {
    require(!key.starts_with(RESERVED_LABEL_PREFIX), "container label", || {
        format!("'{}' is reserved for wardroom; choose another name", escape_input(key))
    })?;
    let is_valid = !key.is_empty() && !key.contains('\0') && !value.contains('\0');
    require(is_valid, "container label", || "it needs a name, and cannot contain a NUL byte")
}

fn check_image(image: &str) -> Result<(), Refusal> {
    let is_valid = image.len() <= IMAGE_MAX && !image.starts_with('-') && !has_space_or_control(image);
    require(is_valid, "image", || {
        format!("'{}' is not an image reference; write NAME, NAME:TAG or NAME@DIGEST", escape_input(image))
    })
}

/// Checks that a container's hostname is empty, a valid DNS name, or a template.
fn check_hostname(name: &str) -> Result<(), Refusal> {
    let is_dns_name = name.len() <= HOSTNAME_MAX
        && is_alphanumeric_or(name, b"-.")
        && starts_with_alphanumeric(name)
        && ends_with_alphanumeric(name);
    let is_template = name.contains(TEMPLATE_START) && name.len() <= HOSTNAME_TEMPLATE_MAX;
    require(name.is_empty() || is_dns_name || is_template, "hostname", || {
        format!("'{}' is not valid; use up to {HOSTNAME_MAX} characters from [a-zA-Z0-9-.]", escape_input(name))
    })
}

/// Whether the engine accepts the name for a network or volume.
fn is_valid_docker_name(name: &str) -> bool {
    starts_with_alphanumeric(name) && name.len() <= NAME_MAX && is_alphanumeric_or(name, b"_.-")
}

fn check_network_name(name: &str) -> Result<(), Refusal> {
    require(is_valid_docker_name(name), "network", || format!("'{}' is not a network name", escape_input(name)))
}

fn check_networks(networks: &[String]) -> Result<(), Refusal> {
    require(networks.len() <= NETWORKS_MAX, "networks", || format!("at most {NETWORKS_MAX} are allowed"))?;
    let mut names = BTreeSet::new();
    for name in networks {
        check_network_name(name)?;
        require(names.insert(name), "network", || format!("'{name}' is listed twice"))?;
    }
    Ok(())
}

/// Checks a network that a user wants to add to a cluster that already has `network_count` networks.
pub fn new_network(name: &str, settings: &[u8], network_count: usize) -> Result<(), Refusal> {
    const PART: &str = "network";
    check_network_name(name)?;
    require(!PREDEFINED_NETWORKS.contains(&name), PART, || {
        format!("{name} is a predefined Docker network; choose another name")
    })?;
    require(settings.len() <= NETWORK_BYTES_MAX, PART, || {
        format!("its options and labels exceed {NETWORK_BYTES_MAX} bytes")
    })?;
    require(network_count < CLUSTER_NETWORKS_MAX, PART, || {
        format!("a cluster can have at most {CLUSTER_NETWORKS_MAX} networks; remove unused ones")
    })
}

fn check_mounts(mounts: &[Mount]) -> Result<(), Refusal> {
    require(mounts.len() <= MOUNTS_MAX, "mounts", || format!("at most {MOUNTS_MAX} are allowed"))?;
    let mut targets = BTreeSet::new();
    for mount in mounts {
        let target = normalize_mount_target(&mount.target)?;
        check_mount_source(mount)?;
        require(targets.insert(target), "mount", || format!("Duplicate mount point: {}", escape_input(&mount.target)))?;
    }
    Ok(())
}

/// Refuses a mount on the secrets directory or inside it, because it would hide the container's secret files.
pub(super) fn check_secrets_are_visible(mounts: &[Mount]) -> Result<(), Refusal> {
    for mount in mounts {
        let target = normalize_mount_target(&mount.target)?;
        let hides_secrets = target == SECRETS_DIR || is_below(&target, SECRETS_DIR);
        require(!hides_secrets, "mount", || format!("'{target}' would hide the secrets; mount it elsewhere"))?;
    }
    Ok(())
}

/// Checks a mount's target, and returns it without empty components and `.`.
fn normalize_mount_target(text: &str) -> Result<String, Refusal> {
    const PART: &str = "mount target";
    check_absolute_path(PART, text)?;
    let parts: Vec<&str> = text.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    require(!parts.is_empty(), PART, || "destination can't be '/'")?;
    require(!parts.contains(&".."), PART, || {
        format!("'{}' contains '..'; write the path without it", escape_input(text))
    })?;
    Ok(format!("/{}", parts.join("/")))
}

fn check_mount_source(mount: &Mount) -> Result<(), Refusal> {
    let source = mount.source.as_str();
    match mount.kind {
        MountKind::Bind => check_absolute_path("source of a bind mount", source),
        MountKind::Volume => {
            let is_anonymous = source.is_empty();
            let is_template = source.contains(TEMPLATE_START);
            require(is_anonymous || is_template || is_valid_docker_name(source), "mount", || {
                format!("'{}' is not a volume name; use [a-zA-Z0-9][a-zA-Z0-9_.-]", escape_input(source))
            })
        }
        MountKind::Tmpfs => require(source.is_empty(), "mount", || "a tmpfs cannot have a source; omit the source"),
    }
}

fn check_ports(ports: &[Port]) -> Result<(), Refusal> {
    require(ports.len() <= PORTS_MAX, "published ports", || format!("at most {PORTS_MAX} are allowed"))?;
    let mut host_ports = Vec::with_capacity(ports.len());
    for port in ports {
        require(port.target != 0, "port", || "0 is not a port number; use 1 to 65535")?;
        let host_port = (port.published, port.protocol);
        // For port 0, the engine chooses a free port.
        let is_free = port.published == 0 || !host_ports.contains(&host_port);
        require(is_free, "port", || format!("{} is published twice", port.published))?;
        host_ports.push(host_port);
    }
    Ok(())
}
