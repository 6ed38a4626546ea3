//! Issues node certificates from the cluster's newest root CA, on behalf of the process that runs a manager. Older
//! roots stay trusted while the state lists them, and each of them has cross-signed its successor.

use std::time::Duration;

use wardroom_ca::{CertificateInfo, IssueError, IssueRequest, KeyRequest, NodeFiles, Role, Root};
use wardroom_keys::Random;
use wardroom_keys::failpoint::is_planted;
use wardroom_state::model::cluster::Cluster;
use wardroom_state::model::node::Certificate;

use crate::{Manager, RootError};

/// Issues node certificates. It holds the cluster's newest root CA with its private key, and the root and intermediate
/// certificates that a node needs in addition to its own certificate.
pub struct Issuer {
    root: Root,
    /// All trusted root certificates, newest first.
    roots_pem: String,
    /// The cross-signed certificates that link the newest root to the older ones, newest first.
    intermediates_pem: String,
    lifetime: Duration,
    /// A Raft index that is written into each issued certificate. It says that the node had the certified role at that
    /// index. It is 0 for the first nodes of a cluster.
    state_index: u64,
}

impl Issuer {
    /// Creates an issuer for `cluster`. `root` must be the cluster's newest root. The certificates carry the Raft index
    /// 0, as is right for the first nodes of a cluster.
    pub fn new(root: Root, cluster: &Cluster) -> Self {
        let mut roots_pem = cluster.root_certificate.clone();
        let mut intermediates_pem = String::new();
        for older_root in cluster.retiring.iter().rev() {
            roots_pem.push_str(&older_root.certificate);
            intermediates_pem.push_str(&older_root.cross_signed);
        }
        let lifetime = Duration::from_millis(cluster.certificate_lifetime_ms);
        Self { root, roots_pem, intermediates_pem, lifetime, state_index: 0 }
    }

    /// Makes new certificates carry the same Raft index as the node's `current` certificate.
    ///
    /// The index tells a lagging manager that the certificate is newer than its own copy of the state. Without it, a
    /// manager that has missed the node's promotion would treat the node as a worker, and refuse its log entries.
    fn with_raft_index_from(mut self, current: Option<&CertificateInfo>) -> Self {
        self.state_index = match current {
            Some(certificate) => certificate.state_index,
            None => 0,
        };
        self
    }

    /// Generates a key and issues a certificate for it. Returns the files that the node stores, and the record of the
    /// certificate that goes into the cluster state.
    pub fn issue(
        &self,
        node_id: &str,
        role: Role,
        now_ms: i64,
        random: &dyn Random,
    ) -> Result<(NodeFiles, Certificate), IssueError> {
        let key_request = KeyRequest::generate(random);
        let request = IssueRequest { node_id, role, lifetime: self.lifetime, now_ms };
        let signed = self.root.sign(&key_request.csr_pem, &request, &self.intermediates_pem, self.state_index)?;
        let files = NodeFiles {
            root_pem: self.roots_pem.clone(),
            certificate_pem: signed.certificate_pem,
            key: key_request.key,
        };
        Ok((files, to_certificate_record(signed.info, signed.key_fingerprint)))
    }
}

/// Issues a new certificate for a node if the managers would refuse its current one. Pass `None` as `current` to force
/// a new certificate. Returns `None` if the current one is still good, or if the cluster has not been created yet.
pub fn reissue_if_refused(
    manager: &Manager,
    node_id: &str,
    role: Role,
    current: Option<&CertificateInfo>,
    now_ms: i64,
    random: &dyn Random,
) -> Result<Option<(NodeFiles, Certificate)>, RootError> {
    let Some(cluster) = manager.replica().read(|state| state.cluster().cloned()) else { return Ok(None) };
    if current.is_some_and(|certificate| is_accepted(certificate, &cluster, now_ms)) {
        return Ok(None);
    }

    let root = manager.root(&cluster)?;
    let issuer = Issuer::new(root, &cluster).with_raft_index_from(current);
    Ok(Some(issuer.issue(node_id, role, now_ms, random)?))
}

/// Returns whether the managers accept the certificate.
///
/// They refuse it if it has expired, if it is not valid yet because a clock was ahead when it was issued, or if they no
/// longer trust its root. A node has an untrusted root if it was stopped before it could save a certificate from the
/// new one.
fn is_accepted(certificate: &CertificateInfo, cluster: &Cluster, now_ms: i64) -> bool {
    let now_ms = if is_planted("issuer.only-expired") { now_ms.max(certificate.not_before_ms) } else { now_ms };
    let mut trusted_key_ids = cluster.retiring.iter().map(|root| &root.key_id).chain([&cluster.root_key_id]);
    // The key id is empty in clusters that were created before certificates named their root.
    let has_trusted_root = trusted_key_ids.any(|key_id| key_id.is_empty() || *key_id == certificate.issuer);
    certificate.is_valid_at(now_ms) && has_trusted_root
}

/// Converts the fields of a certificate to the record that the state stores.
pub fn to_certificate_record(info: CertificateInfo, key_fingerprint: String) -> Certificate {
    let CertificateInfo { fingerprint, not_before_ms, not_after_ms, issuer, state_index: _ } = info;
    Certificate { fingerprint, key_fingerprint, issuer, not_before_ms, not_after_ms }
}

#[cfg(test)]
mod tests {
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
            let lifetime = wardroom_ca::NODE_LIFETIME;
            Issuer { root, roots_pem, intermediates_pem: String::new(), lifetime, state_index }
        };
        let issue = |issuer: Issuer| {
            let (files, _) = issuer.issue("m2", Role::Manager, now_ms, &OsRandom).unwrap();
            NodeTls::new(&files.root_pem, &files.certificate_pem, &files.key, Arc::new(SystemClock))
                .unwrap()
                .certificate_info()
        };
        let at_promotion = issue(issuer(41));
        assert_eq!(issue(issuer(0).with_raft_index_from(Some(&at_promotion))).state_index, 41);
    }
}
