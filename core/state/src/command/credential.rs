//! Defines the changes of a credential's record.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::credential::{CredentialKey, Identity, Use};
use crate::model::ids::{SecretId, VersionId};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CredentialChange {
    /// Creates the record of a version's credential, unless it exists. The leader supplies the identity, because the
    /// state cannot decrypt the value.
    Track { secret: SecretId, version: VersionId, identity: Identity },
    /// Records that a version differs from earlier ones only in what `--trim` removes, so that a leak of one counts for
    /// all. `fingerprint` is that of the earliest of them.
    NoteSameValue { secret: SecretId, version: VersionId, fingerprint: [u8; 32] },
    /// Changes nothing, but refuses its group of commands if the key with this [`Identity::Key`] was retired.
    CheckNotRetired { secret: SecretId, key: [u8; 32] },
    /// Records what still uses the credential and delays its next step.
    Wait { key: CredentialKey, uses: Vec<Use> },
    /// The leader is about to withdraw the credential. Refused while a task or a service has the version.
    Begin { key: CredentialKey },
    /// Records the result of the step that `Begin` announced.
    End { key: CredentialKey, result: StepResult },
    /// Lets the leader retry the secret's failed steps at once. If the secret has no current version, also resumes the
    /// withdrawal of accounts that were written off.
    Retry { secret: SecretId },
    /// Gives up on the remaining steps.
    WriteOff { keys: Vec<CredentialKey>, reason: String },
}

/// For each account, the SQL with which an admin can perform a step by hand.
pub type Statements = BTreeMap<String, String>;

/// The result of one attempt to withdraw a credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepResult {
    /// The hook has failed, or the account could not be disabled.
    StillWorks { error: String, sql: Statements },
    /// The account is disabled, but its sessions could not be ended.
    SessionsRemain { error: String, sql: Statements },
    /// The hook has succeeded, or the account is disabled and this many of its sessions were ended.
    Closed { sessions: u32 },
}
