//! Records a digest of each file that a command reads, in order to notice when a file changes.
//!
//! The console runs a command twice: once to show its plan, and again to make the change. If a file was edited between
//! the two runs, the second run must not send content that the user hasn't reviewed.
//!
//! The record is thread-local, so that it covers every read without being passed around. The console starts a new
//! thread for each run.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// The key with which file contents are hashed. It is random, so that nobody can use a digest to test guesses of a
/// secret value.
static RANDOM_HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

thread_local! {
    static RECORD: RefCell<Option<FilesRead>> = const { RefCell::new(None) };
}

/// The files that a command has read, each with a digest of its content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FilesRead(BTreeMap<PathBuf, u64>);

impl FilesRead {
    /// Returns a file that had different content when it was read for `self` than when it was read for `later`.
    pub fn find_changed(&self, later: &Self) -> Option<&Path> {
        for (path, digest) in &self.0 {
            if later.0.get(path).is_some_and(|later_digest| later_digest != digest) {
                return Some(path);
            }
        }
        None
    }
}

/// Starts a new record of the files that this thread reads.
pub fn start_recording() {
    RECORD.set(Some(FilesRead::default()));
}

/// Returns the files that this thread has read since it called [`start_recording`]. Without that call, the result is
/// empty.
pub fn recorded() -> FilesRead {
    RECORD.with_borrow(Clone::clone).unwrap_or_default()
}

/// Adds a file to this thread's record, if the thread is recording. Fails if the file had different content when it was
/// read before.
pub(crate) fn record_read(path: &Path, content: &[u8]) -> io::Result<()> {
    RECORD.with_borrow_mut(|record| {
        let Some(FilesRead(digests)) = record else { return Ok(()) };
        let digest = RANDOM_HASHER.hash_one(content);
        let first_digest = *digests.entry(path.to_owned()).or_insert(digest);
        if first_digest == digest {
            return Ok(());
        }
        Err(io::Error::other("it was changed while the command was running"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_must_keep_its_content_within_one_record() {
        let path = Path::new("value");
        start_recording();
        record_read(path, b"one").expect("the first read");
        record_read(path, b"one").expect("the same content");
        assert!(record_read(path, b"two").is_err());
        let planned = recorded();
        start_recording();
        assert_eq!(planned.find_changed(&recorded()), None);
        record_read(path, b"two").expect("another record");
        assert_eq!(planned.find_changed(&recorded()), Some(path));
    }
}
