//! Supervises a running workload: changes its files when the assignment changes, and reports what the workload does.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use wardroom_api::v1::{Reload, TaskReport, TaskState};
use wardroom_api::{Backoff, ProgramHealth, RESTARTS_LABEL, TaskActivity};

use super::adoption::{RecordKeeper, Supervision};
use super::context::TaskContext;
use super::file_keeper::{Attempt, FileKeeper, PublishOutcome};
use super::{Order, TaskEnd, WorkloadOutcome, sleep_until_due, task_report};
use crate::assignments::{AssignedFile, AssignedTask, Desired};
use crate::executor::{Executor, ExecutorError, FileChange, Job, Running, WorkloadEvent};

/// The backoff for retrying a failed update of a task's files. The usual cause is a full tmpfs.
///
/// The first pause is long enough for the previous files to be erased, which frees space. The longest pause keeps the
/// retries cheap if the tmpfs stays full.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));
const JOB_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// How long to wait before saving the task's state again after a new process has read one of its files. The delay lets
/// one save cover many readers.
const RECORD_UPDATE_DELAY: Duration = Duration::from_secs(1);

/// The current problems of a running task. An empty string means that there is no problem of that kind.
#[derive(Default)]
struct TaskProblems {
    /// Why the assigned files could not be published.
    files: String,
    /// Why the workload could not be notified of changed files.
    notification: String,
    /// Why the state of the workload is unknown.
    unknown_state: String,
}

impl TaskProblems {
    fn summary(&self) -> String {
        let mut problems = vec![self.files.as_str(), self.notification.as_str(), self.unknown_state.as_str()];
        problems.retain(|problem| !problem.is_empty());
        problems.join("; ")
    }
}

/// The changes of files that the workload has not been told about.
#[derive(Default)]
struct PendingChanges {
    /// `Some` if the workload has to be notified, with the files that have changed. The list can be empty if only the
    /// reload hook has to run, because that does not depend on which files changed.
    notification: Option<Vec<AssignedFile>>,
    /// The paths of files that changed while no signal was configured for them. If one is configured later, it is sent
    /// then.
    unsignalled: BTreeSet<String>,
    /// When the reload hook first ran for the current files, unless it has ended since.
    hook_began_at: Option<SystemTime>,
}

impl PendingChanges {
    /// Adds the `changed` files to the next notification. `current_files` are all files that the task has now.
    fn add(&mut self, changed: Vec<AssignedFile>, current_files: &[AssignedFile]) {
        // Earlier changes stay in the notification, unless the task no longer has those files.
        let notification = self.notification.get_or_insert_default();
        notification.retain(|file| current_files.contains(file));

        // A deployment may first change a file, and only then configure a signal for it. The program has not heard of
        // that change, so send the signal now.
        for file in current_files.iter().filter(|file| file.signal.is_some()) {
            let has_missed_signal = self.unsignalled.remove(&file.target);
            if has_missed_signal && !changed.contains(file) {
                notification.push(file.clone());
            }
        }
        for file in changed.iter().filter(|file| file.signal.is_none()) {
            self.unsignalled.insert(file.target.clone());
        }
        notification.extend(changed);
    }
}

/// The result of telling a workload that its files have changed.
enum Notification {
    /// The workload was notified, unless `error` says why that failed.
    Finished { error: String },
    /// A new assignment arrived before the workload was done reloading. The workload still has to be notified.
    Interrupted,
}

pub(super) struct Supervisor<'a> {
    context: &'a TaskContext,
    files: &'a mut FileKeeper,
    record: &'a mut RecordKeeper,
    executor: &'a dyn Executor,
    job: &'a Job,
    running: Box<dyn Running>,
    /// The current state of the task, which may not have been sent yet.
    report: TaskReport,
    last_sent_report: Option<TaskReport>,
    problems: TaskProblems,
    pending: PendingChanges,
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(
        context: &'a TaskContext,
        files: &'a mut FileKeeper,
        record: &'a mut RecordKeeper,
        executor: &'a dyn Executor,
        job: &'a Job,
        running: Box<dyn Running>,
    ) -> Self {
        let mut pending = PendingChanges::default();
        if job.run.reload.is_some() {
            // Run the reload hook at the task's start too, with a notification that lists no changed files. The host
            // programs that read the task's files may be running already.
            pending.notification = Some(Vec::new());
        }
        Self {
            context,
            files,
            record,
            executor,
            job,
            report: first_report(job, &*running),
            running,
            last_sent_report: None,
            problems: TaskProblems::default(),
            pending,
        }
    }

    /// Continues with the state that an earlier run of the worker has saved, instead of that of a new workload.
    pub(super) fn resuming(self, Supervision { report, unsignalled, hook_began_at }: Supervision) -> Self {
        let notification = hook_began_at.map(|_| Vec::new());
        Self { report, pending: PendingChanges { notification, unsignalled, hook_began_at }, ..self }
    }

    /// Keeps the workload's files up to date until the workload ends or the task is told to end.
    ///
    /// Each pass of the loop applies the latest assignment, and then waits for a reason to do so again: an event of the
    /// workload, a new assignment, a new reader to save in the task's record, or the time to retry a failed change.
    pub(super) async fn run(mut self) -> WorkloadOutcome {
        let mut attempt = Attempt::First;
        let mut backoff = RETRY_BACKOFF;
        loop {
            let Some(assignment) = self.files.current_assignment() else {
                return self.detach_or_stop().await;
            };
            if attempt == Attempt::First && self.wait_for_job(&assignment).await {
                continue;
            }
            let is_up_to_date = self.apply_assignment(&assignment, attempt).await;

            let retry_at = (!is_up_to_date).then(|| Instant::now() + backoff.next_pause());
            let record_is_outdated = async {
                self.context.reads.wait_for_new_reader().await;
                sleep(RECORD_UPDATE_DELAY).await;
            };
            let awaits_hook = self.job.run.reload.is_some() && self.pending.notification.is_some();
            let next_event = async {
                // Only the latest state is sent, so a recovery during a network outage would hide the failure.
                if self.job.run.reload.is_some() && ProgramHealth::parse(&self.report.health).is_failure() {
                    self.context.shared.outbox.wait_until_state_is_acknowledged(&self.context.task.id).await;
                }
                self.running.next_event().await
            };
            let event = tokio::select! {
                biased;
                // The host's programs are not watched while their hook keeps failing.
                event = next_event, if !awaits_hook => event,
                () = self.files.wait_for_order() => {
                    attempt = Attempt::First;
                    backoff.reset();
                    continue;
                }
                () = record_is_outdated, if self.record.exists() => continue,
                () = sleep_until_due(retry_at) => {
                    attempt = Attempt::Retry;
                    backoff.record_failure();
                    continue;
                }
            };
            if let Some(end) = self.apply_event(event).await {
                return WorkloadOutcome::Ended(end);
            }
        }
    }

    /// Waits a little and returns `true` if the change would interrupt a job. A revocation or a repair does not wait.
    async fn wait_for_job(&mut self, assignment: &AssignedTask) -> bool {
        let is_urgent = is_revocation(assignment)
            || self.pending.notification.is_some()
            || ProgramHealth::parse(&self.report.health).is_failure();
        if is_urgent || self.files.sets().is_published(&assignment.files) {
            return false;
        }
        let Some(job) = self.running.job_at_work().await else { return false };
        let message = TaskActivity::AwaitingJob { unit: &job }.to_string();
        self.report_if_changed(TaskReport { message, ..self.report.clone() });
        let _ = timeout(JOB_POLL_INTERVAL, self.files.wait_for_order()).await;
        true
    }

    /// Updates the task's files to match `assignment`, notifies the workload, and reports the result.
    ///
    /// Returns `true` if all of that succeeded. The task's state is then saved, so that a restarted worker can adopt
    /// it.
    async fn apply_assignment(&mut self, assignment: &AssignedTask, attempt: Attempt) -> bool {
        let must_change_files = !self.files.sets().is_published(&assignment.files);
        if must_change_files {
            // Remove the saved state first. If the worker crashes halfway through the change, its next run must not
            // adopt the task.
            self.record.remove();
            self.pending.hook_began_at = None;
        }
        // If the task belongs to `wardroom run`, that process may tell us whether its program works with the new files.
        // The leader treats its answer like the result of a reload hook.
        let asks_run = self.running.asks_run_for_reload_result();
        let has_reload_hook = self.job.run.reload.is_some() || asks_run;
        let had_pending_work = must_change_files || self.pending.notification.is_some();
        // A trial that a restart of the worker has cut short begins again.
        if must_change_files || (self.last_sent_report.is_none() && (had_pending_work || self.is_on_trial())) {
            self.prepare_change(assignment, must_change_files).await;
        }
        if must_change_files && attempt == Attempt::First {
            // Report this before the new files. Otherwise the leader would see the files, and assume that the reload
            // hook has already succeeded, and that the programs work with them.
            let mut report = self.report.clone();
            if has_reload_hook {
                report.message = TaskActivity::Reloading.to_string();
            }
            self.report_if_changed(report);
        }

        let has_updated_files = self.update_files(assignment, attempt).await;
        self.context.reads.note_values(&self.files.sets().existing_files(), &self.context.shared.values);
        if has_updated_files {
            self.send_pending_notification(assignment).await;
        }

        let is_up_to_date = self.files.sets().is_published(&assignment.files) && self.pending.notification.is_none();
        self.report.error = self.problems.summary();
        if asks_run && had_pending_work {
            // Check again, because the task stops asking if `wardroom run` has ended instead of answering.
            let has_reloaded = is_up_to_date && self.running.asks_run_for_reload_result();
            if has_reloaded && self.job.service.labels.contains_key(RESTARTS_LABEL) {
                self.context.reads.note_restart();
            }
            self.report.message = if has_reloaded { TaskActivity::Reloaded.to_string() } else { "started".to_owned() };
        }
        // If a new assignment interrupted the reload, send no report yet. A report without an error would look like a
        // successful reload.
        let was_interrupted = self.pending.notification.is_some() && self.report.error.is_empty();
        if !was_interrupted {
            let mut report = self.report.clone();
            if self.job.run.reload.is_some() && !self.problems.notification.is_empty() {
                report.health.clone_from(&self.problems.notification);
            }
            self.report_if_changed(report);
        }

        self.files.send_remaining_receipts();
        if is_up_to_date {
            self.save_record(assignment);
        }
        is_up_to_date
    }

    fn save_record(&mut self, assignment: &AssignedTask) {
        let PendingChanges { unsignalled, hook_began_at, .. } = &self.pending;
        let supervision = Supervision {
            report: self.report.clone(),
            unsignalled: unsignalled.clone(),
            hook_began_at: *hook_began_at,
        };
        self.record.save(self.files, self.executor, supervision, assignment);
    }

    fn is_on_trial(&self) -> bool {
        ProgramHealth::parse(&self.report.health) == ProgramHealth::Monitored
    }

    async fn prepare_change(&mut self, assignment: &AssignedTask, must_change_files: bool) {
        let targets: BTreeSet<String> = assignment.files.iter().map(|file| file.target.clone()).collect();
        let mut revoked = BTreeSet::from_iter(assignment.revoked_targets.clone());
        if must_change_files {
            // A rollback can take away a file that had replaced a revoked one.
            let before = self.files.sets().published().iter().map(|file| file.target.clone());
            let mut lost: BTreeSet<String> =
                before.filter(|target| is_revocation(assignment) || revoked.contains(target)).collect();
            if self.job.run.reload.as_ref().is_some_and(Reload::only_reloads) {
                lost.append(&mut revoked);
            }
            revoked = lost;
        }
        let change = FileChange {
            is_start: !must_change_files,
            revoked: &revoked - &targets,
            targets,
            resumes_trial: !must_change_files && self.is_on_trial(),
            resumes_hook: self.pending.hook_began_at,
            monitor: Duration::from_millis(assignment.monitor_ms),
        };
        if let Some(health) = self.running.prepare_change(&change).await {
            self.report.health = health.to_string();
        }
    }

    /// Publishes the files of `assignment`, unless they are visible already, and schedules the workload's notification.
    ///
    /// Returns `false` after a failure, which is noted in `self.problems`. The task then keeps those of its old files
    /// that are still assigned.
    async fn update_files(&mut self, assignment: &AssignedTask, attempt: Attempt) -> bool {
        if !self.files.sets().is_published(&assignment.files) {
            if self.running.has_unit_that_copies_files() {
                // A systemd unit has copies of the old files, and must stop before they change. Only a notification
                // starts the unit again, so schedule one even if no file ends up changing.
                self.pending.notification.get_or_insert_default();
                if let Err(error) = self.running.stop_unit_that_copies_files().await {
                    self.problems.files = error.to_string();
                    return false;
                }
            }
            match self.files.publish(self.executor, &assignment.files, attempt) {
                PublishOutcome::Done { changed } => {
                    self.problems.notification.clear();
                    let current_files = [assignment.files.clone(), self.files.sets().insertions()].concat();
                    self.pending.add(changed, &current_files);
                }
                // This is no failure. The caller's next pass applies the newer assignment.
                PublishOutcome::Superseded => {}
                PublishOutcome::Failed(error) => {
                    self.problems.files = error.to_string();
                    return false;
                }
            }
        }
        self.problems.files = join_errors(self.files.sets().withheld());
        true
    }

    /// Notifies the workload of changed files, if a notification is pending. It stays pending until it succeeds. The
    /// first failure reports the changed files as failed, and a later success reports them as present again.
    async fn send_pending_notification(&mut self, assignment: &AssignedTask) {
        let Some(changed) = self.pending.notification.take() else { return };
        let is_retry_after_failure = !self.problems.notification.is_empty();
        if self.job.run.reload.is_some() && !is_retry_after_failure && self.files.sets().is_published(&assignment.files)
        {
            // A hook can take long. Without a record, a restart of the worker would stop the programs that it starts.
            self.pending.hook_began_at.get_or_insert_with(SystemTime::now);
            self.save_record(assignment);
        }
        let Notification::Finished { error } = self.notify(&changed, &assignment.files).await else {
            self.pending.notification = Some(changed);
            return;
        };
        self.problems.notification = error;
        self.pending.hook_began_at = None;

        let has_failed = !self.problems.notification.is_empty();
        if has_failed {
            self.record.remove();
            if !is_retry_after_failure {
                // The files are present, but the program does not use them. Report a failure, so that the rotation does
                // not continue.
                self.files.report_failure(&changed, &self.problems.notification, Attempt::First);
            }
            self.pending.notification = Some(changed);
        } else if is_retry_after_failure {
            // The notification has worked this time, but the managers still have the files marked as failed. Publishing
            // the same files again reports them as present.
            let outcome = self.files.publish(self.executor, &assignment.files, Attempt::Retry);
            if let PublishOutcome::Failed(error) = outcome {
                self.problems.files = error.to_string();
            }
        }
    }

    /// Tells the workload that files have changed. Sends the signal that is configured for each of the `changed` files
    /// and, if that succeeds, runs the service's reload hook.
    async fn notify(&mut self, changed: &[AssignedFile], assigned: &[AssignedFile]) -> Notification {
        let signals: BTreeSet<&String> = changed.iter().filter_map(|file| file.signal.as_ref()).collect();
        let mut errors = Vec::new();
        for signal in signals {
            if let Err(error) = self.files.await_while_erasing_revoked(self.running.signal(signal)).await {
                errors.push(error);
            }
        }
        if errors.is_empty() {
            match self.reload(assigned).await {
                Some(Ok(())) => {}
                Some(Err(error)) => errors.push(error),
                None => return Notification::Interrupted,
            }
        }
        Notification::Finished { error: join_errors(&errors) }
    }

    /// Makes the workload reload its files, and returns the result.
    ///
    /// A slow reload must not hold up a rollback or a revocation. So the wait for a systemd unit or for `wardroom run`
    /// is abandoned, with the result `None`, if a new assignment stops the task or changes its files. Other reloads
    /// cannot be cancelled, but revoked files are erased while they run.
    async fn reload(&mut self, assigned: &[AssignedFile]) -> Option<Result<(), ExecutorError>> {
        let absolute_paths = self.files.sets().absolute_paths();
        let orders = self.files.watch_orders();
        if self.running.has_unit_that_copies_files() {
            // Restart the systemd unit. It may be copying the files right now, so none must be erased during this wait.
            // A finished restart counts even if a new assignment is waiting.
            let sets = self.files.sets();
            tokio::select! {
                biased;
                result = self.running.notify_changed(&absolute_paths) => Some(result),
                () = wait_for_stop_or_other_files(orders, |files| sets.is_published(files)) => None,
            }
        } else if self.running.asks_run_for_reload_result() {
            // Ask `wardroom run` whether its program works. Published files may be erased during this wait, so a new
            // assignment is compared with `assigned` instead. That check comes first, so that an answer about outdated
            // files is dropped.
            let answer = async {
                tokio::select! {
                    biased;
                    () = wait_for_stop_or_other_files(orders, |files| files == assigned) => None,
                    result = self.running.notify_changed(&absolute_paths) => Some(result),
                }
            };
            self.files.await_while_erasing_revoked(answer).await
        } else {
            Some(self.files.await_while_erasing_revoked(self.running.notify_changed(&absolute_paths)).await)
        }
    }

    /// Records an event of the workload for the next report, and stops the workload if it has become unhealthy. Returns
    /// the end of the task, if the event ends it.
    async fn apply_event(&mut self, event: WorkloadEvent) -> Option<TaskEnd> {
        match event {
            WorkloadEvent::Ended(exit) => return Some(TaskEnd::exited(exit)),
            WorkloadEvent::Unhealthy(message) => {
                self.stop().await;
                return Some(TaskEnd::failed("unhealthy", format!("unhealthy: {message}")));
            }
            WorkloadEvent::Healthy => {
                self.report.set_state(TaskState::Running);
                self.report.message = "started".into();
                self.report.health = "healthy".into();
            }
            WorkloadEvent::Failing(message) => self.report.health = message,
            WorkloadEvent::Programs(health) => self.report.health = health.to_string(),
            WorkloadEvent::Unknown(message) => self.problems.unknown_state = message,
            WorkloadEvent::KnownAgain => self.problems.unknown_state.clear(),
        }
        None
    }

    fn report_if_changed(&mut self, report: TaskReport) {
        if self.last_sent_report.as_ref() != Some(&report) {
            self.last_sent_report = Some(report.clone());
            self.context.send_report(report);
        }
    }

    /// Leaves the workload running if the worker is restarting and has saved a record from which its next run can adopt
    /// the task. Otherwise stops the workload.
    async fn detach_or_stop(&mut self) -> WorkloadOutcome {
        let is_restart = self.context.shared.is_restarting();
        if is_restart && self.record.exists() {
            self.running.detach();
            return WorkloadOutcome::Detached;
        }
        let exit_code = self.stop().await;
        let mut end = TaskEnd { exit_code, ..TaskEnd::shutdown() };
        if is_restart && self.executor.can_adopt() {
            end.error = "the worker was restarted, and cannot adopt a task with a lease or an unfinished change".into();
        }
        WorkloadOutcome::Ended(end)
    }

    /// Stops the workload and returns its exit code. First deletes the task's saved state, so that a restarted worker
    /// does not try to take the task over.
    async fn stop(&mut self) -> i32 {
        self.record.remove();
        let grace = match self.context.task.run.stop_grace_ms {
            Some(grace_ms) => Duration::from_millis(grace_ms),
            None => self.context.shared.timings.stop_grace,
        };
        let exit = if self.running.has_unit_that_copies_files() {
            // Do not erase revoked files during this wait. They would be reported as erased while the systemd unit
            // still has its copies of them.
            self.running.stop(grace).await
        } else {
            self.files.await_while_erasing_revoked(self.running.stop(grace)).await
        };
        exit.code
    }
}

fn is_revocation(assignment: &AssignedTask) -> bool {
    assignment.loses_revoked_file || !assignment.expired.is_empty()
}

/// The report about a workload that has just started.
fn first_report(job: &Job, running: &dyn Running) -> TaskReport {
    let mut report = if running.has_health_check() {
        let starting = task_report(&job.task, TaskState::Starting, "waiting for its health check");
        TaskReport { health: "starting".to_owned(), ..starting }
    } else {
        task_report(&job.task, TaskState::Running, "started")
    };
    report.pid = running.pid();
    report.secrets_dir = job.secrets_dir.display().to_string();
    report
}

/// Waits until the task is told to end, or gets a new assignment for whose files `are_same_files` returns `false`.
async fn wait_for_stop_or_other_files(
    mut orders: watch::Receiver<Order>,
    are_same_files: impl Fn(&[AssignedFile]) -> bool,
) {
    let interruption = orders.wait_for(|order| match order {
        Some(assignment) => assignment.desired == Desired::Stopped || !are_same_files(&assignment.files),
        None => true,
    });
    // An error means that the worker is gone, which also ends the task.
    let _ = interruption.await;
}

fn join_errors(errors: &[impl ToString]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}
