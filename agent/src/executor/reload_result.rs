//! Lets a worker ask `wardroom run` whether its program works with the task's current files.
//!
//! If `run` passes changes on to its program, it listens at an abstract socket that is named after its process. Each
//! connection is one question. `run` answers as soon as it knows: with `+`, or with `-` followed by the reason.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::time::timeout;
use wardroom_api::host_files::RELOAD_TIMEOUT_MS;

const TIMEOUT: Duration = Duration::from_millis(RELOAD_TIMEOUT_MS);
const ANSWER_BYTES_MAX: u64 = 512;

/// Whether the program of `wardroom run` works after it was restarted or signalled because its secret files changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReloadResult {
    Succeeded,
    /// The program does not work, for the given reason. The reason must contain no secret, because everyone who can
    /// view the cluster can read it.
    Failed(String),
}

impl ReloadResult {
    /// Encodes the result as one line, without a newline.
    pub fn encode(&self) -> String {
        match self {
            Self::Succeeded => "+".to_owned(),
            Self::Failed(reason) => format!("-{}", printable(reason)),
        }
    }

    pub fn decode(text: &str) -> Option<Self> {
        if text == "+" {
            return Some(Self::Succeeded);
        }
        let reason = text.strip_prefix('-')?;
        Some(Self::Failed(printable(reason)))
    }
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// The abstract Unix socket address at which a `wardroom run` process listens. `process` is its process id and start
/// time, as `PID:STARTED`.
pub fn address(process: &str) -> PathBuf {
    format!("\0wardroom-run-{process}").into()
}

#[derive(Debug, thiserror::Error)]
pub enum RunReloadError {
    #[error("{reason}")]
    Failed { reason: String },
    #[error("its program has not taken the change within {} s", TIMEOUT.as_secs())]
    Timeout,
    #[error("cannot ask `wardroom run` about its program: {0}")]
    Connection(#[from] io::Error),
}

pub(super) enum Answer {
    Succeeded,
    /// `wardroom run` is ending, so no program needs the files.
    RunEnded,
}

/// A client that asks one `wardroom run` process whether its program works with the current secret files.
pub(super) struct RunClient {
    process: String,
}

impl RunClient {
    /// Creates a client for the `wardroom run` process given as `PID:STARTED` (process id and start time). Returns
    /// `None` if that process has no socket on which it says whether its program works with changed secret files.
    pub(super) async fn if_listening(process: &str) -> Option<Self> {
        let client = Self { process: process.to_owned() };
        client.connect().await.ok()?;
        Some(client)
    }

    async fn connect(&self) -> io::Result<UnixStream> {
        let stream = UnixStream::connect(address(&self.process)).await?;
        // Any user can bind the name of an abstract socket, so check who is listening.
        let listener_pid = stream.peer_cred()?.pid();
        let is_expected_process = listener_pid.is_some_and(|pid| self.process.starts_with(&format!("{pid}:")));
        if is_expected_process { Ok(stream) } else { Err(io::ErrorKind::ConnectionRefused.into()) }
    }

    /// Asks whether the program works with the current files, and waits for the answer. Connecting is the question, so
    /// nothing is sent. If the program does not work, the result is an error with the reason.
    pub(super) async fn ask_for_reload_result(&self) -> Result<Answer, RunReloadError> {
        let mut text = Vec::new();
        let read_answer = async { self.connect().await?.take(ANSWER_BYTES_MAX).read_to_end(&mut text).await };
        match timeout(TIMEOUT, read_answer).await.map_err(|_elapsed| RunReloadError::Timeout)? {
            Ok(_) => {}
            Err(error) if matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset) => {
                return Ok(Answer::RunEnded);
            }
            Err(error) => return Err(error.into()),
        }
        match ReloadResult::decode(&String::from_utf8_lossy(&text)) {
            Some(ReloadResult::Succeeded) => Ok(Answer::Succeeded),
            Some(ReloadResult::Failed(reason)) => Err(RunReloadError::Failed { reason }),
            // The process has closed the connection without an answer.
            None => Ok(Answer::RunEnded),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn only_the_named_process_is_asked() {
        let own = format!("{}:1", std::process::id());
        assert!(RunClient::if_listening(&own).await.is_none(), "it does not listen");
        let _listener = UnixListener::bind(address(&own)).unwrap();
        assert!(RunClient::if_listening(&own).await.is_some());
        let other = format!("{}0:1", std::process::id());
        let _impostor = UnixListener::bind(address(&other)).unwrap();
        assert!(RunClient::if_listening(&other).await.is_none());
    }
}
