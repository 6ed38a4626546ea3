//! Defines one line of a plan and the verbs under which the console groups lines, and merges similar lines.

use std::collections::BTreeMap;

use wardroom_api::v1::{CheckLevel, PlanAction};

use crate::format;

/// If more lines than this differ only in their subject, they are merged into one.
pub(super) const MAX_SIMILAR_LINES: usize = 8;
/// The maximum width of a list of names in a plan line's subject. A longer list is replaced by a count, such as `7
/// services`.
const MAX_SUBJECT_WIDTH: usize = 26;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanLine {
    /// Whether the line is a warning or blocks the change. `Ok` for a line that only states a fact.
    pub level: CheckLevel,
    /// The action of the plan step that this line shows. `Unspecified` if the line does not correspond to a single
    /// step.
    pub action: PlanAction,
    pub verb: Verb,
    /// What the line is about, such as `web` or `v1`. Empty if it is about the whole change.
    pub subject: String,
    /// If `subject` is only a count such as `7 services`, the names of the objects that it counts.
    pub names: Vec<String>,
    /// For a line about erasing secret files, whose subject is a count such as `3 files`, that number. Otherwise 0.
    pub file_count: usize,
    /// How many tasks are affected, such as `3 tasks` or `0 of 2 running`. May be empty.
    pub amount: String,
    pub text: String,
    /// Set if this line was merged from several lines that differed only in their subject. It is the text that those
    /// lines had in common, without the `each: ` that merging may add.
    pub text_before_merge: Option<String>,
    /// Whether the plan's outline, if it has one, says the same more briefly.
    pub is_outlined: bool,
}

impl PlanLine {
    pub fn new(verb: Verb, subject: impl Into<String>, text: impl Into<String>) -> Self {
        Self {
            level: CheckLevel::Ok,
            action: PlanAction::Unspecified,
            verb,
            subject: subject.into(),
            names: Vec::new(),
            file_count: 0,
            amount: String::new(),
            text: text.into(),
            text_before_merge: None,
            is_outlined: false,
        }
    }

    /// A line without a verb, whose subject and text form a sentence by themselves.
    pub(super) fn sentence(subject: impl Into<String>, text: impl Into<String>) -> Self {
        Self::new(Verb::None, subject, text)
    }

    /// A line about several objects. Its subject lists their names if they fit, and otherwise counts them with `noun`.
    pub(super) fn for_names(verb: Verb, names: Vec<String>, noun: &str, text: impl Into<String>) -> Self {
        let list = names.join(", ");
        if names.len() == 1 || list.len() <= MAX_SUBJECT_WIDTH {
            return Self::new(verb, list, text);
        }
        let subject = format::count(names.len(), noun);
        Self { names, ..Self::new(verb, subject, text) }
    }

    /// The parts that must be equal for two lines to be merged.
    fn merge_key(&self) -> (PlanAction, String, String) {
        (self.action, self.amount.clone(), self.text.clone())
    }
}

/// Merges each large group of lines that differ only in their subject into one line, at the position of the first.
pub(super) fn merge_similar_lines(lines: Vec<PlanLine>) -> Vec<PlanLine> {
    let mut subjects_by_key: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for line in &lines {
        subjects_by_key.entry(line.merge_key()).or_default().push(line.subject.clone());
    }

    let mut result = Vec::new();
    for line in lines {
        let key = line.merge_key();
        // The first line of a large group removes the group from `subjects_by_key` below. The group's other lines then
        // find no entry here, and are dropped.
        let Some(subjects) = subjects_by_key.get(&key) else { continue };
        if subjects.len() <= MAX_SIMILAR_LINES {
            result.push(line);
            continue;
        }
        let names = subjects_by_key.remove(&key).unwrap_or_default();
        let subject = format!("{} and {} more", line.subject, format::number(names.len() - 1));
        let text = if line.verb == Verb::None { line.text.clone() } else { format!("each: {}", line.text) };
        result.push(PlanLine { subject, names, text, text_before_merge: Some(line.text), ..line });
    }
    result
}

/// What happens to the subject of a line. The most harmful verbs sort first, and `Keeps` sorts last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verb {
    /// The line has no verb of its own, because it is a whole sentence.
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
