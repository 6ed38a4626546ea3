//! Stores the objects of the state by id, and maintains its lookup indexes, which are not part of its encoding. With
//! them, the cost of a command depends on the size of its change, not of the state. Decoding rebuilds the indexes, and
//! `State::check` compares them with the state.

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
use crate::store::names::Names;
use crate::store::objects::Objects;
use crate::store::set_hash::SetHash;
use crate::store::{BaseState, State};

/// Several values for each key. A key without values is absent, so that equal content compares equal.
pub(crate) type Groups<K, V> = BTreeMap<K, BTreeSet<V>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Indexes {
    /// By the fingerprint of the public key, if it is known.
    pub(crate) nodes_by_key: Names<Node>,
    /// See [`State::managers`].
    pub(crate) managers: BTreeSet<NodeId>,
    pub(crate) operator_names: Names<Operator>,
    /// [`State::secret_named`] also finds them by the names of their versions.
    pub(crate) secret_names: Names<Secret>,
    pub(crate) service_names: Names<Service>,
    /// Services whose spec or previous spec grants the secret.
    pub(crate) services_by_secret: Groups<SecretId, ServiceId>,
    pub(crate) tasks_by_service: Groups<ServiceId, TaskId>,
    pub(crate) tasks_by_node: Groups<NodeId, TaskId>,
    /// Tasks with a file of the secret.
    pub(crate) tasks_by_secret: Groups<SecretId, TaskId>,
    pub(crate) file_records_by_task: Groups<TaskId, FileRecordKey>,
    pub(crate) rotations_by_secret: Groups<SecretId, RotationId>,
    pub(crate) running_rotations: BTreeSet<RotationId>,
    /// Tasks that should run and have no node yet.
    pub(crate) tasks_without_node: BTreeSet<TaskId>,
    pub(crate) secrets: SecretIndexes,
    /// Of all objects and of the entries of other maps that grow, each with the name of its map.
    pub(crate) hash: SetHash,
}

/// The secrets that the leader or a client may have to do something about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SecretIndexes {
    /// Secrets with a schedule.
    pub(crate) scheduled: BTreeSet<SecretId>,
    /// Old versions of secrets with a retention time, by when it ends.
    pub(crate) expiring: BTreeSet<ExpiringVersion>,
    /// Secrets with a maximum age, by when their current version has reached it.
    pub(crate) aging: BTreeSet<(i64, SecretId)>,
    /// Secrets without a current version.
    pub(crate) without_value: BTreeSet<SecretId>,
    /// Secrets whose last rotation failed or could not begin, or whose revoked versions are not erased everywhere.
    pub(crate) with_problems: BTreeSet<SecretId>,
}

impl Indexes {
    /// All indexes but the hash.
    pub(crate) fn build(base: &BaseState) -> Self {
        let mut indexes = Self::default();
        indexes.add_all::<NodeId>(base);
        indexes.add_all::<OperatorId>(base);
        indexes.add_all::<SecretId>(base);
        indexes.add_all::<ServiceId>(base);
        indexes.add_all::<TaskId>(base);
        indexes.add_all::<RotationId>(base);
        indexes.add_all::<FileRecordKey>(base);
        indexes
    }

    fn add_all<I: Id>(&mut self, base: &BaseState) {
        for (id, object) in I::objects(base).iter_shared() {
            id.index(object, self, true);
        }
    }

    /// Adds an object, or removes it.
    pub(crate) fn set<I: Id>(&mut self, id: &I, object: &Arc<I::Object>, exists: bool) {
        #[cfg(test)]
        INDEXED.set(INDEXED.get() + 1);
        self.hash_entry(I::MAP, id, &**object, exists);
        id.index(object, self, exists);
    }

    /// Adds an entry of a map to the hash, or removes it.
    pub(crate) fn hash_entry(&mut self, map: &str, key: &impl Serialize, value: &impl Serialize, exists: bool) {
        self.hash.set(&(map, key, value), exists);
    }
}

/// The hash of all objects and of the entries of other maps that grow.
pub(crate) fn hash_all_entries(state: &State) -> SetHash {
    let State { base, format4, format5, format6, format7, format8, .. } = state;
    let mut hash = SetHash::default();
    hash_all(&mut hash, NodeId::MAP, &base.nodes);
    hash_all(&mut hash, OperatorId::MAP, &base.operators);
    hash_all(&mut hash, SecretId::MAP, &base.secrets);
    hash_all(&mut hash, ServiceId::MAP, &base.services);
    hash_all(&mut hash, TaskId::MAP, &base.tasks);
    hash_all(&mut hash, RotationId::MAP, &base.rotations);
    hash_all(&mut hash, FileRecordKey::MAP, &base.file_records);
    hash_all(&mut hash, REMOVED, &base.removed);
    hash_all(&mut hash, READS, &format4.reads);
    hash_all(&mut hash, NODE_INFO, &format4.node_info);
    hash_all(&mut hash, NETWORKS, &format5.networks);
    hash_all(&mut hash, RUNNERS, &format5.runners);
    hash_all(&mut hash, RUNNER_NODES, &format5.runner_nodes);
    hash_all(&mut hash, UNCONFIRMED_COPIES, &format6.unconfirmed_copies);
    hash_all(&mut hash, ISSUER_CAS, &format6.issuer_cas);
    hash_all(&mut hash, VALUE_EXPIRIES, &format6.value_expiries);
    hash_part(&mut hash, MONITORING, &format6.monitoring, true);
    hash_part(&mut hash, TEAMS, &format6.teams, true);
    hash_all(&mut hash, SUSPECT_MACHINES, &format7.suspect_machines);
    hash_all(&mut hash, RETIRE_HOOKS, &format7.retire_hooks);
    hash_all(&mut hash, OPEN_ACCESS, &format7.access.open);
    hash_all(&mut hash, ENDED_ACCESS, &format7.access.ended);
    hash_part(&mut hash, ACCESS_SINCE, &format7.access.complete_since_ms, true);
    hash_all(&mut hash, CREDENTIALS, &format8.credentials);
    hash_all(&mut hash, REMOVED_WITH_CREDENTIALS, &format8.removed_with_credentials);
    hash_all(&mut hash, ROTATE_HOURS, &format8.rotate_hours);
    hash_all(&mut hash, SAME_VALUES, &format8.same_values);
    hash_all(&mut hash, SYNCING, &format8.syncing);
    hash_part(&mut hash, RESTORE_CONFIRMED, &format8.restore_confirmed_at_ms, true);
    hash_all(&mut hash, ERASE_OLD, format4.erase_old.iter().map(|rotation| (rotation, &())));
    hash
}

/// Adds a part of the state to the hash, or removes it. A part that has its default does not count, so that the hash of
/// an earlier format stays as it was.
pub(crate) fn hash_part<T: Default + PartialEq + Serialize>(hash: &mut SetHash, name: &str, part: &T, exists: bool) {
    if *part != T::default() {
        hash.set(&(name, part), exists);
    }
}

fn hash_all<K: Serialize, V: Serialize>(hash: &mut SetHash, map: &str, entries: impl IntoIterator<Item = (K, V)>) {
    entries.into_iter().for_each(|(key, value)| hash.set(&(map, key, value), true));
}

/// Names of the maps without an index in [`Indexes::hash`].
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
    /// Counts the calls of [`Indexes::set`], to test that the cost of a change does not depend on the size of the
    /// state.
    pub(crate) static INDEXED: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Adds a value to a group, or removes it.
fn group<K: Ord + Clone, V: Ord + Clone>(groups: &mut Groups<K, V>, key: &K, value: &V, exists: bool) {
    if exists {
        groups.entry(key.clone()).or_default().insert(value.clone());
    } else if let Some(values) = groups.get_mut(key) {
        values.remove(value);
        if values.is_empty() {
            groups.remove(key);
        }
    }
}

/// Adds an entry, or removes it.
fn entry<V: Ord>(entries: &mut BTreeSet<V>, entry: V, exists: bool) {
    if exists {
        entries.insert(entry);
    } else {
        entries.remove(&entry);
    }
}

/// The id of an object that has its own events.
pub(crate) trait Id: Ord + Clone + Serialize + 'static {
    type Object: Clone + Serialize + 'static;
    const NOUN: Noun;
    /// The name of the map in [`Indexes::hash`].
    const MAP: &'static str;

    fn objects(base: &BaseState) -> &Objects<Self, Self::Object>;
    fn objects_mut(base: &mut BaseState) -> &mut Objects<Self, Self::Object>;
    /// The object's name in events.
    fn key(self) -> ObjectKey;
    /// Records in the object that it was changed.
    fn mark_changed(_object: &mut Self::Object, _index: u64, _now_ms: i64) {}
    /// Adds the object to the indexes, or removes it from them. Called by [`Indexes::set`].
    fn index(&self, object: &Arc<Self::Object>, indexes: &mut Indexes, exists: bool);
}

macro_rules! stored_in {
    ($map:ident, $kind:ident) => {
        const NOUN: Noun = Noun::$kind;
        const MAP: &'static str = stringify!($map);

        fn objects(base: &BaseState) -> &Objects<Self, Self::Object> {
            &base.$map
        }

        fn objects_mut(base: &mut BaseState) -> &mut Objects<Self, Self::Object> {
            &mut base.$map
        }

        fn key(self) -> ObjectKey {
            ObjectKey::$kind(self)
        }
    };
}

impl Id for NodeId {
    type Object = Node;
    stored_in!(nodes, Node);

    fn mark_changed(node: &mut Node, index: u64, _now_ms: i64) {
        node.version_index = index;
    }

    fn index(&self, node: &Arc<Node>, indexes: &mut Indexes, exists: bool) {
        let key = &node.certificate.key_fingerprint;
        if !key.is_empty() {
            indexes.nodes_by_key.set(key, node, exists);
        }
        if node.is_in_raft() {
            entry(&mut indexes.managers, self.clone(), exists);
        }
    }
}

impl Id for OperatorId {
    type Object = Operator;
    stored_in!(operators, Operator);

    fn mark_changed(operator: &mut Operator, index: u64, _now_ms: i64) {
        operator.version_index = index;
    }

    fn index(&self, operator: &Arc<Operator>, indexes: &mut Indexes, exists: bool) {
        indexes.operator_names.set(&operator.name.to_lowercase(), operator, exists);
    }
}

impl Id for SecretId {
    type Object = Secret;
    stored_in!(secrets, Secret);

    fn mark_changed(secret: &mut Secret, index: u64, now_ms: i64) {
        secret.version_index = index;
        secret.updated_at_ms = now_ms;
    }

    fn index(&self, secret: &Arc<Secret>, indexes: &mut Indexes, exists: bool) {
        indexes.secret_names.set(&secret.name.to_lowercase(), secret, exists);
        if secret.schedule.is_some() {
            entry(&mut indexes.secrets.scheduled, self.clone(), exists);
        }
        match secret.current.and_then(|number| secret.versions.get(&number)) {
            None => entry(&mut indexes.secrets.without_value, self.clone(), exists),
            Some(current) if secret.max_age_ms > 0 => {
                let age_ms = i64::try_from(secret.max_age_ms).unwrap_or(i64::MAX);
                entry(&mut indexes.secrets.aging, (current.created_at_ms.saturating_add(age_ms), self.clone()), exists);
            }
            Some(_) => {}
        }
        if secret.has_problem() {
            entry(&mut indexes.secrets.with_problems, self.clone(), exists);
        }
        if secret.keep_ms > 0 {
            let keep_ms = i64::try_from(secret.keep_ms).unwrap_or(i64::MAX);
            for version in secret.versions.values().filter(|version| version.is_old()) {
                let end_ms = version.state_since_ms.saturating_add(keep_ms);
                entry(
                    &mut indexes.secrets.expiring,
                    ExpiringVersion { end_ms, secret: self.clone(), version: version.number },
                    exists,
                );
            }
        }
    }
}

impl Id for ServiceId {
    type Object = Service;
    stored_in!(services, Service);

    fn mark_changed(service: &mut Service, index: u64, now_ms: i64) {
        service.version_index = index;
        service.updated_at_ms = now_ms;
    }

    fn index(&self, service: &Arc<Service>, indexes: &mut Indexes, exists: bool) {
        indexes.service_names.set(&service.spec.name.to_lowercase(), service, exists);
        let previous = service.previous.iter().flat_map(|spec| &spec.grants);
        for grant in service.spec.grants.iter().chain(previous) {
            group(&mut indexes.services_by_secret, &grant.secret, self, exists);
        }
    }
}

impl Id for TaskId {
    type Object = Task;
    stored_in!(tasks, Task);

    fn mark_changed(task: &mut Task, index: u64, _now_ms: i64) {
        task.version_index = index;
    }

    fn index(&self, task: &Arc<Task>, indexes: &mut Indexes, exists: bool) {
        group(&mut indexes.tasks_by_service, &task.service, self, exists);
        match &task.node {
            Some(node) => group(&mut indexes.tasks_by_node, node, self, exists),
            None if task.is_live() => entry(&mut indexes.tasks_without_node, self.clone(), exists),
            None => {}
        }
        for file in &task.files {
            group(&mut indexes.tasks_by_secret, &file.secret, self, exists);
        }
    }
}

impl Id for RotationId {
    type Object = Rotation;
    stored_in!(rotations, Rotation);

    fn mark_changed(rotation: &mut Rotation, index: u64, _now_ms: i64) {
        rotation.version_index = index;
    }

    fn index(&self, rotation: &Arc<Rotation>, indexes: &mut Indexes, exists: bool) {
        group(&mut indexes.rotations_by_secret, &rotation.secret, self, exists);
        if !rotation.phase.is_final() {
            entry(&mut indexes.running_rotations, self.clone(), exists);
        }
    }
}

impl Id for FileRecordKey {
    type Object = FileRecord;
    stored_in!(file_records, FileRecord);

    fn index(&self, _file_record: &Arc<FileRecord>, indexes: &mut Indexes, exists: bool) {
        group(&mut indexes.file_records_by_task, &self.task, self, exists);
    }
}

impl State {
    /// Stores an object, or removes it with `None`. Returns the previous one.
    pub(crate) fn replace<I: Id>(&mut self, id: &I, new: Option<Arc<I::Object>>) -> Option<Arc<I::Object>> {
        let objects = I::objects_mut(&mut self.base);
        let old = objects.remove(id);
        if let Some(old) = &old {
            self.indexes.set(id, old, false);
        }
        if let Some(new) = new {
            self.indexes.set(id, &new, true);
            objects.insert(id.clone(), new);
        }
        old
    }

    /// Changes an object. Returns whether it exists.
    pub(crate) fn edit<I: Id>(&mut self, id: &I, edit: impl FnOnce(&mut I::Object)) -> bool {
        let Some(object) = I::objects_mut(&mut self.base).shared_mut(id) else {
            return false;
        };
        // Its name no longer shares it then, so it need not be copied.
        self.indexes.set(id, object, false);
        edit(Arc::make_mut(object));
        self.indexes.set(id, object, true);
        true
    }
}
