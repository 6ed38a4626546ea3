//! Defines [`Cell`]: what a row shows in one column, and the value by which that column sorts it.

use std::borrow::Cow;

use wardroom_commands::output::columns::Column;
use wardroom_view::format;
use wardroom_view::order::Natural;

use crate::theme::Tone;
use crate::widgets::{Text, plain, styled};

/// The content of one column in one row.
///
/// A cell that shows a number, a size or a time also stores that value as an integer, so that sorting does not have to
/// parse the text. Other cells sort by their text.
#[derive(Clone, Debug)]
pub struct Cell {
    pub text: Text,
    sort_value: Option<i64>,
}

/// What a cell is sorted by. Numeric values come first, then texts such as `never`, then empty cells.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SortKey {
    Value(i64),
    Name(Natural<Cow<'static, str>>),
    Empty,
}

impl SortKey {
    /// Returns a key that sorts in natural order and ignores case.
    pub fn name(name: &str) -> Self {
        if name.is_empty() { Self::Empty } else { Self::Name(Natural(name.to_lowercase().into())) }
    }

    /// Returns the key of a fixed label without allocating. The label must be in lower case.
    pub fn label(label: &'static str) -> Self {
        Self::Name(Natural(label.into()))
    }
}

impl Cell {
    /// Builds the cell that shows `object` in `column`. The command line uses the same column definitions for its
    /// tables.
    pub fn from_column<T, C>(column: &Column<T, C>, object: &T, context: &C) -> Self {
        Self {
            text: plain((column.text)(object, context)),
            sort_value: column.sort_value.map(|value| value(object, context)),
        }
    }

    /// Puts a symbol in front of the text.
    pub fn with_symbol(self, symbol: Text) -> Self {
        Self { text: symbol + " ".into() + self.text, ..self }
    }

    pub fn sort_key(&self) -> SortKey {
        if let Some(value) = self.sort_value {
            return SortKey::Value(value);
        }
        // A cell such as `● ready` should sort by its label, so skip any leading symbol.
        let text = self.text.to_plain_string();
        SortKey::name(text.trim_start_matches(|character: char| !character.is_alphanumeric()))
    }
}

impl From<Text> for Cell {
    fn from(text: Text) -> Self {
        Self { text, sort_value: None }
    }
}

impl Text {
    /// Turns the text into a cell that sorts by this count or size, smallest first.
    pub fn by_number(self, number: impl TryInto<i64>) -> Cell {
        Cell { text: self, sort_value: Some(number.try_into().unwrap_or(i64::MAX)) }
    }

    /// Turns the text into a cell that sorts by this time, earliest first. If the time is 0, the cell sorts by its
    /// text.
    pub fn by_time(self, at_ms: i64) -> Cell {
        let value = (at_ms != 0).then_some(at_ms);
        Cell { text: self, sort_value: value }
    }

    /// Turns the text into a cell that sorts by this time, newest first. If the time is 0, the cell sorts by its text.
    pub fn by_age(self, at_ms: i64) -> Cell {
        self.by_time(at_ms.saturating_neg())
    }
}

/// The state of an object, shown both as a coloured symbol and in words. For example, `● ready`.
#[derive(Clone, Copy, Debug)]
pub struct Status {
    symbol: &'static str,
    pub tone: Tone,
    pub label: &'static str,
}

impl Status {
    pub fn new(symbol: &'static str, tone: Tone, label: &'static str) -> Self {
        Self { symbol, tone, label }
    }

    /// Returns the symbol and the label, such as `● in use`.
    pub fn text(self) -> Text {
        styled(format!("{} ", self.symbol), self.tone) + self.label.into()
    }

    /// Returns the symbol, a count and the label, such as `● 12 in use`.
    pub fn text_with_count(self, count: usize) -> Text {
        styled(format!("{} ", self.symbol), self.tone) + plain(format!("{} {}", format::number(count), self.label))
    }
}

/// Builds the cells of a row from a mix of [`Text`] and [`Cell`] values.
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
