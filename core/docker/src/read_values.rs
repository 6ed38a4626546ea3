//! Reads the values of Docker secrets through a temporary service that gets them as files. Docker's API does not return
//! values, only containers can read them. The service runs on the engine's own node, without a log, and is removed
//! afterwards. Only done if the operator has allowed it.

use std::time::Duration;

use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;
use wardroom_engine::{Engine, EngineError, ProgramOutput, filters, json};
use wardroom_keys::{OsRandom, Random, SecretBytes, hex};

use crate::objects::{Created, Service, Task};

/// Long enough to pull an image.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// For one value.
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

/// Why a command in the container has given no output.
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

/// Returns the values of Docker's secrets, by ids and names, in the same order. `image` needs only `cat`.
pub fn read<'a>(
    engine: &'a Engine,
    image: &'a str,
    secrets: &'a [(String, String)],
) -> BoxFuture<'a, Result<Vec<SecretBytes>, ReadValuesError>> {
    Box::pin(async move {
        remove_stale_services(engine).await?;
        let mut random = [0; 6];
        OsRandom.fill(&mut random);
        let name = format!("{NAME_PREFIX}{}", hex(&random));
        let node = engine.info().await?.swarm.node_id;
        let references = secrets.iter().enumerate().map(|(position, (id, name))| {
            let file = json!({ "Name": position.to_string(), "UID": "0", "GID": "0", "Mode": 0o400 });
            json!({ "SecretID": id, "SecretName": name, "File": file })
        });
        let spec = json!({
            "Name": name,
            "TaskTemplate": {
                // `cat` waits for input that never comes, which keeps the container running.
                "ContainerSpec": {
                    "Image": image, "Command": ["cat"], "OpenStdin": true, "User": "0", "StopSignal": "SIGKILL",
                    "Secrets": references.collect::<Vec<_>>(),
                },
                "RestartPolicy": { "Condition": "none" },
                "Placement": { "Constraints": [format!("node.id=={node}")] },
                "LogDriver": { "Name": "none" },
            },
            "Mode": { "Replicated": { "Replicas": 1 } },
        });
        let Created { id } = json::read(&engine.post("/services/create", &spec).await?);
        let read = tokio::select! {
            read = in_container(engine, &id, secrets) => read,
            _ = tokio::signal::ctrl_c() => Err(ReadValuesError::Interrupted),
        };
        let removed = engine.delete(&format!("/services/{id}")).await;
        removed.map_err(|source| ReadValuesError::Remove { service: name, source })?;
        read
    })
}

/// Removes services that an earlier, killed program has left behind.
async fn remove_stale_services(engine: &Engine) -> Result<(), EngineError> {
    let services: Vec<Service> = engine.read("/services").await?;
    let old_ms = engine.now_ms() - i64::try_from(2 * START_TIMEOUT.as_millis()).unwrap_or(i64::MAX);
    for service in services {
        if service.spec.name.starts_with(NAME_PREFIX) && service.created_at.unix_ms < old_ms {
            engine.delete(&format!("/services/{}", service.id)).await?;
        }
    }
    Ok(())
}

async fn in_container(
    engine: &Engine,
    service: &str,
    secrets: &[(String, String)],
) -> Result<Vec<SecretBytes>, ReadValuesError> {
    let container = container(engine, service).await?;
    let mut values = Vec::new();
    for (position, (_, name)) in secrets.iter().enumerate() {
        let path = format!("/run/secrets/{position}");
        let value = tokio::time::timeout(READ_TIMEOUT, cat(engine, &container, &path)).await;
        let value = value.unwrap_or_else(|_elapsed| Err(EngineError::Timeout.into()));
        values.push(value.map_err(|source| ReadValuesError::Read { secret: name.clone(), source })?);
    }
    Ok(values)
}

async fn container(engine: &Engine, service: &str) -> Result<String, ReadValuesError> {
    let deadline = Instant::now() + START_TIMEOUT;
    let tasks = format!("/tasks?{}", filters(&[("service", &[service])]));
    loop {
        let tasks: Vec<Task> = engine.read(&tasks).await?;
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

async fn cat(engine: &Engine, container: &str, path: &str) -> Result<SecretBytes, ExecError> {
    let command = json!({ "AttachStdout": true, "AttachStderr": true, "Cmd": ["cat", path] });
    let created = engine.post(&format!("/containers/{container}/exec"), &command).await?;
    let id = json::read::<wardroom_engine::objects::Created>(&created).id;
    let start = json!({ "Detach": false, "Tty": false }).to_string().into_bytes();
    let response = engine.pass(Method::POST, &format!("/exec/{id}/start"), Vec::new(), start).await?;
    let framed = SecretBytes::new(response.into_body().collect().await.map_err(EngineError::from)?.to_bytes().into());
    let ended: ExecState = engine.read(&format!("/exec/{id}/json")).await?;
    // With room for all of it, no copy of a part stays in memory.
    let mut output = Vec::with_capacity(framed.expose().len());
    let mut errors = Vec::new();
    let mut written = ProgramOutput::new(framed.expose(), false);
    while let Some((is_error, piece)) = written.next().await {
        if is_error { &mut errors } else { &mut output }.extend_from_slice(piece.expose());
    }
    let output = SecretBytes::new(output);
    let errors = SecretBytes::new(errors);
    if ended.exit_code != Some(0) {
        return Err(ExecError::Failed { stderr: String::from_utf8_lossy(errors.expose()).trim().to_owned() });
    }
    Ok(output)
}
