//! Tests that the keyring and the node key are always saved as autolock requires, even after an interrupted change.

use std::fs::{self, Permissions};

use wardroom_ca::{Clock as _, Role, Root, SystemClock};
use wardroom_keys::{MasterKey, OsRandom, SeededRandom};
use wardroom_log::RealDisk;
use wardroom_manager::issuer::Issuer;

use super::*;
use crate::initial_state::new_cluster;

struct KeyFixture {
    dir: tempfile::TempDir,
    issuer: Issuer,
}

impl KeyFixture {
    fn new() -> Self {
        let root = Root::create("c1", &SystemClock, &OsRandom).unwrap();
        let master_key = MasterKey::generate(&OsRandom);
        let (cluster, _) = new_cluster(&root, &master_key, "name", SystemClock.now_ms(), &OsRandom);
        let issuer = Issuer::new(root, &cluster);
        let dir = tempfile::tempdir().unwrap();
        Self { dir, issuer }
    }

    fn issue(&self) -> NodeFiles {
        let issued = self.issuer.issue("n1", Role::Manager, SystemClock.now_ms(), &OsRandom);
        issued.unwrap().0
    }

    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(RealDisk::new(self.dir.path()).unwrap())
    }

    /// Creates a manager's keys.
    fn create(&self, autolock: bool) -> OpenManagerKeys {
        let mut keyring = Keyring::create(&OsRandom, "c1", "n1", &MasterKey::generate(&OsRandom), 0);
        keyring.set_autolock(autolock);
        let dir = self.dir.path().to_owned();
        OpenManagerKeys::create(keyring, self.disk(), dir, Arc::new(OsRandom)).unwrap()
    }

    /// Opens the keys as the next start does, with the current unlock key.
    fn reopen(&self, key: &UnlockKey) -> OpenManagerKeys {
        let path = self.dir.path().join(KEYRING);
        let keyring = match load(&path, "c1", "n1").unwrap() {
            StoredKeyring::Decrypted(keyring) => keyring,
            StoredKeyring::Locked(_) => unlock(&path, "c1", "n1", key).unwrap(),
        };
        OpenManagerKeys::open(keyring, self.disk(), self.dir.path().to_owned(), Arc::new(OsRandom))
    }

    fn has(&self, name: &str) -> bool {
        self.dir.path().join(name).exists()
    }
}

/// Asserts that no file in the directory contains these bytes.
fn assert_nowhere(dir: &Path, secret: &[u8]) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let bytes = fs::read(&path).unwrap();
        let contains_secret = bytes.windows(secret.len()).any(|window| window == secret);
        assert!(!contains_secret, "{}", path.display());
    }
}

fn lock(keys: &OpenManagerKeys, key: &UnlockKey) {
    let shared_keyring = keys.keyring();
    let changed = shared_keyring.change(|keyring| {
        keyring.rewrap(&SeededRandom::new(1), key, 2, true);
        true
    });
    assert!(changed.unwrap());
}

#[test]
fn with_autolock_from_the_start_no_key_is_ever_in_clear() {
    let fixture = KeyFixture::new();
    let keys = fixture.create(true);
    let files = fixture.issue();
    keys.save_node_files(&files).unwrap();
    assert!(fixture.has("key.sealed") && !fixture.has("key.der"));
    assert_nowhere(fixture.dir.path(), &files.key.expose()[16..]);
    assert!(!*keys.watch_key_exposure().borrow());
    // A renewal leaves no key in plaintext either.
    let renewed = fixture.issue();
    keys.save_node_files(&renewed).unwrap();
    assert_nowhere(fixture.dir.path(), &renewed.key.expose()[16..]);
    let again = fixture.reopen(&keys.keyring().unlock_key());
    assert!(again.load_node_files().unwrap().key.equals(renewed.key.expose()));
}

#[test]
fn turning_autolock_on_encrypts_the_node_key_and_requests_a_new_one() {
    let fixture = KeyFixture::new();
    let keys = fixture.create(false);
    let files = fixture.issue();
    keys.save_node_files(&files).unwrap();
    assert!(fixture.has("key.der"));
    let key = UnlockKey::generate(&OsRandom);
    lock(&keys, &key);
    let mut exposed = keys.watch_key_exposure();
    assert!(!*exposed.borrow_and_update());
    keys.keyring().save_node_key().unwrap();
    assert!(exposed.has_changed().unwrap() && *exposed.borrow_and_update());
    assert_nowhere(fixture.dir.path(), &files.key.expose()[16..]);
    // After a crash before the renewal, the next start also requests a new key.
    let again = fixture.reopen(&key);
    again.load_node_files().unwrap();
    assert!(*again.watch_key_exposure().borrow());
    again.save_node_files(&fixture.issue()).unwrap();
    assert!(!*again.watch_key_exposure().borrow());
    // Turn autolock off again.
    again
        .keyring()
        .change(|keyring| {
            keyring.set_autolock(false);
            true
        })
        .unwrap();
    again.keyring().save_node_key().unwrap();
    assert!(fixture.has("key.der") && !fixture.has("key.sealed"));
}

#[test]
fn a_start_finishes_an_interrupted_change_of_autolock() {
    // The keyring is locked, but the node's key is in plaintext.
    let fixture = KeyFixture::new();
    let keys = fixture.create(false);
    let files = fixture.issue();
    keys.save_node_files(&files).unwrap();
    let key = UnlockKey::generate(&OsRandom);
    lock(&keys, &key);
    drop(keys);
    let keys = fixture.reopen(&key);
    assert!(keys.load_node_files().unwrap().key.equals(files.key.expose()));
    assert_nowhere(fixture.dir.path(), &files.key.expose()[16..]);
    assert!(*keys.watch_key_exposure().borrow());
    // The keyring is open, but the node's key is encrypted.
    keys.keyring()
        .change(|keyring| {
            keyring.set_autolock(false);
            true
        })
        .unwrap();
    drop(keys);
    let keys = fixture.reopen(&key);
    keys.load_node_files().unwrap();
    assert!(fixture.has("key.der") && !fixture.has("key.sealed"));
}

/// The temporary file beside a keyring is about to replace it. If another task deleted that file, the manager would
/// lose its keyring.
#[test]
fn reading_the_nodes_files_does_not_delete_a_temporary_keyring() {
    let fixture = KeyFixture::new();
    let keys = fixture.create(true);
    let files = fixture.issue();
    keys.save_node_files(&files).unwrap();
    let temporary = fixture.dir.path().join("keyring.tmp");
    fs::write(&temporary, "the next keyring").unwrap();
    assert!(keys.load_node_files().unwrap().key.equals(files.key.expose()));
    assert_eq!(fs::read(&temporary).unwrap(), b"the next keyring");
    // At a start no other task writes the keyring, so a temporary file left by a crash is deleted.
    let again = fixture.reopen(&keys.keyring().unlock_key());
    assert!(!temporary.exists());
    assert!(again.load_node_files().unwrap().key.equals(files.key.expose()));
}

#[test]
fn a_node_key_that_does_not_match_the_keyring_is_reported() {
    let fixture = KeyFixture::new();
    let keys = fixture.create(true);
    keys.save_node_files(&fixture.issue()).unwrap();
    let shared_keyring = keys.keyring();
    for order in 1..=2 {
        let turn = |keyring: &mut Keyring| {
            keyring.begin_dek_rotation(&OsRandom, order, 0) && keyring.finish_dek_rotation(&OsRandom)
        };
        assert!(shared_keyring.change(turn).unwrap());
    }
    let again = fixture.reopen(&shared_keyring.unlock_key());
    let text = error_chain(&again.load_node_files().err().unwrap());
    assert!(text.contains("restore both files from the same backup"), "{text}");
}

fn saved(dir: &Path, autolock: bool) -> PathBuf {
    let path = dir.join("keyring");
    let random = SeededRandom::new(1);
    let mut keyring = Keyring::create(&random, "c1", "n1", &MasterKey::generate(&random), 0);
    keyring.set_autolock(autolock);
    durable_file::replace(&path, keyring.encode().expose(), 0o600).unwrap();
    path
}

#[test]
fn a_keyring_that_others_can_read_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = saved(dir.path(), false);
    assert!(matches!(load(&path, "c1", "n1"), Ok(StoredKeyring::Decrypted(_))));
    for mode in [0o640, 0o604, 0o620] {
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        let report = load(&path, "c1", "n1").err().unwrap();
        assert!(report.hint.unwrap().contains("chmod 600"), "{mode:o}");
    }
}

#[test]
fn half_a_keyring_counts_as_missing_but_not_if_there_is_a_log() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("manager/keyring");
    assert!(was_never_created(&path).unwrap());
    fs::create_dir(dir.path().join("manager")).unwrap();
    fs::write(dir.path().join("manager/keyring.tmp"), "hal").unwrap();
    assert!(was_never_created(&path).unwrap());
    fs::write(dir.path().join("manager/wal-1"), "log").unwrap();
    assert!(!was_never_created(&path).unwrap());
    fs::remove_file(dir.path().join("manager/wal-1")).unwrap();
    fs::write(&path, "keys").unwrap();
    assert!(!was_never_created(&path).unwrap());
}

#[test]
fn a_locked_keyring_is_recognized_and_that_of_another_node_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = saved(dir.path(), true);
    assert!(matches!(load(&path, "c1", "n1"), Ok(StoredKeyring::Locked(_))));
    let report = load(&path, "c1", "n2").err().unwrap();
    assert!(report.message.contains("belongs to node n1"), "{}", report.message);
}
