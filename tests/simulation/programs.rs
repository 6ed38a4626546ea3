//! Simulates the programs of services. They run until they are stopped, except one that fails soon after each start.
//!
//! S: every service of the simulation is `stop-first`, so no worker may run two programs of one slot at a time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use tonic::async_trait;
use wardroom_agent::executor::{Executor, ExecutorError, Exit, Job, Running, WorkloadEvent};
use wardroom_agent::files::FileAccess;

use crate::simulated::{Behaviour, Simulated};

/// The command of a program that runs.
pub(crate) const RUNS: &str = "runs";
/// The command of the program that fails.
pub(crate) const FAILS: &str = "fails";

/// How long the failing program runs.
const FAILS_AFTER: Duration = Duration::from_millis(200);
/// Longer than a manager needs to place a task on a worker that has just returned.
const STOP_TIME: Duration = Duration::from_millis(200);

/// The findings of all workers, until the checks take them.
#[derive(Clone, Default)]
pub(crate) struct Overlaps(Arc<Mutex<Vec<String>>>);

impl Overlaps {
    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn add(&self, finding: String) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(finding);
    }
}

pub(crate) struct Programs {
    running: Simulated,
    failing: Simulated,
    outlive_worker: bool,
    /// The task whose program was started last in each slot, for as long as it runs.
    slots: Mutex<BTreeMap<String, Weak<str>>>,
    overlaps: Overlaps,
}

impl Programs {
    /// Programs that outlive their worker are adopted, as containers are. The others end with it, as processes do.
    pub(crate) fn new(outlive_worker: bool, overlaps: Overlaps) -> Self {
        let running = Simulated::default().stopping_in(STOP_TIME);
        let failing = Simulated::new(Behaviour::ExitAfter(FAILS_AFTER, 1));
        Self { running, failing, outlive_worker, slots: Mutex::default(), overlaps }
    }
}

#[async_trait]
impl Executor for Programs {
    fn file_access(&self) -> FileAccess {
        self.running.file_access()
    }

    async fn prepare(&self, job: &Job) -> Result<(), ExecutorError> {
        self.running.prepare(job).await
    }

    fn can_adopt(&self) -> bool {
        self.outlive_worker
    }

    async fn adopt(&self, job: &Job, absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        self.start(job, absolute).await
    }

    async fn start(&self, job: &Job, absolute: &[String]) -> Result<Box<dyn Running>, ExecutorError> {
        let fails = job.run.command.first().is_some_and(|command| command == FAILS);
        let executor = if fails { &self.failing } else { &self.running };
        let workload = executor.start(job, absolute).await?;
        let task: Arc<str> = job.task.to_string().into();
        let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(previous) = slots.insert(job.name.clone(), Arc::downgrade(&task))
            && let Some(other) = previous.upgrade()
        {
            self.overlaps.add(format!("S task {task} has started in {}, where task {other} still runs", job.name));
        }
        Ok(Box::new(Program { workload, _task: task }))
    }
}

struct Program {
    workload: Box<dyn Running>,
    /// While this exists, the task's entry in [`Programs::slots`] counts as running.
    _task: Arc<str>,
}

#[async_trait]
impl Running for Program {
    fn pid(&self) -> u32 {
        self.workload.pid()
    }

    fn has_health_check(&self) -> bool {
        self.workload.has_health_check()
    }

    async fn next_event(&mut self) -> WorkloadEvent {
        self.workload.next_event().await
    }

    async fn signal(&mut self, signal: &str) -> Result<(), ExecutorError> {
        self.workload.signal(signal).await
    }

    async fn stop(&mut self, grace: Duration) -> Exit {
        self.workload.stop(grace).await
    }
}
