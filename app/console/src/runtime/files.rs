//! Tells the kind and size of the files that the user names in a form, and completes their paths.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use wardroom_api::v1::Confidential;
use wardroom_commands::secret_value;
use wardroom_view::format;

use crate::effect::{PathInfo, ReadFileError};

/// How many bytes of a file are read to tell its kind and size. This is one more than a secret may have, so that a file
/// that is too long can be detected.
const FILE_MAX: usize = 512_000;
const FILE_TIMEOUT: Duration = Duration::from_secs(5);
/// A directory with this many entries or more is not searched for completions.
const ENTRIES_MAX: usize = 20_000;

/// Replaces a leading `~` with the user's home directory, as a shell does.
pub fn expand_home(path: &str) -> PathBuf {
    let below_home = if path == "~" { Some("") } else { path.strip_prefix("~/") };
    if let Some(below_home) = below_home
        && let Some(home) = std::env::home_dir()
    {
        return home.join(below_home);
    }
    path.into()
}

/// Reads a regular file, and gives up after `FILE_TIMEOUT`.
async fn read(path: &str) -> Result<Confidential, ReadFileError> {
    match tokio::time::timeout(FILE_TIMEOUT, read_regular_file(path)).await {
        Ok(result) => result,
        Err(_elapsed) => Err(ReadFileError::Timeout { path: path.to_owned() }),
    }
}

/// Reads at most `FILE_MAX` bytes of a regular file. Refuses devices and pipes, which might never end.
async fn read_regular_file(path: &str) -> Result<Confidential, ReadFileError> {
    let io_error = |source| ReadFileError::Io { path: path.to_owned(), source };
    let metadata = tokio::fs::metadata(path).await.map_err(io_error)?;
    if !metadata.is_file() {
        return Err(ReadFileError::NotRegular { path: path.to_owned() });
    }

    let file = tokio::fs::File::open(path).await.map_err(io_error)?;
    // Allocate the full capacity at once, because growing would leave copies of the value behind. The spare byte keeps
    // the buffer from ever being full, which could also make it grow.
    let mut bytes = Vec::with_capacity(FILE_MAX + 1);
    let limit = u64::try_from(FILE_MAX).unwrap_or(u64::MAX);
    let result = file.take(limit).read_to_end(&mut bytes).await;
    // The bytes are wrapped before the result is checked, so that they are also wiped after a partial read.
    let content = Confidential::new(bytes);
    result.map_err(io_error)?;
    Ok(content)
}

/// Finds out the kind and size of the file at a path that the user has typed, and lists the path's completions.
pub async fn inspect_path(typed_path: &str, now_ms: i64) -> PathInfo {
    let (dir, prefix) = match typed_path.rfind('/') {
        Some(last_slash) => typed_path.split_at(last_slash + 1),
        None => (".", typed_path),
    };
    let names = match tokio::time::timeout(FILE_TIMEOUT, list_completions(&expand_home(dir), prefix)).await {
        Ok(Some(names)) => names,
        Ok(None) | Err(_) => Vec::new(),
    };

    let content = read(&expand_home(typed_path).display().to_string()).await;
    PathInfo { file: content.map(|content| describe_content(&content, now_ms)), names }
}

fn describe_content(content: &Confidential, now_ms: i64) -> String {
    if content.bytes.len() == FILE_MAX {
        format!("{} or more", format::size(FILE_MAX as u64))
    } else {
        secret_value::describe(&content.bytes, now_ms)
    }
}

/// Returns the sorted names in `dir` that start with `prefix`, with a `/` after each directory. `None` if `dir` cannot
/// be read or has too many entries.
async fn list_completions(dir: &Path, prefix: &str) -> Option<Vec<String>> {
    let mut entries = tokio::fs::read_dir(dir).await.ok()?;
    let mut names = Vec::new();
    for _ in 0..ENTRIES_MAX {
        let Some(entry) = entries.next_entry().await.ok()? else {
            names.sort();
            return Some(names);
        };
        let Ok(name) = entry.file_name().into_string() else { continue };
        // As in a shell, hidden files are offered only once the user has typed the dot.
        let is_hidden = prefix.is_empty() && name.starts_with('.');
        if name.starts_with(prefix) && !is_hidden {
            let is_dir = tokio::fs::metadata(entry.path()).await.is_ok_and(|metadata| metadata.is_dir());
            names.push(if is_dir { name + "/" } else { name });
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_path_is_completed_and_its_file_described() {
        let base = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(base.path().join("keys/old")).unwrap();
        for name in ["keys/one.txt", "keys/.hidden"] {
            std::fs::write(base.path().join(name), "4711\n").unwrap();
        }
        let below = |typed: &str| format!("{}/{typed}", base.path().display());
        for (typed, names) in [("k", &["keys/"][..]), ("keys/", &["old/", "one.txt"]), ("keys/.", &[".hidden"])] {
            let found = inspect_path(&below(typed), 0).await;
            assert!(found.file.is_err() && found.names == names, "{typed}: {found:?}");
        }
        assert_eq!(inspect_path(&below("keys/one.txt"), 0).await.file.unwrap(), "5 bytes with a trailing newline");
    }

    #[tokio::test]
    async fn files_are_read_completely_or_refused_with_a_reason() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("value");
        std::fs::write(&path, b"\xff\x00bytes\n").unwrap();
        let read_back = read(path.to_str().unwrap()).await.unwrap().take();
        assert_eq!(read_back, b"\xff\x00bytes\n");
        assert!(read("/nowhere/value").await.unwrap_err().to_string().contains("check that the path exists"));
        assert!(read(folder.path().to_str().unwrap()).await.unwrap_err().to_string().contains("not a regular file"));
    }

    #[test]
    fn only_a_leading_tilde_is_the_home_folder() {
        assert_eq!(expand_home("~/key.pem"), std::env::home_dir().unwrap().join("key.pem"));
        assert_eq!(expand_home("a/~/~b"), PathBuf::from("a/~/~b"));
    }
}
