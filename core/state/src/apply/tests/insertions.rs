//! Tests the file records of values that templates insert, and of templates that cannot be expanded.

use crate::command::Receipt;
use crate::model::file_record::FileRecordState::{self, Erased, Failed, Present};
use crate::model::secret::VersionState;
use crate::testing::{self, Script, expect, inventory, receipt, receipts, revoke, rotate};

/// The receipt for a version of `db` inside the file `url`.
fn inserted(version: u8, state: FileRecordState) -> Receipt {
    Receipt { target: "url/../db".into(), ..receipt("t1", "db", version, state) }
}

fn with_template() -> Script {
    let mut script = Script::with_web(&["db", "url"]).upgraded(7);
    let files = vec![receipt("t1", "db", 1, Present), receipt("t1", "url", 1, Present), inserted(1, Present)];
    script.play(receipts("n1", files));
    script
}

#[test]
fn a_revoke_waits_for_the_copy_in_a_template() {
    let mut script = with_template();
    assert!(script.play(revoke("db", None)).ends_with("2 erasure receipts owed"));
    script.play(receipts("n1", vec![receipt("t1", "db", 1, Erased)]));
    assert_eq!(script.version("db", 1), VersionState::Revoked);
    expect(
        &script.play(receipts("n1", vec![inserted(1, Erased)])),
        "secret s-db
         holding s-db v1 t1: Erased
         secret.erase db v1 -> ember web.1 [ok] inserted into target url
         secret.destroy db v1 [ok] revoked, and no worker holds it",
    );
}

#[test]
fn the_copy_in_a_template_has_to_be_erased_when_the_value_or_the_template_goes() {
    let is_erasure_pending = |script: &Script| {
        script
            .state
            .file_records()
            .iter()
            .any(|(key, file_record)| key.insertion().is_some() && file_record.erasure_pending)
    };
    let mut script = with_template();
    assert!(!is_erasure_pending(&script));
    script.play(revoke("url", None));
    assert!(is_erasure_pending(&script));

    let mut script = with_template();
    script.play(rotate("db", 2));
    script.refresh("t1");
    assert!(is_erasure_pending(&script));
    script.play(testing::advance("db", 2, crate::model::rotation::RotationPhase::RollingBack));
    script.refresh("t1");
    assert!(!is_erasure_pending(&script), "the worker may never have seen the other version");
}

#[test]
fn a_worker_cannot_report_copies_of_what_it_was_not_given() {
    let mut earlier_format = Script::with_web(&["db", "url"]);
    expect(&earlier_format.play(receipts("n1", vec![inserted(1, Present)])), "");
    for (granted, node) in [(["db", "url"], "n2"), (["db", "key"], "n1"), (["key", "url"], "n1")] {
        let mut script = Script::with_web(&granted).upgraded(7);
        expect(&script.play(receipts(node, vec![inserted(1, Present)])), "");
    }
}

#[test]
fn an_inventory_keeps_the_reason_why_a_file_is_missing() {
    let mut script = Script::with_web(&["url"]).upgraded(7);
    script.play(receipts("n1", vec![receipt("t1", "url", 1, Failed)]));
    expect(&script.play(inventory("n1", Vec::new())), "");
}
