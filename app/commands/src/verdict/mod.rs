//! Judges a change that the cluster has accepted: how far it is, how it has ended, and what remains to be done.
//!
//! [`Verdict::of`] is a pure function of the cluster's view. The command line prints what it returns and the console
//! draws it, so the two cannot disagree. Only workers' receipts count as confirmation.

mod cluster;
mod erasure;
pub mod keys;
pub mod leftovers;
pub mod proof;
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

/// How long the workers may take to answer.
pub const PATIENCE: Duration = Duration::from_secs(10);
const ACCEPTED: &str = "accepted";

/// What a change is judged by.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    pub view: &'a ClusterView,
    /// All audit records, oldest first, or why they cannot be read. Only the notes about an erased value need them.
    pub records: Result<&'a [&'a AuditRecord], &'a str>,
    pub now_ms: i64,
    /// Whether the text of the verdict has stayed the same for longer than its patience.
    pub has_stalled: bool,
}

#[derive(Debug)]
pub struct Verdict {
    pub state: State,
    /// How far the change is, what it has achieved, or the message of its error.
    pub text: String,
    /// What remains although the change has ended, such as a backup that contains an erased value.
    pub notes: Vec<Note>,
}

#[derive(Debug)]
pub enum State {
    /// The change has stalled if its text stays the same for this long.
    UnderWay {
        patience: Duration,
    },
    /// The change continues once the cause of this error is gone.
    Stalled(Report),
    Failed(Report),
    Done,
}

impl Verdict {
    /// `index` is the Raft index at which the cluster has accepted the change.
    pub fn of(change: &Change, index: u64, facts: &Facts<'_>) -> Self {
        let view = facts.view;
        match change {
            Change::Leader { id, gap_ms } => cluster::leader(view, id, *gap_ms),
            _ if view.index < index => Self::waiting(facts, ACCEPTED, PATIENCE, || {
                Report::new(Exit::Timeout, "the change was accepted, but the managers have not reported its result")
                    .hint("the change continues; `wardroom status` reports what is left")
            }),
            Change::Rotation { id, is_cancelled, .. } => rotation::of(facts, id, *is_cancelled),
            Change::Erasure { secret_id, secret_name, version, order } => {
                Revocation::of(facts, secret_id, secret_name, *version, *order).verdict(facts)
            }
            Change::Service { id } => cluster::service(facts, id),
            Change::Node { id } => cluster::node(facts, id),
            Change::Root => cluster::root(facts),
            Change::UnlockKey => cluster::unlock_key(facts),
            Change::DiskKeys { order } => {
                cluster::disk_keys(facts, *order, "every manager has a new disk key; the old keys are destroyed")
            }
        }
    }

    /// The verdict on a change that the view does not have yet.
    pub fn accepted() -> Self {
        Self { state: State::UnderWay { patience: PATIENCE }, text: ACCEPTED.to_owned(), notes: Vec::new() }
    }

    pub fn done(text: impl Into<String>) -> Self {
        Self { state: State::Done, text: text.into(), notes: Vec::new() }
    }

    fn failed(error: Report) -> Self {
        Self { text: error.message.clone(), state: State::Failed(error), notes: Vec::new() }
    }

    /// A change that is not complete. Its error is built only once it has stalled, because it may name every task.
    fn waiting(facts: &Facts<'_>, text: impl Into<String>, patience: Duration, error: impl FnOnce() -> Report) -> Self {
        if !facts.has_stalled {
            return Self { state: State::UnderWay { patience }, text: text.into(), notes: Vec::new() };
        }
        let error = error();
        Self { text: error.message.clone(), state: State::Stalled(error), notes: Vec::new() }
    }

    /// Joins the unfinished parts of one change, of which `reached` is done. `None` if there is no such part.
    fn of_parts(reached: &str, parts: Vec<Self>) -> Option<Self> {
        let mut clauses = vec![reached.to_owned()];
        let mut longest = None;
        let mut errors = Vec::new();
        let mut may_continue = false;
        for part in parts {
            match part.state {
                State::UnderWay { patience } => {
                    clauses.push(part.text);
                    longest = longest.max(Some(patience));
                }
                State::Stalled(error) => {
                    may_continue = true;
                    errors.push(error);
                }
                State::Failed(error) => errors.push(error),
                State::Done => {}
            }
        }
        if let Some(patience) = longest {
            return Some(Self { state: State::UnderWay { patience }, text: clauses.join("; "), notes: Vec::new() });
        }
        if errors.is_empty() {
            return None;
        }
        let error = Report::joined(errors);
        let text = error.message.clone();
        let state = if may_continue { State::Stalled(error) } else { State::Failed(error) };
        Some(Self { state, text, notes: Vec::new() })
    }

    pub fn is_under_way(&self) -> bool {
        matches!(self.state, State::UnderWay { .. })
    }

    pub fn has_warning(&self) -> bool {
        self.notes.iter().any(|note| note.level == NoteLevel::Warning)
    }

    /// The result of a command that ends now. A change that is still under way has not failed.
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
