//! Defines holdings: a worker's last report about one version at one target.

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

    /// Whether the holding is about this file of its task.
    pub fn is_of(&self, file: &SecretFile) -> bool {
        (&self.secret, self.version, &self.target) == (&file.secret, file.version, &file.target)
    }

    /// `Some` if the holding is about a value inside the file of a template. Since format 7.
    pub fn insertion(&self) -> Option<Insertion<'_>> {
        // No target of a file contains `..`.
        let (template, input) = self.target.split_once("/../")?;
        Some(Insertion { template, input })
    }

    /// The target of the file that contains the value.
    pub fn file_target(&self) -> &str {
        self.insertion().map_or(&self.target, |insertion| insertion.template)
    }

    /// Whether the task should have what the holding is about.
    pub(crate) fn is_needed_by(&self, task: &Task) -> bool {
        let has = |target: &str| {
            let mut files = task.files.iter();
            files.any(|file| file.target == target && file.secret == self.secret && file.version == self.version)
        };
        task.is_live()
            && match self.insertion() {
                None => has(&self.target),
                Some(Insertion { template, input }) => has(input) && task.file_at(template).is_some(),
            }
    }
}

/// A value that a template has inserted into its file. It is not assigned: the worker reports it.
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
    /// The node was removed before it confirmed the erasure, so no confirmation will come.
    Unconfirmed,
}

/// Whether a program has read a delivered file. Without this value, that cannot be determined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reading {
    /// The worker watches the file, and the task's own program has not read it.
    Watched,
    /// When the program first read it, Unix milliseconds by the leader's clock.
    Read(i64),
}

impl FileRecord {
    /// Whether the file may still exist, on a node that can still confirm its erasure.
    pub fn is_live(&self) -> bool {
        !matches!(self.state, FileRecordState::Erased | FileRecordState::Unconfirmed)
    }
}
