//! Opens text in the user's editor, from a file that stays in memory. Only this user can read the file, and it is
//! deleted when the editor exits.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tokio::process::Command;

use crate::effect::EditorError;

/// One byte more than the longest text that is accepted.
const LENGTH_MAX: u64 = 1024 * 1024 + 1;
/// The numbers with which `statfs` reports file systems in memory: tmpfs and ramfs.
const IN_MEMORY: [u64; 2] = [0x0102_1994, 0x8584_58f6];

/// Opens the text in the editor and waits until the editor exits. An error says what to do. The name of the file
/// must not come from the cluster, because names from outside must not become paths.
pub async fn edit(file: &str, text: &[u8]) -> Result<Vec<u8>, EditorError> {
    let folder = folder()?;
    let path = folder.path().join(file);
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
    let written = file.and_then(|mut file| file.write_all(text));
    written.map_err(|source| EditorError::Write { path: path.clone(), source })?;
    let words = editor(&|name| std::env::var(name).ok())?;
    let status = Command::new(&words[0]).args(&words[1..]).arg(&path).kill_on_drop(true).status().await;
    let program = words[0].clone();
    match status {
        Err(source) => Err(EditorError::Start { program, source }),
        Ok(status) if !status.success() => Err(EditorError::Failed { program }),
        Ok(_) => {
            let mut text = Vec::new();
            let read = File::open(&path).and_then(|file| file.take(LENGTH_MAX).read_to_end(&mut text));
            read.map(|_length| text).map_err(EditorError::Read)
        }
    }
}

/// Creates a folder in memory for this user alone, because editors put copies beside the file that they edit. It is
/// deleted with everything in it when dropped.
fn folder() -> Result<TempDir, EditorError> {
    let own = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let mut places = own.into_iter().chain([PathBuf::from("/dev/shm")]);
    let place = places.find(|place| is_in_memory(place));
    let place = place.ok_or(EditorError::NoFolderInMemory)?;
    let only_user = Permissions::from_mode(0o700);
    let made = tempfile::Builder::new().prefix("wardroom-edit-").permissions(only_user).tempdir_in(&place);
    made.map_err(|source| EditorError::CreateFolder { parent: place, source })
}

/// Returns the command of the editor, perhaps with arguments, chosen as other programs do.
fn editor(variable: &dyn Fn(&str) -> Option<String>) -> Result<Vec<String>, EditorError> {
    let set = |name| variable(name).filter(|value| !value.trim().is_empty());
    let line = set("VISUAL").or_else(|| set("EDITOR")).unwrap_or_else(|| "vi".to_owned());
    let words = shlex::split(&line).filter(|words| !words.is_empty());
    words.ok_or(EditorError::OpenQuote { command: line })
}

fn is_in_memory(place: &Path) -> bool {
    rustix::fs::statfs(place).is_ok_and(|about| u64::try_from(about.f_type).is_ok_and(|kind| IN_MEMORY.contains(&kind)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

    use super::*;

    #[test]
    fn the_editor_is_chosen_as_other_programs_do() {
        let words = |set: &[(&str, &str)]| {
            let variable = |name: &str| set.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
            editor(&variable)
        };
        assert_eq!(words(&[]).unwrap(), ["vi"]);
        assert_eq!(words(&[("EDITOR", "nano"), ("VISUAL", " ")]).unwrap(), ["nano"]);
        assert_eq!(words(&[("EDITOR", "nano"), ("VISUAL", "code --wait")]).unwrap(), ["code", "--wait"]);
        assert!(words(&[("EDITOR", "'x")]).is_err());
    }

    #[test]
    fn the_file_is_in_memory_and_for_its_user_only() {
        let folder = folder().unwrap();
        let mode = std::fs::metadata(folder.path()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
        assert!(is_in_memory(folder.path()) && !is_in_memory(Path::new("/proc")));
    }
}
