//! Runs tasks as processes of this host, each started through the shim in its own process group. Standard input is empty.
//! Output and errors go to the task's log, which is only in memory, so that a password that a program prints is not
//! written to a disk.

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
pub(super) use self::running::{end_of, signal_number};
use super::health::{Asking, Checks, Outcome, command_of};
use super::shim::Request;
use super::{Executor, Job, Running, cannot_start, user};
use crate::files::Reach;
use crate::output::read_end;
use crate::sandbox;

/// The time limit from the request until the command itself runs.
const START_DEADLINE: Duration = Duration::from_secs(10);
/// The variables that a task inherits from this worker's environment.
const INHERITED: &[&str] = &["PATH", "HOME", "USER", "LOGNAME", "LANG", "LC_ALL", "TZ", "TMPDIR"];

type Variables = Vec<(OsString, OsString)>;
type Spawned = std::io::Result<Child>;

#[derive(Clone)]
pub struct Processes {
    shim: PathBuf,
    /// Creates all processes in one thread that lives as long as this. The kernel kills a child when the *thread* that
    /// created it ends.
    spawner: mpsc::Sender<(Command, Handle, oneshot::Sender<Spawned>)>,
}

impl Processes {
    /// `shim` is a program that implements the [`super::shim::COMMAND`] command, usually this one.
    pub fn new(shim: PathBuf) -> Self {
        let (spawner, orders) = mpsc::channel::<(Command, Handle, oneshot::Sender<Spawned>)>();
        std::thread::spawn(move || {
            for (mut command, runtime, reply) in orders {
                let _entered = runtime.enter();
                // The caller may have been cancelled. Then the child is dropped, which kills it.
                let _ = reply.send(command.spawn());
            }
        });
        Self { shim, spawner }
    }

    /// Starts the task's command. The error is only the reason.
    pub(crate) async fn try_start(&self, job: &Job) -> Result<Box<dyn Running>, String> {
        match timeout(START_DEADLINE, self.begin(job)).await {
            Ok(begun) => Ok(Box::new(begun?)),
            Err(_elapsed) => Err(format!("not running after {} s", START_DEADLINE.as_secs())),
        }
    }

    async fn begin(&self, job: &Job) -> Result<Process, String> {
        let (launch, stop) = (Launch::of(job)?, stop_signal(&job.run)?);
        let mut process = self.spawn(&launch).await?;
        process.stop = stop;
        process.keep_output(&job.log);
        process.checks = health_checks(self, launch, job);
        Ok(process)
    }

    async fn spawn(&self, launch: &Launch) -> Result<Process, String> {
        let (listen, answer) = pipe_with(PipeFlags::CLOEXEC).map_err(|errno| errno.to_string())?;
        let mut command = Command::new(&self.shim);
        command
            .args(launch.request.args(launch.command.iter().cloned()))
            .env_clear()
            .envs(launch.env.iter().cloned())
            .current_dir("/")
            .stdin(Stdio::from(answer))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        let (reply, spawned) = oneshot::channel();
        let gone = "this worker is shutting down";
        self.spawner.send((command, Handle::current(), reply)).map_err(|_gone| gone)?;
        let process = Process::new(spawned.await.map_err(|_gone| gone)?.map_err(|error| error.to_string())?)?;
        let mut refusal = String::new();
        let mut listen = pipe::Receiver::from_owned_fd(listen).map_err(|error| error.to_string())?;
        listen.read_to_string(&mut refusal).await.map_err(|error| error.to_string())?;
        if refusal.is_empty() { Ok(process) } else { Err(refusal) }
    }
}

#[tonic::async_trait]
impl Executor for Processes {
    fn reach(&self) -> Reach {
        Reach::Task
    }

    async fn prepare(&self, job: &Job) -> Result<(), String> {
        user::find(&job.run.user, &job.run.groups)?;
        stop_signal(&job.run)?;
        let dir = &job.run.dir;
        if dir.is_empty() || Path::new(dir).is_dir() {
            return Ok(());
        }
        let missing = format!(
            "the working directory {} does not exist on this node; create it or choose another",
            dir.escape_default()
        );
        Err(sandbox::explain_hidden(missing, &[dir]))
    }

    async fn start(&self, job: &Job, _absolute: &[String]) -> Result<Box<dyn Running>, String> {
        let command = job.run.command.first().map(String::as_str).unwrap_or_default();
        let started = self.try_start(job).await;
        started.map_err(|reason| sandbox::explain_hidden(cannot_start(command, &reason), &[command]))
    }
}

fn stop_signal(run: &RunSpec) -> Result<Signal, String> {
    if run.stop_signal.is_empty() { Ok(Signal::TERM) } else { signal_number(&run.stop_signal) }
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
    let patience = Duration::from_millis(health.timeout_or_default_ms());
    let shared = Arc::new((processes.clone(), launch, job.clone()));
    let ask = move || -> Asking {
        let shared = Arc::clone(&shared);
        Box::pin(async move {
            let (processes, launch, job) = &*shared;
            let _session = job.reads.session("check");
            // After the timeout, the check is dropped, which kills its process group.
            let asked = timeout(patience, ask(processes, launch, job)).await;
            asked.unwrap_or_else(|_elapsed| Err(format!("no answer within {patience:?}")))
        })
    };
    Some(Checks::new(health, Box::new(ask)))
}

async fn ask(processes: &Processes, launch: &Launch, job: &Job) -> Outcome {
    let mut check = processes.spawn(launch).await.map_err(|reason| format!("cannot start the check: {reason}"))?;
    let (output, error) = check.take_streams();
    // Read all output, because a full pipe would block the check.
    let (exit, output, error) = tokio::join!(check.wait(), read_end(output), read_end(error));
    if exit.code == 0 {
        return Ok(());
    }
    let words = [error, output].map(|said| job.log.last_words(said.expose()));
    let words = words.into_iter().find(|words| !words.is_empty());
    Err(words.map_or_else(|| exit.error.clone(), |words| format!("{words} ({})", exit.error)))
}

struct Launch {
    request: Request,
    command: Vec<OsString>,
    env: Variables,
}

impl Launch {
    fn of(job: &Job) -> Result<Self, String> {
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
