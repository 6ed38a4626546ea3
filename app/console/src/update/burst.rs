//! Decides whether keys that arrived together are a paste, or were typed ahead on a slow connection. In neither case do
//! they confirm anything.

use wardroom_api::v1::Confidential;

use super::operation;
use crate::input::Key;
use crate::input::burst::may_be_typed;
use crate::keymap::{self, Action, Context};
use crate::model::{Level, Model, UnmarkedPaste};
use crate::operations::OperationId;

/// A burst within this time after a paste is its next part.
const NEXT_PART_MS: i64 = 500;

pub fn handle(model: &mut Model, keys: &[Key]) {
    let mut rest = keys;
    while !rest.is_empty() {
        let text = &rest[..rest.iter().take_while(|key| key.text().is_some()).count()];
        let length = if text.is_empty() || moves_focus(model, text) {
            type_ahead(model, &rest[..1])
        } else if is_paste(model, text) {
            paste(model, rest)
        } else {
            type_ahead(model, text)
        };
        rest = &rest[length..];
    }
}

fn is_line_end(key: &Key) -> bool {
    matches!(key.text(), Some('\r' | '\n'))
}

fn is_in_value(key: &Key) -> bool {
    key.text().is_some_and(|character| character != '\t')
}

fn hides_input(model: &Model) -> bool {
    model.operation.as_ref().is_some_and(|page| page.page.form.hides_input())
}

/// Whether the first key is a tab that leads to another field. Only a long value, or a later part of one, begins with a
/// tab.
fn moves_focus(model: &Model, text: &[Key]) -> bool {
    let may_be_value = || (hides_input(model) || earlier_part(model).is_some()) && !may_be_typed(text);
    text.first().is_some_and(|key| key.text() == Some('\t')) && !may_be_value()
}

fn is_paste(model: &Model, text: &[Key]) -> bool {
    if !text.iter().any(is_in_value) {
        return false;
    }
    if earlier_part(model).is_some() {
        return true;
    }
    let (line, later_lines) = text.split_at(text.iter().position(is_line_end).map_or(text.len(), |end| end + 1));
    match keymap::context(model) {
        // A command only opens a page, and a line is visible, so one line can be taken as it was typed.
        Context::Line | Context::Lock => !may_be_typed(later_lines),
        Context::List(_) if opens_line(model, line) => !may_be_typed(later_lines),
        Context::Change if continues_name(model, line) => !later_lines.is_empty(),
        Context::Change if keymap::takes_text(model) && !later_lines.is_empty() => true,
        _ => !may_be_typed(text),
    }
}

fn earlier_part(model: &Model) -> Option<UnmarkedPaste> {
    model.unmarked_paste.filter(|paste| (0..NEXT_PART_MS).contains(&model.now_ms.saturating_sub(paste.at_ms)))
}

/// Whether the keys begin a command or a filter, perhaps on another screen.
fn opens_line(model: &Model, keys: &[Key]) -> bool {
    let action = |key: &Key| keymap::binding(&model.options.keys, keymap::context(model), *key).map(|it| it.action);
    let mut actions = keys.iter().take(2).map(action).skip_while(|action| matches!(action, Some(Action::Tab(_))));
    matches!(actions.next(), Some(Some(Action::Command | Action::Filter)))
}

/// Whether the keys are the next letters of the name that the page asks for.
fn continues_name(model: &Model, keys: &[Key]) -> bool {
    let Some(page) = &model.operation else { return false };
    let typed: String = page.confirmation.text().chars().chain(keys.iter().filter_map(|key| key.typed())).collect();
    page.name_to_confirm().is_some_and(|name| name.starts_with(&typed))
}

/// Pastes the keys up to the last character. Returns their number.
fn paste(model: &mut Model, keys: &[Key]) -> usize {
    let keys = &keys[..keys.iter().rposition(is_in_value).map_or(keys.len(), |last| last + 1)];
    let follows_line = earlier_part(model).is_some_and(|earlier| earlier.has_line_end);
    let mut text = String::with_capacity(keys.len() * 4 + 1);
    // Fields that show their text refuse several lines, and must refuse each later line of the same paste.
    if follows_line && !hides_input(model) {
        text.push('\r');
    }
    // A value with a key that is no character is refused as binary, because the terminal's bytes for it are lost.
    text.extend(keys.iter().map(|key| key.text().unwrap_or(char::REPLACEMENT_CHARACTER)));
    let has_line_end = follows_line || keys.iter().any(is_line_end);
    model.unmarked_paste = Some(UnmarkedPaste { at_ms: model.now_ms, has_line_end });
    super::paste(model, Confidential::new(text.into_bytes()));
    keys.len()
}

/// Presses the keys, except those that confirm. Returns their number.
fn type_ahead(model: &mut Model, keys: &[Key]) -> usize {
    const REFUSED: &str = "fast input is treated as a paste: press the key again";
    for key in keys {
        if !confirms(model, *key) {
            super::pressed(model, *key);
        } else if keymap::context(model) == Context::Change {
            operation::refuse(model, REFUSED);
        } else {
            model.show_message(Level::Warn, REFUSED);
        }
    }
    keys.len()
}

/// Whether the key changes the cluster, shows a key or a token, or replaces the clipboard.
fn confirms(model: &Model, key: Key) -> bool {
    if key.typed().is_some() && keymap::takes_text(model) {
        return false;
    }
    let context = keymap::context(model);
    match keymap::binding(&model.options.keys, context, key).map(|binding| binding.action) {
        Some(Action::Run | Action::Copy | Action::Change(OperationId::PauseOrResumeRotation)) => true,
        Some(Action::Accept) if context == Context::Change => {
            model.operation.as_ref().is_some_and(|page| page.name_to_confirm().is_some())
        }
        _ => false,
    }
}
