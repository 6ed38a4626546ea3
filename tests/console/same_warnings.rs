//! Makes the same change on the command line and in the console, and checks that both give the same warnings.

use harness::process::Demo;
use harness::terminal::Terminal;
use harness::until::until;

use crate::binary;

fn console(demo: &Demo) -> Terminal {
    let terminal = Terminal::open(&binary(), &["--host", &demo.host()], &[], 40, 200);
    terminal.shows("3 of 3 managers");
    terminal
}

/// Waits until the screen has the text, however its lines are broken.
#[track_caller]
fn says(terminal: &Terminal, text: &str) -> String {
    terminal.until(text, |screen| screen.split_whitespace().collect::<Vec<_>>().join(" ").contains(text))
}

fn after<'a>(prefix: &str, output: &'a str) -> Vec<&'a str> {
    output.lines().filter_map(|line| line.strip_prefix(prefix)).collect()
}

/// Creates the secrets `one` and `two`, a program that reads both and keeps running, and a backup that contains them.
fn with_reader_and_backup(dir: &std::path::Path) -> Demo {
    let demo = Demo::empty(&binary());
    for name in ["one", "two"] {
        demo.line(&format!("secret create {name} --generate 16")).ok();
    }
    let program = r#"read -r a <"$WARDROOM_SECRETS_DIR/one"; read -r b <"$WARDROOM_SECRETS_DIR/two"; exec sleep 1000"#;
    let create = "service create --name web --update-monitor 0s --secret source=one,on-change=swap \
                  --secret source=two,on-change=swap -- sh -c";
    demo.run(&create.split_whitespace().chain([program]).collect::<Vec<_>>()).ok();
    until("the worker has reported the reads", || {
        demo.line("secret revoke two --plan").ok().contains("1 running program has read it").then_some(())
    });
    let file = dir.join("all.age");
    demo.feed(&["backup", "create", "--passphrase-file", "-", file.to_str().unwrap()], b"a long passphrase for tests")
        .ok();
    demo
}

#[test]
fn a_revocation_has_the_same_warnings_in_its_plan_and_in_its_result() {
    let dir = tempfile::tempdir().unwrap();
    let demo = with_reader_and_backup(dir.path());
    let planned = demo.line("secret revoke one --plan").ok();
    let revoked = demo.line("secret revoke one --yes");
    let (foreseen, warnings) = (after("warning: ", &planned), after("warning: ", &revoked.err));
    assert_eq!((revoked.code, foreseen.len(), warnings.len()), (0, 3, 2), "{planned}{}", revoked.err);

    let mut terminal = console(&demo);
    terminal.keys(":secret revoke two\r");
    for warning in foreseen {
        says(&terminal, &format!("▲ {}", warning.replacen(": ", " ", 1)));
    }
    terminal.confirm_with_name("two", "two is revoked");
    says(&terminal, &format!("▲ {}", revoked.out.trim().replacen("one", "two", 1)));
    // The page has a step for each warning.
    let (_, readers) = warnings[0].split_once(": ").unwrap();
    says(&terminal, &format!("▲ Restart its readers still used by {readers}"));
    let (_, backup) = warnings[1].split_once(": ").unwrap();
    let (time, _) = backup.split_once(" (").unwrap();
    says(&terminal, &format!("▲ Delete 1 backup from {time}"));
}

#[test]
fn an_erasure_that_a_pin_holds_up_ends_with_the_same_words() {
    let dir = tempfile::tempdir().unwrap();
    let demo = with_reader_and_backup(dir.path());
    demo.line("service create --name old --executor files --secret source=one@1 --secret source=two@1").ok();
    let rotated = demo.line("secret rotate one --erase-old --generate 16 --yes");
    let (errors, warnings) = (after("Error: ", &rotated.err), after("warning: ", &rotated.err));
    assert_eq!((rotated.code, errors.len(), warnings.len()), (124, 1, 2), "{}", rotated.err);

    let mut terminal = console(&demo);
    terminal.keys(":secret rotate two --erase-old --generate 16\r");
    says(&terminal, "old keeps v1, which it pins");
    terminal.press_until("y", "two: version 2 is current");
    says(&terminal, &format!("▲ {}", errors[0].replace("one", "two")));
    for warning in warnings {
        says(&terminal, warning);
    }
}

#[test]
fn turning_autolock_off_names_a_manager_that_still_needs_the_key() {
    const LEFT: &str = "these managers will apply the change when they are back online: manager-3 is down";
    let locked_demo = || {
        let demo = Demo::empty(&binary());
        demo.line("swarm update --autolock=true").ok();
        demo
    };

    let demo = locked_demo();
    demo.line("demo fault stop manager-3").ok();
    let updated = demo.line("swarm update --autolock=false");
    assert!(updated.code == 0 && updated.err.contains(LEFT), "{}", updated.err);

    let demo = locked_demo();
    let mut terminal = console(&demo);
    demo.line("demo fault stop manager-3").ok();
    terminal.shows("2 of 3 managers");
    terminal.keys(":swarm update --autolock=false\r");
    terminal.shows("Turn autolock off");
    terminal.press_until("y", "the setting was changed");
    says(&terminal, LEFT);
}
