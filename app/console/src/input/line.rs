//! Edits one line of text that is not secret, with cursor movement and undo. Line ends and control characters are not
//! accepted.
//!
//! The undo history keeps copies of the text that cannot be wiped. Secret values therefore use `SecretInput` instead.

use std::fmt;

use tui_textarea::{CursorMove, Input, Key as Pressed, TextArea};

use super::ctrl;
use super::{Code, Key};

/// The maximum length in characters.
const LENGTH_MAX: usize = 1024;

#[derive(Default)]
pub struct LineInput {
    /// Boxed, because the other kinds of field are far smaller.
    area: Box<TextArea<'static>>,
}

impl LineInput {
    /// A line with this text, the cursor at its end, and nothing to undo.
    pub fn with_text(text: &str) -> Self {
        let mut line = Self { area: Box::new(TextArea::new(vec![one_line(text).take(LENGTH_MAX).collect()])) };
        line.area.move_cursor(CursorMove::End);
        line
    }

    pub fn text(&self) -> &str {
        self.area.lines().first().map_or_default(String::as_str)
    }

    /// The text, split at the cursor.
    pub fn split_at_cursor(&self) -> (&str, &str) {
        let text = self.text();
        let column = self.area.cursor().1;
        match text.char_indices().nth(column) {
            Some((offset, _)) => text.split_at(offset),
            None => (text, ""),
        }
    }

    /// Handles a key: types, erases, moves or undoes. Other keys, and keys that would insert a line end, do
    /// nothing.
    pub fn handle_key(&mut self, key: Key) {
        // ctrl-y undoes the last edit, so that it brings back erased text as it does in a shell.
        if key == ctrl('y') {
            self.area.undo();
            return;
        }
        let would_overflow = key.typed_char().is_some() && self.remaining_capacity() == 0;
        if !would_overflow && let Some(input) = to_widget_input(key) {
            self.area.input(input);
        }
    }

    /// Inserts pasted text without its last line end. Other line ends become spaces, so that a paste never submits the
    /// line. Returns false if the end of the text did not fit.
    pub fn paste(&mut self, text: &str) -> bool {
        let mut characters = one_line(text.trim_end());
        let fitting_text: String = characters.by_ref().take(self.remaining_capacity()).collect();
        self.area.insert_str(fitting_text);
        characters.next().is_none()
    }

    /// Empties the line. Undo restores the text.
    pub fn clear(&mut self) {
        self.area.select_all();
        self.area.cut();
    }

    fn remaining_capacity(&self) -> usize {
        LENGTH_MAX.saturating_sub(self.text().chars().count())
    }
}

/// Replaces line ends and tabs with spaces, and drops all other control characters.
fn one_line(text: &str) -> impl Iterator<Item = char> {
    text.chars()
        .map(|character| match character {
            '\r' | '\n' | '\t' => ' ',
            other => other,
        })
        .filter(|character| !character.is_control())
}

/// Converts a key to input for the text widget. `None` for keys that the widget must not handle.
fn to_widget_input(key: Key) -> Option<Input> {
    let code = match key.code {
        // Of the widget's shortcuts, allow only ctrl-a and ctrl-e (go to the start or end), ctrl-d (delete a
        // character) and ctrl-k (delete to the end).
        Code::Char(letter) if key.ctrl && !"adek".contains(letter) => return None,
        Code::Char(character) if character.is_control() => return None,
        Code::Char(character) => Pressed::Char(character),
        // The widget erases a word on alt-backspace, which `Key` represents with its `ctrl` flag.
        Code::Backspace => return Some(Input { key: Pressed::Backspace, alt: key.ctrl, ..Input::default() }),
        Code::Delete => Pressed::Delete,
        Code::Left => Pressed::Left,
        Code::Right => Pressed::Right,
        Code::Home => Pressed::Home,
        Code::End => Pressed::End,
        _ => return None,
    };
    Some(Input { key: code, ctrl: key.ctrl, ..Input::default() })
}

/// Shows only the length, because the text and the undo history may contain a value that was typed into the wrong
/// field.
impl fmt::Debug for LineInput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LineInput({} characters)", self.text().chars().count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn press(line: &mut LineInput, script: &str) {
        for key in Key::script(script) {
            line.handle_key(key);
        }
    }

    fn typed(script: &str) -> LineInput {
        let mut line = LineInput::default();
        press(&mut line, script);
        line
    }

    #[test]
    fn line_ends_are_not_accepted() {
        let mut line = LineInput::default();
        assert!(line.paste("a\r\nb\x1b[2J\n"));
        assert_eq!(line.text(), "a  b[2J");
        for breaking in ["<enter>", "<ctrl-m>", "<ctrl-j>", "<tab>", "<down>", "\n", "\r"] {
            press(&mut line, breaking);
            assert_eq!((line.text(), line.area.lines().len()), ("a  b[2J", 1), "{breaking:?}");
        }
        assert_eq!(LineInput::with_text("a\nb").text(), "a b");
    }

    #[test]
    fn a_line_has_a_maximum_length() {
        let mut line = typed("ab");
        assert!(!line.paste(&"x".repeat(5000)));
        press(&mut line, "y");
        assert_eq!(line.text().chars().count(), LENGTH_MAX);
        assert!(line.text().ends_with('x'));
    }

    #[test]
    fn the_cursor_moves_by_characters_and_words() {
        assert_eq!(typed("déf<left><left>x").split_at_cursor(), ("dx", "éf"));
        assert_eq!(typed("one two<ctrl-left>x").split_at_cursor(), ("one x", "two"));
        assert_eq!(typed("one two<home><ctrl-right>x").split_at_cursor(), ("one x", "two"));
        assert_eq!(typed("one two<alt-bksp>x<end><bksp>").split_at_cursor(), ("one ", ""));
        assert_eq!(typed("ab<home><del>").split_at_cursor(), ("", "b"));
    }

    #[test]
    fn undo_restores_erased_text() {
        let mut line = typed("name");
        line.clear();
        assert_eq!(line.text(), "");
        press(&mut line, "<ctrl-y>");
        assert_eq!(line.text(), "name");
    }

    #[test]
    fn debug_shows_only_the_length() {
        let mut line = typed("c4n4ry");
        line.clear();
        line.paste("more");
        assert_eq!(format!("{line:?}"), "LineInput(4 characters)");
    }
}
