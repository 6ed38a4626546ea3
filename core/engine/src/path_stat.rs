//! Asks the engine what is at a path in a container.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::Method;

use crate::client::{Engine, parse_json, percent_encode, read_body};
use crate::error::EngineError;
use crate::json;
use crate::objects::PathStat;

impl Engine {
    /// Describes a path in a container, or returns `None` if nothing is there.
    pub async fn stat(&self, container: &str, path: &str) -> Result<Option<PathStat>, EngineError> {
        let request = async {
            let url = format!("/containers/{container}/archive?path={}", percent_encode(path));
            let response = self.send_raw(Method::HEAD, &url, Vec::new(), Vec::new()).await?;
            // The engine sends the description in a header, as JSON in base64.
            let stat_json = match response.headers().get("x-docker-container-path-stat") {
                Some(header) => STANDARD.decode(header).unwrap_or_default(),
                None => Vec::new(),
            };
            read_body(response).await?;
            Ok::<PathStat, EngineError>(json::read(&parse_json(&stat_json)))
        };

        match self.with_timeout(request).await {
            Ok(stat) => Ok(Some(stat)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }
}
