//! Draws the charts around the lists: time lines, and diagrams of the selected row. `axis` and `diagram` are shared
//! building blocks. Each of the other files belongs to one list.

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
use crate::model::{ListId, Model, ScreenId, group_name};
use crate::rows::lists::secrets::prefixes;
use crate::rows::{Selection, selection};

/// Whether the charts of a screen use its whole width, so that the preview of the selected row goes below them.
pub fn has_full_width_charts(screen: &ScreenId) -> bool {
    matches!(
        screen,
        ScreenId::Alerts
            | ScreenId::Audit(_)
            | ScreenId::Backups
            | ScreenId::Configs
            | ScreenId::Environments
            | ScreenId::Rotation(_)
            | ScreenId::Secret(_)
            | ScreenId::Sources
            | ScreenId::Tasks
    )
}

/// Draws the preview of the selected row: a diagram if its list has one, and otherwise the row's details.
pub fn draw_selected(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    let row = selection::current(model);
    if let Some(fold) = prefixes::selected_fold(model) {
        secrets::draw_fold(canvas, area, model, row.key, fold);
        return;
    }
    match model.focused_list() {
        ListId::Secrets => {
            let preview_area = secrets::draw_time_lines_at_bottom(canvas, area, model);
            preview::draw(canvas, preview_area, model);
        }
        ListId::Configs => config::draw(canvas, area, model, row.secret),
        ListId::Sources => source::draw(canvas, area, model, row.source.as_ref()),
        // The screens of these lists already show everything about the selected row.
        ListId::Variables | ListId::Versions => {}
        ListId::Rotations => {
            if let Some(rotation) = model.cluster.rotations.get(row.key) {
                rotation::draw_preview(canvas, area, model, rotation);
            }
        }
        ListId::Tasks if let Some(stack) = group_name(row.key) => {
            service::draw_stack_of_tasks(canvas, area, model, stack);
        }
        ListId::Tasks | ListId::NodeTasks | ListId::ServiceTasks | ListId::RotationTasks | ListId::Readers => {
            match row.task {
                Some(task) => draw_task(canvas, area, model, &row, task),
                None => preview::draw(canvas, area, model),
            }
        }
        _ => preview::draw(canvas, area, model),
    }
}

/// Draws the preview of the selected task. If there is space below it, adds something related that the current screen
/// does not show yet, such as the task's service or secret.
fn draw_task(canvas: &mut Canvas<'_>, area: Rect, model: &Model, row: &Selection<'_>, task: &Task) {
    let free_area = tasks::draw_preview(canvas, area, model, task);
    if free_area.height < preview::MIN_HEIGHT {
        return;
    }
    match (model.focused_list(), row.secret, row.service) {
        (ListId::Tasks, ..) => tasks::draw_recent(canvas, free_area, model, &task.service_id),
        (ListId::RotationTasks, Some(secret), _) => {
            secret::draw_newest_versions(canvas, free_area, model, secret);
        }
        (ListId::NodeTasks | ListId::Readers, _, Some(service)) => {
            service::draw_preview(canvas, free_area, model, service);
        }
        _ => {}
    }
}
