//! Tests how the log continues under a new key: its cost, and when the last segment of the old key is removed.

use crate::support::{Machine, entries, entry, machine, purge, sized_entry, vote, write};
use wardroom_log::{EpochUsage, Log, LogError, LogOptions, Record, Rekeyed, Spawn, Writer};
use wardroom_log_testing::Fault;

fn small() -> Machine {
    Machine { options: LogOptions { segment_bytes: 2048, cache_bytes: 0 }, ..machine() }
}

fn oldest(log: &Log) -> u32 {
    log.reader().epoch_usage()[0].epoch
}

fn operations(machine: &Machine, work: impl FnOnce()) -> u64 {
    let before = machine.disk.operations();
    work();
    machine.disk.operations() - before
}

#[test]
fn a_new_key_costs_one_write_and_sync_each_for_the_header_and_the_marks() {
    let machine = small();
    let mut log = machine.log();
    for index in 1..=3 {
        log.append(&[sized_entry(index, 250), vote(1)]).unwrap(); // over half, so that the next segment is prepared
    }
    assert_eq!(machine.disk.dump().len(), 2);
    assert_eq!(
        operations(&machine, || assert_eq!(log.start_segment_under_new_key().unwrap().epoch, 1)),
        0,
        "the key has not changed"
    );
    machine.begin_rotation();
    let rolled = Rekeyed { epoch: 2, last_index_under_old_key: Some(3) };
    assert_eq!(operations(&machine, || assert_eq!(log.start_segment_under_new_key().unwrap(), rolled)), 4);
    assert_eq!(operations(&machine, || assert_eq!(log.start_segment_under_new_key().unwrap(), rolled)), 0);
}

#[test]
fn without_a_prepared_segment_a_new_key_gets_a_small_one() {
    let mut machine = machine();
    machine.options.segment_bytes = 4 << 20;
    let mut log = machine.log();
    log.append(&[entry(1)]).unwrap();
    machine.begin_rotation();
    let cost = operations(&machine, || assert_eq!(log.start_segment_under_new_key().unwrap().epoch, 2));
    assert_eq!(cost, 8, "create, fill, sync and name it; then header and marks");
    assert_eq!(machine.segment_bytes(2).len(), 256 << 10);
    assert!(log.reader().preallocated_space() < 256 << 10, "the remaining space is known");
    // The segment is soon half full, and the next one is prepared with the usual size.
    for index in 2..=4 {
        log.append(&[sized_entry(index, 60 << 10)]).unwrap();
    }
    assert_eq!(machine.segment_bytes(3).len(), 4 << 20);
    assert_eq!(entries(&machine.log()).len(), 4);
}

#[test]
fn a_purge_of_the_last_old_entry_removes_the_old_segments() {
    let machine = small();
    let mut log = machine.log();
    for index in 1..=9 {
        log.append(&[sized_entry(index, 400), vote(3)]).unwrap();
    }
    machine.begin_rotation();
    assert_eq!(log.start_segment_under_new_key().unwrap().last_index_under_old_key, Some(9));
    log.append(&[sized_entry(10, 400), purge(8)]).unwrap();
    assert_eq!(oldest(&log), 1, "entry 9 is still needed");
    log.append(&[purge(9)]).unwrap();
    assert_eq!((oldest(&log), log.start_segment_under_new_key().unwrap().last_index_under_old_key), (2, None));
    machine.finish_rotation();
    drop(log);
    let log = machine.log();
    assert_eq!(log.reader().vote(), Some(vec![3; 12]));
    assert_eq!(entries(&log), [sized_entry(10, 400)]);
}

#[test]
fn truncated_entries_do_not_keep_old_segments() {
    for restart in [false, true] {
        let machine = small();
        let mut log = machine.log();
        for index in 1..=12 {
            log.append(&[sized_entry(index, 400)]).unwrap();
        }
        log.append(&[Record::TruncateFrom(4)]).unwrap();
        if restart {
            drop(log);
            log = machine.log();
        }
        machine.begin_rotation();
        assert_eq!(
            log.start_segment_under_new_key().unwrap().last_index_under_old_key,
            Some(3),
            "entry 12 no longer counts"
        );
        log.append(&[purge(3)]).unwrap();
        assert_eq!(oldest(&log), 2);
        log.append(&[sized_entry(4, 50)]).unwrap();
        assert_eq!(entries(&machine.log()), [sized_entry(4, 50)]);
    }
}

#[test]
fn old_segments_without_live_entries_are_removed_at_once() {
    for purged in [false, true] {
        let machine = small();
        let mut log = machine.log();
        log.append(&[vote(1), Record::Committed(vec![4])]).unwrap();
        if purged {
            log.append(&[entry(1), entry(2), purge(2)]).unwrap();
        }
        machine.begin_rotation();
        let rolled = log.start_segment_under_new_key().unwrap();
        assert_eq!((rolled.last_index_under_old_key, oldest(&log)), (None, 2), "{purged}");
        assert_eq!(log.reader().epoch_usage().len(), 1);
        machine.finish_rotation();
        drop(log);
        let mut log = machine.log();
        assert_eq!((log.reader().vote(), log.reader().committed()), (Some(vec![1; 12]), Some(vec![4])));
        assert_eq!(log.reader().purged().map(|purged| purged.index), purged.then_some(2));
        log.append(&[entry(3)]).unwrap();
        assert_eq!(entries(&machine.log()), [entry(3)]);
    }
}

#[test]
fn a_rotation_continues_after_a_restart() {
    let machine = small();
    let mut log = machine.log();
    log.append(&[vote(1), entry(1)]).unwrap();
    machine.begin_rotation();
    drop(log);
    let mut log = machine.log();
    log.append(&[entry(2)]).unwrap(); // still in the old segment
    assert_eq!(log.start_segment_under_new_key().unwrap().last_index_under_old_key, Some(2));
    log.append(&[purge(2)]).unwrap();
    drop(log);
    let mut log = machine.log();
    assert_eq!((log.start_segment_under_new_key().unwrap().last_index_under_old_key, oldest(&log)), (None, 2));
}

#[test]
fn a_segment_that_may_reappear_after_a_crash_still_counts() {
    let machine = small();
    let mut log = machine.log();
    log.append(&[entry(1)]).unwrap();
    machine.begin_rotation();
    log.start_segment_under_new_key().unwrap();
    // The operations are the write and sync of the purge, the removal of the segment, and the sync of the names.
    machine.disk.inject(Fault::Error { after: 3 });
    log.append(&[purge(1)]).unwrap();
    assert_eq!(oldest(&log), 1, "the removal is not durable");
    log.append(&[entry(2)]).unwrap();
    assert_eq!(oldest(&log), 2);
}

#[test]
fn uses_are_counted_by_epoch_also_after_a_restart() {
    let machine = small();
    let mut log = machine.log();
    for index in 1..=6 {
        log.append(&[sized_entry(index, 400)]).unwrap();
    }
    machine.begin_rotation();
    log.start_segment_under_new_key().unwrap();
    log.append(&[entry(7), entry(8)]).unwrap();
    let uses = log.reader().epoch_usage();
    let [old, new] = uses[..] else {
        panic!("{uses:?}");
    };
    assert_eq!((old.epoch, old.segments, old.bytes, old.records), (1, 2, 4096, 6));
    // Two entries, and the record that the log wrote for itself.
    assert!(matches!(new, EpochUsage { epoch: 2, segments: 1, records: 3, .. }));
    assert_eq!(machine.log().reader().epoch_usage(), uses);
}

#[test]
fn a_new_key_without_disk_space_changes_nothing() {
    let machine = small();
    let mut log = machine.log();
    log.append(&[vote(1), entry(1)]).unwrap();
    machine.begin_rotation();
    machine.disk.set_capacity(Some(2048));
    assert!(matches!(log.start_segment_under_new_key(), Err(LogError::NoSpace { segment: 2 })));
    log.append(&[entry(2)]).unwrap();
    machine.disk.set_capacity(None);
    assert_eq!(log.start_segment_under_new_key().unwrap().last_index_under_old_key, Some(2));
}

#[tokio::test]
async fn a_writer_changes_the_key_between_two_batches_without_further_delay() {
    let run = async |rolls: bool| {
        let machine = machine();
        let writer = Writer::spawn(machine.log(), Spawn::Task);
        let mut waiting = Vec::new();
        for index in 1..=60 {
            if index == 31 && rolls {
                machine.begin_rotation();
                let rolling = writer.clone(); // queued between other writes
                waiting.push(tokio::spawn(async move { rolling.switch_to_new_key().await.map(|_| ()) }));
                tokio::task::yield_now().await;
            }
            let writer = writer.clone();
            waiting.push(tokio::spawn(async move { write(&writer, vec![entry(index)]).await }));
            tokio::task::yield_now().await;
        }
        for answer in waiting {
            answer.await.unwrap().unwrap();
        }
        let uses = writer.reader().epoch_usage();
        writer.shutdown().await;
        assert_eq!(machine.log().reader().bounds(), Some((1, 60)));
        (machine.disk.operations(), uses)
    };
    let (without, _) = run(false).await;
    let (with, uses) = run(true).await;
    assert!(with - without <= 10, "{with} instead of {without} operations");
    assert_eq!(uses.iter().map(|used| used.epoch).collect::<Vec<_>>(), [1, 2]);
}

#[tokio::test]
async fn records_submitted_after_a_key_change_use_the_new_key() {
    for how in [Spawn::Task, Spawn::Thread] {
        let machine = small();
        let writer = Writer::spawn(machine.log(), how);
        for index in 1..=8 {
            write(&writer, vec![sized_entry(index, 300)]).await.unwrap();
        }
        machine.begin_rotation();
        let upto = writer.switch_to_new_key().await.unwrap().last_index_under_old_key;
        assert_eq!(upto, Some(8));
        write(&writer, vec![entry(9), purge(8)]).await.unwrap();
        writer.probe_disk_space().await; // purged segments are removed before
        assert_eq!(writer.reader().epoch_usage()[0].epoch, 2);
        machine.finish_rotation();
        writer.shutdown().await;
        assert!(matches!(writer.switch_to_new_key().await, Err(LogError::Closed)));
        assert_eq!(entries(&machine.log()), [entry(9)]);
    }
}
