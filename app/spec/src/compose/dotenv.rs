//! Parses `.env` files as Compose does, with quotes, comments, `export` and multi-line values. Warns about lines that
//! other programs would read differently.

use std::collections::BTreeMap;
use std::sync::Arc;

use wardroom_keys::normalize_to_utf8;
use zeroize::Zeroizing;

use super::env_mistakes::{WrappedBase64Detector, refuse_encrypted_file, refuse_encrypted_values};
use super::fields::Located;
use super::insertion_budget::InsertionBudget;
use super::interpolate::{Lookup, interpolate_text};
use super::problem::Problems;
use super::yaml_tree::SourceLocation;

/// The warning for a line of an `env_file` that has only a name, if the user's environment has no value for it either.
pub const NO_VALUE_WARNING: &str = "this line has no =, and your environment has no variable with this name";

/// How a dollar sign is treated in a value that is not in single quotes.
#[derive(Clone, Copy)]
pub enum DollarMode<'a> {
    /// A dollar sign is an error. This is for when the user has not said whether dollar signs should be kept or
    /// expanded.
    Refuse,
    /// A dollar sign is an ordinary character.
    Literal,
    /// A dollar sign starts a variable, as in Compose. Its value comes from an earlier line, or else this lookup.
    Expand(Lookup<'a>),
}

/// The name and the value of a variable. The value is `None` if the line has no `=`.
pub type Variable = (String, Located<Option<Zeroizing<String>>>);

type VariablesByName = BTreeMap<String, Located<Option<Zeroizing<String>>>>;

/// Parses a `.env` file, and returns its variables in the order of their lines. If a name is set more than once, only
/// its last line is returned. Errors and warnings are added to `problems`, where `file` is used as the file's name.
pub fn parse(file: &str, bytes: &[u8], dollar: DollarMode<'_>, problems: &mut Problems) -> Vec<Variable> {
    let file: Arc<str> = file.into();
    if refuse_encrypted_file(&SourceLocation::start_of(&file), bytes, problems) {
        return Vec::new();
    }
    let bytes = normalize_text(bytes);
    // UTF-16 without a byte order mark is valid UTF-8, with a zero in every other byte.
    let Some(text) = std::str::from_utf8(&bytes).ok().filter(|text| !text.bytes().take(2).any(|byte| byte == 0)) else {
        problems.refuse(&SourceLocation::start_of(&file), "this is not UTF-8 text; save the file as UTF-8");
        return Vec::new();
    };

    // If variables are expanded later, `\$` must become `$$`, which the expansion turns into a literal dollar sign.
    let escaped_dollar = if matches!(dollar, DollarMode::Expand(_)) { "$$" } else { "$" };
    let mut wrapped_base64 = WrappedBase64Detector::default();
    let mut variables = VariablesByName::new();
    let budget = InsertionBudget::default();
    let mut remaining = text;
    let mut line_number = 1;
    while !remaining.is_empty() {
        let location = SourceLocation { file: Arc::clone(&file), line: line_number, column: 1 };
        // Files that were joined with `cat` each have a byte order mark.
        remaining = remaining.trim_start_matches('\u{feff}');
        // A quoted value may span several lines, so count the line breaks that the parser has consumed.
        let from_line_start = remaining;
        let parsed = parse_assignment(&mut remaining, escaped_dollar);
        let consumed = &from_line_start[..from_line_start.len() - remaining.len()];
        line_number += consumed.matches('\n').count();

        let assignment = match parsed {
            Ok(Some(assignment)) => assignment,
            // The line is blank or a comment.
            Ok(None) => continue,
            Err(error) => {
                problems.refuse(&location, error.to_string());
                continue;
            }
        };
        if wrapped_base64.refuse_continuation(assignment.name, assignment.text_outside_quotes(), &location, problems) {
            continue;
        }

        let Assignment { name, value } = assignment;
        if let Some(surprise) = value.as_ref().and_then(|value| value.surprise(consumed)) {
            problems.warn(&location, format!("{name} {surprise}"));
        }
        let value = value.map(|value| resolve_dollars(name, value, dollar, &variables, &budget, &location, problems));
        if let Some(earlier) = variables.get(name) {
            let earlier_line = earlier.location.line;
            problems.warn(&location, format!("{name} is also set in line {earlier_line}; the later value is used"));
        }
        variables.insert(name.to_owned(), Located::new(location, value));
    }

    let mut variables: Vec<Variable> = variables.into_iter().collect();
    variables.sort_by_key(|(_, variable)| variable.location.line);
    variables
}

/// Like [`parse`], but also refuses a file in which sops or dotenvx has encrypted the values. Use this function if you
/// need the values and not only the names.
pub fn parse_decrypted(file: &str, bytes: &[u8], dollar: DollarMode<'_>, problems: &mut Problems) -> Vec<Variable> {
    let variables = parse(file, bytes, dollar, problems);
    let values = variables.iter().filter_map(|(_, variable)| {
        let value = variable.value.as_ref()?;
        Some((&variable.location, value.as_str()))
    });
    refuse_encrypted_values(values, problems);
    variables
}

/// Converts the bytes of a text file to UTF-8 without a byte order mark, and its line endings to LF.
pub(super) fn normalize_text(bytes: &[u8]) -> Zeroizing<Vec<u8>> {
    let utf8 = normalize_to_utf8(bytes);
    let bytes = match &utf8 {
        Some(text) => text.expose(),
        None => bytes,
    };
    // Some old programs end lines with a lone CR. Treat CR as a line ending only if the file has no LF between its
    // lines. Otherwise a lone CR is part of a value.
    let lines_end_with_cr = !bytes.trim_ascii_end().contains(&b'\n');

    let mut text = Zeroizing::new(Vec::with_capacity(bytes.len()));
    for (index, &byte) in bytes.iter().enumerate() {
        match byte {
            // Drop the CR of CRLF, and a CR at the end of the file.
            b'\r' if matches!(bytes.get(index + 1), Some(b'\n') | None) => {}
            b'\r' if lines_end_with_cr => text.push(b'\n'),
            byte => text.push(byte),
        }
    }
    text
}

/// One `NAME=value` of a `.env` file.
struct Assignment<'t> {
    name: &'t str,
    /// `None` if the line has no `=`.
    value: Option<Value>,
}

impl Assignment<'_> {
    /// Returns the value as `WrappedBase64Detector` should see it: an unquoted value as it is, and a quoted value as
    /// just `""`.
    ///
    /// A quoted value has a clear end, so it must not look like base64 that continues on the next line.
    fn text_outside_quotes(&self) -> Option<&str> {
        let value = self.value.as_ref()?;
        if value.quoting == Quoting::None { Some(value.text.as_str()) } else { Some("\"\"") }
    }
}

/// A value whose quotes and backslash escapes have been removed, but whose variables have not been expanded.
struct Value {
    text: Zeroizing<String>,
    quoting: Quoting,
}

#[derive(Clone, Copy, PartialEq)]
enum Quoting {
    None,
    /// In single quotes, a dollar sign is always an ordinary character.
    Single,
    Double,
    /// The value is in double quotes and had `\n`, `\r` or `\t`, which was converted to a control character.
    DoubleWithControlEscapes,
}

impl Value {
    /// Says how the value probably differs from what its author meant. `written` is its text in the file.
    fn surprise(&self, written: &str) -> Option<&'static str> {
        let text = self.text.as_str();
        let is_setting = |line: &str| {
            let (name, value) = line.split_once('=').unwrap_or_default();
            is_variable_name(name) && !name.contains(char::is_lowercase) && !value.trim_matches('=').is_empty()
        };
        let is_unbalanced = text.matches('"').count() % 2 == 1 || text.matches('{').count() > text.matches('}').count();
        // People put a space after the # of a comment.
        let comment = written.split_once('=').and_then(|(_, value)| value.trim_start().strip_prefix(text));
        let comment = comment.and_then(|rest| rest.trim().strip_prefix('#')).unwrap_or_default();
        let may_go_on = !comment.contains(' ') && comment.contains(|character: char| !character.is_alphabetic());
        // A line was appended to a file without a final newline, as in `A=x9DB_PASSWORD=y`.
        let has_glued_setting = text.split_once('=').is_some_and(|(before, value)| {
            let start = before.trim_end_matches(|character: char| character.is_ascii_uppercase() || character == '_');
            let name = &before[start.len()..];
            name.len() > 4 && name.contains('_') && !value.trim_matches('=').is_empty() && !start.is_empty()
        });
        match self.quoting {
            // People write the line breaks of a PEM key as `\n` on purpose, but not those of `"C:\new\tools"`.
            Quoting::DoubleWithControlEscapes if !text.contains("-----BEGIN ") => Some(
                "has \\n, \\r or \\t in double quotes, which is read as a newline or tab; use single quotes to keep \
                 the backslash",
            ),
            Quoting::None if may_go_on || (is_unbalanced && !written.trim_end().ends_with(text)) => {
                Some("ends at a # that starts a comment; if the value goes on, put it in single quotes")
            }
            Quoting::None if text.starts_with(['`', '“', '‘', '„']) => {
                Some("keeps its quotes, because only ' and \" quote")
            }
            Quoting::None if has_glued_setting || text.split([' ', '\0']).skip(1).any(is_setting) => {
                Some("includes another variable; give each a line of its own")
            }
            Quoting::None if written.starts_with("export ") && (text.ends_with(';') || text.contains('\\')) => {
                Some("keeps its ; or backslash, although a shell would remove it")
            }
            _ if written
                .rsplit_once(text)
                .is_some_and(|(_, rest)| rest.starts_with("'#") || rest.starts_with("\"#")) =>
            {
                Some("ends at its closing quote, although a shell would read on; put a space before a comment")
            }
            _ if text.contains(['\x1a', '\x1b', '\u{200b}', '\u{feff}']) => Some("has an invisible character"),
            _ if text.lines().skip(1).any(is_setting) => Some("includes the next variable's line; check its quotes"),
            _ => None,
        }
    }
}

/// Returns the final text of a value, after keeping, expanding or refusing its dollar signs as `dollar` specifies. A
/// refused value is returned unchanged, and an error is added to `problems`. `budget` limits how much text the expanded
/// variables of the whole file may insert.
fn resolve_dollars(
    name: &str,
    value: Value,
    dollar: DollarMode<'_>,
    earlier_variables: &VariablesByName,
    budget: &InsertionBudget,
    location: &SourceLocation,
    problems: &mut Problems,
) -> Zeroizing<String> {
    let mut text = value.text;
    if value.quoting == Quoting::Single || !text.contains('$') {
        return text;
    }
    match dollar {
        DollarMode::Literal => text,
        DollarMode::Expand(environment) => {
            let unexpanded = std::mem::take(&mut *text);
            let lookup: Lookup<'_> = &|name| lookup_variable(name, environment, earlier_variables);
            Zeroizing::new(interpolate_text(unexpanded, location, lookup, budget, problems))
        }
        DollarMode::Refuse => {
            let message = format!(
                "{name} has a dollar sign, which Compose expands and other programs do not; \
                 use --dollar literal or --dollar expand, or put the value in single quotes"
            );
            problems.refuse(location, message);
            text
        }
    }
}

/// Returns the value of a variable. Compose prefers the user's environment, but an import stores the file's own
/// variables, which have to agree with each other.
fn lookup_variable(name: &str, environment: Lookup<'_>, earlier_variables: &VariablesByName) -> Option<String> {
    let own_value = earlier_variables.get(name).and_then(|variable| variable.value.as_ref());
    own_value.map(|value| value.as_str().to_owned()).or_else(|| environment(name))
}

/// Why a line of a `.env` file is invalid. The messages never quote the line, because it may contain a secret.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error("expected NAME=value, where NAME contains only letters, digits and _")]
    InvalidName,
    #[error("the value has no closing quote")]
    UnclosedQuote,
    #[error("unexpected text after the closing quote; write \\ before a quote that is part of the value")]
    TextAfterQuote,
}

/// Parses the next line, or several lines if a quoted value spans them, and advances `remaining` past them even on an
/// error. Returns `None` for a blank line or a comment. In double quotes, `\$` is replaced with `escaped_dollar`.
fn parse_assignment<'t>(remaining: &mut &'t str, escaped_dollar: &str) -> Result<Option<Assignment<'t>>, LineError> {
    let from_line_start = *remaining;
    let full_line = take_line(remaining);
    if is_blank_or_comment(full_line) {
        return Ok(None);
    }

    let (name, raw_value) = split_name_and_value(strip_export(full_line));
    let name = name.trim();
    if !is_variable_name(name) {
        return Err(LineError::InvalidName);
    }
    let Some(raw_value) = raw_value else {
        return Ok(Some(Assignment { name, value: None }));
    };
    if !raw_value.trim_start().starts_with(['"', '\'']) {
        return Ok(Some(Assignment { name, value: Some(read_unquoted(raw_value)) }));
    }

    // A quoted value may continue on later lines, so it is read from the whole text and not only from this line.
    // `raw_value` reaches to the end of `full_line`, so the difference in length is the offset of the opening quote.
    let quote_index = full_line.len() - raw_value.trim_start().len();
    let (value, after_quote) =
        read_quoted(&from_line_start[quote_index..], escaped_dollar).ok_or(LineError::UnclosedQuote)?;
    *remaining = after_quote;
    let end_of_line = take_line(remaining);
    if !is_blank_or_comment(end_of_line) {
        return Err(LineError::TextAfterQuote);
    }
    Ok(Some(Assignment { name, value: Some(value) }))
}

/// Returns the first line of `text` without its newline, and advances `text` to the start of the next line.
fn take_line<'t>(text: &mut &'t str) -> &'t str {
    let (line, later_lines) = text.split_once('\n').unwrap_or((*text, ""));
    *text = later_lines;
    line
}

pub(super) fn is_blank_or_comment(line: &str) -> bool {
    let line = line.trim_start();
    line.is_empty() || line.starts_with('#')
}

/// Removes leading whitespace from a line, and the shell keyword `export` if it is there.
fn strip_export(line: &str) -> &str {
    let line = line.trim_start();
    line.strip_prefix("export ").unwrap_or(line).trim_start()
}

/// Splits `NAME=value` at the first `=`. If there is none, the whole line is the name.
pub(super) fn split_name_and_value(line: &str) -> (&str, Option<&str>) {
    match line.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (line, None),
    }
}

fn is_variable_name(name: &str) -> bool {
    let has_valid_characters = name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    !name.is_empty() && !name.starts_with(|c: char| c.is_ascii_digit()) && has_valid_characters
}

/// Reads a value without quotes. A `#` starts a comment only if a space or a tab precedes it.
fn read_unquoted(text: &str) -> Value {
    let comment_start = text.match_indices('#').find(|(index, _)| text[..*index].ends_with([' ', '\t']));
    let without_comment = match comment_start {
        Some((index, _)) => &text[..index],
        None => text,
    };
    Value { text: Zeroizing::new(without_comment.trim().to_owned()), quoting: Quoting::None }
}

/// Reads a value that starts with a single or double quote. Returns the value and the text after its closing quote, or
/// `None` if the quote is never closed. In double quotes, `\$` is replaced with `escaped_dollar`.
fn read_quoted<'t>(text: &'t str, escaped_dollar: &str) -> Option<(Value, &'t str)> {
    match text.strip_prefix('"') {
        Some(after_quote) => read_double_quoted(after_quote, escaped_dollar),
        None => read_single_quoted(text.strip_prefix('\'')?),
    }
}

/// Reads the text that follows an opening double quote, and decodes its backslash escapes. Returns the value and the
/// text after the closing quote, or `None` if there is no closing quote. `\$` is replaced with `escaped_dollar`.
fn read_double_quoted<'t>(text: &'t str, escaped_dollar: &str) -> Option<(Value, &'t str)> {
    // Reserve the space up to the next quote, because a buffer that grows leaves copies of the value in memory.
    let mut value = Zeroizing::new(String::with_capacity(text.find('"')?));
    let mut quoting = Quoting::Double;
    let mut characters = text.chars();
    loop {
        match characters.next()? {
            '"' => return Some((Value { text: value, quoting }, characters.as_str())),
            '\\' => {
                let escaped = characters.next()?;
                match escaped {
                    'n' => value.push('\n'),
                    'r' => value.push('\r'),
                    't' => value.push('\t'),
                    '$' => value.push_str(escaped_dollar),
                    '"' | '\\' => value.push(escaped),
                    other => value.extend(['\\', other]),
                }
                if matches!(escaped, 'n' | 'r' | 't') {
                    quoting = Quoting::DoubleWithControlEscapes;
                }
            }
            other => value.push(other),
        }
    }
}

/// Reads the text that follows an opening single quote, in which `\'` is the only backslash escape. Returns the value
/// and the text after the closing quote, or `None` if there is no closing quote.
fn read_single_quoted(text: &str) -> Option<(Value, &str)> {
    // Reserve the space up to the next quote, because a buffer that grows leaves copies of the value in memory.
    let mut value = Zeroizing::new(String::with_capacity(text.find('\'')?));
    let mut characters = text.chars();
    loop {
        match characters.next()? {
            '\\' => match characters.next()? {
                '\'' => value.push('\''),
                other => value.extend(['\\', other]),
            },
            '\'' => {
                // To write an apostrophe, shells close the quotes, escape the apostrophe, and reopen the quotes if more
                // text follows: `'it'\''s'`.
                let Some(after_apostrophe) = strip_escaped_apostrophe(characters.as_str()) else { break };
                // An escaped apostrophe follows. The value ends after it, unless the quotes are reopened.
                value.push('\'');
                characters = after_apostrophe.chars();
                let Some(after_reopening) = after_apostrophe.strip_prefix('\'') else { break };
                characters = after_reopening.chars();
            }
            other => value.push(other),
        }
    }
    Some((Value { text: value, quoting: Quoting::Single }, characters.as_str()))
}

/// If the text starts with `\'` or `"'"`, the two ways in which shells escape an apostrophe, returns the text after it.
fn strip_escaped_apostrophe(text: &str) -> Option<&str> {
    [r"\'", r#""'""#].iter().find_map(|apostrophe| text.strip_prefix(apostrophe))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, dollar: DollarMode<'_>) -> (Vec<(String, Option<String>)>, Vec<String>) {
        let mut problems = Problems::default();
        let variables = parse(".env", text.as_bytes(), dollar, &mut problems);
        let messages = problems.all_error_lines().into_iter().chain(problems.warnings()).collect();
        let variables = variables.into_iter().map(|(name, variable)| (name, variable.value.as_deref().cloned()));
        (variables.collect(), messages)
    }

    fn value(line: &str) -> Option<String> {
        let (mut variables, messages) = read(line, DollarMode::Literal);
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
            ("\u{feff}# first file\n\u{feff}A=second", "second"),
        ] {
            assert_eq!(value(line).as_deref(), Some(expected), "{line}");
        }
        assert_eq!(read("\n# x\nA\n", DollarMode::Refuse).0, [("A".to_owned(), None)]);
        let both = [("A".to_owned(), Some("1".to_owned())), ("B".to_owned(), Some("2".to_owned()))];
        assert_eq!(read("A=1\rB=2\r", DollarMode::Literal).0, both);
    }

    #[test]
    fn a_file_that_expands_to_too_much_is_refused_once() {
        let long = format!("A={}\n", "a".repeat(200_000));
        let lines = (0..20_000).map(|number| format!("B{number}=$A\n")).collect::<Vec<_>>().concat();
        for (uses, line) in [(lines, 85), (format!("B={}", "$A".repeat(20_000)), 2)] {
            let (_, messages) = read(&(long.clone() + &uses), DollarMode::Expand(&|_| None));
            assert_eq!(messages, [format!(".env:{line}:1: {}", InsertionBudget::EXCEEDED_MESSAGE)]);
        }
    }

    #[test]
    fn a_quoted_value_keeps_no_room_for_the_rest_of_the_file() {
        let text = format!("a'\n{}", "B=1\n".repeat(1_000));
        assert_eq!(read_single_quoted(&text).map(|(value, _)| value.text.capacity()), Some(1));
    }

    #[test]
    fn a_backslash_that_becomes_a_control_character_is_noted() {
        let (variables, notes) = read(r#"A="C:\new\tools""#, DollarMode::Literal);
        assert_eq!(variables[0].1.as_deref(), Some("C:\new\tools"));
        assert!(notes.len() == 1 && notes[0].ends_with("use single quotes to keep the backslash"), "{notes:?}");
    }

    #[test]
    fn surprising_lines_are_reported_with_their_number() {
        let (variables, messages) = read("A=1\nB=\"x\ny\"\nA=2\nC=p$B\n", DollarMode::Expand(&|_| None));
        assert_eq!(variables[2], ("C".to_owned(), Some("px\ny".to_owned())));
        assert_eq!(messages, [".env:4:1: A is also set in line 1; the later value is used"]);
        let text = "A=1\nB=\"pa\\$word $A $Z\"\nC='$A'\n";
        let (variables, _) = read(text, DollarMode::Expand(&|_| Some("shell".to_owned())));
        assert_eq!(variables[1].1.as_deref(), Some("pa$word 1 shell"));
        assert_eq!(variables[2].1.as_deref(), Some("$A"));
        let (_, messages) = read("A=u:${PASSWORD}@db${PORT:-}\n", DollarMode::Expand(&|_| None));
        assert_eq!(
            messages,
            [".env:1:1: the variable PASSWORD is not set; export it, or write ${PASSWORD:-} if it may be empty"]
        );
        let (_, messages) = read("A=Kx7$Lq0Zx81\n", DollarMode::Expand(&|_| None));
        assert!(messages[0].contains("write $$") && !messages[0].contains("Lq0"), "{messages:?}");
        for (text, expected) in [
            ("J={\"pw\":\"a #b\"}\nK=a #b is a comment\n", "J ends at a #"),
            ("P=Tr0ub4dor #3xK9z\nK=a #note\n", "P ends at a #"),
            ("A=Xk29dkSMTP_PASSWORD=hq82\n", "A includes another variable"),
            ("L=`a`\n", "L keeps its quotes"),
            ("Q='Zd83'#hiPq\nR='a' #note\n", "Q ends at its closing quote"),
            ("M=\"a\nN=b\"\n", "M includes the next"),
            ("export A=a B=b\n", "A includes another variable"),
            ("export A=a;\nB=Server=db;\n", "A keeps its ;"),
            ("A=a\u{200b}\n", "A has an invisible character"),
        ] {
            let (_, messages) = read(text, DollarMode::Literal);
            assert!(messages.len() == 1 && messages[0].contains(expected), "{messages:?}");
        }
        let (_, messages) = read("A=s3cret$x\n=b\nC='s3cret\n", DollarMode::Refuse);
        assert_eq!(messages.len(), 3);
        assert!(
            messages[0].contains("A has a dollar sign") && messages[2].contains("no closing quote"),
            "{messages:?}"
        );
        assert!(!messages.concat().contains("s3cret"));
    }
}
