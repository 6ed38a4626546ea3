//! Describes the two axes of the grant matrix: its rows are secrets, and its columns are services.

pub mod people;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use wardroom_api::CONFIG;
use wardroom_api::v1::{Secret, Service};
use wardroom_view::access::history;
use wardroom_view::order::Natural;
use wardroom_view::{Capabilities, format, secrets};

use crate::input::{Code, char_key, key};
use crate::model::screen_cache::{GrantIndex, ScreenCache};
use crate::model::{
    FOLDED_ROWS_KEY, Fields, Filter, Folded, List, ListId, Model, ScreenId, Tab, group_key, group_name,
};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::details::{Details, Properties};
use crate::rows::lists::secrets::readers::{self, Reader};
use crate::rows::lists::secrets::search;
use crate::rows::lists::services::service;
use crate::rows::{Columns, Description, Destination, Row, Selection, Table};
use crate::widgets::{Column, Text, dim, plain};

/// The grant matrix lists at most this many secrets that no service may read. The user can find the others with a
/// filter.
const UNGRANTED_MAX: usize = 200;
/// If at least this many secrets are granted, secrets with the same prefix are folded into groups. If this many are
/// not, those are folded into one row.
const SECRETS_TO_GROUP_MIN: usize = 20;
/// Fewer secrets are grouped too, if their stack makes a name longer than this.
const NAME_WIDTH_MAX: usize = 24;
/// The minimum number of granted secrets that must share a name prefix to be folded into a group.
const GROUP_MIN: usize = 2;

pub static SERVICES: Description = Description {
    tabs: &[Tab::new(5, "Grants", ScreenId::Grants).aliases(&["access", "matrix"])],
    is_focusable: false,
    keeps_selection: true,
    initial_row: first_granted_service,
    select,
    open: Destination::service,
    actions: ACTIONS,
    ..Description::new(services_table)
};

pub static SECRETS: Description = Description {
    gather,
    set_rows,
    details,
    horizontal_list: Some(ListId::Matrix),
    select,
    open: Destination::service,
    actions: ACTIONS,
    ..Description::new(secrets_table)
};

const ACTIONS: &[Binding] = &[
    Binding::new("toggle", &[char_key(' ')], Action::Toggle)
        .writing()
        .bar("add or remove")
        .only_if(|_, row| row.secret.is_some())
        .help("mark this grant to be added or removed, or unmark it"),
    Binding::new("plan", &[char_key('y')], Action::Plan)
        .writing()
        .bar("plan")
        .help("show the plan for all marked changes"),
    Binding::new("next", &[key(Code::Tab)], Action::NextGrant).bar("next grant").help("in the selected row"),
    Binding::new("previous", &[key(Code::BackTab)], Action::PreviousGrant).help("previous grant"),
    Binding::change("grant", &[char_key('e'), char_key('a')], OperationId::GrantSecret)
        .bar("file and mode")
        .help("set a grant's file, mode, owner and rotation"),
    Binding::new("why", &[char_key('w')], Action::Why).bar("why").help("trace each step from the grant to the program"),
    Binding::new("mark-all", &[char_key('*')], Action::ToggleColumn)
        .writing()
        .bar("whole row")
        .only_if(|_, row| row.secret.is_some())
        .help("mark this secret for every listed service"),
    Binding::new("filter", &[char_key('/')], Action::Filter).bar("filter").help("by service name or secret name"),
    Binding::new("undo", NO_KEY, Action::Undo).menu("remove the mark").help("from the selected cell"),
    Binding::new("right", &[key(Code::Right)], Action::Right).help("next service"),
    Binding::new("left", &[key(Code::Left)], Action::Left).help("previous service"),
];

pub fn services_table(model: &Model) -> Table<'_> {
    let columns = vec![Column::new("SERVICE"), Column::new("SECRET")];
    Table::new(columns, || service_rows(model), |id| service_cells(model, id))
}

/// Lists the services by stack and name. Services without a stack come first, like secrets without a prefix.
fn service_rows(model: &Model) -> Vec<Row<'_>> {
    let mut services: Vec<&Service> = model.cluster.services.values().collect();
    services.sort_by_cached_key(|service| {
        (format::stack_name(service).map(Natural), Natural(format::service_name(service)))
    });
    services.into_iter().map(service::service_row).collect()
}

fn service_cells(model: &Model, id: &str) -> Option<Vec<Text>> {
    let spec = model.cluster.services.get(id)?.spec.as_ref()?;
    let secret_names: Vec<&str> = spec.grants.iter().map(|grant| grant.secret_name.as_str()).collect();
    Some(vec![plain(&spec.name), plain(secret_names.join(" "))])
}

/// Decides whether the user's filter applies to the columns (services) or the rows (secrets) of the grant matrix. It
/// applies to the services if it matches at least one, and otherwise to the secrets.
pub fn searched_axis(model: &Model, filter: &Filter) -> ListId {
    let matches_service = model.cluster.services.values().any(|service| passes_filter(service, filter));
    if matches_service { ListId::Matrix } else { ListId::MatrixSecrets }
}

/// Whether the name or the labels of the service pass the filter.
fn passes_filter(service: &Service, filter: &Filter) -> bool {
    let mut fields = Fields::default();
    fields.add("service", format::service_name(service));
    if let Some(spec) = &service.spec {
        fields.add_labels(&spec.labels);
    }
    filter.passes(|field_name, pattern| fields.matches(field_name, pattern))
}

/// Returns the list of services that forms the columns of the grant matrix, but only if the user has filtered it.
pub fn filtered_services(model: &Model) -> Option<&List> {
    let services = model.list(ListId::Matrix)?;
    (!services.filter.is_empty()).then_some(services)
}

/// Whether the matrix is in its default state: the secrets are in their default order, and neither axis is filtered.
pub fn is_default_view(model: &Model, secrets: &List) -> bool {
    secrets.filter.is_empty() && secrets.sort.is_none() && !model.problems_only && filtered_services(model).is_none()
}

/// Indexes the grants by secret, and groups the granted secrets if there are many.
fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let index = &mut screen_cache.grants;
    for service in model.cluster.services.values() {
        for grant in wardroom_view::grants::of_service(service) {
            let service_ids = index.services.entry(grant.secret_id.clone()).or_default();
            let is_first_grant = service_ids.is_empty();
            if is_first_grant && grant.secret_name.starts_with(CONFIG) {
                index.config_count += 1;
            }
            index.grant_count += 1;
            service_ids.insert(service.id.clone());
        }
    }
    let mut granted = index.services.keys().filter_map(|id| model.cluster.secrets.get(id));
    if index.services.len() >= SECRETS_TO_GROUP_MIN
        || granted.any(|secret| secret.name.len() > NAME_WIDTH_MAX && model.split_stack(secret).is_some())
    {
        group_by_prefix(model, index);
    }
}

/// Adds a group to the index for each prefix that at least `GROUP_MIN` granted secrets share.
fn group_by_prefix(model: &Model, index: &mut GrantIndex) {
    let mut ids_by_prefix: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for secret in secrets_by_name(model, index.services.keys()) {
        if let Some(prefix) = name_prefix(model, secret) {
            ids_by_prefix.entry(prefix).or_default().push(secret.id.clone());
        }
    }
    for (prefix, ids) in ids_by_prefix.into_iter().filter(|(_, ids)| ids.len() >= GROUP_MIN) {
        index.prefixes.extend(ids.iter().map(|id| (id.clone(), prefix.to_owned())));
        index.groups.insert(prefix.to_owned(), ids);
    }
}

/// Returns the prefix by which a secret is grouped, including the separator. If the name starts with the name of the
/// secret's stack, as in `shop_db_password`, that is the prefix. Otherwise it is the first word of the name.
fn name_prefix<'a>(model: &Model, secret: &'a Secret) -> Option<&'a str> {
    let name = &secret.name;
    let separator_index = match model.split_stack(secret) {
        Some((stack, _)) => stack.len(),
        None => name.find(['.', '_', '-', '/'])?,
    };
    Some(&name[..=separator_index])
}

/// Looks up the secrets with these ids, and sorts them by name.
fn secrets_by_name<'a>(model: &Model, ids: impl Iterator<Item = &'a String>) -> Vec<&Secret> {
    let mut secrets: Vec<&Secret> = ids.filter_map(|id| model.cluster.secrets.get(id)).collect();
    secrets.sort_by_key(|secret| Natural(&secret.name));
    secrets
}

/// Returns the secrets that a row stands for: all secrets of a group, or a single secret.
pub fn secrets_of_row<'a>(model: &'a Model, key: &str) -> Vec<&'a Secret> {
    let secrets = &model.cluster.secrets;
    if let Some(prefix) = group_name(key)
        && let Some(ids) = model.screen_cache.grants.groups.get(prefix)
    {
        return ids.iter().filter_map(|id| secrets.get(id)).collect();
    }
    Vec::from_iter(secrets.get(key))
}

/// Returns the ids of the services that have a grant in the selected row.
fn granted_service_ids(model: &Model) -> BTreeSet<&String> {
    let secrets = secrets_of_row(model, model.selected(ListId::MatrixSecrets).unwrap_or_default());
    secrets.iter().filter_map(|secret| model.screen_cache.grants.services.get(&secret.id)).flatten().collect()
}

/// Returns the id of the leftmost service in the grant matrix that has a grant in the selected row. The selection
/// starts in that column, because in a wide matrix the grant would otherwise often be out of view.
fn first_granted_service(model: &Model) -> Option<String> {
    let granted_ids = granted_service_ids(model);
    services_table(model).rows().into_iter().map(|row| row.key.into_owned()).find(|id| granted_ids.contains(id))
}

/// Among the columns in which the selected row has a grant, returns the one nearest to the selected column.
///
/// Returns `None` if the selection should stay in its column: the row has no grant, all columns are visible anyway, or
/// the selected column is not on the screen.
pub fn nearest_grant_column(model: &Model) -> Option<usize> {
    let services = model.list(ListId::Matrix)?;
    let selected_column = services.position()?;
    // The columns of the matrix are the rows of the list of services. Before the first frame, none counts as visible.
    let is_visible = |column| services.viewport.line_of(column).is_some();
    let columns = 0..services.keys.len();
    if !is_visible(selected_column) || columns.clone().all(is_visible) {
        return None;
    }

    let granted_ids = granted_service_ids(model);
    let granted_columns = columns.filter(|column| granted_ids.contains(&services.keys[*column]));
    granted_columns.min_by_key(|column| column.abs_diff(selected_column))
}

/// Returns the column of the next or the previous grant in the selected row. The search wraps around at the ends.
pub fn adjacent_grant_column(model: &Model, is_next: bool) -> Option<usize> {
    let services = model.list(ListId::Matrix)?;
    let granted_ids = granted_service_ids(model);
    let selected_column = services.position()?;
    let other_columns = (selected_column + 1..services.keys.len()).chain(0..selected_column);
    let mut granted_columns = other_columns.filter(|column| granted_ids.contains(&services.keys[*column]));
    if is_next { granted_columns.next() } else { granted_columns.next_back() }
}

/// Sets the rows of the matrix. Granted secrets come first, unless the user has chosen another order.
fn set_rows(model: &Model, id: ListId, list: &mut List, max_rows: usize) {
    list.folds.clear();
    if is_default_view(model, list) {
        let mut keys = granted_keys(model, list);
        keys.extend(ungranted_keys(model, list));
        list.set_keys(keys, model.secrets.ids.len());
        return;
    }

    let previous_selection = list.selected.clone();
    search::set_rows(model, id, list, max_rows);
    if list.sort.is_none() {
        let mut keys = Rc::unwrap_or_clone(std::mem::take(&mut list.keys));
        let service_ids_by_secret = &model.screen_cache.grants.services;
        keys.sort_by_cached_key(|secret_id| !service_ids_by_secret.contains_key(secret_id));
        list.set_keys(keys, list.total);
    }
    // If the filter has hidden the selected secret, the selection starts again at the top.
    if list.selected != previous_selection {
        list.select_at(0);
    }
}

/// Returns the row keys of the secrets that are granted to some service: first the ungrouped ones, then the groups with
/// a common name prefix.
///
/// It also records each group in `list.folds`, and opens the group that contains the selected secret. At first,
/// it opens as many as fit.
fn granted_keys(model: &Model, list: &mut List) -> Vec<String> {
    let index = &model.screen_cache.grants;
    if let Some(selected_id) = &list.selected
        && let Some(prefix) = index.prefixes.get(selected_id)
    {
        list.open_folds.insert(group_key(prefix));
    }

    let ungrouped = secrets_by_name(model, index.services.keys().filter(|id| !index.prefixes.contains_key(*id)));
    let mut keys: Vec<String> = ungrouped.into_iter().map(|secret| secret.id.clone()).collect();
    if list.selected.is_none() {
        let free_lines = usize::from(model.size.height * 3 / 8).saturating_sub(keys.len() + index.groups.len() + 1);
        list.open_folds_that_fit(index.groups.iter().map(|(prefix, ids)| (prefix.as_str(), ids.len())), free_lines);
    }
    for (prefix, ids) in &index.groups {
        let key = group_key(prefix);
        keys.push(key.clone());
        if list.open_folds.contains(&key) {
            keys.extend_from_slice(ids);
        }
        // The key makes the row collapsible. Only the audit log uses the values in `folds`.
        list.folds.insert(key, Vec::new());
    }
    keys
}

/// Returns the row keys of the secrets that no service may read, up to `UNGRANTED_MAX` of them.
///
/// If they are many, or the granted secrets are shown in groups, they are collapsed behind one summary row, whose
/// content is stored in `list.folded_rows`. The selected secret is always listed, and so is any secret whose grant the
/// user has toggled but not applied yet (`model.staged`).
fn ungranted_keys(model: &Model, list: &mut List) -> Vec<String> {
    let index = &model.screen_cache.grants;
    // `index.services` has one entry for each granted secret, under the secret's id.
    let ungranted_count = model.secrets.ids.len().saturating_sub(index.services.len());
    let are_many = ungranted_count >= SECRETS_TO_GROUP_MIN && !index.services.is_empty();
    let has_fold = are_many || (ungranted_count > 0 && !index.groups.is_empty());
    let mut keys = Vec::new();
    if has_fold {
        list.folded_rows = Some(Folded::without_time(ungranted_count));
        keys.push(FOLDED_ROWS_KEY.to_owned());
    }

    let mut ids: BTreeSet<&String> = BTreeSet::new();
    if !has_fold || list.shows_folded_rows {
        ids.extend(model.secrets.ids.iter().filter(|id| !index.services.contains_key(*id)).take(UNGRANTED_MAX));
    }
    let always_listed = model.staged.keys().map(|pair| &pair.secret_id).chain(&list.selected);
    ids.extend(always_listed.filter(|id| !index.services.contains_key(*id)));

    keys.extend(secrets_by_name(model, ids.into_iter()).into_iter().map(|secret| secret.id.clone()));
    keys
}

pub fn secrets_table(model: &Model) -> Table<'_> {
    let (columns, cells) = Columns::<Secret>::new()
        .with(Column::new("SECRET"), |secret| plain(&secret.name))
        .with(Column::new("SERVICE"), |secret| plain(model.states.granted_service_names(&secret.id)))
        .into_columns_and_cell_builder();
    Table::new(columns, || secret_rows(model), move |id| model.cluster.secrets.get(id).map(&cells)).sorted_by_name()
}

/// Lists the rows of the matrix while its services are filtered: the secrets that are granted to the matching services,
/// or are marked to be. Without such a filter it lists nothing, because [`set_rows`] then provides the rows.
fn secret_rows(model: &Model) -> Vec<Row<'_>> {
    let Some(service_list) = filtered_services(model) else { return Vec::new() };
    // The rows in `service_list` may still reflect an older filter, because that list is rebuilt after this one. So
    // apply its current filter to all services.
    let table = services_table(model);
    let matching_rows = table.rows().into_iter().filter(|row| service_list.passes(&table.searchable_fields(row)));
    let service_ids: BTreeSet<String> = matching_rows.map(|row| row.key.into_owned()).collect();

    let services = service_ids.iter().filter_map(|id| model.cluster.services.get(id));
    let mut secret_ids: BTreeSet<&String> =
        services.flat_map(wardroom_view::grants::of_service).map(|grant| &grant.secret_id).collect();
    let staged_pairs = model.staged.keys().filter(|pair| service_ids.contains(&pair.service_id));
    secret_ids.extend(staged_pairs.map(|pair| &pair.secret_id));

    let secrets = secret_ids.into_iter().filter_map(|id| model.cluster.secrets.get(id));
    secrets.map(|secret| secret_row(model, secret)).collect()
}

fn secret_row<'a>(model: &Model, secret: &'a Secret) -> Row<'a> {
    Row::new(&secret.id, &secret.name)
        .with_sort_time(secrets::value_created_at_ms(secret))
        .with_problem_flag(model.states.state(secret, model.now_ms).is_problem())
        .labels(Some(&secret.labels))
}

/// Stores in `row` the service and the secret of the grant matrix's selected cell. Its column and its row are selected
/// in two separate lists, so both are read, whichever has the focus.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.service = model.selected(ListId::Matrix).and_then(|id| model.cluster.services.get(id));
    row.secret = model.selected(ListId::MatrixSecrets).and_then(|id| model.cluster.secrets.get(id));
}

/// Returns the service and the secret of the selected cell.
pub fn selected_pair(model: &Model) -> Option<(&Service, &Secret)> {
    let mut row = Selection::default();
    select(model, &mut row);
    Some((row.service?, row.secret?))
}

/// Lists all services and people that can read the selected secret. This is the fallback for screens that are too small
/// to draw the tree below the matrix.
fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let view = &model.cluster;
    let secret = row.secret?;
    let readers = readers::find_readers(model, &secret.id);
    let people = people::with_access_to(model, secret);

    let mut properties: Properties<'_> = readers.chunk_by(Reader::has_same_file).flat_map(file_properties).collect();
    properties.extend(people.iter().map(|person| (person.name.as_str(), person.reason.clone())));
    if Capabilities::of(view).keeps_access_history
        && let Some(gap) = history::incomplete_history_warning(view, secret.created_at_ms)
    {
        properties.push(("", dim(gap)));
    }
    Some(Details::new(format!("Who can read {}", secret.name), properties))
}

/// Describes how one service gets a secret: the file name, the number of tasks and the permissions. If the service
/// syncs the secret into a Docker Swarm, a line follows for each Swarm service that uses it.
///
/// `readers` must all belong to the same service and file, and must not be empty.
fn file_properties<'a>(readers: &[Reader<'a>]) -> Properties<'a> {
    let Reader { service, grant, .. } = readers[0];
    let tasks = format::count(readers.iter().filter(|reader| reader.task.is_some()).count(), "task");
    let settings =
        format!("{}; on rotation: {}", readers::permissions(grant), service::rotation_effect(service, grant));
    let mut properties =
        vec![(format::service_name(service), plain(format!("{} in {tasks}; {settings}", grant.target)))];
    for user in readers.iter().filter_map(|reader| reader.in_swarm) {
        let text =
            format!("v{} in the Docker Swarm, {}; not verified", user.file_record.version, user.describe_tasks());
        properties.push((user.service.name.as_str(), plain(text)));
    }
    properties
}
