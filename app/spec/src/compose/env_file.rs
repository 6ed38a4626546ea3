//! Parses the files of Docker's `env_file`, which have one `NAME=value` per line and treat quotes as part of the value.

use std::sync::Arc;

use super::dotenv::{is_blank_or_comment, normalize_text, split_name_and_value};
use super::env_mistakes::{WrappedBase64Detector, refuse_encrypted_file, refuse_encrypted_values};
use super::fields::Located;
use super::problem::Problems;
use super::yaml_tree::SourceLocation;

/// Parses a file in the format of Docker's `env_file`, and returns its variables in order. The value is `None` for a
/// line without `=`, which means that the value should come from the user's environment.
///
/// Messages never quote a line, not even its name, because one line of a private key can look like a name.
pub fn parse(file: &Arc<str>, bytes: &[u8], problems: &mut Problems) -> Vec<(String, Located<Option<String>>)> {
    if refuse_encrypted_file(&SourceLocation::start_of(file), bytes, problems) {
        return Vec::new();
    }
    let bytes = normalize_text(bytes);
    let lines: Vec<&[u8]> = bytes.split(|byte| *byte == b'\n').collect();

    let mut wrapped_base64 = WrappedBase64Detector::default();
    let mut variables = Vec::new();
    let mut lines_read = 0;
    while let Some(&line) = lines.get(lines_read) {
        lines_read += 1;
        let location = SourceLocation { file: Arc::clone(file), line: lines_read, column: 1 };
        let Ok(line) = std::str::from_utf8(line) else {
            problems.refuse(&location, "this is not UTF-8 text; save the file as UTF-8");
            continue;
        };
        if is_blank_or_comment(line) {
            continue;
        }

        let (name, value) = split_name_and_value(line.trim_start());
        if name.is_empty() || name.contains(char::is_whitespace) || line.contains('\0') {
            problems.refuse(&location, "expected NAME=value, where NAME contains no spaces");
            continue;
        }
        if let Some(value) = value
            && let Some(extra_lines) = lines_until_closing_quote(value, &lines[lines_read..])
        {
            problems.refuse(
                &location,
                "a quoted value spans several lines, which env_file does not support; store the value in a secret",
            );
            lines_read += extra_lines;
            continue;
        }
        if wrapped_base64.refuse_continuation(name, value, &location, problems) {
            continue;
        }
        if let Some(value) = value
            && let Some(warning) = literal_value_warning(value)
        {
            problems.warn_at_every_location(&location, format!("{warning}, as in `docker stack`"));
        }
        variables.push((name.to_owned(), Located::new(location, value.map(str::to_owned))));
    }

    let values = variables.iter().filter_map(|(_, variable)| Some((&variable.location, variable.value.as_deref()?)));
    refuse_encrypted_values(values, problems);
    variables
}

/// If the value opens a quote that one of the later lines closes, returns how many of those lines belong to the value.
fn lines_until_closing_quote(value: &str, later_lines: &[&[u8]]) -> Option<usize> {
    let (&quote, after_quote) = value.as_bytes().split_first()?;
    let opens_quote = matches!(quote, b'"' | b'\'') && !after_quote.contains(&quote);
    if !opens_quote {
        return None;
    }

    let index = later_lines.iter().position(|line| line.contains(&quote))?;
    // The later line closes the value only if its first quote is also its last character. Otherwise the quote probably
    // belongs to another variable, as in `B="x"`.
    let line = later_lines[index].trim_ascii_end();
    let closes_value = line.iter().position(|byte| *byte == quote) == Some(line.len() - 1);
    closes_value.then(|| index + 1)
}

/// Returns a warning if the value has quotes, a comment or trailing spaces. Most programs would remove those, but in an
/// `env_file` they are part of the value.
fn literal_value_warning(value: &str) -> Option<&'static str> {
    let is_quoted = matches!(value.as_bytes(), [b'"', .., b'"'] | [b'\'', .., b'\'']);
    if is_quoted {
        Some("the quotes are part of the value")
    } else if value.contains(" #") {
        Some("the text after # is part of the value")
    } else if value.ends_with([' ', '\t']) {
        Some("trailing spaces are part of the value")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_parsed_as_docker_does() {
        let mut problems = Problems::default();
        let text = b"\xef\xbb\xbf# a remark\n\nA=1\r\n  B=\"two\" # kept\nC\nD=\nE F=1\n=x\nG=\xff\n";
        let variables = parse(&"a.env".into(), text, &mut problems);
        let variables: Vec<_> = variables.iter().map(|(name, at)| (name.as_str(), at.value.as_deref())).collect();
        assert_eq!(variables, [("A", Some("1")), ("B", Some("\"two\" # kept")), ("C", None), ("D", Some(""))]);
        assert_eq!(
            problems.all_error_lines(),
            [
                "a.env:7:1: expected NAME=value, where NAME contains no spaces",
                "a.env:8:1: expected NAME=value, where NAME contains no spaces",
                "a.env:9:1: this is not UTF-8 text; save the file as UTF-8",
            ]
        );
    }

    #[test]
    fn lines_may_end_with_cr_alone() {
        for text in ["# first\rA=1\rB=2\r", "# first\rA=1\rB=2\n"] {
            let variables = parse(&"a.env".into(), text.as_bytes(), &mut Problems::default());
            let values: Vec<_> = variables.iter().map(|(_, at)| at.value.as_deref()).collect();
            assert_eq!(values, [Some("1"), Some("2")], "{text:?}");
        }
    }

    #[test]
    fn a_quoted_value_over_several_lines_is_refused_without_its_text() {
        for quote in ['"', '\''] {
            let mut problems = Problems::default();
            let text =
                format!("A=1\nKEY={quote}-----BEGIN KEY-----\nMIICdwIB\nx+A=\n-----END KEY-----\r\n{quote}\r\nB=2\n");
            let variables = parse(&"a.env".into(), text.as_bytes(), &mut problems);
            let names: Vec<&str> = variables.iter().map(|(name, _)| name.as_str()).collect();
            assert_eq!(names, ["A", "B"]);
            let refused = "a.env:2:1: a quoted value spans several lines, which env_file does not support; store the \
                           value in a secret";
            assert_eq!(problems.all_error_lines(), [refused]);
            assert_eq!(problems.warnings().count(), 0);
        }
    }

    #[test]
    fn a_quote_that_no_later_line_closes_is_a_part_of_the_value() {
        let mut problems = Problems::default();
        let variables = parse(&"a.env".into(), b"A=\"x\nB='y\nC=\"it's z\"\n", &mut problems);
        let values: Vec<_> = variables.iter().map(|(_, at)| at.value.as_deref()).collect();
        assert_eq!(values, [Some("\"x"), Some("'y"), Some("\"it's z\"")]);
        assert_eq!(problems.all_error_lines(), [""; 0]);
        assert_eq!(
            problems.warnings().collect::<Vec<_>>(),
            ["a.env:3:1: the quotes are part of the value, as in `docker stack`"]
        );
    }
}
