//! Finds and stops all processes that the program of `wardroom run` has started.
//!
//! A process group is not enough for this: processes can leave their group, and in a pipeline or script the program has
//! no group of its own. Instead, this process adopts the program's orphans, and follows the parent ids in `/proc`.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use rustix::process::{
    Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, getpid, pidfd_open, pidfd_send_signal, set_child_subreaper, waitid,
};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, timeout_at};
use wardroom_report::Report;

/// How long a program has to exit after SIGTERM before it is killed. `docker stop` has the same default.
pub const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Identifies a process. The pid alone is not enough, because the kernel reuses pids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ProcessId {
    pid: i32,
    start_time: u64,
}

/// The fields of `/proc/PID/stat` that this module uses.
#[derive(Clone, Copy)]
struct Process {
    id: ProcessId,
    parent_pid: i32,
    is_stopped: bool,
}

/// Tracks the program and all processes that it has started.
pub struct Descendants {
    /// Our descendants that already existed before the program started. They are not the program's, so we leave them
    /// alone. For example, a shell may have started background jobs before it ran `exec` on wardroom.
    unrelated: BTreeSet<ProcessId>,
    /// The processes that were already sent SIGTERM. Some programs skip their cleanup if they receive it twice.
    signalled: BTreeSet<ProcessId>,
    sigchld: unix::Signal,
}

impl Descendants {
    /// Makes this process adopt all its orphaned descendants. Call this before the program is started.
    pub fn adopt() -> Result<Self, Report> {
        Self::become_subreaper().map_err(|error| {
            Report::failure(format!("cannot keep track of the program's processes: {error}"))
                .hint("run the command without --on-change")
        })
    }

    /// Asks the kernel to make this process the new parent of any descendant whose parent exits, and records which
    /// descendants exist already.
    fn become_subreaper() -> std::io::Result<Self> {
        // If /proc belongs to another PID namespace, its pids would refer to the wrong processes here.
        if std::fs::read_link("/proc/self")? != Path::new(&std::process::id().to_string()) {
            return Err(std::io::Error::other("/proc belongs to another PID namespace"));
        }
        set_child_subreaper(Some(getpid()))?;
        let sigchld = unix::signal(SignalKind::child())?;
        let unrelated = own_descendants(&BTreeSet::new()).iter().map(|process| process.id).collect();
        Ok(Self { unrelated, signalled: BTreeSet::new(), sigchld })
    }

    /// Waits for SIGCHLD, which means that a child may have exited. This method is cancel safe.
    pub async fn next_exit(&mut self) {
        if self.sigchld.recv().await.is_none() {
            std::future::pending::<()>().await;
        }
    }

    /// Reaps the adopted processes that have exited. Skips `program`, because other code waits for its exit status.
    pub fn reap_orphans(&self, program: Pid) {
        for child in self.children() {
            if child.id.pid != program.as_raw_pid() {
                try_reap(child.id);
            }
        }
    }

    /// Sends SIGTERM to the program and all its descendants, even to those that received it in an earlier call.
    pub fn terminate(&mut self) {
        self.signalled.clear();
        self.terminate_once(&own_descendants(&self.unrelated));
    }

    /// Sends SIGKILL to the program and all its descendants.
    pub fn kill(&self) {
        for process in own_descendants(&self.unrelated) {
            send_signal(process.id, Signal::KILL);
        }
    }

    /// Stops the processes that have outlived the program: with SIGTERM at first, and with SIGKILL from `kill_at` on.
    ///
    /// Returns `true` once all are gone, and `false` if some cannot be killed, for example because they belong to
    /// another user. This method is cancel safe.
    pub async fn wait_until_gone(&mut self, kill_at: Instant) -> bool {
        loop {
            // This process adopts all orphans, so if it has no children, there are no other descendants either.
            let children = self.children();
            if children.is_empty() {
                return true;
            }

            let mut has_reaped = false;
            for child in &children {
                has_reaped |= try_reap(child.id);
            }
            // A child that has exited may have left new orphans, so list the children again.
            if has_reaped {
                continue;
            }

            if Instant::now() >= kill_at {
                self.kill();
                let give_up_at = kill_at + GRACE_PERIOD;
                if timeout_at(give_up_at, self.next_exit()).await.is_err() {
                    return false;
                }
            } else {
                // Send SIGTERM only to our direct children. A child may start helper processes to clean up, and
                // signalling those helpers would interrupt the cleanup.
                self.terminate_once(&children);
                // After a timeout, the next iteration kills the remaining processes.
                let _ = timeout_at(kill_at, self.next_exit()).await;
            }
        }
    }

    /// Sends SIGTERM to those of the processes that have not received it yet.
    fn terminate_once(&mut self, processes: &[Process]) {
        for process in processes {
            if self.signalled.insert(process.id) {
                send_signal(process.id, Signal::TERM);
                // A stopped process cannot handle SIGTERM until it is continued.
                if process.is_stopped {
                    send_signal(process.id, Signal::CONT);
                }
            }
        }
    }

    /// Returns the direct children of this process, which are the program and its adopted orphans.
    fn children(&self) -> Vec<Process> {
        let mut processes = own_descendants(&self.unrelated);
        processes.retain(|process| process.parent_pid == getpid().as_raw_pid());
        processes
    }
}

/// A guard that sends SIGTERM to a command and its descendants if it is dropped while the command runs. Processes that
/// the command has detached, such as a restarted server, keep running.
pub struct RunningCommand(pub tokio::process::Child);

impl RunningCommand {
    pub async fn wait(&mut self) -> std::io::Result<std::process::ExitStatus> {
        self.0.wait().await
    }
}

impl Drop for RunningCommand {
    /// Sends SIGTERM to the command and its descendants, unless the command has already been waited for.
    fn drop(&mut self) {
        let Some(pid) = self.0.id() else { return };
        let Ok(pid) = i32::try_from(pid) else { return };
        let Some(command) = read_process(pid) else { return };
        // A process that is not our child is not the command, but another process with the same pid.
        if command.parent_pid != getpid().as_raw_pid() {
            return;
        }

        // List the descendants first, because they get another parent as soon as the command exits.
        let descendants = find_descendants(command.id.pid, &BTreeSet::new());
        send_signal(command.id, Signal::TERM);
        for process in descendants {
            send_signal(process.id, Signal::TERM);
        }
    }
}

fn own_descendants(excluded: &BTreeSet<ProcessId>) -> Vec<Process> {
    find_descendants(getpid().as_raw_pid(), excluded)
}

/// Returns the descendants of a process, parents before their children. Omits the `excluded` processes and their
/// descendants.
fn find_descendants(ancestor_pid: i32, excluded: &BTreeSet<ProcessId>) -> Vec<Process> {
    let mut candidates = list_processes();
    candidates.retain(|process| !excluded.contains(&process.id));

    let mut descendants = Vec::new();
    let mut parent_pids = BTreeSet::from([ancestor_pid]);
    while !parent_pids.is_empty() {
        let (children, others): (Vec<Process>, _) =
            candidates.into_iter().partition(|process| parent_pids.contains(&process.parent_pid));
        candidates = others;
        parent_pids = children.iter().map(|child| child.id.pid).collect();
        descendants.extend(children);
    }
    descendants
}

/// Returns all processes that can be read from `/proc`.
fn list_processes() -> Vec<Process> {
    let Ok(entries) = std::fs::read_dir("/proc") else { return Vec::new() };
    let pids = entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter_map(read_process).collect()
}

/// Parses `/proc/PID/stat`. Returns `None` if the process no longer exists.
fn read_process(pid: i32) -> Option<Process> {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The process name, which is in parentheses, may contain any bytes, including `)` and invalid UTF-8.
    let stat = String::from_utf8_lossy(&stat);
    let (_, after_name) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = after_name.split_whitespace().collect();

    // proc(5) numbers these fields 22 (`starttime`), 4 (`ppid`) and 3 (`state`). `fields` starts at number 3.
    let start_time = fields.get(19)?.parse().ok()?;
    let parent_pid = fields[1].parse().ok()?;
    let state = fields[0];
    Some(Process { id: ProcessId { pid, start_time }, parent_pid, is_stopped: state == "T" })
}

/// Sends a signal to the process, but never to a later process with the same pid. Errors are ignored: either the
/// process has already exited, or the caller will notice that it keeps running.
fn send_signal(id: ProcessId, signal: Signal) {
    let Some(pid) = Pid::from_raw(id.pid) else { return };
    let Ok(pidfd) = pidfd_open(pid, PidfdFlags::empty()) else { return };
    // The pid may have been reused before the pidfd was opened, so compare the start time afterwards.
    if read_process(id.pid).is_some_and(|process| process.id == id) {
        let _ = pidfd_send_signal(pidfd, signal);
    }
}

/// Reaps the child if it has exited, and returns whether it has. Does not block.
fn try_reap(child: ProcessId) -> bool {
    let Some(pid) = Pid::from_raw(child.pid) else { return false };
    matches!(waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOHANG), Ok(Some(_)))
}
