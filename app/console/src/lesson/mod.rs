//! Defines lessons: their files, the facts that they check, and the commands that prepare the demo for them.
//!
//! ```text
//! file -> Lesson -> update::lesson -> screens::lesson
//! ClusterView -> facts -> condition -> update::lesson -> prepare: empties the demo, runs the lesson's commands
//! ```
//!
//! `prepare` does all I/O.

pub(crate) mod condition;
pub(crate) mod facts;
pub mod file;

pub mod mistake;
mod prepare;
mod samples;
#[cfg(test)]
mod tests;

pub use prepare::{
    CommandError, OWN_EXECUTABLE, Request, RequestError, execute, fill_new_demo, finished, folder, list, read_file,
    run_command,
};
pub use samples::{DEMO_AGE, DemoFiles};

use std::collections::BTreeSet;

use file::Lesson;
use wardroom_commands::output::Table;

macro_rules! lessons {
    ($($name:literal),+ $(,)?) => {
        [$(($name, include_str!(concat!("../../../../assets/lessons/", $name, ".toml")))),+]
    };
}

/// The lessons of the program, in the order in which they teach: the name of the file, and its text.
pub const LESSONS: &[(&str, &str)] = &lessons!(
    "who-holds-what",
    "leader",
    "quorum",
    "file",
    "receipts",
    "rotation",
    "failing-program",
    "revoke",
    "unlock-key",
    "audit",
    "backup",
    "leak",
    "teams",
);

/// The lessons of a short training, by their numbers.
const ROUTE: [usize; 4] = [1, 6, 2, 12];

/// The operator whose certificate `--share` gives to others. It stays when a lesson empties the demo.
pub const WATCHER: &str = "watcher";

/// A lesson that was chosen. One of the program has its number, from 1.
#[derive(Clone, Debug)]
pub struct Opened {
    pub lesson: Lesson,
    pub number: Option<usize>,
}

/// The first lesson that is not among the finished ones. If all are, the first.
pub fn next_after(finished: &BTreeSet<String>) -> Opened {
    let at = LESSONS.iter().position(|(name, _)| !finished.contains(*name)).unwrap_or(0);
    Opened { lesson: read(at), number: Some(at + 1) }
}

/// The lesson with this number, from 1.
pub fn numbered(number: usize) -> Option<Lesson> {
    number.checked_sub(1).filter(|at| *at < LESSONS.len()).map(read)
}

/// The list of the lessons, for the console and for the command line.
pub(crate) fn table(finished: &BTreeSet<String>) -> Table {
    let mut table = Table::new(&["LESSON", "TITLE", "MINUTES", "PROGRESS"]);
    for (at, (name, _)) in LESSONS.iter().enumerate() {
        let lesson = read(at);
        let minutes = lesson.minutes.map(|minutes| minutes.to_string()).unwrap_or_default();
        let progress = if finished.contains(*name) { "finished" } else { "" };
        table.row([(at + 1).to_string().as_str(), &lesson.title, &minutes, progress]);
    }
    table
}

/// The sentence below the list that suggests a short training.
pub(crate) fn route() -> String {
    let minutes: u16 = ROUTE.iter().filter_map(|number| numbered(*number)?.minutes).sum();
    format!("For a training of {minutes} minutes, take lessons {}.", ROUTE.map(|number| number.to_string()).join(", "))
}

fn read(at: usize) -> Lesson {
    file::read(LESSONS[at].1).expect("a test reads every lesson of the program")
}
