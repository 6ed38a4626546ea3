//! Describes the Leak screen's list of the steps that make a leaked value useless, and analyzes the leak for both of
//! the screen's lists.

use wardroom_api::v1::{AuditRecord, Secret};
use wardroom_commands::advice::quoted;
use wardroom_commands::nouns::secret::requests::exposed_version;
use wardroom_report::Report;
use wardroom_view::evidence::Evidence;
use wardroom_view::exposure::{Exposure, Goal, LeakedVersion, Step, remains};
use wardroom_view::{backups, copies, format, service_status};

use crate::input::char_key;
use crate::model::screen_cache::{FollowUp, ScreenCache};
use crate::model::{ListId, Model, ScreenId};
use crate::operations::{OperationId, Page};
use crate::rows::binding::{Action, Binding};
use crate::rows::details::{Details, fix_command};
use crate::rows::{Columns, Description, Row, Selection, Table};
use crate::theme::symbol;
use crate::widgets::{Column, Text, bad, dim, good, plain, warning};

pub static STEPS: Description = Description {
    gather,
    needs_older_records: true,
    initial_row: first_open_step,
    follows_initial_row: true,
    details: step_details,
    select,
    fix: next_command,
    actions: ACTIONS,
    ..Description::new(steps_table)
};

/// The row key of the step that tells the operator to delete the backups that contain the leaked value.
const DELETE_BACKUPS_KEY: &str = "backups";

pub(super) const ACTIONS: &[Binding] = &[
    Binding::new("remedy", &[char_key('f')], Action::Fix)
        .writing()
        .bar("fix")
        .help("open the command for the next step"),
    Binding::new("copy", &[char_key('c')], Action::Copy).bar("copy").help("copy the statement or command of the step"),
    Binding::new("save-report", &[char_key('S')], Action::Change(OperationId::SaveLeakReport))
        .bar("save the report")
        .help("write the report to a Markdown file"),
];

/// Works out from the audit records who had the leaked value, and stores the result in the screen cache. If the value
/// has been revoked, it also stores the problems that this has caused, such as failing services.
fn gather(model: &Model, screen_cache: &mut ScreenCache) {
    let ScreenId::Leak { secret: name, version, .. } = model.screen() else { return };
    let view = &model.cluster;
    screen_cache.leaked_secret_id = view.secret_named(name).map(|secret| secret.id.clone());
    // Wait until all audit records are loaded. Otherwise the analysis could miss services that had the value.
    if model.has_all_records() && is_secret_loaded(model, name) {
        let records: Vec<&AuditRecord> = model.records().collect();
        let leaked = LeakedVersion::find(view, name, *version, &records);
        screen_cache.exposure = leaked.map(|leaked| Exposure::analyze(view, &leaked, &records, model.now_ms));
    }

    let Some(exposure) = &screen_cache.exposure else { return };
    let is_revoked = has_revoked_credential(exposure) || was_opened_by_revocation(model);
    if !is_revoked {
        return;
    }
    if let Some(step) = new_value_step(model, name) {
        screen_cache.disruptions.push(step);
    }
    if let Some(step) = failed_services_step(model, exposure) {
        screen_cache.disruptions.push(step);
    }
}

/// The screen that traces a version, or for `number` 0 the current one. As in a shell, a revoked secret is traced in
/// all its versions, since an earlier one may be left where the last one is not.
pub fn screen_of(secret: &Secret, number: u32) -> Result<ScreenId, Report> {
    let version = exposed_version(secret, number)?.number;
    let version = if secret.current == 0 { number } else { version };
    Ok(ScreenId::Leak { secret: secret.name.clone(), version, is_result: false })
}

/// Whether the console has loaded the secret with this name, or has loaded all secrets and so knows that there is none.
pub fn is_secret_loaded(model: &Model, name: &str) -> bool {
    model.cluster.left_out.all == 0 || model.cluster.secret_named(name).is_some()
}

/// Returns the leaked secret, unless it was removed.
fn leaked_secret(model: &Model) -> Option<&Secret> {
    model.cluster.secrets.get(model.screen_cache.leaked_secret_id.as_ref()?)
}

/// A row in the Leak screen's list of steps. It is either a `Step` from the analysis of the leak, or a follow-up job
/// for the operator, such as deleting backups.
pub struct StepRow<'a> {
    key: &'static str,
    pub title: String,
    pub text: String,
    pub step: Option<&'a Step>,
    /// Extra work for the operator after a leak, such as deleting backups. It is set exactly when `step` is `None`.
    pub remainder: Option<FollowUp>,
}

impl<'a> From<&'a Step> for StepRow<'a> {
    fn from(step: &'a Step) -> Self {
        let title = step.goal.title(step.is_done()).to_owned();
        let text = step.summary.as_ref().unwrap_or(&step.detail).clone();
        Self { key: step.goal.text(), title, text, step: Some(step), remainder: None }
    }
}

impl From<FollowUp> for StepRow<'_> {
    fn from(job: FollowUp) -> Self {
        let title = job.title.clone();
        let text = job.summary.clone();
        Self { key: job.key, title, text, step: None, remainder: Some(job) }
    }
}

impl StepRow<'_> {
    /// The command that carries out the step, unless the step is done or the cluster does it by itself.
    pub fn command(&self) -> Option<String> {
        let command = match self.step {
            // The step's own command may need a secret's name filled in. Here the restart's plan warns instead.
            Some(Step { services_to_restart, .. }) if let Some(service) = services_to_restart.first() => {
                format!("wardroom service update --force {service}")
            }
            Some(step) => step.command.clone(),
            None => self.remainder.as_ref()?.command.clone(),
        };
        (!command.is_empty()).then_some(command)
    }

    pub fn is_done(&self) -> bool {
        self.step.is_some_and(Step::is_done)
    }

    /// Returns the symbol for the state of this step in closing a leak. An unfinished step gets a warning if the
    /// operator has a command to run for it, and otherwise a waiting symbol.
    fn symbol(&self) -> Text {
        // A row without a step is a follow-up job, which is always open and has a command.
        let Some(step) = self.step else { return warning(symbol::WARNING) };
        if step.is_done() {
            good(symbol::GOOD)
        } else if step.has_failed {
            bad(symbol::BAD)
        } else if step.evidence == Evidence::Unknown {
            warning("?")
        } else if step.command.is_empty() {
            dim(symbol::WAITING)
        } else {
            warning(symbol::WARNING)
        }
    }
}

/// Whether the screen shows the result of a revocation, rather than a leak that nobody has responded to yet.
pub fn shows_revocation_result(model: &Model) -> bool {
    model.screen_cache.exposure.as_ref().is_some_and(has_revoked_credential) || was_opened_by_revocation(model)
}

fn has_revoked_credential(exposure: &Exposure) -> bool {
    exposure.credentials.iter().any(|credential| credential.revoked)
}

fn was_opened_by_revocation(model: &Model) -> bool {
    matches!(model.screen(), ScreenId::Leak { is_result: true, .. })
}

/// Builds the rows of the Leak screen's list of steps, including follow-up jobs such as deleting backups.
pub fn step_rows(model: &Model) -> Vec<StepRow<'_>> {
    let Some(exposure) = &model.screen_cache.exposure else { return Vec::new() };
    let mut steps: Vec<&Step> = exposure.steps.iter().collect();
    if shows_revocation_result(model) {
        // After a revocation, hide the steps "replace the value" and "deliver the new value" once they are done.
        steps.retain(|step| !step.is_done() || !matches!(step.goal, Goal::Replaced | Goal::Delivered));
        // Without a current version, there is nothing to deliver.
        if leaked_secret(model).is_none_or(|secret| secret.current == 0) {
            steps.retain(|step| step.goal != Goal::Delivered);
        }
        steps.sort_by_key(|step| step.goal);
    }
    let mut rows: Vec<StepRow<'_>> = steps.into_iter().map(StepRow::from).collect();

    // Insert the problems caused by the revocation, such as a missing value, before the first open step. That step may
    // restart a program, and the program could not start again while the secret has no value.
    let first_open = rows.iter().position(|row| !row.is_done()).unwrap_or(rows.len());
    rows.splice(first_open..first_open, model.screen_cache.disruptions.iter().cloned().map(StepRow::from));
    if let Some(step) = delete_backups_step(model, exposure) {
        rows.push(step.into());
    }
    rows
}

/// Returns a step that tells the operator to delete the backups that still contain the leaked value, if there are any.
fn delete_backups_step(model: &Model, exposure: &Exposure) -> Option<FollowUp> {
    let backups = exposure.remaining_backups();
    if backups.is_empty() {
        return None;
    }
    let sentence = backups::describe_backups_with_value(&backups).unwrap_or_default();
    Some(FollowUp {
        key: DELETE_BACKUPS_KEY,
        title: format!("Delete {}", format::count(backups.len(), "backup")),
        summary: remains::describe_backup_retention(&model.cluster, &backups),
        reason: format!("{sentence}. Whoever has the key can read the value there, so delete these files yourself."),
        command: "wardroom backup ls".to_owned(),
    })
}

/// Returns a step that tells the operator to set a new value, if the secret has no current version but is still granted
/// to services.
fn new_value_step(model: &Model, name: &str) -> Option<FollowUp> {
    let secret = model.cluster.secret_named(name)?;
    let service_count = model.cluster.services_granted(&secret.id).count();
    if secret.current > 0 || service_count == 0 {
        return None;
    }
    Some(FollowUp {
        key: "value",
        title: "Set a new value".to_owned(),
        summary: format!("new tasks of {} wait for one", format::count(service_count, "service")),
        reason: "The grants stay, and no task can start without its file. Do this before any restart.".to_owned(),
        command: format!("wardroom secret rotate {}", quoted(name)),
    })
}

/// Returns a step that tells the operator to check the services that had the leaked value and are now failing, if any.
fn failed_services_step(model: &Model, exposure: &Exposure) -> Option<FollowUp> {
    let view = &model.cluster;
    let mut failures = Vec::new();
    for holder in exposure.holders.iter().filter(|holder| !holder.is_runner) {
        let Some(service) = view.service_named(&holder.name) else { continue };
        let status = service_status::of_service(view, service, model.now_ms);
        if let Some(failure) = status.failure().filter(|_| !status.is_unknown(view, service)) {
            failures.push((holder.name.clone(), failure.reason.clone()));
        }
    }
    let (first_name, reason) = failures.first()?;
    let names: Vec<String> = failures.iter().map(|(name, _)| name.clone()).collect();
    Some(FollowUp {
        key: "services",
        title: format!("Check {}", format::count(names.len(), "service")),
        summary: format!("failing now: {}", copies::abbreviated_list(&names)),
        reason: format!("{first_name} had the value, and is failing: {reason}"),
        command: format!("wardroom service logs {}", quoted(first_name)),
    })
}

pub fn selected_step(model: &Model) -> Option<StepRow<'_>> {
    let key = model.selected(ListId::LeakSteps)?;
    step_rows(model).into_iter().find(|row| row.key == key)
}

/// Returns the row key of the first unfinished step in closing the leak, or of the first step if all are done.
fn first_open_step(model: &Model) -> Option<String> {
    let rows = step_rows(model);
    let index = rows.iter().position(|row| !row.is_done()).unwrap_or(0);
    Some(rows.get(index)?.key.to_owned())
}

pub fn steps_table(model: &Model) -> Table<'_> {
    let (columns, cells) = Columns::<StepRow<'_>>::new()
        .with(Column::untitled(), |step| step.symbol() + plain(format!(" {} ", step.title)))
        .with(Column::untitled(), |step| if step.is_done() { dim(&step.text) } else { plain(&step.text) })
        .into_columns_and_cell_builder();
    Table::from_objects(
        columns,
        step_rows(model),
        |step| Row::new(step.key, step.title.clone()).with_problem_flag(!step.is_done()),
        cells,
    )
}

pub(super) fn select<'a>(model: &'a Model, row: &mut Selection<'a>) {
    row.secret = leaked_secret(model);
    if let ScreenId::Leak { version, .. } = model.screen() {
        row.version = Some(*version);
    }
}

/// Returns the step that `f` carries out: the selected one if it has a command, or else the first with a command that
/// has failed or is open.
pub fn step_to_fix(model: &Model) -> Option<StepRow<'_>> {
    let selected_key = model.selected(ListId::LeakSteps);
    let is_selected = |row: &StepRow<'_>| selected_key.is_some_and(|key| key == row.key);
    let rows =
        step_rows(model).into_iter().filter(|row| row.command().is_some() && (is_selected(row) || !row.is_done()));
    rows.min_by_key(|row| (!is_selected(row), !row.step.is_some_and(|step| step.has_failed)))
}

pub(super) fn next_command(model: &Model, _: &Selection<'_>) -> Option<String> {
    step_to_fix(model)?.command()
}

/// If the step that `f` carries out restarts two or more services, returns the page that confirms those restarts.
pub fn restart_page(model: &Model) -> Option<Page> {
    let services = &step_to_fix(model)?.step?.services_to_restart;
    if services.len() <= 1 || !matches!(model.screen(), ScreenId::Leak { .. }) {
        return None;
    }
    let command_lines = services.iter().map(|service| ["service", "update", "--force", service].map(str::to_owned));
    Some(Page::from_lines(command_lines.map(Vec::from).collect()))
}

/// Returns the SQL statement with which a database admin can do the selected step manually.
pub fn sql_statement(model: &Model) -> Option<String> {
    let step = selected_step(model)?.step?;
    (model.focused_list() == ListId::LeakSteps && !step.sql.is_empty()).then(|| step.sql.clone())
}

/// Explains the selected step in closing a leak: whether it is done, and how to carry it out.
fn step_details(model: &Model, _: &Selection<'_>) -> Option<Details> {
    let row = selected_step(model)?;
    let state = row.step.map_or("open", Step::state);
    let explanation = match row.step {
        Some(step) => &step.detail,
        None => &row.text,
    };

    let mut properties = vec![(state, plain(explanation))];
    if let Some(step) = row.step {
        properties.push(("fix", fix_command(&step.command)));
        if !step.sql.is_empty() {
            properties.push(("by hand", plain(&step.sql)));
        }
    } else if row.key == DELETE_BACKUPS_KEY {
        let backups = model.screen_cache.exposure.as_ref()?.remaining_backups();
        properties.extend(backups.iter().map(|backup| ("backup", plain(backup.text()))));
    } else if let Some(remainder) = &row.remainder {
        properties.push(("fix", fix_command(&remainder.command)));
    }
    Some(Details::new(row.title, properties))
}
