//! Tells the worker what has come of each change of the files, so that a rotation waits for the program, and is rolled
//! back if the program fails. [`wardroom_agent::executor::feedback`] has the worker's side.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;
use wardroom_agent::executor::feedback::{self, Outcome};

use super::temporary_service::process_identity;
use super::watch_secrets::{FileSet, current_file_set};

type Last = Option<(FileSet, Outcome)>;

#[derive(Default)]
pub struct OutcomeServer {
    listener: Option<UnixListener>,
    last: watch::Sender<Last>,
    has_worker: Arc<AtomicBool>,
}

impl OutcomeServer {
    /// Call this before the secrets are requested, because the worker looks for the socket when it starts the task.
    /// Without a socket, the program runs unwatched.
    pub fn listen() -> Self {
        let listener = process_identity().ok().and_then(|process| UnixListener::bind(feedback::address(&process)).ok());
        Self { listener, ..Self::default() }
    }

    /// Answers the worker that holds the files in `dir` from now on.
    pub fn serve(&mut self, dir: &Path) {
        let Some(listener) = self.listener.take() else { return };
        let worker = std::fs::metadata(dir).map_or(0, |dir| dir.uid());
        let (dir, last, has_worker) = (dir.to_owned(), self.last.subscribe(), Arc::clone(&self.has_worker));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                // Every user can connect to an abstract socket.
                if stream.peer_cred().is_ok_and(|peer| peer.uid() == worker) {
                    has_worker.store(true, Ordering::Relaxed);
                    tokio::spawn(answer(stream, dir.clone(), last.clone()));
                }
            }
        });
    }

    /// Whether a worker asks. One of an earlier release does not, and one in another network namespace cannot.
    pub fn has_worker(&self) -> bool {
        self.has_worker.load(Ordering::Relaxed)
    }

    pub fn report(&self, set: FileSet, outcome: Outcome) {
        self.last.send_replace(Some((set, outcome)));
    }
}

async fn answer(mut stream: UnixStream, dir: PathBuf, mut last: watch::Receiver<Last>) {
    let asked = current_file_set(&dir);
    let known = async {
        let last = last.wait_for(|last| last.as_ref().is_some_and(|(set, _)| *set == asked)).await.ok()?;
        last.as_ref().map(|(_, outcome)| outcome.encode())
    };
    let text = tokio::select! {
        text = known => text,
        // The worker sends nothing, so it has closed the connection.
        _ = stream.read_u8() => None,
    };
    if let Some(text) = text {
        // An error means the same.
        let _ = stream.write_all(text.as_bytes()).await;
    }
}
