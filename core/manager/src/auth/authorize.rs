//! Checks that a caller's role allows a gRPC method. The table in `wardroom_api::rights` says who may call each method.

use wardroom_api::Rpc;
use wardroom_api::rights::Callers;
use wardroom_state::model::operator::OperatorRole::{Admin, Operator, Viewer};

use crate::auth::caller::{Caller, Identity};
use crate::auth::denial::Denial;

/// Checks whether the caller's role allows the gRPC method at `path`. An unknown method is denied to everyone.
pub(crate) fn check(path: &str, caller: &Caller) -> Result<(), Denial> {
    let Some(rpc) = Rpc::with_path(path) else {
        return Err(Denial::NoRule { method: short_method_name(path) });
    };
    let rights = rpc.rights();
    if is_allowed(rights.callers, &caller.identity) {
        return Ok(());
    }

    let action = match rights.action {
        Some(action) => action.to_owned(),
        None => format!("call {}", short_method_name(path)),
    };
    Err(wrong_role(rights.callers, caller, action))
}

/// Checks that the caller is an admin. Handlers use this for admin-only options of a method that operators may call.
pub(crate) fn check_admin(caller: &Caller, action: &str) -> Result<(), Denial> {
    if is_admin(caller) { Ok(()) } else { Err(not_an_admin(caller, action)) }
}

pub(crate) fn is_admin(caller: &Caller) -> bool {
    is_allowed(Callers::Admins, &caller.identity)
}

/// Builds the denial that says that `action` requires the admin role. It does not check the caller's role.
pub(crate) fn not_an_admin(caller: &Caller, action: &str) -> Denial {
    wrong_role(Callers::Admins, caller, action.to_owned())
}

/// Whether the identity is one of the `allowed` callers of a method.
fn is_allowed(allowed: Callers, identity: &Identity) -> bool {
    match allowed {
        Callers::Viewers(_) => {
            matches!(identity, Identity::Local(_) | Identity::Operator(Admin | Operator | Viewer, _))
        }
        Callers::Operators(_) => matches!(identity, Identity::Local(_) | Identity::Operator(Admin | Operator, _)),
        Callers::Admins => matches!(identity, Identity::Local(_) | Identity::Operator(Admin, _)),
        Callers::LocalAdmins => matches!(identity, Identity::Local(_)),
        Callers::Nodes => matches!(identity, Identity::Worker(_) | Identity::Manager(_)),
        Callers::Managers => matches!(identity, Identity::Manager(_)),
        Callers::Joiners => matches!(identity, Identity::Nobody | Identity::Worker(_) | Identity::Manager(_)),
    }
}

/// Builds the denial that tells the caller which role or certificate `action` requires.
fn wrong_role(allowed: Callers, caller: &Caller, action: String) -> Denial {
    let requirement = match allowed {
        Callers::Viewers(_) => "this requires the viewer, operator or admin role",
        Callers::Operators(_) => "this requires the operator or admin role",
        Callers::Admins => "this requires the admin role",
        Callers::LocalAdmins => "this requires the admin role, on that machine's local socket",
        Callers::Nodes => "use a node certificate of this cluster",
        Callers::Managers => "use a manager's certificate",
        Callers::Joiners => "only joining nodes may call it",
    };
    Denial::WrongRole { caller: describe_identity(&caller.identity), action, requirement }
}

fn describe_identity(identity: &Identity) -> String {
    match identity {
        Identity::Local(name) => format!("administrator {name}"),
        Identity::Operator(role, name) => format!("{} {name}", role.as_str()),
        Identity::Unlisted(id) => format!("an operator with the unknown id {id}"),
        Identity::Manager(id) => format!("manager {id}"),
        Identity::Worker(id) => format!("worker {id}"),
        Identity::Nobody => "a caller without a certificate".to_owned(),
    }
}

/// Shortens `/wardroom.v1.Control/List` to `Control/List`. The result has at most 64 characters, because a caller can
/// send any path.
pub(crate) fn short_method_name(path: &str) -> String {
    path.strip_prefix("/wardroom.v1.").unwrap_or(path).chars().take(64).collect()
}

#[cfg(test)]
mod tests {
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
        for path in Rpc::ALL.iter().map(|rpc| rpc.path()).filter(|path| check(path, &caller).is_ok()) {
            let service = short_method_name(path).split('/').next().unwrap_or_default().to_owned();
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
        let control = Rpc::ALL.iter().filter(|rpc| rpc.path().contains(".Control/")).count();
        let on_this_machine = own(&[("Control", control), ("Daemon", 6), ("Demo", 1), ("Lock", 3)]);
        assert_eq!(reach(Identity::Local("root".into())), on_this_machine);
        assert_eq!(reach(operator(OperatorRole::Admin)), own(&[("Control", control)]));
        assert_eq!(reach(operator(OperatorRole::Operator)), own(&[("Control", 24)]));
        assert_eq!(reach(operator(OperatorRole::Viewer)), own(&[("Control", 6)]));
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
            "Permission denied: viewer ada may not remove secrets; this requires the operator or admin role"
        );
        assert_eq!(
            text("/wardroom.v1.Peer/Follow", Identity::Worker("w1".into())),
            "Permission denied: worker w1 may not call Peer/Follow; use a manager's certificate"
        );
        let without_action =
            Rpc::ALL.iter().find(|rpc| rpc.path().contains(".Control/") && rpc.rights().action.is_none());
        assert_eq!(without_action, None, "people call this method");
    }
}
