//! Parses and checks the conditions of lessons, such as `secret pin version = 2 and cluster leader != start`.

use wardroom_api::ClusterView;
use wardroom_spec::did_you_mean;
use wardroom_view::secret_index::SecretIndex;

use super::facts::{FactSource, Read, SUBJECTS, Value, aliases, possible_values};
use super::mistake::Cause;

/// The word that stands for the value that a fact had when the lesson began.
const START: &str = "start";
const AND: &str = "and";
/// An operator in a lesson's condition, such as `>=`. It gets the actual value first and the expected value second.
type Comparison = fn(&Value, &Value) -> bool;

const OPERATORS: [(&str, Comparison); 6] =
    [("=", Value::eq), ("!=", Value::ne), (">", Value::gt), ("<", Value::lt), (">=", Value::ge), ("<=", Value::le)];

/// A property of the cluster or the console that a lesson can check or display, such as `secret pin version`.
#[derive(Clone, Debug)]
pub struct Fact {
    /// The name of the object that the fact is about, such as `pin` in `secret pin version`. Empty for `cluster` and
    /// `console`, which need no name.
    name: String,
    read: Read,
    /// The values that the fact can have. Empty if it can be any name or number.
    possible_values: &'static [&'static str],
    /// Other spellings of the fact's values, as pairs of an alias and the real value.
    aliases: &'static [(&'static str, &'static str)],
}

impl Fact {
    fn can_be(&self, text: &str) -> bool {
        self.possible_values.is_empty() || self.possible_values.contains(&text)
    }

    /// Converts the text in a condition to a value of this fact, replacing an alias with what it stands for.
    fn resolve_alias(&self, text: &str) -> Value {
        match self.aliases.iter().find(|(alias, _)| *alias == text) {
            Some((_, value)) => Value::Text((*value).to_owned()),
            None => Value::Text(text.to_owned()),
        }
    }

    /// Whether the fact is a number rather than a text. This is found out by reading it from an empty cluster.
    fn is_number(&self) -> bool {
        let empty_source = FactSource {
            view: &ClusterView::default(),
            states: &SecretIndex::default(),
            now_ms: 0,
            screen: String::new(),
            selected: String::new(),
            service: "",
            secret: "",
        };
        matches!(self.value(&empty_source), Value::Number(_))
    }

    pub fn value(&self, source: &FactSource<'_>) -> Value {
        (self.read)(source, &self.name)
    }
}

/// One or more comparisons joined by `and`, such as `secret pin version = 2`. The condition holds if all of them do.
#[derive(Clone, Debug)]
pub struct Condition(Vec<Check>);

#[derive(Clone, Debug)]
struct Check {
    fact: Fact,
    compare: Comparison,
    /// The value to compare the fact with. `None` if the condition says `start`, in which case the fact is compared
    /// with `value_at_start`.
    expected: Option<Value>,
    /// The value that the fact had when the lesson began.
    value_at_start: Option<Value>,
}

impl Check {
    fn holds(&self, source: &FactSource<'_>) -> bool {
        let Some(expected) = self.expected.as_ref().or(self.value_at_start.as_ref()) else { return false };
        (self.compare)(&self.fact.value(source), expected)
    }
}

impl Condition {
    /// Records the values that the facts have when the lesson begins, for comparisons with the keyword `start`.
    pub fn record_start_values(&mut self, source: &FactSource<'_>) {
        for check in &mut self.0 {
            check.value_at_start = Some(check.fact.value(source));
        }
    }

    pub fn holds(&self, source: &FactSource<'_>) -> bool {
        self.0.iter().all(|check| check.holds(source))
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct ConditionError {
    /// The byte offset of the mistake in the text of the condition.
    pub offset: usize,
    pub cause: Cause,
}

impl ConditionError {
    fn new(offset: usize, cause: Cause) -> Self {
        Self { offset, cause }
    }
}

/// Splits a text at whitespace, and keeps track of each word's byte offset.
struct Words<'a> {
    text: &'a str,
    offset: usize,
}

impl<'a> Words<'a> {
    /// Returns the next word with its offset. At the end of the text, the word is empty.
    fn next(&mut self) -> (usize, &'a str) {
        let remaining_text = self.text[self.offset..].trim_start();
        let start = self.text.len() - remaining_text.len();
        let word = remaining_text.split(char::is_whitespace).next().unwrap_or_default();
        self.offset = start + word.len();
        (start, word)
    }
}

/// How strictly the parser checks the text value in a condition, such as `ready` in `node w1 state = ready`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcceptedValues {
    AnyText,
    /// Only values that the compared property can actually have, such as `revoked` for a secret's state.
    OnlyPossible,
}

/// Parses a condition of the form `FACT OPERATOR VALUE`, or several of them joined by `and`.
pub fn parse(text: &str, accepted_values: AcceptedValues) -> Result<Condition, ConditionError> {
    let mut words = Words { text, offset: 0 };
    let mut checks = Vec::new();
    loop {
        let (check, is_last) = read_check(&mut words, accepted_values)?;
        checks.push(check);
        if is_last {
            return Ok(Condition(checks));
        }
    }
}

/// Reads one comparison, such as `secret pin version = 2`, and the `and` after it. Also returns whether it is the last.
fn read_check(words: &mut Words<'_>, accepted_values: AcceptedValues) -> Result<(Check, bool), ConditionError> {
    let fact = read_fact(words)?;

    let (operator_offset, operator) = words.next();
    let Some(&(_, compare)) = OPERATORS.iter().find(|(symbol, _)| *symbol == operator) else {
        return Err(ConditionError::new(operator_offset, expected("=, !=, >, <, >= or <=", operator, [])));
    };

    // A value may have several words, such as `rolled back`.
    let (value_offset, first_word) = words.next();
    let mut value_words = vec![first_word];
    let is_last = loop {
        match words.next() {
            (_, "") => break true,
            (_, AND) => break false,
            (_, word) => value_words.push(word),
        }
    };
    let value = value_words.join(" ");
    if value.is_empty() {
        return Err(ConditionError::new(value_offset, expected("a value", "", [])));
    }
    if !fact.is_number() && !matches!(operator, "=" | "!=") {
        return Err(ConditionError::new(operator_offset, Cause::OrderedText { operator: operator.to_owned() }));
    }

    let parsed_value =
        parse_value(&fact, &value, accepted_values).map_err(|cause| ConditionError::new(value_offset, cause))?;
    Ok((Check { fact, compare, expected: parsed_value, value_at_start: None }, is_last))
}

/// Parses the value that a fact is compared with. Returns `None` for the keyword `start`, which stands for the fact's
/// value at the start of the lesson. `accepted_values` says whether to accept a text that the fact can never have.
fn parse_value(fact: &Fact, text: &str, accepted_values: AcceptedValues) -> Result<Option<Value>, Cause> {
    if text == START {
        return Ok(None);
    }
    if fact.is_number() {
        let number = text.parse().map_err(|_| expected("a number, or the word start", text, []))?;
        return Ok(Some(Value::Number(number)));
    }
    if accepted_values == AcceptedValues::OnlyPossible && !fact.can_be(text) {
        return Err(expected_one_of(fact.possible_values, text));
    }
    Ok(Some(fact.resolve_alias(text)))
}

/// Parses a fact without a comparison, such as the `secret pin size` that a lesson's text has in braces.
pub fn parse_fact(text: &str) -> Result<Fact, ConditionError> {
    let mut words = Words { text, offset: 0 };
    let fact = read_fact(&mut words)?;
    match words.next() {
        (_, "") => Ok(fact),
        (offset, extra_word) => Err(ConditionError::new(offset, expected("nothing more", extra_word, []))),
    }
}

/// Reads a fact of the form `KIND NAME PROPERTY`. A kind with only one object, such as `cluster`, has no name.
fn read_fact(words: &mut Words<'_>) -> Result<Fact, ConditionError> {
    let (offset, kind) = words.next();
    let Some(subject) = SUBJECTS.iter().find(|subject| subject.kind == kind) else {
        let kinds: Vec<&str> = SUBJECTS.iter().map(|subject| subject.kind).collect();
        return Err(ConditionError::new(offset, expected_one_of(&kinds, kind)));
    };

    let name = if subject.is_named {
        let (offset, name) = words.next();
        if name.is_empty() {
            return Err(ConditionError::new(offset, expected(&format!("the name of the {kind}"), "", [])));
        }
        name
    } else {
        ""
    };

    let (offset, property) = words.next();
    let Some(&(_, read)) = subject.facts.iter().find(|(fact_name, _)| *fact_name == property) else {
        let properties: Vec<&str> = subject.facts.iter().map(|(fact_name, _)| *fact_name).collect();
        return Err(ConditionError::new(offset, expected_one_of(&properties, property)));
    };
    Ok(Fact {
        name: name.to_owned(),
        read,
        possible_values: possible_values(kind, property),
        aliases: aliases(kind, property),
    })
}

/// Creates the error for a word that is none of the `alternatives`, which it lists as in `secret, service or node`.
pub fn expected_one_of(alternatives: &[&str], found: &str) -> Cause {
    let description = match alternatives.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} or {last}", others.join(", ")),
        _ => alternatives.concat(),
    };
    expected(&description, found, alternatives.iter().copied())
}

/// Creates the error "expected `description`, found `found`". It suggests a candidate that is similar to `found`.
pub fn expected<'a>(description: &str, found: &str, candidates: impl IntoIterator<Item = &'a str>) -> Cause {
    let suggestion = if found.is_empty() { None } else { did_you_mean::suggest(found, candidates.into_iter()) };
    Cause::Unexpected {
        expected: description.to_owned(),
        found: found.to_owned(),
        suggestion: suggestion.map(str::to_owned),
    }
}
