//! Keeps a task's files without running a process, and tells host programs when they change. Meant for systemd units
//! and other programs of the host that read the files. The task runs until it is stopped.
//!
//! `wardroom run` uses this executor too. Its task ends together with the process that the variable [`FOR_PROCESS`]
//! identifies. If that process reports [reload results](super::reload_result), they replace a reload hook.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fd::OwnedFd;
use rustix::process::Pid;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use wardroom_api::ProgramHealth;
use wardroom_api::v1::RunSpec;

use super::host_programs::{HostPrograms, StoppedUnits};
use super::process::exit_handle;
use super::reload::restarted_units;
use super::reload_result::{Answer, RunClient};
use super::{Executor, ExecutorError, Exit, FileChange, Job, LocalEngine, Running, WorkloadEvent, unit};
use crate::files::FileAccess;
use crate::files::service_paths::{ServicePath, ServicePaths};
use crate::reads::{Audience, TaskReads, process_start_time};
use crate::sandbox;

/// The environment variable that makes a task end when a given process exits. Its value is `PID:STARTED`: the process
/// id and the start time, which is the 22nd field of `/proc/PID/stat`.
pub(super) const FOR_PROCESS: &str = "WARDROOM_RUN_PID";

/// The directory with a task's fully written secret files, and the tracker that records who reads them.
#[derive(Clone)]
pub struct HeldFiles {
    pub dir: PathBuf,
    pub reads: Arc<TaskReads>,
}

#[derive(Default)]
pub struct FilesOnly {
    /// Publishes the files of the most recently started task. This is used only in a runner, that is, a worker that is
    /// embedded in `wardroom run`.
    pub held_files: watch::Sender<Option<HeldFiles>>,
    /// If this worker is embedded in `wardroom run`, the id and start time of this process, as `PID:STARTED`.
    pub runner_process: Option<String>,
    /// Gives each service a path that stays the same when its task is replaced.
    pub service_paths: Option<Arc<ServicePaths>>,
    /// The engine whose containers may mount those paths.
    pub engine: Option<LocalEngine>,
    pub(crate) stopped_units: StoppedUnits,
}

#[tonic::async_trait]
impl Executor for FilesOnly {
    fn audience(&self, run: &RunSpec, service: &str) -> Audience {
        match owning_run_process(run).and_then(parse_process) {
            Some((pid, started)) => Audience::Run(pid.as_raw_nonzero().get().unsigned_abs(), started),
            // A runner ends together with its program.
            None if self.runner_process.is_some() => Audience::Task,
            None => Audience::Host { service: service.to_owned(), restarts_units: !restarted_units(run).is_empty() },
        }
    }

    fn file_access(&self) -> FileAccess {
        FileAccess::Host
    }

    /// Fails if the secrets directory is hidden from other programs on the host. Otherwise the files would be reported
    /// as delivered even though no program could read them.
    async fn prepare(&self, job: &Job) -> Result<(), ExecutorError> {
        let Some(secrets_root) = &job.secrets_root else { return Ok(()) };
        Ok(sandbox::check_host_sees(secrets_root, self.service_paths.as_deref().map(ServicePaths::base_dir))?)
    }

    async fn start(&self, job: &Job, _absolute_paths: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let owning_run_process = owning_run_process(&job.run);
        let lifetime = match owning_run_process {
            Some(process) => Lifetime::of_process(process)?,
            None => Lifetime::UntilStopped,
        };
        // Units may start as soon as the path exists, so this comes first.
        let programs = self.programs(job);
        if let Err(error) = programs.cancel_pending_starts().await {
            tracing::warn!(%error, service = job.service.name, "a unit may start without its revoked file");
        }
        let path =
            self.service_paths_for(job).map(|paths| paths.add(&job.service.name, &job.secrets_dir)).transpose()?;
        // The task may belong to a `wardroom run` process: a separate one, or this one if the worker is a runner. After
        // each change of the files, we then ask that process whether its program still works.
        let run_client = match owning_run_process.or(self.runner_process.as_deref()) {
            Some(process) => RunClient::if_listening(process).await,
            None => None,
        };

        if self.runner_process.is_some() {
            let files = HeldFiles { dir: job.secrets_dir.clone(), reads: Arc::clone(&job.reads) };
            self.held_files.send_replace(Some(files));
        }
        if self.service_paths_for(job).is_some_and(|paths| paths.base_dir() == Path::new(unit::UNITS_FILES_DIR)) {
            programs.restore_bound_units().await;
        }
        Ok(Box::new(FilesTask { job: job.clone(), lifetime, path, run_client, programs }))
    }

    fn can_adopt(&self) -> bool {
        true
    }

    async fn adopt(&self, job: &Job, absolute_paths: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let Some(paths) = self.service_paths_for(job) else {
            // Without a service path there is nothing to take over, so adopting is the same as starting.
            return self.start(job, absolute_paths).await;
        };
        let had_path = paths.current_target(&job.service.name).is_some();
        let path = paths.adopt(&job.service.name, &job.secrets_dir)?;
        let programs = self.programs(job);
        if !had_path {
            // The worker removed the service's path at startup, because the path led to a task that was not adopted.
            // The new path leads to this task, so tell the host's programs to read the files again.
            notify_of_new_task(&programs, job).await;
        }
        Ok(Box::new(FilesTask {
            job: job.clone(),
            lifetime: Lifetime::UntilStopped,
            path: Some(path),
            run_client: None,
            programs,
        }))
    }
}

impl FilesOnly {
    fn programs(&self, job: &Job) -> HostPrograms {
        let engine = self.engine.as_ref().and_then(LocalEngine::client);
        let path = self.service_paths_for(job).map(|paths| paths.base_dir().join(&job.service.name));
        HostPrograms::new(job, path, engine, self.stopped_units.clone())
    }

    /// Returns the registry of stable per-service paths, if this task should get such a path. The temporary task of a
    /// `wardroom run` gets none.
    fn service_paths_for(&self, job: &Job) -> Option<&Arc<ServicePaths>> {
        if owning_run_process(&job.run).is_some() {
            return None;
        }
        self.service_paths.as_ref()
    }
}

/// A running task of the files executor. It has no process of its own.
struct FilesTask {
    job: Job,
    lifetime: Lifetime,
    path: Option<ServicePath>,
    run_client: Option<RunClient>,
    programs: HostPrograms,
}

impl FilesTask {
    /// Whether the host's programs use this task's files, and not those of another task of the service.
    fn is_current(&self) -> bool {
        self.path.as_ref().is_none_or(ServicePath::is_current)
    }

    /// The systemd units that copy this task's files when they start, as with `LoadCredential=`. There are none while
    /// they use the files of another task.
    fn units_that_copy_files(&self) -> &[String] {
        if self.is_current() { restarted_units(&self.job.run) } else { &[] }
    }

    /// Stops using the service's stable path for this task. If the path pointed to this task and now moves on to
    /// another task of the service, returns that task's secrets directory.
    fn release_path(&mut self) -> Option<PathBuf> {
        let path = self.path.take()?;
        if path.is_current() { path.successor() } else { None }
    }
}

/// Tells the host's programs that the service's path now points to the task of `job`, because they may still be using
/// the directory of the previous task. A failure is only logged.
async fn notify_of_new_task(programs: &HostPrograms, job: &Job) {
    if let Err(error) = programs.run_hook(job).await {
        let error = error.to_string();
        tracing::warn!(
            service = job.service.name,
            error,
            "could not notify programs about the service's remaining task"
        );
    }
}

/// How long a task without a process of its own runs.
enum Lifetime {
    UntilStopped,
    /// The task ends when another process exits. This is a pidfd of that process, which then becomes readable.
    UntilProcessExits(AsyncFd<OwnedFd>),
    Ended,
}

impl Lifetime {
    /// The lifetime of a task that ends together with `process`, which is given as `PID:STARTED`.
    fn of_process(process: &str) -> Result<Self, ExecutorError> {
        let (pid, start_time) = parse_process(process).ok_or(ExecutorError::InvalidProcess)?;
        let handle = exit_handle(pid);
        // Check the start time after taking the handle. If the process id was reused, the start time differs.
        let is_same_process = process_start_time(pid.as_raw_nonzero().get().unsigned_abs()) == Some(start_time);
        match handle {
            Ok(handle) if is_same_process => Ok(Self::UntilProcessExits(handle)),
            _ => Ok(Self::Ended),
        }
    }
}

#[tonic::async_trait]
impl Running for FilesTask {
    fn pid(&self) -> u32 {
        0
    }

    async fn next_event(&mut self) -> WorkloadEvent {
        match &self.lifetime {
            Lifetime::UntilStopped => return WorkloadEvent::Programs(self.programs.next_health().await),
            Lifetime::UntilProcessExits(handle) => {
                // An error also ends the task, because the exit of the process would no longer be noticed.
                let _ = handle.readable().await;
            }
            Lifetime::Ended => {}
        }
        self.lifetime = Lifetime::Ended;
        WorkloadEvent::Ended(Exit::with_code(0))
    }

    async fn prepare_change(&mut self, change: &FileChange) -> Option<ProgramHealth> {
        if !matches!(self.lifetime, Lifetime::UntilStopped) || !self.is_current() {
            return None;
        }
        Some(self.programs.prepare_change(change).await)
    }

    async fn job_at_work(&mut self) -> Option<String> {
        self.programs.job_at_work().await
    }

    fn has_unit_that_copies_files(&self) -> bool {
        !self.units_that_copy_files().is_empty()
    }

    async fn stop_unit_that_copies_files(&mut self) -> Result<(), ExecutorError> {
        let stops = self.units_that_copy_files().iter().map(|unit| unit::stop(unit, &self.job));
        Ok(futures_util::future::join_all(stops).await.into_iter().collect::<Result<(), _>>()?)
    }

    fn asks_run_for_reload_result(&self) -> bool {
        self.run_client.is_some()
    }

    async fn notify_changed(&mut self, _absolute_paths: &[String]) -> Result<(), ExecutorError> {
        // This fails if the program of `wardroom run` does not work with the new files. Once `run` ends, stop asking.
        if let Some(run_client) = &self.run_client
            && matches!(run_client.ask_for_reload_result().await?, Answer::RunEnded)
        {
            self.run_client = None;
        }
        if let Some(path) = &self.path {
            path.update_access()?;
        }
        // If the service has several tasks on this node, only the one whose files are in use restarts the systemd unit.
        if !restarted_units(&self.job.run).is_empty() && !self.is_current() {
            return Ok(());
        }
        Ok(self.programs.run_hook(&self.job).await?)
    }

    async fn signal(&mut self, _signal: &str) -> Result<(), ExecutorError> {
        Err(ExecutorError::NoProcess)
    }

    async fn stop(&mut self, _grace: Duration) -> Exit {
        if self.is_current() {
            self.programs.note_stopped_units().await;
        }
        if let Err(error) = self.stop_unit_that_copies_files().await {
            let error = error.to_string();
            tracing::error!(task = %self.job.task, error, "a unit still runs with its copies of secrets");
        }
        self.programs.leave_guards().await;
        self.programs.expect_other_files();
        if let Some(successor_dir) = self.release_path() {
            notify_of_new_task(&self.programs, &Job { secrets_dir: successor_dir, ..self.job.clone() }).await;
        }
        Exit::with_code(0)
    }

    fn detach(&mut self) {
        if let Some(path) = self.path.take() {
            path.detach();
        }
    }
}

/// Returns the process whose exit also ends this task, as `PID:STARTED` (process id and start time). Returns `None` if
/// the task's environment does not set `FOR_PROCESS`.
fn owning_run_process(run: &RunSpec) -> Option<&str> {
    run.env.iter().find_map(|variable| variable.strip_prefix(FOR_PROCESS)?.strip_prefix('='))
}

/// Parses `PID:STARTED` into the process id and the start time.
fn parse_process(process: &str) -> Option<(Pid, u64)> {
    let (pid, start_time) = process.split_once(':')?;
    let pid: i32 = pid.parse().ok()?;
    if pid <= 0 {
        return None;
    }
    Some((Pid::from_raw(pid)?, start_time.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    fn job(process: &str) -> Job {
        let run = RunSpec { env: vec![format!("{FOR_PROCESS}={process}")], ..RunSpec::default() };
        Job { run: Arc::new(run), ..Job::default() }
    }

    #[tokio::test]
    async fn a_task_ends_with_the_process_it_was_created_for() {
        let mut process = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let named = format!("{}:{}", process.id(), process_start_time(process.id()).unwrap());
        let mut task = FilesOnly::default().start(&job(&named), &[]).await.unwrap();
        let early = tokio::time::timeout(Duration::from_millis(20), task.next_event()).await;
        assert!(early.is_err(), "the process lives");
        drop(process.stdin.take());
        assert_eq!(task.next_event().await, WorkloadEvent::Ended(Exit::with_code(0)));
        assert_eq!(task.next_event().await, WorkloadEvent::Ended(Exit::with_code(0)), "and again");
        process.wait().unwrap();
        let mut late = FilesOnly::default().start(&job(&named), &[]).await.unwrap();
        assert_eq!(late.next_event().await, WorkloadEvent::Ended(Exit::with_code(0)), "it was over before");
    }

    #[tokio::test]
    async fn another_process_with_the_same_id_is_not_followed() {
        let mut task = FilesOnly::default().start(&job(&format!("{}:1", std::process::id())), &[]).await.unwrap();
        assert_eq!(task.next_event().await, WorkloadEvent::Ended(Exit::with_code(0)));
        for wrong in ["", "1", "x:1", "0:1", "-4:1", "4:x"] {
            assert!(FilesOnly::default().start(&job(wrong), &[]).await.is_err(), "{wrong}");
        }
    }
}
