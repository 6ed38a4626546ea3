//! Works out the progress and result of a secret's rotation.
//!
//! A rotation is done once every task has confirmed the new version. If the user asked to erase the old value, that
//! value must also be gone, and its credential must no longer work.

use std::collections::BTreeSet;
use std::time::Duration;

use wardroom_api::v1::{self, RotationPhase};
use wardroom_api::{ClusterView, Labeled, RotationMessage, VersionScope};
use wardroom_report::{Exit, Report};
use wardroom_spec::config_name::display_name;
use wardroom_view::copies::{self, ErasureStatus, old_values, swarm};
use wardroom_view::{Capabilities, credentials, format, members, rotations, secrets, service_status};

use super::delivery::DeliveryStatus;
use super::{DEFAULT_STALL_TIMEOUT, NO_STALL_TIMEOUT, Verdict, VerdictInputs, leftovers};
use crate::output::NoteLevel;

/// Longer than a worker keeps a replaced file that no program has open.
const READERS_TIMEOUT: Duration = Duration::from_secs(10);

/// How long we wait for the replaced tasks to stop, and for their workers to confirm that the old value is erased.
const ERASURE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for an old value to be erased if we already know that something prevents that.
const BLOCKED_ERASURE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the verdict on the rotation with this id. If the user has cancelled the rotation, a rollback counts as
/// success.
pub(super) fn judge(inputs: &VerdictInputs<'_>, id: &str, is_cancelled: bool) -> Verdict {
    let Some(rotation) = inputs.view.rotations.get(id) else {
        return Verdict::waiting(inputs, "the rotation is starting", DEFAULT_STALL_TIMEOUT, || {
            Report::new(Exit::Timeout, "the managers have not reported the rotation yet")
                .hint("`wardroom rotation ls` shows its progress")
        });
    };
    if rotations::is_running(rotation) {
        return judge_running(inputs, rotation);
    }
    let v1::Rotation { secret_name: name, from, to, .. } = rotation;
    match (rotation.phase(), is_cancelled) {
        (RotationPhase::Done, false) => judge_delivered(inputs, rotation),
        (RotationPhase::RolledBack, true) => {
            Verdict::done(format!("{}: version {from} is current again", display_name(name)))
        }
        (RotationPhase::Done, true) => {
            let text = format!("the rotation of {name} to version {to} finished before it could be cancelled");
            Verdict::failed(
                Report::new(Exit::Conflict, text)
                    .hint(format!("to return to the old value, run `wardroom secret rollback {name}`")),
            )
        }
        _ => judge_failed(inputs, rotation),
    }
}

/// Returns the verdict on a rotation that has failed, or that was rolled back although nobody cancelled it.
fn judge_failed(inputs: &VerdictInputs<'_>, rotation: &v1::Rotation) -> Verdict {
    let v1::Rotation { id, secret_name: name, from, to, message, .. } = rotation;
    let phase = rotation.phase().label();
    let text = format!("the rotation of {name} to version {to} did not complete ({phase}): {message}");
    let mut verdict = Verdict::failed(Report::failure(text).hint(format!(
        "find the cause with `wardroom rotation inspect {id}` and `wardroom secret holders {name}`, then \
         rotate again"
    )));
    if let Some(rollback_note) = rotations::describe_rollback(rotation) {
        verdict.note(NoteLevel::Note, rollback_note);
    }
    if rotation.erases_old && secrets::is_value_stored(inputs.view, &rotation.secret_id, *from) {
        verdict.note(NoteLevel::Warning, format!("v{from} was not erased"));
    }
    verdict
}

/// Returns the verdict on a rotation that hasn't ended. If the rotation is paused or blocked, waiting won't help, so it
/// counts as stalled at once.
fn judge_running(inputs: &VerdictInputs<'_>, rotation: &v1::Rotation) -> Verdict {
    let view = inputs.view;
    let v1::Rotation { secret_name: name, from, to, message, .. } = rotation;
    if rotation.paused {
        let progress = rotations::describe_progress(view, rotation);
        let text = format!("the rotation of {name} to version {to} is paused{}: {progress}", reason_suffix(rotation));
        return Verdict::waiting(inputs, &text, Duration::ZERO, || {
            Report::failure(&text).hint(format!(
                "continue with `wardroom rotation resume {name}`, or run `wardroom rotation cancel {name}` to \
                 return to version {from}"
            ))
        });
    }
    if let Some(service) = rotations::blocking_service(rotation) {
        let text = format!("version {to} of {name} was created, but its rotation is blocked: {message}");
        return Verdict::waiting(inputs, &text, Duration::ZERO, || {
            Report::new(Exit::Timeout, &text).hint(format!(
                "if this version fixes the service, resume its update with `wardroom service update {service}`; \
                 otherwise fix it there, or undo the update with `wardroom service rollback {service}`"
            ))
        });
    }

    // A Docker Swarm doesn't run rotations. There, the client runs them, and reports when a step takes too long.
    let runs_rotations = Capabilities::of(view).runs_rotations;
    let timeout = if runs_rotations { stall_timeout(view, rotation) } else { NO_STALL_TIMEOUT };
    let mut verdict = Verdict::waiting(inputs, running_text(view, rotation), timeout, || stalled_error(view, rotation));
    // The command may now wait for minutes without any output. Say why, so that it doesn't look like a hang to someone
    // reading a script's log.
    if let Some(cause) = rotations::swarm_block_reason(rotation)
        && !runs_rotations
    {
        verdict.note(NoteLevel::Note, format!("the rotation has to wait: {cause}"));
    }
    verdict
}

/// Formats the progress line of a running rotation or of its rollback.
fn running_text(view: &ClusterView, rotation: &v1::Rotation) -> String {
    let v1::Rotation { secret_name: name, from, to, message, .. } = rotation;
    if rotation.phase() == RotationPhase::RollingBack {
        return format!("rolling {} back to v{from}: {}", display_name(name), rollback_text(view, rotation));
    }
    // If a Docker Swarm is involved, show the rotation's status message instead of a count of tasks. The count would
    // only include the one task that copies the secret into the Swarm, which is updated at once and says nothing about
    // the Swarm's own services.
    let mut services = rotation.services.iter().filter_map(|progress| view.services.get(&progress.service_id));
    let involves_swarm = !Capabilities::of(view).runs_rotations || services.any(swarm::is_sync_service);
    let progress = if involves_swarm && !message.is_empty() {
        message.clone()
    } else {
        rotations::describe_progress(view, rotation)
    };
    format!("rotating {} to v{to}: {progress}", display_name(name))
}

/// Returns the verdict on a rotation that has delivered the new version to all tasks. The old value may still have to
/// be erased.
fn judge_delivered(inputs: &VerdictInputs<'_>, rotation: &v1::Rotation) -> Verdict {
    let view = inputs.view;
    let v1::Rotation { secret_id, from, to, .. } = rotation;
    let achieved = current_version_text(view, rotation);
    let had_old_version = *from > 0;
    let erases_old = rotation.erases_old && had_old_version;
    let cleanup = if erases_old { unfinished_cleanup(inputs, rotation, &achieved) } else { None };
    let cleanup_failure = match cleanup {
        Some(verdict) if verdict.is_under_way() => return verdict,
        failure_if_any => failure_if_any,
    };

    if !inputs.has_stalled && super::delivery::awaits_readers_of(view, secret_id, *from) {
        return Verdict::under_way(format!("{achieved}; checking who still has the old value"), READERS_TIMEOUT);
    }

    if erases_old && let Some(verdict) = leftovers::awaited_manager(inputs, secret_id, &achieved) {
        return verdict;
    }

    let delivery = DeliveryStatus::of_version(view, secret_id, *to);
    let mut verdict = cleanup_failure.unwrap_or_else(|| {
        let erased = match erases_old.then(|| ErasureStatus::after_rotation(view, rotation)) {
            Some(remains) if remains.is_complete() => {
                match wardroom_view::managers::may_remain_on(view, secret_id, *from) {
                    Some(text) => format!("; v{from} {text}"),
                    None => format!("; v{from} is erased"),
                }
            }
            Some(ErasureStatus { pending_locations, .. }) if !pending_locations.is_empty() => {
                format!("; v{from} may still be in {}", copies::abbreviated_list(&Vec::from_iter(pending_locations)))
            }
            _ => String::new(),
        };
        Verdict::done(format!("{achieved}, {}{erased}", delivery.verified_text()))
    });

    let capabilities = Capabilities::of(view);
    let unreached = rotations::unreached_tasks(view, rotation, None);
    if let Some(text) = delivery.unreachable_text() {
        verdict.note(NoteLevel::Warning, text);
    } else if unreached > 0 && !erases_old && capabilities.confirms_erasures {
        let tasks = wardroom_view::format::count(unreached, "unreachable task");
        verdict.note(NoteLevel::Warning, format!("{tasks} may still run with an earlier version"));
    }
    let mut files = view.file_records_of_secret(secret_id).chain(view.insertions.owned_by(secret_id));
    if let Some(file) = files.find(|file| copies::reads::has_ignored_signal(view, file)) {
        let (service, version) = (wardroom_api::service_of(&file.task_name), file.version);
        let text = format!(
            "a program of {service} still uses v{version}; if its logs show that it rejects the new value, \
             run `wardroom secret rollback {} --to {version}` before it restarts",
            display_name(&rotation.secret_name)
        );
        verdict.note(NoteLevel::Warning, text);
    }
    let kept = copies::files_without_grant(view, secret_id).filter(|file| file.version != *to);
    if let Some(used) = copies::describe_files_without_grant(view, kept) {
        verdict.note(NoteLevel::Warning, format!("an earlier version is no longer granted, but {used}"));
    }
    // On a Docker Swarm, a finished rotation has a message only if the old version could not be removed.
    if !capabilities.runs_rotations && !rotation.message.is_empty() {
        verdict.note(NoteLevel::Warning, &rotation.message);
    }
    if erases_old && capabilities.confirms_erasures {
        leftovers::add_warnings(&mut verdict, inputs, secret_id, VersionScope::One(*from));
        note_kept_versions(&mut verdict, view, rotation);
    }
    if !erases_old {
        note_working_credential(&mut verdict, view, rotation);
    }
    verdict
}

/// Adds a note if the database account or key that the rotation replaced still works. Otherwise a user who tries it
/// right away would think that the rotation has failed.
fn note_working_credential(verdict: &mut Verdict, view: &ClusterView, rotation: &v1::Rotation) {
    let Some(secret) = view.secrets.get(&rotation.secret_id) else { return };
    for credential in credentials::pending_withdrawals(secret) {
        // Nothing retires a key whose hook was removed.
        let lacks_hook = credentials::is_key(&credential) && credential.hook.is_empty();
        if credential.version == rotation.from && credentials::still_works(&credential) && !lacks_hook {
            let summary = credentials::summary(&credential);
            let mut end_ms = rotation.finished_at_ms.saturating_add_unsigned(credentials::retire_after_ms(secret));
            if !credentials::is_key(&credential) && secret.due_at_ms > 0 {
                end_ms = end_ms.min(secret.due_at_ms);
            }
            let wait = if end_ms > rotation.finished_at_ms {
                format!("{} UTC, and then until ", wardroom_view::time::day_and_minute(end_ms))
            } else {
                String::new()
            };
            verdict.note(NoteLevel::Note, format!("{summary}; the old credential works until {wait}nothing uses it"));
        }
    }
}

/// Says that the new version is current, and gives the name of the version if the view has it.
fn current_version_text(view: &ClusterView, rotation: &v1::Rotation) -> String {
    let text = format!("{}: version {} is current", display_name(&rotation.secret_name), rotation.to);
    if let Some(secret) = view.secrets.get(&rotation.secret_id)
        && let Some(version) = secret.version(rotation.to)
    {
        return format!("{text} ({})", version.name);
    }
    text
}

/// Returns a verdict while the value that the rotation replaced still works, for example as a database password, or
/// isn't erased yet. Otherwise returns `None`. `achieved` says what has succeeded, and starts the verdict's text.
fn unfinished_cleanup(inputs: &VerdictInputs<'_>, rotation: &v1::Rotation, achieved: &str) -> Option<Verdict> {
    // The old value isn't erased while its credential still works. So if the credential hasn't been withdrawn yet, we
    // report that, since it is the real cause of the delay.
    let part =
        match leftovers::unfinished_withdrawal(inputs, &rotation.secret_id, VersionScope::One(rotation.from), achieved)
        {
            Some(withdrawal) => withdrawal,
            None => unfinished_erasure(inputs, rotation, achieved)?,
        };
    // With a single part, `combine` just puts `achieved` in front of its progress text.
    Verdict::combine(achieved, vec![part])
}

/// Returns a verdict while the value that the rotation replaced isn't erased everywhere. Returns `None` once there is
/// nothing left to wait for or to report. `achieved` says what has succeeded so far, and starts the verdict's text.
fn unfinished_erasure(inputs: &VerdictInputs<'_>, rotation: &v1::Rotation, achieved: &str) -> Option<Verdict> {
    let view = inputs.view;
    let name = &rotation.secret_name;
    let remaining = ErasureStatus::after_rotation(view, rotation);
    // A Docker Swarm confirms no erasures. There, the rotation itself has removed the old version.
    let confirms_erasures = Capabilities::of(view).confirms_erasures;
    let new_version_has_old_value = remaining.stored_versions.contains(&rotation.to);
    if new_version_has_old_value && confirms_erasures {
        let text =
            format!("{achieved}, but this version has the same value as the old one, so that value was not erased");
        let hint = format!("rotate to a different value: wardroom secret rotate --erase-old {name}");
        return Some(Verdict::failed(Report::failure(text).hint(hint)));
    }

    // A version remains while the managers store it or a copy of it exists. If none does, the erasure is complete.
    let oldest = remaining.remaining_versions.first()?;
    let verb = if remaining.remaining_versions.len() == 1 { "is" } else { "are" };
    let versions_are = format!("{} {verb}", remaining.version_names());
    // Lost copies are those whose erasure no worker will ever confirm, so waiting doesn't help with them.
    let lost_copies_error = if remaining.lost_locations.is_empty() {
        None
    } else {
        let replaced = format!("{achieved}, and {versions_are} replaced");
        Some(leftovers::lost_copies_error(&replaced, &format!("{name}@{oldest}"), &remaining.lost_locations))
    };
    let is_in_progress =
        confirms_erasures && (!remaining.stored_versions.is_empty() || !remaining.pending_locations.is_empty());
    if !confirms_erasures && let Some(machine) = copies::suspect_machines(view).next() {
        let text = format!("{achieved}, but v{oldest} may still be in {}", machine.location);
        let hint = format!("bring {} back, or shut it down and remove it", machine.hostname);
        return Some(Verdict::failed(Report::new(Exit::Timeout, text).hint(hint)));
    }
    if !is_in_progress {
        return lost_copies_error.map(Verdict::failed);
    }

    let (condition, timeout) = erasure_condition(inputs, &rotation.secret_id, &remaining);
    Some(Verdict::waiting(inputs, format!("{versions_are} kept until {condition}"), timeout, || {
        let text = format!("{achieved}, but {versions_are} not erased yet: the old value is kept until {condition}");
        let hint = format!("the erasure continues; follow it with `wardroom secret holders {name}`");
        let mut errors = vec![Report::new(Exit::Timeout, text).hint(hint)];
        if let Some(error) = lost_copies_error {
            errors.push(error);
        }
        Report::combine(errors)
    }))
}

/// Returns what still has to happen before an old value is erased, and how long to wait for that. The text completes
/// the sentence "v1 is kept until ...".
fn erasure_condition(inputs: &VerdictInputs<'_>, secret_id: &str, remaining: &ErasureStatus) -> (String, Duration) {
    let secret = inputs.view.secrets.get(secret_id);
    // The services, nodes and credentials that prevent the erasure, such as a service that pins the version.
    let mut obstacles = BTreeSet::new();
    if let Some(secret) = secret {
        for &version in &remaining.remaining_versions {
            obstacles.extend(old_values::obstacles(inputs.view, secret, version, inputs.now_ms));
        }
    }
    if !obstacles.is_empty() {
        return (old_values::describe_obstacles(&obstacles), BLOCKED_ERASURE_TIMEOUT);
    }

    let condition = if !remaining.pending_locations.is_empty() {
        format!(
            "its erasure is confirmed by {}",
            copies::abbreviated_list(&Vec::from_iter(remaining.pending_locations.clone()))
        )
    } else if secret.is_some_and(|secret| secret.retire_hook.is_some()) {
        "its retire hook has run, which happens only when no program can still use the value".to_owned()
    } else {
        "nothing needs it".to_owned()
    };
    (condition, ERASURE_TIMEOUT)
}

/// Adds a note if the secret still has even older versions with other values. The rotation only erases the value that
/// it replaced, so the user should know that these remain available for a rollback.
fn note_kept_versions(verdict: &mut Verdict, view: &ClusterView, rotation: &v1::Rotation) {
    let Some(secret) = view.secrets.get(&rotation.secret_id) else { return };
    // Skip the versions that have the replaced value, or whose credential is being withdrawn.
    let mut being_erased = ErasureStatus::after_rotation(view, rotation).remaining_versions;
    being_erased.extend(credentials::pending_withdrawals(secret).iter().map(|credential| credential.version));
    let kept_versions: Vec<u32> = secret
        .versions
        .iter()
        .filter(|version| version.number < rotation.to && version.has_value())
        .map(|version| version.number)
        .filter(|number| !being_erased.contains(number))
        .collect();
    if !kept_versions.is_empty() {
        let text = format!(
            "other earlier values are kept for rollback ({}); to destroy them, run `wardroom secret prune --keep 0 {}`",
            secrets::version_names(kept_versions),
            display_name(&secret.name)
        );
        verdict.note(NoteLevel::Note, text);
    }
}

/// Returns how long the rotation may go without progress before it counts as stalled. Normally, that is the longest
/// time that one update step may take in any of the affected services.
fn stall_timeout(view: &ClusterView, rotation: &v1::Rotation) -> Duration {
    if let Some(timeout) = swarm_timeout(view, rotation) {
        return timeout;
    }
    let specs = rotation.services.iter().filter_map(|progress| {
        let service = view.services.get(&progress.service_id)?;
        service.spec.as_ref()
    });
    // A task that ignores the new file is first watched, and only then replaced.
    let step_ms = |spec: &v1::ServiceSpec| {
        service_status::longest_step_ms(spec).saturating_add(spec.update_or_default().monitor_ms)
    };
    match specs.map(step_ms).max() {
        Some(longest_ms) => Duration::from_millis(longest_ms),
        None => DEFAULT_STALL_TIMEOUT,
    }
}

/// Returns the timeout while a Docker Swarm that the secret is synced to lacks the new version. We wait only briefly if
/// that Swarm is stuck, but as long as it takes while it is updating its services.
fn swarm_timeout(view: &ClusterView, rotation: &v1::Rotation) -> Option<Duration> {
    if rotation.phase() != RotationPhase::Rolling {
        return None;
    }
    let mut timeout = None;
    for progress in &rotation.services {
        if !view.services.get(&progress.service_id).is_some_and(swarm::is_sync_service) {
            continue;
        }
        let is_syncing = view.tasks_of_service(&progress.service_id).any(|task| members::is_task_running(view, task));
        if !is_syncing || rotations::swarm_block_reason(rotation).is_some() {
            return Some(DEFAULT_STALL_TIMEOUT);
        }
        // The leader counts the task that syncs as settled only once the Swarm has the version.
        if progress.settled < progress.tasks {
            timeout = Some(NO_STALL_TIMEOUT);
        }
    }
    timeout
}

/// Describes the cause of a rollback, and how many tasks still have the new version.
fn rollback_text(view: &ClusterView, rotation: &v1::Rotation) -> String {
    let cause = format::with_hostnames(view, rotations::failure_cause(rotation));
    // `verified` counts the tasks whose worker has confirmed the new version's file.
    let tasks_with_new_version = rotations::task_counts(rotation).verified;
    format!("{cause}; {} left", format::count(tasks_with_new_version, "task"))
}

/// Returns the name of the rotation's phase, followed by `, paused` if it is paused.
pub fn phase_text(rotation: &v1::Rotation) -> String {
    let phase = rotation.phase().label();
    if rotations::is_paused(rotation) { format!("{phase}, paused") } else { phase.to_owned() }
}

/// Returns the rotation's message as ` (MESSAGE)`, or an empty text if it has none.
fn reason_suffix(rotation: &v1::Rotation) -> String {
    if rotation.message.is_empty() { String::new() } else { format!(" ({})", rotation.message) }
}

/// Returns the error for a rotation that has stopped making progress, which says what it is waiting for.
fn stalled_error(view: &ClusterView, rotation: &v1::Rotation) -> Report {
    if let Some(node) = rotations::blocking_node(view, rotation) {
        let text = format!("the rollback is waiting for {}, which is down, to erase its files", node.hostname);
        return Report::new(Exit::Timeout, text)
            .hint("the rollback finishes when that node is back online or is removed");
    }

    let name = &rotation.secret_name;
    // If the rotation is held up by a Docker Swarm that the secret is synced to, only the rotation's message gives the
    // reason. The state of the task that does the syncing doesn't show it.
    if let Some(RotationMessage::SwarmNotSynced { .. } | RotationMessage::SwarmBlocked { .. }) =
        RotationMessage::parse(&rotation.message)
    {
        let text = format!("version {} of {name} was created, but its rotation {}", rotation.to, rotation.message);
        return Report::new(Exit::Timeout, text)
            .hint(format!("the rotation then continues by itself; until then, version {} stays valid", rotation.from));
    }

    let capabilities = Capabilities::of(view);
    let progress = rotations::describe_progress(view, rotation);
    let delivery = DeliveryStatus::of_version(view, &rotation.secret_id, rotation.to);
    let awaited = delivery.waiting_text().map_or_default(|text| format!(", {text}"));
    let waiting = awaited + &reason_suffix(rotation);
    let verb = if capabilities.verifies_deliveries { "have confirmed it" } else { "have received it" };
    let hint = if capabilities.runs_rotations {
        format!("the rotation continues; follow it with `wardroom rotation inspect {}`", rotation.id)
    } else {
        // On a Docker Swarm, the client runs the rotation, so it does not continue after this command has ended.
        format!(
            "`wardroom rotation ls` shows whether the rotation is paused, and `wardroom rotation resume {name}` \
             resumes it"
        )
    };
    Report::new(
        Exit::Timeout,
        format!("version {} of {name} was created, but not all tasks {verb} yet: {progress}{waiting}", rotation.to),
    )
    .hint(hint)
}
