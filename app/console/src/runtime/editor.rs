//! Opens text in the user's editor, through a temporary file on a tmpfs or ramfs. Only this user can read the file, and
//! it is deleted when the editor exits.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use tokio::process::Command;

use crate::effect::EditorError;

/// How much of the edited file is read. This is one byte over the 1 MiB limit, so that a longer text can be detected.
const LENGTH_MAX: u64 = 1024 * 1024 + 1;
/// The `statfs` magic numbers of the file systems that are kept in memory: tmpfs and ramfs.
const IN_MEMORY: [u64; 2] = [0x0102_1994, 0x8584_58f6];

/// Opens the text in the user's editor, waits until the editor exits, and returns the edited text. `file_name` becomes
/// part of a path, so it must not come from the cluster.
pub async fn edit(file_name: &str, text: &[u8]) -> Result<Vec<u8>, EditorError> {
    let dir = create_private_dir()?;
    let path = dir.path().join(file_name);
    write_private_file(&path, text).map_err(|source| EditorError::Write { path: path.clone(), source })?;

    let command = editor_command(&|name| std::env::var(name).ok())?;
    let status = Command::new(&command[0]).args(&command[1..]).arg(&path).kill_on_drop(true).status().await;
    let program = command[0].clone();
    match status {
        Err(source) => Err(EditorError::Start { program, source }),
        Ok(status) if !status.success() => Err(EditorError::Failed { program }),
        Ok(_) => read_edited_file(&path).map_err(EditorError::Read),
    }
}

fn write_private_file(path: &Path, text: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text)
}

fn read_edited_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    File::open(path)?.take(LENGTH_MAX).read_to_end(&mut text)?;
    Ok(text)
}

/// Creates a private directory on a tmpfs or ramfs, which is deleted with its contents on drop. A private file would
/// not be enough, because editors write swap and backup files next to it.
fn create_private_dir() -> Result<TempDir, EditorError> {
    let parent = find_dir_in_memory().ok_or(EditorError::NoInMemoryDirectory)?;
    let only_user = Permissions::from_mode(0o700);
    let result = tempfile::Builder::new().prefix("wardroom-edit-").permissions(only_user).tempdir_in(&parent);
    result.map_err(|source| EditorError::CreateDirectory { parent, source })
}

fn find_dir_in_memory() -> Option<PathBuf> {
    if let Some(runtime_dir) = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from)
        && is_in_memory(&runtime_dir)
    {
        return Some(runtime_dir);
    }
    let shared_memory = PathBuf::from("/dev/shm");
    is_in_memory(&shared_memory).then_some(shared_memory)
}

/// Returns the editor's program and arguments from `VISUAL` or `EDITOR`. If neither is set, the editor is `vi`.
fn editor_command(variable: &dyn Fn(&str) -> Option<String>) -> Result<Vec<String>, EditorError> {
    let configured = ["VISUAL", "EDITOR"].into_iter().filter_map(variable).find(|value| !value.trim().is_empty());
    let command = configured.unwrap_or_else(|| "vi".to_owned());
    match shlex::split(&command) {
        Some(args) if !args.is_empty() => Ok(args),
        _ => Err(EditorError::UnclosedQuote { command }),
    }
}

fn is_in_memory(path: &Path) -> bool {
    let Ok(file_system) = rustix::fs::statfs(path) else { return false };
    u64::try_from(file_system.f_type).is_ok_and(|kind| IN_MEMORY.contains(&kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_editor_is_chosen_as_other_programs_do() {
        let words = |set: &[(&str, &str)]| {
            let variable = |name: &str| set.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
            editor_command(&variable)
        };
        assert_eq!(words(&[]).unwrap(), ["vi"]);
        assert_eq!(words(&[("EDITOR", "nano"), ("VISUAL", " ")]).unwrap(), ["nano"]);
        assert_eq!(words(&[("EDITOR", "nano"), ("VISUAL", "code --wait")]).unwrap(), ["code", "--wait"]);
        assert!(words(&[("EDITOR", "'x")]).is_err());
    }

    #[test]
    fn the_file_is_in_memory_and_for_its_user_only() {
        let folder = create_private_dir().unwrap();
        let mode = std::fs::metadata(folder.path()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
        assert!(is_in_memory(folder.path()) && !is_in_memory(Path::new("/proc")));
    }
}
