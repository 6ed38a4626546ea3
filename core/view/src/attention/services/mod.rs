//! Reports services that do not run as they should.

pub(super) mod placement;

use wardroom_api::v1::{Service, Task, TaskState};
use wardroom_api::{ClusterView, spec};

use super::{About, Check, Findings, Severity, earlier_values};
use crate::service_status::{self, ServiceStatus};
use crate::{Backend, Capabilities, format, members, rotations};

/// How long a rolled-back update is reported.
const ROLL_BACK_NOTED_MS: i64 = 24 * 60 * 60 * 1000;

pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    let tasks = service_status::tasks_by_service(view);
    for service in view.services.values() {
        let tasks = tasks.get(service.id.as_str()).map_or(&[][..], Vec::as_slice);
        if tasks.iter().any(|task| view.nodes.get(&task.node_id).is_some_and(members::is_lost_runner)) {
            continue;
        }
        has_mistake(view, service, findings);
        let status = service.update_status.as_ref();
        let verdict = service_status::verdict(view, service, tasks, None, now_ms);
        let mut note = |check: Check, severity, verdict: &ServiceStatus| {
            let Some(failure) = verdict.failure() else { return };
            let name = format::service_name(service);
            let what = format!("service {name}");
            let why = failure.reason.as_str();
            let command = format!("wardroom service ps --no-trunc {name}");
            findings
                .add(severity, check.about(name), what, About::Service(service.id.clone()))
                .why(why)
                .command(command);
        };
        match &verdict {
            // The update has stopped, but the tasks may still run well, so they are checked separately.
            ServiceStatus::Paused(_) | ServiceStatus::RolledBack(_) => {
                let is_old =
                    status.is_some_and(|status| now_ms.saturating_sub(status.completed_at_ms) > ROLL_BACK_NOTED_MS);
                if !is_old || matches!(verdict, ServiceStatus::Paused(_)) {
                    note(Check::Update, Severity::Warning, &verdict);
                }
                let tasks = service_status::verdict(view, service, tasks, status, now_ms);
                note(Check::Service, Severity::Failure, &tasks);
            }
            ServiceStatus::Failed(_) => note(Check::Service, Severity::Failure, &verdict),
            ServiceStatus::Settled => {
                fails_again(service, tasks, now_ms, findings);
                lacks_files(view, service, tasks, findings);
            }
            _ => note(Check::Service, Severity::Warning, &verdict),
        }
        if !matches!(verdict, ServiceStatus::Waiting(_)) {
            earlier_values::add_findings(view, service, tasks, now_ms, findings);
        }
    }
}

/// Reports a setting that an earlier release has accepted, and that would be refused now.
fn has_mistake(view: &ClusterView, service: &Service, findings: &mut Findings) {
    if Capabilities::of(view).backend == Backend::DockerSwarm {
        return;
    }
    let Some(spec) = &service.spec else { return };
    let targets: Vec<&str> = spec.grants.iter().map(|grant| grant.target.as_str()).collect();
    let Some(mistake) = spec.run.iter().flat_map(|run| spec::mistakes::of_service(run, &targets)).next() else {
        return;
    };
    let name = &spec.name;
    let what = format!("service {name} has an invalid setting");
    findings
        .add(
            Severity::Warning,
            Check::Service.about(format!("{name}/(settings)")),
            what,
            About::Service(service.id.clone()),
        )
        .why(mistake.to_string())
        .command(format!("wardroom service inspect {name}"));
}

/// Reports the grants whose files a running task lacks although nothing is under way: their version was revoked.
fn lacks_files(view: &ClusterView, service: &Service, tasks: &[&Task], findings: &mut Findings) {
    if !Capabilities::of(view).changes_files_in_place {
        return;
    }
    let name = format::service_name(service);
    for grant in service.spec.iter().flat_map(|spec| &spec.grants) {
        let lacks = |task: &&Task| {
            let runs = task.state() == TaskState::Running && task.desired() == TaskState::Running;
            runs && task.files.iter().all(|file| file.target != grant.target)
        };
        if !tasks.iter().any(lacks) || view.rotation_of_secret(&grant.secret_id).is_some_and(rotations::is_running) {
            continue;
        }
        let secret = &grant.secret_name;
        let what = format!("service {name} is running without {secret}");
        let key = Check::Service.about(format!("{name}/{secret}"));
        findings
            .add(Severity::Warning, key, what, About::Service(service.id.clone()))
            .why("the secret is granted, but has no version to deliver")
            .command(format!("wardroom why {name} {secret}"));
    }
}

/// Reports a service that runs at the moment, but has failed repeatedly.
fn fails_again(service: &Service, tasks: &[&Task], now_ms: i64, findings: &mut Findings) {
    let Some((failures, last)) = service_status::repeated_failures(service, tasks, now_ms) else { return };
    // Any change may have been the repair. If it was not, the next failure brings the finding back.
    if last.state_since_ms < service.updated_at_ms {
        return;
    }
    let name = format::service_name(service);
    let often = format!("{failures} failures in {} minutes", service_status::FAILURES_WITHIN_MINUTES);
    let what = format!("service {name} keeps failing");
    let why = format!("{often}; {}: {}", last.name, last.error);
    let command = format!("wardroom service logs {name}");
    let about = About::Service(service.id.clone());
    findings.add(Severity::Warning, Check::Service.about(name), what, about).why(why).command(command);
}
