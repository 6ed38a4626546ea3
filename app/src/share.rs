//! Lets other users of this machine watch a demo. For that, it creates a read-only operator, the *viewer*, and shares
//! its *bundle*, the file with its certificate and key.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use wardroom_commands::advice::quoted;
use wardroom_console::lesson::{WATCHER, run_command};
use wardroom_report::Report;

/// How long to wait for the read-only operator to be removed. If the demo cluster has lost its quorum, the removal
/// would never finish.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A world-readable temporary directory for the read-only operator's credentials file (its bundle). It is removed on
/// drop.
pub struct SharedDir(TempDir);

impl SharedDir {
    pub fn create() -> Result<Self, Report> {
        create_world_readable_dir().map(Self).map_err(|error| {
            Report::failure(format!("cannot create a directory for other users: {error}"))
                .hint("check TMPDIR and the free disk space")
        })
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Returns the lines that tell other users how to connect. They must first make a private copy of the credentials
    /// file (the bundle), because wardroom refuses one that other users can read.
    pub fn instructions(&self) -> Vec<String> {
        let bundle = bundle_path(self.path()).display().to_string();
        vec![
            "Other users of this machine can watch with read-only access:".to_owned(),
            format!("install -m 600 {} ~/{WATCHER}.bundle", quoted(&bundle)),
            format!("wardroom context create {WATCHER} --bundle ~/{WATCHER}.bundle"),
            format!("wardroom --context {WATCHER}"),
        ]
    }
}

fn create_world_readable_dir() -> std::io::Result<TempDir> {
    let dir = tempfile::Builder::new().prefix("wardroom-share-").tempdir()?;
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755))?;
    Ok(dir)
}

fn bundle_path(shared_dir: &Path) -> PathBuf {
    shared_dir.join(format!("{WATCHER}.bundle"))
}

/// Removes the read-only operator, so that other users lose their access if the cluster is opened again later. Errors
/// are ignored, because [`add_viewer`] replaces an operator that was left behind.
pub async fn remove_viewer(address: &str, shared_dir: &Path) {
    let args = args_with_viewer_name("operator rm --yes");
    let _ = tokio::time::timeout(REMOVAL_TIMEOUT, run_command(address, shared_dir, &args)).await;
}

/// Splits `command` into arguments, and appends the name of the read-only operator.
fn args_with_viewer_name(command: &str) -> Vec<String> {
    command.split(' ').chain([WATCHER]).map(str::to_owned).collect()
}

/// Creates a read-only user (an operator) in the cluster at `address`. Puts the file with its credentials into
/// `shared_dir`, where all users of this machine can read it.
pub async fn add_viewer(address: &str, shared_dir: &Path) -> Result<(), Report> {
    // An earlier demo on the same cluster may have left this operator behind. We no longer have its credentials, so
    // remove it and create it again.
    remove_viewer(address, shared_dir).await;
    let args = args_with_viewer_name("operator add --role viewer");
    run_command(address, shared_dir, &args).await.map_err(sharing_error)?;
    fs::set_permissions(bundle_path(shared_dir), Permissions::from_mode(0o644)).map_err(sharing_error)
}

fn sharing_error(reason: impl std::fmt::Display) -> Report {
    Report::failure(format!("other users cannot watch this demo: {reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_printed_command_works_with_spaces_in_the_path() {
        let dir = tempfile::Builder::new().prefix("a b").tempdir().expect("the temporary directory is writable");
        let shared = SharedDir(dir);
        let path = bundle_path(shared.path());
        let expected = format!("install -m 600 '{}' ~/{WATCHER}.bundle", path.display());
        assert!(shared.instructions().contains(&expected), "{:?}", shared.instructions());
    }
}
