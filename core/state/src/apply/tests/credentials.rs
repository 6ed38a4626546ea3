//! Tests the life cycle of credentials: what each step records, and that a withdrawn value never comes back.

use crate::command::{Command, CredentialChange, RetireChange, Statements, StepResult, UpdateRetention};
use crate::model::credential::{CredentialKey, Identity, Kind, Stage};
use crate::model::rotation::RotationPhase::Done;
use crate::model::secret::{Schedule, VersionState};
use crate::store::State;
use crate::testing::{Script, advance, create, expect, revoke, rotate, secret, service_id, spec};

const CLOSED: StepResult = StepResult::Closed { sessions: 2 };

fn key(version: u32, kind: Kind) -> CredentialKey {
    CredentialKey { secret: secret("db"), version, kind }
}

fn account(own: &str, other: &str) -> Identity {
    Identity::Account { from: "pg:app".into(), names: [own.to_owned()].into(), others: [other.to_owned()].into() }
}

fn track(script: &mut Script, number: u32, identity: Identity) {
    let version = script.state.version(&secret("db"), number).unwrap().id.clone();
    script.play(Command::Credential(CredentialChange::Track { secret: secret("db"), version, identity }));
}

fn attempt(script: &mut Script, key: &CredentialKey, result: StepResult) -> String {
    script.play(Command::Credential(CredentialChange::Begin { key: key.clone() }));
    script.play(Command::Credential(CredentialChange::End { key: key.clone(), result }))
}

fn down() -> StepResult {
    StepResult::StillWorks { error: "down".into(), sql: Statements::new() }
}

/// `db` after a rotation from one account or key to another.
fn rotated(kind: Kind) -> Script {
    let mut script = Script::new();
    script.play(Command::RaiseFormat { format: 8 });
    script.play(create("db"));
    let identities = match kind {
        Kind::Account => [account("app_1", "app_2"), account("app_2", "app_1")],
        Kind::Key => {
            script.play(Command::Retire { secret: secret("db"), change: RetireChange::SetHook(Some("drop".into())) });
            [Identity::Key([1; 32]), Identity::Key([2; 32])]
        }
    };
    let [first, second] = identities;
    track(&mut script, 1, first);
    script.play(rotate("db", 2));
    track(&mut script, 2, second);
    script.play(advance("db", 2, Done));
    script
}

/// A rotation to version 3 with the value of version 1.
fn rotate_back() -> Command {
    let Command::RotateSecret(mut rotation) = rotate("db", 3) else { unreachable!("it is a rotation") };
    rotation.version.fingerprint = [1; 32];
    Command::RotateSecret(rotation)
}

#[test]
fn an_account_is_disabled_and_then_its_sessions_end() {
    let mut script = rotated(Kind::Account);
    let first = key(1, Kind::Account);
    expect(&attempt(&mut script, &first, down()), "secret s-db\nsecret.disable.failed db [failed] v1: app_1: down");
    expect(&attempt(&mut script, &first, down()), "secret s-db");
    expect(
        &attempt(&mut script, &first, StepResult::SessionsRemain { error: "denied".into(), sql: Statements::new() }),
        "secret s-db
         secret.disable db [ok] v1, app_1
         secret.disconnect.failed db [failed] v1: app_1: denied
         secret.destroy db v1 [ok] its database account is disabled",
    );
    assert!(script.play(rotate_back()).contains("account in version 1 of secret 'db' was disabled"));
    expect(&attempt(&mut script, &first, CLOSED), "secret s-db\nsecret.disconnect db [ok] v1, app_1: 2 sessions ended");
}

#[test]
fn nothing_begins_for_a_version_that_is_current_or_pinned() {
    let mut script = rotated(Kind::Key);
    let mut pinned = spec("old", &["db"]);
    pinned.grants[0].pinned = Some(1);
    script.play(Command::CreateService { id: service_id("old"), spec: pinned });
    for version in [1, 2] {
        attempt(&mut script, &key(version, Kind::Key), CLOSED);
        assert_eq!(script.state.credential(&key(version, Kind::Key)).unwrap().stage, Stage::InUse);
    }
}

#[test]
fn a_retired_key_never_becomes_current_again() {
    let mut script = rotated(Kind::Key);
    script.play(Command::Credential(CredentialChange::Begin { key: key(1, Kind::Key) }));
    assert!(script.play(rotate_back()).contains("is revoking the value of version 1"));
    attempt(&mut script, &key(1, Kind::Key), CLOSED);
    script.play(Command::Retire { secret: secret("db"), change: RetireChange::SetHook(None) });
    let with_newline = Command::Credential(CredentialChange::CheckNotRetired { secret: secret("db"), key: [1; 32] });
    for command in [rotate_back(), with_newline] {
        assert!(script.play(command).contains("the key of version 1 of secret 'db', which was revoked or retired"));
    }
}

#[test]
fn a_shredded_key_is_kept_until_its_hook_has_run_and_then_shredded_again() {
    let mut script = rotated(Kind::Key);
    let remove = || Command::RemoveSecret { secret: secret("db") };
    assert!(script.play(remove()).contains("to retire it, run `wardroom secret revoke db`"));
    script.play(Command::ShredSecret { secret: secret("db"), version: Some(2), expected: None });
    attempt(&mut script, &key(2, Kind::Key), down());
    assert_eq!((script.version("db", 2), script.state.keys().last_dek_order), (VersionState::Revoked, 1));
    attempt(&mut script, &key(2, Kind::Key), CLOSED);
    assert_eq!((script.version("db", 2), script.state.keys().last_dek_order), (VersionState::Destroyed, 2));
    assert_eq!(script.state.credential(&key(2, Kind::Key)).unwrap().retained_value, None);
    script.play(revoke("db", None));
    assert!(script.play(remove()).contains("version 1 of secret 'db' is not retired yet"));
    attempt(&mut script, &key(1, Kind::Key), CLOSED);
    script.play(remove());
    assert_eq!(script.state.credentials().count(), 0);
}

#[test]
fn the_steps_of_a_removed_secret_are_stored_until_they_are_done() {
    let mut script = rotated(Kind::Account);
    script.play(Command::RemoveSecret { secret: secret("db") });
    attempt(&mut script, &key(2, Kind::Account), down());
    let restarted = State::decode(&script.state.encode()).unwrap();
    assert_eq!((restarted.digest(), restarted.credentials_of_removed_secrets().count()), (script.state.digest(), 2));
    assert!(attempt(&mut script, &key(2, Kind::Account), CLOSED).contains("v2, app_1 and app_2: 2 sessions ended"));
    let secrets = &script.state.secrets;
    assert_eq!((secrets.credentials.len(), secrets.removed_with_credentials.len()), (0, 0));
    assert_eq!((secrets.rotate_hours.len(), secrets.same_values.len()), (0, 0));
}

#[test]
fn the_current_account_is_no_longer_managed_once_the_schedule_is_off() {
    let mut script = rotated(Kind::Account);
    let set = |schedule| {
        Command::UpdateRetention(UpdateRetention {
            secret: secret("db"),
            keep_ms: None,
            schedule: Some(schedule),
            expected: None,
        })
    };
    script.play(set(Some(Schedule::Follow { from: "pg:app".into(), every_ms: 60_000 })));
    script.play(set(None));
    let versions: Vec<u32> = script.state.credentials().map(|(key, _)| key.version).collect();
    assert_eq!(versions, [1]);
}

#[test]
fn an_account_that_is_issued_again_after_a_restore_leaves_the_other_one_to_be_disabled() {
    let mut script = rotated(Kind::Account);
    attempt(&mut script, &key(1, Kind::Account), CLOSED);
    script.play(rotate("db", 3));
    track(&mut script, 3, account("app_2", "app_1"));
    assert_eq!(script.state.credential(&key(2, Kind::Account)).unwrap().identity, account("app_1", "app_2"));
}
