//! Draws the times along a time line that ends now.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_view::time::{self, DAY};

use crate::model::ListId;
use crate::screens::Canvas;
use crate::widgets::{Text, dim, to_u16};

/// The least distance between two labels.
const STEP: usize = 16;
const NOW: &str = "now";
/// Below this length, minutes would not tell the labels apart.
const SECONDS_BELOW_MS: i64 = 15 * 60_000;

/// Draws the axis into these columns of a line.
pub fn draw(canvas: &mut Canvas<'_>, place: Range<u16>, y: u16, period: &Range<i64>) {
    canvas.text((place.start, y), to_u16(place.len()), labels(period, place.len()));
}

/// Draws the axis on a line, at the time line of a list that this frame has drawn.
pub fn of_list(canvas: &mut Canvas<'_>, y: u16, id: ListId, period: &Range<i64>) {
    if let Some(place) = canvas.geometry.viewports.get(&id).and_then(|viewport| viewport.columns.time_line.clone()) {
        draw(canvas, place, y, period);
    }
}

/// Draws the axis in place of the heading of the time line. `area` is that of the list with its title.
pub fn over_heading(canvas: &mut Canvas<'_>, area: Rect, id: ListId, period: &Range<i64>) {
    of_list(canvas, area.y + 1, id, period);
}

/// Each label begins at the cell of its time.
pub fn labels(period: &Range<i64>, width: usize) -> Text {
    let length_ms = period.end.saturating_sub(period.start);
    let label = match length_ms {
        ..SECONDS_BELOW_MS => time::clock,
        SECONDS_BELOW_MS..DAY => time::minute,
        _ if length_ms < 10 * DAY => time::day_and_minute,
        _ => time::day,
    };
    let end = width.saturating_sub(NOW.len());
    let mut text = Text::default();
    let mut previous = String::new();
    for cell in (0..end).step_by(STEP) {
        let offset_ms = i128::from(length_ms) * cell as i128 / (width as i128 - 1);
        let words = label(period.start.saturating_add(i64::try_from(offset_ms).unwrap_or(0)));
        if words != previous && cell + words.len() + 2 <= end {
            text = text.padded(cell) + dim(&words);
        }
        previous = words;
    }
    text.padded(end) + dim(NOW)
}
