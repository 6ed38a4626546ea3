//! Writes a cluster's state and its master key into one encrypted file, and reads it back.
//!
//! The content is encrypted before any of it leaves the manager, and checked completely when it is read.
//!
//! The file is an age file (age-encryption.org/v1, binary) for X25519 recipients or with a passphrase, so `age -d`
//! decrypts it too. It contains, with little-endian numbers:
//!
//! | bytes | what |
//! |---|---|
//! | 8 | `WARDBKUP` |
//! | 1 | format: 1 if the state's format is below 5, so that earlier releases can restore it; otherwise 2 |
//! | 32 | the master key, which decrypts every value in the state, so the decrypted file reveals all secrets |
//! | 8 | Raft index of the state |
//! | 8 | when the backup was made, Unix milliseconds |
//! | 2 + n | the cluster's id, after its length |
//! | 8 + n | the state as in a snapshot (`State::encode`), after its length |
//! | 32 | the state's digest (`State::digest`), to detect a program that decodes the state differently |
//!
//! Every part of an age file is authenticated and the last one is marked, so damage and truncation are detected.

mod encryption;
#[cfg(test)]
mod tests;

use crate::wire::legacy;
use wardroom_ca::{JoinToken, Root};
use wardroom_keys::{MasterKey, SecretBytes, ValueContext, pem};
use wardroom_state::model::cluster::Cluster;
use wardroom_state::model::node::Role;
use wardroom_state::model::secret::{EncryptedValue, Secret, Version};
use wardroom_state::{DecodeError, State};

pub use encryption::{BackupEncryption, BackupKey};

const MAGIC: &[u8; 8] = b"WARDBKUP";
const MASTER_KEY_BYTES: usize = 32;
/// Maximum number of problems that the error for an inconsistent backup lists.
const LISTED_PROBLEMS_MAX: usize = 5;

/// The data to write into a backup.
pub struct BackupContent<'a> {
    pub cluster_id: &'a str,
    pub created_at_ms: i64,
    pub state: &'a State,
    pub master_key: &'a SecretBytes,
}

/// The data that was read from a backup. The values in its state are still encrypted with `master_key`.
pub struct DecryptedBackup {
    pub cluster_id: String,
    /// The Raft index of the state.
    pub index: u64,
    pub created_at_ms: i64,
    pub state: State,
    pub master_key: SecretBytes,
}

impl DecryptedBackup {
    /// Decrypts the current value of each secret, one at a time, and returns it with the secret's name. Configs and the
    /// credentials of sources are included, under names with their internal prefix. Secrets without a current value are
    /// skipped.
    pub fn current_values(&self) -> impl Iterator<Item = Result<(&str, SecretBytes), BackupError>> {
        let master_key = MasterKey::from_bytes(&self.master_key);
        self.state.secrets().values().filter_map(move |secret| {
            let version = secret.versions.get(&secret.current?)?;
            let encrypted = version.encrypted.as_ref()?;
            if let Some(master_key) = &master_key
                && let Some(value) = decrypt_value(master_key, &self.cluster_id, secret, version, encrypted)
            {
                return Some(Ok((secret.name.as_str(), value)));
            }
            Some(Err(BackupError::Damaged))
        })
    }
}

/// Why a backup cannot be made or read. The texts never contain a key or a passphrase.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("specify either recipients (`age1...`) or a passphrase for the backup")]
    NoKey,
    #[error(
        "'{text}' is not an age recipient{cause}; use an `age1...` public key: `age-keygen -y FILE` prints that of \
         a key file, and `age-keygen` without options creates a key"
    )]
    Recipient { text: String, cause: &'static str },
    #[error("a recipient is a private key; specify its public key, `age1...`, which `age-keygen -y FILE` prints")]
    RecipientIsPrivate,
    #[error("the backup passphrase must have at least {} characters", wardroom_api::PASSPHRASE_MIN)]
    PassphraseShort,
    #[error("the backup passphrase must be UTF-8 text")]
    PassphraseText,
    #[error(
        "this is not an age identity; specify the file that `age-keygen` wrote, which has a line AGE-SECRET-KEY-1..."
    )]
    Identity,
    #[error("the backup could not be encrypted: {0}")]
    Encrypt(String),
    #[error("this is not a backup, because it is not an age file")]
    NotAge,
    #[error("the backup is encrypted with a passphrase; provide the passphrase")]
    WantsPassphrase,
    #[error("the backup is encrypted for a recipient; provide the matching identity (AGE-SECRET-KEY-1...)")]
    WantsIdentity,
    #[error(
        "this passphrase or identity does not decrypt the backup; provide the one that the backup was encrypted for"
    )]
    WrongKey,
    #[error("the backup was not created by wardroom: its decryption work factor is too high")]
    TooMuchWork,
    #[error("the backup is damaged or incomplete; use another copy of it")]
    Damaged,
    #[error("the age file is not a wardroom backup, or has an unknown format (format {0})")]
    Format(u8),
    #[error(transparent)]
    State(#[from] DecodeError),
    #[error("the backup is inconsistent: {0}. Use an older backup")]
    Broken(String),
}

/// Decrypts a backup, and checks that it is complete, that its state is consistent and that every value in it can be
/// decrypted. With a passphrase this takes about a second, so do not call it on an async thread.
pub fn read(file: &[u8], key: &BackupKey) -> Result<DecryptedBackup, BackupError> {
    let plaintext = encryption::decrypt(file, key)?;
    let backup = decode(plaintext.expose())?;
    check_consistency(&backup)?;
    Ok(backup)
}

/// Encrypts a backup and writes it to `out`. Returns the errors of `out` unchanged.
pub fn write(
    content: &BackupContent<'_>,
    encryption: BackupEncryption,
    out: impl std::io::Write,
) -> std::io::Result<()> {
    encryption::encrypt(&encode(content), encryption, out)
}

/// Encodes the plaintext of a backup, in the layout that the module's documentation describes.
fn encode(content: &BackupContent<'_>) -> SecretBytes {
    let state_bytes = content.state.encode();
    // Allocate the full size at once. If the vector grew, its old allocation would be freed with the master key still
    // in it. The terms of the sum follow the order of the fields.
    let size_without_state = MAGIC.len() + 1 + MASTER_KEY_BYTES + 8 + 8 + 2 + content.cluster_id.len() + 8 + 32;
    let mut bytes = Vec::with_capacity(size_without_state + state_bytes.len());

    bytes.extend_from_slice(MAGIC);
    bytes.push(legacy::backup_format(content.state));
    bytes.extend_from_slice(content.master_key.expose());
    bytes.extend_from_slice(&content.state.index().to_le_bytes());
    bytes.extend_from_slice(&content.created_at_ms.to_le_bytes());

    let cluster_id_length = u16::try_from(content.cluster_id.len()).expect("cluster ids have 25 characters");
    bytes.extend_from_slice(&cluster_id_length.to_le_bytes());
    bytes.extend_from_slice(content.cluster_id.as_bytes());

    bytes.extend_from_slice(&(state_bytes.len() as u64).to_le_bytes());
    bytes.extend_from_slice(&state_bytes);
    bytes.extend_from_slice(&content.state.digest());
    SecretBytes::new(bytes)
}

/// Decodes the plaintext of a backup, and checks the state against the stored digest and index.
fn decode(bytes: &[u8]) -> Result<DecryptedBackup, BackupError> {
    let mut reader = Reader { remaining: bytes };
    // A file without the magic bytes is not a backup at all, which is reported as format 0.
    if reader.take_array::<8>()? != *MAGIC {
        return Err(BackupError::Format(0));
    }
    let [format] = reader.take_array()?;
    if !matches!(format, 1 | 2) {
        return Err(BackupError::Format(format));
    }

    let master_key = SecretBytes::new(reader.take(MASTER_KEY_BYTES)?.to_vec());
    let index = u64::from_le_bytes(reader.take_array()?);
    let created_at_ms = i64::from_le_bytes(reader.take_array()?);

    let cluster_id_length = u16::from_le_bytes(reader.take_array()?);
    let cluster_id = reader.take(cluster_id_length.into())?;
    let cluster_id = std::str::from_utf8(cluster_id).map_err(|_| BackupError::Damaged)?.to_owned();

    let state_length = u64::from_le_bytes(reader.take_array()?);
    let state_length = usize::try_from(state_length).map_err(|_| BackupError::Damaged)?;
    let state = State::decode(reader.take(state_length)?)?;

    let digest_matches = reader.take_array::<32>()? == state.digest();
    // An earlier release wrote file format 1 even for newer states, and computed their digest differently. Such a
    // digest cannot be compared. The encryption is authenticated, so damage is still detected.
    let is_digest_comparable = format >= legacy::backup_format(&state);
    if (is_digest_comparable && !digest_matches) || !reader.remaining.is_empty() || state.index() != index {
        return Err(BackupError::Damaged);
    }
    Ok(DecryptedBackup { cluster_id, index, created_at_ms, state, master_key })
}

/// Reads the fields of a backup in order. Reading past the end reports the backup as damaged.
struct Reader<'a> {
    remaining: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], BackupError> {
        let (field, remaining) = self.remaining.split_at_checked(length).ok_or(BackupError::Damaged)?;
        self.remaining = remaining;
        Ok(field)
    }

    fn take_array<const N: usize>(&mut self) -> Result<[u8; N], BackupError> {
        Ok(self.take(N)?.try_into().expect("`take` returned N bytes"))
    }
}

/// Checks that the state and the master key of a backup belong together, and that a cluster can be restored from them.
fn check_consistency(backup: &DecryptedBackup) -> Result<(), BackupError> {
    let master_key = MasterKey::from_bytes(&backup.master_key).ok_or(BackupError::Damaged)?;
    let Some(cluster) = backup.state.cluster() else {
        return Err(BackupError::Broken("it contains no cluster".to_owned()));
    };
    if cluster.id.as_str() != backup.cluster_id {
        return Err(BackupError::Broken("its state belongs to another cluster".to_owned()));
    }
    if master_key.check() != cluster.master_key_check {
        return Err(BackupError::Broken("its key does not belong to its state".to_owned()));
    }

    let problems = find_problems(&backup.state, cluster, &master_key);
    if problems.is_empty() { Ok(()) } else { Err(BackupError::Broken(summarize_problems(problems))) }
}

/// Returns the broken invariants of the state, and every key, join token and value in it that cannot be decrypted.
fn find_problems(state: &State, cluster: &Cluster, master_key: &MasterKey) -> Vec<String> {
    let mut problems = state.invariant_violations();
    if let Err(problem) = check_root_ca(master_key, cluster) {
        problems.push(problem);
    }
    for role in [Role::Manager, Role::Worker] {
        if let Err(problem) = check_join_token(master_key, cluster, role) {
            problems.push(problem);
        }
    }
    for secret in state.secrets().values() {
        for version in secret.versions.values() {
            // This only tests that decryption works. The plaintext is dropped, and so wiped, at once.
            if let Some(encrypted) = &version.encrypted
                && decrypt_value(master_key, cluster.id.as_str(), secret, version, encrypted).is_none()
            {
                problems.push(format!("the value of {} cannot be decrypted", version.name));
            }
        }
    }
    problems
}

/// Lists the first problems in one line, and says how many more there are.
fn summarize_problems(mut problems: Vec<String>) -> String {
    let omitted_count = problems.len().saturating_sub(LISTED_PROBLEMS_MAX);
    problems.truncate(LISTED_PROBLEMS_MAX);
    let suffix = if omitted_count == 0 { String::new() } else { format!("; and {omitted_count} more") };
    problems.join("; ") + &suffix
}

/// Checks that the key of the root CA can be decrypted, and belongs to the root certificate.
fn check_root_ca(master_key: &MasterKey, cluster: &Cluster) -> Result<(), String> {
    let root_key = master_key
        .decrypt_root_key(cluster.id.as_str(), &cluster.encrypted_root_key)
        .map_err(|error| error.to_string())?;
    Root::from_parts(&cluster.root_certificate, root_key).map_err(|error| error.to_string())?;
    Ok(())
}

/// Checks that the join token for `role` can be decrypted, and matches its stored digest. A token that was never
/// created is not a problem.
fn check_join_token(master_key: &MasterKey, cluster: &Cluster, role: Role) -> Result<(), String> {
    let stored_token = cluster.token(role);
    if stored_token.encrypted_secret.is_empty() {
        return Ok(());
    }
    let secret = master_key
        .decrypt_join_secret(cluster.id.as_str(), role.as_str(), &stored_token.encrypted_secret)
        .map_err(|error| error.to_string())?;

    if let Some(root_der) = pem::decode("CERTIFICATE", cluster.root_certificate.as_bytes())
        && let Ok(token) = JoinToken::from_parts(root_der.expose(), secret)
        && token.digest() == stored_token.digest
    {
        return Ok(());
    }
    Err(format!("the join token for a {role} does not match its digest"))
}

/// Decrypts the value of a version, or returns `None` if it is damaged or was encrypted with another key.
fn decrypt_value(
    master_key: &MasterKey,
    cluster_id: &str,
    secret: &Secret,
    version: &Version,
    encrypted: &EncryptedValue,
) -> Option<SecretBytes> {
    let context = ValueContext { cluster: cluster_id, secret: secret.id.as_str(), version: version.id.as_str() };
    let decrypted = master_key.decrypt(&context, encrypted.wrapped_key(), encrypted.ciphertext()).ok()?;
    Some(decrypted.value)
}
