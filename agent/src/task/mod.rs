//! Runs one task on this worker, from accepting it to reporting that its files are erased.
//!
//! The worker passes each new assignment to the task as an *order*. The task answers with *receipts*, which tell the
//! managers that a file was written or erased.
//!
//! ```text
//! ACCEPTED > PREPARING > READY > STARTING > RUNNING > COMPLETE | FAILED | SHUTDOWN
//!               |                                          |
//!          files complete                     erase, then report, then receipts
//!          (else REJECTED)
//! ```
//!
//! # Guarantees
//!
//! The managers never see a task's files. They finish a rotation or confirm a revocation because of the receipts that
//! this module sends, so a receipt must never claim more than has happened.
//!
//! - **The workload starts only after its files are complete** (I5), and after the workloads of its [`Predecessor`]s
//!   have ended. A program that started earlier could miss a secret, or share its data with the program it replaces.
//! - **A file is reported as present only after it was read back and made visible.** If the bytes are wrong, so is the
//!   digest in the receipt, and the managers do not count the file as verified.
//! - **A file is reported as erased only when the task has no copy of it** (I6), in any set of files or in any expanded
//!   template. An erasure that fails is retried until it succeeds.
//! - **A revoked file is erased even if the rest of the order fails or has to wait**, for example because the memory is
//!   full or a reload hook is slow. The exception is a systemd unit that has copied the files. The unit must be stopped
//!   first, because the receipt also covers its copy. For the same reason, erasures wait while a workload is adopted.
//! - **When a lease expires, the file is erased** while the workload keeps running. The file is written again when its
//!   value arrives again. A task that has not started waits for the value.
//! - **All files are erased after the workload has ended** (I5), even after a panic. If the worker only restarts, a
//!   task with a record keeps its workload and its files, and the next run adopts it as RUNNING.
//! - **No inventory is sent while the task's files change**, because the managers count every file that an inventory
//!   omits as erased.
//!
//! # Assumptions
//!
//! - The worker stores a value before it sends the order that lists the value. Unless it is shutting down, it drops a
//!   value only after it has sent the order that removes it. If a value is missing and a newer order waits, the task
//!   can therefore skip to that order.
//! - Only the latest [`Order`] matters, so a task may skip orders. [`Withdrawn`] lists the files of skipped orders.
//! - [`Files`] and the executors keep their own contracts: a successful erasure leaves no bytes, and a workload is
//!   reported as ended only after it has stopped.
//! - What a program has read into its own memory is beyond this module. `crate::reads` tracks that.
//!
//! # Parts
//!
//! [`Task`] is the worker's handle. Behind it, a `TaskRunner` (in `lifecycle`) takes the task through its states:
//!
//! | type | responsibility |
//! |---|---|
//! | `FileKeeper` | receives the orders, changes the `FileSets` to match them, and sends the `Receipts` |
//! | `Supervisor` | watches the running workload, and notifies it when its files change |
//! | `SwarmTask` | replaces the `Supervisor` for a task that syncs its files into a Docker Swarm |
//! | `RecordKeeper` | writes and removes the record with which the next run of the worker adopts the task |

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

/// The failpoint at which tests make a task panic. It is reached between the steps of a task.
const FAILPOINT: &str = "agent.task";

/// The grace periods and retry interval of this worker's tasks.
#[derive(Clone, Copy, Debug)]
pub struct TaskTimings {
    /// The time between asking a process to stop and killing it.
    pub stop_grace: Duration,
    /// How long old files are kept after new ones have replaced them, for programs that are just about to open one.
    pub swap_grace: Duration,
    /// The pause before a failed erasure is retried.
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

/// The parts of the worker that all of its tasks use.
#[derive(Clone)]
pub(crate) struct Shared {
    pub files: Arc<dyn Files>,
    pub executors: Executors,
    pub values: Arc<Values>,
    pub outbox: Arc<Outbox>,
    pub logs: Arc<Logs>,
    pub reads: Arc<Reads>,
    pub node: Arc<Node>,
    pub template_limiter: Arc<TemplateReserve>,
    pub timings: TaskTimings,
    /// Cancelled when the worker shuts down in order to restart. Tasks that the restarted worker can adopt are then
    /// left running.
    pub restart: CancellationToken,
}

impl Shared {
    pub(crate) fn is_restarting(&self) -> bool {
        self.restart.is_cancelled()
    }
}

/// What the worker tells a task to do: its current assignment. `None` tells the task to end, because it is no longer
/// assigned or the worker is shutting down.
pub(crate) type Order = Option<AssignedTask>;

/// Files that were removed from the task's assignment, and that the task has yet to report as erased.
///
/// A busy task may skip an assignment, and so never write a file. The managers still wait for a report on that file,
/// which is why this list is kept separately.
pub(crate) type Withdrawn = Arc<Mutex<Vec<AssignedFile>>>;

/// The worker's handle to a task, which runs in the background.
pub(crate) struct Task {
    /// The task's name, such as `web.1`, which it shares with the tasks that it replaces. Those are matched by name and
    /// not by service id, because a service that is removed and created again gets a new id.
    name: String,
    orders: watch::Sender<Order>,
    /// The time that the workload gets to stop, if its service sets one.
    pub(crate) stop_grace: Option<Duration>,
    withdrawn: Withdrawn,
    workload_ended: CancellationToken,
}

/// An older task with the same name that has been told to stop, and that a new task must wait for.
///
/// Otherwise both programs could use the same data directory at once. The managers wait too, but only while they can
/// reach this worker and still know the old task.
pub(crate) struct Predecessor {
    id: TaskId,
    workload_ended: CancellationToken,
}

/// What a new task needs to know about the tasks that came before it on this worker.
pub(crate) struct EarlierTasks {
    /// An earlier instance with the same task id, which may still be erasing its files.
    pub(crate) previous_instance: Option<Task>,
    /// Set if the task has already ended together with an earlier run of this worker. The task then only reports this
    /// reason, and does not start again.
    pub(crate) end_reason: Option<String>,
    pub(crate) predecessors: Vec<Predecessor>,
}

impl Task {
    /// Starts a newly assigned task in the background. If the task was unassigned and assigned again, it first waits
    /// until the files from its previous assignment are erased.
    pub(crate) fn spawn(assignment: AssignedTask, earlier: EarlierTasks, shared: Shared) -> Self {
        let (task, orders) = Self::with_first_order(&assignment);
        let withdrawn = Arc::clone(&task.withdrawn);
        let workload_ended = task.workload_ended.clone().drop_guard();
        tokio::spawn(async move {
            let EarlierTasks { previous_instance, end_reason, predecessors } = earlier;
            if let Some(previous_instance) = previous_instance {
                previous_instance.finished().await;
            }
            let origin = match end_reason {
                Some(reason) => Origin::AlreadyEnded(reason),
                None => Origin::New(predecessors),
            };
            TaskRunner::new(assignment, orders, withdrawn, workload_ended, shared).run(origin).await;
        });
        task
    }

    /// Takes over a task from an earlier run of this worker. The receipts of its files are queued before this returns.
    pub(crate) fn adopt(adoptable: Adoptable, shared: Shared) -> (TaskId, Self) {
        let assignment = adoptable.record.assignment();
        let id = assignment.id.clone();
        let (task, orders) = Self::with_first_order(&assignment);
        let workload_ended = task.workload_ended.clone().drop_guard();
        let mut runner = TaskRunner::new(assignment, orders, Arc::clone(&task.withdrawn), workload_ended, shared);

        if is_planted("agent.reports-before-adoption") {
            // A deliberate bug for the simulation to find: the receipts are queued too late.
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let resumed = runner.adopt_files(adoptable);
                runner.run(Origin::Adopted(Box::new(resumed))).await;
            });
        } else {
            let resumed = runner.adopt_files(adoptable);
            tokio::spawn(runner.run(Origin::Adopted(Box::new(resumed))));
        }
        (id, task)
    }

    /// Creates the worker's handle to a task, and the channel on which the task receives assignments, `assignment`
    /// first.
    fn with_first_order(assignment: &AssignedTask) -> (Self, watch::Receiver<Order>) {
        let (sender, receiver) = watch::channel(Some(assignment.clone()));
        let task = Self {
            name: assignment.name.clone(),
            orders: sender,
            stop_grace: assignment.run.stop_grace_ms.map(Duration::from_millis),
            withdrawn: Withdrawn::default(),
            workload_ended: CancellationToken::new(),
        };
        (task, receiver)
    }

    /// Returns this task, whose id is `id`, as a `Predecessor` if `successor` must wait until this task has stopped.
    ///
    /// That is the case if both have the same name and this task was told to stop. In a `start-first` update the old
    /// task keeps running, so nobody waits for it.
    pub(crate) fn as_predecessor(&self, id: &TaskId, successor: &AssignedTask) -> Option<Predecessor> {
        let is_predecessor = self.name == successor.name && self.was_told_to_stop();
        if !is_predecessor || is_planted("agent.starts-beside-predecessor") {
            return None;
        }
        Some(Predecessor { id: id.clone(), workload_ended: self.workload_ended.clone() })
    }

    fn was_told_to_stop(&self) -> bool {
        match &*self.orders.borrow() {
            Some(assignment) => assignment.desired == Desired::Stopped,
            None => true,
        }
    }

    /// Gives the task its new assignment, or tells it to end. This overwrites the previous order even if the task has
    /// not seen it yet. Files that the new order drops are added to `withdrawn`, so that they are still reported as
    /// erased.
    pub(crate) fn send_order(&mut self, order: Order) {
        let assigned_keys: Vec<FileKey> = match &order {
            Some(assignment) => assignment.files.iter().map(AssignedFile::key).collect(),
            None => Vec::new(),
        };
        let previous_order = self.orders.borrow().clone();
        if let Some(previous) = previous_order {
            let removed_files = previous.files.into_iter().filter(|file| !assigned_keys.contains(&file.key()));
            self.withdrawn.lock().extend(removed_files);
        }
        self.orders.send_replace(order);
    }

    /// Whether the future that runs this task has ended. Usually the task's files are then erased.
    pub(crate) fn is_finished(&self) -> bool {
        self.orders.is_closed()
    }

    /// Waits until the task's background work is over. Usually its files are then erased and its receipts are queued.
    ///
    /// There are two exceptions. Before a restart, an adoptable task keeps its workload and its files for the next run
    /// of the worker. And a task that was aborted may leave files behind, which the worker must erase.
    pub(crate) fn finished(&self) -> impl Future<Output = ()> + use<> {
        let orders = self.orders.clone();
        async move { orders.closed().await }
    }
}

/// How the supervision of a workload has ended.
enum WorkloadOutcome {
    Ended(TaskEnd),
    /// The worker is restarting. The workload keeps running with its files, and the worker's next run adopts it.
    Detached,
}

/// How a task has ended, for its last report.
struct TaskEnd {
    state: TaskState,
    message: &'static str,
    error: String,
    exit_code: i32,
}

impl TaskEnd {
    fn shutdown() -> Self {
        Self { state: TaskState::Shutdown, message: "shutdown", error: String::new(), exit_code: 0 }
    }

    fn rejected(error: impl std::error::Error) -> Self {
        Self { state: TaskState::Rejected, message: "preparing failed", error: error.to_string(), exit_code: 0 }
    }

    /// The task has failed for a reason other than the exit code of its workload.
    fn failed(message: &'static str, error: String) -> Self {
        Self { state: TaskState::Failed, message, error, exit_code: 0 }
    }

    fn exited(exit: Exit) -> Self {
        match exit.code {
            0 => Self { state: TaskState::Complete, message: "finished", error: String::new(), exit_code: 0 },
            exit_code => Self { exit_code, ..Self::failed("failed", exit.error) },
        }
    }

    /// The last line of the task's log, which tells its readers how the task has ended.
    fn summary(&self) -> String {
        match self.state {
            TaskState::Complete => "exit code 0".to_owned(),
            TaskState::Rejected => format!("could not start: {}", self.error),
            _ if self.error.is_empty() => self.message.to_owned(),
            _ => self.error.clone(),
        }
    }

    fn to_report(&self, task: &TaskId) -> TaskReport {
        let report = task_report(task, self.state, self.message);
        TaskReport { error: self.error.clone(), exit_code: self.exit_code, ..report }
    }
}

fn task_report(task: &TaskId, state: TaskState, message: &str) -> TaskReport {
    TaskReport { task_id: task.to_string(), state: state.into(), message: message.to_owned(), ..Default::default() }
}

/// Sleeps until `due`, or forever if nothing is due.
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
