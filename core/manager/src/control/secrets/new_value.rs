//! Compares the new value of a rotation with the secret's other values, for its plan.

use wardroom_api::ValueCheck;
use wardroom_api::audit::Event;
use wardroom_api::v1::{CheckLevel, PlanCheck};
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::model::credential::{Kind, Stage};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::{Secret, Version};
use wardroom_state::refusal::Refusal;

use crate::context::Context;
use crate::secret_values;
use crate::sources;
use crate::sources::identities::{key_of, variants_of};

/// A retired value blocks the plan instead of failing it, because a deployment asks for a plan also to learn that its
/// file has not changed.
pub(super) fn judge(context: &Context, id: &SecretId, new: &SecretBytes, erase_old: bool) -> Vec<PlanCheck> {
    let check = |level: CheckLevel, text: String| PlanCheck { level: level.into(), text };
    let mut checks = Vec::new();
    let key = key_of(context, id, new);
    let variants = variants_of(context, id, new);
    let is_doubtful = context.replica.read(|state| {
        state.check_key_works(id, key)?;
        let secret = state.find_secret(id.as_str())?;
        state.check_value_works(secret, variants[0])?;
        may_be_retired(state, secret, &variants)
    });
    match is_doubtful {
        Err(refusal) => checks.push(check(CheckLevel::Blocked, refusal.to_string())),
        Ok(true) => checks.push(check(
            CheckLevel::Warn,
            ValueCheck::Problem("may have been revoked at its provider by the retire hook").to_string(),
        )),
        Ok(false) => {}
    }
    let Ok(Some(current)) = sources::current(context, id) else { return checks };
    let secret = context.replica.read(|state| state.secrets().get(id).cloned());
    if let Some(text) = secret.and_then(|secret| secret_values::placeholder_refusal(&secret, &current, new)) {
        checks.push(check(CheckLevel::Blocked, text));
    }
    if has_private_key(&current) && !has_private_key(new) {
        let problem = "has no private key, but the current value has one; check that no file was missing";
        checks.push(check(CheckLevel::Warn, ValueCheck::Problem(problem).to_string()));
    }
    if erase_old && current.len() != new.len() && key_of(context, id, &current) == key {
        let problem = "differs from the current one only in what --trim removes, so the old value would not be gone; \
                       provide another value, or omit --erase-old";
        checks.push(check(CheckLevel::Blocked, ValueCheck::Problem(problem).to_string()));
    }
    checks
}

/// Whether the hook may have revoked a key with one of these fingerprints. Refuses one that an earlier release retired.
fn may_be_retired(state: &State, secret: &Secret, fingerprints: &[[u8; 32]]) -> Result<bool, Refusal> {
    if !state.retire_hooks().contains_key(&secret.id) {
        return Ok(false);
    }
    let mut is_doubtful = false;
    for version in secret.versions.values().filter(|version| fingerprints.contains(&version.fingerprint)) {
        match state.credential_of(&secret.id, version.number, Kind::Key) {
            Some(key) => is_doubtful |= key.failure.is_some() || key.stage == Stage::WrittenOff,
            None if version.encrypted.is_some() => {}
            None if was_retired_without_record(state, secret, version) => {
                return Err(Refusal::Retired { secret: secret.name.to_string(), version: version.number });
            }
            None => is_doubtful = true,
        }
    }
    Ok(is_doubtful)
}

/// Before format 8, only the audit log recorded it.
fn was_retired_without_record(state: &State, secret: &Secret, version: &Version) -> bool {
    let mut records = state.audit().rev().take_while(|record| record.at_ms >= version.created_at_ms);
    records.any(|record| match Event::parse(&record.action, &record.object, "ok", &record.detail) {
        Some(Event::Retired { secret: name, version: number, .. }) => name == secret.name && number == version.number,
        _ => false,
    })
}

fn has_private_key(value: &SecretBytes) -> bool {
    const END_OF_LABEL: &[u8] = b"PRIVATE KEY-----";
    value.expose().windows(END_OF_LABEL.len()).any(|part| part == END_OF_LABEL)
}
