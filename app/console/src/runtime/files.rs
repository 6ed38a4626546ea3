//! Describes the files that the user names in a form, and completes their paths.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use wardroom_api::v1::Confidential;
use wardroom_commands::secret_value;
use wardroom_view::format;

use crate::effect::{PathInfo, ReadFileError};

/// One byte more than the longest value, so that a longer file is detected.
const FILE_MAX: usize = 512_000;
const FILE_TIMEOUT: Duration = Duration::from_secs(5);
/// The most entries of a folder that are compared with a typed name.
const ENTRIES_MAX: usize = 20_000;

/// Replaces a leading `~` by the user's home folder, as a shell does.
pub fn with_home(path: &str) -> PathBuf {
    let below_home = path.strip_prefix("~/").or((path == "~").then_some(""));
    below_home.and_then(|rest| Some(std::env::home_dir()?.join(rest))).unwrap_or_else(|| path.into())
}

async fn read(path: &str) -> Result<Confidential, ReadFileError> {
    let read = tokio::time::timeout(FILE_TIMEOUT, read_now(path)).await;
    read.unwrap_or_else(|_elapsed| Err(ReadFileError::Timeout { path: path.to_owned() }))
}

/// Reads the bytes of a regular file. Refuses devices and pipes, which might never end.
async fn read_now(path: &str) -> Result<Confidential, ReadFileError> {
    let failed = |source| ReadFileError::Io { path: path.to_owned(), source };
    let about = tokio::fs::metadata(path).await.map_err(failed)?;
    if !about.is_file() {
        return Err(ReadFileError::NotRegular { path: path.to_owned() });
    }
    let file = tokio::fs::File::open(path).await.map_err(failed)?;
    // Allocate the full capacity at once, because growing would leave copies of the value behind.
    let mut bytes = Vec::with_capacity(FILE_MAX + 1);
    let limit = u64::try_from(FILE_MAX).unwrap_or(u64::MAX);
    let result = file.take(limit).read_to_end(&mut bytes).await;
    let bytes = Confidential::new(bytes);
    result.map(|_length| bytes).map_err(failed)
}

pub async fn look_at(typed: &str, now_ms: i64) -> PathInfo {
    let (folder, start) = typed.rsplit_once('/').map_or((".", typed), |(folder, name)| (&typed[..=folder.len()], name));
    let names = tokio::time::timeout(FILE_TIMEOUT, names_in(&with_home(folder), start)).await;
    let file = read(&with_home(typed).display().to_string()).await.map(|content| match content.bytes.len() {
        FILE_MAX => format!("{} or more", format::size(FILE_MAX as u64)),
        _ => secret_value::describe(&content.bytes, now_ms),
    });
    PathInfo { file, names: names.ok().flatten().unwrap_or_default() }
}

/// `None` if the folder cannot be read, or has too many entries to tell.
async fn names_in(folder: &Path, start: &str) -> Option<Vec<String>> {
    let mut entries = tokio::fs::read_dir(folder).await.ok()?;
    let mut names = Vec::new();
    for _ in 0..ENTRIES_MAX {
        let Some(entry) = entries.next_entry().await.ok()? else {
            names.sort();
            return Some(names);
        };
        let is_wanted = |name: &String| name.starts_with(start) && (!start.is_empty() || !name.starts_with('.'));
        let Some(name) = entry.file_name().into_string().ok().filter(is_wanted) else { continue };
        let is_folder = tokio::fs::metadata(entry.path()).await.is_ok_and(|about| about.is_dir());
        names.push(if is_folder { name + "/" } else { name });
    }
    None
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test stops at the line that fails")]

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
            let found = look_at(&below(typed), 0).await;
            assert!(found.file.is_err() && found.names == names, "{typed}: {found:?}");
        }
        assert_eq!(look_at(&below("keys/one.txt"), 0).await.file.unwrap(), "5 bytes with a trailing newline");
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
        assert_eq!(with_home("~/key.pem"), std::env::home_dir().unwrap().join("key.pem"));
        assert_eq!(with_home("a/~/~b"), PathBuf::from("a/~/~b"));
    }
}
