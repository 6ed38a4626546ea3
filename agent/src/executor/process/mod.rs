//! Runs tasks as processes of this host, each started through the shim in its own process group. Standard input is
//! empty. Output and errors go to the task's log, which is only in memory, so that a password that a program prints is
//! not written to a disk.

mod running;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use rustix::pipe::{PipeFlags, pipe_with};
use rustix::process::{Signal, geteuid};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;
use wardroom_api::v1::RunSpec;

use self::running::Process;
pub use self::running::SignalError;
pub(super) use self::running::{exit_handle, parse_signal, pid_of};
use super::health::{CheckError, Checks, Outcome, RunningCheck, command_of};
use super::shim::Request;
use super::user::{self, ProcessUser, UserError};
use super::{Executor, ExecutorError, Job, Running};
use crate::files::FileAccess;
use crate::output::read_ends;
use crate::sandbox::HiddenDirectoryHint;

/// How long it may take until a task's command runs. This includes the shim, the helper that first mounts the secrets
/// and switches the user.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// The variables that a task inherits from this worker's environment.
const INHERITED: &[&str] = &["PATH", "HOME", "USER", "LOGNAME", "LANG", "LC_ALL", "TZ", "TMPDIR"];

type Variables = Vec<(OsString, OsString)>;

/// Why a process could not be started.
#[derive(Debug, thiserror::Error)]
pub enum SpawnError {
    #[error(transparent)]
    User(#[from] UserError),
    #[error(transparent)]
    StopSignal(#[from] SignalError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("this worker is shutting down")]
    ShuttingDown,
    #[error("the process exited immediately")]
    EndedAtOnce,
    /// The shim has failed, and has sent this message.
    #[error("{message}")]
    Shim { message: String },
    #[error("not running after {} s", START_TIMEOUT.as_secs())]
    Timeout,
}

/// A request to the thread that creates processes.
struct SpawnRequest {
    command: Command,
    runtime: Handle,
    reply: oneshot::Sender<std::io::Result<Child>>,
}

#[derive(Clone)]
pub struct Processes {
    shim: PathBuf,
    /// Sends requests to the one thread that creates all processes.
    spawner: mpsc::Sender<SpawnRequest>,
}

impl Processes {
    /// `shim` is a program that implements the [`super::shim::COMMAND`] command, usually this one.
    pub fn new(shim: PathBuf) -> Self {
        let (spawner, requests) = mpsc::channel::<SpawnRequest>();
        // The kernel kills a task's process when the *thread* that created it ends. So all processes are created by
        // this thread, which lives as long as the executor.
        std::thread::spawn(move || {
            for SpawnRequest { mut command, runtime, reply } in requests {
                let _entered = runtime.enter();
                // The caller may have been cancelled. Then the child is dropped, which kills it.
                let _ = reply.send(command.spawn());
            }
        });
        Self { shim, spawner }
    }

    /// Starts the task's command, within [`START_TIMEOUT`].
    pub(crate) async fn try_start(&self, job: &Job) -> Result<Box<dyn Running>, SpawnError> {
        match timeout(START_TIMEOUT, self.start_process(job)).await {
            Ok(process) => Ok(Box::new(process?)),
            Err(_elapsed) => Err(SpawnError::Timeout),
        }
    }

    async fn start_process(&self, job: &Job) -> Result<Process, SpawnError> {
        let launch = Launch::for_job(job)?;
        let stop_signal = stop_signal(&job.run)?;
        let mut process = self.spawn(&launch).await?;
        process.stop_signal = stop_signal;
        process.send_output_to(&job.log);
        process.checks = health_checks(self, launch, job);
        Ok(process)
    }

    /// Starts the shim, and waits until it has replaced itself with the command or has reported an error.
    async fn spawn(&self, launch: &Launch) -> Result<Process, SpawnError> {
        // The shim reports errors through this pipe. It gets the writing end in place of its stdin.
        let (reader, writer) = pipe_with(PipeFlags::CLOEXEC).map_err(std::io::Error::from)?;
        let mut command = Command::new(&self.shim);
        command
            .args(launch.request.args(launch.command.iter().cloned()))
            .env_clear()
            .envs(launch.env.iter().cloned())
            .current_dir("/")
            .stdin(Stdio::from(writer))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);

        let (reply, response) = oneshot::channel();
        let request = SpawnRequest { command, runtime: Handle::current(), reply };
        self.spawner.send(request).map_err(|_closed| SpawnError::ShuttingDown)?;
        let child = response.await.map_err(|_closed| SpawnError::ShuttingDown)??;
        let process = Process::new(child)?;

        // The shim writes to the pipe only if it fails. If it succeeds, its `exec` closes the pipe and we read nothing.
        let mut message = String::new();
        let mut reader = pipe::Receiver::from_owned_fd(reader)?;
        reader.read_to_string(&mut message).await?;
        if message.is_empty() { Ok(process) } else { Err(SpawnError::Shim { message }) }
    }
}

#[tonic::async_trait]
impl Executor for Processes {
    fn file_access(&self) -> FileAccess {
        FileAccess::Task
    }

    async fn prepare(&self, job: &Job) -> Result<(), ExecutorError> {
        // These two calls only check the settings, so that a task with a bad one is rejected before it has any files.
        user::find(&job.run.user, &job.run.groups)?;
        stop_signal(&job.run)?;
        let dir = &job.run.dir;
        if dir.is_empty() || Path::new(dir).is_dir() {
            return Ok(());
        }
        Err(ExecutorError::WorkingDirectory { dir: dir.clone(), hint: HiddenDirectoryHint::new(&[dir]) })
    }

    async fn start(&self, job: &Job, _absolute_paths: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let command = job.run.command.first().map_or_default(String::as_str);
        self.try_start(job).await.map_err(|source| ExecutorError::Start {
            command: command.to_owned(),
            source,
            hint: HiddenDirectoryHint::new(&[command]),
        })
    }
}

fn stop_signal(run: &RunSpec) -> Result<Signal, SignalError> {
    if run.stop_signal.is_empty() { Ok(Signal::TERM) } else { parse_signal(&run.stop_signal) }
}

/// What each run of a health check needs.
struct HealthCheck {
    processes: Processes,
    launch: Launch,
    job: Job,
}

impl HealthCheck {
    /// Runs the check once. After `limit`, its process is dropped, which kills its process group.
    async fn run_within(self: Arc<Self>, limit: Duration) -> Outcome {
        let _session = self.job.reads.begin_exec_session("check");
        timeout(limit, self.run()).await.unwrap_or(Err(CheckError::Timeout(limit)))
    }

    async fn run(&self) -> Outcome {
        let mut process = self.processes.spawn(&self.launch).await?;
        let (stdout, stderr) = process.take_streams();
        // Read all output, because a full pipe would block the check.
        let (exit, stdout, stderr) = tokio::join!(process.wait(), read_ends(stdout), read_ends(stderr));
        if exit.code == 0 {
            return Ok(());
        }

        let stderr = self.job.log.excerpt(stderr.expose());
        let stdout = self.job.log.excerpt(stdout.expose());
        let output = if stderr.is_empty() { stdout } else { stderr };
        if output.is_empty() {
            Err(CheckError::Failed(exit))
        } else {
            Err(CheckError::FailedWithOutput { exit, output })
        }
    }
}

/// Sets up the health checks of a process, if its service has any. They run with the process's user and environment.
fn health_checks(processes: &Processes, mut launch: Launch, job: &Job) -> Option<Checks> {
    let health = job.run.health.as_ref()?;
    let command = command_of(&health.test);
    if command.is_empty() {
        return None;
    }
    launch.request.check = true;
    launch.command = command.into_iter().map(OsString::from).collect();

    let limit = Duration::from_millis(health.timeout_or_default_ms());
    let check = Arc::new(HealthCheck { processes: processes.clone(), launch, job: job.clone() });
    Some(Checks::new(health, Box::new(move || -> RunningCheck { Box::pin(Arc::clone(&check).run_within(limit)) })))
}

/// Everything needed to start a command through the shim, the helper that sets up mounts and the user before it
/// executes the command.
struct Launch {
    request: Request,
    command: Vec<OsString>,
    env: Variables,
}

impl Launch {
    fn for_job(job: &Job) -> Result<Self, UserError> {
        let user = user::find(&job.run.user, &job.run.groups)?;
        let env = environment(&job.run, user.as_ref());

        let mut request =
            Request { parent: std::process::id(), secrets_dir: job.secrets_dir.clone(), ..Request::default() };
        // Only root can create the mount namespace that hides the files of other tasks.
        if geteuid().is_root() {
            request.mount = true;
            request.hide.clone_from(&job.secrets_root);
        }
        if let Some(user) = user {
            request.user = Some((user.uid, user.gid));
            request.groups = user.groups;
        }
        if !job.run.dir.is_empty() {
            request.dir = Some(job.run.dir.clone().into());
        }
        Ok(Self { request, command: job.run.command.iter().map(OsString::from).collect(), env })
    }
}

/// The variables of a task: those inherited from the worker, then those of its user, then those of its service. A later
/// variable overrides an earlier one with the same name.
fn environment(run: &RunSpec, user: Option<&ProcessUser>) -> Variables {
    let mut env = Variables::new();
    for name in INHERITED {
        if let Some(value) = std::env::var_os(name) {
            env.push((name.into(), value));
        }
    }
    if let Some(user) = user {
        // A numeric user id may have no entry in the user database. `HOME` is then `/`, and no user name is set.
        env.push(("HOME".into(), user.home.clone().unwrap_or_else(|| "/".into())));
        if let Some(name) = &user.name {
            env.push(("USER".into(), name.clone()));
            env.push(("LOGNAME".into(), name.clone()));
        }
    }
    for (name, value) in run.env.iter().filter_map(|variable| variable.split_once('=')) {
        env.push((name.into(), value.into()));
    }
    env
}
