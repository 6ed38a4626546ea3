//! Decides who may have a value in memory after a read, and when it is proved that they no longer do.
//!
//! There are two proofs: everything that could have inherited the value has ended, or the very process that opened the
//! old file has opened a newer one, and still runs. The second does not cover the processes that started in between,
//! nor the forked workers of a unit: their server may have kept the old value for them.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use rustix::fs::{major, minor};
use serde::{Deserialize, Serialize};
use wardroom_api::host_files::CONTAINER;

use super::processes::{EVENT_DELAY, PARENTS_MAX, ProcFs, Process, ProcessStat, ProcessTable, Ticks};
use super::survivors::{descends_from_task, oldest_survivor};
use super::units::{CONTAINER_CLIENTS, EnvironmentFile, Unit, environment_files};
use super::watched_files::FileId;

/// For how long after its first process a unit counts as starting.
const UNIT_START: Ticks = 200;

/// Everything that could have inherited a value from its reader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Scope {
    /// The task with this id. The managers see its end themselves.
    Task(String),
    /// This process, and all later ones that descend from the program of the task with this id.
    Program(Process, String),
    /// A process that is only suspected of having the value.
    Process(Process),
    Unit(Unit),
    /// The container with this directory, which gets the value from Docker at each start.
    ContainerSettings(PathBuf),
    /// Anything on this machine, until it reboots.
    Machine,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Holder {
    pub(super) scope: Scope,
    /// The process that has opened the file, if it is known and may be running.
    pub(super) reader: Option<Process>,
    /// When that process has opened a newer file.
    pub(super) reread_at: Option<Ticks>,
}

impl From<Scope> for Holder {
    fn from(scope: Scope) -> Self {
        Self { scope, reader: None, reread_at: None }
    }
}

impl Holder {
    /// Drops a reader that has exited, because only the end of its scope is a proof then. A program is followed to its
    /// oldest process. Returns `None` if it has none left.
    pub(super) fn without_exited_processes(self) -> Option<Self> {
        if self.reader.is_some_and(Process::is_running) {
            return Some(self);
        }
        match self.scope {
            Scope::Program(first, task) if !first.is_running() => {
                Some(Scope::Program(oldest_survivor(&task, first.started)?, task).into())
            }
            scope => Some(scope.into()),
        }
    }

    /// Whether it is proved that the value of a file, which was written at `written_at`, is gone from here.
    pub(super) fn is_released(&self, written_at: Ticks, processes: &ProcFs) -> bool {
        match (self.reader, self.reread_at, &self.scope) {
            (Some(reader), Some(reread_at), _) => {
                let all = processes.all();
                // We see each read a little late, so a process that started just before may have the new value.
                let in_between = written_at.max(reader.started)..reread_at.saturating_sub(EVENT_DELAY);
                let mut later =
                    all.iter().filter(|(pid, stat)| **pid != reader.pid && stat.started >= in_between.start);
                !later.any(|(&pid, stat)| {
                    if lineage(pid, &all).any(|ancestor| ancestor == reader.pid) {
                        in_between.contains(&stat.started) || (stat.is_forked && matches!(self.scope, Scope::Unit(_)))
                    } else {
                        self.is_orphan(pid, reader, &all)
                    }
                })
            }
            (None, _, Scope::Process(process)) => !process.is_running(),
            (None, _, Scope::Unit(unit)) => unit.has_ended(),
            (None, _, Scope::ContainerSettings(directory)) => directory.try_exists().is_ok_and(|exists| !exists),
            (Some(_), None, _) | (None, _, Scope::Task(_) | Scope::Program(..) | Scope::Machine) => false,
        }
    }

    /// Whether the process is an orphan in the same scope. Whenever it has started, its parent may have had the value.
    fn is_orphan(&self, pid: u32, reader: Process, all: &BTreeMap<u32, ProcessStat>) -> bool {
        let is_in_scope = |pid| match &self.scope {
            Scope::Task(task) | Scope::Program(_, task) => descends_from_task(pid, task),
            Scope::Unit(unit) => Unit::of_process(pid).as_ref() == Some(unit),
            Scope::Process(_) | Scope::ContainerSettings(_) | Scope::Machine => false,
        };
        is_in_scope(pid)
            && all.get(&pid).is_some_and(|stat| !is_in_scope(stat.parent))
            && !lineage(reader.pid, all).any(|ancestor| ancestor == pid)
    }

    /// Whether the end of a process or a unit can release this holder, or change its name.
    pub(super) fn needs_polling(&self) -> bool {
        match self.scope {
            Scope::Program(..) | Scope::Process(_) | Scope::Unit(_) | Scope::ContainerSettings(_) => true,
            Scope::Task(_) => self.reread_at.is_some(),
            Scope::Machine => self.reader.is_some(),
        }
    }

    pub(super) fn outlives_boot(&self) -> bool {
        matches!(self.scope, Scope::ContainerSettings(_))
    }

    pub(super) fn name(&self) -> String {
        match (&self.scope, self.reader) {
            (Scope::Unit(unit), _) => unit.name(),
            (Scope::ContainerSettings(directory), _) => {
                let id = directory.file_name().unwrap_or_default().to_string_lossy();
                format!("{CONTAINER}{id:.12} (until it is recreated)")
            }
            (_, Some(process)) | (&Scope::Process(process) | &Scope::Program(process, _), None) => {
                format!("process {} ({})", process.pid, process.command())
            }
            _ => "an unidentified program".to_owned(),
        }
    }
}

#[derive(Default)]
pub(crate) struct HostReaders {
    /// The systemd services in which a process was seen reading.
    pub(crate) units: BTreeSet<String>,
    /// The services that may have a value, such as those that started when systemd read it.
    pub(crate) suspected_units: BTreeSet<String>,
    /// The ids of the containers that have a current value in their settings, as after Compose's `env_file:`.
    pub(crate) containers: BTreeSet<String>,
    /// The id and the age of the reader that has run the longest.
    pub(crate) oldest: Option<(u32, Duration)>,
}

impl HostReaders {
    pub(super) fn among<'a>(holders: impl Iterator<Item = &'a Holder> + Clone) -> Self {
        let units = |is_seen: bool| {
            let holders = holders.clone().filter(|holder| holder.reader.is_some() == is_seen);
            holders
                .filter_map(|holder| match &holder.scope {
                    Scope::Unit(unit) if unit.is_service() => Some(unit.name()),
                    _ => None,
                })
                .collect()
        };
        Self {
            units: units(true),
            suspected_units: units(false),
            containers: BTreeSet::new(),
            oldest: oldest(holders.filter_map(|holder| holder.reader)),
        }
    }
}

/// The running child processes of a server.
pub(crate) struct Children {
    all: Vec<Process>,
    /// Later children may each serve only one connection.
    start_ends_at: Ticks,
}

impl Children {
    pub(crate) fn of(server: u32) -> Option<Self> {
        const START: Ticks = 3_000;
        let mut all = Vec::new();
        for thread in std::fs::read_dir(format!("/proc/{server}/task")).ok()?.flatten() {
            let pids = std::fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            all.extend(pids.split_whitespace().filter_map(|pid| ProcFs::find(pid.parse().ok()?)));
        }
        Some(Self { all, start_ends_at: ProcFs::find(server)?.started + START })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The id and the age of the oldest process that the server has forked. A reload or recycling replaces the first.
    pub(crate) fn oldest_worker(&self) -> Option<(u32, Duration)> {
        match self.all[..] {
            // The server may be the only child of a start script, or of a container's init.
            [only] if !only.is_forked() => Self::of(only.pid)?.oldest_worker(),
            _ => oldest(self.all.iter().copied().filter(|child| child.is_forked())),
        }
    }

    /// The id of the youngest worker of nginx, which starts new ones with each reload that it accepts.
    pub(crate) fn newest_nginx_worker(&self) -> Option<u32> {
        let workers = self.all.iter().filter(|child| child.is_forked() && child.command() == "nginx");
        workers.max_by_key(|worker| worker.started).map(|worker| worker.pid)
    }

    /// The age of the oldest child that belongs to the server itself: it has started with it, or it is `reader`.
    pub(crate) fn oldest_part(&self, reader: Option<u32>) -> Option<Duration> {
        let parts = self.all.iter().filter(|child| child.started < self.start_ends_at || Some(child.pid) == reader);
        oldest(parts.copied()).map(|(_, age)| age)
    }
}

pub(crate) fn process_age(pid: u32) -> Option<Duration> {
    oldest(ProcFs::find(pid).into_iter()).map(|(_, age)| age)
}

fn oldest(processes: impl Iterator<Item = Process>) -> Option<(u32, Duration)> {
    let oldest = processes.filter(|process| process.is_running()).min_by_key(|process| process.started)?;
    Some((oldest.pid, Duration::from_millis(10 * ProcFs::default().now().saturating_sub(oldest.started))))
}

/// A process and its ancestors.
fn lineage(pid: u32, all: &BTreeMap<u32, ProcessStat>) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(pid), |pid| Some(all.get(pid)?.parent)).take(PARENTS_MAX)
}

/// What could be found out at once about a process that has opened a file.
#[derive(Default)]
pub(super) struct Sighting {
    pub(super) process: Option<Process>,
    pub(super) unit: Option<Unit>,
    /// The id of the mount through which it has opened the file.
    pub(super) mount: Option<u64>,
    pub(super) at: Ticks,
}

impl Sighting {
    /// Who may have the value of a file of `service` after this read on the host.
    pub(super) fn holders_on_host(&self, file: FileId, service: &str, written_at: Ticks) -> Vec<Holder> {
        // An exiting process may already have left its cgroup.
        let units = match (self.process.filter(|process| process.has_memory()), &self.unit) {
            (Some(process), _) if CONTAINER_CLIENTS.contains(&process.command().as_str()) => None,
            // systemd reads on behalf of a unit, so its next read proves nothing.
            (Some(process), _) if process.command() == "systemd" => {
                self.units_with_environment_file(file, service).filter(|_| process.pid == 1)
            }
            (None, None) => match file {
                FileId::Inode { device, .. } => self.units_with_mount(device, service, written_at),
                FileId::Watch(_) => None,
            },
            (_, Some(unit)) if unit.starts_containers() => None,
            (reader, unit) => {
                return vec![Holder {
                    scope: unit.clone().map_or(Scope::Machine, Scope::Unit),
                    reader,
                    reread_at: None,
                }];
            }
        };
        match units.filter(|units| !units.iter().any(Unit::starts_containers)) {
            Some(units) => units.into_iter().map(|unit| Scope::Unit(unit).into()).collect(),
            None => vec![Scope::Machine.into()],
        }
    }

    /// The running units for which systemd may have read the file. Returns `None` if no unit explains the read.
    fn units_with_environment_file(&self, file: FileId, service: &str) -> Option<BTreeSet<Unit>> {
        let mut found: Option<BTreeSet<Unit>> = None;
        for EnvironmentFile { path, unit, is_for_containers } in environment_files() {
            if path.metadata().is_ok_and(|now| file == FileId::Inode { device: now.dev(), inode: now.ino() }) {
                // Such a unit may have ended already.
                if is_for_containers {
                    return None;
                }
                found.get_or_insert_default().extend(unit);
            } else if path.ancestors().any(|directory| directory.ends_with(format!("files/{service}"))) {
                // The file may have been replaced since. A busy systemd starts a unit long after the read, so only one
                // that has also started after the replacement has the new file.
                let age = path.metadata().ok().and_then(|now| now.modified().ok()?.elapsed().ok()).unwrap_or_default();
                let age = Ticks::try_from(age.as_millis() / 10).unwrap_or(Ticks::MAX);
                let limit = ProcFs::default().now().saturating_sub(age).max(self.at + EVENT_DELAY);
                let starts = unit_start_times();
                let is_older = |unit: &Unit| starts.get(unit).is_some_and(|at| *at <= limit);
                found.get_or_insert_default().extend(unit.filter(is_older));
            }
        }
        found
    }

    /// Finds the container or unit of a reader that has exited, if it has used a mount that the host does not have. The
    /// result is empty if all processes with that mount have ended.
    fn units_with_mount(&self, device: u64, service: &str, written_at: Ticks) -> Option<BTreeSet<Unit>> {
        // The kernel reuses the id of a mount at once, so compare its file system too.
        let (id, device) = (self.mount?.to_string(), format!("{}:{}", major(device), minor(device)));
        let is_the_mount = |line: &&str| line.split(' ').next() == Some(&id) && line.split(' ').nth(2) == Some(&device);
        let mounts_of = |pid: u32| std::fs::read_to_string(format!("/proc/{pid}/mountinfo")).ok();
        let host_mounts = mounts_of(1).filter(|mounts| !mounts.lines().any(|line| is_the_mount(&line)))?;
        let all = ProcFs::default().all();
        let (mut units, mut is_container_mount) = (BTreeSet::new(), false);
        for &pid in all.keys() {
            let mounts = mounts_of(pid).unwrap_or_default();
            let Some(line) = mounts.lines().find(is_the_mount) else { continue };
            // The fourth field is the directory that is mounted.
            is_container_mount |= line.split(' ').nth(3).is_some_and(|directory| directory.contains("/secrets"));
            units.insert(Unit::of_process(pid)?);
        }
        // For `LoadCredential=`, systemd reads in a mount namespace that ends before the unit's program starts.
        if !is_container_mount {
            for (unit, started) in unit_start_times() {
                let directory = format!(" /run/credentials/{} ", unit.name().replace('\\', "\\134"));
                if started + UNIT_START >= written_at
                    && host_mounts.contains(&directory)
                    && unit.may_load_credential_of(service)
                {
                    units.insert(unit);
                }
            }
        }
        Some(units)
    }
}

/// When the oldest process of each unit has started.
fn unit_start_times() -> BTreeMap<Unit, Ticks> {
    let mut starts = BTreeMap::new();
    for (pid, stat) in ProcFs::default().all().iter() {
        if let Some(unit) = Unit::of_process(*pid) {
            let start = starts.entry(unit).or_insert(stat.started);
            *start = stat.started.min(*start);
        }
    }
    starts
}

/// The programs that have started since `since`, and so may have read a file while no worker was watching.
pub(super) fn started_since(since: Ticks) -> Vec<Holder> {
    let all = ProcFs::default().all();
    let own_lineage: Vec<u32> = lineage(std::process::id(), &all).collect();
    let recent = all.iter().filter(|(pid, stat)| stat.started >= since && !own_lineage.contains(pid));
    recent
        .filter(|(pid, _)| !lineage(**pid, &all).any(|ancestor| ancestor == std::process::id()))
        .map(|(&pid, stat)| Process { pid, started: stat.started })
        .filter(|process| process.has_memory())
        .map(|process| {
            // A worker that an older server has forked, such as a database's, does not make the whole server a suspect.
            let is_worker = all.get(&process.pid).is_some_and(|stat| stat.is_forked && stat.parent != 1);
            // Nor does a helper make its container engine one. That outlasts a restart, so it would never end.
            let is_engine = |unit: &Unit| matches!(unit.name().as_str(), "containerd.service" | "docker.service");
            let unit = Unit::of_process(process.pid).filter(|unit| !is_worker && !is_engine(unit));
            unit.map_or(Scope::Process(process), Scope::Unit).into()
        })
        .collect()
}
