//! Plans changes before they are made: steps, checks and affected workers, from one state.
//!
//! A plan's basis is a hash of everything it was made from. If the secret, its services or the nodes of their tasks
//! have changed since, the basis differs and the plan is not executed.

mod cluster;
mod credentials;
mod nodes;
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
pub(crate) use secrets::{RetentionRule, pruning, repeats_revocation, revocation, rotation};
pub(crate) use services::{grants, update};
pub(crate) use unconfirmed_copies::{WriteOff, write_off};

#[derive(Debug)]
pub(crate) struct Plan(pub(crate) v1::Plan);

impl Plan {
    /// A plan without steps. It is made from `state` and has the checks of the cluster's health.
    fn new(state: &State, health: &Health) -> Self {
        Self(v1::Plan { index: state.index(), checks: health.checks(state), ..v1::Plan::default() })
    }

    fn step(&mut self, action: v1::PlanAction, subject: impl Into<String>, detail: impl Into<String>) {
        self.0.steps.push(step(action, subject, detail));
    }

    fn check(&mut self, level: v1::CheckLevel, text: impl Into<String>) {
        self.0.checks.push(check(level, text));
    }

    /// Completes the plan with a hash of everything that it was made from. FNV-1a is equal on every manager and in
    /// every build. It detects changes, but does not protect against forgery.
    fn on_basis(mut self, subject: &str, parts: impl IntoIterator<Item = String>) -> Self {
        self.0.runnable = self.check_runnable().is_ok();
        let texts = std::iter::once(subject.to_owned()).chain(parts);
        // The end mark distinguishes "ab", "c" from "a", "bc".
        let bytes = texts.flat_map(|text| text.into_bytes().into_iter().chain([0xff]));
        let hash = bytes
            .fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
        self.0.basis = format!("{hash:016x}");
        self
    }

    /// Adds checks to a complete plan.
    pub(crate) fn add_checks(&mut self, checks: impl IntoIterator<Item = v1::PlanCheck>) {
        self.0.checks.extend(checks);
        self.0.runnable = self.check_runnable().is_ok();
    }

    /// Fails with the first blocking check, if there is one.
    pub(crate) fn check_runnable(&self) -> Result<(), Failure> {
        let blocked = self.0.checks.iter().find(|check| check.level() == v1::CheckLevel::Blocked);
        blocked.map_or(Ok(()), |check| Err(Failure::precondition(&check.text)))
    }
}

fn step(action: v1::PlanAction, subject: impl Into<String>, detail: impl Into<String>) -> v1::PlanStep {
    v1::PlanStep { action: action.into(), subject: subject.into(), detail: detail.into() }
}

fn check(level: v1::CheckLevel, text: impl Into<String>) -> v1::PlanCheck {
    v1::PlanCheck { level: level.into(), text: text.into() }
}

/// The managers' state, as this manager knows it when the plan is made.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    pub(crate) leader: String,
    pub(crate) unreachable: Vec<String>,
    /// Whether a quorum has confirmed the leader recently. Then enough managers answer, even if some have not sent a
    /// status yet.
    pub(crate) confirmed: bool,
}

impl Health {
    /// Fails if an election has begun since the call arrived, with the error that tells a script to try again.
    pub(crate) fn of(context: &Context) -> Result<Self, Failure> {
        let (leader, confirmed) = {
            let leadership = context.leadership.borrow();
            (leadership.leader.clone(), leadership.mine || context.proposer.is_routed())
        };
        let peer = leader.ok_or(Failure::NoLeader)?;
        let id = NodeId::new(peer.node_id.as_str());
        let named = context.replica.read(|state| state.nodes().get(&id).map(|node| node.hostname.clone()));
        let leader = named.unwrap_or(peer.node_id);
        let table = context.managers.subscribe();
        let lost = |(node, entry): (&str, &StatusEntry)| matches!(entry, StatusEntry::Lost(_)).then(|| node.to_owned());
        let unreachable = table.borrow().since(0).filter_map(lost).collect();
        Ok(Self { leader, unreachable, confirmed })
    }

    /// Fails like every other call without a quorum, so that a script knows to try again.
    pub(crate) fn check_quorum(&self, state: &State) -> Result<(), Failure> {
        let quorum = self.quorum(state);
        if quorum.level() == v1::CheckLevel::Blocked { Err(Failure::Unavailable(quorum.text)) } else { Ok(()) }
    }

    /// The plan's checks for a quorum and a leader.
    fn checks(&self, state: &State) -> Vec<v1::PlanCheck> {
        vec![self.quorum(state), check(v1::CheckLevel::Ok, format!("{} is the leader", self.leader))]
    }

    fn quorum(&self, state: &State) -> v1::PlanCheck {
        let managers = state.nodes().values().filter(|node| node.role == Role::Manager);
        let (unreachable, answering): (Vec<_>, Vec<_>) =
            managers.partition(|node| self.unreachable.contains(&node.id.to_string()));
        let all = unreachable.len() + answering.len();
        let quorum = all / 2 + 1;
        let text = format!("{} of {} reachable, {quorum} needed", answering.len(), counted(all, "manager"));
        let names = || unreachable.iter().map(|node| node.hostname.as_str()).collect::<Vec<_>>().join(", ");
        match answering.len() {
            reached if reached < quorum && self.confirmed => {
                let text = format!("quorum: confirmed; no status yet from {}", names());
                check(v1::CheckLevel::Warn, text)
            }
            reached if reached < quorum => {
                check(v1::CheckLevel::Blocked, format!("no quorum: {text}; start {}", names()))
            }
            _ if unreachable.is_empty() => check(v1::CheckLevel::Ok, format!("quorum: {text}")),
            _ => check(v1::CheckLevel::Warn, format!("quorum: {text}; unreachable: {}", names())),
        }
    }
}

/// What a change to a secret depends on: the secret, the services that use it, and the nodes of their tasks.
fn parts_of_secret(state: &State, secret: &Secret) -> Vec<String> {
    let services = state.services_with(&secret.id).flat_map(|service| parts_of_service(state, service));
    [secret.id.to_string(), secret.version_index.to_string()].into_iter().chain(services).collect()
}

/// A service, and the nodes of its tasks.
fn parts_of_service(state: &State, service: &Service) -> Vec<String> {
    let live = state.tasks_of(&service.id).filter(|task| task.is_live());
    let node = |task: &Task| task.node.as_ref().map(ToString::to_string).unwrap_or_default();
    let tasks = live.flat_map(|task| [task.id.to_string(), node(task)]);
    [service.id.to_string(), service.version_index.to_string()].into_iter().chain(tasks).collect()
}

/// A node, its tasks, and the other managers.
fn parts_of_node(state: &State, node: &Node) -> Vec<String> {
    let tasks = state.tasks_on(&node.id).filter(|task| task.is_live()).map(|task| task.id.to_string());
    let own = [node.id.to_string(), node.version_index.to_string()];
    own.into_iter().chain(tasks).chain(manager_ids(state)).collect()
}

/// What a change to the managers' keys depends on: the cluster, its managers, and the key changes ordered so far.
fn parts_of_keys(state: &State) -> Vec<String> {
    let cluster = state.cluster().map_or(0, |cluster| cluster.version_index);
    let epoch = state.keys().unlock_epoch();
    let order = state.keys().last_order;
    [cluster.to_string(), epoch.to_string(), order.to_string()].into_iter().chain(manager_ids(state)).collect()
}

fn manager_ids(state: &State) -> impl Iterator<Item = String> {
    state.managers().map(|manager| manager.id.to_string())
}

/// The hostnames of the workers that have files of a secret's versions.
struct Holders {
    connected: Vec<String>,
    unreachable: Vec<String>,
}

impl Holders {
    fn of(state: &State, secret: &SecretId, versions: impl Fn(u32) -> bool) -> Self {
        let held = state
            .file_records_of_secret(secret)
            .filter(|(key, file_record)| file_record.is_live() && versions(key.version));
        let nodes: BTreeSet<NodeId> = held.map(|(key, _)| key.node.clone()).collect();
        let is_ready = |id: &NodeId| state.nodes().get(id).is_some_and(|node| node.state == NodeState::Ready);
        let (connected, unreachable) = nodes.into_iter().partition(is_ready);
        Self { connected: hostnames(state, &connected), unreachable: hostnames(state, &unreachable) }
    }

    fn check(&self) -> v1::PlanCheck {
        if self.unreachable.is_empty() {
            return check(v1::CheckLevel::Ok, "all workers that hold the value are connected");
        }
        let names = self.unreachable.join(", ");
        let text =
            format!("some workers that hold the value are unreachable, and erase it only when they reconnect: {names}");
        check(v1::CheckLevel::Warn, text)
    }
}

/// Live tasks of a service that have a node.
fn tasks<'a>(state: &'a State, service: &Service) -> Vec<&'a Task> {
    state.tasks_of(&service.id).filter(|task| task.is_placed_and_live()).collect()
}

fn nodes_of(tasks: &[&Task]) -> BTreeSet<NodeId> {
    tasks.iter().filter_map(|task| task.node.clone()).collect()
}

fn hostnames(state: &State, nodes: &BTreeSet<NodeId>) -> Vec<String> {
    let name = |id: &NodeId| state.nodes().get(id).map_or_else(|| id.to_string(), |node| node.hostname.clone());
    let mut names: Vec<_> = nodes.iter().map(name).collect();
    names.sort();
    names
}

#[cfg(test)]
mod keys_tests;
#[cfg(test)]
mod membership_tests;
#[cfg(test)]
mod tests;
