//! Lets other users of this machine watch a demo. They get the certificate of an operator who may only read.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;
use wardroom_commands::advice::quoted;
use wardroom_console::lesson::{WATCHER, run_command};
use wardroom_report::Report;

/// How long the end of a demo waits for the removal of the operator. A demo without a quorum cannot remove it.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

/// A folder that all users of this machine can read. It is removed when this is dropped.
pub struct SharedFolder(TempDir);

impl SharedFolder {
    pub fn create() -> Result<Self, Report> {
        let created = tempfile::Builder::new().prefix("wardroom-share-").tempdir().and_then(|folder| {
            fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
            Ok(Self(folder))
        });
        created.map_err(|error| {
            Report::failure(format!("cannot create a directory for other users: {error}"))
                .hint("check TMPDIR and the free disk space")
        })
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// What others have to type. Programs accept a certificate only from a file that nobody else can read.
    pub fn lines(&self) -> Vec<String> {
        let bundle = bundle(self.path()).display().to_string();
        vec![
            "Other users of this machine can watch with read-only access:".to_owned(),
            format!("install -m 600 {} ~/{WATCHER}.bundle", quoted(&bundle)),
            format!("wardroom context create {WATCHER} --bundle ~/{WATCHER}.bundle"),
            format!("wardroom --context {WATCHER}"),
        ]
    }
}

fn bundle(folder: &Path) -> PathBuf {
    folder.join(format!("{WATCHER}.bundle"))
}

/// Removes the operator from the cluster at this address, which may be opened again later. Ignores errors, because
/// [`admit`] replaces an operator that has stayed.
pub async fn dismiss(address: &str, folder: &Path) {
    let _ = tokio::time::timeout(REMOVAL_TIMEOUT, run_command(address, folder, &words("operator rm --yes"))).await;
}

fn words(command: &str) -> Vec<String> {
    command.split(' ').chain([WATCHER]).map(str::to_owned).collect()
}

/// Creates the operator in the cluster at this address, and puts its certificate into the folder.
pub async fn admit(address: String, folder: PathBuf) -> Result<(), Report> {
    // The operator of an earlier demo in this directory may have stayed, but nobody has its key any more.
    dismiss(&address, &folder).await;
    let add = words("operator add --role viewer");
    let failed = |reason: String| Report::failure(format!("other users cannot watch this demo: {reason}"));
    run_command(&address, &folder, &add).await.map_err(|error| failed(error.to_string()))?;
    let readable = fs::set_permissions(bundle(&folder), Permissions::from_mode(0o644));
    readable.map_err(|error| failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_printed_command_works_with_spaces_in_the_path() {
        let folder = tempfile::Builder::new().prefix("a b").tempdir().expect("the temporary directory is writable");
        let shared = SharedFolder(folder);
        let path = bundle(shared.path());
        let expected = format!("install -m 600 '{}' ~/{WATCHER}.bundle", path.display());
        assert!(shared.lines().contains(&expected), "{:?}", shared.lines());
    }
}
