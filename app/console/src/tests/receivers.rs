//! Tests the pages that add and edit a receiver of alerts.

use wardroom_api::v1::{Monitoring, Receiver, ReceiverKind};

use super::play::{Play, assert_no_canary, play};

/// The list of alerts, with the receiver `ops`.
fn with_receiver() -> Play {
    let mut play = play("");
    let kind = ReceiverKind::Slack.into();
    let receiver = Receiver { name: "ops".to_owned(), kind, target: "chat.example".to_owned(), ..Receiver::default() };
    play.model.cluster.monitoring = Some(Monitoring { receivers: vec![receiver], ..Monitoring::default() });
    play.recount();
    play.keys(":alerts<enter>");
    play
}

#[test]
fn an_address_is_checked_while_it_is_typed() {
    let mut play = with_receiver();
    play.keys("npager<enter>c4n4ry<enter>");
    play.shows("Address: it must start with https://");
    assert_no_canary(&mut play);
    play.keys("<ctrl-u>https://pager.example/c4n4ry<enter>y");
    assert_eq!(play.changes(), 1);
}

#[test]
fn only_the_host_of_a_finished_address_is_shown() {
    let mut play = with_receiver();
    // Until the @ is typed, a login looks like a host.
    play.keys("npager<enter>https://c4n4ry");
    assert_no_canary(&mut play);
    play.keys("@pager.example:8443/c4n4ry<enter>");
    play.shows("to pager.example:8443");
    assert_no_canary(&mut play);
}

#[test]
fn a_pasted_address_replaces_the_one_before() {
    let mut play = with_receiver();
    play.keys("npager<enter>");
    play.paste("https://wrong.example/c4n4ry").paste("\"https://pager.example/c4n4ry\"\r");
    play.keys("<enter>");
    play.shows("to pager.example");
}

#[test]
fn an_edit_needs_no_address() {
    let mut play = with_receiver();
    play.keys("e");
    play.shows("empty: unchanged (chat.example)");
    play.keys("<tab>1h<enter>");
    play.shows("$ wardroom alert add ops slack --replace --heartbeat 1h");
    play.keys("y");
    assert_eq!(play.changes(), 1);
}
