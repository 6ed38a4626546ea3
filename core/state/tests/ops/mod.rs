//! Generates random commands. An operation has small numbers, which choose objects of the current state, so that most
//! commands are valid and some are not.

mod keys;
mod members;
mod reports;
mod world;

use std::collections::BTreeMap;

use proptest::prelude::*;
use wardroom_state::State;
use wardroom_state::command::{
    Command, CreateSecret, CredentialChange, NewTask, RetireChange, RotateSecret, ServiceUpdate, Statements,
    StepResult, TaskChange,
};
use wardroom_state::model::credential::{Identity, Kind};
use wardroom_state::model::ids::{NodeId, RotationId, SecretId, ServiceId, TaskId};
use wardroom_state::model::node::{Availability, NodeState};
use wardroom_state::model::rotation::{RotationCause, RotationPhase};
use wardroom_state::model::secret::Template;
use wardroom_state::model::service::{
    Executor, Grant, Mode, OnChange, RollSettings, RunSpec, Service, ServiceSpec, UpdateState,
};
use wardroom_state::model::task::{SecretFile, TaskState};

use world::version;
pub(crate) use world::{actor, bootstrap};

/// An operation, and the numbers that choose its objects.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    action: Action,
    pick: usize,
    other: usize,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    CreateSecret,
    Rotate,
    Revoke,
    RevokeVersion,
    RemoveSecret,
    Retire,
    CreateService,
    UpdateService,
    UpdateServices,
    RollBack,
    AdvanceUpdate,
    RemoveService,
    CreateTask,
    CreateUnplaced,
    Place,
    Desire,
    Refresh,
    OldFiles,
    Orphan,
    Reap,
    Receipt,
    GoodReceipts,
    Inventory,
    Status,
    Advance,
    Node,
    Member(members::Action),
    Key(keys::Action),
}

pub(crate) fn op() -> impl Strategy<Value = Op> {
    use Action::*;
    let action = prop_oneof![
        3 => prop_oneof![Just(CreateSecret), Just(CreateService), Just(UpdateService)],
        2 => prop_oneof![Just(UpdateServices), Just(RollBack), Just(AdvanceUpdate)],
        3 => prop_oneof![Just(CreateTask), Just(CreateUnplaced), Just(Place), Just(Desire), Just(Orphan), Just(Reap)],
        3 => prop_oneof![Just(Rotate), Just(Advance)],
        1 => prop_oneof![Just(Revoke), Just(RevokeVersion), Just(RemoveSecret), Just(RemoveService), Just(Node)],
        2 => Just(Retire),
        2 => members::action().prop_map(Member),
        1 => keys::action().prop_map(Key),
        4 => prop_oneof![
            Just(Refresh),
            Just(GoodReceipts),
            Just(Receipt),
            Just(OldFiles),
            Just(Inventory),
            Just(Status),
        ],
    ];
    (action, 0..64usize, 0..64usize).prop_map(|(action, pick, other)| Op { action, pick, other })
}

impl Op {
    /// The time of the proposal. Sometimes it is earlier than the previous one, to test that the state's time never
    /// decreases.
    pub(crate) fn at_ms(&self, index: u64) -> i64 {
        1_000 + i64::try_from(index).unwrap() - i64::try_from(self.other).unwrap()
    }

    pub(crate) fn command(&self, state: &State, index: u64) -> Command {
        match self.action {
            Action::CreateSecret | Action::Rotate | Action::Revoke | Action::RevokeVersion | Action::RemoveSecret => {
                self.on_secret(state, index)
            }
            Action::CreateService | Action::UpdateService | Action::RemoveService => self.on_service(state, index),
            Action::UpdateServices | Action::RollBack | Action::AdvanceUpdate => self.on_update(state),
            Action::CreateTask | Action::CreateUnplaced => self.new_task(state, index),
            Action::Place | Action::Desire | Action::Refresh | Action::OldFiles | Action::Orphan | Action::Reap => {
                Command::ChangeTasks { changes: vec![self.on_task(state)] }
            }
            Action::Receipt | Action::GoodReceipts | Action::Inventory | Action::Status => self.report(state),
            Action::Retire => self.on_retire_hook(state),
            Action::Advance => self.on_rotation(state),
            Action::Node => self.on_node(state),
            Action::Member(action) => self.picks(state, index).command(action),
            Action::Key(action) => keys::command(self.picks(state, index), action),
        }
    }

    fn picks<'a>(&self, state: &'a State, index: u64) -> members::Picks<'a> {
        let pick = self.pick;
        let other = self.other;
        members::Picks { state, index, pick, other }
    }

    fn on_secret(&self, state: &State, index: u64) -> Command {
        let secret = nth(state.secrets().keys(), self.pick).unwrap_or_else(|| SecretId::new("none"));
        match self.action {
            Action::CreateSecret => Command::CreateSecret(CreateSecret {
                id: SecretId::new(format!("s{index}")),
                name: ["db", "api", "DB", "tls.key", "db_v2", "_wrong"][self.pick % 6].to_owned(),
                labels: BTreeMap::new(),
                max_age_ms: 0,
                template: Template::None,
                schedule: None,
                version: version(index),
            }),
            Action::Rotate => Command::RotateSecret(RotateSecret {
                expected: (self.other == 0).then_some(0),
                secret,
                version: version(index),
                rotation: RotationId::new(format!("r{index}")),
                cause: RotationCause::Operator,
            }),
            Action::RevokeVersion => {
                let version = state.secrets().get(&secret).and_then(|secret| nth(secret.versions.keys(), self.other));
                Command::RevokeSecret { secret, version: version.or(Some(99)), expected: None }
            }
            Action::Revoke => Command::RevokeSecret { secret, version: None, expected: None },
            _ => Command::RemoveSecret { secret },
        }
    }

    /// Tracks the current version, as the leader does, or makes the next step of an old one.
    fn on_credential(&self, state: &State, secret: SecretId) -> CredentialChange {
        let found = &state.secrets()[&secret];
        if let Some(current) = found.current.and_then(|number| found.versions.get(&number))
            && state.credential_of(&secret, current.number, Kind::Key).is_none()
        {
            let identity = Identity::Key(current.fingerprint);
            return CredentialChange::Track { secret, version: current.id.clone(), identity };
        }
        let Some(key) = nth(state.old_credentials(&secret).map(|(key, _)| key), self.other) else {
            return CredentialChange::Retry { secret };
        };
        if !state.credential(&key).is_some_and(|credential| credential.is_running) {
            return CredentialChange::Begin { key };
        }
        match self.other % 4 {
            0 => CredentialChange::End {
                key,
                result: StepResult::StillWorks { error: "503".to_owned(), sql: Statements::new() },
            },
            1 => CredentialChange::WriteOff { keys: vec![key], reason: "gone".to_owned() },
            _ => CredentialChange::End { key, result: StepResult::Closed { sessions: 0 } },
        }
    }

    fn on_retire_hook(&self, state: &State) -> Command {
        if state.format() < 7 {
            return note();
        }
        let Some(secret) = nth(state.secrets().keys(), self.pick) else {
            return note();
        };
        let change = match state.retire_hooks().get(&secret) {
            _ if self.other < 4 => RetireChange::SetHook(None),
            Some(_) if state.format() >= 8 => return Command::Credential(self.on_credential(state, secret)),
            _ => RetireChange::SetHook(Some("retire".to_owned())),
        };
        Command::Retire { secret, change }
    }

    fn on_service(&self, state: &State, index: u64) -> Command {
        let id = nth(state.services().keys(), self.pick).unwrap_or_else(|| ServiceId::new("none"));
        match self.action {
            Action::CreateService => {
                let name = ["web", "api", "WEB"][self.pick % 3];
                let mode = match self.pick % 4 {
                    0 => Mode::Global,
                    1 => Mode::Replicated(2),
                    _ => Mode::Replicated(1),
                };
                Command::CreateService { id: ServiceId::new(format!("svc{index}")), spec: self.spec(state, name, mode) }
            }
            Action::UpdateService => {
                let ServiceUpdate { id, spec, expected } = self.update(state, id);
                Command::UpdateService { id, spec, expected }
            }
            _ => Command::RemoveService { id },
        }
    }

    fn update(&self, state: &State, id: ServiceId) -> ServiceUpdate {
        let spec = state.services().get(&id).map(|service| &service.spec);
        let name = spec.map_or("none", |spec| spec.name.as_str());
        let mode = spec.map_or(Mode::Global, |spec| spec.mode);
        ServiceUpdate { spec: self.spec(state, name, mode), id, expected: None }
    }

    fn on_update(&self, state: &State) -> Command {
        use UpdateState::{Completed, Paused, RollbackCompleted, RollbackPaused, RollbackStarted, Updating};
        let id = nth(state.services().keys(), self.pick).unwrap_or_else(|| ServiceId::new("none"));
        match self.action {
            Action::UpdateServices => {
                let ids = state.services().keys().cloned();
                Command::UpdateServices {
                    updates: ids.chain((self.other == 0).then_some(id)).map(|id| self.update(state, id)).collect(),
                }
            }
            Action::RollBack => Command::RollbackService { id, expected: None },
            _ => {
                let status = state.services().get(&id).and_then(|service| service.update_status.as_ref());
                let next: &[UpdateState] = match status.map(|status| status.state) {
                    // Two states can follow this one.
                    Some(RollbackStarted) => &[RollbackCompleted, RollbackPaused, Completed],
                    _ => &[Completed, Paused, RollbackStarted, RollbackStarted, RollbackCompleted, Updating],
                };
                Command::AdvanceUpdate { service: id, state: next[self.other % next.len()], message: String::new() }
            }
        }
    }

    /// Each bit of `other` grants one of the first secrets. Some grants are pinned, and some have the same target.
    fn spec(&self, state: &State, name: &str, mode: Mode) -> ServiceSpec {
        let granted = state.secrets().values().enumerate().filter(|(place, _)| self.other >> place & 1 == 1);
        let grant = |(place, secret): (usize, &wardroom_state::model::secret::Secret)| Grant {
            target: if self.pick == 5 { "same".to_owned() } else { format!(".//{}", secret.name) },
            secret: secret.id.clone(),
            pinned: (place == 1 && self.pick.is_multiple_of(2)).then_some(1),
            uid: 0,
            gid: 0,
            mode: 0o444,
            on_change: OnChange::Swap,
        };
        let syncs_swarm = mode == Mode::Replicated(1) && state.format() >= 7;
        ServiceSpec {
            name: name.to_owned(),
            run: RunSpec {
                executor: if syncs_swarm { Executor::Swarm { take_over: self.other < 32 } } else { Executor::Files },
                force: u64::try_from(self.pick % 3).unwrap(),
                ..RunSpec::default()
            },
            mode,
            grants: granted.map(grant).collect(),
            update: RollSettings {
                parallelism: u32::try_from(self.pick).unwrap(),
                monitor_ms: 0,
                ..RollSettings::default()
            },
            ..ServiceSpec::default()
        }
    }

    fn new_task(&self, state: &State, index: u64) -> Command {
        let Some(service) = nth(state.services().values(), self.pick) else {
            return note();
        };
        let global = service.spec.mode == Mode::Global;
        let node = (global || matches!(self.action, Action::CreateTask)).then(|| self.node(state));
        let new = NewTask {
            id: TaskId::new(format!("t{index}")),
            slot: u32::from(!global),
            generation: service.generation,
            node,
            files: files_wanted(state, &service),
            service: service.id,
        };
        Command::CreateTasks { tasks: vec![new] }
    }

    fn on_task(&self, state: &State) -> TaskChange {
        let Some(task) = nth(state.tasks().values(), self.pick) else {
            return TaskChange::Reap { task: TaskId::new("none") };
        };
        let id = task.id.clone();
        match self.action {
            Action::Place => TaskChange::Place { task: id, node: self.node(state) },
            Action::Desire => {
                let desired = [TaskState::Running, TaskState::Shutdown, TaskState::Remove][self.other % 3];
                TaskChange::Desire { task: id, desired }
            }
            Action::Orphan => TaskChange::Orphan { task: id, message: "its node is gone".into() },
            Action::Reap => TaskChange::Reap { task: id },
            Action::OldFiles => {
                // The current files, some of them with another version of the secret.
                let mut files = task.files;
                for file in &mut files {
                    let secret = &state.secrets()[&file.secret];
                    if let Some(version) = nth(secret.versions.values(), self.other) {
                        file.version = version.number;
                        file.version_id = version.id;
                    }
                }
                TaskChange::Files { task: id, files }
            }
            _ => {
                let owner = state.services().get(&task.service);
                TaskChange::Files { task: id, files: owner.map_or_else(Vec::new, |owner| files_wanted(state, owner)) }
            }
        }
    }

    fn on_rotation(&self, state: &State) -> Command {
        use RotationPhase::{Done, Failed, RolledBack, Rolling, RollingBack, Verifying};
        let running = state.rotations().values().filter(|rotation| !rotation.phase.is_final());
        let Some(rotation) = nth(running, self.pick) else {
            return note();
        };
        let phase = match rotation.phase {
            // Only one phase can follow this one.
            RollingBack if self.pick.is_multiple_of(2) => RolledBack,
            _ => [Done, RollingBack, Done, Verifying, RolledBack, Rolling, Done, Failed][self.other % 8],
        };
        let progress = state.rotation_progress(&rotation);
        Command::AdvanceRotation { rotation: rotation.id, phase, progress, message: String::new() }
    }

    fn on_node(&self, state: &State) -> Command {
        match self.other % 2 {
            0 => Command::SetAvailability { node: self.node(state), availability: Availability::Drain },
            _ => Command::SetNodeState {
                node: self.node(state),
                state: [NodeState::Ready, NodeState::Down][self.pick % 2],
                message: String::new(),
            },
        }
    }

    fn node(&self, state: &State) -> NodeId {
        members::any_node(state, self.pick)
    }
}

/// The item at `pick`, counted modulo the number of items. `None` if there are none.
fn nth<'a, T: Clone + 'a>(mut all: impl Iterator<Item = &'a T>, pick: usize) -> Option<T> {
    let all: Vec<&T> = all.by_ref().collect();
    all.get(pick.checked_rem(all.len())?).map(|found| (*found).clone())
}

/// The files of a new task of the service, with the versions that its grants refer to now.
fn files_wanted(state: &State, service: &Service) -> Vec<SecretFile> {
    state.files_with(service, |grant| state.granted_version(grant))
}

fn note() -> Command {
    Command::NoteRefusal { method: "List".into(), reason: "nothing to pick from".into() }
}
