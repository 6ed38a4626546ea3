//! Tests which audit records are forwarded, and what is stored about them.

use std::io::{Read, Write};

use wardroom_sources::Webhook;

use super::*;
use crate::connection::endpoint::{ClusterEndpoint, EndpointKind};

/// Records of a chain. Each cluster has different hashes.
fn chain(cluster: &str, sequences: std::ops::RangeInclusive<u64>) -> Vec<AuditRecord> {
    let hash = |sequence| format!("{cluster}{sequence}");
    let record = |sequence| AuditRecord {
        sequence,
        hash: hash(sequence),
        previous: hash(sequence - 1),
        ..AuditRecord::default()
    };
    sequences.map(record).collect()
}

fn sequences(unsent: &UnsentRecords) -> Vec<u64> {
    unsent.records.iter().map(|record| record.sequence).collect()
}

fn after(position: &str) -> UnsentRecords {
    UnsentRecords::after(parse_position(position).unwrap())
}

#[test]
fn records_that_are_missing_in_a_snapshot_are_requested() {
    let mut unsent = after("3 a3\n");
    assert!(unsent.add_consecutive(chain("a", 4..=5).into_iter()));
    assert!(!unsent.add_consecutive(chain("a", 8..=9).into_iter()));
    assert_eq!(unsent.add_stored(chain("a", 2..=9)), None);
    assert_eq!(sequences(&unsent), [4, 5, 6, 7, 8, 9]);
    let lost = unsent.add_stored(chain("a", 12..=13)).unwrap();
    assert!(lost.contains("records 10 to 11 are lost"), "{lost}");
}

#[test]
fn after_a_restore_all_records_are_sent_again() {
    for (position, stored) in [("3 a3", chain("b", 1..=4)), ("9 a9", chain("a", 1..=4)), ("9", chain("a", 1..=4))] {
        let mut unsent = after(position);
        let warning = unsent.add_stored(stored).unwrap();
        assert!(warning.contains("restored"), "{warning}");
        assert_eq!(sequences(&unsent), [1, 2, 3, 4], "{position}");
    }
    assert!(!after("3 a3").add_consecutive(chain("b", 4..=4).into_iter()));
    // An earlier version has stored only the number.
    assert_eq!(after("3\n").add_stored(chain("a", 1..=3)), None);
}

#[tokio::test]
async fn a_refused_record_is_reported_as_kept_only_once_it_is() {
    let directory = tempfile::tempdir().unwrap();
    let receiver = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let to = format!("http://{}/", receiver.local_addr().unwrap());
    let answers = std::thread::spawn(move || {
        for _ in 0..2 {
            let (mut stream, _) = receiver.accept().unwrap();
            assert!(stream.read(&mut [0; 4096]).unwrap() > 0);
            stream.write_all(b"HTTP/1.1 422 X\r\ncontent-length: 0\r\nconnection: close\r\n\r\n").unwrap();
        }
    });
    let (position, refused) = (directory.path().join("position"), directory.path().join("position.refused"));
    let mut forwarder = Forwarder {
        destination: &to,
        sink: Sink::Webhook(Webhook::new(&to, None, None).unwrap()),
        refused_records_file: Sink::File(refused.clone(), None),
        unsent: UnsentRecords::default(),
        position_file: position,
        unsaved_position: None,
        last_accepted_at: None,
        backoff: INITIAL_BACKOFF,
        retry_at: Instant::now(),
        position_reporter: PositionReporter::default(),
    };
    assert!(forwarder.unsent.add_consecutive(chain("a", 1..=1).into_iter()));
    let (output, recorder) = crate::fixture::output();
    let warnings = || recorder.take().notes.iter().map(crate::output::Note::line).collect::<String>();
    let target = ClusterEndpoint { kind: EndpointKind::Socket(directory.path().join("none")), context: None };
    let mut session = Session::connect(target, output).unwrap();
    // A directory in place of the file makes the write fail.
    std::fs::create_dir(&refused).unwrap();
    forwarder.send_next(&mut session).await.unwrap();
    let warning = warnings();
    assert!(warning.contains("refused record 1") && !warning.contains("was saved"), "{warning}");
    std::fs::remove_dir(&refused).unwrap();
    forwarder.send_next(&mut session).await.unwrap();
    let warning = warnings();
    assert!(warning.contains("was saved in") && refused.is_file() && !forwarder.has_work(), "{warning}");
    assert!(!forwarder.receiver_may_be_restarting(), "the receiver has accepted nothing");
    answers.join().unwrap();
}

#[tokio::test]
async fn a_record_is_not_written_again_by_a_run_that_lacks_its_position() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("audit.jsonl");
    let records = chain("a", 1..=3);
    for run in [&records[..2], &records[1..]] {
        let mut sink = Sink::File(path.clone(), None);
        for record in run {
            sink.send(record).await.unwrap();
        }
    }
    assert_eq!(std::fs::read_to_string(&path).unwrap().lines().count(), 3);
}

#[test]
fn positions_with_similar_names_have_separate_files() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("audit.hook");
    std::fs::create_dir(directory.path().join("audit.new")).unwrap();
    let position = Position { sequence: 7, hash: "a7".into() };
    write_position(&path, &position).unwrap();
    assert_eq!(read_position(&path).unwrap(), position);
}
