//! `render --watch`: rewrites the files whenever a secret changes, and reports whether each change has succeeded.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::sync::Notify;
use wardroom_agent::executor::reload_result::ReloadResult;
use wardroom_api::Backoff;

use super::reload_pipe::ReloadResultWriter;
use super::{Access, Failure, Job, expand_template_file, run_pending_commands, write_changed_files};
use crate::run::note;
use crate::run::watch_secrets::{SecretWatcher, until_deleted};

/// The pauses before a failed template or command is retried.
pub(super) const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

/// After each change of the secrets, rewrites the output files and runs the command that the user gave for each, such
/// as a server reload. Failed templates and commands are retried until they succeed. Never returns.
///
/// `requests` asks for another look at the templates, which are not watched.
pub(super) async fn keep_up_to_date(
    jobs: &[Job],
    access: &Access,
    secrets_dir: &Path,
    mut changes: SecretWatcher,
    requests: &Notify,
) {
    let mut pipe_to_parent = ReloadResultWriter::from_environment();
    let mut backoff = BACKOFF;
    let outputs: Vec<PathBuf> = jobs.iter().map(|job| job.rendered_file().file).collect();
    let mut files = OutputFiles { jobs, access, secrets_dir, used_secrets: vec![BTreeSet::new(); jobs.len()] };
    loop {
        let mut failures = files.update();

        let has_newer_files = Cell::new(false);
        let mut commands = std::pin::pin!(run_pending_commands(jobs, &has_newer_files));
        let command_failures = loop {
            tokio::select! {
                command_failures = &mut commands => break command_failures,
                // Keep updating the files, so that a command that hangs cannot keep a revoked value in a file.
                // The failures of this update are dropped, because the outer loop repeats it.
                () = changes.next() => {
                    has_newer_files.set(true);
                    files.update();
                }
            }
        };
        failures.extend(command_failures);
        // The failures are about older files, so do not report them. Start over with the newer files.
        if has_newer_files.get() {
            backoff.reset();
            continue;
        }

        pipe_to_parent.report(&changes.last_seen(), &to_reload_result(&failures, secrets_dir));
        let pause = backoff.next_pause();
        for Failure { report, .. } in &failures {
            // Ignore errors: a warning must not end the watch.
            let _ = writeln!(std::io::stderr(), "warning: {}; retrying in {} s", report.message, pause.as_secs());
        }

        // Wait for the next change of the secrets or, after a failure, for the time to retry.
        tokio::select! {
            () = changes.next() => backoff.reset(),
            () = requests.notified() => backoff.reset(),
            () = until_deleted(&outputs), if failures.is_empty() => {}
            () = tokio::time::sleep(pause), if !failures.is_empty() => {
                backoff.record_failure();
            }
        }
    }
}

/// The output files that `render --watch` maintains.
struct OutputFiles<'a> {
    jobs: &'a [Job],
    access: &'a Access,
    secrets_dir: &'a Path,
    /// For each template in `jobs`, the paths of the secret files whose values its output file may contain.
    used_secrets: Vec<BTreeSet<PathBuf>>,
}

impl<'a> OutputFiles<'a> {
    /// Removes the files whose secrets were revoked, rewrites those that are out of date, and returns the failures.
    fn update(&mut self) -> Vec<Failure<'a>> {
        for (job, used_secrets) in self.jobs.iter().zip(&mut self.used_secrets) {
            remove_if_revoked(job, used_secrets, self.secrets_dir);
            // Remember which of the template's secrets exist now, so that the next update notices if one disappears.
            // The file keeps those of an earlier template for as long as this one cannot be expanded.
            if expand_template_file(&job.template, self.secrets_dir).is_ok() {
                used_secrets.clear();
            }
            used_secrets.extend(job.secret_paths(self.secrets_dir));
            used_secrets.retain(|secret| secret.exists());
        }
        write_changed_files(self.jobs, self.access, self.secrets_dir)
    }
}

/// Returns the result to report to the worker after a change of the secrets: the first failure that is not caused by a
/// missing secret, or else `Succeeded`.
fn to_reload_result(failures: &[Failure<'_>], secrets_dir: &Path) -> ReloadResult {
    for Failure { job, .. } in failures {
        // If one of a template's secrets was revoked, its output file is gone and the job fails on every change. Ignore
        // that failure, or the rotation of every other secret in this run would fail, too.
        let has_lost_secret = !job.file.exists() && job.secret_paths(secrets_dir).iter().any(|secret| !secret.exists());
        if !has_lost_secret {
            // Other users of the cluster can read this reason, so it quotes neither the command nor the template.
            return ReloadResult::Failed(format!("the template or the command of {} has failed", job.file.display()));
        }
    }
    ReloadResult::Succeeded
}

/// Removes a template's output file if one of the secrets in it is gone, and the template cannot be expanded without
/// it.
fn remove_if_revoked(job: &Job, used_secrets: &BTreeSet<PathBuf>, secrets_dir: &Path) {
    if used_secrets.iter().all(|secret| secret.exists()) || expand_template_file(&job.template, secrets_dir).is_ok() {
        return;
    }
    let file = job.file.display();
    match std::fs::remove_file(&job.file) {
        Ok(()) => note(&format!("{file} was removed, because one of its secrets was withdrawn")),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => note(&format!("{file} contains a withdrawn secret, and cannot be removed: {error}")),
    }
}
