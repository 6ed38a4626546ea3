//! Handles the screen that appears while the connected manager is locked. The user enters the unlock key there, or its
//! shares if the key was split. Afterwards the console returns to the previous screen.

use wardroom_api::v1::{Confidential, LockStatus, UnlockRequest};
use wardroom_api::{CallError, CallKind};
use wardroom_view::format;

use super::feed;
use crate::effect::{Effect, RequestId};
use crate::input::Key;
use crate::keymap::Action;
use crate::model::{Dirty, Level, Link, Model, PendingRequest, UnlockScreen};
use crate::operations::{Call, Response};

/// Handles a call that was refused because the manager is locked: opens the unlock screen and requests the status.
pub fn on_refused_as_locked(model: &mut Model) {
    if model.lock.is_none() {
        open_unlock_screen(model);
        model.show_message(Level::Warn, "the connected manager is locked");
    }
    request_status(model);
}

/// Opens the unlock screen. Closes any overlay, and wipes the secret input on the page of an operation.
fn open_unlock_screen(model: &mut Model) {
    model.lock = Some(Box::new(UnlockScreen::new()));
    model.overlay = None;
    if let Some(page) = &mut model.operation {
        page.wipe();
        // If the open page is the one that has just locked the manager, close it. Any other page reappears after
        // unlocking.
        if page.lines == [["swarm", "lock"]] {
            model.operation = None;
        }
    }
    model.request_frame(Dirty::Now);
}

/// Handles the manager's confirmation that this console has locked it.
pub fn on_locked(model: &mut Model, status: LockStatus) {
    open_unlock_screen(model);
    model.show_message(Level::Good, "the manager is locked, and has wiped its keys");
    apply_status(model, status);
}

/// Asks the locked manager what it needs to be unlocked, unless the unlock screen already waits for a response.
fn request_status(model: &mut Model) {
    let request_id = model.new_request_id();
    if let Some(screen) = &mut model.lock
        && screen.pending.is_none()
    {
        screen.pending = Some(PendingRequest::Status(request_id));
        model.effects.push(Effect::Call(request_id, Call::GetLock));
    }
}

/// Closes the unlock screen, if it is open, when the stream of cluster events connects. A locked manager refuses that
/// stream, so the manager must be unlocked now.
pub fn on_connected(model: &mut Model) {
    if model.lock.take().is_none() {
        return;
    }
    model.show_message(Level::Good, "the manager is unlocked");
    match &mut model.link {
        Link::Connecting(reason) => *reason = None,
        Link::Stale { reason, .. } => "the manager is unlocked and is sending the latest data".clone_into(reason),
        Link::Live => {}
    }
}

/// Closes the unlock screen when the manager becomes unreachable. If the manager has just been unlocked, the screen
/// stays until the console has reconnected.
pub fn on_connection_lost(model: &mut Model) {
    if model.lock.as_ref().is_some_and(|screen| !screen.is_unlocked) {
        model.lock = None;
    }
}

/// Wipes the unlock key from its input field, so that another person at the terminal cannot find it.
pub fn wipe_input(model: &mut Model) {
    if let Some(screen) = &mut model.lock {
        screen.input.clear();
    }
}

/// After wrong keys, the manager makes the user wait until `retry_at_ms` before the next attempt. When that wait is
/// over, this resets the time to 0, which means no wait, and redraws the screen.
pub fn tick(model: &mut Model) {
    if let Some(screen) = &mut model.lock
        && screen.retry_at_ms > 0
        && model.now_ms >= screen.retry_at_ms
    {
        screen.retry_at_ms = 0;
        model.request_frame(Dirty::Now);
    }
}

/// Handles a key on the unlock screen.
pub fn handle_key(model: &mut Model, action: Option<Action>, key: Key) {
    if action == Some(Action::Accept) {
        return send_key(model);
    }
    let Some(screen) = &mut model.lock else { return };
    screen.note = None;
    match action {
        Some(Action::Erase) => screen.input.erase_last_char(),
        Some(Action::Clear) => screen.input.clear(),
        _ => {
            if let Some(character) = key.typed_char() {
                type_character(screen, character);
            }
        }
    }
}

/// Appends a character to the unlock key that is being typed, or shows why it cannot be part of one.
fn type_character(screen: &mut UnlockScreen, character: char) {
    if !character.is_ascii_graphic() {
        return screen.set_note(Level::Warn, "an unlock key has only ASCII letters, digits and symbols, and no spaces");
    }
    if screen.input.push(character).is_err() {
        screen.set_note(Level::Warn, "the text is too long for an unlock key");
    }
}

/// Replaces the content of the input field for the unlock key with the pasted text.
pub fn paste(model: &mut Model, text: Vec<u8>) {
    let Some(screen) = &mut model.lock else { return };
    screen.note = match screen.input.replace_with_unlock_key(text) {
        Ok(()) => None,
        Err(error) => Some((Level::Warn, error.to_string())),
    };
}

/// Sends the typed key or share to the manager, and wipes it from the input field.
fn send_key(model: &mut Model) {
    let request_id = model.new_request_id();
    let now_ms = model.now_ms;
    let is_read_only = model.is_read_only();
    let Some(screen) = &mut model.lock else { return };
    if screen.is_sending() || screen.is_unlocked {
        return;
    }
    if is_read_only {
        screen.input.clear();
        let text = "this session is read-only: run `wardroom swarm unlock` on this machine, then continue here";
        return screen.set_note(Level::Warn, text);
    }
    if let Some(reason) = screen.refusal(now_ms) {
        // If the only problem is that the user must wait, keep the key for the next try. Otherwise wipe it.
        if now_ms >= screen.retry_at_ms {
            screen.input.clear();
        }
        return screen.set_note(Level::Warn, reason);
    }

    let key = Confidential::new(screen.input.copy());
    screen.input.clear();
    screen.note = None;
    // This replaces a pending request for the status, whose response will be ignored.
    screen.pending = Some(PendingRequest::Unlock(request_id));
    model.effects.push(Effect::Call(request_id, Call::Unlock(UnlockRequest { key: Some(key) })));
}

/// Whether the unlock screen waits for the response to this request.
pub fn awaits(model: &Model, request_id: RequestId) -> bool {
    let Some(screen) = &model.lock else { return false };
    matches!(screen.pending, Some(PendingRequest::Status(id) | PendingRequest::Unlock(id)) if id == request_id)
}

/// Handles the manager's response to an unlock attempt, or to the question what it needs to be unlocked.
pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let Some(screen) = &mut model.lock else { return };
    let was_unlock_attempt = screen.is_sending();
    screen.pending = None;
    match response {
        Ok(Response::Lock(status)) => {
            if was_unlock_attempt {
                describe_accepted_attempt(screen, &status);
            }
            apply_status(model, status);
        }
        Err(error) if was_unlock_attempt => {
            model.request_frame(Dirty::Now);
            on_attempt_refused(model, &error);
        }
        // A request for the lock's status has failed. That is worth showing only if we have no earlier status, because
        // the event stream tells us anyway when the manager is unlocked.
        Err(error) if screen.status.is_none() => {
            let text = format!("{}; run `wardroom swarm unlock` on its machine", error_text(&error));
            screen.set_note(Level::Bad, text);
            model.request_frame(Dirty::Now);
        }
        Ok(_) | Err(_) => {}
    }
}

/// Tells the user the result of entering a valid unlock key or a share of one, such as `share accepted: 2 of 3`.
/// `status` is what the manager has reported after the attempt.
fn describe_accepted_attempt(screen: &mut UnlockScreen, status: &LockStatus) {
    // A status lists the managers that are locked.
    let previously_locked = screen.status.as_ref().map_or_default(|previous| previous.managers.len());
    let still_locked = status.managers.len();
    let text = if !status.locked || still_locked == 0 {
        "unlocked: loading the log".to_owned()
    } else if still_locked < previously_locked {
        let unlocked_managers = format::count(previously_locked - still_locked, "manager");
        format!("{unlocked_managers} unlocked; {still_locked} more need a different key")
    } else if status.shares_have > 0 {
        format!("share accepted: {} of {}", status.shares_have, status.shares_need)
    } else {
        "accepted".to_owned()
    };
    screen.set_note(Level::Good, text);
}

/// Stores the status of the lock, and reconnects the watch stream if the manager has just been unlocked.
fn apply_status(model: &mut Model, status: LockStatus) {
    let Some(screen) = &mut model.lock else { return };
    let is_newly_unlocked = !status.locked && !screen.is_unlocked;
    screen.is_unlocked = !status.locked;
    let needs_redraw = screen.apply_status(status, model.now_ms);
    if needs_redraw || is_newly_unlocked {
        model.request_frame(Dirty::Now);
    }
    if is_newly_unlocked {
        model.effects.push(Effect::Reconnect);
    }
}

/// Shows why an unlock attempt was refused, and requests the status to learn when the next attempt is allowed.
fn on_attempt_refused(model: &mut Model, error: &CallError) {
    let Some(screen) = &mut model.lock else { return };
    if error.kind() == CallKind::Precondition {
        // The manager was unlocked by another client meanwhile.
        screen.set_note(Level::Good, error_text(error));
        screen.is_unlocked = true;
        return model.effects.push(Effect::Reconnect);
    }
    screen.set_note(Level::Bad, error_text(error));
    request_status(model);
}

/// Formats an error for the unlock screen. If the manager has refused the attempt, the usual hint is left out, because
/// its advice about accounts and connections does not apply to unlocking.
fn error_text(error: &CallError) -> String {
    match error.kind() {
        CallKind::PermissionDenied | CallKind::Unavailable | CallKind::Invalid | CallKind::Precondition => {
            error.to_string()
        }
        _ => feed::error_with_hint(error),
    }
}
