//! Checks that the terminal is restored however the console ends (I12), and that the console draws at every size.

use harness::process::Demo;
use harness::terminal::Terminal;
use rustix::process::{Pid, Signal, kill_process};

use crate::binary;

fn console(demo: &Demo, rows: u16, columns: u16) -> Terminal {
    let terminal = Terminal::open(&binary(), &["--host", &demo.host()], &[], rows, columns);
    terminal.shows("3/3 managers");
    terminal
}

fn restored(terminal: &Terminal, how: &str) {
    assert!(!terminal.alternate_screen(), "{how} left the alternate screen on");
    assert!(!terminal.cursor_hidden(), "{how} left the cursor hidden");
}

#[test]
fn the_terminal_is_restored_however_the_console_ends() {
    let demo = Demo::reused(&binary());
    let mut quit = console(&demo, 24, 80);
    assert!(quit.alternate_screen());
    quit.keys(":q\r");
    assert_eq!(quit.ended(), 0);
    restored(&quit, ":q");
    let mut twice = console(&demo, 24, 80);
    twice.keys("\u{3}\u{3}");
    twice.ended();
    restored(&twice, "ctrl-c twice");
    for (signal, number) in [(Signal::TERM, 15), (Signal::HUP, 1), (Signal::INT, 2), (Signal::QUIT, 3)] {
        let mut terminal = console(&demo, 24, 80);
        terminal.signal(signal);
        assert_eq!(terminal.ended(), 128 + number, "{signal:?}");
        restored(&terminal, &format!("{signal:?}"));
    }
}

#[test]
fn the_console_notices_that_its_manager_hangs() {
    let demo = Demo::empty(&binary());
    let terminal = console(&demo, 24, 80);
    let signal = |signal| kill_process(Pid::from_raw(demo.pid().cast_signed()).unwrap(), signal).unwrap();
    signal(Signal::STOP);
    terminal.shows("data as of");
    signal(Signal::CONT);
    terminal.until("the data is live again", |screen| !screen.contains("data as of"));
}

#[test]
fn every_screen_draws_at_every_size() {
    let demo = Demo::reused(&binary());
    let mut terminal = console(&demo, 24, 80);
    for (rows, columns) in [(40, 120), (60, 200), (5, 10), (1, 1), (12, 50), (24, 80)] {
        terminal.resize(rows, columns);
        // More keys at once would be a paste. A redraw separates them.
        terminal.keys("1234\u{c}5678\u{c}");
    }
    // Tiny terminals ignore keys, and the last resize can arrive late. Only a terminal of full width shows this line.
    terminal.press_until("1", "7 Audit 8 Tasks");
    terminal.keys(":q\r");
    assert_eq!(terminal.ended(), 0);
}

/// Keys go to the editor while it runs, and to the console afterwards.
#[test]
fn an_editor_has_the_terminal_until_it_ends() {
    const EDITOR: &str = r#"sh -c 'printf "how many? "; read count; sed -i "s/replicas: 1/replicas: $count/" "$0"'"#;
    let demo = Demo::reused(&binary());
    let arguments = ["--host", &demo.host()];
    let mut terminal = Terminal::open(&binary(), &arguments, &[("VISUAL", EDITOR)], 24, 80);
    terminal.shows("3/3 managers");
    terminal.keys("5");
    terminal.shows("no services yet");
    terminal.keys(":service create --name web --update-monitor 0s -- sleep 1000\r");
    terminal.shows("New service web");
    terminal.press_until("y", "web: every task is running");
    terminal.keys("e");
    terminal.shows("how many?");
    assert!(!terminal.alternate_screen());
    terminal.keys("3\r");
    terminal.shows("Change web");
    assert!(terminal.alternate_screen());
    terminal.press_until("y", "web.3");
    terminal.keys(":q\r");
    assert_eq!(terminal.ended(), 0);
    restored(&terminal, "after an editor");
}

/// The console leads its session here, as after `ssh -t`, so no shell could continue it.
#[test]
fn ctrl_z_without_a_shell_does_not_freeze_the_console() {
    let demo = Demo::reused(&binary());
    let mut terminal = console(&demo, 24, 80);
    terminal.keys("\u{1a}");
    terminal.press_until("4", "no secrets yet: press n");
}

#[test]
fn a_change_to_marked_secrets_is_finished_after_a_hangup() {
    const SECRETS: usize = 60;
    let demo = Demo::empty(&binary());
    for number in 0..SECRETS {
        demo.line(&format!("secret create s{number} --generate 8")).ok();
    }
    let mut terminal = console(&demo, 24, 80);
    terminal.keys("4");
    terminal.shows(&format!("1 of {SECRETS}"));
    terminal.keys("*r");
    terminal.shows("What will happen");
    terminal.until("the plan is complete", |screen| !screen.contains("preparing the plan"));
    let rotated = || demo.line("secret ls --format {{.Version}}").ok().matches("v2").count();
    harness::until::until("the first secret is rotated", || {
        terminal.keys("y");
        (rotated() > 0).then_some(())
    });
    terminal.signal(Signal::HUP);
    assert_eq!((terminal.ended(), rotated()), (129, SECRETS));
}

/// The text is longer than the terminal library reads at once, and has the keys that run a change.
#[test]
fn a_paste_that_the_terminal_does_not_mark_arrives_whole() {
    let demo = Demo::reused(&binary());
    demo.feed(&["secret", "create", "key", "-"], b"old").ok();
    let mut terminal = console(&demo, 24, 80);
    terminal.keys(":secret rotate key\r");
    terminal.shows("keep it for a rollback");
    terminal.keys(&"yMIIEvQc\r".repeat(1_000));
    terminal.shows("(8.7 KiB in 1,000 lines, hidden)");
    assert_eq!(demo.line("secret ls --format {{.Version}}").ok().trim(), "v1");
}
