//! Maintains the state's lookup indexes, and a hash of all objects that is updated with each change.
//!
//! Thanks to both, the cost of a command depends on what it changes, and not on the size of the state.
//!
//! Neither is stored in snapshots. They are rebuilt when a snapshot is decoded, and the invariant check verifies that
//! the indexes match the objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;

use crate::event::ObjectKey;
use crate::model::file_record::{FileRecord, FileRecordKey};
use crate::model::ids::{NodeId, OperatorId, RotationId, SecretId, ServiceId, TaskId};
use crate::model::node::Node;
use crate::model::operator::Operator;
use crate::model::rotation::Rotation;
use crate::model::secret::{ExpiringVersion, Secret};
use crate::model::service::Service;
use crate::model::task::Task;
use crate::refusal::Noun;
use crate::store::State;
use crate::store::names::Names;
use crate::store::objects::Objects;
use crate::store::set_hash::SetHash;

/// A map with several values for each key. A key without values has no entry, so that equal contents compare equal.
pub(crate) type Groups<K, V> = BTreeMap<K, BTreeSet<V>>;

/// Whether an object is being added to an index or removed from it. A change of an object is a removal of its old form
/// followed by an addition of its new one.
#[derive(Clone, Copy)]
pub(crate) enum IndexChange {
    Add,
    Remove,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Indexes {
    /// The nodes by the fingerprint of their public key. Nodes without a fingerprint are omitted.
    pub(crate) nodes_by_key: Names<Node>,
    /// The nodes that have a Raft id; see [`State::managers`].
    pub(crate) managers: BTreeSet<NodeId>,
    pub(crate) operator_names: Names<Operator>,
    /// The secrets by name, such as `db`. To also match a version's name, such as `db_v2`, use [`State::secret_named`].
    pub(crate) secret_names: Names<Secret>,
    pub(crate) service_names: Names<Service>,
    /// Services whose spec or previous spec grants the secret.
    pub(crate) services_by_secret: Groups<SecretId, ServiceId>,
    pub(crate) tasks_by_service: Groups<ServiceId, TaskId>,
    pub(crate) tasks_by_node: Groups<NodeId, TaskId>,
    /// Tasks with a file of the secret.
    pub(crate) tasks_by_secret: Groups<SecretId, TaskId>,
    pub(crate) file_records_by_task: Groups<TaskId, FileRecordKey>,
    /// This includes the records that have outlived their tasks.
    pub(crate) file_records_by_node: Groups<NodeId, FileRecordKey>,
    pub(crate) rotations_by_secret: Groups<SecretId, RotationId>,
    pub(crate) running_rotations: BTreeSet<RotationId>,
    /// Tasks that should run and have no node yet.
    pub(crate) tasks_without_node: BTreeSet<TaskId>,
    pub(crate) secrets: SecretIndexes,
    /// The incremental hash of all objects, and of the other data that grows with the cluster. It is part of the
    /// state's digest.
    pub(crate) hash: SetHash,
}

/// Indexes of the secrets that may need action from the leader or attention from a client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SecretIndexes {
    /// Secrets with a schedule.
    pub(crate) scheduled: BTreeSet<SecretId>,
    /// The old versions of those secrets that keep old versions for a limited time, sorted by when each is due to be
    /// destroyed.
    pub(crate) expiring: BTreeSet<ExpiringVersion>,
    /// Secrets with a maximum age, sorted by when their current version reaches it.
    pub(crate) by_max_age_deadline: BTreeSet<(i64, SecretId)>,
    /// Secrets without a current version.
    pub(crate) without_value: BTreeSet<SecretId>,
    /// Secrets whose last rotation failed or could not begin, or whose revoked versions are not erased everywhere.
    pub(crate) with_problems: BTreeSet<SecretId>,
}

impl SecretIndexes {
    /// Adds a secret to the indexes that apply to it, or removes it from them.
    fn update(&mut self, id: &SecretId, secret: &Secret, change: IndexChange) {
        if secret.schedule.is_some() {
            update_set(&mut self.scheduled, id.clone(), change);
        }
        if secret.has_problem() {
            update_set(&mut self.with_problems, id.clone(), change);
        }

        match secret.current_version() {
            None => update_set(&mut self.without_value, id.clone(), change),
            Some(current) if secret.max_age_ms > 0 => {
                let max_age_ms = i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX);
                let due_ms = current.created_at_ms.saturating_add(max_age_ms);
                update_set(&mut self.by_max_age_deadline, (due_ms, id.clone()), change);
            }
            Some(_) => {}
        }

        // `keep_ms` is how long an old version is kept. 0 means no limit.
        if secret.keep_ms > 0 {
            let keep_ms = i64::try_from(secret.keep_ms).unwrap_or(i64::MAX);
            for version in secret.versions.values().filter(|version| version.is_old()) {
                let expires_at_ms = version.state_since_ms.saturating_add(keep_ms);
                let entry = ExpiringVersion { expires_at_ms, secret: id.clone(), version: version.number };
                update_set(&mut self.expiring, entry, change);
            }
        }
    }
}

impl Indexes {
    /// Builds all indexes from the objects. The hash is left empty; [`hash_all_entries`] computes it.
    pub(crate) fn build(state: &State) -> Self {
        let mut indexes = Self::default();
        indexes.add_all::<NodeId>(state);
        indexes.add_all::<OperatorId>(state);
        indexes.add_all::<SecretId>(state);
        indexes.add_all::<ServiceId>(state);
        indexes.add_all::<TaskId>(state);
        indexes.add_all::<RotationId>(state);
        indexes.add_all::<FileRecordKey>(state);
        indexes
    }

    fn add_all<I: Id>(&mut self, state: &State) {
        for (id, object) in I::objects(state).iter_arcs() {
            id.update_indexes(object, self, IndexChange::Add);
        }
    }

    /// Adds an object to the indexes and the hash, or removes it from them.
    pub(crate) fn update<I: Id>(&mut self, id: &I, object: &Arc<I::Object>, change: IndexChange) {
        #[cfg(test)]
        UPDATE_CALL_COUNT.set(UPDATE_CALL_COUNT.get() + 1);
        self.hash_entry(I::MAP, id, &**object, change);
        id.update_indexes(object, self, change);
    }

    /// Adds one key and value of a map in the state to the incremental hash, or removes them from it. `map` is the name
    /// that identifies that map in the hash.
    pub(crate) fn hash_entry(&mut self, map: &str, key: &impl Serialize, value: &impl Serialize, change: IndexChange) {
        self.hash.update(&(map, key, value), change);
    }
}

/// Computes [`Indexes::hash`] from scratch.
pub(crate) fn hash_all_entries(state: &State) -> SetHash {
    let mut hash = SetHash::default();
    hash_all(&mut hash, NodeId::MAP, &state.nodes.all);
    hash_all(&mut hash, OperatorId::MAP, &state.access.operators);
    hash_all(&mut hash, SecretId::MAP, &state.secrets.all);
    hash_all(&mut hash, ServiceId::MAP, &state.services.all);
    hash_all(&mut hash, TaskId::MAP, &state.services.tasks);
    hash_all(&mut hash, RotationId::MAP, &state.secrets.rotations);
    hash_all(&mut hash, FileRecordKey::MAP, &state.secrets.file_records);
    hash_all(&mut hash, REMOVED, &state.access.removed);
    hash_all(&mut hash, READS, &state.secrets.reads);
    hash_all(&mut hash, NODE_INFO, &state.nodes.info);
    hash_all(&mut hash, NETWORKS, &state.services.networks);
    hash_all(&mut hash, RUNNERS, &state.access.runners);
    hash_all(&mut hash, RUNNER_NODES, &state.nodes.runners);
    hash_all(&mut hash, UNCONFIRMED_COPIES, &state.secrets.unconfirmed_copies);
    hash_all(&mut hash, ISSUER_CAS, &state.access.issuer_cas);
    hash_all(&mut hash, VALUE_EXPIRIES, &state.secrets.value_expiries);
    hash_field(&mut hash, MONITORING, &state.monitoring.alerts, IndexChange::Add);
    hash_field(&mut hash, TEAMS, &state.access.teams, IndexChange::Add);
    hash_all(&mut hash, SUSPECT_MACHINES, &state.nodes.suspect_machines);
    hash_all(&mut hash, RETIRE_HOOKS, &state.secrets.retire_hooks);
    hash_all(&mut hash, OPEN_ACCESS, &state.access.history.open);
    hash_all(&mut hash, ENDED_ACCESS, &state.access.history.ended);
    hash_field(&mut hash, ACCESS_SINCE, &state.access.history.complete_since_ms, IndexChange::Add);
    hash_all(&mut hash, CREDENTIALS, &state.secrets.credentials);
    hash_all(&mut hash, REMOVED_WITH_CREDENTIALS, &state.secrets.removed_with_credentials);
    hash_all(&mut hash, ROTATE_HOURS, &state.secrets.rotate_hours);
    hash_all(&mut hash, SAME_VALUES, &state.secrets.same_values);
    hash_all(&mut hash, SYNCING, &state.services.syncing);
    hash_all(&mut hash, MEMORY_COPIES, &state.secrets.memory_copies);
    hash_all(&mut hash, REVOKED_GRANTS, &state.services.revoked_grants);
    hash_all(&mut hash, RETIRE_AFTER, &state.secrets.retire_after);
    hash_all(&mut hash, ACCOUNT_NOTES, &state.secrets.account_notes);
    hash_all(&mut hash, DATABASE_CHECKS, &state.secrets.database_checks);
    hash_all(&mut hash, RETIRED_KEYS, &state.secrets.retired_keys);
    hash_all(&mut hash, SHARED_VALUES, &state.secrets.shared_values);
    hash_all(&mut hash, SHARED_SETTINGS, &state.secrets.shared_settings);
    hash_all(&mut hash, ERASED_KEYS, &state.secrets.erased_keys);
    hash_field(&mut hash, RESTORE_CONFIRMED, &state.restore_confirmed_at_ms, IndexChange::Add);
    hash_all(&mut hash, ERASE_OLD, state.secrets.erase_old.iter().map(|rotation| (rotation, &())));
    hash
}

/// Adds a field of the state to the hash, or removes it. A field with its default value is skipped, so that fields of
/// newer formats do not change the hash of an older state.
pub(crate) fn hash_field<T: Default + PartialEq + Serialize>(
    hash: &mut SetHash,
    name: &str,
    field: &T,
    change: IndexChange,
) {
    if *field != T::default() {
        hash.update(&(name, field), change);
    }
}

/// Adds all entries of the map with this name to the hash.
fn hash_all<K: Serialize, V: Serialize>(hash: &mut SetHash, map: &str, entries: impl IntoIterator<Item = (K, V)>) {
    for (key, value) in entries {
        hash.update(&(map, key, value), IndexChange::Add);
    }
}

// The names under which maps and fields enter the hash. They are part of the digest, so their values must never change.
pub(crate) const REMOVED: &str = "removed";
pub(crate) const READS: &str = "reads";
pub(crate) const NODE_INFO: &str = "node_facts";
pub(crate) const NETWORKS: &str = "networks";
pub(crate) const RUNNERS: &str = "runners";
pub(crate) const RUNNER_NODES: &str = "runner_nodes";
pub(crate) const SUSPECT_MACHINES: &str = "suspect machines";
pub(crate) const UNCONFIRMED_COPIES: &str = "open_copies";
pub(crate) const ISSUER_CAS: &str = "issuer_cas";
pub(crate) const VALUE_EXPIRIES: &str = "value_ends";
pub(crate) const RETIRE_HOOKS: &str = "retire_hooks";
pub(crate) const CREDENTIALS: &str = "credentials";
pub(crate) const REMOVED_WITH_CREDENTIALS: &str = "removed_with_credentials";
pub(crate) const SYNCING: &str = "syncing";
pub(crate) const ROTATE_HOURS: &str = "rotate_hours";
pub(crate) const MEMORY_COPIES: &str = "memory_copies";
pub(crate) const REVOKED_GRANTS: &str = "revoked_grants";
pub(crate) const RETIRE_AFTER: &str = "retire_after";
pub(crate) const ACCOUNT_NOTES: &str = "account_notes";
pub(crate) const DATABASE_CHECKS: &str = "database_checks";
pub(crate) const RETIRED_KEYS: &str = "retired_keys";
pub(crate) const SHARED_VALUES: &str = "shared_values";
pub(crate) const SHARED_SETTINGS: &str = "shared_settings";
pub(crate) const ERASED_KEYS: &str = "erased_keys";
pub(crate) const SAME_VALUES: &str = "same_values";
pub(crate) const RESTORE_CONFIRMED: &str = "restore_confirmed";
pub(crate) const MONITORING: &str = "monitoring";
pub(crate) const TEAMS: &str = "teams";
pub(crate) const OPEN_ACCESS: &str = "open_access";
pub(crate) const ENDED_ACCESS: &str = "ended_access";
pub(crate) const ACCESS_SINCE: &str = "access_since";
pub(crate) const ERASE_OLD: &str = "erase_old";

#[cfg(test)]
thread_local! {
    /// Counts the calls of [`Indexes::update`], to test that the cost of a change does not depend on the size of the
    /// state.
    pub(crate) static UPDATE_CALL_COUNT: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Adds a value to the group with this key, or removes it.
fn update_group<K: Ord + Clone, V: Ord + Clone>(groups: &mut Groups<K, V>, key: &K, value: &V, change: IndexChange) {
    match change {
        IndexChange::Add => _ = groups.entry(key.clone()).or_default().insert(value.clone()),
        IndexChange::Remove => {
            let Some(values) = groups.get_mut(key) else { return };
            values.remove(value);
            if values.is_empty() {
                groups.remove(key);
            }
        }
    }
}

fn update_set<V: Ord>(set: &mut BTreeSet<V>, value: V, change: IndexChange) {
    match change {
        IndexChange::Add => set.insert(value),
        IndexChange::Remove => set.remove(&value),
    };
}

/// The id type of one kind of object, such as nodes or secrets. It tells generic code in which map of the state those
/// objects are stored, and how they are indexed.
pub(crate) trait Id: Ord + Clone + Serialize + 'static {
    type Object: Clone + Serialize + 'static;
    const NOUN: Noun;
    /// The name under which these objects enter [`Indexes::hash`]. It is part of the digest, so it must never change.
    const MAP: &'static str;

    fn objects(state: &State) -> &Objects<Self, Self::Object>;
    /// The objects together with the indexes, which every change must update too.
    fn objects_mut(state: &mut State) -> (&mut Objects<Self, Self::Object>, &mut Indexes);
    /// The key that identifies the object in events.
    fn object_key(self) -> ObjectKey;
    /// Stores the Raft index and the time of a change in the object, if it has fields for them.
    fn mark_changed(_object: &mut Self::Object, _index: u64, _now_ms: i64) {}
    /// Adds the object to the lookup indexes, or removes it from them. Called by [`Indexes::update`].
    fn update_indexes(&self, object: &Arc<Self::Object>, indexes: &mut Indexes, change: IndexChange);
}

/// Implements the repetitive part of [`Id`], given the field of [`State`] that stores the objects, their variant of
/// [`ObjectKey`], and their name in the hash.
macro_rules! stored_in {
    ($subject:ident . $map:ident, $kind:ident, $name_in_digest:literal) => {
        const NOUN: Noun = Noun::$kind;
        const MAP: &'static str = $name_in_digest;

        fn objects(state: &State) -> &Objects<Self, Self::Object> {
            &state.$subject.$map
        }

        fn objects_mut(state: &mut State) -> (&mut Objects<Self, Self::Object>, &mut Indexes) {
            (&mut state.$subject.$map, &mut state.indexes)
        }

        fn object_key(self) -> ObjectKey {
            ObjectKey::$kind(self)
        }
    };
}

impl Id for NodeId {
    type Object = Node;
    stored_in!(nodes.all, Node, "nodes");

    fn mark_changed(node: &mut Node, index: u64, _now_ms: i64) {
        node.version_index = index;
    }

    fn update_indexes(&self, node: &Arc<Node>, indexes: &mut Indexes, change: IndexChange) {
        let key = &node.certificate.key_fingerprint;
        if !key.is_empty() {
            indexes.nodes_by_key.update(key, node, change);
        }
        if node.is_in_raft() {
            update_set(&mut indexes.managers, self.clone(), change);
        }
    }
}

impl Id for OperatorId {
    type Object = Operator;
    stored_in!(access.operators, Operator, "operators");

    fn mark_changed(operator: &mut Operator, index: u64, _now_ms: i64) {
        operator.version_index = index;
    }

    fn update_indexes(&self, operator: &Arc<Operator>, indexes: &mut Indexes, change: IndexChange) {
        indexes.operator_names.update(&operator.name.to_lowercase(), operator, change);
    }
}

impl Id for SecretId {
    type Object = Secret;
    stored_in!(secrets.all, Secret, "secrets");

    fn mark_changed(secret: &mut Secret, index: u64, now_ms: i64) {
        secret.version_index = index;
        secret.updated_at_ms = now_ms;
    }

    fn update_indexes(&self, secret: &Arc<Secret>, indexes: &mut Indexes, change: IndexChange) {
        indexes.secret_names.update(&secret.name.to_lowercase(), secret, change);
        indexes.secrets.update(self, secret, change);
    }
}

impl Id for ServiceId {
    type Object = Service;
    stored_in!(services.all, Service, "services");

    fn mark_changed(service: &mut Service, index: u64, now_ms: i64) {
        service.version_index = index;
        service.updated_at_ms = now_ms;
    }

    fn update_indexes(&self, service: &Arc<Service>, indexes: &mut Indexes, change: IndexChange) {
        indexes.service_names.update(&service.spec.name.to_lowercase(), service, change);
        for grant in service.spec.grants.iter().chain(service.previous_grants()) {
            update_group(&mut indexes.services_by_secret, &grant.secret, self, change);
        }
    }
}

impl Id for TaskId {
    type Object = Task;
    stored_in!(services.tasks, Task, "tasks");

    fn mark_changed(task: &mut Task, index: u64, _now_ms: i64) {
        task.version_index = index;
    }

    fn update_indexes(&self, task: &Arc<Task>, indexes: &mut Indexes, change: IndexChange) {
        update_group(&mut indexes.tasks_by_service, &task.service, self, change);
        match &task.node {
            Some(node) => update_group(&mut indexes.tasks_by_node, node, self, change),
            None if task.is_live() => update_set(&mut indexes.tasks_without_node, self.clone(), change),
            None => {}
        }
        for file in &task.files {
            update_group(&mut indexes.tasks_by_secret, &file.secret, self, change);
        }
    }
}

impl Id for RotationId {
    type Object = Rotation;
    stored_in!(secrets.rotations, Rotation, "rotations");

    fn mark_changed(rotation: &mut Rotation, index: u64, _now_ms: i64) {
        rotation.version_index = index;
    }

    fn update_indexes(&self, rotation: &Arc<Rotation>, indexes: &mut Indexes, change: IndexChange) {
        update_group(&mut indexes.rotations_by_secret, &rotation.secret, self, change);
        if !rotation.phase.is_final() {
            update_set(&mut indexes.running_rotations, self.clone(), change);
        }
    }
}

impl Id for FileRecordKey {
    type Object = FileRecord;
    stored_in!(secrets.file_records, FileRecord, "holdings");

    fn update_indexes(&self, _file_record: &Arc<FileRecord>, indexes: &mut Indexes, change: IndexChange) {
        update_group(&mut indexes.file_records_by_task, &self.task, self, change);
        update_group(&mut indexes.file_records_by_node, &self.node, self, change);
    }
}

impl State {
    /// Stores an object, or removes it if `new` is `None`, and updates the indexes. Returns the previous object.
    pub(crate) fn replace<I: Id>(&mut self, id: &I, new: Option<Arc<I::Object>>) -> Option<Arc<I::Object>> {
        let (objects, indexes) = I::objects_mut(self);
        let old = objects.remove(id);
        if let Some(old) = &old {
            indexes.update(id, old, IndexChange::Remove);
        }
        if let Some(new) = new {
            indexes.update(id, &new, IndexChange::Add);
            objects.insert(id.clone(), new);
        }
        old
    }

    /// Changes an object and updates the indexes. Returns whether the object exists.
    pub(crate) fn edit<I: Id>(&mut self, id: &I, edit: impl FnOnce(&mut I::Object)) -> bool {
        let (objects, indexes) = I::objects_mut(self);
        let Some(object) = objects.get_arc_mut(id) else {
            return false;
        };
        // The name index holds a second `Arc` to the object. Removing the object from the indexes first drops that
        // `Arc`, so `make_mut` usually need not clone the object.
        indexes.update(id, object, IndexChange::Remove);
        edit(Arc::make_mut(object));
        indexes.update(id, object, IndexChange::Add);
        true
    }
}
