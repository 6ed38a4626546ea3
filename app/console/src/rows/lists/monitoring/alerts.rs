//! Builds the rows of the receivers of alerts, and of the forwarders of audit records.

use wardroom_api::Word;
use wardroom_api::v1::{Forwarder, Receiver};
use wardroom_view::alerts;
use wardroom_view::attention::Check;
use wardroom_view::order::natural_order;

use crate::model::Model;
use crate::rows::{Row, Table, cells};
use crate::theme::sign;
use crate::widgets::{Column, Text, dim, good, plain, warning};

/// No receiver has a slash in its name.
const FORWARDER: &str = "forwarder/";

pub fn receiver<'a>(model: &'a Model, key: &str) -> Option<&'a Receiver> {
    model.cluster.monitoring.as_ref()?.receivers.iter().find(|receiver| receiver.name == key)
}

pub fn forwarder<'a>(model: &'a Model, key: &str) -> Option<&'a Forwarder> {
    let name = key.strip_prefix(FORWARDER)?;
    model.cluster.monitoring.as_ref()?.forwarders.iter().find(|forwarder| forwarder.name == name)
}

fn has_stopped(model: &Model, forwarder: &Forwarder) -> bool {
    let name = Check::AuditForwarding.about(&forwarder.name).text;
    model.cluster.monitoring.iter().flat_map(|it| &it.findings).any(|finding| finding.name == name)
}

fn state(is_failing: bool, text: &str) -> Text {
    if is_failing { warning(format!("{} {text}", sign::WARNING)) } else { good(sign::GOOD) + plain(format!(" {text}")) }
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let rows = || {
        let Some(monitoring) = &model.cluster.monitoring else { return Vec::new() };
        let receiver = |it: &'a Receiver| Row::new(&it.name, &it.name).problem(!it.error.is_empty());
        let forwarder =
            |it: &'a Forwarder| Row::new(format!("{FORWARDER}{}", it.name), &it.name).problem(has_stopped(model, it));
        let mut rows: Vec<Row<'a>> = monitoring.receivers.iter().map(receiver).collect();
        rows.sort_by(|a, b| natural_order(&a.name, &b.name));
        rows.extend(monitoring.forwarders.iter().map(forwarder));
        rows
    };
    let cells = |key: &str| {
        if let Some(it) = forwarder(model, key) {
            let state = state(has_stopped(model, it), &alerts::progress(&model.cluster, it));
            return Some(cells![plain(&it.name), plain("audit forward"), dim("-"), state, dim("-")]);
        }
        let it = receiver(model, key)?;
        let state = state(!it.error.is_empty(), &alerts::delivery(it, model.now_ms));
        let heartbeat = plain(alerts::heartbeat(it)).by_number(it.heartbeat_ms);
        Some(cells![plain(&it.name), plain(it.kind().word()), plain(&it.target), state, heartbeat])
    };
    let columns = [
        Column::new("RECEIVER"),
        Column::new("KIND"),
        Column::new("TO").optional(1),
        Column::new("STATE"),
        Column::new("HEARTBEAT").optional(2),
    ];
    Table::new(columns, rows, cells).or_empty("nobody gets alerts: n adds Slack, a webhook, Alertmanager or a hook")
}
