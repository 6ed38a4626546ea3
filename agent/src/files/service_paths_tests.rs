//! Tests where the path of a service leads, and who may follow it.

use super::*;

struct Node {
    home: tempfile::TempDir,
    paths: Arc<ServicePaths>,
}

impl Node {
    fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        let paths = Arc::new(ServicePaths::new(home.path().join("files")));
        Self { home, paths }
    }

    /// Creates the directory of a task. Each file contains the name of the task.
    fn task(&self, name: &str, files: &[(&str, u32)]) -> PathBuf {
        let directory = self.home.path().join(name);
        fs::create_dir_all(directory.join("tls")).unwrap();
        for (target, mode) in files {
            fs::write(directory.join(target), name).unwrap();
            fs::set_permissions(directory.join(target), Permissions::from_mode(*mode)).unwrap();
        }
        directory
    }

    fn path(&self, below: &str) -> PathBuf {
        self.home.path().join("files").join(below)
    }

    fn gate_mode(&self) -> u32 {
        fs::metadata(self.path("..services/web")).unwrap().permissions().mode() & 0o777
    }
}

#[test]
fn the_path_leads_to_the_newest_task_and_ends_with_the_last() {
    let node = Node::new();
    let read = || fs::read_to_string(node.path("web/db")).unwrap();
    let [first, second, third] =
        ["t1", "t2", "t3"].map(|name| node.paths.add("web", &node.task(name, &[("db", 0o444)])).unwrap());
    assert_eq!(read(), "t3");
    assert!(third.is_current() && !first.is_current());
    drop(first);
    assert_eq!(read(), "t3");
    assert_eq!(third.successor(), Some(node.home.path().join("t2")));
    drop(third);
    assert_eq!(read(), "t2");
    assert_eq!(second.successor(), None);
    drop(second);
    assert!(!node.path("web").is_symlink());
}

#[test]
fn other_users_follow_the_path_only_if_no_file_is_open_to_all() {
    let cases: [(&[(&str, u32)], u32); 5] = [
        (&[("db", 0o444)], CLOSED),
        (&[("db", 0o400)], OPEN),
        (&[("db", 0o440), ("tls/key", 0o400)], OPEN),
        (&[("db", 0o400), ("tls/key", 0o444)], CLOSED),
        (&[], CLOSED),
    ];
    for (files, expected) in cases {
        let node = Node::new();
        let path = node.paths.add("web", &node.task("t1", files)).unwrap();
        assert_eq!(node.gate_mode(), expected, "{files:?}");
        node.task("t1", &[("later", 0o444)]);
        path.update_access().unwrap();
        assert_eq!(node.gate_mode(), CLOSED, "{files:?}");
    }
}

#[test]
fn empty_directories_of_an_engine_are_replaced_but_files_are_not() {
    let node = Node::new();
    let task = node.task("t1", &[("db", 0o444)]);
    fs::create_dir_all(node.path("web/db")).unwrap();
    let _web = node.paths.add("web", &task).unwrap();
    assert_eq!(fs::read_to_string(node.path("web/db")).unwrap(), "t1");

    fs::create_dir_all(node.path("api")).unwrap();
    fs::write(node.path("api/notes"), "mine").unwrap();
    let error = node.paths.add("api", &task).err().unwrap().to_string();
    assert!(error.contains("api/notes is in the way"), "{error}");
    assert_eq!(fs::read_to_string(node.path("api/notes")).unwrap(), "mine");
    for name in ["", "..", "a/b", "/etc", "..services"] {
        assert!(node.paths.add(name, &task).is_err(), "{name}");
    }
}

#[test]
fn a_start_removes_only_the_links_of_an_earlier_run() {
    let node = Node::new();
    std::mem::forget(node.paths.add("web", &node.task("t1", &[])).unwrap());
    symlink("elsewhere", node.path("other")).unwrap();
    let next = ServicePaths::new(node.path(""));
    for service in next.stale_services(&[]) {
        next.unlink(&service);
    }
    assert!(!node.path("web").is_symlink() && node.path("other").is_symlink());
}

#[test]
fn a_task_is_adopted_after_an_interrupted_switch_of_its_path() {
    let node = Node::new();
    let task = node.task("t1", &[("db", 0o444)]);
    node.paths.add("web", &task).unwrap().detach();
    symlink("elsewhere", node.path("..services/web").join(NEXT_TASK)).unwrap();
    let next = Arc::new(ServicePaths::new(node.path("")));
    let _web = next.adopt("web", &task).unwrap();
    assert_eq!(fs::read_to_string(node.path("web/db")).unwrap(), "t1");
}

#[test]
fn a_wait_ends_when_the_path_leads_to_a_task() {
    let node = Node::new();
    fs::create_dir_all(node.path("web")).unwrap();
    let path = node.path("web");
    let waiting = std::thread::spawn(move || wait_for(&path).and_then(|()| fs::read_to_string(path.join("db"))));
    let _web = node.paths.add("web", &node.task("t1", &[("db", 0o444)])).unwrap();
    assert_eq!(waiting.join().unwrap().unwrap(), "t1");
}
