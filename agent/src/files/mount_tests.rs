//! Tests the worker's own tmpfs, which only root can mount: its options, its size limit and its removal.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

use wardroom_keys::SecretBytes;
use wardroom_workbench::skip::root_or_skip;

use super::*;

fn task() -> TaskId {
    TaskId::new("task1")
}

#[test]
fn a_full_file_system_gives_a_clear_error() {
    if !root_or_skip("a_full_file_system_gives_a_clear_error") {
        return;
    }
    let home = tempfile::tempdir().unwrap();
    rustix::mount::mount("small", home.path(), "tmpfs", rustix::mount::MountFlags::NOSUID, c"size=64k,nr_inodes=32")
        .unwrap();
    let files = TmpfsFiles::new(root_at(&home.path().join("node1")).unwrap());
    let target = Target::parse("a").unwrap();
    let publish = |bytes: usize| {
        let value = SecretBytes::new(vec![7; bytes]);
        let file = NewFile { target: &target, uid: 0, gid: 0, mode: 0o400, value: &value, unchanged_in: None };
        files.publish(&task(), FileAccess::Task, &[file])
    };
    publish(16 * 1024).unwrap();
    let full = publish(100 * 1024);
    assert!(matches!(full, Err(FilesError::Full)), "{:?}", full.err());
    assert_eq!(fs::read(files.directory(&task()).join("a")).unwrap().len(), 16 * 1024, "the set before is untouched");
    let set = publish(16 * 1024).unwrap();
    let filler = fs::write(home.path().join("filler"), vec![7; 100 * 1024]);
    assert!(filler.is_err(), "not a byte is free");
    files.erase_files(&task(), &set, &[target]).unwrap();
    assert!(!files.directory(&task()).join("a").exists(), "an erasure needs no room");
    files.wipe_and_release().unwrap();
    drop(files);
    rustix::mount::unmount(home.path(), rustix::mount::UnmountFlags::DETACH).unwrap();
}

#[test]
fn root_gets_its_own_mount_and_removes_it_at_the_end() {
    if !root_or_skip("root_gets_its_own_mount_and_removes_it_at_the_end") {
        return;
    }
    let node = format!("test{}", std::process::id());
    let root = choose_root(&node).unwrap();
    let path = root.path().to_owned();
    let files = TmpfsFiles::new(root);
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let line = mounts.lines().find(|line| line.split(' ').nth(1) == path.to_str()).expect("mounted here");
    for option in ["nosuid", "nodev", "noexec", "size=65536k", "nr_inodes="] {
        assert!(line.contains(option), "{line}");
    }
    assert_eq!(line.contains("noswap"), files.root().is_swap_free(), "{line}");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o711);
    // A killed worker leaves its mount behind, and its next start uses it again.
    drop(files);
    drop(choose_root(&node).unwrap());
    assert!(path.exists());
    // If it never starts again, another worker removes the mount, but not one that its worker may be about to lock.
    let other = || TmpfsFiles::new(choose_root(&format!("{node}other")).unwrap()).wipe_and_release().unwrap();
    other();
    assert!(path.exists());
    fs::File::open(&path).unwrap().set_modified(SystemTime::now() - Duration::from_secs(3600)).unwrap();
    other();
    assert!(!path.exists());
    // A worker that ends removes its mount itself.
    TmpfsFiles::new(choose_root(&node).unwrap()).wipe_and_release().unwrap();
    assert!(!path.exists());
}
