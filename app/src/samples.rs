//! Fills a new demo: creates the files that its receiver and its backups need, and runs its commands from a month ago
//! to the present.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::time::Duration;

use age::secrecy::ExposeSecret;
use age::x25519::Identity;
use wardroom_ca::durable_file;
use wardroom_console::lesson::{self, DemoFiles};
use wardroom_node::embedded::cluster_dir::ClusterDir;

const ALERT_HOOK: &str = "log-alert";
/// Appends each alert to a file in the demo's directory.
const ALERT_SCRIPT: &str = "#!/bin/sh\ncat >> \"${0%/*}/../alerts.log\"\n";
const BACKUPS: &str = "backups";
/// In the folder of the backups, so that they can be verified.
const BACKUP_KEY: &str = "key.txt";

pub fn create_files(cluster_dir: &ClusterDir) -> io::Result<DemoFiles> {
    cluster_dir.add_hook(ALERT_HOOK, ALERT_SCRIPT)?;
    let backups = cluster_dir.dir.join(BACKUPS);
    DirBuilder::new().recursive(true).mode(0o700).create(&backups)?;
    let key = Identity::generate();
    durable_file::replace(&backups.join(BACKUP_KEY), key.to_string().expose_secret().as_bytes(), 0o600)?;
    Ok(DemoFiles { alert_hook: ALERT_HOOK, backup_recipient: key.to_public().to_string(), backups })
}

/// The clock is in the present afterwards, even if a command has failed.
pub async fn fill(address: &str, files: &DemoFiles, set_clock: impl Fn(Duration)) {
    if let Err(error) = lesson::fill_new_demo(address, files, &set_clock).await {
        tracing::warn!(%error, "some sample secrets or services could not be created");
    }
    set_clock(Duration::ZERO);
}
