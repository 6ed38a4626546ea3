//! Lets a worker ask `wardroom run` whether its program works with the task's present files.
//!
//! `run` listens at an abstract socket that is named after its process, but only if it passes changes on to its
//! program. Each connection is one question. The answer comes when it is known: `+`, or `-` and the reason.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::time::timeout;
use wardroom_api::host_files::RELOAD_TIMEOUT_MS;

const TIMEOUT: Duration = Duration::from_millis(RELOAD_TIMEOUT_MS);
const ANSWER_BYTES_MAX: u64 = 512;

/// What has come of a change of the files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Taken,
    /// Every viewer can read the reason.
    Failed(String),
}

impl Outcome {
    /// One line, without its end.
    pub fn encode(&self) -> String {
        match self {
            Self::Taken => "+".to_owned(),
            Self::Failed(reason) => format!("-{}", printable(reason)),
        }
    }

    pub fn decode(text: &str) -> Option<Self> {
        match text.strip_prefix('-') {
            Some(reason) => Some(Self::Failed(printable(reason))),
            None => (text == "+").then_some(Self::Taken),
        }
    }
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// The socket of the process `PID:STARTED`.
pub fn address(process: &str) -> PathBuf {
    format!("\0wardroom-run-{process}").into()
}

#[derive(Debug, thiserror::Error)]
pub enum FeedbackError {
    #[error("{reason}")]
    Failed { reason: String },
    #[error("its program has not taken the change within {} s", TIMEOUT.as_secs())]
    Timeout,
    #[error("cannot ask `wardroom run` about its program: {0}")]
    Connection(#[from] io::Error),
}

pub(super) enum Answer {
    Taken,
    /// `wardroom run` is ending, so no program needs the files.
    Ended,
}

/// A `wardroom run` that answers.
pub(super) struct Feedback {
    process: String,
}

impl Feedback {
    /// `None` if the process `PID:STARTED` does not listen.
    pub(super) async fn of(process: &str) -> Option<Self> {
        let feedback = Self { process: process.to_owned() };
        feedback.connect().await.is_ok().then_some(feedback)
    }

    async fn connect(&self) -> io::Result<UnixStream> {
        let stream = UnixStream::connect(address(&self.process)).await?;
        // Every user can take the name of an abstract socket.
        let listener = stream.peer_cred()?.pid();
        let is_theirs = listener.is_some_and(|pid| self.process.starts_with(&format!("{pid}:")));
        if is_theirs { Ok(stream) } else { Err(io::ErrorKind::ConnectionRefused.into()) }
    }

    pub(super) async fn ask(&self) -> Result<Answer, FeedbackError> {
        let mut text = Vec::new();
        let read = async { self.connect().await?.take(ANSWER_BYTES_MAX).read_to_end(&mut text).await };
        match timeout(TIMEOUT, read).await.map_err(|_elapsed| FeedbackError::Timeout)? {
            Ok(_) => {}
            Err(error) if matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::ConnectionReset) => {
                return Ok(Answer::Ended);
            }
            Err(error) => return Err(error.into()),
        }
        match Outcome::decode(&String::from_utf8_lossy(&text)) {
            Some(Outcome::Taken) => Ok(Answer::Taken),
            Some(Outcome::Failed(reason)) => Err(FeedbackError::Failed { reason }),
            None => Ok(Answer::Ended),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn only_the_named_process_is_asked() {
        let own = format!("{}:1", std::process::id());
        assert!(Feedback::of(&own).await.is_none(), "it does not listen");
        let _listener = UnixListener::bind(address(&own)).unwrap();
        assert!(Feedback::of(&own).await.is_some());
        let other = format!("{}0:1", std::process::id());
        let _impostor = UnixListener::bind(address(&other)).unwrap();
        assert!(Feedback::of(&other).await.is_none());
    }
}
