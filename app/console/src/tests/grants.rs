//! Tests the matrix of grants and the tree of readers.

use ratatui::layout::Position;
use wardroom_api::ClusterView;
use wardroom_api::v1::{AccessHistory, AccessPeriod, Operator, OperatorRole, Reading, Secret, Service, VersionState};

use super::fixture::{DAY, NOW, cluster, operator};
use super::looks::looks;
use super::play::{Play, empty};
use super::teams::with_teams;
use crate::model::{ListId, ScreenId};
use crate::msg::{Mouse, Msg};

fn showing(size: (u16, u16), view: ClusterView) -> Play {
    let mut play = empty(size);
    play.show(view);
    play.open(ScreenId::Grants);
    play
}

/// The signs in a secret's row of the matrix, in a cluster with four services.
fn symbols(play: &mut Play, secret: &str) -> String {
    let screen = play.screen();
    let row = screen.lines().find_map(|line| line.trim_start().strip_prefix(secret)).unwrap();
    row.chars().filter(|symbol| !" []".contains(*symbol)).take(4).collect()
}

/// With a team, a runner, and two people who were removed.
fn with_people() -> ClusterView {
    let mut view = with_teams();
    let runner = Operator { secrets: vec!["db_*".into()], ..operator("ci", OperatorRole::Runner, DAY) };
    view.operators.insert(runner.id.clone(), runner);
    let removed = |name: &str, days_ago: i64| AccessPeriod {
        name: name.into(),
        role: OperatorRole::Admin.into(),
        from_ms: NOW - 200 * DAY,
        until_ms: NOW - days_ago * DAY,
        ..AccessPeriod::default()
    };
    let operators = vec![removed("dan", 150), removed("eve", 2)];
    view.teams.as_mut().unwrap().history = Some(AccessHistory { operators, ..AccessHistory::default() });
    view
}

/// With so many more secrets that no service has, and services that all have the password.
fn with_more(secrets: usize, services: usize) -> ClusterView {
    let mut view = cluster();
    for number in 0..secrets {
        let id = format!("a_{number}");
        view.secrets.insert(id.clone(), Secret { id: id.clone(), name: id, ..view.secrets["s-smtp_key"].clone() });
    }
    for number in 0..services {
        let mut service = Service { id: format!("shop_{number}"), ..view.services["v-batch"].clone() };
        service.spec.as_mut().unwrap().name.clone_from(&service.id);
        view.services.insert(service.id.clone(), service);
    }
    view
}

#[test]
fn grants_have_their_look() {
    looks("grants_marked", &with_people(), |play| _ = play.open(ScreenId::Grants).keys("j j<right><right> g"));
    looks("grants_many_services", &with_more(30, 60), |play| _ = play.open(ScreenId::Grants));
}

#[test]
fn granted_secrets_come_first_and_the_others_can_be_granted() {
    let mut play = showing((120, 40), with_more(2, 0));
    assert_eq!(play.rows()[4..], ["session_seed", "a_0", "a_1", "smtp_key"]);
    play.shows("7 grants: 5 of 8 secrets, 4 services");
    play.select("a_1").keys("<right> ").shows("+ batch gets a_1");
    play.keys(" *").shows("4 changes marked");
}

#[test]
fn a_secret_beyond_the_listed_ones_is_reached_by_a_filter_and_from_its_menu() {
    let mut play = showing((120, 40), with_more(3_000, 0));
    assert_eq!(play.rows().len(), 6, "the secrets without a grant are folded");
    assert_eq!(play.last_row().enter().rows().len(), 206);
    play.last_row().shows("2,801 more without a grant; / finds them");
    play.filter("smtp").keys(" ").back().shows("Who can read smtp_key");
    play.open(ScreenId::Secrets).filter("a_2999").act("who can read it").shows("Who can read a_2999");
}

#[test]
fn a_cell_says_whether_the_secret_is_delivered_and_read() {
    let mut view = cluster();
    let file_records: Vec<_> = view.file_records.values().cloned().collect();
    for mut file_record in file_records.into_iter().filter(|file_record| file_record.secret_name == "pay_tls_key") {
        file_record.set_reading(Reading::Unknown);
        view.file_records.insert(file_record.id(), file_record);
    }
    let mut play = showing((120, 40), view);
    assert_eq!(symbols(&mut play, "db_password"), "*~..");
    assert_eq!(symbols(&mut play, "pay_webhook_sig"), "..*o");
    assert_eq!(symbols(&mut play, "pay_tls_key"), "..#.");
    play.keys(" ").shows("a task first read it");
    assert_eq!(symbols(&mut play, "db_password"), "-~..");
}

#[test]
fn a_revoked_secret_has_no_version_zero() {
    let mut view = cluster();
    let secret = view.secrets.get_mut("s-session_seed").unwrap();
    secret.current = 0;
    secret.versions[0].set_state(VersionState::Destroyed);
    for size in [(80, 24), (120, 40)] {
        let mut play = showing(size, view.clone());
        play.select("session_seed").shows("revoked");
        play.hides("v0");
        assert_eq!(symbols(&mut play, "session_seed"), "x...");
    }
}

#[test]
fn the_tree_has_services_tasks_people_runners_and_removed_people() {
    let mut play = showing((200, 60), with_people());
    for words in ["api.3", "an admin", "in team pay, through api", "a runner for db_*", "v1, which is destroyed"] {
        play.shows(words);
    }
    play.hides("kim");
    play.hides("could read the current value");
    play.select("pay_tls_cert").shows("could read the current value");
}

#[test]
fn the_details_list_the_readers_that_do_not_fit() {
    let mut play = showing((80, 24), with_people());
    play.shows("more rows: d lists all");
    play.act("details").shows("eve");
}

#[test]
fn readers_are_shown_without_any_service() {
    let mut view = cluster();
    view.services.clear();
    let mut play = showing((80, 24), view);
    play.shows("no services");
    play.shows("an admin");
}

#[test]
fn a_filter_of_services_survives_a_visit_to_another_screen() {
    let mut play = showing((120, 40), cluster());
    assert_eq!(play.filter("worker").enter().back().rows(), ["pay_webhook_sig"]);
}

#[test]
fn a_click_selects_a_secret() {
    let mut play = showing((120, 40), cluster());
    let y = play.screen().lines().position(|line| line.contains("smtp_key")).unwrap();
    play.send(Msg::Mouse(Mouse::Click(Position::new(5, y.try_into().unwrap()))));
    assert_eq!(play.model.selected(ListId::MatrixSecrets), Some("s-smtp_key"));
}

#[test]
fn the_selected_cell_is_shown_at_every_size() {
    for size in [(40, 10), (41, 13), (60, 17), (77, 35), (80, 24), (110, 30), (250, 70)] {
        let mut play = showing(size, with_more(40, 12));
        play.keys(&"<right>".repeat(15)).last_row().enter().last_row().keys(" ").shows("[+]");
    }
}

#[test]
fn the_page_of_a_widely_shared_secret_has_one_row_for_each_service() {
    let mut play = empty((120, 40));
    play.show(with_more(0, 8));
    play.open(ScreenId::Secrets).open_row("db_password");
    let readers = play.model.cluster.services_granted("s-db_password").count();
    assert!(readers > 8);
    assert_eq!(play.model.list(ListId::Readers).unwrap().keys.len(), readers);
    play.shows("FIRST READ");
}
