//! Parses `--filter` options, and selects the rows that match. As in Docker, several values of one key are
//! alternatives.

use std::collections::BTreeMap;

use wardroom_report::Report;
use wardroom_spec::did_you_mean;

/// The keys for configs and operators.
pub const NAMED: &[&str] = &["id", "name", "label"];

#[derive(Debug, Default)]
pub struct Filters(Vec<Filter>);

#[derive(Debug)]
struct Filter {
    /// In lower case.
    key: String,
    value: String,
}

impl Filters {
    /// Parses the options. Other keys than `keys` are refused.
    pub fn parse(texts: &[String], keys: &[&'static str]) -> Result<Self, Report> {
        let filter = |text: &String| {
            let invalid = |message: String| {
                Report::usage(message).hint(format!("use -f KEY=VALUE with one of these keys: {}", keys.join(", ")))
            };
            let (key, value) = text
                .split_once('=')
                .ok_or_else(|| invalid(format!("invalid filter '{text}': the value after = is missing")))?;
            let key = key.trim().to_lowercase();
            if keys.contains(&key.as_str()) {
                return Ok(Filter { key, value: value.trim().to_owned() });
            }
            let report = invalid(format!("invalid filter '{key}'"));
            Err(match did_you_mean::suggest(&key, keys.iter().copied()) {
                Some(near) => report.hint(format!("did you mean {near}?")),
                None => report,
            })
        };
        texts.iter().map(filter).collect::<Result<_, _>>().map(Self)
    }

    pub fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        let of_key = self.0.iter().filter(move |filter| filter.key == key);
        of_key.map(|filter| filter.value.as_str())
    }

    pub fn has(&self, key: &str) -> bool {
        self.values(key).next().is_some()
    }

    /// Whether the row has one of the wanted values. Without wanted values, every row matches.
    pub fn any(&self, key: &str, has: impl Fn(&str) -> bool) -> bool {
        let mut values = self.values(key).peekable();
        values.peek().is_none() || values.any(has)
    }

    /// Whether an object matches the filters of [`NAMED`].
    pub fn named(&self, id: &str, name: &str, labels: &BTreeMap<String, String>) -> bool {
        self.any("id", |wanted| id.starts_with(wanted))
            && self.any("name", |wanted| name.to_lowercase().contains(&wanted.to_lowercase()))
            && self.labels("label", labels)
    }

    /// Whether the row has all wanted labels, each given as `k` or `k=v`.
    pub fn labels(&self, key: &str, labels: &BTreeMap<String, String>) -> bool {
        self.values(key).all(|wanted| match wanted.split_once('=') {
            Some((name, value)) if !value.is_empty() => labels.get(name).is_some_and(|found| found == value),
            Some((name, _)) => labels.contains_key(name),
            None => labels.contains_key(wanted),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn values_of_one_key_are_alternatives_and_labels_are_not() {
        let texts = ["name=web", "name=db", "label=a", "label=b=2"].map(str::to_owned);
        let filters = Filters::parse(&texts, &["name", "label", "id"]).unwrap();
        assert!(filters.any("name", |value| value == "db"));
        assert!(!filters.any("name", |value| value == "x"));
        assert!(filters.any("id", |_| false), "there is no filter for ids");
        let labels = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect::<BTreeMap<_, _>>()
        };
        assert!(filters.labels("label", &labels(&[("a", "1"), ("b", "2")])));
        assert!(!filters.labels("label", &labels(&[("a", "1"), ("b", "3")])));
        assert!(!filters.labels("label", &labels(&[("b", "2")])));
    }

    #[test]
    fn an_unknown_key_is_refused() {
        let report = Filters::parse(&["nmae=x".to_owned()], &["name", "id"]).unwrap_err();
        assert_eq!(report.message, "invalid filter 'nmae'");
        assert_eq!(report.hint.as_deref(), Some("did you mean name?"));
        assert!(Filters::parse(&["name".to_owned()], &["name"]).is_err());
    }
}
