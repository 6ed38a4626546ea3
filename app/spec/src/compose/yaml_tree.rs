//! Represents a compose file as a tree whose nodes know their line and column.
//!
//! Scalars stay text, because their type depends on their key. `fields` converts them.

use std::fmt;
use std::sync::Arc;

/// A location in a file. Lines and columns begin at 1.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SourceLocation {
    /// The file's name on the command line.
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

/// How a value is merged with that of earlier files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Directive {
    #[default]
    Merge,
    /// `!reset`: remove the earlier value.
    Reset,
    /// `!override`: replace the earlier value.
    Override,
}

#[derive(Clone, Debug)]
pub struct Node {
    pub place: SourceLocation,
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
    /// Whether the scalar has no quotes, so that `true` and `8080` may be more than text.
    pub plain: bool,
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub key: String,
    pub place: SourceLocation,
    pub node: Node,
}

/// Trees are equal if their contents are; locations do not count.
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

impl Scalar {
    /// Whether the scalar is `~`, `null` or missing.
    pub fn is_null(&self) -> bool {
        self.plain && matches!(self.text.as_str(), "" | "~" | "null" | "Null" | "NULL")
    }
}

impl Node {
    pub fn new(place: SourceLocation, value: Value) -> Self {
        Self { place, value, directive: Directive::default() }
    }

    pub fn text(place: SourceLocation, text: impl Into<String>) -> Self {
        let text = text.into();
        Self::new(place, Value::Scalar(Scalar { text, plain: false }))
    }

    pub fn is_null(&self) -> bool {
        matches!(&self.value, Value::Scalar(scalar) if scalar.is_null())
    }

    /// The type of a node for messages: `text`, `a list`, `a map`, `nothing`.
    pub fn noun(&self) -> &'static str {
        match &self.value {
            Value::Scalar(scalar) if scalar.is_null() => "nothing",
            Value::Scalar(_) => "text",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
        }
    }

    /// The entries of a map. Empty for any other node.
    pub fn entries(&self) -> &[Entry] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    pub fn get(&self, key: &str) -> Option<&Node> {
        self.entries().iter().find(|entry| entry.key == key).map(|entry| &entry.node)
    }
}
