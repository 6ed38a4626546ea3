//! Defines one line of a plan, and the verbs under which the console groups them.

use wardroom_api::v1::{CheckLevel, PlanAction};

use crate::format;

/// The widest list of names that serves as the subject of a line.
const SUBJECT_MAX: usize = 26;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanLine {
    /// `Ok` for a plain fact.
    pub level: CheckLevel,
    /// The leader's word for the step. `Unspecified` for a service as a whole, for a summary and for a check.
    pub action: PlanAction,
    pub verb: Verb,
    /// `web`, `v1`. Empty for a fact about the whole change.
    pub subject: String,
    /// The names that the subject only counts.
    pub names: Vec<String>,
    /// The number of files, if the subject counts them.
    pub files: usize,
    /// `3 tasks`, `0 of 2 run`, or empty.
    pub amount: String,
    pub text: String,
    /// If this line joins several lines that differ only in their subject, the text that each of them had.
    pub joined_text: Option<String>,
}

impl PlanLine {
    pub fn new(verb: Verb, subject: impl Into<String>, text: impl Into<String>) -> Self {
        Self {
            level: CheckLevel::Ok,
            action: PlanAction::Unspecified,
            verb,
            subject: subject.into(),
            names: Vec::new(),
            files: 0,
            amount: String::new(),
            text: text.into(),
            joined_text: None,
        }
    }

    /// A line about some objects. Its subject names them if they fit, and counts them otherwise.
    pub(super) fn of_names(verb: Verb, names: Vec<String>, noun: &str, text: impl Into<String>) -> Self {
        let joined = names.join(", ");
        if names.len() == 1 || joined.len() <= SUBJECT_MAX {
            return Self::new(verb, joined, text);
        }
        let subject = format::count(names.len(), noun);
        Self { names, ..Self::new(verb, subject, text) }
    }
}

/// What happens to the subject of a line, with the most harmful first and what stays last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verb {
    /// The line is a whole sentence.
    None,
    Blocked,
    Destroys,
    Erases,
    Disables,
    Stops,
    TakesFrom,
    WritesOff,
    Grants,
    Reaches,
    Creates,
    Restarts,
    Changes,
    Keeps,
}

impl From<PlanAction> for Verb {
    fn from(action: PlanAction) -> Self {
        match action {
            PlanAction::Unspecified => Self::None,
            PlanAction::Blocked => Self::Blocked,
            PlanAction::Destroy => Self::Destroys,
            PlanAction::Erase => Self::Erases,
            PlanAction::Cut => Self::Stops,
            PlanAction::WriteOff => Self::WritesOff,
            PlanAction::Create => Self::Creates,
            PlanAction::Restart => Self::Restarts,
            PlanAction::Swap | PlanAction::Move | PlanAction::Signal => Self::Changes,
            PlanAction::Keep => Self::Keeps,
        }
    }
}
