//! Lays out a form field in which the user picks one of several options. Depending on the space, the options are shown
//! side by side, one on each row, or as just the chosen one and a few that follow it.

use crate::operations::form::Field;
use crate::screens::parts::text::join_texts;
use crate::theme::symbol;
use crate::widgets::{Text, accent, dim, key, plain, warning};

/// The maximum number of options that are listed on rows of their own. It also limits how many are previewed after the
/// chosen option when the field has only one row.
const MAX_LISTED_OPTIONS: usize = 8;
/// With more options than this, they cannot fit side by side, so that layout is not even tried. Trying would be slow,
/// because a field may have 100,000 options.
const MAX_SIDE_BY_SIDE: usize = 32;
const GAP: &str = "   ";

pub struct Options<'a> {
    pub field: &'a Field,
    pub names: &'a [String],
    /// The index of the chosen option in `names`.
    pub chosen: usize,
    pub is_focused: bool,
}

impl Options<'_> {
    /// Lays out the options in the most complete form that fits. Always returns at least one row.
    pub fn rows(&self, width: usize, max_rows: usize) -> Vec<Text> {
        if self.field.search.has_failed() {
            return vec![self.append_options(warning("no such option"), 0..self.names.len(), width)];
        }
        if self.names.len() > MAX_SIDE_BY_SIDE {
            return vec![self.compact_row(width)];
        }

        let first = self.first_real_option();
        let side_by_side = join_texts((first..self.names.len()).map(|index| self.radio_button(index)), GAP);
        // The caller finds the chosen row by its index, so options get rows of their own only if none is skipped.
        let can_list_all = first == 0 && self.names.len() <= max_rows.min(MAX_LISTED_OPTIONS);
        if side_by_side.width() <= width || self.names.len() == 1 {
            vec![side_by_side]
        } else if can_list_all {
            (0..self.names.len()).map(|index| self.option_row(index, width)).collect()
        } else {
            vec![self.compact_row(width)]
        }
    }

    /// The index of the first option to show. An empty name at index 0 stands for "nothing chosen", and is skipped.
    fn first_real_option(&self) -> usize {
        match self.names.first() {
            Some(name) if name.is_empty() => 1,
            _ => 0,
        }
    }

    fn radio_button(&self, index: usize) -> Text {
        let name = &self.names[index];
        if index == self.chosen {
            accent(format!("({}) ", symbol::GOOD)) + plain(name)
        } else {
            dim(format!("( ) {name}"))
        }
    }

    /// Returns the row for one option, when the options are listed one below the other. The chosen row has a hint that
    /// Left and Right change the choice. Users would otherwise try Up and Down, which move to other fields.
    fn option_row(&self, index: usize, width: usize) -> Text {
        if self.is_focused && index == self.chosen {
            let with_keys = self.radio_button(index) + GAP.into() + key("left right") + dim(" choose");
            if with_keys.width() <= width {
                return with_keys;
            }
        }
        self.radio_button(index)
    }

    /// Returns a single row that shows only the chosen option, as in `< api >  2 of 40`. If the field has the focus,
    /// the next options that match what the user has typed follow.
    fn compact_row(&self, width: usize) -> Text {
        let first = self.first_real_option();
        let count = self.names.len() - first;
        let choice = match self.names.get(self.chosen) {
            Some(name) if self.chosen >= first => {
                key("< ") + plain(name) + key(" >") + dim(format!("  {} of {count}", self.chosen + 1 - first))
            }
            _ => key("< ") + dim(format!("choose one of {count}")) + key(" >"),
        };
        let with_help = choice.clone() + dim("; or type a name");
        if !self.is_focused || with_help.width() > width {
            return choice;
        }

        let search = self.field.search.text();
        let following = self.chosen + 1..self.names.len();
        let matches = following.filter(|index| self.names[*index].to_lowercase().contains(search));
        self.append_options(with_help, matches, width)
    }

    /// Appends the options with these indexes to the line, until one does not fit. Skips the empty name, which stands
    /// for "nothing chosen".
    fn append_options(&self, mut line: Text, indexes: impl Iterator<Item = usize>, width: usize) -> Text {
        for index in indexes.filter(|index| !self.names[*index].is_empty()).take(MAX_LISTED_OPTIONS) {
            let option = dim(format!("{GAP}( ) {}", self.names[index]));
            if line.width() + option.width() > width {
                break;
            }
            line = line + option;
        }
        line
    }
}
