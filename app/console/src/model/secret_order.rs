//! Keeps all secrets sorted by name in natural order (`key_2` before `key_10`), each with a small entry for filtering,
//! sorting and counting. A change to the cluster updates only the entries that it affects.
//!
//! Whatever a screen needs from all secrets comes from these entries. They are contiguous in memory, so 100,000 of them
//! are read in a millisecond. Going through the secrets of the view instead would delay every key noticeably.

use std::collections::BTreeSet;
use std::rc::Rc;

use wardroom_api::ClusterView;
use wardroom_api::patterns::glob;
use wardroom_api::v1::{Follow, Secret, schedule};
use wardroom_spec::compose::NAMESPACE_LABEL;
use wardroom_spec::config_name::CONFIG_PREFIX;
use wardroom_view::due::{self, Renewal};
use wardroom_view::order::natural_order;
use wardroom_view::secret_index::{FileCounts, SecretIndex};
use wardroom_view::secrets::{SecretState, value_created_at_ms};
use wardroom_view::{environments, keys, sources};

use super::Fields;

/// When a search prefix ends in a digit, such as `key_1`, we find names with up to this many further digits after it.
const DIGITS_MAX: usize = 20;

#[derive(Debug, Default)]
pub struct SecretOrder {
    /// The ids of all secrets, sorted by the secrets' names.
    pub ids: Rc<Vec<String>>,
    /// The ids of the secrets that any worker has in memory, sorted by the secrets' names.
    pub in_memory_ids: Rc<Vec<String>>,
    /// The data for filtering, sorting and counting each secret, in the same order as `ids`.
    entries: Vec<Entry>,
}

/// Where the next value of a secret comes from.
#[derive(Debug)]
pub enum Origin {
    Manual,
    Generated,
    Hook,
    Source(Box<Follow>),
}

impl Origin {
    pub fn of(secret: &Secret) -> Self {
        let newest = secret.current_version().or(secret.versions.last());
        match secret.schedule.as_ref().and_then(|schedule| schedule.source.as_ref()) {
            Some(schedule::Source::Follow(follow)) => Self::Source(Box::new(follow.clone())),
            Some(schedule::Source::Hook(_)) => Self::Hook,
            Some(schedule::Source::Generate(_)) => Self::Generated,
            None if newest.is_some_and(|version| version.generated) => Self::Generated,
            None => Self::Manual,
        }
    }
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is an independent fact")]
pub struct Entry {
    /// The fields that a filter searches: the name, then the labels and the source.
    pub fields: Fields,
    /// Whether a worker has the secret in memory.
    pub is_in_memory: bool,
    pub is_config: bool,
    /// Whether the secret is a variable of an environment, such as `prod.DATABASE_URL`.
    pub is_variable: bool,
    pub has_labels: bool,
    pub is_granted: bool,
    /// The number of the secret's current version, or 0 if there is none.
    pub version: u32,
    /// The size of the current version, or 0 if there is none.
    pub size: u32,
    /// How many of the secret's versions still have a stored value. Each such value has its own encryption key.
    pub version_key_count: usize,
    pub origin: Origin,
    pub due: Option<(i64, Renewal)>,
    pub files: FileCounts,
    pub state: SecretState,
    /// When the current version was created or, if there is none, when the secret was last changed.
    pub changed_at_ms: i64,
    /// Since when the secret has had its current value. That can be earlier than its current version, if an older
    /// version had the same value. `None` if there is no current value.
    pub value_since_ms: Option<i64>,
    pub stack: Option<Box<str>>,
}

impl Entry {
    fn new(secret: &Secret, states: &SecretIndex, now_ms: i64) -> Self {
        let mut fields = Fields::default();
        fields.add("name", &secret.name);
        fields.add_labels(&secret.labels);
        if let Some(source) = sources::followed_source_name(secret) {
            fields.add("source", source);
        }

        let files = states.files_of_secret(&secret.id);
        let is_config = secret.name.starts_with(CONFIG_PREFIX);
        let current_version = secret.current_version();
        // The current version may repeat the value of an older one. The value is then as old as that version.
        let first_with_current_value =
            current_version.and_then(|current| secret.versions_with_value_of(current).next());
        Self {
            fields,
            is_in_memory: files.total() > 0,
            is_config,
            is_variable: environments::variable(secret).is_some(),
            has_labels: !secret.labels.is_empty(),
            is_granted: !states.granted_service_names(&secret.id).is_empty(),
            version: secret.current,
            size: current_version.map_or_default(|version| version.size),
            version_key_count: keys::data_key_count(secret),
            origin: Origin::of(secret),
            due: due::secret_due_date(secret),
            files,
            state: states.state(secret, now_ms),
            changed_at_ms: value_created_at_ms(secret),
            value_since_ms: first_with_current_value.map(|version| version.created_at_ms),
            stack: secret.labels.get(NAMESPACE_LABEL).map(|stack| stack.as_str().into()),
        }
    }

    /// The name of the secret, in lower case.
    pub fn name(&self) -> &str {
        self.fields.first()
    }

    /// A secret whose current version was revoked may still have earlier ones.
    pub fn has_stored_value(&self) -> bool {
        self.version > 0 || self.version_key_count > 0
    }

    pub fn begins_with(&self, prefix: &str) -> bool {
        self.fields.first_starts_with("name", prefix)
    }
}

impl SecretOrder {
    /// Builds and sorts the entries of all secrets in the view.
    pub fn new(view: &ClusterView, states: &SecretIndex, now_ms: i64) -> Self {
        let mut secrets: Vec<(Entry, &String)> =
            view.secrets.values().map(|secret| (Entry::new(secret, states, now_ms), &secret.id)).collect();
        secrets.sort_unstable_by(|(a, _), (b, _)| a.fields.compare(&b.fields));
        let (entries, ids): (_, Vec<String>) = secrets.into_iter().map(|(entry, id)| (entry, id.clone())).unzip();

        let mut order = Self { ids: Rc::new(ids), in_memory_ids: Rc::default(), entries };
        order.rebuild_in_memory_ids();
        order
    }

    /// Returns the id and the entry of each secret, sorted by name.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&String, &Entry)> {
        self.ids.iter().zip(&self.entries)
    }

    /// The entries of all secrets, sorted by name.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The ids of the secrets whose names start with `prefix`, which must be in lower case.
    pub fn ids_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a String> {
        self.entries_with_prefix(prefix).map(|(id, _)| id)
    }

    /// Finds the secrets whose names start with `prefix`, by binary search.
    ///
    /// If the prefix ends with a digit, the matching names are not adjacent in natural order. For the prefix `key_1`,
    /// `key_2` lies between `key_1` and `key_10`. So we search one range for each number of further digits: first
    /// `key_1`, then `key_10` to `key_19`, and so on.
    fn entries_with_prefix<'a>(&'a self, prefix: &str) -> impl Iterator<Item = (&'a String, &'a Entry)> {
        let ends_with_digit = prefix.ends_with(|last: char| last.is_ascii_digit());
        let extra_digits_max = if ends_with_digit { DIGITS_MAX } else { 0 };
        (0..=extra_digits_max).flat_map(move |extra_digits| {
            let lowest_name = format!("{prefix}{}", "0".repeat(extra_digits));
            let start = self.entries.partition_point(|entry| natural_order(entry.name(), &lowest_name).is_lt());
            self.ids[start..].iter().zip(&self.entries[start..]).take_while(move |(_, entry)| {
                let Some(suffix) = entry.name().strip_prefix(prefix) else { return false };
                let digits_after_prefix = suffix.bytes().take_while(u8::is_ascii_digit).count();
                !ends_with_digit || digits_after_prefix == extra_digits
            })
        })
    }

    /// Returns the ids of the secrets whose names match one of the glob patterns. Configs are left out.
    pub fn matching(&self, patterns: &[String]) -> Vec<&String> {
        let patterns: Vec<String> = patterns.iter().map(|pattern| pattern.to_lowercase()).collect();
        let mut ids = Vec::new();
        for (index, pattern) in patterns.iter().enumerate() {
            let literal_prefix = pattern.split('*').next().unwrap_or_default();
            for (id, entry) in self.entries_with_prefix(literal_prefix) {
                if entry.is_config {
                    continue;
                }
                // A secret that matches several patterns is added only for the first of them.
                let first_match = patterns.iter().position(|pattern| glob(pattern, entry.name()));
                if first_match == Some(index) {
                    ids.push(id);
                }
            }
        }
        ids
    }

    pub fn has_configs(&self) -> bool {
        self.ids_with_prefix(CONFIG_PREFIX).next().is_some()
    }

    /// Counts the configs by binary search. They are adjacent, because their names have a common prefix.
    pub fn config_count(&self) -> usize {
        let start = self.entries.partition_point(|entry| natural_order(entry.name(), CONFIG_PREFIX).is_lt());
        self.entries[start..].partition_point(|entry| entry.name().starts_with(CONFIG_PREFIX))
    }

    fn rebuild_in_memory_ids(&mut self) {
        let ids = self.iter().filter(|(_, entry)| entry.is_in_memory).map(|(id, _)| id.clone()).collect();
        self.in_memory_ids = Rc::new(ids);
    }

    /// Updates the entries of the secrets that were added, changed or removed, and keeps all entries sorted.
    pub fn update(&mut self, view: &ClusterView, states: &SecretIndex, changed_ids: &BTreeSet<String>, now_ms: i64) {
        let mut in_memory_ids_changed = false;
        let mut insertions = Vec::new();
        for id in changed_ids {
            let new_entry = view.secrets.get(id).map(|secret| Entry::new(secret, states, now_ms));
            // A new secret has no entry yet, and looking for one would search the whole list.
            let is_new = states.added_secrets.contains(id);
            let old_index = if is_new { None } else { self.find_index(id, new_entry.as_ref()) };
            match (old_index, new_entry) {
                // The fields that decide the order are unchanged, so the entry keeps its index.
                (Some(index), Some(new_entry)) if self.entries[index].fields == new_entry.fields => {
                    in_memory_ids_changed |= self.entries[index].is_in_memory != new_entry.is_in_memory;
                    self.entries[index] = new_entry;
                }
                // The secret was added or removed, or may have moved.
                (old_index, new_entry) => {
                    if let Some(index) = old_index {
                        Rc::make_mut(&mut self.ids).remove(index);
                        let old_entry = self.entries.remove(index);
                        in_memory_ids_changed |= old_entry.is_in_memory;
                    }
                    if let Some(new_entry) = new_entry {
                        in_memory_ids_changed |= new_entry.is_in_memory;
                        insertions.push((id.clone(), new_entry));
                    }
                }
            }
        }

        self.insert_sorted(insertions);
        if in_memory_ids_changed {
            self.rebuild_in_memory_ids();
        }
    }

    /// Returns the index at which the secret `id` is stored, or `None` if it is not in the list.
    ///
    /// A binary search for `new_entry` usually finds it. If the secret was removed, or its labels or name have changed
    /// its position, we fall back to a linear search.
    fn find_index(&self, id: &String, new_entry: Option<&Entry>) -> Option<usize> {
        if let Some(entry) = new_entry {
            let index = self.sorted_index(entry);
            if self.ids.get(index) == Some(id) {
                return Some(index);
            }
        }
        self.ids.iter().position(|other_id| other_id == id)
    }

    /// Returns the index at which this entry belongs.
    fn sorted_index(&self, entry: &Entry) -> usize {
        self.entries.partition_point(|other| other.fields.compare(&entry.fields).is_lt())
    }

    /// Inserts new secrets in a single pass. Inserting them one by one would be slow: pages of secrets arrive in
    /// alphabetical order, not in natural order, so each new secret may belong before most of the others.
    fn insert_sorted(&mut self, mut insertions: Vec<(String, Entry)>) {
        if insertions.is_empty() {
            return;
        }
        insertions.sort_unstable_by(|(_, a), (_, b)| a.fields.compare(&b.fields));
        let indexes: Vec<usize> = insertions.iter().map(|(_, entry)| self.sorted_index(entry)).collect();
        let (ids, entries) = insertions.into_iter().unzip();
        insert_at(Rc::make_mut(&mut self.ids), &indexes, ids);
        insert_at(&mut self.entries, &indexes, entries);
    }
}

/// Inserts each of `new_items` into `items` in one pass. The nth new item goes before the item that is at `indexes[n]`
/// when the call begins. `indexes` must be ascending, and must not be empty.
fn insert_at<T>(items: &mut Vec<T>, indexes: &[usize], new_items: Vec<T>) {
    let mut previous_index = indexes[0];
    let mut tail = items.split_off(previous_index).into_iter();
    for (index, new_item) in indexes.iter().zip(new_items) {
        items.extend(tail.by_ref().take(index - previous_index));
        items.push(new_item);
        previous_index = *index;
    }
    items.extend(tail);
}
