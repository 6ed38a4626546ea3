//! Plans an update of a service: which files and tasks change, and how.

use std::collections::BTreeSet;

use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_api::{Insertion, v1};
use wardroom_state::State;
use wardroom_state::command::ServiceUpdate;
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::service::{
    Executor, Grant, HealthCheck, Mode, OnChange, RollOrder, RollSettings, Service, ServiceSpec, UpdateState,
    UpdateStatus,
};
use wardroom_state::model::task::Task;

use crate::control::plan::{Health, Plan, check, counted, hostnames, nodes_of, parts_of_service, step, tasks};
use crate::placement::satisfies;
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::stale_values::{VersionInUse, will_use};
use crate::wire::error::Failure;

/// The subject of the steps that concern the service itself.
fn service_subject(spec: &ServiceSpec) -> String {
    format!("service {}", spec.name)
}

#[allow(clippy::unnecessary_wraps)] // all plan functions have the same signature
pub(crate) fn update(state: &State, service: &Service, spec: &ServiceSpec, health: &Health) -> Result<Plan, Failure> {
    let running = tasks(state, service);
    let hosts = hostnames(state, &nodes_of(&running));
    let count = counted(running.len(), "task");
    let name =
        |grant: &Grant| state.secrets().get(&grant.secret).map_or_else(String::new, |secret| secret.name.to_string());
    let removed: Vec<&Grant> = service.spec.grants.iter().filter(|grant| !spec.grants.contains(grant)).collect();
    let added: Vec<&Grant> = spec.grants.iter().filter(|grant| !service.spec.grants.contains(grant)).collect();

    let mut plan = Plan::new(state, health);
    let is_kept = |grant: &Grant, among: &[&Grant]| {
        among.iter().any(|it| (&it.target, &it.secret, it.pinned) == (&grant.target, &grant.secret, grant.pinned))
    };
    let leaving: Vec<&Grant> = removed.iter().copied().filter(|old| !is_kept(old, &added)).collect();
    let (changed, arriving): (Vec<&Grant>, Vec<&Grant>) = added.iter().partition(|new| is_kept(new, &removed));
    for grant in &changed {
        let detail = format!("{} stays in {count}, with the new settings of its grant", grant.target);
        plan.step(PlanAction::Keep, format!("secret {}", name(grant)), detail);
    }
    for grant in &leaving {
        if service.spec.run.executor.is_swarm() {
            plan.0.steps.push(super::swarms::release_step(&name(grant), grant));
            continue;
        }
        plan.step(
            PlanAction::Erase,
            format!("secret {}", name(grant)),
            format!("{} is removed from {count}", grant.target),
        );
    }
    for grant in &arriving {
        let detail = format!("is added as {} to {count}", grant.target);
        plan.step(PlanAction::Create, format!("secret {}", name(grant)), detail);
    }
    let replaced = replaced(state, service, spec);
    if service.spec.run != spec.run || replaced > 0 {
        let detail = format!("{} replaced, {}", counted(replaced, "task"), replacing(&spec.update));
        plan.step(PlanAction::Restart, service_subject(spec), detail);
    } else {
        let has_new_value = |new: &&&Grant| {
            let mut before = removed.iter().filter(|old| old.target == new.target);
            before.any(|old| (&old.secret, old.pinned) != (&new.secret, new.pinned))
                || running.iter().any(|task| has_read_other_version(state, spec, task, &new.target))
        };
        let mut targets = Vec::new();
        for grant in added.iter().filter(has_new_value) {
            if grant.on_change == OnChange::Auto {
                targets.push(grant.target.clone());
            }
            for template in state.templates_with(service, grant).iter().filter(|it| it.on_change == OnChange::Auto) {
                targets.push(Insertion { template: &template.target, input: &grant.target }.target());
            }
        }
        let targets: Vec<&str> = targets.iter().map(String::as_str).collect();
        plan.0.steps.extend(reader_steps(state, service, spec, &targets));
    }
    if service.spec.run == spec.run && service.spec.constraints != spec.constraints {
        plan.0.steps.extend(moves(state, service, spec));
    }
    plan.0.steps.extend(scaling(service, spec));
    plan.0.steps.extend(other_settings(&service.spec, spec));
    if plan.0.steps.is_empty() {
        plan.step(PlanAction::Keep, service_subject(spec), "nothing changes");
    }

    let valueless = |grant: &&&Grant| state.version_wanted(grant).is_none();
    for grant in added.iter().filter(valueless) {
        let text = format!("secret {} has no current version, so new tasks wait until it is rotated", name(grant));
        plan.check(CheckLevel::Warn, text);
    }
    for grant in removed.iter().filter(|old| spec.grants.iter().all(|new| new.target != old.target)) {
        let has_read = |task: &&&Task| matches!(will_use(state, task, &grant.target), VersionInUse::Earlier(..));
        let readers: Vec<String> = running.iter().filter(has_read).map(|task| task.name.clone()).collect();
        if !readers.is_empty() && service.spec.run == spec.run {
            let text = format!("a program that has read {} may fail without it: {}", name(grant), named(&readers));
            plan.check(CheckLevel::Warn, text);
        }
    }
    plan.0.checks.extend(template_checks(state, service, spec));
    let only = |some: &[&Grant]| if some.is_empty() { Vec::new() } else { hosts.clone() };
    plan.0.leaves = only(&leaving);
    plan.0.arrives = only(&arriving);
    let secrets = service.spec.grants.iter().map(|grant| state.secrets().get(&grant.secret));
    let secrets = secrets.map(|secret| secret.map_or(0, |secret| secret.version_index).to_string());
    // The requested spec is part of the basis, so that the same request on the same state gives the same one.
    Ok(plan.on_basis(&format!("update {spec:?}"), parts_of_service(state, service).into_iter().chain(secrets)))
}

/// Whether the program last read a value from this file that `spec` no longer grants: under an earlier grant, or with
/// `on-change=swap`.
fn has_read_other_version(state: &State, spec: &ServiceSpec, task: &Task, target: &str) -> bool {
    let mut keys = state.file_records_of_task(&task.id).map(|(key, _)| key).filter(|key| key.file_target() == target);
    keys.any(|key| {
        let VersionInUse::Earlier(read, _) = will_use(state, task, &key.target) else { return false };
        let mut grants = spec.grants.iter().filter(|grant| grant.secret == read.secret);
        !grants.any(|grant| state.version_wanted(grant).is_some_and(|wanted| wanted.number == read.version))
    })
}

/// Warns of templates that lose a value which they insert, and of new ones: only a worker learns what those insert.
fn template_checks(state: &State, service: &Service, spec: &ServiceSpec) -> Vec<v1::PlanCheck> {
    let has_target = |target: &str| spec.grants.iter().any(|grant| grant.target == target);
    let mut texts = Vec::new();
    for input in service.spec.grants.iter().filter(|grant| !has_target(&grant.target)) {
        for template in state.templates_with(service, input).iter().filter(|it| has_target(&it.target)) {
            let (template, input) = (&template.target, &input.target);
            texts.push(format!(
                "template {template} inserts {input}: its file is erased too, and no new task can start"
            ));
        }
    }
    let is_new = |new: &Grant| service.spec.grants.iter().all(|old| old.secret != new.secret);
    for grant in spec.grants.iter().filter(|grant| state.is_template(&grant.secret) && is_new(grant)) {
        let template = &grant.target;
        texts.push(format!(
            "template {template} is not checked: tasks fail if it inserts a file that is not granted to them"
        ));
    }
    texts.into_iter().map(|text| check(CheckLevel::Warn, text)).collect()
}

/// How many tasks the leader replaces with that spec, whatever their programs read. That includes those that a paused
/// update has left.
fn replaced(state: &State, service: &Service, spec: &ServiceSpec) -> usize {
    let status =
        UpdateStatus { state: UpdateState::Updating, started_at_ms: 0, completed_at_ms: 0, message: String::new() };
    let updated = Service { spec: spec.clone(), update_status: Some(status), ..service.clone() };
    let rollout_queue = RolloutQueue::of(state, &updated, state.at_ms());
    let is_replaced =
        |task: &&Task| service.run_of(task.generation) != Some(&spec.run) || rollout_queue.restarts_for_files(task);
    // An update that runs already does not belong to the plan of a change that only scales or labels.
    let rolls = service.spec.run != spec.run || service.spec.grants != spec.grants || service.is_paused();
    if rolls { tasks(state, service).into_iter().filter(is_replaced).count() } else { 0 }
}

/// Plans a change of grants: joins the plans of all services under one basis.
pub(crate) fn grants(state: &State, updates: &[ServiceUpdate], health: &Health) -> Result<Plan, Failure> {
    let mut plan = Plan::new(state, health);
    let mut leaves = BTreeSet::new();
    let mut arrives = BTreeSet::new();
    let mut bases = Vec::new();
    for change in updates {
        let service = state.find_service(change.id.as_str())?;
        let one = update(state, service, &change.spec, health)?.0;
        // A grant's step names only the secret, which is not enough for several services.
        let steps = one.steps.into_iter().map(|step| v1::PlanStep {
            detail: if step.subject == service_subject(&change.spec) {
                step.detail
            } else {
                format!("{} of service {}", step.detail, service.spec.name)
            },
            ..step
        });
        plan.0.steps.extend(steps);
        for check in one.checks {
            if !plan.0.checks.contains(&check) {
                plan.0.checks.push(check);
            }
        }
        leaves.extend(one.leaves);
        arrives.extend(one.arrives);
        bases.push(one.basis);
    }
    plan.0.leaves = leaves.into_iter().collect();
    plan.0.arrives = arrives.into_iter().collect();
    Ok(plan.on_basis("grants", bases))
}

/// A step for the tasks whose nodes do not meet the new constraints.
fn moves(state: &State, service: &Service, spec: &ServiceSpec) -> Option<v1::PlanStep> {
    let fits = |task: &&Task| {
        let node = task.node.as_ref().and_then(|id| state.nodes().get(id));
        node.is_none_or(|node| satisfies(state, node, spec))
    };
    let away = tasks(state, service).iter().filter(|task| !fits(task)).count();
    (away > 0).then(|| {
        let detail = format!("{} moved to other nodes, {}", counted(away, "task"), replacing(&spec.update));
        step(PlanAction::Restart, service_subject(spec), detail)
    })
}

/// A step for the settings that change although no task or file may.
fn other_settings(before: &ServiceSpec, after: &ServiceSpec) -> Option<v1::PlanStep> {
    // Without `..`, so that a new field cannot be forgotten. The ignored ones have steps of their own.
    let ServiceSpec {
        name,
        labels,
        run: _,
        mode: _,
        grants: _,
        constraints,
        max_per_node,
        restart,
        update,
        rollback,
        one_off,
    } = after;
    let settings = [
        ("name", *name != before.name),
        ("labels", *labels != before.labels),
        ("constraints", *constraints != before.constraints),
        ("replicas per node", *max_per_node != before.max_per_node),
        ("restart policy", *restart != before.restart || *one_off != before.one_off),
        ("update settings", *update != before.update),
        ("rollback settings", *rollback != before.rollback),
    ];
    let changed: Vec<&str> = settings.into_iter().filter(|(_, is_changed)| *is_changed).map(|(name, _)| name).collect();
    if changed.is_empty() {
        return None;
    }
    Some(step(PlanAction::Swap, service_subject(after), format!("changes its {}", changed.join(", "))))
}

fn scaling(service: &Service, spec: &ServiceSpec) -> Option<v1::PlanStep> {
    let (Mode::Replicated(before), Mode::Replicated(after)) = (service.spec.mode, spec.mode) else {
        return None;
    };
    let subject = service_subject(spec);
    let between = |from: u32, to: u32| counted(usize::try_from(to - from).unwrap_or(usize::MAX), "task");
    match before.cmp(&after) {
        std::cmp::Ordering::Less => Some(step(PlanAction::Create, subject, format!("{} more", between(before, after)))),
        std::cmp::Ordering::Equal => None,
        std::cmp::Ordering::Greater => {
            Some(step(PlanAction::Cut, subject, format!("{} removed, highest slots first", between(after, before))))
        }
    }
}

/// Maximum number of tasks that a step names.
const NAMED: usize = 8;
const MINUTE_MS: i64 = 60_000;
const DAY_MINUTES: i64 = 24 * 60;

/// The steps for `on-change=auto` grants of the files at `targets`, with the update settings of `spec`.
pub(super) fn reader_steps(
    state: &State,
    service: &Service,
    spec: &ServiceSpec,
    targets: &[&str],
) -> Vec<v1::PlanStep> {
    if targets.is_empty() || spec.one_off || spec.run.executor == Executor::Files || spec.run.executor.is_swarm() {
        return Vec::new();
    }
    let mut replaced = Vec::new();
    let mut kept = Vec::new();
    for task in tasks(state, service) {
        match reason(state, task, targets) {
            Some(reason) => replaced.push(format!("{} ({reason})", task.name)),
            None => kept.push(task.name.clone()),
        }
    }
    let subject = || service_subject(spec);
    let mut steps = Vec::new();
    if !replaced.is_empty() {
        let detail = format!(
            "{} replaced unless {} the new version within {}, {}: {}",
            counted(replaced.len(), "task"),
            if replaced.len() == 1 { "its program reads" } else { "their programs read" },
            seconds(spec.update.monitor_ms),
            replacing(&spec.update),
            named(&replaced)
        );
        steps.push(step(PlanAction::Restart, subject(), detail));
    }
    if !kept.is_empty() {
        let detail = format!("not replaced, because they have not read any version: {}", named(&kept));
        steps.push(step(PlanAction::Keep, subject(), detail));
    }
    steps
}

/// Why the task may be replaced. `None` if it is not.
fn reason(state: &State, task: &Task, targets: &[&str]) -> Option<String> {
    let mut unknown = None;
    for target in targets {
        match will_use(state, task, target) {
            VersionInUse::Earlier(key, at_ms) => {
                let when = when(at_ms, state.at_ms());
                return Some(format!("has read version {} of {} {when}", key.version, name(state, &key.secret)));
            }
            VersionInUse::Unknown => unknown = Some(format!("it is unknown whether it has read {target}")),
            VersionInUse::None | VersionInUse::Present(_) => {}
        }
    }
    unknown
}

fn name<'a>(state: &'a State, id: &'a SecretId) -> &'a str {
    state.secrets().get(id).map_or(id.as_str(), |secret| secret.name.as_str())
}

/// `at 10:03 UTC`, or `3 days ago`.
fn when(at_ms: i64, now_ms: i64) -> String {
    let days = now_ms.saturating_sub(at_ms) / (DAY_MINUTES * MINUTE_MS);
    if days > 0 {
        return format!("{} ago", counted(usize::try_from(days).unwrap_or(usize::MAX), "day"));
    }
    let minute = at_ms.div_euclid(MINUTE_MS).rem_euclid(DAY_MINUTES);
    format!("at {:02}:{:02} UTC", minute / 60, minute % 60)
}

fn named(tasks: &[String]) -> String {
    let names = tasks.iter().take(NAMED).cloned().collect::<Vec<_>>().join(", ");
    match tasks.len().saturating_sub(NAMED) {
        0 => names,
        more => format!("{names} and {more} more"),
    }
}

/// `1 at a time, stop-first, each monitored for 5s`.
pub(super) fn replacing(settings: &RollSettings) -> String {
    let order = match settings.order {
        RollOrder::StopFirst => "stop-first",
        RollOrder::StartFirst => "start-first",
    };
    describe_settings(settings, Some(order))
}

/// `1 at a time, each monitored for 5s`.
pub(super) fn in_place(settings: &RollSettings) -> String {
    describe_settings(settings, None)
}

fn describe_settings(settings: &RollSettings, order: Option<&str>) -> String {
    let mut parts = vec![match settings.parallelism {
        0 => "all at once".to_owned(),
        some => format!("{some} at a time"),
    }];
    parts.extend(order.map(str::to_owned));
    if settings.delay_ms > 0 {
        parts.push(format!("{} between them", seconds(settings.delay_ms)));
    }
    if settings.monitor_ms > 0 {
        parts.push(format!("each monitored for {}", seconds(settings.monitor_ms)));
    }
    parts.join(", ")
}

pub(super) fn seconds(ms: u64) -> String {
    if ms.is_multiple_of(1_000) { format!("{}s", ms / 1_000) } else { format!("{ms}ms") }
}

/// Whether the service checks in-place changes too, and makes them a few tasks at a time.
pub(super) fn is_checked(service: &Service) -> bool {
    let health: Option<&HealthCheck> = service.spec.run.health.as_ref();
    health.is_some_and(|health| health.test.first().is_none_or(|word| word != "NONE"))
}

#[cfg(test)]
mod update_settings_tests {
    use super::*;

    #[test]
    fn settings_are_described_in_the_order_of_their_effect() {
        let mut settings = RollSettings::default();
        assert_eq!(replacing(&settings), "1 at a time, stop-first, each monitored for 5s");
        settings.delay_ms = 1_500;
        settings.parallelism = 0;
        settings.order = RollOrder::StartFirst;
        assert_eq!(replacing(&settings), "all at once, start-first, 1500ms between them, each monitored for 5s");
        settings.monitor_ms = 0;
        assert_eq!(in_place(&settings), "all at once, 1500ms between them");
    }
}
