//! Opens a backup for `wardroom backup verify` and `export`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use wardroom_commands::nouns::backup::credential::{BackupContents, BackupCredential, TakeValue};
use wardroom_manager::backup::{self, BackupKey};
use wardroom_report::{Report, sanitize};

/// Larger than any state, so no more is read into memory.
const BACKUP_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

/// Uses the manager's own code, and stores nothing.
pub fn open_backup(
    path: &Path,
    credential: BackupCredential,
    take: Option<TakeValue<'_>>,
) -> Result<BackupContents, Report> {
    let shown = path.display().to_string();
    let file = read(path).map_err(|error| {
        Report::failure(format!("cannot read {}: {error}", sanitize(&shown))).hint("check the path and its permissions")
    })?;
    let key = match credential {
        BackupCredential::Passphrase(passphrase) => BackupKey::Passphrase(passphrase),
        BackupCredential::Identity(identity) => BackupKey::Identity(identity),
    };
    let failed = |error| Report::failure(format!("{}: {error}", sanitize(&shown)));
    let opened = backup::open(&file, &key).map_err(failed)?;
    if let Some(take) = take {
        for value in opened.current_values() {
            let (name, value) = value.map_err(failed)?;
            take(name, &value)?;
        }
    }
    let state = &opened.state;
    Ok(BackupContents {
        cluster_id: opened.cluster_id.clone(),
        cluster_name: state.cluster().map_or_else(String::new, |cluster| cluster.name.clone()),
        index: opened.index,
        created_at_ms: opened.created_at_ms,
        secrets: state.secrets().len(),
        services: state.services().len(),
        nodes: state.nodes().len(),
        operators: state.operators().len(),
        audit_records: state.audit_length(),
    })
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BACKUP_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}
