//! Asks the user whether to open this machine's Docker Swarm, when `wardroom` would otherwise create a new cluster.

use std::io::{self, Write};
use std::path::Path;

use wardroom_api::EngineHost;
use wardroom_commands::connection::endpoint::{ClusterEndpoint, EndpointKind};
use wardroom_report::Report;

use crate::single_thread_runtime;

const DOCKER_SOCKET: &str = "/var/run/docker.sock";

/// If `selected_cluster` would have to be created and this machine manages a Docker Swarm, asks the user which of the
/// two to open. Returns the Docker Swarm if the user chooses it, and otherwise `None`.
pub fn offer(selected_cluster: &ClusterEndpoint) -> Result<Option<ClusterEndpoint>, Report> {
    let is_new_cluster = matches!(&selected_cluster.kind, EndpointKind::Embedded(dir) if !dir.exists());
    if !is_new_cluster || !Path::new(DOCKER_SOCKET).exists() {
        return Ok(None);
    }
    let swarm = ClusterEndpoint { kind: EndpointKind::Swarm(EngineHost::Socket(DOCKER_SOCKET.into())), context: None };
    let engine = swarm.engine()?;
    if !single_thread_runtime()?.block_on(engine.is_manager()) {
        return Ok(None);
    }

    let answer = prompt().map_err(|error| Report::failure(format!("cannot read from the terminal: {error}")))?;
    // Choice 2 is a separate cluster. Any other answer selects the default, the Docker Swarm.
    if answer.trim() == "2" {
        return Ok(None);
    }
    Ok(Some(swarm))
}

/// Prints the two choices, and returns the line that the user types.
fn prompt() -> io::Result<String> {
    let mut stdout = io::stdout();
    write!(
        stdout,
        "This machine manages a Docker Swarm. It has no wardroom cluster yet.\n\n\x20 1  open the Docker Swarm\n\x20 \
         2  start a separate wardroom cluster\n\nTo save option 1 as a context: `wardroom context create swarm --host \
         docker://default`\nWhich one? [1] ",
    )?;
    stdout.flush()?;

    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(answer)
}
