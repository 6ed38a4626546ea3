//! Lays out the options of a choice: side by side, one on each row, or only the chosen one with those behind it.

use crate::operations::form::Field;
use crate::theme::symbol;
use crate::widgets::{Text, accent, dim, key, plain, warning};

/// The most options that get a row each, or that are shown behind the chosen one.
const OPTIONS_MAX: usize = 8;
/// More options fit on no line, and there may be 100,000.
const SIDE_BY_SIDE_MAX: usize = 32;
const GAP: &str = "   ";

/// The room that the options may take.
#[derive(Clone, Copy)]
pub struct Room {
    pub width: usize,
    pub rows: usize,
}

pub struct Options<'a> {
    pub field: &'a Field,
    pub names: &'a [String],
    pub chosen: usize,
    pub is_focused: bool,
}

impl Options<'_> {
    /// Returns at least one row.
    pub fn rows(&self, room: Room) -> Vec<Text> {
        if self.field.search.has_failed() {
            return vec![self.with_others(warning("no such option"), 0..self.names.len(), room.width)];
        }
        // An empty first option stands for no choice.
        let first = usize::from(self.names.first().is_some_and(String::is_empty));
        if self.names.len() > SIDE_BY_SIDE_MAX {
            return vec![self.only_chosen(first, room.width)];
        }
        let all = (first..self.names.len()).map(|at| self.option(at));
        let line = all.reduce(|line, option| line + GAP.into() + option).unwrap_or_default();
        if line.width() <= room.width || self.names.len() == 1 {
            vec![line]
        } else if first == 0 && self.names.len() <= room.rows.min(OPTIONS_MAX) {
            (0..self.names.len()).map(|at| self.own_row(at, room.width)).collect()
        } else {
            vec![self.only_chosen(first, room.width)]
        }
    }

    fn option(&self, at: usize) -> Text {
        let name = &self.names[at];
        if at == self.chosen {
            accent(format!("({}) ", symbol::GOOD)) + plain(name)
        } else {
            dim(format!("( ) {name}"))
        }
    }

    /// The chosen row names the keys, because up and down lead to other fields.
    fn own_row(&self, at: usize, width: usize) -> Text {
        let with_keys = self.option(at) + GAP.into() + key("left right") + dim(" choose");
        if self.is_focused && at == self.chosen && with_keys.width() <= width { with_keys } else { self.option(at) }
    }

    fn only_chosen(&self, first: usize, width: usize) -> Text {
        let count = self.names.len() - first;
        let shown = match self.names.get(self.chosen) {
            Some(name) if self.chosen >= first => {
                key("< ") + plain(name) + key(" >") + dim(format!("  {} of {count}", self.chosen + 1 - first))
            }
            _ => key("< ") + dim(format!("choose one of {count}")) + key(" >"),
        };
        let with_help = shown.clone() + dim("; or type a name");
        if !self.is_focused || with_help.width() > width {
            return shown;
        }
        let is_found = |at: &usize| self.names[*at].to_lowercase().contains(self.field.search.text());
        self.with_others(with_help, (self.chosen + 1..self.names.len()).filter(is_found), width)
    }

    /// Appends as many of these options as fit without being cut.
    fn with_others(&self, mut line: Text, others: impl Iterator<Item = usize>, width: usize) -> Text {
        for at in others.filter(|at| !self.names[*at].is_empty()).take(OPTIONS_MAX) {
            let other = dim(format!("{GAP}( ) {}", self.names[at]));
            if line.width() + other.width() > width {
                break;
            }
            line = line + other;
        }
        line
    }
}
