//! Converts a service spec into a stack file, so that it can be edited as text. Settings that have Docker's default
//! value are omitted. If `to_spec` reads the file with an empty stack name, it produces the same service again.

use wardroom_api::Labeled;
use wardroom_api::v1::{self, Executor, MountKind, OnChange, Protocol, reload};
use wardroom_engine::settings::{MOUNT, NETWORK, NETWORK_USE, SETTINGS, SUBNET};
use wardroom_view::format;

use super::resolve::BUILT_IN_NETWORKS;
use super::settings::write_settings;
use super::write_yaml::{MapBuilder, list_node, map_node, plain_node, text_list_node, text_node};
use super::yaml_tree::Node;
use crate::config_name::{CONFIG_PREFIX, display_name};
use crate::enum_names::format_on_change;
use crate::grant::DEFAULT_MODE;

/// Builds a stack file that contains one service, and declares the secrets, configs, networks and volumes that it uses.
pub fn write_service(spec: &v1::ServiceSpec) -> Node {
    let run = spec.run.clone().unwrap_or_default();
    let options = run.options.clone().unwrap_or_default();
    let mut services = MapBuilder::default();
    services.set_key(&spec.name, service_node(spec, &run, &options));

    let mut secrets = MapBuilder::default();
    let mut configs = MapBuilder::default();
    for grant in &spec.grants {
        if is_config(grant) {
            configs.set_key_if_missing(display_name(&grant.secret_name), external_declaration());
        } else {
            secrets.set_key_if_missing(&grant.secret_name, external_declaration());
        }
    }

    let mut file = MapBuilder::default();
    file.set("services", services.into_node());
    file.set_unless_empty("secrets", secrets.into_node());
    file.set_unless_empty("configs", configs.into_node());
    file.set_unless_empty("networks", network_declarations(&run, &options));
    file.set_unless_empty("volumes", volume_declarations(&run));
    file.into_node()
}

/// Builds `external: true`, which declares an object that already exists and that the file does not manage.
fn external_declaration() -> Node {
    let mut declaration = MapBuilder::default();
    declaration.set("external", plain_node(true));
    declaration.into_node()
}

fn is_config(grant: &v1::Grant) -> bool {
    grant.secret_name.starts_with(CONFIG_PREFIX)
}

/// Builds the top-level `networks:` section. If the service's spec contains the definition of a network, that
/// definition is written. Any other network is declared as `external`.
fn network_declarations(run: &v1::RunSpec, options: &v1::ContainerOptions) -> Node {
    let mut declarations = MapBuilder::default();
    for name in &run.networks {
        if BUILT_IN_NETWORKS.contains(&name.as_str()) {
            continue;
        }
        let declaration = match find_network_settings(options, name) {
            Some(v1::NetworkUse { own: Some(network), .. }) => network_declaration(network),
            _ => external_declaration(),
        };
        declarations.set_key_if_missing(name, declaration);
    }
    declarations.into_node()
}

fn find_network_settings<'a>(options: &'a v1::ContainerOptions, name: &str) -> Option<&'a v1::NetworkUse> {
    options.networks.iter().find(|network| network.name == name)
}

fn network_declaration(network: &v1::Network) -> Node {
    let mut declaration = write_settings(NETWORK, network);
    let subnets = network.subnets.iter().map(|subnet| write_settings(SUBNET, subnet).into_node());
    declaration.set_unless_empty("ipam.config", list_node(subnets));
    declaration.into_node()
}

/// Builds the top-level `volumes:`, with an entry for each named volume that the service mounts.
fn volume_declarations(run: &v1::RunSpec) -> Node {
    let mut declarations = MapBuilder::default();
    for mount in &run.mounts {
        if mount.kind() == MountKind::Volume && !mount.source.is_empty() {
            declarations.set_key_if_missing(&mount.source, volume_declaration(mount));
        }
    }
    declarations.into_node()
}

/// Builds the declaration of a mount's volume. It is external if the mount has no settings for creating the volume.
fn volume_declaration(mount: &v1::Mount) -> Node {
    let mut declaration = MapBuilder::default();
    declaration.set_unless_empty("driver", text_node(&mount.driver));
    declaration.set_unless_empty("driver_opts", map_node(&mount.driver_options));
    declaration.set_unless_empty("labels", map_node(&mount.volume_labels));
    if declaration.is_empty() { external_declaration() } else { declaration.into_node() }
}

/// Builds the entry of a service under `services:`.
fn service_node(spec: &v1::ServiceSpec, run: &v1::RunSpec, options: &v1::ContainerOptions) -> Node {
    let mut service = write_settings(SETTINGS, spec);
    if !spec.global {
        service.set("deploy.replicas", plain_node(spec.replicas));
    }
    if options.no_entrypoint {
        service.set("entrypoint", list_node([]));
    }

    let mounts = run.mounts.iter().map(|mount| write_settings(MOUNT, mount).into_node());
    let secrets = spec.grants.iter().filter(|grant| !is_config(grant));
    let configs = spec.grants.iter().filter(|grant| is_config(grant));
    service.set_unless_empty("networks", service_networks_node(run, options));
    service.set_unless_empty("volumes", list_node(mounts));
    service.set_unless_empty("ports", list_node(run.ports.iter().map(port_node)));
    service.set_unless_empty("secrets", list_node(secrets.map(grant_node)));
    service.set_unless_empty("configs", list_node(configs.map(grant_node)));

    if spec.executor() != Executor::Container {
        service.set("x-wardroom.executor", text_node(spec.executor().label()));
    }
    if run.take_over {
        service.set("x-wardroom.take_over", plain_node(true));
    }
    if let Some(reload) = &run.reload {
        service.set_unless_empty("x-wardroom.reload", reload_node(reload));
    }
    service.into_node()
}

/// Builds `networks:` of a service: a map if it has settings on any of its networks, and otherwise a list of names.
fn service_networks_node(run: &v1::RunSpec, options: &v1::ContainerOptions) -> Node {
    let mut settings_by_name = MapBuilder::default();
    let mut has_settings = false;
    for name in &run.networks {
        let network = find_network_settings(options, name).cloned().unwrap_or_default();
        let settings = write_settings(NETWORK_USE, &network);
        has_settings |= !settings.is_empty();
        settings_by_name.set_key_if_missing(name, settings.into_node());
    }
    if has_settings { settings_by_name.into_node() } else { text_list_node(&run.networks) }
}

/// Builds `x-wardroom.reload`, which says how programs on the host are told that their files have changed.
fn reload_node(reload: &v1::Reload) -> Node {
    let mut map = MapBuilder::default();
    // A spec stores `restart_unit` as an ordinary command that restarts the systemd unit. Check for that first, so that
    // it is written back as `restart_unit` and not as `command`.
    if let units @ [_, ..] = reload.restarted_units() {
        map.set_unless_empty("restart_unit", text_node(&units.join(" ")));
        return map.into_node();
    }
    match &reload.how {
        Some(reload::How::Pidfile(pidfile)) => {
            map.set_unless_empty("pidfile", text_node(&pidfile.path));
            map.set_unless_empty("signal", text_node(&pidfile.signal));
        }
        Some(reload::How::Unit(unit)) => map.set_unless_empty("unit", text_node(unit)),
        Some(reload::How::Command(command)) => map.set_unless_empty("command", text_list_node(&command.words)),
        None => {}
    }
    map.into_node()
}

/// Builds the long form of a port, without the fields that have their default value.
fn port_node(port: &v1::Port) -> Node {
    let mut map = MapBuilder::default();
    map.set("target", plain_node(port.target));
    if port.published != 0 {
        map.set("published", plain_node(port.published));
    }
    if !matches!(port.protocol(), Protocol::Tcp | Protocol::Unspecified) {
        map.set("protocol", text_node(port.protocol().label()));
    }
    if port.on_host {
        map.set("mode", text_node("host"));
    }
    map.set_unless_empty("host_ip", text_node(&port.address));
    map.into_node()
}

/// Builds an element of a service's `secrets:` or `configs:`. If the grant has only default settings, the element is
/// just the name.
fn grant_node(grant: &v1::Grant) -> Node {
    let name = display_name(&grant.secret_name);
    let default_target = if is_config(grant) { format!("/{name}") } else { name.to_owned() };

    let mut map = MapBuilder::default();
    if grant.target != default_target {
        map.set_unless_empty("target", text_node(&grant.target));
    }
    if grant.uid != 0 {
        map.set("uid", plain_node(grant.uid));
    }
    if grant.gid != 0 {
        map.set("gid", plain_node(grant.gid));
    }
    if grant.mode != DEFAULT_MODE {
        map.set("mode", plain_node(format::mode(grant.mode)));
    }
    if !matches!(grant.on_change(), OnChange::Auto | OnChange::Unspecified) {
        map.set("x-on-change", text_node(&format_on_change(grant)));
    }

    if map.is_empty() {
        return text_node(name);
    }
    map.set("source", text_node(name));
    map.into_node()
}
