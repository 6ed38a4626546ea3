//! Checks that managers' keys, join tokens and unlock keys are only in protected memory that is never swapped, and that
//! a locked manager has none. Buffers through which they have passed must be empty.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use harness::canary::Canary;
use harness::daemon::Daemon;
use harness::holder::Holder;
use harness::keyring::Keys;
use harness::memory;
use harness::netns::namespaces_or_skip;
use harness::until::until;

use crate::cluster::namespaces::Machines;
use crate::cluster::residues::{TIMEOUT, check_memory, managers, traces};

const VALUE: &[u8] = b"canary-of-keys-71c0d2";

#[test]
fn a_managers_keys_are_in_protected_memory_only() {
    if !namespaces_or_skip("a_managers_keys_are_in_protected_memory_only") {
        return;
    }
    let machines = Machines::cluster(&["m1", "m2", "m3", "w1"]);
    machines.manager().feed(&["secret", "create", "db", "-"], VALUE).ok();
    machines.serve("web", "db", 2, &[]);
    machines.wait_files("web", "db", 2, VALUE);
    let keys: Vec<Keys> = managers(&machines).map(|manager| Keys::read(&keyring(manager), None)).collect();
    let canary = canary_of(&keys);
    for (name, key) in keys.iter().flat_map(Keys::all) {
        let holder = Holder::of(key);
        assert!(!traces(holder.pid(), &canary).is_empty(), "the search finds the {name} in unprotected memory");
    }
    for daemon in &machines.all {
        check_keys(daemon, &canary);
    }
}

/// The token is created, shown by a follower, and used to join. No process may keep it in a buffer.
#[test]
fn a_join_token_is_erased_from_memory_after_use() {
    if !namespaces_or_skip("a_join_token_is_erased_from_memory_after_use") {
        return;
    }
    let machines = Machines::alone(&["m1", "m2", "w1"]);
    machines.init(0);
    machines.join(1);
    let follower = &machines.all[1];
    let token = follower.run(&["swarm", "join-token", "-q", "--rotate", "worker"]).ok();
    assert_eq!(follower.run(&["swarm", "join-token", "-q", "worker"]).ok(), token);
    let arguments = ["swarm", "join", "--token-file", "-", &follower.address];
    machines.all[2].feed(&arguments, token.as_bytes()).ok();
    let (_, secret) = token.trim().rsplit_once('-').unwrap();
    let canary = Canary::new(secret.as_bytes());
    assert!(!traces(Holder::of(token.as_bytes()).pid(), &canary).is_empty());
    for daemon in &machines.all {
        check_memory(daemon, &canary);
    }
}

/// The leader creates the unlock key. A follower shows it and is later unlocked with it. No disk contains the key.
#[test]
fn a_locked_manager_has_no_keys_and_an_unlocked_one_protects_them() {
    if !namespaces_or_skip("a_locked_manager_has_no_keys_and_an_unlocked_one_protects_them") {
        return;
    }
    let mut machines = Machines::cluster(&["m1", "m2"]);
    machines.manager().feed(&["secret", "create", "db", "-"], VALUE).ok();
    let follower = if machines.leader() == "m1" { "m2" } else { "m1" };
    machines.named(follower).run(&["swarm", "update", "--autolock=true"]).ok();
    let text = machines.named(follower).run(&["swarm", "unlock-key", "-q"]).ok();
    let file = keyring(machines.named(follower));
    until("the keyring file needs the unlock key", || locks(&file).then_some(()));
    let canary = canary_of(&[Keys::read(&file, Some(&text))]);
    check_keys(machines.named(follower), &canary);

    let daemon = machines.named_mut(follower);
    assert_eq!(daemon.stop(), 0);
    daemon.start();
    daemon.run(&["secret", "ls"]).refused(5, &["Swarm is encrypted"]);
    assert!(traces(daemon.pid(), &canary).is_empty(), "a key is in the memory of a locked manager");
    assert_eq!(canary.found_below(&daemon.state_dir), [""; 0], "a key is on the disk of a locked manager");
    daemon.feed(&["swarm", "unlock"], text.as_bytes()).ok();
    machines.wait_node(follower, |node| node["manager_status"] != "unreachable");
    check_keys(machines.named(follower), &canary);
}

/// Finds all of these keys, and the unlock keys also as text.
fn canary_of(keys: &[Keys]) -> Canary {
    let texts: Vec<String> = keys.iter().map(Keys::unlock_key_text).collect();
    let keys = keys.iter().flat_map(Keys::all).map(|(_, key)| key.as_slice());
    Canary::of_all(keys.chain(texts.iter().map(String::as_bytes)))
}

/// Whether the keyring file no longer contains the unlock key. `core/keys/FORMAT.md` specifies this byte.
fn locks(keyring: &Path) -> bool {
    std::fs::read(keyring).is_ok_and(|bytes| bytes.get(10) == Some(&1))
}

fn keyring(manager: &Daemon) -> PathBuf {
    manager.state_dir.join("manager/keyring")
}

/// Checks that no key is in readable memory. On a kernel without `memfd_secret`, it may be in memory that is never
/// swapped. Waits for connections that are being closed, because their buffers are erased only then.
fn check_keys(daemon: &Daemon, keys: &Canary) {
    let mut last = Vec::new();
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        let mut seen = memory::scan(daemon.pid(), keys).unwrap();
        if seen.hidden == 0 {
            seen.hits.retain(|hit| hit.can_be_swapped);
        }
        if seen.hits.is_empty() {
            return;
        }
        last = seen.hits;
        std::thread::park_timeout(Duration::from_millis(100));
    }
    panic!("a key is in the memory of {}: {last:#?}", daemon.name);
}
