//! Draws the last hour of a node as a line: when it was up, down or drained, and when it was the leader.

use std::ops::Range;

use wardroom_api::audit::{Event, transitions};
use wardroom_api::v1::{Availability, Node, NodeState};
use wardroom_view::history::LeaderTerm;
use wardroom_view::members;

use crate::model::Model;
use crate::model::records::OlderRecords;
use crate::model::screen_cache::{NodeChange, ScreenCache};
use crate::model::size::WIDE;
use crate::rows::lists::monitoring::audit;
use crate::rows::lists::services::tasks::recent_period;
use crate::theme::{Tone, symbol};
use crate::widgets::text::Track;
use crate::widgets::{Text, accent, bad, dim, good, line, warning};

/// The character with which the time line is filled while the node is drained.
const DRAINED: char = '░';

/// Collects from the recent audit records when each node's state and availability changed.
pub fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let start_ms = recent_period(model).start;
    let recent_records = model.records().rev().take_while(|record| record.at_ms >= start_ms);
    for record in recent_records.filter(|record| audit::has_succeeded(record)) {
        match record.action.as_str() {
            "node.state" => {
                let was_down = matches!(record.event(), Some(Event::NodeState { from: "down", .. }));
                let change = NodeChange { at_ms: record.at_ms, was_in_state: was_down };
                screen_cache.outages.entry(record.object.clone()).or_default().push(change);
            }
            "node.availability" => {
                let was_drained = transitions(&record.detail).any(|(from, _)| from == "drain");
                let change = NodeChange { at_ms: record.at_ms, was_in_state: was_drained };
                screen_cache.availability_changes.entry(record.object.clone()).or_default().push(change);
            }
            _ => {}
        }
    }
}

/// Explains the symbols of the time line. The legend is empty on a narrow screen.
pub fn legend(model: &Model) -> Text {
    if model.size.width < WIDE {
        return Text::default();
    }
    let entries = [
        (good(symbol::FULL.to_string()), "up"),
        (accent(format!("{}{}", symbol::LEADER, symbol::FULL)), "leader"),
        (bad(symbol::BROKEN_RULE.to_string()), "down"),
        (warning(DRAINED.to_string()), "drained"),
        (line(symbol::EMPTY.to_string()), "not recorded"),
    ];
    let texts = entries.into_iter().map(|(symbol, label)| symbol + dim(format!(" {label}")));
    texts.reduce(|legend, entry| legend + "   ".into() + entry).unwrap_or_default()
}

/// Draws a node's last hour as a time line: when it was up, drained, the leader, or down. These are painted over each
/// other in that order, so that even a short outage stays visible.
pub fn time_line(model: &Model, node: &Node, terms: &[LeaderTerm], width: usize) -> Text {
    let period = recent_period(model);
    let lifetime = period.start.max(node.created_at_ms)..period.end;
    let recorded_period = complete_records_since_ms(model).max(lifetime.start)..lifetime.end;
    let mut track = Track::new(period, width);

    // Whatever is not painted over stays marked as "not recorded".
    track.fill(lifetime.clone(), symbol::EMPTY, Tone::Line);
    if matches!(node.state(), NodeState::Ready | NodeState::Down) || members::is_disconnected(node) {
        let start_ms = state_known_since_ms(model, node).max(lifetime.start);
        track.fill(start_ms..lifetime.end, symbol::FULL, Tone::Good);
    }

    let availability_changes =
        model.screen_cache.availability_changes.get(&node.hostname).map_or_default(Vec::as_slice);
    let is_drained = node.availability() == Availability::Drain;
    for drain in periods_in_state(is_drained, availability_changes, recorded_period.clone()) {
        track.fill(drain, DRAINED, Tone::Warning);
    }

    for term in terms.iter().filter(|term| term.leader == node.id) {
        let until_ms = term.until_ms.or(model.leadership.gone_since_ms).unwrap_or(lifetime.end);
        if until_ms >= lifetime.start {
            track.fill(term.from_ms..until_ms, symbol::FULL, Tone::Accent);
            track.mark(term.from_ms.max(lifetime.start), symbol::LEADER, Tone::Accent);
        }
    }

    draw_outages(&mut track, model, node, recorded_period);
    track.text()
}

/// Draws the node's past outages within `recorded_period`, which ends now, and its current outage if it has one.
fn draw_outages(track: &mut Track, model: &Model, node: &Node, recorded_period: Range<i64>) {
    let end_ms = recorded_period.end;
    let changes = model.screen_cache.outages.get(&node.hostname).map_or_default(Vec::as_slice);
    // Leave out the current outage, which is drawn below from the node's present state.
    for outage in periods_in_state(false, changes, recorded_period) {
        track.fill(outage, symbol::BROKEN_RULE, Tone::Bad);
    }
    if let Some(since_ms) = unreachable_since_ms(node) {
        track.fill(since_ms..end_ms, symbol::BROKEN_RULE, Tone::Bad);
    } else if members::is_node_unreachable(&model.cluster, node) {
        // The start of this outage is unknown, so it fills only the last cell.
        track.fill(end_ms..end_ms, symbol::BROKEN_RULE, Tone::Bad);
    }
}

/// Returns the time at which the node became unreachable, or `None` if it is reachable or the time is unknown. The
/// cluster records it only for nodes that run tasks.
pub fn unreachable_since_ms(node: &Node) -> Option<i64> {
    (members::is_down(node) || members::is_disconnected(node)).then_some(node.state_since_ms)
}

/// Returns the time from which the console knows whether the node was up or down. Only nodes that run tasks send
/// heartbeats, so for a manager that runs no tasks, this is the present moment.
fn state_known_since_ms(model: &Model, node: &Node) -> i64 {
    if !node.runs_tasks {
        return model.now_ms;
    }
    // The node itself tells since when it has been in its present state, and the records tell of earlier changes.
    node.state_since_ms.min(complete_records_since_ms(model))
}

/// Returns the time since which the console has every audit record. Of the time before, it has only some records.
fn complete_records_since_ms(model: &Model) -> i64 {
    let records_with_gaps =
        if let OlderRecords::Read(read) = &model.older_records { read.count_before_last_gap } else { 0 };
    match model.records().nth(records_with_gaps) {
        Some(record) => record.at_ms,
        None => model.now_ms,
    }
}

/// Returns the parts of `period` during which a node was in some state, such as drained. It works backwards from the
/// current state through `changes`, which must be sorted newest first.
fn periods_in_state(is_in_state_now: bool, changes: &[NodeChange], period: Range<i64>) -> Vec<Range<i64>> {
    let mut periods = Vec::new();
    let mut is_in_state = is_in_state_now;
    let mut until_ms = period.end;
    for change in changes.iter().take_while(|change| change.at_ms >= period.start) {
        if is_in_state {
            periods.push(change.at_ms..until_ms);
        }
        // Step back to the time before the change.
        is_in_state = change.was_in_state;
        until_ms = change.at_ms;
    }
    if is_in_state {
        periods.push(period.start..until_ms);
    }
    periods
}
