//! Describes the list of the receivers of alerts, and of the forwarders of audit records.

use wardroom_api::Word;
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
use crate::rows::details::{Details, when};
use crate::rows::{Cell, Description, Row, Selection, Table, cells};
use crate::theme::symbol;
use crate::widgets::{Column, Text, dim, good, plain, warning, wrap};

pub static ALERTS: Description = Description {
    tabs: &[Tab::new(1, "Alerts", ScreenId::Alerts).noun("alert").requires(|cluster| cluster.has_monitoring)],
    follows_records: true,
    remarks: Some(remarks),
    select: |model, row| {
        row.receiver = receiver(model, row.key);
        row.forwarder = forwarder(model, row.key);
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

const MUTES_SHOWN: usize = 3;

/// No receiver has a slash in its name.
const FORWARDER: &str = "forwarder/";

fn receiver<'a>(model: &'a Model, key: &str) -> Option<&'a Receiver> {
    model.cluster.monitoring.as_ref()?.receivers.iter().find(|receiver| receiver.name == key)
}

fn forwarder<'a>(model: &'a Model, key: &str) -> Option<&'a Forwarder> {
    let name = key.strip_prefix(FORWARDER)?;
    model.cluster.monitoring.as_ref()?.forwarders.iter().find(|forwarder| forwarder.name == name)
}

fn has_stopped(model: &Model, forwarder: &Forwarder) -> bool {
    let name = Check::AuditForwarding.about(&forwarder.name).text;
    model.cluster.monitoring.iter().flat_map(|it| &it.findings).any(|finding| finding.name == name)
}

fn state(is_failing: bool, text: &str) -> Text {
    if is_failing {
        warning(format!("{} {text}", symbol::WARNING))
    } else {
        good(symbol::GOOD) + plain(format!(" {text}"))
    }
}

fn table<'a>(model: &'a Model) -> Table<'a> {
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
        let state = state(!it.error.is_empty(), &(STATE.text)(it, &model.now_ms));
        let shared = |column| Cell::of(column, it, &model.now_ms);
        Some(cells![shared(&NAME), shared(&KIND), shared(&TO), state, shared(&HEARTBEAT)])
    };
    let columns = [
        Column::new("RECEIVER"),
        Column::new(KIND.heading),
        Column::new(TO.heading).optional(1),
        Column::new(STATE.heading),
        Column::new(HEARTBEAT.heading).optional(2),
    ];
    Table::new(columns, rows, cells).or_empty("no receivers yet: press n to add one")
}

/// The settings of alerts, and what is muted.
fn remarks(model: &Model, width: usize) -> Vec<Text> {
    let Some(known) = &model.cluster.monitoring else {
        return vec![warning("alerts are unavailable until all managers are upgraded")];
    };
    let mut lines =
        vec![format!("An alert is sent once a finding has persisted for {}.", duration::short(known.delay_ms))];
    if !known.hours.is_empty() {
        lines.push(format!("Activity outside {} is reported as a finding.", known.hours));
    }
    if !known.networks.is_empty() {
        lines.push(format!("Activity from outside {} is reported as a finding.", known.networks.join(", ")));
    }
    if !model.read_only() {
        lines.push("Press . (dot) to set the alert delay and operators' usual hours and networks.".to_owned());
    }
    for mute in known.mutes.iter().filter(|mute| mute.until_ms > model.now_ms).take(MUTES_SHOWN) {
        lines.push(format!("Muted: {}, {}", mute.name, alerts::mute(&model.cluster, mute)));
    }
    lines.iter().flat_map(|line| wrap(line, width)).map(dim).collect()
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    if let Some(forwarder) = row.forwarder {
        let facts = vec![
            ("state", plain(alerts::progress(&model.cluster, forwarder))),
            ("last sent", plain(format!("record {}", format::number(forwarder.sequence)))),
            ("reported", when(model, forwarder.at_ms)),
            (
                "to do",
                plain("if `wardroom audit forward` has stopped, restart it; if you no longer need it, remove it here"),
            ),
        ];
        return Some(Details::new(&forwarder.name, facts));
    }
    let receiver = row.receiver?;
    let count = |messages: u64| if messages == 0 { String::new() } else { format::count(messages, "message") };
    let facts = vec![
        ("error", warning(&receiver.error)),
        ("failing since", when(model, receiver.failing_since_ms)),
        ("waiting", plain(count(receiver.waiting.into()))),
        ("dropped", warning(count(receiver.dropped))),
        ("last delivered", plain(&receiver.delivered)),
        ("delivered at", when(model, receiver.delivered_at_ms)),
        ("destination", plain(format!("{} {}", receiver.kind().word(), receiver.target))),
        ("heartbeat", plain(alerts::heartbeat(receiver))),
        ("signed", plain(if receiver.signs { "yes, as specified by Standard Webhooks" } else { "" })),
    ];
    Some(Details::new(&receiver.name, facts))
}
