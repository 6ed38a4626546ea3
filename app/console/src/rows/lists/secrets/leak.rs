//! Describes the lists of a leak: who had the value, and the steps that close it.

use std::collections::BTreeSet;

use wardroom_api::v1::AuditRecord;
use wardroom_commands::output::columns::holder::{NOW, WHEN, WHERE, WHO};
use wardroom_view::exposure::{Exposure, Holder, Leaked, Step};
use wardroom_view::format;

use crate::input::char_key;
use crate::model::gathered::Gathered;
use crate::model::{Model, ScreenId};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, remedy};
use crate::rows::{Cell, Description, Row, Selection, Table};
use crate::theme::sign;
use crate::widgets::{Column, dim, good, plain, warning};

pub static STEPS: Description = Description {
    gather,
    needs_older_records: true,
    details: step_details,
    select,
    fix: next_command,
    actions: ACTIONS,
    ..Description::new(steps_table)
};

pub static HOLDERS: Description = Description {
    details: holder_details,
    select,
    fix: next_command,
    actions: ACTIONS,
    ..Description::new(holders_table)
};

const ACTIONS: &[Binding] = &[
    Binding::new("remedy", &[char_key('f')], Action::Remedy)
        .writing()
        .bar("remedy")
        .help("the page of the next command that helps"),
    Binding::new("save-report", &[char_key('S')], Action::Change(OperationId::SaveLeakReport))
        .bar("save the report")
        .help("write it as a Markdown file, for the ticket"),
];

fn gather(model: &Model, gathered: &mut Gathered) {
    let ScreenId::Leak { secret, version } = model.screen() else { return };
    let view = &model.cluster;
    gathered.leaked_id = view.secret_named(secret).map(|secret| secret.id.clone());
    // With only some of the records, holders would be missing.
    if model.has_all_records() && has_secret(model, secret) {
        let records: Vec<&AuditRecord> = model.records().collect();
        let leaked = Leaked::find(view, secret, *version, &records);
        gathered.exposure = leaked.map(|leaked| Exposure::of(view, &leaked, &records, model.now_ms));
    }
}

/// Whether the secret is read already, if it exists.
pub fn has_secret(model: &Model, name: &str) -> bool {
    model.cluster.left_out.all == 0 || model.cluster.secret_named(name).is_some()
}

pub fn holders_table(model: &Model) -> Table<'_> {
    let holders = model.gathered.exposure.iter().flat_map(|exposure| &exposure.holders);
    let row = |holder: &&Holder| Row::new(holder.who(), holder.name.clone()).problem(!holder.is_erased());
    let cells = |holder: &&Holder| {
        let mark = if holder.is_erased() { good(sign::GOOD) } else { warning(sign::WAITING) };
        let shared = |column| Cell::of(column, *holder, &());
        vec![shared(&WHO), shared(&WHERE), shared(&WHEN), shared(&NOW).after(mark)]
    };
    let columns = [
        Column::new(WHO.heading),
        Column::new(WHERE.heading).optional(1),
        Column::new(WHEN.heading).optional(2),
        Column::new(NOW.heading),
    ];
    Table::of(columns, holders.collect(), row, cells).or_empty("no delivery is on record")
}

pub fn steps_table<'a>(model: &'a Model) -> Table<'a> {
    let steps = model.gathered.exposure.iter().flat_map(|exposure| &exposure.steps);
    let row = |step: &&'a Step| Row::new(&step.goal, &step.goal).problem(!step.is_done);
    let cells = |step: &&Step| {
        let (mark, proof) = if step.is_done {
            (good(sign::GOOD), dim(&step.proof))
        } else {
            (warning(sign::WAITING), warning(&step.proof))
        };
        vec![mark + plain(format!(" {} ", step.goal)), proof]
    };
    Table::of(vec![Column::untitled(); 2], steps.collect(), row, cells)
}

fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.secret = model.gathered.leaked_id.as_ref().and_then(|id| model.cluster.secrets.get(id));
    if let ScreenId::Leak { version, .. } = model.screen() {
        row.version = Some(*version);
    }
}

fn next_command(model: &Model, _: &Selection<'_>) -> Option<String> {
    Some(model.gathered.exposure.as_ref()?.next_command()?.to_owned())
}

fn step_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let step = model.gathered.exposure.as_ref()?.steps.iter().find(|step| step.goal == row.key)?;
    let state = if step.is_done { "done" } else { "open" };
    Some(Details::new(&step.goal, vec![(state, plain(&step.proof)), ("remedy", remedy(&step.command))]))
}

fn holder_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let holder = model.gathered.exposure.as_ref()?.holders.iter().find(|holder| holder.who() == row.key)?;
    let all = |names: &BTreeSet<String>| {
        plain(format::with_hostnames(&model.cluster, &names.iter().cloned().collect::<Vec<_>>().join(", ")))
    };
    let facts = vec![
        ("when", plain(holder.period())),
        ("now", plain(holder.state())),
        ("machines", all(&holder.hostnames)),
        ("tasks", all(&holder.tasks)),
    ];
    Some(Details::new(holder.who(), facts))
}
