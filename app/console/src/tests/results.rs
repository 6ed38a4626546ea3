//! Tests that the result of a change stays true while it is shown.

use wardroom_api::ClusterView;
use wardroom_api::v1::TaskState;
use wardroom_commands::output::{Change, Outcome};
use wardroom_commands::verdict::VerdictInputs;

use super::fixture::{NOW, cluster};
use super::steps::on;
use crate::model::{FollowedChanges, Level, ScreenId};

fn refresh(followed: &mut FollowedChanges, view: &ClusterView, after_ms: i64) -> Option<(Level, String)> {
    followed.refresh(&VerdictInputs { view, records: Ok(&[]), now_ms: NOW + after_ms, has_stalled: false }, true)
}

#[test]
fn a_service_that_starts_late_is_no_longer_shown_as_late() {
    let mut late = cluster();
    let task = late.tasks.values_mut().find(|task| task.service_id == "v-api").unwrap();
    task.set_state(TaskState::Assigned);
    task.state_since_ms = NOW - 11_000;

    let mut followed = FollowedChanges::new(
        vec![Outcome::Accepted(0, Change::Service { id: "v-api".into(), earlier_update: None })],
        NOW,
    );
    let (level, text) = refresh(&mut followed, &late, 0).unwrap();
    assert!(level == Level::Warn && text.contains("assigned on"), "{text}");
    assert_eq!(refresh(&mut followed, &late, 500), None, "the delay is reported once");
    let recovered = Some((Level::Good, "api: every task is running and has its files".to_owned()));
    assert_eq!(refresh(&mut followed, &cluster(), 1_000), recovered);
}

#[test]
fn a_change_that_has_stalled_is_reported_once_and_then_leaves_the_screen() {
    let view = cluster();
    let change = Change::Rotation { id: "unknown".into(), secret_id: String::new(), is_cancelled: false };
    let mut followed = FollowedChanges::new(vec![Outcome::Accepted(0, change)], NOW);
    assert_eq!(refresh(&mut followed, &view, 0), None);
    assert_eq!(refresh(&mut followed, &view, 9_000), None);
    assert_eq!(refresh(&mut followed, &view, 10_000).unwrap().0, Level::Warn);
    assert_eq!(refresh(&mut followed, &view, 80_000), None);
    assert!(!followed.is_under_way() && !followed.is_visible(NOW + 80_000));
}

#[test]
fn a_change_that_is_complete_does_not_end_the_wait_for_an_earlier_one() {
    let mut play = on(ScreenId::Secrets);
    let change = Change::Rotation { id: "unknown".into(), secret_id: String::new(), is_cancelled: false };
    play.model.last_change = Some(FollowedChanges::new(vec![Outcome::Accepted(0, change)], NOW));
    play.keys(":scale api 5<enter>y").succeed(Outcome::Done("scaled".into()));
    assert!(play.model.visible_message().is_some_and(|message| message.text == "scaled"));
    assert!(play.model.last_change.is_some_and(|followed| followed.is_under_way()));
}

#[test]
fn a_change_reports_its_result_although_a_later_one_has_been_accepted() {
    let mut play = on(ScreenId::Secrets);
    let stalling = Change::Rotation { id: "unknown".into(), secret_id: String::new(), is_cancelled: false };
    let later = Change::Service { id: "v-api".into(), earlier_update: None };
    for change in [stalling, later] {
        play.model.follow_change(FollowedChanges::new(vec![Outcome::Accepted(0, change)], play.model.now_ms));
    }
    assert_eq!(play.model.visible_message().unwrap().level, Level::Good);
    play.model.now_ms += 10_000;
    play.model.refresh_progress();
    assert_eq!(play.model.visible_message().unwrap().level, Level::Warn);
    assert!(play.model.earlier_changes.is_empty());
}
