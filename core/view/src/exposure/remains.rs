//! Finds what outlasts the erasure of a value: the memory of running programs, and backups.

use std::collections::BTreeSet;

use wardroom_api::v1::{AuditRecord, FileRecord, Secret, TaskState};
use wardroom_api::{ClusterView, service_of};

use crate::backups::{self, Containing};
use crate::{format, reads, time};

/// Something that will still have a value, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remainder {
    /// `2 backups contain it`.
    pub what: String,
    pub advice: String,
}

/// What the revocation of a version, or of all with 0, will leave. `records` are all audit records, oldest first.
pub fn of_revocation(view: &ClusterView, secret: &Secret, version: u32, records: &[&AuditRecord]) -> Vec<Remainder> {
    let mut all = Vec::new();
    let files = readers(view, &secret.id, |number| version == 0 || number == version);
    let programs = files.iter().map(|file| &file.task_id).collect::<BTreeSet<_>>().len();
    if programs > 0 {
        let services: BTreeSet<String> = files.iter().map(|file| service_of(&file.task_name).to_owned()).collect();
        let have = if programs == 1 { "has" } else { "have" };
        all.push(Remainder {
            what: format!("{} {have} read it", format::count(programs, "running program")),
            advice: format!("restart {} afterwards", named_or_counted(services, "service")),
        });
    }
    let mut found = backups::containing(view, secret, &with_value_of(secret, version), records);
    found.retain(|backup| !backup.is_removed);
    if !found.is_empty() {
        let contain = if found.len() == 1 { "contains" } else { "contain" };
        let what = format!("{} {contain} it", format::count(found.len(), "backup"));
        all.push(Remainder { what, advice: end_of_backups(view, &found) });
    }
    all
}

/// The names if they fit into half a line, and otherwise their number.
pub(super) fn named_or_counted(names: BTreeSet<String>, noun: &str) -> String {
    const NAMED_MAX: usize = 24;
    let count = names.len();
    let joined = Vec::from_iter(names).join(", ");
    if joined.len() <= NAMED_MAX { joined } else { format::count(count, noun) }
}

/// The files of running tasks whose programs have last read one of the versions.
pub fn readers<'a>(view: &'a ClusterView, secret_id: &str, is_meant: impl Fn(u32) -> bool) -> Vec<&'a FileRecord> {
    let files = view.file_records.of(secret_id).chain(view.insertions.of(secret_id));
    let task_ids: BTreeSet<&String> = files.map(|file| &file.task_id).collect();
    let tasks = task_ids.into_iter().filter_map(|id| view.tasks.get(id));
    let used = tasks.filter(|task| task.state() == TaskState::Running).flat_map(|task| reads::used(view, task));
    used.filter(|file| file.secret_id == secret_id && is_meant(file.version)).collect()
}

/// The numbers of the versions that have the value of this one. All of them for 0.
pub fn with_value_of(secret: &Secret, number: u32) -> Vec<u32> {
    match secret.version(number) {
        Some(version) => secret.versions_with_value_of(version).map(|same| same.number).collect(),
        None => secret.versions.iter().map(|version| version.number).collect(),
    }
}

/// When the schedule will have deleted these backups, or the time of the newest one that it will never delete.
pub fn end_of_backups(view: &ClusterView, backups: &[Containing]) -> String {
    let schedule = view.monitoring.as_ref().and_then(|monitoring| monitoring.backup_schedule.as_ref());
    let manual = backups.iter().rfind(|backup| !backup.is_scheduled);
    let Some(newest) = manual.or(backups.last()) else { return String::new() };
    match schedule {
        Some(schedule) if manual.is_none() => {
            let kept_ms = schedule.every_ms.saturating_mul(schedule.keep.into());
            format!("the last is deleted around {}", time::day(newest.at_ms.saturating_add_unsigned(kept_ms)))
        }
        _ if backups.len() == 1 => format!("from {}", time::day_and_minute(newest.at_ms)),
        _ => format!("such as that from {}", time::day_and_minute(newest.at_ms)),
    }
}
