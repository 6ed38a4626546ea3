//! Defines credentials: secret values that give access to another system, such as a database, until wardroom withdraws
//! (invalidates) them there.
//!
//! A database account and a key with a retire hook have the same life cycle:
//!
//! ```text
//! InUse -> Unused -> Disabled (accounts only) -> Closed
//! ```
//!
//! The record of a credential is kept as long as its secret lists the version, so that wardroom recognizes a withdrawn
//! value if somebody tries to use it again.
//!
//! If the withdrawal is unfinished, the record even stays after the secret is removed.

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
    /// Whether this is the version's database account or its key. One version can have both, because a secret that
    /// comes from a database can also have a retire hook.
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// A database account, which is withdrawn by disabling it and ending its sessions.
    Account,
    /// A key at an external provider, such as an API key. It is withdrawn by running the secret's retire hook, a
    /// program that revokes the key at the provider.
    Key,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    pub secret_name: String,
    pub identity: Identity,
    pub stage: Stage,
    /// When the credential entered its current `stage`.
    pub since_ms: i64,
    /// What was still using the credential when the leader last checked. The withdrawal waits for these uses to end.
    pub uses: Vec<Use>,
    /// Whether the version was revoked or its secret was removed. If so, the credential is withdrawn even if programs
    /// still use it.
    pub is_revoked: bool,
    /// Whether the leader has begun to withdraw the credential and has not recorded the result yet. The value may
    /// already have stopped working, so nothing may start to use it.
    pub is_running: bool,
    pub failure: Option<StepFailure>,
    /// An encrypted copy of a revoked key. A revoke deletes the version's value, but the retire hook needs that value
    /// as its input. The copy stays until the hook succeeds or an admin gives up on it.
    pub retained_value: Option<RetainedValue>,
}

/// Says which database account or which key at an external provider a credential is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Identity {
    Account {
        /// The source and the database role that the account belongs to, written as `SOURCE:ROLE` like in the secret's
        /// schedule.
        from: String,
        /// The names of the accounts to withdraw. A database role has two accounts, which its versions use in turn.
        /// This is one of the two, or both once the whole secret is revoked.
        names: BTreeSet<String>,
        /// A database role has two accounts, which a secret's versions use in turn. This names the one that this
        /// version does not use.
        others: BTreeSet<String>,
    },
    /// A key, identified by the fingerprint of its value after trimming (see `--trim`). The value is trimmed because a
    /// retire hook may treat values that differ only in whitespace as the same key.
    Key([u8; 32]),
}

/// How far the withdrawal of a credential has progressed. The order of the variants matters, because code compares
/// stages with `<`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    InUse,
    /// The withdrawal has begun, but has not succeeded yet, so the value may still work.
    Unused,
    /// The database account can no longer log in, but its existing sessions may still be open.
    Disabled,
    /// The database account's sessions have ended, or the retire hook has revoked the key at its provider.
    Closed,
    /// An admin has given up on withdrawing the credential, so it may still work.
    WrittenOff,
}

/// One reason why a credential must keep working.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Use {
    /// The secret's current version contains the same key or database account.
    Current {
        version: u32,
    },
    /// This cluster was restored from a backup. The original cluster may still be running and using the credential.
    OldCluster,
    /// A rotation of the secret is running, or has only just finished.
    Rotation,
    /// The last rotation failed, so the old value may be the only one that works.
    FailedRotation,
    /// A service is pinned to the credential's version, that is, it asks for exactly that version.
    Pin {
        service: String,
    },
    /// The previous spec of a service is pinned to the credential's version, so rolling the service back would bring
    /// that version into use again.
    PreviousPin {
        service: String,
    },
    /// An unreachable node may still run a task with the version.
    NodeDown {
        hostname: String,
    },
    /// A task of the service has a file with the credential's version, or is still stopping.
    Task {
        service: String,
    },
    /// Recorded only by release 0.6, like the next two. [`Self::InMemory`] replaces them.
    Read(Program),
    MaybeRead(Program),
    Connections {
        program: Program,
        until_ms: i64,
    },
    /// `wardroom render` has written the value into a file.
    RenderedFile {
        location: String,
    },
    /// A service in a Docker Swarm still has the value.
    SwarmService {
        name: String,
    },
    /// An unreachable node of a Docker Swarm may still run containers with the value.
    SwarmNode {
        hostname: String,
    },

    // The uses from here on belong to format 9.
    /// There is no proof that the programs at `location` have dropped the value. A restart of `service` would be one.
    InMemory {
        location: String,
        service: Option<String>,
    },
    /// A removed node or a lost runner had the value, and its programs may still run.
    LostCopy {
        location: String,
    },
    /// A version of another secret has the same value, and is in use.
    OtherSecret {
        id: SecretId,
        name: String,
        version: u32,
    },
    /// The current value does not come from the credential's issuer, so the credential may be the only one that works.
    NoSuccessor,
    /// The secret's `--retire-after` is not over.
    TimeToGoBack {
        until_ms: i64,
    },
    /// The programs at `location` have got the same value from a secret that was removed.
    RemovedSecret {
        id: SecretId,
        version: u32,
        location: String,
    },
    /// A variable or argument of a service contains the value.
    Setting {
        location: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Program {
    pub service: String,
    /// Whether an operator can restart the program with `service update --force`.
    pub is_restartable: bool,
}

/// A series of consecutive failed attempts to withdraw a credential.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepFailure {
    pub count: u32,
    pub first_at_ms: i64,
    pub last_at_ms: i64,
    pub error: String,
    /// The SQL statements that an admin can run to finish the withdrawal by hand. Empty if it was a retire hook that
    /// failed.
    pub sql: String,
}

/// The encrypted value of a revoked version, which the retire hook needs as its input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedValue {
    pub version: VersionId,
    pub encrypted: EncryptedValue,
    /// Whether the version was shredded, that is, made unreadable on the managers' disks by replacing their DEKs.
    ///
    /// This copy is then on the disks under the new DEKs, so the DEKs must be replaced again once it is deleted.
    pub is_shredded: bool,
}

/// More facts about a database account, for which the stored form of [`Credential`] has no fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountNotes {
    /// The `HOST:PORT` of the database that has issued the account. Empty if it is not recorded.
    pub server: String,
    /// Whether the next rotation needs the account, so that it does not wait for `--retire-after`.
    pub is_needed: bool,
    /// Where the account may still have access after its withdrawal, each with what to do about it.
    pub unreached: Vec<String>,
}

/// The ways in which a secret's database differs from what wardroom has set. The default means none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseCheck {
    /// The accounts that were disabled, and can log in again.
    pub enabled_again: BTreeSet<String>,
    /// The version whose password is refused. Its account may have an earlier password again.
    pub refused_version: Option<u32>,
    /// Says that the role can log in by itself, and how to change that.
    pub role_login: Option<String>,
    /// Says that an account will not expire, and how to change that.
    pub expiry: Option<String>,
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
            (Self::Account { from: role, names, .. }, Self::Account { from: other_role, names: other_names, .. }) => {
                is_same_role(role, other_role) && !names.is_disjoint(other_names)
            }
            _ => self == other,
        }
    }

    /// Whether withdrawing this credential also withdraws `other` completely.
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Account { names, .. }, Self::Account { names: other_names, .. }) => {
                // The names alone could belong to another database role. `overlaps` rules that out.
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

    /// Returns the names of the database accounts to withdraw, leaving out the role's second account, which may never
    /// have been created.
    ///
    /// If the second account is the only one left to withdraw, it is returned after all.
    pub fn issued_accounts(&self) -> Vec<&str> {
        match self {
            Self::Account { names: to_withdraw, others: second_account, .. }
                if !to_withdraw.is_subset(second_account) =>
            {
                to_withdraw.difference(second_account).map(String::as_str).collect()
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
    /// Whether the credential has yet to be withdrawn completely, either now or after its version is replaced. That is
    /// false once it is closed or an admin has given up on it.
    pub fn is_open(&self) -> bool {
        self.stage < Stage::Closed
    }

    /// Whether the value is still accepted for new logins or requests, as far as wardroom knows.
    pub fn works(&self) -> bool {
        self.stage < Stage::Disabled
    }

    /// Whether the credential works, and is neither revoked nor being withdrawn.
    ///
    /// Only such a credential may belong to the current version, and it must not be withdrawn while something uses it.
    pub fn must_keep_working(&self) -> bool {
        self.works() && !self.is_revoked && !self.is_running
    }

    /// Whether an admin may give up on the withdrawal, because it fails or would never begin.
    pub fn can_be_written_off(&self) -> bool {
        self.failure.is_some() || self.uses.contains(&Use::NoSuccessor)
    }

    /// Returns when to retry a failed withdrawal, or `None` if there was no failure.
    ///
    /// The delay doubles with each failure, up to an hour. If a database account or a revoked key still works, the
    /// withdrawal is more urgent, and the delay is at most a minute.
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
