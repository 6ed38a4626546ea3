//! Keeps the secrets in the order of their names, each with what a filter and the most frequent orders need. A change
//! moves only the secrets that it concerns.

use std::collections::BTreeSet;
use std::rc::Rc;

use wardroom_api::ClusterView;
use wardroom_api::v1::Secret;
use wardroom_spec::config_name::CONFIG;
use wardroom_view::secrets::{SecretState, created_at_ms};
use wardroom_view::sources;
use wardroom_view::states::States;

use super::Fields;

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
        Self { text, is_held, is_config, state: states.state(secret, now_ms), at_ms: created_at_ms(secret) }
    }
}

impl SecretOrder {
    pub fn of(view: &ClusterView, states: &States, now_ms: i64) -> Self {
        let secrets = view.secrets.values().map(|secret| (Entry::new(secret, states, now_ms), &secret.id));
        let mut secrets: Vec<(Entry, &String)> = secrets.collect();
        secrets.sort_unstable_by(|(a, _), (b, _)| a.text.cmp(&b.text));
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
        let from = self.entries.partition_point(|entry| entry.text.first() < word);
        let begins = move |(_, entry): &(&String, &Entry)| entry.text.first().starts_with(word);
        self.all[from..].iter().zip(&self.entries[from..]).take_while(begins).map(|(id, _)| id)
    }

    pub fn has_configs(&self) -> bool {
        self.beginning_with(CONFIG).next().is_some()
    }

    fn collect_held(&mut self) {
        let held = self.iter().filter(|(_, entry)| entry.is_held).map(|(id, _)| id.clone()).collect();
        self.held = Rc::new(held);
    }

    /// Puts the secrets that have changed at their places.
    pub fn place(&mut self, view: &ClusterView, states: &States, changed: &BTreeSet<String>, now_ms: i64) {
        let mut other_held = false;
        for id in changed {
            let new = view.secrets.get(id).map(|secret| Entry::new(secret, states, now_ms));
            let place = |entries: &[Entry], new: &Entry| entries.partition_point(|known| known.text < new.text);
            let at = new.as_ref().map(|new| place(&self.entries, new)).filter(|at| self.all.get(*at) == Some(id));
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
                        let at = place(&self.entries, &new);
                        other_held |= new.is_held;
                        Rc::make_mut(&mut self.all).insert(at, id.clone());
                        self.entries.insert(at, new);
                    }
                }
            }
        }
        if other_held {
            self.collect_held();
        }
    }
}
