//! Says for each method whether it changes anything, who may call it, and what the member of a team may do with it.
//!
//! Managers authorize calls with this table, the console offers its actions from it, and clients learn from it whether
//! a lost answer leaves the outcome unknown. The crate does not compile if a method has no row in the table.

use crate::Rpc;

/// The access rules of one method.
#[derive(Clone, Copy, Debug)]
pub struct Rights {
    /// Whether the method changes anything. Adding an audit record does not count as a change.
    pub is_change: bool,
    pub callers: Callers,
    /// Describes the method as a phrase that can follow "may not". `None` for methods that only wardroom itself calls.
    pub action: Option<&'static str>,
}

/// Who may call a method. A role includes the higher roles, so `Viewers` also admits operators and admins.
///
/// The [`TeamRule`] further restricts callers who are members of a team. `Admins` has none, because an admin cannot be
/// in a team.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callers {
    Viewers(TeamRule),
    Operators(TeamRule),
    Admins,
    /// Admins who are connected to the machine's local socket, because the method affects that machine's daemon.
    LocalAdmins,
    /// Workers and managers.
    Nodes,
    Managers,
    /// Machines that want to join the cluster. These are callers without a certificate, but also existing nodes,
    /// because a node that joins again may still have its old certificate.
    Joiners,
}

/// Which requests of a method the member of a team may make. The manager's `auth/team_rules.rs` says which fields of
/// each request are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TeamRule {
    /// A team member may make any request. The method itself omits from its answer whatever the member may not see.
    AnyRequest,
    /// The team must own the existing secrets or configs that the request names.
    OwnSecrets,
    /// The team must own the existing services that the request names.
    OwnServices,
    /// The object names and the external stores' paths in the request must match the name patterns, such as `shop_*`,
    /// that define what the caller's team owns. The objects need not exist yet.
    OwnNames,
    /// The caller's team must own the config that the request names, or an admin must have granted that config to one
    /// of the team's services.
    OwnOrShared,
}

impl Rpc {
    /// Returns the access rules of this method.
    #[allow(clippy::match_same_arms, reason = "each method has a row of its own")]
    pub const fn rights(self) -> Rights {
        use Callers::{Admins, Joiners, LocalAdmins, Managers, Nodes, Operators, Viewers};
        use TeamRule::{AnyRequest, OwnNames, OwnOrShared, OwnSecrets, OwnServices};

        match self {
            Self::AddOperator => changes(Admins, "add operators"),
            Self::AddReceiver => changes(Admins, "add receivers of alerts"),
            Self::Backup => reads(Admins, "make backups"),
            Self::CheckDeployment => reads(Operators(OwnNames), "deploy stacks"),
            Self::ConfirmErasure => changes(Operators(OwnSecrets), "confirm the erasure of rendered files"),
            Self::CreateSecret => changes(Operators(OwnNames), "create secrets"),
            Self::CreateService => changes(Operators(OwnNames), "create services"),
            Self::CreateTeam => changes(Admins, "create teams"),
            Self::EnterTask => reads(Admins, "run programs in a task's container"),
            Self::GetJoinToken => reads(Admins, "see join tokens"),
            Self::GetUnlockKey => reads(Admins, "see the unlock key"),
            Self::KeepUnlockKey => changes(Admins, "confirm an unlock key"),
            Self::List => reads(Viewers(AnyRequest), "list the cluster's objects"),
            Self::Logs => reads(Operators(OwnServices), "read the output of tasks"),
            Self::MuteFinding => changes(Admins, "mute findings"),
            Self::PruneVersions => changes(Operators(OwnSecrets), "destroy old versions"),
            Self::ReadConfig => reads(Viewers(OwnOrShared), "read configs"),
            Self::RecordBackup => changes(Admins, "record backups"),
            // Even viewers may ask for a dry run, because each request inside it is authorized separately with this
            // table.
            Self::Rehearse => reads(Viewers(AnyRequest), "plan changes"),
            Self::RemoveNode => changes(Admins, "remove nodes"),
            Self::RemoveOperator => changes(Admins, "remove operators"),
            Self::RemoveReceiver => changes(Admins, "remove receivers of alerts"),
            Self::RemoveSecret => changes(Operators(OwnSecrets), "remove secrets"),
            Self::RemoveService => changes(Operators(OwnServices), "remove services"),
            Self::RemoveTeam => changes(Admins, "remove teams"),
            Self::ReportForwarding => changes(Viewers(AnyRequest), "forward audit records"),
            Self::RevokeSecret => changes(Operators(OwnSecrets), "revoke secrets"),
            Self::RollbackService => changes(Operators(OwnServices), "roll back services"),
            Self::RotateDek => changes(Admins, "rotate DEKs"),
            Self::RotateJoinToken => changes(Admins, "rotate join tokens"),
            Self::RotateRoot => changes(Admins, "rotate the root CA"),
            Self::RotateSecret => changes(Operators(OwnSecrets), "rotate secrets"),
            Self::RotateUnlockKey => changes(Admins, "rotate the unlock key"),
            Self::Scan => reads(Operators(AnyRequest), "search text for secret values"),
            Self::ScheduleBackups => changes(Admins, "schedule backups"),
            Self::Status => reads(Viewers(AnyRequest), "see the status of managers"),
            Self::SteerRotation => changes(Operators(OwnSecrets), "pause, resume or cancel rotations"),
            Self::StepDown => changes(Admins, "change the leader"),
            Self::TestReceiver => reads(Admins, "test receivers of alerts"),
            Self::TestSource => reads(Operators(OwnNames), "test sources"),
            // Operators may change only the networks. The method itself refuses any other change from them.
            Self::UpdateCluster => changes(Operators(OwnNames), "change the settings of the cluster"),
            Self::UpdateGrants => changes(Operators(OwnServices), "change which services may read a secret"),
            Self::UpdateMonitoring => changes(Admins, "change the settings of alerts"),
            Self::UpdateNode => changes(Admins, "change nodes"),
            Self::UpdateOperator => changes(Admins, "change operators"),
            Self::UpdateSecret => changes(Operators(OwnSecrets), "change secrets"),
            Self::UpdateService => changes(Operators(OwnServices), "change services"),
            Self::UpdateTeam => changes(Admins, "change teams"),
            Self::Watch => reads(Viewers(AnyRequest), "watch the cluster"),
            Self::WriteOffCopies => changes(Admins, "write off copies of a secret"),

            Self::Info => reads(LocalAdmins, "ask for the state of a daemon"),
            Self::Init => changes(LocalAdmins, "create a cluster"),
            Self::Join => changes(LocalAdmins, "let a machine join a cluster"),
            Self::Leave => changes(LocalAdmins, "let a machine leave its cluster"),
            Self::Restore => changes(LocalAdmins, "restore a backup"),
            Self::SelfTest => changes(LocalAdmins, "have a daemon test itself"),
            Self::CauseFault => changes(LocalAdmins, "cause faults"),
            Self::Close => changes(LocalAdmins, "lock a manager"),
            Self::GetLock => reads(LocalAdmins, "see the lock of a manager"),
            Self::Unlock => changes(LocalAdmins, "unlock a manager"),

            Self::Depart => internal(Nodes),
            Self::Renew => internal(Nodes),
            Self::Assignments => internal(Nodes),
            Self::Heartbeat => internal(Nodes),
            Self::LogRequests => internal(Nodes),
            Self::PublishLogs => internal(Nodes),
            Self::Report => internal(Nodes),
            Self::Session => internal(Nodes),
            Self::Admit => internal(Joiners),
            // The method refuses nodes that are not runners.
            Self::LendSecrets => internal(Nodes),
            Self::Elect => internal(Managers),
            Self::Follow => internal(Managers),
            Self::Keys => internal(Managers),
            Self::Note => internal(Managers),
            Self::Propose => internal(Managers),
            Self::Append => internal(Managers),
            Self::InstallSnapshot => internal(Managers),
            Self::Vote => internal(Managers),
        }
    }
}

const fn reads(callers: Callers, action: &'static str) -> Rights {
    Rights { is_change: false, callers, action: Some(action) }
}

const fn changes(callers: Callers, action: &'static str) -> Rights {
    Rights { is_change: true, callers, action: Some(action) }
}

/// Returns the rules for a method that only wardroom's own nodes call. We treat it as a change, so that a caller whose
/// answer gets lost does not assume that nothing happened.
const fn internal(callers: Callers) -> Rights {
    Rights { is_change: true, callers, action: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_these_methods_change_nothing() {
        let reads = Rpc::ALL.iter().filter(|rpc| !rpc.rights().is_change);
        assert_eq!(
            reads.map(|rpc| format!("{rpc:?}")).collect::<Vec<_>>().join(" "),
            "Backup CheckDeployment EnterTask GetJoinToken GetUnlockKey List Logs ReadConfig Rehearse Scan Status \
             TestReceiver TestSource Watch Info GetLock"
        );
    }
}
