//! Encrypts a manager's TLS key under its data-encryption key (DEK).
//!
//! The encrypted file records which DEK it needs. The keyring and the TLS key therefore need not be replaced in one
//! atomic step: during a DEK rotation, the keyring keeps both DEKs until the TLS key has been encrypted again.

use thiserror::Error;
use zeroize::Zeroizing;

use crate::cipher::{bind, decrypt_with_stored_nonce, encrypt_with_random_nonce, subkey};
use crate::dek::Dek;
use crate::random::Random;
use crate::secret_bytes::SecretBytes;

const MAGIC: &[u8; 8] = b"WRDNODEK";
const FORMAT: u16 = 1;

/// Why an encrypted node key cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum NodeKeyError {
    #[error("this is not an encrypted node key")]
    NotANodeKey,
    #[error(
        "the node key has format {format}, but this version of wardroom reads {FORMAT}; \
         start it with the version that wrote it"
    )]
    Newer { format: u16 },
    #[error(
        "the node key is encrypted under DEK epoch {encrypted}, not {given}; the keyring and the node key do not \
         match: restore both files from the same backup, or join the node again"
    )]
    OtherEpoch { encrypted: u32, given: u32 },
    #[error("the node key is damaged, or belongs to another node; restore it from a copy, or join the node again")]
    Damaged,
}

/// Returns the epoch of the DEK that decrypts a node key file, or `None` if the bytes are not an encrypted node key in
/// a supported format. An unencrypted key (PKCS#8 DER) always gives `None`.
pub fn node_key_epoch(bytes: &[u8]) -> Option<u32> {
    let (epoch, _) = parse_header(bytes).ok()?;
    Some(epoch)
}

impl Dek {
    /// Encrypts `der`, a PKCS#8 private key, into the bytes of a node key file. Only this manager can decrypt them.
    pub fn encrypt_node_key(&self, random: &dyn Random, cluster: &str, node: &str, der: &SecretBytes) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&FORMAT.to_le_bytes());
        out.extend_from_slice(&self.epoch().to_le_bytes());
        let (key, aad) = self.node_file_key_and_aad(cluster, node);
        out.extend_from_slice(&encrypt_with_random_nonce(&key, random, &aad, der.expose()));
        out
    }

    /// Decrypts the output of [`Self::encrypt_node_key`] with the same DEK, for the same node.
    pub fn decrypt_node_key(&self, cluster: &str, node: &str, bytes: &[u8]) -> Result<SecretBytes, NodeKeyError> {
        let (file_epoch, ciphertext) = parse_header(bytes)?;
        if file_epoch != self.epoch() {
            return Err(NodeKeyError::OtherEpoch { encrypted: file_epoch, given: self.epoch() });
        }
        let (key, aad) = self.node_file_key_and_aad(cluster, node);
        decrypt_with_stored_nonce(&key, &aad, ciphertext).map(SecretBytes::new).map_err(|_| NodeKeyError::Damaged)
    }

    /// Returns the key and the associated data with which the node key file is encrypted.
    fn node_file_key_and_aad(&self, cluster: &str, node: &str) -> (Zeroizing<[u8; 32]>, Vec<u8>) {
        let epoch = self.epoch().to_le_bytes();
        let aad = bind("wardroom/node-key/v1", &[cluster.as_bytes(), node.as_bytes(), &epoch]);
        (subkey(self.bytes(), &aad), aad)
    }
}

/// Checks the header of a node key file, and returns the DEK's epoch and the ciphertext after the header.
fn parse_header(bytes: &[u8]) -> Result<(u32, &[u8]), NodeKeyError> {
    let after_magic = bytes.strip_prefix(MAGIC).ok_or(NodeKeyError::NotANodeKey)?;
    let (format, after_format) = after_magic.split_first_chunk().ok_or(NodeKeyError::Damaged)?;
    let (epoch, ciphertext) = after_format.split_first_chunk().ok_or(NodeKeyError::Damaged)?;
    let format = u16::from_le_bytes(*format);
    if format > FORMAT {
        return Err(NodeKeyError::Newer { format });
    }
    if format < FORMAT {
        return Err(NodeKeyError::Damaged);
    }
    Ok((u32::from_le_bytes(*epoch), ciphertext))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::SeededRandom;

    fn dek(epoch: u32) -> Dek {
        Dek::generate(&SeededRandom::new(1), epoch, 0, 0)
    }

    fn encrypted() -> Vec<u8> {
        let der = SecretBytes::new(b"pkcs8".to_vec());
        dek(3).encrypt_node_key(&SeededRandom::new(2), "c", "n", &der)
    }

    #[test]
    fn a_node_key_can_be_decrypted_only_with_its_own_dek_and_node() {
        let encrypted = encrypted();
        assert_eq!(node_key_epoch(&encrypted), Some(3));
        let decrypted = dek(3).decrypt_node_key("c", "n", &encrypted);
        assert!(decrypted.is_ok_and(|der| der.equals(b"pkcs8")));
        let error = |dek: &Dek, cluster, node| dek.decrypt_node_key(cluster, node, &encrypted).err();
        assert_eq!(error(&dek(4), "c", "n"), Some(NodeKeyError::OtherEpoch { encrypted: 3, given: 4 }));
        assert_eq!(error(&dek(3), "d", "n"), Some(NodeKeyError::Damaged));
        assert_eq!(error(&dek(3), "c", "m"), Some(NodeKeyError::Damaged));
        let other = Dek::generate(&SeededRandom::new(9), 3, 0, 0);
        assert_eq!(error(&other, "c", "n"), Some(NodeKeyError::Damaged));
    }

    #[test]
    fn a_key_in_clear_is_not_taken_for_an_encrypted_one() {
        let der = [0x30, 0x81, 0x87, 0x02, 0x01, 0x00];
        assert_eq!(node_key_epoch(&der), None);
        let error = dek(3).decrypt_node_key("c", "n", &der).err();
        assert_eq!(error, Some(NodeKeyError::NotANodeKey));
    }

    #[test]
    fn the_error_names_a_newer_format() {
        let mut newer = encrypted();
        newer[8] = 2;
        let error = dek(3).decrypt_node_key("c", "n", &newer).err();
        assert_eq!(error, Some(NodeKeyError::Newer { format: 2 }));
        assert_eq!(node_key_epoch(&newer), None);
    }
}
