//! Rolls back to an earlier value, traces a leaked one, and filters the audit records of both.

use harness::process::Demo;
use harness::until::until;

use crate::binary;

const WEB: &str = "service create --name web --update-monitor 0s --secret source=db,on-change=swap -- sleep 1000";

/// A demo in which `web` has version 2 of `db`, and version 1 is kept.
fn rotated() -> Demo {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"first value").ok();
    demo.line(WEB).ok();
    demo.feed(&["secret", "rotate", "db", "-", "--yes"], b"second value").ok();
    demo
}

#[test]
fn a_kept_value_comes_back_and_a_destroyed_one_does_not() {
    let demo = rotated();
    demo.line("secret rollback db --yes").ok();
    assert_eq!(demo.line("secret ls --format {{.Version}}").ok().trim(), "v3");
    until("the task has the first value again", || {
        let file = demo.files("web", "db").pop()?;
        (std::fs::read(file).ok()? == b"first value").then_some(())
    });

    demo.line("secret revoke db@2 --yes").ok();
    demo.line("secret rollback db --to 2 --yes").refused(7, &["version 2 of db", "cannot be restored"]);
    assert_eq!(demo.line("secret ls --format {{.Version}}").ok().trim(), "v3");
}

#[test]
fn a_leak_is_open_until_its_value_is_destroyed() {
    let demo = rotated();
    let open = demo.line("secret exposure db@1 --report -").ok();
    assert!(open.contains("web") && open.contains("v1 is still stored"), "{open}");
    demo.line("secret revoke db@1 --yes").ok();
    let closed = demo.line("secret exposure db@1 --report -").ok();
    assert!(closed.contains("web") && !closed.contains("still stored"), "{closed}");
    assert!(!open.contains("first value") && !closed.contains("first value"));

    demo.line("secret create other --generate 32").ok();
    let records = demo.line("audit ls --filter object=other --filter since=1h").ok();
    assert!(records.contains("other") && !records.contains("web"), "{records}");
    assert!(!demo.line("audit ls --filter who=nobody-here").ok().contains("other"));
}

#[test]
fn the_report_outlasts_the_secret_and_names_those_who_have_left() {
    let demo = Demo::empty(&binary());
    demo.line("team create shop shop_*").ok();
    demo.line("operator add early --role runner --secret shop_*").ok();
    demo.line("operator rm early --yes").ok();
    demo.line("secret create shop_db --generate 32").ok();
    demo.line("operator add ci --role runner --secret shop_*").ok();
    demo.line("operator rm ci --yes").ok();
    demo.line("secret rm shop_db").ok();
    demo.line("operator add late --role runner --secret shop_*").ok();
    let report = demo.line("secret exposure shop_db@1").ok();
    assert!(report.contains("runner ci (until ") && report.contains("the secret is removed"), "{report}");
    assert!(!report.contains("early") && !report.contains("runner late"), "{report}");
}

#[test]
fn the_next_step_of_a_current_value_says_what_to_add() {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"first value").ok();
    let output = demo.line("secret exposure db").ok();
    let (_, next) = output.split_once("Next: wardroom ").expect(&output);
    let (command, advice) = next.split_once('\n').unwrap();
    assert!(advice.contains("a FILE") && !advice.contains("--generate"), "the value was typed: {output}");
    demo.line(&format!("{command} --generate 32 --yes")).ok();
    assert!(!demo.line("secret exposure db@1").ok().contains("add the new value"));
    assert!(demo.line("secret exposure db").ok().contains("--generate 32"));
}

#[test]
fn a_plan_recognizes_an_erased_value_with_another_line_ending() {
    let demo = Demo::empty(&binary());
    demo.feed(&["secret", "create", "db", "-"], b"first value").ok();
    demo.line("secret rotate db --generate 32 --erase-old --yes").ok();
    let plan = demo.feed(&["secret", "rotate", "db", "-", "--plan"], b"first value\n").ok();
    assert!(plan.contains("version 1") && !plan.contains("no problem found"), "{plan}");
}
