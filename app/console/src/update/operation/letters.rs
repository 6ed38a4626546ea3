//! Tells the key that runs a change from the first letter of a word that is typed outside a text field.

use super::{refusal, refuse, run};
use crate::input::Key;
use crate::keymap::Action;
use crate::model::Model;

/// A letter that follows one that no field took within this time is the same word, and not a key of the page.
const SAME_WORD_MS: i64 = 1_500;

/// How long a change waits for a second letter, where the letter that runs it may also begin a value.
const SECOND_LETTER_MS: i64 = 400;

/// Returns whether the key is a further letter of a word. A key that is no letter starts a change that still waits.
pub fn continues_word(model: &mut Model, action: Option<Action>, key: Key) -> bool {
    let now_ms = model.now_ms;
    let is_recent = |at_ms: i64| now_ms.saturating_sub(at_ms) < SAME_WORD_MS;
    let Some(page) = &mut model.operation else { return false };
    let follows_stray = page.stray_letter_ms.take().is_some_and(is_recent);
    let follows_refused_run = page.refused_run_ms.take().is_some_and(is_recent);
    // Somebody who presses the key again wants the change.
    if action == Some(Action::Run) && key.typed().is_some() {
        return follows_stray;
    }
    let was_waiting = page.run_at_ms.take().is_some();
    if key.typed().is_none() {
        if was_waiting {
            run(model);
        }
        return false;
    }
    was_waiting || follows_stray || follows_refused_run
}

/// Keeps the `y` of a word that is typed outside a text field from running the change.
pub fn refuse_stray(model: &mut Model) {
    let Some(page) = &mut model.operation else { return };
    page.stray_letter_ms = Some(model.now_ms);
    let form = &page.page.form;
    let text = match () {
        () if form.awaits_value_below() => "nothing was typed: tab leads to the field for the value",
        () if form.chooses_value() => "nothing was typed: for a value of your own, press right and then tab",
        () if form.takes_digits() => "only digits go here; tab leads to the next field",
        () => "letters go nowhere here; tab leads to the next field",
    };
    refuse(model, text);
}

/// Runs the change. On the choice above a value it waits first, because the user may have begun to type the value.
pub fn run_unless_word(model: &mut Model, key: Key) {
    let Some(page) = &model.operation else { return };
    if key.typed().is_none() || !page.page.form.chooses_value() {
        return run(model);
    }
    let is_refused = refusal(model, page).is_some();
    if is_refused {
        run(model);
    }
    match &mut model.operation {
        // Otherwise the rest of the word would become the value.
        Some(page) if is_refused => page.refused_run_ms = Some(model.now_ms),
        Some(page) => page.run_at_ms = page.run_at_ms.or(Some(model.now_ms.saturating_add(SECOND_LETTER_MS))),
        None => {}
    }
}

/// Runs a change for which no second letter has come.
pub fn tick(model: &mut Model) {
    let now_ms = model.now_ms;
    if model.operation.as_mut().and_then(|page| page.run_at_ms.take_if(|at_ms| *at_ms <= now_ms)).is_some() {
        run(model);
    }
}
