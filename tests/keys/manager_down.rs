//! Checks a manager that is down while the others rotate their keys: the missing steps are reported, it opens with the
//! unlock key of its own epoch, and it catches up after its return.

use harness::daemon::Daemon;
use harness::until::until;
use serde_json::Value;

use crate::daemon::lifecycle::{daemon, join, scratch};
use crate::keys::key;

/// The managers in the output of `swarm dek`.
fn managers(daemon: &Daemon) -> Option<Vec<Value>> {
    daemon.ask(&["swarm", "dek"])?["managers"].as_array().cloned()
}

/// Waits until all three managers use this unlock key and have no missing steps.
fn wait_for_unlock_key_epoch(daemon: &Daemon, epoch: u64) {
    until("every manager uses the unlock key and has no missing steps", || {
        let managers = managers(daemon)?;
        let follows = |manager: &Value| {
            manager["locks"] == true && manager["unlock_key_epoch"] == epoch && manager["owes"] == serde_json::json!([])
        };
        (managers.len() == 3 && managers.iter().all(follows)).then_some(())
    });
}

#[test]
fn a_manager_that_was_down_gets_the_new_keys_after_its_return() {
    let dir = scratch();
    let [first, second, mut third] = ["m1", "m2", "m3"].map(|name| daemon(dir.path(), name));
    let init = ["swarm", "init", "--autolock", "--listen-addr", &first.address];
    let old = key(&first.run(&init).ok());
    join(&second, &first, "manager").ok();
    join(&third, &first, "manager").ok();
    first.feed(&["secret", "create", "db", "-"], b"value").ok();
    wait_for_unlock_key_epoch(&first, 2);

    assert_eq!(third.stop(), 0);
    until("the third manager is reported as down", || {
        let state = managers(&first)?[2]["state"].as_str()?.to_owned();
        state.starts_with("unreachable").then_some(())
    });
    first
        .run(&["swarm", "dek", "--rotate"])
        .refused(124, &["is not finished: m3 is down", "requires the unlock key of epoch 2", "m1: DEK epoch"]);
    first
        .run(&["secret", "revoke", "--shred", "--yes", "db"])
        .refused(124, &["makes old records of db unreadable", "m3 is down"]);
    let rotated = first.run(&["swarm", "unlock-key", "--rotate"]);
    let left = "when they are back online: m3 is down: DEK epoch";
    assert!(rotated.err.contains(left), "{}", rotated.err);
    let new = key(&rotated.ok());
    let status = first.run(&["status"]).ok();
    for text in [
        "m3 is unreachable or locked",
        "m3 still uses unlock key 2, and is down",
        "m3 is down and still needs: new unlock key",
        "m3 is down and still needs: shred db v1",
    ] {
        assert!(status.contains(text), "{status}");
    }

    third.start();
    let info = until("m3 has read its state", || {
        Some(third.run(&["swarm", "info"]).ok()).filter(|info| !info.contains("pending"))
    });
    assert!(
        info.contains("Swarm:       locked\n") && info.contains("m3 waits for the unlock key of epoch 2"),
        "{info}"
    );
    third.feed(&["swarm", "unlock"], new.as_bytes()).refused(4, &["invalid key provided", "epoch 2"]);
    let printed_key = first.run(&["swarm", "unlock-key", "-q", "--epoch", "2"]).ok();
    assert_eq!(printed_key, format!("{old}\n"));
    third.feed(&["swarm", "unlock"], printed_key.as_bytes()).ok();
    wait_for_unlock_key_epoch(&first, 3);
    first.run(&["swarm", "unlock-key", "--epoch", "2"]).refused(3, &["there is no unlock key of epoch 2"]);
}
