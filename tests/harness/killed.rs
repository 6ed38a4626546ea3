//! Removes the folders of secret files that killed workers leave. Otherwise only the next worker would do that.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The folders are removed on drop, so the workers must have ended for good by then.
#[derive(Default)]
pub(crate) struct KilledWorkers(Vec<PathBuf>);

impl KilledWorkers {
    /// Notes the folders of this process, before it is killed. A worker holds a lock on its own.
    pub(crate) fn note(&mut self, pid: u32) {
        for descriptor in fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten() {
            let facts = fs::read_to_string(format!("/proc/{pid}/fdinfo/{}", descriptor.file_name().display()));
            let is_locked = facts.is_ok_and(|facts| facts.contains("FLOCK"));
            let path = fs::read_link(descriptor.path()).unwrap_or_default();
            let is_for_files = path.starts_with("/run") || path.to_string_lossy().starts_with("/dev/shm/wardroom-");
            self.0.extend((is_locked && is_for_files && descriptor.path().is_dir()).then_some(path));
        }
    }
}

impl Drop for KilledWorkers {
    fn drop(&mut self) {
        for folder in self.0.iter().filter(|folder| folder.exists()) {
            let _ = Command::new("umount").arg("--lazy").arg(folder).stderr(Stdio::null()).status();
            let _ = fs::remove_dir_all(folder);
        }
    }
}
