//! Derives the health of host programs from observations, without I/O.
//!
//! After a change of their files, they are on *trial*: they must run for the monitor time, and even a clean exit counts
//! against the change. Later, only a crash is a failure, because an operator may stop them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use wardroom_api::ProgramHealth;
use wardroom_api::host_files::longest_watch_ms;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Program {
    /// A unit that the reload hook names.
    Unit(String),
    /// Any other unit that has read a file, or that was restarted because it depends on such a unit.
    Reader(String),
    Pidfile(String),
    Container(String),
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unit(name) | Self::Reader(name) => write!(f, "unit {name}"),
            Self::Pidfile(path) => write!(f, "the process of {path}"),
            Self::Container(name) => write!(f, "container {name}"),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    Running,
    /// A unit that is meant to exit. It says nothing about a program that it may have started.
    Finished,
    #[default]
    Stopped,
    /// The text follows the program's name.
    Failed(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Sample {
    pub(super) phase: Phase,
    pub(super) pid: u32,
    /// How often systemd or the engine has restarted it by itself.
    pub(super) restarts: u32,
    /// Changes with each start.
    pub(super) run: String,
    /// Whether the reload hook is meant for it, and nobody has stopped it on purpose.
    pub(super) must_run: bool,
    /// Whether it is stopped because its program has ended with code 0, and not on request.
    pub(super) has_exited: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Observation {
    pub(super) programs: BTreeMap<Program, Sample>,
    /// The id and the age of the oldest running process that has read a file.
    pub(super) oldest_reader: Option<(u32, Duration)>,
    /// The same for the workers that each program has forked.
    pub(super) oldest_workers: BTreeMap<Program, (u32, Duration)>,
    /// The programs that have child processes, with the age of the oldest one that is a part of the program.
    pub(super) parents: BTreeMap<Program, Option<Duration>>,
    /// The newest worker of each nginx that the hook names. A signal does not tell whether nginx has accepted it.
    pub(super) nginx_workers: BTreeMap<Program, u32>,
}

/// The workers of a program, or for `None` the readers of the files.
pub(super) type Group = Option<Program>;

impl Observation {
    fn oldest_processes(&self) -> impl Iterator<Item = (Group, (u32, Duration))> {
        let workers = self.oldest_workers.iter().map(|(program, oldest)| (Some(program.clone()), *oldest));
        workers.chain(self.oldest_reader.map(|oldest| (None, oldest)))
    }

    fn stable_groups(&self, age_min: Duration) -> BTreeSet<Group> {
        self.oldest_processes().filter(|(_, (_, age))| *age >= age_min).map(|(group, _)| group).collect()
    }

    pub(super) fn has_running_program(&self) -> bool {
        self.programs.values().any(|sample| sample.phase == Phase::Running)
    }

    fn has_reader_older_than(&self, age_min: Duration) -> bool {
        self.oldest_reader.is_some_and(|(_, age)| age >= age_min)
    }

    /// Describes a program that has failed, or was restarted since `last`. A program that is just as it was at `first`,
    /// such as a container that exited long ago, counts only if it must run.
    pub(super) fn find_crash(&self, first: &Self, last: &Self) -> Option<String> {
        self.programs.iter().find_map(|(program, sample)| {
            let was_restarted = last.programs.get(program).is_some_and(|last| sample.restarts > last.restarts);
            match &sample.phase {
                _ if !sample.must_run && first.programs.get(program) == Some(sample) => None,
                Phase::Failed(how) => Some(format!("{program} {how}")),
                Phase::Running if was_restarted => Some(format!("{program} has exited, and was restarted")),
                _ => None,
            }
        })
    }

    /// The health if nothing has crashed. A process counts as a program once it has run for `age_min`.
    pub(super) fn health(&self, age_min: Duration) -> ProgramHealth {
        let is_stopped = |(program, sample): (&Program, &Sample)| {
            !matches!(program, Program::Reader(_)) && sample.phase == Phase::Stopped
        };
        if self.has_running_program() {
            ProgramHealth::Running
        } else if self.programs.iter().any(is_stopped) {
            ProgramHealth::Stopped
        } else if self.has_reader_older_than(age_min) {
            ProgramHealth::Running
        } else {
            ProgramHealth::NotWatched
        }
    }
}

pub(super) struct Trial {
    pub(super) before: Observation,
    pub(super) monitor: Duration,
    has_hook: bool,
    /// The groups whose processes have lasted before the change, and so must last afterwards.
    pub(super) lasting_groups: BTreeSet<Group>,
    /// The programs that are known to keep running, although the hook does not name them.
    pub(super) servers: BTreeSet<Program>,
    /// Whether a restart of the worker has lost `lasting_groups`. Then every group must last.
    pub(super) is_resumed: bool,
    /// The processes that were seen as the oldest of their group before they had run for the monitor time.
    young_processes: BTreeMap<Group, BTreeSet<u32>>,
}

impl Trial {
    pub(super) fn new(before: Observation, monitor: Duration, has_hook: bool) -> Self {
        Self {
            lasting_groups: before.stable_groups(monitor),
            before,
            monitor,
            has_hook,
            servers: BTreeSet::new(),
            is_resumed: false,
            young_processes: BTreeMap::new(),
        }
    }

    pub(super) fn time_limit(&self) -> Duration {
        Duration::from_millis(longest_watch_ms(u64::try_from(self.monitor.as_millis()).unwrap_or(u64::MAX)))
    }

    /// Whether the program has exited although it should run. One that was not restarted may be a job that is done.
    pub(super) fn has_lost(&self, program: &Program, sample: &Sample) -> bool {
        let before = self.before.programs.get(program);
        let is_same_run = before.is_some_and(|before| before.phase == Phase::Running && before.run == sample.run);
        (sample.must_run && sample.phase == Phase::Stopped)
            || (sample.has_exited && self.servers.contains(program) && !is_same_run)
    }

    /// Whether the cause of a failure lasts without a crash: a program has exited, or its workers keep exiting.
    pub(super) fn is_still_failing(&self, now: &Observation) -> bool {
        let has_exited = |(program, sample): (&Program, &Sample)| {
            !matches!(program, Program::Pidfile(_)) && self.has_lost(program, sample)
        };
        now.programs.iter().any(has_exited)
            || (now.has_running_program() && !self.lasting_groups.is_subset(&now.stable_groups(self.monitor)))
    }

    /// Returns the result once it is known. `elapsed` counts from the end of the reload hook.
    pub(super) fn judge(&mut self, last: &Observation, now: &Observation, elapsed: Duration) -> Option<ProgramHealth> {
        if let Some(crash) = now.find_crash(&self.before, last) {
            return Some(ProgramHealth::Failed(crash));
        }
        for (group, (pid, _)) in now.oldest_processes().filter(|(_, (_, age))| *age < self.monitor) {
            self.young_processes.entry(group).or_default().insert(pid);
        }
        if self.is_resumed {
            self.lasting_groups.extend(now.oldest_processes().map(|(group, _)| group));
        }
        if elapsed < self.monitor {
            return None;
        }
        if let Some((program, _)) = now.programs.iter().find(|(program, sample)| self.has_lost(program, sample)) {
            return Some(ProgramHealth::Failed(format!("{program} has exited")));
        }
        let health = now.health(self.monitor);
        // Without a hook, a reader that ends may be a job.
        let has_stopped_unit = now
            .programs
            .iter()
            .any(|(program, sample)| matches!(program, Program::Unit(_)) && sample.phase == Phase::Stopped);
        if !self.has_hook || (has_stopped_unit && health == ProgramHealth::Stopped) {
            return Some(health);
        }

        // A server may stay up while it keeps replacing workers that crash.
        let unstable = &self.lasting_groups - &now.stable_groups(self.monitor);
        let was_replaced = |group: &Group| self.young_processes.get(group).is_some_and(|pids| pids.len() > 1);
        let keeps_exiting = unstable.iter().any(was_replaced);
        let is_gone = health != ProgramHealth::Running && self.before.health(self.monitor) == ProgramHealth::Running;
        let is_starting = now
            .oldest_processes()
            .any(|(group, (_, age))| age < self.monitor && (!was_replaced(&group) || health != ProgramHealth::Running));
        let childless = self.before.parents.iter().find(|(program, age)| {
            let is_running = now.programs.get(program).is_some_and(|sample| sample.phase == Phase::Running);
            is_running && **age >= Some(self.monitor) && !now.parents.contains_key(program)
        });
        let unchanged =
            self.before.nginx_workers.iter().find(|(program, pid)| now.nginx_workers.get(program) == Some(pid));
        let may_recover = keeps_exiting
            || childless.is_some()
            || unchanged.is_some()
            || is_starting
            || (is_gone && health == ProgramHealth::NotWatched);
        if may_recover && elapsed < self.time_limit() {
            None
        } else if keeps_exiting {
            Some(ProgramHealth::Failed("the program's processes keep exiting within the monitor time".to_owned()))
        } else if let Some((program, _)) = childless {
            Some(ProgramHealth::Failed(format!("{program} has no workers; if that is normal, add --health-cmd")))
        } else if let Some((program, _)) = unchanged {
            Some(ProgramHealth::Failed(format!("{program} has rejected the reload; see nginx's error log")))
        } else if is_gone {
            Some(ProgramHealth::Failed("the program that has read the files has exited".to_owned()))
        } else {
            Some(health)
        }
    }
}

#[cfg(test)]
mod tests {
    use Phase::{Running, Stopped};

    use super::*;

    fn one(program: Program, phase: Phase, restarts: u32) -> Observation {
        let sample = Sample { phase, restarts, must_run: matches!(program, Program::Unit(_)), ..Sample::default() };
        Observation { programs: [(program, sample)].into(), ..Observation::default() }
    }

    /// Observes once a second, with a monitor time of five. Returns the time and the result of the trial.
    fn trial(before: Observation, observe: impl Fn(u32) -> Observation) -> String {
        let mut trial = Trial::new(before.clone(), Duration::from_secs(5), true);
        let mut last = before;
        (0..60)
            .find_map(|second| {
                let last = std::mem::replace(&mut last, observe(second));
                let health = trial.judge(&last, &observe(second), Duration::from_secs(second.into()))?;
                Some(format!("{second} {health}"))
            })
            .unwrap()
    }

    #[test]
    fn a_unit_must_run_for_the_monitor_time() {
        let unit = |phase, restarts| one(Program::Unit("app".into()), phase, restarts);
        assert_eq!(trial(unit(Running, 7), |_| unit(Running, 0)), "5 healthy");
        assert_eq!(trial(unit(Running, 7), |at| unit(Running, at / 4)), "4 unit app has exited, and was restarted");
        assert_eq!(trial(unit(Running, 0), |_| unit(Stopped, 0)), "5 unit app has exited");
    }

    #[test]
    fn only_a_container_that_the_change_has_ended_counts() {
        let web = |phase| one(Program::Container("web".into()), phase, 0);
        let failed = || web(Phase::Failed("fails".into()));
        assert_eq!(trial(web(Running), |_| failed()), "0 container web fails");
        assert_eq!(trial(web(Running), |_| web(Stopped)), "5 the program that has read the files has exited");
        assert_eq!(trial(failed(), |_| failed()), "5 ");
    }

    #[test]
    fn a_server_that_had_workers_must_get_some() {
        let alone = || one(Program::Unit("app".into()), Running, 0);
        let parent = |age| Observation { parents: [(Program::Unit("app".into()), age)].into(), ..alone() };
        let old = Some(Duration::from_secs(60));
        assert!(trial(parent(old), |_| alone()).starts_with("20 unit app has no workers"));
        assert_eq!(trial(parent(old), |at| if at < 9 { alone() } else { parent(None) }), "9 healthy");
        assert_eq!(trial(parent(None), |_| alone()), "5 healthy");
    }

    #[test]
    fn nginx_must_replace_its_workers() {
        let nginx = || Program::Unit("nginx".into());
        let worker = |pid| Observation { nginx_workers: [(nginx(), pid)].into(), ..one(nginx(), Running, 0) };
        assert!(trial(worker(1), |_| worker(1)).starts_with("20 unit nginx has rejected the reload"));
        assert_eq!(trial(worker(1), |at| worker(1 + at / 8)), "8 healthy");
    }

    #[test]
    fn workers_must_last_although_their_server_runs() {
        let worker = |pid, age: u32| Observation {
            oldest_reader: Some((pid, Duration::from_secs(age.into()))),
            ..one(Program::Unit("app".into()), Running, 0)
        };
        assert_eq!(
            trial(worker(99, 60), |at| worker(at, 0)),
            "20 the program's processes keep exiting within the monitor time"
        );
        assert_eq!(trial(Observation::default(), |at| worker(at, 0)), "5 healthy");
        assert_eq!(trial(Observation::default(), |at| worker(1, at.saturating_sub(2))), "7 healthy");
        assert_eq!(trial(worker(99, 60), |at| worker(at.min(2), at.saturating_sub(2))), "7 healthy");

        let failed = Trial::new(worker(99, 60), Duration::from_secs(5), true);
        assert!(failed.is_still_failing(&worker(1, 1)) && !failed.is_still_failing(&worker(1, 5)));

        let mut resumed = Trial { is_resumed: true, ..Trial::new(worker(1, 0), Duration::from_secs(5), true) };
        let judge = |at: u32| resumed.judge(&worker(1, 0), &worker(at, 0), Duration::from_secs(at.into()));
        assert!((2..30).find_map(judge).unwrap().is_failure());
    }
}
