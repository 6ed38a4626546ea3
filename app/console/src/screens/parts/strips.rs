//! Draws a long list as strips: one sign for each row, in groups with a name. A strip shows hundreds of rows in one
//! line. The selection moves from sign to sign.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_view::format;

use crate::model::{List, ListId};
use crate::screens::Canvas;
use crate::widgets::{SafeText, Text, below, dim, heading, to_u16};

/// Room for a sentence beside the signs.
const NOTE: u16 = 42;
const NAME_MAX: usize = 20;

/// One line of signs.
#[derive(Debug, PartialEq, Eq)]
pub struct Strip {
    group: String,
    /// Whether it is the first line of its group.
    first: bool,
    rows: Range<usize>,
}

pub struct Strips {
    id: ListId,
    lines: Vec<Strip>,
    /// The width of the groups' names.
    name: u16,
    /// How many rows one sign stands for.
    scale: usize,
}

/// What is drawn for the rows.
pub struct StripStyle<'a> {
    pub title: &'a str,
    pub legend: Text,
    pub symbol: &'a dyn Fn(&str) -> Text,
    /// How much a row needs attention: 0 for not at all, up to `worst`. Of several rows, the worst is shown.
    pub rank: &'a dyn Fn(&str) -> u8,
    pub worst: u8,
    /// The sentence beside a strip, about one of its rows: the selected one, or the worst that needs attention.
    pub note: &'a dyn Fn(&str) -> Text,
    /// Whether the number of rows stands at the end of each group.
    pub counts: bool,
}

impl Strips {
    pub fn new(id: ListId, groups: &[Group], width: u16, scale: usize) -> Self {
        let widest = groups.iter().map(|(name, _)| SafeText::new(name).width()).max().unwrap_or(0).clamp(8, NAME_MAX);
        let name = to_u16(widest);
        let left = width.saturating_sub(name + 5).max(1);
        let room = usize::from(if left > 2 * NOTE { left - NOTE } else { left });
        Self { id, lines: strips(groups, room * scale), name, scale }
    }

    pub fn height(&self) -> u16 {
        to_u16(self.lines.len())
    }

    pub fn draw(&self, canvas: &mut Canvas<'_>, area: Rect, list: &List, focused: bool, style: &StripStyle<'_>) {
        if area.height < 2 {
            return;
        }
        let x = area.x + 1 + self.name + 2;
        let room = |x: u16| area.right().saturating_sub(x + 1);
        canvas.text((area.x + 1, area.y), self.name, heading(style.title));
        canvas.text((x, area.y), room(x), style.legend.clone());
        let below = below(area, 1);
        let selected = list.position().filter(|_| focused);
        let at = list.position().and_then(|row| self.lines.iter().position(|strip| strip.rows.contains(&row)));
        let from = canvas.geometry.viewport(self.id, list).scroll_to(at, self.lines.len(), usize::from(below.height));
        let mut lines = Vec::new();
        for (y, strip) in (below.y..below.bottom()).zip(self.lines.iter().skip(from)) {
            if strip.first || lines.is_empty() {
                canvas.text((area.x + 1, y), self.name, strip.group.as_str());
            }
            lines.push(strip.rows.start);
            let keys = &list.keys[strip.rows.clone()];
            let worst = |keys: &'_ [String]| {
                let with = |rank: u8| keys.iter().position(|key| (style.rank)(key) == rank);
                (1..=style.worst).rev().find_map(with)
            };
            let shown = keys.chunks(self.scale).map(|keys| &keys[worst(keys).unwrap_or(0)]);
            let symbols = shown.fold(Text::default(), |all, key| all + (style.symbol)(key));
            let end = canvas.text((x, y), room(x), symbols);
            let chosen = selected.filter(|row| strip.rows.contains(row));
            let annotated = chosen.map(|row| &list.keys[row]).or_else(|| worst(keys).map(|row| &keys[row]));
            let note = annotated.map(|key| (style.note)(key));
            let ends = self.lines.get(from + lines.len()).is_none_or(|next| next.first);
            let count = || {
                let of_group = self.lines.iter().filter(|line| line.group == strip.group);
                dim(format::number(of_group.map(|line| line.rows.len()).sum::<usize>()))
            };
            let note = note.or_else(|| (style.counts && ends).then(count));
            canvas.text((end + 2, y), room(end + 2), note.unwrap_or_default());
            if let Some(row) = chosen {
                let column = to_u16((row - strip.rows.start) / self.scale);
                canvas.highlight(Rect::new(x.saturating_add(column), y, 1, 1));
            }
        }
        canvas.geometry.viewport(self.id, list).set_lines(below, lines);
        canvas.geometry.viewport(self.id, list).columns.headings.clear();
    }
}

/// Some rows beside each other, with their common name.
pub type Group = (String, Range<usize>);

/// The groups of rows beside each other for which `name` returns the same.
pub fn groups(keys: &[String], name: impl Fn(&str) -> String) -> Vec<Group> {
    let mut end = 0;
    let group = |rows: &[String]| {
        end += rows.len();
        (name(&rows[0]), end - rows.len()..end)
    };
    keys.chunk_by(|a, b| name(a) == name(b)).map(group).collect()
}

/// Breaks the groups into strips of at most `room` signs.
fn strips(groups: &[Group], room: usize) -> Vec<Strip> {
    let of_group = |(group, rows): &Group| {
        let group = group.clone();
        let rows = rows.clone();
        rows.clone().step_by(room).map(move |start| {
            let end = (start + room).min(rows.end);
            Strip { group: group.clone(), first: start == rows.start, rows: start..end }
        })
    };
    groups.iter().flat_map(of_group).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_has_a_sign_in_the_strip_of_its_group() {
        let names = ["a", "a_1", "a_2", "a1", "a_3", "b-1", "b-2"].map(str::to_owned);
        let word = |name: &str| name.split(['_', '-']).next().unwrap_or_default().to_owned();
        let found = groups(&names, word);
        let found = strips(&found[..1], 2).into_iter().map(|strip| (strip.group, strip.first, strip.rows));
        let expected = [("a", true, 0..2), ("a", false, 2..3)];
        let expected = expected.map(|(group, first, rows)| (group.to_owned(), first, rows));
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}
