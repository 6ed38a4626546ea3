//! Checks the invariants of the whole state, and describes each one that is broken. Tests do so after every command,
//! and managers before they restore a backup.

#[cfg(test)]
mod tests;

use std::borrow::Borrow;
use std::collections::BTreeSet;

use crate::model::audit::{AUDIT_KEPT, AuditRecord, EarlierChanges, chain_hash};
use crate::model::cluster::{Cluster, JoinToken};
use crate::model::file_record::{FileRecord, FileRecordKey, FileRecordState};
use crate::model::keys::{ClusterKeys, DekOrder, FINISHED_ORDERS_KEPT, FIRST_UNLOCK_KEY, UNFINISHED_ORDERS_MAX};
use crate::model::node::{Node, Role};
use crate::model::secret::{Secret, VersionState};
use crate::model::service::{Service, ServiceSpec, UpdateState};
use crate::model::task::{Task, TaskState};
use crate::store::State;
use crate::store::indexes::Indexes;

/// Describes what is broken, unless the condition holds.
macro_rules! unless {
    ($broken:ident, $holds:expr, $($message:tt)+) => {
        if !$holds {
            $broken.push(format!($($message)+));
        }
    };
}

impl State {
    /// The broken invariants; empty if the state is valid. Reads the whole state.
    pub fn check(&self) -> Vec<String> {
        let mut broken = Vec::new();
        check_members(self, &mut broken);
        check_keys(self, &mut broken);
        for (id, secret) in self.secrets() {
            unless!(broken, *id == secret.id, "secret {id} is stored under another id");
            check_secret(self, secret, &mut broken);
        }
        check_names(self, &mut broken);
        self.base.services.values().for_each(|service| check_service(self, service, &mut broken));
        self.base.tasks.values().for_each(|task| check_task(self, task, &mut broken));
        self.base
            .file_records
            .iter()
            .for_each(|(key, file_record)| check_file_record(self, key, file_record, &mut broken));
        for key in self.format4.reads.keys() {
            let is_known = self.file_records().contains_key(key);
            unless!(broken, is_known, "a reading of {} v{} belongs to no holding", key.secret, key.version);
        }
        for (key, _) in self.unconfirmed_copies() {
            let is_known = self.file_records().contains_key(key);
            unless!(broken, is_known, "an open copy of {} v{} belongs to no holding", key.secret, key.version);
        }
        check_rotations(self, &mut broken);
        check_audit(self, &mut broken);
        let misnamed = self.networks().iter().find(|(name, network)| **name != network.name);
        unless!(broken, misnamed.is_none(), "a network is stored under another name");
        let indexes = Indexes { hash: self.indexes.hash.clone(), ..Indexes::build(&self.base) };
        unless!(broken, self.indexes == indexes, "the indexes differ from the facts");
        broken
    }
}

fn check_secret(state: &State, secret: &Secret, broken: &mut Vec<String>) {
    let name = &secret.name;
    for version in secret.versions.values() {
        let number = version.number;
        let state_now = version.state;
        let current = secret.current;
        let fits = (state_now == VersionState::Current) == (current == Some(number));
        unless!(broken, fits, "{name} v{number} is {state_now:?} and the current version is {current:?}");
        let has_value = !matches!(state_now, VersionState::Revoked | VersionState::Destroyed);
        let fits = has_value == version.encrypted.is_some();
        unless!(broken, fits, "{name} v{number} is {state_now:?} but its sealed value does not match");
        // Without an unconfirmed erasure, nothing would ever mark a revoked version as destroyed.
        let mut file_records = state.file_records_of_version(&secret.id, number);
        let is_awaited = file_records.any(|(_, file_record)| file_record.erasure_pending)
            || state.retains_revoked_value(&secret.id, number);
        let erasure_pending = version.state != VersionState::Revoked || is_awaited;
        unless!(broken, erasure_pending, "{name} v{number} is revoked but no erasure is unconfirmed");
    }
    for (key, credential) in state.credentials_of(&secret.id) {
        let number = key.version;
        unless!(broken, secret.versions.contains_key(&number), "{name} has a credential of no version: v{number}");
        let may_be_current = credential.works() && !credential.is_running && !credential.is_revoked;
        unless!(broken, may_be_current || secret.current != Some(number), "{name} v{number} is current, but withdrawn");
        unless!(broken, credential.works() || credential.kept.is_none(), "{name} v{number} keeps a withdrawn value");
    }
    let known = secret.current.is_none_or(|number| secret.versions.contains_key(&number));
    unless!(broken, known, "{name} has no version {:?}, its current one", secret.current);
    unless!(broken, !secret.versions.is_empty(), "{name} has no versions");
}

fn check_names(state: &State, broken: &mut Vec<String>) {
    let mut secrets = BTreeSet::new();
    for secret in state.secrets().values() {
        let names: BTreeSet<_> = secret.versions.values().map(|version| version.name.to_lowercase()).collect();
        unless!(broken, names.len() == secret.versions.len(), "two versions of {} share a name", secret.name);
        for name in names {
            unless!(broken, secrets.insert(name.clone()), "two secrets are called {name}");
        }
    }
    let mut services = BTreeSet::new();
    for service in state.services().values() {
        let name = service.spec.name.to_lowercase();
        unless!(broken, services.insert(name), "two services are called {}", service.spec.name);
    }
}

fn check_service(state: &State, service: &Service, broken: &mut Vec<String>) {
    let name = &service.spec.name;
    let specs: Vec<&ServiceSpec> = std::iter::once(&service.spec).chain(&service.previous).collect();
    for spec in specs {
        for grant in &spec.grants {
            let known = state.secrets().contains_key(&grant.secret);
            unless!(broken, known, "service {name} has a grant to a missing secret {}", grant.secret);
        }
        let sorted = spec.grants.windows(2).all(|pair| pair[0].target < pair[1].target);
        unless!(broken, sorted, "the grants of service {name} are not sorted by target");
    }
    check_runs(state, service, broken);
}

/// Every task needs its run spec to be assigned, and run specs without tasks must be deleted.
fn check_runs(state: &State, service: &Service, broken: &mut Vec<String>) {
    let name = &service.spec.name;
    let mut unused: BTreeSet<u64> = service.earlier.keys().copied().collect();
    for task in state.tasks_of(&service.id) {
        unused.remove(&task.generation);
        let has_run = service.run_of(task.generation).is_some();
        unless!(broken, has_run, "task {} has no run spec of generation {}", task.name, task.generation);
    }
    unless!(broken, unused.is_empty(), "service {name} keeps run specs of generations without tasks: {unused:?}");
    let earlier = service.earlier.keys().all(|earlier| *earlier < service.generation);
    unless!(broken, earlier, "service {name} keeps a run spec of a later generation");
    let status = service.update_status.as_ref();
    let over = |state| matches!(state, UpdateState::Completed | UpdateState::RollbackCompleted);
    let timed = status.is_none_or(|status| over(status.state) == (status.completed_at_ms != 0));
    unless!(broken, timed, "the update of service {name} is over at the wrong time");
}

fn check_task(state: &State, task: &Task, broken: &mut Vec<String>) {
    let name = &task.name;
    let owned = state.services().contains_key(&task.service) || task.desired == TaskState::Remove;
    unless!(broken, owned, "task {name} has no service but is not being removed");
    let placed = task.node.as_ref().is_none_or(|node| {
        state.nodes().contains_key(node) || (!task.is_live() && state.subject_removed(node.as_str()))
    });
    unless!(broken, placed, "task {name} is on a missing node");
    let sorted = task.files.windows(2).all(|pair| pair[0].target < pair[1].target);
    unless!(broken, sorted, "the files of task {name} are not sorted by target");
    for file in &task.files {
        let secret = state.secrets().get(&file.secret);
        let version = secret.and_then(|secret| secret.versions.get(&file.version));
        let exact = version.is_some_and(|version| version.id == file.version_id);
        unless!(broken, exact, "task {name} has a file of a missing version {} v{}", file.secret, file.version);
        if task.is_live() {
            let encrypted = version.is_some_and(|version| version.encrypted.is_some());
            unless!(broken, encrypted, "live task {name} should hold {} whose value is gone", file.target);
            let mut file_records = state.file_records_of_task(&task.id);
            let tracked = task.node.is_none()
                || file_records.any(|(key, file_record)| key.is_of(file) && !file_record.erasure_pending);
            unless!(broken, tracked, "file {} of task {name} has no holding, or an owed one", file.target);
        }
    }
}

fn check_file_record(state: &State, key: &FileRecordKey, file_record: &FileRecord, broken: &mut Vec<String>) {
    let place = || format!("holding of {} v{} at {} on task {}", key.secret, key.version, key.target, key.task);
    // An open copy outlives everything that it refers to.
    if state.unconfirmed_copy(key).is_some() {
        let is_unconfirmed = file_record.state == FileRecordState::Unconfirmed && !file_record.erasure_pending;
        unless!(broken, is_unconfirmed, "{}: an open copy, but a worker is asked about it", place());
        return;
    }
    let task = state.tasks().get(&key.task);
    unless!(broken, task.is_some(), "{}: the task is missing", place());
    let same_node = task.is_none_or(|task| task.node.as_ref() == Some(&key.node));
    unless!(broken, same_node, "{}: the task is on another node", place());
    let removed = !state.nodes().contains_key(&key.node);
    unless!(broken, !removed || !file_record.is_live(), "{}: the node is gone and cannot answer", place());
    let can_confirm = removed || file_record.state != FileRecordState::Unconfirmed;
    unless!(broken, can_confirm, "{}: unconfirmed, but its node still exists", place());
    // A removed secret keeps its holdings until their erasure is confirmed.
    let secret = state.secrets().get(&key.secret);
    unless!(broken, secret.is_some() || file_record.erasure_pending, "{}: the secret is missing", place());
    let version = secret.is_none_or(|secret| secret.versions.contains_key(&key.version));
    unless!(broken, version, "{}: the version is missing", place());
    unless!(broken, !file_record.erasure_pending || file_record.is_live(), "{}: erased and owed", place());
    unless!(
        broken,
        !file_record.verified || file_record.state == FileRecordState::Present,
        "{}: proven, not there",
        place()
    );
    let wanted = task.is_some_and(|task| key.is_needed_by(task));
    let is_accounted_for = wanted || file_record.erasure_pending || !file_record.is_live();
    unless!(broken, is_accounted_for, "{}: not needed by its task, but no erasure is ordered", place());
    if let Some(version) = secret.and_then(|secret| secret.versions.get(&key.version)) {
        let is_settled = version.state != VersionState::Destroyed || !file_record.is_live();
        unless!(broken, is_settled, "{}: its version is destroyed, but the file may still exist", place());
    }
}

fn check_rotations(state: &State, broken: &mut Vec<String>) {
    let mut running = BTreeSet::new();
    for rotation in state.rotations().values() {
        let id = &rotation.id;
        let secret = state.secrets().get(&rotation.secret);
        let known = secret.is_some_and(|secret| secret.versions.contains_key(&rotation.to));
        unless!(broken, known, "rotation {id} is to a missing version");
        let over = rotation.phase.is_final();
        let timed = over == (rotation.finished_at_ms != 0);
        unless!(broken, timed, "rotation {id} is {:?} at the wrong time", rotation.phase);
        unless!(broken, over || running.insert(&rotation.secret), "two rotations of {} run", rotation.secret);
    }
}

fn check_audit(state: &State, broken: &mut Vec<String>) {
    if let Err(sequence) = verify_chain(state.audit()) {
        broken.push(format!("the audit chain is broken at record {sequence}"));
    }
    let newest = state.audit().next_back();
    let (length, head) = newest.map_or((0, [0; 32]), |record| (record.sequence, record.hash));
    unless!(broken, length == state.audit_length(), "the audit's length is not its newest sequence");
    unless!(broken, head == state.audit_head(), "the audit's head is not its newest hash");
    let full = u64::try_from(AUDIT_KEPT).unwrap_or(u64::MAX).min(state.audit_length());
    let kept = u64::try_from(state.audit().len()).unwrap_or(u64::MAX);
    unless!(broken, kept == full, "{kept} audit records are kept instead of {full}");
    let earlier = state.earlier_changes();
    unless!(broken, earlier.is_unbroken(), "the chain of earlier changes is broken");
    unless!(broken, earlier.records.len() <= AUDIT_KEPT, "too many earlier changes are kept");
    let newest = earlier.records.iter().next_back().map_or(0, |record| record.sequence);
    let is_earlier = state.audit().next().is_none_or(|record| newest < record.sequence);
    unless!(broken, is_earlier, "an earlier change is also among the newest records");
}

/// Checks that nodes, operators, join tokens and roots are consistent.
fn check_members(state: &State, broken: &mut Vec<String>) {
    let mut seen = Seen::default();
    for (id, node) in state.nodes() {
        unless!(broken, *id == node.id, "node {id} is stored under another id");
        check_node(state, node, &mut seen, broken);
    }
    check_operators(state, broken);
    check_removed(state, broken);
    if let Some(cluster) = state.cluster() {
        check_tokens(cluster, broken);
        check_roots(cluster, broken);
        let keeps = |node: &Node| node.role == Role::Manager && node.desired_role == Role::Manager;
        unless!(broken, state.nodes().values().any(keeps), "no manager is left");
    }
}

/// Values that must be unique among nodes.
#[derive(Default)]
struct Seen<'a> {
    raft_ids: BTreeSet<u64>,
    keys: BTreeSet<&'a str>,
}

fn check_node<'a>(state: &State, node: &'a Node, seen: &mut Seen<'a>, broken: &mut Vec<String>) {
    let name = &node.hostname;
    let is_worker = node.role == Role::Worker && node.desired_role == Role::Worker;
    unless!(broken, is_worker || node.raft_id != 0, "node {name} should be a manager but has no Raft id");
    let is_only = node.raft_id == 0 || seen.raft_ids.insert(node.raft_id);
    unless!(broken, is_only, "two nodes have the Raft id {}", node.raft_id);
    let is_new = !state.base.retired_raft_ids.contains(&node.raft_id);
    unless!(broken, is_new, "node {name} has a Raft id that was used before");
    let key = node.certificate.key_fingerprint.as_str();
    unless!(broken, key.is_empty() || seen.keys.insert(key), "node {name} has another node's key");
    unless!(broken, !state.subject_removed(node.id.as_str()), "node {name} was removed but still exists");
}

fn check_operators(state: &State, broken: &mut Vec<String>) {
    let mut names = BTreeSet::new();
    for (id, operator) in state.operators() {
        let name = &operator.name;
        unless!(broken, *id == operator.id, "operator {id} is stored under another id");
        unless!(broken, names.insert(name.to_lowercase()), "two operators are called {name}");
        unless!(broken, !state.subject_removed(id.as_str()), "operator {name} was removed but still exists");
        let is_a_node = state.nodes().keys().any(|node| node.as_str() == id.as_str());
        unless!(broken, !is_a_node, "operator {name} has a node's id");
    }
}

fn check_removed(state: &State, broken: &mut Vec<String>) {
    for (id, tombstone) in state.removed() {
        unless!(broken, *id == tombstone.id, "the removed {id} is stored under another id");
        let retired = tombstone.raft_id == 0 || state.base.retired_raft_ids.contains(&tombstone.raft_id);
        unless!(broken, retired, "the Raft id of the removed {id} could be reused");
    }
}

fn check_tokens(cluster: &Cluster, broken: &mut Vec<String>) {
    let worker = &cluster.worker_token;
    let manager = &cluster.manager_token;
    unless!(broken, !worker.is(&manager.digest), "the join tokens for managers and workers are the same");
    let within = |token: &JoinToken| token.max_uses == 0 || token.uses <= token.max_uses;
    unless!(broken, within(worker) && within(manager), "a join token was used more often than allowed");
}

fn check_roots(cluster: &Cluster, broken: &mut Vec<String>) {
    let mut fingerprints = BTreeSet::from([&cluster.root_fingerprint]);
    for root in &cluster.retiring {
        unless!(broken, fingerprints.insert(&root.fingerprint), "the root {} is listed twice", root.fingerprint);
    }
}

/// Checks that the managers' keys and DEK orders are consistent.
fn check_keys(state: &State, broken: &mut Vec<String>) {
    let keys = state.keys();
    let locks = state.cluster().is_some_and(|cluster| cluster.autolock);
    unless!(broken, !locks || keys.unlock_key.is_some(), "autolock is on and no unlock key is known");
    check_unlock_keys(state, keys, broken);
    check_orders(keys, broken);
    for order in keys.unfinished_orders() {
        check_unfinished(state, keys, order, broken);
    }
    for (id, manager) in &keys.managers {
        let in_raft = state.nodes().get(id).is_some_and(Node::is_in_raft);
        unless!(broken, in_raft, "keys of {id}, which is not a manager, are still stored");
        let asked = manager.order <= keys.last_order && manager.kek_epoch <= keys.kept_unlock_key().0;
        unless!(broken, asked, "{id} has unknown orders or unlock keys");
    }
}

fn check_unlock_keys(state: &State, keys: &ClusterKeys, broken: &mut Vec<String>) {
    if let Some(record) = &keys.unlock_key {
        let made = record.epoch > FIRST_UNLOCK_KEY && !record.encrypted.is_empty();
        unless!(broken, made, "the unlock key of epoch {} was never made", record.epoch);
    }
    let epochs = state.managers().map(|node| keys.managers.get(&node.id).map(|keys| keys.kek_epoch));
    let oldest = epochs.min().flatten().unwrap_or(FIRST_UNLOCK_KEY);
    for epoch in keys.earlier.keys() {
        let is_earlier = *epoch < keys.unlock_epoch() && *epoch > FIRST_UNLOCK_KEY;
        unless!(broken, is_earlier, "the unlock key of epoch {epoch} is not an earlier one");
        unless!(broken, *epoch >= oldest, "no manager needs the unlock key of epoch {epoch} any more");
    }
}

fn check_orders(keys: &ClusterKeys, broken: &mut Vec<String>) {
    let numbers: Vec<u64> = keys.orders.iter().map(|order| order.number).collect();
    let ascend = numbers.windows(2).all(|pair| pair[0] < pair[1]);
    unless!(broken, ascend, "the orders are out of order");
    let given = numbers.last().is_none_or(|newest| *newest <= keys.last_order);
    unless!(broken, given, "an order's number can be given again");
    let unfinished = keys.unfinished_orders().count();
    let finished = numbers.len() - unfinished;
    let few = finished <= FINISHED_ORDERS_KEPT && unfinished <= UNFINISHED_ORDERS_MAX;
    unless!(broken, few, "{finished} finished and {unfinished} unfinished orders are too many");
}

fn check_unfinished(state: &State, keys: &ClusterKeys, order: &DekOrder, broken: &mut Vec<String>) {
    let number = order.number;
    let is_erasure_pending = !state.owing(number).is_empty();
    unless!(broken, is_erasure_pending, "every manager has fulfilled order {number}, but it is not finished");
    let fulfilled = keys.managers.iter().filter(|(_, manager)| manager.order >= number);
    let is_complete = order.done.keys().eq(fulfilled.map(|(id, _)| id));
    unless!(broken, is_complete, "order {number} lists other managers than those that have fulfilled it");
}

/// Verifies the chain from the oldest given record on. The error is the sequence of the first record that does not fit.
/// The oldest record's `previous` is not checked, unless the record is the very first, which must have zeros.
pub fn verify_chain(records: impl IntoIterator<Item: Borrow<AuditRecord>>) -> Result<(), u64> {
    let mut before: Option<(u64, [u8; 32])> = None;
    for record in records {
        let record = record.borrow();
        let follows = match before {
            Some((sequence, hash)) => sequence.checked_add(1) == Some(record.sequence) && record.previous == hash,
            None => record.sequence > 1 || (record.sequence == 1 && record.previous == [0; 32]),
        };
        if !follows || record.hash != record.expected_hash() {
            return Err(record.sequence);
        }
        before = Some((record.sequence, record.hash));
    }
    Ok(())
}

impl EarlierChanges {
    /// Whether every record is complete and in its place.
    pub(crate) fn is_unbroken(&self) -> bool {
        let is_whole = self.records.iter().all(|record| record.hash == record.expected_hash());
        is_whole && self.records.iter().fold(self.base, |before, record| chain_hash(&before, &record)) == self.head
    }
}
