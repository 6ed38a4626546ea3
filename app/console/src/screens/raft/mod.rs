//! Draws the Raft screen: each manager's log, the selected entry, past leaders and the disks.

mod cells;
mod disks;
mod entry;
mod leaders;
mod log;

use ratatui::layout::Rect;
use wardroom_view::Capabilities;

use super::Canvas;
use super::parts::layout::{Height, stack};
use super::parts::list;
use crate::model::{Link, ListId, Model};
use crate::rows::lists::cluster::raft::fault_tolerance;
use crate::rows::lists::cluster::raft::logs::Logs;
use crate::theme::Tone;
use crate::widgets::{Text, below, dim, to_u16};
use log::Density;

/// The list of entries is left out if it would get fewer lines.
const ENTRIES_MIN: u16 = 5;
/// Up to this height, the entry and the leaders get only their most important lines.
const SMALL_HEIGHT: u16 = 24;

pub fn draw(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let logs = Logs::of(&model.cluster);
    if logs.newest == 0 {
        draw_without_logs(canvas, area, model);
    } else if model.link == Link::Live {
        // Without a leader the other screens are old, but the managers still report their logs.
        canvas.unfaded(|canvas| draw_logs(canvas, area, model, &logs));
    } else {
        draw_logs(canvas, area, model, &logs);
    }
}

fn draw_logs(canvas: &mut Canvas<'_>, area: Rect, model: &Model, logs: &Logs<'_>) {
    let managers = to_u16(logs.all.len());
    let density = density(area, managers);
    let is_roomy = area.height > SMALL_HEIGHT;
    let log_height = density.height(managers);
    let entry_height = if is_roomy { 3 } else { 2 };
    let leaders_height = leaders::height(model, managers, is_roomy);
    let disks_height = managers.saturating_add(2);
    let has_disks = area.height >= log_height + entry_height + managers + disks_height + 6;
    let [log_area, entry_area, leaders_area, disks_area] = stack(
        area,
        [
            Height::new(log_height, log_height),
            Height::new(entry_height, entry_height),
            Height::new(2, leaders_height),
            Height::new(disks_height, if has_disks { disks_height } else { 0 }),
        ],
    );
    let rest = below(area, disks_area.bottom().saturating_sub(area.y) + u16::from(has_disks));
    let has_list = rest.height >= ENTRIES_MIN;
    log::draw(canvas, log_area, model, logs, density);
    entry::draw(canvas, entry_area, model, logs, !has_list && list::is_focused(model, ListId::Changes));
    leaders::draw(canvas, leaders_area, model, logs);
    disks::draw(canvas, disks_area, logs);
    if has_list {
        list::draw(canvas, rest, model, ListId::Changes, "Entries", dim("all values in the log are encrypted"));
    }
}

/// The most generous one that leaves room for the other parts.
fn density(area: Rect, managers: u16) -> Density {
    if Density::Roomy.height(managers).saturating_add(2 * managers + 10) <= area.height {
        Density::Roomy
    } else if Density::Compact.height(managers).saturating_add(4) <= area.height {
        Density::Compact
    } else {
        Density::OneLine
    }
}

/// A Docker Swarm reports only the roles of its managers.
fn draw_without_logs(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let wanted = list::height(model, ListId::Managers);
    let [managers, log, changes] =
        stack(area, [Height::new(3, wanted), Height::new(2, 2), Height::new(0, area.height)]);
    list::draw(canvas, managers, model, ListId::Managers, "Managers", fault_tolerance(&model.cluster));
    let reason = if Capabilities::of(&model.cluster).reports_raft_log {
        "no manager has reported its log yet"
    } else {
        "Docker does not report its log or its elections"
    };
    let inner = canvas.section(log, "Replicated log", Text::default(), false);
    canvas.lines(inner, [dim(reason)]);
    if model.record_count() > 0 {
        let inner = canvas.section(changes, "Recent changes", Text::default(), false);
        canvas.lines(inner, model.records().rev().map(|record| entry::record_line(model, record)));
    }
}

/// A term has the same colour in the logs and on the time line.
fn term_tone(term: Option<u64>) -> Tone {
    match term.map(|term| term % 4) {
        None => Tone::Heading,
        Some(1) => Tone::FirstTask,
        Some(2) => Tone::SecondTask,
        Some(3) => Tone::ThirdTask,
        Some(_) => Tone::FourthTask,
    }
}
