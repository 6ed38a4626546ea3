//! Finds the settings of a service that would damage a node or break Docker's clients. Managers refuse new ones, and
//! `status` reports those that an earlier release has stored.

use std::net::IpAddr;
use std::path::Path;

use ipnet::IpNet;

use crate::v1::{Mount, MountKind, Network, RunSpec, Subnet};

/// Another path to `/run/secrets`. In most images, `/var/run` is a link to `/run`.
pub const VAR_RUN_SECRETS: &str = "/var/run/secrets";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mistake {
    #[error(
        "the target {target} is inside the mount at {mount}, where it would replace a file on the node; choose a \
         target outside the mount, or mount only the other files"
    )]
    TargetInMount { target: String, mount: String },
    #[error("the target {target} is inside {mount}, which the engine mounts over it; choose another target")]
    CoveredTarget { target: String, mount: String },
    #[error("the mount at {mount} would hide the secrets in most images; mount it elsewhere")]
    HiddenSecrets { mount: String },
    #[error("the targets {target} and {other} are the same path in most images; rename one of them")]
    SamePath { target: String, other: String },
    #[error("the {setting} {text:?} is not an IP address; use a value such as 10.9.0.1")]
    NotAnAddress { setting: &'static str, text: String },
    #[error("the {setting} {text:?} is not an address range; use a value such as 10.9.0.0/24")]
    NotARange { setting: &'static str, text: String },
}

/// Returns the settings of a service that would damage a node or break Docker's clients. `targets` are the normalized
/// file paths of the service's secrets.
pub fn find_in_service(run: &RunSpec, targets: &[&str]) -> Vec<Mistake> {
    let mut mistakes: Vec<Mistake> = targets.iter().filter_map(|target| find_in_target(run, target, targets)).collect();
    let hides_secrets =
        |mount: &&Mount| Path::new(&mount.target) == VAR_RUN_SECRETS || (is_var_run(mount) && !has_usable_var_run(run));
    let hiding = run.mounts.iter().find(hides_secrets).filter(|_| !targets.is_empty());
    mistakes.extend(hiding.map(|mount| Mistake::HiddenSecrets { mount: mount.target.clone() }));
    let Some(options) = &run.options else { return mistakes };

    for server in &options.dns {
        check_address("DNS server", server, &mut mistakes);
    }
    for network_use in &options.networks {
        check_address("address", &network_use.ipv4_address, &mut mistakes);
        check_address("address", &network_use.ipv6_address, &mut mistakes);
        // `own` defines a network that the workers create themselves.
        if let Some(network) = &network_use.own {
            mistakes.extend(find_in_network(network));
        }
    }
    mistakes
}

pub fn find_in_network(network: &Network) -> Vec<Mistake> {
    network.subnets.iter().flat_map(find_in_subnet).collect()
}

pub fn find_in_subnet(subnet: &Subnet) -> Vec<Mistake> {
    let mut mistakes = Vec::new();
    check_range("subnet", &subnet.subnet, &mut mistakes);
    check_address("gateway", &subnet.gateway, &mut mistakes);
    check_range("ip_range", &subnet.ip_range, &mut mistakes);
    mistakes
}

/// Returns whether Docker accepts the text as an IP address. An IPv6 address may end with a zone, as in `fe80::1%eth0`.
pub fn is_address(text: &str) -> bool {
    match text.split_once('%') {
        Some((address, _zone)) => matches!(address.parse(), Ok(IpAddr::V6(_))),
        None => text.parse::<IpAddr>().is_ok(),
    }
}

/// If the target is below [`VAR_RUN_SECRETS`], returns the first path component after that directory.
pub fn name_in_var_run(target: &str) -> Option<&str> {
    let relative_path = target.strip_prefix(VAR_RUN_SECRETS)?.strip_prefix('/')?;
    relative_path.split('/').next()
}

/// Adds a mistake if the setting has a value that is not an IP address.
fn check_address(setting: &'static str, text: &str, mistakes: &mut Vec<Mistake>) {
    if !text.is_empty() && !is_address(text) {
        mistakes.push(Mistake::NotAnAddress { setting, text: text.to_owned() });
    }
}

/// Adds a mistake if the setting has a value that is not an address range.
fn check_range(setting: &'static str, text: &str, mistakes: &mut Vec<Mistake>) {
    if !text.is_empty() && text.parse::<IpNet>().is_err() {
        mistakes.push(Mistake::NotARange { setting, text: text.to_owned() });
    }
}

/// Returns a mistake if the secret file `target` would have the same path as another of the service's secret files, or
/// would lie inside one of its mounts.
fn find_in_target(run: &RunSpec, target: &str, all_targets: &[&str]) -> Option<Mistake> {
    // Relative targets are in `/run/secrets`, and `/var/run` is usually a link to `/run`. So the target
    // `/var/run/secrets/NAME` collides with the relative target `NAME`, and with targets below it.
    if let Some(name) = name_in_var_run(target)
        && let Some(other) = all_targets.iter().find(|other| other.split('/').next() == Some(name))
    {
        return Some(Mistake::SamePath { target: target.to_owned(), other: (*other).to_owned() });
    }
    if Path::new(target).starts_with("/dev") {
        return Some(Mistake::CoveredTarget { target: target.to_owned(), mount: "/dev".to_owned() });
    }
    // An anonymous volume is removed with its container, so a target inside it cannot replace a file of the node.
    let mount =
        run.mounts.iter().find(|mount| !is_anonymous_volume(mount) && Path::new(target).starts_with(&mount.target))?;
    Some(Mistake::TargetInMount { target: target.to_owned(), mount: mount.target.clone() })
}

/// Whether the service has a mount at `/var/run` into which the worker can mount the secrets again.
pub fn has_usable_var_run(run: &RunSpec) -> bool {
    run.mounts.iter().any(|mount| is_var_run(mount) && !mount.read_only)
        && run.mounts.iter().all(|mount| !Path::new(&mount.target).starts_with(VAR_RUN_SECRETS))
}

fn is_var_run(mount: &Mount) -> bool {
    Path::new(&mount.target) == "/var/run"
}

/// Returns whether the mount is a plain, writable volume without a name. Such a volume is created and removed together
/// with its container.
pub fn is_anonymous_volume(mount: &Mount) -> bool {
    mount.kind() == MountKind::Volume && mount.source.is_empty() && mount.driver_options.is_empty() && !mount.read_only
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::NetworkUse;

    #[test]
    fn a_target_must_be_outside_every_mount_that_outlasts_the_container() {
        for (kind, source, mount, target, is_wrong) in [
            (MountKind::Bind, "/srv", "/etc/app", "/etc/app/db.conf", true),
            (MountKind::Bind, "/srv", "/etc//app/", "/etc/app/deep/db.conf", true),
            (MountKind::Bind, "/srv/db.conf", "/etc/db.conf", "/etc/db.conf", true),
            (MountKind::Volume, "data", "/data", "/data/key", true),
            (MountKind::Tmpfs, "", "/tmp", "/tmp/key", true),
            (MountKind::Volume, "", "/data", "/data/key", false),
            (MountKind::Volume, "", "/data", "/dev/shm/key", true),
            (MountKind::Volume, "data", "/var/run/secrets/", "key", true),
            (MountKind::Tmpfs, "", "/var/run", "key", false),
            (MountKind::Bind, "/srv", "/etc/app", "/etc/app2/db.conf", false),
            (MountKind::Bind, "/srv", "/etc/app", "etc/app/db.conf", false),
        ] {
            let mounts =
                vec![Mount { kind: kind.into(), source: source.into(), target: mount.into(), ..Mount::default() }];
            let mistakes = find_in_service(&RunSpec { mounts, ..RunSpec::default() }, &[target]);
            assert_eq!(!mistakes.is_empty(), is_wrong, "{target} with {mount}");
        }
    }

    #[test]
    fn a_mount_at_var_run_must_leave_room_for_the_secrets() {
        let mount = |target: &str, read_only| Mount { target: target.into(), read_only, ..Mount::default() };
        for mounts in
            [vec![mount("/var/run", true)], vec![mount("/var/run", false), mount("/var/run/secrets/x", false)]]
        {
            let run = RunSpec { mounts, ..RunSpec::default() };
            assert_eq!(find_in_service(&run, &["key"]), [Mistake::HiddenSecrets { mount: "/var/run".into() }]);
            assert_eq!(find_in_service(&run, &[]), []);
        }
    }

    #[test]
    fn a_name_below_var_run_secrets_is_that_below_run_secrets() {
        let count = |targets| find_in_service(&RunSpec::default(), targets).len();
        assert_eq!(count(&["/var/run/secrets/tls/key", "tls/crt"]), 1);
        assert_eq!(count(&["/var/run/secrets/tls/key", "/var/run/secrets/tls/crt", "db"]), 0);
    }

    #[test]
    fn addresses_and_ranges_are_those_that_docker_reads() {
        for (dns, subnet, gateway, count) in [
            ("10.0.0.2", "10.9.0.0/24", "10.9.0.1", 0),
            ("fe80::1%eth0", "fd00::/64", "", 0),
            ("dns.corp.example", "10.9.0.0/24", "", 1),
            ("10.0.0.2:53", "10.9.0.0", "10.9.0.1/24", 3),
        ] {
            let subnets = vec![Subnet { subnet: subnet.into(), gateway: gateway.into(), ip_range: String::new() }];
            let mut run = RunSpec::default();
            let options = run.options.get_or_insert_default();
            options.dns.push(dns.into());
            options
                .networks
                .push(NetworkUse { own: Some(Network { subnets, ..Network::default() }), ..NetworkUse::default() });
            assert_eq!(find_in_service(&run, &[]).len(), count, "{dns} {subnet} {gateway}");
        }
    }
}
