//! Resolves the networks, volumes and host paths that a service refers to.

use wardroom_api::host_files::{READ_ONLY_SOCKET_DIR, mount_warning};
use wardroom_api::v1;

use super::problem::Problems;
use super::schema::{Compose, Declaration, NetworkReference, Service};
use super::to_spec::{DeployContext, add_stack_label, name_in_cluster};
use super::yaml_tree::SourceLocation;
use crate::did_you_mean;

/// The networks that every container engine has. A compose file can use them without declaring them.
pub const BUILT_IN_NETWORKS: &[&str] = &["host", "none", "bridge"];

/// The two usual paths of the socket of a machine's container engine.
const ENGINE_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];

/// Returns the networks that a service joins, with their names in the cluster and the service's settings on each. The
/// result is sorted by name.
pub fn resolve_networks(
    service: &Service,
    compose: &Compose,
    context: &DeployContext<'_>,
    problems: &mut Problems,
) -> Vec<v1::NetworkUse> {
    // A `network_mode` such as `host` names the service's only network, and overrides `networks:`.
    if !service.network_mode.is_empty() {
        return vec![v1::NetworkUse { name: service.network_mode.clone(), ..v1::NetworkUse::default() }];
    }

    let mut networks = Vec::new();
    for reference in networks_or_default(service, compose, context.stack) {
        let key = reference.key.as_str();
        if let Some(declaration) = compose.networks.get(key) {
            networks.push(resolve_declared_network(reference, declaration.clone(), &service.key, context.stack));
        } else if key == "default" {
            // A stack has the network `default` even if the file does not declare it.
            networks.push(resolve_declared_network(reference, Declaration::default(), &service.key, context.stack));
        } else if BUILT_IN_NETWORKS.contains(&key) {
            networks.push(v1::NetworkUse { name: reference.key, ..reference.settings });
        } else {
            let message = undefined_reference_message(&service.key, "network", key, compose.networks.keys());
            problems.refuse(&reference.location, message);
        }
    }
    networks.sort_by(|a, b| a.name.cmp(&b.name));
    networks.dedup_by(|a, b| a.name == b.name);
    networks
}

/// Returns the networks that the service lists. A service without `networks:` joins the network `default`, if it is
/// part of a stack or if the file declares that network. `stack` is the stack's name, or empty for a single service.
fn networks_or_default(service: &Service, compose: &Compose, stack: &str) -> Vec<NetworkReference> {
    if let Some(networks) = &service.networks {
        return networks.clone();
    }
    if stack.is_empty() && !compose.networks.contains_key("default") {
        return Vec::new();
    }
    vec![NetworkReference {
        location: service.location.clone(),
        key: "default".to_owned(),
        settings: v1::NetworkUse::default(),
    }]
}

/// Combines a service's settings on a network with the network's top-level declaration. Unless the network is external,
/// the result includes the settings for creating it.
fn resolve_declared_network(
    reference: NetworkReference,
    declaration: Declaration<v1::Network>,
    service_key: &str,
    stack: &str,
) -> v1::NetworkUse {
    let Declaration { name, is_external, settings: mut network } = declaration;
    // Docker's client uses this label to find the networks of a stack.
    add_stack_label(&mut network.labels, stack);

    // The services of a stack reach each other by their short names, such as `db` rather than `shop_db`. So add the
    // service's key in the compose file as a network alias.
    let mut aliases = reference.settings.aliases;
    if !stack.is_empty() {
        aliases.insert(0, service_key.to_owned());
    }
    aliases.dedup();

    v1::NetworkUse {
        name: name_in_cluster(&reference.key, name.as_ref(), is_external, stack),
        aliases,
        // `own` holds the settings with which the cluster creates the network.
        own: (!is_external).then_some(network),
        ..reference.settings
    }
}

/// Returns the mounts of a service, sorted by target. The source of each is converted to an absolute path on the host,
/// or to the name that the volume has in the cluster. A mount whose source cannot be resolved is reported and omitted.
pub fn resolve_mounts(
    service: &Service,
    compose: &Compose,
    context: &DeployContext<'_>,
    problems: &mut Problems,
) -> Vec<v1::Mount> {
    let mut mounts = Vec::new();
    for located_mount in &service.mounts {
        let location = &located_mount.location;
        let mut mount = located_mount.value.clone();
        match mount.kind() {
            v1::MountKind::Bind => match resolve_host_path(&mount.source, context) {
                Ok(path) => {
                    warn_about_bind_mount(&path, &service.key, location, problems);
                    mount.source = path;
                }
                Err(error) => {
                    problems
                        .refuse(location, format!("service {}: volume: {error}; use an absolute path", service.key));
                    continue;
                }
            },
            v1::MountKind::Volume if !mount.source.is_empty() => {
                let Some(volume) = compose.volumes.get(&mount.source) else {
                    let declared = compose.volumes.keys();
                    let message = undefined_reference_message(&service.key, "volume", &mount.source, declared);
                    problems.refuse(location, message);
                    continue;
                };
                apply_volume_declaration(&mut mount, volume, context.stack);
            }
            // A tmpfs and an anonymous volume have no source to resolve.
            _ => {}
        }
        mounts.push(mount);
    }
    mounts.sort_by(|a, b| a.target.cmp(&b.target));
    mounts
}

/// Replaces the source of a mount with the name that its volume has in the cluster. Unless the volume is external, also
/// copies the settings for creating it into the mount.
fn apply_volume_declaration(mount: &mut v1::Mount, volume: &Declaration<v1::Mount>, stack: &str) {
    if !volume.is_external {
        mount.driver.clone_from(&volume.settings.driver);
        mount.driver_options.clone_from(&volume.settings.driver_options);
        mount.volume_labels.clone_from(&volume.settings.volume_labels);
    }
    mount.source = name_in_cluster(&mount.source, volume.name.as_ref(), volume.is_external, stack);
}

/// Warns if a service mounts wardroom's own files, or the socket of the node's Docker Engine.
///
/// Such a service, a reverse proxy for example, usually expects to find a Swarm's services through that socket. But the
/// engine is not in a Swarm. Only the Docker API socket of a wardroom manager shows the cluster's services.
fn warn_about_bind_mount(path: &str, service_key: &str, location: &SourceLocation, problems: &mut Problems) {
    if ENGINE_SOCKETS.contains(&path) {
        let warning = format!(
            "service {service_key}: {path} is the socket of a single machine's engine, which is not a Swarm and has no \
             services; to discover this cluster's services, mount {READ_ONLY_SOCKET_DIR} on a manager and use \
             unix://{READ_ONLY_SOCKET_DIR}/docker.sock"
        );
        problems.warn(location, warning);
    } else if let Some(warning) = mount_warning(service_key, path) {
        problems.warn(location, warning);
    }
}

/// Why the source of a bind mount cannot be converted to an absolute path.
#[derive(Debug, thiserror::Error)]
enum HostPathError {
    #[error("~ stands for HOME, which is not set")]
    NoHome,
    #[error("this file has no directory to resolve relative paths against")]
    NoDirectory,
}

/// Converts the source of a bind mount to an absolute path without `.` and `..`. A leading `~` means the user's `HOME`.
fn resolve_host_path(path: &str, context: &DeployContext<'_>) -> Result<String, HostPathError> {
    if let Some(below_home) = path.strip_prefix('~')
        && (below_home.is_empty() || below_home.starts_with('/'))
    {
        let home = (context.lookup_variable)("HOME").ok_or(HostPathError::NoHome)?;
        return Ok(normalize_path(&format!("{home}{below_home}")));
    }
    // If the compose text does not come from a file, there is no directory to which a path could be relative.
    if context.directory.is_empty() && !path.starts_with('/') {
        // A path that still starts with `~` has the form `~user`.
        return Err(if path.starts_with('~') { HostPathError::NoHome } else { HostPathError::NoDirectory });
    }
    Ok(absolute_path(path, context.directory))
}

/// Returns an absolute path without `.` and `..`. A relative `path` is resolved against `directory`.
pub fn absolute_path(path: &str, directory: &str) -> String {
    if path.starts_with('/') { normalize_path(path) } else { normalize_path(&format!("{directory}/{path}")) }
}

/// Removes `.`, `..` and repeated slashes from an absolute path, without looking at the file system.
fn normalize_path(path: &str) -> String {
    let mut components: Vec<&str> = Vec::new();
    for component in path.split('/') {
        match component {
            "" | "." => {}
            ".." => {
                components.pop();
            }
            name => components.push(name),
        }
    }
    format!("/{}", components.join("/"))
}

/// Returns the error message for a service that refers to an undeclared object. `kind` is the type of that object, such
/// as `network`. If one of the declared names is similar, the message suggests it.
pub fn undefined_reference_message<'a>(
    service_key: &str,
    kind: &str,
    name: &str,
    declared_names: impl Iterator<Item = &'a String>,
) -> String {
    match did_you_mean::suggest(name, declared_names.map(String::as_str)) {
        Some(suggestion) => format!("service {service_key}: undefined {kind} \"{name}\"; did you mean {suggestion}?"),
        None => {
            format!("service {service_key}: undefined {kind} \"{name}\"; declare it under the top-level `{kind}s:`")
        }
    }
}
