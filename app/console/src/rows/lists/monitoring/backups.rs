//! Builds the rows of the backups that are on record, newest first.

use wardroom_api::v1::BackupRecord;
use wardroom_view::{backups, format, history, time};

use crate::model::Model;
use crate::rows::{Row, Table, cells};
use crate::theme::sign;
use crate::widgets::{Column, Text, dim, good, plain};

/// A scheduled backup and an admin's may be of the same state.
fn key(backup: &BackupRecord) -> String {
    format!("{}/{}", backup.index, backup.at_ms)
}

fn all(model: &Model) -> impl Iterator<Item = &BackupRecord> {
    model.cluster.monitoring.iter().flat_map(|monitoring| monitoring.backups.iter().rev())
}

pub fn of_key<'a>(model: &'a Model, wanted: &str) -> Option<&'a BackupRecord> {
    all(model).find(|backup| key(backup) == wanted)
}

pub fn by(model: &Model, backup: &BackupRecord) -> String {
    if backup.scheduled { "the schedule".to_owned() } else { history::who(&model.cluster, &backup.by).to_owned() }
}

pub fn verified(model: &Model, backup: &BackupRecord) -> Text {
    match backup.verified_at_ms {
        0 => dim("not yet"),
        at_ms => good(sign::GOOD) + plain(format!(" {}", time::clock_or_day(model.now_ms, at_ms))),
    }
}

pub fn table(model: &Model) -> Table<'_> {
    let rows = || all(model).map(|backup| Row::new(key(backup), &backup.file).at(backup.at_ms)).collect();
    let cells = |key: &str| {
        let backup = of_key(model, key)?;
        Some(cells![
            plain(time::day_and_minute(backup.at_ms)).by_time(backup.at_ms),
            plain(backups::file(backup).rsplit('/').next().unwrap_or_default()),
            plain(&backup.hostname),
            plain(format::size(backup.bytes)).by_number(backup.bytes),
            plain(by(model, backup)),
            verified(model, backup).by_time(backup.verified_at_ms),
        ])
    };
    let columns = [
        Column::new("MADE"),
        Column::new("FILE"),
        Column::new("ON").optional(1),
        Column::new("SIZE").right_aligned().optional(3),
        Column::new("BY").optional(2),
        Column::new("VERIFIED"),
    ];
    Table::new(columns, rows, cells)
        .or_empty("no backup is on record; without one, a lost cluster is gone: n makes one")
}
