//! Provokes findings, types the command that each suggests, and checks its effect.

use harness::daemon::Daemon;
use harness::until::until;
use serde_json::Value;

use super::{begins, cluster, ends, line, operator};
use crate::daemon::lifecycle::{daemon, join, scratch};

/// Runs the finding's command with `more` arguments, and waits for the finding's end.
fn fix(manager: &Daemon, name: &str, more: &str) -> String {
    let command = format!("{} {more}", begins(manager, name)["command"].as_str().unwrap());
    let printed = line(manager, command.trim().strip_prefix("wardroom ").unwrap());
    ends(manager, name);
    printed
}

fn value(manager: &Daemon, name: &str) -> String {
    line(manager, &format!("run --env VALUE={name} -- printenv VALUE"))
}

#[test]
fn the_fixes_for_services_work() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let mounts = "--mount type=bind,src=/run/wardroom,dst=/w --mount type=bind,src=/etc,dst=/e";
    line(manager, &format!("service create -d --name proxy --replicas 0 --no-resolve-image {mounts} proxy"));
    fix(manager, "mount/proxy", "--no-resolve-image");
    let spec = manager.ask(&["service", "inspect", "proxy"]).unwrap()[0]["Spec"].to_string();
    assert!(spec.contains("/etc") && !spec.contains("/run/wardroom"), "{spec}");

    manager.feed(&["secret", "create", "db", "-"], b"one").ok();
    let seen = dir.path().join("seen");
    let script = format!("cat $WARDROOM_SECRETS_DIR/db > {}; exec sleep 1000", seen.display());
    let create = "service create --name web --update-monitor 1s --secret source=db,on-change=swap -- sh -c";
    manager.run(&create.split(' ').chain([script.as_str()]).collect::<Vec<_>>()).ok();
    manager.feed(&["secret", "rotate", "db", "-", "--yes"], b"two").ok();
    line(manager, "secret revoke db@2 --yes");
    line(manager, "secret revoke db@1 --yes");
    // A restart would leave the service without a task.
    assert_eq!(begins(manager, "earlier-value/web/db")["command"], "wardroom why web db");
    assert!(manager.run(&["why", "web", "db"]).out.contains("secret rotate db FILE"));
    manager.feed(&["secret", "rotate", "db", "-", "--yes"], b"three").ok();
    line(manager, "service update --force web");
    assert_eq!(std::fs::read_to_string(&seen).unwrap(), "three");
    line(manager, "service update --secret-rm db web");
    std::fs::remove_file(&seen).unwrap();
    fix(manager, "earlier-value/web/db", "");
    assert_eq!(std::fs::read_to_string(&seen).unwrap(), "");
}

#[test]
fn the_fixes_for_secrets_work() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    line(manager, "secret create old --generate 9 --max-age 1s");
    let before = value(manager, "old");
    let command = begins(manager, "secret-age/old")["command"].as_str().unwrap().replace("wardroom ", "");
    line(manager, &format!("{command} --generate 9 --yes"));
    assert_ne!(value(manager, "old"), before);

    let worker = daemon(dir.path(), "w1");
    join(&worker, manager, "worker").ok();
    line(manager, "secret create db --generate 9");
    line(manager, "service create --name far --executor files --constraint node.hostname==w1 --secret db");
    line(manager, "node rm --force w1");
    line(manager, "service rm far");
    let lost = value(manager, "db");
    let command = begins(manager, "open-copies/db")["command"].as_str().unwrap().replace("wardroom ", "");
    let line_with_value = format!("{command} --generate 9 --yes");
    manager.run(&line_with_value.split(' ').collect::<Vec<_>>()).refused(1, &["never confirmed"]);
    assert_ne!(value(manager, "db"), lost);
    until("the finding names the old version", || {
        begins(manager, "open-copies/db")["command"].as_str()?.ends_with("db@1").then_some(())
    });
    assert!(fix(manager, "open-copies/db", "--yes").contains("written off: db v1"));
}

#[test]
fn the_fixes_for_a_paused_rotation_and_an_exposed_value_work() {
    const KEY: &str = "k3Vq9-zXw71-Lm40p";
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    manager.feed(&["secret", "create", "db", "-"], KEY.as_bytes()).ok();
    line(manager, &format!("service create -d --name old --replicas 0 -e KEY={KEY} -- true"));
    fix(manager, "exposed-value/old/KEY", "--generate 32 --yes");
    assert!(!value(manager, "db").contains(KEY));

    let create = "service create --name web --replicas 2 --update-monitor 1s --update-delay 3s";
    let script = "cat $WARDROOM_SECRETS_DIR/db; echo; exec sleep 1000";
    let rest = ["--secret", "source=db,on-change=restart", "--", "sh", "-c", script];
    manager.run(&create.split(' ').chain(rest).collect::<Vec<_>>()).ok();
    line(manager, "secret rotate db --generate 32 --yes --detach");
    line(manager, "rotation pause db");
    fix(manager, "rotation-paused/db", "");
    until("both tasks were restarted", || (line(manager, "service logs web").lines().count() == 4).then_some(()));
}

#[test]
fn a_fix_says_whether_the_caller_may_run_it() {
    let dir = scratch();
    let mut managers = cluster(dir.path(), 1);
    let ben = operator(&managers[0], dir.path(), "ben", "operator");
    let status: Value = serde_json::from_slice(&ben("status --format json").stdout).unwrap();
    let mut findings = status["findings"].as_array().unwrap().iter();
    let autolock = findings.find(|finding| finding["name"] == "autolock").unwrap();
    assert!(autolock["why"].as_str().unwrap().ends_with("needs an admin"), "{autolock}");
    assert_eq!(ben("swarm update --autolock=true").status.code(), Some(4));

    let manager = &mut managers[0];
    assert!(!begins(manager, "autolock").to_string().contains("needs an admin"));
    fix(manager, "autolock", "");
    assert_eq!(manager.stop(), 0);
    manager.start();
    assert!(manager.run(&["secret", "ls"]).err.contains("needs to be unlocked"));
}
