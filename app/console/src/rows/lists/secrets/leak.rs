//! Describes the lists of a leak: who had the value, and the steps that close it.

use std::collections::BTreeSet;
use std::ops::Range;

use wardroom_api::audit::DOCKER_SWARM;
use wardroom_api::v1::AuditRecord;
use wardroom_commands::output::columns::holder::{NOW, WHEN, WHERE, WHO};
use wardroom_view::access::history::Reader;
use wardroom_view::exposure::{Exposure, Holder, Leaked, Step};
use wardroom_view::{format, time};

use crate::input::char_key;
use crate::model::gathered::Gathered;
use crate::model::size::WIDE;
use crate::model::{Model, ScreenId};
use crate::operations::OperationId;
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, fix_command};
use crate::rows::{Cell, Description, Row, Selection, Table, cells};
use crate::theme::{Tone, sign};
use crate::widgets::text::Track;
use crate::widgets::{Column, Text, accent, bad, dim, extent, good, plain, warning};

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

/// On a lower terminal, the further lines of one step would push other steps out.
const WRAPS_FROM_HEIGHT: u16 = 32;

const ACTIONS: &[Binding] = &[
    Binding::new("remedy", &[char_key('f')], Action::Fix)
        .writing()
        .bar("fix")
        .help("open the command for the next step"),
    Binding::new("save-report", &[char_key('S')], Action::Change(OperationId::SaveLeakReport))
        .bar("save the report")
        .help("write the report to a Markdown file"),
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

/// Somebody or something that had the value, or could read it.
enum Exposed<'a> {
    Holder(&'a Holder),
    Reader(&'a Reader),
    Backups(&'a Exposure),
}

/// From the creation of the value, or the first delivery on record, until now.
pub fn period(model: &Model) -> Range<i64> {
    let exposure = model.gathered.exposure.iter();
    let starts = exposure.flat_map(|it| it.holders.iter().map(|holder| holder.from_ms).chain([it.created_at_ms]));
    let start = starts.filter(|at_ms| *at_ms > 0).min().unwrap_or(model.now_ms);
    start..model.now_ms.max(start + 1)
}

pub fn holders_table(model: &Model) -> Table<'_> {
    let mut all = Vec::new();
    if let Some(exposure) = &model.gathered.exposure {
        all.extend(exposure.holders.iter().map(Exposed::Holder));
        all.extend(exposure.readers.iter().map(Exposed::Reader));
        if !exposure.backups.is_empty() {
            all.push(Exposed::Backups(exposure));
        }
    }
    let row = |exposed: &Exposed<'_>| match exposed {
        Exposed::Holder(holder) => Row::new(holder.who(), holder.name.clone()).problem(!holder.is_erased()),
        Exposed::Reader(reader) => {
            Row::new(format!("reader/{}/{}", reader.name, reader.time.from_ms), reader.name.clone())
        }
        Exposed::Backups(_) => Row::new("backups", "backups"),
    };
    let period = period(model);
    let width = usize::from(model.size.width / 3);
    let cells = move |exposed: &Exposed<'_>| exposed_cells(exposed, Track::new(period.clone(), width));
    let columns = [
        Column::new(WHO.heading),
        Column::new("TIMELINE").optional(1).time_line(),
        Column::new("STATE"),
        Column::new(WHERE.heading).optional(2),
        Column::new(WHEN.heading).right_aligned().optional(3),
    ];
    Table::of(columns, all, row, cells).or_empty("no delivery was recorded")
}

fn exposed_cells(exposed: &Exposed<'_>, mut track: Track) -> Vec<Cell> {
    match exposed {
        Exposed::Holder(holder) => {
            let (mark, tone) = if holder.is_erased() && holder.hostnames.contains(DOCKER_SWARM) {
                (accent(sign::UNVERIFIED), Tone::Dim)
            } else if holder.is_erased() {
                (good(sign::GOOD), Tone::Good)
            } else {
                (warning(sign::WAITING), Tone::Warning)
            };
            track.span(holder.from_ms, holder.until_ms(), tone);
            let shared = |column| Cell::of(column, *holder, &());
            let track = track.text().by_time(holder.from_ms);
            // The state names the machines that still have it.
            let machines = Some(shared(&WHERE)).filter(|cell| !holder.state().ends_with(&cell.text.string()));
            let machines = machines.unwrap_or_else(|| Text::default().into());
            vec![shared(&WHO), track, shared(&NOW).after(mark), machines, shared(&WHEN)]
        }
        Exposed::Reader(reader) => {
            track.fill(reader.time.from_ms..reader.time.until_ms, sign::BROKEN_RULE, Tone::Dim);
            let until = reader.time.end_ms().map(|at_ms| format!("until {}", time::day_and_minute(at_ms)));
            let track = track.text().by_time(reader.time.from_ms);
            let state = dim(format!("{} could read it", sign::NOTHING));
            cells![plain(&reader.name), track, state, Text::default(), dim(until.unwrap_or_default())]
        }
        Exposed::Backups(exposure) => {
            for backup in &exposure.backups {
                track.mark(backup.at_ms, sign::ENTRY, Tone::Warning);
            }
            let who = plain(format::count(exposure.backups.len(), "backup"));
            let state = warning(sign::ENTRY) + plain(" contains the value");
            cells![who, track.text(), state, Text::default(), Text::default()]
        }
    }
}

pub fn steps_table<'a>(model: &'a Model) -> Table<'a> {
    let steps = model.gathered.exposure.iter().flat_map(|exposure| &exposure.steps);
    let row = |step: &&'a Step| Row::new(&step.goal, &step.goal).problem(!step.is_done);
    let cells = |step: &&Step| vec![goal(step), if step.is_done { dim(&step.proof) } else { warning(&step.proof) }];
    let widest = steps.clone().map(|step| goal(step).width()).max().unwrap_or(0);
    let table = Table::of(vec![Column::untitled(); 2], steps.collect(), row, cells);
    if model.size.width >= WIDE && model.size.height >= WRAPS_FROM_HEIGHT {
        table.wrapping_after(extent(widest) + 3)
    } else {
        table
    }
}

/// An open goal alone would read as a fact.
fn goal(step: &Step) -> Text {
    let mark = if step.is_done {
        good(format!("{} done: ", sign::GOOD))
    } else if step.has_failed {
        bad(format!("{} to do:", sign::BAD))
    } else {
        warning(format!("{} to do:", sign::WAITING))
    };
    mark + plain(format!(" {}", step.goal))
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
    let mut facts = vec![(state, plain(&step.proof)), ("fix", fix_command(&step.command))];
    if !step.sql.is_empty() {
        facts.push(("by hand", plain(&step.sql)));
    }
    Some(Details::new(&step.goal, facts))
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
