//! Works out how far each manager has got with a change of its unlock key or its disk encryption key (DEK).

use std::time::Duration;

use serde_json::{Value, json};
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, NodeState, Role};
use wardroom_report::{Exit, Report};
use wardroom_spec::enum_names;

use crate::output::{KeyTarget, natural_order};
use crate::time;

/// How long to wait for managers to switch to a new encryption key, counted from the last progress. It applies while at
/// least one of those that haven't switched is up.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for managers to switch to a new encryption key if all that haven't switched are down. We still wait
/// briefly, because one of them may just be restarting.
const DOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// How far a manager has got with switching to a new unlock key or disk encryption key (DEK).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The manager finished switching keys at this time, in Unix milliseconds; 0 if the time is no longer known.
    Done(i64),
    /// The manager has not yet reported any step of replacing its disk encryption key.
    NotStarted,
    /// The manager is at this step of replacing its disk encryption key, for example `snapshot`.
    Working(String),
    /// The manager cannot finish switching keys, for this reason.
    Stuck(String),
    Down,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagerProgress {
    pub node_id: String,
    pub hostname: String,
    pub stage: Stage,
    /// The key status that the manager last reported to the cluster. It remains available while the manager is down,
    /// and is `None` until the first report.
    pub keys: Option<v1::ManagerKeys>,
}

/// How far each manager has got with switching to new encryption keys, sorted by hostname.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyProgress(pub Vec<ManagerProgress>);

/// Returns how far each manager has got with switching to the keys that `target` describes.
pub fn key_progress(view: &ClusterView, target: KeyTarget) -> KeyProgress {
    let mut managers: Vec<ManagerProgress> = view
        .nodes
        .values()
        .filter(|node| node.role() == Role::Manager)
        .map(|node| manager_progress(view, node, target))
        .collect();
    managers.sort_by(|a, b| natural_order(&a.hostname, &b.hostname));
    KeyProgress(managers)
}

pub(super) fn cluster_keys(view: &ClusterView) -> Option<&v1::ClusterKeys> {
    view.cluster.as_ref()?.keys.as_ref()
}

/// Returns how far the manager on `node` has got with switching to the keys that `target` describes.
fn manager_progress(view: &ClusterView, node: &v1::Node, target: KeyTarget) -> ManagerProgress {
    let (keys, dek_order) = match cluster_keys(view) {
        Some(cluster) => (
            cluster.managers.iter().find(|keys| keys.node_id == node.id),
            cluster.orders.iter().find(|dek_order| dek_order.number == target.dek_order),
        ),
        None => (None, None),
    };
    let stage = match finished_at_ms(&node.id, keys, dek_order, target) {
        Some(at_ms) => Stage::Done(at_ms),
        None => unfinished_stage(view, node),
    };
    ManagerProgress { node_id: node.id.clone(), hostname: node.hostname.clone(), stage, keys: keys.cloned() }
}

/// Returns when the manager finished the key change, or `None` if it hasn't yet. The time is 0 if it isn't known.
///
/// `keys` is the key status that the manager last reported. `dek_order` is the disk key rotation in question. It is
/// `None` if the cluster doesn't list that rotation, which is the case once all managers have finished it.
fn finished_at_ms(
    node_id: &str,
    keys: Option<&v1::ManagerKeys>,
    dek_order: Option<&v1::DekOrder>,
    target: KeyTarget,
) -> Option<i64> {
    if !has_target_unlock_key(keys, target) {
        return None;
    }
    if let Some(dek_order) = dek_order {
        let is_rotation_pending = dek_order.owing.iter().any(|id| id == node_id);
        if is_rotation_pending {
            return None;
        }
        if let Some(completion) = dek_order.done.iter().find(|completion| completion.node_id == node_id) {
            return Some(completion.at_ms);
        }
    }
    // No listed rotation involves this manager, so it is done. Use the time of its last report, if there is one.
    match keys {
        Some(keys) => Some(keys.at_ms),
        None => Some(0),
    }
}

/// Whether a manager's reported `keys` satisfy `target`: its unlock key is new enough, and it requires that key for its
/// disk if and only if the target says so.
fn has_target_unlock_key(keys: Option<&v1::ManagerKeys>, target: KeyTarget) -> bool {
    let Some(keys) = keys else {
        // The manager hasn't reported its keys yet, so it only passes if the target has no requirement.
        return target.unlock_key_epoch == 0 && target.locks.is_none();
    };
    keys.unlock_key_epoch >= target.unlock_key_epoch && target.locks.is_none_or(|locks| keys.locks == locks)
}

/// Returns how far a manager has got that is still to switch to the new keys, going by its last reported status.
fn unfinished_stage(view: &ClusterView, node: &v1::Node) -> Stage {
    if view.unreachable_managers.contains_key(&node.id) || node.state() == NodeState::Down {
        return Stage::Down;
    }
    let Some(status) = view.managers.get(&node.id) else { return Stage::NotStarted };
    match &status.keys {
        Some(keys) if !keys.trouble.is_empty() => Stage::Stuck(keys.trouble.clone()),
        Some(keys) if !keys.step.is_empty() => Stage::Working(keys.step.clone()),
        _ => Stage::NotStarted,
    }
}

impl KeyProgress {
    /// Returns the managers that have switched to the new keys.
    pub fn done(&self) -> impl Iterator<Item = &ManagerProgress> {
        self.0.iter().filter(|manager| matches!(manager.stage, Stage::Done(_)))
    }

    /// Returns the managers that have not switched to the new keys yet, whether they are up or down.
    pub fn pending(&self) -> impl Iterator<Item = &ManagerProgress> {
        self.0.iter().filter(|manager| !matches!(manager.stage, Stage::Done(_)))
    }

    /// Whether every manager has switched to the new keys. This is false while no manager is known.
    pub fn is_complete(&self) -> bool {
        !self.0.is_empty() && self.pending().next().is_none()
    }

    pub fn only_down_managers_left(&self) -> bool {
        !self.0.is_empty() && self.pending().all(|manager| manager.stage == Stage::Down)
    }

    /// Returns how long to wait for a manager to make progress before the key change counts as stalled.
    pub fn stall_timeout(&self) -> Duration {
        if self.only_down_managers_left() { DOWN_TIMEOUT } else { PROGRESS_TIMEOUT }
    }

    /// Formats the progress line, such as `1 of 3 managers done, manager-2: snapshot, manager-3: down`.
    pub fn text(&self) -> String {
        let total = enum_names::count(self.0.len(), "manager");
        let mut clauses = vec![format!("{} of {total} done", self.done().count())];
        clauses.extend(self.pending().map(ManagerProgress::stage_text));
        clauses.join(", ")
    }

    /// Describes each manager that hasn't switched to the new keys yet: how far it is, and which keys it has now.
    pub fn pending_text(&self) -> String {
        self.pending().map(ManagerProgress::detailed_text).collect::<Vec<_>>().join("; ")
    }

    pub fn json(&self) -> Value {
        self.0.iter().map(ManagerProgress::json).collect()
    }
}

impl ManagerProgress {
    fn stage_text(&self) -> String {
        let stage = match &self.stage {
            Stage::Done(_) => "done",
            Stage::NotStarted => "waiting",
            Stage::Working(step) => step,
            Stage::Stuck(reason) => reason,
            Stage::Down => "down",
        };
        format!("{}: {stage}", self.hostname)
    }

    /// Describes a manager that has switched to the new keys, such as `manager-1: DEK epoch 2, requires no unlock key`.
    pub fn finished_text(&self) -> String {
        let hostname = &self.hostname;
        match &self.keys {
            None => format!("{hostname}: done"),
            Some(keys) => format!("{hostname}: DEK epoch {}, {}", keys.dek_epoch, unlock_requirement(keys)),
        }
    }

    /// Describes how far this manager has got with switching keys, and which keys it has. For example,
    /// `manager-3 is down: DEK epoch 1, requires no unlock key`.
    fn detailed_text(&self) -> String {
        let stage = match &self.stage {
            Stage::Done(_) => "is done".to_owned(),
            Stage::NotStarted => "has not started".to_owned(),
            Stage::Working(step) => format!("is at step {step}"),
            Stage::Stuck(reason) => format!("cannot continue ({reason})"),
            Stage::Down => "is down".to_owned(),
        };
        match &self.keys {
            None => format!("{} {stage}", self.hostname),
            Some(keys) => {
                format!("{} {stage}: DEK epoch {}, {}", self.hostname, keys.dek_epoch, unlock_requirement(keys))
            }
        }
    }

    fn json(&self) -> Value {
        let state = match self.stage {
            Stage::Done(_) => "done",
            Stage::NotStarted | Stage::Working(_) => "working",
            Stage::Stuck(_) => "stuck",
            Stage::Down => "down",
        };
        let detail = match &self.stage {
            Stage::NotStarted => "waiting",
            Stage::Working(detail) | Stage::Stuck(detail) => detail.as_str(),
            Stage::Done(_) | Stage::Down => "",
        };
        let done_ms = if let Stage::Done(at_ms) = self.stage { at_ms } else { 0 };
        let keys = self.keys.clone().unwrap_or_default();
        json!({
            "node_id": self.node_id,
            "hostname": self.hostname,
            "state": state,
            "detail": detail,
            "done": time::rfc3339(done_ms),
            "unlock_key_epoch": keys.unlock_key_epoch,
            "locks": keys.locks,
            "dek_epoch": keys.dek_epoch,
        })
    }
}

/// Says whether the manager's disk requires an unlock key, and which one.
pub fn unlock_requirement(keys: &v1::ManagerKeys) -> String {
    if keys.locks {
        format!("requires the unlock key of epoch {}", keys.unlock_key_epoch)
    } else {
        "requires no unlock key".to_owned()
    }
}

/// Returns the error for a key change that has stalled: `summary`, followed by the managers that have not finished.
pub fn incomplete_error(summary: &str, progress: &KeyProgress) -> Report {
    let details =
        if progress.0.is_empty() { "no manager has reported its progress".to_owned() } else { progress.pending_text() };
    Report::new(Exit::Timeout, format!("{summary}: {details}"))
        .hint("the change continues; `wardroom swarm dek` shows the progress of each manager")
}

#[cfg(test)]
#[path = "keys_tests.rs"]
mod tests;
