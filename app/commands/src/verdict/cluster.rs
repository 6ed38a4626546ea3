//! Judges the changes of services, nodes and the cluster's keys.

use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Availability, Role};
use wardroom_report::{Exit, Report};
use wardroom_view::members::{self, RaftStatus};
use wardroom_view::service_status::{self, ServiceStatus};
use wardroom_view::{Capabilities, format, key_changes, keys, secrets, time};

use super::keys::{KeyTarget, incomplete_error, parts};
use super::{Facts, State, Verdict};

/// How long a node may take for one step, such as copying the log or stopping a task.
const NODE_PATIENCE: Duration = Duration::from_secs(60);

pub(super) fn leader(view: &ClusterView, id: &str, gap_ms: u64) -> Verdict {
    Verdict::done(format!("{} is the leader; changes were delayed by {}", view.hostname(id), time::precise(gap_ms)))
}

pub(super) fn service(facts: &Facts<'_>, id: &str) -> Verdict {
    let Some(service) = facts.view.services.get(id) else {
        return Verdict::failed(Report::new(Exit::Conflict, "the service has been removed"));
    };
    of_service_status(format::service_name(service), service_status::of_service(facts.view, service, facts.now_ms))
}

pub fn of_service_status(name: &str, status: ServiceStatus) -> Verdict {
    match status {
        ServiceStatus::Settled => Verdict::done(format!("{name}: every task is running and has its files")),
        ServiceStatus::Done => Verdict::done(format!("{name}: the job is done")),
        // The status itself tells when a step is late.
        ServiceStatus::Waiting(wait) => Verdict {
            state: State::UnderWay { patience: Duration::MAX },
            text: format!("{name}: {}", wait.what),
            notes: Vec::new(),
        },
        ServiceStatus::Failed(failure) if failure.is_late => {
            let text = format!("service {name}: {}", failure.reason);
            let error = Report::new(Exit::Timeout, &text).hint(failure.next);
            Verdict { state: State::Stalled(error), text, notes: Vec::new() }
        }
        ServiceStatus::Failed(failure) => {
            Verdict::failed(Report::failure(format!("service {name}: {}", failure.reason)).hint(failure.next))
        }
        ServiceStatus::Paused(failure) | ServiceStatus::RolledBack(failure) => {
            Verdict::failed(Report::failure(format!("service {}", failure.reason)).hint(failure.next))
        }
    }
}

pub(super) fn node(facts: &Facts<'_>, id: &str) -> Verdict {
    let view = facts.view;
    let Some(node) = view.nodes.get(id) else {
        return Verdict::failed(Report::new(Exit::Conflict, "the node has been removed"));
    };
    let name = &node.hostname;
    let tasks = view.tasks_on_node(id).filter(|task| format::is_active(task)).count();
    let files = secrets::file_records_on(view, id).filter(|file| secrets::is_in_memory(file)).count();
    let votes = matches!(members::manager_status(view, node), RaftStatus::Leader | RaftStatus::Voter);
    match (node.desired_role(), node.availability()) {
        (Role::Manager, _) if !votes => {
            waiting_for_nodes(facts, &format!("{name} is becoming a manager and is copying the log"))
        }
        (Role::Worker, _) if members::is_changing(node) => {
            waiting_for_nodes(facts, &format!("{name} is becoming a worker"))
        }
        (_, Availability::Drain) if tasks + files > 0 => {
            let left = format!("{} and {} left", format::count(tasks, "task"), format::count(files, "file"));
            waiting_for_nodes(facts, &format!("{name} is draining: {left}"))
        }
        (role, Availability::Drain) => {
            let manages = if role == Role::Manager { "is a voting manager and " } else { "" };
            Verdict::done(format!("{name} {manages}is drained: it runs no tasks and has no secrets in memory"))
        }
        (Role::Manager, _) => Verdict::done(format!("{name} is a voting manager")),
        _ => Verdict::done(format!("the settings of {name} are saved")),
    }
}

fn waiting_for_nodes(facts: &Facts<'_>, text: &str) -> Verdict {
    Verdict::waiting(facts, text, NODE_PATIENCE, || Report::new(Exit::Timeout, text))
}

pub(super) fn root(facts: &Facts<'_>) -> Verdict {
    let change = key_changes::root(facts.view);
    if change.is_done() {
        return Verdict::done("every node has a certificate from the new root CA");
    }
    let (done, total) = change.share();
    let (_, away) = change.owing();
    let mut text = format!("{}: {done} of {total} done", change.what);
    if !away.is_empty() {
        text = format!("{text}; waiting for {} to come back", away.join(", "));
    }
    waiting_for_nodes(facts, &text)
}

pub(super) fn unlock_key(facts: &Facts<'_>) -> Verdict {
    let view = facts.view;
    if !Capabilities::of(view).confirms_unlock_key {
        return Verdict::done("managers now require the new unlock key");
    }
    if !keys::is_unlock_key_active(view) {
        return waiting_for_nodes(facts, "a new unlock key was created: show it, store it safely, and confirm it");
    }
    let done = "every manager uses the new unlock key";
    match key_changes::of_unlock_key(view) {
        Some(order) => disk_keys(facts, order, done),
        None => Verdict::done(done),
    }
}

/// Judges the DEK rotation with the number `order`.
pub(super) fn disk_keys(facts: &Facts<'_>, order: u64, done: &str) -> Verdict {
    let managers = parts(facts.view, KeyTarget { order, ..KeyTarget::default() });
    if managers.is_complete() {
        return Verdict::done(done);
    }
    Verdict::waiting(facts, format!("new disk keys: {}", managers.text()), managers.patience(), || {
        incomplete_error(&format!("DEK rotation {order} is not finished"), &managers)
    })
}
