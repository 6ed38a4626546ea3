//! Implements `wardroom run --on-change`: restarts or signals the program when its secrets change, and then watches it
//! for a few seconds. If the program fails in that time, we report the failure, wait until the rotation is rolled back,
//! and start the program again with the previous secrets.

use std::time::Duration;

use signal_hook::consts::{SIGHUP, SIGINT, SIGPIPE, SIGQUIT};
use tokio::time::{Instant, sleep, sleep_until};
use wardroom_agent::executor::reload_result::ReloadResult;
use wardroom_commands::arguments::OnChange;
use wardroom_report::Report;

use super::child::Child;
use super::descendants::{Descendants, GRACE_PERIOD};
use super::grants::RequiredSecrets;
use super::note;
use super::reload_server::ReloadResultServer;
use super::secret_files::SecretFiles;
use super::signals::{Signals, TERMINATING_SIGNALS, Termination};
use super::watch_secrets::SecretWatcher;

/// How long a program must keep running with new files before they count as working. Services have the same default.
const MONITOR_TIME: Duration = Duration::from_secs(5);
/// How long to wait for a rollback after a failure. This leaves enough time for the managers to elect a new leader.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Supervisor<'a> {
    on_change: OnChange,
    required: &'a RequiredSecrets,
    files: &'a SecretFiles,
    signals: &'a mut Signals,
    reload_server: &'a ReloadResultServer,
    changes: SecretWatcher,
    descendants: Descendants,
    /// Set after a change of the files. If the program fails before this time, the new files are taken to be the cause.
    monitor_until: Option<Instant>,
    /// How many secret files existed when the program last worked. If fewer exist now, a secret was revoked or has
    /// expired, and there is no point in waiting for a rollback.
    working_file_count: usize,
}

/// What to do after the program and all its descendants have exited.
enum NextStep {
    /// End the run with this status.
    Exit(Termination),
    /// Start the program again, because its secret files have changed.
    Restart,
    /// Wait for the secret's rotation to be rolled back, because the program has failed with the new value.
    AwaitRollback(Termination),
}

/// Describes a program that could not be started after its secrets changed, or that failed soon afterwards.
struct Failure {
    reason: String,
    /// What `Supervisor::run` returns if the rotation is not rolled back.
    result: Result<Termination, Report>,
}

/// The outcome of waiting for the previous secret values to be restored, after the program has failed with new ones.
enum Rollback {
    /// The secret files have changed again, presumably back to the previous values, so the program can be restarted.
    Arrived,
    /// A rollback is impossible, or has not arrived in time.
    Unavailable,
    /// The user has ended the run with this signal.
    Interrupted(i32),
}

impl<'a> Supervisor<'a> {
    pub fn new(
        on_change: OnChange,
        required: &'a RequiredSecrets,
        files: &'a SecretFiles,
        signals: &'a mut Signals,
        reload_server: &'a ReloadResultServer,
    ) -> Result<Self, Report> {
        let changes = SecretWatcher::watch(&files.dir)?;
        let descendants = Descendants::adopt()?;
        Ok(Self {
            on_change,
            required,
            files,
            signals,
            reload_server,
            changes,
            descendants,
            monitor_until: None,
            working_file_count: 0,
        })
    }

    /// Runs the program, and restarts it as often as necessary. Returns its last status. `start` must start the program
    /// with the current secret files.
    pub async fn run(mut self, start: impl Fn() -> Result<Child, Report>) -> Result<Termination, Report> {
        self.changes.mark_seen();
        let mut start_result: Result<Child, Report> = Ok(start()?);
        // The first files are not monitored, because there are no earlier ones to go back to.
        self.report_reload_result(ReloadResult::Succeeded);
        loop {
            let failure = match start_result {
                Ok(child) => match self.supervise(child).await? {
                    NextStep::Exit(status) => return Ok(status),
                    NextStep::Restart => None,
                    NextStep::AwaitRollback(status) => {
                        Some(Failure { reason: format!("the program {status}"), result: Ok(status) })
                    }
                },
                Err(report) => Some(Failure { reason: report.message.clone(), result: Err(report) }),
            };
            // The program has ended, or did not start. After a failure, restart it only if the rotation is rolled back.
            if let Some(failure) = failure {
                match self.request_rollback(&failure.reason).await {
                    Rollback::Arrived => {}
                    Rollback::Unavailable => return failure.result,
                    Rollback::Interrupted(number) => return Ok(Termination::Signalled(number)),
                }
            }

            note("a secret has a new version, so the program is being restarted");
            self.changes.mark_seen();
            if self.on_change == OnChange::Restart {
                // All old processes have exited, so the previous versions are out of use, even if the new processes
                // read their files late or never.
                self.files.mark_as_read(self.required);
            }
            start_result = start();
            self.start_monitoring();
        }
    }

    /// Reports the program's failure to the worker, and waits until the rotation is rolled back.
    async fn request_rollback(&mut self, reason: &str) -> Rollback {
        // A rollback cannot bring back a secret that was revoked, or whose lease has expired.
        let has_lost_a_secret = self.count_files() < self.working_file_count;
        self.report_reload_result(ReloadResult::Failed(reason.to_owned()));
        if has_lost_a_secret || !self.reload_server.has_worker_connected() {
            return Rollback::Unavailable;
        }

        note(&format!("{reason} after a secret has changed; waiting for the previous version"));
        tokio::select! {
            biased;
            number = self.signals.next_termination_request() => Rollback::Interrupted(number),
            () = self.changes.next() => Rollback::Arrived,
            () = sleep(ROLLBACK_TIMEOUT) => Rollback::Unavailable,
        }
    }

    /// Starts the monitoring period after a change of the secrets. If the program fails within it, we blame the new
    /// secrets and ask for a rollback.
    fn start_monitoring(&mut self) {
        self.monitor_until = Some(Instant::now() + MONITOR_TIME);
        if !self.reload_server.has_worker_connected() {
            note("the worker does not watch this program, so the rotation is not rolled back if the program fails");
        }
    }

    /// Ends the monitoring period, and tells the worker whether the program works with its latest files.
    fn report_reload_result(&mut self, reload_result: ReloadResult) {
        self.monitor_until = None;
        if reload_result == ReloadResult::Succeeded {
            self.working_file_count = self.count_files();
        }
        self.reload_server.report(self.changes.last_seen(), reload_result);
    }

    fn count_files(&self) -> usize {
        self.required.grants.iter().filter(|grant| self.files.path(&grant.target).exists()).count()
    }

    /// Supervises one execution of the program until its last process has exited. Forwards signals to it, and signals
    /// or stops it when its secrets change.
    async fn supervise(&mut self, mut child: Child) -> Result<NextStep, Report> {
        // While the program is being stopped for a restart, this is the end of its grace period.
        let mut kill_at = None;
        let mut is_killed = false;
        // Once the user has sent a terminating signal, the program is not restarted, however long it takes to exit.
        let mut is_exit_requested = false;
        let status = loop {
            tokio::select! {
                // Handle signals first, because a signal explains an exit that is noticed at the same time.
                biased;
                caught = self.signals.next_any() => {
                    child.forward_signal(caught);
                    // A signal that was ignored when we started, as under `nohup`, is only forwarded.
                    if !self.signals.ignored.contains(&caught.number) {
                        is_exit_requested |= TERMINATING_SIGNALS.contains(&caught.number);
                        // A terminating signal cancels a restart that is in progress. So does SIGHUP, but it allows
                        // later restarts, because it can also mean "reload".
                        if is_exit_requested || caught.number == SIGHUP {
                            kill_at = None;
                        }
                    }
                }
                status = child.wait_for_exit() => break status?,
                () = self.changes.next(), if kill_at.is_none() => match self.on_change {
                    OnChange::Signal(number) => {
                        child.send_signal(number);
                        self.start_monitoring();
                    }
                    OnChange::Restart => {
                        // The files that were being monitored have been replaced, so stop monitoring them.
                        self.monitor_until = None;
                        if !is_exit_requested {
                            self.descendants.terminate();
                            kill_at = Some(Instant::now() + GRACE_PERIOD);
                        }
                    }
                },
                () = sleep_until_deadline(kill_at), if !is_killed => {
                    self.descendants.kill();
                    is_killed = true;
                }
                // The program has kept running with its new files for the whole monitoring period.
                () = sleep_until_deadline(self.monitor_until) => self.report_reload_result(ReloadResult::Succeeded),
                () = self.descendants.next_exit() => self.descendants.reap_orphans(child.pid()),
            }
        };

        let is_restarting = kill_at.is_some();
        let next_step =
            if is_exit_requested { NextStep::Exit(status) } else { self.choose_next_step(status, is_restarting) };
        self.stop_remaining_processes(next_step, kill_at).await
    }

    /// Decides what to do after the program has exited with `status`. `is_restarting` means that the supervisor itself
    /// was stopping the program because of new files.
    fn choose_next_step(&self, status: Termination, is_restarting: bool) -> NextStep {
        // When the program is the terminal's foreground job, Ctrl-C reaches only the program. Its exit status is then
        // our only sign that the user wants to quit.
        let is_interrupted =
            matches!(status, Termination::Signalled(SIGINT | SIGQUIT)) && self.is_intended_exit(status);
        if is_interrupted {
            return NextStep::Exit(status);
        }
        if is_restarting {
            return NextStep::Restart;
        }
        if self.is_intended_exit(status) {
            return NextStep::Exit(status);
        }
        if self.changes.is_pending() {
            // The secrets changed, and the program failed before we reacted. It may have read the new files by itself.
            // Restart it: if it fails again, the new secrets are to blame.
            return NextStep::Restart;
        }
        let has_failed_with_new_files = self.monitor_until.is_some();
        if has_failed_with_new_files { NextStep::AwaitRollback(status) } else { NextStep::Exit(status) }
    }

    /// Whether the program ended on purpose: it succeeded, the user ended it (as with Ctrl-C), or its output pipe was
    /// closed. Dying of the signal that `--on-change` sends counts as a failure.
    fn is_intended_exit(&self, status: Termination) -> bool {
        let signal = match status {
            Termination::Exited(0) => return true,
            // A shell exits with 128 plus the number of the signal that has killed its command.
            Termination::Exited(code) => i32::from(code) - 128,
            Termination::Signalled(number) => number,
        };
        [SIGHUP, SIGINT, SIGQUIT, SIGPIPE].contains(&signal) && self.on_change != OnChange::Signal(signal)
    }

    /// Stops the processes that have outlived the program. `kill_at` is set if they were already sent SIGTERM. Returns
    /// `next_step`, unless the user ends the run in the meantime. Fails if the program is to be started again but some
    /// of its processes cannot be stopped.
    async fn stop_remaining_processes(
        &mut self,
        mut next_step: NextStep,
        kill_at: Option<Instant>,
    ) -> Result<NextStep, Report> {
        if kill_at.is_none() {
            self.descendants.terminate();
        }
        let kill_at = kill_at.unwrap_or_else(|| Instant::now() + GRACE_PERIOD);
        let are_gone = loop {
            tokio::select! {
                biased;
                number = self.signals.next_termination_request() => {
                    if !matches!(next_step, NextStep::Exit(_)) {
                        next_step = NextStep::Exit(Termination::Signalled(number));
                    }
                }
                are_gone = self.descendants.wait_until_gone(kill_at) => break are_gone,
            }
        };

        if are_gone || matches!(next_step, NextStep::Exit(_)) {
            return Ok(next_step);
        }
        Err(Report::failure("the program was not restarted, because some of its processes cannot be stopped")
            .hint("they may belong to another user; stop them, because they still have the previous secrets"))
    }
}

/// Sleeps until the deadline, or forever if there is none.
async fn sleep_until_deadline(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
