//! Runs one task through its states: completes its files, runs its workload, erases the files and reports the end.
//!
//! The files are always erased and reported, however the workload ended. After a panic, the workload is removed, and
//! erasing and reporting are retried until they succeed. If the runner is dropped because the runtime ends, it erases
//! the files as well, unless the next run of the worker can adopt the task.

use std::any::Any;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::DropGuard;
use wardroom_api::v1::{Executor as Kind, TaskState};
use wardroom_keys::failpoint::reach;

use super::adoption::Resumed;
use super::file_changes::{Attempt, PublishOutcome};
use super::file_sets::FileSets;
use super::receipts::Receipts;
use super::{Order, Predecessor, Shared, TaskEnd, Withdrawn, report};
use crate::assignments::{AssignedTask, Desired};
use crate::executor::{Executor, Job, RegistryCredentials};
use crate::files::Reach;
use crate::output::Log;
use crate::panics;
use crate::reads::TaskReads;

/// The failpoint at which tests make a task panic. Every step passes it.
pub(super) const FAILPOINT: &str = "agent.task";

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
                task = %runner.task.id,
                "the supervision of a task panicked; the task is stopped and its files are erased"
            );
            let message = runner.log.excerpt(panic_message(&*panic).as_bytes());
            let error =
                format!("the worker had an internal error and stopped this task; please report this: {message}");
            TaskEnd::failed("failed", error)
        }
    };
    while panics::catch(runner.end(&end)).await.is_err() {
        tracing::error!(task = %runner.task.id, "stopping a task panicked and will be retried");
        sleep(runner.shared.timings.erase_retry).await;
    }
}

/// Empty for a panic without a text.
fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default()
}

pub(super) struct TaskRunner {
    /// The first assignment. Its run spec never changes.
    pub(super) task: AssignedTask,
    pub(super) orders: watch::Receiver<Order>,
    pub(super) shared: Shared,
    pub(super) file_sets: FileSets,
    pub(super) receipts: Receipts,
    pub(super) reads: Arc<TaskReads>,
    pub(super) log: Arc<Log>,
    /// The workload, from before its start until it is known to be gone.
    pub(super) started: Option<(Arc<dyn Executor>, Job)>,
    /// Whether the next run of the worker can adopt the task.
    pub(super) has_record: bool,
    /// Dropped once no workload of this task can run any more, which lets its successor start.
    workload_ended: Option<DropGuard>,
    is_over: bool,
}

impl Drop for TaskRunner {
    fn drop(&mut self) {
        self.reads.end();
        if !self.is_over && !self.has_record {
            self.log.end("its worker has ended");
            if let Err(error) = self.file_sets.erase_all() {
                tracing::warn!(
                    task = %self.task.id,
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
        let reads = Arc::new(TaskReads::new(&shared.reads, &task.id, task.run.executor()));
        Self {
            orders,
            file_sets: FileSets::new(&task, Arc::clone(&reads), &shared),
            reads,
            receipts: Receipts::new(task.id.clone(), Arc::clone(&shared.outbox), withdrawn),
            log: shared.logs.open(&task.id),
            started: None,
            has_record: false,
            workload_ended: Some(workload_ended),
            is_over: false,
            task,
            shared,
        }
    }

    /// Runs the task from its acceptance to the end of the workload. Does not erase the files. An error is an end
    /// before the workload has started, and `None` means that it is left to the next run of the worker.
    async fn run_workload(&mut self, origin: Origin) -> Result<Option<TaskEnd>, TaskEnd> {
        reach(FAILPOINT);
        let predecessors = match origin {
            // Even if the task is to end, because its workload still runs.
            Origin::Adopted(resumed) => return self.adopt_workload(*resumed).await,
            _ if self.current_assignment().is_none() => return Err(TaskEnd::shutdown(0)),
            Origin::Ended(error) => return Err(TaskEnd { error, ..TaskEnd::shutdown(0) }),
            Origin::New(predecessors) => predecessors,
        };
        self.report_state(TaskState::Accepted, "accepted");
        let (executor, job) = self.job()?;
        if job.run.executor() == Kind::Swarm {
            return self.sync_swarm(&*executor, &job).await.map(Some);
        }
        self.prepare(&*executor, &job).await?;
        self.report_state(TaskState::Preparing, "preparing");
        self.until_startable(&*executor, &predecessors).await?;
        self.report_state(TaskState::Starting, "starting");
        let absolute = self.file_sets.absolute_paths();
        self.started = Some((Arc::clone(&executor), job.clone()));
        let started = self.run_to_completion(executor.start(&job, &absolute)).await;
        let running = started.map_err(|error| TaskEnd::failed("starting failed", error.to_string()))?;
        self.reads.set_first_process(running.pid());
        if executor.reach() == Reach::Container {
            self.file_sets.accept_labels();
        }
        Ok(self.supervise(&*executor, &job, running, None).await)
    }

    pub(super) fn job(&self) -> Result<(Arc<dyn Executor>, Job), TaskEnd> {
        let AssignedTask { id, name, service, run, credentials, .. } = &self.task;
        let executor = self.shared.executors.select(run).map_err(TaskEnd::rejected)?;
        let run = self.shared.templates.spend(|budget| self.file_sets.context.expand_run(run, budget));
        let job = Job {
            task: id.clone(),
            name: name.clone(),
            service: Arc::clone(service),
            run: run.map_err(TaskEnd::rejected)?,
            credentials: RegistryCredentials(
                credentials.as_ref().and_then(|credentials| self.shared.values.find(credentials)),
            ),
            progress: Arc::default(),
            secrets_dir: self.shared.files.directory(id),
            hidden: self.shared.files.hidden(),
            log: Arc::clone(&self.log),
            reads: Arc::clone(&self.reads),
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
                () = self.wait_for_order() => if self.current_assignment().is_none() {
                    return Err(TaskEnd::shutdown(0));
                },
            }
        }
    }

    /// Completes the files, and waits until the task may start.
    async fn until_startable(&mut self, executor: &dyn Executor, predecessors: &[Predecessor]) -> Result<(), TaskEnd> {
        loop {
            let Some(wanted) = self.current_assignment() else {
                return Err(TaskEnd::shutdown(0));
            };
            let is_whole = self.receipts.expired.is_empty();
            if !self.file_sets.is_published(&wanted.files) {
                match self.publish(executor, &wanted.files, Attempt::First) {
                    PublishOutcome::Done { .. } if is_whole => self.report_state(TaskState::Ready, "ready"),
                    PublishOutcome::Done { .. } => {}
                    // A newer order has removed the value. Continue with that order.
                    PublishOutcome::Overtaken => continue,
                    PublishOutcome::Failed(error) => return Err(TaskEnd::rejected(error)),
                }
            }
            self.send_withdrawn_receipts();
            self.receipts.end_file_change();
            if wanted.desired != Desired::Running || !is_whole {
                self.wait_for_order().await;
                continue;
            }
            let Some(stopping) = predecessors.iter().find(|task| !task.workload_ended.is_cancelled()) else {
                return Ok(());
            };
            self.report_state(TaskState::Ready, &format!("waiting for task {} to stop", stopping.id));
            tokio::select! {
                biased;
                () = stopping.workload_ended.cancelled() => {}
                () = self.wait_for_order() => {}
            }
        }
    }

    /// Does everything that follows the workload. If it is called again after a panic, it continues where it stopped.
    async fn end(&mut self, end: &TaskEnd) {
        self.remove_record();
        if let Some((executor, job)) = self.started.clone() {
            self.run_to_completion(executor.remove(&job)).await;
            self.started = None;
        }
        self.workload_ended = None;
        // End the log before the files are erased, because it can no longer mask their values afterwards.
        self.shared.logs.end(&self.log, &self.task.service.id, &end.summary());
        self.finish(end);
        self.send_receipts_until_forgotten().await;
        self.shared.outbox.change(|ledger| ledger.forget(&self.task.id));
        self.is_over = true;
    }

    /// Erases the files, then reports the task's end, then sends the receipts.
    fn finish(&mut self, end: &TaskEnd) {
        self.receipts.expired = Vec::new();
        self.receipts.begin_file_change();
        let erased = self.file_sets.erase_all();
        reach(FAILPOINT);
        let mut report = end.report(&self.task.id);
        if erased.is_err() && !self.file_sets.existing_files().is_empty() {
            self.shared.outbox.change(|ledger| ledger.repeat_present_receipts(&self.task.id));
            if end.state == TaskState::Rejected {
                // The manager takes a rejected task for one that never had files.
                report.set_state(TaskState::Failed);
            }
        }
        self.shared.outbox.change(|ledger| ledger.queue_task_report(report));
        match erased {
            Ok(gone) => self.erased(&gone),
            Err(error) => {
                let held = self.file_sets.existing_files();
                self.failed(&held, &error.to_string(), Attempt::First);
            }
        }
        self.send_withdrawn_receipts();
        self.receipts.end_file_change();
    }

    /// Sends receipts for withdrawn files, and repeats the receipts of those that are assigned again.
    pub(super) fn send_withdrawn_receipts(&mut self) {
        self.receipts.send_withdrawn_receipts(&self.file_sets.existing_files());
        if let Some(wanted) = &*self.orders.borrow()
            && self.file_sets.is_published(&wanted.files)
        {
            self.receipts.repeat_present_receipts(&wanted.files);
        }
    }

    /// Sends receipts for an ended task, until the task is no longer assigned and all its files are erased.
    async fn send_receipts_until_forgotten(&mut self) {
        loop {
            let held = !self.file_sets.existing_files().is_empty();
            let order = self.orders.borrow_and_update().clone();
            match order {
                None if !held => {
                    self.receipts.send_erased_receipts();
                    self.send_withdrawn_receipts();
                    return;
                }
                Some(wanted) if !held => {
                    self.receipts.send_erased_receipts();
                    self.receipts.send_never_held_receipts(&wanted);
                }
                _ => {}
            }
            self.send_withdrawn_receipts();
            tokio::select! {
                biased;
                changed = self.orders.changed() => if changed.is_err() {
                    return;
                },
                () = sleep_until_due(held.then(|| Instant::now() + self.shared.timings.erase_retry)) => {
                    if let Ok(gone) = self.file_sets.erase_all() {
                        self.erased(&gone);
                    }
                }
            }
        }
    }

    /// Returns the current assignment, or `None` if the task must end.
    pub(super) fn current_assignment(&mut self) -> Option<AssignedTask> {
        let is_orphan = self.orders.has_changed().is_err();
        let order = self.orders.borrow_and_update().clone();
        let wanted = order.filter(|wanted| wanted.desired != Desired::Stopped && !is_orphan);
        self.receipts.expired = wanted.iter().flat_map(|wanted| wanted.expired.clone()).collect();
        if let Some(wanted) = &wanted {
            if wanted.run != self.task.run {
                tracing::error!(
                    task = %self.task.id,
                    "a manager sent a different run spec for a running task; the task keeps its current spec"
                );
            }
            self.file_sets.withdraw(&wanted.withdrawn);
        }
        wanted
    }

    fn report_state(&self, state: TaskState, message: &str) {
        self.shared.outbox.change(|ledger| ledger.queue_task_report(report(&self.task.id, state, message)));
    }
}

pub(super) async fn sleep_until_due(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due).await,
        None => std::future::pending().await,
    }
}
