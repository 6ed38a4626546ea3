//! Serves wardroom's API to programs on this machine, and Docker's API on additional sockets. Calls of Docker's API are
//! translated to wardroom's API, in the name of the same user.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use wardroom_agent::executor::LocalEngine;
use wardroom_api::channel::ConnectFailure;
use wardroom_api::{Client, EngineHost, Keepalive};
use wardroom_docker::api::Access;
use wardroom_manager::{LocalConnection, LocalUser, serve_local};
use wardroom_report::Report;

use crate::server::socket::{Socket, SocketFile};

const QUEUE_LENGTH: usize = 16;
/// How long running calls may take to finish when the server stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// The buffer size, in each direction, of the in-memory connection from Docker's API to wardroom's API.
const PIPE_BYTES: usize = 64 * 1024;

/// Both ends of a queue of connections that wait to be served.
pub struct ConnectionQueue {
    pub sender: mpsc::Sender<LocalConnection>,
    receiver: mpsc::Receiver<LocalConnection>,
}

pub fn connection_queue() -> ConnectionQueue {
    let (sender, receiver) = mpsc::channel(QUEUE_LENGTH);
    ConnectionQueue { sender, receiver }
}

/// A server that accepts connections until it is dropped.
pub struct LocalServer {
    incoming: mpsc::Sender<LocalConnection>,
    sockets: Vec<SocketFile>,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl LocalServer {
    /// Starts to serve `routes` on each connection that arrives in `queue`.
    pub fn start(queue: ConnectionQueue, routes: Routes) -> Self {
        let stop = CancellationToken::new();
        let task = tokio::spawn(serve_local(ReceiverStream::new(queue.receiver), routes, stop.clone()));
        Self { incoming: queue.sender, sockets: Vec::new(), stop, task }
    }

    /// Starts to serve wardroom's API on `socket`, and Docker's API on each of `docker_sockets`.
    pub fn add_sockets(&mut self, socket: Socket, docker_sockets: Vec<(Socket, Access)>) {
        self.sockets.push(socket.serve(self.incoming.clone()));
        for (socket, access) in docker_sockets {
            let docker_clients = connection_queue();
            self.sockets.push(socket.serve(docker_clients.sender));
            tokio::spawn(serve_docker(docker_clients.receiver, self.incoming.clone(), access));
        }
    }

    /// Gives running calls a moment to finish, then removes the sockets.
    pub async fn stop(mut self) {
        self.stop.cancel();
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, &mut self.task).await;
    }
}

impl Drop for LocalServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Returns the path of a file next to the socket. Next to `wardroom.sock` the file is called `name`, and next to any
/// other socket `STEM.sock` it is called `STEM.name`, so that several clusters can have their sockets in one directory.
pub fn sibling_path(socket: &Path, name: &str) -> PathBuf {
    match socket.file_stem().and_then(|stem| stem.to_str()) {
        None | Some("wardroom") => socket.with_file_name(name),
        Some(stem) => socket.with_file_name(format!("{stem}.{name}")),
    }
}

pub fn docker_socket(socket: &Path) -> PathBuf {
    sibling_path(socket, "docker.sock")
}

/// Returns the path of the read-only Docker socket.
///
/// The socket is alone in its directory, so that a container can mount the directory without getting anything else.
/// Mounting just the socket file would break when the daemon restarts and recreates it.
pub fn read_only_socket(socket: &Path) -> PathBuf {
    sibling_path(socket, "readonly").join("docker.sock")
}

/// Refuses to start if `DOCKER_HOST` names this cluster's own Docker socket. The cluster would send its requests for
/// containers to itself, in an endless loop.
pub fn check_engine_is_not_own_socket(socket: &Path) -> Result<(), Report> {
    let Some(engine_socket) = LocalEngine::from_environment().socket() else { return Ok(()) };
    let own_sockets = [docker_socket(socket), read_only_socket(socket)];
    let Some(own_socket) = own_sockets.iter().find(|path| is_same_path(&engine_socket, path)) else {
        return Ok(());
    };
    Err(Report::usage(format!(
        "DOCKER_HOST is set to {}, which is this cluster's own Docker API socket, not a container engine",
        own_socket.display()
    ))
    .hint("start wardroom with `env -u DOCKER_HOST`, or set DOCKER_HOST to the socket of the engine"))
}

/// Whether two paths are equal, or only differ by a symbolic link to their directory, such as /var/run for /run.
fn is_same_path(one: &Path, other: &Path) -> bool {
    if one == other {
        return true;
    }
    if one.file_name() != other.file_name() {
        return false;
    }
    let Some(dir) = canonical_parent(one) else { return false };
    canonical_parent(other) == Some(dir)
}

fn canonical_parent(path: &Path) -> Option<PathBuf> {
    path.parent()?.canonicalize().ok()
}

/// Serves Docker's API on each connection from `clients`, until that queue is closed. The calls are answered through
/// wardroom's API, whose server takes its connections from `api_queue`.
async fn serve_docker(
    mut clients: mpsc::Receiver<LocalConnection>,
    api_queue: mpsc::Sender<LocalConnection>,
    access: Access,
) {
    let engine = find_local_engine();
    while let Some(LocalConnection { stream, mut user }) = clients.recv().await {
        if access != Access::Full {
            // The user came in through the read-only socket's own group, and that socket restricts the calls itself. So
            // skip the role checks that are meant for members of the `wardroom` group.
            user.is_admitted_by_group = false;
        }
        let api_queue = api_queue.clone();
        let client = Client::with_connector("docker.sock", Keepalive::Off, move || {
            connect_in_memory(api_queue.clone(), user.clone())
        });
        tokio::spawn(wardroom_docker::api::serve_connection(stream, client, engine.clone(), access));
    }
}

/// Returns a client for this machine's container engine, if that is configured with a unix socket.
fn find_local_engine() -> Option<wardroom_engine::Engine> {
    let path = LocalEngine::from_environment().socket()?;
    wardroom_engine::Engine::find(&EngineHost::Socket(path), &|_: &str| None).ok()
}

/// Opens an in-memory connection to wardroom's API, in the name of `user`.
async fn connect_in_memory(
    api_queue: mpsc::Sender<LocalConnection>,
    user: LocalUser,
) -> Result<DuplexStream, ConnectFailure> {
    let (client_end, server_end) = tokio::io::duplex(PIPE_BYTES);
    match api_queue.send(LocalConnection { stream: Box::new(server_end), user }).await {
        Ok(()) => Ok(client_end),
        Err(_closed) => Err(ConnectFailure::new("the cluster", "the cluster has stopped", "")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_socket_is_recognized_through_a_linked_folder() {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().join("run");
        let link = dir.path().join("link");
        std::fs::create_dir(&run).unwrap();
        std::os::unix::fs::symlink(&run, &link).unwrap();
        assert!(is_same_path(&link.join("docker.sock"), &run.join("docker.sock")));
        assert!(!is_same_path(&link.join("docker.sock"), &run.join("a.docker.sock")));
        assert!(!is_same_path(Path::new("/no/a.sock"), Path::new("/none/a.sock")));
    }
}
