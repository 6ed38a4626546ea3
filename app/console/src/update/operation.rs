//! Handles the page of a change: fills in the form, plans the change and runs it.

use wardroom_api::v1::{Confidential, Plan, Value};
use wardroom_api::{CallError, CallKind, ClusterView};
use wardroom_cli::backup_key::check_new_passphrase;
use wardroom_view::{format, keys};
use zeroize::Zeroizing;

use super::{edit, feed, lock, navigation, open_operation};
use crate::input::{Key, SecretInput};
use crate::keymap::Action;
use crate::model::{ChangeProgress, ConsoleChange, Dirty, Level, Model, OperationPage, Overlay, Reveal, What};
use crate::msg::{Effect, Ticket};
use crate::operations::{self, Answer, Call, Operation, TrackedChange, ValueFrom};

/// How long a plan must be on the screen before it can be run, so that a key that was meant for the previous page does
/// not run it.
const GUARD_MS: i64 = 300;

pub fn open(model: &mut Model, page: OperationPage) {
    model.overlay = None;
    model.operation = Some(Box::new(page));
    plan(model);
    // A page that asks for a name takes it at once. In another field its letters would be commands.
    if let Some(page) = &mut model.operation
        && page.operation.as_ref().is_ok_and(|operation| operation.typed.is_some())
    {
        page.page.form.focus = page.page.form.visible().len();
    }
}

/// Converts the filled-in page to an operation.
fn read(model: &Model, page: &OperationPage) -> Result<Operation, String> {
    let view = &model.cluster;
    match &page.own {
        Some(ConsoleChange::Lock) => operations::cluster::lock(model.attached.as_deref(), model.is_embedded, view),
        Some(ConsoleChange::Staged) => Ok(operations::grant_secret::staged(&model.staged, view)),
        Some(ConsoleChange::Edited(edited)) => operations::edit_service::operation(edited, view),
        Some(ConsoleChange::Config(edited)) => operations::edit_config::operation(edited, view),
        None => page.page.form.check().and_then(|()| operations::read_lines(&page.page.lines(), view)),
    }
}

/// Makes a new plan: here for simple changes, at the leader for the others.
fn plan(model: &mut Model) {
    let Some(mut page) = model.operation.take() else { return };
    (page.plan, page.text, page.planning, page.top) = (None, None, None, 0);
    page.planned = page.page.lines();
    page.operation = read(model, &page);
    page.planned_ms = model.now_ms;
    if let Ok(operation) = &mut page.operation {
        if let Some(plan) = operation.plan.take() {
            page.set_plan(plan, &model.cluster, model.now_ms);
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

/// Makes a new plan if the command line has changed.
fn refresh(model: &mut Model) {
    let changed = model.operation.as_ref().is_some_and(|page| page.page.lines() != page.planned);
    if changed {
        plan(model);
    }
}

pub fn key(model: &mut Model, action: Option<Action>, key: Key) {
    let Some(page) = &mut model.operation else { return };
    let names = page.asks_for_name().is_some();
    // In text fields, letters are input and not keys.
    let action = action.filter(|_| key.typed().is_none() || !page.takes_text());
    if action == Some(Action::Back) {
        return leave(model);
    }
    if page.sent.is_some() {
        return;
    }
    page.note = None;
    match action {
        Some(Action::Run) => return run(model),
        Some(Action::Edit) => return edit::again(model),
        Some(Action::Copy) => return copy(model),
        Some(Action::Accept) if names => return run(model),
        Some(Action::Accept | Action::Next) => page.page.form.step(true),
        Some(Action::Previous) => page.page.form.step(false),
        Some(Action::PageDown) => page.top = (page.top + 5).min(page.last_top.get()),
        Some(Action::PageUp) => page.top = page.top.saturating_sub(5),
        Some(Action::Clear) if names => page.typed.clear(),
        Some(Action::Clear) => page.page.form.clear(),
        _ if names => page.typed.input(key),
        _ => {
            if let Err(text) = page.page.form.key(key) {
                page.note = Some((Level::Warn, text.to_owned()));
            }
        }
    }
    refresh(model);
}

/// Copies the equivalent command lines.
fn copy(model: &mut Model) {
    let page = model.operation.as_ref().filter(|page| !page.planned.iter().all(Vec::is_empty));
    let Some(lines) = page.map(|page| page.page.shell().join("\n")) else {
        return refuse(model, "no single command does the same");
    };
    model.say(Level::Info, "the command was sent to the terminal's clipboard, if it has one");
    model.effects.push(Effect::Copy(lines));
}

/// Closes the page. A change that was sent continues, and its progress is shown.
fn leave(model: &mut Model) {
    if let Some(mut page) = model.operation.take() {
        page.wipe();
        if let (Some(ticket), Ok(operation)) = (page.sent.filter(|_| !page.reads_file), page.operation) {
            model.left.push((ticket, operation.follow));
        }
    }
}

pub fn paste(model: &mut Model, text: &str) {
    let Some(page) = &mut model.operation else { return };
    let taken = if page.asks_for_name().is_some() {
        Err("type the name: a paste does not confirm")
    } else {
        page.page.form.paste(text)
    };
    page.note = taken.err().map(|text| (Level::Warn, text.to_owned()));
    refresh(model);
}

pub fn refuse(model: &mut Model, text: impl Into<String>) {
    if let Some(page) = &mut model.operation {
        page.note = Some((Level::Warn, text.into()));
    }
}

/// Returns why the change cannot be run now, if it cannot.
fn refusal(model: &Model, page: &OperationPage) -> Option<String> {
    let operation = match &page.operation {
        Ok(operation) => operation,
        Err(reason) => return Some(reason.clone()),
    };
    let form = &page.page.form;
    match &page.plan {
        _ if model.read_only() => Some("this session is read-only".to_owned()),
        None => Some("the plan has not arrived yet: read it first".to_owned()),
        Some(plan) if !plan.runnable => Some("this cannot be done now, see the reason below".to_owned()),
        Some(_) => match (&operation.typed, &operation.value) {
            (Some(name), _) if page.typed.text().trim() != name => Some(format!("type {name}, and press enter")),
            (_, Some(ValueFrom::Typed)) if form.hidden("Value").is_none_or(SecretInput::is_empty) => {
                Some("type or paste the value first".to_owned())
            }
            (_, None) if matches!(operation.call, Call::Backup(_)) => no_passphrase(page),
            _ if model.now_ms.saturating_sub(page.planned_ms) < GUARD_MS => {
                Some("the plan has just appeared: read it, then press the key again".to_owned())
            }
            _ => None,
        },
    }
}

fn no_passphrase(page: &OperationPage) -> Option<String> {
    let form = &page.page.form;
    let (Some(first), Some(again)) = (form.hidden("Passphrase"), form.hidden("Once more")) else { return None };
    match () {
        () if form.text("Opened by") != "passphrase" => None,
        () if first.is_empty() => Some("type a passphrase, or choose recipients".to_owned()),
        () if !first.same_as(again) => Some("the two passphrases are not the same".to_owned()),
        () => check_new_passphrase(&Zeroizing::new(first.copy(false))).err().map(|report| report.message),
    }
}

fn run(model: &mut Model) {
    let Some(page) = &model.operation else { return };
    if let Some(text) = refusal(model, page) {
        // If the name has not been typed yet, move the focus to its field.
        let at_end = page.page.form.visible().len();
        let named = page.operation.as_ref().is_ok_and(|operation| operation.typed.is_some());
        if let Some(page) = model.operation.as_mut().filter(|_| named) {
            page.page.form.focus = at_end;
        }
        return refuse(model, text);
    }
    // Check a plan that was made here again, because the cluster may have changed.
    let mut operation = match read(model, page) {
        Ok(operation) => operation,
        Err(reason) => return refuse(model, reason),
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
            let typed = page.page.form.hidden("Value");
            let value = || typed.map(|value| value.copy(false)).unwrap_or_default();
            operation.call.set_value(&|| Value::from_bytes(value()));
        }
        Some(ValueFrom::File { path, trim }) => {
            if page.file.is_empty() {
                (page.sent, page.reads_file) = (Some(ticket), true);
                return model.effects.push(Effect::ReadFile(ticket, path));
            }
            operation.call.set_value(&|| Value::from_bytes(page.file.copy(trim)));
            page.file.clear();
        }
        None => {}
    }
    if let Call::Backup(order) = &mut operation.call
        && order.request.recipients.is_empty()
    {
        let passphrase = page.page.form.hidden("Passphrase").map(|it| it.copy(false)).unwrap_or_default();
        order.request.passphrase = Some(Confidential::new(passphrase));
    }
    if let Some(plan) = &page.plan {
        operation.call.bind(&plan.basis);
    }
    page.sent = Some(ticket);
    model.effects.push(Effect::Call(ticket, operation.call));
}

/// Runs a change without confirmation, because the same key undoes it.
pub fn run_unconfirmed(model: &mut Model, lines: &[Vec<String>]) {
    match operations::read_lines(lines, &model.cluster) {
        Ok(operation) => {
            let ticket = model.call(operation.call);
            model.left.push((ticket, operation.follow));
        }
        Err(text) => model.say(Level::Warn, text),
    }
}

pub fn file_read(model: &mut Model, ticket: Ticket, read: Result<Confidential, String>) {
    let Some(page) = model.operation.as_mut().filter(|page| page.sent == Some(ticket)) else { return };
    (page.sent, page.reads_file) = (None, false);
    let taken = read.and_then(|mut bytes| page.file.replace(bytes.take()).map_err(str::to_owned));
    let taken = taken.and_then(|()| if page.file.is_empty() { Err("the file is empty".to_owned()) } else { Ok(()) });
    model.wants_frame(Dirty::Now);
    match taken {
        Ok(()) => run(model),
        Err(text) => refuse(model, text),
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
        || model.left.iter().any(|(left, _)| *left == ticket)
}

pub fn answered(model: &mut Model, ticket: Ticket, answer: Result<Answer, CallError>) {
    if let Err(CallError::Locked(_)) = answer {
        return lock::refused(model);
    }
    if let Some(at) = model.left.iter().position(|(left, _)| *left == ticket) {
        let (_, follow) = model.left.remove(at);
        match answer {
            Ok(answer) => accepted(model, follow, answer),
            Err(error) => model.say(Level::Bad, feed::words(&error)),
        }
        return;
    }
    let Some(page) = &mut model.operation else { return };
    let was_plan = page.planning.take() == Some(ticket);
    page.sent = page.sent.filter(|sent| *sent != ticket);
    match answer {
        Ok(answer) if was_plan => {
            if let Some(plan) = answer.split().0 {
                page.set_plan(named(&model.cluster, plan), &model.cluster, model.now_ms);
            }
        }
        Ok(answer) => {
            let Some(page) = model.operation.take() else { return };
            let Ok(operation) = page.operation else { return };
            if page.own == Some(ConsoleChange::Staged) {
                model.staged.clear();
            }
            if let Some(place) = open_operation::place_of(model, &operation.follow) {
                navigation::show(model, place);
            }
            accepted(model, operation.follow, answer);
        }
        Err(error) if error.kind() == CallKind::Conflict && !was_plan => {
            plan(model);
            refuse(model, "the cluster has changed meanwhile: this is the new plan");
        }
        Err(error) => page.note = Some((Level::Bad, feed::words(&error))),
    }
}

fn accepted(model: &mut Model, follow: TrackedChange, answer: Answer) {
    if let Answer::Lock(facts) = answer {
        lock::closed(model, facts);
        return;
    }
    // Offer to show a new unlock key next.
    let shows_key = follow == TrackedChange::UnlockKey;
    let (_, accepted) = answer.split();
    if let TrackedChange::Together(all) = &follow {
        model.history.forget_marks();
        if let Some(text) = &accepted.stopped {
            let done = accepted.parts.len();
            model.say(Level::Bad, format!("{done} of {} are done. {text}", all.len()));
        }
    }
    model.followed = Some(ChangeProgress::new(follow, accepted, model.now_ms));
    model.refresh_progress();
    if shows_key && model.overlay.is_none() {
        let mut shown = Reveal::new(What::UnlockKey);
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
