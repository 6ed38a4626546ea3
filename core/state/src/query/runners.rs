//! Answers questions about runners, which are short-lived workers such as CI jobs: whose token they joined with, and
//! what that token still allows.

use crate::model::ids::{NodeId, OperatorId};
use crate::model::node::Node;
use crate::model::operator::Operator;
use crate::model::runner::Runner;
use crate::model::service::{Executor, ServiceSpec};
use crate::refusal::Refusal;
use crate::store::State;

/// How long the state remembers a removed runner. During this time, the runner is told that it was removed if it
/// connects. Afterwards, it is refused as an unknown node.
const REMOVED_KEPT_MS: i64 = 3_600_000;
/// How many runners may have joined with one token, counting those that were removed recently. Without a limit, a CI
/// job that joins in a loop could fill the state.
const ADMITTED_MAX: usize = if cfg!(test) { 4 } else { 10_000 };

impl State {
    /// Returns the settings of the operator's runner token, such as the secrets that it can fetch. `None` if the
    /// operator does not have the runner role.
    pub fn runner(&self, operator: &OperatorId) -> Option<&Runner> {
        self.access.runners.get(operator)
    }

    /// The extra CA certificates, in PEM format, for an operator whose CI jobs must prove their identity. Managers
    /// trust them when they download the signing keys of the CI system.
    pub fn issuer_ca(&self, operator: &OperatorId) -> Option<&str> {
        self.access.issuer_cas.get(operator).map(String::as_str)
    }

    /// The operator whose token has this digest, even if the token has expired.
    pub fn runner_by_token(&self, digest: &[u8; 32]) -> Option<(&Operator, &Runner)> {
        let (id, runner) = self.access.runners.iter().find(|(_, runner)| runner.token_digest == *digest)?;
        Some((self.operators().get(id)?, runner))
    }

    /// Checks that the cluster allows runners and that the operator's token has not expired. Returns what the token
    /// allows.
    pub fn check_runner(&self, operator: &Operator, now_ms: i64) -> Result<&Runner, Refusal> {
        let runner = self.runner(&operator.id).ok_or(Refusal::TokenUnknown)?;
        if self.refuses_runners() {
            return Err(Refusal::RunnersRefused);
        }
        if runner.expires_at_ms <= now_ms {
            return Err(Refusal::RunnerExpired { name: operator.name.clone() });
        }
        Ok(runner)
    }

    /// Checks that the operator's token is valid and may admit one more runner.
    pub fn check_new_runner(&self, operator: &Operator, now_ms: i64) -> Result<&Runner, Refusal> {
        let runner = self.check_runner(operator, now_ms)?;
        // `runner_nodes` maps each runner to the operator whose token it joined with.
        let admitted_count = self
            .nodes
            .runners
            .iter()
            .filter(|(node, admitted_by)| **admitted_by == operator.id && !self.is_runner_record_expired(node, now_ms))
            .count();
        if admitted_count >= ADMITTED_MAX {
            return Err(Refusal::RunnersTooMany { name: operator.name.clone(), most: ADMITTED_MAX });
        }
        Ok(runner)
    }

    /// Whether the record of a runner can be deleted, because the runner was removed long ago and has no tasks left.
    pub(crate) fn is_runner_record_expired(&self, node: &NodeId, now_ms: i64) -> bool {
        let Some(tombstone) = self.removed().get(node.as_str()) else { return false };
        tombstone.removed_at_ms.saturating_add(REMOVED_KEPT_MS) <= now_ms && self.tasks_on(node).next().is_none()
    }

    /// Whether the node joined with a runner's token, as a short-lived worker. This stays true after the token's
    /// operator is removed.
    pub fn is_runner(&self, node: &NodeId) -> bool {
        self.nodes.runners.contains_key(node)
    }

    /// The operator whose token admitted the node, and what that token allows. `None` if the node is not a runner, or
    /// if its operator was removed.
    pub fn operator_of_runner(&self, node: &NodeId) -> Option<(&Operator, &Runner)> {
        let operator = self.nodes.runners.get(node)?;
        Some((self.operators().get(operator)?, self.runner(operator)?))
    }

    /// When a runner loses or has lost its access. That is the earliest of the expiry of its certificate, the expiry or
    /// removal of its token, and the time at which the cluster stopped allowing runners.
    pub fn runner_expires_at_ms(&self, node: &Node) -> i64 {
        // An unknown token counts as expired long ago.
        let token_expires_at_ms = self.runner_token_expires_at_ms(&node.id).unwrap_or(0);
        let refused_since_ms = self.access.runners_refused_since_ms.unwrap_or(i64::MAX);
        token_expires_at_ms.min(node.certificate.not_after_ms).min(refused_since_ms)
    }

    /// When the token that admitted the runner expires, or when its operator was removed.
    fn runner_token_expires_at_ms(&self, node: &NodeId) -> Option<i64> {
        let operator = self.nodes.runners.get(node)?;
        match self.runner(operator) {
            Some(runner) => Some(runner.expires_at_ms),
            None => Some(self.removed().get(operator.as_str())?.removed_at_ms),
        }
    }

    /// The runners that are nodes of the cluster now.
    pub fn runner_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.runners.keys().filter_map(|id| self.nodes().get(id))
    }

    /// The operator with this name, and whether it is a runner whose token has expired. The name of such a runner can
    /// be reused.
    pub fn operator_named(&self, name: &str, now_ms: i64) -> Option<(&Operator, bool)> {
        let operator = self.indexes.operator_names.get(&name.to_lowercase())?;
        let is_expired = self.runner(&operator.id).is_some_and(|runner| runner.expires_at_ms <= now_ms);
        Some((operator, is_expired))
    }

    /// Whether an admin has turned runners off, so that no runner token is accepted.
    pub fn refuses_runners(&self) -> bool {
        self.access.runners_refused_since_ms.is_some()
    }

    /// Whether the node may run the service. A regular node may run any service.
    ///
    /// A runner (a short-lived worker) may run only a one-off service that has the files executor and a `node.id`
    /// constraint for that runner.
    pub fn admits_service(&self, node: &NodeId, spec: &ServiceSpec) -> bool {
        if !self.is_runner(node) {
            return true;
        }
        let is_constrained_to_node = spec
            .constraints
            .iter()
            .any(|constraint| constraint.equal && constraint.key == "node.id" && constraint.value == node.as_str());
        spec.one_off && spec.run.executor == Executor::Files && is_constrained_to_node
    }
}
