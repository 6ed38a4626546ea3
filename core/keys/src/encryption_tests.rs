//! Tests that a sealed value can be decrypted only with its own context and key, and only if no byte was changed.

use super::*;
use crate::random::SeededRandom;

const CONTEXT: ValueContext<'_> = ValueContext { cluster: "c1", secret: "s1", version: "v1" };

fn root() -> MasterKey {
    MasterKey::generate(&SeededRandom::new(1))
}

fn value(text: &str) -> SecretBytes {
    SecretBytes::new(text.as_bytes().to_vec())
}

#[test]
fn opening_gives_the_value_and_its_receipt_key() {
    let encrypted = root().encrypt(&SeededRandom::new(2), &CONTEXT, &value("hunter2"));
    assert_eq!((encrypted.wrapped_key.len(), encrypted.ciphertext.len()), (72, 24 + 7 + 16));
    let opened = root().open(&CONTEXT, &encrypted.wrapped_key, &encrypted.ciphertext).expect("opens");
    assert!(opened.value.equals(b"hunter2"));
    assert_eq!(receipt_digest(opened.digest_key.expose(), b"hunter2"), encrypted.receipt_digest);
    assert_ne!(receipt_digest(opened.digest_key.expose(), b"hunter3"), encrypted.receipt_digest);
}

#[test]
fn a_value_cannot_be_decrypted_with_another_context_or_root_or_changed_bytes() {
    let encrypted = root().encrypt(&SeededRandom::new(2), &CONTEXT, &value("hunter2"));
    let fails =
        |root: &MasterKey, context: &ValueContext<'_>, key: &[u8], text: &[u8]| root.open(context, key, text).is_err();
    for context in [
        ValueContext { cluster: "c2", ..CONTEXT },
        ValueContext { secret: "s2", ..CONTEXT },
        ValueContext { version: "v2", ..CONTEXT },
        ValueContext { cluster: "c1s", secret: "1", ..CONTEXT },
    ] {
        assert!(fails(&root(), &context, &encrypted.wrapped_key, &encrypted.ciphertext));
    }
    let other = MasterKey::generate(&SeededRandom::new(9));
    assert!(fails(&other, &CONTEXT, &encrypted.wrapped_key, &encrypted.ciphertext));
    for at in 0..encrypted.wrapped_key.len() {
        let mut damaged_copy = encrypted.wrapped_key.clone();
        damaged_copy[at] ^= 1;
        assert!(fails(&root(), &CONTEXT, &damaged_copy, &encrypted.ciphertext));
        assert!(fails(&root(), &CONTEXT, &encrypted.wrapped_key[..at], &encrypted.ciphertext));
    }
    for at in 0..encrypted.ciphertext.len() {
        let mut damaged_copy = encrypted.ciphertext.clone();
        damaged_copy[at] ^= 1;
        assert!(fails(&root(), &CONTEXT, &encrypted.wrapped_key, &damaged_copy));
        assert!(fails(&root(), &CONTEXT, &encrypted.wrapped_key, &encrypted.ciphertext[..at]));
    }
}

#[test]
fn equal_values_share_only_their_fingerprint() {
    let random = SeededRandom::new(2);
    let a = root().encrypt(&random, &CONTEXT, &value("x"));
    let b = root().encrypt(&random, &CONTEXT, &value("x"));
    assert_eq!(a.fingerprint, b.fingerprint);
    assert_ne!(a.wrapped_key, b.wrapped_key);
    assert_ne!(a.ciphertext, b.ciphertext);
    assert_ne!(a.receipt_digest, b.receipt_digest);
    assert_ne!(a.key_check, b.key_check);
    assert_ne!(a.fingerprint, root().fingerprint("c1", "s2", &value("x")));
    assert_ne!(a.fingerprint, root().fingerprint("c1", "s1", &value("y")));
}

#[test]
fn the_root_ca_key_can_be_decrypted_only_in_its_cluster() {
    let encrypted = root().encrypt_root_key(&SeededRandom::new(2), "c1", &value("der"));
    assert!(root().decrypt_root_key("c1", &encrypted).is_ok_and(|key| key.equals(b"der")));
    assert!(matches!(root().decrypt_root_key("c2", &encrypted), Err(DecryptError::RootKey(_))));
}

#[test]
fn a_forwarded_message_can_be_decrypted_only_in_its_cluster() {
    let encrypted = root().encrypt_forwarded(&SeededRandom::new(2), "c1", &value("hunter2"));
    let opened = root().decrypt_forwarded("c1", &encrypted);
    assert!(opened.is_ok_and(|opened| opened.equals(b"hunter2")));
    for (cluster, encrypted) in [("c2", &encrypted[..]), ("c1", &encrypted[1..]), ("c1", b"")] {
        let opened = root().decrypt_forwarded(cluster, encrypted);
        assert!(matches!(opened, Err(DecryptError::Forwarded(_))));
    }
    assert!(root().decrypt_root_key("c1", &encrypted).is_err(), "a forwarded message is not accepted as a root key");
}

#[test]
fn a_join_secret_can_be_decrypted_only_for_its_cluster_and_role() {
    let encrypted = root().encrypt_join_secret(&SeededRandom::new(2), "c1", "worker", &value("0123456789abcdef"));
    assert_eq!(encrypted.len(), 24 + 16 + 16);
    let opens = |root: &MasterKey, cluster, role, encrypted: &[u8]| {
        let opened = root.decrypt_join_secret(cluster, role, encrypted);
        opened.is_ok_and(|secret| secret.equals(b"0123456789abcdef"))
    };
    assert!(opens(&root(), "c1", "worker", &encrypted));
    assert!(!opens(&root(), "c2", "worker", &encrypted));
    assert!(!opens(&root(), "c1", "manager", &encrypted));
    assert!(!opens(&root(), "c1w", "orker", &encrypted));
    assert!(!opens(&MasterKey::generate(&SeededRandom::new(9)), "c1", "worker", &encrypted));
    for at in 0..encrypted.len() {
        let mut damaged_copy = encrypted.clone();
        damaged_copy[at] ^= 1;
        assert!(!opens(&root(), "c1", "worker", &damaged_copy));
        assert!(!opens(&root(), "c1", "worker", &encrypted[..at]));
    }
    // One kind of encrypted bytes is never accepted as another.
    assert!(root().decrypt_root_key("c1", &encrypted).is_err());
    let root_key = root().encrypt_root_key(&SeededRandom::new(2), "c1", &value("der"));
    assert!(matches!(root().decrypt_join_secret("c1", "worker", &root_key), Err(DecryptError::JoinSecret(_))));
}

#[test]
fn the_root_is_exported_and_imported_as_32_bytes() {
    let copy = MasterKey::from_bytes(&root().danger_expose()).expect("32 bytes");
    assert_eq!(copy.check(), root().check());
    assert!(MasterKey::from_bytes(&SecretBytes::new(vec![0; 31])).is_none());
}
