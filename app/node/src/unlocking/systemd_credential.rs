//! Reads an unlock key or its shares from a systemd credential. It is tried once, at the start.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use wardroom_keys::SecretBytes;

const CREDENTIAL_NAME: &str = "wardroom.unlock-key";
/// The most that is read from the systemd credential with the unlock key. Even a key in many parts needs far less.
const BYTES_MAX: u64 = 64 * 1024;

/// Returns the lines of the systemd credential that unlocks the manager. Each is an unlock key, or one part of a split
/// one. Empty if there is no credential.
pub fn read_systemd_credential() -> Vec<SecretBytes> {
    match std::env::var_os("CREDENTIALS_DIRECTORY") {
        Some(dir) => read_credential_lines(Path::new(&dir)),
        None => Vec::new(),
    }
}

/// Returns the trimmed, non-empty lines of the unlock key's file in `dir`, systemd's directory of credentials. If the
/// file cannot be read, there are no lines.
fn read_credential_lines(dir: &Path) -> Vec<SecretBytes> {
    match read_secret_file(&dir.join(CREDENTIAL_NAME)) {
        Ok(text) => {
            let lines = text.expose().split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
            lines.filter(|line| !line.is_empty()).map(|line| SecretBytes::new(line.to_vec())).collect()
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => {
            tracing::warn!(%error, "cannot read the credential {CREDENTIAL_NAME}; run `wardroom swarm unlock`");
            Vec::new()
        }
    }
}

fn read_secret_file(path: &Path) -> io::Result<SecretBytes> {
    let file = File::open(path)?;
    // Allocate the buffer once, with a spare byte for the read that finds the end of the file. A growing buffer would
    // leave copies of the key in memory.
    let file_size = usize::try_from(file.metadata()?.len().min(BYTES_MAX)).unwrap_or(0);
    let mut bytes = Vec::with_capacity(file_size + 1);
    file.take(BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(SecretBytes::new(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_contains_a_key_or_one_share_per_line() {
        let dir = tempfile::tempdir().unwrap();
        assert!(read_credential_lines(dir.path()).is_empty(), "there is none");
        std::fs::write(dir.path().join(CREDENTIAL_NAME), " one\r\n\ntwo\n").unwrap();
        let read = read_credential_lines(dir.path());
        assert!(read.len() == 2 && read[0].equals(b"one") && read[1].equals(b"two"));
    }
}
