//! Draws the audit records by day, newest first, below a chart of their number over time.

use ratatui::layout::Rect;
use wardroom_view::time;
use wardroom_view::{Capabilities, format};

use super::Canvas;
use super::parts::list;
use crate::model::records::OlderRecords;
use crate::model::screen_cache::{AuditCount, AuditStep};
use crate::model::size::WIDEST;
use crate::model::{AuditView, ListId, Model, ScreenId};
use crate::rows::lists::monitoring::audit::{self, Search};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, below, dim, good, line, strong, styled, to_u16, warning};

/// The lines that are left for the selected record on a high screen.
const SELECTED: u16 = 9;
/// The columns of one bar of the chart, with its gap.
const BAR_WIDTH: u16 = 3;
const BARS_PER_LABEL: i64 = 6;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(records) = model.list(ListId::Audit) else { return };
    let table = audit::table(model);
    let note = match Search::new(records.filter.text(), model.now_ms).mistake {
        Some(mistake) if model.overlay.is_none() => warning(mistake.to_string()),
        _ if records.filter.is_empty() => chain(model),
        _ => list::condition(records, &table.columns),
    };
    let mut inner = canvas.section(area, "Audit", note, true);
    let views_end = views(canvas, inner, model);
    let height = (area.height / 9).min(5);
    if height > 0 {
        let chart = Chart::of(model, inner.width.saturating_sub(2) / BAR_WIDTH);
        let room = inner.right().saturating_sub(views_end + 1);
        if chart.legend().width() <= usize::from(room) {
            canvas.right((views_end, inner.y), room, chart.legend());
        }
        chart.draw(canvas, Rect { height, ..below(inner, 1) });
        // The axis, and on a high screen an empty line.
        inner = below(inner, height + 1 + u16::from(height > 2));
    }
    inner = below(inner, 1);
    if model.size.width < WIDEST && inner.height > 2 * SELECTED {
        inner.height -= SELECTED;
    }
    list::draw_body(canvas, inner, model, ListId::Audit, &table);
}

/// How many records there are, and whether each contains the hash of the one before it.
fn chain(model: &Model) -> Text {
    let older = if let OlderRecords::Read(read) = &model.older_records { Some(read) } else { None };
    if let Some(record) = model.broken_record.or(older.and_then(|read| read.broken)) {
        return bad(format!("{} the hash chain is broken at record {record}", symbol::BAD));
    }
    let known = model.record_count();
    match (&model.older_records, older.map_or(0, |read| read.earlier)) {
        (OlderRecords::Failed(cause), _) => {
            warning(format!("only the newest {} loaded: {cause}", format::number(known)))
        }
        _ if !model.has_all_records() => dim(format!("{} loaded, loading older ones", format::count(known, "record"))),
        _ if !Capabilities::of(&model.cluster).chains_audit_records => {
            dim(format!("{}; Docker's admins can change them", format::count(known, "record")))
        }
        (_, 0) => good(symbol::GOOD) + dim(format!(" {}, hash chain intact", format::count(known, "record"))),
        (_, earlier) => {
            let chained = format::count(known - earlier, "chained record");
            good(symbol::GOOD) + dim(format!(" {chained}, and {}", format::count(earlier, "earlier change")))
        }
    }
}

/// Draws which records are listed, as a choice. Returns the column after it.
fn views(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> u16 {
    let right = area.right().saturating_sub(1);
    let mut x = area.x + 1;
    for view in AuditView::ALL {
        let screen = ScreenId::Audit(view);
        if area.height == 0 || !screen.exists_on(&model.cluster) {
            continue;
        }
        let name = match view {
            AuditView::People => "changes",
            AuditView::Everything => "everything",
            AuditView::Refused => "refused",
        };
        let text = if *model.screen() == screen {
            accent(symbol::GOOD) + strong(format!(" {name}"))
        } else {
            dim(format!("{} {name}", symbol::WAITING))
        };
        let end = canvas.text((x, area.y), right.saturating_sub(x), text);
        canvas.geometry.tabs.push((Rect::new(x, area.y, end - x, 1), screen));
        x = end + 3;
    }
    x
}

/// The bars that the chart shows, oldest first.
struct Chart {
    step: AuditStep,
    bars: Vec<Bar>,
    selected_ms: Option<i64>,
    /// The number of records of the highest bar.
    most: usize,
}

struct Bar {
    start_ms: i64,
    /// `None` for a time whose records the console does not have.
    count: Option<AuditCount>,
}

impl Chart {
    /// It ends now, or so many pages earlier that it has the selected record.
    fn of(model: &Model, length: u16) -> Self {
        let step = model.screen_cache.audit_step;
        let length = i64::from(length.max(1));
        let selected = model.selected(ListId::Audit).and_then(|key| model.record_of(key));
        let selected_ms = selected.map(|record| step.start_of(record.at_ms));
        let now_ms = step.start_of(model.now_ms).max(selected_ms.unwrap_or(0));
        let page_ms = length * step.ms();
        let last_ms = now_ms - (now_ms - selected_ms.unwrap_or(now_ms)) / page_ms * page_ms;
        let known_from_ms = match model.records().next() {
            Some(oldest) if oldest.sequence > 1 => step.start_of(oldest.at_ms),
            _ => i64::MIN,
        };
        let bar = |steps_before: i64| {
            let start_ms = last_ms - steps_before * step.ms();
            let count = model.screen_cache.audit_counts.get(&start_ms).copied();
            Bar { start_ms, count: if start_ms < known_from_ms { count } else { Some(count.unwrap_or_default()) } }
        };
        let bars: Vec<Bar> = (0..length).rev().map(bar).collect();
        let most = bars.iter().filter_map(|bar| bar.count).map(|count| count.records).max().unwrap_or(0);
        Self { step, bars, selected_ms, most }
    }

    fn legend(&self) -> Text {
        match self.most {
            0 => dim("no record in this period"),
            most => dim(format!("records per {}, up to {}", self.step.words(), format::number(most))),
        }
    }

    /// Draws the bars into the area, and the axis below it.
    fn draw(&self, canvas: &mut Canvas<'_>, area: Rect) {
        let right = area.right().saturating_sub(1);
        for (at, bar) in self.bars.iter().enumerate() {
            let x = area.x + 1 + to_u16(at) * BAR_WIDTH;
            self.draw_bar(canvas, Rect { x, width: BAR_WIDTH - 1, ..area }, bar);
            if bar.start_ms / self.step.ms() % BARS_PER_LABEL != 0 {
                continue;
            }
            let is_midnight = time::midnight(bar.start_ms) == bar.start_ms;
            let label = match self.step {
                _ if is_midnight => strong(time::day(bar.start_ms)),
                AuditStep::TenSeconds => dim(time::clock(bar.start_ms)),
                _ => dim(time::minute(bar.start_ms)),
            };
            if x + to_u16(label.width()) <= right {
                canvas.text((x, area.bottom()), right - x, label);
            }
        }
    }

    fn draw_bar(&self, canvas: &mut Canvas<'_>, area: Rect, bar: &Bar) {
        let Some(count) = bar.count else { return };
        let level = |eighths: usize| symbol::LEVELS[eighths.min(8) - 1].to_string().repeat(area.width.into());
        if count.records == 0 {
            canvas.text((area.x, area.bottom() - 1), area.width, line(level(1)));
            return;
        }
        let tone = match count {
            _ if self.selected_ms == Some(bar.start_ms) => Tone::Accent,
            AuditCount { has_problem: true, .. } => Tone::Warning,
            _ => Tone::Dim,
        };
        // One eighth is the line of a time without a record.
        let eighths = (count.records * 8 * usize::from(area.height)).div_ceil(self.most).max(2);
        for (y, below) in (area.y..area.bottom()).rev().zip((0..eighths).step_by(8)) {
            canvas.text((area.x, y), area.width, styled(level(eighths - below), tone));
        }
    }
}
