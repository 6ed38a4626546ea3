//! Tests that a node's files can always be loaded, even if saving them was interrupted.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::clock::ManualClock;
use crate::files::node_key::CLEAR_KEY_FILE;
use crate::identity::Role;
use crate::root::tests::{NOW_MS, issue, next_root, root};
use crate::tls::NodeTls;

/// The files of node n1 with its certificate of that number.
pub(crate) fn files(number: i64) -> NodeFiles {
    let root = root("c1");
    let issued = issue(&root, "n1", Role::Manager, number * 1000);
    NodeFiles { root_pem: root.certificate_pem().into(), certificate_pem: issued.certificate_pem, key: issued.key }
}

fn check(dir: &Path, number: i64) {
    let loaded = NodeFiles::load(dir, None).unwrap();
    let expected = files(number);
    assert_eq!(loaded.certificate_pem, expected.certificate_pem);
    assert!(loaded.key.equals(expected.key.expose()));
}

#[test]
fn files_are_loaded_as_saved_and_have_the_right_permissions() {
    let dir = tempfile::tempdir().unwrap();
    assert!(!NodeFiles::exist(dir.path()));
    files(1).save(dir.path(), &KeyStorage::Clear).unwrap();
    assert!(NodeFiles::exist(dir.path()));
    check(dir.path(), 1);
    let mode = |name| fs::metadata(dir.path().join(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(ROOT), mode(CERTIFICATE), mode(CLEAR_KEY_FILE)), (0o644, 0o644, 0o600));
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3, "no temporary file is left");
}

#[test]
fn a_crash_at_any_step_leaves_a_matching_pair() {
    let dir = tempfile::tempdir().unwrap();
    files(1).save(dir.path(), &KeyStorage::Clear).unwrap();
    NodeFiles::stage_key(dir.path(), &files(2).key).unwrap();
    check(dir.path(), 1);
    write_public_file(dir.path(), ROOT, &files(2).root_pem).unwrap();
    write_public_file(dir.path(), CERTIFICATE, &files(2).certificate_pem).unwrap();
    check(dir.path(), 2);
    assert!(!dir.path().join("key.der.new").exists(), "loading finished the save");
    files(3).save(dir.path(), &KeyStorage::Clear).unwrap();
    check(dir.path(), 3);
}

#[test]
fn a_key_of_another_certificate_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    files(1).save(dir.path(), &KeyStorage::Clear).unwrap();
    durable_file::write_new(&dir.path().join(CLEAR_KEY_FILE), files(2).key.expose(), 0o600).unwrap();
    assert!(matches!(NodeFiles::load(dir.path(), None), Err(FilesError::Mismatch { .. })));
}

#[test]
fn a_key_that_others_can_read_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    files(1).save(dir.path(), &KeyStorage::Clear).unwrap();
    fs::set_permissions(dir.path().join(CLEAR_KEY_FILE), fs::Permissions::from_mode(0o640)).unwrap();
    assert!(matches!(NodeFiles::load(dir.path(), None), Err(FilesError::Exposed { .. })));
}

#[test]
fn the_error_names_a_missing_file() {
    let dir = tempfile::tempdir().unwrap();
    let error = NodeFiles::load(dir.path(), None).err().unwrap().to_string();
    assert!(error.contains("root.pem"), "{error}");
}

#[test]
fn a_node_can_use_saved_roots_and_intermediates() {
    let dir = tempfile::tempdir().unwrap();
    let old = root("c1");
    let new = next_root("c1", 1);
    let issued = issue(&new, "n1", Role::Manager, 0);
    let files = NodeFiles {
        root_pem: [new.certificate_pem(), old.certificate_pem()].concat(),
        certificate_pem: issued.certificate_pem + &old.cross_sign(&new).unwrap(),
        key: issued.key,
    };
    files.save(dir.path(), &KeyStorage::Clear).unwrap();
    let loaded = NodeFiles::load(dir.path(), None).unwrap();
    assert_eq!((&loaded.root_pem, &loaded.certificate_pem), (&files.root_pem, &files.certificate_pem));
    let node = |files: &NodeFiles| {
        let clock = std::sync::Arc::new(ManualClock::new(NOW_MS));
        NodeTls::new(&files.root_pem, &files.certificate_pem, &files.key, clock).unwrap()
    };
    assert_eq!(node(&loaded).roots_pem(), files.root_pem);
    NodeFiles::save_roots(dir.path(), new.certificate_pem()).unwrap();
    let later = NodeFiles::load(dir.path(), None).unwrap();
    assert_eq!(later.certificate_pem, files.certificate_pem);
    assert_eq!(node(&later).roots_pem(), new.certificate_pem());
}

#[test]
fn a_staged_key_is_kept_until_its_certificate_is_saved() {
    let dir = tempfile::tempdir().unwrap();
    assert!(NodeFiles::staged_key(dir.path()).unwrap().is_none());
    NodeFiles::stage_key(dir.path(), &files(1).key).unwrap();
    let staged = NodeFiles::staged_key(dir.path()).unwrap().unwrap();
    assert!(staged.equals(files(1).key.expose()));
    assert!(!NodeFiles::exist(dir.path()), "a key without a certificate is not a node");
    files(1).save(dir.path(), &KeyStorage::Clear).unwrap();
    assert!(NodeFiles::staged_key(dir.path()).unwrap().is_none());
    // An existing node keeps its files until the new certificate is saved.
    NodeFiles::stage_key(dir.path(), &files(2).key).unwrap();
    check(dir.path(), 1);
    assert!(NodeFiles::staged_key(dir.path()).unwrap().is_some());
    let staged_path = dir.path().join("key.der.new");
    fs::set_permissions(staged_path, fs::Permissions::from_mode(0o644)).unwrap();
    assert!(matches!(NodeFiles::staged_key(dir.path()), Err(FilesError::Exposed { .. })));
}
