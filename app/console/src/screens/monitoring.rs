//! Draws the backups with their schedule, and the receivers of alerts with the settings.

use ratatui::layout::Rect;
use wardroom_spec::duration;
use wardroom_view::{alerts, backups, due, time};

use super::Canvas;
use super::parts::list;
use crate::model::{ListId, Model};
use crate::rows::lists;
use crate::theme::sign;
use crate::widgets::{Text, accent, below, dim, plain, warning, wrap};

const MUTES_SHOWN: usize = 3;

pub fn draw_backups(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let schedule = model.cluster.monitoring.as_ref().and_then(|monitoring| monitoring.backup_schedule.as_ref());
    let mut remarks: Vec<Text> = vec![match schedule {
        Some(schedule) => accent(sign::RENEWED) + plain(format!(" {}", backups::schedule(schedule))),
        None => dim("no backup is written by itself: e sets a schedule"),
    }];
    if let Some(due) = due::of_backups(&model.cluster).filter(|due| due.at_ms > model.now_ms) {
        remarks.push(dim(format!("  the next one is due {}", time::relative(model.now_ms, due.at_ms))));
    }
    if let Some(schedule) = schedule.filter(|schedule| !schedule.error.is_empty()) {
        let text = format!("{} the last one has failed: {}", sign::WARNING, schedule.error);
        remarks.extend(wrap(&text, area.width.saturating_sub(2).into()).into_iter().map(warning));
    }
    list::draw_with_remarks(canvas, area, model, ListId::Backups, remarks);
}

pub fn draw_alerts(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let remarks = match &model.cluster.monitoring {
        Some(known) => {
            let delay = format!("A finding is sent once it has lasted {}.", duration::short(known.delay_ms));
            let hours = (!known.hours.is_empty()).then(|| format!("A call outside {} is a finding.", known.hours));
            let networks = known.networks.join(", ");
            let networks = (!networks.is_empty()).then(|| format!("A call from outside {networks} is a finding."));
            let change = "The menu under . sets the delay, and the usual hours and networks.".to_owned();
            let settings = [Some(delay), hours, networks, (!model.read_only()).then_some(change)];
            let width = area.width.saturating_sub(2).into();
            let muted = known.mutes.iter().filter(|mute| mute.until_ms > model.now_ms).take(MUTES_SHOWN);
            let muted = muted.map(|mute| format!("Muted: {}, {}", mute.name, alerts::mute(&model.cluster, mute)));
            settings.into_iter().flatten().chain(muted).flat_map(|text| wrap(&text, width)).map(dim).collect()
        }
        None => vec![warning("alerts work once all managers are upgraded")],
    };
    list::draw_with_remarks(canvas, area, model, ListId::Alerts, remarks);
    if model.selected(ListId::Alerts).is_none() {
        let room = below(canvas.unused(area), 1);
        list::draw_static(
            canvas,
            room,
            "What needs attention now",
            Text::default(),
            &lists::of(model, ListId::Attention),
        );
    }
}
