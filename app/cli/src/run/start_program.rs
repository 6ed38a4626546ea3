//! Starts the program of `wardroom run` with its user, directory, variables and secret files. The program is started
//! through the same helper process as the tasks of a worker. For root, the helper can create a mount namespace with the
//! files at `/run/secrets`. In all cases, the program is killed when this process ends, so that it does not outlive its
//! secrets.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use wardroom_agent::executor::shim;
use wardroom_report::{Exit, Report, sanitize};

use super::grants::EnvVariable;
use super::provider;
use super::user::User;

/// Path of the running program. It stays valid when the program's file is replaced.
const OWN_EXECUTABLE: &str = "/proc/self/exe";

pub struct ProgramLaunch {
    pub secrets_dir: PathBuf,
    /// Whether the program finds its files at `/run/secrets`, in a mount namespace of its own.
    pub is_mounted: bool,
    pub user: User,
    pub dir: Option<String>,
    /// The signals that the caller of this process has ignored.
    pub ignored_signals: Vec<i32>,
}

impl ProgramLaunch {
    /// Starts the program, in its own process group if `own_group` is set.
    pub fn start(&self, program: &[String], variables: &[EnvVariable], own_group: bool) -> Result<Child, Report> {
        let (errors, errors_of_child) = io::pipe().map_err(|error| cannot("make a pipe", &error))?;
        // Not closed at exec, because the helper process uses this descriptor as the program's standard input.
        let stdin =
            rustix::io::dup(rustix::stdio::stdin()).map_err(|error| cannot("keep standard input", &error.into()))?;
        let mut command = Command::new(OWN_EXECUTABLE);
        command
            .args(self.request(&stdin).args(program.iter().map(OsString::from)))
            .env_remove(provider::TOKEN_VARIABLE)
            .env_remove(provider::TOKEN_FILE_VARIABLE)
            .env_remove(provider::ID_TOKEN_VARIABLE)
            .envs(self.user.variables.iter().cloned())
            .envs(variables.iter().map(|variable| (&variable.name, &variable.value)))
            .stdin(Stdio::from(errors_of_child));
        if own_group {
            command.process_group(0);
        }
        let mut child = command.spawn().map_err(|error| cannot("start the program", &error))?;
        // Closes the ends of the pipe in this process, so that only the child has them.
        drop(command);
        drop(stdin);
        match start_failure(errors, &mut child) {
            None => Ok(child),
            Some(message) => Err(not_started(&program[0], self.dir.as_deref(), &message)),
        }
    }

    fn request(&self, stdin: &impl AsRawFd) -> shim::Request {
        // The worker's root directory, which contains the directories of all tasks.
        let root = self.secrets_dir.parent().and_then(Path::parent);
        shim::Request {
            parent: std::process::id(),
            secrets_dir: self.secrets_dir.clone(),
            mount: self.is_mounted,
            check: false,
            hide: root.filter(|_| self.is_mounted).map(Path::to_owned),
            user: self.user.switch_groups.as_ref().map(|_| (self.user.uid, self.user.gid)),
            groups: self.user.switch_groups.clone().unwrap_or_default(),
            dir: self.dir.as_ref().map(PathBuf::from),
            stdin: Some(stdin.as_raw_fd()),
            ignored_signals: self.ignored_signals.clone(),
        }
    }
}

/// Waits for the answer of the helper process. Returns its error message, or `None` if the program has started.
fn start_failure(mut errors: io::PipeReader, child: &mut Child) -> Option<String> {
    let mut message = String::new();
    let read = errors.read_to_string(&mut message);
    if read.is_ok() && message.is_empty() {
        return None;
    }
    // The child has ended or is about to. No other code waits for it.
    let _ = child.wait();
    Some(message)
}

fn not_started(program: &str, dir: Option<&str>, reason: &str) -> Report {
    let shown = sanitize(program);
    let report = |exit, cause: &str| Report::new(exit, format!("cannot run {shown}: {}", sanitize(cause)));
    if !reason.contains("No such file or directory") {
        return report(Exit::CannotRun, reason).hint("check the path of the program, and that it is executable");
    }
    if reason.starts_with("cannot enter") {
        return report(Exit::NoProgram, reason).hint("check the directory after --workdir");
    }
    // The kernel gives the same error if the program exists and its interpreter does not.
    match interpreter(program, dir) {
        Some(line) if line.ends_with('\r') => {
            report(Exit::NoProgram, "its first line has a Windows line ending (CRLF)")
                .hint("save the script with LF line endings")
        }
        Some(line) => {
            report(Exit::NoProgram, &format!("its first line specifies {}, which does not exist", line.trim()))
                .hint("install that interpreter, or correct the line")
        }
        None if Path::new(dir.unwrap_or(".")).join(program).is_file() && !program.contains('/') => {
            report(Exit::NoProgram, reason).hint(format!("write ./{shown} for the file in the current directory"))
        }
        None if program.contains(' ') => report(Exit::NoProgram, reason)
            .hint("write the program and its arguments without quotes around them, or use -- sh -c 'COMMAND'"),
        None => report(Exit::NoProgram, reason).hint(format!(
            "check the path of the program, or its name in PATH; if it is an image, write --image {shown}"
        )),
    }
}

/// What follows `#!` in the first line of a script.
fn interpreter(program: &str, dir: Option<&str>) -> Option<String> {
    /// The kernel reads no more of that line.
    const LINE_BYTES_MAX: usize = 256;
    let path = if program.contains('/') {
        Path::new(dir.unwrap_or(".")).join(program)
    } else {
        std::env::split_paths(&std::env::var_os("PATH")?).map(|dir| dir.join(program)).find(|path| path.is_file())?
    };
    let start = wardroom_commands::limited_read::read(&path, LINE_BYTES_MAX).ok()?;
    let line = start.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
    Some(String::from_utf8_lossy(line).into_owned())
}

fn cannot(what: &str, error: &io::Error) -> Report {
    Report::new(Exit::Failure, format!("cannot {what}: {error}"))
}
