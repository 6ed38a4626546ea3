//! Finds the records of credentials, and the values that must not be used again.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::credential::{AccountNotes, Credential, CredentialKey, DatabaseCheck, Identity, Kind, Stage};
use crate::model::ids::SecretId;
use crate::model::secret::{ErasedKey, Secret, SharedSetting, SharedValue};
use crate::refusal::Refusal;
use crate::store::State;

impl State {
    pub fn credential(&self, key: &CredentialKey) -> Option<&Credential> {
        self.secrets.credentials.get(key)
    }

    pub fn credential_of(&self, secret: &SecretId, version: u32, kind: Kind) -> Option<&Credential> {
        self.credential(&CredentialKey { secret: secret.clone(), version, kind })
    }

    pub fn credentials(&self) -> impl Iterator<Item = (&CredentialKey, &Credential)> {
        self.secrets.credentials.iter()
    }

    pub fn credentials_of_removed_secrets(&self) -> impl Iterator<Item = (&CredentialKey, &Credential)> {
        self.secrets.removed_with_credentials.keys().flat_map(|id| self.credentials_of(id))
    }

    /// The credentials of a secret, oldest version first. This also works for a removed secret.
    pub fn credentials_of<'a>(
        &'a self,
        secret: &SecretId,
    ) -> impl DoubleEndedIterator<Item = (&'a CredentialKey, &'a Credential)> + use<'a> {
        // The lowest and the highest possible key of this secret. `Account` sorts before `Key`.
        let first = CredentialKey { secret: secret.clone(), version: u32::MIN, kind: Kind::Account };
        let last = CredentialKey { secret: secret.clone(), version: u32::MAX, kind: Kind::Key };
        self.secrets.credentials.range(first..=last)
    }

    /// The secret's credentials that have yet to be withdrawn, except those of its current version.
    pub fn old_credentials<'a>(
        &'a self,
        secret: &SecretId,
    ) -> impl DoubleEndedIterator<Item = (&'a CredentialKey, &'a Credential)> + use<'a> {
        let current = self.current_version_number(secret);
        self.credentials_of(secret)
            .filter(move |(key, credential)| credential.is_open() && Some(key.version) != current)
    }

    /// Whether the version is a database account or a key that wardroom has yet to make stop working.
    pub fn has_working_credential(&self, secret: &SecretId, version: u32) -> bool {
        [Kind::Account, Kind::Key]
            .into_iter()
            .any(|kind| self.credential_of(secret, version, kind).is_some_and(Credential::works))
    }

    /// The secret's `--retire-after`, if it has set one.
    pub fn retire_after_ms(&self, secret: &SecretId) -> Option<u64> {
        self.secrets.retire_after.get(secret).copied()
    }

    pub fn account_notes(&self, key: &CredentialKey) -> Option<&AccountNotes> {
        self.secrets.account_notes.get(key)
    }

    /// The last check of the secret's database, if it has found a problem.
    pub fn database_check(&self, secret: &SecretId) -> Option<&DatabaseCheck> {
        self.secrets.database_checks.get(secret)
    }

    pub fn shared_values(&self, secret: &SecretId) -> impl Iterator<Item = &SharedValue> {
        self.secrets.shared_values.get(secret).into_iter().flatten()
    }

    pub fn all_shared_values(&self) -> &BTreeMap<SecretId, BTreeSet<SharedValue>> {
        &self.secrets.shared_values
    }

    pub fn erased_keys(&self) -> &BTreeMap<SecretId, BTreeSet<ErasedKey>> {
        &self.secrets.erased_keys
    }

    /// The settings of services that are known to contain an old value of the secret, each with that version.
    pub fn shared_settings(&self, secret: &SecretId) -> impl Iterator<Item = (&SharedSetting, String)> {
        let all = self.secrets.shared_settings.get(secret).into_iter().flatten();
        all.filter_map(|shared| Some((shared, self.describe_setting(shared)?)))
    }

    /// Such as `the variable KEY of web`. Returns `None` if the service's spec no longer has the text.
    pub fn describe_setting(&self, shared: &SharedSetting) -> Option<String> {
        let spec = &self.services().get(&shared.service)?.spec;
        Some(format!("{} of {}", spec.run.setting_with(&shared.text)?, spec.name))
    }

    /// When each key was retired, by a fingerprint that is the same in all secrets.
    pub fn retired_keys(&self) -> &BTreeMap<[u8; 32], i64> {
        &self.secrets.retired_keys
    }

    /// Whether the retire hook still needs the value of this revoked version.
    pub(crate) fn retains_revoked_value(&self, secret: &SecretId, version: u32) -> bool {
        self.credential_of(secret, version, Kind::Key).is_some_and(|credential| credential.retained_value.is_some())
    }

    /// Refuses the value with this fingerprint if wardroom has invalidated it in the system that issued it, or is doing
    /// so now. An example is a database account that was disabled.
    pub fn check_value_works(&self, secret: &Secret, fingerprint: [u8; 32]) -> Result<(), Refusal> {
        // Newest first, so that a refusal names the newest version with this value.
        for (key, credential) in self.credentials_of(&secret.id).rev() {
            if secret.versions.get(&key.version).is_some_and(|version| version.fingerprint == fingerprint) {
                check_not_withdrawn(key, credential)?;
            }
        }
        Ok(())
    }

    /// Refuses a key that the secret's retire hook has revoked at its provider, or is about to. Unlike
    /// [`Self::check_value_works`], this compares the fingerprints of trimmed values (see [`Identity::Key`]).
    pub fn check_key_not_retired(&self, secret: &SecretId, trimmed_fingerprint: [u8; 32]) -> Result<(), Refusal> {
        for (key, credential) in self.credentials_of(secret).rev() {
            if credential.identity == Identity::Key(trimmed_fingerprint) {
                check_not_withdrawn(key, credential)?;
            }
        }
        Ok(())
    }
}

/// Refuses a credential that is withdrawn, revoked or being withdrawn. If an admin has given up on withdrawing it, it
/// is accepted, because it may still work.
fn check_not_withdrawn(key: &CredentialKey, credential: &Credential) -> Result<(), Refusal> {
    let secret = credential.secret_name.clone();
    let version = key.version;
    // A revoked credential counts as withdrawn already. The leader is going to withdraw it even if something uses it.
    let is_withdrawn = match credential.stage {
        Stage::Disabled | Stage::Closed => true,
        Stage::InUse | Stage::Unused => credential.is_revoked,
        Stage::WrittenOff => false,
    };
    let is_being_withdrawn = credential.is_running;
    match key.kind {
        Kind::Key if is_withdrawn => Err(Refusal::Retired { secret, version }),
        Kind::Key if is_being_withdrawn => Err(Refusal::BeingRetired { secret, version }),
        Kind::Account if is_withdrawn || is_being_withdrawn => Err(Refusal::AccountDisabled { secret, version }),
        Kind::Key | Kind::Account => Ok(()),
    }
}
