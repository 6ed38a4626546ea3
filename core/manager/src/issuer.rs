//! Issues node certificates from the cluster's newest root, for the process that runs a manager. Older roots stay
//! trusted while the state lists them; their signatures link them to the newest root.

use std::time::Duration;

use wardroom_ca::{CertificateInfo, IssueError, IssueRequest, KeyRequest, NodeFiles, Role, Root};
use wardroom_keys::Random;
use wardroom_keys::failpoint::is_planted;
use wardroom_state::model::cluster::Cluster;
use wardroom_state::model::node::Certificate;

use crate::{Manager, RootError};

/// The newest root with its key, and the certificates that are sent along.
pub struct Issuer {
    root: Root,
    /// Newest first.
    roots_pem: String,
    /// From the newest root's own certificate to the oldest one.
    intermediates_pem: String,
    life: Duration,
    /// The index of the state from which the role is taken. It is 0 for the founders of a cluster.
    state_index: u64,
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
            life: Duration::from_millis(cluster.certificate_lifetime_ms),
            state_index: 0,
        }
    }

    /// Issues certificates that have the index of `present`, from which their role is taken. Without the index, a
    /// manager that has missed the holder's promotion would take it for a worker, and refuse its entries.
    fn replacing(self, present: Option<&CertificateInfo>) -> Self {
        Self { state_index: present.map_or(0, |facts| facts.state_index), ..self }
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
        let signed = self.root.sign(&asked.csr_pem, &request, &self.intermediates_pem, self.state_index)?;
        let files =
            NodeFiles { root_pem: self.roots_pem.clone(), certificate_pem: signed.certificate_pem, key: asked.key };
        Ok((files, recorded(signed.facts, signed.key_fingerprint)))
    }
}

/// Issues another certificate for a node, if the managers would refuse its present one: it has expired, a clock was
/// ahead when it was issued, or they do not trust its root any more. The last can happen to a node that was stopped
/// before it could save the certificate of a new root. `present` is `None` if the certificate is useless for another
/// reason.
pub fn replacement(
    manager: &Manager,
    node_id: &str,
    role: Role,
    present: Option<&CertificateInfo>,
    now_ms: i64,
    random: &dyn Random,
) -> Result<Option<(NodeFiles, Certificate)>, RootError> {
    let is_refused = |facts: &CertificateInfo, cluster: &Cluster| {
        let mut roots = cluster.retiring.iter().map(|root| &root.key_id).chain([&cluster.root_key_id]);
        let now_ms = if is_planted("issuer.only-expired") { now_ms.max(facts.not_before_ms) } else { now_ms };
        // Clusters that were created before certificates named their root have no key id.
        !facts.is_valid_at(now_ms) || !roots.any(|root| root.is_empty() || *root == facts.issuer)
    };
    let cluster = manager.replica().read(|state| state.cluster().cloned());
    let needs_other = |cluster: &Cluster| present.is_none_or(|facts| is_refused(facts, cluster));
    let Some(cluster) = cluster.filter(needs_other) else { return Ok(None) };
    let root = manager.root(&cluster)?;
    Ok(Some(Issuer::new(root, &cluster).replacing(present).issue(node_id, role, now_ms, random)?))
}

/// Converts a certificate's facts to the format of the state.
pub fn recorded(facts: CertificateInfo, key_fingerprint: String) -> Certificate {
    let CertificateInfo { fingerprint, not_before_ms, not_after_ms, issuer, state_index: _ } = facts;
    Certificate { fingerprint, key_fingerprint, issuer, not_before_ms, not_after_ms }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use std::sync::Arc;

    use wardroom_ca::{Clock, NodeTls, SystemClock};
    use wardroom_keys::OsRandom;

    use super::*;

    #[test]
    fn a_certificate_that_a_manager_issues_for_itself_still_shows_its_promotion() {
        let now_ms = SystemClock.now_ms();
        let issuer = |state_index| {
            let root = Root::create("c1", &SystemClock, &OsRandom).unwrap();
            let roots_pem = root.certificate_pem().to_owned();
            Issuer { root, roots_pem, intermediates_pem: String::new(), life: wardroom_ca::NODE_LIFETIME, state_index }
        };
        let issue = |issuer: Issuer| {
            let (files, _) = issuer.issue("m2", Role::Manager, now_ms, &OsRandom).unwrap();
            NodeTls::new(&files.root_pem, &files.certificate_pem, &files.key, Arc::new(SystemClock)).unwrap().facts()
        };
        let at_promotion = issue(issuer(41));
        assert_eq!(issue(issuer(0).replacing(Some(&at_promotion))).state_index, 41);
    }
}
