//! Encodes and decodes the keyring file. `FORMAT.md` describes its layout.

use std::sync::Arc;

use crate::cipher::{NONCE_LEN, TAG_LEN, constant_time_eq, mac};
use crate::keyring::{KeyringError, commitment_key};
use crate::secret_bytes::SecretBytes;
use crate::unlock_key::UnlockKey;

/// The keyring format that this build reads and writes. Format 1 was never released.
pub const KEYRING_FORMAT: u16 = 2;
const MAGIC: &[u8; 8] = b"WRDKEYRG";
/// The length of an encrypted 32-byte key, including its nonce and tag.
pub(crate) const WRAPPED_LEN: usize = NONCE_LEN + 32 + TAG_LEN;
const COMMITMENT_LEN: usize = 32;
/// The maximum length of a cluster id or node id, because the file stores the length in one byte.
const ID_LEN_MAX: usize = 255;

/// A keyring as stored on disk, with its keys encrypted.
pub struct KeyringFile {
    pub cluster: String,
    pub node: String,
    /// The epoch of the unlock key that decrypts this file. It is not secret, so a locked manager may report it.
    pub kek_epoch: u32,
    /// The check value of the unlock key that decrypts this file; see [`UnlockKey::check`].
    pub kek_check: [u8; 4],
    pub(crate) created_at_ms: i64,
    pub(crate) wrapped_master_key: [u8; WRAPPED_LEN],
    /// The current DEK. During a DEK rotation, the new DEK follows it as a second element.
    pub(crate) deks: Vec<DekSlot>,
    /// A MAC of the file, under a key derived from the unlock key (KEK). It ensures that exactly one unlock key is
    /// accepted for this file.
    pub(crate) commitment: [u8; COMMITMENT_LEN],
    /// The unlock key (KEK) in unencrypted form. The file contains it only while autolock is off, so that the manager
    /// can start on its own.
    pub(crate) clear_unlock_key: Option<Arc<UnlockKey>>,
}

/// One encrypted DEK.
#[derive(Clone)]
pub(crate) struct DekSlot {
    pub(crate) epoch: u32,
    /// The number of the cluster-wide DEK rotation that created this DEK, or 0 if none did.
    pub(crate) rotation_order: u64,
    pub(crate) created_at_ms: i64,
    pub(crate) check: [u8; 4],
    pub(crate) wrapped: [u8; WRAPPED_LEN],
}

impl KeyringFile {
    /// Returns whether the operator's unlock key is needed to decrypt this file.
    pub fn is_locked(&self) -> bool {
        self.clear_unlock_key.is_none()
    }

    /// Checks that `key` is this file's unlock key and that the file is intact, by verifying the file's MAC (its
    /// commitment). Decrypting would not be enough, because a crafted ciphertext can be valid under several keys.
    pub fn check_key(&self, key: &UnlockKey) -> Result<(), KeyringError> {
        if key.check() != self.kek_check {
            return Err(KeyringError::WrongKey);
        }
        if !self.has_valid_commitment(&commitment_key(key)) {
            return Err(KeyringError::Damaged);
        }
        Ok(())
    }

    /// Parses a keyring file. The keys in it stay encrypted.
    pub fn decode(bytes: &[u8]) -> Result<Self, KeyringError> {
        let mut reader = Reader { unread: bytes };
        if reader.take::<8>()? != *MAGIC {
            return Err(KeyringError::NotAKeyring);
        }
        let format = u16::from_le_bytes(reader.take()?);
        if format > KEYRING_FORMAT {
            return Err(KeyringError::Newer { format });
        }
        let [autolock, dek_count] = reader.take()?;
        // `autolock` is a flag, and there is a second DEK only during a rotation.
        if format < KEYRING_FORMAT || !matches!(autolock, 0 | 1) || !matches!(dek_count, 1 | 2) {
            return Err(KeyringError::Damaged);
        }

        let mut file = Self {
            kek_epoch: u32::from_le_bytes(reader.take()?),
            kek_check: reader.take()?,
            created_at_ms: i64::from_le_bytes(reader.take()?),
            cluster: reader.take_id()?,
            node: reader.take_id()?,
            wrapped_master_key: reader.take()?,
            deks: Vec::with_capacity(2),
            commitment: [0; COMMITMENT_LEN],
            clear_unlock_key: None,
        };
        for _ in 0..dek_count {
            file.deks.push(DekSlot {
                epoch: u32::from_le_bytes(reader.take()?),
                rotation_order: u64::from_le_bytes(reader.take()?),
                created_at_ms: i64::from_le_bytes(reader.take()?),
                check: reader.take()?,
                wrapped: reader.take()?,
            });
        }
        file.commitment = reader.take()?;
        let has_clear_unlock_key = autolock == 0;
        if has_clear_unlock_key {
            file.clear_unlock_key = Some(Arc::new(UnlockKey::copy_from(reader.take_ref()?)));
        }

        if !reader.unread.is_empty() {
            return Err(KeyringError::Damaged);
        }
        Ok(file)
    }

    /// Encodes the whole file. While autolock is off it contains the unencrypted KEK, so write it with mode 0600.
    pub fn encode(&self) -> SecretBytes {
        let committed = self.authenticated_bytes();
        // Reserve space for the 32-byte KEK, so that the vector never grows and leaves an unwiped copy of it.
        let mut out = Vec::with_capacity(committed.len() + COMMITMENT_LEN + 32);
        out.extend_from_slice(&committed);
        out.extend_from_slice(&self.commitment);
        if let Some(unlock_key) = &self.clear_unlock_key {
            out.extend_from_slice(unlock_key.bytes());
        }
        SecretBytes::new(out)
    }

    /// Copies the file. An unencrypted KEK is shared with the copy, so that it exists only once in memory.
    pub(crate) fn copy(&self) -> Self {
        Self {
            cluster: self.cluster.clone(),
            node: self.node.clone(),
            kek_epoch: self.kek_epoch,
            kek_check: self.kek_check,
            created_at_ms: self.created_at_ms,
            wrapped_master_key: self.wrapped_master_key,
            deks: self.deks.clone(),
            commitment: self.commitment,
            clear_unlock_key: self.clear_unlock_key.clone(),
        }
    }

    /// Encodes the part of the file that its MAC (`commitment`) covers. That is every field except the MAC itself and
    /// the unencrypted unlock key.
    pub(crate) fn authenticated_bytes(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&KEYRING_FORMAT.to_le_bytes());
        out.push(u8::from(self.is_locked()));
        out.push(u8::try_from(self.deks.len()).expect("one or two slots"));
        out.extend_from_slice(&self.kek_epoch.to_le_bytes());
        out.extend_from_slice(&self.kek_check);
        out.extend_from_slice(&self.created_at_ms.to_le_bytes());
        for id in [&self.cluster, &self.node] {
            out.push(u8::try_from(id.len()).expect("ids are checked when a keyring is created"));
            out.extend_from_slice(id.as_bytes());
        }
        out.extend_from_slice(&self.wrapped_master_key);
        for slot in &self.deks {
            out.extend_from_slice(&slot.epoch.to_le_bytes());
            out.extend_from_slice(&slot.rotation_order.to_le_bytes());
            out.extend_from_slice(&slot.created_at_ms.to_le_bytes());
            out.extend_from_slice(&slot.check);
            out.extend_from_slice(&slot.wrapped);
        }
        out
    }

    /// Recomputes the file's MAC, which is stored in `commitment`. Call it after every change to the file.
    pub(crate) fn update_commitment(&mut self, commitment_key: &[u8; 32]) {
        self.commitment = mac(commitment_key, &[b"kc", &self.authenticated_bytes()]);
    }

    fn has_valid_commitment(&self, commitment_key: &[u8; 32]) -> bool {
        constant_time_eq(&mac(commitment_key, &[b"kc", &self.authenticated_bytes()]), &self.commitment)
    }
}

/// Returns whether an id is neither empty nor too long for the keyring file.
pub(crate) fn is_valid_id_length(id: &str) -> bool {
    (1..=ID_LEN_MAX).contains(&id.len())
}

/// Reads the fields of a keyring file in order. If the bytes end early, the file is reported as damaged.
struct Reader<'a> {
    unread: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Consumes the next `N` bytes and returns a reference to them. Use this for keys, because a copy would stay in
    /// memory without being wiped.
    fn take_ref<const N: usize>(&mut self) -> Result<&'a [u8; N], KeyringError> {
        let (head, tail) = self.unread.split_first_chunk().ok_or(KeyringError::Damaged)?;
        self.unread = tail;
        Ok(head)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], KeyringError> {
        self.take_ref().copied()
    }

    /// Consumes a length byte and the id that follows it.
    fn take_id(&mut self) -> Result<String, KeyringError> {
        let [len] = self.take()?;
        let (id, tail) = self.unread.split_at_checked(usize::from(len)).ok_or(KeyringError::Damaged)?;
        self.unread = tail;
        let id = std::str::from_utf8(id).map_err(|_| KeyringError::Damaged)?;
        Ok(id.to_owned())
    }
}
