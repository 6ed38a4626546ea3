//! Draws how long each manager's disk takes to sync, and what is stored on it.

use ratatui::layout::Rect;
use wardroom_view::format;
use wardroom_view::managers::Manager;

use crate::rows::lists::cluster::raft::logs::Logs;
use crate::rows::lists::cluster::raft::{disk_status, format_sync_time};
use crate::screens::Canvas;
use crate::theme::Tone;
use crate::widgets::{Column, Text, bad, bar, dim, plain, table};

const BAR_WIDTH: usize = 20;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, logs: &Logs<'_>) {
    let note = dim("a manager confirms an entry only after its disk has synced");
    let inner = canvas.section(area, "Disks", note);
    let disks = logs.all.iter().filter_map(|log| disk_status(&log.manager));
    let slowest_us = disks.map(|disk| disk.fsync_p99_us).max().unwrap_or(0);
    let columns = [
        Column::new("MANAGER"),
        Column::new("MEDIAN SYNC"),
        Column::new("99% WITHIN").optional(1),
        Column::new("LOG").optional(2),
        Column::new("SNAPSHOT").optional(3),
    ];
    let rows: Vec<Vec<Text>> = logs.all.iter().map(|log| disk_cells(&log.manager, slowest_us)).collect();
    table::draw(canvas, inner, &columns, &rows);
}

/// Builds the table row for one manager's disk. The bar for its sync time is scaled so that a full bar means
/// `slowest_us`, which lets the user compare the managers.
fn disk_cells(manager: &Manager<'_>, slowest_us: u64) -> Vec<Text> {
    let name = plain(&manager.node.hostname);
    let (Some(status), Some(disk)) = (manager.status, disk_status(manager)) else { return vec![name, dim("unknown")] };

    let median_bar = bar(disk.fsync_p50_us, slowest_us, BAR_WIDTH, Tone::Good);
    let median = median_bar + plain(format!("  {}", format_sync_time(disk.fsync_p50_us)));
    let mut log_size = plain(format::size(disk.bytes));
    if status.is_disk_full {
        log_size = log_size + bad(", disk almost full");
    }
    let snapshot = match status.snapshot_index {
        0 => dim("none yet"),
        index => plain(format!("up to entry {}", format::number(index))),
    };
    vec![name, median, plain(format_sync_time(disk.fsync_p99_us)), log_size, snapshot]
}
