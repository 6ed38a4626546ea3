//! Defines the changes of a credential's record.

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
    /// Ends the waits after the failures of the secret's credentials.
    Retry {
        secret: SecretId,
    },
    /// Gives up on the remaining steps.
    WriteOff {
        keys: Vec<CredentialKey>,
        reason: String,
    },
}

/// How far one attempt has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepResult {
    /// The hook has failed, or the account could not be disabled.
    StillWorks {
        error: String,
        sql: String,
    },
    /// The account is disabled, but its sessions could not be ended.
    SessionsRemain {
        error: String,
        sql: String,
    },
    Closed {
        sessions: u32,
    },
}
