//! Starts rotations, and moves them through the phases that the leader proposes.
//!
//! # Guarantees
//!
//! - A secret has at most one running rotation. A new one aborts it, so that a stuck rollout cannot keep a leaked value
//!   in use.
//! - A value that has been withdrawn at another system, or is being withdrawn, cannot be added as a new version.
//! - A rotation is done only if every task that it waits for has verified the new version. This is counted here again,
//!   whatever progress the leader reports, because old versions may be destroyed once the rotation is done.
//! - A rotation is rolled back only if the previous version still has its value.
//!
//! # Assumptions
//!
//! - The leader replaces the tasks' files, and decides when a rotation has settled or failed.

use wardroom_records::audit::Event;

use super::audit::{Outcome, shorten};
use super::check_unchanged;
use super::secret::{build_version, check_size};
use super::transaction::Transaction;
use super::version::{destroy_surplus_versions, forget_oldest_destroyed};
use crate::command::RotateSecret;
use crate::encoding::Feature;
use crate::event::ObjectKey;
use crate::model::ids::{RotationId, SecretId};
use crate::model::rotation::{Rotation, RotationPhase, RotationProgress, RotationSteer};
use crate::model::secret::{Secret, VersionState};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

/// The number of finished rotations to keep for each secret.
pub(super) const ROTATIONS_KEPT: usize = 10;

/// Makes a new version current, and starts its rotation. Aborts the secret's running rotation, and destroys the unused
/// old versions beyond the number to keep.
pub(super) fn rotate(transaction: &mut Transaction<'_>, command: &RotateSecret) -> Result<(), Refusal> {
    let RotateSecret { secret: id, version: new, rotation, .. } = command;
    let secret = transaction.state.require(id)?;
    check_unchanged(secret.version_index, command.expected)?;
    check_size(&secret.name, new)?;
    transaction.state.check_value_not_withdrawn(secret, new.fingerprint)?;
    let (number, name) = transaction.state.next_version(secret)?;
    if secret.versions.values().any(|version| version.id == new.id) {
        return Err(Refusal::IdTaken { noun: Noun::Secret, id: new.id.to_string() });
    }
    if transaction.state.rotations().contains_key(rotation) {
        return Err(Refusal::IdTaken { noun: Noun::Rotation, id: rotation.to_string() });
    }

    let from = secret.current;
    let secret_name = secret.name.to_string();
    let newest_with_same_value = secret.versions.values().rfind(|version| version.fingerprint == new.fingerprint);
    // The audit record names the earlier version that had the same value, if there is one.
    let same_as = if transaction.state.supports(Feature::AUDIT_OF_REUSED_VALUES) {
        newest_with_same_value.map(|version| version.number)
    } else {
        None
    };

    abort_running(transaction, id, &format!("overtaken by the rotation to v{number}"));
    let version = build_version(transaction, new, number, &name);
    let now_ms = transaction.now_ms;
    transaction.edit(id, |secret| {
        if let Some(previous) = secret.current {
            secret.set_version_state(previous, VersionState::Superseded, now_ms);
        }
        secret.versions.insert(version);
        secret.current = Some(number);
        secret.schedule_failure = None;
    });
    insert_rotation(transaction, command, from, number);

    destroy_surplus_versions(transaction, id);
    forget_oldest_destroyed(transaction, id);
    transaction.audit_event(&Event::Rotated {
        secret: &secret_name,
        from,
        to: number,
        name: &name,
        size: new.size,
        same_as,
    });
    Ok(())
}

impl State {
    /// Returns the number and the name that the secret's next version gets, such as 2 and `db_v2`.
    ///
    /// Another secret may already have that name, because Docker's guides tell users to create secrets such as `db_v2`.
    /// Such a number is skipped.
    pub fn next_version(&self, secret: &Secret) -> Result<(u32, String), Refusal> {
        let mut number = secret.versions.keys().next_back().copied().unwrap_or(0);
        loop {
            number = number.saturating_add(1);
            let name = validate::version_name(&secret.name, number)?;
            if self.secret_named(&name.to_lowercase()).is_none() {
                return Ok((number, name));
            }
            if !self.supports(Feature::SKIPPING_TAKEN_VERSION_NAMES) || number == u32::MAX {
                return Err(Refusal::VersionNameTaken { secret: secret.name.to_string(), version: number, name });
            }
        }
    }
}

/// Creates the record of a rotation between two versions, in its first phase. `from` is `None` if the secret had no
/// current version. Also removes the secret's oldest finished rotations if it has too many.
fn insert_rotation(transaction: &mut Transaction<'_>, command: &RotateSecret, from: Option<u32>, to: u32) {
    let mut rotation = Rotation {
        id: command.rotation.clone(),
        secret: command.secret.clone(),
        from,
        to,
        phase: RotationPhase::Rolling,
        paused: false,
        cause: command.cause,
        progress: Vec::new(),
        actor: transaction.actor.name.clone(),
        message: String::new(),
        started_at_ms: transaction.now_ms,
        finished_at_ms: 0,
        version_index: transaction.index,
    };
    rotation.progress = transaction.state.rotation_progress(&rotation);
    transaction.insert(command.rotation.clone(), rotation);
    remove_oldest_rotations(transaction, &command.secret);
}

/// Removes the secret's finished rotations beyond the newest [`ROTATIONS_KEPT`].
fn remove_oldest_rotations(transaction: &mut Transaction<'_>, secret: &SecretId) {
    let finished_rotations = transaction.state.rotations_of(secret).filter(|rotation| rotation.phase.is_final());
    // Each rotation creates a version, so the version numbers give the order of the rotations.
    let mut oldest_first: Vec<(u32, RotationId)> =
        finished_rotations.map(|rotation| (rotation.to, rotation.id.clone())).collect();
    oldest_first.sort();
    let surplus_count = oldest_first.len().saturating_sub(ROTATIONS_KEPT);
    for (_, id) in &oldest_first[..surplus_count] {
        transaction.remove_rotation(id);
    }
}

fn version_or_none(number: Option<u32>) -> String {
    match number {
        Some(number) => format!("v{number}"),
        None => "none".to_owned(),
    }
}

/// Records the phase and the progress of a rotation, as the leader has proposed them.
///
/// When a rollback starts, the previous version becomes current again. When the rotation ends, the unused old versions
/// beyond the number to keep are destroyed.
pub(super) fn advance(
    transaction: &mut Transaction<'_>,
    id: &RotationId,
    phase: RotationPhase,
    progress: &[RotationProgress],
    message: &str,
) -> Result<(), Refusal> {
    let old = transaction.state.require(id)?.clone();
    check_transition(transaction.state, &old, phase)?;
    let message = shorten(message, 500);
    if old.phase == phase && old.progress == progress && old.message == message {
        return Ok(());
    }

    let now_ms = transaction.now_ms;
    transaction.edit(id, |rotation| {
        rotation.phase = phase;
        rotation.progress = progress.to_vec();
        rotation.message.clone_from(&message);
        if phase.is_final() || phase == RotationPhase::RollingBack {
            rotation.paused = false;
        }
        if phase.is_final() {
            rotation.finished_at_ms = now_ms;
        }
    });
    if old.phase == phase {
        return Ok(());
    }

    if phase == RotationPhase::RollingBack {
        return_to_previous_version(transaction, &old);
    }
    audit_phase(transaction, &old, phase, &message);
    if phase.is_final() {
        destroy_surplus_versions(transaction, &old.secret);
        // The outcome of this rotation changes when the next scheduled one is due.
        emit_secret_if_scheduled(transaction, &old.secret);
    }
    Ok(())
}

/// Tells clients to read the secret again if it is rotated on a schedule. Clients show when the next rotation is due,
/// and that date depends on whether the last rotation succeeded.
fn emit_secret_if_scheduled(transaction: &mut Transaction<'_>, id: &SecretId) {
    if transaction.state.secrets().get(id).is_some_and(|secret| secret.schedule.is_some()) {
        transaction.emit_change(ObjectKey::Secret(id.clone()));
    }
}

/// Checks that the rotation may change from its current phase to `to`.
fn check_transition(state: &State, rotation: &Rotation, to: RotationPhase) -> Result<(), Refusal> {
    use RotationPhase::{Done, Failed, RolledBack, Rolling, RollingBack, Verifying};
    if rotation.phase.is_final() {
        return Err(Refusal::RotationOver { rotation: rotation.id.to_string() });
    }
    match (rotation.phase, to) {
        (Rolling | Verifying, Rolling | Verifying) | (RollingBack, RollingBack | RolledBack) | (_, Failed) => Ok(()),
        (Rolling | Verifying, Done) => check_all_tasks_verified(state, rotation),
        (Rolling | Verifying, RollingBack) => check_can_roll_back(state, rotation),
        _ => Err(Refusal::RotationStep { rotation: rotation.id.to_string() }),
    }
}

/// Checks that every task in the rotation has proved that it has the new version. The tasks are counted again here,
/// because the counts in the leader's command may be out of date.
fn check_all_tasks_verified(state: &State, rotation: &Rotation) -> Result<(), Refusal> {
    let progress = state.rotation_progress(rotation);
    let tasks = progress.iter().map(|service| service.tasks).sum();
    let verified = progress.iter().map(|service| service.verified).sum();
    if verified < tasks {
        let secret = state.secret_name(&rotation.secret).to_owned();
        return Err(Refusal::RotationUnproven { secret, verified, tasks });
    }
    Ok(())
}

fn check_can_roll_back(state: &State, rotation: &Rotation) -> Result<(), Refusal> {
    if state.can_roll_back(rotation) {
        return Ok(());
    }
    Err(Refusal::NothingToReturnTo { secret: state.secret_name(&rotation.secret).to_owned() })
}

/// Marks the rotation's new version as failed, and makes the previous version current again.
fn return_to_previous_version(transaction: &mut Transaction<'_>, rotation: &Rotation) {
    let now_ms = transaction.now_ms;
    transaction.edit(&rotation.secret, |secret| {
        secret.set_version_state(rotation.to, VersionState::Failed, now_ms);
        if let Some(previous) = rotation.from {
            secret.set_version_state(previous, VersionState::Current, now_ms);
        }
        secret.current = rotation.from;
    });
}

/// Writes the audit record for a rotation that has entered `phase`. The phases `Rolling` and `Verifying` are not
/// audited.
fn audit_phase(transaction: &mut Transaction<'_>, rotation: &Rotation, phase: RotationPhase, message: &str) {
    let name = transaction.state.secret_name(&rotation.secret).to_owned();
    let from = version_or_none(rotation.from);
    let to = rotation.to;
    let reason = if message.is_empty() { String::new() } else { format!(": {message}") };
    let (action, outcome, detail) = match phase {
        RotationPhase::Rolling | RotationPhase::Verifying => return,
        RotationPhase::Done => ("rotation.done", Outcome::Ok, format!("{from} -> v{to}{reason}")),
        RotationPhase::RollingBack => ("rotation.rollback", Outcome::Failed, format!("v{to} -> {from}{reason}")),
        RotationPhase::RolledBack => ("rotation.rollback", Outcome::Ok, format!("everything is back at {from}")),
        RotationPhase::Failed => ("rotation.failed", Outcome::Failed, format!("{from} -> v{to}{reason}")),
    };
    transaction.audit_outcome(action, name, outcome, detail);
}

/// Pauses, resumes or cancels a rotation. Pausing a paused rotation or resuming a running one does nothing.
pub(super) fn steer(transaction: &mut Transaction<'_>, id: &RotationId, steer: RotationSteer) -> Result<(), Refusal> {
    let old = transaction.state.require(id)?.clone();
    let secret = transaction.state.secret_name(&old.secret).to_owned();
    if old.phase.is_final() {
        return Err(Refusal::RotationOver { rotation: id.to_string() });
    }
    if old.phase == RotationPhase::RollingBack {
        return Err(Refusal::RotationReturning { secret });
    }

    let action = match steer {
        RotationSteer::Pause if old.paused => return Ok(()),
        RotationSteer::Resume if !old.paused => return Ok(()),
        RotationSteer::Pause => {
            transaction.edit(id, |rotation| rotation.paused = true);
            "rotation.pause"
        }
        RotationSteer::Resume => {
            transaction.edit(id, |rotation| rotation.paused = false);
            "rotation.resume"
        }
        RotationSteer::Cancel => {
            cancel(transaction, &old)?;
            "rotation.cancel"
        }
    };
    transaction.audit(action, secret, format!("{} -> v{}", version_or_none(old.from), old.to));
    Ok(())
}

/// Starts to roll a rotation back at an operator's request.
fn cancel(transaction: &mut Transaction<'_>, rotation: &Rotation) -> Result<(), Refusal> {
    check_can_roll_back(transaction.state, rotation)?;
    let message = format!("cancelled by {}", transaction.actor.name);
    transaction.edit(&rotation.id, |rotation| {
        rotation.paused = false;
        rotation.phase = RotationPhase::RollingBack;
        rotation.message = message;
    });
    return_to_previous_version(transaction, rotation);
    Ok(())
}

/// Marks the secret's running rotation as failed, if there is one, because a revoke or a newer rotation overrides it.
pub(super) fn abort_running(transaction: &mut Transaction<'_>, secret: &SecretId, message: &str) {
    let Some(running_rotation) = transaction.state.running_rotation(secret).cloned() else {
        return;
    };
    let now_ms = transaction.now_ms;
    transaction.edit(&running_rotation.id, |rotation| {
        rotation.phase = RotationPhase::Failed;
        rotation.paused = false;
        message.clone_into(&mut rotation.message);
        rotation.finished_at_ms = now_ms;
    });
    audit_phase(transaction, &running_rotation, RotationPhase::Failed, message);
}
