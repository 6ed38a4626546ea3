//! Offers the Docker Swarm of this machine when `wardroom` would otherwise start a new cluster.

use std::io::{self, Write};
use std::path::Path;

use wardroom_api::EngineHost;
use wardroom_commands::connection::endpoint::{ClusterEndpoint, EndpointKind};
use wardroom_report::Report;

use crate::one_thread;

const ENGINE: &str = "/var/run/docker.sock";

/// Asks the user whether to open the Docker Swarm instead. `None` means the cluster that was chosen before.
pub fn offer(chosen: &ClusterEndpoint) -> Result<Option<ClusterEndpoint>, Report> {
    // An existing cluster of the user's is opened without a question.
    let is_new = matches!(&chosen.place, EndpointKind::Own(folder) if !folder.exists());
    if !is_new || !Path::new(ENGINE).exists() {
        return Ok(None);
    }
    let swarm = ClusterEndpoint { place: EndpointKind::Swarm(EngineHost::Socket(ENGINE.into())), context: None };
    let engine = swarm.engine()?;
    if !one_thread()?.block_on(engine.is_manager()) {
        return Ok(None);
    }
    let mut out = io::stdout();
    let asked = write!(
        out,
        "This machine manages a Docker Swarm. It has no wardroom cluster yet.\n\n\x20 1  open the Docker Swarm\n\x20 \
         2  start a separate wardroom cluster\n\nTo save option 1 as a context: `wardroom context create swarm --host \
         docker://default`\nWhich one? [1] ",
    );
    let mut answer = String::new();
    let read = asked.and_then(|()| out.flush()).and_then(|()| io::stdin().read_line(&mut answer));
    read.map_err(|error| Report::failure(format!("cannot read from the terminal: {error}")))?;
    if answer.trim() == "2" {
        return Ok(None);
    }
    Ok(Some(swarm))
}
