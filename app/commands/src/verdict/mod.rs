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
pub mod root;
pub mod rotation;
#[cfg(test)]
mod tests;

use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::v1::{AuditRecord, Kind};
use wardroom_report::{Exit, Report};
use wardroom_view::copies;

pub use self::erasure::Revocation;
use crate::output::{Change, Note, NoteLevel};

/// How long to wait for the workers' responses before a change counts as stalled.
pub const DEFAULT_STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// For a change whose steps have time limits of their own, so that it reports by itself when one takes too long.
const NO_STALL_TIMEOUT: Duration = Duration::MAX;
/// How long a node may take for one step, such as copying the log or stopping a task.
const NODE_STEP_TIMEOUT: Duration = Duration::from_secs(60);
const ACCEPTED: &str = "accepted";

/// The state of the cluster from which a verdict is derived.
#[derive(Clone, Copy)]
pub struct VerdictInputs<'a> {
    pub view: &'a ClusterView,
    /// All audit records, oldest first, or why they cannot be read. Only the notes about an erased value need them.
    pub records: Result<&'a [&'a AuditRecord], &'a str>,
    pub now_ms: i64,
    /// Whether the caller has given up waiting, because the verdict's text stayed the same for longer than the timeout
    /// in [`State::UnderWay`].
    pub has_stalled: bool,
}

/// The progress or the result of a change.
#[derive(Debug)]
pub struct Verdict {
    pub state: State,
    /// A message for the user: the change's progress, its result, or its error.
    pub text: String,
    /// Warnings and remarks, for example that a backup still contains an erased value.
    pub notes: Vec<Note>,
    /// When the verdict changes even without a new event, for example because a task has then run for long enough.
    pub due_ms: Option<i64>,
}

#[derive(Debug)]
pub enum State {
    UnderWay {
        /// How long the verdict's text may stay the same before the change counts as stalled.
        stall_timeout: Duration,
    },
    /// The change isn't making progress. The error says why, and the change continues once that cause is gone.
    Stalled(Report),
    /// Only nodes that are down have yet to apply the change. They do so when they return, so a command succeeds.
    Deferred,
    Failed(Report),
    Done,
}

impl Verdict {
    /// Returns the current progress or the result of a change that the cluster accepted at the Raft index `index`.
    pub fn of(change: &Change, index: u64, inputs: &VerdictInputs<'_>) -> Self {
        let view = inputs.view;
        match change {
            // A transfer of leadership is complete once it is accepted. Every other change can only be judged from a
            // view that includes it.
            Change::Leader { id, gap_ms } => cluster::leader(view, id, *gap_ms),
            _ if view.index < index => Self::waiting(inputs, ACCEPTED, DEFAULT_STALL_TIMEOUT, || {
                Report::new(Exit::Timeout, "the change was accepted, but the managers have not reported its result")
                    .hint("the change continues; `wardroom status` reports what is left")
            }),
            Change::Rotation { id, is_cancelled, .. } => rotation::judge(inputs, id, *is_cancelled),
            Change::Erasure { secret_id, secret_name, version, order } => {
                Revocation::of(inputs, secret_id, secret_name, *version, *order).verdict(inputs)
            }
            Change::Service { id, earlier_update } => cluster::service(inputs, id, earlier_update.as_ref()),
            Change::Node { id } => cluster::node(inputs, id),
            Change::Root => root::judge(inputs),
            Change::UnlockKey => cluster::unlock_key(inputs),
            Change::Lock(target) => cluster::lock(inputs, *target),
            Change::DiskKeys { order } => cluster::disk_keys(inputs, *order),
        }
    }

    /// Returns the verdict on a change that was accepted, but that hasn't shown up in the client's view of the cluster
    /// yet.
    pub fn accepted() -> Self {
        Self::under_way(ACCEPTED, DEFAULT_STALL_TIMEOUT)
    }

    fn new(state: State, text: impl Into<String>) -> Self {
        Self { state, text: text.into(), notes: Vec::new(), due_ms: None }
    }

    fn under_way(text: impl Into<String>, stall_timeout: Duration) -> Self {
        Self::new(State::UnderWay { stall_timeout }, text)
    }

    pub fn done(text: impl Into<String>) -> Self {
        Self::new(State::Done, text)
    }

    fn failed(error: Report) -> Self {
        let text = error.message.clone();
        Self::new(State::Failed(error), text)
    }

    fn stalled(error: Report) -> Self {
        let text = error.message.clone();
        Self::new(State::Stalled(error), text)
    }

    /// Returns the verdict on a change that isn't finished. Normally it is "under way", with `text` as the progress. If
    /// the caller has given up waiting (`inputs.has_stalled`), it is "stalled", with the result of `error`.
    ///
    /// `stall_timeout` tells the caller how long to wait for `text` to change. `error` is a closure because building
    /// the error can be expensive: it may list every task.
    fn waiting(
        inputs: &VerdictInputs<'_>,
        text: impl Into<String>,
        stall_timeout: Duration,
        error: impl FnOnce() -> Report,
    ) -> Self {
        if inputs.has_stalled { Self::stalled(error()) } else { Self::under_way(text, stall_timeout) }
    }

    /// Combines the verdicts on the parts of one change into one. Returns `None` if all parts are done.
    ///
    /// If any part is under way, so is the result, and its text is `achieved` followed by the progress of those parts.
    /// Otherwise the result has the errors of all parts. It is stalled if any part is stalled, and failed if none is.
    fn combine(achieved: &str, parts: Vec<Self>) -> Option<Self> {
        let mut clauses = vec![achieved.to_owned()];
        let mut longest_timeout = None; // stays `None` unless a part is under way
        let mut errors = Vec::new();
        let mut is_any_stalled = false;
        for part in parts {
            match part.state {
                State::UnderWay { stall_timeout: timeout } => {
                    clauses.push(part.text);
                    longest_timeout = longest_timeout.max(Some(timeout));
                }
                State::Stalled(error) => {
                    is_any_stalled = true;
                    errors.push(error);
                }
                State::Failed(error) => errors.push(error),
                State::Deferred | State::Done => {}
            }
        }

        if let Some(timeout) = longest_timeout {
            return Some(Self::under_way(clauses.join("; "), timeout));
        }
        if errors.is_empty() {
            return None;
        }
        let error = Report::combine(errors);
        Some(if is_any_stalled { Self::stalled(error) } else { Self::failed(error) })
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
            State::UnderWay { .. } | State::Deferred | State::Done => Ok(()),
        }
    }

    fn note(&mut self, level: NoteLevel, text: impl Into<String>) {
        self.notes.push(Note { level, text: text.into() });
    }
}

/// The kinds of objects that a view must contain for the verdict on this change.
pub fn kinds(change: &Change) -> &'static [Kind] {
    match change {
        Change::Rotation { .. } | Change::Erasure { .. } | Change::Node { .. } => copies::KINDS,
        Change::Service { .. } => &[Kind::Service, Kind::Task, Kind::FileRecord, Kind::Node, Kind::Rotation],
        Change::Root => &[Kind::Cluster, Kind::Node, Kind::Operator],
        Change::Leader { .. } | Change::UnlockKey | Change::Lock(_) | Change::DiskKeys { .. } => {
            &[Kind::Cluster, Kind::Node]
        }
    }
}

/// Whether the verdict on this change needs the audit records. That is so if the change erases a value, because the
/// verdict then reports the backups that still contain the value.
pub fn needs_records(change: &Change, view: &ClusterView) -> bool {
    match change {
        Change::Erasure { .. } => true,
        Change::Rotation { id, .. } => view.rotations.get(id).is_some_and(|rotation| rotation.erases_old),
        _ => false,
    }
}
