//! Tests that a node's files can always be loaded, even if saving them was interrupted.

#![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::clock::ManualClock;
use crate::files::node_key::CLEAR;
use crate::identity::Role;
use crate::root::tests::{NOW_MS, issue, next_root, root};
use crate::tls::NodeTls;

/// The files of node n1 with its certificate of that number.
pub(crate) fn files(number: i64) -> NodeFiles {
    let root = root("c1");
    let issued = issue(&root, "n1", Role::Manager, number * 1000);
    NodeFiles { root_pem: root.certificate_pem().into(), certificate_pem: issued.certificate_pem, key: issued.key }
}

fn check(folder: &Path, number: i64) {
    let loaded = NodeFiles::load(folder, None).unwrap();
    let expected = files(number);
    assert_eq!(loaded.certificate_pem, expected.certificate_pem);
    assert!(loaded.key.equals(expected.key.expose()));
}

#[test]
fn files_are_loaded_as_saved_and_have_the_right_permissions() {
    let folder = tempfile::tempdir().unwrap();
    assert!(!NodeFiles::exist(folder.path()));
    files(1).save(folder.path(), &KeyStorage::Clear).unwrap();
    assert!(NodeFiles::exist(folder.path()));
    check(folder.path(), 1);
    let mode = |name| fs::metadata(folder.path().join(name)).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(ROOT), mode(CERTIFICATE), mode(CLEAR)), (0o644, 0o644, 0o600));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 3, "no temporary file is left");
}

#[test]
fn a_crash_at_any_step_leaves_a_matching_pair() {
    let folder = tempfile::tempdir().unwrap();
    files(1).save(folder.path(), &KeyStorage::Clear).unwrap();
    NodeFiles::stage_key(folder.path(), &files(2).key).unwrap();
    check(folder.path(), 1);
    place_text(folder.path(), ROOT, &files(2).root_pem).unwrap();
    place_text(folder.path(), CERTIFICATE, &files(2).certificate_pem).unwrap();
    check(folder.path(), 2);
    assert!(!folder.path().join("key.der.new").exists(), "loading finished the save");
    files(3).save(folder.path(), &KeyStorage::Clear).unwrap();
    check(folder.path(), 3);
}

#[test]
fn a_key_of_another_certificate_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    files(1).save(folder.path(), &KeyStorage::Clear).unwrap();
    durable_file::write_new(&folder.path().join(CLEAR), files(2).key.expose(), 0o600).unwrap();
    assert!(matches!(NodeFiles::load(folder.path(), None), Err(FilesError::Mismatch { .. })));
}

#[test]
fn a_key_that_others_can_read_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    files(1).save(folder.path(), &KeyStorage::Clear).unwrap();
    fs::set_permissions(folder.path().join(CLEAR), fs::Permissions::from_mode(0o640)).unwrap();
    assert!(matches!(NodeFiles::load(folder.path(), None), Err(FilesError::Exposed { .. })));
}

#[test]
fn the_error_names_a_missing_file() {
    let folder = tempfile::tempdir().unwrap();
    let error = NodeFiles::load(folder.path(), None).err().unwrap().to_string();
    assert!(error.contains("root.pem"), "{error}");
}

#[test]
fn a_node_can_use_saved_roots_and_intermediates() {
    let folder = tempfile::tempdir().unwrap();
    let old = root("c1");
    let new = next_root("c1", 1);
    let issued = issue(&new, "n1", Role::Manager, 0);
    let files = NodeFiles {
        root_pem: [new.certificate_pem(), old.certificate_pem()].concat(),
        certificate_pem: issued.certificate_pem + &old.cross_sign(&new).unwrap(),
        key: issued.key,
    };
    files.save(folder.path(), &KeyStorage::Clear).unwrap();
    let loaded = NodeFiles::load(folder.path(), None).unwrap();
    assert_eq!((&loaded.root_pem, &loaded.certificate_pem), (&files.root_pem, &files.certificate_pem));
    let node = |files: &NodeFiles| {
        let clock = std::sync::Arc::new(ManualClock::new(NOW_MS));
        NodeTls::new(&files.root_pem, &files.certificate_pem, &files.key, clock).unwrap()
    };
    assert_eq!(node(&loaded).roots_pem(), files.root_pem);
    NodeFiles::save_roots(folder.path(), new.certificate_pem()).unwrap();
    let later = NodeFiles::load(folder.path(), None).unwrap();
    assert_eq!(later.certificate_pem, files.certificate_pem);
    assert_eq!(node(&later).roots_pem(), new.certificate_pem());
}

#[test]
fn a_staged_key_is_kept_until_its_certificate_is_saved() {
    let folder = tempfile::tempdir().unwrap();
    assert!(NodeFiles::staged_key(folder.path()).unwrap().is_none());
    NodeFiles::stage_key(folder.path(), &files(1).key).unwrap();
    let staged = NodeFiles::staged_key(folder.path()).unwrap().unwrap();
    assert!(staged.equals(files(1).key.expose()));
    assert!(!NodeFiles::exist(folder.path()), "a key without a certificate is not a node");
    files(1).save(folder.path(), &KeyStorage::Clear).unwrap();
    assert!(NodeFiles::staged_key(folder.path()).unwrap().is_none());
    // An existing node keeps its files until the new certificate is saved.
    NodeFiles::stage_key(folder.path(), &files(2).key).unwrap();
    check(folder.path(), 1);
    assert!(NodeFiles::staged_key(folder.path()).unwrap().is_some());
    let waiting = folder.path().join("key.der.new");
    fs::set_permissions(waiting, fs::Permissions::from_mode(0o644)).unwrap();
    assert!(matches!(NodeFiles::staged_key(folder.path()), Err(FilesError::Exposed { .. })));
}
