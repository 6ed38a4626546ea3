//! Represents a compose file as a tree in which every node has its line and column.
//!
//! Scalars are stored as text, because their type depends on their key. The `fields` module converts them later.

use std::fmt;
use std::sync::Arc;

/// A location in a file. Lines and columns begin at 1.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceLocation {
    /// The name of the file, as the user has written it.
    pub file: Arc<str>,
    pub line: usize,
    pub column: usize,
}

impl SourceLocation {
    pub fn start_of(file: &Arc<str>) -> Self {
        Self { file: Arc::clone(file), line: 1, column: 1 }
    }
}

impl fmt::Display for SourceLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.file, self.line, self.column)
    }
}

/// What happens when several compose files set the same key. By default the values are merged, but a later file can
/// choose otherwise with a YAML tag on its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Directive {
    #[default]
    Merge,
    /// The tag `!reset` removes the earlier value.
    Reset,
    /// The tag `!override` replaces the earlier value instead of merging with it.
    Override,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub location: SourceLocation,
    pub value: Value,
    pub directive: Directive,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Scalar(Scalar),
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scalar {
    pub text: String,
    /// Whether the scalar is unquoted. Only an unquoted scalar can be null, a number or a boolean in YAML.
    pub is_unquoted: bool,
}

/// A key of a map and its value.
#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    /// The location of the key. The location of the value is in `node`.
    pub location: SourceLocation,
    pub node: Node,
}

/// Two nodes are equal if they have the same contents, regardless of their locations.
impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value && self.directive == other.directive
    }
}
impl Eq for Node {}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key && self.node == other.node
    }
}
impl Eq for Entry {}

impl Entry {
    /// Moves the value out of the entry, and leaves an empty text in its place.
    pub(super) fn take_node(&mut self) -> Node {
        let placeholder = Node::text(self.location.clone(), "");
        std::mem::replace(&mut self.node, placeholder)
    }
}

/// Whether YAML reads this text as null if it is not quoted.
pub fn is_null_literal(text: &str) -> bool {
    matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

impl Scalar {
    pub(super) fn null() -> Self {
        Self { text: String::new(), is_unquoted: true }
    }

    /// Whether the scalar is an unquoted `~` or `null`, or the missing value of a key.
    pub fn is_null(&self) -> bool {
        self.is_unquoted && is_null_literal(&self.text)
    }
}

impl Node {
    pub fn new(location: SourceLocation, value: Value) -> Self {
        Self { location, value, directive: Directive::default() }
    }

    /// Creates a scalar that counts as quoted, so that it is never read as null or as a number.
    pub fn text(location: SourceLocation, text: impl Into<String>) -> Self {
        Self::new(location, Value::Scalar(Scalar { text: text.into(), is_unquoted: false }))
    }

    pub(super) fn with_directive(self, directive: Directive) -> Self {
        Self { directive, ..self }
    }

    pub fn is_null(&self) -> bool {
        matches!(&self.value, Value::Scalar(scalar) if scalar.is_null())
    }

    /// Returns the text of a scalar, or `None` if the node is null, a list or a map.
    pub(super) fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Scalar(scalar) if !scalar.is_null() => Some(&scalar.text),
            _ => None,
        }
    }

    /// Returns the type of the node as error messages describe it.
    pub(super) fn type_name(&self) -> &'static str {
        match &self.value {
            Value::Scalar(scalar) if scalar.is_null() => "nothing",
            Value::Scalar(_) => "text",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
        }
    }

    /// Returns the entries of a map, or an empty slice for any other node.
    pub fn entries(&self) -> &[Entry] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    /// Returns the value of a key if this node is a map that has the key.
    pub fn get(&self, key: &str) -> Option<&Node> {
        let entry = self.entries().iter().find(|entry| entry.key == key)?;
        Some(&entry.node)
    }
}
