//! Draws a box beside the workers for each Docker Swarm into which wardroom syncs secrets. The box lists the Swarm's
//! services and the versions that they have.

use std::collections::{BTreeMap, BTreeSet};

use ratatui::layout::Rect;
use wardroom_api::ClusterView;
use wardroom_api::audit::DOCKER_SWARM;
use wardroom_api::v1::{FileRecord, SwarmCopy, Task};
use wardroom_spec::config_name::display_name;
use wardroom_view::copies::swarm::{self, SwarmServiceUse};
use wardroom_view::format;
use wardroom_view::order::Natural;

use super::DrawContext;
use super::workers::WorkersLayout;
use crate::rows::lists::cluster::files::FileState;
use crate::rows::lists::services::swarm::{caveat, running_task, sync_task_state, version_text};
use crate::screens::Canvas;
use crate::screens::parts::layout::{BORDER, BOX_INSET, MARGIN, first_lines, line_at};
use crate::screens::parts::text::join_texts;
use crate::theme::{Tint, Tone, symbol};
use crate::widgets::{Border, Text, accent, bad, dim, line, plain, strong, to_u16, warning, wrap};

/// The lines of a Swarm's box that are not available for services: the two borders, and the status line of the task
/// that syncs the Swarm.
const FRAME_HEIGHT: u16 = 2 * BORDER + 1;
/// The height of a box with a single line for its services.
const MIN_BOX_HEIGHT: u16 = FRAME_HEIGHT + 1;
/// The width of the arrow on the map from a worker to the box of the Docker Swarm into which it syncs secrets.
const ARROW_WIDTH: u16 = 2;
/// If a Swarm's box is at least this wide, a service's line describes its tasks in words instead of as `×3`.
const MIN_WIDTH_FOR_TASK_DETAILS: usize = 60;

/// A Docker Swarm into which secrets are synced.
#[derive(Default)]
pub struct SyncedSwarm<'a> {
    copies: Vec<(&'a FileRecord, &'a SwarmCopy)>,
    /// The wardroom services that sync secrets into this Swarm, by name, each with its running task if it has one.
    running_task_by_sync_service: BTreeMap<&'a str, Option<&'a Task>>,
}

/// One line inside a Swarm's box, with a left-aligned and a right-aligned text.
#[derive(Default)]
struct Line {
    left: Text,
    right: Text,
    tint: Option<Tint>,
}

/// Returns the Docker Swarms into which secrets are synced, each with the copies of secrets that it has.
pub fn synced_swarms(view: &ClusterView) -> Vec<SyncedSwarm<'_>> {
    // A new copy has no Swarm id until the syncing task has reported it. Until then, assume that it goes to the same
    // Swarm as the other copies made by that sync service. If there are none, the service's name stands in for the id.
    let reported_copies = swarm_copies(view).filter(|(_, copy)| !copy.swarm_id.is_empty());
    let swarm_id_by_service: BTreeMap<&String, &String> =
        reported_copies.map(|(_, copy)| (&copy.service, &copy.swarm_id)).collect();

    let mut swarms: BTreeMap<&String, SyncedSwarm<'_>> = BTreeMap::new();
    for (file_record, copy) in swarm_copies(view) {
        let swarm_key = if copy.swarm_id.is_empty() {
            swarm_id_by_service.get(&copy.service).copied().unwrap_or(&copy.service)
        } else {
            &copy.swarm_id
        };
        let synced = swarms.entry(swarm_key).or_default();
        synced.copies.push((file_record, copy));
        synced
            .running_task_by_sync_service
            .entry(&copy.service)
            .or_insert_with(|| running_task(view, swarm::sync_service_of(view, copy)?));
    }
    swarms.into_values().collect()
}

fn swarm_copies(view: &ClusterView) -> impl Iterator<Item = (&FileRecord, &SwarmCopy)> {
    view.unconfirmed_copies.values().filter_map(|file_record| Some((file_record, swarm::copy_of(file_record)?)))
}

impl SyncedSwarm<'_> {
    /// Whether a task on this node syncs the Swarm.
    pub fn is_synced_from(&self, node_id: &str) -> bool {
        self.running_task_by_sync_service.values().flatten().any(|task| task.node_id == node_id)
    }

    fn has_selected_secret(&self, context: &DrawContext<'_>) -> bool {
        self.copies.iter().any(|(file_record, _)| context.is_selected_secret(&file_record.secret_id))
    }
}

/// Draws a box for each Docker Swarm, one below the other, to the right of the workers. Returns their total height.
pub fn draw(canvas: &mut Canvas<'_>, area: Rect, context: &DrawContext<'_>, workers: &WorkersLayout) -> u16 {
    let visible_count = to_u16(context.swarms.len()).min((area.height / MIN_BOX_HEIGHT).max(1));
    // A single box is at least as high as the workers beside it.
    let min_height = if visible_count == 1 { workers.height } else { 0 };

    let mut used_height = 0;
    for (index, swarm) in (0..visible_count).zip(&context.swarms) {
        // The boxes that are still to be drawn share the remaining lines equally.
        let remaining_boxes = visible_count - index;
        let max_height = (area.height - used_height) / remaining_boxes;
        let max_area = Rect::new(area.x + ARROW_WIDTH, area.y + used_height, area.width - ARROW_WIDTH, max_height);
        let is_last = remaining_boxes == 1;
        let hidden_swarm_count = if is_last { context.swarms.len() - usize::from(visible_count) } else { 0 };
        let height = draw_box(canvas, max_area, context, swarm, min_height, hidden_swarm_count);

        // The arrow starts at the workers, because a Swarm gets its values from a worker and not from the leader.
        let is_synced_from_neighbour = match &workers.rightmost_worker_id {
            Some(node_id) => swarm.is_synced_from(node_id),
            // All workers share one box, so any running sync task is in that box.
            None => swarm.running_task_by_sync_service.values().any(Option::is_some),
        };
        let arrow_y = max_area.y + BORDER;
        let is_beside_workers = arrow_y < area.y + workers.height;
        if is_synced_from_neighbour && is_beside_workers {
            let arrow = if swarm.has_selected_secret(context) { accent(symbol::TO) } else { line(symbol::TO) };
            canvas.text((area.x, arrow_y), ARROW_WIDTH, arrow);
        }
        used_height += height;
    }
    used_height
}

/// Draws the box of one Swarm at the top of `max_area`: its problems, its services, and the state of its sync. Returns
/// the height of the box.
fn draw_box(
    canvas: &mut Canvas<'_>,
    max_area: Rect,
    context: &DrawContext<'_>,
    swarm: &SyncedSwarm<'_>,
    min_height: u16,
    hidden_swarm_count: usize,
) -> u16 {
    let width = max_area.width.saturating_sub(2 * BOX_INSET);
    let services = services_by_urgency(context, swarm);
    let mut lines = problem_lines(&context.model.cluster, swarm, width.into());
    let max_lines = usize::from(max_area.height.saturating_sub(FRAME_HEIGHT));
    let lines_for_services = max_lines.saturating_sub(lines.len());
    lines.extend(service_lines(context, &services, width.into(), lines_for_services));

    let height = to_u16(lines.len()).saturating_add(FRAME_HEIGHT).max(min_height).min(max_area.height);
    let are_all_syncs_running = swarm.running_task_by_sync_service.values().all(Option::is_some);
    let tone = if swarm.has_selected_secret(context) { Tone::Accent } else { Tone::Line };
    let border = if are_all_syncs_running { Border::Solid(tone) } else { Border::Broken(Tone::Warning) };
    let note = dim(format::count(services.len(), "service"));
    let inner = canvas.draw_box(first_lines(max_area, height), border, strong(DOCKER_SWARM), note);
    if inner.height == 0 {
        return height;
    }

    let x = inner.x + MARGIN;
    let status_y = inner.bottom() - 1;
    for (y, line) in (inner.y..status_y).zip(lines) {
        let right_x = canvas.text_right_aligned((x, y), width, line.right);
        canvas.text((x, y), right_x.saturating_sub(x + MARGIN), line.left);
        // If a sync is not running, what is known about the Swarm may be out of date. So give a background colour only
        // to the lines with a problem.
        if let Some(tint) = line.tint
            && (are_all_syncs_running || tint == Tint::Bad)
        {
            canvas.tint(line_at(inner, y), tint);
        }
    }
    canvas.text((x, status_y), width, sync_status(swarm));

    let border_y = inner.bottom();
    let hidden_service_count = services.len().saturating_sub(lines_for_services);
    canvas.text((x, border_y), width, Text::from(" ") + FileState::Unverified.symbol() + dim(" not verified "));
    if hidden_swarm_count > 0 {
        canvas.text_right_aligned(
            (x, border_y),
            width,
            plain(format!(" +{} ", format::count(hidden_swarm_count, "Swarm"))),
        );
    } else if hidden_service_count > 0 {
        canvas.text_right_aligned((x, border_y), width, plain(format!(" +{} ", format::number(hidden_service_count))));
    }
    height
}

/// Returns the status line of a Swarm's box, which says what the task that syncs the Swarm is doing.
///
/// If several services sync the same Swarm, the line is about the one that is worst off: one without a running task, or
/// else one whose task has an error.
fn sync_status(swarm: &SyncedSwarm<'_>) -> Text {
    let most_urgent = swarm.running_task_by_sync_service.iter().min_by_key(|(_, task)| match task {
        None => 0,
        Some(task) if !task.error.is_empty() => 1,
        Some(_) => 2,
    });
    match most_urgent {
        Some((_, Some(task))) => dim(format!("{}: ", task.name)) + sync_task_state(task),
        Some((service_name, None)) => warning(format!("not synced: {service_name} has no running task")),
        None => Text::default(),
    }
}

/// Lines for the Swarm's unreachable nodes, for values that should have been erased, and for what delays a rotation.
fn problem_lines(view: &ClusterView, swarm: &SyncedSwarm<'_>, width: usize) -> Vec<Line> {
    let mut lines = Vec::new();
    let unreachable_hosts: BTreeSet<&String> = swarm.copies.iter().flat_map(|(_, copy)| &copy.unreachable).collect();
    if let Some(&first_host) = unreachable_hosts.first() {
        let host_count = unreachable_hosts.len();
        let hosts = if host_count > 1 { format::count(host_count, "node") } else { first_host.clone() };
        lines.push(Line { left: bad(format!("{} {hosts}", symbol::BAD)), right: bad("unreachable"), tint: None });
    }

    for (file_record, copy) in &swarm.copies {
        if FileState::in_swarm(view, file_record) == FileState::MustBeErased {
            lines.push(Line {
                left: bad(symbol::BAD) + plain(format!(" {}", display_name(&file_record.secret_name))),
                right: bad(format!("v{} {}", file_record.version, if copy.revoked { "revoked" } else { "to erase" })),
                tint: Some(Tint::Bad),
            });
        }
    }
    lines.extend(rotation_delay_lines(view, swarm, width));
    lines
}

/// Returns lines that explain why some Swarm service still has an old version of a secret.
///
/// A problem's text has the form `reason; advice`, and only the reason is shown. If there are several reasons, the
/// first is shown and the others are counted, because a single paused node can delay every service.
fn rotation_delay_lines(view: &ClusterView, swarm: &SyncedSwarm<'_>, width: usize) -> Vec<Line> {
    let users = swarm::users(swarm.copies.iter().map(|(file_record, _)| *file_record));
    let outdated_users = users.filter(|user| FileState::in_swarm(view, user.file_record) == FileState::Old);
    let mut reasons: BTreeSet<&str> =
        outdated_users.filter_map(|user| user.service.problem.split(';').next()).collect();
    reasons.remove("");

    let Some(first_reason) = reasons.pop_first() else { return Vec::new() };
    let text = match reasons.len() {
        0 => first_reason.to_owned(),
        other_count => format!("{first_reason} (and {} more)", format::number(other_count)),
    };
    wrap(&text, width).into_iter().map(|text| Line { left: warning(text), ..Line::default() }).collect()
}

/// Returns the Swarm's services, the most urgent first. Each service is given as a list with one entry for every synced
/// secret version that it uses, starting with those of the selected secret.
fn services_by_urgency<'a>(context: &DrawContext<'_>, swarm: &SyncedSwarm<'a>) -> Vec<Vec<SwarmServiceUse<'a>>> {
    let view = &context.model.cluster;
    let mut users: Vec<SwarmServiceUse<'a>> =
        swarm::users(swarm.copies.iter().map(|(file_record, _)| *file_record)).collect();
    users.sort_by_key(|SwarmServiceUse { file_record, service, .. }| {
        let is_other_secret = !context.is_selected_secret(&file_record.secret_id);
        (Natural(&service.name), is_other_secret, &file_record.secret_name, file_record.version)
    });

    let mut services: Vec<_> = users.chunk_by(|a, b| a.service.name == b.service.name).map(<[_]>::to_vec).collect();
    services.sort_by_cached_key(|users| {
        let must_erase = has_value_in_state(view, users, FileState::MustBeErased);
        let selected_count = users.iter().filter(|user| uses_selected_secret(context, user)).count();
        let is_outdated = has_value_in_state(view, users, FileState::Old);
        let has_tasks = users.iter().any(|user| user.service.tasks > 0);
        std::cmp::Reverse((must_erase, selected_count, is_outdated, has_tasks))
    });
    services
}

fn has_value_in_state(view: &ClusterView, users: &[SwarmServiceUse<'_>], state: FileState) -> bool {
    users.iter().any(|user| FileState::in_swarm(view, user.file_record) == state)
}

fn uses_selected_secret(context: &DrawContext<'_>, user: &SwarmServiceUse<'_>) -> bool {
    context.is_selected_secret(&user.file_record.secret_id)
}

/// The lines for all services of a Swarm, each of which is given as the list of secret versions that it uses. Each
/// version gets a line if that fits into `height`. Otherwise there is one line per service.
fn service_lines(
    context: &DrawContext<'_>,
    services: &[Vec<SwarmServiceUse<'_>>],
    width: usize,
    height: usize,
) -> Vec<Line> {
    let detailed_height: usize = services.iter().map(|users| 1 + users.len()).sum();
    if services.is_empty() {
        vec![Line { left: dim("not used by any service"), ..Line::default() }]
    } else if detailed_height <= height {
        services.iter().flat_map(|users| detailed_service_lines(context, users, width)).collect()
    } else {
        services.iter().map(|users| compact_service_line(context, users, width)).collect()
    }
}

/// The name of a service, dimmed if a secret is selected that it does not use.
fn service_name(context: &DrawContext<'_>, user: &SwarmServiceUse<'_>) -> Text {
    let is_bright = context.selected_secret_files.is_none() || uses_selected_secret(context, user);
    if is_bright { plain(&user.service.name) } else { dim(&user.service.name) }
}

/// Returns the number of tasks of a Swarm service, such as `3 tasks`.
///
/// `users` only says how many tasks have each version of each secret. A task has one version of a secret, so adding up
/// a secret's versions counts each task once. The largest of these sums is taken as the number of tasks.
fn task_count(users: &[SwarmServiceUse<'_>]) -> String {
    let secrets = users.chunk_by(|a, b| a.file_record.secret_id == b.file_record.secret_id);
    let sums = secrets.map(|versions| versions.iter().map(|user| u64::from(user.service.tasks)).sum::<u64>());
    format::count(sums.max().unwrap_or(0), "task")
}

/// Returns how many tasks of a Swarm service have one version of a secret, in the short form `×3`.
fn task_multiplier(user: &SwarmServiceUse<'_>) -> Text {
    plain(format!("{}{}", symbol::TIMES, user.service.tasks))
}

/// A line with the name of a Swarm service, followed by a line for each secret version that it uses. `users` has one
/// entry for each of those versions.
fn detailed_service_lines(context: &DrawContext<'_>, users: &[SwarmServiceUse<'_>], width: usize) -> Vec<Line> {
    let view = &context.model.cluster;
    let mut lines = vec![Line { left: service_name(context, &users[0]), right: dim(task_count(users)), tint: None }];
    for user in users {
        let state = FileState::in_swarm(view, user.file_record);
        let must_erase = state == FileState::MustBeErased;
        let left =
            Text::from(" ") + state.symbol() + plain(format!(" {}", display_name(&user.file_record.secret_name)));
        let version = plain(format!("v{}", user.file_record.version));
        let remark =
            if must_erase { caveat(view, user) + "  ".into() } else { plain(format!("{}  ", user.describe_tasks())) };
        let remark_fits = left.width() + remark.width() + version.width() < width;
        let right = if remark_fits { remark + version } else { version + task_multiplier(user) };

        if must_erase || uses_selected_secret(context, user) {
            lines.push(Line { left, right, tint: state.tint() });
        } else {
            lines.push(Line { left: left.dimmed(), right: right.dimmed(), tint: None });
        }
    }
    lines
}

/// Builds a Swarm service's line for a box that has no room to list its secrets. `users` has one entry for each secret
/// version that the service uses. The line warns if a version of some unselected secret must be erased. Otherwise it
/// shows the service's versions of the selected secret or, if it has none, its number of tasks.
fn compact_service_line(context: &DrawContext<'_>, users: &[SwarmServiceUse<'_>], width: usize) -> Line {
    let view = &context.model.cluster;
    let left = service_name(context, &users[0]);
    // The values of the selected secret are sorted to the front.
    let (selected, others) = users.split_at(users.partition_point(|user| uses_selected_secret(context, user)));
    if has_value_in_state(view, others, FileState::MustBeErased) {
        return Line { left, right: FileState::MustBeErased.symbol() + bad(" to erase"), tint: Some(Tint::Bad) };
    }
    if selected.is_empty() {
        return Line { left, right: dim(task_count(users)), tint: None };
    }

    let long_items = selected
        .iter()
        .map(|user| version_text(view, user.file_record) + plain(format!(" in {}", user.describe_tasks())));
    let mut right = join_texts(long_items, " ");
    if width < MIN_WIDTH_FOR_TASK_DETAILS || left.width() + right.width() >= width {
        right =
            join_texts(selected.iter().map(|user| version_text(view, user.file_record) + task_multiplier(user)), " ");
    }

    // `Unverified` is the normal state in a Swarm. It gets no background colour, so that services in other states stand
    // out.
    let states = selected.iter().map(|user| FileState::in_swarm(view, user.file_record));
    let most_urgent = states.filter(|state| *state != FileState::Unverified).min();
    Line { left, right, tint: most_urgent.and_then(FileState::tint) }
}
