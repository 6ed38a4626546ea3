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

const ALL_INTERFACES: &str = "0.0.0.0";
/// The advice that ends the error messages for when no address to advertise can be chosen automatically.
const SPECIFY: &str = "specify one with --advertise-addr";
/// The sysfs directory with one subdirectory per network interface. For a hardware interface, the subdirectory contains
/// a link named `device`.
const SYSFS_INTERFACES: &str = "/sys/class/net";

/// A network interface with its addresses, in the kernel's order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    pub is_up: bool,
    pub is_loopback: bool,
    /// Whether it is a hardware interface, and not a bridge, a tunnel or a veth pair.
    pub is_hardware: bool,
    pub addresses: Vec<IpAddr>,
}

/// Lists the network interfaces of this machine.
pub fn list_interfaces() -> io::Result<Vec<Interface>> {
    let mut interfaces: Vec<Interface> = Vec::new();
    // The kernel returns one entry for each address of an interface.
    for entry in getifaddrs()? {
        let addresses = match entry.address.as_ref().and_then(ip_address) {
            Some(ip) => vec![ip],
            None => Vec::new(),
        };
        match interfaces.iter_mut().find(|interface| interface.name == entry.interface_name) {
            Some(interface) => interface.addresses.extend(addresses),
            None => interfaces.push(Interface {
                is_up: entry.flags.contains(InterfaceFlags::IFF_UP),
                is_loopback: entry.flags.contains(InterfaceFlags::IFF_LOOPBACK),
                is_hardware: Path::new(SYSFS_INTERFACES).join(&entry.interface_name).join("device").exists(),
                name: entry.interface_name,
                addresses,
            }),
        }
    }
    Ok(interfaces)
}

/// Returns `None` for an address that is neither IPv4 nor IPv6, such as a MAC address.
fn ip_address(address: &SockaddrStorage) -> Option<IpAddr> {
    if let Some(v4) = address.as_sockaddr_in() {
        return Some(v4.ip().into());
    }
    address.as_sockaddr_in6().map(|v6| v6.ip().into())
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
    SeveralAddresses { interface: String, family: &'static str, first: IpAddr, second: IpAddr },
    #[error("interface {0} has no usable IPv4 or IPv6 address: specify an address instead")]
    NoUsableAddress(String),
    #[error("could not choose an IP address to advertise since this system has multiple addresses on {0} - {SPECIFY}")]
    Ambiguous(String),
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

/// Resolves the value of `--listen-addr`: an IP address or an interface, with an optional port. An empty value means
/// all interfaces.
pub fn resolve_listen(arg: &str, default_port: u16, interfaces: &[Interface]) -> Result<SocketAddr, AddressError> {
    let (host, port) = split_host_port(if arg.is_empty() { ALL_INTERFACES } else { arg })?;
    let ip = resolve_host(host, interfaces, AddressError::Listen(arg.to_owned()))?;
    Ok(SocketAddr::new(ip, port.unwrap_or(default_port)))
}

/// Chooses the listen address for a new node, making sure that no other program uses the port.
///
/// Uses the address in `listen_arg`, with the default port if it has none. If another program listens there, falls back
/// to the port that the user wrote in `listen_arg` or else in `advertise_arg`, and fails if that port is taken. If the
/// user wrote no port, falls back to the first free one of the `SPARE_PORTS`.
pub fn resolve_free_listen(
    listen_arg: &str,
    advertise_arg: &str,
    interfaces: &[Interface],
    is_taken: impl Fn(SocketAddr) -> bool,
) -> Result<SocketAddr, AddressError> {
    let preferred = resolve_listen(listen_arg, PORT, interfaces)?;
    if !is_taken(preferred) {
        return Ok(preferred);
    }

    let (_, listen_port) = split_host_port(listen_arg)?;
    let (_, advertise_port) = split_host_port(advertise_arg)?;
    let Some(explicit_port) = listen_port.or(advertise_port) else {
        return find_spare_port(preferred.ip(), is_taken).ok_or(AddressError::AllTaken);
    };
    let address = SocketAddr::new(preferred.ip(), explicit_port);
    if is_taken(address) { Err(AddressError::Taken(explicit_port)) } else { Ok(address) }
}

/// Returns `ip` with the first of the [`SPARE_PORTS`] that is free.
pub fn find_spare_port(ip: IpAddr, is_taken: impl Fn(SocketAddr) -> bool) -> Option<SocketAddr> {
    SPARE_PORTS.map(|port| SocketAddr::new(ip, port)).find(|address| !is_taken(*address))
}

/// Whether another program listens at `address`. Other errors are ignored here, and reported when the manager starts.
pub fn is_taken(address: SocketAddr) -> bool {
    TcpListener::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

/// Resolves the value of `--advertise-addr`: an IP address or an interface. The port defaults to that of `listen`.
pub fn resolve_advertise(arg: &str, listen: SocketAddr, interfaces: &[Interface]) -> Result<SocketAddr, AddressError> {
    let (host, port) = split_host_port(arg)?;
    let ip = resolve_host(host, interfaces, AddressError::Advertise(arg.to_owned()))?;
    if ip.is_unspecified() || ip.is_multicast() {
        return Err(AddressError::Advertise(arg.to_owned()));
    }
    Ok(SocketAddr::new(ip, port.unwrap_or(listen.port())))
}

/// Chooses the address to advertise if the administrator has specified none: the listen address if that is a specific
/// one, and otherwise the only address of this machine.
pub fn default_advertise(listen: SocketAddr, interfaces: &[Interface]) -> Result<SocketAddr, AddressError> {
    if !listen.ip().is_unspecified() {
        return Ok(listen);
    }
    let ip = machine_address(interfaces)?;
    Ok(SocketAddr::new(ip, listen.port()))
}

/// Splits `host`, `host:port`, `[v6]`, `[v6]:port` or a bare IPv6 address into the host and the port.
fn split_host_port(text: &str) -> Result<(&str, Option<u16>), AddressError> {
    if text.parse::<IpAddr>().is_ok() {
        return Ok((text, None));
    }
    match text.rsplit_once(':') {
        // In `[v6]`, the last colon is part of the address and does not start a port.
        Some((host, port)) if !text.ends_with(']') => Ok((strip_brackets(host), Some(parse_port(port)?))),
        _ => Ok((strip_brackets(text), None)),
    }
}

fn strip_brackets(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

fn parse_port(text: &str) -> Result<u16, AddressError> {
    match text.parse() {
        Ok(port @ 1..) => Ok(port),
        _ => Err(AddressError::Port(text.escape_default().to_string())),
    }
}

/// Resolves `host` as the name of an interface, or else as an IP address, as Docker does. Fails with `if_invalid` if it
/// is neither.
fn resolve_host(host: &str, interfaces: &[Interface], if_invalid: AddressError) -> Result<IpAddr, AddressError> {
    let Some(interface) = interfaces.iter().find(|interface| interface.name == host) else {
        return host.parse().map_err(|_| if_invalid);
    };
    let name = interface.name.clone();
    match usable_addresses(interface)[..] {
        [] => Err(AddressError::NoUsableAddress(name)),
        [ip] => Ok(ip),
        [first, second, ..] => {
            let family = if first.is_ipv4() { "IPv4" } else { "IPv6" };
            Err(AddressError::SeveralAddresses { interface: name, family, first, second })
        }
    }
}

/// Returns the usable IPv4 addresses of an interface. If it has none, returns its usable IPv6 addresses.
fn usable_addresses(interface: &Interface) -> Vec<IpAddr> {
    let addresses = interface.addresses.iter().copied().filter(|ip| is_advertisable(*ip));
    let (v4, v6): (Vec<_>, Vec<_>) = addresses.partition(IpAddr::is_ipv4);
    if v4.is_empty() { v6 } else { v4 }
}

fn is_advertisable(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => !ip.is_link_local() && !ip.is_unspecified() && !ip.is_multicast(),
        IpAddr::V6(ip) => !ip.is_unicast_link_local() && !ip.is_unspecified() && !ip.is_multicast(),
    }
}

/// Returns the address of this machine, and fails if there are several candidates.
///
/// Hardware interfaces are tried first. Virtual ones come next, because a network namespace has no hardware interface.
/// The last resort is the loopback address, which is enough for a cluster on one machine.
fn machine_address(interfaces: &[Interface]) -> Result<IpAddr, AddressError> {
    let mut hardware_interfaces = Vec::new();
    let mut virtual_interfaces = Vec::new();
    let mut loopback_interfaces = Vec::new();
    for interface in interfaces {
        // Other machines cannot reach the bridges of a Docker Engine.
        if !interface.is_up || wardroom_engine::is_bridge_of_engine(&interface.name) {
            continue;
        }
        if interface.is_loopback {
            loopback_interfaces.push(interface);
        } else if interface.is_hardware {
            hardware_interfaces.push(interface);
        } else {
            virtual_interfaces.push(interface);
        }
    }

    for group in [hardware_interfaces, virtual_interfaces, loopback_interfaces] {
        if let Some(ip) = unique_address(&group)? {
            return Ok(ip);
        }
    }
    Err(AddressError::NoAddress)
}

/// Returns the only usable address of these interfaces, or `None` if they have none. Fails if they have several.
fn unique_address(interfaces: &[&Interface]) -> Result<Option<IpAddr>, AddressError> {
    let mut candidates = Vec::new();
    for interface in interfaces {
        match usable_addresses(interface)[..] {
            [] => {}
            [ip] => candidates.push((ip, &interface.name)),
            [first, second, ..] => {
                let text = format!("interface {} ({first} and {second})", interface.name);
                return Err(AddressError::Ambiguous(text));
            }
        }
    }
    if candidates.len() > 1 {
        let choices: Vec<_> = candidates.iter().map(|(ip, interface)| format!("{ip} on {interface}")).collect();
        return Err(AddressError::Ambiguous(format!("different interfaces ({})", choices.join(" and "))));
    }
    Ok(candidates.pop().map(|(ip, _)| ip))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interface(name: &str, is_hardware: bool, addresses: &[&str]) -> Interface {
        Interface {
            name: name.into(),
            is_up: true,
            is_loopback: name == "lo",
            is_hardware,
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
        let listen = |arg| resolve_listen(arg, PORT, &machine());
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
            resolve_free_listen(listen, advertise, &machine(), |address| taken.contains(&address.port()))
        };
        assert_eq!(free("", "", &[]), Ok(any()));
        assert_eq!(free("", "192.0.2.9:4000", &[]), Ok(any()), "a router forwards the advertised port");
        assert_eq!(free("", "eth0", &[2377]), Ok(at("0.0.0.0:2378")));
        assert_eq!(free("eth0", "", &[2377, 2378]), Ok(at("192.0.2.2:2379")));
        assert_eq!(free("", "eth0:4000", &[2377]), Ok(at("0.0.0.0:4000")));
        assert_eq!(free("", "eth0:2377", &[2377]), Err(AddressError::Taken(2377)));
        assert_eq!(free("eth0:4000", "eth0:5000", &[4000]), Err(AddressError::Taken(4000)));
        assert_eq!(resolve_free_listen("", "", &machine(), |_| true), Err(AddressError::AllTaken));
    }

    #[test]
    fn an_advertise_address_must_be_usable_for_other_machines() {
        let advertise = |arg| resolve_advertise(arg, at("0.0.0.0:4000"), &machine());
        assert_eq!(advertise("192.0.2.9"), Ok(at("192.0.2.9:4000")), "the default is the listen port");
        assert_eq!(advertise("eth0:5000"), Ok(at("192.0.2.2:5000")));
        assert_eq!(advertise("fd00::2"), Ok(at("[fd00::2]:4000")));
        assert_eq!(advertise("[fd00::2]:1"), Ok(at("[fd00::2]:1")));
        for wrong in ["0.0.0.0", "[::]:1", "224.0.0.1", "example.org", ""] {
            assert_eq!(advertise(wrong), Err(AddressError::Advertise(wrong.into())), "{wrong}");
        }
    }

    #[test]
    fn the_only_address_is_the_default_and_several_are_an_error() {
        assert_eq!(default_advertise(any(), &machine()), Ok(at("192.0.2.2:2377")), "a bridge is ignored");
        assert_eq!(default_advertise(at("127.0.0.2:9"), &machine()), Ok(at("127.0.0.2:9")));
        let names = [("eth0", "10.0.0.1"), ("docker0", "172.17.0.1"), ("br-0123456789ab", "172.18.0.1")];
        let without_hardware = names.map(|(name, address)| interface(name, false, &[address]));
        assert_eq!(default_advertise(any(), &without_hardware), Ok(at("10.0.0.1:2377")));
        let mut two = machine();
        two.push(interface("eth1", true, &["10.0.0.1"]));
        let text = default_advertise(any(), &two).unwrap_err().to_string();
        assert_eq!(
            text,
            "could not choose an IP address to advertise since this system has multiple addresses on different \
             interfaces (192.0.2.2 on eth0 and 10.0.0.1 on eth1) - specify one with --advertise-addr"
        );
        let several = [interface("eth0", true, &["10.0.0.1", "10.0.0.2"])];
        let text = default_advertise(any(), &several).unwrap_err().to_string();
        assert!(text.contains("on interface eth0 (10.0.0.1 and 10.0.0.2)"), "{text}");
    }

    #[test]
    fn without_a_hardware_interface_a_virtual_one_or_loopback_is_used() {
        let mut namespace = machine();
        namespace.remove(1);
        namespace[1].name = "veth0".into();
        assert_eq!(default_advertise(any(), &namespace), Ok(at("172.17.0.1:2377")));
        namespace.pop();
        assert_eq!(default_advertise(any(), &namespace), Ok(at("127.0.0.1:2377")));
        namespace[0].is_up = false;
        assert_eq!(default_advertise(any(), &namespace), Err(AddressError::NoAddress));
    }

    #[test]
    fn an_interface_without_a_unique_address_is_reported() {
        let several = [interface("eth0", true, &["10.0.0.1", "10.0.0.2"]), interface("eth1", true, &["fe80::1"])];
        assert!(matches!(resolve_advertise("eth0", any(), &several), Err(AddressError::SeveralAddresses { .. })));
        assert_eq!(resolve_advertise("eth1", any(), &several), Err(AddressError::NoUsableAddress("eth1".into())));
    }

    #[test]
    fn the_loopback_interface_is_found() {
        let interfaces = list_interfaces().unwrap();
        let loopback = interfaces.iter().find(|interface| interface.is_loopback).unwrap();
        assert_eq!((loopback.name.as_str(), loopback.is_hardware), ("lo", false));
        assert!(!loopback.is_up || loopback.addresses.contains(&std::net::Ipv4Addr::LOCALHOST.into()));
    }
}
