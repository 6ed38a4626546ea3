//! Caches what the Keys screen has computed from all secrets, nodes and operators.

use wardroom_api::audit::UnlockKeyForm;
use wardroom_api::v1::Role;
use wardroom_view::key_changes::KeyChange;

#[derive(Debug, Default)]
pub struct KeyCache {
    /// How many secret versions still have a stored value. Each value is encrypted with its own key, so this is also
    /// the number of those keys.
    pub version_keys: usize,
    /// The number of secrets that have a current value. Configs are not secret, so they do not count.
    pub secret_count: usize,
    /// Whether the current unlock key was last handed out in one piece or split into shares, according to the audit
    /// log.
    pub unlock_key_form: Option<UnlockKeyForm>,
    pub thefts: Vec<Theft>,
    pub certificates: Vec<Certificate>,
    pub changes: Vec<KeyChange>,
}

/// One "what if this is stolen" row on the Keys screen: the item, the secrets it would expose, and what to do about it.
#[derive(Debug)]
pub struct Theft {
    pub item: StolenItem,
    pub name: String,
    pub opens: Opens,
    pub reason: String,
    pub fix: TheftAdvice,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StolenItem {
    Disk,
    UnlockKey,
    DiskAndKey,
    Backup,
    BackupAndKey,
    /// A stolen worker machine, identified by its node id.
    Worker(String),
    /// The certificate of a person or the token of a runner, identified by the operator's id.
    Operator(String),
    JoinToken(Role),
}

/// How many secrets a thief could read after stealing one item, such as a manager's disk or a join token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opens {
    Nothing,
    Unknown,
    Exactly(usize),
    UpTo(usize),
    /// The thief can read every secret in a stolen backup. Contains the number of current values in it, if known.
    Backup(Option<usize>),
    Everything,
}

#[derive(Debug)]
pub struct TheftAdvice {
    /// Whether the advice helps only if it is followed before a theft, as opposed to repairing the damage afterwards.
    pub is_preventive: bool,
    pub steps: &'static str,
    /// The command line that carries out the first of the advised `steps`.
    pub command: Option<String>,
}

/// One row of the list of certificates: a certificate or a runner's token, or a group of equivalent ones.
#[derive(Debug)]
pub struct Certificate {
    pub key: String,
    pub name: String,
    pub kind: CertificateKind,
    /// The ids of the nodes or operators that hold these certificates or tokens.
    pub holders: Vec<String>,
    /// The earliest expiry date, or 0 if the certificates do not expire or the date is not reported.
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
