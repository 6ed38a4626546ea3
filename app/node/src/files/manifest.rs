//! Reads and writes `node.json`, the *manifest*, which says which node and cluster a state directory belongs to.
//!
//! The manifest is also rewritten before and after an operation such as a join or leave. If the daemon crashes in
//! between, its next start sees that and finishes or undoes the operation.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use wardroom_api::v1;
use wardroom_ca::Role;
use wardroom_report::Report;

use super::delete::delete_file;
use crate::files::json_file::{ContentError, JsonFile, is_safe_name};

pub const MANIFEST: &str = "node.json";
/// The file name of an embedded cluster's manifest, which is stored next to the directories of its nodes.
pub const CLUSTER_MANIFEST: &str = "cluster.json";
/// The `raft_id` of a worker. No manager has this id.
pub const NO_RAFT_ID: u64 = 0;
const FILE: JsonFile = JsonFile {
    name: MANIFEST,
    format: 1,
    if_unreadable: "run the daemon as the user who owns its state directory",
    if_newer: "start the wardroom version that wrote it, or a newer one",
    if_damaged: "restore it from a backup of the directory; or move the directory away, start the daemon, and join \
        again",
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    pub phase: Phase,
    pub cluster_id: String,
    pub node_id: String,
    /// The node's role, copied from its certificate. If the two differ after a crash, the certificate wins.
    pub role: NodeRole,
    /// The manager's id in Raft, or [`NO_RAFT_ID`] for a worker.
    pub raft_id: u64,
    /// The `ip:port` at which a manager listens.
    pub listen: String,
    /// The `ip:port` at which other nodes reach a manager.
    pub advertise: String,
    /// The latest known `host:port` of each manager.
    pub managers: Vec<String>,
    /// Why the node is no longer part of its cluster. Only set with [`Phase::Removed`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
}

/// Whether a node is a member of its cluster, or in the middle of a change that a crash could interrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// A cluster is being created or restored, and the user has not been told of success yet. If the daemon finds this
    /// phase at its start, it deletes the half-created cluster.
    Founding,
    /// The cluster has admitted the node. The next start finishes the join if the certificate was saved, and otherwise
    /// undoes it.
    Joining,
    /// The node belongs to its cluster, and no change is in progress.
    Member,
    /// `--force-new-cluster` is making this manager the only one of its cluster. If the daemon finds this phase at its
    /// start, it completes the operation.
    Refounding,
    /// The node is leaving its cluster. If the daemon finds this phase at its start, it finishes erasing the node.
    Leaving,
    /// The cluster has removed the node. Its keys are erased, and only the reason is kept.
    Removed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeRole {
    Manager,
    Worker,
}

impl From<NodeRole> for v1::Role {
    fn from(role: NodeRole) -> Self {
        match role {
            NodeRole::Manager => Self::Manager,
            NodeRole::Worker => Self::Worker,
        }
    }
}

impl NodeRole {
    /// Converts the role in a certificate. Returns `None` for the role of an operator, who is not a node.
    pub fn from_certificate_role(role: Role) -> Option<Self> {
        match role {
            Role::Manager => Some(Self::Manager),
            Role::Worker => Some(Self::Worker),
            Role::Viewer | Role::Operator | Role::Admin => None,
        }
    }
}

impl Manifest {
    pub fn new(phase: Phase, cluster_id: String, node_id: String, role: NodeRole) -> Self {
        Self {
            format: FILE.format,
            phase,
            cluster_id,
            node_id,
            role,
            raft_id: NO_RAFT_ID,
            listen: String::new(),
            advertise: String::new(),
            managers: Vec::new(),
            reason: String::new(),
        }
    }

    pub fn read(dir: &Path) -> Result<Option<Self>, Report> {
        FILE.read(dir, Self::check)
    }

    /// Replaces the manifest in `dir` atomically, and syncs it to disk.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        FILE.write(dir, self)
    }

    /// Deletes the manifest durably. After that, the directory no longer describes a node.
    pub fn remove(dir: &Path) -> io::Result<()> {
        delete_file(&dir.join(MANIFEST))
    }

    fn check(&self) -> Result<(), ContentError> {
        if !is_safe_name(&self.cluster_id) || !is_safe_name(&self.node_id) {
            return Err(ContentError::NotANode);
        }
        if self.role == NodeRole::Manager && self.raft_id == NO_RAFT_ID {
            return Err(ContentError::NoRaftId);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn manifest() -> Manifest {
        Manifest {
            raft_id: 7,
            managers: vec!["192.0.2.1:2377".into()],
            ..Manifest::new(Phase::Member, "c1".into(), "n1".into(), NodeRole::Manager)
        }
    }

    #[test]
    fn a_written_manifest_can_be_read_until_it_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Manifest::read(dir.path()).unwrap(), None);
        manifest().write(dir.path()).unwrap();
        assert_eq!(Manifest::read(dir.path()).unwrap(), Some(manifest()));
        Manifest::remove(dir.path()).unwrap();
        assert_eq!(Manifest::read(dir.path()).unwrap(), None);
    }

    #[test]
    fn a_newer_format_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(MANIFEST), r#"{"format": 999, "phase": "dreaming"}"#).unwrap();
        let message = Manifest::read(dir.path()).unwrap_err().message;
        assert!(message.contains("has format 999, which this wardroom does not support"), "{message}");
    }

    #[test]
    fn a_damaged_manifest_is_refused_with_advice() {
        let dir = tempfile::tempdir().unwrap();
        for text in ["", "{", "[]", "{\"format\": 1}", "{\"format\": -1}"] {
            fs::write(dir.path().join(MANIFEST), text).unwrap();
            assert!(Manifest::read(dir.path()).unwrap_err().hint.is_some(), "{text}");
        }
        let nameless = Manifest { node_id: "../x".into(), ..manifest() };
        let without_raft = Manifest { raft_id: 0, ..manifest() };
        for wrong in [nameless, without_raft] {
            wrong.write(dir.path()).unwrap();
            assert!(Manifest::read(dir.path()).is_err());
        }
    }
}
