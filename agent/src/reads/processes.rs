//! Reads what the kernel knows about processes: their parents, their ends, and which tasks' files they see.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::Opener;

/// A process. Its id may be reused, so the start time belongs to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(super) struct Process {
    pub(super) pid: u32,
    pub(super) started: Ticks,
}

/// A time since the start of the machine, in hundredths of a second.
pub(super) type Ticks = u64;

/// The time between the opening of a file and the event about it, even on a busy machine. Programs often fork right
/// after they have read a file, so what a parent reads within this time after a fork counts as read before it.
pub(super) const DELAY: Ticks = 5;

/// The relevant fields of `/proc/PID/stat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProcessStat {
    pub(super) parent: u32,
    pub(super) started: Ticks,
    /// Whether the process still runs its parent's program, with a copy of the parent's memory.
    pub(super) is_forked: bool,
}

pub(super) trait ProcessTable {
    fn now(&self) -> Ticks;

    /// All processes that have not ended. May be as old as [`DELAY`].
    fn all(&self) -> Arc<BTreeMap<u32, ProcessStat>>;

    /// Whether the process sees the secrets directory of the task.
    fn sees_files_of(&self, pid: u32, task: &str) -> bool;

    /// Whether the process is the first one of a container, which adopts the children of ended processes.
    fn is_first_of_container(&self, pid: u32) -> bool;
}

/// The processes of this machine. They are listed once for all tasks that read a new version at the same time.
#[derive(Default)]
pub(super) struct Proc(Mutex<Listed>);

#[derive(Default)]
struct Listed {
    until: Ticks,
    all: Arc<BTreeMap<u32, ProcessStat>>,
    /// The tasks whose secrets directories each process sees, as far as they were needed.
    tasks: HashMap<u32, Vec<String>>,
}

/// The start time of a process that has not ended. With the process id, it identifies the process.
pub fn started_at(pid: u32) -> Option<u64> {
    stat(pid).map(|stat| stat.started)
}

impl Proc {
    /// Removes a process that has ended from the list.
    pub(super) fn ended(&self, process: Process) {
        Arc::make_mut(&mut self.0.lock().all).remove(&process.pid);
    }

    pub(super) fn find(pid: u32) -> Option<Process> {
        started_at(pid).map(|started| Process { pid, started })
    }
}

impl ProcessTable for Proc {
    fn now(&self) -> Ticks {
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
        let seconds = uptime.split_whitespace().next().unwrap_or_default();
        // Without a time, every process counts as started before.
        seconds.replace('.', "").parse().unwrap_or(Ticks::MAX)
    }

    fn all(&self) -> Arc<BTreeMap<u32, ProcessStat>> {
        let now = self.now();
        let mut listed = self.0.lock();
        if listed.until < now {
            let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
            let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
            let all = pids.filter_map(|pid| Some((pid, stat(pid)?))).collect();
            *listed = Listed { until: now.saturating_add(DELAY), all: Arc::new(all), tasks: HashMap::new() };
        }
        Arc::clone(&listed.all)
    }

    fn sees_files_of(&self, pid: u32, task: &str) -> bool {
        let mut listed = self.0.lock();
        listed.tasks.entry(pid).or_insert_with(|| tasks_seen_by(pid)).iter().any(|seen| seen == task)
    }

    fn is_first_of_container(&self, pid: u32) -> bool {
        status(pid).is_some_and(|status| status.inside == Some(1))
    }
}

/// Returns the tasks whose secrets directories are mounted for a process.
fn tasks_seen_by(pid: u32) -> Vec<String> {
    let mounts = std::fs::read_to_string(format!("/proc/{pid}/mountinfo")).unwrap_or_default();
    // The fourth field is the mounted directory.
    let mounted = mounts.lines().filter_map(|line| line.split(' ').nth(3)?.strip_suffix("/secrets"));
    mounted.filter_map(|task| Some(task.rsplit_once('/')?.1.to_owned())).collect()
}

fn stat(pid: u32) -> Option<ProcessStat> {
    parse(&std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Returns `None` for a process that has ended and is not reaped yet.
fn parse(stat: &str) -> Option<ProcessStat> {
    /// The kernel's flag for a process that has not called `exec` since it was forked; `ps` shows it as well.
    const FORKED: u32 = 0x40;
    // The name in parentheses may contain anything.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let [state, parent, _, _, _, _, flags, ..] = fields[..] else { return None };
    let threads: u32 = fields.get(17)?.parse().ok()?;
    // If only the first thread has ended, the others go on.
    let has_ended = matches!(state, "Z" | "X") && threads <= 1;
    (!has_ended).then_some(ProcessStat {
        parent: parent.parse().ok()?,
        started: fields.get(19)?.parse().ok()?,
        is_forked: flags.parse::<u32>().ok()? & FORKED != 0,
    })
}

#[derive(Default)]
pub(super) struct ProcessEnds(BTreeMap<Process, OwnedFd>);

impl ProcessEnds {
    /// Waits for exactly these processes from now on. Returns those that have ended already.
    pub(super) fn follow(&mut self, wanted: &BTreeSet<Process>) -> Vec<Process> {
        self.0.retain(|process, _| wanted.contains(process));
        let mut ended = Vec::new();
        for process in wanted {
            if self.0.contains_key(process) {
                continue;
            }
            let pid = i32::try_from(process.pid).ok().and_then(Pid::from_raw);
            match pid.ok_or(Errno::SRCH).and_then(|pid| pidfd_open(pid, PidfdFlags::empty())) {
                // The handle belongs to this process only if the process still exists now.
                Ok(handle) if Proc::find(process.pid) == Some(*process) => drop(self.0.insert(*process, handle)),
                Ok(_) | Err(Errno::SRCH) => ended.push(*process),
                Err(error) => tracing::debug!(%error, "cannot wait for a program to exit"),
            }
        }
        ended
    }

    pub(super) fn handles(&self) -> impl Iterator<Item = &OwnedFd> {
        self.0.values()
    }

    /// The processes that have ended since they are followed.
    pub(super) fn ended(&self) -> Vec<Process> {
        let has_ended = |handle: &OwnedFd| {
            let mut ended = [PollFd::new(handle, PollFlags::IN)];
            poll(&mut ended, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
        };
        self.0.iter().filter(|(_, handle)| has_ended(handle)).map(|(process, _)| *process).collect()
    }
}

/// More parents than any process has.
pub(super) const PARENTS_MAX: usize = 1000;

/// The relevant fields of `/proc/PID/status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Status {
    parent: u32,
    /// The process id in the first pid namespace below this worker's. `None` for processes of the host, and for those
    /// of containers that share the host's pid namespace.
    inside: Option<u32>,
}

/// Decides by its parents whether a process in a container belongs to the container's program. It does if one of them
/// is the container's first process, `first`, which is 0 if it is not known yet. The process must have opened a file
/// through the container's mount.
pub(super) fn opener_in_container(pid: u32, first: u32) -> Opener {
    walk_ancestors(pid, first, status)
}

fn status(pid: u32) -> Option<Status> {
    parse_status(&std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?)
}

fn walk_ancestors(mut pid: u32, first: u32, status: impl Fn(u32) -> Option<Status>) -> Opener {
    let mut child = None;
    for _ in 0..PARENTS_MAX {
        match (status(pid), child) {
            _ if pid == first && first > 0 => return Opener::Program,
            (Some(Status { inside: Some(1), .. }), _) => return Opener::Program,
            (Some(Status { inside: None, parent }), _) => {
                // The parents of an `exec` lead to the engine, and so do those of a daemon that was adopted by it.
                let shares_pids = first == 0 || status(first).is_none_or(|first| first.inside.is_none());
                if !shares_pids {
                    return Opener::Other;
                }
                if parent == 0 {
                    return Opener::Unsure;
                }
                child = Some(pid);
                pid = parent;
            }
            (Some(found), _) => {
                child = Some(pid);
                pid = found.parent;
            }
            // The parent has just ended, so the child has a new one. Read the child's status again.
            (None, Some(left)) => {
                child = None;
                pid = left;
            }
            (None, None) => return Opener::Unsure,
        }
    }
    Opener::Unsure
}

fn parse_status(status: &str) -> Option<Status> {
    let field = |name: &str| status.lines().find_map(|line| line.strip_prefix(name));
    let mut numbers = field("NSpid:")?.split_whitespace().map(|number| number.parse().ok());
    numbers.next()??;
    Some(Status {
        parent: field("PPid:")?.trim().parse().ok()?,
        inside: match numbers.next() {
            Some(number) => Some(number?),
            None => None,
        },
    })
}

#[cfg(test)]
pub(super) mod tests {
    use std::cell::Cell;

    use super::*;

    pub(in crate::reads) const TASK: &str = "task";

    /// Simulated processes. Those with a number below 900 belong to the task, except for the host's first one.
    #[derive(Default)]
    pub(in crate::reads) struct Processes {
        pub(in crate::reads) now: Ticks,
        pub(in crate::reads) first_of_container: u32,
        pub(in crate::reads) all: BTreeMap<u32, ProcessStat>,
    }

    impl Processes {
        pub(in crate::reads) fn with(mut self, pid: u32, parent: u32, started: Ticks, is_forked: bool) -> Self {
            self.all.insert(pid, ProcessStat { parent, started, is_forked });
            self
        }

        pub(in crate::reads) fn end(&mut self, pid: u32) {
            self.all.remove(&pid);
        }

        pub(in crate::reads) fn find(&self, pid: u32) -> Option<Process> {
            self.all.get(&pid).map(|stat| Process { pid, started: stat.started })
        }
    }

    impl ProcessTable for Processes {
        fn now(&self) -> Ticks {
            self.now
        }

        fn all(&self) -> Arc<BTreeMap<u32, ProcessStat>> {
            Arc::new(self.all.clone())
        }

        fn sees_files_of(&self, pid: u32, task: &str) -> bool {
            task == TASK && (2..900).contains(&pid)
        }

        fn is_first_of_container(&self, pid: u32) -> bool {
            self.first_of_container == pid
        }
    }

    #[test]
    fn the_kernels_process_statistics_are_parsed() {
        let line = |state: &str, threads: u32| {
            format!("7 (a) b) {state} 3 7 7 0 -1 4194368 0 0 0 0 0 0 0 0 20 0 {threads} 0 4711 0 0")
        };
        let runs = ProcessStat { parent: 3, started: 4711, is_forked: true };
        assert_eq!(parse(&line("S", 1)), Some(runs));
        assert_eq!(parse(&line("Z", 2)), Some(runs), "its other threads go on");
        assert_eq!(parse(&line("Z", 1)), None);
        let own = Proc::find(std::process::id()).expect("this process runs");
        let processes = Proc::default();
        assert!(own.started <= processes.now() && processes.all()[&own.pid].started == own.started);
    }

    #[test]
    fn the_end_of_a_process_is_noticed() {
        let mut child = std::process::Command::new("cat").stdin(std::process::Stdio::piped()).spawn().expect("cat");
        let process = Proc::find(child.id()).expect("it runs");
        let mut ends = ProcessEnds::default();
        assert_eq!(ends.follow(&[process].into()), []);
        assert_eq!(ends.ended(), []);
        child.kill().expect("it runs");
        child.wait().expect("it has ended");
        assert_eq!(ends.ended(), [process]);
        assert_eq!(ProcessEnds::default().follow(&[process].into()), [process], "it had ended before");
    }

    /// A process table with pid, parent and the pid inside the container, which is 0 outside.
    fn opener_among(table: &[(u32, u32, u32)], first: u32, pid: u32) -> Opener {
        walk_ancestors(pid, first, |pid| {
            let found = table.iter().find(|(number, ..)| *number == pid);
            found.map(|&(_, parent, inside)| Status { parent, inside: (inside != 0).then_some(inside) })
        })
    }

    #[test]
    fn descendants_of_the_first_process_belong_to_the_program() {
        let container = [
            (50, 1, 0),   // the engine's shim
            (60, 50, 1),  // the first process: the program or an init
            (61, 60, 7),  // its child
            (62, 61, 8),  // a script that it runs
            (63, 60, 9),  // a daemon that has forked twice
            (70, 50, 20), // an `exec`
            (71, 70, 21), // its child
            (80, 1, 0),   // a process of the host
        ];
        for pid in [60, 61, 62, 63] {
            assert_eq!(opener_among(&container, 60, pid), Opener::Program, "{pid}");
            assert_eq!(opener_among(&container, 0, pid), Opener::Program, "{pid}, before the engine names the first");
        }
        for pid in [70, 71, 80] {
            assert_eq!(opener_among(&container, 60, pid), Opener::Other, "{pid}");
        }
        assert_eq!(opener_among(&container, 60, 99), Opener::Unsure, "it is gone");
    }

    #[test]
    fn the_program_of_a_container_with_the_hosts_process_ids_is_found_by_its_first_process() {
        let container = [
            (1, 0, 0),   // the host's init
            (50, 1, 0),  // the engine's shim
            (60, 50, 0), // the first process
            (61, 60, 0), // its child
            (70, 50, 0), // an `exec`, or a daemon that the shim has adopted
        ];
        let openers = |first| [60, 61, 70].map(|pid| opener_among(&container, first, pid));
        assert_eq!(openers(60), [Opener::Program, Opener::Program, Opener::Unsure]);
        assert_eq!(openers(0), [Opener::Unsure; 3], "the engine has not named the first process yet");
    }

    #[test]
    fn the_program_of_a_container_with_another_containers_process_ids_is_found() {
        // The other container's first process is 40.
        let container = [(50, 1, 0), (40, 50, 1), (60, 50, 12), (61, 60, 13), (70, 50, 14)];
        let openers = [60, 61, 70].map(|pid| opener_among(&container, 60, pid));
        assert_eq!(openers, [Opener::Program, Opener::Program, Opener::Other]);
    }

    #[test]
    fn a_parent_that_ends_during_the_search_is_skipped() {
        let lookups = Cell::new(0);
        let decryptor = walk_ancestors(62, 60, |pid| {
            lookups.set(lookups.get() + 1);
            match pid {
                62 if lookups.get() == 1 => Some(Status { parent: 61, inside: Some(8) }),
                62 => Some(Status { parent: 60, inside: Some(8) }),
                60 => Some(Status { parent: 50, inside: Some(1) }),
                _ => None,
            }
        });
        assert_eq!(decryptor, Opener::Program);
    }

    #[test]
    fn the_kernels_process_status_is_parsed() {
        let status = "Name:\tcat\nPPid:\t13910\nNSpid:\t13952\t8\nNSpgid:\t1\t1\n";
        let read = Status { parent: 13910, inside: Some(8) };
        assert_eq!(parse_status(status), Some(read));
        assert_eq!(parse_status("PPid:\t1\nNSpid:\t13\n"), Some(Status { parent: 1, inside: None }));
        assert_eq!(parse_status("PPid:\t1\n"), None);
        let own = std::process::id();
        assert_eq!(opener_in_container(own, own), Opener::Program);
        assert!(super::status(own).is_some_and(|status| status.parent > 0));
    }
}
