//! Draws the charts around the lists: time lines, and diagrams of the selected row. `axis` and `diagram` are
//! what they share; each of the other files belongs to one list.

pub mod alerts;
pub mod axis;
pub mod backups;
mod config;
pub mod diagram;
pub mod node;
pub mod people;
pub mod secrets;
mod source;
pub mod variable;

use ratatui::layout::Rect;
use wardroom_api::v1::Task;

use super::{Canvas, preview, rotation, secret, service, tasks};
use crate::model::{ListId, Model, ScreenId};
use crate::rows::lists::secrets::prefixes;
use crate::rows::{Selection, selection};

/// With fewer lines, a title would stand over almost nothing.
const PREVIEW_HEIGHT_MIN: u16 = 4;

/// Whether the charts of a screen use all columns, so that its selected row is drawn below them.
pub fn takes_whole_width(screen: &ScreenId) -> bool {
    matches!(
        screen,
        ScreenId::Alerts
            | ScreenId::Backups
            | ScreenId::Configs
            | ScreenId::Environments
            | ScreenId::Rotation(_)
            | ScreenId::Secret(_)
            | ScreenId::Sources
            | ScreenId::Tasks
    )
}

/// Draws the selected row as a diagram, if its list has one, and else as its facts.
pub fn draw_selected(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let row = selection::of(model);
    if let Some(fold) = prefixes::selected(model) {
        return secrets::draw_fold(canvas, area, model, row.key, fold);
    }
    match (model.focused(), row.task) {
        (ListId::Secrets, ..) => {
            let rest = secrets::draw_time_lines(canvas, area, model);
            preview::draw(canvas, rest, model);
        }
        (ListId::Configs, ..) => config::draw(canvas, area, model, row.secret),
        (ListId::Sources, ..) => source::draw(canvas, area, model, row.source.as_ref()),
        // Their screens have drawn all about them.
        (ListId::Variables | ListId::Versions, ..) => {}
        (ListId::Rotations, ..) => {
            if let Some(rotation) = model.cluster.rotations.get(row.key) {
                rotation::draw_preview(canvas, area, model, rotation);
            }
        }
        (
            ListId::Tasks
            | ListId::NodeTasks
            | ListId::ServiceTasks
            | ListId::RotationTasks
            | ListId::Readers
            | ListId::Why,
            Some(task),
        ) => draw_task(canvas, area, model, &row, task),
        _ => preview::draw(canvas, area, model),
    }
}

/// Draws the task, and below it what its screen does not show yet.
fn draw_task(canvas: &mut Canvas<'_>, area: Rect, model: &Model, row: &Selection<'_>, task: &Task) {
    let rest = tasks::draw_preview(canvas, area, model, task);
    if rest.height < PREVIEW_HEIGHT_MIN {
        return;
    }
    match (model.focused(), row.secret, row.service) {
        (ListId::Tasks, ..) => tasks::draw_recent(canvas, rest, model, &task.service_id),
        (ListId::RotationTasks, Some(secret), _) => {
            secret::newest_versions(canvas, rest, model, secret);
        }
        (ListId::Why, Some(secret), _) => secret::draw_preview(canvas, rest, model, secret),
        (ListId::NodeTasks | ListId::Readers, _, Some(service)) => service::draw_preview(canvas, rest, model, service),
        _ => {}
    }
}
