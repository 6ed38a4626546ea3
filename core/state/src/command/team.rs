//! Defines the changes of [`crate::model::team::Teams`]. Since format 6.

use serde::{Deserialize, Serialize};

use crate::model::ids::OperatorId;
use crate::model::operator::OperatorRole;

/// A change of teams or Unix users. Variants are encoded by their position, so new ones go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TeamChange {
    /// Creates a team.
    Create { name: String, patterns: Vec<String> },
    /// Removes patterns from a team, then adds others.
    Update { name: String, add: Vec<String>, remove: Vec<String> },
    /// Removes a team without members.
    Remove { name: String },
    /// Moves an operator into a team, or out of its team.
    SetTeam { operator: OperatorId, team: Option<String> },
    /// Lets a Unix user act as this operator at the managers' local sockets.
    SetUnixUser { operator: OperatorId, user: String },
    /// Changes the role of a Unix user. The role of any other operator is in its certificate.
    SetRole { operator: OperatorId, role: OperatorRole },
    /// Sets whether members of the socket's Unix group are admins if they have no role of their own.
    AllowGroupAdmins { allowed: bool },
}
