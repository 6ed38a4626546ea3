//! Tests the screens that show a synced Docker Swarm.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Executor, FileRecord, NodeState, RunSpec, SwarmCopy, SwarmService, UnconfirmedCopy};

use super::fixture::cluster;
use super::looks::looks;
use super::play::{Play, sized};
use crate::model::ScreenId;
use crate::operations::catalog::{edit_service, unconfirmed_copies};
use crate::theme::Tone;

fn add_copy(view: &mut ClusterView, secret: &str, version: u32, swarm: SwarmCopy) {
    let swarm = Some(SwarmCopy { service: "batch".into(), swarm_id: "sw".into(), names: vec![secret.into()], ..swarm });
    let copy = Some(UnconfirmedCopy {
        hostname: "Docker Swarm".into(),
        location: "the Docker Swarm".into(),
        swarm,
        ..UnconfirmedCopy::default()
    });
    let copy = FileRecord {
        secret_id: format!("s-{secret}"),
        secret_name: secret.into(),
        version,
        copy,
        ..FileRecord::default()
    };
    view.unconfirmed_copies.insert(copy.id(), copy);
}

fn used_by(services: impl IntoIterator<Item = u32>, tasks: u32) -> SwarmCopy {
    let service = |number| SwarmService {
        name: format!("shop_web{number}"),
        tasks,
        hostnames: vec!["m1".into()],
        ..SwarmService::default()
    };
    SwarmCopy { services: services.into_iter().map(service).collect(), ..SwarmCopy::default() }
}

/// `batch` syncs the password, and is moving the first of the Swarm's services to the new version.
fn syncing(services: u32) -> ClusterView {
    let mut view = cluster();
    let run = RunSpec { executor: Executor::Swarm.into(), take_over: true, ..RunSpec::default() };
    view.services.get_mut("v-batch").unwrap().spec.as_mut().unwrap().run = Some(run);
    view.tasks.get_mut("t-batch.1").unwrap().message = "syncing: shop_web1".into();
    add_copy(&mut view, "db_password", 3, used_by(1..=services, 2));
    add_copy(&mut view, "db_password", 4, used_by([1], 1));
    view
}

fn showing(view: ClusterView) -> Play {
    let mut play = sized((120, 40), "");
    play.show(view);
    play
}

/// Whether a name is on the screen, and nothing from there to the end of its lines has the colour of a receipt.
fn is_never_green(play: &mut Play, name: &str) -> bool {
    let (screen, buffer, good) = (play.screen(), play.buffer(), play.theme.style(Tone::Good).fg);
    let rows = buffer.content().chunks(buffer.area.width.into()).zip(screen.lines());
    let mut cells = rows.filter_map(|(row, line)| Some(&row[line.find(name)?..])).flatten();
    screen.contains(name) && cells.all(|cell| Some(cell.fg) != good)
}

#[test]
fn the_map_shows_both_versions_of_a_rotation() {
    looks("map_swarm", &syncing(1), |_| {});
    let mut view = syncing(30);
    let revoked = SwarmCopy { revoked: true, unreachable: vec!["m2".into()], ..used_by([7], 2) };
    add_copy(&mut view, "pay_tls_key", 1, revoked);
    looks("map_swarm_30", &view, |_| {});
}

#[test]
fn the_map_says_when_nothing_reports_from_the_swarm() {
    let mut view = syncing(1);
    view.nodes.get_mut("id-wrk-2").unwrap().state = NodeState::Down.into();
    showing(view).shows("not synced: batch has no running task");
}

#[test]
fn the_map_says_what_a_rotation_waits_for() {
    let mut view = syncing(1);
    let mut blocked = used_by(1..=30, 2);
    for service in &mut blocked.services {
        service.problem = format!("{} waits; act", service.name);
    }
    add_copy(&mut view, "db_password", 3, blocked);
    let screen = showing(view).screen();
    assert!(screen.contains("shop_web1 waits (and 29 more)") && !screen.contains("shop_web2 waits"), "{screen}");
}

#[test]
fn each_swarm_has_a_box_or_is_counted() {
    let mut view = syncing(1);
    add_copy(&mut view, "smtp_key", 1, used_by([2], 1));
    add_copy(&mut view, "session_seed", 1, used_by([3], 1));
    for file_record in view.unconfirmed_copies.values_mut() {
        file_record.copy.as_mut().unwrap().swarm.as_mut().unwrap().swarm_id.clone_from(&file_record.secret_name);
    }
    let screen = |size| {
        let mut play = sized(size, "");
        play.show(view.clone());
        play.screen()
    };
    assert_eq!(screen((120, 40)).matches("- Docker Swarm -").count(), 3);
    assert!(screen((80, 24)).contains("+1 Swarm"), "{}", screen((80, 24)));
}

#[test]
fn no_screen_draws_dockers_copy_as_verified() {
    let mut view = syncing(2);
    add_copy(&mut view, "db_password", 4, used_by([1, 3, 4], 1));
    let mut play = showing(view);
    assert!(is_never_green(&mut play, "shop_web"), "the map");
    assert!(is_never_green(play.open(ScreenId::Secrets).enter(), "shop_web"), "the secret");
    play.act("why");
    play.shows("Swarm service shop_web2 has v3");
    assert!(is_never_green(&mut play, "= Docker Swarm"), "why");
    play.last_row().keys("<up>").shows("shop_web3: complete");
    assert!(is_never_green(play.open(ScreenId::Services).down().enter(), "shop_web"), "the service");
    assert!(is_never_green(play.open(ScreenId::Tasks).enter(), "shop_web"), "the rotation");
    assert!(is_never_green(play.open(ScreenId::Services).act("access matrix"), "shop_web"), "the grants");
}

#[test]
fn a_write_off_is_offered_once_no_service_looks_after_the_copy() {
    let mut view = syncing(1);
    assert!(!unconfirmed_copies::needs_write_off(&view, &view.secrets["s-db_password"]));
    view.services.remove("v-batch");
    assert!(unconfirmed_copies::needs_write_off(&view, &view.secrets["s-db_password"]));
}

#[test]
fn the_pages_of_a_service_have_take_over() {
    let edited = edit_service::begin_edit(&syncing(1).services["v-batch"]).unwrap();
    assert!(String::from_utf8(edited.text).unwrap().contains("take_over: true"));
    let mut play = showing(cluster());
    play.open(ScreenId::Services).act("new").keys("sync<tab>s<tab><space>");
    play.shows("service create --name sync --executor swarm --take-over");
}
