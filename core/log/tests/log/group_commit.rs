//! Tests that group commit answers every caller, in order and only after the sync, in a thread and in a task.

use std::sync::{Arc, Mutex};

use crate::support::{Machine, entry, machine, sized_entry, vote, write};
use wardroom_log::{LogError, Record, Spawn, Writer};
use wardroom_log_testing::Fault;

/// Submits `count` entries, and returns the order and the results of the answers.
async fn answers(writer: &Writer, count: u64) -> Vec<(u64, bool)> {
    let order = Arc::new(Mutex::new(Vec::new()));
    for index in 1..=count {
        let order = Arc::clone(&order);
        let done = move |result: Result<(), LogError>| order.lock().unwrap().push((index, result.is_ok()));
        writer.submit(vec![entry(index)], Box::new(done));
        assert_eq!(writer.reader().bounds(), Some((1, index)), "readable before it is durable");
    }
    let _ = write(writer, vec![vote(1)]).await;
    order.lock().unwrap().clone()
}

#[tokio::test]
async fn a_task_answers_in_order_after_one_shared_sync() {
    let machine = machine();
    let writer = Writer::spawn(machine.log(), Spawn::Task);
    let expected: Vec<_> = (1..=100).map(|index| (index, true)).collect();
    assert_eq!(answers(&writer, 100).await, expected);
    let stats = writer.reader().stats();
    assert_eq!((stats.appends, stats.records), (1, 101), "everything that waited was written in one batch");
    assert_eq!((stats.fsync_p50_us, stats.fsync_p99_us), (0, 0), "a task measures no time");
    writer.shutdown().await;
    assert_eq!(machine.log().reader().bounds(), Some((1, 100)));
}

#[tokio::test]
async fn a_thread_answers_in_order() {
    let machine = machine();
    let writer = Writer::spawn(machine.log(), Spawn::Thread);
    let expected: Vec<_> = (1..=100).map(|index| (index, true)).collect();
    assert_eq!(answers(&writer, 100).await, expected);
    assert!(writer.reader().stats().appends <= 101);
    writer.shutdown().await;
    assert_eq!(machine.log().reader().bounds(), Some((1, 100)));
}

#[tokio::test]
async fn after_a_failure_all_writes_fail() {
    for how in [Spawn::Task, Spawn::Thread] {
        let machine = machine();
        let writer = Writer::spawn(machine.log(), how);
        write(&writer, vec![vote(1)]).await.unwrap();
        machine.disk.inject(Fault::SyncFails { after: 0 });
        assert!(write(&writer, vec![vote(2)]).await.is_err());
        let error = write(&writer, vec![vote(3)]).await.err().unwrap();
        assert!(matches!(error, LogError::Poisoned { .. }), "{error}");
        assert!(error.to_string().contains("syncing log segment 1 failed"), "{error}");
    }
}

#[tokio::test]
async fn a_refused_batch_does_not_affect_others() {
    let machine = machine();
    let writer = Writer::spawn(machine.log(), Spawn::Task);
    write(&writer, vec![entry(1), entry(2)]).await.unwrap();
    assert!(matches!(write(&writer, vec![entry(2)]).await, Err(LogError::OutOfOrder { index: 2, last: 2 })));
    write(&writer, vec![entry(3)]).await.unwrap();
}

#[tokio::test]
async fn the_last_write_of_an_index_is_read() {
    let mut machine = machine();
    machine.options.cache_bytes = 0; // every read uses the recorded position on disk
    let writer = Writer::spawn(machine.log(), Spawn::Task);
    let mut waiting = Vec::new(); // all are submitted before the first one is written
    for round in 0..20_u8 {
        let records = vec![
            Record::TruncateFrom(1),
            Record::Entry { term: u64::from(round), index: 1, payload: vec![round; 30].into() },
        ];
        let (sender, receiver) = tokio::sync::oneshot::channel();
        writer.submit(records, Box::new(move |result| sender.send(result).unwrap()));
        waiting.push(receiver);
    }
    for answer in waiting {
        answer.await.unwrap().unwrap();
    }
    let read = writer.reader().read(..).unwrap();
    assert_eq!((read.len(), read[0].term, &*read[0].payload), (1, 19, &[19; 30][..]));
}

#[tokio::test]
async fn a_closed_writer_returns_an_error() {
    for how in [Spawn::Task, Spawn::Thread] {
        let machine = machine();
        let writer = Writer::spawn(machine.log(), how);
        writer.shutdown().await;
        writer.shutdown().await;
        assert!(matches!(write(&writer, vec![vote(1)]).await, Err(LogError::Closed)));
    }
}

fn small() -> Machine {
    let mut machine = machine();
    machine.options.segment_bytes = 2048;
    machine
}

#[tokio::test]
async fn free_space_on_a_full_disk_is_noticed_without_a_write() {
    let machine = small();
    let log = machine.log();
    machine.disk.set_capacity(Some(3 * 2048));
    let writer = Writer::spawn(log, Spawn::Task);
    let mut index = 0;
    let room = loop {
        index += 1;
        assert!(index < 100, "the disk never became full");
        write(&writer, vec![sized_entry(index, 300)]).await.unwrap();
        if let Some(room) = writer.reader().space_left_on_full_disk() {
            break room;
        }
    };
    assert!((300..2048).contains(&room), "the remaining space is known: {room}");
    writer.probe_disk_space().await;
    assert_eq!(writer.reader().space_left_on_full_disk(), Some(room), "the disk is still full");
    machine.disk.set_capacity(None);
    writer.probe_disk_space().await;
    assert_eq!(writer.reader().space_left_on_full_disk(), None);
    write(&writer, vec![sized_entry(index + 1, 300)]).await.unwrap();
}

#[tokio::test]
async fn a_full_disk_is_noticed_while_the_segment_is_almost_empty() {
    let machine = small();
    let log = machine.log();
    machine.disk.set_capacity(Some(2048));
    let writer = Writer::spawn(log, Spawn::Task);
    write(&writer, vec![sized_entry(1, 100)]).await.unwrap();
    assert_eq!(writer.reader().space_left_on_full_disk(), None, "the disk was not checked yet");
    assert!((1024..2048).contains(&writer.reader().preallocated_space()));
    writer.probe_disk_space().await;
    assert!(writer.reader().space_left_on_full_disk().is_some(), "there is no space for another segment");
}

#[tokio::test]
async fn a_failed_disk_does_not_count_as_full() {
    let machine = small();
    let writer = Writer::spawn(machine.log(), Spawn::Task);
    machine.disk.inject(Fault::Error { after: 0 });
    writer.probe_disk_space().await;
    assert_eq!(writer.reader().space_left_on_full_disk(), None);
}

#[tokio::test]
async fn a_full_disk_is_noticed_before_the_first_write() {
    let machine = small();
    let mut log = machine.log();
    machine.disk.set_capacity(Some(2048));
    let mut index = 0;
    while log.reader().stats().bytes < 1400 {
        index += 1;
        log.append(&[sized_entry(index, 100)]).unwrap();
    }
    drop(log);
    let writer = Writer::spawn(machine.log(), Spawn::Task);
    write(&writer, Vec::new()).await.unwrap();
    assert!(writer.reader().space_left_on_full_disk().is_some());
}
