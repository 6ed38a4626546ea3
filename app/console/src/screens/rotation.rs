//! Draws one rotation while it runs: a lane for each task, or for many a sign, and the progress of each service.

use std::collections::BTreeMap;

use ratatui::layout::Rect;
use wardroom_api::v1::{Rotation, RotationPhase, RotationProgress, Task, TaskState};
use wardroom_api::{ClusterView, Word};
use wardroom_spec::config_name::shown;
use wardroom_view::{Capabilities, copies, format, history, rotations, secrets, time};

use super::charts::diagram::fan;
use super::parts::layout::{Height, gone, stack, subject};
use super::parts::strips::{self, StripStyle, Strips};
use super::parts::{list, swarm};
use super::{Canvas, logs, secret};
use crate::model::{List, ListId, Model};
use crate::rows::Status;
use crate::rows::lists;
use crate::rows::lists::secrets::rotation::{Symbol, Versions, glyph, sign_label, symbols, versions};
use crate::rows::lists::services::service;
use crate::theme::{Tone, symbol};
use crate::widgets::text::{Dots, dots};
use crate::widgets::{
    Column, Text, accent, bad, bar, below, dim, good, heading, plain, strong, styled, table, to_u16, wrap,
};

/// The most symbols for the tasks of one service.
const TASK_DOTS: usize = 20;
const OUTCOME_LINES: u16 = 3;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model, id: &str) {
    let Some(rotation) = model.cluster.rotations.get(id) else { return gone(canvas, area, "rotation") };
    let who = history::who(&model.cluster, &rotation.actor);
    let began = format!("to v{}, started by {who} at {}", rotation.to, time::clock(rotation.started_at_ms));
    let area = subject(canvas, area, "Secrets", &rotation.secret_name, dim(began));
    let Some(list) = model.list(ListId::RotationTasks) else { return };
    let found = symbols(model, rotation);
    let strips = Strips::new(ListId::RotationTasks, &strips::groups(&list.keys, |id| worker(model, id)), area.width, 1);
    let has_lanes = list.total <= usize::from(area.height / 3);
    let tasks = match found.len() {
        0 => 0,
        _ if has_lanes => list::height(model, ListId::RotationTasks),
        _ => strips.height().saturating_add(2),
    };
    let services = if rotation.services.is_empty() { 0 } else { to_u16(rotation.services.len()).saturating_add(2) };
    let lines = logs::last_lines_height(model);
    let Outcome { text, tone } = outcome(model, rotation);
    let above = to_u16(wrap(&text, area.width.saturating_sub(2).into()).len()).min(OUTCOME_LINES) + 2;
    // The Swarm's services say nothing about a rotation that has ended.
    let copies = model.cluster.unconfirmed_copies.of(&rotation.secret_id).filter(|_| rotations::is_running(rotation));
    let swarm_rows = lists::services::swarm::rows(&model.cluster, copies::swarm::users(copies));
    let [progress, tasks, services, in_swarm, lines] = stack(
        area,
        [
            Height::new(above, above),
            Height::new(5, tasks),
            Height::new(4, services),
            swarm::height(&swarm_rows),
            Height::new(lines.min(4), lines),
        ],
    );
    let inner = canvas.section(progress, title(rotation), keys(model, rotation), !has_lanes);
    canvas.text((inner.x + 1, inner.y), inner.width.saturating_sub(2), measure(model, rotation, inner.width));
    canvas.paragraph(below(inner, 1), text, tone);
    if has_lanes {
        list::draw(canvas, tasks, model, ListId::RotationTasks, "Tasks", Text::default());
    } else {
        draw_tasks(canvas, tasks, model, rotation, &found, &strips, list);
    }
    draw_services(canvas, services, model, rotation);
    swarm::draw(canvas, in_swarm, &swarm_rows);
    logs::last_lines(canvas, lines, model);
}

/// Draws a rotation below its list: a branch with the tasks of each service, and the versions of the secret.
pub fn draw_preview(canvas: &mut Canvas<'_>, area: Rect, model: &Model, rotation: &Rotation) {
    let inner = canvas.section(area, title(rotation), keys(model, rotation), false);
    let root = strong(shown(&rotation.secret_name));
    let branch = |part: &RotationProgress| {
        let TaskCount { has, all } = progress(model, rotation, Some(&part.service_id));
        let groups = [
            Dots { count: has, symbol: symbol::GOOD, tone: Tone::Good },
            Dots { count: all - has, symbol: symbol::WAITING, tone: Tone::Dim },
        ];
        vec![plain(&part.service_name), dots(&groups, TASK_DOTS), service_state(model, rotation, part)]
    };
    let rest = fan(canvas, inner, root, rotation.services.len(), rotation.services.iter().map(branch));
    let Outcome { text, tone } = outcome(model, rotation);
    let rest = canvas.paragraph(rest, text, tone);
    if let Some(secret) = model.cluster.secrets.get(&rotation.secret_id) {
        secret::newest_versions(canvas, below(rest, 1), model, secret);
    }
}

pub fn title(rotation: &Rotation) -> String {
    match rotation.phase() {
        RotationPhase::RollingBack | RotationPhase::RolledBack => {
            format!("Rotation to v{}, back to v{}", rotation.to, rotation.from)
        }
        _ => format!("Rotation to v{}", rotation.to),
    }
}

/// The keys that steer a running rotation; else when it ended.
pub fn keys(model: &Model, rotation: &Rotation) -> Text {
    let key = crate::widgets::key;
    let can_pause = Capabilities::of(&model.cluster).runs_rotations;
    match (rotations::is_running(rotation), rotation.paused) {
        (false, _) => dim(time::clock_or_day(model.now_ms, rotation.finished_at_ms)),
        (true, true) => key("p") + dim(" resume   ") + key("b") + dim(" roll back"),
        (true, false) if can_pause => key("p") + dim(" pause   ") + key("b") + dim(" roll back"),
        (true, false) => key("b") + dim(" roll back"),
    }
}

/// The estimated time until every task has the new version, from the time that the others took.
fn time_to_go(view: &ClusterView, rotation: &Rotation, now_ms: i64) -> Option<i64> {
    let forwards = matches!(rotation.phase(), RotationPhase::Rolling | RotationPhase::Verifying);
    let progress = rotations::progress(view, rotation);
    let verified = i64::try_from(progress.done).ok()?;
    let left = i64::try_from(progress.tasks.saturating_sub(progress.done)).ok()?;
    let estimate = (now_ms - rotation.started_at_ms).max(0).saturating_mul(left).checked_div(verified)?;
    (forwards && !rotation.paused && left > 0).then_some(estimate)
}

struct TaskCount {
    /// The tasks with the version that they should have.
    has: usize,
    all: usize,
}

fn progress(model: &Model, rotation: &Rotation, service_id: Option<&str>) -> TaskCount {
    let counts = |id: &str| service_id.is_none_or(|wanted| wanted == id);
    // What happens to the tasks afterwards does not change how the rotation has ended.
    if matches!(rotation.phase(), RotationPhase::Done | RotationPhase::RolledBack) {
        let parts = rotation.services.iter().filter(|part| counts(&part.service_id));
        let all = parts.map(|part| part.tasks as usize).sum();
        return TaskCount { has: all, all };
    }
    if matches!(rotation.phase(), RotationPhase::Rolling | RotationPhase::Verifying) {
        let mut count = TaskCount { has: 0, all: 0 };
        for part in rotation.services.iter().filter(|part| counts(&part.service_id)) {
            let rotations::Progress { done, tasks, .. } = rotations::service_progress(&model.cluster, rotation, part);
            count.has += usize::try_from(done).unwrap_or(usize::MAX);
            count.all += usize::try_from(tasks).unwrap_or(usize::MAX);
        }
        return count;
    }
    let mut found = symbols(model, rotation);
    found.retain(|(task, _)| counts(&task.service_id));
    TaskCount { has: found.iter().filter(|(_, symbol)| *symbol == Symbol::Has).count(), all: found.len() }
}

/// The bar with the number of tasks that have the version they should have.
pub fn measure(model: &Model, rotation: &Rotation, width: u16) -> Text {
    let status = lists::services::tasks::rotation_state(rotation);
    let Status { tone, word, .. } = status;
    let Versions { to, from } = versions(rotation);
    let TaskCount { has, all } = progress(model, rotation, None);
    if all == 0 {
        return status.text() + dim(format!(", {}", lists::services::tasks::without_tasks(rotation)));
    }
    let what = if to < from { format!("back on v{to}") } else { word.to_owned() };
    let left = time_to_go(&model.cluster, rotation, model.now_ms)
        .map(|left| format!("   about {} to go", time::counted(left.max(1000))));
    let figure = format!("  {has} of {}, {what}{}", format::count(all, "task"), left.unwrap_or_default());
    let width = usize::from(width.saturating_sub(3)).saturating_sub(figure.len());
    let tone = if to < from && has == all { Tone::Good } else { tone };
    bar(has as u64, all as u64, width, tone) + plain(figure)
}

/// The state of one service in the rotation.
pub fn service_state(model: &Model, rotation: &Rotation, part: &RotationProgress) -> Text {
    let Versions { to, from } = versions(rotation);
    let TaskCount { has, all } = progress(model, rotation, Some(&part.service_id));
    let mut tasks = model.cluster.tasks_of_service(&part.service_id).filter(|task| format::is_active(task));
    let is_syncing = tasks.any(wardroom_api::v1::Task::is_syncing);
    match () {
        () if all == 0 => dim(format!("{} no running task", symbol::WAITING)),
        () if rotation.phase() == RotationPhase::Failed && has < all => {
            bad(symbol::BAD) + plain(format!(" {has} of {all} have v{to}"))
        }
        () if has == all && to < from => good(symbol::GOOD) + plain(format!(" back on v{to}")),
        () if rotation.phase() == RotationPhase::Done => good(symbol::GOOD) + plain(format!(" every task got v{to}")),
        () if has == all && part.settled >= part.tasks => good(symbol::GOOD) + plain(format!(" every task has v{to}")),
        () if has == all => accent(symbol::UNDER_WAY) + plain(" is being monitored"),
        () if is_syncing => accent(symbol::UNDER_WAY) + plain(" is syncing"),
        () if has > 0 || part.verified > 0 => accent(symbol::UNDER_WAY) + plain(format!(" {has} of {all}")),
        () => dim(format!("{} waiting", symbol::WAITING)),
    }
}

/// What happened, or what happens if a task fails.
pub struct Outcome {
    pub text: String,
    pub tone: Tone,
}

pub fn outcome(model: &Model, rotation: &Rotation) -> Outcome {
    let message = format::with_hostnames(&model.cluster, rotations::cause(rotation));
    let if_it_fails = |text| Outcome { text, tone: Tone::Dim };
    match rotation.phase() {
        RotationPhase::Failed | RotationPhase::RollingBack | RotationPhase::RolledBack => {
            let text = if message.is_empty() { "no reason was recorded".to_owned() } else { message };
            Outcome { text: format!("Why it failed: {text}"), tone: Tone::Bad }
        }
        RotationPhase::Done if message.is_empty() => Outcome { text: result(model, rotation), tone: Tone::Dim },
        RotationPhase::Done => Outcome { text: message, tone: Tone::Dim },
        _ if !message.is_empty() => Outcome { text: message, tone: Tone::Plain },
        _ if rotation.from == 0 => {
            if_it_fails("If a task fails, the rotation waits: there is no earlier value to restore.".to_owned())
        }
        _ => if_it_fails(format!("If a task fails, every service returns to v{} automatically.", rotation.from)),
    }
}

/// How long a successful rotation took, and what has become of the old version.
fn result(model: &Model, rotation: &Rotation) -> String {
    let took = time::counted(rotation.finished_at_ms.saturating_sub(rotation.started_at_ms).max(1000));
    let finished = format!("The rotation to v{} finished within {took}.", rotation.to);
    match rotation.from {
        0 => finished,
        from if secrets::is_encrypted(&model.cluster, &rotation.secret_id, from) => {
            format!("{finished} The managers still store v{from}.")
        }
        from => format!("{finished} The managers have erased v{from}."),
    }
}

fn worker(model: &Model, id: &str) -> String {
    let node = model.cluster.tasks.get(id).map_or("", |task| task.node_id.as_str());
    if node.is_empty() { "no worker yet".to_owned() } else { model.cluster.hostname(node).to_owned() }
}

fn draw_tasks(
    canvas: &mut Canvas<'_>,
    area: Rect,
    model: &Model,
    rotation: &Rotation,
    found: &[(&Task, Symbol)],
    strips: &Strips,
    list: &List,
) {
    let by_id: BTreeMap<&str, (&Task, Symbol)> =
        found.iter().map(|(task, symbol)| (task.id.as_str(), (*task, *symbol))).collect();
    let mut symbols = vec![Symbol::Has, Symbol::Changing, Symbol::Before, Symbol::Failed];
    symbols.retain(|symbol| found.iter().any(|(_, known)| known == symbol));
    let legend = symbols.into_iter().map(|symbol| glyph(symbol) + dim(format!(" {}   ", sign_label(rotation, symbol))));
    let legend = legend.fold(heading("TASKS   "), |all, one| all + one);
    let rank = |id: &str| match by_id.get(id) {
        Some((_, Symbol::Failed)) => 2,
        Some((_, Symbol::Changing)) => 1,
        _ => 0,
    };
    let note = |id: &str| {
        let Some((task, symbol)) = by_id.get(id).copied() else { return Text::default() };
        let since = time::counted(model.now_ms.saturating_sub(task.state_since_ms));
        let name = format::with_hostnames(&model.cluster, &task.name);
        let text = match symbol {
            // A running task gets the file in place. It has been running for much longer.
            Symbol::Changing if task.state() != TaskState::Running => {
                format!("{name} {}, for {since}", task.state().word())
            }
            _ => format!("{name} {}", sign_label(rotation, symbol)),
        };
        let tone = match symbol {
            Symbol::Changing => Tone::Accent,
            Symbol::Failed => Tone::Bad,
            Symbol::Has | Symbol::Before => Tone::Dim,
        };
        styled(text, tone)
    };
    let symbol = |id: &str| by_id.get(id).map_or_else(|| dim(" "), |(_, symbol)| glyph(*symbol));
    let spacing = u16::from(area.height > 4);
    let area = below(area, spacing);
    let style =
        StripStyle { title: "WORKER", legend, symbol: &symbol, rank: &rank, worst: 2, note: &note, counts: false };
    strips.draw(canvas, area, list, true, &style);
}

fn draw_services(canvas: &mut Canvas<'_>, area: Rect, model: &Model, rotation: &Rotation) {
    let inner = canvas.section(area, "Services", Text::default(), false);
    let row = |part: &RotationProgress| {
        let service = model.cluster.services.get(&part.service_id);
        let grants = service.and_then(|service| service.spec.as_ref()).map_or(&[][..], |spec| &spec.grants);
        let grant = grants.iter().find(|grant| grant.secret_id == rotation.secret_id);
        let TaskCount { has, all } = progress(model, rotation, Some(&part.service_id));
        vec![
            strong(&part.service_name),
            service.zip(grant).map_or_else(|| dim("-"), |(service, grant)| plain(service::on_rotation(service, grant))),
            plain(format!("{has} of {all}")),
            service_state(model, rotation, part),
        ]
    };
    let rows: Vec<Vec<Text>> = rotation.services.iter().map(row).collect();
    table::draw(
        canvas,
        inner,
        &[Column::new("SERVICE"), Column::new("METHOD"), Column::new("UPDATED").right_aligned(), Column::new("STATE")],
        &rows,
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_to_go_follows_from_the_time_that_the_others_took() {
        let part = |tasks, verified| RotationProgress { tasks, verified, ..Default::default() };
        let rotation = |parts: Vec<RotationProgress>| Rotation {
            services: parts,
            phase: RotationPhase::Rolling.into(),
            started_at_ms: 1000,
            ..Default::default()
        };
        let running = rotation(vec![part(10, 10), part(20, 5)]);
        assert_eq!(time_to_go(&ClusterView::default(), &running, 31_000), Some(30_000));
        assert_eq!(time_to_go(&ClusterView::default(), &Rotation { paused: true, ..running }, 31_000), None);
        assert_eq!(
            time_to_go(&ClusterView::default(), &rotation(vec![part(10, 0)]), 31_000),
            None,
            "nothing is known yet"
        );
        assert_eq!(time_to_go(&ClusterView::default(), &rotation(vec![part(10, 10)]), 31_000), None);
    }
}
