//! Keeps the state of an operation's page. No change is sent before its plan has been shown.

use wardroom_api::ClusterView;
use wardroom_commands::output::Overview;

use super::{Level, Model};
use crate::effect::PathInfo;
use crate::effect::RequestId;
use crate::input::{LineInput, SecretInput};
use crate::operations::ShownPlan;
use crate::operations::form::{FormError, PathUse};
use crate::operations::{Edited, EditedConfig, Operation, OperationError, Page};
use crate::widgets::Text;

#[derive(Debug)]
pub struct OperationPage {
    pub page: Page,
    /// What the form describes, or the mistake in it.
    pub operation: Result<Operation, OperationError>,
    /// The command lines from which `operation` was made.
    pub lines: Vec<Vec<String>>,
    /// It stays on the screen until the plan for newer input arrives. See [`Self::current_plan`].
    pub plan: Option<ShownPlan>,
    pub is_plan_outdated: bool,
    /// The plan in sentences, and when it appeared.
    pub overview: Option<Overview>,
    pub planned_ms: i64,
    /// The job that makes a plan, and whether the input has changed since it began.
    pub planning: Option<(RequestId, bool)>,
    /// What a command has printed before it failed.
    pub printed: Vec<Text>,
    /// What is at the path that the user types.
    pub path: Option<PathLookup>,
    /// The change was confirmed, and the console waits for its result.
    pub sent: Option<RequestId>,
    /// What the attempts so far have done to the cluster.
    pub changed: Changed,
    /// What is odd about the typed value, as the plan shows it.
    pub value_warnings: Vec<String>,
    /// The name that the user types to confirm a change that cannot be undone.
    pub confirmation: LineInput,

    pub last_key: LastKey,
    pub note: Option<(Level, String)>,
    /// Whether the last key was an `esc` that would have discarded typed input.
    pub was_asked_to_leave: bool,
    /// The first visible line of the plan.
    pub top: usize,
    /// The largest value of `top` in the last frame.
    pub last_top: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changed {
    Nothing,
    Partly,
    /// A change was sent, and nobody has said if it was made.
    Unknown,
}

/// Tells whether the next character continues a text that no field has taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastKey {
    /// A character that no field took.
    Stray,
    /// A confirmation that was refused. It may be pressed again, or have been the first letter of a word.
    RefusedRun,
    /// A key that has led to another field, where the user may expect to type.
    MovedFocus,
    Other,
}

/// A job whose page is closed, or that had none.
#[derive(Debug)]
pub struct DetachedJob {
    pub request_id: RequestId,
    pub operation: Operation,
}

#[derive(Debug)]
pub struct PathLookup {
    pub typed: String,
    pub request_id: RequestId,
    /// `None` until the answer has arrived.
    pub found: Option<PathInfo>,
}

/// What is open in the user's editor.
#[derive(Debug)]
pub enum Editing {
    Service(Edited),
    /// The editor opens when this call has read the config with this id.
    Reading(RequestId, String),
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
            lines: page.lines(),
            page,
            operation,
            plan: None,
            is_plan_outdated: true,
            overview: None,
            planned_ms: 0,
            planning: None,
            printed: Vec::new(),
            path: None,
            sent: None,
            changed: Changed::Nothing,
            value_warnings: Vec::new(),
            confirmation: LineInput::default(),

            last_key: LastKey::Other,
            note: None,
            was_asked_to_leave: false,
            top: 0,
            last_top: 0,
        }
    }

    pub fn set_plan(&mut self, plan: ShownPlan, view: &ClusterView, now_ms: i64) {
        self.plan = Some(plan);
        self.is_plan_outdated = false;
        self.describe_plan(view, now_ms);
    }

    /// Puts the plan and the warnings about the value into sentences.
    pub fn describe_plan(&mut self, view: &ClusterView, now_ms: i64) {
        if let (Ok(_), Some(shown)) = (&self.operation, &self.plan) {
            self.overview = Some(shown.plan.overview(&self.value_warnings, view, now_ms));
            self.planned_ms = now_ms;
        }
    }

    /// The plan, if it was made for the present input.
    pub fn current_plan(&self) -> Option<&ShownPlan> {
        self.plan.as_ref().filter(|_| !self.is_plan_outdated)
    }

    pub fn is_refused(&self) -> bool {
        self.current_plan().is_some_and(|shown| !shown.plan.effects.runnable)
    }

    /// Whether the plan is made only once the focus has left this field, because it would read a half typed path.
    pub fn plan_waits(&self) -> bool {
        let form = &self.page.form;
        (self.page.has_slow_plan && form.takes_text()) || form.focused_path_use() == Some(PathUse::Existing)
    }

    /// Whether the change is confirmed with the name of its object, because it cannot be undone.
    pub fn needs_name(&self) -> bool {
        self.operation.as_ref().is_ok_and(|operation| operation.command.destroys)
    }

    /// Whether a shell can do the same. Without a choice, the line would name an object that nobody has chosen.
    pub fn has_command_line(&self) -> bool {
        let lacks_choice = matches!(
            self.operation,
            Err(OperationError::Form(FormError::NoSuchOption { .. } | FormError::NotChosen { .. }))
        );
        !lacks_choice && !self.lines.iter().all(Vec::is_empty)
    }

    /// What is known about this path.
    pub fn found_at(&self, path: &str) -> Option<&PathInfo> {
        self.path.as_ref().filter(|lookup| lookup.typed == path)?.found.as_ref()
    }

    /// If a field names a file to create that exists: the place of that field, and what to tell the user.
    pub fn taken_path(&self) -> Option<(usize, String)> {
        let is_taken = |path: &str| self.found_at(path).is_some_and(|found| found.file.is_ok());
        let (place, path) = self.page.form.new_paths().find(|(_, path)| is_taken(path))?;
        Some((place, format!("{path} already exists; specify a new file")))
    }

    /// Whether the change needs a typed value, and has none yet.
    pub fn lacks_value(&self) -> bool {
        let is_typed = self.operation.as_ref().is_ok_and(|operation| operation.reads_input);
        is_typed && self.page.typed_value().is_none_or(SecretInput::is_empty)
    }

    /// The name that has to be typed, if the focus is on its field. It is empty until the plan has arrived.
    pub fn name_to_confirm(&self) -> Option<&str> {
        if !self.needs_name() || self.page.form.focus < self.page.form.visible().len() {
            return None;
        }
        Some(self.plan.as_ref().map_or("", ShownPlan::name))
    }

    /// Whether the next `esc` only asks, because it would discard typed input.
    pub fn asks_before_leaving(&self) -> bool {
        !self.was_asked_to_leave && self.sent.is_none() && self.page.form.has_typed_input()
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
    }
}

impl Model {
    /// The changes that have begun and are not finished. Each may consist of several calls.
    pub fn changes_under_way(&self) -> Vec<RequestId> {
        let detached = self.detached_jobs.iter().filter(|job| !job.operation.only_reads()).map(|job| job.request_id);
        detached.chain(self.operation.as_ref().and_then(|page| page.sent)).collect()
    }
}
