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
const LOOK: Duration = Duration::from_secs(30);
/// How long the node's own manager may take to answer.
const ANSWER: Duration = Duration::from_secs(3);

/// Connects to this node's advertised address locally, because the machine may not be able to reach it.
pub struct LoopbackNet {
    net: Arc<dyn Net>,
    advertised: String,
    /// The local address at which the manager listens.
    here: String,
}

impl LoopbackNet {
    pub fn new(net: Arc<dyn Net>, manifest: &Manifest) -> Self {
        Self { net, advertised: manifest.advertise.clone(), here: here(&manifest.listen) }
    }
}

#[tonic::async_trait]
impl Net for LoopbackNet {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        self.net.bind(address).await
    }

    async fn connect(&self, address: &str) -> io::Result<BoxStream> {
        let address = if address == self.advertised { &self.here } else { address };
        self.net.connect(address).await
    }
}

/// Returns a local address of the manager. If it listens on all addresses, that is the loopback address.
fn here(listen: &str) -> String {
    match listen.parse::<SocketAddr>() {
        Ok(at) if at.ip().is_unspecified() => {
            let here = if at.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
            SocketAddr::new(here, at.port()).to_string()
        }
        _ => listen.to_owned(),
    }
}

/// Whether the advertised IP address belongs to no interface. That is normal behind a router, so it does not prove that
/// the address is lost.
fn is_foreign(advertised: &str, interfaces: &[Interface]) -> bool {
    let Ok(ip) = advertised.parse().map(|at: SocketAddr| at.ip()) else {
        return false;
    };
    // All of 127.0.0.0/8 belongs to this machine, although the interface has only one address.
    !ip.is_loopback() && !interfaces.iter().any(|interface| interface.addresses.contains(&ip))
}

/// Checks the advertised address as long as the manager runs, and reports an error in the manager's status.
pub async fn watch(
    troubles: Sender<Vec<String>>,
    net: Arc<dyn Net>,
    tls: NodeTls,
    manifest: Manifest,
    hostname: String,
) {
    while !troubles.is_closed() {
        let is_gone = is_gone(&*net, &tls, &manifest).await;
        let found = is_gone.then(|| gone(&hostname, &manifest.advertise)).into_iter().collect();
        publish(&troubles, found);
        sleep(LOOK).await;
    }
}

/// Whether the advertised address neither belongs to this machine nor leads to its manager.
pub async fn is_gone(net: &dyn Net, tls: &NodeTls, manifest: &Manifest) -> bool {
    let is_foreign = address::interfaces().is_ok_and(|known| is_foreign(&manifest.advertise, &known));
    is_foreign && !answers(net, tls, manifest).await
}

/// Whether this node answers at the address. Another machine may have the address now.
async fn answers(net: &dyn Net, tls: &NodeTls, manifest: &Manifest) -> bool {
    let reaching = async {
        let stream = net.connect(&manifest.advertise).await.ok()?;
        tls.connect(stream, ExpectPeer::Node(manifest.node_id.clone())).await.ok()
    };
    matches!(timeout(ANSWER, reaching).await, Ok(Some(_)))
}

fn gone(hostname: &str, advertised: &str) -> String {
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
        assert_eq!(here("0.0.0.0:2377"), "127.0.0.1:2377");
        assert_eq!(here("[::]:2377"), "[::1]:2377");
        assert_eq!(here("192.0.2.1:2377"), "192.0.2.1:2377");
    }

    #[test]
    fn only_an_address_without_an_interface_can_be_lost() {
        let interfaces = [Interface {
            name: "eth0".into(),
            is_up: true,
            is_loopback: false,
            is_device: true,
            addresses: vec![IpAddr::from([192, 0, 2, 1])],
        }];
        assert!(!is_foreign("192.0.2.1:2377", &interfaces));
        assert!(is_foreign("192.0.2.2:2377", &interfaces));
        assert!(!is_foreign("127.0.0.9:2377", &interfaces), "127.0.0.0/8 belongs to this machine");
        assert!(!is_foreign("ember.example:2377", &interfaces), "host names are not checked");
    }
}
