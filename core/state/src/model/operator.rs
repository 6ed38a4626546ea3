//! Defines operators: people and programs with a client certificate of their own.

use serde::{Deserialize, Serialize};

use crate::model::ids::OperatorId;
use crate::model::node::Certificate;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operator {
    pub id: OperatorId,
    /// The name, which is unique regardless of letter case.
    pub name: String,
    pub role: OperatorRole,
    pub certificate: Certificate,
    pub created_at_ms: i64,
    pub created_by: String,
    pub version_index: u64,
}

/// The rights of an operator. `Admin` includes those of `Operator`, which includes those of `Viewer`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperatorRole {
    Viewer,
    Operator,
    Admin,
    /// An operator without a certificate. It has a token instead, with which short-lived workers such as CI jobs join
    /// the cluster; see [`crate::model::runner`].
    Runner,
}

impl OperatorRole {
    /// `viewer`, `operator`, `admin` or `runner`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
            Self::Runner => "runner",
        }
    }
}
