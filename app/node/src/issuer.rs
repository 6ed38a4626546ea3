//! Issues node certificates from the cluster's newest root. Older roots stay trusted while the state lists them; their
//! signatures link them to the newest root.

use std::time::Duration;

use wardroom_ca::{CertificateFacts, IssueError, IssueRequest, KeyRequest, NodeFiles, Role, Root};
use wardroom_keys::Random;
use wardroom_manager::Manager;
use wardroom_manager::state::cluster::Cluster;
use wardroom_manager::state::node::Certificate;
use wardroom_report::Report;

use crate::explain;

/// The newest root with its key, and the certificates that are sent along.
pub struct Issuer {
    root: Root,
    /// Newest first.
    roots_pem: String,
    /// From the newest root's own certificate to the oldest one.
    intermediates_pem: String,
    life: Duration,
}

impl Issuer {
    /// `root` is the newest root of `cluster`.
    pub fn new(root: Root, cluster: &Cluster) -> Self {
        let older = cluster.retiring.iter().rev().map(|root| root.certificate.as_str());
        let crossed = cluster.retiring.iter().rev().map(|older| older.cross_signed.as_str());
        Self {
            root,
            roots_pem: std::iter::once(cluster.root_certificate.as_str()).chain(older).collect(),
            intermediates_pem: crossed.collect(),
            life: Duration::from_millis(cluster.certificate_life_ms),
        }
    }

    /// Creates a key and issues a certificate for it. Also returns the certificate as the state records it.
    pub fn issue(
        &self,
        node_id: &str,
        role: Role,
        now_ms: i64,
        random: &dyn Random,
    ) -> Result<(NodeFiles, Certificate), IssueError> {
        let asked = KeyRequest::generate(random);
        let request = IssueRequest { node_id, role, lifetime: self.life, now_ms };
        let signed = self.root.sign(&asked.csr_pem, &request, &self.intermediates_pem, 0)?;
        let files =
            NodeFiles { root_pem: self.roots_pem.clone(), certificate_pem: signed.certificate_pem, key: asked.key };
        Ok((files, recorded(signed.facts, signed.key_fingerprint)))
    }
}

/// Issues another certificate for a node, if the managers would refuse its present one: it has expired, a clock was
/// ahead when it was issued, or they do not trust its root any more. The last can happen to a node that was stopped before
/// it could save the certificate of a new root. `present` is `None` if the certificate is useless for another reason.
pub fn replacement(
    manager: &Manager,
    node_id: &str,
    role: Role,
    present: Option<&CertificateFacts>,
    now_ms: i64,
    random: &dyn Random,
) -> Result<Option<(NodeFiles, Certificate)>, Report> {
    let is_refused = |facts: &CertificateFacts, cluster: &Cluster| {
        let mut roots = cluster.retiring.iter().map(|root| &root.key_id).chain([&cluster.root_key_id]);
        // Clusters that were created before certificates named their root have no key id.
        !facts.is_valid_at(now_ms) || !roots.any(|root| root.is_empty() || *root == facts.issuer)
    };
    let cluster = manager.replica().read(|state| state.cluster().cloned());
    let needs_other = |cluster: &Cluster| present.is_none_or(|facts| is_refused(facts, cluster));
    let Some(cluster) = cluster.filter(needs_other) else { return Ok(None) };
    let root = manager.root(&cluster).map_err(|error| explain(&error))?;
    let issued = Issuer::new(root, &cluster).issue(node_id, role, now_ms, random);
    issued.map(Some).map_err(|error| explain(&error))
}

/// Converts a certificate's facts to the format of the state.
pub fn recorded(facts: CertificateFacts, key_fingerprint: String) -> Certificate {
    let CertificateFacts { fingerprint, not_before_ms, not_after_ms, issuer, state_index: _ } = facts;
    Certificate { fingerprint, key_fingerprint, issuer, not_before_ms, not_after_ms }
}
