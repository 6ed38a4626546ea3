//! Checks a secret's lifecycle on the command line: create, grant, deliver, rotate, refuse, revoke, audit (I3-I9).

use std::path::{Path, PathBuf};

use harness::canary::Canary;
use harness::process::Demo;
use harness::until::until;
use serde_json::Value;

use crate::binary;

const FIRST: &[u8] = b"first-canary-7f3a9c51e0";
const SECOND: &[u8] = b"second-canary-b82d4460aa";

/// The file with this target of each running task, on the host.
fn holders(demo: &Demo, name: &str) -> Vec<Value> {
    demo.run(&["secret", "holders", name, "--format", "json"]).json().as_array().unwrap().clone()
}

fn on_tmpfs(path: &Path) -> bool {
    const TMPFS_MAGIC: i64 = 0x0102_1994;
    rustix::fs::statfs(path).unwrap().f_type as i64 == TMPFS_MAGIC
}

fn web(demo: &Demo) -> Vec<PathBuf> {
    demo.feed(&["secret", "create", "db_password", "-"], FIRST).ok();
    demo.run(&[
        "service",
        "create",
        "--name",
        "web",
        "--replicas",
        "4",
        "--update-monitor",
        "0s",
        "--secret",
        // This test reads the files itself, which the worker may count as a read by the program.
        "source=db_password,target=db_password,on-change=swap",
        "--",
        "sleep",
        "1000",
    ])
    .ok();
    until("four tasks run", || Some(demo.files("web", "db_password")).filter(|files| files.len() == 4))
}

fn present(demo: &Demo, version: u64) -> Vec<Value> {
    holders(demo, "db_password")
        .into_iter()
        .filter(|holder| holder["state"] == "present" && holder["version"] == version)
        .collect()
}

#[test]
fn a_secret_is_created_rotated_and_revoked() {
    if !harness::skip::tasks_or_skip("a_secret_is_created_rotated_and_revoked") {
        return;
    }
    let demo = Demo::empty(&binary());
    let paths = web(&demo);
    for path in &paths {
        assert_eq!(std::fs::read(path).unwrap(), FIRST, "{}", path.display());
        assert!(on_tmpfs(path), "{} is not on a file system in memory", path.display());
    }
    let held = until("four receipts", || Some(present(&demo, 1)).filter(|held| held.len() == 4));
    let nodes: std::collections::BTreeSet<_> = held.iter().map(|holder| holder["node"].to_string()).collect();
    assert_eq!(nodes.len(), 2, "both workers hold it: {held:?}");
    assert!(held.iter().all(|holder| holder["target"] == "db_password" && holder["since"].is_string()));

    // The plan changes nothing. The rotation changes the bytes, but neither the paths nor the processes.
    let before = demo.run(&["service", "ps", "web", "--format", "json"]).json();
    demo.feed(&["secret", "rotate", "db_password", "-", "--plan"], SECOND).ok();
    assert_eq!(present(&demo, 1).len(), 4, "a plan changes nothing");
    demo.feed(&["secret", "rotate", "db_password", "-", "--yes"], SECOND).ok();
    for path in &paths {
        assert_eq!(std::fs::read(path).unwrap(), SECOND, "the same path: {}", path.display());
    }
    assert_eq!(present(&demo, 2).len(), 4, "rotate returns once every task has confirmed the new bytes");
    let after = demo.run(&["service", "ps", "web", "--format", "json"]).json();
    let pids = |tasks: &Value| tasks.as_array().unwrap().iter().map(|task| task["pid"].clone()).collect::<Vec<_>>();
    assert_eq!(pids(&before), pids(&after), "nothing restarted");
    let versions = demo.run(&["secret", "versions", "db_password", "--format", "json"]).json();
    assert_eq!(versions[1]["name"], "db_password_v2");

    demo.line("secret rm db_password").refused(7, &["secret 'db_password' is in use by the following service: web"]);

    demo.run(&["secret", "revoke", "db_password", "--yes"]).ok();
    for path in &paths {
        assert!(!path.exists(), "{} is gone", path.display());
    }
    let left = holders(&demo, "db_password");
    assert!(left.iter().all(|holder| holder["state"] == "erased"), "{left:?}");
    assert!(left.iter().any(|holder| holder["version"] == 2), "the erasures are recorded: {left:?}");

    let audit = demo.run(&["audit", "ls", "--format", "json"]).json();
    let actions: Vec<_> =
        audit["records"].as_array().unwrap().iter().map(|record| record["action"].as_str().unwrap()).collect();
    for action in [
        "secret.create",
        "service.create",
        "secret.deliver",
        "secret.rotate",
        "rotation.done",
        "secret.revoke",
        "secret.erase",
    ] {
        assert!(actions.contains(&action), "{action} is not in {actions:?}");
    }
    assert_eq!(audit["chain"], "unbroken");
    demo.run(&["secret", "rm", "db_password"]).ok();
}

#[test]
fn acknowledged_changes_survive_a_power_cut() {
    if !harness::skip::tasks_or_skip("acknowledged_changes_survive_a_power_cut") {
        return;
    }
    let scratch = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let mut demo = Demo::at(&binary(), &scratch.path().join("d"), &["--empty"]);
    let first = web(&demo);
    let names: Vec<String> = (0..20).map(|n| format!("s{n}")).collect();
    for name in &names {
        demo.feed(&["secret", "create", name, "-"], name.as_bytes()).ok();
    }
    demo.kill();
    // The next cluster that starts on this machine wipes the files left in memory. The worker must know without them
    // that its tasks had started.
    drop(Demo::empty(&binary()));
    demo.start(&[]);
    let listed = demo.run(&["secret", "ls", "--format", "json"]).json().to_string();
    for name in names.iter().map(String::as_str).chain(["db_password"]) {
        assert!(listed.contains(&format!("\"{name}\"")), "{name} was acknowledged and is lost");
    }
    until("four tasks run again with the value", || {
        let files = demo.files("web", "db_password");
        let has_it = |path: &PathBuf| std::fs::read(path).is_ok_and(|bytes| bytes == FIRST);
        (files.len() == 4 && files.iter().all(has_it) && files.iter().all(|path| !first.contains(path))).then_some(())
    });
    assert_eq!(demo.run(&["audit", "ls", "--format", "json"]).json()["chain"], "unbroken");
}

#[test]
fn secret_values_are_only_in_the_tasks_files() {
    if !harness::skip::tasks_or_skip("secret_values_are_only_in_the_tasks_files") {
        return;
    }
    let mut demo = Demo::empty(&binary());
    let paths = web(&demo);
    let first = Canary::new(FIRST);
    let second = Canary::new(SECOND);
    // Checks first that the search finds the value where it belongs.
    assert!(first.found_in(&std::fs::read(&paths[0]).unwrap()).is_some());
    demo.feed(&["secret", "rotate", "db_password", "-", "--yes"], SECOND).ok();
    let pid = demo.pid();
    for canary in [&first, &second] {
        assert_eq!(canary.found_below(&demo.dir), Vec::<String>::new(), "on the disk");
        assert_eq!(canary.found_in(demo.output().as_bytes()), None, "in the output");
        for file in ["cmdline", "environ"] {
            match std::fs::read(format!("/proc/{pid}/{file}")) {
                Ok(bytes) => assert_eq!(canary.found_in(&bytes), None, "in /proc/{pid}/{file}"),
                // The kernel hides this file even from the process's own user. As root, the test reads it.
                Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::PermissionDenied, "{file}"),
            }
        }
        for command in [
            &["secret", "inspect", "db_password"][..],
            &["audit", "ls"],
            &["status"],
            &["raft", "status"],
            &["secret", "holders", "db_password"],
        ] {
            let output = demo.run(&[command, &["--format", "json"]].concat());
            assert_eq!(canary.found_in(output.out.as_bytes()), None, "{command:?}");
            assert_eq!(canary.found_in(output.err.as_bytes()), None, "{command:?}");
        }
    }
    assert_eq!(demo.stop(), 0);
    assert!(!demo.dir.join("wardroom.sock").exists());
    for canary in [first, second] {
        assert_eq!(canary.found_below(&demo.dir), Vec::<String>::new(), "on the disk, after the end");
    }
    for path in paths {
        assert!(!path.exists(), "{} is left after the end of the cluster", path.display());
    }
}
