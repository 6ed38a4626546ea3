//! Defines the commands that track the withdrawal of a credential, which is a database account or a key at an external
//! provider.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::credential::{CredentialKey, DatabaseCheck, Identity, Use};
use crate::model::ids::{SecretId, VersionId};
use crate::model::secret::{ErasedKey, SharedSetting, SharedValue};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CredentialChange {
    /// Starts to track the database account or key in a version, unless it is tracked already.
    ///
    /// The leader says which account or key that is, because the state machine cannot decrypt the value to find out.
    Track { secret: SecretId, version: VersionId, identity: Identity },
    /// Records that a version has the same value as earlier versions, apart from a byte order mark or a trailing
    /// newline (see `--trim`).
    ///
    /// A leak of one then counts as a leak of all. `fingerprint` is the fingerprint of the earliest of these versions.
    NoteSameValue { secret: SecretId, version: VersionId, fingerprint: [u8; 32] },
    /// Changes nothing, but is refused if the API key with this fingerprint (see [`Identity::Key`]) was revoked at its
    /// provider. That also refuses the other commands in the same `Command::All`.
    CheckNotRetired { secret: SecretId, key: [u8; 32] },
    /// Records what still uses the credential. Its withdrawal waits until these uses have ended.
    Wait { key: CredentialKey, uses: Vec<Use> },
    /// The leader is about to withdraw the credential. Refused while a task or a service has the version.
    Begin { key: CredentialKey },
    /// Records the result of the attempt to withdraw the credential that `Begin` announced.
    End { key: CredentialKey, result: StepResult },
    /// Lets the leader retry the secret's failed withdrawals at once. If the secret has no current version, also
    /// resumes the withdrawal of database accounts that an admin had given up on.
    Retry { secret: SecretId },
    /// Gives up on withdrawing these credentials, which may therefore keep working.
    WriteOff { keys: Vec<CredentialKey>, reason: String },

    // The changes from here on belong to format 9.
    /// Sets the least time for which the secret's credentials stay valid after they were replaced.
    SetRetireAfter { secret: SecretId, ms: u64 },
    /// Ends that time for an account, because the next rotation needs it.
    NoteNeeded { key: CredentialKey },
    /// Records which database has issued an account.
    NoteServer { key: CredentialKey, server: String },
    /// Records where the withdrawal of an account has had no effect.
    NoteUnreached { key: CredentialKey, unreached: Vec<String> },
    /// Records what the secret's database has answered. Refused if the secret has changed since `expected`.
    NoteCheck { secret: SecretId, check: DatabaseCheck, expected: u64 },
    /// Remembers a retired key, by a fingerprint that is the same in all secrets.
    NoteRetired { fingerprint: [u8; 32] },
    /// Records that other secrets have values of this one.
    NoteShared { secret: SecretId, values: Vec<SharedValue> },
    /// Records that settings of services contain values of this secret.
    NoteSettings { secret: SecretId, settings: Vec<SharedSetting> },
    /// Remembers the keys of versions that are about to be erased.
    NoteErased { secret: SecretId, keys: Vec<ErasedKey> },
}

impl CredentialChange {
    /// The oldest format that can encode the change.
    pub fn format(&self) -> u8 {
        match self {
            Self::Wait { uses, .. } => uses.iter().map(format_of_use).fold(8, u8::max),
            Self::SetRetireAfter { .. }
            | Self::NoteNeeded { .. }
            | Self::NoteServer { .. }
            | Self::NoteUnreached { .. }
            | Self::NoteCheck { .. }
            | Self::NoteRetired { .. }
            | Self::NoteShared { .. }
            | Self::NoteSettings { .. }
            | Self::NoteErased { .. } => 9,
            _ => 8,
        }
    }
}

fn format_of_use(reason: &Use) -> u8 {
    match reason {
        Use::InMemory { .. }
        | Use::LostCopy { .. }
        | Use::OtherSecret { .. }
        | Use::RemovedSecret { .. }
        | Use::Setting { .. }
        | Use::NoSuccessor
        | Use::TimeToGoBack { .. } => 9,
        _ => 8,
    }
}

/// For each database account name, the SQL statements that an admin can run to withdraw the account by hand.
pub type Statements = BTreeMap<String, String>;

/// The result of one attempt to disable a database account, or to revoke a key at its provider with a retire hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepResult {
    /// The retire hook failed to revoke the key, or the database account could not be disabled.
    StillWorks { error: String, sql: Statements },
    /// The account is disabled, but its sessions could not be ended.
    SessionsRemain { error: String, sql: Statements },
    /// The retire hook has revoked the key, or the database account is disabled and `sessions` sessions were ended.
    Closed { sessions: u32 },
}
