//! Keeps what the screen of the keys has gathered from all secrets, nodes and operators.

use wardroom_api::audit::UnlockKeyForm;
use wardroom_api::v1::Role;
use wardroom_view::key_changes::KeyChange;

#[derive(Debug, Default)]
pub struct KeyCache {
    /// The number of versions that have a value. Each has a key of its own.
    pub version_keys: usize,
    /// The number of secrets that have a current value. Configs are not secret, so they do not count.
    pub secrets: usize,
    /// Whether the current unlock key was last read whole or in shares, according to the audit records.
    pub unlock_key_form: Option<UnlockKeyForm>,
    pub thefts: Vec<Theft>,
    pub certificates: Vec<Certificate>,
    pub changes: Vec<KeyChange>,
}

/// Something that a thief could take, and what follows from that.
#[derive(Debug)]
pub struct Theft {
    pub item: Item,
    pub name: String,
    pub opens: Opens,
    pub reason: String,
    pub fix: Fix,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    Disk,
    UnlockKey,
    DiskAndKey,
    Backup,
    BackupAndKey,
    /// By the id of its node.
    Worker(String),
    /// The certificate of a person or the token of a runner, by the id of the operator.
    Operator(String),
    JoinToken(Role),
}

/// The secrets that a thief can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opens {
    Nothing,
    Unknown,
    Exactly(usize),
    UpTo(usize),
    /// All that a backup contains, with the number of current values among that if it is known.
    Backup(Option<usize>),
    Everything,
}

#[derive(Debug)]
pub struct Fix {
    /// Whether it has to be done before the theft.
    pub is_preventive: bool,
    pub steps: &'static str,
    /// The command of the first step.
    pub command: Option<String>,
}

/// One certificate or token of a runner, or several that do not differ.
#[derive(Debug)]
pub struct Certificate {
    pub key: String,
    pub name: String,
    pub kind: CertificateKind,
    /// The ids of the nodes or operators.
    pub holders: Vec<String>,
    /// The earliest expiry. 0 if there is none, or if it is not reported.
    pub expires_ms: i64,
    pub problem: Option<CertificateProblem>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CertificateKind {
    Root,
    Manager,
    Worker,
    Person,
    Runner,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateProblem {
    Expiring,
    NotValidYet,
    OlderRoot,
}
