//! Tests file sets on a real tmpfs: unchanged files keep their inode and their times.

use std::fs;
use std::os::unix::fs::MetadataExt;

use super::fixture::{file, test_worker, value, version_id, wanted};
use super::*;
use crate::assignments::Desired;
use crate::files::{FileAccess, TmpfsFiles, root_at};
use crate::ids::TaskId;

#[tokio::test(start_paused = true)]
async fn a_rotation_does_not_touch_the_other_files() {
    let home = tempfile::tempdir_in("/dev/shm").unwrap();
    let files = Arc::new(TmpfsFiles::new(root_at(&home.path().join("n1")).unwrap()));
    let test = test_worker();
    let shared = Shared { files: files.clone(), ..test.shared.clone() };
    for version in 1..=9 {
        shared.values.insert(version_id(version), test.value(version));
    }
    let mut sets = file_sets::FileSets::new(&wanted(Desired::Running, Vec::new()), Arc::default(), &shared);
    let directory = files.directory(&TaskId::new("t1"));
    let identity = |target: &str| {
        let seen = fs::metadata(directory.join(target)).unwrap();
        (seen.ino(), (seen.mtime(), seen.mtime_nsec()), (seen.ctime(), seen.ctime_nsec()))
    };
    let held = |sets: &file_sets::FileSets| -> Vec<u32> {
        let mut versions: Vec<u32> = sets.existing_files().iter().map(|file| file.version).collect();
        versions.sort_unstable();
        versions
    };
    sets.publish(FileAccess::Task, &[file("tls/a", 1), file("b", 2)], &shared).unwrap();
    let a = identity("tls/a");
    let b = identity("b");
    for version in 3..=6 {
        let digests = sets.publish(FileAccess::Task, &[file("tls/a", 1), file("b", version)], &shared);
        assert_eq!(digests.unwrap().len(), 2, "both are read back and proven");
        assert_eq!(identity("tls/a"), a, "not written, not linked, not moved");
        tokio::time::advance(shared.timings.swap_grace).await;
        assert!(sets.erase_due().error.is_none());
        assert_eq!(held(&sets), [1, version]);
    }
    assert_ne!(identity("b"), b);
    assert_eq!(fs::read(directory.join("tls/a")).unwrap(), value(1));
    assert_eq!(fs::read(directory.join("b")).unwrap(), value(6));
    // The directory of the first set contains only the unchanged file.
    let first = fs::read_dir(directory.join("..set-1")).unwrap();
    let names: Vec<_> = first.map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(names, ["tls"]);

    // The file is removed while no new set can be published: its bytes and the link to it are erased.
    let file_sets::Erasure { erased_files, error } = sets.erase_unassigned(&[file("b", 6)]);
    assert!(error.is_none() && erased_files == [file("tls/a", 1)], "{erased_files:?}");
    assert!(!directory.join("tls").exists());
    sets.publish(FileAccess::Task, &[file("tls/a", 7), file("b", 6)], &shared).unwrap();
    assert_ne!(identity("tls/a").0, a.0, "another version is another inode");
    assert_eq!(sets.erase_all().unwrap().len(), 2);
    assert!(!directory.exists());
}

#[tokio::test(start_paused = true)]
async fn a_link_that_could_not_be_erased_is_tried_again() {
    let test = test_worker();
    for version in 1..=3 {
        test.shared.values.insert(version_id(version), test.value(version));
    }
    let mut sets = file_sets::FileSets::new(&wanted(Desired::Running, Vec::new()), Arc::default(), &test.shared);
    for version in [2, 3] {
        sets.publish(FileAccess::Task, &[file("a", 1), file("b", version)], &test.shared).unwrap();
    }
    test.files.fail_erase(1);
    assert!(sets.erase_unassigned(&[file("b", 3)]).error.is_some());
    assert!(!test.files.contains(&value(1)), "the bytes do not wait for the link");
    tokio::time::advance(test.shared.timings.erase_retry).await;
    assert!(sets.erase_due().erased_files.contains(&file("a", 1)));
    assert_eq!(test.files.targets(&TaskId::new("t1")), ["b"]);
}
