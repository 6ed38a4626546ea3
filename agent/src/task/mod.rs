//! Runs one task on this worker, from its acceptance to its last receipt.
//!
//! ```text
//! ACCEPTED > PREPARING > READY > STARTING > RUNNING > COMPLETE | FAILED | SHUTDOWN
//!               |                                          |
//!          files complete                     erase, then report, then receipts
//!          (else REJECTED)
//! ```
//!
//! A task starts only when its files are complete, and its files are erased when it has ended (I5). When a file's lease
//! expires, the file is removed from a running task, and restored when its value is received again. A task that has not
//! started waits for the value. It also waits in READY until its [`Predecessor`]s have ended. A task that an earlier
//! run of the worker has left with a `record` begins as RUNNING.

mod adoption;
mod contents;
mod context;
mod file_keeper;
mod file_sets;
mod lifecycle;
mod receipts;
mod record;
mod supervise;
mod swarm;
mod template_reserve;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use wardroom_api::v1::{TaskReport, TaskState};
use wardroom_keys::failpoint::is_planted;

use self::lifecycle::{Origin, TaskRunner};
pub(crate) use self::record::{Adoptable, Leftovers, RecordError};
use self::template_reserve::TemplateReserve;
use crate::assignments::{AssignedFile, AssignedTask, Desired, FileKey};
use crate::executor::{DEFAULT_STOP_GRACE, Executors, Exit};
use crate::files::Files;
use crate::ids::TaskId;
use crate::output::Logs;
use crate::reads::Reads;
use crate::report::Outbox;
use crate::template::Node;
use crate::values::Values;

/// The failpoint at which tests make a task panic. Every step passes it.
const FAILPOINT: &str = "agent.task";

/// The grace periods and retry interval of this worker's tasks.
#[derive(Clone, Copy, Debug)]
pub struct TaskTimings {
    /// The time between asking a process to stop and killing it.
    pub stop_grace: Duration,
    /// How long a replaced set of files stays for programs that are about to open one of them.
    pub swap_grace: Duration,
    pub erase_retry: Duration,
}

impl Default for TaskTimings {
    fn default() -> Self {
        Self {
            stop_grace: DEFAULT_STOP_GRACE,
            swap_grace: Duration::from_millis(500),
            erase_retry: Duration::from_secs(1),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Shared {
    pub files: Arc<dyn Files>,
    pub executors: Executors,
    pub values: Arc<Values>,
    pub outbox: Arc<Outbox>,
    pub logs: Arc<Logs>,
    pub reads: Arc<Reads>,
    pub node: Arc<Node>,
    pub templates: Arc<TemplateReserve>,
    pub timings: TaskTimings,
    /// Cancelled before the worker ends for a restart. A task with a record is then left running.
    pub restart: CancellationToken,
}

/// The latest order to a task: the assignment that it should reach now. `None` ends and forgets the task, because it is
/// no longer assigned or the worker shuts down.
pub(crate) type Order = Option<AssignedTask>;

/// Files that an order withdrew. The manager waits for a receipt for each, even if the runner never saw the order that
/// assigned them.
pub(crate) type Withdrawn = Arc<Mutex<Vec<AssignedFile>>>;

pub(crate) struct Task {
    /// The name of its slot, such as `web.1`. A service that was removed and created again has the same names.
    name: String,
    orders: watch::Sender<Order>,
    pub(crate) grace: Option<Duration>,
    withdrawn: Withdrawn,
    workload_ended: CancellationToken,
}

/// A task of the same slot that was told to end. Managers wait for its end only while they can reach this worker and
/// know the task, so the worker has to wait, too. Otherwise two programs could share one data directory.
pub(crate) struct Predecessor {
    id: TaskId,
    workload_ended: CancellationToken,
}

/// What a task has to know of the tasks before it.
pub(crate) struct EarlierTasks {
    /// An earlier instance of the same task, which may still be erasing its files.
    pub(crate) instance: Option<Task>,
    /// Why the task has ended with an earlier run of this worker. It then only reports that.
    pub(crate) ended: Option<String>,
    pub(crate) predecessors: Vec<Predecessor>,
}

impl Task {
    pub(crate) fn spawn(wanted: AssignedTask, earlier: EarlierTasks, shared: Shared) -> Self {
        let (task, orders) = Self::with_order(&wanted);
        let withdrawn = Arc::clone(&task.withdrawn);
        let workload_ended = task.workload_ended.clone().drop_guard();
        tokio::spawn(async move {
            let EarlierTasks { instance, ended, predecessors } = earlier;
            if let Some(instance) = instance {
                instance.finished().await;
            }
            let runner = TaskRunner::new(wanted, orders, withdrawn, workload_ended, shared);
            lifecycle::run(runner, ended.map_or(Origin::New(predecessors), Origin::Ended)).await;
        });
        task
    }

    /// Takes over a task of an earlier run of this worker. The receipts of its files are queued on return.
    pub(crate) fn adopt(adoptable: Adoptable, shared: Shared) -> (TaskId, Self) {
        let wanted = adoptable.record.assignment();
        let id = wanted.id.clone();
        let (task, orders) = Self::with_order(&wanted);
        let workload_ended = task.workload_ended.clone().drop_guard();
        let mut runner = TaskRunner::new(wanted, orders, Arc::clone(&task.withdrawn), workload_ended, shared);
        if is_planted("agent.reports-before-adoption") {
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let resumed = runner.adopt_files(adoptable);
                lifecycle::run(runner, Origin::Adopted(Box::new(resumed))).await;
            });
        } else {
            let resumed = runner.adopt_files(adoptable);
            tokio::spawn(lifecycle::run(runner, Origin::Adopted(Box::new(resumed))));
        }
        (id, task)
    }

    fn with_order(wanted: &AssignedTask) -> (Self, watch::Receiver<Order>) {
        let grace = wanted.run.stop_grace_ms.map(Duration::from_millis);
        let (orders, received) = watch::channel(Some(wanted.clone()));
        let name = wanted.name.clone();
        (
            Self { name, orders, grace, withdrawn: Withdrawn::default(), workload_ended: CancellationToken::new() },
            received,
        )
    }

    /// This task, if `next` has to wait for it. A task that is meant to go on, as with `start-first`, is none.
    pub(crate) fn as_predecessor(&self, id: &TaskId, next: &AssignedTask) -> Option<Predecessor> {
        let must_end = || self.orders.borrow().as_ref().is_none_or(|wanted| wanted.desired == Desired::Stopped);
        (self.name == next.name && must_end() && !is_planted("agent.starts-beside-predecessor"))
            .then(|| Predecessor { id: id.clone(), workload_ended: self.workload_ended.clone() })
    }

    /// Replaces the previous order, even if the task has not begun to carry it out.
    pub(crate) fn send_order(&mut self, order: Order) {
        let kept: Vec<FileKey> = order.iter().flat_map(|wanted| &wanted.files).map(AssignedFile::key).collect();
        let before = self.orders.borrow().clone();
        let gone = before.into_iter().flat_map(|wanted| wanted.files).filter(|file| !kept.contains(&file.key()));
        self.withdrawn.lock().extend(gone);
        self.orders.send_replace(order);
    }

    /// Whether the task has ended and all its receipts are queued.
    pub(crate) fn is_finished(&self) -> bool {
        self.orders.is_closed()
    }

    /// Waits until all files are erased and all receipts are queued. Also completes for a task that panicked, whose
    /// files are erased with the worker's.
    pub(crate) fn finished(&self) -> impl Future<Output = ()> + use<> {
        let orders = self.orders.clone();
        async move { orders.closed().await }
    }
}

struct TaskEnd {
    state: TaskState,
    message: &'static str,
    error: String,
    exit_code: i32,
}

impl TaskEnd {
    fn shutdown(exit_code: i32) -> Self {
        Self { state: TaskState::Shutdown, message: "shutdown", error: String::new(), exit_code }
    }

    fn rejected(error: impl std::error::Error) -> Self {
        Self { state: TaskState::Rejected, message: "preparing failed", error: error.to_string(), exit_code: 0 }
    }

    /// The task failed for another reason than its workload's exit code.
    fn failed(message: &'static str, error: String) -> Self {
        Self { state: TaskState::Failed, message, error, exit_code: 0 }
    }

    fn exited(exit: Exit) -> Self {
        match exit.code {
            0 => Self { state: TaskState::Complete, message: "finished", error: String::new(), exit_code: 0 },
            exit_code => Self { exit_code, ..Self::failed("failed", exit.error) },
        }
    }

    /// The text for readers of the task's output.
    fn summary(&self) -> String {
        match (self.state, self.error.as_str()) {
            (TaskState::Complete, _) => "exit code 0".to_owned(),
            (TaskState::Rejected, error) => format!("could not start: {error}"),
            (_, "") => self.message.to_owned(),
            (_, error) => error.to_owned(),
        }
    }

    fn report(&self, task: &TaskId) -> TaskReport {
        TaskReport { error: self.error.clone(), exit_code: self.exit_code, ..report(task, self.state, self.message) }
    }
}

fn report(task: &TaskId, state: TaskState, message: &str) -> TaskReport {
    TaskReport { task_id: task.to_string(), state: state.into(), message: message.to_owned(), ..Default::default() }
}

async fn sleep_until_due(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod adoption_tests;
#[cfg(test)]
mod file_sets_tests;
#[cfg(test)]
mod fixture;
#[cfg(test)]
mod lease_tests;
#[cfg(test)]
mod panic_tests;
#[cfg(test)]
mod predecessor_tests;
#[cfg(test)]
mod refused_tests;
#[cfg(test)]
mod template_tests;
#[cfg(test)]
mod tests;
