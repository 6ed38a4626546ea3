//! Determines the state of one slot of a service. A slot is one replica, such as `web.1`, which a series of tasks fill
//! over time. For a global service, each node counts as a slot.
//!
//! The state follows from the slot's current task, or from how its last task ended and from the restart policy.

use std::collections::BTreeMap;

use wardroom_api::v1::{
    Executor, FileRecordState, RestartCondition, SecretFile, Service, ServiceSpec, Task, TaskState, UpdateState,
    UpdateStatus,
};
use wardroom_api::{ClusterView, Labeled, ProgramHealth, TaskActivity};

use crate::service_status::placement::{eligible_nodes, meets_constraints};
use crate::service_status::{Failure, Phase, Wait};
use crate::{format, members, rotations, secrets};

/// The default time limit for a step, such as a worker accepting a task.
pub(super) const STEP_TIMEOUT_MS: u64 = 10_000;
/// How long a worker may take to prepare a container. It may have to pull a large image first.
const PULL_TIMEOUT_MS: u64 = 600_000;
/// How long an engine may take to create and start a container, which is slow while many start at once.
const CONTAINER_START_TIMEOUT_MS: u64 = 120_000;
/// How long a task may be without a usable node before that counts as a failure. A node may just be joining or
/// reconnecting.
pub(super) const PLACEMENT_TIMEOUT_MS: u64 = 5_000;
/// If a program fails and is due to restart within this time after its service was changed, we wait for that restart
/// before reporting a failure. The services of a stack start in any order, so the program may just have started before
/// a service that it needs.
const START_ORDER_GRACE_MS: u64 = 15_000;

pub(super) enum SlotState {
    /// The task is running, has its secret files, and has stayed healthy for the service's monitoring period.
    Settled,
    /// The task has ended successfully and will not be restarted.
    Done,
    /// The task does not exist yet, or will be replaced by one with the new spec.
    AwaitingTask,
    Waiting(Wait),
    Failed(Failure),
}

/// What a failure message advises the user to do.
pub(super) enum Advice {
    ReadLogs,
    ListTasks,
    CheckNodes,
    WaitForNode,
    ChangeRestartCondition,
    /// Look up which tasks have the secret with this name.
    ListHolders(String),
    FixAndUpdate,
}

/// A service, and all data that determines its status.
pub(super) struct ServiceContext<'a> {
    pub(super) view: &'a ClusterView,
    pub(super) service: &'a Service,
    pub(super) spec: &'a ServiceSpec,
    pub(super) tasks: &'a [&'a Task],
    pub(super) now_ms: i64,
    /// When the service or one of its tasks last changed.
    pub(super) last_event_ms: i64,
}

/// The time `timeout_ms` after `from_ms`. The addition saturates instead of overflowing.
pub(super) fn deadline(from_ms: i64, timeout_ms: u64) -> i64 {
    from_ms.saturating_add(i64::try_from(timeout_ms).unwrap_or(i64::MAX))
}

/// Whether the task has failed. A task that was shut down with an error, as when its worker restarted, counts too.
pub(super) fn has_failed(task: &Task) -> bool {
    let was_interrupted = task.state() == TaskState::Shutdown && !task.error.is_empty();
    was_interrupted || matches!(task.state(), TaskState::Failed | TaskState::Rejected)
}

/// Whether the task failed or completed, as opposed to being stopped on request or lost with its node.
fn ended_by_itself(task: &Task) -> bool {
    has_failed(task) || task.state() == TaskState::Complete
}

/// Whether the service's update, or the rollback of that update, is paused.
pub(crate) fn is_update_paused(service: &Service) -> bool {
    let update_state = service.update_status.as_ref().map(UpdateStatus::state);
    matches!(update_state, Some(UpdateState::Paused | UpdateState::RollbackPaused))
}

/// Why a task is not ready yet.
struct Delay {
    what: String,
    /// The deadline for the task to become ready. If it is still waiting then, it is reported as failed.
    until_ms: i64,
    /// What to advise the user if the task is still not ready at `until_ms`.
    advice: Advice,
}

impl Delay {
    /// A delay that never becomes a failure, however long it lasts.
    fn unlimited(what: String) -> Self {
        Self { what, until_ms: i64::MAX, advice: Advice::ListTasks }
    }
}

/// A sort key that orders the tasks of a slot from oldest to newest.
fn creation_order(task: &Task) -> (u64, i64, &str) {
    (task.generation, task.created_at_ms, &task.id)
}

impl ServiceContext<'_> {
    /// Whether the task belongs to a replica that is no longer wanted, for example because the service was scaled down.
    pub(super) fn is_surplus(&self, task: &Task) -> bool {
        // Replicas are numbered from 1. Slot 0 is used only for the tasks of a global service.
        !self.spec.global && (task.slot == 0 || task.slot > self.spec.replicas)
    }

    /// Whether the task's node is still in the cluster and is not down.
    pub(super) fn is_on_live_node(&self, task: &Task) -> bool {
        self.view.nodes.get(&task.node_id).is_some_and(|node| !members::is_down(node))
    }

    /// The state of every slot of the service.
    pub(super) fn slot_states(&self) -> Vec<SlotState> {
        if self.spec.global { self.global_slot_states() } else { self.replicated_slot_states() }
    }

    /// The state of each replica, including those that have no task yet.
    fn replicated_slot_states(&self) -> Vec<SlotState> {
        let mut tasks_by_slot: BTreeMap<u32, Vec<&Task>> = BTreeMap::new();
        for &task in self.tasks.iter().filter(|task| !self.is_surplus(task)) {
            tasks_by_slot.entry(task.slot).or_default().push(task);
        }
        let mut states: Vec<SlotState> = tasks_by_slot.values().map(|tasks| self.slot_state(tasks)).collect();
        let replicas = usize::try_from(self.spec.replicas).unwrap_or(usize::MAX);
        states.resize_with(replicas.max(states.len()), || SlotState::AwaitingTask);
        states
    }

    /// The state of a global service on each node that should run it or still does.
    fn global_slot_states(&self) -> Vec<SlotState> {
        /// The slot number of every task that was created for a global service.
        const GLOBAL_SLOT: u32 = 0;
        // The key is the slot number and the node id. A task with any other slot number is judged separately.
        let mut tasks_by_node: BTreeMap<(u32, &str), Vec<&Task>> = BTreeMap::new();
        for node in eligible_nodes(self.view, self.spec) {
            tasks_by_node.insert((GLOBAL_SLOT, &node.id), Vec::new());
        }
        for &task in self.tasks {
            // A node that accepts no new tasks may still keep the task that it has, unless it fails the constraints.
            let may_stay = self.view.nodes.get(&task.node_id).is_none_or(|node| meets_constraints(self.spec, node));
            let is_still_active = may_stay && format::is_active(task) && !members::is_task_unreachable(self.view, task);
            if is_still_active || tasks_by_node.contains_key(&(GLOBAL_SLOT, task.node_id.as_str())) {
                tasks_by_node.entry((task.slot, &task.node_id)).or_default().push(task);
            }
        }
        tasks_by_node.values().map(|tasks| self.slot_state(tasks)).collect()
    }

    /// The state of one slot, given all its current and past tasks.
    fn slot_state(&self, slot_tasks: &[&Task]) -> SlotState {
        let active_tasks = slot_tasks.iter().copied().filter(|task| format::is_active(task));
        if let Some(task) = active_tasks.max_by_key(|task| creation_order(task)) {
            return if self.has_current_spec(task) {
                self.active_task_state(task, slot_tasks)
            } else {
                SlotState::AwaitingTask
            };
        }

        let last_task = match slot_tasks.iter().copied().max_by_key(|task| creation_order(task)) {
            Some(task) if self.has_current_spec(task) => task,
            _ => return SlotState::AwaitingTask,
        };
        if self.is_stopping(last_task) {
            // This wait gets no deadline, because we do not know when it began. A rotation can stop a task without
            // updating any timestamp of the service.
            let what = format!("{}: stopping the old task", self.task_name(last_task));
            return SlotState::Waiting(Wait {
                phase: Phase::Starting,
                what,
                until_ms: i64::MAX,
                previous_failure: None,
            });
        }
        let was_asked_to_stop = last_task.desired() > TaskState::Running;
        if ended_by_itself(last_task) && !was_asked_to_stop {
            return self.ended_task_state(last_task, slot_tasks);
        }
        SlotState::AwaitingTask
    }

    /// Whether the task has the current spec. While an update is paused, tasks with the earlier spec count as current
    /// too, because nothing is going to replace them.
    fn has_current_spec(&self, task: &Task) -> bool {
        task.generation == self.service.generation || is_update_paused(self.service)
    }

    /// Whether the task was told to stop but has not ended yet, on a node that is not down.
    fn is_stopping(&self, task: &Task) -> bool {
        task.desired() > TaskState::Running && task.state() <= TaskState::Running && self.is_on_live_node(task)
    }

    /// The state of a replica whose newest task should be running. If the task is not ready, the replica is waiting
    /// until the deadline for that step, and has failed after it.
    fn active_task_state(&self, task: &Task, slot_tasks: &[&Task]) -> SlotState {
        let Some(Delay { what, until_ms, advice }) = self.find_delay(task, slot_tasks) else {
            return self.healthy_task_state(task, slot_tasks);
        };
        let what = format!("{}: {what}", self.task_name(task));
        if self.now_ms >= until_ms {
            return SlotState::Failed(match advice {
                // A delay has this general advice only if nothing is known to be wrong, so the step is merely slow.
                Advice::ListTasks => self.timeout_failure(what),
                advice => self.failure(what, advice),
            });
        }

        let previous_failure = self.previous_failure(task, slot_tasks);
        let phase = if members::is_task_running(self.view, task) {
            // The task is only waiting for a new file, or may become healthy again.
            Phase::Running
        } else if previous_failure.is_some() {
            Phase::Restarting
        } else {
            Phase::Starting
        };
        SlotState::Waiting(Wait { phase, what, until_ms, previous_failure })
    }

    /// Finds out why an active task is not ready. Returns `None` if it runs, has its files and is healthy.
    fn find_delay(&self, task: &Task, slot_tasks: &[&Task]) -> Option<Delay> {
        if task.node_id.is_empty() {
            let what = format::task_problem(task).unwrap_or("not assigned to a node yet").to_owned();
            let since_ms = task.created_at_ms.max(self.service.updated_at_ms);
            return Some(Delay {
                what,
                until_ms: deadline(since_ms, PLACEMENT_TIMEOUT_MS),
                advice: if wardroom_api::MissingFile::is_named_in(&task.message) {
                    Advice::ListTasks
                } else {
                    Advice::CheckNodes
                },
            });
        }
        if members::is_task_unreachable(self.view, task)
            && let Some(node) = self.view.nodes.get(&task.node_id)
        {
            let what = format!("{} is down; the task may still be running there", self.view.hostname(&task.node_id));
            return Some(Delay {
                what,
                until_ms: deadline(node.state_since_ms, PLACEMENT_TIMEOUT_MS),
                advice: Advice::WaitForNode,
            });
        }
        if task.state() == TaskState::Running {
            return self.running_task_delay(task);
        }
        Some(self.starting_task_delay(task, slot_tasks))
    }

    /// What a task that has a node but is not running yet waits for.
    fn starting_task_delay(&self, task: &Task, slot_tasks: &[&Task]) -> Delay {
        if task.state() == TaskState::Starting && !task.health.is_empty() {
            let health_check = self.spec.run.as_ref().and_then(|run| run.health.clone()).unwrap_or_default();
            let timeout_ms = health_check.longest_start_ms().saturating_add(STEP_TIMEOUT_MS);
            let what = format::task_problem(task).unwrap_or("waiting for its health check").to_owned();
            return Delay { what, until_ms: deadline(task.state_since_ms, timeout_ms), advice: Advice::ReadLogs };
        }
        // The previous task is still stopping, which can take longer than its stop grace period. Like Docker's client,
        // we wait for it without a time limit.
        if slot_tasks.iter().any(|other| self.is_stopping(other)) {
            return Delay::unlimited("stopping the old task".to_owned());
        }

        let what = format!("{} on {}", task.state().label(), self.view.hostname(&task.node_id));
        let timeout_ms = match (self.spec.executor(), task.state()) {
            (Executor::Container, TaskState::Preparing) => PULL_TIMEOUT_MS,
            (Executor::Container, TaskState::Starting) => CONTAINER_START_TIMEOUT_MS,
            // The worker reports the task as running only after its reload hook has ended.
            (Executor::Files, TaskState::Starting) => {
                match self.spec.run.as_ref().and_then(|run| run.reload.as_ref()) {
                    Some(reload) => STEP_TIMEOUT_MS.saturating_add(reload.timeout_ms()),
                    None => STEP_TIMEOUT_MS,
                }
            }
            _ => STEP_TIMEOUT_MS,
        };
        Delay { what, until_ms: deadline(task.state_since_ms, timeout_ms), advice: Advice::ListTasks }
    }

    /// What a running task still waits for, or `None` if it has its files and is healthy.
    fn running_task_delay(&self, task: &Task) -> Option<Delay> {
        if matches!(TaskActivity::parse(&task.message), Some(TaskActivity::AwaitingJob { .. })) {
            return Some(Delay::unlimited(task.message.clone()));
        }
        // If a task that syncs a Docker Swarm has an error, that error covers all files that the Swarm refused. We
        // report it further down, instead of reporting one missing file here.
        let has_sync_error = self.spec.executor() == Executor::Swarm && !task.error.is_empty();
        if !has_sync_error && let Some(file) = task.files.iter().find(|file| !self.is_delivered(task, file)) {
            return Some(self.undelivered_file_delay(task, file));
        }
        // The worker enforces the time limit of a reload hook, and reports when the hook has ended.
        if task.is_reloading() {
            return Some(Delay::unlimited("its programs are being reloaded".to_owned()));
        }
        // Wait for a sync into a Docker Swarm, unless it is part of a rotation. A rotation can wait for the Swarm for
        // days, and reports that itself.
        if task.is_syncing()
            && task.error.is_empty()
            && !task.files.iter().any(|file| rotations::is_secret_rotating(self.view, &file.secret_id))
        {
            return Some(Delay::unlimited(task.message.clone()));
        }
        // The files were delivered, but the host's programs or the Docker Swarm have failed with them.
        if matches!(self.spec.executor(), Executor::Files | Executor::Swarm)
            && let Some(problem) = format::task_problem(task)
        {
            // A recent update of the service may be about to fix the error.
            let since_ms = task.state_since_ms.max(self.service.updated_at_ms);
            let until_ms = deadline(since_ms, self.spec.update_or_default().monitor_ms);
            return Some(Delay { what: problem.to_owned(), until_ms, advice: Advice::FixAndUpdate });
        }
        if self.spec.executor() == Executor::Files && ProgramHealth::parse(&task.health) == ProgramHealth::Monitored {
            return Some(Delay::unlimited("its programs are being watched".to_owned()));
        }

        if format::is_health_ok(&task.health) {
            return None;
        }
        // The task is unhealthy. Its worker replaces it after enough failed health checks.
        let what = format::task_problem(task)?.to_owned();
        Some(Delay { what, until_ms: deadline(task.state_since_ms, STEP_TIMEOUT_MS), advice: Advice::ReadLogs })
    }

    /// Whether the file has been delivered to the task. On a Docker Swarm this stays true after a revocation, because a
    /// running container keeps its files.
    fn is_delivered(&self, task: &Task, file: &SecretFile) -> bool {
        secrets::file_record(self.view, task, file)
            .is_some_and(|record| record.assumed || secrets::is_verified_delivery(record))
    }

    /// Describes the wait of a running task whose secret `file` has not been delivered, and sets a deadline for it.
    fn undelivered_file_delay(&self, task: &Task, file: &SecretFile) -> Delay {
        let file_record = secrets::file_record(self.view, task, file);
        let since_ms = match file_record {
            // The file is about to be erased, so the task is probably being stopped. Our view may not show that yet,
            // because commands fetch tasks before file records. Count from now, so that this does not time out.
            Some(record) if record.erasure_pending && record.state() == FileRecordState::Present => self.now_ms,
            Some(record) => record.since_ms,
            // Without a record, we do not know when the wait began, so it does not time out either.
            None => self.now_ms,
        };
        let cause = match file_record {
            Some(record) if record.state() == FileRecordState::Failed => format!(": {}", record.message),
            _ => String::new(),
        };
        Delay {
            what: format!("{} v{} is not delivered{cause}", file.secret_name, file.version),
            until_ms: deadline(since_ms.max(task.state_since_ms), STEP_TIMEOUT_MS),
            advice: Advice::ListHolders(file.secret_name.clone()),
        }
    }

    /// The state of a replica whose task is running and healthy.
    ///
    /// The replica keeps waiting for the monitoring period after the task starts and after each new secret file,
    /// because either can still make it fail. A job is waiting until it ends.
    fn healthy_task_state(&self, task: &Task, slot_tasks: &[&Task]) -> SlotState {
        let (what, until_ms) = if self.spec.is_job() {
            ("the job is running", i64::MAX)
        } else {
            let file_records = task.files.iter().filter_map(|file| secrets::file_record(self.view, task, file));
            let last_delivery_ms = file_records.map(|record| record.since_ms).max().unwrap_or(0);
            let until_ms =
                deadline(last_delivery_ms.max(task.state_since_ms), self.spec.update_or_default().monitor_ms);
            if self.now_ms >= until_ms {
                return SlotState::Settled;
            }
            ("every task is running and being watched", until_ms)
        };
        let previous_failure = self.previous_failure(task, slot_tasks);
        SlotState::Waiting(Wait { phase: Phase::Running, what: what.to_owned(), until_ms, previous_failure })
    }

    /// The failure of the task that `task` has replaced, if that task had the same spec and failed.
    fn previous_failure(&self, task: &Task, slot_tasks: &[&Task]) -> Option<Failure> {
        let previous_task = slot_tasks
            .iter()
            .copied()
            .filter(|other| other.generation == task.generation && creation_order(other) < creation_order(task))
            .max_by_key(|other| creation_order(other))?;
        has_failed(previous_task).then(|| self.failure(self.describe_task_failure(previous_task), Advice::ReadLogs))
    }

    /// The state of a slot whose last task ended by itself. The restart policy decides whether that is a failure.
    fn ended_task_state(&self, task: &Task, slot_tasks: &[&Task]) -> SlotState {
        let policy = self.spec.restart_or_default();
        let policy_restarts = match policy.condition() {
            RestartCondition::None => false,
            RestartCondition::OnFailure => has_failed(task),
            RestartCondition::Any | RestartCondition::Unspecified => true,
        };
        let will_restart = policy_restarts && !self.spec.one_off;

        if !has_failed(task) {
            if !will_restart {
                return SlotState::Done;
            }
            let what = format!("{}: the program exits with code 0 and is restarted in a loop", self.task_name(task));
            return SlotState::Failed(self.failure(what, Advice::ChangeRestartCondition));
        }

        let reason = self.describe_task_failure(task);
        // A rejected task never ran, so it has no logs.
        let advice = if task.state() == TaskState::Rejected { Advice::ListTasks } else { Advice::ReadLogs };
        // `max_attempts` limits the restarts, which do not include the first run. A value of 0 means no limit.
        let runs = slot_tasks.iter().filter(|other| other.generation == task.generation && ended_by_itself(other));
        let is_out_of_attempts = policy.max_attempts > 0 && runs.count() as u64 > policy.max_attempts;
        if !will_restart || is_out_of_attempts {
            return SlotState::Failed(self.failure(format!("{reason}; it will not be restarted"), advice));
        }

        // Right after a change, the program may only have started before a service that it needs. Wait for its restart.
        let failure = self.failure(reason, advice);
        let restart_at_ms = deadline(task.state_since_ms, policy.delay_ms);
        let until_ms = deadline(restart_at_ms, STEP_TIMEOUT_MS);
        let may_have_started_too_early =
            task.exit_code != 0 && restart_at_ms < deadline(self.service.updated_at_ms, START_ORDER_GRACE_MS);
        if !may_have_started_too_early || self.now_ms >= until_ms {
            return SlotState::Failed(failure);
        }
        SlotState::Waiting(Wait {
            phase: Phase::Restarting,
            what: format!("{}; it is being restarted", failure.reason),
            until_ms,
            previous_failure: Some(failure),
        })
    }

    /// The task's name, with a hostname instead of a node id.
    fn task_name(&self, task: &Task) -> String {
        format::with_hostnames(self.view, &task.name)
    }

    /// Names a task and its problem, such as `web.1: exit code 3`.
    pub(super) fn describe_task_failure(&self, task: &Task) -> String {
        let problem = format::task_problem(task).unwrap_or("it stopped for an unknown reason");
        format!("{}: {problem}", self.task_name(task))
    }

    /// Builds the failure for a wait that has passed its deadline, such as for a task to start.
    pub(super) fn timeout_failure(&self, reason: String) -> Failure {
        Failure { is_timeout: true, ..self.failure(reason, Advice::ListTasks) }
    }

    /// Builds a failure, with the advice spelled out for this service.
    pub(super) fn failure(&self, reason: String, advice: Advice) -> Failure {
        let name = &self.spec.name;
        let advice = match advice {
            Advice::ReadLogs => format!("`wardroom service logs {name}` shows its output"),
            Advice::ListTasks => {
                format!(
                    "`wardroom service ps --no-trunc {name}` shows its tasks, and `wardroom node ls` shows \
                    the nodes"
                )
            }
            Advice::CheckNodes => format!(
                "the task starts as soon as a suitable node is available; `wardroom node ls` shows the nodes, and \
                 `wardroom service inspect --pretty {name}` shows the service's requirements"
            ),
            Advice::WaitForNode => {
                "the task continues when the node is back, unless it is rescheduled first; `wardroom node ls` shows \
                 the nodes"
                    .to_owned()
            }
            Advice::ChangeRestartCondition => {
                format!("if it is a one-time job, run `wardroom service update --restart-condition on-failure {name}`")
            }
            Advice::ListHolders(secret) => format!("`wardroom secret holders {secret}` shows which tasks have it"),
            Advice::FixAndUpdate => format!(
                "see what failed with `wardroom service ps --no-trunc {name}` and `wardroom service logs {name}`, \
                 then update the service again"
            ),
        };
        Failure { reason, advice, is_timeout: false }
    }
}
