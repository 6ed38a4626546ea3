//! `wardroom version` and `info`: print versions under Docker's field names, so that templates for Docker still work.

use serde_json::json;
use wardroom_api::v1::{self, Role};
use wardroom_report::Report;

use crate::session::Session;

pub async fn version(session: &mut Session) -> Result<(), Report> {
    let client = env!("CARGO_PKG_VERSION");
    let server = connected_node(session).await;
    let known = server.as_ref().ok().map(|(node, _)| json!({ "Version": node.version }));
    let document = json!({ "Client": { "Version": client }, "Server": known });
    if is_for_programs(session) {
        return session.output.json(&document);
    }
    session.output.line(&format!("Client: {client}"))?;
    session.output.line(&format!("Server: {}", server?.0.version))
}

pub async fn info(session: &mut Session) -> Result<(), Report> {
    let (node, nodes) = connected_node(session).await?;
    let managers = nodes.iter().filter(|node| node.role() == Role::Manager).count();
    let document = json!({
        "ID": node.id,
        "Name": node.hostname,
        "ServerVersion": node.version,
        "Swarm": {
            "NodeID": node.id,
            "LocalNodeState": "active",
            "ControlAvailable": node.role() == Role::Manager,
            "Nodes": nodes.len(),
            "Managers": managers,
            "Error": "",
        },
    });
    if is_for_programs(session) {
        return session.output.json(&document);
    }
    let lines = [
        ("Name", node.hostname.clone()),
        ("Server Version", node.version.clone()),
        ("Swarm", "active".to_owned()),
        (" NodeID", node.id.clone()),
        (" Is Manager", (node.role() == Role::Manager).to_string()),
        (" Managers", managers.to_string()),
        (" Nodes", nodes.len().to_string()),
    ];
    lines.iter().try_for_each(|(name, value)| session.output.line(&format!("{name}: {value}")))
}

fn is_for_programs(session: &Session) -> bool {
    session.output.format != crate::arguments::Format::Table
}

/// The connected node, and all nodes.
async fn connected_node(session: &Session) -> Result<(v1::Node, Vec<v1::Node>), Report> {
    let status = session.status().await?;
    let nodes = session.nodes().await?;
    let node = nodes.iter().find(|node| node.id == status.answered_by).cloned();
    Ok((node.unwrap_or_default(), nodes))
}
