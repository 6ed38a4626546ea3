//! Keeps a manager out of Raft if its disk has lost entries. Its vote could elect a leader that lacks acknowledged
//! changes.
//!
//! Two empty marker files lie beside the log. One records that the log was created. The other records that a leader
//! found acknowledged entries missing from it ([`crate::raft::transport::acknowledgements`]). Both are removed with the
//! manager's other files when the node is demoted or leaves.

use std::io;

use wardroom_log::{Disk, Log, is_no_space, write_file};

use crate::raft::open::OpenError;

const LOG_BEGUN: &str = "log-begun";
const ENTRIES_LOST: &str = "entries-lost";

const ADVICE: &str = "this manager must no longer vote. If the other managers have a leader, run `wardroom node demote \
                      NODE` there, and then `wardroom node promote NODE`. Otherwise keep this directory, and force a \
                      new cluster on the manager with the newest data, or restore a backup";

/// How a manager has lost entries.
#[derive(Debug, thiserror::Error)]
pub enum LostEntries {
    #[error("the log is missing, so {ADVICE}")]
    NoLog,
    #[error("this manager has lost entries that it had confirmed, possibly because its disk was restored, so {ADVICE}")]
    EarlierCopy,
    #[error(
        "the leader does not have changes that this manager has confirmed, possibly because another manager's disk was \
         restored; keep this directory, which may hold the only copy of those changes, and follow `wardroom help \
         recovery`"
    )]
    ByLeader,
}

fn has_marker(disk: &dyn Disk, marker: &str) -> io::Result<bool> {
    Ok(disk.list("")?.iter().any(|name| name == marker))
}

/// Fails if this disk once had a log that is now missing. Call it before opening the log, which would create a new one.
pub(crate) fn check_log_exists(disk: &dyn Disk) -> Result<(), OpenError> {
    // Earlier releases wrote no marker, but they created the snapshot directory once the log existed.
    let had_log = has_marker(disk, LOG_BEGUN)? || disk.list("snapshots").is_ok();
    if had_log && !Log::exists(disk)? {
        return Err(LostEntries::NoLog.into());
    }
    Ok(())
}

/// Records that this disk has a log, so that its loss can be detected. Call it once the log is durable.
pub(crate) fn mark_log_created(disk: &dyn Disk) -> io::Result<()> {
    if has_marker(disk, LOG_BEGUN)? {
        return Ok(());
    }
    match write_file(disk, LOG_BEGUN, b"") {
        // A manager must be able to start with a full disk. The next start tries again.
        Err(error) if is_no_space(&error) => Ok(()),
        result => result,
    }
}

/// Fails if an earlier run of this manager found that it had lost entries.
pub(crate) fn check_none_lost(disk: &dyn Disk) -> Result<(), OpenError> {
    if has_marker(disk, ENTRIES_LOST)? {
        return Err(LostEntries::EarlierCopy.into());
    }
    Ok(())
}

/// Records that this manager has lost entries, so that it does not start again.
pub(crate) fn mark_entries_lost(disk: &dyn Disk) -> io::Result<()> {
    write_file(disk, ENTRIES_LOST, b"")
}

/// Removes the marker file that keeps a manager with lost log entries from starting. Forcing a new cluster does this,
/// because the new cluster continues with whatever this disk has.
pub(crate) fn accept_loss(disk: &dyn Disk) -> io::Result<()> {
    if has_marker(disk, ENTRIES_LOST)? {
        disk.unlink(ENTRIES_LOST)?;
        disk.sync_dir("")?;
    }
    Ok(())
}
