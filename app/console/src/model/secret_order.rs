//! Keeps the secrets in the natural order of their names, each with what filters, orders and counts need. A change
//! moves only the secrets that it concerns.
//!
//! Whatever a screen needs from all secrets comes from these entries. They lie side by side in memory, and 100,000 of
//! them are read in a millisecond. Going through the secrets of the view takes longer than a key may.

use std::collections::BTreeSet;
use std::rc::Rc;

use wardroom_api::ClusterView;
use wardroom_api::patterns::glob;
use wardroom_api::v1::{Follow, Secret, schedule};
use wardroom_spec::compose::NAMESPACE;
use wardroom_spec::config_name::CONFIG;
use wardroom_view::due::{self, Renewal};
use wardroom_view::order::natural_order;
use wardroom_view::secrets::{SecretState, created_at_ms};
use wardroom_view::states::{FileCounts, States};
use wardroom_view::{environments, keys, sources};

use super::Fields;

/// How many digits after a prefix are searched for.
const DIGITS_MAX: usize = 20;

#[derive(Debug, Default)]
pub struct SecretOrder {
    /// The ids of all secrets, and of those that a worker has in memory.
    pub all: Rc<Vec<String>>,
    pub held: Rc<Vec<String>>,
    /// More about each of `all`.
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
    /// The name, then the labels and the source.
    pub text: Fields,
    pub is_held: bool,
    pub is_config: bool,
    /// Whether it belongs to an environment.
    pub is_variable: bool,
    pub has_labels: bool,
    pub is_granted: bool,
    /// The number and the size of the current version. 0 if there is none.
    pub version: u32,
    pub size: u32,
    pub data_keys: usize,
    pub origin: Origin,
    pub due: Option<(i64, Renewal)>,
    pub files: FileCounts,
    pub state: SecretState,
    pub at_ms: i64,
    /// Since when the current value exists, also as an earlier version. `None` if there is none.
    pub value_since_ms: Option<i64>,
    pub stack: Option<Box<str>>,
}

impl Entry {
    fn new(secret: &Secret, states: &States, now_ms: i64) -> Self {
        let mut text = Fields::default();
        text.add("name", &secret.name);
        text.add_labels(&secret.labels);
        if let Some(source) = sources::source_of(secret) {
            text.add("source", source);
        }
        let files = states.files(&secret.id);
        let is_config = secret.name.starts_with(CONFIG);
        let first =
            secret.current_version().map(|current| secret.version(current.first_with_value()).unwrap_or(current));
        Self {
            text,
            is_held: files.sum() > 0,
            is_config,
            is_variable: environments::variable(secret).is_some(),
            has_labels: !secret.labels.is_empty(),
            is_granted: !states.readers(&secret.id).is_empty(),
            version: secret.current,
            size: secret.current_version().map_or(0, |version| version.size),
            data_keys: keys::data_keys(secret),
            origin: Origin::of(secret),
            due: due::of_secret(secret),
            files,
            state: states.state(secret, now_ms),
            at_ms: created_at_ms(secret),
            value_since_ms: first.map(|version| version.created_at_ms),
            stack: secret.labels.get(NAMESPACE).map(|stack| stack.as_str().into()),
        }
    }

    /// In lower case.
    pub fn name(&self) -> &str {
        self.text.first()
    }

    pub fn begins_with(&self, prefix: &str) -> bool {
        self.text.begins_with("name", prefix)
    }
}

impl SecretOrder {
    pub fn of(view: &ClusterView, states: &States, now_ms: i64) -> Self {
        let secrets = view.secrets.values().map(|secret| (Entry::new(secret, states, now_ms), &secret.id));
        let mut secrets: Vec<(Entry, &String)> = secrets.collect();
        secrets.sort_unstable_by(|(a, _), (b, _)| a.text.compare(&b.text));
        let (entries, all): (_, Vec<String>) = secrets.into_iter().map(|(entry, id)| (entry, id.clone())).unzip();
        let mut order = Self { all: Rc::new(all), held: Rc::default(), entries };
        order.collect_held();
        order
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&String, &Entry)> {
        self.all.iter().zip(&self.entries)
    }

    /// In the order of `all`.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// The ids of the secrets whose names begin with this word, which is in lower case.
    pub fn beginning_with<'a>(&'a self, word: &'a str) -> impl Iterator<Item = &'a String> {
        self.entries_beginning_with(word).map(|(id, _)| id)
    }

    fn entries_beginning_with<'a>(&'a self, word: &str) -> impl Iterator<Item = (&'a String, &'a Entry)> {
        // `key_1` begins `key_1`, `key_10` to `key_19` and so on: one range for each number of further digits.
        let ends_in_number = word.ends_with(|last: char| last.is_ascii_digit());
        let most_digits = if ends_in_number { DIGITS_MAX } else { 0 };
        (0..=most_digits).flat_map(move |digits| {
            let first = format!("{word}{}", "0".repeat(digits));
            let from = self.entries.partition_point(|entry| natural_order(entry.name(), &first).is_lt());
            let is_in_range = move |(_, entry): &(&String, &Entry)| {
                let Some(rest) = entry.name().strip_prefix(word) else { return false };
                !ends_in_number || rest.bytes().take_while(u8::is_ascii_digit).count() == digits
            };
            self.all[from..].iter().zip(&self.entries[from..]).take_while(is_in_range)
        })
    }

    /// The ids of the secrets whose names match one of the patterns, without configs.
    pub fn matching(&self, patterns: &[String]) -> Vec<&String> {
        let patterns: Vec<String> = patterns.iter().map(|pattern| pattern.to_lowercase()).collect();
        let mut ids = Vec::new();
        for (at, pattern) in patterns.iter().enumerate() {
            for (id, entry) in self.entries_beginning_with(pattern.split('*').next().unwrap_or_default()) {
                if !entry.is_config && patterns.iter().position(|first| glob(first, entry.name())) == Some(at) {
                    ids.push(id);
                }
            }
        }
        ids
    }

    pub fn has_configs(&self) -> bool {
        self.beginning_with(CONFIG).next().is_some()
    }

    /// The names of the configs follow each other, so they need not be visited.
    pub fn config_count(&self) -> usize {
        let from = self.entries.partition_point(|entry| natural_order(entry.name(), CONFIG).is_lt());
        self.entries[from..].partition_point(|entry| entry.name().starts_with(CONFIG))
    }

    fn collect_held(&mut self) {
        let held = self.iter().filter(|(_, entry)| entry.is_held).map(|(id, _)| id.clone()).collect();
        self.held = Rc::new(held);
    }

    /// Puts the secrets that have changed at their places.
    pub fn place(&mut self, view: &ClusterView, states: &States, changed: &BTreeSet<String>, now_ms: i64) {
        let mut other_held = false;
        let mut added = Vec::new();
        for id in changed {
            let new = view.secrets.get(id).map(|secret| Entry::new(secret, states, now_ms));
            let at = new.as_ref().map(|new| self.place_of(new)).filter(|at| self.all.get(*at) == Some(id));
            // It may be new, or have another name.
            let search = || self.all.iter().position(|known| known == id);
            let before = if states.new.contains(id) { None } else { at.or_else(search) };
            match (before, new) {
                (Some(at), Some(new)) if self.entries[at].text == new.text => {
                    other_held |= self.entries[at].is_held != new.is_held;
                    self.entries[at] = new;
                }
                (before, new) => {
                    if let Some(at) = before {
                        Rc::make_mut(&mut self.all).remove(at);
                        other_held |= self.entries.remove(at).is_held;
                    }
                    if let Some(new) = new {
                        other_held |= new.is_held;
                        added.push((id.clone(), new));
                    }
                }
            }
        }
        self.insert(added);
        if other_held {
            self.collect_held();
        }
    }

    fn place_of(&self, entry: &Entry) -> usize {
        self.entries.partition_point(|known| known.text.compare(&entry.text).is_lt())
    }

    /// Merges in one pass. Pages of secrets come in alphabetical order, so each may belong before most of the others.
    fn insert(&mut self, mut added: Vec<(String, Entry)>) {
        added.sort_unstable_by(|(_, a), (_, b)| a.text.compare(&b.text));
        let places: Vec<usize> = added.iter().map(|(_, entry)| self.place_of(entry)).collect();
        let (ids, entries) = added.into_iter().unzip();
        if !places.is_empty() {
            insert_at(Rc::make_mut(&mut self.all), &places, ids);
            insert_at(&mut self.entries, &places, entries);
        }
    }
}

/// Inserts each new item before the one that is at its place now. There is at least one place, and they ascend.
fn insert_at<T>(items: &mut Vec<T>, places: &[usize], new: Vec<T>) {
    let mut taken = places[0];
    let mut rest = items.split_off(taken).into_iter();
    for (place, item) in places.iter().zip(new) {
        items.extend(rest.by_ref().take(place - taken));
        items.push(item);
        taken = *place;
    }
    items.extend(rest);
}
