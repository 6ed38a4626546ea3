//! Erases a worker's files after its process was killed. A daemon would do that at its next start, but a worker inside
//! `wardroom run` never starts again.
//!
//! A helper process reads from a pipe, which closes when the worker's process ends in any way. The helper has no
//! environment, no output and a process group of its own, so that it is not killed together with the worker.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::SigSet;

use super::{RootError, erase_node_files};

/// The hidden subcommand with which the wardroom binary is started as the helper process that erases the files.
const COMMAND: &str = "internal-erase";
/// The variable that decides where a worker without root keeps its files.
const RUNTIME_DIR_VARIABLE: &str = "XDG_RUNTIME_DIR";
/// How many times the cleanup process tries to erase the secret files of a worker that has exited.
const TRIES: u32 = 100;
const PAUSE: Duration = Duration::from_millis(50);

/// The helper process that erases the files of one worker.
pub struct ErasureHelper(Child);

impl ErasureHelper {
    /// Starts a helper process that erases the files of `node` once this process has ended, even if it was killed. Call
    /// this before the worker has any files.
    pub fn start(node: &str) -> io::Result<Self> {
        let mut command = Command::new("/proc/self/exe");
        command.args([COMMAND, node]).env_clear().current_dir("/").process_group(0);
        // Nothing is written to this pipe. The helper waits for it to close, at the latest when this process ends.
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        if let Some(runtime_dir) = std::env::var_os(RUNTIME_DIR_VARIABLE) {
            command.env(RUNTIME_DIR_VARIABLE, runtime_dir);
        }
        command.spawn().map(Self)
    }

    /// Tells the helper process to erase any remaining secret files, and waits for it to exit. Call this only after the
    /// worker has shut down.
    pub fn finish(mut self) {
        // Waiting closes the pipe. An error means that the process has ended already.
        let _ = self.0.wait();
    }
}

/// If this process was started with the hidden subcommand `COMMAND`, waits for the worker that started it to exit,
/// erases that worker's secret files, and returns an exit code. `args` begin with the program's own name.
pub fn run_if_requested(args: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let mut args = args.into_iter().skip(1);
    if args.next()? != COMMAND {
        return None;
    }
    let node = args.next().unwrap_or_default();
    Some(erase_after_worker_ends(&node.to_string_lossy()))
}

fn erase_after_worker_ends(node: &str) -> ExitCode {
    // Block all signals. A CI system that cancels a job signals all of the job's processes, and this helper must
    // survive that to clean up.
    let _ = SigSet::all().thread_block();
    // Wait for the worker to end. Our stdin is a pipe from the worker's process, so it closes when that process ends.
    let _ = io::stdin().read_to_end(&mut Vec::new());

    for _ in 0..TRIES {
        match erase_node_files(node) {
            Ok(()) => return ExitCode::SUCCESS,
            Err(RootError::NodeName(_)) => return ExitCode::FAILURE,
            // A killed worker closes the pipe shortly before it releases the lock on its secrets directory.
            Err(_) => sleep(PAUSE),
        }
    }
    ExitCode::FAILURE
}
