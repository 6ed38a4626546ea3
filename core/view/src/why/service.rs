//! Checks a service's grants, their versions, and whether the service has tasks.

use wardroom_api::v1::{self, RotationPhase, TaskState, VersionState};
use wardroom_api::{CONFIG, ClusterView, service_of};

use super::{CheckedGrant, Link, Step, StepResult, Why, swarm, task};
use crate::{Backend, Capabilities, copies, grants, members, secrets};

/// Checks each of the service's grants of the secret, and the tasks that should get its file. If `task_id` is given,
/// only that task is checked.
pub(super) fn check_service(view: &ClusterView, service_id: &str, secret_id: &str, task_id: Option<&str>) -> Why {
    let service = view.services.get(service_id);
    let spec = service.and_then(|service| service.spec.as_ref());
    let secret = view.secrets.get(secret_id);
    let service_name = match spec {
        Some(spec) => spec.name.as_str(),
        None => service_id,
    };
    let secret_name = match secret {
        Some(secret) => secret.name.as_str(),
        None => secret_id,
    };
    let mut why = Why {
        index: view.index,
        service: service_name.to_owned(),
        secret: secret_name.to_owned(),
        links: Vec::new(),
        tasks: Vec::new(),
    };

    let (Some(spec), Some(secret)) = (spec, secret) else {
        let link =
            if service.is_none() { missing_link("service", service_name) } else { missing_link("secret", secret_name) };
        why.links.push(link);
        return why;
    };
    let grants: Vec<&v1::Grant> = spec.grants.iter().filter(|grant| grant.secret_id == secret.id).collect();
    if grants.is_empty() {
        why.links.push(not_granted_link(view, service_name, secret));
        return why;
    }

    let tasks = tasks_to_check(view, spec, service_id, task_id);
    for grant in grants {
        let grant_link_index = why.links.len();
        why.links.push(grant_link(grant, service_name, secret_name));
        let version_link = check_version(view, secret, grant, service_name);
        let has_version = version_link.result != StepResult::Failed;
        why.links.push(version_link);
        if !has_version {
            continue;
        }

        let checked = CheckedGrant { grant, version: grants::effective_version(secret, grant), grant_link_index };
        why.tasks.extend(tasks.iter().map(|task| task::check_task(view, spec, task, checked)));
        if spec.executor() == v1::Executor::Swarm {
            why.tasks.extend(swarm::check_swarm_services(view, service_name, secret, checked));
        }
    }
    if tasks.is_empty() {
        why.links.push(no_task_link(view, spec, service_id, task_id));
    }
    why
}

/// The failed `Grant` step for a service or secret that no longer exists. `noun` is `"service"` or `"secret"`.
fn missing_link(noun: &str, name: &str) -> Link {
    Link::failed(Step::Grant, format!("{noun} {name} no longer exists"))
        .with_advice(format!("`wardroom {noun} ls` lists all {noun}s"))
        .with_command(format!("wardroom {noun} ls"))
}

fn not_granted_link(view: &ClusterView, service: &str, secret: &v1::Secret) -> Link {
    let name = &secret.name;
    // A revocation removes the grant, and the program still looks for the file under its former name.
    let former_files = view.file_records_of_secret(&secret.id).filter(|file| service_of(&file.task_name) == service);
    let grant = match former_files.max_by_key(|file| file.since_ms) {
        Some(file) if file.target != *name && !name.starts_with(CONFIG) => {
            format!("source={name},target={}", file.target)
        }
        _ => name.clone(),
    };
    let command = grant_command(&grant, service);
    let kept = copies::files_without_grant(view, &secret.id).filter(|file| service_of(&file.task_name) == service);
    let text = match copies::describe_files_without_grant(view, kept) {
        Some(used) => format!("{name} is no longer granted to {service}, but {used}"),
        None => format!("{service} was not granted {name}"),
    };
    let link = Link::failed(Step::Grant, text);
    if secret.current > 0 {
        return link.with_command(command);
    }
    let rotate = format!("wardroom secret rotate {name}");
    link.with_advice(format!("it was revoked; give it a new value: {rotate} FILE; then: {command}"))
        .with_command(rotate)
}

/// The command that grants a secret or a config to a service.
pub(super) fn grant_command(secret: &str, service: &str) -> String {
    match secret.strip_prefix(CONFIG) {
        Some(config) => format!("wardroom service update --config-add {config} {service}"),
        None => format!("wardroom service update --secret-add {secret} {service}"),
    }
}

fn grant_link(grant: &v1::Grant, service: &str, secret: &str) -> Link {
    let v1::Grant { target, uid, gid, mode, .. } = grant;
    let text = format!("{service} may read {secret} as {target}, owner {uid}:{gid}, mode {mode:04o}");
    Link::passed(Step::Grant, text).with_short_text("granted")
}

/// Checks that the version which the grant refers to exists and still has its value.
fn check_version(view: &ClusterView, secret: &v1::Secret, grant: &v1::Grant, service: &str) -> Link {
    let name = &secret.name;
    let number = grants::effective_version(secret, grant);
    let Some(version) = secret.version(number) else {
        let text = match grant.pinned {
            0 => format!("{name} has no current version"),
            _ => format!("the grant is pinned to version {number} of {name}, which does not exist"),
        };
        return with_version_fix(Link::failed(Step::Version, text), grant, secret, service, "give it a value");
    };

    let selection = if grant.pinned == 0 { "uses the current version" } else { "is pinned" };
    let last_rotation = view.rotation_of_secret(&secret.id).filter(|last| last.phase() == RotationPhase::Done);
    let recreated = last_rotation.and_then(|last| secrets::recreated_after(view, &secret.id, last.to));
    let link = if version.has_value() && (version.may_be_revoked || recreated.is_some_and(|new| new.number == number)) {
        let text = format!("v{number} was created again without wardroom, and may have an old or revoked value");
        Link::failed(Step::Version, text).with_command(format!("wardroom secret rotate --erase-old {name}"))
    } else if version.has_value() {
        // A service of a Docker Swarm names one version, whichever is current.
        let subject = match Capabilities::of(view).backend {
            Backend::Wardroom => format!("the grant {selection}"),
            Backend::DockerSwarm => "the current version".to_owned(),
        };
        let text = format!("{subject}: v{number}{}", rotation_note(view, secret));
        Link::passed(Step::Version, text).with_short_text(format!("v{number}"))
    } else {
        let state = if version.state() == VersionState::Revoked { "revoked" } else { "destroyed" };
        let text = format!("the grant {selection}, and v{number} is {state}");
        with_version_fix(Link::failed(Step::Version, text), grant, secret, service, "give it a new value")
    };
    link.since(version.state_since_ms)
}

/// Adds advice to the result for a grant that has no usable version.
///
/// If the grant pins a version, we suggest replacing it with an unpinned grant. Otherwise we suggest a rotation,
/// introduced by `rotate_advice`, such as "give it a value".
fn with_version_fix(link: Link, grant: &v1::Grant, secret: &v1::Secret, service: &str, rotate_advice: &str) -> Link {
    if grant.pinned == 0 {
        let command = format!("wardroom secret rotate {}", secret.name);
        return link.with_advice(format!("{rotate_advice}: {command} FILE")).with_command(command);
    }
    // A version's name leaves the service's other grants of the secret alone.
    let old_grant = secret.version(grant.pinned).map_or(&secret.name, |version| &version.name);
    let new_grant = crate::advice::unpinned_grant(grant);
    link.with_command(format!("wardroom service update --secret-rm {old_grant} --secret-add {new_grant} {service}"))
}

/// A clause such as `, and a rotation to v3 is in progress`. Empty if the secret is not being rotated.
fn rotation_note(view: &ClusterView, secret: &v1::Secret) -> String {
    let Some(rotation) = view.rotation_of_secret(&secret.id) else { return String::new() };
    let state = match rotation.phase() {
        RotationPhase::Rolling | RotationPhase::Verifying if rotation.paused => "is paused",
        RotationPhase::Rolling => "is in progress",
        RotationPhase::Verifying => "is being verified",
        RotationPhase::RollingBack => "is being rolled back",
        _ => return String::new(),
    };
    format!(", and a rotation to v{} {state}", rotation.to)
}

/// The service's tasks that should be running, sorted by slot and name. If `task_id` is given, only that task is
/// returned, whatever its state.
fn tasks_to_check<'a>(
    view: &'a ClusterView,
    spec: &v1::ServiceSpec,
    service_id: &str,
    task_id: Option<&str>,
) -> Vec<&'a v1::Task> {
    if let Some(task_id) = task_id {
        return match view.tasks.get(task_id) {
            Some(task) => vec![task],
            None => Vec::new(),
        };
    }
    let mut tasks: Vec<&v1::Task> = view
        .tasks_of_service(service_id)
        .filter(|task| task.desired() == TaskState::Running && !is_obsolete(view, spec, task))
        .collect();
    tasks.sort_by(|a, b| (a.slot, &a.name, &a.id).cmp(&(b.slot, &b.name, &b.id)));
    tasks
}

/// Whether the task has ended and the service no longer needs it. We cannot tell that from the desired state, because a
/// task on a lost node still has the desired state `Running`.
fn is_obsolete(view: &ClusterView, spec: &v1::ServiceSpec, task: &v1::Task) -> bool {
    if task.state() <= TaskState::Running {
        return false;
    }
    let was_replaced = view
        .tasks_of_service(&task.service_id)
        .any(|other| other.name == task.name && other.created_at_ms > task.created_at_ms);
    if was_replaced {
        return true;
    }

    // A global service no longer needs a task that was lost with its node, once that node is back or was removed. A
    // replicated service no longer needs the task once it has enough active ones.
    if spec.global {
        let is_node_down = view.nodes.get(&task.node_id).is_some_and(members::is_down);
        return task.state() == TaskState::Orphaned && !is_node_down;
    }
    let active_tasks = view
        .tasks_of_service(&task.service_id)
        .filter(|other| other.desired() == TaskState::Running && other.state() <= TaskState::Running);
    active_tasks.count() >= spec.replicas as usize
}

/// Explains why there is no task to check. `task_id` is the task that the user asked about, if any.
fn no_task_link(view: &ClusterView, spec: &v1::ServiceSpec, service_id: &str, task_id: Option<&str>) -> Link {
    let name = &spec.name;
    if let Some(task_id) = task_id {
        return Link::failed(Step::Assignment, format!("task {task_id} no longer exists"))
            .with_command(format!("wardroom service ps {name}"));
    }
    if !spec.global && spec.replicas == 0 {
        return Link::failed(Step::Assignment, format!("{name} is scaled to 0 tasks"))
            .with_command(format!("wardroom service scale {name}=1"));
    }
    if let Some(last_task) = task::last_failed(view.tasks_of_service(service_id)) {
        let outcome = task::describe_outcome(last_task);
        let text = format!("{name} has no active task; its last task, {}, {outcome}", last_task.name);
        return Link::failed(Step::Assignment, text)
            .with_command(format!("wardroom service logs {name}"))
            .since(last_task.state_since_ms);
    }
    Link::waiting(Step::Assignment, format!("{name} has no task yet"))
        .with_advice(format!("wardroom service ps {name}; check that a ready node meets its constraints"))
        .with_command(format!("wardroom service ps {name}"))
}
