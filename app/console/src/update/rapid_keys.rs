//! Handles keys that arrived faster than a person types.
//!
//! They are either text pasted into a terminal without bracketed paste, or typed keys that piled up on a slow
//! connection. In both cases the user has not seen the screen that they arrive at, so they must not confirm anything.

use wardroom_api::v1::Confidential;

use super::{bound_action, operation};
use crate::input::Key;
use crate::input::key_groups::may_be_typed;
use crate::keymap::{self, Action, Context};
use crate::model::{Level, Model, UnmarkedPaste};
use crate::operations::OperationId;

/// Keys that arrive within this time after a paste are treated as the next chunk of the same paste.
const PASTE_CHUNK_GAP_MS: i64 = 500;

/// Handles keys that arrived together, as a paste or as typed keys. They are processed a few at a time, because earlier
/// keys can open a prompt or a page, which changes how the later ones are interpreted.
pub fn handle(model: &mut Model, keys: &[Key]) {
    let mut remaining_keys = keys;
    while !remaining_keys.is_empty() {
        let text_length = remaining_keys.iter().take_while(|key| key.pasted_char().is_some()).count();
        let text = &remaining_keys[..text_length];
        let handled_count = if text.is_empty() || starts_with_focus_tab(model, text) {
            type_ahead(model, &remaining_keys[..1])
        } else if is_paste(model, text) {
            paste(model, remaining_keys)
        } else {
            type_ahead(model, text)
        };
        remaining_keys = &remaining_keys[handled_count..];
    }
}

fn is_line_end(key: &Key) -> bool {
    matches!(key.pasted_char(), Some('\r' | '\n'))
}

fn is_text_except_tab(key: &Key) -> bool {
    key.pasted_char().is_some_and(|character| character != '\t')
}

fn is_focus_on_hidden_field(model: &Model) -> bool {
    model.operation.as_ref().is_some_and(|state| state.page.form.hides_input())
}

/// Whether the keys start with a tab that the user has pressed to move to the next field.
///
/// A leading tab could also belong to a pasted value. We assume that only if the text is too long to have been typed,
/// and either goes into a secret field or continues an earlier paste.
fn starts_with_focus_tab(model: &Model, text: &[Key]) -> bool {
    if text.first().is_none_or(|key| key.pasted_char() != Some('\t')) {
        return false;
    }
    let expects_value = is_focus_on_hidden_field(model) || recent_paste(model).is_some();
    !expects_value || may_be_typed(text)
}

/// Guesses whether these keys were pasted, as opposed to typed quickly. The guess depends on their number, their line
/// ends, and what has the focus.
fn is_paste(model: &Model, text: &[Key]) -> bool {
    if !text.iter().any(is_text_except_tab) {
        return false;
    }
    // A slow connection delivers a paste in chunks, so text that closely follows a paste is more of it.
    if recent_paste(model).is_some() {
        return true;
    }

    let (first_line, later_lines) = match text.iter().position(is_line_end) {
        Some(line_end) => text.split_at(line_end + 1),
        None => text.split_at(text.len()),
    };
    match keymap::current_context(model) {
        // In a prompt, a single line counts as typed, however long it is. That is safe even with its `enter`, because a
        // command that changes something first opens a page for confirmation.
        Context::Prompt | Context::Lock => !may_be_typed(later_lines),
        Context::List(_) if opens_input_line(model, first_line) => !may_be_typed(later_lines),
        // The name that confirms a change counts as typed, however long it is, unless more text follows its `enter`.
        Context::Operation if continues_name(model, first_line) => !later_lines.is_empty(),
        // In a text field, any text after an `enter` means a paste of several lines, however short they are.
        Context::Operation if keymap::takes_text(model) && !later_lines.is_empty() => true,
        _ => !may_be_typed(text),
    }
}

/// Returns the last paste that arrived as key presses, if it is so recent that the current keys probably continue it.
fn recent_paste(model: &Model) -> Option<UnmarkedPaste> {
    let paste = model.unmarked_paste?;
    let age_ms = model.now_ms.saturating_sub(paste.at_ms);
    (0..PASTE_CHUNK_GAP_MS).contains(&age_ms).then_some(paste)
}

/// Whether the keys start by opening the command line or the filter, possibly after a digit that switches the screen.
fn opens_input_line(model: &Model, keys: &[Key]) -> bool {
    for key in keys.iter().take(2) {
        match bound_action(model, *key) {
            Some(Action::Tab(_)) => {}
            action => return matches!(action, Some(Action::Command | Action::Filter)),
        }
    }
    false
}

/// Whether the keys are the next letters of the name that the user has to type to confirm a change.
fn continues_name(model: &Model, keys: &[Key]) -> bool {
    let Some(page) = &model.operation else { return false };
    let new_letters = keys.iter().filter_map(|key| key.typed_char());
    let typed_name: String = page.confirmation.text().chars().chain(new_letters).collect();
    page.name_to_confirm().is_some_and(|name| name.starts_with(&typed_name))
}

/// Turns the keys back into text and pastes it. Trailing tabs and keys that are not characters are left for the caller
/// to handle. Returns how many keys were used.
fn paste(model: &mut Model, keys: &[Key]) -> usize {
    let keys = match keys.iter().rposition(is_text_except_tab) {
        Some(last_character) => &keys[..=last_character],
        None => keys,
    };
    let follows_line_end = recent_paste(model).is_some_and(|paste| paste.has_line_end);

    // Reserve the maximum size, so that growing the string leaves no copy of a secret value on the heap. That is four
    // bytes for each character, and one for the line end below.
    let mut text = String::with_capacity(keys.len() * 4 + 1);
    // If an earlier chunk of this paste had a line end, the paste is probably a secret, and a visible field must not
    // show this chunk either. Such fields refuse multi-line text, so prepend a line end.
    if follows_line_end && !is_focus_on_hidden_field(model) {
        text.push('\r');
    }
    // A key that is not a character means that the paste had control bytes, which we cannot recover. Insert U+FFFD in
    // its place, so that a secret field refuses the value as binary instead of storing it corrupted.
    text.extend(keys.iter().map(|key| key.pasted_char().unwrap_or(char::REPLACEMENT_CHARACTER)));

    let has_line_end = follows_line_end || keys.iter().any(is_line_end);
    model.unmarked_paste = Some(UnmarkedPaste { at_ms: model.now_ms, has_line_end });
    super::handle_paste(model, Confidential::new(text.into_bytes()));
    keys.len()
}

/// Handles the keys as if they were typed one by one, except that a key which would confirm something is dropped with a
/// warning. Returns how many keys were used, which is all of them.
fn type_ahead(model: &mut Model, keys: &[Key]) -> usize {
    const REFUSAL: &str = "fast input is treated as a paste: press the key again";
    for key in keys {
        if !is_confirmation(model, *key) {
            super::handle_user_key(model, *key);
        } else if keymap::current_context(model) == Context::Operation {
            operation::show_warning(model, REFUSAL);
        } else {
            model.show_message(Level::Warn, REFUSAL);
        }
    }
    keys.len()
}

/// Whether the key would change the cluster, reveal a key or a token, or replace the clipboard.
fn is_confirmation(model: &Model, key: Key) -> bool {
    if key.typed_char().is_some() && keymap::takes_text(model) {
        return false;
    }
    match bound_action(model, key) {
        Some(Action::Run | Action::Copy | Action::Change(OperationId::PauseOrResumeRotation)) => true,
        Some(Action::Accept) if keymap::current_context(model) == Context::Operation => {
            model.operation.as_ref().is_some_and(|page| page.name_to_confirm().is_some())
        }
        _ => false,
    }
}
