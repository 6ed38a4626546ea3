//! Tests how rotations start, advance, are replaced and roll back.

use crate::command::{Command, RotateSecret};
use crate::model::file_record::FileRecordState::{Erased, Present};
use crate::model::rotation::RotationPhase::{self, Done, Failed, RolledBack, Rolling, RollingBack, Verifying};
use crate::model::secret::VersionState;
use crate::refusal::RefusalKind;
use crate::testing::{Script, advance, create, expect, receipt, receipts, revoke, rotate};

#[test]
fn a_new_version_becomes_current_and_the_secret_keeps_its_name() {
    let mut script = Script::with_web(&["db"]);
    expect(
        &script.play(rotate("db", 2)),
        "secret s-db\nrotation r-db-2\nsecret.rotate db [ok] v1 -> v2 (db_v2), 12 bytes",
    );
    assert_eq!(script.version("db", 1), VersionState::Superseded);
    assert_eq!(script.version("db", 2), VersionState::Current);
    assert_eq!(script.state.find_secret("DB_v2").map(|secret| secret.name.as_str()), Ok("db"));
    let progress = &script.state.running_rotation(&crate::testing::secret("db")).unwrap().progress;
    assert_eq!((progress[0].tasks, progress[0].verified), (1, 0));
}

#[test]
fn invalid_rotations_are_refused() {
    let mut script = Script::new();
    let long = "x".repeat(62);
    script.play(create("db"));
    script.play(create("db_v2"));
    script.play(create(&long));
    let mut stale = rotate("db_v2", 2);
    if let Command::RotateSecret(RotateSecret { expected, .. }) = &mut stale {
        *expected = Some(1);
    }
    expect(&script.play(stale), "Conflict: update out of sequence");
    expect(
        &script.play(rotate("db", 2)),
        "AlreadyExists: secret db_v2 already exists, and version 2 of 'db' needs that name; remove it, or create 'db' \
         again under another name",
    );
    assert!(script.play(rotate(&long, 2)).contains("longer than 64 characters"));
    expect(&script.play(rotate("nope", 2)), "NotFound: secret s-nope not found");
    let kind = script.state.find_secret("nope").map_err(|refusal| refusal.kind());
    assert_eq!(kind.err(), Some(RefusalKind::NotFound));
}

#[test]
fn a_newer_rotation_replaces_a_running_one() {
    let mut script = Script::with_web(&["db"]);
    script.play(rotate("db", 2));
    expect(
        &script.play(rotate("db", 3)),
        "secret s-db
         rotation r-db-2
         rotation r-db-3
         rotation.failed db [failed] v1 -> v2: overtaken by the rotation to v3
         secret.rotate db [ok] v2 -> v3 (db_v3), 12 bytes",
    );
}

#[test]
fn old_versions_are_destroyed_once_no_worker_has_them() {
    let mut script = Script::with_web(&["db"]);
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
    for number in 2..=6 {
        script.play(rotate("db", number));
    }
    // One superseded version more than the limit, but the task still has the first one.
    script.play(rotate("db", 7));
    assert_eq!(script.version("db", 1), VersionState::Superseded);
    script.refresh("t1");
    let both = vec![receipt("t1", "db", 7, Present), receipt("t1", "db", 1, Erased)];
    expect(
        &script.play(receipts("n1", both)),
        "secret s-db
         -holding s-db v1 t1
         holding s-db v7 t1: Present, proven
         secret.deliver db v7 -> ember web.1 [ok] target db, proven
         secret.erase db v1 -> ember web.1 [ok] target db
         secret.destroy db v1 [ok] older than the newest 5 kept",
    );
    assert_eq!(script.version("db", 1), VersionState::Destroyed);
    assert_eq!(script.version("db", 2), VersionState::Superseded);
    script.play(advance("db", 7, RotationPhase::Done));
    script.play(rotate("db", 8));
    assert_eq!(script.version("db", 2), VersionState::Destroyed);
}

#[test]
fn a_rotation_is_done_only_when_every_task_has_verified_it() {
    let mut script = Script::with_web(&["db"]);
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Present)]));
    script.play(rotate("db", 2));
    let unproven =
        "Precondition: the rotation of 'db' is verified for only 0 of 1 tasks; wait for the remaining receipts";
    expect(&script.play(advance("db", 2, Done)), unproven);
    expect(&script.refresh("t1"), "task t1\nholding s-db v1 t1: Present, proven, owed\nholding s-db v2 t1: Pending");
    expect(&script.refresh("t1"), "");
    expect(&script.play(advance("db", 2, Verifying)), "rotation r-db-2");
    expect(&script.play(advance("db", 2, Verifying)), "");
    expect(&script.play(advance("db", 2, Done)), unproven);
    script.play(receipts("n1", vec![receipt("t1", "db", 2, Present), receipt("t1", "db", 1, Erased)]));
    expect(&script.play(advance("db", 2, Done)), "rotation r-db-2\nrotation.done db [ok] v1 -> v2");
    let over = "Conflict: rotation r-db-2 has finished; check the secret's current state";
    expect(&script.play(advance("db", 2, RollingBack)), over);
}

#[test]
fn a_rollback_makes_the_previous_version_current_again() {
    let mut script = Script::with_web(&["db"]);
    script.play(rotate("db", 2));
    script.refresh("t1");
    expect(
        &script.play(advance("db", 2, RollingBack)),
        "secret s-db\nrotation r-db-2\nrotation.rollback db [failed] v2 -> v1",
    );
    assert_eq!(script.version("db", 1), VersionState::Current);
    assert_eq!(script.version("db", 2), VersionState::Failed);
    expect(
        &script.play(advance("db", 2, Rolling)),
        "Conflict: rotation r-db-2 cannot change to that phase now; plan again",
    );
    script.refresh("t1");
    expect(
        &script.play(advance("db", 2, RolledBack)),
        "rotation r-db-2\nrotation.rollback db [ok] everything is back at v1",
    );
}

#[test]
fn a_rotation_cannot_be_rolled_back_to_a_revoked_version() {
    let mut script = Script::with_web(&["db"]);
    script.play(rotate("db", 2));
    script.play(revoke("db", Some(1)));
    assert!(script.play(advance("db", 2, RollingBack)).contains("cannot be rolled back"));
    expect(&script.play(advance("db", 2, Failed)), "rotation r-db-2\nrotation.failed db [failed] v1 -> v2");
    assert_eq!(script.version("db", 2), VersionState::Current);
}

#[test]
fn the_oldest_finished_rotations_are_forgotten() {
    let mut script = Script::with_web(&["db"]);
    for number in 2..=20 {
        script.play(rotate("db", number));
    }
    assert_eq!(script.state.rotations().len(), crate::apply::rotation::ROTATIONS_KEPT + 1);
}

#[test]
fn a_version_skips_the_names_of_other_secrets() {
    let mut script = Script::new().upgraded(6);
    for name in ["db", "db_v2", "DB_v3"] {
        script.play(create(name));
    }
    assert!(script.play(rotate("db", 2)).ends_with("v1 -> v4 (db_v4), 12 bytes"));
    assert_eq!(script.state.find_secret("db_v2").map(|secret| secret.name.as_str()), Ok("db_v2"));
}
