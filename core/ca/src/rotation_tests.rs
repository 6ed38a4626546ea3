//! Tests that all nodes can connect to each other at every step of a root rotation.

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::tests::meet;
use super::*;
use crate::clock::ManualClock;
use crate::credentials::CredentialError;
use crate::identity::IdentityError;
use crate::issue::Issued;
use crate::root::Root;
use crate::root::tests::{DAY_MS, NOW_MS, issue, next_root, root};

/// A sequence of roots, oldest first, all created on one day.
fn roots(count: usize) -> Vec<Root> {
    let later = (1..count).map(|number| {
        let random = wardroom_keys::SeededRandom::new(1).derive(&format!("root {number}"));
        Root::create("c1", &ManualClock::new(NOW_MS), &random).unwrap()
    });
    std::iter::once(root("c1")).chain(later).collect()
}

/// The roots as PEM. `trusted` must be sorted, newest first, as in a bundle.
fn bundle(trusted: &[&Root]) -> String {
    trusted.iter().map(|root| root.certificate_pem()).collect()
}

/// A certificate from the last root, with the intermediates of the last `steps` rotations.
fn issued_by_last(roots: &[Root], id: &str, steps: usize) -> Issued {
    let mut issued = issue(roots.last().unwrap(), id, Role::Manager, 0);
    for pair in roots.windows(2).rev().take(steps) {
        issued.certificate_pem += &pair[0].cross_sign(&pair[1]).unwrap();
    }
    issued
}

fn node(trusted: &[&Root], issued: &Issued) -> Result<NodeTls, CredentialError> {
    let clock = Arc::new(ManualClock::new(NOW_MS));
    NodeTls::new(&bundle(trusted), &issued.certificate_pem, &issued.key, clock)
}

/// Whether the two nodes connect. If not, both ends must report an unknown root.
async fn met(near: &NodeTls, far: &NodeTls) -> bool {
    match meet(near, far, ExpectPeer::AnyManager).await {
        (Ok(_), Ok(_)) => true,
        (Err(HandshakeError::Refused(PeerRefusal::OtherRoot)), Err(_))
        | (Err(HandshakeError::RefusedByPeer), Err(HandshakeError::Refused(PeerRefusal::OtherRoot))) => false,
        (dialled, answered) => panic!("neither connected nor refused: {:?} {:?}", dialled.err(), answered.err()),
    }
}

/// The roots that a node trusts, and whether its certificate is from the new root.
type Point<'a> = (&'a [&'a Root], bool);

/// Tries every combination of trusted roots and certificate that a node can have during a rotation. Two nodes fail to
/// connect only if one trusts just the new root and the other still has a certificate from the old one.
#[tokio::test]
async fn every_pair_connects_unless_one_no_longer_trusts_the_others_root() {
    let roots = roots(2);
    let old = &roots[0];
    let new = &roots[1];
    let points: [Point<'_>; 5] =
        [(&[old], false), (&[old], true), (&[new, old], false), (&[new, old], true), (&[new], true)];
    let at = |id: &str, (trusted, is_renewed): Point<'_>| {
        let issued = if is_renewed { issued_by_last(&roots, id, 1) } else { issue(old, id, Role::Manager, 0) };
        node(trusted, &issued).unwrap()
    };
    for near in points {
        for far in points {
            let gave_up = |(trusted, _): Point<'_>| trusted.iter().all(|root| root.key_id() != old.key_id());
            let apart = |one: Point<'_>, other: Point<'_>| gave_up(one) && !other.1;
            let expected = !apart(near, far) && !apart(far, near);
            let is_met = met(&at("m1", near), &at("m2", far)).await;
            let named = |(trusted, is_renewed): Point<'_>| (trusted.len(), gave_up((trusted, is_renewed)), is_renewed);
            assert_eq!(is_met, expected, "{:?} {:?}", named(near), named(far));
        }
    }
}

#[tokio::test]
async fn a_node_connects_after_two_rotations_whichever_root_it_trusts() {
    let roots = roots(3);
    let r1 = &roots[0];
    let r2 = &roots[1];
    let r3 = &roots[2];
    let ahead = node(&[r3, r2, r1], &issued_by_last(&roots, "m1", 2)).unwrap();
    let sets: [&[&Root]; 6] = [&[r1], &[r2, r1], &[r2], &[r3, r2, r1], &[r3, r2], &[r3]];
    for trusted in sets {
        let other = node(trusted, &issued_by_last(&roots, "m2", 2)).unwrap();
        assert!(met(&ahead, &other).await && met(&other, &ahead).await);
    }
    // A node that trusts only the first root, and has a certificate from it.
    let behind = node(&[r1], &issue(r1, "m2", Role::Manager, 0)).unwrap();
    assert!(met(&behind, &ahead).await && met(&ahead, &behind).await);
    // The order of the intermediates does not matter.
    let mut crossed = issue(r3, "m1", Role::Manager, 0);
    crossed.certificate_pem += &r1.cross_sign(r2).unwrap();
    crossed.certificate_pem += &r2.cross_sign(r3).unwrap();
    assert!(met(&behind, &node(&[r3, r1], &crossed).unwrap()).await);
}

#[tokio::test]
async fn a_missing_intermediate_prevents_a_connection() {
    let roots = roots(3);
    let r1 = &roots[0];
    let r3 = &roots[2];
    let behind = node(&[r1], &issue(r1, "m2", Role::Manager, 0)).unwrap();
    for steps in [0, 1] {
        let cut = node(&[r3, r1], &issued_by_last(&roots, "m1", steps)).unwrap();
        assert!(!met(&behind, &cut).await && !met(&cut, &behind).await, "{steps} steps");
    }
}

/// The library that builds paths allows six steps. A root is retired before six others have followed it.
#[tokio::test]
async fn a_node_connects_after_six_rotations() {
    let roots = roots(7);
    let all: Vec<&Root> = roots.iter().rev().collect();
    let ahead = node(&all, &issued_by_last(&roots, "m1", 6)).unwrap();
    let behind = node(&[&roots[0]], &issue(&roots[0], "m2", Role::Manager, 0)).unwrap();
    assert!(met(&behind, &ahead).await && met(&ahead, &behind).await);
}

#[test]
fn a_node_refuses_its_own_certificate_if_it_does_not_trust_the_root() {
    let roots = roots(2);
    let old = &roots[0];
    let new = &roots[1];
    let by_old = issue(old, "m1", Role::Manager, 0);
    assert_eq!(node(&[new], &by_old).err(), Some(CredentialError::OtherRoot));
    // Without the intermediate, a node that trusts only the old root cannot verify the certificate.
    assert_eq!(node(&[old], &issued_by_last(&roots, "m1", 0)).err(), Some(CredentialError::OtherRoot));
    let tls = node(&[old], &by_old).unwrap();
    let bare = issued_by_last(&roots, "m1", 0);
    assert_eq!(tls.reload(&bare.certificate_pem, &bare.key), Err(CredentialError::OtherRoot));
    let whole = issued_by_last(&roots, "m1", 1);
    assert_eq!(tls.reload(&whole.certificate_pem, &whole.key), Ok(()));
    assert_eq!(tls.certificate_info().issuer, new.key_id());
}

/// Leaders' clocks may differ by more than certificates are backdated, so a new root may be younger than a certificate
/// that it issues.
#[test]
fn a_certificate_may_be_older_than_its_root() {
    let old = root("c1");
    let young = next_root("c1", 1);
    let mut issued = issue(&young, "m1", Role::Manager, 0);
    issued.certificate_pem += &old.cross_sign(&young).unwrap();
    assert!(node(&[&old], &issued).is_ok() && node(&[&young], &issued).is_ok());
}

#[tokio::test]
async fn new_roots_apply_from_the_next_handshake_on() {
    let roots = roots(2);
    let old = &roots[0];
    let new = &roots[1];
    let by_old = |id: &str| issue(old, id, Role::Manager, 0);
    let by_new = issued_by_last(&roots, "m2", 0);
    let live = node(&[old], &by_old("m1")).unwrap();
    let clone = live.clone();
    let early = node(&[old], &by_old("m2")).unwrap();
    let rotated = node(&[new, old], &by_new).unwrap();
    assert!(met(&live, &early).await && met(&early, &live).await);
    assert!(!met(&live, &rotated).await && !met(&rotated, &live).await);

    // Connections in both directions stay open, although the new roots exclude the other node.
    let (dialled, far) = meet(&live, &early, ExpectPeer::AnyManager).await;
    let mut dialled = dialled.unwrap();
    let mut far = far.unwrap().0;
    let (near, served) = meet(&early, &live, ExpectPeer::AnyManager).await;
    let mut near = near.unwrap();
    let mut served = served.unwrap().0;

    clone.set_trusted_roots(&bundle(&[new, old])).unwrap();
    assert!(met(&live, &early).await && met(&early, &live).await);
    assert!(met(&live, &rotated).await && met(&rotated, &live).await);
    live.set_trusted_roots(&bundle(&[new])).unwrap();
    assert!(!met(&live, &early).await && !met(&early, &live).await);
    assert_eq!(live.root_key_id(), new.key_id());

    still_open(&mut dialled, &mut far).await;
    still_open(&mut near, &mut served).await;
}

async fn still_open(one: &mut (impl AsyncWrite + Unpin), other: &mut (impl AsyncRead + Unpin)) {
    one.write_all(b"still").await.unwrap();
    one.flush().await.unwrap();
    let mut heard = [0; 5];
    other.read_exact(&mut heard).await.unwrap();
    assert_eq!(&heard, b"still");
}

#[test]
fn invalid_roots_are_refused_without_a_change() {
    let roots = roots(2);
    let old = &roots[0];
    let new = &roots[1];
    let tls = node(&[new, old], &issued_by_last(&roots, "m1", 1)).unwrap();
    let before = (tls.roots_pem(), tls.root_key_id());
    assert_eq!(before, (bundle(&[new, old]), new.key_id().to_owned()));
    let of_other = CredentialError::RootsOfOther { expected: "c1".into(), found: "c2".into() };
    assert_eq!(tls.set_trusted_roots(root("c2").certificate_pem()), Err(of_other));
    let root_error = |error| Err(CredentialError::Root(error));
    assert_eq!(tls.set_trusted_roots(&bundle(&[new, &root("c2")])), root_error(IdentityError::Mixed));
    for bad in ["", "no roots", &issue(new, "m1", Role::Manager, 0).certificate_pem[..40]] {
        assert_eq!(tls.set_trusted_roots(bad), root_error(IdentityError::Malformed));
    }
    // A node's certificate and a cross-signed one are not roots.
    let leaf = issue(new, "m1", Role::Manager, 0).certificate_pem;
    for no_root in [leaf, old.cross_sign(new).unwrap()] {
        assert_eq!(tls.set_trusted_roots(&no_root), root_error(IdentityError::NoRoot));
        assert_eq!(tls.set_trusted_roots(&(bundle(&[new]) + &no_root)), root_error(IdentityError::NoRoot));
    }
    assert_eq!((tls.roots_pem(), tls.root_key_id()), before);
}

#[tokio::test]
async fn a_server_sends_its_chain_and_then_its_roots_newest_last() {
    let roots = roots(2);
    let old = &roots[0];
    let new = &roots[1];
    let server = node(&[new, old], &issued_by_last(&roots, "m1", 1)).unwrap();
    let client = node(&[old], &issued_by_last(&roots, "m2", 1)).unwrap();
    let shown = async || {
        let (dialled, answered) = meet(&client, &server, ExpectPeer::AnyManager).await;
        let dialled = dialled.unwrap();
        let (accepted, _) = answered.unwrap();
        let by_server = dialled.get_ref().1.peer_certificates().unwrap().to_vec();
        let by_client = accepted.get_ref().1.peer_certificates().unwrap().len();
        (by_server, by_client)
    };
    let (by_server, by_client) = shown().await;
    assert_eq!((by_server.len(), by_client), (4, 2));
    assert_eq!(by_server[2].as_ref(), old.certificate_der());
    assert_eq!(by_server[3].as_ref(), new.certificate_der());
    // After a renewal with only one trusted root, the server sends a shorter chain.
    let renewed = issue(new, "m1", Role::Manager, DAY_MS / 48);
    server.set_trusted_roots(&bundle(&[new])).unwrap();
    client.set_trusted_roots(&bundle(&[new])).unwrap();
    server.reload(&renewed.certificate_pem, &renewed.key).unwrap();
    let (by_server, _) = shown().await;
    assert_eq!(by_server.len(), 2);
    assert_eq!(by_server[0].as_ref(), renewed.certificate_der());
}
