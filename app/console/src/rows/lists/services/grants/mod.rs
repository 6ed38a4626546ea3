//! Describes the two axes of the matrix: secrets down, services across.

pub mod people;

use std::collections::BTreeSet;
use std::rc::Rc;

use wardroom_api::v1::{Secret, Service};
use wardroom_view::access::history;
use wardroom_view::order::Natural;
use wardroom_view::{format, keys, secrets};

use crate::input::{Code, char_key, key};
use crate::model::{Fields, Filter, List, ListId, Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::details::{Details, Facts};
use crate::rows::lists::secrets::{readers, search};
use crate::rows::lists::services::service;
use crate::rows::{Description, Destination, Row, Selection, Table};
use crate::widgets::{Column, dim, plain};

/// So many of the secrets without a grant are listed. A filter finds the others.
const UNGRANTED_MAX: usize = 200;

pub static SERVICES: Description = Description {
    tabs: &[Tab::new(5, "Grants", ScreenId::Grants).aliases(&["access", "matrix"])],
    is_part: false,
    select,
    open: Destination::service,
    actions: ACTIONS,
    ..Description::new(services_table)
};

pub static SECRETS: Description = Description {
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
        .help("mark this grant to be added or removed, or unmark it"),
    Binding::new("plan", &[char_key('y')], Action::Plan)
        .writing()
        .bar("plan")
        .help("show the plan for all marked changes"),
    Binding::change("grant", &[char_key('e'), char_key('a')], OperationId::GrantSecret)
        .bar("file and mode")
        .help("set a grant's file, mode, owner and rotation"),
    Binding::new("why", &[char_key('w')], Action::Why).bar("why").help("trace each step from the grant to the program"),
    Binding::new("mark-all", &[char_key('*')], Action::ToggleColumn)
        .writing()
        .bar("whole row")
        .help("mark this secret for every listed service"),
    Binding::new("filter", &[char_key('/')], Action::Filter).bar("filter").help("by service name or secret name"),
    Binding::new("undo", NO_KEY, Action::Undo).menu("remove the mark").help("from the selected cell"),
    Binding::new("right", &[key(Code::Right)], Action::Right).help("next service"),
    Binding::new("left", &[key(Code::Left)], Action::Left).help("previous service"),
];

pub fn services_table<'a>(model: &'a Model) -> Table<'a> {
    let rows = || {
        let row = |service: &'a Service| {
            let labels = service.spec.as_ref().map(|spec| &spec.labels);
            Row::new(&service.id, format::service_name(service)).at(service.created_at_ms).labels(labels)
        };
        model.cluster.services.values().map(row).collect()
    };
    let cells = |id: &str| {
        let service = model.cluster.services.get(id)?;
        let spec = service.spec.as_ref()?;
        let secrets: Vec<&str> = spec.grants.iter().map(|grant| grant.secret_name.as_str()).collect();
        Some(vec![plain(&spec.name), plain(secrets.join(" "))])
    };
    Table::new(vec![Column::new("SERVICE"), Column::new("SECRET")], rows, cells).by_name()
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

/// Lists the granted secrets first, unless the user has chosen another order.
fn set_rows(model: &Model, id: ListId, list: &mut List, most: usize) {
    let granted = granted_ids(model.cluster.services.values());
    if is_complete(model, list) {
        let keys = first_keys(model, &granted, list.selected.as_ref());
        return list.set_keys(keys, model.secrets.all.len());
    }
    let selected = list.selected.clone();
    search::set_rows(model, id, list, most);
    if list.sort.is_none() {
        let mut keys = Rc::unwrap_or_clone(std::mem::take(&mut list.keys));
        keys.sort_by_cached_key(|key| !granted.contains(key));
        list.set_keys(keys, list.total);
    }
    if list.selected != selected {
        list.select_at(0);
    }
}

/// All granted secrets, then the first others. Those that are selected or marked are always among them.
fn first_keys(model: &Model, granted: &BTreeSet<&String>, selected: Option<&String>) -> Vec<String> {
    let ungranted = model.secrets.all.iter().filter(|id| !granted.contains(id)).take(UNGRANTED_MAX);
    let marked = model.staged.keys().map(|pair| &pair.secret_id);
    let ids: BTreeSet<&String> = granted.iter().copied().chain(ungranted).chain(marked).chain(selected).collect();
    let mut found: Vec<&Secret> = ids.into_iter().filter_map(|id| model.cluster.secrets.get(id)).collect();
    found.sort_by_cached_key(|secret| (!granted.contains(&secret.id), Natural(&secret.name)));
    found.into_iter().map(|secret| secret.id.clone()).collect()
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
            let text = format!("v{} in the Docker Swarm, {}; not verified", user.holding.version, user.tasks());
            facts.push((user.service.name.as_str(), plain(text)));
        }
    }
    facts.extend(people.iter().map(|person| (person.name.as_str(), person.reason.clone())));
    let gap = history::gap(&model.cluster, secret.created_at_ms).filter(|_| !keys::is_docker_swarm(&model.cluster));
    facts.extend(gap.map(|gap| ("", dim(gap))));
    Some(Details::new(format!("Who can read {}", secret.name), facts))
}
