//! Defines the `Net` trait, through which managers and workers open and accept connections. Simulated tests replace it.
//! The callers are responsible for TLS, deadlines and retries.

use std::io;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};

/// A byte stream that can be both read and written.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub type BoxStream = Box<dyn Duplex>;

/// Opens and accepts connections. Addresses are `host:port`.
#[tonic::async_trait]
pub trait Net: Send + Sync {
    /// Listens at `address`. With port 0 the system chooses a free port; see [`Listener::address`].
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>>;

    /// Connects to `address`. The caller sets the deadline.
    async fn connect(&self, address: &str) -> io::Result<BoxStream>;
}

#[tonic::async_trait]
pub trait Listener: Send {
    /// Waits for the next connection, and returns it with the peer's address. An error affects only one connection, so
    /// the listener can still be used afterwards.
    async fn accept(&mut self) -> io::Result<(BoxStream, String)>;

    /// The address that was bound, with the actual port.
    fn address(&self) -> String;
}

/// Returns the hostname of this machine.
pub fn hostname() -> io::Result<String> {
    std::fs::read_to_string("/proc/sys/kernel/hostname").map(|name| name.trim().to_owned())
}

#[derive(Clone, Copy, Debug, Default)]
pub struct TcpNet;

#[tonic::async_trait]
impl Net for TcpNet {
    async fn bind(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?.to_string();
        Ok(Box::new(BoundTcp { listener, address }))
    }

    async fn connect(&self, address: &str) -> io::Result<BoxStream> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }
}

struct BoundTcp {
    listener: TcpListener,
    address: String,
}

#[tonic::async_trait]
impl Listener for BoundTcp {
    async fn accept(&mut self) -> io::Result<(BoxStream, String)> {
        let (stream, peer_address) = self.listener.accept().await?;
        stream.set_nodelay(true)?;
        Ok((Box::new(stream), peer_address.to_string()))
    }

    fn address(&self) -> String {
        self.address.clone()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    #[tokio::test]
    async fn tcp_transfers_bytes_in_both_directions() {
        let mut listener = TcpNet.bind("127.0.0.1:0").await.unwrap();
        let mut near = TcpNet.connect(&listener.address()).await.unwrap();
        let (mut far, from) = listener.accept().await.unwrap();
        assert!(from.starts_with("127.0.0.1:"));
        near.write_all(b"ping").await.unwrap();
        let mut seen = [0; 4];
        far.read_exact(&mut seen).await.unwrap();
        far.write_all(&seen).await.unwrap();
        near.read_exact(&mut seen).await.unwrap();
        assert_eq!(&seen, b"ping");
    }

    #[tokio::test]
    async fn connecting_to_a_closed_port_fails() {
        // A socket that is bound but does not listen keeps other tests from getting the port.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        assert!(TcpNet.connect(&socket.local_addr().unwrap().to_string()).await.is_err());
    }
}
