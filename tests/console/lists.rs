//! Opens the lists of the demo with its samples, and runs commands that have no page of their own.

use harness::process::Demo;
use harness::terminal::Terminal;

use crate::binary;

fn command(terminal: &mut Terminal, line: &str) {
    terminal.press_and_await_output(":");
    for key in line.split_inclusive(|_| true) {
        terminal.press_and_await_output(key);
    }
    terminal.shows(&format!(":{line}"));
    terminal.keys("\r");
}

#[test]
fn the_samples_fill_every_list_and_commands_run() {
    let dir = tempfile::tempdir().unwrap();
    let demo = Demo::at(&binary(), dir.path(), &[]);
    let mut terminal = Terminal::open(&binary(), &["--host", &demo.host()], &[], 24, 80);
    terminal.shows("3/3 managers");
    for (list, text) in [
        ("configs", "database db.internal:5432"),
        ("environments", "DEBUG_USER"),
        ("sources", "a CA for services"),
        ("due", "operator ben"),
        ("stacks", "Stack shop"),
        ("people", "the secrets that each can read"),
        ("refused", "was not allowed to remove secrets"),
        ("join", "wardroom swarm join"),
    ] {
        command(&mut terminal, list);
        terminal.shows(text);
    }

    let key_file = dir.path().join("zoe.bundle");
    command(&mut terminal, "people");
    command(&mut terminal, &format!("operator add zoe --role viewer --out {}", key_file.display()));
    terminal.shows("y add it");
    terminal.press_until("y", "added zoe as viewer");
    terminal.shows("zoe, viewer");
    assert!(key_file.exists());

    command(&mut terminal, "stack rm shop");
    terminal.shows("nothing has changed yet");
    assert!(demo.line("stack ls").ok().contains("shop"), "a change waits for its confirmation");
    terminal.keys("\u{1b}");
    terminal.until("the page is closed", |screen| !screen.contains("nothing has changed yet"));
    command(&mut terminal, "audit verify");
    terminal.shows("chain: unbroken");
}
