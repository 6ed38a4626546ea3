//! Checks that a rotation of the root certificate disconnects no node, not even one that was down meanwhile, and that
//! operators can connect with their own certificates.

use std::fs::{self, File};

use harness::netns::namespaces_or_skip;
use harness::until::{exit_of, until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::cluster::namespaces::Machines;

const VALUE: &[u8] = b"canary-of-roots-0b9a";

fn fingerprint(machines: &Machines) -> String {
    let status = machines.manager().ask(&["swarm", "ca"]).unwrap();
    status["fingerprint"].as_str().unwrap_or_else(|| panic!("{status}")).to_owned()
}

#[test]
fn a_root_rotation_disconnects_no_node() {
    if !namespaces_or_skip("a_root_rotation_disconnects_no_node") {
        return;
    }
    let mut machines = Machines::cluster(&["m1", "m2", "m3", "w1", "w2"]);
    machines.manager().feed(&["secret", "create", "db", "-"], VALUE).ok();
    machines.serve("web", "db", 2, &["--constraint", "node.role==worker"]);
    let tasks = machines.wait_files("web", "db", 2, VALUE);
    let root = fingerprint(&machines);
    let token = machines.token("worker");
    machines.named_mut("w2").kill();

    // A node that is down does not block the others. The command returns and names that node.
    let output = machines.manager().run(&["swarm", "ca", "--rotate", "--yes"]);
    assert!(output.out.contains("w2") || output.err.contains("w2"), "{}{}", output.out, output.err);
    assert_eq!(output.code, 0, "{}", output.err);
    assert_ne!(fingerprint(&machines), root);
    assert_ne!(machines.token("worker"), token, "new tokens contain the new root");

    let on_w1 = tasks.iter().find(|task| task["node"] == "w1").unwrap();
    let now = machines.running("web");
    let is_untouched = now.iter().any(|task| task["pid"] == on_w1["pid"] && task["node"] == "w1");
    assert!(is_untouched, "the task on w1 keeps running: {now:?}");
    machines.named_mut("w2").start();
    machines.wait_node("w2", |node| node["status"] == "ready");
    machines.wait_files("web", "db", 2, VALUE);
    until("the old root is no longer trusted", || {
        let ca: Value = machines.manager().ask(&["swarm", "ca"])?;
        ca["retiring"].as_array()?.is_empty().then_some(())
    });
    machines.manager().feed(&["secret", "create", "afterwards", "-"], b"x").ok();
}

#[test]
fn a_root_rotation_is_awaited_through_a_long_outage() {
    if !namespaces_or_skip("a_root_rotation_is_awaited_through_a_long_outage") {
        return;
    }
    let mut machines = Machines::alone(&["m1", "w1"]);
    machines.init(0);
    // With so long an interval, a suspended worker still counts as ready, and so delays the rotation.
    machines.manager().run(&["swarm", "update", "--dispatcher-heartbeat", "1m"]).ok();
    machines.join(1);
    let worker = Pid::from_raw(machines.named("w1").pid().cast_signed()).unwrap();
    kill_process(worker, Signal::STOP).unwrap();

    let log = machines.dir.path().join("rotation.log");
    let mut command = machines.manager().command(&["swarm", "ca", "--rotate", "--yes"]);
    let file = File::create(&log).unwrap();
    let mut rotation = command.stdout(file.try_clone().unwrap()).stderr(file).spawn().unwrap();
    let printed = || fs::read_to_string(&log).unwrap();
    until("the command waits for w1", || printed().contains("waiting for w1").then_some(()));
    machines.named_mut("m1").kill();
    kill_process(worker, Signal::CONT).unwrap();
    until("the command reports the outage", || {
        assert_eq!(rotation.try_wait().unwrap(), None, "{}", printed());
        printed().contains("retrying").then_some(())
    });

    machines.named_mut("m1").start();
    assert!(exit_of(&mut rotation).success(), "{}", printed());
}

#[test]
fn an_operators_certificate_grants_the_rights_of_its_role() {
    if !namespaces_or_skip("an_operators_certificate_grants_the_rights_of_its_role") {
        return;
    }
    let machines = Machines::cluster(&["m1", "m2"]);
    let bundle = |name: &str| machines.dir.path().join(format!("{name}.pem"));
    for (name, role) in [("vera", "viewer"), ("otto", "operator"), ("ada", "admin")] {
        let out = bundle(name);
        machines.all[0].run(&["operator", "add", name, "--role", role, "--out", out.to_str().unwrap()]).ok();
    }
    let by = |name: &str, arguments: &[&str]| {
        let mut command = machines.all[1].command(arguments);
        command.env("WARDROOM_HOST", format!("wardroom://{}", machines.all[0].address));
        command.env("WARDROOM_BUNDLE", bundle(name));
        harness::process::CommandOutput::from(command.output().unwrap())
    };
    for name in ["vera", "otto", "ada"] {
        by(name, &["node", "ls"]).ok();
    }
    by("vera", &["service", "rm", "nothing"]).refused(4, &["Permission denied"]);
    by("otto", &["service", "rm", "nothing"]).refused(3, &["not found"]);
    by("otto", &["swarm", "join-token", "worker"]).refused(4, &["Permission denied"]);
    by("ada", &["swarm", "join-token", "worker"]).ok();
    machines.all[0].run(&["operator", "rm", "--yes", "ada"]).ok();
    by("ada", &["node", "ls"]).refused(4, &["removed"]);
    let audit = machines.all[0].ask(&["audit", "ls"]).unwrap().to_string();
    for word in ["operator.add", "operator.rm", "vera", "denied"] {
        assert!(audit.contains(word), "{word} is not in the audit");
    }
}
