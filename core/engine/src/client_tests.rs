//! Tests how the client uses its connections.

use serde_json::json;

use super::*;
use crate::mock_engine::MockEngine;

#[tokio::test]
async fn requests_over_ssh_share_one_connection() {
    let mock = MockEngine::start(|path| (path != "/missing").then(|| json!({})));
    let over_ssh = Engine::new(EngineAddress::Ssh("nobody".into()));
    let engine = Engine { permits: over_ssh.permits, ..mock.client() };
    let (nodes, tasks, missing) = tokio::join!(engine.get("/nodes"), engine.get("/tasks"), engine.get("/missing"));
    assert!(nodes.is_ok() && tasks.is_ok() && missing.is_err_and(|error| error.is_not_found()));
    assert!(engine.get("/services").await.is_ok());
    assert_eq!(mock.connections(), 1);
}
