//! Checks `service logs`: each line names its task, and `--follow` misses no line while the leader changes.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};

use harness::process::Demo;
use harness::until::until;

use crate::binary;

#[test]
fn log_lines_are_shown_with_their_task_and_node() {
    let demo = Demo::reused(&binary());
    demo.run(&[
        "service",
        "create",
        "--name",
        "web",
        "--detach",
        "--replicas",
        "2",
        "--",
        "sh",
        "-c",
        "echo out; echo err >&2; exec sleep 1000",
    ])
    .ok();
    let output = until("the lines of both tasks have arrived", || {
        let output = demo.run(&["service", "logs", "web"]);
        (output.out.lines().count() == 2 && output.err.lines().count() == 2).then_some(output)
    });
    for line in output.out.lines() {
        let (prefix, text) = line.split_once("| ").unwrap();
        assert_eq!(text, "out");
        assert!(prefix.starts_with("web.") && prefix.contains("@worker-"), "{line}");
    }
    let raw = demo.run(&["service", "logs", "--raw", "--tail", "1", "web.1"]);
    assert_eq!((raw.out.lines().count() + raw.err.lines().count(), raw.code), (1, 0), "{} {}", raw.out, raw.err);
    let bare = demo.run(&["service", "logs", "--no-task-ids", "web.1"]).ok();
    assert!(bare.starts_with("web.1@worker-"), "{bare}");
}

#[test]
fn a_long_line_continues_in_further_lines_without_its_secrets() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "pw", "-"], b"c4n4ry-of-this-test").ok();
    // The value is where the first part of the line ends.
    let script = "printf '%016380d' 0; cat $WARDROOM_SECRETS_DIR/pw; printf '%023600d\\n' 0; exec sleep 1000";
    demo.run(&["service", "create", "--name", "web", "--detach", "--secret", "pw", "--", "sh", "-c", script]).ok();
    let logs = ["service", "logs", "--raw", "web"];
    let output = until("the line has arrived", || {
        let output = demo.run(&logs).ok();
        (output.len() > 39_000).then_some(output)
    });
    assert_eq!(output.lines().count(), 3);
    assert_eq!(output.replace('\n', ""), format!("{}•••••{}", "0".repeat(16_380), "0".repeat(23_600)));
}

/// Kills the command on drop, so also after a failed test.
struct Follower(Child);

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn followed_logs_show_each_line_once_across_changes_of_the_leader() {
    let demo = Demo::empty(&binary());
    let counts = "n=0; while :; do n=$((n+1)); echo $n; sleep 0.05; done";
    let create = ["service", "create", "--name", "web", "--detach", "--replicas", "2", "--", "sh", "-c", counts];
    demo.run(&create).ok();
    let mut command = demo.command(&["service", "logs", "--follow", "web"]);
    let mut follower = Follower(command.stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(follower.0.stdout.take().unwrap()).lines();
    let mut had: BTreeMap<String, u64> = BTreeMap::new();
    let mut read_until = |least: u64| {
        while had.len() < 2 || had.values().any(|number| *number < least) {
            let line = lines.next().expect("the log continues").unwrap();
            let (task, number) = line.split_once('|').unwrap();
            let before = had.insert(task.trim().to_owned(), number.trim().parse().unwrap());
            assert_eq!(had[task.trim()], before.unwrap_or(0) + 1, "{line}: a line is missing or repeated");
        }
        had.values().copied().max().unwrap()
    };
    let mut reached = read_until(5);
    for _ in 0..2 {
        demo.run(&["swarm", "step-down"]).ok();
        reached = read_until(reached + 5);
    }
}
