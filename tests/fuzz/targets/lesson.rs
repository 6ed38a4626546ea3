//! Fuzzes lesson files, with their conditions, facts and commands.
#![no_main]

use wardroom_console::lesson::file;
use wardroom_fuzz::run_limited;

libfuzzer_sys::fuzz_target!(|input: &str| run_limited(input, run));

fn run(text: &str) {
    match file::read(text) {
        Ok(lesson) => {
            assert!(!lesson.title.is_empty() && !lesson.goals.is_empty());
            for step in lesson.goals.iter().flat_map(|goal| &goal.show) {
                assert!(!file::step_to_keys(step).is_empty(), "{step:?}");
            }
            for (name, _) in &lesson.files {
                assert!(!name.contains('/') && name != "..", "{name:?} leaves the lesson's folder");
            }
        }
        Err(mistakes) => {
            assert!(!mistakes.is_empty());
            let lines: Vec<&str> = text.split('\n').collect();
            for mistake in mistakes {
                let width = lines[mistake.line - 1].chars().count();
                assert!((1..=width + 1).contains(&mistake.column), "{mistake}");
            }
        }
    }
}
