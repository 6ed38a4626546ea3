//! Issues certificates to nodes and operators, together with the roots to trust.

use std::time::Duration;

use wardroom_ca::{IssueError, IssueRequest, Role, Root};
use wardroom_state::State;
use wardroom_state::model::cluster::Cluster;
use wardroom_state::model::node::{Certificate, Node, Role as NodeRole};
use wardroom_state::validate::CERTIFICATE_LIFETIME_MIN_MS;

use crate::context::Context;
use crate::net::trust;
use crate::root_ca::{self, RootError};
use crate::wire::error::Failure;

/// The cluster's current root CA with its private key decrypted, ready to sign certificates.
pub(super) struct Issuer {
    pub(super) cluster: Cluster,
    pub(super) root: Root,
    now_ms: i64,
    state_index: u64,
}

impl Issuer {
    /// Decrypts the key of the cluster's current root.
    pub(super) fn load(context: &Context) -> Result<Self, Failure> {
        let cluster = read_cluster(context)?;
        let root = root_ca::decrypt_root(&context.keyring.master_key(), &cluster).map_err(|error| match error {
            RootError::Decrypt(_) => Failure::precondition(error.to_string()),
            RootError::Issue(error) => issue_failure(&error),
        })?;
        Ok(Self { cluster, root, now_ms: context.clock.now_ms(), state_index: context.replica.index() })
    }

    /// Issues a certificate for the key in a signing request. Returns the PEM text for its holder, and the record that
    /// the state stores. Without a `lifetime`, the cluster's default applies.
    pub(super) fn issue(
        &self,
        csr_pem: &str,
        id: &str,
        role: Role,
        lifetime: Option<Duration>,
    ) -> Result<(String, Certificate), Failure> {
        let requested_lifetime = lifetime.unwrap_or(Duration::from_millis(self.cluster.certificate_lifetime_ms));
        // The CA refuses to issue a certificate that is valid for less than an hour. If a shorter one is needed, we
        // move its start into the past, so that it still expires at the requested time.
        let lifetime = requested_lifetime.max(Duration::from_millis(CERTIFICATE_LIFETIME_MIN_MS));
        let backdate_ms = u64::try_from(lifetime.saturating_sub(requested_lifetime).as_millis()).unwrap_or(0);
        let now_ms = self.now_ms.saturating_sub_unsigned(backdate_ms);

        let request = IssueRequest { node_id: id, role, lifetime, now_ms };
        let signed = self.root.sign(csr_pem, &request, &self.intermediates_pem(), self.state_index);
        let signed = signed.map_err(|error| issue_failure(&error))?;
        let certificate = Certificate {
            fingerprint: signed.info.fingerprint,
            key_fingerprint: signed.key_fingerprint,
            issuer: signed.info.issuer,
            not_before_ms: signed.info.not_before_ms,
            not_after_ms: signed.info.not_after_ms,
        };
        Ok((signed.certificate_pem, certificate))
    }

    /// The chain of cross-signed roots, from the current one to the oldest that any node may still trust.
    fn intermediates_pem(&self) -> String {
        let retiring = self.cluster.retiring.iter().rev();
        retiring.map(|root| root.cross_signed.as_str()).collect()
    }

    pub(super) fn roots_pem(&self) -> String {
        trust::roots_pem(&self.cluster)
    }
}

/// Returns a copy of the cluster object. Fails if the cluster is not initialized.
pub(super) fn read_cluster(context: &Context) -> Result<Cluster, Failure> {
    let cluster = context.replica.read(|state| state.cluster().cloned());
    cluster.ok_or_else(|| Failure::precondition("this cluster is not initialized yet; initialize it first"))
}

/// Blames the caller for an invalid signing request, and the cluster for every other error.
fn issue_failure(error: &IssueError) -> Failure {
    match error {
        IssueError::TooShort | IssueError::Name(_) | IssueError::Request(_) => Failure::invalid(error.to_string()),
        _ => Failure::precondition(error.to_string()),
    }
}

/// The role for a node's certificate. A node counts as a manager from its promotion until it has left Raft.
pub(super) fn certified_role(node: &Node) -> NodeRole {
    if node.is_in_raft() { NodeRole::Manager } else { NodeRole::Worker }
}

/// The role as written in a certificate.
pub(super) fn node_certificate_role(role: NodeRole) -> Role {
    match role {
        NodeRole::Manager => Role::Manager,
        NodeRole::Worker => Role::Worker,
    }
}

/// The addresses at which the node or operator `recipient_id` can reach the managers.
///
/// The leader's address comes first. If there is no leader, or the recipient is the leader, this manager's address
/// comes first instead. The other managers follow, except for the recipient itself.
pub(super) fn manager_addresses(context: &Context, recipient_id: &str) -> Vec<String> {
    let leader = context.leadership.borrow().leader.clone();
    let first = match leader {
        Some(leader) if leader.node_id != recipient_id => leader.address,
        _ => context.config.advertise.clone(),
    };
    let others = context.replica.read(|state: &State| -> Vec<String> {
        state
            .nodes()
            .values()
            .filter(|node| node.role == NodeRole::Manager && node.id.as_str() != recipient_id)
            .map(|node| node.address.clone())
            .filter(|address| !address.is_empty() && *address != first)
            .collect()
    });
    std::iter::once(first).chain(others).collect()
}

/// Validates a `host:port` address and returns it. If only `:port` is given, the host that the request came from is
/// filled in.
pub(super) fn complete_address(requested: &str, caller_host: &str) -> Result<String, Failure> {
    let is_ipv6 = caller_host.contains(':');
    let address = match requested.strip_prefix(':') {
        Some(port) if is_ipv6 => format!("[{caller_host}]:{port}"),
        Some(port) => format!("{caller_host}:{port}"),
        None => requested.to_owned(),
    };
    wardroom_state::validate::address(&address)?;
    Ok(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_host_is_replaced_by_the_caller_s() {
        assert_eq!(complete_address("ember:2377", "10.0.0.7").unwrap(), "ember:2377");
        assert_eq!(complete_address(":2377", "10.0.0.7").unwrap(), "10.0.0.7:2377");
        assert_eq!(complete_address(":2377", "fe80::1").unwrap(), "[fe80::1]:2377");
        for bad in ["", "2377", "ember", "ember:0", ":", "a b:1", "\u{1b}:1"] {
            assert!(complete_address(bad, "10.0.0.7").is_err(), "{bad:?}");
        }
    }
}
