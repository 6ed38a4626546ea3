//! Describes the list of the audit records, newest first.

use std::net::SocketAddr;

use wardroom_api::v1::AuditRecord;
use wardroom_commands::nouns::audit::requests::{TermError, Terms};
use wardroom_view::history::{self, index};
use wardroom_view::{format, time};

use crate::input::{Code, char_key, key};
use crate::model::gathered::Gathered;
use crate::model::size::WIDE;
use crate::model::{AuditView, Fields, Filter, List, ListId, Model, ScreenId, Tab};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, Facts, labelled};
use crate::rows::{Description, Row, Selection, Table};
use crate::theme::sign;
use crate::widgets::{Column, Text, bad, dim, good, plain, strong, warning};

pub static AUDIT: Description = Description {
    tabs: &[
        Tab::new(7, "People", ScreenId::Audit(AuditView::People)).noun("audit"),
        Tab::new(7, "Everything", ScreenId::Audit(AuditView::Everything)),
        Tab::new(7, "Refused", ScreenId::Audit(AuditView::Refused)).not_on_docker_swarm(),
    ],
    gather,
    follows_records: true,
    needs_older_records: true,
    set_rows,
    select,
    details,
    actions: &[
        Binding::new("filter", &[char_key('/')], Action::Filter)
            .bar("who=ben since=2d")
            .help("also object=NAME, yesterday, refused, or words"),
        Binding::new("refused", &[char_key('n')], Action::NextRefused)
            .bar("next refusal")
            .help("the next older record of a refused call"),
        Binding::new("left", &[key(Code::Left)], Action::Left).help("the day before"),
        Binding::new("right", &[key(Code::Right)], Action::Right).help("the day after"),
    ],
    ..Description::new(table)
};

pub fn gather(model: &Model, gathered: &mut Gathered) {
    gathered.audit = index::AuditIndex::of(model.records());
}

pub fn row(record: &AuditRecord) -> Row<'_> {
    Row::new(record.sequence.to_string(), &record.object).at(record.at_ms).problem(record.outcome != "ok")
}

/// The record as a sentence, with the name of its object.
pub fn sentence(model: &Model, record: &AuditRecord) -> Text {
    let sentence = history::sentence(&model.cluster, record);
    plain(sentence.verb) + " ".into() + strong(sentence.object) + plain(sentence.rest.replace("->", sign::TO))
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
    let is_listed = |record: &&AuditRecord| match model.screen() {
        _ if model.problems_only => record.outcome != "ok",
        ScreenId::Audit(AuditView::People) => !index::is_routine(record),
        ScreenId::Audit(AuditView::Refused) => record.is_refusal(),
        _ => true,
    };
    let search = Search::new(list.filter.text(), model.now_ms);
    let listed = || model.records().rev().filter(is_listed);
    let most = if list.filter.is_empty() { usize::MAX } else { most };
    let found = listed().filter(|record| search.finds(model, record)).take(most);
    let keys: Vec<String> = found.map(|record| record.sequence.to_string()).collect();
    list.has_more = keys.len() == most;
    list.set_keys(keys, listed().count());
}

/// Its rows are set by [`set_rows`].
pub fn table(model: &Model) -> Table<'_> {
    let folds = *model.screen() == ScreenId::Audit(AuditView::People);
    let is_narrow = model.size.width < WIDE;
    let cells = move |key: &str| {
        let record = model.record_of(key)?;
        let mark = match record.outcome.as_str() {
            "ok" => good(sign::GOOD),
            _ if record.is_refusal() => warning(sign::WARNING),
            _ => bad(sign::BAD),
        };
        let effects = model.gathered.audit.effects.get(&record.sequence).filter(|_| folds);
        // The details have the port too.
        let from = record.from.parse::<SocketAddr>().map_or_else(|_| record.from.clone(), |it| it.ip().to_string());
        let from = if matches!(from.as_str(), "" | "local") { String::new() } else { format!("from {from}") };
        let beside = match effects {
            Some(effects) if is_narrow => format::count(effects.records.len(), "receipt"),
            Some(effects) => effects.text(),
            None if is_narrow => String::new(),
            None => from,
        };
        Some(vec![
            dim(time::clock(record.at_ms)),
            plain(history::who(&model.cluster, &record.actor)),
            mark + " ".into() + sentence(model, record),
            dim(beside),
        ])
    };
    let columns = [Column::untitled(), Column::untitled(), Column::untitled(), Column::untitled().optional(1)];
    let empty = if *model.screen() == ScreenId::Audit(AuditView::Refused) {
        "no call was refused"
    } else {
        "nothing is on record"
    };
    Table::new(columns, Vec::new, cells)
        .grouped(|key| Some(time::day_name(model.now_ms, model.record_of(key)?.at_ms)))
        .or_empty(empty)
}

pub fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.record = model.record_of(row.key);
}

pub fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let record = row.record?;
    Some(Details::new(format!("Record {}", format::number(record.sequence)), record_facts(model, record)))
}

/// What a change has changed stands before its other facts, as it was before and after.
fn record_facts(model: &Model, record: &AuditRecord) -> Facts<'static> {
    let named = |text: &str| plain(format::with_hostnames(&model.cluster, text));
    let before = record.sequence.checked_sub(1).and_then(|before| model.record(before));
    let chained = match before {
        Some(before) if before.hash == record.previous => good("matches the previous record"),
        Some(_) => bad("does NOT match the previous record"),
        None => dim("the previous record is not stored here"),
    };
    let from = if record.from.is_empty() { String::new() } else { format!(" from {}", record.from) };
    let mut facts = vec![
        ("who", named(&format!("{}{from}", record.actor))),
        ("time", plain(time::date(record.at_ms))),
        ("what", named(&format!("{} {}: {}", record.action, record.object, record.outcome))),
    ];
    for (before, after) in wardroom_api::audit::transitions(&record.detail) {
        facts.extend([("before", named(before)), ("after", named(after))]);
    }
    facts.push(("detail", named(&record.detail)));
    facts.extend(effects(model, record));
    facts.extend([("chain", chained), ("hash", dim(&record.hash)), ("change", dim(record.index.to_string()))]);
    facts
}

/// The first receipts that a change has caused.
fn effects(model: &Model, cause: &AuditRecord) -> Facts<'static> {
    const SHOWN: usize = 20;
    let all = model.gathered.audit.effects.get(&cause.sequence).map_or(&[][..], |effects| &effects.records);
    let line = |record: &AuditRecord| {
        let who = history::who(&model.cluster, &record.actor);
        dim(time::clock(record.at_ms)) + plain(format!("  {who} ")) + sentence(model, record)
    };
    let lines = all.iter().take(SHOWN).filter_map(|sequence| model.record(*sequence)).map(line);
    let more = (all.len() > SHOWN).then(|| dim(format!("and {} more", format::number(all.len() - SHOWN))));
    labelled("then", lines.chain(more))
}
