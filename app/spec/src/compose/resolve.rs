//! Resolves the networks, volumes and host paths that a service names.

use wardroom_api::v1;

use super::fields::At;
use super::problem::Problems;
use super::schema::{Compose, Declared, NetworkUse, Service};
use super::to_spec::{DeployContext, full_name, label};
use crate::did_you_mean;

/// Networks that need no declaration.
pub const OF_EVERY_ENGINE: &[&str] = &["host", "none", "bridge"];

/// The socket of a machine's container engine, under both names of its folder.
const ENGINE_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];
/// The folder with the socket at which a manager's daemon serves Docker's API, unless its options name another one. A
/// mount of the socket alone would break when the daemon restarts.
const SOCKETS: &str = "/run/wardroom";

/// The networks of a service, by name, with its settings on each. Without any, the service joins the stack's default
/// network, which is created like the stack's other networks.
pub fn networks(
    service: &Service,
    compose: &Compose,
    context: &DeployContext<'_>,
    problems: &mut Problems,
) -> Vec<v1::NetworkUse> {
    if !service.network_mode.is_empty() {
        return vec![v1::NetworkUse { name: service.network_mode.clone(), ..v1::NetworkUse::default() }];
    }
    let usual = || {
        let is_wanted = !context.stack.is_empty() || compose.networks.contains_key("default");
        let on_default =
            NetworkUse { place: service.place.clone(), key: "default".to_owned(), shape: v1::NetworkUse::default() };
        is_wanted.then_some(on_default).into_iter().collect()
    };
    let mut uses = Vec::new();
    for NetworkUse { place, key, shape } in service.networks.clone().unwrap_or_else(usual) {
        let declared = compose.networks.get(&key).cloned();
        let declared = declared.or_else(|| (key == "default").then(Declared::default));
        let Some(Declared { name, external, mut own }) = declared else {
            // Only the name of the engine's own networks is known.
            if OF_EVERY_ENGINE.contains(&key.as_str()) {
                uses.push(v1::NetworkUse { name: key, ..shape });
            } else {
                problems.refuse(&place, undefined(&service.key, "network", &key, compose.networks.keys()));
            }
            continue;
        };
        // Docker's client finds the networks of a stack by this label.
        label(&mut own.labels, context.stack);
        // Within the stack, services find each other by their keys. The full name is only used in the cluster.
        let own_key = (!context.stack.is_empty()).then(|| service.key.clone());
        let mut aliases: Vec<String> = own_key.into_iter().chain(shape.aliases).collect();
        aliases.dedup();
        uses.push(v1::NetworkUse {
            name: full_name(&key, name.as_ref(), external, context.stack),
            aliases,
            own: (!external).then_some(own),
            ..shape
        });
    }
    uses.sort_by(|a, b| a.name.cmp(&b.name));
    uses.dedup_by(|a, b| a.name == b.name);
    uses
}

/// Sorted by target.
pub fn mounts(
    service: &Service,
    compose: &Compose,
    context: &DeployContext<'_>,
    problems: &mut Problems,
) -> Vec<v1::Mount> {
    let key = &service.key;
    let mut mounts = Vec::new();
    for At { place, value } in &service.mounts {
        let mut mount = value.clone();
        let written = &value.source;
        match value.kind() {
            v1::MountKind::Bind => {
                let Some(path) = on_the_host(written, context) else {
                    let reason = if written.starts_with('~') {
                        "~ stands for HOME, which is not set"
                    } else {
                        "this file has no directory to resolve relative paths against"
                    };
                    problems.refuse(place, format!("service {key}: volume: {reason}; use an absolute path"));
                    continue;
                };
                if ENGINE_SOCKETS.contains(&path.as_str()) {
                    let text = format!(
                        "service {key}: {path} is the socket of a single machine's engine, which is not a Swarm and \
                         has no services; to access this cluster, mount {SOCKETS} on a manager and use \
                         unix://{SOCKETS}/docker.sock"
                    );
                    problems.warn(place, text);
                }
                mount.source = path;
            }
            v1::MountKind::Volume if !written.is_empty() => {
                let Some(volume) = compose.volumes.get(written) else {
                    problems.refuse(place, undefined(key, "volume", written, compose.volumes.keys()));
                    continue;
                };
                if !volume.external {
                    let v1::Mount { driver, driver_options, volume_labels, .. } = volume.own.clone();
                    mount = v1::Mount { driver, driver_options, volume_labels, ..mount };
                }
                mount.source = full_name(written, volume.name.as_ref(), volume.external, context.stack);
            }
            _ => {}
        }
        mounts.push(mount);
    }
    mounts.sort_by(|a, b| a.target.cmp(&b.target));
    mounts
}

/// Converts a path to an absolute one without `.` and `..`.
fn on_the_host(path: &str, context: &DeployContext<'_>) -> Option<String> {
    match path.strip_prefix('~') {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => {
            Some(normal(&format!("{}{rest}", (context.lookup)("HOME")?)))
        }
        _ if context.folder.is_empty() && !path.starts_with('/') => None,
        _ => Some(absolute(path, context.folder)),
    }
}

/// The path from the root, for a path that may be relative to the folder.
pub fn absolute(path: &str, folder: &str) -> String {
    if path.starts_with('/') { normal(path) } else { normal(&format!("{folder}/{path}")) }
}

fn normal(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/').filter(|part| !part.is_empty() && *part != ".") {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    format!("/{}", parts.join("/"))
}

/// Docker's error for an undefined reference, with a similar name if there is one.
pub fn undefined<'a>(key: &str, noun: &str, name: &str, names: impl Iterator<Item = &'a String>) -> String {
    match did_you_mean::suggest(name, names.map(String::as_str)) {
        Some(near) => format!("service {key}: undefined {noun} \"{name}\"; did you mean {near}?"),
        None => format!("service {key}: undefined {noun} \"{name}\"; declare it under the top-level `{noun}s:`"),
    }
}
