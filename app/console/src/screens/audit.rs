//! Draws the audit records by day, newest first, below a chart of their number over time.

use ratatui::layout::Rect;
use wardroom_view::time;
use wardroom_view::{Capabilities, format};

use super::Canvas;
use super::charts::axis;
use super::parts::layout::{MARGIN, blank_line_if, content_width, width_from};
use super::parts::list;
use crate::model::records::OlderRecords;
use crate::model::screen_cache::{AuditBarInterval, AuditCount};
use crate::model::size::WIDEST;
use crate::model::{AuditView, ListId, Model, ScreenId};
use crate::rows::lists::monitoring::audit::{self, Search};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, accent, bad, below, dim, good, line, strong, styled, to_u16, warning};

/// The lines that are reserved for the preview of the selected record, if it is drawn below the list.
const PREVIEW_HEIGHT: u16 = 9;
/// The height of the row of radio buttons with which the user chooses between changes, all records and refused calls.
const VIEW_SELECTOR_HEIGHT: u16 = 1;
const VIEW_GAP: u16 = 3;

/// The bar chart takes one line for every this many lines of the screen, up to `MAX_CHART_HEIGHT`.
const SCREEN_LINES_PER_CHART_LINE: u16 = 9;
const MAX_CHART_HEIGHT: u16 = 5;
/// If the bar chart is at least this many lines high, a blank line separates its axis from the list below.
const MIN_CHART_HEIGHT_FOR_GAP: u16 = 3;
const BAR_WIDTH: u16 = 2;
/// The distance from one bar to the next, which leaves one free column between them.
const BAR_PITCH: u16 = BAR_WIDTH + 1;
const BARS_PER_LABEL: i64 = 6;
/// The block characters divide the height of a line into this many levels.
const LEVELS_PER_LINE: usize = symbol::LEVELS.len();

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(records) = model.list(ListId::Audit) else { return };
    let table = audit::table(model);
    // A filter is typed in an overlay. It is incomplete until that closes, so report mistakes only afterwards.
    let note = if let Some(mistake) = Search::new(records.filter.text(), model.now_ms).error
        && model.overlay.is_none()
    {
        warning(mistake.to_string())
    } else if records.filter.is_empty() {
        hash_chain_status(model)
    } else {
        list::settings_note(records, &table.columns)
    };
    let inner = canvas.focused_section(area, "Audit", note);
    let selector_end = draw_view_selector(canvas, inner, model);
    let mut list_area = below(inner, VIEW_SELECTOR_HEIGHT);

    let chart_height = (area.height / SCREEN_LINES_PER_CHART_LINE).min(MAX_CHART_HEIGHT);
    if chart_height > 0 {
        let chart = Chart::new(model, content_width(inner) / BAR_PITCH);
        let legend = chart.legend();
        let legend_width = width_from(inner, selector_end);
        if legend.width() <= usize::from(legend_width) {
            canvas.text_right_aligned((selector_end, inner.y), legend_width, legend);
        }
        chart.draw(canvas, Rect { height: chart_height, ..list_area });
        let gap = blank_line_if(chart_height >= MIN_CHART_HEIGHT_FOR_GAP);
        list_area = below(list_area, chart_height + axis::HEIGHT + gap);
    }

    // The caller draws the preview of the selected record. If it does not fit beside the list, leave space below.
    if model.size.width < WIDEST && list_area.height > 2 * PREVIEW_HEIGHT {
        list_area.height -= PREVIEW_HEIGHT;
    }
    list::draw_body(canvas, list_area, model, ListId::Audit, &table);
}

/// Returns the note in the audit screen's heading. It says how many records are loaded, and whether the hash chain is
/// intact, that is, whether each record contains the hash of the one before it.
fn hash_chain_status(model: &Model) -> Text {
    // The oldest records may have gaps in their sequence numbers, so they cannot be checked as part of the chain.
    let (older_broken_record, unchained_count) = match &model.older_records {
        OlderRecords::Read(older) => (older.broken_record, older.count_before_last_gap),
        _ => (None, 0),
    };
    if let Some(record) = model.broken_record.or(older_broken_record) {
        return bad(format!("{} the hash chain is broken at record {record}", symbol::BAD));
    }

    let record_count = model.record_count();
    if let OlderRecords::Failed(cause) = &model.older_records {
        warning(format!("only the newest {} loaded: {cause}", format::number(record_count)))
    } else if !model.has_all_records() {
        dim(format!("{} loaded, loading older ones", format::count(record_count, "record")))
    } else if !Capabilities::of(&model.cluster).chains_audit_records {
        dim(format!("{}; Docker's admins can change them", format::count(record_count, "record")))
    } else if unchained_count == 0 {
        good(symbol::GOOD) + dim(format!(" {}, hash chain intact", format::count(record_count, "record")))
    } else {
        let chained = format::count(record_count - unchained_count, "chained record");
        good(symbol::GOOD) + dim(format!(" {chained}, and {}", format::count(unchained_count, "earlier change")))
    }
}

/// Draws the radio buttons that choose which records are listed. Returns the column after the last button and its gap.
fn draw_view_selector(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> u16 {
    let mut x = area.x + MARGIN;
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
        let button = if *model.screen() == screen {
            accent(symbol::GOOD) + strong(format!(" {name}"))
        } else {
            dim(format!("{} {name}", symbol::WAITING))
        };
        let end = canvas.text((x, area.y), width_from(area, x), button);
        canvas.geometry.tabs.push((Rect::new(x, area.y, end - x, 1), screen));
        x = end + VIEW_GAP;
    }
    x
}

/// A bar chart of the number of audit records over time.
struct Chart {
    /// The time span of one bar.
    step: AuditBarInterval,
    /// Oldest first.
    bars: Vec<Bar>,
    /// The start time of the bar that contains the selected record.
    selected_ms: Option<i64>,
    /// The number of records in the highest bar.
    max_records: usize,
}

struct Bar {
    start_ms: i64,
    /// The audit records counted in this bar's time interval. `None` if the interval is older than the records that the
    /// console has loaded.
    count: Option<AuditCount>,
}

impl Chart {
    /// Builds a chart of `bar_count` bars that ends now. If the selected record is too old to be in it, the chart
    /// scrolls back in time, a full chart's width at a time, until it contains that record.
    fn new(model: &Model, bar_count: u16) -> Self {
        let step = model.screen_cache.audit_bar_interval;
        let bar_count = i64::from(bar_count.max(1));
        let selected_record = model.selected(ListId::Audit).and_then(|key| model.record_for_row(key));
        let selected_ms = selected_record.map(|record| step.start_of(record.at_ms));

        let mut last_bar_ms = step.start_of(model.now_ms).max(selected_ms.unwrap_or(0));
        if let Some(selected_ms) = selected_ms {
            let page_ms = bar_count * step.ms();
            let pages_back = (last_bar_ms - selected_ms) / page_ms;
            last_bar_ms -= pages_back * page_ms;
        }

        // If the very first record (sequence number 1) is loaded, nothing older exists, so every bar's count is known.
        let loaded_from_ms = match model.records().next() {
            Some(oldest) if oldest.sequence > 1 => step.start_of(oldest.at_ms),
            _ => i64::MIN,
        };
        let mut bars = Vec::new();
        for steps_back in (0..bar_count).rev() {
            let start_ms = last_bar_ms - steps_back * step.ms();
            let mut count = model.screen_cache.audit_counts.get(&start_ms).copied();
            if count.is_none() && start_ms >= loaded_from_ms {
                count = Some(AuditCount::default());
            }
            bars.push(Bar { start_ms, count });
        }

        let max_records = bars.iter().filter_map(|bar| bar.count).map(|count| count.records).max().unwrap_or(0);
        Self { step, bars, selected_ms, max_records }
    }

    fn legend(&self) -> Text {
        if self.max_records == 0 {
            return dim("no record in this period");
        }
        dim(format!("records per {}, up to {}", self.step.label(), format::number(self.max_records)))
    }

    /// Draws the bars into the area, and the axis on the line below it.
    fn draw(&self, canvas: &mut Canvas<'_>, area: Rect) {
        let right = area.right().saturating_sub(MARGIN);
        for (index, bar) in self.bars.iter().enumerate() {
            let x = area.x + MARGIN + to_u16(index) * BAR_PITCH;
            self.draw_bar(canvas, Rect { x, width: BAR_WIDTH, ..area }, bar);

            let has_label = (bar.start_ms / self.step.ms()) % BARS_PER_LABEL == 0;
            if has_label {
                let label = self.axis_label(bar.start_ms);
                if x + to_u16(label.width()) <= right {
                    canvas.text((x, area.bottom()), right - x, label);
                }
            }
        }
    }

    fn axis_label(&self, at_ms: i64) -> Text {
        if time::start_of_day(at_ms) == at_ms {
            strong(time::day(at_ms))
        } else if matches!(self.step, AuditBarInterval::TenSeconds) {
            dim(time::clock(at_ms))
        } else {
            dim(time::hour_and_minute(at_ms))
        }
    }

    /// Draws one bar of the chart, scaled so that the highest bar fills `area`. An interval without records gets a thin
    /// baseline, and one whose records are not loaded stays blank.
    fn draw_bar(&self, canvas: &mut Canvas<'_>, area: Rect, bar: &Bar) {
        const BASELINE_LEVELS: usize = 1;

        let Some(count) = bar.count else { return };
        if count.records == 0 {
            canvas.text((area.x, area.bottom() - 1), area.width, line(bar_segment(BASELINE_LEVELS, area.width)));
            return;
        }
        let tone = if self.selected_ms == Some(bar.start_ms) {
            Tone::Accent
        } else if count.has_problem {
            Tone::Warning
        } else {
            Tone::Dim
        };

        // Even the lowest bar must be higher than the baseline.
        let max_levels = LEVELS_PER_LINE * usize::from(area.height);
        let levels = (count.records * max_levels).div_ceil(self.max_records).max(BASELINE_LEVELS + 1);
        let lines_from_bottom = (area.y..area.bottom()).rev();
        for (y, levels_below) in lines_from_bottom.zip((0..levels).step_by(LEVELS_PER_LINE)) {
            canvas.text((area.x, y), area.width, styled(bar_segment(levels - levels_below, area.width), tone));
        }
    }
}

/// Returns one screen line of a vertical bar, filled from the bottom to `levels` eighths of its height. Larger values
/// fill the line completely.
fn bar_segment(levels: usize, width: u16) -> String {
    symbol::LEVELS[levels.min(LEVELS_PER_LINE) - 1].to_string().repeat(width.into())
}
