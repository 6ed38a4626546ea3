//! Tells a node its role, the trusted roots and the managers' addresses, or that it was removed.
//!
//! The first message opens the node's session. Another follows whenever one of these facts changes.

use futures_util::Stream;
use futures_util::stream;
use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::{Node, Role};

use crate::context::Context;
use crate::context::sessions::heartbeat_ms;
use crate::context::wakeups::{self, ChangedTasks};
use crate::net::trust::roots_pem;

/// One node's stream of instructions. The open stream is the session. When it ends, the node looks for the leader.
pub(crate) struct InstructionStream {
    context: Context,
    node: NodeId,
    session_id: String,
    over: CancellationToken,
    /// The changes that a message may contain.
    changes: broadcast::Receiver<ChangedTasks>,
    last_sent: Option<v1::SessionMessage>,
    /// The state's format when the session began.
    format: u8,
}

impl InstructionStream {
    /// Streams the messages of one session, until the session ends or the node is removed.
    pub(crate) fn open(
        context: Context,
        node: NodeId,
        session_id: String,
        over: CancellationToken,
    ) -> impl Stream<Item = Result<v1::SessionMessage, Status>> {
        let changes = context.tables.wakeups.instructions.open(&node);
        let format = context.replica.read(State::format);
        let stream = Self { context, node, session_id, over, changes, last_sent: None, format };
        stream::unfold(Some(stream), |stream| async {
            let mut stream = stream?;
            match stream.next().await? {
                Ok(message) => Some((Ok(message), Some(stream))),
                Err(status) => Some((Err(status), None)),
            }
        })
    }

    async fn next(&mut self) -> Option<Result<v1::SessionMessage, Status>> {
        loop {
            if !self.woken().await {
                return None;
            }
            // The node has sent data that the old format could not store. End the session, so that the node sends it
            // again.
            if self.context.replica.read(State::format) > self.format {
                self.context.tables.sessions.drop_node(&self.node);
                return None;
            }
            let own = &self.context.config.advertise;
            let message = self.context.replica.read(|state| message(state, &self.node, &self.session_id, own));
            let Some(message) = message else {
                self.context.tables.sessions.drop_node(&self.node);
                return Some(Err(removed(&self.node)));
            };
            if self.last_sent.as_ref() != Some(&message) {
                self.last_sent = Some(message.clone());
                return Some(Ok(message));
            }
        }
    }

    /// Waits for a change that a message may contain. After the end of the session, returns `true` only if the node was
    /// removed, so that it is informed.
    async fn woken(&mut self) -> bool {
        tokio::select! {
            biased;
            _ = wakeups::next(&mut self.changes) => true,
            () = self.over.cancelled() => self.is_removed(),
            () = self.context.stop.cancelled() => false,
        }
    }

    fn is_removed(&self) -> bool {
        let known = |state: &State| state.nodes().contains_key(&self.node);
        !self.context.replica.read(known)
    }
}

/// The error for a removed node, with the same text as in Docker.
pub(crate) fn removed(node: &NodeId) -> Status {
    Status::permission_denied(format!("Permission denied: node {node} was removed from swarm"))
}

/// The current message for a node, or `None` if the node was removed. `own` is this manager's address.
fn message(state: &State, node: &NodeId, session_id: &str, own: &str) -> Option<v1::SessionMessage> {
    let node = state.nodes().get(node)?;
    let cluster = state.cluster();
    let desired = if node.is_in_raft() { v1::Role::Manager } else { v1::Role::Worker };
    // Clusters that were created before certificates named their root have no key id here.
    let outdated = |key_id: &str| !key_id.is_empty() && node.certificate.issuer != key_id;
    Some(v1::SessionMessage {
        session_id: session_id.to_owned(),
        heartbeat_ms: heartbeat_ms(state),
        managers: managers(state, own),
        desired_role: desired.into(),
        roots_pem: cluster.map(roots_pem).unwrap_or_default(),
        renew: cluster.is_some_and(|cluster| outdated(&cluster.root_key_id)),
    })
}

/// Addresses of the managers' TLS ports, this one's first.
fn managers(state: &State, own: &str) -> Vec<String> {
    let reached = |node: &&Node| node.role == Role::Manager && !node.address.is_empty() && node.address != own;
    let others = state.managers().filter(reached);
    std::iter::once(own).chain(others.map(|node| node.address.as_str())).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::Command;
    use wardroom_state::model::node::Certificate;

    use super::*;
    use crate::reconcile::cluster_fixture::{TestCluster, node_id};

    fn instructions(cluster: &TestCluster) -> v1::SessionMessage {
        message(&cluster.state, &node_id("w1"), "s", "m1:1").expect("w1 is a node")
    }

    #[test]
    fn the_desired_role_is_manager_from_promotion_until_the_vote_is_lost() {
        let mut cluster = TestCluster::with_managers(3);
        let desire = |role, raft_id| Command::SetDesiredRole { node: node_id("w1"), role, raft_id };
        let set = |role| Command::SetRole { node: node_id("w1"), role, certificate: None };
        assert_eq!(instructions(&cluster).desired_role(), v1::Role::Worker);
        cluster.apply(desire(Role::Manager, 9));
        assert_eq!(instructions(&cluster).desired_role(), v1::Role::Manager);
        cluster.apply(set(Role::Manager));
        assert_eq!(instructions(&cluster).desired_role(), v1::Role::Manager);
        cluster.apply(desire(Role::Worker, 0));
        assert_eq!(instructions(&cluster).desired_role(), v1::Role::Manager, "w1 still has a vote");
        cluster.apply(set(Role::Worker));
        assert_eq!(instructions(&cluster).desired_role(), v1::Role::Worker);
    }

    #[test]
    fn the_managers_addresses_start_with_this_manager() {
        let mut cluster = TestCluster::with_managers(3);
        assert_eq!(instructions(&cluster).managers, ["m1:1", "m2:1", "m3:1"]);
        cluster.apply(Command::SetNodeAddress { node: node_id("m3"), address: "other:1".into() });
        assert_eq!(instructions(&cluster).managers, ["m1:1", "m2:1", "other:1"]);
    }

    #[test]
    fn a_certificate_of_another_root_must_be_renewed() {
        let mut cluster = TestCluster::with_managers(1);
        let issued_by = |issuer: &str| Command::SetCertificate {
            node: node_id("w1"),
            certificate: Certificate { issuer: issuer.into(), ..Certificate::default() },
        };
        cluster.apply(issued_by("k1"));
        assert!(!instructions(&cluster).renew, "the root of the test cluster is k1");
        cluster.apply(issued_by("k0"));
        assert!(instructions(&cluster).renew);
    }

    #[test]
    fn a_removed_node_gets_only_the_removal_error() {
        let mut cluster = TestCluster::with_managers(1);
        cluster.apply(Command::RemoveNode { node: node_id("w1"), force: true });
        assert_eq!(message(&cluster.state, &node_id("w1"), "s", "m1:1"), None);
        let text = removed(&node_id("w1"));
        assert_eq!(text.message(), "Permission denied: node w1 was removed from swarm");
    }
}
