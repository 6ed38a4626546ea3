//! Identifies the caller behind a certificate, using what the current state says about the certificate's holder.

use std::time::Duration;

use wardroom_ca::{Identity as CertifiedIdentity, Role};
use wardroom_state::State;
use wardroom_state::model::ids::{NodeId, OperatorId};
use wardroom_state::model::node::Node;
use wardroom_state::model::operator::OperatorRole;

use crate::auth::caller::{Caller, Identity};
use crate::replica::Replica;

/// How long a new connection waits for an unknown operator to appear in the cluster state. The operator may have just
/// been added through another manager, and this manager may not have applied that change yet.
const LISTING_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether the node `id`, which presents a manager's certificate, should be treated as a manager.
///
/// A demoted or removed node should not, even though its certificate is still valid. A node that the cluster state does
/// not list should, because a new manager starts with an empty state and has to accept the leader.
pub(crate) fn counts_as_manager(state: &State, id: &str) -> bool {
    let node = state.nodes().get(&NodeId::new(id));
    !state.is_subject_removed(id) && node.is_none_or(Node::is_in_raft)
}

/// Whether a manager's certificate was issued at a later Raft index than `state` has reached. If so, the node may have
/// been promoted without this manager knowing yet.
///
/// Such a node must be accepted as a manager. It may be the leader by now, and refusing it would keep this manager from
/// ever catching up. This cannot let in a node that `state` shows as demoted, because its manager certificates were all
/// issued before the demotion.
fn is_certificate_newer_than_state(state: &State, id: &str, issued_at_index: u64) -> bool {
    !state.is_subject_removed(id) && state.index() < issued_at_index
}

/// Returns the caller that a certificate identifies. `issued_at_index` is the Raft index at which the certificate was
/// issued, and `from` is the caller's address.
///
/// The `Option<bool>` is `None` unless the certificate is a manager's. It is `Some(false)` if that manager has been
/// demoted or removed, and is therefore treated as a worker.
pub(crate) async fn identify_caller(
    replica: &Replica,
    certified: CertifiedIdentity,
    issued_at_index: u64,
    from: String,
) -> (Caller, Option<bool>) {
    let id = certified.node_id;
    let operator_role = match certified.role {
        Role::Worker => return (Caller::new(Identity::Worker(id), from), None),
        Role::Manager => {
            let is_manager = replica.read(|state| {
                counts_as_manager(state, &id) || is_certificate_newer_than_state(state, &id, issued_at_index)
            });
            let identity = if is_manager { Identity::Manager(id) } else { Identity::Worker(id) };
            return (Caller { has_manager_certificate: true, ..Caller::new(identity, from) }, Some(is_manager));
        }
        Role::Viewer => OperatorRole::Viewer,
        Role::Operator => OperatorRole::Operator,
        Role::Admin => OperatorRole::Admin,
    };

    let identity = match tokio::time::timeout(LISTING_TIMEOUT, wait_for_operator_name(replica, &id)).await {
        Ok(name) => Identity::Operator(operator_role, name),
        Err(_elapsed) => Identity::Unlisted(id.clone()),
    };
    (Caller::certified(identity, id, from), None)
}

/// Waits until the state has an operator with this id, and returns its name. Call it with a deadline.
async fn wait_for_operator_name(replica: &Replica, id: &str) -> String {
    let mut applied_index = replica.subscribe_index();
    loop {
        applied_index.mark_unchanged();
        if let Some(name) = replica.read(|state| operator_name(state, id)) {
            return name;
        }
        if applied_index.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Returns an operator's name, even if the operator has been removed.
fn operator_name(state: &State, id: &str) -> Option<String> {
    if let Some(operator) = state.operators().get(&OperatorId::new(id)) {
        return Some(operator.name.clone());
    }
    state.removed().get(id).map(|tombstone| tombstone.name.clone())
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::{Actor, Command, Proposal};
    use wardroom_state::model::node::{Certificate, Role as NodeRole};
    use wardroom_state::model::operator::Operator;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    fn certified(id: &str, role: Role) -> CertifiedIdentity {
        CertifiedIdentity { node_id: id.into(), role, cluster_id: "c1".into() }
    }

    fn replica(cluster: &TestCluster) -> Replica {
        let replica = Replica::new();
        replica.replace(cluster.state.index(), cluster.state.clone());
        replica
    }

    async fn recognized(replica: &Replica, id: &str, role: Role) -> (Identity, Option<bool>) {
        recognized_with(replica, id, role, 0).await
    }

    async fn recognized_with(replica: &Replica, id: &str, role: Role, issued_at: u64) -> (Identity, Option<bool>) {
        let (caller, as_manager) = identify_caller(replica, certified(id, role), issued_at, "10.0.0.7:1".into()).await;
        assert_eq!(caller.subject.as_deref(), Some(id));
        (caller.identity, as_manager)
    }

    fn add_operator(id: &str, name: &str) -> Command {
        let operator = Operator {
            id: OperatorId::new(id),
            name: name.into(),
            role: OperatorRole::Viewer,
            certificate: Certificate::default(),
            created_at_ms: 0,
            created_by: String::new(),
            version_index: 0,
        };
        Command::AddOperator { operator }
    }

    #[tokio::test]
    async fn a_manager_s_certificate_identifies_a_manager_until_its_demotion() {
        let mut cluster = TestCluster::with_workers(1);
        let taken = |role| match role {
            Role::Manager => (Identity::Manager("w1".into()), Some(true)),
            _ => (Identity::Worker("w1".into()), Some(false)),
        };
        assert_eq!(recognized(&replica(&cluster), "w1", Role::Manager).await, taken(Role::Worker));
        cluster.apply(Command::SetDesiredRole { node: NodeId::new("w1"), role: NodeRole::Manager, raft_id: 7 });
        assert_eq!(recognized(&replica(&cluster), "w1", Role::Manager).await, taken(Role::Manager));
        let worker = (Identity::Worker("w1".into()), None);
        assert_eq!(recognized(&replica(&cluster), "w1", Role::Worker).await, worker);
        let unknown = (Identity::Manager("m9".into()), Some(true));
        assert_eq!(recognized(&replica(&cluster), "m9", Role::Manager).await, unknown);
    }

    #[tokio::test]
    async fn an_outdated_state_accepts_a_manager_that_was_promoted_since() {
        let cluster = TestCluster::with_workers(1);
        let replica = replica(&cluster);
        let demoted = (Identity::Worker("w1".into()), Some(false));
        let index = cluster.state.index();
        for issued_at in [0, index] {
            assert_eq!(recognized_with(&replica, "w1", Role::Manager, issued_at).await, demoted);
        }
        let promoted = (Identity::Manager("w1".into()), Some(true));
        assert_eq!(recognized_with(&replica, "w1", Role::Manager, index + 1).await, promoted);
    }

    #[tokio::test(start_paused = true)]
    async fn operators_are_identified_by_their_name_in_the_state() {
        let mut cluster = TestCluster::with_workers(0);
        cluster.apply(add_operator("o1", "ada"));
        let replica = replica(&cluster);
        let ada = (Identity::Operator(OperatorRole::Viewer, "ada".into()), None);
        assert_eq!(recognized(&replica, "o1", Role::Viewer).await, ada);
        let unlisted = (Identity::Unlisted("o2".into()), None);
        assert_eq!(recognized(&replica, "o2", Role::Admin).await, unlisted);
        // The state lists this operator only after a moment.
        let (came, ()) = tokio::join!(recognized(&replica, "o2", Role::Operator), async {
            tokio::time::sleep(LISTING_TIMEOUT / 2).await;
            let actor = Actor { name: "test".into(), from: "local".into() };
            let proposal = Proposal { at_ms: 1_000, actor, command: add_operator("o2", "bob") };
            replica.apply(cluster.state.index() + 1, &proposal).unwrap();
        });
        assert_eq!(came, (Identity::Operator(OperatorRole::Operator, "bob".into()), None));
        cluster.apply(Command::RemoveOperator { id: OperatorId::new("o1") });
        let gone = self::replica(&cluster);
        assert_eq!(recognized(&gone, "o1", Role::Viewer).await, ada, "a removed operator keeps its name");
    }
}
