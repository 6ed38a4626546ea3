//! Tests what the lists draw beside their rows.

use wardroom_api::v1::{
    BackupRecord, Caller, Finding, Follow, LogLine, Monitoring, Mute, Node, NodeState, ReadConfigResponse, Receiver,
    ReceiverKind, Schedule, Secret, Severity, schedule,
};
use wardroom_api::{CallError, ClusterView};

use super::fixture::{DAY, MINUTE, NOW, cluster};
use super::looks::looks;
use super::play::{Play, sized};
use super::secrets::with_environments;
use super::steps::{on, on_sized};
use crate::effect::{Effect, RequestId};
use crate::model::{ListId, ScreenId, VISITED};
use crate::msg::Msg;
use crate::operations::Response;

fn showing(view: ClusterView, screen: ScreenId) -> Play {
    let mut play = sized((120, 40), "");
    play.show(view);
    play.open(screen);
    play
}

#[track_caller]
pub(super) fn line_with(play: &mut Play, words: &str) -> String {
    let screen = play.screen();
    screen.lines().find(|line| line.contains(words)).unwrap_or_else(|| panic!("no '{words}' in\n{screen}")).to_owned()
}

/// Adds a copy of a secret with one version.
pub(super) fn add_secret<'a>(view: &'a mut ClusterView, name: &str) -> &'a mut Secret {
    let secret = Secret { id: name.into(), name: name.into(), ..view.secrets["s-smtp_key"].clone() };
    view.secrets.insert(name.into(), secret);
    view.secrets.get_mut(name).unwrap()
}

#[test]
fn a_narrow_list_of_secrets_keeps_versions_dates_and_files() {
    let mut play = on(ScreenId::Secrets);
    let row = line_with(&mut play, "pay_webhook_sig");
    assert!(["v1", "! 7d ago", "***"].iter().all(|words| row.contains(words)), "{row}");
    play.shows("+pay_tls_cert");
    play.shows("|pay_tls_key");
    play.shows("`pay_webhook_sig");
}

#[test]
fn long_names_that_differ_at_their_ends_look_different() {
    let mut view = cluster();
    for end in ["eu", "us"] {
        add_secret(&mut view, &format!("payments_production_database_primary_replica_password_{end}"));
    }
    for size in [(80, 24), (200, 60)] {
        let mut play = sized(size, "");
        play.show(view.clone());
        play.open(ScreenId::Secrets).shows("password_eu");
        play.shows("password_us");
    }
}

#[test]
fn a_member_sees_which_secrets_the_team_owns() {
    let mut view = super::teams::with_teams();
    view.caller = Some(Caller { name: "ben".into(), operator_id: "o-ben".into(), ..Caller::default() });
    showing(view, ScreenId::Secrets).shows("bold: team pay owns it");
}

#[test]
fn a_config_shows_its_last_change() {
    let mut view = cluster();
    view.secrets.get_mut("s-pay_tls_key").unwrap().name = "config/web".into();
    let read = |text: &str, version| Ok(Response::Config(ReadConfigResponse { data: text.into(), version }));
    let act = |play: &mut Play| {
        play.open(ScreenId::Configs).keys("g");
        play.respond(read("listen 80\nworkers 8\nlog info\n", 2)).shows("2 | workers 8");
        play.respond(read("listen 80\nworkers 4\nlog info\n", 1)).shows("| - workers 4");
        play.shows("2 | + workers 8");
    };
    looks("config_change", &view, act);
}

fn with_source() -> ClusterView {
    let mut view = cluster();
    let labels = [("kind".to_owned(), "vault".to_owned()), ("at".to_owned(), "vault.example".to_owned())].into();
    let credentials =
        Secret { id: "vault".into(), name: "source/vault".into(), labels, ..view.secrets["s-smtp_key"].clone() };
    view.sources.insert(credentials.id.clone(), credentials);
    for (id, from) in [("s-session_seed", "vault:kv/web#seed"), ("s-smtp_key", "vault:kv/mail#password")] {
        let source = Some(schedule::Source::Follow(Follow { from: from.into(), ..Follow::default() }));
        view.secrets.get_mut(id).unwrap().schedule = Some(Schedule { source });
    }
    view
}

#[test]
fn a_source_is_drawn_with_its_secrets_and_their_tasks() {
    looks("sources", &with_source(), |play| _ = play.open(ScreenId::Sources));
    let way = line_with(&mut showing(with_source(), ScreenId::Sources), "kv/web#seed");
    assert!(way.contains("->| session_seed v1") && way.contains("*** api"), "{way}");
}

fn with_monitoring() -> ClusterView {
    let backup = |days: i64, verified_at_ms| BackupRecord {
        at_ms: NOW - days * DAY,
        file: format!("/var/backups/prod-{days}.age"),
        hostname: "mgr-2".into(),
        bytes: 48_000,
        scheduled: true,
        verified_at_ms,
        ..BackupRecord::default()
    };
    let receiver = |name: &str| Receiver {
        name: name.into(),
        kind: ReceiverKind::Slack.into(),
        target: "chat.example".into(),
        delivered_at_ms: NOW - 40 * MINUTE,
        ..Receiver::default()
    };
    let failing =
        Receiver { error: "status 503".into(), failing_since_ms: NOW - 20 * MINUTE, waiting: 2, ..receiver("pager") };
    let finding = Finding {
        name: "secret-age/pay_webhook_sig".into(),
        what: "pay_webhook_sig is too old".into(),
        severity: Severity::Warning.into(),
        since_ms: NOW - 42 * MINUTE,
        ..Finding::default()
    };
    let monitoring = Monitoring {
        delay_ms: 120_000,
        backups: vec![backup(9, 0), backup(6, NOW - DAY), backup(3, 0)],
        receivers: vec![receiver("ops"), failing],
        findings: vec![finding],
        ..Monitoring::default()
    };
    ClusterView { monitoring: Some(monitoring), ..cluster() }
}

#[test]
fn backups_show_the_changes_that_they_lack() {
    looks("backups", &with_monitoring(), |play| _ = play.open(ScreenId::Backups));
    let mut play = showing(with_monitoring(), ScreenId::Backups);
    play.shows("rotated db_password");
    play.hides("created pay_webhook_sig");
}

#[test]
fn a_receiver_keeps_the_deliveries_that_the_console_has_seen() {
    looks("alerts", &with_monitoring(), |play| _ = play.open(ScreenId::Alerts));
    let mut play = showing(with_monitoring(), ScreenId::Alerts);
    play.screen();
    let mut view = with_monitoring();
    view.monitoring.as_mut().unwrap().receivers[0].delivered_at_ms = NOW - MINUTE;
    play.show(view);
    assert_eq!(line_with(&mut play, "none waiting").matches('*').count(), 2);
}

#[test]
fn a_muted_finding_is_not_on_its_way_to_the_receivers() {
    let mut view = with_monitoring();
    showing(view.clone(), ScreenId::Alerts).shows("secret-age/pay_webhook_sig");
    let mute = Mute { name: "secret-age".into(), until_ms: NOW + DAY, ..Mute::default() };
    view.monitoring.as_mut().unwrap().mutes.push(mute);
    showing(view, ScreenId::Alerts).hides("secret-age/");
}

#[test]
fn a_finding_that_has_ended_is_not_open() {
    let mut view = with_monitoring();
    view.monitoring.as_mut().unwrap().findings[0].name = "node-down/wrk-1".into();
    showing(view, ScreenId::Alerts).hides("node-down");
}

fn with_workers(count: usize) -> ClusterView {
    let mut view = cluster();
    for number in 3..=count {
        let hostname = format!("wrk-{number}");
        let node = Node { id: format!("id-{hostname}"), hostname, ..view.nodes["id-wrk-1"].clone() };
        view.nodes.insert(node.id.clone(), node);
    }
    view.nodes.get_mut("id-wrk-2").unwrap().state = NodeState::Down.into();
    view
}

#[test]
fn the_selected_one_of_many_nodes_has_a_card() {
    looks("nodes_many", &with_workers(1_000), |play| _ = play.open(ScreenId::Nodes).select("wrk-2"));
    let mut play = showing(with_workers(1_000), ScreenId::Nodes);
    play.last_row().shows("+- wrk-1000 ");
    VISITED.set(0);
    play.keys("k").shows("+- wrk-999 ");
    assert!(VISITED.get() < 100, "{}", VISITED.get());
}

#[test]
fn ids_and_check_values_are_only_in_the_details() {
    let mut play = on_sized((200, 60), ScreenId::Tasks);
    play.focus(ListId::Tasks).hides("t-api.1");
    play.keys("d").shows("t-api.1");
    let mut play = on_sized((200, 60), ScreenId::Secrets);
    play.enter().hides("aa01");
    play.hides("record 9");
    play.keys("d").shows("aa01");
}

#[test]
fn a_finished_rotation_has_a_result_even_without_tasks() {
    let mut view = cluster();
    view.rotations.get_mut("r-0").unwrap().services.clear();
    let mut play = showing(view, ScreenId::Tasks);
    play.down().enter().shows("waited for no task");
    play.shows("finished within 9 s. The managers still store v1.");
}

#[test]
fn a_leak_draws_who_had_the_value_when() {
    let mut view = with_monitoring();
    // Without older records to read, the report is there at once.
    view.audit.clear();
    let act = |play: &mut Play| _ = play.open(ScreenId::Secrets).select("session_seed").act("trace leak");
    looks("leak_time_line", &view, act);
    let mut play = showing(view, ScreenId::Secrets);
    act(&mut play);
    assert!(line_with(&mut play, "api, 3 replicas").contains("====>"));
    assert!(line_with(&mut play, "3 backups").contains('#'));
}

fn log_request_id(play: &Play) -> RequestId {
    let mut request_ids = play
        .effects
        .iter()
        .filter_map(|effect| if let Effect::ReadLogs(request_id, _) = effect { Some(*request_id) } else { None });
    request_ids.next_back().unwrap()
}

#[test]
fn a_rotation_stands_between_the_lines_of_output() {
    let mut play = on(ScreenId::Services);
    play.act("logs");
    let line = |ago: i64, text: &str| LogLine {
        at_ms: NOW - ago,
        task_name: "api.1".into(),
        text: text.into(),
        ..LogLine::default()
    };
    let mut lines = vec![line(MINUTE, "before"); 50];
    lines.push(line(1_000, "afterwards"));
    play.send(Msg::LogLines(log_request_id(&play), lines));
    let screen = play.screen();
    let places = ["before", "rotation of db_password to v4", "afterwards"].map(|words| screen.rfind(words).unwrap());
    assert!(places.is_sorted(), "{screen}");
}

#[test]
fn refused_output_shows_the_refusal() {
    let mut play = on(ScreenId::Services);
    play.act("logs");
    play.send(Msg::LogsEnded(log_request_id(&play), Err(CallError::Unavailable("team pay does not own api".into()))));
    play.shows("team pay does not own api");
    play.hides("no output yet");
}

#[test]
fn every_chart_fits_into_every_size() {
    let view = ClusterView {
        monitoring: with_monitoring().monitoring,
        sources: with_source().sources,
        ..with_environments(&["prod", "test"])
    };
    let screens = [
        ScreenId::Alerts,
        ScreenId::Backups,
        ScreenId::Environments,
        ScreenId::Sources,
        ScreenId::Nodes,
        ScreenId::Tasks,
    ];
    for size in [(40, 10), (41, 17), (60, 14), (40, 50), (140, 10), (141, 19)] {
        for view in [&view, &with_source()] {
            let mut play = sized(size, "");
            play.show(view.clone());
            for screen in &screens {
                play.open(screen.clone()).screen();
                play.keys("<tab>G").screen();
            }
            play.command("join").screen();
        }
    }
}

#[test]
fn each_of_a_few_tasks_has_a_lane_in_its_rotation() {
    let mut play = showing(cluster(), ScreenId::Tasks);
    play.enter();
    let lane = line_with(&mut play, "api.1");
    assert!(lane.contains("v3 ====") && lane.contains("has v4"), "{lane}");
}

#[test]
fn without_a_receiver_or_a_backup_the_screens_say_what_to_do() {
    let mut view = with_monitoring();
    view.monitoring = Some(Monitoring::default());
    let mut play = showing(view, ScreenId::Alerts);
    play.shows("Where alerts can go");
    play.open(ScreenId::Backups).shows("nothing to restore");
    play.shows("n create");
}
