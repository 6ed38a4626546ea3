//! Answers the routes for secrets and configs.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use hyper::StatusCode;
use serde_json::{Value, json};
use wardroom_api::v1;
use wardroom_api::{Client, SOURCE};
use zeroize::Zeroizing;

use super::request::Filters;
use super::routes::{Answer, all, body, find, ok};
use super::{ApiRequest, ErrorResponse, of, response};
use crate::earlier_values::{DEPLOYED, last_deployed, replaced};
use crate::from_docker::{CONFIG, labels, shown, text};
use crate::versions::SECRET;

pub(super) async fn answer(asked: &ApiRequest, is_config: bool, rest: &[&str], client: &Client) -> Answer {
    let noun = if is_config { "config" } else { "secret" };
    let is_ours = |secret: &v1::Secret| {
        !secret.name.starts_with(SOURCE) && secret.name.starts_with(CONFIG) == is_config && secret.current > 0
    };
    // `create` needs no list.
    if let ("POST", ["create"]) = (asked.method.as_str(), rest) {
        return create(asked, is_config, client).await;
    }
    let mut all = all::<v1::Secret>(client).await?;
    all.retain(is_ours);
    let one = |reference: &str| {
        let found = find(all.clone(), reference, noun, |secret| [&secret.id, shown(&secret.name)])?;
        super::routes::check_reference(asked, reference, noun, [&found.id, shown(&found.name)]).map(|()| found)
    };
    match (asked.method.as_str(), rest) {
        ("GET", []) => {
            let filters = Filters::parse(asked.query("filters"), &["id", "name", "names", "label"])?;
            all.retain(|secret| {
                filters.any("id", |id| secret.id.starts_with(id))
                    && filters.any("name", |name| shown(&secret.name).starts_with(name))
                    && filters.any("names", |name| shown(&secret.name) == name)
                    && filters.labels("label", &secret.labels)
            });
            let listed = all.iter().map(|secret| written(secret, is_config, client));
            ok(&futures_util::future::try_join_all(listed).await?.into())
        }
        ("GET", [reference]) => ok(&written(&one(reference)?, is_config, client).await?),
        ("DELETE", [reference]) => {
            let reference = one(reference)?.id;
            client.call(v1::RemoveSecretRequest { reference }).await?;
            Ok(of(StatusCode::NO_CONTENT, &Value::Null))
        }
        ("POST", [reference, "update"]) => {
            let (secret, body, client) = (one(reference)?, body(asked)?, &client.once());
            asked.check_version(noun, &response::secret(&secret, None))?;
            let (wanted, mut before) = (labels(&body["Labels"]), secret.labels.clone());
            // Clients do not see this label.
            before.remove(DEPLOYED);
            if wanted != before {
                let gone = before.into_keys().filter(|label| !wanted.contains_key(label)).collect();
                update_labels(&secret, wanted, gone, client).await?;
            }
            // `docker stack deploy` sends the value each time. Docker refuses a different one; here it becomes a new
            // version.
            if body["Data"].as_str().is_some_and(|data| !data.is_empty()) {
                deploy(&secret, &Zeroizing::new(data(&body)?), client).await?;
            }
            ok(&Value::Null)
        }
        _ => Err(ErrorResponse(StatusCode::NOT_FOUND, "page not found".to_owned())),
    }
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
        Some(_) => client.call(request(false)).await?.version,
    };
    // The next deployment knows by this label whether the file has changed.
    if version > 1 && last_deployed(secret) != version {
        let label = [(DEPLOYED.to_owned(), version.to_string())].into();
        update_labels(secret, label, Vec::new(), client).await?;
    }
    Ok(())
}

async fn create(asked: &ApiRequest, is_config: bool, client: &Client) -> Answer {
    let (body, client) = (body(asked)?, &client.once());
    let (name, labels) = (text(&body["Name"]), labels(&body["Labels"]));
    let prefix = if is_config { CONFIG } else { "" };
    let value = Some(v1::Value::from_bytes(data(&body)?));
    // The labels name an existing secret, so this is a new version of it.
    if let Some(family) = labels.get(SECRET).map(|family| format!("{prefix}{family}"))
        && let Some(secret) = all(client).await?.into_iter().find(|it: &v1::Secret| it.name == family && it.current > 0)
    {
        let message = v1::RotateSecretRequest { reference: secret.id.clone(), value, ..Default::default() };
        client.call(message).await?;
        return Ok(of(StatusCode::CREATED, &json!({ "ID": secret.id })));
    }
    let message = v1::CreateSecretRequest {
        name: format!("{prefix}{name}"),
        value,
        labels,
        template_driver: text(&body["Templating"]["Name"]),
        ..Default::default()
    };
    let made = client.call(message).await?;
    Ok(of(StatusCode::CREATED, &json!({ "ID": made.id })))
}

/// The data of a config is returned, the value of a secret never.
async fn written(secret: &v1::Secret, is_config: bool, client: &Client) -> Result<Value, ErrorResponse> {
    if !is_config {
        return Ok(response::secret(secret, None));
    }
    let message = v1::ReadConfigRequest { reference: secret.id.clone(), ..Default::default() };
    let data = client.call(message).await?.data;
    Ok(response::secret(secret, Some(&STANDARD.encode(data))))
}

fn data(body: &Value) -> Result<Vec<u8>, ErrorResponse> {
    let data = Zeroizing::new(text(&body["Data"]));
    let decoded = STANDARD.decode(data.as_bytes()).or_else(|_| URL_SAFE.decode(data.as_bytes()));
    decoded.map_err(|_| ErrorResponse::bad("Data is not valid base64"))
}
