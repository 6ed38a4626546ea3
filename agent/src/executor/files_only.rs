//! Keeps a task's files without running a process, and tells host programs when they change. Meant for systemd units
//! and other programs of the host that read the files. The task runs until it is stopped.
//!
//! `wardroom run` uses this executor, too. Its task ends with the process that it was created for, which the variable
//! [`FOR_PROCESS`] names. That process takes the place of a reload hook, if it gives [feedback](super::feedback).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustix::fd::OwnedFd;
use rustix::process::Pid;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;

use super::feedback::{Answer, Feedback};
use super::process::exit_handle;
use super::reload::ReloadError;
use super::{Executor, ExecutorError, Exit, Job, Running, WorkloadEvent, reload, unit};
use crate::files::Reach;
use crate::files::service_paths::{ServicePath, ServicePaths};
use crate::reads::{TaskReads, started_at};
use crate::sandbox;

/// Ties a task to a process, as `PID:STARTED`: the process id and the 22nd field of its `/proc/PID/stat`.
pub(super) const FOR_PROCESS: &str = "WARDROOM_RUN_PID";

/// The complete files of a task.
#[derive(Clone)]
pub struct HeldFiles {
    pub dir: PathBuf,
    pub reads: Arc<TaskReads>,
}

#[derive(Default)]
pub struct FilesOnly {
    /// The files of the last task that has started. Only kept for a runner.
    pub held: watch::Sender<Option<HeldFiles>>,
    /// This process as `PID:STARTED`, if it is a `wardroom run` with a worker inside.
    pub runner: Option<String>,
    /// Where each service gets a path that stays.
    pub service_paths: Option<Arc<ServicePaths>>,
}

#[tonic::async_trait]
impl Executor for FilesOnly {
    fn reach(&self) -> Reach {
        Reach::Host
    }

    /// Refuses files that their readers could not see, so that they never count as delivered.
    async fn prepare(&self, job: &Job) -> Result<(), ExecutorError> {
        let Some(files) = &job.hidden else { return Ok(()) };
        Ok(sandbox::check_host_sees(files, self.service_paths.as_deref().map(ServicePaths::base_dir))?)
    }

    async fn start(&self, job: &Job, _absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let process = for_process(&job.run.env);
        let lifetime = process.map_or(Ok(Lifetime::UntilStopped), watch)?;
        let paths = self.service_paths.as_ref().filter(|_| process.is_none());
        let path = paths.map(|paths| paths.add(&job.service.name, &job.secrets_dir)).transpose()?;
        let feedback = match process.or(self.runner.as_deref()) {
            Some(process) => Feedback::of(process).await,
            None => None,
        };
        if self.runner.is_some() {
            self.held.send_replace(Some(HeldFiles { dir: job.secrets_dir.clone(), reads: Arc::clone(&job.reads) }));
        }
        Ok(Box::new(WithoutProcess { job: job.clone(), lifetime, path, feedback }))
    }

    fn can_adopt(&self) -> bool {
        true
    }

    async fn adopt(&self, job: &Job, absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let Some(paths) = self.service_paths.as_ref().filter(|_| for_process(&job.run.env).is_none()) else {
            return self.start(job, absolute).await;
        };
        let had_path = paths.current_target(&job.service.name).is_some();
        let path = paths.adopt(&job.service.name, &job.secrets_dir)?;
        if !had_path {
            // The path led to another task of the service, which was not adopted.
            hand_over(job).await;
        }
        Ok(Box::new(WithoutProcess {
            job: job.clone(),
            lifetime: Lifetime::UntilStopped,
            path: Some(path),
            feedback: None,
        }))
    }
}

struct WithoutProcess {
    job: Job,
    lifetime: Lifetime,
    path: Option<ServicePath>,
    feedback: Option<Feedback>,
}

impl WithoutProcess {
    /// Whether this task's files are those that the host's programs find at the service's path.
    fn is_current(&self) -> bool {
        self.path.as_ref().is_none_or(ServicePath::is_current)
    }

    /// The unit that copies this task's files.
    fn restarted_unit(&self) -> Option<&str> {
        self.job.run.reload.as_ref()?.restarted_unit().filter(|_| self.is_current())
    }
}

/// Tells the host's programs to read the files of `job`.
async fn notify(job: &Job) -> Result<(), ReloadError> {
    let Some(hook) = &job.run.reload else { return Ok(()) };
    match (hook.restarted_unit(), &hook.how) {
        (Some(name), _) => unit::restart(name, job).await,
        (None, Some(how)) => reload::notify(how, job).await,
        (None, None) => Ok(()),
    }
}

/// Tells the host's programs that the service's path leads to the task of `job` now. Those that have mounted the
/// directory of another task need this one.
async fn hand_over(job: &Job) {
    if let Err(error) = notify(job).await {
        let error = error.to_string();
        tracing::warn!(
            service = job.service.name,
            error,
            "could not notify programs about the service's remaining task"
        );
    }
}

enum Lifetime {
    UntilStopped,
    /// Until a process ends. The handle becomes readable then.
    With(AsyncFd<OwnedFd>),
    Over,
}

#[tonic::async_trait]
impl Running for WithoutProcess {
    fn pid(&self) -> u32 {
        0
    }

    async fn next(&mut self) -> WorkloadEvent {
        match &self.lifetime {
            Lifetime::UntilStopped => std::future::pending().await,
            Lifetime::Over => {}
            // Treat an error as the end, because the real end would not be noticed any more.
            Lifetime::With(process) => drop(process.readable().await.map(|_ready| ())),
        }
        self.lifetime = Lifetime::Over;
        WorkloadEvent::Ended(Exit::with_code(0))
    }

    fn keeps_copies(&self) -> bool {
        self.restarted_unit().is_some()
    }

    async fn remove_copies(&mut self) -> Result<(), ExecutorError> {
        match self.restarted_unit() {
            Some(name) => Ok(unit::stop(name, &self.job).await?),
            None => Ok(()),
        }
    }

    fn gives_feedback(&self) -> bool {
        self.feedback.is_some()
    }

    async fn changed(&mut self, _absolute: &[String]) -> Result<(), ExecutorError> {
        if let Some(feedback) = &self.feedback
            && matches!(feedback.ask().await?, Answer::Ended)
        {
            self.feedback = None;
        }
        self.path.as_ref().map_or(Ok(()), ServicePath::update)?;
        let restarts = self.job.run.reload.as_ref().is_some_and(|hook| hook.restarted_unit().is_some());
        // Of several tasks on one node, only one restarts the unit.
        if restarts && !self.is_current() { Ok(()) } else { Ok(notify(&self.job).await?) }
    }

    async fn signal(&mut self, _signal: &str) -> Result<(), ExecutorError> {
        Err(ExecutorError::NoProcess)
    }

    async fn stop(&mut self, _grace: Duration) -> Exit {
        if let Err(error) = self.remove_copies().await {
            let error = error.to_string();
            tracing::error!(task = %self.job.task, error, "a unit still runs with its copies of secrets");
        }
        let successor = self.path.take().filter(ServicePath::is_current).and_then(|path| path.successor());
        if let Some(secrets_dir) = successor {
            hand_over(&Job { secrets_dir, ..self.job.clone() }).await;
        }
        Exit::with_code(0)
    }

    fn detach(&mut self) {
        if let Some(path) = self.path.take() {
            path.detach();
        }
    }
}

fn for_process(env: &[String]) -> Option<&str> {
    env.iter().find_map(|variable| variable.strip_prefix(FOR_PROCESS)?.strip_prefix('='))
}

fn watch(process: &str) -> Result<Lifetime, ExecutorError> {
    let malformed = || ExecutorError::InvalidProcess;
    let (pid, started) = process.split_once(':').ok_or_else(malformed)?;
    let pid = pid.parse().ok().filter(|&pid: &i32| pid > 0).and_then(Pid::from_raw).ok_or_else(malformed)?;
    let started: u64 = started.parse().map_err(|_| malformed())?;
    let handle = exit_handle(pid);
    // Check the start time after taking the handle. If the process id was reused, the start time differs.
    let is_running = started_at(pid.as_raw_nonzero().get().unsigned_abs()) == Some(started);
    Ok(handle.ok().filter(|_| is_running).map_or(Lifetime::Over, Lifetime::With))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::process::{Command, Stdio};

    use wardroom_api::v1::RunSpec;

    use super::*;

    fn job(process: &str) -> Job {
        let run = RunSpec { env: vec![format!("{FOR_PROCESS}={process}")], ..RunSpec::default() };
        Job { run: Arc::new(run), ..Job::default() }
    }

    #[tokio::test]
    async fn a_task_ends_with_the_process_it_was_created_for() {
        let mut process = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let named = format!("{}:{}", process.id(), started_at(process.id()).unwrap());
        let mut task = FilesOnly::default().start(&job(&named), &[]).await.unwrap();
        let early = tokio::time::timeout(Duration::from_millis(20), task.next()).await;
        assert!(early.is_err(), "the process lives");
        drop(process.stdin.take());
        assert_eq!(task.next().await, WorkloadEvent::Ended(Exit::with_code(0)));
        assert_eq!(task.next().await, WorkloadEvent::Ended(Exit::with_code(0)), "and again");
        process.wait().unwrap();
        let mut late = FilesOnly::default().start(&job(&named), &[]).await.unwrap();
        assert_eq!(late.next().await, WorkloadEvent::Ended(Exit::with_code(0)), "it was over before");
    }

    #[tokio::test]
    async fn another_process_with_the_same_id_is_not_followed() {
        let mut task = FilesOnly::default().start(&job(&format!("{}:1", std::process::id())), &[]).await.unwrap();
        assert_eq!(task.next().await, WorkloadEvent::Ended(Exit::with_code(0)));
        for wrong in ["", "1", "x:1", "0:1", "-4:1", "4:x"] {
            assert!(FilesOnly::default().start(&job(wrong), &[]).await.is_err(), "{wrong}");
        }
    }
}
