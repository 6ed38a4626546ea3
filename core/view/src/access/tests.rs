//! Tests who can read a value.

use wardroom_api::v1::{Grant, ServiceSpec, Teams, UpdateStatus};

use super::*;
use crate::testing;

fn view() -> ClusterView {
    let operator = |name: &str, role: OperatorRole, team: &str| {
        let secrets = if role == OperatorRole::Runner { vec!["*".to_owned()] } else { Vec::new() };
        let operator =
            Operator { name: name.into(), role: role.into(), team: team.into(), secrets, ..Operator::default() };
        (name.to_owned(), operator)
    };
    let spec = |secret: &str| {
        let grants = vec![Grant { secret_id: secret.into(), ..Grant::default() }];
        Some(ServiceSpec { name: "shop_api".into(), grants, ..ServiceSpec::default() })
    };
    let service = Service { spec: spec("smtp"), previous_spec: spec("earlier"), ..Service::default() };
    ClusterView {
        teams: Some(Teams {
            teams: vec![Team { name: "shop".into(), patterns: vec!["shop_*".into()] }],
            history: None,
        }),
        operators: [
            operator("ada", OperatorRole::Admin, ""),
            operator("ben", OperatorRole::Operator, "shop"),
            operator("ci", OperatorRole::Runner, "shop"),
            operator("cleo", OperatorRole::Viewer, "shop"),
            operator("dan", OperatorRole::Operator, ""),
        ]
        .into(),
        services: [("s".to_owned(), service)].into(),
        ..ClusterView::default()
    }
}

fn names(view: &ClusterView, secret: &str) -> String {
    let secret = testing::secret(secret, secret);
    readers(view, &secret).iter().map(|(operator, _)| operator.name.as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_member_reads_what_the_team_owns_and_what_its_services_were_granted() {
    for (secret, expected) in [
        ("shop_db", "ada ben ci dan"),
        ("smtp", "ada ben dan"),
        ("earlier", "ada dan"),
        ("config/shop_conf", "ada ben ci cleo dan"),
        ("source/shop_vault", "ada"),
    ] {
        assert_eq!(names(&view(), secret), expected, "{secret}");
    }
}

#[test]
fn a_secret_stays_in_reach_until_the_update_that_removes_it_has_ended() {
    let mut view = view();
    let paused = UpdateStatus { state: UpdateState::Paused.into(), ..UpdateStatus::default() };
    view.services.values_mut().for_each(|service| service.update_status = Some(paused.clone()));
    assert_eq!(names(&view, "earlier"), "ada ben dan");
}

#[test]
fn access_can_be_computed_for_operators_and_teams_that_do_not_exist_yet() {
    let mut view = view();
    for name in ["shop_db", "smtp", "staging.db"] {
        view.secrets.insert(name.into(), testing::secret(name, name));
    }
    let readable = |operator: &Operator, teams: &[Team]| Vec::from_iter(readable_secrets(&view, operator, teams));

    let runner =
        Operator { role: OperatorRole::Runner.into(), secrets: vec!["staging.*".into()], ..Operator::default() };
    assert_eq!(readable(&runner, teams(&view)), ["staging.db"]);
    assert!(readable(&Operator { team: "shop".into(), ..runner }, teams(&view)).is_empty());

    let member = &view.operators["ben"];
    assert_eq!(readable(member, teams(&view)), ["shop_db", "smtp"]);
    let changed = Team { name: "shop".into(), patterns: vec!["staging.*".into()] };
    assert_eq!(readable(member, &[changed]), ["staging.db"]);
}
