//! Draws the backups, and a time line of what they cover. Changes after the newest backup would be lost.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_api::v1::AuditRecord;
use wardroom_view::{format, history, time};

use super::axis;
use super::diagram::{ChainBox, draw_chain};
use crate::model::{ListId, Model};
use crate::rows::lists::monitoring::{audit, backups};
use crate::rows::selection;
use crate::screens::Canvas;
use crate::screens::parts::layout::{BLANK_LINE, TITLE_HEIGHT, first_lines, free_space, wrap_width};
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::text::Track;
use crate::widgets::{Border, Column, Text, accent, below, dim, good, key, plain, sparkline, table, to_u16, warning};

/// The height of the chart: its title, the changes, the backups, the axis and the legend.
const CHART_HEIGHT: u16 = 5;
/// If the screen has at least this many lines, space is reserved for the chart, so that a long list of backups cannot
/// push it off the screen.
const MIN_HEIGHT_TO_RESERVE_CHART: u16 = 14;
/// How many recent changes are listed if the cluster has no backup at all. Every change is unprotected then, so a few
/// examples are enough.
const MAX_CHANGES_WITHOUT_BACKUP: u16 = 8;
/// The width of the labels at the left of the chart.
const LABEL_WIDTH: usize = 10;
/// An audit record whose action ends in one of these suffixes, such as `secret.rotate`, changes data that backups
/// contain.
const CHANGE_SUFFIXES: [&str; 7] = [".create", ".add", ".update", ".rotate", ".revoke", ".rm", ".remove"];
/// The lines that are reserved for the details of the selected backup, provided that `MIN_CHANGES_HEIGHT` lines remain
/// for the list of changes that are not backed up.
const DETAILS_HEIGHT: u16 = 7;
const MIN_CHANGES_HEIGHT: u16 = 4;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let reserved_height = if area.height >= MIN_HEIGHT_TO_RESERVE_CHART { BLANK_LINE + CHART_HEIGHT } else { 0 };
    list::draw_alone(canvas, first_lines(area, area.height - reserved_height), model);
    let free_area = free_space(canvas, area);
    if model.cluster.monitoring.is_none() || free_area.height < CHART_HEIGHT {
        return;
    }
    let Some(newest_ms) = backups::newest_first(model).map(|backup| backup.at_ms).max() else {
        draw_without_backup(canvas, free_area, model);
        return;
    };

    let mut changes_area = draw_chart(canvas, free_area, model, newest_ms);
    // Leave space at the bottom, where the caller draws the details of the selected backup.
    if model.selected(ListId::Backups).is_some() && changes_area.height >= MIN_CHANGES_HEIGHT + DETAILS_HEIGHT {
        changes_area.height -= DETAILS_HEIGHT;
    }
    draw_changes_since(canvas, changes_area, model, newest_ms);
}

/// For a cluster without a backup, shows that nothing could be restored, and lists the steps that protect it.
fn draw_without_backup(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let view = &model.cluster;
    let contents = vec![
        plain(format::count(view.secret_count().saturating_sub(model.secrets.config_count()), "secret")),
        plain(format::count(view.services.len(), "service")),
    ];
    let no_backup = vec![warning(format!("{} none", symbol::WARNING)), dim("no changes saved")];
    let broken_border = Border::Broken(Tone::Warning);
    let boxes = [
        ChainBox::with_lines("this cluster", contents),
        ChainBox::with_lines("backup file", no_backup).with_border(broken_border),
        ChainBox::new("after a loss", warning("nothing to restore")).with_border(broken_border),
    ];
    let steps_area = below(draw_chain(canvas, area, boxes), BLANK_LINE);

    let steps = [
        (key("n"), "create", "saves the cluster in an encrypted file"),
        (key("v"), "verify", "decrypts the file and shows what it contains"),
        (key("e"), "schedule", "has the leader write backups regularly"),
        (dim("$"), "restore", "wardroom backup restore FILE, on a machine without a cluster"),
    ];
    let rows = steps.map(|(key, step, effect)| vec![key + plain(format!(" {step}")), dim(effect)]);
    let inner = canvas.section(steps_area, "How to protect the cluster", Text::default());
    table::draw(canvas, inner, &[Column::untitled(), Column::untitled()], &rows);

    let changes_area = below(inner, to_u16(rows.len()) + BLANK_LINE);
    let changes_area = first_lines(changes_area, TITLE_HEIGHT + MAX_CHANGES_WITHOUT_BACKUP);
    draw_changes_since(canvas, changes_area, model, 0);
}

/// Returns the audit records of successful changes to data that backups contain, such as secrets and services, newest
/// first.
fn changes(model: &Model) -> impl Iterator<Item = &AuditRecord> {
    let successful_records = model.records().rev().filter(|record| record.outcome == "ok");
    successful_records.filter(|record| CHANGE_SUFFIXES.iter().any(|suffix| record.action.ends_with(suffix)))
}

/// Returns the period that the chart of backups covers. It ends now, and starts a little before the oldest backup. That
/// margin is cut short if it would reach back before the cluster was created.
fn chart_period(model: &Model) -> Range<i64> {
    let created_at_ms = match &model.cluster.cluster {
        Some(cluster) => cluster.created_at_ms,
        None => model.now_ms,
    };
    let oldest_ms = backups::newest_first(model).map(|backup| backup.at_ms).min().unwrap_or(created_at_ms);
    let oldest_age_ms = model.now_ms.saturating_sub(oldest_ms);
    let margin_ms = (oldest_age_ms / 8).max(time::DAY_MS);
    let earliest_start_ms = created_at_ms.min(oldest_ms);
    let start_ms = oldest_ms.saturating_sub(margin_ms).max(earliest_start_ms);
    // The period must not be empty, or its time line would have no cells.
    start_ms..model.now_ms.max(start_ms + 1)
}

/// Draws the changes and the backups on a common time line. `newest_ms` is the time of the newest backup. Returns the
/// area below.
fn draw_chart(canvas: &mut Canvas<'_>, area: Rect, model: &Model, newest_ms: i64) -> Rect {
    let note = dim(format!("the newest is from {}", time::relative(model.now_ms, newest_ms.min(model.now_ms))));
    let inner = canvas.section(area, "What the backups cover", note);

    let period = chart_period(model);
    let width = wrap_width(inner).saturating_sub(LABEL_WIDTH);
    let mut track = Track::new(period.clone(), width);
    // Draw the whole period as not backed up, and then overwrite the part up to the newest backup.
    track.fill(period.clone(), symbol::UNCOMMITTED.chars().next().unwrap_or(' '), Tone::Warning);
    track.fill(period.start..newest_ms, symbol::FULL, Tone::Good);
    for backup in backups::newest_first(model) {
        track.mark(backup.at_ms, if backup.verified_at_ms > 0 { symbol::GOOD } else { symbol::WAITING }, Tone::Good);
    }
    if let Some(selected) = selection::current(model).backup {
        track.mark(selected.at_ms, symbol::DOWN, Tone::Accent);
    }

    let mut legend = warning(symbol::UNCOMMITTED) + dim(" not backed up");
    legend = legend + good(format!("   {}", symbol::GOOD)) + dim(" verified");
    legend = legend + good(format!("   {}", symbol::WAITING)) + dim(" not verified");
    legend = legend + accent(format!("   {}", symbol::DOWN)) + dim(" selected");
    let rows = [
        ("changes", change_bars(model, &track, &period, width)),
        ("backups", track.text()),
        ("", axis::labels(&period, width)),
        ("", legend),
    ];
    let used_height = to_u16(rows.len()) + BLANK_LINE;
    canvas.lines(inner, rows.map(|(label, text)| dim(label).padded(LABEL_WIDTH) + text));
    below(inner, used_height)
}

/// Returns a small bar chart of the number of changes, with one bar for each cell of `track`. The chart is blank for
/// the time before the oldest audit record that the console has loaded.
fn change_bars(model: &Model, track: &Track, period: &Range<i64>, width: usize) -> Text {
    let loaded_from_ms = match model.records().next() {
        Some(oldest_record) => oldest_record.at_ms,
        None => model.now_ms,
    };
    let mut counts = vec![None; width];
    counts[track.cell_index(loaded_from_ms)..].fill(Some(0));
    for record in changes(model).filter(|record| record.at_ms >= period.start) {
        if let Some(count) = counts.get_mut(track.cell_index(record.at_ms)) {
            *count = Some(count.unwrap_or(0) + 1);
        }
    }
    sparkline(&counts, Tone::Accent)
}

/// Lists the newest changes that were made after `since_ms`, the time of the last backup, and so are not backed up.
/// Draws nothing if there are none.
fn draw_changes_since(canvas: &mut Canvas<'_>, area: Rect, model: &Model, since_ms: i64) {
    let max_rows = usize::from(area.height.saturating_sub(TITLE_HEIGHT));
    let mut rows = Vec::new();
    for record in changes(model).take_while(|record| record.at_ms > since_ms).take(max_rows) {
        let time = dim(time::clock_or_day(model.now_ms, record.at_ms));
        rows.push(vec![
            time,
            plain(history::actor_name(&model.cluster, &record.actor)),
            audit::sentence(model, record),
        ]);
    }
    if !rows.is_empty() {
        let inner = canvas.section(area, "Recent changes that are not backed up", Text::default());
        table::draw(canvas, inner, &[Column::untitled(), Column::untitled().optional(1), Column::untitled()], &rows);
    }
}
