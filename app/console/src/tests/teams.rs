//! Tests the lists of people and teams, and what the session of a member offers.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Caller, Operator, OperatorRole, Team, Teams};

use super::fixture::{DAY, cluster, operator};
use super::play::{Play, sized};

/// ben is in the team pay, which owns the service api. That reads secrets of others, too.
pub(super) fn with_teams() -> ClusterView {
    let mut view = cluster();
    let team = Team { name: "pay".into(), patterns: vec!["pay_*".into(), "api".into(), "edge".into()] };
    view.teams = Some(Teams { teams: vec![team], history: None });
    let ben = operator("ben", OperatorRole::Operator, DAY);
    let ben = Operator { team: "pay".into(), unix_user: "ben".into(), certificate_not_after_ms: 0, ..ben };
    view.operators.insert(ben.id.clone(), ben);
    view
}

fn as_ben(keys: &str) -> Play {
    let mut play = sized((80, 24), "");
    play.show(with_teams());
    play.model.cluster.caller = Some(Caller { name: "ben".into(), operator_id: "o-ben".into(), ..Caller::default() });
    play.keys(keys);
    play
}

#[test]
fn a_member_is_named_and_is_offered_only_what_the_team_may_do() {
    let last_line = |keys: &str| as_ben(keys).screen().lines().last().unwrap().to_owned();
    as_ben("4").shows("ben, team pay");
    assert!(last_line("4/pay_tls_key<enter>").contains("r rotate"));
    assert!(!last_line("4/db_password<enter>").contains("r rotate"));
    assert!(!last_line("9").contains("n new"));
}

#[test]
fn logs_are_offered_only_to_the_roles_that_may_read_them() {
    for (role, is_offered) in [(OperatorRole::Operator, true), (OperatorRole::Viewer, false)] {
        let mut play = as_ben(":services<enter>/api<enter>");
        play.model.cluster.operators.get_mut("o-ben").unwrap().set_role(role);
        let offers = crate::keymap::menu(&play.model);
        assert_eq!(offers.iter().any(|offer| offer.binding.label == "logs"), is_offered, "{role:?}");
    }
}

#[test]
fn the_page_of_a_team_sends_only_the_patterns_that_have_changed() {
    let mut play = sized((120, 40), "");
    play.show(with_teams());
    play.command("teams").act("edit").keys(" pay.*");
    assert_eq!(play.model.operation.unwrap().page.command_lines(), [["team", "update", "pay", "--add", "pay.*"]]);
}
