//! Describes the list of the managers. `entries` lists their log entries, and `logs` compares their logs.

pub mod entries;
pub mod logs;

use wardroom_api::ClusterView;
use wardroom_api::v1::LogStatus;
use wardroom_view::managers::{LAG_NOTED, Manager, Quorum, managers};
use wardroom_view::{Capabilities, format, keys, members, time};

use crate::input::{Code, key};
use crate::model::{ListId, Model};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::details::{Details, Facts};
use crate::rows::lists::actions;
use crate::rows::{Description, Destination, Row, Selection, Table, cells};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, bar, dim, good, plain, strong, warning};
pub use entries::CHANGES;
use logs::{Log, Logs};

pub static MANAGERS: Description = Description {
    across: Some(ListId::Changes),
    first_row: |model| Some(model.cluster.leader()?.node_id.clone()),
    select: |model, row| row.node = model.cluster.nodes.get(row.key),
    details: manager_details,
    open: Destination::node,
    actions: &[
        Binding::change("step-down", NO_KEY, OperationId::StepDown)
            .menu("step down")
            .help("make the selected or best-suited manager leader"),
        OLDER_ENTRY,
        NEWER_ENTRY,
        actions::BREAK_NODE,
    ],
    ..Description::new(managers_table)
};

// The list of entries begins with the newest one, which is drawn at the right. So the directions are swapped.
const OLDER_ENTRY: Binding = Binding::new("left", &[key(Code::Left)], Action::Right)
    .bar("older entry")
    .help("the previous entry of the log")
    .only_if(has_log);
const NEWER_ENTRY: Binding = Binding::new("right", &[key(Code::Right)], Action::Left)
    .bar("newer")
    .help("the next entry of the log")
    .only_if(has_log);

/// A Docker Swarm does not report its log.
fn has_log(model: &Model, _: &Selection<'_>) -> bool {
    Capabilities::of(&model.cluster).reports_raft_log
}

pub fn name(manager: &Manager<'_>) -> Text {
    let name = &manager.node.hostname;
    match manager {
        _ if manager.leads() => accent(symbol::LEADER) + " ".into() + strong(name),
        _ if manager.lost.is_some() => bad(symbol::BAD) + " ".into() + strong(name),
        _ if manager.lag >= LAG_NOTED || manager.status.is_none() || manager.learns || manager.lacks_quorum() => {
            warning(symbol::WAITING) + " ".into() + plain(name)
        }
        _ => good(symbol::GOOD) + " ".into() + plain(name),
    }
}

/// The manager's role in the Raft group, or how far it is behind.
pub fn state_text(model: &Model, manager: &Manager<'_>) -> Text {
    match manager.status {
        _ if manager.lost.is_some() => bad("unreachable"),
        None => dim("no status yet"),
        Some(_) if manager.lacks_quorum() => warning("no quorum"),
        Some(status) if manager.leads() && status.term == 0 => dim("leads"),
        Some(status) if manager.leads() => dim(format!("leader, term {}", status.term)),
        Some(_) if manager.learns => accent("copying the log"),
        Some(_) if manager.lag >= LAG_NOTED => warning(format!("{} behind", manager.lag)),
        Some(_) if manager.lag > 0 && lacks_entries(model, manager) => dim(format!("{} behind", manager.lag)),
        Some(status) if status.term == 0 => dim("reachable"),
        Some(_) => dim("in sync"),
    }
}

/// A follower may report an entry before the leader reports that it has heard of that.
fn lacks_entries(model: &Model, manager: &Manager<'_>) -> bool {
    let position = log_position(model, manager);
    position.stored.is_none_or(|stored| stored < position.last)
}

/// How far a manager's log reaches.
pub struct LogPosition {
    /// The last known index. `None` if nothing is known about the log.
    pub stored: Option<u64>,
    /// The last index of the cluster.
    pub last: u64,
    /// The tone for the difference.
    pub tone: Tone,
}

pub fn log_position(model: &Model, manager: &Manager<'_>) -> LogPosition {
    let logs = Logs::of(&model.cluster);
    let stored = logs.all.iter().find(|log| log.manager.node.id == manager.node.id).and_then(Log::last_index);
    let tone = match manager {
        _ if manager.leads() => Tone::Accent,
        _ if manager.lost.is_some() => Tone::Bad,
        _ if manager.lag >= LAG_NOTED => Tone::Warning,
        _ => Tone::Good,
    };
    LogPosition { stored, last: logs.newest, tone }
}

/// `0.2 ms`
pub fn sync_time(microseconds: u64) -> String {
    let tenths = microseconds.saturating_add(50) / 100;
    format!("{}.{} ms", tenths / 10, tenths % 10)
}

/// The figures of an unreachable manager are old, so they are left out.
pub fn disk_status<'a>(manager: &Manager<'a>) -> Option<&'a LogStatus> {
    if manager.answers() { manager.status?.log.as_ref() } else { None }
}

fn disk(manager: &Manager<'_>) -> Text {
    match disk_status(manager) {
        Some(log) => plain(format!("{} to sync, {}", sync_time(log.fsync_p50_us), format::size(log.bytes))),
        None => dim("unknown"),
    }
}

pub fn managers_table<'a>(model: &'a Model) -> Table<'a> {
    let row = |manager: &Manager<'a>| {
        Row::new(&manager.node.id, &manager.node.hostname).problem(!manager.answers() || manager.lag >= LAG_NOTED)
    };
    let cells = |manager: &Manager<'_>| {
        let LogPosition { stored, last, tone } = log_position(model, manager);
        let log = match stored {
            Some(stored) => bar(stored, last, 12, tone) + plain(format!(" {}", format::number(stored))),
            None => dim("unknown"),
        };
        let write_us = manager.status.and_then(|status| status.log.as_ref()).map_or(u64::MAX, |log| log.fsync_p50_us);
        cells![
            name(manager),
            state_text(model, manager),
            log.by_number(stored.unwrap_or(0)),
            disk(manager).by_number(write_us),
        ]
    };
    Table::of(
        vec![
            Column::new("MANAGER"),
            Column::new("STATE"),
            Column::new("STORED").optional(1).requires(|cluster| cluster.reports_raft_log),
            Column::new("DISK").optional(2).requires(|cluster| cluster.reports_raft_log),
        ],
        managers(&model.cluster),
        row,
        cells,
    )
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
        ("state", state_text(model, manager)),
        ("why", manager.lost.map_or_else(Text::default, bad)),
        ("address", plain(&node.address)),
        ("version", plain(&node.version)),
        (
            "certificate",
            if Capabilities::of(view).reports_certificate_expiry {
                plain(format!("{left} left"))
            } else {
                Text::default()
            },
        ),
        (
            "root",
            warning(if members::is_under_older_root(view, &node.certificate_issuer) { "an older one" } else { "" }),
        ),
    ];
    if let Some((status, log)) = manager.status.and_then(|status| Some((status, status.log.as_ref()?))) {
        let size = format::size(log.bytes);
        let (median, slow) = (sync_time(log.fsync_p50_us), sync_time(log.fsync_p99_us));
        facts.extend([
            ("log", plain(format!("entries {} to {}", status.first_index, status.last_index))),
            ("log size", plain(size)),
            ("disk sync", plain(format!("median {median}"))),
            ("slow syncs", plain(format!("99% within {slow}"))),
            ("snapshot", plain(format!("up to entry {}", status.snapshot_index))),
        ]);
    }
    if let Some(found) = keys::of_manager(view, &node.id).filter(|_| Capabilities::of(view).reports_disk_keys) {
        let since = time::clock_or_day(model.now_ms, found.dek_since_ms());
        facts.push(("disk key", plain(format!("generation {} since {since}", found.dek_epoch()))));
    }
    facts
}

/// Says how many managers may fail before the cluster cannot be changed.
pub fn fault_tolerance(view: &ClusterView) -> Text {
    let quorum = Quorum::of(view);
    let Quorum { answering, members, stalled, .. } = quorum;
    if !quorum.holds() && answering.saturating_sub(stalled) * 2 > members {
        return warning(format!("{} changes wait until a leader is elected", symbol::WARNING));
    }
    if !quorum.holds() {
        return bad(format!("{} {answering} of {members} managers reachable: nothing can be changed", symbol::BAD));
    }
    match quorum.tolerates() {
        0 if members == 1 => dim("only one manager: if it fails, changes stop"),
        0 if answering < members => warning(format!("{} one more failure blocks all changes", symbol::WARNING)),
        0 => dim("cannot lose any manager"),
        1 => dim("can lose any one manager"),
        some => dim(format!("can lose any {some} managers")),
    }
}
