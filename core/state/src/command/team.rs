//! Defines the changes of [`crate::model::team::Teams`].

use serde::{Deserialize, Serialize};

use crate::model::ids::OperatorId;
use crate::model::operator::OperatorRole;

/// A change of teams or Unix users. Variants are encoded by their position, so new ones go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TeamChange {
    /// Creates a team that owns the secrets and services whose names match `patterns`, such as `shop_*`.
    Create { name: String, patterns: Vec<String> },
    /// Changes the patterns, such as `shop_*`, that say what a team owns. `remove` is applied before `add`.
    Update { name: String, add: Vec<String>, remove: Vec<String> },
    /// Removes a team. Refused while it has members.
    Remove { name: String },
    /// Moves an operator into a team, or out of its team.
    SetTeam { operator: OperatorId, team: Option<String> },
    /// Lets a Unix user act as this operator at the managers' local sockets.
    SetUnixUser { operator: OperatorId, user: String },
    /// Changes the role of a Unix user. The role of any other operator is in its certificate.
    SetRole { operator: OperatorId, role: OperatorRole },
    /// Sets whether users in the Unix group of a manager's local socket are admins, unless they have their own role.
    AllowGroupAdmins { allowed: bool },
}
