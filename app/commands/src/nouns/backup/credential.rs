//! Reads the passphrase or the age identity (private key) that decrypts a backup. The backup's header says which of the
//! two is needed.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::path::PathBuf;
use std::sync::OnceLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use wardroom_keys::{Encoding, SecretBytes, detect_encoding};
use wardroom_report::{Report, sanitize};

use crate::input::Input;
use crate::input::password_prompt;

/// What decrypts a backup. Without either option, the command prompts for the passphrase.
#[derive(Debug, Default, Args)]
pub struct CredentialOptions {
    /// Read the age identity (AGE-SECRET-KEY-1...) from this file
    #[arg(long, short = 'i', value_name = "FILE", conflicts_with = "passphrase_file")]
    pub identity_file: Option<PathBuf>,
    /// Read the passphrase from a file (- for stdin)
    #[arg(long, value_name = "FILE|-")]
    pub passphrase_file: Option<PathBuf>,
}

/// The size limit of a file with a passphrase.
pub const PASSPHRASE_BYTES_MAX: usize = 1024;
/// The size limit of a file with age identities (private keys).
const IDENTITY_BYTES_MAX: usize = 16 * 1024;
const FIRST_LINE: &[u8] = b"age-encryption.org/v1\n";
const ARMOR: &[u8] = b"-----BEGIN AGE ENCRYPTED FILE-----";
const ARMOR_LINE_LENGTH: usize = 64;
/// How much of a backup we read to inspect its header. The header of every backup is shorter than this.
const HEADER_BYTES: u64 = 4096;

pub enum BackupCredential {
    Passphrase(SecretBytes),
    /// A private age key. It starts with `AGE-SECRET-KEY-1`, as in the files that `age-keygen` writes.
    Identity(SecretBytes),
}

/// A function that decrypts a backup without the help of a cluster, verifies all of it, and counts the objects in it.
///
/// If a callback is given, it is then called with the current value of each secret. With a passphrase, decryption takes
/// about a second.
pub type DecryptBackup = fn(&Path, BackupCredential, Option<ValueCallback<'_>>) -> Result<BackupContents, Report>;

/// A callback that receives the name and the decrypted value of a secret.
pub type ValueCallback<'a> = &'a mut dyn FnMut(&str, &SecretBytes) -> Result<(), Report>;

/// The function that decrypts backups, which is implemented outside this crate. The binary sets it before running a
/// command. It stays unset in a client-only build, which can't decrypt backups.
pub static DECRYPT_BACKUP: OnceLock<DecryptBackup> = OnceLock::new();

pub struct BackupContents {
    pub cluster_id: String,
    pub cluster_name: String,
    pub index: u64,
    pub created_at_ms: i64,
    pub secrets: usize,
    pub services: usize,
    pub nodes: usize,
    pub operators: usize,
    pub audit_records: u64,
}

/// Decrypts and verifies a backup with the passphrase or private key that `options` select. Calls `on_value` with the
/// current value of each secret in the backup.
pub fn decrypt(
    options: &CredentialOptions,
    backup: &Path,
    input: &Input,
    on_value: Option<ValueCallback<'_>>,
) -> Result<BackupContents, Report> {
    // The binary registers this function at startup, unless it was built without the managers' code.
    let Some(decrypt_backup) = DECRYPT_BACKUP.get() else {
        return Err(Report::failure("this wardroom binary is a client-only build and cannot open backups")
            .hint("install a binary that was built with the `embedded` feature"));
    };
    decrypt_backup(backup, read(options, backup, input)?, on_value)
}

/// Reads the credential from the file in the options, or prompts for a passphrase. Fails if the backup's header
/// requires the other kind of credential.
pub fn read(options: &CredentialOptions, backup: &Path, input: &Input) -> Result<BackupCredential, Report> {
    if backup == Path::new("-") {
        return Err(Report::usage("a backup cannot be read from standard input")
            .hint("save the backup to a file, and specify that file"));
    }

    if !needs_passphrase(backup)? {
        let (Some(file), None) = (&options.identity_file, &options.passphrase_file) else {
            return Err(Report::usage("this backup is encrypted for age recipients")
                .hint("specify a recipient's identity with --identity-file FILE"));
        };
        return read_identity(file, input).map(BackupCredential::Identity);
    }

    if options.identity_file.is_some() {
        return Err(Report::usage("this backup is encrypted with a passphrase")
            .hint("use --passphrase-file FILE|-, or omit the option to be prompted"));
    }
    let passphrase = match &options.passphrase_file {
        Some(file) => password_prompt::from_file(file, PASSPHRASE_BYTES_MAX, input)?,
        None => password_prompt::ask("Backup passphrase: ", "use --passphrase-file FILE|-", input)?,
    };
    Ok(BackupCredential::Passphrase(passphrase))
}

/// Reads a file with age identities (private keys). Fails if that file is itself encrypted.
fn read_identity(file: &Path, input: &Input) -> Result<SecretBytes, Report> {
    let text = password_prompt::from_file(file, IDENTITY_BYTES_MAX, input)?;
    if text.expose().starts_with(FIRST_LINE) || text.expose().starts_with(ARMOR) {
        return Err(Report::usage("the identity file is itself encrypted, usually with a passphrase")
            .hint("pipe the output of `age -d FILE` into --identity-file -"));
    }
    Ok(text)
}

/// Whether the file's header requires a passphrase. A file that is not an age file is refused.
fn needs_passphrase(backup: &Path) -> Result<bool, Report> {
    let display_path = backup.display().to_string();
    let display_path = sanitize(&display_path);
    let mut header = Vec::new();
    if let Err(error) = File::open(backup).and_then(|file| file.take(HEADER_BYTES).read_to_end(&mut header)) {
        return Err(Report::failure(format!("cannot read {display_path}: {error}")).hint("check the path"));
    }

    let header = decode_armor(header);
    if let Some(change) = text_conversion(&header) {
        return Err(Report::failure(format!("the backup {display_path} was corrupted by a text conversion: {change}"))
            .hint("copy the original again in binary mode; in git, mark it as binary in .gitattributes"));
    }
    if !header.starts_with(FIRST_LINE) {
        return Err(Report::failure(format!("{display_path} is not a backup: expected an age file"))
            .hint("specify a file that was created by `wardroom backup create`"));
    }
    let mut stanzas = header[FIRST_LINE.len()..].split(|&byte| byte == b'\n');
    // In an age header, an `scrypt` stanza means that the file is encrypted with a passphrase.
    Ok(stanzas.next().is_some_and(|stanza| stanza.starts_with(b"-> scrypt ")))
}

/// Describes the damage if an age file was converted as text, for example by a file transfer or an editor. Returns
/// `None` if the first line is intact, or if the file is not an age file.
fn text_conversion(header: &[u8]) -> Option<&'static str> {
    if header.starts_with(FIRST_LINE) {
        return None;
    }
    // A text conversion adds a byte order mark, the zero bytes of UTF-16, or carriage returns. If removing those leaves
    // age's usual first line, then this was an age file.
    let original_bytes = header.iter().filter(|byte| byte.is_ascii() && ![0, b'\r'].contains(byte));
    if !original_bytes.take(FIRST_LINE.len()).eq(FIRST_LINE) {
        return None;
    }
    Some(match detect_encoding(header) {
        Encoding::Plain => "it has CRLF line endings",
        Encoding::MarkedUtf8 => "it starts with a byte order mark",
        Encoding::Utf16 => "it is encoded as UTF-16",
    })
}

/// If `header` is the start of a file in age's ASCII armor (`age -a`), decodes it to binary. Any other header is
/// returned unchanged.
fn decode_armor(header: Vec<u8>) -> Vec<u8> {
    let mut lines = header.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii);
    if lines.next() != Some(ARMOR) {
        return header;
    }
    // The last line may have been cut off, because only the start of the file was read.
    let complete_lines = lines.filter(|line| line.len() == ARMOR_LINE_LENGTH || line.ends_with(b"="));
    complete_lines.filter_map(|line| STANDARD.decode(line).ok()).flatten().collect()
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use wardroom_report::Exit;

    use super::*;

    fn file(text: &str) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    fn refused(options: &CredentialOptions, backup: &Path) -> Report {
        read(options, backup, &Input::Standard).err().unwrap()
    }

    #[test]
    fn the_header_tells_which_credential_is_needed() {
        let scrypt = file("age-encryption.org/v1\n-> scrypt abc 18\nxyz\n--- mac\n");
        let recipient = file("age-encryption.org/v1\n-> X25519 abc\nxyz\n--- mac\n");
        assert!(needs_passphrase(scrypt.path()).unwrap());
        assert!(!needs_passphrase(recipient.path()).unwrap());
        let passphrase = file("correct horse\n");
        let key = file("AGE-SECRET-KEY-1QQ\n");
        let by = |is_identity: bool| CredentialOptions {
            identity_file: is_identity.then(|| key.path().to_owned()),
            passphrase_file: (!is_identity).then(|| passphrase.path().to_owned()),
        };
        let credential = read(&by(false), scrypt.path(), &Input::Standard);
        assert!(matches!(credential, Ok(BackupCredential::Passphrase(text)) if text.equals(b"correct horse")));
        let credential = read(&by(true), recipient.path(), &Input::Standard);
        assert!(matches!(credential, Ok(BackupCredential::Identity(key)) if key.equals(b"AGE-SECRET-KEY-1QQ")));
        assert!(refused(&by(true), scrypt.path()).hint.unwrap().contains("--passphrase-file"));
        assert!(refused(&by(false), recipient.path()).hint.unwrap().contains("--identity-file"));
        assert_eq!(refused(&CredentialOptions::default(), recipient.path()).exit, Exit::Usage);
    }

    #[test]
    fn a_file_that_is_not_a_backup_is_refused() {
        for text in ["", "PK\u{3}\u{4}", "-----BEGIN AGE ENCRYPTED FILE-----\n", "age-encryption.org/v2\n"] {
            assert!(needs_passphrase(file(text).path()).unwrap_err().message.contains("is not a backup"), "{text}");
        }
    }

    #[test]
    fn a_changed_backup_and_an_encrypted_identity_are_named() {
        let crlf = file("age-encryption.org/v1\r\n-> scrypt abc 18\r\n");
        assert!(needs_passphrase(crlf.path()).unwrap_err().message.ends_with("it has CRLF line endings"));
        for text in ["age-encryption.org/v1\n-> scrypt abc 18\n", "-----BEGIN AGE ENCRYPTED FILE-----\nYWdl\n"] {
            assert!(
                read_identity(file(text).path(), &Input::Standard).err().unwrap().message.contains("itself encrypted"),
                "{text}"
            );
        }
    }
}
