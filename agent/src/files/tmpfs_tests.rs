//! Tests that files on tmpfs change in one step, stay below their directory, and are erased completely.

use std::ffi::OsStr;
use std::fs;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;
use std::sync::atomic::AtomicBool;

use tempfile::TempDir;

use super::super::root_at;
use super::*;

const TASK: &str = "task1";

struct Fixture {
    files: TmpfsFiles,
    home: TempDir,
}

fn fixture() -> Fixture {
    let home = tempfile::tempdir_in("/dev/shm").unwrap();
    let files = TmpfsFiles::new(root_at(&home.path().join("node1")).unwrap());
    Fixture { files, home }
}

impl Fixture {
    fn publish(&self, content: &[(&str, &str)]) -> Result<SetName, FilesError> {
        self.publish_with(content, 0o444)
    }

    fn publish_with(&self, content: &[(&str, &str)], mode: u32) -> Result<SetName, FilesError> {
        let owned: Vec<(Target, SecretBytes)> = content
            .iter()
            .map(|(target, value)| (Target::parse(target).unwrap(), SecretBytes::new(value.as_bytes().to_vec())))
            .collect();
        let new: Vec<NewFile<'_>> = owned
            .iter()
            .map(|(target, value)| NewFile { target, uid: 0, gid: 0, mode, value, unchanged_in: None })
            .collect();
        self.files.publish(&task(), FileAccess::Task, &new)
    }

    fn path(&self, target: &str) -> PathBuf {
        self.files.directory(&task()).join(target)
    }

    fn read(&self, target: &str) -> String {
        fs::read_to_string(self.path(target)).unwrap()
    }

    fn listed(&self) -> Vec<String> {
        names(&self.files.directory(&task()))
    }
}

fn task() -> TaskId {
    TaskId::new(TASK)
}

fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn a_set_is_visible_at_its_targets_including_nested_ones() {
    let fixture = fixture();
    let set = fixture.publish(&[("db_password", "one"), ("tls/pay.pem", "two")]).unwrap();
    assert_eq!(fixture.read("db_password"), "one");
    assert_eq!(fixture.read("tls/pay.pem"), "two");
    assert_eq!(fixture.listed(), ["..data", set.0.as_str(), "db_password", "tls"]);
    assert_eq!(fs::read_link(fixture.path("tls")).unwrap(), Path::new("..data/tls"));
    assert!(fixture.files.file_state(&task(), &Target::parse("tls/pay.pem").unwrap()).is_ok());
}

#[test]
fn modes_are_applied_without_dangerous_bits() {
    let fixture = fixture();
    fixture.publish_with(&[("a", "x")], 0o7440).unwrap();
    let file = fs::metadata(fixture.path("a")).unwrap();
    assert_eq!(file.mode() & 0o7777, 0o440);
    let secrets = fs::metadata(fixture.files.directory(&task())).unwrap();
    assert_eq!(secrets.mode() & 0o7777, 0o755);
    assert_eq!(fs::metadata(fixture.files.directory(&task()).parent().unwrap()).unwrap().mode() & 0o7777, 0o700);
}

#[test]
fn owners_are_applied_only_if_the_worker_is_root() {
    let fixture = fixture();
    let target = Target::parse("a").unwrap();
    let value = SecretBytes::new(b"x".to_vec());
    let file = NewFile { target: &target, uid: 1234, gid: 4321, mode: 0o400, value: &value, unchanged_in: None };
    fixture.files.publish(&task(), FileAccess::Task, &[file]).unwrap();
    let seen = fs::metadata(fixture.path("a")).unwrap();
    if geteuid().is_root() {
        assert_eq!((seen.uid(), seen.gid()), (1234, 4321));
        let nobody = NewFile { uid: u32::MAX, ..file };
        assert!(
            fixture.files.publish(&task(), FileAccess::Task, &[nobody]).is_err(),
            "the id that means `leave it` is nobody's"
        );
    } else {
        assert_eq!(seen.uid(), geteuid().as_raw());
    }
}

#[test]
fn a_new_set_replaces_every_target_and_removes_old_names() {
    let fixture = fixture();
    let first = fixture.publish(&[("a", "a1"), ("b", "b1"), ("tls/c", "c1")]).unwrap();
    let second = fixture.publish(&[("a", "a2"), ("d", "d2")]).unwrap();
    assert_eq!((fixture.read("a"), fixture.read("d")), ("a2".into(), "d2".into()));
    assert_eq!(fixture.listed(), ["..data", first.0.as_str(), second.0.as_str(), "a", "d"]);
    fixture.files.erase_set(&task(), &first).unwrap();
    assert_eq!(fixture.listed(), ["..data", second.0.as_str(), "a", "d"]);
    assert_eq!(fixture.read("a"), "a2");
}

#[test]
fn i7_a_reader_never_sees_files_of_two_sets() {
    let fixture = fixture();
    fixture.publish(&[("left", "0"), ("right", "0")]).unwrap();
    let stop = AtomicBool::new(false);
    let seen = std::thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut generations = std::collections::BTreeSet::new();
            while !stop.load(Ordering::Relaxed) {
                // A careful reader stays with the set it began with, for example by opening `..data` once.
                let set = fs::canonicalize(fixture.path("..data")).unwrap();
                let both = (fs::read_to_string(set.join("left")), fs::read_to_string(set.join("right")));
                let (Ok(left), Ok(right)) = both else { continue };
                assert_eq!(left, right, "two files of one set are of one generation");
                // A reader that opens a file by its name finds a complete value, never a missing or partial one.
                assert!(fixture.read("left").parse::<u32>().is_ok(), "a target is always there and whole");
                generations.insert(left);
            }
            generations.len()
        });
        // Real workers erase a set well after its last reader. Here, two sets later is enough to observe real changes.
        let mut sets = std::collections::VecDeque::new();
        for generation in 1..=400_u32 {
            let text = generation.to_string();
            sets.push_back(fixture.publish(&[("left", &text), ("right", &text)]).unwrap());
            if generation % 50 == 0 {
                std::thread::yield_now();
            }
        }
        stop.store(true, Ordering::Relaxed);
        reader.join().unwrap()
    });
    assert!(seen > 0, "the reader read");
    assert_eq!(fixture.read("right"), "400");
}

#[test]
fn i6_an_open_handle_reads_no_value_after_the_erasure() {
    let fixture = fixture();
    let value = "c4n4ry".repeat(10_000);
    let set = fixture.publish(&[("a", &value), ("tls/b", &value)]).unwrap();
    let mut before = fs::File::open(fixture.path("a")).unwrap();
    let mut nested = fs::File::open(fixture.path("tls/b")).unwrap();
    fixture.files.erase_files(&task(), &set, &[Target::parse("a").unwrap()]).unwrap();
    let rest = |file: &mut fs::File| {
        let mut rest = Vec::new();
        file.seek(SeekFrom::Start(0)).unwrap();
        file.read_to_end(&mut rest).unwrap();
        rest
    };
    assert!(rest(&mut before).iter().all(|&byte| byte == 0), "zeros or nothing");
    assert_eq!(before.metadata().unwrap().nlink(), 0);
    assert_eq!(rest(&mut nested).len(), value.len(), "the other file is not touched");
    fixture.files.erase_task(&task()).unwrap();
    assert!(rest(&mut nested).iter().all(|&byte| byte == 0));
    assert!(!fixture.files.directory(&task()).exists());
    fixture.files.erase_task(&task()).unwrap();
}

#[test]
fn a_file_counts_as_open_until_the_last_process_has_closed_it() {
    let fixture = fixture();
    let set = fixture.publish_with(&[("a", "a1"), ("tls/b", "b1")], 0o400).unwrap();
    let a = Target::parse("a").unwrap();
    let b = Target::parse("tls/b").unwrap();
    if geteuid().is_root() {
        std::os::unix::fs::chown(fixture.path("a"), Some(1234), None).unwrap();
    }
    assert!(!fixture.files.is_open(&task(), &set, &a));
    let handles = [fs::File::open(fixture.path("a")).unwrap(), fs::File::open(fixture.path("a")).unwrap()];
    for handle in handles {
        assert!(fixture.files.is_open(&task(), &set, &a) && !fixture.files.is_open(&task(), &set, &b));
        drop(handle);
    }
    assert!(!fixture.files.is_open(&task(), &set, &a));
    fixture.files.erase_set(&task(), &set).unwrap();
    assert!(!fixture.files.is_open(&task(), &set, &a), "it is gone");
}

#[test]
fn a_file_erased_from_the_visible_set_loses_its_name() {
    let fixture = fixture();
    let content = [("a", "a1"), ("tls/b", "b1"), ("tls/c", "c1")];
    let set = fixture.publish(&content).unwrap();
    let erase = |target: &str| {
        fixture.files.erase_files(&task(), &set, &[Target::parse(target).unwrap()]).unwrap();
    };
    erase("a");
    erase("tls/b");
    assert_eq!(fixture.listed(), ["..data", set.0.as_str(), "tls"]);
    assert_eq!((fixture.read("tls/c"), fixture.path("tls/b").exists()), ("c1".into(), false));
    erase("tls/c");
    assert_eq!(fixture.listed(), ["..data", set.0.as_str()], "an empty directory tells a name too");
    fixture.publish(&content).unwrap();
    assert_eq!(fixture.read("tls/b"), "b1", "and it may come back");
}

#[test]
fn a_hard_link_does_not_save_a_files_bytes() {
    let fixture = fixture();
    let set = fixture.publish(&[("a", "c4n4ry")]).unwrap();
    let kept = fixture.home.path().join("kept");
    fs::hard_link(fixture.files.directory(&task()).join(&set.0).join("a"), &kept).unwrap();
    fixture.files.erase_set(&task(), &set).unwrap();
    assert_eq!(fs::read(&kept).unwrap(), b"");
}

#[test]
fn the_previous_set_stays_if_the_new_one_cannot_be_written() {
    let fixture = fixture();
    let first = fixture.publish(&[("a", "a1")]).unwrap();
    // A directory blocks the name of the temporary link, so the set cannot be published.
    fs::create_dir(fixture.path("..data_tmp")).unwrap();
    assert!(fixture.publish(&[("a", "a2"), ("new", "n2")]).is_err());
    assert_eq!(fixture.read("a"), "a1");
    assert_eq!(fixture.listed(), ["..data", "..data_tmp", first.0.as_str(), "a"], "nothing of the refused set is left");
}

#[test]
fn conflicting_targets_are_refused_and_leave_nothing() {
    let fixture = fixture();
    for files in [[("tls", "x"), ("tls/a", "y")], [("tls/a", "x"), ("tls", "y")], [("a", "x"), ("a", "y")]] {
        assert!(fixture.publish(&files).is_err(), "{files:?}");
        assert_eq!(fs::read_dir(fixture.files.directory(&task())).unwrap().count(), 0);
    }
}

#[test]
fn a_task_id_must_be_a_single_name() {
    let fixture = fixture();
    for id in ["", "..", "../x", "a/b", "a b", &"x".repeat(65)] {
        let outcome = fixture.files.publish(&TaskId::new(id), FileAccess::Task, &[]);
        assert!(matches!(outcome, Err(FilesError::TaskName(_))), "{id:?}");
    }
}

#[test]
fn planted_links_are_not_followed() {
    let fixture = fixture();
    let outside = tempfile::tempdir().unwrap();
    let victim = outside.path().join("victim");
    fs::write(&victim, "keep me").unwrap();
    let root = fixture.files.root().path().to_owned();
    symlink(outside.path(), root.join(TASK)).unwrap();
    assert!(fixture.publish(&[("a", "x")]).is_err(), "a task's directory that is a link is refused");
    // Wiping removes the link, but not its target.
    fixture.files.wipe().unwrap();
    assert_eq!(names(&root), Vec::<String>::new());
    assert_eq!(fs::read_to_string(&victim).unwrap(), "keep me");
    // The same applies inside a task's directory.
    fixture.publish(&[("a", "x")]).unwrap();
    symlink(&victim, fixture.path("planted")).unwrap();
    assert!(
        fixture.files.file_state(&task(), &Target::parse("planted").unwrap()).is_err(),
        "a link out of the directory"
    );
    fixture.files.erase_task(&task()).unwrap();
    assert_eq!(fs::read_to_string(&victim).unwrap(), "keep me");
}

#[test]
fn a_new_start_wipes_the_files_of_the_previous_run() {
    let fixture = fixture();
    fixture.publish_with(&[("a", "c4n4ry"), ("tls/b", "c4n4ry")], 0o400).unwrap();
    let mut before = fs::File::open(fixture.path("a")).unwrap();
    let root = fixture.files.root().path().to_owned();
    let Fixture { files, home } = fixture;
    drop(files);
    let again = TmpfsFiles::new(root_at(&home.path().join("node1")).unwrap());
    again.wipe().unwrap();
    assert_eq!(names(&root), Vec::<String>::new());
    let mut rest = String::new();
    before.read_to_string(&mut rest).unwrap();
    assert_eq!(rest, "");
    again.wipe_and_release().unwrap();
    assert!(!root.exists());
}

#[test]
fn a_directory_that_cannot_be_erased_does_not_save_later_ones() {
    let fixture = fixture();
    fixture.publish(&[("a", "c4n4ry")]).unwrap();
    // This directory comes first, and cannot be listed because a name in it is not UTF-8.
    let root = fixture.files.root().path();
    fs::create_dir(root.join("task0")).unwrap();
    fs::write(root.join("task0").join(OsStr::from_bytes(b"\xff")), "").unwrap();
    assert!(fixture.files.wipe().is_err());
    assert_eq!(names(root), ["task0"]);
}

#[test]
fn an_unreadable_file_is_erased_too() {
    let fixture = fixture();
    let set = fixture.publish_with(&[("a", "c4n4ry")], 0).unwrap();
    fixture.files.erase_set(&task(), &set).unwrap();
    assert!(!fixture.files.directory(&task()).join(&set.0).exists());
}

#[test]
fn other_users_cannot_enter_a_task_whose_files_they_could_read() {
    let fixture = fixture();
    let task = TaskId::new(TASK);
    let (target, value) = (Target::parse("db").unwrap(), SecretBytes::new(b"value".to_vec()));
    for (mode, of_directory) in [(0o444, 0o700), (0o440, 0o711), (0o404, 0o700)] {
        let file = NewFile { target: &target, uid: 0, gid: 0, mode, value: &value, unchanged_in: None };
        fixture.files.publish(&task, FileAccess::Host, &[file]).unwrap();
        let own = fs::metadata(fixture.files.directory(&task).parent().unwrap()).unwrap();
        assert_eq!(own.mode() & 0o777, of_directory, "{mode:o}");
    }
}

#[test]
fn opening_a_task_to_other_users_does_not_expose_its_replaced_files() {
    let fixture = fixture();
    let (target, value) = (Target::parse("tls/key").unwrap(), SecretBytes::new(b"value".to_vec()));
    let file = NewFile { target: &target, uid: 0, gid: 0, mode: 0o444, value: &value, unchanged_in: None };
    let old = fixture.files.publish(&task(), FileAccess::Host, &[file]).unwrap();
    fixture.files.publish(&task(), FileAccess::Host, &[NewFile { mode: 0o400, ..file }]).unwrap();
    let mode = |path: PathBuf| fs::metadata(path).unwrap().mode() & 0o777;
    assert_eq!(mode(fixture.path("..")), 0o711);
    assert_eq!(mode(fixture.path(&old.0).join("tls/key")), 0o440);
}

#[test]
fn a_new_group_cannot_read_the_files_of_the_previous_group() {
    let fixture = fixture();
    let (target, value) = (Target::parse("db").unwrap(), SecretBytes::new(b"value".to_vec()));
    let file = NewFile { target: &target, uid: 0, gid: 1234, mode: 0o444, value: &value, unchanged_in: None };
    let mode = |path: PathBuf| fs::metadata(path).unwrap().mode() & 0o777;
    let old = fixture.files.publish(&task(), FileAccess::Host, &[file]).unwrap();
    let mut check_closed = |_: Written<'_>| assert_eq!(mode(fixture.path("..")), 0o700, "the old file is visible");
    fixture.files.publish_with(&task(), FileAccess::Host, &[NewFile { gid: 4321, ..file }], &mut check_closed).unwrap();
    // Only a worker that runs as root admits a group.
    let expected = if geteuid().is_root() { (0o710, 0o440) } else { (0o700, 0o444) };
    assert_eq!((mode(fixture.path("..")), mode(fixture.path(&old.0).join("db"))), expected);
    assert_eq!(mode(fixture.path("db")), 0o444);
}
