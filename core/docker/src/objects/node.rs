//! A node of a Docker Swarm.

use serde::Deserialize;
use wardroom_engine::json::Time;
use wardroom_engine::objects::{Labels, ObjectVersion};

use super::TlsInfo;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Node {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    pub(crate) version: ObjectVersion,
    pub(crate) created_at: Time,
    pub(crate) updated_at: Time,
    pub(crate) spec: NodeSpec,
    pub(crate) description: Description,
    pub(crate) status: NodeStatus,
    /// `None` for a worker.
    pub(crate) manager_status: Option<ManagerStatus>,
}

impl Node {
    pub(crate) fn is_ready(&self) -> bool {
        self.status.state == "ready"
    }

    /// Returns the address at which other nodes reach this manager, or an empty string for a worker.
    pub(crate) fn manager_address(&self) -> &str {
        match &self.manager_status {
            Some(manager) => &manager.addr,
            None => "",
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct NodeSpec {
    pub(crate) role: String,
    pub(crate) availability: String,
    pub(crate) labels: Labels,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Description {
    pub(crate) hostname: String,
    pub(crate) platform: Platform,
    pub(crate) engine: EngineDescription,
    #[serde(rename = "TLSInfo")]
    pub(crate) tls_info: TlsInfo,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Platform {
    #[serde(rename = "OS")]
    pub(crate) os: String,
    pub(crate) architecture: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct EngineDescription {
    pub(crate) engine_version: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct NodeStatus {
    pub(crate) state: String,
    pub(crate) message: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct ManagerStatus {
    pub(crate) leader: bool,
    pub(crate) reachability: String,
    pub(crate) addr: String,
}
