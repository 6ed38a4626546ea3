//! Tests the screen of the replicated log.

use ratatui::layout::Position;
use wardroom_api::ClusterView;
use wardroom_api::v1::{AuditRecord, Follower, ManagerStatus, Node, Role, TermStart, watch_message};

use super::fixture::{MINUTE, NOW, cluster};
use super::looks::looks;
use super::play::{Play, empty};
use crate::model::{ListId, ScreenId};
use crate::msg::{Mouse, Msg};

fn showing(size: (u16, u16), view: ClusterView) -> Play {
    let mut play = empty(size);
    play.show(view);
    play.open(ScreenId::Raft);
    play
}

fn status<'a>(view: &'a mut ClusterView, name: &str) -> &'a mut ManagerStatus {
    view.managers.get_mut(&format!("id-{name}")).unwrap()
}

/// The first line with the manager's name, which has its cells.
fn cells(play: &mut Play, name: &str) -> String {
    play.screen().lines().find(|line| line.contains(name)).unwrap().to_owned()
}

/// mgr-1 led term 40 and was cut off with two entries that nobody else got. The leader has one new entry.
fn with_old_leader() -> ClusterView {
    let mut view = cluster();
    let terms = status(&mut view, "mgr-2").terms.clone();
    let old = status(&mut view, "mgr-1");
    old.terms.pop();
    (old.last_index, old.committed, old.term, old.at_ms) = (18_831, 18_829, 40, NOW - 6 * MINUTE - 1200);
    old.role = "leader".into();
    let follower = status(&mut view, "mgr-3");
    (follower.last_index, follower.committed, follower.terms) = (18_842, 18_842, terms);
    let leader = status(&mut view, "mgr-2");
    leader.last_index = 18_843;
    (leader.followers[0].matched, leader.followers[1].matched) = (0, 18_842);
    view.unreachable_managers.insert("id-mgr-1".into(), "no heartbeat".into());
    view
}

fn with_managers(count: u64) -> ClusterView {
    let mut view = cluster();
    let (node, follower) = (view.nodes["id-mgr-1"].clone(), view.managers["id-mgr-1"].clone());
    view.nodes.retain(|id, node| node.role() != Role::Manager || id == "id-mgr-2");
    view.managers.retain(|id, _| id == "id-mgr-2");
    status(&mut view, "mgr-2").followers.clear();
    for raft_id in 3..=count + 1 {
        let id = format!("id-mgr-{raft_id}");
        view.nodes.insert(id.clone(), Node { id: id.clone(), hostname: format!("mgr-{raft_id}"), ..node.clone() });
        view.managers.insert(id.clone(), ManagerStatus { node_id: id.clone(), ..follower.clone() });
        status(&mut view, "mgr-2").followers.push(Follower { raft_id, node_id: id, matched: 18_842 });
    }
    view
}

#[test]
fn logs_have_their_look() {
    looks("raft_old_leader", &with_old_leader(), |play| _ = play.open(ScreenId::Raft).keys("<left><left>"));
    looks("raft_seven", &with_managers(7), |play| _ = play.open(ScreenId::Raft));
}

#[test]
fn leader_has_every_committed_entry_even_if_its_status_is_older() {
    let mut view = cluster();
    let leader = status(&mut view, "mgr-2");
    (leader.last_index, leader.committed) = (18_840, 18_840);
    let mut play = showing((120, 40), view);
    assert!(cells(&mut play, "mgr-2").contains("18,842"), "{}", play.screen());
    play.shows("term 41, stored on mgr-1 and mgr-2");
}

#[test]
fn left_and_right_move_the_entry_and_up_and_down_the_manager() {
    let mut play = showing((120, 40), cluster());
    play.shows("Entry 18,841");
    play.shows("jo rotated db_password");
    play.shows("term 41, stored on mgr-1 and mgr-2");
    play.keys("<down>");
    assert_eq!(play.model.selected(ListId::Managers), Some("id-mgr-3"));
    play.keys("<right><right>").shows("Entry 18,842");
    play.keys(&"<left>".repeat(12)).shows("a new leader started its term with this entry");
    play.keys(&"<left>".repeat(30)).shows("Entry 18,800");
    play.shows("older than the audit records");
    play.shows("committed 18,842 >");
}

#[test]
fn the_selection_follows_new_changes_until_it_is_moved() {
    let mut play = showing((120, 40), cluster());
    let append = |play: &mut Play| {
        let mut leader = play.model.cluster.managers["id-mgr-2"].clone();
        leader.last_index += 1;
        leader.committed += 1;
        play.feed(watch_message::Body::Manager(leader), 18_842);
    };
    append(&mut play);
    play.shows("Entry 18,841");
    let change = play.model.cluster.audit[&90_411].clone();
    play.model.cluster.audit.insert(90_413, AuditRecord { sequence: 90_413, index: 18_843, ..change });
    append(&mut play);
    play.shows("Entry 18,843");
    play.keys("<right>").shows("internal state, such as the status of a task");
    append(&mut play);
    play.shows("Entry 18,844");
}

#[test]
fn a_follower_that_is_further_behind_than_the_cells_says_how_far() {
    let mut play = showing((80, 24), cluster());
    play.shows("214 entries behind");
    assert!(cells(&mut play, "mgr-3").ends_with("..| 18,628"));
}

#[test]
fn the_last_entries_of_a_leader_that_was_cut_off_stay_uncommitted() {
    let mut play = showing((120, 40), with_old_leader());
    assert!(cells(&mut play, "mgr-1").contains("## :: :: .."));
    assert!(cells(&mut play, "mgr-2").contains("##|::"));
    play.shows("2 entries of term 40 never committed; last known log, 11:58:09");
    play.keys("<right><right>").shows("not committed, so it has changed nothing");
    play.shows("mgr-2 was elected to replace mgr-1");
}

#[test]
fn entries_are_not_called_abandoned_or_committed_if_their_terms_are_unknown() {
    let mut view = with_old_leader();
    view.managers.values_mut().for_each(|status| status.terms.clear());
    let mut play = showing((120, 40), view);
    assert!(cells(&mut play, "mgr-1").contains("## :: :: .."));
    play.hides("never committed");
    play.hides("term 40 -");
}

#[test]
fn a_leader_that_was_cut_off_after_its_last_report_gets_no_invented_entries() {
    let mut view = with_old_leader();
    status(&mut view, "mgr-1").last_index = 18_829;
    let mut play = showing((120, 40), view);
    assert!(!cells(&mut play, "mgr-1").contains(':'));
    play.shows("13 entries behind; last known log, 11:58:09");
    play.shows("which can commit nothing");
}

#[test]
fn without_a_leader_the_last_entries_of_a_stopped_manager_are_unknown() {
    let mut view = cluster();
    status(&mut view, "mgr-2").role = "candidate".into();
    for name in ["mgr-1", "mgr-3"] {
        status(&mut view, name).last_index = 18_840;
        view.unreachable_managers.insert(format!("id-{name}"), "no heartbeat".into());
    }
    showing((120, 40), view).shows("stored on at least 1 of 3 managers");
}

#[test]
fn a_manager_that_never_reported_has_no_cells() {
    let mut view = with_old_leader();
    view.managers.remove("id-mgr-1");
    assert!(cells(&mut showing((120, 40), view), "mgr-1").contains("its log is unknown"));
}

#[test]
fn without_logs_the_managers_and_changes_are_listed() {
    let mut view = cluster();
    for status in view.managers.values_mut() {
        *status = ManagerStatus { node_id: status.node_id.clone(), role: status.role.clone(), ..Default::default() };
    }
    let mut play = showing((80, 24), view);
    play.shows("reachable");
    play.shows("jo rotated db_password");
    play.hides("committed");
}

#[test]
fn a_click_selects_a_manager() {
    let mut play = showing((120, 40), cluster());
    let y = play.screen().lines().position(|line| line.contains("mgr-3")).unwrap();
    play.send(Msg::Mouse(Mouse::Click(Position::new(40, y.try_into().unwrap()))));
    assert_eq!(play.model.selected(ListId::Managers), Some("id-mgr-3"));
}

#[test]
fn the_selected_manager_is_shown_at_every_size() {
    let mut short = with_managers(1);
    let only = status(&mut short, "mgr-2");
    (only.first_index, only.last_index, only.committed) = (0, 3, 3);
    only.terms = vec![TermStart { term: 1, index: 1 }];
    for (view, last) in [(short, "mgr-2"), (with_old_leader(), "mgr-3"), (with_managers(7), "mgr-8")] {
        for size in [(40, 10), (41, 13), (60, 17), (77, 35), (80, 24), (110, 30), (250, 70)] {
            let mut play = showing(size, view.clone());
            play.last_row().keys("<left><left>");
            assert!(cells(&mut play, last).contains('#'), "{size:?}");
        }
    }
}
