//! Runs the manager's background tasks, and waits for them when the manager stops. A panic in any task makes the whole
//! manager fail, because it would otherwise look healthy while part of its work is not done.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use wardroom_keys::failpoint::reach;

use crate::context::Context;
use crate::failure::ManagerFailure;

/// How long the tasks, including those that serve connections, may take to finish when the manager stops.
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

    /// Spawns a task that is not cancelled when the manager stops, and so has to watch for the stop itself. If the task
    /// panics, the whole manager fails.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let failure = self.failure.clone();
        let handle = tokio::spawn(AssertUnwindSafe(task).catch_unwind().map(move |result| {
            if result.is_err() {
                let reason = "a background task has panicked; this is a bug, please report it with the log";
                failure.report(reason.to_owned());
            }
        }));
        self.tasks.lock().push(handle);
    }

    /// Spawns a task, and cancels it when the manager stops.
    pub(crate) fn spawn_until_stop(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        self.spawn(async move {
            stop.run_until_cancelled_owned(task).await;
        });
    }

    /// Starts `lead` each time this manager becomes the leader, and cancels it when the manager loses the leadership or
    /// stops.
    pub(crate) fn spawn_while_leading<F>(&self, context: &Context, lead: impl Fn(Context) -> F + Send + Sync + 'static)
    where
        F: Future<Output = ()> + Send,
    {
        let context = context.clone();
        self.spawn_until_stop(async move {
            let mut receiver = context.leadership.clone();
            while receiver.wait_for(|leadership| leadership.leads_here).await.is_ok() {
                reach("manager.leads");
                tokio::select! {
                    biased;
                    _ = receiver.wait_for(|leadership| !leadership.leads_here) => {}
                    // If `lead` returns early, keep waiting, so that it does not start again in the same term.
                    () = async { lead(context.clone()).await; std::future::pending().await } => {}
                }
            }
        });
    }

    /// Waits for all tasks to finish, and aborts those that take too long. The manager must already be stopping.
    pub(crate) async fn join(&self) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        let all_finished = futures_util::future::join_all(&mut tasks);
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, all_finished).await.is_err() {
            for task in tasks {
                task.abort();
            }
        }
    }
}
