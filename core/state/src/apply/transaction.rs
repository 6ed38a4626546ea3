//! Makes every write of one command, and keeps its indexes, events and undo information. All writes of `apply` go
//! through this file, so that a change can be undone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;

use crate::command::{Actor, Command, Proposal};
use crate::event::{Event, ObjectKey};
use crate::model::cluster::Cluster;
use crate::model::file_record::{FileRecord, FileRecordKey, Reading};
use crate::model::ids::{NodeId, OperatorId, RotationId, ServiceId, TaskId};
use crate::model::keys::ClusterKeys;
use crate::model::node::Tombstone;
use crate::model::unconfirmed_copy::Syncing;
use crate::store::State;
use crate::store::indexes::{ERASE_OLD, Id, NODE_INFO, READS, REMOVED, SYNCING, hash_part};

/// Restores what one change replaced.
type Restore = Box<dyn FnOnce(&mut State)>;

/// The state while one command is applied to it.
pub(super) struct Transaction<'a> {
    pub(super) state: &'a mut State,
    pub(super) index: u64,
    /// The proposal's time, or the newest earlier time if that is later and is not being set back.
    pub(super) now_ms: i64,
    pub(super) actor: &'a Actor,
    /// How to undo each change, in their order. Set only while changes may have to be undone.
    pub(super) undo: Option<Vec<Restore>>,
    /// The changed objects: `true` if added or changed, `false` if removed. The last change of an object counts.
    changed: BTreeMap<ObjectKey, bool>,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(state: &'a mut State, index: u64, proposal: &'a Proposal) -> Self {
        let now_ms = match proposal.command {
            Command::SetTimeBack => proposal.at_ms,
            _ => proposal.at_ms.max(state.base.at_ms),
        };
        Self { state, index, now_ms, actor: &proposal.actor, undo: None, changed: BTreeMap::new() }
    }

    pub(super) fn is_untouched(&self) -> bool {
        self.changed.is_empty()
    }

    /// The objects that were changed or removed so far.
    pub(super) fn changed(&self) -> impl Iterator<Item = &ObjectKey> {
        self.changed.keys()
    }

    pub(super) fn finish(self) -> Vec<Event> {
        if !self.changed.is_empty() {
            self.state.base.at_ms = self.now_ms;
        }
        let event = |(key, put)| if put { Event::Put(key) } else { Event::Removed(key) };
        self.changed.into_iter().map(event).collect()
    }

    /// Names a changed object in the events.
    pub(super) fn emit_change(&mut self, key: ObjectKey) {
        self.changed.insert(key, true);
    }

    /// Records how to undo a change. The cost depends on the size of the change.
    pub(super) fn on_undo(&mut self, restore: impl FnOnce(&mut State) + 'static) {
        if let Some(undo) = &mut self.undo {
            undo.push(Box::new(restore));
        }
    }

    /// Restores the state from when `undo` was set, and drops the events since.
    pub(super) fn undo(&mut self) {
        for restore in self.undo.take().unwrap_or_default().into_iter().rev() {
            restore(self.state);
        }
        self.changed.clear();
    }

    /// Records an object for undo before it is changed.
    fn remember<I: Id>(&mut self, id: &I) {
        if self.undo.is_some() {
            let old = I::objects(&self.state.base).shared(id).cloned();
            let id = id.clone();
            self.on_undo(move |state| drop(state.replace(&id, old)));
        }
    }

    pub(super) fn insert<I: Id>(&mut self, id: I, mut object: I::Object) {
        self.remember(&id);
        I::mark_changed(&mut object, self.index, self.now_ms);
        self.state.replace(&id, Some(Arc::new(object)));
        self.emit_change(id.key());
    }

    /// Changes an object, if it exists.
    pub(super) fn edit<I: Id>(&mut self, id: &I, edit: impl FnOnce(&mut I::Object)) {
        self.remember(id);
        let index = self.index;
        let now_ms = self.now_ms;
        let edit = |object: &mut I::Object| {
            edit(object);
            I::mark_changed(object, index, now_ms);
        };
        if self.state.edit(id, edit) {
            self.emit_change(id.clone().key());
        }
    }

    /// Removes an object, but nothing that belongs to it. Nodes, operators, tasks, holdings and rotations have
    /// functions of their own.
    pub(super) fn remove<I: Id>(&mut self, id: &I) -> Option<I::Object> {
        self.remember(id);
        let old = self.state.replace(id, None)?;
        self.changed.insert(id.clone().key(), false);
        Some(Arc::unwrap_or_clone(old))
    }

    /// Removes a node for good. Its id is refused from now on, and its Raft id is never reused.
    pub(super) fn remove_node(&mut self, id: &NodeId) {
        self.set_node_info(id, &BTreeMap::new());
        if let Some(node) = self.remove(id) {
            self.retire_raft_id(node.raft_id);
            self.add_tombstone(id.as_str(), node.hostname, node.raft_id);
        }
    }

    /// Marks a Raft id as used. The caller changes the node that had it.
    pub(super) fn retire_raft_id(&mut self, raft_id: u64) {
        if raft_id != 0 && self.state.base.retired_raft_ids.insert(raft_id) {
            self.on_undo(move |state| {
                state.base.retired_raft_ids.remove(&raft_id);
            });
        }
    }

    pub(super) fn remove_operator(&mut self, id: &OperatorId) {
        if let Some(operator) = self.remove(id) {
            self.add_tombstone(id.as_str(), operator.name, 0);
        }
    }

    fn add_tombstone(&mut self, id: &str, name: String, raft_id: u64) {
        let tombstone = Tombstone { id: id.to_owned(), name, raft_id, removed_at_ms: self.now_ms };
        self.set_entry(REMOVED, |state| &mut state.base.removed, &id.to_owned(), Some(tombstone));
    }

    pub(super) fn edit_cluster(&mut self, edit: impl FnOnce(&mut Cluster)) {
        let index = self.index;
        self.edit_cluster_unversioned(|cluster| {
            edit(cluster);
            cluster.version_index = index;
        });
    }

    /// Changes cluster data other than settings, so `version_index` stays the same.
    pub(super) fn edit_cluster_unversioned(&mut self, edit: impl FnOnce(&mut Cluster)) {
        self.edit_part(
            |state| &mut state.base.cluster,
            |cluster| {
                if let Some(cluster) = cluster {
                    edit(cluster);
                }
            },
        );
    }

    /// Changes the record of the managers' keys. `version_index` stays the same because no setting changes.
    pub(super) fn edit_keys(&mut self, edit: impl FnOnce(&mut ClusterKeys)) {
        self.edit_part(|state| &mut state.base.keys, edit);
    }

    /// Changes a part of the state that clients see in the cluster.
    pub(super) fn edit_part<T: Clone + 'static>(&mut self, part: fn(&mut State) -> &mut T, edit: impl FnOnce(&mut T)) {
        if self.undo.is_some() {
            let old = part(self.state).clone();
            self.on_undo(move |state| *part(state) = old);
        }
        edit(part(self.state));
        self.emit_change(ObjectKey::Cluster);
    }

    /// Replaces a part of the state that is one object for clients, if the new one differs.
    pub(super) fn set_part<T: Default + PartialEq + Serialize + 'static>(
        &mut self,
        name: &'static str,
        part: fn(&mut State) -> &mut T,
        key: ObjectKey,
        new: T,
    ) {
        if *part(self.state) == new {
            return;
        }
        let set = move |state: &mut State, new: T| {
            hash_part(&mut state.indexes.hash, name, &new, true);
            let old = std::mem::replace(part(state), new);
            hash_part(&mut state.indexes.hash, name, &old, false);
            old
        };
        let old = set(self.state, new);
        self.on_undo(move |state| drop(set(state, old)));
        self.emit_change(key);
    }

    /// Sets an entry of a map that has no index, or removes it with `None`. The caller records the event.
    pub(super) fn set_entry<K: Ord + Clone + Serialize + 'static, V: Serialize + 'static>(
        &mut self,
        name: &'static str,
        map: fn(&mut State) -> &mut BTreeMap<K, V>,
        key: &K,
        new: Option<V>,
    ) {
        let set = move |state: &mut State, key: K, value: Option<V>| {
            if let Some(value) = &value {
                state.indexes.hash_entry(name, &key, value, true);
            }
            let old = match value {
                Some(value) => map(state).insert(key.clone(), value),
                None => map(state).remove(&key),
            };
            if let Some(old) = &old {
                state.indexes.hash_entry(name, &key, old, false);
            }
            old
        };
        let old = set(self.state, key.clone(), new);
        let key = key.clone();
        self.on_undo(move |state| drop(set(state, key, old)));
    }

    pub(super) fn set_syncing(&mut self, task: &TaskId, syncing: Option<Syncing>) {
        if self.state.syncing(task) != syncing.as_ref() {
            self.set_entry(SYNCING, |state| &mut state.format8.syncing, task, syncing);
            self.emit_change(task.clone().key());
        }
    }

    /// Removes a task with its holdings.
    pub(super) fn remove_task(&mut self, id: &TaskId) {
        self.set_syncing(id, None);
        for key in self.file_record_keys_of(id) {
            self.remove_file_record(&key);
        }
        if let Some(task) = self.remove(id) {
            self.remove_unused_run_specs(&task.service);
        }
    }

    /// Deletes run specs that no task uses any more. Callers cannot see the difference, so `version_index` stays the
    /// same.
    pub(super) fn remove_unused_run_specs(&mut self, id: &ServiceId) {
        if self.state.services().get(id).is_none_or(|service| service.earlier.is_empty()) {
            return;
        }
        self.remember(id);
        let used: BTreeSet<u64> = self.state.tasks_of(id).map(|task| task.generation).collect();
        self.state.edit(id, |service| service.earlier.retain(|generation, _| used.contains(generation)));
    }

    pub(super) fn edit_file_record(&mut self, key: &FileRecordKey, edit: impl FnOnce(&mut FileRecord)) {
        let now_ms = self.now_ms;
        self.edit(key, |file_record| {
            let state = file_record.state;
            edit(file_record);
            if file_record.state != state {
                file_record.since_ms = now_ms;
            }
        });
    }

    /// Records whether a program has read a file for which a holding exists.
    pub(super) fn set_reading(&mut self, key: &FileRecordKey, reading: Option<Reading>) {
        if self.state.has_format_4() && self.state.reading(key) != reading {
            self.set_entry(READS, |state| &mut state.format4.reads, key, reading);
            self.emit_change(ObjectKey::FileRecord(key.clone()));
        }
    }

    /// Removes a holding, unless it is an open copy: whatever else is removed, that record stays until it is closed.
    pub(super) fn remove_file_record(&mut self, key: &FileRecordKey) {
        if self.state.unconfirmed_copy(key).is_none() {
            self.set_reading(key, None);
            self.remove(key);
        }
    }

    pub(super) fn file_record_keys_of(&self, task: &TaskId) -> Vec<FileRecordKey> {
        self.state.file_records_of_task(task).map(|(key, _)| key.clone()).collect()
    }

    /// Does nothing if the rotation does not exist.
    pub(super) fn set_erase_old(&mut self, id: &RotationId, wanted: bool) {
        let is_known = self.state.has_format_4() && self.state.rotations().contains_key(id);
        if !is_known || self.state.erases_old(id) == wanted {
            return;
        }
        let set = |state: &mut State, id: RotationId, wanted: bool| {
            state.indexes.hash_entry(ERASE_OLD, &id, &(), wanted);
            let erase_old = &mut state.format4.erase_old;
            if wanted { erase_old.insert(id) } else { erase_old.remove(&id) }
        };
        set(self.state, id.clone(), wanted);
        self.emit_change(ObjectKey::Rotation(id.clone()));
        let id = id.clone();
        self.on_undo(move |state| {
            set(state, id, !wanted);
        });
    }

    pub(super) fn set_node_info(&mut self, id: &NodeId, info: &BTreeMap<String, String>) {
        if self.state.has_format_4() && self.state.node_facts(id) != info {
            // Without an entry for empty info, equal states have equal encodings.
            let info = Some(info.clone()).filter(|info| !info.is_empty());
            self.set_entry(NODE_INFO, |state| &mut state.format4.node_info, id, info);
            self.emit_change(ObjectKey::Node(id.clone()));
        }
    }

    pub(super) fn remove_rotation(&mut self, id: &RotationId) {
        self.set_erase_old(id, false);
        self.remove(id);
    }
}
