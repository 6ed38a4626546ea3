//! Stores values in Docker, and compares them with those that it has.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use tonic::Status;
use wardroom_engine::{Engine, EngineError, json};
use wardroom_keys::SecretBytes;
use zeroize::Zeroizing;

use crate::names::collection;
use crate::objects::Created;
use crate::snapshot::versions::{Version, VersionedSecret};

/// Creates the Docker secret or config `docker_name`, as a version of `secret_name`. Returns Docker's id for it.
pub(crate) async fn create(
    engine: &Engine,
    secret_name: &str,
    docker_name: &str,
    value: &SecretBytes,
    labels: BTreeMap<String, String>,
    templating: &Value,
) -> Result<String, EngineError> {
    let mut body = json!({ "Name": docker_name, "Data": STANDARD.encode(value.expose()), "Labels": labels });
    if templating.is_object() {
        body["Templating"] = templating.clone();
    }
    let response = engine.post(&format!("/{}/create", collection(secret_name)), &body).await;
    json::wipe(body);
    Ok(json::read::<Created>(&response?).id)
}

/// Whether the version has this value.
///
/// Docker never returns a secret's value, so this sends the value in an update of the secret. Docker accepts that
/// update if the value is the same, and refuses it otherwise. Neither case changes the value.
pub(crate) async fn has_value(
    engine: &Engine,
    secret: &VersionedSecret,
    version: &Version,
    value: &SecretBytes,
) -> Result<bool, Status> {
    let data = Zeroizing::new(STANDARD.encode(value.expose()));
    if secret.is_config() {
        return Ok(version.docker.spec.config_data == *data);
    }

    let path = secret.path_of(version);
    let edit = engine.edit(&path, |spec| {
        spec["Data"] = json!(*data);
        true // Always send the update.
    });
    match edit.await {
        Ok(_) => Ok(true),
        Err(error) if error.mentions("only updates to Labels are allowed") => Ok(false),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn decode_config(version: &Version) -> Result<Vec<u8>, Status> {
    STANDARD.decode(&version.docker.spec.config_data).map_err(|error| Status::internal(error.to_string()))
}
