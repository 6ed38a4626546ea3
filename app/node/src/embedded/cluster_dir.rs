//! Opens the directory of an embedded cluster, or creates a cluster in an empty one. If another process has the lock,
//! returns its process id. A directory with other files is refused.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use wardroom_api::SOCKET;
use wardroom_ca::durable_file;
use wardroom_keys::Random;
use wardroom_manager::state::command::Command;
use wardroom_report::Report;
use wardroom_report::private_file::LOST_AND_FOUND;

use super::create_cluster::{self, EARLIER_MARK, NewCluster, cannot_write};
use super::earlier_clock::EarlierClock;
use super::manifest::Manifest;
use super::temp_dir::EPHEMERAL;
use crate::daemon::state_dir::{IDENTITY, STORE};
use crate::files::dir_lock::{self, LOCK, Lock, LockOutcome};
use crate::files::key_store::KEYRING;
use crate::files::manifest::CLUSTER_MANIFEST;
use crate::files::manifest::MANIFEST as NODE_MANIFEST;
use crate::hooks;

/// The longest path that a unix socket can have.
const SOCKET_PATH_BYTES: usize = 107;

pub struct ClusterDir {
    /// Absolute.
    pub dir: PathBuf,
    pub manifest: Manifest,
    /// The first change of a cluster that was just created. None of its nodes has run yet.
    pub first_change: Option<Command>,
    /// The clock of its nodes. Only that of a new cluster can be behind.
    pub(super) clock: EarlierClock,
    _lock: Lock,
}

pub enum Opened {
    Mine(Box<ClusterDir>),
    /// Another process runs this cluster. `pid` is 0 if it is unknown.
    Running {
        pid: u32,
        socket: PathBuf,
    },
}

impl ClusterDir {
    pub fn socket(&self) -> PathBuf {
        self.dir.join(SOCKET)
    }

    pub fn log_file(&self) -> PathBuf {
        self.dir.join("wardroom.log")
    }

    /// Creates a hook that the managers of this cluster can run.
    pub fn add_hook(&self, name: &str, script: &str) -> io::Result<()> {
        let folder = self.dir.join(hooks::FOLDER);
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        durable_file::replace(&folder.join(name), script.as_bytes(), 0o700)
    }

    /// Saves the manifest of a new cluster, whose first change is committed.
    pub fn keep(&self) -> Result<(), Report> {
        let kept = self.manifest.clone().finished().write(&self.dir);
        kept.map_err(|error| cannot_write(&self.dir, &error))
    }
}

/// Opens the cluster in `dir`. Creates the wanted cluster if the directory is empty or does not exist.
pub fn open(dir: &Path, wanted: &NewCluster, random: &dyn Random) -> Result<Opened, Report> {
    let new_folders: Vec<&Path> = dir.ancestors().take_while(|folder| !folder.exists()).collect();
    let made = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    let opened = made.map_err(|error| cannot_write(dir, &error)).and_then(|()| open_existing(dir, wanted, random));
    if opened.is_err() {
        for folder in new_folders {
            // Fails, without any change, if another process has created files there meanwhile.
            let _ = fs::remove_dir(folder);
        }
    }
    opened
}

fn open_existing(dir: &Path, wanted: &NewCluster, random: &dyn Random) -> Result<Opened, Report> {
    let dir = dir.canonicalize().map_err(|error| cannot_write(dir, &error))?;
    let socket = dir.join(SOCKET);
    if socket.as_os_str().len() > SOCKET_PATH_BYTES {
        return Err(Report::failure(format!("the path {} is too long for a socket", socket.display())).hint(format!(
            "choose a directory whose path is at most {} bytes long",
            SOCKET_PATH_BYTES - SOCKET.len() - 1
        )));
    }
    match dir_lock::take(&dir).map_err(|error| cannot_write(&dir, &error))? {
        LockOutcome::Mine(lock) => enter(&dir, lock, wanted, random).map(Opened::Mine),
        LockOutcome::Held(pid) => Ok(Opened::Running { pid, socket }),
    }
}

/// Opens or creates the cluster in a directory whose lock is held; `dir` is absolute. The directory is only read under
/// the lock, because another process could be creating a cluster in it.
pub fn enter(dir: &Path, lock: Lock, wanted: &NewCluster, random: &dyn Random) -> Result<Box<ClusterDir>, Report> {
    match read_or_create(dir, wanted, random) {
        Ok((manifest, first_change)) => {
            let clock = EarlierClock::new(if first_change.is_some() { wanted.age } else { Duration::ZERO });
            Ok(Box::new(ClusterDir { dir: dir.to_owned(), manifest, first_change, clock, _lock: lock }))
        }
        Err(report) => {
            if matches!(Manifest::read(dir), Ok(None)) {
                // There is no cluster, so this call has created the lock file. Remove it while the lock is still held.
                let _ = fs::remove_file(dir.join(LOCK));
            }
            Err(report)
        }
    }
}

/// Returns the manifest, and the first change if the cluster was just created.
fn read_or_create(dir: &Path, wanted: &NewCluster, random: &dyn Random) -> Result<(Manifest, Option<Command>), Report> {
    match Manifest::read(dir)? {
        Some(manifest) if !manifest.is_unfinished() => return Ok((upgrade(dir, manifest, random)?, None)),
        Some(_) => {}
        None => check_free(dir)?,
    }
    let (manifest, first_change) = create_cluster::create_cluster(dir, wanted, random)?;
    Ok((manifest, Some(first_change)))
}

/// Converts the directory of an earlier release. The manifest is written last, so that the next start can finish this.
fn upgrade(dir: &Path, mut manifest: Manifest, random: &dyn Random) -> Result<Manifest, Report> {
    if !manifest.is_current() {
        manifest.upgrade(|known| create_cluster::free_address(random, &known.nodes().collect::<Vec<_>>()))?;
        let moved = manifest.nodes().try_for_each(|entry| move_files(&dir.join(&entry.hostname)));
        let written = moved.and_then(|()| manifest.write_nodes(dir)).and_then(|()| manifest.write(dir));
        written.map_err(|error| cannot_write(dir, &error))?;
        // A crash may have left it. Without the manifest, it would allow the next start to delete the cluster.
        let _ = fs::remove_dir(dir.join(EARLIER_MARK));
    }
    Ok(manifest)
}

/// Moves the files of a node to the folders of a state directory. Earlier releases had all of them in one folder.
fn move_files(node: &Path) -> io::Result<()> {
    let folders = [IDENTITY, STORE].map(|name| node.join(name));
    for folder in &folders {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    }
    for entry in fs::read_dir(node)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if ![IDENTITY, STORE, NODE_MANIFEST].contains(&&*name) {
            let is_of_manager = entry.file_type()?.is_dir() || name.starts_with(KEYRING) || name == "refounded";
            fs::rename(entry.path(), folders[usize::from(is_of_manager)].join(&*name))?;
        }
    }
    folders.iter().map(PathBuf::as_path).chain([node]).try_for_each(|folder| File::open(folder)?.sync_all())
}

fn check_free(dir: &Path) -> Result<(), Report> {
    if dir.join(EARLIER_MARK).exists() {
        return Ok(());
    }
    // The last one is a temporary file that was to become the manifest.
    let known = [LOCK, EPHEMERAL, LOST_AND_FOUND, &format!("{CLUSTER_MANIFEST}.new")];
    match dir_lock::unknown_file(dir, &known).map_err(|error| cannot_write(dir, &error))? {
        None => Ok(()),
        Some(name) => {
            Err(Report::failure(format!("{} does not contain a cluster, and is not empty ({name})", dir.display()))
                .hint("choose an empty directory, or one that does not exist yet, with --dir"))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use wardroom_keys::SeededRandom;

    use super::*;

    fn open_with_one_manager(dir: &Path) -> Result<Opened, Report> {
        let wanted = NewCluster { name: "test".into(), managers: 1, workers: 0, age: Duration::ZERO };
        open(dir, &wanted, &SeededRandom::new(1))
    }

    #[test]
    fn a_cluster_is_created_once_and_then_reopened() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("a/b");
        let Opened::Mine(cluster_dir) = open_with_one_manager(&dir).unwrap() else {
            panic!("another process has the lock")
        };
        assert!(cluster_dir.first_change.is_some());
        cluster_dir.keep().unwrap();
        let id = cluster_dir.manifest.cluster_id.clone();
        match open_with_one_manager(&dir).unwrap() {
            Opened::Running { pid, socket } => {
                assert_eq!(pid, std::process::id());
                assert!(socket.ends_with(SOCKET));
            }
            Opened::Mine(_) => panic!("opened twice"),
        }
        drop(cluster_dir);
        let Opened::Mine(cluster_dir) = open_with_one_manager(&dir).unwrap() else { panic!("the lock is not free") };
        assert!(cluster_dir.first_change.is_none());
        assert_eq!(cluster_dir.manifest.cluster_id, id);
    }

    #[test]
    fn a_failed_start_does_not_remove_the_lock_of_another_process() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("a");
        let letter = dir.join("letter.txt");
        // Another process has created the directory and holds its lock.
        fs::create_dir(&dir).unwrap();
        let LockOutcome::Mine(theirs) = dir_lock::take(&dir).unwrap() else { panic!("another process has the lock") };
        fs::write(&letter, "dear").unwrap();
        assert!(matches!(open_with_one_manager(&dir), Ok(Opened::Running { .. })), "the other process has the lock");
        assert!(dir.join(LOCK).exists());
        drop(theirs);
        assert!(open_with_one_manager(&dir).is_err(), "the other process has ended without a cluster");
        assert!(!dir.join(LOCK).exists() && letter.exists());
    }

    #[test]
    fn the_files_of_earlier_releases_are_moved_to_the_nodes_folders() {
        let scratch = tempfile::tempdir().unwrap();
        for (node, files) in [("manager-1", &["cert.pem", "key.der", "keyring"][..]), ("worker-1", &["cert.pem"])] {
            fs::create_dir_all(scratch.path().join(node).join("log")).unwrap();
            for file in files {
                fs::write(scratch.path().join(node).join(file), "").unwrap();
            }
        }
        let text = r#"{"format": 2, "cluster_id": "c1", "name": "local",
            "workers": [{"node_id": "n2", "hostname": "worker-1"}],
            "managers": [{"node_id": "n1", "hostname": "manager-1", "raft_id": 1, "address": "127.0.0.1:21000"}]}"#;
        fs::write(scratch.path().join(CLUSTER_MANIFEST), text).unwrap();
        fs::create_dir(scratch.path().join(EARLIER_MARK)).unwrap();
        for round in 0..2 {
            let Opened::Mine(cluster_dir) = open_with_one_manager(scratch.path()).unwrap() else {
                panic!("the lock is not free")
            };
            assert!(cluster_dir.first_change.is_none() && cluster_dir.manifest.is_current());
            for file in ["manager-1/identity/key.der", "manager-1/manager/keyring", "manager-1/manager/log"] {
                assert!(scratch.path().join(file).exists(), "{file} in round {round}");
            }
            assert!(scratch.path().join("worker-1/identity/cert.pem").exists());
            assert!(!scratch.path().join(EARLIER_MARK).exists());
        }
    }

    #[test]
    fn a_path_below_a_file_is_refused() {
        let scratch = tempfile::tempdir().unwrap();
        let file = scratch.path().join("file");
        fs::write(&file, "").unwrap();
        for dir in [file.clone(), file.join("below")] {
            assert!(open_with_one_manager(&dir).err().unwrap().hint.unwrap().contains("--dir"));
        }
    }

    #[test]
    fn a_path_too_long_for_a_socket_leaves_nothing() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("x".repeat(120)).join("y");
        assert!(open_with_one_manager(&dir).err().unwrap().message.contains("too long"));
        assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
    }

    /// A temporary file system, unmounted at the end of the test.
    struct Mounted(PathBuf);

    impl Mounted {
        /// `None` if this user may not mount.
        fn with(dir: &Path, options: &str) -> Option<Self> {
            let mut mount = std::process::Command::new("mount");
            mount.args(["-t", "tmpfs", "-o", options, "none"]).arg(dir);
            let mounted = mount.status().is_ok_and(|status| status.success());
            mounted.then(|| Self(dir.to_owned()))
        }
    }

    impl Drop for Mounted {
        fn drop(&mut self) {
            let _ = std::process::Command::new("umount").arg("--lazy").arg(&self.0).status();
        }
    }

    #[test]
    fn a_full_or_read_only_disk_is_reported_and_not_changed() {
        const NAME: &str = "a_full_or_read_only_disk_is_reported_and_not_changed";
        if !wardroom_workbench::skip::root_or_skip(NAME) {
            return;
        }
        for (options, hint) in
            [("size=16k", "free up space"), ("size=4k", "free up space"), ("ro", "mount it read-write")]
        {
            let scratch = tempfile::tempdir().unwrap();
            let Some(mounted) = Mounted::with(scratch.path(), options) else {
                return wardroom_workbench::skip::skipped(NAME, "mount", "a root that may mount");
            };
            for dir in [scratch.path().to_owned(), scratch.path().join("a/b")] {
                let report = open_with_one_manager(&dir).err().unwrap();
                assert!(report.hint.unwrap_or_default().contains(hint), "{options}: {}", report.message);
                assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0, "{options}");
            }
            drop(mounted);
        }
    }
}
