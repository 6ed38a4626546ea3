//! Tests that a cluster survives a full disk: writes fail or continue without that manager, and free space is enough to
//! recover.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use wardroom_api::v1;
use wardroom_log::Disk;
use wardroom_log_testing::MemDisk;
use wardroom_state::command::{Command, CreateSecret};
use wardroom_state::model::ids::SecretId;

use super::fleet::{Fleet, TEST_TIMEOUT, actor, secret};
use super::unreachable_leader;
use crate::control::forward::catch_up_for_read;
use crate::raft::ProposeError;
use crate::{Committed, Manager};

/// The log and the reserves fill this with six segments, and leave less than another one.
const SIX_SEGMENTS: u64 = 24 << 20;
/// Close to the largest allowed value, so that segments fill up quickly.
const VALUE: usize = 400 << 10;

/// Leaves no space on the disk beside the manager's own files.
async fn fill(disk: &MemDisk) {
    let reserves = ["log/reserve", "log/reserve-for-snapshot"];
    let size = |path: &str| disk.open(path).and_then(|file| file.size()).unwrap_or(0);
    let complete = async {
        while reserves.into_iter().any(|path| size(path) <= 4 << 20) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(TEST_TIMEOUT, complete).await.expect("the manager reserves space after its start");
    disk.set_capacity(Some(disk.dump().iter().map(|(_, bytes)| bytes.len() as u64).sum()));
}

async fn create(manager: &Manager, number: u64) -> Result<Committed, ProposeError> {
    create_with(manager, number, VALUE).await
}

async fn create_with(manager: &Manager, number: u64, bytes: usize) -> Result<Committed, ProposeError> {
    let mut command = secret(number);
    if let Command::CreateSecret(CreateSecret { version, .. }) = &mut command {
        version.encrypted = wardroom_state::model::secret::EncryptedValue::new(&[1], &vec![7; bytes], [0; 4]);
    }
    manager.proposer().propose(actor(), command).await
}

/// Creates a secret through whichever manager leads.
async fn create_anywhere(fleet: &Fleet, number: u64) -> u64 {
    let created = async {
        loop {
            let leader = fleet.wait_leader().await;
            match create(fleet.manager(leader), number).await {
                Ok(committed) => return committed.index,
                Err(ProposeError::DiskFull { .. } | ProposeError::NotLeader { .. }) => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                Err(other) => panic!("{other}"),
            }
        }
    };
    timeout(TEST_TIMEOUT, created).await.expect("a manager has room")
}

/// Fills the followers' disks, and creates secrets until the leader refuses one. Returns their number.
async fn fill_followers(fleet: &Fleet, disks: &[MemDisk]) -> u64 {
    let leader = fleet.wait_leader().await;
    // The leader itself has room, so it does not notice at its own disk that a quorum has none.
    for position in [(leader + 1) % 3, (leader + 2) % 3] {
        fill(&disks[position]).await;
    }
    // Small values, because on a busy machine a follower may notice late that its disk is full.
    let mut number = 0;
    let bytes = 20 << 10;
    let refused = loop {
        match create_with(fleet.manager(fleet.wait_leader().await), number, bytes).await {
            Ok(_) => number += 1,
            Err(ProposeError::NotLeader { .. }) => tokio::time::sleep(Duration::from_millis(50)).await,
            Err(error) => break error,
        }
        assert!(number < 1_000, "the disks must fill up");
    };
    assert!(matches!(&refused, ProposeError::DiskFull { .. }), "{refused}");
    number
}

/// Returns a command that is allowed on a full disk, but is too large for the space that is reserved for removals.
fn large_record() -> Command {
    Command::NoteAccess { action: "x".into(), object: String::new(), detail: "x".repeat(900 << 10) }
}

#[tokio::test]
async fn a_leader_whose_disk_is_full_hands_over_to_a_manager_with_room() {
    let (fleet, disks) = Fleet::started_in_memory(3).await;
    let full = fleet.wait_leader().await;
    fill(&disks[full]).await;
    let mut index = 0;
    let mut slowest = Duration::ZERO;
    for number in 0..20 {
        let began = Instant::now();
        index = create_anywhere(&fleet, number).await;
        slowest = slowest.max(began.elapsed());
    }
    assert!(slowest < Duration::from_secs(5), "a change has waited {slowest:?}");
    assert_ne!(fleet.wait_leader().await, full);
    assert_eq!(*fleet.manager(full).failure().borrow(), None);
    disks[full].set_capacity(None);
    fleet.assert_agreement(index, 20).await;
}

#[tokio::test]
async fn with_full_disks_the_managers_keep_a_leader_and_take_removals() {
    let (mut fleet, disks) = Fleet::started_in_memory(3).await;
    let number = fill_followers(&fleet, &disks).await;

    // A large record that the others cannot write would block the removals behind it.
    let refused = async {
        loop {
            match fleet.manager(fleet.wait_leader().await).proposer().propose(actor(), large_record()).await {
                Ok(_) => {}
                Err(ProposeError::NotLeader { .. }) => tokio::time::sleep(Duration::from_millis(50)).await,
                Err(error) => return error,
            }
        }
    };
    let refused = timeout(TEST_TIMEOUT, refused).await.expect("the disks fill up");
    assert!(matches!(&refused, ProposeError::DiskFull { .. }), "{refused}");

    let killed = fleet.wait_leader().await;
    fill(&disks[killed]).await;
    fleet.kill(killed).await;
    fleet.propose(Command::RemoveSecret { secret: SecretId::new("secret0") }).await;
    fleet.start(killed).await;
    let index = fleet.propose(Command::RemoveSecret { secret: SecretId::new("secret1") }).await;
    fleet.assert_agreement(index, usize::try_from(number).unwrap() - 2).await;

    for disk in &disks {
        disk.set_capacity(None);
    }
    let index = create_anywhere(&fleet, number).await;
    fleet.assert_agreement(index, usize::try_from(number).unwrap() - 1).await;
}

#[tokio::test]
async fn a_large_entry_does_not_leave_a_slow_follower_with_a_full_disk_behind() {
    let (fleet, disks) = Fleet::started_in_memory(3).await;
    let secrets = fill_followers(&fleet, &disks).await;
    let leader = fleet.wait_leader().await;
    let _slow = fleet.pause((leader + 1) % 3);
    for removed in secrets - 3..secrets {
        fleet.propose(Command::RemoveSecret { secret: SecretId::new(format!("secret{removed}")) }).await;
    }
    // The leader cannot tell yet whether the slow follower has space for it.
    let refused = fleet.manager(leader).proposer().propose(actor(), large_record()).await;
    assert!(matches!(refused, Err(ProposeError::DiskFull { .. })), "{refused:?}");
}

#[tokio::test]
async fn a_follower_needs_no_space_for_entries_that_it_has_already() {
    let (mut fleet, disks) = Fleet::started_in_memory(3).await;
    let leader = fleet.wait_leader().await;
    let full = (leader + 1) % 3;
    fill(&disks[full]).await;
    let mut secrets = 0;
    while fleet.manager(full).context().consensus.log.check_space(2 * VALUE).await.fits(2 * VALUE) {
        let index = create_anywhere(&fleet, secrets as u64).await;
        secrets += 1;
        fleet.assert_agreement(index, secrets).await;
    }
    fleet.kill(full).await;
    fleet.propose(Command::RemoveSecret { secret: SecretId::new("secret0") }).await;
    // The next leader searches for the end of the follower's log, and sends entries from the middle of its own for
    // that.
    fleet.kill(leader).await;
    fleet.start(full).await;
    let index = fleet.propose(Command::RemoveSecret { secret: SecretId::new("secret1") }).await;
    fleet.assert_agreement(index, secrets - 2).await;
}

#[tokio::test]
async fn a_change_keeps_its_space_until_it_is_written_even_if_nobody_waits_for_it() {
    let fleet = Fleet::started(1, 5_000).await;
    let manager = fleet.manager(fleet.wait_leader().await);
    let free = || manager.proposer().local.in_flight.available_permits();
    let last = || manager.context().consensus.log.indexes().last;
    let free_before = free();
    let last_before = last();
    fleet.fixtures[0].sync_ms.store(1_000, Ordering::Relaxed);
    let in_log = async {
        while last() == last_before {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        written = create(manager, 0) => panic!("the disk needs a second: {written:?}"),
        () = in_log => {}
    }
    assert!(free() < free_before, "its bytes are still to be written");
    fleet.fixtures[0].sync_ms.store(0, Ordering::Relaxed);
    let written = async {
        while free() < free_before {
            tokio::task::yield_now().await;
        }
    };
    timeout(TEST_TIMEOUT, written).await.expect("the space is free once the change is written");
}

#[tokio::test]
async fn many_changes_at_once_do_not_stop_a_manager_whose_disk_becomes_full() {
    let (fleet, disks) = Fleet::started_in_memory(1).await;
    disks[0].set_capacity(Some(SIX_SEGMENTS));
    let manager = fleet.manager(fleet.wait_leader().await);
    let results = futures_util::future::join_all((0..60).map(|number| create(manager, number))).await;
    assert!(results.iter().any(|result| matches!(result, Err(ProposeError::DiskFull { .. }))), "{results:?}");
    assert_eq!(*manager.failure().borrow(), None);
}

#[tokio::test]
async fn removals_free_space_on_a_full_disk() {
    let (fleet, disks) = Fleet::started_in_memory(1).await;
    disks[0].set_capacity(Some(SIX_SEGMENTS));
    let mut number = 0;
    let refused = loop {
        match create(fleet.manager(fleet.wait_leader().await), number).await {
            Ok(_) => number += 1,
            Err(error) => break error,
        }
        assert!(number < 60, "the disk must fill up");
    };
    assert!(matches!(&refused, ProposeError::DiskFull { .. }), "{refused}");
    let mut status = fleet.manager(0).status();
    let has_no_room = |status: &v1::ManagerStatus| status.log.is_some_and(|log| log.unsaved_snapshot_bytes > 0);
    let reported = timeout(TEST_TIMEOUT, status.wait_for(has_no_room)).await;
    reported.expect("its status names the snapshot that finds no room").unwrap();

    let remaining = 3;
    for removed in remaining..number {
        fleet.propose(Command::RemoveSecret { secret: SecretId::new(format!("secret{removed}")) }).await;
    }
    let index = create_anywhere(&fleet, number).await;
    fleet.assert_agreement(index, usize::try_from(remaining).unwrap() + 1).await;
}

#[tokio::test]
async fn a_follower_with_a_full_disk_falls_behind_and_catches_up_later() {
    let (fleet, disks) = Fleet::started_in_memory(3).await;
    let leader = fleet.wait_leader().await;
    let term = fleet.manager(leader).leadership().borrow().term;
    let full = (leader + 1) % 3;
    fill(&disks[full]).await;
    let mut index = 0;
    for number in 0..30 {
        index = create(fleet.manager(leader), number).await.unwrap().index;
    }
    let follower = fleet.manager(full);
    assert!(follower.replica().index() < index, "twelve megabytes do not fit");
    assert_eq!(fleet.manager(leader).leadership().borrow().term, term, "it does not unseat the leader");
    assert_eq!(*follower.failure().borrow(), None);
    assert_eq!(
        follower.leadership().borrow().leader.as_ref().map(|peer| &peer.node_id),
        Some(&fleet.fixtures[leader].node_id),
        "it still knows the leader"
    );
    let node_id = &fleet.fixtures[full].node_id;
    let names_itself = |status: &v1::ManagerStatus| status.troubles.iter().any(|problem| problem.contains(node_id));
    let mut status = follower.status();
    let reported = timeout(TEST_TIMEOUT, status.wait_for(names_itself)).await;
    reported.expect("its status names the full disk").unwrap();
    // Reads succeed until this manager knows how far the others are.
    let refused = async {
        loop {
            match catch_up_for_read(follower.context()).await {
                Ok(()) => tokio::time::sleep(Duration::from_millis(20)).await,
                Err(failure) => return failure.to_string(),
            }
        }
    };
    let refused = timeout(TEST_TIMEOUT, refused).await.expect("it refuses reads because it is behind");
    assert!(refused.contains(&format!("the disk of manager {node_id} is almost full")), "{refused}");
    let passed_on = unreachable_leader::create(follower.context(), "through".into()).await;
    let index = passed_on.unwrap().into_inner().index;

    disks[full].set_capacity(None);
    fleet.assert_agreement(index, 31).await;
    let healed = timeout(TEST_TIMEOUT, status.wait_for(|status| !names_itself(status))).await;
    healed.expect("the problem disappears from its status once there is space").unwrap();
    catch_up_for_read(follower.context()).await.unwrap();
}
