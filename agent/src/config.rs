//! The settings with which a worker is started.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::task::TaskTimings;

#[derive(Clone, Debug)]
pub struct AgentConfig {
    pub cluster_id: String,
    pub node_id: String,
    pub hostname: String,
    /// The program's version, which managers display.
    pub version: String,
    /// `host:port` of managers' TLS ports. One that answers is enough, because the leader sends the others.
    pub managers: Vec<String>,
    /// The program that implements the [`crate::executor::shim::COMMAND`] command.
    pub shim: PathBuf,
    pub pace: TaskTimings,
    /// Facts about this node that the agent reports besides its own.
    pub facts: BTreeMap<String, String>,
}
