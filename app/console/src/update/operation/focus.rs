//! Moves the focus in an operation's form to the field that the user has to fill in next.

use super::paths;
use crate::model::{Level, OperationPage};

/// Handles `enter` in a form, which moves to the next field that needs input. After the last one, the focus leaves the
/// form so that the user can confirm, but only if the change is able to run.
pub fn advance(page: &mut OperationPage) {
    if let Some(error) = paths::focused_path_error(page) {
        page.note = Some((Level::Warn, error));
        return;
    }
    let can_run = page.operation.is_ok() && !page.is_refused();
    let previous_focus = page.page.form.focus;
    page.page.form.focus_next_required(can_run);
    return_to_hidden_input(page, previous_focus);

    let is_stuck_in_text_field = page.page.form.focus == previous_focus && page.page.form.takes_text();
    if is_stuck_in_text_field && page.note.is_none() {
        page.note = Some((Level::Warn, "this command cannot run yet: see the reason below".to_owned()));
    }
}

/// Moves the focus back to a secret field that it has skipped, if that field is empty or has an invalid passphrase.
/// `previous_focus` is where the focus was before the user pressed `enter`.
fn return_to_hidden_input(page: &mut OperationPage, previous_focus: usize) {
    let (field, problem) = if let Some(value_field) = page.page.value_field()
        && page.lacks_value()
    {
        (value_field, "type or paste the value first".to_owned())
    } else if let Some(field_and_problem) = page.page.wrong_passphrase_field() {
        field_and_problem
    } else {
        return;
    };
    let Some(position) = field.visible_position(&page.page.form) else { return };
    if position >= page.page.form.focus {
        return;
    }

    let is_repeated_passphrase = page
        .page
        .passphrase()
        .is_some_and(|fields| fields.repeated.visible_position(&page.page.form) == Some(position));
    page.page.form.focus = position;
    // The repeated passphrase is hidden, so the user cannot find a typo in it. Clear it for another try.
    if is_repeated_passphrase {
        page.page.form.clear();
    }
    // Warn only if the user has already been at that field. Otherwise it is simply the next one to fill in.
    page.note = if position <= previous_focus { Some((Level::Warn, problem)) } else { None };
}

/// After a command has failed, moves the focus to the form's secret field, if it has one. If that field is the likely
/// cause, such as a backup's passphrase, it is also wiped.
pub fn after_failure(page: &mut OperationPage) {
    if page.page.retype_value_on_failure {
        page.page.form.reset_hidden_fields();
    } else if let Some(field) = page.page.value_field()
        && let Some(position) = field.visible_position(&page.page.form)
    {
        page.page.form.focus = position;
    }
}
