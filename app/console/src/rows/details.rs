//! Defines the details of the selected row. They are shown below or beside the list if there is space, and on the page
//! that `d` opens.

use wardroom_view::time;

use crate::model::Model;
use crate::theme::Tone;
use crate::widgets::{Text, dim, key, plain, styled, wrap};

/// The space between the names and the values of the properties.
const COLUMN_GAP: usize = 3;
const VALUE_WIDTH_MIN: usize = 12;

/// The name and the value of each property of an object.
pub type Properties<'a> = Vec<(&'a str, Text)>;

pub struct Details {
    pub title: String,
    properties: Vec<(String, Text)>,
    /// Properties such as ids and hashes, which only the details page shows.
    technical: Vec<(String, Text)>,
}

impl Details {
    /// Creates the details, and omits properties whose value is empty.
    pub fn new(title: impl Into<String>, properties: Properties<'_>) -> Self {
        Self { title: title.into(), properties: without_empty(properties), technical: Vec::new() }
    }

    /// Adds properties that only the details page shows.
    pub fn with_technical(self, properties: Properties<'_>) -> Self {
        Self { technical: without_empty(properties), ..self }
    }

    pub fn has_technical_properties(&self) -> bool {
        !self.technical.is_empty()
    }

    /// Makes the technical properties visible too, for the details page.
    pub fn expanded(mut self) -> Self {
        self.properties.append(&mut self.technical);
        self
    }

    /// Lays out the properties in two columns, names and values. Values that are too wide are wrapped.
    pub fn lines(&self, width: usize) -> Vec<Text> {
        let name_width = match self.properties.iter().map(|(name, _)| name.len()).max() {
            None | Some(0) => 0,
            Some(widest) => widest + COLUMN_GAP,
        };
        let value_width = width.saturating_sub(name_width).max(VALUE_WIDTH_MIN);

        let mut lines = Vec::new();
        for (name, value) in &self.properties {
            for (index, line) in wrapped(value, value_width).into_iter().enumerate() {
                let label = if index == 0 { name.as_str() } else { "" };
                lines.push(dim(format!("{label:<name_width$}")) + line);
            }
        }
        lines
    }
}

fn without_empty(properties: Properties<'_>) -> Vec<(String, Text)> {
    let non_empty = properties.into_iter().filter(|(_, value)| value.width() > 0);
    non_empty.map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Breaks a text between words into lines of at most `width` columns. Each word keeps its tone.
pub fn wrapped(text: &Text, width: usize) -> Vec<Text> {
    if text.width() <= width {
        return vec![text.clone()];
    }
    let mut tones = word_tones(text).into_iter();
    let mut lines = Vec::new();
    for plain_line in wrap(&text.to_plain_string(), width) {
        let mut line = Text::default();
        for (word, tone) in plain_line.split_inclusive(' ').zip(&mut tones) {
            line = line + styled(word, tone);
        }
        lines.push(line);
    }
    lines
}

/// Returns the tone of the first character of each word.
fn word_tones(text: &Text) -> Vec<Tone> {
    let mut tones = Vec::new();
    let mut is_in_word = false;
    for (part, tone) in &text.0 {
        for character in part.as_str().chars() {
            if !is_in_word && !character.is_whitespace() {
                tones.push(*tone);
            }
            is_in_word = !character.is_whitespace();
        }
    }
    tones
}

/// Formats a command that fixes a problem, preceded by the key `f` with which the user opens that command. Returns an
/// empty text if `command` is empty.
pub fn fix_command(command: &str) -> Text {
    if command.is_empty() { Text::default() } else { key("f") + dim("  $ ") + plain(command) }
}

/// Builds a property that has several lines. Only the first line shows the name.
pub fn labelled(name: &'static str, lines: impl IntoIterator<Item = Text>) -> Properties<'static> {
    let names = std::iter::once(name).chain(std::iter::repeat(""));
    names.zip(lines).collect()
}

/// Formats a past time as its date and how long ago it was. Returns an empty text if the time is 0.
pub fn date_and_age(model: &Model, at_ms: i64) -> Text {
    if at_ms == 0 {
        return Text::default();
    }
    plain(format!("{} UTC, {}", time::date_and_time(at_ms), time::relative(model.now_ms, at_ms.min(model.now_ms))))
}
