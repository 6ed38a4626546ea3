//! Tests that a new root replaces the old one, which retires once no certificate needs it.

use crate::command::{Command, RotateRoot};
use crate::model::cluster::{JoinToken, RetiringRoot};
use crate::model::ids::NodeId;
use crate::model::node::Certificate;
use crate::testing::{Script, admit, expect, joiner, token};

/// Rotates to the root called `kN`, with new tokens.
fn rotate(number: u8, expected: Option<u64>) -> Command {
    Command::RotateRoot(RotateRoot {
        root_certificate: format!("PEM {number}"),
        root_fingerprint: format!("f{number}"),
        root_key_id: format!("k{number}"),
        root_not_after_ms: 99,
        encrypted_root_key: vec![number],
        cross_signed: format!("cross {number}"),
        worker_token: token(number * 10 + 1),
        manager_token: token(number * 10 + 2),
        expected,
    })
}

fn retire(fingerprint: &str) -> Command {
    Command::RetireRoot { fingerprint: fingerprint.into() }
}

fn renew(node: &str, issuer: &str, not_after_ms: i64) -> Command {
    let certificate = Certificate {
        key_fingerprint: format!("key-{node}"),
        issuer: issuer.into(),
        not_after_ms,
        ..Certificate::default()
    };
    Command::SetCertificate { node: NodeId::new(node), certificate }
}

#[test]
fn a_root_retires_once_no_certificate_needs_it() {
    let mut script = Script::new();
    script.play(admit(&joiner("n3", "opal", 0), 1));
    script.play(admit(&joiner("n4", "jade", 0), 1));
    expect(&script.play(rotate(1, None)), "cluster\nroot.rotate demo [ok] sha256 00 -> f1");
    let cluster = script.state.cluster().unwrap();
    let retiring = RetiringRoot {
        certificate: "PEM".into(),
        fingerprint: "00".into(),
        key_id: "k0".into(),
        cross_signed: "cross 1".into(),
        since_ms: 1_004,
    };
    assert_eq!(cluster.retiring, [retiring]);
    assert_eq!((cluster.root_certificate.as_str(), cluster.encrypted_root_key.as_slice()), ("PEM 1", &[1][..]));
    // The old tokens name the old root.
    expect(
        &script.play(admit(&joiner("n5", "ruby", 0), 1)),
        "Invalid: A valid join token is necessary to join this cluster",
    );
    assert_eq!(script.state.holders_of_certificates_from("k0", 1_005), ["opal", "jade"]);
    expect(
        &script.play(retire("00")),
        "Precondition: 2 certificates are still signed by that root: opal, jade; wait until they are renewed",
    );
    script.play(renew("n3", "k1", 1_000_000));
    expect(
        &script.play(retire("00")),
        "Precondition: 1 certificate is still signed by that root: jade; wait until they are renewed",
    );
    // An expired certificate does not keep a root.
    script.play(renew("n4", "k0", 1_009));
    expect(&script.play(retire("00")), "cluster\nroot.retire demo [ok] sha256 00, no certificate hangs on it");
    expect(
        &script.play(retire("00")),
        "NotFound: no older root has the fingerprint 00; check the cluster's current roots",
    );
}

#[test]
fn a_root_rotation_needs_a_new_key_and_new_tokens() {
    let mut script = Script::new();
    let index = script.state.cluster().unwrap().version_index;
    expect(&script.play(rotate(1, Some(index + 1))), "Conflict: update out of sequence");
    script.play(rotate(1, Some(index)));
    let reused = "Invalid: Cannot update to a cert with an identical key";
    expect(&script.play(rotate(1, None)), reused);
    script.play(rotate(2, None));
    expect(&script.play(rotate(1, None)), reused);
    let mut with_old_token = rotate(3, None);
    if let Command::RotateRoot(RotateRoot { worker_token, .. }) = &mut with_old_token {
        *worker_token = token(22);
    }
    let invalid = "Invalid: a join token needs a unique secret; propose again with a new one";
    expect(&script.play(with_old_token), invalid);
    let mut without_token = rotate(3, None);
    if let Command::RotateRoot(RotateRoot { manager_token, .. }) = &mut without_token {
        *manager_token = JoinToken::default();
    }
    expect(&script.play(without_token), invalid);
    for number in 3..=6 {
        script.play(rotate(number, None));
    }
    expect(
        &script.play(rotate(9, None)),
        "Precondition: 6 older roots are still in use; wait until they are retired, or remove the nodes that still use \
         them",
    );
}
