//! Parses and checks the conditions of lessons, such as `secret pin version = 2 and cluster leader != start`.

use wardroom_api::ClusterView;
use wardroom_spec::did_you_mean;
use wardroom_view::states::States;

use super::facts::{FactSource, Read, SUBJECTS, Value, aliases, possible_values};
use super::mistake::Cause;

/// The word that stands for the value that a fact had when the lesson began.
const START: &str = "start";
const AND: &str = "and";
/// How a fact is compared with the wanted value.
type Holds = fn(&Value, &Value) -> bool;

const OPERATORS: [(&str, Holds); 6] =
    [("=", Value::eq), ("!=", Value::ne), (">", Value::gt), ("<", Value::lt), (">=", Value::ge), ("<=", Value::le)];

#[derive(Clone, Debug)]
pub struct Fact {
    /// The object's name. Empty if the kind has only one object.
    name: String,
    read: Read,
    /// Its values. Empty if they are names or numbers.
    possible: &'static [&'static str],
    aliases: &'static [(&'static str, &'static str)],
}

impl Fact {
    fn can_be(&self, text: &str) -> bool {
        self.possible.is_empty() || self.possible.contains(&text)
    }

    /// The value that a condition means with this text.
    fn meant_by(&self, text: &str) -> Value {
        let alias = self.aliases.iter().find(|(alias, _)| *alias == text);
        Value::Text(alias.map_or(text, |(_, value)| value).to_owned())
    }

    pub fn value(&self, source: &FactSource<'_>) -> Value {
        (self.read)(source, &self.name)
    }
}

/// All checks have to hold.
#[derive(Clone, Debug)]
pub struct Condition(Vec<Check>);

#[derive(Clone, Debug)]
struct Check {
    fact: Fact,
    holds: Holds,
    /// `None`: the fact's own value when the lesson began.
    wanted: Option<Value>,
    at_start: Option<Value>,
}

impl Condition {
    /// Notes the values that the facts have when the lesson begins.
    pub fn begin(&mut self, source: &FactSource<'_>) {
        for check in &mut self.0 {
            check.at_start = Some(check.fact.value(source));
        }
    }

    pub fn holds(&self, source: &FactSource<'_>) -> bool {
        self.0.iter().all(|check| {
            let wanted = check.wanted.as_ref().or(check.at_start.as_ref());
            wanted.is_some_and(|wanted| (check.holds)(&check.fact.value(source), wanted))
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub struct ConditionError {
    /// Where the wrong part begins, in bytes.
    pub offset: usize,
    pub cause: Cause,
}

impl ConditionError {
    fn new(offset: usize, cause: Cause) -> Self {
        Self { offset, cause }
    }
}

/// The words of a text, each with its position.
struct Words<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Words<'a> {
    /// The next word with its position. At the end, an empty word.
    fn next(&mut self) -> (usize, &'a str) {
        let rest = &self.text[self.at..];
        let from = self.at + rest.len() - rest.trim_start().len();
        let word = self.text[from..].split(char::is_whitespace).next().unwrap_or_default();
        self.at = from + word.len();
        (from, word)
    }
}

/// Which texts a fact may be compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Values {
    Any,
    /// Only those that it can have.
    Possible,
}

pub fn parse(text: &str, values: Values) -> Result<Condition, ConditionError> {
    let mut words = Words { text, at: 0 };
    let mut checks = Vec::new();
    loop {
        let (fact, kind) = fact(&mut words)?;
        let (at, symbol) = words.next();
        let known = OPERATORS.iter().find(|(known, _)| *known == symbol).map(|(_, holds)| *holds);
        let holds = known.ok_or_else(|| ConditionError::new(at, expected("=, !=, >, <, >= or <=", symbol, [])))?;
        let (from, first) = words.next();
        let mut value = vec![first];
        let is_last = loop {
            match words.next().1 {
                "" => break true,
                AND => break false,
                more => value.push(more),
            }
        };
        let wanted = match (value.join(" ").as_str(), kind) {
            ("", _) => return Err(ConditionError::new(from, expected("a value", "", []))),
            (_, Value::Text(_)) if !matches!(symbol, "=" | "!=") => {
                return Err(ConditionError::new(at, Cause::OrderedText { operator: symbol.to_owned() }));
            }
            (START, _) => None,
            (number, Value::Number(_)) => {
                let parsed = number
                    .parse()
                    .map_err(|_| ConditionError::new(from, expected("a number, or the word start", number, [])));
                Some(Value::Number(parsed?))
            }
            (text, Value::Text(_)) if values == Values::Possible && !fact.can_be(text) => {
                let possible = fact.possible.iter().copied();
                return Err(ConditionError::new(from, expected(&list(possible.clone()), text, possible)));
            }
            (text, Value::Text(_)) => Some(fact.meant_by(text)),
        };
        checks.push(Check { fact, holds, wanted, at_start: None });
        if is_last {
            return Ok(Condition(checks));
        }
    }
}

/// Parses a fact that stands alone, as in `{secret pin size}`.
pub fn parse_fact(text: &str) -> Result<Fact, ConditionError> {
    let mut words = Words { text, at: 0 };
    let (fact, _) = fact(&mut words)?;
    match words.next() {
        (_, "") => Ok(fact),
        (at, more) => Err(ConditionError::new(at, expected("nothing more", more, []))),
    }
}

/// Returns the fact, and a value of its type.
fn fact(words: &mut Words<'_>) -> Result<(Fact, Value), ConditionError> {
    let (at, kind) = words.next();
    let kinds = SUBJECTS.iter().map(|subject| subject.kind);
    let subject = SUBJECTS.iter().find(|subject| subject.kind == kind);
    let subject = subject.ok_or_else(|| ConditionError::new(at, expected(&list(kinds.clone()), kind, kinds)))?;
    let name = if subject.is_named {
        let (at, name) = words.next();
        if name.is_empty() {
            return Err(ConditionError::new(at, expected(&format!("the name of the {kind}"), "", [])));
        }
        name
    } else {
        ""
    };
    let (at, wanted) = words.next();
    let names = subject.facts.iter().map(|(name, _)| *name);
    let read = subject.facts.iter().find(|(name, _)| *name == wanted).map(|(_, read)| *read);
    let read = read.ok_or_else(|| ConditionError::new(at, expected(&list(names.clone()), wanted, names)))?;
    let empty = FactSource {
        view: &ClusterView::default(),
        states: &States::default(),
        now_ms: 0,
        screen: String::new(),
        selected: String::new(),
        service: "",
        secret: "",
    };
    let possible = possible_values(kind, wanted);
    Ok((Fact { name: name.to_owned(), read, possible, aliases: aliases(kind, wanted) }, read(&empty, name)))
}

/// `secret, service or node`
pub fn list<'a>(words: impl Iterator<Item = &'a str>) -> String {
    let words: Vec<&str> = words.collect();
    match words.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or {last}", rest.join(", ")),
        _ => words.concat(),
    }
}

/// Says what is expected instead of a word, and which of the known words is meant.
pub fn expected<'a>(what: &str, found: &str, known: impl IntoIterator<Item = &'a str>) -> Cause {
    let suggestion = did_you_mean::suggest(found, known.into_iter()).filter(|_| !found.is_empty());
    Cause::Unexpected { expected: what.to_owned(), found: found.to_owned(), suggestion: suggestion.map(str::to_owned) }
}
