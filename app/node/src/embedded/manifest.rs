//! Reads and writes `cluster.json`, which lists the nodes of an embedded cluster as they were created. What a node is
//! now is in its own manifest.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use wardroom_report::Report;

use crate::files::json_file::{ContentError, JsonFile, is_plain};
use crate::files::manifest::{CLUSTER_MANIFEST, Manifest as NodeManifest, NodeRole, Phase};

/// Since format 3, the folder of a node is the state directory of a daemon.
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
    /// Set until the first change is committed. Earlier formats contain that change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    founding: Option<serde_json::Value>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEntry {
    pub node_id: String,
    /// Also the name of the node's folder.
    pub hostname: String,
    /// 0 for a worker.
    #[serde(default)]
    pub raft_id: u64,
    /// `host:port` on loopback, also for a worker, because it can be promoted. Empty in earlier formats.
    #[serde(default)]
    pub address: String,
}

impl Manifest {
    pub fn unfinished(cluster_id: String) -> Self {
        let founding = Some(true.into());
        Self { format: FILE.format, cluster_id, managers: Vec::new(), workers: Vec::new(), founding }
    }

    pub fn read(dir: &Path) -> Result<Option<Self>, Report> {
        FILE.read(dir, Self::check)
    }

    /// Checks the names, because they are parts of paths, and the Raft ids.
    fn check(&self) -> Result<(), ContentError> {
        let are_plain = self.nodes().all(|entry| is_plain(&entry.hostname) && is_plain(&entry.node_id));
        let has_managers = !self.managers.is_empty() && self.managers.iter().all(|entry| entry.raft_id > 0);
        if self.is_unfinished() || (is_plain(&self.cluster_id) && are_plain && has_managers) {
            Ok(())
        } else {
            Err(ContentError::NotACluster)
        }
    }

    /// Replaces the manifest of a directory. Durable on return.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        FILE.write(dir, self)
    }

    /// Whether the creation of this cluster was interrupted, so that it has never served anybody.
    pub fn is_unfinished(&self) -> bool {
        self.founding.is_some()
    }

    #[must_use]
    pub fn finished(self) -> Self {
        Self { founding: None, ..self }
    }

    pub fn is_current(&self) -> bool {
        self.format == FILE.format
    }

    /// Converts an earlier format, which listed a promoted worker twice. `free_address` returns an address for each
    /// worker.
    pub fn upgrade(&mut self, mut free_address: impl FnMut(&Self) -> Result<String, Report>) -> Result<(), Report> {
        self.format = FILE.format;
        let managers = &self.managers;
        self.workers.retain(|worker| managers.iter().all(|manager| manager.node_id != worker.node_id));
        for place in 0..self.workers.len() {
            self.workers[place].address = free_address(self)?;
        }
        Ok(())
    }

    /// All nodes, managers first.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeEntry> {
        self.managers.iter().chain(&self.workers)
    }

    pub fn write_nodes(&self, dir: &Path) -> io::Result<()> {
        self.nodes().try_for_each(|entry| self.of_node(entry).write(&dir.join(&entry.hostname)))
    }

    pub fn of_node(&self, entry: &NodeEntry) -> NodeManifest {
        let role = if entry.raft_id == 0 { NodeRole::Worker } else { NodeRole::Manager };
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
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::fs;

    use super::*;

    #[test]
    fn a_name_that_leaves_the_folder_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let mut wrong = Manifest::unfinished("c1".into()).finished();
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
        assert!(!manifest.is_current());
        manifest.upgrade(|known| Ok(format!("127.0.0.1:{}", 22000 + known.workers.len()))).unwrap();
        let nodes: Vec<_> = manifest.nodes().map(|entry| (entry.node_id.as_str(), entry.address.as_str())).collect();
        assert_eq!(nodes, [("n2", "127.0.0.1:21000"), ("n3", "127.0.0.1:22001")]);
        assert!(manifest.is_current());
    }
}
