//! Decides which rows a list has, and in which order: by its filter, its sort order and its fold.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::lists;
use super::lists::monitoring::audit;
use super::lists::secrets::secret::{self, SecretColumn};
use super::{Row, Table};
use crate::model::secret_order::Entry;
use crate::model::{FOLD, Folded, List, ListId, Model, Sort, SortOrder};

/// Returns the list with new rows: those that pass its filter, in its order. While the filter is typed, only as many as
/// `most` are searched for.
pub fn with_rows(model: &Model, id: ListId, mut list: List, most: usize) -> List {
    let table = lists::of(model, id);
    list.folded = None;
    list.has_more = false;
    if id == ListId::Audit {
        audit::set_rows(model, &mut list, most);
        return list;
    }
    if secret::in_order(model, id).is_some() {
        set_secret_rows(model, &table, id, &mut list, most);
        return list;
    }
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
        return list;
    }
    let (old, now): (Vec<Row<'_>>, Vec<Row<'_>>) = rows.into_iter().partition(|row| row.is_old && !model.problems_only);
    let newest_ms = old.iter().map(|row| row.at_ms).max().filter(|_| table.fold.is_past).unwrap_or(0);
    list.folded = (!old.is_empty()).then_some(Folded { count: old.len(), newest_ms });
    let fold = list.folded.map(|_| FOLD.to_owned());
    let unfolded = old.into_iter().filter(|_| list.unfolded).map(|row| row.key.into_owned());
    let keys: Vec<String> = now.into_iter().map(|row| row.key.into_owned()).chain(fold).chain(unfolded).collect();
    list.set_keys(keys, total);
    list
}

/// Sets the rows of a list of all secrets, which are in the order of their names already.
fn set_secret_rows(model: &Model, table: &Table<'_>, id: ListId, list: &mut List, most: usize) {
    let Some(all) = secret::in_order(model, id) else { return };
    list.searched.clear();
    list.marked.retain(|id| model.cluster.secrets.contains_key(id));
    let is_age = |column: usize| id == ListId::Secrets && SecretColumn::ALL.get(column) == Some(&SecretColumn::Age);
    let order = list.sort.unwrap_or(SortOrder::by(Sort::Name));
    let is_reversed = order.is_reversed;
    let by = match order.by {
        // The entries have these times, so no cell has to be built.
        Sort::Column(at) if is_age(at) => Sort::Age,
        by => by,
    };
    let is_plain = by == Sort::Name && !is_reversed && list.filter.is_empty();
    // Secrets and configs have a list each. Other lists have both.
    let configs = match id {
        ListId::Configs => Some(true),
        ListId::Secrets if model.secrets.has_configs() => Some(false),
        _ => None,
    };
    if is_plain && configs.is_none() && !model.problems_only {
        return list.set_keys(all.clone(), all.len());
    }
    let only_held = Rc::ptr_eq(all, &model.secrets.held);
    let wanted = |entry: &Entry| {
        configs.is_none_or(|configs| entry.is_config == configs)
            && (entry.is_held || !only_held)
            && (!model.problems_only || entry.state.is_problem())
    };
    let total = model.secrets.iter().filter(|(_, entry)| wanted(entry)).count();
    let found = secret::search(model, table, &list.filter, wanted);
    // The map of the overview shows all at once.
    let most = if id == ListId::Memory || by != Sort::Name { usize::MAX } else { most };
    let mut found: Vec<(&String, &Entry)> =
        if is_reversed && by == Sort::Name { found.rev().take(most).collect() } else { found.take(most).collect() };
    match by {
        Sort::Name => {}
        Sort::Age => found.sort_by_key(|(_, entry)| Reverse(entry.at_ms)),
        Sort::Column(column) => {
            // Objects are found much faster in the order of their ids.
            let mut by_id: Vec<usize> = (0..found.len()).collect();
            by_id.sort_unstable_by_key(|at| found[*at].0);
            let mut keys: Vec<_> = by_id.into_iter().map(|at| (table.sort_key(found[at].0, column), at)).collect();
            keys.sort_unstable();
            found = keys.into_iter().map(|(_, at)| found[at]).collect();
        }
    }
    if is_reversed && by != Sort::Name {
        found.reverse();
    }
    list.has_more = found.len() == most;
    let keys: Vec<String> = found.into_iter().map(|(id, _)| id.clone()).collect();
    list.set_keys(keys, total);
}
