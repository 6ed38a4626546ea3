//! Draws the receivers of alerts, the way to them, and what each of them has got.

use std::cmp::Reverse;
use std::ops::Range;

use ratatui::layout::Rect;
use wardroom_api::v1::{Finding, Monitoring, Receiver, Severity};
use wardroom_spec::duration;
use wardroom_view::attention::{Check, mute_of};
use wardroom_view::order::Natural;
use wardroom_view::{format, time};

use super::axis;
use super::diagram::{Station, chain};
use crate::model::{ListId, Model};
use crate::rows::lists::services::tasks::recent_period;
use crate::rows::{lists, selection};
use crate::screens::Canvas;
use crate::screens::parts::details;
use crate::screens::parts::list;
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, Track, dots};
use crate::widgets::{Border, Column, Text, below, dim, good, line, plain, styled, table, to_u16, warning};

/// The most findings on the time line.
const FINDINGS_MAX: usize = 6;
const WAITING_DOTS: usize = 4;
/// The room for the notes after the strips.
const NOTE_WIDTH: usize = 18;
const GOAL_WIDTH: u16 = 60;
const RECEIVER_KINDS: [(&str, &str); 4] = [
    ("Slack", "a message in a channel"),
    ("Alertmanager", "an alert, routed by Alertmanager"),
    ("webhook", "a JSON request to any HTTP address"),
    ("hook", "your own program, which the leader runs"),
];

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    list::draw_alone(canvas, area, model);
    let Some(monitoring) = &model.cluster.monitoring else { return };
    let rest = below(canvas.unused(area), 1);
    let mut rest = below(route(canvas, rest, monitoring, model.now_ms), 1);
    if monitoring.receivers.is_empty() {
        rest = current_findings(canvas, rest, model);
        rest = receiver_kinds(canvas, rest);
    } else if rest.height >= 4 {
        strips(canvas, rest, model, monitoring);
        rest = below(canvas.unused(area), 1);
        let row = selection::of(model);
        // The row says all about a receiver that works.
        let is_fine = row.receiver.is_some_and(|receiver| receiver.error.is_empty() && receiver.dropped == 0);
        if let Some(facts) = selection::details(model).filter(|_| !is_fine) {
            rest = details::draw(canvas, rest, &facts);
        }
        rest = messages(canvas, rest, model, monitoring);
        rest = current_findings(canvas, rest, model);
    }
    watched(canvas, rest, model);
}

/// Draws the way of an alert from the checks to the receivers. Returns the area below.
fn route(canvas: &mut Canvas<'_>, area: Rect, monitoring: &Monitoring, now_ms: i64) -> Rect {
    let findings = match sent_findings(monitoring, now_ms).count() {
        0 => good(symbol::GOOD) + plain(" nothing to send"),
        count => warning(symbol::WARNING) + plain(format!(" {}", format::count(count, "finding"))),
    };
    let all = monitoring.receivers.len();
    let failing = monitoring.receivers.iter().filter(|receiver| !receiver.error.is_empty()).count();
    let broken = |text: String| {
        Station::new("receivers", warning(format!("{} {text}", symbol::WARNING)))
            .bordered(Border::Broken(Tone::Warning))
    };
    let receivers = match monitoring.receivers.as_slice() {
        [] => broken("none".to_owned()),
        _ if failing > 0 => broken(format!("{failing} of {all} failing")),
        [only] => Station::new("receivers", plain(&only.name)),
        _ => Station::new("receivers", plain(format::count(all, "receiver"))),
    };
    let leader = Station::new("leader", plain(format!("waits {}", duration::short(monitoring.delay_ms))));
    chain(canvas, area, [Station::new("checks", findings), leader, receivers])
}

/// The findings that cause alerts: the failures and warnings that are not muted.
fn sent_findings(monitoring: &Monitoring, now_ms: i64) -> impl Iterator<Item = &Finding> {
    monitoring.findings.iter().filter(move |finding| {
        matches!(finding.severity(), Severity::Failure | Severity::Warning)
            && mute_of(monitoring, &finding.name, now_ms).is_none()
    })
}

/// Draws the newest messages to all receivers. Returns the area below.
fn messages(canvas: &mut Canvas<'_>, area: Rect, model: &Model, monitoring: &Monitoring) -> Rect {
    let mut all = Vec::new();
    for receiver in &monitoring.receivers {
        all.extend(model.activity.deliveries(&receiver.name).map(|(at_ms, text)| (at_ms, &receiver.name, text)));
    }
    if all.is_empty() || area.height < 2 {
        return area;
    }
    all.sort_by_key(|(at_ms, ..)| Reverse(*at_ms));
    let mut rows = Vec::new();
    for (at_ms, receiver, text) in all.into_iter().take((area.height / 2).into()) {
        rows.push(vec![dim(time::clock_or_day(model.now_ms, at_ms)), plain(receiver), plain(text)]);
    }
    let inner = canvas.section(area, "Messages sent", dim("those that this console has seen"), false);
    table::draw(canvas, inner, &vec![Column::untitled(); 3], &rows);
    below(inner, to_u16(rows.len()) + 1)
}

/// Returns the area below.
fn current_findings(canvas: &mut Canvas<'_>, area: Rect, model: &Model) -> Rect {
    let findings = lists::table(model, ListId::Attention);
    list::draw_static(canvas, area, "What needs attention now", Text::default(), &findings)
}

/// Returns the area below.
fn receiver_kinds(canvas: &mut Canvas<'_>, area: Rect) -> Rect {
    let rows = RECEIVER_KINDS.map(|(kind, effect)| vec![plain(kind), dim(effect)]);
    if usize::from(area.height) <= rows.len() {
        return area;
    }
    let inner = canvas.section(area, "Where alerts can go", Text::default(), false);
    table::draw(canvas, inner, &[Column::untitled(), Column::untitled()], &rows);
    below(inner, to_u16(rows.len()) + 1)
}

/// Draws the goals of the checks, as far as they fit.
fn watched(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    if area.height < 3 {
        return;
    }
    let checks = Check::ALL.iter().filter(|check| check.applies_to(&model.cluster));
    let goals: Vec<Text> = checks.map(|check| line(symbol::NOTHING) + dim(format!(" {}", check.goal()))).collect();
    let across = usize::from(area.width / GOAL_WIDTH).max(1);
    let rows: Vec<Vec<Text>> = goals.chunks(across).take(usize::from(area.height - 1)).map(<[Text]>::to_vec).collect();
    let note = match goals.len() - rows.iter().map(Vec::len).sum::<usize>() {
        0 => Text::default(),
        hidden => dim(format!("{hidden} more in Health")),
    };
    let inner = canvas.section(area, "What should be true, and is checked", note, false);
    table::draw(canvas, inner, &vec![Column::untitled(); across], &rows);
}

fn strips(canvas: &mut Canvas<'_>, area: Rect, model: &Model, monitoring: &Monitoring) {
    let legend = good(symbol::GOOD) + dim(" delivered   ") + warning(symbol::FULL.to_string()) + dim(" open finding");
    let inner = canvas.section(area, "Deliveries", legend, false);
    let period = period(model, monitoring);
    let mut receivers: Vec<&Receiver> = monitoring.receivers.iter().collect();
    receivers.sort_by_key(|receiver| Natural(&receiver.name));
    let mut findings: Vec<&Finding> = sent_findings(monitoring, model.now_ms).collect();
    findings.sort_by_key(|finding| (finding.severity() != Severity::Failure, Reverse(finding.since_ms)));
    let room = usize::from(inner.height.saturating_sub(1));
    let for_findings = room.saturating_sub(receivers.len()).min(FINDINGS_MAX);
    let shown = if findings.len() > for_findings { for_findings.saturating_sub(1) } else { for_findings };
    let others = findings.split_off(shown.min(findings.len()));

    let names = receivers.iter().map(|it| it.name.len()).chain(findings.iter().map(|it| it.name.len()));
    let width = usize::from(inner.width).saturating_sub(names.max().unwrap_or(0) + NOTE_WIDTH + 8).max(10);
    let new_track = || Track::new(period.clone(), width);
    let mut rows: Vec<Vec<Text>> = receivers.iter().map(|it| receiver_strip(model, it, new_track())).collect();
    rows.extend(findings.iter().map(|finding| finding_strip(model, finding, new_track())));
    if !others.is_empty() {
        rows.push(vec![dim(format::count(others.len(), "more finding"))]);
    }
    rows.truncate(room);
    let columns = [Column::untitled(), Column::untitled().time_line(), Column::untitled().optional(1)];
    let layout = table::draw_with(canvas, inner, &columns, &rows, table::Options::default());
    if let Some(place) = layout.time_line {
        axis::draw(canvas, place, inner.y + to_u16(rows.len()), &period);
    }
}

/// At least the last hour, and far enough back for the first event of every receiver.
fn period(model: &Model, monitoring: &Monitoring) -> Range<i64> {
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

fn receiver_strip(model: &Model, receiver: &Receiver, mut track: Track) -> Vec<Text> {
    track.fill(i64::MIN..i64::MAX, symbol::RULE, Tone::Line);
    if !receiver.error.is_empty() {
        track.fill(receiver.failing_since_ms..model.now_ms, symbol::BROKEN_RULE, Tone::Warning);
        track.mark(receiver.failing_since_ms, symbol::BAD, Tone::Bad);
    }
    let mut delivered = 0_usize;
    for (at_ms, _) in model.activity.deliveries(&receiver.name) {
        track.mark(at_ms, symbol::GOOD, Tone::Good);
        delivered += 1;
    }
    let note = match receiver.waiting as usize {
        0 if !receiver.error.is_empty() => warning(format!("{} failing", symbol::WARNING)),
        0 if delivered == 0 => dim("nothing yet"),
        0 => good("none waiting"),
        count => {
            dots(&[Dots { count, symbol: symbol::WAITING, tone: Tone::Warning }], WAITING_DOTS) + warning(" waiting")
        }
    };
    vec![plain(&receiver.name), track.text(), note]
}

fn finding_strip(model: &Model, finding: &Finding, mut track: Track) -> Vec<Text> {
    let tone = if finding.severity() == Severity::Failure { Tone::Bad } else { Tone::Warning };
    track.span(finding.since_ms, None, tone);
    vec![styled(&finding.name, tone), track.text(), dim(format!("for {}", time::age(model.now_ms, finding.since_ms)))]
}
