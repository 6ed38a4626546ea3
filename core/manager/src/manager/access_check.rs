//! Checks every call against the access rules before its body is read.

use http::{HeaderMap, Request};
use tonic::Status;
use wardroom_ca::RefusedNodes;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::team::NAMELESS;

use crate::auth::authorize;
use crate::auth::caller::{ACTOR, Caller, Identity};
use crate::auth::denial::Denial;
use crate::context::Context;
use crate::context::denied_calls::DeniedCalls;
use crate::replica::Replica;

/// Decides whether a call reaches its service.
#[derive(Clone)]
pub(crate) struct AccessCheck {
    pub(crate) refusals: DeniedCalls,
    /// The nodes and operators that were removed.
    pub(crate) removed: RefusedNodes,
    /// The state, which lists the managers that may forward calls.
    pub(crate) replica: Replica,
}

impl AccessCheck {
    pub(super) fn of(context: &Context) -> Self {
        Self {
            refusals: context.tables.refusals.clone(),
            removed: context.tls.refused().clone(),
            replica: context.replica.clone(),
        }
    }

    /// Stores the [`Caller`] in the request if the call is allowed.
    pub(crate) fn admit<B>(&self, request: &mut Request<B>) -> Result<(), Status> {
        let connected = request.extensions().get::<Caller>().cloned();
        let connected = connected.unwrap_or_else(|| Caller::new(Identity::Nobody, "unknown"));
        let path = request.uri().path();
        // Check the connected caller itself before trusting the actor that it names.
        if let Err(denial) = self.check_connected(&connected, request.headers()) {
            let reason = denial.to_string();
            self.refusals.note(&connected, path, &reason, 1);
            return Err(Status::permission_denied(reason));
        }
        let mut caller = connected.resolve(request.headers());
        if caller.group_user().is_some() {
            caller = self.replica.read(|state| caller.with_role(state));
        }
        if let Err(denial) = self.check_belongs(&caller).and_then(|()| authorize::check(path, &caller)) {
            let reason = denial.to_string();
            let count = connected.stands_for(request.headers());
            self.refusals.note(&caller, path, &reason, count);
            return Err(Status::permission_denied(reason));
        }
        request.extensions_mut().insert(caller);
        Ok(())
    }

    /// Only managers that the state lists may forward calls for others. A manager that is not listed may be new while
    /// this state is outdated, so it may still call on its own behalf.
    fn check_connected(&self, connected: &Caller, headers: &HeaderMap) -> Result<(), Denial> {
        self.check_belongs(connected)?;
        match &connected.identity {
            Identity::Manager(id) if headers.contains_key(ACTOR) && !self.is_member(id) => {
                Err(Denial::UnlistedForwarder { id: id.clone() })
            }
            _ => Ok(()),
        }
    }

    fn is_member(&self, id: &str) -> bool {
        self.replica.read(|state| {
            let node = state.nodes().get(&NodeId::new(id));
            node.is_some_and(wardroom_state::model::node::Node::is_in_raft)
        })
    }

    /// Refuses removed callers, because a certificate, and for a moment also a connection, outlasts the removal.
    fn check_belongs(&self, caller: &Caller) -> Result<(), Denial> {
        if let (Identity::Unlisted(_), Some(user)) = (&caller.identity, caller.group_user()) {
            let user = user.to_owned();
            return Err(if user.starts_with(NAMELESS) {
                Denial::UnixUserWithoutName { user }
            } else {
                Denial::UnixUserWithoutRole { user }
            });
        }
        match caller.subject.as_deref().filter(|id| self.removed.contains(id)) {
            None => Ok(()),
            Some(id) => Err(match &caller.identity {
                Identity::Operator(_, name) => Denial::OperatorRemoved { name: name.clone() },
                _ => Denial::NodeRemoved { id: id.to_owned() },
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use wardroom_state::command::Command;
    use wardroom_state::model::node::Role;
    use wardroom_state::model::operator::OperatorRole;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    /// The caller with which a call reaches its service.
    fn try_call(connected: impl Into<Option<Caller>>, path: &str, actor: Option<&str>) -> Result<Caller, Status> {
        let mut request = Request::builder().uri(path);
        if let Some(actor) = actor {
            request = request.header("wardroom-actor", actor);
        }
        let mut request = request.body(()).unwrap();
        if let Some(caller) = connected.into() {
            request.extensions_mut().insert(caller);
        }
        let removed = RefusedNodes::default();
        removed.replace(["gone".to_owned()]);
        AccessCheck { refusals: DeniedCalls::default(), removed, replica: replica() }.admit(&mut request)?;
        Ok(request.extensions().get::<Caller>().cloned().unwrap())
    }

    /// Lists w1 as a manager.
    fn replica() -> Replica {
        let mut cluster = TestCluster::with_workers(1);
        cluster.apply(Command::SetDesiredRole { node: NodeId::new("w1"), role: Role::Manager, raft_id: 7 });
        let replica = Replica::new();
        replica.replace(cluster.state.index(), cluster.state.clone());
        replica
    }

    fn caller(identity: Identity) -> Caller {
        Caller::new(identity, "10.0.0.7:1")
    }

    #[test]
    fn an_allowed_call_reaches_the_service_with_its_caller() {
        let admin = caller(Identity::Local("root".into()));
        let passed = try_call(admin.clone(), "/wardroom.v1.Control/List", None).unwrap();
        assert_eq!(passed, admin);
    }

    #[test]
    fn a_denied_call_never_reaches_the_service() {
        for connected in [None, Some(caller(Identity::Worker("w1".into())))] {
            let refused = try_call(connected, "/wardroom.v1.Control/CreateSecret", None).unwrap_err();
            assert_eq!(refused.code(), tonic::Code::PermissionDenied);
        }
    }

    #[test]
    fn a_forwarded_call_is_checked_against_its_original_caller() {
        let manager = || caller(Identity::Manager("w1".into()));
        let path = "/wardroom.v1.Control/CreateSecret";
        let passed = try_call(manager(), path, Some("admin:root")).unwrap();
        assert!(passed.forwarded && passed.identity == Identity::Local("root".into()));
        assert!(try_call(manager(), path, Some("worker:w2")).is_err());
        let claimed = try_call(caller(Identity::Worker("w2".into())), path, Some("admin:root"));
        assert!(claimed.is_err(), "a worker cannot forward calls");
    }

    #[test]
    fn a_removed_caller_gets_the_reason() {
        let path = "/wardroom.v1.Control/List";
        let ada = Identity::Operator(OperatorRole::Viewer, "ada".into());
        let text = |passed: Result<Caller, Status>| passed.unwrap_err().message().to_owned();
        let operator = try_call(Caller::certified(ada.clone(), "gone", "10.0.0.7:1"), path, None);
        assert_eq!(text(operator), "Permission denied: operator ada was removed or renewed");
        let node = try_call(caller(Identity::Worker("gone".into())), path, None);
        assert_eq!(text(node), "Permission denied: node gone was removed from swarm");
        assert!(try_call(Caller::certified(ada, "here", "10.0.0.7:1"), path, None).is_ok());
    }

    #[test]
    fn only_listed_managers_may_forward_calls() {
        let path = "/wardroom.v1.Control/GetJoinToken";
        for id in ["gone", "never-listed"] {
            let forged = try_call(caller(Identity::Manager(id.into())), path, Some("admin:root"));
            assert_eq!(forged.unwrap_err().code(), tonic::Code::PermissionDenied, "{id}");
        }
        let raft = "/wardroom.v1.Raft/Append";
        let forwarded_by_removed = try_call(caller(Identity::Manager("gone".into())), raft, Some("manager:w1"));
        assert!(forwarded_by_removed.is_err(), "a removed manager cannot call as another one");
        assert!(
            try_call(caller(Identity::Manager("new".into())), raft, None).is_ok(),
            "a manager that is not listed yet can call on its own behalf"
        );
    }

    #[test]
    fn a_call_of_an_unknown_method_is_denied() {
        let admin = caller(Identity::Local("root".into()));
        assert!(try_call(admin, "/wardroom.v1.Control/Dump", None).is_err());
    }
}
