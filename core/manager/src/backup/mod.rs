//! Writes a cluster's state and its sealing root into one encrypted file, and reads it back.
//!
//! The content is encrypted before any of it leaves the manager, and checked completely when it is read.
//!
//! The file is an age file (age-encryption.org/v1, binary) for X25519 recipients or with a passphrase, so `age -d`
//! opens it too. It contains, with little-endian numbers:
//!
//! | bytes | what |
//! |---|---|
//! | 8 | `WARDBKUP` |
//! | 1 | format: 1 with a state before format 5, so that earlier releases can restore it; else 2 |
//! | 32 | the sealing root, which decrypts every value in the state, so the decrypted file reveals all secrets |
//! | 8 | Raft index of the state |
//! | 8 | when the backup was made, Unix milliseconds |
//! | 2 + n | the cluster's id, after its length |
//! | 8 + n | the state as in a snapshot (`State::encode`), after its length |
//! | 32 | the state's digest (`State::digest`), to detect a program that decodes the state differently |
//!
//! Every part of an age file is authenticated and the last one is marked, so damage and truncation are detected.

mod encryption;

use wardroom_ca::{JoinToken, Root};
use wardroom_keys::{MasterKey, SecretBytes, ValueContext, pem};
use wardroom_state::model::cluster::Cluster;
use wardroom_state::model::node::Role;
use wardroom_state::model::secret::{Secret, Version};
use wardroom_state::{DecodeError, State};

pub use encryption::{BackupEncryption, BackupKey};

pub struct Content<'a> {
    pub cluster_id: &'a str,
    pub created_at_ms: i64,
    pub state: &'a State,
    pub master_key: &'a SecretBytes,
}

pub struct Opened {
    pub cluster_id: String,
    pub index: u64,
    pub created_at_ms: i64,
    pub state: State,
    pub master_key: SecretBytes,
}

impl Opened {
    /// Decrypts the current value of each secret, one at a time. Configs and the logins of sources have their prefix.
    pub fn current_values(&self) -> impl Iterator<Item = Result<(&str, SecretBytes), BackupError>> {
        let root = MasterKey::from_bytes(&self.master_key);
        self.state.secrets().values().filter_map(move |secret| {
            let version = secret.versions.get(&secret.current?)?;
            let encrypted = version.encrypted.as_ref()?;
            let context =
                ValueContext { cluster: &self.cluster_id, secret: secret.id.as_str(), version: version.id.as_str() };
            let opened = root
                .as_ref()
                .and_then(|root| root.open(&context, encrypted.wrapped_key(), encrypted.ciphertext()).ok());
            Some(opened.map(|opened| (secret.name.as_str(), opened.value)).ok_or(BackupError::Damaged))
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

/// Reads a backup with its key, and checks that it is complete, that the state is consistent and that every encrypted
/// value opens. With a passphrase this takes about a second, so do not call it on an async thread.
pub fn open(file: &[u8], key: &BackupKey) -> Result<Opened, BackupError> {
    let content = encryption::decrypt(file, key)?;
    let opened = decode(content.expose())?;
    check(&opened)?;
    Ok(opened)
}

/// Encrypts a backup and writes it to `out`. Returns the errors of `out` unchanged.
pub fn write(content: &Content<'_>, lock: BackupEncryption, out: impl std::io::Write) -> std::io::Result<()> {
    encryption::encrypt(&encode(content), lock, out)
}

#[cfg(test)]
mod tests;

const MAGIC: &[u8; 8] = b"WARDBKUP";
pub(super) const MASTER_KEY_BYTES: usize = 32;

fn format_for(state: &State) -> u8 {
    if state.format() < 5 { 1 } else { 2 }
}

pub(super) fn encode(content: &Content<'_>) -> SecretBytes {
    let state = content.state.encode();
    // Allocate the full size at once, so that no partial copy of the key stays in memory.
    let frame = MAGIC.len() + 1 + MASTER_KEY_BYTES + 8 + 8 + 2 + content.cluster_id.len() + 8 + 32;
    let mut bytes = Vec::with_capacity(frame + state.len());
    bytes.extend_from_slice(MAGIC);
    bytes.push(format_for(content.state));
    bytes.extend_from_slice(content.master_key.expose());
    bytes.extend_from_slice(&content.state.index().to_le_bytes());
    bytes.extend_from_slice(&content.created_at_ms.to_le_bytes());
    let length = u16::try_from(content.cluster_id.len()).expect("cluster ids have 25 characters");
    bytes.extend_from_slice(&length.to_le_bytes());
    bytes.extend_from_slice(content.cluster_id.as_bytes());
    bytes.extend_from_slice(&(state.len() as u64).to_le_bytes());
    bytes.extend_from_slice(&state);
    bytes.extend_from_slice(&content.state.digest());
    SecretBytes::new(bytes)
}

pub(super) fn decode(bytes: &[u8]) -> Result<Opened, BackupError> {
    let mut rest = Reader(bytes);
    if rest.array::<8>()? != *MAGIC {
        return Err(BackupError::Format(0));
    }
    let [format] = rest.array()?;
    if !matches!(format, 1 | 2) {
        return Err(BackupError::Format(format));
    }
    let master_key = SecretBytes::new(rest.take(MASTER_KEY_BYTES)?.to_vec());
    let index = u64::from_le_bytes(rest.array()?);
    let created_at_ms = i64::from_le_bytes(rest.array()?);
    let length = u16::from_le_bytes(rest.array()?);
    let cluster_id = rest.take(length.into())?;
    let cluster_id = std::str::from_utf8(cluster_id).map_err(|_| BackupError::Damaged)?.to_owned();
    let length = u64::from_le_bytes(rest.array()?);
    let state = State::decode(rest.take(usize::try_from(length).map_err(|_| BackupError::Damaged)?)?)?;
    // A backup of format 1 with a later state has a digest of another kind. Its encryption shows that it is whole.
    let is_same = rest.array::<32>()? == state.digest() || format < format_for(&state);
    if !is_same || !rest.0.is_empty() || state.index() != index {
        return Err(BackupError::Damaged);
    }
    Ok(Opened { cluster_id, index, created_at_ms, state, master_key })
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], BackupError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(BackupError::Damaged)?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], BackupError> {
        Ok(self.take(N)?.try_into().expect("`take` returned N bytes"))
    }
}

/// Maximum number of problems that an error lists.
const NAMED: usize = 5;

pub(super) fn check(opened: &Opened) -> Result<(), BackupError> {
    let broken = |text: &str| BackupError::Broken(text.to_owned());
    let root = MasterKey::from_bytes(&opened.master_key).ok_or(BackupError::Damaged)?;
    let cluster = opened.state.cluster().ok_or_else(|| broken("it contains no cluster"))?;
    if cluster.id.as_str() != opened.cluster_id {
        return Err(broken("its state belongs to another cluster"));
    }
    if root.check() != cluster.master_key_check {
        return Err(broken("its key does not belong to its state"));
    }
    let mut problems = opened.state.check();
    problems.extend(root_problem(&root, cluster));
    problems.extend([Role::Manager, Role::Worker].into_iter().filter_map(|role| token_problem(&root, cluster, role)));
    problems
        .extend(values(&opened.state).filter_map(|(secret, version)| value_problem(&root, cluster, secret, version)));
    if problems.is_empty() {
        return Ok(());
    }
    let more = problems.len().saturating_sub(NAMED);
    problems.truncate(NAMED);
    let rest = if more == 0 { String::new() } else { format!("; and {more} more") };
    Err(BackupError::Broken(problems.join("; ") + &rest))
}

fn root_problem(root: &MasterKey, cluster: &Cluster) -> Option<String> {
    let key = match root.decrypt_root_key(cluster.id.as_str(), &cluster.encrypted_root_key) {
        Ok(key) => key,
        Err(error) => return Some(error.to_string()),
    };
    Root::from_parts(&cluster.root_certificate, key).err().map(|error| error.to_string())
}

/// Checks a join token. A token that was never created is not a problem.
fn token_problem(root: &MasterKey, cluster: &Cluster, role: Role) -> Option<String> {
    let kept = cluster.token(role);
    if kept.encrypted_secret.is_empty() {
        return None;
    }
    let secret = match root.decrypt_join_secret(cluster.id.as_str(), role.as_str(), &kept.encrypted_secret) {
        Ok(secret) => secret,
        Err(error) => return Some(error.to_string()),
    };
    let der = pem::decode("CERTIFICATE", cluster.root_certificate.as_bytes());
    let token = der.and_then(|der| JoinToken::from_parts(der.expose(), secret).ok());
    let same = token.is_some_and(|token| token.digest() == kept.digest);
    (!same).then(|| format!("the join token for a {role} does not match its digest"))
}

fn values(state: &State) -> impl Iterator<Item = (&Secret, &Version)> {
    let secrets = state.secrets().values();
    secrets.flat_map(|secret| secret.versions.values().map(move |version| (secret, version)))
}

fn value_problem(root: &MasterKey, cluster: &Cluster, secret: &Secret, version: &Version) -> Option<String> {
    let encrypted = version.encrypted.as_ref()?;
    let context =
        ValueContext { cluster: cluster.id.as_str(), secret: secret.id.as_str(), version: version.id.as_str() };
    // The decrypted value is wiped at once.
    let opened = root.open(&context, encrypted.wrapped_key(), encrypted.ciphertext());
    opened.is_err().then(|| format!("the value of {} cannot be decrypted", version.name))
}
