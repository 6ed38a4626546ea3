//! Tests the verdicts on rotations and revocations with small clusters.

use wardroom_api::v1::{
    BackupRecord, FileRecord, FileRecordState, Monitoring, Reading, Rotation, RotationPhase, RotationProgress, Secret,
    ServiceSpec, Task, TaskState, Version, VersionState,
};
use wardroom_view::testing;

use super::*;
use crate::fixture;

/// The secret `db` with versions in these states, and the service `web`, whose task on `w1` has read v1.
fn cluster(versions: &[VersionState], file: FileRecordState) -> ClusterView {
    let mut view = fixture::nodes(&[("n1", "w1")]);
    view.index = 9;
    let version = |(number, state): (u32, &VersionState)| Version {
        name: format!("db_v{number}"),
        created_at_ms: 1_000,
        state_since_ms: 5_000,
        ..testing::version(number, *state)
    };
    let versions: Vec<Version> = (1..).zip(versions).map(version).collect();
    let current =
        versions.iter().find(|version| version.state() == VersionState::Current).map_or(0, |version| version.number);
    view.secrets.insert("x".into(), Secret { current, versions, ..testing::secret("x", "db") });
    let grant = testing::grant("x", "db");
    let spec = ServiceSpec { grants: vec![grant], ..testing::spec("web", 4) };
    view.services.insert("s".into(), testing::service("s", spec));
    let task = Task { state: TaskState::Running.into(), ..testing::task("t", "s", "n1") };
    view.tasks.insert("t".into(), task);
    let file_record = FileRecord {
        node_id: "n1".into(),
        task_id: "t".into(),
        task_name: "web.1".into(),
        secret_id: "x".into(),
        version: 1,
        target: "db".into(),
        state: file.into(),
        erasure_pending: file == FileRecordState::Present && current == 0,
        reading: Reading::Read.into(),
        ..FileRecord::default()
    };
    view.file_records.insert(file_record.id(), file_record);
    view
}

fn judged(change: &Change, view: &ClusterView, has_stalled: bool) -> Verdict {
    Verdict::of(change, 9, &VerdictInputs { view, records: Ok(&[]), now_ms: 10_000, has_stalled })
}

fn revocation() -> Change {
    Change::Erasure {
        secret_id: "x".into(),
        secret_name: "db".into(),
        version: wardroom_api::VersionScope::All,
        order: 0,
    }
}

/// Adds a rotation from v1 to v2, and returns its change.
fn rotate(view: &mut ClusterView, phase: RotationPhase, edit: fn(&mut Rotation)) -> Change {
    let part = RotationProgress { service_id: "s".into(), tasks: 4, verified: 1, ..RotationProgress::default() };
    let mut rotation = Rotation {
        id: "r".into(),
        secret_id: "x".into(),
        secret_name: "db".into(),
        from: 1,
        to: 2,
        phase: phase.into(),
        services: vec![part],
        ..Rotation::default()
    };
    edit(&mut rotation);
    view.rotations.insert("r".into(), rotation);
    Change::Rotation { id: "r".into(), secret_id: "x".into(), is_cancelled: false }
}

fn rotated() -> ClusterView {
    cluster(&[VersionState::Superseded, VersionState::Current], FileRecordState::Present)
}

#[test]
fn a_rotation_has_time_to_watch_a_task_and_then_its_replacement() {
    let mut view = rotated();
    let spec = view.services.get_mut("s").unwrap().spec.as_mut().unwrap();
    spec.update = Some(wardroom_api::v1::RollSettings { monitor_ms: 60_000, ..spec.update_or_default() });
    let change = rotate(&mut view, RotationPhase::Rolling, |_| ());
    let State::UnderWay { stall_timeout } = judged(&change, &view, false).state else { panic!("it has ended") };
    assert!(stall_timeout > Duration::from_mins(2), "{stall_timeout:?}");
}

#[test]
fn a_revocation_warns_of_a_running_reader_and_of_a_backup() {
    let mut view = cluster(&[VersionState::Destroyed], FileRecordState::Erased);
    let backup = BackupRecord { at_ms: 2_000, file: "a.age".into(), hostname: "m1".into(), ..BackupRecord::default() };
    view.monitoring = Some(Monitoring { backups: vec![backup], ..Monitoring::default() });
    let verdict = judged(&revocation(), &view, false);
    assert_eq!(verdict.text, "db: revoked and destroyed, no task has a file with it");
    let notes: Vec<String> = verdict.notes.iter().map(Note::line).collect();
    assert_eq!(notes[0], "warning: restart the running programs that have read the value: web.1");
    assert_eq!(notes[2], "warning: 1 backup contains the value: 1 Jan 00:00 (a.age on m1)");
}

#[test]
fn unreadable_records_are_no_proof_that_no_backup_has_the_value() {
    let view = cluster(&[VersionState::Destroyed], FileRecordState::Erased);
    let inputs = VerdictInputs { view: &view, records: Err("no leader"), now_ms: 10_000, has_stalled: false };
    let verdict = Verdict::of(&revocation(), 9, &inputs);
    assert_eq!(verdict.notes[3].text, "cannot determine which backups contain the value: no leader");
}

#[test]
fn unreadable_records_are_no_proof_that_no_copy_was_written_off() {
    let view = cluster(&[VersionState::Destroyed], FileRecordState::Erased);
    let inputs = VerdictInputs { view: &view, records: Err("no leader"), now_ms: 10_000, has_stalled: false };
    let verdict = Verdict::of(&revocation(), 9, &inputs);
    assert_eq!(verdict.text, "db: revoked and destroyed");
    assert_eq!(verdict.notes[0].line(), "warning: cannot determine whether a copy was written off: no leader");
}

#[test]
fn an_erasure_without_its_receipt_stalls_and_names_the_task() {
    let view = cluster(&[VersionState::Revoked], FileRecordState::Present);
    assert_eq!(judged(&revocation(), &view, false).text, "db is revoked; waiting for 1 confirmation of its erasure");
    let error = judged(&revocation(), &view, true).into_result().unwrap_err();
    assert_eq!(error.message, "db is revoked, but the erasure is not confirmed yet: web.1 on w1");
    assert_eq!(error.exit, Exit::Timeout);
}

#[test]
fn an_erasure_that_waits_only_for_the_managers_says_so() {
    let view = cluster(&[VersionState::Revoked], FileRecordState::Erased);
    let error = judged(&revocation(), &view, true).into_result().unwrap_err();
    assert_eq!(error.message, "db is revoked, but the managers have not destroyed the value yet");
    assert_eq!(error.exit, Exit::Timeout);
}

#[test]
fn a_view_from_before_the_change_proves_nothing() {
    let view = ClusterView { index: 8, ..cluster(&[VersionState::Destroyed], FileRecordState::Erased) };
    assert!(judged(&revocation(), &view, false).is_under_way());
    assert_eq!(judged(&revocation(), &view, true).into_result().unwrap_err().exit, Exit::Timeout);
}

#[test]
fn a_rotation_notes_that_the_old_account_still_works() {
    use wardroom_api::v1::{Credential, CredentialStage};

    let notes_at = |stage: CredentialStage| -> Vec<String> {
        let mut view = rotated();
        view.secrets.get_mut("x").unwrap().credentials.push(Credential {
            secret_name: "db".into(),
            version: 1,
            accounts: vec!["app_1".into()],
            stage: stage.into(),
            ..Credential::default()
        });
        let change = rotate(&mut view, RotationPhase::Done, |_| {});
        judged(&change, &view, false).notes.into_iter().map(|note| note.text).collect()
    };
    let start = "the account app_1 of db v1 can still log in; the old credential works until 1 Jan 01:";
    let notes = notes_at(CredentialStage::InUse);
    assert!(notes.iter().any(|note| note.starts_with(start)), "{notes:?}");
    assert!(notes_at(CredentialStage::Disabled).iter().all(|text| !text.contains("app_1")));
}

#[test]
fn a_pinned_version_holds_up_its_erasure() {
    let mut view = rotated();
    view.services.get_mut("s").unwrap().spec.as_mut().unwrap().grants[0].pinned = 1;
    let change = rotate(&mut view, RotationPhase::Done, |rotation| rotation.erases_old = true);
    let State::UnderWay { stall_timeout } = judged(&change, &view, false).state else { panic!("v1 is still stored") };
    assert!(stall_timeout < DEFAULT_STALL_TIMEOUT);
    let text = judged(&change, &view, true).text;
    assert!(text.ends_with("v1 is not erased yet: the old value is kept until web no longer pins it"), "{text}");
}

#[test]
fn only_the_expected_end_of_a_rotation_is_a_success() {
    let end = |phase, is_cancelled| {
        let mut view = rotated();
        rotate(&mut view, phase, |rotation| rotation.message = "web.1 exited with 1".into());
        judged(&Change::Rotation { id: "r".into(), secret_id: "x".into(), is_cancelled }, &view, false).into_result()
    };
    assert!(end(RotationPhase::Done, false).is_ok() && end(RotationPhase::RolledBack, true).is_ok());
    assert_eq!(
        end(RotationPhase::RolledBack, false).unwrap_err().message,
        "the rotation of db to version 2 did not complete (rolled back): web.1 exited with 1"
    );
    assert_eq!(end(RotationPhase::Done, true).unwrap_err().exit, Exit::Conflict);
    assert!(end(RotationPhase::Failed, true).is_err());
}

#[test]
fn tasks_that_have_the_new_file_but_may_be_replaced_are_watched() {
    let mut view = rotated();
    let change = rotate(&mut view, RotationPhase::Rolling, |rotation| rotation.services[0].verified = 4);
    let error = judged(&change, &view, true).into_result().unwrap_err();
    assert!(error.message.contains("watching 4 tasks"), "{}", error.message);
}

#[test]
fn a_paused_rotation_stalls_at_once_and_says_how_to_continue() {
    let mut view = rotated();
    let change = rotate(&mut view, RotationPhase::Verifying, |rotation| rotation.paused = true);
    assert!(matches!(judged(&change, &view, false).state, State::UnderWay { stall_timeout: Duration::ZERO }));
    let error = judged(&change, &view, true).into_result().unwrap_err();
    assert_eq!(error.message, "the rotation of db to version 2 is paused: delivered to 1 of 4 tasks");
    let hint = error.hint.unwrap();
    assert!(hint.contains("rotation resume db") && hint.contains("rotation cancel db"), "{hint}");
}

#[test]
fn a_synced_swarm_has_no_time_limit_unless_it_is_stuck() {
    let timeout = |task: TaskState, edit: fn(&mut Rotation)| {
        let mut view = rotated();
        let spec = view.services.get_mut("s").unwrap().spec.as_mut().unwrap();
        spec.run.get_or_insert_default().set_executor(wardroom_api::v1::Executor::Swarm);
        view.tasks.insert("t".into(), Task { state: task.into(), ..testing::task("t", "s", "n1") });
        let change = rotate(&mut view, RotationPhase::Rolling, edit);
        let State::UnderWay { stall_timeout } = judged(&change, &view, false).state else { panic!("it is rolling") };
        stall_timeout
    };
    assert_eq!(timeout(TaskState::Running, |_| {}), NO_STALL_TIMEOUT);
    assert!(timeout(TaskState::Running, |rotation| rotation.services[0].settled = 4) < NO_STALL_TIMEOUT);
    assert_eq!(timeout(TaskState::Failed, |_| {}), DEFAULT_STALL_TIMEOUT);
    let block = |rotation: &mut Rotation| {
        rotation.message = wardroom_api::RotationMessage::SwarmBlocked { cause: "web is paused" }.to_string();
    };
    assert_eq!(timeout(TaskState::Running, block), DEFAULT_STALL_TIMEOUT);
}
