//! The answers of an engine that more than one crate reads. See [`crate::json`] for the rules of these structs.

use std::collections::BTreeMap;

use serde::Deserialize;

pub type Labels = BTreeMap<String, String>;

/// The answer to `GET /info`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Info {
    #[serde(rename = "ID")]
    pub id: Option<String>,
    /// Each as `NAME=VALUE`.
    pub labels: Vec<String>,
    /// Each as `name=NAME`, with more settings after commas.
    pub security_options: Vec<String>,
    pub docker_root_dir: String,
    pub swarm: SwarmInfo,
}

impl Info {
    /// Whether the engine uses this security option.
    pub fn has(&self, option: &str) -> bool {
        let mut parts = self.security_options.iter().flat_map(|found| found.split(','));
        parts.any(|part| part.strip_prefix("name=") == Some(option))
    }

    /// Whether containers can read a mounted directory only if the engine labels it for `SELinux`.
    pub fn needs_labels(&self) -> bool {
        self.has("selinux")
    }
}

/// The engine's place in a Docker Swarm.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SwarmInfo {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub local_node_state: String,
    /// Whether the node is a manager.
    pub control_available: bool,
}

impl SwarmInfo {
    pub fn is_manager(&self) -> bool {
        self.local_node_state == "active" && self.control_available
    }
}

/// A container, image or network in a list. Only a network has a name.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Summary {
    pub id: String,
    pub name: String,
    pub labels: Labels,
}

/// The answer to the creation of a container, an image or an `exec`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Created {
    pub id: String,
}

/// A path in a container.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PathStat {
    /// For a symbolic link, the absolute path at which all links end.
    pub link_target: String,
}

/// The version of an object of a swarm, which a change has to name.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ObjectVersion {
    pub index: u64,
}
