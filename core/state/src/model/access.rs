//! Defines the history of who could read which secrets. Since format 7.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::ids::{OperatorId, ServiceId};
use crate::model::operator::OperatorRole;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessHistory {
    /// The periods that have not ended. A subject without any has no entry.
    pub open: BTreeMap<Subject, Vec<Period>>,
    /// The periods that have ended, numbered in the order in which they ended.
    pub ended: BTreeMap<u64, Period>,
    /// Periods that ended before this time may be missing. 0 if the history is complete.
    pub complete_since_ms: i64,
}

/// The operator or service that gives somebody access.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    Operator(OperatorId),
    Service(ServiceId),
}

/// A span of time during which an access stayed the same.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    pub access: Access,
    pub from_ms: i64,
    pub until_ms: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    Operator(Rights),
    Share(Share),
}

/// Everything that determines what an operator can read, except for the secrets that are shared with its team.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    pub name: String,
    pub role: OperatorRole,
    /// The name and the patterns of its team.
    pub team: Option<(String, Vec<String>)>,
    /// For a runner, the patterns of the secrets that its token allows.
    pub secrets: Vec<String>,
    /// When its certificate or token expires; `None` if it never does.
    pub expires_ms: Option<i64>,
}

/// The grant of a secret to a service whose team does not own that secret. It stores names instead of ids, so that it
/// stays readable after the objects are removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub team: String,
    pub service: String,
    pub secret: String,
}
