//! Tests changes of a secret's policy.

use std::collections::BTreeMap;

use crate::command::{Command, UpdateSecret};
use crate::model::secret::VersionState;
use crate::testing::{Script, advance, create, expect, rotate, secret};

/// An update that changes nothing.
fn update() -> Command {
    Command::UpdateSecret(UpdateSecret {
        secret: secret("db"),
        labels: None,
        max_age_ms: None,
        keep_versions: None,
        lease_ms: None,
        expected: None,
    })
}

fn with_lease(ms: u64) -> Command {
    let mut command = update();
    if let Command::UpdateSecret(UpdateSecret { lease_ms, .. }) = &mut command {
        *lease_ms = Some(ms);
    }
    command
}

#[test]
fn only_the_given_fields_change() {
    let mut script = Script::new();
    script.play(create("db"));
    expect(&script.play(update()), "");
    expect(&script.play(with_lease(3_600_000)), "secret s-db\nsecret.update db [ok] lease none -> 1h");
    let all = Command::UpdateSecret(UpdateSecret {
        secret: secret("db"),
        labels: Some(BTreeMap::from([("tier".into(), "gold".into())])),
        max_age_ms: Some(86_400_000),
        keep_versions: Some(2),
        lease_ms: Some(0),
        expected: Some(script.state.find_secret("db").unwrap().version_index),
    });
    expect(
        &script.play(all.clone()),
        "secret s-db
         secret.update db [ok] new labels, max age none -> 1d, versions kept 5 -> 2, lease 1h -> none",
    );
    expect(&script.play(all), "Conflict: update out of sequence");
    let db = script.state.find_secret("db").unwrap();
    assert_eq!((db.max_age_ms, db.keep_versions, db.lease_ms, db.labels.len()), (86_400_000, 2, 0, 1));
}

#[test]
fn a_change_of_sensitivity_is_recorded_from_format_8() {
    let mut script = Script::new();
    script.play(create("db"));
    let label = |value: &str| {
        let Command::UpdateSecret(update) = update() else { unreachable!() };
        Command::UpdateSecret(UpdateSecret {
            labels: Some([("wardroom.sensitive".into(), value.into())].into()),
            ..update
        })
    };
    expect(&script.play(label("false")), "secret s-db\nsecret.update db [ok] new labels");
    script.play(Command::RaiseFormat { format: 8 });
    expect(&script.play(label("true")), "secret s-db\nsecret.update db [ok] new labels, sensitive false -> true");
}

#[test]
fn a_lease_is_off_or_within_its_limits() {
    let mut script = Script::new();
    expect(&script.play(with_lease(0)), "NotFound: secret s-db not found");
    script.play(create("db"));
    for ms in [1, 9_999, 365 * 86_400_000 + 1] {
        expect(
            &script.play(with_lease(ms)),
            "Invalid: a lease must be 0 (never expires) or between 10 seconds and 365 days",
        );
    }
    expect(&script.play(with_lease(10_000)), "secret s-db\nsecret.update db [ok] lease none -> 10s");
}

#[test]
fn keeping_fewer_versions_destroys_the_oldest_at_once() {
    let mut script = Script::new();
    script.play(create("db"));
    for number in 2..=4 {
        script.play(rotate("db", number));
        script.play(advance("db", number, crate::model::rotation::RotationPhase::Done));
    }
    let mut fewer = update();
    if let Command::UpdateSecret(UpdateSecret { keep_versions, .. }) = &mut fewer {
        *keep_versions = Some(1);
    }
    expect(
        &script.play(fewer),
        "secret s-db
         secret.update db [ok] versions kept 5 -> 1
         secret.destroy db v2 [ok] older than the newest 1 kept
         secret.destroy db v1 [ok] older than the newest 1 kept",
    );
    assert_eq!(script.version("db", 3), VersionState::Superseded);
}
