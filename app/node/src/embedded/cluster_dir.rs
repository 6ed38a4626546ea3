//! Opens the directory of an embedded cluster (several nodes in one process), or creates a cluster in an empty one.
//!
//! If another process is already running the cluster, the caller gets its process id instead. A directory that contains
//! unrelated files is refused.

use std::fs::{self, DirBuilder};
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

use super::create_cluster::{self, LEGACY_CREATION_MARKER, NewCluster, cannot_write};
use super::earlier_clock::EarlierClock;
use super::legacy;
use super::manifest::Manifest;
use super::temp_dir::TEMPORARY_MARKER;
use crate::files::dir_lock::{self, LOCK_FILE, Lock, LockOutcome};
use crate::files::manifest::CLUSTER_MANIFEST;
use crate::hooks;

/// The longest path that a unix socket can have.
const SOCKET_PATH_BYTES: usize = 107;

/// The directory of an embedded cluster, which this process has locked.
pub struct ClusterDir {
    /// The absolute path of the directory.
    pub dir: PathBuf,
    pub manifest: Manifest,
    /// The command that bootstraps a cluster that was just created. `None` once the managers have committed it.
    pub first_change: Option<Command>,
    /// The clock for the cluster's nodes. For a newly created demo it starts in the past, so that the sample data can
    /// have a history. Otherwise it shows the real time.
    pub(super) clock: EarlierClock,
    _lock: Lock,
}

/// The result of opening the directory of a cluster.
pub enum OpenOutcome {
    /// This process has locked the directory, and may run the cluster.
    Acquired(Box<ClusterDir>),
    /// Another process runs this cluster. `pid` is 0 if it is unknown.
    Running { pid: u32, socket: PathBuf },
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
        let hooks_dir = self.dir.join(hooks::HOOKS_DIR);
        DirBuilder::new().recursive(true).mode(0o700).create(&hooks_dir)?;
        durable_file::replace(&hooks_dir.join(name), script.as_bytes(), 0o700)
    }

    /// Marks a new cluster as completely created in its manifest, so that the next start keeps it. Call this only after
    /// the managers have committed `first_change`.
    pub fn mark_finished(&self) -> Result<(), Report> {
        let manifest = self.manifest.clone().into_finished();
        manifest.write(&self.dir).map_err(|error| cannot_write(&self.dir, &error))
    }
}

/// Opens the cluster in `dir`. If the directory is empty or does not exist, creates the cluster that `spec` describes.
/// After an error, the directories that this call has created are removed again.
pub fn open(dir: &Path, spec: &NewCluster, random: &dyn Random) -> Result<OpenOutcome, Report> {
    let missing_dirs: Vec<&Path> = dir.ancestors().take_while(|ancestor| !ancestor.exists()).collect();
    let result = create_dir_and_open(dir, spec, random);
    if result.is_err() {
        for missing_dir in missing_dirs {
            // This fails, and changes nothing, if another process has created files there in the meantime.
            let _ = fs::remove_dir(missing_dir);
        }
    }
    result
}

/// Creates `dir` if it does not exist, and opens the cluster in it unless another process has locked it.
fn create_dir_and_open(dir: &Path, spec: &NewCluster, random: &dyn Random) -> Result<OpenOutcome, Report> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|error| cannot_write(dir, &error))?;
    let dir = dir.canonicalize().map_err(|error| cannot_write(dir, &error))?;

    let socket = dir.join(SOCKET);
    if socket.as_os_str().len() > SOCKET_PATH_BYTES {
        let max_dir_bytes = SOCKET_PATH_BYTES - SOCKET.len() - 1;
        return Err(Report::failure(format!("the path {} is too long for a socket", socket.display()))
            .hint(format!("choose a directory whose path is at most {max_dir_bytes} bytes long")));
    }

    match dir_lock::try_lock(&dir).map_err(|error| cannot_write(&dir, &error))? {
        LockOutcome::Acquired(lock) => open_with_lock(&dir, lock, spec, random).map(OpenOutcome::Acquired),
        LockOutcome::Held(pid) => Ok(OpenOutcome::Running { pid, socket }),
    }
}

/// Opens or creates the cluster in a directory whose lock is held. `dir` must be absolute. The directory is only read
/// under the lock, because another process could be creating a cluster in it.
pub fn open_with_lock(
    dir: &Path,
    lock: Lock,
    spec: &NewCluster,
    random: &dyn Random,
) -> Result<Box<ClusterDir>, Report> {
    match read_or_create(dir, spec, random) {
        Ok((manifest, first_change)) => {
            // Only a new cluster has a `first_change`, the command that creates its state. Its clock starts `age` in
            // the past, so that a demo's sample data can have a history.
            let is_new = first_change.is_some();
            let clock = EarlierClock::new(if is_new { spec.age } else { Duration::ZERO });
            Ok(Box::new(ClusterDir { dir: dir.to_owned(), manifest, first_change, clock, _lock: lock }))
        }
        Err(report) => {
            if matches!(Manifest::read(dir), Ok(None)) {
                // A directory without a cluster needs no lock file. Remove it while the lock is still held.
                let _ = fs::remove_file(dir.join(LOCK_FILE));
            }
            Err(report)
        }
    }
}

/// Reads the manifest of the cluster in `dir`. If there is no cluster, or only a half-created one, creates one.
///
/// For a new cluster, also returns the bootstrap command that the managers must commit first.
fn read_or_create(dir: &Path, spec: &NewCluster, random: &dyn Random) -> Result<(Manifest, Option<Command>), Report> {
    match Manifest::read(dir)? {
        // An earlier creation was interrupted, so it starts again.
        Some(manifest) if manifest.is_unfinished() => {}
        Some(manifest) => return Ok((legacy::upgrade_if_needed(dir, manifest, random)?, None)),
        None => check_unused(dir)?,
    }
    let (manifest, first_change) = create_cluster::create_cluster(dir, spec, random)?;
    Ok((manifest, Some(first_change)))
}

/// Checks that it is safe to create a cluster in `dir`, which has no manifest. The directory must be empty, apart from
/// what an interrupted attempt may have left.
fn check_unused(dir: &Path) -> Result<(), Report> {
    if dir.join(LEGACY_CREATION_MARKER).exists() {
        // An earlier release was interrupted while it created a cluster here.
        return Ok(());
    }
    let temporary_manifest = format!("{CLUSTER_MANIFEST}.new");
    let expected_names = [LOCK_FILE, TEMPORARY_MARKER, LOST_AND_FOUND, &temporary_manifest];
    match dir_lock::find_unexpected_file(dir, &expected_names).map_err(|error| cannot_write(dir, &error))? {
        None => Ok(()),
        Some(name) => {
            Err(Report::failure(format!("{} does not contain a cluster, and is not empty ({name})", dir.display()))
                .hint("choose an empty directory, or one that does not exist yet, with --dir"))
        }
    }
}

#[cfg(test)]
mod tests {
    use wardroom_keys::SeededRandom;

    use super::*;

    fn open_with_one_manager(dir: &Path) -> Result<OpenOutcome, Report> {
        let spec = NewCluster { name: "test".into(), managers: 1, workers: 0, age: Duration::ZERO };
        open(dir, &spec, &SeededRandom::new(1))
    }

    #[test]
    fn a_cluster_is_created_once_and_then_reopened() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("a/b");
        let OpenOutcome::Acquired(cluster_dir) = open_with_one_manager(&dir).unwrap() else {
            panic!("another process has the lock")
        };
        assert!(cluster_dir.first_change.is_some());
        cluster_dir.mark_finished().unwrap();
        let id = cluster_dir.manifest.cluster_id.clone();
        match open_with_one_manager(&dir).unwrap() {
            OpenOutcome::Running { pid, socket } => {
                assert_eq!(pid, std::process::id());
                assert!(socket.ends_with(SOCKET));
            }
            OpenOutcome::Acquired(_) => panic!("opened twice"),
        }
        drop(cluster_dir);
        let OpenOutcome::Acquired(cluster_dir) = open_with_one_manager(&dir).unwrap() else {
            panic!("the lock is not free")
        };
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
        let LockOutcome::Acquired(theirs) = dir_lock::try_lock(&dir).unwrap() else {
            panic!("another process has the lock")
        };
        fs::write(&letter, "dear").unwrap();
        assert!(
            matches!(open_with_one_manager(&dir), Ok(OpenOutcome::Running { .. })),
            "the other process has the lock"
        );
        assert!(dir.join(LOCK_FILE).exists());
        drop(theirs);
        assert!(open_with_one_manager(&dir).is_err(), "the other process has ended without a cluster");
        assert!(!dir.join(LOCK_FILE).exists() && letter.exists());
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
        fs::create_dir(scratch.path().join(LEGACY_CREATION_MARKER)).unwrap();
        for round in 0..2 {
            let OpenOutcome::Acquired(cluster_dir) = open_with_one_manager(scratch.path()).unwrap() else {
                panic!("the lock is not free")
            };
            assert!(cluster_dir.first_change.is_none() && cluster_dir.manifest.has_current_format());
            for file in ["manager-1/identity/key.der", "manager-1/manager/keyring", "manager-1/manager/log"] {
                assert!(scratch.path().join(file).exists(), "{file} in round {round}");
            }
            assert!(scratch.path().join("worker-1/identity/cert.pem").exists());
            assert!(!scratch.path().join(LEGACY_CREATION_MARKER).exists());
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
