//! Handles the routes for services.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use hyper::StatusCode;
use serde_json::{Value, json};
use wardroom_api::v1::{self, TaskState};
use wardroom_api::{CallError, Client};
use wardroom_engine::json;

use super::request::{Filters, check_supported, parse_spec};
use super::response::{self, TaskCounts};
use super::routes::{ApiResult, get_one, list_all, ok, parse_body, refuse_short_id_prefix};
use super::{ApiRequest, ErrorResponse, as_sent, json_response, logs, networks};
use crate::objects;

/// How many times an update is tried if the service keeps changing between reading and updating it.
const UPDATE_ATTEMPTS_MAX: u32 = 10;

/// `insertDefaults` fills in the policies that the client has omitted.
fn requested_spec_json(request: &ApiRequest) -> as_sent::SpecJson {
    if request.is_set("insertDefaults") { as_sent::spec_with_defaults } else { as_sent::spec_as_sent }
}

pub(super) async fn handle(request: &ApiRequest, subpath: &[&str], client: &Client) -> ApiResult {
    // A request with registry credentials goes to the cluster over a connection of its own. That connection is closed
    // afterwards, so the credentials do not linger in the buffers of the shared one.
    let credentials = registry_credentials(request);
    let separate_client = credentials.is_some().then(|| client.with_own_connection());
    let client = separate_client.as_ref().unwrap_or(client);

    if let ("POST", ["create"]) = (request.method.as_str(), subpath) {
        return create(request, credentials, client).await;
    }
    let Some((reference, action)) = subpath.split_first() else {
        return list(request, client).await;
    };

    let service = get_one::<v1::Service>(client, reference).await?;
    let name = service.spec.as_ref().map_or_default(|spec| spec.name.as_str());
    refuse_short_id_prefix(request, reference, "service", [&service.id, name])?;
    match (request.method.as_str(), action) {
        ("GET", []) => ok(&response::service(&service, requested_spec_json(request), None)),
        ("DELETE", []) => {
            client.call(v1::RemoveServiceRequest { reference: service.id }).await?;
            ok(&Value::Null)
        }
        ("POST", ["update"]) if request.query("rollback") == "previous" => {
            request.check_version("service", &response::service_version_indexes(&service))?;
            client.call(v1::RollbackServiceRequest { reference: service.id, ..Default::default() }).await?;
            ok(&json!({ "Warnings": null }))
        }
        ("POST", ["update"]) => update(request, service, credentials, client).await,
        ("GET", ["logs"]) => logs::of_service(request, &service, client).await,
        _ => Err(ErrorResponse::unknown_route()),
    }
}

/// Decodes the credentials for an image registry that the client has sent, if there are any.
fn registry_credentials(request: &ApiRequest) -> Option<v1::Confidential> {
    let header = request.registry_auth.as_ref()?;
    let credentials = match URL_SAFE.decode(header) {
        Ok(credentials) => credentials,
        Err(_) => STANDARD.decode(header).ok()?,
    };
    // A client without credentials sends an empty JSON object, which has two bytes.
    (credentials.len() > 2).then(|| v1::Confidential::new(credentials))
}

async fn create(request: &ApiRequest, credentials: Option<v1::Confidential>, client: &Client) -> ApiResult {
    let message = v1::CreateServiceRequest {
        spec: Some(requested_spec(request, None, client).await?),
        registry_credentials: credentials,
        ..Default::default()
    };
    let created = client.call(message).await?;
    Ok(json_response(StatusCode::CREATED, &json!({ "ID": created.id })))
}

/// Replaces the service's spec, unless the spec has changed since the client read it.
async fn update(
    request: &ApiRequest,
    mut service: v1::Service,
    credentials: Option<v1::Confidential>,
    client: &Client,
) -> ApiResult {
    let mut attempts = 1;
    loop {
        request.check_version("service", &response::service_version_indexes(&service))?;
        let message = v1::UpdateServiceRequest {
            reference: service.id.clone(),
            spec: Some(requested_spec(request, service.spec.as_ref(), client).await?),
            expected: Some(service.version_index),
            registry_credentials: credentials.clone(),
            ..Default::default()
        };
        match client.call(message).await {
            Ok(_) => return ok(&json!({ "Warnings": null })),
            // The service has changed since it was read, but perhaps only in its update status. Read it again and
            // retry. If the spec itself has changed, `check_version` ends the loop with an error.
            Err(CallError::Conflict(_)) if attempts < UPDATE_ATTEMPTS_MAX => {
                attempts += 1;
                service = get_one(client, &service.id).await?;
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Converts the spec in the request's body into wardroom's, and resolves its networks and secrets. `old_spec` is the
/// service's current spec, if the request is an update.
async fn requested_spec(
    request: &ApiRequest,
    old_spec: Option<&v1::ServiceSpec>,
    client: &Client,
) -> Result<v1::ServiceSpec, ErrorResponse> {
    let sent = parse_body(request)?;
    check_supported(&sent)?;
    let docker_spec: objects::ServiceSpec = json::read(&sent);
    check_job_concurrency(&docker_spec, old_spec)?;

    let mut spec = parse_spec(&sent, old_spec);
    networks::set_networks(spec.run.get_or_insert_default(), &docker_spec, client).await?;
    resolve_grants(&mut spec.grants, client).await?;
    as_sent::save_lost_parts_in_label(&mut spec, &sent);
    Ok(spec)
}

/// Refuses a job that limits how many of its tasks run at once, because wardroom starts all of them together.
fn check_job_concurrency(spec: &objects::ServiceSpec, old_spec: Option<&v1::ServiceSpec>) -> Result<(), ErrorResponse> {
    let Some(job) = &spec.mode.replicated_job else { return Ok(()) };
    let completions = job.total_completions.unwrap_or(1);
    let has_limit = job.max_concurrent > 0 && job.max_concurrent < completions;
    // wardroom reports a job's `MaxConcurrent` as its number of tasks, and `docker service scale` sends that old number
    // back along with the new total. The user has not asked for a limit then, so this is accepted.
    let is_unchanged = old_spec.is_some_and(|old_spec| u64::from(old_spec.replicas) == job.max_concurrent);
    if has_limit && !is_unchanged {
        return Err(ErrorResponse::bad_request(
            "all tasks of a job run at once on this cluster; omit --max-concurrent",
        ));
    }
    Ok(())
}

/// Fills in both the id and the name of each grant's secret. Docker's clients may send only one of them.
async fn resolve_grants(grants: &mut [v1::Grant], client: &Client) -> Result<(), ErrorResponse> {
    if grants.is_empty() {
        return Ok(());
    }
    let secrets: Vec<v1::Secret> = list_all(client).await?;
    for grant in grants {
        let reference = if grant.secret_id.is_empty() { &grant.secret_name } else { &grant.secret_id };
        let secret =
            secrets.iter().find(|secret| secret.id == *reference || secret.name.eq_ignore_ascii_case(reference));
        let Some(secret) = secret else {
            return Err(ErrorResponse::bad_request(format!("secret not found: {reference}")));
        };
        grant.secret_id = secret.id.clone();
        grant.secret_name = secret.name.clone();
    }
    Ok(())
}

/// Responds with the services that pass the request's filters, and with their task counts if the client requests those.
async fn list(request: &ApiRequest, client: &Client) -> ApiResult {
    let mut services: Vec<v1::Service> = list_all(client).await?;
    let filters = Filters::parse(request.query("filters"), &["id", "name", "label", "mode", "runtime"])?;
    services.retain(|service| {
        let spec = service.spec.clone().unwrap_or_default();
        !spec.one_off
            && filters.passes("id", |id| service.id.starts_with(id))
            && filters.passes("name", |name| spec.name.starts_with(name))
            && filters.passes("mode", |mode| mode == spec.mode())
            && filters.passes_labels("label", &spec.labels)
    });

    let spec_json = requested_spec_json(request);
    if !request.is_set("status") {
        return ok(&services.iter().map(|service| response::service(service, spec_json, None)).collect());
    }

    let tasks: Vec<v1::Task> = list_all(client).await?;
    let nodes: Vec<v1::Node> = list_all(client).await?;
    let down_node_ids: BTreeSet<&String> =
        nodes.iter().filter(|node| node.state() == v1::NodeState::Down).map(|node| &node.id).collect();
    let objects = services.iter().map(|service| {
        let task_counts = count_tasks(service, &tasks, &down_node_ids);
        response::service(service, spec_json, Some(task_counts))
    });
    ok(&objects.collect())
}

/// Counts the service's tasks. A task on a node that is down does not count as running.
fn count_tasks(service: &v1::Service, all_tasks: &[v1::Task], down_node_ids: &BTreeSet<&String>) -> TaskCounts {
    let spec = service.spec.as_ref();
    let mut counts = TaskCounts { running: 0, wanted: 0, complete: 0 };
    for task in all_tasks.iter().filter(|task| task.service_id == service.id) {
        if response::desired_state(task, spec) == TaskState::Running {
            counts.wanted += 1;
        }
        if task.state() == TaskState::Running && !down_node_ids.contains(&task.node_id) {
            counts.running += 1;
        }
        if task.state() == TaskState::Complete && task.generation == service.generation {
            counts.complete += 1;
        }
    }

    // A replicated service also wants the tasks that do not exist yet, or that fit on no node.
    if let Some(spec) = spec
        && !spec.global
        && !spec.is_job()
    {
        counts.wanted = spec.replicas as usize;
    }
    counts
}
