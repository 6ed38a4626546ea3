//! Stores a manager's encrypted write-ahead log and its snapshots, which allow the log to be purged.
//!
//! ```text
//! Writer (group commit) ──> Log ──> segments on a Disk        LogReader reads entries from memory or from a segment
//!                            └────> recovery: keeps the valid records, refuses damage
//! Snapshots: one encrypted file, replaced atomically      DiskKeyring: the keyring file, replaced atomically and wiped
//! ```
//!
//! A write is acknowledged only once its bytes are on the disk, and the disk contains no plaintext. `FORMAT.md` beside
//! this crate describes the formats.

mod disk;
mod disk_keyring;
mod entry_index;
mod error;
mod frame;
mod log;
mod reader;
mod record;
mod recover;
mod rekey;
mod segment;
mod segment_rollover;
mod snapshot;
mod stats;
mod torn_write;
mod writer;

pub use disk::{Disk, DiskFile, RealDisk, check_path, create_zeros, parent_of, read_exact_at, read_file, write_file};
pub use disk_keyring::DiskKeyring;
pub use error::{Damage, LogError, RecoverError, SnapshotError, is_no_space};
pub use log::{Log, LogOptions};
pub use reader::{LogEntry, LogReader};
pub use record::{Purged, Record};
pub use recover::ErasedBatch;
pub use rekey::{EpochUsage, Rekeyed};
pub use segment::LOG_FORMAT;
pub use snapshot::{SNAPSHOT_FORMAT, SnapshotReader, Snapshots};
pub use stats::LogStats;
pub use writer::{Spawn, WriteCallback, Writer};

/// The cluster and the node that a disk belongs to. Each id has 1 to 190 bytes.
///
/// Both ids go into the derivation of the keys and into each record's authenticated data, so files from another node
/// cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: String,
    pub node: String,
}
