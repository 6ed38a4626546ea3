//! Asks the engine what is at a path in a container. It answers with a header, and no body.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::Method;

use crate::client::{Engine, escaped, parse, read_body};
use crate::error::EngineError;
use crate::json;
use crate::objects::PathStat;

impl Engine {
    /// Describes a path in a container, or returns `None` if nothing is there.
    pub async fn stat(&self, container: &str, path: &str) -> Result<Option<PathStat>, EngineError> {
        let asked = async {
            let path = format!("/containers/{container}/archive?path={}", escaped(path));
            let response = self.pass(Method::HEAD, &path, Vec::new(), Vec::new()).await?;
            let header = response.headers().get("x-docker-container-path-stat").cloned();
            read_body(response).await?;
            let text = header.and_then(|header| STANDARD.decode(header).ok()).unwrap_or_default();
            Ok::<PathStat, EngineError>(json::read(&parse(&text)))
        };
        match self.with_timeout(asked).await {
            Err(error) if error.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }
}
