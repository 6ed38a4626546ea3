//! Parses `--filter` options, and selects the rows that match. As in Docker, if a key such as `name` is given several
//! times, a row only has to match one of its values.

use std::collections::BTreeMap;

use wardroom_report::Report;
use wardroom_spec::did_you_mean;

/// The filter keys for objects that have only an id, a name and labels, such as configs and operators.
pub const NAMED: &[&str] = &["id", "name", "label"];

#[derive(Debug, Default)]
pub struct Filters(Vec<Filter>);

#[derive(Debug)]
struct Filter {
    /// The key in lower case.
    key: String,
    value: String,
}

impl Filter {
    /// Parses `KEY=VALUE`, where the key must be one of `keys`.
    fn parse(text: &str, keys: &[&'static str]) -> Result<Self, Report> {
        let Some((key, value)) = text.split_once('=') else {
            let report = Report::usage(format!("invalid filter '{text}': the value after = is missing"));
            return Err(report.hint(usage_hint(keys)));
        };
        let key = key.trim().to_lowercase();
        if !keys.contains(&key.as_str()) {
            let hint = match did_you_mean::suggest(&key, keys.iter().copied()) {
                Some(similar_key) => format!("did you mean {similar_key}?"),
                None => usage_hint(keys),
            };
            return Err(Report::usage(format!("invalid filter '{key}'")).hint(hint));
        }
        Ok(Self { key, value: value.trim().to_owned() })
    }
}

fn usage_hint(keys: &[&str]) -> String {
    format!("use -f KEY=VALUE with one of these keys: {}", keys.join(", "))
}

impl Filters {
    /// Parses the values of `--filter`. A key that is not in `keys` is an error.
    pub fn parse(texts: &[String], keys: &[&'static str]) -> Result<Self, Report> {
        let filters = texts.iter().map(|text| Filter::parse(text, keys)).collect::<Result<_, _>>()?;
        Ok(Self(filters))
    }

    /// Returns the values of all filters with this key.
    pub fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |filter| filter.key == key).map(|filter| filter.value.as_str())
    }

    pub fn has(&self, key: &str) -> bool {
        self.values(key).next().is_some()
    }

    /// Whether `matches` accepts the value of any filter with this key. Also true if no filter has the key.
    pub fn matches_any(&self, key: &str, matches: impl Fn(&str) -> bool) -> bool {
        !self.has(key) || self.values(key).any(matches)
    }

    /// Whether an object matches the `id`, `name` and `label` filters.
    pub fn matches_object(&self, id: &str, name: &str, labels: &BTreeMap<String, String>) -> bool {
        self.matches_any("id", |prefix| id.starts_with(prefix))
            && self.matches_any("name", |part| name.to_lowercase().contains(&part.to_lowercase()))
            && self.matches_labels("label", labels)
    }

    /// Whether `labels` satisfy all filters with this key. Each filter's value is either `NAME` or `NAME=VALUE`.
    pub fn matches_labels(&self, key: &str, labels: &BTreeMap<String, String>) -> bool {
        self.values(key).all(|label| match label.split_once('=') {
            Some((name, "")) => labels.contains_key(name),
            Some((name, value)) => labels.get(name).is_some_and(|actual_value| actual_value == value),
            None => labels.contains_key(label),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_one_key_are_alternatives_and_labels_are_not() {
        let texts = ["name=web", "name=db", "label=a", "label=b=2"].map(str::to_owned);
        let filters = Filters::parse(&texts, &["name", "label", "id"]).unwrap();
        assert!(filters.matches_any("name", |value| value == "db"));
        assert!(!filters.matches_any("name", |value| value == "x"));
        assert!(filters.matches_any("id", |_| false), "there is no filter for ids");
        let labels = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect::<BTreeMap<_, _>>()
        };
        assert!(filters.matches_labels("label", &labels(&[("a", "1"), ("b", "2")])));
        assert!(!filters.matches_labels("label", &labels(&[("a", "1"), ("b", "3")])));
        assert!(!filters.matches_labels("label", &labels(&[("b", "2")])));
    }

    #[test]
    fn an_unknown_key_is_refused() {
        let report = Filters::parse(&["nmae=x".to_owned()], &["name", "id"]).unwrap_err();
        assert_eq!(report.message, "invalid filter 'nmae'");
        assert_eq!(report.hint.as_deref(), Some("did you mean name?"));
        assert!(Filters::parse(&["name".to_owned()], &["name"]).is_err());
    }
}
