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
    /// The menu of actions for the selected row, with the index of its selected entry.
    Menu(usize),
    /// The page that reveals a join token or an unlock key.
    Reveal(Reveal),
}

#[derive(Debug)]
pub struct Columns {
    pub list: ListId,
    pub titles: Vec<String>,
    /// The index of the selected column.
    pub selected: usize,
}

#[derive(Debug, Default)]
pub struct Command {
    pub input: LineInput,
    pub suggestions: Vec<Suggestion>,
    /// The index of the selected suggestion, if one is selected.
    pub selected: Option<usize>,
    pub last_search: Option<SecretSearch>,
}

/// The secrets that matched the last query in the command prompt. If the user types more letters, only these need to be
/// searched again.
#[derive(Debug)]
pub struct SecretSearch {
    pub query: String,
    pub matching_ids: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suggestion {
    /// The whole line after the suggestion is accepted.
    pub line: String,
    pub help: String,
}

/// Scrollable text that covers the screen, such as the help or a command's output. `top` is the first visible line.
#[derive(Debug, Default)]
pub struct TextPage {
    pub title: String,
    pub lines: Vec<Text>,
    pub top: usize,
    /// The number of columns that are scrolled out of view.
    pub scrolled_columns: usize,
    /// The number of lines that the last frame showed, for the keys that scroll by a page.
    pub height: usize,
    /// The input line of the search, while the user is typing in it.
    pub search_input: Option<LineInput>,
    /// The text whose occurrences are highlighted, in lower case.
    pub search: String,
    pub links: Vec<Link>,
    /// The index of the selected link.
    pub selected_link: Option<usize>,
    /// Whether this is a page of the manual other than the table of contents. `esc` then goes back to the contents.
    pub is_manual_page: bool,
}

/// A link on a text page to a section of the manual, with its position on the page.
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

    pub fn with_links(self, links: Vec<Link>) -> Self {
        Self { links, ..self }
    }

    /// The largest useful value of `top`, at which the last line is at the bottom of the page.
    pub fn max_top(&self) -> usize {
        self.lines.len().saturating_sub(self.height)
    }

    /// Scrolls a line into the upper third of the page, unless it is already visible.
    pub fn scroll_into_view(&mut self, line: usize) {
        let height = self.height.max(1);
        if line < self.top || line >= self.top + height {
            self.top = line.saturating_sub(height / 3).min(self.max_top());
        }
    }

    /// The indexes of the lines that match the search.
    fn hits(&self) -> Vec<usize> {
        (0..self.lines.len()).filter(|index| self.lines[*index].matches_search(&self.search)).collect()
    }

    /// Scrolls to the first matching line at or after `start_line`. If there is none, wraps around to the first match.
    pub fn scroll_to_next_hit(&mut self, start_line: usize) {
        let hits = self.hits();
        let Some(first_hit) = hits.first() else { return };
        let line = hits.iter().find(|hit| **hit >= start_line).unwrap_or(first_hit);
        self.top = (*line).min(self.max_top());
        // Enter must not open a link that the search has left behind.
        if self.selected_link.is_some() {
            self.selected_link = self.links.iter().position(|link| link.line >= *line);
        }
    }

    /// Formats the number of lines, or the number of matching lines during a search.
    pub fn line_count_label(&self) -> String {
        if self.search.is_empty() {
            return format::count(self.lines.len(), "line");
        }
        format::count(self.hits().len(), "matching line")
    }
}

/// How long a revealed token or key stays on the screen.
pub const REVEAL_MS: i64 = 30_000;
/// The maximum length of a token or an unlock key, in bytes.
const LENGTH_MAX: usize = 1024;

/// Returns the text if it looks like a token or an unlock key, that is, one word of printable ASCII. Otherwise returns
/// `None`, and dropping the text wipes it from memory.
pub fn validate_token(text: Option<Confidential>) -> Option<Confidential> {
    let text = text?;
    let is_valid = (1..=LENGTH_MAX).contains(&text.bytes.len()) && text.bytes.iter().all(u8::is_ascii_graphic);
    is_valid.then_some(text)
}

/// Splits a token or key into lines of at most `width` columns, after a dash where possible.
pub fn token_lines(token: &[u8], width: usize) -> Vec<&[u8]> {
    let mut lines = Vec::new();
    let mut remainder = token;
    while width > 0 && remainder.len() > width {
        let line_length = match remainder[..width].iter().rposition(|byte| *byte == b'-') {
            Some(last_dash) => last_dash + 1,
            None => width,
        };
        lines.push(&remainder[..line_length]);
        remainder = &remainder[line_length..];
    }
    lines.push(remainder);
    lines
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevealKind {
    Token(Role),
    UnlockKey,
    /// The token of a newly added runner (the account of a CI job, for example). It is shown once, and cannot be
    /// fetched again.
    RunnerToken,
}

#[derive(Debug)]
pub enum RevealStage {
    /// The token or key is not on the screen. The string, which may be empty, tells the user why.
    Hidden(String),
    Waiting(RequestId),
    Open {
        text: Confidential,
        /// The address that a machine joins at, `host:port`. Empty for an unlock key.
        address: String,
        /// The unlock key's epoch, a number that grows with each new key. 0 for a token.
        epoch: u32,
        /// When the token or key will be hidden again.
        until_ms: i64,
    },
}

#[derive(Debug)]
pub struct Reveal {
    pub kind: RevealKind,
    pub stage: RevealStage,
}

impl Reveal {
    pub fn new(kind: RevealKind) -> Self {
        Self { kind, stage: RevealStage::Hidden(String::new()) }
    }

    /// Hides and wipes the token or key, and shows `message` instead. If a request for it is pending, its response will
    /// be ignored.
    pub fn hide(&mut self, message: &str) {
        self.stage = RevealStage::Hidden(message.to_owned());
    }

    /// When the token or key will be hidden again, or `None` if it is not on the screen.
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
        assert_eq!(token_lines(b"SW-1-abcdef-ghi", 20), [b"SW-1-abcdef-ghi"]);
        assert_eq!(token_lines(b"SW-1-abcdef-ghi", 13), [&b"SW-1-abcdef-"[..], b"ghi"]);
        assert_eq!(token_lines(b"abcdefgh", 3), [&b"abc"[..], b"def", b"gh"]);
        assert_eq!(token_lines(b"abc", 0), [b"abc"]);
    }

    #[test]
    fn text_that_is_not_a_token_is_refused() {
        for bytes in [&b""[..], b"a\x1b[2J", b"two words", &[b'x'; LENGTH_MAX + 1]] {
            assert!(validate_token(Some(Confidential::new(bytes.to_vec()))).is_none());
        }
        assert!(validate_token(Some(Confidential::new(b"SW-1-abcdef-ghi".to_vec()))).is_some());
    }
}
