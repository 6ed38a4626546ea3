//! Checks whether a process leaves a core file when it crashes. Raises the core size limit of the process from outside,
//! sends SIGABRT, and lists the core files in a directory. Needs root.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};

/// The kernel's setting for the location of core files. It applies to the whole machine.
const PATTERN: &str = "/proc/sys/kernel/core_pattern";

/// Makes the kernel write core files to the working directory of the crashed process. Restores the previous setting
/// when dropped.
pub struct CoreFiles {
    previous_pattern: Option<String>,
}

impl CoreFiles {
    /// Returns `None` and prints the reason on stderr if core files go elsewhere and the setting cannot be changed.
    pub fn to_working_directory(test: &str) -> Option<Self> {
        let pattern = std::fs::read_to_string(PATTERN).unwrap();
        if is_relative(&pattern) {
            return Some(Self { previous_pattern: None });
        }
        if let Err(error) = std::fs::write(PATTERN, "core") {
            let needs = format!("core files in the working directory, not in {} ({error})", pattern.trim());
            crate::skip::skipped(test, "cores", &needs);
            return None;
        }
        Some(Self { previous_pattern: Some(pattern) })
    }
}

impl Drop for CoreFiles {
    fn drop(&mut self) {
        if let Some(pattern) = &self.previous_pattern {
            let _ = std::fs::write(PATTERN, pattern);
        }
    }
}

/// Whether core files go to the working directory: not to a program, a socket or a fixed directory.
fn is_relative(pattern: &str) -> bool {
    !pattern.trim().is_empty() && !pattern.starts_with(['|', '/', '@'])
}

/// Removes the process's limit on core files, whatever limit it has set itself, and sends it SIGABRT. Returns whether
/// the limit could be removed. Without that permission, a test can only show that the process's own limit works.
pub fn abort_with_core(pid: u32) -> bool {
    let pid = Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
    let unlimited = Rlimit { current: None, maximum: None };
    let lifted = prlimit(Some(pid), Resource::Core, unlimited);
    assert!(matches!(lifted, Ok(_) | Err(Errno::PERM)), "{lifted:?}");
    kill_process(pid, Signal::ABORT).unwrap();
    lifted.is_ok()
}

/// The core files in a directory, whatever names the kernel gave them.
pub fn found_in(dir: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.is_file() && is_core_file(path)).collect()
}

/// Whether the file is an ELF file of the type `ET_CORE`.
fn is_core_file(path: &Path) -> bool {
    const ET_CORE: u8 = 4;
    let Ok(file) = File::open(path) else { return false };
    let mut header = [0; 18];
    file.read_exact_at(&mut header, 0).is_ok() && header.starts_with(b"\x7fELF") && header[16] == ET_CORE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_that_leads_out_of_the_working_directory_is_recognized() {
        for (pattern, relative) in [
            ("core\n", true),
            ("core.%p\n", true),
            ("|/usr/lib/systemd/systemd-coredump %P\n", false),
            ("/var/crash/core\n", false),
            ("@linuxafsk.socket\n", false),
            ("\n", false),
        ] {
            assert_eq!(is_relative(pattern), relative, "{pattern}");
        }
    }
}
