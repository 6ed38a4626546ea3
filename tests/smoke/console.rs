//! Creates, grants, rotates and revokes a secret in the console, with keys only, at 80x24.

use std::collections::BTreeSet;

use harness::canary::Canary;
use harness::first_page::{confirm, shows};
use harness::process::Demo;
use harness::terminal::Terminal;
use harness::until::until;

use crate::binary;

const TYPED: &str = "typed-canary-93b1f7c2";
const LEFT: &str = "\u{1b}[D";
const RIGHT: &str = "\u{1b}[C";

#[test]
fn a_secret_is_created_granted_rotated_and_revoked_by_keys() {
    if !harness::skip::tasks_or_skip("a_secret_is_created_granted_rotated_and_revoked_by_keys") {
        return;
    }
    let demo = Demo::empty(&binary());
    let mut terminal = Terminal::open(&binary(), &["--host", &demo.host()], &[], 24, 80);
    terminal.shows("3/3 managers");

    // Create a secret with a typed value.
    terminal.keys("4");
    terminal.shows("no secrets yet: press n");
    terminal.keys("n");
    terminal.shows("New secret");
    terminal.keys("pin\t");
    terminal.keys(RIGHT);
    terminal.shows("type or paste; never shown");
    terminal.keys("\t");
    terminal.keys(&format!("\u{1b}[200~{TYPED}\u{1b}[201~"));
    terminal.shows(&format!("{} bytes, hidden", TYPED.len()));
    confirm(&mut terminal, "\r");
    terminal.shows("y create it");
    terminal.press_until("y", "secret pin is encrypted and stored");
    terminal.shows("1 of 1");

    // Grant the secret to a new service, and wait for the files in memory.
    terminal.keys("5");
    terminal.shows("no services yet: press n");
    terminal.keys("n");
    terminal.shows("New service");
    terminal.keys("shop\t\t");
    terminal.shows("--name shop");
    terminal.keys("sleep 1000\t\u{7f}");
    terminal.shows("-- sleep 1000");
    terminal.keys("4\t");
    terminal.shows("[ ] pin");
    terminal.keys(" ");
    terminal.shows("[x] pin");
    terminal.press_until("y", "shop: every task is running and has its files");
    let paths = until("four tasks run", || Some(demo.files("shop", "pin")).filter(|files| files.len() == 4));
    for path in &paths {
        assert_eq!(std::fs::read(path).unwrap(), TYPED.as_bytes());
    }

    // Rotate the secret, and wait until the old value is erased.
    demo.line("service update --detach --update-monitor 0s shop").ok();
    terminal.keys("4");
    terminal.shows("4 files");
    terminal.keys("r");
    terminal.shows("Rotate pin to v2");
    // For a value that was typed, neither a random one nor the erasure is the default.
    terminal.keys(LEFT);
    terminal.shows("--generate 32");
    terminal.keys("\t\t ");
    terminal.shows("--erase-old");
    terminal.press_until("y", "; v1 is erased");
    // Without root, this test's reads may count as reads by the programs. The tasks are then replaced, and their paths
    // change.
    let paths = until("four tasks have 32 generated characters", || {
        let files = demo.files("shop", "pin");
        let is_new = |path: &std::path::PathBuf| std::fs::read(path).is_ok_and(|bytes| bytes.len() == 32);
        (files.len() == 4 && files.iter().all(is_new)).then_some(files)
    });

    // Revoke the secret: type its name, and wait until every worker has erased it.
    terminal.keys("4");
    terminal.shows("1 of 1");
    terminal.keys("x");
    terminal.shows("cannot be undone");
    terminal.confirm_with_name("pin", "pin: revoked and destroyed");
    for path in &paths {
        assert!(!path.exists(), "{} is gone", path.display());
    }
    // If the answer came late, the last enter has opened a page, which q closes.
    terminal.press_and_await_output("q");
    terminal.keys(":everything\r");
    terminal.shows("erased pin v2");
    terminal.keys(":q\r");
    assert_eq!(terminal.ended(), 0);

    // The typed value was never shown on the screen, and the terminal is restored (I3, I12).
    assert_eq!(Canary::new(TYPED.as_bytes()).found_in(&terminal.bytes()), None);
    assert!(!terminal.alternate_screen());
}

#[test]
fn the_first_steps_of_a_new_cluster_need_only_the_keys_that_the_map_shows() {
    if !harness::skip::tasks_or_skip("the_first_steps_of_a_new_cluster_need_only_the_keys_that_the_map_shows") {
        return;
    }
    let home = tempfile::Builder::new().prefix("wr-").tempdir().unwrap();
    let environment = ["HOME", "XDG_STATE_HOME", "XDG_RUNTIME_DIR"].map(|name| (name, home.path().to_str().unwrap()));
    let mut terminal = Terminal::open(&binary(), &[], &environment, 24, 80);

    shows(&terminal, &["2/2 workers", "› Create a secret n"]);
    terminal.keys("n");
    terminal.shows("New secret");
    terminal.keys("pin");
    terminal.shows("secret create pin");
    confirm(&mut terminal, "\r");
    shows(&terminal, &["no problem found", "y create it"]);
    confirm(&mut terminal, "y");

    shows(&terminal, &["› Give it to a service a"]);
    terminal.keys("a");
    shows(&terminal, &["No service yet", "CREATES", "y start it"]);
    confirm(&mut terminal, "y");

    shows(&terminal, &["› Rotate it r", "pin is in 2 files", "every task is running"]);
    terminal.keys("r");
    shows(&terminal, &["pin_v2", "/run/secrets/pin", "Erase v1", "y rotate it"]);
    confirm(&mut terminal, "y");

    shows(&terminal, &["› Revoke it x"]);
    terminal.keys("l");
    terminal.until("the service has read two values", |screen| {
        let words = screen.lines().filter_map(|line| line.split_once("fingerprint ")?.1.split(' ').next());
        words.collect::<BTreeSet<_>>().len() == 2
    });
    terminal.keys("1");
    terminal.shows("First steps");
    terminal.keys("x");
    terminal.shows("cannot be undone");
    terminal.confirm_with_name("pin", "pin: revoked and destroyed");
}
