//! Retires old root certificates on which no valid certificate depends. An old root is trusted until every certificate
//! that it issued was renewed, has expired, or belonged to a node that was removed.

use wardroom_state::State;
use wardroom_state::command::Command;

use crate::reconcile::decision::Decision;

/// Stops trusting each old root CA once no valid certificate from it is left. Requests a wakeup for when the next such
/// certificate expires.
///
/// `now_ms` must be the cluster's time, because the state machine repeats the check with that time.
pub(crate) fn decide(state: &State, now_ms: i64) -> Decision {
    let mut decision = Decision::default();
    let Some(cluster) = state.cluster() else { return decision };
    if cluster.retiring.is_empty() {
        return decision;
    }

    for root in &cluster.retiring {
        if state.holders_of_certificates_from(&root.key_id, now_ms).is_empty() {
            decision.commands.push(Command::RetireRoot { fingerprint: root.fingerprint.clone() });
        }
    }

    let node_certificates = state.nodes().values().map(|node| &node.certificate);
    let operator_certificates = state.operators().values().map(|operator| &operator.certificate);
    for certificate in node_certificates.chain(operator_certificates) {
        let is_from_old_root = cluster.retiring.iter().any(|root| root.key_id == certificate.issuer);
        if is_from_old_root && certificate.not_after_ms > now_ms {
            decision.wake_at(certificate.not_after_ms);
        }
    }
    decision
}

#[cfg(test)]
mod tests {
    use wardroom_state::command::RotateRoot;
    use wardroom_state::model::cluster::JoinToken;
    use wardroom_state::model::node::Certificate;

    use super::*;
    use crate::reconcile::cluster_fixture::{TestCluster, node_id};

    fn certificate(issuer: &str, key: &str) -> Certificate {
        Certificate {
            fingerprint: format!("{issuer}-{key}"),
            key_fingerprint: key.to_owned(),
            issuer: issuer.to_owned(),
            not_before_ms: 0,
            not_after_ms: 50_000,
        }
    }

    fn renew(cluster: &mut TestCluster, node: &str, issuer: &str) {
        cluster.apply(Command::SetCertificate { node: node_id(node), certificate: certificate(issuer, node) });
    }

    fn rotated() -> TestCluster {
        let mut cluster =
            TestCluster::with_workers_that(1, |node| node.certificate = certificate("k1", node.id.as_str()));
        let token = |byte| JoinToken { digest: [byte; 32], encrypted_secret: vec![byte], ..JoinToken::default() };
        cluster.apply(Command::RotateRoot(RotateRoot {
            root_certificate: "second".into(),
            root_fingerprint: "f2".into(),
            root_key_id: "k2".into(),
            root_not_after_ms: i64::MAX,
            encrypted_root_key: vec![1],
            cross_signed: "cross".into(),
            worker_token: token(1),
            manager_token: token(2),
            expected: None,
        }));
        cluster
    }

    #[test]
    fn a_root_is_retired_when_no_node_depends_on_it() {
        let mut cluster = rotated();
        let root = cluster.state.cluster().expect("the cluster was initialized").retiring[0].fingerprint.clone();
        renew(&mut cluster, "m1", "k2");
        let decision = decide(&cluster.state, cluster.now_ms);
        assert_eq!((decision.commands.len(), decision.wake_at_ms), (0, Some(50_000)));
        renew(&mut cluster, "w1", "k2");
        let retire = Command::RetireRoot { fingerprint: root };
        let decision = decide(&cluster.state, cluster.now_ms);
        assert_eq!(cluster.carry_out(decision), [retire]);
        assert_eq!(decide(&cluster.state, cluster.now_ms), Decision::default());
    }

    #[test]
    fn an_expired_certificate_does_not_keep_its_root() {
        let mut cluster = rotated();
        assert_eq!(decide(&cluster.state, 49_999).commands, []);
        cluster.now_ms = 50_000;
        let decision = decide(&cluster.state, cluster.now_ms);
        assert_eq!(cluster.carry_out(decision).len(), 1);
    }
}
