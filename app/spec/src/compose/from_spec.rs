//! Converts a service spec into a stack file, so that it can be edited as text. Omits Docker's defaults. `to_spec`
//! without a stack's name gives the same service again.

use wardroom_api::Word;
use wardroom_api::v1::{self, Executor, MountKind, OnChange, Protocol, reload};
use wardroom_engine::settings::{MOUNT, NETWORK, NETWORK_USE, SETTINGS, SUBNET};
use wardroom_view::format;

use super::settings::write;
use super::write_yaml::{Map, filled, list, number, pairs, plain, text};
use super::yaml_tree::Node;
use crate::config_name::{CONFIG, shown};
use crate::enum_names::on_change;

/// The file with one service under its own name, and the objects that it refers to.
pub fn write_service(spec: &v1::ServiceSpec) -> Node {
    let run = spec.run.clone().unwrap_or_default();
    let options = run.options.clone().unwrap_or_default();
    let mut file = Map::default();
    let mut services = Map::default();
    services.put_key(&spec.name, service(spec, &run, &options));
    file.put("services", services.node());
    let secrets = spec.grants.iter().filter(|grant| !is_config(grant));
    file.put_filled("secrets", named(secrets.map(|grant| (grant.secret_name.as_str(), outside()))));
    let configs = spec.grants.iter().filter(|grant| is_config(grant));
    file.put_filled("configs", named(configs.map(|grant| (shown(&grant.secret_name), outside()))));
    let own = |name: &str| options.networks.iter().find(|network| network.name == name)?.own.as_ref();
    let networks = run.networks.iter().filter(|name| !super::resolve::OF_EVERY_ENGINE.contains(&name.as_str()));
    file.put_filled("networks", named(networks.map(|name| (name.as_str(), own(name).map_or_else(outside, network)))));
    let volumes = run.mounts.iter().filter(|mount| mount.kind() == MountKind::Volume && !mount.source.is_empty());
    file.put_filled("volumes", named(volumes.map(|mount| (mount.source.as_str(), volume(mount)))));
    file.node()
}

/// An object that exists already.
fn outside() -> Map {
    filled([("external", plain(true))])
}

/// Adds each name only once.
fn named<'a>(entries: impl Iterator<Item = (&'a str, Map)>) -> Node {
    let mut map = Map::default();
    for (name, entry) in entries {
        if !map.has(name) {
            map.put_key(name, entry.node());
        }
    }
    map.node()
}

fn is_config(grant: &v1::Grant) -> bool {
    grant.secret_name.starts_with(CONFIG)
}

fn network(own: &v1::Network) -> Map {
    let mut map = write(NETWORK, own);
    map.put_filled("ipam.config", list(own.subnets.iter().map(|subnet| write(SUBNET, subnet).node())));
    map
}

fn volume(mount: &v1::Mount) -> Map {
    let map = filled([
        ("driver", text(&mount.driver)),
        ("driver_opts", pairs(&mount.driver_options)),
        ("labels", pairs(&mount.volume_labels)),
    ]);
    if map.is_empty() { outside() } else { map }
}

fn service(spec: &v1::ServiceSpec, run: &v1::RunSpec, options: &v1::ContainerOptions) -> Node {
    let mut map = write(SETTINGS, spec);
    if !spec.global {
        map.put("deploy.replicas", plain(spec.replicas));
    }
    if options.no_entrypoint {
        map.put("entrypoint", list([]));
    }
    // A list is enough if only the names are needed.
    let uses = run.networks.iter().map(|name| {
        let used = options.networks.iter().find(|network| network.name == *name).cloned().unwrap_or_default();
        (name.as_str(), write(NETWORK_USE, &used))
    });
    let says_more = uses.clone().any(|(_, used)| !used.is_empty());
    let networks = if says_more { named(uses) } else { list(run.networks.iter().map(|name| text(name))) };
    map.put_filled("networks", networks);
    map.put_filled("volumes", list(run.mounts.iter().map(|mount| write(MOUNT, mount).node())));
    map.put_filled("ports", list(run.ports.iter().map(port)));
    let files = |configs: bool| list(spec.grants.iter().filter(|grant| is_config(grant) == configs).map(secret));
    map.put_filled("secrets", files(false));
    map.put_filled("configs", files(true));
    if spec.executor() != Executor::Container {
        map.put("x-wardroom.executor", text(spec.executor().word()));
    }
    if run.take_over {
        map.put("x-wardroom.take_over", plain(true));
    }
    let reload = run.reload.as_ref().and_then(|reload| reload.how.as_ref()).map(|how| match how {
        reload::How::Pidfile(it) => filled([("pidfile", text(&it.path)), ("signal", text(&it.signal))]),
        reload::How::Unit(unit) => filled([("unit", text(unit))]),
        reload::How::Command(it) => filled([("command", list(it.words.iter().map(|word| text(word))))]),
    });
    let restarted = run.reload.as_ref().and_then(v1::Reload::restarted_unit);
    let restart = restarted.map(|unit| filled([("restart_unit", text(unit))]));
    map.put_filled("x-wardroom.reload", restart.or(reload).unwrap_or_default().node());
    map.node()
}

fn port(port: &v1::Port) -> Node {
    let protocol = port.protocol().word();
    let map = filled([
        ("target", plain(port.target)),
        ("published", number(port.published)),
        ("protocol", text(if protocol == Protocol::Tcp.word() { "" } else { protocol })),
        ("mode", text(if port.on_host { "host" } else { "" })),
        ("host_ip", text(&port.address)),
    ]);
    map.node()
}

fn secret(grant: &v1::Grant) -> Node {
    let name = shown(&grant.secret_name);
    let usual = if is_config(grant) { format!("/{name}") } else { name.to_owned() };
    let is_auto = matches!(grant.on_change(), OnChange::Auto | OnChange::Unspecified);
    let change = if is_auto { String::new() } else { on_change(grant) };
    let mut map = filled([
        ("target", text(if grant.target == usual { "" } else { &grant.target })),
        ("uid", number(grant.uid)),
        ("gid", number(grant.gid)),
        ("mode", if grant.mode == 0o444 { text("") } else { plain(format::mode(grant.mode)) }),
        ("x-on-change", text(&change)),
    ]);
    if map.is_empty() {
        return text(name);
    }
    map.put("source", text(name));
    map.node()
}
