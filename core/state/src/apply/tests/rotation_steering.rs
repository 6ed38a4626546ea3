//! Tests how running rotations are paused, resumed and cancelled.

use crate::command::Command;
use crate::model::ids::RotationId;
use crate::model::rotation::RotationPhase::{Done, RollingBack};
use crate::model::rotation::RotationSteer::{self, Cancel, Pause, Resume};
use crate::model::secret::VersionState;
use crate::testing::{Script, advance, expect, revoke, rotate, secret};

fn steer(name: &str, number: u8, steer: RotationSteer) -> Command {
    Command::SteerRotation { rotation: RotationId::new(format!("r-{name}-{number}")), steer }
}

#[test]
fn a_rotation_is_paused_and_resumed_once() {
    let mut script = Script::with_web(&["db"]);
    script.play(rotate("db", 2));
    expect(&script.play(steer("db", 2, Pause)), "rotation r-db-2\nrotation.pause db [ok] v1 -> v2");
    expect(&script.play(steer("db", 2, Pause)), "");
    assert!(script.state.running_rotation(&secret("db")).unwrap().paused);
    expect(&script.play(steer("db", 2, Resume)), "rotation r-db-2\nrotation.resume db [ok] v1 -> v2");
    expect(&script.play(steer("db", 2, Resume)), "");
}

#[test]
fn a_cancelled_rotation_is_rolled_back_like_a_failed_one() {
    let mut script = Script::with_web(&["db"]);
    script.play(rotate("db", 2));
    script.play(steer("db", 2, Pause));
    expect(&script.play(steer("db", 2, Cancel)), "secret s-db\nrotation r-db-2\nrotation.cancel db [ok] v1 -> v2");
    let rotation = &script.state.rotations()[&RotationId::new("r-db-2")];
    assert_eq!((rotation.phase, rotation.paused), (RollingBack, false));
    assert_eq!(rotation.message, "cancelled by admin:root");
    assert_eq!(script.version("db", 1), VersionState::Current);
    assert_eq!(script.version("db", 2), VersionState::Failed);
    expect(
        &script.play(steer("db", 2, Pause)),
        "Precondition: the rotation of 'db' is already being rolled back; wait until the rollback has finished",
    );
}

#[test]
fn finished_rotations_and_those_without_a_previous_version_are_refused() {
    let mut script = Script::new();
    script.play(crate::testing::create("db"));
    expect(&script.play(steer("db", 2, Cancel)), "NotFound: rotation r-db-2 not found");
    script.play(rotate("db", 2));
    script.play(revoke("db", Some(1)));
    assert!(script.play(steer("db", 2, Cancel)).contains("cannot be rolled back"));
    script.play(advance("db", 2, Done));
    expect(
        &script.play(steer("db", 2, Resume)),
        "Conflict: rotation r-db-2 has finished; check the secret's current state",
    );
}
