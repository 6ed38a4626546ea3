//! Records which external credential each version of a secret is, so that it can be withdrawn later. A credential is a
//! database account, or a key that a hook program (the retire hook) revokes at its provider.
//!
//! The state machine cannot decrypt values, so the manager adds this information to the change that stores a value. The
//! leader later tracks the versions that were stored without it.

use std::collections::BTreeSet;

use wardroom_keys::SecretBytes;
use wardroom_state::command::{Command, CredentialChange};
use wardroom_state::model::credential::{Identity, Kind};
use wardroom_state::model::ids::{SecretId, VersionId};
use wardroom_state::model::secret::{Secret, Version};
use wardroom_state::{Feature, State};

use crate::context::Context;
use crate::secret_values;
use crate::sources::erased_keys;
use crate::sources::requests::{SourcePath, database_path, issuing_source_path};
use crate::value_keys::trim_value;

/// Whether the cluster's format is new enough to record which database account or key each version of a secret is.
pub(crate) fn supports_credential_records(state: &State) -> bool {
    state.supports(Feature::CREDENTIALS)
}

/// A value that is about to become the current version.
pub(crate) struct NewValue<'a> {
    pub(crate) secret: &'a SecretId,
    pub(crate) version: &'a VersionId,
    pub(crate) bytes: &'a SecretBytes,
}

/// Returns the commands that record which external credential a new value is, so that it can be withdrawn later. They
/// must come after the command that stores the value.
///
/// The value is recorded as a key if the secret has a retire hook (`has_hook`), and as an account if `from` is a
/// database role.
pub(crate) fn track_new_value(
    context: &Context,
    new: &NewValue<'_>,
    from: Option<&str>,
    has_hook: bool,
) -> Vec<Command> {
    let mut commands = Vec::new();
    if !context.replica.read(supports_credential_records) {
        return commands;
    }
    if has_hook {
        let key = Identity::Key(key_fingerprint(context, new.secret, new.bytes));
        commands.push(track_command(new.secret, new.version, key));
    }
    if let Some(from) = from
        && let Some(account) = identify_account(context, from, new.bytes)
    {
        commands.push(track_command(new.secret, new.version, account));
    }
    commands
}

/// Returns the `rotation` command together with the commands that keep track of the secret's external credentials.
///
/// The commands before `rotation` record older versions that are not tracked yet, and refuse the new value if it is a
/// key that was already revoked at its provider. The commands after it record the new value.
pub(crate) fn rotation_with_tracking(context: &Context, new: &NewValue<'_>, rotation: Command) -> Vec<Command> {
    let fingerprint =
        context.keyring.master_key().fingerprint(&context.config.cluster_id, new.secret.as_str(), new.bytes);
    let (from, has_hook, has_keys) = context.replica.read(|state| {
        // After `--rotate-off`, a rollback may return to an account.
        let same_account = state.credentials_of(new.secret).find_map(|(key, old)| {
            old.identity.source_path().filter(|_| {
                state.version(new.secret, key.version).is_some_and(|version| version.fingerprint == fingerprint)
            })
        });
        let from = state.secrets().get(new.secret).and_then(issuing_source_path).or(same_account).map(str::to_owned);
        let has_hook = state.retire_hooks().contains_key(new.secret);
        (from, has_hook, has_credentials(state, new.secret, Kind::Key))
    });

    let mut commands = track_stored_versions(context, new.secret);
    if has_keys {
        let key = key_fingerprint(context, new.secret, new.bytes);
        commands.push(Command::Credential(CredentialChange::CheckNotRetired { secret: new.secret.clone(), key }));
    }
    commands.push(rotation);
    if let Some(command) = link_to_same_value(context, new) {
        commands.push(command);
    }
    commands.extend(track_new_value(context, new, from.as_deref(), has_hook));
    let next = context.replica.read(|state| {
        let secret = state.secrets().get(new.secret)?;
        Some((secret.name.clone(), state.next_version(secret).ok()?.0))
    });
    commands.extend(next.map_or_default(|(name, number)| erased_keys::note_return(context, &name, number, new)));
    commands
}

/// Returns four fingerprints for recognizing `value` regardless of its line ending. The first is of the exact value.
/// The others are of the trimmed value with no line ending, with `\n` and with `\r\n`.
///
/// Comparing fingerprints works even for a destroyed version, whose value is gone.
pub(crate) fn fingerprint_variants(context: &Context, id: &SecretId, value: &SecretBytes) -> [[u8; 32]; 4] {
    let master_key = context.keyring.master_key();
    let cluster = &context.config.cluster_id;
    let line = trim_value(value);

    let exact = master_key.fingerprint(cluster, id.as_str(), value);
    let [bare, with_lf, with_crlf] = [b"".as_slice(), b"\n", b"\r\n"].map(|line_ending| {
        let variant = SecretBytes::new([line.expose(), line_ending].concat());
        master_key.fingerprint(cluster, id.as_str(), &variant)
    });
    [exact, bare, with_lf, with_crlf]
}

/// If an earlier version differs from the new value only in its line ending, returns the command that records both as
/// the same value.
fn link_to_same_value(context: &Context, new: &NewValue<'_>) -> Option<Command> {
    let variants = fingerprint_variants(context, new.secret, new.bytes);
    let earlier_fingerprint = context.replica.read(|state| {
        if !supports_credential_records(state) {
            return None;
        }
        let secret = state.secrets().get(new.secret)?;
        let earlier_version = secret.versions.values().find(|version| variants.contains(&version.fingerprint))?;
        Some(state.fingerprint_ignoring_trim(new.secret, earlier_version))
    })?;

    let [exact_fingerprint, ..] = variants;
    if earlier_fingerprint == exact_fingerprint {
        // The state recognizes identical values by itself.
        return None;
    }
    Some(Command::Credential(CredentialChange::NoteSameValue {
        secret: new.secret.clone(),
        version: new.version.clone(),
        fingerprint: earlier_fingerprint,
    }))
}

/// Whether the secret has a version that may be a database account or a revocable key, but is not recorded as one yet.
pub(super) fn has_untracked_versions(state: &State, secret: &Secret) -> bool {
    supports_credential_records(state)
        && (untracked_keys(state, secret).next().is_some() || untracked_account(state, secret).is_some())
}

/// The secret's versions that hold a key which its retire hook (a program) must one day revoke at the key's provider,
/// but that the state does not track as keys yet. Versions replaced before the hook was set do not count.
pub(super) fn untracked_keys<'a>(state: &'a State, secret: &'a Secret) -> impl Iterator<Item = &'a Version> {
    let hook = state.retire_hooks().get(&secret.id);
    secret.versions.values().filter(move |version| {
        let Some(hook) = hook else { return false };
        let has_value = secret.current == Some(version.number) || version.is_old();
        let must_be_retired = has_value && !hook.exempt.contains(&version.number);
        must_be_retired && state.credential_of(&secret.id, version.number, Kind::Key).is_none()
    })
}

/// Returns the secret's current version if it comes from a database, and it is not recorded yet which account it is.
fn untracked_account<'a>(state: &State, secret: &'a Secret) -> Option<&'a Version> {
    database_path(state, secret)?;
    let current_version = secret.versions.get(&secret.current?)?;
    let is_tracked = state.credential_of(&secret.id, current_version.number, Kind::Account).is_some();
    (!is_tracked).then_some(current_version)
}

fn has_credentials(state: &State, id: &SecretId, kind: Kind) -> bool {
    state.credentials_of(id).any(|(key, _)| key.kind == kind)
}

/// The versions of a secret that come from a database role, and for which it is not recorded yet which of the role's
/// two accounts they are.
struct UntrackedAccounts {
    /// The database role that the secret's values come from, as `SOURCE:ROLE`.
    from: String,
    current: Version,
    /// The secret's newest version other than `current`. It is set only if the state does not know for any version of
    /// the secret which database account it logs in with.
    previous: Option<Version>,
}

impl UntrackedAccounts {
    /// Finds the versions for which the state does not record yet which database account they log in with.
    ///
    /// That is the current version, plus the previous one if the secret has no such record at all. Returns `None` if
    /// the current version has its record, or if the secret does not come from a database.
    fn find(state: &State, secret: &Secret) -> Option<Self> {
        let current = untracked_account(state, secret)?.clone();
        let from = issuing_source_path(secret)?.to_owned();
        let previous = if has_credentials(state, &secret.id, Kind::Account) {
            None
        } else {
            secret.versions.values().rfind(|version| version.number != current.number).cloned()
        };
        Some(Self { from, current, previous })
    }

    /// Returns the commands that record which database account the current version is. The previous version is recorded
    /// too, if it is the role's other account.
    ///
    /// The result is empty if the current version is neither of the role's accounts.
    fn track(&self, context: &Context, id: &SecretId) -> Vec<Command> {
        let Some(current_account) = self.identify(context, id, &self.current) else { return Vec::new() };
        let mut commands = vec![track_command(id, &self.current.id, current_account.clone())];

        if let Some(previous) = &self.previous
            && let Identity::Account { from, names, others } = current_account
        {
            // `names` is the account of a version, and `others` is the role's remaining account. So swap the two.
            let other_account = Identity::Account { from, names: others, others: names };
            // A destroyed version cannot be decrypted to see which account it is. Rotations alternate between the two
            // accounts, so assume that it is the other one.
            let is_destroyed = previous.encrypted.is_none();
            if is_destroyed || self.identify(context, id, previous).as_ref() == Some(&other_account) {
                commands.push(track_command(id, &previous.id, other_account));
            }
        }
        commands
    }

    /// Decrypts a version of the secret, and finds out which of its database role's two accounts it logs in with.
    fn identify(&self, context: &Context, id: &SecretId, version: &Version) -> Option<Identity> {
        let value = decrypt_version(context, id, version)?;
        identify_account(context, &self.from, &value)
    }
}

/// Returns the commands that record the secret's existing versions as keys or database accounts, where that has not
/// been done yet.
///
/// A version lacks this record if an earlier release stored it, or if the secret got its retire hook or its source
/// afterwards.
pub(crate) fn track_stored_versions(context: &Context, id: &SecretId) -> Vec<Command> {
    let (key_versions, accounts) = context.replica.read(|state| match state.secrets().get(id) {
        Some(secret) if has_untracked_versions(state, secret) => {
            (untracked_keys(state, secret).cloned().collect(), UntrackedAccounts::find(state, secret))
        }
        _ => (Vec::new(), None),
    });

    let mut commands = Vec::new();
    for version in &key_versions {
        if let Some(value) = decrypt_version(context, id, version) {
            commands.push(track_command(id, &version.id, Identity::Key(key_fingerprint(context, id, &value))));
        }
    }
    if let Some(accounts) = accounts {
        commands.extend(accounts.track(context, id));
    }
    commands.extend(note_servers(context, id).into_iter().map(Command::Credential));
    commands
}

/// Returns the commands that record all keys and database accounts of a secret. Call it before the whole secret is
/// revoked or removed, so that the leader can then withdraw them.
///
/// If an earlier release has already revoked a secret from a database, no value is left to show which account it used,
/// and either may still work. Both accounts are then recorded under the last version.
pub(crate) fn track_before_revoke(context: &Context, id: &SecretId) -> Vec<Command> {
    let untracked_role_and_version = context.replica.read(|state| {
        let secret = state.secrets().get(id)?;
        let is_revoked = secret.current.is_none();
        if !supports_credential_records(state) || !is_revoked || has_credentials(state, id, Kind::Account) {
            return None;
        }
        let from = database_path(state, secret)?;
        let (_, last_version) = secret.versions.last_key_value()?;
        Some((from.to_owned(), last_version.id.clone()))
    });

    let mut commands = track_stored_versions(context, id);
    if let Some((from, last_version)) = untracked_role_and_version
        && let Some(names) = account_names(context, &from)
    {
        let both_accounts = Identity::Account { from, names: names.into(), others: BTreeSet::new() };
        commands.push(track_command(id, &last_version, both_accounts));
    }
    commands
}

/// Returns the changes that record which database has issued each account. The source may have been moved since, so
/// only the value tells, and a revoke deletes that.
pub(super) fn note_servers(context: &Context, id: &SecretId) -> Vec<CredentialChange> {
    let accounts: Vec<_> = context.replica.read(|state| {
        state
            .credentials_of(id)
            .filter(|(key, account)| {
                key.kind == Kind::Account && account.works() && state.supports(Feature::DATABASE_CHECKS)
            })
            .filter(|(key, _)| state.account_notes(key).is_none_or(|notes| notes.server.is_empty()))
            .filter_map(|(key, _)| Some((key.clone(), state.version(id, key.version)?.clone())))
            .collect()
    });
    let changes = accounts.into_iter().filter_map(|(key, version)| {
        let server = context.hooks.server_in(&decrypt_version(context, id, &version)?)?;
        Some(CredentialChange::NoteServer { key, server })
    });
    changes.collect()
}

fn track_command(secret: &SecretId, version: &VersionId, identity: Identity) -> Command {
    Command::Credential(CredentialChange::Track { secret: secret.clone(), version: version.clone(), identity })
}

/// Returns `None` if the version was destroyed or cannot be decrypted.
pub(super) fn decrypt_version(context: &Context, id: &SecretId, version: &Version) -> Option<SecretBytes> {
    secret_values::decrypt(context, id, &version.id, version.encrypted.as_ref()?).ok()
}

/// The fingerprint by which a key, such as an API key, is recognized in other versions of the secret. Values that
/// differ only in what `--trim` removes, such as a trailing newline, have the same fingerprint.
pub(crate) fn key_fingerprint(context: &Context, id: &SecretId, value: &SecretBytes) -> [u8; 32] {
    context.keyring.master_key().fingerprint(&context.config.cluster_id, id.as_str(), &trim_value(value))
}

/// The names of the two accounts of the database role `from`, or `None` if `from` is not a database role.
pub(crate) fn account_names(context: &Context, from: &str) -> Option<[String; 2]> {
    let source = SourcePath::resolve(context, from).ok()?;
    context.hooks.accounts(&source.definition, source.path)
}

/// Finds out which of the two accounts of the database role `from` the value logs in with. Returns `None` if neither.
pub(super) fn identify_account(context: &Context, from: &str, value: &SecretBytes) -> Option<Identity> {
    let source = SourcePath::resolve(context, from).ok()?;
    let name = context.hooks.account_in(&source.definition, source.path, value)?;
    let role_accounts = context.hooks.accounts(&source.definition, source.path)?;
    // A role has two accounts. `names` gets the one that the value logs in with, and `others` the remaining one.
    let (names, others) = role_accounts.into_iter().partition(|account| *account == name);
    Some(Identity::Account { from: from.to_owned(), names, others })
}
