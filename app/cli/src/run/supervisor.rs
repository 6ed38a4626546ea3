//! Passes new versions on to the program of `wardroom run --on-change`, and watches it afterwards, as the leader
//! watches a service. If the program fails meanwhile, it runs again once the rotation is rolled back.

use std::time::Duration;

use signal_hook::consts::{SIGHUP, SIGINT, SIGPIPE, SIGQUIT};
use tokio::time::{Instant, sleep, sleep_until};
use wardroom_agent::executor::feedback::Outcome;
use wardroom_commands::arguments::OnChange;
use wardroom_report::Report;

use super::child::Child;
use super::descendants::{Descendants, GRACE_PERIOD};
use super::grants::RequiredSecrets;
use super::provider::SecretFiles;
use super::note;
use super::outcomes::OutcomeServer;
use super::signals::{TERMINATING_SIGNALS, Signals, Termination};
use super::watch_secrets::SecretWatcher;

/// How long a program must keep running with new files: the default monitor time of a service.
const MONITOR: Duration = Duration::from_secs(5);
/// How long to wait for the previous files after a failure. Long enough for an election.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Supervisor<'a> {
    on_change: OnChange,
    wanted: &'a RequiredSecrets,
    files: &'a SecretFiles,
    signals: &'a mut Signals,
    outcomes: &'a OutcomeServer,
    changes: SecretWatcher,
    descendants: Descendants,
    /// Until when a failure of the program counts as one of its new files.
    watched_until: Option<Instant>,
    /// The number of files with which the program has last worked.
    files_taken: usize,
}

/// Why the program and all its descendants have ended.
enum End {
    /// It is not to run again.
    Final(Termination),
    /// It is to run with newer files.
    Outdated,
    /// It has failed with new files.
    Failed(Termination),
}

impl<'a> Supervisor<'a> {
    pub fn new(
        on_change: OnChange,
        wanted: &'a RequiredSecrets,
        files: &'a SecretFiles,
        signals: &'a mut Signals,
        outcomes: &'a OutcomeServer,
    ) -> Result<Self, Report> {
        let changes = SecretWatcher::watch(&files.dir)?;
        let descendants = Descendants::adopt()?;
        Ok(Self {
            on_change,
            wanted,
            files,
            signals,
            outcomes,
            changes,
            descendants,
            watched_until: None,
            files_taken: 0,
        })
    }

    /// Runs the program until it ends for good. `start` starts it with the present files.
    pub async fn run(mut self, start: impl Fn() -> Result<Child, Report>) -> Result<Termination, Report> {
        self.changes.mark_seen();
        let mut started: Result<Child, Report> = Ok(start()?);
        self.report(Outcome::Taken);
        loop {
            let failure = match started {
                Ok(child) => match self.follow(child).await? {
                    End::Final(status) => return Ok(status),
                    End::Outdated => None,
                    End::Failed(status) => Some((format!("the program {status}"), Ok(status))),
                },
                Err(report) => Some((report.message.clone(), Err(report))),
            };
            if let Some((reason, ended)) = failure {
                // No rollback brings back a secret that was revoked, or whose lease has expired.
                let has_lost_a_secret = self.count_files() < self.files_taken;
                self.report(Outcome::Failed(reason.clone()));
                if has_lost_a_secret || !self.outcomes.has_worker() {
                    return ended;
                }
                note(&format!("{reason} after a secret has changed; waiting for the previous version"));
                tokio::select! {
                    biased;
                    number = self.signals.next_termination_request() => return Ok(Termination::Signalled(number)),
                    () = self.changes.next() => {}
                    () = sleep(ROLLBACK_TIMEOUT) => return ended,
                }
            }
            note("a secret has a new version, so the program is being restarted");
            self.changes.mark_seen();
            if self.on_change == OnChange::Restart {
                // No process has an earlier version now, even if the new ones read their files late or never.
                self.files.mark_as_read(self.wanted);
            }
            started = start();
            self.begin_watch();
        }
    }

    fn begin_watch(&mut self) {
        self.watched_until = Some(Instant::now() + MONITOR);
        if !self.outcomes.has_worker() {
            note("the worker does not watch this program, so the rotation is not rolled back if the program fails");
        }
    }

    fn report(&mut self, outcome: Outcome) {
        self.watched_until = None;
        if outcome == Outcome::Taken {
            self.files_taken = self.count_files();
        }
        self.outcomes.report(self.changes.seen(), outcome);
    }

    fn count_files(&self) -> usize {
        self.wanted.grants.iter().filter(|grant| self.files.path(&grant.target).exists()).count()
    }

    /// Follows one run of the program, until its last process has ended.
    async fn follow(&mut self, mut child: Child) -> Result<End, Report> {
        // Set while the program is being stopped for a restart.
        let mut kill_at = None;
        let mut is_killed = false;
        let mut is_to_end = false;
        let status = loop {
            tokio::select! {
                // A signal comes first, because it explains an end at the same time.
                biased;
                caught = self.signals.next_any() => {
                    child.pass_on(caught);
                    if !self.signals.ignored.contains(&caught.number) {
                        // After a signal that ends the program, the program is not restarted, however long it takes to
                        // exit.
                        is_to_end |= TERMINATING_SIGNALS.contains(&caught.number);
                        if is_to_end || caught.number == SIGHUP {
                            kill_at = None;
                        }
                    }
                }
                status = child.end() => break status?,
                () = self.changes.next(), if kill_at.is_none() => match self.on_change {
                    OnChange::Signal(number) => {
                        child.send(number);
                        self.begin_watch();
                    }
                    OnChange::Restart if is_to_end => self.watched_until = None,
                    OnChange::Restart => {
                        self.watched_until = None;
                        self.descendants.terminate();
                        kill_at = Some(Instant::now() + GRACE_PERIOD);
                    }
                },
                () = at(kill_at.filter(|_| !is_killed)) => {
                    self.descendants.kill();
                    is_killed = true;
                }
                () = at(self.watched_until) => self.report(Outcome::Taken),
                () = self.descendants.next_exit() => self.descendants.reap(child.pid()),
            }
        };
        // In the foreground, only the program receives ctrl-c.
        let is_interrupted = matches!(status, Termination::Signalled(SIGINT | SIGQUIT)) && self.is_intended(status);
        let end = if is_to_end || is_interrupted {
            End::Final(status)
        } else if kill_at.is_some() {
            End::Outdated
        } else if self.is_intended(status) {
            End::Final(status)
        } else if self.changes.is_pending() {
            // The program may have read the new files by itself. Its next run shows whether they are the cause.
            End::Outdated
        } else if self.watched_until.is_some() {
            End::Failed(status)
        } else {
            End::Final(status)
        };
        self.stop_the_rest(end, kill_at).await
    }

    /// Whether the program has finished, or its user or the reader of its output has ended it.
    fn is_intended(&self, status: Termination) -> bool {
        let number = match status {
            Termination::Exited(0) => return true,
            // As a shell reports a signal.
            Termination::Exited(code) => i32::from(code) - 128,
            Termination::Signalled(number) => number,
        };
        [SIGHUP, SIGINT, SIGQUIT, SIGPIPE].contains(&number) && self.on_change != OnChange::Signal(number)
    }

    /// Stops the processes that have outlived the program. `kill_at` is set if they were asked to end already.
    async fn stop_the_rest(&mut self, mut end: End, kill_at: Option<Instant>) -> Result<End, Report> {
        if kill_at.is_none() {
            self.descendants.terminate();
        }
        let kill_at = kill_at.unwrap_or_else(|| Instant::now() + GRACE_PERIOD);
        let are_gone = loop {
            tokio::select! {
                biased;
                number = self.signals.next_termination_request() => if !matches!(end, End::Final(_)) {
                    end = End::Final(Termination::Signalled(number));
                },
                are_gone = self.descendants.wait(kill_at) => break are_gone,
            }
        };
        if are_gone || matches!(end, End::Final(_)) {
            return Ok(end);
        }
        Err(Report::failure("the program was not restarted, because some of its processes cannot be stopped")
            .hint("they may belong to another user; stop them, because they still have the previous secrets"))
    }
}

async fn at(due: Option<Instant>) {
    match due {
        Some(due) => sleep_until(due).await,
        None => std::future::pending().await,
    }
}
