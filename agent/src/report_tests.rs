//! Tests that every report is kept until it is acknowledged, and that the manager ends up with the latest state.

use proptest::prelude::*;
use wardroom_api::v1::TaskState;

use super::*;

fn report(task: &str, state: TaskState) -> TaskReport {
    TaskReport { task_id: task.into(), state: state as i32, ..Default::default() }
}

fn receipt(task: &str, version: u32, state: FileRecordState) -> Receipt {
    Receipt {
        task_id: task.into(),
        secret_id: "s".into(),
        version,
        target: "t".into(),
        state: state as i32,
        ..Default::default()
    }
}

fn states(request: &ReportRequest) -> Vec<(u32, FileRecordState)> {
    request.receipts.iter().map(|receipt| (receipt.version, receipt.state())).collect()
}

#[test]
fn the_latest_state_of_a_task_wins() {
    let mut ledger = Ledger::default();
    ledger.queue_task_report(report("a", TaskState::Accepted));
    ledger.queue_task_report(report("a", TaskState::Running));
    let request = ledger.take("s1").unwrap();
    assert_eq!(request.tasks, [report("a", TaskState::Running)]);
    assert_eq!((request.session_id.as_str(), request.inventory), ("s1", false));
    assert!(ledger.take("s1").is_none(), "one report is under way at a time");
    ledger.acknowledge();
    assert!(ledger.is_idle());
}

#[test]
fn a_lost_report_is_sent_again_with_newer_changes() {
    let mut ledger = Ledger::default();
    ledger.queue_task_report(report("a", TaskState::Running));
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Present));
    ledger.take("s").unwrap();
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Erased));
    ledger.requeue_in_flight();
    let again = ledger.take("s").unwrap();
    assert_eq!(again.tasks, [report("a", TaskState::Running)]);
    assert_eq!(states(&again), [(1, FileRecordState::Erased)], "the older word does not come back");
}

#[test]
fn a_session_begins_with_an_inventory_of_all_files() {
    let mut ledger = Ledger::default();
    ledger.queue_task_report(report("a", TaskState::Running));
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Present));
    ledger.queue_receipt(receipt("a", 2, FileRecordState::Present));
    ledger.take("old").unwrap();
    ledger.acknowledge();
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Erased));
    ledger.begin_session();
    let inventory = ledger.take("new").unwrap();
    assert!(inventory.inventory);
    assert_eq!(inventory.tasks, [report("a", TaskState::Running)]);
    assert_eq!(states(&inventory), [(1, FileRecordState::Erased), (2, FileRecordState::Present)]);
    ledger.requeue_in_flight();
    assert!(ledger.take("new").unwrap().inventory, "a lost inventory is owed as an inventory");
}

#[test]
fn a_worker_without_files_sends_an_empty_inventory() {
    let mut ledger = Ledger::default();
    ledger.begin_session();
    let inventory = ledger.take("s").unwrap();
    assert!(inventory.inventory && inventory.tasks.is_empty() && inventory.receipts.is_empty());
}

#[test]
fn an_inventory_waits_until_files_are_written() {
    let mut ledger = Ledger::default();
    ledger.begin_session();
    ledger.changing_tasks.insert(TaskId::new("a"));
    assert!(ledger.take("s").is_none());
    ledger.changing_tasks.remove(&TaskId::new("a"));
    assert!(ledger.take("s").is_some());
}

#[test]
fn a_failed_erasure_stays_in_the_inventory() {
    let mut ledger = Ledger::default();
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Present));
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Failed));
    ledger.take("s").unwrap();
    ledger.acknowledge();
    ledger.begin_session();
    assert_eq!(states(&ledger.take("s").unwrap()), [(1, FileRecordState::Present)]);
}

#[test]
fn a_large_ledger_is_sent_in_parts() {
    let mut ledger = Ledger::default();
    for version in 0..2500 {
        ledger.queue_receipt(receipt("a", version, FileRecordState::Erased));
    }
    let mut sent = Vec::new();
    while let Some(request) = ledger.take("s") {
        assert!(request.receipts.len() <= ITEMS_MAX);
        sent.extend(states(&request));
        ledger.acknowledge();
    }
    assert_eq!(sent.len(), 2500);
}

/// Takes and acknowledges all reports. Checks that each is small enough for a manager.
fn drain(ledger: &mut Ledger) -> Vec<ReportRequest> {
    let mut parts = Vec::new();
    while let Some(part) = ledger.take("s") {
        let items = part.tasks.len() + part.receipts.len();
        let bytes = part.tasks.iter().map(Message::encoded_len).sum::<usize>()
            + part.receipts.iter().map(Message::encoded_len).sum::<usize>()
            + items * ITEM_BYTES;
        let items_max = if part.inventory { INVENTORY_ITEMS_MAX } else { ITEMS_MAX };
        assert!(items <= items_max && bytes <= BYTES_MAX, "{items} items, {bytes} bytes");
        parts.push(part);
        ledger.acknowledge();
    }
    parts
}

#[test]
fn a_large_inventory_is_sent_last_and_contains_all_files() {
    let mut ledger = Ledger::default();
    for number in 0..3500 {
        ledger.queue_task_report(report(&format!("t{number}"), TaskState::Running));
        ledger.queue_receipt(receipt("a", number, FileRecordState::Present));
        ledger.queue_receipt(receipt("b", number, FileRecordState::Erased));
    }
    ledger.begin_session();
    let parts = drain(&mut ledger);
    let (last, before) = parts.split_last().unwrap();
    assert!(before.len() >= 2 && before.iter().all(|part| !part.inventory));
    assert!(last.inventory);
    let present = states(last).into_iter().filter(|(_, state)| *state == FileRecordState::Present);
    assert_eq!(present.count(), 3500, "the manager takes what it leaves out as gone");
    assert_eq!(parts.iter().map(|part| part.tasks.len()).sum::<usize>(), 3500);
    assert!(ledger.is_idle());
}

#[test]
fn files_that_do_not_fit_into_one_inventory_are_sent_in_plain_reports() {
    let mut ledger = Ledger::default();
    for number in 0..9000 {
        ledger.queue_receipt(receipt("a", number, FileRecordState::Present));
    }
    drain(&mut ledger);
    ledger.begin_session();
    let parts = drain(&mut ledger);
    assert!(parts.iter().all(|part| !part.inventory), "half an inventory would call the other half erased");
    assert_eq!(parts.iter().map(|part| part.receipts.len()).sum::<usize>(), 9000);
    // Once enough of the files are gone, the inventory is sent.
    for number in 0..8000 {
        ledger.queue_receipt(receipt("a", number, FileRecordState::Erased));
    }
    let parts = drain(&mut ledger);
    let last = parts.last().unwrap();
    assert!(last.inventory);
    let present = states(last).iter().filter(|(_, state)| *state == FileRecordState::Present).count();
    assert_eq!(present, 1000);
    assert!(ledger.is_idle());
}

#[test]
fn an_inventory_can_contain_thousands_of_files_with_ids_of_full_length() {
    let mut ledger = Ledger::default();
    for number in 0..7500 {
        let receipt = Receipt {
            task_id: "t".repeat(25),
            secret_id: "s".repeat(25),
            target: format!("{number:0>12}"),
            digest: vec![7; 32],
            ..receipt("", 1, FileRecordState::Present)
        };
        ledger.queue_receipt(receipt);
    }
    ledger.begin_session();
    let inventory = ledger.take("s").unwrap();
    assert!(inventory.inventory && inventory.receipts.len() == 7500);
}

#[test]
fn an_expired_lease_is_reported_first_even_if_the_file_is_back() {
    let mut ledger = Ledger::default();
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Present));
    ledger.queue_receipt(receipt("a", 2, FileRecordState::Present));
    let unanswered = ledger.take("old").unwrap();
    assert_eq!(unanswered.receipts.len(), 2);
    ledger.queue_lease_expiry(receipt("a", 1, FileRecordState::Erased));
    ledger.changing_tasks.insert(TaskId::new("a"));
    ledger.begin_session();
    assert_eq!(states(&ledger.take("new").unwrap()), [(1, FileRecordState::Erased)]);
    assert!(ledger.take("new").is_none());
    // The answer is lost, and meanwhile the file is present again.
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Present));
    ledger.changing_tasks.clear();
    ledger.begin_session();
    let again = ledger.take("newer").unwrap();
    assert_eq!((states(&again), again.inventory), (vec![(1, FileRecordState::Erased)], false));
    ledger.acknowledge();
    let inventory = ledger.take("newer").unwrap();
    assert!(inventory.inventory);
    assert_eq!(states(&inventory), [(1, FileRecordState::Present), (2, FileRecordState::Present)]);
    ledger.acknowledge();
    assert!(ledger.is_idle());
}

#[test]
fn an_expired_lease_replaces_earlier_receipts_of_the_file() {
    let mut ledger = Ledger::default();
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Present));
    ledger.queue_lease_expiry(receipt("a", 1, FileRecordState::Erased));
    assert_eq!(states(&ledger.take("s").unwrap()), [(1, FileRecordState::Erased)]);
    ledger.acknowledge();
    assert!(ledger.is_idle());
}

#[test]
fn long_texts_are_split_into_more_parts() {
    let mut ledger = Ledger::default();
    for number in 0..400 {
        let receipt = Receipt {
            target: format!("{number}{}", "x".repeat(4000)),
            ..receipt("a", number, FileRecordState::Present)
        };
        ledger.queue_receipt(receipt);
    }
    ledger.begin_session();
    let parts = drain(&mut ledger);
    assert!(parts.len() > 1);
    assert_eq!(parts.iter().map(|part| part.receipts.len()).sum::<usize>(), 400);
}

#[test]
fn an_inventory_contains_a_file_whose_failed_erasure_is_being_reported() {
    let mut ledger = Ledger::default();
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Present));
    ledger.take("s").unwrap();
    ledger.acknowledge();
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Failed));
    ledger.begin_session();
    let parts = drain(&mut ledger);
    let last = parts.last().unwrap();
    assert!(last.inventory);
    assert_eq!(states(last), [(1, FileRecordState::Present)], "its bytes are still there");
    assert_eq!(states(&parts[0]), [(1, FileRecordState::Failed)]);
}

/// The versions in a request, and whether each was read.
fn readings(request: &ReportRequest) -> Vec<(u32, v1::Reading)> {
    let reads = request.reads.iter();
    reads.map(|read| (read.version, read.reading())).collect()
}

fn file(version: u32) -> ReceiptKey {
    receipt_key(&receipt("a", version, FileRecordState::Present))
}

#[test]
fn a_reading_follows_the_receipt_of_its_file() {
    let mut ledger = Ledger::default();
    ledger.record_reading(&file(1), Reading::Watched);
    assert!(ledger.take("s").is_none(), "nobody knows the file yet");
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Present));
    assert_eq!(readings(&ledger.take("s").unwrap()), [(1, v1::Reading::Watched)]);
    ledger.acknowledge();
    ledger.begin_session();
    assert_eq!(readings(&ledger.take("s").unwrap()), [(1, v1::Reading::Watched)], "a new manager is told all of them");
    ledger.queue_receipt(receipt("a", 1, FileRecordState::Erased));
    ledger.requeue_in_flight();
    ledger.begin_session();
    assert_eq!(readings(&ledger.take("s").unwrap()), []);
}

#[tokio::test(start_paused = true)]
async fn a_report_with_only_readings_waits_for_more() {
    let outbox = Outbox::default();
    for version in [1, 2] {
        outbox.change(|ledger| ledger.queue_receipt(receipt("a", version, FileRecordState::Present)));
    }
    outbox.next("s").await;
    outbox.change(Ledger::acknowledge);
    let begun = Instant::now();
    outbox.change(|ledger| ledger.record_reading(&file(1), Reading::Read(begun)));
    let (report, ()) = tokio::join!(outbox.next("s"), async {
        tokio::time::sleep(READS_PAUSE / 2).await;
        outbox.change(|ledger| ledger.record_reading(&file(2), Reading::Unknown));
    });
    assert_eq!(begun.elapsed(), READS_PAUSE);
    assert_eq!(readings(&report), [(1, v1::Reading::Read), (2, v1::Reading::Unknown)]);
    assert_eq!(u128::from(report.reads[0].age_ms), READS_PAUSE.as_millis());
    outbox.change(Ledger::acknowledge);
    outbox.change(|ledger| ledger.record_reading(&file(2), Reading::Watched));
    outbox.change(|ledger| ledger.record_reading(&file(1), Reading::Read(begun)));
    outbox.wait_until_acknowledged().await;
    let again = Instant::now();
    outbox.change(|ledger| ledger.record_reading(&file(1), Reading::Read(again)));
    assert_eq!(readings(&outbox.next("s").await), [(1, v1::Reading::Read)], "the program has returned to it");
}

#[derive(Clone, Debug)]
enum Step {
    Task(u8, bool),
    Receipt(u8, u32, bool),
    Read(u8, u32, bool),
    Expire(u8, u32),
    Exchange(Outcome),
    Connect,
}

#[derive(Clone, Copy, Debug)]
enum Outcome {
    Acknowledged,
    LostOnTheWay,
    /// The manager accepted the report, but the answer was lost.
    AnswerLost,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let outcome = prop_oneof![Just(Outcome::Acknowledged), Just(Outcome::LostOnTheWay), Just(Outcome::AnswerLost)];
    let step = prop_oneof![
        (0..3u8, any::<bool>()).prop_map(|(task, runs)| Step::Task(task, runs)),
        (0..3u8, 0..3u32, any::<bool>()).prop_map(|(task, version, there)| Step::Receipt(task, version, there)),
        (0..3u8, 0..3u32, any::<bool>()).prop_map(|(task, version, read)| Step::Read(task, version, read)),
        (0..3u8, 0..3u32).prop_map(|(task, version)| Step::Expire(task, version)),
        outcome.prop_map(Step::Exchange),
        Just(Step::Connect),
    ];
    proptest::collection::vec(step, 0..40)
}

/// Applies a report to the state that the manager stores.
fn store(manager: &mut Batch, request: &ReportRequest) {
    for report in &request.tasks {
        manager.tasks.insert(TaskId::new(report.task_id.clone()), report.clone());
    }
    for receipt in &request.receipts {
        manager.receipts.insert(receipt_key(receipt), receipt.clone());
    }
    for read in &request.reads {
        let about = ReceiptKey {
            task: read.task_id.clone(),
            secret: read.secret_id.clone(),
            version: read.version,
            target: read.target.clone(),
        };
        assert!(manager.receipts.contains_key(&about), "the manager knows no such file");
        let reading = match read.reading() {
            v1::Reading::Read => Reading::Read(Instant::now()),
            _ => Reading::Watched,
        };
        manager.reads.insert(about.clone(), Read::new(&about, reading));
    }
}

proptest! {
    #[test]
    fn the_manager_ends_up_with_the_latest_state_of_every_task_and_file(steps in steps()) {
        let mut ledger = Ledger::default();
        let mut manager = Batch::default();
        let mut expected = Batch::default();
        for step in steps {
            match step {
                Step::Task(task, runs) => {
                    let state = if runs { TaskState::Running } else { TaskState::Starting };
                    let report = report(&format!("t{task}"), state);
                    expected.tasks.insert(TaskId::new(report.task_id.clone()), report.clone());
                    ledger.queue_task_report(report);
                }
                Step::Receipt(task, version, there) => {
                    let state = if there { FileRecordState::Present } else { FileRecordState::Erased };
                    let receipt = receipt(&format!("t{task}"), version, state);
                    expected.receipts.insert(receipt_key(&receipt), receipt.clone());
                    ledger.queue_receipt(receipt);
                }
                Step::Read(task, version, read) => {
                    let about = receipt_key(&receipt(&format!("t{task}"), version, FileRecordState::Present));
                    let reading = if read { Reading::Read(Instant::now()) } else { Reading::Watched };
                    ledger.record_reading(&about, reading);
                }
                Step::Expire(task, version) => {
                    let receipt = receipt(&format!("t{task}"), version, FileRecordState::Erased);
                    expected.receipts.insert(receipt_key(&receipt), receipt.clone());
                    ledger.queue_lease_expiry(receipt);
                }
                Step::Exchange(outcome) => {
                    let Some(request) = ledger.take("s") else { continue };
                    if !matches!(outcome, Outcome::LostOnTheWay) {
                        store(&mut manager, &request);
                    }
                    if matches!(outcome, Outcome::Acknowledged) {
                        ledger.acknowledge();
                    } else {
                        ledger.requeue_in_flight();
                    }
                }
                Step::Connect => ledger.begin_session(),
            }
        }
        ledger.reads_due = None;
        while let Some(request) = ledger.take("s") {
            store(&mut manager, &request);
            ledger.acknowledge();
        }
        prop_assert!(ledger.is_idle());
        for (about, read) in &ledger.current.reads {
            if ledger.current.receipts.contains_key(about) {
                prop_assert_eq!(manager.reads[about].receipt.reading, read.receipt.reading);
            }
        }
        prop_assert_eq!(manager.tasks, expected.tasks);
        prop_assert_eq!(manager.receipts, expected.receipts);
    }
}
