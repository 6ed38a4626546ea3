//! Tests what every screen has in common: its tabs, its size, and that reasons are shown in full.

use super::play::sized;
use super::steps::{on, on_sized};
use crate::model::ScreenId;
use crate::model::operation::PlanningJob;
use crate::theme::Theme;

#[test]
fn the_tabs_are_on_line_2_of_every_screen() {
    for (size, keys) in [((80, 24), "4<enter>"), ((120, 40), "5m"), ((200, 60), "7"), ((80, 24), "4r")] {
        let screen = sized(size, keys).screen();
        let line = screen.lines().nth(1).unwrap();
        assert!(line.contains("1 Cluster") && line.contains("8 Tasks"), "{line}");
    }
}

#[test]
fn larger_screens_show_more() {
    let mut wide = on_sized((200, 60), ScreenId::Secrets);
    wide.shows("Who reads it");
    wide.shows("History");
    on_sized((200, 60), ScreenId::Services).shows("Settings");
}

#[test]
fn a_reason_is_never_cut() {
    let reason =
        "no other manager answers: start one first, or the cluster cannot be changed any more until somebody does";
    let mut console = on(ScreenId::Nodes);
    console.last_row().act("promote or demote");
    // The script has already answered the request for a plan.
    console.model.operation.as_mut().unwrap().planning =
        Some(PlanningJob { id: console.last_job().0, has_input_changed: false });
    console.fail(wardroom_api::CallError::Precondition(reason.into()));
    let screen = console.screen().replace(['\n'], " ");
    let words: Vec<&str> = screen.split_whitespace().collect();
    assert!(words.join(" ").contains(reason), "{screen}");
    console.keys("y");
    assert_eq!(console.changes(), 0);
}

#[test]
fn a_terminal_that_is_too_small_shows_a_message() {
    insta::assert_snapshot!(sized((39, 9), "4").screen().trim_end(), @"wardroom: 39x9, needs 40x10");
}

#[test]
fn the_text_is_the_same_without_colours() {
    let mut plain = on_sized((120, 40), ScreenId::Secrets);
    plain.enter();
    let coloured = plain.screen();
    plain.theme = Theme::without_colours().in_ascii(true);
    assert_eq!(plain.screen(), coloured);
}

#[test]
fn a_version_that_no_service_uses_is_not_in_use() {
    let mut console = on(ScreenId::Secrets);
    console.last_row().enter();
    console.shows("no service may read this secret");
    console.shows("o current");
    console.hides("in use");
}

#[test]
fn why_draws_no_heading_without_a_line_below_it() {
    for height in 10..30 {
        let screen = on_sized((80, height), ScreenId::Secrets).enter().act("why").screen();
        // The last two lines are those of the message and of the keys.
        let last = screen.lines().rev().skip(2).find(|line| !line.is_empty()).unwrap();
        assert!(!last.ends_with("---"), "{screen}");
    }
}
