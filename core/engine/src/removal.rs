//! Waits until the Docker Engine has removed a container. For a container that is removed automatically when it exits,
//! as with `docker run --rm`, this is how to learn its exit code.

use hyper::body::Incoming;
use hyper::{Method, Response};
use serde::Deserialize;

use crate::client::{Engine, parse_json, read_body};
use crate::error::EngineError;
use crate::json;

/// A pending response, whose body the engine sends once it has removed the container or has failed to do so.
pub struct Removal(Response<Incoming>);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct WaitResponse {
    #[serde(deserialize_with = "json::optional")]
    status_code: Option<i32>,
}

impl Engine {
    /// Starts waiting for the removal of a container. When this returns, the engine is watching the container, so no
    /// later removal can be missed.
    pub async fn watch_removal(&self, container: &str) -> Result<Removal, EngineError> {
        let path = format!("/containers/{container}/wait?condition=removed");
        let response = self.with_timeout(self.send_raw(Method::POST, &path, Vec::new(), Vec::new())).await?;
        Ok(Removal(response))
    }
}

impl Removal {
    /// Waits for the removal without a time limit. Returns the container's exit code, or -1 if the engine reports none.
    pub async fn exit_code(self) -> Result<i32, EngineError> {
        let body = read_body(self.0).await?;
        let WaitResponse { status_code } = json::read(&parse_json(&body));
        Ok(status_code.unwrap_or(-1))
    }
}
