//! Determines whether a service runs as it should; all commands and the console use this answer.
//!
//! `slot` determines the state of each slot. This module combines them with the leader's status of
//! the service's update.

mod slot;

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{Service, ServiceSpec, Task, TaskState, UpdateState, UpdateStatus};

use self::slot::{Fix, PLACING_MS, STEP_MS, ServiceContext, SlotState, has_failed, later};
use crate::{Backend, Capabilities, format, members, secrets};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceStatus {
    /// Every task runs, has its files, and has stayed healthy for the monitor time.
    Settled,
    /// Every task of a job has ended successfully.
    Done,
    Waiting(Wait),
    Failed(Failure),
    /// An update or a roll-back failed and stopped halfway.
    Paused(Failure),
    /// An update failed, and the previous spec was restored.
    RolledBack(Failure),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    pub phase: Phase,
    pub what: String,
    /// The deadline, by the cluster's clock. After it, the wait counts as a failure.
    pub until_ms: i64,
    /// Why the previous task ended.
    pub failed_before: Option<Failure>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Starting,
    /// A task failed, and the next one is starting.
    Restarting,
    Updating,
    RollingBack,
    /// Every task runs. The tasks are being monitored, or old tasks or files are being removed.
    Running,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// `1 of 2 tasks run; web.1: exit code 3`
    pub reason: String,
    /// What to do, with the command for it.
    pub next: String,
    /// Whether the only problem is a step that took too long.
    pub is_late: bool,
}

impl ServiceStatus {
    /// The word in lists.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Settled => "running",
            Self::Done => "done",
            Self::Waiting(wait) => match wait.phase {
                Phase::Starting => "starting",
                Phase::Restarting => "restarting",
                Phase::Updating => "updating",
                Phase::RollingBack => "rolling back",
                Phase::Running => "running",
            },
            Self::Failed(_) => "failed",
            Self::Paused(_) => "paused",
            Self::RolledBack(_) => "rolled back",
        }
    }

    /// The problem, also while a task is being restarted.
    pub fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Settled | Self::Done => None,
            Self::Waiting(wait) => wait.failed_before.as_ref(),
            Self::Failed(failure) | Self::Paused(failure) | Self::RolledBack(failure) => Some(failure),
        }
    }
}

/// The tasks of every service, collected in one pass.
pub fn tasks_by_service(view: &ClusterView) -> BTreeMap<&str, Vec<&Task>> {
    let mut found: BTreeMap<&str, Vec<&Task>> = BTreeMap::new();
    for task in view.tasks.values() {
        found.entry(&task.service_id).or_default().push(task);
    }
    found
}

pub fn of_service(view: &ClusterView, service: &Service, now_ms: i64) -> ServiceStatus {
    let tasks: Vec<&Task> = view.tasks_of_service(&service.id).collect();
    verdict(view, service, &tasks, None, now_ms)
}

/// The status of a service with these tasks. `before` is the status of its update before the change in question. If it
/// is still the same, it is ignored, because it does not concern this change.
pub fn verdict(
    view: &ClusterView,
    service: &Service,
    tasks: &[&Task],
    before: Option<&UpdateStatus>,
    now_ms: i64,
) -> ServiceStatus {
    let Some(spec) = &service.spec else { return ServiceStatus::Settled };
    let case = ServiceContext { view, service, spec, tasks, now_ms, moved_ms: last_event_ms(service, tasks) };
    let together = together(&case);
    let Some(status) = service.update_status.as_ref().filter(|status| before != Some(status)) else { return together };
    match (status.state(), together) {
        (UpdateState::Paused | UpdateState::RollbackPaused, _) => {
            // The message begins with "update paused" or "rollback paused".
            ServiceStatus::Paused(update_failure(&case, &status.message, status))
        }
        (UpdateState::Updating, together) => rolling(&case, Phase::Updating, together),
        (UpdateState::RollbackStarted, together) => rolling(&case, Phase::RollingBack, together),
        (UpdateState::RollbackCompleted, ServiceStatus::Settled | ServiceStatus::Done)
            if is_after_failed_update(view, service, status) =>
        {
            ServiceStatus::RolledBack(update_failure(&case, "rolled back", status))
        }
        (_, together) => together,
    }
}

/// Whether a completed rollback is the leader's. That of an operator leaves a previous spec, until the removal of one
/// of its secrets changes the service again. Docker never drops a previous spec.
fn is_after_failed_update(view: &ClusterView, service: &Service, status: &UpdateStatus) -> bool {
    let is_last_change = service.updated_at_ms <= status.completed_at_ms;
    service.previous_spec.is_none() && (is_last_change || Capabilities::of(view).backend == Backend::DockerSwarm)
}

/// A service with this many failures within this time is reported, even if it runs at the moment.
const FAILURES_NOTED: usize = 3;
pub const FAILURES_WITHIN_MINUTES: i64 = 10;

/// The number of recent failures and the last failed task, if the service fails repeatedly.
pub fn repeated_failures<'a>(service: &Service, tasks: &[&'a Task], now_ms: i64) -> Option<(usize, &'a Task)> {
    let failed = |task: &&&Task| {
        let is_current = task.generation == service.generation && task.state() == TaskState::Failed;
        is_current && now_ms.saturating_sub(task.state_since_ms) < FAILURES_WITHIN_MINUTES * 60_000
    };
    let failures: Vec<&Task> =
        tasks.iter().filter(failed).filter(|task| !has_new_values(task, tasks)).copied().collect();
    let last = failures.iter().copied().max_by_key(|task| task.state_since_ms)?;
    (failures.len() >= FAILURES_NOTED).then_some((failures.len(), last))
}

/// Whether the slot of a failed task has other values now. A rotation or a removed grant may have been the repair.
fn has_new_values(failed: &Task, tasks: &[&Task]) -> bool {
    let of_slot = tasks.iter().filter(|task| task.name == failed.name);
    let Some(latest) = of_slot.max_by_key(|task| task.created_at_ms) else { return false };
    version_ids(latest) != version_ids(failed)
}

fn version_ids(task: &Task) -> BTreeSet<&str> {
    task.files.iter().map(|file| file.version_id.as_str()).collect()
}

/// Why the tasks of a service fail now, also while the next ones start: `exit code 1`. `None` if they do not.
pub fn fails_now(view: &ClusterView, service: &Service, tasks: &[&Task], now_ms: i64) -> Option<String> {
    // The result of an earlier update says nothing about the tasks.
    let verdict = verdict(view, service, tasks, service.update_status.as_ref(), now_ms);
    let repeated = repeated_failures(service, tasks, now_ms).map(|(_, last)| last);
    let failure = verdict.failure();
    if failure.is_none() && repeated.is_none() {
        return None;
    }
    let failed = tasks.iter().copied().filter(|task| has_failed(task) && task.generation == service.generation);
    let last = repeated.or_else(|| failed.max_by_key(|task| task.state_since_ms));
    let problem = last.and_then(format::task_problem).map(str::to_owned);
    problem.or_else(|| failure.map(|failure| failure.reason.clone()))
}

/// When the service or one of its tasks last changed, by the cluster's clock.
pub fn last_event_ms(service: &Service, tasks: &[&Task]) -> i64 {
    let of_tasks = tasks.iter().map(|task| task.state_since_ms.max(task.created_at_ms));
    of_tasks.chain([service.updated_at_ms]).max().unwrap_or(0)
}

/// The task that syncs a Docker Swarm restarts whole services of it.
const SWARM_STEP_MS: u64 = 15 * 60_000;

/// The time limit for one step of an update: the old task stops, and the new one starts and is monitored.
pub fn longest_step_ms(spec: &ServiceSpec) -> u64 {
    if spec.executor() == wardroom_api::v1::Executor::Swarm {
        return SWARM_STEP_MS;
    }
    let rolls = [spec.update_or_default(), spec.rollback_or_default()];
    let watched = rolls.map(|roll| roll.monitor_ms.saturating_add(roll.delay_ms));
    let run = spec.run.clone().unwrap_or_default();
    let starts_ms = run.health.as_ref().map_or(0, wardroom_api::v1::HealthCheck::longest_start_ms);
    // The worker of `run` or `render` waits for their outcome as for a reload hook.
    let outcome_ms = if spec.one_off { wardroom_api::host_files::RELOAD_TIMEOUT_MS } else { 0 };
    let hook_ms = run.reload.as_ref().map_or(outcome_ms, wardroom_api::v1::Reload::longest_ms);
    let spans_ms = [STEP_MS, run.stop_grace_or_default_ms(), starts_ms, hook_ms, watched[0].max(watched[1])];
    spans_ms.into_iter().fold(0, u64::saturating_add)
}

/// During an update, the leader decides at once what a failed task means, so a failure is not reported before its
/// decision.
fn rolling(case: &ServiceContext<'_>, phase: Phase, together: ServiceStatus) -> ServiceStatus {
    let (what, span_ms) = match &together {
        ServiceStatus::Waiting(wait) => return ServiceStatus::Waiting(Wait { phase, ..wait.clone() }),
        ServiceStatus::Failed(failure) => (failure.reason.clone(), STEP_MS),
        _ => ("every task is running".to_owned(), longest_step_ms(case.spec)),
    };
    let until_ms = later(case.moved_ms, span_ms);
    if case.now_ms >= until_ms {
        return together;
    }
    ServiceStatus::Waiting(Wait { phase, what, until_ms, failed_before: together.failure().cloned() })
}

/// Describes why the update stopped. The leader names a task by its id; the reason of that task or of the last failed
/// one is added.
fn update_failure(case: &ServiceContext<'_>, what: &str, status: &UpdateStatus) -> Failure {
    let failed = case.tasks.iter().copied().filter(|task| has_failed(task));
    // A task that could not deliver a file keeps running.
    let mut with_problem = case.tasks.iter().copied().filter(|task| has_failed(task) || !task.error.is_empty());
    let named = with_problem.find(|task| status.message.contains(&task.id));
    let task = named.or_else(|| failed.max_by_key(|task| task.state_since_ms));
    let because = task.map_or_else(String::new, |task| format!(" ({})", case.describe_end(task)));
    case.failure(format!("{what}{because}"), Fix::Correct)
}

/// Combines the states of all slots. Names the first one with a problem.
fn together(case: &ServiceContext<'_>) -> ServiceStatus {
    let stands = case.stands();
    let all = format::count(stands.len(), "task");
    let mut up = 0;
    let mut done = 0;
    let mut to_come = false;
    let mut waits = Vec::new();
    let mut failures = Vec::new();
    for stand in stands {
        match stand {
            SlotState::Well => up += 1,
            SlotState::Done => done += 1,
            SlotState::ToCome => to_come = true,
            SlotState::Failed(failure) => failures.push(failure),
            SlotState::Waiting(wait) => {
                up += usize::from(wait.phase == Phase::Running);
                waits.push(wait);
            }
        }
    }
    let counted = |what: &str| format!("{up} of {all} running; {what}");
    if let Some(failure) = failures.into_iter().next() {
        // The one task of a sync goes on with its other secrets.
        let is_sync = case.spec.executor() == wardroom_api::v1::Executor::Swarm;
        let reason = if is_sync { failure.reason.clone() } else { counted(&failure.reason) };
        return ServiceStatus::Failed(Failure { reason, ..failure });
    }
    if let Some(wait) = waits.into_iter().min_by_key(|wait| (wait.phase, wait.until_ms)) {
        return ServiceStatus::Waiting(match wait.phase {
            Phase::Running if !to_come => wait,
            Phase::Running => Wait { phase: Phase::Starting, what: counted("waiting for the others"), ..wait },
            _ => Wait { what: counted(&wait.what), ..wait },
        });
    }
    if to_come {
        return wait_for(case, Phase::Starting, counted("waiting for the others"), longest_step_ms(case.spec));
    }
    match (up, done) {
        (0, 0) if case.spec.global => no_node(case),
        (0, 1..) => wait_for_cleanup(case, ServiceStatus::Done),
        _ => wait_for_cleanup(case, ServiceStatus::Settled),
    }
}

fn wait_for(case: &ServiceContext<'_>, phase: Phase, what: String, span_ms: u64) -> ServiceStatus {
    let until_ms = later(case.moved_ms, span_ms);
    if case.now_ms >= until_ms {
        return ServiceStatus::Failed(case.late(what));
    }
    ServiceStatus::Waiting(Wait { phase, what, until_ms, failed_before: None })
}

/// The status of a global service without tasks, because no node can run them.
fn no_node(case: &ServiceContext<'_>) -> ServiceStatus {
    let what = if case.spec.constraints.is_empty() {
        "no node is ready for tasks"
    } else {
        "no ready node meets the service's constraints"
    };
    match wait_for(case, Phase::Starting, what.to_owned(), PLACING_MS) {
        ServiceStatus::Failed(_) => ServiceStatus::Failed(case.failure(what.to_owned(), Fix::Nodes)),
        waiting => waiting,
    }
}

/// Waits for old tasks and files to be removed, which does not make the service fail. Erasures that a lost worker has
/// not confirmed are shown with their secrets.
fn wait_for_cleanup(case: &ServiceContext<'_>, verdict: ServiceStatus) -> ServiceStatus {
    let node = |task: &Task| case.view.nodes.get(&task.node_id);
    let is_here = |task: &&Task| node(task).is_some_and(|node| !members::is_down(node));
    let here = || case.tasks.iter().copied().filter(is_here);
    let stops = |task: &Task| task.desired() > TaskState::Running || case.is_surplus(task);
    let owes = |task: &Task| secrets::file_records_of(case.view, task).any(|file_record| file_record.erasure_pending);
    let (what, span_ms) = if here().any(|task| task.state() <= TaskState::Running && stops(task)) {
        ("old tasks are stopping", longest_step_ms(case.spec))
    } else if here().any(owes) {
        ("files that are no longer granted are being erased", STEP_MS)
    } else {
        return verdict;
    };
    match wait_for(case, Phase::Running, what.to_owned(), span_ms) {
        ServiceStatus::Failed(_) => verdict,
        waiting => waiting,
    }
}

#[cfg(test)]
mod tests;
