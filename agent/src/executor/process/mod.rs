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
pub(super) use self::running::{exit_handle, parse_signal};
use super::health::{CheckError, Checks, Outcome, RunningCheck, command_of};
use super::shim::Request;
use super::user::{self, UserError};
use super::{Executor, ExecutorError, Job, Running};
use crate::files::Reach;
use crate::output::read_end;
use crate::sandbox::HiddenDirectoryHint;

/// The time limit from the request until the command itself runs.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// The variables that a task inherits from this worker's environment.
const INHERITED: &[&str] = &["PATH", "HOME", "USER", "LOGNAME", "LANG", "LC_ALL", "TZ", "TMPDIR"];

type Variables = Vec<(OsString, OsString)>;

/// Why a process does not run.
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
    /// `message` is what the shim has written.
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
    /// Creates all processes in one thread that lives as long as this. The kernel kills a child when the *thread* that
    /// created it ends.
    spawner: mpsc::Sender<SpawnRequest>,
}

impl Processes {
    /// `shim` is a program that implements the [`super::shim::COMMAND`] command, usually this one.
    pub fn new(shim: PathBuf) -> Self {
        let (spawner, requests) = mpsc::channel::<SpawnRequest>();
        std::thread::spawn(move || {
            for SpawnRequest { mut command, runtime, reply } in requests {
                let _entered = runtime.enter();
                // The caller may have been cancelled. Then the child is dropped, which kills it.
                let _ = reply.send(command.spawn());
            }
        });
        Self { shim, spawner }
    }

    /// Starts the task's command.
    pub(crate) async fn try_start(&self, job: &Job) -> Result<Box<dyn Running>, SpawnError> {
        match timeout(START_TIMEOUT, self.begin(job)).await {
            Ok(begun) => Ok(Box::new(begun?)),
            Err(_elapsed) => Err(SpawnError::Timeout),
        }
    }

    async fn begin(&self, job: &Job) -> Result<Process, SpawnError> {
        let launch = Launch::of(job)?;
        let stop = stop_signal(&job.run)?;
        let mut process = self.spawn(&launch).await?;
        process.stop = stop;
        process.keep_output(&job.log);
        process.checks = health_checks(self, launch, job);
        Ok(process)
    }

    async fn spawn(&self, launch: &Launch) -> Result<Process, SpawnError> {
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
        let (reply, spawned) = oneshot::channel();
        let request = SpawnRequest { command, runtime: Handle::current(), reply };
        self.spawner.send(request).map_err(|_closed| SpawnError::ShuttingDown)?;
        let process = Process::new(spawned.await.map_err(|_closed| SpawnError::ShuttingDown)??)?;
        let mut refusal = String::new();
        let mut reader = pipe::Receiver::from_owned_fd(reader)?;
        reader.read_to_string(&mut refusal).await?;
        if refusal.is_empty() { Ok(process) } else { Err(SpawnError::Shim { message: refusal }) }
    }
}

#[tonic::async_trait]
impl Executor for Processes {
    fn reach(&self) -> Reach {
        Reach::Task
    }

    async fn prepare(&self, job: &Job) -> Result<(), ExecutorError> {
        user::find(&job.run.user, &job.run.groups)?;
        stop_signal(&job.run)?;
        let dir = &job.run.dir;
        if dir.is_empty() || Path::new(dir).is_dir() {
            return Ok(());
        }
        Err(ExecutorError::WorkingDirectory { dir: dir.clone(), hint: HiddenDirectoryHint::new(&[dir]) })
    }

    async fn start(&self, job: &Job, _absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let command = job.run.command.first().map(String::as_str).unwrap_or_default();
        let started = self.try_start(job).await;
        started.map_err(|source| ExecutorError::Start {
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

/// The health checks of a process, which run with the same user and environment.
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
    let start = move || -> RunningCheck {
        let check = Arc::clone(&check);
        Box::pin(async move {
            let HealthCheck { processes, launch, job } = &*check;
            let _session = job.reads.begin_session("check");
            // After the timeout, the check is dropped, which kills its process group.
            let outcome = timeout(limit, run_check(processes, launch, job)).await;
            outcome.unwrap_or(Err(CheckError::Timeout(limit)))
        })
    };
    Some(Checks::new(health, Box::new(start)))
}

async fn run_check(processes: &Processes, launch: &Launch, job: &Job) -> Outcome {
    let mut check = processes.spawn(launch).await?;
    let (output, error) = check.take_streams();
    // Read all output, because a full pipe would block the check.
    let (exit, output, error) = tokio::join!(check.wait(), read_end(output), read_end(error));
    if exit.code == 0 {
        return Ok(());
    }
    let excerpts = [error, output].map(|stream| job.log.excerpt(stream.expose()));
    match excerpts.into_iter().find(|excerpt| !excerpt.is_empty()) {
        Some(output) => Err(CheckError::FailedWithOutput { exit, output }),
        None => Err(CheckError::Failed(exit)),
    }
}

struct Launch {
    request: Request,
    command: Vec<OsString>,
    env: Variables,
}

impl Launch {
    fn of(job: &Job) -> Result<Self, UserError> {
        let user = user::find(&job.run.user, &job.run.groups)?;
        let inherited = INHERITED.iter().filter_map(|name| Some((OsString::from(name), std::env::var_os(name)?)));
        let mut env: Variables = inherited.collect();
        if let Some(user) = &user {
            // The variables that a login sets. A user without a name has no home directory either.
            env.push(("HOME".into(), user.home.clone().unwrap_or_else(|| "/".into())));
            let name = user.name.iter();
            env.extend(name.flat_map(|name| ["USER", "LOGNAME"].map(|variable| (variable.into(), name.clone()))));
        }
        let variables = job.run.env.iter().filter_map(|variable| variable.split_once('='));
        env.extend(variables.map(|(name, value)| (name.into(), value.into())));
        let is_root = geteuid().is_root();
        let request = Request {
            parent: std::process::id(),
            secrets_dir: job.secrets_dir.clone(),
            mount: is_root,
            hide: job.hidden.clone().filter(|_| is_root),
            user: user.as_ref().map(|user| (user.uid, user.gid)),
            groups: user.map(|user| user.groups).unwrap_or_default(),
            dir: (!job.run.dir.is_empty()).then(|| job.run.dir.clone().into()),
            ..Request::default()
        };
        Ok(Self { request, command: job.run.command.iter().map(OsString::from).collect(), env })
    }
}
