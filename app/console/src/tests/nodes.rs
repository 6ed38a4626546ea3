//! Tests the list of nodes: the last hour of each, and the selected one.

use wardroom_api::ClusterView;
use wardroom_api::audit::Event;
use wardroom_api::v1::{AuditRecord, FileRecord, NodeState, Task};

use super::fixture::{MINUTE, NOW, cluster};
use super::looks::looks;
use super::play::{Play, empty};
use crate::model::ScreenId;

/// wrk-1 was down from 40 to 20 minutes ago, and wrk-2 has been down for 4 minutes.
fn with_outages() -> ClusterView {
    let mut view = cluster();
    let changes = [(100, "wrk-1", "unknown", "ready"), (40, "wrk-1", "ready", "down"), (20, "wrk-1", "down", "ready")];
    let changes = changes.into_iter().chain([(4, "wrk-2", "ready", "down")]);
    view.audit.clear();
    for (sequence, (minutes, hostname, from, to)) in (1..).zip(changes) {
        let at_ms = NOW - minutes * MINUTE;
        let event = Event::NodeState { hostname, from, to, reason: "" };
        view.audit.insert(sequence, AuditRecord { sequence, at_ms, actor: "system".into(), ..event.into() });
        view.nodes.get_mut(&format!("id-{hostname}")).unwrap().state_since_ms = at_ms;
    }
    view.nodes.get_mut("id-wrk-2").unwrap().set_state(NodeState::Down);
    view
}

fn showing(view: ClusterView) -> Play {
    let mut play = empty((120, 40));
    play.show(view);
    play.theme = play.theme.in_ascii(false);
    play.open(ScreenId::Nodes);
    play
}

/// The signs of a node's time line, with each run as one.
fn last_hour(play: &mut Play, hostname: &str) -> String {
    let screen = play.screen();
    let line = screen.lines().find_map(|line| line.split_once(hostname)).unwrap().1;
    let mut symbols: Vec<char> = line.chars().filter(|symbol| "━╌─".contains(*symbol)).collect();
    symbols.dedup();
    symbols.into_iter().collect()
}

#[test]
fn a_lost_worker_has_its_look() {
    looks("nodes_lost", &with_outages(), |play| _ = play.open(ScreenId::Nodes).last_row());
}

#[test]
fn the_last_hour_shows_each_outage() {
    let mut play = showing(with_outages());
    assert_eq!(last_hour(&mut play, "wrk-1"), "━╌━");
    assert_eq!(last_hour(&mut play, "wrk-2"), "━╌");
}

#[test]
fn a_time_without_records_is_not_drawn_as_up() {
    let mut view = with_outages();
    view.audit.retain(|sequence, _| *sequence > 2);
    let mut play = showing(view);
    assert_eq!(last_hour(&mut play, "wrk-1"), "─╌━");
    assert_eq!(last_hour(&mut play, "mgr-3"), "─━", "nothing records the outages of a manager");
}

#[test]
fn the_selected_node_says_what_its_loss_means() {
    let mut play = showing(cluster());
    play.shows("2 of 3 managers keep the quorum");
    play.select("wrk-2").shows("no other node runs batch and worker");
    play.shows("other nodes run api and edge");
    let mut view = cluster();
    view.unreachable_managers.insert("id-mgr-3".into(), "no answer".into());
    let mut play = showing(view);
    play.shows("no quorum: nothing can change");
    play.select("mgr-3").shows("2 of 3 managers keep the quorum");
}

#[test]
fn the_steps_to_join_name_the_selected_token() {
    let mut play = showing(cluster());
    play.act("new").shows("the token for workers");
    play.down().shows("the token for managers");
}

#[test]
fn the_files_of_ended_tasks_are_listed_until_they_are_erased() {
    let mut view = with_outages();
    let file_records: Vec<_> =
        view.file_records.values().filter(|record| record.task_id == "t-worker.1").cloned().collect();
    for file_record in file_records {
        view.file_records.insert(file_record.id(), FileRecord { erasure_pending: true, ..file_record });
    }
    view.tasks.remove("t-worker.1");
    showing(view).select("wrk-2").shows("must be erased");
}

#[test]
fn a_worker_whose_tasks_have_no_files_lists_them() {
    let mut view = cluster();
    let bare: Vec<_> = view.tasks.values().map(|task| Task { files: Vec::new(), ..task.clone() }).collect();
    view.tasks = bare.into_iter().map(|task| (task.id.clone(), task)).collect();
    view.file_records = Vec::new().into_iter().collect();
    let mut play = empty((120, 40));
    play.show(view);
    play.open(ScreenId::Nodes).last_row();
    play.shows("| api.");
}

#[test]
fn without_a_leader_the_connected_manager_is_still_answering() {
    let mut play = showing(cluster());
    play.model.leadership.gone_since_ms = Some(NOW);
    let screen = play.screen();
    let says = |name, words| screen.lines().any(|line| line.contains(name) && line.contains(words));
    assert!(says("mgr-1", "answering") && says("mgr-2", "was ready"), "{screen}");
}
