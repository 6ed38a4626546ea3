//! Defines credentials: values that work at another system until wardroom withdraws them there. Since format 8.
//!
//! A database account and a key with a retire hook have the same life cycle:
//!
//! ```text
//! InUse -> Unused -> Disabled (accounts only) -> Closed
//! ```
//!
//! A record stays for as long as its version is listed, so that a withdrawn value is recognized. One that is not closed
//! also outlives its secret.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::model::ids::{SecretId, VersionId};
use crate::model::secret::EncryptedValue;

const FIRST_WAIT_MS: i64 = 5_000;
const MINUTE_MS: i64 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CredentialKey {
    pub secret: SecretId,
    pub version: u32,
    /// A secret from a database can have a retire hook, too.
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    Account,
    Key,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub secret_name: String,
    pub identity: Identity,
    pub stage: Stage,
    /// When the stage began.
    pub since_ms: i64,
    /// Why the next step waits, as the leader has last found it.
    pub uses: Vec<Use>,
    /// The version was revoked or its secret removed, so the programs that use it are not waited for.
    pub is_revoked: bool,
    /// The leader has begun a step. The value may have stopped working, so nothing may begin to use it.
    pub is_running: bool,
    pub failure: Option<StepFailure>,
    /// The value of a revoked version, until the retire hook has received it.
    pub kept: Option<KeptValue>,
}

/// What the other system knows the credential by.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Identity {
    Account {
        /// `SOURCE:ROLE`, as in the secret's schedule.
        from: String,
        /// One of the role's two accounts, or both once the whole secret is revoked.
        names: BTreeSet<String>,
        /// The role's other account.
        others: BTreeSet<String>,
    },
    /// The fingerprint of the value without what `--trim` removes, because a hook may trim it, too.
    Key([u8; 32]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    InUse,
    Unused,
    /// The account cannot log in, but its sessions may be open.
    Disabled,
    /// The account's sessions have ended, or the retire hook has succeeded.
    Closed,
    /// An admin has given up on the remaining steps.
    WrittenOff,
}

/// One reason why a credential must keep working.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Use {
    /// The current version has the same key or account.
    Current {
        version: u32,
    },
    /// The cluster was restored, and the one that wrote the backup may still run.
    OldCluster,
    Rotation,
    /// The old value may be the only one that works.
    FailedRotation,
    Pin {
        service: String,
    },
    PreviousPin {
        service: String,
    },
    NodeDown {
        hostname: String,
    },
    /// A task that has the file, or that is stopping.
    Task {
        service: String,
    },
    /// A running program has read it last.
    Read(Program),
    /// Nobody knows whether a running program has read it.
    MaybeRead(Program),
    /// A program has the new account without a restart, and may have connections or processes with the old one.
    Connections {
        program: Program,
        until_ms: i64,
    },
    RenderedFile {
        place: String,
    },
    SwarmService {
        name: String,
    },
    SwarmNode {
        hostname: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Program {
    pub service: String,
    /// Whether `service update --force` restarts it.
    pub is_restartable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFailure {
    pub count: u32,
    pub first_at_ms: i64,
    pub last_at_ms: i64,
    pub error: String,
    /// The statement with which an admin can do the step. Empty for a hook.
    pub sql: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptValue {
    pub version: VersionId,
    pub encrypted: EncryptedValue,
    /// The version was shredded. The managers need new DEKs again once this copy is deleted.
    pub is_shredded: bool,
}

impl Identity {
    pub fn kind(&self) -> Kind {
        match self {
            Self::Account { .. } => Kind::Account,
            Self::Key(_) => Kind::Key,
        }
    }

    /// Whether withdrawing one of the two affects the other.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Account { from, names, .. }, Self::Account { from: other_from, names: other_names, .. }) => {
                is_same_role(from, other_from) && !names.is_disjoint(other_names)
            }
            _ => self == other,
        }
    }

    /// Whether withdrawing this one withdraws all of the other.
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Account { names, .. }, Self::Account { names: other_names, .. }) => {
                self.overlaps(other) && names.is_superset(other_names)
            }
            _ => self == other,
        }
    }

    /// `SOURCE:ROLE` of an account.
    pub fn source_path(&self) -> Option<&str> {
        match self {
            Self::Account { from, .. } => Some(from),
            Self::Key(_) => None,
        }
    }

    /// The account that the version was issued for. The role's other one may not even exist.
    pub fn issued_accounts(&self) -> Vec<&str> {
        match self {
            Self::Account { names, others, .. } if !names.is_subset(others) => {
                names.difference(others).map(String::as_str).collect()
            }
            _ => self.accounts(),
        }
    }

    /// The accounts to withdraw. None for a key.
    pub fn accounts(&self) -> Vec<&str> {
        match self {
            Self::Account { names, .. } => names.iter().map(String::as_str).collect(),
            Self::Key(_) => Vec::new(),
        }
    }
}

/// Compares two paths at database sources without their formats. The names of sources are not case-sensitive.
pub fn is_same_role(one: &str, other: &str) -> bool {
    let role = |from: &str| from.split('#').next().unwrap_or_default().to_lowercase();
    role(one) == role(other)
}

impl Credential {
    /// Whether wardroom still has a step to do, now or once the version is replaced.
    pub fn is_open(&self) -> bool {
        self.stage < Stage::Closed
    }

    /// Whether the value is still accepted for new logins or requests, as far as wardroom knows.
    pub fn works(&self) -> bool {
        self.stage < Stage::Disabled
    }

    /// When a failed step is tried again. The wait doubles up to a limit, which is short while a password that should
    /// be gone still works.
    pub fn retry_at_ms(&self) -> Option<i64> {
        let failure = self.failure.as_ref()?;
        let is_urgent = self.is_revoked || self.identity.kind() == Kind::Account;
        let longest_ms = if is_urgent && self.works() { MINUTE_MS } else { 60 * MINUTE_MS };
        let wait_ms = FIRST_WAIT_MS.saturating_mul(2_i64.saturating_pow(failure.count.saturating_sub(1)));
        Some(failure.last_at_ms.saturating_add(wait_ms.min(longest_ms)))
    }
}

impl Use {
    /// Whether it ends within seconds, without anybody's help.
    pub fn is_passing(&self) -> bool {
        matches!(self, Self::Rotation | Self::Task { .. })
    }
}
