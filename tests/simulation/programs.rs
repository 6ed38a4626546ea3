//! Simulates the programs of services. They run until they are stopped, except one that fails soon after each start.

use std::time::Duration;

use tonic::async_trait;
use wardroom_agent::executor::{Executor, ExecutorError, Job, Running};
use wardroom_agent::files::Reach;

use crate::simulated::{Behaviour, Simulated};

/// The command of a program that runs.
pub(crate) const RUNS: &str = "runs";
/// The command of the program that fails.
pub(crate) const FAILS: &str = "fails";

/// How long the failing program runs.
const FAILS_AFTER: Duration = Duration::from_millis(200);

pub(crate) struct Programs {
    running: Simulated,
    failing: Simulated,
    outlive_worker: bool,
}

impl Programs {
    /// Programs that outlive their worker are adopted, as containers are. The others end with it, as processes do.
    pub(crate) fn new(outlive_worker: bool) -> Self {
        let failing = Simulated::new(Behaviour::ExitAfter(FAILS_AFTER, 1));
        Self { running: Simulated::default(), failing, outlive_worker }
    }
}

#[async_trait]
impl Executor for Programs {
    fn reach(&self) -> Reach {
        self.running.reach()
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
        if fails { self.failing.start(job, absolute).await } else { self.running.start(job, absolute).await }
    }
}
