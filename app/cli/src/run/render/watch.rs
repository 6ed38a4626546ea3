//! `render --watch`: writes the files again whenever a secret changes, and says what has come of each change.

use std::cell::Cell;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use wardroom_agent::executor::feedback::Outcome;
use wardroom_api::Backoff;

use super::outcome_pipe::OutcomeWriter;
use super::{Access, Failure, Job, contents, run_commands, write_all};
use crate::run::note;
use crate::run::watch_secrets::SecretWatcher;

/// The pauses before a failed command is run again.
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// Never returns. Failed files and commands are retried until they succeed.
pub(super) async fn keep_up_to_date(jobs: &[Job], access: &Access, dir: &Path, mut changes: SecretWatcher) {
    let mut outcomes = OutcomeWriter::from_environment();
    let mut backoff = BACKOFF;
    // For each job, the secrets that its file may contain.
    let mut used: Vec<Vec<PathBuf>> = jobs.iter().map(|_| Vec::new()).collect();
    let mut update_files = || {
        for (job, used) in jobs.iter().zip(&mut used) {
            remove_if_revoked(job, used, dir);
            *used = job.secrets(dir);
            used.retain(|secret| secret.exists());
        }
        write_all(jobs, access, dir)
    };
    loop {
        let mut failures = update_files();
        let has_newer_files = Cell::new(false);
        let mut commands = std::pin::pin!(run_commands(jobs, &has_newer_files));
        loop {
            tokio::select! {
                failed = &mut commands => break failures.extend(failed),
                // A command that hangs must not keep a revoked value in a file.
                () = changes.next() => {
                    has_newer_files.set(true);
                    update_files();
                }
            }
        }
        if has_newer_files.get() {
            backoff.reset();
            continue;
        }
        outcomes.report(&changes.seen(), &outcome(&failures, dir));
        let pause = backoff.pause();
        for Failure { report, .. } in &failures {
            // Ignore errors: a warning must not end the watch.
            let _ = writeln!(std::io::stderr(), "warning: {}; retrying in {} s", report.message, pause.as_secs());
        }
        tokio::select! {
            () = changes.next() => backoff.reset(),
            () = tokio::time::sleep(pause), if !failures.is_empty() => {
                backoff.fail();
            }
        }
    }
}

/// A file that is gone with one of its secrets does not count, because it would fail the rotations of all others. The
/// reason leaves out the command and the template, which other users of the cluster may not see.
fn outcome(failures: &[Failure<'_>], dir: &Path) -> Outcome {
    let mut jobs = failures.iter().map(|failure| failure.job);
    match jobs.find(|job| job.file.exists() || job.secrets(dir).iter().all(|secret| secret.exists())) {
        Some(job) => Outcome::Failed(format!("the template or the command of {} has failed", job.file.display())),
        None => Outcome::Taken,
    }
}

/// Removes the file if a secret that it has used is gone, and it cannot be written without that secret.
fn remove_if_revoked(job: &Job, used: &[PathBuf], dir: &Path) {
    if used.iter().all(|secret| secret.exists()) || contents(&job.template, dir).is_ok() {
        return;
    }
    let file = job.file.display();
    match std::fs::remove_file(&job.file) {
        Ok(()) => note(&format!("{file} was removed, because one of its secrets was withdrawn")),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => note(&format!("{file} contains a withdrawn secret, and cannot be removed: {error}")),
    }
}
