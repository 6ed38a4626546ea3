//! Runs the commands of a lesson with this program, as a user would in a shell. Remembers finished lessons in the
//! user's state folder, one empty file for each, and lists the lessons.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use std::{fs, io};

use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};
use wardroom_api::v1::StatusRequest;
use wardroom_api::{CallError, Client};
use wardroom_commands::connection::endpoint;
use wardroom_commands::output::Output;
use wardroom_report::sanitize::sanitize;
use wardroom_report::{Exit, Report};

use super::file::{Lesson, Line, Outcome};
use super::mistake::Mistake;
use super::samples::{self, DatedLine, DemoFiles};
use super::{route, table};
use crate::toml_file;

pub const OWN_EXECUTABLE: &str = "/proc/self/exe";
/// How long a command may take, and how long it is repeated while the cluster has no quorum.
const TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(200);
/// The folder of a lesson's files, beside the socket of the demo. Each lesson replaces it, so no folder of a user may
/// have this name: a forwarded socket can be anywhere.
const FOLDER: &str = "wardroom-lesson-files";

#[derive(Debug)]
pub enum Request {
    Prepare {
        files: Vec<(String, String)>,
        lines: Vec<Line>,
    },
    /// Runs these commands, and then creates the samples of a demo.
    Samples {
        before: Vec<Line>,
    },
    /// Remembers that the lesson with this name is finished.
    Finish(String),
}

/// Why a [`Request`] has failed.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    #[error("your progress could not be saved: {0}")]
    SaveProgress(#[source] io::Error),
    #[error("the demo has no local socket")]
    NoSocket,
    #[error("cannot write the lesson's files: {0}")]
    WriteFiles(#[source] io::Error),
    #[error("`wardroom {}`: {source}", words.join(" "))]
    Command { words: Vec<String>, source: CommandError },
    #[error("`wardroom {}` was not refused", words.join(" "))]
    NotRefused { words: Vec<String> },
    #[error(transparent)]
    Status(#[from] CallError),
}

/// Why a wardroom command has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    #[error("timed out")]
    Timeout,
    #[error(transparent)]
    Start(#[from] io::Error),
    /// `stderr` is joined into one line.
    #[error("{stderr}")]
    Failed { status: ExitStatus, stderr: String },
}

impl CommandError {
    fn has_exit(&self, exit: Exit) -> bool {
        matches!(self, Self::Failed { status, .. } if status.code() == Some(exit as i32))
    }

    /// Whether the cluster has refused the command.
    fn is_refusal(&self) -> bool {
        self.has_exit(Exit::Permission) || self.has_exit(Exit::Conflict)
    }
}

/// Executes the request. Returns the index that the cluster has afterwards.
pub async fn execute(client: &Client, request: Request) -> Result<u64, RequestError> {
    match request {
        Request::Finish(name) => match finish(&name) {
            Ok(()) => Ok(0),
            Err(error) => Err(RequestError::SaveProgress(error)),
        },
        Request::Prepare { files, lines } => prepare(client, &files, &lines).await,
        Request::Samples { before } => {
            let lines: Vec<Line> = before.into_iter().chain(samples::lines().into_iter().map(|it| it.line)).collect();
            let prepared = prepare(client, &samples::files(), &lines).await;
            let removed = remove_sample_files(client.address());
            prepared.and_then(|index| removed.map(|()| index))
        }
    }
}

/// Fills the new demo at this address. Before each command, `set_clock` is told how long ago it is to run.
pub async fn fill_new_demo(address: &str, files: &DemoFiles, set_clock: impl Fn(Duration)) -> Result<(), RequestError> {
    let folder = folder(address).ok_or(RequestError::NoSocket)?;
    write(&folder, &samples::files()).map_err(RequestError::WriteFiles)?;
    let mut lines = samples::lines();
    lines.extend(samples::cluster_history(files));
    lines.sort_by_key(|line| Reverse(line.ago));
    let filled = async {
        for DatedLine { ago, line } in &lines {
            set_clock(*ago);
            run(address, &folder, line).await?;
        }
        Ok(())
    };
    filled.await.and(remove_sample_files(address))
}

/// Nobody needs the keys of the sample people afterwards.
fn remove_sample_files(address: &str) -> Result<(), RequestError> {
    folder(address).map_or(Ok(()), fs::remove_dir_all).map_err(RequestError::WriteFiles)
}

async fn prepare(client: &Client, files: &[(String, String)], lines: &[Line]) -> Result<u64, RequestError> {
    let folder = folder(client.address()).ok_or(RequestError::NoSocket)?;
    write(&folder, files).map_err(RequestError::WriteFiles)?;
    for line in lines {
        run(client.address(), &folder, line).await?;
    }
    Ok(client.call(StatusRequest {}).await?.index)
}

/// The folder of a lesson's files, in the demo at this address. `None` if the demo has no socket on this machine.
pub fn folder(address: &str) -> Option<PathBuf> {
    address.strip_prefix("unix://").map(|socket| Path::new(socket).with_file_name(FOLDER))
}

/// Replaces the folder by one with these files.
fn write(folder: &Path, files: &[(String, String)]) -> std::io::Result<()> {
    if folder.exists() {
        std::fs::remove_dir_all(folder)?;
    }
    std::fs::create_dir(folder)?;
    files.iter().try_for_each(|(name, content)| std::fs::write(folder.join(name), content))
}

async fn run(address: &str, folder: &Path, line: &Line) -> Result<(), RequestError> {
    let began = Instant::now();
    loop {
        let ended = run_command(address, folder, &line.words).await;
        let is_early = ended.as_ref().is_err_and(|error| error.has_exit(Exit::NoQuorum));
        match (line.outcome, ended) {
            _ if is_early && began.elapsed() < TIMEOUT => sleep(PAUSE).await,
            (Outcome::Any, _) | (Outcome::Success, Ok(_)) => return Ok(()),
            (Outcome::Refusal, Err(error)) if error.is_refusal() => return Ok(()),
            (_, Err(source)) => return Err(RequestError::Command { words: line.words.clone(), source }),
            (Outcome::Refusal, Ok(_)) => return Err(RequestError::NotRefused { words: line.words.clone() }),
        }
    }
}

/// Runs a wardroom command on the cluster at this address, and returns its output.
pub async fn run_command(address: &str, folder: &Path, words: &[String]) -> Result<String, CommandError> {
    let mut command = Command::new(OWN_EXECUTABLE);
    command.args(words).current_dir(folder).stdin(Stdio::null()).kill_on_drop(true);
    command.env("WARDROOM_HOST", address).env("XDG_CONFIG_HOME", folder.join("config")).env("NO_COLOR", "1");
    command.env_remove("WARDROOM_CONTEXT").env_remove("WARDROOM_BUNDLE");
    let output = timeout(TIMEOUT, command.output()).await.map_err(|_elapsed| CommandError::Timeout)??;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    let stderr = text.lines().map(|line| line.trim_start_matches("Error: ")).collect::<Vec<_>>().join("; ");
    Err(CommandError::Failed { status: output.status, stderr })
}

/// Beside the folder of the user's cluster, which accepts no other files.
const FINISHED: &str = "wardroom-lessons";

fn finished_folder() -> Option<PathBuf> {
    Some(endpoint::own_cluster_dir(&endpoint::environment).ok()?.with_file_name(FINISHED))
}

/// The names of the finished lessons. Without a readable folder, none is finished.
pub fn finished() -> BTreeSet<String> {
    let files = finished_folder().and_then(|folder| fs::read_dir(folder).ok()).into_iter().flatten();
    files.filter_map(|file| file.ok()?.file_name().into_string().ok()).collect()
}

pub fn finish(name: &str) -> io::Result<()> {
    let folder = finished_folder().ok_or_else(|| io::Error::other("neither XDG_STATE_HOME nor HOME is set"))?;
    fs::create_dir_all(&folder)?;
    fs::write(folder.join(name), "")
}

/// Reads a trainer's lesson with `file::read` or `file::check`. The error has a line for each mistake.
pub fn read_file(path: &Path, read: fn(&str) -> Result<Lesson, Vec<Mistake>>) -> Result<Lesson, Report> {
    let shown = sanitize(&path.display().to_string()).into_owned();
    let text = toml_file::text(path).map_err(|why| Report::failure(format!("cannot read {shown}: {why}")))?;
    read(&text).map_err(|mistakes| {
        let lines = mistakes.iter().map(|mistake| format!("{shown}, {}", sanitize(&mistake.to_string())));
        Report::usage(lines.collect::<Vec<_>>().join("\n")).hint("`wardroom help lessons` describes the format")
    })
}

/// Implements `wardroom learn --list`.
pub fn list(output: &Output) -> Result<(), Report> {
    output.rows(&table(&finished()))?;
    output.info(&route());
    output.flush()
}
