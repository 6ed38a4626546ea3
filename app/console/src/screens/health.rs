//! Draws the Health screen: the problems that the checks have found, how to fix the selected one, and the upcoming due
//! dates.

use ratatui::layout::Rect;
use wardroom_view::attention::{CheckResult, Severity};
use wardroom_view::format;

use super::Canvas;
use super::parts::layout::{Height, MARGIN, TITLE_HEIGHT, split_by_heights, wrap_width};
use super::parts::{details, list};
use crate::model::{ListId, Model};
use crate::rows::lists::monitoring::checks;
use crate::rows::lists::secrets::due;
use crate::theme::symbol;
use crate::widgets::{Text, dim, good, to_u16};

/// The lines that are reserved for the preview of the selected due date.
const PREVIEW_HEIGHT: u16 = 6;
const MIN_HEIGHT_FOR_PREVIEW: u16 = 26;
/// With fewer lines than this, the screen shows only the findings and the due dates, and omits how to fix the selected
/// finding.
const MIN_HEIGHT_FOR_FIX: u16 = 14;
const MIN_HEIGHT_FOR_PASSED_CHECKS: u16 = 6;

pub fn draw(canvas: &mut Canvas<'_>, mut area: Rect, model: &Model) {
    // Leave space at the bottom, where the caller draws the preview of the selected due date.
    if area.height >= MIN_HEIGHT_FOR_PREVIEW && model.focused_list() == ListId::Due {
        area.height -= PREVIEW_HEIGHT;
    }
    let finding_details = match model.selected(ListId::Checks) {
        Some(key) if area.height >= MIN_HEIGHT_FOR_FIX => checks::details(model, key),
        _ => None,
    };
    let finding_details_height = match &finding_details {
        Some(finding_details) => TITLE_HEIGHT + to_u16(finding_details.lines(wrap_width(area)).len()),
        None => 0,
    };

    let third = area.height / 3;
    let [findings_area, finding_details_area, due_area] = split_by_heights(
        area,
        [
            Height::between(third, list::height_within(model, ListId::Checks, area)),
            Height::between(third, finding_details_height),
            Height::between(third, list::height_within(model, ListId::Due, area)),
        ],
    );
    list::draw_under_tabs(canvas, findings_area, model, ListId::Checks, findings_summary(model));
    if let Some(finding_details) = finding_details {
        details::draw(canvas, finding_details_area, &finding_details);
    }
    list::draw(canvas, due_area, model, ListId::Due, "What is due", due::omitted_note(model));
}

/// Counts the findings and the recommendations, or says that all checks have passed.
fn findings_summary(model: &Model) -> Text {
    // The checklist has all findings first, followed by the passed checks.
    let checklist = &model.screen_cache.checklist;
    let failed_checks = &checklist[..checklist.partition_point(|entry| entry.finding().is_some())];
    if failed_checks.is_empty() {
        return good(format!("{} all checks have passed", symbol::GOOD));
    }

    let advice_count = failed_checks
        .iter()
        .filter_map(CheckResult::finding)
        .filter(|finding| finding.severity == Severity::Advice)
        .count();
    let findings = format::count(failed_checks.len() - advice_count, "finding");
    if advice_count == 0 {
        dim(findings)
    } else {
        dim(format!("{findings}, {}", format::count(advice_count, "recommendation")))
    }
}

/// Lists as many of the passed health checks as fit, in several columns. Draws nothing if the user has expanded the
/// passed checks in the main list, because they would then appear twice.
pub fn draw_passed_checks(canvas: &mut Canvas<'_>, area: Rect, model: &Model) {
    // The passed checks are at the end of the checklist.
    let mut goals = Vec::new();
    for entry in model.screen_cache.checklist.iter().rev() {
        let CheckResult::Passed(check) = entry else { break };
        goals.push(good(symbol::GOOD) + dim(format!(" {}", check.goal())));
    }
    goals.reverse();
    let Some(widest_goal) = goals.iter().map(Text::width).max() else { return };
    if area.height < MIN_HEIGHT_FOR_PASSED_CHECKS
        || model.list(ListId::Checks).is_some_and(|list| list.shows_folded_rows)
    {
        return;
    }

    let column_width = to_u16(widest_goal) + 2 * MARGIN;
    let column_count = usize::from(area.width / column_width).max(1);
    let goals_per_column = goals.len().div_ceil(column_count).min(usize::from(area.height - TITLE_HEIGHT));
    let visible_count = goals.len().min(goals_per_column * column_count);
    let inner = canvas.section(area, "Passed checks", dim(format!("{visible_count} of {}", goals.len())));
    for (index, column) in goals.chunks(goals_per_column).take(column_count).enumerate() {
        let x = inner.x + to_u16(index) * column_width;
        canvas.lines(Rect { x, width: column_width.min(inner.width), ..inner }, column.to_vec());
    }
}
