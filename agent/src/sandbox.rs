//! Finds out what the systemd unit around this worker forbids, and names the line that allows it.
//!
//! The kernel only answers "not permitted" or "no such file". The texts here follow such an error, so that a task, the
//! daemon's journal, `wardroom status` and `wardroom doctor` all name the same line.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

use rustix::process::{Pid, getppid};

/// For `ENOSYS` from `openat2`. systemd cannot inspect the arguments of that call, so this setting forbids all of it.
pub(crate) const ALLOW_OPENAT2: &str = "openat2 needs Linux 5.6, and `RestrictSUIDSGID=no` in wardroom.service";
pub(crate) const ALLOW_MOUNTS: &str = "the worker needs `CapabilityBoundingSet=CAP_SYS_ADMIN`, \
                                       `SystemCallFilter=@mount` and `RestrictNamespaces=mnt` in wardroom.service";
pub(crate) const ALLOW_USERS: &str = "the worker needs `CapabilityBoundingSet=CAP_SETUID CAP_SETGID` and \
                                      `SystemCallFilter=@setuid` in wardroom.service";
pub(crate) const ALLOW_OWNERS: &str = "the worker needs `CapabilityBoundingSet=CAP_CHOWN CAP_FOWNER` and \
                                       `SystemCallFilter=@chown` in wardroom.service";
/// For `EINVAL` from a change of a file's owner, whom the user namespace does not have.
pub(crate) const MAP_USERS: &str =
    "the worker needs all user ids of its machine: `PrivateUsers=no` in wardroom.service";
pub(crate) const ALLOW_FANOTIFY: &str = "the worker needs `CapabilityBoundingSet=CAP_SYS_ADMIN` and \
                                         `SystemCallFilter=fanotify_init fanotify_mark` in wardroom.service";
pub(crate) const MOUNT_ON_HOST: &str = "mount a tmpfs at /run/wardroom/secrets on the host before the daemon starts, \
                                        as `ExecStartPre=` of the package's wardroom.service does";

/// A folder that a unit can hide.
#[derive(Clone, Copy, Debug)]
struct HiddenDirectory {
    path: &'static str,
    /// The line of the unit that shows it again.
    line: &'static str,
}

const HIDDEN_DIRECTORIES: [HiddenDirectory; 5] = [
    HiddenDirectory { path: "/home", line: "ProtectHome=no" },
    HiddenDirectory { path: "/root", line: "ProtectHome=no" },
    HiddenDirectory { path: "/run/user", line: "ProtectHome=no" },
    HiddenDirectory { path: "/tmp", line: "PrivateTmp=no" },
    HiddenDirectory { path: "/var/tmp", line: "PrivateTmp=no" },
];

/// What the machine's other programs do not see.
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

/// Whether the machine's first process, such as systemd, has started this one.
pub fn is_system_service() -> bool {
    getppid() == Some(Pid::INIT)
}

/// Whether this process has only some of the machine's user ids.
pub(crate) fn has_user_namespace() -> bool {
    fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| !map.split_whitespace().eq(["0", "0", "4294967295"]))
}

/// Fails if the machine's programs and its container engine do not see the worker's `files`, or the folder with the
/// paths of its services.
pub(crate) fn check_host_sees(files: &Path, service_paths: Option<&Path>) -> Result<(), PrivateMountError> {
    if !host_sees(files) {
        return Err(PrivateMountError::Files);
    }
    match service_paths.filter(|folder| !host_sees(folder)) {
        Some(folder) => Err(PrivateMountError::ServicePaths(folder.to_owned())),
        None => Ok(()),
    }
}

/// Only a system service can know that. A worker that was started by hand shares its mounts with those who started it.
fn host_sees(path: &Path) -> bool {
    if !is_system_service() {
        return true;
    }
    let own = mount_table("self");
    let host = mount_table("1");
    mount_of(&own, path).zip(mount_of(&host, path)).is_none_or(|(own, host)| own.device == host.device)
}

/// The end of an error about paths: the line that allows one of them, if the unit hides it from this process. Empty
/// otherwise.
#[derive(Debug, Default)]
pub struct HiddenDirectoryHint(Option<HiddenDirectory>);

impl HiddenDirectoryHint {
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

fn hidden_directory(table: &str, path: &Path) -> Option<HiddenDirectory> {
    let source = mount_of(table, path)?.source;
    let is_hidden = source.contains("/inaccessible/dir") || source.contains("/systemd-private-");
    HIDDEN_DIRECTORIES.into_iter().find(|folder| is_hidden && path.starts_with(folder.path))
}

/// The text of `/proc/PROCESS/mountinfo`. Empty if it cannot be read.
pub(crate) fn mount_table(process: &str) -> String {
    fs::read_to_string(format!("/proc/{process}/mountinfo")).unwrap_or_default()
}

/// One line of a mount table.
pub(crate) struct Mount<'a> {
    device: &'a str,
    /// The folder of the device that is mounted.
    source: &'a str,
    target: &'a str,
    /// The options of the file system, separated by commas.
    pub(crate) options: &'a str,
}

/// The mount that contains `path`: the innermost one above it, and of several at one place the last.
pub(crate) fn mount_of<'a>(table: &'a str, path: &Path) -> Option<Mount<'a>> {
    let parse = |line: &'a str| {
        let mut fields = line.split(' ').skip(2);
        Some(Mount { device: fields.next()?, source: fields.next()?, target: fields.next()?, options: fields.last()? })
    };
    let above = table.lines().filter_map(parse).filter(|mount| path.starts_with(mount.target));
    above.max_by_key(|mount| mount.target.len())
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
