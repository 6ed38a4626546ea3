//! Tells a node its role, the trusted roots and the managers' addresses, or that it was removed.
//!
//! The first message opens the node's session. Another message follows whenever any of this information changes.

use futures_util::Stream;
use futures_util::stream;
use tokio::sync::broadcast;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::model::ids::NodeId;
use wardroom_state::model::node::Role;

use crate::context::Context;
use crate::context::sessions::heartbeat_ms;
use crate::context::wakeups::{self, ChangedTasks};
use crate::net::trust::roots_pem;

/// The stream on which the leader tells one node its role, the trusted roots and the managers' addresses.
///
/// The node's session lasts as long as this stream. When the stream ends, the node looks for the leader again.
pub(crate) struct InstructionStream {
    context: Context,
    node: NodeId,
    session_id: String,
    session_end_token: CancellationToken,
    /// Wakes the stream when a change may affect the node's instructions.
    changes: broadcast::Receiver<ChangedTasks>,
    last_sent: Option<v1::SessionMessage>,
    /// The format version that the cluster state had when the session began.
    format_at_start: u8,
}

impl Drop for InstructionStream {
    fn drop(&mut self) {
        self.context.tables.sessions.record_disconnection(&self.node, &self.session_id, Instant::now());
    }
}

impl InstructionStream {
    /// Streams the messages of one session, until the session ends or the node is removed.
    pub(crate) fn open(
        context: Context,
        node: NodeId,
        session_id: String,
        session_end_token: CancellationToken,
    ) -> impl Stream<Item = Result<v1::SessionMessage, Status>> {
        let changes = context.tables.wakeups.instructions.open(&node);
        let format_at_start = context.replica.read(State::format);
        let stream = Self { context, node, session_id, session_end_token, changes, last_sent: None, format_at_start };
        stream::unfold(Some(stream), |stream| async {
            let mut stream = stream?;
            match stream.next_message().await? {
                Ok(message) => Some((Ok(message), Some(stream))),
                // An error is the last item of the stream.
                Err(status) => Some((Err(status), None)),
            }
        })
    }

    /// Waits until the node's instructions change, and returns them. Returns an error if the node was removed, and
    /// `None` when the session has ended for another reason.
    async fn next_message(&mut self) -> Option<Result<v1::SessionMessage, Status>> {
        loop {
            if !self.wait_for_change().await {
                return None;
            }
            // The cluster state has been upgraded to a newer format. Parts of the node's earlier reports may have been
            // dropped because the old format could not store them. End the session, so that the node reports everything
            // again.
            if self.context.replica.read(State::format) > self.format_at_start {
                self.context.tables.sessions.interrupt_session(&self.node);
                return None;
            }

            let own_address = &self.context.config.advertise;
            let message =
                self.context.replica.read(|state| build_message(state, &self.node, &self.session_id, own_address));
            let Some(message) = message else {
                self.context.tables.sessions.end_session(&self.node);
                return Some(Err(node_removed_error(&self.node)));
            };
            if self.last_sent.as_ref() != Some(&message) {
                self.last_sent = Some(message.clone());
                return Some(Ok(message));
            }
        }
    }

    /// Waits for a change that may affect the instructions. Returns `false` if the stream should end instead. If the
    /// session ends because the node was removed, returns `true`, so that the node is told why.
    async fn wait_for_change(&mut self) -> bool {
        tokio::select! {
            biased;
            _ = wakeups::next(&mut self.changes) => true,
            () = self.session_end_token.cancelled() => self.is_removed(),
            () = self.context.stop.cancelled() => false,
        }
    }

    fn is_removed(&self) -> bool {
        self.context.replica.read(|state| !state.nodes().contains_key(&self.node))
    }
}

/// The error for a removed node, with the same text as in Docker.
pub(crate) fn node_removed_error(node: &NodeId) -> Status {
    Status::permission_denied(format!("Permission denied: node {node} was removed from swarm"))
}

/// Builds the current instructions for a node: its role and heartbeat period, the managers' addresses, the trusted root
/// certificates, and whether to renew its own certificate. Returns `None` if the node was removed.
fn build_message(state: &State, node: &NodeId, session_id: &str, own_address: &str) -> Option<v1::SessionMessage> {
    let node = state.nodes().get(node)?;
    let cluster = state.cluster();
    let desired_role = if node.is_in_raft() { v1::Role::Manager } else { v1::Role::Worker };
    // The root's key id is empty in clusters that were created before certificates recorded their issuer.
    let is_from_old_root = cluster
        .is_some_and(|cluster| !cluster.root_key_id.is_empty() && node.certificate.issuer != cluster.root_key_id);
    Some(v1::SessionMessage {
        session_id: session_id.to_owned(),
        heartbeat_ms: heartbeat_ms(state),
        managers: manager_addresses(state, own_address),
        desired_role: desired_role.into(),
        roots_pem: cluster.map_or_default(roots_pem),
        renew: is_from_old_root,
    })
}

/// The addresses of the managers' TLS ports, starting with this manager's own.
fn manager_addresses(state: &State, own_address: &str) -> Vec<String> {
    let mut addresses = vec![own_address.to_owned()];
    for node in state.managers() {
        // `managers` also lists nodes that are still being promoted, which the role rules out.
        if node.role == Role::Manager && !node.address.is_empty() && node.address != own_address {
            addresses.push(node.address.clone());
        }
    }
    addresses
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::Command;
    use wardroom_state::model::node::Certificate;

    use super::*;
    use crate::reconcile::cluster_fixture::{TestCluster, node_id};

    fn instructions(cluster: &TestCluster) -> v1::SessionMessage {
        build_message(&cluster.state, &node_id("w1"), "s", "m1:1").expect("w1 is a node")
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
        assert_eq!(build_message(&cluster.state, &node_id("w1"), "s", "m1:1"), None);
        let text = node_removed_error(&node_id("w1"));
        assert_eq!(text.message(), "Permission denied: node w1 was removed from swarm");
    }
}
