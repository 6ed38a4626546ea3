//! Describes the list of audit records, newest first. A quick succession of similar records is collapsed into one row
//! that the user can expand.

use std::net::SocketAddr;

use wardroom_api::audit::Outcome;
use wardroom_api::v1::AuditRecord;
use wardroom_commands::nouns::audit::requests::{TermError, Terms};
use wardroom_view::history::{self, index};
use wardroom_view::{format, time};

use crate::input::{Code, char_key, key};
use crate::model::screen_cache::{AuditBarInterval, ScreenCache};
use crate::model::size::WIDE;
use crate::model::{AuditView, Fields, Filter, List, ListId, Model, ScreenId, Tab, group_key};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, Properties, date_and_age, labelled};
use crate::rows::{Description, Row, Selection, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, SafeText, Text, accent, bad, dim, good, plain, strong, styled, warning};

pub static AUDIT: Description = Description {
    tabs: &[
        Tab::new(7, "Audit", ScreenId::Audit(AuditView::People)).noun("audit"),
        Tab::new(7, "Everything", ScreenId::Audit(AuditView::Everything)).unlisted(),
        Tab::new(7, "Refused", ScreenId::Audit(AuditView::Refused))
            .unlisted()
            .requires(|cluster| cluster.has_operators),
    ],
    gather: |model, screen_cache| {
        gather(model, screen_cache);
        count_records_per_bar(model, screen_cache);
    },
    follows_records: true,
    needs_older_records: true,
    set_rows,
    select,
    details,
    actions: &[
        Binding::new("audit-view", &[key(Code::Tab)], Action::NextAuditView)
            .bar("next filter")
            .help("switch the view: changes, all records, refusals"),
        Binding::new("filter", &[char_key('/')], Action::Filter)
            .bar("who=ben since=2d")
            .help("or object=NAME, yesterday"),
        Binding::new("refused", &[char_key('n')], Action::NextRefused)
            .bar("next refusal")
            .help("go to the next refused call (older)"),
        Binding::new("left", &[key(Code::Left)], Action::Left).help("previous day"),
        Binding::new("right", &[key(Code::Right)], Action::Right).help("next day"),
    ],
    ..Description::new(table)
};

/// The list collapses a run of records with the same actor, action and outcome into one row if it is this long.
const SIMILAR_RUN_MIN: usize = 4;
/// Similar audit records are collapsed into one row only if each follows the previous one within this time. Automatic
/// rotations are exempt from this limit.
const SIMILAR_RUN_GAP_MS: i64 = 60_000;
/// The maximum number of related audit records that are listed in the details of a row.
const RECORDS_LISTED: usize = 20;

/// Builds the index of the audit records in the screen cache.
pub fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    screen_cache.audit = index::AuditIndex::build(model.records());
}

/// Counts the audit records in each time interval of the bar chart above the list, and stores the counts in the screen
/// cache. Only records of the chosen view (changes, everything or refused) are counted.
fn count_records_per_bar(model: &Model, screen_cache: &mut ScreenCache) {
    let oldest_ms = model.records().next().map_or_default(|oldest| oldest.at_ms);
    screen_cache.audit_bar_interval = AuditBarInterval::for_history(model.now_ms.saturating_sub(oldest_ms));
    for record in model.records().filter(|record| is_in_view(model, record)) {
        let count =
            screen_cache.audit_counts.entry(screen_cache.audit_bar_interval.start_of(record.at_ms)).or_default();
        count.records += 1;
        count.has_problem |= !has_succeeded(record);
    }
}

/// Whether the record belongs to the view that the user has chosen on the audit screen: changes, everything or refused
/// calls. If the user asks for problems only, that takes precedence.
fn is_in_view(model: &Model, record: &AuditRecord) -> bool {
    if model.problems_only {
        return !has_succeeded(record);
    }
    match model.screen() {
        ScreenId::Audit(AuditView::People) => !index::is_routine(record),
        ScreenId::Audit(AuditView::Refused) => record.is_refusal(),
        _ => true,
    }
}

pub fn has_succeeded(record: &AuditRecord) -> bool {
    record.outcome == Outcome::Ok.as_str()
}

pub fn record_row(record: &AuditRecord) -> Row<'_> {
    Row::new(record.sequence.to_string(), &record.object)
        .with_sort_time(record.at_ms)
        .with_problem_flag(!has_succeeded(record))
}

/// Describes what an audit record says was done, without saying who did it. For example, `rotated db_password to v8`.
pub fn sentence(model: &Model, record: &AuditRecord) -> Text {
    let sentence = history::describe_record(&model.cluster, record);
    let tone = match record.action.as_str() {
        "secret.revoke" | "secret.shred" if has_succeeded(record) => Tone::Bad,
        "secret.rotate" => Tone::Accent,
        _ => Tone::Plain,
    };
    // The suffix may quote the record's stored detail, in which a change is written as `BEFORE -> AFTER`.
    styled(sentence.verb, tone)
        + " ".into()
        + strong(sentence.object)
        + plain(sentence.suffix.replace("->", symbol::TO))
}

/// Describes a record in one line: when it happened, and who did what.
pub fn record_line(model: &Model, record: &AuditRecord) -> Text {
    let who = history::actor_name(&model.cluster, &record.actor);
    dim(format!("{:<8}", time::clock_or_day(model.now_ms, record.at_ms)))
        + plain(format!("  {who} "))
        + sentence(model, record)
}

/// The filter that the user has typed on the audit screen, parsed. It consists of terms such as `who=ben`, which
/// `audit ls --filter` accepts too, and of plain words to search for.
pub struct Search {
    terms: Terms,
    words: Filter,
    /// If a term of the filter has an invalid value, the error to show. Of several errors, only the last is kept.
    pub error: Option<TermError>,
}

impl Search {
    pub fn new(text: &str, now_ms: i64) -> Self {
        let mut terms = Terms::default();
        let mut words = Vec::new();
        let mut last_error = None;
        for term in text.split_whitespace() {
            match terms.add(term, now_ms) {
                // A term that still lacks its name, such as `who=`, is ignored, because the user is typing it.
                Ok(()) | Err(TermError::NoName(_)) => {}
                Err(TermError::Unknown(_)) => words.push(term),
                Err(error) => last_error = Some(error),
            }
        }
        Self { terms, words: Filter::new(&words.join(" ")), error: last_error }
    }

    /// Whether the record passes both parts of the filter: the terms such as `who=ben`, and the plain words.
    fn matches(&self, model: &Model, record: &AuditRecord) -> bool {
        let view = &model.cluster;
        if !self.terms.matches(record, |id| Some(view.nodes.get(id)?.hostname.as_str())) {
            return false;
        }
        if self.words.is_empty() {
            return true;
        }
        let fields = searchable_fields(model, record);
        self.words.passes(|field_name, pattern| fields.matches(field_name, pattern))
    }
}

fn searchable_fields(model: &Model, record: &AuditRecord) -> Fields {
    let view = &model.cluster;
    let mut fields = Fields::default();
    fields.add("who", history::actor_name(view, &record.actor));
    fields.add("what", &history::describe_record(view, record).text());
    fields.add("action", &record.action);
    fields.add("outcome", &record.outcome);
    fields.add("from", &record.from);
    fields.add("record", &record.sequence.to_string());
    fields
}

/// Lists the audit records of the kind that the user has chosen (changes, everything or refused calls), newest first.
/// With a filter, it lists at most `max_rows` matches.
fn set_rows(model: &Model, _: ListId, list: &mut List, max_rows: usize) {
    let search = Search::new(list.filter.text(), model.now_ms);
    let max_rows = if list.filter.is_empty() { usize::MAX } else { max_rows };
    let records: Vec<&AuditRecord> =
        records_in_view(model).filter(|record| search.matches(model, record)).take(max_rows).collect();
    list.has_more = records.len() == max_rows;

    // Runs of similar records are normally collapsed into one row. But a user who has typed a filter, or has chosen
    // the view "everything", wants to see each record.
    let collapses_runs = list.filter.is_empty() && *model.screen() != ScreenId::Audit(AuditView::Everything);
    list.folds.clear();
    let keys = if collapses_runs {
        collapse_similar_runs(list, &records)
    } else {
        records.iter().map(|record| record.sequence.to_string()).collect()
    };
    list.set_keys(keys, records_in_view(model).count());
}

/// Returns the audit records of the kind that the user has chosen (changes, everything or refused calls), newest first.
fn records_in_view(model: &Model) -> impl Iterator<Item = &AuditRecord> {
    model.records().rev().filter(|record| is_in_view(model, record))
}

/// Returns the row keys for the records, collapsing each run of similar records into one row. The collapsed rows are
/// also registered in `list.folds`. A run never spans two days.
fn collapse_similar_runs(list: &mut List, newest_first: &[&AuditRecord]) -> Vec<String> {
    let mut keys = Vec::new();
    for day in newest_first.chunk_by(|a, b| time::start_of_day(a.at_ms) == time::start_of_day(b.at_ms)) {
        let (automatic, others): (Vec<_>, Vec<_>) =
            day.iter().copied().partition(|record| is_automatic_rotation(record));
        let mut runs: Vec<&[&AuditRecord]> =
            others.chunk_by(|newer, older| continues_similar_run(older, newer)).collect();
        // All automatic rotations of a day form one run, even if other records lie between them. That run is placed
        // where the newest rotation belongs.
        if let Some(newest) = automatic.first() {
            let position = runs.partition_point(|run| run[0].sequence > newest.sequence);
            runs.insert(position, &automatic);
        }
        for run in runs {
            push_run(list, &mut keys, run);
        }
    }
    keys
}

/// Appends the row keys for a run of similar records to `keys`.
///
/// `run` is sorted newest first. If it has at least `SIMILAR_RUN_MIN` records, or at least two automatic rotations, it
/// gets one summary row, which is registered in `list.folds`. Its records are then listed only while that row is
/// expanded.
fn push_run(list: &mut List, keys: &mut Vec<String>, run: &[&AuditRecord]) {
    if let [_, .., oldest] = run
        && (run.len() >= SIMILAR_RUN_MIN || is_automatic_rotation(oldest))
    {
        // The key comes from the oldest record, so that it stays the same while the run grows.
        let key = group_key(&oldest.sequence.to_string());
        let is_open = list.open_folds.contains(&key);
        list.folds.insert(key.clone(), run.iter().map(|record| record.sequence).collect());
        keys.push(key);
        if !is_open {
            return;
        }
    }
    keys.extend(run.iter().map(|record| record.sequence.to_string()));
}

/// Whether this audit record is about a rotation that the managers started on their own, either on a schedule or
/// because the value changed in an external source.
pub fn is_automatic_rotation(record: &AuditRecord) -> bool {
    record.actor == "system" && record.action == "secret.rotate" && has_succeeded(record)
}

fn continues_similar_run(older: &AuditRecord, newer: &AuditRecord) -> bool {
    let is_similar = older.actor == newer.actor && older.action == newer.action && older.outcome == newer.outcome;
    is_similar && newer.at_ms.saturating_sub(older.at_ms) <= SIMILAR_RUN_GAP_MS
}

/// If the row with this key stands for a run of similar records, returns their sequence numbers, newest first.
fn sequences_in_group<'a>(model: &'a Model, key: &str) -> Option<&'a [u64]> {
    Some(model.list(ListId::Audit)?.folds.get(key)?)
}

fn outcome_symbol(record: &AuditRecord) -> Text {
    if has_succeeded(record) {
        good(symbol::GOOD)
    } else if record.is_refusal() {
        warning(symbol::WARNING)
    } else {
        bad(symbol::BAD)
    }
}

/// Builds the table of the audit list. The table lists no rows, because [`set_rows`] provides them.
pub fn table(model: &Model) -> Table<'_> {
    let columns = [Column::untitled(), Column::untitled(), Column::untitled(), Column::untitled().optional(1)];
    let shows_refusals = *model.screen() == ScreenId::Audit(AuditView::Refused);
    Table::new(columns, Vec::new, |key| row_cells(model, key))
        .grouped(|key| Some(time::day_name(model.now_ms, model.record_for_row(key)?.at_ms)))
        .with_empty_message(if shows_refusals { "no call was refused" } else { "no audit records" })
}

/// Builds the cells of a row: the time, the actor, what was done, and a note. A row that stands for a run of similar
/// records shows the newest of them and counts the others.
fn row_cells(model: &Model, key: &str) -> Option<Vec<Text>> {
    let group = sequences_in_group(model, key);
    let record = match group {
        Some([newest, ..]) => model.record(*newest)?,
        _ => model.record_for_row(key)?,
    };
    let time = dim(time::clock(record.at_ms));
    let who = plain(history::actor_name(&model.cluster, &record.actor));
    let what = outcome_symbol(record) + " ".into() + sentence(model, record);
    let Some(sequences) = group else { return Some(vec![time, who, what, dim(record_note(model, record))]) };

    // The count has a column of its own, so that a long sentence cannot push it out.
    let is_open = model.list(ListId::Audit).is_some_and(|list| list.open_folds.contains(key));
    let arrow = if is_open { symbol::DOWN } else { symbol::RIGHT };
    let mut others = accent(format!("{arrow} {} more", format::number(sequences.len() - 1)));
    if !is_open && model.size.width >= WIDE {
        let records = sequences[1..].iter().take(RECORDS_LISTED).filter_map(|sequence| model.record(*sequence));
        let mut names: Vec<String> =
            records.map(|record| history::describe_record(&model.cluster, record).object).collect();
        names.dedup();
        others = others + dim(SafeText::from(format!(": {}", names.join(", "))).cut(usize::from(model.size.width) / 4));
    }
    Some(vec![time, who, what, others])
}

/// Returns the note in the last column of an audit record's row. A narrow screen has no room for it.
///
/// The "changes" view hides the receipts with which workers confirm a change, so there the note sums up those of a
/// rotation or a revocation. Otherwise it is the address of a remote caller.
fn record_note(model: &Model, record: &AuditRecord) -> String {
    if model.size.width < WIDE {
        return String::new();
    }
    let is_changes_view = *model.screen() == ScreenId::Audit(AuditView::People);
    if is_changes_view && let Some(effects) = model.screen_cache.audit.effects.get(&record.sequence) {
        return format!("{} so far", effects.text());
    }
    if !is_remote(record) {
        return String::new();
    }
    // Omit the port to save space. The record's details still show it.
    match record.from.parse::<SocketAddr>() {
        Ok(address) => format!("from {}", address.ip()),
        Err(_) => format!("from {}", record.from),
    }
}

fn is_remote(record: &AuditRecord) -> bool {
    !matches!(record.from.as_str(), "" | "local")
}

pub fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.record = model.record_for_row(row.key);
}

pub fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let record = row.record?;
    let who = history::actor_name(&model.cluster, &record.actor);
    if let Some(sequences) = sequences_in_group(model, row.key) {
        let title = format!("{} by {who}", format::count(sequences.len(), "similar record"));
        return Some(Details::new(title, labelled("", record_lines(model, sequences))));
    }
    let sentence = history::describe_record(&model.cluster, record);
    let title = format!("{who} {} {}", sentence.verb, sentence.object);
    Some(Details::new(title, record_properties(model, record)).with_technical(technical_properties(model, record)))
}

/// Whether the record contains the correct hash of the previous record, as the audit log's hash chain requires. Returns
/// `None` if the console has not loaded the previous record.
fn matches_previous_hash(model: &Model, record: &AuditRecord) -> Option<bool> {
    let previous = model.record(record.sequence.checked_sub(1)?)?;
    Some(previous.hash == record.previous)
}

/// Lists who did what and when, and the workers' receipts that belong to it.
fn record_properties(model: &Model, record: &AuditRecord) -> Properties<'static> {
    let view = &model.cluster;
    let from = if is_remote(record) { format!(" from {}", record.from) } else { String::new() };
    let who = format::with_hostnames(view, &format!("{}{from}", record.actor));
    let mut properties = vec![("when", date_and_age(model, record.at_ms)), ("who", plain(who))];
    if !has_succeeded(record) {
        properties.push(("outcome", warning(&record.outcome)));
    }
    for (before, after) in wardroom_api::audit::transitions(&record.detail) {
        properties.push(("before", plain(format::with_hostnames(view, before))));
        properties.push(("after", plain(format::with_hostnames(view, after))));
    }
    properties.push(("detail", plain(format::with_hostnames(view, &record.detail))));
    if matches_previous_hash(model, record) == Some(false) {
        properties.push(("chain", bad("does NOT match the previous record")));
    }
    if let Some(effects) = model.screen_cache.audit.effects.get(&record.sequence) {
        properties.extend(labelled("since", record_lines(model, &effects.records)));
    }
    properties
}

/// Returns the properties of an audit record that only the full details page shows, such as its hash.
fn technical_properties(model: &Model, record: &AuditRecord) -> Properties<'static> {
    let object = format::with_hostnames(&model.cluster, &record.object);
    let chain = match matches_previous_hash(model, record) {
        Some(true) => good("matches the previous record"),
        // `record_properties` already reports a mismatch.
        Some(false) => Text::default(),
        None => dim("the previous record is not stored here"),
    };
    vec![
        ("action", plain(format!("{} {object}: {}", record.action, record.outcome))),
        ("from", plain(&record.from)),
        ("record", plain(format::number(record.sequence))),
        ("entry", plain(format::number(record.index))),
        ("chain", chain),
        ("hash", dim(&record.hash)),
    ]
}

/// Returns a line for each of the first `RECORDS_LISTED` records, and one that counts the others.
fn record_lines(model: &Model, sequences: &[u64]) -> Vec<Text> {
    let records = sequences.iter().take(RECORDS_LISTED).filter_map(|sequence| model.record(*sequence));
    let mut lines: Vec<Text> = records.map(|record| record_line(model, record)).collect();
    if sequences.len() > RECORDS_LISTED {
        lines.push(dim(format!("and {} more", format::number(sequences.len() - RECORDS_LISTED))));
    }
    lines
}
