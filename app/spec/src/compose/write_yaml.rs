//! Builds trees for files that wardroom writes, and writes a tree as YAML text.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use saphyr::{Mapping, ScalarStyle, Yaml, YamlEmitter};

use super::yaml_number::as_docker_writes;
use super::yaml_tree::{Entry, Node, Scalar, SourceLocation, Value};

/// Sorts the keys, so that two outputs can be compared.
pub fn emit(node: &Node) -> String {
    dump(node, true)
}

/// Keeps the order of the keys.
pub fn emit_as_it_is(node: &Node) -> String {
    dump(node, false)
}

fn dump(node: &Node, sorted: bool) -> String {
    let mut text = String::new();
    let written = YamlEmitter::new(&mut text).dump(&yaml(node, sorted));
    debug_assert!(written.is_ok(), "writing to a string cannot fail");
    let document = text.strip_prefix("---\n").unwrap_or(&text);
    format!("{document}\n")
}

fn yaml(node: &Node, sorted: bool) -> Yaml<'_> {
    match &node.value {
        Value::List(nodes) => Yaml::Sequence(nodes.iter().map(|node| yaml(node, sorted)).collect()),
        Value::Map(entries) => {
            let mut entries: Vec<_> = entries.iter().collect();
            if sorted {
                entries.sort_by(|a, b| a.key.cmp(&b.key));
            }
            let pairs = entries.into_iter().map(|entry| (string(&entry.key), yaml(&entry.node, sorted)));
            Yaml::Mapping(pairs.collect::<Mapping<'_>>())
        }
        Value::Scalar(scalar) if scalar.is_null() => Yaml::Value(saphyr::Scalar::Null),
        Value::Scalar(scalar) if scalar.plain && is_one_word(&scalar.text) => {
            Yaml::Representation(Cow::Borrowed(&scalar.text), ScalarStyle::Plain, None)
        }
        Value::Scalar(scalar) => string(&scalar.text),
    }
}

/// A string, with quotes if it needs them.
fn string(text: &str) -> Yaml<'_> {
    // The emitter does not know all forms of numbers, such as `1_000`.
    if as_docker_writes(text).is_some() {
        return Yaml::Representation(Cow::Borrowed(text), ScalarStyle::DoubleQuoted, None);
    }
    Yaml::Value(saphyr::Scalar::String(Cow::Borrowed(text)))
}

/// Whether a text such as `8080`, `true`, `0440` or `-1` keeps its meaning without quotes.
fn is_one_word(text: &str) -> bool {
    let is_part = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    let is_word = text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(is_part);
    is_word || as_docker_writes(text).is_some()
}

/// A map without locations.
#[derive(Default)]
pub struct Map(Vec<Entry>);

fn place() -> SourceLocation {
    SourceLocation::start_of(&Arc::from(""))
}

pub fn text(text: &str) -> Node {
    Node::text(place(), text)
}

/// A scalar without quotes, if it needs none.
pub fn plain(value: impl Display) -> Node {
    Node::new(place(), Value::Scalar(Scalar { text: value.to_string(), plain: true }))
}

pub fn list(nodes: impl IntoIterator<Item = Node>) -> Node {
    Node::new(place(), Value::List(nodes.into_iter().collect()))
}

pub fn pairs(pairs: &BTreeMap<String, String>) -> Node {
    let mut map = Map::default();
    for (key, value) in pairs {
        map.put_key(key, text(value));
    }
    map.node()
}

/// A map without its empty entries, whose keys are paths.
pub fn filled<const N: usize>(entries: [(&str, Node); N]) -> Map {
    let mut map = Map::default();
    for (path, node) in entries {
        map.put_filled(path, node);
    }
    map
}

/// A number, or nothing for 0.
pub fn number(number: u32) -> Node {
    if number == 0 { text("") } else { plain(number) }
}

impl Map {
    /// Sets the value at a path, such as `deploy.mode`.
    pub fn put(&mut self, path: &str, node: Node) {
        let Some((key, rest)) = path.split_once('.') else { return self.put_key(path, node) };
        let existing = self.0.iter().position(|entry| entry.key == key);
        let mut inner = Self::default();
        if let Some(Value::Map(entries)) = existing.map(|at| self.0[at].node.value.clone()) {
            inner.0 = entries;
        }
        inner.put(rest, node);
        self.put_key(key, inner.node());
    }

    /// Sets the value of a key, which may contain dots.
    pub fn put_key(&mut self, key: &str, node: Node) {
        match self.0.iter_mut().find(|entry| entry.key == key) {
            Some(entry) => entry.node = node,
            None => self.0.push(Entry { key: key.to_owned(), place: place(), node }),
        }
    }

    /// Sets a list or map, unless it is empty.
    pub fn put_filled(&mut self, path: &str, node: Node) {
        let is_empty = match &node.value {
            Value::List(nodes) => nodes.is_empty(),
            Value::Map(entries) => entries.is_empty(),
            Value::Scalar(scalar) => scalar.text.is_empty(),
        };
        if !is_empty {
            self.put(path, node);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn has(&self, key: &str) -> bool {
        self.0.iter().any(|entry| entry.key == key)
    }

    pub fn node(self) -> Node {
        Node::new(place(), Value::Map(self.0))
    }
}

#[cfg(test)]
#[path = "write_yaml_tests.rs"]
mod tests;
