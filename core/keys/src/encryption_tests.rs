//! Tests that an encrypted value can be decrypted only with its own context and key, and only if no byte was changed.

use super::*;
use crate::random::SeededRandom;

const CONTEXT: ValueContext<'_> = ValueContext { cluster: "c1", secret: "s1", version: "v1" };

fn master_key() -> MasterKey {
    MasterKey::generate(&SeededRandom::new(1))
}

fn value(text: &str) -> SecretBytes {
    SecretBytes::new(text.as_bytes().to_vec())
}

#[test]
fn opening_gives_the_value_and_its_receipt_key() {
    let encrypted = master_key().encrypt(&SeededRandom::new(2), &CONTEXT, &value("hunter2"));
    assert_eq!((encrypted.wrapped_key.len(), encrypted.ciphertext.len()), (72, 24 + 7 + 16));
    let decrypted = master_key().decrypt(&CONTEXT, &encrypted.wrapped_key, &encrypted.ciphertext).expect("opens");
    assert!(decrypted.value.equals(b"hunter2"));
    assert_eq!(receipt_digest(decrypted.digest_key.expose(), b"hunter2"), encrypted.receipt_digest);
    assert_ne!(receipt_digest(decrypted.digest_key.expose(), b"hunter3"), encrypted.receipt_digest);
}

#[test]
fn a_value_cannot_be_decrypted_with_another_context_or_root_or_changed_bytes() {
    let encrypted = master_key().encrypt(&SeededRandom::new(2), &CONTEXT, &value("hunter2"));
    let fails = |master_key: &MasterKey, context: &ValueContext<'_>, key: &[u8], text: &[u8]| {
        master_key.decrypt(context, key, text).is_err()
    };
    for context in [
        ValueContext { cluster: "c2", ..CONTEXT },
        ValueContext { secret: "s2", ..CONTEXT },
        ValueContext { version: "v2", ..CONTEXT },
        ValueContext { cluster: "c1s", secret: "1", ..CONTEXT },
    ] {
        assert!(fails(&master_key(), &context, &encrypted.wrapped_key, &encrypted.ciphertext));
    }
    let other = MasterKey::generate(&SeededRandom::new(9));
    assert!(fails(&other, &CONTEXT, &encrypted.wrapped_key, &encrypted.ciphertext));
    for at in 0..encrypted.wrapped_key.len() {
        let mut damaged_copy = encrypted.wrapped_key.clone();
        damaged_copy[at] ^= 1;
        assert!(fails(&master_key(), &CONTEXT, &damaged_copy, &encrypted.ciphertext));
        assert!(fails(&master_key(), &CONTEXT, &encrypted.wrapped_key[..at], &encrypted.ciphertext));
    }
    for at in 0..encrypted.ciphertext.len() {
        let mut damaged_copy = encrypted.ciphertext.clone();
        damaged_copy[at] ^= 1;
        assert!(fails(&master_key(), &CONTEXT, &encrypted.wrapped_key, &damaged_copy));
        assert!(fails(&master_key(), &CONTEXT, &encrypted.wrapped_key, &encrypted.ciphertext[..at]));
    }
}

#[test]
fn equal_values_share_only_their_fingerprint() {
    let random = SeededRandom::new(2);
    let a = master_key().encrypt(&random, &CONTEXT, &value("x"));
    let b = master_key().encrypt(&random, &CONTEXT, &value("x"));
    assert_eq!(a.fingerprint, b.fingerprint);
    assert_ne!(a.wrapped_key, b.wrapped_key);
    assert_ne!(a.ciphertext, b.ciphertext);
    assert_ne!(a.receipt_digest, b.receipt_digest);
    assert_ne!(a.key_check, b.key_check);
    assert_ne!(a.fingerprint, master_key().fingerprint("c1", "s2", &value("x")));
    assert_ne!(a.fingerprint, master_key().fingerprint("c1", "s1", &value("y")));
}

#[test]
fn the_root_ca_key_can_be_decrypted_only_in_its_cluster() {
    let encrypted = master_key().encrypt_root_key(&SeededRandom::new(2), "c1", &value("der"));
    assert!(master_key().decrypt_root_key("c1", &encrypted).is_ok_and(|key| key.equals(b"der")));
    assert!(matches!(master_key().decrypt_root_key("c2", &encrypted), Err(DecryptError::RootKey(_))));
}

#[test]
fn a_forwarded_message_can_be_decrypted_only_in_its_cluster() {
    let encrypted = master_key().encrypt_forwarded(&SeededRandom::new(2), "c1", &value("hunter2"));
    let decrypted = master_key().decrypt_forwarded("c1", &encrypted);
    assert!(decrypted.is_ok_and(|decrypted| decrypted.equals(b"hunter2")));
    for (cluster, encrypted) in [("c2", &encrypted[..]), ("c1", &encrypted[1..]), ("c1", b"")] {
        let decrypted = master_key().decrypt_forwarded(cluster, encrypted);
        assert!(matches!(decrypted, Err(DecryptError::Forwarded(_))));
    }
    assert!(
        master_key().decrypt_root_key("c1", &encrypted).is_err(),
        "a forwarded message is not accepted as a root key"
    );
}

#[test]
fn a_join_secret_can_be_decrypted_only_for_its_cluster_and_role() {
    let encrypted = master_key().encrypt_join_secret(&SeededRandom::new(2), "c1", "worker", &value("0123456789abcdef"));
    assert_eq!(encrypted.len(), 24 + 16 + 16);
    let decrypts = |master_key: &MasterKey, cluster, role, encrypted: &[u8]| {
        let decrypted = master_key.decrypt_join_secret(cluster, role, encrypted);
        decrypted.is_ok_and(|secret| secret.equals(b"0123456789abcdef"))
    };
    assert!(decrypts(&master_key(), "c1", "worker", &encrypted));
    assert!(!decrypts(&master_key(), "c2", "worker", &encrypted));
    assert!(!decrypts(&master_key(), "c1", "manager", &encrypted));
    assert!(!decrypts(&master_key(), "c1w", "orker", &encrypted));
    assert!(!decrypts(&MasterKey::generate(&SeededRandom::new(9)), "c1", "worker", &encrypted));
    for at in 0..encrypted.len() {
        let mut damaged_copy = encrypted.clone();
        damaged_copy[at] ^= 1;
        assert!(!decrypts(&master_key(), "c1", "worker", &damaged_copy));
        assert!(!decrypts(&master_key(), "c1", "worker", &encrypted[..at]));
    }
    // One kind of encrypted bytes is never accepted as another.
    assert!(master_key().decrypt_root_key("c1", &encrypted).is_err());
    let root_key = master_key().encrypt_root_key(&SeededRandom::new(2), "c1", &value("der"));
    assert!(matches!(master_key().decrypt_join_secret("c1", "worker", &root_key), Err(DecryptError::JoinSecret(_))));
}

#[test]
fn the_root_is_exported_and_imported_as_32_bytes() {
    let copy = MasterKey::from_bytes(&master_key().danger_expose()).expect("32 bytes");
    assert_eq!(copy.check(), master_key().check());
    assert!(MasterKey::from_bytes(&SecretBytes::new(vec![0; 31])).is_none());
}
