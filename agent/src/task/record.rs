//! Defines a task's *record*, the file from which a restarted worker adopts the task, and checks a record against the
//! task's files.
//!
//! A record contains no secret value. It is kept on tmpfs next to the files, so a reboot removes both. Later releases
//! read it after an upgrade, so the stored names of its fields must stay. A new field needs a default, and any other
//! change needs a new [`FORMAT`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use wardroom_api::v1::{RunSpec, TaskReport};
use wardroom_keys::{hex, receipt_digest};

use super::contents::{FileDigest, Withheld};
use crate::assignments::{AssignedFile, AssignedTask, Desired, ServiceInfo};
use crate::files::{FileState, Files, FilesError, Leftover, SetName, Target};
use crate::ids::TaskId;
use crate::output::SavedFingerprints;
use crate::reads::SavedReads;

/// The first line of a record is `wardroom-task FORMAT CHECKSUM`. JSON follows.
const MAGIC: &str = "wardroom-task";
const FORMAT: &str = "1";

#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) task: TaskId,
    pub(super) name: String,
    pub(super) service: ServiceInfo,
    pub(super) slot: u32,
    #[serde(with = "protobuf")]
    pub(super) run: RunSpec,
    #[serde(with = "protobuf")]
    pub(super) report: TaskReport,
    /// The monitor time of a trial that the restart cuts short. Earlier releases have no trials.
    #[serde(default)]
    pub(super) monitor_ms: u64,
    #[serde(default)]
    pub(super) revoked_targets: Vec<String>,
    /// Set while the reload hook runs. The restarted worker then finishes it.
    #[serde(default)]
    pub(super) hook_began_at: Option<SystemTime>,
    pub(super) sets: SavedSets,
    /// The digests that were reported to the managers, for each file and each secret inside a template. The restarted
    /// worker reports them again.
    #[serde(rename = "proofs")]
    pub(super) digests: Vec<FileDigest>,
    /// The paths of files that changed while no signal was configured for them, so that the program was not told.
    pub(super) unsignalled: BTreeSet<String>,
    /// Hashes of the secret values to mask in the task's log.
    pub(super) mask: SavedFingerprints,
    /// For each file path, which processes have read which versions.
    pub(super) reads: BTreeMap<String, SavedReads>,
}

/// Which secret files a task has on tmpfs, as saved for a restart of the worker. This is the stored form of `FileSets`.
#[derive(Serialize, Deserialize)]
pub(super) struct SavedSets {
    pub(super) assigned: Vec<AssignedFile>,
    pub(super) visible_set: Option<SetName>,
    pub(super) files: Vec<SavedFile>,
    pub(super) withheld: Vec<Withheld>,
    /// The paths of the secrets that templates have used, and of those whose lease has expired.
    #[serde(rename = "known_inputs")]
    pub(super) former_inputs: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct SavedFile {
    pub(super) file: AssignedFile,
    /// The set (directory) to which the file was written.
    #[serde(rename = "home")]
    pub(super) home_set: SetName,
    pub(super) state: FileState,
    /// A digest of the file's content. The content itself is never saved.
    #[serde(rename = "content")]
    pub(super) digest: [u8; 32],
    pub(super) inputs: Vec<AssignedFile>,
    pub(super) is_visible: bool,
}

/// Why a task with a record is not adopted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("the task record is damaged")]
    Damaged,
    #[error("the task record has a format that this version does not support")]
    UnknownFormat,
    #[error("the task's files do not match its record")]
    Mismatch,
}

/// A record that matches the files of its task.
pub(crate) struct Adoptable {
    pub(super) record: Record,
    /// The names of all of the task's set directories, including empty ones.
    pub(super) sets: Vec<SetName>,
}

/// The tasks that an earlier run of the worker has saved for adoption, split into those that can be adopted and those
/// that cannot.
#[derive(Default)]
pub(crate) struct Leftovers {
    pub(crate) adoptable: Vec<Adoptable>,
    pub(crate) refused: BTreeMap<TaskId, RecordError>,
}

impl Leftovers {
    /// Reads the record of every task, and checks it against the task's files.
    pub(crate) fn find(files: &dyn Files) -> Self {
        let mut leftovers = Self::default();
        if !files.keeps_records() {
            return leftovers;
        }
        for leftover in files.leftovers() {
            match read_matching_record(&leftover, files) {
                Ok(record) => leftovers.adoptable.push(Adoptable { record, sets: leftover.sets.into_keys().collect() }),
                Err(error) => {
                    leftovers.refused.insert(leftover.task, error);
                }
            }
        }
        leftovers
    }

    pub(crate) fn adoptable_ids(&self) -> BTreeSet<TaskId> {
        self.adoptable.iter().map(|task| task.record.task.clone()).collect()
    }

    /// The ids of all tasks that have a record, whether or not they can be adopted.
    pub(crate) fn ids_with_records(&self) -> BTreeSet<TaskId> {
        self.adoptable_ids().into_iter().chain(self.refused.keys().cloned()).collect()
    }

    /// Erases the files of all tasks that cannot be adopted, including tasks without a record.
    pub(crate) fn erase_unadoptable(&self, files: &dyn Files) -> Result<(), FilesError> {
        for (task, reason) in &self.refused {
            tracing::warn!(%task, %reason, "a task was not adopted; its files are erased, and a new task replaces it");
        }
        files.wipe_except(&self.adoptable_ids())
    }
}

/// Decodes a task's record, and checks it against the files that are actually there.
///
/// The task's visible files must be unmodified. The record must also list every file that exists, because the worker
/// would not report an unlisted file, and the managers would count that file as erased. Replaced files that no longer
/// exist are dropped from the returned record.
fn read_matching_record(leftover: &Leftover, files: &dyn Files) -> Result<Record, RecordError> {
    let mut record = Record::decode(&leftover.record)?;
    if record.task != leftover.task || record.sets.visible_set != leftover.visible_set {
        return Err(RecordError::Mismatch);
    }

    // Start with all files that exist, and remove each one that the record lists. Nothing may remain at the end.
    let mut unrecorded_paths = leftover.sets.clone();
    let mut existing_files = Vec::new();
    for saved in std::mem::take(&mut record.sets.files) {
        let target = Target::parse(&saved.file.target).map_err(|_| RecordError::Damaged)?;
        let exists = unrecorded_paths.get_mut(&saved.home_set).is_some_and(|paths| paths.remove(target.as_str()));
        if saved.is_visible && (!exists || files.check_visible(&record.task, &target, saved.state).is_err()) {
            return Err(RecordError::Mismatch);
        }
        // A replaced file may have been erased since the record was written.
        if exists {
            existing_files.push(saved);
        }
    }
    if unrecorded_paths.values().any(|paths| !paths.is_empty()) {
        return Err(RecordError::Mismatch);
    }

    record.sets.files = existing_files;
    Ok(record)
}

impl Record {
    pub(super) fn encode(&self) -> Vec<u8> {
        let json = serde_json::to_string(self).expect("all maps of a record have texts as keys");
        format!("{MAGIC} {FORMAT} {}\n{json}", checksum(&json)).into_bytes()
    }

    fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let header = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let json = String::from_utf8_lossy(bytes.get(header.len() + 1..).unwrap_or_default());
        let header = String::from_utf8_lossy(header);
        let header_fields: Vec<&str> = header.split(' ').collect();
        match header_fields[..] {
            [MAGIC, FORMAT, stored_checksum] if stored_checksum == checksum(&json) => {
                serde_json::from_str(&json).map_err(|_| RecordError::Damaged)
            }
            [MAGIC, format, ..] if format != FORMAT => Err(RecordError::UnknownFormat),
            _ => Err(RecordError::Damaged),
        }
    }

    /// The assignment that the task had when the record was written. It applies until the leader sends a new one.
    pub(super) fn assignment(&self) -> AssignedTask {
        AssignedTask {
            id: self.task.clone(),
            name: self.name.clone(),
            service: Arc::new(self.service.clone()),
            slot: self.slot,
            run: Arc::new(self.run.clone()),
            desired: Desired::Running,
            files: self.sets.assigned.clone(),
            expired: Vec::new(),
            withdrawn: Vec::new(),
            credentials: None,
            swarm_values: Vec::new(),
            monitor_ms: self.monitor_ms,
            loses_revoked_file: false,
            revoked_targets: self.revoked_targets.clone(),
        }
    }
}

fn checksum(json: &str) -> String {
    hex(&receipt_digest(MAGIC.as_bytes(), json.as_bytes()))
}

/// Stores an API message as protobuf in base64, because every release can read that encoding.
mod protobuf {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use prost::Message;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(message: &impl Message, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(message.encode_to_vec()))
    }

    pub(super) fn deserialize<'de, M: Message + Default, D: Deserializer<'de>>(deserializer: D) -> Result<M, D::Error> {
        let bytes = STANDARD.decode(String::deserialize(deserializer)?).map_err(D::Error::custom)?;
        M::decode(&*bytes).map_err(D::Error::custom)
    }
}
