//! Checks the rotation of managers' data encryption keys (DEKs): every manager replaces its old keys, in its own report
//! and on its disk.

use harness::canary::Canary;
use harness::process::Demo;
use harness::until::until;
use serde_json::Value;

use crate::binary;

fn managers(demo: &Demo) -> Vec<Value> {
    let deks = demo.run(&["swarm", "dek", "--format", "json"]).json();
    deks["managers"].as_array().unwrap().clone()
}

fn epochs(demo: &Demo) -> Vec<u64> {
    managers(demo).iter().map(|manager| manager["dek_epoch"].as_u64().unwrap()).collect()
}

#[test]
fn a_rotated_dek_encrypts_all_files_of_every_manager() {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"value").ok();
    let before = epochs(&demo);
    assert_eq!(before.len(), 3);
    let table = demo.run(&["swarm", "dek"]).ok();
    assert!(table.starts_with("MANAGER ") && table.contains("none"), "{table}");
    let plan = demo.run(&["swarm", "dek", "--rotate", "--plan"]).ok();
    assert!(plan.contains("ACTION") && plan.contains("new disk key"), "{plan}");
    assert_eq!(epochs(&demo), before, "a plan changes nothing");

    let output = demo.run(&["swarm", "dek", "--rotate"]);
    for manager in ["manager-1", "manager-2", "manager-3"] {
        assert!(output.err.contains(&format!("{manager}: DEK epoch ")), "{}", output.err);
    }
    assert_eq!(output.ok(), "Successfully rotated the DEK of 3 managers.\n");
    // The leader's report can arrive before this manager has received the others' reports.
    let have_said_so = until("every manager reports the rotation as done", || {
        let managers = managers(&demo);
        managers.iter().all(|manager| manager["state"] == "ok").then_some(managers)
    });
    for (manager, old) in have_said_so.iter().zip(before) {
        assert!(manager["dek_epoch"].as_u64().unwrap() > old, "{manager}");
        assert_eq!(manager["order"], 1, "{manager}");
        let uses = manager["uses"].as_array().unwrap();
        assert!(uses.iter().all(|used| used["epoch"] == manager["dek_epoch"]), "{manager}");
    }
    demo.run(&["swarm", "dek", "--plan"]).refused(2, &["`--plan` flag requires the `--rotate` flag"]);
    demo.run(&["--read-only", "swarm", "dek", "--rotate"]).refused(4, &["--read-only"]);
}

#[test]
fn a_shredded_secret_is_reported_as_unreadable_at_every_manager() {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"shredded-canary-4411").ok();
    demo.line("service create --name web --update-monitor 0s --secret db -- sleep 1000").ok();
    let plan = demo.run(&["secret", "revoke", "--shred", "--plan", "db"]).ok();
    assert!(plan.contains("manager-1, manager-2, manager-3"), "{plan}");
    let output = demo.run(&["secret", "revoke", "--shred", "--yes", "db"]).ok();
    assert!(output.starts_with("db: revoked and destroyed, no task has a file with it"), "{output}");
    for manager in ["manager-1", "manager-2", "manager-3"] {
        let line = format!("{manager}: old records have been unreadable since 20");
        assert!(output.contains(&line), "{output}");
    }
    let orders = demo.run(&["swarm", "dek", "--format", "json"]).json()["orders"].clone();
    assert_eq!(orders[0]["reason"], "db v1 shredded");
    assert_eq!(orders[0]["owing"], serde_json::json!([]));

    demo.feed(&["secret", "create", "other", "-"], b"v").ok();
    let document = demo.run(&["secret", "revoke", "--shred", "--yes", "other", "--format", "json"]).json();
    assert_eq!((&document["complete"], &document["shred"]["complete"]), (&true.into(), &true.into()));
    assert_eq!(document["shred"]["managers"].as_array().unwrap().len(), 3);
    assert_eq!(Canary::new(b"shredded-canary-4411").found_below(&demo.dir), [""; 0]);
}
