//! Lists everything that may still use a version, so that a credential in use is never withdrawn.
//!
//! If it is unknown whether a program has a value, the value counts as in use until that program restarts. If the
//! cluster cannot observe the end of a use, only an operator can end it: by revoking the version, by removing a node by
//! force, or by declaring that a copy no longer needs to be tracked.

use std::collections::BTreeSet;

use wardroom_api::host_files::RESTART_UNIT_COMMAND;
use wardroom_api::{LostSwarmNode, RESTARTS_LABEL};
use wardroom_state::State;
use wardroom_state::model::credential::{Credential, CredentialKey, Kind, Program, Stage, Use};
use wardroom_state::model::file_record::{FileRecord, FileRecordKey, Reading};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::node::NodeState;
use wardroom_state::model::rotation::RotationPhase;
use wardroom_state::model::secret::{Secret, Version};
use wardroom_state::model::service::{Executor, Reload, ServiceSpec};
use wardroom_state::model::task::{Task, TaskState};
use wardroom_state::model::unconfirmed_copy::{Holder, UnconfirmedCopy};

use crate::worklist::earliest;

/// The old value counts as in use for this long after a rotation has ended, because a program may have just read it and
/// be about to use it.
const GRACE_MS: i64 = 1_000;
/// How long a program may stay logged in to its old database account after reading the new credentials, unless it is
/// restarted.
///
/// The old account can live on in child processes or in a connection pool. `MariaDB` closes idle connections after 8
/// hours, and the program then has to log in again.
pub(crate) const CONNECTIONS_MS: i64 = 12 * 3_600_000;
/// At most this many of the things that still use an old credential are recorded and shown to operators.
const RECORDED_USES_MAX: usize = 5;

/// Lists what may still use an old database account or key. It may be withdrawn only if the list is empty.
///
/// Several versions of a secret can hold the same account or key, so the uses of all those versions count.
pub(crate) fn uses_of_credential(state: &State, key: &CredentialKey, now_ms: i64) -> Vec<Use> {
    // After a restore from a backup, the original cluster may still be running and use any credential.
    let is_restored_cluster = state.outside_held_since_ms().is_some();
    if is_restored_cluster {
        return vec![Use::OldCluster];
    }
    let (Some(secret), Some(credential)) = (state.secrets().get(&key.secret), state.credential(key)) else {
        return Vec::new();
    };

    let mut uses = BTreeSet::new();
    // Collect the uses of the versions that have the same key or account, including the version of `key` itself. Skip
    // those that have stopped working, were revoked, or are already being withdrawn.
    for (other_key, other) in state.credentials_of(&key.secret) {
        if must_wait_for_users(other) && other.identity.overlaps(&credential.identity) {
            uses.extend(uses_of_version(state, secret, other_key.version, key.kind, now_ms));
        }
    }
    for version in unmanaged_versions_with_same_value(state, secret, key) {
        // If an operator has revoked this credential, wait only for versions that still have their value. The operator
        // can end that wait by revoking those versions too.
        if !credential.is_revoked || version.encrypted.is_some() {
            uses.extend(uses_of_version(state, secret, version.number, key.kind, now_ms));
        }
    }
    most_important_uses(uses)
}

/// Whether withdrawing this credential has to wait until no program uses it.
///
/// There is no need to wait if it has already stopped working, if an operator has revoked it, or if its withdrawal has
/// already started.
pub(super) fn must_wait_for_users(credential: &Credential) -> bool {
    credential.works() && !credential.is_revoked && !credential.is_running
}

/// Of the things that still use an old database account or key, selects those that are recorded and shown to operators.
/// Uses that end by themselves within seconds come last.
fn most_important_uses(uses: BTreeSet<Use>) -> Vec<Use> {
    // If the value is the secret's current one, no other use is worth showing. `Use::Current` sorts first, so it is
    // enough to look there.
    if let Some(current @ Use::Current { .. }) = uses.first() {
        return vec![current.clone()];
    }
    let mut uses = Vec::from_iter(uses);
    uses.sort_by_key(Use::is_transient);
    uses.truncate(RECORDED_USES_MAX);
    uses
}

/// Finds the versions that have the same value as the credential `key`, but that wardroom will never withdraw itself.
///
/// These are versions that are not tracked as credentials, for example because they are older than the retire hook, and
/// versions whose withdrawal an operator has given up on.
fn unmanaged_versions_with_same_value<'a>(state: &State, secret: &'a Secret, key: &CredentialKey) -> Vec<&'a Version> {
    let Some(credential_version) = secret.versions.get(&key.version) else { return Vec::new() };
    let value = state.fingerprint_ignoring_trim(&secret.id, credential_version);
    let mut unmanaged = Vec::new();
    for version in
        secret.versions.values().filter(|version| state.fingerprint_ignoring_trim(&secret.id, version) == value)
    {
        let credential = state.credential_of(&secret.id, version.number, key.kind);
        if credential.is_none_or(|credential| credential.stage == Stage::WrittenOff) {
            unmanaged.push(version);
        }
    }
    unmanaged
}

/// Lists everything that may still use one version, including a rotation that could return to it.
pub(crate) fn uses_of_version(state: &State, secret: &Secret, version: u32, kind: Kind, now_ms: i64) -> BTreeSet<Use> {
    if secret.current == Some(version) {
        return BTreeSet::from([Use::Current { version }]);
    }
    if state.running_rotation(&secret.id).is_some() {
        return BTreeSet::from([Use::Rotation]);
    }

    let mut uses = holders_of_version(state, &secret.id, version, kind, now_ms);
    if grace_ends_ms(state, &secret.id) > now_ms {
        uses.insert(Use::Rotation);
    }

    // Keep an old key if the last rotation has failed or the secret has no current version, because it may be the only
    // key that works. Database accounts do not need this, because a new account is tested before its rotation starts.
    let last_rotation = state.rotations_of(&secret.id).max_by_key(|rotation| rotation.to);
    let last_rotation_failed = last_rotation.is_some_and(|rotation| rotation.phase == RotationPhase::Failed);
    if kind == Kind::Key && (secret.current.is_none() || last_rotation_failed) {
        uses.insert(Use::FailedRotation);
    }
    uses
}

/// Returns the next time at which one of the secret's `uses` times out, such as the grace period after a rotation.
/// Returns `None` if none of them will.
pub(crate) fn next_timeout_ms(state: &State, id: &SecretId, uses: &[Use], now_ms: i64) -> Option<i64> {
    let grace_ends_ms = grace_ends_ms(state, id);
    let mut timeout_ms = (grace_ends_ms > now_ms).then_some(grace_ends_ms);
    for reason in uses {
        if let Use::Connections { until_ms, .. } = *reason
            && until_ms > now_ms
        {
            timeout_ms = earliest(timeout_ms, Some(until_ms));
        }
    }
    timeout_ms
}

/// Until when the secret's old value counts as in use just because a rotation has ended moments ago. Returns 0 if the
/// secret has no rotations.
fn grace_ends_ms(state: &State, id: &SecretId) -> i64 {
    let end_times = state.rotations_of(id).map(|rotation| rotation.finished_at_ms.saturating_add(GRACE_MS));
    end_times.max().unwrap_or(0)
}

/// Lists the services, tasks, programs and other places that may still hold this version of the secret. Unlike
/// `uses_of_version`, it does not count a rotation that could go back to the version. `kind` says whether the value is
/// a database account or a key.
pub(crate) fn holders_of_version(state: &State, id: &SecretId, version: u32, kind: Kind, now_ms: i64) -> BTreeSet<Use> {
    let mut uses = BTreeSet::new();
    for service in state.services_with(id) {
        if pins_version(&service.spec, id, version) {
            uses.insert(Use::Pin { service: service.spec.name.clone() });
        } else if service.previous.as_ref().is_some_and(|previous| pins_version(previous, id, version)) {
            uses.insert(Use::PreviousPin { service: service.spec.name.clone() });
        }
    }

    // A task that is not assigned to a node yet has no file records, so the loop over file records below would miss it.
    for task in state.tasks_without_node() {
        if task.files.iter().any(|file| file.secret == *id && file.version == version) {
            uses.insert(Use::Task { service: service_name(state, task) });
        }
    }

    for (key, record) in state.file_records_of_version(id, version) {
        // An unconfirmed copy is one that no worker controls, such as a rendered file or a Docker Swarm's secret.
        if let Some(copy) = state.unconfirmed_copy(key) {
            uses.extend(uses_of_unconfirmed_copy(copy));
        } else if let Some(task) = state.tasks().get(&key.task)
            && let Some(reason) = use_of_file(&TaskFile { state, task, key, record }, kind, now_ms)
        {
            uses.insert(reason);
        }
    }
    uses
}

fn pins_version(spec: &ServiceSpec, secret: &SecretId, version: u32) -> bool {
    spec.grants.iter().any(|grant| grant.secret == *secret && grant.pinned == Some(version))
}

/// Lists what may still use a copy of a value outside the workers' control, such as a rendered file or a Docker Swarm's
/// secret. Copies on removed nodes and lost runners do not count as uses.
fn uses_of_unconfirmed_copy(copy: &UnconfirmedCopy) -> Vec<Use> {
    match &copy.holder {
        // `Others` stands for the copies that are too many to list, which may include rendered files.
        Holder::RenderedFiles { .. } | Holder::Others { .. } => vec![Use::RenderedFile { location: copy.location() }],
        // A Swarm service counts even if it has no containers, because it starts its next ones with the same value.
        Holder::Swarm(swarm) => {
            let services = swarm.services.iter().map(|service| Use::SwarmService { name: service.name.clone() });
            let down_nodes = swarm.unreachable.iter().filter(|node| !LostSwarmNode::parse(node).is_removed);
            let nodes = down_nodes.map(|hostname| Use::SwarmNode { hostname: hostname.clone() });
            services.chain(nodes).collect()
        }
        Holder::RemovedNode | Holder::LostRunner { .. } => Vec::new(),
    }
}

/// One of a task's secret files, which may already be erased, with the state's record of it.
struct TaskFile<'a> {
    state: &'a State,
    task: &'a Task,
    key: &'a FileRecordKey,
    record: &'a FileRecord,
}

/// Returns how the value of `file` may still be in use, or `None` if it is not. Either the file still exists, or a
/// program has the value in memory.
///
/// If the file's node is down, the result says so instead, because the use cannot end until the node returns.
fn use_of_file(file: &TaskFile<'_>, kind: Kind, now_ms: i64) -> Option<Use> {
    let TaskFile { state, task, key, record } = *file;
    let reason = if record.is_live() {
        Use::Task { service: service_name(state, task) }
    } else {
        use_in_memory(file, kind, now_ms)?
    };

    match state.nodes().get(&key.node) {
        Some(node) if node.state == NodeState::Down => Some(Use::NodeDown { hostname: node.hostname.clone() }),
        // The node was removed from the cluster. Do not wait for its programs, because nothing will ever be reported
        // about them.
        None if !record.is_live() => None,
        _ => Some(reason),
    }
}

/// Returns how a program may still use the value of a file that has been erased, or `None` if no program can.
fn use_in_memory(file: &TaskFile<'_>, kind: Kind, now_ms: i64) -> Option<Use> {
    let TaskFile { state, task, key, .. } = *file;
    let spec = state.services().get(&task.service).map(|service| &service.spec);
    // A Docker Swarm's uses are reported separately, and a systemd unit was stopped before its file was erased.
    if state.syncs_swarm(task) || spec.is_some_and(restarts_systemd_unit) {
        return None;
    }

    // A service that only writes files serves programs that the host starts. Without a reload hook, nothing restarts
    // those programs when the task is replaced. So consider the reads of all the service's tasks on that node.
    let program_outlives_task = spec.is_some_and(|spec| serves_host_programs(spec) && spec.run.reload.is_none());
    let tasks: Vec<&Task> = if program_outlives_task {
        state.tasks_on(&key.node).filter(|other| other.service == task.service).collect()
    } else {
        vec![task]
    };
    let running_task = tasks.iter().find(|task| may_be_running(state, task))?;

    let is_restartable = !program_outlives_task && spec.is_some_and(|spec| !spec.one_off);
    let program = Program { service: service_name(state, task), is_restartable };
    let last_read = find_last_read(state, &tasks, &key.target);
    let reason = use_by_running_program(file, program, last_read.as_ref(), kind, now_ms)?;

    // If the task is already stopping, report just the task and not its program. That use ends by itself, so the
    // operator need not act.
    if running_task.is_live() { Some(reason) } else { Some(Use::Task { service: service_name(state, task) }) }
}

/// Decides whether a running program may still use the value of a file that has been erased, based on the reads that
/// its worker has reported. Returns `None` if it does not.
///
/// `last_read` is the program's most recent read of that file name, in any version.
fn use_by_running_program(
    file: &TaskFile<'_>,
    program: Program,
    last_read: Option<&LastRead<'_>>,
    kind: Kind,
    now_ms: i64,
) -> Option<Use> {
    let TaskFile { state, task, key, record } = *file;
    let spec = state.services().get(&task.service).map(|service| &service.spec);
    match state.reading(key) {
        // The program has read this version, and no other version since.
        Some(Reading::Read(_)) if last_read.is_some_and(|read| read.key == key) => return Some(Use::Read(program)),
        // The worker could not tell whether the program read this version, and the program has not read a later one.
        // Assume that it uses this version.
        None if !last_read.is_some_and(|read| read.supersedes(key, record)) => return Some(Use::MaybeRead(program)),
        // The worker watched the file, and the task's own program never read it. That proves nothing if the service
        // only writes files for programs that the host starts.
        Some(Reading::Watched) if !spec.is_some_and(serves_host_programs) => return None,
        _ => {}
    }

    // In all other cases the program may have had this version, but has switched to another one. An old key is unused
    // from then on. Open connections may still use an old database account, unless each change restarts the program.
    let restarts_on_change = spec.is_some_and(|spec| spec.labels.contains_key(RESTARTS_LABEL));
    if kind == Kind::Key || restarts_on_change {
        return None;
    }
    let switched_at_ms = match last_read {
        Some(read) => read.at_ms.max(record.since_ms),
        None => record.since_ms,
    };
    let until_ms = switched_at_ms.saturating_add(CONNECTIONS_MS);
    (until_ms > now_ms).then_some(Use::Connections { program, until_ms })
}

/// Whether the service only writes files, which are read by programs that the host starts.
fn serves_host_programs(spec: &ServiceSpec) -> bool {
    spec.run.executor == Executor::Files && !spec.one_off
}

/// Whether the task's program may still be running.
///
/// An orphaned task was given up because its node was down, so nobody has seen it end. It counts as running until its
/// worker confirms that its files are erased.
fn may_be_running(state: &State, task: &Task) -> bool {
    match task.status.state {
        TaskState::Orphaned => state.file_records_of_task(&task.id).any(|(_, record)| record.is_live()),
        other => !other.is_final(),
    }
}

/// Whether the service's reload hook restarts a systemd unit. Such a unit is stopped before an old file is erased, so
/// it cannot still have the old value in memory.
fn restarts_systemd_unit(spec: &ServiceSpec) -> bool {
    let Some(Reload::Command(args)) = &spec.run.reload else { return false };
    args.split_last().is_some_and(|(_unit, command)| command == RESTART_UNIT_COMMAND)
}

/// A program's read of a secret file. The derived order sorts reads by time. If two have the same time, the read of a
/// file that still exists counts as the later one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LastRead<'a> {
    at_ms: i64,
    is_present: bool,
    key: &'a FileRecordKey,
}

impl LastRead<'_> {
    /// Whether this read of a secret file shows that the program no longer uses the value of an erased file.
    ///
    /// Comparing the times is not enough: an erasure is recorded only when the worker's confirmation arrives, which can
    /// be after the program has read the next version.
    fn supersedes(&self, erased_key: &FileRecordKey, erased_record: &FileRecord) -> bool {
        let is_newer_version = self.key.secret == erased_key.secret && self.key.version > erased_key.version;
        (self.is_present && is_newer_version) || self.at_ms >= erased_record.since_ms
    }
}

/// Finds the most recent read of any version of the file `target` by any of the tasks.
fn find_last_read<'a>(state: &'a State, tasks: &[&Task], target: &str) -> Option<LastRead<'a>> {
    let file_records = tasks.iter().flat_map(|task| state.file_records_of_task(&task.id));
    let reads =
        file_records.filter(|(key, _)| key.target == target).filter_map(|(key, record)| match state.reading(key)? {
            Reading::Read(at_ms) => Some(LastRead { at_ms, is_present: record.is_live(), key }),
            Reading::Watched => None, // the worker has seen no read
        });
    reads.max()
}

/// The name of the task's service. If the service was removed, the name is derived from the task's name.
fn service_name(state: &State, task: &Task) -> String {
    match state.services().get(&task.service) {
        Some(service) => service.spec.name.clone(),
        None => wardroom_api::service_of(&task.name).to_owned(),
    }
}
