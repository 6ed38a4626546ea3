//! Kills a manager at each named point of an unlock key rotation. After a restart it opens with either the old or the
//! new key, and has kept every acknowledged change.
//!
//! `core/log/tests/log/dek_rotations.rs` tries every subset of unsynced writes at every disk operation, and the
//! manager's own tests cut the power at each of these points. Here the whole process is killed.

use harness::daemon::Daemon;
use harness::process::CommandOutput;
use harness::until::until;

use crate::daemon::lifecycle::{daemon, scratch};
use crate::keys::key;

/// The rotation of an unlock key passes all of these points: the keyring, then the DEK, then the node's key.
const POINTS: [&str; 10] = [
    "kek.saving",
    "kek.saved",
    "dek.begun",
    "dek.rolled",
    "dek.snapshot",
    "dek.purged",
    "node-key.written",
    "node-key.renamed",
    "dek.node-key",
    "dek.finished",
];

fn unlock(daemon: &Daemon, key: &str) -> CommandOutput {
    daemon.feed(&["swarm", "unlock"], format!("{key}\n").as_bytes())
}

/// Waits until the node leads, and returns the number of its secrets.
fn secrets(daemon: &Daemon) -> usize {
    until("the manager leads again", || {
        let output = daemon.run(&["secret", "ls", "-q"]);
        (output.code == 0).then(|| output.out.lines().count())
    })
}

fn has_followed(daemon: &Daemon) {
    until("every manager has the current keys", || {
        let cluster = daemon.ask(&["swarm", "dek"])?;
        let managers = cluster["managers"].as_array()?.clone();
        let is_done = |manager: &serde_json::Value| {
            manager["state"] == "ok"
                && manager["pending_dek_epoch"] == 0
                && manager["unlock_key_epoch"] == cluster["unlock_key"]["epoch"]
        };
        (!managers.is_empty() && managers.iter().all(is_done)).then_some(())
    });
}

/// Restarts the manager, which then crashes at `failpoint`, and checks that only its current key opens it.
fn restart(manager: &mut Daemon, failpoint: Option<&'static str>, replaced: Option<&str>, current: &str) {
    assert_eq!(manager.stop(), 0);
    manager.failpoint = failpoint;
    manager.start();
    if let Some(replaced) = replaced {
        unlock(manager, replaced).refused(4, &["invalid key provided"]);
    }
    unlock(manager, current).ok();
    assert_eq!(secrets(manager), 1);
}

#[test]
fn a_manager_killed_during_a_rotation_opens_with_exactly_one_key_and_loses_nothing() {
    let dir = scratch();
    let mut manager = daemon(dir.path(), "m1");
    let init = ["swarm", "init", "--autolock", "--listen-addr", &manager.address.clone()];
    let mut current = key(&manager.run(&init).ok());
    let mut replaced: Option<String> = None;
    manager.feed(&["secret", "create", "db", "-"], b"value").ok();
    has_followed(&manager);
    for point in POINTS {
        restart(&mut manager, Some(point), replaced.as_deref(), &current);
        // The manager is killed while the command waits, or after its answer.
        let rotated = manager.run(&["swarm", "unlock-key", "--rotate", "--yes", "--quiet", "--detach"]);
        let new = key(&rotated.out);
        manager.died();
        manager.failpoint = None;
        manager.start();
        manager.run(&["secret", "ls"]).refused(5, &["Swarm is encrypted"]);
        let first = unlock(&manager, &current).code == 0;
        let second = unlock(&manager, &new).code == 0;
        assert!(first != second, "{point}: old key {first}, new key {second}");
        assert_eq!(secrets(&manager), 1, "{point}");
        has_followed(&manager);
        // The rotation is complete now, with whichever key the manager was opened.
        replaced = Some(std::mem::replace(&mut current, new));
    }
    restart(&mut manager, None, replaced.as_deref(), &current);
}

#[test]
fn a_panic_in_any_task_of_a_manager_ends_the_daemon() {
    let dir = scratch();
    let mut manager = daemon(dir.path(), "m1");
    manager.run(&["swarm", "init", "--listen-addr", &manager.address.clone()]).ok();
    assert_eq!(manager.stop(), 0);
    // One of the manager's own loops, and a task of Raft's library.
    for (point, message) in [("manager.leads%1", "failpoint manager.leads"), ("raft.apply%1", "failpoint raft.apply")] {
        manager.failpoint = Some(point);
        manager.launch();
        assert_eq!(manager.died().code(), Some(1), "{point}");
        let log = manager.log();
        let after = log.split_once(message).map(|(_, after)| after);
        assert!(after.is_some_and(|after| after.contains("stopped after a panic")), "{log}");
    }
    manager.failpoint = None;
    manager.start();
    assert_eq!(secrets(&manager), 0);
}
