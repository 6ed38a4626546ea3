//! Checks a service's grants, their versions, and whether it has tasks.

use wardroom_api::ClusterView;
use wardroom_api::v1::{self, RotationPhase, TaskState, VersionState};

use super::{Link, Step, StepResult, Why, swarm, task};
use crate::{grants, members};

pub(super) fn chain(view: &ClusterView, service_id: &str, secret_id: &str, task_id: Option<&str>) -> Why {
    let service = view.services.get(service_id);
    let secret = view.secrets.get(secret_id);
    let mut why = Why {
        index: view.index,
        service: service
            .and_then(|service| service.spec.as_ref())
            .map_or_else(|| service_id.to_owned(), |spec| spec.name.clone()),
        secret: secret.map_or_else(|| secret_id.to_owned(), |secret| secret.name.clone()),
        links: Vec::new(),
        tasks: Vec::new(),
    };
    let (Some(spec), Some(secret)) = (service.and_then(|service| service.spec.as_ref()), secret) else {
        why.links.push(gone(service.is_none(), &why));
        return why;
    };
    let grants: Vec<&v1::Grant> = spec.grants.iter().filter(|grant| grant.secret_id == secret.id).collect();
    if grants.is_empty() {
        why.links.push(not_granted(&why));
        return why;
    }
    let wanted: Vec<&v1::Task> = wanted(view, spec, service_id, task_id);
    for grant in &grants {
        let at = why.links.len();
        why.links.push(granted(grant, &why));
        let version = version(view, secret, grant, &spec.name);
        let means = (version.holds != StepResult::No).then(|| grants::version(secret, grant));
        why.links.push(version);
        let Some(version) = means else { continue };
        let chains = wanted.iter().map(|found| task::chain(view, spec, found, (at, *grant), version));
        why.tasks.extend(chains);
        if spec.executor() == v1::Executor::Swarm {
            why.tasks.extend(swarm::chains(view, &spec.name, secret, (at, *grant), version));
        }
    }
    if wanted.is_empty() {
        why.links.push(no_task(view, spec, service_id, task_id));
    }
    why
}

fn gone(service: bool, why: &Why) -> Link {
    let (noun, name) = if service { ("service", &why.service) } else { ("secret", &why.secret) };
    Link::new(Step::Grant, StepResult::No, format!("{noun} {name} no longer exists"))
        .next(format!("`wardroom {noun} ls` lists all {noun}s"))
        .command(format!("wardroom {noun} ls"))
}

fn not_granted(why: &Why) -> Link {
    let service = &why.service;
    let secret = &why.secret;
    Link::new(Step::Grant, StepResult::No, format!("{service} was not granted {secret}"))
        .command(grant_command(secret, service))
}

pub(super) fn grant_command(secret: &str, service: &str) -> String {
    match secret.strip_prefix(wardroom_api::CONFIG) {
        Some(config) => format!("wardroom service update --config-add {config} {service}"),
        None => format!("wardroom service update --secret-add {secret} {service}"),
    }
}

fn granted(grant: &v1::Grant, why: &Why) -> Link {
    let uid = grant.uid;
    let gid = grant.gid;
    let mode = grant.mode;
    let text =
        format!("{} may read {} as {}, owner {uid}:{gid}, mode {mode:04o}", why.service, why.secret, grant.target);
    Link::yes(Step::Grant, text).short("granted")
}

fn version(view: &ClusterView, secret: &v1::Secret, grant: &v1::Grant, service: &str) -> Link {
    let name = &secret.name;
    let broken = |text: String| Link::new(Step::Version, StepResult::No, text);
    let advise = |link: Link, what: &str| {
        if grant.pinned == 0 {
            let command = format!("wardroom secret rotate {name}");
            return link.next(format!("{what}: {command} FILE")).command(command);
        }
        let add = format!("source={name},target={}", grant.target);
        link.command(format!("wardroom service update --secret-rm {name} --secret-add {add} {service}"))
    };
    let number = grants::version(secret, grant);
    let how = if grant.pinned == 0 { "uses the current version" } else { "is pinned" };
    let Some(version) = secret.version(number) else {
        let text = match grant.pinned {
            0 => format!("{name} has no current version"),
            _ => format!("the grant is pinned to version {number} of {name}, which does not exist"),
        };
        return advise(broken(text), "give it a value");
    };
    let since = version.state_since_ms;
    match version.state() {
        VersionState::Revoked | VersionState::Destroyed => {
            let word = if version.state() == VersionState::Revoked { "revoked" } else { "destroyed" };
            advise(broken(format!("the grant {how}, and v{number} is {word}")), "give it a new value").since(since)
        }
        _ => {
            let text = format!("the grant {how}: v{number}{}", moving(view, secret));
            Link::yes(Step::Version, text).short(format!("v{number}")).since(since)
        }
    }
}

/// `, a rotation to v3 is rolling`.
fn moving(view: &ClusterView, secret: &v1::Secret) -> String {
    let Some(rotation) = view.rotation_of_secret(&secret.id) else { return String::new() };
    let word = match rotation.phase() {
        RotationPhase::Rolling | RotationPhase::Verifying if rotation.paused => "is paused",
        RotationPhase::Rolling => "is in progress",
        RotationPhase::Verifying => "is being verified",
        RotationPhase::RollingBack => "is being rolled back",
        _ => return String::new(),
    };
    format!(", and a rotation to v{} {word}", rotation.to)
}

/// The tasks that should run, by name, or only the requested one, in any state.
fn wanted<'a>(
    view: &'a ClusterView,
    spec: &v1::ServiceSpec,
    service_id: &str,
    task_id: Option<&str>,
) -> Vec<&'a v1::Task> {
    let should_run = |task: &&v1::Task| task.desired() == TaskState::Running && !is_over(view, spec, task);
    let mut wanted: Vec<&v1::Task> = match task_id {
        Some(id) => view.tasks.get(id).into_iter().collect(),
        None => view.tasks_of_service(service_id).filter(should_run).collect(),
    };
    wanted.sort_by(|a, b| (a.slot, &a.name, &a.id).cmp(&(b.slot, &b.name, &b.id)));
    wanted
}

/// Whether the task has ended and is not missed: its slot has a later one, or the service has enough others. The task
/// of a lost node keeps its desired state.
fn is_over(view: &ClusterView, spec: &v1::ServiceSpec, task: &v1::Task) -> bool {
    if task.state() <= TaskState::Running {
        return false;
    }
    let tasks = || view.tasks_of_service(&task.service_id);
    if tasks().any(|other| other.name == task.name && other.created_at_ms > task.created_at_ms) {
        return true;
    }
    if spec.global {
        return task.state() == TaskState::Orphaned && !view.nodes.get(&task.node_id).is_some_and(members::is_down);
    }
    let live = tasks().filter(|other| other.desired() == TaskState::Running && other.state() <= TaskState::Running);
    live.count() >= spec.replicas as usize
}

fn no_task(view: &ClusterView, spec: &v1::ServiceSpec, service_id: &str, task_id: Option<&str>) -> Link {
    let name = &spec.name;
    if let Some(id) = task_id {
        return Link::new(Step::Assignment, StepResult::No, format!("task {id} no longer exists"))
            .command(format!("wardroom service ps {name}"));
    }
    if !spec.global && spec.replicas == 0 {
        return Link::new(Step::Assignment, StepResult::No, format!("{name} is scaled to 0 tasks"))
            .command(format!("wardroom service scale {name}=1"));
    }
    if let Some(last) = task::last_failure(view, service_id, None) {
        let text = format!("{name} has no active task; its last task, {}, {}", last.name, task::ending(last));
        return Link::new(Step::Assignment, StepResult::No, text)
            .command(format!("wardroom service logs {name}"))
            .since(last.state_since_ms);
    }
    Link::new(Step::Assignment, StepResult::NotYet, format!("{name} has no task yet"))
        .next(format!("wardroom service ps {name}; check that a ready node meets its constraints"))
        .command(format!("wardroom service ps {name}"))
}
