//! Draws the "Latest" section below the cluster map, which lists recent changes, leader elections and task failures.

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

/// Similar changes are combined into one line, but not if more than this much time lies between them.
const MAX_RUN_GAP_MS: i64 = 5 * 60_000;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let inner = canvas.section(area, "Latest", Text::default());
    let mut rows = Vec::new();
    for Event { at_ms, actor, description } in latest_events(model, inner.height.into()) {
        rows.push(vec![dim(time::clock_or_day(model.now_ms, at_ms)), plain(actor), description]);
    }
    table::draw(canvas, inner, &vec![Column::untitled(); 3], &rows);
}

/// One line of the "Latest" section: a change, a leader election or a task failure.
struct Event<'a> {
    at_ms: i64,
    actor: &'a str,
    description: Text,
}

/// The newest changes, elections and task failures, newest first.
fn latest_events(model: &Model, max_count: usize) -> Vec<Event<'_>> {
    let view = &model.cluster;
    let mut events = Vec::new();
    // A run is a group of similar audit records, newest first, that is shown as one event.
    for run in newest_runs(model, max_count) {
        let actor = history::actor_name(view, &run[0].actor);
        events.push(Event { at_ms: run[0].at_ms, actor, description: describe_run(model, &run) });
    }
    let mut previous_term = None;
    for term in history::leader_terms(view) {
        let verb = if previous_term.replace(term.term) == Some(term.term) { "resumed" } else { "was elected for" };
        let text = format!(" {} {verb} term {}", view.hostname(&term.leader), term.term);
        events.push(Event { at_ms: term.from_ms, actor: "cluster", description: accent(symbol::LEADER) + plain(text) });
    }
    for RepeatedFailure { newest, times } in model.activity.grouped_failures() {
        let task = format::with_hostnames(view, &newest.task);
        let description = bad(format!("{task} failed")) + repetitions(times) + bad(format!(": {}", newest.reason));
        events.push(Event { at_ms: newest.at_ms, actor: view.hostname(&newest.node_id), description });
    }
    events.sort_by_key(|event| std::cmp::Reverse(event.at_ms));
    events.truncate(max_count);
    events
}

/// Returns the audit records of changes, newest first. Routine records, such as a worker's confirmation of a delivery,
/// are skipped, and so is everything from before the current lesson.
fn changes(model: &Model) -> impl Iterator<Item = &AuditRecord> {
    model.records().rev().filter(|record| !index::is_routine(record) && !model.is_before_lesson(record.index))
}

/// Returns the verb and the noun with which several records of this kind can be summed up, as in `created 16 secrets`.
/// Returns `None` if this kind of record must not be combined with records about other objects.
fn summary_verb_and_noun(record: &AuditRecord) -> Option<(&'static str, &'static str)> {
    // Configs and sources are stored as secrets, but must not be counted as secrets.
    if record.outcome != "ok" || record.object.starts_with(CONFIG) || record.object.starts_with(SOURCE) {
        return None;
    }
    match record.action.as_str() {
        "secret.create" => Some(("created", "secret")),
        "secret.remove" => Some(("removed", "secret")),
        "secret.revoke" => Some(("revoked", "secret")),
        "secret.rotate" => Some(("rotated", "secret")),
        "service.create" => Some(("created", "service")),
        "service.remove" => Some(("removed", "service")),
        _ => None,
    }
}

/// Whether two consecutive audit records are similar enough, and close enough in time, to be shown as one line. They
/// must repeat each other, or be of a kind that can be summed up, as in `created 16 secrets`.
fn belong_to_same_run(newer: &AuditRecord, older: &AuditRecord) -> bool {
    let is_same_action = newer.actor == older.actor && newer.action == older.action && newer.outcome == older.outcome;
    if !is_same_action || newer.at_ms.saturating_sub(older.at_ms) > MAX_RUN_GAP_MS {
        return false;
    }
    let is_repetition = newer.object == older.object && newer.detail == older.detail;
    is_repetition || (summary_verb_and_noun(newer).is_some() && summary_verb_and_noun(older).is_some())
}

/// Groups the newest changes into at most `max_count` runs of similar, consecutive records. Each run is shown as one
/// line. Both the runs and their records are ordered newest first.
fn newest_runs(model: &Model, max_count: usize) -> Vec<Vec<&AuditRecord>> {
    let mut runs: Vec<Vec<&AuditRecord>> = Vec::new();
    for record in changes(model) {
        if let Some(run) = runs.last_mut()
            && run.last().is_some_and(|newer| belong_to_same_run(newer, record))
        {
            run.push(record);
        } else if runs.len() < max_count {
            runs.push(vec![record]);
        } else {
            break;
        }
    }
    runs
}

/// Describes a run of similar records in one sentence. Up to two objects are named, and more are counted.
fn describe_run(model: &Model, run: &[&AuditRecord]) -> Text {
    let newest = run[0];
    let (verb, noun) = match summary_verb_and_noun(newest) {
        Some(words) if run.len() > 1 => words,
        _ => return audit::sentence(model, newest) + repetitions(run.len()),
    };
    let objects: BTreeSet<&str> = run.iter().map(|record| record.object_name()).collect();
    let verb = plain(format!("{verb} "));
    match Vec::from_iter(objects).as_slice() {
        [only] => verb + strong(*only) + repetitions(run.len()),
        [first, second] => verb + strong(*first) + plain(" and ") + strong(*second),
        several if may_continue_in_unloaded_records(model, run) => {
            verb + plain("at least ") + strong(format::count(several.len(), noun))
        }
        several => verb + strong(format::count(several.len(), noun)),
    }
}

/// Whether this series of similar audit records may continue among records that the console has not loaded. That is so
/// if it includes the oldest loaded record, and older records exist.
fn may_continue_in_unloaded_records(model: &Model, run: &[&AuditRecord]) -> bool {
    let (Some(oldest_loaded), Some(oldest_in_run)) = (model.records().next(), run.last()) else { return false };
    oldest_loaded.sequence > 1 && oldest_loaded.sequence == oldest_in_run.sequence
}

fn repetitions(count: usize) -> Text {
    if count == 1 { Text::default() } else { dim(format!(" {} times", format::number(count))) }
}
