//! Tests that every way of losing access ends its period.

use crate::command::{Command, TeamChange};
use crate::model::access::Access;
use crate::testing::{Script, create, revoke, service, service_id};

/// The team `shop`, and a secret `smtp` that it does not own.
fn with_team() -> Script {
    let mut script = Script::new();
    script.play(Command::RaiseFormat { format: 7 });
    script.play(Command::Team(TeamChange::Create { name: "shop".into(), patterns: vec!["shop_*".into(), "x".into()] }));
    script.play(create("smtp"));
    script
}

#[test]
fn a_share_is_on_record_however_it_ends() {
    let unowned = TeamChange::Update { name: "shop".into(), add: Vec::new(), remove: vec!["shop_*".into()] };
    for end in [revoke("smtp", None), Command::RemoveService { id: service_id("shop_mail") }, Command::Team(unowned)] {
        let mut script = with_team();
        script.play(service("shop_mail", &["smtp"]));
        let from_ms = script.state.at_ms();
        script.play(end);
        let history = script.state.access_history();
        assert!(history.open.is_empty() && history.ended.len() == 1, "{history:?}");
        let period = &history.ended[&0];
        assert!(matches!(&period.access, Access::Share(share) if share.secret == "smtp" && share.team == "shop"));
        assert_eq!((period.from_ms, period.until_ms), (from_ms, Some(script.state.at_ms())));
    }
}

#[test]
fn a_full_history_says_since_when_it_is_complete() {
    let mut script = with_team();
    let mut ends = Vec::new();
    for _ in 0..9 {
        assert_eq!(script.state.access_history().complete_since_ms, 0);
        script.play(service("shop_mail", &["smtp"]));
        script.play(Command::RemoveService { id: service_id("shop_mail") });
        ends.push(script.state.at_ms());
    }
    let history = script.state.access_history();
    assert_eq!((history.ended.len(), history.complete_since_ms), (8, ends[0]));
}
