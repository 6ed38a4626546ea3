//! Tests the map of the cluster.

use wardroom_api::ClusterView;
use wardroom_api::v1::{
    Change, Changes, FileRecord, FileRecordState, Node, NodeState, Object, Reading, Role, Rotation, RotationPhase,
    RotationProgress, Service, Task, TaskState, UpdateState, UpdateStatus, change, watch_message,
};

use super::fixture::cluster;
use super::looks::looks;
use super::play::{Play, empty};
use crate::effect::Effect;
use crate::model::motion::DURATION_MS;
use crate::model::{ListId, ScreenId};
use crate::msg::{Mouse, Msg};
use crate::rows::selection;
use crate::theme::{Theme, Tint};

pub(super) fn showing(size: (u16, u16), view: ClusterView) -> Play {
    let mut play = empty(size);
    play.show(view);
    play.buffer();
    play
}

/// Draws a frame after each key, as the event loop does. Returns the name of what is selected then.
fn press(play: &mut Play, keys: &[&str]) -> String {
    for key in keys {
        play.keys(&format!("<{key}>")).buffer();
    }
    selection::name(&play.model).unwrap_or_default()
}

pub(super) fn put(play: &mut Play, object: impl Into<Object>) {
    let index = play.model.cluster.index + 1;
    let put = Change { action: Some(change::Action::Put(object.into())) };
    play.feed(watch_message::Body::Changes(Changes { changes: vec![put] }), index);
}

fn after(play: &mut Play, ms: i64) -> String {
    play.now_ms += ms;
    play.send(Msg::Tick).screen()
}

fn file_record(play: &Play, task: &str, secret: &str) -> FileRecord {
    let mut file_records = play.model.cluster.file_records.values();
    file_records.find(|record| record.task_name == task && record.secret_name == secret).unwrap().clone()
}

/// The cluster with more workers. Every second one has a task of `api`, and the last one is down.
pub fn with_workers(count: u32) -> ClusterView {
    let mut view = cluster();
    let worker = view.nodes["id-wrk-1"].clone();
    let task = view.tasks["t-api.2"].clone();
    let files: Vec<FileRecord> =
        view.file_records.values().filter(|record| record.task_id == task.id).cloned().collect();
    for number in 3..=count {
        let node_id = format!("id-wrk-{number}");
        let state = if number == count { NodeState::Down } else { NodeState::Ready }.into();
        let node = Node { id: node_id.clone(), hostname: format!("wrk-{number}"), state, ..worker.clone() };
        view.nodes.insert(node_id.clone(), node);
        if number % 2 == 1 {
            continue;
        }
        let name = format!("api.{number}");
        let task = Task { id: format!("t-{name}"), name: name.clone(), node_id: node_id.clone(), ..task.clone() };
        for file in &files {
            let file = FileRecord {
                node_id: node_id.clone(),
                task_id: task.id.clone(),
                task_name: name.clone(),
                ..file.clone()
            };
            view.file_records.insert(file.id(), file);
        }
        view.tasks.insert(task.id.clone(), task);
    }
    view
}

fn one_machine() -> ClusterView {
    let mut view = cluster();
    view.nodes.retain(|id, _| id == "id-mgr-2");
    view.managers.retain(|id, _| id == "id-mgr-2");
    view.nodes.values_mut().for_each(|node| node.runs_tasks = true);
    view.tasks.values_mut().for_each(|task| task.node_id = "id-mgr-2".into());
    let files: Vec<FileRecord> = view.file_records.values().cloned().collect();
    view.file_records.clear();
    for file in files {
        let file = FileRecord { node_id: "id-mgr-2".into(), ..file };
        view.file_records.insert(file.id(), file);
    }
    view
}

#[test]
fn the_map_fits_one_machine_and_a_thousand() {
    looks("map_one", &one_machine(), |_| {});
    looks("map_cut", &with_workers(4), |_| {});
    looks("map_60", &with_workers(60), |_| {});
    looks("map_1000", &with_workers(1_000), |_| {});
}

#[test]
fn the_map_is_drawn_at_every_size() {
    let mut many_managers = with_workers(9);
    many_managers.nodes.values_mut().for_each(|node| node.role = Role::Manager.into());
    for view in [one_machine(), cluster(), with_workers(7), with_workers(200), many_managers] {
        let mut play = showing((80, 24), view);
        for size in (40..130).step_by(7).flat_map(|width| [10, 15, 18, 24, 33].map(|height| (width, height))) {
            play.send(Msg::Resize(size.into()));
            press(&mut play, &["tab", "down"]);
            play.shows("Map");
        }
    }
}

#[test]
fn only_the_workers_with_the_selected_secret_are_lit() {
    let mut play = showing((120, 40), with_workers(3));
    play.filter("session_seed");
    play.theme = Theme::new(false, "xterm", "truecolor").in_ascii(true);
    let good = play.theme.tint(Tint::Good).bg.unwrap();
    let buffer = play.buffer();
    let is_lit = |row: &&[ratatui::buffer::Cell]| row.iter().any(|cell| cell.bg == good);
    let lit = |row: &[ratatui::buffer::Cell]| -> String {
        row.iter().filter(|cell| cell.bg == good).map(ratatui::buffer::Cell::symbol).collect()
    };
    let lit: String = buffer.content().chunks(120).filter(is_lit).map(lit).collect();
    assert_eq!((lit.matches("session_seed").count(), lit.contains("db_password")), (3, false), "{lit}");
    play.shows("down for 3d");
}

#[test]
fn a_file_on_an_unreachable_worker_is_not_drawn_as_verified() {
    let mut play = showing((120, 40), with_workers(4));
    play.select("session_seed").shows("session_seed      ***?");
}

#[test]
fn an_unreachable_worker_is_shown_with_the_version_that_it_has_confirmed() {
    let mut play = showing((200, 60), with_workers(4));
    let old = FileRecord { erasure_pending: true, ..file_record(&play, "api.4", "session_seed") };
    let sent = FileRecord { version: 77, state: FileRecordState::Pending.into(), verified: false, ..old.clone() };
    put(&mut play, old);
    put(&mut play, sent);
    let task = play.model.cluster.tasks["t-api.4"].clone();
    put(&mut play, Task { state: TaskState::Orphaned.into(), ..task });
    after(&mut play, 5_000);
    play.select("session_seed").shows("session_seed is in 4 files (1 unknown)");
    play.hides("v77");
    play.hides("exited");
    play.shows("api.4 may still use 2 secrets; 2 secret files cannot be revoked");
}

#[test]
fn a_rotation_that_has_left_out_an_unreachable_task_is_not_shown_as_done() {
    let mut play = showing((120, 40), with_workers(4));
    let file = file_record(&play, "api.4", "session_seed");
    let service_id = play.model.cluster.tasks["t-api.4"].service_id.clone();
    let api = RotationProgress { service_id, service_name: "api".into(), tasks: 3, verified: 3, settled: 3 };
    let rotation = |to| Rotation {
        id: "r".into(),
        secret_id: file.secret_id.clone(),
        secret_name: "session_seed".into(),
        to,
        phase: RotationPhase::Done.into(),
        services: vec![api.clone()],
        ..Rotation::default()
    };
    put(&mut play, rotation(file.version + 1));
    play.keys("8").shows("? unconfirmed");
    play.shows("3 of 3 tasks, 1 more unreachable");
    put(&mut play, rotation(file.version));
    play.shows("3 of 3 tasks");
    play.hides("unconfirmed");
}

#[test]
fn a_rotation_is_planned_again_when_the_update_that_it_waits_for_ends() {
    let mut play = showing((120, 40), cluster());
    let api = |play: &Play, state: UpdateState| Service {
        update_status: Some(UpdateStatus { state: state.into(), ..UpdateStatus::default() }),
        ..play.model.cluster.service_named("api").unwrap().clone()
    };
    let (updating, completed) = (api(&play, UpdateState::Updating), api(&play, UpdateState::Completed));
    put(&mut play, updating.clone());
    let first_job = play.select("session_seed").keys("r").last_job().0;
    put(&mut play, updating);
    assert_eq!(play.last_job().0, first_job);
    put(&mut play, completed);
    assert_ne!(play.last_job().0, first_job);
}

#[test]
fn a_rotation_is_planned_again_when_a_task_first_reads_its_file() {
    let mut play = showing((120, 40), cluster());
    let file = file_record(&play, "api.2", "session_seed");
    put(&mut play, FileRecord { reading: Reading::Watched.into(), ..file.clone() });
    let first_job = play.select("session_seed").keys("r").last_job().0;
    put(&mut play, FileRecord { reading: Reading::Read.into(), ..file });
    assert_ne!(play.last_job().0, first_job);
}

#[test]
fn a_lost_worker_outdates_an_open_plan_and_is_counted_in_the_grants() {
    let mut play = showing((120, 40), cluster());
    let first_job = play.select("session_seed").keys("r").last_job().0;
    let worker = play.model.cluster.nodes["id-wrk-1"].clone();
    let lost_worker = Node { state: NodeState::Down.into(), ..worker.clone() };
    put(&mut play, lost_worker.clone());
    let second_job = play.last_job().0;
    assert_ne!(second_job, first_job);
    play.plan();
    put(&mut play, worker);
    assert_ne!(play.last_job().0, second_job, "its return outdates the plan too");
    put(&mut play, lost_worker);
    play.keys("<esc>5]").select("session_seed").shows(" unknown");
}

#[test]
fn a_file_that_was_only_sent_is_not_counted_as_in_memory() {
    let mut play = showing((200, 60), cluster());
    let file = file_record(&play, "api.2", "session_seed");
    let held = play.model.states.files_of_node("id-wrk-1").total();
    put(&mut play, FileRecord { target: "new".into(), state: FileRecordState::Pending.into(), ..file });
    play.select("session_seed").shows("session_seed is in 3 files on");
    play.shows(&format!("{held} files in memory, 1 under way"));

    let worker = play.model.cluster.nodes["id-wrk-1"].clone();
    let message = wardroom_api::NodeMessage::Disconnected.to_string();
    put(&mut play, Node { state: NodeState::Unknown.into(), message, ..worker });
    assert!(after(&mut play, 5_000).contains("wrk-1 unreachable for"), "{}", play.screen());
    play.hides("receiving");
    assert_eq!(play.model.states.total_files.unknown, held);
    play.keys("6").select("wrk-1").shows(&format!("it had {held} files, and was assigned more"));
}

#[test]
fn a_worker_without_a_granted_task_says_so() {
    let mut view = with_workers(3);
    view.nodes.get_mut("id-wrk-3").unwrap().state = NodeState::Ready.into();
    showing((120, 40), view).shows("does not have it");
}

#[test]
fn the_arrow_keys_reach_secrets_machines_and_tasks() {
    let mut play = showing((120, 40), cluster());
    assert_eq!(press(&mut play, &[]), "db_password");
    assert_eq!(press(&mut play, &["right"]), "mgr-1");
    assert_eq!(press(&mut play, &["right", "right", "right"]), "mgr-3");
    assert_eq!(press(&mut play, &["down"]), "wrk-2");
    assert_eq!(press(&mut play, &["down"]), "api.1");
    assert_eq!(press(&mut play, &["down", "down"]), "batch.1");
    assert_eq!(press(&mut play, &["left", "down"]), "api.2");
    play.act("restart").confirm();
    assert_eq!(play.confirmed(), ["service update --force api"]);
    let mut play = showing((80, 24), cluster());
    assert_eq!(press(&mut play, &["right", "down", "left"]), "db_password");
    press(&mut play, &["right", "enter"]);
    assert_eq!(*play.model.screen(), ScreenId::Node("id-wrk-1".into()));
}

#[test]
fn the_last_of_a_thousand_workers_can_be_selected_and_shows_its_tasks() {
    let mut play = showing((80, 24), with_workers(1_000));
    assert_eq!(press(&mut play, &["right", "end"]), "wrk-1000");
    play.shows("api.1000");
    assert_eq!(press(&mut play, &["tab"]), "api.1000");
}

#[test]
fn the_first_finding_is_fixed_with_one_key_from_the_secrets() {
    let mut view = cluster();
    view.managers.get_mut("id-mgr-2").unwrap().followers.iter_mut().for_each(|follower| follower.matched = 18_842);
    let mut play = showing((80, 24), view);
    play.send(Msg::Tick).act("copy");
    assert!(matches!(play.effects.last(), Some(Effect::Copy(copied)) if copied == "db_password"));
    play.keys("f").shows("Rotate pay_webhook_sig to v2");
}

#[test]
fn a_click_selects_a_machine() {
    let mut play = showing((120, 40), cluster());
    let place = play.model.machine_areas.last().unwrap().drawn_area;
    play.send(Msg::Mouse(Mouse::Click(place.as_position())));
    assert_eq!(selection::name(&play.model).as_deref(), Some("wrk-2"));
}

#[test]
fn a_delivery_travels_and_then_the_map_is_still() {
    let mut play = showing((120, 40), cluster());
    let arrived = FileRecord { version: 4, ..file_record(&play, "batch.1", "db_password") };
    put(&mut play, arrived);
    let frames = [0, 300, 300].map(|ms| after(&mut play, ms));
    assert!(frames[0] != frames[1] && frames[1] != frames[2], "{}", frames[1]);
    assert!(play.model.next_change_ms(play.now_ms).unwrap() <= play.now_ms + 100);
    let last = after(&mut play, 100);
    assert!(play.model.next_change_ms(play.now_ms).unwrap() > play.now_ms + 1_000, "no further frame is due");
    assert_eq!(after(&mut play, DURATION_MS), last);
}

#[test]
fn nothing_moves_without_an_event_or_with_motion_turned_off() {
    let mut play = showing((120, 40), cluster());
    let known = file_record(&play, "api.1", "db_password");
    put(&mut play, FileRecord { read_at_ms: 5, ..known.clone() });
    assert_eq!(play.model.motions.next_frame_ms(play.now_ms), None, "a read is no delivery");
    play.model.options.no_motion = true;
    put(&mut play, FileRecord { state: FileRecordState::Erased.into(), ..known });
    assert_eq!(play.model.motions.next_frame_ms(play.now_ms), None);
    play.shows("erased");
}

#[test]
fn an_erased_file_fades_and_its_secret_stays_selected() {
    let mut play = showing((120, 40), cluster());
    play.select("pay_tls_cert");
    for task in ["edge.1", "edge.2"] {
        let erased = FileRecord { state: FileRecordState::Erased.into(), ..file_record(&play, task, "pay_tls_cert") };
        put(&mut play, erased);
    }
    assert!(after(&mut play, DURATION_MS / 2).contains("......._cert"), "{}", play.screen());
    assert!(after(&mut play, DURATION_MS).contains("pay_tls_cert is not on any worker"));
    assert_eq!(play.model.selected(ListId::Memory), Some("s-pay_tls_cert"));
    play.shows("1 not on a worker");
}

#[test]
fn a_new_leader_slides_to_the_middle() {
    let mut play = showing((120, 40), cluster());
    let status = |play: &Play, id: &str| play.model.cluster.managers[id].clone();
    let same = status(&play, "id-mgr-2");
    play.feed(watch_message::Body::Manager(same), 0);
    let elected = wardroom_api::v1::ManagerStatus { role: "leader".into(), term: 42, ..status(&play, "id-mgr-1") };
    play.feed(watch_message::Body::Manager(elected), 0);
    let mut column = |ms| after(&mut play, ms).lines().nth(5).unwrap().find("* mgr-1").unwrap();
    let columns = [0, 400, 400, 400].map(&mut column);
    assert!(columns[0] < columns[1] && columns[1] < columns[2] && columns[2] == columns[3], "{columns:?}");
}

#[test]
fn a_value_inside_a_template_is_on_the_map() {
    let mut view = cluster();
    let file = view.file_records.values().next().unwrap().clone();
    let target = format!("{}/../smtp", file.target);
    let inserted =
        FileRecord { secret_id: "s-smtp_key".into(), secret_name: "smtp_key".into(), version: 1, target, ..file };
    view.insertions.insert(inserted.id(), inserted);
    let mut play = showing((120, 40), view);
    play.select("smtp_key").shows("smtp_key is in 1 file on 1 of 2 workers");
}

#[test]
fn an_empty_cluster_leads_through_the_first_steps() {
    let mut view = cluster();
    let secret = view.secrets["s-smtp_key"].clone();
    view.secrets.clear();
    view.services.clear();
    view.tasks.clear();
    view.file_records.clear();
    view.rotations.clear();
    looks("map_empty", &view, |play| {
        (play.model.options.offers_demo, play.model.has_started_empty) = (true, Some(true));
    });
    let mut play = empty((80, 24));
    play.model.options.offers_demo = true;
    play.show(view.clone());
    for text in ["> Create a secret", "wardroom stores secrets", "T demo with sample data", "mgr-2", "wrk-1"] {
        play.shows(text);
    }
    view.secrets.insert(secret.id.clone(), secret);
    play.show(view);
    play.shows("> Give it to a service   a");
    play.keys("a").confirm();
    assert!(play.confirmed()[0].starts_with("service create --name app --replicas 2 --secret smtp_key -- sh"));
}

#[test]
fn workers_without_the_selected_secret_shrink_and_can_be_selected() {
    let mut play = showing((120, 40), with_workers(14));
    play.select("pay_tls_cert").shows("edge.1");
    assert!(play.screen().lines().any(|line| line.contains("wrk-3 ") && line.contains("wrk-7 ")), "{}", play.screen());
    play.focus(ListId::Machines).buffer();
    assert!((0..12).any(|_| press(&mut play, &["down"]) == "wrk-13"), "{}", play.screen());
    play.hides("not on a worker");
}
