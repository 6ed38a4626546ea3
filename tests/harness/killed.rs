//! Removes the folders of secret files that killed workers leave. Otherwise only the next worker would do that.

use std::fs::{self, DirEntry};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::fs::{major, minor};

/// The folders are removed on drop, so the workers must have ended for good by then.
#[derive(Default)]
pub(crate) struct KilledWorkers(Vec<PathBuf>);

impl KilledWorkers {
    /// Notes the folders of this process, before it is killed. A worker holds a lock on its own.
    pub(crate) fn note(&mut self, pid: u32) {
        // A process that forbids tracing shows its descriptors only to root.
        let is_root = rustix::process::geteuid().is_root();
        self.0.extend(if is_root { locked_by_descriptors(pid) } else { locked_by_inodes(pid) });
    }
}

/// This also finds a folder that is mounted only in the namespace of that process.
fn locked_by_descriptors(pid: u32) -> Vec<PathBuf> {
    let folder = |descriptor: DirEntry| {
        let facts = fs::read_to_string(format!("/proc/{pid}/fdinfo/{}", descriptor.file_name().display())).ok()?;
        let path = fs::read_link(descriptor.path()).ok()?;
        let is_for_files = path.starts_with("/run") || path.to_string_lossy().starts_with("/dev/shm/wardroom-");
        (facts.contains("FLOCK") && is_for_files && descriptor.path().is_dir()).then_some(path)
    };
    entries(format!("/proc/{pid}/fd")).filter_map(folder).collect()
}

/// Looks in the places that a worker without root uses.
fn locked_by_inodes(pid: u32) -> Vec<PathBuf> {
    let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
    let is_locked = |folder: &PathBuf| {
        let Ok(found) = folder.metadata() else { return false };
        locks.contains(&format!(" {pid} {:02x}:{:02x}:{} ", major(found.dev()), minor(found.dev()), found.ino()))
    };
    let shared = entries("/dev/shm").filter(|entry| entry.file_name().to_string_lossy().starts_with("wardroom-"));
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").map(|runtime| Path::new(&runtime).join("wardroom"));
    shared.chain(runtime.into_iter().flat_map(entries)).map(|entry| entry.path()).filter(is_locked).collect()
}

fn entries(folder: impl AsRef<Path>) -> impl Iterator<Item = DirEntry> {
    fs::read_dir(folder).into_iter().flatten().flatten()
}

impl Drop for KilledWorkers {
    fn drop(&mut self) {
        for folder in self.0.iter().filter(|folder| folder.exists()) {
            let _ = Command::new("umount").arg("--lazy").arg(folder).stderr(Stdio::null()).status();
            let _ = fs::remove_dir_all(folder);
        }
    }
}
