//! Describes the lists of the managers, and of the latest changes in their logs.

use wardroom_api::ClusterView;
use wardroom_api::v1::AuditRecord;
use wardroom_view::managers::{LAG_NOTED, Manager, Quorum, managers};
use wardroom_view::{format, history, keys, members, time};

use crate::model::Model;
use crate::operations::OperationId;
use crate::rows::binding::{Binding, NO_KEY};
use crate::rows::details::{Details, Facts};
use crate::rows::lists::actions;
use crate::rows::lists::monitoring::audit;
use crate::rows::{Description, Destination, Row, Selection, Table, cells};
use crate::theme::{Tone, sign};
use crate::widgets::{Column, Text, accent, bad, bar, dim, good, plain, strong, warning};

pub static MANAGERS: Description = Description {
    first_row: |model| Some(model.cluster.leader()?.node_id.clone()),
    select: |model, row| row.node = model.cluster.nodes.get(row.key),
    details: manager_details,
    open: Destination::node,
    actions: &[
        Binding::change("step-down", NO_KEY, OperationId::StepDown)
            .menu("step down")
            .help("let the selected manager lead, or the best one"),
        actions::NEXT_ACROSS,
        actions::PREVIOUS_ACROSS,
        actions::BREAK_NODE,
    ],
    ..Description::new(managers_table)
};

pub static CHANGES: Description = Description {
    follows_records: true,
    select: audit::select,
    details: audit::details,
    ..Description::new(changes_table)
};

pub fn name(manager: &Manager<'_>) -> Text {
    let name = &manager.node.hostname;
    match manager {
        _ if manager.leads() => accent(sign::LEADER) + " ".into() + strong(name),
        _ if manager.lost.is_some() => bad(sign::BAD) + " ".into() + strong(name),
        _ if manager.lag >= LAG_NOTED || manager.status.is_none() || manager.learns || manager.lacks_quorum() => {
            warning(sign::WAITING) + " ".into() + plain(name)
        }
        _ => good(sign::GOOD) + " ".into() + plain(name),
    }
}

/// The manager's role in the Raft group, or how far it is behind.
pub fn state_text(manager: &Manager<'_>) -> Text {
    match manager.status {
        _ if manager.lost.is_some() => bad("no answer"),
        None => dim("no status yet"),
        Some(_) if manager.lacks_quorum() => warning("no quorum"),
        Some(status) if manager.leads() && status.term == 0 => dim("leads"),
        Some(status) if manager.leads() => dim(format!("leads, term {}", status.term)),
        Some(_) if manager.learns => accent("copies the log"),
        Some(_) if manager.lag >= LAG_NOTED => warning(format!("{} behind", manager.lag)),
        Some(_) if manager.lag > 0 => dim(format!("{} behind", manager.lag)),
        Some(status) if status.term == 0 => dim("reached"),
        Some(_) => dim("in step"),
    }
}

/// How far a manager's log reaches.
pub struct LogPosition {
    pub stored: u64,
    /// The last index of the cluster.
    pub last: u64,
    /// The tone for the difference.
    pub tone: Tone,
}

pub fn log_position(model: &Model, manager: &Manager<'_>) -> LogPosition {
    let known = model.cluster.managers.values().map(|status| status.last_index);
    let last = model.cluster.leader().map_or_else(|| known.max().unwrap_or(0), |leader| leader.last_index);
    let tone = match manager {
        _ if manager.leads() => Tone::Accent,
        _ if manager.lost.is_some() => Tone::Bad,
        _ if manager.lag >= LAG_NOTED => Tone::Warning,
        _ => Tone::Good,
    };
    LogPosition { stored: last.saturating_sub(manager.lag), last, tone }
}

pub fn disk(manager: &Manager<'_>, wide: bool) -> Text {
    match manager.status.and_then(|status| status.log.as_ref()).filter(|_| manager.answers()) {
        Some(log) => {
            let tenths = log.fsync_p50_us.saturating_add(50) / 100;
            let size = if wide { format!(", {}", format::size(log.bytes)) } else { String::new() };
            plain(format!("{}.{} ms a write{size}", tenths / 10, tenths % 10))
        }
        None => dim("unknown"),
    }
}

pub fn managers_table<'a>(model: &'a Model) -> Table<'a> {
    let row = |manager: &Manager<'a>| {
        Row::new(&manager.node.id, &manager.node.hostname).problem(!manager.answers() || manager.lag >= LAG_NOTED)
    };
    let cells = |manager: &Manager<'_>| {
        let LogPosition { stored, last, tone } = log_position(model, manager);
        let write_us = manager.status.and_then(|status| status.log.as_ref()).map_or(u64::MAX, |log| log.fsync_p50_us);
        cells![
            name(manager),
            state_text(manager),
            (bar(stored, last, 12, tone) + plain(format!(" {}", format::number(stored)))).by_number(stored),
            disk(manager, true).by_number(write_us),
        ]
    };
    Table::of(
        vec![
            Column::new("MANAGER"),
            Column::new("STANDING"),
            Column::new("STORED").optional(1).unknown_to_docker(),
            Column::new("DISK").optional(2).unknown_to_docker(),
        ],
        managers(&model.cluster),
        row,
        cells,
    )
}

fn record<'a>(model: &'a Model, key: &str) -> Option<&'a AuditRecord> {
    model.cluster.audit.get(&key.parse().ok()?)
}

pub fn changes_table(model: &Model) -> Table<'_> {
    let found = managers(&model.cluster);
    let last = model.cluster.leader().map_or(0, |leader| leader.last_index);
    let cells = move |key: &str| {
        let record = record(model, key)?;
        let who = history::who(&model.cluster, &record.actor);
        let mut on = Text::default();
        let mut stored_on = 0_usize;
        // A Docker Swarm does not report how far its logs are.
        for manager in found.iter().filter(|manager| !manager.learns && last > 0) {
            let has = last.saturating_sub(manager.lag) >= record.index;
            stored_on += usize::from(has);
            on = on + if has { good(sign::GOOD) } else { warning(sign::WAITING) };
        }
        Some(cells![
            plain(format::number(record.index)).by_number(record.index),
            dim(time::clock_or_day(model.now_ms, record.at_ms)).by_time(record.at_ms),
            plain(format!("{who} ")) + audit::sentence(model, record),
            on.by_number(stored_on),
        ])
    };
    Table::new(
        vec![
            Column::new("CHANGE").right_aligned().unknown_to_docker(),
            Column::new("TIME").optional(2),
            Column::new("WHAT"),
            Column::new("STORED ON").optional(1).unknown_to_docker(),
        ],
        || model.cluster.audit.values().rev().map(audit::row).collect(),
        cells,
    )
    .or_empty("nothing has been changed yet")
}

/// `None` unless the node of the row is a manager.
pub fn manager_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let node = row.node?;
    let manager = managers(&model.cluster).into_iter().find(|manager| manager.node.id == node.id)?;
    Some(Details::new(&node.hostname, manager_facts(model, &manager)))
}

fn manager_facts(model: &Model, manager: &Manager<'_>) -> Facts<'static> {
    let view = &model.cluster;
    let node = manager.node;
    let left = time::long_left(model.now_ms, node.certificate_not_after_ms);
    let mut facts = vec![
        ("state", state_text(manager)),
        ("why", manager.lost.map_or_else(Text::default, bad)),
        ("address", plain(&node.address)),
        ("version", plain(&node.version)),
        ("certificate", if keys::is_docker_swarm(view) { Text::default() } else { plain(format!("{left} left")) }),
        (
            "root",
            warning(if members::is_under_older_root(view, &node.certificate_issuer) { "an older one" } else { "" }),
        ),
    ];
    if let Some((status, log)) = manager.status.and_then(|status| Some((status, status.log.as_ref()?))) {
        let ms = |us: u64| format!("{}.{} ms", (us + 50) / 1000, (us + 50) % 1000 / 100);
        facts.extend([
            (
                "log",
                plain(format!("changes {} to {}, {}", status.first_index, status.last_index, format::size(log.bytes))),
            ),
            ("a write", plain(format!("takes {}, and 1 of 100 over {}", ms(log.fsync_p50_us), ms(log.fsync_p99_us)))),
            ("snapshot", plain(format!("of change {}", status.snapshot_index))),
        ]);
    }
    if let Some(found) = keys::of_manager(view, &node.id).filter(|_| !keys::is_docker_swarm(view)) {
        let since = time::clock_or_day(model.now_ms, found.dek_since_ms());
        facts.push(("disk key", plain(format!("number {} since {since}", found.dek_epoch()))));
    }
    facts
}

/// Describes how many managers have stored the changes, and how many may fail.
pub fn fault_tolerance(view: &ClusterView) -> Text {
    let quorum = Quorum::of(view);
    let found = managers(view);
    let voters = || found.iter().filter(|manager| !manager.learns);
    let last = view.leader().map_or(0, |leader| leader.last_index);
    let stored = voters().map(|manager| last.saturating_sub(manager.lag)).min().unwrap_or(0);
    if !quorum.holds() {
        let answering = quorum.answering;
        let all = quorum.members;
        return bad(format!("{} {answering} of {all} managers answer: nothing can be changed", sign::BAD));
    }
    let may_fail = match quorum.tolerates() {
        0 if quorum.answering < quorum.members => {
            return warning(format!(
                "{} {} of {} answer: changes are safe, but no other manager may fail now",
                sign::WARNING,
                quorum.answering,
                quorum.members
            ));
        }
        0 => "none may fail".to_owned(),
        1 => "any one may fail".to_owned(),
        some => format!("any {some} may fail"),
    };
    let all = if quorum.members == 1 { "on 1 manager".to_owned() } else { format!("on all {}", quorum.members) };
    if last == 0 {
        // A Docker Swarm does not report its log.
        return dim(may_fail);
    }
    dim(format!("{} stored {all}; {may_fail}", format::count(stored, "change")))
}
