//! Handles the routes for nodes.

use std::collections::BTreeMap;

use serde_json::Value;
use wardroom_api::v1::{self, Availability, Role};
use wardroom_api::{Client, Labeled};
use wardroom_engine::json;

use super::request::Filters;
use super::routes::{ApiResult, get_one, list_all, ok, parse_body, refuse_short_id_prefix};
use super::{ApiRequest, ErrorResponse, response};
use crate::objects::NodeSpec;

pub(super) async fn handle(request: &ApiRequest, subpath: &[&str], client: &Client) -> ApiResult {
    let managers = client.call(v1::StatusRequest::default()).await?.managers;
    let Some((reference, action)) = subpath.split_first() else {
        return list(request, &managers, client).await;
    };

    let node = get_one::<v1::Node>(client, reference).await?;
    refuse_short_id_prefix(request, reference, "node", [&node.id, &node.hostname])?;
    match (request.method.as_str(), action) {
        ("GET", []) => ok(&node_json(&node, &managers)),
        ("DELETE", []) => {
            let force = request.is_set("force");
            client.call(v1::RemoveNodeRequest { reference: node.id, force, ..Default::default() }).await?;
            ok(&Value::Null)
        }
        ("POST", ["update"]) => update(request, &node, client).await,
        _ => Err(ErrorResponse::unknown_route()),
    }
}

fn node_json(node: &v1::Node, managers: &[v1::ManagerStatus]) -> Value {
    let status = managers.iter().find(|manager| manager.node_id == node.id);
    response::node(node, status)
}

/// Responds with the nodes that pass the request's filters.
async fn list(request: &ApiRequest, managers: &[v1::ManagerStatus], client: &Client) -> ApiResult {
    let filters =
        Filters::parse(request.query("filters"), &["id", "name", "role", "membership", "label", "node.label"])?;
    let mut nodes = list_all::<v1::Node>(client).await?;
    nodes.retain(|node| {
        filters.passes("id", |prefix| node.id.starts_with(prefix))
            && filters.passes("name", |prefix| node.hostname.starts_with(prefix))
            && filters.passes("role", |role| role == node.role().label())
            && filters.passes("membership", |membership| membership == "accepted")
            && filters.passes_labels("label", &engine_labels(node))
            && filters.passes_labels("node.label", &node.labels)
    });
    ok(&nodes.iter().map(|node| node_json(node, managers)).collect())
}

/// Returns the labels of the node's Docker Engine, which the node reports with the prefix `engine.labels.`.
fn engine_labels(node: &v1::Node) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    for (name, value) in &node.attributes {
        if let Some(label) = name.strip_prefix("engine.labels.") {
            labels.insert(label.to_owned(), value.clone());
        }
    }
    labels
}

/// Replaces the node's role, availability and labels with those in the request's body.
async fn update(request: &ApiRequest, node: &v1::Node, client: &Client) -> ApiResult {
    let NodeSpec { role, availability, labels } = json::read(&parse_body(request)?);
    let availability =
        Availability::from_label(&availability).ok_or_else(|| invalid_field("Availability", &availability))?;
    let role = Role::from_label(&role).ok_or_else(|| invalid_field("Role", &role))?;
    request.check_version("node", &(node.version_index..=node.version_index))?;

    let removed_labels = node.labels.keys().filter(|label| !labels.contains_key(*label)).cloned().collect();
    let message = v1::UpdateNodeRequest {
        reference: node.id.clone(),
        label_rm: removed_labels,
        label_add: labels,
        availability: availability.into(),
        role: role.into(),
        ..Default::default()
    };
    client.call(message).await?;
    ok(&Value::Null)
}

fn invalid_field(name: &str, value: &str) -> ErrorResponse {
    ErrorResponse::bad_request(format!("invalid {name}: {value:?}"))
}
