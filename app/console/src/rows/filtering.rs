//! Decides which rows a list shows and in which order. It applies the list's filter and sort order, and folds old rows
//! away behind one summary row.

use std::collections::BTreeSet;

use super::{Row, Table, by_stack, lists};
use crate::model::{FOLDED_ROWS_KEY, Fields, Folded, List, ListId, Model, group_name};

/// Rebuilds the rows of the list from its filter and sort order. While the user is typing a filter, the search may stop
/// after `max_rows` matches. At other times, `max_rows` is `usize::MAX`.
pub fn rebuild_list(model: &Model, id: ListId, mut list: List, max_rows: usize) -> List {
    list.folded_rows = None;
    list.has_more = false;
    (lists::description(id).set_rows)(model, id, &mut list, max_rows);
    list
}

/// The default way to set the rows of a list: a filter searches the name, the labels and every cell of each row. Lists
/// that can be very long have faster functions of their own.
pub fn set_rows(model: &Model, id: ListId, list: &mut List, max_rows: usize) {
    let table = lists::table(model, id);
    let rows = table.sorted_rows(model.problems_only, list.sort);
    let total = rows.len();

    // The user can mark rows to change several objects at once. Unmark the objects that no longer exist. That is not
    // possible while only problems are listed, because `rows` is then incomplete.
    if !list.marked.is_empty() && !model.problems_only {
        let existing_keys: BTreeSet<&str> = rows.iter().map(|row| row.key.as_ref()).collect();
        list.marked.retain(|key| existing_keys.contains(key.as_str()));
    }

    // Building the searchable fields of every row is slow, so reuse them from one keystroke to the next while the user
    // is typing a filter. Only then is the number of rows limited.
    let previous_fields = std::mem::take(&mut list.search_cache);
    let is_typing = max_rows < usize::MAX;
    let cached_fields = if is_typing { previous_fields } else { Vec::new() };

    let keys = if list.filter.is_empty() {
        fold_rows(model, &table, rows, list)
    } else {
        search_rows(&table, &rows, cached_fields, list, max_rows)
    };
    list.set_keys(keys, total);
}

/// Returns the keys of the first `max_rows` rows that match the list's filter, and sets `list.has_more` if rows remain
/// unexamined.
///
/// The searchable fields of each examined row are saved in `list.search_cache`. `cached_fields` is that cache from the
/// previous search, in the order of the rows.
fn search_rows(
    table: &Table<'_>,
    rows: &[Row<'_>],
    cached_fields: Vec<(String, Fields)>,
    list: &mut List,
    max_rows: usize,
) -> Vec<String> {
    let mut cached_fields = cached_fields.into_iter().peekable();
    let mut keys = Vec::new();
    for row in rows {
        if keys.len() == max_rows {
            list.has_more = true;
            break;
        }
        let (key, fields) = match cached_fields.next_if(|(key, _)| *key == row.key) {
            Some(reused) => reused,
            None => (row.key.to_string(), table.searchable_fields(row)),
        };
        if list.passes(&fields) {
            keys.push(key.clone());
        }
        list.search_cache.push((key, fields));
    }
    keys
}

/// Returns the row keys of a list that has no filter.
///
/// Rows of little interest, such as erased files, are marked as foldable. They are replaced by one summary row at the
/// end, whose content is stored in `list.folded_rows`. If the user has expanded that row, they are listed below it.
fn fold_rows(model: &Model, table: &Table<'_>, rows: Vec<Row<'_>>, list: &mut List) -> Vec<String> {
    let (foldable, current): (Vec<_>, Vec<_>) =
        rows.into_iter().partition(|row| row.is_foldable && !model.problems_only);
    let mut keys: Vec<String>;
    if table.by_stack.is_some() && list.sort.is_none() && !model.problems_only {
        keys = by_stack::keys(table, current, list);
        list.folds = keys.iter().filter(|key| group_name(key).is_some()).map(|key| (key.clone(), Vec::new())).collect();
    } else {
        keys = current.into_iter().map(|row| row.key.into_owned()).collect();
    }
    if foldable.is_empty() {
        list.folded_rows = None;
        return keys;
    }

    list.folded_rows = Some(match foldable.iter().map(|row| row.at_ms).max() {
        Some(newest_ms) if table.fold.is_past => Folded { count: foldable.len(), newest_ms },
        _ => Folded::without_time(foldable.len()),
    });
    keys.push(FOLDED_ROWS_KEY.to_owned());
    if list.shows_folded_rows {
        keys.extend(foldable.into_iter().map(|row| row.key.into_owned()));
    }
    keys
}
