//! Lists what a change would do to the services of a Docker Swarm, before it is made. A plan is valid only for the
//! objects from which it was made.

use std::collections::BTreeSet;

use sha2::{Digest, Sha256};
use tonic::Status;
use wardroom_api::plural::plural;
use wardroom_api::v1::{CheckLevel, Plan, PlanAction, PlanCheck, PlanStep};
use wardroom_keys::hex;

use crate::names::STACK_LABEL;
use crate::objects::Task;
use crate::rotation_journal::RotatedService;
use crate::snapshot::versions::VersionedSecret;
use crate::snapshot::{EngineObjects, SwarmSnapshot, runs_once};

pub(crate) struct PlannedChange {
    pub(crate) plan: Plan,
    /// The services that the change affects.
    pub(crate) services: Vec<RotatedService>,
}

impl PlannedChange {
    pub(crate) fn block(&mut self, text: String) {
        self.plan.checks.push(PlanCheck { level: CheckLevel::Blocked.into(), text });
        self.plan.runnable = false;
    }

    /// Refuses the change if its plan is blocked.
    pub(crate) fn check(&self) -> Result<(), Status> {
        let mut checks = self.plan.checks.iter();
        match checks.find(|check| check.level() == CheckLevel::Blocked) {
            Some(check) => Err(Status::failed_precondition(check.text.clone())),
            None => Ok(()),
        }
    }
}

/// Names of the services that use one of these ids.
pub(crate) fn users<'a>(snapshot: &'a SwarmSnapshot, ids: &[String]) -> Vec<&'a str> {
    let specs = snapshot.docker.services.iter().map(|service| &service.spec);
    specs.filter(|spec| ids.iter().any(|id| spec.has_version(id))).map(|spec| spec.name.as_str()).collect()
}

/// The services that a rotation of the secret changes. Includes those that have an earlier version after a rollback or
/// a `docker stack deploy`.
pub(crate) fn rotated_services(docker: &EngineObjects, secret: &VersionedSecret) -> Vec<RotatedService> {
    let from = secret.latest().map_or(0, |latest| latest.number);
    let mut services = Vec::new();
    for service in &docker.services {
        let files = secret.files_to_rotate(&service.spec, from, None);
        if !files.is_empty() && !runs_once(docker, service) {
            services.push(RotatedService::new(service, files));
        }
    }
    services
}

/// The names of the services, or of their stacks, that each warning of a plan is about.
#[derive(Default)]
struct Warned {
    run_once: Vec<String>,
    lack_tasks: Vec<String>,
    lack_health_check: Vec<String>,
    lack_digest: Vec<String>,
    stacks: BTreeSet<String>,
}

/// Plans a change of the references to these ids, which replaces the tasks. `next_deployment` is the warning for the
/// stacks of these services.
pub(crate) fn plan_replacement(
    snapshot: &SwarmSnapshot,
    ids: &[String],
    action: PlanAction,
    detail: &str,
    next_deployment: &str,
) -> PlannedChange {
    let mut steps = Vec::new();
    let mut services = Vec::new();
    let mut warned = Warned::default();
    let mut basis = Sha256::new();
    basis.update(ids.concat());
    for service in &snapshot.docker.services {
        let name = service.spec.name.clone();
        let files = service.spec.files_using(ids);
        if files.is_empty() {
            continue;
        }
        basis.update(format!("{} {}", service.id, service.version.index));
        if runs_once(&snapshot.docker, service) {
            warned.run_once.push(name);
            continue;
        }
        let tasks = snapshot.docker.task_counts(&service.id, None);
        if tasks.running < tasks.wanted {
            warned.lack_tasks.push(name.clone());
        }
        steps.push(PlanStep {
            action: action.into(),
            subject: format!("service {name}"),
            detail: format!("{} {}, {detail}", tasks.wanted, plural(tasks.wanted, "task")),
        });
        let container = &service.spec.task_template.container_spec;
        if container.healthcheck.is_none() {
            warned.lack_health_check.push(name.clone());
        }
        if !container.image.contains("@sha256:") {
            warned.lack_digest.push(name.clone());
        }
        warned.stacks.extend(service.spec.labels.get(STACK_LABEL).cloned());
        services.push(RotatedService::new(service, files));
    }
    let warnings = [
        (warned.run_once, "runs once, so it is skipped and keeps its version"),
        (warned.lack_tasks, "already runs fewer tasks than it should"),
        (warned.lack_health_check, "no health check: a task counts as healthy after the monitor time"),
        (warned.lack_digest, "the image has no digest: new tasks may get another image"),
        (warned.stacks.into_iter().collect(), next_deployment),
    ];
    let warnings = warnings.into_iter().filter(|(names, _)| !names.is_empty());
    let checks = warnings.map(|(names, text)| PlanCheck {
        level: CheckLevel::Warn.into(),
        text: format!("{}: {text}", names.join(", ")),
    });
    let basis = hex(&basis.finalize()[..8]);
    PlannedChange { plan: Plan { basis, checks: checks.collect(), ..snapshot.plan(steps) }, services }
}

/// Plans the drain or removal of a node: the tasks that stop there, and the secrets that its containers may keep.
pub(crate) fn plan_node_removal(snapshot: &SwarmSnapshot, node: &str, is_removed: bool) -> Plan {
    let mut steps = Vec::new();
    let mut unavailable = Vec::new();
    let mut held = BTreeSet::new();
    for service in &snapshot.docker.services {
        let name = service.spec.name.as_str();
        let tasks = snapshot.docker.tasks_of(&service.id);
        let here: Vec<&Task> = tasks.filter(|task| task.node_id == node && task.has_container()).collect();
        if here.is_empty() {
            continue;
        }
        let wanted = snapshot.docker.task_counts(&service.id, None).wanted;
        let is_global = service.spec.mode.global.is_some();
        let then = if is_global { "end" } else { "start elsewhere" };
        steps.push(PlanStep {
            action: PlanAction::Restart.into(),
            subject: format!("service {name}"),
            detail: format!("{} of {wanted} tasks stop here and {then}", here.len()),
        });
        if usize::try_from(wanted) == Ok(here.len()) && !is_global {
            unavailable.push(name);
        }
        for task in here {
            held.extend(task.spec.container_spec.secrets.iter().map(|secret| secret.secret_name.as_str()));
        }
    }
    let held = held.into_iter().collect::<Vec<_>>().join(", ");
    let warnings = [
        (!unavailable.is_empty()).then(|| format!("{}: unavailable until a new task runs", unavailable.join(", "))),
        (is_removed && !held.is_empty())
            .then(|| format!("an unreachable machine keeps using {held}: rotate them unless the machine is shut down")),
    ];
    let checks = warnings.into_iter().flatten().map(|text| PlanCheck { level: CheckLevel::Warn.into(), text });
    Plan { checks: checks.collect(), ..snapshot.plan(steps) }
}
