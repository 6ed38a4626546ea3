//! Draws the backups, and a time line of what they cover: what has happened after the newest one would be lost.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_api::v1::AuditRecord;
use wardroom_view::{format, history, time};

use super::axis;
use super::diagram::{Station, chain};
use crate::model::{ListId, Model};
use crate::rows::lists::monitoring::{audit, backups};
use crate::rows::selection;
use crate::screens::Canvas;
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::text::Track;
use crate::widgets::{Border, Column, Text, accent, below, dim, good, key, plain, spark, table, to_u16, warning};

/// The lines of the time line with its title, and an empty one above.
const CHART_HEIGHT: u16 = 6;
/// Without a backup, every change is in none. Some examples are enough.
const FIRST_CHANGES: u16 = 8;
const LABEL_WIDTH: usize = 10;
/// How the actions end that change what a backup contains.
const CHANGING: [&str; 7] = [".create", ".add", ".update", ".rotate", ".revoke", ".rm", ".remove"];
/// The lines that the facts about the selected backup need.
const DETAILS_HEIGHT: u16 = 7;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let for_chart = if area.height >= 2 * CHART_HEIGHT + 2 { CHART_HEIGHT } else { 0 };
    list::draw_alone(canvas, Rect { height: area.height - for_chart, ..area }, model);
    let rest = below(canvas.unused(area), 1);
    if model.cluster.monitoring.is_none() || rest.height < CHART_HEIGHT - 1 {
        return;
    }
    let Some(newest_ms) = backups::all(model).map(|backup| backup.at_ms).max() else {
        return without_backup(canvas, rest, model);
    };
    let mut rest = time_line(canvas, rest, model, newest_ms);
    if model.selected(ListId::Backups).is_some() && rest.height >= DETAILS_HEIGHT + 4 {
        rest.height -= DETAILS_HEIGHT;
    }
    uncovered_changes(canvas, rest, model, newest_ms);
}

/// Draws where the way to a restored cluster breaks, and the steps that complete it.
fn without_backup(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let view = &model.cluster;
    let contents = [
        format::count(view.secret_count().saturating_sub(model.secrets.config_count()), "secret"),
        format::count(view.services.len(), "service"),
    ];
    let missing = Border::Broken(Tone::Warning);
    let stations = [
        Station::listing("this cluster", contents.map(plain).into()),
        Station::listing("backup file", vec![warning(format!("{} none", symbol::WARNING)), dim("no changes saved")])
            .bordered(missing),
        Station::listing("after a loss", vec![warning("nothing to restore")]).bordered(missing),
    ];
    let rest = below(chain(canvas, area, stations), 1);
    let steps = [
        (key("n"), "create", "saves the cluster in an encrypted file"),
        (key("v"), "verify", "decrypts the file and shows what it contains"),
        (key("e"), "schedule", "has the leader write backups regularly"),
        (dim("$"), "restore", "wardroom backup restore FILE, on a machine without a cluster"),
    ];
    let rows = steps.map(|(key, step, effect)| vec![key + plain(format!(" {step}")), dim(effect)]);
    let inner = canvas.section(rest, "How to protect the cluster", Text::default(), false);
    table::draw(canvas, inner, &[Column::untitled(), Column::untitled()], &rows);
    let rest = below(inner, to_u16(rows.len()) + 1);
    uncovered_changes(canvas, Rect { height: rest.height.min(FIRST_CHANGES + 1), ..rest }, model, 0);
}

/// The changes among the audit records, newest first.
fn changes(model: &Model) -> impl Iterator<Item = &AuditRecord> {
    let records = model.records().rev();
    records.filter(|record| record.outcome == "ok" && CHANGING.iter().any(|end| record.action.ends_with(end)))
}

/// From a little before the oldest backup until now.
fn period(model: &Model) -> Range<i64> {
    let created_at_ms = model.cluster.cluster.as_ref().map_or(model.now_ms, |cluster| cluster.created_at_ms);
    let oldest_ms = backups::all(model).map(|backup| backup.at_ms).min().unwrap_or(created_at_ms);
    let margin_ms = (model.now_ms.saturating_sub(oldest_ms) / 8).max(time::DAY);
    let start = oldest_ms.saturating_sub(margin_ms).max(created_at_ms).min(oldest_ms);
    start..model.now_ms.max(start + 1)
}

/// Returns the area below.
fn time_line(canvas: &mut Canvas<'_>, area: Rect, model: &Model, newest_ms: i64) -> Rect {
    let note = dim(format!("the newest is from {}", time::relative(model.now_ms, newest_ms.min(model.now_ms))));
    let inner = canvas.section(area, "What the backups cover", note, false);
    let period = period(model);
    let width = usize::from(inner.width.saturating_sub(2)).saturating_sub(LABEL_WIDTH);
    let mut track = Track::new(period.clone(), width);
    track.fill(period.clone(), symbol::UNCOMMITTED.chars().next().unwrap_or(' '), Tone::Warning);
    track.fill(period.start..newest_ms, symbol::FULL, Tone::Good);
    for backup in backups::all(model) {
        track.mark(backup.at_ms, if backup.verified_at_ms > 0 { symbol::GOOD } else { symbol::WAITING }, Tone::Good);
    }
    if let Some(selected) = selection::of(model).backup {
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
    canvas.lines(inner, rows.map(|(label, text)| dim(label).padded(LABEL_WIDTH) + text));
    below(inner, 5)
}

/// The number of changes at each cell of the track. The time before the oldest record that is at hand stays empty.
fn change_bars(model: &Model, track: &Track, period: &Range<i64>, width: usize) -> Text {
    let oldest_ms = model.records().next().map_or(model.now_ms, |record| record.at_ms);
    let mut counts = vec![None; width];
    counts[track.place(oldest_ms)..].fill(Some(0));
    for record in changes(model).filter(|record| record.at_ms >= period.start) {
        if let Some(count) = counts.get_mut(track.place(record.at_ms)) {
            *count = Some(count.unwrap_or(0) + 1);
        }
    }
    spark(&counts, Tone::Accent)
}

fn uncovered_changes(canvas: &mut Canvas<'_>, area: Rect, model: &Model, since_ms: i64) {
    let row = |record: &AuditRecord| {
        let when = dim(time::clock_or_day(model.now_ms, record.at_ms));
        vec![when, plain(history::who(&model.cluster, &record.actor)), audit::sentence(model, record)]
    };
    let uncovered = changes(model).take_while(|record| record.at_ms > since_ms);
    let rows: Vec<Vec<Text>> = uncovered.take(area.height.saturating_sub(1).into()).map(row).collect();
    if !rows.is_empty() {
        let inner = canvas.section(area, "Recent changes that are not backed up", Text::default(), false);
        table::draw(canvas, inner, &[Column::untitled(), Column::untitled().optional(1), Column::untitled()], &rows);
    }
}
