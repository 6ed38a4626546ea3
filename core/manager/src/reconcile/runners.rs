//! Removes runners that have left or are lost, and runners whose token has expired or is no longer accepted. A runner
//! is a temporary worker that holds the secrets of one program.
//!
//! A runner that is still reachable first erases its files, so that their erasure is confirmed. A runner may also have
//! rendered values into other files, but cannot call `ConfirmErasure` for them. So this loop marks those copies as
//! erased once the runner's task reports that it has rewritten the files.

use wardroom_api::TaskActivity;
use wardroom_state::State;
use wardroom_state::command::Command;
use wardroom_state::model::file_record::FileRecordKey;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Node, NodeState};
use wardroom_state::model::service::Service;
use wardroom_state::model::task::Task;
use wardroom_state::model::unconfirmed_copy::{Closure, Holder};

use crate::reconcile::decision::Decision;
use crate::reconcile::settled::is_healthy;
use crate::runner::{heartbeats_ms, service_name};

/// How long a runner (the temporary worker for one program) may be down before it is removed, in heartbeat periods.
const HEARTBEATS_DOWN_MAX: u64 = 6;
/// How long the leader waits for an expired runner to confirm that it has erased its secret files, in heartbeat
/// periods. After that the runner is removed anyway.
const HEARTBEATS_ERASING_MAX: u64 = 60;

/// Removes the runners (temporary workers that hold the secrets of one program) that have expired or are lost. It also
/// records the erasure of old values that a runner has overwritten in its rendered files.
pub(crate) fn decide(state: &State, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    for node in state.runner_nodes() {
        // The state lists each value that was rendered into a file as a copy, until `CloseCopies` says that it is gone.
        let copies: Vec<FileRecordKey> =
            state.tasks_on(&node.id).flat_map(|task| overwritten_copies(state, task)).collect();
        if !copies.is_empty() {
            decision.commands.push(Command::CloseCopies { copies, closure: Closure::Erased });
        }
        remove_if_expired_or_lost(state, node, now_ms, &mut decision);
    }
    decision
}

/// Removes a runner (the temporary worker for one program) whose access has expired, or that has been down for too
/// long. If it is too early for that, requests a wakeup instead.
///
/// The removal takes two rounds. The first removes the runner's service, which makes the runner erase its secret files.
/// The second removes its node, once the erasure is confirmed or the leader gives up waiting.
fn remove_if_expired_or_lost(state: &State, node: &Node, now_ms: i64, decision: &mut Decision) {
    let expires_at_ms = state.runner_expires_at_ms(node);
    let erasure_deadline_ms = expires_at_ms.saturating_add_unsigned(heartbeats_ms(state, HEARTBEATS_ERASING_MAX));
    let give_up_at_ms = match lost_at_ms(state, node) {
        Some(lost_at_ms) => lost_at_ms.min(erasure_deadline_ms),
        None => erasure_deadline_ms,
    };

    let removal_starts_ms = expires_at_ms.min(give_up_at_ms);
    if now_ms < removal_starts_ms {
        decision.wake_at(removal_starts_ms);
    } else if let Some(service) = find_runner_service(state, &node.id) {
        decision.commands.push(Command::RemoveService { id: service.id.clone() });
    } else if now_ms < give_up_at_ms && state.file_records_on(&node.id).any(|(_, record)| record.is_live()) {
        decision.wake_at(give_up_at_ms);
    } else {
        decision.commands.push(Command::RemoveNode { node: node.id.clone(), force: true });
    }
}

/// Returns the copies of old secret versions that the task had rendered into files, and has overwritten since.
///
/// The result is empty until `render --watch` has rewritten the files, and their reload commands have succeeded.
fn overwritten_copies(state: &State, task: &Task) -> Vec<FileRecordKey> {
    let is_reloaded = task.status.activity() == Some(TaskActivity::Reloaded);
    if !is_reloaded || !task.status.error.is_empty() || !is_healthy(state, task) {
        return Vec::new();
    }

    let keys = state.file_records_of_task(&task.id).map(|(key, _)| key);
    keys.filter(|key| is_rendered_copy(state, key) && !still_has_version(state, task, key)).cloned().collect()
}

fn is_rendered_copy(state: &State, key: &FileRecordKey) -> bool {
    state.unconfirmed_copy(key).is_some_and(|copy| matches!(copy.holder, Holder::RenderedFiles { .. }))
}

/// Whether the task may still have a secret file, under any name, with the same secret and version as `copy`.
fn still_has_version(state: &State, task: &Task, copy: &FileRecordKey) -> bool {
    let mut file_records = state.file_records_of_task(&task.id);
    file_records.any(|(key, record)| key.secret == copy.secret && key.version == copy.version && record.is_live())
}

/// The time at which the leader gives up on a runner that is down, or `None` if it is not down. There is no waiting
/// time for a runner that has left the cluster by itself.
fn lost_at_ms(state: &State, node: &Node) -> Option<i64> {
    if node.state != NodeState::Down {
        return None;
    }
    let wait_ms = if node.has_left() { 0 } else { heartbeats_ms(state, HEARTBEATS_DOWN_MAX) };
    Some(node.state_since_ms.saturating_add_unsigned(wait_ms))
}

/// Finds the service that delivers the runner's secrets.
fn find_runner_service<'a>(state: &'a State, node: &NodeId) -> Option<&'a Service> {
    let name = service_name(node);
    let service = state.find_service(&name).ok()?;
    // `find_service` also accepts references other than the exact name.
    if service.spec.name == name { Some(service) } else { None }
}

#[cfg(test)]
mod tests {
    use wardroom_state::model::constraint::Constraint;
    use wardroom_state::model::file_record::FileRecordState;
    use wardroom_state::model::ids::OperatorId;
    use wardroom_state::model::node::Certificate;
    use wardroom_state::model::operator::{Operator, OperatorRole};
    use wardroom_state::model::runner::Runner;
    use wardroom_state::model::service::{Executor, Mode, OnChange, RunSpec, ServiceSpec};

    use super::*;
    use crate::reconcile::cluster_fixture::{TestCluster, node_id};
    use crate::runner::lease_ms;

    /// A runner `r1` that holds a file for its program, beside worker `w1`.
    fn cluster() -> TestCluster {
        let mut cluster = TestCluster::with_workers(1);
        cluster.secret("db");
        let operator = Operator {
            id: OperatorId::new("o1"),
            name: "ci".into(),
            role: OperatorRole::Runner,
            certificate: Certificate::default(),
            created_at_ms: 0,
            created_by: String::new(),
            version_index: 0,
        };
        let runner =
            Runner { secrets: vec!["db".into()], expires_at_ms: 900_000, token_digest: [9; 32], identity: None };
        cluster.apply(Command::AddRunner { operator, runner });
        let certificate = Certificate { key_fingerprint: "r1".into(), not_after_ms: 950_000, ..Certificate::default() };
        let node = Node { id: node_id("r1"), certificate, ..cluster.state.nodes()[&node_id("w1")].clone() };
        cluster.apply(Command::AdmitNode { node, token_digest: [9; 32] });
        cluster.node_state("r1", NodeState::Ready);
        let spec = ServiceSpec {
            name: service_name(&node_id("r1")),
            run: RunSpec { executor: Executor::Files, ..RunSpec::default() },
            mode: Mode::Replicated(1),
            grants: vec![TestCluster::grant("db", OnChange::Swap)],
            constraints: vec![Constraint::parse("node.id==r1").expect("a constraint")],
            one_off: true,
            ..ServiceSpec::default()
        };
        cluster.apply(Command::CreateService { id: wardroom_state::model::ids::ServiceId::new("s1"), spec });
        cluster.service("all", Mode::Global, Vec::new());
        cluster.settle();
        cluster
    }

    fn held(cluster: &TestCluster) -> usize {
        let file_records = cluster.state.file_records_on(&node_id("r1"));
        file_records.filter(|(_, file_record)| file_record.state == FileRecordState::Present).count()
    }

    #[test]
    fn a_runner_gets_only_its_own_service_and_is_removed_after_its_files() {
        let mut cluster = cluster();
        assert_eq!((held(&cluster), cluster.state.tasks_on(&node_id("r1")).count()), (1, 1));
        assert_eq!(decide(&cluster.state, cluster.now_ms).wake_at_ms, Some(900_000));
        cluster.apply(Command::RemoveOperator { id: OperatorId::new("o1") });
        let decision = decide(&cluster.state, cluster.now_ms);
        assert!(matches!(decision.commands[..], [Command::RemoveService { .. }]), "{decision:?}");
        cluster.carry_out(decision);
        assert_eq!(decide(&cluster.state, cluster.now_ms).commands, [], "its files come first");
        cluster.settle();
        assert!(
            !cluster.state.nodes().contains_key(&node_id("r1")) && cluster.state.nodes().contains_key(&node_id("w1"))
        );
    }

    #[test]
    fn a_runner_that_does_not_confirm_its_erasures_is_removed_all_the_same() {
        let refusals =
            [Command::RemoveOperator { id: OperatorId::new("o1") }, Command::AllowRunners { allowed: false }];
        for refusal in refusals {
            let mut cluster = cluster();
            cluster.apply(refusal);
            let decision = decide(&cluster.state, cluster.now_ms);
            cluster.carry_out(decision);
            let waits = decide(&cluster.state, cluster.now_ms);
            assert_eq!((waits.commands.len(), waits.wake_at_ms), (0, Some(cluster.now_ms + 300_000)));
            let decision = decide(&cluster.state, cluster.now_ms + 300_000);
            assert!(matches!(decision.commands[..], [Command::RemoveNode { .. }]), "{decision:?}");
        }
    }

    #[test]
    fn a_lost_runner_is_removed_later_than_one_that_has_left() {
        let mut cluster = cluster();
        cluster.node_state("r1", NodeState::Down);
        let lost_at_ms = cluster.now_ms + 30_000;
        assert_eq!(decide(&cluster.state, cluster.now_ms).wake_at_ms, Some(lost_at_ms));
        assert_eq!(decide(&cluster.state, lost_at_ms).commands.len(), 1);
        let left = Command::SetNodeState {
            node: node_id("r1"),
            state: NodeState::Down,
            message: wardroom_api::NodeMessage::Left.to_string(),
        };
        cluster.apply(left);
        assert_eq!(decide(&cluster.state, cluster.now_ms).commands.len(), 1);
    }

    #[test]
    fn every_value_on_a_runner_has_a_lease() {
        let cluster = cluster();
        let lease = |node: &str, ms| lease_ms(&cluster.state, &node_id(node), ms);
        assert_eq!((lease("w1", 0), lease("r1", 0)), (0, 45_000));
        assert_eq!((lease("r1", 20_000), lease("r1", 90_000)), (20_000, 45_000));
    }
}
