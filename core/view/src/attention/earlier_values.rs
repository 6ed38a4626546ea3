//! Reports programs that still use a value which was rotated, was revoked or is no longer granted.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::ClusterView;
use wardroom_api::host_files::CONTAINER;
use wardroom_api::v1::{Executor, FileRecord, Service, ServiceSpec, Task, TaskState};

use super::{About, Check, Findings, Severity};
use crate::copies::reads;
use crate::exposure::remains::describe_readers;
use crate::{format, rotations, secrets};

/// After a rotation, we wait at least this long before reporting a program that has not read the new value, because
/// many programs poll their files.
const MIN_TIME_TO_REREAD_MS: i64 = 60_000;

/// Why a program should no longer have the value that it has read.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    GrantRemoved,
    /// The version with this number was revoked.
    Revoked(u32),
    Rotated,
}

/// Reports the running programs of a service that still use an old value. A secret that is being rotated is not
/// reported, because the progress of its rotation shows the same information.
pub(super) fn add_findings(
    view: &ClusterView,
    service: &Service,
    tasks: &[&Task],
    now_ms: i64,
    findings: &mut Findings,
) {
    let Some(spec) = &service.spec else { return };
    report_units_left_behind(view, service, tasks, findings);
    report_programs_without_task(view, service, tasks, findings);
    report_earlier_revoked_values(view, service, tasks, findings);
    let monitor_ms = i64::try_from(spec.update_or_default().monitor_ms).unwrap_or(i64::MAX);
    let time_to_reread_ms = monitor_ms.max(MIN_TIME_TO_REREAD_MS);

    // The names of the affected tasks, by secret id and cause.
    let mut affected_tasks: BTreeMap<(&str, Cause), BTreeSet<&str>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| task.state() == TaskState::Running) {
        for used_value in reads::values_in_use(view, task) {
            if let Some(secret_and_cause) = why_outdated(view, spec, task, used_value, time_to_reread_ms, now_ms) {
                affected_tasks.entry(secret_and_cause).or_default().insert(&task.name);
            }
        }
    }

    for ((secret_id, cause), task_names) in affected_tasks {
        if rotations::is_secret_rotating(view, secret_id) {
            continue;
        }
        let secret = secret_name(view, secret_id);
        let name = format::service_name(service);
        let what = match cause {
            Cause::GrantRemoved => format!("service {name} still uses {secret}, although the grant was removed"),
            Cause::Revoked(number) => format!("service {name} still uses {secret}, although v{number} was revoked"),
            Cause::Rotated => format!("service {name} still uses an earlier value of {secret}"),
        };
        let when = if cause == Cause::Rotated { "before the rotation, but not since" } else { "earlier" };
        let finding_name = Check::EarlierValue.finding_name(format!("{name}/{secret}"));
        findings
            .add(Severity::Warning, finding_name, what, About::Service(service.id.clone()))
            .why(format!("{} read it {when}", Vec::from_iter(task_names).join(", ")))
            .command(reads::reread_command(spec, secret));
    }
}

fn report_units_left_behind(view: &ClusterView, service: &Service, tasks: &[&Task], findings: &mut Findings) {
    let Some(spec) = service.spec.as_ref().filter(|spec| spec.reload_hook().is_some()) else { return };
    let mut hosts: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| task.state() == TaskState::Running) {
        let files = task.files.iter().filter(|file| !rotations::is_secret_rotating(view, &file.secret_id));
        for file in files.filter_map(|file| secrets::file_record(view, task, file)) {
            for unit in reads::units_left_behind(view, spec, file) {
                hosts.entry((&file.secret_name, unit)).or_default().insert(view.hostname(&task.node_id));
            }
        }
    }
    for ((secret, unit), hosts) in hosts {
        let (name, hosts) = (&spec.name, Vec::from_iter(hosts).join(", "));
        let (kind, id, option) = match unit.strip_prefix(CONTAINER) {
            Some(rest) => ("", rest.split(' ').next().unwrap_or(rest), "--reload-cmd"),
            None => ("unit ", unit, "--restart-unit"),
        };
        let what = format!("{kind}{unit} on {hosts} may still use an earlier value of {secret}");
        let finding_name = Check::EarlierValue.finding_name(format!("{name}/{secret}/{id}"));
        findings
            .add(Severity::Warning, finding_name, what, About::Service(service.id.clone()))
            .why(format!(
                "if it uses the secret, restart it, and name it with the others in {option} of service {name}"
            ))
            .command("wardroom help machines");
    }
}

/// A program that is only reloaded keeps running when its task leaves the machine, and no rotation reaches it there.
fn report_programs_without_task(view: &ClusterView, service: &Service, tasks: &[&Task], findings: &mut Findings) {
    let Some(spec) = service.spec.as_ref().filter(|spec| spec.executor() == Executor::Files) else { return };
    let has_task = |node_id: &str| tasks.iter().any(|task| task.node_id == node_id && format::is_active(task));
    let grants = spec.grants.iter().filter(|grant| grant.pinned == 0);
    for secret in grants.filter_map(|grant| view.secrets.get(&grant.secret_id)) {
        let programs: BTreeSet<String> = reads::outdated_in_host_programs(view, spec, secret)
            .filter(|file| view.nodes.contains_key(&file.node_id) && !has_task(&file.node_id))
            .map(|file| describe_readers(view, file))
            .collect();
        if !programs.is_empty() {
            let (name, secret) = (&spec.name, secret_name(view, &secret.id));
            let what = format!("{} may still use an earlier value of {secret}", Vec::from_iter(programs).join("; "));
            let finding_name = Check::EarlierValue.finding_name(format!("{name}/{secret}/no-task"));
            findings
                .add(Severity::Warning, finding_name, what, About::Service(service.id.clone()))
                .why(format!("rotations do not reach it, because service {name} has no task there; stop the program"))
                .command(format!("wardroom service ps {name}"));
        }
    }
}

/// A program that has missed a rotation outlasts a revocation too, after which its task has no file to compare with.
fn report_earlier_revoked_values(view: &ClusterView, service: &Service, tasks: &[&Task], findings: &mut Findings) {
    let Some(spec) = service.spec.as_ref().filter(|spec| spec.executor() == Executor::Files) else { return };
    let files = tasks.iter().flat_map(|task| secrets::file_records_of_task(view, task));
    let secret_ids: BTreeSet<&str> = files.map(|file| file.secret_id.as_str()).collect();
    for secret in secret_ids.into_iter().filter_map(|id| view.secrets.get(id)).filter(|secret| secret.current == 0) {
        let last_read: Vec<_> = tasks.iter().flat_map(|task| reads::values_in_use(view, task)).collect();
        let programs: BTreeSet<String> = reads::outdated_in_host_programs(view, spec, secret)
            .filter(|file| view.nodes.contains_key(&file.node_id) && !last_read.contains(file))
            .map(|file| describe_readers(view, file))
            .collect();
        if !programs.is_empty() {
            let (programs, secret) = (Vec::from_iter(programs).join("; "), &secret.name);
            let what = format!("{programs} may still use a revoked value of {secret}");
            let finding_name = Check::EarlierValue.finding_name(format!("{}/{secret}/revoked", spec.name));
            findings
                .add(Severity::Warning, finding_name, what, About::Service(service.id.clone()))
                .why("it has read the value before a rotation; stop the program")
                .command(format!("wardroom secret holders {secret}"));
        }
    }
}

/// Checks whether the secret value that a task's program last read is outdated. If so, returns the id of the secret to
/// report and the cause.
///
/// A rotated value counts as outdated only once the new file has been there for `time_to_reread_ms` without being read.
fn why_outdated<'a>(
    view: &ClusterView,
    spec: &ServiceSpec,
    task: &'a Task,
    used_value: &'a FileRecord,
    time_to_reread_ms: i64,
    now_ms: i64,
) -> Option<(&'a str, Cause)> {
    // For a value inside a template, examine the secret file from which the value was inserted.
    let target = match used_value.insertion() {
        Some(insertion) => insertion.input,
        None => &used_value.target,
    };
    let Some(file) = task.files.iter().find(|file| file.target == target) else {
        // The task no longer has the file. If the grant still exists, the file was taken away by a revocation.
        let is_granted =
            spec.grants.iter().any(|grant| grant.target == target && grant.secret_id == used_value.secret_id);
        let cause = if is_granted { Cause::Revoked(used_value.version) } else { Cause::GrantRemoved };
        return Some((&used_value.secret_id, cause));
    };
    if file.secret_id == used_value.secret_id && file.version == used_value.version {
        return None;
    }

    let delivery = secrets::file_record(view, task, file)?;
    let had_time_to_read =
        secrets::is_verified_delivery(delivery) && now_ms >= delivery.since_ms.saturating_add(time_to_reread_ms);
    had_time_to_read.then_some((file.secret_id.as_str(), Cause::Rotated))
}

/// The name of a secret, or its id if the name is unknown. A view that has only a summary of the secrets may lack the
/// secret itself, so its file records are searched too.
fn secret_name<'a>(view: &'a ClusterView, secret_id: &'a str) -> &'a str {
    if let Some(secret) = view.secrets.get(secret_id) {
        return &secret.name;
    }
    match view.file_records_of_secret(secret_id).next() {
        Some(file_record) => &file_record.secret_name,
        None => secret_id,
    }
}
