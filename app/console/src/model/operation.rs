//! Keeps the state of an operation's page, and of changes that were accepted. No change is sent before its plan has
//! been shown.

use std::cell::Cell;

use wardroom_api::ClusterView;
use wardroom_api::v1::{CheckLevel, Plan, PlanCheck};
use wardroom_view::plan_text::PlanText;
use wardroom_view::states::States;

use super::{Level, MESSAGE_SHOWN_MS, Model};
use crate::input::{LineInput, SecretInput};
use crate::msg::Ticket;
use crate::operations::progress::{State, TrackedChange, progress};
use crate::operations::{Accepted, Edited, EditedConfig, Operation, Page};

#[derive(Debug)]
pub struct OperationPage {
    /// The title while the command line is not valid yet.
    pub title: String,
    pub page: Page,
    /// The operation that the command line describes, or the error in it.
    pub operation: Result<Operation, String>,
    /// Set if the change depends on the console's own state, which a command line cannot express.
    pub own: Option<ConsoleChange>,
    /// The command lines that the plan was made for, and when the plan was shown.
    pub planned: Vec<Vec<String>>,
    pub planned_ms: i64,
    pub plan: Option<Plan>,
    /// The plan in sentences.
    pub text: Option<PlanText>,
    /// The console waits for this plan.
    pub planning: Option<Ticket>,
    /// The change was sent, and the console waits for its answer.
    pub sent: Option<Ticket>,
    /// Whether `sent` stands for the reading of the file, which comes before the change.
    pub reads_file: bool,
    /// The secret value, read from the chosen file.
    pub file: SecretInput,
    /// The name that the user types to confirm a change that cannot be undone.
    pub typed: LineInput,
    pub note: Option<(Level, String)>,
    /// The first visible line of the plan.
    pub top: usize,
    /// The largest value of `top`, set while drawing.
    pub last_top: Cell<usize>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum ConsoleChange {
    /// Lock the connected manager.
    Lock,
    /// Send the changes that are staged in the matrix.
    Staged,
    /// Update a service with the text from the editor.
    Edited(Edited),
    /// Give a config the text from the editor.
    Config(EditedConfig),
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
    pub fn new(title: impl Into<String>, page: Page) -> Self {
        Self {
            title: title.into(),
            page,
            operation: Err(String::new()),
            own: None,
            planned: Vec::new(),
            planned_ms: 0,
            plan: None,
            text: None,
            planning: None,
            sent: None,
            reads_file: false,
            file: SecretInput::default(),
            typed: LineInput::default(),
            note: None,
            top: 0,
            last_top: Cell::new(0),
        }
    }

    /// Shows a plan that the leader or the console has made.
    pub fn set_plan(&mut self, plan: Plan, view: &ClusterView, now_ms: i64) {
        let Ok(operation) = &self.operation else { return };
        let unchanged = operation.left_out.iter().map(|reason| format!("not changed: {reason}"));
        let stays = (!plan.stays.is_empty())
            .then(|| format!("the old value stays on {} until it answers", plan.stays.join(", ")));
        let warning = Some(operation.warning).filter(|it| !it.is_empty()).map(str::to_owned);
        let warnings = unchanged.chain(stays).chain(warning);
        let mut whole = plan.clone();
        whole.checks.extend(warnings.map(|text| PlanCheck { level: CheckLevel::Warn.into(), text }));
        self.text = Some(PlanText::new(&whole, operation.rotated.as_ref(), view, now_ms));
        (self.plan, self.planned_ms) = (Some(plan), now_ms);
    }

    /// Returns the name that still has to be typed, if the focus is on its field.
    pub fn asks_for_name(&self) -> Option<&str> {
        let at_end = self.page.form.focus >= self.page.form.visible().len();
        let operation = self.operation.as_ref().ok().filter(|_| at_end)?;
        operation.typed.as_deref()
    }

    /// Whether typed characters go into a field instead of being commands.
    pub fn takes_text(&self) -> bool {
        self.asks_for_name().is_some() || self.page.form.takes_text()
    }

    pub fn wipe(&mut self) {
        self.page.form.wipe();
        self.file.clear();
    }
}

impl Model {
    /// The changes to several objects whose calls have begun, and are not all answered yet.
    pub fn batches_under_way(&self) -> Vec<Ticket> {
        let page = self.operation.as_ref().filter(|page| !page.reads_file);
        let open = page.and_then(|page| Some((page.sent?, &page.operation.as_ref().ok()?.follow)));
        let sent = self.left.iter().map(|(ticket, follow)| (*ticket, follow)).chain(open);
        sent.filter(|(_, follow)| matches!(follow, TrackedChange::Together(_))).map(|(ticket, _)| ticket).collect()
    }
}

/// A change that was accepted, with its progress.
#[derive(Debug)]
pub struct ChangeProgress {
    follow: TrackedChange,
    accepted: Accepted,
    pub state: State,
    pub text: String,
    began_ms: i64,
    /// When the change was complete or failed; 0 if it is still running.
    ended_ms: i64,
}

impl ChangeProgress {
    pub fn new(follow: TrackedChange, accepted: Accepted, began_ms: i64) -> Self {
        Self { follow, accepted, state: State::UnderWay, text: String::new(), began_ms, ended_ms: 0 }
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
        let length = if self.state == State::Failed { 6 * MESSAGE_SHOWN_MS } else { MESSAGE_SHOWN_MS };
        self.is_under_way() || now_ms.saturating_sub(self.ended_ms) < length
    }

    /// Updates the progress. Returns the result once, for the list of messages. It does not change any more.
    pub fn refresh_progress(&mut self, seen: (&ClusterView, &States), now_ms: i64) -> Option<(Level, String)> {
        if !self.is_under_way() {
            return None;
        }
        (self.state, self.text) = progress(&self.follow, &self.accepted, seen, now_ms);
        let level = match self.state {
            State::UnderWay => return None,
            State::Done => Level::Good,
            State::Failed => Level::Bad,
        };
        self.ended_ms = now_ms;
        Some((level, self.text.clone()))
    }
}
