//! Describes the list of the audit records, newest first, with each burst of similar records folded into one row.

use std::net::SocketAddr;

use wardroom_api::v1::AuditRecord;
use wardroom_commands::nouns::audit::requests::{TermError, Terms};
use wardroom_view::history::{self, index};
use wardroom_view::{format, time};

use crate::input::{Code, char_key, key};
use crate::model::screen_cache::{AuditStep, ScreenCache};
use crate::model::size::WIDE;
use crate::model::{AuditView, Fields, Filter, List, ListId, Model, ScreenId, Tab, group_key};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, Facts, labelled, when};
use crate::rows::{Description, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, accent, bad, dim, good, plain, strong, warning};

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
        gather_counts(model, screen_cache);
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

/// So many records of one actor and action are a burst, if none is later than `BURST_GAP_MS` after the one before.
const BURST_MIN: usize = 4;
const BURST_GAP_MS: i64 = 60_000;
/// The most records that the details of a burst or of a change list.
const RECORDS_LISTED: usize = 20;

pub fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    screen_cache.audit = index::AuditIndex::of(model.records());
}

fn gather_counts(model: &Model, screen_cache: &mut ScreenCache) {
    let first_ms = model.records().next().map_or(0, |oldest| oldest.at_ms);
    screen_cache.audit_step = AuditStep::for_history(model.now_ms.saturating_sub(first_ms));
    for record in model.records().filter(|record| is_in_view(model, record)) {
        let count = screen_cache.audit_counts.entry(screen_cache.audit_step.start_of(record.at_ms)).or_default();
        count.records += 1;
        count.has_problem |= record.outcome != "ok";
    }
}

fn is_in_view(model: &Model, record: &AuditRecord) -> bool {
    match model.screen() {
        _ if model.problems_only => record.outcome != "ok",
        ScreenId::Audit(AuditView::People) => !index::is_routine(record),
        ScreenId::Audit(AuditView::Refused) => record.is_refusal(),
        _ => true,
    }
}

pub fn row(record: &AuditRecord) -> Row<'_> {
    Row::new(record.sequence.to_string(), &record.object).at(record.at_ms).problem(record.outcome != "ok")
}

/// The record as a sentence, with the name of its object.
pub fn sentence(model: &Model, record: &AuditRecord) -> Text {
    let sentence = history::sentence(&model.cluster, record);
    plain(sentence.verb) + " ".into() + strong(sentence.object) + plain(sentence.rest.replace("->", symbol::TO))
}

/// When a record was made, and who did what.
pub fn line(model: &Model, record: &AuditRecord) -> Text {
    let who = history::who(&model.cluster, &record.actor);
    dim(format!("{:<8}", time::clock_or_day(model.now_ms, record.at_ms)))
        + plain(format!("  {who} "))
        + sentence(model, record)
}

/// The text after `/`: the terms that `audit ls --filter` has too, and words to search for.
pub struct Search {
    terms: Terms,
    words: Filter,
    pub mistake: Option<TermError>,
}

impl Search {
    pub fn new(text: &str, now_ms: i64) -> Self {
        let mut terms = Terms::default();
        let mut words = Vec::new();
        let mut mistake = None;
        for term in text.split_whitespace() {
            match terms.add(term, now_ms) {
                Ok(()) | Err(TermError::NoName(_)) => {}
                Err(TermError::Unknown(_)) => words.push(term),
                Err(error) => mistake = Some(error),
            }
        }
        Self { terms, words: Filter::new(&words.join(" ")), mistake }
    }

    fn finds(&self, model: &Model, record: &AuditRecord) -> bool {
        let view = &model.cluster;
        let has_words = || {
            let mut fields = Fields::default();
            fields.add("who", history::who(view, &record.actor));
            fields.add("what", &history::sentence(view, record).text());
            let others = [("action", &record.action), ("outcome", &record.outcome), ("from", &record.from)];
            for (name, text) in others {
                fields.add(name, text);
            }
            fields.add("record", &record.sequence.to_string());
            self.words.passes(|name, word| fields.has(name, word))
        };
        self.terms.takes(record, |id| Some(view.nodes.get(id)?.hostname.as_str()))
            && (self.words.is_empty() || has_words())
    }
}

/// Sets the rows of the screen's records that pass the filter, but no more than `most`.
fn set_rows(model: &Model, _: ListId, list: &mut List, most: usize) {
    let search = Search::new(list.filter.text(), model.now_ms);
    let listed = || model.records().rev().filter(|record| is_in_view(model, record));
    let most = if list.filter.is_empty() { usize::MAX } else { most };
    let found: Vec<&AuditRecord> = listed().filter(|record| search.finds(model, record)).take(most).collect();
    list.has_more = found.len() == most;
    list.folds.clear();
    // Whoever searches, or asks for everything, wants to see each record.
    let keys = if list.filter.is_empty() && *model.screen() != ScreenId::Audit(AuditView::Everything) {
        fold_bursts(list, &found)
    } else {
        found.iter().map(|record| record.sequence.to_string()).collect()
    };
    list.set_keys(keys, listed().count());
}

/// Returns the keys of the rows. A burst has the key of its oldest record, which stays while the burst grows.
fn fold_bursts(list: &mut List, newest_first: &[&AuditRecord]) -> Vec<String> {
    let mut keys = Vec::new();
    for day in newest_first.chunk_by(|a, b| time::midnight(a.at_ms) == time::midnight(b.at_ms)) {
        let (automatic, others): (Vec<_>, Vec<_>) = day.iter().copied().partition(|it| is_automatic_rotation(it));
        let mut runs: Vec<&[&AuditRecord]> = others.chunk_by(|newer, older| continues_burst(older, newer)).collect();
        // All automatic rotations of a day are one row, at the place of the newest.
        if let Some(newest) = automatic.first() {
            runs.insert(runs.partition_point(|run| run[0].sequence > newest.sequence), &automatic);
        }
        for similar in runs {
            push_run(list, &mut keys, similar);
        }
    }
    keys
}

fn push_run(list: &mut List, keys: &mut Vec<String>, similar: &[&AuditRecord]) {
    if let [_, .., oldest] = similar
        && (similar.len() >= BURST_MIN || is_automatic_rotation(oldest))
    {
        let key = group_key(&oldest.sequence.to_string());
        let is_open = list.open_folds.contains(&key);
        list.folds.insert(key.clone(), similar.iter().map(|record| record.sequence).collect());
        keys.push(key);
        if !is_open {
            return;
        }
    }
    keys.extend(similar.iter().map(|record| record.sequence.to_string()));
}

/// Whether the managers have rotated a secret by its schedule, or after a change in its source.
pub fn is_automatic_rotation(record: &AuditRecord) -> bool {
    record.actor == "system" && record.action == "secret.rotate" && record.outcome == "ok"
}

fn continues_burst(older: &AuditRecord, newer: &AuditRecord) -> bool {
    (&older.actor, &older.action, &older.outcome) == (&newer.actor, &newer.action, &newer.outcome)
        && newer.at_ms.saturating_sub(older.at_ms) <= BURST_GAP_MS
}

/// The records that a row stands for, if it is a burst. Newest first.
fn burst<'a>(model: &'a Model, key: &str) -> Option<&'a [u64]> {
    Some(model.list(ListId::Audit)?.folds.get(key)?)
}

fn mark(record: &AuditRecord) -> Text {
    match record.outcome.as_str() {
        "ok" => good(symbol::GOOD),
        _ if record.is_refusal() => warning(symbol::WARNING),
        _ => bad(symbol::BAD),
    }
}

/// Its rows are set by [`set_rows`].
pub fn table(model: &Model) -> Table<'_> {
    let folds = *model.screen() == ScreenId::Audit(AuditView::People);
    let is_narrow = model.size.width < WIDE;
    let cells = move |key: &str| {
        let record = match burst(model, key) {
            Some([newest, ..]) => model.record(*newest)?,
            _ => model.record_of(key)?,
        };
        let time = dim(time::clock(record.at_ms));
        let who = plain(history::who(&model.cluster, &record.actor));
        let what = mark(record) + " ".into() + sentence(model, record);
        if let Some(records) = burst(model, key) {
            let is_open = model.list(ListId::Audit).is_some_and(|list| list.open_folds.contains(key));
            let more = match records.len() - 1 {
                count if is_automatic_rotation(record) => format::count(count, "earlier rotation"),
                count => format!("{} more", format::number(count)),
            };
            let more = accent(format!(" and {more}"));
            let hint = match (is_narrow, is_open) {
                (true, _) => "enter",
                (false, true) => "enter hides them",
                (false, false) => "enter shows them",
            };
            return Some(vec![time, who, what + more, dim(hint)]);
        }
        let effects = model.screen_cache.audit.effects.get(&record.sequence).filter(|_| folds);
        // The details have the port too.
        let from = record.from.parse::<SocketAddr>().map_or_else(|_| record.from.clone(), |it| it.ip().to_string());
        let from = if matches!(from.as_str(), "" | "local") { String::new() } else { format!("from {from}") };
        let beside = match effects {
            Some(effects) if is_narrow => format::count(effects.records.len(), "receipt"),
            Some(effects) => effects.text(),
            None if is_narrow => String::new(),
            None => from,
        };
        Some(vec![time, who, what, dim(beside)])
    };
    let columns = [Column::untitled(), Column::untitled(), Column::untitled(), Column::untitled().optional(1)];
    let empty =
        if *model.screen() == ScreenId::Audit(AuditView::Refused) { "no call was refused" } else { "no audit records" };
    Table::new(columns, Vec::new, cells)
        .grouped(|key| Some(time::day_name(model.now_ms, model.record_of(key)?.at_ms)))
        .or_empty(empty)
}

pub fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.record = model.record_of(row.key);
}

pub fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let record = row.record?;
    let who = history::who(&model.cluster, &record.actor);
    if let Some(records) = burst(model, row.key) {
        let title = format!("{} by {who}", format::count(records.len(), "similar record"));
        return Some(Details::new(title, labelled("", record_lines(model, records))));
    }
    let sentence = history::sentence(&model.cluster, record);
    let title = format!("{who} {} {}", sentence.verb, sentence.object);
    Some(Details::new(title, facts(model, record)).with_technical(technical_facts(model, record)))
}

/// Whether the record has the hash of the one before it. `None` if that is not stored here.
fn is_chained(model: &Model, record: &AuditRecord) -> Option<bool> {
    Some(model.record(record.sequence.checked_sub(1)?)?.hash == record.previous)
}

fn facts(model: &Model, record: &AuditRecord) -> Facts<'static> {
    let named = |text: &str| plain(format::with_hostnames(&model.cluster, text));
    let from =
        if matches!(record.from.as_str(), "" | "local") { String::new() } else { format!(" from {}", record.from) };
    let mut facts = vec![("when", when(model, record.at_ms)), ("who", named(&format!("{}{from}", record.actor)))];
    if record.outcome != "ok" {
        facts.push(("outcome", warning(&record.outcome)));
    }
    for (before, after) in wardroom_api::audit::transitions(&record.detail) {
        facts.extend([("before", named(before)), ("after", named(after))]);
    }
    facts.push(("detail", named(&record.detail)));
    if is_chained(model, record) == Some(false) {
        facts.push(("chain", bad("does NOT match the previous record")));
    }
    if let Some(effects) = model.screen_cache.audit.effects.get(&record.sequence) {
        facts.extend(labelled("then", record_lines(model, &effects.records)));
    }
    facts
}

fn technical_facts(model: &Model, record: &AuditRecord) -> Facts<'static> {
    let object = format::with_hostnames(&model.cluster, &record.object);
    let chain = match is_chained(model, record) {
        Some(true) => good("matches the previous record"),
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

/// A line for each of the first records.
fn record_lines(model: &Model, sequences: &[u64]) -> Vec<Text> {
    let records = sequences.iter().take(RECORDS_LISTED).filter_map(|sequence| model.record(*sequence));
    let mut lines: Vec<Text> = records.map(|record| line(model, record)).collect();
    if sequences.len() > RECORDS_LISTED {
        lines.push(dim(format!("and {} more", format::number(sequences.len() - RECORDS_LISTED))));
    }
    lines
}
