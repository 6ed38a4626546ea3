//! Tests that files are erased when their leases expire without a manager, and restored when one answers again. Time is
//! simulated.

use tokio::time::{Instant, advance, sleep};
use wardroom_api::v1::{FileRecordState, TaskState};
use wardroom_keys::receipt_digest;

use super::fixture::{KEY, TestWorker, assigned, file, test_worker, value, version_id, wanted};
use super::*;
use crate::assignments::Desired;
use crate::assignments::tests::Change;
use crate::ids::TaskId;
use crate::report::Ledger;

const LEASE: Duration = Duration::from_secs(60);
/// Just before the lease expires.
const ALMOST_LEASE: Duration = Duration::from_millis(59_999);
const TICK: Duration = Duration::from_millis(1);

/// A running task with `a` of version 1, which has a lease, and `b` of version 2, which has none.
async fn leased() -> TestWorker {
    let mut test = test_worker();
    test.leases.insert(version_id(1), LEASE);
    test.running(vec![file("a", 1), file("b", 2)]).await;
    (test.received.reports, test.received.receipts) = Default::default();
    test
}

fn targets(test: &TestWorker) -> Vec<String> {
    test.files.targets(&TaskId::new("t1"))
}

/// The versions and states in each report, and whether it was an inventory.
fn sent_receipts(test: &TestWorker) -> Vec<(Vec<(u32, FileRecordState)>, bool)> {
    let reports = test.received.reports.iter();
    let receipts = |report: &wardroom_api::v1::ReportRequest| {
        let receipts = report.receipts.iter();
        receipts.map(|receipt| (receipt.version, receipt.state())).collect()
    };
    reports.map(|report| (receipts(report), report.inventory)).collect()
}

#[tokio::test(start_paused = true)]
async fn an_expired_file_is_erased_and_its_task_keeps_running() {
    let test = leased().await;
    sleep(ALMOST_LEASE).await;
    assert_eq!(targets(&test), ["a", "b"], "not before its time");
    sleep(2 * TICK).await;
    assert_eq!(targets(&test), ["b"]);
    assert!(!test.files.contains(&value(1)), "no set has it");
    assert!(test.values.find(&version_id(1)).is_none(), "nor has this worker's own memory");
    assert!(test.values.find(&version_id(2)).is_some());
    assert_eq!(test.workloads.running(), 1);
}

#[tokio::test(start_paused = true)]
async fn contact_with_a_manager_renews_every_lease() {
    let test = leased().await;
    for _ in 0..10 {
        sleep(ALMOST_LEASE).await;
        test.contact();
    }
    sleep(ALMOST_LEASE).await;
    assert_eq!(targets(&test), ["a", "b"]);
    sleep(2 * TICK).await;
    assert_eq!(targets(&test), ["b"]);
}

#[tokio::test(start_paused = true)]
async fn expired_files_are_restored_before_an_inventory_is_sent() {
    let mut test = leased().await;
    let pid = test.received.tasks["t1"].pid;
    sleep(2 * LEASE).await;
    test.outbox.change(Ledger::begin_session);
    // The new session's assignment has not arrived yet.
    let first = test.outbox.next("session").await;
    assert_eq!(first.receipts.len(), 1);
    assert_eq!(first.receipts[0].state(), FileRecordState::Erased);
    assert_eq!(first.receipts[0].message, "lease ran out");
    test.outbox.change(Ledger::acknowledge);
    let early = tokio::time::timeout(LEASE, test.outbox.next("session")).await;
    assert!(early.is_err(), "{:?}", early.unwrap());
    test.reconnect_with(assigned(Desired::Running, vec![file("a", 1), file("b", 2)]));
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Present)).await;
    let everything = vec![(1, FileRecordState::Present), (2, FileRecordState::Present)];
    assert_eq!(sent_receipts(&test), [(everything, true)]);
    let receipt = &test.received.receipts[&("t1".into(), 1, "a".into())];
    assert_eq!(receipt.digest, receipt_digest(KEY, &value(1)));
    assert_eq!(targets(&test), ["a", "b"]);
    assert_eq!((test.received.tasks["t1"].pid, test.workloads.running()), (pid, 1));
}

#[tokio::test(start_paused = true)]
async fn the_workload_is_notified_of_a_restored_file() {
    let mut test = test_worker();
    test.leases.insert(version_id(1), LEASE);
    let with_signal = || AssignedFile { signal: Some("SIGHUP".into()), ..file("a", 1) };
    test.running(vec![with_signal()]).await;
    sleep(2 * LEASE).await;
    assert_eq!(test.workloads.signals(), 0, "there is nothing to read");
    test.received.receipts.clear();
    test.reconnect_with(assigned(Desired::Running, vec![with_signal()]));
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Present)).await;
    assert_eq!(test.workloads.signals(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_worker_gets_the_new_version_after_a_rotation_while_disconnected() {
    let mut test = leased().await;
    sleep(2 * LEASE).await;
    test.reconnect_with(assigned(Desired::Running, vec![file("a", 3), file("b", 2)]));
    test.until(|received| received.file_record("t1", 3, "a") == Some(FileRecordState::Present)).await;
    let everything = vec![(2, FileRecordState::Present), (3, FileRecordState::Present)];
    assert_eq!(sent_receipts(&test), [(vec![(1, FileRecordState::Erased)], false), (everything, true)]);
    assert!(!test.files.contains(&value(1)));
}

#[tokio::test(start_paused = true)]
async fn i6_a_secret_revoked_while_disconnected_is_erased_when_its_lease_expires() {
    let mut test = leased().await;
    sleep(2 * LEASE).await;
    test.reconnect_with(assigned(Desired::Running, vec![file("b", 2)]));
    test.until(|received| received.reports.len() == 2).await;
    assert_eq!(
        sent_receipts(&test),
        [(vec![(1, FileRecordState::Erased)], false), (vec![(2, FileRecordState::Present)], true)]
    );
    assert!(!test.files.contains(&value(1)));
    assert_eq!(test.workloads.running(), 1);
}

#[tokio::test(start_paused = true)]
async fn i5_a_task_does_not_start_without_its_expired_files() {
    let mut test = test_worker();
    test.leases.insert(version_id(1), LEASE);
    test.assign(Desired::Running, vec![file("a", 1), file("b", 2)]);
    // The lease expires before the task has handled its first order.
    advance(LEASE).await;
    sleep(LEASE).await;
    assert_eq!((test.workloads.running(), targets(&test)), (0, vec!["b".to_owned()]));
    test.reconnect_with(assigned(Desired::Running, vec![file("a", 1), file("b", 2)]));
    test.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    assert_eq!(targets(&test), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_prepared_task_waits_for_its_expired_file_and_then_reports_ready() {
    let mut test = test_worker();
    test.leases.insert(version_id(1), LEASE);
    test.assign(Desired::Ready, vec![file("a", 1)]);
    test.until(|received| received.state("t1") == Some(TaskState::Ready)).await;
    sleep(2 * LEASE).await;
    assert!(!test.files.contains(&value(1)));
    test.reconnect_with(assigned(Desired::Running, vec![file("a", 1)]));
    test.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    assert!(test.files.contains(&value(1)));
}

#[tokio::test(start_paused = true)]
async fn expired_files_are_erased_even_on_a_full_host() {
    let mut test = leased().await;
    test.files.fail_publish(u32::MAX);
    sleep(LEASE + TICK).await;
    assert_eq!(targets(&test), ["b"]);
    assert!(!test.files.contains(&value(1)));
    test.files.fail_publish(0);
    test.reconnect_with(assigned(Desired::Running, vec![file("a", 1), file("b", 2)]));
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Present)).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_erasure_is_retried_until_it_succeeds() {
    let mut test = leased().await;
    test.files.fail_erase(3);
    sleep(LEASE + TICK).await;
    assert!(test.files.contains(&value(1)), "it is there, in a set that nobody sees");
    assert_eq!(targets(&test), ["b"]);
    sleep(10 * TaskTimings::default().erase_retry).await;
    assert!(!test.files.contains(&value(1)));
    test.until(|received| received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)).await;
}

#[tokio::test(start_paused = true)]
async fn an_old_version_is_erased_when_the_lease_of_its_replacement_expires() {
    let mut test = leased().await;
    test.files.fail_publish(u32::MAX);
    test.leases.insert(version_id(3), LEASE);
    test.assign(Desired::Running, vec![file("a", 3), file("b", 2)]);
    test.until(|received| received.file_record("t1", 3, "a") == Some(FileRecordState::Failed)).await;
    assert_eq!(targets(&test), ["a", "b"]);
    sleep(LEASE + TICK).await;
    assert_eq!(targets(&test), ["b"]);
    assert!(!test.files.contains(&value(1)));
    test.until(|received| {
        received.file_record("t1", 1, "a") == Some(FileRecordState::Erased)
            && received.file_record("t1", 3, "a") == Some(FileRecordState::Erased)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_changed_lease_takes_effect_at_once() {
    let mut test = leased().await;
    sleep(LEASE / 2).await;
    test.leases.insert(version_id(1), LEASE / 10);
    test.send(vec![Change::Value(version_id(1))]);
    let shortened = Instant::now();
    sleep(ALMOST_LEASE / 10).await;
    assert_eq!(targets(&test), ["a", "b"]);
    sleep(2 * TICK).await;
    assert_eq!(targets(&test), ["b"], "after {:?}", shortened.elapsed());

    let mut test = leased().await;
    test.leases.clear();
    test.send(vec![Change::Value(version_id(1))]);
    sleep(10 * LEASE).await;
    assert_eq!(targets(&test), ["a", "b"], "from now on it may be kept for ever");
}

#[tokio::test(start_paused = true)]
async fn a_task_can_end_while_the_worker_is_disconnected() {
    let mut test = leased().await;
    sleep(2 * LEASE).await;
    test.reconnect_with(Vec::new());
    test.until(|received| received.state("t1") == Some(TaskState::Shutdown)).await;
    test.until(|received| received.reports.iter().any(|report| report.inventory)).await;
    assert_eq!(test.received.file_record("t1", 1, "a"), Some(FileRecordState::Erased));
    assert_eq!(test.received.file_record("t1", 2, "b"), Some(FileRecordState::Erased));
}

#[tokio::test(start_paused = true)]
async fn two_tasks_lose_and_get_back_the_same_version_together() {
    let mut test = leased().await;
    let other = || {
        let task = wanted(Desired::Running, vec![file("a", 1)]);
        let id = TaskId::new("t2");
        Change::Task(AssignedTask { id, ..task })
    };
    test.send(vec![other()]);
    test.until(|received| received.state("t2") == Some(TaskState::Running)).await;
    sleep(2 * LEASE).await;
    assert!(!test.files.contains(&value(1)));
    let mut changes = assigned(Desired::Running, vec![file("a", 1), file("b", 2)]);
    changes.push(other());
    test.received.receipts.clear();
    test.reconnect_with(changes);
    test.until(|received| {
        let exists = |task| received.file_record(task, 1, "a") == Some(FileRecordState::Present);
        exists("t1") && exists("t2")
    })
    .await;
    assert_eq!(test.workloads.running(), 2);
}
