//! Removes the directories of secret files that killed workers leave. Otherwise only the next worker would do that.

use std::fs::{self, DirEntry};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{major, minor};

/// The directories of killed workers. They are removed on drop, so no worker may use them any more by then.
#[derive(Default)]
pub(crate) struct KilledWorkers(Vec<PathBuf>);

impl KilledWorkers {
    /// Records the directories of a worker that is about to be killed. They are recognized by the worker's lock on
    /// them.
    pub(crate) fn note(&mut self, pid: u32) {
        // A process that forbids tracing shows its descriptors only to root.
        let is_root = rustix::process::geteuid().is_root();
        self.0.extend(if is_root { locked_by_descriptors(pid) } else { locked_by_inodes(pid) });
    }
}

/// The directories for secret files that a process has locked, according to its file descriptors. This also finds a
/// directory that is mounted only in the namespace of that process.
fn locked_by_descriptors(pid: u32) -> Vec<PathBuf> {
    let mut locked = Vec::new();
    for descriptor in entries(format!("/proc/{pid}/fd")) {
        let info_path = format!("/proc/{pid}/fdinfo/{}", descriptor.file_name().display());
        let Ok(info) = fs::read_to_string(info_path) else { continue };
        let Ok(path) = fs::read_link(descriptor.path()) else { continue };
        let is_for_files = path.starts_with("/run") || path.to_string_lossy().starts_with("/dev/shm/wardroom-");
        if info.contains("FLOCK") && is_for_files && descriptor.path().is_dir() {
            locked.push(path);
        }
    }
    locked
}

/// The directories that a process has locked according to `/proc/locks`, among those that a worker without root uses.
fn locked_by_inodes(pid: u32) -> Vec<PathBuf> {
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    let mut candidates: Vec<DirEntry> =
        entries("/dev/shm").filter(|entry| entry.file_name().to_string_lossy().starts_with("wardroom-")).collect();
    if let Some(runtime) = std::env::var_os("XDG_RUNTIME_DIR") {
        candidates.extend(entries(Path::new(&runtime).join("wardroom")));
    }
    candidates.iter().map(DirEntry::path).filter(|path| has_lock(&locks, pid, path)).collect()
}

/// Whether the text of `/proc/locks` lists a lock of this process on `path`.
fn has_lock(locks: &str, pid: u32, path: &Path) -> bool {
    let Ok(metadata) = path.metadata() else { return false };
    let device = metadata.dev();
    locks.contains(&format!(" {pid} {:02x}:{:02x}:{} ", major(device), minor(device), metadata.ino()))
}

fn entries(dir: impl AsRef<Path>) -> impl Iterator<Item = DirEntry> {
    fs::read_dir(dir).into_iter().flatten().flatten()
}

impl Drop for KilledWorkers {
    fn drop(&mut self) {
        for dir in self.0.iter().filter(|dir| dir.exists()) {
            let _ = Command::new("umount").arg("--lazy").arg(dir).stderr(Stdio::null()).status();
            let _ = fs::remove_dir_all(dir);
        }
    }
}
