//! Describes the two axes of the matrix: services down, secrets across.

use std::collections::BTreeSet;

use wardroom_api::v1::{Secret, Service};
use wardroom_view::{format, secrets};

use crate::input::{Code, char_key, key};
use crate::model::{Fields, Filter, List, ListId, Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::lists::secrets::search;
use crate::rows::{Description, Destination, Row, Selection, Table};
use crate::widgets::{Column, plain};

pub static SERVICES: Description = Description {
    tabs: &[Tab::new(5, "Grants", ScreenId::Grants).aliases(&["access", "matrix"])],
    select,
    open: Destination::service,
    actions: ACTIONS,
    ..Description::new(services_table)
};

pub static SECRETS: Description = Description {
    set_rows: search::set_rows,
    across: Some(ListId::Matrix),
    select,
    open: Destination::service,
    actions: ACTIONS,
    ..Description::new(secrets_table)
};

const ACTIONS: &[Binding] = &[
    Binding::new("toggle", &[char_key(' ')], Action::Toggle)
        .writing()
        .bar("give or take")
        .help("mark this access to be given or removed; again: no mark"),
    Binding::new("mark-all", &[char_key('*')], Action::ToggleColumn)
        .writing()
        .bar("whole column")
        .help("the same for every service that is shown"),
    Binding::new("plan", &[char_key('y')], Action::Plan)
        .writing()
        .bar("send the marks")
        .help("their plan, as one change"),
    Binding::change("grant", &[char_key('a'), char_key('e')], OperationId::GrantSecret)
        .bar("access")
        .help("with file, mode, owner and rotation"),
    Binding::new("filter", &[char_key('/')], Action::Filter)
        .bar("filter")
        .help("by the name of a service or of a secret"),
    Binding::new("undo", NO_KEY, Action::Undo).menu("remove the mark").help("of this pair"),
    Binding::new("right", &[key(Code::Right)], Action::Right).help("next secret"),
    Binding::new("left", &[key(Code::Left)], Action::Left).help("previous secret"),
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

/// The secrets that one of the filtered services has or will get, or all.
pub fn secrets_table(model: &Model) -> Table<'_> {
    // All secrets are in order already.
    let rows = || {
        let Some(services) = filtered_services(model) else { return Vec::new() };
        let granted = services.keys.iter().filter_map(|id| model.cluster.services.get(id)?.spec.as_ref());
        let granted = granted.flat_map(|spec| &spec.grants).map(|grant| &grant.secret_id);
        let staged = model.staged.keys().filter(|pair| services.keys.contains(&pair.service_id));
        let shown: BTreeSet<&String> = granted.chain(staged.map(|pair| &pair.secret_id)).collect();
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
