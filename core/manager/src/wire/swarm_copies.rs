//! Converts what is known about values in Docker Swarms: for clients, for workers, and from their reports.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::SwarmReport;
use wardroom_state::model::ids::{SecretId, TaskId};
use wardroom_state::model::unconfirmed_copy::{SwarmCopy, SwarmProgress, SwarmService, Syncing};

use super::error::Failure;
use super::limits;

const PROGRESS_CHARS_MAX: usize = 400;

pub(super) fn swarm_copy(copy: &SwarmCopy) -> v1::SwarmCopy {
    let service = |it: &SwarmService| copied!(it => v1::SwarmService [name tasks hostnames reverted_at_ms problem] {});
    copied!(copy => v1::SwarmCopy [service swarm_id names ids unreachable revoked] {
        services: copy.services.iter().map(service).collect(),
    })
}

/// The copies of a service for its task. It reads the rest from the Swarm itself, but would miss the nodes that were
/// removed before it started.
pub(crate) fn assigned_swarm_values(state: &State, service: &str) -> Vec<v1::SwarmValue> {
    let copies = state.swarm_copies().filter(|(_, copy)| copy.service == service);
    let values = copies.map(|(key, copy)| v1::SwarmValue {
        secret_id: key.secret.to_string(),
        version: key.version,
        copy: Some(v1::SwarmCopy { names: Vec::new(), services: vec![all_hostnames(copy)], ..swarm_copy(copy) }),
        destroyed: state.version_with_value(&key.secret, key.version).is_none(),
    });
    values.collect()
}

fn all_hostnames(copy: &SwarmCopy) -> v1::SwarmService {
    let hostnames: BTreeSet<&String> = copy.services.iter().flat_map(|service| &service.hostnames).collect();
    v1::SwarmService { hostnames: hostnames.into_iter().cloned().collect(), ..v1::SwarmService::default() }
}

/// The secrets that each task is still syncing. A task that names none is left out.
pub(super) fn syncing(tasks: &[v1::TaskReport]) -> Result<BTreeMap<TaskId, Syncing>, Failure> {
    let mut all: BTreeMap<TaskId, Syncing> = BTreeMap::new();
    for task in tasks {
        for secret in task.swarm.iter().flat_map(|report| &report.syncing) {
            limits::id("secret", &secret.secret_id)?;
            let text = secret.text.chars().take(PROGRESS_CHARS_MAX).collect();
            let progress = SwarmProgress { text, needs_operator: secret.needs_operator };
            all.entry(TaskId::new(&task.task_id)).or_default().insert(SecretId::new(&secret.secret_id), progress);
        }
    }
    Ok(all)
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
