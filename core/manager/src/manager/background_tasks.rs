//! Runs the manager's background tasks, and waits for them when it stops. A panic in one is a failure of the manager,
//! which would otherwise look healthy without doing that work.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use wardroom_keys::failpoint::reach;

use crate::context::Context;
use crate::failure::ManagerFailure;

/// How long connections may take to finish when the manager stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct BackgroundTasks {
    stop: CancellationToken,
    failure: ManagerFailure,
    tasks: Mutex<Vec<JoinHandle<()>>>,
}

impl BackgroundTasks {
    pub(crate) fn new(stop: CancellationToken, failure: ManagerFailure) -> Self {
        Self { stop, failure, tasks: Mutex::default() }
    }

    /// Starts a task that ends by itself when the manager stops.
    pub(crate) fn start(&self, task: impl Future<Output = ()> + Send + 'static) {
        let failure = self.failure.clone();
        let task = tokio::spawn(AssertUnwindSafe(task).catch_unwind().map(move |ended| {
            if ended.is_err() {
                failure
                    .report("a background task has panicked; this is a bug, please report it with the log".to_owned());
            }
        }));
        self.tasks.lock().push(task);
    }

    /// Starts a task, and drops it when the manager stops.
    pub(crate) fn run(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.start(async move {
            stop.run_until_cancelled_owned(task).await;
        });
    }

    /// Runs `lead` whenever this manager leads, and drops it when the term ends or the manager stops.
    pub(crate) fn while_leading<F>(&self, context: &Context, lead: impl Fn(Context) -> F + Send + Sync + 'static)
    where
        F: Future<Output = ()> + Send,
    {
        let context = context.clone();
        self.run(async move {
            let mut leadership = context.leadership.clone();
            while leadership.wait_for(|known| known.mine).await.is_ok() {
                reach("manager.leads");
                tokio::select! {
                    biased;
                    _ = leadership.wait_for(|known| !known.mine) => {}
                    () = async { lead(context.clone()).await; std::future::pending().await } => {}
                }
            }
        });
    }

    /// Waits for all tasks after the manager was told to stop. Aborts those that take too long.
    pub(crate) async fn end(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        let leaving = futures_util::future::join_all(&mut tasks);
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, leaving).await.is_err() {
            for task in tasks {
                task.abort();
            }
        }
    }
}
