//! Builds the rows of the audit records and of the backups, newest first.

use std::net::SocketAddr;

use wardroom_api::v1::AuditRecord;
use wardroom_commands::requests::audit::{TermError, Terms};
use wardroom_view::history::{self, index};
use wardroom_view::{format, time};

use crate::model::size::WIDE;
use crate::model::{AuditView, Fields, Filter, List, Model, ScreenId};
use crate::rows::{Row, Table};
use crate::theme::sign;
use crate::widgets::{Column, Text, bad, dim, good, plain, strong, warning};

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
pub fn set_rows(model: &Model, list: &mut List, most: usize) {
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
