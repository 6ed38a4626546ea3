//! Lists services or tasks below their stacks. In a long list, the stacks that do not fit show only their rows that
//! have a problem until the user opens them.

use std::collections::BTreeMap;

use wardroom_view::format;
use wardroom_view::order::Natural;

use super::{Row, Table};
use crate::model::{List, Model, group_key, group_name};
use crate::theme::symbol;
use crate::widgets::{SafeText, Text, dim, line, strong};

/// In a list with at most this many rows, all stacks start open.
const SHORT_LIST_ROWS: usize = 12;

type Lookup<'a, T> = Box<dyn Fn(&str) -> T + 'a>;

/// Says how a table is grouped by stack. The name of a row must be the first part of its first cell.
pub struct ByStack<'a> {
    /// Returns the stack of the row with a given key.
    pub stack_of: Lookup<'a, Option<&'a str>>,
    /// Builds the cells that follow a stack's name.
    pub summary: Lookup<'a, Vec<Text>>,
    pub name_width: usize,
    /// The lines that the list may fill with open stacks.
    pub height: usize,
}

/// The height of a list that has its screen almost to itself.
pub fn full_height(model: &Model) -> usize {
    usize::from(model.size.height) * 3 / 5
}

/// Returns the keys of the rows, with a heading before those of each stack if the table is grouped. Rows without a
/// stack come last. `list.open_folds` has the stacks that the user has toggled.
pub fn keys(table: &Table<'_>, rows: Vec<Row<'_>>, list: &List) -> Vec<String> {
    let is_short = rows.len() <= SHORT_LIST_ROWS;
    let mut stacks: BTreeMap<&str, Vec<Row<'_>>> = BTreeMap::new();
    let mut others = Vec::new();
    for row in rows {
        match table.by_stack.as_ref().and_then(|by_stack| (by_stack.stack_of)(&row.key)) {
            Some(stack) => stacks.entry(stack).or_default().push(row),
            None => others.push(row.key.into_owned()),
        }
    }
    let mut stacks = Vec::from_iter(stacks);
    stacks.sort_by_key(|(name, _)| Natural(*name));

    let height = table.by_stack.as_ref().map_or(0, |by_stack| by_stack.height);
    let mut height_if_open = stacks.len();
    let mut keys = Vec::new();
    for (stack, mut rows) in stacks {
        let heading = group_key(stack);
        height_if_open += rows.len();
        let starts_open = is_short || height_if_open <= height;
        let is_open = starts_open != list.open_folds.contains(&heading);
        rows.retain(|row| is_open || row.has_problem || list.selected.as_deref() == Some(&row.key));
        keys.push(heading);
        keys.extend(rows.into_iter().map(|row| row.key.into_owned()));
    }
    keys.append(&mut others);
    keys
}

/// Builds the cells of the row `keys[index]`. If `has_headings`, a name loses the prefix that its heading shows.
pub fn cells(table: &Table<'_>, keys: &[String], index: usize, has_headings: bool) -> Vec<Text> {
    let key = &keys[index];
    let Some(by_stack) = &table.by_stack else { return table.cells(key) };
    let next_stack = keys.get(index + 1).and_then(|key| (by_stack.stack_of)(key));
    if let Some(stack) = group_name(key) {
        let arrow = if next_stack == Some(stack) { symbol::DOWN } else { symbol::RIGHT };
        let mut cells = vec![dim(format!("{arrow} ")) + strong(stack)];
        cells.extend((by_stack.summary)(stack));
        return cells;
    }

    let mut cells = table.cells(key);
    let stack = (by_stack.stack_of)(key).filter(|_| has_headings);
    if let Some(first_cell) = cells.first_mut()
        && let Some((name, _)) = first_cell.0.first_mut()
    {
        *name = SafeText::new(format::strip_stack_prefix(stack, name.as_str())).cut_middle(by_stack.name_width);
        if stack.is_some() {
            let branch = if next_stack == stack { symbol::BRANCH } else { symbol::LAST_BRANCH };
            *first_cell = line(branch) + std::mem::take(first_cell);
        }
    }
    cells
}
