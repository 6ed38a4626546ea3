//! Encrypts values between the leader and one worker, because TLS and gRPC buffers are never wiped.
//!
//! TLS, HTTP/2 and gRPC keep decrypted data in buffers for as long as the connection lasts. A reader of either
//! process's memory could find a value there long after it was destroyed. So both ends agree on a key for each stream
//! (X25519, new on both sides, authenticated by the surrounding TLS). Every value gets its own key, which both ends
//! wipe at once, so that the data in a buffer can never be decrypted again.

use subtle::ConstantTimeEq;
use thiserror::Error;
use x25519_dalek::{X25519_BASEPOINT_BYTES, x25519};
use zeroize::Zeroizing;

use crate::cipher::{CipherError, NO_SALT, NONCE_LEN, bind, decrypt, encrypt};
use crate::encryption::Decrypted;
use crate::key::Key;
use crate::random::Random;
use crate::secret_bytes::SecretBytes;

/// The length of the key with which a worker confirms a delivery. In each message's plaintext, this key comes before
/// the secret value.
const RECEIPT_KEY_LEN: usize = 32;
/// All messages can have the same nonce, because each key encrypts only one of them.
const NONCE_FOR_ONE_TIME_KEY: [u8; NONCE_LEN] = [0; NONCE_LEN];

/// Why secret values cannot be encrypted or decrypted on a stream from a manager to a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TransitError {
    #[error("the remote side sent an invalid encryption key; check that both sides run the same version of wardroom")]
    Key,
    #[error("a value was encrypted for another stream, or arrived out of order")]
    Value(#[source] CipherError),
}

/// The X25519 key pair with which a manager or a worker agrees on the keys for one stream of secret values between
/// them. It can be used only once.
pub struct TransitOffer {
    secret: Key,
    public: [u8; 32],
}

impl TransitOffer {
    pub fn new(random: &dyn Random) -> Self {
        let secret = Key::generate(random);
        let public = x25519(*secret.bytes(), X25519_BASEPOINT_BYTES);
        Self { secret, public }
    }

    /// Returns the public key, which must be sent to the other end.
    pub fn public(&self) -> &[u8; 32] {
        &self.public
    }

    /// Completes the key agreement on the sending side. `receiver` is the public key that the other end has sent.
    pub fn encryptor(self, receiver: &[u8]) -> Result<TransitEncryptor, TransitError> {
        let receiver = parse_public_key(receiver)?;
        let peer = &receiver;
        let sender = &self.public;
        let chain_key = self.agree_on_chain_key(peer, sender, &receiver)?;
        Ok(TransitEncryptor { keys: KeyChain(chain_key) })
    }

    /// Completes the key agreement on the receiving side. `sender` is the public key that the other end has sent.
    pub fn decryptor(self, sender: &[u8]) -> Result<TransitDecryptor, TransitError> {
        let sender = parse_public_key(sender)?;
        let peer = &sender;
        let receiver = &self.public;
        let chain_key = self.agree_on_chain_key(peer, &sender, receiver)?;
        Ok(TransitDecryptor { keys: KeyChain(chain_key) })
    }

    /// Performs the X25519 key agreement with the other end's public key `peer`, and derives the key from which all of
    /// the stream's message keys follow.
    ///
    /// The result also depends on the public keys of the `sender` and the `receiver`, which both ends must pass in the
    /// same order. One of them is `peer`, and the other is our own.
    fn agree_on_chain_key(&self, peer: &[u8; 32], sender: &[u8; 32], receiver: &[u8; 32]) -> Result<Key, TransitError> {
        let shared = Zeroizing::new(x25519(*self.secret.bytes(), *peer));
        // A public key of low order results in a shared secret of all zeros, which anybody could guess.
        if shared.ct_eq(&[0; 32]).into() {
            return Err(TransitError::Key);
        }
        Ok(Key::derive_from(&shared, NO_SALT, "wardroom/transit/v1", &[sender, receiver]))
    }
}

fn parse_public_key(bytes: &[u8]) -> Result<[u8; 32], TransitError> {
    bytes.try_into().map_err(|_| TransitError::Key)
}

/// Produces a new encryption key for each secret value that is sent to a worker. Earlier keys cannot be computed from
/// its current state.
struct KeyChain(Key);

impl KeyChain {
    /// Returns the key for the next value, and advances the chain so that this key cannot be derived again.
    fn next_key(&mut self) -> Key {
        let key = Key::derive_from(self.0.bytes(), NO_SALT, "wardroom/transit-key/v1", &[]);
        self.0 = Key::derive_from(self.0.bytes(), NO_SALT, "wardroom/transit-chain/v1", &[]);
        key
    }
}

/// Encrypts the secret values on one stream from a manager to a worker, in the order in which they are sent.
pub struct TransitEncryptor {
    keys: KeyChain,
}

impl TransitEncryptor {
    /// Encrypts the next secret value for a worker, together with `digest_key`, the key with which the worker proves in
    /// its receipt that it has that value. `version` is the id of the value's version.
    pub fn encrypt(&mut self, version: &str, decrypted: &Decrypted) -> Vec<u8> {
        let mut plain = Zeroizing::new(Vec::with_capacity(RECEIPT_KEY_LEN + decrypted.value.len()));
        plain.extend_from_slice(decrypted.digest_key.expose());
        plain.extend_from_slice(decrypted.value.expose());
        encrypt(self.keys.next_key().bytes(), &NONCE_FOR_ONE_TIME_KEY, &version_aad(version), &plain)
    }
}

/// Decrypts the secret values that a worker receives on one stream, in the order in which the manager encrypted them.
/// No value may be skipped.
pub struct TransitDecryptor {
    keys: KeyChain,
}

impl TransitDecryptor {
    /// Decrypts the next secret value from the manager, and `digest_key`, the key with which this worker proves in its
    /// receipt that it has that value. `version` is the id of the value's version.
    pub fn decrypt(&mut self, version: &str, encrypted: &[u8]) -> Result<Decrypted, TransitError> {
        let plain = decrypt(self.keys.next_key().bytes(), &NONCE_FOR_ONE_TIME_KEY, &version_aad(version), encrypted)
            .map(Zeroizing::new)
            .map_err(TransitError::Value)?;
        let (digest_key, value) =
            plain.split_first_chunk::<RECEIPT_KEY_LEN>().ok_or(TransitError::Value(CipherError))?;
        Ok(Decrypted { value: SecretBytes::new(value.to_vec()), digest_key: SecretBytes::new(digest_key.to_vec()) })
    }
}

/// Returns the associated data that ties an encrypted value to the id of its version.
fn version_aad(version: &str) -> Vec<u8> {
    bind("wardroom/transit-value/v1", &[version.as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::SeededRandom;

    fn stream_pair() -> (TransitEncryptor, TransitDecryptor) {
        let worker = TransitOffer::new(&SeededRandom::new(1));
        let leader = TransitOffer::new(&SeededRandom::new(2));
        let to_worker = *leader.public();
        let to_leader = *worker.public();
        let encryptor = leader.encryptor(&to_leader).expect("a new key");
        (encryptor, worker.decryptor(&to_worker).expect("a new key"))
    }

    fn decrypted(value: &[u8]) -> Decrypted {
        Decrypted { value: SecretBytes::new(value.to_vec()), digest_key: SecretBytes::new(vec![7; RECEIPT_KEY_LEN]) }
    }

    #[test]
    fn values_are_decrypted_in_order() {
        let (mut encryptor, mut decryptor) = stream_pair();
        for value in [b"one".as_slice(), b"", &vec![0xff; 512_000]] {
            let encrypted = encryptor.encrypt("v1", &decrypted(value));
            let back = decryptor.decrypt("v1", &encrypted).expect("the next in order");
            assert!(back.value.equals(value) && back.digest_key.equals(&[7; RECEIPT_KEY_LEN]));
        }
    }

    #[test]
    fn equal_values_have_different_ciphertexts() {
        let (mut encryptor, _) = stream_pair();
        assert_ne!(encryptor.encrypt("v1", &decrypted(b"x")), encryptor.encrypt("v1", &decrypted(b"x")));
    }

    #[test]
    fn a_value_cannot_be_decrypted_twice_or_in_another_stream() {
        let fails = |version: &str, change: &dyn Fn(&mut Vec<u8>)| {
            let (mut encryptor, mut decryptor) = stream_pair();
            let mut encrypted = encryptor.encrypt("v1", &decrypted(b"hunter2"));
            change(&mut encrypted);
            decryptor.decrypt(version, &encrypted).is_err()
        };
        assert!(!fails("v1", &|_| {}));
        assert!(fails("v2", &|_| {}));
        assert!(fails("v1", &|encrypted| encrypted[0] ^= 1));
        assert!(fails("v1", &|encrypted| encrypted.truncate(20)));
        let (mut encryptor, mut decryptor) = stream_pair();
        let first = encryptor.encrypt("v1", &decrypted(b"hunter2"));
        decryptor.decrypt("v1", &first).expect("in order");
        assert!(decryptor.decrypt("v1", &first).is_err(), "its key was wiped");
        let (mut other, _) = stream_pair();
        let another = TransitOffer::new(&SeededRandom::new(3));
        let stranger = another.decryptor(&[9; 32]);
        assert!(
            stranger.is_ok_and(|mut stranger| stranger.decrypt("v1", &other.encrypt("v1", &decrypted(b"x"))).is_err())
        );
    }

    #[test]
    fn an_invalid_public_key_is_refused() {
        for none in [&[][..], &[1; 31], &[1; 33], &[0; 32]] {
            let offer = TransitOffer::new(&SeededRandom::new(1));
            assert_eq!(offer.decryptor(none).err(), Some(TransitError::Key));
        }
    }

    /// RFC 7748, section 6.1: the agreement is plain X25519.
    #[test]
    fn the_key_agreement_matches_the_rfc() {
        struct Fixed([u8; 32]);
        impl Random for Fixed {
            fn fill(&self, out: &mut [u8]) {
                out.copy_from_slice(&self.0);
            }
        }
        let alice: [u8; 32] = [
            0x77, 0x07, 0x6d, 0x0a, 0x73, 0x18, 0xa5, 0x7d, 0x3c, 0x16, 0xc1, 0x72, 0x51, 0xb2, 0x66, 0x45, 0xdf, 0x4c,
            0x2f, 0x87, 0xeb, 0xc0, 0x99, 0x2a, 0xb1, 0x77, 0xfb, 0xa5, 0x1d, 0xb9, 0x2c, 0x2a,
        ];
        let public: [u8; 32] = [
            0x85, 0x20, 0xf0, 0x09, 0x89, 0x30, 0xa7, 0x54, 0x74, 0x8b, 0x7d, 0xdc, 0xb4, 0x3e, 0xf7, 0x5a, 0x0d, 0xbf,
            0x3a, 0x0d, 0x26, 0x38, 0x1a, 0xf4, 0xeb, 0xa4, 0xa9, 0x8e, 0xaa, 0x9b, 0x4e, 0x6a,
        ];
        assert_eq!(TransitOffer::new(&Fixed(alice)).public(), &public);
    }
}
