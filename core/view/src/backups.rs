//! Describes the recorded backups and their schedule, and finds the backups that contain a value.

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::path::Path;

use wardroom_api::ClusterView;
use wardroom_api::audit::Event;
use wardroom_api::v1::{AuditRecord, BackupRecord, BackupSchedule, Secret, Version};

use crate::{copies, secrets, time};

/// The path to which the backup was written, or `standard output`.
pub fn destination(backup: &BackupRecord) -> &str {
    if backup.file.is_empty() { "standard output" } else { &backup.file }
}

/// Describes where a backup is, such as `/var/backups/a.age on ember`.
pub fn location(backup: &BackupRecord) -> String {
    Location::of(backup).to_string()
}

/// Where a backup was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    destination: String,
    hostname: String,
}

impl Location {
    fn of(backup: &BackupRecord) -> Self {
        Self { destination: destination(backup).to_owned(), hostname: backup.hostname.clone() }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.destination, self.hostname)
    }
}

/// Describes a backup schedule, such as `every day into /var/backups/wardroom, 7 kept`.
pub fn describe_schedule(schedule: &BackupSchedule) -> String {
    let every = time::every(i64::try_from(schedule.every_ms).unwrap_or(i64::MAX));
    format!("{every} into {}, {} kept", schedule.folder, schedule.keep)
}

/// The scheduled backups in `directory` that the leader should delete: all but the newest `keep`.
///
/// `restored_at_ms` is when this cluster was restored from a backup. Older backups are left out, because they belong to
/// the original cluster.
pub fn surplus<'a>(
    backups: &'a [BackupRecord],
    directory: &'a str,
    keep: u32,
    restored_at_ms: i64,
) -> impl Iterator<Item = &'a BackupRecord> {
    backups
        .iter()
        .rev()
        .filter(move |backup| backup.scheduled && backup.at_ms > restored_at_ms)
        .filter(move |backup| Path::new(&backup.file).parent() == Some(Path::new(directory)))
        .skip(keep as usize)
}

/// A backup that contains a value. Anyone with the backup's key can read the value, even after the cluster erased it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupWithValue {
    pub at_ms: i64,
    /// `None` if the location was not recorded.
    pub location: Option<Location>,
    /// The actor who created the backup.
    pub created_by: String,
    pub is_scheduled: bool,
    /// Whether the file of a scheduled backup is gone from its directory. Somebody may have copied it before.
    pub is_removed: bool,
    /// The Raft index of the state in the backup.
    index: u64,
}

impl BackupWithValue {
    /// Describes the backup by its time and location, such as `3 Nov 09:12 (/var/backups/a.age on ember)`.
    pub fn text(&self) -> String {
        let created_at = time::day_and_minute(self.at_ms);
        match &self.location {
            None => created_at,
            Some(location) if self.is_removed => format!("{created_at} ({location}, since removed)"),
            Some(location) => format!("{created_at} ({location})"),
        }
    }

    /// Whether this backup may have been taken during one of `stored_periods`, the times when the managers stored a
    /// value.
    fn may_be_from(&self, stored_periods: &[Range<i64>], records: &[&AuditRecord]) -> bool {
        // `at_ms` is when the backup was recorded, which is later than when its state was captured. We narrow down the
        // real moment with the audit records just before and after the backup's Raft index. That is precise enough,
        // because creating and deleting a value each write an audit record.
        let (before, after) = records.split_at(records.partition_point(|record| record.index <= self.index));
        let earliest_ms = match before.last() {
            Some(record) => record.at_ms,
            None => 0,
        };
        let latest_ms = match after.first() {
            Some(record) => record.at_ms.min(self.at_ms),
            None => self.at_ms,
        };

        stored_periods.iter().any(|period| {
            // The first comparison covers a backup that was taken in the same millisecond as the value was created.
            let may_be_after_creation = earliest_ms >= period.start || latest_ms > period.start;
            let may_be_before_deletion = earliest_ms < period.end;
            may_be_after_creation && may_be_before_deletion
        })
    }
}

/// The backups that contain one of these versions, oldest first. `records` must be all audit records, oldest first.
pub fn containing_versions(
    view: &ClusterView,
    secret: &Secret,
    versions: &[u32],
    records: &[&AuditRecord],
) -> Vec<BackupWithValue> {
    let stored_periods: Vec<Range<i64>> = secret
        .versions
        .iter()
        .filter(|version| versions.contains(&version.number))
        .map(|version| version.created_at_ms..deleted_at_ms(view, secret, version, records))
        .collect();

    let mut backups = recorded_backups(view, records);
    backups.retain(|backup| backup.may_be_from(&stored_periods, records));
    backups
}

/// Lists the backups in a sentence, such as `1 backup contains the value: 3 Nov 09:12 (…)`. The newest come first, and
/// removed ones last. Returns `None` if there are no backups.
pub fn describe_backups_with_value(backups: &[BackupWithValue]) -> Option<String> {
    let mut newest_first: Vec<&BackupWithValue> = backups.iter().rev().collect();
    newest_first.sort_by_key(|backup| backup.is_removed);
    let texts: Vec<String> = newest_first.into_iter().map(BackupWithValue::text).collect();
    match texts.as_slice() {
        [] => None,
        [only] => Some(format!("1 backup contains the value: {only}")),
        several => Some(format!("{} backups contain the value: {}", several.len(), copies::abbreviated_list(several))),
    }
}

/// A value that was revoked. Backups from before the revocation may still contain it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevokedValue {
    /// The secret and the version, such as `db v2`, or only `db` if all versions were revoked.
    pub name: String,
    /// The range of Raft indexes at which the state contained the value.
    pub stored_indexes: Range<u64>,
}

/// The revoked values, newest first, including those of secrets that were removed since. `records` must be all audit
/// records, oldest first.
pub fn revoked_values<'a>(records: impl Iterator<Item = &'a AuditRecord>) -> Vec<RevokedValue> {
    // The Raft index at which each version was created, by the secret's name and the version number.
    let mut creation_indexes: HashMap<(&str, u32), u64> = HashMap::new();
    let mut values = Vec::new();
    for record in records.filter(|record| record.outcome == "ok") {
        match record.action.as_str() {
            "secret.create" => {
                creation_indexes.insert((record.object_name(), 1), record.index);
            }
            "secret.rotate" | "secret.revoke" => match record.event() {
                Some(Event::Rotated { secret, to, .. }) => {
                    creation_indexes.insert((secret, to), record.index);
                }
                Some(Event::Revoked { versions, .. }) => {
                    // A record without a version number is about all versions, of which v1 was stored first. If the
                    // record of the creation was dropped, assume that the value was stored from the beginning.
                    let oldest_version = (versions.secret, versions.number.unwrap_or(1));
                    let creation_index = creation_indexes.get(&oldest_version).copied().unwrap_or(0);
                    values.push(RevokedValue {
                        name: versions.to_string(),
                        stored_indexes: creation_index..record.index,
                    });
                }
                _ => {}
            },
            _ => {}
        }
    }
    values.reverse();
    values
}

/// When the managers deleted the version's value, or `i64::MAX` if they still store it or the time is unknown.
fn deleted_at_ms(view: &ClusterView, secret: &Secret, version: &Version, records: &[&AuditRecord]) -> i64 {
    if secrets::is_value_stored(view, &secret.id, version.number) || version.state_since_ms == 0 {
        return i64::MAX;
    }
    // For a revoked version, `state_since_ms` is too late: it changes again when the last worker confirms the erasure.
    // The managers deleted the value at the revocation, so look that up in the audit log.
    for record in records.iter().filter(|record| record.at_ms > version.created_at_ms) {
        if let Some(Event::Revoked { versions, .. }) = record.event()
            && versions.includes(&secret.name, version.number)
        {
            return record.at_ms.min(version.state_since_ms);
        }
    }
    version.state_since_ms
}

/// Parses the Raft index from the path of a scheduled backup, which ends with `-INDEX.age`.
fn parse_raft_index(path: &str) -> Option<u64> {
    let (_, index) = path.strip_suffix(".age")?.rsplit_once('-')?;
    index.parse().ok()
}

/// All backups that are in the cluster's list of backups or in the audit log, oldest first. Each appears only once.
fn recorded_backups(view: &ClusterView, records: &[&AuditRecord]) -> Vec<BackupWithValue> {
    let mut backups: Vec<BackupWithValue> = records.iter().copied().filter_map(backup_from_audit_record).collect();

    if let Some(monitoring) = &view.monitoring {
        for backup in &monitoring.backups {
            let listed_backup = BackupWithValue {
                at_ms: backup.at_ms,
                location: Some(Location::of(backup)),
                created_by: backup.by.clone(),
                is_scheduled: backup.scheduled,
                is_removed: false,
                index: backup.index,
            };
            match find_same_backup(&mut backups, &listed_backup) {
                Some(same_backup) => *same_backup = listed_backup,
                None => backups.push(listed_backup),
            }
        }
    }

    backups.sort_by_key(|backup| backup.index);
    backups
}

/// The backup whose creation an audit record reports, if any. A scheduled backup is marked as removed, until the caller
/// finds it in the cluster's list of backups.
fn backup_from_audit_record(record: &AuditRecord) -> Option<BackupWithValue> {
    if record.outcome != "ok" {
        return None;
    }
    match record.event() {
        Some(Event::BackupWritten { path, hostname, .. }) => Some(BackupWithValue {
            at_ms: record.at_ms,
            location: Some(Location { destination: path.to_owned(), hostname: hostname.to_owned() }),
            created_by: record.actor.clone(),
            is_scheduled: true,
            is_removed: true,
            index: parse_raft_index(path).unwrap_or(record.index),
        }),
        _ if record.action == "backup.read" => Some(BackupWithValue {
            at_ms: record.at_ms,
            location: None,
            created_by: record.actor.clone(),
            is_scheduled: false,
            is_removed: false,
            index: record.index,
        }),
        _ => None,
    }
}

/// Finds the entry of `backups` that describes the same backup as `listed_backup`.
fn find_same_backup<'a>(
    backups: &'a mut [BackupWithValue],
    listed_backup: &BackupWithValue,
) -> Option<&'a mut BackupWithValue> {
    if listed_backup.is_scheduled {
        return backups.iter_mut().find(|backup| backup.location == listed_backup.location);
    }

    // The audit record of a manual backup has no location, but is written just before the state is captured. So only
    // the last such record before the backup can match.
    let earlier = backups.iter_mut().filter(|backup| !backup.is_scheduled && backup.index <= listed_backup.index);
    let latest = earlier.max_by_key(|backup| backup.index)?;
    let is_already_matched = latest.location.is_some();
    (!is_already_matched && latest.created_by == listed_backup.created_by).then_some(latest)
}
