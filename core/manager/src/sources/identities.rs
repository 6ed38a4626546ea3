//! Says which credential a value is: which database account, or which key for a retire hook. Only the leader can read
//! values, so it adds this to the change that stores one, and catches up on those that were stored without.

use std::collections::BTreeSet;

use wardroom_keys::{SecretBytes, saved_text};
use wardroom_state::State;
use wardroom_state::command::{Command, CredentialChange};
use wardroom_state::model::credential::{Identity, Kind};
use wardroom_state::model::ids::{SecretId, VersionId};
use wardroom_state::model::secret::{Secret, Version};

use crate::context::Context;
use crate::secret_values;
use crate::sources::requests::{SourcePath, database_of, logins};

pub(crate) fn has_records(state: &State) -> bool {
    u32::from(state.format()) >= wardroom_api::CREDENTIALS_FORMAT
}

/// A value that is about to become the current version.
pub(crate) struct NewValue<'a> {
    pub(crate) secret: &'a SecretId,
    pub(crate) version: &'a VersionId,
    pub(crate) bytes: &'a SecretBytes,
}

/// The commands that follow the creation of a secret, whose first value may come `from` a database.
pub(crate) fn track_first(context: &Context, new: &NewValue<'_>, from: Option<&str>, has_hook: bool) -> Vec<Command> {
    if !context.replica.read(has_records) {
        return Vec::new();
    }
    let key = has_hook.then(|| Identity::Key(key_of(context, new.secret, new.bytes)));
    let account = from.and_then(|from| account_of(context, from, new.bytes));
    key.into_iter().chain(account).map(|identity| track(new.secret, new.version, identity)).collect()
}

/// The commands of a rotation, with those that refuse a retired key and track the new value.
pub(crate) fn with_rotation(context: &Context, new: &NewValue<'_>, rotation: Command) -> Vec<Command> {
    let (from, has_hook, has_keys) = context.replica.read(|state| {
        let from = state.secrets().get(new.secret).and_then(logins).map(str::to_owned);
        let has_keys = state.credentials_of(new.secret).any(|(key, _)| key.kind == Kind::Key);
        (from, state.retire_hooks().contains_key(new.secret), has_keys)
    });
    let mut commands = track_stored(context, new.secret);
    if has_keys {
        let key = key_of(context, new.secret, new.bytes);
        commands.push(Command::Credential(CredentialChange::CheckNotRetired { secret: new.secret.clone(), key }));
    }
    commands.push(rotation);
    commands.extend(note_same_value(context, new));
    commands.extend(track_first(context, new, from.as_deref(), has_hook));
    commands
}

/// The fingerprints of the value itself, and of the same with other line ends. Of a destroyed version, nothing else is
/// left to compare.
pub(crate) fn variants_of(context: &Context, id: &SecretId, value: &SecretBytes) -> [[u8; 32]; 4] {
    let root = context.keyring.master_key();
    let fingerprint = |value: &SecretBytes| root.fingerprint(&context.config.cluster_id, id.as_str(), value);
    let line = trimmed(value);
    let ending_in = |end: &[u8]| fingerprint(&SecretBytes::new([line.expose(), end].concat()));
    [fingerprint(value), ending_in(b""), ending_in(b"\n"), ending_in(b"\r\n")]
}

/// Links the value to an earlier one that has another line end.
fn note_same_value(context: &Context, new: &NewValue<'_>) -> Option<Command> {
    let variants = variants_of(context, new.secret, new.bytes);
    let own = variants[0];
    let fingerprint = context.replica.read(|state| {
        let mut versions = state.secrets().get(new.secret).filter(|_| has_records(state))?.versions.values();
        let first = versions.find(|version| variants.contains(&version.fingerprint))?;
        Some(state.value_identity(new.secret, first))
    })?;
    let (secret, version) = (new.secret.clone(), new.version.clone());
    (fingerprint != own).then_some(Command::Credential(CredentialChange::NoteSameValue {
        secret,
        version,
        fingerprint,
    }))
}

/// Whether [`track_stored`] may find something.
pub(super) fn lacks_records(state: &State, secret: &Secret) -> bool {
    has_records(state) && (untracked_keys(state, secret).next().is_some() || untracked_account(state, secret).is_some())
}

pub(super) fn untracked_keys<'a>(state: &'a State, secret: &'a Secret) -> impl Iterator<Item = &'a Version> {
    let hook = state.retire_hooks().get(&secret.id);
    secret.versions.values().filter(move |version| {
        let Some(hook) = hook else { return false };
        let is_erasure_pending = secret.current == Some(version.number) || version.is_old();
        let is_tracked = || state.credential_of(&secret.id, version.number, Kind::Key).is_some();
        is_erasure_pending && !hook.exempt.contains(&version.number) && !is_tracked()
    })
}

fn untracked_account<'a>(state: &State, secret: &'a Secret) -> Option<&'a Version> {
    database_of(state, secret)?;
    let current = secret.versions.get(&secret.current?)?;
    state.credential_of(&secret.id, current.number, Kind::Account).is_none().then_some(current)
}

fn has_accounts(state: &State, id: &SecretId) -> bool {
    state.credentials_of(id).any(|(key, _)| key.kind == Kind::Account)
}

/// Tracks the versions that were stored by an earlier release, or before the secret got its hook or its source.
pub(crate) fn track_stored(context: &Context, id: &SecretId) -> Vec<Command> {
    let found = context.replica.read(|state| {
        let secret = state.secrets().get(id).filter(|secret| lacks_records(state, secret))?;
        let keys: Vec<Version> = untracked_keys(state, secret).cloned().collect();
        let current = untracked_account(state, secret).cloned();
        let previous = secret.versions.values().rfind(|version| Some(version.number) != secret.current);
        let previous = previous.filter(|_| !has_accounts(state, id)).cloned();
        Some((keys, current.zip(logins(secret).map(str::to_owned)), previous))
    });
    let Some((keys, account, previous)) = found else { return Vec::new() };
    let mut commands = Vec::new();
    for version in &keys {
        if let Some(value) = value_of(context, id, version) {
            commands.push(track(id, &version.id, Identity::Key(key_of(context, id, &value))));
        }
    }
    let Some((current, from)) = account else { return commands };
    let account_in = |version| account_of(context, &from, &value_of(context, id, version)?);
    let Some(identity) = account_in(&current) else { return commands };
    commands.push(track(id, &current.id, identity.clone()));
    if let (Some(previous), Identity::Account { from, names, others }) = (&previous, identity) {
        let other = Identity::Account { from, names: others, others: names };
        // The accounts take turns, which is all that is known of a destroyed version.
        if previous.encrypted.is_none() || account_in(previous).as_ref() == Some(&other) {
            commands.push(track(id, &previous.id, other));
        }
    }
    commands
}

/// The same before the whole secret is revoked or removed. If an earlier release has revoked it, either account may
/// still work.
pub(crate) fn track_before_revoke(context: &Context, id: &SecretId) -> Vec<Command> {
    let revoked = context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        if !has_records(state) || secret.current.is_some() || has_accounts(state, id) {
            return None;
        }
        Some((database_of(state, secret)?.to_owned(), secret.versions.last_key_value()?.1.id.clone()))
    });
    let mut commands = track_stored(context, id);
    if let Some((from, version)) = revoked
        && let Some(names) = accounts_at(context, &from)
    {
        commands.push(track(id, &version, Identity::Account { from, names: names.into(), others: BTreeSet::new() }));
    }
    commands
}

fn track(secret: &SecretId, version: &VersionId, identity: Identity) -> Command {
    Command::Credential(CredentialChange::Track { secret: secret.clone(), version: version.clone(), identity })
}

fn value_of(context: &Context, id: &SecretId, version: &Version) -> Option<SecretBytes> {
    secret_values::open(context, id, &version.id, version.encrypted.as_ref()?).ok()
}

/// Equal for values that differ only in what `--trim` removes.
pub(crate) fn key_of(context: &Context, id: &SecretId, value: &SecretBytes) -> [u8; 32] {
    context.keyring.master_key().fingerprint(&context.config.cluster_id, id.as_str(), &trimmed(value))
}

fn trimmed(value: &SecretBytes) -> SecretBytes {
    let text = saved_text(value.expose());
    let mut bytes = text.as_ref().unwrap_or(value).expose();
    // All of them, as `$(cat)` does, and as `--trim` does in several steps.
    while let [rest @ .., b'\n' | b'\r'] = bytes {
        bytes = rest;
    }
    SecretBytes::new(bytes.to_vec())
}

pub(super) fn accounts_at(context: &Context, from: &str) -> Option<[String; 2]> {
    let place = SourcePath::of(context, from).ok()?;
    context.hooks.accounts(&place.definition, place.path)
}

pub(super) fn account_of(context: &Context, from: &str, value: &SecretBytes) -> Option<Identity> {
    let place = SourcePath::of(context, from).ok()?;
    let name = context.hooks.account_in(&place.definition, place.path, value)?;
    let both = context.hooks.accounts(&place.definition, place.path)?;
    let (names, others) = both.into_iter().partition(|account| *account == name);
    Some(Identity::Account { from: from.to_owned(), names, others })
}
