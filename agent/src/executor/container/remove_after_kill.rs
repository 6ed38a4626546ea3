//! Removes the container of `wardroom run --image` after that command was killed. The container would otherwise keep
//! running with secret values that the cluster counts as erased.
//!
//! A helper process reads from a pipe that closes when the command ends, as in [`crate::files::erase_after_kill`]. It
//! finds the container by a label, because the command may be killed before it learns the container's id.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use nix::sys::signal::SigSet;
use serde_json::{Value, json};
use tokio::time::{Duration, sleep};
use wardroom_engine::objects::Summary;
use wardroom_engine::{Engine as Docker, EngineError, LocalEngine, filters_query};

use super::remove_container;

/// The hidden subcommand with which the wardroom binary is started as the helper process that removes the container.
const COMMAND: &str = "internal-remove-container";
/// The Docker label by which the cleanup process finds the container of a killed `wardroom run`. Its value is unique to
/// each invocation.
const RUN_LABEL: &str = "wardroom.run";
/// How many times the cleanup process looks for the container of a killed `wardroom run`. Docker may still be creating
/// the container at the time of the kill.
const TRIES: u32 = 60;
const PAUSE: Duration = Duration::from_millis(500);

/// A handle to the helper process that removes a one-off container if this process is killed.
pub(crate) struct CleanupHelper {
    helper: Child,
    run_id: String,
}

impl CleanupHelper {
    /// Starts a helper process that removes the container if this process is killed. Call this before the container is
    /// created.
    pub(crate) fn start(engine: &LocalEngine) -> io::Result<Self> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let run_id = format!("{}-{}", std::process::id(), now.as_nanos());
        let mut command = Command::new("/proc/self/exe");
        command.args([COMMAND, engine.address(), &run_id]).env_clear().current_dir("/").process_group(0);
        // Nothing is written to this pipe. The helper waits for it to close, which happens when this process ends.
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(Self { helper: command.spawn()?, run_id })
    }

    /// The Docker labels to put on the container, so that the cleanup process can find it if this process is killed.
    pub(crate) fn labels(&self) -> Value {
        json!({ RUN_LABEL: self.run_id })
    }

    /// Ends the helper process. Call this only when it is certain that no container exists.
    pub(crate) fn cancel(mut self) {
        // An error means that the process has ended already.
        let _ = self.helper.kill();
        let _ = self.helper.wait();
    }
}

/// If this process was started with the hidden subcommand `COMMAND`, waits for the `wardroom run` that started it to
/// exit, removes its container, and returns an exit code. `args` begin with the program's own name.
pub(crate) fn remove_if_requested(args: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let mut args = args.into_iter().skip(1).map(|arg| arg.to_string_lossy().into_owned());
    if args.next()? != COMMAND {
        return None;
    }
    let docker = LocalEngine::at(&args.next()?).client()?;
    let run_id = args.next()?;

    // Block all signals. A CI system that cancels a job signals all of the job's processes, and this helper must
    // survive that to clean up.
    let _ = SigSet::all().thread_block();
    // Wait for the end of `wardroom run`. Our stdin is a pipe from that process, so it closes when the process ends.
    let _ = io::stdin().read_to_end(&mut Vec::new());

    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return Some(ExitCode::FAILURE);
    };
    match runtime.block_on(remove_container_of_run(&docker, &run_id)) {
        Ok(()) => Some(ExitCode::SUCCESS),
        Err(_) => Some(ExitCode::FAILURE),
    }
}

/// Removes the container whose `RUN_LABEL` has the value `run_id`. If none appears within `TRIES` attempts, then none
/// was created, which counts as success.
async fn remove_container_of_run(docker: &Docker, run_id: &str) -> Result<(), EngineError> {
    let path = format!("/containers/json?all=1&{}", filters_query(&[("label", &[&format!("{RUN_LABEL}={run_id}")])]));
    for _ in 0..TRIES {
        let containers: Vec<Summary> = docker.read(&path).await?;
        if let Some(container) = containers.first() {
            return remove_container(docker, &container.id).await;
        }
        sleep(PAUSE).await;
    }
    Ok(())
}
