//! Tests the format of lessons, the program's own lessons, and a lesson beside the screens.

mod format_1;
mod training;

use std::collections::BTreeSet;

use super::file::{CommandLine, Format, Outcome, read};
use super::prepare::Request;
use super::{LESSONS, OpenedLesson, by_number, facts};
use crate::effect::Effect;
use crate::model::ListId;
use crate::model::lesson_state::LessonStage;
use crate::msg::Msg;
use crate::tests::play::{Play, sized};
use crate::theme::Tone;

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../assets");

const SMALL: &str = r#"title = "Small"
story = "One secret."
start = ["wardroom secret create pin pin.txt", "! wardroom secret rm pin"]
files = { "pin.txt" = "4711" }
[[goal]]
task = "look at the nodes"
until = "console screen = nodes"
show = ["6"]
hint = "Press 6."
notice = "There are {cluster workers} workers."
[[goal]]
task = "go back"
until = "console screen = cluster"
"#;

#[test]
fn every_file_in_the_folder_is_a_lesson_with_help_for_each_goal() {
    let files = std::fs::read_dir(format!("{FOLDER}/lessons")).unwrap();
    let files: BTreeSet<String> = files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
    let known: BTreeSet<String> = LESSONS.iter().map(|(name, _)| format!("{name}.toml")).collect();
    assert_eq!(files, known);
    for (name, text) in LESSONS {
        let lesson = read(text).unwrap_or_else(|mistakes| panic!("{name}: {mistakes:#?}"));
        assert_eq!(lesson.format, Format::Second, "{name}");
        for goal in &lesson.goals {
            // A goal without keys is reached by waiting.
            assert!(goal.keys.is_empty() || !goal.hint.0.is_empty(), "{name}: {}", goal.task);
        }
    }
    assert!(by_number(0).is_none() && by_number(LESSONS.len() + 1).is_none());
}

#[test]
fn a_lesson_is_read_in_the_forms_in_which_editors_save_it() {
    for text in [SMALL.to_owned(), SMALL.replace('\n', "\r\n")] {
        let lesson = read(&text).unwrap();
        let create = ["secret", "create", "pin", "pin.txt"].map(str::to_owned).to_vec();
        assert_eq!(lesson.start[0], CommandLine { args: create, outcome: Outcome::Success });
        assert_eq!(lesson.start[1].outcome, Outcome::Refusal);
        assert_eq!((lesson.goals.len(), lesson.files[0].0.as_str()), (2, "pin.txt"));
    }
}

#[test]
fn mistakes_are_reported_with_line_column_and_what_is_expected() {
    for (right, wrong, expected) in [
        (
            "title = \"Small\"",
            "titel = \"Small\"",
            "line 1, column 1: expected format, title, minutes, story, question, answer, files, start or goal, found \
             'titel'; did you mean title?",
        ),
        (
            "\"One secret.\"",
            "\"One {secret pin seize}.\"",
            "line 2, column 26: expected state, version, size, values, files, erasing or rotation, found 'seize'; \
             did you mean size?",
        ),
        ("\"One secret.\"", "\"One {secret.\"", "line 2, column 14: this brace is not closed: expected }"),
        (
            "\"wardroom secret create",
            "\"secret create",
            "line 3, column 10: expected a wardroom command: \"wardroom secret create pin pin.txt\"",
        ),
        ("rm pin\"", "remov pin\"", "line 3, column 48: unrecognized subcommand 'remov'"),
        ("[[goal]]\ntask = \"go", "[goal]\ntask = \"go", "line 11, "),
        ("screen = nodes", "screen is nodes", "line 7, column 25: expected =, !=, >, <, >= or <=, found 'is'"),
        (
            "screen = nodes",
            "screen > nodes",
            "line 7, column 25: this fact is a string, so > cannot compare it: use = or !=",
        ),
        (
            "console screen = nodes",
            "secret pin size = big",
            "line 7, column 28: expected a number, or the word start, found 'big'",
        ),
        (
            "console screen = nodes",
            "secret pin size = 4 and",
            "line 7, column 33: expected secret, service, node, operator, audit, cluster or console, found the end \
             of the text",
        ),
        ("show = [\"6\"]", "show = \"6\"", "line 8, column 8: expected a list of strings: show = [\"...\", \"...\"]"),
        ("title =", "minutes = -1\ntitle =", "line 1, column 11: expected a whole number: minutes = 5"),
        ("title =", "format = 3\ntitle =", "line 1, column 10: expected format = 1 or format = 2"),
        ("task = \"go back\"\n", "", "line 11, column 1: task is missing: task = \"...\""),
        ("hint = \"Press 6.\"", "hint = Press 6.", "line 9, column 8: "),
    ] {
        assert!(SMALL.contains(right), "{right}");
        let mistakes = read(&SMALL.replacen(right, wrong, 1)).unwrap_err();
        let message = mistakes[0].to_string();
        assert!(message.starts_with(expected), "{wrong}: {message}");
    }
}

#[test]
fn the_manual_lists_every_fact() {
    let page = std::fs::read_to_string(format!("{FOLDER}/manual/lesson-format.md")).unwrap();
    for subject in facts::SUBJECTS {
        let row = page.lines().find(|line| line.starts_with(&format!("| `{}", subject.kind)));
        let row = row.unwrap_or_else(|| panic!("the page has no row for {}", subject.kind));
        for (name, _) in subject.facts {
            assert!(row.contains(&format!("`{name}`")), "the row for {} does not explain {name}", subject.kind);
        }
    }
}

/// The last request of the coach.
fn request(play: &Play) -> (u64, &Request) {
    let orders = play.effects.iter().rev().filter_map(|effect| match effect {
        Effect::Lesson(request_id, request) => Some((*request_id, request)),
        _ => None,
    });
    orders.into_iter().next().unwrap()
}

fn lesson_beside(size: (u16, u16)) -> Play {
    let mut play = sized(size, "");
    play.model.is_demo = true;
    play.keys(":learn 2<enter>");
    play.model.lesson_state.as_mut().unwrap().lesson = read(SMALL).unwrap();
    play
}

fn press(play: &mut Play, number: u8) {
    let key = crate::input::key::key(crate::input::key::Code::F(number));
    play.now_ms += 400;
    play.send(Msg::Key(key));
}

#[test]
fn a_lesson_asks_before_it_empties_a_demo_and_follows_the_screens() {
    for size in [(120, 40), (80, 24)] {
        let mut play = lesson_beside(size);
        play.shows("removes all secrets");
        press(&mut play, 4);
        let (request_id, request) = request(&play);
        let Request::Prepare { lines, .. } = request else { panic!("{request:?}") };
        let commands: Vec<String> = lines.iter().map(|line| line.args.join(" ")).collect();
        assert!(commands.iter().any(|line| line.starts_with("secret rm ")), "{commands:?}");
        assert_eq!(commands.last().unwrap(), "secret rm pin");
        // Another lesson has to wait until this one is prepared.
        press(&mut play, 3);
        assert_eq!(play.model.lesson_state.as_ref().unwrap().number, Some(2));
        play.send(Msg::Lesson(request_id, Ok(play.model.cluster.index)));
        play.shows("look at the nodes");
        play.hides("Press 6.");
        press(&mut play, 1);
        play.shows("Press 6.");
        // The coach presses the key of the first goal.
        press(&mut play, 2);
        let at = play.model.next_lesson_key_ms().unwrap();
        play.now_ms = at;
        play.send(Msg::Tick);
        play.shows("There are 2 workers.");
        assert_eq!(play.model.next_lesson_key_ms(), None);
        play.keys("1");
        assert_eq!(play.model.lesson_state.as_ref().unwrap().goals_reached, 2);
        press(&mut play, 5);
        play.hides("There are 2 workers.");
        assert_eq!(play.model.size, size.into());
    }
}

/// A console with this lesson, which is prepared.
fn learning(size: (u16, u16), text: &str) -> Play {
    let mut play = sized(size, "");
    play.model.is_demo = true;
    play.model.options.lesson = Some(OpenedLesson { lesson: read(text).unwrap(), number: None });
    crate::update::lesson::open(&mut play.model, BTreeSet::new());
    play.model.lesson_state.as_mut().unwrap().stage = LessonStage::Running;
    play
}

#[test]
fn a_lesson_starts_with_all_rows_and_columns() {
    // F3 opens the next lesson, and F4 starts this one again.
    for function_key in [3, 4] {
        let mut play = learning((120, 40), SMALL);
        play.model.hidden_columns.insert(ListId::Secrets, vec!["VERSION".to_owned()]);
        play.keys("4").hides("VERSION");
        play.keys("/no_such_name<enter>!").shows("only problems");
        press(&mut play, function_key);
        play.keys("4").hides("only problems");
        play.shows("db_password");
        play.shows("VERSION");
    }
}

#[test]
fn keys_in_a_text_are_drawn_as_keys() {
    let mut play = learning((120, 40), &SMALL.replace("Press 6.", "Press <6>, not <this> or 1 < 2."));
    press(&mut play, 1);
    play.shows("Press 6, not <this> or 1 < 2.");
    let buffer = play.buffer();
    let six = buffer.content().windows(2).find(|cells| cells[0].symbol() == "6" && cells[1].symbol() == ",").unwrap();
    assert_eq!(Some(six[0].fg), play.theme.style(Tone::Key).fg);
}

#[test]
fn the_rows_to_look_at_are_marked_until_the_goal_is_reached() {
    for size in [(120, 40), (80, 24)] {
        let mut play = learning(size, &SMALL.replace("show =", "look = \"smtp_key\"\nshow ="));
        let is_marked = |play: &mut Play| {
            let screen = play.keys("4").screen();
            screen.lines().any(|line| line.starts_with('>') && line.contains("smtp_key"))
        };
        assert!(is_marked(&mut play));
        assert!(!is_marked(play.keys("6")));
    }
}

#[test]
fn a_lesson_needs_a_demo() {
    let mut play = sized((80, 24), ":learn<enter>");
    play.shows("`wardroom learn` in a shell");
    assert!(play.model.lesson_state.is_none());
}
