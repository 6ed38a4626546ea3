//! Keeps the state of the page on which the user prepares a change: its form, its plan (a preview of the effects) and
//! the confirmation. No change is sent before its plan has been shown.

use wardroom_api::ClusterView;
use wardroom_commands::output::Overview;

use super::{Level, Model};
use crate::effect::PathInfo;
use crate::effect::RequestId;
use crate::input::{LineInput, SecretInput};
use crate::operations::CombinedPlan;
use crate::operations::form::{FormError, PathUse};
use crate::operations::{EditedConfig, EditedService, Operation, OperationError, Page};
use crate::widgets::Text;

#[derive(Debug)]
pub struct OperationPage {
    pub page: Page,
    /// The operation that the form describes, or the error in the form.
    pub operation: Result<Operation, OperationError>,
    /// The command lines from which `operation` was made.
    pub lines: Vec<Vec<String>>,
    /// The latest plan. It stays on the screen until the plan for newer input arrives. See [`Self::current_plan`].
    pub plan: Option<CombinedPlan>,
    pub is_plan_outdated: bool,
    /// The description of the plan that the user reads.
    pub overview: Option<Overview>,
    /// When the displayed description of the plan (`overview`) last changed.
    pub plan_shown_at_ms: i64,
    /// The background job that is computing a plan, if any.
    pub planning: Option<PlanningJob>,
    /// What a command has printed before it failed.
    pub failure_output: Vec<Text>,
    /// The lookup of the path that the user has typed last.
    pub path_lookup: Option<PathLookup>,
    /// The job that runs the confirmed change, while the console waits for its result.
    pub running_job: Option<RequestId>,
    /// Whether earlier, failed attempts to run this change have modified the cluster anyway.
    pub changed: Changed,
    /// Warnings about the typed value, which are shown with the plan.
    pub value_warnings: Vec<String>,
    /// The name that the user types to confirm a change that cannot be undone.
    pub confirmation: LineInput,

    pub last_key: LastKey,
    pub note: Option<(Level, String)>,
    /// Whether the last key was `esc`. Typed input is discarded only by a second `esc`.
    pub was_esc_pressed: bool,
    /// The first visible line of the plan.
    pub top: usize,
    /// The largest value of `top` that the last frame allowed.
    pub max_top: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changed {
    Nothing,
    Partly,
    /// A change was sent but timed out, so the cluster may or may not have made it.
    Unknown,
}

/// What the previous key press on an operation's page did.
///
/// A user may type a word while no text field has the focus. This helps to detect that, so that a `y` in the word does
/// not confirm the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastKey {
    /// A character that no field accepted.
    Stray,
    /// The confirmation key (`y`), when the console did not accept it. The user may press it again to confirm, or may
    /// go on typing a word that starts with it.
    RefusedRun,
    /// A key that moved the focus to another field, where the user may expect to type.
    MovedFocus,
    Other,
}

/// A command that is running in the background without a page, either because it needs none or because the user has
/// closed it.
#[derive(Debug)]
pub struct DetachedJob {
    pub request_id: RequestId,
    pub operation: Operation,
}

#[derive(Debug)]
pub struct PathLookup {
    pub typed_path: String,
    pub request_id: RequestId,
    /// The result of the lookup, or `None` until it has arrived.
    pub info: Option<PathInfo>,
}

/// What is open in the user's editor.
#[derive(Debug)]
pub enum Editing {
    Service(EditedService),
    /// We are fetching the text of a config; the fields are the request and the config's id. The editor opens next.
    Reading(RequestId, String),
    Config(EditedConfig),
}

/// The latest paste that arrived as ordinary key presses, because the terminal does not support bracketed paste. A long
/// paste arrives in chunks, so more of it may follow.
#[derive(Clone, Copy, Debug)]
pub struct UnmarkedPaste {
    pub at_ms: i64,
    pub has_line_end: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct PlanningJob {
    pub id: RequestId,
    /// Whether the form has changed since the job began, which makes its result outdated.
    pub has_input_changed: bool,
}

impl OperationPage {
    pub fn new(page: Page, operation: Result<Operation, OperationError>) -> Self {
        Self {
            lines: page.command_lines(),
            page,
            operation,
            plan: None,
            is_plan_outdated: true,
            overview: None,
            plan_shown_at_ms: 0,
            planning: None,
            failure_output: Vec::new(),
            path_lookup: None,
            running_job: None,
            changed: Changed::Nothing,
            value_warnings: Vec::new(),
            confirmation: LineInput::default(),

            last_key: LastKey::Other,
            note: None,
            was_esc_pressed: false,
            top: 0,
            max_top: 0,
        }
    }

    pub fn set_plan(&mut self, plan: CombinedPlan, view: &ClusterView, now_ms: i64) {
        self.plan = Some(plan);
        self.is_plan_outdated = false;
        self.describe_plan(view, now_ms);
    }

    /// Rebuilds `overview`, the text of the plan that the user reads, from the plan and the warnings about the typed
    /// value. While the form is incomplete or invalid, or there is no plan yet, `overview` stays as it is.
    pub fn describe_plan(&mut self, view: &ClusterView, now_ms: i64) {
        if self.operation.is_ok()
            && let Some(page_plan) = &self.plan
        {
            self.overview = Some(page_plan.plan.overview(&self.value_warnings, view, now_ms));
            self.plan_shown_at_ms = now_ms;
        }
    }

    /// The plan, if it was made for the present input.
    pub fn current_plan(&self) -> Option<&CombinedPlan> {
        if self.is_plan_outdated { None } else { self.plan.as_ref() }
    }

    /// Whether the current plan says that the change cannot run.
    pub fn is_refused(&self) -> bool {
        self.current_plan().is_some_and(|page_plan| !page_plan.plan.effects.runnable)
    }

    /// Whether to wait with computing the plan until the user leaves the current field. We wait if the plan is too slow
    /// to compute for each key, or if it would read a file whose path is only half typed.
    pub fn is_planning_deferred(&self) -> bool {
        let form = &self.page.form;
        (self.page.has_slow_plan && form.takes_text()) || form.focused_path_use() == Some(PathUse::Existing)
    }

    /// Whether the user must confirm by typing the name of the affected object, because the change cannot be undone.
    pub fn needs_name_confirmation(&self) -> bool {
        self.operation.as_ref().is_ok_and(|operation| operation.command.destroys)
    }

    /// Whether the page can show the equivalent shell command. While the user has yet to pick an option, such as a
    /// secret, the command is hidden, because it would name an option that the user has not chosen.
    pub fn has_command_line(&self) -> bool {
        let lacks_choice = matches!(
            self.operation,
            Err(OperationError::Form(FormError::NoSuchOption { .. } | FormError::NotChosen { .. }))
        );
        !lacks_choice && !self.lines.iter().all(Vec::is_empty)
    }

    /// Returns the result of the latest lookup, if that lookup was for this path.
    pub fn path_info(&self, path: &str) -> Option<&PathInfo> {
        let lookup = self.path_lookup.as_ref()?;
        if lookup.typed_path == path { lookup.info.as_ref() } else { None }
    }

    /// Finds a field that should name a new file, but names an existing one. Returns its position and an error message.
    pub fn existing_file_error(&self) -> Option<(usize, String)> {
        for (position, path) in self.page.form.new_paths() {
            if self.path_info(path).is_some_and(|info| info.file.is_ok()) {
                return Some((position, format!("{path} already exists; specify a new file")));
            }
        }
        None
    }

    /// Whether the change needs a secret value from the form, and the user has not entered one yet.
    pub fn lacks_value(&self) -> bool {
        let needs_value = self.operation.as_ref().is_ok_and(|operation| operation.reads_input);
        needs_value && self.page.typed_value().is_none_or(SecretInput::is_empty)
    }

    /// If the focus is on the confirmation field, returns the name that the user must type there. The name is empty
    /// until the plan has arrived.
    pub fn name_to_confirm(&self) -> Option<&str> {
        // The field for the name comes after all fields of the form.
        let is_focus_in_form = self.page.form.focus < self.page.form.visible_indexes().len();
        if !self.needs_name_confirmation() || is_focus_in_form {
            return None;
        }
        Some(self.plan.as_ref().map_or_default(CombinedPlan::confirmation_name))
    }

    /// Whether the next `esc` only shows a warning, because leaving the page would discard typed input.
    pub fn warns_before_leaving(&self) -> bool {
        !self.was_esc_pressed && self.running_job.is_none() && self.page.form.has_typed_input()
    }

    /// Whether typed characters go into a field instead of being commands.
    pub fn takes_text(&self) -> bool {
        self.name_to_confirm().is_some() || self.page.form.takes_text()
    }

    /// Whether a typed letter goes to the form, instead of triggering the action that it is bound to.
    ///
    /// If the form is waiting for a secret value, a letter starts that value even before its field has the focus. The
    /// exception is the key that runs the change (`is_run_key`), because users press it out of habit.
    pub fn takes_letter(&self, letter: char, is_run_key: bool) -> bool {
        let form = &self.page.form;
        let may_start_value = form.awaits_value_below() || self.may_start_value_early();
        self.takes_text() || form.searches_with_letter(letter, is_run_key) || (may_start_value && !is_run_key)
    }

    /// Whether the focus has just reached the choice of where the value comes from. Users often start typing the value
    /// there, one field too early, so a `y` is not a confirmation.
    pub fn may_start_value_early(&self) -> bool {
        self.last_key == LastKey::MovedFocus && self.page.form.is_on_value_source_choice() && !self.takes_text()
    }

    /// Erases the secret values that were typed into the form.
    pub fn wipe(&mut self) {
        self.page.form.wipe();
    }
}

impl Model {
    /// The ids of the running jobs that change the cluster. Each may consist of several calls.
    pub fn changes_under_way(&self) -> Vec<RequestId> {
        let detached_changes = self.detached_jobs.iter().filter(|job| !job.operation.only_reads());
        let mut request_ids: Vec<RequestId> = detached_changes.map(|job| job.request_id).collect();
        if let Some(page) = &self.operation
            && let Some(request_id) = page.running_job
        {
            request_ids.push(request_id);
        }
        request_ids
    }
}
