//! Remembers what the files that a command has read contained. The console runs a command once for its plan and once
//! for its change, and must not send a file that was edited in between.
//!
//! The record belongs to the thread, so that it covers every reader without being passed to each. The console starts a
//! thread for each run.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// Random, so that a digest does not help to guess a value.
static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);

thread_local! {
    static RECORD: RefCell<Option<FilesRead>> = const { RefCell::new(None) };
}

/// The digest of each file's content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FilesRead(BTreeMap<PathBuf, u64>);

impl FilesRead {
    /// A file that had other content when it was read for `later`.
    pub fn edited_before(&self, later: &Self) -> Option<&Path> {
        let mut files = self.0.iter();
        let (path, _) = files.find(|(path, digest)| later.0.get(*path).is_some_and(|other| other != *digest))?;
        Some(path)
    }
}

/// Begins the record of this thread.
pub fn record() {
    RECORD.set(Some(FilesRead::default()));
}

/// Empty unless this thread keeps a record.
pub fn so_far() -> FilesRead {
    RECORD.with_borrow(Clone::clone).unwrap_or_default()
}

/// Fails if this thread has read other content from the file before.
pub(crate) fn note(path: &Path, content: &[u8]) -> io::Result<()> {
    RECORD.with_borrow_mut(|record| {
        let Some(FilesRead(digests)) = record else { return Ok(()) };
        let digest = KEY.hash_one(content);
        if *digests.entry(path.to_owned()).or_insert(digest) == digest {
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
        record();
        note(path, b"one").expect("the first read");
        note(path, b"one").expect("the same content");
        assert!(note(path, b"two").is_err());
        let planned = so_far();
        record();
        assert_eq!(planned.edited_before(&so_far()), None);
        note(path, b"two").expect("another record");
        assert_eq!(planned.edited_before(&so_far()), Some(path));
    }
}
