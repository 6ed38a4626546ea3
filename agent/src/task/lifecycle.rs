//! Runs one task through its states: writes its secret files, runs its workload, erases the files and reports the end.
//!
//! The files are always erased and reported, however the workload ended. After a panic, the workload is removed, and
//! erasing and reporting are retried until they succeed. If the `TaskRunner` is dropped because the runtime shuts down,
//! it erases the files as well, unless the next run of the worker can adopt the task.

use std::any::Any;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::DropGuard;
use wardroom_api::v1::{Executor as ExecutorKind, TaskState};
use wardroom_keys::failpoint::reach;

use super::adoption::{RecordKeeper, Supervision};
use super::context::TaskContext;
use super::file_keeper::{Attempt, FileKeeper, PublishOutcome};
use super::record::{Adoptable, Record};
use super::supervise::Supervisor;
use super::swarm::SwarmTask;
use super::{FAILPOINT, Order, Predecessor, Shared, TaskEnd, Withdrawn, WorkloadOutcome};
use crate::assignments::{AssignedTask, Desired};
use crate::executor::{Executor, Job, RegistryCredentials};
use crate::files::FileAccess;
use crate::panics;

/// Whether a task is new, or comes from an earlier run of the worker.
pub(super) enum Origin {
    /// The task is new, and starts after these tasks have stopped.
    New(Vec<Predecessor>),
    /// The task ended when an earlier run of the worker did. It is not started again, and only reports the given
    /// reason.
    AlreadyEnded(String),
    /// The workload was started by an earlier run of the worker, and may still be running.
    Adopted(Box<Supervision>),
}

pub(super) struct TaskRunner {
    files: FileKeeper,
    record: RecordKeeper,
    context: Arc<TaskContext>,
    /// What is needed to remove the workload after a panic. It is set from just before the workload starts until the
    /// workload is known to be gone.
    workload_to_remove: Option<(Arc<dyn Executor>, Job)>,
    /// A guard that keeps the task that replaces this one from starting. It is dropped once this task's workload is
    /// gone.
    workload_ended: Option<DropGuard>,
    is_cleaned_up: bool,
}

impl TaskRunner {
    pub(super) fn new(
        task: AssignedTask,
        orders: watch::Receiver<Order>,
        withdrawn: Withdrawn,
        workload_ended: DropGuard,
        shared: Shared,
    ) -> Self {
        let context = Arc::new(TaskContext::new(task, shared));
        Self {
            files: FileKeeper::new(Arc::clone(&context), orders, withdrawn),
            record: RecordKeeper::new(Arc::clone(&context)),
            context,
            workload_to_remove: None,
            workload_ended: Some(workload_ended),
            is_cleaned_up: false,
        }
    }

    /// Takes over the files of a task from an earlier run of the worker, and queues reports that they are present.
    ///
    /// This must happen before the worker sends its first full list of files (the inventory). The managers count any
    /// file that is missing from that list as erased.
    ///
    /// Also takes over the task's record, the mask of its log, and what is known about reads. Returns the part of the
    /// record that the `Supervisor` needs.
    pub(super) fn adopt_files(&mut self, Adoptable { record, sets: existing_sets }: Adoptable) -> Supervision {
        let Record { report, sets: saved_sets, digests, unsignalled, hook_began_at, mask, reads, .. } = record;
        self.record.adopt();
        self.context.log.restore_mask(mask);
        self.context.reads.restore(reads);
        self.context.reads.set_first_process(report.pid);
        self.files.adopt(saved_sets, existing_sets, &digests);
        Supervision { report, unsignalled, hook_began_at }
    }

    /// Runs the workload to its end, and then erases the files and reports the end, even after a panic.
    pub(super) async fn run(mut self, origin: Origin) {
        let end = match panics::catch(self.run_workload(origin)).await {
            Ok(Ok(WorkloadOutcome::Detached)) => return,
            Ok(Ok(WorkloadOutcome::Ended(end)) | Err(end)) => {
                // There was no panic, so `clean_up` need not remove the workload.
                self.workload_to_remove = None;
                end
            }
            Err(panic) => self.end_after_panic(&*panic),
        };
        while panics::catch(self.clean_up(&end)).await.is_err() {
            tracing::error!(task = %self.context.task.id, "stopping a task panicked and will be retried");
            sleep(self.context.shared.timings.erase_retry).await;
        }
    }

    /// Logs a panic, and turns it into the failure of the task. Secret values in the panic's message are masked.
    fn end_after_panic(&self, panic: &(dyn Any + Send)) -> TaskEnd {
        tracing::error!(
            task = %self.context.task.id,
            "the supervision of a task panicked; the task is stopped and its files are erased"
        );
        let message = self.context.log.excerpt(panic_message(panic).as_bytes());
        let error = format!("the worker had an internal error and stopped this task; please report this: {message}");
        TaskEnd::failed("failed", error)
    }

    /// Runs the task from its acceptance to the end of its workload, but does not erase the files. Returns an error if
    /// the task ends before its workload runs.
    async fn run_workload(&mut self, origin: Origin) -> Result<WorkloadOutcome, TaskEnd> {
        reach(FAILPOINT);
        match origin {
            // Adopt the workload even if the task has been told to end. It is still running, and we need a handle to
            // stop it.
            Origin::Adopted(resumed) => self.adopt_workload(*resumed).await,
            _ if self.files.current_assignment().is_none() => Err(TaskEnd::shutdown()),
            Origin::AlreadyEnded(error) => Err(TaskEnd { error, ..TaskEnd::shutdown() }),
            Origin::New(predecessors) => self.start_workload(&predecessors).await,
        }
    }

    /// Prepares, starts and supervises the workload of a new task. Returns an error if the workload never starts.
    async fn start_workload(&mut self, predecessors: &[Predecessor]) -> Result<WorkloadOutcome, TaskEnd> {
        self.context.report_state(TaskState::Accepted, "accepted");
        let (executor, job) = self.executor_and_job()?;
        if job.run.executor() == ExecutorKind::Swarm {
            let end = SwarmTask::new(&self.context, &mut self.files).run(&*executor, &job).await?;
            return Ok(WorkloadOutcome::Ended(end));
        }

        self.prepare(&*executor, &job).await?;
        self.context.report_state(TaskState::Preparing, "preparing");
        self.wait_until_startable(&*executor, predecessors).await?;

        self.context.report_state(TaskState::Starting, "starting");
        let absolute_paths = self.files.sets().absolute_paths();
        self.workload_to_remove = Some((Arc::clone(&executor), job.clone()));
        let start_result = self.files.await_while_erasing_revoked(executor.start(&job, &absolute_paths)).await;
        let running = start_result.map_err(|error| TaskEnd::failed("starting failed", error.to_string()))?;
        self.context.reads.set_first_process(running.pid());
        if executor.file_access() == FileAccess::Container {
            self.files.accept_selinux_labels();
        }

        let supervisor = Supervisor::new(&self.context, &mut self.files, &mut self.record, &*executor, &job, running);
        Ok(supervisor.run().await)
    }

    /// Takes over and supervises the workload of an adopted task. Returns an error if the takeover fails.
    async fn adopt_workload(&mut self, resumed: Supervision) -> Result<WorkloadOutcome, TaskEnd> {
        let (executor, job) = self.executor_and_job().map_err(|end| adoption_failure(end.error))?;
        self.workload_to_remove = Some((Arc::clone(&executor), job.clone()));
        // Do not erase revoked files during this wait. They would be reported as erased while a systemd unit may still
        // have copies of them, and the unit can be stopped only after the adoption.
        let adoption = executor.adopt(&job, &self.files.sets().absolute_paths()).await;
        let running = adoption.map_err(|error| adoption_failure(error.to_string()))?;

        let supervisor = Supervisor::new(&self.context, &mut self.files, &mut self.record, &*executor, &job, running);
        Ok(supervisor.resuming(resumed).run().await)
    }

    /// Selects the task's executor, and describes the workload for it, with the templates in the run spec expanded.
    fn executor_and_job(&self) -> Result<(Arc<dyn Executor>, Job), TaskEnd> {
        let TaskContext { task, shared, reads, log } = &*self.context;
        let executor = shared.executors.select(&task.run).map_err(TaskEnd::rejected)?;
        let template_context = self.files.sets().template_context();
        let run = shared.template_limiter.spend(|budget| template_context.expand_run(&task.run, budget));
        let run = run.map_err(TaskEnd::rejected)?;
        let credentials = task.credentials.as_ref().and_then(|id| shared.values.find(id));
        let job = Job {
            task: task.id.clone(),
            name: task.name.clone(),
            service: Arc::clone(&task.service),
            run,
            credentials: RegistryCredentials(credentials),
            revoked_targets: task.revoked_targets.iter().cloned().collect(),
            progress: Arc::default(),
            secrets_dir: shared.files.directory(&task.id),
            secrets_root: shared.files.secrets_root(),
            log: Arc::clone(log),
            reads: Arc::clone(reads),
        };
        Ok((executor, job))
    }

    /// Has the executor prepare the workload, and reports its progress. Gives up if the task is told to end.
    async fn prepare(&mut self, executor: &dyn Executor, job: &Job) -> Result<(), TaskEnd> {
        let mut progress = job.progress.subscribe();
        let mut preparation = executor.prepare(job);
        loop {
            tokio::select! {
                biased;
                result = &mut preparation => return result.map_err(TaskEnd::rejected),
                Ok(()) = progress.changed() => {
                    let message = progress.borrow_and_update().clone();
                    self.context.report_state(TaskState::Preparing, &message);
                }
                () = self.files.wait_for_order() => {
                    if self.files.current_assignment().is_none() {
                        return Err(TaskEnd::shutdown());
                    }
                }
            }
        }
    }

    /// Writes the task's files, and then waits until the workload may start. That is when the managers want the task to
    /// run, no file is missing because its lease has expired, and all `predecessors` have stopped.
    async fn wait_until_startable(
        &mut self,
        executor: &dyn Executor,
        predecessors: &[Predecessor],
    ) -> Result<(), TaskEnd> {
        loop {
            let Some(assignment) = self.files.current_assignment() else {
                return Err(TaskEnd::shutdown());
            };
            let has_all_values = !self.files.has_expired_files();
            if !self.files.sets().is_published(&assignment.files) {
                match self.files.publish(executor, &assignment.files, Attempt::First) {
                    PublishOutcome::Done { .. } if has_all_values => {
                        self.context.report_state(TaskState::Ready, "ready");
                    }
                    PublishOutcome::Done { .. } => {}
                    PublishOutcome::Superseded => continue,
                    PublishOutcome::Failed(error) => return Err(TaskEnd::rejected(error)),
                }
            }
            self.files.send_remaining_receipts();

            if assignment.desired != Desired::Running || !has_all_values {
                self.files.wait_for_order().await;
                continue;
            }
            let Some(predecessor) = predecessors.iter().find(|task| !task.workload_ended.is_cancelled()) else {
                return Ok(());
            };
            self.context.report_state(TaskState::Ready, &format!("waiting for task {} to stop", predecessor.id));
            tokio::select! {
                biased;
                () = predecessor.workload_ended.cancelled() => {}
                () = self.files.wait_for_order() => {}
            }
        }
    }

    /// Removes the workload if it may still exist, erases the files, and reports the end of the task. Then sends
    /// receipts until the task is unassigned. Every step can be repeated, because this is called again after a panic.
    async fn clean_up(&mut self, end: &TaskEnd) {
        self.record.remove();
        if let Some((executor, job)) = self.workload_to_remove.clone() {
            self.files.await_while_erasing_revoked(executor.remove(&job)).await;
            self.workload_to_remove = None;
        }
        // Dropping this guard lets the task that replaces this one start.
        self.workload_ended = None;
        self.context.reads.report_survivors().await;

        let TaskContext { task, shared, log, .. } = &*self.context;
        // End the log first. Erasing the files takes away the values that the log uses for masking.
        shared.logs.end(log, &task.service.id, &end.summary());
        self.files.erase_all_and_report_end(end);
        self.files.send_receipts_until_unassigned().await;
        shared.outbox.change(|ledger| ledger.forget(&task.id));
        self.is_cleaned_up = true;
    }
}

impl Drop for TaskRunner {
    fn drop(&mut self) {
        self.context.reads.end();
        let is_kept_for_adoption = self.record.exists();
        if self.is_cleaned_up || is_kept_for_adoption {
            return;
        }
        self.context.log.end("its worker has ended");
        if let Err(error) = self.files.erase_all_without_receipts() {
            tracing::warn!(
                task = %self.context.task.id,
                %error,
                "an erasure failed; this worker erases the files when it starts again"
            );
        }
    }
}

fn adoption_failure(error: String) -> TaskEnd {
    TaskEnd::failed("adoption failed", error)
}

/// Returns the text of a panic, or an empty string if it has none.
fn panic_message(panic: &(dyn Any + Send)) -> &str {
    if let Some(message) = panic.downcast_ref::<String>() {
        return message;
    }
    panic.downcast_ref::<&str>().copied().unwrap_or_default()
}
