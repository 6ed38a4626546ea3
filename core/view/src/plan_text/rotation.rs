//! Describes the plan of a rotation: how each service gets the new value, and what happens to the old one.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{
    CheckLevel, Executor, FileRecord, Grant, OnChange, Plan, Reading, Reload, RollSettings, Secret, Service,
    ServiceSpec, Task, TaskState,
};
use wardroom_api::{ClusterView, ProgramHealth};

use super::line::{MAX_SIMILAR_LINES, PlanLine, merge_similar_lines};
use super::outline::Outline;
use crate::copies::{self, old_values, swarm};
use crate::order::natural_order;
use crate::{Capabilities, credentials, evidence, format, grants, members, secrets, service_status, time};

/// If there are more tasks or nodes than this, a line counts them instead of naming them.
const MAX_NAMES: usize = 8;

/// The secrets that a change rotates, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlannedRotation {
    pub secret_ids: Vec<String>,
    pub erases_old: bool,
    /// For a rollback, the version whose value becomes current again.
    pub restored_version: Option<u32>,
}

#[derive(Default)]
pub(super) struct Description {
    /// A warning if something will delay the erasure of the old values.
    pub erasure_delay: Option<String>,
    pub lines: Vec<PlanLine>,
    pub outline: Option<Outline>,
}

/// What becomes of the value that a rotation replaces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OldValue {
    Kept,
    Erased,
    ErasedWhenUnused,
}

pub(super) fn describe(plan: &Plan, rotated: &PlannedRotation, view: &ClusterView, now_ms: i64) -> Description {
    let rotated_secrets: Vec<&Secret> = rotated.secret_ids.iter().filter_map(|id| view.secrets.get(id)).collect();
    let services = affected_services(view, &rotated_secrets, now_ms);
    let erasure_delay =
        if rotated.erases_old { old_values::predict_erasure_delay(view, &rotated_secrets, now_ms) } else { None };

    let mut lines = Vec::new();
    let mut outline = None;
    if let [secret] = rotated_secrets.as_slice() {
        if let Some(restored_version) = rotated.restored_version {
            let new_version = format!("v{}", secrets::next_version(view, secret));
            lines.push(PlanLine::sentence(new_version, format!("gets the value of v{restored_version}")));
        }
        lines.extend(service_lines(&services));
        lines.extend(merge_similar_lines(pinned_grant_lines(view, secret)));
        let has_value_to_replace = secret.current > 0;
        if has_value_to_replace {
            // `stays` also lists the workers that are cut off but not marked as down yet.
            let is_delayed = erasure_delay.is_some() || (rotated.erases_old && !plan.stays.is_empty());
            let (old_value, text) = describe_old_value(plan, view, secret, rotated, is_delayed);
            let is_outlined = old_value != OldValue::ErasedWhenUnused;
            lines.push(PlanLine { is_outlined, ..PlanLine::sentence(format!("v{}", secret.current), text) });
            outline = Outline::new(view, secret, &services, old_value).filter(|_| plan.runnable);
        }
    } else if !rotated_secrets.is_empty() {
        let subject = format!("{} secrets", format::number(rotated_secrets.len()));
        let erasure_note = if rotated.erases_old { ", and the old value is erased" } else { "" };
        lines.push(PlanLine::sentence(subject, format!("each get a new value{erasure_note}")));
        lines.extend(service_lines(&services));
    }
    // The leader warns only of the workers that have the current value.
    if let Some(text) = super::cut_off_warning(view, services.iter().map(|service| service.id), &plan.stays) {
        lines.push(PlanLine { level: CheckLevel::Warn, ..PlanLine::sentence("", text) });
    }
    // A rotation waits neither for tasks without a node, nor for those on a node that is down.
    if rotated.erases_old
        && services.iter().any(|service| service.desired_tasks > 0)
        && services.iter().all(|service| service.stranded_tasks >= service.desired_tasks)
    {
        let text = "no task can try the new value now, so the old one may be erased without a check";
        lines.push(PlanLine { level: CheckLevel::Warn, ..PlanLine::sentence("", text) });
    }
    Description { erasure_delay, lines, outline }
}

/// A service that gets a new version of at least one secret.
pub(super) struct AffectedService<'a> {
    pub id: &'a str,
    pub name: &'a str,
    pub spec: &'a ServiceSpec,
    /// The grants whose files will change.
    pub grants: Vec<&'a Grant>,
    pub running_tasks: usize,
    pub desired_tasks: usize,
    /// The number of tasks that have no node, or whose node is down.
    pub stranded_tasks: usize,
    pub effect: Effect,
    /// Why the service's tasks are already failing, if they are.
    failure_reason: Option<String>,
    is_cut_off: bool,
}

/// What the rotation does to the tasks of one service, as the end of a sentence that begins with "3 tasks".
pub(super) struct Effect {
    /// What the tasks do in the rotation, as in "3 tasks get the new file": `get`, `restart` or `put`.
    verb: &'static str,
    /// The rest of a sentence such as "3 tasks get the new file" after its verb, here `the new file`.
    text: String,
    /// Whether the rotation will restart some of the tasks unless their programs read the new secret file in time.
    may_restart: bool,
    /// The effect in a few words, such as `SIGHUP, one by one`.
    pub summary: String,
    /// Whether the summary leaves out nothing that the user has to know.
    is_simple: bool,
}

impl Effect {
    fn simple(verb: &'static str, text: String, summary: impl Into<String>) -> Self {
        Self { verb, text, may_restart: false, summary: summary.into(), is_simple: true }
    }
}

impl<'a> AffectedService<'a> {
    /// Works out how a rotation that changes the files of these `grants` affects `service`.
    fn new(
        view: &ClusterView,
        service: &'a Service,
        tasks: &[&Task],
        grants: Vec<&'a Grant>,
        now_ms: i64,
    ) -> Option<Self> {
        let active_tasks: Vec<&Task> = tasks.iter().copied().filter(|task| format::is_active(task)).collect();
        let running_tasks = active_tasks.iter().filter(|task| task.state() == TaskState::Running).count();
        let is_stranded = |task: &Task| task.node_id.is_empty() || members::is_task_unreachable(view, task);
        let spec = service.spec.as_ref()?;
        Some(Self {
            id: &service.id,
            name: &spec.name,
            spec,
            running_tasks,
            desired_tasks: service_status::desired_tasks(view, service, tasks),
            stranded_tasks: active_tasks.iter().filter(|task| is_stranded(task)).count(),
            effect: effect_on_tasks(view, spec, &active_tasks, running_tasks, &grants),
            grants,
            failure_reason: service_status::current_failure_reason(view, service, tasks, now_ms),
            is_cut_off: tasks.iter().any(|task| members::may_run_unseen(view, task)),
        })
    }

    fn to_line(&self) -> PlanLine {
        let amount = if self.running_tasks == self.desired_tasks {
            format::count(self.desired_tasks, "task")
        } else {
            format!("{} of {} running", self.running_tasks, self.desired_tasks)
        };
        if let Some(reason) = &self.failure_reason {
            let text =
                format!("{}: {reason}", if self.is_cut_off { "has unreachable tasks" } else { "is already failing" });
            return PlanLine { level: CheckLevel::Warn, amount, ..PlanLine::sentence(self.name, text) };
        }
        let text = conjugate(self.effect.verb, &self.effect.text, self.running_tasks);
        let is_outlined = self.effect.is_simple && self.running_tasks == self.desired_tasks;
        PlanLine { amount, is_outlined, ..PlanLine::sentence(self.name, text) }
    }
}

/// Joins a verb and the text after it, and puts the verb in the singular if there is exactly one task.
fn conjugate(verb: &str, text: &str, task_count: usize) -> String {
    let suffix = if task_count == 1 { "s" } else { "" };
    format!("{verb}{suffix} {text}")
}

/// The services that get a new version of one of the secrets. They are sorted by name, with failing ones first.
fn affected_services<'a>(view: &'a ClusterView, rotated_secrets: &[&Secret], now_ms: i64) -> Vec<AffectedService<'a>> {
    let secret_ids: BTreeSet<&str> = rotated_secrets.iter().map(|secret| secret.id.as_str()).collect();
    let tasks_by_service = service_status::tasks_by_service(view);

    let mut affected = Vec::new();
    for service in view.services.values() {
        let grants = grants::of_service(service);
        let rotated_targets: BTreeSet<&str> = grants
            .iter()
            .filter(|grant| gets_new_version(grant, &secret_ids))
            .map(|grant| grant.target.as_str())
            .collect();
        if rotated_targets.is_empty() {
            continue;
        }
        let tasks: &[&Task] = match tasks_by_service.get(service.id.as_str()) {
            Some(tasks) => tasks,
            None => &[],
        };
        // The file of a template changes too if it contains one of the rotated values.
        let template_targets = templates_containing(view, tasks, &rotated_targets);
        let changed_grants: Vec<&Grant> = grants
            .iter()
            .filter(|grant| gets_new_version(grant, &secret_ids) || template_targets.contains(grant.target.as_str()))
            .collect();
        affected.extend(AffectedService::new(view, service, tasks, changed_grants, now_ms));
    }
    affected.sort_by_key(|service| (service.failure_reason.is_none(), service.name));
    affected
}

fn gets_new_version(grant: &Grant, rotated_secret_ids: &BTreeSet<&str>) -> bool {
    grant.pinned == 0 && rotated_secret_ids.contains(grant.secret_id.as_str())
}

/// The file names (targets) of the templates that, in at least one of `tasks`, include the value of a file named in
/// `input_targets`.
fn templates_containing<'a>(
    view: &'a ClusterView,
    tasks: &[&Task],
    input_targets: &BTreeSet<&str>,
) -> BTreeSet<&'a str> {
    tasks
        .iter()
        .flat_map(|task| secrets::insertions_of_task(view, task))
        .filter(|file_record| secrets::is_verified_delivery(file_record))
        .filter_map(FileRecord::insertion)
        .filter(|insertion| input_targets.contains(insertion.input))
        .map(|insertion| insertion.template)
        .collect()
}

/// Describes how a service's tasks get the new files. That depends on its executor and on the grants' `on-change`.
fn effect_on_tasks(
    view: &ClusterView,
    spec: &ServiceSpec,
    active_tasks: &[&Task],
    running_tasks: usize,
    grants: &[&Grant],
) -> Effect {
    if spec.executor() == Executor::Swarm {
        let text = describe_swarm_sync(view, &spec.name, grants);
        return Effect { is_simple: false, ..Effect::simple("put", text, "Docker replaces tasks") };
    }

    let files = match grants.len() {
        1 => "the new file".to_owned(),
        count => format!("{count} new files"),
    };
    let update_settings = spec.update_or_default();
    let pace = describe_pace(&update_settings, running_tasks);
    if let Some(hook) = spec.reload_hook() {
        let summary = format!("{}{pace}", if hook.restarts() { "restart" } else { "reload" });
        let hook = describe_hook(view, hook, update_settings.monitor_ms, active_tasks);
        let check = if spec.has_unchecked_hook() { "" } else { "; its health check must pass" };
        let text = format!("{files}{pace}{hook}{check}");
        return Effect { is_simple: false, ..Effect::simple("get", text, summary) };
    }
    let needs_new_tasks = !Capabilities::of(view).changes_files_in_place
        || grants.iter().any(|grant| grant.on_change() == OnChange::Restart);
    if !spec.runs_once() && needs_new_tasks {
        return Effect::simple("restart", format!("with {files}{pace}"), format!("restart{pace}"));
    }

    let signals: BTreeSet<&str> =
        grants.iter().map(|grant| grant.signal.as_str()).filter(|signal| !signal.is_empty()).collect();
    if !signals.is_empty() {
        let signals = Vec::from_iter(signals).join(" and ");
        return Effect::simple("get", format!("{files} and {signals}{pace}"), format!("{signals}{pace}"));
    }

    if spec.runs_once() {
        return Effect::simple("get", format!("{files}, and no restart: it runs once"), "no restart: runs once");
    }

    // With `on-change=auto`, a task gets the new file, and is replaced if its program does not read it in time.
    let can_replace_tasks = !spec.one_off && spec.executor() != Executor::Files;
    let task_names = if can_replace_tasks { tasks_that_may_restart(view, active_tasks, grants) } else { Vec::new() };
    let restart_note =
        format::with_hostnames(view, &describe_possible_restarts(&task_names, update_settings.monitor_ms));
    let may_restart = !task_names.is_empty();
    let summary = if may_restart { "restart if stale" } else { "no restart" };
    Effect { may_restart, ..Effect::simple("get", format!("{files}{restart_note}"), summary) }
}

/// Says what a reload hook does, with the machines in the order of the rollout.
fn describe_hook(view: &ClusterView, hook: &Reload, monitor_ms: u64, tasks: &[&Task]) -> String {
    let mut tasks = tasks.to_vec();
    tasks.sort_by_key(|task| (format::is_health_ok(&task.health), task.slot, view.hostname(&task.node_id)));
    let (stopped, others): (Vec<&Task>, _) =
        tasks.iter().partition(|task| ProgramHealth::parse(&task.health) == ProgramHealth::Stopped);
    let clause = |lead_in: &str, tasks: Vec<&Task>| {
        let hosts: Vec<String> = tasks.iter().map(|task| view.hostname(&task.node_id).to_owned()).collect();
        if hosts.is_empty() { String::new() } else { format!("{lead_in} {}", copies::abbreviated_list(&hosts)) }
    };
    let has_units = !hook.restarted_units().is_empty() || !hook.reloaded_units().is_empty();
    clause(&format!("; {} for {} on", hook.describe(), format_seconds(monitor_ms)), others)
        + &clause(if has_units { "; it stays stopped on" } else { "; the hook may start what is stopped on" }, stopped)
}

/// Describes what a rotation does for a service that syncs secrets into a Docker Swarm. The text follows "1 task puts",
/// for example `it into the Docker Swarm, which restarts web`.
fn describe_swarm_sync(view: &ClusterView, sync_service_name: &str, grants: &[&Grant]) -> String {
    let swarm_services: BTreeSet<String> = grants
        .iter()
        .flat_map(|grant| swarm::users_of_secret(view, &grant.secret_id, sync_service_name))
        .filter(|user| user.service.tasks > 0)
        .map(|user| user.service.name.clone())
        .collect();
    let consequence = match Vec::from_iter(swarm_services).as_slice() {
        [] => "where no task runs with it".to_owned(),
        names => format!(
            "which restarts {}; deploying, scaling or draining meanwhile can stop all their tasks",
            copies::abbreviated_list(names)
        ),
    };
    format!("it into the Docker Swarm, {consequence}")
}

/// Describes how quickly the tasks are changed, such as `, 1 s apart`. Empty if there are fewer than two tasks.
fn describe_pace(settings: &RollSettings, task_count: usize) -> String {
    if task_count < 2 {
        return String::new();
    }
    match (settings.parallelism, settings.delay_ms) {
        (0, _) => ", all at once".to_owned(),
        (1, 0) => ", one by one".to_owned(),
        (1, delay_ms) => format!(", {} apart", format_seconds(delay_ms)),
        (parallelism, 0) => format!(", {parallelism} at a time"),
        (parallelism, delay_ms) => format!(", {parallelism} at a time, {} apart", format_seconds(delay_ms)),
    }
}

/// Formats a whole number of seconds below a minute as `5 s`, and any other duration exactly, such as `1.5s`.
pub(super) fn format_seconds(length_ms: u64) -> String {
    if length_ms < 60_000 && length_ms.is_multiple_of(1_000) {
        format!("{} s", length_ms / 1_000)
    } else {
        time::precise_duration(length_ms)
    }
}

/// The names of the tasks that may be restarted by this rotation because their grant has `on-change=auto`.
///
/// That applies to a task whose program has read, or may have read, the old value. It is restarted unless it also reads
/// the new file.
fn tasks_that_may_restart<'a>(view: &ClusterView, tasks: &[&'a Task], grants: &[&Grant]) -> Vec<&'a str> {
    let mut names = Vec::new();
    for task in tasks {
        let mut files =
            secrets::file_records_of_task(view, task).filter(|file| has_on_change_auto(grants, &file.target));
        // Only `Watched` means that the file has certainly not been read.
        if files.any(|file| evidence::reading(view, file) != Reading::Watched) {
            names.push(task.name.as_str());
        }
    }
    names.sort_by(|left, right| natural_order(left, right));
    names
}

fn has_on_change_auto(grants: &[&Grant], target: &str) -> bool {
    let grant = grants.iter().find(|grant| grant.target == target);
    grant.is_some_and(|grant| matches!(grant.on_change(), OnChange::Auto | OnChange::Unspecified))
}

/// A clause such as `; web.1 restarts unless it reads the file within 5 s`. Empty if there are no such tasks.
fn describe_possible_restarts(task_names: &[&str], monitor_ms: u64) -> String {
    let time_limit = format_seconds(monitor_ms);
    match task_names.len() {
        0 => String::new(),
        1 => format!("; {} restarts unless it reads the file within {time_limit}", task_names[0]),
        2..=MAX_NAMES => format!("; {} restart unless they read the file within {time_limit}", task_names.join(", ")),
        count => format!("; {count} of them restart unless they read the file within {time_limit}"),
    }
}

/// One line for each affected service. Many services that fail in the same way share a line, and so do many healthy
/// services on which the rotation has the same effect.
fn service_lines(services: &[AffectedService<'_>]) -> Vec<PlanLine> {
    let (failing, healthy): (Vec<&AffectedService<'_>>, Vec<&AffectedService<'_>>) =
        services.iter().partition(|service| service.failure_reason.is_some());

    let mut lines = merge_similar_lines(failing.into_iter().map(AffectedService::to_line).collect());
    if healthy.len() <= MAX_SIMILAR_LINES {
        lines.extend(healthy.into_iter().map(AffectedService::to_line));
    } else {
        lines.extend(lines_by_effect(&healthy));
    }
    lines
}

/// Groups the services by what the rotation does to them, and builds one line per group with its number of services and
/// tasks.
fn lines_by_effect(services: &[&AffectedService<'_>]) -> Vec<PlanLine> {
    let mut by_effect: BTreeMap<(&str, &str, bool), (Vec<String>, usize)> = BTreeMap::new();
    for service in services {
        let effect = &service.effect;
        // Leave out the names of the tasks that may restart. They differ between services, so no two services would
        // share a line.
        let text = if effect.may_restart { "new files, and some restart" } else { effect.text.as_str() };
        let (names, task_count) = by_effect.entry((effect.verb, text, effect.is_simple)).or_default();
        names.push(service.name.to_owned());
        *task_count += service.running_tasks;
    }

    let mut lines = Vec::new();
    for ((verb, text, is_outlined), (names, task_count)) in by_effect {
        let subject = format::count(names.len(), "service");
        let amount = format::count(task_count, "task");
        lines.push(PlanLine {
            names,
            amount,
            is_outlined,
            ..PlanLine::sentence(subject, conjugate(verb, text, task_count))
        });
    }
    lines
}

/// One line for each grant that pins a version of the secret, so that the rotation does not affect it.
fn pinned_grant_lines(view: &ClusterView, secret: &Secret) -> Vec<PlanLine> {
    let mut lines = Vec::new();
    for service in view.services_granted(&secret.id) {
        for grant in grants::of_service(service).iter().filter(|grant| grant.secret_id == secret.id && grant.pinned > 0)
        {
            let text = format!("keeps v{}, which it pins", grant.pinned);
            lines.push(PlanLine::sentence(format::service_name(service), text));
        }
    }
    lines
}

/// Returns what happens to the secret's current value, also as the end of a sentence that begins with "v1".
fn describe_old_value(
    plan: &Plan,
    view: &ClusterView,
    secret: &Secret,
    rotated: &PlannedRotation,
    is_erasure_delayed: bool,
) -> (OldValue, String) {
    let when = match credentials::retire_after_ms(secret) {
        wait_ms if wait_ms > 0 && !rotated.erases_old => {
            format!("after {}, once nothing uses it", time::long_duration(i64::try_from(wait_ms).unwrap_or(i64::MAX)))
        }
        _ => "once nothing uses it".to_owned(),
    };
    if let Some(hook) = &secret.retire_hook {
        return (OldValue::ErasedWhenUnused, format!("is permanently retired by hook {} {when}", hook.name));
    }
    if secret.schedule.is_some() && secret.credentials.iter().any(|credential| credential.version == secret.current) {
        let previous = credentials::pending_withdrawals(secret)
            .into_iter()
            .rfind(|old| credentials::still_works(old) && !credentials::is_reused_by_current_version(old));
        let previous = previous
            .filter(|_| rotated.restored_version.is_none())
            .map(|old| format!("; v{} stops working now, and its open sessions are ended", old.version));
        let previous = previous.unwrap_or_default();
        let text = format!("is destroyed, its account disabled and its sessions ended, {when}{previous}");
        return (OldValue::ErasedWhenUnused, text);
    }
    if is_erasure_delayed {
        return (OldValue::ErasedWhenUnused, "stays for now, and is erased once nothing needs it".to_owned());
    }
    if !rotated.erases_old {
        return (OldValue::Kept, "is kept encrypted for a rollback".to_owned());
    }

    // `leaves` lists the hosts that will erase the old value.
    let erasure = match plan.leaves.as_slice() {
        [] => "is erased".to_owned(),
        hostnames if hostnames.len() <= MAX_NAMES => format!("is erased on {}", hostnames.join(", ")),
        hostnames => format!("is erased on {} nodes", format::number(hostnames.len())),
    };
    (OldValue::Erased, format!("{erasure} once every task has v{}", secrets::next_version(view, secret)))
}
