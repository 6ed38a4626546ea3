//! Converts the directory of an embedded cluster that an earlier release has written.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use wardroom_keys::Random;
use wardroom_report::Report;

use super::create_cluster::{self, LEGACY_CREATION_MARKER, cannot_write};
use super::manifest::Manifest;
use crate::daemon::state_dir::{IDENTITY_DIR, MANAGER_DIR};
use crate::files::key_store::KEYRING;
use crate::files::manifest::MANIFEST as NODE_MANIFEST;

/// Converts a directory that an earlier release has written to the current format. Returns the current manifest.
pub(super) fn upgrade_if_needed(dir: &Path, mut manifest: Manifest, random: &dyn Random) -> Result<Manifest, Report> {
    if manifest.has_current_format() {
        return Ok(manifest);
    }
    manifest.upgrade(|manifest| create_cluster::free_address(random, manifest))?;
    upgrade_files(dir, &manifest).map_err(|error| cannot_write(dir, &error))?;
    // Earlier releases marked a half-created cluster with this directory, and a crash may have left it. Remove it: if
    // the manifest were ever lost, the marker would make the next start delete the cluster.
    let _ = fs::remove_dir(dir.join(LEGACY_CREATION_MARKER));
    Ok(manifest)
}

/// Converts a cluster directory to the current layout: moves each node's files, and writes all manifests. The cluster's
/// manifest is written last, so that the next start repeats an interrupted upgrade.
fn upgrade_files(dir: &Path, manifest: &Manifest) -> io::Result<()> {
    for entry in manifest.nodes() {
        move_files_to_subdirs(&dir.join(&entry.hostname))?;
    }
    manifest.write_node_manifests(dir)?;
    manifest.write(dir)
}

/// Moves the files of a node into the subdirectories that a state directory has. Earlier releases kept all of them
/// directly in `node_dir`.
fn move_files_to_subdirs(node_dir: &Path) -> io::Result<()> {
    let identity_dir = node_dir.join(IDENTITY_DIR);
    let manager_dir = node_dir.join(MANAGER_DIR);
    for dir in [&identity_dir, &manager_dir] {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    }

    for entry in fs::read_dir(node_dir)? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if [IDENTITY_DIR, MANAGER_DIR, NODE_MANIFEST].contains(&&*name) {
            continue;
        }
        // The manager owns all directories, the keyring with its temporary files, and the marker file `refounded`,
        // which `--force-new-cluster` writes. The remaining files are the node's certificates and its key.
        let belongs_to_manager = entry.file_type()?.is_dir() || name.starts_with(KEYRING) || name == "refounded";
        let target_dir = if belongs_to_manager { &manager_dir } else { &identity_dir };
        fs::rename(entry.path(), target_dir.join(&*name))?;
    }

    for dir in [&identity_dir, &manager_dir, node_dir] {
        File::open(dir)?.sync_all()?;
    }
    Ok(())
}
