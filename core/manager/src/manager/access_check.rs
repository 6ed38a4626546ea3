//! Checks every call against the access rules before its body is read.

use http::{HeaderMap, Request};
use tonic::Status;
use wardroom_ca::RefusedNodes;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::Node;
use wardroom_state::model::team::NAMELESS_USER_PREFIX;

use crate::auth::authorize;
use crate::auth::caller::{ACTOR_HEADER, Caller, Identity};
use crate::auth::denial::Denial;
use crate::auth::own_node::is_old_managers_departure;
use crate::context::Context;
use crate::context::denied_calls::DeniedCalls;
use crate::replica::Replica;

/// Checks each incoming gRPC call against the access rules, before the call is passed to its handler.
#[derive(Clone)]
pub(crate) struct AccessCheck {
    denied_calls: DeniedCalls,
    /// The ids of the nodes and operators that were removed from the cluster. Their calls are denied.
    removed: RefusedNodes,
    /// This manager's copy of the cluster state. It lists the managers that may forward calls, and the roles of Unix
    /// users.
    replica: Replica,
}

impl AccessCheck {
    pub(super) fn new(context: &Context) -> Self {
        Self {
            denied_calls: context.tables.denied_calls.clone(),
            removed: context.tls.refused().clone(),
            replica: context.replica.clone(),
        }
    }

    /// Checks whether the call is allowed. If it is, stores the [`Caller`] in the request for the handler. If not,
    /// records the denied call in the audit log.
    pub(crate) fn admit<B>(&self, request: &mut Request<B>) -> Result<(), Status> {
        let path = request.uri().path();

        // The peer, at the other end of the connection, may be a manager that forwards the call for somebody else.
        // Check the peer itself first, before trusting its headers about the original caller.
        let peer = match request.extensions().get::<Caller>() {
            Some(peer) => peer.clone(),
            None => Caller::new(Identity::Nobody, "unknown"),
        };
        if let Err(denial) = self.check_peer(&peer, path, request.headers()) {
            return Err(self.deny(&peer, path, &denial, 1));
        }

        let mut caller = peer.original_caller(request.headers());
        if caller.group_user().is_some() {
            caller = self.replica.read(|state| caller.with_unix_user_role(state));
        }
        if let Err(denial) = self.check_caller(&caller, path) {
            // Another manager may forward one call in place of several identical ones.
            let call_count = peer.denied_call_count(request.headers());
            return Err(self.deny(&caller, path, &denial, call_count));
        }

        request.extensions_mut().insert(caller);
        Ok(())
    }

    /// Records `count` denied calls, and returns the error for the caller.
    fn deny(&self, caller: &Caller, path: &str, denial: &Denial, count: u32) -> Status {
        let reason = denial.to_string();
        self.denied_calls.record(caller, path, &reason, count);
        Status::permission_denied(reason)
    }

    /// Checks whoever is at the other end of the connection.
    ///
    /// A manager may forward calls for others only if the cluster state lists it as a manager. An unlisted manager may
    /// still make its own calls, because it may have joined so recently that this manager does not know of it yet.
    fn check_peer(&self, peer: &Caller, path: &str, headers: &HeaderMap) -> Result<(), Denial> {
        self.check_belongs_to_cluster(peer, path)?;
        let is_forwarded = headers.contains_key(ACTOR_HEADER);
        if let Identity::Manager(id) = &peer.identity
            && is_forwarded
            && !self.is_raft_member(id)
        {
            return Err(Denial::UnlistedForwarder { id: id.clone() });
        }
        Ok(())
    }

    /// Checks that the original caller belongs to the cluster, and has a role that may call the method at `path`.
    fn check_caller(&self, caller: &Caller, path: &str) -> Result<(), Denial> {
        self.check_belongs_to_cluster(caller, path)?;
        authorize::check(path, caller)
    }

    fn is_raft_member(&self, id: &str) -> bool {
        self.replica.read(|state| state.nodes().get(&NodeId::new(id)).is_some_and(Node::is_in_raft))
    }

    /// Refuses Unix users who have no role, and nodes and operators that were removed. A removed caller still has a
    /// valid certificate, and for a moment may still have an open connection.
    fn check_belongs_to_cluster(&self, caller: &Caller, path: &str) -> Result<(), Denial> {
        if let Identity::Unlisted(_) = caller.identity
            && let Some(user) = caller.group_user()
        {
            if user.starts_with(NAMELESS_USER_PREFIX) {
                return Err(Denial::UnixUserWithoutName { user: user.to_owned() });
            }
            return Err(Denial::UnixUserWithoutRole { user: user.to_owned() });
        }

        if let Some(id) = caller.subject.as_deref()
            && self.removed.contains(id)
            && !self.replica.read(|state| is_old_managers_departure(state, id, path))
        {
            let is_old_manager = self.replica.read(|state| state.is_manager_of_old_cluster(&NodeId::new(id)));
            return Err(match &caller.identity {
                Identity::Operator(_, name) => Denial::OperatorRemoved { name: name.clone() },
                _ if is_old_manager => Denial::OldManager { id: id.to_owned() },
                _ => Denial::NodeRemoved { id: id.to_owned() },
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::Command;
    use wardroom_state::model::node::Role;
    use wardroom_state::model::operator::OperatorRole;

    use super::*;
    use crate::reconcile::cluster_fixture::TestCluster;

    /// Checks a call, and returns the caller that its handler would see.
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
        AccessCheck { denied_calls: DeniedCalls::default(), removed, replica: replica() }.admit(&mut request)?;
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
