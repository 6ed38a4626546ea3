//! Handles the routes for secrets and configs.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use wardroom_api::teams::owns;
use wardroom_api::{CallError, Client, ClusterView, SOURCE, v1};
use wardroom_engine::json;
use wardroom_engine::objects::Labels;
use wardroom_keys::SecretBytes;

use super::request::Filters;
use super::routes::{ApiResult, find, list_all, ok, parse_body, refuse_short_id_prefix};
use super::{ApiRequest, ErrorResponse, json_response, response};
use crate::earlier_values::{DEPLOYED_LABEL, last_deployed_version, reason_to_skip_deployment, restored_version};
use crate::names::{CONFIG_PREFIX, SECRET_LABEL, display_name};
use crate::objects::Templating;

/// The spec of a secret or config, as a client sends it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct SentSpec {
    name: String,
    labels: Labels,
    /// The value, in base64.
    #[serde(deserialize_with = "json::secret")]
    data: SecretBytes,
    templating: Templating,
}

/// Handles a request below `/configs` if `is_config` is true, or else below `/secrets`.
pub(super) async fn handle(request: &ApiRequest, is_config: bool, subpath: &[&str], client: &Client) -> ApiResult {
    if let ("POST", ["create"]) = (request.method.as_str(), subpath) {
        return create(request, is_config, client).await;
    }

    let noun = if is_config { "config" } else { "secret" };
    let mut secrets = list_all::<v1::Secret>(client).await?;
    secrets.retain(|secret| secret.name.starts_with(CONFIG_PREFIX) == is_config && is_visible(secret));
    match (request.method.as_str(), subpath) {
        ("GET", []) => list(request, secrets, is_config, client).await,
        ("GET", [reference]) => {
            let secret = find_secret(request, secrets, reference, noun)?;
            let includes_data = is_config;
            ok(&secret_json(&secret, includes_data, client).await?)
        }
        ("DELETE", [reference]) => {
            let secret = find_secret(request, secrets, reference, noun)?;
            client.call(v1::RemoveSecretRequest { reference: secret.id }).await?;
            Ok(json_response(StatusCode::NO_CONTENT, &Value::Null))
        }
        ("POST", [reference, "update"]) => {
            let secret = find_secret(request, secrets, reference, noun)?;
            update(request, &secret, noun, client).await
        }
        _ => Err(ErrorResponse::unknown_route()),
    }
}

/// Whether Docker's clients see the secret. They see neither the credentials with which the managers log in to external
/// stores, nor secrets that have no current version.
pub(super) fn is_visible(secret: &v1::Secret) -> bool {
    !secret.name.starts_with(SOURCE) && secret.current > 0
}

/// Finds a secret or config by its id, its name or a prefix of its id. For a change, a very short prefix is refused.
fn find_secret(
    request: &ApiRequest,
    secrets: Vec<v1::Secret>,
    reference: &str,
    noun: &str,
) -> Result<v1::Secret, ErrorResponse> {
    let secret = find(secrets, reference, noun, |secret| [&secret.id, display_name(&secret.name)])?;
    refuse_short_id_prefix(request, reference, noun, [&secret.id, display_name(&secret.name)])?;
    Ok(secret)
}

/// Responds with the secrets or configs that pass the request's filters. A config includes its data, if the caller may
/// read that.
async fn list(request: &ApiRequest, mut secrets: Vec<v1::Secret>, is_config: bool, client: &Client) -> ApiResult {
    let filters = Filters::parse(request.query("filters"), &["id", "name", "names", "label"])?;
    secrets.retain(|secret| {
        filters.passes("id", |id| secret.id.starts_with(id))
            && filters.passes("name", |name| display_name(&secret.name).starts_with(name))
            && filters.passes("names", |name| display_name(&secret.name) == name)
            && filters.passes_labels("label", &secret.labels)
    });

    let team_patterns = if is_config { caller_team_patterns(client).await? } else { None };
    let objects = secrets.iter().map(|secret| {
        // Do not even ask for the content of another team's config. The cluster would refuse, and would record a denied
        // access in the audit log.
        let includes_data = is_config && team_patterns.as_ref().is_none_or(|patterns| owns(patterns, &secret.name));
        secret_json(secret, includes_data, client)
    });
    ok(&futures_util::future::try_join_all(objects).await?.into())
}

/// Replaces the labels of a secret or config, and deploys the value if the client has sent one.
async fn update(request: &ApiRequest, secret: &v1::Secret, noun: &str, client: &Client) -> ApiResult {
    let spec: SentSpec = json::read_and_wipe(parse_body(request)?);
    // A separate connection keeps the value out of the buffers of the shared one.
    let client = &client.with_own_connection();
    request.check_version(noun, &response::secret_version_indexes(secret))?;

    if !spec.data.is_empty() && spec.templating.name != secret.template_driver {
        let text = format!("the template driver of a {noun} cannot change; give the {noun} another name");
        return Err(ErrorResponse::bad_request(text));
    }

    let old_labels = response::visible_labels(secret);
    if spec.labels != old_labels {
        let removed_labels = old_labels.into_keys().filter(|label| !spec.labels.contains_key(label)).collect();
        update_labels(secret, spec.labels, removed_labels, client).await?;
    }
    // `docker stack deploy` sends the value with every deployment. Docker would refuse a changed value, because its
    // secrets are immutable. wardroom makes it a new version of the secret instead.
    if !spec.data.is_empty() {
        deploy(secret, SecretBytes::new(decode_base64(&spec.data)?).expose(), client).await?;
    }
    ok(&Value::Null)
}

/// Returns the patterns that say which names of secrets and services the caller's team may access. Returns `None` if
/// the caller is not in a team.
async fn caller_team_patterns(client: &Client) -> Result<Option<Vec<String>>, ErrorResponse> {
    let request =
        v1::WatchRequest { kinds: vec![v1::Kind::Operator.into(), v1::Kind::Teams.into()], ..Default::default() };
    // The first message of a watch identifies the caller.
    let first_message = async { client.control().watch(request).await?.into_inner().message().await };
    let mut view = ClusterView::default();
    if let Some(message) = first_message.await.map_err(CallError::from)? {
        view.apply_owned(message);
    }

    let operator = view.caller.and_then(|caller| view.operators.remove(&caller.operator_id)).unwrap_or_default();
    let teams = view.teams.map_or_default(|list| list.teams);
    let team = teams.into_iter().find(|team| team.name == operator.team);
    Ok(team.map(|team| team.patterns))
}

async fn update_labels(
    secret: &v1::Secret,
    label_add: BTreeMap<String, String>,
    label_rm: Vec<String>,
    client: &Client,
) -> Result<(), ErrorResponse> {
    let reference = secret.id.clone();
    client.call(v1::UpdateSecretRequest { reference, label_add, label_rm, ..Default::default() }).await?;
    Ok(())
}

/// Makes `value`, which `docker stack deploy` has read from a file, the secret's current value.
///
/// Nothing happens if the file is unchanged since the last deployment, even if the secret has another value by now.
/// Somebody may have rotated the secret because the file's value leaked, and a deployment must not undo that.
async fn deploy(secret: &v1::Secret, value: &[u8], client: &Client) -> Result<(), ErrorResponse> {
    let plan_request = v1::RotateSecretRequest { plan_only: true, ..conditional_rotation_request(secret, value) };
    let deployed_version = match client.call(plan_request).await?.plan {
        // The cluster returns no plan if there is nothing to do, because the value is already the current one.
        None => secret.current,
        // The file is, or may be, unchanged since the last deployment, and the secret has been rotated since.
        Some(plan) if reason_to_skip_deployment(secret, &plan).is_some() => return Ok(()),
        Some(plan) => {
            refuse_earlier_value(secret, &plan)?;
            client.call(conditional_rotation_request(secret, value)).await?.version
        }
    };

    // Record in a label which version holds the file's value. The next deployment needs that to tell whether the file
    // has changed. Version 1 needs no label, because it is assumed if there is none.
    if deployed_version > 1 && last_deployed_version(secret) != deployed_version {
        let label = [(DEPLOYED_LABEL.to_owned(), deployed_version.to_string())].into();
        update_labels(secret, label, Vec::new(), client).await?;
    }
    Ok(())
}

/// Returns a request that rotates the secret to `value`, unless that is already its current value.
fn conditional_rotation_request(secret: &v1::Secret, value: &[u8]) -> v1::RotateSecretRequest {
    v1::RotateSecretRequest {
        reference: secret.id.clone(),
        value: Some(v1::Value::from_bytes(value.to_vec())),
        if_changed: true,
        ..Default::default()
    }
}

/// Fails if the planned rotation would bring back an old value of the secret. Configs are exempt.
///
/// This is an error rather than a warning, because the `docker` command shows no warnings for this request.
fn refuse_earlier_value(secret: &v1::Secret, plan: &v1::Plan) -> Result<(), ErrorResponse> {
    let name = &secret.name;
    if !name.starts_with(CONFIG_PREFIX)
        && let Some(version) = restored_version(secret, plan)
    {
        return Err(ErrorResponse::bad_request(format!(
            "this is the value of version {version} of secret {name}, which was replaced; to make it current again, \
             run `wardroom secret rotate {name} FILE`"
        )));
    }
    Ok(())
}

/// Creates a secret or config. If the request's `SECRET_LABEL` names a secret that has a current version, rotates that
/// secret to the request's value instead.
async fn create(request: &ApiRequest, is_config: bool, client: &Client) -> ApiResult {
    let spec: SentSpec = json::read_and_wipe(parse_body(request)?);
    // A separate connection keeps the value out of the buffers of the shared one.
    let client = &client.with_own_connection();
    let SentSpec { name, labels, data, templating } = spec;
    let prefix = if is_config { CONFIG_PREFIX } else { "" };
    let value = Some(v1::Value::from_bytes(decode_base64(&data)?));

    if let Some(base_name) = labels.get(SECRET_LABEL) {
        // Only a secret that has a current version is rotated. For any other, the request counts as a creation.
        let secret_name = format!("{prefix}{base_name}");
        let secrets = list_all::<v1::Secret>(client).await?;
        if let Some(secret) = secrets.into_iter().find(|secret| secret.name == secret_name && secret.current > 0) {
            let message = v1::RotateSecretRequest { reference: secret.id.clone(), value, ..Default::default() };
            client.call(message).await?;
            return Ok(json_response(StatusCode::CREATED, &json!({ "ID": secret.id })));
        }
    }

    let message = v1::CreateSecretRequest {
        name: format!("{prefix}{name}"),
        value,
        labels,
        template_driver: templating.name,
        ..Default::default()
    };
    let created = client.call(message).await?;
    Ok(json_response(StatusCode::CREATED, &json!({ "ID": created.id })))
}

/// Returns Docker's JSON for a secret or config. With `includes_data`, reads the content of a config and adds it.
async fn secret_json(secret: &v1::Secret, includes_data: bool, client: &Client) -> Result<Value, ErrorResponse> {
    let mut data = None;
    if includes_data {
        let message = v1::ReadConfigRequest { reference: secret.id.clone(), ..Default::default() };
        data = Some(STANDARD.encode(client.call(message).await?.data));
    }
    Ok(response::secret(secret, data.as_deref()))
}

/// Decodes base64 in either the standard or the URL-safe alphabet.
fn decode_base64(data: &SecretBytes) -> Result<Vec<u8>, ErrorResponse> {
    if let Ok(bytes) = STANDARD.decode(data.expose()) {
        return Ok(bytes);
    }
    URL_SAFE.decode(data.expose()).map_err(|_| ErrorResponse::bad_request("Data is not valid base64"))
}
