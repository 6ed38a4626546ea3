//! Defines file records, with which the managers track the secret files on workers.
//!
//! Each record holds the last known state of one file: one version of a secret, under one file name (the target), in
//! one task.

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

    /// If this key refers to a value that a template has inserted into its file, returns the targets (file names) of
    /// the template and of the value. Returns `None` for an ordinary file.
    pub fn insertion(&self) -> Option<Insertion<'_>> {
        // The target has the form `TEMPLATE/../INPUT`, which is unambiguous because no real target contains `..`.
        let (template, input) = self.target.split_once("/../")?;
        Some(Insertion { template, input })
    }

    /// The name (target) of the file that contains the secret value. If the value was inserted into a template, this is
    /// the name of the expanded template's file.
    pub fn file_target(&self) -> &str {
        match self.insertion() {
            Some(insertion) => insertion.template,
            None => &self.target,
        }
    }

    /// Whether `task` is live and should have the file that this key refers to. If the key refers to a value inserted
    /// into a template, the task must have both that value and the template.
    pub(crate) fn is_needed_by(&self, task: &Task) -> bool {
        if !task.is_live() {
            return false;
        }
        match self.insertion() {
            None => self.is_version_at(task, &self.target),
            Some(Insertion { template, input }) => self.is_version_at(task, input) && task.file_at(template).is_some(),
        }
    }

    /// Whether `task` has a file named `target` with the secret and the version number of this key.
    fn is_version_at(&self, task: &Task, target: &str) -> bool {
        task.files
            .iter()
            .any(|file| file.target == target && file.secret == self.secret && file.version == self.version)
    }
}

/// A secret value that a worker has inserted into a file while it expanded a template. The leader does not know about
/// an insertion until the worker reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Insertion<'a> {
    /// The target (file name) of the template in the task.
    pub template: &'a str,
    /// The target (file name) under which the task has the secret that was inserted.
    pub input: &'a str,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRecord {
    pub state: FileRecordState,
    /// When the record entered its current `state`, by the clock of the manager that proposed the change.
    pub since_ms: i64,
    /// Whether the worker has proved that the file has the right content: the digest in its receipt equals the digest
    /// stored with the version.
    pub verified: bool,
    /// Whether the file must be erased, but the worker has not confirmed it yet.
    pub erasure_pending: bool,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileRecordState {
    /// The file is assigned to a task, but the worker has not reported on it yet.
    Pending,
    Present,
    Erased,
    Failed,
    /// No worker will confirm the erasure, because the node was removed or the copy is outside wardroom's files.
    Unconfirmed,
}

/// Whether a task's program has read a delivered file. If no `Reading` is recorded for a file, it is unknown whether
/// the file was read.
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

    /// Whether the file is still being delivered: it is assigned to a task, the worker has not reported on it yet, and
    /// its erasure has not been ordered.
    pub(crate) fn is_being_delivered(&self) -> bool {
        self.state == FileRecordState::Pending && !self.erasure_pending
    }
}

/// The value of a delivered file, which programs may have in their memory. It stores names, because it may outlive the
/// secret, the node and the task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryCopy {
    pub secret_name: String,
    /// The version's fingerprint, by which the value is recognized after its secret was removed.
    pub fingerprint: Option<[u8; 32]>,
    pub hostname: String,
    pub task_name: String,
    pub readers: Readers,
    /// Whether Docker or a file may have stored the value, so that a program gets it again after a reboot.
    pub outlives_boot: bool,
    /// The programs that the worker has named, such as `app.service`.
    pub programs: Vec<String>,
}

/// Who can read a file, and therefore what proves that nobody has its value any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Readers {
    /// The task's own processes. Their end is a proof, and so is the worker's word.
    Task,
    /// Programs that outlive the task. Only the worker can tell when they are done.
    Host,
    /// The readers of a file that `wardroom render` has written, which nobody watches.
    Rendered,
    /// The containers that the program of `wardroom run` has started, or the readers of what it or a sidecar has
    /// printed or copied.
    PassedOn,
}

impl Readers {
    /// Whether a worker can prove that they are done.
    pub fn are_watched(self) -> bool {
        matches!(self, Self::Task | Self::Host)
    }
}

impl MemoryCopy {
    /// Names the programs and their machine, such as `app.service on ember`.
    pub fn location(&self) -> String {
        let programs = match self.readers {
            Readers::Task => self.task_name.clone(),
            Readers::Host if self.programs.is_empty() => "an unidentified program".to_owned(),
            Readers::Host => self.programs.join(", "),
            Readers::Rendered => "a reader of a rendered file".to_owned(),
            Readers::PassedOn => "a program or container that got the value from `run` or a sidecar".to_owned(),
        };
        format!("{programs} on {}", self.hostname)
    }
}
