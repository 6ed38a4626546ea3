//! Parses row filters such as `db|pay !old tier=1 state=ok`, and matches rows against them. All terms must match. `|`
//! separates alternatives within a term, `!` inverts a term, and `field=value` matches one field or label;
//! `field==value` matches only the whole value. Case is ignored.

use std::cmp::Ordering;

use wardroom_view::order::natural_order;

/// The searchable fields of one row, stored in lower case in a single string with one `name=text` line per field.
///
/// One string is much cheaper than one per field, and a single substring search in it rules out most rows.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Fields(String);

impl Fields {
    pub fn add(&mut self, name: &str, text: &str) {
        let field = [name, "=", text].concat().to_lowercase();
        // Newlines separate the fields. Replacing them loses no match, because a filter's terms contain no whitespace.
        self.0.push_str(&field.replace('\n', " "));
        self.0.push('\n');
    }

    /// Compares two rows field by field in natural order, in which `key_2` comes before `key_10`.
    pub fn compare(&self, other: &Self) -> Ordering {
        natural_order(&self.0, &other.0)
    }

    /// The text of the first field.
    pub fn first(&self) -> &str {
        let line = self.0.lines().next().unwrap_or_default();
        match line.split_once('=') {
            Some((_name, text)) => text,
            None => line,
        }
    }

    /// Whether the text of the first field starts with `prefix`. `field_name` must be the name of that field. Skipping
    /// the name by its length makes this much faster than calling [`Self::first`].
    pub fn first_starts_with(&self, field_name: &str, prefix: &str) -> bool {
        let text_start = field_name.len() + "=".len();
        self.0.as_bytes().get(text_start..).is_some_and(|text| text.starts_with(prefix.as_bytes()))
    }

    /// Adds a field for each label. The field's text repeats the key, so that a search in all fields finds the key too.
    pub fn add_labels<'a>(&mut self, labels: impl IntoIterator<Item = (&'a String, &'a String)>) {
        for (key, value) in labels {
            self.add(key, &format!("{key}={value}"));
        }
    }

    /// Whether the field with this name matches a pattern of a filter. Without a name, any field may match.
    pub fn matches(&self, field_name: Option<&str>, pattern: &str) -> bool {
        // One search in the whole string rules out most rows. A leading `=` only marks a pattern as exact.
        if !self.0.contains(pattern.trim_start_matches('=')) {
            return false;
        }
        let mut fields = self.0.lines().filter_map(|line| line.split_once('='));
        fields.any(|(name, text)| {
            field_name.is_none_or(|field_name| field_name == name) && matches_pattern(text, pattern)
        })
    }
}

/// Whether a lower-case text contains a pattern of a filter. A pattern that starts with `=` comes from `field==value`,
/// and must equal the whole text.
pub fn matches_pattern(text: &str, pattern: &str) -> bool {
    match pattern.strip_prefix('=') {
        Some(exact_text) => text == exact_text,
        None => text.contains(pattern),
    }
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
        let terms = text.split_whitespace().filter_map(Term::parse).collect();
        Self { text: text.to_owned(), terms }
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    pub fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    /// Returns every pattern that the filter searches for, with the name of its field if it has one.
    pub fn patterns(&self) -> impl Iterator<Item = (Option<&str>, &str)> {
        self.terms
            .iter()
            .flat_map(|term| term.alternatives.iter().map(|pattern| (term.field.as_deref(), pattern.as_str())))
    }

    /// Whether a row passes the filter. `row_matches` gets the name of a field (`None` for any field) and a pattern,
    /// and tells whether the row matches the pattern in that field.
    pub fn passes(&self, row_matches: impl Fn(Option<&str>, &str) -> bool) -> bool {
        self.terms.iter().all(|term| {
            let is_match = term.alternatives.iter().any(|pattern| row_matches(term.field.as_deref(), pattern));
            is_match != term.negated
        })
    }
}

impl Term {
    /// Parses one term of a filter. Returns `None` for an unfinished term, such as a lone `!` or `|`.
    fn parse(text: &str) -> Option<Self> {
        let negated = text.starts_with('!');
        let text = text.strip_prefix('!').unwrap_or(text);

        let (field, value) = match text.split_once('=') {
            // `field!=value` is the opposite of `field=value`.
            Some((field, value)) if field.ends_with('!') => {
                let term = Self::parse(&format!("{}={value}", field.trim_end_matches('!')))?;
                return Some(Self { negated: !negated, ..term });
            }
            Some((field, value)) if !field.is_empty() => (Some(field.to_lowercase()), value),
            _ => (None, text),
        };

        // A pattern matches any part of a text, so a trailing `*`, as in `db_*`, is redundant.
        let patterns = value.split('|').filter(|pattern| !pattern.is_empty());
        let alternatives: Vec<String> = patterns.map(|pattern| pattern.trim_end_matches('*').to_lowercase()).collect();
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
        assert_eq!(filter.passes(|name, text| fields.matches(name, text)), expected, "{filter:?}");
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
