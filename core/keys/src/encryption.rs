//! Encrypts secret values for the replicated state, each under a data key of its own. The cluster's sealing root
//! encrypts the data keys.

use thiserror::Error;
use zeroize::Zeroizing;

use crate::cipher::{CipherError, bind, decrypt_random, encrypt_random, mac, subkey};
use crate::key::{Key, check_of};
use crate::random::Random;
use crate::secret_bytes::SecretBytes;
use crate::unlock_key::UnlockKey;

/// What a sealed value belongs to. A value can be decrypted only with the same context.
#[derive(Clone, Copy, Debug)]
pub struct ValueContext<'a> {
    pub cluster: &'a str,
    pub secret: &'a str,
    pub version: &'a str,
}

impl ValueContext<'_> {
    fn bind(&self, domain: &str) -> Vec<u8> {
        bind(domain, &[self.cluster.as_bytes(), self.secret.as_bytes(), self.version.as_bytes()])
    }
}

/// An encrypted value for the replicated state. Contains no plaintext.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encrypted {
    /// The data key, encrypted under the root: 24 + 32 + 16 bytes.
    pub wrapped_key: Vec<u8>,
    /// The value, encrypted under the data key: 24 + n + 16 bytes.
    pub ciphertext: Vec<u8>,
    /// Identifies the data key.
    pub key_check: [u8; 4],
    /// The digest that a correct receipt for this value has.
    pub receipt_digest: [u8; 32],
    /// Equal only for equal values of the same secret.
    pub fingerprint: [u8; 32],
}

/// A decrypted value, for one delivery by the dispatcher.
pub struct Opened {
    pub value: SecretBytes,
    /// The key with which the worker computes [`receipt_digest`], to prove that it has the value.
    pub digest_key: SecretBytes,
}

/// Why a sealed value could not be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecryptError {
    #[error(
        "cannot decrypt the version's data key with this cluster's sealing root; the manager's keyring and its state \
         do not match"
    )]
    DataKey(#[source] CipherError),
    #[error("cannot decrypt the value with its data key; the state is damaged, so rotate the secret")]
    Value(#[source] CipherError),
    #[error("cannot decrypt the root CA key with this cluster's sealing root")]
    RootKey(#[source] CipherError),
    #[error(
        "cannot decrypt the join token's secret with this cluster's sealing root; \
         create a new token with `wardroom swarm join-token --rotate`"
    )]
    JoinSecret(#[source] CipherError),
    #[error(
        "cannot decrypt the unlock key in the state with this cluster's sealing root; \
         create a new key with `wardroom swarm unlock-key --rotate`"
    )]
    UnlockKey(#[source] CipherError),
    #[error("cannot decrypt a message from another manager with this cluster's sealing root")]
    Forwarded(#[source] CipherError),
}

/// The key that encrypts all data keys of a cluster. All managers have the same one.
pub struct MasterKey(pub(crate) Key);

impl MasterKey {
    pub fn generate(random: &dyn Random) -> Self {
        Self(Key::generate(random))
    }

    /// The root of another manager of this cluster, received over mutual TLS.
    pub fn from_bytes(bytes: &SecretBytes) -> Option<Self> {
        bytes.expose().try_into().ok().map(|key| Self(Key::copy_from(key)))
    }

    /// The root's bytes, for a new manager of this cluster. Send them only over mutual TLS to a manager's certificate.
    pub fn danger_expose(&self) -> SecretBytes {
        SecretBytes::new(self.0.bytes().to_vec())
    }

    /// Identifies the root without revealing anything about it.
    pub fn check(&self) -> [u8; 4] {
        self.0.check()
    }

    /// Encrypts `value` under a new data key.
    pub fn encrypt(&self, random: &dyn Random, context: &ValueContext<'_>, value: &SecretBytes) -> Encrypted {
        let mut data_key = Zeroizing::new([0; 32]);
        random.fill(data_key.as_mut());
        let digest_key = digest_key(&data_key, context);
        Encrypted {
            wrapped_key: encrypt_random(
                &self.wrap_key(context.cluster),
                random,
                &context.bind("wardroom/data-key/v1"),
                data_key.as_ref(),
            ),
            ciphertext: encrypt_random(
                &value_key(&data_key, context),
                random,
                &context.bind("wardroom/value/v1"),
                value.expose(),
            ),
            key_check: check_of(&data_key),
            receipt_digest: receipt_digest(digest_key.expose(), value.expose()),
            fingerprint: self.fingerprint(context.cluster, context.secret, value),
        }
    }

    /// Decrypts a value and its receipt key. Keep both only during one delivery.
    pub fn open(
        &self,
        context: &ValueContext<'_>,
        wrapped_key: &[u8],
        ciphertext: &[u8],
    ) -> Result<Opened, DecryptError> {
        let aad = context.bind("wardroom/data-key/v1");
        let unwrapped = decrypt_random(&self.wrap_key(context.cluster), &aad, wrapped_key);
        let unwrapped = Zeroizing::new(unwrapped.map_err(DecryptError::DataKey)?);
        let data_key: &[u8; 32] = unwrapped.as_slice().try_into().map_err(|_| DecryptError::DataKey(CipherError))?;
        let value = decrypt_random(&value_key(data_key, context), &context.bind("wardroom/value/v1"), ciphertext);
        Ok(Opened {
            value: SecretBytes::new(value.map_err(DecryptError::Value)?),
            digest_key: digest_key(data_key, context),
        })
    }

    /// A fingerprint that shows whether two versions of one secret have the same value. It reveals nothing else.
    pub fn fingerprint(&self, cluster: &str, secret: &str, value: &SecretBytes) -> [u8; 32] {
        let parts: [&[u8]; 2] = [cluster.as_bytes(), secret.as_bytes()];
        let key = subkey(self.0.bytes(), &bind("wardroom/fingerprint/v1", &parts));
        mac(key.as_ref(), &[value.expose()])
    }

    /// Encrypts what one manager sends to another, so that the connection's buffers never contain it in clear.
    pub fn encrypt_forwarded(&self, random: &dyn Random, cluster: &str, plain: &SecretBytes) -> Vec<u8> {
        let aad = bind("wardroom/forwarded/v1", &[cluster.as_bytes()]);
        encrypt_random(&self.wrap_key(cluster), random, &aad, plain.expose())
    }

    pub fn decrypt_forwarded(&self, cluster: &str, encrypted: &[u8]) -> Result<SecretBytes, DecryptError> {
        let aad = bind("wardroom/forwarded/v1", &[cluster.as_bytes()]);
        decrypt_random(&self.wrap_key(cluster), &aad, encrypted).map(SecretBytes::new).map_err(DecryptError::Forwarded)
    }

    /// Encrypts the private key of the cluster's root certificate for the replicated state.
    pub fn encrypt_root_key(&self, random: &dyn Random, cluster: &str, key: &SecretBytes) -> Vec<u8> {
        let aad = bind("wardroom/root-ca-key/v1", &[cluster.as_bytes()]);
        encrypt_random(&self.wrap_key(cluster), random, &aad, key.expose())
    }

    pub fn decrypt_root_key(&self, cluster: &str, encrypted: &[u8]) -> Result<SecretBytes, DecryptError> {
        let aad = bind("wardroom/root-ca-key/v1", &[cluster.as_bytes()]);
        decrypt_random(&self.wrap_key(cluster), &aad, encrypted).map(SecretBytes::new).map_err(DecryptError::RootKey)
    }

    /// Encrypts the secret part of a join token for the replicated state. It can be decrypted only for the same cluster
    /// and role.
    pub fn encrypt_join_secret(&self, random: &dyn Random, cluster: &str, role: &str, secret: &SecretBytes) -> Vec<u8> {
        let aad = join_secret_aad(cluster, role);
        encrypt_random(&self.wrap_key(cluster), random, &aad, secret.expose())
    }

    pub fn decrypt_join_secret(
        &self,
        cluster: &str,
        role: &str,
        encrypted: &[u8],
    ) -> Result<SecretBytes, DecryptError> {
        decrypt_random(&self.wrap_key(cluster), &join_secret_aad(cluster, role), encrypted)
            .map(SecretBytes::new)
            .map_err(DecryptError::JoinSecret)
    }

    /// Encrypts the cluster's unlock key of one epoch for the replicated state, so that every unlocked manager can
    /// encrypt its keyring under it. It can be decrypted only for the same cluster and epoch.
    pub fn encrypt_unlock_key(&self, random: &dyn Random, cluster: &str, epoch: u32, key: &UnlockKey) -> Vec<u8> {
        let aad = unlock_key_aad(cluster, epoch);
        encrypt_random(&self.wrap_key(cluster), random, &aad, key.bytes())
    }

    pub fn decrypt_unlock_key(&self, cluster: &str, epoch: u32, encrypted: &[u8]) -> Result<UnlockKey, DecryptError> {
        let opened = decrypt_random(&self.wrap_key(cluster), &unlock_key_aad(cluster, epoch), encrypted);
        let opened = Zeroizing::new(opened.map_err(DecryptError::UnlockKey)?);
        let key = opened.as_slice().try_into();
        key.map(UnlockKey::copy_from).map_err(|_| DecryptError::UnlockKey(CipherError))
    }

    pub(crate) fn bytes(&self) -> &[u8; 32] {
        self.0.bytes()
    }

    fn wrap_key(&self, cluster: &str) -> Zeroizing<[u8; 32]> {
        subkey(self.0.bytes(), &bind("wardroom/sealing-wrap/v1", &[cluster.as_bytes()]))
    }
}

fn join_secret_aad(cluster: &str, role: &str) -> Vec<u8> {
    bind("wardroom/join-secret/v1", &[cluster.as_bytes(), role.as_bytes()])
}

fn unlock_key_aad(cluster: &str, epoch: u32) -> Vec<u8> {
    bind("wardroom/unlock-key/v1", &[cluster.as_bytes(), &epoch.to_le_bytes()])
}

fn value_key(data_key: &[u8; 32], context: &ValueContext<'_>) -> Zeroizing<[u8; 32]> {
    subkey(data_key, &context.bind("wardroom/value-key/v1"))
}

fn digest_key(data_key: &[u8; 32], context: &ValueContext<'_>) -> SecretBytes {
    SecretBytes::new(subkey(data_key, &context.bind("wardroom/receipt-key/v1")).to_vec())
}

/// The HMAC-SHA256 that a worker sends as proof that its file contains exactly `bytes`, under the version's receipt
/// key.
pub fn receipt_digest(digest_key: &[u8], bytes: &[u8]) -> [u8; 32] {
    mac(digest_key, &[b"wardroom/receipt/v1", bytes])
}

#[cfg(test)]
#[path = "encryption_tests.rs"]
mod tests;
