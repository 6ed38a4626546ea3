//! Keeps the plan of a page up to date with its form, and the page with its objects.

use wardroom_api::v1::Confidential;
use wardroom_commands::output::{Stage, Transcript};
use wardroom_commands::secret_value::{self, Addition};
use zeroize::Zeroizing;

use super::{known_values, paths, refuse};
use crate::effect::Effect;
use crate::model::operation::LastKey;
use crate::model::operation::OperationPage;
use crate::model::{Dirty, Model};
use crate::operations::catalog::{edit_config, edit_service, grant_secret, typed};
use crate::operations::{ConsoleChange, Job, Operation, OperationError, Origin, Page, ShownPlan, Subject};
use crate::rows::selection;

/// Converts the filled-in page to an operation.
pub fn read(model: &Model, page: &Page) -> Result<Operation, OperationError> {
    let view = &model.cluster;
    if let Some(changed) = page.changed_subject(view) {
        return Err(OperationError::Outdated(changed.name().to_owned()));
    }
    match &page.console_change {
        Some(ConsoleChange::Staged) => Ok(grant_secret::staged(&model.staged)),
        Some(ConsoleChange::Edited(edited)) => edit_service::operation(edited, view),
        Some(ConsoleChange::Config(edited)) => edit_config::operation(edited, view),
        None => {
            page.check()?;
            Operation::of_lines(page.lines()).map_err(|error| error.in_form(&page.form))
        }
    }
}

/// What the commands of a page read for `-`.
pub fn input(page: &Page) -> Option<Confidential> {
    match &page.console_change {
        Some(ConsoleChange::Config(edited)) => Some(Confidential::new(edited.text.clone())),
        _ => page.input(),
    }
}

/// Follows a change of the form.
pub fn refresh(model: &mut Model) {
    let Some(page) = &mut model.operation else { return };
    let warnings = typed_value_warnings(page, model.now_ms);
    if warnings != page.value_warnings {
        page.value_warnings = warnings;
        page.describe_plan(&model.cluster, model.now_ms);
    }
    let is_incomplete = matches!(page.operation, Err(OperationError::Form(_))) || page.page.check().is_err();
    // What such a plan reads may be changed before the focus leaves the field.
    if page.page.lines() != page.lines || is_incomplete || page.plan_waits() {
        renew(model);
    } else {
        request(model);
    }
    paths::look(model);
}

/// Reads the page again, and asks for a new plan.
pub fn renew(model: &mut Model) {
    let Some(mut page) = model.operation.take() else { return };
    page.operation = read(model, &page.page);
    page.lines = page.page.lines();
    page.is_plan_outdated = true;
    if let Some((_, is_outdated)) = &mut page.planning {
        *is_outdated = true;
    }
    page.printed.clear();
    page.top = 0;
    model.operation = Some(page);
    request(model);
}

/// Starts the job for a plan, if one is needed. Only one runs at a time, however fast the user types.
fn request(model: &mut Model) {
    let request_id = model.request_id();
    let Some(page) = &mut model.operation else { return };
    let Ok(operation) = &page.operation else { return };
    if !page.is_plan_outdated || page.planning.is_some() {
        return;
    }
    if !operation.has_plan() {
        let plan = ShownPlan::without_effects(operation, &page.page.title(), page.page.verb);
        return page.set_plan(plan, &model.cluster, model.now_ms);
    }
    if page.plan_waits() {
        return;
    }
    // Other plans are made while the user types, and a part of a value is sent nowhere.
    let is_complete = page.page.has_slow_plan || page.page.console_change.is_some();
    let input = if is_complete { input(&page.page) } else { None };
    let job = Job { requests: operation.requests.clone(), input, stage: Stage::Plan };
    page.planning = Some((request_id, false));
    model.effects.push(Effect::Run(request_id, job));
}

pub fn arrived(model: &mut Model, mut transcripts: Vec<Transcript>) {
    let Some(page) = &mut model.operation else { return };
    match (page.planning.take(), &page.operation) {
        (Some((_, false)), Ok(operation)) => {
            if let [Transcript { plans, notes, error: None, .. }] = transcripts.as_mut_slice()
                && plans.is_empty()
                && let Some(plan) = known_values::manual_plan(operation, &model.cluster, model.now_ms)
            {
                plans.push(plan);
                notes.clear();
            }
            let plan = ShownPlan::new(transcripts, operation, &page.page.title(), &model.cluster);
            page.set_plan(plan, &model.cluster, model.now_ms);
        }
        _ => request(model),
    }
}

/// Builds the whole page again if one of its objects has changed. Returns whether one has.
pub fn follow_subjects(model: &mut Model) -> bool {
    let Some(page) = model.operation.as_ref().filter(|page| page.sent.is_none()) else { return false };
    let subjects = &page.page.subjects;
    let Some(changed) = page.page.changed_subject(&model.cluster) else {
        return false;
    };
    if matches!(page.operation, Err(OperationError::Outdated(_))) {
        return true;
    }
    let name = changed.name().to_owned();
    let selected = selection::all(model);
    let rebuilt = match &page.page.origin {
        Some(Origin::Key(id)) => id.page(&selected).ok(),
        Some(Origin::Typed(words)) => typed::page(words, &selected).ok(),
        None => None,
    };
    // After a removal, the selection is on another row.
    let rebuilt = rebuilt.filter(|new| new.subjects.iter().map(Subject::name).eq(subjects.iter().map(Subject::name)));
    model.wants_frame(Dirty::Now);
    let Some(rebuilt) = rebuilt else {
        renew(model);
        return true;
    };
    super::open(model, rebuilt);
    if let Some(page) = &mut model.operation {
        // What the user is typing was meant for the old page.
        page.last_key = LastKey::Stray;
    }
    refuse(
        model,
        format!("{name} has changed, so this page was reloaded: check it, then press tab or enter to continue"),
    );
    true
}

/// Warns of what a paste has added to the value of a secret.
fn typed_value_warnings(page: &OperationPage, now_ms: i64) -> Vec<String> {
    // Other commands trim their input.
    let is_secret = page.operation.as_ref().is_ok_and(|operation| operation.command.noun == "secret");
    let typed = page.page.typed_value().filter(|_| is_secret);
    let value = Zeroizing::new(typed.map(|value| value.copy(false)).unwrap_or_default());
    // A text of several lines, such as a key, usually ends with a newline.
    let is_one_line = !value.trim_ascii_end().contains(&b'\n');
    let warning = |addition| match addition {
        Addition::Newline => is_one_line.then(|| format!("{addition}, which is kept; backspace removes it")),
        _ => Some(format!("{addition}, which is kept")),
    };
    let additions = secret_value::additions(&value).into_iter().filter_map(warning);
    additions
        .chain(secret_value::placeholder_note(&value))
        .chain(secret_value::certificate_warnings(&value, now_ms))
        .collect()
}
