//! Checks whether this machine still has its advertised address, and reports a lost one.
//!
//! The node's own agent reaches the manager over a local address, but all other nodes need the advertised one. The
//! manager's status contains the error until the address works again.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch::Sender;
use tokio::time::{sleep, timeout};
use wardroom_api::{BoxStream, Listener, Net};
use wardroom_ca::{ExpectPeer, NodeTls};

use super::address::{self, Interface};
use crate::files::manifest::Manifest;
use crate::publish::publish;

/// Pause between two checks of this machine's addresses.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// How long the node's own manager may take to accept a connection at the advertised address.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A `Net` wrapper that lets a node's agent reach the manager on the same machine.
///
/// Connections to the node's advertised address go to the manager's local address instead. Behind NAT, for example, a
/// machine may not be able to reach its own advertised address.
pub struct LoopbackNet {
    net: Arc<dyn Net>,
    advertised: String,
    /// The local address at which the manager listens.
    local: String,
}

impl LoopbackNet {
    pub fn new(net: Arc<dyn Net>, manifest: &Manifest) -> Self {
        Self { net, advertised: manifest.advertise.clone(), local: local_address(&manifest.listen) }
    }
}

#[tonic::async_trait]
impl Net for LoopbackNet {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.net.bind(address).await
    }

    async fn connect(&self, address: &str) -> io::Result<BoxStream> {
        let address = if address == self.advertised { &self.local } else { address };
        self.net.connect(address).await
    }
}

/// Returns the address at which this machine can reach a manager that listens at `listen`. If the manager listens on
/// all interfaces, that is the loopback address.
fn local_address(listen: &str) -> String {
    match listen.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_unspecified() => {
            let loopback = if address.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
            SocketAddr::new(loopback, address.port()).to_string()
        }
        _ => listen.to_owned(),
    }
}

/// Whether none of this machine's interfaces has the advertised IP address. That is normal behind NAT, so on its own it
/// does not mean that the address has stopped working.
fn is_on_no_interface(advertised: &str, interfaces: &[Interface]) -> bool {
    let Ok(address) = advertised.parse::<SocketAddr>() else { return false };
    let ip = address.ip();
    // All of 127.0.0.0/8 belongs to this machine, although the interface has only one address.
    !ip.is_loopback() && !interfaces.iter().any(|interface| interface.addresses.contains(&ip))
}

/// Checks periodically that other nodes can still reach this manager at its advertised address, until the manager
/// stops. While they cannot, `problems` holds a message for the manager's status.
pub async fn monitor(
    problems: Sender<Vec<String>>,
    net: Arc<dyn Net>,
    tls: NodeTls,
    manifest: Manifest,
    hostname: String,
) {
    while !problems.is_closed() {
        let mut messages = Vec::new();
        if has_stopped_working(&*net, &tls, &manifest).await {
            messages.push(lost_address_message(&hostname, &manifest.advertise));
        }
        publish(&problems, messages);
        sleep(CHECK_INTERVAL).await;
    }
}

/// Whether the advertised address has stopped working: no local interface has it, and connecting to it does not reach
/// this node's manager either.
pub async fn has_stopped_working(net: &dyn Net, tls: &NodeTls, manifest: &Manifest) -> bool {
    let Ok(interfaces) = address::list_interfaces() else { return false };
    is_on_no_interface(&manifest.advertise, &interfaces) && !leads_to_own_node(net, tls, manifest).await
}

/// Whether this very node answers at the advertised address. The TLS handshake checks the node's id, because another
/// machine may have taken over the address.
async fn leads_to_own_node(net: &dyn Net, tls: &NodeTls, manifest: &Manifest) -> bool {
    let handshake = async {
        let stream = net.connect(&manifest.advertise).await.ok()?;
        tls.connect(stream, ExpectPeer::Node(manifest.node_id.clone())).await.ok()
    };
    matches!(timeout(CONNECT_TIMEOUT, handshake).await, Ok(Some(_)))
}

fn lost_address_message(hostname: &str, advertised: &str) -> String {
    format!(
        "other nodes expect manager {hostname} at {advertised}, but its machine no longer has this address: restore \
         the address, or start that daemon with the new address in --advertise-addr"
    )
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    #[test]
    fn a_manager_that_listens_everywhere_is_reached_on_loopback() {
        assert_eq!(local_address("0.0.0.0:2377"), "127.0.0.1:2377");
        assert_eq!(local_address("[::]:2377"), "[::1]:2377");
        assert_eq!(local_address("192.0.2.1:2377"), "192.0.2.1:2377");
    }

    #[test]
    fn only_an_address_without_an_interface_can_be_lost() {
        let interfaces = [Interface {
            name: "eth0".into(),
            is_up: true,
            is_loopback: false,
            is_hardware: true,
            addresses: vec![IpAddr::from([192, 0, 2, 1])],
        }];
        assert!(!is_on_no_interface("192.0.2.1:2377", &interfaces));
        assert!(is_on_no_interface("192.0.2.2:2377", &interfaces));
        assert!(!is_on_no_interface("127.0.0.9:2377", &interfaces), "127.0.0.0/8 belongs to this machine");
        assert!(!is_on_no_interface("ember.example:2377", &interfaces), "host names are not checked");
    }
}
