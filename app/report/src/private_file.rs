//! Reads files that only their owner may write, and checks their folders.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use crate::Report;

/// The size limit, far above that of any list of contexts.
const BYTES_MAX: u64 = 1024 * 1024;

/// Reads a file, if there is one. Refuses it if users other than its owner and root could have written it.
pub fn read(path: &Path) -> Result<Option<Vec<u8>>, Report> {
    let refused = |error: &io::Error| {
        Report::failure(format!("cannot read {}: {error}", path.display())).hint("check its permissions")
    };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(refused(&error)),
    };
    let metadata = file.metadata().map_err(|error| refused(&error))?;
    check_owner(path, &metadata, "600")?;
    let mut bytes = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut bytes).map_err(|error| refused(&error))?;
    Ok(Some(bytes))
}

/// The folder that `mkfs` creates in a new file system.
pub const LOST_AND_FOUND: &str = "lost+found";

/// Removes the permissions of other users from an empty folder of this user. In a folder with files, other users may
/// have read or replaced them, which only the owner can judge.
pub fn close_if_empty(folder: &Path) -> io::Result<()> {
    let metadata = fs::metadata(folder)?;
    let is_own = metadata.uid() == rustix::process::geteuid().as_raw();
    if !is_own || metadata.mode().trailing_zeros() >= 6 {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        if entry?.file_name() != LOST_AND_FOUND {
            return Ok(());
        }
    }
    fs::set_permissions(folder, fs::Permissions::from_mode(0o700))
}

/// Refuses a folder in which other users could replace files.
pub fn check_folder(folder: &Path) -> Result<(), Report> {
    let metadata = fs::metadata(folder).map_err(|error| cannot_write(folder, &error))?;
    check_owner(folder, &metadata, "700")
}

fn check_owner(path: &Path, metadata: &fs::Metadata, mode: &str) -> Result<(), Report> {
    let own = rustix::process::geteuid().as_raw();
    if metadata.uid() != own && metadata.uid() != 0 {
        return Err(Report::failure(format!(
            "{} belongs to another user, but determines which clusters are trusted",
            path.display()
        ))
        .hint("move it away and create the contexts again"));
    }
    if metadata.mode() & 0o022 != 0 {
        return Err(Report::failure(format!(
            "{} is writable by other users, but determines which clusters are trusted",
            path.display()
        ))
        .hint(format!("check its contents, then run `chmod {mode} {}`", path.display())));
    }
    Ok(())
}

pub fn cannot_write(path: &Path, error: &io::Error) -> Report {
    Report::failure(format!("cannot write {}: {error}", path.display()))
        .hint("check the permissions and free space of the directory, or choose another one with XDG_CONFIG_HOME")
}
