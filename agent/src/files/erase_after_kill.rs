//! Erases a worker's files after its process was killed. A worker inside `wardroom run` has no next start that would.
//!
//! A helper process waits at a pipe, whose other end closes with the worker's process, however that ends. It has no
//! environment, no output and a process group of its own, so that nobody ends it together with the worker.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::SigSet;

use super::{RootError, erase_node_files};

/// The hidden command that makes this program the helper process.
const COMMAND: &str = "internal-erase";
/// The variable that decides where a worker without root keeps its files.
const RUNTIME: &str = "XDG_RUNTIME_DIR";
/// A killed process closes the pipe shortly before it gives up the lock of its files.
const TRIES: u32 = 100;
const PAUSE: Duration = Duration::from_millis(50);

pub struct Eraser(Child);

impl Eraser {
    /// Starts the helper process, before the worker has any files.
    pub fn start(node: &str) -> io::Result<Self> {
        let mut command = Command::new("/proc/self/exe");
        command.args([COMMAND, node]).env_clear().current_dir("/").process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        if let Some(runtime) = std::env::var_os(RUNTIME) {
            command.env(RUNTIME, runtime);
        }
        command.spawn().map(Self)
    }

    /// Lets the helper process erase what is left, and waits for its end. The worker must have ended.
    pub fn finish(mut self) {
        // Waiting closes the pipe. An error means that the process has ended already.
        let _ = self.0.wait();
    }
}

/// Runs the helper process if `args` request it. `args` are the arguments of the process, beginning with its own name.
pub fn run_if_requested(args: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let mut args = args.into_iter().skip(1);
    (args.next()? == COMMAND).then(|| run(&args.next().unwrap_or_default().to_string_lossy()))
}

fn run(node: &str) -> ExitCode {
    // Who ends a job first asks all its processes to end, and then kills those that did not.
    let _ = SigSet::all().thread_block();
    let _ = io::stdin().read_to_end(&mut Vec::new());
    for _ in 0..TRIES {
        match erase_node_files(node) {
            Ok(()) => return ExitCode::SUCCESS,
            Err(RootError::NodeName(_)) => return ExitCode::FAILURE,
            Err(_) => sleep(PAUSE),
        }
    }
    ExitCode::FAILURE
}
