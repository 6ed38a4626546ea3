//! Finds what still has a value after its erasure: the memory of running programs, and backups.

use std::collections::BTreeSet;

use wardroom_api::v1::{AuditRecord, Executor, FileRecord, FileRecordState, Reading, Secret, TaskState};
use wardroom_api::{ClusterView, VersionScope, service_of};

use crate::backups::{self, BackupWithValue};
use crate::copies::reads;
use crate::{Capabilities, copies, evidence, format, time};

/// Something that will still have a value after its erasure, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remainder {
    /// What still has the value, such as `2 backups contain it`.
    pub what: String,
    pub advice: String,
}

/// Predicts what will still have the value after `version` is revoked. `records` must be all audit records, oldest
/// first.
pub fn after_revocation(
    view: &ClusterView,
    secret: &Secret,
    version: VersionScope,
    records: &[&AuditRecord],
) -> Vec<Remainder> {
    let mut remainders = Vec::new();

    let files = files_in_use(view, &secret.id, |number| version.includes(number));
    let task_ids: BTreeSet<&String> = files.iter().map(|file| &file.task_id).collect();
    if !task_ids.is_empty() {
        let services: BTreeSet<String> = files.iter().map(|file| service_of(&file.task_name).to_owned()).collect();
        let verb = match task_ids.len() {
            _ if files.iter().any(|file| file.reading() != Reading::Read) => "may have",
            1 => "has",
            _ => "have",
        };
        let has_other_value = secret.current != 0 && !version.includes(secret.current);
        // A new task would wait for a value while its service keeps the grant.
        let can_restart = version == VersionScope::All && files.iter().all(|file| ends_with_task(view, file));
        let action = if can_restart { "restart" } else { action_for_host_programs(has_other_value) };
        remainders.push(Remainder {
            what: format!("{} {verb} read it", format::count(task_ids.len(), "running program")),
            advice: format!("{action} {} afterwards", list_or_count(services, "service")),
        });
    }

    let mut backups = backups::containing_versions(view, secret, &versions_with_same_value(secret, version), records);
    backups.retain(|backup| !backup.is_removed);
    if !backups.is_empty() {
        let verb = if backups.len() == 1 { "contains" } else { "contain" };
        remainders.push(Remainder {
            what: format!("{} {verb} it", format::count(backups.len(), "backup")),
            advice: describe_backup_retention(view, &backups),
        });
    }
    remainders
}

/// What to do with host programs that have a revoked value. Without another one, they would restart with no file.
pub fn action_for_host_programs(has_other_value: bool) -> &'static str {
    if has_other_value { "restart" } else { "stop" }
}

/// Joins the names with commas if the result is short, and otherwise counts them, such as `7 services`.
pub(super) fn list_or_count(names: BTreeSet<String>, noun: &str) -> String {
    const MAX_WIDTH: usize = 24;
    let count = names.len();
    let list = Vec::from_iter(names).join(", ");
    if list.len() <= MAX_WIDTH { list } else { format::count(count, noun) }
}

/// The files of a secret whose values running programs may have, among the versions that `includes_version` accepts.
/// A file counts if it was read or nobody can tell, until there is proof that its readers are done with it.
pub fn files_in_use<'a>(
    view: &'a ClusterView,
    secret_id: &str,
    includes_version: impl Fn(u32) -> bool,
) -> Vec<&'a FileRecord> {
    if !Capabilities::of(view).tracks_reads {
        return Vec::new();
    }
    let files = view
        .file_records
        .owned_by(secret_id)
        .chain(view.insertions.owned_by(secret_id))
        .chain(view.unconfirmed_copies.owned_by(secret_id));
    files.filter(|file| includes_version(file.version) && may_be_in_use(view, file)).collect()
}

fn may_be_in_use(view: &ClusterView, file: &FileRecord) -> bool {
    if file.memory.is_some() || file.never_confirmed {
        return file.memory.is_some();
    }
    if file.state() != FileRecordState::Erased {
        return file.reading() == Reading::Read || is_unreachable(view, file);
    }
    // Managers of earlier releases keep no proofs.
    let task = view.tasks.get(&file.task_id).filter(|task| task.state() == TaskState::Running);
    task.is_some_and(|task| reads::values_in_use(view, task).contains(&file))
}

/// Whether the file's worker cannot say what has become of it.
pub(super) fn is_unreachable(view: &ClusterView, file: &FileRecord) -> bool {
    !evidence::is_responding(view, &file.node_id)
}

/// Whether `service update --force` ends the programs that have read the file.
pub fn can_restart_readers(view: &ClusterView, file: &FileRecord) -> bool {
    ends_with_task(view, file) && !is_unreachable(view, file)
}

/// Whether the programs that have read the file end with its task.
fn ends_with_task(view: &ClusterView, file: &FileRecord) -> bool {
    let service = view.tasks.get(&file.task_id).and_then(|task| view.services.get(&task.service_id));
    let spec = service.and_then(|service| service.spec.as_ref());
    spec.is_some_and(|spec| spec.executor() != Executor::Files)
        && file.memory.as_ref().is_none_or(|copy| copy.ends_with_task)
}

/// Names the programs that may have the file's value, such as `web.1 on ember` or `app.service on ember`.
pub fn describe_readers(view: &ClusterView, file: &FileRecord) -> String {
    let location = file.memory.as_ref().map_or_else(|| copies::location(view, file), |copy| copy.location.clone());
    let is_down = view.nodes.contains_key(&file.node_id) && is_unreachable(view, file);
    format::with_hostnames(view, &location) + if is_down { " (unreachable)" } else { "" }
}

/// The numbers of the versions that have the same value as those in `scope`. If the secret has no such version, all its
/// versions are returned.
pub fn versions_with_same_value(secret: &Secret, scope: VersionScope) -> Vec<u32> {
    match scope.number().and_then(|number| secret.version(number)) {
        Some(version) => secret.versions_with_value_of(version).map(|other| other.number).collect(),
        None => secret.versions.iter().map(|version| version.number).collect(),
    }
}

/// Describes when the backup schedule will have deleted all these backups. If it never will, gives the creation time of
/// the newest backup that will remain. `backups` must be sorted oldest first.
pub fn describe_backup_retention(view: &ClusterView, backups: &[BackupWithValue]) -> String {
    let Some(newest) = backups.last() else { return String::new() };
    let newest_manual = backups.iter().rfind(|backup| !backup.is_scheduled);
    if newest_manual.is_none()
        && let Some(monitoring) = &view.monitoring
        && let Some(schedule) = &monitoring.backup_schedule
    {
        let retention_ms = schedule.every_ms.saturating_mul(schedule.keep.into());
        return format!("the last is deleted around {}", time::day(newest.at_ms.saturating_add_unsigned(retention_ms)));
    }

    let created_at = time::day_and_minute(newest_manual.unwrap_or(newest).at_ms);
    if backups.len() == 1 { format!("from {created_at}") } else { format!("up to {created_at}") }
}
