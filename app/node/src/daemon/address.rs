//! Resolves the listen and advertise addresses by Docker's rules. An address can be given as an IP address or an
//! interface. Without a port, the advertise address uses the listen port. If there are several possible addresses, the
//! administrator has to choose.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::Path;

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::SockaddrStorage;
use wardroom_api::{PORT, SPARE_PORTS};

const EVERYWHERE: &str = "0.0.0.0";
/// The advice in every error that asks the administrator to choose.
const SPECIFY: &str = "specify one with --advertise-addr";
/// Has a folder for each interface, with the link `device` if it is a hardware interface.
const INTERFACES: &str = "/sys/class/net";

/// A network interface with its addresses, in the kernel's order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    pub is_up: bool,
    pub is_loopback: bool,
    /// Whether it is a hardware interface, and not a bridge, a tunnel or a veth pair.
    pub is_device: bool,
    pub addresses: Vec<IpAddr>,
}

pub fn interfaces() -> io::Result<Vec<Interface>> {
    let mut found: Vec<Interface> = Vec::new();
    for entry in getifaddrs()? {
        let address = entry.address.as_ref().and_then(ip);
        match found.iter_mut().find(|known| known.name == entry.interface_name) {
            Some(known) => known.addresses.extend(address),
            None => found.push(Interface {
                is_up: entry.flags.contains(InterfaceFlags::IFF_UP),
                is_loopback: entry.flags.contains(InterfaceFlags::IFF_LOOPBACK),
                is_device: Path::new(INTERFACES).join(&entry.interface_name).join("device").exists(),
                name: entry.interface_name,
                addresses: address.into_iter().collect(),
            }),
        }
    }
    Ok(found)
}

fn ip(address: &SockaddrStorage) -> Option<IpAddr> {
    let v4 = address.as_sockaddr_in().map(|address| address.ip().into());
    v4.or_else(|| address.as_sockaddr_in6().map(|address| address.ip().into()))
}

/// Why an address cannot be used. The messages are Docker's where Docker has one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    #[error("listen address must be an IP address or network interface (with port number), not `{0}`")]
    Listen(String),
    #[error(
        "advertise address must be a non-zero IP address or network interface (with optional port number), not `{0}`"
    )]
    Advertise(String),
    #[error("port {0} cannot be used: choose one from 1 to 65535")]
    Port(String),
    #[error(
        "interface {interface} has more than one {family} address ({first} and {second}): specify the address instead"
    )]
    Several { interface: String, family: &'static str, first: IpAddr, second: IpAddr },
    #[error("interface {0} has no usable IPv4 or IPv6 address: specify an address instead")]
    None(String),
    #[error("could not choose an IP address to advertise since this system has multiple addresses on {0} - {SPECIFY}")]
    Choice(String),
    #[error("could not find the system's IP address - {SPECIFY}")]
    NoAddress,
    #[error(
        "port {0} is in use by another program{swarm}: omit the port so that wardroom chooses a free one, or specify \
         another port in --listen-addr and --advertise-addr",
        swarm = if *.0 == PORT { ", such as a Docker Swarm" } else { "" }
    )]
    Taken(u16),
    #[error(
        "ports {PORT} to {} are all in use: choose a free port with --listen-addr 0.0.0.0:PORT",
        SPARE_PORTS.end()
    )]
    AllTaken,
}

/// Returns the address to listen at. `given` is an address or an interface, with or without a port, or empty.
pub fn listen(given: &str, default_port: u16, interfaces: &[Interface]) -> Result<SocketAddr, AddressError> {
    let (host, port) = split(if given.is_empty() { EVERYWHERE } else { given })?;
    let ip = resolve(host, interfaces, AddressError::Listen(given.to_owned()))?;
    Ok(SocketAddr::new(ip, port.unwrap_or(default_port)))
}

/// Returns a free address for a new node to listen at. A port that the administrator has given is never replaced.
pub fn free_listen(
    given: &str,
    advertise: &str,
    interfaces: &[Interface],
    is_taken: impl Fn(SocketAddr) -> bool,
) -> Result<SocketAddr, AddressError> {
    let wanted = listen(given, PORT, interfaces)?;
    if !is_taken(wanted) {
        return Ok(wanted);
    }
    let Some(port) = split(given)?.1.or(split(advertise)?.1) else {
        return spare(wanted.ip(), is_taken).ok_or(AddressError::AllTaken);
    };
    let named = SocketAddr::new(wanted.ip(), port);
    if is_taken(named) { Err(AddressError::Taken(port)) } else { Ok(named) }
}

pub fn spare(ip: IpAddr, is_taken: impl Fn(SocketAddr) -> bool) -> Option<SocketAddr> {
    SPARE_PORTS.map(|port| SocketAddr::new(ip, port)).find(|address| !is_taken(*address))
}

/// Whether another program listens there. Other errors are reported when the manager starts.
pub fn is_taken(address: SocketAddr) -> bool {
    TcpListener::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

pub fn named(given: &str, listen: SocketAddr, interfaces: &[Interface]) -> Result<SocketAddr, AddressError> {
    let refused = || AddressError::Advertise(given.to_owned());
    let (host, port) = split(given)?;
    let ip = resolve(host, interfaces, refused())?;
    if ip.is_unspecified() || ip.is_multicast() {
        return Err(refused());
    }
    Ok(SocketAddr::new(ip, port.unwrap_or(listen.port())))
}

/// Returns the listen address if it is a specific one, else the only address of this machine.
pub fn chosen(listen: SocketAddr, interfaces: &[Interface]) -> Result<SocketAddr, AddressError> {
    if !listen.ip().is_unspecified() {
        return Ok(listen);
    }
    let ip = only(interfaces)?;
    Ok(SocketAddr::new(ip, listen.port()))
}

/// Splits `host`, `host:port`, `[v6]`, `[v6]:port` or a bare IPv6 address.
fn split(given: &str) -> Result<(&str, Option<u16>), AddressError> {
    if given.parse::<IpAddr>().is_ok() {
        return Ok((given, None));
    }
    let (host, port) = match given.rsplit_once(':') {
        Some((host, port)) if !given.ends_with(']') => (host, Some(port)),
        _ => (given, None),
    };
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let port = port.map(|text| match text.parse() {
        Ok(port @ 1..) => Ok(port),
        _ => Err(AddressError::Port(text.escape_default().to_string())),
    });
    Ok((host, port.transpose()?))
}

/// Resolves the name of an interface first, then an address, as Docker does.
fn resolve(host: &str, interfaces: &[Interface], refused: AddressError) -> Result<IpAddr, AddressError> {
    let Some(interface) = interfaces.iter().find(|interface| interface.name == host) else {
        return host.parse().map_err(|_| refused);
    };
    let name = interface.name.clone();
    match usable(interface)[..] {
        [] => Err(AddressError::None(name)),
        [only] => Ok(only),
        [first, second, ..] => {
            let family = if first.is_ipv4() { "IPv4" } else { "IPv6" };
            Err(AddressError::Several { interface: name, family, first, second })
        }
    }
}

/// Returns the IPv4 addresses of an interface, or else its IPv6 addresses.
fn usable(interface: &Interface) -> Vec<IpAddr> {
    let addresses = interface.addresses.iter().copied().filter(|ip| is_usable(*ip));
    let (v4, v6): (Vec<_>, Vec<_>) = addresses.partition(IpAddr::is_ipv4);
    if v4.is_empty() { v6 } else { v4 }
}

fn is_usable(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => !ip.is_link_local() && !ip.is_unspecified() && !ip.is_multicast(),
        IpAddr::V6(ip) => !ip.is_unicast_link_local() && !ip.is_unspecified() && !ip.is_multicast(),
    }
}

/// Returns the only address of the machine's hardware interfaces, else of its virtual ones, because a network namespace
/// has no hardware interface, else the loopback address, which is enough for a cluster on one machine.
fn only(interfaces: &[Interface]) -> Result<IpAddr, AddressError> {
    // Other machines do not reach the bridges of a Docker Engine.
    let up = || {
        interfaces.iter().filter(|interface| interface.is_up && !wardroom_engine::is_bridge_of_engine(&interface.name))
    };
    let devices: Vec<_> = up().filter(|one| one.is_device && !one.is_loopback).collect();
    let others: Vec<_> = up().filter(|one| !one.is_device && !one.is_loopback).collect();
    let loopback: Vec<_> = up().filter(|one| one.is_loopback).collect();
    for group in [devices, others, loopback] {
        if let Some(ip) = only_of(&group)? {
            return Ok(ip);
        }
    }
    Err(AddressError::NoAddress)
}

fn only_of(group: &[&Interface]) -> Result<Option<IpAddr>, AddressError> {
    let mut found = Vec::new();
    for interface in group {
        match usable(interface)[..] {
            [] => {}
            [ip] => found.push((ip, &interface.name)),
            [first, second, ..] => {
                let text = format!("interface {} ({first} and {second})", interface.name);
                return Err(AddressError::Choice(text));
            }
        }
    }
    if found.len() > 1 {
        let listed: Vec<_> = found.iter().map(|(ip, interface)| format!("{ip} on {interface}")).collect();
        return Err(AddressError::Choice(format!("different interfaces ({})", listed.join(" and "))));
    }
    Ok(found.pop().map(|(ip, _)| ip))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    fn interface(name: &str, is_device: bool, addresses: &[&str]) -> Interface {
        Interface {
            name: name.into(),
            is_up: true,
            is_loopback: name == "lo",
            is_device,
            addresses: addresses.iter().map(|ip| ip.parse().unwrap()).collect(),
        }
    }

    fn machine() -> Vec<Interface> {
        vec![
            interface("lo", true, &["127.0.0.1", "::1"]),
            interface("eth0", true, &["192.0.2.2", "fd00::2", "fe80::1"]),
            interface("docker0", false, &["172.17.0.1"]),
        ]
    }

    fn any() -> SocketAddr {
        at("0.0.0.0:2377")
    }

    fn at(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    #[test]
    fn the_listen_address_has_dockers_defaults() {
        let listen = |given| listen(given, PORT, &machine());
        assert_eq!(listen(""), Ok(any()));
        assert_eq!(listen("0.0.0.0"), Ok(any()));
        assert_eq!(listen("127.0.0.1:4000"), Ok(at("127.0.0.1:4000")));
        assert_eq!(listen("eth0:4000"), Ok(at("192.0.2.2:4000")));
        assert_eq!(listen("[::]:4000"), Ok(at("[::]:4000")));
        assert_eq!(listen("::1"), Ok(at("[::1]:2377")));
        for wrong in ["example.org:1", "eth9", ":4000"] {
            assert_eq!(listen(wrong), Err(AddressError::Listen(wrong.into())), "{wrong}");
        }
        for wrong in ["0.0.0.0:0", "0.0.0.0:x", "0.0.0.0:", "0.0.0.0:65536"] {
            assert!(matches!(listen(wrong), Err(AddressError::Port(_))), "{wrong}");
        }
    }

    #[test]
    fn a_taken_port_is_replaced_unless_it_was_given() {
        let free = |listen, advertise, taken: &[u16]| {
            free_listen(listen, advertise, &machine(), |address| taken.contains(&address.port()))
        };
        assert_eq!(free("", "", &[]), Ok(any()));
        assert_eq!(free("", "192.0.2.9:4000", &[]), Ok(any()), "a router forwards the advertised port");
        assert_eq!(free("", "eth0", &[2377]), Ok(at("0.0.0.0:2378")));
        assert_eq!(free("eth0", "", &[2377, 2378]), Ok(at("192.0.2.2:2379")));
        assert_eq!(free("", "eth0:4000", &[2377]), Ok(at("0.0.0.0:4000")));
        assert_eq!(free("", "eth0:2377", &[2377]), Err(AddressError::Taken(2377)));
        assert_eq!(free("eth0:4000", "eth0:5000", &[4000]), Err(AddressError::Taken(4000)));
        assert_eq!(free_listen("", "", &machine(), |_| true), Err(AddressError::AllTaken));
    }

    #[test]
    fn an_advertise_address_must_be_usable_for_other_machines() {
        let named = |given| named(given, at("0.0.0.0:4000"), &machine());
        assert_eq!(named("192.0.2.9"), Ok(at("192.0.2.9:4000")), "the default is the listen port");
        assert_eq!(named("eth0:5000"), Ok(at("192.0.2.2:5000")));
        assert_eq!(named("fd00::2"), Ok(at("[fd00::2]:4000")));
        assert_eq!(named("[fd00::2]:1"), Ok(at("[fd00::2]:1")));
        for wrong in ["0.0.0.0", "[::]:1", "224.0.0.1", "example.org", ""] {
            assert_eq!(named(wrong), Err(AddressError::Advertise(wrong.into())), "{wrong}");
        }
    }

    #[test]
    fn the_only_address_is_the_default_and_several_are_an_error() {
        assert_eq!(chosen(any(), &machine()), Ok(at("192.0.2.2:2377")), "a bridge is ignored");
        assert_eq!(chosen(at("127.0.0.2:9"), &machine()), Ok(at("127.0.0.2:9")));
        let names = [("eth0", "10.0.0.1"), ("docker0", "172.17.0.1"), ("br-0123456789ab", "172.18.0.1")];
        let without_hardware = names.map(|(name, address)| interface(name, false, &[address]));
        assert_eq!(chosen(any(), &without_hardware), Ok(at("10.0.0.1:2377")));
        let mut two = machine();
        two.push(interface("eth1", true, &["10.0.0.1"]));
        let text = chosen(any(), &two).unwrap_err().to_string();
        assert_eq!(
            text,
            "could not choose an IP address to advertise since this system has multiple addresses on different \
             interfaces (192.0.2.2 on eth0 and 10.0.0.1 on eth1) - specify one with --advertise-addr"
        );
        let several = [interface("eth0", true, &["10.0.0.1", "10.0.0.2"])];
        let text = chosen(any(), &several).unwrap_err().to_string();
        assert!(text.contains("on interface eth0 (10.0.0.1 and 10.0.0.2)"), "{text}");
    }

    #[test]
    fn without_a_hardware_interface_a_virtual_one_or_loopback_is_used() {
        let mut namespace = machine();
        namespace.remove(1);
        namespace[1].name = "veth0".into();
        assert_eq!(chosen(any(), &namespace), Ok(at("172.17.0.1:2377")));
        namespace.pop();
        assert_eq!(chosen(any(), &namespace), Ok(at("127.0.0.1:2377")));
        namespace[0].is_up = false;
        assert_eq!(chosen(any(), &namespace), Err(AddressError::NoAddress));
    }

    #[test]
    fn an_interface_without_a_unique_address_is_reported() {
        let several = [interface("eth0", true, &["10.0.0.1", "10.0.0.2"]), interface("eth1", true, &["fe80::1"])];
        assert!(matches!(named("eth0", any(), &several), Err(AddressError::Several { .. })));
        assert_eq!(named("eth1", any(), &several), Err(AddressError::None("eth1".into())));
    }

    #[test]
    fn the_loopback_interface_is_found() {
        let found = interfaces().unwrap();
        let loopback = found.iter().find(|interface| interface.is_loopback).unwrap();
        assert_eq!((loopback.name.as_str(), loopback.is_device), ("lo", false));
        assert!(!loopback.is_up || loopback.addresses.contains(&std::net::Ipv4Addr::LOCALHOST.into()));
    }
}
