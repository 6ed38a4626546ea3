//! Draws how long each manager's disk takes to sync, and what is stored on it.

use ratatui::layout::Rect;
use wardroom_view::format;
use wardroom_view::managers::Manager;

use crate::rows::lists::cluster::raft::logs::Logs;
use crate::rows::lists::cluster::raft::{disk_status, sync_time};
use crate::screens::Canvas;
use crate::theme::Tone;
use crate::widgets::{Column, Text, bad, bar, dim, plain, table};

const BAR: usize = 20;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, logs: &Logs<'_>) {
    let note = dim("a manager confirms an entry only after its disk has synced");
    let inner = canvas.section(area, "Disks", note, false);
    let disks = logs.all.iter().filter_map(|log| disk_status(&log.manager));
    let slowest_us = disks.map(|disk| disk.fsync_p99_us).max().unwrap_or(0);
    let columns = [
        Column::new("MANAGER"),
        Column::new("MEDIAN SYNC"),
        Column::new("99% WITHIN").optional(1),
        Column::new("LOG").optional(2),
        Column::new("SNAPSHOT").optional(3),
    ];
    let rows: Vec<Vec<Text>> = logs.all.iter().map(|log| row(&log.manager, slowest_us)).collect();
    table::draw(canvas, inner, &columns, &rows);
}

/// All bars have the same scale.
fn row(manager: &Manager<'_>, slowest_us: u64) -> Vec<Text> {
    let name = plain(&manager.node.hostname);
    let (Some(status), Some(disk)) = (manager.status, disk_status(manager)) else { return vec![name, dim("unknown")] };
    let size = plain(format::size(disk.bytes));
    vec![
        name,
        bar(disk.fsync_p50_us, slowest_us, BAR, Tone::Good) + plain(format!("  {}", sync_time(disk.fsync_p50_us))),
        plain(sync_time(disk.fsync_p99_us)),
        if status.is_disk_full { size + bad(", disk almost full") } else { size },
        match status.snapshot_index {
            0 => dim("none yet"),
            index => plain(format!("up to entry {}", format::number(index))),
        },
    ]
}
