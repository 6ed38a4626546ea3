//! Converts what is known about values in Docker Swarms: for clients, for workers, and from their reports.

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::SwarmReport;
use wardroom_state::model::ids::{SecretId, TaskId};
use wardroom_state::model::open_copy::{SwarmCopy, SwarmService};

use super::error::Failure;
use super::limits;

pub(super) fn swarm_copy(copy: &SwarmCopy) -> v1::SwarmCopy {
    let service = |it: &SwarmService| copied!(it => v1::SwarmService [name tasks hostnames reverted_at_ms problem] {});
    copied!(copy => v1::SwarmCopy [service swarm_id names ids unreachable revoked] {
        services: copy.services.iter().map(service).collect(),
    })
}

/// The copies of a service for its task. What the task reads from the Swarm itself is left out.
pub(crate) fn assigned_swarm_values(state: &State, service: &str) -> Vec<v1::SwarmValue> {
    let copies = state.swarm_copies().filter(|(_, copy)| copy.service == service);
    let values = copies.map(|(key, copy)| v1::SwarmValue {
        secret_id: key.secret.to_string(),
        version: key.version,
        copy: Some(v1::SwarmCopy { names: Vec::new(), services: Vec::new(), ..swarm_copy(copy) }),
        destroyed: state.version_with_value(&key.secret, key.version).is_none(),
    });
    values.collect()
}

pub(super) fn swarm_report(task: &str, report: v1::SwarmReport) -> Result<SwarmReport, Failure> {
    limits::id("swarm", &report.swarm_id)?;
    let service = |it: v1::SwarmService| copied!(it => SwarmService [name tasks hostnames reverted_at_ms problem] {});
    let copy = |value: v1::SwarmValue| {
        limits::id("secret", &value.secret_id)?;
        let v1::SwarmCopy { names, ids, services, unreachable, .. } = value.copy.unwrap_or_default();
        let services = services.into_iter().map(service).collect();
        let copy = SwarmCopy { names, ids, services, unreachable, ..SwarmCopy::default() };
        Ok(((SecretId::new(value.secret_id), value.version), copy))
    };
    let copies = report.values.into_iter().map(copy).collect::<Result<_, Failure>>()?;
    Ok(SwarmReport { task: TaskId::new(task), swarm_id: report.swarm_id, copies, is_complete: report.is_complete })
}
