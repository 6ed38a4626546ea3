//! Checks scheduled backups, their record, and the export of a backup's values.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use harness::until::until;

use super::{cluster, line};
use crate::cli::backup::{IDENTITY, RECIPIENT};
use crate::daemon::lifecycle::scratch;

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

#[test]
fn only_a_whole_backup_replaces_an_older_one() {
    let scratch = scratch();
    let manager = &cluster(scratch.path(), 1)[0];
    let dir = scratch.path().join("backups");
    fs::create_dir(&dir).unwrap();
    let foreign = dir.join("wardroom-19990101T000000Z-other-1.age");
    fs::write(&foreign, "not ours").unwrap();
    let written = |options: &str| {
        let args = format!("backup schedule {options}");
        PathBuf::from(manager.ask(&args.split_whitespace().collect::<Vec<_>>()).unwrap()["file"].as_str().unwrap())
    };
    let first = written(&format!("-r {RECIPIENT} --keep 2 --folder {}", dir.display()));
    assert_eq!(written("--keep 2"), first, "an unchanged schedule writes nothing");
    let mut kept = vec![foreign, written("--every 2h"), written("--every 3h")];
    kept.sort();
    until("the oldest backup is removed", || (!first.exists()).then_some(()));
    assert_eq!(files(&dir), kept);

    let mistyped = manager.run(&["backup", "schedule", "--keep", "1", "--folder", "/nonexistent"]);
    mistyped.refused(1, &["does not exist", "the schedule has not changed"]);
    assert!(manager.run(&["backup", "ls"]).err.contains(dir.to_str().unwrap()));

    let other = scratch.path().join("other");
    fs::create_dir(&other).unwrap();
    let replaced = written(&format!("--keep 1 --folder {}", other.display()));
    let newest = written("--every 4h");
    until("only one backup is kept", || (!replaced.exists()).then_some(()));
    assert_eq!(files(&dir), kept, "a former folder keeps its backups");
    assert_eq!(fs::metadata(&newest).unwrap().permissions().mode() & 0o777, 0o600);
    let verify = ["backup", "verify", "--record", "-i", "-", newest.to_str().unwrap()];
    manager.feed(&verify, IDENTITY.as_bytes()).ok();
    assert_ne!(manager.ask(&["backup", "ls"]).unwrap()[0]["verified"], "");

    // Any change of the record makes the leader look for its files.
    fs::remove_file(&newest).unwrap();
    until("the deleted backup is off the list, and another one is written", || {
        manager.run(&["alert", "update", "--delay", "2s"]).ok();
        manager.run(&["alert", "update", "--delay", "1s"]).ok();
        let listed = manager.ask(&["backup", "ls"])?;
        (Path::new(listed[0]["file"].as_str()?).exists() && listed[0]["verified"] == "").then_some(())
    });
}

#[test]
fn the_values_of_a_backup_are_exported_without_its_cluster() {
    let scratch = scratch();
    let mut manager = cluster(scratch.path(), 1).remove(0);
    manager.feed(&["secret", "create", "db", "-"], b"old").ok();
    manager.feed(&["secret", "rotate", "-y", "db", "-"], b"\0new\xff").ok();
    manager.feed(&["config", "create", "db", "-"], b"text").ok();
    line(&manager, "secret create --generate 8 gone");
    line(&manager, "secret revoke -y gone");
    let backup = scratch.path().join("b.age").display().to_string();
    line(&manager, &format!("backup create -r {RECIPIENT} {backup}"));
    assert_eq!(manager.ask(&["backup", "ls"]).unwrap()[0]["file"], backup);
    manager.kill();

    let dir = scratch.path().join("values");
    let export = |options: &[&str], identity: &str| {
        let args = [&["backup", "export", "-i", "-", &backup, dir.to_str().unwrap()], options].concat();
        manager.feed(&args, identity.as_bytes())
    };
    export(&[], "").refused(2, &["in plain text", "--yes"]);
    export(&["-y"], "no identity").refused(1, &["not an age identity"]);
    assert!(!dir.exists());
    assert!(export(&["-y"], IDENTITY).ok().contains("1 secret, 1 config, 0 sources"));
    assert_eq!(files(&dir.join("secrets")), [dir.join("secrets/db")]);
    assert_eq!(fs::read(dir.join("secrets/db")).unwrap(), b"\0new\xff");
    assert_eq!(fs::read(dir.join("configs/db")).unwrap(), b"text");
    assert_eq!(fs::metadata(&dir).unwrap().permissions().mode() & 0o777, 0o700);
    export(&["-y"], "").refused(7, &["already exists"]);
}

#[test]
fn a_revoke_and_the_leak_report_name_the_backups_that_contain_the_value() {
    let scratch = scratch();
    let manager = &cluster(scratch.path(), 1)[0];
    let dir = scratch.path().display();
    let by_hand = |name: &str| line(manager, &format!("backup create -r {RECIPIENT} {dir}/{name}"));
    by_hand("before");
    line(manager, "secret create --generate 32 db");
    by_hand("during");
    line(manager, &format!("backup schedule -r {RECIPIENT} --folder {dir}"));
    let revoked = manager.ask(&["secret", "revoke", "-y", "db"]).unwrap();
    by_hand("after");
    let backups = manager.ask(&["secret", "exposure", "db@1"]).unwrap()["backups"].take();
    assert_eq!(backups, revoked["backups"]);
    assert_eq!(backups.as_array().unwrap().len(), 2, "{backups}");
    assert!(backups[0]["place"].as_str().unwrap().contains("/during on ") && backups[1]["scheduled"] == true);
}
