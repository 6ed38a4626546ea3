//! Checks that a revoked value is erased everywhere: from the memory of managers and workers, and from all disks,
//! backups, logs and arguments. Each search first has to find the value where it belongs.

use std::path::Path;
use std::time::{Duration, Instant};

use harness::canary::Canary;
use harness::daemon::Daemon;
use harness::memory::{self, Hit};
use harness::netns::namespaces_or_skip;
use harness::until::until;
use serde_json::Value;

use crate::cluster::namespaces::Machines;

/// As long as a good password, and too random to occur in memory by coincidence.
const FIRST: &[u8] = b"pQ7vZk2LmX9sRt4WcYb8NfHd3JgKa6UeTiOo1PrSxVyBwCzDqEnFuGhMlIjAk5tZ";
const SECOND: &[u8] = b"uT5cHs8FnYk1VzQe3LbXr9GwMd7JpAo2KiRt6SyNxPvBmCqWfEaDlZgUjOh4IeKr";
const PASSPHRASE: &[u8] = b"a passphrase of backups\n";

/// The time limit for erasing a value from memory. The buffer of a connection is erased only when the connection is
/// closed.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn a_revoked_value_is_erased_from_all_memory_and_disks() {
    if !namespaces_or_skip("a_revoked_value_is_erased_from_all_memory_and_disks") {
        return;
    }
    let machines = Machines::cluster(&["m1", "m2", "m3", "w1", "w2"]);
    let first = Canary::new(FIRST);
    let both = Canary::of_all([FIRST, SECOND]);
    let leader = machines.leader();
    let follower = ["m1", "m2", "m3"].into_iter().find(|name| *name != leader).unwrap();
    // Create the value through a follower, which forwards it, and the next version through the leader.
    machines.named(follower).feed(&["secret", "create", "db", "-"], FIRST).ok();
    let reads = ["--", "sh", "-c", "v=$(cat /run/secrets/db); sleep 1000; echo $v"];
    let grant = ["--secret", "source=db,target=db", "--constraint", "node.role==worker"];
    let create = ["service", "create", "--name", "web", "--mode", "global", "--update-monitor", "0s"];
    machines.manager().run(&[&create[..], &grant, &reads].concat()).ok();
    let tasks = machines.wait_files("web", "db", 2, FIRST);
    for task in &tasks {
        check_held(&machines, task, &first);
    }
    for manager in managers(&machines) {
        check_memory(manager, &both);
    }
    machines.named(&leader).feed(&["secret", "rotate", "db", "-", "--yes"], SECOND).ok();
    machines.wait_files("web", "db", 2, SECOND);
    let backup = machines.dir.path().join("cluster.age");
    let to = backup.to_str().unwrap();
    machines.named(follower).feed(&["backup", "create", "--passphrase-file", "-", to], PASSPHRASE).ok();

    machines.named(follower).run(&["secret", "revoke", "db", "--yes"]).ok();
    for daemon in &machines.all {
        check_memory(daemon, &both);
        check_process_texts(daemon, &both);
    }
    check_disks(machines.dir.path(), &both);
}

pub(crate) fn managers(machines: &Machines) -> impl Iterator<Item = &Daemon> {
    machines.all.iter().filter(|daemon| daemon.name.starts_with('m'))
}

/// Checks that the searches find the value: in the memory of the task that has read it, in the memory of its worker,
/// and in its file.
fn check_held(machines: &Machines, task: &Value, value: &Canary) {
    let pid = u32::try_from(task["pid"].as_u64().unwrap()).unwrap();
    until("the task has read its secret", || (!traces(pid, value).is_empty()).then_some(()));
    let worker = machines.named(task["node"].as_str().unwrap());
    assert!(!traces(worker.pid(), value).is_empty(), "{} holds the value", worker.name);
    let file = machines.file(task, "db").unwrap();
    assert_eq!(value.found_below(file.parent().unwrap()).len(), 1);
}

pub(crate) fn traces(pid: u32, value: &Canary) -> Vec<Hit> {
    memory::scan(pid, value).unwrap().hits
}

/// Checks that the daemon's memory contains no part of a value.
pub(crate) fn check_memory(daemon: &Daemon, values: &Canary) {
    let started = Instant::now();
    loop {
        let hits = traces(daemon.pid(), values);
        if hits.is_empty() {
            return;
        }
        assert!(started.elapsed() < TIMEOUT, "in the memory of {}: {hits:#?}", daemon.name);
        std::thread::park_timeout(Duration::from_millis(100));
    }
}

/// Checks that the daemon's log, arguments and environment contain no part of a value.
fn check_process_texts(daemon: &Daemon, values: &Canary) {
    let pid = daemon.pid();
    let read = |file: &str| std::fs::read(format!("/proc/{pid}/{file}")).unwrap();
    for (location, bytes) in
        [("log", daemon.log().into_bytes()), ("arguments", read("cmdline")), ("environment", read("environ"))]
    {
        assert!(!bytes.is_empty(), "{location} of {}", daemon.name);
        assert_eq!(values.traces_in(&bytes), [], "{location} of {}", daemon.name);
    }
}

/// Checks all files of the test, which include the state and logs of all machines and the backup.
fn check_disks(dir: &Path, values: &Canary) {
    let control = dir.join("control");
    std::fs::write(&control, FIRST).unwrap();
    assert_eq!(values.found_below(dir), [format!("{} (raw)", control.display())]);
    std::fs::remove_file(control).unwrap();
    assert_eq!(values.found_below(dir), [""; 0]);
}
