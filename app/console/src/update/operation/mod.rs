//! Handles the page of a change: fills in the form, plans the change and runs it.

pub mod command;
pub mod edit;
mod focus;
pub mod grants;
pub mod letters;
pub mod paths;
mod value;

use wardroom_api::v1::{CheckLevel, Confidential, Plan, PlanCheck, Value};
use wardroom_api::{CallError, CallKind, ClusterView};
use wardroom_commands::secret_value;
use wardroom_keys::SecretBytes;
use wardroom_view::{format, keys};

use super::{feed, lock, navigation};
use crate::effect::{Effect, Ticket};
use crate::input::{Code, Key};
use crate::keymap::Action;
use crate::model::{ChangeProgress, Dirty, Level, Model, OperationPage, Overlay, Reveal, RevealKind, ScreenId};
use crate::operations::{
    self, Call, ConsoleChange, Created, CreatedKind, Operation, OperationError, OperationId, Page, Response,
    TrackedChange, ValueFrom, catalog,
};
use crate::rows::selection;

pub use value::file_read;
use value::{typed_value_warnings, warn_about_value};

/// How long a plan must be on the screen before it can be run, so that a key that was meant for the previous page does
/// not run it.
const GUARD_MS: i64 = 300;

/// Opens the page of an operation for the selected or marked rows.
pub fn open_selected(model: &mut Model, id: OperationId) {
    let supported = id.check_supported(&model.cluster, model.is_demo);
    match supported.and_then(|()| id.page(&selection::all(model))) {
        Ok(page) if id == OperationId::PauseOrResumeRotation => run_unconfirmed(model, &page.lines()),
        Ok(page) => open(model, page),
        Err(error) => model.show_message(Level::Info, error.to_string()),
    }
}

pub fn open(model: &mut Model, page: Page) {
    model.overlay = None;
    model.opened_ms = model.now_ms;
    let operation = read(model, &page);
    request_plan(model, Box::new(OperationPage::new(page, operation)));
    paths::look(model);
    // A page that asks for a name takes it at once. In another field its letters would be commands.
    if let Some(page) = &mut model.operation
        && page.operation.as_ref().is_ok_and(|operation| operation.confirm_name.is_some())
    {
        page.page.form.focus = page.page.form.visible().len();
    }
}

/// Converts the filled-in page to an operation.
fn read(model: &Model, page: &Page) -> Result<Operation, OperationError> {
    let view = &model.cluster;
    match &page.console_change {
        Some(ConsoleChange::Lock) => catalog::cluster::lock(model.attached.as_deref(), model.is_embedded, view),
        Some(ConsoleChange::Staged) => Ok(catalog::grant_secret::staged(&model.staged, view)),
        Some(ConsoleChange::Edited(edited)) => catalog::edit_service::operation(edited, view),
        Some(ConsoleChange::Config(edited)) => catalog::edit_config::operation(edited, view),
        Some(ConsoleChange::FindLeak) => catalog::leak::find(view),
        None => {
            page.check()?;
            if let Some(secret) = page.outdated_by(view) {
                return Err(OperationError::Outdated(secret.name.clone()));
            }
            operations::read_lines(&page.lines(), view).map_err(|error| error.in_form(&page.form))
        }
    }
}

/// Reads the page again, and makes a new plan.
fn plan(model: &mut Model) {
    let Some(mut page) = model.operation.take() else { return };
    page.operation = read(model, &page.page);
    request_plan(model, page);
}

/// Shows the page, and plans its operation: here for simple changes, at the leader for the others.
fn request_plan(model: &mut Model, mut page: Box<OperationPage>) {
    page.plan = None;
    page.text = None;
    page.planning = None;
    page.plan_waits = false;
    page.printed.clear();
    page.top = 0;
    page.planned = page.page.lines();
    page.file.clear();
    page.value_warnings = typed_value_warnings(&page, model.now_ms);
    page.planned_ms = model.now_ms;
    if let Ok(operation) = &mut page.operation {
        if let Some(plan) = operation.plan.take() {
            page.set_plan(plan, &model.cluster, model.now_ms);
        } else if matches!(operation.call, Call::Command(_)) && page.page.form.takes_text() {
            page.plan_waits = true;
        } else {
            // This call only asks for the plan. `run` makes another call.
            let mut call = std::mem::replace(&mut operation.call, Call::Status);
            if call.only_plan() {
                page.planning = Some(model.call(call));
            }
        }
    }
    model.operation = Some(page);
}

/// Makes a new plan if the command line has changed, and updates the warnings about a typed value.
fn refresh(model: &mut Model) {
    let Some(page) = &model.operation else { return };
    let is_refused = matches!(page.operation, Err(OperationError::Form(_))) || page.page.check().is_err();
    if page.page.lines() != page.planned || is_refused || (page.plan_waits && !page.page.form.takes_text()) {
        plan(model);
    } else if page.file.is_empty() {
        let warnings = typed_value_warnings(page, model.now_ms);
        warn_about_value(model, warnings);
    }
    paths::look(model);
}

pub fn key(model: &mut Model, action: Option<Action>, key: Key) {
    if letters::continues_word(model, action, key) {
        return letters::refuse_stray(model);
    }
    let Some(page) = &mut model.operation else { return };
    let names = page.name_to_confirm().is_some();
    let action =
        action.filter(|action| key.typed().is_none_or(|letter| !page.takes_letter(letter, *action == Action::Run)));
    let asks_first = page.asks_before_leaving();
    page.was_asked_to_leave = action == Some(Action::Back);
    match action {
        Some(Action::Back) if asks_first => return refuse(model, "press esc again to discard what you have typed"),
        Some(Action::Back) => return leave(model),
        _ => {}
    }
    if page.sent.is_some() {
        return;
    }
    page.note = None;
    match action {
        Some(Action::Run) => return letters::run_unless_word(model, key),
        Some(Action::Edit) => return edit::again(model),
        Some(Action::Copy) => return copy(model),
        Some(Action::Accept) if names => return run(model),
        Some(Action::Next) if key.code == Code::Tab && paths::complete(page) => {}
        Some(Action::Accept) => focus::go_on(page),
        Some(Action::Next) => page.page.form.step(true),
        Some(Action::Previous) => page.page.form.step(false),
        Some(Action::PageDown) => page.top = (page.top + 5).min(page.last_top),
        Some(Action::PageUp) => page.top = page.top.saturating_sub(5),
        Some(Action::Clear) if names => page.confirmation.clear(),
        Some(Action::Clear) => page.page.form.clear(),
        _ if names => page.confirmation.input(key),
        _ => {
            if let Err(error) = page.page.form.key(key) {
                page.note = Some((Level::Warn, error.to_string()));
            } else if key.typed().is_some_and(char::is_alphabetic) && !page.takes_text() {
                return letters::refuse_stray(model);
            }
        }
    }
    refresh(model);
}

/// Copies the equivalent command lines.
fn copy(model: &mut Model) {
    let page = model.operation.as_ref().filter(|page| page.has_command_line());
    let Some(lines) = page.map(|page| page.page.shell().join("\n")) else {
        return refuse(model, "no single command does the same");
    };
    model.show_message(Level::Info, "the command was sent to the terminal's clipboard, if it has one");
    model.effects.push(Effect::Copy(lines));
}

/// Closes the page. A change that was sent continues, and its progress is shown.
fn leave(model: &mut Model) {
    if let Some(mut page) = model.operation.take() {
        page.wipe();
        if let (Some(ticket), Ok(operation)) = (page.sent.filter(|_| !page.reads_file), page.operation) {
            model.detached_changes.push((ticket, operation.tracked));
        }
    }
}

pub fn paste(model: &mut Model, text: &str) {
    let Some(page) = &mut model.operation else { return };
    page.run_at_ms = None;
    let refusal = if page.name_to_confirm().is_some() {
        Some("type the name: a paste does not confirm".to_owned())
    } else {
        page.page.paste(text).err().map(|error| error.to_string())
    };
    page.note = refusal.map(|text| (Level::Warn, text));
    refresh(model);
}

pub fn refuse(model: &mut Model, text: impl Into<String>) {
    if let Some(page) = &mut model.operation {
        page.note = Some((Level::Warn, text.into()));
    }
}

/// Returns why the change cannot be run now, if it cannot.
fn refusal(model: &Model, page: &OperationPage) -> Option<String> {
    let Ok(operation) = &page.operation else { return Some("correct that first".to_owned()) };
    match &page.plan {
        _ if model.read_only() && operation.changes_cluster() => Some("this session is read-only".to_owned()),
        None => Some("the plan has not arrived yet: read it first".to_owned()),
        Some(plan) if !plan.runnable => Some("this cannot be done now, see the reason below".to_owned()),
        Some(_) => match (&operation.confirm_name, &operation.value) {
            (Some(name), _) if page.confirmation.text().is_empty() => Some(format!("type {name}, and press enter")),
            (Some(name), _) if page.confirmation.text().trim() != name => {
                Some(format!("that is not the name: type {name}, and press enter"))
            }
            _ if page.lacks_value() => Some("type or paste the value first; tab leads to its field".to_owned()),
            (_, None) if matches!(operation.call, Call::Backup(_)) => page.page.passphrase_problem(),
            _ if model.now_ms.saturating_sub(page.planned_ms) < GUARD_MS => {
                Some("the plan has just appeared: read it, then press the key again".to_owned())
            }
            _ => None,
        },
    }
}

fn run(model: &mut Model) {
    let Some(page) = &mut model.operation else { return };
    // The user may have corrected the file that the command has refused.
    if page.runs_command() && page.plan.as_ref().is_some_and(|plan| !plan.runnable) {
        page.path = None;
        plan(model);
        return paths::look(model);
    }
    let Some(page) = &model.operation else { return };
    if let Some((place, mistake)) = page.taken_path() {
        if let Some(page) = &mut model.operation {
            page.page.form.focus = place;
        }
        return refuse(model, mistake);
    }
    if let Some(text) = refusal(model, page) {
        // If the name has not been typed yet, move the focus to its field.
        let at_end = page.page.form.visible().len();
        let named = page.operation.as_ref().is_ok_and(|operation| operation.confirm_name.is_some());
        let lacks_passphrase = page.operation.is_ok() && page.page.passphrase_problem().is_some();
        match &mut model.operation {
            Some(page) if named => page.page.form.focus = at_end,
            Some(page) if lacks_passphrase => page.page.form.ask_again(),
            _ => {}
        }
        return refuse(model, text);
    }
    // Check a plan that was made here again, because the cluster may have changed.
    let mut operation = match read(model, &page.page) {
        Ok(operation) => operation,
        Err(error) => return refuse(model, error.to_string()),
    };
    if operation.plan.as_ref().is_some_and(|plan| !plan.runnable) {
        return plan(model);
    }
    let ticket = model.ticket();
    let Some(page) = &mut model.operation else { return };
    match operation.value.take() {
        Some(ValueFrom::AtSource(from)) => operation.call.set_value(&|| Value::at_source(&from)),
        Some(ValueFrom::Generated(length)) => operation.call.set_value(&|| Value::generated(length)),
        Some(ValueFrom::Typed) => {
            let typed = page.page.typed_value();
            let value = || typed.map(|value| value.copy(false)).unwrap_or_default();
            operation.call.set_value(&|| Value::from_bytes(value()));
        }
        Some(ValueFrom::File { path, trim }) => {
            if page.file.is_empty() {
                page.sent = Some(ticket);
                page.reads_file = true;
                return model.effects.push(Effect::ReadFile(ticket, path));
            }
            let value = SecretBytes::new(page.file.copy(false));
            let value = if trim { secret_value::trimmed(&value) } else { value };
            operation.call.set_value(&|| Value::from_bytes(value.expose().to_vec()));
            page.file.clear();
        }
        None => {}
    }
    if let Call::Backup(job) = &mut operation.call
        && job.request.recipients.is_empty()
    {
        let passphrase = page.page.passphrase().map(|fields| fields.first.secret(&page.page.form).copy(false));
        job.request.passphrase = Some(Confidential::new(passphrase.unwrap_or_default()));
    }
    if let Some(plan) = &page.plan {
        operation.call.bind(&plan.basis);
    }
    page.sent = Some(ticket);
    if matches!(operation.call, Call::Command(_)) {
        page.note = Some((Level::Info, "the command is running; esc leaves it running".to_owned()));
    }
    if let Call::CreateSecret(request) = &operation.call {
        model.created = Some(Created { kind: CreatedKind::Secret, name: request.name.clone() });
    }
    model.effects.push(Effect::Call(ticket, operation.call));
}

/// Runs a command that changes nothing, or a change that the same key undoes.
pub fn run_unconfirmed(model: &mut Model, lines: &[Vec<String>]) {
    match operations::read_lines(lines, &model.cluster) {
        Ok(operation) => {
            let ticket = model.call(operation.call);
            model.detached_changes.push((ticket, operation.tracked));
        }
        Err(error) => model.show_message(Level::Warn, error.to_string()),
    }
}

/// Shows how far a backup or the change of many objects is.
pub fn progress(model: &mut Model, ticket: Ticket, text: String) {
    if let Some(page) = model.operation.as_mut().filter(|page| page.sent == Some(ticket)) {
        page.note = Some((Level::Info, text));
        model.wants_frame(Dirty::Background);
    }
}

pub fn awaits(model: &Model, ticket: Ticket) -> bool {
    let page = model.operation.as_ref();
    page.is_some_and(|page| page.sent == Some(ticket) || page.planning == Some(ticket))
        || model.detached_changes.iter().any(|(left, _)| *left == ticket)
}

pub fn on_response(model: &mut Model, ticket: Ticket, response: Result<Response, CallError>) {
    if let Err(CallError::Locked(_)) = response {
        return lock::refused(model);
    }
    if let Some(at) = model.detached_changes.iter().position(|(left, _)| *left == ticket) {
        let (_, tracked) = model.detached_changes.remove(at);
        match response {
            Ok(response) => accepted(model, tracked, response),
            Err(error) => model.show_message(Level::Bad, feed::error_with_hint(&error)),
        }
        return;
    }
    let Some(page) = &mut model.operation else { return };
    let was_plan = page.planning.take() == Some(ticket);
    page.sent = page.sent.filter(|sent| *sent != ticket);
    match response {
        Ok(Response::Ran(output)) if was_plan => command::planned(page, &output, &model.cluster, model.now_ms),
        Ok(Response::Ran(output)) if command::keeps_page(page, &output) => {}
        Ok(response) if was_plan => {
            if let Some(plan) = response.split().0 {
                page.set_plan(named(&model.cluster, plan), &model.cluster, model.now_ms);
            }
        }
        Ok(response) => {
            let Some(page) = model.operation.take() else { return };
            let Ok(operation) = page.operation else { return };
            if page.page.console_change == Some(ConsoleChange::Staged) {
                model.staged.clear();
            }
            if let Some(screen) = progress_screen(model, &operation.tracked) {
                navigation::show(model, screen);
            }
            accepted(model, operation.tracked, response);
        }
        Err(error) if error.kind() == CallKind::Conflict && !was_plan => {
            plan(model);
            refuse(model, "the cluster has changed meanwhile: this is the new plan; confirm it again");
        }
        Err(error) if was_plan => {
            let refusal = PlanCheck { level: CheckLevel::Blocked.into(), text: feed::error_with_hint(&error) };
            page.set_plan(Plan { checks: vec![refusal], ..Plan::default() }, &model.cluster, model.now_ms);
        }
        Err(error) => {
            page.is_outcome_unknown |= matches!(error, CallError::OutcomeUnknown(_));
            page.note = Some((Level::Bad, feed::error_with_hint(&error)));
        }
    }
}

fn accepted(model: &mut Model, tracked: TrackedChange, response: Response) {
    if let Response::Lock(facts) = response {
        lock::closed(model, facts);
        return;
    }
    let response = match (&tracked, response) {
        (TrackedChange::Command(started), Response::Ran(output)) => return command::ended(model, started, &output),
        (_, response) => response,
    };
    // Offer to show a new unlock key next.
    let shows_key = tracked == TrackedChange::UnlockKey;
    let (plan, accepted) = response.split();
    for warning in plan.iter().flat_map(wardroom_view::plan_text::value_warnings) {
        model.show_message(Level::Warn, warning);
    }
    if let TrackedChange::Together(all) = &tracked {
        model.history.forget_marks();
        if let Some(text) = &accepted.stopped {
            let done = accepted.parts.len();
            model.show_message(Level::Bad, format!("{done} of {} are done. {text}", all.len()));
        }
    }
    model.last_change = Some(ChangeProgress::new(tracked, accepted, model.now_ms));
    model.refresh_progress();
    if shows_key && model.overlay.is_none() {
        let mut shown = Reveal::new(RevealKind::UnlockKey);
        shown.hide(if keys::is_docker_swarm(&model.cluster) {
            "the new key is in force, and managers need it from now on: y shows it"
        } else {
            "the new key was created. No disk needs it until you confirm it: y shows it"
        });
        model.overlay = Some(Overlay::Shown(shown));
    }
}

/// Replaces node ids in a plan with host names.
fn named(view: &ClusterView, mut plan: Plan) -> Plan {
    for step in &mut plan.steps {
        step.subject = format::with_hostnames(view, &step.subject);
        step.detail = format::with_hostnames(view, &step.detail);
    }
    for names in [&mut plan.arrives, &mut plan.leaves, &mut plan.stays] {
        for name in names {
            *name = view.hostname(name).to_owned();
        }
    }
    plan
}

/// Returns the screen that shows the progress of a change.
fn progress_screen(model: &Model, tracked: &TrackedChange) -> Option<ScreenId> {
    match tracked {
        // That screen shows the progress itself.
        _ if matches!(model.screen(), ScreenId::Leak { .. }) => None,
        TrackedChange::Rotation(id) | TrackedChange::Erasure { secret_id: id, .. } => {
            Some(ScreenId::Secret(id.clone()))
        }
        // These screens show who reads a secret, and the user may want to change more of that.
        TrackedChange::Service(_)
            if matches!(model.screen(), ScreenId::Secrets | ScreenId::Secret(_) | ScreenId::Grants) =>
        {
            None
        }
        TrackedChange::Service(name) => {
            // The console may not know a new service yet.
            let known = model.cluster.service_named(name);
            Some(known.map_or(ScreenId::Services, |service| ScreenId::Service(service.id.clone())))
        }
        TrackedChange::Node(id) => Some(ScreenId::Node(id.clone())),
        TrackedChange::StepDown => Some(ScreenId::Raft),
        TrackedChange::Root | TrackedChange::UnlockKey | TrackedChange::DiskKeys => Some(ScreenId::Keys),
        TrackedChange::Done(_) | TrackedChange::Detail(_) | TrackedChange::Together(_) | TrackedChange::Command(_) => {
            None
        }
    }
}
