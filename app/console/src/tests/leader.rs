//! Tests a lost leader, a new leader, and a manager that is behind: the screen keeps the last facts, with their age.

use wardroom_api::v1::{Change, Changes, Election, ManagerLost, ManagerStatus, Snapshot, change, watch_message};
use wardroom_api::{CallError, ClusterView, FeedEvent};

use super::fixture::cluster;
use super::play::Play;
use super::steps::on;
use crate::model::{Link, ScreenId};
use crate::msg::Msg;

fn lose(play: &mut Play, node_id: &str) {
    let lost = ManagerLost { node_id: node_id.into(), reason: "no heartbeat".into() };
    play.feed(watch_message::Body::ManagerLost(lost), 18_842);
}

fn elect(play: &mut Play, node_id: &str, term: u64, gap_ms: u64) {
    let mut status = play.model.cluster.managers[node_id].clone();
    status.role = "leader".into();
    status.term = term;
    status.elections.push(Election { term, leader: node_id.into(), at_ms: play.now_ms, gap_ms });
    play.feed(watch_message::Body::Manager(status), 18_842);
}

fn snapshot(view: &ClusterView) -> watch_message::Body {
    let mut objects: Vec<_> = view.cluster.iter().cloned().map(Into::into).collect();
    objects.extend(view.nodes.values().cloned().map(Into::into));
    objects.extend(view.secrets.values().cloned().map(Into::into));
    watch_message::Body::Snapshot(Snapshot { objects, ..Snapshot::default() })
}

/// The content of the list of secrets, without the lines around it.
fn body(play: &mut Play) -> String {
    let screen = play.screen();
    screen.lines().skip(3).take(8).collect::<Vec<_>>().join("\n")
}

#[test]
fn without_a_leader_the_screen_keeps_the_facts_with_their_index_and_age() {
    let mut play = on(ScreenId::Secrets);
    // The first message names the leader.
    elect(&mut play, "id-mgr-2", 41, 0);
    let before = body(&mut play);
    lose(&mut play, "id-mgr-2");
    play.now_ms += 3200;
    play.send(Msg::Tick);
    play.shows("x no leader, 2/3 managers");
    play.shows("#18842, ");
    play.shows("no leader for 3 s: nothing can be changed until a manager is elected");
    assert_eq!(body(&mut play), before.replace('*', "?"), "nothing is blanked");
    let next = play.model.next_change_ms(play.now_ms).unwrap();
    assert!(next - play.now_ms <= 1000, "seconds are counted while nobody leads");
    play.now_ms += 120_000;
    play.send(Msg::Tick);
    play.shows("no leader for 2m");
    let aged = body(&mut play);
    let next = play.model.next_change_ms(play.now_ms).unwrap();
    assert!(next - play.now_ms > 1000, "and minutes later on");
    elect(&mut play, "id-mgr-1", 42, 412);
    play.shows("mgr-1 replaced mgr-2 as the leader, after 412ms without a leader");
    assert_eq!(body(&mut play).replace('*', "?"), aged, "nothing has moved");
}

#[test]
fn a_leader_change_within_one_frame_is_only_a_message() {
    let mut play = on(ScreenId::Cluster);
    elect(&mut play, "id-mgr-2", 41, 0);
    let mut old = play.model.cluster.managers["id-mgr-2"].clone();
    old.role = "follower".into();
    play.feed(watch_message::Body::Manager(old), 18_842);
    elect(&mut play, "id-mgr-1", 42, 85);
    play.shows("* 3/3 managers");
    play.shows("mgr-1 replaced mgr-2 as the leader, after 85ms without a leader");
    play.hides("no leader,");
    assert_eq!(play.model.messages.len(), 1);
}

#[test]
fn the_problem_list_distinguishes_no_leader_from_no_quorum() {
    let mut play = on(ScreenId::Cluster);
    lose(&mut play, "id-mgr-2");
    play.shows("no leader: 2 of 3 managers are reachable and are electing a leader");
    lose(&mut play, "id-mgr-1");
    play.shows("no quorum: 1 of 3 managers are reachable, so nothing can be changed");
}

#[test]
fn a_manager_without_a_quorum_does_not_lead() {
    let mut play = on(ScreenId::Cluster);
    elect(&mut play, "id-mgr-2", 41, 0);
    lose(&mut play, "id-mgr-1");
    play.shows("* mgr-2");
    lose(&mut play, "id-mgr-3");
    play.shows("x no quorum, 1/3 managers");
    play.shows("#18842, ");
    play.shows("a majority of the managers must be running");
    play.hides("* mgr-2");
    assert_eq!(play.model.problems[0].name, "quorum");
}

fn reconnect(play: &mut Play) {
    play.send(Msg::Feed(Box::new(FeedEvent::Lost(CallError::Unavailable("connection reset".into())))));
    play.send(Msg::Feed(Box::new(FeedEvent::Connected)));
}

/// The cluster from the view of a manager that is behind: one secret less, at an earlier index.
fn earlier() -> ClusterView {
    let mut view = cluster();
    view.index = 18_800;
    view.secrets.remove("s-smtp_key");
    view
}

#[test]
fn old_data_of_a_manager_that_is_behind_is_not_shown() {
    let mut play = on(ScreenId::Secrets);
    reconnect(&mut play);
    play.feed(snapshot(&earlier()), 18_800);
    play.shows("smtp_key");
    play.shows("#18842, ");
    play.shows("reconnecting: the connected manager is at");
    let smtp = cluster().secrets["s-smtp_key"].clone();
    let put = |name: &str| {
        let secret = wardroom_api::v1::Secret { name: name.into(), ..smtp.clone() };
        let change = Change { action: Some(change::Action::Put(secret.into())) };
        watch_message::Body::Changes(Changes { changes: vec![change] })
    };
    play.feed(put("smtp_older"), 18_820);
    play.shows("smtp_key");
    play.feed(put("smtp_newer"), 18_850);
    play.shows("smtp_newer");
    play.shows("live");
    assert!(play.model.lagging.is_none());
}

#[test]
fn a_restored_cluster_is_shown_after_a_while_with_a_message() {
    let mut play = on(ScreenId::Secrets);
    reconnect(&mut play);
    play.feed(snapshot(&earlier()), 18_800);
    assert_eq!(play.model.lagging.as_ref().unwrap().until_ms - play.now_ms, 3000);
    // The time without a connection does not count.
    reconnect(&mut play);
    play.now_ms += 60_000;
    play.send(Msg::Tick);
    play.shows("smtp_key");
    play.feed(watch_message::Body::Changes(Changes::default()), 18_801);
    play.now_ms += 3000;
    play.send(Msg::Tick);
    assert!(!play.screen().contains("smtp_key"));
    play.shows("the data reverted from change #18842 to #18801");
    assert_eq!(play.model.link, Link::Live);
}

#[test]
fn another_cluster_at_the_same_address_is_shown_at_once() {
    let mut play = on(ScreenId::Secrets);
    reconnect(&mut play);
    let mut view = earlier();
    if let Some(cluster) = &mut view.cluster {
        cluster.id = "c1".into();
        cluster.name = "fresh".into();
    }
    play.feed(snapshot(&view), 12);
    play.shows("fresh");
    assert_eq!((play.model.cluster.index, play.model.lagging.is_none()), (12, true));
}

#[test]
fn a_status_that_another_manager_passes_on_does_not_replace_a_later_one() {
    let mut play = on(ScreenId::Raft);
    let known = play.model.cluster.managers["id-mgr-2"].clone();
    let passed_on = ManagerStatus { at_ms: known.at_ms - 300, last_index: known.last_index - 1, ..known.clone() };
    play.feed(watch_message::Body::Manager(passed_on.clone()), 0);
    assert_eq!(play.model.cluster.managers["id-mgr-2"], known);
    // Its clock was set back, but it has a new term.
    let restarted = ManagerStatus { term: known.term + 1, ..passed_on };
    play.feed(watch_message::Body::Manager(restarted.clone()), 0);
    assert_eq!(play.model.cluster.managers["id-mgr-2"], restarted);
}
