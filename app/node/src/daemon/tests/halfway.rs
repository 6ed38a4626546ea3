//! Tests that the next start finishes or undoes a step that a crash has interrupted.

use std::fs;

use super::*;
use crate::files::manifest::{Manifest, NodeRole, Phase};

/// Sets the phase in a manifest to the one that a crash would have left.
fn halfway(dir: &Path, phase: Phase) {
    let manifest = Manifest::read(dir).unwrap().unwrap();
    Manifest { phase, ..manifest }.write(dir).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_cluster_is_deleted() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m1");
    let machine = Machine::start(&dir, &clock).await;
    machine.init().await;
    machine.stop().await;
    halfway(&dir, Phase::Founding);
    let machine = Machine::start(&dir, &clock).await;
    assert_eq!(machine.status.borrow().membership, MembershipState::Inactive);
    machine.init().await;
    machine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_join_is_finished_if_the_certificate_was_saved() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let manager = Machine::start(&scratch.path().join("m1"), &clock).await;
    let (remote, token) = manager.init().await;
    let dir = scratch.path().join("w1");
    let worker = Machine::start(&dir, &clock).await;
    let joined = worker.join(&token, &remote).await.unwrap();
    worker.stop().await;
    halfway(&dir, Phase::Joining);
    let worker = Machine::start(&dir, &clock).await;
    assert_eq!(worker.wait_until_active().await.details.node_id, joined.node_id);
    worker.stop().await;
    assert_eq!(Manifest::read(&dir).unwrap().unwrap().phase, Phase::Member);
    manager.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_join_is_for_the_same_node() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("w1");
    let key = || open_state_dir(&dir).joining_key(&OsRandom).unwrap().key_fingerprint;
    let first = key();
    // The node was admitted, but its certificate was not saved.
    let manifest = Manifest::new(Phase::Joining, "c1".into(), "n1".into(), NodeRole::Worker);
    manifest.write(&dir).unwrap();
    let worker = Machine::start(&dir, &clock).await;
    assert_eq!(worker.status.borrow().membership, MembershipState::Inactive);
    worker.stop().await;
    assert_eq!(key(), first, "the manager recognizes the node by its key");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_force_new_cluster_is_finished() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m1");
    let survivor = Machine::start(&dir, &clock).await;
    let lost = Machine::start(&scratch.path().join("m2"), &clock).await;
    let (remote, _) = survivor.init().await;
    let token = survivor.token(v1::Role::Manager).await;
    lost.join(&token, &remote).await.unwrap();
    lost.stop().await;
    survivor.stop().await;
    halfway(&dir, Phase::Refounding);
    let survivor = Machine::start(&dir, &clock).await;
    survivor.wait_until_active().await;
    survivor.wait_for_view("it is the only manager", |view| view.nodes.len() == 1).await;
    survivor.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_join_does_not_overwrite_the_data_of_another_node() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let dir = scratch.path().join("m1");
    let machine = Machine::start(&dir, &clock).await;
    machine.init().await;
    machine.stop().await;
    // The manifest was lost, but the other files exist.
    fs::remove_file(dir.join("node.json")).unwrap();
    let machine = Machine::start(&dir, &clock).await;
    let token = b"SWMTKN-1-00000000000000000000000000000000000000000000000000-0000000000000000000000000";
    let refusal = machine.join(token, "127.0.0.1:1").await.unwrap_err();
    assert!(refusal.text.contains("contains the data of another node"), "{}", refusal.text);
    machine.stop().await;
}
