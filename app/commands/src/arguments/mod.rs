//! Defines the options that several commands share, and the arguments of the commands that other crates run.
//!
//! No option takes a secret value: values come from a file or standard input, never from argv or the environment. The
//! only exception is Docker's `swarm join --token`, for which `--token-file` is the safe alternative.

mod demo;
mod learn;
mod on_change;
mod run;
mod unsupported_run_options;
mod value_error;
pub use demo::*;
pub use learn::*;
pub use on_change::*;
pub use run::*;
pub use unsupported_run_options::ForeignOption;
pub use value_error::ValueError;

use std::path::PathBuf;

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use wardroom_api::v1;

const HOST_HELP: &str =
    "Connect to unix://PATH, wardroom://HOST:PORT[,...], or to a Docker Swarm at docker://, ssh:// or tcp://";

/// The heading in the help above the options that every command has.
pub const GLOBAL_HEADING: &str = "Global options";

/// The background of the user's terminal, as set in the settings or with `--theme`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Background {
    /// Detect the background from the terminal
    #[default]
    Auto,
    Dark,
    Light,
}

#[derive(Clone, Debug, Default, Args)]
pub struct Selection {
    #[arg(
        long,
        global = true,
        value_name = "HOST",
        conflicts_with = "context",
        help = HOST_HELP,
        help_heading = GLOBAL_HEADING
    )]
    pub host: Option<String>,

    /// Use this context
    #[arg(long, global = true, value_name = "NAME", help_heading = GLOBAL_HEADING)]
    pub context: Option<String>,

    /// Authenticate to --host with this operator bundle
    #[arg(long, global = true, value_name = "FILE", conflicts_with = "context", help_heading = GLOBAL_HEADING)]
    pub bundle: Option<PathBuf>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Format {
    Table,
    Json,
    /// One JSON object per line.
    Jsonl,
    /// One line for each row or document, rendered by a Go template.
    Template {
        source: String,
        /// Whether the template starts with `table `, which aligns the lines below a row of headings.
        headings: bool,
    },
}

impl Format {
    /// Parses the value of `--format`.
    pub fn parse(text: &str) -> Result<Self, ValueError> {
        match text {
            "table" => Ok(Self::Table),
            "json" => Ok(Self::Json),
            "jsonl" => Ok(Self::Jsonl),
            text if text.contains("{{") => match text.strip_prefix("table ") {
                Some(row_template) => Ok(Self::Template { source: row_template.to_owned(), headings: true }),
                None => Ok(Self::Template { source: text.to_owned(), headings: false }),
            },
            _ => Err(ValueError::Format),
        }
    }
}

#[derive(Debug, Args)]
pub struct List {
    /// Filter by id=, name=, label= or another key (repeatable)
    #[arg(short, long = "filter", value_name = "K=V")]
    pub filters: Vec<String>,
    /// Print only ids
    #[arg(short, long)]
    pub quiet: bool,
}

/// One of the fixed values that an option accepts.
pub struct Choice<T> {
    /// The value as the user types it.
    pub word: &'static str,
    /// The description of the value in the help, or empty for none.
    pub help: &'static str,
    pub value: T,
}

impl<T> Choice<T> {
    fn to_possible_value(&self) -> PossibleValue {
        let possible_value = PossibleValue::new(self.word);
        if self.help.is_empty() { possible_value } else { possible_value.help(self.help) }
    }
}

/// Returns a clap parser that accepts the name of one of the choices, and yields the value of that choice.
pub fn choice<T: Copy + Send + Sync + 'static>(choices: &'static [Choice<T>]) -> impl TypedValueParser<Value = T> {
    PossibleValuesParser::new(choices.iter().map(Choice::to_possible_value)).try_map(|text| {
        match choices.iter().find(|choice| choice.word == text) {
            Some(choice) => Ok(choice.value),
            None => Err(ValueError::UnknownChoice),
        }
    })
}

/// A placeholder in the usage lines of shared arguments. It is replaced with the kind of object that the command works
/// on, such as `SECRET`.
pub const NOUN: &str = "NOUN";

/// One or more ids, names or unique id prefixes.
#[derive(Debug, Args)]
pub struct References {
    /// Id, name or unique id prefix
    #[arg(value_name = NOUN, required = true)]
    pub references: Vec<String>,
}

#[derive(Debug, Args)]
pub struct Inspect {
    /// Print readable text instead of JSON
    #[arg(long)]
    pub pretty: bool,
    #[command(flatten)]
    pub of: References,
}

/// The options of commands that list tasks.
#[derive(Debug, Default, Args)]
pub struct TaskListing {
    /// Filter by id=, name=, node= or desired-state= (repeatable)
    #[arg(short, long = "filter", value_name = "K=V")]
    pub filters: Vec<String>,
    /// Show full ids, errors and commands
    #[arg(long)]
    pub no_trunc: bool,
    /// Show ids instead of hostnames
    #[arg(long)]
    pub no_resolve: bool,
    /// Print only ids
    #[arg(short, long)]
    pub quiet: bool,
}

/// Whether the command waits for the tasks, and prints progress.
#[derive(Clone, Debug, Default, Args)]
pub struct Waiting {
    /// Return without waiting for the tasks to start
    #[arg(short, long)]
    pub detach: bool,
    /// Hide progress output
    #[arg(short = 'q', long)]
    pub quiet: bool,
}

#[derive(Debug, Default, Args)]
pub struct Source {
    /// File that contains the value (- for stdin)
    #[arg(value_name = "FILE|-", conflicts_with = "generate")]
    pub file: Option<PathBuf>,
    /// Generate a random value of N characters; this changes only the stored value, not a password in another system
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=511_999))]
    pub generate: Option<u32>,
    /// Strip one trailing newline and a leading byte order mark
    #[arg(long, conflicts_with = "generate")]
    pub trim: bool,
}

#[derive(Debug, Args)]
pub struct Addresses {
    /// Set the address that other nodes connect to
    #[arg(long, value_name = "IP|INTERFACE[:PORT]")]
    pub advertise_addr: Option<String>,
    /// Set the listen address (default 0.0.0.0:2377, or the next free port)
    #[arg(long, value_name = "IP|INTERFACE[:PORT]")]
    pub listen_addr: Option<String>,
}

pub const AVAILABILITIES: &[Choice<v1::Availability>] = &[
    Choice { word: "active", help: "Accept new tasks", value: v1::Availability::Active },
    Choice { word: "pause", help: "Keep current tasks, but accept no new tasks", value: v1::Availability::Pause },
    Choice { word: "drain", help: "Move all tasks to other nodes", value: v1::Availability::Drain },
];
