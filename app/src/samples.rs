//! Fills a new demo with sample data. Creates the files for its alert receiver and its backups, and replays a month of
//! commands while the cluster's clock advances to the present.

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
/// The script of the alert hook, which appends each alert to a file in the demo's directory.
const ALERT_SCRIPT: &str = "#!/bin/sh\ncat >> \"${0%/*}/../alerts.log\"\n";
const BACKUPS_DIR: &str = "backups";
/// The file with the key that decrypts the demo's backups. It is stored next to them, so that users can verify them.
const BACKUP_KEY_FILE: &str = "key.txt";

/// Creates the alert hook, the backup directory and the backup key that the sample commands refer to.
#[expect(deprecated, reason = "backups use the X25519 keys that `age-keygen` makes")]
pub fn create_files(cluster_dir: &ClusterDir) -> io::Result<DemoFiles> {
    cluster_dir.add_hook(ALERT_HOOK, ALERT_SCRIPT)?;
    let backups = cluster_dir.dir.join(BACKUPS_DIR);
    DirBuilder::new().recursive(true).mode(0o700).create(&backups)?;
    let key = Identity::generate();
    durable_file::replace(&backups.join(BACKUP_KEY_FILE), key.to_string().expose_secret().as_bytes(), 0o600)?;
    Ok(DemoFiles { alert_hook: ALERT_HOOK, backup_recipient: key.to_public().to_string(), backups })
}

/// Creates sample secrets and services in the new demo at `address`. To give them a history, the cluster's clock starts
/// in the past, and `set_clock` sets how far behind it is. Afterwards it shows the present, even after an error.
pub async fn fill(address: &str, files: &DemoFiles, set_clock: impl Fn(Duration)) {
    if let Err(error) = lesson::fill_new_demo(address, files, &set_clock).await {
        tracing::warn!(%error, "some sample secrets or services could not be created");
    }
    set_clock(Duration::ZERO);
}
