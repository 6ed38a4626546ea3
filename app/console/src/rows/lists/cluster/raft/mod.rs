//! Describes the list of the managers. `entries` lists their log entries, and `logs` compares their logs.

pub mod entries;
pub mod logs;

use wardroom_api::v1::LogStatus;
use wardroom_view::managers::{LAG_WARNING_ENTRIES, Manager, Quorum, managers};
use wardroom_view::{Capabilities, format, keys, members, time};

use crate::input::{Code, key};
use crate::model::{Link, ListId, Model};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::details::{Details, Properties};
use crate::rows::lists::actions;
use crate::rows::{Cell, Columns, Description, Destination, Row, Selection, Table};
use crate::theme::{Tone, symbol};
use crate::widgets::{Column, Text, accent, bad, bar, dim, good, plain, strong, warning};
pub use entries::CHANGES;
use logs::{Log, Logs};

pub static MANAGERS: Description = Description {
    horizontal_list: Some(ListId::Changes),
    initial_row: |model| Some(model.cluster.leader()?.node_id.clone()),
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

// The list of entries begins with the newest one, but the screen draws the newest entry at the right. So the key `left`
// is bound to `Action::Right`, which moves forward in the list, and the key `right` to `Action::Left`.
const OLDER_ENTRY: Binding = Binding::new("left", &[key(Code::Left)], Action::Right)
    .bar("older entry")
    .help("the previous entry of the log")
    .only_if(has_log);
const NEWER_ENTRY: Binding = Binding::new("right", &[key(Code::Right)], Action::Left)
    .bar("newer")
    .help("the next entry of the log")
    .only_if(has_log);

/// Whether the cluster reports its Raft log, which a Docker Swarm does not.
fn has_log(model: &Model, _: &Selection<'_>) -> bool {
    Capabilities::of(&model.cluster).reports_raft_log
}

/// Shows the manager's hostname after a symbol for its state.
pub fn manager_name(manager: &Manager<'_>) -> Text {
    let hostname = &manager.node.hostname;
    if manager.is_leader() {
        accent(symbol::LEADER) + " ".into() + strong(hostname)
    } else if manager.unreachable_reason.is_some() {
        bad(symbol::BAD) + " ".into() + strong(hostname)
    } else if manager.lag >= LAG_WARNING_ENTRIES || !manager.can_commit() || manager.lacks_quorum() {
        warning(symbol::WAITING) + " ".into() + plain(hostname)
    } else {
        good(symbol::GOOD) + " ".into() + plain(hostname)
    }
}

/// Describes the manager's role in the Raft group, or how far it is behind the leader.
pub fn state_text(model: &Model, manager: &Manager<'_>) -> Text {
    if manager.unreachable_reason.is_some() {
        return bad("unreachable");
    }
    let Some(status) = manager.status else { return dim("no status yet") };
    // A Docker Swarm reports neither terms nor logs.
    let has_term = status.term != 0;
    if manager.lacks_quorum() {
        warning("no quorum")
    } else if manager.is_disk_full() {
        warning("disk full")
    } else if manager.is_leader() {
        if has_term { dim(format!("leader, term {}", status.term)) } else { dim("leads") }
    } else if manager.is_learner {
        accent("copying the log")
    } else if manager.lag >= LAG_WARNING_ENTRIES {
        warning(format!("{} behind", manager.lag))
    } else if manager.is_stalled {
        warning("stalled")
    } else if manager.lag > 0 && lacks_entries(model, manager) {
        // The reported lag may be out of date, so a small one is shown only if the logs confirm it.
        dim(format!("{} behind", manager.lag))
    } else if has_term {
        dim("in sync")
    } else {
        dim("reachable")
    }
}

/// Whether the manager's log is really shorter than the longest log. `manager.lag` is not enough to tell, because it
/// comes from the leader's status report, which may be older than the manager's own.
fn lacks_entries(model: &Model, manager: &Manager<'_>) -> bool {
    let position = log_position(model, manager);
    position.stored.is_none_or(|stored| stored < position.last)
}

impl LogPosition {
    /// The last index, such as `309`, or `309+` for an unreachable manager.
    pub fn label(&self) -> Option<String> {
        Some(format::number(self.stored?) + if self.is_minimum { "+" } else { "" })
    }
}

/// How far a manager's log reaches, compared with the longest log in the cluster.
pub struct LogPosition {
    /// The index of the last Raft log entry that the manager is known to have. `None` if nothing is known about its
    /// log.
    pub stored: Option<u64>,
    /// Whether the manager may have stored more since its last report.
    is_minimum: bool,
    /// The highest index that any manager has.
    pub last: u64,
    /// The colour in which the manager's log is drawn.
    pub tone: Tone,
}

/// Returns how far the manager's Raft log reaches, and the colour that shows whether it keeps up with the leader.
pub fn log_position(model: &Model, manager: &Manager<'_>) -> LogPosition {
    let logs = Logs::of(&model.cluster);
    let stored = logs.all.iter().find(|log| log.manager.node.id == manager.node.id).and_then(Log::last_index);
    let tone = if manager.is_leader() {
        Tone::Accent
    } else if manager.unreachable_reason.is_some() {
        Tone::Bad
    } else if manager.lag >= LAG_WARNING_ENTRIES {
        Tone::Warning
    } else {
        Tone::Good
    };
    LogPosition { stored, last: logs.newest, tone, is_minimum: !manager.is_reachable() }
}

/// Converts microseconds to milliseconds, rounded to one decimal, such as `0.2 ms`.
pub fn format_sync_time(microseconds: u64) -> String {
    let tenths = microseconds.saturating_add(50) / 100;
    format!("{}.{} ms", tenths / 10, tenths % 10)
}

/// Returns the statistics of the manager's disk. Returns `None` for an unreachable manager, whose last report is stale.
pub fn disk_status<'a>(manager: &Manager<'a>) -> Option<&'a LogStatus> {
    if manager.is_reachable() { manager.status?.log.as_ref() } else { None }
}

/// Shows how long the manager's disk takes to sync, and the size of its log. An unreachable manager shows `unknown`,
/// but still sorts by the sync time that it last reported. A manager that has reported none sorts as the slowest.
fn disk_cell(manager: &Manager<'_>) -> Cell {
    let text = match disk_status(manager) {
        Some(log) => plain(format!("{} to sync, {}", format_sync_time(log.fsync_p50_us), format::size(log.bytes))),
        None => dim("unknown"),
    };
    let sync_us = match manager.status.and_then(|status| status.log.as_ref()) {
        Some(log) => log.fsync_p50_us,
        None => u64::MAX,
    };
    text.by_number(sync_us)
}

/// Shows the last index of the manager's log, with a bar that compares it with the longest log.
fn stored_cell(model: &Model, manager: &Manager<'_>) -> Cell {
    const BAR_WIDTH: usize = 12;
    let position = log_position(model, manager);
    let Some((index, label)) = position.stored.zip(position.label()) else { return dim("unknown").by_number(0) };
    (bar(index, position.last, BAR_WIDTH, position.tone) + plain(format!(" {label}"))).by_number(index)
}

fn manager_row<'a>(manager: &Manager<'a>) -> Row<'a> {
    Row::new(&manager.node.id, &manager.node.hostname)
        .with_problem_flag(!manager.is_reachable() || manager.lag >= LAG_WARNING_ENTRIES)
}

pub fn managers_table(model: &Model) -> Table<'_> {
    let (columns, cells) = Columns::<Manager<'_>>::new()
        .with(Column::new("MANAGER"), manager_name)
        .with(Column::new("STATE"), |manager| state_text(model, manager))
        .with(Column::new("STORED").optional(1).requires(|cluster| cluster.reports_raft_log), |manager| {
            stored_cell(model, manager)
        })
        .with(Column::new("DISK").optional(2).requires(|cluster| cluster.reports_raft_log), disk_cell)
        .into_columns_and_cell_builder();
    Table::from_objects(columns, managers(&model.cluster), manager_row, cells)
}

/// Returns the details of the selected node if it is a manager.
pub fn manager_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let node = row.node?;
    let manager = managers(&model.cluster).into_iter().find(|manager| manager.node.id == node.id)?;
    Some(Details::new(&node.hostname, manager_properties(model, &manager)))
}

fn manager_properties(model: &Model, manager: &Manager<'_>) -> Properties<'static> {
    let view = &model.cluster;
    let capabilities = Capabilities::of(view);
    let node = manager.node;
    let mut properties = vec![
        ("state", state_text(model, manager)),
        ("why", manager.unreachable_reason.map_or_default(bad)),
        ("address", plain(&node.address)),
        ("version", plain(&node.version)),
    ];
    if capabilities.reports_certificate_expiry {
        let time_left = time::long_remaining(model.now_ms, node.certificate_not_after_ms);
        properties.push(("certificate", plain(format!("{time_left} left"))));
    }
    if members::is_old_root(view, &node.certificate_issuer) {
        properties.push(("root", warning("an older one")));
    }
    if let Some(status) = manager.status
        && let Some(log) = &status.log
    {
        properties.extend([
            ("log", plain(format!("entries {} to {}", status.first_index, status.last_index))),
            ("log size", plain(format::size(log.bytes))),
            ("disk sync", plain(format!("median {}", format_sync_time(log.fsync_p50_us)))),
            ("slow syncs", plain(format!("99% within {}", format_sync_time(log.fsync_p99_us)))),
            ("snapshot", plain(format!("up to entry {}", status.snapshot_index))),
        ]);
    }
    if capabilities.reports_disk_keys
        && let Some(key_info) = keys::of_manager(view, &node.id)
    {
        let since = time::clock_or_day(model.now_ms, key_info.dek_created_at_ms());
        properties.push(("disk key", plain(format!("generation {} since {since}", key_info.dek_epoch()))));
    }
    properties
}

/// Says how many managers may fail before the cluster loses its quorum and stops accepting changes.
pub fn fault_tolerance(model: &Model) -> Text {
    if matches!(model.link, Link::Stale { .. }) {
        return dim(format!("{} unknown without a connection", symbol::UNKNOWN));
    }
    let quorum = Quorum::of(&model.cluster);
    let Quorum { reachable, voters, stalled, .. } = quorum;
    // A stalled manager is reachable but accepts no log entries. The quorum needs a leader as well as a majority.
    let has_working_majority = reachable.saturating_sub(stalled) * 2 > voters;
    if !quorum.is_met() && has_working_majority {
        return warning(format!("{} changes wait until a leader is elected", symbol::WARNING));
    }
    if !quorum.is_met() {
        return bad(format!("{} {reachable} of {voters} managers reachable: nothing can be changed", symbol::BAD));
    }
    match quorum.tolerated_failures() {
        _ if !has_working_majority && stalled > 0 => warning(format!("{} too few managers can write", symbol::WARNING)),
        0 if voters == 1 => dim("only one manager: if it fails, changes stop"),
        0 if reachable - stalled < voters => {
            warning(format!("{} one more failure blocks all changes", symbol::WARNING))
        }
        0 => dim("cannot lose any manager"),
        1 => dim("can lose any one manager"),
        count => dim(format!("can lose any {count} managers")),
    }
}
