//! Checks that a backup contains every acknowledged write, and that a restore harms no machine of the old cluster.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use harness::canary::Canary;
use harness::netns::namespaces_or_skip;
use harness::process::CommandOutput;
use harness::until::{StopOnDrop, until};

use crate::cluster::namespaces::Machines;

const VALUE: &[u8] = b"canary-of-restore-c0ffee-19";
const PASSPHRASE: &[u8] = b"correct horse battery staple\n";

#[test]
fn a_backup_taken_under_load_restores_everything_acknowledged() {
    if !namespaces_or_skip("a_backup_taken_under_load_restores_everything_acknowledged") {
        return;
    }
    let machines = Machines::cluster(&["m1", "m2", "m3"]);
    machines.manager().feed(&["secret", "create", "db", "-"], VALUE).ok();
    let acknowledged = Arc::new(Mutex::new(vec!["db".to_owned()]));
    let stop = AtomicBool::new(false);
    let file = machines.dir.path().join("backup.age");
    let path = file.to_str().unwrap();
    let before_the_backup = std::thread::scope(|scope| {
        let load = StopOnDrop(&stop);
        let writers: Vec<_> = (0..3)
            .map(|writer| {
                let acknowledged = Arc::clone(&acknowledged);
                let stop = &stop;
                let daemon = &machines.all[writer];
                scope.spawn(move || {
                    let mut number = 0;
                    while !stop.load(Ordering::Relaxed) {
                        let name = format!("w{writer}-{number}");
                        if daemon.feed(&["secret", "create", &name, "-"], VALUE).code == 0 {
                            acknowledged.lock().unwrap().push(name);
                        }
                        number += 1;
                    }
                })
            })
            .collect();
        let count = || acknowledged.lock().unwrap().len();
        until("the load has started", || (count() > 15).then_some(()));
        let secret_names = acknowledged.lock().unwrap().clone();
        machines.all[1].feed(&["backup", "create", "--passphrase-file", "-", path], PASSPHRASE).ok();
        let now = count();
        until("writes continue during the backup", || (count() > now + 3).then_some(()));
        drop(load);
        for writer in writers {
            writer.join().unwrap();
        }
        secret_names
    });
    let bytes = std::fs::read(&file).unwrap();
    assert!(bytes.starts_with(b"age-encryption.org/v1"), "the backup is an age file");
    assert_eq!(Canary::new(VALUE).found_in(&bytes), None);

    let manager = &machines.all[0];
    manager.feed(&["backup", "verify", "--passphrase-file", "-", path], PASSPHRASE).ok();
    let refused = manager.feed(&["backup", "verify", "--passphrase-file", "-", path], b"another passphrase\n");
    assert_ne!(refused.code, 0, "a wrong passphrase is refused");
    let mut damaged = bytes.clone();
    let last = damaged.len() - 20;
    damaged[last] ^= 1;
    let spoilt = machines.dir.path().join("spoilt.age");
    std::fs::write(&spoilt, damaged).unwrap();
    let refused = manager.feed(&["backup", "verify", "--passphrase-file", "-", spoilt.to_str().unwrap()], PASSPHRASE);
    assert_ne!(refused.code, 0, "a damaged backup is refused");

    // Restore on new machines in their own lab.
    drop(machines.all);
    let fresh = Machines::alone(&["m8", "m9", "w8"]);
    let address = fresh.all[0].address.clone();
    let arguments = ["backup", "restore", "--passphrase-file", "-", "--advertise-addr", &address, path];
    fresh.all[0].feed(&arguments, PASSPHRASE).ok();
    let secret_names = until("the restored manager leads", || fresh.all[0].ask(&["secret", "ls"])).to_string();
    for name in &before_the_backup {
        assert!(
            secret_names.contains(&format!("\"{name}\"")),
            "{name} was acknowledged before the backup but is missing"
        );
    }
    // Machines can join the restored cluster, and its tasks can read their secrets.
    fresh.join(1);
    fresh.join(2);
    fresh.serve("web", "db", 1, &["--constraint", "node.role==worker"]);
    fresh.wait_files("web", "db", 1, VALUE);
    assert_eq!(fresh.all[0].ask(&["audit", "ls"]).unwrap()["chain"], "unbroken");
}

fn back_up(machines: &Machines) -> String {
    let path = machines.dir.path().join("backup.age").to_str().unwrap().to_owned();
    machines.all[0].feed(&["backup", "create", "--passphrase-file", "-", &path], PASSPHRASE).ok();
    path
}

/// Restores a backup on the first machine, at its old address.
fn restore(machines: &Machines, path: &str) -> CommandOutput {
    let first = &machines.all[0];
    first.feed(&["backup", "restore", "--passphrase-file", "-", "--advertise-addr", &first.address, path], PASSPHRASE)
}

fn wait_until_left_behind(machines: &Machines, name: &str) {
    until(&format!("doctor on {name} reports the restore"), || {
        let doctor = machines.named(name).run(&["doctor"]);
        (doctor.code != 0 && doctor.out.contains("restored or forced")).then_some(())
    });
}

#[test]
fn a_restore_does_not_make_the_old_managers_delete_their_data() {
    if !namespaces_or_skip("a_restore_does_not_make_the_old_managers_delete_their_data") {
        return;
    }
    // The backup has m2 as a manager, and w3 as a worker.
    let mut machines = Machines::cluster(&["m1", "m2", "w3"]);
    let backup = back_up(&machines);
    machines.manager().run(&["node", "promote", "w3"]).ok();
    machines.wait_node("w3", |node| node["manager_status"] == "reachable");
    machines.manager().feed(&["secret", "create", "newer", "-"], VALUE).ok();
    machines.named("m1").run(&["swarm", "leave", "--force"]).ok();
    let refused = restore(&machines, &backup);
    assert!(refused.code != 0 && refused.err.contains("still has running managers"), "{}", refused.err);

    machines.named_mut("m2").kill();
    machines.named_mut("w3").kill();
    restore(&machines, &backup).ok();
    machines.named("m1").run(&["swarm", "update", "--old-cluster-gone", "--yes"]).ok();
    // Each returns alone, so that it has no leader of its own to contradict the restored one.
    for name in ["m2", "w3"] {
        machines.named_mut(name).start();
        wait_until_left_behind(&machines, name);
        machines.named_mut(name).kill();
    }
    machines.named_mut("m2").start();
    machines.named_mut("w3").start();
    until("the old cluster has its data", || machines.named("m2").ask(&["secret", "inspect", "newer"]));

    machines.named_mut("w3").kill();
    wait_until_left_behind(&machines, "m2");
    let names_m2 = || machines.named("m1").run(&["status"]).out.contains("former node m2");
    assert!(names_m2());
    machines.named("m2").run(&["swarm", "leave", "--force"]).ok();
    assert!(!names_m2());
}

#[test]
fn a_worker_that_joined_after_the_backup_is_reported_until_it_leaves() {
    if !namespaces_or_skip("a_worker_that_joined_after_the_backup_is_reported_until_it_leaves") {
        return;
    }
    let machines = Machines::alone(&["m1", "w1"]);
    machines.init(0);
    let manager = machines.named("m1");
    manager.feed(&["secret", "create", "db", "-"], VALUE).ok();
    let backup = back_up(&machines);
    machines.join(1);
    machines.serve("web", "db", 1, &["--constraint", "node.role==worker"]);
    let file = machines.file(&machines.wait_files("web", "db", 1, VALUE)[0], "db").unwrap();
    manager.run(&["swarm", "leave", "--force"]).ok();
    restore(&machines, &backup).ok();

    wait_until_left_behind(&machines, "w1");
    let names_w1 = || manager.run(&["status"]).out.contains("former node w1");
    assert!(names_w1());
    manager.run(&["secret", "revoke", "db", "--yes"]).refused(1, &["tasks on w1, which joined after"]);
    assert!(file.exists(), "its tasks keep running");
    machines.named("w1").run(&["swarm", "leave"]).ok();
    assert!(!file.exists() && !names_w1());
}

#[test]
fn a_worker_keeps_a_value_from_after_the_backup_until_the_restore_is_confirmed() {
    if !namespaces_or_skip("a_worker_keeps_a_value_from_after_the_backup_until_the_restore_is_confirmed") {
        return;
    }
    let machines = Machines::cluster(&["m1", "w1"]);
    let manager = machines.named("m1");
    manager.feed(&["secret", "create", "db", "-"], VALUE).ok();
    machines.serve("web", "db", 1, &["--constraint", "node.role==worker"]);
    let backup = back_up(&machines);
    manager.feed(&["secret", "rotate", "db", "-", "--yes"], b"newer").ok();
    let file = machines.file(&machines.wait_files("web", "db", 1, b"newer")[0], "db").unwrap();
    manager.run(&["swarm", "leave", "--force"]).ok();
    machines.namespaces.host(1).unplug();
    restore(&machines, &backup).ok();
    assert!(manager.run(&["swarm", "update", "--old-cluster-gone", "--plan"]).ok().contains("no report yet from w1"));
    machines.namespaces.host(1).plug_in();

    let names_value = || manager.run(&["status"]).out.contains("w1 has values that are newer than the backup: db@2");
    until("status names the newer value", || names_value().then_some(()));
    assert!(manager.run(&["swarm", "update", "--old-cluster-gone", "--plan"]).ok().contains("lose db@2"));
    manager.feed(&["secret", "rotate", "db", "-", "--yes", "--detach"], b"newest").ok();
    assert!(names_value(), "the reused number is another version");
    assert!(manager.run(&["status"]).out.contains("db@2 (rotated here since)"));
    assert_eq!(std::fs::read(&file).unwrap(), b"newer");

    manager.run(&["swarm", "update", "--old-cluster-gone"]).refused(2, &["--yes"]);
    let confirmed = manager.run(&["swarm", "update", "--old-cluster-gone", "--yes"]);
    assert!(confirmed.err.contains("lose db@2"), "{}", confirmed.err);
    assert!(confirmed.code == 0 && confirmed.err.contains("only on w1 is down while"), "{}", confirmed.err);
    machines.wait_files("web", "db", 1, b"newest");
    assert!(!names_value());
    let revoked = manager.run(&["secret", "revoke", "db", "--yes"]);
    assert!(!revoked.err.contains("tasks on w1"), "{}", revoked.err);
}

#[test]
fn a_value_that_was_stored_again_reaches_all_workers_without_the_backups_value() {
    if !namespaces_or_skip("a_value_that_was_stored_again_reaches_all_workers_without_the_backups_value") {
        return;
    }
    store_a_value_again_after(|_| ());
    // As after a reboot, the workers have tasks that the backup does not know.
    store_a_value_again_after(|machines| drop(machines.named("m1").run(&["service", "update", "--force", "web"]).ok()));
}

fn store_a_value_again_after(change: impl Fn(&Machines)) {
    let machines = Machines::cluster(&["m1", "w1", "w2"]);
    let (manager, log) = (machines.named("m1"), machines.dir.path().join("seen"));
    manager.feed(&["secret", "create", "db", "-"], b"old\n").ok();
    let hook = format!("sh -c 'cat $WARDROOM_SECRETS_DIR/db >>{}'", log.display());
    let create = "service create --name web --executor files --mode global --secret db --update-monitor 1s";
    manager.run(&create.split(' ').chain(["--reload-cmd", &hook]).collect::<Vec<_>>()).ok();
    let backup = back_up(&machines);
    change(&machines);
    for value in ["between\n", "newer\n"] {
        manager.feed(&["secret", "rotate", "db", "-", "--yes"], value.as_bytes()).ok();
    }
    manager.run(&["swarm", "leave", "--force"]).ok();
    restore(&machines, &backup).ok();
    until("both have reported", || (manager.run(&["status"]).out.matches("backup: db@3").count() == 2).then_some(()));

    let has_seen = |value| std::fs::read_to_string(&log).unwrap().ends_with(value).then_some(());
    until("the manager's task has the backup's value", || has_seen("old\n"));
    std::fs::write(&log, "").unwrap();
    manager.feed(&["secret", "rotate", "db", "-", "--yes", "--detach"], b"newer\n").ok();
    until("that task does not wait for the workers", || has_seen("newer\n"));
    manager.run(&["swarm", "update", "--old-cluster-gone", "--yes"]).ok();
    until("the rotation is done", || manager.run(&["rotation", "ls"]).out.contains("done").then_some(()));
    assert_eq!(std::fs::read_to_string(&log).unwrap(), "newer\n".repeat(3));
}
