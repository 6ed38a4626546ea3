//! Draws what the selected log entry has changed, and which managers have it.

use ratatui::layout::Rect;
use wardroom_api::v1::AuditRecord;
use wardroom_view::{format, time};

use super::term_tone;
use crate::model::Model;
use crate::rows::lists::cluster::raft::entries;
use crate::rows::lists::cluster::raft::logs::Logs;
use crate::screens::Canvas;
use crate::widgets::{Text, dim, key, styled};

/// More managers than this are counted instead of named.
const NAMED_MAX: usize = 2;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs<'_>, focused: bool) {
    let index = entries::selected(model).unwrap_or(logs.newest);
    let term = match logs.term(index) {
        Some(term) => styled(format!("term {term}"), term_tone(Some(term))) + dim(", "),
        None => Text::default(),
    };
    let title = format!("Entry {}", format::number(index));
    let inner = canvas.section(area, title, term + dim(holders(logs, index)), focused);
    let records = entries::records(model, index);
    if records.is_empty() {
        let mut lines = vec![entries::without_record(model, logs, index)];
        if let Some(record) = model.records().rfind(|record| record.index < index) {
            let entry = format!("earlier, in entry {}: ", format::number(record.index));
            lines.push(dim(entry) + entries::sentence(model, record));
        }
        return canvas.lines(inner, lines);
    }
    let shown = records.len().min(inner.height.into());
    let mut lines: Vec<Text> = records[..shown].iter().map(|record| record_line(model, record)).collect();
    if let Some(last) = lines.last_mut().filter(|_| shown < records.len()) {
        *last = std::mem::take(last) + dim(format!(", and {} more", format::number(records.len() - shown)));
    }
    if records.iter().any(|record| stores_value(record)) {
        let long = "the value is encrypted with its own key, and each manager also encrypts its log; ";
        let hint = key("3") + dim(" shows the keys");
        let fits = long.len() + hint.width() + 2 <= usize::from(inner.width);
        lines.push(dim(if fits { long } else { "the value is encrypted; " }) + hint);
    }
    canvas.lines(inner, lines);
}

pub fn record_line(model: &Model, record: &AuditRecord) -> Text {
    dim(format!("{:<8}  ", time::clock_or_day(model.now_ms, record.at_ms))) + entries::sentence(model, record)
}

fn stores_value(record: &AuditRecord) -> bool {
    record.outcome == "ok" && matches!(record.action.as_str(), "secret.create" | "secret.rotate")
}

fn holders(logs: &Logs<'_>, index: u64) -> String {
    let names: Vec<&str> = logs.holders(index).map(|log| log.manager.node.hostname.as_str()).collect();
    match names.len() {
        0 => "abandoned".to_owned(),
        1..=NAMED_MAX => format!("stored on {}", names.join(" and ")),
        some if some == logs.all.len() => format!("stored on all {some} managers"),
        some => format!("stored on {some} of {} managers", logs.all.len()),
    }
}
