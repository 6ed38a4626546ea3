//! `wardroom version` and `info`: print versions under Docker's field names, so that templates for Docker still work.

use serde_json::json;
use wardroom_api::v1::{self, Role};
use wardroom_report::Report;

use crate::session::Session;

/// `wardroom version`: prints the versions of the client and the connected node. If the cluster is unreachable, the
/// text form fails after the client's line, while the JSON form succeeds with a null server.
pub async fn version(session: &mut Session) -> Result<(), Report> {
    let client = env!("CARGO_PKG_VERSION");
    let server = connected_node(session).await.map(|(node, _)| node.version);
    if is_machine_readable(session) {
        let server = server.ok().map(|version| json!({ "Version": version }));
        return session.output.json(&json!({ "Client": { "Version": client }, "Server": server }));
    }
    session.output.line(&format!("Client: {client}"))?;
    session.output.line(&format!("Server: {}", server?))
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
    if is_machine_readable(session) {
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

fn is_machine_readable(session: &Session) -> bool {
    session.output.format != crate::arguments::Format::Table
}

/// Returns the node that this session is connected to, and the list of all nodes.
async fn connected_node(session: &Session) -> Result<(v1::Node, Vec<v1::Node>), Report> {
    let status = session.status().await?;
    let nodes = session.nodes().await?;
    let node = nodes.iter().find(|node| node.id == status.answered_by).cloned();
    Ok((node.unwrap_or_default(), nodes))
}
