//! Tests with simulated processes that a new version counts as read only once no process has an earlier one.

use super::*;
use crate::reads::processes::tests::{Processes, TASK};

/// A task whose processes have read version 1 at the time 100. Version 2 is there now.
fn rotated(readers: &[u32], processes: &mut Processes) -> TargetReads {
    let mut reads = TargetReads::default();
    reads.set_current(version(1));
    processes.now = 100;
    for reader in readers {
        read(&mut reads, 1, processes.find(*reader), processes);
    }
    assert_eq!(reads.set_current(version(2)), None, "v1 is read by all or by none");
    processes.now = 200;
    reads
}

fn version(number: u32) -> Version {
    ("secret".into(), number)
}

/// Reads a version. Returns whether the present version counts as read since then.
fn read(reads: &mut TargetReads, number: u32, reader: Option<Process>, processes: &Processes) -> bool {
    reads.record_read(&version(number), reader, processes)
        && reads.update_after_read(&version(number), reader, TASK, processes)
}

#[test]
fn each_process_with_the_old_version_has_to_read_the_new_one_or_end() {
    let mut processes = Processes::default().with(10, 1, 0, false).with(11, 1, 0, false).with(12, 1, 0, false);
    let mut reads = rotated(&[10, 11, 12], &mut processes);
    assert!(!read(&mut reads, 2, processes.find(10), &processes));
    assert!(!read(&mut reads, 2, processes.find(11), &processes));
    assert_eq!(reads.outdated_process(), processes.find(12));
    processes.end(12);
    assert!(reads.update_is_read(TASK, &processes), "it has ended");
    assert_eq!(reads.outdated_process(), None);
}

#[test]
fn a_process_that_has_ended_does_not_count_even_if_its_id_is_reused() {
    let mut processes = Processes::default().with(10, 1, 0, false).with(11, 1, 0, false);
    let mut reads = rotated(&[10], &mut processes);
    processes.end(10);
    let mut processes = processes.with(10, 1, 150, false);
    processes.now = 200;
    assert!(read(&mut reads, 2, processes.find(11), &processes));
}

#[test]
fn a_reading_by_a_child_does_not_count_for_its_parent() {
    let mut processes = Processes::default().with(10, 1, 0, false).with(11, 10, 150, true);
    let mut reads = rotated(&[10], &mut processes);
    assert!(!read(&mut reads, 2, processes.find(11), &processes));
    assert!(read(&mut reads, 2, processes.find(10), &processes));
}

#[test]
fn a_forked_child_has_what_its_parent_had_read_before() {
    // Forked before the parent's first reading, after it, and after that again, but now with another program.
    let children = [(11, 50, true, false), (12, 150, true, true), (13, 150, false, false)];
    for (child, started, is_forked, has_old) in children {
        let mut processes = Processes::default().with(10, 1, 0, false).with(child, 10, started, is_forked);
        let mut reads = rotated(&[10], &mut processes);
        assert_eq!(read(&mut reads, 2, processes.find(10), &processes), !has_old, "{child}");
        if has_old {
            assert_eq!(reads.outdated_process(), processes.find(child));
            assert!(read(&mut reads, 2, processes.find(child), &processes), "it has read the new one itself");
        }
    }
}

#[test]
fn a_daemon_has_what_its_ended_parent_had_read() {
    // Adopted by the host, or by the first process of its container.
    for (adopter, first_of_container) in [(1, 0), (10, 10)] {
        for (started, has_old) in [(50, false), (150, true)] {
            let mut processes = Processes::default().with(10, 1, 0, false).with(11, 10, 0, false);
            processes.first_of_container = first_of_container;
            let mut reads = rotated(&[11], &mut processes);
            processes.end(11);
            let processes = processes.with(12, adopter, started, true).with(13, 10, 0, false);
            assert_eq!(read(&mut reads, 2, processes.find(13), &processes), !has_old, "{adopter} {started}");
        }
    }
}

#[test]
fn a_server_may_have_what_an_ended_reader_has_handed_to_it() {
    // The first reader is `cat`, or a process that keeps running and reads again.
    for (first_reader, started, has_old) in [(11, 0, true), (11, 200, false), (12, 0, false)] {
        let mut processes = Processes::default().with(11, 1, 0, false).with(12, 1, 0, false);
        let mut reads = rotated(&[first_reader], &mut processes);
        processes.end(11);
        let processes = Processes { server: 10, ..processes }.with(10, 1, started, false);
        assert_eq!(read(&mut reads, 2, processes.find(12), &processes), !has_old, "{first_reader} {started}");
        assert_eq!(read(&mut reads, 2, processes.find(10), &processes), has_old, "it has read the new one itself");
    }
}

#[test]
fn processes_outside_of_the_task_do_not_count() {
    let mut processes = Processes::default().with(10, 1, 0, false).with(900, 1, 150, true).with(901, 900, 150, true);
    let mut reads = rotated(&[10], &mut processes);
    assert!(read(&mut reads, 2, processes.find(10), &processes));
}

#[test]
fn ended_readers_do_not_accumulate() {
    let mut processes = Processes { now: 100, ..Processes::default() };
    let mut reads = TargetReads::default();
    reads.set_current(version(1));
    for pid in 10..5000 {
        processes = processes.with(pid, 1, 0, false);
        read(&mut reads, 1, processes.find(pid), &processes);
        processes.end(pid);
    }
    assert!(reads.by_process.len() <= PROCESSES_MAX && reads.all_reads.len() == 1);
}
