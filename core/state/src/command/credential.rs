//! Defines the changes of a credential's record.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::credential::{CredentialKey, Identity, Use};
use crate::model::ids::{SecretId, VersionId};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CredentialChange {
    /// Starts the record of a version, unless it has one. Only the leader can read the value to identify it.
    Track {
        secret: SecretId,
        version: VersionId,
        identity: Identity,
    },
    /// Records that a version differs from earlier ones only in what `--trim` removes, so that a leak concerns them
    /// all. `fingerprint` is that of the first of them.
    NoteSameValue {
        secret: SecretId,
        version: VersionId,
        fingerprint: [u8; 32],
    },
    /// Refuses the change that it is a part of if the key with this [`Identity::Key`] was retired.
    CheckNotRetired {
        secret: SecretId,
        key: [u8; 32],
    },
    /// Records why the next step waits.
    Wait {
        key: CredentialKey,
        uses: Vec<Use>,
    },
    /// The leader is about to withdraw the credential. Refused while a task or a service has the version.
    Begin {
        key: CredentialKey,
    },
    End {
        key: CredentialKey,
        result: StepResult,
    },
    /// Ends the waits after the failures of the secret's credentials. For a revoked secret, also takes up the accounts
    /// that were written off.
    Retry {
        secret: SecretId,
    },
    /// Gives up on the remaining steps.
    WriteOff {
        keys: Vec<CredentialKey>,
        reason: String,
    },
}

/// By account, the statement with which an admin can do a step.
pub type Statements = BTreeMap<String, String>;

/// How far one attempt has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepResult {
    /// The hook has failed, or the account could not be disabled.
    StillWorks {
        error: String,
        sql: Statements,
    },
    /// The account is disabled, but its sessions could not be ended.
    SessionsRemain {
        error: String,
        sql: Statements,
    },
    Closed {
        sessions: u32,
    },
}
