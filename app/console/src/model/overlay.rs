//! Defines the overlays: command line, filter, text page, and a join token or unlock key that is shown for 30 seconds.

use wardroom_api::v1::{Confidential, Role};
use wardroom_view::format;

use super::ListId;
use crate::effect::RequestId;
use crate::input::LineInput;
use crate::widgets::Text;

#[derive(Debug)]
pub enum Overlay {
    Command(Command),
    Filter(ListId, LineInput),
    Page(TextPage),
    Columns(Columns),
    /// All that can be done with the selected row, and which of that is selected.
    Menu(usize),
    /// A revealed join token or unlock key.
    Shown(Reveal),
}

#[derive(Debug)]
pub struct Columns {
    pub list: ListId,
    pub titles: Vec<String>,
    /// The selected column.
    pub at: usize,
}

#[derive(Debug, Default)]
pub struct Command {
    pub input: LineInput,
    pub suggestions: Vec<Suggestion>,
    /// `None` if no suggestion is selected.
    pub selected: Option<usize>,
    /// The last word for which all secrets were searched, and the ids of those with its letters.
    pub found: Option<(String, Vec<String>)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suggestion {
    /// The whole line after the suggestion is accepted.
    pub line: String,
    pub help: String,
}

/// A text page. `top` is the first visible line.
#[derive(Debug, Default)]
pub struct TextPage {
    pub title: String,
    pub lines: Vec<Text>,
    pub top: usize,
    /// The number of columns that are scrolled out of view.
    pub left: usize,
    /// The number of lines that the last frame showed, for the keys that scroll by a page.
    pub height: usize,
    /// The search that is being typed.
    pub typed: Option<LineInput>,
    /// The text that is marked, in lower case.
    pub search: String,
    pub links: Vec<Link>,
    /// The selected link.
    pub link: Option<usize>,
}

/// A part of a text page that opens another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub line: usize,
    pub column: usize,
    pub width: usize,
    pub section: wardroom_commands::manual::Section,
}

impl TextPage {
    pub fn new(title: impl Into<String>, lines: Vec<Text>) -> Self {
        Self { title: title.into(), lines, ..Self::default() }
    }

    pub fn linked(self, links: Vec<Link>) -> Self {
        Self { links, ..self }
    }

    /// The last value of `top` that leaves no empty line.
    pub fn last_top(&self) -> usize {
        self.lines.len().saturating_sub(self.height)
    }

    /// Moves the lines so that this one is visible.
    pub fn reveal(&mut self, line: usize) {
        let height = self.height.max(1);
        if line < self.top || line >= self.top + height {
            self.top = line.saturating_sub(height / 3).min(self.last_top());
        }
    }

    fn hits(&self) -> Vec<usize> {
        (0..self.lines.len()).filter(|at| self.lines[*at].has(&self.search)).collect()
    }

    /// Moves to the next line behind `from` with the searched text. After the last one comes the first.
    pub fn next_hit(&mut self, from: usize) {
        let hits = self.hits();
        if let Some(line) = hits.iter().find(|hit| **hit >= from).or(hits.first()) {
            self.top = (*line).min(self.last_top());
        }
    }

    /// The number of lines, or of hits.
    pub fn position(&self) -> String {
        if self.search.is_empty() {
            return format::count(self.lines.len(), "line");
        }
        format::count(self.hits().len(), "matching line")
    }
}

/// How long the text stays on the screen.
pub const SHOWN_MS: i64 = 30_000;
/// Longer than every token or key. A longer text cannot be one.
const LENGTH_MAX: usize = 1024;

/// Accepts a join token or unlock key. Wipes and refuses text that is not a single word.
pub fn word(text: Option<Confidential>) -> Option<Confidential> {
    let fits = |text: &Confidential| (1..=LENGTH_MAX).contains(&text.bytes.len());
    text.filter(|text| fits(text) && text.bytes.iter().all(u8::is_ascii_graphic))
}

/// Splits a word into lines of at most `width` columns, after a dash where possible.
pub fn word_lines(mut rest: &[u8], width: usize) -> Vec<&[u8]> {
    let mut lines = Vec::new();
    while width > 0 && rest.len() > width {
        let dash = rest[..width].iter().rposition(|byte| *byte == b'-');
        let (line, after) = rest.split_at(dash.map_or(width, |at| at + 1));
        lines.push(line);
        rest = after;
    }
    lines.push(rest);
    lines
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevealKind {
    Token(Role),
    UnlockKey,
    /// The token of a new runner, which cannot be shown again.
    RunnerToken,
}

#[derive(Debug)]
pub enum RevealStage {
    /// Contains a message about the last event.
    Hidden(String),
    Waiting(RequestId),
    Open {
        text: Confidential,
        /// The address that a machine joins at, `host:port`. Empty for an unlock key.
        address: String,
        /// The number of the unlock key.
        epoch: u32,
        until_ms: i64,
    },
}

#[derive(Debug)]
pub struct Reveal {
    pub what: RevealKind,
    pub stage: RevealStage,
}

impl Reveal {
    pub fn new(what: RevealKind) -> Self {
        Self { what, stage: RevealStage::Hidden(String::new()) }
    }

    /// Wipes the text, and ignores an answer that is on its way.
    pub fn hide(&mut self, message: &str) {
        self.stage = RevealStage::Hidden(message.to_owned());
    }

    pub fn until_ms(&self) -> Option<i64> {
        match self.stage {
            RevealStage::Open { until_ms, .. } => Some(until_ms),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_split_after_its_dashes() {
        assert_eq!(word_lines(b"SW-1-abcdef-ghi", 20), [b"SW-1-abcdef-ghi"]);
        assert_eq!(word_lines(b"SW-1-abcdef-ghi", 13), [&b"SW-1-abcdef-"[..], b"ghi"]);
        assert_eq!(word_lines(b"abcdefgh", 3), [&b"abc"[..], b"def", b"gh"]);
        assert_eq!(word_lines(b"abc", 0), [b"abc"]);
    }

    #[test]
    fn text_that_is_not_a_token_is_refused() {
        for bytes in [&b""[..], b"a\x1b[2J", b"two words", &[b'x'; LENGTH_MAX + 1]] {
            assert!(word(Some(Confidential::new(bytes.to_vec()))).is_none());
        }
        assert!(word(Some(Confidential::new(b"SW-1-abcdef-ghi".to_vec()))).is_some());
    }
}
