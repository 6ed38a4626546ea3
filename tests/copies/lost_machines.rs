//! Checks what a worker keeps while it is out of reach, and that no command says "erased" while such a machine may have
//! the value.

use std::path::{Path, PathBuf};

use harness::daemon::Daemon;
use harness::until::until;

use crate::daemon::lifecycle::{daemon, join, scratch};

const PASSPHRASE: &[u8] = b"correct horse battery staple\n";

/// The manager `m1` with the secret `pw`, and the worker `w1`.
fn manager_and_worker(dir: &Path) -> (Daemon, Daemon) {
    let (manager, worker) = (daemon(dir, "m1"), daemon(dir, "w1"));
    manager.run(&["swarm", "init", "--listen-addr", &manager.address]).ok();
    join(&worker, &manager, "worker").ok();
    manager.feed(&["secret", "create", "pw", "-"], b"one").ok();
    (manager, worker)
}

/// Gives `pw` to a service on the worker, and returns the file.
fn grant(manager: &Daemon) -> PathBuf {
    let options = ["--constraint", "node.role==worker", "--executor", "files", "--secret", "pw"];
    manager.run(&[&["service", "create", "--name", "app"][..], &options].concat()).ok();
    let tasks = manager.ask(&["service", "ps", "app"]).unwrap();
    Path::new(tasks[0]["secrets_dir"].as_str().unwrap()).join("pw")
}

fn node(manager: &Daemon, hostname: &str) -> Option<serde_json::Value> {
    manager.ask(&["node", "ls"])?.as_array()?.iter().find(|node| node["hostname"] == hostname).cloned()
}

#[test]
fn a_lease_that_is_set_after_the_grant_erases_the_file() {
    let dir = scratch();
    let (mut manager, _worker) = manager_and_worker(dir.path());
    let file = grant(&manager);
    manager.run(&["secret", "update", "--lease", "10s", "pw"]).ok();
    // The worker gets its assignments in order, so it has the lease once it has this later one.
    let later = ["service", "create", "--name", "later", "--constraint", "node.role==worker", "--", "sleep", "1000"];
    manager.run(&later).ok();
    assert!(file.exists());
    manager.kill();
    until("the lease has expired", || (!file.exists()).then_some(()));
}

#[test]
fn a_manager_that_is_removed_by_force_counts_as_a_copy_of_the_values_of_its_time() {
    let dir = scratch();
    let (manager, _worker) = manager_and_worker(dir.path());
    let mut others = ["m2", "m3"].map(|name| daemon(dir.path(), name));
    for other in &others {
        join(other, &manager, "manager").ok();
        until("it is a manager", || (node(&manager, &other.name)?["manager_status"] == "reachable").then_some(()));
    }
    manager.feed(&["secret", "create", "unused", "-"], b"two").ok();
    others[1].kill();
    manager.run(&["node", "demote", "m3"]).ok();
    until("it is removed", || (manager.run(&["node", "rm", "--force", "m3"]).code == 0).then_some(()));

    let location = "the disk of the former manager m3";
    manager.run(&["secret", "revoke", "pw", "--shred", "--yes"]).refused(1, &[location, "write-off"]);
    manager.run(&["secret", "rm", "unused"]).refused(0, &[location]);
    assert!(manager.run(&["status"]).out.contains(location));
    manager.feed(&["secret", "create", "later", "-"], b"three").ok();
    manager.run(&["secret", "revoke", "later", "--yes"]).ok();

    manager.run(&["secret", "write-off", "--node", "m3", "--reason", "disk shredded", "--yes"]).ok();
    assert!(!manager.run(&["status"]).out.contains(location));
}

#[test]
fn a_restored_cluster_names_the_machines_that_have_not_reported() {
    let dir = scratch();
    let (manager, _worker) = manager_and_worker(dir.path());
    let backup = dir.path().join("cluster.age").display().to_string();
    manager.feed(&["backup", "create", "--passphrase-file", "-", &backup], PASSPHRASE).ok();
    let file = grant(&manager);

    let restored = daemon(dir.path(), "m2");
    let restore = ["backup", "restore", "--passphrase-file", "-", "--listen-addr", &restored.address, &backup];
    restored.feed(&restore, PASSPHRASE).ok();
    let locations = ["w1, which has not reported since the cluster was restored", "the disk of the former manager m1"];
    restored.run(&["secret", "revoke", "pw", "--yes"]).refused(124, &locations);
    assert!(file.exists());
}

#[test]
fn the_files_of_a_killed_worker_are_unknown_before_it_has_missed_a_heartbeat() {
    let dir = scratch();
    let (manager, mut worker) = manager_and_worker(dir.path());
    grant(&manager);
    manager.run(&["swarm", "update", "--dispatcher-heartbeat", "1m"]).ok();
    let holders = || manager.run(&["secret", "holders", "pw"]).ok();
    worker.kill();
    until("the file is unknown", || holders().contains("node unreachable: had it").then_some(()));
    let status = manager.ask(&["status"]).unwrap();
    assert_eq!(status["files_unknown"], 1);
    assert!(status["attention"].to_string().contains("w1 unreachable for"), "{status}");
    worker.start();
    until("the file is confirmed", || holders().contains("digest matches").then_some(()));
}
