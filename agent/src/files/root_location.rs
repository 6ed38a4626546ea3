//! Chooses a worker's *root*, the directory for its secret files. That is a newly mounted tmpfs if possible, and
//! otherwise a directory on an existing tmpfs such as `/dev/shm`.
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

/// The mount options for a worker's own tmpfs. It has space for many sets of files, because each value is at most
/// 500 KiB.
const OPTIONS: &CStr = c"size=64m,nr_inodes=16k,mode=0711";
/// `noswap` keeps the files out of swap. It needs Linux 6.4; older kernels reject the option.
const OPTIONS_WITHOUT_SWAP: &CStr = c"noswap,size=64m,nr_inodes=16k,mode=0711";

/// How long a starting worker may take to lock the secrets directory that it has just created. An empty, unlocked
/// directory that is older than this counts as abandoned.
const LOCKED_WITHIN: Duration = Duration::from_secs(60);

/// Serializes the creation and cleanup of secrets directories within this process. Without it, one worker's cleanup
/// could remove a directory that another worker has just created.
static ROOT_LOCK: Mutex<()> = Mutex::new(());

#[derive(Clone, Debug, PartialEq, Eq)]
struct RootLocation {
    path: PathBuf,
    /// Whether the worker should mount its own tmpfs at `path`. If false, `path` is a plain directory, and its parent
    /// must already be on tmpfs or ramfs.
    has_own_tmpfs: bool,
}

/// Creates and locks the directory for the secrets of `node`, in the best available location.
pub fn choose_root(node: &str) -> Result<Root, RootError> {
    check_node_id(node)?;
    let _one_at_a_time = ROOT_LOCK.lock();
    wipe_abandoned_and_lock(&locations(node), node)
}

/// Like [`choose_root`], but does not erase the files of killed workers, because their containers may still be running.
pub(crate) fn lock_root(node: &str) -> Result<Root, RootError> {
    check_node_id(node)?;
    let _one_at_a_time = ROOT_LOCK.lock();
    lock_first_usable(&locations(node))
}

/// Erases the secrets directories of killed workers, a step that [`lock_root`] leaves out.
///
/// This includes directories of `node` itself other than `root`, even if they hold adoptable tasks. The node's worker
/// looks only in `root`, so it would never adopt those tasks.
pub(crate) fn wipe_other_roots(node: &str, root: &Root) -> Result<(), RootError> {
    let _one_at_a_time = ROOT_LOCK.lock();
    for location in locations(node) {
        wipe_abandoned_roots(&location.path, node, location.has_own_tmpfs);
        if location.path != root.path() && record_file::has_adoptable_tasks(&location.path) {
            erase_location(&location.path)?;
        }
    }
    Ok(())
}

/// Erases and removes all files that an agent of `node` has left in any possible location. Call this for a node that
/// will not start again. Fails while an agent of the node is running.
pub fn erase_node_files(node: &str) -> Result<(), RootError> {
    check_node_id(node)?;
    let _one_at_a_time = ROOT_LOCK.lock();
    // An error at one location does not prevent the erasure of the others. The first error is returned.
    let results: Vec<_> = locations(node).iter().map(|location| erase_location(&location.path)).collect();
    results.into_iter().collect()
}

fn erase_location(path: &Path) -> Result<(), RootError> {
    let root = match Root::lock(path) {
        Ok(root) => root,
        // This user's agent could not have used this location, so there is nothing to erase.
        Err(
            RootError::NotMemory { .. }
            | RootError::Foreign { .. }
            | RootError::Io { source: Errno::NOENT | Errno::NOTDIR | Errno::ACCESS, .. },
        ) => return Ok(()),
        Err(error) => return Err(error),
    };
    erase_and_release(&root).map_err(RootError::io("erase", path))
}

fn erase_and_release(root: &Root) -> Result<(), Errno> {
    erase::contents(root.handle())?;
    root.release()
}

/// Erases what killed workers have left in any of the `locations`, and then locks the first usable one. All locations
/// are cleaned because an earlier worker may have chosen a different one.
fn wipe_abandoned_and_lock(locations: &[RootLocation], node: &str) -> Result<Root, RootError> {
    for location in locations {
        wipe_abandoned_roots(&location.path, node, location.has_own_tmpfs);
    }
    lock_first_usable(locations)
}

fn lock_first_usable(locations: &[RootLocation]) -> Result<Root, RootError> {
    let mut failures = Vec::new();
    for RootLocation { path, has_own_tmpfs } in locations {
        // If the parent is a mount point, the daemon's systemd unit has mounted a tmpfs there for the whole host. Use
        // that one: a mount in the daemon's own namespace would be invisible to host programs and the container engine.
        let needs_mount = *has_own_tmpfs && !path.parent().is_some_and(is_mount_point);
        let result = if needs_mount { mount_root_at(path) } else { root_at(path) };
        match result {
            Ok(root) => return Ok(root),
            // Do not try other locations, because a node must not have two agents.
            Err(RootError::Busy { path }) => return Err(RootError::Busy { path }),
            Err(error) => failures.push(format!("{}: {}", path.display(), short_reason(&error))),
        }
    }
    Err(RootError::NoLocation { tried: failures.join("; ") })
}

/// The directories in which `node` could keep its secret files, in order of preference.
fn locations(node: &str) -> Vec<RootLocation> {
    let runtime_dir = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    locations_of(geteuid().as_raw(), runtime_dir.as_deref(), node)
}

fn locations_of(uid: u32, runtime_dir: Option<&Path>, node: &str) -> Vec<RootLocation> {
    let mut locations = Vec::new();
    if uid == 0 {
        locations.push(RootLocation { path: Path::new("/run/wardroom/secrets").join(node), has_own_tmpfs: true });
    }
    if let Some(runtime_dir) = runtime_dir
        && runtime_dir.is_absolute()
    {
        locations.push(RootLocation { path: runtime_dir.join("wardroom").join(node), has_own_tmpfs: false });
    }
    locations.push(RootLocation { path: format!("/dev/shm/wardroom-{uid}-{node}").into(), has_own_tmpfs: false });
    locations
}

/// Checks that the node id is safe as the name of a directory.
fn check_node_id(node: &str) -> Result<(), RootError> {
    let is_plain = node.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if node.is_empty() || !is_plain {
        return Err(RootError::NodeName(node.escape_default().to_string()));
    }
    Ok(())
}

/// Creates a directory for the secrets of one worker, and locks it. Fails if `path` is not on tmpfs or ramfs.
pub fn root_at(path: &Path) -> Result<Root, RootError> {
    if let Some(parent) = path.parent() {
        create_directory(parent)?;
        Root::check_in_memory(parent)?;
    }
    create_directory(path)?;
    let root = Root::lock(path)?;
    if !root.is_removed() {
        return Ok(root);
    }
    // The cleanup of another starting worker removed the directory just before it was locked here. Create it again.
    create_directory(path)?;
    Root::lock(path)
}

/// Mounts a tmpfs at `path` for the secrets of one worker, and locks it.
fn mount_root_at(path: &Path) -> Result<Root, RootError> {
    for directory in path.ancestors().collect::<Vec<_>>().into_iter().rev() {
        create_directory(directory)?;
    }
    // An earlier run may have left its mount. The starting worker adopts or erases the files in it.
    if is_mount_point(path) {
        return Root::lock(path);
    }
    if let Err(error) = mount_tmpfs(path) {
        // Without the right to mount, as in most containers, another location is used.
        let _ = rmdir(path);
        return Err(RootError::io("mount a tmpfs at", path)(error));
    }

    // Make the mount private, so that it does not propagate into other mount namespaces of this host.
    let result = match mount_change(path, MountPropagationFlags::PRIVATE) {
        Ok(()) => Root::lock(path),
        Err(error) => Err(RootError::io("make private", path)(error)),
    };
    if result.is_err() {
        // Undo the mount. If that fails too, the first error is the one to report, and the next start reuses the mount.
        let _ = unmount(path, UnmountFlags::DETACH);
    }
    result
}

/// Mounts a tmpfs that is never swapped, or an ordinary one if the kernel does not allow that.
fn mount_tmpfs(path: &Path) -> Result<(), Errno> {
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    match mount("wardroom", path, "tmpfs", flags, OPTIONS_WITHOUT_SWAP) {
        Err(Errno::INVAL | Errno::PERM) => mount("wardroom", path, "tmpfs", flags, OPTIONS),
        result => result,
    }
}

/// Creates a directory that other users cannot list, unless it exists already.
fn create_directory(path: &Path) -> Result<(), RootError> {
    let mode = if geteuid().is_root() { 0o711 } else { 0o700 };
    match mkdir(path, Mode::from_raw_mode(mode)) {
        Ok(()) | Err(Errno::EXIST) => Ok(()),
        Err(_) if path.is_dir() => Ok(()),
        Err(error) => Err(RootError::io("create", path)(error)),
    }
}

/// Says in a few words why a location cannot be used, for a message that already shows its path.
fn short_reason(error: &RootError) -> String {
    match error {
        RootError::Io { action, source, .. } => format!("cannot {action} it: {source}"),
        RootError::NotMemory { .. } => "not in memory".to_owned(),
        RootError::Foreign { .. } => "belongs to another user".to_owned(),
        other => other.to_string(),
    }
}

/// Erases the secrets directories that killed workers have left at `path` and beside it in the same parent directory.
/// `path` is where `node` could keep its own. `has_own_tmpfs` says whether each worker there mounts a tmpfs of its own.
fn wipe_abandoned_roots(path: &Path, node: &str, has_own_tmpfs: bool) {
    let Some(parent) = path.parent() else { return };
    let Some(name) = path.file_name().and_then(|name| name.to_str()) else { return };
    // `/dev/shm` is shared by all users, so look only at entries that start like ours, with `wardroom-UID-`.
    let prefix = name.strip_suffix(node).unwrap_or(name);
    // A directory that looks empty to us may be the mount point of a worker in another mount namespace. Removing the
    // directory would unmount that worker's tmpfs, so such directories have to stay.
    let may_hide_mounts = has_own_tmpfs && !is_mount_point(parent);
    for entry in entries(parent).filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix)) {
        let path = entry.path();
        let may_remove_if_empty = !may_hide_mounts || is_mount_point(&path);
        wipe_if_abandoned(&path, may_remove_if_empty);
    }
}

/// Whether a worker that no longer runs has left its files in `root`, and will not adopt them.
pub(crate) fn is_abandoned(root: &Path) -> bool {
    // An empty directory may belong to a worker that is about to lock it. The lock is taken only for a moment, to find
    // out whether a running worker holds it.
    !is_empty(root) && !record_file::has_adoptable_tasks(root) && Root::lock(root).is_ok()
}

/// Erases and removes the secrets directory at `path`, unless a running worker has locked it or a daemon will adopt the
/// tasks in it.
///
/// An empty directory is removed only if `may_remove_if_empty` is set and it is older than `LOCKED_WITHIN`. A younger
/// one may belong to a worker that is just starting.
fn wipe_if_abandoned(path: &Path, may_remove_if_empty: bool) {
    let is_old = age(path).is_some_and(|age| age > LOCKED_WITHIN);
    let must_keep_if_empty = !may_remove_if_empty || !is_old;
    if is_empty(path) && must_keep_if_empty {
        return;
    }
    if record_file::has_adoptable_tasks(path) {
        return;
    }
    if let Ok(root) = Root::lock(path) {
        let ok = erase_and_release(&root).is_ok();
        tracing::info!(path = %path.display(), ok, "removed the directory of a worker that was killed");
    }
}

/// The time since the last change of `path`. `None` if that time cannot be read or is in the future.
fn age(path: &Path) -> Option<Duration> {
    let modified = path.metadata().ok()?.modified().ok()?;
    modified.elapsed().ok()
}

fn is_empty(directory: &Path) -> bool {
    entries(directory).next().is_none()
}

/// Lists a directory. One that cannot be read, usually because it belongs to another user, counts as empty.
fn entries(directory: &Path) -> impl Iterator<Item = DirEntry> {
    let listing = read_dir(directory).ok();
    listing.into_iter().flat_map(|entries| entries.filter_map(Result::ok))
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn root_prefers_its_own_mount_and_other_users_their_runtime_directory() {
        let locations_for = |user, runtime| -> Vec<(String, bool)> {
            let locations = locations_of(user, runtime, "n1").into_iter();
            locations.map(|location| (location.path.display().to_string(), location.has_own_tmpfs)).collect()
        };
        let expected = [("/run/wardroom/secrets/n1".to_owned(), true), ("/dev/shm/wardroom-0-n1".to_owned(), false)];
        assert_eq!(locations_for(0, None), expected);
        let expected = ["/run/user/1000/wardroom/n1", "/dev/shm/wardroom-1000-n1"].map(|path| (path.to_owned(), false));
        assert_eq!(locations_for(1000, Some(Path::new("/run/user/1000"))), expected);
        assert_eq!(locations_for(1000, Some(Path::new("relative"))).len(), 1);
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
        let _as_in_a_forked_child = first.handle().try_clone().unwrap();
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
        let open_file = std::fs::File::open(path.join("task1/secrets/db")).unwrap();
        let living = Root::lock(&path).unwrap();
        assert!(matches!(erase_location(&path), Err(RootError::Busy { .. })));
        drop(living);
        erase_location(&path).unwrap();
        assert!(!path.exists());
        assert_eq!(open_file.metadata().unwrap().len(), 0, "who holds it open has nothing");
        assert!(matches!(erase_node_files("../x"), Err(RootError::NodeName(_))));
    }

    #[test]
    fn every_location_is_cleaned_up_even_if_the_first_is_used() {
        let home = tempfile::tempdir_in("/dev/shm").unwrap();
        let at = |parent: &str, node: &str| home.path().join(parent).join(format!("wardroom-0-{node}"));
        for (parent, node) in [("first", "dead"), ("second", "dead"), ("second", "me")] {
            leave_behind(&at(parent, node));
        }
        let locations = ["first", "second"].map(|parent| RootLocation { path: at(parent, "me"), has_own_tmpfs: false });
        let root = wipe_abandoned_and_lock(&locations, "me").unwrap();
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
        let living = Root::lock(&shared("living")).unwrap();
        wipe_abandoned_roots(&shared("new"), "new", true);
        assert!(shared("old").exists(), "a worker may have mounted its files there in another namespace");
        wipe_abandoned_roots(&shared("new"), "new", false);
        assert!(!shared("dead").exists());
        assert!(shared("empty").exists(), "a worker may be about to lock it");
        assert!(!shared("old").exists());
        assert!(shared("living").join("file").exists());
        assert!(home.path().join("somebody-elses/file").exists());
        drop(living);
        wipe_abandoned_roots(&shared("new"), "new", false);
        assert!(!shared("living").exists());
    }
}
