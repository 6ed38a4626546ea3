//! Runs a task of the swarm executor. It has files like any task, and passes their contents on to a Docker Swarm.
//!
//! The task reports that it is syncing from before it sends the receipts of new files until the Swarm's tasks run with
//! them. Once it has read the Swarm's state, it also lists the secrets that are still syncing, so that the leader can
//! finish the rotations of the others. A file that the Swarm does not accept gets a failed receipt, which rolls its
//! rotation back. When the task ends, nothing changes in the Swarm. The task is never adopted.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use wardroom_api::TaskActivity;
use wardroom_api::v1::{SwarmProgress, SwarmReport, TaskReport, TaskState};
use wardroom_docker::CONFIG_PREFIX;
use wardroom_docker::sync::{SwarmSync, SyncStatus, SyncedFile, ValueId};
use wardroom_keys::SecretBytes;

use super::contents::Content;
use super::context::TaskContext;
use super::file_keeper::{Attempt, FileKeeper, PublishOutcome};
use super::{TaskEnd, sleep_until_due, task_report};
use crate::assignments::{AssignedFile, AssignedTask};
use crate::executor::{Executor, Job};

/// The pause before the task tries again to write files that it could not write.
const RETRY_DELAY: Duration = Duration::from_secs(10);

pub(super) struct SwarmTask<'a> {
    context: &'a TaskContext,
    files: &'a mut FileKeeper,
}

impl<'a> SwarmTask<'a> {
    pub(super) fn new(context: &'a TaskContext, files: &'a mut FileKeeper) -> Self {
        Self { context, files }
    }

    /// Keeps the Swarm in sync until the task ends. Returns an error if the task is rejected before anything was
    /// written to the Swarm.
    pub(super) async fn run(mut self, executor: &dyn Executor, job: &Job) -> Result<TaskEnd, TaskEnd> {
        let mut swarm =
            self.files.await_while_erasing_revoked(executor.connect_swarm(job)).await.map_err(TaskEnd::rejected)?;
        self.files.await_while_erasing_revoked(swarm.check()).await.map_err(TaskEnd::rejected)?;
        // Keep going even if the task's files cannot be written. The task may still have to remove a revoked secret
        // from the Swarm.
        while let Some(assignment) = self.files.current_assignment() {
            if let Some(end) = self.sync(executor, &mut swarm, &assignment).await {
                return Ok(end);
            }
        }
        Ok(TaskEnd::shutdown())
    }

    /// Writes the files of `assignment` on this node, and keeps their copies in the Docker Swarm up to date. Returns
    /// how the task ends if syncing cannot continue, or `None` if the caller must start over with the latest
    /// assignment.
    async fn sync(
        &mut self,
        executor: &dyn Executor,
        swarm: &mut SwarmSync,
        assignment: &AssignedTask,
    ) -> Option<TaskEnd> {
        // Report "syncing" before the receipts of the files, or the leader would take the sync for finished.
        let initial_status = SyncStatus::default();
        self.report_status(&initial_status, &[], None);
        // Publish the files even if they are unchanged. One may have been reported as failed earlier, and this reports
        // it as present again.
        let publish_error = match self.files.publish(executor, &assignment.files, Attempt::First) {
            PublishOutcome::Done { .. } => None,
            PublishOutcome::Superseded => return None,
            PublishOutcome::Failed(error) => Some(error.to_string()),
        };
        self.files.send_remaining_receipts();
        let retry_at = publish_error.is_some().then(|| Instant::now() + RETRY_DELAY);

        // After a failure, sync no files. The sync still runs, because it may have to remove revoked values.
        let contents = match self.files.sets().contents(&assignment.files, &self.context.shared) {
            Ok(contents) if publish_error.is_none() => contents.files,
            _ => Vec::new(),
        };
        let synced_files: Vec<SyncedFile> = contents.iter().map(to_synced_file).collect();
        let (status_sender, mut statuses) = watch::channel(initial_status);
        let mut syncing = std::pin::pin!(swarm.run(&synced_files, &assignment.swarm_values, &status_sender));
        let mut refused_names = BTreeSet::new();
        loop {
            tokio::select! {
                biased;
                () = self.files.wait_for_order() => {
                    let next_assignment = self.files.current_assignment()?;
                    if has_new_work(assignment, &next_assignment) {
                        return None;
                    }
                    self.files.send_remaining_receipts();
                }
                Ok(()) = statuses.changed() => {
                    let status = statuses.borrow_and_update().clone();
                    if refused_names.iter().any(|name| !status.failures.contains_key(name)) {
                        // The Swarm had refused a file, and now no longer does. Start over, which reports the file as
                        // present again.
                        return None;
                    }
                    // Report refused files before the status. Otherwise the leader could see that the sync has
                    // finished, and count those files as accepted.
                    self.report_new_refusals(&contents, &status, &mut refused_names);
                    self.report_status(&status, &assignment.files, publish_error.as_deref());
                }
                () = sleep_until_due(retry_at) => return None,
                error = &mut syncing => return Some(TaskEnd { error: error.to_string(), ..TaskEnd::shutdown() }),
            }
        }
    }

    /// Reports each file that the Swarm has refused as failed, along with the secrets in it if it is a template.
    /// `refused_names` holds the Docker names of the files reported so far, so that each is reported only once.
    fn report_new_refusals(&mut self, contents: &[Content], status: &SyncStatus, refused_names: &mut BTreeSet<String>) {
        for content in contents {
            let name = docker_name(&content.file);
            let Some(reason) = status.failures.get(&name) else { continue };
            let is_new = refused_names.insert(name);
            if is_new {
                let mut files: Vec<_> =
                    content.inputs().iter().map(|input| input.inserted_into(&content.file)).collect();
                files.push(content.file.clone());
                self.files.report_failure(&files, reason, Attempt::First);
            }
        }
    }

    /// Reports how far the syncing has come. `publish_error` says why the task's own files could not be written.
    fn report_status(&self, status: &SyncStatus, files: &[AssignedFile], publish_error: Option<&str>) {
        let mut errors = vec![publish_error.unwrap_or_default().to_owned()];
        errors.extend(status.errors.iter().cloned());
        errors.extend(self.files.sets().withheld().iter().map(ToString::to_string));
        errors.extend(status.failures.values().cloned());
        errors.retain(|error| !error.is_empty());

        let has_read_swarm = status.report.is_some();
        let message = if !has_read_swarm || !status.syncing.is_empty() {
            syncing_message(status, files)
        } else if status.removes_revoked_value {
            "removing a revoked value".to_owned()
        } else if errors.is_empty() {
            "in sync".to_owned()
        } else {
            "not in sync".to_owned()
        };
        let report = task_report(&self.context.task.id, TaskState::Running, &message);
        self.context.send_report(TaskReport { error: errors.join("; "), swarm: swarm_report(status), ..report });
    }
}

/// The state of the Swarm with the progress of each secret, or `None` if the Swarm has not been read yet.
fn swarm_report(status: &SyncStatus) -> Option<SwarmReport> {
    let report = status.report.clone()?;
    let syncing = status.syncing.iter().map(|(secret_id, progress)| SwarmProgress {
        secret_id: secret_id.clone(),
        text: progress.text.clone(),
        needs_operator: progress.needs_operator,
    });
    Some(SwarmReport { syncing: syncing.collect(), ..report })
}

/// The status message of a task that is copying secrets into a Docker Swarm. It names the first of the `files` for
/// which `status` gives a reason for the delay, and that reason.
fn syncing_message(status: &SyncStatus, files: &[AssignedFile]) -> String {
    for file in files {
        if let Some(progress) = status.syncing.get(&file.secret.to_string())
            && !progress.text.is_empty()
        {
            let waits_for = format!("{}: {}", file.target, progress.text);
            return TaskActivity::Syncing { waits_for: &waits_for }.to_string();
        }
    }
    TaskActivity::Syncing { waits_for: "" }.to_string()
}

/// Whether the sync must start over for the `next` assignment: its files differ, or it has more secrets to remove from
/// the Swarm. Any other change in `swarm_values` is just the managers repeating what this task reported.
fn has_new_work(current: &AssignedTask, next: &AssignedTask) -> bool {
    current.files != next.files || !values_to_remove(next).is_subset(&values_to_remove(current))
}

/// A destroyed version that must be removed from the Swarm.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ValueToRemove<'a> {
    secret_id: &'a str,
    version: u32,
    is_revoked: bool,
}

/// The versions that may still be in the Swarm although the managers have destroyed them.
fn values_to_remove(task: &AssignedTask) -> BTreeSet<ValueToRemove<'_>> {
    let destroyed_values = task.swarm_values.iter().filter(|value| value.destroyed);
    destroyed_values
        .map(|value| ValueToRemove {
            secret_id: &value.secret_id,
            version: value.version,
            is_revoked: value.copy.as_ref().is_some_and(|copy| copy.revoked),
        })
        .collect()
}

/// The name under which a file is synced: its target, with a prefix if it is a config.
fn docker_name(file: &AssignedFile) -> String {
    let prefix = if file.is_config { CONFIG_PREFIX } else { "" };
    format!("{prefix}{}", file.target)
}

fn to_synced_file(content: &Content) -> SyncedFile {
    let sources = std::iter::once(content.file.clone()).chain(content.inputs());
    SyncedFile {
        name: docker_name(&content.file),
        bytes: SecretBytes::new(content.bytes().expose().to_vec()),
        values: sources.map(|file| ValueId { secret_id: file.secret.to_string(), version: file.version }).collect(),
    }
}
