//! Connects this process to its own cluster over pairs of unix sockets. The kernel identifies the user, as for every
//! other local connection. The console may connect before the cluster has started.

use std::io;

use tokio::net::UnixStream;
use tokio::sync::mpsc;
use wardroom_api::channel::ConnectFailure;
use wardroom_api::{Client, Keepalive};
use wardroom_manager::LocalConnection;

use crate::server::local_server::{self, ConnectionQueue};

/// Creates an API client for a cluster that runs in this same process.
///
/// Also returns the queue in which the client's connections arrive. Pass it to the cluster, which serves them.
/// `address` is the address at which other programs reach the cluster.
pub fn open(address: String) -> (Client, ConnectionQueue) {
    let queue = local_server::connection_queue();
    let sender = queue.sender.clone();
    let client =
        Client::with_connector(address.clone(), Keepalive::Off, move || connect(sender.clone(), address.clone()));
    (client, queue)
}

/// Opens a connection to the cluster that serves `queue`. `address` is only used in errors.
async fn connect(queue: mpsc::Sender<LocalConnection>, address: String) -> Result<UnixStream, ConnectFailure> {
    let cause = match socket_pair() {
        Ok((client_end, server_end)) => match queue.send(server_end).await {
            Ok(()) => return Ok(client_end),
            Err(_closed) => "the embedded cluster has stopped".to_owned(),
        },
        Err(error) => error.to_string(),
    };
    Err(ConnectFailure::new(address, cause, "start wardroom again"))
}

/// Returns the client's end and the server's end of a new connection.
fn socket_pair() -> io::Result<(UnixStream, LocalConnection)> {
    let (client_end, server_end) = UnixStream::pair()?;
    Ok((client_end, LocalConnection::unix(server_end, None)?))
}
