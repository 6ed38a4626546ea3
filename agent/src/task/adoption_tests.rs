//! Tests that a worker takes over the tasks of its last run, and which ones it does not. Time is simulated.

use tokio::time::sleep;
use wardroom_api::v1::FileRecordState::{Erased, Present};
use wardroom_keys::{SecretBytes, receipt_digest};

use super::fixture::{KEY, TestWorker, assigned, file, start_worker, value, version_id};
use super::*;
use crate::assignments::Desired;
use crate::files::{FileAccess, NewFile, Target};
use crate::ids::SecretId;
use crate::output::Stream;
use crate::report::Ledger;
use crate::simulated::{Simulated, SimulatedFiles};

/// A record as the first release with records writes it, for the file `a` of version 1.
const FORMAT_1: &[u8] = include_bytes!("../../tests/task-record-1");

fn t1() -> TaskId {
    TaskId::new("t1")
}

fn signalled(target: &str, version: u32) -> AssignedFile {
    AssignedFile { signal: Some("SIGHUP".into()), ..file(target, version) }
}

fn worker_on(files: Arc<SimulatedFiles>) -> TestWorker {
    start_worker(files, Arc::new(Simulated::default().adoptable()), |workloads| workloads)
}

async fn running(files: Vec<AssignedFile>) -> TestWorker {
    let mut test = worker_on(Arc::default());
    test.running(files).await;
    test
}

/// Ends the worker for a restart, and returns its files.
async fn stop(test: TestWorker) -> Arc<SimulatedFiles> {
    test.shared.restart.cancel();
    let ending = test.worker().close();
    futures_util::future::join_all(ending).await;
    test.files
}

/// Starts the next worker, and takes its first inventory.
async fn start(files: Arc<SimulatedFiles>) -> TestWorker {
    let mut next = worker_on(files);
    next.outbox.change(Ledger::begin_session);
    next.until(|received| !received.reports.is_empty()).await;
    next.started.insert(t1());
    next
}

#[tokio::test(start_paused = true)]
async fn the_first_inventory_proves_the_adopted_files_and_an_unchanged_task_is_left_alone() {
    let files = stop(running(vec![signalled("a", 1)]).await).await;
    let before = files.file_state(&t1(), &Target::parse("a").unwrap()).unwrap();
    let mut next = start(files).await;
    let inventory = &next.received.reports[0];
    let listed: Vec<_> = inventory.receipts.iter().map(|receipt| (receipt.state(), receipt.digest.clone())).collect();
    assert_eq!((inventory.inventory, listed), (true, vec![(Present, receipt_digest(KEY, &value(1)).to_vec())]));

    next.assign(Desired::Running, vec![signalled("a", 1)]);
    sleep(Duration::from_secs(5)).await;
    next.until(|received| received.state("t1") == Some(TaskState::Running)).await;
    assert_eq!(next.files.file_state(&t1(), &Target::parse("a").unwrap()).unwrap(), before);
    assert_eq!((next.workloads.running(), next.workloads.signals()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_rotation_and_a_revoke_of_the_gap_are_carried_out() {
    let other = AssignedFile { secret: SecretId::new("other"), ..file("b", 5) };
    let mut next = start(stop(running(vec![signalled("a", 1), other]).await).await).await;
    assert_eq!(next.received.file_record("t1", 5, "b"), Some(Present));
    next.assign(Desired::Running, vec![signalled("a", 2)]);
    next.until(|received| {
        [received.file_record("t1", 1, "a"), received.file_record("t1", 5, "b")] == [Some(Erased); 2]
    })
    .await;
    assert_eq!([1, 2, 5].map(|version| next.files.contains(&value(version))), [false, true, false]);
    assert_eq!((next.workloads.running(), next.workloads.signals()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_task_that_is_no_longer_assigned_ends() {
    let mut next = start(stop(running(vec![file("a", 1)]).await).await).await;
    next.send(Vec::new());
    next.until(|received| received.file_record("t1", 1, "a") == Some(Erased)).await;
    assert_eq!((next.files.contains(&value(1)), next.workloads.running()), (false, 0));
}

#[tokio::test(start_paused = true)]
async fn a_replaced_file_that_a_program_has_open_is_adopted_and_erased_later() {
    let mut test = running(vec![file("a", 1)]).await;
    test.files.keep_open(true);
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| received.file_record("t1", 2, "a") == Some(Present)).await;
    let mut next = start(stop(test).await).await;
    assert_eq!(next.received.file_record("t1", 1, "a"), Some(Present));
    next.files.keep_open(false);
    next.until(|received| received.file_record("t1", 1, "a") == Some(Erased)).await;
    assert!(!next.files.contains(&value(1)));
}

#[tokio::test(start_paused = true)]
async fn present_and_earlier_values_stay_masked_through_two_restarts() {
    let mut test = running(vec![file("a", 1)]).await;
    test.assign(Desired::Running, vec![file("a", 2)]);
    test.until(|received| received.file_record("t1", 1, "a") == Some(Erased)).await;
    let mut next = start(stop(test).await).await;
    assert_eq!(next.received.file_record("t1", 1, "a"), None, "it was erased after the record was written");
    next.until(|received| received.state("t1").is_some()).await;
    let last = start(stop(next).await).await;
    let log = last.logs.find(&t1()).unwrap();
    log.write(Stream::Output, &[value(1), value(2)].join(&b' '));
    assert_eq!(log.lines()[0].text.expose(), "••••• •••••".as_bytes());
    let record = &last.files.leftovers()[0].record;
    assert!(!String::from_utf8_lossy(record).contains("c4n4ry"));
}

#[tokio::test(start_paused = true)]
async fn a_task_has_no_record_while_one_of_its_values_has_a_lease() {
    let mut test = running(vec![file("a", 1)]).await;
    for (lease, records) in [(Some(Duration::from_secs(60)), 0), (None, 1), (Some(Duration::from_secs(60)), 0)] {
        test.leases = lease.map(|lease| (version_id(1), lease)).into_iter().collect();
        test.send(assigned(Desired::Running, vec![file("a", 1)]));
        sleep(Duration::from_secs(1)).await;
        assert_eq!(test.files.leftovers().len(), records, "{lease:?}");
    }
    assert!(!stop(test).await.contains(&value(1)));
}

#[tokio::test(start_paused = true)]
async fn a_task_whose_program_was_not_told_of_a_change_has_no_record() {
    let mut test = running(vec![signalled("a", 1)]).await;
    test.workloads.refuse_signals(u32::MAX);
    test.assign(Desired::Running, vec![signalled("a", 2)]);
    test.until(|received| !received.tasks["t1"].error.is_empty()).await;
    assert_eq!(test.files.leftovers().len(), 0);
    test.workloads.refuse_signals(0);
    test.until(|received| received.tasks["t1"].error.is_empty()).await;
    assert_eq!(test.files.leftovers().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_bad_record_erases_the_files_and_ends_the_task_with_the_reason() {
    type Spoil = fn(&SimulatedFiles, String);
    fn write(files: &SimulatedFiles, record: &str) {
        files.write_record(&t1(), record.as_bytes()).unwrap();
    }
    let cases: [(Spoil, RecordError); 6] = [
        (|files, _| write(files, ""), RecordError::Damaged),
        (|files, record| write(files, &record[..record.len() / 2]), RecordError::Damaged),
        (|files, record| write(files, &record.replace("web.1", "web.2")), RecordError::Damaged),
        (|files, record| write(files, &record.replacen(" 1 ", " 2 ", 1)), RecordError::UnknownFormat),
        (
            |files, _| files.erase_set(&t1(), files.leftovers()[0].visible_set.as_ref().unwrap()).unwrap(),
            RecordError::Mismatch,
        ),
        // A set that was written after the record, and did not become visible.
        (
            |files, _| {
                let (target, value) = (&Target::parse("a").unwrap(), &SecretBytes::new(value(1)));
                files.abandon_set(1);
                let new = NewFile { target, uid: 0, gid: 0, mode: 0o444, value, unchanged_in: None };
                files.publish(&t1(), FileAccess::Task, &[new]).unwrap_err();
            },
            RecordError::Mismatch,
        ),
    ];
    for (spoil, reason) in cases {
        let files = stop(running(vec![file("a", 1)]).await).await;
        spoil(&files, String::from_utf8(files.leftovers().remove(0).record).unwrap());
        let mut next = start(files).await;
        assert!(!next.files.contains(&value(1)) && next.received.receipts.is_empty(), "{reason}");
        next.assign(Desired::Running, vec![file("a", 1)]);
        next.until(|received| received.state("t1") == Some(TaskState::Shutdown)).await;
        assert_eq!(next.received.tasks["t1"].error, format!("the worker was restarted, and {reason}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_record_of_format_1_is_adopted() {
    let files = stop(running(vec![signalled("a", 1)]).await).await;
    files.write_record(&t1(), FORMAT_1).unwrap();
    let next = start(files).await;
    assert_eq!(next.received.file_record("t1", 1, "a"), Some(Present));
    assert_eq!(next.logs.find(&t1()).unwrap().excerpt(&value(1)), "•••••");
}
