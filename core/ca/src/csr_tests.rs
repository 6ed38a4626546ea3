//! Tests that a certificate is issued only for the key that signed the request, and that the rest of the request is
//! ignored.

use proptest::prelude::*;
use rcgen::{Attribute, BasicConstraints, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256, SanType};
use wardroom_keys::{SeededRandom, pem};

use super::*;
use crate::certificate::parse_pem_certificates;
use crate::identity::{Identity, Role};
use crate::issue::{IssueRequest, NODE_LIFETIME};
use crate::root::IssueError;
use crate::root::tests::{NOW_MS, root};

const LABEL: &str = "CERTIFICATE REQUEST";

fn request() -> KeyRequest {
    KeyRequest::generate(&SeededRandom::new(5))
}

fn der(csr_pem: &str) -> Vec<u8> {
    pem::decode(LABEL, csr_pem.as_bytes()).unwrap().expose().to_vec()
}

fn text(der: &[u8]) -> String {
    String::from_utf8(pem::encode(LABEL, der).expose().to_vec()).unwrap()
}

fn node(role: Role) -> IssueRequest<'static> {
    IssueRequest { node_id: "n1", role, lifetime: NODE_LIFETIME, now_ms: NOW_MS }
}

#[test]
fn a_signed_request_gets_a_certificate_for_its_key() {
    let root = root("c1");
    let request = request();
    let signed = root.sign(&request.csr_pem, &node(Role::Worker), "", 0).unwrap();
    let certificate = parse_pem_certificates(&signed.certificate_pem).unwrap().remove(0);
    let (identity, info) = Identity::from_der(&certificate).unwrap();
    assert_eq!((identity.node_id.as_str(), identity.role), ("n1", Role::Worker));
    assert_eq!(identity.cluster_id, "c1");
    assert_eq!(info, signed.info);
    assert_eq!(info.issuer, root.key_id());
    assert_eq!(signed.key_fingerprint, request.key_fingerprint);
    assert_eq!(request_key_fingerprint(&request.csr_pem).unwrap(), request.key_fingerprint);
    assert!(crate::credentials::key_matches_certificate(&signed.certificate_pem, &request.key));
}

#[test]
fn repeated_requests_for_one_key_have_the_same_fingerprint() {
    let first = request();
    let copy = SecretBytes::new(first.key.expose().to_vec());
    let again = KeyRequest::with_key(copy).unwrap();
    assert_eq!((&again.csr_pem, &again.key_fingerprint), (&first.csr_pem, &first.key_fingerprint));
    let other = KeyRequest::generate(&SeededRandom::new(6));
    assert_ne!(other.key_fingerprint, first.key_fingerprint);
    for bad in [vec![], vec![0; 48], b"no key".to_vec()] {
        assert_eq!(KeyRequest::with_key(SecretBytes::new(bad)).err(), Some(CredentialError::Key));
    }
}

#[test]
fn certificates_of_one_key_have_different_serial_numbers() {
    let root = root("c1");
    let request = request();
    let serial = |wanted: &IssueRequest<'_>| {
        let signed = root.sign(&request.csr_pem, wanted, "", 7).unwrap();
        assert_eq!(signed.info.state_index, 7);
        let certificate = parse_pem_certificates(&signed.certificate_pem).unwrap().remove(0);
        crate::certificate::parse(&certificate).unwrap().tbs_certificate.raw_serial().to_vec()
    };
    let worker = node(Role::Worker);
    let later = IssueRequest { now_ms: NOW_MS + 1, ..worker };
    assert_eq!(serial(&worker), serial(&worker));
    assert_ne!(serial(&worker), serial(&later));
    assert_ne!(serial(&worker), serial(&node(Role::Manager)));
}

#[test]
fn only_the_key_of_a_request_is_used() {
    let key = request().key;
    let pair = key_pair(&key).unwrap();
    let mut greedy = CertificateParams::default();
    greedy.distinguished_name.push(DnType::CommonName, "m1");
    greedy.distinguished_name.push(DnType::OrganizationalUnitName, Role::Manager.organizational_unit());
    greedy.distinguished_name.push(DnType::OrganizationName, "c9");
    greedy.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    greedy.subject_alt_names = vec![SanType::DnsName("m1".try_into().unwrap())];
    let greedy = greedy.serialize_request(&*pair).unwrap().pem().unwrap();
    let root = root("c1");
    let modest = request();
    assert_eq!(
        root.sign(&greedy, &node(Role::Worker), "", 0).unwrap().certificate_pem,
        root.sign(&modest.csr_pem, &node(Role::Worker), "", 0).unwrap().certificate_pem,
    );
}

#[test]
fn intermediates_follow_the_certificate() {
    let old = root("c1");
    let new = crate::root::tests::next_root("c1", 1);
    let crossed = old.cross_sign(&new).unwrap();
    let signed = new.sign(&request().csr_pem, &node(Role::Worker), &crossed, 0).unwrap();
    let chain = parse_pem_certificates(&signed.certificate_pem).unwrap();
    assert_eq!(chain.len(), 2);
    assert_eq!(chain[1..], parse_pem_certificates(&crossed).unwrap());
}

#[test]
fn a_request_not_signed_by_its_own_key_is_refused() {
    let good = der(&request().csr_pem);
    // Damages the signature at the end, and the signed part before it.
    for at in [good.len() - 1, good.len() - 40] {
        let mut damaged_copy = good.clone();
        damaged_copy[at] ^= 1;
        assert_eq!(requested_key(&text(&damaged_copy)).err(), Some(RequestError::Signature), "byte {at}");
    }
    let name = good.windows(8).position(|window| window == b"wardroom").unwrap();
    let mut renamed = good.clone();
    renamed[name] = b'W';
    assert_eq!(requested_key(&text(&renamed)).err(), Some(RequestError::Signature));

    // Another key with this key's signature. The public keys are the only 32 bytes before the signature that differ.
    let other = der(&KeyRequest::generate(&SeededRandom::new(6)).csr_pem);
    let signature_at = good.len() - 64;
    let stolen = [&good[..signature_at], &other[signature_at..]].concat();
    assert_eq!(requested_key(&text(&stolen)).err(), Some(RequestError::Signature));
    let error = root("c1").sign(&text(&stolen), &node(Role::Worker), "", 0).unwrap_err();
    assert!(matches!(error, IssueError::Request(RequestError::Signature)));
    assert!(error.to_string().contains("not signed by its own key"), "{error}");
}

#[test]
fn a_key_of_another_kind_is_refused() {
    let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    let request = CertificateParams::default().serialize_request(&pair).unwrap();
    let refused = requested_key(&request.pem().unwrap()).err();
    assert_eq!(refused, Some(RequestError::Algorithm));

    // X25519 keys (OID …110) are as long as Ed25519 keys (…112), but must still be refused.
    let mut relabelled = der(&super::tests::request().csr_pem);
    let oids: Vec<_> =
        (0..relabelled.len() - 3).filter(|&at| relabelled[at..].starts_with(&[0x2b, 0x65, 0x70])).collect();
    assert_eq!(oids.len(), 2, "the key's and the signature's");
    for at in oids {
        relabelled[at + 2] = 0x6e;
        assert_eq!(requested_key(&text(&relabelled)).err(), Some(RequestError::Algorithm));
        relabelled[at + 2] = 0x70;
    }
    assert!(requested_key(&text(&relabelled)).is_ok());
}

#[test]
fn invalid_repeated_and_huge_requests_are_refused() {
    let good = request().csr_pem;
    let trailing = text(&[der(&good), vec![0]].concat());
    let certificate = root("c1").certificate_pem().to_owned();
    for bad in ["", "no request", &good[..good.len() / 2], &good.repeat(2), &trailing, &certificate] {
        assert_eq!(requested_key(bad).err(), Some(RequestError::Malformed), "{bad:?}");
    }
    let huge = format!("{good}{}", "\n".repeat(REQUEST_CHARACTERS_MAX));
    assert_eq!(requested_key(&huge).err(), Some(RequestError::TooLong));
    let megabytes = text(&vec![0x30; 4 << 20]);
    assert_eq!(requested_key(&megabytes).err(), Some(RequestError::TooLong));
}

#[test]
fn attributes_and_unknown_extensions_are_ignored() {
    // A challengePassword, which some tools add.
    let challenge = Attribute { oid: &[1, 2, 840, 113_549, 1, 9, 7], values: vec![0x31, 0x04, 0x13, 0x02, b'p', b'w'] };
    let key = request().key;
    let with_attribute = CertificateParams::default()
        .serialize_request_with_attributes(&*key_pair(&key).unwrap(), vec![challenge])
        .unwrap();
    let fingerprint = request_key_fingerprint(&with_attribute.pem().unwrap()).unwrap();
    assert_eq!(fingerprint, request().key_fingerprint);
}

proptest! {
    #[test]
    fn any_bytes_are_refused(bytes in proptest::collection::vec(any::<u8>(), 0..600)) {
        prop_assert!(requested_key(&text(&bytes)).is_err());
        prop_assert!(requested_key(&String::from_utf8_lossy(&bytes)).is_err());
    }

    #[test]
    fn damage_is_refused_or_does_not_change_the_key(
        at in any::<prop::sample::Index>(),
        by in 1u8..,
        cut in any::<prop::sample::Index>(),
    ) {
        let mut bytes = der(&request().csr_pem);
        let position = at.index(bytes.len());
        bytes[position] ^= by;
        // Parsers ignore some bits outside the signed part. Any other damage must be refused.
        if let Ok(read) = request_key_fingerprint(&text(&bytes)) {
            prop_assert_eq!(read, request().key_fingerprint, "byte {}", position);
        }
        bytes[position] ^= by;
        bytes.truncate(cut.index(bytes.len()));
        prop_assert!(requested_key(&text(&bytes)).is_err());
    }
}
