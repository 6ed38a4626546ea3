//! Derives the keys of log segments and snapshots from a manager's data-encryption key (DEK). The DEK itself encrypts
//! no data. Every segment and snapshot gets its own keys from a random salt, so a manager whose disk was restored from
//! an image never uses a nonce twice with the same key.

use crate::cipher::{CipherError, Nonce, constant_time_eq, decrypt, encrypt, mac};
use crate::key::Key;
use crate::random::Random;

/// A manager's data-encryption key (DEK). Each rotation creates a new one with the next epoch.
pub struct Dek {
    pub(crate) key: Key,
    pub(crate) epoch: u32,
    /// The number of the cluster-wide DEK rotation that created this key, or 0 if it was not created by such a
    /// rotation.
    pub(crate) rotation_order: u64,
    pub(crate) created_at_ms: i64,
}

impl Dek {
    pub fn generate(random: &dyn Random, epoch: u32, rotation_order: u64, created_at_ms: i64) -> Self {
        Self { key: Key::generate(random), epoch, rotation_order, created_at_ms }
    }

    pub fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns the key's check value, which identifies the key without revealing it.
    pub fn check(&self) -> [u8; 4] {
        self.key.check()
    }

    /// Derives the keys of one log segment. `segment_id` is the random salt that is stored in the segment's header.
    pub fn segment_cipher(&self, cluster: &str, node: &str, segment_no: u64, segment_id: [u8; 16]) -> SegmentCipher {
        let epoch = self.epoch.to_le_bytes();
        let number = segment_no.to_le_bytes();
        let parts: [&[u8]; 4] = [cluster.as_bytes(), node.as_bytes(), &epoch, &number];
        SegmentCipher {
            record_key: Key::derive_from(self.key.bytes(), &segment_id, "wardroom/wal-record/v1", &parts),
            chain_key: Key::derive_from(self.key.bytes(), &segment_id, "wardroom/wal-chain/v1", &parts),
        }
    }

    /// Derives the key of one snapshot file. `snapshot_id` is the random salt that is stored in the file's header.
    pub fn snapshot_cipher(&self, cluster: &str, node: &str, snapshot_id: [u8; 16]) -> SnapshotCipher {
        let epoch = self.epoch.to_le_bytes();
        let parts: [&[u8]; 3] = [cluster.as_bytes(), node.as_bytes(), &epoch];
        let key = Key::derive_from(self.key.bytes(), &snapshot_id, "wardroom/snapshot/v1", &parts);
        SnapshotCipher { key, snapshot_id }
    }

    pub(crate) fn bytes(&self) -> &[u8; 32] {
        self.key.bytes()
    }
}

/// Encrypts the records of one log segment. It also links them in a chain of MACs, so that removing a record from the
/// middle or reordering records is detected.
pub struct SegmentCipher {
    record_key: Key,
    chain_key: Key,
}

impl SegmentCipher {
    /// Encrypts one record, and returns the ciphertext followed by the 16-byte tag.
    pub fn encrypt(&self, nonce: &Nonce, aad: &[u8], plaintext: &[u8]) -> Vec<u8> {
        encrypt(self.record_key.bytes(), nonce, aad, plaintext)
    }

    /// Decrypts one record, and checks that neither it nor `aad` was changed.
    pub fn decrypt(&self, nonce: &Nonce, aad: &[u8], encrypted: &[u8]) -> Result<Vec<u8>, CipherError> {
        decrypt(self.record_key.bytes(), nonce, aad, encrypted)
    }

    /// Computes the chain value after a record from the previous chain value and the record's header and tag. The
    /// result therefore depends on all earlier records.
    pub fn chain(&self, previous: &[u8; 32], header: &[u8], tag: &[u8]) -> [u8; 32] {
        mac(self.chain_key.bytes(), &[b"record", previous, header, tag])
    }

    /// Computes the MAC of a log segment's header. The chain of MACs that links the segment's records starts from it.
    pub fn header_mac(&self, header: &[u8]) -> [u8; 32] {
        mac(self.chain_key.bytes(), &[b"header", header])
    }

    #[cfg(test)]
    pub(crate) fn keys(&self) -> [&[u8; 32]; 2] {
        [self.record_key.bytes(), self.chain_key.bytes()]
    }

    /// Returns whether `tag` is the [`Self::header_mac`] of `header`. Compares in constant time.
    pub fn header_is_authentic(&self, header: &[u8], tag: &[u8]) -> bool {
        constant_time_eq(&self.header_mac(header), tag)
    }
}

/// Encrypts a snapshot chunk by chunk (the STREAM construction), so that no chunk can be reordered, dropped or cut off.
pub struct SnapshotCipher {
    key: Key,
    snapshot_id: [u8; 16],
}

impl SnapshotCipher {
    /// Encrypts the chunk with the number `counter`, counted from 0. Never use a counter twice with one snapshot id,
    /// because that would repeat a nonce.
    pub fn encrypt_chunk(&self, counter: u32, is_last: bool, aad: &[u8], plaintext: &[u8]) -> Vec<u8> {
        encrypt(self.key.bytes(), &self.nonce(counter, is_last), aad, plaintext)
    }

    /// Decrypts a chunk. Fails unless `counter` and `is_last` are the values that it was encrypted with.
    pub fn decrypt_chunk(
        &self,
        counter: u32,
        is_last: bool,
        aad: &[u8],
        encrypted: &[u8],
    ) -> Result<Vec<u8>, CipherError> {
        decrypt(self.key.bytes(), &self.nonce(counter, is_last), aad, encrypted)
    }

    #[cfg(test)]
    pub(crate) fn key(&self) -> &[u8; 32] {
        self.key.bytes()
    }

    /// Builds a chunk's nonce as in STREAM-BE32: the snapshot id, three zero bytes, the counter (big-endian), and one
    /// byte that marks the last chunk.
    fn nonce(&self, counter: u32, is_last: bool) -> Nonce {
        let mut nonce = [0; 24];
        nonce[..16].copy_from_slice(&self.snapshot_id);
        nonce[19..23].copy_from_slice(&counter.to_be_bytes());
        nonce[23] = u8::from(is_last);
        nonce
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::SeededRandom;

    fn dek(epoch: u32) -> Dek {
        Dek::generate(&SeededRandom::new(1), epoch, 0, 0)
    }

    #[test]
    fn every_part_of_a_segments_identity_changes_its_keys() {
        let encrypted = dek(1).segment_cipher("c", "n", 1, [1; 16]).encrypt(&[0; 24], b"aad", b"text");
        let open = |cipher: SegmentCipher| cipher.decrypt(&[0; 24], b"aad", &encrypted);
        assert_eq!(open(dek(1).segment_cipher("c", "n", 1, [1; 16])).as_deref(), Ok(b"text".as_slice()));
        for other in [
            dek(2).segment_cipher("c", "n", 1, [1; 16]),
            dek(1).segment_cipher("d", "n", 1, [1; 16]),
            dek(1).segment_cipher("c", "o", 1, [1; 16]),
            dek(1).segment_cipher("cn", "", 1, [1; 16]),
            dek(1).segment_cipher("c", "n", 2, [1; 16]),
            dek(1).segment_cipher("c", "n", 1, [2; 16]),
        ] {
            assert_eq!(open(other), Err(CipherError));
        }
    }

    #[test]
    fn a_chain_value_depends_on_all_earlier_records() {
        let cipher = dek(1).segment_cipher("c", "n", 1, [1; 16]);
        let base = cipher.chain(&[0; 32], b"h", b"t");
        assert_ne!(base, cipher.chain(&[1; 32], b"h", b"t"));
        assert_ne!(base, cipher.chain(&[0; 32], b"i", b"t"));
        assert_ne!(base, cipher.chain(&[0; 32], b"h", b"u"));
        assert!(cipher.header_is_authentic(b"head", &cipher.header_mac(b"head")));
        assert!(!cipher.header_is_authentic(b"heap", &cipher.header_mac(b"head")));
    }

    #[test]
    fn a_chunk_can_be_decrypted_only_at_its_own_position() {
        let cipher = dek(1).snapshot_cipher("c", "n", [1; 16]);
        let chunk = cipher.encrypt_chunk(3, false, b"head", b"text");
        assert_eq!(cipher.decrypt_chunk(3, false, b"head", &chunk).as_deref(), Ok(b"text".as_slice()));
        assert_eq!(cipher.decrypt_chunk(4, false, b"head", &chunk), Err(CipherError));
        assert_eq!(cipher.decrypt_chunk(3, true, b"head", &chunk), Err(CipherError));
        assert_eq!(cipher.decrypt_chunk(3, false, b"heap", &chunk), Err(CipherError));
        let other = dek(1).snapshot_cipher("c", "n", [2; 16]);
        assert_eq!(other.decrypt_chunk(3, false, b"head", &chunk), Err(CipherError));
    }
}
