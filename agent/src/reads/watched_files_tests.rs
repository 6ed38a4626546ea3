//! Tests which openings count for a task's program, with simulated processes.

use super::*;
use crate::reads::processes::tests::Processes;

const FILE: FileId = FileId::Watch(7);
const NOTHING: Opening = Opening::New(Vec::new());

fn key(version: u32) -> ReceiptKey {
    ReceiptKey { task: "task".into(), secret: "secret".into(), version, target: "pw".into() }
}

fn watched() -> (WatchedFiles, Arc<Readers>) {
    let mut watched = WatchedFiles::default();
    let readers = Arc::<Readers>::default();
    watched.add(FILE, &[key(1)], Arc::clone(&readers), Instant::now());
    (watched, readers)
}

/// Handles the opening of the file by a process that the kernel does not name.
fn opened(watched: &mut WatchedFiles, now: Instant) -> Opening {
    watched.record_opening(FILE, Opener::Unsure, None, now, &Processes::default())
}

#[test]
fn only_the_first_reading_by_an_unknown_process_is_reported() {
    let (mut watched, readers) = watched();
    let now = Instant::now();
    for version in 1..3 {
        watched.add(FILE, &[key(version)], Arc::clone(&readers), now);
        assert_eq!(opened(&mut watched, now), Opening::New(vec![(key(version), Reading::Read(now))]));
        assert_eq!(opened(&mut watched, now), Opening::Repeated);
    }
}

#[test]
fn only_the_first_reading_by_the_program_is_reported() {
    let (mut watched, _) = watched();
    let now = Instant::now();
    let processes = Processes::default().with(7, 1, 0, false);
    let program = processes.find(7);
    assert_eq!(watched.record_opening(FILE, Opener::Other, program, now, &processes), NOTHING);
    let read = Opening::New(vec![(key(1), Reading::Read(now))]);
    assert_eq!(watched.record_opening(FILE, Opener::Program, program, now, &processes), read);
    assert_eq!(watched.record_opening(FILE, Opener::Program, program, now, &processes), Opening::Repeated);
    assert_eq!(watched.record_opening(FILE, Opener::Program, None, now, &processes), NOTHING);
}

#[test]
fn an_unknown_reader_counts_unless_a_session_is_running() {
    let (mut watched, readers) = watched();
    let now = Instant::now();
    let processes = Processes::default();
    readers.exec_sessions.lock().insert("check".into());
    assert_eq!(opened(&mut watched, now), Opening::New(vec![(key(1), Reading::Unknown)]));
    assert_eq!(watched.record_opening(FILE, Opener::Other, None, now, &processes), NOTHING);
    assert_eq!(opened(&mut watched, now), NOTHING, "checks are known to read it");
    readers.exec_sessions.lock().clear();
    assert_eq!(opened(&mut watched, now), Opening::New(vec![(key(1), Reading::Read(now))]));
}

#[test]
fn an_erased_file_is_forgotten_and_its_id_may_be_reused() {
    let (mut watched, readers) = watched();
    let now = Instant::now();
    watched.add(FILE, &[key(2)], Arc::clone(&readers), now);
    watched.forget(&key(1));
    assert_eq!(watched.record_lost_events(), [key(2)], "the number belongs to the later file");
    watched.add(FileId::Watch(8), &[key(2)], readers, now);
    assert_eq!(opened(&mut watched, now), NOTHING, "written again, under another number");
    watched.add(FILE, &[key(3)], Arc::default(), now);
    watched.forget_task("tas");
    assert_eq!(watched.record_lost_events(), [key(2), key(3)]);
    watched.forget_task("task");
    assert!(watched.record_lost_events().is_empty() && watched.files.is_empty() && watched.targets.is_empty());
}

#[test]
fn after_lost_events_a_later_version_does_not_count_as_read() {
    let (mut watched, readers) = watched();
    let now = Instant::now();
    let processes = Processes::default().with(7, 1, 0, false);
    assert_eq!(watched.record_lost_events(), [key(1)]);
    watched.add(FileId::Watch(8), &[key(2)], readers, now);
    let opened = watched.record_opening(FileId::Watch(8), Opener::Program, processes.find(7), now, &processes);
    assert_eq!(opened, Opening::New(vec![(key(2), Reading::Unknown)]), "another process may have read v1 unnoticed");
}

#[test]
fn a_version_that_only_some_processes_have_read_is_reported_when_the_previous_one_returns() {
    let (mut watched, readers) = watched();
    let processes = Processes::default().with(7, 1, 0, false).with(8, 1, 0, false);
    let now = Instant::now();
    watched.record_opening(FILE, Opener::Program, processes.find(7), now, &processes);
    assert_eq!(watched.add(FileId::Watch(8), &[key(2)], Arc::clone(&readers), now), []);
    let opened = watched.record_opening(FileId::Watch(8), Opener::Program, processes.find(8), now, &processes);
    assert_eq!(opened, NOTHING, "the other process still has v1");
    let partly_read = [(key(2), Reading::Read(now))];
    assert_eq!(watched.add(FileId::Watch(9), &[key(1)], readers, now), partly_read, "the failed version is in use");
    let opened = watched.record_opening(FileId::Watch(9), Opener::Program, processes.find(8), now, &processes);
    assert_eq!(opened, Opening::New(vec![(key(1), Reading::Read(now))]), "both have v1 again");
}

#[test]
fn a_template_that_is_expanded_again_has_to_be_read_again_for_its_new_input() {
    let template = ReceiptKey { secret: "template".into(), target: "url".into(), ..key(1) };
    let inserted = |version| ReceiptKey { target: "url/../pw".into(), ..key(version) };
    let mut watched = WatchedFiles::default();
    let now = Instant::now();
    let read = Reading::Read(now);
    watched.add(FileId::Watch(6), &[template.clone(), inserted(1)], Arc::default(), now);
    let first = watched.record_opening(FileId::Watch(6), Opener::Unsure, None, now, &Processes::default());
    assert_eq!(first, Opening::New(vec![(template.clone(), read), (inserted(1), read)]));
    watched.add(FILE, &[template, inserted(2)], Arc::default(), now);
    watched.forget(&inserted(1));
    assert_eq!(opened(&mut watched, now), Opening::New(vec![(inserted(2), read)]));
}
