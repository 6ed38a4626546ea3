//! Draws the audit records by day, newest first, and the selected one in full.

use ratatui::layout::Rect;
use wardroom_view::format;
use wardroom_view::time::{self, DAY};

use super::Canvas;
use super::parts::{list, tabs};
use crate::model::records::OlderRecords;
use crate::model::size::{WIDE, WIDEST};
use crate::model::{ListId, Model};
use crate::rows::lists::monitoring::audit::{self, Search};
use crate::theme::{Tone, sign};
use crate::widgets::{Text, bad, below, dim, good, spark, warning};

/// The lines that are left for the selected record on a high screen.
const SELECTED: u16 = 12;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let Some(records) = model.list(ListId::Audit) else { return };
    let table = audit::table(model);
    let note = match Search::new(records.filter.text(), model.now_ms).mistake {
        Some(mistake) if model.overlay.is_none() => warning(mistake.to_string()),
        _ if records.filter.is_empty() => chain(model),
        _ => list::condition(records, &table.columns),
    };
    let mut inner = tabs::section(canvas, area, model, note, true);
    if let Some(days) = days(model, inner.width.saturating_sub(44)) {
        canvas.lines(inner, [days]);
        inner = below(inner, 1);
    }
    if model.size.width < WIDEST && inner.height > 2 * SELECTED {
        inner.height -= SELECTED;
    }
    list::draw_body(canvas, inner, model, ListId::Audit, &table);
}

/// How many records there are, and whether each contains the hash of the one before it.
fn chain(model: &Model) -> Text {
    let older = if let OlderRecords::Read(read) = &model.older_records { Some(read) } else { None };
    if let Some(record) = model.broken_record.or(older.and_then(|read| read.broken)) {
        return bad(format!("{} the chain is broken at record {record}", sign::BAD));
    }
    let known = model.record_count();
    match (&model.older_records, older.map_or(0, |read| read.earlier)) {
        (OlderRecords::Failed(cause), _) => warning(format!("only the newest {}: {cause}", format::number(known))),
        _ if !model.has_all_records() => dim(format!("{} read, the older ones follow", format::count(known, "record"))),
        // A longer note would hide the names of the other lists.
        (_, earlier) if model.size.width < WIDE => {
            good(sign::GOOD) + dim(format!(" {} chained", format::number(known - earlier)))
        }
        (_, 0) => good(sign::GOOD) + dim(format!(" {}, chained without a gap", format::count(known, "record"))),
        (_, earlier) => {
            let chained = format::count(known - earlier, "chained record");
            good(sign::GOOD) + dim(format!(" {chained}, and {}", format::count(earlier, "earlier change")))
        }
    }
}

/// A bar for each day, if the records are of several days.
fn days(model: &Model, room: u16) -> Option<Text> {
    let per_day = &model.gathered.audit.per_day;
    let today_ms = time::midnight(model.now_ms);
    let first_ms = (*per_day.keys().next()?).max(today_ms - i64::from(room) * DAY);
    let days = (0..).map(|number| first_ms + number * DAY).take_while(|day_ms| *day_ms <= today_ms);
    let counts: Vec<Option<u32>> = days.map(|day_ms| per_day.get(&day_ms).copied()).collect();
    let first = dim(format!("{}  ", time::day(first_ms)));
    (counts.len() > 1).then(|| first + spark(&counts, Tone::Accent) + dim("  today     left, right: a day"))
}
