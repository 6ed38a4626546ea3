//! Tests that a worker keeps its secrets only while it has contact with a manager, over real sessions in simulated
//! time.

use std::time::Duration;

use tokio::time::sleep;
use wardroom_api::v1::FileRecordState;

use crate::{fixture, leased, secret, task};

const LEASE: Duration = Duration::from_secs(12);

#[tokio::test(start_paused = true)]
async fn heartbeats_renew_a_lease_that_is_shorter_than_their_period() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    leader.pace(Duration::from_secs(60));
    let _agent = fixture.run(&leader, vec![leased(1, LEASE), task(&[1])]).await;
    sleep(10 * LEASE).await;
    assert!(fixture.files.contains(b"c4n4ry-1"));
    let heartbeats = leader.read(|received| received.heartbeats);
    assert!((29..=31).contains(&heartbeats), "{heartbeats} heartbeats, three a lease");
    assert_eq!(leader.read(|received| received.sessions), 1);
}

#[tokio::test(start_paused = true)]
async fn a_disconnected_worker_erases_its_secrets_and_gets_them_back() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    leader.pace(Duration::from_secs(60));
    let _agent = fixture.run(&leader, vec![secret(1), secret(2), task(&[1, 2])]).await;
    let pid = leader.read(|received| received.tasks["t1"].pid);
    // A lease that is set while the worker is connected applies at once.
    leader.change(1, vec![leased(1, LEASE)]).await;
    leader.until(|received| received.heartbeats >= 3).await;
    let host = fixture.net.take_down("m1:2377");
    leader.cut();
    sleep(Duration::from_secs(7)).await;
    assert!(fixture.files.contains(b"c4n4ry-1"));
    sleep(Duration::from_secs(6)).await;
    assert!(!fixture.files.contains(b"c4n4ry-1"));
    assert!(fixture.files.contains(b"c4n4ry-2"));
    fixture.net.bring_up("m1:2377", host);
    leader.until(|received| received.expiries == ["file1"]).await;
    leader.until(|received| received.file_record("file1") == Some(FileRecordState::Present)).await;
    assert!(fixture.files.contains(b"c4n4ry-1"));
    assert_eq!(leader.read(|received| received.tasks["t1"].pid), pid, "the task went on");
}

#[tokio::test(start_paused = true)]
async fn a_session_is_reopened_if_its_manager_did_not_answer_during_a_lease() {
    let fixture = fixture();
    let leader = fixture.manager("m1");
    leader.pace(Duration::from_secs(60));
    let _agent = fixture.run(&leader, vec![leased(1, LEASE), task(&[1])]).await;
    // Without a lease, the worker would wait a minute for the answer.
    leader.mute_heartbeats(1);
    leader.until(|received| received.sessions == 2).await;
    leader
        .until(|received| {
            received.expiries == ["file1"] && received.file_record("file1") == Some(FileRecordState::Present)
        })
        .await;
    sleep(10 * LEASE).await;
    assert_eq!(leader.read(|received| received.sessions), 2, "nothing is lacking any more");
}
