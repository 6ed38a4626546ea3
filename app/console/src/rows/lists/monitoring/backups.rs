//! Describes the list of the backups that are on record, newest first.

use std::collections::BTreeSet;

use wardroom_api::v1::BackupRecord;
use wardroom_view::{backups, copies, due, format, history, time};

use crate::input::char_key;
use crate::model::{Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::details::{Details, date_and_age};
use crate::rows::{Columns, Description, Row, Table};
use crate::theme::symbol;
use crate::widgets::text::Hint;
use crate::widgets::{Column, Text, accent, dim, good, plain, warning, wrap};

pub static BACKUPS: Description = Description {
    tabs: &[Tab::new(1, "Backups", ScreenId::Backups).noun("backup").requires(|cluster| cluster.has_backups)],
    gather: |model, screen_cache| screen_cache.revoked_values = backups::revoked_values(model.records()),
    follows_records: true,
    needs_older_records: true,
    remarks: Some(remarks),
    select: |model, row| {
        row.backup = find_backup(model, row.key);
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

/// Returns the key of a backup's row. It includes the time, because two backups can be taken at the same Raft index.
fn row_key(backup: &BackupRecord) -> String {
    format!("{}/{}", backup.index, backup.at_ms)
}

/// Returns the recorded backups, newest first.
pub fn newest_first(model: &Model) -> impl Iterator<Item = &BackupRecord> {
    let backups: &[BackupRecord] = match &model.cluster.monitoring {
        Some(monitoring) => &monitoring.backups,
        None => &[],
    };
    backups.iter().rev()
}

fn find_backup<'a>(model: &'a Model, key: &str) -> Option<&'a BackupRecord> {
    newest_first(model).find(|backup| row_key(backup) == key)
}

fn creator(model: &Model, backup: &BackupRecord) -> String {
    if backup.scheduled {
        "the schedule".to_owned()
    } else {
        history::actor_name(&model.cluster, &backup.by).to_owned()
    }
}

fn verified_text(model: &Model, backup: &BackupRecord) -> Text {
    match backup.verified_at_ms {
        0 => dim("not yet"),
        at_ms => good(symbol::GOOD) + plain(format!(" {}", time::clock_or_day(model.now_ms, at_ms))),
    }
}

/// Lists the revoked values that the backup still contains. Anyone who has the backup and its key can read them.
/// `format_names` joins their names into one text.
fn revoked_values_text(model: &Model, backup: &BackupRecord, format_names: fn(&[String]) -> String) -> Text {
    if !model.has_all_records() {
        return dim("unknown");
    }
    let mut seen_names = BTreeSet::new();
    let mut names = Vec::new();
    for value in &model.screen_cache.revoked_values {
        // A backup is the state at one Raft index, and `stored_indexes` is the range in which the state had the value.
        let is_in_backup = value.stored_indexes.contains(&backup.index);
        if is_in_backup && seen_names.insert(&value.name) {
            names.push(value.name.clone());
        }
    }
    if names.is_empty() { dim("none") } else { warning(format!("{} {}", symbol::WARNING, format_names(&names))) }
}

/// Shortens a list of names. One or two names are shown in full, and more become `db_password and 2 more`.
fn abbreviate_names(names: &[String]) -> String {
    match names {
        [first, others @ ..] if others.len() > 1 => format!("{first} and {} more", format::number(others.len())),
        _ => copies::abbreviated_list(names),
    }
}

fn rows(model: &Model) -> Vec<Row<'_>> {
    newest_first(model).map(|backup| Row::new(row_key(backup), &backup.file).with_sort_time(backup.at_ms)).collect()
}

fn table(model: &Model) -> Table<'_> {
    let (columns, cells) = Columns::<BackupRecord>::new()
        .with(Column::new("CREATED"), |backup| plain(time::day_and_minute(backup.at_ms)).by_time(backup.at_ms))
        .with(Column::new("FILE").optional(1), |backup| {
            plain(backups::destination(backup).rsplit('/').next().unwrap_or_default())
        })
        .with(Column::new("ON").optional(2), |backup| plain(&backup.hostname))
        .with(Column::new("SIZE").right_aligned().optional(4), |backup| {
            plain(format::size(backup.bytes)).by_number(backup.bytes)
        })
        .with(Column::new("BY").optional(3), |backup| plain(creator(model, backup)))
        .with(Column::new("VERIFIED"), |backup| verified_text(model, backup).by_time(backup.verified_at_ms))
        .with(Column::new("REVOKED VALUES"), |backup| revoked_values_text(model, backup, abbreviate_names))
        .into_columns_and_cell_builder();
    Table::new(columns, || rows(model), move |key| find_backup(model, key).map(&cells)).with_empty_hint(
        "without a backup, a lost cluster cannot be restored",
        'n',
        "to create one",
    )
}

/// Returns the lines below the table: the backup schedule, the next backup and the last failure.
fn remarks(model: &Model, width: usize) -> Vec<Text> {
    let schedule = model.cluster.monitoring.as_ref().and_then(|monitoring| monitoring.backup_schedule.as_ref());
    let mut remarks: Vec<Text> = vec![match schedule {
        Some(schedule) => accent(symbol::RENEWED) + plain(format!(" {}", backups::describe_schedule(schedule))),
        None => Hint::with_key("no backups are scheduled", 'e', "to set a schedule").styled(),
    }];
    if let Some(due) = due::next_backup(&model.cluster)
        && due.at_ms > model.now_ms
    {
        remarks.push(dim(format!("  the next backup is due {}", time::relative(model.now_ms, due.at_ms))));
    }
    if let Some(schedule) = schedule
        && !schedule.error.is_empty()
    {
        let text = format!("{} the last backup failed: {}", symbol::WARNING, schedule.error);
        remarks.extend(wrap(&text, width).into_iter().map(warning));
    }
    remarks
}

fn details(model: &Model, backup: &BackupRecord) -> Details {
    let verify_hint = if backup.verified_at_ms == 0 { "; press v to verify it with its passphrase or key" } else { "" };
    let properties = vec![
        ("file", plain(backups::location(backup)) + dim(format!(", {}", format::size(backup.bytes)))),
        ("created", date_and_age(model, backup.at_ms) + plain(format!(", by {}", creator(model, backup)))),
        ("revoked values", revoked_values_text(model, backup, |names| names.join(", "))),
        ("verified", verified_text(model, backup) + dim(verify_hint)),
        ("restore", dim("$ ") + plain("wardroom backup restore FILE") + dim(", on a machine without a cluster")),
    ];
    Details::new(format!("Backup from {}", time::day_and_minute(backup.at_ms)), properties)
}
