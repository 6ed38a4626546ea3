//! Defines the changes of [`crate::model::team::Teams`]. Since format 6.

use serde::{Deserialize, Serialize};

use crate::model::ids::OperatorId;
use crate::model::operator::OperatorRole;

/// As with commands, a new meaning is a new variant at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TeamChange {
    /// Creates a team.
    Create { name: String, patterns: Vec<String> },
    /// Removes patterns from a team, then adds others.
    Update { name: String, add: Vec<String>, remove: Vec<String> },
    /// Removes a team without members.
    Remove { name: String },
    /// Puts an operator into a team, or into none.
    SetTeam { operator: OperatorId, team: Option<String> },
    /// Lets a Unix user be this operator at the managers' sockets.
    SetUnixUser { operator: OperatorId, user: String },
    /// Changes the role of a Unix user. The role of any other operator is in its certificate.
    SetRole { operator: OperatorId, role: OperatorRole },
    /// Sets whether users of the socket's group are admins unless an operator names them.
    AllowGroupAdmins { allowed: bool },
}
