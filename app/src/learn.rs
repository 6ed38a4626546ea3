//! Runs `wardroom learn`: opens a lesson on a demo of its own, lists the lessons, or checks a trainer's lesson.

use std::io::{self, IsTerminal};
use std::path::Path;

use wardroom_cli::standard_output;
use wardroom_commands::arguments::{Demo, Learn};
use wardroom_commands::nouns::grammar::Arguments;
use wardroom_console::lesson::{self, LESSONS, Opened};
use wardroom_report::{Exit, Report};

use crate::open_demo;

pub fn run(learn: &Learn, arguments: &Arguments) -> Result<u8, Report> {
    let output = standard_output(arguments);
    if let Some(path) = &learn.check {
        let lesson = lesson::read_file(path, lesson::file::check)?;
        output.line(&format!("{}: no mistakes, {} goals", path.display(), lesson.goals.len()))?;
        output.flush()?;
        return Ok(Exit::Ok as u8);
    }
    if learn.list || (learn.lesson.is_none() && !io::stdout().is_terminal()) {
        lesson::list(&output)?;
        return Ok(Exit::Ok as u8);
    }
    let demo = Demo {
        command: None,
        headless: false,
        dir: None,
        managers: 3,
        workers: 2,
        empty: true,
        seed: None,
        keep: false,
        sharing: learn.sharing,
    };
    open_demo(&demo, arguments, Some(chosen(learn.lesson.as_deref())?))
}

/// The lesson with that number or in that file. Without either, the first that is not finished.
fn chosen(named: Option<&str>) -> Result<Opened, Report> {
    let Some(named) = named else { return Ok(lesson::next_after(&lesson::finished())) };
    let Ok(number) = named.parse() else {
        return Ok(Opened { lesson: lesson::read_file(Path::new(named), lesson::file::read)?, number: None });
    };
    let lesson = lesson::numbered(number).ok_or_else(|| {
        Report::new(
            Exit::NotFound,
            format!("there is no lesson {number}; they are numbered from 1 to {}", LESSONS.len()),
        )
        .hint("`wardroom learn --list` lists them")
    })?;
    Ok(Opened { lesson, number: Some(number) })
}
