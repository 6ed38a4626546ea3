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
    /// The `host:port` of the managers' TLS ports. One reachable manager is enough, because the leader sends the rest.
    pub managers: Vec<String>,
    /// The binary that the worker runs to set up a task's process, usually wardroom itself. It must implement the
    /// hidden [`crate::executor::shim::COMMAND`] command.
    pub shim: PathBuf,
    pub timings: TaskTimings,
    /// Facts about this node to report to the managers, in addition to those that the agent finds itself.
    pub facts: BTreeMap<String, String>,
}
