//! Reserves ports on loopback, so that a test can start and restart a server without losing its port to another one.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::os::fd::OwnedFd;
use std::sync::{Mutex, PoisonError};

use rustix::net::{self, AddressFamily, SocketFlags, SocketType};

/// Returns a port of 127.0.0.1 that the kernel gives to nobody else until this program ends.
///
/// A socket stays bound to the port, but does not listen. A server can still listen there if it sets `SO_REUSEADDR`, as
/// servers do. Connections are refused while no server listens.
pub fn reserved_port() -> u16 {
    static SOCKETS: Mutex<Vec<OwnedFd>> = Mutex::new(Vec::new());
    let (socket, port) = bind_free_port().expect("loopback has a free port");
    SOCKETS.lock().unwrap_or_else(PoisonError::into_inner).push(socket);
    port
}

/// Reserves a port as [`reserved_port`] does, and returns the address `127.0.0.1:PORT`.
pub fn reserved_address() -> String {
    SocketAddrV4::new(Ipv4Addr::LOCALHOST, reserved_port()).to_string()
}

fn bind_free_port() -> rustix::io::Result<(OwnedFd, u16)> {
    let socket = net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    net::sockopt::set_socket_reuseaddr(&socket, true)?;
    net::bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0))?;
    let address = SocketAddr::try_from(net::getsockname(&socket)?)?;
    Ok((socket, address.port()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_server_can_listen_on_a_reserved_port_again_and_again() {
        let address = reserved_address();
        for _ in 0..2 {
            assert!(TcpStream::connect(&address).is_err(), "nobody listens");
            let _server = TcpListener::bind(&address).unwrap();
            TcpStream::connect(&address).unwrap();
        }
    }

    #[test]
    fn the_kernel_gives_a_reserved_port_to_nobody_else() {
        let reserved: Vec<u16> = (0..100).map(|_| reserved_port()).collect();
        // Without the reservation, about 70 of these would get one of the ports.
        for _ in 0..10_000 {
            let other = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            assert!(!reserved.contains(&other), "{other}");
        }
    }
}
