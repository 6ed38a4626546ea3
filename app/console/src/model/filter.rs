//! Parses row filters such as `db|pay !old tier=1 state=ok`, and matches rows against them. All terms must match. `|`
//! separates alternatives within a term, `!` inverts a term, and `field=value` matches one field or label;
//! `field==value` matches only the whole value. Case is ignored.

use std::cmp::Ordering;

use wardroom_view::order::natural_order;

/// The fields of one row that a filter searches: a line `name=text` for each, in lower case. One string takes much less
/// time and memory than one for each field, and most rows are refused by a single search.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Fields(String);

impl Fields {
    pub fn add(&mut self, name: &str, text: &str) {
        let field = [name, "=", text].concat().to_lowercase();
        // A word of a filter has no line end.
        self.0.push_str(&field.replace('\n', " "));
        self.0.push('\n');
    }

    /// Compares the first fields in natural order, then the others.
    pub fn compare(&self, other: &Self) -> Ordering {
        natural_order(&self.0, &other.0)
    }

    /// The text of the first field.
    pub fn first(&self) -> &str {
        let line = self.0.lines().next().unwrap_or_default();
        line.split_once('=').map_or(line, |(_, text)| text)
    }

    /// Whether the first field, which has this name, begins with the text. It is much faster than [`Self::first`].
    pub fn begins_with(&self, name: &str, text: &str) -> bool {
        self.0.as_bytes().get(name.len() + 1..).is_some_and(|rest| rest.starts_with(text.as_bytes()))
    }

    pub fn add_labels<'a>(&mut self, labels: impl IntoIterator<Item = (&'a String, &'a String)>) {
        labels.into_iter().for_each(|(key, value)| self.add(key, &format!("{key}={value}")));
    }

    /// Whether a field has the text: the one with that name, or any.
    pub fn has(&self, name: Option<&str>, text: &str) -> bool {
        let mut fields = self.0.lines().filter_map(|line| line.split_once('='));
        self.0.contains(text.trim_start_matches('='))
            && fields.any(|(field, value)| name.is_none_or(|name| name == field) && has_word(value, text))
    }
}

/// Whether a text in lower case has a word of a filter. After `==`, the word has to be the whole text.
pub fn has_word(text: &str, word: &str) -> bool {
    word.strip_prefix('=').map_or_else(|| text.contains(word), |whole| text == whole)
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    text: String,
    terms: Vec<Term>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    negated: bool,
    field: Option<String>,
    alternatives: Vec<String>,
}

impl Filter {
    pub fn new(text: &str) -> Self {
        let terms = text.split_whitespace().filter_map(Term::new).collect();
        Self { text: text.to_owned(), terms }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// The names of the fields and the texts that are searched.
    pub fn words(&self) -> impl Iterator<Item = (Option<&str>, &str)> {
        self.terms.iter().flat_map(|term| term.alternatives.iter().map(|part| (term.field.as_deref(), part.as_str())))
    }

    /// Whether a row passes. `has` tells whether the field with that name, or any, has the text.
    pub fn passes(&self, has: impl Fn(Option<&str>, &str) -> bool) -> bool {
        let is_in = |term: &Term| term.alternatives.iter().any(|part| has(term.field.as_deref(), part));
        self.terms.iter().all(|term| is_in(term) != term.negated)
    }
}

impl Term {
    /// Returns `None` for an unfinished term, such as a lone `!` or `|`.
    fn new(word: &str) -> Option<Self> {
        let (negated, word) = word.strip_prefix('!').map_or((false, word), |rest| (true, rest));
        let (field, value) = match word.split_once('=') {
            Some((field, value)) if field.ends_with('!') => {
                let term = Self::new(&format!("{}={value}", field.trim_end_matches('!')))?;
                return Some(Self { negated: !negated, ..term });
            }
            Some((field, value)) if !field.is_empty() => (Some(field.to_lowercase()), value),
            _ => (None, word),
        };
        let parts = value.split('|').filter(|part| !part.is_empty());
        let alternatives: Vec<String> = parts.map(|part| part.trim_end_matches('*').to_lowercase()).collect();
        (!alternatives.is_empty()).then_some(Self { negated, field, alternatives })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(filter: &str, expected: bool) {
        let mut fields = Fields::default();
        for (name, text) in [("name", "db_Password"), ("state", "rolling"), ("Tier", "1")] {
            fields.add(name, text);
        }
        let filter = Filter::new(filter);
        assert_eq!(filter.passes(|name, text| fields.has(name, text)), expected, "{filter:?}");
    }

    #[test]
    fn terms_alternatives_negation_and_fields() {
        for filter in [
            "",
            "db",
            "DB",
            "pay|db",
            "db roll",
            "!stale",
            "tier=1",
            "state=rolling|ok",
            "state!=ok",
            "name=db_*",
            "!",
            "|",
        ] {
            check(filter, true);
        }
        for filter in ["pay", "!db", "db pay", "tier=2", "name=rolling", "state!=rolling", "owner=jo", "tier"] {
            check(filter, false);
        }
    }
}
