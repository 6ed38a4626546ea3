//! Kills the leader of three daemons, and checks that the cluster goes on and loses nothing (I1).

use harness::daemon::Daemon;
use harness::until::until;
use serde_json::Value;

use crate::binary;

/// The leader's hostname, once this manager sees the given number of followers.
fn leader(manager: &Daemon, followers: usize) -> Option<String> {
    let status = manager.ask(&["raft", "status"])?;
    let is_follower = |manager: &&Value| manager["role"] == "follower";
    if status["managers"].as_array()?.iter().filter(is_follower).count() != followers {
        return None;
    }
    Some(status["leader_hostname"].as_str()?.to_owned())
}

fn secret_names(manager: &Daemon) -> Option<Vec<String>> {
    let listed = manager.ask(&["secret", "ls"])?;
    let mut names: Vec<String> =
        listed.as_array()?.iter().map(|secret| secret["name"].as_str().unwrap().to_owned()).collect();
    names.sort();
    Some(names)
}

#[test]
fn writes_go_on_after_the_leader_is_killed_and_it_catches_up() {
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let mut managers = ["m1", "m2", "m3"].map(|name| Daemon::local(&binary(), dir.path(), name));
    let [first, second, third] = &managers;
    first.run(&["swarm", "init", "--listen-addr", &first.address]).ok();
    let token = first.run(&["swarm", "join-token", "-q", "manager"]).ok();
    for other in [second, third] {
        let join = ["swarm", "join", "--token-file", "-", "--listen-addr", &other.address, &first.address];
        other.feed(&join, token.as_bytes()).ok();
    }
    first.feed(&["secret", "create", "before", "-"], b"first value").ok();

    let old_leader = until("all three managers vote", || leader(first, 2));
    managers.sort_by_key(|manager| manager.name != old_leader);
    let [killed, survivor, _] = &mut managers;
    killed.kill();
    until("another manager leads", || leader(survivor, 1).filter(|leader| *leader != old_leader));
    survivor.feed(&["secret", "create", "after", "-"], b"second value").ok();
    assert_eq!(secret_names(survivor).unwrap(), ["after", "before"]);

    killed.start();
    until("the old leader follows", || leader(killed, 2));
    assert_eq!(secret_names(killed).unwrap(), ["after", "before"]);
}
