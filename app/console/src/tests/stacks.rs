//! Tests the lists on a cluster with many stacks, services and grants.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Grant, NodeState, Operator, OperatorRole, Secret, Service, TaskState, Team, Teams};
use wardroom_spec::compose::NAMESPACE_LABEL;
use wardroom_view::testing;

use super::fixture::{DAY, cluster, operator};
use super::looks::looks;
use super::play::{Play, empty};
use crate::model::{ListId, ScreenId};

const STACKS: [&str; 6] = ["checkout", "customer_support_platform", "ident", "payments", "report", "search"];
const SERVICES: [&str; 10] =
    ["api", "cart", "export", "gateway", "indexer", "ledger", "mail", "reconciliation_worker", "settle", "web"];

/// Each stack has 10 services, and 30 secrets of which the first 10 are granted. Every `api` reads the session seed.
fn with_stacks() -> ClusterView {
    let mut view = cluster();
    let grant = |secret: &Secret| Grant {
        secret_name: secret.name.clone(),
        ..testing::grant(secret.id.clone(), secret.name.clone())
    };
    for stack in STACKS {
        let label = (NAMESPACE_LABEL.to_owned(), stack.to_owned());
        for number in 0..30 {
            let name = format!("{stack}_key_{number}");
            let labels = [label.clone()].into();
            let secret = Secret { id: name.clone(), name, labels, ..view.secrets["s-smtp_key"].clone() };
            view.secrets.insert(secret.id.clone(), secret);
        }
        for (number, name) in SERVICES.into_iter().enumerate() {
            let mut service = Service { id: format!("{stack}_{name}"), ..view.services["v-batch"].clone() };
            let spec = service.spec.as_mut().unwrap();
            spec.name.clone_from(&service.id);
            spec.labels = [label.clone()].into();
            spec.replicas = 0;
            spec.grants = vec![grant(&view.secrets[&format!("{stack}_key_{number}")])];
            if name == "api" {
                spec.grants.push(grant(&view.secrets["s-session_seed"]));
            }
            view.services.insert(service.id.clone(), service);
        }
    }
    view
}

fn showing(size: (u16, u16), screen: ScreenId) -> Play {
    let mut play = empty(size);
    play.show(with_stacks());
    play.open(screen);
    play
}

#[test]
fn the_grants_of_stacks_have_their_look() {
    looks("grants_of_stacks", &with_stacks(), |play| _ = play.open(ScreenId::Grants).select("session_seed"));
}

#[test]
fn the_grants_are_counted_whether_they_are_shown_or_not() {
    let mut play = showing((80, 24), ScreenId::Grants);
    play.shows("73 grants: 65 of 186 secrets, 64 services");
    play.shows(" more ");
    play.select("session_seed").shows("chec~ cust~ ident");
    play.last_row().shows("121 not granted");
}

#[test]
fn enter_opens_and_folds_the_secrets_with_one_prefix() {
    let mut play = showing((120, 40), ScreenId::Grants);
    play.hides("key_9");
    play.last_row().keys("k").shows("Services that read search_*");
    play.enter().down().shows("Who can read search_key_0");
    play.keys("k").enter().down().shows("Not granted to any service");
    play.enter().down().shows("Who can read checkout_key_10");
}

#[test]
fn a_secret_in_a_folded_group_is_reached_from_its_menu() {
    let mut play = showing((80, 24), ScreenId::Secrets);
    play.filter("report_key_3").act("who can read it").shows("Who can read report_key_3");
}

#[test]
fn tab_goes_to_the_next_grant_and_brings_it_into_view() {
    let mut play = showing((80, 24), ScreenId::Grants);
    play.select("session_seed").keys("<tab><tab><tab><tab><tab>");
    assert_eq!(play.model.selected(ListId::Matrix), Some("report_api"));
    play.shows("report_api");
    play.shows("[#]");
    play.keys("<shift-tab>");
    assert_eq!(play.model.selected(ListId::Matrix), Some("payments_api"));
}

#[test]
fn the_selection_follows_grants_that_are_out_of_view_until_a_change_is_marked() {
    let mut play = showing((80, 24), ScreenId::Grants);
    play.screen();
    play.last_row().keys("k").shows("search_api");
    play.keys("g").screen();
    assert_eq!(play.model.selected(ListId::Matrix), Some("v-batch"), "the nearest grant of the first row");
    play.keys(" ").last_row().keys("k");
    assert_eq!(play.model.selected(ListId::Matrix), Some("v-batch"));
}

#[test]
fn the_selected_cell_of_many_is_shown_at_every_size() {
    for size in [(40, 10), (41, 13), (60, 17), (80, 24), (110, 30), (250, 70)] {
        let mut play = showing(size, ScreenId::Grants);
        for _ in 0..70 {
            assert!(play.keys("<right>").screen().contains('['), "{size:?}");
        }
    }
}

#[test]
fn many_stacks_are_folded_and_their_services_do_not_repeat_their_name() {
    looks("services_of_stacks", &with_stacks(), |play| _ = play.open(ScreenId::Services));
    let mut play = showing((80, 24), ScreenId::Services);
    assert_eq!(play.rows().len(), 10);
    assert_eq!(play.keys("g").enter().rows()[..3], ["▼ checkout", "api", "cart"]);
    assert_eq!(play.enter().rows().len(), 10);
    assert_eq!(play.filter("search_web").rows(), ["search_web"]);
    assert_eq!(play.back().rows().len(), 20, "the stack of the selected service is open");
}

#[test]
fn a_failed_service_is_listed_in_a_folded_stack() {
    let mut view = with_stacks();
    view.services.get_mut("report_mail").unwrap().spec.as_mut().unwrap().replicas = 1;
    let mut task = view.tasks["t-batch.1"].clone();
    (task.id, task.service_id, task.error) = ("t-mail".into(), "report_mail".into(), "no such image".into());
    task.set_state(TaskState::Rejected);
    view.tasks.insert(task.id.clone(), task);
    let mut play = empty((80, 24));
    play.show(view);
    assert_eq!(play.open(ScreenId::Services).rows()[4..7], ["▶ report", "mail", "▶ search"]);
}

#[test]
fn a_long_name_leaves_a_task_its_files_and_its_time_line() {
    let mut view = with_stacks();
    let mut task = view.tasks["t-api.1"].clone();
    task.name = "customer_support_platform_reconciliation_worker.1".into();
    view.tasks.insert(task.id.clone(), task);
    for size in [(80, 24), (120, 40)] {
        let mut play = empty(size);
        play.show(view.clone());
        play.open(ScreenId::Tasks);
        for words in ["worker.1", "FILES", "====*>"] {
            play.shows(words);
        }
    }
}

#[test]
fn people_have_the_number_of_secrets_that_they_can_read_in_each_team() {
    let mut view = with_stacks();
    let team = |name: &str| Team { name: name.into(), patterns: vec![format!("{name}_*")] };
    view.teams = Some(Teams { teams: vec![team("ident"), team("search")], history: None });
    let ben = Operator { team: "ident".into(), ..operator("ben", OperatorRole::Operator, 50 * DAY) };
    let ci = Operator { secrets: vec!["search_key_1*".into()], ..operator("ci", OperatorRole::Runner, 50 * DAY) };
    view.operators.extend([ben, ci].map(|operator| (operator.id.clone(), operator)));
    looks("people_of_teams", &view, |play| _ = play.open(ScreenId::People));
    let mut play = empty((120, 40));
    play.show(view);
    play.open(ScreenId::People).screen();
    let counts = |id: &str| play.model.screen_cache.readable[id].clone();
    assert_eq!(["o-jo", "o-kim", "o-ben", "o-ci"].map(counts), [[30, 30, 126], [0, 0, 0], [30, 0, 1], [0, 11, 0]]);
}

#[test]
fn as_many_stacks_start_open_as_fit() {
    assert_eq!(showing((200, 60), ScreenId::Services).rows().len(), 30);
}

#[test]
fn a_stack_counts_and_lists_the_secrets_that_it_shares() {
    let mut play = showing((200, 60), ScreenId::Services);
    play.keys("g").shows("31 secrets, 10 services");
    assert_eq!(play.model.screen_cache.stacks["checkout"].secrets[0], "s-session_seed");
}

#[test]
fn access_cannot_be_removed_from_a_stack() {
    let mut play = empty((120, 40));
    play.show(in_long_stack());
    play.open(ScreenId::Secrets).open_row("customer-notifications_db_password");
    play.focus(ListId::Readers).keys("g").hides("remove access");
    play.down().shows("remove access");
}

/// The services and secrets of the fixture, moved into one stack with a long name.
fn in_long_stack() -> ClusterView {
    let mut view = cluster();
    let label = (NAMESPACE_LABEL.to_owned(), "customer-notifications".to_owned());
    for mut secret in Vec::from_iter(view.secrets.values().cloned()) {
        (secret.name, secret.labels) = (format!("{}_{}", label.1, secret.name), [label.clone()].into());
        view.secrets.insert(secret.id.clone(), secret);
    }
    for mut service in Vec::from_iter(view.services.values().cloned()) {
        let spec = service.spec.as_mut().unwrap();
        (spec.name, spec.labels) = (format!("{}_{}", label.1, spec.name), [label.clone()].into());
        view.services.insert(service.id.clone(), service);
    }
    view
}

#[test]
fn long_names_do_not_repeat_their_stack() {
    let mut play = empty((80, 24));
    play.show(in_long_stack());
    play.open(ScreenId::Cluster).shows("  session_seed ");
    play.open(ScreenId::Grants).shows("  session_seed ");
    play.select("customer-notifications_db_password").shows("   api ");

    let mut play = empty((200, 60));
    play.show(in_long_stack());
    play.open(ScreenId::Secrets).shows("2 services");
    play.hides("com.docker");
    play.open(ScreenId::People).select("jo").shows("- session_seed ");
}

#[test]
fn an_external_secret_is_listed_under_the_stack_that_it_is_named_after() {
    let mut view = in_long_stack();
    for mut secret in view.secrets.values().cloned().collect::<Vec<_>>() {
        secret.labels.clear();
        view.secrets.insert(secret.id.clone(), secret);
    }
    let mut play = empty((80, 24));
    play.show(view);
    play.open(ScreenId::Cluster).shows("  session_seed ");
}

#[test]
fn a_long_list_of_secrets_starts_inside_its_first_group_in_use() {
    let mut play = showing((200, 60), ScreenId::Secrets);
    play.shows("v checkout_");
    play.shows("r rotate");
}

#[test]
fn the_unknown_tasks_of_a_stack_are_counted_apart() {
    let mut view = in_long_stack();
    view.nodes.get_mut("id-wrk-2").unwrap().set_state(NodeState::Down);
    let mut play = empty((120, 40));
    play.show(view);
    play.open(ScreenId::Services).shows("2 of 7");
    play.open(ScreenId::Tasks).shows("2 running, 5 unknown");
}
