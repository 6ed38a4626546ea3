//! Draws the overview: managers, problems, secrets in memory, services and recent changes.

use std::collections::BTreeSet;

use ratatui::layout::Rect;
use wardroom_api::ClusterView;
use wardroom_api::v1::AuditRecord;
use wardroom_view::attention::{Attention, Severity};
use wardroom_view::managers::{Quorum, managers};
use wardroom_view::{format, history, keys, secrets, time};

use super::Canvas;
use super::parts::layout::{Height, columns, flow, stack};
use super::parts::list::{self, height};
use super::parts::strips::{self, Strips};
use super::parts::tips;
use crate::model::activity::{self, RepeatedFailure};
use crate::model::size::{WIDE, WIDEST};
use crate::model::{Link, ListId, Model};
use crate::rows::lists::cluster::overview::mark;
use crate::rows::lists::cluster::raft;
use crate::rows::lists::monitoring::audit;
use crate::theme::{Tone, sign};
use crate::widgets::{Column, Text, accent, bad, below, dim, extent, good, line, plain, spark, table, warning, wrap};

const MINUTES: usize = 12;
/// The number of newest records in which repeated ones are counted.
const LATEST_SEARCHED: usize = 200;
/// From this number of different records among them, similar ones are one line.
const FLOOD: usize = 100;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    if model.is_first_visit() {
        let [welcome, managers, checks] = stack(area, [Height::new(7, 7), Height::new(4, 9), Height::new(3, 8)]);
        tips::welcome(canvas, welcome);
        if model.size.width < WIDEST {
            manager_diagram(canvas, managers, model);
        }
        return attention(canvas, if model.size.width < WIDEST { checks } else { managers }, model);
    }
    let [problems, services] = [ListId::Attention, ListId::Services].map(|id| height(model, id));
    let map = strips::of_memory(model, area.width);
    let memory = map.as_ref().map_or_else(|| height(model, ListId::Memory), |map| map.height().saturating_add(2));
    if (WIDE..WIDEST).contains(&model.size.width) {
        let left = area.width / 2 - 1;
        let wanted = [
            Height::new(8, (problems + 4).max(9).min(area.height / 3)),
            Height::new(5, memory),
            Height::new(5, services.max(area.height / 3)),
        ];
        let [above, middle, below] = stack(area, wanted);
        let [first, second] = columns(above, left);
        manager_diagram(canvas, first, model);
        attention(canvas, second, model);
        in_memory(canvas, middle, model, map.as_ref());
        let [first, second] = columns(below, left);
        list::draw(canvas, first, model, ListId::Services, "Services", Text::default());
        return latest(canvas, second, model);
    }
    // On a large screen, the managers and the selected row stand beside these parts.
    let large = model.size.width >= WIDEST;
    let members = if large { 0 } else { 1 + extent(Quorum::of(&model.cluster).members.div_ceil(2)) };
    // The part with the focus gets its rows first.
    let least = |id, least| if list::is_focused(model, id) && !large { least + 4 } else { least };
    let [managers, above, middle, below, newest] = stack(
        area,
        [
            Height::new(members.min(2), members),
            Height::new(least(ListId::Attention, 3), problems.saturating_add(if large { 4 } else { 1 })),
            Height::new(least(ListId::Memory, 4), memory),
            Height::new(least(ListId::Services, 4), services),
            if large { Height::new(5, 14) } else { Height::new(0, 0) },
        ],
    );
    let inner = canvas.section(managers, "Managers", Text::default(), false);
    let found = wardroom_view::managers::managers(&model.cluster);
    let items = found.iter().map(|it| raft::name(it) + " ".into() + raft::state_text(it));
    let items: Vec<Text> = items.collect();
    flow(canvas, inner, items);
    attention(canvas, above, model);
    in_memory(canvas, middle, model, map.as_ref());
    list::draw(canvas, below, model, ListId::Services, "Services", Text::default());
    if large {
        latest(canvas, newest, model);
    }
}

/// Draws which worker has which secret: as a table, or as a map of many secrets.
fn in_memory(canvas: &mut Canvas<'_>, area: Rect, model: &Model, map: Option<&Strips>) {
    if let Some(map) = map {
        return strips::draw_memory(canvas, area, model, map);
    }
    let legend = good(sign::GOOD)
        + dim(format!(" a file that is {}   ", secrets::proved(&model.cluster)))
        + warning(sign::WAITING)
        + dim(" not yet   ")
        + bad(sign::BAD)
        + dim(" to be erased");
    list::draw(canvas, area, model, ListId::Memory, "In memory right now", legend);
}

/// The audit records of changes, newest first. A program that reads a delivered secret does not change the cluster.
fn changes(view: &ClusterView) -> impl Iterator<Item = &AuditRecord> {
    view.audit.values().rev().filter(|record| record.action != "secret.read")
}

/// The changes of each of the last minutes, oldest first.
fn changes_a_minute(model: &Model) -> [Option<u32>; MINUTES] {
    let mut minutes = [Some(0); MINUTES];
    for record in changes(&model.cluster) {
        if !activity::count(&mut minutes, model.now_ms, record.at_ms) {
            break;
        }
    }
    minutes
}

/// Draws the leader above its followers.
pub fn manager_diagram(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    const NAME: u16 = 22;
    let view = &model.cluster;
    let note = dim("changes per minute ") + spark(&changes_a_minute(model), Tone::Accent);
    let inner = canvas.section(area, "Managers", note, false);
    let found = managers(view);
    let leaders: Vec<_> = found.iter().filter(|manager| manager.leads()).collect();
    let others: Vec<_> = found.iter().filter(|manager| !manager.leads()).collect();
    let followers = extent(others.len());
    let fits = followers.saturating_mul(NAME) <= inner.width && inner.height >= 6;
    let (Some(leader), true) = (leaders.first(), fits) else {
        return canvas.lines(inner, found.iter().map(|it| raft::name(it) + "  ".into() + raft::state_text(it)));
    };
    let start = inner.x + (inner.width - followers * NAME) / 2 + 2;
    let anchors: Vec<u16> = (0..followers).map(|at| start + at * NAME + 4).collect();
    let middle = anchors.first().zip(anchors.last()).map_or(inner.x + inner.width / 3, |(a, b)| a.midpoint(*b));
    let y = inner.y + 1;
    let name = raft::name(leader) + "  ".into() + raft::state_text(leader);
    canvas.text((middle.saturating_sub(1), y), inner.right().saturating_sub(middle), name);
    branches(canvas, y + 1, &anchors, middle);
    for (anchor, manager) in anchors.iter().zip(others) {
        canvas.text((anchor - 4, y + 2), NAME - 1, raft::name(manager));
        canvas.text((anchor - 2, y + 3), NAME - 3, raft::state_text(manager));
    }
    // How many may fail decides what to do next, so it is never cut.
    let Text(parts) = raft::fault_tolerance(view);
    if let Some((text, tone)) = parts.into_iter().next() {
        let width = inner.width.saturating_sub(2);
        let lines = extent(wrap(text.as_str(), usize::from(width)).len());
        let y = (inner.y + 6).min(inner.bottom().saturating_sub(lines)).max(inner.y + 5);
        canvas.paragraph(below(inner, y - inner.y), text, tone);
    }
}

/// Draws lines from the leader to each of the others.
fn branches(canvas: &mut Canvas<'_>, y: u16, anchors: &[u16], middle: u16) {
    let [left, right, up, down, cross, across] = sign::JOINTS;
    let (Some(first), Some(last)) = (anchors.first(), anchors.last()) else { return };
    for x in *first..=*last {
        let joint = match (x == middle, anchors.contains(&x)) {
            (true, true) if anchors.len() == 1 => sign::STEM.chars().next().unwrap_or(cross),
            (true, true) => cross,
            (true, false) => up,
            (false, true) if x == *first => left,
            (false, true) if x == *last => right,
            (false, true) => down,
            (false, false) => across,
        };
        canvas.text((x, y), 1, line(joint.to_string()));
    }
}

/// Draws the problems in full, however long they are. Below them it lists the passed checks.
pub fn attention(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let focused = list::is_focused(model, ListId::Attention);
    let is_advice = |item: &Attention| item.severity == Severity::Advice;
    let note = if model.problems.is_empty() { Text::default() } else { dim("enter shows why") };
    let inner = canvas.section(
        area,
        if model.problems.iter().all(is_advice) { "Nothing needs attention" } else { "Needs attention" },
        note,
        focused,
    );
    let Some(list) = model.list(ListId::Attention) else { return };
    let width = usize::from(inner.width.saturating_sub(4));
    let text = |item: &Attention| if is_advice(item) { format!("advice: {}", item.what) } else { item.text() };
    let texts: Vec<(Severity, Vec<String>)> = list
        .keys
        .iter()
        .filter_map(|key| model.problems.iter().find(|item| item.name == *key))
        .map(|item| (item.severity, wrap(&text(item), width)))
        .collect();
    let room = usize::from(inner.height);
    let at = list.position().unwrap_or(0);
    // The selected problem is always shown completely.
    let mut from = canvas.geometry.viewport(ListId::Attention, list).scroll_to(Some(at), texts.len(), room);
    while from < at && texts[from..=at].iter().map(|(_, lines)| lines.len()).sum::<usize>() > room {
        from += 1;
    }
    let lines = texts.iter().enumerate().skip(from);
    let lines = lines.flat_map(|(row, (severity, lines))| {
        lines.iter().enumerate().map(move |(part, text)| (row, (part == 0).then_some(*severity), text))
    });
    let mut shown = Vec::new();
    for (y, (row, first, text)) in (inner.y..inner.bottom()).zip(lines) {
        // A lost quorum is why the other data is old.
        let is_current = model.link == Link::Live && list.keys.get(row).is_some_and(|key| key == "quorum");
        let draw = |canvas: &mut Canvas<'_>| {
            if let Some(severity) = first {
                canvas.text((inner.x + 1, y), 1, mark(severity));
            }
            canvas.text((inner.x + 3, y), inner.width - 3, if is_current { bad(text) } else { plain(text) });
        };
        if is_current {
            canvas.unfaded(draw);
        } else {
            draw(canvas);
        }
        shown.push(row);
    }
    let used = extent(shown.len());
    canvas.geometry.viewport(ListId::Attention, list).set_lines(inner, shown);
    list::select(canvas, inner, ListId::Attention, list, focused);
    let spacing = u16::from(used > 0 && inner.height > used + 3);
    let rest = (inner.y + used + spacing..inner.bottom()).zip(checked(model));
    for (y, (text, figure)) in rest {
        canvas.text((inner.x + 1, y), inner.width - 2, text);
        canvas.text((inner.x + 42, y), inner.width.saturating_sub(43), dim(figure));
    }
}

/// Lists the passed checks, each with its figure. A failed check is shown as failed.
fn checked(model: &Model) -> Vec<(Text, String)> {
    let passed = |text: &str| good(sign::GOOD) + plain(format!(" {text}"));
    let mut facts = Vec::new();
    let proved = model.states.all.proved;
    let all = model.states.all.sum();
    let silent = model.states.silent(&model.cluster).sum();
    if silent > 0 {
        let text = " files are on silent workers";
        facts.push((warning(sign::WAITING) + plain(text), format!("{silent} of {all}")));
    } else if all > 0 {
        let word = secrets::proved(&model.cluster);
        let text = if proved == all {
            passed(&format!("every file in memory is {word}"))
        } else {
            warning(sign::WAITING) + plain(format!(" files in memory are {word}"))
        };
        facts.push((text, format!("{proved} of {all}")));
    }
    let (count, ends) = keys::certificates(&model.cluster);
    if count > 0 && ends > model.now_ms {
        let is_soon = ends.saturating_sub(model.now_ms) < wardroom_view::due::SOON_MS;
        let text = if is_soon {
            warning(sign::WAITING) + plain(" a certificate expires in")
        } else {
            passed("certificates are valid")
        };
        facts.push((text, time::long_left(model.now_ms, ends)));
    }
    match (model.broken_record, model.cluster.audit.len()) {
        (Some(record), _) => {
            let text = bad(sign::BAD) + plain(format!(" the audit chain is broken at record {record}"));
            facts.insert(0, (text, String::new()));
        }
        (None, 0) => {}
        // Changes by Docker's own client are in no chain.
        (None, _) if keys::is_docker_swarm(&model.cluster) => {}
        (None, records) => facts.push((passed("audit chain has no gap"), format::count(records, "record"))),
    }
    facts
}

/// Audit records that are shown as one line.
struct RecordGroup<'a> {
    newest: &'a AuditRecord,
    times: usize,
    first_ms: i64,
    /// Whether some of them are only similar to the newest.
    has_similar: bool,
}

/// The newest changes, elections and failures of tasks, as cells. A service that fails again and again repeats the same
/// records, so equal ones are one line. After a change of many objects, one line stands for all records of one kind.
fn events(model: &Model, room: usize) -> Vec<Vec<Text>> {
    let view = &model.cluster;
    let when = |at_ms| time::clock_or_day(model.now_ms, at_ms);
    let event =
        |at_ms: i64, who: &str, what: Text, more: Text| (at_ms, vec![dim(when(at_ms)), plain(who), what + more]);
    let since = |times: usize, first_ms| match times {
        1 => Text::default(),
        times => dim(format!("   {}{times} since {}", sign::TIMES, when(first_ms))),
    };
    let records: Vec<&AuditRecord> = changes(view).take(LATEST_SEARCHED).collect();
    let different: BTreeSet<_> = records.iter().map(|record| (&record.action, &record.object)).collect();
    let are_many = different.len() > FLOOD;
    let mut groups: Vec<RecordGroup<'_>> = Vec::new();
    for record in records {
        let is_equal =
            |it: &AuditRecord| it.actor == record.actor && it.object == record.object && it.detail == record.detail;
        let same = |it: &AuditRecord| it.action == record.action && (are_many || is_equal(it));
        let has_room = groups.len() < room;
        match groups.iter_mut().find(|group| same(group.newest)) {
            Some(group) => {
                group.times += 1;
                group.first_ms = record.at_ms;
                group.has_similar |= !is_equal(group.newest);
            }
            None if has_room => {
                groups.push(RecordGroup { newest: record, times: 1, first_ms: record.at_ms, has_similar: false });
            }
            None => {}
        }
    }
    let changes = groups.into_iter().map(|RecordGroup { newest: record, times, first_ms, has_similar }| {
        let more = if has_similar { dim("   and others") } else { since(times, first_ms) };
        event(record.at_ms, history::who(view, &record.actor), audit::sentence(model, record), more)
    });
    let terms = history::leader_terms(view).into_iter().map(|tenure| {
        let name = view.hostname(&tenure.leader);
        let what = accent(sign::LEADER) + plain(format!(" {name} was elected for term {}", tenure.term));
        event(tenure.from_ms, "cluster", what, Text::default())
    });
    let failures = model.activity.repeated().into_iter().map(|RepeatedFailure { newest: failure, times, first_ms }| {
        let what = bad(format!("{}: {}", format::with_hostnames(view, &failure.task), failure.why));
        event(failure.at_ms, view.hostname(&failure.node_id), what, since(times, first_ms))
    });
    let mut events: Vec<(i64, Vec<Text>)> = changes.chain(terms).chain(failures).collect();
    events.sort_by_key(|(at_ms, _)| std::cmp::Reverse(*at_ms));
    events.into_iter().take(room).map(|(_, cells)| cells).collect()
}

fn latest(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let inner = canvas.section(area, "Latest", Text::default(), false);
    let rows = events(model, usize::from(inner.height.saturating_sub(1)));
    table::draw(canvas, inner, &[Column::new("TIME"), Column::new("WHO"), Column::new("WHAT")], &rows);
}
