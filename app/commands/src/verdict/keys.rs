//! Finds how far each manager has applied a key change.

use std::time::Duration;

use serde_json::{Value, json};
use wardroom_api::ClusterView;
use wardroom_api::v1::{self, NodeState, Role};
use wardroom_report::{Exit, Report};
use wardroom_spec::enum_names;

use crate::output::natural_order;
use crate::time;

/// How long to wait for progress of managers that are up.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait if only managers that are down are left. One of them may be restarting.
const DOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// The keys that every manager should have after the change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyTarget {
    /// Raft index of the change. Older views are ignored.
    pub index: u64,
    /// The DEK rotation to finish; 0 for none.
    pub order: u64,
    /// The oldest accepted epoch of the unlock key; 0 for any.
    pub unlock_key_epoch: u32,
    /// Whether the manager's disk should need the unlock key.
    pub locks: Option<bool>,
}

/// How far a manager has applied the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    /// When the old DEK was destroyed or the keys were recorded, in milliseconds; 0 if that is no longer known.
    Done(i64),
    /// The manager has not reported any step of the DEK rotation yet.
    NotStarted,
    /// The current step of the DEK rotation, for example `snapshot`.
    Working(String),
    Stuck(String),
    Down,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagerProgress {
    pub node_id: String,
    pub hostname: String,
    pub stage: Stage,
    /// The keys that the cluster has recorded for the manager, also while it is down. `None` before its first report.
    pub keys: Option<v1::ManagerKeys>,
}

/// The progress of every manager, sorted by hostname.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyProgress(pub Vec<ManagerProgress>);

pub fn parts(view: &ClusterView, target: KeyTarget) -> KeyProgress {
    let keys = view.cluster.as_ref().and_then(|cluster| cluster.keys.as_ref());
    let order = keys.and_then(|keys| keys.orders.iter().find(|order| order.number == target.order));
    let managers = view.nodes.values().filter(|node| node.role() == Role::Manager);
    let part = |node: &v1::Node| {
        let known = keys.and_then(|keys| keys.managers.iter().find(|known| known.node_id == node.id));
        ManagerProgress {
            node_id: node.id.clone(),
            hostname: node.hostname.clone(),
            stage: done(&node.id, known, order, target).map_or_else(|| unfinished_stage(view, node), Stage::Done),
            keys: known.cloned(),
        }
    };
    let mut parts: Vec<ManagerProgress> = managers.map(part).collect();
    parts.sort_by(|a, b| natural_order(&a.hostname, &b.hostname));
    KeyProgress(parts)
}

/// When the manager finished the change, if it has. A DEK rotation that is no longer listed was finished by all
/// managers.
fn done(node_id: &str, keys: Option<&v1::ManagerKeys>, order: Option<&v1::DekOrder>, target: KeyTarget) -> Option<i64> {
    let owes = order.is_some_and(|order| order.owing.iter().any(|id| id == node_id));
    let has_unlock_key = target.unlock_key_epoch == 0 || keys?.unlock_key_epoch >= target.unlock_key_epoch;
    let locks = target.locks.is_none_or(|locks| keys.is_some_and(|keys| keys.locks == locks));
    if owes || !has_unlock_key || !locks {
        return None;
    }
    let fulfilled = order.and_then(|order| order.done.iter().find(|done| done.node_id == node_id));
    let recorded = keys.map_or(0, |keys| keys.at_ms);
    Some(fulfilled.map_or(recorded, |done| done.at_ms))
}

fn unfinished_stage(view: &ClusterView, node: &v1::Node) -> Stage {
    let status = view.managers.get(&node.id).and_then(|status| status.keys.as_ref());
    if view.lost_managers.contains_key(&node.id) || node.state() == NodeState::Down {
        return Stage::Down;
    }
    match status {
        Some(keys) if !keys.trouble.is_empty() => Stage::Stuck(keys.trouble.clone()),
        Some(keys) if !keys.step.is_empty() => Stage::Working(keys.step.clone()),
        _ => Stage::NotStarted,
    }
}

impl KeyProgress {
    pub fn done(&self) -> impl Iterator<Item = &ManagerProgress> {
        self.0.iter().filter(|part| matches!(part.stage, Stage::Done(_)))
    }

    /// The managers that have not finished, whether they are up or down.
    pub fn owing(&self) -> impl Iterator<Item = &ManagerProgress> {
        self.0.iter().filter(|part| !matches!(part.stage, Stage::Done(_)))
    }

    pub fn is_complete(&self) -> bool {
        !self.0.is_empty() && self.owing().next().is_none()
    }

    pub fn only_down_managers_left(&self) -> bool {
        !self.0.is_empty() && self.owing().all(|part| part.stage == Stage::Down)
    }

    /// How long to wait for more progress.
    pub fn patience(&self) -> Duration {
        if self.only_down_managers_left() { DOWN_TIMEOUT } else { PROGRESS_TIMEOUT }
    }

    /// `1 of 3 managers done, manager-2: snapshot, manager-3: down`.
    pub fn text(&self) -> String {
        let owing = self.owing().map(ManagerProgress::stage_text);
        let all = enum_names::count(self.0.len(), "manager");
        let head = format!("{} of {all} done", self.done().count());
        std::iter::once(head).chain(owing).collect::<Vec<_>>().join(", ")
    }

    /// `manager-3 is down: DEK epoch 1, requires the unlock key of epoch 1; ...` for every manager that has not
    /// finished.
    pub fn owing_text(&self) -> String {
        self.owing().map(ManagerProgress::owes).collect::<Vec<_>>().join("; ")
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

    /// The keys of a manager that has finished.
    pub fn arrived(&self) -> String {
        let hostname = &self.hostname;
        match &self.keys {
            None => format!("{hostname}: done"),
            Some(keys) => format!("{hostname}: DEK epoch {}, {}", keys.dek_epoch, opens_with(keys)),
        }
    }

    fn owes(&self) -> String {
        let what = match &self.stage {
            Stage::Done(_) => "is done".to_owned(),
            Stage::NotStarted => "has not started".to_owned(),
            Stage::Working(step) => format!("is at step {step}"),
            Stage::Stuck(reason) => format!("cannot continue ({reason})"),
            Stage::Down => "is down".to_owned(),
        };
        match &self.keys {
            None => format!("{} {what}", self.hostname),
            Some(keys) => format!("{} {what}: DEK epoch {}, {}", self.hostname, keys.dek_epoch, opens_with(keys)),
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

/// Whether the manager's disk needs the unlock key, and which one.
pub fn opens_with(keys: &v1::ManagerKeys) -> String {
    if keys.locks {
        format!("requires the unlock key of epoch {}", keys.unlock_key_epoch)
    } else {
        "requires no unlock key".to_owned()
    }
}

pub fn incomplete_error(what: &str, parts: &KeyProgress) -> Report {
    let owing = if parts.0.is_empty() { "no manager has reported its progress".to_owned() } else { parts.owing_text() };
    Report::new(Exit::Timeout, format!("{what}: {owing}"))
        .hint("the change continues; `wardroom swarm dek` shows the progress of each manager")
}

#[cfg(test)]
#[path = "keys_tests.rs"]
mod tests;
