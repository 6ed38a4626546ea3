//! Opens, locks, checks and wipes the daemon's state directory. Only one process can hold its lock. A directory with
//! other files is refused.
//!
//! ```text
//! node.json        the state of this node (manifest.rs)
//! engine           the address of the container engine that runs its tasks (engine_file.rs)
//! identity/        the node's certificate, its key and the trusted roots; before the node is admitted, only the key
//! manager/         a manager's keyring, encrypted log and snapshots
//! ```

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use wardroom_ca::{CertificateInfo, Identity, KeyRequest, KeyStorage, NodeFiles};
use wardroom_keys::Random;
use wardroom_report::private_file::{self, LOST_AND_FOUND};
use wardroom_report::{Exit, Report};

use crate::files::delete::{delete_file, shred};
use crate::files::dir_lock::{self, LOCK, Lock, LockOutcome};
use crate::files::engine_file::ENGINE;
use crate::files::key_store::{KEYRING, OpenManagerKeys};
use crate::files::manifest::{CLUSTER_MANIFEST, MANIFEST, Manifest};
use crate::hooks;
use crate::reports::{explain, explain_with};

pub const IDENTITY: &str = "identity";
pub const STORE: &str = "manager";

pub struct StateDir {
    dir: PathBuf,
    _lock: Lock,
}

impl StateDir {
    /// Opens the directory. Creates it for its owner only if it does not exist.
    pub fn open(dir: &Path) -> Result<Self, Report> {
        let cannot = |error: io::Error| cannot_use(dir, &error);
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(cannot)?;
        let dir = dir.canonicalize().map_err(cannot)?;
        private_file::close_if_empty(&dir).map_err(cannot)?;
        check_contents(&dir)?;
        check_private(&dir)?;
        let lock = match dir_lock::take(&dir).map_err(cannot)? {
            LockOutcome::Mine(lock) => lock,
            LockOutcome::Held(pid) => return Err(busy(&dir, pid)),
        };
        let home = Self { dir, _lock: lock };
        for folder in [home.identity(), home.store()] {
            make(&folder).map_err(cannot)?;
        }
        Ok(home)
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn save(&self, manifest: &Manifest) -> Result<(), Report> {
        manifest.write(&self.dir).map_err(|error| cannot_use(&self.dir, &error))
    }

    pub fn identity(&self) -> PathBuf {
        self.dir.join(IDENTITY)
    }

    /// Reads this node's certificate. Works even if its key is encrypted.
    pub fn certificate(&self) -> Result<(Identity, CertificateInfo), Report> {
        NodeFiles::identity(&self.identity()).map_err(|error| explain(&error))
    }

    /// With autolock, the node's key can only be decrypted with the manager's keys.
    pub fn files(&self, keys: Option<&OpenManagerKeys>) -> Result<NodeFiles, Report> {
        let files = match keys {
            Some(keys) => keys.load_node(),
            None => NodeFiles::load(&self.identity(), None),
        };
        files.map_err(|error| explain(&error))
    }

    /// Saves the certificate, key and roots of this node. With autolock, the manager's keys encrypt the node's own key.
    pub fn save_files(&self, files: &NodeFiles, keys: Option<&OpenManagerKeys>) -> Result<(), Report> {
        let saved = match keys {
            Some(keys) => keys.save_node(files),
            None => files.save(&self.identity(), &KeyStorage::Clear),
        };
        saved.map_err(|error| explain(&error))
    }

    pub fn store(&self) -> PathBuf {
        self.dir.join(STORE)
    }

    pub fn hooks(&self) -> PathBuf {
        self.dir.join(hooks::FOLDER)
    }

    pub fn keyring(&self) -> PathBuf {
        self.store().join(KEYRING)
    }

    /// Whether there are files of a manager, complete or not.
    pub fn has_store(&self) -> io::Result<bool> {
        match fs::read_dir(self.store()) {
            Ok(mut entries) => Ok(entries.next().is_some()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Returns the key to join with: that of an earlier attempt, or a new one, which is durable on return.
    pub fn joining_key(&self, random: &dyn Random) -> Result<KeyRequest, Report> {
        let identity = self.identity();
        let staged = NodeFiles::staged_key(&identity).map_err(|error| explain(&error))?;
        if let Some(key) = staged {
            return KeyRequest::with_key(key).map_err(|error| {
                explain_with("the key from an earlier join attempt cannot be used", &error)
                    .hint(format!("delete the files in {}; this machine then joins as a new node", identity.display()))
            });
        }
        let asked = KeyRequest::generate(random);
        NodeFiles::stage_key(&identity, &asked.key).map_err(|error| explain(&error))?;
        Ok(asked)
    }

    /// Deletes all files of a manager, its keys first. Durable on return.
    pub fn wipe_store(&self) -> io::Result<()> {
        shred(&self.keyring())?;
        shred(&self.store())?;
        make(&self.store())
    }

    pub fn wipe_keys(&self) -> io::Result<()> {
        self.wipe_store()?;
        shred(&self.identity())?;
        make(&self.identity())
    }

    /// Deletes all files of a node. The manifest is deleted last, so that the next start can finish an interrupted
    /// deletion.
    pub fn wipe(&self) -> io::Result<()> {
        self.wipe_keys()?;
        delete_file(&self.dir.join(ENGINE))?;
        Manifest::remove(&self.dir)
    }

    /// Refuses a directory with data of a node but without a manifest: it was copied, or its manifest was lost. A new
    /// node would overwrite the data.
    pub fn check_empty(&self) -> Result<(), Report> {
        let has_certificate = NodeFiles::exist(&self.identity());
        let has_store = self.has_store().map_err(|error| cannot_use(&self.dir, &error))?;
        if !has_certificate && !has_store {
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

fn make(folder: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(folder) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

/// Refuses a directory that has no manifest, but files that no node would create.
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
    // The last one is a temporary file that was to replace the manifest.
    let replacement = format!("{MANIFEST}.new");
    let known = [LOCK, ENGINE, IDENTITY, STORE, hooks::FOLDER, LOST_AND_FOUND, &replacement];
    match dir_lock::unknown_file(dir, &known).map_err(|error| cannot_use(dir, &error))? {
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
    let found = fs::metadata(dir).map_err(|error| cannot_use(dir, &error))?;
    let (text, hint) = if found.uid() != rustix::process::geteuid().as_raw() {
        (
            "it belongs to another user",
            "run the daemon as that user, or choose another directory with --state-dir".to_owned(),
        )
    } else if found.permissions().mode() & 0o077 != 0 {
        ("other users can access it", format!("run `chmod 700 {}`, then start the daemon again", dir.display()))
    } else {
        return Ok(());
    };
    Err(Report::new(Exit::Permission, format!("cannot use {}: {text}", dir.display())).hint(hint))
}

fn busy(dir: &Path, pid: u32) -> Report {
    let process = if pid == 0 { "another process".to_owned() } else { format!("process {pid}") };
    Report::new(Exit::Conflict, format!("a daemon is already running in {} ({process})", dir.display()))
        .hint("stop it first, or choose another directory with --state-dir")
}

pub fn cannot_use(dir: &Path, error: &io::Error) -> Report {
    dir_lock::cannot_use(dir, error, "--state-dir")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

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
        let home = opened(scratch.path());
        assert_eq!(fs::metadata(home.dir()).unwrap().permissions().mode() & 0o777, 0o700);
        let report = StateDir::open(home.dir()).err().unwrap();
        assert!(report.message.contains(&std::process::id().to_string()), "{}", report.message);
        let dir = home.dir().to_owned();
        drop(home);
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
        let home = opened(scratch.path());
        let key = || home.joining_key(&wardroom_keys::OsRandom).unwrap().key_fingerprint;
        let first = key();
        assert_eq!(first, key(), "a repeated attempt is for the same node");
        home.wipe_keys().unwrap();
        assert_ne!(first, key());
    }

    #[test]
    fn a_wiped_directory_is_empty_and_can_be_used_again() {
        let scratch = tempfile::tempdir().unwrap();
        let home = opened(scratch.path());
        fs::write(home.keyring(), "keys").unwrap();
        assert!(home.check_empty().is_err(), "a store without a manifest");
        Manifest::new(Phase::Member, "c1".into(), "n1".into(), NodeRole::Worker).write(home.dir()).unwrap();
        home.joining_key(&SeededRandom::new(1)).unwrap();
        home.wipe().unwrap();
        assert!(home.check_empty().is_ok());
        assert_eq!(Manifest::read(home.dir()).unwrap(), None);
        assert_eq!(fs::read_dir(home.identity()).unwrap().count(), 0);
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
        let folder = dir.path().join("raft");
        let outside = dir.path().join("outside");
        fs::create_dir_all(folder.join("deep")).unwrap();
        fs::write(folder.join("deep/segment"), vec![7; 100_000]).unwrap();
        fs::write(&outside, "stays").unwrap();
        std::os::unix::fs::symlink(&outside, folder.join("link")).unwrap();
        shred(&folder).unwrap();
        shred(&folder).unwrap();
        assert!(!folder.exists());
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
