//! Handles the page on which the user prepares and confirms a change: opens it, handles its keys, and keeps its plan
//! (the preview of the effects) up to date.

mod confirm;
pub mod edit;
mod focus;
pub mod grants;
mod known_values;
pub mod paths;
mod plan;
mod result;

pub use confirm::run_unconfirmed;
pub use plan::{PlanBasis, reload_if_subject_changed, replan};
pub use result::{on_job_finished, show_quorum_recovery};

use crate::effect::{Effect, RequestId};
use crate::input::{Code, Key};
use crate::keymap::Action;
use crate::lesson::file::Format;
use crate::model::operation::{DetachedJob, LastKey, OperationPage};
use crate::model::{Dirty, Level, Model};
use crate::operations::{Operation, OperationId, Page};
use crate::rows::selection;
use crate::update::{main_screen_of_key, navigation};

/// The number of lines by which the page keys scroll a plan.
const SCROLL_LINES: usize = 5;

/// Opens the page of an operation for the selected or marked rows. Pausing or resuming a rotation runs at once instead,
/// because the same key undoes it.
pub fn open_selected(model: &mut Model, id: OperationId) {
    if let Err(error) = id.check_supported(&model.cluster, model.is_demo) {
        return model.show_message(Level::Info, error.to_string());
    }
    let selected = selection::operation_targets(model);
    let page = if lesson_expects_former_page(model, id) { id.legacy_page(&selected) } else { id.page(&selected) };
    match page {
        Ok(page) if id == OperationId::PauseOrResumeRotation => match Operation::from_lines(page.command_lines()) {
            Ok(operation) => run_unconfirmed(model, operation),
            Err(error) => model.show_message(Level::Warn, error.to_string()),
        },
        Ok(page) => open(model, page),
        Err(error) => model.show_message(Level::Info, error.to_string()),
    }
}

/// Whether to open the old layout of this operation's page. That is the case while a lesson is replaying keys that may
/// have been recorded with the old layout: on any page in a lesson of the old file format, and on the page for granting
/// a secret in every lesson.
fn lesson_expects_former_page(model: &Model, id: OperationId) -> bool {
    let is_first_format = model.lesson_state.as_ref().is_some_and(|state| state.lesson.format == Format::First);
    model.is_demonstrating() && (is_first_format || id == OperationId::GrantSecret)
}

/// Opens the page of an operation, and starts to compute its plan.
pub fn open(model: &mut Model, new_page: Page) {
    model.overlay = None;
    // Hide the messages that were shown before this page.
    model.opened_ms = model.now_ms;
    let operation = plan::to_operation(model, &new_page);
    let mut state = OperationPage::new(new_page, operation);
    // If the user must type a name to confirm, start with the focus in that field. Otherwise the letters of the name
    // would trigger actions.
    if state.needs_name_confirmation() {
        state.page.form.focus = state.page.form.position_after_fields();
    }
    // The keys of a lesson were written for a page that starts on the choice.
    if state.page.form.awaits_value_below() && !model.is_demonstrating() {
        state.page.form.focus_next();
    }
    model.operation = Some(Box::new(state));
    plan::refresh(model);
}

/// Handles a key on the page of an operation.
///
/// Users sometimes type a word while no text field has the focus. Much of the logic here ensures that a `y` in such a
/// word does not confirm the change.
pub fn handle_key(model: &mut Model, action: Option<Action>, key: Key) {
    if can_digit_close_running_page(model)
        && let Some(index) = main_screen_of_key(model, key)
    {
        close(model);
        return navigation::show_main_screen(model, index);
    }
    let Some(state) = &mut model.operation else { return };

    let is_stray_character = key.typed_char().is_some() && continues_stray_text(state, action);
    // Only the first character may start the value. Had an earlier one been taken for a command, it would be missing.
    if !is_stray_character && state.may_start_value_early() && key.typed_char().is_some_and(|letter| letter != ' ') {
        state.page.focus_empty_value();
    }
    state.last_key = LastKey::Other;
    let wants_editor = reopens_editor(state, action);
    // A letter that goes into a field does not trigger the action that it is bound to.
    let is_run_key = action == Some(Action::Run);
    let is_field_input = key.typed_char().is_some_and(|letter| state.takes_letter(letter, is_run_key));
    let action = if is_field_input { None } else { action };

    // This depends on whether the previous key was esc, so ask before recording the current key.
    let must_warn = state.warns_before_leaving();
    state.was_esc_pressed = action == Some(Action::Back);
    if action == Some(Action::Back) {
        if must_warn {
            return show_warning(model, "press esc again to discard what you have typed");
        }
        return close(model);
    }
    if state.running_job.is_some() {
        return;
    }
    if is_stray_character {
        return refuse_stray_character(state);
    }

    state.note = None;
    let is_confirmation = match action {
        Some(Action::Run) => true,
        Some(Action::Accept) => state.name_to_confirm().is_some(),
        _ => false,
    };
    if is_confirmation {
        confirm::run(model);
    } else if wants_editor {
        edit::reopen(model);
    } else if action == Some(Action::Copy) {
        copy_command_lines(model);
    } else {
        handle_form_key(model, action, key);
    }
}

/// Handles a key that moves the focus, scrolls the plan or edits a field, and then brings the plan up to date.
fn handle_form_key(model: &mut Model, action: Option<Action>, key: Key) {
    let is_demonstrating = model.is_demonstrating();
    if action == Some(Action::Accept)
        && let Some(state) = model.operation.as_mut().filter(|state| state.page.form.focused_list().is_some())
    {
        // Where the focus goes next depends on whether this choice completes the form.
        state.page.form.accept_in_list();
        plan::refresh(model);
    }
    let Some(state) = &mut model.operation else { return };
    let previous_focus = state.page.form.focus;
    let is_typing_name = state.name_to_confirm().is_some();
    // Lessons were written for lists in which these arrows moved to another field.
    let is_in_list = state.page.form.focused_list().is_some() && !is_demonstrating;
    match action {
        Some(Action::Accept) => focus::advance(state),
        Some(Action::Next | Action::Previous) if matches!(key.code, Code::Down | Code::Up) && is_in_list => {
            state.page.form.step_in_list(if key.code == Code::Down { 1 } else { -1 });
        }
        Some(Action::Next) => {
            // The down arrow has this action too, but only tab completes a path.
            let has_completed_path = key.code == Code::Tab && paths::complete(state);
            if !has_completed_path {
                state.page.form.focus_next();
            }
        }
        Some(Action::Previous) => state.page.form.focus_previous(),
        Some(Action::PageDown) => state.top = (state.top + SCROLL_LINES).min(state.max_top),
        Some(Action::PageUp) => state.top = state.top.saturating_sub(SCROLL_LINES),
        Some(Action::Clear) if is_typing_name => state.confirmation.clear(),
        Some(Action::Clear) => state.page.form.clear(),
        _ if is_typing_name => state.confirmation.handle_key(key),
        _ => {
            if key.typed_char().is_some_and(|character| !state.page.form.accepts_character(character)) {
                return refuse_stray_character(state);
            }
            if let Err(error) = state.page.form.handle_key(key) {
                state.note = Some((Level::Warn, error.to_string()));
            }
        }
    }

    // Who moves to a choice with its own arrows has chosen, and may confirm at once.
    if state.page.form.focus != previous_focus && !matches!(key.code, Code::Left | Code::Right) {
        state.last_key = LastKey::MovedFocus;
    }
    plan::refresh(model);
}

/// Whether a typed character probably belongs to a word that the user is typing outside any text field, judging by the
/// previous key. If so, it must not trigger `action`, the action that it is bound to.
fn continues_stray_text(state: &OperationPage, action: Option<Action>) -> bool {
    let is_run_key = action == Some(Action::Run);
    match state.last_key {
        LastKey::Stray => true,
        // The previous key was a `y` that we refused. Take it as the start of a word, unless the user now presses `y`
        // again, reopens the editor, or is typing into a field.
        LastKey::RefusedRun => !is_run_key && !reopens_editor(state, action) && !state.takes_text(),
        LastKey::MovedFocus => is_run_key && state.may_start_value_early(),
        LastKey::Other => false,
    }
}

fn reopens_editor(state: &OperationPage, action: Option<Action>) -> bool {
    action == Some(Action::Edit) && edit::has_edited_text(state)
}

/// Whether a digit may close the page and switch screens while the page's change is running. It may not if the page has
/// typed input or edits, which the user would need for another try if the change fails.
fn can_digit_close_running_page(model: &Model) -> bool {
    let Some(state) = &model.operation else { return false };
    state.running_job.is_some() && !state.page.form.has_typed_input() && state.page.console_change.is_none()
}

/// Drops a character that no field accepts, and shows a warning. This also makes the page drop all further characters,
/// so that the rest of a word cannot trigger actions, until the user presses a key such as tab or enter.
fn refuse_stray_character(state: &mut OperationPage) {
    state.last_key = LastKey::Stray;
    let form = &state.page.form;
    let advice = if form.awaits_value_below() {
        "press tab to go to the value field"
    } else if form.is_on_value_source_choice() {
        "to enter a value, choose \"type or paste\"; to confirm, press enter first"
    } else if form.takes_digits() {
        "this field accepts only digits; press enter to leave it"
    } else {
        "no text field is selected; press enter, and then confirm"
    };
    state.note = Some((Level::Warn, format!("nothing was changed: {advice}")));
}

/// Copies the shell commands that are equivalent to the page to the clipboard.
fn copy_command_lines(model: &mut Model) {
    let Some(state) = &model.operation else { return };
    if !state.has_command_line() {
        return show_warning(model, "there is no single equivalent command");
    }
    // Add the options that select this cluster, such as `--context prod`.
    let lines = model.options.advice.add_cluster_options(&state.page.shell_commands().join("\n"));
    model.show_message(Level::Info, "the command was sent to the terminal's clipboard, if it has one");
    model.effects.push(Effect::Copy(lines));
}

/// Closes the page and wipes its secret input. A change that was sent keeps running, and still reports its result.
fn close(model: &mut Model) {
    let Some(mut state) = model.operation.take() else { return };
    state.wipe();
    if let (Some(request_id), Ok(operation)) = (state.running_job, state.operation) {
        model.detached_jobs.push(DetachedJob { request_id, operation });
    }
}

/// Pastes text into the form. The field in which the user confirms a change by typing the object's name refuses pastes,
/// because that name is meant to be typed deliberately.
pub fn paste(model: &mut Model, text: &str) {
    let Some(state) = &mut model.operation else { return };
    if state.running_job.is_some() {
        return;
    }
    state.note = if state.name_to_confirm().is_some() {
        Some((Level::Warn, "type the name to confirm; pasting is not accepted".to_owned()))
    } else if let Err(error) = state.page.paste(text) {
        Some((Level::Warn, error.to_string()))
    } else {
        None
    };
    plan::refresh(model);
}

/// Shows a warning on the open page, if there is one.
pub fn show_warning(model: &mut Model, text: impl Into<String>) {
    if let Some(state) = &mut model.operation {
        state.note = Some((Level::Warn, text.into()));
    }
}

/// Shows the progress of a long job, such as a backup or a change of many objects, if its page is still open.
pub fn show_progress(model: &mut Model, request_id: RequestId, text: String) {
    if let Some(state) = &mut model.operation
        && state.running_job == Some(request_id)
    {
        state.note = Some((Level::Info, text));
        model.request_frame(Dirty::Background);
    }
}
