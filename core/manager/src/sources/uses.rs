//! Lists everything that may still use a version, so that a credential in use is never withdrawn.
//!
//! What is unknown counts as in use, and a restart of the program ends the doubt. Only an operator ends a use that the
//! cluster cannot see end: by revoking the version, removing a node by force, or writing off a copy.

use std::collections::BTreeSet;

use wardroom_api::host_files::RESTART;
use wardroom_api::{LostSwarmNode, RESTARTS_LABEL};
use wardroom_state::State;
use wardroom_state::model::credential::{CredentialKey, Kind, Program, Stage, Use};
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, Reading};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::rotation::RotationPhase;
use wardroom_state::model::secret::{Secret, Version};
use wardroom_state::model::service::{Executor, Reload, ServiceSpec};
use wardroom_state::model::task::{Task, TaskState};
use wardroom_state::model::unconfirmed_copy::{Holder, UnconfirmedCopy};

/// Extra time after a rotation, for a program that has just read the old value and is about to use it.
const GRACE_MS: i64 = 1_000;
/// How long a program that was not restarted may use its old account, in other processes or in a pool of connections.
/// `MariaDB` ends idle connections after 8 hours, and the program then has to log in again.
pub(crate) const CONNECTIONS_MS: i64 = 12 * 3_600_000;
/// The most uses that are recorded for one credential.
const RECORDED_MAX: usize = 5;

/// Why the next step of a credential has to wait. Other versions with the same key or account count, too.
pub(crate) fn of_credential(state: &State, key: &CredentialKey, now_ms: i64) -> Vec<Use> {
    if state.outside_held_since_ms().is_some() {
        return vec![Use::OldCluster];
    }
    let (Some(secret), Some(credential)) = (state.secrets().get(&key.secret), state.credential(key)) else {
        return Vec::new();
    };
    let mut uses = BTreeSet::new();
    for (other_key, other) in state.credentials_of(&key.secret) {
        let is_waited_for = other.works() && !other.is_revoked && !other.is_running;
        if is_waited_for && other.identity.overlaps(&credential.identity) {
            uses.extend(of_version(state, secret, other_key.version, key.kind, now_ms));
        }
    }
    for version in unmanaged_with_value_of(state, secret, key) {
        // A revoke waits only for versions that the operator has left, and can still revoke.
        if !credential.is_revoked || version.encrypted.is_some() {
            uses.extend(of_version(state, secret, version.number, key.kind, now_ms));
        }
    }
    if let Some(current @ Use::Current { .. }) = uses.first() {
        return vec![current.clone()];
    }
    let mut uses = Vec::from_iter(uses);
    uses.sort_by_key(Use::is_passing);
    uses.truncate(RECORDED_MAX);
    uses
}

/// The versions with the same value that the hook does not get: those from before it was set, or that were written off.
fn unmanaged_with_value_of<'a>(state: &State, secret: &'a Secret, key: &CredentialKey) -> Vec<&'a Version> {
    let Some(own) = secret.versions.get(&key.version) else { return Vec::new() };
    let value = state.value_identity(&secret.id, own);
    let mut unmanaged = Vec::new();
    for version in secret.versions.values().filter(|version| state.value_identity(&secret.id, version) == value) {
        let credential = state.credential_of(&secret.id, version.number, key.kind);
        if credential.is_none_or(|credential| credential.stage == Stage::WrittenOff) {
            unmanaged.push(version);
        }
    }
    unmanaged
}

pub(crate) fn of_version(state: &State, secret: &Secret, version: u32, kind: Kind, now_ms: i64) -> BTreeSet<Use> {
    if secret.current == Some(version) {
        return BTreeSet::from([Use::Current { version }]);
    }
    if state.running_rotation(&secret.id).is_some() {
        return BTreeSet::from([Use::Rotation]);
    }
    let mut uses = apart_from_rotations(state, &secret.id, version, kind, now_ms);
    if grace_ends_ms(state, &secret.id) > now_ms {
        uses.insert(Use::Rotation);
    }
    // A new account was tested before its rotation began. Nobody has tested a new key.
    let last = state.rotations_of(&secret.id).max_by_key(|rotation| rotation.to);
    let has_failed = secret.current.is_none() || last.is_some_and(|rotation| rotation.phase == RotationPhase::Failed);
    if kind == Kind::Key && has_failed {
        uses.insert(Use::FailedRotation);
    }
    uses
}

/// When the first of these uses ends without a change of the state.
pub(crate) fn first_end_ms(state: &State, id: &SecretId, uses: &[Use], now_ms: i64) -> Option<i64> {
    let ends = uses.iter().filter_map(|reason| match reason {
        Use::Connections { until_ms, .. } => Some(*until_ms),
        _ => None,
    });
    ends.chain([grace_ends_ms(state, id)]).filter(|at_ms| *at_ms > now_ms).min()
}

fn grace_ends_ms(state: &State, id: &SecretId) -> i64 {
    let ends = state.rotations_of(id).map(|rotation| rotation.finished_at_ms.saturating_add(GRACE_MS));
    ends.max().unwrap_or(0)
}

/// The services, tasks, programs and copies that have the version.
pub(crate) fn apart_from_rotations(
    state: &State,
    id: &SecretId,
    version: u32,
    kind: Kind,
    now_ms: i64,
) -> BTreeSet<Use> {
    let mut uses = BTreeSet::new();
    let pins = |spec: &ServiceSpec| spec.grants.iter().any(|it| it.secret == *id && it.pinned == Some(version));
    for service in state.services_with(id) {
        if pins(&service.spec) {
            uses.insert(Use::Pin { service: service.spec.name.clone() });
        } else if service.previous.as_ref().is_some_and(pins) {
            uses.insert(Use::PreviousPin { service: service.spec.name.clone() });
        }
    }
    // A task without a node has no holdings yet.
    for task in state.tasks_without_node() {
        if task.files.iter().any(|file| file.secret == *id && file.version == version) {
            uses.insert(Use::Task { service: service_name(state, task) });
        }
    }
    for (key, file_record) in state.file_records_of_version(id, version) {
        match (state.unconfirmed_copy(key), state.tasks().get(&key.task)) {
            (Some(copy), _) => uses.extend(of_copy(copy)),
            (None, Some(task)) => uses.extend(of_file(&File { state, task, key, file_record }, kind, now_ms)),
            (None, None) => {}
        }
    }
    uses
}

fn of_copy(copy: &UnconfirmedCopy) -> Vec<Use> {
    match &copy.holder {
        // The copies past the limit may be rendered files, too.
        Holder::RenderedFiles { .. } | Holder::Others { .. } => vec![Use::RenderedFile { place: copy.place() }],
        // A service without containers, such as a job, starts its next ones with the value in its spec.
        Holder::Swarm(swarm) => {
            let services = swarm.services.iter().map(|service| Use::SwarmService { name: service.name.clone() });
            let down = swarm.unreachable.iter().filter(|node| !LostSwarmNode::parse(node).is_removed);
            let nodes = down.map(|hostname| Use::SwarmNode { hostname: hostname.clone() });
            services.chain(nodes).collect()
        }
        Holder::RemovedNode | Holder::LostRunner { .. } => Vec::new(),
    }
}

/// One version in one file of a task, now or earlier.
struct File<'a> {
    state: &'a State,
    task: &'a Task,
    key: &'a FileRecordKey,
    file_record: &'a FileRecord,
}

fn of_file(file: &File<'_>, kind: Kind, now_ms: i64) -> Option<Use> {
    let File { state, task, key, file_record } = *file;
    let reason = if file_record.is_live() {
        Use::Task { service: service_name(state, task) }
    } else {
        in_program(file, kind, now_ms)?
    };
    match state.nodes().get(&key.node) {
        Some(node) if node.state == NodeState::Down => Some(Use::NodeDown { hostname: node.hostname.clone() }),
        Some(_) => Some(reason),
        None => file_record.is_live().then_some(reason),
    }
}

/// Whether a program may have the value in its memory, although the file is gone.
fn in_program(file: &File<'_>, kind: Kind, now_ms: i64) -> Option<Use> {
    let File { state, task, key, file_record } = *file;
    let spec = state.services().get(&task.service).map(|service| &service.spec);
    if state.syncs_swarm(task) || spec.is_some_and(restarts_unit) {
        return None;
    }
    let is_on_host = spec.is_some_and(|spec| spec.run.executor == Executor::Files && !spec.one_off);
    // A new task runs its reload hook, by which an operator restarts the programs of the host. Without a hook, they
    // outlive the task.
    let outlives_task = is_on_host && spec.is_some_and(|spec| spec.run.reload.is_none());
    let tasks: Vec<&Task> = if outlives_task {
        state.tasks_on(&key.node).filter(|other| other.service == task.service).collect()
    } else {
        vec![task]
    };
    let running = tasks.iter().find(|task| may_run(state, task))?;
    let service = service_name(state, task);
    let program = Program { service, is_restartable: !outlives_task && spec.is_some_and(|spec| !spec.one_off) };
    let last = last_read(state, &tasks, &key.target);
    let reason = match state.reading(key) {
        Some(Reading::Read(_)) if last.as_ref().is_some_and(|last| last.key == key) => Use::Read(program),
        None if !last.as_ref().is_some_and(|last| last.came_after(key, file_record)) => Use::MaybeRead(program),
        Some(Reading::Watched) if !is_on_host => return None,
        _ if kind == Kind::Key || spec.is_some_and(|spec| spec.labels.contains_key(RESTARTS_LABEL)) => return None,
        _ => {
            let switched_ms = last.map_or(file_record.since_ms, |last| last.at_ms.max(file_record.since_ms));
            let until_ms = switched_ms.saturating_add(CONNECTIONS_MS);
            if until_ms <= now_ms {
                return None;
            }
            Use::Connections { program, until_ms }
        }
    };
    if running.is_live() { Some(reason) } else { Some(Use::Task { service: service_name(state, task) }) }
}

/// An orphaned task has not been seen to end. It runs on for as long as its node is cut off.
fn may_run(state: &State, task: &Task) -> bool {
    match task.status.state {
        TaskState::Orphaned => state.file_records_of_task(&task.id).any(|(_, file_record)| file_record.is_live()),
        other => !other.is_final(),
    }
}

/// Such a unit is stopped before a file is erased, so it keeps nothing that it has read before.
fn restarts_unit(spec: &ServiceSpec) -> bool {
    let Some(Reload::Command(words)) = &spec.run.reload else { return false };
    words.split_last().is_some_and(|(_unit, command)| command == RESTART)
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LastRead<'a> {
    at_ms: i64,
    is_present: bool,
    key: &'a FileRecordKey,
}

impl LastRead<'_> {
    /// Whether this read has replaced whatever the program may have read from the erased file. The erasure is recorded
    /// only when its receipt arrives, which can be after the program has read the next version.
    fn came_after(&self, erased: &FileRecordKey, file_record: &FileRecord) -> bool {
        let is_next = self.is_present && self.key.secret == erased.secret && self.key.version > erased.version;
        is_next || self.at_ms >= file_record.since_ms
    }
}

fn last_read<'a>(state: &'a State, tasks: &[&Task], target: &str) -> Option<LastRead<'a>> {
    let file_records = tasks.iter().flat_map(|task| state.file_records_of_task(&task.id));
    let reads = file_records.filter(|(key, _)| key.target == target).filter_map(|(key, file_record)| {
        match state.reading(key)? {
            Reading::Read(at_ms) => Some(LastRead { at_ms, is_present: file_record.is_live(), key }),
            Reading::Watched => None,
        }
    });
    reads.max()
}

fn service_name(state: &State, task: &Task) -> String {
    match state.services().get(&task.service) {
        Some(service) => service.spec.name.clone(),
        None => wardroom_api::service_of(&task.name).to_owned(),
    }
}
