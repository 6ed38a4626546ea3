//! Reads what the kernel knows about processes: their parents, when they exit, and which tasks' files they can see.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::Opener;

/// Identifies a process. The start time is needed because the kernel reuses process ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(super) struct Process {
    pub(super) pid: u32,
    pub(super) started: Ticks,
}

impl Process {
    /// Unless the kernel says that the process is gone, it counts as running.
    pub(super) fn is_running(self) -> bool {
        match std::fs::read(format!("/proc/{}/stat", self.pid)) {
            Ok(stat) => parse_stat(&String::from_utf8_lossy(&stat)).is_some_and(|stat| stat.started == self.started),
            Err(error) => !matches!(Errno::from_io_error(&error), Some(Errno::NOENT | Errno::SRCH)),
        }
    }

    /// Whether this process runs, and `pid` is in the process group that it has started.
    pub(super) fn leads(self, pid: u32) -> bool {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let group = stat.rsplit_once(')').and_then(|(_, fields)| fields.split_whitespace().nth(2)?.parse().ok());
        group == Some(self.pid) && self.is_running()
    }

    pub(super) fn is_forked(self) -> bool {
        read_stat(self.pid).is_some_and(|stat| stat.is_forked)
    }

    /// The name of its program, without arguments, which may contain secrets.
    pub(super) fn command(self) -> String {
        std::fs::read_to_string(format!("/proc/{}/comm", self.pid)).unwrap_or_default().trim().to_owned()
    }

    /// A kernel thread has no memory, and neither has a process that is exiting.
    pub(super) fn has_memory(self) -> bool {
        // The first field is the size of the address space.
        std::fs::read(format!("/proc/{}/statm", self.pid)).is_ok_and(|sizes| !sizes.starts_with(b"0 "))
    }
}

/// A text that changes whenever this machine boots.
pub(crate) fn boot_id() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().map(|id| id.trim().to_owned())
}

/// A time since the start of the machine, in hundredths of a second.
pub(super) type Ticks = u64;

/// The longest delay that we expect between a process opening a file and our seeing the event.
///
/// Programs often read a secret and fork right away, so we may see the read only after the fork. If we see it within
/// this time, we assume that the read came first and that the child has inherited the value.
pub(super) const EVENT_DELAY: Ticks = 5;

/// The relevant fields of `/proc/PID/stat`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProcessStat {
    pub(super) parent: u32,
    pub(super) started: Ticks,
    /// Whether the process has forked without calling `exec` since. It then has a copy of its parent's memory,
    /// including any secrets.
    pub(super) is_forked: bool,
}

/// The processes of a machine. Tests use a simulated table.
pub(super) trait ProcessTable {
    fn now(&self) -> Ticks;

    /// All running processes, by their ids. The list may be as old as [`EVENT_DELAY`].
    fn all(&self) -> Arc<BTreeMap<u32, ProcessStat>>;

    /// Whether the secrets directory of `task` is mounted for the process.
    fn sees_files_of(&self, pid: u32, task: &str) -> bool;

    /// Whether the process is PID 1 of a container. Such a process becomes the parent of all orphans in the container.
    fn is_first_of_container(&self, pid: u32) -> bool;

    /// Whether the process is a shell, an init or a placeholder, which only start programs or wait.
    fn is_launcher(&self, pid: u32) -> bool;
}

/// The processes of this machine, from `/proc`. The list is cached briefly, because many tasks may read a new version
/// at the same time.
#[derive(Default)]
pub(super) struct ProcFs(Mutex<ProcessCache>);

#[derive(Default)]
struct ProcessCache {
    valid_until: Ticks,
    processes: Arc<BTreeMap<u32, ProcessStat>>,
    /// For each process id, the ids of the tasks whose secrets directory is mounted for that process. Filled on demand.
    visible_tasks: HashMap<u32, Vec<String>>,
}

/// The start time of a running process. Together with the process id, it identifies the process.
pub fn process_start_time(pid: u32) -> Option<u64> {
    read_stat(pid).map(|stat| stat.started)
}

impl ProcFs {
    /// Removes a process that has exited from the cached list.
    pub(super) fn forget(&self, process: Process) {
        Arc::make_mut(&mut self.0.lock().processes).remove(&process.pid);
    }

    /// The running process with this id, if there is one.
    pub(super) fn find(pid: u32) -> Option<Process> {
        process_start_time(pid).map(|started| Process { pid, started })
    }
}

impl ProcessTable for ProcFs {
    fn now(&self) -> Ticks {
        let uptime = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
        // `/proc/uptime` gives seconds with two decimals, such as `12.34`. Removing the point yields ticks, 1234.
        let seconds = uptime.split_whitespace().next().unwrap_or_default();
        // If that fails, use the maximum, so that every process counts as having started before now.
        seconds.replace('.', "").parse().unwrap_or(Ticks::MAX)
    }

    fn all(&self) -> Arc<BTreeMap<u32, ProcessStat>> {
        let now = self.now();
        let mut cache = self.0.lock();
        if cache.valid_until < now {
            *cache = ProcessCache {
                valid_until: now.saturating_add(EVENT_DELAY),
                processes: Arc::new(list_processes()),
                visible_tasks: HashMap::new(),
            };
        }
        Arc::clone(&cache.processes)
    }

    fn sees_files_of(&self, pid: u32, task: &str) -> bool {
        let mut cache = self.0.lock();
        let visible_tasks = cache.visible_tasks.entry(pid).or_insert_with(|| tasks_seen_by(pid));
        visible_tasks.iter().any(|visible_task| visible_task == task)
    }

    fn is_first_of_container(&self, pid: u32) -> bool {
        read_status(pid).is_some_and(|status| status.container_pid == Some(1))
    }

    fn is_launcher(&self, pid: u32) -> bool {
        const NAMES: [&str; 10] =
            ["ash", "bash", "dash", "docker-init", "dumb-init", "sh", "sleep", "tail", "tini", "wardroom"];
        // The command is the name of a script or of a BusyBox applet, and the executable that of its interpreter.
        let command = Process { pid, started: 0 }.command();
        let executable = std::fs::read_link(format!("/proc/{pid}/exe")).unwrap_or_default();
        NAMES.iter().any(|name| command == *name || executable.ends_with(name))
    }
}

fn list_processes() -> BTreeMap<u32, ProcessStat> {
    list_pids().filter_map(|pid| Some((pid, read_stat(pid)?))).collect()
}

pub(super) fn list_pids() -> impl Iterator<Item = u32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten();
    entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Returns the tasks whose secrets directories are mounted for a process.
fn tasks_seen_by(pid: u32) -> Vec<String> {
    let mounts = std::fs::read_to_string(format!("/proc/{pid}/mountinfo")).unwrap_or_default();
    mounts.lines().filter_map(mounted_task).map(ToOwned::to_owned).collect()
}

/// Returns the task id from a line of `mountinfo`, if the mounted directory ends in `/TASK/secrets`.
fn mounted_task(line: &str) -> Option<&str> {
    let mounted_directory = line.split(' ').nth(3)?;
    let (_, task) = mounted_directory.strip_suffix("/secrets")?.rsplit_once('/')?;
    Some(task)
}

fn read_stat(pid: u32) -> Option<ProcessStat> {
    parse_stat(&std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

/// Parses `/proc/PID/stat`. Returns `None` for a process that has exited, but is not reaped yet.
fn parse_stat(stat: &str) -> Option<ProcessStat> {
    /// The kernel's flag for a process that has not called `exec` since it was forked; `ps` shows it as well.
    const FORKED: u32 = 0x40;
    /// The positions of two more fields, counted from the first field after the program's name.
    const THREADS_FIELD: usize = 17;
    const START_TIME_FIELD: usize = 19;
    // The program's name comes in parentheses and may itself contain spaces or `)`. So count the fields from the last
    // `)`.
    let (_, after_name) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    let [state, parent, _, _, _, _, flags, ..] = fields[..] else { return None };
    let threads: u32 = fields.get(THREADS_FIELD)?.parse().ok()?;

    // A process is also shown as a zombie if only its first thread has exited, and the others are still running.
    let has_exited = matches!(state, "Z" | "X") && threads <= 1;
    if has_exited {
        return None;
    }
    Some(ProcessStat {
        parent: parent.parse().ok()?,
        started: fields.get(START_TIME_FIELD)?.parse().ok()?,
        is_forked: flags.parse::<u32>().ok()? & FORKED != 0,
    })
}

/// Watches processes for their exit. It holds a pidfd for each, which becomes readable when the process exits.
#[derive(Default)]
pub(super) struct ExitWatcher(BTreeMap<Process, OwnedFd>);

impl ExitWatcher {
    /// Replaces the set of watched processes. Returns the processes that could not be added because they have already
    /// exited.
    pub(super) fn watch(&mut self, processes: &BTreeSet<Process>) -> Vec<Process> {
        self.0.retain(|process, _| processes.contains(process));
        let mut exited = Vec::new();
        for process in processes {
            if self.0.contains_key(process) {
                continue;
            }
            match open_handle(*process) {
                Ok(handle) => {
                    self.0.insert(*process, handle);
                }
                Err(Errno::SRCH) => exited.push(*process),
                Err(error) => tracing::debug!(%error, "cannot wait for a program to exit"),
            }
        }
        exited
    }

    pub(super) fn handles(&self) -> impl Iterator<Item = &OwnedFd> {
        self.0.values()
    }

    /// The watched processes that have exited.
    pub(super) fn exited(&self) -> Vec<Process> {
        self.0.iter().filter(|(_, handle)| is_readable(handle)).map(|(process, _)| *process).collect()
    }
}

/// Opens a handle to `process`. Fails with `SRCH` if the process has exited.
fn open_handle(process: Process) -> Result<OwnedFd, Errno> {
    let pid = i32::try_from(process.pid).ok().and_then(Pid::from_raw).ok_or(Errno::SRCH)?;
    let handle = pidfd_open(pid, PidfdFlags::empty())?;
    // If the process id was reused, the handle belongs to another process, which has a different start time.
    if ProcFs::find(process.pid) == Some(process) { Ok(handle) } else { Err(Errno::SRCH) }
}

/// Checks without waiting whether `handle` is readable.
fn is_readable(handle: &OwnedFd) -> bool {
    let mut poll_fds = [PollFd::new(handle, PollFlags::IN)];
    poll(&mut poll_fds, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
}

/// The most ancestors that a search visits. No real process has this many, so the limit only prevents endless loops.
pub(super) const PARENTS_MAX: usize = 1000;

/// The relevant fields of `/proc/PID/status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Status {
    parent: u32,
    /// The process id in the first pid namespace below this worker's. `None` for processes of the host, and for those
    /// of containers that share the host's pid namespace.
    container_pid: Option<u32>,
}

/// Decides whether a process that has opened a file through a container's mount belongs to the container's program. It
/// does if it descends from the container's `first_process`, which is 0 while it is not known.
pub(super) fn opener_in_container(pid: u32, first_process: u32) -> Opener {
    walk_ancestors(pid, first_process, read_status)
}

fn read_status(pid: u32) -> Option<Status> {
    parse_status(&std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?)
}

/// Decides whether `pid` belongs to a container's program, by following its parents until they reach the container's
/// `first_process` or leave the container. `first_process` is 0 while it is not known.
fn walk_ancestors(mut pid: u32, first_process: u32, status_of: impl Fn(u32) -> Option<Status>) -> Opener {
    let knows_first_process = first_process > 0;
    let mut child = None;
    for _ in 0..PARENTS_MAX {
        if knows_first_process && pid == first_process {
            return Opener::Program;
        }
        let Some(status) = status_of(pid) else {
            // The process has just exited. If we came here from its child, the child now has a new parent, so go back
            // and read the child's status again.
            let Some(orphan) = child.take() else { return Opener::Unsure };
            pid = orphan;
            continue;
        };

        if status.container_pid == Some(1) {
            return Opener::Program;
        }
        if status.container_pid.is_none() {
            // We have left the container's pid namespace without meeting its first process. If the container has a
            // namespace of its own, the reader was started from outside, as by `docker exec`. If it shares the host's,
            // the reader could also be a daemon that the program forked, so we cannot tell.
            let has_own_pids =
                knows_first_process && status_of(first_process).is_some_and(|first| first.container_pid.is_some());
            if has_own_pids {
                return Opener::Other;
            }
            let has_no_parent = status.parent == 0;
            if has_no_parent {
                return Opener::Unsure;
            }
        }
        child = Some(pid);
        pid = status.parent;
    }
    Opener::Unsure
}

fn parse_status(status: &str) -> Option<Status> {
    let parent = status_field(status, "PPid:")?.trim().parse().ok()?;
    // `NSpid` lists the id of the process in each pid namespace, starting with this worker's.
    let mut pids = status_field(status, "NSpid:")?.split_whitespace();
    let _host_pid: u32 = pids.next()?.parse().ok()?;
    let container_pid = match pids.next() {
        Some(pid) => Some(pid.parse().ok()?),
        None => None,
    };
    Some(Status { parent, container_pid })
}

fn status_field<'a>(status: &'a str, name: &str) -> Option<&'a str> {
    status.lines().find_map(|line| line.strip_prefix(name))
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
        /// All other processes are shells.
        pub(in crate::reads) server: u32,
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

        fn is_launcher(&self, pid: u32) -> bool {
            self.server != pid
        }
    }

    #[test]
    fn the_kernels_process_statistics_are_parsed() {
        let line = |state: &str, threads: u32| {
            format!("7 (a) b) {state} 3 7 7 0 -1 4194368 0 0 0 0 0 0 0 0 20 0 {threads} 0 4711 0 0")
        };
        let runs = ProcessStat { parent: 3, started: 4711, is_forked: true };
        assert_eq!(parse_stat(&line("S", 1)), Some(runs));
        assert_eq!(parse_stat(&line("Z", 2)), Some(runs), "its other threads go on");
        assert_eq!(parse_stat(&line("Z", 1)), None);
        let own = ProcFs::find(std::process::id()).expect("this process runs");
        let processes = ProcFs::default();
        assert!(own.started <= processes.now() && processes.all()[&own.pid].started == own.started);
    }

    #[test]
    fn the_end_of_a_process_is_noticed() {
        let mut child = std::process::Command::new("cat").stdin(std::process::Stdio::piped()).spawn().expect("cat");
        let process = ProcFs::find(child.id()).expect("it runs");
        let mut exits = ExitWatcher::default();
        assert_eq!(exits.watch(&[process].into()), []);
        assert_eq!(exits.exited(), []);
        child.kill().expect("it runs");
        child.wait().expect("it has ended");
        assert_eq!(exits.exited(), [process]);
        assert_eq!(ExitWatcher::default().watch(&[process].into()), [process], "it had ended before");
    }

    /// A process table with pid, parent and the pid inside the container, which is 0 outside.
    fn opener_among(table: &[(u32, u32, u32)], first: u32, pid: u32) -> Opener {
        walk_ancestors(pid, first, |pid| {
            let found = table.iter().find(|(number, ..)| *number == pid);
            found.map(|&(_, parent, container_pid)| Status {
                parent,
                container_pid: (container_pid != 0).then_some(container_pid),
            })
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
        let opener = walk_ancestors(62, 60, |pid| {
            lookups.set(lookups.get() + 1);
            match pid {
                62 if lookups.get() == 1 => Some(Status { parent: 61, container_pid: Some(8) }),
                62 => Some(Status { parent: 60, container_pid: Some(8) }),
                60 => Some(Status { parent: 50, container_pid: Some(1) }),
                _ => None,
            }
        });
        assert_eq!(opener, Opener::Program);
    }

    #[test]
    fn the_kernels_process_status_is_parsed() {
        let status = "Name:\tcat\nPPid:\t13910\nNSpid:\t13952\t8\nNSpgid:\t1\t1\n";
        let read = Status { parent: 13910, container_pid: Some(8) };
        assert_eq!(parse_status(status), Some(read));
        assert_eq!(parse_status("PPid:\t1\nNSpid:\t13\n"), Some(Status { parent: 1, container_pid: None }));
        assert_eq!(parse_status("PPid:\t1\n"), None);
        let own = std::process::id();
        assert_eq!(opener_in_container(own, own), Opener::Program);
        assert!(read_status(own).is_some_and(|status| status.parent > 0));
    }
}
