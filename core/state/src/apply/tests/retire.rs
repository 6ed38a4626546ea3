//! Tests the runs of a retire hook as logs of format 7 have them: which values it gets and when, and that none is lost
//! without a record.

use crate::command::{Command, RetireChange, UpdateSecret};
use crate::model::rotation::RotationPhase::{self, Done, Failed, RolledBack, RollingBack};
use crate::model::secret::VersionState;
use crate::testing::{Script, advance, create, expect, joiner, revoke, rotate, secret, service_id, spec};

fn retire(change: RetireChange) -> Command {
    Command::Retire { secret: secret("db"), change }
}

fn set_hook(name: Option<&str>) -> Command {
    retire(RetireChange::SetHook(name.map(str::to_owned)))
}

fn begin(version: u32) -> Command {
    retire(RetireChange::Begin { version })
}

fn end(version: u32, error: Option<&str>) -> Command {
    retire(RetireChange::End { version, error: error.map(str::to_owned) })
}

/// A rotation to version `number` with the value of version `of`.
fn rotate_back(number: u8, of: u8) -> Command {
    let Command::RotateSecret(mut rotation) = rotate("db", number) else { unreachable!("it is a rotation") };
    rotation.version.fingerprint = [of; 32];
    Command::RotateSecret(rotation)
}

fn pin(version: u32) -> Command {
    let mut spec = spec("old", &["db"]);
    spec.grants[0].pinned = Some(version);
    Command::CreateService { id: service_id("old"), spec }
}

/// `db` has a retire hook, and a rotation to version 2 that has gone through these phases.
fn rotated(phases: &[RotationPhase]) -> Script {
    let mut script = Script::new();
    for command in [Command::RaiseFormat { format: 7 }, create("db"), set_hook(Some("drop")), rotate("db", 2)] {
        script.play(command);
    }
    for phase in phases {
        script.play(advance("db", 2, *phase));
    }
    script
}

/// The versions for which the hook may run.
fn ready(script: &Script) -> Vec<u32> {
    (1..5).filter(|number| script.state.may_retire(&secret("db"), *number)).collect()
}

#[test]
fn the_old_value_is_retired_after_a_rotation_and_the_new_one_after_a_rollback() {
    assert_eq!(ready(&rotated(&[Done])), [1]);
    assert_eq!(ready(&rotated(&[RollingBack, RolledBack])), [2]);
    for unsettled in [&[][..], &[RollingBack], &[Failed], &[RollingBack, Failed]] {
        let mut script = rotated(unsettled);
        assert_eq!(ready(&script), [0; 0], "{unsettled:?}");
        assert!(script.play(begin(1)).starts_with("Conflict"));
    }
    let mut script = rotated(&[Failed]);
    script.play(rotate("db", 3));
    script.play(advance("db", 3, Done));
    assert_eq!(ready(&script), [1, 2], "the next rotation catches up");
}

#[test]
fn a_value_is_kept_until_it_is_retired_and_then_destroyed() {
    let mut script = rotated(&[Done]);
    script.play(Command::UpdateSecret(UpdateSecret {
        secret: secret("db"),
        labels: None,
        max_age_ms: None,
        keep_versions: Some(0),
        lease_ms: None,
        expected: None,
    }));
    expect(
        &script.play(Command::DestroyVersions { secret: secret("db"), versions: vec![1], why: String::new() }),
        "Precondition: version 1 of secret 'db' cannot be destroyed: its retire hook has not retired it",
    );
    script.play(begin(1));
    expect(&script.play(end(1, Some("503"))), "secret s-db\nsecret.retire.failed db [failed] v1: hook drop: 503");
    assert_eq!(script.version("db", 1), VersionState::Superseded);
    assert!(script.play(end(1, None)).starts_with("Conflict"), "no run has begun");
    script.play(begin(1));
    expect(
        &script.play(end(1, None)),
        "secret s-db
         secret.retire db [ok] v1, by hook drop
         secret.destroy db v1 [ok] retired at its provider",
    );
    assert!(ready(&script).is_empty() && script.state.retire_hooks()[&secret("db")].attempts.is_empty());
}

#[test]
fn a_value_that_is_current_again_or_pinned_is_not_retired() {
    let mut script = rotated(&[Done]);
    script.play(rotate_back(3, 1));
    script.play(advance("db", 3, Done));
    assert_eq!(ready(&script), [2]);
    script.play(pin(1));
    script.play(rotate("db", 4));
    script.play(advance("db", 4, Done));
    assert_eq!(ready(&script), [2], "v3 has the pinned value");
    script.play(Command::RemoveService { id: service_id("old") });
    assert_eq!(ready(&script), [2, 3]);
    script.play(begin(3));
    script.play(end(3, None));
    assert_eq!([1, 3].map(|number| script.version("db", number)), [VersionState::Destroyed; 2]);
}

#[test]
fn nothing_begins_to_use_a_value_while_the_hook_runs() {
    let mut script = rotated(&[Done]);
    script.play(begin(1));
    for command in [rotate_back(3, 1), pin(1), set_hook(None)] {
        expect(
            &script.play(command),
            "Precondition: the retire hook of secret 'db' is revoking the value of version 1; wait until the hook \
             finishes",
        );
    }
    script.play(rotate("db", 3));
    assert_eq!(ready(&script), [1], "a new leader repeats the run");
}

#[test]
fn versions_from_before_the_hook_are_left_alone() {
    let mut script = rotated(&[Done]);
    assert!(script.play(set_hook(None)).contains("[failed] v1: given up before it was retired"));
    script.play(rotate("db", 3));
    script.play(set_hook(Some("drop")));
    script.play(advance("db", 3, Done));
    assert_eq!(ready(&script), [2], "its rotation was still running");
    assert!(script.play(set_hook(Some("../x"))).contains("is not valid"));
}

#[test]
fn no_value_is_lost_without_a_record() {
    let mut script = rotated(&[Done]);
    let remove = || Command::RemoveSecret { secret: secret("db") };
    assert!(script.play(remove()).starts_with("Precondition: version 1 of secret 'db' is not retired yet"));
    assert!(script.play(revoke("db", Some(1))).contains("[failed] v1: revoked before it was retired"));
    let removed = script.play(remove());
    assert!(removed.starts_with("-secret") && removed.contains("[failed] v2: removed before it was retired"));
    assert!(script.state.retire_hooks().is_empty());
}

#[test]
fn a_restored_cluster_retires_nothing_until_the_old_one_is_gone() {
    let mut script = rotated(&[Done]);
    script.play(Command::ForceNewCluster { node: joiner("m9", "spare", 9) });
    assert_eq!(ready(&script), [0; 0]);
    script.play(Command::ConfirmOldClusterGone);
    assert_eq!(ready(&script), [1]);
}
