//! Describes the backups that are on record, and their schedule, and finds those that contain a value.

use std::collections::HashMap;
use std::ops::Range;
use std::path::Path;

use wardroom_api::ClusterView;
use wardroom_api::audit::Event;
use wardroom_api::v1::{AuditRecord, BackupRecord, BackupSchedule, Secret, Version};

use crate::{copies, secrets, time};

pub fn file(backup: &BackupRecord) -> &str {
    if backup.file.is_empty() { "standard output" } else { &backup.file }
}

/// `/var/backups/a.age on ember`.
pub fn place(backup: &BackupRecord) -> String {
    format!("{} on {}", file(backup), backup.hostname)
}

/// `every day into /var/backups/wardroom, 7 kept`.
pub fn schedule(schedule: &BackupSchedule) -> String {
    let every = time::every(i64::try_from(schedule.every_ms).unwrap_or(i64::MAX));
    format!("{every} into {}, {} kept", schedule.folder, schedule.keep)
}

/// The scheduled backups in the folder beyond the newest `keep`, which the leader removes. Those from before a restore
/// at `held_since_ms` still belong to the old cluster.
pub fn surplus<'a>(
    backups: &'a [BackupRecord],
    folder: &'a str,
    keep: u32,
    held_since_ms: i64,
) -> impl Iterator<Item = &'a BackupRecord> {
    let exists = move |backup: &&BackupRecord| Path::new(&backup.file).parent() == Some(Path::new(folder));
    let own = backups.iter().rev().filter(move |backup| backup.scheduled && backup.at_ms > held_since_ms);
    own.filter(exists).skip(keep as usize)
}

/// A backup that contains a value. Whoever has its key can read the value there, whatever the cluster has erased since.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Containing {
    pub at_ms: i64,
    /// `/var/backups/a.age on ember`. Empty if that is not on record.
    pub place: String,
    /// The actor who took it.
    pub by: String,
    pub is_scheduled: bool,
    /// Whether the file of a scheduled backup is gone from its folder. It may have been copied before.
    pub is_removed: bool,
    /// The Raft index of the state in it.
    index: u64,
}

impl Containing {
    /// `3 Nov 09:12 (/var/backups/a.age on ember)`.
    pub fn text(&self) -> String {
        let when = time::day_and_minute(self.at_ms);
        match self.place.as_str() {
            "" => when,
            place if self.is_removed => format!("{when} ({place}, since removed)"),
            place => format!("{when} ({place})"),
        }
    }
}

/// The backups that contain one of these versions, oldest first. `records` are all audit records, oldest first.
pub fn containing(view: &ClusterView, secret: &Secret, versions: &[u32], records: &[&AuditRecord]) -> Vec<Containing> {
    let versions = secret.versions.iter().filter(|version| versions.contains(&version.number));
    let stored: Vec<_> = versions.map(|it| (it.created_at_ms, deleted_at_ms(view, secret, it, records))).collect();
    let mut all = on_record(view, records);
    all.retain(|backup| {
        // A backup is recorded some time after its state was taken, but the records around its index enclose that
        // moment. The creation and the deletion of a value are such records.
        let (before, after) = records.split_at(records.partition_point(|record| record.index <= backup.index));
        let earliest_ms = before.last().map_or(0, |record| record.at_ms);
        let latest_ms = after.first().map_or(backup.at_ms, |record| record.at_ms.min(backup.at_ms));
        let is_during = |(created_ms, deleted_ms): &(i64, i64)| {
            (earliest_ms >= *created_ms || latest_ms > *created_ms) && earliest_ms < *deleted_ms
        };
        stored.iter().any(is_during)
    });
    all
}

/// `1 backup contains the value: 3 Nov 09:12 (…)`, or the same for several. Names the newest, and removed ones last.
pub fn sentence(backups: &[Containing]) -> Option<String> {
    let mut newest: Vec<&Containing> = backups.iter().rev().collect();
    newest.sort_by_key(|backup| backup.is_removed);
    let texts: Vec<String> = newest.into_iter().map(Containing::text).collect();
    match texts.as_slice() {
        [] => None,
        [only] => Some(format!("1 backup contains the value: {only}")),
        all => Some(format!("{} backups contain the value: {}", all.len(), copies::list(all))),
    }
}

/// A value that was revoked, and that the backups from its time still contain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevokedValue {
    /// `db v2`, or `db` if all versions were revoked.
    pub name: String,
    /// The Raft indexes of the states that have it.
    pub stored: Range<u64>,
}

/// The revoked values, newest first. `records` are all audit records, oldest first. They also tell of secrets that
/// were removed since.
pub fn revoked_values<'a>(records: impl Iterator<Item = &'a AuditRecord>) -> Vec<RevokedValue> {
    let mut created: HashMap<(&str, u32), u64> = HashMap::new();
    let mut revoked = Vec::new();
    for record in records.filter(|record| record.outcome == "ok") {
        match record.action.as_str() {
            "secret.create" => _ = created.insert((record.object_name(), 1), record.index),
            "secret.rotate" | "secret.revoke" => match record.event() {
                Some(Event::Rotated { secret, to, .. }) => _ = created.insert((secret, to), record.index),
                Some(Event::Revoked { versions, .. }) => {
                    let first = created.get(&(versions.secret, versions.number.unwrap_or(1))).copied().unwrap_or(0);
                    revoked.push(RevokedValue { name: versions.to_string(), stored: first..record.index });
                }
                _ => {}
            },
            _ => {}
        }
    }
    revoked.reverse();
    revoked
}

/// When the managers deleted the value. A revoked version counts as destroyed only later, with the last receipt.
fn deleted_at_ms(view: &ClusterView, secret: &Secret, version: &Version, records: &[&AuditRecord]) -> i64 {
    if secrets::is_encrypted(view, &secret.id, version.number) || version.state_since_ms == 0 {
        return i64::MAX;
    }
    let revokes_it = |record: &AuditRecord| match record.event() {
        Some(Event::Revoked { versions, .. }) => versions.includes(&secret.name, version.number),
        _ => false,
    };
    let mut later = records.iter().filter(|record| record.at_ms > version.created_at_ms);
    let revoke = later.find(|record| revokes_it(record));
    revoke.map_or(version.state_since_ms, |record| record.at_ms.min(version.state_since_ms))
}

/// The name of a scheduled backup ends with the Raft index of its state.
fn index_in(path: &str) -> Option<u64> {
    path.strip_suffix(".age")?.rsplit_once('-')?.1.parse().ok()
}

/// The backups on the list, and those of which only the audit records tell.
fn on_record(view: &ClusterView, records: &[&AuditRecord]) -> Vec<Containing> {
    let mut all = Vec::new();
    for record in records.iter().filter(|record| record.outcome == "ok") {
        let (is_scheduled, place, index) = match record.event() {
            Some(Event::BackupWritten { path, hostname, .. }) => {
                (true, format!("{path} on {hostname}"), index_in(path))
            }
            _ if record.action == "backup.read" => (false, String::new(), None),
            _ => continue,
        };
        let (at_ms, by, index) = (record.at_ms, record.actor.clone(), index.unwrap_or(record.index));
        all.push(Containing { at_ms, place, by, is_scheduled, is_removed: is_scheduled, index });
    }
    for backup in view.monitoring.iter().flat_map(|monitoring| &monitoring.backups) {
        let BackupRecord { at_ms, index, scheduled: is_scheduled, .. } = *backup;
        let listed =
            Containing { at_ms, place: place(backup), by: backup.by.clone(), is_scheduled, is_removed: false, index };
        let same = if is_scheduled {
            all.iter_mut().find(|other| other.place == listed.place)
        } else {
            // The managers record that a person reads a backup just before they take the state.
            let reads = all.iter_mut().filter(|other| !other.is_scheduled && other.index <= index);
            reads.max_by_key(|read| read.index).filter(|read| read.place.is_empty() && read.by == listed.by)
        };
        match same {
            Some(same) => *same = listed,
            None => all.push(listed),
        }
    }
    all.sort_by_key(|backup| backup.index);
    all
}
