//! Serves the API to programs on this machine: on wardroom's socket, and on further ones in the form that Docker's
//! clients expect. Each connection on those is forwarded to wardroom's API in the name of the same user.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use wardroom_agent::executor::LocalEngine;
use wardroom_api::channel::ConnectFailure;
use wardroom_api::{Client, EngineHost};
use wardroom_docker::api::Access;
use wardroom_manager::{LocalConnection, serve_local};
use wardroom_report::Report;

use crate::server::socket::{Socket, SocketFile};

const QUEUE: usize = 16;
/// How long running calls may take to finish.
const FAREWELL: Duration = Duration::from_secs(1);
/// Bytes in flight per direction between Docker's API and wardroom's.
const PIPE: usize = 64 * 1024;

/// Connections that wait for a server, and the end that adds some.
pub type Queue = (mpsc::Sender<LocalConnection>, mpsc::Receiver<LocalConnection>);

pub fn queue() -> Queue {
    mpsc::channel(QUEUE)
}

/// A server that accepts connections until it is dropped.
pub struct LocalServer {
    incoming: mpsc::Sender<LocalConnection>,
    sockets: Vec<SocketFile>,
    stop: CancellationToken,
    serving: JoinHandle<()>,
}

impl LocalServer {
    pub fn start((incoming, connections): Queue, routes: Routes) -> Self {
        let stop = CancellationToken::new();
        let serving = tokio::spawn(serve_local(ReceiverStream::new(connections), routes, stop.clone()));
        Self { incoming, sockets: Vec::new(), stop, serving }
    }

    /// Also serves the connections of a socket, and Docker's clients on further ones.
    pub fn open(&mut self, socket: Socket, docker_sockets: Vec<(Socket, Access)>) {
        self.sockets.push(socket.serve(self.incoming.clone()));
        for (socket, access) in docker_sockets {
            let (sender, clients) = queue();
            self.sockets.push(socket.serve(sender));
            tokio::spawn(serve_docker(clients, self.incoming.clone(), access));
        }
    }

    /// Lets running calls finish, then removes the sockets.
    pub async fn stop(mut self) {
        self.stop.cancel();
        let _ = tokio::time::timeout(FAREWELL, &mut self.serving).await;
    }
}

impl Drop for LocalServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Returns `name` beside `wardroom.sock`, and `NAME.name` beside any other socket `NAME.sock`, so that several clusters
/// can have their sockets in one folder.
pub fn sibling_path(socket: &Path, name: &str) -> PathBuf {
    match socket.file_stem().and_then(|stem| stem.to_str()) {
        None | Some("wardroom") => socket.with_file_name(name),
        Some(stem) => socket.with_file_name(format!("{stem}.{name}")),
    }
}

pub fn docker_socket(socket: &Path) -> PathBuf {
    sibling_path(socket, "docker.sock")
}

/// This socket is alone in its folder, so that a container can mount the folder and get nothing else. A mount of the
/// socket itself would not outlive the daemon.
pub fn read_only_socket(socket: &Path) -> PathBuf {
    sibling_path(socket, "readonly").join("docker.sock")
}

/// Refuses to start if `DOCKER_HOST` names this cluster's own Docker socket. The cluster would send its requests for
/// containers to itself, in an endless loop.
pub fn check_engine(socket: &Path) -> Result<(), Report> {
    let engine = LocalEngine::from_environment().socket();
    let is_engine = |own: &PathBuf| engine.as_ref().is_some_and(|engine| is_same(engine, own));
    let Some(own) = [docker_socket(socket), read_only_socket(socket)].into_iter().find(is_engine) else {
        return Ok(());
    };
    Err(Report::usage(format!(
        "DOCKER_HOST is set to {}, which is this cluster's own Docker API socket, not a container engine",
        own.display()
    ))
    .hint("start wardroom with `env -u DOCKER_HOST`, or set DOCKER_HOST to the socket of the engine"))
}

/// Also true if the paths differ only by a link to the folder, such as /var/run for /run.
fn is_same(one: &Path, other: &Path) -> bool {
    let folder = |path: &Path| path.parent().and_then(|folder| folder.canonicalize().ok());
    one == other || (one.file_name() == other.file_name() && folder(one).is_some_and(|one| Some(one) == folder(other)))
}

/// Serves Docker's clients until the receiver of `incoming` is closed.
async fn serve_docker(
    mut clients: mpsc::Receiver<LocalConnection>,
    incoming: mpsc::Sender<LocalConnection>,
    access: Access,
) {
    let engine = LocalEngine::from_environment().socket();
    let engine = engine.and_then(|path| wardroom_engine::Engine::find(&EngineHost::Socket(path), &|_| None).ok());
    while let Some(local) = clients.recv().await {
        let LocalConnection { stream, mut user } = local;
        // The read-only socket has a group and limits of its own.
        user.is_by_group &= access == Access::Full;
        let incoming = incoming.clone();
        let connector = move || {
            let incoming = incoming.clone();
            let user = user.clone();
            async move {
                let (near, far) = tokio::io::duplex(PIPE);
                let handed = incoming.send(LocalConnection { stream: Box::new(far), user }).await;
                handed
                    .map(|()| near)
                    .map_err(|_closed| ConnectFailure::new("the cluster", "the cluster has stopped", ""))
            }
        };
        let client = Client::over("docker.sock", connector);
        tokio::spawn(wardroom_docker::api::answer(stream, client, engine.clone(), access));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use super::*;

    #[test]
    fn a_socket_is_recognized_through_a_linked_folder() {
        let folder = tempfile::tempdir().unwrap();
        let run = folder.path().join("run");
        let link = folder.path().join("link");
        std::fs::create_dir(&run).unwrap();
        std::os::unix::fs::symlink(&run, &link).unwrap();
        assert!(is_same(&link.join("docker.sock"), &run.join("docker.sock")));
        assert!(!is_same(&link.join("docker.sock"), &run.join("a.docker.sock")));
        assert!(!is_same(Path::new("/no/a.sock"), Path::new("/none/a.sock")));
    }
}
