//! Describes the list on the Health tab. It shows the problems that the health checks have found (findings), then the
//! muted findings, then the checks that have passed.

use wardroom_view::alerts;
use wardroom_view::attention::{CheckResult, ClusterFinding, all_findings, checklist};

use crate::model::screen_cache::ScreenCache;
use crate::model::{Model, ScreenId, Tab};
use crate::rows::details::{Details, Properties, date_and_age, fix_command};
use crate::rows::lists::actions;
use crate::rows::lists::cluster::overview::severity_symbol;
use crate::rows::{Description, Destination, Fold, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, dim, good, plain};

pub static CHECKS: Description = Description {
    tabs: &[Tab::new(1, "Health", ScreenId::Checks).aliases(&["checks", "check"])],
    gather,
    select: |model, row| row.set_finding(&model.cluster, find_result(model, row.key).and_then(CheckResult::finding)),
    details: |model, row| details(model, row.key),
    open: Destination::finding,
    actions: &[actions::OPEN, actions::FIX, actions::MUTE],
    ..Description::new(table)
};

/// The width of the first column, which shows a severity such as `! warning`, including the gap after it.
const SEVERITY_WIDTH: u16 = 12;

/// Fills the checklist in the screen cache: active findings first, then muted findings, then passed checks.
pub fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    screen_cache.checklist = checklist(&model.cluster, all_findings(&model.cluster, &model.states, model.now_ms));
    screen_cache.checklist.sort_by_key(|result| (has_passed(result), !needs_attention(result)));
}

fn has_passed(result: &CheckResult) -> bool {
    result.finding().is_none()
}

fn needs_attention(result: &CheckResult) -> bool {
    matches!(result, CheckResult::Failed(finding) if finding.mute.is_none())
}

/// Returns the name of the check or finding, which is also the key of its row.
fn result_name(result: &CheckResult) -> &str {
    match result {
        CheckResult::Passed(check) => check.name(),
        CheckResult::Failed(finding) => &finding.name,
    }
}

/// Finds the finding or the passed check that has this row key.
pub fn find_result<'a>(model: &'a Model, key: &str) -> Option<&'a CheckResult> {
    model.screen_cache.checklist.iter().find(|result| result_name(result) == key)
}

pub fn table(model: &Model) -> Table<'_> {
    Table::new(
        [Column::untitled(), Column::untitled()],
        || model.screen_cache.checklist.iter().map(result_row).collect(),
        |key| find_result(model, key).map(result_cells),
    )
    .with_wrapped_last_column(SEVERITY_WIDTH)
    .with_summary_row(Fold { noun: "passed check", is_past: false })
}

fn result_row(result: &CheckResult) -> Row<'_> {
    Row::new(result_name(result), result_name(result))
        .with_problem_flag(needs_attention(result))
        .foldable(has_passed(result))
}

fn result_cells(result: &CheckResult) -> Vec<Text> {
    match result {
        CheckResult::Passed(check) => vec![good(symbol::GOOD) + dim(" passed"), plain(check.goal())],
        CheckResult::Failed(finding) if finding.mute.is_some() => {
            vec![dim(format!("{} muted", symbol::NOTHING)), dim(&finding.what)]
        }
        CheckResult::Failed(finding) => {
            vec![
                severity_symbol(finding.severity) + plain(format!(" {}", finding.severity.label())),
                plain(finding.text()),
            ]
        }
    }
}

pub fn details(model: &Model, key: &str) -> Option<Details> {
    let details = match find_result(model, key)? {
        CheckResult::Passed(check) => Details::new("Passed", vec![("check", plain(check.goal()))])
            .with_technical(vec![("name", dim(check.name()))]),
        // The finding's row already says what is wrong and why. So put that among the technical properties, which only
        // the full details page shows.
        CheckResult::Failed(finding) => Details::new("What to do", fix_properties(model, finding))
            .with_technical([cause_properties(finding), name_properties(finding)].concat()),
    };
    Some(details)
}

/// Returns the details of the selected finding, for lists whose rows do not show its whole cause.
pub fn finding_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let finding = row.finding?;
    let properties = [cause_properties(finding), fix_properties(model, finding)].concat();
    Some(Details::new("Why this needs attention", properties).with_technical(name_properties(finding)))
}

fn cause_properties(finding: &ClusterFinding) -> Properties<'static> {
    vec![("what", plain(&finding.what)), ("why", plain(&finding.why))]
}

/// Returns the properties that tell the user how to fix a finding, since when it exists, and whether it is muted.
fn fix_properties(model: &Model, finding: &ClusterFinding) -> Properties<'static> {
    let mute = finding.mute.as_ref().map(|mute| alerts::describe_mute(&model.cluster, mute));
    vec![
        ("next step", fix_command(&finding.command)),
        ("since", date_and_age(model, finding.since_ms)),
        ("muted", plain(mute.unwrap_or_default())),
    ]
}

fn name_properties(finding: &ClusterFinding) -> Properties<'static> {
    vec![("name", dim(format!("{}, {}", finding.name, finding.severity.label())))]
}
