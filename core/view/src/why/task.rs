//! Checks one task: its node, assignment, files, digests and reads.

use wardroom_api::v1::{self, Executor, FileRecordState, NodeState, Reading, TaskState};
use wardroom_api::{ClusterView, Word};

use super::{Link, Step, StepResult, TaskChain};
use crate::{reads, secrets, time};

const NODES: &str = "wardroom node ls";

pub(super) fn chain(
    view: &ClusterView,
    spec: &v1::ServiceSpec,
    task: &v1::Task,
    (at, grant): (usize, &v1::Grant),
    version: u32,
) -> TaskChain {
    let has_program_ended = matches!(task.state(), TaskState::Failed | TaskState::Complete);
    let mut links =
        if has_program_ended { ended(view, spec, task, grant) } else { vec![assignment(view, task, grant, version)] };
    if links.iter().all(|link| link.holds == StepResult::Yes) {
        links.extend(held(view, spec, task, grant, version));
    }
    let node = if task.node_id.is_empty() { "" } else { view.hostname(&task.node_id) };
    TaskChain {
        task_id: task.id.clone(),
        task: task.name.clone(),
        node: node.to_owned(),
        target: grant.target.clone(),
        grant: at,
        links,
    }
}

/// The chain of a task whose program has run. A task starts only with its files, so the program is where it breaks.
fn ended(view: &ClusterView, spec: &v1::ServiceSpec, task: &v1::Task, grant: &v1::Grant) -> Vec<Link> {
    let name = &task.name;
    let host = view.hostname(&task.node_id);
    let program = Link::new(Step::Read, StepResult::No, format!("{name} {}", ending(task)))
        .since(task.state_since_ms)
        .command(format!("wardroom service logs {}", spec.name));
    let file = if task.files.iter().any(|file| file.secret_id == grant.secret_id) {
        Link::new(Step::File, StepResult::Yes, "the task had its files while it was running".to_owned())
            .short("until it exited")
    } else {
        Link::new(Step::File, StepResult::Open, "the task ran before this grant was created".to_owned())
            .short("not granted yet")
    };
    vec![
        Link::new(Step::Assignment, StepResult::Yes, format!("{name} ran on {host}")).short(host),
        file,
        Link { has_ended: true, ..program },
    ]
}

fn assignment(view: &ClusterView, task: &v1::Task, grant: &v1::Grant, version: u32) -> Link {
    let name = &task.name;
    let link = |holds, text: String| Link::new(Step::Assignment, holds, text).since(task.state_since_ms);
    if task.state() > TaskState::Running {
        return link(StepResult::No, format!("{name} {}", ending(task)))
            .command(format!("wardroom service ps --no-trunc {}", wardroom_api::service_of(name)));
    }
    if task.node_id.is_empty() {
        return link(StepResult::NotYet, format!("{name} is waiting for a node{}", because(task)))
            .next(format!("{NODES}: a node must be ready and active, and meet the service's constraints"))
            .command(NODES);
    }
    if let Some(trouble) = problem_of_node(view, task) {
        return trouble;
    }
    let place = format!("{name} is {} on {}", state(task), view.hostname(&task.node_id));
    let given = task.files.iter().find(|file| file.secret_id == grant.secret_id && file.target == grant.target);
    let Some(given) = given else {
        let text = format!("{place}, but was created before the grant, so a new task will replace it");
        return link(StepResult::NotYet, text).command(format!("wardroom service ps {name}"));
    };
    if given.version != version {
        let text = format!("{place} with v{} instead of v{version}", given.version);
        return link(StepResult::NotYet, text).command(format!("wardroom rotation ls {}", given.secret_name));
    }
    // The search goes through all tasks of the service.
    let before =
        if task.state() < TaskState::Running { last_failure(view, &task.service_id, Some(task)) } else { None };
    let after = match before {
        Some(before) => format!("; the previous task {}", ending(before)),
        None => String::new(),
    };
    link(StepResult::Yes, format!("{place}, with v{version}{after}")).short(view.hostname(&task.node_id))
}

/// Reports a node that does not respond, on which the file may or may not exist.
fn problem_of_node(view: &ClusterView, task: &v1::Task) -> Option<Link> {
    let host = view.hostname(&task.node_id);
    let link = |text: String| Link::new(Step::Assignment, StepResult::No, text);
    let Some(node) = view.nodes.get(&task.node_id) else {
        return Some(
            link(format!("{} is on {host}, which is no longer a node", task.name))
                .next(format!("a new task will replace it; {NODES}"))
                .command(NODES),
        );
    };
    match node.state() {
        NodeState::Ready => None,
        NodeState::Down => {
            let remove = format!("wardroom node rm {}", node.id);
            let down = link(format!("{} is on {host}, which is down", task.name)).since(node.state_since_ms);
            Some(down.next(format!("start the daemon on {host}, or remove the node: {remove}")).command(remove))
        }
        _ => Some(
            Link::new(
                Step::Assignment,
                StepResult::NotYet,
                format!("{} is on {host}, which has not connected yet", task.name),
            )
            .command(NODES)
            .since(node.state_since_ms),
        ),
    }
}

/// Checks the worker's reports: whether it has the version, the file exists, and its bytes are correct.
fn held(view: &ClusterView, spec: &v1::ServiceSpec, task: &v1::Task, grant: &v1::Grant, version: u32) -> Vec<Link> {
    let host = view.hostname(&task.node_id);
    let file_record = secrets::file_records_of(view, task).find(|file_record| {
        file_record.secret_id == grant.secret_id && file_record.version == version && file_record.target == grant.target
    });
    let Some(file_record) = file_record else {
        return vec![
            Link::new(Step::Delivery, StepResult::NotYet, format!("v{version} not yet sent to {host}"))
                .next(format!("the leader sends it once the worker is connected: {NODES}"))
                .command(NODES),
        ];
    };
    let since = file_record.since_ms;
    let delivery = |holds, text: String| Link::new(Step::Delivery, holds, text).since(since);
    match file_record.state() {
        FileRecordState::Present if spec.executor() == Executor::Swarm && file_record.verified => {
            vec![
                delivery(StepResult::Yes, format!("{host} has v{version}")),
                super::swarm::stored(view, task, file_record),
            ]
        }
        FileRecordState::Failed if spec.executor() == Executor::Swarm => {
            let text = format!("the Docker Swarm did not get v{version}: {}", file_record.message);
            let retry = format!("wardroom service update --force {}", spec.name);
            vec![delivery(StepResult::No, text).next(format!("fix the cause, then try again: {retry}")).command(retry)]
        }
        FileRecordState::Present => {
            let delivered = delivery(StepResult::Yes, format!("{host} has v{version}"));
            let mut links =
                vec![delivered, file(view, spec, task, grant).since(since), digest(task, file_record, host)];
            if file_record.verified {
                links.push(read(view, task, spec, file_record));
            }
            links
        }
        FileRecordState::Failed if has_lost_input(view, task, &grant.target) => {
            let command = format!("wardroom service inspect --pretty {}", spec.name);
            vec![
                delivery(StepResult::No, format!("{host} has erased the file: {}", file_record.message))
                    .next(
                        "no new task starts until the missing secret has a value and is granted; the file is then \
                        rewritten",
                    )
                    .command(command),
            ]
        }
        FileRecordState::Failed => {
            let text = format!("{host} could not write the file: {}", file_record.message);
            vec![
                delivery(StepResult::No, text)
                    .next(format!("fix the cause on {host}; the worker retries with the next task")),
            ]
        }
        FileRecordState::Erased => {
            let text = format!("{host} has erased v{version}{}", remark(file_record));
            vec![delivery(StepResult::No, text).next(
                "the lease has expired or the task has stopped; the secret is delivered again when a task \
                 starts on a connected worker",
            )]
        }
        FileRecordState::Pending | FileRecordState::Unspecified => vec![
            delivery(StepResult::NotYet, format!("v{version} was sent to {host}, which has not confirmed it yet"))
                .command(format!("wardroom node inspect {} --pretty", task.node_id)),
        ],
    }
}

/// Whether the template at the target has inserted a value that the task no longer has.
fn has_lost_input(view: &ClusterView, task: &v1::Task, target: &str) -> bool {
    let mut insertions = secrets::insertions_of(view, task).filter_map(v1::FileRecord::insertion);
    insertions.any(|it| it.template == target && task.files.iter().all(|file| file.target != it.input))
}

fn file(view: &ClusterView, spec: &v1::ServiceSpec, task: &v1::Task, grant: &v1::Grant) -> Link {
    let inside =
        if grant.target.starts_with('/') { grant.target.clone() } else { format!("/run/secrets/{}", grant.target) };
    let folder = secrets::service_path(view, task).unwrap_or_else(|| task.secrets_dir.clone());
    let target = grant.target.strip_prefix("/run/secrets/").unwrap_or(&grant.target).trim_start_matches('/');
    let on_host = if folder.is_empty() { String::new() } else { format!("{folder}/{target}") };
    let place = match (spec.executor(), on_host.is_empty()) {
        (Executor::Container, _) => format!("{inside} in the container"),
        (_, true) => inside,
        (Executor::Files, false) => on_host,
        (_, false) => format!("{inside} in the process, {on_host} on the host"),
    };
    Link::yes(Step::File, place)
}

fn digest(task: &v1::Task, file_record: &v1::FileRecord, host: &str) -> Link {
    let since = file_record.since_ms;
    if file_record.verified {
        return Link::yes(Step::Digest, "the file matches the stored value").short("verified").since(since);
    }
    if file_record.told {
        let text = "a Docker Swarm does not send receipts; the container is running, so it has the file";
        return Link::new(Step::Digest, StepResult::Open, text).short("present").since(since);
    }
    let text = format!("the file on {host} does not match the stored value{}", remark(file_record));
    let drain = format!("wardroom node update --availability drain {}", task.node_id);
    Link::new(Step::Digest, StepResult::No, text)
        .next(format!("do not trust {host}: drain it ({drain}) and investigate"))
        .command(drain)
        .since(since)
}

/// Checks whether the program has read the file, which delivery alone does not show.
fn read(view: &ClusterView, task: &v1::Task, spec: &v1::ServiceSpec, file_record: &v1::FileRecord) -> Link {
    let version = file_record.version;
    let reader = match spec.executor() {
        Executor::Files => "a program on the host",
        _ => "its program",
    };
    let open = |text: String| Link::new(Step::Read, StepResult::Open, text);
    match file_record.reading() {
        Reading::Read => {
            let short = format!("read {}", time::clock(file_record.read_at_ms));
            Link::yes(Step::Read, format!("{reader} has read v{version}")).short(short).since(file_record.read_at_ms)
        }
        Reading::Watched => {
            let is_copy = |read: &&v1::FileRecord| {
                let is_inserted = read.insertion().is_some_and(|insertion| insertion.input == file_record.target);
                is_inserted && read.secret_id == file_record.secret_id && read.version == version
            };
            if let Some(read) = reads::used(view, task).into_iter().find(is_copy) {
                let text = format!("{reader} has read v{version} in the template {}", read.file_target());
                let short = format!("read {}", time::clock(read.read_at_ms));
                return Link::yes(Step::Read, text).short(short).since(read.read_at_ms);
            }
            let text = format!("{reader} has not read v{version}");
            let last = reads::version_in_use(view, task, &file_record.target);
            match last.filter(|last| last.secret_id == file_record.secret_id) {
                Some(last) => {
                    let command = reads::renewal(spec, &file_record.secret_name);
                    let next = format!("restart the program to load v{version}: {command}");
                    open(format!("{text} and still uses v{}", last.version)).next(next).command(command)
                }
                None => open(text).short("not read yet"),
            }
        }
        Reading::Unknown => open(format!("it is unknown whether {reader} has read v{version}")).short("unknown"),
    }
}

fn remark(file_record: &v1::FileRecord) -> String {
    if file_record.message.is_empty() { String::new() } else { format!(" ({})", file_record.message) }
}

/// `running`
fn state(task: &v1::Task) -> String {
    let word = task.state().word();
    match task.health.as_str() {
        "" => word.to_owned(),
        health => format!("{word} ({health})"),
    }
}

/// `: no suitable node`
fn because(task: &v1::Task) -> String {
    let said = if task.error.is_empty() { &task.message } else { &task.error };
    if said.is_empty() { String::new() } else { format!(": {said}") }
}

/// `failed: exit 1`
pub(super) fn ending(task: &v1::Task) -> String {
    let word = match task.state() {
        TaskState::Complete => "has exited",
        TaskState::Failed => "failed",
        TaskState::Rejected => "was rejected",
        TaskState::Orphaned => "was orphaned",
        _ => "was stopped",
    };
    format!("{word}{}", because(task))
}

/// The newest failed task of the service, or of the slot of `at`.
pub(super) fn last_failure<'a>(view: &'a ClusterView, service_id: &str, at: Option<&v1::Task>) -> Option<&'a v1::Task> {
    let same_place = |task: &&v1::Task| at.is_none_or(|at| task.id != at.id && task.name == at.name);
    view.tasks_of_service(service_id)
        .filter(|task| matches!(task.state(), TaskState::Failed | TaskState::Rejected))
        .filter(same_place)
        .max_by_key(|task| task.state_since_ms)
}
