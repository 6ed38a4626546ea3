//! Tests that the result of a change stays true while it is shown.

use wardroom_api::v1::TaskState;
use wardroom_commands::output::{Change, Outcome};

use super::play::play;
use crate::model::{ChangeProgress, Level};

#[test]
fn a_service_that_starts_late_is_no_longer_shown_as_failed() {
    let play = play("");
    let (running, now_ms) = (&play.model.cluster, play.model.now_ms);
    let mut late = super::fixture::cluster();
    let task = late.tasks.values_mut().find(|task| task.service_id == "v-api").unwrap();
    task.set_state(TaskState::Assigned);
    task.state_since_ms = now_ms - 11_000;

    let mut change = ChangeProgress::new(vec![Outcome::Accepted(0, Change::Service { id: "v-api".into() })], now_ms);
    let (level, text) = change.refresh_progress(&late, now_ms).unwrap();
    assert!(level == Level::Bad && text.contains("assigned on"), "{text}");
    assert_eq!(change.refresh_progress(&late, now_ms + 500), None, "the failure is reported once");
    let recovered = Some((Level::Good, "api: every task is running and has its files".to_owned()));
    assert_eq!(change.refresh_progress(running, now_ms + 1_000), recovered);
}
