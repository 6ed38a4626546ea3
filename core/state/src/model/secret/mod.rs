//! Defines secrets: a name, a policy, and immutable versions with encrypted values.

mod versions;

use std::collections::{BTreeMap, BTreeSet};

use compact_str::CompactString;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::versions::Versions;
use crate::model::ids::{SecretId, ServiceId, VersionId};

/// A stable name with a policy and a list of immutable versions. A cluster can have very many secrets, so rarely used
/// fields are boxed, and short names are stored inline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret {
    pub id: SecretId,
    #[serde(deserialize_with = "crate::encoding::text::deserialize")]
    pub name: CompactString,
    pub labels: BTreeMap<String, String>,
    /// The number of the current version; `None` after that version is revoked.
    pub current: Option<u32>,
    /// The versions, oldest first. They are numbered from 1.
    pub versions: Versions,
    /// The age at which the current version is due for rotation; 0 means never.
    pub max_age_ms: u64,
    /// The number of superseded versions to keep for a rollback. Older ones are destroyed.
    pub keep_versions: u32,
    /// A worker that cannot reach a manager for this long erases the secret's files; 0 means never.
    pub lease_ms: u64,
    /// How long a superseded version is kept before it is destroyed. 0 means that there is no time limit.
    pub keep_ms: u64,
    /// Whether the worker expands the value as a template before it writes the secret's file.
    pub template: Template,
    /// How the next value is created once the current version has reached its maximum age.
    pub schedule: Option<Box<Schedule>>,
    /// Why the last scheduled rotation did not start, and when (Unix milliseconds).
    pub schedule_failure: Option<Box<(i64, String)>>,
    pub created_at_ms: i64,
    pub updated_at_ms: i64,
    /// Raft index of the last change, for optimistic concurrency control.
    pub version_index: u64,
}

/// Whether the value of a secret with these labels is confidential. A secret that holds something harmless, such as a
/// region, can opt out with `wardroom.sensitive=false`.
pub fn is_sensitive(labels: &BTreeMap<String, String>) -> bool {
    labels.get("wardroom.sensitive").is_none_or(|value| value != "false")
}

impl Secret {
    pub(crate) fn current_version(&self) -> Option<&Version> {
        self.versions.get(&self.current?)
    }

    /// Whether the secret needs attention: its newest version was rolled back, its schedule could not create a new
    /// value, or the revocation of one of its versions is unfinished.
    pub(crate) fn has_problem(&self) -> bool {
        let has_newest_failed = self.versions.values().next_back().is_some_and(|newest| {
            newest.state == VersionState::Failed || self.current.is_some_and(|current| current < newest.number)
        });
        has_newest_failed
            || self.schedule_failure.is_some()
            || self.versions.values().any(|version| version.state == VersionState::Revoked)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Template {
    /// The file contains the unchanged value.
    #[default]
    None,
    /// The value is a template in Go's language, which the worker expands like Docker's `golang` driver.
    Golang,
}

/// How the next value of a secret is created automatically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Schedule {
    /// The leader generates this number of characters of `[A-Za-z0-9]`.
    Generate(u32),
    /// The new value is the output of the program with this name in the leader's hooks directory.
    Hook(String),
    /// The value is fetched from a source, which is an external system such as Vault. `from` has the form `SOURCE:PATH`
    /// or `SOURCE:PATH#FIELD`.
    Follow {
        from: String,
        /// How often the source is polled for a changed value. 0 means that it is not polled, because it creates a new
        /// value on every request, as a database does.
        every_ms: u64,
    },
}

impl Schedule {
    /// Whether this schedule depends on the secret's maximum age to decide when to create the next value. Only a
    /// schedule that polls a source does not.
    pub fn rotates_by_age(&self) -> bool {
        !matches!(self, Self::Follow { every_ms: 1.., .. })
    }

    /// Whether creating the next value may change something outside the cluster, such as a database account.
    pub fn may_change_other_systems(&self) -> bool {
        matches!(self, Self::Hook(_) | Self::Follow { every_ms: 0, .. })
    }
}

/// One version of a secret. Its value never changes, but is deleted when the version is revoked or destroyed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    pub id: VersionId,
    pub number: u32,
    /// The version's name in Docker: `db_password` for the first, then `db_password_v2` and so on.
    #[serde(deserialize_with = "crate::encoding::text::deserialize")]
    pub name: CompactString,
    /// Size of the plaintext in bytes.
    pub size: u32,
    pub state: VersionState,
    pub state_since_ms: i64,
    pub created_at_ms: i64,
    #[serde(deserialize_with = "crate::encoding::text::deserialize")]
    pub created_by: CompactString,
    /// The encrypted value together with its data key; `None` once the version is revoked or destroyed.
    pub encrypted: Option<EncryptedValue>,
    /// The digest that a worker must send in its receipt to prove that it has this value. It is an HMAC-SHA256 of the
    /// plaintext under the version's receipt key.
    pub receipt_digest: [u8; 32],
    /// An HMAC-SHA256 of the plaintext, under a key that all versions of the secret share. It shows whether two
    /// versions have the same value, without revealing the value.
    pub fingerprint: [u8; 32],
}

impl Version {
    /// Whether this version was superseded or rolled back, and still has its value.
    pub fn is_old(&self) -> bool {
        matches!(self.state, VersionState::Superseded | VersionState::Failed) && self.encrypted.is_some()
    }
}

/// An encrypted value. `wardroom-keys` encrypts and decrypts it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncryptedValue {
    /// The wrapped key followed by the ciphertext. One allocation for both saves memory.
    bytes: Box<[u8]>,
    key_length: u32,
    /// Four bytes that identify the data key without revealing it.
    pub key_check: [u8; 4],
}

impl EncryptedValue {
    pub fn new(wrapped_key: &[u8], ciphertext: &[u8], key_check: [u8; 4]) -> Self {
        let key_length = u32::try_from(wrapped_key.len()).expect("a wrapped key has 72 bytes");
        Self { bytes: [wrapped_key, ciphertext].concat().into(), key_length, key_check }
    }

    /// The version's data key, wrapped under the cluster's master key.
    pub fn wrapped_key(&self) -> &[u8] {
        &self.bytes[..self.key_length as usize]
    }

    /// The value, encrypted under the data key.
    pub fn ciphertext(&self) -> &[u8] {
        &self.bytes[self.key_length as usize..]
    }
}

/// A wrapper that is encoded as one byte string instead of byte by byte.
#[derive(Serialize, Deserialize)]
#[serde(bound(serialize = "T: AsRef<[u8]>", deserialize = "T: From<Vec<u8>>"))]
struct Bytes<T>(#[serde(with = "crate::encoding::bytes")] T);

impl Serialize for EncryptedValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (Bytes(self.wrapped_key()), Bytes(self.ciphertext()), self.key_check).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for EncryptedValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        type Parts = (Bytes<Vec<u8>>, Bytes<Vec<u8>>, [u8; 4]);
        let (Bytes(wrapped_key), Bytes(ciphertext), key_check) = Parts::deserialize(deserializer)?;
        Ok(Self::new(&wrapped_key, &ciphertext, key_check))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum VersionState {
    Current,
    Superseded,
    /// The version was revoked and its value deleted, but an erasure or the retire hook is still pending.
    Revoked,
    /// The value is deleted and no erasure is pending. Unconfirmed copies may still exist.
    Destroyed,
    /// The rotation to this version was rolled back.
    Failed,
}

impl VersionState {
    /// Whether a version in this state has lost its encrypted value.
    pub(crate) fn is_without_value(self) -> bool {
        matches!(self, Self::Revoked | Self::Destroyed)
    }
}

/// An old version of a secret, with the time at which it is due to be destroyed. Values of this type sort by that time.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExpiringVersion {
    pub expires_at_ms: i64,
    pub secret: SecretId,
    pub version: u32,
}

/// The expiry date of a version's value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValueExpiry {
    pub at_ms: i64,
    /// If the value is a certificate, the names that it was issued for.
    pub names: Vec<String>,
}

/// A secret's retire hook: a program that revokes the secret's replaced values at the provider that issued them.
///
/// A version is destroyed once the hook has succeeded for it. So an old version that still has its value is normally
/// waiting for the hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireHook {
    pub name: String,
    /// The versions that the hook does not retire, because they were replaced before the secret got a hook.
    pub exempt: BTreeSet<u32>,
    /// The last run of the hook for each version number. Only `apply::legacy` adds entries; later formats record the
    /// runs in the version's `Credential`.
    pub attempts: BTreeMap<u32, RetireAttempt>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireAttempt {
    /// Whether the hook is running for this version. While it runs, the value cannot become current again, and no
    /// service can be pinned to it.
    pub is_running: bool,
    pub failures: u32,
    /// When the retire hook last failed for this version. `error` has the reason.
    pub failed_at_ms: i64,
    pub error: String,
}

/// Another version, of any secret, that has the value or a key of `version`, which was revoked or told to be erased.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SharedValue {
    pub version: u32,
    pub other_secret: SecretId,
    pub other_version: u32,
}

/// A password or key of `version`, by which it is recognized in a new value after the version is destroyed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ErasedKey {
    /// It is the same in all secrets.
    pub fingerprint: [u8; 32],
    pub version: u32,
}

/// A text in a service's spec that contained `version`, when that was to be revoked, erased or withdrawn.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SharedSetting {
    pub version: u32,
    pub service: ServiceId,
    /// It is kept only as long as the spec, or the previous spec, has it.
    pub text: String,
}
