//! Tests that the console says "erased" of no value that has an open copy, and writes such a copy off.

use wardroom_api::v1::{FileRecord, Rotation, RotationPhase, UnconfirmedCopy, VersionState};

use super::fixture;
use super::play::sized;

#[test]
fn a_lost_copy_is_shown_with_its_secret_until_it_is_written_off() {
    let mut view = fixture::cluster();
    let secret = view.secrets.values_mut().find(|secret| secret.name == "pay_tls_key").unwrap();
    let old = secret.versions.iter_mut().find(|version| version.number == 1).unwrap();
    old.set_state(VersionState::Destroyed);
    old.key_check.clear();
    let secret_id = secret.id.clone();
    let secret_name = secret.name.clone();
    let rotation = Rotation {
        id: "last".into(),
        secret_id: secret_id.clone(),
        from: 1,
        to: 2,
        phase: RotationPhase::Done.into(),
        erases_old: true,
        started_at_ms: fixture::NOW,
        finished_at_ms: fixture::NOW,
        ..Rotation::default()
    };
    view.rotations.insert(rotation.id.clone(), rotation);
    let place = "pay.1 on the removed node wrk-9";
    let copy = Some(UnconfirmedCopy { hostname: "wrk-9".into(), location: place.into(), ..UnconfirmedCopy::default() });
    let lost = FileRecord { secret_id, secret_name, version: 1, never_confirmed: true, copy, ..FileRecord::default() };
    view.unconfirmed_copies.insert(lost.id(), lost);

    let mut play = sized((120, 40), "");
    play.show(view);
    play.shows("the erasure of pay_tls_key was never confirmed");
    play.keys("4/pay_tls_key<enter><enter>");
    play.shows(place);
    play.shows("v1 may remain somewhere");
    play.keys("{write off}");
    play.shows("wardroom secret write-off pay_tls_key");
    assert_eq!(play.last_job().1.stage, wardroom_commands::output::Stage::Plan);
}
