//! Defines rotations, their phases and their progress in each service. Rotations are replicated, so that a new leader
//! continues them.

use serde::{Deserialize, Serialize};

use crate::model::ids::{RotationId, SecretId, ServiceId};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    pub id: RotationId,
    pub secret: SecretId,
    /// The version that was current before the rotation; `None` if there was none.
    pub from: Option<u32>,
    pub to: u32,
    pub phase: RotationPhase,
    /// Whether the rotation is paused. No more tasks are changed until it is resumed.
    pub paused: bool,
    pub cause: RotationCause,
    /// The progress in each affected service, sorted by service id.
    pub progress: Vec<RotationProgress>,
    pub actor: String,
    pub message: String,
    pub started_at_ms: i64,
    /// When the rotation finished; 0 while it runs.
    pub finished_at_ms: i64,
    pub version_index: u64,
}

impl Rotation {
    /// Whether the rotation is from or to this version.
    pub(crate) fn involves(&self, version: u32) -> bool {
        self.from == Some(version) || self.to == version
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotationProgress {
    pub service: ServiceId,
    pub tasks: u32,
    /// How many of the service's tasks have proved, with the digest in a receipt, that they have the new version.
    pub verified: u32,
    /// How many of the tasks that have the new version (`verified`) have since run without failure for as long as the
    /// service's update settings require (`monitor_ms`).
    pub settled: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationCause {
    Operator,
    /// The previous version had reached the secret's maximum age.
    Age,
    /// The external source that the secret follows has a new value.
    Source,
}

/// What an operator can do with a running rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationSteer {
    Pause,
    Resume,
    /// Returns all tasks to the previous version.
    Cancel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RotationPhase {
    Rolling,
    Verifying,
    Done,
    RollingBack,
    RolledBack,
    Failed,
}

impl RotationPhase {
    pub fn is_final(self) -> bool {
        matches!(self, Self::Done | Self::RolledBack | Self::Failed)
    }
}
