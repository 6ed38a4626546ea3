//! Answers the routes for secrets and configs.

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
use super::routes::{ApiResult, find, list_all, ok, parse_body};
use super::{ApiRequest, ErrorResponse, json_response, response};
use crate::earlier_values::{DEPLOYED, last_deployed, replaced, restored};
use crate::names::{CONFIG, SECRET_LABEL, shown};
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

pub(super) async fn handle(request: &ApiRequest, is_config: bool, rest: &[&str], client: &Client) -> ApiResult {
    let noun = if is_config { "config" } else { "secret" };
    let is_ours = |secret: &v1::Secret| {
        !secret.name.starts_with(SOURCE) && secret.name.starts_with(CONFIG) == is_config && secret.current > 0
    };
    // `create` needs no list.
    if let ("POST", ["create"]) = (request.method.as_str(), rest) {
        return create(request, is_config, client).await;
    }
    let mut all = list_all::<v1::Secret>(client).await?;
    all.retain(is_ours);
    let one = |reference: &str| {
        let found = find(all.clone(), reference, noun, |secret| [&secret.id, shown(&secret.name)])?;
        super::routes::check_reference(request, reference, noun, [&found.id, shown(&found.name)]).map(|()| found)
    };
    match (request.method.as_str(), rest) {
        ("GET", []) => {
            let filters = Filters::parse(request.query("filters"), &["id", "name", "names", "label"])?;
            all.retain(|secret| {
                filters.any("id", |id| secret.id.starts_with(id))
                    && filters.any("name", |name| shown(&secret.name).starts_with(name))
                    && filters.any("names", |name| shown(&secret.name) == name)
                    && filters.labels("label", &secret.labels)
            });
            let patterns = if is_config { own_patterns(client).await? } else { None };
            // A request for the data of another team's config would be refused, and recorded.
            let has_data =
                |secret: &v1::Secret| is_config && patterns.as_ref().is_none_or(|own| owns(own, &secret.name));
            let listed = all.iter().map(|secret| written(secret, has_data(secret), client));
            ok(&futures_util::future::try_join_all(listed).await?.into())
        }
        ("GET", [reference]) => ok(&written(&one(reference)?, is_config, client).await?),
        ("DELETE", [reference]) => {
            let reference = one(reference)?.id;
            client.call(v1::RemoveSecretRequest { reference }).await?;
            Ok(json_response(StatusCode::NO_CONTENT, &Value::Null))
        }
        ("POST", [reference, "update"]) => {
            let secret = one(reference)?;
            let spec: SentSpec = json::read_and_wipe(parse_body(request)?);
            let client = &client.once();
            request.check_version(noun, &response::secret_versions(&secret))?;
            let wanted = spec.labels;
            let mut before = secret.labels.clone();
            // Clients do not see this label.
            before.remove(DEPLOYED);
            if wanted != before {
                let gone = before.into_keys().filter(|label| !wanted.contains_key(label)).collect();
                update_labels(&secret, wanted, gone, client).await?;
            }
            // `docker stack deploy` sends the value each time. Docker refuses a different one; here it becomes a new
            // version.
            if !spec.data.is_empty() {
                deploy(&secret, SecretBytes::new(decode(&spec.data)?).expose(), client).await?;
            }
            ok(&Value::Null)
        }
        _ => Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
}

/// The patterns of the caller's team, if it has one.
async fn own_patterns(client: &Client) -> Result<Option<Vec<String>>, ErrorResponse> {
    let request =
        v1::WatchRequest { kinds: vec![v1::Kind::Operator.into(), v1::Kind::Teams.into()], ..Default::default() };
    let first = async { client.control().watch(request).await?.into_inner().message().await };
    let mut view = ClusterView::default();
    first.await.map_err(CallError::from)?.into_iter().for_each(|message| _ = view.take(message));
    let operator = view.caller.and_then(|caller| view.operators.remove(&caller.operator_id)).unwrap_or_default();
    let team = view.teams.into_iter().flat_map(|it| it.teams).find(|team| team.name == operator.team);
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

/// Makes a value from a stack's file the current one. An unchanged file changes nothing, also if the secret was rotated
/// since, because the value may have leaked.
async fn deploy(secret: &v1::Secret, value: &[u8], client: &Client) -> Result<(), ErrorResponse> {
    let request = |plan_only| v1::RotateSecretRequest {
        reference: secret.id.clone(),
        value: Some(v1::Value::from_bytes(value.to_vec())),
        if_changed: true,
        plan_only,
        ..Default::default()
    };
    let version = match client.call(request(true)).await?.plan {
        None => secret.current,
        Some(plan) if replaced(secret, &plan).is_some() => return Ok(()),
        Some(plan) => {
            // Docker's client shows no warning for this request.
            if let Some(version) = restored(secret, &plan).filter(|_| !secret.name.starts_with(CONFIG)) {
                return Err(ErrorResponse::bad_request(format!(
                    "this is the value of version {version} of secret {name}, which was replaced; to make it current \
                     again, run `wardroom secret rotate {name} FILE`",
                    name = secret.name
                )));
            }
            client.call(request(false)).await?.version
        }
    };
    // The next deployment knows by this label whether the file has changed.
    if version > 1 && last_deployed(secret) != version {
        let label = [(DEPLOYED.to_owned(), version.to_string())].into();
        update_labels(secret, label, Vec::new(), client).await?;
    }
    Ok(())
}

async fn create(request: &ApiRequest, is_config: bool, client: &Client) -> ApiResult {
    let spec: SentSpec = json::read_and_wipe(parse_body(request)?);
    let client = &client.once();
    let SentSpec { name, labels, data, templating } = spec;
    let prefix = if is_config { CONFIG } else { "" };
    let value = Some(v1::Value::from_bytes(decode(&data)?));
    // The labels name an existing secret, so this is a new version of it.
    if let Some(secret_name) = labels.get(SECRET_LABEL).map(|secret_name| format!("{prefix}{secret_name}"))
        && let Some(secret) =
            list_all(client).await?.into_iter().find(|it: &v1::Secret| it.name == secret_name && it.current > 0)
    {
        let message = v1::RotateSecretRequest { reference: secret.id.clone(), value, ..Default::default() };
        client.call(message).await?;
        return Ok(json_response(StatusCode::CREATED, &json!({ "ID": secret.id })));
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

/// The data of a config is returned, the value of a secret never.
async fn written(secret: &v1::Secret, has_data: bool, client: &Client) -> Result<Value, ErrorResponse> {
    if !has_data {
        return Ok(response::secret(secret, None));
    }
    let message = v1::ReadConfigRequest { reference: secret.id.clone(), ..Default::default() };
    let data = client.call(message).await?.data;
    Ok(response::secret(secret, Some(&STANDARD.encode(data))))
}

fn decode(data: &SecretBytes) -> Result<Vec<u8>, ErrorResponse> {
    let decoded = STANDARD.decode(data.expose()).or_else(|_| URL_SAFE.decode(data.expose()));
    decoded.map_err(|_| ErrorResponse::bad_request("Data is not valid base64"))
}
