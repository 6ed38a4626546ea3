//! Checks that this version reads all data of the first release (0.1, commit 6641ab9), and that a running cluster of
//! that release can be upgraded node by node.
//!
//! `release-0.1/` contains data written by that release: the directory of a daemon that was killed with autolock on,
//! the directory of an embedded cluster, a backup and an operator's bundle. Zeros at the ends of log segments are left
//! out. The certificates expire in 2036.
//!
//! `release-0.3/` contains the directory of a daemon of that release (commit 79a9906b). Its snapshot ends with an
//! index.

mod rolling;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::binary;
use harness::daemon::Daemon;
use harness::process::CommandOutput;
use harness::terminal::Terminal;
use harness::until::until;
use serde_json::Value;

const UNLOCK_KEY: &str = "SWMKEY-1-fkbWtq61QoVKc9Dt7S5yCFTMesH9PWlhdLSwQC8hKvk";
const PASSPHRASE: &str = "backup passphrase";
/// The offset of the file size in the header of a log segment.
const SEGMENT_SIZE_AT: usize = 472;

fn written(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/upgrade/release-0.1").join(name)
}

fn scratch() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("wr-").tempdir().unwrap()
}

/// Copies a directory as the release left it: private, and with the zeros at the ends of its log segments.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    fs::set_permissions(to, fs::Permissions::from_mode(0o700)).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let from = entry.path();
        let to = to.join(entry.file_name());
        if from.is_dir() {
            copy(&from, &to);
            continue;
        }
        let mut bytes = fs::read(&from).unwrap();
        if from.extension().is_some_and(|ending| ending == "seg") {
            let size = bytes[SEGMENT_SIZE_AT..].first_chunk().copied().unwrap();
            bytes.resize(u64::from_le_bytes(size).try_into().unwrap(), 0);
        }
        fs::write(&to, bytes).unwrap();
        fs::set_permissions(&to, fs::Permissions::from_mode(0o600)).unwrap();
    }
}

/// Starts a daemon on a copy of the state directory `machine`.
fn daemon_on(machine: &Path, dir: &Path) -> Daemon {
    Daemon::filled(&binary(), dir, "harbour", |directory, address| {
        copy(machine, directory);
        let manifest = directory.join("node.json");
        let text = fs::read_to_string(&manifest).unwrap().replace("127.0.0.1:42377", address);
        fs::write(&manifest, text).unwrap();
    })
}

/// The files of the only task of a service, by target.
fn files(daemon: &Daemon, service: &str) -> Option<BTreeMap<String, String>> {
    let tasks = daemon.ask(&["service", "ps", service])?;
    let running = tasks.as_array()?.iter().find(|task| task["state"] == "running")?;
    let directory = daemon.sees(Path::new(running["secrets_dir"].as_str()?));
    let entries = fs::read_dir(directory).ok()?.map(Result::unwrap);
    let named = entries.filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    let read = |entry: fs::DirEntry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        Some((name, fs::read_to_string(entry.path()).ok()?))
    };
    Some(named.filter_map(read).collect())
}

fn states(daemon: &Daemon) -> BTreeMap<String, String> {
    let secrets = daemon.ask(&["secret", "ls"]).unwrap();
    let word = |secret: &Value, key: &str| secret[key].as_str().unwrap_or_default().to_owned();
    let secrets = secrets.as_array().unwrap().iter();
    secrets.map(|secret| (word(secret, "name"), word(secret, "state"))).collect()
}

#[test]
fn a_locked_machine_of_the_first_release_keeps_every_value() {
    let dir = scratch();
    let daemon = daemon_on(&written("machine"), dir.path());
    daemon.feed(&["swarm", "unlock"], UNLOCK_KEY.as_bytes()).ok();
    let expected = [
        ("large", "x".repeat(20_000)),
        ("password", "battery staple".to_owned()),
        ("signalled", "battery staple".to_owned()),
        ("tls.key", "after the lock".to_owned()),
    ];
    let expected = BTreeMap::from(expected.map(|(target, value)| (target.to_owned(), value)));
    until("the task has its files again", || (files(&daemon, "keeper")? == expected).then_some(()));

    let mut names = states(&daemon);
    assert_eq!(names.remove("gone").as_deref(), Some("destroyed"));
    let current = ["db_password", "large", "late_1", "late_2", "late_3", "scheduled", "tls.key"];
    assert_eq!(names.keys().map(String::as_str).collect::<Vec<_>>(), current);
    assert!(names.values().all(|state| state == "current"), "{names:?}");
    let create_late = ["service", "create", "--detach", "--name", "late", "--executor", "files", "--secret", "late_2"];
    daemon.run(&create_late).ok();
    until("the new task has its file", || (files(&daemon, "late")?.get("late_2")? == "late 2").then_some(()));
    daemon.run(&["audit", "verify"]).ok();
}

#[test]
fn a_snapshot_with_an_index_keeps_every_value() {
    let dir = scratch();
    let machine = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/upgrade/release-0.3/machine");
    let daemon = daemon_on(&machine, dir.path());
    until("the manager leads", || has_leader_answered(&daemon).then_some(()));
    assert_eq!(states(&daemon).len(), 70);
    let create = ["service", "create", "--detach", "--name", "web", "--executor", "files"];
    daemon.run(&[&create[..], &["--secret", "db_7", "--secret", "db_70"]].concat()).ok();
    let expected = [("db_7", "after the snapshot"), ("db_70", "value 70")];
    let expected = BTreeMap::from(expected.map(|(target, value)| (target.to_owned(), value.to_owned())));
    until("the task has its files", || (files(&daemon, "web")? == expected).then_some(()));
    daemon.run(&["audit", "verify"]).ok();
}

#[test]
fn an_embedded_cluster_of_the_first_release_keeps_its_value() {
    let home = scratch();
    let directory = home.path().join("wardroom");
    copy(&written("embedded"), &directory);
    let text = home.path().to_str().unwrap();
    let environment = [("XDG_STATE_HOME", text), ("HOME", text), ("XDG_RUNTIME_DIR", "")];
    let console = Terminal::open(&binary(), &[], &environment, 24, 80);
    console.shows("3/3");
    let run = |arguments: &[&str]| -> CommandOutput {
        let mut command = std::process::Command::new(binary());
        let host = format!("unix://{}", directory.join("wardroom.sock").display());
        command.args(arguments).env("WARDROOM_HOST", host).output().unwrap().into()
    };
    // The files of the earlier tasks stay listed as erased for a while.
    until("a task has the file again and has confirmed it", || {
        let holders = run(&["secret", "holders", "db_password", "--format", "json"]).json();
        let is_verified = |held: &serde_json::Value| held["state"] == "present" && held["proven"] == true;
        holders.as_array()?.iter().any(is_verified).then_some(())
    });
}

#[test]
fn a_backup_and_a_bundle_of_the_first_release_can_be_used() {
    let dir = scratch();
    let daemon = Daemon::local(&binary(), dir.path(), "harbour");
    let passphrase = dir.path().join("passphrase");
    fs::write(&passphrase, PASSPHRASE).unwrap();
    let backup = written("cluster.age");
    let passphrase = passphrase.to_str().unwrap().to_owned();
    let listen = daemon.address.clone();
    let restore =
        ["backup", "restore", "--passphrase-file", &passphrase, "--listen-addr", &listen, backup.to_str().unwrap()];
    daemon.run(&restore).ok();
    until("the restored cluster has a leader", || has_leader_answered(&daemon).then_some(()));
    assert_eq!(states(&daemon).len(), 8);

    let bundle = dir.path().join("ada.pem");
    let text = fs::read_to_string(written("ada.pem")).unwrap();
    fs::write(&bundle, text.replace("127.0.0.1:42377", &listen)).unwrap();
    fs::set_permissions(&bundle, fs::Permissions::from_mode(0o600)).unwrap();
    let host = format!("wardroom://{listen}");
    let as_ada = ["--host", &host, "--bundle", bundle.to_str().unwrap(), "secret", "ls"];
    assert!(daemon.run(&as_ada).ok().contains("late_3"));
}

fn has_leader_answered(daemon: &Daemon) -> bool {
    daemon.ask(&["secret", "ls"]).is_some()
}
