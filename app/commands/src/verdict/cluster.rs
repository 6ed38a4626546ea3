//! Works out the progress and result of changes to services, nodes and the cluster's keys.

use std::time::Duration;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Availability, Role};
use wardroom_report::{Exit, Report};
use wardroom_view::members::{self, RaftStatus};
use wardroom_view::service_status::{self, ServiceStatus};
use wardroom_view::{Capabilities, format, key_changes, keys, secrets, time};

use super::keys::{KeyTarget, incomplete_error, key_progress};
use super::{State, Verdict, VerdictInputs};

/// How long a node may take for one step, such as copying the log or stopping a task.
const NODE_STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the verdict on a transfer of leadership to the node `id`, which is complete as soon as it is accepted.
/// `gap_ms` is how long the cluster couldn't accept changes.
pub(super) fn leader(view: &ClusterView, id: &str, gap_ms: u64) -> Verdict {
    Verdict::done(format!(
        "{} is the leader; changes were delayed by {}",
        view.hostname(id),
        time::precise_duration(gap_ms)
    ))
}

/// Judges a change of a service by its current status.
pub(super) fn service(inputs: &VerdictInputs<'_>, id: &str) -> Verdict {
    let Some(service) = inputs.view.services.get(id) else {
        return Verdict::failed(Report::new(Exit::Conflict, "the service has been removed"));
    };
    of_service_status(format::service_name(service), service_status::of_service(inputs.view, service, inputs.now_ms))
}

/// Converts the status of the service `name` into a verdict.
pub fn of_service_status(name: &str, status: ServiceStatus) -> Verdict {
    match status {
        ServiceStatus::Settled => Verdict::done(format!("{name}: every task is running and has its files")),
        ServiceStatus::Done => Verdict::done(format!("{name}: the job is done")),
        // No timeout is needed, because the status changes to `Failed` when a step takes too long.
        ServiceStatus::Waiting(wait) => Verdict::under_way(format!("{name}: {}", wait.what), Duration::MAX),
        ServiceStatus::Failed(failure) if failure.is_timeout => {
            let text = format!("service {name}: {}", failure.reason);
            let error = Report::new(Exit::Timeout, &text).hint(failure.advice);
            Verdict { state: State::Stalled(error), text, notes: Vec::new() }
        }
        ServiceStatus::Failed(failure) => {
            Verdict::failed(Report::failure(format!("service {name}: {}", failure.reason)).hint(failure.advice))
        }
        // These reasons continue the sentence, as in `service update paused` or `service rolled back`.
        ServiceStatus::Paused(failure) | ServiceStatus::RolledBack(failure) => {
            Verdict::failed(Report::failure(format!("service {}", failure.reason)).hint(failure.advice))
        }
    }
}

/// Judges a change of a node's role or availability. It is done once the node has that role and, if it is being
/// drained, has no tasks or files left.
pub(super) fn node(inputs: &VerdictInputs<'_>, id: &str) -> Verdict {
    let view = inputs.view;
    let Some(node) = view.nodes.get(id) else {
        return Verdict::failed(Report::new(Exit::Conflict, "the node has been removed"));
    };
    let name = &node.hostname;
    let tasks = view.tasks_on_node(id).filter(|task| format::is_active(task)).count();
    let files = secrets::file_records_of_node(view, id).filter(|file| secrets::may_be_in_memory(file)).count();
    let is_voter = matches!(members::raft_status(view, node), RaftStatus::Leader | RaftStatus::Voter);
    match (node.desired_role(), node.availability()) {
        (Role::Manager, _) if !is_voter => {
            waiting_for_nodes(inputs, &format!("{name} is becoming a manager and is copying the log"))
        }
        (Role::Worker, _) if members::is_changing_role(node) => {
            waiting_for_nodes(inputs, &format!("{name} is becoming a worker"))
        }
        (_, Availability::Drain) if tasks + files > 0 => {
            let remaining = format!("{} and {} left", format::count(tasks, "task"), format::count(files, "file"));
            waiting_for_nodes(inputs, &format!("{name} is draining: {remaining}"))
        }
        (role, Availability::Drain) => {
            let manager_clause = if role == Role::Manager { "is a voting manager and " } else { "" };
            Verdict::done(format!("{name} {manager_clause}is drained: it runs no tasks and has no secrets in memory"))
        }
        (Role::Manager, _) => Verdict::done(format!("{name} is a voting manager")),
        _ => Verdict::done(format!("the settings of {name} are saved")),
    }
}

/// Returns the verdict on an unfinished change. `text` serves as its progress, and as its error if it has stalled.
fn waiting_for_nodes(inputs: &VerdictInputs<'_>, text: &str) -> Verdict {
    Verdict::waiting(inputs, text, NODE_STEP_TIMEOUT, || Report::new(Exit::Timeout, text))
}

/// Judges a rotation of the root CA. It is done once every node has a new certificate.
pub(super) fn root(inputs: &VerdictInputs<'_>) -> Verdict {
    let change = key_changes::root_rotation(inputs.view);
    if change.is_done() {
        return Verdict::done("every node has a certificate from the new root CA");
    }
    let (done, total) = change.done_and_total();
    let (_all_pending, down_nodes) = change.pending_hostnames();
    let mut text = format!("{}: {done} of {total} done", change.description);
    if !down_nodes.is_empty() {
        text = format!("{text}; waiting for {} to come back", down_nodes.join(", "));
    }
    waiting_for_nodes(inputs, &text)
}

/// Returns the verdict on replacing the unlock key. It is done once the user has confirmed that they stored the new
/// key, and every manager has switched to it.
pub(super) fn unlock_key(inputs: &VerdictInputs<'_>) -> Verdict {
    let view = inputs.view;
    if !Capabilities::of(view).confirms_unlock_key {
        return Verdict::done("managers now require the new unlock key");
    }
    if !keys::is_unlock_key_active(view) {
        return waiting_for_nodes(inputs, "a new unlock key was created: show it, store it safely, and confirm it");
    }
    let success_text = "every manager uses the new unlock key";
    // A new unlock key comes with a rotation of the disk keys, which every manager must finish.
    match key_changes::latest_unlock_key_rotation(view) {
        Some(dek_order) => disk_keys(inputs, dek_order, success_text),
        None => Verdict::done(success_text),
    }
}

/// Returns the verdict on a rotation of the managers' disk encryption keys (DEKs). `order` is the rotation's sequence
/// number. The rotation is done once every manager has applied it.
pub(super) fn disk_keys(inputs: &VerdictInputs<'_>, order: u64, success_text: &str) -> Verdict {
    let managers = key_progress(inputs.view, KeyTarget { dek_order: order, ..KeyTarget::default() });
    if managers.is_complete() {
        return Verdict::done(success_text);
    }
    Verdict::waiting(inputs, format!("new disk keys: {}", managers.text()), managers.stall_timeout(), || {
        incomplete_error(&format!("DEK rotation {order} is not finished"), &managers)
    })
}
