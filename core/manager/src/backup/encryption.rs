//! Encrypts and decrypts backups with age, for recipients or with a passphrase.
//!
//! The age library takes its random bytes from the system's generator. Its internal buffers cannot be wiped here.

#![expect(deprecated, reason = "backups use the X25519 keys that `age-keygen` makes")]

use std::io::{self, Read, Write};

use age::armor::ArmoredReader;
use age::secrecy::SecretString;
use age::{DecryptError, Decryptor, Encryptor, scrypt, x25519};
use unicode_normalization::UnicodeNormalization;
use wardroom_api::PASSPHRASE_MIN;
use wardroom_keys::SecretBytes;

use super::BackupError;

/// The scrypt work factor for encrypting with a passphrase, as a power of two. 17 takes about 0.4 s and 128 MiB on one
/// core. This crate's tests use a cheap factor, because they only check formats and error messages.
const WORK_FACTOR: u8 = if cfg!(test) { 8 } else { 17 };
/// The highest scrypt work factor that is accepted when decrypting. It is four times the work that `age` itself uses.
const WORK_FACTOR_MAX: u8 = 20;
const RECIPIENTS_MAX: usize = 64;

/// The first line of an age file in text form.
const ARMOR_HEADER: &[u8] = b"-----BEGIN AGE ENCRYPTED FILE-----";

/// The recipients or the passphrase for which one backup is encrypted.
pub struct BackupEncryption(Encryptor);

impl BackupEncryption {
    /// Encrypts for these age recipients. Each of them can decrypt the backup alone.
    pub fn to_recipients(recipients: &[String]) -> Result<Self, BackupError> {
        if recipients.is_empty() || recipients.len() > RECIPIENTS_MAX {
            return Err(BackupError::NoKey);
        }
        let recipients: Vec<x25519::Recipient> =
            recipients.iter().map(|text| parse_recipient(text)).collect::<Result<_, _>>()?;
        let encryptor = Encryptor::with_recipients(recipients.iter().map(|recipient| recipient as &dyn age::Recipient));
        encryptor.map(Self).map_err(|error| BackupError::Encrypt(error.to_string()))
    }

    /// Encrypts with a passphrase. This takes about half a second of CPU time, so do not call it on an async thread.
    pub fn to_passphrase(passphrase: &SecretBytes) -> Result<Self, BackupError> {
        let text = std::str::from_utf8(passphrase.expose()).map_err(|_| BackupError::PassphraseText)?;
        if text.chars().count() < PASSPHRASE_MIN {
            return Err(BackupError::PassphraseShort);
        }
        let mut recipient = scrypt::Recipient::new(SecretString::from(text));
        recipient.set_work_factor(WORK_FACTOR);
        let encryptor = Encryptor::with_recipients(std::iter::once(&recipient as &dyn age::Recipient));
        encryptor.map(Self).map_err(|error| BackupError::Encrypt(error.to_string()))
    }
}

/// Parses an age public key. The error never contains a private key that was passed by mistake.
fn parse_recipient(text: &str) -> Result<x25519::Recipient, BackupError> {
    if text.to_uppercase().contains("AGE-SECRET-KEY") {
        return Err(BackupError::RecipientIsPrivate);
    }
    let text = text.trim();
    text.parse().map_err(|_: &str| BackupError::Recipient {
        text: text.escape_default().take(80).collect(),
        cause: invalid_recipient_hint(text),
    })
}

/// Guesses why `text` is not a valid recipient, and returns that part of the error message. It may be empty.
fn invalid_recipient_hint(text: &str) -> &'static str {
    if text.starts_with("ssh-") {
        "; it is an SSH key"
    } else if text.contains([',', ' ', '\n']) {
        "; it looks like several keys, so repeat --recipient for each key"
    } else if text.strip_prefix("age1").is_some_and(|key| key.contains('1')) {
        // In an age key, `1` separates the prefix from the data, and the data never contains `1`. A second `1`
        // therefore means a longer prefix, such as `age1pq1`.
        " of the supported type (X25519); it is a post-quantum key or a plugin key"
    } else {
        ""
    }
}

/// The secret that decrypts a backup.
pub enum BackupKey {
    Passphrase(SecretBytes),
    /// An age private key (`AGE-SECRET-KEY-1...`), either alone or as the whole file that `age-keygen` writes. The file
    /// may have comments and several keys.
    Identity(SecretBytes),
}

pub(super) fn encrypt(content: &SecretBytes, encryption: BackupEncryption, out: impl Write) -> io::Result<()> {
    let BackupEncryption(encryptor) = encryption;
    let mut writer = encryptor.wrap_output(out)?;
    writer.write_all(content.expose())?;
    writer.finish()?.flush()
}

/// Decrypts an age file, in binary form or in the text form that `age -a` writes. A passphrase is tried in each of its
/// [`spellings`].
pub(super) fn decrypt(file: &[u8], key: &BackupKey) -> Result<SecretBytes, BackupError> {
    let mut binary_file = Vec::new();
    let file = if file.starts_with(ARMOR_HEADER) {
        ArmoredReader::new(file).read_to_end(&mut binary_file).map_err(|_| BackupError::Damaged)?;
        binary_file.as_slice()
    } else {
        file
    };

    let BackupKey::Passphrase(passphrase) = key else {
        return decrypt_binary(file, key);
    };
    let text = std::str::from_utf8(passphrase.expose()).map_err(|_| BackupError::PassphraseText)?;
    for spelling in spellings(text) {
        let result = decrypt_binary(file, &BackupKey::Passphrase(spelling));
        if !matches!(result, Err(BackupError::WrongKey)) {
            return result;
        }
    }
    Err(BackupError::WrongKey)
}

/// Returns the variants of a passphrase to try for decryption, without duplicates.
///
/// The same passphrase may have had different bytes when the backup was made. So the variants are: exactly as given;
/// trimmed, in the Unicode forms NFC and NFD; and with a leading byte order mark, which earlier releases did not strip.
fn spellings(passphrase: &str) -> Vec<SecretBytes> {
    let trimmed = passphrase.trim();
    let candidates =
        [passphrase.to_owned(), trimmed.nfc().collect(), trimmed.nfd().collect(), format!("\u{feff}{passphrase}")];

    let mut spellings: Vec<SecretBytes> = Vec::new();
    for candidate in candidates.map(|text| SecretBytes::new(text.into_bytes())) {
        if !spellings.iter().any(|spelling| spelling.equals(candidate.expose())) {
            spellings.push(candidate);
        }
    }
    spellings
}

/// Decrypts an age file in binary form with exactly this key.
fn decrypt_binary(file: &[u8], key: &BackupKey) -> Result<SecretBytes, BackupError> {
    let decryptor = Decryptor::new_buffered(file).map_err(|error| to_backup_error(&error))?;
    let identities: Vec<Box<dyn age::Identity>> = match key {
        BackupKey::Passphrase(_) if !decryptor.is_scrypt() => return Err(BackupError::WantsIdentity),
        BackupKey::Identity(_) if decryptor.is_scrypt() => return Err(BackupError::WantsPassphrase),
        BackupKey::Passphrase(passphrase) => {
            let text = std::str::from_utf8(passphrase.expose()).map_err(|_| BackupError::PassphraseText)?;
            let mut identity = scrypt::Identity::new(SecretString::from(text.to_owned()));
            identity.set_max_work_factor(WORK_FACTOR_MAX);
            vec![Box::new(identity)]
        }
        BackupKey::Identity(text) => parse_identities(text)?,
    };

    let mut reader =
        decryptor.decrypt(identities.iter().map(|identity| &**identity)).map_err(|error| to_backup_error(&error))?;
    // The plaintext is smaller than the encrypted file, so this buffer is never reallocated. Reallocating would leave
    // an unwiped copy of the plaintext in memory.
    let mut content = SecretBuffer(Vec::with_capacity(file.len()));
    reader.read_to_end(&mut content.0).map_err(|_| BackupError::Damaged)?;
    Ok(SecretBytes::new(std::mem::take(&mut content.0)))
}

/// A buffer that is wiped when it is dropped, so that no plaintext stays in memory if reading fails.
struct SecretBuffer(Vec<u8>);

impl Drop for SecretBuffer {
    fn drop(&mut self) {
        drop(SecretBytes::new(std::mem::take(&mut self.0)));
    }
}

/// Parses an identity file, which has at least one private key, one on each line. Empty lines and comments are skipped.
fn parse_identities(text: &SecretBytes) -> Result<Vec<Box<dyn age::Identity>>, BackupError> {
    let text = std::str::from_utf8(text.expose()).map_err(|_| BackupError::Identity)?;
    let mut identities: Vec<Box<dyn age::Identity>> = Vec::new();
    for line in text.lines().map(str::trim) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let identity: x25519::Identity = line.parse().map_err(|_| BackupError::Identity)?;
        identities.push(Box::new(identity));
    }
    if identities.is_empty() {
        return Err(BackupError::Identity);
    }
    Ok(identities)
}

fn to_backup_error(error: &DecryptError) -> BackupError {
    match error {
        DecryptError::InvalidHeader | DecryptError::UnknownFormat => BackupError::NotAge,
        DecryptError::Io(error) if error.kind() == io::ErrorKind::InvalidData => BackupError::NotAge,
        DecryptError::NoMatchingKeys | DecryptError::KeyDecryptionFailed | DecryptError::DecryptionFailed => {
            BackupError::WrongKey
        }
        DecryptError::ExcessiveWork { .. } => BackupError::TooMuchWork,
        _ => BackupError::Damaged,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passphrase_is_also_tried_as_it_may_have_been_saved() {
        let tried = spellings("wo\u{308}rds \n");
        for expected in ["wo\u{308}rds \n", "w\u{f6}rds", "wo\u{308}rds"] {
            assert!(tried.iter().any(|spelling| spelling.equals(expected.as_bytes())), "{expected:?}");
        }
        assert_eq!(spellings("words").len(), 2, "each attempt takes a second");
    }
}
