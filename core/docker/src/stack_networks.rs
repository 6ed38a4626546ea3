//! Removes the networks of a stack, which `docker stack deploy` has created.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;
use wardroom_engine::objects::Summary;
use wardroom_engine::{Engine, EngineError};

use crate::names::STACK_LABEL;

/// Docker refuses to remove a network until it has marked the tasks of the removed services, which takes a moment.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
pub enum RemoveNetworksError {
    #[error(transparent)]
    List(EngineError),
    #[error("failed to remove network {name}: {source}")]
    Remove { name: String, source: EngineError },
}

/// Returns the ids and names of the removed networks.
pub fn remove<'a>(
    engine: &'a Engine,
    stack: &'a str,
) -> BoxFuture<'a, Result<Vec<(String, String)>, RemoveNetworksError>> {
    Box::pin(async move {
        let networks: Vec<Summary> = engine.read("/networks").await.map_err(RemoveNetworksError::List)?;
        let is_of_stack = |network: &Summary| network.labels.get(STACK_LABEL).is_some_and(|label| label == stack);
        let mut removed = Vec::new();
        for Summary { id, name, .. } in networks.into_iter().filter(is_of_stack) {
            let deadline = Instant::now() + TIMEOUT;
            loop {
                match engine.delete(&format!("/networks/{id}")).await {
                    Ok(()) => break removed.push((id, name)),
                    Err(error) if error.is_not_found() => break removed.push((id, name)),
                    Err(error) if error.mentions("in use") && Instant::now() < deadline => {}
                    Err(source) => return Err(RemoveNetworksError::Remove { name, source }),
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        Ok(removed)
    })
}
