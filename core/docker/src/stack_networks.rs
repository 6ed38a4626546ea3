//! Removes the networks that `docker stack deploy` has created for a stack.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;
use wardroom_engine::objects::Summary;
use wardroom_engine::{Engine, EngineError};

use crate::names::STACK_LABEL;

/// How long to keep trying to remove a network. Docker still considers a network to be in use for a moment after its
/// services are removed.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
pub enum RemoveNetworksError {
    #[error(transparent)]
    List(EngineError),
    #[error("failed to remove network {name}: {source}")]
    Remove { name: String, source: EngineError },
}

/// Removes the networks that have the stack's label. Returns the id and name of each.
pub fn remove<'a>(
    engine: &'a Engine,
    stack: &'a str,
) -> BoxFuture<'a, Result<Vec<(String, String)>, RemoveNetworksError>> {
    Box::pin(async move {
        let networks: Vec<Summary> = engine.read("/networks").await.map_err(RemoveNetworksError::List)?;
        let mut removed_networks = Vec::new();
        for Summary { id, name, labels, .. } in networks {
            if labels.get(STACK_LABEL).is_none_or(|label| label != stack) {
                continue;
            }
            if let Err(source) = remove_when_unused(engine, &id).await {
                return Err(RemoveNetworksError::Remove { name, source });
            }
            removed_networks.push((id, name));
        }
        Ok(removed_networks)
    })
}

/// Removes a network, and retries for a while if it is still in use. A network that is already gone is no error.
async fn remove_when_unused(engine: &Engine, network_id: &str) -> Result<(), EngineError> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match engine.delete(&format!("/networks/{network_id}")).await {
            Err(error) if error.is_not_found() => return Ok(()),
            Err(error) if error.mentions("in use") && Instant::now() < deadline => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
