//! Runs the change of a page once it is confirmed, or says why it cannot be run yet.

use wardroom_commands::output::Stage;

use super::{paths, plan, show_warning};
use crate::effect::Effect;
use crate::input::SecretInput;
use crate::model::operation::{DetachedJob, LastKey, OperationPage};
use crate::model::{Level, Model};
use crate::operations::{Job, Operation};

/// How long a plan must be on the screen before it can be confirmed.
///
/// This guards against stray typing. If the user types "query" while a list has the focus, the `r` opens a page and the
/// `y` would confirm it at once.
const READING_MS: i64 = 300;

/// Handles the confirmation of the open page: runs its change, or shows why it cannot run yet.
pub fn run(model: &mut Model) {
    if plan::reload_if_subject_changed(model) {
        return;
    }
    let refusal = model.operation.as_ref().and_then(|state| refusal_reason(model, state));
    let request_id = model.new_request_id();
    let Some(state) = &mut model.operation else { return };
    if let Some(reason) = refusal {
        state.last_key = LastKey::RefusedRun;
        focus_missing_input(state);
        // If the plan said that the change cannot run, compute it again. The user may have fixed a file or the cluster
        // since.
        if state.is_refused() {
            state.path_lookup = None;
            plan::replan(model);
            paths::request_lookup(model);
        }
        return show_warning(model, format!("nothing was changed: {reason}"));
    }

    let (Ok(operation), Some(page_plan)) = (&mut state.operation, &mut state.plan) else { return };
    // Drop the requests for which no plan could be made. The plan has told the user that those are not changed.
    for (index, request) in std::mem::take(&mut operation.requests).into_iter().enumerate() {
        if !page_plan.skipped_requests.contains(&index) {
            operation.requests.push(request);
        }
    }
    page_plan.skipped_requests.clear();

    let job = Job {
        requests: operation.requests.clone(),
        input: plan::standard_input(&state.page),
        stage: page_plan.stage_after_confirmation.clone(),
    };
    state.running_job = Some(request_id);
    state.note = Some((Level::Info, "the command is running; esc leaves it running".to_owned()));
    model.effects.push(Effect::Run(request_id, job));
}

/// Runs an operation in the background, without a page or a confirmation. Use this only for a command that changes
/// nothing, or for a toggle that the user can undo by pressing the same key again.
pub fn run_unconfirmed(model: &mut Model, operation: Operation) {
    let request_id = model.new_request_id();
    let job = Job { requests: operation.requests.clone(), input: None, stage: Stage::Run(None) };
    model.effects.push(Effect::Run(request_id, job));
    model.detached_jobs.push(DetachedJob { request_id, operation });
}

/// Returns the reason why the change cannot run now, or `None` if it can.
fn refusal_reason(model: &Model, state: &OperationPage) -> Option<String> {
    let Ok(operation) = &state.operation else { return Some("correct the error first".to_owned()) };
    if model.is_read_only() && operation.changes {
        return Some("this session is read-only".to_owned());
    }
    if let Some((_, error)) = state.existing_file_error() {
        return Some(error);
    }
    if state.lacks_value() {
        return Some("type or paste the value first; press tab to go to its field".to_owned());
    }
    if has_mistyped_value(state) {
        return Some("the value was only \"y\"; type the real value, or read it from a file".to_owned());
    }
    if let Some(problem) = state.page.passphrase_problem() {
        return Some(problem);
    }

    let Some(page_plan) = state.current_plan() else {
        if model.cluster.has_lost_quorum() {
            return Some("nothing can be changed without a quorum".to_owned());
        }
        return Some("the plan was not ready; check it and press the key again".to_owned());
    };
    if state.is_refused() {
        return Some("this command cannot run now; see the reason below".to_owned());
    }
    if state.needs_name_confirmation() {
        let name = page_plan.confirmation_name();
        let typed_name = state.confirmation.text().trim();
        if typed_name.is_empty() {
            return Some(format!("type {name}, and press enter"));
        }
        if typed_name != name {
            return Some(format!("the name does not match; type {name}, and press enter"));
        }
    }
    let plan_shown_for_ms = model.now_ms.saturating_sub(state.plan_shown_at_ms);
    (plan_shown_for_ms < READING_MS).then(|| "read the plan first, then press the key again".to_owned())
}

/// Whether the user has tried to confirm while the hidden field had the focus.
fn has_mistyped_value(state: &OperationPage) -> bool {
    state.page.typed_value().is_some_and(SecretInput::is_only_confirmation)
}

/// After a refused confirmation, moves the focus to the field that the user has to fill in or correct. An invalid
/// passphrase or a mistyped value is also wiped.
fn focus_missing_input(state: &mut OperationPage) {
    if let Some((position, _)) = state.existing_file_error() {
        state.page.form.focus = position;
    } else if state.needs_name_confirmation() {
        // The field for the name comes after all fields of the form.
        state.page.form.focus = state.page.form.position_after_fields();
    } else if state.operation.is_ok() && (state.page.passphrase_problem().is_some() || has_mistyped_value(state)) {
        // The rest of the form is valid. This wipes the hidden input and moves the focus to its first field.
        state.page.form.reset_secret_fields();
    }
}
