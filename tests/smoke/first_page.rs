//! Types the commands of the manual's first page into a terminal and its keys into a console, and compares both
//! screens with the page.

use std::fs;
use std::path::Path;

use harness::first_page;
use harness::page::{self, Block, Exchange, FIRST_PAGES, Page};
use harness::process::Demo;
use harness::reader::Reader;
use harness::terminal::Terminal;
use harness::until::until;

use crate::binary;

/// The lengths of a whole ID, and of the short one in the name of a task.
const ID_LENGTHS: [usize; 2] = [25, 12];

fn open(name: &str) -> Page {
    page::all().into_iter().find(|page| page.name == name).unwrap()
}

/// Removes what differs between two runs: IDs, ages, column widths, and which task is on which worker.
fn comparable<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut lines: Vec<String> = lines.map(comparable_line).filter(|line| !line.is_empty()).collect();
    lines.sort();
    lines
}

fn comparable_line(line: &str) -> String {
    let mut cells = Vec::new();
    for cell in line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()) {
        if cell.ends_with(" ago") {
            cells.push("AGE".to_owned());
        } else {
            cells.push(cell.split_inclusive([' ', '.', '@']).map(without_id).collect());
        }
    }
    cells.join("  ").replace("worker-2", "worker-1")
}

fn without_id(word: &str) -> String {
    let bare = word.trim_end_matches([' ', '.', '@']);
    let is_id = ID_LENGTHS.contains(&bare.len()) && bare.bytes().all(|byte| byte.is_ascii_alphanumeric());
    if is_id { word.replace(bare, "ID") } else { word.to_owned() }
}

/// What a terminal shows after the command has succeeded.
fn screen_after(command: &str, reader: &Reader, host: &str) -> Vec<String> {
    let script = format!("cd {}; {command}", reader.dir.display());
    let environment = [("PATH", &*reader.path()), ("WARDROOM_HOST", host)];
    let mut terminal = Terminal::open(Path::new("/bin/sh"), &["-c", &script], &environment, 24, 200);
    assert_eq!(terminal.ended(), 0, "{command}\n{}", terminal.contents());
    comparable(terminal.contents().lines())
}

/// Does what the page asks of the reader in the console after this command.
fn look_at_console_after(command: &str, console: &mut Terminal) {
    if command.starts_with("wardroom secret create") {
        first_page::shows(console, &["session_key is not on any worker", "│ v1"]);
    } else if command.starts_with("wardroom service create") {
        first_page::both_tasks_have_read(console);
    } else if command.starts_with(first_page::LAST_COMMAND_BEFORE) {
        first_page::follow_in_console(console);
    }
}

#[test]
fn every_command_and_key_of_the_first_page_does_what_the_page_shows() {
    if !harness::skip::tasks_or_skip("every_command_and_key_of_the_first_page_does_what_the_page_shows") {
        return;
    }
    let scratch = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let demo = Demo::at(&binary(), &scratch.path().join("d"), &["--empty", "--managers", "1", "--workers", "2"]);
    let reader = Reader::new(&binary(), scratch.path(), Vec::new());
    let page = open("start");
    for block in &page.blocks {
        if let Block::File { name, text } = block {
            fs::write(scratch.path().join(name), text).unwrap();
        }
    }
    assert!(page.transcript.len() > 5, "the page shows its commands with their output");
    let mut console = Terminal::open(&binary(), &[], &[("WARDROOM_HOST", demo.host().as_str())], 24, 80);
    console.shows("2/2 workers");
    for Exchange { command, output } in &page.transcript {
        let expected = comparable(output.iter().map(String::as_str));
        let current_screen = || screen_after(command, &reader, &demo.host());
        if command.starts_with("wardroom service logs") {
            // This test types faster than a reader, so the script may not have printed its next line yet.
            until(&format!("`{command}` prints {expected:?}"), || (current_screen() == expected).then_some(()));
        } else {
            assert_eq!(current_screen(), expected, "{command}");
        }
        look_at_console_after(command, &mut console);
    }

    let records = demo.line("audit ls").ok();
    assert!(records.contains("secret.revoke"), "the steps in the console were not followed:\n{records}");
    assert!(page::markdown("start").contains("Type `:q` and press `enter`"));
    console.keys(":q\r");
    assert_eq!(console.ended(), 0);
}

#[test]
fn the_example_of_the_readme_is_from_the_first_page() {
    let [readme, start] = FIRST_PAGES.map(open);
    assert!(readme.transcript.iter().any(|exchange| exchange.command.contains("secret rotate")));
    let mut remaining = start.transcript.iter();
    for exchange in &readme.transcript {
        assert!(remaining.any(|original| original == exchange), "{exchange:#?}");
    }
}
