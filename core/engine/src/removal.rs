//! Waits until the engine has removed a container. That is the only way to learn the exit code of a container that the
//! engine removes by itself.

use hyper::body::Incoming;
use hyper::{Method, Response};
use serde::Deserialize;

use crate::client::{Engine, parse, read_body};
use crate::error::EngineError;
use crate::json;

/// A request that the engine answers once the container is removed, or its removal has failed.
pub struct Removal(Response<Incoming>);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Waited {
    #[serde(deserialize_with = "json::optional")]
    status_code: Option<i32>,
}

impl Engine {
    /// Returns once the engine watches the container, so that no later removal is missed.
    pub async fn watch_removal(&self, container: &str) -> Result<Removal, EngineError> {
        let path = format!("/containers/{container}/wait?condition=removed");
        self.with_timeout(self.pass(Method::POST, &path, Vec::new(), Vec::new())).await.map(Removal)
    }
}

impl Removal {
    /// Waits without a limit. -1 if the engine gives no exit code.
    pub async fn exit_code(self) -> Result<i32, EngineError> {
        let Waited { status_code } = json::read(&parse(&read_body(self.0).await?));
        Ok(status_code.unwrap_or(-1))
    }
}
