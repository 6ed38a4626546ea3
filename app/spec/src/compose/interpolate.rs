//! Replaces `$VAR` and `${VAR...}` in compose files with values from the caller's environment. Like `docker stack`,
//! reads no `.env` file. Keys, and everything below keys with `x-`, stay unchanged.

use super::fields::EXTENSIONS;
use super::inserted::Inserted;
use super::problem::Problems;
use super::yaml_number::as_docker_writes;
use super::yaml_tree::{Node, Scalar, SourceLocation, Value};

pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The maximum depth of defaults inside defaults.
const DEPTH_MAX: usize = 16;
/// The maximum length of a text after its variables were replaced.
const LONGEST: usize = 256 * 1024;

pub fn interpolate(node: Node, lookup: Lookup<'_>, problems: &mut Problems) -> Node {
    let inserted = Inserted::default();
    map_scalars(node, &mut |scalar, place| scalar_value(scalar, place, lookup, &inserted, problems))
}

/// `inserted` counts for the whole file.
pub fn expand(
    text: String,
    place: &SourceLocation,
    lookup: Lookup<'_>,
    inserted: &Inserted,
    problems: &mut Problems,
) -> String {
    scalar_value(Scalar { text, plain: false }, place, lookup, inserted, problems).text
}

/// Escapes dollar signs as `$$`, so that the written tree is read back unchanged.
pub fn escape(node: Node) -> Node {
    map_scalars(node, &mut |scalar, _| Scalar { text: scalar.text.replace('$', "$$"), ..scalar })
}

/// Changes every text in which variables are replaced.
fn map_scalars(node: Node, change: &mut dyn FnMut(Scalar, &SourceLocation) -> Scalar) -> Node {
    let Node { place, value, directive } = node;
    let value = match value {
        Value::Scalar(scalar) => Value::Scalar(change(scalar, &place)),
        Value::List(nodes) => Value::List(nodes.into_iter().map(|node| map_scalars(node, change)).collect()),
        Value::Map(mut entries) => {
            for entry in &mut entries {
                if !entry.key.starts_with("x-") || EXTENSIONS.contains(&entry.key.as_str()) {
                    let empty = Node::text(entry.place.clone(), "");
                    entry.node = map_scalars(std::mem::replace(&mut entry.node, empty), change);
                }
            }
            Value::Map(entries)
        }
    };
    Node { place, value, directive }
}

fn scalar_value(
    scalar: Scalar,
    place: &SourceLocation,
    lookup: Lookup<'_>,
    inserted: &Inserted,
    problems: &mut Problems,
) -> Scalar {
    // Only the value that has reached the limit reports it.
    if !scalar.text.contains('$') || inserted.is_too_much() {
        return scalar;
    }
    let lookup = &|name: &str| inserted.variable(name, lookup);
    let mut reader = Reader { rest: &scalar.text, place, lookup, problems };
    let text = match reader.expanded_text(0, false) {
        _ if inserted.is_too_much() => {
            problems.refuse(place, Inserted::TOO_MUCH);
            return scalar;
        }
        Ok(text) if text.len() > LONGEST => {
            problems
                .refuse(place, "after variable substitution, this value is longer than 256 KiB; use a file instead");
            String::new()
        }
        Ok(text) => text,
        Err(message) => {
            problems.refuse(place, message.to_string());
            // Keeps the text, so that later steps report no second error for it.
            return scalar;
        }
    };
    // The value of a variable is text: not missing if it is empty, and not a number that is written in another way.
    let is_text = Scalar { text: text.clone(), plain: true }.is_null()
        || as_docker_writes(&text).is_some_and(|number| number != text);
    let plain = scalar.plain && !is_text;
    Scalar { text, plain }
}

const FORMS: &str = "write ${NAME}, ${NAME:-default}, ${NAME:?message} or ${NAME:+other}, and $$ for a dollar sign";

#[derive(Debug, thiserror::Error)]
enum InterpolationError {
    #[error("`${{` is not closed; write }} after the variable, or $$ for a dollar sign")]
    Unclosed,
    #[error("a variable is expected after $, as $NAME or ${{NAME}}; write $$ for a dollar sign")]
    LoneDollar,
    #[error("no name follows `${{`; {FORMS}")]
    NoName,
    #[error("`${{{name}` is not closed; {FORMS}")]
    NoOperator { name: String },
    #[error("variables are nested more than 16 levels deep; define the inner values as separate variables")]
    TooDeep,
    #[error("the variable {name} must be set; export it")]
    Unset { name: String },
    /// `message` is the text after `?` in the file.
    #[error("the variable {name} must be set: {message}")]
    UnsetWithMessage { name: String, message: String },
}

struct Reader<'t, 'p> {
    rest: &'t str,
    place: &'p SourceLocation,
    lookup: Lookup<'p>,
    problems: &'p mut Problems,
}

impl<'t> Reader<'t, '_> {
    /// Reads text up to its end, or to the brace that closes a default.
    fn expanded_text(&mut self, depth: usize, braced: bool) -> Result<String, InterpolationError> {
        let mut text = String::new();
        // Counts the braces inside a default, such as those of JSON.
        let mut open = 0_usize;
        loop {
            let end = self.rest.find(['$', '{', '}']).unwrap_or(self.rest.len());
            text.push_str(&self.rest[..end]);
            self.rest = &self.rest[end..];
            if let Some(rest) = self.rest.strip_prefix('{') {
                open += 1;
                text.push('{');
                self.rest = rest;
            } else if let Some(rest) = self.rest.strip_prefix('}') {
                if braced && open == 0 {
                    return Ok(text);
                }
                open = open.saturating_sub(1);
                text.push('}');
                self.rest = rest;
            } else if let Some(rest) = self.rest.strip_prefix('$') {
                self.rest = rest;
                text.push_str(&self.dollar(depth)?);
            } else if braced {
                return Err(InterpolationError::Unclosed);
            } else {
                return Ok(text);
            }
        }
    }

    /// Reads what follows a dollar sign.
    fn dollar(&mut self, depth: usize) -> Result<String, InterpolationError> {
        if let Some(rest) = self.rest.strip_prefix('$') {
            self.rest = rest;
            return Ok("$".into());
        }
        if let Some(rest) = self.rest.strip_prefix('{') {
            self.rest = rest;
            return self.braced(depth);
        }
        match self.name() {
            Some(name) => Ok(self.plain(name)),
            None => Err(InterpolationError::LoneDollar),
        }
    }

    /// Reads `NAME}` or `NAME:-word}`.
    fn braced(&mut self, depth: usize) -> Result<String, InterpolationError> {
        let name = self.name();
        let name = name.ok_or(InterpolationError::NoName)?;
        if let Some(rest) = self.rest.strip_prefix('}') {
            self.rest = rest;
            return Ok(self.plain(name));
        }
        let empty_is_unset = self.rest.starts_with(':');
        let rest = self.rest.strip_prefix(':').unwrap_or(self.rest);
        let operator = rest.chars().next().filter(|c| "-?+".contains(*c));
        let operator = operator.ok_or_else(|| InterpolationError::NoOperator { name: name.to_owned() })?;
        self.rest = &rest[1..];
        if depth >= DEPTH_MAX {
            return Err(InterpolationError::TooDeep);
        }
        let value = (self.lookup)(name).filter(|value| !(empty_is_unset && value.is_empty()));
        let is_used = match operator {
            '+' => value.is_some(),
            _ => value.is_none(),
        };
        let word = self.word(depth + 1, is_used)?;
        match (operator, value) {
            ('-', None) | ('+', Some(_)) => Ok(word),
            ('+', None) => Ok(String::new()),
            (_, Some(value)) => Ok(value),
            (_, None) if word.is_empty() => Err(InterpolationError::Unset { name: name.to_owned() }),
            (_, None) => Err(InterpolationError::UnsetWithMessage { name: name.to_owned(), message: word }),
        }
    }

    /// Reads the word after an operator. An unused word causes no warnings and no errors.
    fn word(&mut self, depth: usize, is_used: bool) -> Result<String, InterpolationError> {
        let word = if let Some(word) = literal(self.rest) {
            self.rest = &self.rest[word.len()..];
            if is_used { word.to_owned() } else { String::new() }
        } else if is_used {
            self.expanded_text(depth, true)?
        } else {
            let mut discarded = Problems::default();
            let mut reader = Reader {
                rest: self.rest,
                place: self.place,
                lookup: &|_| Some("x".to_owned()),
                problems: &mut discarded,
            };
            reader.expanded_text(depth, true)?;
            self.rest = reader.rest;
            String::new()
        };
        self.rest = self.rest.strip_prefix('}').unwrap_or(self.rest);
        Ok(word)
    }

    fn name(&mut self) -> Option<&'t str> {
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '_';
        let end = self.rest.find(|c| !is_part(c)).unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        self.rest = rest;
        Some(name)
    }

    /// A variable without a default. If it is not set, it is empty, with a warning.
    fn plain(&mut self, name: &str) -> String {
        (self.lookup)(name).unwrap_or_else(|| {
            let text = format!(
                "the variable {name} is not set and is treated as empty; export it, or write ${{{name}:-default}}"
            );
            self.problems.warn(self.place, text);
            String::new()
        })
    }
}

/// Reads a default that contains dollar signs without a name after them, such as a password hash. It stays unchanged,
/// like every default in `docker stack`.
fn literal(rest: &str) -> Option<&str> {
    let mut open = 0_usize;
    let end = rest.char_indices().find_map(|(at, c)| match c {
        '{' => {
            open += 1;
            None
        }
        '}' if open == 0 => Some(at),
        '}' => {
            open -= 1;
            None
        }
        _ => None,
    })?;
    let word = &rest[..end];
    let names = |c: char| c.is_ascii_alphabetic() || "_{$".contains(c);
    let mut after = word.split('$').skip(1).filter(|part| !part.is_empty());
    after.any(|part| !part.starts_with(names)).then_some(word)
}

#[cfg(test)]
#[path = "interpolate_tests.rs"]
mod tests;
