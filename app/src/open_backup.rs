//! Opens a backup for `wardroom backup verify` and `export`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use wardroom_commands::nouns::backup::credential::{BackupContents, BackupCredential, ValueCallback};
use wardroom_manager::backup::{self, BackupKey};
use wardroom_report::{Report, sanitize};

/// The most that is read from a backup file into memory. No real cluster's backup is this large.
const BACKUP_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

/// Decrypts a backup in memory, with the same code as a manager, and returns a summary of its contents. If `take_value`
/// is set, calls it with the name and the current value of each secret.
pub fn open_backup(
    path: &Path,
    credential: BackupCredential,
    take_value: Option<ValueCallback<'_>>,
) -> Result<BackupContents, Report> {
    let display_path = sanitize(&path.display().to_string()).into_owned();
    let bytes = read_backup_file(path).map_err(|error| {
        Report::failure(format!("cannot read {display_path}: {error}")).hint("check the path and its permissions")
    })?;
    let key = match credential {
        BackupCredential::Passphrase(passphrase) => BackupKey::Passphrase(passphrase),
        BackupCredential::Identity(identity) => BackupKey::Identity(identity),
    };
    let backup = backup::read(&bytes, &key).map_err(|error| Report::failure(format!("{display_path}: {error}")))?;

    if let Some(take_value) = take_value {
        for entry in backup.current_values() {
            let (name, value) = entry.map_err(|error| Report::failure(format!("{display_path}: {error}")))?;
            take_value(name, &value)?;
        }
    }

    let state = &backup.state;
    Ok(BackupContents {
        cluster_id: backup.cluster_id.clone(),
        cluster_name: state.cluster().map_or_default(|cluster| cluster.name.clone()),
        index: backup.index,
        created_at_ms: backup.created_at_ms,
        secrets: state.secrets().len(),
        services: state.services().len(),
        nodes: state.nodes().len(),
        operators: state.operators().len(),
        audit_records: state.audit_length(),
    })
}

fn read_backup_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BACKUP_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}
