//! Upgrades three managers and two workers of the first release one by one, while secrets are created and services run.
//!
//! `WARDROOM_FIRST_RELEASE` is the path of that release's program, which `.ci/first-release` builds.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use harness::daemon::Daemon;
use harness::skip;
use harness::until::{StopOnDrop, until};
use serde_json::Value;

use crate::binary;
use crate::upgrade::scratch;

fn first_release() -> Option<PathBuf> {
    std::env::var_os("WARDROOM_FIRST_RELEASE").map(PathBuf::from)
}

fn join(daemon: &Daemon, manager: &Daemon, role: &str) {
    let token = manager.run(&["swarm", "join-token", "-q", role]).ok();
    let listen = ["swarm", "join", "--token-file", "-", "--listen-addr", &daemon.address];
    let arguments: Vec<&str> = listen.into_iter().chain([manager.address.as_str()]).collect();
    daemon.feed(&arguments, token.as_bytes()).ok();
}

fn managers(daemon: &Daemon) -> Option<Vec<Value>> {
    daemon.ask(&["raft", "status"])?["managers"].as_array().cloned()
}

/// The distinct values of this field in the managers' reports.
fn distinct_values(managers: &[Value], key: &str) -> BTreeSet<String> {
    managers.iter().map(|manager| manager[key].to_string()).collect()
}

/// Whether all three managers answer and follow the same leader.
fn follow(managers: &[Value]) -> bool {
    managers.len() == 3 && distinct_values(managers, "leader").len() == 1
}

/// Whether the managers also have the same state.
fn agree(daemon: &Daemon) -> bool {
    let managers = managers(daemon).unwrap_or_default();
    let at = |key: &str| distinct_values(&managers, key);
    let whole = follow(&managers) && at("applied").len() == 1;
    let digests = at("digest");
    if whole {
        assert_eq!(digests.len(), 1, "managers at one index differ: {managers:?}");
    }
    whole && !digests.contains("\"\"")
}

/// Creates secrets through each manager in turn until `stop` is set.
fn write(managers: &[(PathBuf, PathBuf)], stop: &AtomicBool, acknowledged: &Mutex<Vec<String>>) {
    for number in 0_usize.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let (program, socket) = &managers[number % managers.len()];
        let name = format!("written_{number}");
        let created = std::process::Command::new(program)
            .args(["secret", "create", "--generate", "16", &name])
            .env("WARDROOM_HOST", format!("unix://{}", socket.display()))
            .output()
            .unwrap();
        if created.status.success() {
            acknowledged.lock().unwrap().push(name);
        }
    }
}

#[test]
fn a_cluster_is_upgraded_node_by_node() {
    let Some(old) = first_release() else {
        skip::skipped("a_cluster_is_upgraded_node_by_node", "first-release", "WARDROOM_FIRST_RELEASE");
        return;
    };
    let dir = scratch();
    let mut all: Vec<Daemon> = ["m1", "m2", "m3", "w1", "w2"].map(|name| Daemon::local(&old, dir.path(), name)).into();
    all[0].run(&["swarm", "init", "--listen-addr", &all[0].address]).ok();
    for position in 1..all.len() {
        join(&all[position], &all[0], if position < 3 { "manager" } else { "worker" });
    }
    until("five nodes are ready", || {
        let nodes = all[0].ask(&["node", "ls"])?;
        let ready = nodes.as_array()?.iter().filter(|node| node["status"] == "ready");
        (ready.count() == 5 && agree(&all[0])).then_some(())
    });
    all[0].feed(&["secret", "create", "db", "-"], b"value 0").ok();
    let service = ["service", "create", "--name", "web", "--replicas", "4", "--executor", "files", "--secret", "db"];
    all[0].run(&service).ok();

    let sockets: Vec<(PathBuf, PathBuf)> = all[..3].iter().map(|daemon| (old.clone(), daemon.socket.clone())).collect();
    let stop = AtomicBool::new(false);
    let acknowledged = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        scope.spawn(|| write(&sockets, &stop, &acknowledged));
        let stopped = StopOnDrop(&stop);
        for (step, position) in [3, 1, 2, 0, 4].into_iter().enumerate() {
            let before = acknowledged.lock().unwrap().len();
            all[position].stop();
            all[position].binary = binary();
            all[position].start();
            let witness = usize::from(position == 0);
            until("the node is back and the managers agree", || {
                let nodes = all[witness].ask(&["node", "ls"])?;
                let ready = nodes.as_array()?.iter().filter(|node| node["status"] == "ready");
                (ready.count() == 5 && follow(&managers(&all[witness])?)).then_some(())
            });
            let value = format!("value {}", step + 1);
            all[witness].feed(&["secret", "rotate", "db", "--yes", "-"], value.as_bytes()).ok();
            until("secrets can be created again", || (acknowledged.lock().unwrap().len() > before).then_some(()));
        }
        drop(stopped);
    });

    until("every manager understands the new format", || agree(&all[0]).then_some(()));
    let acknowledged = acknowledged.into_inner().unwrap();
    let secrets = all[1].ask(&["secret", "ls"]).unwrap();
    let names: BTreeSet<&str> =
        secrets.as_array().unwrap().iter().filter_map(|secret| secret["name"].as_str()).collect();
    let lost: Vec<&String> = acknowledged.iter().filter(|name| !names.contains(name.as_str())).collect();
    assert!(lost.is_empty(), "acknowledged and lost: {lost:?}");
    all[2].run(&["audit", "verify"]).ok();
    let auto = ["service", "create", "--name", "new", "--executor", "files", "--secret", "source=db,on-change=auto"];
    all[2].run(&auto).ok();
}
