//! Keeps the secrets in the natural order of their names, each with what a filter and the most frequent orders need. A
//! change moves only the secrets that it concerns.

use std::collections::BTreeSet;
use std::rc::Rc;

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_spec::compose::NAMESPACE;
use wardroom_spec::config_name::CONFIG;
use wardroom_view::order::natural_order;
use wardroom_view::secrets::{SecretState, created_at_ms};
use wardroom_view::sources;
use wardroom_view::states::States;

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

#[derive(Debug)]
pub struct Entry {
    /// The name, then the labels and the source.
    pub text: Fields,
    pub is_held: bool,
    pub is_config: bool,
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
        let is_held = states.files(&secret.id).sum() > 0;
        let is_config = secret.name.starts_with(CONFIG);
        let first =
            secret.current_version().map(|current| secret.version(current.first_with_value()).unwrap_or(current));
        Self {
            text,
            is_held,
            is_config,
            state: states.state(secret, now_ms),
            at_ms: created_at_ms(secret),
            value_since_ms: first.map(|version| version.created_at_ms),
            stack: secret.labels.get(NAMESPACE).map(|stack| stack.as_str().into()),
        }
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

    /// The ids of the secrets whose names begin with this word, which is in lower case.
    pub fn beginning_with<'a>(&'a self, word: &'a str) -> impl Iterator<Item = &'a String> {
        // `key_1` begins `key_1`, `key_10` to `key_19` and so on: one range for each number of further digits.
        let ends_in_number = word.ends_with(|last: char| last.is_ascii_digit());
        let most_digits = if ends_in_number { DIGITS_MAX } else { 0 };
        (0..=most_digits).flat_map(move |digits| {
            let first = format!("{word}{}", "0".repeat(digits));
            let from = self.entries.partition_point(|entry| natural_order(entry.text.first(), &first).is_lt());
            let is_in_range = move |(_, entry): &(&String, &Entry)| {
                let Some(rest) = entry.text.first().strip_prefix(word) else { return false };
                !ends_in_number || rest.bytes().take_while(u8::is_ascii_digit).count() == digits
            };
            self.all[from..].iter().zip(&self.entries[from..]).take_while(is_in_range).map(|(id, _)| id)
        })
    }

    pub fn has_configs(&self) -> bool {
        self.beginning_with(CONFIG).next().is_some()
    }

    /// The names of the configs follow each other, so they need not be visited.
    pub fn config_count(&self) -> usize {
        let from = self.entries.partition_point(|entry| natural_order(entry.text.first(), CONFIG).is_lt());
        self.entries[from..].partition_point(|entry| entry.text.first().starts_with(CONFIG))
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
