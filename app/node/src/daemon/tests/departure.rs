//! Tests interrupted and failed erasures: a node counts as gone only when everything is erased, and the daemon retries.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use wardroom_ca::{KeyRequest, NodeFiles};

use super::*;
use crate::files::manifest::{Manifest, NodeRole, Phase};
use crate::messages;

const DAY_MS: i64 = 24 * 3600 * 1000;

/// The files of a node, and the secrets that its killed agent has left in memory.
struct Leftovers {
    dir: PathBuf,
    memory: PathBuf,
}

impl Leftovers {
    /// Creates them, with a key in the identity directory.
    fn create(dir: PathBuf, phase: Phase) -> Self {
        let opened = open_state_dir(&dir);
        opened.joining_key(&OsRandom).unwrap();
        fs::write(opened.keyring_path(), "keys").unwrap();
        drop(opened);
        let node_id = format!("left{}", wardroom_keys::Random::next_u64(&OsRandom));
        let mut manifest = Manifest::new(phase, "c1".into(), node_id.clone(), NodeRole::Worker);
        manifest.reason = "it was removed.".into();
        manifest.write(&dir).unwrap();
        Self { memory: plaintext(&dir, &node_id), dir }
    }

    /// Locks the secrets in memory, so that they cannot be erased.
    fn lock_memory(&self) -> File {
        let lock_file = File::open(&self.memory).unwrap();
        lock_file.lock().unwrap();
        lock_file
    }

    fn keeps_nothing(&self) -> bool {
        let is_empty = |name: &str| fs::read_dir(self.dir.join(name)).unwrap().count() == 0;
        is_empty("identity") && is_empty("manager") && !self.memory.exists()
    }
}

/// Creates a task's secret in the directory that an agent uses if it has no better one.
fn plaintext(dir: &Path, node_id: &str) -> PathBuf {
    let user = fs::metadata(dir).unwrap().uid();
    let memory = PathBuf::from(format!("/dev/shm/wardroom-{user}-{node_id}"));
    fs::create_dir_all(memory.join("task1/secrets/..set-7")).unwrap();
    fs::write(memory.join("task1/secrets/..set-7/db"), "c4n4ry").unwrap();
    memory
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_start_finishes_leaving_and_erases_secrets_in_memory() {
    let scratch = tempfile::tempdir().unwrap();
    let leftovers = Leftovers::create(scratch.path().join("w1"), Phase::Leaving);
    let machine = Machine::start(&leftovers.dir, &clock()).await;
    assert_eq!(machine.status.borrow().membership, MembershipState::Inactive);
    assert!(leftovers.keeps_nothing());
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_start_finishes_a_removal_and_retries_failed_erasures() {
    let scratch = tempfile::tempdir().unwrap();
    let leftovers = Leftovers::create(scratch.path().join("w1"), Phase::Removed);
    let lock_file = leftovers.lock_memory();
    let machine = Machine::start(&leftovers.dir, &clock()).await;
    let resists = |status: &NodeStatus| match &status.membership {
        MembershipState::Error(reason) => reason.contains("not erased yet"),
        _ => false,
    };
    machine.wait_for_status("reporting that something is not erased", resists).await;
    assert!(!leftovers.keeps_nothing());
    assert_eq!(fs::read_dir(leftovers.dir.join("identity")).unwrap().count(), 0, "its keys are deleted");
    drop(lock_file);
    let reason = MembershipState::Error("it was removed.".to_owned());
    machine.wait_for_status("reporting only the reason", |status| status.membership == reason).await;
    assert!(leftovers.keeps_nothing());
    assert_eq!(machine.join(b"", "127.0.0.1:1").await.unwrap_err().text, messages::ALREADY_IN_CLUSTER);
    machine.leave(false).await.unwrap();
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leaving_fails_until_everything_is_erased() {
    let scratch = tempfile::tempdir().unwrap();
    let leftovers = Leftovers::create(scratch.path().join("w1"), Phase::Member);
    let lock_file = leftovers.lock_memory();
    let machine = Machine::start(&leftovers.dir, &clock()).await;
    let refusal = machine.leave(false).await.unwrap_err();
    assert!(refusal.text.contains("in use by another agent"), "{}", refusal.text);
    let again =
        |status: &NodeStatus| matches!(&status.membership, MembershipState::Error(why) if why.contains("swarm leave"));
    machine.wait_for_status("asking for another `swarm leave`", again).await;
    assert!(Manifest::read(&leftovers.dir).unwrap().is_some(), "the next start can finish it");
    drop(lock_file);
    machine.leave(false).await.unwrap();
    assert_eq!(machine.status.borrow().membership, MembershipState::Inactive);
    assert!(leftovers.keeps_nothing());
    assert_eq!(Manifest::read(&leftovers.dir).unwrap(), None);
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_save_its_new_certificate_keeps_its_identity() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let manager_dir = scratch.path().join("m1");
    let worker_dir = scratch.path().join("w1");
    let manager = Machine::start(&manager_dir, &clock).await;
    let worker = Machine::start(&worker_dir, &clock).await;
    let (remote, token) = manager.init().await;
    let joined = worker.join(&token, &remote).await.unwrap();
    worker.stop().await;
    manager.stop().await;
    clock.advance(100 * DAY_MS);
    let manager = Machine::start(&manager_dir, &clock).await;
    manager.wait_until_active().await;
    let worker = Machine::start(&worker_dir, &clock).await;
    // A file cannot replace a directory.
    let obstacle = worker_dir.join("node.json.new");
    fs::create_dir(&obstacle).unwrap();
    worker.join(&token, &remote).await.unwrap_err();
    let broken = |status: &NodeStatus| match &status.membership {
        MembershipState::Error(why) => why.contains("start the daemon again"),
        _ => false,
    };
    assert_eq!(worker.wait_for_status("reporting what to do", broken).await.details.node_id, joined.node_id);
    worker.stop().await;

    fs::remove_dir(&obstacle).unwrap();
    let worker = Machine::start(&worker_dir, &clock).await;
    let back = worker.join(&token, &remote).await.unwrap();
    assert_eq!(back.node_id, joined.node_id, "the node keeps its id");
    worker.stop().await;
    manager.stop().await;
}

#[test]
fn a_node_that_rejoins_with_another_raft_id_deletes_its_old_log() {
    let scratch = tempfile::tempdir().unwrap();
    let leftovers = Leftovers::create(scratch.path().join("m1"), Phase::Member);
    let before = Manifest { role: NodeRole::Manager, raft_id: 7, ..Manifest::read(&leftovers.dir).unwrap().unwrap() };
    let environment = DaemonEnvironment::real().unwrap();
    let supervisor = Supervisor::new(environment, open_state_dir(&leftovers.dir));
    let keyring = leftovers.dir.join("manager/keyring");
    for (raft_id, stays) in [(7, true), (8, false)] {
        let files = NodeFiles {
            root_pem: String::new(),
            certificate_pem: String::new(),
            key: KeyRequest::generate(&OsRandom).key,
        };
        let manifest = Manifest { raft_id, ..before.clone() };
        supervisor.save_admitted_node(Some(&before), &manifest, &files, None).unwrap();
        assert_eq!(keyring.exists(), stays, "{raft_id}");
        assert_eq!(Manifest::read(&leftovers.dir).unwrap(), Some(manifest));
    }
    wardroom_agent::files::erase_node_files(&before.node_id).unwrap();
    assert!(!leftovers.memory.exists());
}
