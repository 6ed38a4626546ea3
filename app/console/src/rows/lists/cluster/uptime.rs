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
use crate::rows::lists::services::tasks::recent_period;
use crate::theme::{Tone, symbol};
use crate::widgets::text::Track;
use crate::widgets::{Text, accent, bad, dim, good, line, warning};

const DRAINED: char = '░';

pub fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let start_ms = recent_period(model).start;
    let recent = model.records().rev().take_while(|record| record.at_ms >= start_ms);
    for record in recent.filter(|record| record.outcome == "ok") {
        let (changes, was_so) = match record.action.as_str() {
            "node.state" => {
                (&mut screen_cache.outages, matches!(record.event(), Some(Event::NodeState { from: "down", .. })))
            }
            "node.availability" => {
                (&mut screen_cache.drains, transitions(&record.detail).any(|(from, _)| from == "drain"))
            }
            _ => continue,
        };
        changes.entry(record.object.clone()).or_default().push(NodeChange { at_ms: record.at_ms, was_so });
    }
}

pub fn legend(model: &Model) -> Text {
    if model.size.width < WIDE {
        return Text::default();
    }
    let items = [
        (good(symbol::FULL.to_string()), "up"),
        (accent(format!("{}{}", symbol::LEADER, symbol::FULL)), "leader"),
        (bad(symbol::BROKEN_RULE.to_string()), "down"),
        (warning(DRAINED.to_string()), "drained"),
        (line(symbol::EMPTY.to_string()), "not recorded"),
    ];
    let items = items.into_iter().map(|(symbol, word)| symbol + dim(format!(" {word}")));
    items.reduce(|all, item| all + "   ".into() + item).unwrap_or_default()
}

/// What is drawn later covers the rest, so that a short outage keeps its cell.
pub fn time_line(model: &Model, node: &Node, terms: &[LeaderTerm], width: usize) -> Text {
    let view = &model.cluster;
    let period = recent_period(model);
    let life = period.start.max(node.created_at_ms)..period.end;
    let mut track = Track::new(period.clone(), width);
    track.fill(life.clone(), symbol::EMPTY, Tone::Line);
    let known_ms = known_since_ms(model, node).max(life.start);
    if matches!(node.state(), NodeState::Ready | NodeState::Down) {
        track.fill(known_ms..life.end, symbol::FULL, Tone::Good);
    }
    let drains = model.screen_cache.drains.get(&node.hostname).map_or(&[][..], Vec::as_slice);
    let on_record = chain_start_ms(model).max(life.start)..life.end;
    for times in periods(node.availability() == Availability::Drain, drains, on_record.clone()) {
        track.fill(times, DRAINED, Tone::Warning);
    }
    for term in terms.iter().filter(|term| term.leader == node.id) {
        let until_ms = term.until_ms.unwrap_or(life.end);
        if until_ms >= life.start {
            track.fill(term.from_ms..until_ms, symbol::FULL, Tone::Accent);
            track.mark(term.from_ms.max(life.start), symbol::LEADER, Tone::Accent);
        }
    }
    let outages = model.screen_cache.outages.get(&node.hostname).map_or(&[][..], Vec::as_slice);
    for times in periods(false, outages, on_record) {
        track.fill(times, symbol::BROKEN_RULE, Tone::Bad);
    }
    if let Some(since_ms) = unreachable_since_ms(model, node) {
        track.fill(since_ms..life.end, symbol::BROKEN_RULE, Tone::Bad);
    } else if members::is_node_unreachable(view, node) {
        track.fill(life.end..life.end, symbol::BROKEN_RULE, Tone::Bad);
    }
    track.text()
}

/// Since when a node does not answer, if that is known.
pub fn unreachable_since_ms(model: &Model, node: &Node) -> Option<i64> {
    if members::is_down(node) {
        return Some(node.state_since_ms);
    }
    model.cluster.lost_managers.get(&node.id)?;
    Some(model.cluster.managers.get(&node.id)?.at_ms).filter(|at_ms| *at_ms > 0)
}

/// Only a node that runs tasks sends heartbeats, so no outage of another manager is on record.
fn known_since_ms(model: &Model, node: &Node) -> i64 {
    if !node.runs_tasks {
        return model.now_ms;
    }
    node.state_since_ms.min(chain_start_ms(model))
}

/// Since when the console has every audit record.
fn chain_start_ms(model: &Model) -> i64 {
    let with_gaps = if let OlderRecords::Read(read) = &model.older_records { read.earlier } else { 0 };
    model.records().nth(with_gaps).map_or(model.now_ms, |record| record.at_ms)
}

/// The times within `known` at which a condition held. `changes` are newest first.
fn periods(holds_now: bool, changes: &[NodeChange], known: Range<i64>) -> Vec<Range<i64>> {
    let mut periods = Vec::new();
    let (mut holds, mut until_ms) = (holds_now, known.end);
    for change in changes.iter().take_while(|change| change.at_ms >= known.start) {
        if holds {
            periods.push(change.at_ms..until_ms);
        }
        (holds, until_ms) = (change.was_so, change.at_ms);
    }
    if holds {
        periods.push(known.start..until_ms);
    }
    periods
}
