//! Follows the way of a leaked value by keys alone, while one of its readers fails again and again.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Rotation, RotationPhase, Task, TaskState, Version, VersionState};

use super::fixture::{MINUTE, NOW, cluster};
use super::play::{Play, play};
use crate::model::ScreenId;

/// The task of `worker` fails.
fn failing() -> ClusterView {
    let mut view = cluster();
    let task = view.tasks.get_mut("t-worker.1").unwrap();
    *task = Task {
        state: TaskState::Failed.into(),
        state_since_ms: NOW - MINUTE,
        error: "exit code 1".into(),
        exit_code: 1,
        ..task.clone()
    };
    view
}

/// The secret was rotated, and the old value has this state.
fn rotated(state: VersionState) -> ClusterView {
    let mut view = failing();
    let secret = view.secrets.get_mut("s-pay_webhook_sig").unwrap();
    secret.versions.push(Version { number: 2, ..secret.versions[0].clone() });
    secret.versions[0].state = state.into();
    if state == VersionState::Destroyed {
        secret.versions[0].key_check.clear();
    }
    secret.current = 2;
    let rotation = Rotation {
        id: "r-2".into(),
        secret_id: secret.id.clone(),
        secret_name: secret.name.clone(),
        from: 1,
        to: 2,
        phase: RotationPhase::Done.into(),
        erases_old: true,
        started_at_ms: NOW - 2 * MINUTE,
        finished_at_ms: NOW - MINUTE,
        ..Rotation::default()
    };
    view.rotations.insert(rotation.id.clone(), rotation);
    view
}

fn home(view: ClusterView) -> Play {
    let mut play = play("");
    play.show(view);
    play
}

#[test]
fn the_plan_names_the_reader_that_keeps_a_leaked_value() {
    let mut play = home(failing());
    play.keys("4/webhook<enter>r");
    play.shows("! v1 is kept until worker is running");
    play.shows("is already failing: exit code 1");
}

#[test]
fn a_leaked_value_is_reported_until_it_is_gone_and_its_fix_is_one_key_away() {
    let message = "x the old value of pay_webhook_sig still exists: v1 is kept until worker";
    let mut play = home(rotated(VersionState::Superseded));
    play.shows(message);
    play.keys("4/webhook<enter>");
    play.shows("x erasure pending");
    play.keys("1f");
    play.shows("wardroom secret revoke pay_webhook_sig@1");
    assert_eq!(play.changes(), 0, "nothing is destroyed before its name is typed");
    let mut play = home(rotated(VersionState::Destroyed));
    play.hides("the old value");
}

#[test]
fn looking_at_a_secret_does_not_say_that_it_has_leaked() {
    let mut view = cluster();
    view.audit.clear();
    let mut play = home(view);
    play.keys("4/webhook<enter>X").shows("the value is still current");
    play.shows("if pay_webhook_sig v1 leaks");
}

#[test]
fn after_a_revocation_the_fix_follows_the_order_of_the_open_steps() {
    let mut view = failing();
    let secret = view.secrets.get_mut("s-pay_webhook_sig").unwrap();
    (secret.current, secret.versions[0].state) = (0, VersionState::Destroyed.into());
    view.audit.clear();
    let mut play = home(view);
    play.model.history.visit(ScreenId::Leak { secret: "pay_webhook_sig".into(), version: 1, is_result: true });
    play.recount();
    play.buffer();
    play.keys("g").shows("select another step for f: ");
    play.keys("f").shows("wardroom secret rotate pay_webhook_sig");
}

#[test]
fn a_revoked_secret_is_traced_in_all_its_versions() {
    let mut view = rotated(VersionState::Revoked);
    let secret = view.secrets.get_mut("s-pay_webhook_sig").unwrap();
    (secret.current, secret.versions[1].state) = (0, VersionState::Destroyed.into());
    let mut play = play("4");
    play.show(view);
    play.select("pay_webhook_sig").keys("X");
    assert!(matches!(play.model.screen(), ScreenId::Leak { version: 0, .. }));
}
