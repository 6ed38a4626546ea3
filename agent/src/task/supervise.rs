//! Supervises a running workload: changes its files when the assignment changes, and reports what the workload does.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use wardroom_api::v1::{TaskReport, TaskState};
use wardroom_api::{Backoff, TaskActivity};

use super::adoption::{RecordKeeper, Resumed};
use super::context::TaskContext;
use super::file_keeper::{Attempt, FileKeeper, PublishOutcome};
use super::{TaskEnd, report, sleep_until_due};
use crate::assignments::{AssignedFile, AssignedTask, Desired};
use crate::executor::{Executor, ExecutorError, Job, Running, WorkloadEvent};

/// The wait before publishing a set is retried for a running workload. After the minimum, the set before the last one
/// has been erased and has freed its memory. The maximum is cheap even on a host that stays full.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

/// How long a new reader waits for others before the record of its task is written again.
const READERS_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
struct TaskProblems {
    /// Why the assigned files could not be published.
    files: String,
    /// Why the workload could not be notified of changed files.
    notification: String,
    /// The changed files, until the workload was notified.
    unnotified: Option<Vec<AssignedFile>>,
    /// The targets whose files have changed while their grants had no signal.
    unsignalled: BTreeSet<String>,
    /// Why the state of the workload is unknown.
    watching: String,
}

impl TaskProblems {
    fn summary(&self) -> String {
        let all = [&self.files, &self.notification, &self.watching];
        let problems: Vec<&str> = all.into_iter().map(String::as_str).filter(|problem| !problem.is_empty()).collect();
        problems.join("; ")
    }

    /// Notes the `changed` files among the `present` ones. A grant may get its signal only after its file has changed,
    /// as in a deployment that changes both. The program needs that signal, too.
    fn note_changes(&mut self, changed: Vec<AssignedFile>, present: &[AssignedFile]) {
        // The workload may not know of earlier changes yet.
        let unnotified = self.unnotified.get_or_insert_default();
        unnotified.retain(|file| present.contains(file));
        for file in present.iter().filter(|file| file.signal.is_some()) {
            if self.unsignalled.remove(&file.target) && !changed.contains(file) {
                unnotified.push(file.clone());
            }
        }
        self.unsignalled.extend(changed.iter().filter(|file| file.signal.is_none()).map(|file| file.target.clone()));
        unnotified.extend(changed);
    }

    /// Whether the workload still has to be notified, although nothing has failed.
    fn is_interrupted(&self) -> bool {
        self.unnotified.is_some() && self.summary().is_empty()
    }
}

pub(super) struct Supervisor<'a> {
    pub(super) context: &'a TaskContext,
    pub(super) files: &'a mut FileKeeper,
    pub(super) record: &'a mut RecordKeeper,
}

impl Supervisor<'_> {
    /// Keeps the files of a running workload up to date, until the workload ends or must be stopped. Returns `None` if
    /// it is left to the next run of the worker.
    pub(super) async fn supervise(
        &mut self,
        executor: &dyn Executor,
        job: &Job,
        mut running: Box<dyn Running>,
        resumed: Option<Resumed>,
    ) -> Option<TaskEnd> {
        let (mut report, mut problems) = if let Some(Resumed { report, unsignalled }) = resumed {
            (report, TaskProblems { unsignalled, ..TaskProblems::default() })
        } else {
            // Programs of the host may run already.
            let unnotified = job.run.reload.as_ref().map(|_| Vec::new());
            (self.first_report(job, &*running), TaskProblems { unnotified, ..TaskProblems::default() })
        };
        let mut last_report = None;
        let mut attempt = Attempt::First;
        let mut backoff = RETRY_BACKOFF;
        loop {
            // An order may have arrived while the workload started.
            let Some(wanted) = self.files.current_assignment() else {
                return self.detach_or_stop(executor, &mut *running).await;
            };
            if !self.files.file_sets.is_published(&wanted.files) {
                self.record.remove();
            }
            let gives_feedback = running.gives_feedback();
            let has_hook = job.run.reload.is_some() || gives_feedback;
            let has_work = !self.files.file_sets.is_published(&wanted.files) || problems.unnotified.is_some();
            if has_hook && attempt == Attempt::First && !self.files.file_sets.is_published(&wanted.files) {
                // Before the receipts of the new files, so that the leader never takes them for a success of the hook.
                self.report_if_changed(
                    TaskReport { message: TaskActivity::Reloading.to_string(), ..report.clone() },
                    &mut last_report,
                );
            }
            self.change_files(executor, &mut *running, &wanted, attempt, &mut problems).await;
            report.error = problems.summary();
            let is_done = self.files.file_sets.is_published(&wanted.files) && problems.unnotified.is_none();
            if gives_feedback && has_work {
                report.message = if is_done && running.gives_feedback() {
                    TaskActivity::Reloaded.to_string()
                } else {
                    "started".to_owned()
                };
            }
            if !problems.is_interrupted() {
                self.report_if_changed(report.clone(), &mut last_report);
            }
            self.files.send_withdrawn_receipts();
            self.files.receipts.end_file_change();
            if is_done {
                self.record.save(self.files, executor, &report, &problems.unsignalled);
            }
            let reads = Arc::clone(&self.context.reads);
            let new_readers = async {
                reads.wait_for_new_reader().await;
                sleep(READERS_PAUSE).await;
            };
            let has_record = self.record.exists;
            let retry = (!is_done).then(|| Instant::now() + backoff.pause());
            let event = tokio::select! {
                biased;
                event = running.next() => event,
                () = self.files.wait_for_order() => {
                    attempt = Attempt::First;
                    backoff.reset();
                    continue;
                }
                () = new_readers, if has_record => continue,
                () = sleep_until_due(retry) => {
                    attempt = Attempt::Again;
                    backoff.fail();
                    continue;
                }
            };
            match event {
                WorkloadEvent::Ended(exit) => return Some(TaskEnd::exited(exit)),
                WorkloadEvent::Unhealthy(message) => {
                    self.stop(&mut *running).await;
                    return Some(TaskEnd::failed("unhealthy", format!("unhealthy: {message}")));
                }
                WorkloadEvent::Healthy => {
                    report.state = TaskState::Running as i32;
                    "started".clone_into(&mut report.message);
                    "healthy".clone_into(&mut report.health);
                }
                WorkloadEvent::Failing(message) => report.health = message,
                WorkloadEvent::Unknown(message) => problems.watching = message,
            }
        }
    }

    /// Sends the report unless it equals the `last` one.
    fn report_if_changed(&self, report: TaskReport, last: &mut Option<TaskReport>) {
        if last.as_ref() != Some(&report) {
            *last = Some(report.clone());
            self.context.shared.outbox.change(|ledger| ledger.queue_task_report(report));
        }
    }

    /// The first report about a workload that has just started.
    fn first_report(&self, job: &Job, running: &dyn Running) -> TaskReport {
        let id = &self.context.task.id;
        let first = if running.is_checked() {
            TaskReport {
                health: "starting".to_owned(),
                ..report(id, TaskState::Starting, "waiting for its health check")
            }
        } else {
            report(id, TaskState::Running, "started")
        };
        TaskReport { pid: running.pid(), secrets_dir: job.secrets_dir.display().to_string(), ..first }
    }

    /// Returns `None` if the workload is left to the next run of the worker.
    async fn detach_or_stop(&mut self, executor: &dyn Executor, running: &mut dyn Running) -> Option<TaskEnd> {
        let is_restart = self.context.shared.restart.is_cancelled();
        if is_restart && self.record.exists {
            running.detach();
            return None;
        }
        let mut end = TaskEnd::shutdown(self.stop(running).await);
        if is_restart && executor.can_adopt() {
            end.error = "the worker was restarted, and cannot adopt a task with a lease or an unfinished change".into();
        }
        Some(end)
    }

    async fn stop(&mut self, running: &mut dyn Running) -> i32 {
        self.record.remove();
        let grace =
            self.context.task.run.stop_grace_ms.map_or(self.context.shared.timings.stop_grace, Duration::from_millis);
        // Files must not be erased, nor their receipts be sent, before the workload's copies are gone.
        let exit = if running.keeps_copies() {
            running.stop(grace).await
        } else {
            self.files.run_to_completion(running.stop(grace)).await
        };
        exit.code
    }

    /// Waits for `step`, unless an order ends the task or changes its files first. No file is erased meanwhile.
    async fn unless_files_change<T>(&mut self, step: impl Future<Output = T>) -> Option<T> {
        let mut orders = self.files.orders.clone();
        let file_sets = &self.files.file_sets;
        let stays = |wanted: &AssignedTask| wanted.desired != Desired::Stopped && file_sets.is_published(&wanted.files);
        let changes = async { drop(orders.wait_for(|order| !order.as_ref().is_some_and(stays)).await) };
        tokio::select! {
            biased;
            done = step => Some(done),
            () = changes => None,
        }
    }

    /// Waits until the program works with the `files`, unless an order ends the task or changes them first: a rollback
    /// or a revocation must not wait for a program. Replaced files are erased meanwhile.
    async fn await_feedback(
        &mut self,
        running: &mut dyn Running,
        files: &[AssignedFile],
    ) -> Option<Result<(), ExecutorError>> {
        let mut orders = self.files.orders.clone();
        let stays = |wanted: &AssignedTask| wanted.desired != Desired::Stopped && wanted.files == files;
        let changes = async { drop(orders.wait_for(|order| !order.as_ref().is_some_and(stays)).await) };
        let absolute = self.files.file_sets.absolute_paths();
        let answer = async {
            tokio::select! {
                biased;
                () = changes => None,
                answer = running.changed(&absolute) => Some(answer),
            }
        };
        self.files.run_to_completion(answer).await
    }

    /// Changes the files of a running workload, and notifies it. If the new set cannot be published, the files of the
    /// old set that are still wanted stay.
    async fn change_files(
        &mut self,
        executor: &dyn Executor,
        running: &mut dyn Running,
        wanted: &AssignedTask,
        attempt: Attempt,
        problems: &mut TaskProblems,
    ) {
        if !self.files.file_sets.is_published(&wanted.files) {
            if running.keeps_copies() {
                // The workload has to start again, even if the files stay as they are after all.
                problems.unnotified.get_or_insert_default();
                if let Err(error) = running.remove_copies().await {
                    problems.files = error.to_string();
                    return;
                }
            }
            match self.files.publish(executor, &wanted.files, attempt) {
                PublishOutcome::Done { changed } => {
                    problems.notification.clear();
                    problems.note_changes(changed, &[wanted.files.clone(), self.files.file_sets.insertions()].concat());
                }
                PublishOutcome::Overtaken => {}
                PublishOutcome::Failed(error) => {
                    problems.files = error.to_string();
                    return;
                }
            }
        }
        problems.files = self.files.file_sets.withheld().iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
        let Some(unnotified) = problems.unnotified.take() else { return };
        let had_failed = !problems.notification.is_empty();
        let Some(failure) = self.notify(running, &unnotified, &wanted.files).await else {
            problems.unnotified = Some(unnotified);
            return;
        };
        problems.notification = failure;
        if !problems.notification.is_empty() {
            if !had_failed {
                // The files are present, but the program does not use them. Report a failure, so that the rotation does
                // not continue.
                self.files.failed(&unnotified, &problems.notification, Attempt::First);
            }
            problems.unnotified = Some(unnotified);
        } else if had_failed
            && let PublishOutcome::Failed(error) = self.files.publish(executor, &wanted.files, Attempt::Again)
        {
            // The same files were published again, to replace the receipts of the failure.
            problems.files = error.to_string();
        }
    }

    /// Notifies the program by the signals of the grants, then as the service specifies. Returns why that failed, or
    /// `None` if a new order has interrupted it.
    async fn notify(
        &mut self,
        running: &mut dyn Running,
        changed: &[AssignedFile],
        all: &[AssignedFile],
    ) -> Option<String> {
        let signals: BTreeSet<&String> = changed.iter().filter_map(|file| file.signal.as_ref()).collect();
        let mut failures = Vec::new();
        for signal in signals {
            failures.extend(self.files.run_to_completion(running.signal(signal)).await.err());
        }
        if failures.is_empty() {
            let absolute = self.files.file_sets.absolute_paths();
            let notified = if running.keeps_copies() {
                self.unless_files_change(running.changed(&absolute)).await?
            } else if running.gives_feedback() {
                self.await_feedback(running, all).await?
            } else {
                self.files.run_to_completion(running.changed(&absolute)).await
            };
            failures.extend(notified.err());
        }
        Some(failures.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
    }
}
