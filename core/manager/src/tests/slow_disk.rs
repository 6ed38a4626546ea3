//! Tests that a leader is elected on disks of any speed, and that elections are not started in vain.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, timeout};
use wardroom_log::{Disk, DiskFile};

use super::fleet::{Fleet, TEST_TIMEOUT, actor, secret};
use crate::Manager;
use crate::config::Timing;

/// A disk on which every sync takes some milliseconds more.
pub(super) struct SlowDisk {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) sync_ms: Arc<AtomicU64>,
}

struct SlowFile {
    file: Arc<dyn DiskFile>,
    sync_ms: Arc<AtomicU64>,
}

fn wait(sync_ms: &AtomicU64) {
    std::thread::sleep(Duration::from_millis(sync_ms.load(Ordering::Relaxed)));
}

impl SlowDisk {
    fn file(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(SlowFile { file, sync_ms: Arc::clone(&self.sync_ms) })
    }
}

impl Disk for SlowDisk {
    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.create_dir(dir)
    }
    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.create(path).map(|file| self.file(file))
    }
    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(path).map(|file| self.file(file))
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn exchange(&self, one: &str, other: &str) -> io::Result<()> {
        self.disk.exchange(one, other)
    }
    fn unlink(&self, path: &str) -> io::Result<()> {
        self.disk.unlink(path)
    }
    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        wait(&self.sync_ms);
        self.disk.sync_dir(dir)
    }
}

impl DiskFile for SlowFile {
    fn size(&self) -> io::Result<u64> {
        self.file.size()
    }
    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(offset, out)
    }
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_at(offset, bytes)
    }
    fn sync(&self) -> io::Result<()> {
        wait(&self.sync_ms);
        self.file.sync()
    }
}

fn term(manager: &Manager) -> u64 {
    manager.leadership().borrow().term
}

/// Kills the leader of three managers whose disks take that long for a sync. Returns the time until the next write
/// succeeds, and the number of terms that it took.
async fn replaces_its_leader(sync_ms: [u64; 3]) -> (Duration, u64) {
    let mut fleet = Fleet::started_with_founders(3, 3, Timing::fast()).await;
    let leader = fleet.wait_leader().await;
    for (position, sync_ms) in sync_ms.into_iter().enumerate() {
        // The first time is that of the leader.
        fleet.fixtures[(leader + position) % 3].sync_ms.store(sync_ms, Ordering::Relaxed);
    }
    let mut index = 0;
    for number in 0..10 {
        index = fleet.create(number).await;
    }
    fleet.assert_agreement(index, 10).await;
    let leader = fleet.wait_leader().await;
    let before = fleet.running_managers().map(term).max().unwrap();
    fleet.kill(leader).await;
    let killed = Instant::now();
    let index = fleet.create(10).await;
    let took = killed.elapsed();
    fleet.assert_agreement(index, 11).await;
    (took, fleet.running_managers().map(term).max().unwrap() - before)
}

#[tokio::test]
async fn a_leader_is_replaced_on_disks_of_any_speed() {
    let replaces = async |sync_ms| {
        let (took, terms) = replaces_its_leader([sync_ms; 3]).await;
        assert!(took < Duration::from_secs(20), "{sync_ms} ms for a sync: {took:?}");
        assert!(terms <= 4, "{sync_ms} ms for a sync: {terms} elections");
    };
    tokio::join!(replaces(100), replaces(300));
}

#[tokio::test]
async fn a_cluster_with_one_slow_disk_replaces_its_leader() {
    let replaces = async |sync_ms| {
        let (took, _) = replaces_its_leader(sync_ms).await;
        assert!(took < Duration::from_secs(20), "{sync_ms:?}: {took:?}");
    };
    tokio::join!(replaces([0, 0, 200]), replaces([200, 0, 0]));
}

#[tokio::test]
async fn a_leader_is_elected_on_slow_disks_after_a_restart_without_the_last_one() {
    let mut fleet = Fleet::started_with_founders(3, 3, Timing::fast()).await;
    let index = fleet.create(0).await;
    fleet.assert_agreement(index, 1).await;
    let leader = fleet.wait_leader().await;
    for position in 0..3 {
        fleet.kill(position).await;
    }
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    for position in others {
        fleet.fixtures[position].sync_ms.store(200, Ordering::Relaxed);
        fleet.start(position).await;
    }
    let index = fleet.create(1).await;
    fleet.assert_agreement(index, 2).await;
}

#[tokio::test]
async fn a_follower_that_was_paused_does_not_unseat_the_leader() {
    let fleet = Fleet::started_with_founders(3, 3, Timing::default()).await;
    let leader = fleet.wait_leader().await;
    let before = term(fleet.manager(leader));
    for number in 0..3 {
        let paused = fleet.pause((leader + 1) % 3);
        // Longer than any election timeout.
        tokio::time::sleep(Duration::from_secs(2)).await;
        drop(paused);
        let index = fleet.create(number).await;
        fleet.assert_agreement(index, usize::try_from(number).unwrap() + 1).await;
    }
    assert_eq!((fleet.wait_leader().await, term(fleet.manager(leader))), (leader, before), "no election was needed");
}

#[tokio::test]
async fn many_writes_at_once_on_slow_disks_keep_the_leader() {
    let fleet = Fleet::started_with_founders(3, 3, Timing::fast()).await;
    fleet.fixtures.iter().for_each(|member| member.sync_ms.store(60, Ordering::Relaxed));
    for number in 0..10 {
        fleet.create(number).await;
    }
    let leader = fleet.wait_leader().await;
    let before = fleet.running_managers().map(term).max().unwrap();
    let writes = (10..50).map(|number| fleet.create(number));
    let index = futures_util::future::join_all(writes).await.into_iter().max().unwrap();
    fleet.assert_agreement(index, 50).await;
    assert_eq!((fleet.wait_leader().await, term(fleet.manager(leader))), (leader, before), "no election was needed");
}

#[tokio::test]
async fn a_manager_that_is_alone_keeps_its_term() {
    let mut fleet = Fleet::started_with_founders(3, 3, Timing::fast()).await;
    let leader = fleet.wait_leader().await;
    let index = fleet.create(0).await;
    fleet.assert_agreement(index, 1).await;
    let alone = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let before = term(fleet.manager(alone));
    fleet.kill(other).await;
    fleet.kill(leader).await;
    let mut status = fleet.manager(alone).status();
    let looks = timeout(TEST_TIMEOUT, status.wait_for(|status| status.role == "candidate" && status.leader.is_empty()));
    looks.await.expect("it notices that there is no leader").unwrap();
    let changed = timeout(Duration::from_secs(3), status.wait_for(|status| status.term > before));
    assert!(changed.await.is_err(), "it raises its term only if others would vote for it");
    fleet.start(other).await;
    let index = fleet.create(1).await;
    fleet.assert_agreement(index, 2).await;
}

#[tokio::test]
async fn a_leader_whose_disk_hangs_is_replaced_even_if_it_is_read() {
    let fleet = Fleet::started_with_founders(3, 3, Timing::fast()).await;
    let leader = fleet.wait_leader().await;
    fleet.fixtures[leader].sync_ms.store(20_000, Ordering::Relaxed);
    let proposer = fleet.manager(leader).proposer().clone();
    let _writing = tokio::spawn(async move { proposer.propose(actor(), secret(0)).await });
    let replaced = async {
        while (0..3).all(|position| position == leader || !fleet.manager(position).leadership().borrow().leads_here) {
            // Each confirmation asks the others, who take that for a heartbeat.
            let _ = timeout(Duration::from_millis(20), fleet.manager(leader).proposer().confirm_leadership()).await;
        }
    };
    timeout(Duration::from_secs(15), replaced).await.expect("another manager leads before the disk responds");
}
