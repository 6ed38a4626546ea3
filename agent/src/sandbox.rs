//! Finds out what the systemd unit around this worker forbids, and which line of the unit would allow it.
//!
//! The kernel only answers "not permitted" or "no such file". The advice in this file is appended to such errors, so
//! that a task, the daemon's journal, `wardroom status` and `wardroom doctor` all show the same fix.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

use rustix::process::{Pid, getppid};

/// The advice for `ENOSYS` from `openat2`. systemd cannot inspect the arguments of that call, so `RestrictSUIDSGID=yes`
/// forbids the call entirely.
pub(crate) const ALLOW_OPENAT2: &str = "openat2 needs Linux 5.6, and `RestrictSUIDSGID=no` in wardroom.service";
pub(crate) const ALLOW_MOUNTS: &str = "the worker needs `CapabilityBoundingSet=CAP_SYS_ADMIN`, \
                                       `SystemCallFilter=@mount` and `RestrictNamespaces=mnt` in wardroom.service";
pub(crate) const ALLOW_USERS: &str = "the worker needs `CapabilityBoundingSet=CAP_SETUID CAP_SETGID` and \
                                      `SystemCallFilter=@setuid` in wardroom.service";
pub(crate) const ALLOW_OWNERS: &str = "the worker needs `CapabilityBoundingSet=CAP_CHOWN CAP_FOWNER` and \
                                       `SystemCallFilter=@chown` in wardroom.service";
/// The advice for `EINVAL` from `fchown`, which means that the new owner does not exist in the user namespace.
pub(crate) const MAP_USERS: &str =
    "the worker needs all user ids of its machine: `PrivateUsers=no` in wardroom.service";
pub(crate) const ALLOW_FANOTIFY: &str = "the worker needs `CapabilityBoundingSet=CAP_SYS_ADMIN` and \
                                         `SystemCallFilter=fanotify_init fanotify_mark` in wardroom.service";
pub(crate) const MOUNT_ON_HOST: &str = "mount a tmpfs at /run/wardroom/secrets on the host before the daemon starts, \
                                        as `ExecStartPre=` of the package's wardroom.service does";

/// A directory that a systemd unit can hide from its processes.
#[derive(Clone, Copy, Debug)]
struct HiddenDirectory {
    path: &'static str,
    /// The line of the unit that makes the directory visible again.
    line: &'static str,
}

const HIDDEN_DIRECTORIES: [HiddenDirectory; 5] = [
    HiddenDirectory { path: "/home", line: "ProtectHome=no" },
    HiddenDirectory { path: "/root", line: "ProtectHome=no" },
    HiddenDirectory { path: "/run/user", line: "ProtectHome=no" },
    HiddenDirectory { path: "/tmp", line: "PrivateTmp=no" },
    HiddenDirectory { path: "/var/tmp", line: "PrivateTmp=no" },
];

/// The error that one of the worker's directories is on a private mount, which other programs on the machine cannot
/// see.
#[derive(Debug, thiserror::Error)]
pub enum PrivateMountError {
    #[error("the mount with the secret files is visible only to the daemon; {MOUNT_ON_HOST}")]
    Files,
    #[error(
        "the contents of {} are visible only to the daemon; remove the line of wardroom.service that mounts it, such \
         as `TemporaryFileSystem=`",
        .0.display()
    )]
    ServicePaths(PathBuf),
}

/// Whether systemd has started this process. PID 1 is also the parent of any process whose own parent has exited.
pub fn is_system_service() -> bool {
    getppid() == Some(Pid::INIT) && std::env::var_os("INVOCATION_ID").is_some()
}

/// Whether this process runs in a user namespace that maps only part of the host's user ids.
pub(crate) fn has_user_namespace() -> bool {
    let Ok(uid_map) = fs::read_to_string("/proc/self/uid_map") else { return false };
    let maps_all_ids = uid_map.split_whitespace().eq(["0", "0", "4294967295"]);
    !maps_all_ids
}

/// Checks that the host's programs and Docker can see the worker's secrets directory (`files`) and its directory of
/// per-service symlinks (`service_paths`). A systemd unit can make either private to the daemon.
pub(crate) fn check_host_sees(files: &Path, service_paths: Option<&Path>) -> Result<(), PrivateMountError> {
    if !host_sees(files) {
        return Err(PrivateMountError::Files);
    }
    if let Some(directory) = service_paths
        && !host_sees(directory)
    {
        return Err(PrivateMountError::ServicePaths(directory.to_owned()));
    }
    Ok(())
}

/// Whether `path` is on the same file system for this process as for the machine's first process. If that cannot be
/// determined, the path counts as visible.
fn host_sees(path: &Path) -> bool {
    // A worker that was started by hand shares its mounts with the user who started it.
    if !is_system_service() {
        return true;
    }
    let own_table = mount_table("self");
    let host_table = mount_table("1");
    match (mount_of(&own_table, path), mount_of(&host_table, path)) {
        (Some(own_mount), Some(host_mount)) => own_mount.device == host_mount.device,
        _ => true,
    }
}

/// A hint to append to an error message about a path. If the daemon's systemd unit hides the path, as `ProtectHome=`
/// does, it displays advice on how to fix that. Otherwise it displays nothing.
#[derive(Debug, Default)]
pub struct HiddenDirectoryHint(Option<HiddenDirectory>);

impl HiddenDirectoryHint {
    /// Creates the hint for the first of the `paths` that is hidden.
    pub(crate) fn new(paths: &[impl AsRef<Path>]) -> Self {
        let table = mount_table("self");
        Self(paths.iter().find_map(|path| hidden_directory(&table, path.as_ref())))
    }
}

impl fmt::Display for HiddenDirectoryHint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(HiddenDirectory { path, line }) = self.0 else { return Ok(()) };
        write!(f, "; wardroom.service hides {path}: to make it visible, add `{line}` with `systemctl edit wardroom`")
    }
}

/// Returns the directory above `path` that systemd has covered with an inaccessible or private one, if any.
fn hidden_directory(table: &str, path: &Path) -> Option<HiddenDirectory> {
    let source = mount_of(table, path)?.source;
    let is_hidden = source.contains("/inaccessible/dir") || source.contains("/systemd-private-");
    if !is_hidden {
        return None;
    }
    HIDDEN_DIRECTORIES.into_iter().find(|directory| path.starts_with(directory.path))
}

/// Returns the text of `/proc/PROCESS/mountinfo`, or an empty string if it cannot be read.
pub(crate) fn mount_table(process: &str) -> String {
    fs::read_to_string(format!("/proc/{process}/mountinfo")).unwrap_or_default()
}

/// One line of a mount table.
pub(crate) struct Mount<'a> {
    device: &'a str,
    /// Which directory of the device's file system is mounted, such as `/` for all of it.
    source: &'a str,
    target: &'a str,
    /// The options of the file system, separated by commas.
    pub(crate) options: &'a str,
}

/// Finds the innermost mount that contains `path`. Of several mounts at the same location, the last one is visible.
pub(crate) fn mount_of<'a>(table: &'a str, path: &Path) -> Option<Mount<'a>> {
    let enclosing_mounts = table.lines().filter_map(parse_mount).filter(|mount| path.starts_with(mount.target));
    enclosing_mounts.max_by_key(|mount| mount.target.len())
}

fn parse_mount(line: &str) -> Option<Mount<'_>> {
    // The first two fields are the ids of the mount and of its parent.
    let mut fields = line.split(' ').skip(2);
    Some(Mount { device: fields.next()?, source: fields.next()?, target: fields.next()?, options: fields.last()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "\
        20 1 8:1 / / ro - ext4 /dev/sda1 rw\n\
        21 20 0:30 / /run rw shared:2 - tmpfs tmpfs rw,mode=755\n\
        22 21 0:31 / /run/wardroom/secrets rw - tmpfs wardroom rw\n\
        23 22 0:32 / /run/wardroom/secrets rw - tmpfs wardroom rw,noswap\n\
        24 20 0:30 /systemd/inaccessible/dir /home ro - tmpfs tmpfs rw\n\
        25 20 8:1 /tmp/systemd-private-1-wardroom.service-x/tmp /tmp rw - ext4 /dev/sda1 rw\n";

    #[test]
    fn the_innermost_and_last_mount_contains_a_path() {
        let device = |path| mount_of(TABLE, Path::new(path)).map(|mount| mount.device);
        assert_eq!(device("/run/wardroom/secrets/n1"), Some("0:32"));
        assert_eq!(device("/run/wardroom/secrets2"), Some("0:30"));
        assert_eq!(device("relative"), None);
    }

    #[test]
    fn only_folders_that_systemd_has_covered_count_as_hidden() {
        let line = |path| hidden_directory(TABLE, Path::new(path)).map(|folder| folder.line);
        assert_eq!(line("/home/app/run"), Some("ProtectHome=no"));
        assert_eq!(line("/tmp/app.pid"), Some("PrivateTmp=no"));
        assert_eq!(line("/root/run"), None);
        assert_eq!(line("/usr/bin/missing"), None);
    }
}
