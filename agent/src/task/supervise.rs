//! Supervises a running workload: changes its files when the assignment changes, and reports what the workload does.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;
use wardroom_api::host_files::RELOADING;
use wardroom_api::v1::{TaskReport, TaskState};

use super::runner::{PublishOutcome, Runner, Try, at};
use super::{End, report};
use crate::assignments::{AssignedFile, AssignedTask, Desired};
use crate::executor::{Executor, Job, Running, WorkloadEvent};

/// The wait before publishing a set is retried for a running workload. After the minimum, the set before the last one
/// has been erased and has freed its memory. The maximum is cheap even on a host that stays full.
const RETRY_MIN: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
struct TaskProblems {
    /// Why the assigned files could not be published.
    files: String,
    /// Why the workload could not be notified of changed files.
    telling: String,
    /// The changed files, until the workload was notified.
    untold: Option<Vec<AssignedFile>>,
    /// Why the state of the workload is unknown.
    watching: String,
}

impl TaskProblems {
    fn words(&self) -> String {
        let all = [&self.files, &self.telling, &self.watching];
        let words: Vec<&str> = all.into_iter().map(String::as_str).filter(|words| !words.is_empty()).collect();
        words.join("; ")
    }

    /// Whether the workload still has to be notified, although nothing has failed.
    fn is_interrupted(&self) -> bool {
        self.untold.is_some() && self.words().is_empty()
    }
}

impl Runner {
    /// Keeps the files of a running workload up to date, until the workload ends or must be stopped.
    pub(super) async fn supervise(&mut self, executor: &dyn Executor, job: &Job, mut running: Box<dyn Running>) -> End {
        let mut report = self.begun(job, &*running);
        let mut told = None;
        // Programs of the host may run already.
        let untold = job.run.reload.as_ref().map(|_| Vec::new());
        let mut troubles = TaskProblems { untold, ..TaskProblems::default() };
        let (mut tried, mut wait) = (Try::First, RETRY_MIN);
        loop {
            // An order may have arrived while the workload started.
            let Some(wanted) = self.wanted() else {
                return End::shutdown(self.stop(&mut *running).await);
            };
            let has_hook = job.run.reload.is_some();
            if has_hook && tried == Try::First && !self.file_sets.shows(&wanted.files) {
                // Before the receipts of the new files, so that the leader never takes them for a success of the hook.
                self.report_news(TaskReport { message: RELOADING.to_owned(), ..report.clone() }, &mut told);
            }
            self.change_files(executor, &mut *running, &wanted, tried, &mut troubles).await;
            report.error = troubles.words();
            if !troubles.is_interrupted() {
                self.report_news(report.clone(), &mut told);
            }
            self.answer_withdrawn();
            self.receipts.end_file_change();
            let is_done = self.file_sets.shows(&wanted.files) && troubles.untold.is_none();
            let retry = (!is_done).then(|| Instant::now() + wait);
            let happening = tokio::select! {
                biased;
                happening = running.next() => happening,
                () = self.next_order() => {
                    (tried, wait) = (Try::First, RETRY_MIN);
                    continue;
                }
                () = at(retry) => {
                    (tried, wait) = (Try::Again, (wait * 2).min(RETRY_MAX));
                    continue;
                }
            };
            match happening {
                WorkloadEvent::Ended(exit) => return End::exited(exit),
                WorkloadEvent::Unhealthy(words) => {
                    self.stop(&mut *running).await;
                    return End::failed("unhealthy", format!("unhealthy: {words}"));
                }
                WorkloadEvent::Healthy => {
                    report.state = TaskState::Running as i32;
                    "started".clone_into(&mut report.message);
                    "healthy".clone_into(&mut report.health);
                }
                WorkloadEvent::Ailing(words) => report.health = words,
                WorkloadEvent::Unknown(words) => troubles.watching = words,
            }
        }
    }

    /// Sends the report unless it equals the `last` one.
    fn report_news(&self, report: TaskReport, last: &mut Option<TaskReport>) {
        if last.as_ref() != Some(&report) {
            *last = Some(report.clone());
            self.shared.outbox.change(|ledger| ledger.task(report));
        }
    }

    /// The first report about a workload that has just started.
    fn begun(&self, job: &Job, running: &dyn Running) -> TaskReport {
        let (state, message, health) = if running.is_checked() {
            (TaskState::Starting, "waiting for its health check", "starting")
        } else {
            (TaskState::Running, "started", "")
        };
        TaskReport {
            pid: running.pid(),
            secrets_dir: job.secrets_dir.display().to_string(),
            health: health.to_owned(),
            ..report(&self.task.id, state, message)
        }
    }

    async fn stop(&mut self, running: &mut dyn Running) -> i32 {
        let grace = self.task.run.stop_grace_ms.map_or(self.shared.pace.stop_grace, Duration::from_millis);
        // Files must not be erased, nor their receipts be sent, before the workload's copies are gone.
        let exit =
            if running.keeps_copies() { running.stop(grace).await } else { self.complete(running.stop(grace)).await };
        exit.code
    }

    /// Waits for `step`, unless an order ends the task or changes its files first. No file is erased meanwhile.
    async fn unless_files_change<T>(&mut self, step: impl Future<Output = T>) -> Option<T> {
        let mut orders = self.orders.clone();
        let file_sets = &self.file_sets;
        let stays = |wanted: &AssignedTask| wanted.desired != Desired::Stopped && file_sets.shows(&wanted.files);
        let changes = async { drop(orders.wait_for(|order| !order.as_ref().is_some_and(stays)).await) };
        tokio::select! {
            biased;
            done = step => Some(done),
            () = changes => None,
        }
    }

    /// Changes the files of a running workload, and notifies it. If the new set cannot be published, the files of the old
    /// set that are still wanted stay.
    async fn change_files(
        &mut self,
        executor: &dyn Executor,
        running: &mut dyn Running,
        wanted: &AssignedTask,
        tried: Try,
        troubles: &mut TaskProblems,
    ) {
        if !self.file_sets.shows(&wanted.files) {
            if running.keeps_copies() {
                // The workload has to start again, even if the files stay as they are after all.
                troubles.untold.get_or_insert_default();
                if let Err(error) = running.remove_copies().await {
                    troubles.files = error;
                    return;
                }
            }
            match self.place(executor, &wanted.files, tried) {
                PublishOutcome::Done { changed } => {
                    troubles.telling.clear();
                    // The workload may not know of earlier changes yet.
                    let untold = troubles.untold.get_or_insert_default();
                    untold.retain(|file| wanted.files.contains(file));
                    untold.extend(changed);
                }
                PublishOutcome::Overtaken => {}
                PublishOutcome::Failed(error) => {
                    troubles.files = error;
                    return;
                }
            }
        }
        troubles.files.clear();
        let Some(untold) = troubles.untold.take() else { return };
        let had_failed = !troubles.telling.is_empty();
        let Some(failure) = self.tell(running, &untold).await else {
            troubles.untold = Some(untold);
            return;
        };
        troubles.telling = failure;
        if !troubles.telling.is_empty() {
            if !had_failed {
                // The files are present, but the program does not use them. Report a failure, so that the rotation does
                // not continue.
                self.failed(&untold, &troubles.telling, Try::First);
            }
            troubles.untold = Some(untold);
        } else if had_failed && let PublishOutcome::Failed(error) = self.place(executor, &wanted.files, Try::Again) {
            // The same files were published again, to replace the receipts of the failure.
            troubles.files = error;
        }
    }

    /// Notifies the program by the signals of the grants, then as the service specifies. Returns why that failed, or
    /// `None` if a new order has interrupted it.
    async fn tell(&mut self, running: &mut dyn Running, changed: &[AssignedFile]) -> Option<String> {
        let signals: BTreeSet<&String> = changed.iter().filter_map(|file| file.signal.as_ref()).collect();
        let mut failures = Vec::new();
        for signal in signals {
            failures.extend(self.complete(running.signal(signal)).await.err());
        }
        if failures.is_empty() {
            let absolute = self.file_sets.absolute();
            let told = if running.keeps_copies() {
                self.unless_files_change(running.changed(&absolute)).await?
            } else {
                self.complete(running.changed(&absolute)).await
            };
            failures.extend(told.err());
        }
        Some(failures.join("; "))
    }
}
