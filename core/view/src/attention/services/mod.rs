//! Reports services that do not run as they should.

mod outages;
pub(super) mod placement;

use wardroom_api::v1::{Service, Task, TaskState};
use wardroom_api::{ClusterView, spec};

use super::{About, Check, Findings, Severity, earlier_values};
use crate::service_status::{self, ServiceStatus};
use crate::{Backend, Capabilities, advice, format, grants, members, rotations};

/// How long we keep reporting a service update after it was rolled back.
const ROLLBACK_REPORTED_FOR_MS: i64 = 24 * 60 * 60 * 1000;

pub(super) fn add_findings(view: &ClusterView, now_ms: i64, findings: &mut Findings) {
    let tasks_by_service = service_status::tasks_by_service(view);
    for service in view.services.values() {
        let tasks: &[&Task] = match tasks_by_service.get(service.id.as_str()) {
            Some(tasks) => tasks,
            None => &[],
        };
        // This service belongs to a one-off job, such as a CI job, whose process is gone. That is not a problem of the
        // cluster.
        if tasks.iter().any(|task| view.nodes.get(&task.node_id).is_some_and(members::is_unreachable_runner)) {
            continue;
        }
        report_invalid_setting(view, service, findings);
        report_mounts(view, service, findings);
        outages::add_findings(view, service, tasks, findings);
        report_status(view, service, tasks, now_ms, findings);
    }
}

fn report_mounts(view: &ClusterView, service: &Service, findings: &mut Findings) {
    let Some(spec) = service.spec.as_ref().filter(|_| Check::Mount.applies_to(view)) else { return };
    for (mount, warning) in spec.mount_warnings() {
        findings
            .add(Severity::Warning, Check::Mount.finding_name(&spec.name), warning, About::Service(service.id.clone()))
            .why("removing the mount restarts its tasks")
            .command(format!("wardroom service update --mount-rm {} {}", advice::quoted(&mount.target), spec.name));
    }
}

/// Determines the status of one service, and adds the findings that apply in that status.
fn report_status(view: &ClusterView, service: &Service, tasks: &[&Task], now_ms: i64, findings: &mut Findings) {
    let status = service_status::evaluate(view, service, tasks, None, now_ms);
    match &status {
        ServiceStatus::Paused(_) | ServiceStatus::RolledBack(_) => {
            let update = service.update_status.as_ref();
            // A paused update is reported for as long as it is paused, and a rollback only for a limited time.
            let is_old =
                update.is_some_and(|update| now_ms.saturating_sub(update.completed_at_ms) > ROLLBACK_REPORTED_FOR_MS);
            if !is_old || matches!(status, ServiceStatus::Paused(_)) {
                report_failure(service, &status, Check::Update, Severity::Warning, findings);
            }
            // The tasks may run well although the update has stopped, so they are checked again without the update.
            let ignored_update = update;
            let status_of_tasks = service_status::evaluate(view, service, tasks, ignored_update, now_ms);
            report_failure(service, &status_of_tasks, Check::Service, Severity::Failure, findings);
        }
        ServiceStatus::Failed(_) => report_failure(service, &status, Check::Service, Severity::Failure, findings),
        ServiceStatus::Settled | ServiceStatus::Delivered | ServiceStatus::Stopped => {
            report_repeated_failures(service, tasks, now_ms, findings);
            report_missing_files(view, service, tasks, findings);
        }
        // A waiting service has a failure while a failed task is being replaced, or if a task fails during an update.
        ServiceStatus::Waiting(_) => report_failure(service, &status, Check::Service, Severity::Warning, findings),
        ServiceStatus::Done => {}
    }

    earlier_values::add_findings(view, service, tasks, &status, now_ms, findings);
}

/// Adds a finding for the failure in `status`. Does nothing if the status contains no failure.
fn report_failure(
    service: &Service,
    status: &ServiceStatus,
    check: Check,
    severity: Severity,
    findings: &mut Findings,
) {
    let Some(failure) = status.failure() else { return };
    let name = format::service_name(service);
    findings
        .add(severity, check.finding_name(name), format!("service {name}"), About::Service(service.id.clone()))
        .why(&failure.reason)
        .command(format!("wardroom service ps --no-trunc {name}"));
}

/// Reports a setting that an earlier release accepted, but that the current release would refuse.
fn report_invalid_setting(view: &ClusterView, service: &Service, findings: &mut Findings) {
    if Capabilities::of(view).backend == Backend::DockerSwarm {
        return;
    }
    let Some(spec) = &service.spec else { return };
    let Some(run) = &spec.run else { return };
    let targets: Vec<&str> = spec.grants.iter().map(|grant| grant.target.as_str()).collect();
    let Some(mistake) = spec::mistakes::find_in_service(run, &targets).into_iter().next() else { return };

    let name = &spec.name;
    let finding_name = Check::Service.finding_name(format!("{name}/(settings)"));
    let what = format!("service {name} has an invalid setting");
    findings
        .add(Severity::Warning, finding_name, what, About::Service(service.id.clone()))
        .why(mistake.to_string())
        .command(format!("wardroom service inspect {name}"));
}

/// Reports granted secrets whose file a running task lacks, although no rotation is in progress. This happens when the
/// granted version was revoked.
fn report_missing_files(view: &ClusterView, service: &Service, tasks: &[&Task], findings: &mut Findings) {
    // A Docker Swarm cannot take a file away from a running task.
    if !Capabilities::of(view).changes_files_in_place {
        return;
    }
    let name = format::service_name(service);
    for grant in grants::of_service(service) {
        let is_missing = tasks.iter().any(|task| runs_without_file(task, &grant.target));
        if !is_missing || rotations::is_secret_rotating(view, &grant.secret_id) {
            continue;
        }
        let secret = &grant.secret_name;
        let what = format!("service {name} is running without {secret}");
        let finding_name = Check::Service.finding_name(format!("{name}/{secret}"));
        findings
            .add(Severity::Warning, finding_name, what, About::Service(service.id.clone()))
            .why("the secret is granted, but has no version to deliver")
            .command(format!("wardroom why {name} {secret}"));
    }
}

fn runs_without_file(task: &Task, target: &str) -> bool {
    let is_running = task.state() == TaskState::Running && task.desired() == TaskState::Running;
    is_running && task.files.iter().all(|file| file.target != target)
}

/// Reports a service that is running at the moment, but has failed repeatedly.
fn report_repeated_failures(service: &Service, tasks: &[&Task], now_ms: i64, findings: &mut Findings) {
    let Some((count, last_failed)) = service_status::repeated_failures(service, tasks, now_ms) else { return };
    // A change since the last failure may have fixed the service. If not, the next failure brings the finding back.
    if last_failed.state_since_ms < service.updated_at_ms {
        return;
    }
    let name = format::service_name(service);
    let frequency = format!("{count} failures in {} minutes", service_status::FAILURE_WINDOW_MINUTES);
    let what = format!("service {name} keeps failing");
    findings
        .add(Severity::Warning, Check::Service.finding_name(name), what, About::Service(service.id.clone()))
        .why(format!("{frequency}; {}: {}", last_failed.name, last_failed.error))
        .command(format!("wardroom service logs {name}"));
}
