//! Reports how far an accepted change is, from the cluster view alone. Only workers' receipts count as confirmation.

use wardroom_api::ClusterView;
use wardroom_api::v1::{Availability, Holding, Role, RotationPhase};
use wardroom_view::service_status::{self, ServiceStatus};
use wardroom_view::states::States;
use wardroom_view::{format, key_changes, keys, members, rotations, secrets};

use super::Accepted;

/// The change whose progress is reported. Objects are named by id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrackedChange {
    /// The change was complete with the answer.
    Done(String),
    /// The change was complete with the answer, which contains the details.
    Detail(&'static str),
    Rotation(String),
    Erasure {
        secret_id: String,
        what: String,
        /// 0 for all versions.
        version: u32,
    },
    /// By name, because a new service has no id yet.
    Service(String),
    Node(String),
    StepDown,
    Root,
    UnlockKey,
    DiskKeys,
    /// Several changes that were made one after the other.
    Together(Vec<TrackedChange>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    UnderWay,
    Done,
    Failed,
}

/// Describes the progress in one sentence.
pub fn progress(
    follow: &TrackedChange,
    accepted: &Accepted,
    (view, states): (&ClusterView, &States),
    now_ms: i64,
) -> (State, String) {
    match follow {
        TrackedChange::Together(parts) => together(parts, accepted, (view, states), now_ms),
        TrackedChange::Done(text) => (State::Done, text.clone()),
        TrackedChange::Detail("") => (State::Done, accepted.detail.clone()),
        TrackedChange::Detail(what) => {
            let detail = if accepted.detail.is_empty() { "nothing" } else { &accepted.detail };
            (State::Done, format!("{what}: {detail}"))
        }
        TrackedChange::StepDown => {
            let text = format!("{} leads; changes waited {} for it", view.hostname(&accepted.id), accepted.detail);
            (State::Done, text)
        }
        _ if view.index < accepted.index => (State::UnderWay, "accepted".to_owned()),
        TrackedChange::Rotation(secret_id) => rotation(view, secret_id),
        TrackedChange::Erasure { secret_id, what, version } => {
            erasure((view, states), accepted, (secret_id, what), *version)
        }
        TrackedChange::Service(name) => service(view, name, now_ms),
        TrackedChange::Node(id) => node(view, id),
        TrackedChange::Root => {
            members_through(&key_changes::root(view), "every node has a certificate of the new root")
        }
        TrackedChange::UnlockKey if keys::is_docker_swarm(view) => {
            (State::Done, "managers need the new key from now on; u shows it".to_owned())
        }
        TrackedChange::UnlockKey if !keys::is_unlock_key_active(view) => {
            (State::UnderWay, "the new unlock key is created: show it with u, and store it".to_owned())
        }
        TrackedChange::UnlockKey => {
            order(view, key_changes::of_unlock_key(view), "every manager uses the new unlock key")
        }
        TrackedChange::DiskKeys => {
            order(view, Some(accepted.order), "every manager has a new disk key; the old keys are destroyed")
        }
    }
}

/// The most results that one sentence lists.
const LISTED: usize = 3;

/// Reports failures first, then changes that are under way. Many results are summed up.
fn together(
    parts: &[TrackedChange],
    accepted: &Accepted,
    (view, states): (&ClusterView, &States),
    now_ms: i64,
) -> (State, String) {
    let each = parts.iter().zip(&accepted.parts);
    let each: Vec<_> = each.map(|(follow, accepted)| progress(follow, accepted, (view, states), now_ms)).collect();
    let of = |wanted: State| each.iter().filter(move |(state, _)| *state == wanted).map(|(_, text)| text.as_str());
    let all = format::number(each.len());
    if let Some(text) = of(State::Failed).next() {
        return match of(State::Failed).count() {
            1 => (State::Failed, text.to_owned()),
            failed => (State::Failed, format!("{} of {all} failed; the first: {text}", format::number(failed))),
        };
    }
    let done = of(State::Done).count();
    if let Some(text) = of(State::UnderWay).next() {
        let text = if each.len() > LISTED { String::new() } else { format!("; {text}") };
        return (State::UnderWay, format!("{} of {all} are done{text}", format::number(done)));
    }
    if each.len() <= LISTED {
        return (State::Done, of(State::Done).collect::<Vec<_>>().join("; "));
    }
    let erased = |it: &TrackedChange| match it {
        TrackedChange::Rotation(id) => view.rotation_of_secret(id).is_some_and(|rotation| rotation.erases_old),
        _ => false,
    };
    let text = match &parts[0] {
        TrackedChange::Rotation(_) if parts.iter().all(erased) => {
            format!("{all} secrets are rotated, their old values are erased")
        }
        TrackedChange::Rotation(_) => format!("{all} secrets are rotated"),
        TrackedChange::Erasure { .. } => format!("{all} secrets are revoked, no worker has them in memory"),
        TrackedChange::Service(_) => format!("{all} services run as they should"),
        _ => format!("{all} changes are done"),
    };
    (State::Done, text)
}

fn rotation(view: &ClusterView, secret_id: &str) -> (State, String) {
    let Some(rotation) = view.rotation_of_secret(secret_id) else {
        return (State::UnderWay, "the rotation begins".to_owned());
    };
    let (name, from, to) = (&rotation.secret_name, rotation.from, rotation.to);
    let count = rotations::count(rotation);
    let all = format::count(count.tasks, "task");
    let arrived = match count.tasks {
        0 => format!("{name} v{to} is current, and no task reads it"),
        _ => format!("{name} v{to} is in all {all} that read it"),
    };
    match rotation.phase() {
        RotationPhase::Done if rotation.erases_old && secrets::is_sealed(view, secret_id, from) => {
            (State::UnderWay, format!("{arrived}; v{from} is being erased"))
        }
        RotationPhase::Done if rotation.erases_old => (State::Done, format!("{arrived}, v{from} is erased everywhere")),
        RotationPhase::Done if keys::is_docker_swarm(view) && !rotation.message.is_empty() => {
            (State::Failed, format!("{arrived}, but {}", rotation.message))
        }
        RotationPhase::Done => (State::Done, arrived),
        RotationPhase::RolledBack => {
            let back = rotations::way_back(rotation).unwrap_or_default();
            (State::Failed, format!("{name} v{to} was rolled back: {}; {back}", rotations::cause(rotation)))
        }
        RotationPhase::Failed if rotation.erases_old && secrets::is_sealed(view, secret_id, from) => {
            let cause = rotations::cause(rotation);
            (State::Failed, format!("the rotation of {name} failed, and v{from} still exists: {cause}"))
        }
        RotationPhase::Failed => {
            (State::Failed, format!("the rotation of {name} failed: {}", rotations::cause(rotation)))
        }
        RotationPhase::RollingBack => {
            (State::UnderWay, format!("{name} is being rolled back to v{from}: {}", rotations::cause(rotation)))
        }
        _ if rotation.paused => {
            (State::UnderWay, format!("the rotation of {name} is held: {} of {all} have v{to}", count.proven))
        }
        _ => (State::UnderWay, format!("rotating {name} to v{to}, {} of {all} have proved it", count.proven)),
    }
}

fn erasure(
    (view, states): (&ClusterView, &States),
    accepted: &Accepted,
    (id, what): (&str, &str),
    version: u32,
) -> (State, String) {
    if keys::is_docker_swarm(view) {
        // Docker sends no receipts, so the files of its containers are counted.
        let concerns = |it: &&Holding| it.secret_id == id && (version == 0 || it.version == version);
        return match view.holdings.values().filter(concerns).count() {
            0 => (State::Done, format!("{what} is revoked, no container has it; Docker stores it until it is removed")),
            several => (State::UnderWay, format!("{what} is being removed; {} left", format::count(several, "file"))),
        };
    }
    let pending = states.pending_erasures(view, id);
    let owed = pending.filter(|it| version == 0 || it.version == version).count();
    if owed > 0 {
        let text = format!("{what} is cut off; {} of its erasure still to come", format::count(owed, "proof"));
        return (State::UnderWay, text);
    }
    let concerned = view.holdings_of_secret(id).filter(|it| version == 0 || it.version == version);
    let lost = concerned.filter(|it| it.never_confirmed).count();
    if lost > 0 {
        let files = format::count(lost, "file");
        return (State::Failed, format!("{what} is revoked, but removed nodes never confirmed erasing {files}"));
    }
    let text = format!("{what} is destroyed, no worker has it in memory");
    match accepted.order {
        0 => (State::Done, text),
        shred => order(view, Some(shred), &format!("{text}, and no disk of a manager can tell it")),
    }
}

fn service(view: &ClusterView, name: &str, now_ms: i64) -> (State, String) {
    let Some(service) = view.service_named(name) else {
        return (State::Failed, format!("service {name} was removed meanwhile"));
    };
    match service_status::of_service(view, service, now_ms) {
        ServiceStatus::Settled => (State::Done, format!("{name}: every task runs and has its files")),
        ServiceStatus::Done => (State::Done, format!("{name}: the job is done")),
        ServiceStatus::Waiting(wait) => (State::UnderWay, format!("{name}: {}", wait.what)),
        ServiceStatus::Failed(failure) | ServiceStatus::Paused(failure) | ServiceStatus::RolledBack(failure) => {
            (State::Failed, format!("{name}: {}", failure.reason))
        }
    }
}

fn node(view: &ClusterView, id: &str) -> (State, String) {
    let Some(node) = view.nodes.get(id) else { return (State::Failed, "the node was removed meanwhile".to_owned()) };
    let name = &node.hostname;
    let tasks = view.tasks_on_node(id).filter(|task| format::is_active(task)).count();
    let files = secrets::holdings_on(view, id).filter(|it| secrets::is_in_memory(it)).count();
    let standing = members::manager_status(view, node);
    match (node.desired_role(), node.availability()) {
        (Role::Manager, _) if !matches!(standing, "Leader" | "Reachable") => {
            (State::UnderWay, format!("{name} is becoming a manager: it copies the log"))
        }
        (Role::Worker, _) if members::is_changing(node) => (State::UnderWay, format!("{name} is becoming a worker")),
        (_, Availability::Drain) if tasks + files > 0 => {
            let (tasks, files) = (format::count(tasks, "task"), format::count(files, "file"));
            (State::UnderWay, format!("{name} is draining: {tasks} and {files} left"))
        }
        (role, Availability::Drain) => {
            let votes = if role == Role::Manager { "is a manager and votes; it " } else { "" };
            let text = format!("{name} {votes}is drained: nothing runs there, no secret is in its memory");
            (State::Done, text)
        }
        (Role::Manager, _) => (State::Done, format!("{name} is a manager and votes")),
        _ => (State::Done, format!("{name} is changed")),
    }
}

/// The progress of the DEK rotation with that number. The managers forget the oldest complete ones.
fn order(view: &ClusterView, number: Option<u64>, through: &str) -> (State, String) {
    match number.and_then(|number| key_changes::numbered(view, number)) {
        Some(found) => members_through(&found, through),
        None => (State::Done, through.to_owned()),
    }
}

fn members_through(found: &key_changes::KeyChange, through: &str) -> (State, String) {
    if found.is_done() {
        return (State::Done, through.to_owned());
    }
    let ((done, total), (_, away)) = (found.share(), found.owing());
    let down = match away.as_slice() {
        [] => String::new(),
        names => format!("; {} takes it once it is back", names.join(", ")),
    };
    (State::UnderWay, format!("{}: {done} of {total} have it{down}", found.what))
}
