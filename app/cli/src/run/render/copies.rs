//! Tells the managers when rendered files no longer contain a version of a secret. The managers record each version
//! that `wardroom render` receives as an unconfirmed copy, and keep reporting that copy until its erasure is confirmed.
//!
//! If a file has a command, such as one that reloads a server, the server uses the previous version until that command
//! has succeeded. The confirmation waits for the command, so that the previous value is not retired too early. The
//! confirmation of a revoked version does not wait, because a revoke only concerns files.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{sleep, timeout};
use wardroom_api::v1::{self, FileRecordState, Kind, VersionState};
use wardroom_api::{Backoff, Client, ClusterView};
use wardroom_commands::arguments::RenderedFile;
use wardroom_commands::follow::wait::{LiveView, Observation};
use wardroom_view::secrets;
use zeroize::Zeroizing;

use super::{expand_template_file, has_pending_command};

/// The pauses between checks of the files. They are short, because a revoke waits only 10 seconds for the confirmation.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(3));
/// How long to wait for a change in the cluster while there is nothing to confirm.
const IDLE_TIMEOUT: Duration = Duration::from_secs(86_400);

fn is_absent(rendered: &RenderedFile) -> bool {
    std::fs::symlink_metadata(&rendered.file).is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Whether the rendered file is certain to contain no outdated value: either it does not exist, or it equals the result
/// of its template with the secrets that are now in `secrets_dir`.
fn has_no_outdated_values(rendered: &RenderedFile, secrets_dir: &Path) -> bool {
    if is_absent(rendered) {
        return true;
    }
    // A task that has ended has no directory, so there is nothing to compare the file with.
    if secrets_dir.as_os_str().is_empty() {
        return false;
    }
    let Ok(expected) = expand_template_file(&rendered.template, secrets_dir) else { return false };
    let Ok(actual) = std::fs::read(&rendered.file).map(Zeroizing::new) else { return false };
    actual == expected
}

/// Returns the paths of the files in the form in which the managers record them: sorted, and separated by commas.
pub fn recorded_paths(files: &[RenderedFile]) -> String {
    let mut paths: Vec<String> = files.iter().map(|rendered| rendered.file.display().to_string()).collect();
    paths.sort_unstable();
    paths.join(", ")
}

/// Tracks the copies of secret values in the files of one `wardroom render`, and confirms their erasure.
pub struct RenderedCopies<'a> {
    files: &'a [RenderedFile],
    files_with_command: &'a [PathBuf],
    client: Client,
    live_view: LiveView,
    service_id: String,
    /// The Raft index of the last change that this process has made. Older views of the cluster are ignored.
    min_index: u64,
    /// The task of the temporary service, once it has appeared in a view.
    task: Option<v1::Task>,
    /// The outdated copies according to the latest view.
    outdated: Vec<OutdatedCopy>,
}

/// The managers' record of a rendered version that is no longer among the task's secret files.
#[derive(PartialEq, Eq)]
struct OutdatedCopy {
    id: String,
    is_revoked: bool,
}

/// Whether the `render` process is still running.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// `render` is running, so a file that is absent may still be written.
    Running,
    Ended,
}

/// Starts to watch the cluster. Secrets are watched only if a file has a command, because only then does it matter
/// whether a version is revoked.
fn watch_cluster(client: &Client, files_with_command: &[PathBuf]) -> LiveView {
    if files_with_command.is_empty() {
        LiveView::new(client, &[Kind::Task, Kind::FileRecord])
    } else {
        LiveView::new(client, &[Kind::Task, Kind::FileRecord, Kind::Secret])
    }
}

impl<'a> RenderedCopies<'a> {
    pub fn new(
        files: &'a [RenderedFile],
        files_with_command: &'a [PathBuf],
        client: &Client,
        service_id: String,
        min_index: u64,
    ) -> Self {
        Self {
            files,
            files_with_command,
            live_view: watch_cluster(client, files_with_command),
            client: client.clone(),
            service_id,
            min_index,
            task: None,
            outdated: Vec::new(),
        }
    }

    /// Confirms the erasure of each version as soon as the files are rewritten without it, or removed. Never returns.
    pub async fn confirm_continually(&mut self) -> Infallible {
        let mut backoff = BACKOFF;
        loop {
            // While copies are outdated, the files must be checked again even if nothing changes in the cluster.
            let pause = if self.outdated.is_empty() { IDLE_TIMEOUT } else { backoff.record_failure() };
            if let Ok(is_connected) = timeout(pause, self.update_outdated(Stage::Running)).await {
                if is_connected {
                    backoff.reset();
                } else {
                    sleep(backoff.record_failure()).await;
                }
            }
            self.confirm_erased(Stage::Running).await;
        }
    }

    /// Confirms the erasures once more, after `render` has exited. Errors are ignored, which is safe because the
    /// managers then keep reporting the copies.
    pub async fn confirm_now(&mut self) {
        self.live_view = watch_cluster(&self.client, self.files_with_command);
        let is_connected = self.update_outdated(Stage::Ended).await;
        if is_connected {
            self.confirm_erased(Stage::Ended).await;
        }
    }

    /// Whether none of the rendered files exists.
    pub fn are_absent(&self) -> bool {
        self.files.iter().all(is_absent)
    }

    /// Updates the list of outdated copies from the cluster. While `render` is running, waits until that list changes.
    /// Returns `false` if the connection is lost or the wait times out.
    async fn update_outdated(&mut self, stage: Stage) -> bool {
        let paths = recorded_paths(self.files);
        let observe = |view: &ClusterView| {
            if let Some(task) = view.tasks_of_service(&self.service_id).next() {
                self.task = Some(task.clone());
            }
            let outdated = match &self.task {
                Some(task) => find_outdated_copies(view, &task.node_id, &paths),
                None => Vec::new(),
            };
            if outdated == self.outdated && stage == Stage::Running {
                return Observation::Pending { progress: (), timeout: IDLE_TIMEOUT };
            }
            self.outdated = outdated;
            Observation::Done(())
        };
        self.live_view.until_stalled(self.min_index, observe, |()| {}).await.is_some()
    }

    /// Confirms the erasure of the outdated copies to the managers, provided that no file still contains an old value.
    async fn confirm_erased(&mut self, stage: Stage) {
        let Some(task) = &self.task else { return };
        if self.outdated.is_empty() {
            return;
        }
        // The files are read after the view was taken, so the directory no longer contains the outdated versions.
        if !self.files.iter().all(|file| has_no_outdated_values(file, Path::new(&task.secrets_dir))) {
            return;
        }

        // Check the commands after the contents. In the other order, a file could be rewritten between the two checks,
        // and its pending command would be missed.
        let is_command_pending = self.is_any_command_pending(stage);
        let erased_copies = self.outdated.iter().filter(|copy| copy.is_revoked || !is_command_pending);
        let file_records: Vec<String> = erased_copies.map(|copy| copy.id.clone()).collect();
        if !file_records.is_empty()
            && let Ok(response) = self.client.call(v1::ConfirmErasureRequest { file_records }).await
        {
            self.min_index = response.index;
        }
    }

    /// Whether the command of any file has yet to succeed. That includes a file that `render` has yet to write.
    fn is_any_command_pending(&self, stage: Stage) -> bool {
        self.files_with_command
            .iter()
            .any(|file| has_pending_command(file) || (stage == Stage::Running && !file.exists()))
    }
}

/// Returns the copies in the rendered files at `paths` on this node whose version is no longer among the secret files
/// of their task. That includes the copies from earlier runs of `render`.
fn find_outdated_copies(view: &ClusterView, node_id: &str, paths: &str) -> Vec<OutdatedCopy> {
    let mut outdated = Vec::new();
    for (id, record) in view.unconfirmed_copies.iter() {
        let is_in_these_files =
            record.node_id == node_id && record.copy.as_ref().is_some_and(|copy| copy.rendered_files == paths);
        if is_in_these_files && !task_still_has_version(view, record) {
            outdated.push(OutdatedCopy { id: id.clone(), is_revoked: is_version_revoked(view, record) });
        }
    }
    outdated
}

/// Whether the task that received the copy still has a secret file with the same version.
fn task_still_has_version(view: &ClusterView, copy: &v1::FileRecord) -> bool {
    let Some(task) = view.tasks.get(&copy.task_id) else { return false };
    secrets::file_records_of_task(view, task).any(|file| {
        file.secret_id == copy.secret_id && file.version == copy.version && file.state() != FileRecordState::Erased
    })
}

/// Whether the version in the copy is revoked or destroyed. A version that is not in the view counts as revoked.
fn is_version_revoked(view: &ClusterView, copy: &v1::FileRecord) -> bool {
    let Some(secret) = view.secrets.get(&copy.secret_id) else { return true };
    let Some(version) = secret.versions.iter().find(|version| version.number == copy.version) else { return true };
    matches!(version.state(), VersionState::Revoked | VersionState::Destroyed)
}
