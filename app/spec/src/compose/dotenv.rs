//! Parses `.env` files as Compose does, and refuses dollar signs whose meaning is unclear. Supports quotes, comments,
//! `export`, and values of several lines. Warns about lines that other programs read differently. The simpler format of
//! Docker's `env_file` has one `NAME=value` per line, whose quotes are part of the value.

use std::collections::BTreeMap;
use std::sync::Arc;

use wardroom_keys::saved_text;
use zeroize::Zeroizing;

use super::env_mistakes::{WrappedValues, check_decrypted, refuses_encrypted};
use super::fields::At;
use super::inserted::Inserted;
use super::interpolate::{Lookup, expand};
use super::problem::Problems;
use super::yaml_tree::SourceLocation;

/// The note about a line of an `env_file` that sets nothing.
pub const NO_VALUE: &str = "this line has no =, and your environment has no variable with this name";

/// The meaning of a dollar sign in a value.
#[derive(Clone, Copy)]
pub enum Dollar<'a> {
    /// The caller has not chosen one, so a dollar sign is refused.
    Unclear,
    Literal,
    /// A variable, as in Compose: from the caller's environment or an earlier line.
    Expand(Lookup<'a>),
}

/// A name and its value; `None` for a name without a value.
pub type Variable = (String, At<Option<Zeroizing<String>>>);

/// Returns the variables, each once. The last value of a name counts.
pub fn parse(file: &str, bytes: &[u8], dollar: Dollar<'_>, problems: &mut Problems) -> Vec<Variable> {
    let file: Arc<str> = file.into();
    if refuses_encrypted(&SourceLocation::start_of(&file), bytes, problems) {
        return Vec::new();
    }
    let bytes = with_line_feeds(bytes);
    let Ok(text) = std::str::from_utf8(&bytes) else {
        problems.refuse(&SourceLocation::start_of(&file), "this is not UTF-8 text; save the file as UTF-8");
        return Vec::new();
    };
    let mut wrapped = WrappedValues::default();
    let mut variables = Known::new();
    let inserted = Inserted::default();
    let mut rest = text;
    let mut line = 1;
    while !rest.is_empty() {
        let place = SourceLocation { file: Arc::clone(&file), line, column: 1 };
        let before = rest;
        // The escape for a literal dollar sign, as the expansion expects it.
        let escaped = if matches!(dollar, Dollar::Expand(_)) { "$$" } else { "$" };
        let read = variable(&mut rest, escaped);
        line += before[..before.len() - rest.len()].matches('\n').count();
        let (name, value) = match read {
            Ok(Some((name, value))) => (name.to_owned(), value),
            Ok(None) => continue,
            Err(reason) => {
                problems.refuse(&place, reason.to_string());
                continue;
            }
        };
        let is_quoted = value.as_ref().is_some_and(|value| value.quoting != Quoting::None);
        let bare = if is_quoted { Some("\"\"") } else { value.as_ref().map(|value| value.text.as_str()) };
        if wrapped.refuses(&name, bare, &place, problems) {
            continue;
        }
        if value.as_ref().is_some_and(Value::has_surprising_escape) {
            let cause = r"\n, \r or \t in double quotes, which is read as a newline or tab";
            problems.warn(&place, format!("{name} has {cause}; use single quotes to keep the backslash"));
        }
        let value = value.map(|value| with_dollars(&name, value, dollar, &variables, &inserted, &place, problems));
        if let Some(first) = variables.get(&name) {
            let first = first.place.line;
            problems.warn(&place, format!("{name} is also set in line {first}; the later value is used"));
        }
        variables.insert(name, At { place, value });
    }
    let mut variables: Vec<Variable> = variables.into_iter().collect();
    variables.sort_by_key(|(_, at)| at.place.line);
    variables
}

/// Like [`parse`], for values that are used: refuses a file that is still encrypted.
pub fn parse_decrypted(file: &str, bytes: &[u8], dollar: Dollar<'_>, problems: &mut Problems) -> Vec<Variable> {
    let variables = parse(file, bytes, dollar, problems);
    check_decrypted(variables.iter().filter_map(|(_, at)| Some((&at.place, at.value.as_ref()?.as_str()))), problems);
    variables
}

/// The text as an editor has saved it, in UTF-8 and with LF at the ends of its lines.
fn with_line_feeds(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    let saved = saved_text(bytes);
    let bytes = saved.as_ref().map_or(bytes, |text| text.expose());
    // Old programs end a line with CR alone. In other files, that is a part of a value.
    let has_only_cr = !bytes.trim_ascii_end().contains(&b'\n');
    let mut text = Zeroizing::new(Vec::with_capacity(bytes.len()));
    for (at, &byte) in bytes.iter().enumerate() {
        match byte {
            b'\r' if matches!(bytes.get(at + 1), Some(b'\n') | None) => {}
            b'\r' if has_only_cr => text.push(b'\n'),
            byte => text.push(byte),
        }
    }
    text
}

/// The variables of the lines so far, by name.
type Known = BTreeMap<String, At<Option<Zeroizing<String>>>>;

struct Value {
    text: Zeroizing<String>,
    quoting: Quoting,
}

#[derive(Clone, Copy, PartialEq)]
enum Quoting {
    None,
    /// Dollar signs are literal.
    Single,
    Double,
    /// Double quotes, in which a backslash and a letter have become a control character.
    Escapes,
}

impl Value {
    /// Such as in `"C:\new\tools"`. Keys in PEM are usually written with escapes.
    fn has_surprising_escape(&self) -> bool {
        self.quoting == Quoting::Escapes && !self.text.contains("-----BEGIN ")
    }
}

fn with_dollars(
    name: &str,
    value: Value,
    dollar: Dollar<'_>,
    before: &Known,
    inserted: &Inserted,
    place: &SourceLocation,
    problems: &mut Problems,
) -> Zeroizing<String> {
    let mut text = value.text;
    if value.quoting == Quoting::Single || !text.contains('$') {
        return text;
    }
    match dollar {
        Dollar::Literal => {}
        Dollar::Expand(lookup) => {
            let set = |wanted: &str| {
                let value = || before.get(wanted)?.value.as_ref().map(|value| value.as_str().to_owned());
                lookup(wanted).or_else(value)
            };
            text = Zeroizing::new(expand(std::mem::take(&mut *text), place, &set, inserted, problems));
        }
        Dollar::Unclear => problems.refuse(
            place,
            format!(
                "{name} has a dollar sign, which Compose expands and other programs do not; \
                 use --dollar literal or --dollar expand, or put the value in single quotes"
            ),
        ),
    }
    text
}

/// Why a line sets no variable. Never contains a part of the line.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error("expected NAME=value, where NAME contains only letters, digits and _")]
    InvalidName,
    #[error("the value has no closing quote")]
    UnclosedQuote,
    #[error("unexpected text after the closing quote; write \\ before a quote that is part of the value")]
    TextAfterQuote,
}

/// Parses one line, or all lines of a quoted value.
fn variable<'t>(rest: &mut &'t str, dollar: &str) -> Result<Option<(&'t str, Option<Value>)>, LineError> {
    let (line, after) = rest.split_once('\n').unwrap_or((*rest, ""));
    let whole = *rest;
    *rest = after;
    let line = line.trim_start();
    if line.trim_end().is_empty() || line.starts_with('#') {
        return Ok(None);
    }
    let line = line.strip_prefix("export ").map_or(line, str::trim_start);
    let (name, value) = line.split_once('=').map_or((line, None), |(name, value)| (name, Some(value)));
    let name = name.trim();
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter);
    if name.is_empty() || name.starts_with(|letter: char| letter.is_ascii_digit()) || !name.chars().all(fits) {
        return Err(LineError::InvalidName);
    }
    let Some(value) = value else {
        return Ok(Some((name, None)));
    };
    let trimmed = value.trim_start();
    if let Some(quote) = trimmed.chars().next().filter(|first| "\"'".contains(*first)) {
        // Parses from the quote on, across lines.
        let begin = trimmed.as_ptr() as usize - whole.as_ptr() as usize + 1;
        let (value, end) = quoted(&whole[begin..], quote, dollar).ok_or(LineError::UnclosedQuote)?;
        let (behind, after) = whole[begin + end..].split_once('\n').unwrap_or((&whole[begin + end..], ""));
        *rest = after;
        let behind = behind.trim();
        if !behind.is_empty() && !behind.starts_with('#') {
            return Err(LineError::TextAfterQuote);
        }
        return Ok(Some((name, Some(value))));
    }
    let begins_comment = |(at, _): &(usize, &str)| value[..*at].ends_with([' ', '\t']);
    let end = value.match_indices('#').find(begins_comment).map_or(value.len(), |(at, _)| at);
    let text = Zeroizing::new(value[..end].trim().to_owned());
    Ok(Some((name, Some(Value { text, quoting: Quoting::None }))))
}

/// The text up to the closing quote, and its length including the quote.
fn quoted(text: &str, quote: char, dollar: &str) -> Option<(Value, usize)> {
    let mut value = Zeroizing::new(String::with_capacity(text.find(quote)?));
    let mut quoting = if quote == '"' { Quoting::Double } else { Quoting::Single };
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        if letter == quote {
            // A shell writes a single quote between two quoted parts, of which the second may be missing.
            let inserted = [r"\'", r#""'""#].iter().find_map(|inserted| letters.as_str().strip_prefix(inserted));
            if let Some(after) = inserted.filter(|_| quoting == Quoting::Single) {
                value.push(quote);
                letters = after.chars();
                if let Some(reopened) = after.strip_prefix(quote) {
                    letters = reopened.chars();
                    continue;
                }
            }
            return Some((Value { text: value, quoting }, text.len() - letters.as_str().len()));
        }
        if letter != '\\' {
            value.push(letter);
            continue;
        }
        let escaped = letters.next()?;
        match escaped {
            'n' if quote == '"' => value.push('\n'),
            'r' if quote == '"' => value.push('\r'),
            't' if quote == '"' => value.push('\t'),
            '$' if quote == '"' => value.push_str(dollar),
            '"' | '\\' if quote == '"' => value.push(escaped),
            '\'' if quote == '\'' => value.push(escaped),
            other => value.extend(['\\', other]),
        }
        if quote == '"' && "nrt".contains(escaped) {
            quoting = Quoting::Escapes;
        }
    }
    None
}

/// Returns the variables in order. One without a value takes the caller's. Messages never contain a line's text, not
/// even a name, because a line of a key can look like one.
pub fn parse_env_file(file: &Arc<str>, bytes: &[u8], problems: &mut Problems) -> Vec<(String, At<Option<String>>)> {
    if refuses_encrypted(&SourceLocation::start_of(file), bytes, problems) {
        return Vec::new();
    }
    let bytes = with_line_feeds(bytes);
    let mut wrapped = WrappedValues::default();
    let mut variables = Vec::new();
    let lines: Vec<&[u8]> = bytes.split(|byte| *byte == b'\n').collect();
    let mut number = 0;
    while let Some(&line) = lines.get(number) {
        let place = SourceLocation { file: Arc::clone(file), line: number + 1, column: 1 };
        number += 1;
        let Ok(line) = std::str::from_utf8(line) else {
            problems.refuse(&place, "this is not UTF-8 text; save the file as UTF-8");
            continue;
        };
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (line, None),
        };
        if name.is_empty() || name.contains(char::is_whitespace) || line.contains('\0') {
            problems.refuse(&place, "expected NAME=value, where NAME contains no spaces");
            continue;
        }
        if let Some(more) = value.as_deref().and_then(|value| lines_until_quote(value, &lines[number..])) {
            problems.refuse(
                &place,
                "a quoted value spans several lines, which env_file does not support; store the value in a secret",
            );
            number += more;
            continue;
        }
        if wrapped.refuses(name, value.as_deref(), &place, problems) {
            continue;
        }
        if let Some(odd) = value.as_deref().and_then(kept_as_it_is) {
            problems.warn_each(&place, format!("{odd}, as in `docker stack`"));
        }
        variables.push((name.to_owned(), At { place, value }));
    }
    check_decrypted(variables.iter().filter_map(|(_, at)| Some((&at.place, at.value.as_deref()?))), problems);
    variables
}

/// If a value begins with a quote that a later line closes, returns the number of lines up to that one.
fn lines_until_quote(value: &str, after: &[&[u8]]) -> Option<usize> {
    let quote = *value.as_bytes().first().filter(|first| b"\"'".contains(first))?;
    if value.as_bytes()[1..].contains(&quote) {
        return None;
    }
    let at = after.iter().position(|line| line.contains(&quote))?;
    // A later value can have quotes of its own. Then the first quote is a part of its value.
    let line = after[at].trim_ascii_end();
    let is_closed = line.iter().position(|byte| *byte == quote) == Some(line.len() - 1);
    is_closed.then_some(at + 1)
}

/// Describes a part of the value that other programs would remove.
fn kept_as_it_is(value: &str) -> Option<&'static str> {
    let is_quoted = value.len() > 1
        && [b'"', b'\''].iter().any(|&quote| value.as_bytes()[0] == quote && value.as_bytes().ends_with(&[quote]));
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

    fn read(text: &str, dollar: Dollar<'_>) -> (Vec<(String, Option<String>)>, Vec<String>) {
        let mut problems = Problems::default();
        let variables = parse(".env", text.as_bytes(), dollar, &mut problems);
        let plain = |(name, at): Variable| (name, at.value.map(|value| value.as_str().to_owned()));
        let messages = problems.lines().into_iter().chain(problems.warnings()).collect();
        (variables.into_iter().map(plain).collect(), messages)
    }

    fn value(line: &str) -> Option<String> {
        let (mut variables, messages) = read(line, Dollar::Literal);
        assert_eq!(messages, [""; 0], "{line}");
        variables.pop().and_then(|(_, value)| value)
    }

    #[test]
    fn lines_are_parsed_as_compose_does() {
        for (line, expected) in [
            ("A=abc#def", "abc#def"),
            ("A=\"abc #def\"", "abc #def"),
            ("A=one two  # a remark with a \" in it", "one two"),
            ("export A = x ", "x"),
            ("A=   # empty on purpose", ""),
            ("A='it\\'s $HOME\\n'", "it's $HOME\\n"),
            ("A=\"two\r\nlines\\\".\" # end", "two\nlines\"."),
            (r#"A="-----BEGIN KEY-----\nx""#, "-----BEGIN KEY-----\nx"),
            (r#"A="C:\\new""#, r"C:\new"),
            (r"A='it'\''s $X' # as a shell writes it", "it's $X"),
            (r#"A='it'"'"'s'"#, "it's"),
            (r"A=''\''x'\'", "'x'"),
            ("\u{feff}A=pa$word", "pa$word"),
        ] {
            assert_eq!(value(line).as_deref(), Some(expected), "{line}");
        }
        assert_eq!(read("\n# x\nA\n", Dollar::Unclear).0, [("A".to_owned(), None)]);
        let both = [("A".to_owned(), Some("1".to_owned())), ("B".to_owned(), Some("2".to_owned()))];
        assert_eq!(read("A=1\rB=2\r", Dollar::Literal).0, both);
    }

    #[test]
    fn a_file_that_expands_to_too_much_is_refused_once() {
        let long = format!("A={}\n", "a".repeat(200_000));
        let lines = (0..20_000).map(|number| format!("B{number}=$A\n")).collect::<Vec<_>>().concat();
        for (uses, line) in [(lines, 85), (format!("B={}", "$A".repeat(20_000)), 2)] {
            let (_, messages) = read(&(long.clone() + &uses), Dollar::Expand(&|_| None));
            assert_eq!(messages, [format!(".env:{line}:1: {}", Inserted::TOO_MUCH)]);
        }
    }

    #[test]
    fn a_quoted_value_keeps_no_room_for_the_rest_of_the_file() {
        let read = quoted(&format!("a'\n{}", "B=1\n".repeat(1_000)), '\'', "$");
        assert_eq!(read.map(|(value, _)| value.text.capacity()), Some(1));
    }

    #[test]
    fn a_backslash_that_becomes_a_control_character_is_noted() {
        let (variables, notes) = read(r#"A="C:\new\tools""#, Dollar::Literal);
        assert_eq!(variables[0].1.as_deref(), Some("C:\new\tools"));
        assert!(notes.len() == 1 && notes[0].ends_with("use single quotes to keep the backslash"), "{notes:?}");
    }

    #[test]
    fn surprising_lines_are_reported_with_their_number() {
        let (variables, messages) = read("A=1\nB=\"x\ny\"\nA=2\nC=p$B\n", Dollar::Expand(&|_| None));
        assert_eq!(variables[2], ("C".to_owned(), Some("px\ny".to_owned())));
        assert_eq!(messages, [".env:4:1: A is also set in line 1; the later value is used"]);
        let text = "A=1\nB=\"pa\\$word $A\"\nC='$A'\n";
        let (variables, _) = read(text, Dollar::Expand(&|name| (name == "A").then(|| "shell".to_owned())));
        assert_eq!(variables[1].1.as_deref(), Some("pa$word shell"));
        assert_eq!(variables[2].1.as_deref(), Some("$A"));
        let (_, messages) = read("A=s3cret$x\n=b\nC='s3cret\n", Dollar::Unclear);
        assert_eq!(messages.len(), 3);
        assert!(
            messages[0].contains("A has a dollar sign") && messages[2].contains("no closing quote"),
            "{messages:?}"
        );
        assert!(!messages.concat().contains("s3cret"));
    }
}

#[cfg(test)]
mod env_file_tests {
    use super::*;

    #[test]
    fn lines_are_parsed_as_docker_does() {
        let mut problems = Problems::default();
        let text = b"\xef\xbb\xbf# a remark\n\nA=1\r\n  B=\"two\" # kept\nC\nD=\nE F=1\n=x\nG=\xff\n";
        let variables = parse_env_file(&"a.env".into(), text, &mut problems);
        let variables: Vec<_> = variables.iter().map(|(name, at)| (name.as_str(), at.value.as_deref())).collect();
        assert_eq!(variables, [("A", Some("1")), ("B", Some("\"two\" # kept")), ("C", None), ("D", Some(""))]);
        assert_eq!(
            problems.lines(),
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
            let variables = parse_env_file(&"a.env".into(), text.as_bytes(), &mut Problems::default());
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
            let variables = parse_env_file(&"a.env".into(), text.as_bytes(), &mut problems);
            let names: Vec<&str> = variables.iter().map(|(name, _)| name.as_str()).collect();
            assert_eq!(names, ["A", "B"]);
            let refused = "a.env:2:1: a quoted value spans several lines, which env_file does not support; store the \
                           value in a secret";
            assert_eq!(problems.lines(), [refused]);
            assert_eq!(problems.warnings().count(), 0);
        }
    }

    #[test]
    fn a_quote_that_no_later_line_closes_is_a_part_of_the_value() {
        let mut problems = Problems::default();
        let variables = parse_env_file(&"a.env".into(), b"A=\"x\nB='y\nC=\"it's z\"\n", &mut problems);
        let values: Vec<_> = variables.iter().map(|(_, at)| at.value.as_deref()).collect();
        assert_eq!(values, [Some("\"x"), Some("'y"), Some("\"it's z\"")]);
        assert_eq!(problems.lines(), [""; 0]);
        assert_eq!(
            problems.warnings().collect::<Vec<_>>(),
            ["a.env:3:1: the quotes are part of the value, as in `docker stack`"]
        );
    }
}
