//! Chooses where a worker keeps its secrets: a tmpfs of its own, or a directory already in memory.
//!
//! The best available location is used, but never a disk. Secrets that killed workers left at these locations are wiped
//! first, because such workers may never start again: a demo cluster, for example, has new node ids every time. The
//! files that a daemon will adopt are left alone.

use std::ffi::CStr;
use std::fs::{DirEntry, read_dir};
use std::path::{Path, PathBuf};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::fs::{Mode, mkdir, rmdir};
use rustix::io::Errno;
use rustix::mount::{MountFlags, MountPropagationFlags, UnmountFlags, mount, mount_change, unmount};
use rustix::process::geteuid;

use super::root::{Root, RootError, is_mount_point};
use super::{erase, record_file};

/// Large enough for two sets of files per task, because a value is smaller than 500 KiB.
const OPTIONS: &CStr = c"size=64m,nr_inodes=16k,mode=0711";
/// `noswap` keeps the files out of swap. It needs Linux 6.4; older kernels reject the option.
const OPTIONS_WITHOUT_SWAP: &CStr = c"noswap,size=64m,nr_inodes=16k,mode=0711";

/// After this time, an empty directory belongs to no worker that is about to lock it.
const LOCKED_WITHIN: Duration = Duration::from_secs(60);

static ROOT_LOCK: Mutex<()> = Mutex::new(());

#[derive(Clone, Debug, PartialEq, Eq)]
struct RootLocation {
    path: PathBuf,
    /// Whether a tmpfs is mounted at this path for this worker. Otherwise, the directory above it is already in memory.
    is_mount: bool,
}

/// Creates and locks the directory for the secrets of `node`, in the best available location.
pub fn choose_root(node: &str) -> Result<Root, RootError> {
    check(node)?;
    // Workers in one process choose one after another, so that the cleanup of one does not remove the root that another
    // has just created.
    let _one_at_a_time = ROOT_LOCK.lock();
    first_of(&locations(node), node)
}

/// Like [`choose_root`], but leaves the files of killed workers, whose containers may not be removed yet.
pub(crate) fn lock_root(name: &str) -> Result<Root, RootError> {
    check(name)?;
    let _one_at_a_time = ROOT_LOCK.lock();
    first_usable(&locations(name))
}

/// Does the cleanup that [`lock_root`] has left out for `root`. What `node` has at another location is erased in any
/// case, because its agent will not know of it.
pub(crate) fn wipe_other_roots(node: &str, root: &Root) -> Result<(), RootError> {
    let _one_at_a_time = ROOT_LOCK.lock();
    for location in locations(node) {
        sweep(&location.path, node, location.is_mount);
        if location.path != root.path() && record_file::has_owner(&location.path) {
            erase_location(&location.path)?;
        }
    }
    Ok(())
}

/// Erases and removes all files that an agent of `node` has left in any possible location. Call this for a node that
/// will not start again. Fails while an agent of the node is running.
pub fn erase_node_files(node: &str) -> Result<(), RootError> {
    check(node)?;
    let _one_at_a_time = ROOT_LOCK.lock();
    // An error at one location does not prevent the erasure of the others.
    locations(node).iter().map(|location| erase_location(&location.path)).fold(Ok(()), Result::and)
}

fn erase_location(path: &Path) -> Result<(), RootError> {
    let root = match Root::take(path) {
        Ok(root) => root,
        // This user's agent could not have used this location, so there is nothing to erase.
        Err(
            RootError::NotMemory { .. }
            | RootError::Foreign { .. }
            | RootError::Io { source: Errno::NOENT | Errno::NOTDIR | Errno::ACCESS, .. },
        ) => return Ok(()),
        Err(error) => return Err(error),
    };
    erase::contents(root.handle()).and_then(|()| root.release()).map_err(RootError::io("erase", path))
}

/// Returns the first usable location. All locations are cleaned up first, because an earlier worker may have used
/// another one.
fn first_of(locations: &[RootLocation], node: &str) -> Result<Root, RootError> {
    for location in locations {
        sweep(&location.path, node, location.is_mount);
    }
    first_usable(locations)
}

fn first_usable(locations: &[RootLocation]) -> Result<Root, RootError> {
    let mut tried = Vec::new();
    for RootLocation { path, is_mount } in locations {
        // If the daemon runs in its own mount namespace, a tmpfs is mounted above outside of it, so that host programs
        // and the container engine see the files.
        let is_in_memory = !is_mount || path.parent().is_some_and(is_mount_point);
        let taken = if is_in_memory { root_at(path) } else { mounted(path) };
        match taken {
            // Do not try other locations, because a node must not have two agents.
            Err(RootError::Busy { path }) => return Err(RootError::Busy { path }),
            Err(error) => tried.push(format!("{}: {}", path.display(), reason(&error))),
            Ok(root) => return Ok(root),
        }
    }
    Err(RootError::Nothing { tried: tried.join("; ") })
}

/// The possible locations for `node`, in order of preference.
fn locations(node: &str) -> Vec<RootLocation> {
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    locations_of(geteuid().as_raw(), runtime.as_deref(), node)
}

fn locations_of(user: u32, runtime: Option<&Path>, node: &str) -> Vec<RootLocation> {
    let own_mount = (user == 0).then(|| Path::new("/run/wardroom/secrets").join(node));
    let runtime = runtime.filter(|runtime| runtime.is_absolute()).map(|runtime| runtime.join("wardroom").join(node));
    let shared = PathBuf::from(format!("/dev/shm/wardroom-{user}-{node}"));
    let directories = runtime.into_iter().chain([shared]).map(|path| RootLocation { path, is_mount: false });
    own_mount.map(|path| RootLocation { path, is_mount: true }).into_iter().chain(directories).collect()
}

/// Checks the node id, because it becomes the name of a directory.
fn check(node: &str) -> Result<(), RootError> {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if node.is_empty() || !node.bytes().all(plain) {
        return Err(RootError::NodeName(node.escape_default().to_string()));
    }
    Ok(())
}

/// Creates a directory for the secrets of one worker, and locks it. Fails if it would not be in memory.
pub fn root_at(path: &Path) -> Result<Root, RootError> {
    if let Some(parent) = path.parent() {
        make(parent)?;
        Root::check_in_memory(parent)?;
    }
    make(path)?;
    let root = Root::take(path)?;
    if !root.is_removed() {
        return Ok(root);
    }
    // The cleanup of another starting worker removed the directory just before it was locked here. Create it again.
    make(path)?;
    Root::take(path)
}

fn mounted(path: &Path) -> Result<Root, RootError> {
    for directory in path.ancestors().collect::<Vec<_>>().into_iter().rev() {
        make(directory)?;
    }
    // Use the mount of an earlier run that was killed. Its files are wiped before anything else happens.
    if is_mount_point(path) {
        return Root::take(path);
    }
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    let try_with = |options| mount("wardroom", path, "tmpfs", flags, options);
    let made = match try_with(OPTIONS_WITHOUT_SWAP) {
        Err(Errno::INVAL | Errno::PERM) => try_with(OPTIONS),
        made => made,
    };
    if let Err(error) = made {
        // Without the right to mount, as in most containers, another location is used.
        let _ = rmdir(path);
        return Err(RootError::io("mount a tmpfs at", path)(error));
    }
    // Make the mount private, so that it does not propagate into other mount namespaces of this host.
    let taken = mount_change(path, MountPropagationFlags::PRIVATE)
        .map_err(RootError::io("make private", path))
        .and_then(|()| Root::take(path));
    if taken.is_err() {
        // Ignore the error, because another one is already reported. The next start uses a remaining mount again.
        let _ = unmount(path, UnmountFlags::DETACH);
    }
    taken
}

fn make(path: &Path) -> Result<(), RootError> {
    let mode = if geteuid().is_root() { 0o711 } else { 0o700 };
    match mkdir(path, Mode::from_raw_mode(mode)) {
        Ok(()) | Err(Errno::EXIST) => Ok(()),
        Err(_) if path.is_dir() => Ok(()),
        Err(error) => Err(RootError::io("create", path)(error)),
    }
}

fn reason(error: &RootError) -> String {
    match error {
        RootError::Io { doing, source, .. } => format!("cannot {doing} it: {source}"),
        RootError::NotMemory { .. } => "not in memory".to_owned(),
        RootError::Foreign { .. } => "belongs to another user".to_owned(),
        other => other.to_string(),
    }
}

/// Wipes the files of killed workers, including those of `node`, at `path` and beside it. `path` is a possible location
/// for `node`. `is_mount`: each worker there mounts a file system of its own.
fn sweep(path: &Path, node: &str, is_mount: bool) {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name().and_then(|name| name.to_str())) else {
        return;
    };
    // All users share `/dev/shm`. There, the directories of this user's workers have the same prefix as this one.
    let prefix = name.strip_suffix(node).unwrap_or(name);
    // A directory that is empty here can be the mount point of a worker that runs in another mount namespace. The
    // kernel would end that mount if the directory were removed.
    let may_hide_mounts = is_mount && !is_mount_point(parent);
    for entry in entries(parent).filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)) {
        let path = entry.path();
        wipe(&path, !may_hide_mounts || is_mount_point(&path));
    }
}

/// Whether a worker that no longer runs has left its files here, and will not adopt them.
pub(crate) fn is_abandoned(root: &Path) -> bool {
    // An empty directory may belong to a worker that is about to lock it.
    entries(root).next().is_some() && !record_file::has_owner(root) && Root::take(root).is_ok()
}

/// Removes an empty directory only with `even_empty`, and only if it is old.
fn wipe(path: &Path, even_empty: bool) {
    // The time of the last change cannot be read, or is in the future, if a clock was wrong. Then the directory stays.
    let changed = path.metadata().and_then(|found| found.modified()).ok();
    let is_old = changed.and_then(|at| at.elapsed().ok()).is_some_and(|age| age > LOCKED_WITHIN);
    if entries(path).next().is_none() && !(even_empty && is_old) || record_file::has_owner(path) {
        return;
    }
    if let Ok(root) = Root::take(path) {
        let wiped = erase::contents(root.handle()).and_then(|()| root.release());
        tracing::info!(path = %path.display(), ok = wiped.is_ok(), "removed the directory of a worker that was killed");
    }
}

/// Lists a directory. If that fails, it belongs to another user and counts as empty.
fn entries(directory: &Path) -> impl Iterator<Item = DirEntry> {
    read_dir(directory).into_iter().flatten().flatten()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // a failed unwrap is a failed test

    use std::time::SystemTime;

    use super::*;

    #[test]
    fn root_prefers_its_own_mount_and_other_users_their_runtime_directory() {
        let found = |user, runtime| -> Vec<(String, bool)> {
            let locations = locations_of(user, runtime, "n1").into_iter();
            locations.map(|location| (location.path.display().to_string(), location.is_mount)).collect()
        };
        let expected = [("/run/wardroom/secrets/n1".to_owned(), true), ("/dev/shm/wardroom-0-n1".to_owned(), false)];
        assert_eq!(found(0, None), expected);
        let expected = ["/run/user/1000/wardroom/n1", "/dev/shm/wardroom-1000-n1"].map(|path| (path.to_owned(), false));
        assert_eq!(found(1000, Some(Path::new("/run/user/1000"))), expected);
        assert_eq!(found(1000, Some(Path::new("relative"))).len(), 1);
    }

    #[test]
    fn a_disk_is_refused_with_a_clear_error() {
        // /proc is not a disk either, but it is neither tmpfs nor ramfs on any machine.
        let Err(error) = root_at(Path::new("/proc/n1")) else { panic!("/proc was taken for memory") };
        assert!(matches!(error, RootError::NotMemory { .. }), "{error}");
        assert!(error.to_string().contains("/dev/shm"), "{error}");
    }

    #[test]
    fn a_node_id_cannot_be_a_path() {
        for node in ["", "..", "a/b", "../x"] {
            assert!(matches!(choose_root(node), Err(RootError::NodeName(_))), "{node:?}");
        }
    }

    #[test]
    fn a_second_agent_of_the_same_node_is_refused() {
        let home = tempfile::tempdir_in("/dev/shm").unwrap();
        let first = root_at(&home.path().join("n1")).unwrap();
        assert!(matches!(root_at(&home.path().join("n1")), Err(RootError::Busy { .. })));
        root_at(&home.path().join("n2")).unwrap();
        drop(first);
        root_at(&home.path().join("n1")).unwrap();
    }

    #[test]
    fn a_link_at_the_location_is_not_followed() {
        let home = tempfile::tempdir_in("/dev/shm").unwrap();
        std::fs::create_dir(home.path().join("elsewhere")).unwrap();
        std::os::unix::fs::symlink("elsewhere", home.path().join("n1")).unwrap();
        assert!(matches!(root_at(&home.path().join("n1")), Err(RootError::Foreign { .. })));
    }

    #[test]
    fn the_files_of_a_node_are_erased_unless_its_agent_is_running() {
        let home = tempfile::tempdir_in("/dev/shm").unwrap();
        let path = home.path().join("n1");
        erase_location(&path).unwrap();
        leave_behind(&path);
        let kept = std::fs::File::open(path.join("task1/secrets/db")).unwrap();
        let living = Root::take(&path).unwrap();
        assert!(matches!(erase_location(&path), Err(RootError::Busy { .. })));
        drop(living);
        erase_location(&path).unwrap();
        assert!(!path.exists());
        assert_eq!(kept.metadata().unwrap().len(), 0, "who holds it open has nothing");
        assert!(matches!(erase_node_files("../x"), Err(RootError::NodeName(_))));
    }

    #[test]
    fn every_location_is_cleaned_up_even_if_the_first_is_used() {
        let home = tempfile::tempdir_in("/dev/shm").unwrap();
        let at = |place: &str, node: &str| home.path().join(place).join(format!("wardroom-0-{node}"));
        for (place, node) in [("first", "dead"), ("second", "dead"), ("second", "me")] {
            leave_behind(&at(place, node));
        }
        let places = ["first", "second"].map(|place| RootLocation { path: at(place, "me"), is_mount: false });
        let root = first_of(&places, "me").unwrap();
        assert_eq!(root.path(), at("first", "me"));
        assert!(!at("first", "dead").exists());
        assert!(!at("second", "dead").exists());
        assert!(!at("second", "me").exists(), "nor where an earlier life of this node was");
    }

    /// Creates the files that a killed worker leaves: one complete set of a task.
    fn leave_behind(root: &Path) {
        let secrets = root.join("task1/secrets");
        std::fs::create_dir_all(secrets.join("..set-7")).unwrap();
        std::fs::write(secrets.join("..set-7/db"), "c4n4ry").unwrap();
        std::os::unix::fs::symlink("..set-7", secrets.join("..data")).unwrap();
        std::os::unix::fs::symlink("..data/db", secrets.join("db")).unwrap();
    }

    #[test]
    fn files_of_killed_workers_are_wiped_and_those_of_running_workers_stay() {
        let home = tempfile::tempdir_in("/dev/shm").unwrap();
        let shared = |node: &str| home.path().join(format!("wardroom-0-{node}"));
        for node in ["dead", "living", "empty", "old"] {
            std::fs::create_dir(shared(node)).unwrap();
        }
        std::fs::File::open(shared("old")).unwrap().set_modified(SystemTime::now() - 2 * LOCKED_WITHIN).unwrap();
        std::fs::create_dir(home.path().join("somebody-elses")).unwrap();
        for directory in [shared("dead"), shared("living"), home.path().join("somebody-elses")] {
            std::fs::write(directory.join("file"), "c4n4ry").unwrap();
        }
        let living = Root::take(&shared("living")).unwrap();
        sweep(&shared("new"), "new", true);
        assert!(shared("old").exists(), "a worker may have mounted its files there in another namespace");
        sweep(&shared("new"), "new", false);
        assert!(!shared("dead").exists());
        assert!(shared("empty").exists(), "a worker may be about to lock it");
        assert!(!shared("old").exists());
        assert!(shared("living").join("file").exists());
        assert!(home.path().join("somebody-elses/file").exists());
        drop(living);
        sweep(&shared("new"), "new", false);
        assert!(!shared("living").exists());
    }
}
