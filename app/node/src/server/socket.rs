//! Opens the unix sockets for programs on this machine. The kernel checks the file's mode and reports the user of each
//! connection, who is recorded in the audit chain.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::net::unix::UCred;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::Server;
use wardroom_ca::durable_file;
use wardroom_manager::{LocalConnection, LocalUser, SocketGroup};
use wardroom_report::Report;

use crate::server::renamed_users;

/// The default group whose members have access to a daemon. It need not exist.
const GROUP: &str = "wardroom";
/// The group whose members may use only the read-only socket. It need not exist.
const READERS: &str = "wardroom-readonly";
/// How long a user without access gets the reason.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a failed accept, so that a lack of file descriptors does not cause a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The group whose members may connect, besides root and the user of this process: the given one, which must exist, or
/// the default group if it exists.
pub fn guests(named: Option<&str>) -> Result<Option<SocketGroup>, Report> {
    let Some(name) = named else { return Ok(SocketGroup::of(GROUP)) };
    let found = SocketGroup::of(name).ok_or_else(|| {
        Report::usage(format!("there is no group `{}` on this machine", wardroom_report::sanitize::sanitize(name)))
            .hint("create it with `groupadd --system`, or specify an existing group with --group")
    });
    found.map(Some)
}

pub fn readers() -> Option<SocketGroup> {
    SocketGroup::of(READERS)
}

/// A bound socket. Its file is removed when this is dropped.
pub struct Socket {
    listener: UnixListener,
    admission: Admission,
    file: SocketFile,
}

/// Who may connect, besides root and the user of this process.
#[derive(Clone)]
struct Admission {
    guests: Option<SocketGroup>,
    /// The manager's folder, if the guests' roles depend on their names.
    store: Option<PathBuf>,
}

impl Admission {
    /// This can block, because the name service may be on another machine.
    fn user(&self, peer: UCred) -> io::Result<LocalUser> {
        let user = LocalUser::of(peer, self.guests.as_ref())?;
        if let Some(store) = self.store.as_ref().filter(|_| user.is_by_group) {
            renamed_users::check(store, &user, peer.uid())?;
        }
        Ok(user)
    }
}

/// Removes the socket's file when dropped, so that clients fail at once instead of waiting for an answer. Does nothing
/// if another process has replaced the file.
pub struct SocketFile {
    path: PathBuf,
    inode: Option<u64>,
}

fn inode(path: &Path) -> Option<u64> {
    fs::symlink_metadata(path).ok().map(|found| found.ino())
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // The next start replaces a file that could not be removed.
        if inode(&self.path) == self.inode {
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Binds a daemon's socket. Replaces a file that a crash has left, but fails if another process listens there.
pub async fn bind_unused(path: &Path, guests: Option<SocketGroup>) -> Result<Socket, Report> {
    if UnixStream::connect(path).await.is_ok() {
        return Err(Report::failure(format!("another process is listening on {}", path.display()))
            .hint("stop it, or specify another path with --socket"));
    }
    bind(path, guests).map_err(|error| {
        Report::failure(format!("cannot listen on {}: {error}", path.display()))
            .hint("make its directory writable by the daemon's user, or specify another path with --socket")
    })
}

/// Binds a socket, and replaces an existing file.
pub fn bind(path: &Path, guests: Option<SocketGroup>) -> io::Result<Socket> {
    if let Some(folder) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o755).create(folder)?;
    }
    durable_file::remove(path)?;
    let listener = UnixListener::bind(path)?;
    let file = SocketFile { path: path.to_owned(), inode: inode(path) };
    if let Some(group) = &guests
        && let Err(error) = std::os::unix::fs::chown(path, None, Some(group.gid))
    {
        // A daemon without root's rights may not be able to change the group. Then only root and its own user have
        // access.
        tracing::warn!(group = group.name, %error, "cannot give the group access to the socket");
    }
    let mode = if guests.is_none() { 0o600 } else { 0o660 };
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    Ok(Socket { listener, admission: Admission { guests, store: None }, file })
}

impl Socket {
    /// Refuses accounts that were renamed after they got a role. `store` is the manager's folder.
    #[must_use]
    pub fn with_roles(mut self, store: PathBuf) -> Self {
        self.admission.store = Some(store);
        self
    }

    /// Sends the connections of users with access to `incoming`. Returns the socket's file, which must be kept as long
    /// as the socket is in use.
    pub fn serve(self, incoming: mpsc::Sender<LocalConnection>) -> SocketFile {
        tokio::spawn(accept(self.listener, self.admission, incoming));
        self.file
    }
}

/// Passes a connection on, or answers its calls with the reason why its user has no access.
async fn admit(stream: UnixStream, admission: Admission, sender: mpsc::Sender<LocalConnection>) {
    let Ok(peer) = stream.peer_cred() else { return };
    let Ok(user) = tokio::task::spawn_blocking(move || admission.user(peer)).await else { return };
    match user {
        Ok(user) => drop(sender.send(LocalConnection { stream: Box::new(stream), user }).await),
        Err(error) => {
            tracing::warn!(%error, "a local connection was refused");
            let status = Status::permission_denied(format!("Permission denied: {error}"));
            let refuse = move || std::future::ready(status.clone().into_http::<axum::body::Body>());
            let only = tokio_stream::once(Ok::<_, io::Error>(stream)).chain(tokio_stream::pending());
            let routes = Routes::from(axum::Router::new().fallback(refuse));
            let _ =
                tokio::time::timeout(REFUSAL_TIMEOUT, Server::builder().add_routes(routes).serve_with_incoming(only))
                    .await;
        }
    }
}

/// Accepts connections until the receiver is closed.
async fn accept(listener: UnixListener, admission: Admission, sender: mpsc::Sender<LocalConnection>) {
    loop {
        let accepted = tokio::select! {
            biased;
            () = sender.closed() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, _)) => drop(tokio::spawn(admit(stream, admission.clone(), sender.clone()))),
            Err(error) => {
                tracing::warn!(%error, "a local connection failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[tokio::test]
    async fn a_socket_replaces_a_stale_file_accepts_its_user_and_is_removed_when_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run/wardroom.sock");
        for (guests, mode) in [(SocketGroup::of("root"), 0o660), (None, 0o600)] {
            fs::create_dir_all(dir.path().join("run")).unwrap();
            drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
            assert!(path.exists(), "a crash leaves the file");
            let socket = bind_unused(&path, guests).await.unwrap();
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode);
            let (incoming, mut connections) = mpsc::channel(1);
            let file = socket.serve(incoming);
            let _client = UnixStream::connect(&path).await.unwrap();
            assert!(connections.recv().await.is_some());
            let report = bind_unused(&path, None).await.err().unwrap();
            assert!(report.message.contains("another process is listening"), "{}", report.message);
            drop(file);
            assert!(!path.exists());
        }
    }

    #[test]
    fn a_given_group_must_exist() {
        assert!(guests(None).is_ok());
        assert!(guests(Some("no-such-group")).err().unwrap().message.contains("no-such-group"));
        assert_eq!(guests(Some("root")).unwrap().map(|group| group.gid), Some(0));
    }
}
