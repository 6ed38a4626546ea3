//! Keeps what the other objects say about each secret: which services may read it, its rotations, and its files in the
//! workers' memory. A change costs as much as the secrets that it concerns, however many there are.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::v1::{
    Change, FileRecord, FileRecordState, Kind, NodeState, RotationPhase, Secret, Service, VersionState, WatchMessage,
    change, watch_message,
};

use crate::secrets::{self, SecretState};
use crate::{old_values, rotations};

/// Files in the memory of workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FileCounts {
    /// Files whose bytes the worker has confirmed.
    pub verified: usize,
    pub waiting: usize,
    /// Files that should be erased already.
    pub erasure_pending: usize,
}

impl FileCounts {
    /// One file. What is in use until the next version is proved is not being erased yet.
    fn of(file_record: &FileRecord, is_in_use: bool) -> Self {
        match () {
            () if file_record.erasure_pending && !is_in_use => Self { erasure_pending: 1, ..Self::default() },
            () if secrets::is_proof(file_record) => Self { verified: 1, ..Self::default() },
            () => Self { waiting: 1, ..Self::default() },
        }
    }

    pub fn sum(self) -> usize {
        self.verified + self.waiting + self.erasure_pending
    }

    #[must_use]
    pub fn with(self, other: Self) -> Self {
        Self {
            verified: self.verified + other.verified,
            waiting: self.waiting + other.waiting,
            erasure_pending: self.erasure_pending + other.erasure_pending,
        }
    }

    #[must_use]
    pub fn without(self, other: Self) -> Self {
        Self {
            verified: self.verified - other.verified,
            waiting: self.waiting - other.waiting,
            erasure_pending: self.erasure_pending - other.erasure_pending,
        }
    }
}

/// What the other objects say about one secret.
#[derive(Debug, Default)]
struct RelatedObjects {
    /// The names of the services that may read it.
    readers: BTreeSet<String>,
    files: FileCounts,
    by_node: Vec<(String, FileCounts)>,
    /// The keys of the holdings whose erasure is not confirmed, and how each is counted.
    erasure_pending: BTreeMap<String, FileCounts>,
    /// Whether its rotation is paused, if one is under way.
    rolling: Option<bool>,
    /// From when on it is a problem that a value exists that should be gone.
    owed_from_ms: Option<i64>,
}

#[derive(Debug, Default)]
pub struct States {
    secrets: BTreeMap<String, RelatedObjects>,
    by_node: BTreeMap<String, FileCounts>,
    pub all: FileCounts,
    /// The ids of the secrets in each state, of those with a file that is not proved, of those with a value that a
    /// rotation should have erased, and of those whose scheduled rotation did not begin.
    by_state: BTreeMap<SecretState, BTreeSet<String>>,
    pub unproved: BTreeSet<String>,
    pub(crate) with_old_value: BTreeSet<String>,
    pub(crate) not_begun: BTreeSet<String>,
    /// The secrets with old values that wait for their retire hook.
    pub(crate) withdrawing: BTreeSet<String>,
    /// When the current value of a secret ends, by its id, and the same ordered by time.
    end_of: BTreeMap<String, i64>,
    ends: BTreeSet<(i64, String)>,
    /// When a state changes by itself, because a secret gets too old.
    due: BTreeSet<(i64, String)>,
    /// The secrets that messages have concerned since the last [`Self::refresh`].
    changed: BTreeSet<String>,
    /// Those of them that the view did not have.
    pub new: BTreeSet<String>,
}

impl States {
    pub fn of(view: &ClusterView, now_ms: i64) -> Self {
        let mut states = Self::default();
        view.services.values().for_each(|service| states.service(service, true));
        view.file_records.iter().for_each(|(key, file_record)| states.file_record(key, file_record, true));
        let erasure_pending = states.secrets.iter().filter(|(_, it)| !it.erasure_pending.is_empty()).map(|(id, _)| id);
        let rotated = view.rotations.values().map(|rotation| &rotation.secret_id);
        let to_settle: BTreeSet<String> = erasure_pending.chain(rotated).cloned().collect();
        for id in to_settle {
            states.settle(view, &id);
        }
        view.secrets.values().for_each(|secret| states.place(secret, now_ms));
        states
    }

    /// Applies a message to the view, and follows the objects that it changes. Returns false if it changed nothing.
    pub fn take(&mut self, view: &mut ClusterView, message: WatchMessage, now_ms: i64) -> bool {
        let changes = match &message.body {
            Some(watch_message::Body::Changes(changes)) => &changes.changes[..],
            _ => &[],
        };
        let key = |change: &Change| match change.action.as_ref()? {
            change::Action::Put(object) => object.key(),
            change::Action::Removed(key) => Some(key.clone()),
        };
        let objects = changes.iter().filter_map(key).map(|key| (key.kind(), key.id)).collect();
        let is_whole = matches!(message.body, Some(watch_message::Body::Snapshot(_)));
        self.note(view, &objects, false);
        let moved = view.take(message);
        if is_whole {
            *self = Self::of(view, now_ms);
        } else {
            self.note(view, &objects, true);
        }
        moved
    }

    /// Takes away what these objects say before they change, and adds it afterwards.
    fn note(&mut self, view: &ClusterView, objects: &BTreeSet<(Kind, String)>, exists: bool) {
        for (kind, id) in objects {
            match kind {
                Kind::Secret => {
                    self.changed.insert(id.clone());
                    self.new.extend((!exists && !view.secrets.contains_key(id)).then(|| id.clone()));
                }
                Kind::Service => {
                    let Some(service) = view.services.get(id) else { continue };
                    self.service(service, exists);
                    let grants = service.spec.iter().flat_map(|spec| &spec.grants);
                    self.changed.extend(grants.map(|grant| grant.secret_id.clone()));
                }
                Kind::Rotation => {
                    self.changed.extend(view.rotations.get(id).map(|rotation| rotation.secret_id.clone()));
                }
                Kind::FileRecord => {
                    let Some(file_record) = view.file_records.get(id) else { continue };
                    self.file_record(id, file_record, exists);
                    self.changed.insert(file_record.secret_id.clone());
                }
                _ => {}
            }
        }
    }

    fn about(&mut self, secret_id: &str) -> &mut RelatedObjects {
        self.secrets.entry(secret_id.to_owned()).or_default()
    }

    fn service(&mut self, service: &Service, exists: bool) {
        for (grant, spec) in service.spec.iter().flat_map(|spec| spec.grants.iter().map(move |grant| (grant, spec))) {
            set(&mut self.about(&grant.secret_id).readers, &spec.name, exists);
        }
    }

    fn file_record(&mut self, key: &str, file_record: &FileRecord, exists: bool) {
        let none = FileCounts::default();
        let one = FileCounts::of(file_record, false);
        match (file_record.erasure_pending, exists) {
            (false, _) if file_record.state() == FileRecordState::Erased => {}
            (false, true) => self.count(file_record, none, one),
            (false, false) => self.count(file_record, one, none),
            (true, true) => {
                self.about(&file_record.secret_id).erasure_pending.insert(key.to_owned(), one);
                self.count(file_record, none, one);
            }
            (true, false) => {
                let counted = self.about(&file_record.secret_id).erasure_pending.remove(key);
                self.count(file_record, counted.unwrap_or_default(), none);
            }
        }
    }

    /// Replaces one file in the counts of its secret and its node.
    fn count(&mut self, file_record: &FileRecord, before: FileCounts, now: FileCounts) {
        let id = &file_record.secret_id;
        let node = &file_record.node_id;
        let about = self.secrets.entry(id.clone()).or_default();
        let was_verified = about.files.verified == about.files.sum();
        let of_secret = about.by_node.iter_mut().find(|(known, _)| known == node).map(|(_, counts)| counts);
        match (of_secret, self.by_node.get_mut(node)) {
            (Some(of_secret), Some(of_node)) => {
                for counts in [of_secret, of_node] {
                    *counts = counts.with(now).without(before);
                }
            }
            (None, Some(of_node)) => {
                *of_node = of_node.with(now).without(before);
                about.by_node.push((node.clone(), now));
            }
            _ => {
                self.by_node.insert(node.clone(), now);
                about.by_node.push((node.clone(), now));
            }
        }
        for counts in [&mut about.files, &mut self.all] {
            *counts = counts.with(now).without(before);
        }
        if now.sum() == 0 {
            about.by_node.retain(|(_, counts)| counts.sum() > 0);
        }
        let is_verified = about.files.verified == about.files.sum();
        if is_verified != was_verified {
            set(&mut self.unproved, id, !is_verified);
        }
    }

    /// Finds the rotation of a secret that is under way, and its values that should be gone.
    fn settle(&mut self, view: &ClusterView, id: &str) {
        let newest = view.rotation_of_secret(id);
        if newest.is_none() && !self.secrets.contains_key(id) {
            return;
        }
        let about = self.secrets.entry(id.to_owned()).or_default();
        let running = newest.filter(|it| rotations::is_running(it));
        about.rolling = running.map(|it| it.paused);
        let kept = old_values::kept(view, view.rotations.of(id));
        // After a rollback the old value is in use again, so nothing waits for its erasure.
        let current = view.secrets.get(id).map(|secret| secret.current);
        let to_erase = kept.iter().filter(|it| it.phase() != RotationPhase::RolledBack || Some(it.from) != current);
        let reported = to_erase.map(|rotation| old_values::reported_from_ms(rotation)).min();
        about.owed_from_ms = if about.erasure_pending.is_empty() { reported } else { Some(0) };
        set(&mut self.with_old_value, id, !kept.is_empty());
        // This version is in use until the next one is proved, unless it was revoked.
        let leaves = running.filter(|it| it.phase() != RotationPhase::RollingBack).map(|it| it.from);
        let leaves = leaves.filter(|version| secrets::is_encrypted(view, id, *version));
        let mut erasure_pending = std::mem::take(&mut about.erasure_pending);
        for (key, counted) in &mut erasure_pending {
            if let Some(file_record) = view.file_records.get(key) {
                let now = FileCounts::of(file_record, leaves == Some(file_record.version));
                self.count(file_record, std::mem::replace(counted, now), now);
            }
        }
        self.about(id).erasure_pending = erasure_pending;
    }

    /// Determines the states of the secrets that have changed, or whose time has come. Returns their ids.
    pub fn refresh(&mut self, view: &ClusterView, now_ms: i64) -> BTreeSet<String> {
        let later = self.due.split_off(&(now_ms.saturating_add(1), String::new()));
        let due = std::mem::replace(&mut self.due, later);
        self.changed.extend(due.into_iter().map(|(_, id)| id));
        let changed = std::mem::take(&mut self.changed);
        for id in &changed {
            self.settle(view, id);
            self.by_state
                .values_mut()
                .chain([&mut self.not_begun, &mut self.withdrawing])
                .for_each(|ids| _ = ids.remove(id));
            if let Some(at_ms) = self.end_of.remove(id) {
                self.ends.remove(&(at_ms, id.clone()));
            }
            if let Some(secret) = view.secrets.get(id) {
                self.place(secret, now_ms);
            }
        }
        changed
    }

    fn place(&mut self, secret: &Secret, now_ms: i64) {
        let id = &secret.id;
        self.by_state.entry(self.state(secret, now_ms)).or_default().insert(id.clone());
        if !secret.schedule_error.is_empty() {
            self.not_begun.insert(id.clone());
        }
        if !crate::credentials::unfinished(secret).is_empty() {
            self.withdrawing.insert(id.clone());
        }
        if let Some(at_ms) = secrets::ends_at_ms(secret) {
            self.end_of.insert(id.clone(), at_ms);
            self.ends.insert((at_ms, id.clone()));
        }
        let erasure_pending = self.secrets.get(id).and_then(|about| about.owed_from_ms);
        let times = [erasure_pending, secrets::stale_from_ms(secret)];
        self.due.extend(times.into_iter().flatten().filter(|at| *at > now_ms).map(|at| (at, id.clone())));
    }

    pub fn state(&self, secret: &Secret, now_ms: i64) -> SecretState {
        let about = self.secrets.get(&secret.id);
        let newest = secret.versions.last().map(wardroom_api::v1::Version::state);
        match about.and_then(|about| about.rolling) {
            Some(true) => SecretState::Paused,
            Some(false) => SecretState::Rolling,
            None if about.and_then(|about| about.owed_from_ms).is_some_and(|from| from <= now_ms) => {
                SecretState::Erasing
            }
            None if secret.current_version().is_none() => SecretState::Revoked,
            None if newest == Some(VersionState::Failed) => SecretState::Failed,
            None if secrets::stale_from_ms(secret).is_some_and(|from| from <= now_ms) => SecretState::Stale,
            None if about.is_some_and(|about| !about.readers.is_empty()) => SecretState::Ok,
            None => SecretState::Unused,
        }
    }

    /// The ids of the secrets that had this state at the last [`Self::refresh`].
    pub fn in_state(&self, state: SecretState) -> &BTreeSet<String> {
        static NONE: BTreeSet<String> = BTreeSet::new();
        self.by_state.get(&state).unwrap_or(&NONE)
    }

    /// When the current values end that end before this time, with the ids of their secrets, earliest first.
    pub fn ending_before(&self, until_ms: i64) -> impl Iterator<Item = (i64, &str)> {
        self.ends.iter().map(|(at_ms, id)| (*at_ms, id.as_str())).take_while(move |(at_ms, _)| *at_ms < until_ms)
    }

    /// `api, web`; empty if no service may read the secret.
    pub fn readers(&self, secret_id: &str) -> String {
        let names = self.secrets.get(secret_id).into_iter().flat_map(|about| &about.readers);
        names.map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    pub fn files(&self, secret_id: &str) -> FileCounts {
        self.secrets.get(secret_id).map(|about| about.files).unwrap_or_default()
    }

    pub fn files_on(&self, secret_id: &str, node_id: &str) -> FileCounts {
        let nodes = self.secrets.get(secret_id).into_iter().flat_map(|about| &about.by_node);
        nodes.into_iter().find(|(node, _)| node == node_id).map(|(_, counts)| *counts).unwrap_or_default()
    }

    pub fn files_of_node(&self, node_id: &str) -> FileCounts {
        self.by_node.get(node_id).copied().unwrap_or_default()
    }

    /// The files on nodes that do not answer. This is what they said last, and may be wrong by now.
    pub fn unreachable(&self, view: &ClusterView) -> FileCounts {
        let unreachable = view.nodes.values().filter(|node| node.state() != NodeState::Ready);
        unreachable.fold(FileCounts::default(), |sum, node| sum.with(self.files_of_node(&node.id)))
    }

    /// The erasures of a secret that its workers have not confirmed.
    pub fn pending_erasures<'a>(
        &'a self,
        view: &'a ClusterView,
        secret_id: &str,
    ) -> impl Iterator<Item = &'a FileRecord> {
        let erasure_pending = self.secrets.get(secret_id).into_iter().flat_map(|about| &about.erasure_pending);
        erasure_pending
            .filter(|(_, counted)| counted.erasure_pending > 0)
            .filter_map(|(key, _)| view.file_records.get(key))
    }
}

fn set(ids: &mut BTreeSet<String>, id: &str, exists: bool) {
    if !exists {
        ids.remove(id);
    } else if !ids.contains(id) {
        ids.insert(id.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::v1::{Changes, Grant, Object, Rotation, ServiceSpec, Version};

    use super::*;
    use crate::testing;

    /// A random change of a few objects that concern each other.
    fn change(number: u64) -> Change {
        let pick = |divisor: u64, count: u64| number / divisor % count;
        let secret_id = format!("s{}", pick(1, 3));
        let version = u32::try_from(pick(3, 2)).unwrap_or(0) + 1;
        let is_even = pick(6, 2) == 0;
        let object: Object = match pick(12, 4) {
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
    fn what_follows_the_changes_is_the_same_as_what_is_counted_anew() {
        let mut view = ClusterView::default();
        let mut states = States::default();
        let mut number = 1_u64;
        for step in 1..3_000_u64 {
            number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            // A message can change the same object twice.
            let changes = (0..=number % 3).map(|part| change((number >> 33) + part * 7)).collect();
            let body = Some(watch_message::Body::Changes(Changes { changes }));
            let now_ms = i64::try_from(step / 100).unwrap_or(0);
            states.take(&mut view, WatchMessage { index: step, body }, now_ms);
            states.refresh(&view, now_ms);
            let anew = States::of(&view, now_ms);
            states.by_state.retain(|_, ids| !ids.is_empty());
            states.by_node.retain(|_, counts| counts.sum() > 0);
            assert_eq!((&states.by_state, &states.by_node), (&anew.by_state, &anew.by_node), "{step}");
            assert_eq!((&states.unproved, states.all), (&anew.unproved, anew.all), "{step}");
            for id in view.secrets.keys() {
                assert_eq!((states.files(id), states.readers(id)), (anew.files(id), anew.readers(id)), "{step}");
            }
        }
    }
}
