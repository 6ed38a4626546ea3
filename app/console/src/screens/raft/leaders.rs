//! Draws who was the leader when, on a time line for each manager, and why the leader changed.

use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_api::RaftRole;
use wardroom_view::history::{self, LeaderTerm, TermCause};
use wardroom_view::managers::Manager;
use wardroom_view::time;

use super::term_tone;
use crate::model::Model;
use crate::rows::lists::cluster::raft::logs::Logs;
use crate::screens::Canvas;
use crate::screens::charts::axis;
use crate::screens::parts::layout::{
    BLANK_LINE, COLUMN_GAP, MARGIN, TITLE_HEIGHT, blank_line_if, width_from, wrap_width,
};
use crate::theme::{Tone, symbol};
use crate::widgets::{Text, bad, below, dim, plain, strong, styled, to_u16, warning};

/// Each Raft term is drawn at least this wide on the time line, so that a short term is visible next to one that lasted
/// for days.
const MIN_TERM_WIDTH: u16 = 3;
/// The "Leaders" section asks for space to list at most this many elections below its time lines.
const MAX_ELECTIONS: u16 = 4;
/// The minimum width of the column of manager names, which is the width of the title `Leaders`. The time axis may be
/// drawn on the title line, and must not overwrite the title.
const MIN_NAME_WIDTH: u16 = 7;
const MAX_NAME_WIDTH: u16 = 22;

/// The height of the "Leaders" section with only its title, a line for each manager, and one for the latest election.
fn compact_height(manager_count: u16) -> u16 {
    TITLE_HEIGHT + manager_count + 1
}

/// The preferred height of the "Leaders" section, which shows who was the Raft leader when.
pub fn height(model: &Model, manager_count: u16, is_spacious: bool) -> u16 {
    let term_count = to_u16(history::leader_terms(&model.cluster).len());
    if term_count == 0 {
        TITLE_HEIGHT + 1
    } else if is_spacious {
        TITLE_HEIGHT + BLANK_LINE + manager_count + axis::HEIGHT + BLANK_LINE + term_count.min(MAX_ELECTIONS)
    } else {
        compact_height(manager_count)
    }
}

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs<'_>) {
    let mut terms = history::leader_terms(&model.cluster);
    // A lost leader's term is taken to end with its last status report, but an idle leader may have sent that long
    // before it failed. If the console itself saw the leader disappear, that time is more accurate.
    if let Some(last_term) = terms.last_mut()
        && last_term.until_ms.is_some()
        && let Some(failed_at_ms) = model.leadership.gone_since_ms
    {
        last_term.until_ms = Some(failed_at_ms);
    }

    let widest_name = logs.all.iter().map(|log| plain(&log.manager.node.hostname).width()).max().unwrap_or(0);
    let name_width = to_u16(widest_name).clamp(MIN_NAME_WIDTH, MAX_NAME_WIDTH);
    let timeline_x = area.x + MARGIN + name_width + COLUMN_GAP;
    let Some(timeline) = Timeline::new(&terms, timeline_x, width_from(area, timeline_x), model.now_ms) else {
        let inner = canvas.section(area, "Leaders", Text::default());
        canvas.lines(inner, [dim("no known elections yet")]);
        return;
    };

    let manager_count = to_u16(logs.all.len());
    let is_axis_in_title = area.height == compact_height(manager_count);
    let start_time = time::clock_or_day(model.now_ms, timeline.terms[0].from_ms);
    let note = if is_axis_in_title { Text::default() } else { dim(format!("since {start_time}")) };
    let mut free_area = canvas.section(area, "Leaders", note);
    if is_axis_in_title {
        timeline.draw_axis(canvas, area.y);
    }

    // The time lines are only drawn if they leave a line for the latest election.
    if free_area.height > manager_count {
        let spare_lines = area.height.saturating_sub(compact_height(manager_count));
        let has_axis = spare_lines >= axis::HEIGHT;
        let has_gap_below = spare_lines >= axis::HEIGHT + BLANK_LINE;
        let has_gap_above = spare_lines >= axis::HEIGHT + 2 * BLANK_LINE;
        free_area = below(free_area, blank_line_if(has_gap_above));
        for (y, log) in (free_area.y..).zip(&logs.all) {
            canvas.text((free_area.x + MARGIN, y), name_width, log.manager.node.hostname.as_str());
            timeline.draw_manager(canvas, y, &log.manager);
        }
        free_area = below(free_area, manager_count);
        if has_axis {
            timeline.draw_axis(canvas, free_area.y);
            free_area = below(free_area, axis::HEIGHT + blank_line_if(has_gap_below));
        }
    }
    draw_elections(canvas, free_area, model, &terms);
}

/// Draws a line for each election, newest first, with the time for which the cluster had no leader if that fits.
fn draw_elections(canvas: &mut Canvas<'_>, area: Rect, model: &Model, terms: &[LeaderTerm]) {
    let newest_indexes = (0..terms.len()).rev().take(area.height.into());
    let mut lines: Vec<Text> =
        newest_indexes.map(|index| describe_election(model, &terms[index], terms[..index].last())).collect();
    let widest_line = lines.iter().map(Text::width).max().unwrap_or(0);
    for (line, term) in lines.iter_mut().zip(terms.iter().rev()) {
        let outage = dim("   no leader for ") + plain(time::precise_duration(term.gap_ms));
        if term.gap_ms > 0 && widest_line + outage.width() <= wrap_width(area) {
            *line = std::mem::take(line).padded(widest_line) + outage;
        }
    }
    canvas.lines(area, lines);
}

/// Maps the most recent Raft terms to x coordinates. Each term gets a minimum width, and the remaining width is shared
/// in proportion to the terms' durations.
struct Timeline<'a> {
    terms: &'a [LeaderTerm],
    /// The x coordinate at which each term starts, followed by the x coordinate just after the end of the time line.
    term_edges_x: Vec<u16>,
    now_ms: i64,
}

impl<'a> Timeline<'a> {
    /// Lays out as many of the newest terms as fit into `width` columns, starting at `x`. Returns `None` if there are
    /// no terms, or not even one fits.
    fn new(all_terms: &'a [LeaderTerm], x: u16, width: u16, now_ms: i64) -> Option<Self> {
        let max_terms = usize::from(width / MIN_TERM_WIDTH);
        let terms = &all_terms[all_terms.len().saturating_sub(max_terms)..];
        let start_ms = terms.first()?.from_ms;
        let proportional_width = width - to_u16(terms.len()) * MIN_TERM_WIDTH;

        let mut term_edges_x = Vec::new();
        for (index, term) in terms.iter().enumerate() {
            let fixed_offset = to_u16(index) * MIN_TERM_WIDTH;
            let proportional_offset = scale_to_columns(term.from_ms - start_ms, now_ms - start_ms, proportional_width);
            term_edges_x.push(x + fixed_offset + proportional_offset);
        }
        term_edges_x.push(x + width);
        // The times of the elections come from the clocks of different managers, so they may be out of order.
        term_edges_x.sort_unstable();
        Some(Self { terms, term_edges_x, now_ms })
    }

    fn start_x(&self) -> u16 {
        self.term_edges_x[0]
    }

    fn end_x(&self) -> u16 {
        self.term_edges_x[self.terms.len()]
    }

    /// Returns the x coordinate of the time `at_ms` on the time line.
    fn x_at(&self, at_ms: i64) -> u16 {
        let Some(index) = self.terms.iter().rposition(|term| term.from_ms <= at_ms) else { return self.start_x() };
        let from_ms = self.terms[index].from_ms;
        let until_ms = match self.terms.get(index + 1) {
            Some(next_term) => next_term.from_ms,
            None => self.now_ms,
        };
        let term_width = self.term_edges_x[index + 1] - self.term_edges_x[index];
        let last_column = term_width.saturating_sub(1);
        self.term_edges_x[index] + scale_to_columns(at_ms - from_ms, until_ms - from_ms, last_column)
    }

    /// Returns the x coordinate from which an unreachable manager's time line is drawn dashed.
    ///
    /// If the manager was the leader, it failed when its term ended. For any other manager, the time of the failure is
    /// unknown, so only the last column is dashed.
    fn unreachable_from_x(&self, manager: &Manager<'_>) -> u16 {
        if let Some(status) = manager.status
            && status.raft_role() == Some(RaftRole::Leader)
            && let Some(term) = self.terms.iter().rfind(|term| term.term == status.term)
        {
            return self.x_at(term.until_ms.unwrap_or(self.now_ms));
        }
        self.end_x() - 1
    }

    /// Draws a manager's time line, with a bar for each term in which it was the leader.
    fn draw_manager(&self, canvas: &mut Canvas<'_>, y: u16, manager: &Manager<'_>) {
        fill_columns(canvas, self.start_x()..self.end_x(), y, symbol::EMPTY, Tone::Line);
        if manager.unreachable_reason.is_some() {
            fill_columns(canvas, self.unreachable_from_x(manager)..self.end_x(), y, symbol::BROKEN_RULE, Tone::Line);
        }
        for (index, term) in self.terms.iter().enumerate() {
            if term.leader == manager.node.id {
                self.draw_term(canvas, y, index);
            }
        }
    }

    /// Draws the bar of one term. It starts with a marker for the election, and its end shows how the term has ended.
    fn draw_term(&self, canvas: &mut Canvas<'_>, y: u16, index: usize) {
        let term = &self.terms[index];
        let tone = term_tone(Some(term.term));
        let first_x = self.term_edges_x[index];
        let last_x = match term.until_ms {
            Some(until_ms) => self.x_at(until_ms).max(first_x + 1),
            None => self.end_x() - 1,
        };
        fill_columns(canvas, first_x..last_x, y, symbol::FULL, tone);
        // The oldest known term has no cause, and so gets no marker for its election.
        if term.cause.is_some() {
            canvas.text((first_x, y), 1, warning(symbol::KEY));
        }

        let next_term = self.terms.get(index + 1);
        let was_leader_lost = match next_term {
            Some(next_term) => next_term.cause == Some(TermCause::LeaderLost),
            // If even the newest term has ended, its leader is gone and no successor is elected yet.
            None => term.until_ms.is_some(),
        };
        let end_marker = if was_leader_lost {
            bad(symbol::BAD)
        } else if next_term.is_some() {
            styled(symbol::END.to_string(), tone)
        } else {
            styled(symbol::NOW.to_string(), tone)
        };
        canvas.text((last_x, y), 1, end_marker);
    }

    /// Labels each election with its time, from right to left. A label is skipped if it would overlap a newer one.
    fn draw_axis(&self, canvas: &mut Canvas<'_>, y: u16) {
        let mut occupied_from_x =
            canvas.text_right_aligned((self.start_x(), y), self.end_x() - self.start_x(), dim(" now"));
        for (term, x) in self.terms.iter().zip(&self.term_edges_x).rev() {
            let time = time::clock_or_day(self.now_ms, term.from_ms);
            if x + to_u16(time.len()) <= occupied_from_x {
                // The label starts one column early, so that the time after its leading space is at `x`.
                let label = format!(" {time} ");
                occupied_from_x = x - 1;
                canvas.text((occupied_from_x, y), to_u16(label.len()), dim(label));
            }
        }
    }
}

fn fill_columns(canvas: &mut Canvas<'_>, columns: Range<u16>, y: u16, glyph: char, tone: Tone) {
    canvas.text((columns.start, y), to_u16(columns.len()), styled(glyph.to_string().repeat(columns.len()), tone));
}

/// Converts the fraction `part / whole` into a number of columns between 0 and `width`.
fn scale_to_columns(part: i64, whole: i64, width: u16) -> u16 {
    let columns = i128::from(part.clamp(0, whole.max(0))) * i128::from(width) / i128::from(whole.max(1));
    u16::try_from(columns).unwrap_or(width)
}

/// Says who won a term, and why there was an election.
fn describe_election(model: &Model, term: &LeaderTerm, previous_term: Option<&LeaderTerm>) -> Text {
    let view = &model.cluster;
    let event = match previous_term {
        None => "was elected".to_owned(),
        Some(previous) if previous.term == term.term => "resumed after an outage".to_owned(),
        Some(previous) if previous.leader == term.leader => "was elected again".to_owned(),
        Some(previous) if term.cause == Some(TermCause::LeaderLost) => {
            format!("was elected to replace {}", view.hostname(&previous.leader))
        }
        Some(previous) => format!("took over when {} was asked to step down", view.hostname(&previous.leader)),
    };
    let number = styled(format!("term {:<3} ", term.term), term_tone(Some(term.term)));
    number + strong(view.hostname(&term.leader)) + plain(format!(" {event}"))
}
