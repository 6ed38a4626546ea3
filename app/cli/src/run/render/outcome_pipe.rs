//! Carries the outcome of each change from `render --watch` to the `wardroom run` that has started it, through a pipe.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd};

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe::Receiver;
use wardroom_agent::executor::feedback::Outcome;
use wardroom_report::Report;

use crate::run::grants::{EnvVariable, RequiredSecrets};
use crate::run::provider::SecretFiles;
use crate::run::outcomes::OutcomeServer;
use crate::run::watch_secrets::FileSet;

/// The variable with the path of the pipe.
pub const PIPE_VARIABLE: &str = "WARDROOM_RENDER_PIPE";

pub struct OutcomeReader {
    receiver: Receiver,
    /// The other end, which child processes inherit.
    inherited: OwnedFd,
}

impl OutcomeReader {
    pub fn new() -> Result<Self, Report> {
        let make = || -> io::Result<Self> {
            let (reader, writer) = io::pipe()?;
            Ok(Self { receiver: Receiver::from_owned_fd(reader.into())?, inherited: rustix::io::dup(writer)? })
        };
        make().map_err(|error| Report::failure(format!("cannot make a pipe: {error}")))
    }

    pub fn variable(&self) -> EnvVariable {
        EnvVariable { name: PIPE_VARIABLE.to_owned(), value: format!("/proc/self/fd/{}", self.inherited.as_raw_fd()).into() }
    }

    pub async fn pass_on(self, outcomes: &OutcomeServer, files: &SecretFiles, wanted: &RequiredSecrets) -> Infallible {
        let mut lines = BufReader::new(self.receiver).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let Some((set, outcome)) = line.split_once(' ') else { continue };
            let Some(outcome) = Outcome::decode(outcome) else { continue };
            let set = FileSet(set.to_owned());
            if outcome == Outcome::Taken {
                // This process may have read an earlier version to check the files, and would count as its user.
                files.mark_as_read(wanted);
            }
            outcomes.report(set, outcome);
        }
        std::future::pending().await
    }
}

/// Does nothing if `render` reads a directory that somebody else provides.
pub struct OutcomeWriter(Option<File>);

impl OutcomeWriter {
    pub fn from_environment() -> Self {
        Self(std::env::var_os(PIPE_VARIABLE).and_then(|path| File::options().write(true).open(path).ok()))
    }

    pub fn report(&mut self, set: &FileSet, outcome: &Outcome) {
        if let Some(pipe) = &mut self.0 {
            // An error means that the reader has ended, and this process ends with it.
            let _ = pipe.write_all(format!("{} {}\n", set.0, outcome.encode()).as_bytes());
        }
    }
}
