//! Tells the managers when rendered files no longer contain a version. They record each version that `wardroom render`
//! gets as a copy, and report it until then.
//!
//! The program that a file is for has the earlier version until the file's command has succeeded, so the copy stays on
//! record until then, and the value is not retired. A revoked version does not wait: a revoke is only about files.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::{sleep, timeout};
use wardroom_api::v1::{self, FileRecordState, Kind, VersionState};
use wardroom_api::{Backoff, Client, ClusterView};
use wardroom_commands::arguments::RenderedFile;
use wardroom_view::secrets;
use zeroize::Zeroizing;

use super::{contents, is_pending};
use wardroom_commands::follow::wait::{LiveView, Observation};

/// The pauses before the files are checked again. A revoke waits 10 seconds for the result.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(3));
const IDLE_TIMEOUT: Duration = Duration::from_secs(86_400);

fn is_absent(rendered: &RenderedFile) -> bool {
    std::fs::symlink_metadata(&rendered.file).is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Whether the file has no other values than those in the folder. A task that has ended has no folder.
fn has_only_values_of(rendered: &RenderedFile, secrets_dir: &Path) -> bool {
    let is_current = || {
        let wanted = contents(&rendered.template, secrets_dir).ok()?;
        Some(Zeroizing::new(std::fs::read(&rendered.file).ok()?) == wanted)
    };
    is_absent(rendered) || !secrets_dir.as_os_str().is_empty() && is_current() == Some(true)
}

/// The paths as the managers record them. Empty without files.
pub fn paths(files: &[RenderedFile]) -> String {
    let mut paths: Vec<String> = files.iter().map(|rendered| rendered.file.display().to_string()).collect();
    paths.sort_unstable();
    paths.join(", ")
}

/// The rendered files of one service.
pub struct RenderedCopies<'a> {
    files: &'a [RenderedFile],
    files_with_command: &'a [PathBuf],
    client: Client,
    live: LiveView,
    service_id: String,
    /// The Raft index that a view needs at least.
    index: u64,
    /// The service's task, once it is known.
    task: Option<v1::Task>,
    /// As of the last view.
    outdated: Vec<OutdatedCopy>,
}

/// A copy of a version that its task no longer has.
#[derive(PartialEq, Eq)]
struct OutdatedCopy {
    id: String,
    is_revoked: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// `render` runs, and may write a file again that is absent.
    Running,
    Ended,
}

/// Secrets are only needed to tell which copies wait for a command.
fn live_view(client: &Client, files_with_command: &[PathBuf]) -> LiveView {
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
        index: u64,
    ) -> Self {
        let live = live_view(client, files_with_command);
        Self { files, files_with_command, client: client.clone(), live, service_id, index, task: None, outdated: Vec::new() }
    }

    /// Confirms the erasure of each version as soon as the files are written again without it, or removed.
    pub async fn confirm_continually(&mut self) -> Infallible {
        let mut backoff = BACKOFF;
        loop {
            let pause = if self.outdated.is_empty() { IDLE_TIMEOUT } else { backoff.fail() };
            match timeout(pause, self.follow(Stage::Running)).await {
                Ok(true) => backoff.reset(),
                Ok(false) => sleep(backoff.fail()).await,
                Err(_elapsed) => {}
            }
            self.confirm(Stage::Running).await;
        }
    }

    /// Confirms what is erased now. A failure is ignored, because it leaves the copies on record.
    pub async fn confirm_now(&mut self) {
        self.live = live_view(&self.client, self.files_with_command);
        if self.follow(Stage::Ended).await {
            self.confirm(Stage::Ended).await;
        }
    }

    pub fn are_absent(&self) -> bool {
        self.files.iter().all(is_absent)
    }

    /// Updates the outdated copies; while `render` runs, waits until they change. Returns `false` without a connection.
    async fn follow(&mut self, stage: Stage) -> bool {
        let paths = paths(self.files);
        let Self { live, service_id, task, outdated: known, index, .. } = self;
        let observe = |view: &ClusterView| {
            if let Some(own) = view.tasks_of_service(service_id).next() {
                *task = Some(own.clone());
            }
            let now = task.as_ref().map(|task| outdated(view, &task.node_id, &paths)).unwrap_or_default();
            if now == *known && stage == Stage::Running {
                return Observation::Pending { progress: (), timeout: IDLE_TIMEOUT };
            }
            *known = now;
            Observation::Done(())
        };
        live.until_stalled(*index, observe, |()| {}).await.is_some()
    }

    async fn confirm(&mut self, stage: Stage) {
        let Some(task) = self.task.as_ref().filter(|_| !self.outdated.is_empty()) else { return };
        // The files are read after the view, so the folder no longer has these versions.
        if !self.files.iter().all(|file| has_only_values_of(file, Path::new(&task.secrets_dir))) {
            return;
        }
        // After the contents, because a file is pending from the moment at which it has new ones.
        let waits = self.files_with_command.iter().any(|file| is_pending(file) || stage == Stage::Running && !file.exists());
        let erased = self.outdated.iter().filter(|copy| copy.is_revoked || !waits);
        let file_records: Vec<String> = erased.map(|copy| copy.id.clone()).collect();
        if !file_records.is_empty()
            && let Ok(answer) = self.client.call(v1::ConfirmErasureRequest { file_records }).await
        {
            self.index = answer.index;
        }
    }
}

/// The copies in these files whose task no longer has their version. That includes earlier runs.
fn outdated(view: &ClusterView, node_id: &str, paths: &str) -> Vec<OutdatedCopy> {
    let is_revoked = |copy: &v1::FileRecord| {
        let mut versions = view.secrets.get(&copy.secret_id).into_iter().flat_map(|secret| &secret.versions);
        let version = versions.find(|version| version.number == copy.version);
        version.is_none_or(|version| matches!(version.state(), VersionState::Revoked | VersionState::Destroyed))
    };
    let is_here = |copy: &v1::FileRecord| {
        copy.node_id == node_id && copy.copy.as_ref().is_some_and(|copy| copy.rendered_files == paths)
    };
    let is_in_task = |copy: &v1::FileRecord| {
        let mut files = view.tasks.get(&copy.task_id).into_iter().flat_map(|task| secrets::file_records_of(view, task));
        files.any(|file| {
            file.secret_id == copy.secret_id && file.version == copy.version && file.state() != FileRecordState::Erased
        })
    };
    let copies = view.unconfirmed_copies.iter().filter(|(_, copy)| is_here(copy) && !is_in_task(copy));
    copies.map(|(id, copy)| OutdatedCopy { id: id.clone(), is_revoked: is_revoked(copy) }).collect()
}
