//! Draws the latest changes, elections and failures.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::v1::AuditRecord;
use wardroom_api::{CONFIG, SOURCE};
use wardroom_view::history::index;
use wardroom_view::{format, history, time};

use crate::model::Model;
use crate::model::activity::RepeatedFailure;
use crate::rows::lists::monitoring::audit;
use crate::screens::Canvas;
use crate::theme::symbol;
use crate::widgets::{Column, Text, accent, bad, dim, plain, strong, table};

/// Changes that are further apart are not one line.
const NEIGHBOURS_MS: i64 = 5 * 60_000;
/// The actions whose neighbouring records are one line even if their objects differ: `created 16 secrets`.
const COUNTED: [(&str, &str, &str); 6] = [
    ("secret.create", "created", "secret"),
    ("secret.remove", "removed", "secret"),
    ("secret.revoke", "revoked", "secret"),
    ("secret.rotate", "rotated", "secret"),
    ("service.create", "created", "service"),
    ("service.remove", "removed", "service"),
];

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let inner = canvas.section(area, "Latest", Text::default(), false);
    let rows = events(model, usize::from(inner.height));
    table::draw(canvas, inner, &vec![Column::untitled(); 3], &rows);
}

/// The audit records of changes, newest first, without the receipts and other routine that follow from them.
fn changes(model: &Model) -> impl Iterator<Item = &AuditRecord> {
    model.records().rev().filter(|record| !index::is_routine(record) && !model.is_before_lesson(record.index))
}

/// The verb and the noun with which such records are counted. Configs and sources are stored as secrets, but are none.
fn counted_as(record: &AuditRecord) -> Option<(&'static str, &'static str)> {
    if record.outcome != "ok" || record.object.starts_with(CONFIG) || record.object.starts_with(SOURCE) {
        return None;
    }
    COUNTED.iter().find(|(action, ..)| *action == record.action).map(|(_, verb, noun)| (*verb, *noun))
}

fn are_one_line(newer: &AuditRecord, older: &AuditRecord) -> bool {
    let is_alike = (&newer.actor, &newer.action, &newer.outcome) == (&older.actor, &older.action, &older.outcome);
    let is_equal = (&newer.object, &newer.detail) == (&older.object, &older.detail);
    is_alike
        && newer.at_ms.saturating_sub(older.at_ms) <= NEIGHBOURS_MS
        && (is_equal || (counted_as(newer).is_some() && counted_as(older).is_some()))
}

/// The records of the newest lines, newest first.
fn runs(model: &Model, most: usize) -> Vec<Vec<&AuditRecord>> {
    let mut runs: Vec<Vec<&AuditRecord>> = Vec::new();
    for record in changes(model) {
        let is_full = runs.len() == most;
        match runs.last_mut() {
            Some(run) if run.last().is_some_and(|newer| are_one_line(newer, record)) => run.push(record),
            _ if is_full => break,
            _ => runs.push(vec![record]),
        }
    }
    runs
}

fn describe(model: &Model, run: &[&AuditRecord]) -> Text {
    let newest = run[0];
    let Some((verb, noun)) = counted_as(newest).filter(|_| run.len() > 1) else {
        return audit::sentence(model, newest) + times(run.len());
    };
    let objects: BTreeSet<&str> = run.iter().map(|record| record.object_name()).collect();
    let verb = plain(format!("{verb} "));
    match Vec::from_iter(objects).as_slice() {
        [only] => verb + strong(*only) + times(run.len()),
        [one, other] => verb + strong(*one) + plain(" and ") + strong(*other),
        several if is_cut_off(model, run) => verb + plain("at least ") + strong(format::count(several.len(), noun)),
        several => verb + strong(format::count(several.len(), noun)),
    }
}

/// Whether the run begins with the oldest record that is known, so that there may have been more.
fn is_cut_off(model: &Model, run: &[&AuditRecord]) -> bool {
    let (Some(oldest), Some(first)) = (model.records().next(), run.last()) else { return false };
    oldest.sequence > 1 && oldest.sequence == first.sequence
}

fn times(count: usize) -> Text {
    if count == 1 { Text::default() } else { dim(format!(" {} times", format::number(count))) }
}

/// The newest changes, elections and failures of tasks, as cells.
fn events(model: &Model, room: usize) -> Vec<Vec<Text>> {
    let view = &model.cluster;
    let mut events: Vec<(i64, &str, Text)> = Vec::new();
    for run in runs(model, room) {
        events.push((run[0].at_ms, history::who(view, &run[0].actor), describe(model, &run)));
    }
    for term in history::leader_terms(view) {
        let what = format!(" {} was elected for term {}", view.hostname(&term.leader), term.term);
        events.push((term.from_ms, "cluster", accent(symbol::LEADER) + plain(what)));
    }
    for RepeatedFailure { newest, times: count } in model.activity.repeated() {
        let task = format::with_hostnames(view, &newest.task);
        let what = bad(format!("{task} failed")) + times(count) + bad(format!(": {}", newest.why));
        events.push((newest.at_ms, view.hostname(&newest.node_id), what));
    }
    events.sort_by_key(|(at_ms, ..)| std::cmp::Reverse(*at_ms));
    events.truncate(room);
    let when = |at_ms| dim(time::clock_or_day(model.now_ms, at_ms));
    events.into_iter().map(|(at_ms, who, what)| vec![when(at_ms), plain(who), what]).collect()
}
