//! Checks that messages arrive, also after a failure of the receiver or of the leader, and that nothing else does.

use harness::canary::Canary;
use harness::daemon::Daemon;
use harness::receiver::Receiver;
use harness::skip::root_or_skip;
use harness::small_disk::SmallDisk;
use harness::until::until;
use serde_json::Value;

use super::{begins, certificate, cluster, ends, line};
use crate::cli::backup::{IDENTITY, RECIPIENT};
use crate::daemon::lifecycle::{daemon, join, scratch};

fn arrives(receiver: &Receiver, kind: &str, name: &str) -> Value {
    let bodies = || receiver.accepted().into_iter().map(|request| request.body);
    until(&format!("{kind} {name} arrives"), || bodies().find(|body| body["type"] == kind && body["name"] == name))
}

#[test]
fn a_message_arrives_although_the_leader_is_killed_before_it() {
    let dir = scratch();
    let mut managers = cluster(dir.path(), 3);
    let receiver = Receiver::start();
    line(&managers[0], &format!("alert add pager webhook --url {}", receiver.url("/")));
    receiver.answer_with(503);
    managers[0].feed(&["secret", "create", "tls", "-"], &certificate(3)).ok();
    begins(&managers[0], "secret-ends/tls");
    assert_eq!(begins(&managers[0], "alert-delivery/pager")["why"], "the server responded with status 503");

    let name = until("a manager leads", || {
        Some(managers[0].ask(&["raft", "status"])?["leader_hostname"].as_str()?.to_owned())
    });
    let leader = (1..=3).position(|number| name == format!("m{number}")).unwrap();
    managers.remove(leader).kill();
    receiver.answer_with(200);
    let message = arrives(&receiver, "began", "secret-ends/tls");
    assert_eq!((&message["cluster"], &message["command"]), (&"prod".into(), &"wardroom secret rotate tls".into()));
    assert_eq!(arrives(&receiver, "began", &format!("manager-down/{name}"))["severity"], "failure");
    ends(&managers[0], "alert-delivery/pager");
}

#[test]
fn an_address_is_a_secret_and_is_tested_before_it_is_stored() {
    const TOKEN: &str = "T0Xw8Lk2Qp9Zr5Vb7Nm4";
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let receiver = Receiver::start();
    let key = dir.path().join("key");
    std::fs::write(&key, "\u{feff}signing-key\r\n").unwrap();
    let add = |address: &str| {
        let words = ["alert", "add", "pager", "webhook", "--url-file", "-", "--key-file", key.to_str().unwrap()];
        manager.feed(&words, address.as_bytes())
    };
    add(&format!("hooks.example/{TOKEN}")).refused(2, &["invalid address"]);
    manager
        .feed(&["alert", "add", "a", "webhook", "--url", &receiver.url("/"), "--key-file", "-"], b"\n")
        .refused(2, &["empty"]);
    let address = format!("\"http://ada:p%40ss@{}/{TOKEN}\"\n", receiver.address);
    receiver.answer_with(404);
    add(&address).refused(7, &["status 404", "nothing was stored"]);
    receiver.answer_with(200);
    add(&address).ok();
    let test = &receiver.accepted()[0];
    assert_eq!((&test.body["type"], test.headers["authorization"].as_str()), (&"test".into(), "Basic YWRhOnBAc3M="));
    assert!(test.headers["webhook-signature"].starts_with("v1,"));
    let outputs = ["alert ls --format json", "audit ls", "status --all"].map(|words| line(manager, words)).concat();
    assert!(outputs.contains("127.0.0.1") && !outputs.contains(TOKEN) && !manager.log().contains(TOKEN));
    assert_eq!(Canary::new(TOKEN.as_bytes()).found_below(dir.path()), Vec::<String>::new());
}

#[test]
fn a_replaced_receiver_keeps_its_address_unless_its_kind_changes() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let receiver = Receiver::start();
    line(manager, &format!("alert add pager webhook --heartbeat 0 --url {}", receiver.url("/")));
    let add = |words: &str| manager.run(&["alert", "add"].into_iter().chain(words.split(' ')).collect::<Vec<_>>());
    add("pager webhook").refused(7, &["already exists", "--replace"]);
    for without_address in ["pager slack --heartbeat 1s", "other webhook --heartbeat 1s", "pager webhook"] {
        add(&format!("{without_address} --replace")).refused(2, &["--url-file"]);
    }
    assert!(line(manager, "alert add pager webhook --replace --heartbeat 1s").contains("at the same address"));
    until("a heartbeat arrives", || {
        receiver.accepted().iter().any(|request| request.body["type"] == "heartbeat").then_some(())
    });
}

fn add_hook(manager: &Daemon, dir: &std::path::Path) -> std::path::PathBuf {
    let hook_log = dir.join("told");
    harness::executable::write(&dir.join("m1/hooks/page"), format!("#!/bin/sh\ncat >> {}\n", hook_log.display()));
    line(manager, "alert add script hook --program page");
    hook_log
}

#[test]
fn grave_actions_are_told_at_once() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let hook_log = add_hook(manager, dir.path());
    let path = dir.path().display();
    line(manager, &format!("operator add cleo --role viewer --out {path}/cleo"));
    line(manager, &format!("operator add ada --role admin --out {path}/ada"));
    line(manager, "operator add ci --role runner --secret a");
    line(manager, &format!("backup create -r {RECIPIENT} {path}/b.age"));
    line(manager, "swarm update --autolock=true -y");
    let expected = ["new-admin", "new-runner", "backup-read", "unlock-key-read"];
    let events = until("the hook has got all events", || {
        let text = std::fs::read_to_string(&hook_log).ok()?;
        let messages = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let names: Vec<Value> =
            messages.filter(|message| message["type"] == "event").map(|message| message["name"].clone()).collect();
        (names.len() >= expected.len()).then_some(names)
    });
    assert_eq!(events[..expected.len()], expected);
}

#[test]
fn a_healthy_cluster_with_rotations_sends_only_heartbeats() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let receiver = Receiver::start();
    line(manager, "secret create --generate 32 db");
    line(manager, "service create --name web --executor files --secret db");
    line(manager, &format!("alert add pager webhook --heartbeat 1s --url {}", receiver.url("/")));
    until("ten heartbeats have arrived", || {
        line(manager, "secret rotate -y --generate 32 db");
        (receiver.accepted().len() > 10).then_some(())
    });
    // The disk of a busy test machine may really be slow.
    let is_expected = |body: &Value| body["type"] == "heartbeat" || body["check"] == "slow-disk";
    let others: Vec<Value> =
        receiver.accepted().into_iter().skip(1).map(|request| request.body).filter(|body| !is_expected(body)).collect();
    assert_eq!(others, Vec::<Value>::new());
}

#[test]
fn findings_are_sent_while_the_disk_has_no_room_to_record_them() {
    if !root_or_skip("findings_are_sent_while_the_disk_has_no_room_to_record_them") {
        return;
    }
    let dir = scratch();
    let disk = SmallDisk::mount(dir.path().join("m1"));
    let mut manager = cluster(dir.path(), 1).remove(0);
    let mut worker = daemon(dir.path(), "w1");
    join(&worker, &manager, "worker").ok();
    let receiver = Receiver::start();
    line(&manager, &format!("alert add pager webhook --url {}", receiver.url("/")));
    assert!(manager.run(&["status"]).out.contains("has less than 512 MiB free"));
    let fill = disk.fill();
    let create = |number: u32| manager.feed(&["secret", "create", &format!("s{number}"), "-"], &vec![b'a'; 400_000]);
    assert!((0..60).any(|number| create(number).code != 0), "the disk gets full");
    arrives(&receiver, "began", "manager-trouble/m1");
    worker.kill();
    arrives(&receiver, "began", "node-down/w1");
    line(&manager, "alert test pager");

    std::fs::remove_file(fill).unwrap();
    arrives(&receiver, "ended", "manager-trouble/m1");
    let is_beginning = |body: &Value| body["type"] == "began" && body["name"] == "node-down/w1";
    assert_eq!(receiver.accepted().iter().filter(|request| is_beginning(&request.body)).count(), 1);
    manager.kill();
}

#[test]
fn a_message_that_is_refused_for_good_holds_up_no_other() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let receiver = Receiver::start();
    line(manager, &format!("alert add pager webhook --url {}", receiver.url("/")));
    receiver.answer_with(400);
    manager.feed(&["secret", "create", "refused", "-"], &certificate(3)).ok();
    until("the message is dropped", || manager.run(&["alert", "ls"]).err.contains("were dropped").then_some(()));
    receiver.answer_with(200);
    manager.feed(&["secret", "create", "later", "-"], &certificate(3)).ok();
    arrives(&receiver, "began", "secret-ends/later");
    ends(manager, "alert-delivery/pager");
}

#[test]
fn a_receiver_is_told_that_it_gets_no_more_alerts() {
    let dir = scratch();
    let manager = &cluster(dir.path(), 1)[0];
    let [first, second] = [Receiver::start(), Receiver::start()];
    let has_received = |receiver: &Receiver, words: &str| {
        receiver.accepted().iter().any(|request| request.body["text"].as_str().is_some_and(|text| text.contains(words)))
    };
    line(manager, &format!("alert add pager webhook --url {}", first.url("/")));
    line(manager, &format!("alert add pager webhook --replace --url {}", second.url("/")));
    assert!(has_received(&first, "has a new address"));
    line(manager, "alert rm pager");
    assert!(has_received(&second, "was removed"));
}

#[test]
fn a_restored_copy_sends_nothing_until_the_old_cluster_is_gone() {
    let dir = scratch();
    let mut original = cluster(dir.path(), 1).remove(0);
    let receiver = Receiver::start();
    line(&original, &format!("alert add pager webhook --heartbeat 1s --url {}", receiver.url("/")));
    let backup = dir.path().join("b.age").display().to_string();
    line(&original, &format!("backup create -r {RECIPIENT} {backup}"));
    original.kill();
    let copy = daemon(dir.path(), "spare");
    let restore = ["backup", "restore", "-i", "-", "--listen-addr", &copy.address, &backup];
    let before = receiver.accepted().len();
    copy.feed(&restore, IDENTITY.as_bytes()).ok();
    copy.feed(&["secret", "create", "tls", "-"], &certificate(3)).ok();
    begins(&copy, "secret-ends/tls");
    assert_eq!(begins(&copy, "old-cluster")["what"], "alerts are on hold");
    copy.run(&["alert", "test", "pager"]).refused(7, &["--old-cluster-gone"]);
    assert_eq!(receiver.accepted().len(), before);
    line(&copy, "swarm update --old-cluster-gone");
    arrives(&receiver, "began", "secret-ends/tls");
}
