//! Builds the rows of the checklist: the findings, then the checks that are met.

use wardroom_view::attention::{Checked, Severity};
use wardroom_view::time;

use crate::model::Model;
use crate::rows::lists::cluster::overview::mark;
use crate::rows::{Fold, Row, Table, cells};
use crate::theme::sign;
use crate::widgets::{Column, Text, dim, good, plain};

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
