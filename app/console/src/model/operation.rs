//! Keeps the state of an operation's page, and of changes that were accepted. No change is sent before its plan has
//! been shown.

use wardroom_api::ClusterView;
use wardroom_api::v1::{CheckLevel, Plan, PlanCheck};
use wardroom_view::plan_text::PlanText;

use super::{Level, MESSAGE_SHOWN_MS, Model};
use crate::effect::PathFacts;
use crate::effect::Ticket;
use crate::input::{LineInput, SecretInput};
use crate::operations::ValueFrom;
use crate::operations::progress::{Progress, State, TrackedChange, progress};
use crate::operations::{Accepted, Edited, EditedConfig, Operation, OperationError, Page};
use crate::widgets::Text;

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct OperationPage {
    pub page: Page,
    /// The operation that the command line describes, or the error in it.
    pub operation: Result<Operation, OperationError>,

    /// The command lines that the plan was made for, and when the plan was shown.
    pub planned: Vec<Vec<String>>,
    pub planned_ms: i64,
    pub plan: Option<Plan>,
    /// The plan in sentences.
    pub text: Option<PlanText>,
    /// The console waits for this plan.
    pub planning: Option<Ticket>,
    /// Whether the plan is asked for only once the focus has left the text fields, because it starts a program.
    pub plan_waits: bool,
    /// What a command has printed as its plan.
    pub printed: Vec<Text>,
    /// What is at the path that the user types, or has chosen for the value.
    pub path: Option<PathLookup>,
    /// The change was sent, and the console waits for its answer.
    pub sent: Option<Ticket>,
    /// Whether `sent` stands for the reading of the file, which comes before the change.
    pub reads_file: bool,
    /// Whether the change was sent, and nobody has said if it was made.
    pub is_outcome_unknown: bool,
    /// What is odd about the value, as the plan shows it.
    pub value_warnings: Vec<String>,
    /// The secret value, read from the chosen file.
    pub file: SecretInput,
    /// The name that the user types to confirm a change that cannot be undone.
    pub confirmation: LineInput,
    /// When a letter was last typed that no field took, if no other key has followed.
    pub stray_letter_ms: Option<i64>,
    /// The same for the letter that runs the change, if it was refused where it may also begin a value.
    pub refused_run_ms: Option<i64>,
    /// When the change runs, unless another letter shows that its key was the first of a word.
    pub run_at_ms: Option<i64>,
    pub note: Option<(Level, String)>,
    /// Whether the last key was an `esc` that would have discarded typed input.
    pub was_asked_to_leave: bool,
    /// The first visible line of the plan.
    pub top: usize,
    /// The largest value of `top` in the last frame.
    pub last_top: usize,
}

#[derive(Debug)]
pub struct PathLookup {
    pub typed: String,
    pub ticket: Ticket,
    /// `None` until the answer has arrived.
    pub found: Option<PathFacts>,
}

/// What is open in the user's editor.
#[derive(Debug)]
pub enum Editing {
    Service(Edited),
    /// The editor opens when this call has read the config with this id.
    Reading(Ticket, String),
    Config(EditedConfig),
}

/// The latest paste that arrived as keys. More of it may follow.
#[derive(Clone, Copy, Debug)]
pub struct UnmarkedPaste {
    pub at_ms: i64,
    pub has_line_end: bool,
}

impl OperationPage {
    pub fn new(page: Page, operation: Result<Operation, OperationError>) -> Self {
        Self {
            page,
            operation,
            planned: Vec::new(),
            planned_ms: 0,
            plan: None,
            text: None,
            planning: None,
            plan_waits: false,
            printed: Vec::new(),
            path: None,
            sent: None,
            reads_file: false,
            is_outcome_unknown: false,
            value_warnings: Vec::new(),
            file: SecretInput::default(),
            confirmation: LineInput::default(),
            note: None,
            stray_letter_ms: None,
            refused_run_ms: None,
            run_at_ms: None,
            was_asked_to_leave: false,
            top: 0,
            last_top: 0,
        }
    }

    /// Shows a plan that the leader or the console has made.
    pub fn set_plan(&mut self, plan: Plan, view: &ClusterView, now_ms: i64) {
        let Ok(operation) = &self.operation else { return };
        let unchanged = operation.left_out.iter().map(|reason| format!("not changed: {reason}"));
        let stays = (!plan.stays.is_empty())
            .then(|| format!("the old value stays on {} until it answers", plan.stays.join(", ")));
        let warning = Some(operation.warning).filter(|it| !it.is_empty()).map(str::to_owned);
        let warnings = unchanged.chain(stays).chain(warning).chain(self.value_warnings.iter().cloned());
        let mut whole = plan.clone();
        whole.checks.extend(warnings.map(|text| PlanCheck { level: CheckLevel::Warn.into(), text }));
        let file = match &operation.value {
            Some(ValueFrom::File { path, .. }) => self.found_at(path).map(|found| &found.file),
            _ => None,
        };
        if let Some(Err(error)) = file {
            whole.checks.push(PlanCheck { level: CheckLevel::Blocked.into(), text: error.to_string() });
        }
        let mut text = PlanText::new(&whole, operation.rotated.as_ref(), view, now_ms);
        if let Some(unchecked) = operation.unchecked().filter(|_| text.level == CheckLevel::Ok) {
            unchecked.clone_into(&mut text.verdict);
        }
        self.text = Some(text);
        self.plan = Some(plan);
        self.planned_ms = now_ms;
    }

    /// Whether a shell can do the same.
    pub fn has_command_line(&self) -> bool {
        !self.planned.iter().all(Vec::is_empty)
    }

    /// What is known about this path.
    pub fn found_at(&self, path: &str) -> Option<&PathFacts> {
        self.path.as_ref().filter(|lookup| lookup.typed == path)?.found.as_ref()
    }

    /// If a field names a file to create that exists: the place of that field, and what to tell the user.
    pub fn taken_path(&self) -> Option<(usize, String)> {
        let is_taken = |path: &str| self.found_at(path).is_some_and(|found| found.file.is_ok());
        let (place, path) = self.page.form.new_paths().find(|(_, path)| is_taken(path))?;
        Some((place, format!("{path} exists already; name a new file")))
    }

    /// Whether the change needs a typed value, and has none yet.
    pub fn lacks_value(&self) -> bool {
        let is_typed = self.operation.as_ref().is_ok_and(|operation| operation.value == Some(ValueFrom::Typed));
        is_typed && self.page.typed_value().is_none_or(SecretInput::is_empty)
    }

    /// Returns the name that still has to be typed, if the focus is on its field.
    pub fn name_to_confirm(&self) -> Option<&str> {
        let at_end = self.page.form.focus >= self.page.form.visible().len();
        let operation = self.operation.as_ref().ok().filter(|_| at_end)?;
        operation.confirm_name.as_deref()
    }

    /// Whether the next `esc` only asks, because it would discard typed input.
    pub fn asks_before_leaving(&self) -> bool {
        !self.was_asked_to_leave && self.sent.is_none() && self.page.form.has_typed_input()
    }

    /// Whether the operation is a command line that the runtime starts.
    pub fn runs_command(&self) -> bool {
        self.operation.as_ref().is_ok_and(|operation| matches!(operation.tracked, TrackedChange::Command(_)))
    }

    /// Whether typed characters go into a field instead of being commands.
    pub fn takes_text(&self) -> bool {
        self.name_to_confirm().is_some() || self.page.form.takes_text()
    }

    /// Whether a letter is input, although it is a key of the page. One that `would_run` the change never begins a
    /// value, because it is pressed out of habit.
    pub fn takes_letter(&self, letter: char, would_run: bool) -> bool {
        let form = &self.page.form;
        self.takes_text() || form.claims(letter) || (form.awaits_value_below() && !would_run)
    }

    pub fn wipe(&mut self) {
        self.page.form.wipe();
        self.file.clear();
    }
}

impl Model {
    /// The changes that consist of several calls, which have begun and are not all answered yet.
    pub fn batches_under_way(&self) -> Vec<Ticket> {
        let page = self.operation.as_ref().filter(|page| !page.reads_file);
        let open = page.and_then(|page| Some((page.sent?, &page.operation.as_ref().ok()?.tracked)));
        let sent = self.detached_changes.iter().map(|(ticket, tracked)| (*ticket, tracked)).chain(open);
        sent.filter(|(_, tracked)| tracked.needs_console()).map(|(ticket, _)| ticket).collect()
    }
}

/// A change that was accepted, with its progress.
#[derive(Debug)]
pub struct ChangeProgress {
    tracked: TrackedChange,
    accepted: Accepted,
    pub progress: Progress,
    began_ms: i64,
    /// When the change was complete or failed; 0 if it is still running.
    ended_ms: i64,
}

impl ChangeProgress {
    pub fn new(tracked: TrackedChange, accepted: Accepted, began_ms: i64) -> Self {
        Self { tracked, accepted, progress: Progress::under_way(String::new()), began_ms, ended_ms: 0 }
    }

    pub fn is_under_way(&self) -> bool {
        self.ended_ms == 0
    }

    /// When the change reached its current state.
    pub fn since_ms(&self) -> i64 {
        self.ended_ms.max(self.began_ms)
    }

    /// Whether the result is still shown. A failure is shown longer than a success.
    pub fn is_shown(&self, now_ms: i64) -> bool {
        let length = if self.progress.state == State::Failed { 6 * MESSAGE_SHOWN_MS } else { MESSAGE_SHOWN_MS };
        self.is_under_way() || now_ms.saturating_sub(self.ended_ms) < length
    }

    /// Updates the progress. Returns each result once, for the list of messages.
    pub fn refresh_progress(&mut self, view: &ClusterView, now_ms: i64) -> Option<(Level, String)> {
        // A service can fail right after its change, while the screen still says that it runs.
        let may_fail = matches!(self.tracked, TrackedChange::Service(_)) && self.progress.state == State::Done;
        if !(self.is_under_way() || may_fail && self.is_shown(now_ms)) {
            return None;
        }
        let progress = progress(&self.tracked, &self.accepted, view, now_ms);
        if may_fail && progress.state == State::Done {
            return None;
        }
        self.progress = progress;
        self.ended_ms = 0;
        let level = match self.progress.state {
            State::UnderWay => return None,
            State::Done => Level::Good,
            State::Failed => Level::Bad,
        };
        self.ended_ms = now_ms;
        Some((level, self.progress.text.clone()))
    }
}
