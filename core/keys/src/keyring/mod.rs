//! Holds a manager's DEK and the cluster's sealing root, and encrypts both under the unlock key for storage.

pub(crate) mod file;
pub(crate) mod shared;

use std::sync::Arc;

use thiserror::Error;
use zeroize::Zeroizing;

use crate::cipher::{bind, decrypt_random, encrypt_random, subkey};
use crate::dek::Dek;
use crate::encryption::MasterKey;
use crate::key::Key;
use crate::keyring::file::{DekSlot, KEYRING_FORMAT, KeyringFile, WRAPPED_LEN, id_fits};
use crate::process_hardening::KeyMemory;
use crate::random::Random;
use crate::secret_bytes::SecretBytes;
use crate::unlock_key::UnlockKey;

/// Why a keyring cannot be used. The texts say what to do next.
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

/// The information about a manager's keys that may be shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyStatus {
    pub kek_epoch: u32,
    /// Whether the unlock key is needed after a restart. If this is off, the keyring file contains the KEK in clear,
    /// and a stolen disk can be read.
    pub autolock: bool,
    pub kek_check: [u8; 4],
    pub dek_epoch: u32,
    pub dek_created_at_ms: i64,
    pub dek_check: [u8; 4],
    /// The number of the cluster-wide DEK rotation that created this DEK; 0 for none.
    pub dek_order: u64,
    /// Set while a DEK rotation runs.
    pub pending_dek_epoch: Option<u32>,
    /// The number of the cluster-wide rotation that is in progress.
    pub pending_dek_order: Option<u64>,
    /// How well the memory that holds the keys is protected.
    pub memory: KeyMemory,
}

/// An open keyring.
pub struct Keyring {
    file: KeyringFile,
    kek: Arc<UnlockKey>,
    /// The DEKs in the order of the file: the current one, then the pending one while a rotation runs.
    deks: Vec<Arc<Dek>>,
    root: Arc<MasterKey>,
}

impl Keyring {
    /// Creates the keyring of a cluster's first manager: a new KEK (epoch 1) and DEK (epoch 1), with autolock off. Ids
    /// have 1 to 255 bytes.
    pub fn create(random: &dyn Random, cluster: &str, node: &str, root: &MasterKey, now_ms: i64) -> Self {
        let kek = UnlockKey::generate(random);
        Self::join(random, cluster, node, root, &kek, 1, now_ms)
    }

    /// Creates the keyring of a manager that joins: the cluster's sealing root and KEK, and a new DEK (epoch 1) of its
    /// own, with autolock off. Ids have 1 to 255 bytes.
    pub fn join(
        random: &dyn Random,
        cluster: &str,
        node: &str,
        root: &MasterKey,
        kek: &UnlockKey,
        kek_epoch: u32,
        now_ms: i64,
    ) -> Self {
        assert!(id_fits(cluster) && id_fits(node), "wardroom's ids have 25 characters");
        let kek = Arc::new(UnlockKey::copy_from(kek.bytes()));
        let mut keyring = Self {
            file: KeyringFile {
                cluster: cluster.to_owned(),
                node: node.to_owned(),
                kek_epoch,
                kek_check: kek.check(),
                created_at_ms: now_ms,
                wrapped_root: [0; WRAPPED_LEN],
                deks: Vec::new(),
                commitment: [0; 32],
                clear_kek: Some(Arc::clone(&kek)),
            },
            kek,
            deks: vec![Arc::new(Dek::generate(random, 1, 0, now_ms))],
            root: Arc::new(MasterKey(Key::copy_from(root.bytes()))),
        };
        keyring.wrap(random);
        keyring
    }

    /// Opens a file that contains its KEK, and checks that it belongs to this manager.
    pub fn open(file: KeyringFile, cluster: &str, node: &str) -> Result<Self, KeyringError> {
        belongs_to(&file, cluster, node)?;
        let kek = file.clear_kek.clone().ok_or(KeyringError::Locked)?;
        Self::unwrap_with(file, kek).map_err(|error| match error {
            KeyringError::WrongKey => KeyringError::Damaged, // the key is from the file itself
            other => other,
        })
    }

    /// Opens a file with the operator's unlock key.
    pub fn unlock(file: KeyringFile, key: &UnlockKey, cluster: &str, node: &str) -> Result<Self, KeyringError> {
        belongs_to(&file, cluster, node)?;
        Self::unwrap_with(file, Arc::new(UnlockKey::copy_from(key.bytes())))
    }

    pub fn cluster(&self) -> &str {
        &self.file.cluster
    }

    pub fn node(&self) -> &str {
        &self.file.node
    }

    /// The DEK that new segments and snapshots use: the pending one while a rotation runs.
    pub fn dek(&self) -> Arc<Dek> {
        Arc::clone(self.deks.last().expect("a keyring has one or two DEKs"))
    }

    /// The DEK of an epoch that a file on disk names; `None` once it was destroyed.
    pub fn dek_of(&self, epoch: u32) -> Option<Arc<Dek>> {
        self.deks.iter().find(|dek| dek.epoch == epoch).cloned()
    }

    pub fn master_key(&self) -> Arc<MasterKey> {
        Arc::clone(&self.root)
    }

    pub fn unlock_key(&self) -> Arc<UnlockKey> {
        Arc::clone(&self.kek)
    }

    pub fn created_at_ms(&self) -> i64 {
        self.file.created_at_ms
    }

    /// The bytes to store; see [`KeyringFile::encode`].
    pub fn encode(&self) -> SecretBytes {
        self.file.encode()
    }

    /// A copy of the keyring in its stored form, with encrypted keys.
    pub fn file(&self) -> KeyringFile {
        self.file.copy()
    }

    pub fn status(&self) -> KeyStatus {
        let dek = &self.deks[0];
        let pending = self.deks.get(1);
        KeyStatus {
            kek_epoch: self.file.kek_epoch,
            autolock: self.file.is_locked(),
            kek_check: self.file.kek_check,
            dek_epoch: dek.epoch,
            dek_created_at_ms: dek.created_at_ms,
            dek_check: dek.check(),
            dek_order: dek.order,
            pending_dek_epoch: pending.map(|dek| dek.epoch),
            pending_dek_order: pending.map(|dek| dek.order),
            memory: self.memory(),
        }
    }

    /// Removes the KEK from the file, or adds it again. Store the keyring afterwards.
    pub fn set_autolock(&mut self, on: bool) {
        self.file.clear_kek = (!on).then(|| Arc::clone(&self.kek));
        self.file.commit(&commit_key(&self.kek));
    }

    /// Encrypts every key again under `kek`, which may be the same as before, and sets autolock in the same step. So no
    /// file ever contains a KEK in clear that is used with autolock on. Store the keyring afterwards.
    pub fn rewrap(&mut self, random: &dyn Random, kek: &UnlockKey, kek_epoch: u32, autolock: bool) {
        self.kek = Arc::new(UnlockKey::copy_from(kek.bytes()));
        self.file.kek_epoch = kek_epoch;
        self.file.kek_check = kek.check();
        self.file.clear_kek = (!autolock).then(|| Arc::clone(&self.kek));
        self.wrap(random);
    }

    /// Starts a DEK rotation: from now on [`Self::dek`] is a new key of the next epoch, and the previous key only
    /// decrypts. `order` is the number of the cluster-wide rotation, or that of the previous DEK if only this manager
    /// rotates. Store the keyring before anything is written under the new key. Returns `false` if a rotation already
    /// runs.
    pub fn begin_dek_rotation(&mut self, random: &dyn Random, order: u64, now_ms: i64) -> bool {
        if self.deks.len() > 1 {
            return false;
        }
        let dek = Dek::generate(random, self.dek().epoch + 1, order, now_ms);
        self.deks.push(Arc::new(dek));
        self.wrap(random);
        true
    }

    /// Ends a DEK rotation and destroys the old key. Call it once nothing on disk needs that key, and store the keyring
    /// afterwards.
    pub fn finish_dek_rotation(&mut self, random: &dyn Random) -> bool {
        if self.deks.len() < 2 {
            return false;
        }
        self.deks.remove(0);
        self.wrap(random);
        true
    }

    /// The protection of the key that is protected least.
    fn memory(&self) -> KeyMemory {
        let deks = self.deks.iter().map(|dek| dek.key.memory());
        deks.fold(self.kek.0.memory().min(self.root.0.memory()), Ord::min)
    }

    /// A second keyring with the same keys, which can be changed without affecting this one.
    pub(crate) fn copy(&self) -> Self {
        Self {
            file: self.file.copy(),
            kek: Arc::clone(&self.kek),
            deks: self.deks.clone(),
            root: Arc::clone(&self.root),
        }
    }

    /// Encrypts the sealing root and the DEKs again under the KEK, and computes the file's commitment to the KEK.
    fn wrap(&mut self, random: &dyn Random) {
        let key = wrap_key(&self.kek);
        let wrap = |aad: Vec<u8>, secret: &[u8; 32]| -> [u8; WRAPPED_LEN] {
            encrypt_random(&key, random, &aad, secret).try_into().expect("32 bytes are encrypted to 72")
        };
        self.file.wrapped_root = wrap(root_aad(&self.file), self.root.bytes());
        let slot = |dek: &Arc<Dek>| DekSlot {
            epoch: dek.epoch,
            order: dek.order,
            created_at_ms: dek.created_at_ms,
            check: dek.check(),
            wrapped: wrap(dek_aad(&self.file, dek.epoch), dek.bytes()),
        };
        self.file.deks = self.deks.iter().map(slot).collect();
        self.file.commit(&commit_key(&self.kek));
    }

    fn unwrap_with(file: KeyringFile, kek: Arc<UnlockKey>) -> Result<Self, KeyringError> {
        file.check_key(&kek)?;
        let key = wrap_key(&kek);
        let unwrap = |aad: Vec<u8>, wrapped: &[u8]| -> Result<Key, KeyringError> {
            let bytes = Zeroizing::new(decrypt_random(&key, &aad, wrapped).map_err(|_| KeyringError::Damaged)?);
            bytes.as_slice().try_into().map(Key::copy_from).map_err(|_| KeyringError::Damaged)
        };
        let root = Arc::new(MasterKey(unwrap(root_aad(&file), &file.wrapped_root)?));
        let mut deks = Vec::with_capacity(2);
        for slot in &file.deks {
            let key = unwrap(dek_aad(&file, slot.epoch), &slot.wrapped)?;
            let &DekSlot { epoch, order, created_at_ms, .. } = slot;
            deks.push(Arc::new(Dek { key, epoch, order, created_at_ms }));
        }
        Ok(Self { file, kek, deks, root })
    }
}

fn belongs_to(file: &KeyringFile, cluster: &str, node: &str) -> Result<(), KeyringError> {
    if file.cluster != cluster {
        return Err(KeyringError::OtherCluster { found: file.cluster.clone(), expected: cluster.to_owned() });
    }
    if file.node != node {
        return Err(KeyringError::OtherNode { found: file.node.clone(), expected: node.to_owned() });
    }
    Ok(())
}

fn dek_aad(file: &KeyringFile, epoch: u32) -> Vec<u8> {
    bind("wardroom/dek/v1", &[file.cluster.as_bytes(), file.node.as_bytes(), &epoch.to_le_bytes()])
}

fn root_aad(file: &KeyringFile) -> Vec<u8> {
    let epoch = file.kek_epoch.to_le_bytes();
    bind("wardroom/sealing-root/v1", &[file.cluster.as_bytes(), file.node.as_bytes(), &epoch])
}

fn wrap_key(kek: &UnlockKey) -> Zeroizing<[u8; 32]> {
    subkey(kek.bytes(), &bind("wardroom/kek-wrap/v1", &[]))
}

pub(crate) fn commit_key(kek: &UnlockKey) -> Zeroizing<[u8; 32]> {
    subkey(kek.bytes(), &bind("wardroom/kek-commit/v1", &[]))
}
