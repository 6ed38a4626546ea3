//! Lets runners join the cluster, and sets whether the cluster allows runners at all. A runner is a short-lived worker
//! that holds the secrets of one program, such as a CI job.

use super::admit::{check_new_node_ids, insert_joined_node};
use super::cluster::audit_allowed_or_refused;
use super::node::{check_key_is_unique, record_certificate};
use super::transaction::Transaction;
use crate::event::ObjectKey;
use crate::model::ids::{NodeId, OperatorId};
use crate::model::node::{Node, Role};
use crate::model::runner::Runner;
use crate::refusal::Refusal;
use crate::store::indexes::{ISSUER_CAS, REMOVED, RUNNER_NODES, RUNNERS};

/// Stores the token settings of an operator with the runner role, or deletes them if `runner` is `None`.
///
/// In both cases, it also deletes the CA certificates that `set_issuer_ca` has stored for this operator.
pub(super) fn store(transaction: &mut Transaction<'_>, operator: &OperatorId, runner: Option<Runner>) {
    if transaction.state.runner(operator).is_some() || runner.is_some() {
        transaction.set_map_entry(RUNNERS, |state| &mut state.access.runners, operator, runner);
    }
    if transaction.state.issuer_ca(operator).is_some() {
        transaction.set_map_entry(ISSUER_CAS, |state| &mut state.access.issuer_cas, operator, None);
    }
}

/// Stores extra CA certificates for an operator whose CI jobs must prove their identity.
///
/// Managers trust these certificates when they download the signing keys of the CI system that issues the identity
/// tokens.
pub(super) fn set_issuer_ca(
    transaction: &mut Transaction<'_>,
    operator: &OperatorId,
    pem: &str,
) -> Result<(), Refusal> {
    transaction.state.require(operator)?;
    transaction.set_map_entry(ISSUER_CAS, |state| &mut state.access.issuer_cas, operator, Some(pem.to_owned()));
    transaction.emit_change(ObjectKey::Operator(operator.clone()));
    Ok(())
}

/// Adds `node` as a runner (a short-lived worker) that has joined with the token of `operator`.
///
/// A runner repeats its request if the response was lost. The node then exists already, and only its new certificate is
/// recorded.
pub(super) fn admit(transaction: &mut Transaction<'_>, node: &Node, operator: &OperatorId) -> Result<(), Refusal> {
    let operator = transaction.state.require(operator)?;
    transaction.state.check_new_runner(operator, transaction.now_ms)?;
    let operator_id = operator.id.clone();
    let operator_name = operator.name.clone();
    if node.role != Role::Worker {
        return Err(Refusal::NodeIsRunner { node: node.hostname.clone() });
    }
    check_key_is_unique(transaction.state, &node.id, &node.certificate)?;

    let is_retry =
        transaction.state.operator_of_runner(&node.id).is_some_and(|(operator, _)| operator.id == operator_id);
    if is_retry {
        // The record of a runner outlives its node. Refuse a runner that has been removed.
        transaction.state.require(&node.id)?;
        record_certificate(transaction, &node.id, &node.certificate);
        return Ok(());
    }

    check_new_node_ids(transaction.state, node)?;
    delete_expired_runner_records(transaction);
    insert_joined_node(transaction, node, Role::Worker);
    transaction.set_map_entry(RUNNER_NODES, |state| &mut state.nodes.runners, &node.id, Some(operator_id));
    transaction.audit("node.join", &node.hostname, format!("as a runner of {operator_name}"));
    Ok(())
}

/// Deletes the records and tombstones of runners that were removed long ago, so that they do not accumulate.
fn delete_expired_runner_records(transaction: &mut Transaction<'_>) {
    let runners = transaction.state.nodes.runners.keys();
    let expired_runners: Vec<NodeId> =
        runners.filter(|id| transaction.state.is_runner_record_expired(id, transaction.now_ms)).cloned().collect();
    for id in expired_runners {
        transaction.set_map_entry(RUNNER_NODES, |state| &mut state.nodes.runners, &id, None);
        transaction.set_map_entry(REMOVED, |state| &mut state.access.removed, &id.to_string(), None);
    }
}

/// Sets whether runners (short-lived workers such as CI jobs) may join the cluster.
pub(super) fn allow(transaction: &mut Transaction<'_>, allowed: bool) {
    let was_allowed = !transaction.state.refuses_runners();
    if was_allowed == allowed {
        return;
    }
    let refused_since_ms = (!allowed).then_some(transaction.now_ms);
    transaction.set_unhashed_field(|state| &mut state.access.runners_refused_since_ms, refused_since_ms);
    audit_allowed_or_refused(transaction, "runners", allowed);
}

#[cfg(test)]
mod tests {
    use crate::command::Command;
    use crate::model::ids::{NodeId, OperatorId};
    use crate::model::node::{Certificate, Node, Role};
    use crate::model::operator::{Operator, OperatorRole};
    use crate::model::runner::Runner;
    use crate::model::service::ServiceSpec;
    use crate::testing::{Script, admit, desire_role, expect, joiner, remove_node, spec};

    fn add(id: &str, name: &str, ends_at_ms: i64) -> Command {
        let operator = Operator {
            id: OperatorId::new(id),
            name: name.into(),
            role: OperatorRole::Runner,
            certificate: Certificate::default(),
            created_at_ms: 0,
            created_by: String::new(),
            version_index: 0,
        };
        let runner =
            Runner { secrets: vec!["prod.*".into()], expires_at_ms: ends_at_ms, token_digest: [9; 32], identity: None };
        Command::AddRunner { operator, runner }
    }

    fn script() -> Script {
        let mut script = Script::new();
        script.play(Command::RaiseFormat { format: 5 });
        script
    }

    fn runner(id: &str) -> Node {
        let node = joiner(id, "builder", 0);
        Node { certificate: Certificate { not_after_ms: 9_000_000, ..node.certificate.clone() }, ..node }
    }

    #[test]
    fn a_token_admits_workers_that_run_only_their_own_service() {
        let mut script = script();
        expect(
            &script.play(add("o1", "ci", 1_010)),
            "operator o1\noperator.add ci [ok] runner, for prod.*, ends in 7ms",
        );
        expect(&script.play(admit(&runner("r1"), 9)), "node r1\nnode.join builder [ok] as a runner of ci");
        let state = &script.state;
        let node = NodeId::new("r1");
        let allowed = state.operator_of_runner(&node).unwrap().1;
        assert!(allowed.allows("Prod.db") && !allowed.allows("prod") && !allowed.allows("x.prod.db"));
        let own = |text: &str| ServiceSpec {
            one_off: true,
            constraints: vec![crate::model::constraint::Constraint::parse(text).unwrap()],
            ..spec("run-x", &[])
        };
        assert!(state.admits_service(&node, &own("node.id==r1")));
        assert!(!state.admits_service(&node, &own("node.id!=r2")) && !state.admits_service(&node, &spec("web", &[])));
        assert!(state.admits_service(&NodeId::new("n1"), &spec("web", &[])));
        expect(
            &script.play(desire_role("r1", Role::Manager, 9)),
            "Precondition: node builder is a runner and cannot be promoted; join the machine with a join token instead",
        );
    }

    #[test]
    fn an_ended_or_refused_token_admits_nobody_and_its_name_is_free_again() {
        let mut script = script();
        script.play(add("o1", "ci", 1_008));
        expect(
            &script.play(Command::AllowRunners { allowed: false }),
            "cluster\ncluster.update demo [ok] runners refused",
        );
        let refused = script.play(admit(&runner("r1"), 9));
        assert!(refused.starts_with("Precondition: this cluster does not allow runners"), "{refused}");
        script.play(Command::AllowRunners { allowed: true });
        expect(&script.play(add("o2", "CI", 2_000)), "AlreadyExists: operator CI already exists");
        let refused = script.play(admit(&runner("r1"), 9));
        assert!(refused.starts_with("Precondition: the token of runner ci has expired"), "{refused}");
        expect(
            &script.play(add("o2", "CI", 2_000)),
            "-operator o1
             operator o2
             operator.rm ci [ok] runner, whose token had ended
             operator.add CI [ok] runner, for prod.*, ends in 991ms",
        );
        assert!(script.state.runner(&OperatorId::new("o1")).is_none());
    }

    #[test]
    fn a_runner_that_asks_again_keeps_its_id() {
        let mut script = script();
        script.play(add("o1", "ci", 5_000));
        script.play(add("o2", "other", 5_000));
        script.play(admit(&runner("r1"), 9));
        let mut again = runner("r1");
        again.certificate.fingerprint = "newer".into();
        expect(&script.play(admit(&again, 9)), "node r1\nnode.certificate builder [ok] sha256 newer");
        again.id = NodeId::new("r2");
        assert!(script.play(admit(&again, 9)).starts_with("AlreadyExists: node builder already has this key"));
    }

    #[test]
    fn a_removed_runner_counts_for_an_hour() {
        let mut script = script();
        script.play(add("o1", "ci", 9_000_000));
        script.play(admit(&runner("r1"), 9));
        script.play(admit(&runner("r2"), 9));
        script.play(remove_node("r1", true));
        script.play(admit(&runner("r3"), 9));
        script.play(admit(&runner("r4"), 9));
        let refused = script.play(admit(&runner("r5"), 9));
        assert!(refused.starts_with("Precondition: runner ci has started 4 programs within an hour"), "{refused}");
        assert!(script.state.is_subject_removed("r1"));
        script.state.at_ms += 3_600_000;
        script.play(admit(&runner("r5"), 9));
        assert!(!script.state.is_subject_removed("r1") && !script.state.is_runner(&NodeId::new("r1")));
        assert!(script.state.is_runner(&NodeId::new("r2")), "it is still a node");
    }
}
