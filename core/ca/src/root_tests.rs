//! Tests which certificates the root issues and refuses. Also creates the roots and nodes for this crate's other tests.

use wardroom_keys::SeededRandom;

use super::*;
use crate::certificate::fingerprint;
use crate::clock::ManualClock;
use crate::identity::{Identity, Role};
use crate::issue::{IssueRequest, Issued, NODE_LIFETIME};

/// An arbitrary day in 2026, in Unix milliseconds.
pub(crate) const NOW_MS: i64 = 1_790_000_000_000;

pub(crate) const DAY_MS: i64 = 24 * 3_600_000;

/// The root of that cluster, the same in every run.
pub(crate) fn root(cluster_id: &str) -> Root {
    Root::create(cluster_id, &ManualClock::new(NOW_MS), &SeededRandom::new(1).derive(cluster_id)).unwrap()
}

/// The root of that number after the first, created that many days later, the same in every run.
pub(crate) fn next_root(cluster_id: &str, number: i64) -> Root {
    let random = SeededRandom::new(1).derive(&format!("{cluster_id} {number}"));
    Root::create(cluster_id, &ManualClock::new(NOW_MS + number * DAY_MS), &random).unwrap()
}

/// A certificate issued `after_ms` after [`NOW_MS`] with the default lifetime.
pub(crate) fn issue(root: &Root, node_id: &str, role: Role, after_ms: i64) -> Issued {
    let random = SeededRandom::new(2).derive(&format!("{node_id} {after_ms}"));
    root.issue(&request(node_id, role, NOW_MS + after_ms), &random).unwrap()
}

fn request(node_id: &str, role: Role, now_ms: i64) -> IssueRequest<'_> {
    IssueRequest { node_id, role, lifetime: NODE_LIFETIME, now_ms }
}

impl Root {
    /// A root with the same key and name but for another organisation, which only a stolen root key could create.
    pub(crate) fn forged_for(&self, cluster_id: &str) -> Self {
        Self {
            info: RootInfo { cluster_id: cluster_id.into(), ..self.info.clone() },
            certificate_pem: self.certificate_pem.clone(),
            certificate_der: self.certificate_der.clone(),
            key: SecretBytes::new(self.key.expose().to_vec()),
        }
    }
}

impl Root {
    /// A node that acts as a root: its own certificate and key issue other certificates.
    pub(crate) fn played_by(issued: &Issued, cluster_id: &str) -> Self {
        Self {
            info: RootInfo { common_name: "n1".into(), key_id: String::new(), ..root(cluster_id).info },
            certificate_pem: issued.certificate_pem.clone(),
            certificate_der: CertificateDer::from(issued.certificate_der().to_vec()),
            key: SecretBytes::new(issued.key.expose().to_vec()),
        }
    }
}

#[test]
fn a_root_is_valid_for_twenty_years_from_an_hour_ago() {
    let root = root("c1");
    let info = root.certificate_info();
    assert_eq!(info.not_before_ms, NOW_MS - 3_600_000);
    assert_eq!(info.not_after_ms, NOW_MS + 630_720_000_000);
    assert_eq!((root.cluster_id(), root.fingerprint()), ("c1", fingerprint(root.certificate_der()).as_str()));
}

#[test]
fn a_certificate_has_the_requested_lifetime_but_not_beyond_the_root() {
    let root = root("c1");
    let end = |request: &IssueRequest<'_>| {
        let issued = root.issue(request, &SeededRandom::new(3)).unwrap();
        Identity::from_der(issued.certificate_der()).unwrap().1.not_after_ms
    };
    let mut issue_request = request("n1", Role::Worker, NOW_MS);
    assert_eq!(end(&issue_request), NOW_MS + 90 * 24 * 3_600_000);
    issue_request.lifetime = Duration::from_secs(3600);
    assert_eq!(end(&issue_request), NOW_MS + 3_600_000);
    issue_request.lifetime = ROOT_LIFETIME * 2;
    assert_eq!(end(&issue_request), root.certificate_info().not_after_ms);
}

#[test]
fn a_lifetime_below_an_hour_is_refused_with_dockers_text() {
    let short = IssueRequest { lifetime: Duration::from_secs(3599), ..request("n1", Role::Worker, NOW_MS) };
    let error = root("c1").issue(&short, &SeededRandom::new(3)).err().unwrap();
    assert_eq!(error.to_string(), "minimum certificate expiry time is: 1h0m0s");
}

#[test]
fn names_and_dates_not_allowed_in_certificates_are_refused() {
    let root = root("c1");
    let refused = |request: &IssueRequest<'_>| root.issue(request, &SeededRandom::new(3)).err().unwrap();
    assert!(
        matches!(refused(&request("n\u{1b}1", Role::Worker, NOW_MS)), IssueError::Name(name) if name == "n\\u{1b}1")
    );
    assert!(matches!(refused(&request("schön", Role::Worker, NOW_MS)), IssueError::Name(_)));
    for now_ms in [i64::MIN, i64::MAX] {
        assert!(matches!(refused(&request("n1", Role::Worker, now_ms)), IssueError::Date));
    }
    let forever = IssueRequest { lifetime: Duration::MAX, ..request("n1", Role::Worker, NOW_MS) };
    assert!(matches!(refused(&forever), IssueError::Date));
}

#[test]
fn subject_names_contain_the_node_and_its_role() {
    let issued = root("c1").issue(&request("n1", Role::Manager, NOW_MS), &SeededRandom::new(3)).unwrap();
    let der = CertificateDer::from(issued.certificate_der());
    let parsed = rustls::server::ParsedCertificate::try_from(&der).unwrap();
    for name in ["n1", "wardroom-manager"] {
        let name = rustls::pki_types::ServerName::try_from(name).unwrap();
        assert!(rustls::client::verify_server_name(&parsed, &name).is_ok(), "{name:?}");
    }
}

#[test]
fn a_root_is_restored_only_from_its_own_certificate_and_key() {
    let ours = root("c1");
    let theirs = root("c2");
    let copy = |key: &SecretBytes| SecretBytes::new(key.expose().to_vec());
    let back = Root::from_parts(ours.certificate_pem(), copy(ours.key_der())).unwrap();
    assert_eq!(back.fingerprint(), ours.fingerprint());
    let mixed = Root::from_parts(ours.certificate_pem(), copy(theirs.key_der()));
    assert!(matches!(mixed, Err(IssueError::RootKey)));
    assert!(Root::from_parts("-----BEGIN NOTHING", copy(ours.key_der())).is_err());
    assert!(Root::from_parts(ours.certificate_pem(), SecretBytes::new(b"no key".to_vec())).is_err());
}

#[test]
fn the_same_seed_creates_the_same_root() {
    assert_eq!(root("c1").certificate_pem(), root("c1").certificate_pem());
    assert_ne!(root("c1").certificate_pem(), root("c2").certificate_pem());
}

#[test]
fn the_next_root_has_a_different_name_and_key() {
    let old = root("c1");
    let new = next_root("c1", 1);
    assert_ne!(old.key_id(), new.key_id());
    assert_ne!(old.info.common_name, new.info.common_name);
    assert_eq!(new.info.common_name, format!("wardroom-ca-{}", &new.key_id()[..16]));
    assert_eq!(new.cluster_id(), "c1");
}

#[test]
fn a_cross_signed_root_is_the_next_root_signed_by_the_old_one() {
    let old = root("c1");
    let new = next_root("c1", 1);
    let crossed = old.cross_sign(&new).unwrap();
    let der = CertificateDer::from_pem_slice(crossed.as_bytes()).unwrap();
    let crossed = parse(&der).unwrap();
    assert_eq!(crossed.subject().as_raw(), parse(new.certificate_der()).unwrap().subject().as_raw());
    assert_eq!(crossed.public_key().raw, parse(new.certificate_der()).unwrap().public_key().raw);
    assert_eq!(CertificateInfo::new(&crossed, &der).issuer, old.key_id());
    let constraints = crossed.basic_constraints().unwrap().unwrap().value;
    assert!(constraints.ca && constraints.path_len_constraint.is_none());
}

#[test]
fn a_cross_signed_root_is_valid_only_while_both_roots_are() {
    let old = root("c1");
    let new = next_root("c1", 1);
    for crossed in [old.cross_sign(&new).unwrap(), new.cross_sign(&old).unwrap()] {
        let der = CertificateDer::from_pem_slice(crossed.as_bytes()).unwrap();
        let crossed = CertificateInfo::new(&parse(&der).unwrap(), &der);
        assert_eq!(crossed.not_before_ms, new.certificate_info().not_before_ms);
        assert_eq!(crossed.not_after_ms, old.certificate_info().not_after_ms);
    }
}

#[test]
fn a_root_of_another_cluster_is_not_cross_signed() {
    let error = root("c1").cross_sign(&root("c2")).unwrap_err();
    assert!(matches!(error, IssueError::OtherCluster { expected, found } if (&*expected, &*found) == ("c1", "c2")));
}

#[test]
fn a_certificate_contains_the_key_id_of_its_root() {
    for root in [root("c1"), next_root("c1", 1)] {
        let issued = issue(&root, "n1", Role::Worker, 0);
        let (_, info) = Identity::from_der(issued.certificate_der()).unwrap();
        assert_eq!(info.issuer, root.key_id());
    }
}
