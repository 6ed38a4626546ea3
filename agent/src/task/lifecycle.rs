//! Runs one task through its states: completes its files, runs its workload, erases the files and reports the end.
//!
//! The files are always erased and reported, however the workload ended. After a panic, the workload is removed, and
//! erasing and reporting are retried until they succeed. If the runner is dropped because the runtime ends, it erases
//! the files as well, unless the next run of the worker can adopt the task.

use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::DropGuard;
use wardroom_api::v1::{Executor as Kind, TaskState};
use wardroom_keys::failpoint::reach;

use super::adoption::{RecordKeeper, Resumed};
use super::context::TaskContext;
use super::file_keeper::{Attempt, FileKeeper, PublishOutcome};
use super::record::{Adoptable, Record};
use super::supervise::Supervisor;
use super::swarm::SwarmTask;
use super::{FAILPOINT, Order, Predecessor, Shared, TaskEnd, Withdrawn, report};
use crate::assignments::{AssignedFile, AssignedTask, Desired};
use crate::executor::{Executor, Job, RegistryCredentials};
use crate::files::Reach;
use crate::panics;

/// How a task comes to this run of the worker.
pub(super) enum Origin {
    New(Vec<Predecessor>),
    /// It has ended with an earlier run, for this reason, which is all that is left to report.
    Ended(String),
    Adopted(Box<Resumed>),
}

pub(super) async fn run(mut runner: TaskRunner, origin: Origin) {
    let end = match panics::catch(runner.run_workload(origin)).await {
        Ok(Ok(None)) => return,
        Ok(Ok(Some(end)) | Err(end)) => {
            runner.started = None;
            end
        }
        Err(panic) => {
            tracing::error!(
                task = %runner.context.task.id,
                "the supervision of a task panicked; the task is stopped and its files are erased"
            );
            let message = runner.context.log.excerpt(panic_message(&*panic).as_bytes());
            let error =
                format!("the worker had an internal error and stopped this task; please report this: {message}");
            TaskEnd::failed("failed", error)
        }
    };
    while panics::catch(runner.end(&end)).await.is_err() {
        tracing::error!(task = %runner.context.task.id, "stopping a task panicked and will be retried");
        sleep(runner.context.shared.timings.erase_retry).await;
    }
}

/// Empty for a panic without a text.
fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default()
}

pub(super) struct TaskRunner {
    files: FileKeeper,
    record: RecordKeeper,
    context: Arc<TaskContext>,
    /// The workload, from before its start until it is known to be gone.
    started: Option<(Arc<dyn Executor>, Job)>,
    /// Dropped once no workload of this task can run any more, which lets its successor start.
    workload_ended: Option<DropGuard>,
    is_over: bool,
}

impl Drop for TaskRunner {
    fn drop(&mut self) {
        self.context.reads.end();
        if !self.is_over && !self.record.exists {
            self.context.log.end("its worker has ended");
            if let Err(error) = self.files.file_sets.erase_all() {
                tracing::warn!(
                    task = %self.context.task.id,
                    %error,
                    "an erasure failed; this worker erases the files when it starts again"
                );
            }
        }
    }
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
            started: None,
            workload_ended: Some(workload_ended),
            is_over: false,
        }
    }

    /// Takes over the files, and queues their receipts. This must happen before the worker's first inventory, because
    /// the managers count what that leaves out as erased.
    pub(super) fn adopt_files(&mut self, Adoptable { record, sets }: Adoptable) -> Resumed {
        let Record { report, sets: saved, proofs, unsignalled, mask, reads, .. } = record;
        self.record.exists = true;
        self.context.log.restore_mask(mask);
        self.context.reads.restore(reads);
        self.context.reads.set_first_process(report.pid);
        self.files.file_sets.restore(saved, sets);
        let held: BTreeSet<_> = self.files.file_sets.existing_files().iter().map(AssignedFile::key).collect();
        for (file, digest) in proofs.iter().filter(|(file, _)| held.contains(&file.key())) {
            self.files.receipts.present(file, *digest);
        }
        self.files.report_withheld(&self.context.task.files.clone());
        Resumed { report, unsignalled }
    }

    /// Takes over the workload, and supervises it. The results are those of a task that was started here.
    pub(super) async fn adopt_workload(&mut self, resumed: Resumed) -> Result<Option<TaskEnd>, TaskEnd> {
        let failed = |end: TaskEnd| TaskEnd::failed("adoption failed", end.error);
        let (executor, job) = self.job().map_err(failed)?;
        self.started = Some((Arc::clone(&executor), job.clone()));
        // Not `complete`, which would erase a revoked file before the copy of a unit is gone.
        let adopted = executor.adopt(&job, &self.files.file_sets.absolute_paths()).await;
        let running = adopted.map_err(|error| failed(TaskEnd::rejected(error)))?;
        Ok(self.supervisor().supervise(&*executor, &job, running, Some(resumed)).await)
    }

    /// Runs the task from its acceptance to the end of the workload. Does not erase the files. An error is an end
    /// before the workload has started, and `None` means that it is left to the next run of the worker.
    async fn run_workload(&mut self, origin: Origin) -> Result<Option<TaskEnd>, TaskEnd> {
        reach(FAILPOINT);
        let predecessors = match origin {
            // Even if the task is to end, because its workload still runs.
            Origin::Adopted(resumed) => return self.adopt_workload(*resumed).await,
            _ if self.files.current_assignment().is_none() => return Err(TaskEnd::shutdown(0)),
            Origin::Ended(error) => return Err(TaskEnd { error, ..TaskEnd::shutdown(0) }),
            Origin::New(predecessors) => predecessors,
        };
        self.report_state(TaskState::Accepted, "accepted");
        let (executor, job) = self.job()?;
        if job.run.executor() == Kind::Swarm {
            return SwarmTask { context: &self.context, files: &mut self.files }
                .sync_swarm(&*executor, &job)
                .await
                .map(Some);
        }
        self.prepare(&*executor, &job).await?;
        self.report_state(TaskState::Preparing, "preparing");
        self.until_startable(&*executor, &predecessors).await?;
        self.report_state(TaskState::Starting, "starting");
        let absolute = self.files.file_sets.absolute_paths();
        self.started = Some((Arc::clone(&executor), job.clone()));
        let started = self.files.run_to_completion(executor.start(&job, &absolute)).await;
        let running = started.map_err(|error| TaskEnd::failed("starting failed", error.to_string()))?;
        self.context.reads.set_first_process(running.pid());
        if executor.reach() == Reach::Container {
            self.files.file_sets.accept_labels();
        }
        Ok(self.supervisor().supervise(&*executor, &job, running, None).await)
    }

    pub(super) fn job(&self) -> Result<(Arc<dyn Executor>, Job), TaskEnd> {
        let AssignedTask { id, name, service, run, credentials, .. } = &self.context.task;
        let executor = self.context.shared.executors.select(run).map_err(TaskEnd::rejected)?;
        let run = self.context.shared.templates.spend(|budget| self.files.file_sets.context.expand_run(run, budget));
        let job = Job {
            task: id.clone(),
            name: name.clone(),
            service: Arc::clone(service),
            run: run.map_err(TaskEnd::rejected)?,
            credentials: RegistryCredentials(
                credentials.as_ref().and_then(|credentials| self.context.shared.values.find(credentials)),
            ),
            progress: Arc::default(),
            secrets_dir: self.context.shared.files.directory(id),
            hidden: self.context.shared.files.hidden(),
            log: Arc::clone(&self.context.log),
            reads: Arc::clone(&self.context.reads),
        };
        Ok((executor, job))
    }

    /// Prepares the workload, reports the progress, and stops if the task is to end.
    async fn prepare(&mut self, executor: &dyn Executor, job: &Job) -> Result<(), TaskEnd> {
        let mut progress = job.progress.subscribe();
        let mut preparing = executor.prepare(job);
        loop {
            tokio::select! {
                biased;
                prepared = &mut preparing => return prepared.map_err(TaskEnd::rejected),
                Ok(()) = progress.changed() => {
                    let message = progress.borrow_and_update().clone();
                    self.report_state(TaskState::Preparing, &message);
                }
                () = self.files.wait_for_order() => if self.files.current_assignment().is_none() {
                    return Err(TaskEnd::shutdown(0));
                },
            }
        }
    }

    /// Completes the files, and waits until the task may start.
    async fn until_startable(&mut self, executor: &dyn Executor, predecessors: &[Predecessor]) -> Result<(), TaskEnd> {
        loop {
            let Some(wanted) = self.files.current_assignment() else {
                return Err(TaskEnd::shutdown(0));
            };
            let is_whole = self.files.receipts.expired.is_empty();
            if !self.files.file_sets.is_published(&wanted.files) {
                match self.files.publish(executor, &wanted.files, Attempt::First) {
                    PublishOutcome::Done { .. } if is_whole => self.report_state(TaskState::Ready, "ready"),
                    PublishOutcome::Done { .. } => {}
                    // A newer order has removed the value. Continue with that order.
                    PublishOutcome::Overtaken => continue,
                    PublishOutcome::Failed(error) => return Err(TaskEnd::rejected(error)),
                }
            }
            self.files.send_withdrawn_receipts();
            self.files.receipts.end_file_change();
            if wanted.desired != Desired::Running || !is_whole {
                self.files.wait_for_order().await;
                continue;
            }
            let Some(stopping) = predecessors.iter().find(|task| !task.workload_ended.is_cancelled()) else {
                return Ok(());
            };
            self.report_state(TaskState::Ready, &format!("waiting for task {} to stop", stopping.id));
            tokio::select! {
                biased;
                () = stopping.workload_ended.cancelled() => {}
                () = self.files.wait_for_order() => {}
            }
        }
    }

    /// Does everything that follows the workload. If it is called again after a panic, it continues where it stopped.
    async fn end(&mut self, end: &TaskEnd) {
        self.record.remove();
        if let Some((executor, job)) = self.started.clone() {
            self.files.run_to_completion(executor.remove(&job)).await;
            self.started = None;
        }
        self.workload_ended = None;
        // End the log before the files are erased, because it can no longer mask their values afterwards.
        self.context.shared.logs.end(&self.context.log, &self.context.task.service.id, &end.summary());
        self.files.finish(end);
        self.files.send_receipts_until_forgotten().await;
        self.context.shared.outbox.change(|ledger| ledger.forget(&self.context.task.id));
        self.is_over = true;
    }

    fn report_state(&self, state: TaskState, message: &str) {
        self.context
            .shared
            .outbox
            .change(|ledger| ledger.queue_task_report(report(&self.context.task.id, state, message)));
    }

    fn supervisor(&mut self) -> Supervisor<'_> {
        Supervisor { context: &self.context, files: &mut self.files, record: &mut self.record }
    }
}
