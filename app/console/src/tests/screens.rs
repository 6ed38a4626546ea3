//! Tests what every screen has in common: its tabs, its size, and that reasons are shown in full.

use wardroom_api::v1::Plan;

use super::play::{play, sized};
use crate::operations::Response;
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
    let mut wide = sized((200, 60), "4");
    wide.shows("Who reads it");
    wide.shows("History");
    sized((200, 60), "5").shows("Settings");
}

#[test]
fn a_reason_is_never_cut() {
    let reason =
        "no other manager answers: start one first, or the cluster cannot be changed any more until somebody does";
    let mut console = play("6G{promote or demote}");
    let ticket = console.last_call().0;
    let check =
        wardroom_api::v1::PlanCheck { level: wardroom_api::v1::CheckLevel::Blocked.into(), text: reason.into() };
    let plan = Plan { checks: vec![check], ..Plan::default() };
    // Replaces the ticket, because the script has already answered the first request.
    console.model.operation.as_mut().unwrap().planning = Some(ticket);
    let response = wardroom_api::v1::UpdateNodeResponse { plan: Some(plan), ..Default::default() };
    console.send(crate::msg::Msg::Response(ticket, Ok(Response::changed(response))));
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
    let mut plain = sized((120, 40), "4<enter>");
    let coloured = plain.screen();
    plain.theme = Theme::without_colours().in_ascii(true);
    assert_eq!(plain.screen(), coloured);
}

#[test]
fn a_version_that_no_service_uses_is_not_in_use() {
    let mut console = play("4G<enter>");
    console.shows("no service may read it");
    console.shows("unused");
    console.hides("in use");
}
