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

/// The path of wardroom's own binary. It stays valid even if an upgrade replaces the file.
const OWN_EXECUTABLE: &str = "/proc/self/exe";

/// The settings with which the program is started.
pub struct ProgramLaunch {
    pub secrets_dir: PathBuf,
    /// Whether the program finds its files at `/run/secrets`, in a mount namespace of its own.
    pub is_mounted: bool,
    pub user: User,
    /// The working directory, from `--workdir`.
    pub dir: Option<String>,
    /// The signals that are ignored when the program starts, because the parent of this process has ignored them.
    pub ignored_signals: Vec<i32>,
}

impl ProgramLaunch {
    /// Starts the program, in its own process group if `has_own_group` is set.
    pub fn start(&self, program: &[String], variables: &[EnvVariable], has_own_group: bool) -> Result<Child, Report> {
        let (error_reader, error_writer) = io::pipe().map_err(|error| cannot("make a pipe", &error))?;
        // The helper's standard input is the pipe on which it reports errors, but the program needs our real standard
        // input. So we make a duplicate that stays open across `exec`, and the helper passes it on.
        let stdin =
            rustix::io::dup(rustix::stdio::stdin()).map_err(|error| cannot("keep standard input", &error.into()))?;

        let mut command = Command::new(OWN_EXECUTABLE);
        command
            .args(self.helper_request(&stdin).args(program.iter().map(OsString::from)))
            // The program must not inherit the tokens, with which it could request further secrets.
            .env_remove(provider::TOKEN_VARIABLE)
            .env_remove(provider::TOKEN_FILE_VARIABLE)
            .env_remove(provider::ID_TOKEN_VARIABLE)
            .envs(self.user.variables.iter().cloned())
            .envs(variables.iter().map(|variable| (&variable.name, &variable.value)))
            .stdin(Stdio::from(error_writer));
        if has_own_group {
            // Group 0 stands for a new group with the id of the child.
            command.process_group(0);
        }
        let mut child = command.spawn().map_err(|error| cannot("start the program", &error))?;

        // `command` owns the writing end of the pipe. Close it in this process, or reading the pipe would never finish.
        drop(command);
        drop(stdin);
        match read_start_error(error_reader, &mut child) {
            None => Ok(child),
            Some(message) => Err(explain_start_error(&program[0], self.dir.as_deref(), &message)),
        }
    }

    /// Returns the instructions for the helper process, which sets up the environment and then executes the program.
    fn helper_request(&self, stdin: &impl AsRawFd) -> shim::Request {
        // Two levels up is the worker's root directory, with the secrets of all its tasks. If the program gets its own
        // mount namespace, the helper hides that directory from it.
        let worker_root = self.secrets_dir.parent().and_then(Path::parent);
        let switches_user = self.user.switch_groups.is_some();
        shim::Request {
            parent: std::process::id(),
            secrets_dir: self.secrets_dir.clone(),
            mount: self.is_mounted,
            // The helper starts the program itself, not a health check.
            check: false,
            hide: if self.is_mounted { worker_root.map(Path::to_owned) } else { None },
            user: switches_user.then_some((self.user.uid, self.user.gid)),
            groups: self.user.switch_groups.clone().unwrap_or_default(),
            dir: self.dir.as_ref().map(PathBuf::from),
            stdin: Some(stdin.as_raw_fd()),
            ignored_signals: self.ignored_signals.clone(),
        }
    }
}

/// Waits until the helper process closes the pipe. Returns its error message, or `None` if the program has started.
fn read_start_error(mut error_reader: io::PipeReader, helper: &mut Child) -> Option<String> {
    let mut message = String::new();
    let read_result = error_reader.read_to_string(&mut message);
    if read_result.is_ok() && message.is_empty() {
        return None;
    }
    // The helper exits after an error. Reap it here, because no other code will wait for it.
    let _ = helper.wait();
    Some(message)
}

/// Turns the `reason` why the program could not be started into a report with a hint about the likely mistake. The
/// helper process sends its error only as text, so the cause must be recognized from that text.
fn explain_start_error(program: &str, workdir: Option<&str>, reason: &str) -> Report {
    if !reason.contains("No such file or directory") {
        return cannot_run(Exit::CannotRun, program, reason)
            .hint("check the path of the program, and that it is executable");
    }
    if reason.starts_with("cannot enter") {
        return cannot_run(Exit::NoProgram, program, reason).hint("check the directory after --workdir");
    }
    // The kernel also reports "No such file or directory" for a script whose interpreter does not exist.
    if let Some(interpreter) = read_interpreter(program, workdir) {
        return explain_missing_interpreter(program, &interpreter);
    }

    let display_name = sanitize(program);
    let is_in_workdir = Path::new(workdir.unwrap_or(".")).join(program).is_file() && !program.contains('/');
    let hint = if is_in_workdir {
        format!("write ./{display_name} for the file in the current directory")
    } else if program.contains(' ') {
        "write the program and its arguments without quotes around them, or use -- sh -c 'COMMAND'".to_owned()
    } else {
        format!("check the path of the program, or its name in PATH; if it is an image, write --image {display_name}")
    };
    cannot_run(Exit::NoProgram, program, reason).hint(hint)
}

fn explain_missing_interpreter(script: &str, interpreter: &str) -> Report {
    if interpreter.ends_with('\r') {
        return cannot_run(Exit::NoProgram, script, "its first line has a Windows line ending (CRLF)")
            .hint("save the script with LF line endings");
    }
    let cause = format!("its first line specifies {}, which does not exist", interpreter.trim());
    cannot_run(Exit::NoProgram, script, &cause).hint("install that interpreter, or correct the line")
}

/// Returns the text after `#!` in the first line of the program, or `None` if the program is not a readable script.
fn read_interpreter(program: &str, workdir: Option<&str>) -> Option<String> {
    /// The kernel reads at most this many bytes of a script's first line.
    const LINE_BYTES_MAX: usize = 256;
    let path = if program.contains('/') {
        Path::new(workdir.unwrap_or(".")).join(program)
    } else {
        std::env::split_paths(&std::env::var_os("PATH")?).map(|dir| dir.join(program)).find(|path| path.is_file())?
    };
    let first_bytes = wardroom_commands::limited_read::read(&path, LINE_BYTES_MAX).ok()?;
    let line = first_bytes.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?;
    Some(String::from_utf8_lossy(line).into_owned())
}

fn cannot_run(exit: Exit, program: &str, cause: &str) -> Report {
    Report::new(exit, format!("cannot run {}: {}", sanitize(program), sanitize(cause)))
}

fn cannot(action: &str, error: &io::Error) -> Report {
    Report::new(Exit::Failure, format!("cannot {action}: {error}"))
}
