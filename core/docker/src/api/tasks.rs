//! Handles the routes for tasks.

use std::collections::BTreeMap;

use serde_json::Value;
use wardroom_api::{Client, Labeled, v1};
use wardroom_engine::Engine;

use super::containers::{self, Container};
use super::request::Filters;
use super::routes::{ApiResult, get_one, list_all, ok};
use super::{ApiRequest, ErrorResponse, logs, response};

const FILTERS: [&str; 8] = ["id", "name", "service", "node", "label", "desired-state", "runtime", "_up-to-date"];

/// Handles the GET requests below `/tasks`: the list of tasks, one task, or a task's logs.
pub(super) async fn handle(
    request: &ApiRequest,
    subpath: &[&str],
    client: &Client,
    engine: Option<&Engine>,
) -> ApiResult {
    if let [reference, "logs"] = subpath {
        return logs::of_task(request, reference, client).await;
    }

    let services: Vec<v1::Service> = list_all(client).await?;
    let local_containers = containers::by_task_id(engine).await;
    match subpath {
        [] => {
            let nodes: Vec<v1::Node> = list_all(client).await?;
            let mut tasks: Vec<v1::Task> = list_all(client).await?;
            let filters = Filters::parse(request.query("filters"), &FILTERS)?;
            tasks.retain(|task| passes_filters(task, &services, &nodes, &filters));
            ok(&tasks.iter().map(|task| task_json(task, &services, &local_containers)).collect())
        }
        [reference] => {
            let task: v1::Task = get_one(client, reference).await?;
            ok(&task_json(&task, &services, &local_containers))
        }
        _ => Err(ErrorResponse::unknown_route()),
    }
}

fn service_of<'a>(task: &v1::Task, services: &'a [v1::Service]) -> Option<&'a v1::Service> {
    services.iter().find(|service| service.id == task.service_id)
}

/// Returns Docker's JSON for a task. `local_containers` has the containers on this machine, by task id.
fn task_json(task: &v1::Task, services: &[v1::Service], local_containers: &BTreeMap<String, Container>) -> Value {
    let spec = service_of(task, services).and_then(|service| service.spec.as_ref());
    response::task(task, spec, local_containers.get(&task.id))
}

/// Whether the task passes all of the client's filters. `services` and `nodes` are needed because filters may refer to
/// the task's service or node by name.
fn passes_filters(task: &v1::Task, services: &[v1::Service], nodes: &[v1::Node], filters: &Filters) -> bool {
    let service = service_of(task, services);
    let is_up_to_date = service.is_some_and(|service| service.generation == task.generation);
    let spec = service.and_then(|service| service.spec.as_ref());
    let (service_name, labels) = match spec {
        Some(spec) => (spec.name.as_str(), &spec.labels),
        None => ("", &BTreeMap::new()),
    };
    let node = nodes.iter().find(|node| node.id == task.node_id);
    let hostname = node.map_or_default(|node| node.hostname.as_str());
    let desired_state = response::desired_state(task, spec);

    filters.passes("id", |prefix| task.id.starts_with(prefix))
        && filters.passes("name", |prefix| task.name.starts_with(prefix))
        && filters.passes("service", |reference| task.service_id.starts_with(reference) || service_name == reference)
        && filters.passes("node", |reference| task.node_id.starts_with(reference) || hostname == reference)
        && filters.passes("desired-state", |state| state == desired_state.label())
        && filters.passes_labels("label", labels)
        && (!filters.is_set("_up-to-date") || is_up_to_date)
}
