//! Defines [`Cell`]: what a row shows in one column, and the value by which that column sorts it.

use std::borrow::Cow;

use wardroom_commands::output::columns::Column;
use wardroom_view::format;
use wardroom_view::order::Natural;

use crate::theme::Tone;
use crate::widgets::{Text, dim, plain, styled};

/// A cell that shows a number, a size or a time has to carry that value, because its text is never parsed. A [`Text`]
/// alone is a name or a word.
#[derive(Clone, Debug)]
pub struct Cell {
    pub text: Text,
    value: Option<i64>,
}

/// Values come first, then words such as `never`, then empty cells.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SortKey {
    Value(i64),
    Name(Natural<Cow<'static, str>>),
    Empty,
}

impl SortKey {
    /// Ignores case.
    pub fn name(name: &str) -> Self {
        if name.is_empty() { Self::Empty } else { Self::Name(Natural(name.to_lowercase().into())) }
    }

    /// For a word in lower case.
    pub fn word(word: &'static str) -> Self {
        Self::Name(Natural(word.into()))
    }
}

impl Cell {
    /// The cell of a column that a command prints, too.
    pub fn of<T, C>(column: &Column<T, C>, object: &T, context: &C) -> Self {
        Self {
            text: plain((column.text)(object, context)),
            value: column.sort_value.map(|value| value(object, context)),
        }
    }

    pub fn or_dash(self) -> Self {
        if self.text.width() == 0 { dim("-").into() } else { self }
    }

    pub fn after(self, symbol: Text) -> Self {
        Self { text: symbol + " ".into() + self.text, ..self }
    }

    pub fn sort_key(&self) -> SortKey {
        match self.value {
            Some(value) => SortKey::Value(value),
            // A state begins with a symbol, and sorts by the word after it.
            None => SortKey::name(self.text.string().trim_start_matches(|it: char| !it.is_alphanumeric())),
        }
    }
}

impl From<Text> for Cell {
    fn from(text: Text) -> Self {
        Self { text, value: None }
    }
}

impl Text {
    /// A cell that sorts by this count or size, smallest first.
    pub fn by_number(self, number: impl TryInto<i64>) -> Cell {
        Cell { text: self, value: Some(number.try_into().unwrap_or(i64::MAX)) }
    }

    /// A cell that sorts by this time, earliest first. 0 means that there is none.
    pub fn by_time(self, at_ms: i64) -> Cell {
        Cell { text: self, value: (at_ms != 0).then_some(at_ms) }
    }

    /// A cell that sorts by the time that has passed since then, newest first. 0 means that there is none.
    pub fn by_age(self, at_ms: i64) -> Cell {
        self.by_time(at_ms.saturating_neg())
    }
}

/// The state of an object: a coloured glyph, and the word that means the same.
#[derive(Clone, Copy, Debug)]
pub struct Status {
    glyph: &'static str,
    pub tone: Tone,
    pub word: &'static str,
}

impl Status {
    pub fn new(glyph: &'static str, tone: Tone, word: &'static str) -> Self {
        Self { glyph, tone, word }
    }

    pub fn text(self) -> Text {
        styled(format!("{} ", self.glyph), self.tone) + self.word.into()
    }

    /// `● 12 in use`
    pub fn counted(self, count: usize) -> Text {
        styled(format!("{} ", self.glyph), self.tone) + plain(format!("{} {}", format::number(count), self.word))
    }
}

/// The cells of a row, from texts and cells.
macro_rules! cells {
    ($($cell:expr),* $(,)?) => {
        vec![$($crate::rows::Cell::from($cell)),*]
    };
}
pub(crate) use cells;

#[cfg(test)]
mod tests {
    use crate::widgets::plain;

    #[test]
    fn cells_sort_by_their_values_and_names_in_natural_order() {
        for sorted in [
            cells![plain("9m").by_age(9_000), plain("2h").by_age(2_000), plain("-").by_age(0)],
            cells![plain("900 bytes").by_number(900), plain("1.1 KiB").by_number(1_126)],
            cells![plain("in 5 hours").by_time(5), plain("in 2 days").by_time(48), plain("never"), plain(".")],
            cells![plain("web.9"), plain("Web.10")],
            cells![plain("~ in use"), plain("* rotating")],
        ] {
            assert!(sorted.is_sorted_by(|a, b| a.sort_key() < b.sort_key()), "{sorted:?}");
        }
    }
}
