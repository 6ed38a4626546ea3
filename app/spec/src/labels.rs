//! Parses labels that are written as `key=value`.

use std::collections::BTreeMap;

use wardroom_report::Report;

/// Parses `key=value` arguments. A key without `=` has an empty value. If a key is repeated, its last value is used, as
/// in Docker: scripts rely on that when they append options to an existing command line.
pub fn parse(arguments: &[String]) -> Result<BTreeMap<String, String>, Report> {
    let mut labels = BTreeMap::new();
    for argument in arguments {
        let (key, value) = argument.split_once('=').unwrap_or((argument, ""));
        if key.trim().is_empty() {
            let message = format!("invalid label '{argument}': the key before = is missing");
            return Err(Report::usage(message).hint("write -l key=value"));
        }
        labels.insert(key.to_owned(), value.to_owned());
    }
    Ok(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_value_of_a_key_counts() {
        let labels = parse(&["a=1", "b", "a=2", "c=x=y"].map(String::from)).unwrap();
        let expected = [("a", "2"), ("b", ""), ("c", "x=y")];
        let expected = expected.map(|(key, value)| (key.to_owned(), value.to_owned()));
        assert_eq!(labels, BTreeMap::from(expected));
        let report = parse(&["a=1", " =2"].map(String::from)).unwrap_err();
        assert_eq!(report.message, "invalid label ' =2': the key before = is missing");
    }
}
