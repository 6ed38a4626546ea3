//! Judges a rotation. It is done once every task has confirmed the new version and, if the old value should be erased,
//! once that is gone and no longer works.

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_api::v1::{self, RotationPhase};
use wardroom_api::{ClusterView, RotationMessage, Word};
use wardroom_report::{Exit, Report};
use wardroom_spec::config_name::shown;
use wardroom_view::copies::{self, Erasure, swarm};
use wardroom_view::{Capabilities, credentials, format, old_values, rotations, secrets, service_status};

use super::proof::Proof;
use super::{Facts, PATIENCE, Verdict, leftovers};
use crate::output::NoteLevel;

/// Only whoever runs a rotation in a Docker Swarm knows the time limits of its services, and reports when one is over.
const SWARM_PATIENCE: Duration = Duration::from_secs(7 * 24 * 3_600);
/// How long replaced tasks may take to stop and to confirm the erasure of an old value.
const ERASURE_PATIENCE: Duration = Duration::from_secs(30);
/// How long to wait for an erasure that something is known to hold up.
const HELD_UP_PATIENCE: Duration = Duration::from_secs(2);

pub(super) fn of(facts: &Facts<'_>, id: &str, is_cancelled: bool) -> Verdict {
    let Some(rotation) = facts.view.rotations.get(id) else {
        return Verdict::waiting(facts, "the rotation is starting", PATIENCE, || {
            Report::new(Exit::Timeout, "the managers have not reported the rotation yet")
                .hint("`wardroom rotation ls` shows its progress")
        });
    };
    if rotations::is_running(rotation) {
        return running(facts, rotation);
    }
    let v1::Rotation { id, secret_name: name, from, to, message, .. } = rotation;
    match (rotation.phase(), is_cancelled) {
        (RotationPhase::Done, false) => delivered(facts, rotation),
        (RotationPhase::RolledBack, true) => Verdict::done(format!("{}: version {from} is current again", shown(name))),
        (RotationPhase::Done, true) => {
            let text = format!("the rotation of {name} to version {to} finished before it could be cancelled");
            Verdict::failed(Report::new(Exit::Conflict, text).hint(format!(
                "rotate to the old value again, or revoke the new version: wardroom secret revoke {name}@{to}"
            )))
        }
        (phase, _) => {
            let text = format!("the rotation of {name} to version {to} did not complete ({}): {message}", phase.word());
            let mut verdict = Verdict::failed(Report::failure(text).hint(format!(
                "find the cause with `wardroom rotation inspect {id}` and `wardroom secret holders {name}`, then \
                 rotate again"
            )));
            if let Some(back) = rotations::way_back(rotation) {
                verdict.note(NoteLevel::Note, back);
            }
            if rotation.erases_old && secrets::is_encrypted(facts.view, &rotation.secret_id, *from) {
                verdict.note(NoteLevel::Warning, format!("v{from} was not erased"));
            }
            verdict
        }
    }
}

fn running(facts: &Facts<'_>, rotation: &v1::Rotation) -> Verdict {
    let view = facts.view;
    let v1::Rotation { secret_name: name, from, to, message, .. } = rotation;
    let progress = progress(view, rotation);
    if rotation.paused {
        let text = format!("the rotation of {name} to version {to} is paused{}: {progress}", reason_suffix(rotation));
        return Verdict::waiting(facts, &text, Duration::ZERO, || {
            Report::failure(&text).hint(format!(
                "continue with `wardroom rotation resume {name}`, or run `wardroom rotation cancel {name}` to \
                 return to version {from}"
            ))
        });
    }
    if let Some(service) = rotations::blocking_service(rotation) {
        let text = format!("version {to} of {name} was created, but its rotation is blocked: {message}");
        return Verdict::waiting(facts, &text, Duration::ZERO, || {
            Report::new(Exit::Timeout, &text).hint(format!(
                "the rotation continues after you fix the service with `wardroom service update` or run `wardroom \
                 service rollback {service}`"
            ))
        });
    }
    let leader_runs_it = Capabilities::of(view).runs_rotations;
    let mut services = rotation.services.iter().filter_map(|part| view.services.get(&part.service_id));
    // The one task that syncs a Docker Swarm has its file at once. The message says how far the Swarm is.
    let has_report = (!leader_runs_it || services.any(swarm::syncs)) && !message.is_empty();
    let progress = if has_report { message.clone() } else { progress };
    let text = match rotation.phase() {
        RotationPhase::RollingBack => {
            format!("rolling {} back to v{from}: {}", shown(name), going_back(view, rotation))
        }
        _ => format!("rotating {} to v{to}: {progress}", shown(name)),
    };
    let patience = if leader_runs_it { patience(view, rotation) } else { SWARM_PATIENCE };
    let mut verdict = Verdict::waiting(facts, text, patience, || stalled_error(view, rotation));
    // A command waits for minutes then, which must not look like a hang in a log.
    if let Some(cause) = rotations::blocked_in_swarm(rotation)
        && !leader_runs_it
    {
        verdict.note(NoteLevel::Note, format!("the rotation has to wait: {cause}"));
    }
    verdict
}

/// Judges a rotation whose tasks all have the new version.
fn delivered(facts: &Facts<'_>, rotation: &v1::Rotation) -> Verdict {
    let view = facts.view;
    let v1::Rotation { secret_id, from, to, .. } = rotation;
    let version = view.secrets.get(secret_id).and_then(|secret| secret.version(*to));
    let version_name = version.map(|version| format!(" ({})", version.name)).unwrap_or_default();
    let current = format!("{}: version {to} is current{version_name}", shown(&rotation.secret_name));
    let capabilities = Capabilities::of(view);
    let erases = rotation.erases_old && *from > 0;
    let mut unfinished = None;
    if erases {
        // The value is kept for as long as it works, so that is the cause to report.
        let part =
            leftovers::withdrawal(facts, secret_id, *from, &current).or_else(|| erasure(facts, rotation, &current));
        unfinished = Verdict::of_parts(&current, Vec::from_iter(part));
    }
    if let Some(verdict) = unfinished.take_if(|verdict| verdict.is_under_way()) {
        return verdict;
    }
    let proof = Proof::of_version(view, secret_id, *to);
    let mut verdict = unfinished.unwrap_or_else(|| {
        let is_erased = erases && Erasure::after_rotation(view, rotation).is_complete();
        let ending = if is_erased { format!("; v{from} is erased") } else { String::new() };
        Verdict::done(format!("{current}, {}{ending}", proof.verified_text()))
    });
    if let Some(text) = proof.unreachable_text() {
        verdict.note(NoteLevel::Warning, text);
    }
    if !capabilities.runs_rotations && !rotation.message.is_empty() {
        verdict.note(NoteLevel::Warning, &rotation.message);
    }
    if erases && capabilities.confirms_erasures {
        leftovers::warn(&mut verdict, facts, secret_id, *from);
        note_kept_versions(&mut verdict, view, rotation);
    }
    verdict
}

/// Judges the erasure of the value that the rotation has replaced. `None` once nothing is left to wait for.
fn erasure(facts: &Facts<'_>, rotation: &v1::Rotation, current: &str) -> Option<Verdict> {
    let view = facts.view;
    let name = &rotation.secret_name;
    let left = Erasure::after_rotation(view, rotation);
    // On a Docker Swarm, the rotation itself has removed the old version.
    let confirms_erasures = Capabilities::of(view).confirms_erasures;
    if left.stored.contains(&rotation.to) && confirms_erasures {
        let text =
            format!("{current}, but this version has the same value as the old one, so that value was not erased");
        let hint = format!("rotate to a different value: wardroom secret rotate --erase-old {name}");
        return Some(Verdict::failed(Report::failure(text).hint(hint)));
    }
    let oldest = left.versions.first()?;
    let versions = format!("{} {}", left.version_names(), if left.versions.len() == 1 { "is" } else { "are" });
    let mut lost = None;
    if !left.lost.is_empty() {
        let done = format!("{current}, and {versions} replaced");
        lost = Some(leftovers::lost(&done, &format!("{name}@{oldest}"), &left.lost));
    }
    if !confirms_erasures || (left.stored.is_empty() && left.pending.is_empty()) {
        return lost.map(Verdict::failed);
    }
    let secret = view.secrets.get(&rotation.secret_id);
    let mut obstacles = BTreeSet::new();
    if let Some(secret) = secret {
        obstacles.extend(left.versions.iter().flat_map(|old| old_values::obstacles(view, secret, *old, facts.now_ms)));
    }
    let until = if !obstacles.is_empty() {
        old_values::all(&obstacles)
    } else if !left.pending.is_empty() {
        format!("its erasure is confirmed by {}", copies::list(&Vec::from_iter(left.pending)))
    } else if secret.is_some_and(|secret| secret.retire_hook.is_some()) {
        "its retire hook has run, which happens only when no program can still use the value".to_owned()
    } else {
        "nothing needs it".to_owned()
    };
    let patience = if obstacles.is_empty() { ERASURE_PATIENCE } else { HELD_UP_PATIENCE };
    Some(Verdict::waiting(facts, format!("{versions} kept until {until}"), patience, || {
        let text = format!("{current}, but {versions} not erased yet: the old value is kept until {until}");
        let hint = format!("the erasure continues; follow it with `wardroom secret holders {name}`");
        Report::joined(std::iter::once(Report::new(Exit::Timeout, text).hint(hint)).chain(lost).collect())
    }))
}

/// Names the earlier versions with other values, which stay for a rollback.
fn note_kept_versions(verdict: &mut Verdict, view: &ClusterView, rotation: &v1::Rotation) {
    let Some(secret) = view.secrets.get(&rotation.secret_id) else { return };
    let mut going = Erasure::after_rotation(view, rotation).versions;
    going.extend(credentials::unfinished(secret).iter().map(|credential| credential.version));
    let earlier = secret.versions.iter().filter(|version| version.number < rotation.to && version.has_value());
    let kept: Vec<u32> = earlier.map(|version| version.number).filter(|number| !going.contains(number)).collect();
    if !kept.is_empty() {
        let text = format!(
            "other earlier values are kept for rollback ({}); to destroy them, run `wardroom secret prune --keep 0 {}`",
            secrets::version_names(kept),
            shown(&secret.name)
        );
        verdict.note(NoteLevel::Note, text);
    }
}

/// The service with the longest step determines how long to wait for progress.
fn patience(view: &ClusterView, rotation: &v1::Rotation) -> Duration {
    match RotationMessage::parse(&rotation.message) {
        Some(RotationMessage::SwarmNotSynced { .. } | RotationMessage::SwarmBlocked { .. }) => return PATIENCE,
        Some(RotationMessage::SwarmBusy { .. }) => return SWARM_PATIENCE,
        _ => {}
    }
    let specs = rotation.services.iter().filter_map(|progress| {
        let service = view.services.get(&progress.service_id)?;
        service.spec.as_ref()
    });
    let longest_ms = specs.map(service_status::longest_step_ms).max();
    longest_ms.map_or(PATIENCE, Duration::from_millis)
}

/// `1 of 4 tasks updated, 0 stable`. Tasks that have the new file but may still be replaced are counted separately.
fn progress(view: &ClusterView, rotation: &v1::Rotation) -> String {
    let rotations::Progress { done, monitored, tasks } = rotations::progress(view, rotation);
    let updated = format!("{} of {} updated", format::number(done), format::count(tasks, "task"));
    if monitored > 0 {
        return format!("{updated}, {} monitored with the new file", format::number(monitored));
    }
    format!("{updated}, {} stable", format::number(rotations::count(rotation).settled.min(done)))
}

/// The cause of a rollback, and how many tasks still have the new version.
fn going_back(view: &ClusterView, rotation: &v1::Rotation) -> String {
    let cause = format::with_hostnames(view, rotations::cause(rotation));
    format!("{cause}; {} left", format::count(rotations::count(rotation).verified, "task"))
}

pub fn phase(rotation: &v1::Rotation) -> String {
    let phase = rotation.phase().word();
    if rotations::is_paused(rotation) { format!("{phase}, paused") } else { phase.to_owned() }
}

fn reason_suffix(rotation: &v1::Rotation) -> String {
    if rotation.message.is_empty() { String::new() } else { format!(" ({})", rotation.message) }
}

fn stalled_error(view: &ClusterView, rotation: &v1::Rotation) -> Report {
    if let Some(node) = rotations::blocking_node(view, rotation) {
        let text = format!("the rollback is waiting for {}, which is down, to erase its files", node.hostname);
        return Report::new(Exit::Timeout, text)
            .hint("the rollback finishes when that node is back online or is removed");
    }
    let name = &rotation.secret_name;
    // The one task of a sync says nothing about the tasks of its Docker Swarm.
    if let Some(RotationMessage::SwarmNotSynced { .. } | RotationMessage::SwarmBlocked { .. }) =
        RotationMessage::parse(&rotation.message)
    {
        let text = format!("version {} of {name} was created, but its rotation {}", rotation.to, rotation.message);
        return Report::new(Exit::Timeout, text).hint(format!(
            "the rotation then continues by itself; until then, version {} stays in use",
            rotation.from
        ));
    }
    let capabilities = Capabilities::of(view);
    let progress = progress(view, rotation);
    let proof = Proof::of_version(view, &rotation.secret_id, rotation.to);
    let waiting = format!("{}{}", proof.waiting_text(), reason_suffix(rotation));
    let verb = if capabilities.verifies_deliveries { "have confirmed it" } else { "have received it" };
    let hint = if capabilities.runs_rotations {
        format!("the rotation continues; follow it with `wardroom rotation inspect {}`", rotation.id)
    } else {
        format!(
            "`wardroom rotation ls` shows whether the rotation is paused, and `wardroom rotation resume {name}` \
             resumes it"
        )
    };
    Report::new(
        Exit::Timeout,
        format!("version {} of {name} was created, but not all tasks {verb} yet: {progress}, {waiting}", rotation.to),
    )
    .hint(hint)
}
