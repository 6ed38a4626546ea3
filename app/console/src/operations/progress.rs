//! Reports how far an accepted change is, from the cluster view alone. Only workers' receipts count as confirmation.

use wardroom_api::ClusterView;
use wardroom_api::audit::DOCKER_SWARM;
use wardroom_api::v1::{AuditRecord, Availability, Holding, Role, RotationPhase};
use wardroom_commands::follow::proof::Proof;
use wardroom_commands::output::Change;
use wardroom_commands::output::Outcome;
use wardroom_view::copies::{self, Copies, Erasure, swarm};
use wardroom_view::service_status::{self, ServiceStatus};
use wardroom_view::{credentials, format, key_changes, keys, members, rotations, secrets};

use super::catalog::open_copies;

/// What follows an erasure of a value that was synced into a Docker Swarm.
const GONE_FROM_SWARM: &str = "; Docker reports it as removed, but it may remain in the Swarm's Raft log";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    UnderWay,
    Done,
    Failed,
}

/// How far a change is, in one sentence.
#[derive(Debug)]
pub struct Progress {
    pub state: State,
    pub text: String,
    /// Whether the failure is only a step that takes too long, and may still succeed.
    pub is_late: bool,
}

impl Progress {
    pub fn under_way(text: String) -> Self {
        Self { state: State::UnderWay, text, is_late: false }
    }

    fn done(text: String) -> Self {
        Self { state: State::Done, text, is_late: false }
    }

    fn failed(text: String) -> Self {
        Self { state: State::Failed, text, is_late: false }
    }
}

/// How far the changes of one page are.
pub fn progress(outcomes: &[Outcome], view: &ClusterView, now_ms: i64) -> Progress {
    match outcomes {
        [only] => of_one(only, view, now_ms),
        _ => together(outcomes, view, now_ms),
    }
}

fn of_one(outcome: &Outcome, view: &ClusterView, now_ms: i64) -> Progress {
    let (index, change) = match outcome {
        Outcome::Accepted(index, change) => (*index, change),
        Outcome::Done(text) | Outcome::Created(_, text) => return Progress::done(text.clone()),
        Outcome::RunnerToken(_) | Outcome::Leaks(_) | Outcome::Locked(_) => return Progress::done("done".to_owned()),
    };
    match change {
        Change::Leader { id, gap_ms } => Progress::done(format!(
            "{} is the leader; changes were delayed by {}",
            view.hostname(id),
            wardroom_view::time::precise(*gap_ms)
        )),
        _ if view.index < index => Progress::under_way("accepted".to_owned()),
        Change::Rotation { secret_id } => rotation(view, secret_id),
        Change::Erasure { secret_id, secret_name, version, order } => {
            erasure(view, secret_id, secret_name, *version, *order)
        }
        Change::Service { id } => service(view, id, now_ms),
        Change::Node { id } => node(view, id),
        Change::Root => key_change(&key_changes::root(view), "every node has a certificate from the new root CA"),
        Change::UnlockKey if keys::is_docker_swarm(view) => {
            Progress::done("managers now require the new unlock key; select it and press enter to see it".to_owned())
        }
        Change::UnlockKey if !keys::is_unlock_key_active(view) => {
            Progress::under_way("a new unlock key was created: select it, press enter, and store it safely".to_owned())
        }
        Change::UnlockKey => order(view, key_changes::of_unlock_key(view), "every manager uses the new unlock key"),
        Change::DiskKeys { order: number } => {
            order(view, Some(*number), "every manager has a new disk key; the old keys are destroyed")
        }
    }
}

/// The most results that one sentence lists.
const LISTED: usize = 3;

/// Reports failures first, then changes that are under way. Many results are summed up.
fn together(parts: &[Outcome], view: &ClusterView, now_ms: i64) -> Progress {
    let each: Vec<_> = parts.iter().map(|part| of_one(part, view, now_ms)).collect();
    let of = |wanted: State| each.iter().filter(move |part| part.state == wanted).map(|part| part.text.as_str());
    let all = format::number(each.len());
    if let Some(text) = of(State::Failed).next() {
        return match of(State::Failed).count() {
            1 => Progress::failed(text.to_owned()),
            failed => Progress::failed(format!("{} of {all} failed; first error: {text}", format::number(failed))),
        };
    }
    let done = of(State::Done).count();
    if let Some(text) = of(State::UnderWay).next() {
        let text = if each.len() > LISTED { String::new() } else { format!("; {text}") };
        return Progress::under_way(format!("{} of {all} are done{text}", format::number(done)));
    }
    if each.len() <= LISTED {
        return Progress::done(of(State::Done).collect::<Vec<_>>().join("; "));
    }
    let erased = |it: &Outcome| match it {
        Outcome::Accepted(_, Change::Rotation { secret_id }) => {
            view.rotation_of_secret(secret_id).is_some_and(|rotation| rotation.erases_old)
        }
        _ => false,
    };
    let text = match &parts[0] {
        Outcome::Accepted(_, Change::Rotation { .. }) if parts.iter().all(erased) => {
            format!("rotated {all} secrets and erased their old values")
        }
        Outcome::Accepted(_, Change::Rotation { .. }) => format!("rotated {all} secrets"),
        Outcome::Accepted(_, Change::Erasure { .. }) => {
            format!("{all} secrets are revoked; no worker has them in memory")
        }
        Outcome::Accepted(_, Change::Service { .. }) => format!("{all} services are running normally"),
        _ => format!("{all} changes are done"),
    };
    Progress::done(text)
}

fn rotation(view: &ClusterView, secret_id: &str) -> Progress {
    let Some(rotation) = view.rotation_of_secret(secret_id) else {
        return Progress::under_way("the rotation is starting".to_owned());
    };
    let name = &rotation.secret_name;
    let from = rotation.from;
    let to = rotation.to;
    let count = rotations::count(rotation);
    let all = format::count(count.tasks, "task");
    let is_synced = open_copies::is_synced(view, secret_id);
    let arrived = match count.tasks {
        _ if is_synced => format!("{name} v{to} is current, and Docker reports it in the Swarm"),
        0 => format!("{name} v{to} is current, and no task reads it"),
        _ => format!("{name} v{to} has reached every task that reads it ({})", format::number(count.tasks)),
    };
    let old = if rotation.erases_old { Erasure::after_rotation(view, rotation) } else { Erasure::default() };
    let left = old.version_names();
    if rotation.erases_old
        && from > 0
        && rotation.phase() == RotationPhase::Done
        && let Some(progress) = withdrawal(view, secret_id, from, &format!("{name} v{to} is current"))
    {
        return progress;
    }
    match rotation.phase() {
        RotationPhase::Done if old.stored.contains(&to) => {
            Progress::failed(format!("{arrived}, but the value did not change, so the old value is not erased"))
        }
        RotationPhase::Done if !old.stored.is_empty() || !old.pending.is_empty() => {
            Progress::under_way(format!("{arrived}; {left} is being erased"))
        }
        RotationPhase::Done if !old.is_complete() => {
            Progress::failed(format!("{arrived}, but {left} {}", may_remain(old)))
        }
        RotationPhase::Done if rotation.erases_old && is_synced => {
            Progress::done(format!("{arrived}; v{from} is erased{GONE_FROM_SWARM}"))
        }
        RotationPhase::Done if rotation.erases_old => {
            Progress::done(format!("{arrived}; v{from} is erased everywhere"))
        }
        RotationPhase::Done if keys::is_docker_swarm(view) && !rotation.message.is_empty() => {
            Progress::failed(format!("{arrived}, but {}", rotation.message))
        }
        RotationPhase::Done => match Proof::of_version(view, secret_id, to).unreachable_text() {
            Some(note) => Progress::done(format!("{name} v{to} is current, but {note}")),
            None => Progress::done(arrived),
        },
        RotationPhase::RolledBack => {
            let back = rotations::way_back(rotation).unwrap_or_default();
            Progress::failed(format!("{name} v{to} was rolled back: {}; {back}", rotations::cause(rotation)))
        }
        RotationPhase::Failed if rotation.erases_old && secrets::is_sealed(view, secret_id, from) => {
            let cause = rotations::cause(rotation);
            Progress::failed(format!("the rotation of {name} failed, and v{from} still exists: {cause}"))
        }
        RotationPhase::Failed => {
            Progress::failed(format!("the rotation of {name} failed: {}", rotations::cause(rotation)))
        }
        RotationPhase::RollingBack => {
            Progress::under_way(format!("{name} is being rolled back to v{from}: {}", rotations::cause(rotation)))
        }
        _ if rotation.paused => {
            Progress::under_way(format!("the rotation of {name} is paused: {} of {all} have v{to}", count.proven))
        }
        _ if is_synced && !rotation.message.is_empty() => {
            Progress::under_way(format!("rotating {name} to v{to}: {}", rotation.message))
        }
        _ if keys::is_docker_swarm(view) => {
            Progress::under_way(format!("rotating {name} to v{to}, present in {} of {all}", count.proven))
        }
        _ => Progress::under_way(format!("rotating {name} to v{to}, {} of {all} have verified it", count.proven)),
    }
}

/// `None` once the credentials of the version, or of all with 0, no longer work.
fn withdrawal(view: &ClusterView, secret_id: &str, version: u32, done: &str) -> Option<Progress> {
    let credential = credentials::unfinished_in(view, secret_id, version).pop()?;
    // Also after a failure, because the leader tries again.
    Some(Progress::under_way(format!("{done}; {}", credentials::summary(&credential))))
}

fn erasure(view: &ClusterView, id: &str, name: &str, version: u32, shred_order: u64) -> Progress {
    let what = if version == 0 { name.to_owned() } else { format!("{name} v{version}") };
    if keys::is_docker_swarm(view) {
        // Docker sends no receipts, so the files of its containers are counted.
        let concerns = |it: &&Holding| it.secret_id == id && (version == 0 || it.version == version);
        let left = Erasure::after_revoke(view, id, version);
        return match view.holdings.values().filter(concerns).count() {
            0 if !left.lost.is_empty() => Progress::failed(format!("{what} is revoked, but {}", may_remain(left))),
            0 => Progress::done(format!(
                "{what} is revoked and no container has it; Docker stores it until it is removed"
            )),
            several => Progress::under_way(format!("{what} is being removed; {} left", format::count(several, "file"))),
        };
    }
    if let Some(progress) = withdrawal(view, id, version, &format!("{what} is revoked")) {
        return progress;
    }
    let left = Erasure::after_revoke(view, id, version);
    if Copies::of(view, id, version).awaited.into_iter().any(|copy| swarm::copy_of(copy).is_some()) {
        return Progress::under_way(format!("{what} is revoked, and is being removed from the Docker Swarm"));
    }
    if !left.pending.is_empty() {
        let proofs = format::count(left.pending.len(), "confirmation");
        return Progress::under_way(format!("{what} is revoked; waiting for {proofs} of its erasure"));
    }
    if !left.lost.is_empty() {
        return Progress::failed(format!("{what} is revoked, but {}", may_remain(left)));
    }
    if !left.is_complete() {
        return Progress::failed(format!(
            "{what} is destroyed, but the same value is still stored in {}",
            left.version_names()
        ));
    }
    let text = format!("{what} is destroyed; no worker has it in memory");
    let in_swarm = if was_in_swarm(view, name) { GONE_FROM_SWARM } else { "" };
    match shred_order {
        0 => Progress::done(format!("{text}{in_swarm}")),
        shred => {
            order(view, Some(shred), &format!("{text}, and it cannot be recovered from any manager's disk{in_swarm}"))
        }
    }
}

/// A revoke may remove the grant, so only the audit records tell.
fn was_in_swarm(view: &ClusterView, name: &str) -> bool {
    let mut receipts = view.audit.values().rev().filter_map(AuditRecord::receipt);
    view.services.values().any(swarm::syncs) && receipts.any(|it| it.hostname == DOCKER_SWARM && it.secret == name)
}

fn may_remain(left: Erasure) -> String {
    format!("may still be in {}", copies::list(&Vec::from_iter(left.lost)))
}

fn service(view: &ClusterView, id: &str, now_ms: i64) -> Progress {
    let Some(service) = view.services.get(id) else {
        return Progress::failed("the service has been removed".to_owned());
    };
    let name = format::service_name(service);
    match service_status::of_service(view, service, now_ms) {
        ServiceStatus::Settled => Progress::done(format!("{name}: every task is running and has its files")),
        ServiceStatus::Done => Progress::done(format!("{name}: the job is done")),
        ServiceStatus::Waiting(wait) => Progress::under_way(format!("{name}: {}", wait.what)),
        ServiceStatus::Failed(failure) | ServiceStatus::Paused(failure) | ServiceStatus::RolledBack(failure) => {
            Progress { is_late: failure.is_late, ..Progress::failed(format!("{name}: {}", failure.reason)) }
        }
    }
}

fn node(view: &ClusterView, id: &str) -> Progress {
    let Some(node) = view.nodes.get(id) else { return Progress::failed("the node has been removed".to_owned()) };
    let name = &node.hostname;
    let tasks = view.tasks_on_node(id).filter(|task| format::is_active(task)).count();
    let files = secrets::holdings_on(view, id).filter(|it| secrets::is_in_memory(it)).count();
    let manager_status = members::manager_status(view, node);
    match (node.desired_role(), node.availability()) {
        (Role::Manager, _) if !matches!(manager_status, members::RaftStatus::Leader | members::RaftStatus::Voter) => {
            Progress::under_way(format!("{name} is becoming a manager and is copying the log"))
        }
        (Role::Worker, _) if members::is_changing(node) => Progress::under_way(format!("{name} is becoming a worker")),
        (_, Availability::Drain) if tasks + files > 0 => {
            let tasks = format::count(tasks, "task");
            let files = format::count(files, "file");
            Progress::under_way(format!("{name} is draining: {tasks} and {files} left"))
        }
        (role, Availability::Drain) => {
            let votes = if role == Role::Manager { "is a voting manager and " } else { "" };
            let text = format!("{name} {votes}is drained: it runs no tasks and has no secrets in memory");
            Progress::done(text)
        }
        (Role::Manager, _) => Progress::done(format!("{name} is a voting manager")),
        _ => Progress::done(format!("the settings of {name} are saved")),
    }
}

/// The progress of the DEK rotation with that number. The managers forget the oldest complete ones.
fn order(view: &ClusterView, number: Option<u64>, done_text: &str) -> Progress {
    match number.and_then(|number| key_changes::numbered(view, number)) {
        Some(found) => key_change(&found, done_text),
        None => Progress::done(done_text.to_owned()),
    }
}

fn key_change(found: &key_changes::KeyChange, done_text: &str) -> Progress {
    if found.is_done() {
        return Progress::done(done_text.to_owned());
    }
    let (done, total) = found.share();
    let (_, away) = found.owing();
    let down = match away.as_slice() {
        [] => String::new(),
        names => format!("; waiting for {} to come back", names.join(", ")),
    };
    Progress::under_way(format!("{}: {done} of {total} done{down}", found.what))
}
