//! Holds the facts about the selected row: below or beside its list if there is room, and on the page that `d` opens.

use wardroom_view::time;

use crate::model::Model;
use crate::widgets::{Text, dim, key, plain, toned, wrap};

/// The name of each fact, and its text.
pub type Facts<'a> = Vec<(&'a str, Text)>;

pub struct Details {
    pub title: String,
    facts: Vec<(String, Text)>,
}

impl Details {
    /// Leaves out the facts without a text.
    pub fn new(title: impl Into<String>, facts: Facts<'_>) -> Self {
        let facts = facts.into_iter().filter(|(_, text)| text.width() > 0);
        Self { title: title.into(), facts: facts.map(|(name, text)| (name.to_owned(), text)).collect() }
    }

    /// The facts below each other, broken where they are too wide.
    pub fn lines(&self, width: usize) -> Vec<Text> {
        let names = self
            .facts
            .iter()
            .map(|(name, _)| name.len())
            .max()
            .map_or(0, |widest| if widest == 0 { 0 } else { widest + 3 });
        let room = width.saturating_sub(names).max(12);
        let mut lines = Vec::new();
        for (name, text) in &self.facts {
            let parts = match text.0.first() {
                Some((_, tone)) if text.width() > room => {
                    wrap(&text.string(), room).into_iter().map(|part| toned(part, *tone)).collect()
                }
                _ => vec![text.clone()],
            };
            let names =
                std::iter::once(name.as_str()).chain(std::iter::repeat("")).map(|name| dim(format!("{name:<names$}")));
            lines.extend(names.zip(parts).map(|(name, part)| name + part));
        }
        lines
    }
}

/// The command, behind the key that opens its page.
pub fn remedy(command: &str) -> Text {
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
