//! Works out the verdict on a change that the cluster has accepted: its progress, its result, and what the user still
//! has to do.
//!
//! [`Verdict::of`] is a pure function of a view of the cluster. The command line prints the verdict and the console
//! draws it, so the two can't disagree. A delivery or an erasure only counts as confirmed once the worker has sent a
//! receipt for it.

mod cluster;
pub mod delivery;
mod erasure;
pub mod keys;
pub mod leftovers;
pub mod rotation;
#[cfg(test)]
mod tests;

use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::v1::AuditRecord;
use wardroom_report::{Exit, Report};

pub use self::cluster::of_service_status;
pub use self::erasure::Revocation;
use crate::output::{Change, Note, NoteLevel};

/// How long to wait for the workers' responses before a change counts as stalled.
pub const PATIENCE: Duration = Duration::from_secs(10);
const ACCEPTED: &str = "accepted";

/// The state of the cluster from which a verdict is derived.
#[derive(Clone, Copy)]
pub struct VerdictInputs<'a> {
    pub view: &'a ClusterView,
    /// All audit records, oldest first, or why they cannot be read. Only the notes about an erased value need them.
    pub records: Result<&'a [&'a AuditRecord], &'a str>,
    pub now_ms: i64,
    /// Whether the caller has given up waiting, because the verdict's text stayed the same for longer than the
    /// `patience` in [`State::UnderWay`].
    pub has_stalled: bool,
}

/// The progress or the result of a change.
#[derive(Debug)]
pub struct Verdict {
    pub state: State,
    /// How far the change is, what it has achieved, or the message of its error.
    pub text: String,
    /// Warnings and remarks, for example that a backup still contains an erased value.
    pub notes: Vec<Note>,
}

#[derive(Debug)]
pub enum State {
    /// The change is in progress. It counts as stalled if the verdict's text stays the same for `patience`.
    UnderWay {
        patience: Duration,
    },
    /// The change isn't making progress. The error says why, and the change continues once that cause is gone.
    Stalled(Report),
    Failed(Report),
    Done,
}

impl Verdict {
    /// Returns the current progress or the result of a change that the cluster accepted at the Raft index `index`.
    pub fn of(change: &Change, index: u64, inputs: &VerdictInputs<'_>) -> Self {
        let view = inputs.view;
        match change {
            Change::Leader { id, gap_ms } => cluster::leader(view, id, *gap_ms),
            _ if view.index < index => Self::waiting(inputs, ACCEPTED, PATIENCE, || {
                Report::new(Exit::Timeout, "the change was accepted, but the managers have not reported its result")
                    .hint("the change continues; `wardroom status` reports what is left")
            }),
            Change::Rotation { id, is_cancelled, .. } => rotation::judge(inputs, id, *is_cancelled),
            Change::Erasure { secret_id, secret_name, version, order } => {
                Revocation::of(inputs, secret_id, secret_name, *version, *order).verdict(inputs)
            }
            Change::Service { id } => cluster::service(inputs, id),
            Change::Node { id } => cluster::node(inputs, id),
            Change::Root => cluster::root(inputs),
            Change::UnlockKey => cluster::unlock_key(inputs),
            Change::DiskKeys { order } => {
                cluster::disk_keys(inputs, *order, "every manager has a new disk key; the old keys are destroyed")
            }
        }
    }

    /// Returns the verdict on a change that was accepted, but that hasn't shown up in the client's view of the cluster
    /// yet.
    pub fn accepted() -> Self {
        Self { state: State::UnderWay { patience: PATIENCE }, text: ACCEPTED.to_owned(), notes: Vec::new() }
    }

    pub fn done(text: impl Into<String>) -> Self {
        Self { state: State::Done, text: text.into(), notes: Vec::new() }
    }

    fn failed(error: Report) -> Self {
        Self { text: error.message.clone(), state: State::Failed(error), notes: Vec::new() }
    }

    /// Returns the verdict on a change that isn't finished. Normally it is "under way", with `text` as the progress. If
    /// the caller has given up waiting (`inputs.has_stalled`), it is "stalled", with the result of `error`.
    ///
    /// `error` is a closure because building the error can be expensive: it may list every task.
    fn waiting(
        inputs: &VerdictInputs<'_>,
        text: impl Into<String>,
        patience: Duration,
        error: impl FnOnce() -> Report,
    ) -> Self {
        if !inputs.has_stalled {
            return Self { state: State::UnderWay { patience }, text: text.into(), notes: Vec::new() };
        }
        let error = error();
        Self { text: error.message.clone(), state: State::Stalled(error), notes: Vec::new() }
    }

    /// Combines the verdicts on the parts of one change into one. Returns `None` if all parts are done.
    ///
    /// If any part is under way, so is the result, and its text is `achieved` followed by the progress of those parts.
    /// Otherwise the result has the errors of all parts. It is stalled if any part is stalled, and failed if none is.
    fn combine(achieved: &str, parts: Vec<Self>) -> Option<Self> {
        let mut clauses = vec![achieved.to_owned()];
        let mut longest_patience = None;
        let mut errors = Vec::new();
        let mut is_any_stalled = false;
        for part in parts {
            match part.state {
                State::UnderWay { patience } => {
                    clauses.push(part.text);
                    longest_patience = longest_patience.max(Some(patience));
                }
                State::Stalled(error) => {
                    is_any_stalled = true;
                    errors.push(error);
                }
                State::Failed(error) => errors.push(error),
                State::Done => {}
            }
        }

        if let Some(patience) = longest_patience {
            return Some(Self { state: State::UnderWay { patience }, text: clauses.join("; "), notes: Vec::new() });
        }
        if errors.is_empty() {
            return None;
        }
        let error = Report::combine(errors);
        let text = error.message.clone();
        let state = if is_any_stalled { State::Stalled(error) } else { State::Failed(error) };
        Some(Self { state, text, notes: Vec::new() })
    }

    pub fn is_under_way(&self) -> bool {
        matches!(self.state, State::UnderWay { .. })
    }

    pub fn has_warning(&self) -> bool {
        self.notes.iter().any(|note| note.level == NoteLevel::Warning)
    }

    /// Converts the verdict into the result of a command. A change that is still in progress counts as success.
    pub fn into_result(self) -> Result<(), Report> {
        match self.state {
            State::Stalled(error) | State::Failed(error) => Err(error),
            State::UnderWay { .. } | State::Done => Ok(()),
        }
    }

    fn note(&mut self, level: NoteLevel, text: impl Into<String>) {
        self.notes.push(Note { level, text: text.into() });
    }
}

/// Whether the verdict on this change needs the audit records.
pub fn needs_records(change: &Change, view: &ClusterView) -> bool {
    match change {
        Change::Erasure { .. } => true,
        Change::Rotation { id, .. } => view.rotations.get(id).is_some_and(|rotation| rotation.erases_old),
        _ => false,
    }
}
