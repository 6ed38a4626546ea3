//! Filters and sorts the lists of all secrets. Such a list may have 100,000 rows, so this module works on the index of
//! secrets, and builds a table cell only where the index is not enough.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crate::model::secret_order::{Entry, Origin};
use crate::model::{Filter, List, ListId, Model, Sort, SortOrder};
use crate::rows::lists::secrets::prefixes;
use crate::rows::lists::secrets::secret::{self, SecretColumn};
use crate::rows::lists::services::grants;
use crate::rows::{SortKey, Table, filtering, lists};

/// A secret's id, and its entry in the index of all secrets.
type IndexedSecret<'a> = (&'a String, &'a Entry);

/// Returns the ids of all secrets, sorted by name, if the list `id` picks its rows from all secrets. Otherwise returns
/// `None`. The grant matrix does so only while there is no filter on its services.
pub fn all_secret_ids(model: &Model, id: ListId) -> Option<&Rc<Vec<String>>> {
    let lists_all_secrets = match id {
        ListId::Secrets | ListId::Configs | ListId::Memory | ListId::KeyValues => true,
        ListId::MatrixSecrets => grants::filtered_services(model).is_none(),
        _ => false,
    };
    lists_all_secrets.then_some(&model.secrets.ids)
}

/// Tests secrets against the user's filter.
///
/// A plain word is searched for in a secret's name, labels, source and state, and in the names of the services that use
/// it. Searching any other column means building its cell, so that is done only if the filter names the column.
struct Matcher<'a, 'model> {
    table: &'a Table<'model>,
    filter: &'a Filter,
    /// For each word of the filter, the ids of the secrets that are granted to a service with that word in its name.
    /// They are computed once, because searching the services for each secret would be slow.
    granted_ids: BTreeMap<&'a str, BTreeSet<&'a str>>,
}

impl<'a, 'model> Matcher<'a, 'model> {
    fn new(model: &'a Model, table: &'a Table<'model>, filter: &'a Filter) -> Self {
        let granted_ids = filter.patterns().map(|(_, word)| (word, granted_to_services_named(model, word))).collect();
        Self { table, filter, granted_ids }
    }

    fn matches(&self, id: &str, entry: &Entry) -> bool {
        #[cfg(test)]
        crate::model::count_visits(1);
        self.filter.passes(|field, word| self.has_word(id, entry, field, word))
    }

    /// Whether the secret matches one `word` of the user's filter in the named field, such as `state`. If `field` is
    /// `None`, its name, labels, source, state and the names of its services are searched.
    fn has_word(&self, id: &str, entry: &Entry, field: Option<&str>, word: &str) -> bool {
        if entry.fields.matches(field, word) {
            return true;
        }
        match field {
            None => state_contains(entry, word) || self.is_used_by(id, entry, word),
            // The name is among `entry.fields`, which were searched above.
            Some("name") => false,
            Some("state") => state_contains(entry, word),
            Some("used") => self.is_used_by(id, entry, word),
            Some(column_name) => self.table.cell_matches(id, column_name, word),
        }
    }

    /// Whether the secret is granted to a service whose name contains `word`, a word from the user's filter.
    fn is_used_by(&self, id: &str, entry: &Entry, word: &str) -> bool {
        entry.is_granted && self.granted_ids[word].contains(id)
    }
}

fn state_contains(entry: &Entry, word: &str) -> bool {
    secret::secret_status(entry.state).label.contains(word)
}

/// Returns the ids of the secrets that are granted to a service whose name contains `word`.
fn granted_to_services_named<'a>(model: &'a Model, word: &str) -> BTreeSet<&'a str> {
    let specs = model.cluster.services.values().filter_map(|service| service.spec.as_ref());
    let matching_specs = specs.filter(|spec| spec.name.to_lowercase().contains(word));
    matching_specs.flat_map(|spec| &spec.grants).map(|grant| grant.secret_id.as_str()).collect()
}

/// Which secrets a list includes before its filter is applied.
#[derive(Clone, Copy)]
struct Scope {
    kinds: IncludedKinds,
    problems_only: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum IncludedKinds {
    OnlyConfigs,
    OnlySecrets,
    Both,
}

impl Scope {
    fn of_list(model: &Model, id: ListId) -> Self {
        let kinds = match id {
            ListId::Configs => IncludedKinds::OnlyConfigs,
            // Without any configs there is nothing to exclude, and the list can use the ids of all secrets as they are.
            ListId::Secrets if model.secrets.has_configs() => IncludedKinds::OnlySecrets,
            _ => IncludedKinds::Both,
        };
        Self { kinds, problems_only: model.problems_only }
    }

    fn includes_everything(self) -> bool {
        self.kinds == IncludedKinds::Both && !self.problems_only
    }

    fn includes(self, entry: &Entry) -> bool {
        let has_right_kind = match self.kinds {
            IncludedKinds::OnlyConfigs => entry.is_config,
            IncludedKinds::OnlySecrets => !entry.is_config,
            IncludedKinds::Both => true,
        };
        has_right_kind && (!self.problems_only || entry.state.is_problem())
    }
}

/// Sets the rows of a list of all secrets, and unmarks the secrets that no longer exist. If the list is sorted by name,
/// as the index of secrets is, the search stops after `max_rows` matches.
pub fn set_rows(model: &Model, id: ListId, list: &mut List, max_rows: usize) {
    let Some(all_ids) = all_secret_ids(model, id) else {
        // The list shows only some of the secrets, and its table provides the rows.
        return filtering::set_rows(model, id, list, max_rows);
    };
    let table = lists::table(model, id);
    list.search_cache.clear();
    list.prefixes.clear();
    list.marked.retain(|secret_id| model.cluster.secrets.contains_key(secret_id));

    let may_fold = id == ListId::Secrets && list.sort.is_none() && list.filter.is_empty() && !model.problems_only;
    let was_folded = may_fold && prefixes::set_folded_rows(model, list);
    if was_folded {
        return;
    }
    let order = sort_order(id, list);
    let scope = Scope::of_list(model, id);
    if order == SortOrder::by(Sort::Name) && list.filter.is_empty() && scope.includes_everything() {
        list.set_keys(all_ids.clone(), all_ids.len());
        return;
    }

    let total = model.secrets.iter().filter(|(_, entry)| scope.includes(entry)).count();
    let matcher = Matcher::new(model, &table, &list.filter);
    let matching =
        model.secrets.iter().filter(|(secret_id, entry)| scope.includes(entry) && matcher.matches(secret_id, entry));
    let secrets: Vec<IndexedSecret<'_>> = match order.by {
        Sort::Name if order.is_reversed => matching.rev().take(max_rows).collect(),
        Sort::Name => matching.take(max_rows).collect(),
        Sort::Age | Sort::Column(_) => sorted(&table, id, matching.collect(), order),
    };
    list.has_more = order.by == Sort::Name && secrets.len() == max_rows;
    let keys: Vec<String> = secrets.into_iter().map(|(secret_id, _)| secret_id.clone()).collect();
    list.set_keys(keys, total);
}

/// Returns the list's sort order. Sorting the list of secrets by its first column is turned into sorting by name, which
/// is free because the index of secrets is already in that order.
fn sort_order(id: ListId, list: &List) -> SortOrder {
    let mut order = list.sort.unwrap_or(SortOrder::by(Sort::Name));
    if id == ListId::Secrets && order.by == Sort::Column(0) {
        order.by = Sort::Name;
    }
    order
}

/// Sorts the secrets by `order`. They must be passed in sorted by name.
fn sorted<'a>(
    table: &Table<'_>,
    id: ListId,
    mut secrets: Vec<IndexedSecret<'a>>,
    order: SortOrder,
) -> Vec<IndexedSecret<'a>> {
    match order.by {
        Sort::Name => {}
        Sort::Age => secrets.sort_by_key(|(_, entry)| entry.changed_at_ms.saturating_neg()),
        Sort::Column(column) => secrets = sorted_by_column(table, id, &secrets, column),
    }
    if order.is_reversed {
        secrets.reverse();
    }
    secrets
}

/// Sorts secrets by a column of the table. Building cells is slow, so the sort key is taken from the index of secrets
/// where possible.
fn sorted_by_column<'a>(
    table: &Table<'_>,
    list_id: ListId,
    secrets: &[IndexedSecret<'a>],
    column: usize,
) -> Vec<IndexedSecret<'a>> {
    // Other lists have other columns, so their sort keys always come from cells.
    let secret_column = if list_id == ListId::Secrets { SecretColumn::ALL.get(column) } else { None };
    let mut keyed_secrets: Vec<(Option<SortKey>, IndexedSecret<'a>)> = Vec::with_capacity(secrets.len());
    for &(id, entry) in secrets {
        let key = secret_column.and_then(|column| sort_key_from_entry(*column, entry));
        keyed_secrets.push((key, (id, entry)));
    }

    // The remaining sort keys need a cell. Building a cell looks up the secret by its id, and many such lookups are
    // much faster in the order of the ids.
    let mut without_key: Vec<_> = keyed_secrets.iter_mut().filter(|(key, _)| key.is_none()).collect();
    without_key.sort_unstable_by_key(|(_, (id, _))| *id);
    for (key, (id, _)) in without_key {
        *key = Some(table.sort_key(id, column));
    }

    keyed_secrets.sort_by(|(a, _), (b, _)| a.cmp(b));
    keyed_secrets.into_iter().map(|(_, secret)| secret).collect()
}

/// Computes a secret's sort key for `column` from its entry in the index of secrets. Returns `None` if the entry does
/// not have enough information, in which case the caller has to build the cell.
pub fn sort_key_from_entry(column: SecretColumn, entry: &Entry) -> Option<SortKey> {
    Some(match column {
        SecretColumn::Version => number_key(entry.version.into()),
        SecretColumn::State => SortKey::label(secret::secret_status(entry.state).label),
        SecretColumn::Origin => match entry.origin {
            Origin::Manual => SortKey::label(secret::MANUAL),
            Origin::Generated => SortKey::label(secret::GENERATED),
            Origin::Hook | Origin::Source(_) => return None,
        },
        SecretColumn::Due => match entry.due {
            Some((at_ms, _)) => number_key(at_ms),
            None => SortKey::Empty,
        },
        SecretColumn::InMemory => number_key(i64::try_from(entry.files.held()).ok()?),
        SecretColumn::Age => number_key(entry.changed_at_ms.saturating_neg()),
        SecretColumn::Size => number_key(entry.size.into()),
        SecretColumn::UsedBy if !entry.is_granted => SortKey::Empty,
        SecretColumn::Labels if !entry.has_labels => SortKey::Empty,
        SecretColumn::Name | SecretColumn::UsedBy | SecretColumn::Labels => return None,
    })
}

/// Returns the sort key for a numeric cell. The list of secrets shows no number where the value is 0, so 0 sorts like
/// an empty cell.
fn number_key(number: i64) -> SortKey {
    if number == 0 { SortKey::Empty } else { SortKey::Value(number) }
}
