//! Fuzzes `.env` files with each meaning of the dollar sign, and Docker's `env_file`.
#![no_main]

use wardroom_fuzz::{assert_printable, run_limited};
use wardroom_spec::compose::dotenv::{self, DollarMode, Variable};
use wardroom_spec::compose::{Problems, env_file};

/// No name can have this letter, so a message that has it shows a part of a value.
const ONLY_IN_VALUES: char = '§';

libfuzzer_sys::fuzz_target!(|input: &[u8]| run_limited(input, run));

fn run(input: &[u8]) {
    let lookup = |name: &str| name.starts_with("SET").then(|| ONLY_IN_VALUES.to_string());
    for dollar in [DollarMode::Refuse, DollarMode::Literal, DollarMode::Expand(&lookup)] {
        let mut problems = Problems::default();
        let variables = dotenv::parse(".env", input, dollar, &mut problems);
        // `${NAME:?TEXT}` asks for its text to be shown.
        let may_show_text = matches!(dollar, DollarMode::Expand(_)) && input.contains(&b'?');
        check_messages(&problems, may_show_text);
        assert_is_read_back(&variables, dollar);
    }
    let mut problems = Problems::default();
    for (name, at) in env_file::parse(&"a.env".into(), input, &mut problems) {
        assert!(!name.is_empty() && !name.contains(['=', '\0', '\n']), "{name:?}");
        assert!(!at.value.is_some_and(|value| value.contains(['\0', '\n'])), "{name:?}");
    }
    check_messages(&problems, false);
}

fn check_messages(problems: &Problems, may_show_text: bool) {
    for message in problems.error_lines().into_iter().chain(problems.warnings()) {
        assert_printable(&message);
        assert!(may_show_text || !message.contains(ONLY_IN_VALUES), "{message}");
    }
}

/// Every value can be written between double quotes.
fn assert_is_read_back(variables: &[Variable], dollar: DollarMode<'_>) {
    if matches!(dollar, DollarMode::Refuse) {
        return;
    }
    let line = |(name, value): (&str, &str)| format!("{name}=\"{}\"\n", escaped(value));
    let text: String = with_values(variables).into_iter().map(line).collect();
    let mut problems = Problems::default();
    let read = dotenv::parse("written.env", text.as_bytes(), dollar, &mut problems);
    assert!(problems.has_no_errors(), "{:?}\n{text}", problems.error_lines());
    assert_eq!(with_values(&read), with_values(variables));
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('$', "\\$").replace('\r', "\\r")
}

fn with_values(variables: &[Variable]) -> Vec<(&str, &str)> {
    variables.iter().filter_map(|(name, at)| Some((name.as_str(), at.value.as_ref()?.as_str()))).collect()
}
