//! Tests that the log keeps its records: appending, reading, new segments, truncating and purging, across restarts.

use std::sync::Arc;

use crate::support::{entries, entry, machine, purge, sized_entry, vote};
use wardroom_log::{Disk, LogError, LogOptions, RealDisk, Record};

#[test]
fn all_records_are_there_after_a_restart() {
    let machine = machine();
    let mut log = machine.log();
    log.append(&[vote(1), entry(1), entry(2)]).unwrap();
    log.append(&[Record::Committed(vec![9]), entry(3)]).unwrap();
    drop(log);
    let (log, cut) = machine.open().unwrap();
    let reader = log.reader();
    assert_eq!((reader.vote(), reader.committed(), cut), (Some(vec![1; 12]), Some(vec![9]), None));
    assert_eq!((reader.bounds(), reader.epoch_usage()[0].records), (Some((1, 3)), 5));
    assert_eq!(entries(&log), [entry(1), entry(2), entry(3)]);
}

#[test]
fn the_starts_of_terms_follow_truncations_and_purges() {
    let mut log = machine().log();
    assert_eq!(log.reader().term_starts(9), []);
    let of_term = |(term, index)| Record::Entry { term, index, payload: [7].into() };
    log.append(&[(1, 1), (1, 2), (3, 3), (4, 4), (4, 5)].map(of_term)).unwrap();
    assert_eq!(log.reader().term_starts(9), [(1, 1), (3, 3), (4, 4)]);
    assert_eq!(log.reader().term_starts(2), [(3, 3), (4, 4)]);
    log.append(&[Record::TruncateFrom(4), of_term((5, 4)), purge(1)]).unwrap();
    assert_eq!(log.reader().term_starts(9), [(1, 2), (3, 3), (5, 4)]);
}

#[test]
fn all_records_are_there_after_a_restart_on_real_files() {
    let scratch = tempfile::tempdir().unwrap();
    let machine = machine();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(scratch.path().join("data")).unwrap());
    let (mut log, _) = machine.open_on(Arc::clone(&disk)).unwrap();
    for index in 0..300 {
        log.append(&[sized_entry(index, 300)]).unwrap();
    }
    log.append(&[purge(200)]).unwrap();
    drop(log);
    let (log, _) = machine.open_on(Arc::clone(&disk)).unwrap();
    assert_eq!(log.reader().bounds(), Some((201, 299)));
    assert_eq!(entries(&log).len(), 99);
    let names = disk.list("log").unwrap();
    assert!(names.len() < 6, "purged segments were not removed: {names:?}");
}

#[test]
fn a_truncation_and_new_entries_survive_a_restart() {
    let machine = machine();
    let mut log = machine.log();
    log.append(&[entry(1), entry(2), entry(3)]).unwrap();
    log.append(&[Record::TruncateFrom(2), sized_entry(2, 7)]).unwrap();
    let expected = [entry(1), sized_entry(2, 7)];
    assert_eq!(entries(&log), expected);
    assert_eq!(entries(&machine.log()), expected);
}

#[test]
fn marks_survive_the_removal_of_their_segments() {
    let machine = machine();
    let mut log = machine.log();
    log.append(&[vote(7), Record::Committed(vec![8])]).unwrap();
    for index in 1..=200 {
        log.append(&[sized_entry(index, 500)]).unwrap();
    }
    log.append(&[purge(150)]).unwrap();
    assert!(log.reader().stats().segments < 5);
    drop(log);
    let log = machine.log();
    assert_eq!((log.reader().vote(), log.reader().committed()), (Some(vec![7; 12]), Some(vec![8])));
    assert_eq!(log.reader().purged().unwrap().index, 150);
    assert_eq!(entries(&log), (151..=200).map(|index| sized_entry(index, 500)).collect::<Vec<_>>());
    assert!(!machine.disk.dump().iter().any(|(path, _)| *path == crate::support::segment_path(1)));
}

#[test]
fn a_purge_may_exceed_the_last_entry() {
    let machine = machine();
    let mut log = machine.log();
    log.append(&[entry(1), purge(50), entry(51)]).unwrap();
    assert_eq!(entries(&log), [entry(51)]);
    assert_eq!(entries(&machine.log()), [entry(51)]);
}

#[test]
fn order_and_size_are_checked_before_records_are_written() {
    let machine = machine();
    let mut log = machine.log();
    log.append(&[entry(1), entry(2)]).unwrap();
    let before = machine.disk.operations();
    let error = log.append(&[entry(3), entry(2)]).err().unwrap();
    assert!(matches!(error, LogError::OutOfOrder { index: 2, last: 3 }), "{error}");
    let error = log.append(&[sized_entry(3, 16 << 20)]).err().unwrap();
    assert!(matches!(error, LogError::TooLarge { .. }), "{error}");
    assert_eq!(machine.disk.operations(), before);
    assert_eq!(entries(&log), [entry(1), entry(2)]);
}

#[test]
fn a_batch_larger_than_a_segment_gets_a_segment_of_its_size() {
    let machine = machine();
    let mut log = machine.log();
    log.append(&[entry(1)]).unwrap();
    log.append(&[sized_entry(2, 100_000)]).unwrap();
    log.append(&[entry(3)]).unwrap();
    assert_eq!(entries(&machine.log()), [entry(1), sized_entry(2, 100_000), entry(3)]);
}

#[test]
fn a_batch_costs_one_write_and_one_sync() {
    let machine = machine();
    let mut log = machine.log();
    log.append(&[entry(1)]).unwrap();
    let before = machine.disk.operations();
    log.append(&[entry(2), entry(3), vote(1)]).unwrap();
    assert_eq!(machine.disk.operations() - before, 2);
}

#[test]
fn reads_are_limited_and_old_payloads_are_read_from_disk() {
    let mut machine = machine();
    machine.options = LogOptions { segment_bytes: 1 << 20, cache_bytes: 0 };
    let mut log = machine.log();
    for index in 1..=50 {
        log.append(&[sized_entry(index, 100)]).unwrap();
    }
    let reader = log.reader();
    assert_eq!(reader.read_limited(10..20, 350).unwrap().len(), 2);
    assert_eq!(reader.read_limited(10..20, 1).unwrap().len(), 1);
    assert_eq!(reader.read(10..=12).unwrap().iter().map(|entry| entry.index).collect::<Vec<_>>(), [10, 11, 12]);
    assert!(reader.read(60..).unwrap().is_empty());
    assert!(reader.read(std::ops::Range { start: 20, end: 10 }).unwrap().is_empty());
    assert_eq!(reader.bounds(), Some((1, 50)));
}
