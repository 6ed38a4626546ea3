//! Compares every screen with its stored picture in `snapshots/`, at 80x24, 120x40 and 200x60. `INSTA_UPDATE=always`
//! stores new pictures.

use wardroom_api::ClusterView;
use wardroom_api::v1::{
    FileRecordState, LogLine, NodeState, RotationPhase, RotationProgress, Service, Task, TaskState,
};

use super::fixture::{MINUTE, NOW, cluster};
use super::play::{Play, sized};
use crate::effect::Effect;
use crate::model::{AuditView, Link, ListId, ScreenId};
use crate::msg::Msg;

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (200, 60)];

/// Draws the console at each size, after `act`, and compares all pictures with the stored ones.
#[track_caller]
pub fn looks(name: &str, view: &ClusterView, act: impl Fn(&mut Play)) {
    let picture = |size: (u16, u16)| {
        let mut play = sized(size, "");
        play.show(view.clone());
        act(&mut play);
        format!("{}x{}\n{}", size.0, size.1, play.screen())
    };
    insta::assert_snapshot!(name, SIZES.map(picture).join("\n\n"));
}

#[test]
fn people_and_teams_show_what_they_reach() {
    looks("member", &super::teams::with_teams(), |play| _ = play.open(ScreenId::People));
    looks("teams", &super::teams::with_teams(), |play| _ = play.command("teams"));
}

#[test]
fn every_screen_has_its_look() {
    let look = |name, steps: fn(&mut Play) -> &mut Play| looks(name, &cluster(), |play| _ = steps(play));
    look("cluster", |play| play.open(ScreenId::Cluster));
    look("raft", |play| play.open(ScreenId::Raft));
    look("keys", |play| play.open(ScreenId::Keys));
    look("secrets", |play| play.open(ScreenId::Secrets));
    look("secret", |play| play.open(ScreenId::Secrets).enter());
    look("services", |play| play.open(ScreenId::Services));
    look("service", |play| play.open(ScreenId::Services).enter());
    look("matrix", |play| play.open(ScreenId::Services).act("access matrix"));
    look("nodes", |play| play.open(ScreenId::Nodes));
    look("node", |play| play.open(ScreenId::Nodes).last_row().enter());
    look("audit", |play| play.open(ScreenId::Audit(AuditView::People)));
    look("tasks", |play| play.open(ScreenId::Tasks).focus(ListId::Tasks));
    look("why", |play| play.open(ScreenId::Secrets).enter().act("why"));
    look("people", |play| play.open(ScreenId::People));
    look("due", |play| play.command("due"));
    look("join", |play| play.open(ScreenId::Nodes).act("new"));
    look("menu", |play| play.open(ScreenId::Secrets).act("more"));
    look("leak", |play| play.open(ScreenId::Secrets).act("trace leak"));
    look("rotate", |play| play.open(ScreenId::Secrets).down().act("rotate"));
    look("value", |play| play.open(ScreenId::Secrets).act("rotate").keys("<right><tab>secret"));
    look("columns", |play| play.open(ScreenId::Secrets).keys("C"));
    look("command", |play| play.keys(":"));
    look("search", |play| play.keys(":pay"));
    look("help", |play| play.open(ScreenId::Secrets).act("help"));
    look("manual", |play| play.command("manual secrets"));
}

/// The rotation of the test cluster, with 240 tasks on 12 workers, of which 148 have the new version.
fn travelling() -> ClusterView {
    let mut view = cluster();
    let service = view.services["v-api"].clone();
    let task = view.tasks["t-api.1"].clone();
    let file_record = view
        .file_records
        .values()
        .find(|record| record.task_id == task.id && record.secret_name == "db_password")
        .cloned();
    let worker = view.nodes["id-wrk-1"].clone();
    view.tasks.clear();
    view.file_records.clear();
    for number in 1..=12 {
        let name = format!("worker-{number}");
        let node = wardroom_api::v1::Node { id: format!("id-{name}"), hostname: name, ..worker.clone() };
        view.nodes.insert(node.id.clone(), node);
    }
    for number in 1..=240_u32 {
        let name = format!("api.{number}");
        let node_id = format!("id-worker-{}", (number - 1) / 20 + 1);
        let version = if number <= 149 { 4 } else { 3 };
        let mut task = Task { id: format!("t-{name}"), name: name.clone(), slot: number, node_id, ..task.clone() };
        task.files.iter_mut().for_each(|file| file.version = version);
        if number == 149 {
            task.state = TaskState::Starting.into();
            task.state_since_ms = NOW - 3000;
        } else {
            let held = wardroom_api::v1::FileRecord {
                node_id: task.node_id.clone(),
                task_id: task.id.clone(),
                task_name: name,
                version,
                ..file_record.clone().unwrap()
            };
            view.file_records.insert(held.id(), held);
        }
        view.tasks.insert(task.id.clone(), task);
    }
    view.services.get_mut(&service.id).unwrap().spec.as_mut().unwrap().replicas = 240;
    let rotation = view.rotations.get_mut("r-1").unwrap();
    rotation.started_at_ms = NOW - MINUTE;
    rotation.services = vec![RotationProgress {
        service_id: service.id,
        service_name: "api".into(),
        tasks: 240,
        verified: 148,
        settled: 140,
    }];
    view
}

#[test]
fn a_rotation_travels_from_task_to_task() {
    looks("rotation", &travelling(), |play| {
        play.open(ScreenId::Tasks).enter();
    });
    let mut play = sized((120, 40), "");
    play.show(travelling());
    play.open(ScreenId::Tasks).enter();
    play.shows("148 of 240 tasks");
    play.shows("about 37 s to go");
    play.shows("api.149 starting, for 3 s");
    play.keys("p");
    assert_eq!(play.confirmed(), ["rotation pause db_password"], "p pauses it");
}

/// The rotation of `db_password` has failed, and every task is back on the previous version.
fn went_back() -> ClusterView {
    let mut view = cluster();
    for task in view.tasks.values_mut() {
        task.files.iter_mut().filter(|file| file.secret_name == "db_password").for_each(|file| file.version = 3);
    }
    let held =
        view.file_records.values().filter(|record| record.secret_name == "db_password").cloned().collect::<Vec<_>>();
    for mut file_record in held {
        view.file_records.remove(&file_record.id());
        file_record.version = 3;
        view.file_records.insert(file_record.id(), file_record);
    }
    let rotation = view.rotations.get_mut("r-1").unwrap();
    rotation.phase = RotationPhase::RolledBack.into();
    rotation.message = "api.1 on id-wrk-2: exit code 3".into();
    rotation.finished_at_ms = NOW - 1000;
    rotation.services.iter_mut().for_each(|part| part.verified = 0);
    view
}

#[test]
fn a_rotation_that_went_back_says_why_and_where_the_tasks_are() {
    looks("rotation_back", &went_back(), |play| {
        play.open(ScreenId::Secrets).enter();
    });
    let mut play = sized((80, 24), "");
    play.show(went_back());
    play.open(ScreenId::Secrets).enter();
    play.shows("api.1 on wrk-2: exit code 3");
    play.shows("4 of 4 tasks, back on v3");
    let mut view = went_back();
    let failed = Task {
        id: "t-failed".into(),
        state: TaskState::Failed.into(),
        desired: TaskState::Shutdown.into(),
        state_since_ms: NOW - 2000,
        ..view.tasks["t-api.1"].clone()
    };
    view.tasks.insert(failed.id.clone(), failed);
    play.show(view);
    play.open(ScreenId::Tasks).enter();
    output(&mut play, vec![log(1, "api.1", "FATAL password authentication failed")]);
    play.shows("Last output of api.1");
    play.shows("FATAL password authentication failed");
}

/// While a rotation runs, replaced tasks still owe the erasure of a version that other tasks use.
#[test]
fn a_version_in_use_is_not_shown_as_to_be_erased() {
    let mut view = cluster();
    let held = view.file_records.values().find(|record| record.task_name == "batch.1").cloned().unwrap();
    let erasure_pending = wardroom_api::v1::FileRecord { task_id: "t-before".into(), erasure_pending: true, ..held };
    view.file_records.insert(erasure_pending.id(), erasure_pending);
    let mut play = sized((120, 40), "");
    play.show(view);
    play.open(ScreenId::Secrets).enter();
    play.shows("v3   * in use");
    play.shows("until v4 is verified");
    play.hides("files to erase");
}

fn log(at: i64, task: &str, text: &str) -> LogLine {
    LogLine {
        at_ms: NOW - MINUTE + at * 1000,
        task_id: format!("t-{task}"),
        task_name: task.into(),
        node_id: "id-wrk-1".into(),
        text: text.into(),
        ..LogLine::default()
    }
}

fn output(play: &mut Play, lines: Vec<LogLine>) {
    let Some(Effect::ReadLogs(request_id, _)) =
        play.effects.iter().rfind(|effect| matches!(effect, Effect::ReadLogs(..)))
    else {
        panic!("{:?}", play.effects)
    };
    let request_id = *request_id;
    play.send(Msg::LogLines(request_id, lines));
}

/// Earlier lines arrive task by task. One is longer than every screen.
fn lines() -> Vec<LogLine> {
    let long =
        format!("ERROR db: timeout after 5000ms, trying again  query=\"select {} from orders\"", "id, ".repeat(60));
    vec![
        log(1, "api.1", "GET /cart 200 12ms"),
        log(9, "api.1", "POST /pay 201 84ms  order=88213"),
        log(2, "api.2", "WARN pool: 9 of 10 connections in use"),
        log(5, "api.2", &long),
        LogLine { ended: true, ..log(7, "api.2", "exit code 1") },
        log(3, "api.3", "Timeout of the cache, ignored"),
    ]
}

#[test]
fn the_output_of_one_task_has_no_legend() {
    let mut play = sized((80, 24), "");
    output(play.open(ScreenId::Services).act("logs"), vec![log(1, "api.1", "GET /cart")]);
    play.shows("logs of api.1 wrk-1");
    play.shows("12:03:12  GET /cart");
}

#[test]
fn every_line_of_output_has_its_time_and_task() {
    let show = |keys: &'static str| {
        move |play: &mut Play| {
            play.open(ScreenId::Services).act("logs");
            output(play, lines());
            play.keys(keys);
        }
    };
    looks("logs", &cluster(), show(""));
    looks("logs_wrapped", &cluster(), show("W"));
    looks("logs_search", &cluster(), show("/timeout<enter>"));
    let mut play = sized((80, 24), "");
    show("/timeout<enter>")(&mut play);
    play.shows("match 2 of 2");
    play.keys("n");
    play.shows("match 1 of 2");
    play.keys("<right><right>");
    play.shows("12:03:16");
    play.hides("ERROR");
    play.keys("<left><left>W");
    play.shows("from orders");
}

#[test]
fn a_failed_task_is_shown_with_its_last_lines() {
    let mut view = cluster();
    let running = view.tasks["t-api.1"].clone();
    let failed = Task {
        id: "t-failed".into(),
        state: TaskState::Failed.into(),
        desired: TaskState::Shutdown.into(),
        error: "exit code 1".into(),
        state_since_ms: NOW - MINUTE,
        ..running
    };
    view.tasks.insert(failed.id.clone(), failed);
    let act = |play: &mut Play| {
        play.open(ScreenId::Services).enter();
        output(
            play,
            vec![log(1, "api.1", "connecting to db-2"), log(2, "api.1", "FATAL password authentication failed")],
        );
    };
    looks("service_failed", &view, act);
    let mut play = sized((80, 24), "");
    play.show(view);
    act(&mut play);
    let request = play.effects.iter().find_map(|effect| match effect {
        Effect::ReadLogs(_, request) => Some(request.clone()),
        _ => None,
    });
    assert_eq!(request.map(|request| (request.references, request.follow)), Some((vec!["t-failed".to_owned()], false)));
    play.shows("Last output of api.1");
    play.shows("FATAL password authentication failed");
    play.shows("1 stopped task");
}

#[test]
fn a_drained_node_has_nothing_in_memory() {
    let mut view = cluster();
    let on_node = view.file_records.values_mut().filter(|record| record.node_id == "id-wrk-2");
    on_node.for_each(|record| record.state = FileRecordState::Erased.into());
    looks("node_drained", &view, |play| {
        play.open(ScreenId::Nodes).last_row().enter();
    });
    let mut play = sized((80, 24), "");
    play.show(view);
    play.open(ScreenId::Nodes).last_row().enter();
    play.shows("no secrets in memory; 9 erased files (latest");
    play.hides("db_password");
    play.keys("<enter>");
    play.shows("db_password");
    play.keys("g<enter>");
    play.hides("db_password");
}

/// 408 secrets in six groups, and 60 services.
fn many() -> ClusterView {
    let mut view = cluster();
    let secret = view.secrets["s-session_seed"].clone();
    let service = view.services["v-worker"].clone();
    let held = view.file_records.values().find(|record| record.secret_name == "session_seed").cloned().unwrap();
    view.secrets.clear();
    view.file_records.clear();
    for number in 0..408_usize {
        let group = ["checkout", "ident", "payments", "report", "search", "web"][number % 6];
        let name = format!("prod_{group}_{number:04}_token");
        let secret = wardroom_api::v1::Secret { id: format!("s-{name}"), name: name.clone(), ..secret.clone() };
        let file_record = wardroom_api::v1::FileRecord {
            secret_id: secret.id.clone(),
            secret_name: name,
            erasure_pending: number == 7,
            ..held.clone()
        };
        view.file_records.insert(file_record.id(), file_record);
        view.secrets.insert(secret.id.clone(), secret);
    }
    for number in 0..60 {
        let mut service = Service { id: format!("v-{number}"), ..service.clone() };
        let spec = service.spec.as_mut().unwrap();
        spec.name = format!("ident-svc-{number:03}");
        for grant in &mut spec.grants {
            grant.secret_name = format!("prod_ident_{:04}_token", number * 6 + 1);
            grant.secret_id = format!("s-{}", grant.secret_name);
        }
        view.services.insert(service.id.clone(), service);
    }
    view
}

#[test]
fn hundreds_of_secrets_fit_on_a_screen() {
    looks("cluster_many", &many(), |_| {});
    looks("matrix_many", &many(), |play| {
        play.open(ScreenId::Services).act("access matrix").filter("prod_ident");
    });
    let mut play = sized((80, 24), "");
    play.show(many());
    for words in ["> prod_checkout_*", "68", "60 services are failing"] {
        play.shows(words);
    }
    looks("rotate_many", &many(), |play| {
        play.open(ScreenId::Secrets).filter("ident").keys("*r");
    });
    let mut play = sized((120, 40), "");
    play.show(many());
    play.open(ScreenId::Services).act("access matrix").filter("prod_ident");
    play.shows("prod_ident_0007_token");
}

#[test]
fn old_data_is_shown_with_its_age() {
    let age = |play: &mut Play| {
        play.model.link = Link::Stale { since_ms: play.now_ms, reason: "connection reset".into() };
        play.now_ms += 12_000;
        play.send(Msg::Tick);
    };
    looks("cluster_old", &cluster(), age);
    let mut play = sized((120, 40), "");
    age(&mut play);
    play.shows("change 18,842, 12 s old");
    play.hides("  live");
    let good = play.theme.style(crate::theme::Tone::Good).fg;
    assert!(play.buffer().content().iter().all(|cell| Some(cell.fg) != good), "nothing old is green");
}

#[test]
fn what_an_unreachable_worker_has_is_not_called_verified() {
    let mut view = cluster();
    view.nodes.get_mut("id-wrk-2").unwrap().state = NodeState::Down.into();
    let mut play = sized((200, 60), "");
    play.show(view);
    play.shows("files are on unreachable workers");
    play.hides("every file in memory is verified");
}

#[test]
fn a_docker_swarm_has_the_versions_whose_keys_it_does_not_report() {
    let mut view = cluster();
    let versions = view.secrets.values_mut().flat_map(|secret| &mut secret.versions);
    versions.for_each(|version| version.key_check.clear());
    view.managers.values_mut().for_each(|status| status.last_index = view.index);
    let mut play = sized((120, 40), "");
    play.show(view);
    play.open(ScreenId::Secrets).enter().enter();
    play.shows("kept on every manager");
    play.back().last_row().enter();
    play.shows("erased on the managers");
}
