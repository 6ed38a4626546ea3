//! Draws the axis of a time line that ends now.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_view::time::{self, DAY_MS};

use crate::model::ListId;
use crate::screens::Canvas;
use crate::screens::parts::layout::{COLUMN_GAP, TITLE_HEIGHT};
use crate::widgets::{Text, dim, to_u16};

pub const HEIGHT: u16 = 1;
/// The number of columns from the start of one label to the start of the next.
const LABEL_PITCH: usize = 16;
const NOW: &str = "now";
/// If the axis covers less time than this, its labels include seconds. Otherwise neighbouring labels could show the
/// same minute.
const MIN_PERIOD_WITHOUT_SECONDS_MS: i64 = 15 * 60_000;
/// If the axis covers at least this much time, its labels show only the date.
const MIN_PERIOD_WITHOUT_TIMES_MS: i64 = 10 * DAY_MS;

/// Draws the labels of a time axis for `period` into these columns of screen line `y`.
pub fn draw(canvas: &mut Canvas<'_>, columns: Range<u16>, y: u16, period: &Range<i64>) {
    canvas.text((columns.start, y), to_u16(columns.len()), labels(period, columns.len()));
}

/// Draws the axis on line `y`, aligned with the time line column of a list. The list must already be drawn.
pub fn draw_for_list(canvas: &mut Canvas<'_>, y: u16, id: ListId, period: &Range<i64>) {
    if let Some(columns) = canvas.geometry.viewports.get(&id).and_then(|viewport| viewport.columns.time_line.clone()) {
        draw(canvas, columns, y, period);
    }
}

/// Draws the axis in place of the heading of a list's time line column. `list_area` includes the list's title.
pub fn draw_over_heading(canvas: &mut Canvas<'_>, list_area: Rect, id: ListId, period: &Range<i64>) {
    draw_for_list(canvas, list_area.y + TITLE_HEIGHT, id, period);
}

/// Returns the text of a time axis that is `width` columns wide and ends with the word `now`.
///
/// Each label starts at the position of the time that it names. A label is skipped if it repeats the previous one, or
/// if it would come too close to `now`.
pub fn labels(period: &Range<i64>, width: usize) -> Text {
    let length_ms = period.end.saturating_sub(period.start);
    let format_time = match length_ms {
        ..MIN_PERIOD_WITHOUT_SECONDS_MS => time::clock,
        MIN_PERIOD_WITHOUT_SECONDS_MS..DAY_MS => time::hour_and_minute,
        DAY_MS..MIN_PERIOD_WITHOUT_TIMES_MS => time::day_and_minute,
        _ => time::day,
    };

    let now_column = width.saturating_sub(NOW.len());
    let mut text = Text::default();
    let mut previous_label = String::new();
    for column in (0..now_column).step_by(LABEL_PITCH) {
        let last_column = width - 1;
        let offset_ms = i128::from(length_ms) * column as i128 / last_column as i128;
        let label = format_time(period.start.saturating_add(i64::try_from(offset_ms).unwrap_or(0)));
        let fits_before_now = column + label.len() + usize::from(COLUMN_GAP) <= now_column;
        if label != previous_label && fits_before_now {
            text = text.padded(column) + dim(&label);
        }
        previous_label = label;
    }
    text.padded(now_column) + dim(NOW)
}
