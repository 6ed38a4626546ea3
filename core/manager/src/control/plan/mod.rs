//! Builds plans. A plan previews a change: it lists the steps, the checks and the affected workers, all computed from
//! one state.
//!
//! Each plan has a *basis*, a fingerprint of everything that it was computed from. The client sends the basis back when
//! the user confirms the plan. If a relevant object has changed in between, the basis no longer matches and the change
//! is refused.

mod cluster;
mod credentials;
mod nodes;
mod outages;
mod pruning;
mod revocations;
mod secrets;
mod services;
mod swarms;
mod unconfirmed_copies;

use std::collections::BTreeSet;

use wardroom_api::plural::counted;
use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::ids::{NodeId, SecretId};
use wardroom_state::model::node::{Node, NodeState, Role};
use wardroom_state::model::secret::Secret;
use wardroom_state::model::service::Service;
use wardroom_state::model::task::Task;

use crate::context::Context;
use crate::status_table::StatusEntry;
use crate::wire::error::Failure;

pub(crate) use cluster::{cluster_update, dek_rotation, root_rotation, unlock_key_rotation};
pub(crate) use nodes::{node_removal, node_update};
pub(crate) use pruning::{RetentionRule, pruning};
pub(crate) use revocations::{repeats_revocation, revocation};
pub(crate) use secrets::rotation;
pub(crate) use services::{grants, update};
pub(crate) use unconfirmed_copies::{WriteOff, write_off};

/// What a change will do, and whether it can run.
#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) proto: v1::Plan,
}

impl Plan {
    /// Starts a plan for `state`. It has no steps yet, only the checks for a quorum and a leader.
    fn new(state: &State, health: &Health) -> Self {
        Self { proto: v1::Plan { index: state.index(), checks: health.checks(state), ..v1::Plan::default() } }
    }

    fn add_step(&mut self, action: v1::PlanAction, subject: impl Into<String>, detail: impl Into<String>) {
        self.proto.steps.push(v1::PlanStep { action: action.into(), subject: subject.into(), detail: detail.into() });
    }

    pub(super) fn add_check(&mut self, level: v1::CheckLevel, text: impl Into<String>) {
        let check = new_check(level, text);
        if !self.proto.checks.contains(&check) {
            self.proto.checks.push(check);
        }
    }

    /// Completes the plan: decides whether it can run, and computes its basis, the fingerprint by which we later detect
    /// that the plan is outdated.
    ///
    /// The basis is a hash of `subject`, which names the change, and `inputs`, which identify the state that the plan
    /// depends on.
    ///
    /// The hash is FNV-1a, which is the same on every manager and in every build. It detects changes, but does not
    /// protect against forgery.
    fn finish_with_fingerprint(mut self, subject: &str, inputs: impl IntoIterator<Item = String>) -> Self {
        const FNV_OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
        const FNV_PRIME: u64 = 0x0100_0000_01b3;
        self.proto.runnable = self.check_runnable().is_ok();
        let mut hash = FNV_OFFSET_BASIS;
        for text in std::iter::once(subject.to_owned()).chain(inputs) {
            // End each text with 0xff, which never occurs in UTF-8, so that "ab", "c" and "a", "bc" hash different
            // bytes.
            for byte in text.bytes().chain([0xff]) {
                hash = (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
            }
        }
        self.proto.basis = format!("{hash:016x}");
        self
    }

    /// Adds checks to a finished plan, and decides again whether it can run.
    pub(crate) fn add_checks_that_may_block(&mut self, checks: Vec<v1::PlanCheck>) {
        self.proto.checks.extend(checks);
        self.proto.runnable = self.check_runnable().is_ok();
    }

    /// Fails with the first blocking check, if there is one.
    pub(crate) fn check_runnable(&self) -> Result<(), Failure> {
        match self.proto.checks.iter().find(|check| check.level() == v1::CheckLevel::Blocked) {
            Some(blocking_check) => Err(Failure::precondition(&blocking_check.text)),
            None => Ok(()),
        }
    }
}

pub(super) fn new_check(level: v1::CheckLevel, text: impl Into<String>) -> v1::PlanCheck {
    v1::PlanCheck { level: level.into(), text: text.into() }
}

/// Which manager leads and which ones are unreachable, as far as this manager knows when it makes a plan.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    /// The leader's hostname.
    pub(crate) leader: String,
    /// The node ids of the unreachable managers.
    pub(crate) unreachable: Vec<String>,
    /// Whether a quorum has recently confirmed the leader. If so, we know that enough managers are up, even if
    /// `unreachable` lists some because they have not sent us a status yet.
    pub(crate) is_leader_confirmed: bool,
}

impl Health {
    /// Collects what this manager currently knows about the other managers.
    ///
    /// Fails with [`Failure::NoLeader`] if an election has begun since the request arrived. That error tells scripts to
    /// try again.
    pub(crate) fn current(context: &Context) -> Result<Self, Failure> {
        let (leader, is_leader_confirmed) = {
            let leadership = context.leadership.borrow();
            // A follower runs a handler that makes a plan only after catching up with a leader that has a quorum. That
            // handler then has a forwarding proposer.
            (leadership.leader.clone(), leadership.leads_here || context.proposer.is_forwarding())
        };
        let leader_id = NodeId::new(leader.ok_or(Failure::NoLeader)?.node_id);
        let leader = context.replica.read(|state| hostname_or_id(state, &leader_id));

        let statuses = context.managers.subscribe();
        let unreachable = statuses
            .borrow()
            .all()
            .filter(|(_, entry)| matches!(entry, StatusEntry::Unreachable(_)))
            .map(|(node_id, _)| node_id.to_owned())
            .collect();
        Ok(Self { leader, unreachable, is_leader_confirmed })
    }

    /// Fails if too few managers are reachable for a quorum. The error is `Unavailable`, as for any other request
    /// without a quorum, so that scripts know to try again.
    pub(crate) fn check_quorum(&self, state: &State) -> Result<(), Failure> {
        let quorum = self.describe_quorum(state);
        if quorum.level() == v1::CheckLevel::Blocked { Err(Failure::Unavailable(quorum.text)) } else { Ok(()) }
    }

    /// The plan's checks for a quorum and a leader.
    fn checks(&self, state: &State) -> Vec<v1::PlanCheck> {
        vec![self.describe_quorum(state), new_check(v1::CheckLevel::Ok, format!("{} is the leader", self.leader))]
    }

    /// Says how many managers are reachable. The check blocks the plan if they are too few for a quorum, unless a
    /// quorum has just confirmed the leader anyway.
    fn describe_quorum(&self, state: &State) -> v1::PlanCheck {
        let managers = state.nodes().values().filter(|node| node.role == Role::Manager);
        let (unreachable, reachable): (Vec<_>, Vec<_>) =
            managers.partition(|node| self.unreachable.contains(&node.id.to_string()));
        let total = unreachable.len() + reachable.len();
        let quorum = total / 2 + 1;
        let counts = format!("{} of {} reachable, {quorum} needed", reachable.len(), counted(total, "manager"));
        let names = unreachable.iter().map(|node| node.hostname.as_str()).collect::<Vec<_>>().join(", ");

        if reachable.len() < quorum && self.is_leader_confirmed {
            new_check(v1::CheckLevel::Warn, format!("quorum: confirmed; no status yet from {names}"))
        } else if reachable.len() < quorum {
            new_check(v1::CheckLevel::Blocked, format!("no quorum: {counts}; start {names}"))
        } else if unreachable.is_empty() {
            new_check(v1::CheckLevel::Ok, format!("quorum: {counts}"))
        } else {
            new_check(v1::CheckLevel::Warn, format!("quorum: {counts}; unreachable: {names}"))
        }
    }
}

/// The ids and versions that go into the fingerprint of a plan for a secret. They cover the secret, the services that
/// use it, and those services' tasks and nodes.
fn secret_fingerprint_inputs(state: &State, secret: &Secret) -> Vec<String> {
    let mut inputs = vec![secret.id.to_string(), secret.version_index.to_string()];
    for service in state.services_with(&secret.id) {
        inputs.extend(service_fingerprint_inputs(state, service));
    }
    inputs
}

/// The ids and versions that go into the fingerprint of a plan for a service. They cover the service, its live tasks,
/// and their nodes.
fn service_fingerprint_inputs(state: &State, service: &Service) -> Vec<String> {
    let mut inputs = vec![service.id.to_string(), service.version_index.to_string()];
    for task in state.tasks_of(&service.id).filter(|task| task.is_live()) {
        inputs.push(task.id.to_string());
        inputs.push(task.node.as_ref().map_or_default(ToString::to_string));
    }
    inputs
}

/// The ids and versions that go into the fingerprint of a plan for a node. They cover the node, its live tasks, and the
/// managers.
fn node_fingerprint_inputs(state: &State, node: &Node) -> Vec<String> {
    let mut inputs = vec![node.id.to_string(), node.version_index.to_string()];
    inputs.extend(state.tasks_on(&node.id).filter(|task| task.is_live()).map(|task| task.id.to_string()));
    inputs.extend(manager_ids(state));
    inputs
}

/// The ids and versions that go into the fingerprint of a plan that changes the managers' keys. They cover the cluster
/// object, its newest unlock key and disk key rotation, and the managers.
fn key_fingerprint_inputs(state: &State) -> Vec<String> {
    let cluster_version = state.cluster().map_or_default(|cluster| cluster.version_index);
    let keys = state.keys();
    let mut inputs =
        vec![cluster_version.to_string(), keys.unlock_epoch().to_string(), keys.last_dek_order.to_string()];
    inputs.extend(manager_ids(state));
    inputs
}

fn manager_ids(state: &State) -> impl Iterator<Item = String> {
    state.managers().map(|manager| manager.id.to_string())
}

/// The hostnames of the workers that hold a secret value which the planned change replaces or revokes.
struct WorkersWithValue {
    connected: Vec<String>,
    unreachable: Vec<String>,
}

impl WorkersWithValue {
    fn find(state: &State, secret: &SecretId, includes_version: impl Fn(u32) -> bool) -> Self {
        let nodes: BTreeSet<NodeId> = state
            .file_records_of_secret(secret)
            .filter(|(key, record)| record.is_live() && includes_version(key.version))
            .map(|(key, _)| key.node.clone())
            .collect();
        let (connected, unreachable) =
            nodes.into_iter().partition(|id| state.nodes().get(id).is_some_and(|node| node.state == NodeState::Ready));
        Self { connected: hostnames(state, &connected), unreachable: hostnames(state, &unreachable) }
    }

    /// Lists in the plan the hosts that the value leaves at once, and those on which it stays until they reconnect.
    fn list_hosts_in_plan(self, plan: &mut Plan) {
        plan.proto.leaves = self.connected;
        plan.proto.stays = self.unreachable;
    }

    /// Adds a plan check that says whether all workers that hold the secret value are connected, and so can erase it at
    /// once.
    fn add_reachability_check(&self, plan: &mut Plan) {
        if self.unreachable.is_empty() {
            plan.add_check(v1::CheckLevel::Ok, "all workers that hold the value are connected");
            return;
        }
        let names = self.unreachable.join(", ");
        let text = format!(
            "some workers that may hold the value are unreachable, and erase it only when they reconnect: {names}"
        );
        plan.add_check(v1::CheckLevel::Warn, text);
    }
}

/// The live tasks of a service that are assigned to a node.
fn live_tasks<'a>(state: &'a State, service: &Service) -> Vec<&'a Task> {
    state.tasks_of(&service.id).filter(|task| task.is_placed_and_live()).collect()
}

fn nodes_of(tasks: &[&Task]) -> BTreeSet<NodeId> {
    tasks.iter().filter_map(|task| task.node.clone()).collect()
}

/// Returns a node's hostname, or its id if the state has no such node.
pub(super) fn hostname_or_id(state: &State, id: &NodeId) -> String {
    match state.nodes().get(id) {
        Some(node) => node.hostname.clone(),
        None => id.to_string(),
    }
}

/// Joins the first few names with commas, and counts the others, as in `a, b and 3 more`.
fn abbreviate_list(names: &[String]) -> String {
    const NAMES_MAX: usize = 8;
    if names.len() <= NAMES_MAX {
        return names.join(", ");
    }
    format!("{} and {} more", names[..NAMES_MAX].join(", "), names.len() - NAMES_MAX)
}

/// The hostnames of the nodes, sorted.
fn hostnames(state: &State, nodes: &BTreeSet<NodeId>) -> Vec<String> {
    let mut names: Vec<_> = nodes.iter().map(|id| hostname_or_id(state, id)).collect();
    names.sort();
    names
}

#[cfg(test)]
mod keys_tests;
#[cfg(test)]
mod membership_tests;
#[cfg(test)]
mod tests;
