//! Describes the lists of a leak: who had the value, and the steps that close it.

use std::collections::BTreeSet;
use std::ops::Range;

use wardroom_api::v1::AuditRecord;
use wardroom_commands::advice::quoted;
use wardroom_commands::output::columns::holder::{NOW, WHEN, WHERE, WHO};
use wardroom_view::access::history::Reader;
use wardroom_view::exposure::{Exposure, Goal, Holder, Leaked, Step, remains};
use wardroom_view::{backups, copies, format, service_status, time};

use crate::input::char_key;
use crate::model::screen_cache::{Remainder, ScreenCache};
use crate::model::size::{WIDE, WIDEST};
use crate::model::{ListId, Model, ScreenId};
use crate::operations::{OperationId, Page};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, fix_command};
use crate::rows::{Cell, Description, Row, Selection, Table, cells};
use crate::theme::{Tone, symbol};
use crate::widgets::text::Track;
use crate::widgets::{Column, Text, accent, bad, dim, good, plain, warning};

pub static STEPS: Description = Description {
    gather,
    needs_older_records: true,
    first_row: first_open_step,
    follows_first_row: true,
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

/// The key of the step that deletes the backups.
const BACKUPS: &str = "backups";
/// A longer name of a holder is long on any screen.
const LONG_NAME: usize = 30;
/// The places of two columns in the list of holders.
const TIME_LINE_COLUMN: usize = 1;
const WHERE_COLUMN: usize = 3;

const ACTIONS: &[Binding] = &[
    Binding::new("remedy", &[char_key('f')], Action::Fix)
        .writing()
        .bar("fix")
        .help("open the command for the next step"),
    Binding::new("copy", &[char_key('c')], Action::Copy).bar("copy").help("copy the statement or command of the step"),
    Binding::new("save-report", &[char_key('S')], Action::Change(OperationId::SaveLeakReport))
        .bar("save the report")
        .help("write the report to a Markdown file"),
];

fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let ScreenId::Leak { secret, version, .. } = model.screen() else { return };
    let view = &model.cluster;
    screen_cache.leaked_id = view.secret_named(secret).map(|secret| secret.id.clone());
    // With only some of the records, holders would be missing.
    if model.has_all_records() && has_secret(model, secret) {
        let records: Vec<&AuditRecord> = model.records().collect();
        let leaked = Leaked::find(view, secret, *version, &records);
        screen_cache.exposure = leaked.map(|leaked| Exposure::of(view, &leaked, &records, model.now_ms));
    }
    if let Some(exposure) = screen_cache.exposure.as_ref().filter(|exposure| follows_revocation(model, Some(exposure)))
    {
        screen_cache.disruptions.extend(missing_value(model, secret));
        screen_cache.disruptions.extend(failed_services(model, exposure));
    }
}

/// Whether the secret is read already, if it exists.
pub fn has_secret(model: &Model, name: &str) -> bool {
    model.cluster.left_out.all == 0 || model.cluster.secret_named(name).is_some()
}

/// Somebody or something that had the value, or could read it.
enum Exposed<'a> {
    Holder(&'a Holder),
    /// Its files are erased, but its programs have read the value and still run.
    Running(&'a Holder),
    Reader(&'a Reader),
    Backups(&'a Exposure),
}

/// From the creation of the value, or the first delivery on record, until now.
pub fn period(model: &Model) -> Range<i64> {
    let exposure = model.screen_cache.exposure.iter();
    let starts = exposure.flat_map(|it| it.holders.iter().map(|holder| holder.from_ms).chain([it.created_at_ms]));
    let start = starts.filter(|at_ms| *at_ms > 0).min().unwrap_or(model.now_ms);
    start..model.now_ms.max(start + 1)
}

pub fn holders_table(model: &Model) -> Table<'_> {
    let mut all = Vec::new();
    if let Some(exposure) = &model.screen_cache.exposure {
        let restarts: BTreeSet<&String> = exposure.steps.iter().flat_map(|step| &step.restarts).collect();
        for holder in &exposure.holders {
            let runs = holder.is_erased() && restarts.contains(&holder.name);
            all.push(if runs { Exposed::Running(holder) } else { Exposed::Holder(holder) });
        }
        all.extend(exposure.readers.iter().map(Exposed::Reader));
        if !exposure.backups.is_empty() {
            all.push(Exposed::Backups(exposure));
        }
    }
    let row = |exposed: &Exposed<'_>| match exposed {
        Exposed::Holder(holder) => Row::new(holder.who(), holder.name.clone()).problem(!holder.is_erased()),
        Exposed::Running(holder) => Row::new(holder.who(), holder.name.clone()).problem(true),
        Exposed::Reader(reader) => {
            Row::new(format!("reader/{}/{}", reader.name, reader.time.from_ms), reader.name.clone())
        }
        Exposed::Backups(_) => Row::new("backups", "backups"),
    };
    let period = period(model);
    // Long names and the state matter more than the time line.
    let mut holders = model.screen_cache.exposure.iter().flat_map(|exposure| &exposure.holders);
    let has_long_name = holders.any(|holder| holder.who().len() > usize::from(model.size.width / 4).min(LONG_NAME));
    let width = usize::from(model.size.width / if has_long_name { 6 } else { 3 });
    let columns = vec![
        Column::new(WHO.heading),
        Column::new("TIMELINE").optional(1).time_line(),
        Column::new("STATE"),
        Column::new(WHERE.heading).optional(2),
        Column::new(WHEN.heading).right_aligned().optional(3),
    ];
    let is_narrow = model.size.width < WIDE;
    let is_wide = model.size.width >= WIDEST;
    let is_shown = move |column: usize| match column {
        TIME_LINE_COLUMN => !(has_long_name && is_narrow),
        WHERE_COLUMN.. => !has_long_name || is_wide,
        _ => true,
    };
    let columns = only_shown(columns, is_shown);
    let cells =
        move |exposed: &Exposed<'_>| only_shown(exposed_cells(exposed, Track::new(period.clone(), width)), is_shown);
    Table::of(columns, all, row, cells).or_empty("no delivery was recorded")
}

fn only_shown<T>(row: Vec<T>, is_shown: impl Fn(usize) -> bool) -> Vec<T> {
    row.into_iter().enumerate().filter(|(column, _)| is_shown(*column)).map(|(_, cell)| cell).collect()
}

fn exposed_cells(exposed: &Exposed<'_>, mut track: Track) -> Vec<Cell> {
    match exposed {
        Exposed::Holder(holder) => {
            let (mark, tone) = if holder.is_erased() && holder.is_in_swarm() {
                (accent(symbol::UNVERIFIED), Tone::Dim)
            } else if holder.is_erased() {
                (good(symbol::GOOD), Tone::Good)
            } else {
                (warning(symbol::WAITING), Tone::Warning)
            };
            track.span(holder.from_ms, holder.until_ms(), tone);
            let shared = |column| Cell::of(column, *holder, &());
            let track = track.text().by_time(holder.from_ms);
            // The state names the machines that still have it.
            let machines = Some(shared(&WHERE)).filter(|cell| !holder.state().ends_with(&cell.text.string()));
            let machines = machines.unwrap_or_else(|| Text::default().into());
            vec![shared(&WHO), track, shared(&NOW).after(mark), machines, shared(&WHEN)]
        }
        Exposed::Running(holder) => {
            track.span(holder.from_ms, None, Tone::Warning);
            let state = warning(symbol::WARNING) + plain(" needs a restart");
            let track = track.text().by_time(holder.from_ms);
            cells![Cell::of(&WHO, *holder, &()), track, state, Cell::of(&WHERE, *holder, &()), Text::default()]
        }
        Exposed::Reader(reader) => {
            track.fill(reader.time.from_ms..reader.time.until_ms, symbol::BROKEN_RULE, Tone::Dim);
            let until = reader.time.end_ms().map(|at_ms| format!("until {}", time::day_and_minute(at_ms)));
            let track = track.text().by_time(reader.time.from_ms);
            let state = dim(format!("{} could read it", symbol::NOTHING));
            cells![plain(&reader.name), track, state, Text::default(), dim(until.unwrap_or_default())]
        }
        Exposed::Backups(exposure) => {
            for backup in &exposure.backups {
                track.mark(backup.at_ms, symbol::ENTRY, Tone::Warning);
            }
            let who = plain(format::count(exposure.backups.len(), "backup"));
            let state = warning(symbol::ENTRY) + plain(" contains the value");
            cells![who, track.text(), state, Text::default(), Text::default()]
        }
    }
}

/// A step that closes the leak, or something else that is left to the operator.
pub struct StepRow<'a> {
    key: &'static str,
    pub title: String,
    pub text: String,
    pub step: Option<&'a Step>,
    /// What is left to the operator, for a row without a step.
    pub remainder: Option<Remainder>,
}

impl From<Remainder> for StepRow<'_> {
    fn from(remainder: Remainder) -> Self {
        let (title, text) = (remainder.title.clone(), remainder.summary.clone());
        Self { key: remainder.key, title, text, step: None, remainder: Some(remainder) }
    }
}

impl StepRow<'_> {
    pub fn is_done(&self) -> bool {
        self.step.is_some_and(|step| step.is_done)
    }

    fn mark(&self) -> Text {
        match self.step {
            Some(step) if step.is_done => good(symbol::GOOD),
            Some(step) if step.has_failed => bad(symbol::BAD),
            // Nothing but the operator ends these.
            None => warning(symbol::WARNING),
            Some(step) if !step.command.is_empty() => warning(symbol::WARNING),
            Some(_) => dim(symbol::WAITING),
        }
    }
}

/// Whether the screen shows what a revocation has left, which has the steps in its own order.
pub fn is_result(model: &Model) -> bool {
    follows_revocation(model, model.screen_cache.exposure.as_ref())
}

fn follows_revocation(model: &Model, exposure: Option<&Exposure>) -> bool {
    let has_revoked = exposure.iter().flat_map(|it| &it.credentials).any(|it| it.revoked);
    has_revoked || matches!(model.screen(), ScreenId::Leak { is_result: true, .. })
}

pub fn step_rows(model: &Model) -> Vec<StepRow<'_>> {
    let Some(exposure) = &model.screen_cache.exposure else { return Vec::new() };
    let mut steps: Vec<&Step> = exposure.steps.iter().collect();
    if is_result(model) {
        steps.retain(|step| !step.is_done || !matches!(step.goal, Goal::Replaced | Goal::Delivered));
        // Without a current version, there is nothing to deliver.
        let secret = model.screen_cache.leaked_id.as_ref().and_then(|id| model.cluster.secrets.get(id));
        if secret.is_none_or(|secret| secret.current == 0) {
            steps.retain(|step| step.goal != Goal::Delivered);
        }
        steps.sort_by_key(|step| step.goal);
    }
    let mut rows = Vec::new();
    for step in steps {
        let title = step.goal.title(step.is_done).to_owned();
        let text = step.summary.as_ref().unwrap_or(&step.proof).clone();
        rows.push(StepRow { key: step.goal.text(), title, text, step: Some(step), remainder: None });
    }
    // They come first, because restarting a program without a value would only stop it.
    let first_open = rows.iter().position(|row| !row.is_done()).unwrap_or(rows.len());
    rows.splice(first_open..first_open, model.screen_cache.disruptions.iter().cloned().map(StepRow::from));
    rows.extend(backups_left(model, exposure).map(StepRow::from));
    rows
}

fn backups_left(model: &Model, exposure: &Exposure) -> Option<Remainder> {
    let backups = exposure.backups_left();
    if backups.is_empty() {
        return None;
    }
    let sentence = backups::sentence(&backups).unwrap_or_default();
    Some(Remainder {
        key: BACKUPS,
        title: format!("Delete {}", format::count(backups.len(), "backup")),
        summary: remains::end_of_backups(&model.cluster, &backups),
        reason: format!("{sentence}. Whoever has the key of such a backup can read the value there."),
        command: "wardroom backup ls".to_owned(),
    })
}

/// The services that keep their grants after the current version was revoked.
fn missing_value(model: &Model, name: &str) -> Option<Remainder> {
    let secret = model.cluster.secret_named(name)?;
    let services = model.cluster.services_granted(&secret.id).count();
    if secret.current > 0 || services == 0 {
        return None;
    }
    Some(Remainder {
        key: "value",
        title: "Set a new value".to_owned(),
        summary: format!("new tasks of {} wait for one", format::count(services, "service")),
        reason: "The grants stay, and no task can start without its file. Do this before any restart.".to_owned(),
        command: format!("wardroom secret rotate {}", quoted(name)),
    })
}

/// The services that had the value and do not run as they should now.
fn failed_services(model: &Model, exposure: &Exposure) -> Option<Remainder> {
    let view = &model.cluster;
    let mut failed = Vec::new();
    for holder in exposure.holders.iter().filter(|holder| !holder.is_runner) {
        let Some(service) = view.service_named(&holder.name) else { continue };
        if let Some(failure) = service_status::of_service(view, service, model.now_ms).failure() {
            failed.push((holder.name.clone(), failure.reason.clone()));
        }
    }
    let (first, reason) = failed.first()?;
    let names: Vec<String> = failed.iter().map(|(name, _)| name.clone()).collect();
    Some(Remainder {
        key: "services",
        title: format!("Check {}", format::count(names.len(), "service")),
        summary: format!("failing now: {}", copies::list(&names)),
        reason: format!("{first} had the value, and is failing: {reason}"),
        command: format!("wardroom service logs {}", quoted(first)),
    })
}

pub fn selected_step(model: &Model) -> Option<StepRow<'_>> {
    let key = model.selected(ListId::LeakSteps)?;
    step_rows(model).into_iter().find(|row| row.key == key)
}

fn first_open_step(model: &Model) -> Option<String> {
    let rows = step_rows(model);
    rows.iter().find(|row| !row.is_done()).or(rows.first()).map(|row| row.key.to_owned())
}

pub fn steps_table<'a>(model: &'a Model) -> Table<'a> {
    let row = |row: &StepRow<'a>| Row::new(row.key, row.title.clone()).problem(!row.is_done());
    let cells = |row: &StepRow<'_>| {
        let text = if row.is_done() { dim(&row.text) } else { plain(&row.text) };
        vec![row.mark() + plain(format!(" {} ", row.title)), text]
    };
    Table::of(vec![Column::untitled(); 2], step_rows(model), row, cells)
}

fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.secret = model.screen_cache.leaked_id.as_ref().and_then(|id| model.cluster.secrets.get(id));
    if let ScreenId::Leak { version, .. } = model.screen() {
        row.version = Some(*version);
    }
}

/// The command of the selected step, or else that of the next one.
fn next_command(model: &Model, _: &Selection<'_>) -> Option<String> {
    let row = selected_step(model);
    if let Some(remainder) = row.as_ref().and_then(|row| row.remainder.as_ref()) {
        return Some(remainder.command.clone());
    }
    match row.and_then(|row| row.step) {
        Some(step) if !step.command.is_empty() => Some(step.command.clone()),
        _ => Some(model.screen_cache.exposure.as_ref()?.next_command()?.to_owned()),
    }
}

/// The page that restarts all services of the selected step, if it has several.
pub fn restart_page(model: &Model) -> Option<Page> {
    let step = selected_step(model).filter(|_| model.focused() == ListId::LeakSteps)?.step?;
    let line = |service: &String| ["service", "update", "--force", service].map(str::to_owned).to_vec();
    if step.restarts.len() > 1 { Some(Page::of_lines(step.restarts.iter().map(line).collect())) } else { None }
}

/// The statement with which an admin can do the selected step.
pub fn statement(model: &Model) -> Option<String> {
    let step = selected_step(model).filter(|_| model.focused() == ListId::LeakSteps)?.step?;
    if step.sql.is_empty() { None } else { Some(step.sql.clone()) }
}

fn step_details(model: &Model, _: &Selection<'_>) -> Option<Details> {
    let row = selected_step(model)?;
    let text = row.step.map_or(&row.text, |step| &step.proof);
    let mut facts = vec![(if row.is_done() { "done" } else { "open" }, plain(text))];
    match row.step {
        Some(step) if step.sql.is_empty() => facts.push(("fix", fix_command(&step.command))),
        Some(step) => facts.extend([("fix", fix_command(&step.command)), ("by hand", plain(&step.sql))]),
        None if row.key != BACKUPS => facts.extend(row.remainder.map(|it| ("fix", fix_command(&it.command)))),
        None => {
            let backups = model.screen_cache.exposure.as_ref()?.backups_left();
            facts.extend(backups.iter().map(|backup| ("backup", plain(backup.text()))));
        }
    }
    Some(Details::new(row.title, facts))
}

fn holder_details(model: &Model, row: &Selection<'_>) -> Option<Details> {
    let holder = model.screen_cache.exposure.as_ref()?.holders.iter().find(|holder| holder.who() == row.key)?;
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
