//! Watches the secret files of a run, and reports new versions. The worker replaces all files together by changing one
//! link in their directory. The kernel reports this change.

use std::mem::MaybeUninit;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fd::OwnedFd;
use rustix::fs::inotify::{CreateFlags, Reader, WatchFlags, add_watch, init};
use rustix::io::Errno;
use tokio::io::unix::AsyncFd;
use wardroom_commands::arguments::OnChange;
use wardroom_report::Report;

/// The link whose target identifies the current set of files.
const SET: &str = "..data";
/// Secrets that rotate together change shortly after each other. Changes within this time notify the program only once.
const DEBOUNCE: Duration = Duration::from_secs(1);

/// The changes of the files of one run. There are none without `--on-change`.
pub struct SecretWatcher {
    watched: Option<(AsyncFd<OwnedFd>, OnChange)>,
    dir: PathBuf,
    set: Option<PathBuf>,
}

impl SecretWatcher {
    pub fn watch(dir: &Path, on_change: Option<OnChange>) -> Result<Self, Report> {
        let failed = |error: std::io::Error| {
            Report::failure(format!("cannot watch the secrets for changes: {error}"))
                .hint("run the command without --on-change, or raise fs.inotify.max_user_instances")
        };
        #[expect(
            deprecated,
            reason = "its successor is unsafe; what is deprecated concerns types that close early, an OwnedFd does not"
        )]
        let watch = |on_change| {
            let inotify = init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
            add_watch(&inotify, dir, WatchFlags::CREATE | WatchFlags::MOVED_TO)?;
            Ok((AsyncFd::new(inotify)?, on_change))
        };
        Ok(Self { watched: on_change.map(watch).transpose().map_err(failed)?, set: set(dir), dir: dir.to_owned() })
    }

    /// Marks the current files as known, because the program starts with them.
    pub fn seen(&mut self) {
        self.set = set(&self.dir);
    }

    /// Waits for the next change. The future can be dropped: the next call reports the change.
    pub async fn next(&mut self) -> OnChange {
        let Some((inotify, on_change)) = &self.watched else {
            return std::future::pending().await;
        };
        loop {
            let now = set(&self.dir);
            if now.is_some() && now != self.set {
                tokio::time::sleep(DEBOUNCE).await;
                self.set = set(&self.dir);
                return *on_change;
            }
            let Ok(mut ready) = inotify.readable().await else {
                return std::future::pending().await;
            };
            let mut buffer = [MaybeUninit::uninit(); 4096];
            let mut events = Reader::new(inotify.get_ref(), &mut buffer);
            while !matches!(events.next(), Err(Errno::AGAIN)) {}
            ready.clear_ready();
        }
    }
}

fn set(dir: &Path) -> Option<PathBuf> {
    std::fs::read_link(dir.join(SET)).ok()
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
        let mut changes = SecretWatcher::watch(dir.path(), Some(OnChange::Restart)).unwrap();
        for set in ["..two", "..three"] {
            symlink(set, dir.path().join("..new")).unwrap();
            std::fs::rename(dir.path().join("..new"), dir.path().join(SET)).unwrap();
        }
        assert_eq!(changes.next().await, OnChange::Restart);
        let more = tokio::time::timeout(Duration::from_secs(60), changes.next()).await;
        assert!(more.is_err(), "nothing has changed since");
        symlink("..four", dir.path().join("..new")).unwrap();
        std::fs::rename(dir.path().join("..new"), dir.path().join(SET)).unwrap();
        changes.seen();
        let more = tokio::time::timeout(Duration::from_secs(60), changes.next()).await;
        assert!(more.is_err(), "the program started with these files");
    }
}
