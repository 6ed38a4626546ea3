//! Tells the managers when rendered files no longer contain a version of a secret. The managers record each version
//! that `wardroom render` receives as an unconfirmed copy, and keep reporting that copy until its erasure is confirmed.
//!
//! An output file can have a command, for example one that reloads a server. Until that command succeeds, the server
//! still uses the previous version. We therefore confirm the erasure only after the command, so that the old credential
//! is not retired while it is in use. A revoked version is confirmed without waiting for the command, because a revoke
//! only asks that the value be gone from the files.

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

/// The pauses between checks whether the output files still contain an old value. They are short, because a revoke
/// waits only 10 seconds for us to confirm that the value is gone.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(3));
/// How long to wait for a change in the cluster while the output files have no old version whose erasure we must
/// report.
const IDLE_TIMEOUT: Duration = Duration::from_hours(24);

fn is_absent(rendered: &RenderedFile) -> bool {
    std::fs::symlink_metadata(&rendered.file).is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Whether we can be sure that the output file contains no old secret value. That is the case if the file does not
/// exist, or if rendering its template with the current secrets gives exactly the same contents.
fn has_no_outdated_values(rendered: &RenderedFile, secrets_dir: &Path) -> bool {
    if is_absent(rendered) {
        return true;
    }
    // The path is empty once the task has ended. Without the secrets we cannot render the template for comparison, so
    // assume that the file has old values.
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

/// Tracks which secret versions `wardroom render` has written to its output files, and tells the managers when a
/// version is gone from them.
pub struct RenderedCopies<'a> {
    files: &'a [RenderedFile],
    files_with_command: &'a [PathBuf],
    client: Client,
    live_view: LiveView,
    service_id: String,
    /// The Raft index of the last change that this process has made. Older views of the cluster are ignored.
    min_index: u64,
    /// The task that holds the secret files for this `render`, or `None` until the cluster has reported it.
    task: Option<v1::Task>,
    /// The old versions that the managers still believe to be in the output files, as of the latest view.
    outdated: Vec<OutdatedCopy>,
}

/// A secret version whose file the worker no longer provides, but that the managers still believe to be in the output
/// files of `render`. `id` identifies the managers' record of it.
#[derive(PartialEq, Eq)]
struct OutdatedCopy {
    id: String,
    is_revoked: bool,
}

/// Whether the `render` process is still running.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RenderState {
    /// `render` is running, so a file that is absent may still be written.
    Running,
    Ended,
}

/// Subscribes to changes of the cluster's tasks and file records.
///
/// If an output file has a command, this subscribes to secrets as well. We then need to know which versions are
/// revoked, because their erasure is confirmed without waiting for the command.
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

    /// Keeps checking the output files, and tells the managers as soon as an old version is gone from them. Never
    /// returns.
    pub async fn keep_confirming_erasures(&mut self) -> Infallible {
        let mut backoff = BACKOFF;
        loop {
            // While copies are outdated, the files must be checked again even if nothing changes in the cluster.
            // `record_failure` returns a longer pause each time.
            let pause = if self.outdated.is_empty() { IDLE_TIMEOUT } else { backoff.record_failure() };
            match timeout(pause, self.update_outdated(RenderState::Running)).await {
                // The list of outdated copies has changed.
                Ok(true) => backoff.reset(),
                // The connection is probably lost, so pause before trying again.
                Ok(false) => sleep(backoff.record_failure()).await,
                Err(_elapsed) => {}
            }
            self.confirm_erased(RenderState::Running).await;
        }
    }

    /// Tells the managers which old versions are gone from the output files, after `render` has exited. Errors are
    /// ignored, which is safe because the managers then keep reporting those versions as copies.
    pub async fn confirm_erasures_after_exit(&mut self) {
        // A new subscription starts with the current state, whereas the existing one may have unread changes.
        self.live_view = watch_cluster(&self.client, self.files_with_command);
        let is_updated = self.update_outdated(RenderState::Ended).await;
        if is_updated {
            self.confirm_erased(RenderState::Ended).await;
        }
    }

    /// Whether none of the rendered files exists.
    pub fn are_output_files_absent(&self) -> bool {
        self.files.iter().all(is_absent)
    }

    /// Asks the cluster which old secret versions the managers believe to be in the output files, and stores them in
    /// `self.outdated`. While `render` is running, waits until that list changes. Returns `false` if the connection is
    /// lost or the wait times out.
    async fn update_outdated(&mut self, render_state: RenderState) -> bool {
        let paths = recorded_paths(self.files);
        let observe = |view: &ClusterView| {
            if let Some(task) = view.tasks_of_service(&self.service_id).next() {
                self.task = Some(task.clone());
            }
            let outdated = match &self.task {
                Some(task) => find_outdated_copies(view, &task.node_id, &paths),
                None => Vec::new(),
            };
            if outdated == self.outdated && render_state == RenderState::Running {
                return Observation::Pending { progress: (), timeout: IDLE_TIMEOUT };
            }
            self.outdated = outdated;
            Observation::Done(())
        };
        // Call `observe` on each new view until it returns `Done`. There is no progress to show in the meantime.
        self.live_view.until_stalled(self.min_index, observe).await.is_some()
    }

    /// Confirms the erasure of the outdated copies to the managers, provided that no file still contains an old value.
    ///
    /// Until an output file's command has succeeded, a server may still use the old version. Only revoked versions are
    /// confirmed during that time, because a revoke only asks that the value be gone from the files.
    async fn confirm_erased(&mut self, render_state: RenderState) {
        let Some(task) = &self.task else { return };
        if self.outdated.is_empty() {
            return;
        }
        // `outdated` was computed before this check, so the worker has already removed those versions from the secrets
        // directory. An output file that matches the directory now cannot contain them.
        if !self.files.iter().all(|file| has_no_outdated_values(file, Path::new(&task.secrets_dir))) {
            return;
        }

        // Look for pending commands only after checking the contents. Otherwise `render` could rewrite a file between
        // the two checks, and we would confirm the erasure before that file's command has run.
        let is_command_pending = self.is_any_command_pending(render_state);
        let erased_copies = self.outdated.iter().filter(|copy| copy.is_revoked || !is_command_pending);
        let file_records: Vec<String> = erased_copies.map(|copy| copy.id.clone()).collect();
        if !file_records.is_empty()
            && let Ok(response) = self.client.call(v1::ConfirmErasureRequest { file_records }).await
        {
            self.min_index = response.index;
        }
    }

    /// Whether any output file's command, such as a server reload, still has to succeed. While `render` runs, a file
    /// that does not exist yet counts, because its command will run once it is written.
    fn is_any_command_pending(&self, render_state: RenderState) -> bool {
        self.files_with_command
            .iter()
            .any(|file| has_pending_command(file) || (render_state == RenderState::Running && !file.exists()))
    }
}

/// Returns the old secret versions that the managers still believe to be in the output files `paths` on this node.
///
/// A version is old once the task that received it no longer has it. Versions that earlier runs of `render` wrote to
/// the same paths are included.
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

/// `copy` records that a task received a secret version for rendering. Returns whether that task still has the version
/// among its secret files.
fn task_still_has_version(view: &ClusterView, copy: &v1::FileRecord) -> bool {
    let Some(task) = view.tasks.get(&copy.task_id) else { return false };
    secrets::file_records_of_task(view, task).any(|file| {
        file.secret_id == copy.secret_id && file.version == copy.version && file.state() != FileRecordState::Erased
    })
}

/// Whether the secret version that the record `copy` names is revoked or destroyed. A version that is not in the view
/// counts as revoked.
fn is_version_revoked(view: &ClusterView, copy: &v1::FileRecord) -> bool {
    let Some(secret) = view.secrets.get(&copy.secret_id) else { return true };
    let Some(version) = secret.versions.iter().find(|version| version.number == copy.version) else { return true };
    matches!(version.state(), VersionState::Revoked | VersionState::Destroyed)
}
