//! Opens, locks, checks and wipes the daemon's state directory. Only one process can hold its lock. A directory that
//! has unrelated files and no `node.json` is refused.
//!
//! ```text
//! node.json        the state of this node (manifest.rs)
//! engine           the address of the container engine that runs its tasks (engine_file.rs)
//! identity/        the node's certificate, its key and the trusted roots; before the node is admitted, only the key
//! manager/         a manager's keyring, encrypted log and snapshots
//! saved/ID/        the state directory of a manager that has left while it was damaged or locked
//! ```

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use wardroom_ca::{CertificateInfo, Identity, KeyRequest, KeyStorage, NodeFiles};
use wardroom_keys::Random;
use wardroom_report::private_file::{self, GROUP_AND_OTHERS_ACCESS, LOST_AND_FOUND};
use wardroom_report::{Exit, Report};

use crate::files::delete::{delete_file, shred};
use crate::files::dir_lock::{self, LOCK_FILE, Lock, LockOutcome};
use crate::files::engine_file::ENGINE_FILE;
use crate::files::key_store::{KEYRING, OpenManagerKeys};
use crate::files::manifest::{CLUSTER_MANIFEST, MANIFEST, Manifest};
use crate::hooks;
use crate::reports::{to_report, to_report_with_context};

pub const IDENTITY_DIR: &str = "identity";
pub const MANAGER_DIR: &str = "manager";
const SAVED_DIR: &str = "saved";

/// A node's state directory, which this process has locked.
pub struct StateDir {
    dir: PathBuf,
    _lock: Lock,
}

impl StateDir {
    /// Opens and locks the directory. If it does not exist, creates it so that only its owner has access.
    pub fn open(path: &Path) -> Result<Self, Report> {
        let dir = prepare_dir(path).map_err(|error| cannot_use(path, &error))?;
        check_contents(&dir)?;
        check_private(&dir)?;

        let lock = match dir_lock::try_lock(&dir).map_err(|error| cannot_use(path, &error))? {
            LockOutcome::Acquired(lock) => lock,
            LockOutcome::Held(pid) => return Err(already_running_report(&dir, pid)),
        };
        let state_dir = Self { dir, _lock: lock };
        for subdir in [state_dir.identity_dir(), state_dir.manager_dir()] {
            ensure_private_dir(&subdir).map_err(|error| cannot_use(path, &error))?;
        }
        Ok(state_dir)
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn save_manifest(&self, manifest: &Manifest) -> Result<(), Report> {
        manifest.write(&self.dir).map_err(|error| cannot_use(&self.dir, &error))
    }

    pub fn identity_dir(&self) -> PathBuf {
        self.dir.join(IDENTITY_DIR)
    }

    /// Reads this node's certificate. This also works while the node's key is encrypted.
    pub fn read_certificate(&self) -> Result<(Identity, CertificateInfo), Report> {
        NodeFiles::identity(&self.identity_dir()).map_err(|error| to_report(&error))
    }

    /// Loads the certificate, key and roots of this node. With autolock, the manager's `keys` are needed to decrypt the
    /// node's own key.
    pub fn load_files(&self, keys: Option<&OpenManagerKeys>) -> Result<NodeFiles, Report> {
        let files = match keys {
            Some(keys) => keys.load_node_files(),
            None => NodeFiles::load(&self.identity_dir(), None),
        };
        files.map_err(|error| to_report(&error))
    }

    /// Saves the certificate, key and roots of this node. With autolock, the manager's keys encrypt the node's own key.
    pub fn save_files(&self, files: &NodeFiles, keys: Option<&OpenManagerKeys>) -> Result<(), Report> {
        let result = match keys {
            Some(keys) => keys.save_node_files(files),
            None => files.save(&self.identity_dir(), &KeyStorage::Clear),
        };
        result.map_err(|error| to_report(&error))
    }

    pub fn manager_dir(&self) -> PathBuf {
        self.dir.join(MANAGER_DIR)
    }

    pub fn hooks_dir(&self) -> PathBuf {
        self.dir.join(hooks::HOOKS_DIR)
    }

    pub fn keyring_path(&self) -> PathBuf {
        self.manager_dir().join(KEYRING)
    }

    /// Whether the manager's directory contains any file, even one from an interrupted write.
    pub fn has_manager_files(&self) -> io::Result<bool> {
        match fs::read_dir(self.manager_dir()) {
            Ok(mut entries) => Ok(entries.next().is_some()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the key with which this machine joins a cluster. That is the key of an earlier attempt if there was one,
    /// so that the cluster recognizes the node. Otherwise a new key is generated and saved durably.
    pub fn joining_key(&self, random: &dyn Random) -> Result<KeyRequest, Report> {
        let identity_dir = self.identity_dir();
        let earlier_key = NodeFiles::staged_key(&identity_dir).map_err(|error| to_report(&error))?;
        if let Some(key) = earlier_key {
            return KeyRequest::with_key(key).map_err(|error| {
                let hint =
                    format!("delete the files in {}; this machine then joins as a new node", identity_dir.display());
                to_report_with_context("the key from an earlier join attempt cannot be used", &error).hint(hint)
            });
        }
        let key_request = KeyRequest::generate(random);
        NodeFiles::stage_key(&identity_dir, &key_request.key).map_err(|error| to_report(&error))?;
        Ok(key_request)
    }

    /// Deletes all of the manager's files, durably. The keyring goes first, so that after an interruption the remaining
    /// files can no longer be decrypted.
    pub fn wipe_manager_files(&self) -> io::Result<()> {
        shred(&self.keyring_path())?;
        shred(&self.manager_dir())?;
        ensure_private_dir(&self.manager_dir())
    }

    /// Deletes all files of the manager, and the node's own certificate and key. Keeps the manifest.
    pub fn wipe_keys(&self) -> io::Result<()> {
        self.wipe_manager_files()?;
        shred(&self.identity_dir())?;
        ensure_private_dir(&self.identity_dir())
    }

    /// Deletes all files of a node. The manifest is deleted last, so that the next start can finish an interrupted
    /// deletion.
    pub fn wipe(&self) -> io::Result<()> {
        self.wipe_keys()?;
        delete_file(&self.dir.join(ENGINE_FILE))?;
        // The worker saves there who has read its files.
        delete_file(&self.dir.join("readers.json"))?;
        delete_file(&self.dir.join("stopped-units.json"))?;
        Manifest::remove(&self.dir)
    }

    /// Moves the node's keys and data into a state directory of their own, durably, and returns its path.
    pub fn move_aside(&self, manifest: &Manifest) -> Result<PathBuf, Report> {
        let saved = self.dir.join(SAVED_DIR).join(&manifest.node_id);
        let move_files = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&saved)?;
            manifest.write(&saved)?;
            // An interrupted attempt may have moved one of them.
            for name in [IDENTITY_DIR, MANAGER_DIR].into_iter().filter(|name| !saved.join(name).exists()) {
                fs::rename(self.dir.join(name), saved.join(name))?;
            }
            saved.ancestors().take(3).try_for_each(|dir| fs::File::open(dir)?.sync_all())
        };
        move_files().map_err(|error| cannot_use(&saved, &error))?;
        Ok(saved)
    }

    /// Fails if the directory contains a certificate or manager data that a new node would overwrite.
    ///
    /// This is called when there is no manifest. Such data was therefore copied here, or its manifest was lost.
    pub fn check_empty(&self) -> Result<(), Report> {
        let has_certificate = NodeFiles::exist(&self.identity_dir());
        let has_manager_files = self.has_manager_files().map_err(|error| cannot_use(&self.dir, &error))?;
        if !has_certificate && !has_manager_files {
            return Ok(());
        }
        Err(Report::new(
            Exit::Conflict,
            format!(
                "{} contains the data of another node, but no manifest that identifies the node",
                self.dir.display()
            ),
        )
        .hint("start the daemon with an empty --state-dir, or move this data away first"))
    }
}

/// Creates a state directory if it is missing, and makes it private if it is empty. Returns its canonical path.
fn prepare_dir(path: &Path) -> io::Result<PathBuf> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    let dir = path.canonicalize()?;
    private_file::make_private_if_empty(&dir)?;
    Ok(dir)
}

/// Creates a directory that only its owner can access, unless it exists already.
fn ensure_private_dir(dir: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(dir) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// Checks that `dir` can serve as a daemon's state directory.
///
/// It must not belong to an embedded cluster. And unless it has a node's manifest, it must not contain unrelated files.
fn check_contents(dir: &Path) -> Result<(), Report> {
    if dir.join(CLUSTER_MANIFEST).exists() {
        return Err(Report::new(
            Exit::Conflict,
            format!("{} contains an embedded cluster of `wardroom` or `wardroom demo`", dir.display()),
        )
        .hint("choose another directory for the daemon with --state-dir"));
    }
    if Manifest::read(dir)?.is_some() {
        return Ok(());
    }

    let temporary_manifest = format!("{MANIFEST}.new");
    let expected_names = [
        LOCK_FILE,
        ENGINE_FILE,
        IDENTITY_DIR,
        MANAGER_DIR,
        SAVED_DIR,
        hooks::HOOKS_DIR,
        LOST_AND_FOUND,
        &temporary_manifest,
    ];
    match dir_lock::find_unexpected_file(dir, &expected_names).map_err(|error| cannot_use(dir, &error))? {
        None => Ok(()),
        Some(name) => Err(Report::new(
            Exit::Conflict,
            format!("{} does not contain a node, and is not empty ({name})", dir.display()),
        )
        .hint("choose an empty directory, or one that does not exist yet, with --state-dir")),
    }
}

/// Refuses a directory that belongs to another user, or that others can access, because it will contain keys.
fn check_private(dir: &Path) -> Result<(), Report> {
    let metadata = fs::metadata(dir).map_err(|error| cannot_use(dir, &error))?;
    if metadata.uid() != rustix::process::geteuid().as_raw() {
        return Err(permission_report(dir, "it belongs to another user")
            .hint("run the daemon as that user, or choose another directory with --state-dir"));
    }
    if metadata.permissions().mode() & GROUP_AND_OTHERS_ACCESS != 0 {
        return Err(permission_report(dir, "other users can access it")
            .hint(format!("run `chmod 700 {}`, then start the daemon again", dir.display())));
    }
    Ok(())
}

fn permission_report(dir: &Path, problem: &str) -> Report {
    Report::new(Exit::Permission, format!("cannot use {}: {problem}", dir.display()))
}

/// Reports that another daemon has locked the directory. `pid` is 0 if its process id is unknown.
fn already_running_report(dir: &Path, pid: u32) -> Report {
    let process = if pid == 0 { "another process".to_owned() } else { format!("process {pid}") };
    Report::new(Exit::Conflict, format!("a daemon is already running in {} ({process})", dir.display()))
        .hint("stop it first, or choose another directory with --state-dir")
}

/// Reports why the state directory cannot be used, and suggests what to do.
pub fn cannot_use(dir: &Path, error: &io::Error) -> Report {
    dir_lock::cannot_use(dir, error, "--state-dir")
}

#[cfg(test)]
mod tests {
    use wardroom_ca::durable_file::replace;
    use wardroom_keys::SeededRandom;

    use super::*;
    use crate::files::manifest::{NodeRole, Phase};

    fn opened(dir: &Path) -> StateDir {
        StateDir::open(&dir.join("state")).unwrap()
    }

    #[test]
    fn a_directory_is_private_and_has_one_daemon() {
        let scratch = tempfile::tempdir().unwrap();
        let state_dir = opened(scratch.path());
        assert_eq!(fs::metadata(state_dir.dir()).unwrap().permissions().mode() & 0o777, 0o700);
        let report = StateDir::open(state_dir.dir()).err().unwrap();
        assert!(report.message.contains(&std::process::id().to_string()), "{}", report.message);
        let dir = state_dir.dir().to_owned();
        drop(state_dir);
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o750)).unwrap();
        let report = StateDir::open(&dir).err().unwrap();
        assert!(report.hint.unwrap().contains("chmod 700"));
    }

    #[test]
    fn an_empty_directory_is_made_private() {
        let scratch = tempfile::tempdir().unwrap();
        for (name, holds) in [("bare", None), ("mounted", Some(LOST_AND_FOUND))] {
            let dir = scratch.path().join(name);
            fs::create_dir(&dir).unwrap();
            if let Some(holds) = holds {
                fs::create_dir(dir.join(holds)).unwrap();
            }
            fs::set_permissions(&dir, fs::Permissions::from_mode(0o777)).unwrap();
            StateDir::open(&dir).unwrap();
            assert_eq!(fs::metadata(&dir).unwrap().permissions().mode() & 0o777, 0o700);
        }
    }

    #[test]
    fn a_directory_with_other_files_is_refused() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("state");
        DirBuilder::new().mode(0o700).create(&dir).unwrap();
        for (name, word) in [(CLUSTER_MANIFEST, "embedded"), ("letter.txt", "letter.txt")] {
            fs::write(dir.join(name), "dear").unwrap();
            let report = StateDir::open(&dir).err().unwrap();
            assert!(report.message.contains(word), "{}", report.message);
            fs::remove_file(dir.join(name)).unwrap();
        }
        assert!(StateDir::open(&dir).is_ok());
    }

    #[test]
    fn the_same_key_is_used_to_join_until_it_is_deleted() {
        let scratch = tempfile::tempdir().unwrap();
        let state_dir = opened(scratch.path());
        let key = || state_dir.joining_key(&wardroom_keys::OsRandom).unwrap().key_fingerprint;
        let first = key();
        assert_eq!(first, key(), "a repeated attempt is for the same node");
        state_dir.wipe_keys().unwrap();
        assert_ne!(first, key());
    }

    #[test]
    fn a_wiped_directory_is_empty_and_can_be_used_again() {
        let scratch = tempfile::tempdir().unwrap();
        let state_dir = opened(scratch.path());
        fs::write(state_dir.keyring_path(), "keys").unwrap();
        assert!(state_dir.check_empty().is_err(), "a store without a manifest");
        Manifest::new(Phase::Member, "c1".into(), "n1".into(), NodeRole::Worker).write(state_dir.dir()).unwrap();
        state_dir.joining_key(&SeededRandom::new(1)).unwrap();
        state_dir.wipe().unwrap();
        assert!(state_dir.check_empty().is_ok());
        assert_eq!(Manifest::read(state_dir.dir()).unwrap(), None);
        assert_eq!(fs::read_dir(state_dir.identity_dir()).unwrap().count(), 0);
    }

    #[test]
    fn a_file_is_replaced_atomically_and_only_its_owner_can_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keyring");
        fs::write(dir.path().join("keyring.new"), "half").unwrap();
        for text in ["one", "two"] {
            replace(&path, text.as_bytes(), 0o600).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), text);
        }
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        delete_file(&path).unwrap();
        delete_file(&path).unwrap();
        assert!(!path.exists());
    }

    #[test]
    fn a_failed_replacement_leaves_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("keyring");
        fs::create_dir(&path).unwrap();
        assert!(replace(&path, b"keys", 0o600).is_err(), "a file does not replace a folder");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_folder_is_deleted_with_its_contents_but_not_the_targets_of_links() {
        let dir = tempfile::tempdir().unwrap();
        let raft_dir = dir.path().join("raft");
        let outside = dir.path().join("outside");
        fs::create_dir_all(raft_dir.join("deep")).unwrap();
        fs::write(raft_dir.join("deep/segment"), vec![7; 100_000]).unwrap();
        fs::write(&outside, "stays").unwrap();
        std::os::unix::fs::symlink(&outside, raft_dir.join("link")).unwrap();
        shred(&raft_dir).unwrap();
        shred(&raft_dir).unwrap();
        assert!(!raft_dir.exists());
        assert_eq!(fs::read_to_string(&outside).unwrap(), "stays");
    }

    #[test]
    fn a_file_is_overwritten_before_it_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("key");
        let other_name = dir.path().join("other");
        fs::write(&path, "secret").unwrap();
        // A second link keeps the bytes readable.
        fs::hard_link(&path, &other_name).unwrap();
        shred(&path).unwrap();
        assert_eq!(fs::read(&other_name).unwrap(), [0; 6]);
    }
}
