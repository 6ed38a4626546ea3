//! Defines credentials: values that work at another system until wardroom withdraws them there. Since format 8.
//!
//! A database account and a key with a retire hook have the same life cycle:
//!
//! ```text
//! InUse -> Unused -> Disabled (accounts only) -> Closed
//! ```
//!
//! A record is kept for as long as its secret lists the version, so that a withdrawn value is recognized if it is used
//! again. A record that still has a step to do also outlives its secret.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::model::ids::{SecretId, VersionId};
use crate::model::secret::EncryptedValue;

const FIRST_RETRY_DELAY_MS: i64 = 5_000;
const MINUTE_MS: i64 = 60_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CredentialKey {
    pub secret: SecretId,
    pub version: u32,
    /// One version can have both kinds, because a secret from a database can also have a retire hook.
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// A database account, which is withdrawn by disabling it and ending its sessions.
    Account,
    /// A key at a provider, which is withdrawn by running the secret's retire hook.
    Key,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub secret_name: String,
    pub identity: Identity,
    pub stage: Stage,
    /// When the stage began.
    pub since_ms: i64,
    /// What still uses the credential and delays its next step, as the leader last found it.
    pub uses: Vec<Use>,
    /// Whether the version was revoked or its secret removed. The withdrawal then does not wait for programs.
    pub is_revoked: bool,
    /// Whether the leader has begun a step. The value may already have stopped working, so nothing may start to use it.
    pub is_running: bool,
    pub failure: Option<StepFailure>,
    /// A copy of a revoked key, which is retained until the retire hook has succeeded or is given up.
    pub retained_value: Option<RetainedValue>,
}

/// Identifies a credential at the other system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Identity {
    Account {
        /// `SOURCE:ROLE`, as in the secret's schedule.
        from: String,
        /// The accounts to withdraw: one of the role's two accounts, or both once the whole secret is revoked.
        names: BTreeSet<String>,
        /// The role's other account.
        others: BTreeSet<String>,
    },
    /// The fingerprint of the trimmed value (see `--trim`), because a hook may treat values that differ only in
    /// whitespace as the same key.
    Key([u8; 32]),
}

/// How far the withdrawal of a credential has got. The stages are compared by their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    InUse,
    Unused,
    /// The account cannot log in, but its sessions may be open.
    Disabled,
    /// The account's sessions have ended, or the retire hook has succeeded.
    Closed,
    /// An admin has given up on the remaining steps, so the credential may still work.
    WrittenOff,
}

/// One reason why a credential must keep working.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Use {
    /// The current version has the same key or account.
    Current { version: u32 },
    /// The cluster was restored from a backup, and the cluster that wrote the backup may still run.
    OldCluster,
    /// A rotation of the secret is running, or has only just finished.
    Rotation,
    /// The last rotation failed, so the old value may be the only one that works.
    FailedRotation,
    /// The service pins the version.
    Pin { service: String },
    /// The service's previous spec pins the version, so a rollback would return to it.
    PreviousPin { service: String },
    /// An unreachable node may still run a task with the version.
    NodeDown { hostname: String },
    /// A task of the service has the file, or is still stopping.
    Task { service: String },
    /// This is the last version that a running program has read.
    Read(Program),
    /// It is unknown whether a running program has read this version.
    MaybeRead(Program),
    /// A program got the new account without a restart, and may still have connections or processes that use the old
    /// one.
    Connections { program: Program, until_ms: i64 },
    /// `wardroom render` has written the value into a file.
    RenderedFile { location: String },
    /// A service in a Docker Swarm still has the value.
    SwarmService { name: String },
    /// An unreachable node of a Docker Swarm may still run containers with the value.
    SwarmNode { hostname: String },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Program {
    pub service: String,
    /// Whether `service update --force` restarts it.
    pub is_restartable: bool,
}

/// The consecutive failures of a withdrawal step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFailure {
    pub count: u32,
    pub first_at_ms: i64,
    pub last_at_ms: i64,
    pub error: String,
    /// The SQL with which an admin can perform the step by hand. Empty for a hook.
    pub sql: String,
}

/// The encrypted value of a revoked version, which the retire hook needs as its input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedValue {
    pub version: VersionId,
    pub encrypted: EncryptedValue,
    /// Whether the version was shredded. If so, the managers need new DEKs again once this copy is deleted.
    pub is_shredded: bool,
}

impl Identity {
    pub fn kind(&self) -> Kind {
        match self {
            Self::Account { .. } => Kind::Account,
            Self::Key(_) => Kind::Key,
        }
    }

    /// Whether the two are the same key or share an account, so that withdrawing one affects the other.
    pub fn overlaps(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Account { from, names, .. }, Self::Account { from: other_from, names: other_names, .. }) => {
                is_same_role(from, other_from) && !names.is_disjoint(other_names)
            }
            _ => self == other,
        }
    }

    /// Whether withdrawing this credential also withdraws `other` completely.
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Account { names, .. }, Self::Account { names: other_names, .. }) => {
                self.overlaps(other) && names.is_superset(other_names)
            }
            _ => self == other,
        }
    }

    /// The `SOURCE:ROLE` path of an account; `None` for a key.
    pub fn source_path(&self) -> Option<&str> {
        match self {
            Self::Account { from, .. } => Some(from),
            Self::Key(_) => None,
        }
    }

    /// The accounts to withdraw, without the role's other account, which may not even exist. If only that one is left,
    /// it is returned.
    pub fn issued_accounts(&self) -> Vec<&str> {
        match self {
            Self::Account { names, others, .. } if !names.is_subset(others) => {
                names.difference(others).map(String::as_str).collect()
            }
            _ => self.accounts(),
        }
    }

    /// The names of the accounts to withdraw. Empty for a key.
    pub fn accounts(&self) -> Vec<&str> {
        match self {
            Self::Account { names, .. } => names.iter().map(String::as_str).collect(),
            Self::Key(_) => Vec::new(),
        }
    }
}

/// Whether two `SOURCE:ROLE#FORMAT` paths refer to the same database role. The format and the letter case are ignored.
pub fn is_same_role(one: &str, other: &str) -> bool {
    normalized_role(one) == normalized_role(other)
}

fn normalized_role(path: &str) -> String {
    path.split('#').next().unwrap_or_default().to_lowercase()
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

    /// Whether the credential works, and is neither revoked nor being withdrawn. Only such a credential may be current,
    /// and its users must be waited for.
    pub(crate) fn must_keep_working(&self) -> bool {
        self.works() && !self.is_revoked && !self.is_running
    }

    /// When a failed step is tried again. The delay doubles with each failure, up to an hour. The limit is only a
    /// minute while an old account or a revoked key still works.
    pub fn retry_at_ms(&self) -> Option<i64> {
        let failure = self.failure.as_ref()?;
        let is_urgent = self.works() && (self.is_revoked || self.identity.kind() == Kind::Account);
        let max_delay_ms = if is_urgent { MINUTE_MS } else { 60 * MINUTE_MS };
        let backoff_factor = 2_i64.saturating_pow(failure.count.saturating_sub(1));
        let delay_ms = FIRST_RETRY_DELAY_MS.saturating_mul(backoff_factor).min(max_delay_ms);
        Some(failure.last_at_ms.saturating_add(delay_ms))
    }
}

impl Use {
    /// Whether this use normally ends by itself within seconds.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Rotation | Self::Task { .. })
    }
}
