//! Runs the measurements in a process of their own. Afterwards it ends all servers and removes all networks and files
//! that are left, so that nothing stays on this machine after Ctrl-C, an error or a crash.

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::mount::{UnmountFlags, unmount};
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, set_child_subreaper, wait};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;

use crate::swarm;

/// Marks the process that measures.
pub(crate) const OPTION: &str = "--supervised";
/// Servers that take longer to end are killed. A Docker Engine first ends its containers.
const GRACE: Duration = Duration::from_secs(20);
const INTERVAL: Duration = Duration::from_millis(50);

/// Starts this program again with `OPTION`, waits for it and cleans up.
pub(crate) fn run(arguments: &[String]) -> ExitCode {
    let dir = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    // A server whose parent has ended becomes a child of this process.
    set_child_subreaper(Some(getpid())).unwrap();
    let code = Runtime::new().unwrap().block_on(async {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let [mut interrupt, mut terminate, mut hangup] = kinds.map(|kind| signal(kind).unwrap());
        #[expect(clippy::zombie_processes, reason = "`reap` waits for all children")]
        let child = Command::new(std::env::current_exe().unwrap())
            .args(arguments)
            .arg(OPTION)
            .env("TMPDIR", dir.path())
            // Containers run on an engine that the measurements start, never on this machine's own.
            .env("DOCKER_HOST", format!("unix://{}", swarm::socket(dir.path(), 0).display()))
            .stdin(Stdio::null())
            // Ctrl-C must not reach the servers, because they end in order.
            .process_group(0)
            .spawn()
            .unwrap();
        let measuring = Pid::from_child(&child);
        let mut ended = reap();
        let code = loop {
            tokio::select! {
                child = ended.recv() => match child {
                    Some((child, status)) if child == measuring => break status.exit_status(),
                    Some(_) => {}
                    None => break None,
                },
                _ = interrupt.recv() => break None,
                _ = terminate.recv() => break None,
                _ = hangup.recv() => break None,
            }
        };
        if code.is_none() {
            println!("\nStopped. The servers end now.");
            // It may have ended already.
            let _ = kill_process(measuring, Signal::KILL);
        }
        end_all(&mut ended).await;
        remove_networks(measuring);
        code
    });
    unmount_below(dir.path());
    ExitCode::from(code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1))
}

/// Ends the measuring process at the first panic of any thread. The supervisor then ends the servers, which would take
/// longer here, because each one waits for the others.
pub(crate) fn end_at_first_panic() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        std::process::exit(101);
    }));
}

/// Waits for all children, also for those that this process inherits. The channel closes when none is left.
fn reap() -> UnboundedReceiver<(Pid, WaitStatus)> {
    let (ended, receiver) = unbounded_channel();
    std::thread::spawn(move || {
        loop {
            match wait(WaitOptions::empty()) {
                Ok(Some(child)) => drop(ended.send(child)),
                Ok(None) | Err(Errno::INTR) => {}
                Err(_no_child) => return,
            }
        }
    });
    receiver
}

/// Ends all children, and then the children that these leave behind.
async fn end_all(ended: &mut UnboundedReceiver<(Pid, WaitStatus)>) {
    let started = Instant::now();
    let mut signalled = BTreeSet::new();
    loop {
        for child in children() {
            let is_late = started.elapsed() > GRACE;
            if signalled.insert(child.as_raw_pid()) || is_late {
                // It may have ended already.
                let _ = kill_process(child, if is_late { Signal::KILL } else { Signal::TERM });
            }
        }
        if let Ok(None) = timeout(INTERVAL, ended.recv()).await {
            return;
        }
    }
}

fn children() -> Vec<Pid> {
    let own = getpid().as_raw_pid().to_string();
    let is_child = |pid: &i32| {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        // The name before the last parenthesis may contain spaces. The state and the parent follow it.
        stat.rsplit_once(')').is_some_and(|(_, fields)| fields.split_whitespace().nth(1) == Some(&own))
    };
    let processes = std::fs::read_dir("/proc").unwrap();
    let pids = processes.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    pids.filter(is_child).filter_map(Pid::from_raw).collect()
}

/// Removes the network namespaces that the harness has created in this process.
fn remove_networks(process: Pid) {
    let prefix = format!("wr{}-", process.as_raw_pid());
    for entry in std::fs::read_dir("/run/netns").into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            let removed = Command::new("ip").args(["netns", "del"]).arg(entry.file_name()).status();
            assert!(removed.unwrap().success(), "{} is still there", entry.path().display());
        }
    }
}

/// Docker Engines that were killed leave mounts behind, and their directories cannot be removed.
fn unmount_below(dir: &Path) {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
    let points = mounts.lines().rev().filter_map(|line| line.split(' ').nth(4));
    for point in points.filter(|point| Path::new(point).starts_with(dir)) {
        unmount(point, UnmountFlags::DETACH).unwrap();
    }
}
