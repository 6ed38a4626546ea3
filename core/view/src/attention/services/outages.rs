//! Reports schedules whose rotations stop all tasks of a service at once.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::v1::{Executor, Grant, OnChange, Reading, Service, ServiceSpec, Task};
use wardroom_api::{ClusterView, OUTAGE};

use crate::attention::{About, Check, Findings, Severity};
use crate::copies::swarm;
use crate::{format, secrets};

pub(super) fn add_findings(view: &ClusterView, service: &Service, tasks: &[&Task], findings: &mut Findings) {
    let Some(spec) = service.spec.as_ref().filter(|spec| !spec.one_off && !spec.runs_once()) else { return };
    let mut outages = BTreeMap::new();
    for grant in spec.grants.iter().filter(|grant| grant.pinned == 0) {
        let Some(secret) = view.secrets.get(&grant.secret_id).filter(|secret| secret.schedule.is_some()) else {
            continue;
        };
        for user in swarm::users_of_secret(view, &secret.id, &spec.name) {
            if !user.service.outage.is_empty() {
                outages.insert((&user.service.name, &secret.name), (secret, user.service.outage.clone()));
            }
        }
        // The desired number counts, so that the finding does not come and go while tasks restart.
        let active = || tasks.iter().filter(|task| format::is_active(task));
        let copies = match spec.executor() {
            // The tasks of a files service on one machine serve the same program.
            Executor::Files => {
                active().map(|task| &task.node_id).filter(|id| !id.is_empty()).collect::<BTreeSet<_>>().len()
            }
            _ if spec.global => active().count(),
            _ => spec.replicas as usize,
        };
        if active().any(|task| is_restarted(view, spec, task, grant))
            && let Some(outage) = spec.outage_warning(copies)
        {
            outages.insert((&spec.name, &secret.name), (secret, outage));
        }
    }

    for ((name, secret_name), (secret, outage)) in outages {
        let is_certain = outage.contains(OUTAGE);
        // Whoever has set the hours has chosen a time for the outage.
        let severity = if is_certain && secret.rotate_hours.is_empty() { Severity::Warning } else { Severity::Advice };
        let finding_name = Check::ScheduledOutage.finding_name(format!("{name}/{secret_name}"));
        let stops = if is_certain { "stops" } else { "can stop" };
        let what = format!("each scheduled rotation of {secret_name} {stops} service {name}");
        findings
            .add(severity, finding_name, what, About::Secret(secret.id.clone()))
            .why(outage)
            .command("wardroom help rotations");
    }
}

/// Whether a new value in the grant's file, or in a template with that value, is likely to restart the task's program.
fn is_restarted(view: &ClusterView, spec: &ServiceSpec, task: &Task, grant: &Grant) -> bool {
    let files = secrets::file_records_of_task(view, task).chain(secrets::insertions_of_task(view, task));
    spec.executor() == Executor::Files
        || files.filter(|file| file.secret_id == grant.secret_id).any(|file| {
            let file_grant = spec.grants.iter().find(|grant| grant.target == file.file_target());
            match file_grant.map(Grant::on_change) {
                Some(OnChange::Restart) => true,
                // A program that has read a file which came after its start needs no restart.
                Some(OnChange::Auto) => {
                    secrets::is_verified_delivery(file)
                        && file.reading() != Reading::Watched
                        && file.since_ms <= task.state_since_ms
                }
                _ => false,
            }
        })
}
