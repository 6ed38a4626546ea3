//! Tests that the console claims no more than the cluster knows.

use wardroom_api::NodeMessage;
use wardroom_api::audit::{Event, Versions};
use wardroom_api::v1::{self, NodeState};

use super::fixture::cluster;
use super::play::{Play, play};

/// Shows a cluster in which every node that runs tasks has this state, and so has not reported to the leader.
fn with_silent_workers(state: NodeState, change_task: impl Fn(&mut v1::Task)) -> Play {
    let mut view = cluster();
    for node in view.nodes.values_mut().filter(|node| node.runs_tasks || node.role() == v1::Role::Worker) {
        node.set_state(state);
        node.message = NodeMessage::NotReported.to_string();
    }
    for mut task in view.tasks.values().cloned().collect::<Vec<_>>() {
        change_task(&mut task);
        view.tasks.insert(task.id.clone(), task);
    }
    let mut play = play("");
    play.show(view);
    play
}

#[test]
fn a_service_on_silent_workers_is_unknown() {
    let mut play = with_silent_workers(NodeState::Unknown, |_| {});
    play.keys("5").shows("0 of 3 ???");
    play.hides("running");
    play.keys("<enter>").shows("? last seen v4");
}

#[test]
fn nothing_is_confirmed_without_a_leader() {
    for screen in ["5", "8"] {
        let mut play = play(screen);
        play.shows("* running");
        play.model.leadership.gone_since_ms = Some(play.now_ms);
        play.shows("? running");
        play.hides("* running");
    }
}

#[test]
fn a_revocation_ends_the_first_steps() {
    let mut view = wardroom_api::ClusterView::default();
    let mut play = super::play::empty((80, 24));
    play.show(view.clone());
    assert!(play.model.first_steps().is_some());
    let (action, outcome) = ("secret.revoke".into(), "ok".into());
    view.audit.insert(1, v1::AuditRecord { sequence: 1, action, outcome, ..Default::default() });
    play.show(view);
    assert!(play.model.first_steps().is_none());
}

#[test]
fn an_orphaned_task_is_not_called_stopped_until_its_worker_has_been_back() {
    let orphaned_at = |state_since_ms: i64| {
        with_silent_workers(NodeState::Down, |task| {
            task.set_state(v1::TaskState::Orphaned);
            task.state_since_ms = state_since_ms;
        })
    };
    let view = cluster();
    let down_since_ms = || view.nodes.values().map(|node| node.state_since_ms);
    let mut play = orphaned_at(down_since_ms().max().unwrap());
    play.keys("8").shows("? unknown");
    play.hides("stopped task");
    orphaned_at(down_since_ms().min().unwrap() - 1).keys("8").shows("stopped task");
}

#[test]
fn nothing_is_starting_without_a_worker() {
    let mut play = with_silent_workers(NodeState::Down, |task| task.set_state(v1::TaskState::Orphaned));
    play.keys("5").shows("x no worker");
    play.hides("starting");
}

#[test]
fn the_console_wakes_up_when_a_wait_ends() {
    let mut play = play("");
    let now_ms = play.now_ms;
    let mut view = cluster();
    for mut task in view.tasks.values().cloned().collect::<Vec<_>>() {
        task.state_since_ms = now_ms;
        view.tasks.insert(task.id.clone(), task);
    }
    play.show(view);
    play.screen();
    let deadline_ms = play.model.service_deadline_ms.unwrap();
    assert_eq!(play.model.next_change_ms(deadline_ms - 1), Some(deadline_ms));
}

#[test]
fn a_rotation_does_not_say_that_a_stopped_manager_has_erased_the_old_value() {
    let mut view = cluster();
    let mut rotation = view.rotation_of_secret("s-db_password").unwrap().clone();
    rotation.set_phase(v1::RotationPhase::Done);
    view.rotations.insert(rotation.id.clone(), rotation);
    let last_index = view.managers["id-mgr-1"].last_index;
    let secret = view.secrets.get_mut("s-db_password").unwrap();
    secret.version_index = last_index + 9;
    for version in &mut secret.versions[..3] {
        version.set_state(v1::VersionState::Destroyed);
        version.key_check.clear();
        version.state_since_ms = i64::MAX / 2;
    }
    view.managers.values_mut().for_each(|status| status.last_index = last_index + 9);
    let mut play = play("");
    play.show(view.clone());
    play.keys("8<enter>").shows("The managers have erased v3");
    view.managers.get_mut("id-mgr-1").unwrap().last_index = last_index;
    view.unreachable_managers.insert("id-mgr-1".into(), "no heartbeat".into());
    play.show(view);
    play.hides("The managers have erased");
}

#[test]
fn a_plan_warns_of_full_disks() {
    let mut view = cluster();
    for status in view.managers.values_mut() {
        status.is_disk_full = true;
    }
    let mut play = play("");
    play.show(view);
    play.keys("nnew_key<enter>").shows("the managers' disks are full");
}

#[test]
fn a_manager_with_a_full_disk_is_not_counted_on() {
    let mut view = cluster();
    let follower = view.managers.values_mut().find(|status| status.role == "follower").unwrap();
    follower.is_disk_full = true;
    let mut play = play("");
    play.show(view);
    play.keys("6").shows("disk full");
    play.keys("2").shows("one more failure blocks all changes");
}

#[test]
fn a_grant_on_silent_workers_is_unknown() {
    let mut play = with_silent_workers(NodeState::Down, |_| {});
    play.keys("5]").shows("? unknown");
    play.hides("granted and read");
}

#[test]
fn a_stopped_manager_has_missed_only_later_destructions() {
    let mut view = cluster();
    let last_index = view.managers["id-mgr-1"].last_index;
    view.managers.values_mut().for_each(|status| status.last_index = last_index);
    let secret = view.secrets.get_mut("s-db_password").unwrap();
    secret.version_index = last_index + 9;
    (secret.versions[0].state_since_ms, secret.versions[1].state_since_ms) = (10, 30);
    let numbers = [secret.versions[0].number, secret.versions[1].number];
    view.audit = [(1, v1::AuditRecord { index: last_index, at_ms: 20, ..Default::default() })].into();
    view.unreachable_managers.insert("id-mgr-1".into(), "no heartbeat".into());
    let may_remain = |number| wardroom_view::managers::may_remain_on(&view, "s-db_password", number).is_some();
    assert_eq!(numbers.map(may_remain), [false, true]);

    // A version is marked as destroyed with its last erasure, but has lost its value with the revocation.
    view.secrets.get_mut("s-db_password").unwrap().versions[1].created_at_ms = 15;
    let revocation = Event::Revoked { versions: Versions::all("db_password"), note: "" }.into();
    view.audit.insert(1, v1::AuditRecord { index: last_index, at_ms: 20, ..revocation });
    assert_eq!(wardroom_view::managers::may_remain_on(&view, "s-db_password", numbers[1]), None);

    let destruction = Event::Destroyed { versions: Versions::one("db_password", numbers[1]), note: "" }.into();
    view.audit.insert(1, v1::AuditRecord { index: last_index, at_ms: 30, ..destruction });
    assert_eq!(wardroom_view::managers::may_remain_on(&view, "s-db_password", numbers[1]), None);
}

#[test]
fn an_open_plan_follows_the_tasks() {
    let mut play = play("4");
    play.select("pay_webhook_sig").keys("r").hides("already failing");
    let mut task = play.model.cluster.tasks["t-edge.1"].clone();
    task.set_state(v1::TaskState::Failed);
    super::map::put(&mut play, task);
    play.plan();
    play.shows("already failing");
}

#[test]
fn a_file_that_was_only_sent_is_not_in_memory() {
    let counts = wardroom_view::secret_index::FileCounts { verified: 8, sent: 4, ..Default::default() };
    assert!(crate::rows::lists::secrets::secret::files_cell(counts).text.to_plain_string().ends_with(" 8"));
}

#[test]
fn a_service_of_the_same_name_is_not_in_a_secret_s_history() {
    let mut view = cluster();
    let (sequence, last) = view.audit.last_key_value().map(|(sequence, last)| (sequence + 1, last.clone())).unwrap();
    let (action, object, outcome) = ("service.create".into(), "db_password".into(), "ok".into());
    view.audit.insert(sequence, v1::AuditRecord { sequence, action, object, outcome, ..last });
    let mut play = super::map::showing((120, 40), view);
    play.keys("4").select("db_password").keys("<enter>").shows("History");
    play.hides("created service");
}

#[test]
fn a_task_on_a_silent_worker_may_have_read_its_file() {
    let view = with_silent_workers(NodeState::Unknown, |_| {}).model.cluster;
    let mut file =
        view.file_records.values().find(|file| file.state() == v1::FileRecordState::Present).unwrap().clone();
    file.set_reading(v1::Reading::Watched);
    assert_eq!(wardroom_view::evidence::reading(&view, &file), v1::Reading::Unknown);
    assert_eq!(wardroom_view::evidence::reading(&cluster(), &file), v1::Reading::Watched);
}

#[test]
fn a_manager_that_hangs_has_erased_nothing_although_it_counts_as_reachable() {
    let mut view = cluster();
    let last_index = view.managers.values().map(|status| status.last_index).max().unwrap();
    view.audit.clear();
    view.secrets.get_mut("s-db_password").unwrap().version_index = last_index + 1;
    for status in view.managers.values_mut().filter(|status| status.node_id != "id-mgr-3") {
        status.last_index = last_index + 1;
    }
    let text = wardroom_view::managers::may_remain_on(&view, "s-db_password", 1);
    assert_eq!(text.as_deref(), Some("may still be on mgr-3"));
}
