//! Runs a task of the swarm executor. It has files like any task, and passes their contents on to a Docker Swarm.
//!
//! The task says that it is syncing before it sends the receipts of new files, and until the Swarm's tasks run with
//! them. Once it has read the Swarm, it also names the secrets that this concerns, so that the leader can finish the
//! rotations of the others. A file that the Swarm does not accept gets a failed receipt, which rolls its rotation back.
//! The end of the task changes nothing in the Swarm, and it is never adopted.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_api::TaskActivity;
use wardroom_api::v1::{SwarmProgress, SwarmReport, SwarmValue, TaskReport, TaskState};
use wardroom_docker::CONFIG;
use wardroom_docker::sync::{SwarmSync, SyncStatus, SyncedFile, ValueId};
use wardroom_keys::SecretBytes;

use super::contents::Content;
use super::context::TaskContext;
use super::file_keeper::{Attempt, FileKeeper, PublishOutcome};
use super::{TaskEnd, report, sleep_until_due};
use crate::assignments::{AssignedFile, AssignedTask};
use crate::executor::{Executor, Job};

/// The wait before files that could not be written are tried again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

pub(super) struct SwarmTask<'a> {
    pub(super) context: &'a TaskContext,
    pub(super) files: &'a mut FileKeeper,
}

impl SwarmTask<'_> {
    /// An error is an end before anything was written to the Swarm.
    pub(super) async fn sync_swarm(&mut self, executor: &dyn Executor, job: &Job) -> Result<TaskEnd, TaskEnd> {
        let mut swarm = self.files.run_to_completion(executor.swarm(job)).await.map_err(TaskEnd::rejected)?;
        self.files.run_to_completion(swarm.check()).await.map_err(TaskEnd::rejected)?;
        // It runs even if its files cannot be written, because it may have a revoked value to remove.
        while let Some(wanted) = self.files.current_assignment() {
            if let Some(end) = self.sync_files(executor, &mut swarm, &wanted).await {
                return Ok(end);
            }
        }
        Ok(TaskEnd::shutdown(0))
    }

    /// Syncs the files of one order. Returns `None` when there is something else to sync.
    async fn sync_files(
        &mut self,
        executor: &dyn Executor,
        swarm: &mut SwarmSync,
        wanted: &AssignedTask,
    ) -> Option<TaskEnd> {
        self.report_sync(&SyncStatus::default(), &[], "");
        // Also for the same files, because their receipts may have been replaced by those of a failure.
        let problem = match self.files.publish(executor, &wanted.files, Attempt::First) {
            PublishOutcome::Done { .. } => None,
            PublishOutcome::Overtaken => return None,
            PublishOutcome::Failed(error) => Some(error.to_string()),
        };
        self.files.send_withdrawn_receipts();
        self.files.receipts.end_file_change();
        let retry = problem.as_ref().map(|_| Instant::now() + RETRY_DELAY);
        let contents =
            self.files.file_sets.contents(&wanted.files, &self.context.shared).ok().filter(|_| problem.is_none());
        let contents = contents.unwrap_or_default().files;
        let files: Vec<SyncedFile> = contents.iter().map(synced_file).collect();

        let (sender, mut statuses) = watch::channel(SyncStatus::default());
        let mut syncing = std::pin::pin!(swarm.run(&files, &wanted.swarm_values, &sender));
        let mut refused: BTreeSet<String> = BTreeSet::new();
        loop {
            tokio::select! {
                biased;
                () = self.files.wait_for_order() => {
                    if self.files.current_assignment().is_none_or(|next| has_other_work(wanted, &next)) {
                        return None;
                    }
                    self.files.send_withdrawn_receipts();
                    self.files.receipts.end_file_change();
                }
                Ok(()) = statuses.changed() => {
                    let status = statuses.borrow_and_update().clone();
                    if refused.iter().any(|name| !status.failures.contains_key(name)) {
                        // The file needs a new receipt.
                        return None;
                    }
                    // Before the report, so that the leader never takes the end of the syncing for a success.
                    for content in &contents {
                        let name = docker_name(&content.file);
                        if let Some(reason) = status.failures.get(&name) && refused.insert(name) {
                            self.send_failure(content, reason);
                        }
                    }
                    self.report_sync(&status, &wanted.files, problem.as_deref().unwrap_or_default());
                }
                () = sleep_until_due(retry) => return None,
                error = &mut syncing => return Some(TaskEnd { error: error.to_string(), ..TaskEnd::shutdown(0) }),
            }
        }
    }

    fn send_failure(&mut self, content: &Content, reason: &str) {
        let mut files: Vec<_> = content.inputs().iter().map(|input| input.inserted_into(&content.file)).collect();
        files.push(content.file.clone());
        self.files.failed(&files, reason, Attempt::First);
    }

    /// `problem` says why the task's own files could not be written.
    fn report_sync(&self, status: &SyncStatus, files: &[AssignedFile], problem: &str) {
        let mut errors = vec![problem.to_owned()];
        errors.extend(status.errors.iter().cloned());
        errors.extend(self.files.file_sets.withheld().iter().map(ToString::to_string));
        errors.extend(status.failures.values().cloned());
        errors.retain(|error| !error.is_empty());
        let message = if status.report.is_none() || !status.syncing.is_empty() {
            syncing_message(status, files)
        } else if status.removes_revoked_value {
            "removing a revoked value".to_owned()
        } else if errors.is_empty() {
            "in sync".to_owned()
        } else {
            "not in sync".to_owned()
        };
        let syncing = status.syncing.iter().map(|(secret_id, progress)| SwarmProgress {
            secret_id: secret_id.clone(),
            text: progress.text.clone(),
            needs_operator: progress.needs_operator,
        });
        let swarm = status.report.clone().map(|report| SwarmReport { syncing: syncing.collect(), ..report });
        let error = errors.join("; ");
        let report = TaskReport { error, swarm, ..report(&self.context.task.id, TaskState::Running, &message) };
        self.context.shared.outbox.change(|ledger| ledger.queue_task_report(report));
    }
}

/// Says what the first file waits for.
fn syncing_message(status: &SyncStatus, files: &[AssignedFile]) -> String {
    for file in files {
        if let Some(progress) = status.syncing.get(&file.secret.to_string()).filter(|it| !it.text.is_empty()) {
            let waits_for = format!("{}: {}", file.target, progress.text);
            return TaskActivity::Syncing { waits_for: &waits_for }.to_string();
        }
    }
    TaskActivity::Syncing { waits_for: "" }.to_string()
}

/// Whether the next order has other files, or other values to remove. The rest of its copies only repeats our reports.
fn has_other_work(now: &AssignedTask, next: &AssignedTask) -> bool {
    let to_remove = |task: &AssignedTask| {
        let destroyed = task.swarm_values.iter().filter(|value| value.destroyed);
        let key = |it: &SwarmValue| (it.secret_id.clone(), it.version, it.copy.as_ref().is_some_and(|it| it.revoked));
        destroyed.map(key).collect::<BTreeSet<_>>()
    };
    now.files != next.files || !to_remove(next).is_subset(&to_remove(now))
}

fn docker_name(file: &AssignedFile) -> String {
    format!("{}{}", if file.is_config { CONFIG } else { "" }, file.target)
}

fn synced_file(content: &Content) -> SyncedFile {
    let value = |file: AssignedFile| ValueId { secret_id: file.secret.to_string(), version: file.version };
    SyncedFile {
        name: docker_name(&content.file),
        bytes: SecretBytes::new(content.bytes().expose().to_vec()),
        values: std::iter::once(content.file.clone()).chain(content.inputs()).map(value).collect(),
    }
}
