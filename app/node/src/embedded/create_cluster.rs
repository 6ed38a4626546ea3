//! Creates the files of an embedded cluster: the root CA, the keys and each node's certificate.
//!
//! The cluster counts as unfinished until its managers have committed the *first change*, the command that bootstraps
//! the replicated state. If the process stops before that, the next start deletes these files.

use std::fs::{self, DirBuilder};
use std::io;
use std::net::TcpListener;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

use wardroom_ca::{Clock, FilesError, IssueError, KeyStorage, NodeFiles, Role, Root, durable_file};
use wardroom_keys::{Keyring, MasterKey, Random};
use wardroom_manager::issuer::Issuer;
use wardroom_manager::state::command::Command;
use wardroom_manager::state::model::node::Node;
use wardroom_report::Report;

use super::earlier_clock::EarlierClock;
use super::manifest::{Manifest, NodeEntry};
use crate::daemon::state_dir::{IDENTITY_DIR, MANAGER_DIR};
use crate::files::dir_lock::cannot_use;
use crate::files::key_store::KEYRING;
use crate::files::manifest::{CLUSTER_MANIFEST, NO_RAFT_ID};
use crate::initial_state::{new_cluster, new_node, random_id};
use crate::reports::to_report;

/// The name of a directory that marked an unfinished cluster in earlier releases, which wrote the manifest last.
pub const LEGACY_CREATION_MARKER: &str = "founding";
/// The range from which the nodes' ports are chosen. It is below the kernel's ephemeral ports, so that no outgoing
/// connection takes a node's port while the node is stopped.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// The range of `X` in a node's loopback address `127.0.0.X`. A random choice among so many makes it unlikely that
/// another cluster takes the address and port of a stopped node.
const LAST_OCTETS: std::ops::Range<u8> = 2..255;

/// Describes the cluster to create.
pub struct NewCluster {
    pub name: String,
    pub managers: u8,
    pub workers: u8,
    /// How far in the past the clock of the cluster's nodes starts.
    pub age: Duration,
}

/// Creates the files of a cluster in `dir`, after deleting what an interrupted attempt has left.
///
/// Returns the cluster's manifest, and the bootstrap command that the managers must commit first. On failure, the files
/// are deleted again.
pub fn create_cluster(dir: &Path, spec: &NewCluster, random: &dyn Random) -> Result<(Manifest, Command), Report> {
    delete_unfinished_cluster(dir).map_err(|error| cannot_write(dir, &error))?;
    let manifest = Manifest::unfinished(random_id(random));
    manifest.write(dir).map_err(|error| cannot_write(dir, &error))?;

    let result = create_nodes(dir, manifest, spec, random);
    if result.is_err() {
        // The next start deletes what cannot be deleted now.
        let _ = delete_unfinished_cluster(dir);
    }
    result
}

/// Generates the cluster's root CA and master key, and writes the state directory of each node. Returns the manifest
/// with these nodes, and the command that bootstraps the cluster.
fn create_nodes(
    dir: &Path,
    mut manifest: Manifest,
    spec: &NewCluster,
    random: &dyn Random,
) -> Result<(Manifest, Command), Report> {
    let clock = EarlierClock::new(spec.age);
    let root = Root::create(&manifest.cluster_id, &clock, random).map_err(|error| certificate_report(&error))?;
    let master_key = MasterKey::generate(random);
    let now_ms = clock.now_ms();
    let (cluster, _token) = new_cluster(&root, &master_key, &spec.name, now_ms, random);
    let issuer = Issuer::new(root, &cluster);

    let managers = (1..=spec.managers).map(|number| (Role::Manager, number));
    let workers = (1..=spec.workers).map(|number| (Role::Worker, number));
    let mut nodes = Vec::new();
    for (role, number) in managers.chain(workers) {
        let is_manager = role == Role::Manager;
        let entry = NodeEntry {
            node_id: random_id(random),
            hostname: format!("{}-{number}", if is_manager { "manager" } else { "worker" }),
            raft_id: if is_manager { number.into() } else { NO_RAFT_ID },
            address: free_address(random, &manifest)?,
        };

        let node_dir = dir.join(&entry.hostname);
        create_state_dir(&node_dir).map_err(|error| cannot_write(dir, &error))?;
        let (files, certificate) =
            issuer.issue(&entry.node_id, role, now_ms, random).map_err(|error| certificate_report(&error))?;
        save_identity(&node_dir, &files)?;
        if is_manager {
            let keyring = Keyring::create(random, &manifest.cluster_id, &entry.node_id, &master_key, now_ms);
            durable_file::create(&node_dir.join(MANAGER_DIR).join(KEYRING), keyring.encode().expose(), 0o600)
                .map_err(|error| cannot_write(dir, &error))?;
        }

        let record = new_node(&manifest.node_manifest(&entry), &entry.hostname, certificate, now_ms);
        // In an embedded cluster, only the workers run tasks.
        nodes.push(Node { runs_tasks: !is_manager, ..record });
        if is_manager {
            manifest.managers.push(entry);
        } else {
            manifest.workers.push(entry);
        }
    }

    manifest.write_node_manifests(dir).map_err(|error| cannot_write(dir, &error))?;
    Ok((manifest, Command::Bootstrap { cluster, nodes }))
}

fn save_identity(node_dir: &Path, files: &NodeFiles) -> Result<(), Report> {
    files.save(&node_dir.join(IDENTITY_DIR), &KeyStorage::Clear).map_err(|error| match error {
        FilesError::Write { source, .. } => cannot_write(node_dir, &source),
        other => to_report(&other),
    })
}

fn certificate_report(error: &IssueError) -> Report {
    Report::failure(format!("cannot create the cluster's certificates: {error}"))
}

/// Returns a random loopback address and port at which no program listens, and that no node in `manifest` has.
pub(super) fn free_address(random: &dyn Random, manifest: &Manifest) -> Result<String, Report> {
    const TRIES: usize = 200;
    for _ in 0..TRIES {
        let [host_byte, port_low, port_high, ..] = random.next_u64().to_le_bytes();
        let host = LAST_OCTETS.start + host_byte % (LAST_OCTETS.end - LAST_OCTETS.start);
        let port = PORTS.start + u16::from_le_bytes([port_low, port_high]) % (PORTS.end - PORTS.start);
        let address = format!("127.0.0.{host}:{port}");
        if manifest.nodes().all(|entry| entry.address != address) && TcpListener::bind(&address).is_ok() {
            return Ok(address);
        }
    }
    Err(Report::failure(format!("no free port on loopback between {} and {}", PORTS.start, PORTS.end))
        .hint("check which ports are in use with `ss -ltn`"))
}

/// Deletes what an interrupted creation has left. The manifest goes last, because it marks the cluster as unfinished.
fn delete_unfinished_cluster(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if entry.file_type()?.is_dir() && (name.starts_with("manager-") || name.starts_with("worker-")) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    let _ = fs::remove_dir(dir.join(LEGACY_CREATION_MARKER));
    durable_file::remove(&dir.join(CLUSTER_MANIFEST))
}

/// Creates a node's state directory and its subdirectories, which only their owner can access. Fails if one of them
/// exists, because it could belong to another user.
fn create_state_dir(node_dir: &Path) -> io::Result<()> {
    for dir in [node_dir, &node_dir.join(IDENTITY_DIR), &node_dir.join(MANAGER_DIR)] {
        DirBuilder::new().mode(0o700).create(dir)?;
    }
    Ok(())
}

/// Reports why a directory cannot be written, and suggests what to do.
pub fn cannot_write(dir: &Path, error: &io::Error) -> Report {
    cannot_use(dir, error, "--dir")
}

#[cfg(test)]
mod tests {
    use wardroom_keys::{KeyringFile, SeededRandom};

    use super::*;

    fn spec() -> NewCluster {
        NewCluster { name: "test".into(), managers: 3, workers: 2, age: Duration::ZERO }
    }

    #[test]
    fn a_new_cluster_has_the_files_of_every_node() {
        let dir = tempfile::tempdir().unwrap();
        let (manifest, first_change) = create_cluster(dir.path(), &spec(), &SeededRandom::new(1)).unwrap();
        for manager in &manifest.managers {
            let node = dir.path().join(&manager.hostname);
            let file = KeyringFile::decode(&fs::read(node.join(MANAGER_DIR).join(KEYRING)).unwrap()).unwrap();
            assert!(Keyring::open(file, &manifest.cluster_id, &manager.node_id).is_ok());
            assert!(NodeFiles::load(&node.join(IDENTITY_DIR), None).is_ok());
        }
        assert!(NodeFiles::load(&dir.path().join("worker-2").join(IDENTITY_DIR), None).is_ok());
        let Command::Bootstrap { nodes, .. } = first_change else { panic!("another change") };
        assert_eq!(nodes.iter().filter(|node| node.runs_tasks).count(), 2);
        let written = Manifest::read(dir.path()).unwrap().unwrap();
        assert!(written.is_unfinished(), "the managers have not committed anything");
    }

    #[test]
    fn the_same_seed_gives_the_same_ids() {
        let ids = |seed| {
            let dir = tempfile::tempdir().unwrap();
            let (manifest, _) = create_cluster(dir.path(), &spec(), &SeededRandom::new(seed)).unwrap();
            (manifest.cluster_id, manifest.managers[0].node_id.clone())
        };
        assert_eq!(ids(7), ids(7));
        assert_ne!(ids(7), ids(8));
    }

    #[test]
    fn an_interrupted_creation_starts_again() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(LEGACY_CREATION_MARKER)).unwrap();
        fs::create_dir(dir.path().join("manager-1")).unwrap();
        fs::write(dir.path().join("manager-1/half"), "").unwrap();
        for _ in 0..2 {
            assert!(create_cluster(dir.path(), &spec(), &SeededRandom::new(1)).is_ok());
        }
        assert!(!dir.path().join(LEGACY_CREATION_MARKER).exists());
    }

    #[test]
    fn a_failed_creation_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        // A file has the name of a worker's directory.
        fs::write(dir.path().join("worker-2"), "mine").unwrap();
        assert!(create_cluster(dir.path(), &spec(), &SeededRandom::new(1)).is_err());
        let left: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert!(!left.contains(&"manager-1".into()), "{left:?}");
        assert_eq!(Manifest::read(dir.path()).unwrap(), None);
    }
}
