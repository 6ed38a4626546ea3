//! Tells the managers when rendered files no longer contain a version. They record each version that `wardroom render`
//! gets as a copy, and report it until then.

use std::convert::Infallible;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use wardroom_api::v1::{self, HoldingState, Kind};
use wardroom_api::{Backoff, Client, ClusterView};
use wardroom_commands::arguments::RenderedFile;
use wardroom_view::secrets;
use zeroize::Zeroizing;

use super::render;
use wardroom_commands::follow::wait::{LiveView, Observation};

const WATCHED: &[Kind] = &[Kind::Task, Kind::Holding];
/// The pauses before the files are checked again. A revoke waits 10 seconds for the result.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(3));
const IDLE_TIMEOUT: Duration = Duration::from_secs(86_400);

fn is_absent(rendered: &RenderedFile) -> bool {
    std::fs::symlink_metadata(&rendered.file).is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// Whether the file has no other values than those in the folder. A task that has ended has no folder.
fn has_only_values_of(rendered: &RenderedFile, secrets_dir: &Path) -> bool {
    let is_current = || {
        let wanted = render::contents(&rendered.template, secrets_dir).ok()?;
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
    client: Client,
    live: LiveView,
    service_id: String,
    /// The Raft index that a view needs at least.
    index: u64,
    /// The service's task, once it is known.
    task: Option<v1::Task>,
}

impl<'a> RenderedCopies<'a> {
    pub fn new(files: &'a [RenderedFile], client: &Client, service_id: String, index: u64) -> Self {
        Self { files, client: client.clone(), live: LiveView::new(client, WATCHED), service_id, index, task: None }
    }

    /// Confirms the erasure of each version as soon as the files are written again without it, or removed.
    pub async fn confirm_continually(&mut self) -> Infallible {
        let mut backoff = BACKOFF;
        loop {
            if self.confirm(true).await {
                backoff.reset();
            } else {
                tokio::time::sleep(backoff.fail()).await;
            }
        }
    }

    /// Confirms what is erased now. A failure is ignored, because it leaves the copies on record.
    pub async fn confirm_now(&mut self) {
        self.live = LiveView::new(&self.client, WATCHED);
        self.confirm(false).await;
    }

    pub fn are_absent(&self) -> bool {
        self.files.iter().all(is_absent)
    }

    /// Returns whether it has confirmed an erasure. `waits` waits for a version that the task has lost.
    async fn confirm(&mut self, waits: bool) -> bool {
        let paths = paths(self.files);
        let Self { live, service_id, task, .. } = self;
        let observe = |view: &ClusterView| {
            if let Some(own) = view.tasks_of_service(service_id).next() {
                *task = Some(own.clone());
            }
            let outdated = task.as_ref().map(|task| outdated(view, &task.node_id, &paths)).unwrap_or_default();
            if outdated.is_empty() && waits {
                Observation::Pending { progress: (), timeout: IDLE_TIMEOUT }
            } else {
                Observation::Done(outdated)
            }
        };
        let holdings = live.until_stalled(self.index, observe, |()| {}).await.unwrap_or_default();
        let Some(task) = self.task.as_ref().filter(|_| !holdings.is_empty()) else {
            return false;
        };
        // The files are read after the view, so the folder no longer has these versions.
        if !self.files.iter().all(|file| has_only_values_of(file, Path::new(&task.secrets_dir))) {
            return false;
        }
        let Ok(answer) = self.client.call(v1::ConfirmErasureRequest { holdings }).await else { return false };
        self.index = answer.index;
        true
    }
}

/// The ids of the copies in these files whose task no longer has their version. That includes earlier runs.
fn outdated(view: &ClusterView, node_id: &str, paths: &str) -> Vec<String> {
    let is_here = |copy: &v1::Holding| {
        copy.node_id == node_id && copy.copy.as_ref().is_some_and(|copy| copy.rendered_files == paths)
    };
    let is_in_task = |copy: &v1::Holding| {
        let mut files = view.tasks.get(&copy.task_id).into_iter().flat_map(|task| secrets::holdings_of(view, task));
        files.any(|file| {
            file.secret_id == copy.secret_id && file.version == copy.version && file.state() != HoldingState::Erased
        })
    };
    let copies = view.open_copies.iter().filter(|(_, copy)| is_here(copy) && !is_in_task(copy));
    copies.map(|(id, _)| id.clone()).collect()
}
