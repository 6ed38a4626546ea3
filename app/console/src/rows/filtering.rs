//! Decides which rows a list has, and in which order: by its filter, its sort order and its fold.

use std::collections::BTreeSet;

use super::{Row, lists};
use crate::model::{FOLD, Folded, List, ListId, Model};

/// Returns the list with new rows: those that pass its filter, in its order. While the filter is typed, only as many as
/// `most` are searched for.
pub fn with_rows(model: &Model, id: ListId, mut list: List, most: usize) -> List {
    list.folded = None;
    list.has_more = false;
    (lists::of(id).set_rows)(model, id, &mut list, most);
    list
}

/// Searches the name, the labels and every cell of each row. Lists that can be very long have their own way.
pub fn set_rows(model: &Model, id: ListId, list: &mut List, most: usize) {
    let table = lists::table(model, id);
    let rows = table.ordered(model.problems_only, list.sort);
    let total = rows.len();
    if !list.marked.is_empty() && !model.problems_only {
        let there: BTreeSet<&str> = rows.iter().map(|row| row.key.as_ref()).collect();
        list.marked.retain(|key| there.contains(key.as_str()));
    }
    let known = std::mem::take(&mut list.searched);
    if !list.filter.is_empty() {
        // What was searched for the letters before has still the same text.
        let mut known = known.into_iter().filter(|_| most < usize::MAX).peekable();
        let mut keys = Vec::new();
        for row in &rows {
            if keys.len() == most {
                list.has_more = true;
                break;
            }
            let known = known.next_if(|(key, _)| *key == row.key);
            let (key, text) = known.unwrap_or_else(|| (row.key.to_string(), table.text(row)));
            keys.extend(list.passes(&text).then(|| key.clone()));
            list.searched.push((key, text));
        }
        list.set_keys(keys, total);
        return;
    }
    let (old, now): (Vec<Row<'_>>, Vec<Row<'_>>) = rows.into_iter().partition(|row| row.is_old && !model.problems_only);
    let newest_ms = old.iter().map(|row| row.at_ms).max().filter(|_| table.fold.is_past).unwrap_or(0);
    list.folded = (!old.is_empty()).then_some(Folded { count: old.len(), newest_ms });
    let fold = list.folded.map(|_| FOLD.to_owned());
    let unfolded = old.into_iter().filter(|_| list.unfolded).map(|row| row.key.into_owned());
    let keys: Vec<String> = now.into_iter().map(|row| row.key.into_owned()).chain(fold).chain(unfolded).collect();
    list.set_keys(keys, total);
}
