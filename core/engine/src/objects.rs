//! Defines the responses of an engine that more than one crate reads. [`crate::json`] has the rules for these structs.

use std::collections::BTreeMap;

use serde::Deserialize;

pub type Labels = BTreeMap<String, String>;

/// The response to `GET /info`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Info {
    #[serde(rename = "ID")]
    pub id: Option<String>,
    /// The engine's labels, each as `NAME=VALUE`.
    pub labels: Vec<String>,
    /// The security features in use, each as `name=NAME`, which may be followed by more settings after commas.
    pub security_options: Vec<String>,
    pub docker_root_dir: String,
    pub swarm: SwarmInfo,
}

impl Info {
    /// Whether the engine uses a security feature, such as `selinux` or `userns`.
    pub fn has_security_option(&self, name: &str) -> bool {
        let mut settings = self.security_options.iter().flat_map(|option| option.split(','));
        settings.any(|setting| setting.strip_prefix("name=") == Some(name))
    }

    pub fn selinux(&self) -> Selinux {
        if self.has_security_option("selinux") { Selinux::Enforced } else { Selinux::Off }
    }
}

/// Whether the engine enforces `SELinux`. Containers can then read a bind-mounted directory only if the engine is asked
/// to relabel it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Selinux {
    Off,
    Enforced,
}

/// The engine's membership in a Docker Swarm.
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

/// One entry in the engine's list of containers, images or networks. `name` is set only for networks.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Summary {
    pub id: String,
    pub name: String,
    pub labels: Labels,
}

/// The response to a request that creates a container, an image or an `exec` instance.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Created {
    pub id: String,
}

/// What the engine reports about a path in a container.
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PathStat {
    /// For a symbolic link, the absolute path of its final target after all links are followed.
    pub link_target: String,
}

/// The version of a Docker Swarm object. An update must state the version on which it is based.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ObjectVersion {
    pub index: u64,
}
