//! Describes the two axes of the matrix: secrets down, services across.

pub mod people;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use wardroom_api::CONFIG;
use wardroom_api::v1::{Secret, Service};
use wardroom_spec::compose::NAMESPACE;
use wardroom_view::access::history;
use wardroom_view::order::Natural;
use wardroom_view::{Capabilities, format, secrets};

use crate::input::{Code, char_key, key};
use crate::model::screen_cache::ScreenCache;
use crate::model::{FOLD, Fields, Filter, Folded, List, ListId, Model, ScreenId, Tab, group_key, group_name};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::details::{Details, Facts};
use crate::rows::lists::secrets::{readers, search};
use crate::rows::lists::services::{service, stacks};
use crate::rows::{Description, Destination, Row, Selection, Table};
use crate::widgets::{Column, dim, plain};

/// So many of the secrets without a grant are listed. A filter finds the others.
const UNGRANTED_MAX: usize = 200;
/// From this number of granted secrets on, those with the same prefix are folded, if there are so many of them.
const FOLDED_FROM: usize = 20;
const GROUP_MIN: usize = 3;

pub static SERVICES: Description = Description {
    tabs: &[Tab::new(5, "Grants", ScreenId::Grants).aliases(&["access", "matrix"])],
    is_part: false,
    keeps_selection: true,
    first_row: first_grant,
    select,
    open: Destination::service,
    actions: ACTIONS,
    ..Description::new(services_table)
};

pub static SECRETS: Description = Description {
    gather,
    set_rows,
    details,
    across: Some(ListId::Matrix),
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

/// By stack and name. Those without a stack come first, like the secrets without a prefix.
pub fn services_table<'a>(model: &'a Model) -> Table<'a> {
    let rows = || {
        let row = |service: &'a Service| {
            let labels = service.spec.as_ref().map(|spec| &spec.labels);
            Row::new(&service.id, format::service_name(service)).at(service.created_at_ms).labels(labels)
        };
        let mut services: Vec<&Service> = model.cluster.services.values().collect();
        services.sort_by_cached_key(|it| (stacks::of_service(it).map(Natural), Natural(format::service_name(it))));
        services.into_iter().map(row).collect()
    };
    let cells = |id: &str| {
        let service = model.cluster.services.get(id)?;
        let spec = service.spec.as_ref()?;
        let secrets: Vec<&str> = spec.grants.iter().map(|grant| grant.secret_name.as_str()).collect();
        Some(vec![plain(&spec.name), plain(secrets.join(" "))])
    };
    Table::new(vec![Column::new("SERVICE"), Column::new("SECRET")], rows, cells)
}

/// The axis that a filter is for: the services if it finds one by its name, else the secrets.
pub fn searched_axis(model: &Model, filter: &Filter) -> ListId {
    let finds = |service: &Service| {
        let mut fields = Fields::default();
        fields.add("service", format::service_name(service));
        fields.add_labels(service.spec.iter().flat_map(|spec| &spec.labels));
        filter.passes(|name, word| fields.has(name, word))
    };
    if model.cluster.services.values().any(finds) { ListId::Matrix } else { ListId::MatrixSecrets }
}

/// The services, while they are filtered.
pub fn filtered_services(model: &Model) -> Option<&List> {
    model.list(ListId::Matrix).filter(|list| !list.filter.is_empty())
}

/// The ids of the secrets that these services have.
fn granted_ids<'a>(services: impl Iterator<Item = &'a Service>) -> BTreeSet<&'a String> {
    let specs = services.filter_map(|service| service.spec.as_ref());
    specs.flat_map(|spec| &spec.grants).map(|grant| &grant.secret_id).collect()
}

/// Whether the secrets are in their own order, and neither axis has a filter.
pub fn is_complete(model: &Model, secrets: &List) -> bool {
    secrets.filter.is_empty() && secrets.sort.is_none() && !model.problems_only && filtered_services(model).is_none()
}

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let index = &mut screen_cache.grants;
    for service in model.cluster.services.values() {
        for grant in service.spec.iter().flat_map(|spec| &spec.grants) {
            let services = index.services.entry(grant.secret_id.clone()).or_default();
            index.config_count += usize::from(services.is_empty() && grant.secret_name.starts_with(CONFIG));
            index.grant_count += 1;
            services.insert(service.id.clone());
        }
    }
    if index.services.len() < FOLDED_FROM {
        return;
    }
    let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for secret in by_name(model, index.services.keys()) {
        if let Some(prefix) = prefix(secret) {
            groups.entry(prefix).or_default().push(secret.id.clone());
        }
    }
    for (prefix, ids) in groups.into_iter().filter(|(_, ids)| ids.len() >= GROUP_MIN) {
        index.prefixes.extend(ids.iter().map(|id| (id.clone(), prefix.to_owned())));
        index.groups.insert(prefix.to_owned(), ids);
    }
}

/// The name of the secret's stack, or else its first word, with the separator.
fn prefix(secret: &Secret) -> Option<&str> {
    let name = &secret.name;
    let stack = secret.labels.get(NAMESPACE).filter(|stack| name.starts_with(&format!("{stack}_")));
    let end = stack.map(String::len).or_else(|| name.find(['.', '_', '-', '/']))?;
    Some(&name[..=end])
}

fn by_name<'a>(model: &Model, ids: impl Iterator<Item = &'a String>) -> Vec<&Secret> {
    let mut secrets: Vec<&Secret> = ids.filter_map(|id| model.cluster.secrets.get(id)).collect();
    secrets.sort_by_key(|secret| Natural(&secret.name));
    secrets
}

/// The secret of a row, or the secrets of its group.
pub fn secrets_of_row<'a>(model: &'a Model, key: &str) -> Vec<&'a Secret> {
    let secrets = &model.cluster.secrets;
    match group_name(key).and_then(|prefix| model.screen_cache.grants.groups.get(prefix)) {
        Some(ids) => ids.iter().filter_map(|id| secrets.get(id)).collect(),
        None => secrets.get(key).into_iter().collect(),
    }
}

/// The ids of the services that have a grant in the selected row.
fn services_of_row(model: &Model) -> BTreeSet<&String> {
    let secrets = secrets_of_row(model, model.selected(ListId::MatrixSecrets).unwrap_or_default());
    secrets.iter().filter_map(|secret| model.screen_cache.grants.services.get(&secret.id)).flatten().collect()
}

/// The selection begins at a grant, which would otherwise often be out of view.
fn first_grant(model: &Model) -> Option<String> {
    let granted = services_of_row(model);
    services_table(model).rows().into_iter().map(|row| row.key.into_owned()).find(|id| granted.contains(id))
}

/// The place of the nearest grant of the selected row, if not all services are in view. In a matrix that fits, the
/// selection keeps its column.
pub fn grant_to_follow(model: &Model) -> Option<usize> {
    let services = model.list(ListId::Matrix)?;
    let now = services.position()?;
    // Nothing is out of view before the first frame.
    services.viewport.line_of(now)?;
    if (0..services.keys.len()).all(|at| services.viewport.line_of(at).is_some()) {
        return None;
    }
    let granted = services_of_row(model);
    (0..services.keys.len()).filter(|at| granted.contains(&services.keys[*at])).min_by_key(|at| at.abs_diff(now))
}

/// The place of the next or the previous service that has a grant in the selected row. The first follows the last.
pub fn other_grant(model: &Model, is_next: bool) -> Option<usize> {
    let services = model.list(ListId::Matrix)?;
    let granted = services_of_row(model);
    let now = services.position()?;
    let mut others = (now + 1..services.keys.len()).chain(0..now).filter(|at| granted.contains(&services.keys[*at]));
    if is_next { others.next() } else { others.next_back() }
}

/// Lists the granted secrets first, unless the user has chosen another order.
fn set_rows(model: &Model, id: ListId, list: &mut List, most: usize) {
    list.folds.clear();
    if is_complete(model, list) {
        let mut keys = granted_keys(model, list);
        keys.extend(ungranted_keys(model, list));
        return list.set_keys(keys, model.secrets.all.len());
    }
    let selected = list.selected.clone();
    search::set_rows(model, id, list, most);
    if list.sort.is_none() {
        let mut keys = Rc::unwrap_or_clone(std::mem::take(&mut list.keys));
        keys.sort_by_cached_key(|key| !model.screen_cache.grants.services.contains_key(key));
        list.set_keys(keys, list.total);
    }
    if list.selected != selected {
        list.select_at(0);
    }
}

/// The secrets without a group, then the groups. The group of the selected secret is open.
fn granted_keys(model: &Model, list: &mut List) -> Vec<String> {
    let index = &model.screen_cache.grants;
    if let Some(prefix) = list.selected.as_ref().and_then(|id| index.prefixes.get(id)) {
        list.open_folds.insert(group_key(prefix));
    }
    let single = by_name(model, index.services.keys().filter(|id| !index.prefixes.contains_key(*id)));
    let mut keys: Vec<String> = single.into_iter().map(|secret| secret.id.clone()).collect();
    for (prefix, ids) in &index.groups {
        let key = group_key(prefix);
        keys.push(key.clone());
        if list.open_folds.contains(&key) {
            keys.extend_from_slice(ids);
        }
        list.folds.insert(key, Vec::new());
    }
    keys
}

/// The first secrets without a grant, which are folded like the others. The selected and the marked ones are always
/// listed.
fn ungranted_keys(model: &Model, list: &mut List) -> Vec<String> {
    let index = &model.screen_cache.grants;
    let count = model.secrets.all.len().saturating_sub(index.services.len());
    let mut keys = Vec::new();
    if count > 0 && !index.groups.is_empty() {
        list.folded = Some(Folded { count, newest_ms: 0 });
        keys.push(FOLD.to_owned());
    }
    let is_ungranted = |id: &&String| !index.services.contains_key(*id);
    let most = if keys.is_empty() || list.unfolded { UNGRANTED_MAX } else { 0 };
    let first = model.secrets.all.iter().filter(is_ungranted).take(most);
    let marked = model.staged.keys().map(|pair| &pair.secret_id);
    let ids: BTreeSet<&String> = first.chain(marked.chain(&list.selected).filter(is_ungranted)).collect();
    keys.extend(by_name(model, ids.into_iter()).into_iter().map(|secret| secret.id.clone()));
    keys
}

/// The secrets that one of the filtered services has or will get. Without that filter, [`set_rows`] finds the rows.
pub fn secrets_table(model: &Model) -> Table<'_> {
    let rows = || {
        let Some(list) = filtered_services(model) else { return Vec::new() };
        // The rows of that list are built after these, so its keys may be outdated.
        let table = services_table(model);
        let passing = table.rows().into_iter().filter(|row| list.passes(&table.text(row)));
        let services: BTreeSet<String> = passing.map(|row| row.key.into_owned()).collect();
        let mut shown = granted_ids(services.iter().filter_map(|id| model.cluster.services.get(id)));
        let staged = model.staged.keys().filter(|pair| services.contains(&pair.service_id));
        shown.extend(staged.map(|pair| &pair.secret_id));
        let shown = shown.into_iter().filter_map(|id| model.cluster.secrets.get(id));
        let rows = shown.map(|secret| {
            let row = Row::new(&secret.id, &secret.name).at(secrets::created_at_ms(secret));
            row.problem(model.states.state(secret, model.now_ms).is_problem()).labels(Some(&secret.labels))
        });
        rows.collect()
    };
    let cells = |id: &str| {
        let secret = model.cluster.secrets.get(id)?;
        Some(vec![plain(&secret.name), plain(model.states.readers(id))])
    };
    Table::new(vec![Column::new("SECRET"), Column::new("SERVICE")], rows, cells).by_name()
}

/// Both axes select the cell in which they meet.
fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.service = model.selected(ListId::Matrix).and_then(|id| model.cluster.services.get(id));
    row.secret = model.selected(ListId::MatrixSecrets).and_then(|id| model.cluster.secrets.get(id));
}

/// The service and the secret that the keys act on.
pub fn selected_pair(model: &Model) -> Option<(&Service, &Secret)> {
    let mut row = Selection::default();
    select(model, &mut row);
    row.service.zip(row.secret)
}

/// Everyone who can read the selected secret, for when the tree does not fit.
fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let secret = row.secret?;
    let readers = readers::readers(model, &secret.id);
    let people = people::of(model, secret);
    let mut facts: Facts<'_> = Vec::new();
    for file in readers.chunk_by(readers::Reader::has_same_file) {
        let readers::Reader { service, grant, .. } = file[0];
        let tasks = format::count(file.iter().filter(|reader| reader.task.is_some()).count(), "task");
        let settings =
            format!("{}; on rotation: {}", readers::permissions(grant), service::on_rotation(service, grant));
        facts.push((format::service_name(service), plain(format!("{} in {tasks}; {settings}", grant.target))));
        for user in file.iter().filter_map(|reader| reader.in_swarm) {
            let text = format!("v{} in the Docker Swarm, {}; not verified", user.file_record.version, user.tasks());
            facts.push((user.service.name.as_str(), plain(text)));
        }
    }
    facts.extend(people.iter().map(|person| (person.name.as_str(), person.reason.clone())));
    let gap = history::gap(&model.cluster, secret.created_at_ms)
        .filter(|_| Capabilities::of(&model.cluster).keeps_access_history);
    facts.extend(gap.map(|gap| ("", dim(gap))));
    Some(Details::new(format!("Who can read {}", secret.name), facts))
}
