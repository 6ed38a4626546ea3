//! Reads typed values from YAML nodes, and refuses unknown keys.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::{Word, Words, value_of};

use super::problem::Problems;
use super::yaml_number;
use super::yaml_tree::{Entry, Node, Scalar, SourceLocation, Value};
use crate::did_you_mean;
use crate::setting_text::{choices, switch};

/// wardroom's own keys. Other keys with `x-` belong to other programs.
pub const EXTENSIONS: &[&str] = &["x-wardroom", "x-on-change"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct At<T> {
    pub place: SourceLocation,
    pub value: T,
}

/// Keys that are ignored or refused, and the reason.
#[derive(Clone, Copy)]
pub struct KeyReason {
    /// Separated by spaces.
    pub keys: &'static str,
    /// Empty if the keys never matter.
    pub reason: &'static str,
}

pub type Reasons<'t> = &'t [KeyReason];

/// The same reasons, with a single key in each.
pub fn each(reasons: Reasons<'_>) -> impl Iterator<Item = KeyReason> {
    reasons.iter().flat_map(|&row| row.keys.split(' ').map(move |key| KeyReason { keys: key, ..row }))
}

/// The entries of a map. Those that are not taken are refused at the end.
pub struct Fields<'a, 'p> {
    /// The subject for messages, such as `service web`.
    pub what: String,
    pub problems: &'p mut Problems,
    entries: &'a [Entry],
    taken: BTreeSet<&'static str>,
}

impl<'a, 'p> Fields<'a, 'p> {
    /// The entries of a map. A missing value counts as an empty map.
    pub fn of(node: &'a Node, what: impl Into<String>, problems: &'p mut Problems) -> Self {
        let what = what.into();
        let entries = match &node.value {
            Value::Map(entries) => entries.as_slice(),
            _ if node.is_null() => &[],
            _ => {
                expected(node, &what, "a map", problems);
                &[]
            }
        };
        Self { what, problems, entries, taken: BTreeSet::new() }
    }

    /// The name of a key for messages, such as `service web: deploy.mode`.
    pub fn name(&self, key: &str) -> String {
        let joint = if self.what.contains(": ") { "." } else { ": " };
        format!("{}{joint}{key}", self.what)
    }

    /// Takes the value of a key. A key without a value counts as missing.
    pub fn take(&mut self, key: &'static str) -> Option<&'a Node> {
        self.entry(key).map(|entry| &entry.node).filter(|node| !node.is_null())
    }

    pub fn entry(&mut self, key: &'static str) -> Option<&'a Entry> {
        self.taken.insert(key);
        self.entries.iter().find(|entry| entry.key == key)
    }

    /// Takes the value of a key, and reads it with one of the functions below.
    pub fn read<T>(&mut self, key: &'static str, read: impl FnOnce(&'a Node, &str, &mut Problems) -> T) -> Option<T> {
        let node = self.take(key)?;
        Some(read(node, &self.name(key), self.problems))
    }

    pub fn text(&mut self, key: &'static str) -> Option<String> {
        self.read(key, text).flatten()
    }

    pub fn at(&mut self, key: &'static str) -> Option<At<String>> {
        self.read(key, at).flatten()
    }

    pub fn labels(&mut self, key: &'static str) -> BTreeMap<String, String> {
        self.read(key, labels).unwrap_or_default()
    }

    pub fn list(&mut self, key: &'static str) -> &'a [Node] {
        self.read(key, list).unwrap_or_default()
    }

    pub fn choice<T: Word>(&mut self, key: &'static str) -> Option<T> {
        let value = self.read(key, |node, what, problems| choice(node, what, T::WORDS, problems)).flatten();
        value.and_then(|value| T::try_from(value).ok())
    }

    pub fn below(&mut self, key: &'static str) -> Option<Fields<'a, '_>> {
        let node = self.take(key)?;
        Some(Fields::of(node, self.name(key), self.problems))
    }

    /// Ignores these keys, like `docker stack`, and adds a note for each one that is present.
    pub fn ignore(&mut self, keys: Reasons<'_>) {
        for KeyReason { keys: key, reason } in each(keys) {
            if let Some(entry) = self.entry(key).filter(|entry| !entry.node.is_null() && !reason.is_empty()) {
                let text = format!("{}: `{key}` has no effect here: {reason}", self.what);
                self.problems.warn(&entry.place, text);
            }
        }
    }

    /// Refuses the keys that were not taken. For a key of Compose, says what to do instead; for others, suggests a
    /// similar key.
    pub fn refuse_rest(self, known: Reasons<'_>) {
        for entry in self.entries {
            let key = entry.key.as_str();
            let foreign = key.starts_with("x-") && !EXTENSIONS.contains(&key);
            if foreign || self.taken.contains(key) {
                continue;
            }
            let what = &self.what;
            let text = match each(known).find(|row| row.keys == key) {
                Some(KeyReason { reason: advice, .. }) => format!("{what}: `{key}` is not supported; {advice}"),
                None => match did_you_mean::suggest(key, self.taken.iter().copied()) {
                    Some(near) => format!("{what}: `{key}` is not a valid key; did you mean {near}?"),
                    None => format!("{what}: `{key}` is not a known key; remove it"),
                },
            };
            self.problems.refuse(&entry.place, text);
        }
    }
}

fn expected(node: &Node, what: &str, wanted: &str, problems: &mut Problems) {
    problems.refuse(&node.place, format!("{what} must be {wanted}, but it is {}", node.noun()));
}

fn scalar<'a>(node: &'a Node, what: &str, wanted: &str, problems: &mut Problems) -> Option<&'a Scalar> {
    match &node.value {
        Value::Scalar(scalar) if !scalar.is_null() => Some(scalar),
        _ => {
            expected(node, what, wanted, problems);
            None
        }
    }
}

pub fn text(node: &Node, what: &str, problems: &mut Problems) -> Option<String> {
    let scalar = scalar(node, what, "text", problems)?;
    if scalar.text.contains('\0') {
        problems.refuse(&node.place, format!("{what} contains a NUL character; remove it"));
        return None;
    }
    Some(scalar.text.clone())
}

pub fn at(node: &Node, what: &str, problems: &mut Problems) -> Option<At<String>> {
    Some(At { place: node.place.clone(), value: text(node, what, problems)? })
}

/// `true` or `false`, also for a value that was refused.
pub fn is_true(node: &Node, what: &str, problems: &mut Problems) -> bool {
    let Some(scalar) = scalar(node, what, "true or false", problems) else { return false };
    switch(&scalar.text).unwrap_or_else(|_| {
        problems.refuse(&node.place, format!("{what} must be true or false"));
        false
    })
}

pub fn choice(node: &Node, what: &str, words: Words, problems: &mut Problems) -> Option<i32> {
    let wanted = choices(words).join(" or ");
    let scalar = scalar(node, what, &wanted, problems)?;
    let found = value_of(words, &scalar.text);
    if found.is_none() {
        problems.refuse(&node.place, format!("{what} must be {wanted}"));
    }
    found
}

pub fn list<'a>(node: &'a Node, what: &str, problems: &mut Problems) -> &'a [Node] {
    match &node.value {
        Value::List(nodes) => nodes,
        _ if node.is_null() => &[],
        _ => {
            expected(node, what, "a list", problems);
            &[]
        }
    }
}

pub fn texts(node: &Node, what: &str, problems: &mut Problems) -> Vec<At<String>> {
    let nodes = list(node, what, problems);
    nodes.iter().filter_map(|node| at(node, what, problems)).collect()
}

pub fn text_or_texts(node: &Node, what: &str, problems: &mut Problems) -> Vec<At<String>> {
    match &node.value {
        Value::Scalar(_) => at(node, what, problems).into_iter().collect(),
        _ => texts(node, what, problems),
    }
}

/// Reads `KEY: value` or `- KEY=value`. A key alone has no value. Numbers without quotes are converted like in Docker.
pub fn pairs(node: &Node, what: &str, problems: &mut Problems) -> BTreeMap<String, At<Option<String>>> {
    let mut pairs = BTreeMap::new();
    let mut put = |key: String, place: &SourceLocation, value: Option<String>, problems: &mut Problems| {
        if key.trim().is_empty() || key.contains(['\0', '=']) {
            problems
                .refuse(place, format!("{what}: a variable name cannot contain =; write NAME: value or - NAME=value"));
        } else {
            let place = place.clone();
            pairs.insert(key, At { place, value });
        }
    };
    match &node.value {
        Value::List(nodes) => {
            for node in nodes {
                let Some(line) = text(node, what, problems) else {
                    continue;
                };
                match line.split_once('=') {
                    Some((key, value)) => put(key.to_owned(), &node.place, Some(value.to_owned()), problems),
                    None => put(line, &node.place, None, problems),
                }
            }
        }
        Value::Map(entries) => {
            for entry in entries {
                if entry.node.is_null() {
                    put(entry.key.clone(), &entry.place, None, problems);
                } else if let Some(value) = text(&entry.node, what, problems) {
                    let is_plain = matches!(&entry.node.value, Value::Scalar(scalar) if scalar.plain);
                    let number = yaml_number::as_docker_writes(&value).filter(|_| is_plain);
                    put(entry.key.clone(), &entry.place, Some(number.unwrap_or(value)), problems);
                }
            }
        }
        Value::Scalar(_) if node.is_null() => {}
        Value::Scalar(_) => expected(node, what, "a map or a list of KEY=value", problems),
    }
    pairs
}

/// Labels. A key alone has an empty value.
pub fn labels(node: &Node, what: &str, problems: &mut Problems) -> BTreeMap<String, String> {
    let pairs = pairs(node, what, problems);
    pairs.into_iter().map(|(key, at)| (key, at.value.unwrap_or_default())).collect()
}
