//! Describes the list on the Alerts tab. It shows the receivers, such as webhooks, to which alerts are sent, and the
//! forwarders, which copy the audit log to another system.

use wardroom_api::Labeled;
use wardroom_api::v1::{Forwarder, Receiver};
use wardroom_commands::output::columns::receiver::{HEARTBEAT, KIND, NAME, STATE, TO};
use wardroom_spec::duration;
use wardroom_view::attention::Check;
use wardroom_view::order::natural_order;
use wardroom_view::{alerts, format};

use crate::input::{char_key, ctrl};
use crate::model::{Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::details::{Details, date_and_age};
use crate::rows::{Cell, Description, Row, Selection, Table, cells};
use crate::theme::symbol;
use crate::widgets::{Column, Text, dim, good, plain, warning, wrap};

pub static ALERTS: Description = Description {
    tabs: &[Tab::new(1, "Alerts", ScreenId::Alerts).noun("alert").requires(|cluster| cluster.has_monitoring)],
    follows_records: true,
    remarks: Some(remarks),
    select: |model, row| {
        row.receiver = find_receiver(model, row.key);
        row.forwarder = find_forwarder(model, row.key);
        row.name = row.receiver.map(|receiver| receiver.name.as_str());
    },
    details,
    actions: &[
        Binding::change("new", &[char_key('n')], OperationId::AddReceiver)
            .bar("new")
            .help("Slack, Alertmanager, a webhook or your own program"),
        Binding::new("test", &[char_key('t')], Action::Test)
            .bar("test")
            .help("have the leader send a message now")
            .only_if(|_, row| row.receiver.is_some()),
        Binding::change("edit", &[char_key('e')], OperationId::ReplaceReceiver)
            .bar("edit")
            .help("change the address or heartbeat")
            .only_if(|_, row| row.receiver.is_some()),
        Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveReceiver)
            .bar("remove")
            .help("stop sending alerts to this receiver"),
        Binding::change("alert-settings", NO_KEY, OperationId::EditAlertSettings)
            .menu("settings")
            .help("set the alert delay and operators' usual hours and networks"),
    ],
    ..Description::new(table)
};

/// The maximum number of muted findings that are listed below the table.
const MUTES_LISTED_MAX: usize = 3;

/// The prefix of the row key of an audit log forwarder. Such a key cannot be mistaken for the name of an alert
/// receiver, which never contains a slash.
const FORWARDER_KEY_PREFIX: &str = "forwarder/";

fn find_receiver<'a>(model: &'a Model, key: &str) -> Option<&'a Receiver> {
    model.cluster.monitoring.as_ref()?.receivers.iter().find(|receiver| receiver.name == key)
}

fn find_forwarder<'a>(model: &'a Model, key: &str) -> Option<&'a Forwarder> {
    let name = key.strip_prefix(FORWARDER_KEY_PREFIX)?;
    model.cluster.monitoring.as_ref()?.forwarders.iter().find(|forwarder| forwarder.name == name)
}

/// Whether the leader's health checks report that this forwarder has stopped forwarding the audit log.
fn has_stopped(model: &Model, forwarder: &Forwarder) -> bool {
    let Some(monitoring) = &model.cluster.monitoring else { return false };
    let finding_name = Check::AuditForwarding.finding_name(&forwarder.name).text;
    monitoring.findings.iter().any(|finding| finding.name == finding_name)
}

fn state_text(is_failing: bool, text: &str) -> Text {
    if is_failing {
        warning(format!("{} {text}", symbol::WARNING))
    } else {
        good(symbol::GOOD) + plain(format!(" {text}"))
    }
}

fn table(model: &Model) -> Table<'_> {
    let columns = [
        Column::new("RECEIVER"),
        Column::new(KIND.heading),
        Column::new(TO.heading).optional(1),
        Column::new(STATE.heading),
        Column::new(HEARTBEAT.heading).optional(2),
    ];
    Table::new(columns, || rows(model), |key| row_cells(model, key)).with_empty_hint(
        "no receivers yet",
        'n',
        "to add one",
    )
}

/// Lists the receivers by name, followed by the forwarders.
fn rows(model: &Model) -> Vec<Row<'_>> {
    let Some(monitoring) = &model.cluster.monitoring else { return Vec::new() };
    let mut rows = Vec::new();
    for receiver in &monitoring.receivers {
        rows.push(Row::new(&receiver.name, &receiver.name).with_problem_flag(!receiver.error.is_empty()));
    }
    rows.sort_by(|a, b| natural_order(&a.name, &b.name));

    for forwarder in &monitoring.forwarders {
        let key = format!("{FORWARDER_KEY_PREFIX}{}", forwarder.name);
        rows.push(Row::new(key, &forwarder.name).with_problem_flag(has_stopped(model, forwarder)));
    }
    rows
}

fn row_cells(model: &Model, key: &str) -> Option<Vec<Cell>> {
    if let Some(forwarder) = find_forwarder(model, key) {
        let state = state_text(has_stopped(model, forwarder), &alerts::forwarder_status(&model.cluster, forwarder));
        return Some(cells![plain(&forwarder.name), plain("audit forward"), dim("-"), state, dim("-")]);
    }
    let receiver = find_receiver(model, key)?;
    let now_ms = &model.now_ms;
    Some(cells![
        Cell::from_column(&NAME, receiver, now_ms),
        Cell::from_column(&KIND, receiver, now_ms),
        Cell::from_column(&TO, receiver, now_ms),
        state_text(!receiver.error.is_empty(), &(STATE.text)(receiver, now_ms)),
        Cell::from_column(&HEARTBEAT, receiver, now_ms),
    ])
}

/// Returns the lines below the table, which show the alert settings and the active mutes.
fn remarks(model: &Model, width: usize) -> Vec<Text> {
    let Some(monitoring) = &model.cluster.monitoring else {
        return vec![warning("alerts are unavailable until all managers are upgraded")];
    };
    let delay = duration::format_short(monitoring.delay_ms);
    let mut lines = vec![format!("An alert is sent once a finding has persisted for {delay}.")];
    if !monitoring.hours.is_empty() {
        lines.push(format!("Activity outside {} is reported as a finding.", monitoring.hours));
    }
    if !monitoring.networks.is_empty() {
        lines.push(format!("Activity from outside {} is reported as a finding.", monitoring.networks.join(", ")));
    }
    if !model.is_read_only() {
        lines.push("Press . (dot) to set the alert delay and operators' usual hours and networks.".to_owned());
    }
    for mute in monitoring.mutes.iter().filter(|mute| mute.until_ms > model.now_ms).take(MUTES_LISTED_MAX) {
        lines.push(format!("Muted: {}, {}", mute.name, alerts::describe_mute(&model.cluster, mute)));
    }
    lines.iter().flat_map(|line| wrap(line, width)).map(dim).collect()
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    match row.forwarder {
        Some(forwarder) => Some(forwarder_details(model, forwarder)),
        None => Some(receiver_details(model, row.receiver?)),
    }
}

fn forwarder_details(model: &Model, forwarder: &Forwarder) -> Details {
    let advice = "if `wardroom audit forward` has stopped, restart it; if you no longer need it, remove it here";
    let properties = vec![
        ("state", plain(alerts::forwarder_status(&model.cluster, forwarder))),
        ("last sent", plain(format!("record {}", format::number(forwarder.sequence)))),
        ("reported", date_and_age(model, forwarder.at_ms)),
        ("to do", plain(advice)),
    ];
    Details::new(&forwarder.name, properties)
}

fn receiver_details(model: &Model, receiver: &Receiver) -> Details {
    let properties = vec![
        ("error", warning(&receiver.error)),
        ("failing since", date_and_age(model, receiver.failing_since_ms)),
        ("waiting", plain(message_count(receiver.waiting.into()))),
        ("dropped", warning(message_count(receiver.dropped))),
        ("last delivered", plain(&receiver.delivered)),
        ("delivered at", date_and_age(model, receiver.delivered_at_ms)),
        ("destination", plain(format!("{} {}", receiver.kind().label(), receiver.target))),
        ("heartbeat", plain(alerts::describe_heartbeat(receiver))),
        ("signed", plain(if receiver.signs { "yes, as specified by Standard Webhooks" } else { "" })),
    ];
    Details::new(&receiver.name, properties)
}

/// Formats a number of messages. The result is empty for 0, so that the details omit the property.
fn message_count(count: u64) -> String {
    if count == 0 { String::new() } else { format::count(count, "message") }
}
