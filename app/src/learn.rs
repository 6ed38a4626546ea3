//! Runs `wardroom learn`: opens a lesson on a new demo cluster, lists the lessons, or checks a trainer's lesson.

use std::io::{self, IsTerminal};
use std::path::Path;

use rustix::process::geteuid;
use rustix::thread::{CapabilitySet, capabilities};
use wardroom_cli::standard_output;
use wardroom_commands::arguments::{Demo, Learn};
use wardroom_commands::nouns::grammar::Arguments;
use wardroom_console::lesson::{self, LESSONS, Opened};
use wardroom_report::{Exit, Report};

use crate::open_demo;

/// The programs that the services in the built-in lessons run.
const PROGRAMS: [&str; 3] = ["sh", "sleep", "grep"];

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
    let opened = chosen(learn.lesson.as_deref())?;
    // A trainer's lesson may use other programs.
    if opened.number.is_some() {
        check_programs()?;
    }
    check_isolation()?;
    open_demo(&demo, arguments, Some(opened))
}

/// A worker that runs as root starts each task in a mount namespace, which root in a container usually may not create.
fn check_isolation() -> Result<(), Report> {
    let is_restricted = capabilities(None).is_ok_and(|sets| !sets.effective.contains(CapabilitySet::SYS_ADMIN));
    if geteuid().is_root() && is_restricted {
        return Err(Report::failure("the lessons cannot start tasks as root without the capability CAP_SYS_ADMIN")
            .hint("run `wardroom learn` as an ordinary user"));
    }
    Ok(())
}

/// Without this check, a lesson in an image without a shell would wait forever for tasks that cannot start.
fn check_programs() -> Result<(), Report> {
    let Some(path) = std::env::var_os("PATH") else { return Ok(()) };
    let is_installed = |program: &str| std::env::split_paths(&path).any(|directory| directory.join(program).is_file());
    let missing: Vec<&str> = PROGRAMS.into_iter().filter(|program| !is_installed(program)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(Report::failure(format!("the lessons need these programs, which are not in PATH: {}", missing.join(", ")))
        .hint("install them, or use the release's container image, which includes a shell; see `wardroom help image`"))
}

/// The lesson with that number or in that file. Without either, the first unfinished lesson.
fn chosen(named: Option<&str>) -> Result<Opened, Report> {
    let Some(named) = named else { return Ok(lesson::next_after(&lesson::finished())) };
    let Ok(number) = named.parse() else {
        return Ok(Opened { lesson: lesson::read_file(Path::new(named), lesson::file::read)?, number: None });
    };
    let lesson = lesson::numbered(number).ok_or_else(|| {
        Report::new(
            Exit::NotFound,
            format!("there is no lesson {number}; the lessons are numbered from 1 to {}", LESSONS.len()),
        )
        .hint("`wardroom learn --list` lists them")
    })?;
    Ok(Opened { lesson, number: Some(number) })
}
