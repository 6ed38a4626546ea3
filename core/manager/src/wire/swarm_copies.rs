//! Converts the records of secret values that were copied into Docker Swarms: to API messages for clients and workers,
//! and from workers' reports.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1;
use wardroom_state::State;
use wardroom_state::command::SwarmReport;
use wardroom_state::model::ids::{SecretId, TaskId};
use wardroom_state::model::unconfirmed_copy::{SwarmCopy, SwarmProgress, SwarmService, Syncing};

use super::error::Failure;
use super::limits;

const PROGRESS_CHARS_MAX: usize = 400;

pub(super) fn swarm_copy_to_proto(copy: &SwarmCopy) -> v1::SwarmCopy {
    let services = copy.services.iter().map(|service| {
        let (problem, outage) = service.problem_and_outage();
        let (problem, outage) = (problem.to_owned(), outage.to_owned());
        copy_fields!(service => v1::SwarmService [name tasks hostnames reverted_at_ms] { problem, outage, })
    });
    copy_fields!(copy => v1::SwarmCopy [service swarm_id names ids unreachable revoked] {
        services: services.collect(),
    })
}

/// Lists the values that the managers know `service` to have synced into its Docker Swarm, to be sent to its task.
///
/// The task learns most of this from the Swarm itself. But only our records can tell it about Swarm nodes that had a
/// value and were removed before the task started. So the names of Docker's secrets and services are left out, and only
/// the hostnames of the services are sent.
pub(crate) fn assigned_swarm_values(state: &State, service: &str) -> Vec<v1::SwarmValue> {
    let copies = state.swarm_copies().filter(|(_, copy)| copy.service == service);
    let values = copies.map(|(key, copy)| v1::SwarmValue {
        secret_id: key.secret.to_string(),
        version: key.version,
        copy: Some(v1::SwarmCopy {
            names: Vec::new(),
            services: vec![nameless_service_with_all_hostnames(copy)],
            ..swarm_copy_to_proto(copy)
        }),
        destroyed: state.version_with_value(&key.secret, key.version).is_none(),
    });
    values.collect()
}

fn nameless_service_with_all_hostnames(copy: &SwarmCopy) -> v1::SwarmService {
    let hostnames: BTreeSet<&String> = copy.services.iter().flat_map(|service| &service.hostnames).collect();
    v1::SwarmService { hostnames: hostnames.into_iter().cloned().collect(), ..v1::SwarmService::default() }
}

/// Collects from a worker's report the secrets that each task is still copying into a Docker Swarm, with their
/// progress. Tasks without such secrets are left out.
pub(super) fn syncing_secrets(tasks: &[v1::TaskReport]) -> Result<BTreeMap<TaskId, Syncing>, Failure> {
    let mut by_task: BTreeMap<TaskId, Syncing> = BTreeMap::new();
    for task in tasks {
        let Some(report) = &task.swarm else { continue };
        for secret in &report.syncing {
            limits::check_id("secret", &secret.secret_id)?;
            let text = secret.text.chars().take(PROGRESS_CHARS_MAX).collect();
            let progress = SwarmProgress { text, needs_operator: secret.needs_operator };
            by_task.entry(TaskId::new(&task.task_id)).or_default().insert(SecretId::new(&secret.secret_id), progress);
        }
    }
    Ok(by_task)
}

pub(super) fn swarm_report_from_proto(task: &str, report: v1::SwarmReport) -> Result<SwarmReport, Failure> {
    limits::check_id("swarm", &report.swarm_id)?;
    let copies = report.values.into_iter().map(swarm_value_from_proto).collect::<Result<_, _>>()?;
    Ok(SwarmReport { task: TaskId::new(task), swarm_id: report.swarm_id, copies, is_complete: report.is_complete })
}

/// Converts a worker's report of where a Docker Swarm holds one secret value. Returns it with the secret's id and the
/// version number.
fn swarm_value_from_proto(value: v1::SwarmValue) -> Result<((SecretId, u32), SwarmCopy), Failure> {
    limits::check_id("secret", &value.secret_id)?;
    let v1::SwarmCopy { names, ids, services, unreachable, revoked, .. } = value.copy.unwrap_or_default();
    let services = services.into_iter().map(|service| {
        let problem = format!("{}\n{}", service.problem.replace('\n', " "), service.outage).trim_end().to_owned();
        copy_fields!(service => SwarmService [name tasks hostnames reverted_at_ms] { problem, })
    });
    let copy = SwarmCopy { names, ids, services: services.collect(), unreachable, revoked, ..SwarmCopy::default() };
    Ok(((SecretId::new(value.secret_id), value.version), copy))
}
