//! Watches the secret files of a run for new versions. The worker replaces all files at once by changing one link in
//! their directory, and inotify reports that change.

use std::mem::MaybeUninit;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fd::OwnedFd;
use rustix::fs::inotify::{CreateFlags, Reader, WatchFlags, add_watch, init};
use rustix::io::Errno;
use tokio::io::unix::AsyncFd;
use tokio::time::{Instant, sleep_until};
use wardroom_report::Report;

/// The symlink in the secrets directory that points to the current set of files. The worker replaces this link to
/// switch all files at once.
const DATA_LINK: &str = "..data";
/// How long to wait after a change before reporting it. Secrets that rotate together arrive shortly after each other,
/// and this pause lets the program restart once for all of them.
const DEBOUNCE: Duration = Duration::from_secs(1);

/// Identifies one set of secret files by the target of the `..data` link. Empty if that link does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSet(pub String);

/// Reports when the worker replaces the secret files in a directory.
pub struct SecretWatcher {
    inotify: AsyncFd<OwnedFd>,
    dir: PathBuf,
    last_seen: FileSet,
    /// The time at which to report a change that was already noticed, once `DEBOUNCE` has passed.
    report_at: Option<Instant>,
}

impl SecretWatcher {
    pub fn watch(dir: &Path) -> Result<Self, Report> {
        let inotify = open_inotify([dir], WatchFlags::CREATE | WatchFlags::MOVED_TO).map_err(|error| {
            Report::failure(format!("cannot watch the secrets for changes: {error}"))
                .hint("run the command without --on-change, or raise fs.inotify.max_user_instances")
        })?;
        Ok(Self { inotify, last_seen: current_file_set(dir), dir: dir.to_owned(), report_at: None })
    }

    /// Marks the current files as seen, so that they are not reported as a change.
    pub fn mark_seen(&mut self) {
        self.last_seen = current_file_set(&self.dir);
        self.report_at = None;
    }

    /// Returns the set of files that was last reported or marked as seen.
    pub fn last_seen(&self) -> FileSet {
        self.last_seen.clone()
    }

    /// Whether there is a change that was not reported yet.
    pub fn is_pending(&self) -> bool {
        let current = current_file_set(&self.dir);
        !current.0.is_empty() && current != self.last_seen
    }

    /// Waits for the next change. This method is cancel safe: a change is not lost if the future is dropped.
    pub async fn next(&mut self) {
        while !self.is_pending() {
            next_events(&self.inotify).await;
        }

        // Pause so that changes in quick succession count as one. The deadline is stored to survive a cancellation.
        let report_at = *self.report_at.get_or_insert_with(|| Instant::now() + DEBOUNCE);
        sleep_until(report_at).await;
        self.mark_seen();
    }
}

/// Waits until one of the files is gone, or forever if they cannot be watched.
pub async fn until_deleted(files: &[PathBuf]) {
    let dirs = files.iter().filter_map(|file| file.parent());
    let Ok(inotify) = open_inotify(dirs, WatchFlags::DELETE | WatchFlags::MOVED_FROM) else {
        return std::future::pending().await;
    };
    while files.iter().all(|file| file.exists()) {
        next_events(&inotify).await;
    }
}

/// Waits for events, and discards them. They only serve to wake the caller, which then looks at the files.
async fn next_events(inotify: &AsyncFd<OwnedFd>) {
    let Ok(mut readiness) = inotify.readable().await else {
        // No further change can be noticed, so wait forever.
        return std::future::pending().await;
    };
    let mut buffer = [MaybeUninit::uninit(); 4096];
    let mut events = Reader::new(inotify.get_ref(), &mut buffer);
    while !matches!(events.next(), Err(Errno::AGAIN)) {}
    readiness.clear_ready();
}

/// Returns an inotify descriptor that becomes readable after one of the `events` in any of the directories.
#[expect(
    deprecated,
    reason = "its successor is unsafe; what is deprecated concerns types that close early, an OwnedFd does not"
)]
fn open_inotify<'a>(dirs: impl IntoIterator<Item = &'a Path>, events: WatchFlags) -> std::io::Result<AsyncFd<OwnedFd>> {
    let inotify = init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
    for dir in dirs {
        add_watch(&inotify, dir, events)?;
    }
    AsyncFd::new(inotify)
}

pub fn current_file_set(dir: &Path) -> FileSet {
    let link_target = std::fs::read_link(dir.join(DATA_LINK)).unwrap_or_default();
    FileSet(link_target.display().to_string())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_set_of_files_is_reported_once() {
        let dir = tempfile::tempdir().unwrap();
        symlink("..one", dir.path().join(DATA_LINK)).unwrap();
        let mut changes = SecretWatcher::watch(dir.path()).unwrap();
        for set in ["..two", "..three"] {
            symlink(set, dir.path().join("..new")).unwrap();
            std::fs::rename(dir.path().join("..new"), dir.path().join(DATA_LINK)).unwrap();
        }
        changes.next().await;
        let more = tokio::time::timeout(Duration::from_secs(60), changes.next()).await;
        assert!(more.is_err(), "nothing has changed since");
        symlink("..four", dir.path().join("..new")).unwrap();
        std::fs::rename(dir.path().join("..new"), dir.path().join(DATA_LINK)).unwrap();
        changes.mark_seen();
        let more = tokio::time::timeout(Duration::from_secs(60), changes.next()).await;
        assert!(more.is_err(), "the program started with these files");
    }
}
