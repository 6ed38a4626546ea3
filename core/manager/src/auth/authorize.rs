//! Decides which role may call which gRPC method; a method without a rule does not compile.

use wardroom_api::METHODS;
use wardroom_state::operator::OperatorRole::{Admin, Operator, Viewer};

use crate::auth::caller::{Caller, Identity};

/// Who may call a method, and what any other caller needs.
type Access = (fn(&Identity) -> bool, &'static str);

/// Methods that concern one machine's daemon can be called on that machine only.
const MACHINE: Access = (|caller| matches!(caller, Identity::Local(_)), "use the local socket of that machine");
const ADMINS: Access = (
    |caller| matches!(caller, Identity::Local(_) | Identity::Operator(Admin, _)),
    "only admins and users of a manager's local socket may",
);
const OPERATORS: Access = (
    |caller| matches!(caller, Identity::Local(_) | Identity::Operator(Admin | Operator, _)),
    "only operators, admins and users of a manager's local socket may",
);
const VIEWERS: Access = (
    |caller| matches!(caller, Identity::Local(_) | Identity::Operator(Admin | Operator | Viewer, _)),
    "only viewers, operators, admins and users of a manager's local socket may",
);
const NODES: Access =
    (|caller| matches!(caller, Identity::Worker(_) | Identity::Manager(_)), "use a node certificate of this cluster");
const MANAGERS: Access = (|caller| matches!(caller, Identity::Manager(_)), "use a manager's certificate");
/// A node that joins again may still have a certificate.
const JOINERS: Access = (
    |caller| matches!(caller, Identity::Nobody | Identity::Worker(_) | Identity::Manager(_)),
    "only joining nodes may call it",
);

/// In the order of [`METHODS`]. The last text says what the method does, in words that follow "may not". It is empty if
/// no person calls the method.
const RULES: &[(&str, Access, &str)] = &[
    ("/wardroom.v1.Ca/Depart", NODES, ""),
    ("/wardroom.v1.Ca/Renew", NODES, ""),
    ("/wardroom.v1.Control/AddOperator", ADMINS, "add operators"),
    ("/wardroom.v1.Control/Backup", ADMINS, "make backups"),
    ("/wardroom.v1.Control/CreateSecret", OPERATORS, "create secrets"),
    ("/wardroom.v1.Control/CreateService", OPERATORS, "create services"),
    ("/wardroom.v1.Control/EnterTask", ADMINS, "run programs in a task's container"),
    ("/wardroom.v1.Control/GetJoinToken", ADMINS, "see join tokens"),
    ("/wardroom.v1.Control/GetUnlockKey", ADMINS, "see the unlock key"),
    ("/wardroom.v1.Control/KeepUnlockKey", ADMINS, "confirm an unlock key"),
    ("/wardroom.v1.Control/List", VIEWERS, "list the cluster's objects"),
    ("/wardroom.v1.Control/Logs", OPERATORS, "read the output of tasks"),
    ("/wardroom.v1.Control/PruneVersions", OPERATORS, "destroy old versions"),
    ("/wardroom.v1.Control/ReadConfig", VIEWERS, "read configs"),
    ("/wardroom.v1.Control/RemoveNode", ADMINS, "remove nodes"),
    ("/wardroom.v1.Control/RemoveOperator", ADMINS, "remove operators"),
    ("/wardroom.v1.Control/RemoveSecret", OPERATORS, "remove secrets"),
    ("/wardroom.v1.Control/RemoveService", OPERATORS, "remove services"),
    ("/wardroom.v1.Control/RevokeSecret", OPERATORS, "revoke secrets"),
    ("/wardroom.v1.Control/RollbackService", OPERATORS, "roll back services"),
    ("/wardroom.v1.Control/RotateDek", ADMINS, "rotate DEKs"),
    ("/wardroom.v1.Control/RotateJoinToken", ADMINS, "rotate join tokens"),
    ("/wardroom.v1.Control/RotateRoot", ADMINS, "rotate the root CA"),
    ("/wardroom.v1.Control/RotateSecret", OPERATORS, "rotate secrets"),
    ("/wardroom.v1.Control/RotateUnlockKey", ADMINS, "rotate the unlock key"),
    ("/wardroom.v1.Control/Scan", OPERATORS, "search text for secret values"),
    ("/wardroom.v1.Control/Status", VIEWERS, "see the status of managers"),
    ("/wardroom.v1.Control/SteerRotation", OPERATORS, "pause, resume or cancel rotations"),
    ("/wardroom.v1.Control/StepDown", ADMINS, "change the leader"),
    ("/wardroom.v1.Control/TestSource", OPERATORS, "test sources"),
    // Operators may change the networks. The method refuses all other changes of theirs.
    ("/wardroom.v1.Control/UpdateCluster", OPERATORS, "change the settings of the cluster"),
    ("/wardroom.v1.Control/UpdateGrants", OPERATORS, "change which services may read a secret"),
    ("/wardroom.v1.Control/UpdateNode", ADMINS, "change nodes"),
    ("/wardroom.v1.Control/UpdateSecret", OPERATORS, "change secrets"),
    ("/wardroom.v1.Control/UpdateService", OPERATORS, "change services"),
    ("/wardroom.v1.Control/Watch", VIEWERS, "watch the cluster"),
    ("/wardroom.v1.Daemon/Info", MACHINE, "ask for the state of a daemon"),
    ("/wardroom.v1.Daemon/Init", MACHINE, "create a cluster"),
    ("/wardroom.v1.Daemon/Join", MACHINE, "let a machine join a cluster"),
    ("/wardroom.v1.Daemon/Leave", MACHINE, "let a machine leave its cluster"),
    ("/wardroom.v1.Daemon/Restore", MACHINE, "restore a backup"),
    ("/wardroom.v1.Daemon/SelfTest", MACHINE, "have a daemon test itself"),
    ("/wardroom.v1.Demo/CauseFault", MACHINE, "cause faults"),
    ("/wardroom.v1.Dispatcher/Assignments", NODES, ""),
    ("/wardroom.v1.Dispatcher/Heartbeat", NODES, ""),
    ("/wardroom.v1.Dispatcher/LogRequests", NODES, ""),
    ("/wardroom.v1.Dispatcher/PublishLogs", NODES, ""),
    ("/wardroom.v1.Dispatcher/Report", NODES, ""),
    ("/wardroom.v1.Dispatcher/Session", NODES, ""),
    ("/wardroom.v1.Join/Admit", JOINERS, ""),
    // The method refuses nodes that are no runners.
    ("/wardroom.v1.Join/LendSecrets", NODES, ""),
    ("/wardroom.v1.Lock/Close", MACHINE, "lock a manager"),
    ("/wardroom.v1.Lock/GetLock", MACHINE, "see the lock of a manager"),
    ("/wardroom.v1.Lock/Unlock", MACHINE, "unlock a manager"),
    ("/wardroom.v1.Peer/Elect", MANAGERS, ""),
    ("/wardroom.v1.Peer/Follow", MANAGERS, ""),
    ("/wardroom.v1.Peer/Keys", MANAGERS, ""),
    ("/wardroom.v1.Peer/Note", MANAGERS, ""),
    ("/wardroom.v1.Peer/Propose", MANAGERS, ""),
    ("/wardroom.v1.Raft/Append", MANAGERS, ""),
    ("/wardroom.v1.Raft/InstallSnapshot", MANAGERS, ""),
    ("/wardroom.v1.Raft/Vote", MANAGERS, ""),
];

const _: () = {
    assert!(RULES.len() == METHODS.len(), "a method of the protos has no rule here, or more than one");
    let mut at = 0;
    while at < METHODS.len() {
        assert!(same(RULES[at].0, METHODS[at]), "a rule here is not for the method of the protos at its place");
        at += 1;
    }
};

/// Compares two strings at compile time, which is possible only byte by byte.
const fn same(one: &str, other: &str) -> bool {
    let (one, other) = (one.as_bytes(), other.as_bytes());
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

/// Checks whether a caller may call a method. The error is the reason for the denial.
pub(crate) fn check(path: &str, caller: &Caller) -> Result<(), String> {
    let Some((_, access, deed)) = RULES.iter().find(|(method, ..)| *method == path) else {
        return Err(format!("Permission denied: no rule allows {}", short(path)));
    };
    check_access(*access, caller, || if deed.is_empty() { format!("call {}", short(path)) } else { (*deed).to_owned() })
}

/// Checks that the caller is an administrator, for the parts of an operator's call that only administrators may use.
pub(crate) fn check_admin(caller: &Caller, deed: &str) -> Result<(), String> {
    check_access(ADMINS, caller, || deed.to_owned())
}

fn check_access((admits, need): Access, caller: &Caller, deed: impl FnOnce() -> String) -> Result<(), String> {
    if admits(&caller.identity) {
        return Ok(());
    }
    Err(format!("Permission denied: {} may not {}; {need}", who(&caller.identity), deed()))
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

    use wardroom_state::operator::OperatorRole;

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
        assert_eq!(reach(operator(OperatorRole::Operator)), own(&[("Control", 20)]));
        assert_eq!(reach(operator(OperatorRole::Viewer)), own(&[("Control", 4)]));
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
        assert_eq!(refused, Err("Permission denied: no rule allows Control/Dump".into()));
    }

    #[test]
    fn a_denial_says_who_may_not_do_what_and_who_may() {
        let text = |path: &str, identity| check(path, &caller(identity)).unwrap_err();
        assert_eq!(
            text("/wardroom.v1.Control/RemoveSecret", operator(OperatorRole::Viewer)),
            "Permission denied: viewer ada may not remove secrets; only operators, admins and users of a manager's \
             local socket may"
        );
        assert_eq!(
            text("/wardroom.v1.Peer/Follow", Identity::Worker("w1".into())),
            "Permission denied: worker w1 may not call Peer/Follow; use a manager's certificate"
        );
        let without_words = RULES.iter().find(|(method, _, deed)| method.contains(".Control/") && deed.is_empty());
        assert!(without_words.is_none(), "people call {without_words:?}");
    }
}
