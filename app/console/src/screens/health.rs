//! Draws the Health screen: the problems that the checks have found, how to fix the selected one, and the upcoming due
//! dates.

use ratatui::layout::Rect;
use wardroom_view::attention::{CheckResult, Severity};
use wardroom_view::format;

use super::Canvas;
use super::parts::layout::{Height, TITLE_HEIGHT, split_by_heights, wrap_width};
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
