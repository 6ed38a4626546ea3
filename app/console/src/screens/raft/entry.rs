//! Draws what the selected log entry has changed, and which managers have it.

use ratatui::layout::Rect;
use wardroom_api::v1::AuditRecord;
use wardroom_view::{format, time};

use super::term_tone;
use crate::model::Model;
use crate::rows::lists::cluster::raft::entries;
use crate::rows::lists::cluster::raft::logs::{Logs, Slot};
use crate::screens::Canvas;
use crate::screens::parts::layout::wrap_width;
use crate::widgets::{Text, dim, key, strong, styled};

/// The heading of a log entry names the managers that have stored it. If there are more than this, it gives their
/// number.
const MAX_NAMED_MANAGERS: usize = 2;

/// Describes the selected entry of the Raft log, or else the newest, by the audit records that it has produced.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs<'_>, has_focus: bool) {
    let index = entries::selected_index(model).unwrap_or(logs.newest);
    let term = match logs.term(index) {
        Some(term) => styled(format!("term {term}"), term_tone(Some(term))) + dim(", "),
        None => Text::default(),
    };
    let title = format!("Entry {}", format::number(index));
    let inner = canvas.focusable_section(area, strong(title), term + dim(holders_note(logs, index)), has_focus);

    let records = entries::records(model, index);
    if records.is_empty() {
        let mut lines = vec![entries::describe_without_record(model, logs, index)];
        if let Some(record) = model.records().rfind(|record| record.index < index) {
            let prefix = format!("earlier, in entry {}: ", format::number(record.index));
            lines.push(dim(prefix) + entries::sentence(model, record));
        }
        canvas.lines(inner, lines);
        return;
    }

    let visible_records = records.iter().take(inner.height.into());
    let mut lines: Vec<Text> = visible_records.map(|record| record_line(model, record)).collect();
    let hidden_count = records.len() - lines.len();
    if hidden_count > 0
        && let Some(last_line) = lines.last_mut()
    {
        *last_line = std::mem::take(last_line) + dim(format!(", and {} more", format::number(hidden_count)));
    }
    if records.iter().any(|record| stores_value(record)) {
        lines.push(encryption_note(wrap_width(inner)));
    }
    canvas.lines(inner, lines);
}

pub fn record_line(model: &Model, record: &AuditRecord) -> Text {
    dim(format!("{:<8}  ", time::clock_or_day(model.now_ms, record.at_ms))) + entries::sentence(model, record)
}

fn stores_value(record: &AuditRecord) -> bool {
    record.outcome == "ok" && matches!(record.action.as_str(), "secret.create" | "secret.rotate")
}

/// Says that the secret value in a Raft log entry is encrypted, with more detail if that fits.
fn encryption_note(width: usize) -> Text {
    let long_text = "the value is encrypted with its own key, and each manager also encrypts its log; ";
    let key_hint = key("3") + dim(" shows the keys");
    let text = if long_text.len() + key_hint.width() <= width { long_text } else { "the value is encrypted; " };
    dim(text) + key_hint
}

/// Says which managers have the entry with this index. If none has, it is abandoned: its leader was replaced before it
/// could commit the entry.
fn holders_note(logs: &Logs<'_>, index: u64) -> String {
    let names: Vec<&str> = logs.holders(index).map(|log| log.manager.node.hostname.as_str()).collect();
    let may_have_more = logs.all.iter().any(|log| logs.slot(log, index) == Slot::Unknown);
    match names.len() {
        count @ 1.. if may_have_more => format!("stored on at least {count} of {} managers", logs.all.len()),
        0 => "abandoned".to_owned(),
        1..=MAX_NAMED_MANAGERS => format!("stored on {}", names.join(" and ")),
        count if count == logs.all.len() => format!("stored on all {count} managers"),
        count => format!("stored on {count} of {} managers", logs.all.len()),
    }
}
