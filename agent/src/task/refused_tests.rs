//! Tests what happens to a running task's files when a new set cannot be published. Files and time are simulated.

use tokio::time::{Instant, timeout};
use wardroom_api::v1::{FileRecordState, TaskState};
use wardroom_keys::receipt_digest;

use super::fixture::{KEY, file, test_worker, value, version_id, wanted};
use super::*;
use crate::assignments::Desired;
use crate::assignments::tests::Change;
use crate::files::Target;
use crate::ids::{SecretId, TaskId};

const ALWAYS: u32 = u32::MAX;

#[tokio::test(start_paused = true)]
async fn i6_a_removed_file_is_erased_even_if_no_new_set_can_be_written() {
    let mut test = test_worker();
    test.running(vec![file("a", 1), file("b", 2)]).await;
    test.files.fail_publish(ALWAYS);
    let begun = Instant::now();
    test.send(vec![Change::Task(wanted(Desired::Running, vec![file("b", 2)])), Change::ValueRemoved(version_id(1))]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
    assert_eq!(begun.elapsed(), Duration::ZERO, "a revoke waits for nothing");
    assert!(!test.files.contains(&value(1)));
    assert_eq!(test.files.targets(&TaskId::new("t1")), ["b"], "what is wanted stays");
    assert_eq!(test.received.state("t1"), Some(TaskState::Running));
    let more = timeout(Duration::from_secs(60), test.outbox.next("session")).await;
    assert!(more.is_err(), "the order is carried out: {:?}", more.unwrap());
}

#[tokio::test(start_paused = true)]
async fn i6_a_revocation_during_a_rotation_needs_no_free_memory() {
    let mut test = test_worker();
    test.running(vec![file("a", 1), file("b", 2)]).await;
    // The set from before the rotation still exists, and also contains the file.
    test.assign(Desired::Running, vec![file("a", 1), file("b", 3)]);
    test.until(|received| received.file_record("t1", 3, "b") == Some(FileRecordState::Present)).await;
    test.files.fail_publish(ALWAYS);
    let begun = Instant::now();
    test.assign(Desired::Running, vec![file("b", 3)]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
    assert_eq!(begun.elapsed(), Duration::ZERO);
    assert!(!test.files.contains(&value(1)), "no set has it any more");
}

#[tokio::test(start_paused = true)]
async fn a_file_is_erased_if_another_secret_gets_its_target() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.files.fail_publish(1);
    let other = AssignedFile { secret: SecretId::new("other"), ..file("a", 2) };
    test.assign(Desired::Running, vec![other]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
    assert!(!test.files.contains(&value(1)));
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Present)).await;
}

#[tokio::test(start_paused = true)]
async fn publishing_a_set_is_retried_without_a_new_order() {
    let mut test = test_worker();
    test.running(vec![file("a", 1), file("b", 2)]).await;
    test.files.fail_publish(4);
    test.assign(Desired::Running, vec![file("b", 3)]);
    test.until(|received| {
        received.file_record("t1", 3, "b") == Some(FileRecordState::Failed)
            && received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)
    })
    .await;
    let visible = test.files.read(&TaskId::new("t1"), &Target::parse("b").unwrap());
    assert!(visible.unwrap().equals(&value(2)), "the version before, until there is room");
    test.until(|received| received.file_record("t1", 3, "b") == Some(FileRecordState::Present)).await;
    test.until(|received| received.file_record("t1", 2, "b") == Some(FileRecordState::Erased)).await;
    test.until(|received| received.tasks["t1"].error.is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_file_that_was_never_written_counts_as_erased_when_its_managers_have_ended_the_task() {
    let mut test = test_worker();
    test.files.fail_publish(1);
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Rejected)).await;
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Failed));
    test.reconnect_with(vec![Change::Task(wanted(Desired::Stopped, vec![file("a", 1)]))]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
}

#[tokio::test(start_paused = true)]
async fn a_failure_that_repeats_is_reported_once() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.files.fail_publish(ALWAYS);
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| {
        received.file_record("t1", 2, "a") == Some(FileRecordState::Failed) && !received.tasks["t1"].error.is_empty()
    })
    .await;
    let more = timeout(Duration::from_secs(600), test.outbox.next("session")).await;
    assert!(more.is_err(), "{:?}", more.unwrap());
}

#[tokio::test(start_paused = true)]
async fn a_value_that_arrives_late_is_used() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.send(vec![Change::Task(wanted(Desired::Running, vec![file("a", 2)]))]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Failed)).await;
    // A new session sends the value again, and the task unchanged.
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Present)).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_erasure_from_the_visible_set_is_reported_and_retried() {
    let mut test = test_worker();
    test.running(vec![file("a", 1), file("b", 2)]).await;
    test.files.fail_publish(ALWAYS);
    test.files.fail_erase(2);
    test.assign(Desired::Running, vec![file("b", 2)]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Failed)).await;
    assert!(test.files.contains(&value(1)));
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
    assert!(!test.files.contains(&value(1)));
}

#[tokio::test(start_paused = true)]
async fn i6_a_half_written_set_counts_as_erased_only_when_its_bytes_are_gone() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.files.abandon_set(1);
    test.files.fail_erase(ALWAYS);
    test.assign(Desired::Running, vec![file("a", 1), file("b", 2)]);
    test.until(|received| received.file_record("t1", 2, "b") == Some(FileRecordState::Failed)).await;
    test.files.fail_publish(ALWAYS);
    test.files.fail_erase(5);
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.file_record("t1", 2, "b") == Some(FileRecordState::Erased)).await;
    assert!(!test.files.contains(&value(2)));
    assert!(test.files.contains(&value(1)));
}

#[tokio::test(start_paused = true)]
async fn a_set_counts_only_after_it_was_read_back() {
    let mut test = test_worker();
    let with_signal = |version| AssignedFile { signal: Some("SIGHUP".into()), ..file("a", version) };
    test.running(vec![with_signal(1)]).await;
    test.files.fail_read(1);
    test.assign(Desired::Running, vec![with_signal(2)]);
    test.until(|received| {
        received.file_record("t1", 2, "a") == Some(FileRecordState::Failed) && !received.tasks["t1"].error.is_empty()
    })
    .await;
    assert_eq!(test.workloads.signals(), 0, "nobody is sent to a file that is not proven");
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Present)).await;
    let receipt = &test.received.receipts[&("t1".into(), 2, "a".into())];
    assert_eq!(receipt.digest, receipt_digest(KEY, &value(2)));
    assert_eq!(test.workloads.signals(), 1);
    test.until(|received| received.tasks["t1"].error.is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn an_order_back_to_the_previous_files_is_carried_out() {
    let mut test = test_worker();
    test.running(vec![file("a", 1)]).await;
    test.files.fail_read(ALWAYS);
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Failed)).await;
    test.files.fail_read(0);
    test.assign(Desired::Running, vec![file("a", 1)]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(FileRecordState::Erased)).await;
    let visible = test.files.read(&TaskId::new("t1"), &Target::parse("a").unwrap());
    assert!(visible.unwrap().equals(&value(1)));
}

/// With the end of a task, the manager counts each file as erased that it does not know to be present.
#[tokio::test(start_paused = true)]
async fn a_file_that_outlasts_its_task_is_reported_as_present_before_the_end() {
    // The task is stopped, or it is rejected because its next files cannot be written.
    let cases = [(Desired::Stopped, 1, TaskState::Shutdown), (Desired::Ready, 2, TaskState::Failed)];
    for (desired, version, ends_as) in cases {
        let mut test = test_worker();
        test.assign(Desired::Ready, vec![file("db", 1)]);
        // No manager answers meanwhile. The paused clock advances once the task waits.
        tokio::time::sleep(Duration::from_millis(1)).await;
        test.files.fail_publish(1);
        test.files.fail_erase(u32::MAX);
        test.assign(desired, vec![file("db", version)]);
        tokio::time::sleep(Duration::from_millis(1)).await;
        test.until(|received| received.file_record("t1", 1, "db").is_some()).await;
        assert_eq!(
            (test.received.file_record("t1", 1, "db"), test.received.state("t1")),
            (Some(FileRecordState::Present), None)
        );
        test.until(|received| received.state("t1") == Some(ends_as)).await;
        assert_eq!(test.received.file_record("t1", 1, "db"), Some(FileRecordState::Failed));
        assert!(test.files.contains(&value(1)));
    }
}
