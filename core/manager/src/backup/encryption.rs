//! Encrypts and decrypts backups with age, for recipients or with a passphrase.
//!
//! The age library takes its random bytes from the system's generator. Its internal buffers cannot be wiped here.

use std::io::{self, Read, Write};

use age::armor::ArmoredReader;
use age::secrecy::SecretString;
use age::{DecryptError, Decryptor, Encryptor, scrypt, x25519};
use unicode_normalization::UnicodeNormalization;
use wardroom_api::PASSPHRASE_MIN;
use wardroom_keys::SecretBytes;

use super::BackupError;

/// scrypt's work factor for a passphrase, as a power of two. 17 takes about 0.4 s and 128 MiB on one core. Tests of
/// this crate check formats and errors, which do not depend on it.
const WORK: u8 = if cfg!(test) { 8 } else { 17 };
/// Highest accepted work factor. This allows four times the work that `age` itself uses.
const WORK_MAX: u8 = 20;
const RECIPIENTS_MAX: usize = 64;

/// The first line of an age file in text form.
const ARMOR: &[u8] = b"-----BEGIN AGE ENCRYPTED FILE-----";

pub struct BackupEncryption(Encryptor);

impl BackupEncryption {
    /// Encrypts for these age recipients. Each of them can decrypt the backup alone.
    pub fn to_recipients(recipients: &[String]) -> Result<Self, BackupError> {
        if recipients.is_empty() || recipients.len() > RECIPIENTS_MAX {
            return Err(BackupError::NoKey);
        }
        let parsed: Vec<x25519::Recipient> = recipients.iter().map(|text| recipient(text)).collect::<Result<_, _>>()?;
        let encryptor = Encryptor::with_recipients(parsed.iter().map(|recipient| recipient as &dyn age::Recipient));
        encryptor.map(Self).map_err(|error| BackupError::Encrypt(error.to_string()))
    }

    /// Encrypts with a passphrase. This takes about half a second of CPU time, so do not call it on an async thread.
    pub fn to_passphrase(passphrase: &SecretBytes) -> Result<Self, BackupError> {
        let text = std::str::from_utf8(passphrase.expose()).map_err(|_| BackupError::PassphraseText)?;
        if text.chars().count() < PASSPHRASE_MIN {
            return Err(BackupError::PassphraseShort);
        }
        let mut recipient = scrypt::Recipient::new(SecretString::from(text));
        recipient.set_work_factor(WORK);
        let encryptor = Encryptor::with_recipients(std::iter::once(&recipient as &dyn age::Recipient));
        encryptor.map(Self).map_err(|error| BackupError::Encrypt(error.to_string()))
    }
}

fn recipient(text: &str) -> Result<x25519::Recipient, BackupError> {
    if text.to_uppercase().contains("AGE-SECRET-KEY") {
        return Err(BackupError::RecipientIsPrivate);
    }
    let text = text.trim();
    let cause = if text.starts_with("ssh-") {
        "; it is an SSH key"
    } else if text.contains([',', ' ', '\n']) {
        "; it looks like several keys, so repeat --recipient for each key"
    } else if text.strip_prefix("age1").is_some_and(|rest| rest.contains('1')) {
        " of the supported type (X25519); it is a post-quantum key or a plugin key"
    } else {
        ""
    };
    text.parse().map_err(|_: &str| BackupError::Recipient { text: text.escape_default().take(80).collect(), cause })
}

pub enum BackupKey {
    Passphrase(SecretBytes),
    /// `AGE-SECRET-KEY-1...`, alone or as the file that `age-keygen` writes. The file may have comments and several
    /// identities.
    Identity(SecretBytes),
}

pub(super) fn encrypt(content: &SecretBytes, lock: BackupEncryption, out: impl Write) -> io::Result<()> {
    let mut writer = lock.0.wrap_output(out)?;
    writer.write_all(content.expose())?;
    writer.finish()?.flush()
}

/// The decrypted content, which is wiped when it is dropped.
pub(super) fn decrypt(file: &[u8], key: &BackupKey) -> Result<SecretBytes, BackupError> {
    // The text form that `age -a` writes.
    let mut bare = Vec::new();
    let file = if file.starts_with(ARMOR) {
        let read = ArmoredReader::new(file).read_to_end(&mut bare);
        read.map_err(|_| BackupError::Damaged)?;
        bare.as_slice()
    } else {
        file
    };
    let BackupKey::Passphrase(passphrase) = key else { return open(file, key) };
    let text = std::str::from_utf8(passphrase.expose()).map_err(|_| BackupError::PassphraseText)?;
    let mut attempts = spellings(text).into_iter().map(|spelling| open(file, &BackupKey::Passphrase(spelling)));
    attempts.find(|opened| !matches!(opened, Err(BackupError::WrongKey))).unwrap_or(Err(BackupError::WrongKey))
}

/// The passphrase as it was given, and as it may have been saved: without blanks around it, with accents in the other
/// form of Unicode, or with the byte order mark that earlier releases kept.
fn spellings(passphrase: &str) -> Vec<SecretBytes> {
    let bare = passphrase.trim();
    let all = [passphrase.to_owned(), bare.nfc().collect(), bare.nfd().collect(), format!("\u{feff}{passphrase}")];
    let mut different: Vec<SecretBytes> = Vec::new();
    for spelling in all.map(|text| SecretBytes::new(text.into_bytes())) {
        if !different.iter().any(|known| known.equals(spelling.expose())) {
            different.push(spelling);
        }
    }
    different
}

fn open(file: &[u8], key: &BackupKey) -> Result<SecretBytes, BackupError> {
    let decryptor = Decryptor::new_buffered(file).map_err(|error| not_opened(&error))?;
    let identities: Vec<Box<dyn age::Identity>> = match key {
        BackupKey::Passphrase(_) if !decryptor.is_scrypt() => return Err(BackupError::WantsIdentity),
        BackupKey::Identity(_) if decryptor.is_scrypt() => return Err(BackupError::WantsPassphrase),
        BackupKey::Passphrase(passphrase) => {
            let text = std::str::from_utf8(passphrase.expose()).map_err(|_| BackupError::PassphraseText)?;
            let mut identity = scrypt::Identity::new(SecretString::from(text.to_owned()));
            identity.set_max_work_factor(WORK_MAX);
            vec![Box::new(identity)]
        }
        BackupKey::Identity(text) => identities(text)?,
    };
    let mut reader =
        decryptor.decrypt(identities.iter().map(|identity| &**identity)).map_err(|error| not_opened(&error))?;
    // The content is smaller than the file, so the buffer never grows and leaves no copies in memory.
    let mut content = SecretBuffer(Vec::with_capacity(file.len()));
    reader.read_to_end(&mut content.0).map_err(|_| BackupError::Damaged)?;
    Ok(SecretBytes::new(std::mem::take(&mut content.0)))
}

/// A buffer that is wiped even if reading fails.
struct SecretBuffer(Vec<u8>);

impl Drop for SecretBuffer {
    fn drop(&mut self) {
        drop(SecretBytes::new(std::mem::take(&mut self.0)));
    }
}

fn identities(text: &SecretBytes) -> Result<Vec<Box<dyn age::Identity>>, BackupError> {
    let text = std::str::from_utf8(text.expose()).map_err(|_| BackupError::Identity)?;
    let lines = text.lines().map(str::trim);
    let keys = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let parsed: Result<Vec<x25519::Identity>, _> = keys.map(str::parse).collect();
    match parsed {
        Ok(parsed) if !parsed.is_empty() => {
            Ok(parsed.into_iter().map(|identity| Box::new(identity) as Box<dyn age::Identity>).collect())
        }
        _ => Err(BackupError::Identity),
    }
}

fn not_opened(error: &DecryptError) -> BackupError {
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
