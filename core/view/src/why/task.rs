//! Checks one file of one task: its assignment, its delivery, its digest, and whether the program has read it.

use wardroom_api::v1::{self, Executor, FileRecordState, NodeState, Reading, Role, TaskState};
use wardroom_api::{ClusterView, Labeled, PARKED_CONSTRAINT, ProgramHealth};

use super::{CheckedGrant, Link, Step, StepResult, TaskChain};
use crate::copies::reads;
use crate::{Capabilities, format, grants, rotations, secrets, time};

const LIST_NODES: &str = "wardroom node ls";

/// Follows the grant's file from the task's assignment to its program, and stops at the first step that does not pass.
pub(super) fn check_task(
    view: &ClusterView,
    spec: &v1::ServiceSpec,
    task: &v1::Task,
    checked: CheckedGrant<'_>,
) -> TaskChain {
    let CheckedGrant { grant, version, grant_link_index } = checked;
    let has_program_ended = matches!(task.state(), TaskState::Failed | TaskState::Complete);
    let mut links = if has_program_ended {
        ended_program_links(view, spec, task, grant)
    } else {
        vec![check_assignment(view, task, grant, version)]
    };
    if links.iter().all(|link| link.result == StepResult::Passed) {
        links.extend(check_delivery(view, spec, task, grant, version));
    }

    let hostname = if task.node_id.is_empty() { "" } else { view.hostname(&task.node_id) };
    TaskChain {
        task_id: task.id.clone(),
        task_name: task.name.clone(),
        hostname: hostname.to_owned(),
        target: grant.target.clone(),
        grant_link_index,
        links,
    }
}

/// The step results for a task whose program has ended. A task starts only once it has all its files, so the delivery
/// must have worked, and it is the last step (`Read`) that we mark as failed.
fn ended_program_links(view: &ClusterView, spec: &v1::ServiceSpec, task: &v1::Task, grant: &v1::Grant) -> Vec<Link> {
    let name = &format::with_hostnames(view, &task.name);
    let host = view.hostname(&task.node_id);
    let assignment = Link::passed(Step::Assignment, format!("{name} ran on {host}")).with_short_text(host);
    let file = if task.files.iter().any(|file| file.secret_id == grant.secret_id) {
        Link::passed(Step::File, "the task had its files while it was running").with_short_text("until it exited")
    } else {
        Link::inconclusive(Step::File, "the task ran before this grant was created").with_short_text("not granted yet")
    };
    let program = Link::failed(Step::Read, format!("{name} {}", describe_outcome(task)))
        .since(task.state_since_ms)
        .with_command(format!("wardroom service logs {}", spec.name));
    vec![assignment, file, program]
}

/// Checks that the task is on a ready node, and that the leader has assigned `version` of the grant's file to it.
fn check_assignment(view: &ClusterView, task: &v1::Task, grant: &v1::Grant, version: u32) -> Link {
    let name = &format::with_hostnames(view, &task.name);
    let has_ended = task.state() > TaskState::Running;
    if has_ended {
        return Link::failed(Step::Assignment, format!("{name} {}", describe_outcome(task)))
            .since(task.state_since_ms)
            .with_command(format!("wardroom service ps --no-trunc {}", wardroom_api::service_of(name)));
    }
    if task.node_id.is_empty() && wardroom_api::MissingFile::is_named_in(&task.message) {
        return Link::failed(Step::Assignment, format!("{name} cannot start{}", reason_suffix(task)))
            .since(task.state_since_ms)
            .with_command(format!("wardroom service ps --no-trunc {}", wardroom_api::service_of(name)));
    }
    let spec = view.services.get(&task.service_id).and_then(|service| service.spec.as_ref());
    if let Some(spec) = spec.filter(|spec| spec.constraints.iter().any(|constraint| constraint == PARKED_CONSTRAINT))
        && task.node_id.is_empty()
    {
        return Link::waiting(Step::Assignment, format!("{name} does not start, because wardroom has parked the job"))
            .with_command(format!("docker service update --constraint-rm {PARKED_CONSTRAINT} {}", spec.name));
    }
    if task.node_id.is_empty() {
        return Link::waiting(Step::Assignment, format!("{name} is waiting for a node{}", reason_suffix(task)))
            .since(task.state_since_ms)
            .with_advice(format!("{LIST_NODES}: a node must be ready and active, and meet the service's constraints"))
            .with_command(LIST_NODES);
    }
    if let Some(link) = node_problem_link(view, task) {
        return link;
    }
    check_assigned_version(view, task, grant, version).since(task.state_since_ms)
}

/// Checks that a task on a ready node was assigned the grant's file in the expected `version`.
fn check_assigned_version(view: &ClusterView, task: &v1::Task, grant: &v1::Grant, version: u32) -> Link {
    let name = &format::with_hostnames(view, &task.name);
    let host = view.hostname(&task.node_id);
    let status = format!("{name} is {} on {host}", describe_state(view, task));
    let Some(file) = task.files.iter().find(|file| grants::is_file_of(grant, file)) else {
        let text = format!("{status}, but lacks the file until an update or a rotation reaches it");
        let service = wardroom_api::service_of(name);
        return Link::waiting(Step::Assignment, text).with_command(format!("wardroom service ps {service}"));
    };
    if file.version != version {
        let text = format!("{status} with v{} instead of v{version}", file.version);
        if !Capabilities::of(view).runs_rotations && !rotations::is_secret_rotating(view, &file.secret_id) {
            return Link::failed(Step::Assignment, format!("{text}, and no rotation is running"))
                .with_command(format!("wardroom secret rotate --erase-old {}", file.secret_name));
        }
        return Link::waiting(Step::Assignment, text)
            .with_command(format!("wardroom rotation ls {}", file.secret_name));
    }
    let text = format!("{status}, with v{version}{}", previous_failure_note(view, task));
    Link::passed(Step::Assignment, text).with_short_text(host)
}

/// If the task is starting and an earlier task of the same replica failed, returns a clause such as `; the previous
/// task failed: exit code 1`. Otherwise returns an empty string.
fn previous_failure_note(view: &ClusterView, task: &v1::Task) -> String {
    // Running tasks get no note. Returning early also avoids searching the service's tasks once per running task.
    if task.state() >= TaskState::Running {
        return String::new();
    }
    let slot_tasks =
        view.tasks_of_service(&task.service_id).filter(|other| other.id != task.id && other.name == task.name);
    match last_failed(slot_tasks) {
        Some(previous_task) => format!("; the previous task {}", describe_outcome(previous_task)),
        None => String::new(),
    }
}

/// The result of the `Assignment` step if the task's node was removed, is down or is not connected. Returns `None`
/// if the node is ready.
fn node_problem_link(view: &ClusterView, task: &v1::Task) -> Option<Link> {
    let name = &format::with_hostnames(view, &task.name);
    let host = view.hostname(&task.node_id);
    let Some(node) = view.nodes.get(&task.node_id) else {
        let link = Link::failed(Step::Assignment, format!("{name} is on {host}, which is no longer a node"))
            .with_advice(format!("a new task will replace it; {LIST_NODES}"))
            .with_command(LIST_NODES);
        return Some(link);
    };

    let link = match node.state() {
        NodeState::Ready => return None,
        NodeState::Down => {
            let (goal, command) = if node.role() == Role::Manager {
                ("demote the node before you remove it", format!("wardroom node demote {}", node.id))
            } else {
                ("remove the node", format!("wardroom node rm {}", node.id))
            };
            Link::failed(Step::Assignment, format!("{name} is on {host}, which is down"))
                .with_advice(format!(
                    "start the daemon on {host}, and check {LIST_NODES}; if it is lost, {goal}: {command}"
                ))
                .with_command(LIST_NODES)
        }
        _ => Link::waiting(Step::Assignment, format!("{name} is on {host}, which is not connected"))
            .with_command(LIST_NODES),
    };
    Some(link.since(node.state_since_ms))
}

/// Checks whether the task's worker has received the file. If it has, the results of the later steps (the file's path,
/// its digest, and whether it was read) are returned too.
fn check_delivery(
    view: &ClusterView,
    spec: &v1::ServiceSpec,
    task: &v1::Task,
    grant: &v1::Grant,
    version: u32,
) -> Vec<Link> {
    let host = view.hostname(&task.node_id);
    let file_record = secrets::file_records_of_task(view, task)
        .find(|file| file.secret_id == grant.secret_id && file.version == version && file.target == grant.target);
    let Some(file_record) = file_record else {
        let link = Link::waiting(Step::Delivery, format!("v{version} not yet sent to {host}"))
            .with_advice(format!("the leader sends it once the worker is connected: {LIST_NODES}"))
            .with_command(LIST_NODES);
        return vec![link];
    };

    let mut links = vec![delivery_link(view, spec, task, file_record).since(file_record.since_ms)];
    if file_record.state() != FileRecordState::Present {
        return links;
    }
    // The task of a sync service has no program. It passes the value on to Docker's store.
    if spec.executor() == Executor::Swarm && file_record.verified {
        links.push(super::swarm::check_docker_store(view, task, file_record));
        return links;
    }
    links.push(file_link(view, spec, task, grant).since(file_record.since_ms));
    links.push(check_digest(task, file_record, host).since(file_record.since_ms));
    if file_record.verified {
        links.push(check_read(view, task, spec, file_record));
    }
    links
}

/// The result of the delivery step, according to the state of the file record.
fn delivery_link(view: &ClusterView, spec: &v1::ServiceSpec, task: &v1::Task, file_record: &v1::FileRecord) -> Link {
    let host = view.hostname(&task.node_id);
    let v1::FileRecord { version, target, message, .. } = file_record;
    match file_record.state() {
        FileRecordState::Present => Link::passed(Step::Delivery, format!("{host} has v{version}")),
        FileRecordState::Failed if spec.executor() == Executor::Swarm => {
            let command = format!("wardroom service update --force {}", spec.name);
            Link::failed(Step::Delivery, format!("the Docker Swarm did not get v{version}: {message}"))
                .with_advice(format!("fix the cause, then try again: {command}"))
                .with_command(command)
        }
        FileRecordState::Failed if template_uses_removed_file(view, task, target) => {
            Link::failed(Step::Delivery, format!("{host} has erased the file: {message}"))
                .with_advice(
                    "no new task starts until the missing secret has a value and is granted; the file is then \
                     rewritten",
                )
                .with_command(format!("wardroom service inspect --pretty {}", spec.name))
        }
        FileRecordState::Failed => Link::failed(Step::Delivery, format!("{host} could not write the file: {message}"))
            .with_advice(format!("fix the cause on {host}; the worker retries with the next task")),
        FileRecordState::Erased => {
            let text = format!("{host} has erased v{version}{}", message_suffix(file_record));
            Link::failed(Step::Delivery, text).with_advice(
                "the lease has expired or the task has stopped; the secret is delivered again when a task \
                 starts on a connected worker",
            )
        }
        FileRecordState::Pending | FileRecordState::Unspecified => {
            Link::waiting(Step::Delivery, format!("v{version} is assigned to {host}, which has not confirmed it yet"))
                .with_command(format!("wardroom node inspect {} --pretty", task.node_id))
        }
    }
}

/// Whether the task's template file `target` had a value inserted from a secret file that the task no longer has.
fn template_uses_removed_file(view: &ClusterView, task: &v1::Task, target: &str) -> bool {
    secrets::insertions_of_task(view, task)
        .filter_map(v1::FileRecord::insertion)
        .filter(|insertion| insertion.template == target)
        .any(|insertion| task.files.iter().all(|file| file.target != insertion.input))
}

/// Builds the passed result of `Step::File`, which says where a delivered secret file is: its path as the program sees
/// it, its path on the host, or both.
fn file_link(view: &ClusterView, spec: &v1::ServiceSpec, task: &v1::Task, grant: &v1::Grant) -> Link {
    let program_path = secrets::program_path(grant);
    if spec.executor() == Executor::Container {
        return Link::passed(Step::File, format!("{program_path} in the container"));
    }
    let host_directory = secrets::service_directory(view, task).unwrap_or_else(|| task.secrets_dir.clone());
    if host_directory.is_empty() {
        return Link::passed(Step::File, program_path);
    }

    let relative_path = grant.target.strip_prefix("/run/secrets/").unwrap_or(&grant.target).trim_start_matches('/');
    let host_path = format!("{host_directory}/{relative_path}");
    if spec.executor() == Executor::Files {
        return Link::passed(Step::File, host_path);
    }
    let in_process = format!("{program_path} in the process");
    let link = Link::passed(Step::File, format!("{in_process}, {host_path} on the host"));
    Link { text_without_host_path: Some(in_process), ..link }
}

/// Checks that the content of a delivered file matches the stored value.
fn check_digest(task: &v1::Task, file_record: &v1::FileRecord, host: &str) -> Link {
    if file_record.verified {
        return Link::passed(Step::Digest, "the file matches the stored value").with_short_text("verified");
    }
    if file_record.assumed {
        let text = "a Docker Swarm does not send receipts; the container is running, so it has the file";
        return Link::inconclusive(Step::Digest, text).with_short_text("present");
    }
    let text = format!("the file on {host} does not match the stored value{}", message_suffix(file_record));
    let command = format!("wardroom node update --availability drain {}", task.node_id);
    Link::failed(Step::Digest, text)
        .with_advice(format!("do not trust {host}: drain it ({command}) and investigate"))
        .with_command(command)
}

/// Checks whether the program has read the file, which the delivery alone does not show.
fn check_read(view: &ClusterView, task: &v1::Task, spec: &v1::ServiceSpec, file_record: &v1::FileRecord) -> Link {
    let version = file_record.version;
    let reader = if spec.executor() == Executor::Files { "a program on the host" } else { "its program" };
    if spec.executor() == Executor::Files && !format::is_health_ok(&task.health) {
        return Link::failed(Step::Read, task.health.clone())
            .with_command(format!("wardroom service ps --no-trunc {}", spec.name));
    }
    let left_behind = Vec::from_iter(reads::units_left_behind(view, spec, file_record)).join(", ");
    if !left_behind.is_empty() {
        let text = format!("{left_behind} may still use an earlier value, until you restart it");
        let link =
            Link::inconclusive(Step::Read, text).with_command(reads::reread_command(spec, &file_record.secret_name));
        return Link { uses_earlier_version: true, ..link };
    }
    match file_record.reading() {
        Reading::Read => return read_link(format!("{reader} has read v{version}"), file_record.read_at_ms),
        Reading::Unknown => {
            let text = format!("it is unknown whether {reader} has read v{version}");
            return Link::inconclusive(Step::Read, text).with_short_text("unknown");
        }
        Reading::Watched => {}
    }

    // The program has not read the file itself, but it may have read the value inside a template.
    if let Some(insertion) = find_read_insertion(view, task, file_record) {
        let text = format!("{reader} has read v{version} in the template {}", insertion.file_target());
        return read_link(text, insertion.read_at_ms);
    }

    let text = format!("{reader} has not read v{version}");
    match reads::version_in_use(view, task, &file_record.target) {
        Some(earlier) if earlier.secret_id == file_record.secret_id => {
            let command = reads::reread_command(spec, &file_record.secret_name);
            let mut advice = format!("restart the program to load v{version}: {command}");
            if reads::has_ignored_signal(view, earlier) {
                advice = format!("{}; then {advice}", reads::CHECK_BEFORE_RESTART);
            }
            let link = Link::inconclusive(Step::Read, format!("{text} and still uses v{}", earlier.version))
                .with_advice(advice)
                .with_command(command);
            Link { uses_earlier_version: true, ..link }
        }
        _ => Link::inconclusive(Step::Read, text).with_short_text("not read yet"),
    }
}

/// The successful result of the `Read` step, for a value that the program read at `read_at_ms`.
fn read_link(text: String, read_at_ms: i64) -> Link {
    Link::passed(Step::Read, text).with_short_text(format!("read {}", time::clock(read_at_ms))).since(read_at_ms)
}

/// If the secret value in `file` was also inserted into a template file, and the task's program has read it there,
/// returns the record of that insertion.
fn find_read_insertion<'a>(
    view: &'a ClusterView,
    task: &v1::Task,
    file: &v1::FileRecord,
) -> Option<&'a v1::FileRecord> {
    reads::values_in_use(view, task).into_iter().find(|used| {
        let is_from_file = used.insertion().is_some_and(|insertion| insertion.input == file.target);
        is_from_file && used.secret_id == file.secret_id && used.version == file.version
    })
}

/// The worker's message about the file in parentheses, with a leading space. Empty if there is no message.
fn message_suffix(file_record: &v1::FileRecord) -> String {
    if file_record.message.is_empty() { String::new() } else { format!(" ({})", file_record.message) }
}

/// Describes the task's state and its health, such as `running` or `running (healthy)`.
fn describe_state(view: &ClusterView, task: &v1::Task) -> String {
    let state = task.state().label();
    let run = view.services.get(&task.service_id).and_then(|service| service.spec.as_ref()?.run.as_ref());
    // Without a health check, a host program is only known to run.
    let is_unchecked = run.is_some_and(|run| run.executor() == Executor::Files && run.health.is_none());
    match task.health.as_str() {
        "" => state.to_owned(),
        health if is_unchecked && ProgramHealth::parse(health) == ProgramHealth::Running => state.to_owned(),
        health => format!("{state} ({health})"),
    }
}

/// The task's error or message after a colon, such as `: no suitable node`. Empty if it has neither.
fn reason_suffix(task: &v1::Task) -> String {
    let reason = if task.error.is_empty() { &task.message } else { &task.error };
    if reason.is_empty() { String::new() } else { format!(": {reason}") }
}

/// Describes how a task ended, such as `failed: exit code 1`.
pub(super) fn describe_outcome(task: &v1::Task) -> String {
    let outcome = match task.state() {
        TaskState::Complete => "has exited",
        TaskState::Failed => "failed",
        TaskState::Rejected => "was rejected",
        TaskState::Orphaned => "was orphaned",
        _ => "was stopped",
    };
    format!("{outcome}{}", reason_suffix(task))
}

/// The task among `tasks` that failed or was rejected most recently.
pub(super) fn last_failed<'a>(tasks: impl Iterator<Item = &'a v1::Task>) -> Option<&'a v1::Task> {
    tasks
        .filter(|task| matches!(task.state(), TaskState::Failed | TaskState::Rejected))
        .max_by_key(|task| task.state_since_ms)
}
