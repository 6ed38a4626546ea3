//! Tests how the reads of files are recorded.

use crate::command::{Command, ReadReceipt};
use crate::model::file_record::{FileRecordState, Reading};
use crate::model::ids::{NodeId, TaskId};
use crate::testing::{Script, expect, receipt, receipts, rotate, secret};

fn reads(node: &str, version: u32, reading: Option<Reading>) -> Command {
    Command::ReportWithReads {
        node: NodeId::new(node),
        tasks: Vec::new(),
        receipts: Vec::new(),
        reads: vec![ReadReceipt {
            task: TaskId::new("t1"),
            secret: secret("db"),
            version,
            target: "db".into(),
            reading,
        }],
        inventory: false,
    }
}

#[test]
fn a_read_is_recorded_once_and_only_from_the_tasks_worker() {
    let mut script = Script::with_web(&["db"]);
    script.play(receipts("n1", vec![receipt("t1", "db", 1, FileRecordState::Present)]));
    let file_record = "holding s-db v1 t1: Present, proven";
    expect(&script.play(reads("n1", 1, Some(Reading::Watched))), file_record);
    expect(&script.play(reads("n1", 1, Some(Reading::Watched))), "");
    expect(&script.play(reads("n2", 1, Some(Reading::Read(9)))), "");
    expect(&script.play(reads("n1", 2, Some(Reading::Read(9)))), "");
    expect(
        &script.play(reads("n1", 1, Some(Reading::Read(7)))),
        &format!("{file_record}\nsecret.read db v1 -> ember web.1 [ok] target db"),
    );
    // The first read counts, even if the worker watches the file again.
    for later in [Some(Reading::Read(9)), Some(Reading::Watched), None] {
        expect(&script.play(reads("n1", 1, later)), "");
    }
    let key = script.state.file_records().keys().next().unwrap().clone();
    assert_eq!(script.state.reading(&key), Some(Reading::Read(7)));
}

#[test]
fn a_worker_can_report_that_reads_are_unknown() {
    let mut script = Script::with_web(&["db"]);
    script.play(reads("n1", 1, Some(Reading::Watched)));
    let key = script.state.file_records().keys().next().unwrap().clone();
    expect(&script.play(reads("n1", 1, None)), "holding s-db v1 t1: Pending");
    assert_eq!(script.state.reading(&key), None);
}

#[test]
fn a_raise_to_format_5_keeps_what_format_4_recorded() {
    let mut script = Script::with_web(&["db"]);
    script.play(reads("n1", 1, Some(Reading::Watched)));
    script.play(Command::RaiseFormat { format: 5 });
    assert_eq!((script.state.format(), script.state.encode()[0]), (5, 5));
    let key = script.state.file_records().keys().next().unwrap();
    assert_eq!(script.state.reading(key), Some(Reading::Watched));
}

#[test]
fn a_read_of_a_restored_version_is_recorded_again() {
    let mut script = Script::with_web(&["db"]);
    script.play(reads("n1", 1, Some(Reading::Read(7))));
    script.play(rotate("db", 2));
    script.refresh("t1");
    script.play(reads("n1", 2, Some(Reading::Read(8))));
    let key = script.state.file_records().keys().next().unwrap().clone();
    for (reported, known) in [(8, 8), (9, 8)] {
        script.play(reads("n1", 1, Some(Reading::Read(reported))));
        assert_eq!(script.state.reading(&key), Some(Reading::Read(known)));
    }
}
