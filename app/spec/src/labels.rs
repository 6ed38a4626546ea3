//! Parses labels written as `key=value`; the last value of a key counts.
//!
//! Docker does the same. Scripts rely on it when they append options to a command line that already has some.

use std::collections::BTreeMap;

use wardroom_report::Report;

/// Refuses the first text without a key.
pub fn parse(texts: &[String]) -> Result<BTreeMap<String, String>, Report> {
    let label = |text: &String| {
        let (key, value) = text.split_once('=').unwrap_or((text, ""));
        if key.trim().is_empty() {
            let message = format!("invalid label '{text}': the key before = is missing");
            return Err(Report::usage(message).hint("write -l key=value"));
        }
        Ok((key.to_owned(), value.to_owned()))
    };
    texts.iter().map(label).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use super::*;

    #[test]
    fn the_last_value_of_a_key_counts() {
        let found = parse(&["a=1", "b", "a=2", "c=x=y"].map(String::from)).unwrap();
        let expected = [("a", "2"), ("b", ""), ("c", "x=y")];
        let expected = expected.map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(found, BTreeMap::from(expected));
        let report = parse(&["a=1", " =2"].map(String::from)).unwrap_err();
        assert_eq!(report.message, "invalid label ' =2': the key before = is missing");
    }
}
