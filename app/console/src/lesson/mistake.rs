//! Defines what can be wrong in a lesson file.

use crate::operations::usage_line;

/// A mistake with its location, displayed as in `line 3, column 9: expected a number, found 'two'`.
#[derive(Debug, thiserror::Error)]
#[error("line {line}, column {column}: {cause}")]
pub struct Mistake {
    pub line: usize,
    /// Counted in characters, starting at 1.
    pub column: usize,
    pub cause: Cause,
}

/// What is wrong. In each variant, `name` is the TOML key that has the mistake.
#[derive(Debug, thiserror::Error)]
pub enum Cause {
    /// The file is not valid TOML. The explanation points out characters that only look like the expected ones.
    #[error("{explanation}")]
    Syntax { explanation: String, source: toml_edit::TomlError },
    /// The parser expected something else here. `found` is the offending word, or empty if the text ended too early.
    #[error("{}", unexpected(expected, found, suggestion.as_deref()))]
    Unexpected { expected: String, found: String, suggestion: Option<String> },
    #[error("this fact is a string, so {operator} cannot compare it: use = or !=")]
    OrderedText { operator: String },
    #[error("this brace is not closed: expected }}")]
    OpenBrace,
    #[error("expected format = 1 or format = 2; a later format needs a later version of wardroom")]
    UnknownFormat,
    #[error("expected a whole number: minutes = 5")]
    NotMinutes,
    #[error("a lesson needs a story: story = \"...\"")]
    NoStory,
    #[error("a lesson needs a goal, which starts with the line [[goal]]")]
    NoGoal,
    #[error("expected [[goal]], with two brackets on each side")]
    GoalsNotTables,
    #[error("{name} is missing: {name} = \"...\"")]
    Missing { name: &'static str },
    #[error("expected a quoted string: {name} = \"...\"")]
    NotText { name: &'static str },
    #[error("expected a list of strings: {name} = [\"...\", \"...\"]")]
    NotList { name: &'static str },
    #[error("expected a quoted string")]
    ElementNotText,
    #[error("expected files with their content: files = {{ \"pin.txt\" = \"4711\" }}")]
    FilesNotTable,
    #[error("expected a file name without a directory, found '{file}'")]
    FileName { file: String },
    #[error("expected the content of {file} in quotes")]
    FileContent { file: String },
    #[error("unclosed quote; expected a command such as {EXAMPLE_COMMAND}")]
    OpenQuote,
    #[error("expected a wardroom command: {EXAMPLE_COMMAND}")]
    OtherProgram,
    #[error("{}", usage_line(.0))]
    Usage(#[source] clap::Error),
}

const EXAMPLE_COMMAND: &str = "\"wardroom secret create pin pin.txt\"";

fn unexpected(expected: &str, found: &str, suggestion: Option<&str>) -> String {
    let suggestion = match suggestion {
        Some(word) => format!("; did you mean {word}?"),
        None => String::new(),
    };
    let found = if found.is_empty() { "the end of the text".to_owned() } else { format!("'{found}'") };
    format!("expected {expected}, found {found}{suggestion}")
}
