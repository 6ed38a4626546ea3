//! Tests certificates that have expired or are not valid yet: a manager issues its own, and a worker rejoins with a
//! token and keeps its id.

use super::*;
use crate::messages;

const DAY_MS: i64 = 24 * 3600 * 1000;

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_starts_after_its_certificates_have_expired() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let manager_dir = scratch.path().join("m1");
    let worker_dir = scratch.path().join("w1");
    let manager = Machine::start(&manager_dir, &clock).await;
    let worker = Machine::start(&worker_dir, &clock).await;
    let (remote, token) = manager.init().await;
    let joined = worker.join(&token, &remote).await.unwrap();
    manager.create_secret("kept").await;
    worker.stop().await;
    manager.stop().await;

    clock.advance(100 * DAY_MS);
    let manager = Machine::start(&manager_dir, &clock).await;
    let status = manager.wait_until_active().await;
    assert!(status.details.certificate_not_after_ms > clock.now_ms() + 80 * DAY_MS);
    assert_eq!(manager.secrets().await, ["kept"]);
    let recorded = |view: &ClusterView| view.nodes[&status.details.node_id].certificate_not_after_ms > clock.now_ms();
    manager.wait_for_view("its new certificate is recorded", recorded).await;

    let worker = Machine::start(&worker_dir, &clock).await;
    let expired = |status: &NodeStatus| match &status.membership {
        MembershipState::Error(why) => why.starts_with(messages::CERTIFICATES_EXPIRED),
        _ => false,
    };
    worker.wait_for_status("reporting that its certificate has expired", expired).await;
    let back = worker.join(&token, &remote).await.unwrap();
    assert_eq!(back.node_id, joined.node_id, "the node keeps its id");
    worker.wait_until_active().await;
    assert_eq!(manager.nodes().await.unwrap().len(), 2);
    worker.stop().await;
    manager.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_from_a_clock_that_was_ahead_are_replaced() {
    for is_restarted in [false, true] {
        let scratch = tempfile::tempdir().unwrap();
        let clock = clock();
        let manager_dir = scratch.path().join("m1");
        let worker_dir = scratch.path().join("w1");
        let mut manager = Machine::start(&manager_dir, &clock).await;
        let worker = Machine::start(&worker_dir, &clock).await;
        let (remote, token) = manager.init().await;
        let joined = worker.join(&token, &remote).await.unwrap();
        let right_ms = clock.now_ms();
        let ends_late = |status: &NodeStatus| status.details.certificate_not_after_ms > right_ms + 100 * DAY_MS;
        clock.advance(80 * DAY_MS);
        manager.wait_for_status("renewed with the wrong clock", ends_late).await;
        worker.wait_for_status("renewed with the wrong clock", ends_late).await;
        worker.stop().await;

        if is_restarted {
            manager.stop().await;
            clock.set(right_ms);
            manager = Machine::start(&manager_dir, &clock).await;
        } else {
            clock.set(right_ms);
        }
        let is_right = |status: &NodeStatus| status.details.certificate_not_after_ms > 0 && !ends_late(status);
        let status = manager.wait_for_status("renewed with the right clock", is_right).await;
        manager.wait_until_active().await;
        let recorded = |view: &ClusterView| view.nodes[&status.details.node_id].certificate_not_before_ms < right_ms;
        manager.wait_for_view("its new certificate is recorded", recorded).await;
        let worker = Machine::start(&worker_dir, &clock).await;
        assert_eq!(worker.join(&token, &remote).await.unwrap().node_id, joined.node_id);
        assert!(!ends_late(&worker.wait_until_active().await));
        worker.stop().await;
        manager.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_rejoins_only_its_own_cluster() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let manager_dir = scratch.path().join("m1");
    let worker_dir = scratch.path().join("w1");
    let manager = Machine::start(&manager_dir, &clock).await;
    let other = Machine::start(&scratch.path().join("m2"), &clock).await;
    let worker = Machine::start(&worker_dir, &clock).await;
    let (remote, token) = manager.init().await;
    worker.join(&token, &remote).await.unwrap();
    worker.stop().await;
    clock.advance(100 * DAY_MS);
    let (foreign_remote, foreign_token) = other.init().await;
    let worker = Machine::start(&worker_dir, &clock).await;
    let refusal = worker.join(&foreign_token, &foreign_remote).await.unwrap_err();
    assert_eq!(refusal.text, messages::ALREADY_IN_CLUSTER);
    assert_eq!(other.nodes().await.unwrap().len(), 1, "nothing was sent");
    for machine in [worker, other, manager] {
        machine.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_is_renewed_before_it_expires() {
    let scratch = tempfile::tempdir().unwrap();
    let clock = clock();
    let manager_dir = scratch.path().join("m1");
    let worker_dir = scratch.path().join("w1");
    let manager = Machine::start(&manager_dir, &clock).await;
    let worker = Machine::start(&worker_dir, &clock).await;
    let (remote, token) = manager.init().await;
    worker.join(&token, &remote).await.unwrap();
    let before = worker.wait_until_active().await.details.certificate_not_after_ms;
    worker.stop().await;

    clock.advance(80 * DAY_MS);
    let worker = Machine::start(&worker_dir, &clock).await;
    let is_newer = |status: &NodeStatus| status.details.certificate_not_after_ms > before + 70 * DAY_MS;
    let status = worker.wait_for_status("renewed", is_newer).await;
    let recorded = |view: &ClusterView| {
        view.nodes[&status.details.node_id].certificate_not_after_ms == status.details.certificate_not_after_ms
    };
    manager.wait_for_view("the certificate is recorded", recorded).await;
    worker.wait_until_active().await;
    worker.stop().await;
    manager.stop().await;
}
