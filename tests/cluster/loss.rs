//! Checks that a cluster loses no acknowledged data when its leader is killed, when the network is partitioned, and
//! when a majority of the managers is lost.

use std::time::{Duration, Instant};

use harness::netns::namespaces_or_skip;
use harness::process::CommandOutput;
use harness::until::until;

use crate::cluster::namespaces::Machines;

const VALUE: &[u8] = b"canary-of-loss-77ab02";
const NO_LEADER: &str = "The swarm does not have a leader.";

/// Creates a secret on the given manager. After a refusal, a test may try again with another name.
fn create(machines: &Machines, by: &str, name: &str) -> CommandOutput {
    machines.named(by).feed(&["secret", "create", name, "-"], name.as_bytes())
}

fn names(machines: &Machines) -> String {
    until("the list can be read", || machines.manager().ask(&["secret", "ls"])).to_string()
}

#[test]
fn a_killed_leader_is_replaced_and_can_return() {
    if !namespaces_or_skip("a_killed_leader_is_replaced_and_can_return") {
        return;
    }
    let mut machines = Machines::cluster(&["m1", "m2", "m3", "w1"]);
    machines.manager().feed(&["secret", "create", "db", "-"], VALUE).ok();
    machines.serve("web", "db", 1, &["--constraint", "node.role==worker"]);
    let tasks = machines.wait_files("web", "db", 1, VALUE);
    let leader = machines.leader();
    machines.named_mut(&leader).kill();
    let next = until("another manager leads", || Some(machines.leader()).filter(|next| *next != leader));
    create(&machines, &next, "after-the-kill").ok();
    let after = machines.wait_files("web", "db", 1, VALUE);
    assert_eq!(tasks[0]["pid"], after[0]["pid"], "the task keeps running");
    machines.named_mut(&leader).start();
    machines.wait_node(&leader, |node| node["manager_status"] == "reachable");
    let secret_names = until("the restarted manager has caught up", || {
        let secret_names = machines.named(&leader).ask(&["secret", "ls"])?.to_string();
        secret_names.contains("after-the-kill").then_some(secret_names)
    });
    assert!(secret_names.contains("\"db\""));
}

#[test]
fn only_the_majority_side_of_a_partition_accepts_writes() {
    if !namespaces_or_skip("only_the_majority_side_of_a_partition_accepts_writes") {
        return;
    }
    let machines = Machines::cluster(&["m1", "m2", "m3"]);
    create(&machines, "m1", "before").ok();
    let leader = machines.leader();
    let alone = [machines.number(&leader)];
    let others: Vec<usize> = (0..3).filter(|number| *number != alone[0]).collect();
    machines.namespaces.part(&alone, &others);

    let majority = until("the majority has a leader", || {
        others
            .iter()
            .map(|number| &machines.all[*number])
            .find(|daemon| daemon.feed(&["secret", "create", "on-the-majority", "-"], b"x").code == 0)
    });
    until("the disconnected leader refuses writes with the reason", || {
        let started = Instant::now();
        let refused = create(&machines, &leader, "on-the-minority");
        (refused.code == 6 && refused.err.contains(NO_LEADER)).then(|| {
            assert!(started.elapsed() < Duration::from_secs(20), "the refusal comes without a long wait");
        })
    });
    machines.named(&leader).run(&["secret", "ls"]).refused(6, &[NO_LEADER]);
    assert!(machines.named(&leader).run(&["secret", "ls", "--stale"]).ok().contains("before"));
    for (command, text) in [(&["status"][..], "1 of 3 reachable"), (&["raft", "status"], "lost")] {
        until("the disconnected leader shows what it knows", || {
            let status = machines.named(&leader).run(command);
            (status.code == 6 && status.out.contains(text)).then_some(())
        });
    }

    machines.namespaces.heal(&alone, &others);
    until("the reconnected manager has caught up", || {
        let secret_names = machines.named(&leader).ask(&["secret", "ls"])?.to_string();
        (secret_names.contains("on-the-majority") && !secret_names.contains("on-the-minority")).then_some(())
    });
    assert_eq!(majority.ask(&["audit", "ls"]).unwrap()["chain"], "unbroken");
}

#[test]
fn a_surviving_manager_creates_a_new_cluster_with_all_data() {
    if !namespaces_or_skip("a_surviving_manager_creates_a_new_cluster_with_all_data") {
        return;
    }
    let mut machines = Machines::cluster(&["m1", "m2", "m3", "w1"]);
    for number in 0..20 {
        create(&machines, "m1", &format!("s{number}")).ok();
    }
    machines.manager().feed(&["secret", "create", "db", "-"], VALUE).ok();
    machines.serve("web", "db", 1, &["--constraint", "node.role==worker"]);
    machines.wait_files("web", "db", 1, VALUE);
    machines.named_mut("m2").kill();
    machines.named_mut("m3").kill();
    until("writes are refused with the reason", || {
        let refused = create(&machines, "m1", "lost");
        (refused.code == 6 && refused.err.contains(NO_LEADER)).then_some(())
    });
    let address = machines.named("m1").address.clone();
    machines.named("m1").run(&["swarm", "init", "--force-new-cluster", "--advertise-addr", &address]).ok();
    let secret_names = names(&machines);
    for name in (0..20).map(|number| format!("\"s{number}\"")) {
        assert!(secret_names.contains(&name), "{name} was acknowledged but is missing");
    }
    let tasks = machines.wait_files("web", "db", 1, VALUE);
    assert!(machines.file(&tasks[0], "db").unwrap().exists());
    create(&machines, "m1", "afterwards").ok();

    // The other managers are not members of the new cluster, so they cannot disturb it.
    machines.named_mut("m2").start();
    machines.named_mut("m3").start();
    create(&machines, "m1", "undisturbed").ok();
    let nodes = machines.named("m1").ask(&["node", "ls"]).unwrap();
    let managers = nodes.as_array().unwrap().iter().filter(|node| node["role"] == "manager").count();
    assert_eq!(managers, 1, "{nodes}");
}

#[test]
fn the_tasks_of_a_failed_worker_are_replaced_on_another() {
    if !namespaces_or_skip("the_tasks_of_a_failed_worker_are_replaced_on_another") {
        return;
    }
    let mut machines = Machines::cluster(&["m1", "w1", "w2"]);
    machines.manager().run(&["swarm", "update", "--dispatcher-heartbeat", "1s"]).ok();
    machines.manager().feed(&["secret", "create", "db", "-"], VALUE).ok();
    machines.serve("web", "db", 2, &["--constraint", "node.role==worker"]);
    machines.wait_files("web", "db", 2, VALUE);
    machines.named_mut("w1").kill();
    machines.wait_node("w1", |node| node["status"] == "down");
    let tasks = machines.wait_files("web", "db", 2, VALUE);
    assert!(tasks.iter().all(|task| task["node"] == "w2"), "{tasks:?}");
    machines.named_mut("w1").start();
    machines.wait_node("w1", |node| node["status"] == "ready");
}
