//! Holds the facts about the selected row: below or beside its list if there is room, and on the page that `d` opens.

use wardroom_view::time;

use crate::model::Model;
use crate::widgets::{Text, dim, key, plain, styled, wrap};

/// The name of each fact, and its text.
pub type Facts<'a> = Vec<(&'a str, Text)>;

pub struct Details {
    pub title: String,
    facts: Vec<(String, Text)>,
    /// Ids, hashes and the like, which only the page shows.
    technical: Vec<(String, Text)>,
}

impl Details {
    /// Leaves out the facts without a text.
    pub fn new(title: impl Into<String>, facts: Facts<'_>) -> Self {
        Self { title: title.into(), facts: with_text(facts), technical: Vec::new() }
    }

    /// Adds facts that only the page shows.
    pub fn with_technical(self, facts: Facts<'_>) -> Self {
        Self { technical: with_text(facts), ..self }
    }

    pub fn has_technical(&self) -> bool {
        !self.technical.is_empty()
    }

    /// The same with every fact, for the page.
    pub fn in_full(mut self) -> Self {
        self.facts.append(&mut self.technical);
        self
    }

    /// The facts below each other, broken where they are too wide.
    pub fn lines(&self, width: usize) -> Vec<Text> {
        let names = match self.facts.iter().map(|(name, _)| name.len()).max() {
            None | Some(0) => 0,
            Some(widest) => widest + 3,
        };
        let room = width.saturating_sub(names).max(12);
        let mut lines = Vec::new();
        for (name, text) in &self.facts {
            let names =
                std::iter::once(name.as_str()).chain(std::iter::repeat("")).map(|name| dim(format!("{name:<names$}")));
            lines.extend(names.zip(wrapped(text, room)).map(|(name, part)| name + part));
        }
        lines
    }
}

fn with_text(facts: Facts<'_>) -> Vec<(String, Text)> {
    let facts = facts.into_iter().filter(|(_, text)| text.width() > 0);
    facts.map(|(name, text)| (name.to_owned(), text)).collect()
}

/// Breaks a text that is too wide between its words. All its lines then have its first tone.
pub fn wrapped(text: &Text, width: usize) -> Vec<Text> {
    if text.width() <= width {
        return vec![text.clone()];
    }
    // Each word keeps the tone in which it begins.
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
    let mut tones = tones.into_iter();
    let mut lines = Vec::new();
    for line in wrap(&text.string(), width) {
        let words = line.split_inclusive(' ').zip(&mut tones);
        lines.push(words.fold(Text::default(), |line, (word, tone)| line + styled(word, tone)));
    }
    lines
}

/// The command, behind the key that opens its page.
pub fn fix_command(command: &str) -> Text {
    if command.is_empty() { Text::default() } else { key("f") + dim("  $ ") + plain(command) }
}

/// Several lines under one name.
pub fn labelled(name: &'static str, lines: impl IntoIterator<Item = Text>) -> Facts<'static> {
    std::iter::once(name).chain(std::iter::repeat("")).zip(lines).collect()
}

/// A time in the past. Empty for 0.
pub fn when(model: &Model, at_ms: i64) -> Text {
    if at_ms == 0 {
        return Text::default();
    }
    plain(format!("{} UTC, {}", time::date(at_ms), time::relative(model.now_ms, at_ms.min(model.now_ms))))
}
