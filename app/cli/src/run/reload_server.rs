//! Tells the worker whether the program works with each new set of secret files. This lets a rotation wait for the
//! program, and roll back if the program fails. The worker's side is in [`wardroom_agent::executor::reload_result`].

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use wardroom_agent::executor::reload_result::{self, ReloadResult};

use super::temporary_service::process_identity;
use super::watch_secrets::{FileSet, current_file_set};

/// Whether the program worked or failed with one particular set of secret files.
struct FileSetResult {
    file_set: FileSet,
    reload_result: ReloadResult,
}

/// A Unix socket on which the worker asks whether the program works with its new secret files. The default value has no
/// socket, and answers nothing.
#[derive(Default)]
pub struct ReloadResultServer {
    listener: Option<UnixListener>,
    latest: watch::Sender<Option<FileSetResult>>,
    has_worker_connected: Arc<AtomicBool>,
}

impl ReloadResultServer {
    /// Opens the socket. Call this before the secrets are requested, because the worker looks for the socket when it
    /// starts the task. If the socket cannot be opened, the program runs without being monitored by the worker.
    pub fn listen() -> Self {
        let Ok(process) = process_identity() else { return Self::default() };
        let listener = UnixListener::bind(reload_result::address(&process)).ok();
        Self { listener, ..Self::default() }
    }

    /// Starts a background task that answers the worker that owns `secrets_dir` whenever it asks whether the program
    /// works with the current files. Does nothing if this server has no socket.
    pub fn start_answering_worker(&mut self, secrets_dir: &Path) {
        let Some(listener) = self.listener.take() else { return };
        // The worker owns the secrets directory. If we cannot read the owner, assume root (uid 0).
        let worker_uid = match std::fs::metadata(secrets_dir) {
            Ok(metadata) => metadata.uid(),
            Err(_) => 0,
        };

        let secrets_dir = secrets_dir.to_owned();
        let latest = self.latest.subscribe();
        let has_worker_connected = Arc::clone(&self.has_worker_connected);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // Any local user can connect, because a socket in the abstract namespace has no file permissions. So
                // answer only peers that run as the worker's user.
                if stream.peer_cred().is_ok_and(|peer| peer.uid() == worker_uid) {
                    has_worker_connected.store(true, Ordering::Relaxed);
                    tokio::spawn(answer_worker(stream, secrets_dir.clone(), latest.clone()));
                }
            }
        });
    }

    /// Whether the worker has connected to the socket. A worker from an older release does not connect, and one in
    /// another network namespace cannot.
    pub fn has_worker_connected(&self) -> bool {
        self.has_worker_connected.load(Ordering::Relaxed)
    }

    /// Records whether the program works with `file_set`. Any query from the worker that is waiting for this result is
    /// then answered.
    pub fn report(&self, file_set: FileSet, reload_result: ReloadResult) {
        self.latest.send_replace(Some(FileSetResult { file_set, reload_result }));
    }
}

/// Waits until it is known whether the program works with the files now in `secrets_dir`, and tells the worker.
async fn answer_worker(
    mut stream: UnixStream,
    secrets_dir: PathBuf,
    mut latest: watch::Receiver<Option<FileSetResult>>,
) {
    let file_set = current_file_set(&secrets_dir);
    let answer = tokio::select! {
        answer = wait_for_result(&mut latest, &file_set) => answer,
        // The worker never sends data, so a read returns only when the worker has closed the connection.
        _ = stream.read_u8() => None,
    };
    if let Some(answer) = answer {
        // A write error means that the worker has closed the connection and no longer needs the answer.
        let _ = stream.write_all(answer.as_bytes()).await;
    }
}

/// Waits until the result for `file_set` is reported, and returns it encoded. Returns `None` if the server is dropped.
async fn wait_for_result(latest: &mut watch::Receiver<Option<FileSetResult>>, file_set: &FileSet) -> Option<String> {
    let report = latest.wait_for(|report| matches!(report, Some(report) if report.file_set == *file_set)).await.ok()?;
    report.as_ref().map(|report| report.reload_result.encode())
}
