//! Moves the focus of a page to what has to be typed next.

use super::paths;
use crate::model::{Level, OperationPage};

/// Handles `enter`. The focus leaves the fields only if the change can be run.
pub fn go_on(page: &mut OperationPage) {
    if let Some(mistake) = paths::mistake(page) {
        page.note = Some((Level::Warn, mistake));
        return;
    }
    let may_leave = page.operation.is_ok() && !page.is_refused();
    let before = page.page.form.focus;
    page.page.form.go_on(may_leave);
    return_to_hidden_input(page, before);
    if page.page.form.focus == before && page.page.form.takes_text() && page.note.is_none() {
        page.note = Some((Level::Warn, "this command cannot run yet: see the reason below".to_owned()));
    }
}

/// Returns to a hidden field that is not right yet, if the focus has passed it. `before` is where the focus was.
fn return_to_hidden_input(page: &mut OperationPage, before: usize) {
    let value = page.page.value_field().filter(|_| page.lacks_value());
    let (field, problem) = match (value, page.page.wrong_passphrase_field()) {
        (Some(field), _) => (field, "type or paste the value first".to_owned()),
        (None, Some(wrong)) => wrong,
        (None, None) => return,
    };
    let is_repetition = page.page.passphrase().is_some_and(|fields| {
        let form = &page.page.form;
        fields.repeated.place(form) == field.place(form)
    });
    let form = &mut page.page.form;
    let Some(place) = field.place(form).filter(|place| *place < form.focus) else { return };
    form.focus = place;
    // Nobody can correct a repetition without seeing it.
    if is_repetition {
        form.clear();
    }
    page.note = (place <= before).then_some((Level::Warn, problem));
}

/// Prepares the correction of a command that has failed.
pub fn after_failure(page: &mut OperationPage) {
    if page.page.suspects_value {
        page.page.form.ask_again();
    } else if let Some(place) = page.page.value_field().and_then(|field| field.place(&page.page.form)) {
        page.page.form.focus = place;
    }
}
