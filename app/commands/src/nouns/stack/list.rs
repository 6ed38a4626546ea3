//! `wardroom stack ls`, `services` and `ps`: list stacks, their services and their tasks. A label on each service and
//! secret names the stack that it belongs to.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use wardroom_api::v1;
use wardroom_report::{Exit, Report};
use wardroom_spec::compose::NAMESPACE_LABEL;

use super::{check_name, labels, services_and_secrets};
use crate::arguments::{List, TaskListing};
use crate::filter::Filters;
use crate::nouns::service::list::{self, StatusByService};
use crate::output::{Table, natural_order};
use crate::session::Session;
use crate::tasks;

/// `stack ls`: lists the stacks with their number of services. A stack that has only secrets is listed too.
pub async fn stacks(session: &mut Session) -> Result<(), Report> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for secret in session.secrets().await? {
        if let Some(stack) = secret.labels.get(NAMESPACE_LABEL) {
            counts.entry(stack.clone()).or_default();
        }
    }
    for service in session.services().await? {
        if let Some(stack) = labels(&service).get(NAMESPACE_LABEL) {
            *counts.entry(stack.clone()).or_default() += 1;
        }
    }
    let mut stacks: Vec<(String, usize)> = counts.into_iter().collect();
    stacks.sort_by(|(a, _), (b, _)| natural_order(a, b));
    session.output.full_list(
        &stacks,
        |(name, services)| json!({ "name": name, "services": services }),
        || stack_table(&stacks),
    )
}

fn stack_table(service_counts: &[(String, usize)]) -> Table {
    Table::with_rows(service_counts)
        .column("NAME", |(name, _)| name)
        .column("SERVICES", |(_, services)| services.to_string())
        .build()
}

pub async fn services(stack: &str, listing: &List, session: &mut Session) -> Result<(), Report> {
    let filters = Filters::parse(&listing.filters, &list::FILTERS)?;
    let services = stack_services(stack, session).await?;

    list::print(services, &filters, listing.quiet, list::Layout::StackServices, document, session).await
}

pub async fn tasks(stack: &str, listing: &TaskListing, session: &mut Session) -> Result<(), Report> {
    let mut stack_tasks = Vec::new();
    let services = stack_services(stack, session).await?;
    for service in &services {
        let request = v1::ListRequest { service: service.id.clone(), ..Default::default() };
        stack_tasks.extend(tasks::list_sorted(session, request).await?);
    }
    let prints_empty_table = !services.is_empty();
    tasks::print(stack_tasks, listing, prints_empty_table, session).await
}

/// Returns the services of a stack. Fails if the stack has neither services nor secrets.
async fn stack_services(stack: &str, session: &mut Session) -> Result<Vec<v1::Service>, Report> {
    check_name(stack)?;
    let (services, secrets) = services_and_secrets(stack, session).await?;
    if services.is_empty() && secrets.is_empty() {
        let report = Report::new(Exit::NotFound, format!("Nothing found in stack: {stack}"));
        return Err(report.hint("`wardroom stack ls` lists all stacks"));
    }
    Ok(services)
}

fn document(service: &v1::Service, statuses: &StatusByService) -> Value {
    let mut document = list::document(service, statuses);
    document["image"] = list::image(service.spec.as_ref().unwrap_or(&v1::ServiceSpec::default())).into();
    document
}
