//! Checks the daemon on its machine: joining and leaving, one process per directory and socket, messages to systemd,
//! and restarts after an orderly end and after a kill.

use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Stdio};

use harness::daemon::Daemon;
use harness::process::CommandOutput;
use harness::skip::root_or_skip;
use harness::small_disk::SmallDisk;
use harness::until::{DEADLINE, until};

use crate::binary;

pub(crate) fn scratch() -> tempfile::TempDir {
    tempfile::Builder::new().prefix("wr-").tempdir().unwrap()
}

pub(crate) fn daemon(dir: &Path, name: &str) -> Daemon {
    Daemon::local(&binary(), dir, name)
}

pub(super) fn init(daemon: &Daemon) {
    daemon.run(&["swarm", "init", "--listen-addr", &daemon.address]).ok();
}

pub(crate) fn join(daemon: &Daemon, manager: &Daemon, role: &str) -> CommandOutput {
    let token = manager.run(&["swarm", "join-token", "-q", role]).ok();
    let arguments = ["swarm", "join", "--token-file", "-", "--listen-addr", &daemon.address, &manager.address];
    daemon.feed(&arguments, token.as_bytes())
}

fn hostnames(manager: &Daemon, wanted: impl Fn(&serde_json::Value) -> bool) -> Vec<String> {
    let nodes = manager.ask(&["node", "ls"]).unwrap_or_default();
    let rows = nodes.as_array().cloned().unwrap_or_default();
    let wanted = rows.iter().filter(|row| wanted(row));
    wanted.map(|row| row["hostname"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn machines_join_with_a_token_and_leave() {
    let dir = scratch();
    let manager = daemon(dir.path(), "m1");
    let second = daemon(dir.path(), "m2");
    let worker = daemon(dir.path(), "w1");
    manager.run(&["secret", "ls"]).refused(7, &["This node is not a swarm manager. Use \"wardroom swarm init\""]);
    init(&manager);
    let audit = manager.ask(&["audit", "ls"]).unwrap().to_string();
    assert!(audit.contains("cluster.bootstrap") && audit.contains("admin:"), "{audit}");
    assert_eq!(join(&worker, &manager, "worker").ok(), "This node joined a swarm as a worker.\n");
    assert_eq!(join(&second, &manager, "manager").ok(), "This node joined a swarm as a manager.\n");
    worker.run(&["secret", "ls"]).refused(7, &["Worker nodes can't be used to view or modify cluster state"]);
    join(&worker, &manager, "worker").refused(7, &["This node is already part of a swarm"]);
    second.feed(&["secret", "create", "db", "-"], b"value").ok();
    until("all are ready", || (hostnames(&manager, |row| row["status"] == "ready").len() == 3).then_some(()));

    second.run(&["swarm", "leave"]).refused(7, &["leaves 1 managers out of 2", "--force-new-cluster"]);
    let left = worker.run(&["swarm", "leave"]);
    assert!(left.err.contains("all tasks on this machine stop"), "{}", left.err);
    assert_eq!(left.ok(), "Node left the swarm.\n");
    until("the worker is down", || (hostnames(&manager, |row| row["status"] == "down") == ["w1"]).then_some(()));
    worker.run(&["swarm", "leave"]).refused(7, &["This node is not part of a swarm"]);
}

#[test]
fn a_node_keeps_its_identity_after_a_stop_and_after_a_kill() {
    let dir = scratch();
    let mut manager = daemon(dir.path(), "m1");
    init(&manager);
    manager.feed(&["secret", "create", "db", "-"], b"value").ok();
    let id = manager.ask(&["node", "ls"]).unwrap()[0]["id"].clone();
    assert_eq!(manager.stop(), 0, "SIGTERM stops the daemon with status 0");
    assert!(!manager.socket.exists());
    manager.start();
    manager.kill();
    manager.start();
    until("the manager leads again", || {
        let nodes = manager.ask(&["node", "ls"])?;
        (nodes[0]["id"] == id && nodes[0]["manager_status"] == "leader").then_some(())
    });
    let secrets = manager.run(&["secret", "ls", "-q"]).ok();
    assert_eq!(secrets.lines().count(), 1, "{secrets}");
}

#[test]
fn a_daemon_that_was_started_on_a_full_disk_works_once_there_is_room() {
    if !root_or_skip("a_daemon_that_was_started_on_a_full_disk_works_once_there_is_room") {
        return;
    }
    let dir = scratch();
    let disk = SmallDisk::mount(dir.path().join("m1"));
    let mut manager = daemon(dir.path(), "m1");
    init(&manager);
    manager.feed(&["secret", "create", "db", "-"], b"value").ok();
    assert_eq!(manager.stop(), 0);
    let fill = disk.fill();
    manager.start();
    until("the manager leads", || manager.ask(&["secret", "ls"]).filter(|secrets| secrets[0]["name"] == "db"));
    std::fs::remove_file(fill).unwrap();
    let value = vec![b'a'; 400_000];
    for number in 0..10 {
        let name = format!("large{number}");
        until("a change is accepted", || {
            (manager.feed(&["secret", "create", &name, "-"], &value).code == 0).then_some(())
        });
    }
    manager.kill();
}

#[test]
fn a_second_daemon_for_a_directory_or_socket_is_refused() {
    let dir = scratch();
    let first = daemon(dir.path(), "m1");
    let second = |state: &Path, socket: &Path| {
        let mut command = Command::new(binary());
        command.args(["daemon", "--state-dir"]).arg(state).arg("--socket").arg(socket);
        CommandOutput::from(command.stdin(Stdio::null()).output().unwrap())
    };
    let other = dir.path().join("other.sock");
    second(&first.state_dir, &other).refused(7, &[&first.pid().to_string(), "--state-dir"]);
    second(&dir.path().join("m2"), &first.socket).refused(1, &["another process is listening", "--socket"]);
    first.run(&["swarm", "info"]).ok();
}

#[test]
fn the_daemon_notifies_systemd_when_it_is_ready_and_when_it_stops() {
    let dir = scratch();
    let notified = dir.path().join("notify.sock");
    let listener = UnixDatagram::bind(&notified).unwrap();
    listener.set_read_timeout(Some(DEADLINE)).unwrap();
    let heard = |wanted: &str| {
        let mut bytes = [0; 1024];
        loop {
            let length = listener.recv(&mut bytes).unwrap_or_else(|error| panic!("no {wanted}: {error}"));
            if String::from_utf8_lossy(&bytes[..length]).contains(wanted) {
                return;
            }
        }
    };
    let mut child = Command::new(binary())
        .args(["daemon", "--state-dir"])
        .arg(dir.path().join("m1"))
        .arg("--socket")
        .arg(dir.path().join("m1.sock"))
        .env("NOTIFY_SOCKET", &notified)
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    heard("READY=1");
    let pid = rustix::process::Pid::from_child(&child);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    heard("STOPPING=1");
    let ended = until("the daemon ends", || child.try_wait().unwrap());
    assert_eq!(ended.code(), Some(0));
}

#[test]
fn the_systemd_unit_restricts_the_daemon() {
    const EXPOSURE_TENTHS_MAX: &str = "32";
    let unit = concat!(env!("CARGO_MANIFEST_DIR"), "/../assets/systemd/wardroom.service");
    let skip = |needs| harness::skip::skipped("the_systemd_unit_restricts_the_daemon", "systemd", needs);
    let mut judge = Command::new("systemd-analyze");
    judge.args(["security", "--offline=true", "--no-pager", "--threshold", EXPOSURE_TENTHS_MAX]);
    let Ok(judged) = judge.arg(unit).output() else {
        return skip("systemd-analyze");
    };
    let output = CommandOutput::from(judged);
    if output.err.contains("unrecognized option") {
        return skip("a newer systemd-analyze");
    }
    assert_eq!(output.code, 0, "{}{}", output.out, output.err);
}
