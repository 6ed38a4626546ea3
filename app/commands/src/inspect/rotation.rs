//! Builds the JSON of `rotation inspect`.

use serde_json::Value;
use wardroom_api::Labeled;
use wardroom_api::v1::{self, RotationPhase};

use crate::{object, time};

pub fn is_over(rotation: &v1::Rotation) -> bool {
    matches!(rotation.phase(), RotationPhase::Done | RotationPhase::RolledBack | RotationPhase::Failed)
}

pub fn document(rotation: &v1::Rotation) -> Value {
    object!(rotation =>
        id,
        secret: rotation.secret_name,
        secret_id, from, to,
        phase: rotation.phase().label(),
        paused: rotation.paused && !is_over(rotation),
        cause: rotation.cause().label(),
        by: rotation.actor,
        message,
        started: time::rfc3339(rotation.started_at_ms),
        finished: time::rfc3339(rotation.finished_at_ms),
        services: rotation.services.iter().map(service_progress_json).collect::<Value>(),
    )
}

fn service_progress_json(progress: &v1::RotationProgress) -> Value {
    object!(progress =>
        service: progress.service_name,
        service_id, tasks, proven: progress.verified, settled,
    )
}
