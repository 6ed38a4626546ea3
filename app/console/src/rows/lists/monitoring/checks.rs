//! Describes the checklist: the findings, then the checks that are met.

use wardroom_view::attention::{Checked, Severity, checklist, findings};
use wardroom_view::{alerts, time};

use crate::model::gathered::Gathered;
use crate::model::{Model, ScreenId, Tab};
use crate::rows::details::{Details, remedy, when};
use crate::rows::lists::actions;
use crate::rows::lists::cluster::overview::mark;
use crate::rows::{Description, Destination, Fold, Row, Selection, Table, cells};
use crate::theme::sign;
use crate::widgets::{Column, Text, dim, good, plain};

pub static CHECKS: Description = Description {
    tabs: &[Tab::new(1, "Health", ScreenId::Checks).aliases(&["checks", "check"])],
    gather,
    select: |model, row| row.set_finding(&model.cluster, of_key(model, row.key).and_then(Checked::finding)),
    details,
    open: Destination::finding,
    actions: &[actions::OPEN, actions::FIX, actions::MUTE],
    ..Description::new(table)
};

pub fn gather(model: &Model, gathered: &mut Gathered) {
    gathered.checklist = checklist(&model.cluster, findings(&model.cluster, &model.states, model.now_ms));
}

pub fn name(line: &Checked) -> &str {
    match line {
        Checked::Met(check) => check.name(),
        Checked::Found(finding) => &finding.name,
    }
}

pub fn of_key<'a>(model: &'a Model, key: &str) -> Option<&'a Checked> {
    model.gathered.checklist.iter().find(|line| name(line) == key)
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let rows = || {
        let is_problem = |line: &Checked| matches!(line, Checked::Found(finding) if finding.mute.is_none());
        let has_findings = model.gathered.checklist.iter().any(|line| line.finding().is_some());
        let row = |line: &'a Checked| {
            Row::new(name(line), name(line)).problem(is_problem(line)).old(has_findings && line.finding().is_none())
        };
        model.gathered.checklist.iter().map(row).collect()
    };
    let cells = |key: &str| {
        Some(match of_key(model, key)? {
            Checked::Met(check) => {
                cells![good(sign::GOOD) + plain(format!(" {}", check.goal())), Text::default(), dim(key)]
            }
            Checked::Found(finding) => {
                let what = match finding.mute {
                    Some(_) => dim(format!("{} muted: {}", sign::NOTHING, finding.what)),
                    None => mark(finding.severity) + plain(format!(" {}", finding.text())),
                };
                cells![what, plain(time::age(model.now_ms, finding.since_ms)).by_age(finding.since_ms), dim(key)]
            }
        })
    };
    let heading = |key: &str| {
        let Some(line) = of_key(model, key) else { return Some("Passed".to_owned()) };
        let heading = match line {
            Checked::Met(_) => "Passed",
            Checked::Found(finding) if finding.mute.is_some() => "Muted",
            Checked::Found(finding) if finding.severity == Severity::Advice => "Advice on good practice",
            Checked::Found(finding) if finding.severity == Severity::Notice => "Notices",
            Checked::Found(finding) if finding.severity == Severity::Warning => "Warnings",
            Checked::Found(_) => "Failures",
        };
        Some(heading.to_owned())
    };
    let columns = [Column::new("CHECK"), Column::new("SINCE").optional(1), Column::new("NAME").optional(2)];
    Table::new(columns, rows, cells).grouped(heading).folded(Fold { noun: "passed check", is_past: false })
}

fn details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    match of_key(model, row.key)? {
        Checked::Found(_) => finding_details(model, row),
        Checked::Met(check) => Some(Details::new(check.name(), vec![("passed", plain(check.goal()))])),
    }
}

pub fn finding_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let finding = row.finding?;
    let facts = vec![
        ("what", plain(&finding.what)),
        ("why", plain(&finding.why)),
        ("remedy", remedy(&finding.command)),
        ("since", when(model, finding.since_ms)),
        ("muted", plain(finding.mute.as_ref().map(|mute| alerts::mute(&model.cluster, mute)).unwrap_or_default())),
        ("name", dim(format!("{}, {}", finding.name, finding.severity.word()))),
    ];
    Some(Details::new("Why this needs attention", facts))
}
