//! Works out the progress and result of changes to services, nodes and the managers' keys.

use std::collections::BTreeSet;

use wardroom_api::ClusterView;
use wardroom_api::v1::{Availability, RestartCondition, Role, ServiceSpec, UpdateStatus};
use wardroom_report::{Exit, Report};
use wardroom_view::members::{self, RaftStatus};
use wardroom_view::service_status::{self, ServiceStatus};
use wardroom_view::{Capabilities, copies, format, grants, key_changes, keys, secrets, time};

use super::keys::{KeyProgress, incomplete_error, key_progress};
use super::{NO_STALL_TIMEOUT, NODE_STEP_TIMEOUT, State, Verdict, VerdictInputs};
use crate::output::{KeyTarget, NoteLevel};

/// Returns the verdict on a transfer of leadership to the node `id`, which is complete as soon as it is accepted.
/// `gap_ms` is how long the cluster couldn't accept changes.
pub(super) fn leader(view: &ClusterView, id: &str, gap_ms: u64) -> Verdict {
    Verdict::done(format!(
        "{} is the leader; changes were delayed by {}",
        view.hostname(id),
        time::precise_duration(gap_ms)
    ))
}

/// Judges a change of a service by its current status, in which `earlier_update` is ignored.
pub(super) fn service(inputs: &VerdictInputs<'_>, id: &str, earlier_update: Option<&UpdateStatus>) -> Verdict {
    let view = inputs.view;
    let Some(service) = view.services.get(id) else {
        let error = Report::new(Exit::Conflict, "the service was removed in the meantime");
        return Verdict::failed(error.hint("`wardroom audit ls` shows who removed it"));
    };
    let name = format::service_name(service);
    let tasks: Vec<_> = view.tasks_of_service(id).collect();
    let (text, verification) = match service_status::evaluate(view, service, &tasks, earlier_update, inputs.now_ms) {
        ServiceStatus::Settled => {
            let verification = if service.spec.as_ref().is_some_and(may_still_exit) {
                format!("started and is still running; `wardroom service ps {name}` will show its result")
            } else {
                "converged".to_owned()
            };
            let has_files = !grants::of_service(service).is_empty();
            (if has_files { "every task is running and has its files" } else { "every task is running" }, verification)
        }
        ServiceStatus::Delivered => ("the files are delivered", "converged: delivered, but not watched".to_owned()),
        ServiceStatus::Stopped => {
            ("the files are delivered", "converged: delivered; its units stay stopped".to_owned())
        }
        ServiceStatus::Done => ("the job is done", "converged: its job is done".to_owned()),
        // The status changes to `Failed` when a step takes too long, so only a lost connection stalls this wait.
        ServiceStatus::Waiting(wait) => {
            let verdict = Verdict::waiting(inputs, format!("{name}: {}", wait.what), NO_STALL_TIMEOUT, || {
                Report::new(Exit::Timeout, "the change was accepted, but the cluster has stopped responding")
                    .hint(format!("the change continues; `wardroom service ps {id}` shows its progress"))
            });
            return Verdict { due_ms: Some(wait.until_ms), ..verdict };
        }
        ServiceStatus::Failed(failure) => {
            let text = format!("service {name}: {}", failure.reason);
            let verdict = if failure.is_timeout {
                Verdict::stalled(Report::new(Exit::Timeout, text).hint(failure.advice))
            } else {
                Verdict::failed(Report::failure(text).hint(failure.advice))
            };
            // Nobody must conclude that a secret was not granted.
            return Verdict { text: format!("saved, but {}", verdict.text), ..verdict };
        }
        // These reasons continue the sentence, as in `service update paused` or `service rolled back`.
        ServiceStatus::Paused(failure) | ServiceStatus::RolledBack(failure) => {
            return Verdict::failed(Report::failure(format!("service {}", failure.reason)).hint(failure.advice));
        }
    };
    let unreachable = tasks.iter().filter(|task| members::is_task_unreachable(view, task));
    let hostnames: BTreeSet<String> = unreachable.map(|task| view.hostname(&task.node_id).to_owned()).collect();
    let text = if hostnames.is_empty() { text.to_owned() } else { text.replace("every task", "every reachable task") };
    let mut verdict = Verdict::done(format!("{name}: {text}"));
    if !hostnames.is_empty() {
        let hostnames = copies::abbreviated_list(&Vec::from_iter(hostnames));
        verdict
            .note(NoteLevel::Warning, format!("the change did not wait for the tasks on {hostnames}, which was down"));
    }
    // Scripts that were written for Docker look for this line.
    verdict.note(NoteLevel::Info, format!("verify: Service {id} {verification}"));
    verdict
}

/// Whether the service runs a program that is expected to exit. It may still fail, so its result is not known yet.
fn may_still_exit(spec: &ServiceSpec) -> bool {
    let condition = spec.restart_or_default().condition();
    matches!(condition, RestartCondition::None | RestartCondition::OnFailure) && (spec.global || spec.replicas > 0)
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

/// Returns the verdict on replacing the unlock key. It is done once the user has confirmed that they stored the new
/// key, and every manager has switched to it.
pub(super) fn unlock_key(inputs: &VerdictInputs<'_>) -> Verdict {
    let view = inputs.view;
    if Capabilities::of(view).confirms_unlock_key && !keys::is_unlock_key_active(view) {
        return waiting_for_nodes(inputs, "a new unlock key was created: show it, store it safely, and confirm it");
    }
    // A new unlock key comes with a rotation of the disk keys, which every manager must finish.
    let dek_order = key_changes::latest_unlock_key_rotation(view).unwrap_or(0);
    lock(inputs, KeyTarget { dek_order, ..KeyTarget::default() })
}

/// Returns the verdict on a change of the key that the managers' disks require. It is done once every manager has the
/// keys that `target` describes.
pub(super) fn lock(inputs: &VerdictInputs<'_>, target: KeyTarget) -> Verdict {
    // The managers of a Docker Swarm apply the change immediately, and report no progress.
    if !Capabilities::of(inputs.view).reports_disk_keys {
        let is_off = target.locks == Some(false);
        return Verdict::done(if is_off { "autolock is off" } else { "managers now require the new unlock key" });
    }
    let (accepted, success) = match target.locks {
        Some(false) => ("the setting was changed", "no manager requires an unlock key"),
        Some(true) | None => ("the unlock key is active", "every manager uses the new unlock key"),
    };
    let managers = key_progress(inputs.view, target);
    if inputs.has_stalled && !managers.is_complete() && managers.only_down_managers_left() {
        let note =
            format!("these managers will apply the change when they are back online: {}", managers.pending_text());
        let mut verdict = Verdict::new(State::Deferred, format!("{accepted}; {note}"));
        verdict.note(NoteLevel::Note, note);
        return verdict;
    }
    of_managers(inputs, &managers, success, &format!("{accepted}, but not every manager has applied the change yet"))
}

/// Returns the verdict on a rotation of the managers' disk encryption keys (DEKs). `order` is the rotation's sequence
/// number. The rotation is done once every manager has applied it.
pub(super) fn disk_keys(inputs: &VerdictInputs<'_>, order: u64) -> Verdict {
    let managers = key_progress(inputs.view, KeyTarget { dek_order: order, ..KeyTarget::default() });
    let success = "every manager has a new disk key; the old keys are destroyed";
    of_managers(inputs, &managers, success, &format!("DEK rotation {order} is not finished"))
}

fn of_managers(inputs: &VerdictInputs<'_>, managers: &KeyProgress, success: &str, failure: &str) -> Verdict {
    if managers.is_complete() {
        return Verdict::done(success);
    }
    let text = format!("new disk keys: {}", managers.text());
    Verdict::waiting(inputs, text, managers.stall_timeout(), || incomplete_error(failure, managers))
}
