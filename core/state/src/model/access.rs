//! Defines the history of who could read which secrets. Since format 7.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::ids::{OperatorId, ServiceId};
use crate::model::operator::OperatorRole;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessHistory {
    /// The periods that last. Has no subject without one.
    pub open: BTreeMap<Subject, Vec<Period>>,
    /// Numbered in the order of their ends.
    pub ended: BTreeMap<u64, Period>,
    /// Periods that ended until then may be missing. 0 if none is.
    pub complete_since_ms: i64,
}

/// The object from which an access follows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    Operator(OperatorId),
    Service(ServiceId),
}

/// A time in which an access did not change.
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

/// All that decides what an operator can read, except for the shares of its team.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rights {
    pub name: String,
    pub role: OperatorRole,
    /// The name and the patterns of its team.
    pub team: Option<(String, Vec<String>)>,
    /// The patterns of a runner's token.
    pub secrets: Vec<String>,
    /// When its certificate or token ends.
    pub expires_ms: Option<i64>,
}

/// The grant of a secret to the service of a team that does not own the secret. All three are names, which still say
/// something after their objects are removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub team: String,
    pub service: String,
    pub secret: String,
}
