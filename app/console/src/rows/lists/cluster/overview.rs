//! Describes the lists of the overview: problems, and which worker has which secret in memory.

use wardroom_api::v1::{Node, NodeState};
use wardroom_view::attention::{Attention, Severity};
use wardroom_view::order::Natural;
use wardroom_view::states::FileCounts;

use crate::input::char_key;
use crate::model::size::left_width;
use crate::model::{Model, ScreenId, Tab};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding, NO_KEY};
use crate::rows::lists::actions;
use crate::rows::lists::monitoring::checks;
use crate::rows::lists::secrets::{search, secret};
use crate::rows::{Description, Destination, Row, Table, cells};
use crate::theme::sign;
use crate::widgets::{Column, Text, accent, bad, dim, good, plain, warning};

pub static ATTENTION: Description = Description {
    follows_records: true,
    select: |model, row| row.set_finding(&model.cluster, model.problems.iter().find(|it| it.name == row.key)),
    details: checks::finding_details,
    open: Destination::finding,
    actions: &[
        TRY_DEMO,
        LESSONS,
        actions::FIX,
        actions::CREATE_SECRET,
        Binding::change("backup", NO_KEY, OperationId::BackUp)
            .menu("back up")
            .help("save the cluster in an encrypted file"),
        actions::BREAK_NODE,
        actions::MUTE,
        ALL_CHECKS,
    ],
    ..Description::new(attention_table)
};

pub static MEMORY: Description = Description {
    tabs: &[Tab::new(1, "Map", ScreenId::Cluster)],
    set_rows: search::set_rows,
    select: secret::select,
    open: Destination::secret,
    actions: &[
        actions::OPEN,
        actions::CREATE_SECRET,
        actions::ROTATE_SECRET,
        actions::GRANT_TO_SERVICE,
        actions::ROLL_BACK_SECRET,
        actions::REVOKE_SECRET,
        actions::EDIT_SECRET,
        actions::SHOW_LEAK,
        actions::FIND_LEAK,
        actions::PRUNE_SECRET,
        actions::WRITE_OFF_COPIES,
        actions::REMOVE_SECRET,
        actions::USED_BY,
        TRY_DEMO,
        LESSONS,
        actions::BREAK_NODE,
        ALL_CHECKS,
    ],
    ..Description::new(memory_table)
};

const TRY_DEMO: Binding = Binding::new("try-demo", &[char_key('T')], Action::Start("demo"))
    .bar("try the demo")
    .help("a temporary cluster with samples");
const LESSONS: Binding = Binding::new("lessons", &[char_key('L')], Action::Start("learn"))
    .bar("lessons")
    .help("thirteen lessons on a temporary cluster");
const ALL_CHECKS: Binding =
    Binding::new("checks", NO_KEY, Action::Checks).menu("all checks").help("also what is met, or muted");

/// Up to this number, each file is one dot. More files are shown as a number.
const DOTS: usize = 4;
/// Width of one worker's column in the table of secrets in memory.
const WORKER: usize = 12;

pub fn attention_table<'a>(model: &'a Model) -> Table<'a> {
    let row = |item: &&'a Attention| Row::new(&item.name, item.text()).problem(true);
    let cells = |item: &&Attention| vec![mark(item.severity) + " ".into() + plain(item.text())];
    Table::of(vec![Column::untitled()], model.problems.iter().collect(), row, cells)
}

pub fn mark(severity: Severity) -> Text {
    match severity {
        Severity::Failure => bad(sign::BAD),
        Severity::Warning => warning(sign::WARNING),
        Severity::Notice => dim(sign::WAITING),
        Severity::Advice => dim(sign::NOTHING),
    }
}

fn dots(held: FileCounts) -> Text {
    let some = |glyph: &str, count: usize| match count {
        0..=DOTS => glyph.repeat(count),
        many => format!("{glyph}{many}"),
    };
    if held == FileCounts::default() {
        return dim(sign::NOTHING);
    }
    good(some(sign::GOOD, held.proved)) + warning(some(sign::WAITING, held.waiting)) + bad(some(sign::BAD, held.owed))
}

/// Returns as many of the machines that run tasks as fit, and whether there are more.
fn holders(model: &Model) -> (Vec<&Node>, bool) {
    let view = &model.cluster;
    let holds = |node: &&Node| {
        node.runs_tasks && (node.state() != NodeState::Down || model.states.files_of_node(&node.id).sum() > 0)
    };
    let mut nodes: Vec<&Node> = view.nodes.values().filter(holds).collect();
    nodes.sort_by_key(|node| Natural(&node.hostname));
    let room = (usize::from(left_width(model.size.width)).saturating_sub(50) / WORKER).max(1);
    let more = nodes.len() > room;
    nodes.truncate(room);
    (nodes, more)
}

pub fn memory_table(model: &Model) -> Table<'_> {
    let (nodes, more) = holders(model);
    let mut columns = vec![Column::new("SECRET"), Column::new("VERSION").optional(2)];
    columns.extend(nodes.iter().map(|node| Column::new(node.hostname.as_str())));
    if more {
        columns.push(Column::new("OTHERS"));
    }
    columns.extend([Column::new("USED BY").optional(1)]);
    let cells = move |id: &str| {
        let secret = model.cluster.secrets.get(id)?;
        let rolling = model.states.state(secret, model.now_ms).is_rolling();
        let version = format!("v{}", secret.current);
        let mut cells = cells![
            plain(&secret.name),
            match (secret.current, rolling) {
                (0, _) => dim("revoked").into(),
                (_, true) => accent(version).by_number(secret.current),
                (_, false) => plain(version).by_number(secret.current),
            },
        ];
        let mut rest = model.states.files(id);
        for node in &nodes {
            let held = model.states.files_on(id, &node.id);
            rest = rest.without(held);
            // What a silent worker has is what it said last.
            let dots = dots(held);
            let dots = if node.state() == NodeState::Ready { dots } else { dots.dimmed() };
            cells.push(dots.by_number(held.sum()));
        }
        if more {
            cells.push(dots(rest).by_number(rest.sum()));
        }
        let readers = model.states.readers(id);
        cells.push(if readers.is_empty() { warning("nobody") } else { plain(readers) }.into());
        Some(cells)
    };
    let is_none = model.cluster.secrets.is_empty();
    let empty = if is_none { "there is no secret yet: n creates one" } else { "no secret is in memory" };
    Table::new(columns, Vec::new, cells).or_empty(empty)
}
