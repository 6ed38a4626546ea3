//! Does every lesson with the keys that a learner presses, one after the other on the cluster of `wardroom learn`.
//! If Docker is available, the lessons run in the container image.

use std::ops::RangeInclusive;
use std::process::Command;
use std::time::Duration;

use harness::process::CommandOutput;
use harness::terminal::Terminal;
use harness::until::until;
use wardroom_console::lesson::file::Lesson;
use wardroom_console::lesson::{LESSONS, by_number};

use crate::binary;
use crate::packages::image::Image;

const ROWS: u16 = 40;
const COLUMNS: u16 = 120;
const NEXT_LESSON: &str = "\u{1b}OR"; // F3
const SHOW_ME: &str = "\u{1b}OQ"; // F2
/// The lesson in which the coach presses the keys.
const SHOWN: usize = 1;
/// A plan must be on the screen for longer than this before `y` runs it.
const READ: Duration = Duration::from_millis(350);
/// Keys that are further apart than this do not arrive together.
const BETWEEN_KEYS: Duration = Duration::from_millis(15);
/// What a page says whenever a key came too early. The next word may be on another line.
const EARLY: &str = "press the key";
/// How the key bar ends while a page waits for its confirmation.
const UNCONFIRMED: &str = "nothing has changed yet";
/// How the key bar ends while the command of a page is running. The page ignores keys meanwhile.
const RUNNING: &str = " sent";

/// What a terminal sends for a step of a lesson.
fn typed(step: &str) -> &str {
    match step {
        "enter" => "\r",
        "tab" => "\t",
        "space" => " ",
        "esc" => "\u{1b}",
        "left" => "\u{1b}[D",
        "right" => "\u{1b}[C",
        text => text,
    }
}

/// Sends the keys of a step one by one, and waits for the console's answer to each. Otherwise they would queue up on a
/// busy machine, and count as a paste.
fn type_slowly(terminal: &mut Terminal, step: &str) {
    let keys: Vec<&str> =
        if typed(step) == step { step.split_inclusive(|_| true).collect() } else { vec![typed(step)] };
    for key in keys {
        terminal.press_and_await_output(key);
        terminal.is_quiet_for(BETWEEN_KEYS);
    }
}

/// Whether the console is ready for the key after `step`. On a busy machine it may be quiet although it has not read
/// that step yet, or still runs its command.
fn has_handled(step: &str, before: &str, screen: &str) -> bool {
    let is_running = screen.trim_end().ends_with(RUNNING);
    let is_unconfirmed = step == "y" && screen.trim_end().ends_with(UNCONFIRMED);
    screen != before && !is_running && !is_unconfirmed
}

/// Presses the keys of one goal. Returns the unlock key, if the console has shown it.
fn press(terminal: &mut Terminal, steps: &[String]) -> Option<String> {
    let mut key = None;
    for step in steps {
        let runs = matches!(step.as_str(), "y" | "enter");
        terminal.is_quiet_for(if runs { READ } else { BETWEEN_KEYS });
        let before = terminal.contents();
        type_slowly(terminal, step);
        if runs {
            until("the page accepts the key", || {
                terminal.is_quiet_for(READ);
                let screen = terminal.until(&format!("the console handles {step:?} of {steps:?}"), |screen| {
                    screen.contains(EARLY) || has_handled(step, &before, screen)
                });
                let is_early = screen.contains(EARLY);
                if is_early {
                    terminal.press_and_await_output(typed(step));
                }
                (!is_early).then_some(())
            });
        }
        let screen = terminal.contents();
        let visible_key = screen.split_whitespace().find(|word| word.starts_with("SWMKEY-1-"));
        key = visible_key.map(str::to_owned).or(key);
    }
    key
}

/// Waits for a screen. If the page has refused the last key because it came too early, presses it again.
fn wait(terminal: &mut Terminal, what: &str, last: Option<&String>, wanted: impl Fn(&str) -> bool) {
    let is_early = |screen: &str| last.is_some() && screen.contains(EARLY);
    until(what, || {
        let screen = terminal.until(what, |screen| wanted(screen) || is_early(screen));
        if wanted(&screen) {
            return Some(());
        }
        terminal.is_quiet_for(READ);
        terminal.keys(typed(last?));
        None
    });
}

fn learn(terminal: &mut Terminal, number: usize, lesson: &Lesson) {
    let mut unlock_key = None;
    let mut last = None;
    for (at, goal) in lesson.goals.iter().enumerate() {
        // Hints are offered as soon as the lesson is prepared. A goal that only waits may be over already.
        let goal_label = format!("goal {} of {}", at + 1, lesson.goals.len());
        wait(terminal, &format!("lesson {number}: {}", goal.task), last, |screen| {
            let is_here = screen.contains(&lesson.title) && screen.contains("F1 hint") && screen.contains(&goal_label);
            is_here || goal.keys.is_empty()
        });
        if number == SHOWN {
            terminal.keys(SHOW_ME);
        } else if goal.task.starts_with("lock the cluster") {
            press(terminal, &[":", "swarm lock", "enter", "demo", "enter"].map(str::to_owned));
            // Keys that come before the field for the unlock key are lost.
            terminal.shows("enter unlock");
            press(terminal, &[unlock_key.take().expect("the console has shown the key"), "enter".to_owned()]);
        } else if !goal.keys.is_empty() {
            unlock_key = press(terminal, &goal.show).or(unlock_key);
            last = goal.show.last().or(last);
        }
    }
    wait(terminal, &format!("lesson {number} is finished"), last, |screen| {
        // The word must follow the title, because audit records have it too.
        let mut after_title = screen.lines().filter_map(|line| line.split_once(&lesson.title));
        after_title.any(|(_, progress)| progress.contains("finished"))
    });
}

/// Takes these lessons one after the other, in a terminal that has opened the first of them.
fn learn_all(mut terminal: Terminal, numbers: RangeInclusive<usize>) {
    let last = *numbers.end();
    for number in numbers {
        learn(&mut terminal, number, &by_number(number).unwrap());
        if number < last {
            terminal.keys(NEXT_LESSON);
        }
    }
    assert!(!terminal.contents().is_ascii(), "the console uses Unicode");
    terminal.keys("\u{3}\u{3}");
    assert_eq!(terminal.ended(), 0);
}

/// The lessons take a long time, so two terminals share them. `open` starts the lesson with a number.
fn learn_in_two_terminals(open: impl Fn(usize) -> Terminal + Sync) {
    let half = LESSONS.len() / 2;
    std::thread::scope(|scope| {
        scope.spawn(|| learn_all(open(1), 1..=half));
        learn_all(open(half + 1), half + 1..=LESSONS.len());
    });
}

/// A container has fewer programs and privileges than this machine, so it is the stricter test.
#[test]
fn every_lesson_can_be_done_with_its_keys() {
    let list = if let Some(image) = Image::load_or_skip("the lessons in the container image") {
        learn_in_two_terminals(|number| image.open_lesson(number, ROWS, COLUMNS));
        image.list_lessons()
    } else {
        let state = tempfile::tempdir().unwrap();
        let environment = [("XDG_STATE_HOME", state.path().to_str().unwrap())];
        learn_in_two_terminals(|number| {
            Terminal::open(&binary(), &["learn", &number.to_string()], &environment, ROWS, COLUMNS)
        });
        CommandOutput::from(Command::new(binary()).args(["learn", "--list"]).envs(environment).output().unwrap()).ok()
    };
    assert_eq!(list.matches("finished").count(), LESSONS.len(), "progress is kept:\n{list}");
}
