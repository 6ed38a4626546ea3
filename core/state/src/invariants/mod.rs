//! Checks the invariants of the whole state, and describes each violation. Tests run this check after every command,
//! and managers run it before they restore a backup.

#[cfg(test)]
mod tests;

use std::borrow::Borrow;
use std::collections::BTreeSet;

use crate::model::audit::{AUDIT_KEPT, AuditArchive, AuditRecord, chain_hash};
use crate::model::cluster::{Cluster, JoinToken};
use crate::model::file_record::{FileRecord, FileRecordKey, FileRecordState};
use crate::model::keys::{ClusterKeys, DekOrder, FINISHED_ORDERS_KEPT, FIRST_UNLOCK_KEY_EPOCH, UNFINISHED_ORDERS_MAX};
use crate::model::node::{NO_RAFT_ID, Node, Role};
use crate::model::secret::{Secret, Version, VersionState};
use crate::model::service::{Grant, Service};
use crate::model::task::{SecretFile, Task, TaskState};
use crate::store::State;
use crate::store::indexes::Indexes;

/// Adds the message to the list of violations unless the condition holds.
macro_rules! ensure {
    ($violations:ident, $condition:expr, $($message:tt)+) => {
        if !$condition {
            $violations.push(format!($($message)+));
        }
    };
}

impl State {
    /// Describes every broken invariant. The list is empty if the state is valid. This reads the whole state.
    pub fn invariant_violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        check_members(self, &mut violations);
        check_keys(self, &mut violations);
        for (id, secret) in self.secrets() {
            ensure!(violations, *id == secret.id, "secret {id} is stored under another id");
            check_secret(self, secret, &mut violations);
        }
        check_unique_names(self, &mut violations);
        for service in self.services().values() {
            check_service(self, service, &mut violations);
        }
        for task in self.tasks().values() {
            check_task(self, task, &mut violations);
        }
        check_file_records(self, &mut violations);
        check_rotations(self, &mut violations);
        check_audit(self, &mut violations);

        let networks_match_keys = self.networks().iter().all(|(name, network)| *name == network.name);
        ensure!(violations, networks_match_keys, "a network is stored under another name");
        // `Indexes::build` does not compute the hash, so copy it to leave it out of the comparison.
        let rebuilt_indexes = Indexes { hash: self.indexes.hash.clone(), ..Indexes::build(self) };
        ensure!(violations, self.indexes == rebuilt_indexes, "the indexes differ from the facts");
        violations
    }
}

/// Checks a secret's versions and credentials, and that its current version exists.
fn check_secret(state: &State, secret: &Secret, violations: &mut Vec<String>) {
    let name = &secret.name;
    for version in secret.versions.values() {
        check_version(state, secret, version, violations);
    }

    for (key, credential) in state.credentials_of(&secret.id) {
        let number = key.version;
        ensure!(violations, secret.versions.contains_key(&number), "{name} has a credential of no version: v{number}");
        if secret.current == Some(number) {
            ensure!(violations, credential.must_keep_working(), "{name} v{number} is current, but withdrawn");
        }
        if credential.retained_value.is_some() {
            ensure!(violations, credential.works(), "{name} v{number} keeps a withdrawn value");
        }
    }

    let current_exists = secret.current.is_none_or(|number| secret.versions.contains_key(&number));
    ensure!(violations, current_exists, "{name} has no version {:?}, its current one", secret.current);
    ensure!(violations, !secret.versions.is_empty(), "{name} has no versions");
}

/// Checks that a version's state agrees with its secret, its value and its pending erasures.
fn check_version(state: &State, secret: &Secret, version: &Version, violations: &mut Vec<String>) {
    let Secret { name, current, .. } = secret;
    let Version { number, state: version_state, .. } = *version;

    let current_agrees = (version_state == VersionState::Current) == (*current == Some(number));
    ensure!(violations, current_agrees, "{name} v{number} is {version_state:?} and the current version is {current:?}");
    let value_agrees = version_state.is_without_value() == version.encrypted.is_none();
    ensure!(violations, value_agrees, "{name} v{number} is {version_state:?} but its sealed value does not match");

    // A revoked version becomes `Destroyed` once its erasures are confirmed and its retire hook no longer needs the
    // value. If it waited for neither, it would stay `Revoked` forever.
    if version_state == VersionState::Revoked {
        let is_waiting =
            state.has_pending_erasure(&secret.id, number) || state.retains_revoked_value(&secret.id, number);
        ensure!(violations, is_waiting, "{name} v{number} is revoked but no erasure is unconfirmed");
    }
}

/// Checks that the names of all versions of all secrets are unique, and those of all services.
fn check_unique_names(state: &State, violations: &mut Vec<String>) {
    let mut secret_names = BTreeSet::new();
    for secret in state.secrets().values() {
        let names: BTreeSet<_> = secret.versions.values().map(|version| version.name.to_lowercase()).collect();
        ensure!(violations, names.len() == secret.versions.len(), "two versions of {} share a name", secret.name);
        for name in names {
            ensure!(violations, secret_names.insert(name.clone()), "two secrets are called {name}");
        }
    }

    let mut service_names = BTreeSet::new();
    for service in state.services().values() {
        let name = &service.spec.name;
        ensure!(violations, service_names.insert(name.to_lowercase()), "two services are called {name}");
    }
}

fn check_service(state: &State, service: &Service, violations: &mut Vec<String>) {
    let name = &service.spec.name;
    check_grants(state, name, &service.spec.grants, violations);
    check_grants(state, name, service.previous_grants(), violations);
    check_run_specs(state, service, violations);
    if let Some(status) = &service.update_status {
        let time_agrees = status.state.is_finished() == (status.completed_at_ms != 0);
        ensure!(violations, time_agrees, "the update of service {name} is over at the wrong time");
    }
}

/// Checks that the grants of one spec refer to existing secrets, and are sorted by target.
fn check_grants(state: &State, service: &str, grants: &[Grant], violations: &mut Vec<String>) {
    for Grant { secret, .. } in grants {
        let secret_exists = state.secrets().contains_key(secret);
        ensure!(violations, secret_exists, "service {service} has a grant to a missing secret {secret}");
    }
    let is_sorted = grants.is_sorted_by(|one, next| one.target < next.target);
    ensure!(violations, is_sorted, "the grants of service {service} are not sorted by target");
}

/// Checks that the service has the run spec of each of its tasks, and no earlier run spec without a task.
fn check_run_specs(state: &State, service: &Service, violations: &mut Vec<String>) {
    let name = &service.spec.name;
    let mut unused: BTreeSet<u64> = service.earlier_run_specs.keys().copied().collect();
    for task in state.tasks_of(&service.id) {
        unused.remove(&task.generation);
        let has_run_spec = service.run_spec_of(task.generation).is_some();
        ensure!(violations, has_run_spec, "task {} has no run spec of generation {}", task.name, task.generation);
    }
    ensure!(violations, unused.is_empty(), "service {name} keeps run specs of generations without tasks: {unused:?}");
    let all_are_earlier = service.earlier_run_specs.keys().all(|generation| *generation < service.generation);
    ensure!(violations, all_are_earlier, "service {name} keeps a run spec of a later generation");
}

fn check_task(state: &State, task: &Task, violations: &mut Vec<String>) {
    let name = &task.name;
    if !state.services().contains_key(&task.service) {
        ensure!(violations, task.desired == TaskState::Remove, "task {name} has no service but is not being removed");
    }
    if let Some(node) = &task.node
        && !state.nodes().contains_key(node)
    {
        let has_stopped_on_removed_node = !task.is_live() && state.is_subject_removed(node.as_str());
        ensure!(violations, has_stopped_on_removed_node, "task {name} is on a missing node");
    }

    let is_sorted = task.files.is_sorted_by(|one, next| one.target < next.target);
    ensure!(violations, is_sorted, "the files of task {name} are not sorted by target");
    for file in &task.files {
        check_task_file(state, task, file, violations);
    }
}

/// Checks that a task's file refers to an existing version. If the task is live, the version must also have its value,
/// and the file must be tracked once the task is placed.
fn check_task_file(state: &State, task: &Task, file: &SecretFile, violations: &mut Vec<String>) {
    let name = &task.name;
    let version = state.version(&file.secret, file.version);
    let version_exists = version.is_some_and(|version| version.id == file.version_id);
    ensure!(
        violations,
        version_exists,
        "task {name} has a file of a missing version {} v{}",
        file.secret,
        file.version
    );
    if !task.is_live() {
        return;
    }

    let has_value = version.is_some_and(|version| version.encrypted.is_some());
    ensure!(violations, has_value, "live task {name} should hold {} whose value is gone", file.target);
    if task.node.is_some() {
        let is_tracked = state
            .file_records_of_task(&task.id)
            .any(|(key, file_record)| key.matches_file(file) && !file_record.erasure_pending);
        ensure!(violations, is_tracked, "file {} of task {name} has no holding, or an owed one", file.target);
    }
}

/// Checks each file record. Also checks that every recorded read of a file and every unconfirmed copy belongs to an
/// existing file record.
fn check_file_records(state: &State, violations: &mut Vec<String>) {
    for (key, file_record) in state.file_records() {
        for problem in file_record_problems(state, key, file_record) {
            let FileRecordKey { secret, version, target, task, .. } = key;
            violations.push(format!("holding of {secret} v{version} at {target} on task {task}: {problem}"));
        }
    }
    for key in state.secrets.reads.keys() {
        let has_record = state.file_records().contains_key(key);
        ensure!(violations, has_record, "a reading of {} v{} belongs to no holding", key.secret, key.version);
    }
    for key in state.secrets.unconfirmed_copies.keys().chain(state.secrets.memory_copies.keys()) {
        let has_record = state.file_records().contains_key(key);
        ensure!(violations, has_record, "an open copy of {} v{} belongs to no holding", key.secret, key.version);
    }
}

/// Lists the ways in which a file record contradicts its task, its node, its secret or itself.
fn file_record_problems(state: &State, key: &FileRecordKey, file_record: &FileRecord) -> Vec<String> {
    let mut problems = Vec::new();
    let is_unconfirmed = file_record.state == FileRecordState::Unconfirmed;
    let is_live = file_record.is_live();
    let erasure_pending = file_record.erasure_pending;

    // The record of an unconfirmed copy stays even after its task, node or secret is removed, so the checks below do
    // not apply to it.
    if state.unconfirmed_copy(key).is_some() {
        ensure!(problems, is_unconfirmed && !erasure_pending, "an open copy, but a worker is asked about it");
        return problems;
    }

    // So does the record of an erased file whose value a program may still have.
    if !is_live && state.secrets.memory_copies.contains_key(key) {
        ensure!(problems, !erasure_pending, "erased and owed");
        return problems;
    }

    let task = state.tasks().get(&key.task);
    match task {
        Some(task) => ensure!(problems, task.node.as_ref() == Some(&key.node), "the task is on another node"),
        None => problems.push("the task is missing".to_owned()),
    }
    if state.nodes().contains_key(&key.node) {
        ensure!(problems, !is_unconfirmed, "unconfirmed, but its node still exists");
    } else {
        ensure!(problems, !is_live, "the node is gone and cannot answer");
    }
    let version = state.version(&key.secret, key.version);
    if state.secrets().contains_key(&key.secret) {
        ensure!(problems, version.is_some(), "the version is missing");
    } else {
        // A removed secret keeps its file records only until their erasure is confirmed.
        ensure!(problems, erasure_pending, "the secret is missing");
    }

    if erasure_pending {
        ensure!(problems, is_live, "erased and owed");
    }
    if file_record.verified {
        ensure!(problems, file_record.state == FileRecordState::Present, "proven, not there");
    }
    if is_live {
        let is_needed = task.is_some_and(|task| key.is_needed_by(task));
        ensure!(problems, is_needed || erasure_pending, "not needed by its task, but no erasure is ordered");
        let is_destroyed = version.is_some_and(|version| version.state == VersionState::Destroyed);
        ensure!(problems, !is_destroyed, "its version is destroyed, but the file may still exist");
    }
    problems
}

fn check_rotations(state: &State, violations: &mut Vec<String>) {
    let mut rotating_secrets = BTreeSet::new();
    for rotation in state.rotations().values() {
        let id = &rotation.id;
        let version_exists = state.version(&rotation.secret, rotation.to).is_some();
        ensure!(violations, version_exists, "rotation {id} is to a missing version");
        let time_agrees = rotation.phase.is_final() == (rotation.finished_at_ms != 0);
        ensure!(violations, time_agrees, "rotation {id} is {:?} at the wrong time", rotation.phase);
        if !rotation.phase.is_final() {
            ensure!(violations, rotating_secrets.insert(&rotation.secret), "two rotations of {} run", rotation.secret);
        }
    }
}

/// Checks the hash chains and the lengths of the audit log and of its archive, which holds older changes by operators.
fn check_audit(state: &State, violations: &mut Vec<String>) {
    if let Err(sequence) = verify_chain(state.audit()) {
        violations.push(format!("the audit chain is broken at record {sequence}"));
    }
    let (newest_sequence, newest_hash) = match state.audit().next_back() {
        Some(newest) => (newest.sequence, newest.hash),
        None => (0, [0; 32]),
    };
    ensure!(violations, newest_sequence == state.audit_length(), "the audit's length is not its newest sequence");
    ensure!(violations, newest_hash == state.audit_head(), "the audit's head is not its newest hash");
    let expected_count = u64::try_from(AUDIT_KEPT).unwrap_or(u64::MAX).min(state.audit_length());
    let count = u64::try_from(state.audit().len()).unwrap_or(u64::MAX);
    ensure!(violations, count == expected_count, "{count} audit records are kept instead of {expected_count}");

    let archive = state.earlier_changes();
    ensure!(violations, archive.is_unbroken(), "the chain of earlier changes is broken");
    ensure!(violations, archive.records.len() <= AUDIT_KEPT, "too many earlier changes are kept");
    let last_archived = archive.records.iter().next_back().map(|record| record.sequence);
    let archive_is_older = state.audit().next().is_none_or(|oldest| last_archived.unwrap_or(0) < oldest.sequence);
    ensure!(violations, archive_is_older, "an earlier change is also among the newest records");
}

/// Checks that nodes, operators, join tokens and roots are consistent.
fn check_members(state: &State, violations: &mut Vec<String>) {
    check_nodes(state, violations);
    check_operators(state, violations);
    check_tombstones(state, violations);
    if let Some(cluster) = state.cluster() {
        check_tokens(cluster, violations);
        check_roots(cluster, violations);
        ensure!(violations, state.nodes().values().any(Node::is_manager_and_stays_one), "no manager is left");
    }
}

fn check_nodes(state: &State, violations: &mut Vec<String>) {
    let mut raft_ids = BTreeSet::new();
    let mut keys = BTreeSet::new();
    for (id, node) in state.nodes() {
        let name = &node.hostname;
        ensure!(violations, *id == node.id, "node {id} is stored under another id");

        if node.is_in_raft() {
            ensure!(violations, raft_ids.insert(node.raft_id), "two nodes have the Raft id {}", node.raft_id);
        } else {
            let is_worker = node.role == Role::Worker && node.desired_role == Role::Worker;
            ensure!(violations, is_worker, "node {name} should be a manager but has no Raft id");
        }
        let is_raft_id_retired = state.nodes.retired_raft_ids.contains(&node.raft_id);
        ensure!(violations, !is_raft_id_retired, "node {name} has a Raft id that was used before");

        let key = node.certificate.key_fingerprint.as_str();
        ensure!(violations, key.is_empty() || keys.insert(key), "node {name} has another node's key");
        ensure!(violations, !state.is_subject_removed(node.id.as_str()), "node {name} was removed but still exists");
    }
}

fn check_operators(state: &State, violations: &mut Vec<String>) {
    let mut names = BTreeSet::new();
    for (id, operator) in state.operators() {
        let name = &operator.name;
        ensure!(violations, *id == operator.id, "operator {id} is stored under another id");
        ensure!(violations, names.insert(name.to_lowercase()), "two operators are called {name}");
        ensure!(violations, !state.is_subject_removed(id.as_str()), "operator {name} was removed but still exists");
        let is_a_node = state.nodes().keys().any(|node| node.as_str() == id.as_str());
        ensure!(violations, !is_a_node, "operator {name} has a node's id");
    }
}

fn check_tombstones(state: &State, violations: &mut Vec<String>) {
    for (id, tombstone) in state.removed() {
        ensure!(violations, *id == tombstone.id, "the removed {id} is stored under another id");
        if tombstone.raft_id != NO_RAFT_ID {
            let is_raft_id_retired = state.nodes.retired_raft_ids.contains(&tombstone.raft_id);
            ensure!(violations, is_raft_id_retired, "the Raft id of the removed {id} could be reused");
        }
    }
}

fn check_tokens(cluster: &Cluster, violations: &mut Vec<String>) {
    let worker = &cluster.worker_token;
    let manager = &cluster.manager_token;
    ensure!(violations, !worker.has_digest(&manager.digest), "the join tokens for managers and workers are the same");
    ensure!(violations, !is_overused(worker) && !is_overused(manager), "a join token was used more often than allowed");
}

fn is_overused(token: &JoinToken) -> bool {
    token.max_uses != 0 && token.uses > token.max_uses
}

fn check_roots(cluster: &Cluster, violations: &mut Vec<String>) {
    let mut fingerprints = BTreeSet::from([&cluster.root_fingerprint]);
    for root in &cluster.retiring {
        ensure!(violations, fingerprints.insert(&root.fingerprint), "the root {} is listed twice", root.fingerprint);
    }
}

/// Checks that the managers' keys and DEK orders are consistent.
fn check_keys(state: &State, violations: &mut Vec<String>) {
    let keys = state.keys();
    if state.cluster().is_some_and(|cluster| cluster.autolock) {
        ensure!(violations, keys.unlock_key.is_some(), "autolock is on and no unlock key is known");
    }
    check_unlock_keys(state, keys, violations);
    check_dek_orders(keys, violations);
    for dek_order in keys.unfinished_orders() {
        check_unfinished_order(state, keys, dek_order, violations);
    }

    let (confirmed_epoch, _) = keys.confirmed_unlock_key();
    for (id, reported) in &keys.managers {
        let is_manager = state.nodes().get(id).is_some_and(Node::is_in_raft);
        ensure!(violations, is_manager, "keys of {id}, which is not a manager, are still stored");
        let is_plausible = reported.dek_order <= keys.last_dek_order && reported.kek_epoch <= confirmed_epoch;
        ensure!(violations, is_plausible, "{id} has unknown orders or unlock keys");
    }
}

/// Checks that the current unlock key is valid, and that only earlier keys that a manager may need are stored.
fn check_unlock_keys(state: &State, keys: &ClusterKeys, violations: &mut Vec<String>) {
    if let Some(record) = &keys.unlock_key {
        let is_valid = record.epoch > FIRST_UNLOCK_KEY_EPOCH && !record.encrypted.is_empty();
        ensure!(violations, is_valid, "the unlock key of epoch {} was never made", record.epoch);
    }
    let oldest_needed = state.oldest_reported_unlock_epoch().unwrap_or(FIRST_UNLOCK_KEY_EPOCH);
    for epoch in keys.earlier_unlock_keys.keys() {
        let is_earlier = *epoch < keys.unlock_epoch() && *epoch > FIRST_UNLOCK_KEY_EPOCH;
        ensure!(violations, is_earlier, "the unlock key of epoch {epoch} is not an earlier one");
        ensure!(violations, *epoch >= oldest_needed, "no manager needs the unlock key of epoch {epoch} any more");
    }
}

/// Checks the numbering of the DEK orders, and that there are not too many.
fn check_dek_orders(keys: &ClusterKeys, violations: &mut Vec<String>) {
    let numbers: Vec<u64> = keys.dek_orders.iter().map(|dek_order| dek_order.number).collect();
    ensure!(violations, numbers.is_sorted_by(|one, next| one < next), "the orders are out of order");
    let next_number_is_unused = numbers.last().is_none_or(|newest| *newest <= keys.last_dek_order);
    ensure!(violations, next_number_is_unused, "an order's number can be given again");

    let unfinished = keys.unfinished_orders().count();
    let finished = numbers.len() - unfinished;
    let is_within_limits = finished <= FINISHED_ORDERS_KEPT && unfinished <= UNFINISHED_ORDERS_MAX;
    ensure!(violations, is_within_limits, "{finished} finished and {unfinished} unfinished orders are too many");
}

/// Checks that an unfinished order to replace the data-encryption keys has a manager that has yet to fulfil it, and
/// that its `done` list names exactly the managers that have reported fulfilling it.
fn check_unfinished_order(state: &State, keys: &ClusterKeys, dek_order: &DekOrder, violations: &mut Vec<String>) {
    let number = dek_order.number;
    let has_pending_managers = !state.pending_managers(number).is_empty();
    ensure!(violations, has_pending_managers, "every manager has fulfilled order {number}, but it is not finished");
    let fulfilled_by = keys.managers.iter().filter(|(_, reported)| reported.dek_order >= number).map(|(id, _)| id);
    let list_agrees = dek_order.done.keys().eq(fulfilled_by);
    ensure!(violations, list_agrees, "order {number} lists other managers than those that have fulfilled it");
}

/// Verifies the hash chain of consecutive audit records, oldest first. The error is the sequence number of the first
/// invalid record.
///
/// The first of the given records has no predecessor to compare with, so its `previous` hash is not checked. The
/// exception is record number 1, whose `previous` must be all zeros.
pub fn verify_chain(records: impl IntoIterator<Item: Borrow<AuditRecord>>) -> Result<(), u64> {
    let mut predecessor: Option<(u64, [u8; 32])> = None;
    for record in records {
        let record = record.borrow();
        let is_linked = match predecessor {
            Some((sequence, hash)) => sequence.checked_add(1) == Some(record.sequence) && record.previous == hash,
            None => record.sequence > 1 || (record.sequence == 1 && record.previous == [0; 32]),
        };
        if !is_linked || record.hash != record.expected_hash() {
            return Err(record.sequence);
        }
        predecessor = Some((record.sequence, record.hash));
    }
    Ok(())
}

impl AuditArchive {
    /// Whether the archive is intact: every record matches its own hash, and the records in order lead from the hash at
    /// the start of the chain (`base`) to the one at its end (`head`).
    pub(crate) fn is_unbroken(&self) -> bool {
        let mut hash = self.base;
        for record in self.records.iter() {
            if record.hash != record.expected_hash() {
                return false;
            }
            hash = chain_hash(&hash, &record);
        }
        hash == self.head
    }
}
