//! Defines file records. Each holds the last known state of one version of a secret at one target of one task.

use serde::{Deserialize, Serialize};

use crate::model::ids::{NodeId, SecretId, TaskId};
use crate::model::task::{SecretFile, Task};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FileRecordKey {
    pub secret: SecretId,
    pub version: u32,
    pub node: NodeId,
    pub task: TaskId,
    pub target: String,
}

impl FileRecordKey {
    pub(crate) fn new(secret: &SecretId, version: u32, node: &NodeId, task: &TaskId, target: &str) -> Self {
        let secret = secret.clone();
        let node = node.clone();
        let task = task.clone();
        Self { secret, version, node, task, target: target.to_owned() }
    }

    /// Whether the key has the secret, version and target of this file. The task is not compared.
    pub fn matches_file(&self, file: &SecretFile) -> bool {
        self.secret == file.secret && self.version == file.version && self.target == file.target
    }

    /// Whether both keys refer to the same version of the same secret.
    pub(crate) fn has_same_version(&self, other: &Self) -> bool {
        self.secret == other.secret && self.version == other.version
    }

    /// Returns the two targets if the key refers to a value that a template has inserted into its file. Such keys exist
    /// since format 7.
    pub fn insertion(&self) -> Option<Insertion<'_>> {
        // The target has the form `TEMPLATE/../INPUT`, which is unambiguous because no real target contains `..`.
        let (template, input) = self.target.split_once("/../")?;
        Some(Insertion { template, input })
    }

    /// The target of the file that contains the value. For an inserted value, that is the template's target.
    pub fn file_target(&self) -> &str {
        match self.insertion() {
            Some(insertion) => insertion.template,
            None => &self.target,
        }
    }

    /// Whether the task is live and should have this file. For an inserted value, the task must have both the value and
    /// the template.
    pub(crate) fn is_needed_by(&self, task: &Task) -> bool {
        if !task.is_live() {
            return false;
        }
        match self.insertion() {
            None => self.is_version_at(task, &self.target),
            Some(Insertion { template, input }) => self.is_version_at(task, input) && task.file_at(template).is_some(),
        }
    }

    /// Whether the task has this key's version at `target`.
    fn is_version_at(&self, task: &Task, target: &str) -> bool {
        task.files
            .iter()
            .any(|file| file.target == target && file.secret == self.secret && file.version == self.version)
    }
}

/// A value that a template has inserted into its file. The leader does not assign insertions; the worker reports them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Insertion<'a> {
    /// The target of the template.
    pub template: &'a str,
    /// The target whose value was inserted.
    pub input: &'a str,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRecord {
    pub state: FileRecordState,
    /// When the state began, by the proposer's clock.
    pub since_ms: i64,
    /// Whether the receipt's digest equals the version's.
    pub verified: bool,
    /// Whether the file must be erased, but the worker has not confirmed it yet.
    pub erasure_pending: bool,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileRecordState {
    /// Assigned, without a receipt yet.
    Pending,
    Present,
    Erased,
    Failed,
    /// No worker will confirm the erasure, because the node was removed or the copy is outside wardroom's files.
    Unconfirmed,
}

/// Whether a program has read a delivered file. If a file has no reading, that is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reading {
    /// The worker watches the file, and the task's own program has not read it.
    Watched,
    /// The program first read the file at this time, in Unix milliseconds by the leader's clock.
    Read(i64),
}

impl FileRecord {
    /// Whether the file may still exist, on a node that can still confirm its erasure.
    pub fn is_live(&self) -> bool {
        !matches!(self.state, FileRecordState::Erased | FileRecordState::Unconfirmed)
    }

    /// Whether the file is assigned, and has neither a receipt nor a pending erasure.
    pub(crate) fn is_on_its_way(&self) -> bool {
        self.state == FileRecordState::Pending && !self.erasure_pending
    }
}
