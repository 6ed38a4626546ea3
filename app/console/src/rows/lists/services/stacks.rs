//! Describes the list of the stacks.

use wardroom_api::v1::Service;
use wardroom_spec::compose::NAMESPACE;
use wardroom_view::format;
use wardroom_view::order::Natural;
use wardroom_view::service_status::{self, ServiceStatus};

use crate::input::{char_key, ctrl};
use crate::model::gathered::{Gathered, Stack};
use crate::model::{ListId, Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, ENTER};
use crate::rows::lists::services::service::status_text;
use crate::rows::{Description, Destination, Row, Table, cells};
use crate::widgets::{Column, dim, plain};

pub static STACKS: Description = Description {
    tabs: &[Tab::new(5, "Stacks", ScreenId::Stacks).noun("stack")],
    gather,
    select: |model, row| {
        row.stack = model.selected(ListId::Stacks);
        row.name = row.stack;
    },
    open: |_, row| Some(Destination::Filtered(ScreenId::Services, format!("stack=={}", row.key))),
    actions: &[
        Binding::new("open", ENTER, Action::Open).bar("its services").help("the services of the stack"),
        Binding::change("new", &[char_key('n')], OperationId::DeployStack)
            .bar("new")
            .help("deploy a stack file, after its plan"),
        Binding::change("edit", &[char_key('e')], OperationId::UpdateStack)
            .bar("edit")
            .help("deploy a changed file for this stack"),
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveStack)
            .bar("remove")
            .help("remove its services, secrets and configs"),
    ],
    ..Description::new(table)
};

fn gather(model: &Model, gathered: &mut Gathered) {
    for service in model.cluster.services.values() {
        let Some(stack) = service.spec.as_ref().and_then(|spec| spec.labels.get(NAMESPACE)) else { continue };
        gathered.stacks.entry(stack.clone()).or_default().services.push(service.id.clone());
    }
    for secret in model.cluster.secrets.values() {
        let Some(stack) = secret.labels.get(NAMESPACE) else { continue };
        gathered.stacks.entry(stack.clone()).or_default().secrets.push(secret.id.clone());
    }
}

pub fn services<'a>(model: &'a Model, stack: &Stack) -> Vec<&'a Service> {
    let mut services: Vec<&Service> = stack.services.iter().filter_map(|id| model.cluster.services.get(id)).collect();
    services.sort_by_key(|service| Natural(format::service_name(service)));
    services
}

/// The state of a service that has failed, else of one that changes, else of any.
fn worst(model: &Model, stack: &Stack) -> Option<ServiceStatus> {
    let states =
        services(model, stack).into_iter().map(|it| service_status::of_service(&model.cluster, it, model.now_ms));
    states.max_by_key(|state| {
        (state.failure().is_some(), matches!(state, ServiceStatus::Waiting(_)), *state == ServiceStatus::Settled)
    })
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let rows = || {
        let has_failed = |stack| worst(model, stack).is_some_and(|state| state.failure().is_some());
        let row = |(name, stack): (&'a String, &'a Stack)| Row::new(name, name).problem(has_failed(stack));
        model.gathered.stacks.iter().map(row).collect()
    };
    let cells = |name: &str| {
        let stack = model.gathered.stacks.get(name)?;
        let prefix = format!("{name}_");
        let names = services(model, stack).into_iter().map(format::service_name);
        let names: Vec<&str> = names.map(|service| service.strip_prefix(&prefix).unwrap_or(service)).collect();
        Some(cells![
            plain(name),
            worst(model, stack).map_or_else(|| dim("no service"), |state| status_text(&state)),
            plain(format::number(stack.secrets.len())).by_number(stack.secrets.len()),
            plain(names.join(", ")),
        ])
    };
    let columns = [
        Column::new("STACK"),
        Column::new("STATE"),
        Column::new("OWN SECRETS").right_aligned(),
        Column::new("SERVICES"),
    ];
    Table::new(columns, rows, cells).by_name().or_empty("there is no stack yet: n deploys a stack file")
}
