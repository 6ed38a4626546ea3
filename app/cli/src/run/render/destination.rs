//! Checks that `render` may write to a path: it is no special file, and lies in memory unless disks are allowed.

use std::fs::FileType;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

use wardroom_report::Report;

/// The `statfs` types of the file systems that are stored in memory: tmpfs and ramfs.
const MEMORY_FILE_SYSTEMS: [u64; 2] = [0x0102_1994, 0x8584_58f6];

pub(super) fn parent_dir(file: &Path) -> &Path {
    match file.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    }
}

/// Fails if the output path exists and is not a regular file, because rendering would replace whatever is there.
///
/// Symlinks are refused and not followed, because another user could plant one in a shared directory such as
/// `/dev/shm`.
pub(super) fn check_file_type(file: &Path) -> Result<(), Report> {
    let Ok(metadata) = std::fs::symlink_metadata(file) else { return Ok(()) };
    if metadata.is_file() {
        return Ok(());
    }

    let kind = describe_special_file(metadata.file_type());
    let report = Report::usage(format!("{} is {kind}, and render writes only regular files", file.display()));
    match std::fs::canonicalize(file) {
        // `/dev/stdout` is a link too, but the file to which the output is redirected would be a misleading hint.
        Ok(target) if target.is_file() && !file.starts_with("/dev/stdout") => {
            Err(report.hint(format!("specify the file that it points to: {}", target.display())))
        }
        _ => Err(report.hint("specify a file in memory, e.g. /dev/shm/app.conf")),
    }
}

fn describe_special_file(file_type: FileType) -> &'static str {
    if file_type.is_symlink() {
        "a link"
    } else if file_type.is_dir() {
        "a directory"
    } else if file_type.is_fifo() {
        "a pipe"
    } else if file_type.is_socket() {
        "a socket"
    } else {
        "a device"
    }
}

/// Refuses a file on a disk unless `--on-disk` is set, because deleted values can remain on a disk.
pub(super) fn check_file_system(file: &Path, on_disk: bool) -> Result<(), Report> {
    let file_system = rustix::fs::statfs(parent_dir(file)).map_err(|error| {
        Report::failure(format!("cannot write {}: {error}", file.display())).hint("create its directory first")
    })?;
    let is_in_memory = u64::try_from(file_system.f_type).is_ok_and(|kind| MEMORY_FILE_SYSTEMS.contains(&kind));
    if on_disk || is_in_memory {
        return Ok(());
    }
    let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Err(Report::usage(format!("{} is on a disk, where deleted values can remain", file.display()))
        .hint(format!("write to memory, e.g. /dev/shm/{name}, or add --on-disk")))
}
