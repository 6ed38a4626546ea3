//! Opens the Unix sockets through which programs on this machine reach wardroom.
//!
//! The socket file's mode limits who can connect. The kernel tells us the user of each connection, and that name goes
//! into the audit log.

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
const DEFAULT_GROUP: &str = "wardroom";
/// The group whose members may use only the read-only socket. It need not exist.
const READ_ONLY_GROUP: &str = "wardroom-readonly";
/// How long we keep a refused user's connection open to answer its calls with "permission denied". Closing it at once
/// would leave the client without an explanation.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after a failed accept, so that a lack of file descriptors does not cause a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Returns the group whose members may connect, besides root and the user of this process. If `name` is given, that
/// group must exist. Otherwise the default group is used if it exists.
pub fn find_group(name: Option<&str>) -> Result<Option<SocketGroup>, Report> {
    let Some(name) = name else { return Ok(SocketGroup::find(DEFAULT_GROUP)) };
    let Some(group) = SocketGroup::find(name) else {
        let message = format!("there is no group `{}` on this machine", wardroom_report::sanitize::sanitize(name));
        return Err(Report::usage(message)
            .hint("create it with `groupadd --system`, or specify an existing group with --group"));
    };
    Ok(Some(group))
}

pub fn find_read_only_group() -> Option<SocketGroup> {
    SocketGroup::find(READ_ONLY_GROUP)
}

/// A bound socket. Its file is removed when this is dropped.
pub struct Socket {
    listener: UnixListener,
    access_policy: AccessPolicy,
    file: SocketFile,
}

/// Who may connect, besides root and the user of this process.
#[derive(Clone)]
struct AccessPolicy {
    group: Option<SocketGroup>,
    /// The manager's directory, which holds the file that maps Unix user names to ids. If this is set, an account that
    /// was renamed after it got a role is refused.
    manager_dir: Option<PathBuf>,
}

impl AccessPolicy {
    /// Identifies the user of a connection, and fails if that user has no access. This can block, because the name
    /// service may be on another machine.
    fn authenticate(&self, peer: UCred) -> io::Result<LocalUser> {
        let user = LocalUser::authorize(peer, self.group.as_ref())?;
        // Roles are assigned by user name, so a member of the socket's group could escape a role by being renamed.
        // `manager_dir` holds the earlier names, and is only set for the sockets that need this check.
        if user.is_admitted_by_group
            && let Some(manager_dir) = &self.manager_dir
        {
            renamed_users::check_not_renamed(manager_dir, &user, peer.uid())?;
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
    fs::symlink_metadata(path).ok().map(|metadata| metadata.ino())
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if inode(&self.path) == self.inode {
            // An error is ignored, because the next start replaces a file that is still there.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Binds a daemon's socket. Replaces a file that a crash has left, but fails if another process listens there.
pub async fn bind_unused(path: &Path, group: Option<SocketGroup>) -> Result<Socket, Report> {
    if UnixStream::connect(path).await.is_ok() {
        return Err(Report::failure(format!("another process is listening on {}", path.display()))
            .hint("stop it, or specify another path with --socket"));
    }
    bind(path, group).map_err(|error| {
        Report::failure(format!("cannot listen on {}: {error}", path.display()))
            .hint("make its directory writable by the daemon's user, or specify another path with --socket")
    })
}

/// Binds a socket that the user of this process and the members of `group` can use. Replaces an existing file.
pub fn bind(path: &Path, group: Option<SocketGroup>) -> io::Result<Socket> {
    if let Some(dir) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o755).create(dir)?;
    }
    durable_file::remove(path)?;
    let listener = UnixListener::bind(path)?;
    let file = SocketFile { path: path.to_owned(), inode: inode(path) };

    if let Some(group) = &group
        && let Err(error) = std::os::unix::fs::chown(path, None, Some(group.gid))
    {
        // A daemon without root's rights may not be able to change the group. Then only root and its own user have
        // access.
        tracing::warn!(group = group.name, %error, "cannot give the group access to the socket");
    }
    let mode = if group.is_none() { 0o600 } else { 0o660 };
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    Ok(Socket { listener, access_policy: AccessPolicy { group, manager_dir: None }, file })
}

impl Socket {
    /// Makes the socket refuse accounts that were renamed after they got a role.
    #[must_use]
    pub fn refusing_renamed_users(mut self, manager_dir: PathBuf) -> Self {
        self.access_policy.manager_dir = Some(manager_dir);
        self
    }

    /// Sends the connections of users with access to `incoming`. Returns the socket's file, which must be kept as long
    /// as the socket is in use.
    pub fn serve(self, incoming: mpsc::Sender<LocalConnection>) -> SocketFile {
        tokio::spawn(accept_connections(self.listener, self.access_policy, incoming));
        self.file
    }
}

/// Sends a connection to `sender` if its user has access, and refuses it otherwise.
async fn admit_connection(stream: UnixStream, access_policy: AccessPolicy, sender: mpsc::Sender<LocalConnection>) {
    let Ok(peer) = stream.peer_cred() else { return };
    let Ok(user) = tokio::task::spawn_blocking(move || access_policy.authenticate(peer)).await else { return };
    match user {
        Ok(user) => {
            // This only fails if the server has stopped.
            let _ = sender.send(LocalConnection { stream: Box::new(stream), user }).await;
        }
        Err(error) => {
            tracing::warn!(%error, "a local connection was refused");
            refuse_calls(stream, Status::permission_denied(format!("Permission denied: {error}"))).await;
        }
    }
}

/// Answers every call on a connection with `status`, for a limited time.
async fn refuse_calls(stream: UnixStream, status: Status) {
    let router =
        axum::Router::new().fallback(move || std::future::ready(status.clone().into_http::<axum::body::Body>()));
    // The server shuts down when its stream of incoming connections ends. So follow our one connection with a stream
    // that never yields.
    let connections = tokio_stream::once(Ok::<_, io::Error>(stream)).chain(tokio_stream::pending());
    let server = Server::builder().add_routes(Routes::from(router)).serve_with_incoming(connections);
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, server).await;
}

/// Accepts connections until the receiver of `sender` is closed.
async fn accept_connections(
    listener: UnixListener,
    access_policy: AccessPolicy,
    sender: mpsc::Sender<LocalConnection>,
) {
    loop {
        let accepted = tokio::select! {
            biased;
            () = sender.closed() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, _)) => {
                tokio::spawn(admit_connection(stream, access_policy.clone(), sender.clone()));
            }
            Err(error) => {
                tracing::warn!(%error, "a local connection failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_socket_replaces_a_stale_file_accepts_its_user_and_is_removed_when_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("run/wardroom.sock");
        for (group, mode) in [(SocketGroup::find("root"), 0o660), (None, 0o600)] {
            fs::create_dir_all(dir.path().join("run")).unwrap();
            drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
            assert!(path.exists(), "a crash leaves the file");
            let socket = bind_unused(&path, group).await.unwrap();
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
        assert!(find_group(None).is_ok());
        assert!(find_group(Some("no-such-group")).err().unwrap().message.contains("no-such-group"));
        assert_eq!(find_group(Some("root")).unwrap().map(|group| group.gid), Some(0));
    }
}
