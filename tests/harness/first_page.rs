//! Presses the keys that the manual's first page names, and waits for what the page promises.

use std::time::Duration;

use crate::page;
use crate::terminal::Terminal;

/// The page turns to the console after this command.
pub const LAST_COMMAND_BEFORE: &str = "wardroom secret holders";
/// The page returns to the command line with this command.
pub const FIRST_COMMAND_AFTER: &str = "wardroom service rm";
/// The console refuses a confirmation until the plan has been on the screen for 300 ms.
const READING_TIME: Duration = Duration::from_millis(400);

/// Follows the sections that rotate and revoke the secret. The console must be on its map.
pub fn follow_in_console(console: &mut Terminal) {
    rotate(console);
    revoke(console);
    restart_readers(console);
}

fn rotate(console: &mut Terminal) {
    shows(console, &["session_key is in 2 files", "│ v2 v1"]);

    page_says("Press `r` on the map");
    console.keys("r");
    shows(console, &["Rotate session_key to v3", "● random", "session_key_v2 ╌", "Erase v2", "y rotate it"]);

    page_says("Press `y` to confirm");
    confirm(console, "y");
    shows(console, &["session_key is in 2 files", "│ v3 v1"]);
    both_tasks_have_read(console);

    page_says("Press `4` for the Secrets screen");
    console.keys("4");
    shows(console, &["v3 ● in use", "v2 · erased", "v1 ○ kept"]);
}

fn revoke(console: &mut Terminal) {
    let command = "wardroom secret revoke session_key";
    page_says("Press `x` on the Secrets screen");
    page_says(&format!("`{command}` does the same"));
    console.keys("x");
    shows(console, &["all of session_key", "What will remain", command]);

    page_says("Type `session_key`, and press `enter`");
    console.type_name("session_key");
    confirm(console, "\r");
    shows(console, &["● Erased on the managers", "● Erased on the workers"]);
}

fn restart_readers(console: &mut Terminal) {
    let command = "wardroom service update --force web";
    page_says("\"Restart its readers\"");
    page_says(command);
    shows(console, &["▲ Restart its readers", command]);

    page_says("Press `f` and then `y`");
    console.keys("f");
    shows(console, &["2 tasks replaced", "y restart it"]);
    confirm(console, "y");
    shows(console, &["● Readers restarted or reloaded"]);
}

/// Waits until the map shows that both tasks have read their file.
pub fn both_tasks_have_read(console: &Terminal) {
    console.until("both tasks have read the key", |screen| screen.matches("has read it").count() == 2);
}

/// Presses the key only once, because a second press would act on the screen that follows the plan.
pub fn confirm(console: &mut Terminal, key: &str) {
    console.is_quiet_for(READING_TIME);
    console.keys(key);
}

/// Waits until the screen has all the texts, whatever the width of its columns.
pub fn shows(console: &Terminal, texts: &[&str]) {
    console.until(&format!("the screen shows {texts:?}"), |screen| {
        let screen = single_spaced(screen);
        texts.iter().all(|text| screen.contains(text))
    });
}

/// Asserts that the page has these words between the two commands that enclose its steps in the console.
#[track_caller]
fn page_says(words: &str) {
    let text = single_spaced(&page::markdown("start"));
    let (_, after) = text.split_once(LAST_COMMAND_BEFORE).unwrap();
    let (steps, _) = after.split_once(FIRST_COMMAND_AFTER).unwrap();
    assert!(steps.contains(words), "the first page no longer says {words:?}");
}

fn single_spaced(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
