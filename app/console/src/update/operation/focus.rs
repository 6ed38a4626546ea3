//! Moves the focus in an operation's form to the field that the user has to fill in next.

use super::paths;
use crate::model::{Level, OperationPage};

/// Handles `enter` in a form, which moves to the next field that needs input. After the last one, the focus leaves the
/// form so that the user can confirm, but only if the change is able to run.
pub fn advance(state: &mut OperationPage) {
    if let Some(error) = paths::focused_path_error(state) {
        state.note = Some((Level::Warn, error));
        return;
    }
    let can_run = state.operation.is_ok() && !state.is_refused();
    let previous_focus = state.page.form.focus;
    state.page.form.focus_next_required(can_run);
    return_to_secret_field(state, previous_focus);

    let is_stuck_in_text_field = state.page.form.focus == previous_focus && state.page.form.takes_text();
    if is_stuck_in_text_field && state.note.is_none() {
        state.note = Some((Level::Warn, "this cannot run yet: see the reason below".to_owned()));
    }
}

/// Moves the focus back to a secret field that it has skipped, if that field is empty or has an invalid passphrase.
/// `previous_focus` is where the focus was before the user pressed `enter`.
fn return_to_secret_field(state: &mut OperationPage, previous_focus: usize) {
    let (field, problem) = if let Some(value_field) = state.page.value_field()
        && state.lacks_value()
    {
        (value_field, "type or paste the value first".to_owned())
    } else if let Some(field_and_problem) = state.page.wrong_passphrase_field() {
        field_and_problem
    } else {
        return;
    };
    let Some(position) = field.visible_position(&state.page.form) else { return };
    let is_skipped = position < state.page.form.focus;
    if !is_skipped {
        return;
    }

    let is_repeated_passphrase = state
        .page
        .passphrase()
        .is_some_and(|fields| fields.repeated.visible_position(&state.page.form) == Some(position));
    state.page.form.focus = position;
    // The repeated passphrase is hidden, so the user cannot find a typo in it. Clear it for another try.
    if is_repeated_passphrase {
        state.page.form.clear();
    }
    // Warn only if the user has already been at that field. Otherwise it is simply the next one to fill in.
    state.note = (position <= previous_focus).then_some((Level::Warn, problem));
}

/// After a command has failed, moves the focus to the form's secret field, if it has one. If that field is the likely
/// cause, such as a backup's passphrase, it is also wiped.
pub fn after_failure(state: &mut OperationPage) {
    if state.page.retype_value_on_failure {
        state.page.form.reset_secret_fields();
    } else if let Some(field) = state.page.value_field()
        && let Some(position) = field.visible_position(&state.page.form)
    {
        state.page.form.focus = position;
    }
}
