//! Describes the lists of the nodes, of one node's files and tasks, and of the nodes that have just joined.

use std::collections::BTreeSet;

use wardroom_api::v1::{Availability, FileRecord, FileRecordState, Node, NodeState, Reading, Role, Service};
use wardroom_view::managers::{LAG_NOTED, Manager, managers};
use wardroom_view::order::Natural;
use wardroom_view::{Backend, Capabilities, format, history, members, secrets, time};

use crate::input::{char_key, ctrl};
use crate::model::{Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::lists::actions;
use crate::rows::lists::cluster::{raft, uptime};
use crate::rows::lists::services::tasks;
use crate::rows::{Cell, Columns, Description, Destination, Fold, Row, Status, Table, cells};
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{Column, Text, accent, bad, dim, good, plain, styled, warning};

/// The most symbols for the tasks or the files of one node.
const DOTS: usize = 10;
/// The room that the other columns need beside the time line.
const BESIDE_TIME_LINE: u16 = 90;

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
        row.secret = view.file_records.get(row.key).and_then(|held| view.secrets.get(&held.secret_id));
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
    ..Description::new(|model| tasks::table(model, |task| task.node_id == model.screen().object_id()))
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
    status(model, node).text()
}

pub fn status(model: &Model, node: &Node) -> Status {
    match (node.state(), node.availability()) {
        _ if node.has_left() => Status::new(symbol::NOTHING, Tone::Dim, "has left"),
        (NodeState::Down, _) => Status::new(symbol::BAD, Tone::Bad, "down"),
        // The leader notices later that a manager is down.
        _ if model.cluster.lost_managers.contains_key(&node.id) => Status::new(symbol::BAD, Tone::Bad, "unreachable"),
        (NodeState::Ready, Availability::Drain) => Status::new(symbol::WAITING, Tone::Warning, "drained"),
        (NodeState::Ready, Availability::Pause) => Status::new(symbol::WAITING, Tone::Warning, "no new tasks"),
        (NodeState::Ready, _) => Status::new(symbol::GOOD, Tone::Good, "ready"),
        _ => Status::new(symbol::WAITING, Tone::Dim, "no status yet"),
    }
}

/// For a manager that works, its part in Raft. For a node that does not answer, also for how long.
fn state_cell(model: &Model, node: &Node, manager: Option<&Manager<'_>>) -> Text {
    let status = status(model, node);
    if let Some(since_ms) = uptime::unreachable_since_ms(model, node).filter(|_| !node.has_left()) {
        return status.text() + dim(format!(", {}", time::age(model.now_ms, since_ms)));
    }
    match manager {
        Some(manager) if status.tone == Tone::Good && manager.leads() => accent(symbol::LEADER) + plain(" leader"),
        Some(manager) if status.tone == Tone::Good => {
            let is_well = manager.answers() && !manager.lacks_quorum() && !manager.learns && manager.lag < LAG_NOTED;
            let words = raft::state_text(model, manager);
            if is_well {
                good(symbol::GOOD) + plain(format!(" {}", words.string()))
            } else {
                warning(symbol::WAITING) + " ".into() + words
            }
        }
        _ if members::is_changing(node) => status.text() + dim(format!(", {}", members::role_words(node, "becomes"))),
        _ => status.text(),
    }
}

/// How much of the certificate's validity is left.
fn certificate_cell(model: &Model, node: &Node) -> Cell {
    let Node { certificate_not_before_ms: from_ms, certificate_not_after_ms: until_ms, .. } = *node;
    let left = time::long_left(model.now_ms, until_ms);
    // A node renews its certificate long before that.
    let is_late = until_ms.saturating_sub(model.now_ms) < until_ms.saturating_sub(from_ms) / 10;
    (if is_late { warning(format!("{} {left}", symbol::WARNING)) } else { dim(left) }).by_time(until_ms)
}

/// The services with a task on the node: those that another node is known to run too, and the others.
pub fn services_by_redundancy<'a>(model: &'a Model, node: &Node) -> (Vec<&'a Service>, Vec<&'a Service>) {
    let view = &model.cluster;
    let ids: BTreeSet<&String> = model.activity.active_tasks(view, &node.id).map(|task| &task.service_id).collect();
    let mut services: Vec<&Service> = ids.into_iter().filter_map(|id| view.services.get(id)).collect();
    services.sort_by_key(|service| Natural(format::service_name(service)));
    services.into_iter().partition(|service| {
        view.tasks.of(&service.id).any(|task| task.node_id != node.id && members::is_running(view, task))
    })
}

fn tasks_cell(model: &Model, node: &Node) -> Cell {
    if !node.runs_tasks {
        return Text::default().into();
    }
    let mut groups = [(symbol::WARNING, Tone::Warning), (symbol::UNDER_WAY, Tone::Accent), (symbol::GOOD, Tone::Good)]
        .map(|(symbol, tone)| Dots { count: 0, symbol, tone });
    for task in model.activity.active_tasks(&model.cluster, &node.id) {
        let tone = tasks::status(model, task).tone;
        if let Some(group) = groups.iter_mut().find(|group| group.tone == tone) {
            group.count += 1;
        }
    }
    let count: usize = groups.iter().map(|group| group.count).sum();
    let [troubled, ..] = &groups;
    let words = match troubled.count {
        0 if count == 0 => dim("none"),
        0 => Text::default(),
        _ if members::is_down(node) => warning(" unknown"),
        _ => warning(" unhealthy"),
    };
    (dots(&groups, DOTS) + words).by_number(count)
}

/// A bar in proportion to `most`, the number of files of the node that has the most.
fn memory_cell(model: &Model, node: &Node, most: usize) -> Cell {
    let files = model.states.files_of_node(&node.id);
    let bar = symbol::ENTRY.repeat((files.sum() * DOTS).div_ceil(most.max(DOTS)));
    let count = format!(" {}", format::number(files.sum()));
    let text = match files.sum() {
        0 if node.runs_tasks => dim("none"),
        0 => Text::default(),
        _ if files.erasure_pending > 0 => {
            bad(format!("{} {} to erase", symbol::BAD, format::number(files.erasure_pending)))
        }
        _ if members::is_node_unreachable(&model.cluster, node) => dim(bar + &count),
        _ => styled(bar, Tone::FirstTask) + plain(count),
    };
    text.by_number(files.sum())
}

/// Managers first, each group sorted by name.
pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let view = &model.cluster;
    let rows = || {
        let mut nodes: Vec<&Node> = view.nodes.values().collect();
        nodes.sort_by_key(|node| (node.role, node.runner, Natural(&node.hostname)));
        let row = |node: &'a Node| {
            Row::new(&node.id, &node.hostname)
                .at(node.state_since_ms)
                .problem(members::is_node_unreachable(view, node))
                .labels(Some(&node.labels))
        };
        nodes.into_iter().map(row).collect()
    };
    let managers = managers(view);
    let most_files = view.nodes.keys().map(|id| model.states.files_of_node(id).sum()).max().unwrap_or(0);
    let terms = history::leader_terms(view);
    let width = usize::from(model.size.width.saturating_sub(BESIDE_TIME_LINE).clamp(16, 80));
    let (columns, cells) = Columns::<Node>::new()
        .with(Column::new("NODE"), |node| plain(&node.hostname))
        .with(Column::new("ROLE"), |node| plain(members::role_words(node, "becomes")))
        .with(Column::new("STATE"), move |node| {
            state_cell(model, node, managers.iter().find(|manager| manager.node.id == node.id))
        })
        .with(Column::new("LAST HOUR").optional(3).time_line(), move |node| {
            uptime::time_line(model, node, &terms, width).by_age(node.state_since_ms)
        })
        .with(Column::new("TASKS").optional(2), |node| tasks_cell(model, node))
        .with(Column::new("IN MEMORY").optional(1), move |node| memory_cell(model, node, most_files))
        .with(Column::new("CERTIFICATE").optional(4).requires(|cluster| cluster.reports_certificate_expiry), |node| {
            certificate_cell(model, node)
        })
        .with(Column::new("VERSION").optional(5), |node| dim(&node.version))
        .with(Column::new("LABELS").optional(6), |node| {
            if node.labels.is_empty() { Text::default() } else { dim(format::labels(&node.labels)) }
        })
        .split();
    let cells = move |id: &str| view.nodes.get(id).map(&cells);
    let group = |id: &str| Some(group_of(view.nodes.get(id)?).to_owned());
    Table::new(columns, rows, cells).grouped(group).with_tree("ROLE", group)
}

fn group_of(node: &Node) -> &'static str {
    match node.role() {
        Role::Manager => "Managers",
        _ if node.runner => "Runners",
        _ => "Workers",
    }
}

/// Whether the worker has confirmed that the file is erased.
fn is_gone(file_record: &FileRecord) -> bool {
    file_record.state() == FileRecordState::Erased && !file_record.erasure_pending
}

/// Files that must be erased first, then the others by task and secret. Erased files come last.
pub fn files_table<'a>(model: &'a Model, node_id: &str) -> Table<'a> {
    let view = &model.cluster;
    let prefix = format!("{node_id}/");
    let rows = move || {
        let of_node = view.file_records.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        let mut found: Vec<(&String, &FileRecord)> = of_node.collect();
        found.sort_by_key(|(_, it)| {
            (
                is_gone(it),
                !it.erasure_pending,
                Natural(&it.task_name),
                Natural(&it.secret_name),
                std::cmp::Reverse(it.version),
            )
        });
        let row = |(key, file_record): (&'a String, &'a FileRecord)| {
            Row::new(key, &file_record.secret_name)
                .at(file_record.since_ms)
                .problem(file_record.erasure_pending || file_record.state() == FileRecordState::Failed)
                .old(is_gone(file_record))
        };
        found.into_iter().map(row).collect()
    };
    let cells = |key: &str| Some(file_cells(model, view.file_records.get(key)?));
    let task = |key: &str| Some(format::with_hostnames(view, &view.file_records.get(key)?.task_name));
    Table::new(
        vec![
            Column::new("SECRET"),
            Column::new("VERSION"),
            Column::new("TASK"),
            Column::new("STATE"),
            Column::new("READ").optional(1).requires(|cluster| cluster.tracks_reads),
            Column::new("FILE").optional(2),
        ],
        rows,
        cells,
    )
    .grouped(task)
    .with_tree("TASK", task)
    .or_empty("no secrets in memory")
    .folded(Fold { noun: "erased file", is_past: true })
}

fn file_cells(model: &Model, held: &FileRecord) -> Vec<Cell> {
    let view = &model.cluster;
    let since = time::clock_or_day(model.now_ms, held.since_ms);
    let bytes = match held.state() {
        _ if held.erasure_pending => bad(format!("{} to be erased", symbol::BAD)),
        FileRecordState::Failed => bad(format!("{} {}", symbol::BAD, held.message)),
        FileRecordState::Erased => dim(format!("{} erased {since}", symbol::NOTHING)),
        _ if secrets::is_proof(held) => good(symbol::GOOD) + plain(format!(" {} {since}", secrets::verified(view))),
        _ => warning(symbol::WAITING) + plain(format!(" {}", secrets::not_verified(view))),
    };
    cells![
        plain(&held.secret_name),
        plain(format!("v{}", held.version)).by_number(held.version),
        plain(format::with_hostnames(view, &held.task_name)),
        bytes,
        match held.reading() {
            Reading::Read => plain(time::clock_or_day(model.now_ms, held.read_at_ms)).by_time(held.read_at_ms),
            Reading::Watched => dim("not yet").into(),
            Reading::Unknown => dim("-").into(),
        },
        dim(&held.target),
    ]
}

/// The nodes that have joined since the screen was opened.
pub fn joined_table<'a>(model: &'a Model) -> Table<'a> {
    let since_ms = model.history.here().opened_ms;
    let joined = model.cluster.nodes.values().filter(|node| node.created_at_ms >= since_ms && !node.runner);
    let row = |node: &&'a Node| Row::new(&node.id, &node.hostname).at(node.created_at_ms);
    let cells = |node: &&Node| {
        let joined = format!(
            "joined at {} as a {}",
            time::clock(node.created_at_ms),
            members::role_words(node, "and is becoming a")
        );
        vec![plain(&node.hostname), status_text(model, node), plain(joined)]
    };
    Table::of(vec![Column::untitled(); 3], joined.collect(), row, cells)
        .or_empty("waiting: each machine appears here as soon as it has joined")
}

/// What a new machine runs to join. wardroom's command then asks for the token.
pub fn join_command(model: &Model) -> Option<String> {
    let address = &model.cluster.nodes.get(model.attached.as_ref()?)?.address;
    Some(if Capabilities::of(&model.cluster).backend == Backend::DockerSwarm {
        format!("docker swarm join --token TOKEN {address}")
    } else {
        format!("sudo wardroom swarm join {address}")
    })
}
