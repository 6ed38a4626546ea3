//! Plans an update of a service: which files and tasks change, and how.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use wardroom_api::v1::{CheckLevel, PlanAction};
use wardroom_api::{Insertion, MAY_FAIL, WITHOUT_FILE};
use wardroom_state::State;
use wardroom_state::command::ServiceUpdate;
use wardroom_state::model::file_record::Reading;
use wardroom_state::model::secret::Secret;
use wardroom_state::model::service::{
    Executor, Grant, Mode, OnChange, RollOrder, RollSettings, Service, ServiceSpec, UpdateState, UpdateStatus,
};
use wardroom_state::model::task::Task;

use crate::control::plan::outages::{add_hook_step, add_replacement_step, warn_about_constraints, warn_about_outage};
use crate::control::plan::{
    Health, Plan, abbreviate_list, counted, hostnames, live_tasks, nodes_of, service_fingerprint_inputs, swarms,
};
use crate::placement::is_node_eligible;
use crate::reconcile::rollout_queue::RolloutQueue;
use crate::stale_values::{VersionInUse, version_in_use_after_file_change};
use crate::wire;
use crate::wire::error::Failure;

const MINUTE_MS: i64 = 60_000;
const DAY_MINUTES: i64 = 24 * 60;

/// The subject of the steps that concern the service itself.
pub(super) fn service_subject(spec: &ServiceSpec) -> String {
    format!("service {}", spec.name)
}

/// Plans the update of a service to `spec`.
#[allow(clippy::unnecessary_wraps)] // all plan functions have the same signature
pub(crate) fn update(state: &State, service: &Service, spec: &ServiceSpec, health: &Health) -> Result<Plan, Failure> {
    Ok(SpecUpdate::new(state, service, spec).plan(health, ""))
}

/// Plans a change to the grants of several services, by joining their plans into one.
pub(crate) fn grants(state: &State, updates: &[ServiceUpdate], health: &Health) -> Result<Plan, Failure> {
    let mut plan = Plan::new(state, health);
    let mut leaves = BTreeSet::new();
    let mut arrives = BTreeSet::new();
    let mut bases = Vec::new();
    for update in updates {
        let service = state.find_service(update.id.as_str())?;
        // A step about a grant normally names only the secret. This plan covers several services, so add the service's
        // name.
        let grant_suffix = format!(" of service {}", service.spec.name);
        let service_plan = SpecUpdate::new(state, service, &update.spec).plan(health, &grant_suffix).proto;
        plan.proto.steps.extend(service_plan.steps);
        for check in service_plan.checks {
            if !plan.proto.checks.contains(&check) {
                plan.proto.checks.push(check);
            }
        }
        leaves.extend(service_plan.leaves);
        arrives.extend(service_plan.arrives);
        bases.push(service_plan.basis);
    }
    plan.proto.leaves = leaves.into_iter().collect();
    plan.proto.arrives = arrives.into_iter().collect();
    Ok(plan.finish_with_fingerprint("grants", bases))
}

/// A service and the spec to which it is to be updated.
struct SpecUpdate<'a> {
    state: &'a State,
    service: &'a Service,
    new_spec: &'a ServiceSpec,
    /// The service's live tasks that are assigned to a node.
    tasks: Vec<&'a Task>,
    /// The grants that only the current spec has. A grant whose settings change is in this list and in `added_grants`.
    removed_grants: Vec<&'a Grant>,
    /// The grants that only the new spec has.
    added_grants: Vec<&'a Grant>,
}

impl<'a> SpecUpdate<'a> {
    fn new(state: &'a State, service: &'a Service, new_spec: &'a ServiceSpec) -> Self {
        let old_grants = &service.spec.grants;
        Self {
            state,
            service,
            new_spec,
            tasks: live_tasks(state, service),
            removed_grants: old_grants.iter().filter(|grant| !new_spec.grants.contains(grant)).collect(),
            added_grants: new_spec.grants.iter().filter(|grant| !old_grants.contains(grant)).collect(),
        }
    }

    /// Builds the plan for this update. `grant_suffix` is appended to the detail of each step about a grant.
    fn plan(&self, health: &Health, grant_suffix: &str) -> Plan {
        let Self { state, service, new_spec, .. } = *self;
        let mut plan = Plan::new(state, health);
        self.add_grant_steps(&mut plan, grant_suffix);
        self.add_replacement_steps(&mut plan);
        if service.spec.run != new_spec.run || service.spec.grants != new_spec.grants {
            add_hook_step(&mut plan, state, service, new_spec, None);
        }
        if service.spec.constraints != new_spec.constraints {
            self.add_move_step(&mut plan);
        }
        warn_about_outage(&mut plan, 0, state, service, new_spec);
        let (old, new) = (wire::spec_to_proto(state, &service.spec), wire::spec_to_proto(state, new_spec));
        let take_over = new.take_over_warning().filter(|_| old.run != new.run);
        for text in take_over.into_iter().chain(new.update_warnings(&old)) {
            plan.add_check(CheckLevel::Warn, text);
        }
        add_scaling_step(&mut plan, &service.spec, new_spec);
        add_other_settings_step(&mut plan, &service.spec, new_spec);
        if plan.proto.steps.is_empty() {
            plan.add_step(PlanAction::Keep, service_subject(new_spec), "nothing changes");
        }

        self.add_grant_warnings(&mut plan);
        self.add_template_warnings(&mut plan);

        let mut inputs = service_fingerprint_inputs(state, service);
        for grant in &service.spec.grants {
            let version_index = state.secrets().get(&grant.secret).map(|secret| secret.version_index);
            inputs.push(version_index.unwrap_or(0).to_string());
        }
        // Include the new spec in the plan's fingerprint (its basis), so that confirming one plan does not authorize a
        // different spec.
        plan.finish_with_fingerprint(&format!("update {new_spec:?}"), inputs)
    }

    /// Adds a plan step for each secret file that the update adds, removes, or keeps with new settings. Also lists the
    /// hosts that lose or receive files. `suffix` is appended to the detail of each step.
    fn add_grant_steps(&self, plan: &mut Plan, suffix: &str) {
        let tasks = counted(self.tasks.len(), "task");
        let (reconfigured, new_files): (Vec<&Grant>, Vec<&Grant>) =
            self.added_grants.iter().partition(|grant| grants_same_file(&self.removed_grants, grant));
        let removed_files: Vec<&Grant> =
            self.removed_grants.iter().copied().filter(|grant| !grants_same_file(&self.added_grants, grant)).collect();

        for grant in &reconfigured {
            let detail = format!("{} stays in {tasks}, with the new settings of its grant", grant.target);
            plan.add_step(PlanAction::Keep, self.grant_subject(grant), detail + suffix);
        }
        for grant in &removed_files {
            if self.service.spec.run.executor.is_swarm() {
                plan.add_step(
                    PlanAction::Keep,
                    self.grant_subject(grant),
                    swarms::describe_removed_grant(grant) + suffix,
                );
            } else {
                let detail = format!("{} is removed from {tasks}", grant.target);
                plan.add_step(PlanAction::Erase, self.grant_subject(grant), detail + suffix);
            }
        }
        for grant in &new_files {
            let detail = format!("is added as {} to {tasks}", grant.target);
            plan.add_step(PlanAction::Create, self.grant_subject(grant), detail + suffix);
        }

        let hosts = hostnames(self.state, &nodes_of(&self.tasks));
        if !removed_files.is_empty() {
            plan.proto.leaves.clone_from(&hosts);
        }
        if !new_files.is_empty() {
            plan.proto.arrives = hosts;
        }
    }

    fn grant_subject(&self, grant: &Grant) -> String {
        format!("secret {}", self.secret_name(grant))
    }

    /// The name of the granted secret, or an empty text if it has been removed.
    fn secret_name(&self, grant: &Grant) -> &str {
        self.state.secrets().get(&grant.secret).map_or_default(|secret| secret.name.as_str())
    }

    /// Adds a plan step that says how many tasks the update replaces. If it replaces none right away, the steps instead
    /// name the tasks that `on-change=auto` may replace later.
    fn add_replacement_steps(&self, plan: &mut Plan) {
        let count = self.count_replaced_tasks();
        if self.service.spec.run != self.new_spec.run || count > 0 {
            let pace = describe_replacement_pace(&self.new_spec.update);
            let detail = match count {
                0 => "no task runs now; new tasks start with the change".to_owned(),
                _ => format!("{} replaced, {pace}", counted(count, "task")),
            };
            add_replacement_step(plan, self.state, self.service, self.new_spec, detail);
            return;
        }

        // These are the files with `on-change=auto` that get a new value, directly or through a template.
        let mut auto_targets = Vec::new();
        for grant in self.added_grants.iter().filter(|grant| self.brings_new_value(grant)) {
            if grant.on_change == OnChange::Auto {
                auto_targets.push(grant.target.clone());
            }
            for template in self.state.templates_with_value_of(self.service, grant) {
                if template.on_change == OnChange::Auto {
                    auto_targets.push(target_of_value_in_template(template, grant));
                }
            }
        }
        add_auto_restart_steps(plan, self.state, self.service, self.new_spec, &auto_targets, None);
    }

    /// Counts the tasks that the update is certain to replace, including those that a paused update has not replaced
    /// yet. Tasks that `on-change=auto` might replace later, for not rereading a secret file, do not count.
    fn count_replaced_tasks(&self) -> usize {
        let Self { state, service, new_spec, .. } = *self;
        // Scaling or relabeling a service replaces no tasks. An earlier update may still be replacing some, but that is
        // not an effect of this change.
        let starts_rollout =
            service.spec.run != new_spec.run || service.spec.grants != new_spec.grants || service.is_paused();
        if !starts_rollout {
            return 0;
        }

        // Ask the rollout which tasks it would restart once the update has begun.
        let status =
            UpdateStatus { state: UpdateState::Updating, started_at_ms: 0, completed_at_ms: 0, message: String::new() };
        let updated_service = Service { spec: new_spec.clone(), update_status: Some(status), ..service.clone() };
        let rollout_queue = RolloutQueue::new(state, &updated_service, state.at_ms());
        self.tasks
            .iter()
            .filter(|task| {
                service.run_spec_of(task.generation) != Some(&new_spec.run) || rollout_queue.files_require_restart(task)
            })
            .count()
    }

    /// Whether `grant`, which the update adds, gives programs a new value: either it replaces a grant of another secret
    /// or version under the same file name, or a task last read a value from that file that is no longer granted.
    fn brings_new_value(&self, grant: &Grant) -> bool {
        let replaces_other_value = self
            .removed_grants
            .iter()
            .any(|old| old.target == grant.target && (old.secret != grant.secret || old.pinned != grant.pinned));
        replaces_other_value || self.tasks.iter().any(|task| self.has_read_ungranted_version(task, &grant.target))
    }

    /// Whether the value that the task's program last read from the file `target` is one that the new spec does not
    /// grant. That happens if the file has since got another grant or a newer version, and the program kept running.
    fn has_read_ungranted_version(&self, task: &Task, target: &str) -> bool {
        let state = self.state;
        // These are the records of the file itself and, if it is a template, of each value that it inserts.
        for (key, _) in state.file_records_of_task(&task.id).filter(|(key, _)| key.file_target() == target) {
            if let VersionInUse::Earlier(last_read, _) = version_in_use_after_file_change(state, task, &key.target) {
                let grants = self.new_spec.grants.iter().filter(|grant| grant.secret == last_read.secret);
                let mut granted_versions = grants.filter_map(|grant| state.granted_version(grant));
                let is_still_granted = granted_versions.any(|version| version.number == last_read.version);
                if !is_still_granted {
                    return true;
                }
            }
        }
        false
    }

    /// Adds a step for the tasks whose nodes do not meet the new constraints.
    fn add_move_step(&self, plan: &mut Plan) {
        let count = self
            .tasks
            .iter()
            .filter_map(|task| self.state.nodes().get(task.node.as_ref()?))
            .filter(|node| !is_node_eligible(self.state, node, self.new_spec))
            .count();
        if count > 0 && self.new_spec.mode == Mode::Global {
            let detail = format!("{} stopped at once, by the constraints", counted(count, "task"));
            plan.add_step(PlanAction::Cut, service_subject(self.new_spec), detail);
            warn_about_constraints(plan, self.state, self.service, self.new_spec);
        } else if count > 0 && self.service.spec.run == self.new_spec.run {
            // A new run spec replaces all tasks anyway, so none of them has to be listed as moved.
            let pace = describe_replacement_pace(&self.new_spec.update);
            let detail = format!("{} moved to other nodes, {pace}", counted(count, "task"));
            add_replacement_step(plan, self.state, self.service, self.new_spec, detail);
        }
    }

    /// The files that the service's programs need, and will lack: those that were revoked, or that a task has read.
    fn lost_targets(&self) -> BTreeSet<&str> {
        let restarts = self.service.spec.run != self.new_spec.run;
        let revoked = self.state.revoked_grants(&self.service.id).filter(|(_, grant)| restarts && grant.is_needed);
        let without_value = self.removed_grants.iter().filter(|grant| self.state.granted_version(grant).is_none());
        let files = self.tasks.iter().flat_map(|task| self.state.file_records_of_task(&task.id)).map(|(key, _)| key);
        let read = files
            .filter(|key| key.insertion().is_none() && matches!(self.state.reading(key), Some(Reading::Read(_))))
            .filter(|key| restarts || has_target(&self.service.spec, &key.target));
        let targets = revoked.map(|(target, _)| target).chain(without_value.map(|grant| &grant.target));
        let targets = targets.map(String::as_str).chain(read.map(|key| key.target.as_str()));
        targets.filter(|target| !has_target(self.new_spec, target)).collect()
    }

    /// Warns about added secrets that have no value, and about removed files that programs need.
    fn add_grant_warnings(&self, plan: &mut Plan) {
        for grant in self.added_grants.iter().filter(|grant| self.state.granted_version(grant).is_none()) {
            let name = self.secret_name(grant);
            let text = format!("secret {name} has no current version, so new tasks wait until it is rotated");
            plan.add_check(CheckLevel::Warn, text);
        }
        let ServiceSpec { name, run, .. } = self.new_spec;
        // Restarting the task of a files service restarts no program.
        let has_effect = !run.executor.is_swarm() && (run.executor != Executor::Files || self.service.spec.run == *run);
        for target in self.lost_targets().into_iter().filter(|_| has_effect) {
            plan.add_check(CheckLevel::Warn, format!("{name}{MAY_FAIL}without the file {target}; {WITHOUT_FILE}"));
        }
    }

    /// Warns about templates that include a secret which the update takes away.
    ///
    /// Also warns that newly granted templates are unchecked. We only learn which secrets a template needs once a
    /// worker expands it.
    fn add_template_warnings(&self, plan: &mut Plan) {
        let Self { state, service, new_spec, .. } = *self;
        for input in service.spec.grants.iter().filter(|grant| !has_target(new_spec, &grant.target)) {
            for template in state.templates_with_value_of(service, input) {
                if has_target(new_spec, &template.target) {
                    let text = format!(
                        "template {} inserts {}: its file is erased too, and no new task can start",
                        template.target, input.target
                    );
                    plan.add_check(CheckLevel::Warn, text);
                }
            }
        }
        for grant in new_spec.grants.iter().filter(|grant| state.is_template(&grant.secret)) {
            let is_new = service.spec.grants.iter().all(|old| old.secret != grant.secret);
            if is_new {
                let text = format!(
                    "template {} is not checked: tasks fail if it inserts a file that is not granted to them",
                    grant.target
                );
                plan.add_check(CheckLevel::Warn, text);
            }
        }
    }
}

/// Whether one of `grants` puts the same value at the same target as `grant`, whatever its other settings are.
fn grants_same_file(grants: &[&Grant], grant: &Grant) -> bool {
    grants
        .iter()
        .any(|other| other.target == grant.target && other.secret == grant.secret && other.pinned == grant.pinned)
}

fn has_target(spec: &ServiceSpec, target: &str) -> bool {
    spec.grants.iter().any(|grant| grant.target == target)
}

/// Returns the pseudo file name under which workers report that the template file `template` has the value of the
/// secret file `input` inserted into it.
pub(super) fn target_of_value_in_template(template: &Grant, input: &Grant) -> String {
    Insertion { template: &template.target, input: &input.target }.target()
}

/// Adds one step that lists the changed settings which have no step of their own, such as labels.
fn add_other_settings_step(plan: &mut Plan, before: &ServiceSpec, after: &ServiceSpec) {
    // The pattern has no `..`, so that a new field cannot be forgotten. The ignored fields have steps of their own.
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
    let mut changed = Vec::new();
    if *name != before.name {
        changed.push("name");
    }
    if *labels != before.labels {
        changed.push("labels");
    }
    if *constraints != before.constraints {
        changed.push("constraints");
    }
    if *max_per_node != before.max_per_node {
        changed.push("replicas per node");
    }
    if *restart != before.restart || *one_off != before.one_off {
        changed.push("restart policy");
    }
    if *update != before.update {
        changed.push("update settings");
    }
    if *rollback != before.rollback {
        changed.push("rollback settings");
    }
    if !changed.is_empty() {
        plan.add_step(PlanAction::Swap, service_subject(after), format!("changes its {}", changed.join(", ")));
    }
}

/// Adds a step if the number of replicas changes.
fn add_scaling_step(plan: &mut Plan, before: &ServiceSpec, after: &ServiceSpec) {
    let (Mode::Replicated(old_replicas), Mode::Replicated(new_replicas)) = (before.mode, after.mode) else { return };
    let subject = service_subject(after);
    let tasks = counted(usize::try_from(old_replicas.abs_diff(new_replicas)).unwrap_or(usize::MAX), "task");
    match new_replicas.cmp(&old_replicas) {
        Ordering::Greater => plan.add_step(PlanAction::Create, subject, format!("{tasks} more")),
        Ordering::Less => plan.add_step(PlanAction::Cut, subject, format!("{tasks} removed, highest slots first")),
        Ordering::Equal => {}
    }
}

/// Adds plan steps that name the tasks which `on-change=auto` may restart when the files named in `targets` change, and
/// the tasks which it leaves alone. The pace of the restarts is taken from `spec`.
pub(super) fn add_auto_restart_steps(
    plan: &mut Plan,
    state: &State,
    service: &Service,
    spec: &ServiceSpec,
    targets: &[String],
    rotated: Option<&Secret>,
) {
    let is_credential =
        rotated.is_some_and(|secret| secret.current.is_some_and(|old| state.has_working_credential(&secret.id, old)));
    let can_restart_program = !spec.one_off && spec.run.executor != Executor::Files && !spec.run.executor.is_swarm();
    if targets.is_empty() || !can_restart_program || wire::runs_once(spec) {
        return;
    }
    let mut replaced_tasks = Vec::new();
    let mut unaffected_tasks = Vec::new();
    // The change does not reach the tasks of a node that is down, so it restarts none of them now.
    for task in live_tasks(state, service).into_iter().filter(|task| !state.is_unreachable(task)) {
        match replacement_reason(state, task, targets) {
            Some(reason) => replaced_tasks.push(format!("{} ({reason})", task.name)),
            None => unaffected_tasks.push(task.name.clone()),
        }
    }

    if !replaced_tasks.is_empty() {
        let condition = if is_credential {
            "to prove that the old credential is unused".to_owned()
        } else {
            let readers = if replaced_tasks.len() == 1 { "its program reads" } else { "their programs read" };
            format!("unless {readers} the new version within {}", format_duration(spec.update.monitor_ms))
        };
        let detail = format!(
            "{} replaced {condition}, {}: {}",
            counted(replaced_tasks.len(), "task"),
            describe_replacement_pace(&spec.update),
            abbreviate_list(&replaced_tasks)
        );
        add_replacement_step(plan, state, service, spec, detail);
    }
    if !unaffected_tasks.is_empty() {
        let detail =
            format!("not replaced, because they have not read any version: {}", abbreviate_list(&unaffected_tasks));
        plan.add_step(PlanAction::Keep, service_subject(spec), detail);
    }
}

/// Says why `on-change=auto` may replace the task: it has read one of the files at `targets`, or may have. Returns
/// `None` if it has read none of them.
fn replacement_reason(state: &State, task: &Task, targets: &[String]) -> Option<String> {
    let mut uncertain_reason = None;
    for target in targets {
        match version_in_use_after_file_change(state, task, target) {
            VersionInUse::Earlier(key, at_ms) => {
                let when = describe_time(at_ms, state.at_ms());
                return Some(format!("has read version {} of {} {when}", key.version, state.secret_name(&key.secret)));
            }
            VersionInUse::Unknown => uncertain_reason = Some(format!("it is unknown whether it has read {target}")),
            VersionInUse::None | VersionInUse::Current(_) => {}
        }
    }
    uncertain_reason
}

/// Describes a past time as `at 10:03 UTC`, or as `3 days ago` if it is at least a day ago.
fn describe_time(at_ms: i64, now_ms: i64) -> String {
    let days = now_ms.saturating_sub(at_ms) / (DAY_MINUTES * MINUTE_MS);
    if days > 0 {
        return format!("{} ago", counted(usize::try_from(days).unwrap_or(usize::MAX), "day"));
    }
    let minute = at_ms.div_euclid(MINUTE_MS).rem_euclid(DAY_MINUTES);
    format!("at {:02}:{:02} UTC", minute / 60, minute % 60)
}

/// Describes how tasks are replaced, as in `1 at a time, stop-first, each monitored for 5s`.
pub(super) fn describe_replacement_pace(settings: &RollSettings) -> String {
    let order = match settings.order {
        RollOrder::StopFirst => "stop-first",
        RollOrder::StartFirst => "start-first",
    };
    describe_pace(settings, Some(order))
}

/// Describes how files are changed in running tasks, as in `1 at a time, each monitored for 5s`.
pub(super) fn describe_in_place_pace(settings: &RollSettings) -> String {
    describe_pace(settings, None)
}

fn describe_pace(settings: &RollSettings, order: Option<&str>) -> String {
    let mut parts = vec![match settings.parallelism {
        0 => "all at once".to_owned(),
        count => format!("{count} at a time"),
    }];
    if let Some(order) = order {
        parts.push(order.to_owned());
    }
    if settings.delay_ms > 0 {
        parts.push(format!("{} between them", format_duration(settings.delay_ms)));
    }
    if settings.monitor_ms > 0 {
        parts.push(format!("each monitored for {}", format_duration(settings.monitor_ms)));
    }
    parts.join(", ")
}

pub(super) fn format_duration(ms: u64) -> String {
    if ms.is_multiple_of(1_000) { format!("{}s", ms / 1_000) } else { format!("{ms}ms") }
}

/// Whether the service has a health check that is not disabled with `NONE`.
pub(super) fn has_health_check(service: &Service) -> bool {
    let Some(health) = &service.spec.run.health else { return false };
    health.test.first().is_none_or(|kind| kind != "NONE")
}

#[cfg(test)]
mod update_settings_tests {
    use super::*;

    #[test]
    fn settings_are_described_in_the_order_of_their_effect() {
        let mut settings = RollSettings::default();
        assert_eq!(describe_replacement_pace(&settings), "1 at a time, stop-first, each monitored for 5s");
        settings.delay_ms = 1_500;
        settings.parallelism = 0;
        settings.order = RollOrder::StartFirst;
        assert_eq!(
            describe_replacement_pace(&settings),
            "all at once, start-first, 1500ms between them, each monitored for 5s"
        );
        settings.monitor_ms = 0;
        assert_eq!(describe_in_place_pace(&settings), "all at once, 1500ms between them");
    }
}
