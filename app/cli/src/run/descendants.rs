//! Finds and stops all processes that the program of `wardroom run` has started.
//!
//! A process group would not do: programs leave it, and in a pipeline or script the program has none of its own. So
//! this process adopts the program's orphans, and every descendant can be found by its parents.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use rustix::process::{
    Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, getpid, pidfd_open, pidfd_send_signal, set_child_subreaper, waitid,
};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{Instant, timeout_at};
use wardroom_report::Report;

/// The time in which a program must exit after SIGTERM, as with `docker stop`.
pub const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Process ids are reused, so the start time belongs to a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Process {
    pid: i32,
    started: u64,
}

#[derive(Clone, Copy)]
struct Entry {
    process: Process,
    parent: i32,
    is_stopped: bool,
}

pub struct Descendants {
    /// The descendants from before the program: a runner's helper, or what a shell has started before its `exec`.
    foreign: BTreeSet<Process>,
    /// Those that have got SIGTERM. Some programs take a second one as an order to skip their cleanup.
    asked: BTreeSet<Process>,
    exits: unix::Signal,
}

impl Descendants {
    /// Call this before the program is started.
    pub fn adopt() -> Result<Self, Report> {
        let failed = |error: std::io::Error| {
            Report::failure(format!("cannot keep track of the program's processes: {error}"))
                .hint("run the command without --on-change")
        };
        // The /proc of another PID namespace has other numbers.
        if std::fs::read_link("/proc/self").map_err(failed)? != Path::new(&std::process::id().to_string()) {
            return Err(failed(std::io::Error::other("/proc belongs to another PID namespace")));
        }
        set_child_subreaper(Some(getpid())).map_err(|errno| failed(errno.into()))?;
        let exits = unix::signal(SignalKind::child()).map_err(failed)?;
        let foreign = below_this_process(&BTreeSet::new()).iter().map(|entry| entry.process).collect();
        Ok(Self { foreign, asked: BTreeSet::new(), exits })
    }

    /// Waits until a child may have ended. The future can be dropped.
    pub async fn next_exit(&mut self) {
        if self.exits.recv().await.is_none() {
            std::future::pending::<()>().await;
        }
    }

    /// Removes the adopted processes that have ended. The `program` is left to the code that needs its status.
    pub fn reap(&self, program: Pid) {
        for child in self.children().iter().filter(|child| child.process.pid != program.as_raw_pid()) {
            reap(child.process);
        }
    }

    /// Asks all processes to end.
    pub fn terminate(&mut self) {
        self.asked.clear();
        self.ask(&below_this_process(&self.foreign));
    }

    pub fn kill(&self) {
        for entry in below_this_process(&self.foreign) {
            send(entry.process, Signal::KILL);
        }
    }

    /// After the program has ended, waits for the other processes, and kills those that are left at `kill_at`. Returns
    /// whether all have ended: those of another user cannot be killed. The future can be dropped.
    pub async fn wait(&mut self, kill_at: Instant) -> bool {
        loop {
            // Every descendant has an ancestor among the children, so the last one to end is a child.
            let children = self.children();
            if children.is_empty() {
                return true;
            }
            // A child that has ended may have left new orphans, so look again.
            if children.iter().filter(|child| reap(child.process)).count() > 0 {
                continue;
            }
            let is_overdue = Instant::now() >= kill_at;
            if is_overdue {
                self.kill();
            } else {
                // Only orphans, because a process that cleans up may need to start others.
                self.ask(&children);
            }
            let until = if is_overdue { kill_at + GRACE_PERIOD } else { kill_at };
            if timeout_at(until, self.next_exit()).await.is_err() && is_overdue {
                return false;
            }
        }
    }

    fn ask(&mut self, entries: &[Entry]) {
        for entry in entries {
            if self.asked.insert(entry.process) {
                send(entry.process, Signal::TERM);
                if entry.is_stopped {
                    send(entry.process, Signal::CONT);
                }
            }
        }
    }

    fn children(&self) -> Vec<Entry> {
        let mut all = below_this_process(&self.foreign);
        all.retain(|entry| entry.parent == getpid().as_raw_pid());
        all
    }
}

/// A command that is asked to end, with its descendants, if this is dropped while it runs. What the command has left
/// to run by itself, such as a restarted server, stays.
pub struct RunningCommand(pub tokio::process::Child);

impl Drop for RunningCommand {
    fn drop(&mut self) {
        let Some(command) = self.0.id().and_then(|pid| entry(pid.try_into().ok()?)) else { return };
        if command.parent == getpid().as_raw_pid() {
            for entry in [vec![command], below(command.process.pid, &BTreeSet::new())].concat() {
                send(entry.process, Signal::TERM);
            }
        }
    }
}

fn below_this_process(foreign: &BTreeSet<Process>) -> Vec<Entry> {
    below(getpid().as_raw_pid(), foreign)
}

/// The descendants of a process, parents first, without the `foreign` ones and theirs.
fn below(ancestor: i32, foreign: &BTreeSet<Process>) -> Vec<Entry> {
    let names = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut others: Vec<Entry> = names.filter_map(|name| entry(name.file_name().to_str()?.parse().ok()?)).collect();
    others.retain(|entry| !foreign.contains(&entry.process));
    let mut found = Vec::new();
    let mut parents = BTreeSet::from([ancestor]);
    while !parents.is_empty() {
        let (children, rest): (Vec<Entry>, _) = others.into_iter().partition(|entry| parents.contains(&entry.parent));
        others = rest;
        parents = children.iter().map(|child| child.process.pid).collect();
        found.extend(children);
    }
    found
}

fn entry(pid: i32) -> Option<Entry> {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    // The name in parentheses may contain any bytes.
    let stat = String::from_utf8_lossy(&stat);
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let process = Process { pid, started: fields.get(19)?.parse().ok()? };
    Some(Entry { process, parent: fields[1].parse().ok()?, is_stopped: fields[0] == "T" })
}

/// Errors are ignored: the process has ended, or the caller notices that it does not.
fn send(process: Process, signal: Signal) {
    let Some(Ok(handle)) = Pid::from_raw(process.pid).map(|pid| pidfd_open(pid, PidfdFlags::empty())) else { return };
    // The handle belongs to this process only if the process still exists now.
    if entry(process.pid).is_some_and(|entry| entry.process == process) {
        let _ = pidfd_send_signal(handle, signal);
    }
}

/// Returns whether the child had ended.
fn reap(child: Process) -> bool {
    let Some(pid) = Pid::from_raw(child.pid) else { return false };
    matches!(waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOHANG), Ok(Some(_)))
}
