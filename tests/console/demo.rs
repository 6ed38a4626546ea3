//! Checks what a presenter needs of `wardroom demo`: its past, its slow motion, and its address in a second terminal.

use std::process::Command;

use harness::process::{CommandOutput, Demo};
use harness::terminal::Terminal;
use harness::until::until;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use crate::binary;

fn age(record: &Value) -> SignedDuration {
    Timestamp::now().duration_since(record["time"].as_str().unwrap().parse().unwrap())
}

#[test]
fn a_new_demo_has_a_past_and_is_healthy_in_the_present() {
    let dir = tempfile::tempdir().unwrap();
    let demo = Demo::at(&binary(), &dir.path().join("d"), &[]);
    until("the samples are there", || demo.output().contains("wardroom is ready").then_some(()));
    assert!(!demo.output().contains("could not be created"), "{}", demo.output());

    let records = demo.line("audit ls --format json").json();
    let records = records["records"].as_array().unwrap();
    let oldest = |field: &str, value: &str| {
        let ages = records.iter().filter(|record| record[field] == value).map(age);
        ages.max().unwrap_or_else(|| panic!("no record has the {field} {value}"))
    };
    assert_eq!(oldest("action", "cluster.bootstrap").as_hours(), 30 * 24);
    for action in ["alert.add", "secret.rotate", "backup.read", "leader.step-down"] {
        assert!(oldest("action", action).as_hours() > 0, "{action}");
    }
    assert!(oldest("outcome", "denied").as_hours() > 0);
    assert_eq!(oldest("action", "service.create").as_hours(), 0);
    assert_eq!(oldest("object", "prod.MAIL_FROM").as_hours(), 6 * 24, "a rehearsal does not set the time back");
    demo.line("audit verify").ok();

    demo.line("alert test").ok();
    assert!(demo.dir.join("alerts.log").exists());
    let [key, backup] = ["key.txt", "second.age"].map(|name| demo.dir.join("backups").join(name));
    demo.run(&["backup", "verify", "--identity-file", key.to_str().unwrap(), backup.to_str().unwrap()]).ok();
    let status = demo.line("status").out;
    assert!(!status.contains("clock") && !status.contains("maximum age"), "{status}");
}

#[test]
fn in_slow_motion_a_rotation_succeeds_and_only_a_lost_leader_is_replaced() {
    let demo = Demo::empty(&binary());
    demo.line("swarm update --dispatcher-heartbeat 1s").ok();
    demo.line("secret create pin --generate 24").ok();
    demo.line("service create --name web --update-monitor 0s --secret pin -- sleep 1000").ok();
    let mut terminal = Terminal::open(&binary(), &["--host", &demo.host()], &[], 24, 80);
    terminal.shows("Try: ");
    terminal.keys("Z");
    terminal.until("the header shows slow motion", |screen| screen.lines().next().unwrap().contains("slow"));

    demo.line("secret rotate -y pin --generate 24").ok();
    let nodes = demo.line("node ls --format json").json();
    let leader = nodes.as_array().unwrap().iter().find(|node| node["manager_status"] == "leader").unwrap();
    let leader = leader["hostname"].as_str().unwrap();
    let stopped = demo.run(&["demo", "fault", "stop", leader]).ok();
    assert!(stopped.ends_with("it was the leader\n"), "the command does not wait for the election: {stopped}");
    terminal.shows(&format!("replaced {leader}"));
    demo.line("secret rotate -y pin --generate 24").ok();
    let records = demo.line("audit ls").ok();
    assert!(!records.contains("ready -> "), "no worker has seemed to fail:\n{records}");

    demo.line("demo slow off").ok();
    terminal.until("the header shows full speed", |screen| !screen.lines().next().unwrap().contains("slow"));
}

#[test]
fn a_second_terminal_is_told_the_address_of_a_demo_and_does_not_use_it() {
    let home = tempfile::tempdir().unwrap();
    let demo = Demo::at(&binary(), &home.path().join("wardroom-demo"), &["--empty"]);
    for line in ["status", "secret create pin --generate 24"] {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).env_clear().env("HOME", home.path()).env("TMPDIR", home.path());
        CommandOutput::from(command.output().unwrap()).refused(1, &[&format!("--host {}", demo.host())]);
    }
    assert_eq!(demo.line("secret ls -q").ok(), "");
}
