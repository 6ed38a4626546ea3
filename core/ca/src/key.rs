//! Creates the Ed25519 keys of nodes and roots, encoded as PKCS#8. All Ed25519 signatures have the same length, which
//! keeps simulated traffic reproducible.

use rcgen::{KeyPair, PKCS_ED25519, PublicKeyData};
use rustls::pki_types::PrivatePkcs8KeyDer;
use sha2::{Digest, Sha256};
use wardroom_keys::{Random, SecretBytes, hex};
use zeroize::Zeroizing;

/// The PKCS#8 version 1 prefix of a 32-byte Ed25519 seed (RFC 8410, section 7).
const PKCS8_PREFIX: [u8; 16] =
    [0x30, 0x2e, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20];
const SEED_BYTES: usize = 32;

/// Creates a private key, as PKCS#8 DER.
pub(crate) fn new_key(random: &dyn Random) -> SecretBytes {
    let mut der = vec![0; PKCS8_PREFIX.len() + SEED_BYTES];
    let (prefix, seed) = der.split_at_mut(PKCS8_PREFIX.len());
    prefix.copy_from_slice(&PKCS8_PREFIX);
    random.fill(seed);
    SecretBytes::new(der)
}

/// Loads a private key from PKCS#8 DER, so that it can sign.
pub(crate) fn key_pair(key: &SecretBytes) -> Result<Zeroizing<KeyPair>, rcgen::Error> {
    let der = PrivatePkcs8KeyDer::from(key.expose());
    Ok(Zeroizing::new(KeyPair::from_pkcs8_der_and_sign_algo(&der, &PKCS_ED25519)?))
}

/// Returns the SHA-256 of the key's `SubjectPublicKeyInfo` in hex. It is the same for all certificates of one key.
pub(crate) fn key_fingerprint(key: &impl PublicKeyData) -> String {
    hex(&Sha256::digest(key.subject_public_key_info()))
}
