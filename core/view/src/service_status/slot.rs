//! Determines the state of one slot of a service, or of one node of a global service. The state follows from the
//! current task, or from how the last one ended and the restart policy. Tasks of an earlier spec do not count.

use std::collections::BTreeMap;

use wardroom_api::patterns::glob;
use wardroom_api::v1::{
    Availability, Executor, FileRecordState, NodeState, RestartCondition, SecretFile, Service, ServiceSpec, Task,
    TaskState, UpdateState, UpdateStatus,
};
use wardroom_api::{ClusterView, Word, v1};

use crate::service_status::{Failure, Phase, Wait};
use crate::{format, members, rotations, secrets};

/// The time limit of a step without another limit, such as a worker that accepts a task.
pub(super) const STEP_MS: u64 = 10_000;
/// How long a worker may prepare a container, because it may have to pull a large image first.
const PULL_MS: u64 = 600_000;
/// How long an engine may take to create and start a container, which is slow while many start at once.
const CONTAINER_START_MS: u64 = 120_000;
/// How long a task may have no node, because a node may just be joining or reconnecting.
pub(super) const PLACING_MS: u64 = 5_000;
/// The services of a stack start in any order. A program that ends this soon after a change may only lack another
/// service, so its next start is awaited.
const START_ORDER_MS: u64 = 15_000;

pub(super) enum SlotState {
    Well,
    Done,
    /// The task does not exist yet, or will be replaced by one with the new spec.
    ToCome,
    Waiting(Wait),
    Failed(Failure),
}

/// The kind of advice for a failure.
pub(super) enum Fix {
    Logs,
    Tries,
    Nodes,
    Return,
    EndForGood,
    Holders(String),
    Correct,
}

/// A service, and all data that determines its status.
pub(super) struct ServiceContext<'a> {
    pub(super) view: &'a ClusterView,
    pub(super) service: &'a Service,
    pub(super) spec: &'a ServiceSpec,
    pub(super) tasks: &'a [&'a Task],
    pub(super) now_ms: i64,
    /// When the service or one of its tasks last changed.
    pub(super) moved_ms: i64,
}

pub(super) fn later(from_ms: i64, span_ms: u64) -> i64 {
    from_ms.saturating_add(i64::try_from(span_ms).unwrap_or(i64::MAX))
}

/// Whether the task has failed. A task that ended because its worker restarted counts, too.
pub(super) fn has_failed(task: &Task) -> bool {
    let was_cut_off = task.state() == TaskState::Shutdown && !task.error.is_empty();
    was_cut_off || matches!(task.state(), TaskState::Failed | TaskState::Rejected)
}

/// Whether the task ended by itself, not by a request or because its node was lost.
fn ended_by_itself(task: &Task) -> bool {
    has_failed(task) || task.state() == TaskState::Complete
}

/// Why a task is not ready yet.
struct Delay {
    what: String,
    /// The time from which the delay counts as a failure.
    until_ms: i64,
    fix: Fix,
}

/// Orders the tasks of a slot. The newest one counts.
fn age(task: &Task) -> (u64, i64, &str) {
    (task.generation, task.created_at_ms, &task.id)
}

impl ServiceContext<'_> {
    /// Whether the task's slot no longer exists after a scale-down.
    pub(super) fn is_surplus(&self, task: &Task) -> bool {
        !self.spec.global && (task.slot == 0 || task.slot > self.spec.replicas)
    }

    /// The state of every slot of the service.
    pub(super) fn stands(&self) -> Vec<SlotState> {
        let mut places: BTreeMap<(u32, &str), Vec<&Task>> = BTreeMap::new();
        if self.spec.global {
            let takers = possible_nodes(self.view, self.spec);
            places.extend(takers.map(|node| ((0, node.id.as_str()), Vec::new())));
        }
        for &task in self.tasks {
            let node = if self.spec.global { task.node_id.as_str() } else { "" };
            // A node that accepts no new tasks may keep its current one.
            let is_kept = format::is_active(task) && !members::is_unreachable(self.view, task);
            if !self.is_surplus(task) && (!self.spec.global || is_kept || places.contains_key(&(0, node))) {
                places.entry((task.slot, node)).or_default().push(task);
            }
        }
        let mut stands: Vec<SlotState> = places.values().map(|tasks| self.stand(tasks)).collect();
        if !self.spec.global {
            let replicas = usize::try_from(self.spec.replicas).unwrap_or(usize::MAX);
            stands.resize_with(replicas.max(stands.len()), || SlotState::ToCome);
        }
        stands
    }

    fn stand(&self, place: &[&Task]) -> SlotState {
        let active = place.iter().copied().filter(|task| format::is_active(task));
        if let Some(task) = active.max_by_key(|task| age(task)) {
            return if self.is_current(task) { self.live(task, place) } else { SlotState::ToCome };
        }
        let last = place.iter().copied().max_by_key(|task| age(task));
        // A rotation stops a task without changing its service, so nothing says since when the slot has been waiting.
        if let Some(old) = last.filter(|task| self.is_current(task) && self.is_stopping(&[task])) {
            let what = format!("{}: stopping the old task", self.name(old));
            return SlotState::Waiting(Wait { phase: Phase::Starting, what, until_ms: i64::MAX, failed_before: None });
        }
        let is_over =
            |task: &&Task| self.is_current(task) && ended_by_itself(task) && task.desired() <= TaskState::Running;
        match last.filter(is_over) {
            Some(task) => self.ended(task, place),
            None => SlotState::ToCome,
        }
    }

    /// Whether the task has the current spec. A paused update leaves some tasks with the earlier one, which counts as
    /// current then.
    fn is_current(&self, task: &Task) -> bool {
        let status = self.service.update_status.as_ref().map(UpdateStatus::state);
        task.generation == self.service.generation
            || matches!(status, Some(UpdateState::Paused | UpdateState::RollbackPaused))
    }

    fn live(&self, task: &Task, place: &[&Task]) -> SlotState {
        let problem = format::task_problem(task).map(str::to_owned);
        let since_ms = task.state_since_ms;
        let Delay { what, until_ms, fix } = match task.state() {
            _ if task.node_id.is_empty() => {
                let from_ms = task.created_at_ms.max(self.service.updated_at_ms);
                let why = problem.unwrap_or_else(|| "not assigned to a node yet".to_owned());
                Delay { what: why, until_ms: later(from_ms, PLACING_MS), fix: Fix::Nodes }
            }
            _ if members::is_unreachable(self.view, task) => {
                let node = self.view.nodes.get(&task.node_id);
                let down_since_ms = node.map_or(since_ms, |node| node.state_since_ms);
                let what =
                    format!("{} is down; the task may still be running there", self.view.hostname(&task.node_id));
                Delay { what, until_ms: later(down_since_ms, PLACING_MS), fix: Fix::Return }
            }
            TaskState::Running => match self.running_problem(task) {
                Some(delay) => delay,
                None => return self.watched(task, place),
            },
            TaskState::Starting if !task.health.is_empty() => {
                let health = self.spec.run.as_ref().and_then(|run| run.health.clone()).unwrap_or_default();
                let longest_ms = health.longest_start_ms().saturating_add(STEP_MS);
                let why = problem.unwrap_or_else(|| "waiting for its health check".to_owned());
                Delay { what: why, until_ms: later(since_ms, longest_ms), fix: Fix::Logs }
            }
            // The old program may take any time, up to its stop grace period and longer. Docker's client waits for it,
            // too.
            _ if self.is_stopping(place) => {
                Delay { what: "stopping the old task".to_owned(), until_ms: i64::MAX, fix: Fix::Tries }
            }
            state => {
                let what = format!("{} on {}", state.word(), self.view.hostname(&task.node_id));
                let limit_ms = match (self.spec.executor(), state) {
                    (Executor::Container, TaskState::Preparing) => PULL_MS,
                    (Executor::Container, TaskState::Starting) => CONTAINER_START_MS,
                    _ => STEP_MS,
                };
                Delay { what, until_ms: later(since_ms, limit_ms), fix: Fix::Tries }
            }
        };
        let what = format!("{}: {what}", self.name(task));
        if self.now_ms < until_ms {
            let failed_before = self.failed_before(task, place);
            return SlotState::Waiting(Wait {
                phase: match (task.state(), &failed_before) {
                    // The task gets another file, or may become healthy again.
                    (TaskState::Running, _) if members::is_running(self.view, task) => Phase::Running,
                    (_, None) => Phase::Starting,
                    (_, Some(_)) => Phase::Restarting,
                },
                what,
                until_ms,
                failed_before,
            });
        }
        SlotState::Failed(match fix {
            Fix::Tries => self.late(what),
            fix => self.failure(what, fix),
        })
    }

    /// Whether an earlier task of the slot still has to end, on a node that answers.
    fn is_stopping(&self, place: &[&Task]) -> bool {
        let is_here = |task: &Task| self.view.nodes.get(&task.node_id).is_some_and(|node| !members::is_down(node));
        place.iter().any(|old| old.desired() > TaskState::Running && old.state() <= TaskState::Running && is_here(old))
    }

    /// The problem of a running task, and how long it may last.
    fn running_problem(&self, task: &Task) -> Option<Delay> {
        let is_sync = self.spec.executor() == Executor::Swarm;
        // A container of a Docker Swarm also has the files that are revoked.
        let is_delivered =
            |file| secrets::file_record(self.view, task, file).is_some_and(|it| it.told || secrets::is_proof(it));
        // The error of a task that syncs a Docker Swarm has the reasons for all files that were refused.
        let has_own_reason = is_sync && !task.error.is_empty();
        if let Some(file) = task.files.iter().find(|file| !is_delivered(file) && !has_own_reason) {
            let file_record = secrets::file_record(self.view, task, file);
            // A command reads the tasks before their files, so it may not know yet that this task is being stopped.
            let dated = file_record.filter(|file_record| {
                !(file_record.erasure_pending && file_record.state() == FileRecordState::Present)
            });
            let since_ms = dated.map_or(self.now_ms, |file_record| file_record.since_ms);
            let refused = file_record.filter(|file_record| file_record.state() == FileRecordState::Failed);
            let why = refused.map_or_else(String::new, |file_record| format!(": {}", file_record.message));
            let what = format!("{} v{} is not delivered{why}", file.secret_name, file.version);
            let until_ms = later(since_ms.max(task.state_since_ms), STEP_MS);
            return Some(Delay { what, until_ms, fix: Fix::Holders(file.secret_name.clone()) });
        }
        // The worker limits the time of a hook, and reports its end.
        if task.is_reloading() {
            return Some(Delay {
                what: "its programs are being reloaded".to_owned(),
                until_ms: i64::MAX,
                fix: Fix::Tries,
            });
        }
        // A rotation may wait for a Docker Swarm for days, and says so itself.
        let is_rotated =
            |file: &SecretFile| self.view.rotation_of_secret(&file.secret_id).is_some_and(rotations::is_running);
        if task.is_syncing() && task.error.is_empty() && !task.files.iter().any(is_rotated) {
            return Some(Delay { what: task.message.clone(), until_ms: i64::MAX, fix: Fix::Tries });
        }
        // The files are there, but the programs of the host or the Docker Swarm could not be told.
        if matches!(self.spec.executor(), Executor::Files | Executor::Swarm) && !task.error.is_empty() {
            // An update may be about to correct that.
            let since_ms = task.state_since_ms.max(self.service.updated_at_ms);
            let until_ms = later(since_ms, self.spec.update_or_default().monitor_ms);
            return Some(Delay { what: task.error.clone(), until_ms, fix: Fix::Correct });
        }
        // The worker replaces the task after enough failed health checks.
        let problem = format::task_problem(task).filter(|_| !format::is_well(&task.health))?;
        Some(Delay { what: problem.to_owned(), until_ms: later(task.state_since_ms, STEP_MS), fix: Fix::Logs })
    }

    /// The task is healthy. It is monitored for some time after its start and after a new file, because both can cause
    /// a failure.
    fn watched(&self, task: &Task, place: &[&Task]) -> SlotState {
        let file_records = task.files.iter().filter_map(|file| secrets::file_record(self.view, task, file));
        let changed_ms = file_records.map(|file_record| file_record.since_ms).max().unwrap_or(0);
        let until_ms = later(changed_ms.max(task.state_since_ms), self.spec.update_or_default().monitor_ms);
        if self.spec.is_job() {
            return SlotState::Waiting(Wait {
                phase: Phase::Running,
                what: "the job is running".to_owned(),
                until_ms: i64::MAX,
                failed_before: self.failed_before(task, place),
            });
        }
        if self.now_ms >= until_ms {
            return SlotState::Well;
        }
        SlotState::Waiting(Wait {
            phase: Phase::Running,
            what: "every task is running and being monitored".to_owned(),
            until_ms,
            failed_before: self.failed_before(task, place),
        })
    }

    fn failed_before(&self, task: &Task, place: &[&Task]) -> Option<Failure> {
        let earlier =
            place.iter().copied().filter(|other| other.generation == task.generation && age(other) < age(task));
        let last = earlier.max_by_key(|other| age(other)).filter(|last| has_failed(last))?;
        Some(self.failure(self.describe_end(last), Fix::Logs))
    }

    /// The last task ended by itself. The restart policy decides whether that is a failure.
    fn ended(&self, last: &Task, place: &[&Task]) -> SlotState {
        let policy = self.spec.restart_or_default();
        let failed = has_failed(last);
        let starts_again = !self.spec.one_off
            && match policy.condition() {
                RestartCondition::None => false,
                RestartCondition::OnFailure => failed,
                RestartCondition::Any | RestartCondition::Unspecified => true,
            };
        if !failed && !starts_again {
            return SlotState::Done;
        }
        if !failed {
            let what = format!("{}: the program exits with code 0 and is restarted in a loop", self.name(last));
            return SlotState::Failed(self.failure(what, Fix::EndForGood));
        }
        let end = self.describe_end(last);
        // A rejected task never ran, so it has no logs.
        let fix = || match last.state() {
            TaskState::Rejected => Fix::Tries,
            _ => Fix::Logs,
        };
        let ends = place.iter().filter(|task| task.generation == last.generation && ended_by_itself(task));
        let has_used_up = policy.max_attempts > 0 && ends.count() as u64 > policy.max_attempts;
        if !starts_again || has_used_up {
            return SlotState::Failed(self.failure(format!("{end}; it will not be restarted"), fix()));
        }
        let failure = self.failure(end, fix());
        let again_ms = later(last.state_since_ms, policy.delay_ms);
        let until_ms = later(again_ms, STEP_MS);
        let may_miss_others = last.exit_code != 0 && again_ms < later(self.service.updated_at_ms, START_ORDER_MS);
        if !may_miss_others || self.now_ms >= until_ms {
            return SlotState::Failed(failure);
        }
        SlotState::Waiting(Wait {
            phase: Phase::Restarting,
            what: format!("{}; it is being restarted", failure.reason),
            until_ms,
            failed_before: Some(failure),
        })
    }

    /// The task's name, with a hostname instead of a node id.
    fn name(&self, task: &Task) -> String {
        format::with_hostnames(self.view, &task.name)
    }

    /// `web.1: exit code 3`
    pub(super) fn describe_end(&self, task: &Task) -> String {
        let why = format::task_problem(task).unwrap_or("it stopped for an unknown reason");
        format!("{}: {why}", self.name(task))
    }

    pub(super) fn late(&self, reason: String) -> Failure {
        Failure { is_late: true, ..self.failure(reason, Fix::Tries) }
    }

    pub(super) fn failure(&self, reason: String, fix: Fix) -> Failure {
        let name = &self.spec.name;
        let next = match fix {
            Fix::Logs => format!("`wardroom service logs {name}` shows its output"),
            Fix::Tries => {
                format!(
                    "`wardroom service ps --no-trunc {name}` shows its tasks, and `wardroom node ls` shows \
                    the nodes"
                )
            }
            Fix::Nodes => format!(
                "the task starts as soon as a suitable node is available; `wardroom node ls` shows the nodes, and \
                 `wardroom service inspect --pretty {name}` shows the service's requirements"
            ),
            Fix::Return => {
                "the task continues when the node is back, unless it is rescheduled first; `wardroom node ls` shows \
                 the nodes"
                    .to_owned()
            }
            Fix::EndForGood => {
                format!("if it is a one-time job, run `wardroom service update --restart-condition on-failure {name}`")
            }
            Fix::Holders(secret) => format!("`wardroom secret holders {secret}` shows which tasks have it"),
            Fix::Correct => format!(
                "see what failed with `wardroom service ps --no-trunc {name}` and `wardroom service logs {name}`, \
                 then update the service again"
            ),
        };
        Failure { reason, next, is_late: false }
    }
}

/// The nodes that run tasks, are ready, accept new tasks, and meet the constraints.
fn possible_nodes<'a>(view: &'a ClusterView, spec: &'a v1::ServiceSpec) -> impl Iterator<Item = &'a v1::Node> {
    view.nodes.values().filter(|node| {
        // A runner takes only the files of its own program.
        let is_possible = node.runs_tasks && (!node.runner || spec.one_off);
        is_possible
            && node.state() == NodeState::Ready
            && node.availability() == Availability::Active
            && spec.constraints.iter().all(|constraint| is_met(constraint, node))
    })
}

/// The managers decide about constraints. One that this client does not know counts as met.
fn is_met(constraint: &str, node: &v1::Node) -> bool {
    let unequal = constraint.find("!=").unwrap_or(usize::MAX);
    let equal = constraint.find("==").unwrap_or(usize::MAX);
    let at = unequal.min(equal);
    let Some((key, value)) = constraint.get(..at).zip(constraint.get(at.saturating_add(2)..)) else { return true };
    let actual = match key.trim() {
        "node.id" => node.id.as_str(),
        "node.hostname" => node.hostname.as_str(),
        "node.role" => node.role().word(),
        key => match key.strip_prefix("node.labels.") {
            Some(label) => node.labels.get(label).map_or("", String::as_str),
            None => return true,
        },
    };
    glob(&value.trim().to_lowercase(), &actual.to_lowercase()) == (equal < unequal)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use wardroom_api::v1::Role;

    use super::*;
    use crate::testing;

    fn node(id: &str, role: Role, zone: &str) -> v1::Node {
        v1::Node {
            role: role.into(),
            labels: BTreeMap::from([("zone".to_owned(), zone.to_owned())]),
            ..testing::available_node(id, format!("host-{id}"))
        }
    }

    #[test]
    fn constraints_have_dockers_syntax() {
        let node = node("a", Role::Worker, "eu-west");
        for met in [
            "node.role==worker",
            "node.role == Worker",
            "node.role!=manager",
            "node.hostname==host-*",
            "node.labels.zone==eu*w*",
            "node.labels.zone!=us-*",
            "node.labels.none!=x",
            "node.id==a",
            "engine.labels.x==y",
        ] {
            assert!(is_met(met, &node), "{met}");
        }
        for unmet in
            ["node.role!=worker", "node.hostname==host", "node.labels.zone==eu", "node.labels.none==x", "node.id==b"]
        {
            assert!(!is_met(unmet, &node), "{unmet}");
        }
    }

    #[test]
    fn only_nodes_that_take_tasks_count() {
        let mut view = ClusterView::default();
        let mut add = |node: v1::Node| view.nodes.insert(node.id.clone(), node);
        add(node("m", Role::Manager, ""));
        add(node("w", Role::Worker, ""));
        add(v1::Node { availability: Availability::Drain.into(), ..node("drained", Role::Worker, "") });
        add(v1::Node { state: NodeState::Down.into(), ..node("down", Role::Worker, "") });
        add(v1::Node { runs_tasks: false, ..node("console", Role::Manager, "") });
        let spec = |constraints: &[&str]| v1::ServiceSpec {
            constraints: constraints.iter().map(|&text| text.to_owned()).collect(),
            ..v1::ServiceSpec::default()
        };
        assert_eq!(possible_nodes(&view, &spec(&[])).count(), 2);
        assert_eq!(possible_nodes(&view, &spec(&["node.role==manager"])).count(), 1);
    }
}
