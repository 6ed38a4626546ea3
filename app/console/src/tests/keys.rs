//! Tests the layers of keys, what a thief would get, and the certificates on their time scale.

use ratatui::layout::Size;
use wardroom_api::ClusterView;
use wardroom_api::v1::{
    AuditRecord, BackupRecord, Cluster, ClusterKeys, JobIdentity, KeyStatus, Monitoring, Node, Operator, OperatorRole,
    Role, Secret, Version, VersionState,
};
use wardroom_view::{secrets, testing};

use super::fixture::{DAY, NOW, cluster, operator};
use super::looks::looks;
use super::play::{Play, empty};
use super::teams::with_teams;
use crate::model::key_cache::Opens;
use crate::model::{ListId, ScreenId};
use crate::msg::Msg;
use crate::rows::lists::access::keys::{stolen, values};
use crate::rows::{lists, selection};

fn keys_of(view: ClusterView) -> Play {
    let mut play = empty((120, 40));
    play.show(view);
    play.open(ScreenId::Keys).buffer();
    play
}

fn settings(view: &mut ClusterView) -> &mut Cluster {
    view.cluster.as_mut().unwrap()
}

fn cluster_keys(view: &mut ClusterView) -> &mut ClusterKeys {
    settings(view).keys.as_mut().unwrap()
}

fn status<'a>(view: &'a mut ClusterView, manager: &str) -> &'a mut KeyStatus {
    view.managers.get_mut(&format!("id-{manager}")).unwrap().keys.as_mut().unwrap()
}

fn add(view: &mut ClusterView, operator: Operator) {
    view.operators.insert(operator.id.clone(), operator);
}

fn copy_node(view: &mut ClusterView, original: &str, name: &str) {
    let node = Node { id: format!("id-{name}"), hostname: name.into(), ..view.nodes[original].clone() };
    view.nodes.insert(node.id.clone(), node);
}

/// No disk needs the unlock key.
fn unlocked(autolock: bool) -> ClusterView {
    let mut view = cluster();
    settings(&mut view).autolock = autolock;
    for manager in ["mgr-1", "mgr-2", "mgr-3"] {
        status(&mut view, manager).autolock = false;
    }
    view
}

/// mgr-2 gets a new disk key, mgr-3 is unreachable, and the unlock key was shown in shares.
fn troubled() -> ClusterView {
    let mut view = cluster();
    status(&mut view, "mgr-2").pending_dek_epoch = 13;
    status(&mut view, "mgr-2").step = "purge".into();
    view.unreachable_managers.insert("id-mgr-3".into(), "no answer".into());
    let order = &mut cluster_keys(&mut view).orders[0];
    order.done.truncate(1);
    order.owing = vec!["id-mgr-2".into(), "id-mgr-3".into()];
    let reading = AuditRecord {
        action: "unlock-key.read".into(),
        object: "epoch 7".into(),
        detail: "in 5 shares, of which 3 open".into(),
        outcome: "ok".into(),
        ..AuditRecord::default()
    };
    view.audit.insert(0, reading);
    view
}

fn with_seven_managers() -> ClusterView {
    let mut view = cluster();
    for number in 4..=7 {
        copy_node(&mut view, "id-mgr-1", &format!("mgr-{number}"));
    }
    view
}

fn docker_swarm() -> ClusterView {
    let mut view = cluster();
    settings(&mut view).keys = None;
    settings(&mut view).root_not_after_ms = 0;
    view.operators.clear();
    view.nodes.values_mut().for_each(|node| node.certificate_not_after_ms = 0);
    view
}

fn runner(name: &str, pattern: &str) -> Operator {
    let runner = operator(name, OperatorRole::Runner, 0);
    Operator { secrets: vec![pattern.into()], ends_at_ms: NOW + 30 * DAY, certificate_not_after_ms: 0, ..runner }
}

#[track_caller]
fn opens(view: &ClusterView, name: &str) -> Opens {
    let play = keys_of(view.clone());
    play.model.screen_cache.keys.thefts.iter().find(|theft| theft.name == name).expect(name).opens
}

#[track_caller]
fn select_theft<'a>(play: &'a mut Play, name: &str) -> &'a mut Play {
    let at = play.focus(ListId::Stolen).rows().iter().position(|row| row == name).expect(name);
    play.keys("g").keys(&"j".repeat(at))
}

fn shell(play: &Play) -> String {
    play.model.operation.as_ref().expect("a page is open").page.shell_commands().join("\n")
}

#[test]
fn the_keys_have_their_looks() {
    looks("keys_without_autolock", &unlocked(false), |play| _ = play.open(ScreenId::Keys).focus(ListId::Stolen));
    looks("keys_troubled", &troubled(), |play| _ = play.open(ScreenId::Keys));
    looks("keys_of_seven_managers", &with_seven_managers(), |play| _ = play.open(ScreenId::Keys));
    looks("keys_of_docker_swarm", &docker_swarm(), |play| _ = play.open(ScreenId::Keys));
}

#[test]
fn a_disk_opens_nothing_only_while_every_manager_needs_the_unlock_key() {
    let disk = |view: &ClusterView| opens(view, "a manager's disk");
    assert_eq!(disk(&cluster()), Opens::Nothing);
    assert_eq!(disk(&unlocked(false)), Opens::Everything);
    assert_eq!(disk(&with_seven_managers()), Opens::Unknown);

    let mut one_is_late = cluster();
    status(&mut one_is_late, "mgr-3").autolock = false;
    assert_eq!(disk(&one_is_late), Opens::Everything);

    let mut unconfirmed = unlocked(true);
    cluster_keys(&mut unconfirmed).unlock_key_kept_at_ms = 0;
    assert_eq!(disk(&unconfirmed), Opens::Everything);
    keys_of(unconfirmed).shows("the new key is not confirmed yet");

    // The earlier key stays in force until the next one is confirmed.
    let mut rotated = cluster();
    cluster_keys(&mut rotated).unlock_key_kept_at_ms = 0;
    assert_eq!(disk(&rotated), Opens::Nothing);
}

#[test]
fn a_key_opens_something_only_with_what_it_encrypts() {
    let mut view = cluster();
    assert_eq!(opens(&view, "the unlock key"), Opens::Nothing);
    assert_eq!(opens(&view, "disk and unlock key"), Opens::Everything);
    assert_eq!(opens(&view, "a backup"), Opens::Nothing);
    assert_eq!(opens(&view, "backup and its key"), Opens::Backup(None));
    let backups = vec![BackupRecord { at_ms: NOW - DAY, ..BackupRecord::default() }];
    view.monitoring = Some(Monitoring { backups, ..Monitoring::default() });
    assert_eq!(opens(&view, "backup and its key"), Opens::Backup(Some(5)), "db_password was rotated since");
}

#[test]
fn a_value_that_a_rollback_has_restored_is_exposed_by_its_older_version() {
    let mut view = cluster();
    let backups = vec![BackupRecord { at_ms: NOW - DAY, ..BackupRecord::default() }];
    view.monitoring = Some(Monitoring { backups, ..Monitoring::default() });
    let file = view.file_records.values().find(|file| file.node_id == "id-wrk-1" && secrets::may_be_in_memory(file));
    let file = file.unwrap().clone();
    let play = keys_of(view);

    for (same_as, is_exposed) in [(0, false), (file.version, true)] {
        let old = Version { created_at_ms: NOW - 2 * DAY, ..testing::version(file.version, VersionState::Superseded) };
        let new = Version { created_at_ms: NOW, same_as, ..testing::version(99, VersionState::Current) };
        let secret = Secret { current: 99, versions: vec![old, new], ..testing::secret(&file.secret_id, "db") };
        for name in ["wrk-1", "backup and its key"] {
            let theft = play.model.screen_cache.keys.thefts.iter().find(|theft| theft.name == name).expect(name);
            assert_eq!(stolen::exposes(&play.model, theft, &secret), is_exposed, "{name}");
        }
    }
}

#[test]
fn a_certificate_opens_what_its_role_and_team_can_read() {
    let mut view = with_teams();
    add(&mut view, operator("max", OperatorRole::Operator, DAY));
    add(&mut view, operator("old", OperatorRole::Admin, -DAY));
    add(&mut view, Operator { team: "pay".into(), ..operator("pia", OperatorRole::Operator, DAY) });
    assert_eq!(opens(&view, "jo's certificate"), Opens::Everything);
    assert_eq!(opens(&view, "max's certificate"), Opens::Everything);
    assert_eq!(opens(&view, "pia's certificate"), Opens::Exactly(5), "three are owned, and two shared through api");
    assert_eq!(opens(&view, "kim's certificate"), Opens::Nothing);
    assert_eq!(opens(&view, "old's certificate"), Opens::Nothing);
    keys_of(view).hides("ben's");
}

#[test]
fn a_runners_token_opens_the_secrets_that_it_names() {
    let mut view = cluster();
    add(&mut view, runner("ci", "PAY_tls*"));
    add(&mut view, runner("keys", "*_key"));
    add(&mut view, Operator { identity: Some(JobIdentity::default()), ..runner("job", "*") });
    assert_eq!(opens(&view, "ci's token"), Opens::Exactly(2));
    assert_eq!(opens(&view, "keys's token"), Opens::Exactly(2));
    assert_eq!(opens(&view, "job's token"), Opens::Nothing);
    settings(&mut view).refuses_runners = true;
    assert_eq!(opens(&view, "ci's token"), Opens::Nothing);
}

#[test]
fn a_join_token_opens_nothing_once_it_has_expired_or_is_used_up() {
    let mut view = cluster();
    assert_eq!(opens(&view, "the manager token"), Opens::Everything);
    assert_eq!(opens(&view, "the worker token"), Opens::UpTo(5), "no service is granted smtp_key");
    for token in &mut settings(&mut view).join_tokens {
        match token.role() {
            Role::Manager => token.uses = token.max_uses,
            _ => token.expires_at_ms = NOW - 1,
        }
    }
    assert_eq!(opens(&view, "the manager token"), Opens::Nothing);
    assert_eq!(opens(&view, "the worker token"), Opens::Nothing);
}

#[test]
fn of_many_workers_only_those_with_the_most_secrets_are_listed() {
    let mut view = cluster();
    assert_eq!(opens(&view, "wrk-2"), Opens::Exactly(5), "a secret counts once, however many tasks have it");
    for number in 0..1000 {
        copy_node(&mut view, "id-wrk-1", &format!("idle-{number}"));
    }
    let mut play = keys_of(view);
    play.shows("1,002 workers");
    let rows = play.focus(ListId::Stolen).rows();
    assert_eq!(rows[7..12], ["wrk-1", "wrk-2", "idle-0", "idle-1", "idle-2"]);
    assert_eq!(rows.len(), 59);
}

#[test]
fn f_opens_the_fix_of_a_theft() {
    let fix = |view, name| shell(select_theft(&mut keys_of(view), name).keys("f"));
    assert_eq!(fix(unlocked(false), "a manager's disk"), "wardroom swarm update --autolock=true");
    assert_eq!(fix(cluster(), "a manager's disk"), "wardroom swarm unlock-key --rotate");
    assert_eq!(fix(cluster(), "backup and its key"), "wardroom swarm ca --rotate");
    assert_eq!(fix(cluster(), "the manager token"), "wardroom swarm join-token --rotate manager");
    assert_eq!(fix(cluster(), "wrk-1"), "wardroom node rm --force wrk-1");
    assert!(fix(cluster(), "jo's certificate").starts_with("wardroom operator renew"));

    let mut play = keys_of(cluster());
    select_theft(play.command("ro"), "wrk-1").hides("opens the fix");
    assert_eq!(selection::fix(&play.model), None);
}

#[test]
fn enter_opens_what_was_stolen() {
    let opened = |name| select_theft(&mut keys_of(cluster()), name).enter().model.screen().clone();
    assert_eq!(opened("wrk-2"), ScreenId::Node("id-wrk-2".into()));
    assert_eq!(opened("kim's certificate"), ScreenId::People);
    assert_eq!(opened("a backup"), ScreenId::Backups);
}

#[test]
fn the_arrows_and_the_filter_choose_the_value_and_r_rotates_it() {
    let mut view = cluster();
    view.secrets.get_mut("s-smtp_key").unwrap().name = "a_spare".into();
    view.managers.values_mut().for_each(|status| status.last_index = view.index);
    let mut play = keys_of(view);
    assert_eq!(values::selected_secret(&play.model).unwrap().name, "db_password", "it is in use");
    play.shows("v1: key destroyed");
    play.keys("<right>").shows("pay_tls_cert v1");
    play.filter("spare").shows("a_spare v1");
    play.last_row().act("rotate");
    assert!(shell(&play).contains("secret rotate") && shell(&play).contains("a_spare"), "{}", shell(&play));
    play.back().filter("nothing_like_it").shows("no secret matches");
}

#[test]
fn the_selected_manager_is_the_one_whose_layers_are_open() {
    let mut play = keys_of(troubled());
    play.shows("Disk key of mgr-1");
    play.keys("jj").shows("changing its key, step 4 of 6");
    play.shows("Disk key of mgr-2");
    assert_eq!(shell(play.act("rotate")), "wardroom swarm dek --rotate");
}

#[test]
fn certificates_that_need_attention_have_their_own_rows_and_the_verdict_of_people() {
    let mut view = cluster();
    add(&mut view, operator("ben", OperatorRole::Operator, 10 * DAY));
    let mut play = keys_of(view);
    assert_eq!(
        play.focus(ListId::Certificates).rows(),
        ["Root CA", "mgr-3", "ben", "2 managers", "2 workers", "jo, kim"]
    );
    let warned = |list| {
        let rows = lists::table(&play.model, list).rows().into_iter();
        rows.filter(|row| row.has_problem && row.key.starts_with("o-")).map(|row| row.key).collect::<Vec<_>>()
    };
    assert_eq!(warned(ListId::Certificates), warned(ListId::People));
    assert!(shell(play.select("ben").act("renew")).contains("operator renew"));
}

#[test]
fn a_certificate_that_lasts_longer_has_a_longer_bar() {
    let screen = keys_of(cluster()).screen();
    let (_, trusted) = screen.split_once("Who is trusted").unwrap();
    let bar = |name| trusted.lines().find(|line| line.contains(name)).unwrap().matches('=').count();
    assert!(0 < bar("mgr-3") && bar("mgr-3") < bar("jo, kim") && bar("2 workers") < bar("Root CA"), "{screen}");
}

#[test]
fn a_docker_swarm_shows_no_keys_that_it_does_not_have() {
    let mut play = keys_of(docker_swarm());
    for words in ["Master key", "Key of v", "backup", "1 month"] {
        play.hides(words);
    }
}

#[test]
fn every_part_is_drawn_at_every_size() {
    let new = ClusterView { cluster: cluster().cluster, ..ClusterView::default() };
    for view in [troubled(), with_seven_managers(), docker_swarm(), new] {
        let mut play = keys_of(view);
        for _ in 0..5 {
            for width in [40, 57, 72, 80, 110, 113] {
                for height in [10, 12, 15, 19, 24, 33] {
                    play.send(Msg::Resize(Size::new(width, height))).buffer();
                }
            }
            play.keys("<tab>");
        }
    }
}

#[test]
fn a_former_manager_does_not_count_as_an_empty_worker() {
    let mut view = cluster();
    let node = wardroom_view::members::workers(&view).next().unwrap().clone();
    let machine = wardroom_api::v1::SuspectMachine { node_id: node.id, ..Default::default() };
    view.cluster.as_mut().unwrap().suspect_machines.push(machine);
    assert_eq!(opens(&view, &node.hostname), Opens::Unknown);
}
