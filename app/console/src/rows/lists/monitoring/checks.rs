//! Describes the checklist: the findings, then those that are muted, then the checks that have passed.

use wardroom_view::alerts;
use wardroom_view::attention::{Attention, Checked, checklist, findings};

use crate::model::screen_cache::ScreenCache;
use crate::model::{Model, ScreenId, Tab};
use crate::rows::details::{Details, Facts, fix_command, when};
use crate::rows::lists::actions;
use crate::rows::lists::cluster::overview::mark;
use crate::rows::{Description, Destination, Fold, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, dim, good, plain};

pub static CHECKS: Description = Description {
    tabs: &[Tab::new(1, "Health", ScreenId::Checks).aliases(&["checks", "check"])],
    gather,
    select: |model, row| row.set_finding(&model.cluster, of_key(model, row.key).and_then(Checked::finding)),
    details: |model, row| details(model, row.key),
    open: Destination::finding,
    actions: &[actions::OPEN, actions::FIX, actions::MUTE],
    ..Description::new(table)
};

/// The width of the first column, `! warning`, with the gap after it.
const SEVERITY_WIDTH: u16 = 12;

pub fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    screen_cache.checklist = checklist(&model.cluster, findings(&model.cluster, &model.states, model.now_ms));
    screen_cache.checklist.sort_by_key(|line| (line.finding().is_none(), !needs_attention(line)));
}

fn needs_attention(line: &Checked) -> bool {
    matches!(line, Checked::Found(finding) if finding.mute.is_none())
}

pub fn name(line: &Checked) -> &str {
    match line {
        Checked::Met(check) => check.name(),
        Checked::Found(finding) => &finding.name,
    }
}

pub fn of_key<'a>(model: &'a Model, key: &str) -> Option<&'a Checked> {
    model.screen_cache.checklist.iter().find(|line| name(line) == key)
}

pub fn table<'a>(model: &'a Model) -> Table<'a> {
    let rows = || {
        let row = |line: &'a Checked| {
            Row::new(name(line), name(line)).problem(needs_attention(line)).old(line.finding().is_none())
        };
        model.screen_cache.checklist.iter().map(row).collect()
    };
    let cells = |key: &str| {
        Some(match of_key(model, key)? {
            Checked::Met(check) => vec![good(symbol::GOOD) + dim(" passed"), plain(check.goal())],
            Checked::Found(finding) if finding.mute.is_some() => {
                vec![dim(format!("{} muted", symbol::NOTHING)), dim(&finding.what)]
            }
            Checked::Found(finding) => {
                vec![mark(finding.severity) + plain(format!(" {}", finding.severity.word())), plain(finding.text())]
            }
        })
    };
    Table::new([Column::untitled(), Column::untitled()], rows, cells)
        .wrapping_after(SEVERITY_WIDTH)
        .folded(Fold { noun: "passed check", is_past: false })
}

pub fn details(model: &Model, key: &str) -> Option<Details> {
    Some(match of_key(model, key)? {
        Checked::Met(check) => Details::new("Passed", vec![("check", plain(check.goal()))])
            .with_technical(vec![("name", dim(check.name()))]),
        // The list has the whole sentence already.
        Checked::Found(finding) => Details::new("What to do", fix_and_state(model, finding))
            .with_technical([cause(finding), identity(finding)].concat()),
    })
}

pub fn finding_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let finding = row.finding?;
    let facts = [cause(finding), fix_and_state(model, finding)].concat();
    Some(Details::new("Why this needs attention", facts).with_technical(identity(finding)))
}

fn cause(finding: &Attention) -> Facts<'static> {
    vec![("what", plain(&finding.what)), ("why", plain(&finding.why))]
}

fn fix_and_state(model: &Model, finding: &Attention) -> Facts<'static> {
    let mute = finding.mute.as_ref().map(|mute| alerts::mute(&model.cluster, mute));
    vec![
        ("next step", fix_command(&finding.command)),
        ("since", when(model, finding.since_ms)),
        ("muted", plain(mute.unwrap_or_default())),
    ]
}

fn identity(finding: &Attention) -> Facts<'static> {
    vec![("name", dim(format!("{}, {}", finding.name, finding.severity.word())))]
}
