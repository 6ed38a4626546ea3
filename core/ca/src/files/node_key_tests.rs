//! Tests that a node's key changes its form without being lost, and without leaving a copy in clear.

use std::sync::{Arc, Mutex};

use wardroom_keys::{Keyring, MasterKey, MemKeyStore, SeededRandom, failpoint};

use super::*;
use crate::files::node_files::tests::files;
use crate::identity::Role;

/// A manager's keyring during a DEK rotation, with DEKs 1 and 2.
fn keyring() -> Keyring {
    let random = SeededRandom::new(1);
    let mut keyring = Keyring::create(&random, "c1", "n1", &MasterKey::generate(&random), 0);
    keyring.set_autolock(true);
    assert!(keyring.begin_dek_rotation(&random, 1, 0));
    keyring
}

fn shared(keyring: Keyring) -> SharedKeyring {
    SharedKeyring::new(keyring, Arc::new(MemKeyStore::default()))
}

/// Calls `work` with a key form that is encrypted under the DEK of that epoch.
fn encrypted<T>(epoch: u32, work: impl FnOnce(&KeyStorage<'_>) -> T) -> T {
    let dek = keyring().dek_for_epoch(epoch).unwrap();
    work(&KeyStorage::Encrypted(KeyEncryption { dek: &dek, cluster: "c1", node: "n1", random: &SeededRandom::new(9) }))
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Checks that no file of the directory contains one of these keys in clear, or its seed.
fn assert_hidden(dir: &Path, numbers: &[i64]) {
    for name in names(dir) {
        let bytes = fs::read(dir.join(&name)).unwrap();
        for number in numbers {
            let key = files(*number).key;
            let seed = &key.expose()[16..];
            assert!(!bytes.windows(seed.len()).any(|window| window == seed), "{name}");
        }
    }
}

/// The number of the saved certificate, after checking that its key can be loaded.
fn loaded(dir: &Path) -> i64 {
    let loaded = NodeFiles::load(dir, Some(&shared(keyring()))).unwrap();
    let number = (1..9).find(|number| files(*number).certificate_pem == loaded.certificate_pem);
    let number = number.unwrap();
    assert!(loaded.key.equals(files(number).key.expose()));
    number
}

#[test]
fn a_encrypted_key_can_only_be_loaded_with_its_keyring() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    encrypted(1, |storage| files(1).save(dir, storage)).unwrap();
    assert_eq!(names(dir), ["cert.pem", ENCRYPTED_KEY_FILE, "root.pem"]);
    assert_hidden(dir, &[1]);
    assert_eq!(loaded(dir), 1);
    let error = NodeFiles::load(dir, None).err().unwrap();
    assert!(matches!(error, FilesError::Encrypted { .. }), "{error}");
    let (identity, _) = NodeFiles::identity(dir).unwrap();
    assert_eq!((identity.node_id.as_str(), identity.role), ("n1", Role::Manager));
    let stranger = Keyring::create(&SeededRandom::new(5), "c1", "n1", &MasterKey::generate(&SeededRandom::new(5)), 0);
    let error = NodeFiles::load(dir, Some(&shared(stranger))).err().unwrap();
    assert!(matches!(error, FilesError::Decrypt { .. }), "{error}");
}

#[test]
fn key_and_keyring_can_be_saved_separately_during_a_rotation() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    encrypted(1, |storage| files(1).save(dir, storage)).unwrap();
    encrypted(2, |storage| NodeFiles::store_key(dir, &files(1).key, storage)).unwrap();
    assert_eq!(node_key_epoch(&fs::read(dir.join(ENCRYPTED_KEY_FILE)).unwrap()), Some(2));
    assert_eq!(loaded(dir), 1);
    let mut finished = keyring();
    assert!(finished.finish_dek_rotation(&SeededRandom::new(3)));
    assert!(NodeFiles::load(dir, Some(&shared(finished))).is_ok());
    assert_eq!(names(dir), ["cert.pem", ENCRYPTED_KEY_FILE, "root.pem"]);
}

#[test]
fn a_key_once_stored_in_clear_is_noted_until_it_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    files(1).save(dir, &KeyStorage::Clear).unwrap();
    assert!(!NodeFiles::was_exposed(dir).unwrap());
    fs::hard_link(dir.join(CLEAR_KEY_FILE), dir.join("copy")).unwrap();
    encrypted(1, |storage| NodeFiles::store_key(dir, &files(1).key, storage)).unwrap();
    assert!(NodeFiles::was_exposed(dir).unwrap());
    assert_hidden(dir, &[1]); // the hard link shows that the removed file was overwritten too
    encrypted(2, |storage| NodeFiles::store_key(dir, &files(1).key, storage)).unwrap();
    assert!(NodeFiles::was_exposed(dir).unwrap(), "sealing it again changes nothing");
    encrypted(2, |storage| files(2).save(dir, storage)).unwrap();
    assert!(!NodeFiles::was_exposed(dir).unwrap());
    assert_eq!(loaded(dir), 2);
    assert!(!dir.join(EXPOSURE_MARKER_FILE).exists(), "the note is removed with the key");
}

#[test]
fn a_encrypted_key_can_be_stored_in_clear_again() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    encrypted(1, |storage| files(1).save(dir, storage)).unwrap();
    NodeFiles::store_key(dir, &files(1).key, &KeyStorage::Clear).unwrap();
    assert_eq!(names(dir), ["cert.pem", CLEAR_KEY_FILE, "root.pem"]);
    assert!(NodeFiles::load(dir, None).is_ok());
    assert!(!NodeFiles::was_exposed(dir).unwrap());
}

#[test]
fn a_staged_key_is_encrypted_and_noted_when_its_certificate_is_saved() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    NodeFiles::stage_key(dir, &files(1).key).unwrap();
    encrypted(1, |storage| files(1).save(dir, storage)).unwrap();
    assert_hidden(dir, &[1]);
    assert!(NodeFiles::was_exposed(dir).unwrap());
}

#[test]
fn an_incomplete_staged_key_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    encrypted(1, |storage| files(1).save(dir, storage)).unwrap();
    for half in [&b""[..], b"WRDNODEK", b"WRDNODEK\x01\x00\x01\x00\x00\x00half"] {
        write_new(&staged_path(dir, ENCRYPTED_KEY_FILE), half, 0o600).unwrap();
        assert_eq!(loaded(dir), 1);
    }
}

/// Copies of the directory after each step of `work`, and at the end.
fn crashes(dir: &Path, work: impl FnOnce()) -> Vec<tempfile::TempDir> {
    let copies = Arc::new(Mutex::new(Vec::new()));
    let me = std::thread::current().id();
    let from = dir.to_owned();
    let into = Arc::clone(&copies);
    let copy = move || {
        if std::thread::current().id() == me {
            let to = tempfile::tempdir().unwrap();
            for name in names(&from) {
                fs::copy(from.join(&name), to.path().join(&name)).unwrap();
            }
            into.lock().unwrap().push(to);
        }
    };
    let armed = ["node-key.written", "node-key.renamed"].map(|point| failpoint::arm(point, copy.clone()));
    work();
    drop(armed);
    copy();
    std::mem::take(&mut *copies.lock().unwrap())
}

#[test]
fn a_crash_at_any_step_leaves_a_matching_key_and_can_be_repaired() {
    for what in ["locked", "unlocked", "renewed", "resealed"] {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        match what {
            "locked" => files(1).save(dir, &KeyStorage::Clear).unwrap(),
            _ => encrypted(1, |storage| files(1).save(dir, storage)).unwrap(),
        }
        let copies = crashes(dir, || match what {
            "locked" => encrypted(2, |storage| NodeFiles::store_key(dir, &files(1).key, storage)).unwrap(),
            "unlocked" => NodeFiles::store_key(dir, &files(1).key, &KeyStorage::Clear).unwrap(),
            "renewed" => encrypted(1, |storage| files(2).save(dir, storage)).unwrap(),
            _ => encrypted(2, |storage| NodeFiles::store_key(dir, &files(1).key, storage)).unwrap(),
        });
        assert_eq!(copies.len(), 3, "{what}");
        for (step, copy) in copies.iter().enumerate() {
            let copy = copy.path();
            let number = loaded(copy);
            assert!(number == 1 || what == "renewed", "{what} {step}");
            if what == "renewed" || what == "resealed" {
                assert_hidden(copy, &[1, 2]);
            }
            // The next start finishes the change.
            let key = files(number).key;
            encrypted(2, |storage| NodeFiles::store_key(copy, &key, storage)).unwrap();
            assert_eq!(loaded(copy), number, "{what} {step}");
            assert_hidden(copy, &[1, 2]);
            let exposed = what == "locked" || what == "unlocked"; // the key was in clear on the disk
            assert_eq!(NodeFiles::was_exposed(copy).unwrap(), exposed, "{what} {step}");
            NodeFiles::store_key(copy, &key, &KeyStorage::Clear).unwrap();
            assert!(NodeFiles::load(copy, None).unwrap().key.equals(key.expose()), "{what} {step}");
        }
    }
}
