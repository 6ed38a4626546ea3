//! Performs the writes of one command. Each write also updates the lookup indexes and the state's incremental hash,
//! records an event for subscribers, and records how to undo the write.
//!
//! Handlers read through `Transaction::state`, but write through the methods of [`Transaction`]. A direct write would
//! bypass the hash, the events and the undo log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;

use crate::command::{Actor, Command, Proposal};
use crate::encoding::Feature;
use crate::event::{Event, ObjectKey};
use crate::model::cluster::Cluster;
use crate::model::file_record::{FileRecord, FileRecordKey, Reading};
use crate::model::ids::{NodeId, OperatorId, RotationId, ServiceId, TaskId};
use crate::model::keys::ClusterKeys;
use crate::model::node::{NO_RAFT_ID, Tombstone};
use crate::model::unconfirmed_copy::Syncing;
use crate::store::State;
use crate::store::indexes::{ERASE_OLD, Id, IndexChange, NODE_INFO, READS, REMOVED, SYNCING, hash_field};

/// Reverts one write.
type UndoAction = Box<dyn FnOnce(&mut State)>;

/// What has happened to an object in a transaction.
enum ObjectChange {
    /// The object was added or changed.
    Put,
    Removed,
}

/// The state while one command is applied to it.
pub(super) struct Transaction<'a> {
    pub(super) state: &'a mut State,
    /// The Raft index of the command.
    pub(super) index: u64,
    /// The time of the command. It is never earlier than the state's time, except for [`Command::SetTimeBack`].
    pub(super) now_ms: i64,
    pub(super) actor: &'a Actor,
    /// The actions that revert the writes so far, oldest first. `None` unless [`Self::start_undo_log`] was called.
    undo_log: Option<Vec<UndoAction>>,
    /// The last change of each object, from which [`Self::finish`] builds the events.
    changed: BTreeMap<ObjectKey, ObjectChange>,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(state: &'a mut State, index: u64, proposal: &'a Proposal) -> Self {
        // The state's time never goes back, except through the command that corrects a wrong clock.
        let now_ms = match proposal.command {
            Command::SetTimeBack => proposal.at_ms,
            _ => proposal.at_ms.max(state.at_ms),
        };
        Self { state, index, now_ms, actor: &proposal.actor, undo_log: None, changed: BTreeMap::new() }
    }

    pub(super) fn is_untouched(&self) -> bool {
        self.changed.is_empty()
    }

    /// The objects that were changed or removed so far.
    pub(super) fn changed(&self) -> impl Iterator<Item = &ObjectKey> {
        self.changed.keys()
    }

    /// Ends the transaction, and returns one event for each object that was changed or removed. If there is any, also
    /// sets the state's time to that of the command.
    pub(super) fn finish(self) -> Vec<Event> {
        if !self.changed.is_empty() {
            self.state.at_ms = self.now_ms;
        }
        self.changed
            .into_iter()
            .map(|(key, change)| match change {
                ObjectChange::Put => Event::Put(key),
                ObjectChange::Removed => Event::Removed(key),
            })
            .collect()
    }

    /// Adds an event that tells subscribers to read this object again.
    pub(super) fn emit_change(&mut self, key: ObjectKey) {
        self.changed.insert(key, ObjectChange::Put);
    }

    /// Starts to record writes, so that [`Self::undo`] can revert them.
    pub(super) fn start_undo_log(&mut self) {
        self.undo_log = Some(Vec::new());
    }

    /// Records how to revert a write. Does nothing unless the undo log was started.
    pub(super) fn on_undo(&mut self, action: impl FnOnce(&mut State) + 'static) {
        if let Some(undo_log) = &mut self.undo_log {
            undo_log.push(Box::new(action));
        }
    }

    /// Reverts all writes since [`Self::start_undo_log`], newest first, and drops all events.
    pub(super) fn undo(&mut self) {
        let undo_log = self.undo_log.take().unwrap_or_default();
        for action in undo_log.into_iter().rev() {
            action(self.state);
        }
        self.changed.clear();
    }

    /// Saves an object in the undo log. Must be called before the object is changed.
    fn save_for_undo<I: Id>(&mut self, id: &I) {
        if self.undo_log.is_some() {
            let old = I::objects(self.state).get_arc(id).cloned();
            let id = id.clone();
            self.on_undo(move |state| drop(state.replace(&id, old)));
        }
    }

    /// Adds an object, or replaces the one with this id.
    pub(super) fn insert<I: Id>(&mut self, id: I, mut object: I::Object) {
        self.save_for_undo(&id);
        I::mark_changed(&mut object, self.index, self.now_ms);
        self.state.replace(&id, Some(Arc::new(object)));
        self.emit_change(id.object_key());
    }

    /// Changes an object and updates its `version_index`. Does nothing if the object does not exist.
    pub(super) fn edit<I: Id>(&mut self, id: &I, edit: impl FnOnce(&mut I::Object)) {
        self.save_for_undo(id);
        let exists = self.state.edit(id, |object| {
            edit(object);
            I::mark_changed(object, self.index, self.now_ms);
        });
        if exists {
            self.emit_change(id.clone().object_key());
        }
    }

    /// Marks an object as changed without editing it: updates its `version_index` and emits its event. Use it after
    /// changing data that belongs to the object but is stored in a separate map.
    pub(super) fn mark_changed<I: Id>(&mut self, id: &I) {
        self.edit(id, |_| {});
    }

    /// Removes an object and returns it, but leaves the data that belongs to it. For nodes, operators, tasks, file
    /// records and rotations, use the `remove_*` methods instead, which also clean up that data.
    pub(super) fn remove<I: Id>(&mut self, id: &I) -> Option<I::Object> {
        self.save_for_undo(id);
        let old = self.state.replace(id, None)?;
        self.changed.insert(id.clone().object_key(), ObjectChange::Removed);
        Some(Arc::unwrap_or_clone(old))
    }

    /// Removes a node permanently. Neither its id nor its Raft id can be used again.
    pub(super) fn remove_node(&mut self, id: &NodeId) {
        self.set_node_info(id, &BTreeMap::new());
        if let Some(node) = self.remove(id) {
            self.retire_raft_id(node.raft_id);
            self.add_tombstone(id.as_str(), node.hostname, node.raft_id);
        }
    }

    /// Prevents a Raft id from being used again. The caller must change or remove the node that had it.
    pub(super) fn retire_raft_id(&mut self, raft_id: u64) {
        if raft_id != NO_RAFT_ID && self.state.nodes.retired_raft_ids.insert(raft_id) {
            self.on_undo(move |state| {
                state.nodes.retired_raft_ids.remove(&raft_id);
            });
        }
    }

    /// Removes an operator permanently. Its id cannot be used again.
    pub(super) fn remove_operator(&mut self, id: &OperatorId) {
        if let Some(operator) = self.remove(id) {
            self.add_tombstone(id.as_str(), operator.name, NO_RAFT_ID);
        }
    }

    fn add_tombstone(&mut self, id: &str, name: String, raft_id: u64) {
        let tombstone = Tombstone { id: id.to_owned(), name, raft_id, removed_at_ms: self.now_ms };
        self.set_map_entry(REMOVED, |state| &mut state.access.removed, &id.to_owned(), Some(tombstone));
    }

    /// Changes the cluster's settings and updates its `version_index`.
    pub(super) fn edit_cluster(&mut self, edit: impl FnOnce(&mut Cluster)) {
        let index = self.index;
        self.edit_cluster_unversioned(|cluster| {
            edit(cluster);
            cluster.version_index = index;
        });
    }

    /// Changes the cluster without updating its `version_index`. This is for data that is not a setting, such as the
    /// number of uses of a join token.
    pub(super) fn edit_cluster_unversioned(&mut self, edit: impl FnOnce(&mut Cluster)) {
        self.edit_unhashed_field(
            |state| &mut state.cluster,
            |cluster| {
                if let Some(cluster) = cluster {
                    edit(cluster);
                }
            },
        );
    }

    /// Changes what the state records about the managers' keys. The cluster's `version_index` stays the same, because
    /// this is not a change of the cluster's settings.
    pub(super) fn edit_keys(&mut self, edit: impl FnOnce(&mut ClusterKeys)) {
        self.edit_unhashed_field(|state| &mut state.keys, edit);
    }

    /// Replaces the field of the state that `field` selects, and emits an event for the cluster object, even if the
    /// value is the same. For a field that the incremental hash covers, use [`Self::set_hashed_field`] instead.
    pub(super) fn set_unhashed_field<T: Clone + 'static>(&mut self, field: fn(&mut State) -> &mut T, new: T) {
        self.edit_unhashed_field(field, |value| *value = new);
    }

    /// Applies `edit` to the field of the state that `field` selects, and emits an event for the cluster object. This
    /// does not update the state's incremental hash.
    fn edit_unhashed_field<T: Clone + 'static>(&mut self, field: fn(&mut State) -> &mut T, edit: impl FnOnce(&mut T)) {
        if self.undo_log.is_some() {
            let old = field(self.state).clone();
            self.on_undo(move |state| *field(state) = old);
        }
        edit(field(self.state));
        self.emit_change(ObjectKey::Cluster);
    }

    /// Replaces the field of the state that `field` selects, and emits an event for `key`. Does nothing if the value is
    /// the same. `name` identifies the field in the incremental hash.
    pub(super) fn set_hashed_field<T: Default + PartialEq + Serialize + 'static>(
        &mut self,
        name: &'static str,
        field: fn(&mut State) -> &mut T,
        key: ObjectKey,
        new: T,
    ) {
        if *field(self.state) == new {
            return;
        }
        let old = replace_hashed_field(self.state, name, field, new);
        self.on_undo(move |state| drop(replace_hashed_field(state, name, field, old)));
        self.emit_change(key);
    }

    /// Sets an entry of the map that `map` selects, or removes the entry if `new` is `None`. `name` identifies the map
    /// in the incremental hash. The caller must emit the event.
    pub(super) fn set_map_entry<K: Ord + Clone + Serialize + 'static, V: Serialize + 'static>(
        &mut self,
        name: &'static str,
        map: fn(&mut State) -> &mut BTreeMap<K, V>,
        key: &K,
        new: Option<V>,
    ) {
        let old = replace_hashed_entry(self.state, name, map, key, new);
        let key = key.clone();
        self.on_undo(move |state| drop(replace_hashed_entry(state, name, map, &key, old)));
    }

    /// Records which secrets a task is still syncing into its Docker Swarm. `None` deletes the record.
    pub(super) fn set_syncing(&mut self, task: &TaskId, syncing: Option<Syncing>) {
        if self.state.syncing(task) != syncing.as_ref() {
            self.set_map_entry(SYNCING, |state| &mut state.services.syncing, task, syncing);
            self.emit_change(ObjectKey::Task(task.clone()));
        }
    }

    /// Removes a task with its file records, and its run spec if that is outdated and no other task uses it.
    pub(super) fn remove_task(&mut self, id: &TaskId) {
        self.set_syncing(id, None);
        for key in self.file_record_keys_of(id) {
            self.remove_file_record(&key);
        }
        if let Some(task) = self.remove(id) {
            self.remove_unused_run_specs(&task.service);
        }
    }

    /// Deletes the service's earlier run specs that no task uses any more. Clients cannot see these, so there is no
    /// event and `version_index` stays the same.
    pub(super) fn remove_unused_run_specs(&mut self, id: &ServiceId) {
        let Some(service) = self.state.services().get(id) else { return };
        if service.earlier_run_specs.is_empty() {
            return;
        }
        self.save_for_undo(id);
        let used_generations: BTreeSet<u64> = self.state.tasks_of(id).map(|task| task.generation).collect();
        self.state.edit(id, |service| {
            service.earlier_run_specs.retain(|generation, _| used_generations.contains(generation));
        });
    }

    /// Changes a file record, and updates its `since_ms` if its state has changed.
    pub(super) fn edit_file_record(&mut self, key: &FileRecordKey, edit: impl FnOnce(&mut FileRecord)) {
        let now_ms = self.now_ms;
        self.edit(key, |file_record| {
            let old_state = file_record.state;
            edit(file_record);
            if file_record.state != old_state {
                file_record.since_ms = now_ms;
            }
        });
    }

    /// Records whether a program has read a file; `None` means unknown. The file record must exist.
    pub(super) fn set_reading(&mut self, key: &FileRecordKey, reading: Option<Reading>) {
        if self.state.supports(Feature::READS) && self.state.reading(key) != reading {
            self.set_map_entry(READS, |state| &mut state.secrets.reads, key, reading);
            self.emit_change(ObjectKey::FileRecord(key.clone()));
        }
    }

    /// Removes a file record, unless its value may remain as an unconfirmed copy or in a program's memory. Such a
    /// record must stay, even if its task or secret is removed.
    pub(super) fn remove_file_record(&mut self, key: &FileRecordKey) {
        if self.state.unconfirmed_copy(key).is_none() && !self.state.secrets.memory_copies.contains_key(key) {
            self.set_reading(key, None);
            self.remove(key);
        }
    }

    pub(super) fn file_record_keys_of(&self, task: &TaskId) -> Vec<FileRecordKey> {
        self.state.file_records_of_task(task).map(|(key, _)| key.clone()).collect()
    }

    /// Sets whether a rotation destroys the previous version once it is done. Does nothing if the rotation does not
    /// exist.
    pub(super) fn set_erase_old(&mut self, id: &RotationId, erase_old: bool) {
        if !self.state.rotations().contains_key(id) || self.state.erases_old(id) == erase_old {
            return;
        }
        store_erase_old_flag(self.state, id.clone(), erase_old);
        self.emit_change(ObjectKey::Rotation(id.clone()));
        let id = id.clone();
        self.on_undo(move |state| store_erase_old_flag(state, id, !erase_old));
    }

    /// Replaces what a node has reported about its platform and engine.
    pub(super) fn set_node_info(&mut self, id: &NodeId, info: &BTreeMap<String, String>) {
        if self.state.node_info(id) != info {
            // An empty map is stored as no entry, so that equal states have equal encodings.
            let entry = (!info.is_empty()).then(|| info.clone());
            self.set_map_entry(NODE_INFO, |state| &mut state.nodes.info, id, entry);
            self.emit_change(ObjectKey::Node(id.clone()));
        }
    }

    pub(super) fn remove_rotation(&mut self, id: &RotationId) {
        self.set_erase_old(id, false);
        self.remove(id);
    }
}

/// Replaces a field of the state, updates the incremental hash, and returns the old value.
fn replace_hashed_field<T: Default + PartialEq + Serialize>(
    state: &mut State,
    name: &str,
    field: fn(&mut State) -> &mut T,
    new: T,
) -> T {
    hash_field(&mut state.indexes.hash, name, &new, IndexChange::Add);
    let old = std::mem::replace(field(state), new);
    hash_field(&mut state.indexes.hash, name, &old, IndexChange::Remove);
    old
}

/// Sets or removes an entry of a map, updates the incremental hash, and returns the old value.
fn replace_hashed_entry<K: Ord + Clone + Serialize, V: Serialize>(
    state: &mut State,
    name: &str,
    map: fn(&mut State) -> &mut BTreeMap<K, V>,
    key: &K,
    new: Option<V>,
) -> Option<V> {
    let old = match new {
        Some(new) => {
            state.indexes.hash_entry(name, key, &new, IndexChange::Add);
            map(state).insert(key.clone(), new)
        }
        None => map(state).remove(key),
    };
    if let Some(old) = &old {
        state.indexes.hash_entry(name, key, old, IndexChange::Remove);
    }
    old
}

/// Sets whether the rotation `id` destroys the previous version when it is done, and updates the state's incremental
/// hash accordingly.
fn store_erase_old_flag(state: &mut State, id: RotationId, erase_old: bool) {
    if erase_old {
        state.indexes.hash_entry(ERASE_OLD, &id, &(), IndexChange::Add);
        state.secrets.erase_old.insert(id);
    } else {
        state.indexes.hash_entry(ERASE_OLD, &id, &(), IndexChange::Remove);
        state.secrets.erase_old.remove(&id);
    }
}
