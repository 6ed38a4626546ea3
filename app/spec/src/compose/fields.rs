//! Reads typed values from YAML nodes, and refuses unknown keys.
//!
//! The `read_*` functions add an error to `problems` if the node has the wrong type. Their parameter `subject` names
//! the value in that message, for example `service web: image`.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::{LabelTable, Labeled, number_of_label};

use super::problem::Problems;
use super::yaml_number::normalize_number;
use super::yaml_tree::{Entry, Node, SourceLocation, Value};
use crate::did_you_mean;
use crate::setting_text::{choice_names, parse_bool};

/// The extension keys that wardroom defines.
const WARDROOM_EXTENSIONS: &[&str] = &["x-wardroom", "x-on-change"];

/// Whether the key starts with `x-` and belongs to another program. wardroom neither checks nor changes its value.
pub fn is_foreign_extension(key: &str) -> bool {
    key.starts_with("x-") && !WARDROOM_EXTENSIONS.contains(&key)
}

/// A value together with the location in a file where it was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located<T> {
    pub location: SourceLocation,
    pub value: T,
}

impl<T> Located<T> {
    pub(super) fn new(location: SourceLocation, value: T) -> Self {
        Self { location, value }
    }
}

/// A group of compose file keys that wardroom ignores or refuses, together with the reason that the user is given.
#[derive(Clone, Copy)]
pub struct KeyReason {
    /// One or more compose file keys, separated by spaces, such as `credential_spec isolation`.
    pub keys: &'static str,
    /// Tells the user why these compose file keys are ignored or refused. If it is empty, ignoring causes no warning.
    pub reason: &'static str,
}

pub type KeyReasons<'t> = &'t [KeyReason];

/// Flattens a table of ignored or refused compose file keys. Each row lists one or more keys and one reason for the
/// user; this returns one `(key, reason)` pair for each key.
pub fn keys_with_reasons(rows: KeyReasons<'_>) -> impl Iterator<Item = (&'static str, &'static str)> {
    rows.iter().flat_map(|&row| row.keys.split(' ').map(move |key| (key, row.reason)))
}

/// Reads the entries of a YAML map. It remembers which keys the caller has asked for, so that
/// [`Fields::refuse_remaining`] can report all other keys as errors.
pub struct Fields<'a, 'p> {
    /// How messages refer to this map, for example `service web`.
    pub subject: String,
    /// What messages put between `subject` and one of the map's keys.
    key_separator: &'static str,
    pub problems: &'p mut Problems,
    entries: &'a [Entry],
    /// The keys that the caller has asked for, whether or not the map contains them.
    taken_keys: BTreeSet<&'static str>,
}

impl<'a, 'p> Fields<'a, 'p> {
    /// Like [`Self::nested`], but for the whole file, or for an object in a top-level section, such as a service.
    pub fn top_level(node: &'a Node, subject: impl Into<String>, problems: &'p mut Problems) -> Self {
        Self { key_separator: ": ", ..Self::nested(node, subject, problems) }
    }

    /// Starts to read a map inside an object, such as the `deploy:` of a service. A null node counts as an empty map,
    /// and a node of any other type is reported as an error.
    pub fn nested(node: &'a Node, subject: impl Into<String>, problems: &'p mut Problems) -> Self {
        let subject = subject.into();
        let is_map = matches!(node.value, Value::Map(_));
        if !is_map && !node.is_null() {
            refuse_wrong_type(node, &subject, "a map", problems);
        }
        Self { subject, key_separator: ".", problems, entries: node.entries(), taken_keys: BTreeSet::new() }
    }

    /// Returns how messages refer to a key of this map: `service web: deploy`, or one level deeper,
    /// `service web: deploy.mode`.
    pub fn key_subject(&self, key: &str) -> String {
        format!("{}{}{key}", self.subject, self.key_separator)
    }

    /// Returns the value of a key, and records that the key is known, so that `refuse_remaining` does not report it.
    /// Returns `None` if the key is missing or its value is null.
    pub fn take(&mut self, key: &'static str) -> Option<&'a Node> {
        let node = &self.take_entry(key)?.node;
        (!node.is_null()).then_some(node)
    }

    /// Like `take`, but returns the whole entry, even if its value is null.
    pub fn take_entry(&mut self, key: &'static str) -> Option<&'a Entry> {
        self.taken_keys.insert(key);
        self.entries.iter().find(|entry| entry.key == key)
    }

    /// Takes the value of a key, and converts it with a function such as [`read_text`]. Returns `None` if the key is
    /// missing or its value is null.
    pub fn take_with<T>(
        &mut self,
        key: &'static str,
        read: impl FnOnce(&'a Node, &str, &mut Problems) -> T,
    ) -> Option<T> {
        let node = self.take(key)?;
        Some(read(node, &self.key_subject(key), self.problems))
    }

    pub fn take_text(&mut self, key: &'static str) -> Option<String> {
        self.take_with(key, read_text).flatten()
    }

    pub fn take_located_text(&mut self, key: &'static str) -> Option<Located<String>> {
        self.take_with(key, read_located_text).flatten()
    }

    /// Reads the value of a key as a boolean. A missing or invalid value counts as false.
    pub fn take_bool(&mut self, key: &'static str) -> bool {
        self.take_with(key, read_bool).unwrap_or(false)
    }

    pub fn take_labels(&mut self, key: &'static str) -> BTreeMap<String, String> {
        self.take_with(key, read_labels).unwrap_or_default()
    }

    pub fn take_list(&mut self, key: &'static str) -> &'a [Node] {
        self.take_with(key, read_list).unwrap_or_default()
    }

    /// Reads the value of a key, which must be one of the names in `options`, and returns the number for that name.
    /// Returns `None` if the key is missing, or after reporting an invalid value.
    pub fn take_choice(&mut self, key: &'static str, options: LabelTable) -> Option<i32> {
        let node = self.take(key)?;
        read_choice(node, &self.key_subject(key), options, self.problems)
    }

    /// Takes a value that must be the name of a variant of the enum `T`.
    pub fn take_enum<T: Labeled>(&mut self, key: &'static str) -> Option<T> {
        let number = self.take_choice(key, T::LABELS)?;
        T::try_from(number).ok()
    }

    /// Takes a nested map, and returns a reader for its entries.
    pub fn take_map(&mut self, key: &'static str) -> Option<Fields<'a, '_>> {
        let node = self.take(key)?;
        Some(Fields::nested(node, self.key_subject(key), self.problems))
    }

    /// Accepts the `ignored` keys without applying them, as `docker stack` does. If one of them is set in the file,
    /// this warns that it has no effect, unless its `reason` is empty.
    pub fn ignore(&mut self, ignored: KeyReasons<'_>) {
        for (key, reason) in keys_with_reasons(ignored) {
            let Some(entry) = self.take_entry(key) else { continue };
            if !entry.node.is_null() && !reason.is_empty() {
                let message = format!("{}: `{key}` has no effect here: {reason}", self.subject);
                self.problems.warn(&entry.location, message);
            }
        }
    }

    /// Reports an error for every key in the map that the caller has not asked for, except other programs' `x-` keys.
    pub fn refuse_remaining(self) {
        self.refuse_remaining_with_reasons(&[]);
    }

    /// Reports an error for every key in the map that the caller has not asked for, except other programs' `x-` keys.
    ///
    /// `unsupported` lists keys that are valid in Compose but not in wardroom. Their errors say what to do instead.
    pub fn refuse_remaining_with_reasons(self, unsupported: KeyReasons<'_>) {
        for entry in self.entries {
            let key = entry.key.as_str();
            if !is_foreign_extension(key) && !self.taken_keys.contains(key) {
                let message = self.unexpected_key_message(key, unsupported);
                self.problems.refuse(&entry.location, message);
            }
        }
    }

    fn unexpected_key_message(&self, key: &str, unsupported: KeyReasons<'_>) -> String {
        let subject = &self.subject;
        if let Some((_, reason)) = keys_with_reasons(unsupported).find(|(listed_key, _)| *listed_key == key) {
            return format!("{subject}: `{key}` is not supported; {reason}");
        }
        match did_you_mean::suggest(key, self.taken_keys.iter().copied()) {
            Some(suggestion) => format!("{subject}: `{key}` is not a valid key; did you mean {suggestion}?"),
            None => format!("{subject}: `{key}` is not a known key; remove it"),
        }
    }
}

fn refuse_wrong_type(node: &Node, subject: &str, expected: &str, problems: &mut Problems) {
    problems.refuse(&node.location, format!("{subject} must be {expected}, but it is {}", node.type_name()));
}

/// Returns the text of a scalar that is not null. For any other node, reports that the value must be `expected`.
fn expect_scalar<'a>(node: &'a Node, subject: &str, expected: &str, problems: &mut Problems) -> Option<&'a str> {
    let text = node.as_text();
    if text.is_none() {
        refuse_wrong_type(node, subject, expected, problems);
    }
    text
}

pub fn read_text(node: &Node, subject: &str, problems: &mut Problems) -> Option<String> {
    let text = expect_scalar(node, subject, "text", problems)?;
    if text.contains('\0') {
        problems.refuse(&node.location, format!("{subject} contains a NUL character; remove it"));
        return None;
    }
    Some(text.to_owned())
}

pub fn read_located_text(node: &Node, subject: &str, problems: &mut Problems) -> Option<Located<String>> {
    let text = read_text(node, subject, problems)?;
    Some(Located::new(node.location.clone(), text))
}

/// Reads a boolean. An invalid value is reported as an error and counts as false.
fn read_bool(node: &Node, subject: &str, problems: &mut Problems) -> bool {
    let Some(text) = expect_scalar(node, subject, "true or false", problems) else { return false };
    let Ok(value) = parse_bool(text) else {
        problems.refuse(&node.location, format!("{subject} must be true or false"));
        return false;
    };
    value
}

/// Reads one of the names in `options`, and returns the number that belongs to that name.
fn read_choice(node: &Node, subject: &str, options: LabelTable, problems: &mut Problems) -> Option<i32> {
    let expected = choice_names(options).join(" or ");
    let text = expect_scalar(node, subject, &expected, problems)?;
    let number = number_of_label(options, text);
    if number.is_none() {
        problems.refuse(&node.location, format!("{subject} must be {expected}"));
    }
    number
}

/// Reads a list. A null node counts as an empty list.
fn read_list<'a>(node: &'a Node, subject: &str, problems: &mut Problems) -> &'a [Node] {
    if let Value::List(elements) = &node.value {
        return elements;
    }
    if !node.is_null() {
        refuse_wrong_type(node, subject, "a list", problems);
    }
    &[]
}

/// Reads a list of texts. Elements that are not text are reported as errors and skipped.
pub fn read_text_list(node: &Node, subject: &str, problems: &mut Problems) -> Vec<Located<String>> {
    let elements = read_list(node, subject, problems);
    elements.iter().filter_map(|element| read_located_text(element, subject, problems)).collect()
}

/// Reads a list of texts, or a single text that stands for a list with one element.
pub fn read_text_or_list(node: &Node, subject: &str, problems: &mut Problems) -> Vec<Located<String>> {
    match &node.value {
        Value::Scalar(_) => Vec::from_iter(read_located_text(node, subject, problems)),
        _ => read_text_list(node, subject, problems),
    }
}

/// Values by their keys. The value is `None` for a key that was written without one.
pub type Pairs = BTreeMap<String, Located<Option<String>>>;

/// Reads keys and values that are written either as a map (`KEY: value`) or as a list (`- KEY=value`).
pub fn read_pairs(node: &Node, subject: &str, problems: &mut Problems) -> Pairs {
    let mut pairs = Pairs::new();
    match &node.value {
        Value::List(elements) => {
            for element in elements {
                let Some(text) = read_text(element, subject, problems) else { continue };
                let (key, value) = match text.split_once('=') {
                    Some((key, value)) => (key, Some(value.to_owned())),
                    None => (text.as_str(), None),
                };
                insert_pair(&mut pairs, key, Located::new(element.location.clone(), value), subject, problems);
            }
        }
        Value::Map(entries) => {
            for entry in entries {
                let value = if entry.node.is_null() {
                    None
                } else {
                    let Some(text) = read_text_or_number(&entry.node, subject, problems) else { continue };
                    Some(text)
                };
                insert_pair(&mut pairs, &entry.key, Located::new(entry.location.clone(), value), subject, problems);
            }
        }
        Value::Scalar(_) if node.is_null() => {}
        Value::Scalar(_) => refuse_wrong_type(node, subject, "a map or a list of KEY=value", problems),
    }
    pairs
}

/// Adds a pair to `pairs`, or reports an error if its key is not a valid variable name.
fn insert_pair(pairs: &mut Pairs, key: &str, value: Located<Option<String>>, subject: &str, problems: &mut Problems) {
    if key.trim().is_empty() || key.contains(['\0', '=']) {
        let message = format!("{subject}: a variable name cannot contain =; write NAME: value or - NAME=value");
        problems.refuse(&value.location, message);
    } else {
        pairs.insert(key.to_owned(), value);
    }
}

/// Reads a scalar as text. A number keeps its text, although Docker would turn `1.10` into `1.1`.
fn read_text_or_number(node: &Node, subject: &str, problems: &mut Problems) -> Option<String> {
    let text = read_text(node, subject, problems)?;
    let is_unquoted = matches!(&node.value, Value::Scalar(scalar) if scalar.is_unquoted);
    if is_unquoted && normalize_number(&text).is_some_and(|number| number != text) {
        let warning = format!("{subject}: this number keeps its text, but Docker would rewrite it; put it in quotes");
        problems.warn(&node.location, warning);
    }
    Some(text)
}

/// Reads labels that are written as a map or as a list of `KEY=value`. A key without a value gets an empty one.
fn read_labels(node: &Node, subject: &str, problems: &mut Problems) -> BTreeMap<String, String> {
    let pairs = read_pairs(node, subject, problems);
    pairs.into_iter().map(|(key, label)| (key, label.value.unwrap_or_default())).collect()
}
