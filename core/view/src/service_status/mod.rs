//! Determines whether a service runs as it should. All commands and the console use this answer.
//!
//! The `slot` module determines the state of each slot, that is, of each replica together with the tasks that have run
//! for it. This module combines those states with the leader's status of the service's update.

mod placement;
mod slot;

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::host_files::longest_watch_ms;
use wardroom_api::v1::{Executor, Service, ServiceSpec, Task, TaskState, UpdateState, UpdateStatus};
use wardroom_api::{ClusterView, MissingFile, PARKED_CONSTRAINT, ProgramHealth};

pub(crate) use self::slot::is_update_paused;
use self::slot::{Advice, PLACEMENT_TIMEOUT_MS, STEP_TIMEOUT_MS, ServiceContext, SlotState, deadline, has_failed};
use crate::{Backend, Capabilities, format, members, secrets};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceStatus {
    /// Every task is running, has its secret files, and has stayed healthy for the service's monitoring period.
    Settled,
    /// A files service has its files, but not every machine has a program that is watched.
    Delivered,
    /// A files service has its files, and its programs were stopped on purpose.
    Stopped,
    /// Every task of a job has ended successfully.
    Done,
    Waiting(Wait),
    Failed(Failure),
    /// An update or a rollback failed and stopped halfway.
    Paused(Failure),
    /// An update failed, and the previous spec was restored.
    RolledBack(Failure),
}

/// What a service is waiting for before it counts as running normally.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    pub phase: Phase,
    /// Describes the wait, such as `old tasks are stopping`.
    pub what: String,
    /// The deadline for this wait, by the cluster's clock. Until then, waiting is no sign of a problem.
    pub until_ms: i64,
    /// Why the previous task failed, if the wait is for its replacement.
    pub previous_failure: Option<Failure>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Starting,
    /// A task failed, and the next one is starting.
    Restarting,
    Updating,
    RollingBack,
    /// Every task runs. The tasks are being watched, or old tasks or files are being removed.
    Running,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// What went wrong, such as `1 of 2 tasks running; web.1: exit code 3`.
    pub reason: String,
    /// What the user can do, including the command for it.
    pub advice: String,
    /// Whether a wait, such as for a task to start, has passed its deadline, and no more specific cause is known.
    pub is_timeout: bool,
}

impl ServiceStatus {
    /// The name of the status in lists of services.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Settled => "running",
            Self::Delivered => "delivered",
            Self::Stopped => "stopped",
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

    /// Whether lists say `unknown` instead, because a task that counts as missing may well run on its silent worker.
    pub fn is_unknown(&self, view: &ClusterView, service: &Service) -> bool {
        !matches!(self, Self::Paused(_) | Self::RolledBack(_))
            && members::cut_off_tasks(view, &service.id).next().is_some()
    }

    /// The failure of the service. While a failed task is being replaced, this is the failure of that task.
    pub fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Settled | Self::Delivered | Self::Stopped | Self::Done => None,
            Self::Waiting(wait) => wait.previous_failure.as_ref(),
            Self::Failed(failure) | Self::Paused(failure) | Self::RolledBack(failure) => Some(failure),
        }
    }
}

/// Groups all tasks by service id in one pass.
pub fn tasks_by_service(view: &ClusterView) -> BTreeMap<&str, Vec<&Task>> {
    let mut by_service: BTreeMap<&str, Vec<&Task>> = BTreeMap::new();
    for task in view.tasks.values() {
        by_service.entry(&task.service_id).or_default().push(task);
    }
    by_service
}

/// How many tasks a service should have. For a global one, that is one on each node that should run it or still does.
pub fn desired_tasks(view: &ClusterView, service: &Service, tasks: &[&Task]) -> usize {
    let Some(spec) = &service.spec else { return 0 };
    if !spec.global {
        return spec.replicas as usize;
    }
    let with_task = tasks.iter().filter(|task| format::is_active(task)).map(|task| &task.node_id);
    BTreeSet::from_iter(placement::eligible_nodes(view, spec).map(|node| &node.id).chain(with_task)).len()
}

/// The status of a service, including the outcome of its last update.
pub fn of_service(view: &ClusterView, service: &Service, now_ms: i64) -> ServiceStatus {
    let tasks: Vec<&Task> = view.tasks_of_service(&service.id).collect();
    evaluate(view, service, &tasks, None, now_ms)
}

/// When the first wait of a service ends, which changes its status without any event.
pub fn next_deadline_ms(view: &ClusterView, now_ms: i64) -> Option<i64> {
    let deadline = |service| match of_service(view, service, now_ms) {
        ServiceStatus::Waiting(wait) if wait.until_ms > now_ms => Some(wait.until_ms),
        _ => None,
    };
    view.services.values().filter_map(deadline).min()
}

/// Computes the status of a service from its `tasks` and from the outcome of its last update.
///
/// The update's outcome is ignored if it equals `ignored_update`. A caller that is waiting for its own change passes
/// the update status from before that change. Otherwise an earlier failed update would look like its own failure.
pub fn evaluate(
    view: &ClusterView,
    service: &Service,
    tasks: &[&Task],
    ignored_update: Option<&UpdateStatus>,
    now_ms: i64,
) -> ServiceStatus {
    let Some(spec) = &service.spec else { return ServiceStatus::Settled };
    if spec.constraints.iter().any(|constraint| constraint == PARKED_CONSTRAINT) {
        return ServiceStatus::Done;
    }
    let context = ServiceContext { view, service, spec, tasks, now_ms, last_event_ms: last_event_ms(service, tasks) };
    let mut status_of_tasks = combine_slots(&context);
    if let ServiceStatus::Waiting(Wait { phase: phase @ Phase::Running, .. }) = &mut status_of_tasks
        && settled_status(&context) != ServiceStatus::Settled
    {
        *phase = Phase::Updating;
    }
    let Some(update) = &service.update_status else { return status_of_tasks };
    if ignored_update == Some(update) {
        return status_of_tasks;
    }

    let are_tasks_ok = !matches!(status_of_tasks, ServiceStatus::Waiting(_) | ServiceStatus::Failed(_));
    match update.state() {
        UpdateState::Paused | UpdateState::RollbackPaused => {
            // The message begins with "update paused" or "rollback paused".
            ServiceStatus::Paused(update_failure(&context, &update.message, update))
        }
        UpdateState::Updating => status_during_update(&context, Phase::Updating, status_of_tasks),
        UpdateState::RollbackStarted => status_during_update(&context, Phase::RollingBack, status_of_tasks),
        UpdateState::RollbackCompleted if are_tasks_ok && was_rollback_automatic(view, service, update) => {
            ServiceStatus::RolledBack(update_failure(&context, "rolled back", update))
        }
        _ => status_of_tasks,
    }
}

/// Whether a completed rollback was caused by a failed update, and not requested by an operator.
fn was_rollback_automatic(view: &ClusterView, service: &Service, update: &UpdateStatus) -> bool {
    // A rollback by an operator keeps `previous_spec`, and an automatic one clears it. But wardroom, unlike Docker,
    // also clears the field when a secret that the previous spec grants is removed. So on a wardroom cluster, a missing
    // `previous_spec` counts only if the service has not changed since the rollback.
    let is_last_change = service.updated_at_ms <= update.completed_at_ms;
    service.previous_spec.is_none() && (is_last_change || Capabilities::of(view).backend == Backend::DockerSwarm)
}

/// A service with this many recent failures is reported, even if it is running at the moment.
const MIN_REPEATED_FAILURES: usize = 3;
/// When deciding whether a service fails repeatedly, we count the tasks that failed within this many minutes.
pub const FAILURE_WINDOW_MINUTES: i64 = 10;

/// If the service fails repeatedly, returns the number of its recent failures and the task that failed last.
pub fn repeated_failures<'a>(service: &Service, tasks: &[&'a Task], now_ms: i64) -> Option<(usize, &'a Task)> {
    let failed_tasks: Vec<&Task> = tasks
        .iter()
        .copied()
        .filter(|task| task.generation == service.generation && task.state() == TaskState::Failed)
        .filter(|task| now_ms.saturating_sub(task.state_since_ms) < FAILURE_WINDOW_MINUTES * 60_000)
        .filter(|task| !was_replaced_with_other_versions(task, tasks))
        .collect();
    if failed_tasks.len() < MIN_REPEATED_FAILURES {
        return None;
    }
    let last_failed = failed_tasks.iter().copied().max_by_key(|task| task.state_since_ms)?;
    Some((failed_tasks.len(), last_failed))
}

/// Whether the newest task of the same replica has different secret versions than `failed_task` had. If so, a rotation
/// or a changed grant may have fixed the cause of the failure.
fn was_replaced_with_other_versions(failed_task: &Task, tasks: &[&Task]) -> bool {
    let slot_tasks = tasks.iter().filter(|task| task.name == failed_task.name);
    let Some(newest) = slot_tasks.max_by_key(|task| task.created_at_ms) else { return false };
    version_ids(newest) != version_ids(failed_task)
}

fn version_ids(task: &Task) -> BTreeSet<&str> {
    task.files.iter().map(|file| file.version_id.as_str()).collect()
}

/// Why the service's tasks are failing, such as `exit code 1`, or `None` if they are not. A service also counts as
/// failing while a failed task is being replaced, and while it fails repeatedly.
pub fn current_failure_reason(view: &ClusterView, service: &Service, tasks: &[&Task], now_ms: i64) -> Option<String> {
    // The outcome of an earlier update says nothing about the tasks, so it is ignored.
    let ignored_update = service.update_status.as_ref();
    let status = evaluate(view, service, tasks, ignored_update, now_ms);
    let last_failed_task = match repeated_failures(service, tasks, now_ms) {
        Some((_, task)) => Some(task),
        None if status.failure().is_none() => return None,
        None => tasks
            .iter()
            .copied()
            .filter(|task| has_failed(task) && task.generation == service.generation)
            .max_by_key(|task| task.state_since_ms),
    };
    match last_failed_task.and_then(format::task_problem) {
        Some(problem) => Some(problem.to_owned()),
        None => status.failure().map(|failure| failure.reason.clone()),
    }
}

/// When the service or one of its tasks last changed, by the cluster's clock.
pub fn last_event_ms(service: &Service, tasks: &[&Task]) -> i64 {
    let task_times = tasks.iter().map(|task| task.state_since_ms.max(task.created_at_ms));
    task_times.fold(service.updated_at_ms, i64::max)
}

/// The time limit for one update step of a service that syncs secrets into a Docker Swarm. It is long, because Docker
/// has to restart whole Swarm services.
const SWARM_STEP_TIMEOUT_MS: u64 = 15 * 60_000;

/// The time limit for one step of an update: the old task stops, and the new one starts and is monitored.
pub fn longest_step_ms(spec: &ServiceSpec) -> u64 {
    if spec.executor() == Executor::Swarm {
        return SWARM_STEP_TIMEOUT_MS;
    }
    let run = spec.run.clone().unwrap_or_default();
    let health_check_ms = match &run.health {
        Some(health) => health.longest_start_ms(),
        None => 0,
    };
    let reload_ms = match &run.reload {
        Some(reload) => reload.timeout_ms().saturating_add(longest_watch_ms(spec.update_or_default().monitor_ms)),
        // A one-off service belongs to a `run` or `render` command. The worker gives that command as long to report its
        // result as it gives a reload hook.
        None if spec.one_off => wardroom_api::host_files::RELOAD_TIMEOUT_MS,
        None => 0,
    };
    let [update_ms, rollback_ms] = [spec.update_or_default(), spec.rollback_or_default()]
        .map(|settings| settings.monitor_ms.saturating_add(settings.delay_ms));

    let durations =
        [STEP_TIMEOUT_MS, run.stop_grace_or_default_ms(), health_check_ms, reload_ms, update_ms.max(rollback_ms)];
    durations.into_iter().fold(0, u64::saturating_add)
}

/// The status of a service while an update or a rollback is in progress.
///
/// Even if the tasks have all failed or are all fine, we report "waiting" for a while, because the leader has yet to
/// decide whether to finish, pause or roll back the update.
fn status_during_update(context: &ServiceContext<'_>, phase: Phase, status_of_tasks: ServiceStatus) -> ServiceStatus {
    let (what, timeout_ms) = match &status_of_tasks {
        ServiceStatus::Waiting(wait) => return ServiceStatus::Waiting(Wait { phase, ..wait.clone() }),
        // The update may repair a host program whose turn has not come yet.
        ServiceStatus::Failed(failure) if context.spec.reload_hook().is_some() => {
            (failure.reason.clone(), longest_step_ms(context.spec))
        }
        ServiceStatus::Failed(failure) => (failure.reason.clone(), STEP_TIMEOUT_MS),
        _ => ("every task is running".to_owned(), longest_step_ms(context.spec)),
    };
    let until_ms = deadline(context.last_event_ms, timeout_ms);
    if context.now_ms >= until_ms {
        return status_of_tasks;
    }
    ServiceStatus::Waiting(Wait { phase, what, until_ms, previous_failure: status_of_tasks.failure().cloned() })
}

/// Builds the failure for an update that has stopped. Its reason is `summary` followed by the problem of the task that
/// caused it, such as `rolled back (web.1: exit code 3)`.
fn update_failure(context: &ServiceContext<'_>, summary: &str, update: &UpdateStatus) -> Failure {
    let cause = match task_that_stopped_update(context.tasks, update) {
        Some(task) => format!(" ({})", context.describe_task_failure(task)),
        None => String::new(),
    };
    let mut failure = context.failure(format!("{summary}{cause}"), Advice::FixAndUpdate);
    if update.state() == UpdateState::Paused && context.service.previous_spec.is_some() {
        let (advice, name) = (failure.advice, &context.spec.name);
        failure.advice = format!("{advice}, or undo the update with `wardroom service rollback {name}`");
    }
    failure
}

/// The task whose id is in the leader's message about the update, or else the task that failed last.
fn task_that_stopped_update<'a>(tasks: &[&'a Task], update: &UpdateStatus) -> Option<&'a Task> {
    // A task to which a file could not be delivered has an error, but keeps running.
    let mut tasks_with_problem = tasks.iter().copied().filter(|task| has_failed(task) || !task.error.is_empty());
    // The API has no field for the task, so its id must be found in the message.
    if let Some(task) = tasks_with_problem.find(|task| update.message.contains(&task.id)) {
        return Some(task);
    }
    tasks.iter().copied().filter(|task| has_failed(task)).max_by_key(|task| task.state_since_ms)
}

/// The states of all replicas (slots) of a service, counted and grouped.
#[derive(Default)]
struct SlotSummary {
    total: usize,
    running: usize,
    done: usize,
    /// Whether at least one replica is still waiting for the leader to create its task.
    has_empty_slot: bool,
    waits: Vec<Wait>,
    failures: Vec<Failure>,
}

impl SlotSummary {
    fn new(states: Vec<SlotState>) -> Self {
        let mut summary = Self { total: states.len(), ..Self::default() };
        for state in states {
            match state {
                SlotState::Settled => summary.running += 1,
                SlotState::Done => summary.done += 1,
                SlotState::AwaitingTask => summary.has_empty_slot = true,
                SlotState::Failed(failure) => summary.failures.push(failure),
                SlotState::Waiting(wait) => {
                    if wait.phase == Phase::Running {
                        summary.running += 1;
                    }
                    summary.waits.push(wait);
                }
            }
        }
        summary
    }
}

/// Combines the states of all replicas (slots) into one status for the service.
///
/// If any replica has failed, so has the service. Otherwise, if any is waiting, we report the one that is least far
/// along.
fn combine_slots(context: &ServiceContext<'_>) -> ServiceStatus {
    let slots = SlotSummary::new(context.slot_states());
    // A replica counts as settled until its silent worker is marked as down.
    let known_to_run = context.tasks.iter().filter(|task| members::is_task_running(context.view, task)).count();
    let running = slots.running.min(known_to_run);
    // As in the lists, the task of a global service on a node that is down counts too.
    let total = slots.total.max(desired_tasks(context.view, context.service, context.tasks));

    if let Some(mut failure) = slots.failures.into_iter().next() {
        // The task of a files service goes on while its units are stopped.
        let is_stopped =
            |task: &&&Task| format::is_active(task) && ProgramHealth::parse(&task.health) == ProgramHealth::Stopped;
        let running = running.saturating_sub(context.tasks.iter().filter(is_stopped).count());
        // A service that syncs a Docker Swarm has one task, which keeps syncing the other secrets when one fails. So "0
        // of 1 task running" would be misleading.
        if context.spec.executor() != Executor::Swarm {
            failure.reason = with_task_count(context, running, total, &failure.reason);
        }
        return ServiceStatus::Failed(failure);
    }

    // A global service gets no task meanwhile, which could say what it waits for.
    if slots.has_empty_slot
        && context.spec.global
        && let Some(missing) = missing_file(context)
    {
        let reason = with_task_count(context, running, total, &missing.to_string());
        return ServiceStatus::Failed(context.failure(reason, Advice::ListTasks));
    }

    if let Some(mut wait) = slots.waits.into_iter().min_by_key(|wait| (wait.phase, wait.until_ms)) {
        if wait.phase != Phase::Running {
            wait.what = with_task_count(context, running, total, &wait.what);
        } else if slots.has_empty_slot {
            // The existing tasks are running, but a replica that has no task yet is less far along.
            wait.phase = Phase::Starting;
            wait.what = with_task_count(context, running, total, "waiting for the others");
        }
        return ServiceStatus::Waiting(wait);
    }

    if slots.has_empty_slot {
        let what = with_task_count(context, running, total, "waiting for the others");
        return wait_or_time_out(context, Phase::Starting, what, longest_step_ms(context.spec));
    }

    // Every slot is now either settled or done.
    if slots.total == 0 && context.spec.global {
        return status_without_nodes(context);
    }
    let are_all_done = running == 0 && slots.done > 0;
    wait_for_cleanup(context, if are_all_done { ServiceStatus::Done } else { settled_status(context) })
}

/// The file for whose lack the leader starts no new task.
fn missing_file<'a>(context: &ServiceContext<'a>) -> Option<MissingFile<'a>> {
    if !context.service.awaited_target.is_empty() {
        return Some(MissingFile::Revoked { target: &context.service.awaited_target });
    }
    // A sync runs without a value, since it has to remove the revoked one from the Swarm.
    let needs_values = context.spec.executor() != Executor::Swarm;
    let unpinned = context.spec.grants.iter().filter(|grant| needs_values && grant.pinned == 0);
    let mut secrets = unpinned.filter_map(|grant| context.view.secrets.get(&grant.secret_id));
    secrets.find(|secret| secret.current == 0).map(|secret| MissingFile::NoVersion { secret: &secret.name })
}

/// A files service is only called running if its workers see its programs run.
fn settled_status(context: &ServiceContext<'_>) -> ServiceStatus {
    let all_are = |health: ProgramHealth| {
        context.tasks.iter().all(|task| !format::is_active(task) || ProgramHealth::parse(&task.health) == health)
    };
    if context.spec.executor() != Executor::Files || context.spec.one_off || all_are(ProgramHealth::Running) {
        ServiceStatus::Settled
    } else if all_are(ProgramHealth::Stopped) {
        ServiceStatus::Stopped
    } else {
        ServiceStatus::Delivered
    }
}

/// Puts a count such as `1 of 2 tasks running; ` before the text. Others may still run on an unreachable node.
fn with_task_count(context: &ServiceContext<'_>, running: usize, total: usize, text: &str) -> String {
    let is_cut_off = |task: &&Task| members::may_run_unseen(context.view, task);
    let verb = if context.tasks.iter().any(is_cut_off) { "known to run" } else { "running" };
    format!("{running} of {} {verb}; {text}", format::count(total, "task"))
}

/// Returns a waiting status until `timeout_ms` have passed since the service's last event, and a failure afterwards.
fn wait_or_time_out(context: &ServiceContext<'_>, phase: Phase, what: String, timeout_ms: u64) -> ServiceStatus {
    let until_ms = deadline(context.last_event_ms, timeout_ms);
    if context.now_ms >= until_ms {
        return ServiceStatus::Failed(context.timeout_failure(what));
    }
    ServiceStatus::Waiting(Wait { phase, what, until_ms, previous_failure: None })
}

/// The status of a global service that has no tasks, because no node can run them. The service waits briefly for a
/// node, and then fails with the advice to check the nodes.
fn status_without_nodes(context: &ServiceContext<'_>) -> ServiceStatus {
    let what = if context.spec.constraints.is_empty() {
        "no node is ready for tasks"
    } else {
        "no ready node meets the service's constraints"
    };
    match wait_or_time_out(context, Phase::Starting, what.to_owned(), PLACEMENT_TIMEOUT_MS) {
        ServiceStatus::Failed(_) => ServiceStatus::Failed(context.failure(what.to_owned(), Advice::CheckNodes)),
        waiting => waiting,
    }
}

/// Returns a waiting status while old tasks or files are being removed, and `final_status` afterwards. A slow cleanup
/// does not make the service fail. Nodes that are down are ignored, because other findings report their files.
fn wait_for_cleanup(context: &ServiceContext<'_>, final_status: ServiceStatus) -> ServiceStatus {
    let (what, timeout_ms) = if context.tasks.iter().any(|task| is_being_stopped(context, task)) {
        ("old tasks are stopping", longest_step_ms(context.spec))
    } else if context.tasks.iter().any(|task| is_erasing_files(context, task)) {
        ("files that are no longer granted are being erased", STEP_TIMEOUT_MS)
    } else {
        return final_status;
    };
    match wait_or_time_out(context, Phase::Running, what.to_owned(), timeout_ms) {
        ServiceStatus::Failed(_) => final_status,
        waiting => waiting,
    }
}

/// Whether the task should stop but has not ended yet, on a node that is not down.
fn is_being_stopped(context: &ServiceContext<'_>, task: &Task) -> bool {
    let should_stop = task.desired() > TaskState::Running || context.is_surplus(task);
    should_stop && task.state() <= TaskState::Running && context.is_on_live_node(task)
}

/// Whether the task has a file whose erasure is pending, on a node that is not down.
fn is_erasing_files(context: &ServiceContext<'_>, task: &Task) -> bool {
    context.is_on_live_node(task) && secrets::file_records_of_task(context.view, task).any(|file| file.erasure_pending)
}

#[cfg(test)]
mod tests;
