//! Checks that no daemon, embedded cluster or command writes a core file when it crashes, even if its size limit was
//! removed from outside. An unprotected process must write a core file that contains the value, which proves that the
//! search works.

use std::fs::Permissions;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use harness::canary::Canary;
use harness::core_file::{CoreFiles, abort_with_core, found_in};
use harness::holder::Holder;
use harness::memory::scan;
use harness::netns::namespaces_or_skip;
use harness::process::Demo;
use harness::skip::{root_or_skip, skipped};
use harness::until::until;
use wardroom_keys::process_hardening;

use crate::binary;
use crate::cluster::namespaces::Machines;

const VALUE: &[u8] = b"Xw3mTz8QbLk5RvYc2NsHd7Gf9JpAe4UoKi6ZqMn1VxCtBhEyWjSrDlPgFu0Ia_Os";

/// A directory for core files. An unprotected process first shows that core files are written there and that the value
/// is found in them.
fn core_dir_or_skip(test: &str) -> Option<(CoreFiles, tempfile::TempDir)> {
    if !root_or_skip(test) {
        return None;
    }
    let files = CoreFiles::to_working_directory(test)?;
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let mut holder = Holder::in_dir(VALUE, dir.path());
    let is_unlimited = abort_with_core(holder.pid());
    holder.ended();
    if !is_unlimited {
        skipped(test, "root", "the right to write core files of any size");
        return None;
    }
    let cores = found_in(dir.path());
    assert_eq!(cores.len(), 1, "the unprotected process leaves a core file");
    assert_eq!(Canary::new(VALUE).found_below(dir.path()).len(), 1, "the core file contains the value");
    std::fs::remove_file(&cores[0]).unwrap();
    Some((files, dir))
}

/// Removes the process's limit on core files if possible, aborts the process, and checks that it leaves no core file.
fn check_no_core(dir: &Path, pid: u32, ended: impl FnOnce() -> ExitStatus) {
    abort_with_core(pid);
    let status = ended();
    assert_eq!(status.signal(), Some(6), "the process was ended by SIGABRT");
    assert!(!status.core_dumped(), "the kernel reports a core dump");
    assert_eq!(found_in(dir), Vec::<PathBuf>::new());
}

/// Names the protection that a child process of this test uses before it aborts.
const FORBIDS: &str = "WARDROOM_TEST_FORBIDS";

#[test]
fn each_protection_alone_prevents_core_files() {
    if let Ok(way) = std::env::var(FORBIDS) {
        match way.as_str() {
            "core files" => process_hardening::forbid_core_files().unwrap(),
            "tracing" => process_hardening::forbid_tracing().unwrap(),
            _ => {}
        }
        std::process::abort();
    }
    let Some((_files, dir)) = core_dir_or_skip("each_protection_alone_prevents_core_files") else {
        return;
    };
    for (way, dumps) in [("nothing", true), ("core files", false), ("tracing", false)] {
        let myself = std::env::current_exe().unwrap();
        let mut child = Command::new("sh")
            .args(["-c", "ulimit -c unlimited; exec \"$@\"", "sh"])
            .arg(myself)
            .args(["--exact", "cluster::core_files::each_protection_alone_prevents_core_files"])
            .env(FORBIDS, way)
            .current_dir(dir.path())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        assert_eq!(child.wait().unwrap().core_dumped(), dumps, "{way}");
    }
}

#[test]
fn a_worker_that_holds_a_value_leaves_no_core_file() {
    if !namespaces_or_skip("a_worker_that_holds_a_value_leaves_no_core_file") {
        return;
    }
    let Some((_files, _dir)) = core_dir_or_skip("a_worker_that_holds_a_value_leaves_no_core_file") else {
        return;
    };
    let mut machines = Machines::cluster(&["m1", "w1"]);
    machines.manager().feed(&["secret", "create", "db", "-"], VALUE).ok();
    machines.serve("web", "db", 1, &["--constraint", "node.role==worker"]);
    machines.wait_files("web", "db", 1, VALUE);
    let dir = machines.dir.path().to_owned();
    for name in ["w1", "m1"] {
        let daemon = machines.named_mut(name);
        let pid = daemon.pid_to_kill();
        if name == "w1" {
            let scan = scan(pid, &Canary::new(VALUE)).unwrap();
            assert!(!scan.hits.is_empty(), "the worker holds the value");
            assert_eq!(scan.can_be_swapped().count(), 0, "the value is only in locked memory: {:#?}", scan.hits);
        }
        check_no_core(&dir, pid, || daemon.died());
    }
}

#[test]
fn an_embedded_cluster_leaves_no_core_file() {
    let Some((_files, dir)) = core_dir_or_skip("an_embedded_cluster_leaves_no_core_file") else {
        return;
    };
    let mut demo = Demo::at(&binary(), &dir.path().join("d"), &["--empty"]);
    demo.feed(&["secret", "create", "db", "-"], VALUE).ok();
    let pid = demo.pid();
    check_no_core(dir.path(), pid, || demo.died());
    demo.start(&[]);
    assert_eq!(demo.stop(), 0, "the demo removes the files of the crashed one");
}

/// The command has read a part of a value and waits for the rest.
#[test]
fn a_command_that_holds_a_value_leaves_no_core_file() {
    let Some((_files, dir)) = core_dir_or_skip("a_command_that_holds_a_value_leaves_no_core_file") else {
        return;
    };
    let mut command = halfway(dir.path());
    let pid = command.id();
    until("the command has read its input so far", || {
        let scan = scan(pid, &Canary::new(VALUE)).unwrap();
        (!scan.hits.is_empty()).then_some(())
    });
    check_no_core(dir.path(), pid, || command.wait().unwrap());
}

fn halfway(dir: &Path) -> Child {
    let mut command = Command::new(binary())
        .args(["--host", "unix:///nowhere", "secret", "create", "db", "-"])
        .current_dir(dir)
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    command.stdin.as_mut().unwrap().write_all(VALUE).unwrap();
    command
}

/// Files in `/proc` that belong to root show that the process's own user cannot trace it or read its memory.
#[test]
fn a_user_cannot_trace_their_own_wardroom_processes() {
    if !root_or_skip("a_user_cannot_trace_their_own_wardroom_processes") {
        return;
    }
    let scratch = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let dir = scratch.path().join("d");
    std::fs::set_permissions(scratch.path(), Permissions::from_mode(0o777)).unwrap();
    let program = scratch.path().join("wardroom");
    harness::executable::write(&program, std::fs::read(binary()).unwrap());
    // The process runs until its input is closed.
    let mut control = Command::new("cat").stdin(Stdio::piped()).uid(NOBODY).spawn().unwrap();
    assert_eq!(owner(control.id()), NOBODY, "an unprotected process belongs to its user");
    control.kill().unwrap();
    control.wait().unwrap();
    for arguments in [&["demo", "--headless", "--empty", "--dir"][..], &["daemon", "--state-dir"]] {
        let mut process = Command::new(&program)
            .args(arguments)
            .arg(&dir)
            .uid(NOBODY)
            .gid(NOBODY)
            .env_clear()
            .env("XDG_RUNTIME_DIR", scratch.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        until("the process belongs to root", || (owner(process.id()) == 0).then_some(()));
        process.kill().unwrap();
        process.wait().unwrap();
    }
}

const NOBODY: u32 = 65534;

fn owner(pid: u32) -> u32 {
    std::fs::metadata(format!("/proc/{pid}/environ")).unwrap().uid()
}
