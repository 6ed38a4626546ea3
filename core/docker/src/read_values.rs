//! Reads the values of Docker secrets through a temporary service that gets them as files.
//!
//! Docker's API never returns a value; only containers can read one. The service runs on the engine's own node, has no
//! log, and is removed afterwards. The caller must have the operator's permission for this.

use std::time::Duration;

use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;
use wardroom_engine::{Engine, EngineError, ProgramOutput, filters_query, json};
use wardroom_keys::{OsRandom, Random, SecretBytes, hex};

use crate::objects::{Created, Service, Task};

/// How long the temporary service may take to start. That includes pulling its image.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long reading one value may take.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// Prefix of the temporary service's name.
const NAME_PREFIX: &str = "wardroom-reads-";

#[derive(Debug, thiserror::Error)]
pub enum ReadValuesError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("interrupted")]
    Interrupted,
    #[error("the service that reads the secrets failed: {task_error}")]
    TaskEnded { task_error: String },
    #[error("the service that reads the secrets did not start {task_error}")]
    TaskNotStarted { task_error: String },
    #[error("cannot read {secret}: {source}")]
    Read { secret: String, source: ExecError },
    #[error("cannot remove service {service}, which holds all the values: {source}")]
    Remove { service: String, source: EngineError },
}

/// Why a command in the container has failed.
#[derive(Debug, thiserror::Error)]
pub enum ExecError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("{stderr}")]
    Failed { stderr: String },
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ExecState {
    /// `None` while the command runs.
    #[serde(deserialize_with = "json::optional")]
    exit_code: Option<i64>,
}

/// Reads the values of Docker's secrets, and returns them in the same order. Each item of `secrets` is an id and a
/// name. The only program that `image` must contain is `cat`.
pub fn read<'a>(
    engine: &'a Engine,
    image: &'a str,
    secrets: &'a [(String, String)],
) -> BoxFuture<'a, Result<Vec<SecretBytes>, ReadValuesError>> {
    Box::pin(async move {
        let ids: Vec<String> = secrets.iter().map(|(id, _)| id.clone()).collect();
        remove_stale_services(engine, &ids).await?;

        let mut random = [0; 6];
        OsRandom.fill(&mut random);
        let name = format!("{NAME_PREFIX}{}", hex(&random));
        let node_id = engine.info().await?.swarm.node_id;
        let spec = reader_spec(&name, image, &node_id, secrets);
        let Created { id } = json::read(&engine.post("/services/create", &spec).await?);

        let values = tokio::select! {
            values = read_from_service(engine, &id, secrets) => values,
            _ = tokio::signal::ctrl_c() => Err(ReadValuesError::Interrupted),
        };
        // The temporary service's container holds all the secret values, so it is removed even if reading has failed.
        let removal = engine.delete(&format!("/services/{id}")).await;
        removal.map_err(|source| ReadValuesError::Remove { service: name, source })?;
        values
    })
}

/// Returns the spec of the temporary service. Each secret becomes a file that is named after its position in `secrets`.
fn reader_spec(name: &str, image: &str, node_id: &str, secrets: &[(String, String)]) -> Value {
    let references = secrets.iter().enumerate().map(|(position, (secret_id, secret_name))| {
        let file = json!({ "Name": position.to_string(), "UID": "0", "GID": "0", "Mode": 0o400 });
        json!({ "SecretID": secret_id, "SecretName": secret_name, "File": file })
    });
    json!({
        "Name": name,
        "TaskTemplate": {
            // `cat` waits for input that never comes, which keeps the container running.
            "ContainerSpec": {
                "Image": image, "Command": ["cat"], "OpenStdin": true, "User": "0", "StopSignal": "SIGKILL",
                "Healthcheck": { "Test": ["NONE"] },
                "Secrets": references.collect::<Vec<_>>(),
            },
            "RestartPolicy": { "Condition": "none" },
            "Placement": { "Constraints": [format!("node.id=={node_id}")] },
            "LogDriver": { "Name": "none" },
        },
        "Mode": { "Replicated": { "Replicas": 1 } },
    })
}

/// Removes the temporary services that were left behind when an earlier wardroom process was killed. Recent ones stay,
/// because another process may still be using them, unless they have one of `version_ids`.
pub(crate) async fn remove_stale_services(engine: &Engine, version_ids: &[String]) -> Result<(), EngineError> {
    let services: Vec<Service> = engine.read("/services").await?;
    let stale_before_ms = engine.now_ms() - i64::try_from(2 * START_TIMEOUT.as_millis()).unwrap_or(i64::MAX);
    for service in services {
        let is_stale = service.created_at.unix_ms < stale_before_ms || service.spec.has_any_version(version_ids);
        if service.spec.name.starts_with(NAME_PREFIX) && is_stale {
            engine.delete(&format!("/services/{}", service.id)).await?;
        }
    }
    Ok(())
}

/// Waits for the container of the temporary service, and reads the file of each secret from it. Each item of `secrets`
/// is an id and a name, and its file is named after its position in the list.
async fn read_from_service(
    engine: &Engine,
    service_id: &str,
    secrets: &[(String, String)],
) -> Result<Vec<SecretBytes>, ReadValuesError> {
    let container_id = wait_for_container(engine, service_id).await?;
    let mut values = Vec::new();
    for (position, (_, name)) in secrets.iter().enumerate() {
        let path = format!("/run/secrets/{position}");
        let value = match tokio::time::timeout(READ_TIMEOUT, read_file(engine, &container_id, &path)).await {
            Ok(result) => result,
            Err(_elapsed) => Err(EngineError::Timeout.into()),
        };
        values.push(value.map_err(|source| ReadValuesError::Read { secret: name.clone(), source })?);
    }
    Ok(values)
}

/// Waits until the service's only task is running, and returns the id of its container.
async fn wait_for_container(engine: &Engine, service_id: &str) -> Result<String, ReadValuesError> {
    let deadline = Instant::now() + START_TIMEOUT;
    let path = format!("/tasks?{}", filters_query(&[("service", &[service_id])]));
    loop {
        let tasks: Vec<Task> = engine.read(&path).await?;
        let status = tasks.into_iter().next().unwrap_or_default().status;
        let task_error = status.error;
        match status.state.as_str() {
            "running" => return Ok(status.container_status.container_id),
            "failed" | "rejected" | "complete" => return Err(ReadValuesError::TaskEnded { task_error }),
            _ if Instant::now() > deadline => return Err(ReadValuesError::TaskNotStarted { task_error }),
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Reads a file in a container by running `cat` there.
async fn read_file(engine: &Engine, container_id: &str, path: &str) -> Result<SecretBytes, ExecError> {
    let command = json!({ "AttachStdout": true, "AttachStderr": true, "Cmd": ["cat", path] });
    let created = engine.post(&format!("/containers/{container_id}/exec"), &command).await?;
    let exec_id = json::read::<wardroom_engine::objects::Created>(&created).id;

    let start = json!({ "Detach": false, "Tty": false }).to_string().into_bytes();
    let response = engine.send_raw(Method::POST, &format!("/exec/{exec_id}/start"), Vec::new(), start).await?;
    let frames = SecretBytes::new(response.into_body().collect().await.map_err(EngineError::from)?.to_bytes().into());
    let exec_state: ExecState = engine.read(&format!("/exec/{exec_id}/json")).await?;

    // The buffer is allocated at its full size, because growing it would leave copies of the value in freed memory.
    let mut stdout = Vec::with_capacity(frames.expose().len());
    let mut stderr = Vec::new();
    let mut output = ProgramOutput::framed(frames.expose());
    while let Some((is_stderr, chunk)) = output.next().await {
        let buffer = if is_stderr { &mut stderr } else { &mut stdout };
        buffer.extend_from_slice(chunk.expose());
    }
    let stdout = SecretBytes::new(stdout);
    let stderr = SecretBytes::new(stderr);

    if exec_state.exit_code != Some(0) {
        return Err(ExecError::Failed { stderr: String::from_utf8_lossy(stderr.expose()).trim().to_owned() });
    }
    Ok(stdout)
}
