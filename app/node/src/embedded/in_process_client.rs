//! Connects this process to its own cluster over pairs of unix sockets. The kernel identifies the user, as for every
//! other local connection. The console may connect before the cluster has started.

use tokio::net::UnixStream;
use wardroom_api::Client;
use wardroom_api::channel::ConnectFailure;
use wardroom_manager::LocalConnection;

use crate::server::local_server::{self, Queue};

/// Returns a client, and the connections that the cluster serves. `address` is how other programs reach the same
/// cluster.
pub fn open(address: String) -> (Client, Queue) {
    let connections = local_server::queue();
    let sender = connections.0.clone();
    let name = address.clone();
    let connector = move || {
        let sender = sender.clone();
        let address = name.clone();
        async move {
            let pair = UnixStream::pair().and_then(|(near, far)| Ok((near, LocalConnection::unix(far, None)?)));
            let cause = match pair {
                Ok((near, far)) => match sender.send(far).await {
                    Ok(()) => return Ok(near),
                    Err(_closed) => "the embedded cluster has stopped".to_owned(),
                },
                Err(error) => error.to_string(),
            };
            Err(ConnectFailure::new(address, cause, "start wardroom again"))
        }
    };
    (Client::over(address, connector), connections)
}
