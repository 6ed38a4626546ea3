//! Answers questions about the erasures and reads of files on workers.

use crate::model::file_record::{FileRecordKey, Reading};
use crate::model::ids::SecretId;
use crate::store::State;

impl State {
    /// Whether a worker still has to confirm the erasure of a file with this version.
    pub(crate) fn has_pending_erasure(&self, secret: &SecretId, version: u32) -> bool {
        self.file_records_of_version(secret, version).any(|(_, file_record)| file_record.erasure_pending)
    }

    /// Returns the versions that a task's program has read at the file path of `key`, each as its file record's key and
    /// the time of the read.
    pub(crate) fn reads_at_same_target<'a>(
        &'a self,
        key: &'a FileRecordKey,
    ) -> impl Iterator<Item = (&'a FileRecordKey, i64)> {
        self.file_records_at_same_target(key).filter_map(|(other, _)| match self.reading(other)? {
            Reading::Read(read_at_ms) => Some((other, read_at_ms)),
            Reading::Watched => None,
        })
    }
}
