//! Finds the settings of a service that would damage a node or break Docker's clients. Managers refuse new ones, and
//! `status` reports those that an earlier release has stored.

use std::net::IpAddr;
use std::path::Path;

use ipnet::IpNet;

use crate::v1::{Mount, MountKind, Network, RunSpec, Subnet};

/// The directory of the secrets by its other name: most images have `/var/run` as a link to `/run`.
pub const VAR_RUN_SECRETS: &str = "/var/run/secrets";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mistake {
    #[error(
        "the target {target} is inside the mount at {mount}, where it would replace a file on the node; choose a \
         target outside the mount, or mount only the other files"
    )]
    TargetInMount { target: String, mount: String },
    #[error("the targets {target} and {other} are the same path in most images; rename one of them")]
    SamePlace { target: String, other: String },
    #[error("the {setting} {text:?} is not an IP address; use a value such as 10.9.0.1")]
    NotAnAddress { setting: &'static str, text: String },
    #[error("the {setting} {text:?} is not an address range; use a value such as 10.9.0.0/24")]
    NotARange { setting: &'static str, text: String },
}

/// `targets` are those of the service's grants, in normal form.
pub fn of_service(run: &RunSpec, targets: &[&str]) -> Vec<Mistake> {
    let mut found: Vec<Mistake> = targets.iter().filter_map(|target| of_target(run, target, targets)).collect();
    let Some(options) = &run.options else { return found };
    found.extend(options.dns.iter().filter_map(|server| of_address("DNS server", server)));
    for used in &options.networks {
        found.extend([&used.ipv4_address, &used.ipv6_address].into_iter().filter_map(|it| of_address("address", it)));
        found.extend(used.own.iter().flat_map(of_network));
    }
    found
}

pub fn of_network(network: &Network) -> Vec<Mistake> {
    network.subnets.iter().flat_map(of_subnet).collect()
}

pub fn of_subnet(subnet: &Subnet) -> Vec<Mistake> {
    let range = |setting, text: &String| {
        let is_wrong = !text.is_empty() && text.parse::<IpNet>().is_err();
        is_wrong.then(|| Mistake::NotARange { setting, text: text.clone() })
    };
    let all =
        [range("subnet", &subnet.subnet), of_address("gateway", &subnet.gateway), range("ip_range", &subnet.ip_range)];
    all.into_iter().flatten().collect()
}

/// Whether Docker can read the text as an address. That of a link may have an interface after `%`.
pub fn is_address(text: &str) -> bool {
    match text.split_once('%') {
        Some((address, _)) => matches!(address.parse(), Ok(IpAddr::V6(_))),
        None => text.parse::<IpAddr>().is_ok(),
    }
}

/// The first name of a path below [`VAR_RUN_SECRETS`].
pub fn name_in_var_run(target: &str) -> Option<&str> {
    target.strip_prefix(VAR_RUN_SECRETS)?.strip_prefix('/')?.split('/').next()
}

fn of_address(setting: &'static str, text: &str) -> Option<Mistake> {
    (!text.is_empty() && !is_address(text)).then(|| Mistake::NotAnAddress { setting, text: text.to_owned() })
}

fn of_target(run: &RunSpec, target: &str, targets: &[&str]) -> Option<Mistake> {
    if let Some(name) = name_in_var_run(target)
        && let Some(other) = targets.iter().find(|other| other.split('/').next() == Some(name))
    {
        return Some(Mistake::SamePlace { target: target.to_owned(), other: (*other).to_owned() });
    }
    let mut mounts = run.mounts.iter().filter(|mount| !is_own_volume(mount));
    let mount = mounts.find(|mount| Path::new(target).starts_with(&mount.target))?;
    Some(Mistake::TargetInMount { target: target.to_owned(), mount: mount.target.clone() })
}

/// Whether the mount is a plain volume without a name, which begins and ends with its container.
pub fn is_own_volume(mount: &Mount) -> bool {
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
            (MountKind::Bind, "/srv", "/etc/app", "/etc/app2/db.conf", false),
            (MountKind::Bind, "/srv", "/etc/app", "etc/app/db.conf", false),
        ] {
            let mounts =
                vec![Mount { kind: kind.into(), source: source.into(), target: mount.into(), ..Mount::default() }];
            let found = of_service(&RunSpec { mounts, ..RunSpec::default() }, &[target]);
            assert_eq!(!found.is_empty(), is_wrong, "{target} with {mount}");
        }
    }

    #[test]
    fn a_name_below_var_run_secrets_is_that_below_run_secrets() {
        let count = |targets| of_service(&RunSpec::default(), targets).len();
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
            assert_eq!(of_service(&run, &[]).len(), count, "{dns} {subnet} {gateway}");
        }
    }
}
