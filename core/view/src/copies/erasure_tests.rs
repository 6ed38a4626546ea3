//! Tests what counts as a copy that is left.

use wardroom_api::VersionScope;
use wardroom_api::v1::{Cluster, Node, Rotation, Secret, SecretValues, Task, VersionState};

use super::tests::unconfirmed_copy;
use super::*;
use crate::attention::visible_findings;
use crate::testing;

const REMOVED_AT: i64 = 25;

/// `db`, whose version N was created at N times 10. Each entry is a state, and the first version with that value.
fn view(versions: &[(VersionState, u32)]) -> ClusterView {
    let versions = (1..).zip(versions).map(|(number, (state, same_as))| Version {
        same_as: *same_as,
        created_at_ms: 10 * i64::from(number),
        ..testing::version(number, *state)
    });
    let secret = Secret { versions: versions.collect(), ..testing::secret("s", "db") };
    let node = Node { version: "0.5.0".into(), ..testing::node("n", "w1") };
    testing::view().with(secret).with(node).build()
}

fn file(version: u32, state: FileRecordState, erasure_pending: bool) -> FileRecord {
    let file = FileRecord {
        version,
        state: state.into(),
        erasure_pending,
        target: "db".into(),
        ..unconfirmed_copy(version, "")
    };
    FileRecord { task_name: "web.1".into(), never_confirmed: false, copy: None, ..file }
}

fn add(view: &mut ClusterView, file_record: FileRecord) {
    view.file_records.insert(file_record.id(), file_record);
}

fn erasing_rotation(from: u32) -> Rotation {
    let id = format!("r{from}");
    Rotation { id, secret_id: "s".into(), from, to: from + 1, erases_old: true, ..Rotation::default() }
}

const DESTROYED: (VersionState, u32) = (VersionState::Destroyed, 0);
const SUPERSEDED: (VersionState, u32) = (VersionState::Superseded, 0);
const CURRENT: (VersionState, u32) = (VersionState::Current, 0);

#[test]
fn a_value_is_left_while_another_version_has_it() {
    let mut view = view(&[SUPERSEDED, SUPERSEDED, (VersionState::Destroyed, 1), CURRENT]);
    add(&mut view, file(1, FileRecordState::Present, false));
    for erasure in [
        ErasureStatus::after_revoke(&view, "s", VersionScope::One(3)),
        ErasureStatus::after_rotation(&view, &erasing_rotation(3)),
    ] {
        let expected =
            ErasureStatus { remaining_versions: [1].into(), stored_versions: [1].into(), ..ErasureStatus::default() };
        assert_eq!(erasure, expected, "no receipt will come for a pinned file");
    }
}

#[test]
fn a_rotation_answers_for_what_earlier_ones_have_left() {
    let mut view = view(&[SUPERSEDED, DESTROYED, CURRENT]);
    assert!(ErasureStatus::after_rotation(&view, &erasing_rotation(2)).is_complete(), "v1 is kept for a rollback");
    add(&mut view, file(1, FileRecordState::Present, true));
    assert_eq!(
        ErasureStatus::after_rotation(&view, &erasing_rotation(2)).pending_locations,
        ["web.1 on w1 (v1)".to_owned()].into()
    );
    add(&mut view, file(1, FileRecordState::Erased, false));
    view.rotations.insert("r1".into(), erasing_rotation(1));
    assert_eq!(ErasureStatus::after_rotation(&view, &erasing_rotation(2)).stored_versions, [1].into());
}

#[test]
fn a_suspect_machine_may_have_the_values_of_its_time() {
    for (node_id, version, written_off, pending, lost) in [
        ("n", 2, None, 1, 0),
        ("gone", 2, None, 0, 1),
        ("gone", 0, Some(1), 0, 1),
        ("gone", 3, None, 0, 0),
        ("gone", 2, Some(2), 0, 0),
        ("gone", 2, Some(0), 0, 0),
    ] {
        let written_off = written_off.map(|version| SecretValues { secret_id: "s".into(), version });
        let machine = SuspectMachine {
            node_id: node_id.into(),
            since_ms: REMOVED_AT,
            written_off: written_off.into_iter().collect(),
            ..SuspectMachine::default()
        };
        let mut view = view(&[DESTROYED; 3]);
        view.cluster = Some(Cluster { suspect_machines: vec![machine], ..Cluster::default() });
        let erasure = ErasureStatus::after_revoke(&view, "s", VersionScope::from_proto(version));
        assert_eq!(
            (erasure.pending_locations.len(), erasure.lost_locations.len()),
            (pending, lost),
            "{node_id} v{version}"
        );
        assert_eq!(erasure.is_complete(), pending + lost == 0);
    }
}

#[test]
fn a_worker_of_an_earlier_release_may_keep_the_value_in_a_template() {
    let mut view = view(&[DESTROYED]);
    view.secrets.insert("u".into(), Secret { template_driver: "golang".into(), ..Secret::default() });
    view.tasks.insert("t".into(), Task { id: "t".into(), node_id: "n".into(), ..Task::default() });
    add(&mut view, file(1, FileRecordState::Erased, false));
    add(
        &mut view,
        FileRecord { secret_id: "u".into(), target: "url".into(), ..file(1, FileRecordState::Present, false) },
    );
    assert!(ErasureStatus::after_revoke(&view, "s", VersionScope::All).is_complete());
    view.nodes.values_mut().for_each(|node| node.version = "0.4.0".into());
    let location = "the template url of web.1 on w1, until that node is upgraded".to_owned();
    assert_eq!(ErasureStatus::after_revoke(&view, "s", VersionScope::All).pending_locations, [location].into());
    assert!(visible_findings(&view, 0).iter().any(|finding| finding.why == "web.1 on w1"));
}
