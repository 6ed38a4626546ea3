//! Replaces `$VAR` and `${VAR...}` in compose files with values from the user's environment. Like `docker stack`, it
//! does not read a `.env` file. Keys stay unchanged, and so do the values of other programs' `x-` extensions.

use super::fields::is_foreign_extension;
use super::insertion_budget::InsertionBudget;
use super::problem::Problems;
use super::yaml_number::normalize_number;
use super::yaml_tree::{Node, Scalar, SourceLocation, Value, is_null_literal};

/// Returns the value of an environment variable, or `None` if it is not set.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// How deeply variables may be nested, as in `${A:-${B:-x}}`.
const DEPTH_MAX: usize = 16;
/// The maximum length of a value after its variables have been replaced.
const VALUE_BYTES_MAX: usize = 256 * 1024;

/// Replaces the variables in all values of a compose file.
pub fn interpolate(root: Node, lookup: Lookup<'_>, problems: &mut Problems) -> Node {
    let budget = InsertionBudget::default();
    map_scalars(root, &mut |scalar, location| {
        interpolate_scalar(scalar, location, lookup, IfUnset::Warn, &budget, problems)
    })
}

/// What happens to a variable that is not set and has no default.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfUnset {
    /// It is empty, as in Compose.
    Warn,
    /// The text is a secret value, in which nobody would see that a part is missing.
    Refuse,
}

/// Replaces the variables in a secret value. `budget` limits how much text they may insert, and must be the same for
/// all texts of one file.
pub fn interpolate_text(
    text: String,
    location: &SourceLocation,
    lookup: Lookup<'_>,
    budget: &InsertionBudget,
    problems: &mut Problems,
) -> String {
    interpolate_scalar(Scalar { text, is_unquoted: false }, location, lookup, IfUnset::Refuse, budget, problems).text
}

/// Writes every dollar sign as `$$`, so that [`interpolate`] restores the same values when the file is read again.
pub fn escape_dollars(root: Node) -> Node {
    map_scalars(root, &mut |scalar, _| Scalar { text: scalar.text.replace('$', "$$"), ..scalar })
}

/// Applies `transform` to every scalar value in the tree, except for those in the `x-` extensions of other programs.
fn map_scalars(mut node: Node, transform: &mut dyn FnMut(Scalar, &SourceLocation) -> Scalar) -> Node {
    node.value = match node.value {
        Value::Scalar(scalar) => Value::Scalar(transform(scalar, &node.location)),
        Value::List(elements) => {
            Value::List(elements.into_iter().map(|element| map_scalars(element, transform)).collect())
        }
        Value::Map(mut entries) => {
            for entry in &mut entries {
                if !is_foreign_extension(&entry.key) {
                    entry.node = map_scalars(entry.take_node(), transform);
                }
            }
            Value::Map(entries)
        }
    };
    node
}

/// Replaces the variables in one scalar, and charges their lengths to `budget`, the limit on the text that is inserted
/// into the whole file. Invalid syntax and exceeded limits are added to `problems`.
fn interpolate_scalar(
    scalar: Scalar,
    location: &SourceLocation,
    lookup: Lookup<'_>,
    if_unset: IfUnset,
    budget: &InsertionBudget,
    problems: &mut Problems,
) -> Scalar {
    // If the limit on inserted text is already exceeded, the error was reported for an earlier value. Do not repeat it
    // for this one.
    if !scalar.text.contains('$') || budget.is_exceeded() {
        return scalar;
    }

    let charging_lookup: Lookup<'_> = &|name| budget.lookup_and_charge(name, lookup);
    let mut expander = Expander { remaining: &scalar.text, location, lookup: charging_lookup, if_unset, problems };
    let result = expander.expand_text(0);
    if budget.is_exceeded() {
        problems.refuse(location, InsertionBudget::EXCEEDED_MESSAGE);
        return scalar;
    }
    let text = match result {
        Ok(text) if text.len() > VALUE_BYTES_MAX => {
            let message = "after variable substitution, this value is longer than 256 KiB; use a file instead";
            problems.refuse(location, message);
            String::new()
        }
        Ok(text) => text,
        Err(error) => {
            problems.refuse(location, error.to_string());
            // Keep the original text, so that later steps do not report a second error about an empty value.
            return scalar;
        }
    };

    // A variable's value must be used exactly as it is. If it would be changed by being read as unquoted YAML, as
    // `null` or `1.10` would, mark the scalar as quoted.
    let is_unquoted = scalar.is_unquoted && !changes_without_quotes(&text);
    Scalar { text, is_unquoted }
}

/// Whether an unquoted scalar with this text would be read as null, or as a number that is then formatted differently.
fn changes_without_quotes(text: &str) -> bool {
    is_null_literal(text) || normalize_number(text).is_some_and(|number| number != text)
}

const SYNTAX_HINT: &str =
    "write ${NAME}, ${NAME:-default}, ${NAME:?message} or ${NAME:+other}, and $$ for a dollar sign";

#[derive(Debug, thiserror::Error)]
enum InterpolationError {
    #[error("`${{` is not closed; write }} after the variable, or $$ for a dollar sign")]
    Unclosed,
    #[error("a variable is expected after $, as $NAME or ${{NAME}}; write $$ for a dollar sign")]
    LoneDollar,
    #[error("no name follows `${{`; {SYNTAX_HINT}")]
    NoName,
    #[error("`${{{name}` is not closed; {SYNTAX_HINT}")]
    NoOperator { name: String },
    #[error("variables are nested more than 16 levels deep; define the inner values as separate variables")]
    TooDeep,
    #[error("the variable {name} must be set; export it")]
    Unset { name: String },
    /// The file has `${NAME:?message}`, and the variable is not set.
    #[error("the variable {name} must be set: {message}")]
    UnsetWithMessage { name: String, message: String },
}

/// The operator between the name and the operand in an expression such as `${NAME:-operand}`.
#[derive(Clone, Copy)]
enum Operator {
    /// `${NAME-text}` expands to `text` if the variable is not set.
    Default,
    /// `${NAME?message}` fails with `message` if the variable is not set.
    Required,
    /// `${NAME+text}` expands to `text` if the variable is set, and to nothing otherwise.
    Alternative,
}

/// Reads a text from left to right, and replaces its variables.
struct Expander<'t, 'p> {
    remaining: &'t str,
    location: &'p SourceLocation,
    lookup: Lookup<'p>,
    if_unset: IfUnset,
    problems: &'p mut Problems,
}

impl<'t> Expander<'t, '_> {
    /// Skips the next character if it is `expected`, and returns whether it was.
    fn consume(&mut self, expected: char) -> bool {
        let Some(remaining) = self.remaining.strip_prefix(expected) else { return false };
        self.remaining = remaining;
        true
    }

    /// Reads text and replaces its variables. `depth` is the number of `${...}` around the text. At depth 0 this reads
    /// to the end of the input. Inside `${...}` it stops at the closing brace, without consuming it.
    fn expand_text(&mut self, depth: usize) -> Result<String, InterpolationError> {
        let is_operand = depth > 0;
        let mut expanded = String::new();
        // The operand, such as the default in `${NAME:-default}`, may contain pairs of braces, for example in JSON.
        // Count them, so that their `}` is not taken for the end of the operand.
        let mut open_braces = 0_usize;
        loop {
            let ordinary_length = self.remaining.find(['$', '{', '}']).unwrap_or(self.remaining.len());
            expanded.push_str(&self.remaining[..ordinary_length]);
            self.remaining = &self.remaining[ordinary_length..];

            if is_operand && open_braces == 0 && self.remaining.starts_with('}') {
                return Ok(expanded);
            }
            if self.consume('{') {
                open_braces += 1;
                expanded.push('{');
            } else if self.consume('}') {
                open_braces = open_braces.saturating_sub(1);
                expanded.push('}');
            } else if self.consume('$') {
                expanded.push_str(&self.expand_after_dollar(depth)?);
            } else if is_operand {
                // The input has ended before the closing brace.
                return Err(InterpolationError::Unclosed);
            } else {
                return Ok(expanded);
            }
        }
    }

    /// Reads what follows a dollar sign: another dollar sign, `{...}` or a name. Returns the replacement text. `depth`
    /// is the number of `${...}` around the dollar sign.
    fn expand_after_dollar(&mut self, depth: usize) -> Result<String, InterpolationError> {
        if self.consume('$') {
            return Ok("$".into());
        }
        if self.consume('{') {
            return self.expand_braced(depth);
        }
        let name = self.read_name().ok_or(InterpolationError::LoneDollar)?;
        Ok(self.value_or_report(name))
    }

    /// Reads what follows `${`, such as `NAME}` or `NAME:-default}`. Returns the replacement text. The *operand* is the
    /// text after the operator `-`, `?` or `+`, and `depth` is the number of `${...}` around this one.
    fn expand_braced(&mut self, depth: usize) -> Result<String, InterpolationError> {
        let name = self.read_name().ok_or(InterpolationError::NoName)?;
        if self.consume('}') {
            return Ok(self.value_or_report(name));
        }
        let empty_counts_as_unset = self.consume(':');
        let operator = self.read_operator().ok_or_else(|| InterpolationError::NoOperator { name: name.to_owned() })?;
        if depth >= DEPTH_MAX {
            return Err(InterpolationError::TooDeep);
        }

        let value = match (self.lookup)(name) {
            Some(value) if empty_counts_as_unset && value.is_empty() => None,
            value => value,
        };
        match (operator, value) {
            (Operator::Default | Operator::Required, Some(value)) => {
                self.skip_operand(depth + 1)?;
                Ok(value)
            }
            (Operator::Default, None) | (Operator::Alternative, Some(_)) => self.expand_operand(depth + 1),
            (Operator::Alternative, None) => {
                self.skip_operand(depth + 1)?;
                Ok(String::new())
            }
            (Operator::Required, None) => {
                let message = self.expand_operand(depth + 1)?;
                if message.is_empty() {
                    return Err(InterpolationError::Unset { name: name.to_owned() });
                }
                Err(InterpolationError::UnsetWithMessage { name: name.to_owned(), message })
            }
        }
    }

    fn read_operator(&mut self) -> Option<Operator> {
        if self.consume('-') {
            Some(Operator::Default)
        } else if self.consume('?') {
            Some(Operator::Required)
        } else if self.consume('+') {
            Some(Operator::Alternative)
        } else {
            None
        }
    }

    /// Reads an operand, such as the `default` in `${NAME:-default}`, and the closing brace. Returns the operand with
    /// its variables replaced. `depth` is the number of `${...}` around it.
    fn expand_operand(&mut self, depth: usize) -> Result<String, InterpolationError> {
        let operand = match literal_operand(self.remaining) {
            Some(literal) => {
                self.remaining = &self.remaining[literal.len()..];
                literal.to_owned()
            }
            None => self.expand_text(depth)?,
        };
        self.consume('}');
        Ok(operand)
    }

    /// Skips an operand that is not needed, such as the default of a variable that is set, and its closing brace.
    ///
    /// The operand's syntax is still checked. But every variable in it is given a dummy value, so that an unset one
    /// causes no warning or error.
    fn skip_operand(&mut self, depth: usize) -> Result<(), InterpolationError> {
        let mut discarded_problems = Problems::default();
        let mut expander = Expander {
            remaining: self.remaining,
            location: self.location,
            lookup: &|_| Some("x".to_owned()),
            if_unset: self.if_unset,
            problems: &mut discarded_problems,
        };
        expander.expand_operand(depth)?;
        self.remaining = expander.remaining;
        Ok(())
    }

    /// Reads the name of a variable. Returns `None`, and consumes nothing, if the text does not start with one.
    fn read_name(&mut self) -> Option<&'t str> {
        let end = self.remaining.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(self.remaining.len());
        let (name, after_name) = self.remaining.split_at(end);
        if name.is_empty() || name.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        self.remaining = after_name;
        Some(name)
    }

    /// Returns the value of a variable that has no default. If it is not set, reports that and returns an empty text.
    fn value_or_report(&mut self, name: &str) -> String {
        if let Some(value) = (self.lookup)(name) {
            return value;
        }
        // A name in mixed case is more likely the rest of a password, so it is not shown.
        let message = if name.contains(char::is_lowercase) && name.contains(char::is_uppercase) {
            "the text after a $ is taken for a variable that is not set, and would be dropped; to keep it, write $$"
                .to_owned()
        } else if self.if_unset == IfUnset::Refuse {
            format!("the variable {name} is not set; export it, or write ${{{name}:-}} if it may be empty")
        } else {
            format!("the variable {name} is not set and is treated as empty; export it, or write ${{{name}:-default}}")
        };
        match self.if_unset {
            IfUnset::Warn => self.problems.warn(self.location, message),
            IfUnset::Refuse => self.problems.refuse(self.location, message),
        }
        String::new()
    }
}

/// `text` is what follows an operator such as the `:-` in `${NAME:-default}`. Returns the operand, which is the part up
/// to the closing brace, if it should be used literally, without expanding variables in it.
///
/// That is the case if it has a dollar sign that cannot start a variable, as in `${HASH:-$2y$05$abc}`. Files written
/// for `docker stack` rely on this, because that command does not expand variables in defaults.
fn literal_operand(text: &str) -> Option<&str> {
    let operand = &text[..find_closing_brace(text)?];
    for after_dollar in operand.split('$').skip(1) {
        let starts_variable = after_dollar.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_' || c == '{');
        // An empty part comes from `$$`, or from a dollar sign at the end of the operand.
        if !after_dollar.is_empty() && !starts_variable {
            return Some(operand);
        }
    }
    None
}

/// Returns the index of the `}` that ends the current `${...}`, skipping any balanced pairs of braces before it.
fn find_closing_brace(text: &str) -> Option<usize> {
    let mut open_braces = 0_usize;
    for (index, character) in text.char_indices() {
        match character {
            '{' => open_braces += 1,
            '}' if open_braces == 0 => return Some(index),
            '}' => open_braces -= 1,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
#[path = "interpolate_tests.rs"]
mod tests;
