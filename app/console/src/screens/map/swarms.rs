//! Draws each synced Docker Swarm as a box beside the workers, with its services and the versions that they have.

use std::collections::{BTreeMap, BTreeSet};

use ratatui::layout::Rect;
use wardroom_api::ClusterView;
use wardroom_api::audit::DOCKER_SWARM;
use wardroom_api::v1::{FileRecord, SwarmCopy, Task};
use wardroom_spec::config_name::shown;
use wardroom_view::copies::swarm::{self, SwarmUser};
use wardroom_view::format;
use wardroom_view::order::Natural;

use super::DrawContext;
use super::workers::Drawn;
use crate::rows::lists::cluster::files::FileState;
use crate::rows::lists::services::swarm::{caveat, running_task, task_state, version};
use crate::screens::Canvas;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, Text, accent, bad, dim, line, plain, strong, to_u16, warning, wrap};

/// The border, one line of a service, and the line about the task.
const HEIGHT_MIN: u16 = 4;
/// From this width on, the single line of a service names its nodes.
const FOR_HOSTS: usize = 60;

pub struct SyncedSwarm<'a> {
    copies: Vec<(&'a FileRecord, &'a SwarmCopy)>,
    /// The services that sync it, by name, each with its running task.
    synced_by: BTreeMap<&'a str, Option<&'a Task>>,
}

#[derive(Default)]
struct Line {
    left: Text,
    right: Text,
    tint: Option<Tint>,
}

pub fn all(view: &ClusterView) -> Vec<SyncedSwarm<'_>> {
    let copies =
        || view.unconfirmed_copies.values().filter_map(|file_record| Some((file_record, swarm::copy_of(file_record)?)));
    // A copy that is not reported yet goes to the Swarm of its service's other copies.
    let reported = copies().filter(|(_, copy)| !copy.swarm_id.is_empty());
    let ids: BTreeMap<&String, &String> = reported.map(|(_, copy)| (&copy.service, &copy.swarm_id)).collect();
    let mut swarms = BTreeMap::new();
    for (file_record, copy) in copies() {
        let id = if copy.swarm_id.is_empty() { ids.get(&copy.service).copied() } else { Some(&copy.swarm_id) };
        let new = || SyncedSwarm { copies: Vec::new(), synced_by: BTreeMap::new() };
        let found = swarms.entry(id.unwrap_or(&copy.service)).or_insert_with(new);
        found.copies.push((file_record, copy));
        found.synced_by.entry(&copy.service).or_insert_with(|| running_task(view, swarm::service_of(view, copy)?));
    }
    swarms.into_values().collect()
}

impl SyncedSwarm<'_> {
    pub fn is_synced_on(&self, node_id: &str) -> bool {
        self.synced_by.values().flatten().any(|task| task.node_id == node_id)
    }
}

/// Draws the boxes below each other. A single one is at least as high as the workers. Returns the height of all.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, draw_context: &DrawContext<'_>, beside: &Drawn) -> u16 {
    let shown = to_u16(draw_context.swarms.len()).min((area.height / HEIGHT_MIN).max(1));
    let mut used = 0;
    for (at, swarm) in (0..shown).zip(&draw_context.swarms) {
        let room = (area.height - used) / (shown - at);
        let place = Rect { x: area.x + 2, y: area.y + used, width: area.width - 2, height: room };
        let left_out = if at + 1 == shown { draw_context.swarms.len() - usize::from(shown) } else { 0 };
        let height = draw_box(canvas, place, draw_context, swarm, if shown == 1 { beside.height } else { 0 }, left_out);
        // The values come from a worker, not from the leader.
        let is_synced = swarm.synced_by.values().any(Option::is_some);
        if used + 1 < beside.height && beside.rightmost.as_ref().map_or(is_synced, |id| swarm.is_synced_on(id)) {
            let arrow = if is_lit(draw_context, swarm) { accent(symbol::TO) } else { line(symbol::TO) };
            canvas.text((area.x, place.y + 1), 2, arrow);
        }
        used += height;
    }
    used
}

fn has_selected(draw_context: &DrawContext<'_>, copy: &FileRecord) -> bool {
    draw_context.distribution.as_ref().is_some_and(|distribution| distribution.secret.id == copy.secret_id)
}

fn is_lit(draw_context: &DrawContext<'_>, swarm: &SyncedSwarm<'_>) -> bool {
    swarm.copies.iter().any(|(file_record, _)| has_selected(draw_context, file_record))
}

fn draw_box(
    canvas: &mut Canvas<'_>,
    room: Rect,
    draw_context: &DrawContext<'_>,
    swarm: &SyncedSwarm<'_>,
    height_min: u16,
    swarms_left_out: usize,
) -> u16 {
    let width = room.width.saturating_sub(4);
    let space = usize::from(room.height.saturating_sub(3));
    let services = services(draw_context, swarm);
    let mut lines = problems(&draw_context.model.cluster, swarm, width.into());
    let problem_count = lines.len();
    if lines.len() + services.iter().map(|users| 1 + users.len()).sum::<usize>() <= space {
        lines.extend(services.iter().flat_map(|users| with_values(draw_context, users, width.into())));
    } else {
        lines.extend(services.iter().map(|users| in_one_line(draw_context, users, width.into())));
    }
    if services.is_empty() {
        lines.push(Line { left: dim("not used by any service"), ..Line::default() });
    }
    let height = to_u16(lines.len()).saturating_add(3).max(height_min).min(room.height);
    let area = Rect { height, ..room };
    let is_current = swarm.synced_by.values().all(Option::is_some);
    let tone = if is_lit(draw_context, swarm) { Tone::Accent } else { Tone::Line };
    let border = if is_current { Border::Solid(tone) } else { Border::Broken(Tone::Warning) };
    let inner = canvas.boxed(area, border, strong(DOCKER_SWARM), dim(format::count(services.len(), "service")));
    if inner.height == 0 {
        return height;
    }
    let hidden = services.len().saturating_sub(space.saturating_sub(problem_count));
    for (y, line) in (inner.y..inner.bottom() - 1).zip(lines) {
        let from = canvas.right((inner.x + 1, y), width, line.right);
        canvas.text((inner.x + 1, y), from.saturating_sub(inner.x + 2), line.left);
        if let Some(tint) = line.tint.filter(|tint| is_current || *tint == Tint::Bad) {
            canvas.tint(Rect { y, height: 1, ..inner }, tint);
        }
    }
    canvas.text((inner.x + 1, inner.bottom() - 1), width, summary(swarm));
    let legend = Text::from(" ") + FileState::Unverified.symbol() + dim(" not verified ");
    let more = match (swarms_left_out, hidden) {
        (0, 0) => Text::default(),
        (0, services) => plain(format!(" +{} ", format::number(services))),
        (swarms, _) => plain(format!(" +{} ", format::count(swarms, "Swarm"))),
    };
    canvas.text((inner.x + 1, inner.bottom()), width, legend);
    canvas.right((inner.x + 1, inner.bottom()), width, more);
    height
}

/// What the task does, or that there is none.
fn summary(swarm: &SyncedSwarm<'_>) -> Text {
    let worst = swarm.synced_by.iter().min_by_key(|(_, task)| task.map(|task| task.error.is_empty()));
    match worst {
        Some((_, Some(task))) => dim(format!("{}: ", task.name)) + task_state(task),
        Some((name, None)) => warning(format!("not synced: {name} has no running task")),
        None => Text::default(),
    }
}

/// The Swarm's nodes that do not respond, the values that should be gone, and what rotations wait for.
fn problems(view: &ClusterView, swarm: &SyncedSwarm<'_>, width: usize) -> Vec<Line> {
    let hosts: BTreeSet<&String> = swarm.copies.iter().flat_map(|(_, copy)| &copy.unreachable).collect();
    let hosts = match hosts.first() {
        Some(_) if hosts.len() > 1 => Some(format::count(hosts.len(), "node")),
        host => host.copied().cloned(),
    };
    let unreachable =
        |name| Line { left: bad(format!("{} {name}", symbol::BAD)), right: bad("unreachable"), tint: None };
    let left = swarm.copies.iter().filter(|(copy, _)| FileState::in_swarm(view, copy) == FileState::MustBeErased);
    let left = left.map(|(file_record, copy)| Line {
        left: bad(symbol::BAD) + plain(format!(" {}", shown(&file_record.secret_name))),
        right: bad(format!("v{} {}", file_record.version, if copy.revoked { "revoked" } else { "to erase" })),
        tint: Some(Tint::Bad),
    });
    hosts.map(unreachable).into_iter().chain(left).chain(waits(view, swarm, width)).collect()
}

/// Why a service keeps an earlier version, without the advice that follows it. The others are only counted, because
/// one paused node can hold up all of them.
fn waits(view: &ClusterView, swarm: &SyncedSwarm<'_>, width: usize) -> Vec<Line> {
    let users = swarm::users(swarm.copies.iter().map(|(file_record, _)| *file_record));
    let behind = users.filter(|user| FileState::in_swarm(view, user.file_record) == FileState::Old);
    let mut problems: BTreeSet<&str> = behind.filter_map(|user| user.service.problem.split(';').next()).collect();
    problems.remove("");
    let Some(first) = problems.pop_first() else { return Vec::new() };
    let text = match problems.len() {
        0 => first.to_owned(),
        others => format!("{first} (and {} more)", format::number(others)),
    };
    wrap(&text, width).into_iter().map(|text| Line { left: warning(text), ..Line::default() }).collect()
}

/// What each of the Swarm's services has, by urgency. The values of the selected secret come first in each.
fn services<'a>(draw_context: &DrawContext<'_>, swarm: &SyncedSwarm<'a>) -> Vec<Vec<SwarmUser<'a>>> {
    let mut users: Vec<SwarmUser<'a>> =
        swarm::users(swarm.copies.iter().map(|(file_record, _)| *file_record)).collect();
    users.sort_by_key(|SwarmUser { file_record, service, .. }| {
        (
            Natural(&service.name),
            !has_selected(draw_context, file_record),
            &file_record.secret_name,
            file_record.version,
        )
    });
    let mut services: Vec<_> = users.chunk_by(|a, b| a.service.name == b.service.name).map(<[_]>::to_vec).collect();
    services.sort_by_cached_key(|users| {
        let lacks = |state| {
            users.iter().all(|user| FileState::in_swarm(&draw_context.model.cluster, user.file_record) != state)
        };
        let lit = users.iter().filter(|user| has_selected(draw_context, user.file_record)).count();
        let is_idle = users.iter().all(|user| user.service.tasks == 0);
        (lacks(FileState::MustBeErased), std::cmp::Reverse(lit), lacks(FileState::Old), is_idle)
    });
    services
}

fn name(draw_context: &DrawContext<'_>, user: &SwarmUser<'_>) -> Text {
    let is_bright = draw_context.distribution.is_none() || has_selected(draw_context, user.file_record);
    if is_bright { plain(&user.service.name) } else { dim(&user.service.name) }
}

/// The tasks that have a synced value. Each has one version of a secret.
fn task_count(users: &[SwarmUser<'_>]) -> String {
    let secrets = users.chunk_by(|a, b| a.file_record.secret_id == b.file_record.secret_id);
    let tasks = secrets.map(|versions| versions.iter().map(|user| u64::from(user.service.tasks)).sum::<u64>());
    format::count(tasks.max().unwrap_or(0), "task")
}

fn with_values(draw_context: &DrawContext<'_>, users: &[SwarmUser<'_>], width: usize) -> Vec<Line> {
    let view = &draw_context.model.cluster;
    let mut lines = vec![Line { left: name(draw_context, &users[0]), right: dim(task_count(users)), tint: None }];
    for user in users {
        let state = FileState::in_swarm(view, user.file_record);
        let left = Text::from(" ") + state.symbol() + plain(format!(" {}", shown(&user.file_record.secret_name)));
        let number = plain(format!("v{}", user.file_record.version));
        let tasks = plain(format!("{}  ", user.tasks()));
        let right = if state == FileState::MustBeErased { caveat(view, user) + "  ".into() } else { tasks };
        let right = if left.width() + right.width() + number.width() < width {
            right + number
        } else {
            number + plain(format!("{}{}", symbol::TIMES, user.service.tasks))
        };
        lines.push(if has_selected(draw_context, user.file_record) || state == FileState::MustBeErased {
            Line { left, right, tint: state.tint() }
        } else {
            Line { left: left.dimmed(), right: right.dimmed(), tint: None }
        });
    }
    lines
}

/// The versions of the selected secret, and those that must be erased.
fn in_one_line(draw_context: &DrawContext<'_>, users: &[SwarmUser<'_>], width: usize) -> Line {
    let view = &draw_context.model.cluster;
    let state = |user: &SwarmUser<'_>| FileState::in_swarm(view, user.file_record);
    let left = name(draw_context, &users[0]);
    let lit = || users.iter().filter(|user| has_selected(draw_context, user.file_record));
    if users.iter().any(|user| state(user) == FileState::MustBeErased && !has_selected(draw_context, user.file_record))
    {
        return Line { left, right: FileState::MustBeErased.symbol() + bad(" to erase"), tint: Some(Tint::Bad) };
    }
    let versions = |tasks: fn(&SwarmUser<'_>) -> String| {
        let texts = lit().map(|user| version(view, user.file_record) + plain(tasks(user)));
        texts.reduce(|all, text| all + " ".into() + text)
    };
    let long = versions(|user| format!(" in {}", user.tasks()));
    let long = long.filter(|text| width >= FOR_HOSTS && left.width() + text.width() < width);
    let right = long.or_else(|| versions(|user| format!("{}{}", symbol::TIMES, user.service.tasks)));
    // Among many lines, only those stand out that are not done.
    let worst = lit().map(state).filter(|state| *state != FileState::Unverified).min();
    Line { left, right: right.unwrap_or_else(|| dim(task_count(users))), tint: worst.and_then(FileState::tint) }
}
