//! Reports programs that still use a value which was rotated, was revoked or is no longer granted.

use std::collections::{BTreeMap, BTreeSet};

use wardroom_api::host_files::{CONTAINER, short_unit_name};
use wardroom_api::v1::{Executor, FileRecord, Grant, Service, ServiceSpec, Task, TaskState};
use wardroom_api::{ClusterView, WITHOUT_FILE, service_of};

use super::{About, Check, Findings, Severity};
use crate::copies::reads;
use crate::exposure::remains::describe_readers;
use crate::service_status::{Phase, ServiceStatus, Wait};
use crate::{format, grants, members, rotations, secrets};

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
    status: &ServiceStatus,
    now_ms: i64,
    findings: &mut Findings,
) {
    let Some(spec) = &service.spec else { return };
    let is_waiting = match status {
        // An update is about to replace the tasks.
        ServiceStatus::Waiting(Wait { phase: Phase::Updating | Phase::RollingBack, .. }) => return,
        ServiceStatus::Waiting(_) => true,
        _ => false,
    };
    if !is_waiting {
        report_units_left_behind(view, service, tasks, findings);
    }
    let monitor_ms = i64::try_from(spec.update_or_default().monitor_ms).unwrap_or(i64::MAX);
    let time_to_reread_ms = monitor_ms.max(MIN_TIME_TO_REREAD_MS);

    // The affected tasks, by secret id and cause.
    let mut affected_tasks: BTreeMap<(&str, Cause), Vec<&Task>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| task.state() == TaskState::Running) {
        for used_value in reads::values_in_use(view, task) {
            if let Some(secret_and_cause) = why_outdated(view, spec, task, used_value, time_to_reread_ms, now_ms) {
                affected_tasks.entry(secret_and_cause).or_default().push(task);
            }
        }
    }

    for ((secret_id, cause), tasks) in affected_tasks {
        if rotations::is_secret_rotating(view, secret_id) || (is_waiting && cause == Cause::Rotated) {
            continue;
        }
        let secret = secret_name(view, secret_id);
        let name = format::service_name(service);
        let task_names: BTreeSet<String> = tasks.iter().map(|task| format::with_hostnames(view, &task.name)).collect();
        let is_known = tasks.iter().any(|task| members::is_task_running(view, task));
        let uses = if is_known { "still uses" } else { "may still use" };
        let what = match cause {
            Cause::GrantRemoved => format!("service {name} {uses} {secret}, although the grant was removed"),
            Cause::Revoked(number) => format!("service {name} {uses} {secret}, although v{number} was revoked"),
            Cause::Rotated => format!("service {name} {uses} an earlier value of {secret}"),
        };
        let when = if cause == Cause::Rotated { "before the rotation, but not since" } else { "earlier" };
        let fix_without_grant =
            format!("; restart its tasks only if they do not need the file, because {WITHOUT_FILE}");
        // A revoked grant does not name its secret.
        let is_read_grant = |grant: &&Grant| {
            let mut values = tasks.iter().flat_map(|task| reads::values_in_use(view, task));
            values.any(|value| value.secret_id == secret_id && granted_target(value) == grant.target)
        };
        let (fix, command) = match spec.executor() {
            Executor::Files => ("", reads::reread_command(spec, secret)),
            // A new task would wait for a value, so a restart would stop the service.
            _ if matches!(cause, Cause::Revoked(_)) => {
                ("; give it a new value, or stop the service", format!("wardroom why {name} {secret}"))
            }
            // A program that has rejected the new value would not start with it either.
            _ if reads::is_signalled(view, spec, secret_id) => (
                "; if it has rejected the new value, roll the secret back, and otherwise restart its tasks",
                format!("wardroom service logs {name}"),
            ),
            _ if cause == Cause::GrantRemoved
                && let Some(grant) = service.revoked_grants.iter().find(is_read_grant) =>
            {
                (
                    "; give it a new secret, or omit --secret-add if it does not need the file",
                    grants::replacement_command(name, &grant.target),
                )
            }
            _ if cause == Cause::GrantRemoved => (fix_without_grant.as_str(), reads::reread_command(spec, secret)),
            _ => ("; restart its tasks", reads::reread_command(spec, secret)),
        };
        let finding_name = Check::EarlierValue.finding_name(format!("{name}/{secret}"));
        findings
            .add(Severity::Warning, finding_name, what, About::Service(service.id.clone()))
            .why(format!("{} read it {when}{fix}", Vec::from_iter(task_names).join(", ")))
            .command(command);
    }
}

fn report_units_left_behind(view: &ClusterView, service: &Service, tasks: &[&Task], findings: &mut Findings) {
    let Some((spec, hook)) = service.spec.as_ref().and_then(|spec| Some((spec, spec.reload_hook()?))) else { return };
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
        let (kind, id) = match unit.strip_prefix(CONTAINER) {
            Some(rest) => ("", rest.split(' ').next().unwrap_or(rest)),
            None => ("unit ", unit),
        };
        let what = format!("{kind}{unit} on {hosts} may still use an earlier value of {secret}");
        let finding_name = Check::EarlierValue.finding_name(format!("{name}/{secret}/{id}"));
        let why = if hook.restarted_units().iter().any(|named| short_unit_name(named) == unit) {
            "a process has outlived the unit's restart, as with KillMode=process; end it, or if there is none, restart \
             the unit, which the daemon could not watch while it was down"
                .to_owned()
        } else {
            format!(
                "it has read the file, or started while the daemon was down; restart it once, and only if it needs the \
                 secret, let the hook of service {name} restart it"
            )
        };
        findings
            .add(Severity::Warning, finding_name, what, About::Service(service.id.clone()))
            .why(why)
            .command("wardroom help machines");
    }
}

/// Reports the host programs with an old value that no task accounts for. They outlast their task, service and secret,
/// and no rotation reaches them then.
pub(super) fn report_programs_without_task(view: &ClusterView, findings: &mut Findings) {
    let mut tasks: BTreeMap<(&str, &str), Vec<&Task>> = BTreeMap::new();
    for task in view.tasks.values().filter(|task| format::is_active(task)) {
        tasks.entry((service_of(&task.name), &task.node_id)).or_default().push(task);
    }
    let mut programs: BTreeMap<(&str, &str), BTreeSet<String>> = BTreeMap::new();
    for file in reads::outdated_in_host_programs(view) {
        let service = service_of(&file.task_name);
        let mut tasks = tasks.get(&(service, file.node_id.as_str())).into_iter().flatten();
        if !tasks.any(|task| accounts_for(view, task, file)) {
            programs.entry((service, &file.secret_id)).or_default().insert(describe_readers(view, file));
        }
    }

    for ((service, secret_id), programs) in programs {
        let (programs, name) = (Vec::from_iter(programs).join("; "), secret_name(view, secret_id));
        let (suffix, value, why) = if has_current_value(view, secret_id) {
            ("no-task", "an earlier", "its task has ended; stop it, or restart it with the current value")
        } else {
            ("revoked", "a revoked", "the file is erased; if the program uses the secret, stop it")
        };
        let is_listed = view.secrets.contains_key(secret_id);
        let about = if is_listed { About::Secret(secret_id.to_owned()) } else { About::ALL_SECRETS };
        let finding_name = Check::EarlierValue.finding_name(format!("{service}/{name}/{suffix}"));
        findings
            .add(Severity::Warning, finding_name, format!("{programs} may still use {value} value of {name}"), about)
            .why(why)
            .command(format!("wardroom secret holders {name}"));
    }
}

/// Whether the findings of the task's service say what is known about the readers of `file`.
fn accounts_for(view: &ClusterView, task: &Task, file: &FileRecord) -> bool {
    let last_read = reads::values_in_use(view, task);
    let has_successor = task.id == file.task_id || last_read.iter().any(|other| other.secret_id == file.secret_id);
    last_read.contains(&file) || (has_successor && has_current_value(view, &file.secret_id))
}

fn has_current_value(view: &ClusterView, secret_id: &str) -> bool {
    view.secrets.get(secret_id).is_some_and(|secret| secret.current != 0)
}

/// For a value inside a template, this is the secret file from which the value was inserted.
fn granted_target(value: &FileRecord) -> &str {
    value.insertion().map_or(&value.target, |insertion| insertion.input)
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
    let target = granted_target(used_value);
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
    // A signalled program has had its time during the rotation.
    let time_to_reread_ms = if reads::has_ignored_signal(view, used_value) { 0 } else { time_to_reread_ms };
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
