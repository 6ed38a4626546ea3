//! Builds the rows of the managers, and of the latest changes in their logs.

use wardroom_api::v1::AuditRecord;
use wardroom_view::managers::{LAG_NOTED, Manager, managers};
use wardroom_view::{format, history, time};

use crate::model::Model;
use crate::rows::lists::monitoring::audit;
use crate::rows::{Row, Table, cells};
use crate::theme::{Tone, sign};
use crate::widgets::{Column, Text, accent, bad, bar, dim, good, plain, strong, warning};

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
