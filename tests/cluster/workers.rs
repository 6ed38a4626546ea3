//! Checks that a new worker receives its tasks, that a disconnected one erases secrets whose lease has expired, and
//! that a paused one receives no new tasks.

use harness::netns::namespaces_or_skip;
use harness::until::until;

use crate::cluster::namespaces::Machines;

const VALUE: &[u8] = b"canary-of-work-e4d909c2";

#[test]
fn a_new_worker_receives_its_tasks_and_secrets() {
    if !namespaces_or_skip("a_new_worker_receives_its_tasks_and_secrets") {
        return;
    }
    let machines = Machines::alone(&["m1", "w1"]);
    machines.init(0);
    machines.manager().feed(&["secret", "create", "db", "-"], VALUE).ok();
    let grant = ["--secret", "source=db,target=db", "--constraint", "node.role==worker"];
    let create = ["service", "create", "--name", "web", "--mode", "global", "--detach"];
    machines.manager().run(&[&create[..], &grant, &["--", "sleep", "1000"]].concat()).ok();
    assert!(machines.running("web").is_empty());
    machines.join(1);
    machines.wait_files("web", "db", 1, VALUE);
}

#[test]
fn a_disconnected_worker_erases_a_secret_when_its_lease_expires() {
    if !namespaces_or_skip("a_disconnected_worker_erases_a_secret_when_its_lease_expires") {
        return;
    }
    let machines = Machines::cluster(&["m1", "w1"]);
    let manager = machines.manager();
    manager.run(&["swarm", "update", "--dispatcher-heartbeat", "1s"]).ok();
    manager.feed(&["secret", "create", "db", "-"], VALUE).ok();
    manager.feed(&["secret", "create", "kept", "-"], VALUE).ok();
    manager.run(&["secret", "update", "--lease", "10s", "db"]).ok();
    machines.serve("web", "db", 1, &["--secret", "source=kept,target=kept", "--constraint", "node.role==worker"]);
    let tasks = machines.wait_files("web", "db", 1, VALUE);
    let leased = machines.file(&tasks[0], "db").unwrap();
    let kept = machines.file(&tasks[0], "kept").unwrap();
    let worker = machines.number("w1");
    machines.namespaces.host(worker).unplug();
    until("the lease has expired and the file is erased", || (!leased.exists()).then_some(()));
    assert_eq!(std::fs::read(&kept).unwrap(), VALUE, "a secret without a lease stays");
    machines.namespaces.host(worker).plug_in();
    // The old task was replaced meanwhile. The new one has the file again.
    machines.wait_files("web", "db", 1, VALUE);
}

#[test]
fn a_paused_node_receives_no_new_tasks() {
    if !namespaces_or_skip("a_paused_node_receives_no_new_tasks") {
        return;
    }
    let machines = Machines::cluster(&["m1", "w1", "w2"]);
    let manager = machines.manager();
    manager.feed(&["secret", "create", "db", "-"], VALUE).ok();
    manager.run(&["node", "update", "--availability", "pause", "w1"]).ok();
    manager.run(&["node", "update", "--label-add", "zone=east", "w2"]).ok();
    machines.serve("web", "db", 2, &["--constraint", "node.role==worker"]);
    let tasks = machines.wait_files("web", "db", 2, VALUE);
    assert!(tasks.iter().all(|task| task["node"] == "w2"), "{tasks:?}");
    machines.serve("east", "db", 1, &["--constraint", "node.labels.zone==east"]);
    let tasks = machines.wait_files("east", "db", 1, VALUE);
    assert_eq!(tasks[0]["node"], "w2");
    machines.serve("nowhere", "db", 1, &["--detach", "--constraint", "node.labels.zone==west"]);
    until("the reason is reported", || {
        let tasks = manager.ask(&["service", "ps", "nowhere"])?.to_string();
        tasks.contains("no suitable node").then_some(())
    });
    let create = ["service", "create", "--name", "all", "--mode", "global", "--executor", "files", "--secret", "db"];
    manager.run(&create).ok();
    let mistyped = manager.run(&["service", "update", "--constraint-add", "node.labels.zone==west", "all"]);
    assert!(mistyped.code != 0 && mistyped.err.contains("all is down while no active node"), "{}", mistyped.err);
    manager.run(&["node", "update", "--availability", "pause", "w2"]).ok();
    let forced = manager.run(&["service", "update", "--force", "--detach", "east"]);
    assert!(forced.err.contains("east is down while no active node"), "{}", forced.err);
}
