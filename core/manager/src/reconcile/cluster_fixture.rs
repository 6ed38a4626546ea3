//! Simulates a small cluster's state and its leader, for unit tests throughout the manager.

use std::collections::BTreeMap;

use wardroom_state::command::{
    Actor, Command, CreateSecret, NewVersion, Proposal, RotateSecret, UpdateRetention, UpdateSecret,
};
use wardroom_state::event::{Event, ObjectKey};
use wardroom_state::model::cluster::{Cluster, JoinToken};
use wardroom_state::model::ids::{ClusterId, NodeId, RotationId, SecretId, ServiceId, TaskId, VersionId};
use wardroom_state::model::node::{Availability, Certificate, Node, NodeState, Role};
use wardroom_state::model::rotation::{RotationCause, RotationPhase};
use wardroom_state::model::secret::{EncryptedValue, Schedule, Template};
use wardroom_state::model::service::{Grant, HealthCheck, Mode, OnChange, RollSettings, RunSpec, ServiceSpec};
use wardroom_state::model::task::Task;
use wardroom_state::{FORMAT, State};

use crate::placement::Usage;
use crate::reconcile::agenda::{Agenda, decide_all};
use crate::reconcile::decision::Decision;
use crate::replica::Changes;
use crate::worklist::{Scope, time_until};

/// How the tasks' programs read their files, and whether their workers see the reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Programs {
    /// The workers cannot detect whether a program reads its secret files.
    Unseen,
    ReadAtStart,
    ReadAgain,
    NeverRead,
}

/// In tests, a secret with this name is a template that includes the value of the secret file [`INPUT`].
pub(crate) const TEMPLATE: &str = "url";
pub(crate) const INPUT: &str = "db";

pub(crate) struct TestCluster {
    pub(crate) state: State,
    pub(crate) now_ms: i64,
    pub(crate) programs: Programs,
    index: u64,
    ids: u32,
    /// Every changed object, in order.
    changes: Vec<ObjectKey>,
    /// The agenda of the simulated leader.
    agenda: Agenda,
    /// How many entries of `changes` the simulated leader has already been told about.
    followed: usize,
}

pub(crate) fn node_id(name: &str) -> NodeId {
    NodeId::new(name)
}

fn node(name: &str, role: Role, raft_id: u64) -> Node {
    Node {
        id: node_id(name),
        hostname: format!("host-{name}"),
        role,
        desired_role: role,
        availability: Availability::Active,
        state: NodeState::Ready,
        message: String::new(),
        state_since_ms: 0,
        address: String::new(),
        raft_id,
        runs_tasks: role == Role::Worker,
        version: String::new(),
        labels: BTreeMap::new(),
        certificate: Certificate::default(),
        created_at_ms: 0,
        version_index: 0,
    }
}

pub(crate) fn health_check() -> HealthCheck {
    let test = vec!["CMD".into(), "true".into()];
    HealthCheck { test, interval_ms: 0, timeout_ms: 0, start_period_ms: 0, retries: 0 }
}

fn task_id(ids: &mut u32) -> TaskId {
    *ids += 1;
    TaskId::new(format!("task{ids:03}"))
}

/// A digest that stands for the value of one version.
pub(super) fn digest(secret: &str, version: u32) -> [u8; 32] {
    let mut digest = [0; 32];
    let text = format!("{secret}/{version}");
    digest.iter_mut().zip(text.bytes()).for_each(|(to, byte)| *to = byte);
    digest
}

impl TestCluster {
    /// Creates manager `m1` and ready workers `w1`, `w2` ...
    pub(crate) fn with_workers(workers: u32) -> Self {
        Self::with_workers_that(workers, |_| {})
    }

    /// Like [`Self::with_workers`], but calls `customize` on each node before it is added.
    pub(crate) fn with_workers_that(workers: u32, customize: impl Fn(&mut Node)) -> Self {
        let workers = (1..=workers).map(|n| node(&format!("w{n}"), Role::Worker, 0));
        let mut nodes: Vec<Node> = std::iter::once(node("m1", Role::Manager, 1)).chain(workers).collect();
        nodes.iter_mut().for_each(customize);
        Self::with_nodes(nodes)
    }

    /// Creates two workers and the service `web` with these secrets. The service has a monitor time of five seconds,
    /// and has been running for a minute.
    pub(crate) fn with_web(
        programs: Programs,
        replicas: u32,
        grants: &[(&str, OnChange)],
        change: impl FnOnce(&mut ServiceSpec),
    ) -> Self {
        let mut cluster = Self { programs, ..Self::with_workers(2) };
        for (secret, _) in grants {
            cluster.secret(secret);
        }
        let grants = grants.iter().map(|(secret, on_change)| Self::grant(secret, on_change.clone()));
        cluster.service("web", Mode::Replicated(replicas), grants.collect());
        cluster.update("web", |spec| {
            spec.update.monitor_ms = 5_000;
            change(spec);
        });
        cluster.settle_in_time();
        cluster.wait_ms(60_000);
        cluster
    }

    /// Creates the worker `w1` and managers `m1`, `m2` ... Manager `mN` has the address `mN:1` and the Raft id N.
    pub(crate) fn with_managers(managers: u64) -> Self {
        let managers =
            (1..=managers).map(|n| Node { address: format!("m{n}:1"), ..node(&format!("m{n}"), Role::Manager, n) });
        let worker = node("w1", Role::Worker, 0);
        Self::with_nodes(managers.chain([worker]).collect())
    }

    fn with_nodes(nodes: Vec<Node>) -> Self {
        let settings = Cluster {
            id: ClusterId::new("c1"),
            name: "test".into(),
            created_at_ms: 0,
            root_certificate: String::new(),
            root_fingerprint: String::new(),
            root_key_id: "k1".into(),
            root_not_after_ms: 0,
            encrypted_root_key: Vec::new(),
            retiring: Vec::new(),
            certificate_lifetime_ms: 90 * 24 * 3_600_000,
            worker_token: JoinToken::default(),
            manager_token: JoinToken::default(),
            master_key_check: [0; 4],
            autolock: false,
            heartbeat_ms: 5_000,
            task_history: 5,
            snapshot_every: 5_000,
            refuse_env: false,
            version_index: 0,
        };
        let mut cluster = Self {
            state: State::default(),
            now_ms: 1_000,
            programs: Programs::Unseen,
            index: 0,
            ids: 0,
            changes: Vec::new(),
            agenda: Agenda::default(),
            followed: 0,
        };
        cluster.apply(Command::Bootstrap { cluster: settings, nodes });
        cluster.apply(Command::RaiseFormat { format: FORMAT });
        cluster
    }

    pub(crate) fn apply(&mut self, command: Command) {
        self.apply_unchecked(command);
        assert_eq!(self.state.invariant_violations(), Vec::<String>::new());
    }

    /// Applies the command without checking the consistency of the state, which is slow with many objects.
    pub(crate) fn apply_unchecked(&mut self, command: Command) -> Vec<Event> {
        self.index += 1;
        let actor = Actor { name: "test".into(), from: "local".into() };
        let proposal = Proposal { at_ms: self.now_ms, actor, command };
        let events = self.state.apply(self.index, &proposal).expect("the test's commands are accepted");
        self.changes.extend(events.iter().map(Event::key).cloned());
        events
    }

    /// Returns all changes except the first `followed`, and advances `followed` past them.
    pub(crate) fn changes_after(&self, followed: &mut usize) -> Changes {
        let first = std::mem::replace(followed, self.changes.len());
        Changes { everything: false, keys: self.changes[first..].iter().cloned().collect() }
    }

    pub(crate) fn wait_ms(&mut self, ms: i64) {
        self.now_ms += ms;
    }

    pub(crate) fn node_state(&mut self, name: &str, state: NodeState) {
        self.apply(Command::SetNodeState { node: node_id(name), state, message: String::new() });
    }

    pub(crate) fn availability(&mut self, name: &str, availability: Availability) {
        self.apply(Command::SetAvailability { node: node_id(name), availability });
    }

    fn version(name: &str, number: u32) -> NewVersion {
        NewVersion {
            id: VersionId::new(format!("{name}-version-{number}")),
            size: 8,
            encrypted: EncryptedValue::new(&[1], &[2], [3; 4]),
            receipt_digest: digest(name, number),
            fingerprint: digest(name, number),
        }
    }

    /// Creates a secret whose id is its name.
    pub(crate) fn secret(&mut self, name: &str) {
        self.apply(Self::creation(name));
    }

    pub(crate) fn creation(name: &str) -> Command {
        Command::CreateSecret(CreateSecret {
            id: SecretId::new(name),
            name: name.into(),
            labels: BTreeMap::new(),
            max_age_ms: 0,
            template: if name == TEMPLATE { Template::Golang } else { Template::None },
            schedule: None,
            version: Self::version(name, 1),
        })
    }

    pub(crate) fn rotate(&mut self, name: &str) -> RotationId {
        self.rotate_because(name, RotationCause::Operator)
    }

    pub(crate) fn rotate_because(&mut self, name: &str, cause: RotationCause) -> RotationId {
        let next = self.state.secrets()[&SecretId::new(name)].versions.len() + 1;
        let next = u32::try_from(next).unwrap();
        self.apply(Self::rotation(name, next, cause));
        RotationId::new(format!("{name}-rotation-{next}"))
    }

    pub(crate) fn rotation(name: &str, next: u32, cause: RotationCause) -> Command {
        Command::RotateSecret(RotateSecret {
            secret: SecretId::new(name),
            version: Self::version(name, next),
            rotation: RotationId::new(format!("{name}-rotation-{next}")),
            cause,
            expected: None,
        })
    }

    pub(crate) fn set_max_age(&mut self, secret: &str, ms: i64) {
        self.apply(Command::UpdateSecret(UpdateSecret {
            secret: SecretId::new(secret),
            labels: None,
            max_age_ms: Some(ms.unsigned_abs()),
            keep_versions: None,
            lease_ms: None,
            expected: None,
        }));
    }

    /// Sets who creates the next values of a secret.
    pub(crate) fn set_schedule(&mut self, secret: &str, schedule: Option<Schedule>) {
        self.apply(Command::UpdateRetention(UpdateRetention {
            secret: SecretId::new(secret),
            keep_ms: None,
            schedule: Some(schedule),
            expected: None,
        }));
    }

    pub(crate) fn grant(secret: &str, on_change: OnChange) -> Grant {
        Grant {
            target: secret.into(),
            secret: SecretId::new(secret),
            pinned: None,
            uid: 0,
            gid: 0,
            mode: 0o444,
            on_change,
        }
    }

    /// Creates a service whose id is its name.
    pub(crate) fn service(&mut self, name: &str, mode: Mode, grants: Vec<Grant>) {
        let spec = ServiceSpec {
            name: name.into(),
            run: RunSpec { command: vec!["sleep".into()], ..RunSpec::default() },
            mode,
            grants,
            update: RollSettings { monitor_ms: 0, ..RollSettings::default() },
            ..ServiceSpec::default()
        };
        self.apply(Command::CreateService { id: ServiceId::new(name), spec });
    }

    pub(crate) fn update(&mut self, name: &str, change: impl FnOnce(&mut ServiceSpec)) {
        let id = ServiceId::new(name);
        let mut spec = self.state.services()[&id].spec.clone();
        change(&mut spec);
        self.apply(Command::UpdateService { id, spec, expected: None });
    }

    /// Applies the commands of the decision, and returns them.
    pub(crate) fn carry_out(&mut self, decision: Decision) -> Vec<Command> {
        for command in &decision.commands {
            self.apply(command.clone());
        }
        decision.commands
    }

    /// Runs the task loop once.
    pub(crate) fn schedule(&mut self) -> Vec<Command> {
        let scope = Scope::everything(&self.state);
        let usage = Usage::from_state(&self.state);
        let mut ids = self.ids;
        let decision = super::tasks::decide(&self.state, &scope, &usage, self.now_ms, &mut || task_id(&mut ids));
        self.ids = ids;
        self.carry_out(decision)
    }

    /// Runs the rollout loop once, without applying its commands. Panics if the loop creates a task.
    pub(crate) fn roll_out(&self) -> Decision {
        let scope = Scope::everything(&self.state);
        let usage = Usage::from_state(&self.state);
        let mut new_id = || unreachable!("no task gets a successor");
        super::rollout::decide(&self.state, &scope, &usage, self.now_ms, &mut new_id)
    }

    /// Runs one round of the leader and applies its commands. Also checks that the agenda, which examines only changed
    /// and due objects, decides the same as a round over all objects.
    pub(crate) fn round(&mut self) -> Vec<Command> {
        let mut ids = self.ids;
        let mut same_ids = self.ids;
        let expected = decide_all(&self.state, self.now_ms, &mut || task_id(&mut same_ids));
        let mut followed = self.followed;
        self.agenda.add(&self.state, &self.changes_after(&mut followed), self.now_ms);
        self.followed = followed;
        let decision = self.agenda.run_round(&self.state, self.now_ms, &mut || task_id(&mut ids));

        assert_eq!(decision.commands, expected.commands, "the agenda lacks an object that has to change");
        let expected_ms = expected.earliest_wakeup_ms();
        let wakes_in_time = expected_ms.is_none_or(|due_ms| decision.wake_at_ms.is_some_and(|at_ms| at_ms <= due_ms));
        assert!(wakes_in_time, "{:?} comes after {:?}", decision.wake_at_ms, expected.earliest_wakeup_ms());
        self.ids = ids;
        self.carry_out(decision)
    }

    /// How long the leader would sleep before its next round, or `None` if only a change would wake it.
    pub(crate) fn waits_ms(&self) -> Option<u128> {
        let mut new_id = || unreachable!("no task has to be created");
        let decision = decide_all(&self.state, self.now_ms, &mut new_id);
        assert_eq!(decision.commands, [], "no loop has anything to change");
        Some(time_until(decision.earliest_wakeup_ms()?, self.now_ms).as_millis())
    }

    /// Runs rounds until the leader has nothing to do at this moment. The workers do nothing.
    pub(crate) fn rounds(&mut self) {
        for _ in 0..100 {
            if self.round().is_empty() {
                return;
            }
        }
        panic!("the loops never finish");
    }

    /// Runs rounds and workers until nothing changes. No time passes.
    pub(crate) fn settle(&mut self) {
        for _ in 0..200 {
            self.rounds();
            let before = self.state.digest();
            self.run_workers();
            if self.state.digest() == before {
                return;
            }
        }
        panic!("the loops never stop proposing");
    }

    /// Like [`Self::settle`], but also advances the time whenever a loop waits.
    pub(crate) fn settle_in_time(&mut self) {
        for _ in 0..200 {
            self.settle();
            let Some(wait_ms) = self.waits_ms() else { return };
            self.wait_ms(i64::try_from(wait_ms).unwrap());
        }
        panic!("the loops never stop waiting");
    }

    pub(crate) fn tasks(&self) -> Vec<&Task> {
        self.state.tasks().values().collect()
    }

    pub(crate) fn live(&self) -> Vec<&Task> {
        self.state.tasks().values().filter(|task| task.is_live()).collect()
    }

    pub(crate) fn live_ids(&self) -> Vec<TaskId> {
        self.live().into_iter().map(|task| task.id.clone()).collect()
    }

    /// The version at the target in each live task that has one.
    pub(crate) fn versions(&self, target: &str) -> Vec<u32> {
        let files = self.live().into_iter().flat_map(|task| &task.files);
        files.filter(|file| file.target == target).map(|file| file.version).collect()
    }

    pub(crate) fn phase(&self, rotation: &RotationId) -> RotationPhase {
        self.state.rotations()[rotation].phase
    }

    /// The first live task on the node.
    pub(crate) fn task_on(&self, node: &str) -> TaskId {
        let task = self.live().into_iter().find(|task| task.node == Some(node_id(node)));
        task.expect("a task runs on the node").id.clone()
    }

    /// Live tasks as `name@node`, sorted.
    pub(crate) fn placed(&self) -> Vec<String> {
        let mut placements = Vec::new();
        for task in self.live() {
            let node = match &task.node {
                Some(node) => node.to_string(),
                None => "-".to_owned(),
            };
            placements.push(format!("{}@{}", task.name, node));
        }
        placements.sort();
        placements
    }
}
