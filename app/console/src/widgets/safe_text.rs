//! Defines `SafeText`, the only form in which text from outside reaches the screen. Every control, bidi, zero-width and
//! tag character becomes a visible `\u{..}`, so no name can move the cursor, reverse a line or look like another name.
//!
//! Cleaning a text twice changes nothing, so every function may clean its input again.

use std::borrow::Cow;
use std::fmt;
use std::ops::RangeInclusive;

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use crate::theme::symbol;

/// The maximum number of characters that are kept of a text. The rest is dropped, since a screen shows far less.
const LENGTH_MAX: usize = 4096;
pub const ELLIPSIS_WIDTH: usize = 1;

/// Text without characters that a terminal would act on, or that would mislead a reader.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SafeText(String);

impl SafeText {
    pub fn new(raw: &str) -> Self {
        Self(clean(raw).into_owned())
    }

    /// Sanitizes running text, as opposed to a name. Unlike [`Self::new`], it keeps combining accents, and it removes
    /// control and formatting characters instead of escaping them.
    pub fn prose(raw: &str) -> Self {
        let characters = raw.chars().filter(|character| !character.is_control() && !is_formatting(*character));
        Self(characters.take(LENGTH_MAX).collect())
    }

    /// Returns the text between two byte offsets, or an empty text if they are not valid.
    pub fn slice(&self, start: usize, end: usize) -> Self {
        Self(self.0.get(start..end).unwrap_or_default().to_owned())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The number of columns that the text takes, measured in the same way as ratatui does.
    pub fn width(&self) -> usize {
        self.0.width()
    }

    /// Cuts the text to `width` columns. A text that was cut ends with an ellipsis.
    pub fn cut(&self, width: usize) -> Self {
        if self.width() <= width {
            return self.clone();
        }
        let mut text = prefix_of_width(&self.0, width.saturating_sub(ELLIPSIS_WIDTH)).to_owned();
        if width > 0 {
            text.push(symbol::MORE);
        }
        Self(text)
    }

    /// Shortens the text to `width` columns by replacing its middle with an ellipsis. Both ends stay readable, which
    /// helps to tell long names apart.
    pub fn cut_middle(&self, width: usize) -> Self {
        /// The width for an ellipsis and two columns at each end. A narrower text keeps only its start.
        const MIN_WIDTH: usize = 5;

        if self.width() <= width || width < MIN_WIDTH {
            return self.cut(width);
        }
        let kept_width = width - ELLIPSIS_WIDTH;
        let tail_width = kept_width / 2;
        let head = prefix_of_width(&self.0, kept_width - tail_width);
        let tail = suffix_of_width(&self.0, tail_width);
        Self(format!("{head}{}{tail}", symbol::MORE))
    }

    /// Returns the end of the text, as much as fits into `width` columns.
    pub fn tail(&self, width: usize) -> Self {
        Self(suffix_of_width(&self.0, width).to_owned())
    }
}

/// The longest prefix that fits into `width` columns.
fn prefix_of_width(text: &str, width: usize) -> &str {
    let mut used_width = 0;
    for (offset, character) in text.char_indices() {
        used_width += character.width().unwrap_or(0);
        if used_width > width {
            return &text[..offset];
        }
    }
    text
}

/// The longest suffix that fits into `width` columns.
fn suffix_of_width(text: &str, width: usize) -> &str {
    let mut used_width = 0;
    for (offset, character) in text.char_indices().rev() {
        used_width += character.width().unwrap_or(0);
        if used_width > width {
            return &text[offset + character.len_utf8()..];
        }
    }
    text
}

/// Escapes every character that is not harmless, and cuts the text at `LENGTH_MAX` characters.
fn clean(raw: &str) -> Cow<'_, str> {
    let is_short_enough = raw.char_indices().nth(LENGTH_MAX).is_none();
    if is_short_enough && raw.chars().all(is_harmless) {
        return Cow::Borrowed(raw);
    }
    let mut escaped = String::with_capacity(raw.len());
    for character in raw.chars().take(LENGTH_MAX) {
        if is_harmless(character) {
            escaped.push(character);
        } else {
            escaped.extend(character.escape_unicode());
        }
    }
    Cow::Owned(escaped)
}

/// Whether a character can be drawn without escaping it.
///
/// Characters that take up no column are not harmless: control characters, bidirectional marks and overrides,
/// zero-width joiners, tag characters and combining marks. Nor are Unicode's line separators, which would break a log
/// line in two.
fn is_harmless(character: char) -> bool {
    if character.is_ascii() {
        return !character.is_ascii_control();
    }
    character.width().is_some_and(|width| width > 0) && !is_formatting(character)
}

/// Whether this is an invisible character that can reorder, break or disguise the text around it.
fn is_formatting(character: char) -> bool {
    const RANGES: [RangeInclusive<u32>; 10] = [
        0x80..=0x9f,       // C1 control characters
        0xad..=0xad,       // soft hyphen
        0x061c..=0x061c,   // Arabic letter mark
        0x180e..=0x180e,   // Mongolian vowel separator
        0x200b..=0x200f,   // zero-width characters and direction marks
        0x2028..=0x202e,   // line and paragraph separators, direction overrides
        0x2060..=0x206f,   // word joiner, invisible operators, direction isolates
        0xfeff..=0xfeff,   // byte order mark
        0xfff9..=0xfffb,   // interlinear annotations
        0xe0000..=0xe007f, // tag characters
    ];
    RANGES.iter().any(|range| range.contains(&u32::from(character)))
}

impl fmt::Display for SafeText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for SafeText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl From<&str> for SafeText {
    fn from(raw: &str) -> Self {
        Self::new(raw)
    }
}

impl From<&String> for SafeText {
    fn from(raw: &String) -> Self {
        Self::new(raw)
    }
}

impl From<String> for SafeText {
    fn from(raw: String) -> Self {
        match clean(&raw) {
            Cow::Borrowed(_) => Self(raw),
            Cow::Owned(cleaned) => Self(cleaned),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_that_a_terminal_acts_on_become_visible() {
        for (raw, shown) in [
            ("db_password", "db_password"),
            ("a\x1b[2Jb", "a\\u{1b}[2Jb"),
            ("a\u{202e}b", "a\\u{202e}b"),
            ("a\u{200b}b\u{feff}", "a\\u{200b}b\\u{feff}"),
            ("a\u{9b}31mb\u{7f}", "a\\u{9b}31mb\\u{7f}"),
            ("line\r\nline\t", "line\\u{d}\\u{a}line\\u{9}"),
            ("tag\u{e0041}", "tag\\u{e0041}"),
            ("e\u{301}", "e\\u{301}"),
            ("\u{2028}\u{2066}", "\\u{2028}\\u{2066}"),
            ("schlüssel 鍵", "schlüssel 鍵"),
        ] {
            assert_eq!(SafeText::new(raw).as_str(), shown);
            assert_eq!(SafeText::new(shown).as_str(), shown, "cleaning twice changes nothing");
        }
    }

    #[test]
    fn long_names_keep_both_ends() {
        let name = SafeText::new("pay_webhook_signing_key_of_the_shop");
        assert_eq!(name.cut_middle(15).as_str(), "pay_web…he_shop");
        assert_eq!(name.cut(8).as_str(), "pay_web…");
        assert_eq!(name.cut(0).as_str(), "");
        assert_eq!(SafeText::new("鍵鍵鍵").cut(4).as_str(), "鍵…");
        assert_eq!(name.cut_middle(60), name);
    }

    #[test]
    fn prose_keeps_accents_and_loses_control_characters() {
        assert_eq!(SafeText::prose("สวัสดี Bu\u{308}ro").as_str(), "สวัสดี Bu\u{308}ro");
        assert_eq!(SafeText::prose("a\x1b[2J\u{202e}b\u{200d}c\n").as_str(), "a[2Jbc");
    }

    #[test]
    fn a_very_long_name_is_cut() {
        assert_eq!(SafeText::new(&"x".repeat(10_000)).width(), LENGTH_MAX);
    }
}
