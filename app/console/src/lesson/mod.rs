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
    CommandError, OWN_EXECUTABLE, Request, RequestError, execute, files_dir, fill_new_demo, finished_lessons, list,
    read_file, run_command,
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

/// The built-in lessons in teaching order, each with its file name and its text.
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

/// The numbers of the lessons that make up a short training.
const SHORT_TRAINING: [usize; 4] = [1, 6, 2, 12];

/// The name of the operator whose certificate a demo with `--share` hands out to spectators. A lesson that empties the
/// demo keeps this operator.
pub const WATCHER: &str = "watcher";

/// A lesson that the user has opened.
#[derive(Clone, Debug)]
pub struct OpenedLesson {
    pub lesson: Lesson,
    /// The number of a built-in lesson, starting at 1. `None` for a lesson from a file.
    pub number: Option<usize>,
}

/// Returns the first built-in lesson that is not finished. If all are finished, returns the first lesson.
pub fn first_unfinished(finished: &BTreeSet<String>) -> OpenedLesson {
    let index = LESSONS.iter().position(|(name, _)| !finished.contains(*name)).unwrap_or(0);
    OpenedLesson { lesson: read_built_in(index), number: Some(index + 1) }
}

/// Returns the built-in lesson with this number, starting at 1.
pub fn by_number(number: usize) -> Option<Lesson> {
    (1..=LESSONS.len()).contains(&number).then(|| read_built_in(number - 1))
}

/// Returns the table of built-in lessons with the user's progress, as both the console and the command line show it.
pub(crate) fn table(finished: &BTreeSet<String>) -> Table {
    let mut table = Table::new(&["LESSON", "TITLE", "MINUTES", "PROGRESS"]);
    for (index, (name, _)) in LESSONS.iter().enumerate() {
        let lesson = read_built_in(index);
        let minutes = lesson.minutes.map_or_default(|minutes| minutes.to_string());
        let progress = if finished.contains(*name) { "finished" } else { "" };
        table.row([(index + 1).to_string().as_str(), &lesson.title, &minutes, progress]);
    }
    table
}

/// Returns the sentence below the table of lessons that suggests which of them to take for a short training.
pub(crate) fn training_suggestion() -> String {
    let minutes: u16 = SHORT_TRAINING.iter().filter_map(|number| by_number(*number)?.minutes).sum();
    let numbers = SHORT_TRAINING.map(|number| number.to_string()).join(", ");
    format!("For a training of {minutes} minutes, take lessons {numbers}.")
}

fn read_built_in(index: usize) -> Lesson {
    let (_, text) = LESSONS[index];
    file::read(text).expect("a test reads every lesson of the program")
}
