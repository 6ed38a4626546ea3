//! Counts secret files by what is known about them.

use wardroom_api::v1::FileRecord;

use crate::evidence::{self, Evidence};
use crate::secrets;

/// Counts the secret files that workers have or should have, by state. Each file is in one category.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileCounts {
    /// The number of files whose delivery is verified.
    pub verified: usize,
    /// The number of files that a worker has, but that are not verified or are being replaced.
    pub waiting: usize,
    /// The number of files that should be erased, but whose erasure a responding worker has not confirmed yet.
    pub erasure_pending: usize,
    /// The number of files that were sent to a responding worker, which has not written them yet.
    pub sent: usize,
    /// The number of files that an unreachable worker had when it last reported.
    pub unknown: usize,
    /// The number of files that are assigned to an unreachable worker, which has never confirmed them. A file counts
    /// once for each version.
    pub unanswered: usize,
}

impl FileCounts {
    /// Returns the counts for a single file: 1 in the category of `file_record`, and 0 in the others.
    ///
    /// Pass true for `is_still_needed` if a running rotation keeps this old file in use until the new version is
    /// verified. The file is then not counted as waiting for erasure.
    pub(super) fn single(file_record: &FileRecord, evidence: Evidence, is_still_needed: bool) -> Self {
        let was_held = evidence::was_held(file_record);
        if evidence == Evidence::Unknown {
            Self { unknown: was_held.into(), unanswered: (!was_held).into(), ..Self::default() }
        } else if file_record.erasure_pending && !is_still_needed {
            Self { erasure_pending: 1, ..Self::default() }
        } else if !was_held {
            Self { sent: 1, ..Self::default() }
        } else if secrets::is_verified_delivery(file_record) {
            Self { verified: 1, ..Self::default() }
        } else {
            Self { waiting: 1, ..Self::default() }
        }
    }

    /// The number of files that workers had when they last reported.
    pub fn held(self) -> usize {
        self.verified + self.waiting + self.erasure_pending + self.unknown
    }

    /// The number of files that workers may have, including those that were only sent.
    pub fn total(self) -> usize {
        self.held() + self.sent + self.unanswered
    }

    pub(super) fn are_all_verified(self) -> bool {
        self.verified == self.total()
    }

    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            verified: self.verified + other.verified,
            waiting: self.waiting + other.waiting,
            erasure_pending: self.erasure_pending + other.erasure_pending,
            sent: self.sent + other.sent,
            unknown: self.unknown + other.unknown,
            unanswered: self.unanswered + other.unanswered,
        }
    }

    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            verified: self.verified - other.verified,
            waiting: self.waiting - other.waiting,
            erasure_pending: self.erasure_pending - other.erasure_pending,
            sent: self.sent - other.sent,
            unknown: self.unknown - other.unknown,
            unanswered: self.unanswered - other.unanswered,
        }
    }

    /// Subtracts `old` from these counts and adds `new`.
    pub(super) fn replace(&mut self, old: Self, new: Self) {
        *self = self.plus(new).minus(old);
    }
}
