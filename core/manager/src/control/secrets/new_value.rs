//! Finds the problems with a secret's new value that the preview of a rotation reports, for example that the value is a
//! key which was already revoked.

use std::collections::BTreeSet;

use wardroom_api::ValueCheck;
use wardroom_api::v1::{CheckLevel, PlanCheck};
use wardroom_ca::{CertificateProblem, ForeignCertificate};
use wardroom_keys::SecretBytes;
use wardroom_state::State;
use wardroom_state::model::credential::{Kind, Stage};
use wardroom_state::model::ids::SecretId;
use wardroom_state::model::secret::Secret;
use wardroom_state::refusal::Refusal;

use crate::context::Context;
use crate::control::plan::new_check;
use crate::secret_values::{self, has_private_key};
use crate::sources;
use crate::sources::identities::{fingerprint_variants, key_fingerprint};
use crate::value_keys::{ValueKeys, trim_value};
use crate::wire::legacy;
use crate::wire::value_origin::ValueOrigin;

/// Returns the warnings and blocking checks for rotating a secret to `new_value`.
///
/// If the value has already been revoked at its provider, we return a blocking check instead of an error. A deployment
/// asks for a plan just to find out whether its file has changed, and that must not fail.
pub(super) fn plan_checks(
    context: &Context,
    id: &SecretId,
    new_value: &SecretBytes,
    origin: ValueOrigin,
    erase_old: bool,
) -> Vec<PlanCheck> {
    let mut checks = Vec::new();
    // Keys are recorded by the fingerprint of the trimmed value, and versions by that of the exact value. The variants
    // also match a version that differs from the new value only in its line ending.
    let trimmed_fingerprint = key_fingerprint(context, id, new_value);
    let fingerprints = fingerprint_variants(context, id, new_value);
    let [exact_fingerprint, ..] = fingerprints;
    let may_be_revoked = context.replica.read(|state| {
        state.check_key_not_retired(id, trimmed_fingerprint)?;
        let secret = state.find_secret(id.as_str())?;
        state.check_value_works(secret, exact_fingerprint)?;
        may_be_retired(state, secret, &fingerprints)
    });
    match (may_be_revoked, sources::equal_values::retirement_refusal(context, new_value)) {
        (Err(refusal), _) => checks.push(new_check(CheckLevel::Blocked, refusal.to_string())),
        (_, Some(refusal)) => checks.push(new_check(CheckLevel::Blocked, refusal)),
        (Ok(true), None) => {
            let problem = "may have been revoked at its provider by the retire hook";
            checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(problem).to_string()));
        }
        (Ok(false), None) => {}
    }

    let Ok(Some(current)) = sources::current_value(context, id) else { return checks };
    let old_value = if erase_old { secret_values::OldValue::Erased } else { secret_values::OldValue::Kept };
    if let Some(secret) = context.replica.read(|state| state.secrets().get(id).cloned())
        && let Some(text) = secret_values::replacement_refusal(context, &secret, (&current, new_value), old_value)
    {
        checks.push(new_check(CheckLevel::Blocked, text));
    }
    if erase_old || context.replica.read(|state| state.retire_hooks().contains_key(id)) {
        let old_keys = ValueKeys::of(&current);
        let (kept, all) = (old_keys.count_unchanged_in(new_value), old_keys.len());
        if let (Some(old), Some(new)) = (old_keys.only_token(), ValueKeys::of(new_value).only_token())
            && new.len() < old.len()
            && origin != ValueOrigin::Generated
        {
            let problem = "has a shorter key than the one that will be gone; check that it is complete";
            checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(problem).to_string()));
        }
        if (1..all).contains(&kept) {
            let problem = format!(
                "keeps {kept} of the {all} passwords and keys of the old one; replace those too if they have leaked; \
                 a retire hook waits while one is in use, unless you revoke the old version"
            );
            checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(&problem).to_string()));
        }
    }
    if has_private_key(&current) && !has_private_key(new_value) {
        let problem = "has no private key, but the current value has one; check that no file was missing";
        checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(problem).to_string()));
    } else if origin == ValueOrigin::Generated && has_structure(&current) {
        let problem = "is only random characters, but the current one is JSON, a URL or a file with several lines";
        checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(problem).to_string()));
    } else if let Some(problem) = secret_values::json_problem(&current, new_value) {
        checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(&problem).to_string()));
    } else if origin != ValueOrigin::Generated && secret_values::loses_key(&current, new_value) {
        let problem = "seems to lack a key that the current value has; check that it is no example or error message";
        checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(problem).to_string()));
    }
    if has_private_key(&current) && !has_passphrase(&current) && has_passphrase(new_value) {
        let problem = "needs a passphrase, but the current key does not; a server may be unable to load it";
        checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(problem).to_string()));
    }
    if let Some(name) = mismatched_partner(context, id, &current, new_value) {
        let problem = format!(
            "does not match {name}, so a server with both fails until that is rotated too; keep a key and its \
             certificate in one secret"
        );
        checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(&problem).to_string()));
    }
    // A server that rejects the value on a signal keeps running, so nothing else would save the one that works.
    let is_usable = |value: &SecretBytes| {
        let mut problems = ForeignCertificate::problems(value.expose(), 0).into_iter();
        has_private_key(value) && problems.all(|problem| problem == CertificateProblem::NotYetValid)
    };
    if erase_old && is_usable(&current) && !is_usable(new_value) {
        let problem = "may not work as a key and certificate, so the old one must stay for now; omit --erase-old";
        checks.push(new_check(CheckLevel::Blocked, ValueCheck::Problem(problem).to_string()));
    }
    if secret_values::adds_line_ending(&current, new_value) && !current.equals(trim_value(new_value).expose()) {
        let problem = "has a line ending, a byte order mark or an encoding that the current one lacks, and a program \
                       may take that for a part of it; add --trim";
        // Another system checks a supplied value, and then only the old one would work.
        let is_final = erase_old && context.replica.read(|state| is_supplied(state, id));
        let (level, more) =
            if is_final { (CheckLevel::Blocked, ", or omit --erase-old") } else { (CheckLevel::Warn, "") };
        checks.push(new_check(level, ValueCheck::Problem(&format!("{problem}{more}")).to_string()));
    }
    if has_wrapping(new_value) && !has_wrapping(&current) {
        let problem = "is in quotes or ends with a space, unlike the current one; a program gets those too";
        checks.push(new_check(CheckLevel::Warn, ValueCheck::Problem(problem).to_string()));
    }
    // Two values have the same `key_fingerprint` if they are equal after trimming.
    if erase_old && current.len() != new_value.len() && key_fingerprint(context, id, &current) == trimmed_fingerprint {
        let problem = "differs from the current one only in what --trim removes, so the old value would not be gone; \
                       provide another value, or omit --erase-old";
        checks.push(new_check(CheckLevel::Blocked, ValueCheck::Problem(problem).to_string()));
    }
    checks
}

/// Whether the secret's retire hook (the program that revokes old keys at their provider) may already have revoked a
/// key with one of these fingerprints.
///
/// Fails if the key is certainly revoked, according to an audit record from before the state tracked such keys.
fn may_be_retired(state: &State, secret: &Secret, fingerprints: &[[u8; 32]]) -> Result<bool, Refusal> {
    if !state.retire_hooks().contains_key(&secret.id) {
        return Ok(false);
    }
    let mut may_be_revoked = false;
    for version in secret.versions.values().filter(|version| fingerprints.contains(&version.fingerprint)) {
        match state.credential_of(&secret.id, version.number, Kind::Key) {
            // The hook may have revoked the key before it failed. If an admin has written the key off, that admin may
            // have revoked it by hand.
            Some(key) => may_be_revoked |= key.failure.is_some() || key.stage == Stage::WrittenOff,
            // Retiring a version destroys its value. So without a record, only a version without a value is in doubt.
            None if version.encrypted.is_some() => {}
            None if legacy::audit_log_shows_retirement(state, secret, version) => {
                return Err(Refusal::Retired { secret: secret.name.to_string(), version: version.number });
            }
            None => may_be_revoked = true,
        }
    }
    Ok(may_be_revoked)
}

/// The name of another secret of the same services that has the key for the current certificate, or the certificate
/// for the current key, but not for the new one.
fn mismatched_partner(context: &Context, id: &SecretId, current: &SecretBytes, new: &SecretBytes) -> Option<String> {
    let has_certificate = |value: &SecretBytes| ForeignCertificate::from_value(value.expose()).is_some();
    if has_certificate(current) == has_private_key(current) {
        return None;
    }
    let matches = |one: &SecretBytes, other: &SecretBytes| {
        let both = SecretBytes::new([one.expose(), b"\n", other.expose()].concat());
        let is_pair = has_certificate(&both) && has_private_key(&both);
        is_pair && !ForeignCertificate::problems(both.expose(), 0).contains(&CertificateProblem::WrongKey)
    };
    let others: BTreeSet<SecretId> = context.replica.read(|state| {
        state.services_with(id).flat_map(|service| &service.spec.grants).map(|grant| grant.secret.clone()).collect()
    });
    let partner = others.iter().filter(|other| *other != id).find(|other| {
        let value = sources::current_value(context, other).ok().flatten();
        value.is_some_and(|value| matches(current, &value) && !matches(new, &value))
    })?;
    Some(context.replica.read(|state| state.secret_name(partner).to_owned()))
}

/// Whether the value is an encrypted key by itself. Beside a certificate, that is one of the certificate's problems.
fn has_passphrase(value: &SecretBytes) -> bool {
    value.expose().starts_with(b"-----BEGIN ENCRYPTED ") && ForeignCertificate::from_value(value.expose()).is_none()
}

/// Whether the value has what `jq` without `-r`, or a careless copy, leaves around it.
fn has_wrapping(value: &SecretBytes) -> bool {
    let text = trim_value(value);
    text.expose().is_ascii() && matches!(text.expose(), [b'"', .., b'"'] | [b'\'', .., b'\''] | [.., b' '])
}

fn has_structure(value: &SecretBytes) -> bool {
    let text = trim_value(value);
    str::from_utf8(text.expose()).is_ok_and(|text| text.starts_with('{') || text.contains("://") || text.contains('\n'))
}

fn is_supplied(state: &State, id: &SecretId) -> bool {
    let current = state.secrets().get(id).and_then(|secret| secret.versions.get(&secret.current?));
    current.is_some_and(|version| ValueOrigin::of_version(&version.id) == ValueOrigin::Manual)
}
