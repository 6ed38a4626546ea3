//! Finds the programs that use a task's files, and asks for their state: the units or the process that the reload hook
//! names, the containers that mount the files or have a value, and the units and processes that have read them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, timeout};
use wardroom_api::host_files::short_unit_name;
use wardroom_api::v1::reload::How;
use wardroom_engine::{Engine, EngineError};
use wardroom_keys::SecretBytes;

use super::judge::{Group, Observation, Phase, Program, Sample, Trial};
use super::stopped_units::StoppedUnits;
use super::unit_state::{UnitState, ask_systemd};
use crate::executor::health::command_of;
use crate::executor::reload::parse_pidfile;
use crate::executor::{FileChange, Job};
use crate::reads::{Children, process_age, process_start_time};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The exit codes of containers that SIGKILL or SIGTERM has stopped.
const STOP_CODES: [u32; 2] = [137, 143];

pub(super) fn hook_units(job: &Job) -> &[String] {
    match &job.run.reload {
        Some(hook) if hook.restarted_units().is_empty() => hook.reloaded_units(),
        Some(hook) => hook.restarted_units(),
        None => &[],
    }
}

#[derive(Clone)]
pub(super) struct Observer {
    pub(super) job: Job,
    pub(super) containers: Option<(Engine, PathBuf)>,
    pub(super) stopped: StoppedUnits,
    /// Whether the process of the pidfile was stopped before the change, and so need not run.
    pub(super) has_stopped_process: bool,
    /// Since when a revoked file is missing. Reloaded without it, a program may crash or ask for no password.
    pub(super) no_reload_since: Option<Instant>,
}

impl Observer {
    fn pidfile(&self) -> Option<&str> {
        match self.job.run.reload.as_ref()?.how.as_ref()? {
            How::Pidfile(file) => Some(&file.path),
            _ => None,
        }
    }

    /// The services that stop and start together with the hook's units.
    fn dependents(&self) -> Vec<String> {
        let dependents = hook_units(&self.job).iter().flat_map(|unit| self.stopped.dependents(&self.job, unit));
        dependents.filter(|unit| unit.ends_with(".service")).collect()
    }

    /// Whether the hook names a pidfile whose process does not run.
    pub(super) fn lacks_process(&self) -> bool {
        self.pidfile().is_some_and(|path| pidfile_sample(path).phase == Phase::Stopped)
    }

    /// Whether a program of the hook still runs as it did with a revoked file.
    pub(super) fn has_outdated_program(&self, now: &Observation) -> bool {
        let Some(since) = self.no_reload_since else { return false };
        now.programs.iter().any(|(program, sample)| {
            matches!(program, Program::Unit(_) | Program::Pidfile(_)) && process_age(sample.pid) > Some(since.elapsed())
        })
    }

    /// Returns `None` if the change has no program to harm. A revocation is never undone, and must not wait for this.
    pub(super) async fn begin_trial(&self, change: &FileChange) -> Option<Trial> {
        // A trial would accept a unit that another one pulls in at boot, without its revoked file.
        let is_held = !change.revoked.is_empty() && (!change.is_start || !hook_units(&self.job).is_empty());
        if self.no_reload_since.is_some() || is_held {
            return None;
        }
        let mut before = self.observe(&Observation::default()).await.unwrap_or_default();
        if self.job.run.health.as_ref().is_some_and(|health| !command_of(&health.test).is_empty()) {
            // The check knows better whether a server without workers is dead, or only slow.
            before.parents.clear();
        }
        if change.is_start {
            // It may have started with these files, and then it is not reloaded.
            before.nginx_workers.clear();
        }
        let has_hook = self.job.run.reload.is_some();
        if !has_hook && !before.has_running_program() && before.oldest_reader.is_none() {
            return None;
        }
        // The workers of a program that has just been restarted have had no time to show that they last.
        let is_young = |program: &&Program| {
            let age = before.programs.get(program).and_then(|sample| process_age(sample.pid));
            !change.is_start && age.is_some_and(|age| age < 2 * change.monitor)
        };
        let young: Vec<Group> = before.oldest_workers.keys().filter(is_young).cloned().map(Some).collect();
        let is_server = |(program, sample): &(&Program, &Sample)| match program {
            // The previous task has stopped it.
            Program::Reader(unit) if change.is_start && self.dependents().contains(unit) => true,
            _ => has_hook && process_age(sample.pid) >= Some(change.monitor),
        };
        let servers = before.programs.iter().filter(is_server).map(|(program, _)| program.clone()).collect();
        let mut trial = Trial::new(before, change.monitor, has_hook);
        trial.servers = servers;
        trial.lasting_groups.extend(young);
        Some(trial)
    }

    /// Returns `None` if an answer is missing. The units of `earlier` are included, even if they have ended since.
    pub(super) async fn observe(&self, earlier: &Observation) -> Option<Observation> {
        timeout(ANSWER_TIMEOUT, self.ask(earlier)).await.ok()?.ok()
    }

    async fn ask(&self, earlier: &Observation) -> Result<Observation, EngineError> {
        let job = &self.job;
        let mut readers = job.reads.host_readers(&job.service.name).await;
        let mut found = Observation { oldest_reader: readers.oldest, ..Observation::default() };
        readers.units.extend(earlier.programs.keys().filter_map(|program| match program {
            Program::Reader(unit) => Some(unit.clone()),
            _ => None,
        }));

        let dependents = self.dependents();
        readers.units.extend(dependents.clone());

        for unit in hook_units(job) {
            let Some(state) = UnitState::of(unit).await else { continue };
            readers.units.remove(state.get("Id"));
            readers.suspected_units.remove(state.get("Id"));
            if state.is_scheduled_job() {
                continue;
            }
            let failure = state.unplanned_stop().await;
            let must_run =
                !self.stopped.stays_stopped(job, unit) && (failure.is_some() || !state.was_told_to_stop().await);
            let mut sample = Sample { must_run, ..state.sample() };
            sample.phase = failure.unwrap_or(sample.phase);
            if !must_run && sample.phase != Phase::Running {
                sample.phase = Phase::Stopped;
            }
            if sample.phase == Phase::Running
                && let Some(trigger) = state.failed_triggers().await.first()
            {
                sample.phase = Phase::Failed(format!("gets no requests, because {trigger} has failed"));
            }
            found.programs.insert(Program::Unit(unit.clone()), sample);
        }
        for unit in readers.suspected_units {
            if !readers.units.contains(&unit) && is_tied_to(&unit, job).await {
                readers.units.insert(unit);
            }
        }
        for unit in readers.units {
            // Units such as cron and ssh only start other programs, whose health they do not share.
            if let Some(state) = UnitState::of(&unit)
                .await
                .filter(|state| state.get("KillMode") != "process" || dependents.contains(&unit))
            {
                let is_down = state.phase() == Phase::Stopped && !state.is_scheduled_job();
                let has_exited = is_down && !self.stopped.is_revoked(&unit) && !state.was_told_to_stop().await;
                found.programs.insert(Program::Reader(unit), Sample { has_exited, ..state.sample() });
            }
        }
        if let Some(path) = self.pidfile() {
            let sample = Sample { must_run: !self.has_stopped_process, ..pidfile_sample(path) };
            found.programs.insert(Program::Pidfile(path.to_owned()), sample);
        }
        if let Some((engine, path)) = &self.containers {
            match add_containers(engine, path, &readers.containers, &mut found).await {
                Ok(()) => {}
                // This machine may have no engine, or a stopped one.
                Err(EngineError::Connect { .. }) => found.programs.extend(containers_without_engine(earlier)),
                Err(error) => return Err(error),
            }
        }
        for (program, sample) in &found.programs {
            let Some(children) = Children::of(sample.pid).filter(|children| !children.is_empty()) else { continue };
            if sample.must_run && !matches!(program, Program::Container(_)) {
                found.nginx_workers.extend(children.newest_nginx_worker().map(|pid| (program.clone(), pid)));
            }
            found.oldest_workers.extend(children.oldest_worker().map(|worker| (program.clone(), worker)));
            found.parents.insert(program.clone(), children.oldest_part(readers.oldest.map(|(pid, _)| pid)));
        }
        Ok(found)
    }
}

/// Whether the reload command names the unit, or the unit names the service's files.
async fn is_tied_to(unit: &str, job: &Job) -> bool {
    if let Some(How::Command(command)) = job.run.reload.as_ref().and_then(|hook| hook.how.as_ref())
        && command.words.iter().any(|word| short_unit_name(word) == short_unit_name(unit))
    {
        return true;
    }
    let (name, text) = (&job.service.name, ask_systemd(&["cat", "--", unit]).await.unwrap_or_default());
    text.contains(&format!("files/{name}/")) || text.contains(&format!("wardroom-files@{name}.service"))
}

fn pidfile_sample(path: &str) -> Sample {
    let pid = parse_pidfile(&std::fs::read_to_string(path).unwrap_or_default());
    let pid = pid.map(|pid| pid.as_raw_nonzero().get().unsigned_abs()).filter(|pid| process_start_time(*pid).is_some());
    let phase = if pid.is_some() { Phase::Running } else { Phase::Stopped };
    Sample { phase, pid: pid.unwrap_or(0), ..Sample::default() }
}

async fn add_containers(
    engine: &Engine,
    path: &Path,
    with_value: &BTreeSet<String>,
    found: &mut Observation,
) -> Result<(), EngineError> {
    for listed in engine.get("/containers/json?all=1").await?.as_array().into_iter().flatten() {
        let sources = listed["Mounts"].as_array().into_iter().flatten().map(|mount| Path::new(text(&mount["Source"])));
        let sources: Vec<&Path> = sources.filter(|source| source.starts_with(path)).collect();
        if sources.is_empty() && !with_value.contains(text(&listed["Id"])) {
            continue;
        }
        let container = engine.get(&format!("/containers/{}/json", text(&listed["Id"]))).await?;
        let name = text(&container["Name"]).trim_start_matches('/').to_owned();
        let mut sample = container_sample(&container);
        if let Some(source) = sources.iter().find(|source| has_erased_mount(sample.pid, source)) {
            let advice = "restart it, and let the reload hook do that";
            sample.phase = Phase::Failed(format!("has an emptied mount of {}; {advice}", source.display()));
            sample.must_run = true;
        }
        found.programs.insert(Program::Container(name), sample);
    }
    Ok(())
}

/// What has become of the containers of `earlier`. With Docker's `live-restore`, they outlast their engine.
fn containers_without_engine(earlier: &Observation) -> impl Iterator<Item = (Program, Sample)> {
    let containers = earlier.programs.clone().into_iter();
    containers.filter(|(program, _)| matches!(program, Program::Container(_))).map(|(program, mut sample)| {
        if sample.phase == Phase::Running && process_start_time(sample.pid).is_none() {
            sample.phase = Phase::Failed("is down, and so is its engine".to_owned());
        }
        (program, sample)
    })
}

/// Whether the process has mounted `source` before that was replaced. A mount keeps the old file or directory.
fn has_erased_mount(pid: u32, source: &Path) -> bool {
    let Ok(current) = source.canonicalize() else { return false };
    // At boot, Docker creates a directory in place of the service's link, which the worker then replaces.
    let names = [source, &current].map(|path| path.file_name().unwrap_or_default().to_string_lossy());
    let mounts = std::fs::read_to_string(format!("/proc/{pid}/mountinfo")).unwrap_or_default();
    // The fourth field is the mounted path within its file system.
    let mut roots = mounts.lines().filter_map(|line| line.split(' ').nth(3)).filter(|root| *root != "/");
    roots.clone().any(|root| names.iter().any(|name| root.ends_with(&format!("/{name}//deleted"))))
        && !roots.any(|root| current.ends_with(root.trim_start_matches('/')))
}

fn container_sample(container: &Value) -> Sample {
    let number = |value: &Value| value.as_u64().and_then(|number| u32::try_from(number).ok()).unwrap_or(0);
    let state = &container["State"];
    let code = number(&state["ExitCode"]);
    let phase = match text(&state["Status"]) {
        "running" if state["Health"]["Status"] == "unhealthy" => Phase::Failed("is unhealthy".to_owned()),
        "running" => Phase::Running,
        status
            if status == "restarting" || (code != 0 && (!STOP_CODES.contains(&code) || was_not_stopped(container))) =>
        {
            Phase::Failed(format!("has exited with code {code}"))
        }
        _ => Phase::Stopped,
    };
    let (pid, restarts) = (number(&state["Pid"]), number(&container["RestartCount"]));
    let has_exited = state["Status"] == "exited" && code == 0 && was_not_stopped(container);
    Sample { phase, pid, restarts, run: text(&state["StartedAt"]).to_owned(), must_run: false, has_exited }
}

/// Whether the container has ended without `docker stop`: by itself, with its engine, or for lack of memory. Docker's
/// API does not tell that, but its file does.
fn was_not_stopped(container: &Value) -> bool {
    let path = Path::new(text(&container["HostnamePath"])).with_file_name("config.v2.json");
    let settings = SecretBytes::new(std::fs::read(path).unwrap_or_default());
    String::from_utf8_lossy(settings.expose()).contains(r#""HasBeenManuallyStopped":false"#)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
