//! Defines why the access rules refuse a call.

/// Why a caller may not make a call. The text is sent to the caller and recorded in the audit log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Denial {
    #[error("Permission denied: no rule allows {method}")]
    NoRule { method: String },
    #[error("Permission denied: {caller} may not {action}; {requirement}")]
    WrongRole { caller: String, action: String, requirement: &'static str },
    /// An operator tried to run a program on a manager, which by default only admins may do.
    #[error("{0}; alternatively, an admin can allow it with `wardroom swarm update --operators-on-managers`")]
    OperatorOnManager(#[source] Box<Denial>),
    #[error("Permission denied: {member} may not {action}: {reason}")]
    OutsideTeam { member: String, action: String, reason: String },
    #[error(
        "Permission denied: Unix user {user} has no role in this cluster; an admin can assign one with `wardroom \
         operator add NAME --role viewer --unix-user USER`"
    )]
    UnixUserWithoutRole { user: String },
    #[error(
        "Permission denied: this manager does not know the name of the Unix user with {user}, so it cannot find the \
         user's role; add the user to /etc/passwd, or use an operator's certificate"
    )]
    UnixUserWithoutName { user: String },
    #[error("Permission denied: manager {id} is not listed here and may not forward calls")]
    UnlistedForwarder { id: String },
    #[error("Permission denied: operator {name} was removed or renewed")]
    OperatorRemoved { name: String },
    #[error("Permission denied: node {id} was removed from swarm")]
    NodeRemoved { id: String },
    #[error("Permission denied: node {id} {}", wardroom_api::LEFT_BEHIND)]
    OldManager { id: String },
}

impl Denial {
    /// Appends a remark to the reason of an [`Self::OutsideTeam`] denial. Other denials are returned unchanged.
    pub(crate) fn with_remark(mut self, remark: &str) -> Self {
        if let Self::OutsideTeam { reason, .. } = &mut self {
            *reason = format!("{reason}; {remark}");
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use wardroom_api::audit::DeniedCall;
    use wardroom_api::{CallError, Cause};

    use super::*;

    #[test]
    fn a_node_recognises_its_removal() {
        let denial = Denial::NodeRemoved { id: "n1".into() };
        assert_eq!(CallError::PermissionDenied(denial.to_string()).cause(), Some(Cause::NodeRemoved));
        let denial = Denial::OldManager { id: "n1".into() };
        assert_eq!(CallError::PermissionDenied(denial.to_string()).cause(), Some(Cause::NodeLeftBehind));
    }

    #[test]
    fn clients_find_the_forbidden_action_in_the_record_of_a_denial() {
        let action = || "remove secrets".to_owned();
        let role = Denial::WrongRole {
            caller: "viewer ada".into(),
            action: action(),
            requirement: "this requires the admin role",
        };
        let team = Denial::OutsideTeam { member: "ada".into(), action: action(), reason: "db has no team".into() };
        for denial in [Denial::OperatorOnManager(Box::new(role.clone())), role, team] {
            let recorded = DeniedCall { reason: &denial.to_string(), count: 2 }.to_string();
            assert_eq!(DeniedCall::parse(&recorded).forbidden_action(), Some("remove secrets"), "{recorded}");
        }
    }
}
