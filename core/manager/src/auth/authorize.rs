//! Decides which role may call which gRPC method; a method without a rule does not compile.

use wardroom_api::{METHODS, v1};
use wardroom_state::model::operator::OperatorRole::{Admin, Operator, Viewer};

use crate::auth::caller::{Caller, Identity};
use crate::auth::denial::Denial;
use crate::auth::team_rules::TeamRule;

/// Who may call a method.
#[derive(Clone, Copy)]
struct Access {
    admits: fn(&Identity) -> bool,
    /// What any other caller needs, as the end of the denial.
    requirement: &'static str,
}

/// An access that members of teams have, too.
#[derive(Clone, Copy)]
struct TeamAccess(Access);

/// The access to one gRPC method.
struct Rule {
    method: &'static str,
    access: Access,
    /// What the method does, in words that follow "may not". Empty if no person calls the method.
    action: &'static str,
}

impl Rule {
    /// The rule for a method that people call.
    const fn new(method: &'static str, access: Access, action: &'static str) -> Self {
        Self { method, access, action }
    }

    /// The rule for a method that members of teams call, whose request must have a rule for them.
    const fn for_teams<Request: TeamRule>(method: &'static str, access: TeamAccess, action: &'static str) -> Self {
        let _ = Request::check;
        Self::new(method, access.0, action)
    }

    /// The rule for a method that only programs call.
    const fn internal(method: &'static str, access: Access) -> Self {
        Self::new(method, access, "")
    }
}

/// Methods that concern one machine's daemon can be called on that machine only.
const MACHINE: Access = Access {
    admits: |caller| matches!(caller, Identity::Local(_)),
    requirement: "only admins may, at the socket of that machine",
};
const ADMINS: Access = Access {
    admits: |caller| matches!(caller, Identity::Local(_) | Identity::Operator(Admin, _)),
    requirement: "only admins may",
};
const OPERATORS: TeamAccess = TeamAccess(Access {
    admits: |caller| matches!(caller, Identity::Local(_) | Identity::Operator(Admin | Operator, _)),
    requirement: "only operators and admins may",
});
const VIEWERS: TeamAccess = TeamAccess(Access {
    admits: |caller| matches!(caller, Identity::Local(_) | Identity::Operator(Admin | Operator | Viewer, _)),
    requirement: "only viewers, operators and admins may",
});
const NODES: Access = Access {
    admits: |caller| matches!(caller, Identity::Worker(_) | Identity::Manager(_)),
    requirement: "use a node certificate of this cluster",
};
const MANAGERS: Access =
    Access { admits: |caller| matches!(caller, Identity::Manager(_)), requirement: "use a manager's certificate" };
/// A node that joins again may still have a certificate.
const JOINERS: Access = Access {
    admits: |caller| matches!(caller, Identity::Nobody | Identity::Worker(_) | Identity::Manager(_)),
    requirement: "only joining nodes may call it",
};

/// In the order of [`METHODS`].
const RULES: &[Rule] = &[
    Rule::internal("/wardroom.v1.Ca/Depart", NODES),
    Rule::internal("/wardroom.v1.Ca/Renew", NODES),
    Rule::new("/wardroom.v1.Control/AddOperator", ADMINS, "add operators"),
    Rule::new("/wardroom.v1.Control/AddReceiver", ADMINS, "add receivers of alerts"),
    Rule::new("/wardroom.v1.Control/Backup", ADMINS, "make backups"),
    Rule::for_teams::<v1::CheckDeploymentRequest>("/wardroom.v1.Control/CheckDeployment", OPERATORS, "deploy stacks"),
    Rule::for_teams::<v1::ConfirmErasureRequest>(
        "/wardroom.v1.Control/ConfirmErasure",
        OPERATORS,
        "confirm the erasure of rendered files",
    ),
    Rule::for_teams::<v1::CreateSecretRequest>("/wardroom.v1.Control/CreateSecret", OPERATORS, "create secrets"),
    Rule::for_teams::<v1::CreateServiceRequest>("/wardroom.v1.Control/CreateService", OPERATORS, "create services"),
    Rule::new("/wardroom.v1.Control/CreateTeam", ADMINS, "create teams"),
    Rule::new("/wardroom.v1.Control/EnterTask", ADMINS, "run programs in a task's container"),
    Rule::new("/wardroom.v1.Control/GetJoinToken", ADMINS, "see join tokens"),
    Rule::new("/wardroom.v1.Control/GetUnlockKey", ADMINS, "see the unlock key"),
    Rule::new("/wardroom.v1.Control/KeepUnlockKey", ADMINS, "confirm an unlock key"),
    Rule::for_teams::<v1::ListRequest>("/wardroom.v1.Control/List", VIEWERS, "list the cluster's objects"),
    Rule::for_teams::<v1::LogsRequest>("/wardroom.v1.Control/Logs", OPERATORS, "read the output of tasks"),
    Rule::new("/wardroom.v1.Control/MuteFinding", ADMINS, "mute findings"),
    Rule::for_teams::<v1::PruneVersionsRequest>(
        "/wardroom.v1.Control/PruneVersions",
        OPERATORS,
        "destroy old versions",
    ),
    Rule::for_teams::<v1::ReadConfigRequest>("/wardroom.v1.Control/ReadConfig", VIEWERS, "read configs"),
    Rule::new("/wardroom.v1.Control/RecordBackup", ADMINS, "record backups"),
    Rule::new("/wardroom.v1.Control/RemoveNode", ADMINS, "remove nodes"),
    Rule::new("/wardroom.v1.Control/RemoveOperator", ADMINS, "remove operators"),
    Rule::new("/wardroom.v1.Control/RemoveReceiver", ADMINS, "remove receivers of alerts"),
    Rule::for_teams::<v1::RemoveSecretRequest>("/wardroom.v1.Control/RemoveSecret", OPERATORS, "remove secrets"),
    Rule::for_teams::<v1::RemoveServiceRequest>("/wardroom.v1.Control/RemoveService", OPERATORS, "remove services"),
    Rule::new("/wardroom.v1.Control/RemoveTeam", ADMINS, "remove teams"),
    Rule::for_teams::<v1::ReportForwardingRequest>(
        "/wardroom.v1.Control/ReportForwarding",
        VIEWERS,
        "forward audit records",
    ),
    Rule::for_teams::<v1::RevokeSecretRequest>("/wardroom.v1.Control/RevokeSecret", OPERATORS, "revoke secrets"),
    Rule::for_teams::<v1::RollbackServiceRequest>(
        "/wardroom.v1.Control/RollbackService",
        OPERATORS,
        "roll back services",
    ),
    Rule::new("/wardroom.v1.Control/RotateDek", ADMINS, "rotate DEKs"),
    Rule::new("/wardroom.v1.Control/RotateJoinToken", ADMINS, "rotate join tokens"),
    Rule::new("/wardroom.v1.Control/RotateRoot", ADMINS, "rotate the root CA"),
    Rule::for_teams::<v1::RotateSecretRequest>("/wardroom.v1.Control/RotateSecret", OPERATORS, "rotate secrets"),
    Rule::new("/wardroom.v1.Control/RotateUnlockKey", ADMINS, "rotate the unlock key"),
    Rule::for_teams::<v1::ScanRequest>("/wardroom.v1.Control/Scan", OPERATORS, "search text for secret values"),
    Rule::new("/wardroom.v1.Control/ScheduleBackups", ADMINS, "schedule backups"),
    Rule::for_teams::<v1::StatusRequest>("/wardroom.v1.Control/Status", VIEWERS, "see the status of managers"),
    Rule::for_teams::<v1::SteerRotationRequest>(
        "/wardroom.v1.Control/SteerRotation",
        OPERATORS,
        "pause, resume or cancel rotations",
    ),
    Rule::new("/wardroom.v1.Control/StepDown", ADMINS, "change the leader"),
    Rule::new("/wardroom.v1.Control/TestReceiver", ADMINS, "test receivers of alerts"),
    Rule::for_teams::<v1::TestSourceRequest>("/wardroom.v1.Control/TestSource", OPERATORS, "test sources"),
    // Operators may change the networks. The method refuses all other changes of theirs.
    Rule::for_teams::<v1::UpdateClusterRequest>(
        "/wardroom.v1.Control/UpdateCluster",
        OPERATORS,
        "change the settings of the cluster",
    ),
    Rule::for_teams::<v1::UpdateGrantsRequest>(
        "/wardroom.v1.Control/UpdateGrants",
        OPERATORS,
        "change which services may read a secret",
    ),
    Rule::new("/wardroom.v1.Control/UpdateMonitoring", ADMINS, "change the settings of alerts"),
    Rule::new("/wardroom.v1.Control/UpdateNode", ADMINS, "change nodes"),
    Rule::new("/wardroom.v1.Control/UpdateOperator", ADMINS, "change operators"),
    Rule::for_teams::<v1::UpdateSecretRequest>("/wardroom.v1.Control/UpdateSecret", OPERATORS, "change secrets"),
    Rule::for_teams::<v1::UpdateServiceRequest>("/wardroom.v1.Control/UpdateService", OPERATORS, "change services"),
    Rule::new("/wardroom.v1.Control/UpdateTeam", ADMINS, "change teams"),
    Rule::for_teams::<v1::WatchRequest>("/wardroom.v1.Control/Watch", VIEWERS, "watch the cluster"),
    Rule::new("/wardroom.v1.Control/WriteOffCopies", ADMINS, "write off copies of a secret"),
    Rule::new("/wardroom.v1.Daemon/Info", MACHINE, "ask for the state of a daemon"),
    Rule::new("/wardroom.v1.Daemon/Init", MACHINE, "create a cluster"),
    Rule::new("/wardroom.v1.Daemon/Join", MACHINE, "let a machine join a cluster"),
    Rule::new("/wardroom.v1.Daemon/Leave", MACHINE, "let a machine leave its cluster"),
    Rule::new("/wardroom.v1.Daemon/Restore", MACHINE, "restore a backup"),
    Rule::new("/wardroom.v1.Daemon/SelfTest", MACHINE, "have a daemon test itself"),
    Rule::new("/wardroom.v1.Demo/CauseFault", MACHINE, "cause faults"),
    Rule::internal("/wardroom.v1.Dispatcher/Assignments", NODES),
    Rule::internal("/wardroom.v1.Dispatcher/Heartbeat", NODES),
    Rule::internal("/wardroom.v1.Dispatcher/LogRequests", NODES),
    Rule::internal("/wardroom.v1.Dispatcher/PublishLogs", NODES),
    Rule::internal("/wardroom.v1.Dispatcher/Report", NODES),
    Rule::internal("/wardroom.v1.Dispatcher/Session", NODES),
    Rule::internal("/wardroom.v1.Join/Admit", JOINERS),
    // The method refuses nodes that are no runners.
    Rule::internal("/wardroom.v1.Join/LendSecrets", NODES),
    Rule::new("/wardroom.v1.Lock/Close", MACHINE, "lock a manager"),
    Rule::new("/wardroom.v1.Lock/GetLock", MACHINE, "see the lock of a manager"),
    Rule::new("/wardroom.v1.Lock/Unlock", MACHINE, "unlock a manager"),
    Rule::internal("/wardroom.v1.Peer/Elect", MANAGERS),
    Rule::internal("/wardroom.v1.Peer/Follow", MANAGERS),
    Rule::internal("/wardroom.v1.Peer/Keys", MANAGERS),
    Rule::internal("/wardroom.v1.Peer/Note", MANAGERS),
    Rule::internal("/wardroom.v1.Peer/Propose", MANAGERS),
    Rule::internal("/wardroom.v1.Raft/Append", MANAGERS),
    Rule::internal("/wardroom.v1.Raft/InstallSnapshot", MANAGERS),
    Rule::internal("/wardroom.v1.Raft/Vote", MANAGERS),
];

const _: () = {
    assert!(RULES.len() == METHODS.len(), "a method of the protos has no rule here, or more than one");
    let mut at = 0;
    while at < METHODS.len() {
        assert!(same(RULES[at].method, METHODS[at]), "a rule here is not for the method of the protos at its place");
        at += 1;
    }
};

/// Compares two strings at compile time, which is possible only byte by byte.
const fn same(one: &str, other: &str) -> bool {
    let one = one.as_bytes();
    let other = other.as_bytes();
    if one.len() != other.len() {
        return false;
    }
    let mut at = 0;
    while at < one.len() {
        if one[at] != other[at] {
            return false;
        }
        at += 1;
    }
    true
}

/// Checks whether a caller may call a method.
pub(crate) fn check(path: &str, caller: &Caller) -> Result<(), Denial> {
    let Some(rule) = RULES.iter().find(|rule| rule.method == path) else {
        return Err(Denial::NoRule { method: short(path) });
    };
    if (rule.access.admits)(&caller.identity) {
        return Ok(());
    }
    let action = if rule.action.is_empty() { format!("call {}", short(path)) } else { rule.action.to_owned() };
    Err(wrong_role(rule.access, caller, action))
}

/// Checks that the caller is an administrator, for the parts of an operator's call that only administrators may use.
pub(crate) fn check_admin(caller: &Caller, action: &str) -> Result<(), Denial> {
    if (ADMINS.admits)(&caller.identity) { Ok(()) } else { Err(not_an_admin(caller, action)) }
}

/// The denial for a caller who is known to be no administrator.
pub(crate) fn not_an_admin(caller: &Caller, action: &str) -> Denial {
    wrong_role(ADMINS, caller, action.to_owned())
}

fn wrong_role(access: Access, caller: &Caller, action: String) -> Denial {
    Denial::WrongRole { caller: who(&caller.identity), action, requirement: access.requirement }
}

fn who(identity: &Identity) -> String {
    match identity {
        Identity::Local(name) => format!("administrator {name}"),
        Identity::Operator(role, name) => format!("{} {name}", role.as_str()),
        Identity::Unlisted(id) => format!("an operator with the unknown id {id}"),
        Identity::Manager(id) => format!("manager {id}"),
        Identity::Worker(id) => format!("worker {id}"),
        Identity::Nobody => "a caller without a certificate".to_owned(),
    }
}

/// Shortens `/wardroom.v1.Control/List` to `Control/List`. Other paths are only cut to a maximum length.
pub(crate) fn short(path: &str) -> String {
    path.strip_prefix("/wardroom.v1.").unwrap_or(path).chars().take(64).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use wardroom_state::model::operator::OperatorRole;

    use super::*;

    fn caller(identity: Identity) -> Caller {
        Caller::new(identity, "10.0.0.9:4000")
    }

    fn operator(role: OperatorRole) -> Identity {
        Identity::Operator(role, "ada".into())
    }

    /// The services that an identity may call, each with the number of allowed methods.
    fn reach(identity: Identity) -> Vec<(String, usize)> {
        let caller = caller(identity);
        let mut services: Vec<(String, usize)> = Vec::new();
        for path in METHODS.iter().filter(|path| check(path, &caller).is_ok()) {
            let service = short(path).split('/').next().unwrap_or_default().to_owned();
            match services.last_mut() {
                Some((last, count)) if *last == service => *count += 1,
                _ => services.push((service, 1)),
            }
        }
        services
    }

    #[test]
    fn each_identity_can_call_its_own_services_only() {
        let own = |services: &[(&str, usize)]| -> Vec<(String, usize)> {
            services.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
        };
        let control = METHODS.iter().filter(|path| path.contains(".Control/")).count();
        let on_this_machine = own(&[("Control", control), ("Daemon", 6), ("Demo", 1), ("Lock", 3)]);
        assert_eq!(reach(Identity::Local("root".into())), on_this_machine);
        assert_eq!(reach(operator(OperatorRole::Admin)), own(&[("Control", control)]));
        assert_eq!(reach(operator(OperatorRole::Operator)), own(&[("Control", 23)]));
        assert_eq!(reach(operator(OperatorRole::Viewer)), own(&[("Control", 5)]));
        assert_eq!(reach(Identity::Worker("w".into())), own(&[("Ca", 2), ("Dispatcher", 6), ("Join", 2)]));
        assert_eq!(
            reach(Identity::Manager("m".into())),
            own(&[("Ca", 2), ("Dispatcher", 6), ("Join", 2), ("Peer", 5), ("Raft", 3)])
        );
        assert_eq!(reach(Identity::Nobody), own(&[("Join", 1)]));
        assert!(reach(Identity::Unlisted("o".into())).is_empty());
    }

    #[test]
    fn a_method_without_a_rule_is_denied_to_every_caller() {
        let refused = check("/wardroom.v1.Control/Dump", &caller(Identity::Local("root".into())));
        assert_eq!(refused.unwrap_err().to_string(), "Permission denied: no rule allows Control/Dump");
    }

    #[test]
    fn a_denial_says_who_may_not_do_what_and_who_may() {
        let text = |path: &str, identity| check(path, &caller(identity)).unwrap_err().to_string();
        assert_eq!(
            text("/wardroom.v1.Control/RemoveSecret", operator(OperatorRole::Viewer)),
            "Permission denied: viewer ada may not remove secrets; only operators and admins may"
        );
        assert_eq!(
            text("/wardroom.v1.Peer/Follow", Identity::Worker("w1".into())),
            "Permission denied: worker w1 may not call Peer/Follow; use a manager's certificate"
        );
        let without_action = RULES.iter().find(|rule| rule.method.contains(".Control/") && rule.action.is_empty());
        assert_eq!(without_action.map(|rule| rule.method), None, "people call this method");
    }
}
