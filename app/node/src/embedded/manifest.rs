//! Reads and writes `cluster.json`, which lists the nodes of an embedded cluster as they were created. The current role
//! of a node is in the node's own manifest.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use wardroom_report::Report;

use crate::files::json_file::{ContentError, JsonFile, is_safe_name};
use crate::files::manifest::{CLUSTER_MANIFEST, Manifest as NodeManifest, NO_RAFT_ID, NodeRole, Phase};

/// Describes the file `cluster.json`. Format 3 is the first in which each node's directory has the same layout as a
/// daemon's state directory.
const FILE: JsonFile = JsonFile {
    name: CLUSTER_MANIFEST,
    format: 3,
    if_unreadable: "run this as the user who created the cluster",
    if_newer: "use the wardroom version that wrote it or a newer one, or choose another directory with --dir",
    if_damaged: "restore it from a backup, or choose another directory with --dir",
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub format: u32,
    pub cluster_id: String,
    pub managers: Vec<NodeEntry>,
    pub workers: Vec<NodeEntry>,
    /// Present while the cluster is still being created, that is, until the bootstrap command is committed. The value
    /// does not matter: it is `true` now, and was the command itself in earlier formats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    founding: Option<serde_json::Value>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEntry {
    pub node_id: String,
    /// The node's hostname, which is also the name of its directory.
    pub hostname: String,
    /// The manager's id in Raft, or [`NO_RAFT_ID`] for a worker.
    #[serde(default)]
    pub raft_id: u64,
    /// The node's loopback address as `host:port`. A worker has one too, because it can be promoted, but earlier
    /// formats left it empty.
    #[serde(default)]
    pub address: String,
}

impl Manifest {
    /// Returns the manifest of a cluster that is being created, and has no nodes yet.
    pub fn unfinished(cluster_id: String) -> Self {
        let founding = Some(true.into());
        Self { format: FILE.format, cluster_id, managers: Vec::new(), workers: Vec::new(), founding }
    }

    pub fn read(dir: &Path) -> Result<Option<Self>, Report> {
        FILE.read(dir, Self::check)
    }

    /// Checks that a finished cluster has managers with Raft ids, and that its names are safe to use in paths.
    fn check(&self) -> Result<(), ContentError> {
        if self.is_unfinished() {
            return Ok(());
        }
        let has_safe_names = is_safe_name(&self.cluster_id)
            && self.nodes().all(|entry| is_safe_name(&entry.hostname) && is_safe_name(&entry.node_id));
        let has_managers = !self.managers.is_empty() && self.managers.iter().all(|entry| entry.raft_id != NO_RAFT_ID);
        if has_safe_names && has_managers { Ok(()) } else { Err(ContentError::NotACluster) }
    }

    /// Replaces the manifest in `dir` atomically, and syncs it to disk.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        FILE.write(dir, self)
    }

    /// Whether the creation of this cluster has not finished. Such a cluster has no user data, and may be deleted.
    pub fn is_unfinished(&self) -> bool {
        self.founding.is_some()
    }

    #[must_use]
    pub fn into_finished(self) -> Self {
        Self { founding: None, ..self }
    }

    pub fn has_current_format(&self) -> bool {
        self.format == FILE.format
    }

    /// Converts the manifest from an earlier format. Such formats listed a promoted worker as both a manager and a
    /// worker, and had no addresses for workers. `free_address` is called to choose one for each worker.
    pub fn upgrade(&mut self, mut free_address: impl FnMut(&Self) -> Result<String, Report>) -> Result<(), Report> {
        self.format = FILE.format;
        let managers = &self.managers;
        self.workers.retain(|worker| managers.iter().all(|manager| manager.node_id != worker.node_id));
        for index in 0..self.workers.len() {
            self.workers[index].address = free_address(self)?;
        }
        Ok(())
    }

    /// All nodes, managers first.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeEntry> {
        self.managers.iter().chain(&self.workers)
    }

    /// Writes the manifest of each node into that node's directory below `dir`.
    pub fn write_node_manifests(&self, dir: &Path) -> io::Result<()> {
        for entry in self.nodes() {
            self.node_manifest(entry).write(&dir.join(&entry.hostname))?;
        }
        Ok(())
    }

    /// Builds the manifest with which one of the cluster's nodes starts for the first time.
    pub fn node_manifest(&self, entry: &NodeEntry) -> NodeManifest {
        let role = if entry.raft_id == NO_RAFT_ID { NodeRole::Worker } else { NodeRole::Manager };
        NodeManifest {
            raft_id: entry.raft_id,
            listen: entry.address.clone(),
            advertise: entry.address.clone(),
            managers: self.managers.iter().map(|manager| manager.address.clone()).collect(),
            ..NodeManifest::new(Phase::Member, self.cluster_id.clone(), entry.node_id.clone(), role)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_name_that_leaves_the_folder_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let mut wrong = Manifest::unfinished("c1".into()).into_finished();
        wrong.managers.push(NodeEntry {
            node_id: "n1".into(),
            hostname: "../elsewhere".into(),
            raft_id: 1,
            address: "127.0.0.1:21000".into(),
        });
        wrong.write(dir.path()).unwrap();
        assert!(Manifest::read(dir.path()).unwrap_err().message.contains("does not describe a cluster"));
    }

    #[test]
    fn a_promoted_worker_of_an_earlier_format_is_a_manager() {
        let dir = tempfile::tempdir().unwrap();
        let text = r#"{"format": 2, "cluster_id": "c1", "name": "local",
            "managers": [{"node_id": "n2", "hostname": "worker-1", "raft_id": 7, "address": "127.0.0.1:21000"}],
            "workers": [{"node_id": "n2", "hostname": "worker-1"}, {"node_id": "n3", "hostname": "worker-2"}]}"#;
        fs::write(dir.path().join(CLUSTER_MANIFEST), text).unwrap();
        let mut manifest = Manifest::read(dir.path()).unwrap().unwrap();
        assert!(!manifest.has_current_format());
        manifest.upgrade(|manifest| Ok(format!("127.0.0.1:{}", 22000 + manifest.workers.len()))).unwrap();
        let nodes: Vec<_> = manifest.nodes().map(|entry| (entry.node_id.as_str(), entry.address.as_str())).collect();
        assert_eq!(nodes, [("n2", "127.0.0.1:21000"), ("n3", "127.0.0.1:22001")]);
        assert!(manifest.has_current_format());
    }
}
