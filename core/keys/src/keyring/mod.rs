//! Holds a manager's DEK and the cluster's master key, and encrypts both under the unlock key (KEK) for storage.

pub(crate) mod file;
pub(crate) mod shared;

use std::sync::Arc;

use thiserror::Error;
use zeroize::Zeroizing;

use crate::cipher::{bind, decrypt_with_stored_nonce, encrypt_with_random_nonce, subkey};
use crate::dek::Dek;
use crate::encryption::MasterKey;
use crate::key::Key;
use crate::keyring::file::{DekSlot, KEYRING_FORMAT, KeyringFile, WRAPPED_LEN, is_valid_id_length};
use crate::process_hardening::KeyMemory;
use crate::random::Random;
use crate::secret_bytes::SecretBytes;
use crate::unlock_key::UnlockKey;

/// The epoch of a cluster's first KEK, and of a manager's first DEK.
const FIRST_EPOCH: u32 = 1;
/// The `rotation_order` of a DEK that was not created by a cluster-wide rotation.
const NO_ROTATION: u64 = 0;

/// Why a keyring cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KeyringError {
    #[error("this is not a wardroom keyring; use the data directory of a manager")]
    NotAKeyring,
    #[error(
        "the keyring has format {format}, but this version of wardroom reads up to {KEYRING_FORMAT}; \
         start it with the version that wrote it, or a newer one"
    )]
    Newer { format: u16 },
    #[error("the keyring is damaged; keep the state directory, and follow `wardroom help recovery`")]
    Damaged,
    #[error(
        "the keyring belongs to cluster {found}, not to {expected}; \
         use another data directory, or remove this one if its cluster no longer exists"
    )]
    OtherCluster { found: String, expected: String },
    #[error("the keyring belongs to node {found}, not to {expected}; a data directory cannot be shared or copied")]
    OtherNode { found: String, expected: String },
    #[error(
        "Swarm is encrypted and needs to be unlocked before it can be used. \
         Please use \"wardroom swarm unlock\" to unlock it."
    )]
    Locked,
    #[error("swarm could not be unlocked: invalid key provided")]
    WrongKey,
}

/// Information about a manager's keys that is safe to display.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyStatus {
    pub kek_epoch: u32,
    /// Whether the unlock key is needed after a restart. If autolock is off, the keyring file contains the unencrypted
    /// KEK, so a stolen disk can be read.
    pub autolock: bool,
    pub kek_check: [u8; 4],
    pub dek_epoch: u32,
    pub dek_created_at_ms: i64,
    pub dek_check: [u8; 4],
    /// The number of the cluster-wide DEK rotation that created the current DEK, or 0 if none did.
    pub dek_order: u64,
    /// The epoch of the new DEK, while a DEK rotation is in progress.
    pub pending_dek_epoch: Option<u32>,
    /// The number of the cluster-wide DEK rotation that created the new DEK, while a rotation is in progress.
    pub pending_dek_order: Option<u64>,
    /// How well the memory that holds the keys is protected.
    pub memory: KeyMemory,
}

/// A manager's decrypted keys, together with the file that stores them in encrypted form.
pub struct Keyring {
    file: KeyringFile,
    unlock_key: Arc<UnlockKey>,
    /// The current DEK. During a DEK rotation, the new DEK follows it as a second element. `file.deks` has the same
    /// order.
    deks: Vec<Arc<Dek>>,
    master_key: Arc<MasterKey>,
}

impl Keyring {
    /// Creates the keyring of a cluster's first manager, with a new KEK and a new DEK, both of epoch 1. Autolock is
    /// off. Panics unless both ids have 1 to 255 bytes.
    pub fn create(random: &dyn Random, cluster: &str, node: &str, master_key: &MasterKey, now_ms: i64) -> Self {
        let unlock_key = UnlockKey::generate(random);
        Self::join(random, cluster, node, master_key, &unlock_key, FIRST_EPOCH, now_ms)
    }

    /// Creates the keyring of a joining manager from the cluster's master key and KEK, with a new DEK of epoch 1.
    /// Autolock is off. Panics unless both ids have 1 to 255 bytes.
    pub fn join(
        random: &dyn Random,
        cluster: &str,
        node: &str,
        master_key: &MasterKey,
        unlock_key: &UnlockKey,
        kek_epoch: u32,
        now_ms: i64,
    ) -> Self {
        assert!(is_valid_id_length(cluster) && is_valid_id_length(node), "wardroom's ids have 25 characters");
        let unlock_key = Arc::new(UnlockKey::copy_from(unlock_key.bytes()));
        let mut keyring = Self {
            file: KeyringFile {
                cluster: cluster.to_owned(),
                node: node.to_owned(),
                kek_epoch,
                kek_check: unlock_key.check(),
                created_at_ms: now_ms,
                // `encrypt_keys` fills in the next three fields.
                wrapped_master_key: [0; WRAPPED_LEN],
                deks: Vec::new(),
                commitment: [0; 32],
                clear_unlock_key: Some(Arc::clone(&unlock_key)),
            },
            unlock_key,
            deks: vec![Arc::new(Dek::generate(random, FIRST_EPOCH, NO_ROTATION, now_ms))],
            master_key: Arc::new(MasterKey(Key::copy_from(master_key.bytes()))),
        };
        keyring.encrypt_keys(random);
        keyring
    }

    /// Opens a keyring with the KEK that its file contains while autolock is off. Fails if autolock is on, or if the
    /// file belongs to another manager.
    pub fn open(file: KeyringFile, cluster: &str, node: &str) -> Result<Self, KeyringError> {
        check_owner(&file, cluster, node)?;
        let unlock_key = file.clear_unlock_key.clone().ok_or(KeyringError::Locked)?;
        Self::decrypt_keys(file, unlock_key).map_err(|error| match error {
            // The key came from the file itself, so a mismatch means that the file is damaged.
            KeyringError::WrongKey => KeyringError::Damaged,
            other => other,
        })
    }

    /// Opens a keyring with the operator's unlock key. Fails if the file belongs to another manager.
    pub fn unlock(file: KeyringFile, key: &UnlockKey, cluster: &str, node: &str) -> Result<Self, KeyringError> {
        check_owner(&file, cluster, node)?;
        Self::decrypt_keys(file, Arc::new(UnlockKey::copy_from(key.bytes())))
    }

    pub fn cluster(&self) -> &str {
        &self.file.cluster
    }

    pub fn node(&self) -> &str {
        &self.file.node
    }

    /// Returns the DEK that encrypts new segments and snapshots. During a rotation, that is the new DEK.
    pub fn dek(&self) -> Arc<Dek> {
        Arc::clone(self.deks.last().expect("a keyring has one or two DEKs"))
    }

    /// Returns the DEK of the given epoch, or `None` if the keyring does not have it, for example after a rotation.
    pub fn dek_for_epoch(&self, epoch: u32) -> Option<Arc<Dek>> {
        self.deks.iter().find(|dek| dek.epoch == epoch).cloned()
    }

    pub fn master_key(&self) -> Arc<MasterKey> {
        Arc::clone(&self.master_key)
    }

    pub fn unlock_key(&self) -> Arc<UnlockKey> {
        Arc::clone(&self.unlock_key)
    }

    pub fn created_at_ms(&self) -> i64 {
        self.file.created_at_ms
    }

    /// Encodes the keyring for storage; see [`KeyringFile::encode`].
    pub fn encode(&self) -> SecretBytes {
        self.file.encode()
    }

    /// Returns a copy of the keyring in its stored form, with encrypted keys.
    pub fn file(&self) -> KeyringFile {
        self.file.copy()
    }

    pub fn status(&self) -> KeyStatus {
        // During a rotation, the status describes the old DEK as the current one, and the new DEK as pending.
        let dek = &self.deks[0];
        let pending = self.deks.get(1);
        KeyStatus {
            kek_epoch: self.file.kek_epoch,
            autolock: self.file.is_locked(),
            kek_check: self.file.kek_check,
            dek_epoch: dek.epoch,
            dek_created_at_ms: dek.created_at_ms,
            dek_check: dek.check(),
            dek_order: dek.rotation_order,
            pending_dek_epoch: pending.map(|dek| dek.epoch),
            pending_dek_order: pending.map(|dek| dek.rotation_order),
            memory: self.weakest_memory_protection(),
        }
    }

    /// Turns autolock on by removing the KEK from the file, or off by adding it again. Save the keyring afterwards.
    pub fn set_autolock(&mut self, autolock: bool) {
        self.file.clear_unlock_key = (!autolock).then(|| Arc::clone(&self.unlock_key));
        self.file.update_commitment(&commitment_key(&self.unlock_key));
    }

    /// Encrypts all keys in the keyring under `unlock_key`, which may be the same as before. Then save the keyring.
    ///
    /// This also sets autolock. While autolock is off, the file contains the unlock key unencrypted, so turning it on
    /// only after a save would expose the new key on the disk.
    pub fn rewrap(&mut self, random: &dyn Random, unlock_key: &UnlockKey, kek_epoch: u32, autolock: bool) {
        self.unlock_key = Arc::new(UnlockKey::copy_from(unlock_key.bytes()));
        self.file.kek_epoch = kek_epoch;
        self.file.kek_check = unlock_key.check();
        self.file.clear_unlock_key = (!autolock).then(|| Arc::clone(&self.unlock_key));
        self.encrypt_keys(random);
    }

    /// Starts a DEK rotation by adding a new DEK of the next epoch. The previous DEK is kept to decrypt existing files.
    /// Returns `false`, and changes nothing, if a rotation is already in progress.
    ///
    /// `dek_order` is the number of the cluster-wide rotation that asked for the new DEK. If only this manager rotates,
    /// pass the `dek_order` that [`Self::status`] reports.
    ///
    /// Save the keyring before anything is written under the new key.
    pub fn begin_dek_rotation(&mut self, random: &dyn Random, dek_order: u64, now_ms: i64) -> bool {
        if self.is_rotating_dek() {
            return false;
        }
        let dek = Dek::generate(random, self.dek().epoch + 1, dek_order, now_ms);
        self.deks.push(Arc::new(dek));
        self.encrypt_keys(random);
        true
    }

    /// Finishes a DEK rotation by destroying the old DEK. Returns `false` if no rotation is in progress.
    ///
    /// Call it only when no file on the disk needs the old DEK any more, and save the keyring afterwards.
    pub fn finish_dek_rotation(&mut self, random: &dyn Random) -> bool {
        if !self.is_rotating_dek() {
            return false;
        }
        self.deks.remove(0);
        self.encrypt_keys(random);
        true
    }

    fn is_rotating_dek(&self) -> bool {
        self.deks.len() > 1
    }

    /// Returns the memory protection of the least protected key in the keyring.
    fn weakest_memory_protection(&self) -> KeyMemory {
        let mut weakest = self.unlock_key.0.memory().min(self.master_key.0.memory());
        for dek in &self.deks {
            weakest = weakest.min(dek.key.memory());
        }
        weakest
    }

    /// Returns a second keyring with the same keys, which can be changed without affecting this one.
    pub(crate) fn copy(&self) -> Self {
        Self {
            file: self.file.copy(),
            unlock_key: Arc::clone(&self.unlock_key),
            deks: self.deks.clone(),
            master_key: Arc::clone(&self.master_key),
        }
    }

    /// Encrypts the master key and the DEKs under the unlock key, stores the results in `self.file`, and recomputes its
    /// MAC (the commitment). Nothing is written to the disk.
    fn encrypt_keys(&mut self, random: &dyn Random) {
        let wrap_key = derive_wrap_key(&self.unlock_key);
        self.file.wrapped_master_key =
            encrypt_key(&wrap_key, random, &master_key_aad(&self.file), self.master_key.bytes());

        let slots = self.deks.iter().map(|dek| DekSlot {
            epoch: dek.epoch,
            rotation_order: dek.rotation_order,
            created_at_ms: dek.created_at_ms,
            check: dek.check(),
            wrapped: encrypt_key(&wrap_key, random, &dek_aad(&self.file, dek.epoch), dek.bytes()),
        });
        self.file.deks = slots.collect();

        self.file.update_commitment(&commitment_key(&self.unlock_key));
    }

    /// Checks that `unlock_key` belongs to the file, and decrypts the master key and the DEKs with it.
    fn decrypt_keys(file: KeyringFile, unlock_key: Arc<UnlockKey>) -> Result<Self, KeyringError> {
        file.check_key(&unlock_key)?;
        let wrap_key = derive_wrap_key(&unlock_key);

        let master_key = decrypt_key(&wrap_key, &master_key_aad(&file), &file.wrapped_master_key)?;
        let master_key = Arc::new(MasterKey(master_key));

        let mut deks = Vec::with_capacity(2);
        for slot in &file.deks {
            let key = decrypt_key(&wrap_key, &dek_aad(&file, slot.epoch), &slot.wrapped)?;
            let &DekSlot { epoch, rotation_order, created_at_ms, .. } = slot;
            deks.push(Arc::new(Dek { key, epoch, rotation_order, created_at_ms }));
        }
        Ok(Self { file, unlock_key, deks, master_key })
    }
}

fn encrypt_key(wrap_key: &[u8; 32], random: &dyn Random, aad: &[u8], key: &[u8; 32]) -> [u8; WRAPPED_LEN] {
    encrypt_with_random_nonce(wrap_key, random, aad, key).try_into().expect("32 bytes are encrypted to 72")
}

fn decrypt_key(wrap_key: &[u8; 32], aad: &[u8], wrapped: &[u8]) -> Result<Key, KeyringError> {
    let plaintext =
        decrypt_with_stored_nonce(wrap_key, aad, wrapped).map(Zeroizing::new).map_err(|_| KeyringError::Damaged)?;
    let key: &[u8; 32] = plaintext.as_slice().try_into().map_err(|_| KeyringError::Damaged)?;
    Ok(Key::copy_from(key))
}

/// Checks that the file belongs to the given cluster and node.
fn check_owner(file: &KeyringFile, cluster: &str, node: &str) -> Result<(), KeyringError> {
    if file.cluster != cluster {
        return Err(KeyringError::OtherCluster { found: file.cluster.clone(), expected: cluster.to_owned() });
    }
    if file.node != node {
        return Err(KeyringError::OtherNode { found: file.node.clone(), expected: node.to_owned() });
    }
    Ok(())
}

/// Returns the associated data that ties an encrypted DEK to its manager and its epoch.
fn dek_aad(file: &KeyringFile, epoch: u32) -> Vec<u8> {
    bind("wardroom/dek/v1", &[file.cluster.as_bytes(), file.node.as_bytes(), &epoch.to_le_bytes()])
}

/// Returns the associated data that ties the encrypted master key to its manager and to the epoch of the KEK.
fn master_key_aad(file: &KeyringFile) -> Vec<u8> {
    let epoch = file.kek_epoch.to_le_bytes();
    bind("wardroom/sealing-root/v1", &[file.cluster.as_bytes(), file.node.as_bytes(), &epoch])
}

/// Derives the key that encrypts the keys in the keyring file.
fn derive_wrap_key(unlock_key: &UnlockKey) -> Zeroizing<[u8; 32]> {
    subkey(unlock_key.bytes(), &bind("wardroom/kek-wrap/v1", &[]))
}

/// Derives the key for the commitment, which is the MAC that ties a keyring file to its KEK.
pub(crate) fn commitment_key(unlock_key: &UnlockKey) -> Zeroizing<[u8; 32]> {
    subkey(unlock_key.bytes(), &bind("wardroom/kek-commit/v1", &[]))
}
