//! Keeps the subnet of a new network from taking over a route of this machine, which could make the machine
//! unreachable.

use std::net::{Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use wardroom_api::v1::Network;
use wardroom_engine::is_bridge_of_engine;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the subnet {subnet} overlaps this node's route to {route} on {interface}; choose another subnet, or omit the \
     subnet"
)]
pub struct Overlap {
    subnet: IpNet,
    route: IpNet,
    interface: String,
}

/// Fails if a subnet of `network` overlaps a route of this machine.
pub(super) fn check(network: &Network) -> Result<(), Overlap> {
    // Other drivers, such as macvlan, join the machine's own network and add no route.
    let is_bridge = network.driver.is_empty() || network.driver == "bridge";
    if !is_bridge || network.subnets.is_empty() {
        return Ok(());
    }
    check_with(network, &read_table("route"), &read_table("ipv6_route"))
}

fn read_table(name: &str) -> String {
    std::fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default()
}

/// Checks `network` against the routing tables in the format of `/proc/net`.
fn check_with(network: &Network, ipv4_table: &str, ipv6_table: &str) -> Result<(), Overlap> {
    let ipv4_routes = ipv4_table.lines().filter_map(parse_ipv4_route);
    let ipv6_routes = ipv6_table.lines().filter_map(parse_ipv6_route);
    for (route, interface) in ipv4_routes.chain(ipv6_routes) {
        // The default route overlaps every subnet, and so does the pair of /1 routes with which a VPN replaces it.
        let is_default_route = route.prefix_len() <= 1;
        // Skip Docker's own bridges too, because Docker checks for overlaps with those itself.
        if is_default_route || is_bridge_of_engine(interface) {
            continue;
        }
        let mut subnets = network.subnets.iter().filter_map(|entry| entry.subnet.parse::<IpNet>().ok());
        if let Some(subnet) = subnets.find(|subnet| subnet.contains(&route) || route.contains(subnet)) {
            return Err(Overlap { subnet, route, interface: interface.to_owned() });
        }
    }
    Ok(())
}

/// Parses a line of `/proc/net/route` into the destination and the interface.
fn parse_ipv4_route(line: &str) -> Option<(IpNet, &str)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [interface, address, _, _, _, _, _, netmask, ..] = fields[..] else { return None };
    let address = parse_ipv4_address(address)?;
    let netmask = parse_ipv4_address(netmask)?;
    let destination = IpNet::with_netmask(address.into(), netmask.into()).ok()?;
    Some((destination, interface))
}

/// Parses an address that the kernel has printed as one hexadecimal number, in this machine's byte order.
fn parse_ipv4_address(hex: &str) -> Option<Ipv4Addr> {
    let number = u32::from_str_radix(hex, 16).ok()?;
    Some(Ipv4Addr::from(number.to_ne_bytes()))
}

/// Parses a line of `/proc/net/ipv6_route` into the destination and the interface.
fn parse_ipv6_route(line: &str) -> Option<(IpNet, &str)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let address = Ipv6Addr::from(u128::from_str_radix(fields.first()?, 16).ok()?);
    let prefix_length = u8::from_str_radix(fields.get(1)?, 16).ok()?;
    let destination = IpNet::new(address.into(), prefix_length).ok()?;
    Some((destination, fields.last()?))
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::Subnet;

    use super::*;

    #[test]
    fn a_subnet_may_overlap_only_the_default_route() {
        let hex = |address: [u8; 4]| format!("{:08X}", u32::from_ne_bytes(address));
        let line = |name, to, mask| format!("{name}\t{}\t00000000\t0001\t0\t0\t0\t{}\t0\t0\t0\n", hex(to), hex(mask));
        let ipv4 = "Iface\tDestination\n".to_owned()
            + &line("eth0", [0; 4], [0; 4])
            + &line("eth0", [10, 77, 0, 0], [255, 255, 255, 0])
            + &line("br-lan", [192, 168, 1, 0], [255, 255, 255, 0])
            + &line("br-0123456789ab", [172, 18, 0, 0], [255, 255, 0, 0]);
        let ipv6 = "fd000000000000070000000000000000 40 0 00 0 00000100 00000001 00000000 00000001     eth0\n";
        for (subnet, is_refused) in [
            ("10.77.0.0/25", true),
            ("10.0.0.0/8", true),
            ("10.77.1.0/24", false),
            ("192.168.1.0/25", true),
            ("172.18.0.0/16", false),
            ("fd00:0:0:7::/80", true),
            ("fd00:0:0:8::/64", false),
        ] {
            let subnets = vec![Subnet { subnet: subnet.into(), ..Subnet::default() }];
            let network = Network { subnets, ..Network::default() };
            assert_eq!(check_with(&network, &ipv4, ipv6).is_err(), is_refused, "{subnet}");
        }
    }
}
