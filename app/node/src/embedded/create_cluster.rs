//! Creates an embedded cluster on disk: root, keys and node identities. The cluster is unfinished until its managers
//! have committed the first change. If a start is interrupted before that, the next start deletes what it has written.

use std::fs::{self, DirBuilder};
use std::io;
use std::net::TcpListener;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

use wardroom_ca::{Clock, FilesError, IssueError, KeyStorage, Role, Root, durable_file};
use wardroom_keys::{Keyring, MasterKey, Random};
use wardroom_manager::issuer::Issuer;
use wardroom_manager::state::command::Command;
use wardroom_manager::state::model::node::Node;
use wardroom_report::Report;

use super::earlier_clock::EarlierClock;
use super::manifest::{Manifest, NodeEntry};
use crate::daemon::state_dir::{IDENTITY, STORE};
use crate::files::dir_lock::cannot_use;
use crate::files::key_store::KEYRING;
use crate::files::manifest::CLUSTER_MANIFEST;
use crate::initial_state::{id, new_cluster, new_node};

/// Earlier releases had this folder while they created a cluster, because they wrote the manifest last.
pub const EARLIER_MARK: &str = "founding";
/// Below the range from which the kernel assigns ports to outgoing connections, so that the ports stay free.
const PORTS: std::ops::Range<u16> = 20_000..32_000;
/// The addresses from 127.0.0.2 on. Among so many, another cluster hardly ever takes the port of a node that is down.
const HOSTS: std::ops::Range<u8> = 2..255;

pub struct NewCluster {
    pub name: String,
    pub managers: u8,
    pub workers: u8,
    /// How far the clock of its nodes is behind at first.
    pub age: Duration,
}

/// Creates the files of a cluster in an empty directory. Returns its manifest and its first change. On failure
/// everything that was created is deleted.
pub fn create_cluster(dir: &Path, wanted: &NewCluster, random: &dyn Random) -> Result<(Manifest, Command), Report> {
    let cannot = |error: io::Error| cannot_write(dir, &error);
    sweep(dir).map_err(cannot)?;
    let manifest = Manifest::unfinished(id(random));
    manifest.write(dir).map_err(cannot)?;
    let made = make(dir, manifest, wanted, random);
    if made.is_err() {
        // The next start deletes what cannot be deleted now.
        let _ = sweep(dir);
    }
    made
}

fn make(
    dir: &Path,
    mut manifest: Manifest,
    wanted: &NewCluster,
    random: &dyn Random,
) -> Result<(Manifest, Command), Report> {
    let io = |error: io::Error| cannot_write(dir, &error);
    let refused = |error: IssueError| Report::failure(format!("cannot create the cluster's certificates: {error}"));
    let clock = EarlierClock::new(wanted.age);
    let root = Root::create(&manifest.cluster_id, &clock, random).map_err(refused)?;
    let master_key = MasterKey::generate(random);
    let now_ms = clock.now_ms();
    let (cluster, _token) = new_cluster(&root, &master_key, &wanted.name, now_ms, random);
    let issuer = Issuer::new(root, &cluster);
    let managers = (1..=wanted.managers).map(|number| (Role::Manager, number));
    let workers = (1..=wanted.workers).map(|number| (Role::Worker, number));
    let mut nodes = Vec::new();
    for (role, number) in managers.chain(workers) {
        let is_manager = role == Role::Manager;
        let entry = NodeEntry {
            node_id: id(random),
            hostname: format!("{}-{number}", if is_manager { "manager" } else { "worker" }),
            raft_id: if is_manager { number.into() } else { 0 },
            address: free_address(random, &manifest.nodes().collect::<Vec<_>>())?,
        };
        let node = dir.join(&entry.hostname);
        let identity = node.join(IDENTITY);
        let store = node.join(STORE);
        [&node, &identity, &store].into_iter().try_for_each(|path| folder(path)).map_err(io)?;
        let (files, certificate) = issuer.issue(&entry.node_id, role, now_ms, random).map_err(refused)?;
        files.save(&identity, &KeyStorage::Clear).map_err(|error| match error {
            FilesError::Write { source, .. } => cannot_write(&node, &source),
            other => crate::reports::explain(&other),
        })?;
        if is_manager {
            let keyring = Keyring::create(random, &manifest.cluster_id, &entry.node_id, &master_key, now_ms);
            durable_file::create(&store.join(KEYRING), keyring.encode().expose(), 0o600).map_err(io)?;
        }
        let described = new_node(&manifest.of_node(&entry), &entry.hostname, certificate, now_ms);
        // Each node is either a manager or a worker, as on separate machines.
        nodes.push(Node { runs_tasks: !is_manager, ..described });
        let list = if is_manager { &mut manifest.managers } else { &mut manifest.workers };
        list.push(entry);
    }
    manifest.write_nodes(dir).map_err(io)?;
    Ok((manifest, Command::Bootstrap { cluster, nodes }))
}

/// Returns a loopback address at which no program listens, and that none of these nodes has.
pub(super) fn free_address(random: &dyn Random, nodes: &[&NodeEntry]) -> Result<String, Report> {
    const TRIES: usize = 200;
    for _ in 0..TRIES {
        let [host, low, high, ..] = random.next_u64().to_le_bytes();
        let host = HOSTS.start + host % (HOSTS.end - HOSTS.start);
        let port = PORTS.start + u16::from_le_bytes([low, high]) % (PORTS.end - PORTS.start);
        let address = format!("127.0.0.{host}:{port}");
        if nodes.iter().all(|entry| entry.address != address) && TcpListener::bind(&address).is_ok() {
            return Ok(address);
        }
    }
    Err(Report::failure(format!("no free port on loopback between {} and {}", PORTS.start, PORTS.end))
        .hint("check which ports are in use with `ss -ltn`"))
}

/// Deletes what an interrupted creation has left, the manifest last.
fn sweep(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if entry.file_type()?.is_dir() && (name.starts_with("manager-") || name.starts_with("worker-")) {
            fs::remove_dir_all(entry.path())?;
        }
    }
    let _ = fs::remove_dir(dir.join(EARLIER_MARK));
    durable_file::remove(&dir.join(CLUSTER_MANIFEST))
}

/// Creates a folder for its owner only. Fails if it exists, because it could belong to another user.
fn folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Reports why a directory cannot be written, and suggests what to do.
pub fn cannot_write(dir: &Path, error: &io::Error) -> Report {
    cannot_use(dir, error, "--dir")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use wardroom_ca::NodeFiles;
    use wardroom_keys::{KeyringFile, SeededRandom};

    use super::*;

    fn wanted() -> NewCluster {
        NewCluster { name: "test".into(), managers: 3, workers: 2, age: Duration::ZERO }
    }

    #[test]
    fn a_new_cluster_has_the_files_of_every_node() {
        let dir = tempfile::tempdir().unwrap();
        let (manifest, first_change) = create_cluster(dir.path(), &wanted(), &SeededRandom::new(1)).unwrap();
        for manager in &manifest.managers {
            let node = dir.path().join(&manager.hostname);
            let file = KeyringFile::decode(&fs::read(node.join(STORE).join(KEYRING)).unwrap()).unwrap();
            assert!(Keyring::open(file, &manifest.cluster_id, &manager.node_id).is_ok());
            assert!(NodeFiles::load(&node.join(IDENTITY), None).is_ok());
        }
        assert!(NodeFiles::load(&dir.path().join("worker-2").join(IDENTITY), None).is_ok());
        let Command::Bootstrap { nodes, .. } = first_change else { panic!("another change") };
        assert_eq!(nodes.iter().filter(|node| node.runs_tasks).count(), 2);
        let written = Manifest::read(dir.path()).unwrap().unwrap();
        assert!(written.is_unfinished(), "the managers have not committed anything");
    }

    #[test]
    fn the_same_seed_gives_the_same_ids() {
        let ids = |seed| {
            let dir = tempfile::tempdir().unwrap();
            let (manifest, _) = create_cluster(dir.path(), &wanted(), &SeededRandom::new(seed)).unwrap();
            (manifest.cluster_id, manifest.managers[0].node_id.clone())
        };
        assert_eq!(ids(7), ids(7));
        assert_ne!(ids(7), ids(8));
    }

    #[test]
    fn an_interrupted_creation_starts_again() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(EARLIER_MARK)).unwrap();
        fs::create_dir(dir.path().join("manager-1")).unwrap();
        fs::write(dir.path().join("manager-1/half"), "").unwrap();
        for _ in 0..2 {
            assert!(create_cluster(dir.path(), &wanted(), &SeededRandom::new(1)).is_ok());
        }
        assert!(!dir.path().join(EARLIER_MARK).exists());
    }

    #[test]
    fn a_failed_creation_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        // A file has the name of a worker's folder.
        fs::write(dir.path().join("worker-2"), "mine").unwrap();
        assert!(create_cluster(dir.path(), &wanted(), &SeededRandom::new(1)).is_err());
        let left: Vec<_> = fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert!(!left.contains(&"manager-1".into()), "{left:?}");
        assert_eq!(Manifest::read(dir.path()).unwrap(), None);
    }
}
