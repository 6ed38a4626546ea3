//! Keeps a manager out of Raft if its disk has lost entries. Its vote could elect a leader that lacks acknowledged
//! changes.
//!
//! Two empty files beside the log say that it once existed, and that a leader has found it to be shorter than before
//! ([`crate::raft::transport::acknowledgements`]). They go with the rest of the manager's files when the node is
//! demoted or leaves.

use std::io;

use wardroom_log::{Disk, Log, is_no_space, write_file};

use crate::raft::open::CipherError;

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

fn has(disk: &dyn Disk, marker: &str) -> io::Result<bool> {
    Ok(disk.list("")?.iter().any(|name| name == marker))
}

/// Call it before the log is opened, which would begin an empty one.
pub(crate) fn check_log_exists(disk: &dyn Disk) -> Result<(), CipherError> {
    // Earlier releases wrote no marker. They created the folder of the snapshots once the log existed.
    let has_begun = has(disk, LOG_BEGUN)? || disk.list("snapshots").is_ok();
    if has_begun && !Log::exists(disk)? { Err(LostEntries::NoLog.into()) } else { Ok(()) }
}

/// Call it once the log is durable.
pub(crate) fn note_log_begun(disk: &dyn Disk) -> io::Result<()> {
    if has(disk, LOG_BEGUN)? {
        return Ok(());
    }
    match write_file(disk, LOG_BEGUN, b"") {
        // A manager with a full disk has to start. The next start tries again.
        Err(error) if is_no_space(&error) => Ok(()),
        written => written,
    }
}

pub(crate) fn check_none_lost(disk: &dyn Disk) -> Result<(), CipherError> {
    if has(disk, ENTRIES_LOST)? { Err(LostEntries::EarlierCopy.into()) } else { Ok(()) }
}

pub(crate) fn note_lost(disk: &dyn Disk) -> io::Result<()> {
    write_file(disk, ENTRIES_LOST, b"")
}

/// Lets the manager start again, because a forced new cluster continues with what this disk has.
pub(crate) fn accept_loss(disk: &dyn Disk) -> io::Result<()> {
    if has(disk, ENTRIES_LOST)? {
        disk.unlink(ENTRIES_LOST)?;
        disk.sync_dir("")?;
    }
    Ok(())
}
