//! Watches the secret files of a run, and reports new versions. The worker replaces all files together by changing one
//! link in their directory. The kernel reports this change.

use std::mem::MaybeUninit;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fd::OwnedFd;
use rustix::fs::inotify::{CreateFlags, Reader, WatchFlags, add_watch, init};
use rustix::io::Errno;
use tokio::io::unix::AsyncFd;
use tokio::time::{Instant, sleep_until};
use wardroom_report::Report;

/// The link whose target identifies the current set of files.
const SET: &str = "..data";
/// Secrets that rotate together change shortly after each other. Changes within this time notify the program only once.
const DEBOUNCE: Duration = Duration::from_secs(1);

/// The name of one set of files. Empty if there is none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSet(pub String);

/// The changes of the files of one run.
pub struct SecretWatcher {
    inotify: AsyncFd<OwnedFd>,
    dir: PathBuf,
    seen: FileSet,
    /// When a change that was noticed is reported.
    due: Option<Instant>,
}

impl SecretWatcher {
    pub fn watch(dir: &Path) -> Result<Self, Report> {
        let failed = |error: std::io::Error| {
            Report::failure(format!("cannot watch the secrets for changes: {error}"))
                .hint("run the command without --on-change, or raise fs.inotify.max_user_instances")
        };
        #[expect(
            deprecated,
            reason = "its successor is unsafe; what is deprecated concerns types that close early, an OwnedFd does not"
        )]
        let watch = || {
            let inotify = init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
            add_watch(&inotify, dir, WatchFlags::CREATE | WatchFlags::MOVED_TO)?;
            AsyncFd::new(inotify)
        };
        Ok(Self { inotify: watch().map_err(failed)?, seen: current_file_set(dir), dir: dir.to_owned(), due: None })
    }

    /// Marks the current files as known, because the program starts with them.
    pub fn mark_seen(&mut self) {
        self.seen = current_file_set(&self.dir);
        self.due = None;
    }

    /// The last set that was marked or reported.
    pub fn seen(&self) -> FileSet {
        self.seen.clone()
    }

    /// Whether there is a change that was not reported yet.
    pub fn is_pending(&self) -> bool {
        let now = current_file_set(&self.dir);
        !now.0.is_empty() && now != self.seen
    }

    /// Waits for the next change. The future can be dropped: the next call reports the change.
    pub async fn next(&mut self) {
        loop {
            if self.is_pending() {
                sleep_until(*self.due.get_or_insert_with(|| Instant::now() + DEBOUNCE)).await;
                return self.mark_seen();
            }
            let Ok(mut ready) = self.inotify.readable().await else {
                return std::future::pending().await;
            };
            let mut buffer = [MaybeUninit::uninit(); 4096];
            let mut events = Reader::new(self.inotify.get_ref(), &mut buffer);
            while !matches!(events.next(), Err(Errno::AGAIN)) {}
            ready.clear_ready();
        }
    }
}

pub fn current_file_set(dir: &Path) -> FileSet {
    FileSet(std::fs::read_link(dir.join(SET)).unwrap_or_default().display().to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::os::unix::fs::symlink;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_new_set_of_files_is_reported_once() {
        let dir = tempfile::tempdir().unwrap();
        symlink("..one", dir.path().join(SET)).unwrap();
        let mut changes = SecretWatcher::watch(dir.path()).unwrap();
        for set in ["..two", "..three"] {
            symlink(set, dir.path().join("..new")).unwrap();
            std::fs::rename(dir.path().join("..new"), dir.path().join(SET)).unwrap();
        }
        changes.next().await;
        let more = tokio::time::timeout(Duration::from_secs(60), changes.next()).await;
        assert!(more.is_err(), "nothing has changed since");
        symlink("..four", dir.path().join("..new")).unwrap();
        std::fs::rename(dir.path().join("..new"), dir.path().join(SET)).unwrap();
        changes.mark_seen();
        let more = tokio::time::timeout(Duration::from_secs(60), changes.next()).await;
        assert!(more.is_err(), "the program started with these files");
    }
}
