//! Creates plans, which show what a change would do to the services of a Docker Swarm before it is made. A plan is
//! valid only as long as the objects that it was based on stay the same.

use std::collections::BTreeSet;

use sha2::{Digest, Sha256};
use tonic::Status;
use wardroom_api::plural::plural;
use wardroom_api::v1::{self, CheckLevel, Plan, PlanAction, PlanCheck, PlanStep, value};
use wardroom_api::{PARKED_CONSTRAINT, StackWarning};
use wardroom_keys::{Placeholder, ReplacedSecret, hex};

use crate::names::{STACK_LABEL, display_name};
use crate::objects::{Service, Task};
use crate::rotation::erase;
use crate::rotation_journal::{Journal, RotatedService};
use crate::snapshot::jobs::{self, runs_once};
use crate::snapshot::versions::{Version, VersionedSecret};
use crate::snapshot::{EngineObjects, SwarmSnapshot, TaskCounts};
use crate::{deployments, tombstones};

/// The plan for a rotation or revocation, and the services to change if it is carried out.
pub(crate) struct PlannedChange {
    pub(crate) plan: Plan,
    pub(crate) services: Vec<RotatedService>,
}

impl PlannedChange {
    /// Marks the plan as impossible to carry out, for this reason.
    pub(crate) fn block(&mut self, reason: String) {
        self.plan.checks.push(PlanCheck { level: CheckLevel::Blocked.into(), text: reason });
        self.plan.runnable = false;
    }

    /// Fails with the first reason for which the plan is blocked, if there is one.
    pub(crate) fn check_not_blocked(&self) -> Result<(), Status> {
        match self.plan.checks.iter().find(|check| check.level() == CheckLevel::Blocked) {
            Some(check) => Err(Status::failed_precondition(check.text.clone())),
            None => Ok(()),
        }
    }
}

pub(super) fn warning(text: String) -> PlanCheck {
    PlanCheck { level: CheckLevel::Warn.into(), text }
}

/// Returns the names of the services whose spec uses one of these versions.
pub(crate) fn services_using<'a>(snapshot: &'a SwarmSnapshot, version_ids: &[String]) -> Vec<&'a str> {
    let specs = snapshot.docker.services.iter().map(|service| &service.spec);
    specs.filter(|spec| spec.has_any_version(version_ids)).map(|spec| spec.name.as_str()).collect()
}

/// Returns the services that a rotation of the secret changes. That includes services that have returned to an earlier
/// version through a rollback or a `docker stack deploy`.
pub(crate) fn rotated_services(docker: &EngineObjects, secret: &VersionedSecret) -> Vec<RotatedService> {
    let from_number = secret.latest().map_or_default(|latest| latest.number);
    // The new version does not exist yet.
    let mut services = Vec::new();
    for service in &docker.services {
        let files = secret.files_to_rotate(&service.spec, from_number, None);
        if !files.is_empty() && !runs_once(docker, service) {
            services.push(RotatedService::new(service, files));
        }
    }
    services
}

/// The warnings to show before a rotation or revocation replaces tasks. Each field is one kind of warning, and lists
/// the services that it applies to. `stacks` lists the stacks of the changed services instead.
#[derive(Default)]
struct Warnings {
    run_once: Vec<String>,
    lack_tasks: Vec<String>,
    parked: Vec<String>,
    lack_health_check: Vec<String>,
    lack_digest: Vec<String>,
    stacks: BTreeSet<String>,
}

impl Warnings {
    /// Records which risks there are in replacing the service's tasks.
    fn add_risks(&mut self, service: &Service, counts: &TaskCounts) {
        let name = &service.spec.name;
        let container = &service.spec.task_template.container_spec;
        if counts.running < counts.wanted {
            self.lack_tasks.push(name.clone());
        }

        if container.healthcheck.is_none() {
            self.lack_health_check.push(name.clone());
        }
        if !container.image.contains("@sha256:") {
            self.lack_digest.push(name.clone());
        }
        if let Some(stack) = service.spec.labels.get(STACK_LABEL) {
            self.stacks.insert(stack.clone());
        }
    }

    /// Returns one warning for each non-empty field, with its names first, as in
    /// `web, api: already runs fewer tasks than it should`. `stack_warning` says what the next deployment of the
    /// stacks would do.
    fn into_checks(self, stack_warning: &str) -> Vec<PlanCheck> {
        let parked = format!(
            "is parked once it has finished, and runs again only with its next deployment or `docker service update \
             --constraint-rm {PARKED_CONSTRAINT}`"
        );
        let mut checks = Vec::new();
        for (names, text) in [
            (self.run_once, "runs once, so it is not restarted and keeps its version"),
            (self.lack_tasks, "already runs fewer tasks than it should"),
            (self.parked, &parked),
            (self.lack_health_check, "no health check: a task counts as healthy after the monitor time"),
            (self.lack_digest, "the image has no digest: new tasks may get another image"),
        ] {
            if !names.is_empty() {
                checks.push(warning(format!("{}: {text}", names.join(", "))));
            }
        }
        if !self.stacks.is_empty() {
            let stacks = Vec::from_iter(self.stacks).join(", ");
            checks.push(warning(StackWarning { stacks: &stacks, effect: stack_warning }.to_string()));
        }
        checks
    }
}

/// Plans replacing the tasks of every service that uses one of these versions.
///
/// Each service gets a step with `action` and `detail`. `stack_warning` says what the next deployment of the services'
/// stacks would do. `parks` says whether a job gives up its version.
fn plan_replacement(
    snapshot: &SwarmSnapshot,
    version_ids: &[String],
    action: PlanAction,
    detail: &str,
    stack_warning: &str,
    parks: impl Fn(&Service) -> bool,
) -> PlannedChange {
    let mut steps = Vec::new();
    let mut services = Vec::new();
    let mut warnings = Warnings::default();
    let mut checks = Vec::new();
    // Hash the versions and services that the plan depends on. If this hash (the "basis") is different by the time the
    // operator confirms the plan, the plan is out of date.
    let mut basis = Sha256::new();
    basis.update(version_ids.concat());
    for service in &snapshot.docker.services {
        let files = service.spec.files_using(version_ids);
        if files.is_empty() {
            continue;
        }
        basis.update(format!("{} {}", service.id, service.version.index));
        if runs_once(&snapshot.docker, service) {
            if parks(service) {
                warnings.parked.push(service.spec.name.clone());
                services.push(RotatedService::new(service, files));
            } else {
                warnings.run_once.push(service.spec.name.clone());
            }
            continue;
        }

        let counts = snapshot.docker.task_counts(&service.id);
        warnings.add_risks(service, &counts);
        checks.extend(deployments::outage_warning(&snapshot.docker, service).map(warning));
        steps.push(PlanStep {
            action: action.into(),
            subject: format!("service {}", service.spec.name),
            detail: format!("{} {}, {detail}", counts.wanted, plural(counts.wanted, "task")),
        });
        services.push(RotatedService::new(service, files));
    }

    let basis = hex(&basis.finalize()[..8]);
    checks.extend(warnings.into_checks(stack_warning));
    PlannedChange { plan: Plan { basis, checks, ..snapshot.plan(steps) }, services }
}

/// Returns the number and Docker's name for a new version of the secret. The number starts at `number_min`, and is
/// increased until no other secret or config in the Swarm has the name.
pub(crate) fn first_free_version(docker: &EngineObjects, secret: &VersionedSecret, number_min: u32) -> (u32, String) {
    let mut number = number_min;
    loop {
        let name = secret.docker_name_for(number);
        let is_taken = docker.versions().any(|other| other.spec.name.eq_ignore_ascii_case(&name));
        if !is_taken {
            return (number, name);
        }
        number += 1;
    }
}

/// Plans a rotation of the secret: which services get the new version, what may delay them, and what blocks it.
/// `erases_old` says whether the rotation deletes the old version at its end.
pub(crate) fn plan_rotation(snapshot: &SwarmSnapshot, secret: &VersionedSecret, erases_old: bool) -> PlannedChange {
    let docker = &snapshot.docker;
    let from_number = secret.latest().map_or_default(|latest| latest.number);
    let erased = if erases_old { erase::old_versions(docker, secret, from_number) } else { Vec::new() };
    let base_name = display_name(&secret.name);
    let is_base = |version: &Version| version.docker.spec.name == base_name;
    let renews_base = erases_old && (erased.iter().copied().any(is_base) || !secret.stored_versions().any(is_base));

    let stack_warning = if renews_base {
        format!("keeps the new value if the stack names {base_name} as `external`, and fails if its `file` is outdated")
    } else if base_name == secret.name {
        "restores the old version; to keep the new one, rotate with --erase-old".to_owned()
    } else {
        // `config rotate` lacks this option.
        format!("restores the old version; to keep the new one, use `secret rotate --erase-old {}`", secret.name)
    };
    let detail = "with the new version in the same files; deploying, scaling or draining meanwhile can stop them all";
    let mut change =
        plan_replacement(snapshot, &secret.version_ids(), PlanAction::Restart, detail, &stack_warning, |_| erases_old);
    let mut add_step = |action: PlanAction, subject: &str, detail: &str| {
        change.plan.steps.push(PlanStep { action: action.into(), subject: subject.into(), detail: detail.into() });
    };
    for old in erased.into_iter().filter(|old| !old.is_tombstone()) {
        add_step(
            PlanAction::Destroy,
            &old.docker.spec.name,
            "its value is deleted from Docker, and cannot be restored",
        );
    }
    if renews_base {
        add_step(PlanAction::Create, base_name, "with the new value, for the next deployment");
    }

    // `plan_replacement` has listed all files with any version of the secret, but a rotation may switch only some.
    change.services = rotated_services(docker, secret);
    for service in change.services.iter().filter_map(|entry| docker.service(&entry.id)) {
        change.plan.checks.extend(deployments::rotation_warning(docker, service).map(warning));
        change.plan.checks.extend(deployments::bad_value_warning(docker, service).map(warning));
        if erases_old && docker.task_counts(&service.id).wanted == 0 {
            let text = "has no task to test the new value; the old one is deleted once any service has tested it";
            change.plan.checks.push(warning(format!("{}: {text}", service.spec.name)));
        }
    }

    if let Some(owner) = secret.owner() {
        change.block(owner.refusal(&secret.name));
    }
    if let Some(current) = secret.current()
        && current.has_driver()
    {
        let driver = &current.docker.spec.driver.name;
        change.block(format!(
            "the driver {driver} provides the value of this secret; change the value in the driver's store, and \
             restart the services"
        ));
    }
    if let Some(journal) = secret.journals().find(|journal| !journal.is_over()) {
        change.block(format!("rotation {} has not finished; resume or cancel it first", journal.id));
    }
    change
}

/// Plans the revocation of these versions. Revoking a single version is blocked while a rotation depends on it, because
/// the rotation could restore the version, or fail without it.
pub(super) fn plan_revocation(
    snapshot: &SwarmSnapshot,
    secret: &VersionedSecret,
    version_ids: &[String],
    revokes_all: bool,
) -> PlannedChange {
    let deleted = tombstones::deletable(&snapshot.docker, secret, version_ids);
    let revoked = secret.stored_versions().filter(|version| version_ids.contains(&version.docker.id));
    let stack_warning = if revoked.filter(|version| !version.is_tombstone()).count() > deleted.len() {
        "restores the revoked value; `wardroom stack deploy` does not"
    } else if deleted.iter().any(|version| version.docker.spec.name == secret.name) {
        "fails until you rotate the secret"
    } else {
        "fails until you rotate the secret, or restores the revoked value if the stack has it in a `file`"
    };
    let mut change = plan_replacement(
        snapshot,
        version_ids,
        PlanAction::Cut,
        "without the secret; if the new tasks fail, Docker may keep old ones",
        stack_warning,
        |job| !jobs::is_at_work(&snapshot.docker, job),
    );
    change.plan.steps.extend(deleted.iter().map(|version| PlanStep {
        action: PlanAction::Destroy.into(),
        subject: version.docker.spec.name.clone(),
        detail: "its value is deleted from Docker, and a deployment that names it fails".to_owned(),
    }));
    if let Some(owner) = secret.owner() {
        change.block(owner.refusal(&secret.name));
    }
    if !revokes_all && let Some(journal) = rotation_depending_on(secret, version_ids) {
        change.block(format!(
            "rotation {} has not finished; wait for it, run `wardroom rotation cancel {}`, or revoke all versions",
            journal.id, secret.name
        ));
    }
    change
}

/// Finds a running rotation of the secret that has created one of these versions, or may roll back to one.
fn rotation_depending_on<'a>(secret: &'a VersionedSecret, version_ids: &[String]) -> Option<&'a Journal> {
    for version in &secret.versions {
        if let Some(journal) = &version.journal
            && journal.is_running()
            && version_ids.iter().any(|id| *id == version.docker.id || journal.may_restore(id))
        {
            return Some(journal);
        }
    }
    None
}

/// Returns an error message if the new value of a secret looks like a placeholder rather than a real value, unless the
/// secret's labels allow that.
///
/// A wardroom cluster also accepts a placeholder that replaces a similar one. That is not possible here, because Docker
/// does not return the current value.
pub(super) fn placeholder_refusal(secret: &VersionedSecret, new_value: Option<&v1::Value>) -> Option<String> {
    if secret.is_config() {
        return None;
    }
    let Some(value::Source::Bytes(bytes)) = &new_value?.source else { return None };
    let latest = secret.latest()?;
    let replaced = ReplacedSecret { name: &secret.name, labels: latest.labels(), version: Some(latest.number) };
    Placeholder::refusal(bytes, None, replaced)
}

/// Plans the drain of a node. The plan lists the tasks that stop there, and warns about services that run nowhere else.
pub(crate) fn plan_node_drain(snapshot: &SwarmSnapshot, node_id: &str) -> Plan {
    let mut steps = Vec::new();
    let mut unavailable_services = Vec::new();
    for service in &snapshot.docker.services {
        let tasks_on_node = containers_on_node(&snapshot.docker, service, node_id).count();
        if tasks_on_node == 0 {
            continue;
        }
        let name = service.spec.name.as_str();
        let wanted_tasks = snapshot.docker.task_counts(&service.id).wanted;
        let is_global = service.spec.mode.global.is_some();
        let consequence = if is_global { "end" } else { "start elsewhere" };
        steps.push(PlanStep {
            action: PlanAction::Restart.into(),
            subject: format!("service {name}"),
            detail: format!("{tasks_on_node} of {wanted_tasks} tasks stop here and {consequence}"),
        });
        if usize::try_from(wanted_tasks) == Ok(tasks_on_node) && !is_global {
            unavailable_services.push(name);
        }
    }

    let mut plan = snapshot.plan(steps);
    if !unavailable_services.is_empty() {
        plan.checks.push(warning(format!("{}: unavailable until a new task runs", unavailable_services.join(", "))));
    }
    plan
}

/// Describes what removing a node would do. The plan is the same as for draining the node, plus a warning about the
/// secrets that its containers may keep.
pub(crate) fn plan_node_removal(snapshot: &SwarmSnapshot, node_id: &str) -> Plan {
    let mut secret_names = BTreeSet::new();
    for service in &snapshot.docker.services {
        for task in containers_on_node(&snapshot.docker, service, node_id) {
            secret_names.extend(task.spec.container_spec.secrets.iter().map(|secret| secret.secret_name.as_str()));
        }
    }
    let secret_names = secret_names.into_iter().collect::<Vec<_>>().join(", ");

    let mut plan = plan_node_drain(snapshot, node_id);
    if !secret_names.is_empty() {
        plan.checks.push(warning(format!(
            "an unreachable machine keeps using {secret_names}: rotate them unless the machine is shut down"
        )));
    }
    if snapshot.docker.node(node_id).is_some_and(|node| !node.is_ready()) {
        plan.checks.push(warning(
            "unless the machine is shut down, it may run containers that Docker no longer lists, and leak reports will \
             omit those"
                .to_owned(),
        ));
    }
    plan
}

/// Returns the tasks of the service that have a container on the node.
fn containers_on_node<'a>(
    docker: &'a EngineObjects,
    service: &'a Service,
    node_id: &'a str,
) -> impl Iterator<Item = &'a Task> {
    docker.tasks_of(&service.id).filter(move |task| task.node_id == node_id && task.has_container())
}
