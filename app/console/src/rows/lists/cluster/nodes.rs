//! Describes the lists of the nodes, of one node's files and tasks, and of the nodes that have just joined.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use wardroom_api::v1::{Availability, FileRecord, FileRecordState, Node, NodeState, Reading, Role, Service, Task};
use wardroom_view::managers::{LAG_WARNING_ENTRIES, Manager, managers};
use wardroom_view::order::Natural;
use wardroom_view::{Backend, Capabilities, evidence, format, history, members, secrets, time};

use crate::input::{char_key, ctrl};
use crate::model::{Link, Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::lists::actions;
use crate::rows::lists::cluster::{files, raft, uptime};
use crate::rows::lists::services::tasks;
use crate::rows::{Cell, Columns, Description, Destination, Fold, Row, Status, Table, by_stack};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{Column, Text, accent, bad, dim, good, plain, styled, warning};

/// The maximum number of symbols for the tasks or the files of one node.
const SYMBOLS_MAX: usize = 10;
/// The part of the screen's width that is reserved for the table's other columns when sizing the `LAST HOUR` time line.
const OTHER_COLUMNS_WIDTH: u16 = 90;
const TIME_LINE_MIN: usize = 16;
const TIME_LINE_MAX: usize = 80;

pub static NODES: Description = Description {
    tabs: &[Tab::new(6, "Nodes", ScreenId::Nodes).noun("node").aliases(&["no"])],
    gather: uptime::gather,
    follows_records: true,
    needs_older_records: true,
    select: |model, row| row.node = model.cluster.nodes.get(row.key),
    details: raft::manager_details,
    open: Destination::node,
    actions: &[
        actions::MARK,
        actions::MARK_ALL,
        actions::OPEN,
        JOIN,
        EDIT_LABELS,
        REMOVE,
        SET_AVAILABILITY,
        PROMOTE_OR_DEMOTE,
        actions::SHOW_JOIN_TOKEN,
        actions::BREAK_NODE,
    ],
    ..Description::new(table)
};

pub static FILES: Description = Description {
    select: |model, row| {
        let view = &model.cluster;
        row.secret = view.file_records.get(row.key).and_then(|file_record| view.secrets.get(&file_record.secret_id));
    },
    open: Destination::secret,
    actions: &[SET_AVAILABILITY, PROMOTE_OR_DEMOTE, actions::BREAK_NODE],
    ..Description::new(|model| files_table(model, model.screen().object_id()))
};

pub static TASKS: Description = Description {
    select: tasks::select,
    details: tasks::details,
    open: Destination::service,
    actions: &[SET_AVAILABILITY, PROMOTE_OR_DEMOTE, actions::BREAK_NODE],
    ..Description::new(|model| {
        let is_listed = |task: &Task| task.node_id == model.screen().object_id();
        tasks::table_by_stack(model, is_listed, None, by_stack::full_height(model))
    })
};

pub static JOINED: Description = Description {
    tabs: &[Tab::new(6, "Join", ScreenId::Join).unlisted()],
    select: |model, row| row.node = model.cluster.nodes.get(row.key),
    open: Destination::node,
    fix: |model, _| join_command(model),
    actions: &[actions::SHOW_JOIN_TOKEN],
    ..Description::new(joined_table)
};

pub const JOIN: Binding =
    Binding::new("join", &[char_key('n')], Action::Join).writing().bar("new").help("show how to add a node");
pub const EDIT_LABELS: Binding = Binding::change("labels", &[char_key('e')], OperationId::EditLabels)
    .bar("edit")
    .help("change the labels that constraints use");
pub const REMOVE: Binding = Binding::change("remove", &[char_key('x'), ctrl('d')], OperationId::RemoveNode)
    .bar("remove")
    .help("remove the node from the cluster");
pub const SET_AVAILABILITY: Binding = Binding::change("availability", NO_KEY, OperationId::SetAvailability)
    .menu("drain")
    .help("drain, pause or reactivate the node");
pub const PROMOTE_OR_DEMOTE: Binding = Binding::change("role", NO_KEY, OperationId::PromoteOrDemoteNode)
    .menu("promote or demote")
    .help("make the node a manager or a worker");

pub fn status_text(model: &Model, node: &Node) -> Text {
    node_status(model, node).text()
}

fn node_status(model: &Model, node: &Node) -> Status {
    if node.has_left() {
        return Status::new(symbol::NOTHING, Tone::Dim, "has left");
    }
    if node.state() == NodeState::Down {
        return Status::new(symbol::BAD, Tone::Bad, "down");
    }
    // A node can be known to be unreachable before the leader has marked it as down.
    if members::is_node_unreachable(&model.cluster, node) {
        return Status::new(symbol::BAD, Tone::Bad, "unreachable");
    }
    match (node.state(), node.availability()) {
        (NodeState::Ready, Availability::Drain) => Status::new(symbol::WAITING, Tone::Warning, "drained"),
        (NodeState::Ready, Availability::Pause) => Status::new(symbol::WAITING, Tone::Warning, "no new tasks"),
        (NodeState::Ready, _) if model.stale_since_ms().is_some() => {
            // Without a leader, only the manager that the console talks to is known to be up.
            if model.link == Link::Live && model.connected_manager.as_ref() == Some(&node.id) {
                return Status::new(symbol::WAITING, Tone::Warning, "answering");
            }
            Status::new(symbol::UNKNOWN, Tone::Dim, "was ready")
        }
        (NodeState::Ready, _) => Status::new(symbol::GOOD, Tone::Good, "ready"),
        _ => Status::new(symbol::WAITING, Tone::Dim, "no status yet"),
    }
}

/// Builds the `STATE` cell of a node. An unreachable node also shows how long it has been unreachable. A ready manager
/// shows its Raft state, such as `leader`, instead of `ready`.
fn state_cell(model: &Model, node: &Node, manager: Option<&Manager<'_>>) -> Text {
    let status = node_status(model, node);
    if !node.has_left()
        && let Some(since_ms) = uptime::unreachable_since_ms(node)
    {
        return status.text() + dim(format!(", {}", time::age(model.now_ms, since_ms)));
    }
    let is_ready = status.tone == Tone::Good;
    if is_ready && let Some(manager) = manager {
        return raft_state(model, manager);
    }
    if members::is_changing_role(node) {
        return status.text() + dim(format!(", {}", members::role_label(node, "becomes")));
    }
    status.text()
}

/// Shows a manager's state in Raft, after a symbol for its health.
fn raft_state(model: &Model, manager: &Manager<'_>) -> Text {
    if manager.is_leader() {
        return accent(symbol::LEADER) + plain(" leader");
    }
    let state = raft::state_text(model, manager);
    if manager.can_commit() && !manager.lacks_quorum() && manager.lag < LAG_WARNING_ENTRIES {
        good(symbol::GOOD) + plain(format!(" {}", state.to_plain_string()))
    } else {
        warning(symbol::WAITING) + " ".into() + state
    }
}

/// Shows how long the node's certificate remains valid. It is a warning in the last tenth of the certificate's
/// lifetime, because a node normally renews its certificate long before that.
fn certificate_cell(model: &Model, node: &Node) -> Cell {
    let expires_ms = node.certificate_not_after_ms;
    let lifetime_ms = expires_ms.saturating_sub(node.certificate_not_before_ms);
    let is_renewal_overdue = expires_ms.saturating_sub(model.now_ms) < lifetime_ms / 10;
    let time_left = time::long_remaining(model.now_ms, expires_ms);
    let text = if is_renewal_overdue { warning(format!("{} {time_left}", symbol::WARNING)) } else { dim(time_left) };
    text.by_time(expires_ms)
}

/// Splits the services that have an active task on the node into two lists. The first has the services that are known
/// to run on another node too. The second has the services that may depend on this node alone.
pub fn services_by_redundancy<'a>(model: &'a Model, node: &Node) -> (Vec<&'a Service>, Vec<&'a Service>) {
    let view = &model.cluster;
    let ids: BTreeSet<&String> = model.activity.active_tasks(view, &node.id).map(|task| &task.service_id).collect();
    let mut services: Vec<&Service> = ids.into_iter().filter_map(|id| view.services.get(id)).collect();
    services.sort_by_key(|service| Natural(format::service_name(service)));
    services.into_iter().partition(|service| {
        view.tasks.owned_by(&service.id).any(|task| task.node_id != node.id && members::is_task_running(view, task))
    })
}

/// What to say of a node without an active task. Those of an unreachable node are given up, but may still run.
pub fn no_tasks_note(model: &Model, node: &Node) -> Text {
    dim(if members::is_node_unreachable(&model.cluster, node) { "its tasks are unknown" } else { "no tasks" })
}

/// Draws a symbol for each task that may run on the node, with a note if some of them have a problem.
fn tasks_cell(model: &Model, node: &Node) -> Cell {
    let view = &model.cluster;
    if !node.runs_tasks {
        return Text::default().into();
    }
    if members::is_node_unreachable(view, node) {
        let count = view.tasks_on_node(&node.id).filter(|task| members::may_run_unseen(view, task)).count();
        let unknown = Dots { count, symbol: symbol::UNKNOWN, tone: Tone::Warning };
        return (dots(&[unknown], SYMBOLS_MAX) + warning(if count == 0 { "unknown" } else { " unknown" }))
            .by_number(count);
    }
    let mut troubled = Dots { count: 0, symbol: symbol::WARNING, tone: Tone::Warning };
    let mut starting = Dots { count: 0, symbol: symbol::UNDER_WAY, tone: Tone::Accent };
    let mut healthy = Dots { count: 0, symbol: symbol::GOOD, tone: Tone::Good };
    for task in model.activity.active_tasks(&model.cluster, &node.id) {
        match tasks::task_status(model, task).tone {
            Tone::Warning => troubled.count += 1,
            Tone::Accent => starting.count += 1,
            Tone::Good => healthy.count += 1,
            _ => {}
        }
    }

    let task_count = troubled.count + starting.count + healthy.count;
    let remark = if task_count == 0 {
        dim("none")
    } else if troubled.count == 0 {
        Text::default()
    } else {
        warning(" unhealthy")
    };
    (dots(&[troubled, starting, healthy], SYMBOLS_MAX) + remark).by_number(task_count)
}

/// Shows how many files the node has in memory, as a bar with one symbol per file. If `max_files`, the highest count of
/// any node, exceeds the bar's width of `SYMBOLS_MAX`, the bar is scaled down. If some files must be erased, the cell
/// shows only their number.
fn memory_cell(model: &Model, node: &Node, max_files: usize) -> Cell {
    let files = model.states.files_of_node(&node.id);
    let files_in_full_bar = max_files.max(SYMBOLS_MAX);
    let bar = symbol::ENTRY.repeat((files.held() * SYMBOLS_MAX).div_ceil(files_in_full_bar));
    let count = format!(" {}", format::number(files.held()));
    let text = if files.total() == 0 {
        if node.runs_tasks { dim("none") } else { Text::default() }
    } else if files.erasure_pending > 0 {
        bad(format!("{} {} to erase", symbol::BAD, format::number(files.erasure_pending)))
    } else if members::is_node_unreachable(&model.cluster, node) {
        warning(symbol::UNKNOWN) + plain(count)
    } else {
        styled(bar, Tone::FirstSeries) + plain(count)
    };
    text.by_number(files.held())
}

/// Lists the managers, then the workers, then the runners, each sorted by name.
fn node_rows(model: &Model) -> Vec<Row<'_>> {
    let mut nodes: Vec<&Node> = model.cluster.nodes.values().collect();
    nodes.sort_by_key(|node| (node.role, node.runner, Natural(&node.hostname)));
    let rows = nodes.into_iter().map(|node| {
        Row::new(&node.id, &node.hostname)
            .with_sort_time(node.state_since_ms)
            .with_problem_flag(members::is_node_unreachable(&model.cluster, node))
            .labels(Some(&node.labels))
    });
    rows.collect()
}

pub fn table(model: &Model) -> Table<'_> {
    let view = &model.cluster;
    let managers = managers(view);
    let max_files = view.nodes.keys().map(|id| model.states.files_of_node(id).held()).max().unwrap_or(0);
    let terms = history::leader_terms(view);
    let free_width = usize::from(model.size.width.saturating_sub(OTHER_COLUMNS_WIDTH));
    let time_line_width = free_width.clamp(TIME_LINE_MIN, TIME_LINE_MAX);
    let (columns, cells) = Columns::<Node>::new()
        .with(Column::new("NODE"), |node| plain(&node.hostname))
        .with(Column::new("ROLE"), |node| plain(members::role_label(node, "becomes")))
        .with(Column::new("STATE"), move |node| {
            state_cell(model, node, managers.iter().find(|manager| manager.node.id == node.id))
        })
        .with(Column::new("LAST HOUR").optional(3).time_line(), move |node| {
            uptime::time_line(model, node, &terms, time_line_width).by_age(node.state_since_ms)
        })
        .with(Column::new("TASKS").optional(2), |node| tasks_cell(model, node))
        .with(Column::new("IN MEMORY").optional(1), move |node| memory_cell(model, node, max_files))
        .with(Column::new("CERTIFICATE").optional(4).requires(|cluster| cluster.reports_certificate_expiry), |node| {
            certificate_cell(model, node)
        })
        .with(Column::new("VERSION").optional(5), |node| dim(&node.version))
        .with(Column::new("LABELS").optional(6), |node| {
            if node.labels.is_empty() { Text::default() } else { dim(format::labels(&node.labels)) }
        })
        .into_columns_and_cell_builder();
    Table::new(columns, || node_rows(model), move |id| view.nodes.get(id).map(&cells))
        .grouped(|id| role_heading(model, id))
        .with_tree("ROLE", |id| role_heading(model, id))
}

/// Returns the heading of the group in which the node is listed.
fn role_heading(model: &Model, node_id: &str) -> Option<String> {
    let node = model.cluster.nodes.get(node_id)?;
    let heading = if node.role() == Role::Manager {
        "Managers"
    } else if node.runner {
        "Runners"
    } else {
        "Workers"
    };
    Some(heading.to_owned())
}

/// Whether the worker has confirmed that the file is erased.
fn is_erased(file: &FileRecord) -> bool {
    file.state() == FileRecordState::Erased && !file.erasure_pending
}

/// Builds the table of the files on a node, grouped by task.
pub fn files_table<'a>(model: &'a Model, node_id: &str) -> Table<'a> {
    let view = &model.cluster;
    let (columns, cells) = Columns::<FileRecord>::new()
        .with(Column::new("SECRET"), |file| plain(&file.secret_name))
        .with(Column::new("VERSION"), |file| plain(format!("v{}", file.version)).by_number(file.version))
        .with(Column::new("TASK"), |file| plain(format::with_hostnames(view, &file.task_name)))
        .with(Column::new("STATE"), |file| file_state(model, file))
        .with(Column::new("READ").optional(1).requires(|cluster| cluster.tracks_reads), |file| read_cell(model, file))
        .with(Column::new("FILE").optional(2), |file| dim(&file.target))
        .into_columns_and_cell_builder();
    let key_prefix = format!("{node_id}/");
    Table::new(columns, move || file_rows(model, &key_prefix), move |key| view.file_records.get(key).map(&cells))
        .grouped(|key| task_of_file(model, key))
        .with_tree("TASK", |key| task_of_file(model, key))
        .with_empty_message("no secrets in memory")
        .with_summary_row(Fold { noun: "erased file", is_past: true })
}

/// Lists the file records of one node, whose keys begin with `key_prefix`. Files that must be erased come first and
/// erased files last. Within those groups, they are sorted by task and secret.
fn file_rows<'a>(model: &'a Model, key_prefix: &str) -> Vec<Row<'a>> {
    let from_prefix = model.cluster.file_records.range(key_prefix.to_owned()..);
    let mut files: Vec<(&String, &FileRecord)> =
        from_prefix.take_while(|(key, _)| key.starts_with(key_prefix)).collect();
    files.sort_by_key(|(_, file)| {
        let name = (Natural(&file.task_name), Natural(&file.secret_name));
        (is_erased(file), !file.erasure_pending, name, Reverse(file.version))
    });
    let rows = files.into_iter().map(|(key, file)| {
        Row::new(key, &file.secret_name)
            .with_sort_time(file.since_ms)
            .with_problem_flag(file.erasure_pending || file.state() == FileRecordState::Failed)
            .foldable(is_erased(file))
    });
    rows.collect()
}

/// Returns the name of the task that has the file with this row key.
fn task_of_file(model: &Model, key: &str) -> Option<String> {
    let file = model.cluster.file_records.get(key)?;
    Some(format::with_hostnames(&model.cluster, &file.task_name))
}

fn file_state(model: &Model, file: &FileRecord) -> Text {
    if let Some(state) = files::unknown_state(&model.cluster, file) {
        return state;
    }
    if file.erasure_pending {
        return bad(format!("{} to be erased", symbol::BAD));
    }
    let view = &model.cluster;
    let since = time::clock_or_day(model.now_ms, file.since_ms);
    match file.state() {
        FileRecordState::Failed => bad(format!("{} {}", symbol::BAD, file.message)),
        FileRecordState::Erased => dim(format!("{} erased {since}", symbol::NOTHING)),
        _ if secrets::is_verified_delivery(file) => {
            good(symbol::GOOD) + plain(format!(" {} {since}", secrets::verified_label(view)))
        }
        _ => warning(symbol::WAITING) + plain(format!(" {}", secrets::not_verified_label(view))),
    }
}

/// Shows whether and when the task's program has read the file.
fn read_cell(model: &Model, file: &FileRecord) -> Cell {
    match evidence::reading(&model.cluster, file) {
        Reading::Read => plain(time::clock_or_day(model.now_ms, file.read_at_ms)).by_time(file.read_at_ms),
        Reading::Watched => dim("not yet").into(),
        Reading::Unknown => dim("-").into(),
    }
}

/// Builds the table of the nodes that have joined since the screen was opened.
pub fn joined_table(model: &Model) -> Table<'_> {
    let opened_ms = model.history.current().opened_ms;
    let new_nodes = model.cluster.nodes.values().filter(|node| node.created_at_ms >= opened_ms && !node.runner);
    let (columns, cells) = Columns::<&Node>::new()
        .with(Column::untitled(), |node| plain(&node.hostname))
        .with(Column::untitled(), |node| status_text(model, node))
        .with(Column::untitled(), |node| {
            let words_before_pending_role = "and is becoming a";
            let role = members::role_label(node, words_before_pending_role);
            plain(format!("joined at {} as a {role}", time::clock(node.created_at_ms)))
        })
        .into_columns_and_cell_builder();
    Table::from_objects(
        columns,
        new_nodes.collect(),
        |node| Row::new(&node.id, &node.hostname).with_sort_time(node.created_at_ms),
        cells,
    )
    .with_empty_message("waiting: each machine appears here as soon as it has joined")
}

/// Returns the command with which a new machine joins the cluster, or `None` if the connected manager is unknown. It
/// contains no real token: Docker's command has a placeholder, and wardroom's prompts for the token.
pub fn join_command(model: &Model) -> Option<String> {
    let address = &model.cluster.nodes.get(model.connected_manager.as_ref()?)?.address;
    Some(if Capabilities::of(&model.cluster).backend == Backend::DockerSwarm {
        format!("docker swarm join --token TOKEN {address}")
    } else {
        format!("sudo wardroom swarm join {address}")
    })
}
