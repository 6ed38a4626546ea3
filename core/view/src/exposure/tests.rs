//! Tests who had a leaked value, and the steps that close the leak.

use wardroom_api::audit::ReceiptKind::{Delivery, Erasure, Read};
use wardroom_api::v1::{FileRecord, FileRecordState, VersionState};

use super::*;
use crate::history::index::tests::{change, receipt, records};
use crate::testing;

fn version(number: u32, state: VersionState, same_as: u32) -> Version {
    let at_ms = i64::from(number) * 600_000;
    Version { same_as, created_at_ms: at_ms, state_since_ms: 7_200_000, ..testing::version(number, state) }
}

fn view(versions: Vec<Version>) -> ClusterView {
    let current = versions.last().map_or(0, |newest| newest.number);
    let secret = Secret { current, versions, ..testing::secret("s", "db") };
    testing::view().with(secret).build()
}

fn exposure(view: &ClusterView, number: u32, records: &[AuditRecord]) -> Exposure {
    let records: Vec<&AuditRecord> = records.iter().collect();
    let leaked = LeakedVersion::find(view, "db", number, &records).expect("the test has made it");
    // Each record is an entry of its own.
    let indexed: Vec<_> =
        records.iter().map(|record| AuditRecord { index: record.sequence, ..(*record).clone() }).collect();
    Exposure::analyze(view, &leaked, &indexed.iter().collect::<Vec<_>>(), 0)
}

#[test]
fn the_report_names_holders_backups_and_the_file_that_is_left() {
    let mut view = view(vec![version(1, VersionState::Revoked, 0), version(2, VersionState::Current, 0)]);
    let left = FileRecord {
        node_id: "w2".into(),
        secret_id: "s".into(),
        version: 1,
        task_name: "api.1".into(),
        state: FileRecordState::Present.into(),
        erasure_pending: true,
        since_ms: 720_000,
        ..FileRecord::default()
    };
    view.file_records.insert(left.id(), left);
    let records = records(&[
        (5, receipt(Delivery, "db", 1, "w9", "of_an_earlier_secret.1")),
        (11, receipt(Delivery, "db", 1, "w1", "web.1")),
        (12, receipt(Delivery, "db", 1, "w2", "api.1")),
        (13, receipt(Delivery, "db", 1, "ci on [build](x)", "run.1")),
        (14, receipt(Erasure, "db", 1, "ci on [build](x)", "run.1")),
        (15, change("backup.read", "prod")),
        (21, receipt(Delivery, "db", 2, "w3", "mail.1")),
        (22, receipt(Erasure, "db", 1, "w1", "web.1")),
        (200, change("backup.read", "prod")),
    ]);
    assert!(exposure(&view, 1, &records).describe_period().ends_with("until now"));
    insta::assert_snapshot!(exposure(&view, 1, &records).to_markdown("prod", 86_400_000));
}

#[test]
fn a_value_that_came_back_leaks_in_both_versions() {
    let [destroyed, kept, current] = [VersionState::Destroyed, VersionState::Superseded, VersionState::Current];
    let back = view(vec![version(1, destroyed, 0), version(2, kept, 0), version(3, current, 1)]);
    let leak = exposure(&back, 1, &[]);
    assert_eq!((leak.version_names().as_str(), leak.destroyed_at_ms), ("v1 and v3", None));
    assert_eq!(leak.next_command(), Some("wardroom secret rotate --erase-old db"));
    assert_eq!(exposure(&back, 2, &[]).next_command(), Some("wardroom secret revoke db@2"));
    assert!(exposure(&view(vec![version(1, destroyed, 0), version(2, current, 0)]), 1, &[]).is_closed());
}

#[test]
fn several_destroyed_versions_are_dated_by_the_last() {
    let first = Version { state_since_ms: 3_600_000, ..version(1, VersionState::Destroyed, 0) };
    let view = view(vec![first, version(2, VersionState::Destroyed, 1), version(3, VersionState::Current, 0)]);
    let report = exposure(&view, 1, &[]).to_markdown("prod", 86_400_000);
    assert!(report.contains("v1 and v2, no later than 1 Jan 02:00"), "{report}");
}

#[test]
fn a_value_is_not_destroyed_while_an_unreachable_manager_has_missed_the_change() {
    let mut view = view(vec![version(1, VersionState::Destroyed, 0), version(2, VersionState::Current, 0)]);
    view.secrets.get_mut("s").unwrap().version_index = 20;
    let role = wardroom_api::v1::Role::Manager.into();
    view.nodes.insert("m".into(), wardroom_api::v1::Node { role, ..crate::testing::node("m", "m1") });
    view.unreachable_managers.insert("m".into(), "stopped".into());
    for (last_index, evidence) in [(19, Evidence::Unknown), (20, Evidence::Confirmed)] {
        view.managers.insert("m".into(), wardroom_api::v1::ManagerStatus { last_index, ..Default::default() });
        let step = exposure(&view, 1, &[]).steps.into_iter().find(|step| step.goal == Goal::Destroyed);
        assert_eq!(step.unwrap().evidence, evidence);
    }
}

#[test]
fn records_that_are_no_longer_kept_are_a_limit() {
    let view = view(vec![version(1, VersionState::Current, 0)]);
    let mut records = records(&[(10, change("secret.create", "db")), (90, receipt(Read, "db", 1, "w1", "web.1"))]);
    let says_so =
        |records: &[AuditRecord]| exposure(&view, 1, records).limitations.concat().contains("only since 1 Jan 01:30");
    assert!(!says_so(&records));
    records[1].sequence = 20_000;
    assert!(says_so(&records));
}
