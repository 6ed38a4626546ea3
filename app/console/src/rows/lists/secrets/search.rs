//! Filters and sorts the lists of all secrets. They may have 100,000 rows, so no cell is built unless it is needed.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::model::secret_order::{Entry, Origin};
use crate::model::{Filter, List, ListId, Model, Sort, SortOrder};
use crate::rows::lists::secrets::prefixes;
use crate::rows::lists::secrets::secret::{self, SecretColumn};
use crate::rows::lists::services::grants;
use crate::rows::{SortKey, Table, filtering, lists};

/// The secrets of a list, by name, unless it shows only those of some services.
pub fn in_order(model: &Model, id: ListId) -> Option<&Rc<Vec<String>>> {
    let is_listed = match id {
        ListId::Secrets | ListId::Configs | ListId::Memory | ListId::KeyValues => true,
        ListId::MatrixSecrets => grants::filtered_services(model).is_none(),
        _ => false,
    };
    is_listed.then_some(&model.secrets.all)
}

/// Returns the wanted secrets that pass the filter, by name. A word is searched in what an operator has named, and in
/// the state. The other columns are only searched if the filter names them.
pub fn search<'a>(
    model: &'a Model,
    table: &'a Table<'_>,
    filter: &'a Filter,
    wanted: impl Fn(&Entry) -> bool + 'a,
) -> Box<dyn DoubleEndedIterator<Item = (&'a String, &'a Entry)> + 'a> {
    let granted = |word: &str| {
        let specs = model.cluster.services.values().filter_map(|service| service.spec.as_ref());
        let specs = specs.filter(|spec| spec.name.to_lowercase().contains(word));
        specs.flat_map(|spec| &spec.grants).map(|grant| grant.secret_id.as_str()).collect::<BTreeSet<_>>()
    };
    // Few services have the word in their names. They are searched once, and not for each secret.
    let granted: BTreeMap<_, _> = filter.words().map(|(_, word)| (word, granted(word))).collect();
    let passes = move |(id, entry): &(&String, &Entry)| {
        #[cfg(test)]
        crate::model::count_visits(1);
        filter.passes(|name, word| {
            let is_searched = |column| name.is_none_or(|name| name == column);
            entry.text.has(name, word)
                || is_searched("state") && secret::status_of(entry.state).word.contains(word)
                || entry.is_granted && is_searched("used") && granted[word].contains(id.as_str())
                || name.is_some_and(|name| !["name", "state", "used"].contains(&name) && table.has(id, name, word))
        })
    };
    Box::new(model.secrets.iter().filter(move |(_, entry)| wanted(entry)).filter(passes))
}

/// Sets the rows of a list of all secrets, which are in the order of their names already.
pub fn set_rows(model: &Model, id: ListId, list: &mut List, most: usize) {
    let Some(all) = in_order(model, id) else { return filtering::set_rows(model, id, list, most) };
    let table = &lists::table(model, id);
    list.searched.clear();
    list.prefixes.clear();
    list.marked.retain(|id| model.cluster.secrets.contains_key(id));
    let order = list.sort.unwrap_or(SortOrder::by(Sort::Name));
    let is_reversed = order.is_reversed;
    let by = if order.by == Sort::Column(0) && id == ListId::Secrets { Sort::Name } else { order.by };
    let is_plain = by == Sort::Name && !is_reversed && list.filter.is_empty();
    let may_fold = id == ListId::Secrets && is_plain && list.sort.is_none() && !model.problems_only;
    if may_fold && prefixes::set_rows(model, list) {
        return;
    }
    // Secrets and configs have a list each. Other lists have both.
    let configs = match id {
        ListId::Configs => Some(true),
        ListId::Secrets if model.secrets.has_configs() => Some(false),
        _ => None,
    };
    if is_plain && configs.is_none() && !model.problems_only {
        return list.set_keys(all.clone(), all.len());
    }
    let wanted = |entry: &Entry| {
        configs.is_none_or(|configs| entry.is_config == configs) && (!model.problems_only || entry.state.is_problem())
    };
    let total = model.secrets.iter().filter(|(_, entry)| wanted(entry)).count();
    let found = search(model, table, &list.filter, wanted);
    let most = if by == Sort::Name { most } else { usize::MAX };
    let mut found: Vec<(&String, &Entry)> =
        if is_reversed && by == Sort::Name { found.rev().take(most).collect() } else { found.take(most).collect() };
    match by {
        Sort::Name => {}
        Sort::Age => found.sort_by_key(|(_, entry)| entry.at_ms.saturating_neg()),
        Sort::Column(at) => {
            let column = if id == ListId::Secrets { SecretColumn::ALL.get(at) } else { None };
            let mut keyed: Vec<_> =
                found.iter().map(|row| (column.and_then(|it| sort_key(*it, row.1)), *row)).collect();
            // The other keys need their cells. Objects are found much faster in the order of their ids.
            let mut unknown: Vec<_> = keyed.iter_mut().filter(|(key, _)| key.is_none()).collect();
            unknown.sort_unstable_by_key(|(_, (id, _))| *id);
            for (key, (id, _)) in unknown {
                *key = Some(table.sort_key(id, at));
            }
            keyed.sort_by(|(a, _), (b, _)| a.cmp(b));
            found = keyed.into_iter().map(|(_, row)| row).collect();
        }
    }
    if is_reversed && by != Sort::Name {
        found.reverse();
    }
    list.has_more = found.len() == most;
    let keys: Vec<String> = found.into_iter().map(|(id, _)| id.clone()).collect();
    list.set_keys(keys, total);
}

/// The sort key of a secret's cell, if its entry tells it.
pub fn sort_key(column: SecretColumn, entry: &Entry) -> Option<SortKey> {
    Some(match column {
        SecretColumn::Version => value(entry.version.into()),
        SecretColumn::State => SortKey::word(secret::status_of(entry.state).word),
        SecretColumn::Origin => match entry.origin {
            Origin::Manual => SortKey::word(secret::MANUAL),
            Origin::Generated => SortKey::word(secret::GENERATED),
            Origin::Hook | Origin::Source(_) => return None,
        },
        SecretColumn::Due => value(entry.due.map_or(0, |(at_ms, _)| at_ms)),
        SecretColumn::InMemory => value(i64::try_from(entry.files.sum()).ok()?),
        SecretColumn::Age => value(entry.at_ms.saturating_neg()),
        SecretColumn::Size => value(entry.size.into()),
        SecretColumn::UsedBy if !entry.is_granted => SortKey::Empty,
        SecretColumn::Labels if !entry.has_labels => SortKey::Empty,
        SecretColumn::Name | SecretColumn::UsedBy | SecretColumn::Labels => return None,
    })
}

/// A cell without a number is empty.
fn value(number: i64) -> SortKey {
    if number == 0 { SortKey::Empty } else { SortKey::Value(number) }
}
