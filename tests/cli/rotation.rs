//! Checks the `rotation` commands: progress, pause, resume and cancel, rotation policies, and the versions that are
//! kept.

use std::process::Stdio;

use harness::process::{CommandOutput, Demo};
use harness::until::until;
use serde_json::Value;

use crate::binary;

/// A service whose tasks read their password once, and fail with any other than `good` or `better`.
fn create_strict_service(demo: &Demo) {
    demo.feed(&["secret", "create", "db", "-"], b"good").ok();
    let script =
        "case $(cat $WARDROOM_SECRETS_DIR/db) in good|better) exec sleep 1000;; esac; echo no such password; exit 3";
    demo.run(&[
        "service",
        "create",
        "--name",
        "web",
        "--replicas",
        "2",
        "--update-monitor",
        "1s",
        "--restart-delay",
        "1s",
        "--secret",
        "source=db,on-change=restart",
        "--",
        "sh",
        "-c",
        script,
    ])
    .ok();
}

fn listed(demo: &Demo) -> Vec<Value> {
    demo.line("rotation ls db --format json").json().as_array().unwrap().clone()
}

#[test]
fn a_finished_rotation_can_be_listed_and_inspected() {
    let demo = Demo::reused(&binary());
    create_strict_service(&demo);
    let output = demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"better").ok();
    assert!(output.contains("version 2 is current") && output.contains("verified in 2 tasks"), "{output}");
    let done = &listed(&demo)[0];
    assert_eq!((&done["phase"], &done["from"], &done["to"]), (&"done".into(), &1.into(), &2.into()));
    assert_eq!(done["services"][0]["proven"], 2);
    let inspected = demo.run(&["rotation", "inspect", "db"]).json();
    assert_eq!(inspected[0]["id"], done["id"]);
    for noun in ["secret", "rotation"] {
        let pretty = demo.run(&[noun, "inspect", "--pretty", "db"]).ok();
        assert!(pretty.lines().any(|line| line.to_lowercase().starts_with("id: ")), "{pretty}");
        assert!(pretty.ends_with('\n'), "{pretty}");
    }
    let name = ["secret", "inspect", "--pretty", "--format", "{{.Spec.Name}}", "db"];
    assert_eq!(demo.run(&name).ok(), "db\n", "a template says what to print");
    demo.run(&["rotation", "pause", "db"]).refused(7, &["no rotation of 'db' is running"]);
    demo.run(&["rotation", "pause", "nope"]).refused(3, &["secret nope not found"]);
}

#[test]
fn erase_old_destroys_the_old_value_after_the_rotation() {
    let demo = Demo::reused(&binary());
    create_strict_service(&demo);
    let rotate = ["secret", "rotate", "db", "-", "--erase-old"];
    let planned = demo.feed(&[&rotate[..], &["--plan"]].concat(), b"better").ok();
    assert!(planned.contains(": no problem found\n") && planned.contains("once every task has v2"), "{planned}");
    demo.feed(&[&rotate[..], &["--yes"]].concat(), b"better").ok();
    until("the old value is destroyed", || {
        let versions = demo.run(&["secret", "inspect", "db"]).json();
        let state = |at: usize| versions[0]["Versions"][at]["State"].as_str().unwrap().to_lowercase();
        (state(0) == "destroyed" && state(1) == "current").then_some(())
    });
}

#[test]
fn a_value_with_which_tasks_fail_is_rolled_back() {
    let demo = Demo::reused(&binary());
    create_strict_service(&demo);
    demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"wrong")
        .refused(1, &["the rotation of db to version 2 did not complete (rolled back)", "rotation inspect"]);
    let secret = demo.run(&["secret", "inspect", "db"]).json();
    assert_eq!((&secret[0]["Current"], &secret[0]["Versions"][1]["State"]), (&1.into(), &"failed".into()));
    let tasks = until("both tasks run with the previous value", || {
        let tasks = demo.run(&["why", "web", "db"]);
        (tasks.code == 0).then_some(tasks.out)
    });
    assert!(tasks.contains("v1"), "{tasks}");
}

#[test]
fn a_rotation_can_be_paused_resumed_and_cancelled() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"first").ok();
    // The long monitor time leaves enough time to pause the rotation after the first task.
    demo.line(
        "service create --name web --replicas 2 --update-monitor 3s --secret source=db,on-change=restart -- sleep 1000",
    )
    .ok();
    let rotate = demo
        .command(&["secret", "rotate", "db", "--generate", "8", "--yes"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    until("the rotation has begun", || {
        listed(&demo).iter().any(|rotation| rotation["phase"] == "rolling").then_some(())
    });
    demo.run(&["rotation", "pause", "db"]).ok();
    let output: CommandOutput = rotate.wait_with_output().unwrap().into();
    output.refused(1, &["is paused", "wardroom rotation resume db", "wardroom rotation cancel db"]);
    assert_eq!(listed(&demo)[0]["paused"], true);
    assert!(demo.line("status").ok().contains(" rotation resume db)"));
    demo.run(&["rotation", "resume", "db"]).ok();
    assert_eq!(listed(&demo)[0]["paused"], false);
    demo.run(&["rotation", "cancel", "db"]).ok();
    assert_eq!(listed(&demo)[0]["phase"], "rolled back");
    assert_eq!(demo.run(&["secret", "inspect", "db"]).json()[0]["Current"], 1);
}

#[test]
fn old_versions_are_kept_or_pruned() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"1").ok();
    for value in [b"2", b"3"] {
        demo.feed(&["secret", "rotate", "db", "-", "--yes"], value).ok();
    }
    let plan = demo.run(&["secret", "prune", "--plan", "db"]).ok();
    assert!(plan.contains("destroy") && plan.contains("db"), "{plan}");
    demo.run(&["secret", "prune", "db"]).refused(2, &["cannot ask for", "--plan"]);
    let kept = demo.run(&["secret", "prune", "--keep", "1", "--yes", "db"]).ok();
    assert_eq!(kept.trim(), "db", "the first version's name is the secret's");
    assert_eq!(demo.run(&["secret", "prune", "--yes", "db"]).ok().trim(), "db_v2");
    let states: Vec<Value> = demo
        .line("secret versions db --format json")
        .json()
        .as_array()
        .unwrap()
        .iter()
        .map(|version| version["state"].clone())
        .collect();
    assert_eq!(states, ["destroyed", "destroyed", "current"]);
}

#[test]
fn a_rotation_policy_can_be_set_shown_and_removed() {
    let demo = Demo::reused(&binary());
    demo.run(&["secret", "create", "db", "--generate", "8", "--rotate-generate", "8"]).refused(2, &["--max-age"]);
    demo.run(&["secret", "create", "db", "--generate", "8", "--max-age", "90d", "--rotate-generate", "16"]).ok();
    let table = demo.run(&["secret", "ls"]).ok();
    assert!(table.contains("90d, 16 generated"), "{table}");
    demo.run(&["secret", "update", "--rotate-off", "--keep-for", "30d", "db"]).ok();
    let secret = &demo.run(&["secret", "inspect", "db"]).json()[0];
    assert_eq!((&secret["Schedule"], &secret["KeepMs"]), (&Value::Null, &(30_u64 * 86_400_000).into()));
    demo.run(&["secret", "update", "--rotate-off", "--rotate-hook", "x", "db"]).refused(2, &["--rotate-hook"]);
}
