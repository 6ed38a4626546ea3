//! Writes YAML files: provides functions to build a tree of nodes in code, and to format such a tree as text.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use saphyr::{Mapping, ScalarStyle, Yaml, YamlEmitter};

use super::yaml_number::normalize_number;
use super::yaml_tree::{Entry, Node, Scalar, SourceLocation, Value};

#[derive(Clone, Copy, PartialEq)]
enum KeyOrder {
    Sorted,
    Original,
}

/// Formats a tree as YAML with sorted keys, so that two outputs can be compared.
pub fn to_sorted_yaml(root: &Node) -> String {
    format_yaml(root, KeyOrder::Sorted)
}

/// Formats a tree as YAML, and keeps the order of its keys.
pub fn to_yaml(root: &Node) -> String {
    format_yaml(root, KeyOrder::Original)
}

fn format_yaml(root: &Node, key_order: KeyOrder) -> String {
    let mut text = String::new();
    let result = YamlEmitter::new(&mut text).dump(&to_emitter_value(root, key_order));
    debug_assert!(result.is_ok(), "writing to a string cannot fail");
    let document = text.strip_prefix("---\n").unwrap_or(&text);
    format!("{document}\n")
}

/// Converts a node to the type that the YAML library can write.
fn to_emitter_value(node: &Node, key_order: KeyOrder) -> Yaml<'_> {
    match &node.value {
        Value::List(elements) => {
            Yaml::Sequence(elements.iter().map(|element| to_emitter_value(element, key_order)).collect())
        }
        Value::Map(entries) => {
            let mut entries: Vec<_> = entries.iter().collect();
            if key_order == KeyOrder::Sorted {
                entries.sort_by(|a, b| a.key.cmp(&b.key));
            }
            let mut mapping = Mapping::new();
            for entry in entries {
                mapping.insert(to_emitter_string(&entry.key), to_emitter_value(&entry.node, key_order));
            }
            Yaml::Mapping(mapping)
        }
        Value::Scalar(scalar) if scalar.is_null() => Yaml::Value(saphyr::Scalar::Null),
        Value::Scalar(scalar) if scalar.is_unquoted && can_be_unquoted(&scalar.text) => {
            Yaml::Representation(Cow::Borrowed(&scalar.text), ScalarStyle::Plain, None)
        }
        Value::Scalar(scalar) => to_emitter_string(&scalar.text),
    }
}

/// Converts a text to a YAML string, which is quoted if it would otherwise be read as another type.
fn to_emitter_string(text: &str) -> Yaml<'_> {
    // The YAML library would leave some forms of numbers unquoted, such as `1_000`.
    if normalize_number(text).is_some() {
        return Yaml::Representation(Cow::Borrowed(text), ScalarStyle::DoubleQuoted, None);
    }
    Yaml::Value(saphyr::Scalar::String(Cow::Borrowed(text)))
}

/// Whether the text is a single word or a number, such as `true`, `0440` or `-1`, which is valid YAML without quotes.
fn can_be_unquoted(text: &str) -> bool {
    let is_word = text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    is_word || normalize_number(text).is_some()
}

/// Returns a placeholder location for a node that was generated and does not come from a file.
fn generated_location() -> SourceLocation {
    SourceLocation::start_of(&Arc::from(""))
}

/// Builds a scalar that is always read as text. It is written with quotes if it looks like a number or a boolean.
pub fn text_node(text: &str) -> Node {
    Node::text(generated_location(), text)
}

/// Builds a scalar that is written without quotes if possible, so that numbers and booleans keep their type.
pub fn plain_node(value: impl Display) -> Node {
    Node::new(generated_location(), Value::Scalar(Scalar { text: value.to_string(), is_unquoted: true }))
}

pub fn list_node(elements: impl IntoIterator<Item = Node>) -> Node {
    Node::new(generated_location(), Value::List(elements.into_iter().collect()))
}

pub fn text_list_node(texts: &[String]) -> Node {
    list_node(texts.iter().map(|text| text_node(text)))
}

pub fn map_node(pairs: &BTreeMap<String, String>) -> Node {
    let mut map = MapBuilder::default();
    for (key, value) in pairs {
        map.set_key(key, text_node(value));
    }
    map.into_node()
}

/// Builds a YAML map, whose keys stay in the order in which they were first set.
#[derive(Default)]
pub struct MapBuilder {
    entries: Vec<Entry>,
}

impl MapBuilder {
    /// Sets the value at a path such as `deploy.mode`, and creates any nested maps that are missing.
    pub fn set(&mut self, path: &str, node: Node) {
        let Some((key, nested_path)) = path.split_once('.') else {
            self.set_key(path, node);
            return;
        };
        let mut nested = Self::default();
        if let Some(existing) = self.entries.iter().find(|entry| entry.key == key) {
            nested.entries = existing.node.entries().to_vec();
        }
        nested.set(nested_path, node);
        self.set_key(key, nested.into_node());
    }

    /// Like [`Self::set`], but does nothing if the node is an empty list, map or text.
    pub fn set_unless_empty(&mut self, path: &str, node: Node) {
        let is_empty = match &node.value {
            Value::List(elements) => elements.is_empty(),
            Value::Map(entries) => entries.is_empty(),
            Value::Scalar(scalar) => scalar.text.is_empty(),
        };
        if !is_empty {
            self.set(path, node);
        }
    }

    /// Sets the value of a single key. Unlike in [`Self::set`], dots are part of the key.
    pub fn set_key(&mut self, key: &str, node: Node) {
        match self.entries.iter_mut().find(|entry| entry.key == key) {
            Some(entry) => entry.node = node,
            None => self.entries.push(Entry { key: key.to_owned(), location: generated_location(), node }),
        }
    }

    /// Like [`Self::set_key`], but keeps the existing value if the key has already been set.
    pub fn set_key_if_missing(&mut self, key: &str, node: Node) {
        if !self.entries.iter().any(|entry| entry.key == key) {
            self.set_key(key, node);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn into_node(self) -> Node {
        Node::new(generated_location(), Value::Map(self.entries))
    }
}

#[cfg(test)]
#[path = "write_yaml_tests.rs"]
mod tests;
