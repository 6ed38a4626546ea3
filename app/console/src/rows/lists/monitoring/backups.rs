//! Describes the list of the backups that are on record, newest first.

use std::collections::BTreeSet;

use wardroom_api::v1::BackupRecord;
use wardroom_view::{backups, copies, due, format, history, time};

use crate::input::char_key;
use crate::model::{Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::details::{Details, when};
use crate::rows::{Columns, Description, Row, Table};
use crate::theme::symbol;
use crate::widgets::text::hint;
use crate::widgets::{Column, Text, accent, dim, good, plain, warning, wrap};

pub static BACKUPS: Description = Description {
    tabs: &[Tab::new(1, "Backups", ScreenId::Backups).noun("backup").requires(|cluster| cluster.has_backups)],
    gather: |model, screen_cache| screen_cache.revoked = backups::revoked_values(model.records()),
    follows_records: true,
    needs_older_records: true,
    remarks: Some(remarks),
    select: |model, row| {
        row.backup = of_key(model, row.key);
        row.name = row.backup.map(|backup| backup.file.as_str());
    },
    details: |model, row| Some(details(model, row.backup?)),
    audit_name: |_, _| None,
    actions: &[
        Binding::change("backup", &[char_key('n')], OperationId::BackUp)
            .bar("new")
            .help("save the cluster in an encrypted file"),
        Binding::new("verify", &[char_key('v')], Action::Change(OperationId::VerifyBackup))
            .bar("verify")
            .help("decrypt a backup file and show what it contains"),
        Binding::change("edit", &[char_key('e')], OperationId::ScheduleBackups)
            .bar("edit the schedule")
            .help("have the leader write backups"),
        Binding::change("schedule-off", NO_KEY, OperationId::EndBackupSchedule)
            .menu("stop the schedule")
            .help("existing backup files are kept"),
        Binding::change("export", NO_KEY, OperationId::ExportBackup)
            .menu("export")
            .help("write the backup's values to unencrypted files"),
    ],
    ..Description::new(table)
};

/// A scheduled backup and an admin's may be of the same state.
fn key(backup: &BackupRecord) -> String {
    format!("{}/{}", backup.index, backup.at_ms)
}

/// Newest first.
pub fn all(model: &Model) -> impl Iterator<Item = &BackupRecord> {
    model.cluster.monitoring.iter().flat_map(|monitoring| monitoring.backups.iter().rev())
}

fn of_key<'a>(model: &'a Model, wanted: &str) -> Option<&'a BackupRecord> {
    all(model).find(|backup| key(backup) == wanted)
}

fn by(model: &Model, backup: &BackupRecord) -> String {
    if backup.scheduled { "the schedule".to_owned() } else { history::who(&model.cluster, &backup.by).to_owned() }
}

fn verified(model: &Model, backup: &BackupRecord) -> Text {
    match backup.verified_at_ms {
        0 => dim("not yet"),
        at_ms => good(symbol::GOOD) + plain(format!(" {}", time::clock_or_day(model.now_ms, at_ms))),
    }
}

/// The revoked values that whoever has the backup and its key can still read.
fn revoked(model: &Model, backup: &BackupRecord, list: fn(&[String]) -> String) -> Text {
    if !model.has_all_records() {
        return dim("unknown");
    }
    let mut seen = BTreeSet::new();
    let contained =
        model.screen_cache.revoked.iter().filter(|it| it.stored.contains(&backup.index) && seen.insert(&it.name));
    let names: Vec<String> = contained.map(|value| value.name.clone()).collect();
    if names.is_empty() { dim("none") } else { warning(format!("{} {}", symbol::WARNING, list(&names))) }
}

fn first_and_count(names: &[String]) -> String {
    match names {
        [first, others @ ..] if others.len() > 1 => format!("{first} and {} more", format::number(others.len())),
        _ => copies::list(names),
    }
}

fn table(model: &Model) -> Table<'_> {
    let rows = || all(model).map(|backup| Row::new(key(backup), &backup.file).at(backup.at_ms)).collect();
    let (columns, cells) = Columns::<BackupRecord>::new()
        .with(Column::new("CREATED"), |backup| plain(time::day_and_minute(backup.at_ms)).by_time(backup.at_ms))
        .with(Column::new("FILE").optional(1), |backup| {
            plain(backups::file(backup).rsplit('/').next().unwrap_or_default())
        })
        .with(Column::new("ON").optional(2), |backup| plain(&backup.hostname))
        .with(Column::new("SIZE").right_aligned().optional(4), |backup| {
            plain(format::size(backup.bytes)).by_number(backup.bytes)
        })
        .with(Column::new("BY").optional(3), |backup| plain(by(model, backup)))
        .with(Column::new("VERIFIED"), |backup| verified(model, backup).by_time(backup.verified_at_ms))
        .with(Column::new("REVOKED VALUES"), |backup| revoked(model, backup, first_and_count))
        .split();
    Table::new(columns, rows, move |key| of_key(model, key).map(&cells))
        .or_empty("without a backup, a lost cluster cannot be restored: press n to create one")
}

/// The schedule.
fn remarks(model: &Model, width: usize) -> Vec<Text> {
    let schedule = model.cluster.monitoring.as_ref().and_then(|monitoring| monitoring.backup_schedule.as_ref());
    let mut remarks: Vec<Text> = vec![match schedule {
        Some(schedule) => accent(symbol::RENEWED) + plain(format!(" {}", backups::schedule(schedule))),
        None => hint("no backups are scheduled: press e to set a schedule"),
    }];
    if let Some(due) = due::of_backups(&model.cluster).filter(|due| due.at_ms > model.now_ms) {
        remarks.push(dim(format!("  the next backup is due {}", time::relative(model.now_ms, due.at_ms))));
    }
    if let Some(schedule) = schedule.filter(|schedule| !schedule.error.is_empty()) {
        let text = format!("{} the last backup failed: {}", symbol::WARNING, schedule.error);
        remarks.extend(wrap(&text, width).into_iter().map(warning));
    }
    remarks
}

fn details(model: &Model, backup: &BackupRecord) -> Details {
    let unverified = if backup.verified_at_ms == 0 { "; press v to verify it with its passphrase or key" } else { "" };
    let facts = vec![
        ("file", plain(backups::place(backup)) + dim(format!(", {}", format::size(backup.bytes)))),
        ("created", when(model, backup.at_ms) + plain(format!(", by {}", by(model, backup)))),
        ("revoked values", revoked(model, backup, |names| names.join(", "))),
        ("verified", verified(model, backup) + dim(unverified)),
        ("restore", dim("$ ") + plain("wardroom backup restore FILE") + dim(", on a machine without a cluster")),
    ];
    Details::new(format!("Backup from {}", time::day_and_minute(backup.at_ms)), facts)
}
