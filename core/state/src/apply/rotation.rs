//! Makes a new version of a secret current, and moves its rotation from phase to phase, if the state allows it. The
//! leader proposes each phase. A rotation is done only with proof from every task, and is rolled back only if the
//! previous version still has its value.

use wardroom_records::audit::Event;

use super::audit::{Outcome, shorten};
use super::check_unchanged;
use super::secret::{build_version, check_size};
use super::transaction::Transaction;
use super::version::destroy_surplus_versions;
use crate::command::RotateSecret;
use crate::event::ObjectKey;
use crate::model::ids::{RotationId, SecretId};
use crate::model::rotation::{Rotation, RotationPhase, RotationProgress, RotationSteer};
use crate::model::secret::{Secret, VersionState};
use crate::refusal::{Noun, Refusal};
use crate::store::State;
use crate::validate;

/// The number of finished rotations to keep for each secret.
pub(super) const ROTATIONS_KEPT: usize = 10;

/// Makes a new version current, and starts its rotation.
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
    let same_value = secret.versions.values().rev().find(|version| version.fingerprint == new.fingerprint);
    let same_as = if transaction.state.format() >= 6 { same_value.map(|version| version.number) } else { None };
    // The newer rotation replaces a running one, so that a leaked value does not stay in use because a rollout is
    // stuck.
    end(transaction, id, RotationPhase::Failed, &format!("overtaken by the rotation to v{number}"));
    let version = build_version(transaction, new, number, &name);
    let now_ms = transaction.now_ms;
    transaction.edit(id, |secret| {
        if let Some(before) = secret.current {
            secret.set_version_state(before, VersionState::Superseded, now_ms);
        }
        secret.versions.insert(version);
        secret.current = Some(number);
        secret.schedule_failure = None;
    });
    start(transaction, command, from, number);
    destroy_surplus_versions(transaction, id);
    super::version::forget_oldest(transaction, id);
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
    /// The number and the name of the secret's next version. Since format 6 it skips the names of other secrets, which
    /// Docker's guides tell users to create.
    pub fn next_version(&self, secret: &Secret) -> Result<(u32, String), Refusal> {
        let mut version = secret.versions.last_key_value().map_or(0, |(number, _)| *number);
        loop {
            version = version.saturating_add(1);
            let name = validate::version_name(&secret.name, version)?;
            if self.secret_named(&name.to_lowercase()).is_none() {
                return Ok((version, name));
            }
            if self.format() < 6 || version == u32::MAX {
                return Err(Refusal::VersionNameTaken { secret: secret.name.to_string(), version, name });
            }
        }
    }
}

fn start(transaction: &mut Transaction<'_>, command: &RotateSecret, from: Option<u32>, to: u32) {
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
    forget_oldest(transaction, &command.secret);
}

fn forget_oldest(transaction: &mut Transaction<'_>, secret: &SecretId) {
    let over = transaction.state.rotations_of(secret).filter(|rotation| rotation.phase.is_final());
    let mut over: Vec<(u32, RotationId)> = over.map(|rotation| (rotation.to, rotation.id.clone())).collect();
    over.sort();
    let surplus = over.len().saturating_sub(ROTATIONS_KEPT);
    for (_, id) in over.drain(..surplus) {
        transaction.remove_rotation(&id);
    }
}

fn version_or_none(number: Option<u32>) -> String {
    number.map_or_else(|| "none".to_owned(), |number| format!("v{number}"))
}

pub(super) fn advance(
    transaction: &mut Transaction<'_>,
    id: &RotationId,
    phase: RotationPhase,
    progress: &[RotationProgress],
    message: &str,
) -> Result<(), Refusal> {
    let before = transaction.state.require(id)?.clone();
    check_step(transaction.state, &before, phase)?;
    let message = shorten(message, 500);
    if before.phase == phase && before.progress == progress && before.message == message {
        return Ok(());
    }
    let now_ms = transaction.now_ms;
    transaction.edit(id, |rotation| {
        rotation.phase = phase;
        rotation.paused &= !phase.is_final() && phase != RotationPhase::RollingBack;
        rotation.progress = progress.to_vec();
        rotation.message.clone_from(&message);
        if phase.is_final() {
            rotation.finished_at_ms = now_ms;
        }
    });
    if before.phase != phase {
        if phase == RotationPhase::RollingBack {
            return_to_previous_version(transaction, &before);
        }
        record(transaction, &before, phase, &message);
        if phase.is_final() {
            destroy_surplus_versions(transaction, &before.secret);
            announce_next_rotation(transaction, &before.secret);
        }
    }
    Ok(())
}

/// Clients see in the secret when it is due, which depends on how its last rotation has ended.
fn announce_next_rotation(transaction: &mut Transaction<'_>, id: &SecretId) {
    if transaction.state.secrets().get(id).is_some_and(|secret| secret.schedule.is_some()) {
        transaction.emit_change(ObjectKey::Secret(id.clone()));
    }
}

fn check_step(state: &State, rotation: &Rotation, to: RotationPhase) -> Result<(), Refusal> {
    use RotationPhase::{Done, Failed, RolledBack, Rolling, RollingBack, Verifying};
    if rotation.phase.is_final() {
        return Err(Refusal::RotationOver { rotation: rotation.id.to_string() });
    }
    match (rotation.phase, to) {
        (Rolling | Verifying, Rolling | Verifying) | (RollingBack, RollingBack | RolledBack) | (_, Failed) => Ok(()),
        (Rolling | Verifying, Done) => check_verified(state, rotation),
        (Rolling | Verifying, RollingBack) => check_previous_version(state, rotation),
        _ => Err(Refusal::RotationStep { rotation: rotation.id.to_string() }),
    }
}

/// Checks that every task has proven the new version, whatever the leader proposes.
fn check_verified(state: &State, rotation: &Rotation) -> Result<(), Refusal> {
    let progress = state.rotation_progress(rotation);
    let tasks = progress.iter().map(|service| service.tasks).sum();
    let verified = progress.iter().map(|service| service.verified).sum();
    if verified < tasks {
        let secret = state.secret_name(&rotation.secret).to_owned();
        return Err(Refusal::RotationUnproven { secret, verified, tasks });
    }
    Ok(())
}

fn check_previous_version(state: &State, rotation: &Rotation) -> Result<(), Refusal> {
    if state.can_roll_back(rotation) {
        return Ok(());
    }
    Err(Refusal::NothingToReturnTo { secret: state.secret_name(&rotation.secret).to_owned() })
}

fn return_to_previous_version(transaction: &mut Transaction<'_>, rotation: &Rotation) {
    let now_ms = transaction.now_ms;
    transaction.edit(&rotation.secret, |secret| {
        secret.set_version_state(rotation.to, VersionState::Failed, now_ms);
        if let Some(before) = rotation.from {
            secret.set_version_state(before, VersionState::Current, now_ms);
        }
        secret.current = rotation.from;
    });
}

fn record(transaction: &mut Transaction<'_>, rotation: &Rotation, phase: RotationPhase, message: &str) {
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

/// Pauses, resumes or cancels a rotation. Does nothing if the rotation has that state already.
pub(super) fn steer(transaction: &mut Transaction<'_>, id: &RotationId, steer: RotationSteer) -> Result<(), Refusal> {
    let before = transaction.state.require(id)?.clone();
    let secret = transaction.state.secret_name(&before.secret).to_owned();
    if before.phase.is_final() {
        return Err(Refusal::RotationOver { rotation: id.to_string() });
    }
    if before.phase == RotationPhase::RollingBack {
        return Err(Refusal::RotationReturning { secret });
    }
    let action = match steer {
        RotationSteer::Pause if before.paused => return Ok(()),
        RotationSteer::Resume if !before.paused => return Ok(()),
        RotationSteer::Pause => "rotation.pause",
        RotationSteer::Resume => "rotation.resume",
        RotationSteer::Cancel => {
            check_previous_version(transaction.state, &before)?;
            "rotation.cancel"
        }
    };
    let message = format!("cancelled by {}", transaction.actor.name);
    transaction.edit(id, |rotation| {
        rotation.paused = steer == RotationSteer::Pause;
        if steer == RotationSteer::Cancel {
            rotation.phase = RotationPhase::RollingBack;
            rotation.message = message;
        }
    });
    if steer == RotationSteer::Cancel {
        return_to_previous_version(transaction, &before);
    }
    transaction.audit(action, secret, format!("{} -> v{}", version_or_none(before.from), before.to));
    Ok(())
}

/// Ends the secret's running rotation, if there is one, because another change replaces it.
pub(super) fn end(transaction: &mut Transaction<'_>, secret: &SecretId, phase: RotationPhase, message: &str) {
    let Some(running) = transaction.state.running_rotation(secret).cloned() else {
        return;
    };
    let now_ms = transaction.now_ms;
    transaction.edit(&running.id, |rotation| {
        rotation.phase = phase;
        rotation.paused = false;
        message.clone_into(&mut rotation.message);
        rotation.finished_at_ms = now_ms;
    });
    record(transaction, &running, phase, message);
}
