//! A pipe from `render --watch` to its parent process. After each change of the secrets, `render` reports through it
//! whether the output files were updated successfully.

use std::convert::Infallible;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsRawFd, OwnedFd};

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::pipe::Receiver;
use wardroom_agent::executor::reload_result::ReloadResult;
use wardroom_report::Report;

use crate::run::grants::{EnvVariable, RequiredSecrets};
use crate::run::reload_server::ReloadResultServer;
use crate::run::secret_files::SecretFiles;
use crate::run::watch_secrets::FileSet;

/// The environment variable that tells `render --watch` the path of the pipe.
pub const PIPE_VARIABLE: &str = "WARDROOM_RENDER_PIPE";

/// The reading end of the pipe, in the parent process. Each line identifies one set of secret files and, after a space,
/// says whether `render` succeeded with them.
pub struct ReloadResultReader {
    receiver: Receiver,
    /// The writing end of the pipe, which child processes inherit.
    write_end: OwnedFd,
}

impl ReloadResultReader {
    pub fn new() -> Result<Self, Report> {
        Self::open_pipe().map_err(|error| Report::failure(format!("cannot make a pipe: {error}")))
    }

    fn open_pipe() -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let receiver = Receiver::from_owned_fd(reader.into())?;
        // Unlike the original descriptor, the duplicate stays open across `exec`.
        let write_end = rustix::io::dup(writer)?;
        Ok(Self { receiver, write_end })
    }

    /// Returns the environment variable with which a child process finds the writing end of the pipe.
    pub fn pipe_variable(&self) -> EnvVariable {
        let path = format!("/proc/self/fd/{}", self.write_end.as_raw_fd());
        EnvVariable { name: PIPE_VARIABLE.to_owned(), value: path.into() }
    }

    /// Reads from the pipe whether `render --watch` has succeeded with each new set of secret files, and passes that on
    /// to the worker. Never returns.
    pub async fn forward(
        self,
        reload_server: &ReloadResultServer,
        files: &SecretFiles,
        required: &RequiredSecrets,
    ) -> Infallible {
        let mut lines = BufReader::new(self.receiver).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            let Some((file_set, reload_result)) = line.split_once(' ') else { continue };
            let Some(reload_result) = ReloadResult::decode(reload_result) else { continue };
            if reload_result == ReloadResult::Succeeded {
                // This process reads the secret files to check the rendered files, so the worker counts it as a user of
                // those versions. Open the new versions now, or the old ones would still count as in use.
                files.mark_as_read(required);
            }
            reload_server.report(FileSet(file_set.to_owned()), reload_result);
        }
        std::future::pending().await
    }
}

/// The writing end of the pipe, in `render --watch`. It discards all results if `wardroom run` did not start `render`.
pub struct ReloadResultWriter {
    pipe: Option<File>,
}

impl ReloadResultWriter {
    pub fn from_environment() -> Self {
        let Some(path) = std::env::var_os(PIPE_VARIABLE) else { return Self { pipe: None } };
        Self { pipe: File::options().write(true).open(path).ok() }
    }

    pub fn report(&mut self, FileSet(set_name): &FileSet, reload_result: &ReloadResult) {
        if let Some(pipe) = &mut self.pipe {
            // A write error means that `wardroom run` has exited, in which case this process is about to be killed.
            let _ = pipe.write_all(format!("{set_name} {}\n", reload_result.encode()).as_bytes());
        }
    }
}
