//! Tests which audit records are folded into one row.

use wardroom_api::v1::AuditRecord;

use super::fixture::{MINUTE, NOW, cluster};
use super::play::empty;
use crate::model::{AuditView, ScreenId};

#[test]
fn the_automatic_rotations_of_a_day_are_one_row() {
    let mut view = cluster();
    let record = |(sequence, actor): (u32, &str)| {
        let record = AuditRecord {
            sequence: sequence.into(),
            at_ms: NOW - (10 - i64::from(sequence)) * 5 * MINUTE,
            actor: actor.into(),
            action: "secret.rotate".into(),
            object: format!("key_{sequence}"),
            outcome: "ok".into(),
            ..AuditRecord::default()
        };
        (record.sequence, record)
    };
    view.audit = (1..).zip(["system", "system", "admin:jo", "system", "admin:kim"]).map(record).collect();
    let mut play = empty((80, 24));
    play.show(view);
    assert_eq!(play.open(ScreenId::Audit(AuditView::People)).rows(), ["11:39:11", "11:34:11", "11:29:11"]);
    play.shows("rotated key_4   > 2 more");
    assert_eq!(play.down().enter().rows().len(), 6);
}
