//! Finds runners and their operators, and checks what their tokens still allow.

use crate::model::ids::{NodeId, OperatorId};
use crate::model::node::Node;
use crate::model::operator::Operator;
use crate::model::runner::Runner;
use crate::model::service::{Executor, ServiceSpec};
use crate::refusal::Refusal;
use crate::store::State;

/// How long the record of a removed runner is kept, so that its certificate is refused with a reason. After that, it is
/// the certificate of an unknown node.
const REMOVED_KEPT_MS: i64 = 3_600_000;
/// The most runners with one token that are nodes or were removed in that time. A job that joins in a loop must not
/// fill the state.
const ADMITTED_MAX: usize = if cfg!(test) { 4 } else { 10_000 };

impl State {
    /// What that operator's runners may do; `None` for operators with another role.
    pub fn runner(&self, operator: &OperatorId) -> Option<&Runner> {
        self.format5.runners.get(operator)
    }

    /// The certificates, in PEM, that managers also trust when they read the keys of that runner's issuer.
    pub fn issuer_ca(&self, operator: &OperatorId) -> Option<&str> {
        self.format6.issuer_cas.get(operator).map(String::as_str)
    }

    /// The operator whose token has this digest, even if the token has ended.
    pub fn runner_by_token(&self, digest: &[u8; 32]) -> Option<(&Operator, &Runner)> {
        let (id, runner) = self.format5.runners.iter().find(|(_, runner)| runner.token_digest == *digest)?;
        Some((self.operators().get(id)?, runner))
    }

    /// Checks that the operator's runners may get secrets now, and returns which.
    pub fn check_runner(&self, operator: &Operator, now_ms: i64) -> Result<&Runner, Refusal> {
        let runner = self.runner(&operator.id).ok_or(Refusal::TokenUnknown)?;
        if self.refuses_runners() {
            return Err(Refusal::RunnersRefused);
        }
        if runner.ends_at_ms <= now_ms {
            return Err(Refusal::RunnerEnded { name: operator.name.clone() });
        }
        Ok(runner)
    }

    /// Checks that the operator's token may admit a node now.
    pub fn check_new_runner(&self, operator: &Operator, now_ms: i64) -> Result<&Runner, Refusal> {
        let runner = self.check_runner(operator, now_ms)?;
        let admitted = self.format5.runner_nodes.iter();
        let admitted =
            admitted.filter(|(node, by)| **by == operator.id && !self.is_runner_record_expired(node, now_ms));
        if admitted.count() >= ADMITTED_MAX {
            return Err(Refusal::RunnersTooMany { name: operator.name.clone(), most: ADMITTED_MAX });
        }
        Ok(runner)
    }

    /// Whether the record of a runner can be deleted, because it was removed long ago.
    pub(crate) fn is_runner_record_expired(&self, node: &NodeId, now_ms: i64) -> bool {
        let removed = self.removed().get(node.as_str());
        removed.is_some_and(|it| it.removed_at_ms.saturating_add(REMOVED_KEPT_MS) <= now_ms)
            && self.tasks_on(node).next().is_none()
    }

    /// Whether the node is a runner, also after its operator was removed.
    pub fn is_runner(&self, node: &NodeId) -> bool {
        self.format5.runner_nodes.contains_key(node)
    }

    /// The operator whose token has admitted the node, and what it allows. `None` if the node is no runner, or if its
    /// operator was removed.
    pub fn operator_of_runner(&self, node: &NodeId) -> Option<(&Operator, &Runner)> {
        let operator = self.format5.runner_nodes.get(node)?;
        Some((self.operators().get(operator)?, self.runner(operator)?))
    }

    /// When the node's access as a runner ends or has ended: with its certificate, with the token, or when its operator
    /// was removed or all runners were refused.
    pub fn runner_ends_at_ms(&self, node: &Node) -> i64 {
        let operator = self.format5.runner_nodes.get(&node.id);
        let removed_at_ms = operator.and_then(|id| self.removed().get(id.as_str())).map(|it| it.removed_at_ms);
        let token_ends_at_ms = operator.and_then(|id| self.runner(id)).map(|runner| runner.ends_at_ms);
        let ends_at_ms = token_ends_at_ms.or(removed_at_ms).unwrap_or(0).min(node.certificate.not_after_ms);
        self.format5.runners_refused_since_ms.map_or(ends_at_ms, |refused_ms| refused_ms.min(ends_at_ms))
    }

    /// The runners that are nodes of the cluster now.
    pub fn runner_nodes(&self) -> impl Iterator<Item = &Node> {
        self.format5.runner_nodes.keys().filter_map(|id| self.nodes().get(id))
    }

    /// The operator with that name, and whether its token has ended, so that another operator may get the name.
    pub fn operator_named(&self, name: &str, now_ms: i64) -> Option<(&Operator, bool)> {
        let operator = self.indexes.operator_names.get(&name.to_lowercase())?;
        Some((operator, self.runner(&operator.id).is_some_and(|runner| runner.ends_at_ms <= now_ms)))
    }

    /// Whether tokens of runners are refused.
    pub fn refuses_runners(&self) -> bool {
        self.format5.runners_refused_since_ms.is_some()
    }

    /// Whether the node may run the service. A runner runs only the service that holds the files of its program.
    pub fn admits_service(&self, node: &NodeId, spec: &ServiceSpec) -> bool {
        let is_for_it = || {
            let names_it = |text: &str| text == node.as_str();
            let mut constraints = spec.constraints.iter();
            constraints.any(|constraint| constraint.equal && constraint.key == "node.id" && names_it(&constraint.value))
        };
        !self.is_runner(node) || (spec.one_off && spec.run.executor == Executor::Files && is_for_it())
    }
}
