//! Maintains an index of the state of every secret: which services are granted it, whether it is being rotated, and
//! which of its files the workers have. The index is updated incrementally, so the cost of a change depends on the
//! secrets that it affects, not on the size of the cluster.

mod file_counts;

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{
    Change, FileRecord, FileRecordState, Kind, ObjectKey, Rotation, RotationPhase, Secret, Service, WatchMessage,
    change, watch_message,
};
use wardroom_api::{ClusterView, service_of};

pub use self::file_counts::FileCounts;
use crate::copies::old_values;
use crate::evidence::Evidence;
use crate::secrets::{self, SecretState};
use crate::{credentials, grants, members, rotations};

/// What the index knows about one secret from the services, rotations and file records that refer to it.
#[derive(Debug, Default)]
struct SecretEntry {
    /// The names of the services that are granted the secret.
    service_names: BTreeSet<String>,
    files: FileCounts,
    files_by_node: Vec<(String, FileCounts)>,
    /// The files that should be erased but are not confirmed as erased, by the key of their file record. The value is
    /// what the file currently contributes to `files`, so that we can subtract it again later.
    pending_erasures: BTreeMap<String, FileCounts>,
    /// The secret's state while it has an unfinished rotation, which is either rotating or paused.
    rotation_state: Option<SecretState>,
    /// The time from which the secret is in the state `Erasing`, if a value that should be gone still exists.
    erasing_state_from_ms: Option<i64>,
}

/// Whether an object is being added to the index or removed from it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Add,
    Remove,
}

/// An index of the states of all secrets, and of the files that workers have.
#[derive(Debug, Default)]
pub struct SecretIndex {
    /// What services, rotations and file records say about each secret, by secret id.
    entries: BTreeMap<String, SecretEntry>,
    /// The number of secret files on each node, by node id.
    files_by_node: BTreeMap<String, FileCounts>,
    /// The ids of the nodes whose files are counted as unknown.
    unreachable_nodes: BTreeSet<String>,
    /// The number of secret files in the whole cluster.
    pub total_files: FileCounts,
    /// The ids of the secrets in each state.
    by_state: BTreeMap<SecretState, BTreeSet<String>>,
    /// The ids of the secrets that have a file which is not verified.
    pub with_unverified_files: BTreeSet<String>,
    /// The ids of the secrets that still have a value which a rotation should have erased.
    pub(crate) with_old_value: BTreeSet<String>,
    /// The ids of the secrets whose scheduled rotation failed to start.
    pub(crate) with_schedule_error: BTreeSet<String>,
    /// The ids of the secrets with an old database account or key that wardroom has not finished disabling.
    pub(crate) with_pending_withdrawal: BTreeSet<String>,
    /// When the current value of each secret expires, by secret id.
    expiry_by_secret: BTreeMap<String, i64>,
    /// The contents of `expiry_by_secret` as pairs of an expiry time and a secret id, so that the earliest is first.
    expiries: BTreeSet<(i64, String)>,
    /// Pairs of a time and a secret id. At that time the secret's state must be recomputed although no update has
    /// arrived, for example because the secret becomes too old.
    timers: BTreeSet<(i64, String)>,
    /// The ids of the secrets that watch messages have affected since the last [`Self::refresh`].
    changed_secrets: BTreeSet<String>,
    /// The ids of secrets that are new in the view, because a watch message added them. The index does not clear this
    /// set, so the code that reads it must.
    pub added_secrets: BTreeSet<String>,
}

impl SecretIndex {
    /// Builds the index from all objects of the view.
    pub fn build(view: &ClusterView, now_ms: i64) -> Self {
        let mut index = Self { unreachable_nodes: unreachable_nodes(view), ..Self::default() };
        for service in view.services.values() {
            index.update_grants(service, Operation::Add);
        }
        for (key, file_record) in view.file_records.iter() {
            index.update_file_record(key, file_record, Operation::Add);
        }

        let erasing_ids =
            index.entries.iter().filter(|(_, entry)| !entry.pending_erasures.is_empty()).map(|(id, _)| id);
        let rotated_ids = view.rotations.values().map(|rotation| &rotation.secret_id);
        let secret_ids: BTreeSet<String> = erasing_ids.chain(rotated_ids).cloned().collect();
        for secret_id in secret_ids {
            index.update_rotation_and_erasures(view, &secret_id);
        }

        for secret in view.secrets.values() {
            index.add_to_state_sets(secret, now_ms);
        }
        index
    }

    /// Applies a watch message to the view, and updates the index for the objects that the message changes. Returns
    /// false if the view ignored the message. Call [`Self::refresh`] afterwards to update the secrets' states.
    pub fn apply_message(&mut self, view: &mut ClusterView, message: WatchMessage, now_ms: i64) -> bool {
        let changes: &[Change] = match &message.body {
            Some(watch_message::Body::Changes(changes)) => &changes.changes,
            _ => &[],
        };
        let changed_objects = changes.iter().filter_map(changed_object_key).map(|key| (key.kind(), key.id)).collect();
        let is_snapshot = matches!(message.body, Some(watch_message::Body::Snapshot(_)));

        // Each changed object is removed from the index in its old form, and added again in its new form.
        self.update_objects(view, &changed_objects, Operation::Remove);
        let was_applied = view.apply_owned(message);
        if is_snapshot {
            *self = Self::build(view, now_ms);
        } else {
            self.update_objects(view, &changed_objects, Operation::Add);
        }
        was_applied
    }

    /// Adds these objects of the view to the index, or removes them from it, and marks their secrets as changed.
    fn update_objects(&mut self, view: &ClusterView, objects: &BTreeSet<(Kind, String)>, operation: Operation) {
        for (kind, id) in objects {
            match kind {
                Kind::Secret => {
                    self.changed_secrets.insert(id.clone());
                    // The `Remove` pass runs before the message is applied to the view. If the view does not have the
                    // secret yet, the message is about to add it.
                    if operation == Operation::Remove && !view.secrets.contains_key(id) {
                        self.added_secrets.insert(id.clone());
                    }
                }
                Kind::Service => {
                    let Some(service) = view.services.get(id) else { continue };
                    self.update_grants(service, operation);
                    let secret_ids = grants::of_service(service).iter().map(|grant| grant.secret_id.clone());
                    self.changed_secrets.extend(secret_ids);
                }
                Kind::Rotation => {
                    let Some(rotation) = view.rotations.get(id) else { continue };
                    self.changed_secrets.insert(rotation.secret_id.clone());
                }
                Kind::FileRecord => {
                    let Some(file_record) = view.file_records.get(id) else { continue };
                    self.update_file_record(id, file_record, operation);
                    self.changed_secrets.insert(file_record.secret_id.clone());
                }
                _ => {}
            }
        }
    }

    /// The entry of a secret, which is created if it does not exist yet.
    fn entry_mut(&mut self, secret_id: &str) -> &mut SecretEntry {
        self.entries.entry(secret_id.to_owned()).or_default()
    }

    /// Adds the service's name to the entry of each secret that it is granted, or removes the name.
    fn update_grants(&mut self, service: &Service, operation: Operation) {
        let Some(spec) = &service.spec else { return };
        for grant in &spec.grants {
            let service_names = &mut self.entry_mut(&grant.secret_id).service_names;
            set_membership(service_names, &spec.name, operation == Operation::Add);
        }
    }

    fn evidence(&self, file_record: &FileRecord) -> Evidence {
        Evidence::of_last_report(file_record, !self.unreachable_nodes.contains(&file_record.node_id))
    }

    /// Counts the files of the nodes again that have become unreachable or have come back.
    fn update_unreachable_nodes(&mut self, view: &ClusterView) {
        let unreachable = unreachable_nodes(view);
        let files = unreachable
            .symmetric_difference(&self.unreachable_nodes)
            .flat_map(|node_id| secrets::file_records_of_node(view, node_id))
            .map(|file_record| (Kind::FileRecord, file_record.id()))
            .collect();
        self.update_objects(view, &files, Operation::Remove);
        self.unreachable_nodes = unreachable;
        self.update_objects(view, &files, Operation::Add);
    }

    /// Adds a file to the counts, or removes it from them. A file whose erasure is confirmed is not counted.
    fn update_file_record(&mut self, key: &str, file_record: &FileRecord, operation: Operation) {
        if !file_record.erasure_pending && file_record.state() == FileRecordState::Erased {
            return;
        }
        // `update_rotation_and_erasures` counts the file again if a rotation still needs it.
        let mut counts = FileCounts::single(file_record, self.evidence(file_record), false);
        match operation {
            Operation::Add => {
                if file_record.erasure_pending {
                    self.entry_mut(&file_record.secret_id).pending_erasures.insert(key.to_owned(), counts);
                }
                self.recount_file(file_record, FileCounts::default(), counts);
            }
            Operation::Remove => {
                // A file that awaits erasure is counted differently while a rotation still needs it. So subtract the
                // counts that we stored for it, instead of computing them again.
                if file_record.erasure_pending {
                    counts = self.entry_mut(&file_record.secret_id).pending_erasures.remove(key).unwrap_or_default();
                }
                self.recount_file(file_record, counts, FileCounts::default());
            }
        }
    }

    /// Moves one file from the category `old` to the category `new` in the totals for its secret, its node and the
    /// cluster. Empty counts for `old` add the file, and empty counts for `new` remove it.
    fn recount_file(&mut self, file_record: &FileRecord, old: FileCounts, new: FileCounts) {
        let FileRecord { secret_id, node_id, .. } = file_record;
        let entry = self.entries.entry(secret_id.clone()).or_default();
        let were_all_verified = entry.files.are_all_verified();

        self.total_files.replace(old, new);
        match self.files_by_node.get_mut(node_id) {
            Some(counts) => counts.replace(old, new),
            None => {
                self.files_by_node.insert(node_id.clone(), new);
            }
        }

        entry.files.replace(old, new);
        match entry.files_by_node.iter_mut().find(|(id, _)| id == node_id) {
            Some((_, counts)) => counts.replace(old, new),
            None => entry.files_by_node.push((node_id.clone(), new)),
        }
        let is_removal = new.total() == 0;
        if is_removal {
            entry.files_by_node.retain(|(_, counts)| counts.total() > 0);
        }

        let are_all_verified = entry.files.are_all_verified();
        if are_all_verified != were_all_verified {
            set_membership(&mut self.with_unverified_files, secret_id, !are_all_verified);
        }
    }

    /// Updates whether a secret is being rotated, and whether it still has values or files that should be erased. Also
    /// counts those files again, because a file that a running rotation still needs does not count as pending.
    fn update_rotation_and_erasures(&mut self, view: &ClusterView, secret_id: &str) {
        let latest_rotation = view.rotation_of_secret(secret_id);
        if latest_rotation.is_none() && !self.entries.contains_key(secret_id) {
            return;
        }
        let unerased = old_values::rotations_with_unerased_value(view, secret_id);
        set_membership(&mut self.with_old_value, secret_id, !unerased.is_empty());

        let entry = self.entry_mut(secret_id);
        entry.rotation_state = latest_rotation.and_then(state_during_rotation);
        if entry.pending_erasures.is_empty() {
            entry.erasing_state_from_ms = first_overdue_erasure_ms(view, secret_id, &unerased);
            return;
        }
        let mut files = entry.pending_erasures.keys().filter_map(|key| view.file_records.get(key));
        entry.erasing_state_from_ms = if files.all(|file| is_stranded_but_granted(view, file)) {
            first_overdue_erasure_ms(view, secret_id, &unerased)
        } else {
            // A file that awaits erasure gets no grace period, so the start time is in the past.
            Some(0)
        };

        // The map is moved out of the entry during the loop, because `recount_file` borrows the whole index.
        let mut pending_erasures = std::mem::take(&mut entry.pending_erasures);
        let needed_version = latest_rotation.and_then(|rotation| version_still_needed(view, rotation));
        for (key, counts) in &mut pending_erasures {
            let Some(file_record) = view.file_records.get(key) else { continue };
            let new_counts = FileCounts::single(
                file_record,
                self.evidence(file_record),
                needed_version == Some(file_record.version),
            );
            self.recount_file(file_record, *counts, new_counts);
            *counts = new_counts;
        }
        self.entry_mut(secret_id).pending_erasures = pending_erasures;
    }

    /// Recomputes the states of the secrets that messages have changed or whose timer has expired. Returns their ids.
    pub fn refresh(&mut self, view: &ClusterView, now_ms: i64) -> BTreeSet<String> {
        self.update_unreachable_nodes(view);
        // `split_off` leaves the expired timers in `self.timers`. The empty id sorts before all real ones.
        let future_timers = self.timers.split_off(&(now_ms.saturating_add(1), String::new()));
        let expired_timers = std::mem::replace(&mut self.timers, future_timers);
        self.changed_secrets.extend(expired_timers.into_iter().map(|(_, secret_id)| secret_id));

        let changed_secrets = std::mem::take(&mut self.changed_secrets);
        for secret_id in &changed_secrets {
            self.update_rotation_and_erasures(view, secret_id);
            self.remove_from_state_sets(secret_id);
            if let Some(secret) = view.secrets.get(secret_id) {
                self.add_to_state_sets(secret, now_ms);
            }
        }
        changed_secrets
    }

    /// Indexes the secret by its state and its expiry time, and notes whether its schedule has failed or an old
    /// credential must still be disabled. Sets timers for the times at which its state will change by itself.
    fn add_to_state_sets(&mut self, secret: &Secret, now_ms: i64) {
        let id = &secret.id;
        let state = self.state(secret, now_ms);
        self.by_state.entry(state).or_default().insert(id.clone());
        if !secret.schedule_error.is_empty() {
            self.with_schedule_error.insert(id.clone());
        }
        if !credentials::pending_withdrawals(secret).is_empty() || secret.database_check.is_some() {
            self.with_pending_withdrawal.insert(id.clone());
        }
        if let Some(at_ms) = secrets::expires_at_ms(secret) {
            self.expiry_by_secret.insert(id.clone(), at_ms);
            self.expiries.insert((at_ms, id.clone()));
        }

        if let Some(entry) = self.entries.get(id)
            && let Some(at_ms) = entry.erasing_state_from_ms
            && at_ms > now_ms
        {
            self.timers.insert((at_ms, id.clone()));
        }
        if let Some(at_ms) = secrets::reported_as_stale_from_ms(secret)
            && at_ms > now_ms
        {
            self.timers.insert((at_ms, id.clone()));
        }
    }

    /// Removes the secret from the sets to which [`Self::add_to_state_sets`] added it. Its timers stay, because an
    /// outdated timer only causes the state to be computed once more.
    fn remove_from_state_sets(&mut self, secret_id: &str) {
        for ids in self.by_state.values_mut() {
            ids.remove(secret_id);
        }
        self.with_schedule_error.remove(secret_id);
        self.with_pending_withdrawal.remove(secret_id);
        if let Some(at_ms) = self.expiry_by_secret.remove(secret_id) {
            self.expiries.remove(&(at_ms, secret_id.to_owned()));
        }
    }

    /// The state of the secret at `now_ms`. If several states apply, the first one that is checked here wins.
    pub fn state(&self, secret: &Secret, now_ms: i64) -> SecretState {
        let entry = self.entries.get(&secret.id);
        if let Some(entry) = entry {
            if let Some(state) = entry.rotation_state {
                return state;
            }
            if entry.erasing_state_from_ms.is_some_and(|from_ms| from_ms <= now_ms) {
                return SecretState::Erasing;
            }
        }

        if secret.current_version().is_none() {
            SecretState::Revoked
        } else if secret.was_rolled_back() {
            SecretState::Failed
        } else if secrets::reported_as_stale_from_ms(secret).is_some_and(|from_ms| from_ms <= now_ms) {
            SecretState::Stale
        } else if entry.is_some_and(|entry| !entry.service_names.is_empty()) {
            SecretState::Ok
        } else {
            SecretState::Unused
        }
    }

    /// The ids of the secrets that had this state at the last [`Self::refresh`].
    pub fn ids_in_state(&self, state: SecretState) -> &BTreeSet<String> {
        static EMPTY: BTreeSet<String> = BTreeSet::new();
        self.by_state.get(&state).unwrap_or(&EMPTY)
    }

    /// The expiry time and id of each secret whose current value expires before `until_ms`, earliest first.
    pub fn expiring_before(&self, until_ms: i64) -> impl Iterator<Item = (i64, &str)> {
        self.expiries.iter().map(|(at_ms, id)| (*at_ms, id.as_str())).take_while(move |(at_ms, _)| *at_ms < until_ms)
    }

    /// Lists the services that are granted the secret, such as `api, web`. Empty if there are none.
    pub fn granted_service_names(&self, secret_id: &str) -> String {
        let Some(entry) = self.entries.get(secret_id) else { return String::new() };
        entry.service_names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    /// Counts the files of one secret on all nodes.
    pub fn files_of_secret(&self, secret_id: &str) -> FileCounts {
        self.entries.get(secret_id).map_or_default(|entry| entry.files)
    }

    /// Counts the files of one secret on one node.
    pub fn files_of_secret_on_node(&self, secret_id: &str, node_id: &str) -> FileCounts {
        let Some(entry) = self.entries.get(secret_id) else { return FileCounts::default() };
        match entry.files_by_node.iter().find(|(id, _)| id == node_id) {
            Some((_, counts)) => *counts,
            None => FileCounts::default(),
        }
    }

    /// Counts the files of all secrets on one node.
    pub fn files_of_node(&self, node_id: &str) -> FileCounts {
        self.files_by_node.get(node_id).copied().unwrap_or_default()
    }

    /// The files of a secret that should be erased, but whose erasure the workers have not confirmed. Files that a
    /// running rotation still needs on a responding worker are left out.
    pub fn pending_erasures<'a>(
        &'a self,
        view: &'a ClusterView,
        secret_id: &str,
    ) -> impl Iterator<Item = &'a FileRecord> {
        static EMPTY: BTreeMap<String, FileCounts> = BTreeMap::new();
        let pending_erasures = match self.entries.get(secret_id) {
            Some(entry) => &entry.pending_erasures,
            None => &EMPTY,
        };
        // Each entry counts a single file. It counts as waiting or sent while a rotation still needs that file.
        pending_erasures
            .iter()
            .filter(|(_, counts)| counts.waiting + counts.sent == 0)
            .filter_map(|(key, _)| view.file_records.get(key))
    }
}

/// Whether the file is on an unreachable worker, and has a value that its service should still have. Its task was only
/// moved, which is a problem of the node and not of the secret.
fn is_stranded_but_granted(view: &ClusterView, file: &FileRecord) -> bool {
    if !view.nodes.get(&file.node_id).is_some_and(|node| members::is_node_unreachable(view, node)) {
        return false;
    }
    let Some(secret) = view.secrets.get(&file.secret_id) else { return false };
    let Some(service) = view.service_named(service_of(&file.task_name)) else { return false };
    let mut grants = grants::of_service(service).iter().filter(|grant| grant.secret_id == secret.id);
    grants.any(|grant| file.version == if grant.pinned == 0 { secret.current } else { grant.pinned })
        && secrets::is_value_stored(view, &secret.id, file.version)
}

fn unreachable_nodes(view: &ClusterView) -> BTreeSet<String> {
    view.nodes.values().filter(|node| members::is_node_unreachable(view, node)).map(|node| node.id.clone()).collect()
}

/// The key of the object that a change adds, replaces or removes.
fn changed_object_key(change: &Change) -> Option<ObjectKey> {
    match change.action.as_ref()? {
        change::Action::Put(object) => object.key(),
        change::Action::Removed(key) => Some(key.clone()),
    }
}

/// The state that a rotation gives its secret, or `None` once the rotation has finished.
fn state_during_rotation(rotation: &Rotation) -> Option<SecretState> {
    if !rotations::is_running(rotation) {
        return None;
    }
    Some(if rotation.paused { SecretState::Paused } else { SecretState::Rotating })
}

/// The earliest time at which an old value counts as overdue for erasure. `unerased` are the rotations that should have
/// erased their old value but have not.
fn first_overdue_erasure_ms(view: &ClusterView, secret_id: &str, unerased: &[&Rotation]) -> Option<i64> {
    let current_version = view.secrets.get(secret_id).map(|secret| secret.current);
    unerased
        .iter()
        // After a rollback the old value is current again, so it is not waiting to be erased.
        .filter(|rotation| rotation.phase() != RotationPhase::RolledBack || Some(rotation.from) != current_version)
        .map(|rotation| old_values::erasure_overdue_from_ms(rotation))
        .min()
}

/// The old version that tasks keep using until the rotation has verified the new one. Returns `None` if the rotation
/// has finished or is rolling back, or if the old version was revoked.
fn version_still_needed(view: &ClusterView, rotation: &Rotation) -> Option<u32> {
    let is_moving_forward = rotations::is_running(rotation) && rotation.phase() != RotationPhase::RollingBack;
    (is_moving_forward && secrets::is_value_stored(view, &rotation.secret_id, rotation.from)).then_some(rotation.from)
}

/// Inserts `item` into the set if `is_member` is true, and removes it otherwise. Allocates only for a new item.
fn set_membership(set: &mut BTreeSet<String>, item: &str, is_member: bool) {
    if !is_member {
        set.remove(item);
    } else if !set.contains(item) {
        set.insert(item.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Changes, Grant, Node, NodeState, Object, Rotation, ServiceSpec, Version, VersionState};

    use super::*;
    use crate::testing;

    /// A random change of a few objects that concern each other.
    fn change(number: u64) -> Change {
        let pick = |divisor: u64, count: u64| number / divisor % count;
        let secret_id = format!("s{}", pick(1, 3));
        let version = u32::try_from(pick(3, 2)).unwrap_or(0) + 1;
        let is_even = pick(6, 2) == 0;
        let object: Object = match pick(12, 4) {
            _ if pick(768, 5) == 0 => {
                let state = if is_even { NodeState::Ready } else { NodeState::Down };
                Node { id: format!("n{}", pick(48, 2)), state: state.into(), ..Node::default() }.into()
            }
            0 => {
                let state = if is_even { VersionState::Current } else { VersionState::Destroyed };
                let versions = vec![Version { created_at_ms: 5, ..testing::version(1, state) }];
                Secret { id: secret_id, current: version, versions, max_age_ms: pick(48, 9), ..Secret::default() }
                    .into()
            }
            1 => {
                let grants = vec![Grant { secret_id, ..Grant::default() }];
                let spec = ServiceSpec { name: "web".into(), grants, ..ServiceSpec::default() };
                testing::service("v", spec).into()
            }
            2 => {
                let phase = [RotationPhase::Rolling, RotationPhase::RollingBack, RotationPhase::Failed];
                let phase = phase[usize::try_from(pick(48, 3)).unwrap_or(0)].into();
                let id = format!("r{secret_id}");
                let from = 1;
                Rotation { id, secret_id, from, phase, erases_old: is_even, ..Rotation::default() }.into()
            }
            _ => {
                let state = [FileRecordState::Present, FileRecordState::Erased][usize::from(is_even)].into();
                let node_id = format!("n{}", pick(48, 2));
                let erasure_pending = pick(96, 2) == 0;
                FileRecord {
                    node_id,
                    secret_id,
                    version,
                    state,
                    erasure_pending,
                    verified: true,
                    ..FileRecord::default()
                }
                .into()
            }
        };
        let removed = pick(192, 4) == 0;
        let action =
            if removed { object.key().map(change::Action::Removed) } else { Some(change::Action::Put(object)) };
        Change { action }
    }

    #[test]
    fn a_file_on_a_lost_worker_is_a_problem_of_the_secret_only_if_its_value_should_be_gone() {
        for (version, state) in [(2, SecretState::Ok), (1, SecretState::Erasing)] {
            let versions = vec![testing::version(1, VersionState::Revoked), testing::version(2, VersionState::Current)];
            let secret = Secret { current: 2, versions, ..testing::secret("s", "db") };
            let spec = ServiceSpec { grants: vec![testing::grant("s", "db")], ..testing::spec("web", 1) };
            let (node_id, secret_id, task_name) = ("n".into(), "s".into(), "web.1".into());
            let file =
                FileRecord { node_id, secret_id, task_name, version, erasure_pending: true, ..FileRecord::default() };
            let node = Node { state: NodeState::Down.into(), ..testing::node("n", "w1") };
            let view =
                testing::view().with(secret.clone()).with(testing::service("v", spec)).with(node).with(file).build();
            assert_eq!(SecretIndex::build(&view, 0).state(&secret, 0), state);
        }
    }

    #[test]
    fn what_follows_the_changes_is_the_same_as_what_is_counted_anew() {
        let mut view = ClusterView::default();
        let mut states = SecretIndex::default();
        let mut number = 1_u64;
        for step in 1..3_000_u64 {
            number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            // A message can change the same object twice.
            let changes = (0..=number % 3).map(|part| change((number >> 33) + part * 7)).collect();
            let body = Some(watch_message::Body::Changes(Changes { changes }));
            let now_ms = i64::try_from(step / 100).unwrap_or(0);
            states.apply_message(&mut view, WatchMessage { index: step, body }, now_ms);
            states.refresh(&view, now_ms);
            let rebuilt = SecretIndex::build(&view, now_ms);
            states.by_state.retain(|_, ids| !ids.is_empty());
            states.files_by_node.retain(|_, counts| counts.total() > 0);
            assert_eq!(
                (&states.by_state, &states.files_by_node),
                (&rebuilt.by_state, &rebuilt.files_by_node),
                "{step}"
            );
            assert_eq!(
                (&states.with_unverified_files, states.total_files),
                (&rebuilt.with_unverified_files, rebuilt.total_files),
                "{step}"
            );
            for id in view.secrets.keys() {
                assert_eq!(
                    (states.files_of_secret(id), states.granted_service_names(id)),
                    (rebuilt.files_of_secret(id), rebuilt.granted_service_names(id)),
                    "{step}"
                );
            }
        }
    }
}
