//! Defines how well a claim is known, such as "this file is erased" or "no program uses this key".

use wardroom_api::ClusterView;
use wardroom_api::v1::{FileRecord, FileRecordState, Reading};

use crate::members;

/// What the cluster knows about a claim. The variants are ordered from the strongest to the weakest.
///
/// Only a confirmed claim may be counted as done, drawn in green or called closed. Silence confirms nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// Whoever can know has confirmed it: a worker, a database, a hook or Docker.
    Confirmed,
    /// It is not confirmed yet, but whoever can confirm it is responding.
    UnderWay,
    /// Nobody can tell at present, for example because a worker is unreachable.
    Unknown,
}

impl Evidence {
    /// The evidence for a claim that needs all of `parts`, which is that of the weakest part.
    pub fn of_all(parts: impl IntoIterator<Item = Self>) -> Self {
        parts.into_iter().max().unwrap_or(Self::Confirmed)
    }

    /// The evidence that a file is in the state that its record names, and is not about to change. The view must
    /// contain the nodes.
    pub fn of_file(view: &ClusterView, file: &FileRecord) -> Self {
        Self::of_last_report(file, is_responding(view, &file.node_id))
    }

    /// Like [`Self::of_file`], for a caller that tracks whether the file's worker is responding.
    pub(crate) fn of_last_report(file: &FileRecord, is_responding: bool) -> Self {
        if file.state() == FileRecordState::Erased && !file.erasure_pending {
            // An erasure stays true, whatever happens to the worker afterwards.
            Self::Confirmed
        } else if file.never_confirmed || !is_responding {
            Self::Unknown
        } else if file.erasure_pending || file.state() == FileRecordState::Pending {
            Self::UnderWay
        } else {
            Self::Confirmed
        }
    }

    pub fn is_confirmed(self) -> bool {
        self == Self::Confirmed
    }

    /// The word for people and for JSON.
    pub fn text(self) -> &'static str {
        match self {
            Self::Confirmed => "confirmed",
            Self::UnderWay => "under way",
            Self::Unknown => "unknown",
        }
    }
}

/// Whether the node can confirm anything at present.
pub fn is_responding(view: &ClusterView, node_id: &str) -> bool {
    view.nodes.get(node_id).is_some_and(|node| !members::is_node_unreachable(view, node))
}

/// Whether the file was read. On an unreachable worker, that may have happened since its last report.
pub fn reading(view: &ClusterView, file: &FileRecord) -> Reading {
    let is_unreachable = || view.nodes.get(&file.node_id).is_some_and(|node| members::is_node_unreachable(view, node));
    match file.reading() {
        Reading::Watched if file.state() != FileRecordState::Erased && is_unreachable() => Reading::Unknown,
        reading => reading,
    }
}

/// Whether the worker had the file when it last reported on it. That is false for a file that was only sent.
pub fn was_held(file: &FileRecord) -> bool {
    file.state() == FileRecordState::Present || (file.erasure_pending && file.state() != FileRecordState::Pending)
}
