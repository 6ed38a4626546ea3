//! Keeps the plan of a page up to date with its form, and reloads the page when one of its objects changes.

use wardroom_api::v1::{Confidential, Reading, UpdateState};
use wardroom_commands::output::{Stage, Transcript};
use wardroom_commands::secret_value::{self, Addition};
use wardroom_view::{format, members, rotations};
use zeroize::Zeroizing;

use super::{known_values, paths, show_warning};
use crate::effect::Effect;
use crate::model::operation::PlanningJob;
use crate::model::operation::{LastKey, OperationPage};
use crate::model::{Dirty, Model};
use crate::operations::catalog::{edit_config, edit_service, grant_secret, typed};
use crate::operations::{
    CombinedPlan, ConsoleChange, Job, Operation, OperationError, Origin, Page, Subject, in_form_words,
};
use crate::rows::selection;
use crate::update::SUBJECTS_FOLLOWED_MAX;

/// Turns the page's current input into an operation that can run. Fails if the input is invalid, or if one of the
/// page's objects has changed since it was opened.
pub fn to_operation(model: &Model, page: &Page) -> Result<Operation, OperationError> {
    let view = &model.cluster;
    if let Some(subject) = page.changed_subject(view) {
        return Err(OperationError::Outdated(subject.name().to_owned()));
    }
    match &page.console_change {
        Some(ConsoleChange::GrantEdits) => Ok(grant_secret::staged_operation(&model.staged)),
        Some(ConsoleChange::Edited(edited)) => edit_service::operation(edited, view),
        Some(ConsoleChange::Config(edited)) => edit_config::operation(edited, view),
        None => {
            page.check()?;
            Operation::from_lines(page.command_lines()).map_err(|error| error.with_field_label(&page.form))
        }
    }
}

/// Returns what the page's commands get as standard input (the file name `-`): the text of an edited config, or the
/// content of the form's secret field.
pub fn standard_input(page: &Page) -> Option<Confidential> {
    match &page.console_change {
        Some(ConsoleChange::Config(edited)) => Some(Confidential::new(edited.text.clone())),
        _ => page.hidden_input(),
    }
}

/// Brings the warnings, the plan and the path lookup up to date after the form may have changed.
pub fn refresh(model: &mut Model) {
    let Some(state) = &mut model.operation else { return };
    let warnings = typed_value_warnings(state, model.now_ms);
    if warnings != state.value_warnings {
        state.value_warnings = warnings;
        state.describe_plan(&model.cluster, model.now_ms);
    }

    // A form can become valid or invalid without any change to its command lines.
    let was_or_is_invalid = matches!(state.operation, Err(OperationError::Form(_))) || state.page.check().is_err();
    // While planning is put off until the user leaves a field, always treat the plan as outdated. It may depend on
    // input that is not in the command lines, such as a secret field or a file.
    if state.page.command_lines() != state.lines || was_or_is_invalid || state.is_planning_deferred() {
        replan(model);
    } else {
        request_plan_if_needed(model);
    }
    paths::request_lookup(model);
}

/// Converts the form to an operation again, marks the plan as outdated, and requests a new one. This also scrolls the
/// plan to its top, and clears the output of a failed attempt.
pub fn replan(model: &mut Model) {
    let Some(mut state) = model.operation.take() else { return };
    state.operation = to_operation(model, &state.page);
    state.lines = state.page.command_lines();
    state.is_plan_outdated = true;
    // If a job is still planning for the previous input, its result will be discarded.
    if let Some(job) = &mut state.planning {
        job.has_input_changed = true;
    }
    state.failure_output.clear();
    state.top = 0;
    model.operation = Some(state);
    request_plan_if_needed(model);
}

/// Starts the job that computes a plan, if the current plan is outdated. Only one such job runs at a time, however fast
/// the user types.
fn request_plan_if_needed(model: &mut Model) {
    let request_id = model.new_request_id();
    let Some(state) = &mut model.operation else { return };
    let Ok(operation) = &state.operation else { return };
    if !state.is_plan_outdated || state.planning.is_some() {
        return;
    }
    if !operation.has_plan() {
        let plan = CombinedPlan::without_effects(operation, &state.page.title(), state.page.verb);
        return state.set_plan(plan, &model.cluster, model.now_ms);
    }
    if state.is_planning_deferred() {
        return;
    }

    // Planning gets the secret input only if it cannot be half typed. A slow plan is computed after the user has left
    // the field, and a `console_change`, such as text from the editor, is not typed on this page.
    let is_input_complete = state.page.has_slow_plan || state.page.console_change.is_some();
    let input = if is_input_complete { standard_input(&state.page) } else { None };
    let job = Job { requests: operation.requests.clone(), input, stage: Stage::Plan };
    state.planning = Some(PlanningJob { id: request_id, has_input_changed: false });
    model.effects.push(Effect::Run(request_id, job));
}

/// Shows the plan that a job has computed. If the input has changed meanwhile, requests another plan instead.
pub fn on_plan_computed(model: &mut Model, mut transcripts: Vec<Transcript>) {
    let Some(state) = &mut model.operation else { return };
    let finished_job = state.planning.take();
    let is_for_current_input = finished_job.is_some_and(|job| !job.has_input_changed);
    let operation = match &state.operation {
        Ok(operation) if is_for_current_input => operation,
        _ => return request_plan_if_needed(model),
    };

    // `operator exposure --rotate` makes no plan if all values must be rotated by hand. List those values instead.
    if let [Transcript { plans, notes, error: None, .. }] = transcripts.as_mut_slice()
        && plans.is_empty()
        && let Some(plan) = known_values::manual_plan(operation, &model.cluster, model.now_ms)
    {
        plans.push(plan);
        notes.clear();
    }
    if !state.page.form.fields.is_empty() {
        for hint in transcripts.iter_mut().filter_map(|transcript| transcript.error.as_mut()?.hint.as_mut()) {
            *hint = in_form_words(hint);
        }
    }
    let plan = CombinedPlan::new(transcripts, operation, &state.page.title(), &model.cluster);
    state.set_plan(plan, &model.cluster, model.now_ms);
}

/// Checks whether an object that the open page applies to has changed in the cluster, and returns true if so. The page
/// is then rebuilt with the new data. If that is not possible, it shows an error.
pub fn reload_if_subject_changed(model: &mut Model) -> bool {
    let Some(state) = &model.operation else { return false };
    if state.running_job.is_some() {
        return false;
    }
    let Some(subject) = state.page.changed_subject(&model.cluster) else { return false };
    let shows_error_already = matches!(state.operation, Err(OperationError::Outdated(_)));
    if shows_error_already {
        return true;
    }

    let name = subject.name().to_owned();
    let reloaded_page = reload_page(model, &state.page);
    model.request_frame(Dirty::Now);
    let Some(reloaded_page) = reloaded_page else {
        // Replanning notices the change, and puts the error on the page.
        replan(model);
        return true;
    };

    super::open(model, reloaded_page);
    if let Some(state) = &mut model.operation {
        // The user may be in the middle of typing. Drop those characters, because they were meant for the old page.
        state.last_key = LastKey::Stray;
    }
    let text = format!("{name} has changed, so this page was reloaded: check it, then press tab or enter to continue");
    show_warning(model, text);
    true
}

/// What the open plan depends on besides its objects.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct PlanBasis {
    reachable_nodes: usize,
    /// The active tasks of the services whose files the plan changes.
    tasks: usize,
    /// Those of them that are on an unreachable node.
    cut_off_tasks: usize,
    /// For a rotation: unfinished updates and rotations, and files that nobody has read.
    awaited_changes: usize,
}

impl PlanBasis {
    pub fn of(model: &Model) -> Self {
        let view = &model.cluster;
        let state = model.operation.as_ref().filter(|state| state.running_job.is_none());
        let Some(plan) = state.and_then(|state| state.plan.as_ref()) else { return Self::default() };
        let reachable_nodes =
            view.nodes.values().filter(|node| !node.runner && !members::is_node_unreachable(view, node)).count();
        let rotated = plan.plan.rotated.as_ref().map_or_default(|rotated| rotated.secret_ids.as_slice());
        let secret_ids = rotated.iter().chain(plan.plan.revoked.iter().map(|revoked| &revoked.secret_id));
        let with_edits =
            plan.plan.grants.iter().take(SUBJECTS_FOLLOWED_MAX).filter_map(|edit| view.service_named(&edit.service));
        let mut basis = Self { reachable_nodes, ..Self::default() };
        for service in secret_ids.take(SUBJECTS_FOLLOWED_MAX).flat_map(|id| view.services_granted(id)).chain(with_edits)
        {
            basis.tasks += view.tasks_of_service(&service.id).filter(|task| format::is_active(task)).count();
            basis.cut_off_tasks += members::cut_off_tasks(view, &service.id).count();
        }
        let [secret_id] = rotated else { return basis };
        let updates = view.services_granted(secret_id).filter_map(|service| service.update_status.as_ref());
        let awaited_changes = updates
            .filter(|update| matches!(update.state(), UpdateState::Updating | UpdateState::RollbackStarted))
            .count()
            + usize::from(view.rotation_of_secret(secret_id).is_some_and(rotations::is_running))
            + view.file_records_of_secret(secret_id).filter(|file| file.reading() == Reading::Watched).count();
        Self { awaited_changes, ..basis }
    }

    pub fn outdates(self, earlier: Self) -> bool {
        Self { awaited_changes: earlier.awaited_changes, ..self } != earlier
            || self.awaited_changes < earlier.awaited_changes
    }
}

/// Builds the page again with current data, the same way that it was first opened.
///
/// Returns `None` if that fails, or if the new page would apply to other objects. That happens if the page's object was
/// removed, and the selection has moved to the next row.
fn reload_page(model: &Model, page: &Page) -> Option<Page> {
    let selected = selection::operation_targets(model);
    let new_page = match page.origin.as_ref()? {
        Origin::Action(id) => id.page(&selected).ok()?,
        Origin::Typed(args) => typed::page(args, &selected).ok()?,
    };
    let has_same_subjects = new_page.subjects.iter().map(Subject::name).eq(page.subjects.iter().map(Subject::name));
    has_same_subjects.then_some(new_page)
}

/// Returns the warnings about the typed value of a secret, such as whitespace that a paste has added to it.
fn typed_value_warnings(state: &OperationPage, now_ms: i64) -> Vec<String> {
    // Only `secret` commands store the input exactly as typed. Others trim it, so stray whitespace needs no warning.
    let is_secret = state.operation.as_ref().is_ok_and(|operation| operation.command.noun == "secret");
    let value = match state.page.typed_value() {
        Some(input) if is_secret => Zeroizing::new(input.copy()),
        _ => Zeroizing::new(Vec::new()),
    };
    let has_several_lines = value.trim_ascii_end().contains(&b'\n');

    let mut warnings = Vec::new();
    for addition in secret_value::additions(&value) {
        match addition {
            // A text of several lines, such as a key, usually ends with a newline.
            Addition::Newline if has_several_lines => {}
            Addition::Newline => warnings.push(format!("{addition}, which is kept; backspace removes it")),
            _ => warnings.push(format!("{addition}, which is kept")),
        }
    }
    if let Some(note) = secret_value::placeholder_note(&value) {
        warnings.push(note);
    }
    warnings.extend(secret_value::certificate_warnings(&value, now_ms));
    warnings
}
