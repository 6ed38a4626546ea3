//! Draws the Alerts screen: the receivers, the path of an alert to them, and what each receiver has been sent.

use std::cmp::Reverse;
use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_api::v1::{Monitoring, Receiver};
use wardroom_spec::duration;
use wardroom_view::attention::{ClusterFinding, Severity};
use wardroom_view::order::Natural;
use wardroom_view::{format, time};

use super::axis;
use super::diagram::{ChainBox, draw_chain};
use crate::model::Model;
use crate::rows::lists::services::tasks::recent_period;
use crate::rows::selection;
use crate::screens::Canvas;
use crate::screens::parts::layout::{BLANK_LINE, TITLE_HEIGHT, free_space, rows_that_fit};
use crate::screens::parts::{details, list};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, Track, dots};
use crate::widgets::{Border, Column, Text, bad, below, dim, good, plain, styled, table, to_u16, warning};

/// The maximum number of findings (problems found by the health checks) that get a time line in the "Deliveries"
/// section.
const MAX_FINDINGS: usize = 6;
const MAX_WAITING_DOTS: usize = 4;
/// The width reserved for the note, such as `none waiting`, after the time line of the alerts sent to a receiver.
const NOTE_WIDTH: usize = 18;
/// The total width of the margins and column gaps in the table that has a time line for each receiver of alerts.
const TIME_LINE_SPACING: usize = 8;
const MIN_TIME_LINE_WIDTH: usize = 10;
/// The minimum height of the "Deliveries" section: its title, two time lines and an axis.
const MIN_DELIVERIES_HEIGHT: u16 = TITLE_HEIGHT + 2 + axis::HEIGHT;
const RECEIVER_KINDS: [(&str, &str); 4] = [
    ("Slack", "a message in a channel"),
    ("Alertmanager", "an alert, routed by Alertmanager"),
    ("webhook", "a JSON request to any HTTP address"),
    ("hook", "your own program, which the leader runs"),
];

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    list::draw_alone(canvas, area, model);
    let Some(monitoring) = &model.cluster.monitoring else { return };
    let mut free_area = free_space(canvas, area);
    free_area = below(draw_alert_path(canvas, free_area, model, monitoring), BLANK_LINE);

    if monitoring.receivers.is_empty() {
        draw_receiver_kinds(canvas, free_area);
    } else if free_area.height >= MIN_DELIVERIES_HEIGHT {
        draw_deliveries(canvas, free_area, model, monitoring);
        free_area = free_space(canvas, area);
        let selected_receiver = selection::current(model).receiver;
        // Show the selected receiver's details only if it is failing or messages to it were dropped. Otherwise they
        // would just repeat its row.
        let is_healthy = selected_receiver.is_some_and(|receiver| receiver.error.is_empty() && receiver.dropped == 0);
        if !is_healthy && let Some(row_details) = selection::details(model) {
            free_area = details::draw(canvas, free_area, &row_details);
        }
        draw_sent_messages(canvas, free_area, model, monitoring);
    }
}

/// Draws the path of an alert from the checks through the leader to the receivers. Returns the area below.
fn draw_alert_path(canvas: &mut Canvas<'_>, area: Rect, model: &Model, monitoring: &Monitoring) -> Rect {
    let count = plain(format!(" {}", format::count(model.alerting_findings.len(), "finding")));
    let findings = match model.alerting_findings.iter().map(|finding| finding.severity).min() {
        None => good(symbol::GOOD) + plain(" nothing to report"),
        Some(Severity::Failure) => bad(symbol::BAD) + count,
        Some(_) => warning(symbol::WARNING) + count,
    };
    let leader = ChainBox::new("leader", plain(format!("waits {}", duration::format_short(monitoring.delay_ms))));
    draw_chain(canvas, area, [ChainBox::new("checks", findings), leader, receivers_box(&monitoring.receivers)])
}

/// Builds the box for the receivers in the diagram of an alert's path. Its border is dashed if there is no receiver, or
/// if one is failing.
fn receivers_box(receivers: &[Receiver]) -> ChainBox {
    let failing_count = receivers.iter().filter(|receiver| !receiver.error.is_empty()).count();
    let problem = match receivers {
        [] => "none".to_owned(),
        _ if failing_count > 0 => format!("{failing_count} of {} failing", receivers.len()),
        [only] => return ChainBox::new("receivers", plain(&only.name)),
        _ => return ChainBox::new("receivers", plain(format::count(receivers.len(), "receiver"))),
    };
    let text = warning(format!("{} {problem}", symbol::WARNING));
    ChainBox::new("receivers", text).with_border(Border::Broken(Tone::Warning))
}

/// An alert message that was successfully delivered to a receiver, such as a webhook.
struct SentMessage<'a> {
    at_ms: i64,
    receiver: &'a str,
    text: &'a str,
}

/// Draws the newest messages to all receivers.
fn draw_sent_messages(canvas: &mut Canvas<'_>, area: Rect, model: &Model, monitoring: &Monitoring) {
    let mut messages = Vec::new();
    for receiver in &monitoring.receivers {
        for (at_ms, text) in model.activity.deliveries(&receiver.name) {
            messages.push(SentMessage { at_ms, receiver: &receiver.name, text });
        }
    }
    if messages.is_empty() || area.height <= TITLE_HEIGHT {
        return;
    }
    messages.sort_by_key(|message| Reverse(message.at_ms));

    let mut rows = Vec::new();
    for SentMessage { at_ms, receiver, text } in messages.into_iter().take(area.height.into()) {
        rows.push(vec![dim(time::clock_or_day(model.now_ms, at_ms)), plain(receiver), plain(text)]);
    }
    let inner = canvas.section(area, "Messages sent", dim("those that this console has seen"));
    table::draw(canvas, inner, &vec![Column::untitled(); 3], &rows);
}

/// Explains the kinds of receivers, if all of them fit.
fn draw_receiver_kinds(canvas: &mut Canvas<'_>, area: Rect) {
    let rows = RECEIVER_KINDS.map(|(kind, effect)| vec![plain(kind), dim(effect)]);
    if area.height >= TITLE_HEIGHT + to_u16(rows.len()) {
        let inner = canvas.section(area, "Where alerts can go", Text::default());
        table::draw(canvas, inner, &[Column::untitled(), Column::untitled()], &rows);
    }
}

/// Draws a time line for each receiver, and below them time lines for the most important findings.
fn draw_deliveries(canvas: &mut Canvas<'_>, area: Rect, model: &Model, monitoring: &Monitoring) {
    let legend = good(symbol::GOOD) + dim(" delivered   ") + warning(symbol::FULL.to_string()) + dim(" open finding");
    let inner = canvas.section(area, "Deliveries", legend);
    let max_rows = usize::from(inner.height.saturating_sub(axis::HEIGHT));

    let mut receivers: Vec<&Receiver> = monitoring.receivers.iter().collect();
    receivers.sort_by_key(|receiver| Natural(&receiver.name));
    let mut findings = Vec::from_iter(&model.alerting_findings);
    // Failures come before warnings, and newer findings before older ones.
    findings.sort_by_key(|finding| (finding.severity, finding.since_ms > 0, Reverse(finding.since_ms)));
    let rows_for_findings = max_rows.saturating_sub(receivers.len()).min(MAX_FINDINGS);
    let hidden_findings = findings.split_off(rows_that_fit(findings.len(), rows_for_findings));

    let receiver_names = receivers.iter().map(|receiver| &receiver.name);
    let finding_names = findings.iter().map(|finding| &finding.name);
    let name_width = receiver_names.chain(finding_names).map(String::len).max().unwrap_or(0);
    let other_columns_width = name_width + NOTE_WIDTH + TIME_LINE_SPACING;
    let track_width = usize::from(inner.width).saturating_sub(other_columns_width).max(MIN_TIME_LINE_WIDTH);

    let period = deliveries_period(model, monitoring);
    let mut rows = Vec::new();
    for receiver in receivers {
        rows.push(receiver_cells(model, receiver, Track::new(period.clone(), track_width)));
    }
    for finding in findings {
        rows.push(finding_cells(model, finding, Track::new(period.clone(), track_width)));
    }
    if !hidden_findings.is_empty() {
        rows.push(vec![dim(format::count(hidden_findings.len(), "more finding"))]);
    }
    rows.truncate(max_rows);

    let columns = [Column::untitled(), Column::untitled().time_line(), Column::untitled().optional(1)];
    let column_layout = table::draw_with(canvas, inner, &columns, &rows, table::Options::default());
    if let Some(time_line_columns) = column_layout.time_line {
        axis::draw(canvas, time_line_columns, inner.y + to_u16(rows.len()), &period);
    }
}

/// Returns the period that the time lines of alert deliveries cover. It is the last hour, extended back far enough to
/// include the first known delivery or failure of any receiver.
fn deliveries_period(model: &Model, monitoring: &Monitoring) -> Range<i64> {
    let recent = recent_period(model);
    let mut start_ms = recent.start;
    for receiver in &monitoring.receivers {
        if let Some((first_ms, _)) = model.activity.deliveries(&receiver.name).next() {
            start_ms = start_ms.min(first_ms);
        }
        if receiver.failing_since_ms > 0 {
            start_ms = start_ms.min(receiver.failing_since_ms);
        }
    }
    start_ms..recent.end
}

/// Builds a receiver's row in the "Deliveries" section: its name, a time line of its deliveries and failures, and a
/// note about waiting messages. `track` is an empty time line to draw on.
fn receiver_cells(model: &Model, receiver: &Receiver, mut track: Track) -> Vec<Text> {
    let is_failing = !receiver.error.is_empty();
    // The background is a thin rule from edge to edge.
    track.fill(i64::MIN..i64::MAX, symbol::RULE, Tone::Line);
    if is_failing {
        track.fill(receiver.failing_since_ms..model.now_ms, symbol::BROKEN_RULE, Tone::Warning);
        track.mark(receiver.failing_since_ms, symbol::BAD, Tone::Bad);
    }
    let mut has_deliveries = false;
    for (at_ms, _) in model.activity.deliveries(&receiver.name) {
        track.mark(at_ms, symbol::GOOD, Tone::Good);
        has_deliveries = true;
    }

    let note = if receiver.waiting > 0 {
        let waiting = Dots { count: receiver.waiting as usize, symbol: symbol::WAITING, tone: Tone::Warning };
        dots(&[waiting], MAX_WAITING_DOTS) + warning(" waiting")
    } else if is_failing {
        warning(format!("{} failing", symbol::WARNING))
    } else if has_deliveries {
        good("none waiting")
    } else {
        dim("nothing yet")
    };
    vec![plain(&receiver.name), track.text(), note]
}

/// Builds a finding's row in the "Deliveries" section: its name, a bar for how long it has existed, and that duration
/// in words. `track` is an empty time line to draw on.
fn finding_cells(model: &Model, finding: &ClusterFinding, mut track: Track) -> Vec<Text> {
    let tone = if finding.severity == Severity::Failure { Tone::Bad } else { Tone::Warning };
    let (since_ms, note) = match finding.since_ms {
        0 => (model.now_ms, "not recorded yet".to_owned()),
        since_ms => (since_ms, format!("for {}", time::age(model.now_ms, since_ms))),
    };
    track.span(since_ms, None, tone);
    vec![styled(&finding.name, tone), track.text(), dim(note)]
}
