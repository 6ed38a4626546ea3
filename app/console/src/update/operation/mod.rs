//! Handles the page of a change: opens it, takes its keys, and keeps its plan up to date.

mod confirm;
pub mod edit;
mod focus;
pub mod grants;
mod known_values;
pub mod paths;
mod plan;
mod result;

pub use confirm::run_unconfirmed;
pub use plan::follow_subjects;
pub use result::ran;

use crate::effect::{Effect, RequestId};
use crate::input::{Code, Key};
use crate::keymap::{self, Action, Context};
use crate::lesson::file::Format;
use crate::model::operation::LastKey;
use crate::model::operation::{DetachedJob, OperationPage};
use crate::model::{Dirty, Level, Model};
use crate::operations::ConsoleChange;
use crate::operations::{Operation, OperationId, Page};
use crate::rows::selection;
use crate::update::navigation;

/// Opens the page of an operation for the selected or marked rows.
pub fn open_selected(model: &mut Model, id: OperationId) {
    let supported = id.check_supported(&model.cluster, model.is_demo);
    let page = if presses_former_keys(model, id) { OperationId::former_page } else { OperationId::page };
    match supported.and_then(|()| page(id, &selection::all(model))) {
        Ok(page) if id == OperationId::PauseOrResumeRotation => match Operation::of_lines(page.lines()) {
            Ok(operation) => run_unconfirmed(model, operation),
            Err(error) => model.show_message(Level::Warn, error.to_string()),
        },
        Ok(page) => open(model, page),
        Err(error) => model.show_message(Level::Info, error.to_string()),
    }
}

/// Whether a lesson is about to press keys that may be meant for an earlier form of the page.
fn presses_former_keys(model: &Model, id: OperationId) -> bool {
    let Some(lesson_state) = &model.lesson_state else { return false };
    !lesson_state.typing.is_empty() && (lesson_state.lesson.format == Format::First || id == OperationId::GrantSecret)
}

pub fn open(model: &mut Model, page: Page) {
    model.overlay = None;
    model.opened_ms = model.now_ms;
    let operation = plan::read(model, &page);
    let mut page = OperationPage::new(page, operation);
    // A page that asks for a name takes it at once. In another field its letters would be commands.
    if page.needs_name() {
        page.page.form.focus = page.page.form.visible().len();
    }
    model.operation = Some(Box::new(page));
    plan::refresh(model);
}

/// A character confirms only if no field takes text, and the key before it was no character that went nowhere. Nor does
/// it right after the focus has come to the choice above a value, where people begin to type one.
pub fn key(model: &mut Model, action: Option<Action>, key: Key) {
    if let Some(tab) = screen_behind_sent_page(model, key) {
        leave(model);
        return navigation::tab(model, tab);
    }
    let Some(page) = &mut model.operation else { return };
    let is_character = key.typed().is_some();
    let is_edited_text = matches!(page.page.console_change, Some(ConsoleChange::Edited(_) | ConsoleChange::Config(_)));
    let edits_again = is_edited_text && action == Some(Action::Edit);
    let continues_text = match std::mem::replace(&mut page.last_key, LastKey::Other) {
        LastKey::Stray => is_character,
        LastKey::RefusedRun => is_character && action != Some(Action::Run) && !edits_again && !page.takes_text(),
        LastKey::MovedFocus => {
            is_character && action == Some(Action::Run) && page.page.form.chooses_value() && !page.takes_text()
        }
        LastKey::Other => false,
    };
    let is_input = key.typed().is_some_and(|letter| page.takes_letter(letter, action == Some(Action::Run)));
    let action = if is_input { None } else { action };
    let asks_first = page.asks_before_leaving();
    page.was_asked_to_leave = action == Some(Action::Back);
    match action {
        Some(Action::Back) if asks_first => return refuse(model, "press esc again to discard what you have typed"),
        Some(Action::Back) => return leave(model),
        _ if page.sent.is_some() => return,
        _ if continues_text => return refuse_stray(page),
        _ => page.note = None,
    }
    let focus = page.page.form.focus;
    let names = page.name_to_confirm().is_some();
    match action {
        Some(Action::Run) => return confirm::run(model),
        Some(Action::Accept) if names => return confirm::run(model),
        _ if edits_again => return edit::again(model),
        Some(Action::Copy) => return copy(model),
        Some(Action::Next) if key.code == Code::Tab && paths::complete(page) => {}
        Some(Action::Accept) => focus::go_on(page),
        Some(Action::Next) => page.page.form.step(true),
        Some(Action::Previous) => page.page.form.step(false),
        Some(Action::PageDown) => page.top = (page.top + 5).min(page.last_top),
        Some(Action::PageUp) => page.top = page.top.saturating_sub(5),
        Some(Action::Clear) if names => page.confirmation.clear(),
        Some(Action::Clear) => page.page.form.clear(),
        _ if names => page.confirmation.input(key),
        _ if key.typed().is_some_and(|character| !page.page.form.takes(character)) => return refuse_stray(page),
        _ => page.note = page.page.form.key(key).err().map(|error| (Level::Warn, error.to_string())),
    }
    if page.page.form.focus != focus {
        page.last_key = LastKey::MovedFocus;
    }
    plan::refresh(model);
}

/// The screen of a digit that is pressed while the change runs. Input that a failure would need again keeps the page.
fn screen_behind_sent_page(model: &Model, key: Key) -> Option<usize> {
    let page = model.operation.as_ref().filter(|page| page.sent.is_some())?;
    let has_input = page.page.form.has_typed_input() || page.page.console_change.is_some();
    match keymap::binding(&model.options.keys, Context::List(model.focused()), key)?.action {
        Action::Tab(tab) if !has_input => Some(tab),
        _ => None,
    }
}

/// Drops a character that no field takes, and all that follow it until another key is pressed.
fn refuse_stray(page: &mut OperationPage) {
    page.last_key = LastKey::Stray;
    let form = &page.page.form;
    let next = match () {
        () if form.awaits_value_below() => "press tab to go to the value field",
        () if form.takes_digits() => "this field accepts only digits; press enter to leave it",
        () => "no text field is selected; press enter, and then confirm",
    };
    page.note = Some((Level::Warn, format!("nothing was changed: {next}")));
}

/// Copies the equivalent command lines.
fn copy(model: &mut Model) {
    let page = model.operation.as_ref().filter(|page| page.has_command_line());
    let Some(lines) = page.map(|page| model.options.advice.complete(&page.page.shell().join("\n"))) else {
        return refuse(model, "there is no single equivalent command");
    };
    model.show_message(Level::Info, "the command was sent to the terminal's clipboard, if it has one");
    model.effects.push(Effect::Copy(lines));
}

/// Closes the page. A change that was sent continues, and its progress is shown.
fn leave(model: &mut Model) {
    let Some(mut page) = model.operation.take() else { return };
    page.wipe();
    if let (Some(request_id), Ok(operation)) = (page.sent, page.operation) {
        model.detached_jobs.push(DetachedJob { request_id, operation });
    }
}

pub fn paste(model: &mut Model, text: &str) {
    let Some(page) = &mut model.operation else { return };
    if page.sent.is_some() {
        return;
    }
    let refusal = if page.name_to_confirm().is_some() {
        Some("type the name to confirm; pasting is not accepted".to_owned())
    } else {
        page.page.paste(text).err().map(|error| error.to_string())
    };
    page.note = refusal.map(|text| (Level::Warn, text));
    plan::refresh(model);
}

pub fn refuse(model: &mut Model, text: impl Into<String>) {
    if let Some(page) = &mut model.operation {
        page.note = Some((Level::Warn, text.into()));
    }
}

/// Shows how far a backup or the change of many objects is.
pub fn progress(model: &mut Model, request_id: RequestId, text: String) {
    if let Some(page) = model.operation.as_mut().filter(|page| page.sent == Some(request_id)) {
        page.note = Some((Level::Info, text));
        model.wants_frame(Dirty::Background);
    }
}
