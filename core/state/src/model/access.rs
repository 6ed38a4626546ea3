//! Defines the history of who could read which secrets, and when.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::ids::{OperatorId, ServiceId};
use crate::model::operator::OperatorRole;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessHistory {
    /// The periods of access that are still going on, for each operator or service. An operator or service without such
    /// a period has no entry.
    pub open: BTreeMap<Subject, Vec<Period>>,
    /// The periods that have ended, numbered in the order in which they ended.
    pub ended: BTreeMap<u64, Period>,
    /// The time from which the history is complete. Periods that ended earlier may be missing. 0 means that nothing is
    /// missing.
    pub complete_since_ms: i64,
}

/// What an entry in the access history is about: an operator, who has rights, or a service, which lets its team read
/// the secrets that the service uses.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    Operator(OperatorId),
    Service(ServiceId),
}

/// A span of time during which an operator had the same rights, or a secret was shared with a team. `until_ms` is
/// `None` while the period is still going on.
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
    /// The name of the operator's team, and the name patterns that say what the team owns. `None` if the operator is in
    /// no team.
    pub team: Option<(String, Vec<String>)>,
    /// If the operator has the runner role, the name patterns of the secrets that its token can fetch. Otherwise empty.
    pub secrets: Vec<String>,
    /// When the operator's certificate or token expires; `None` if it never does.
    pub expires_ms: Option<i64>,
}

/// A secret that is shared with a team: the team does not own the secret, but one of the team's services uses it.
///
/// The fields are names instead of ids, so that the history stays readable after the team, service or secret is
/// removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub team: String,
    pub service: String,
    pub secret: String,
}
