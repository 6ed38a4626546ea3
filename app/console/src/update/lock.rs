//! Handles the unlock screen: asks for the lock's state, and sends keys and shares. After the unlock, the console
//! returns to the previous screen.

use wardroom_api::v1::{Confidential, LockStatus, UnlockRequest};
use wardroom_api::{CallError, CallKind};
use wardroom_view::format;

use super::feed;
use crate::effect::{Effect, RequestId};
use crate::input::Key;
use crate::keymap::Action;
use crate::model::{Dirty, Level, Link, Locked, Model, PendingRequest};
use crate::operations::{Call, Response};

/// Handles a refusal because the manager is locked.
pub fn refused(model: &mut Model) {
    if model.lock.is_none() {
        enter(model);
        model.show_message(Level::Warn, "the connected manager is locked");
    }
    request_facts(model);
}

/// Opens the unlock screen. Closes overlays and pages, and wipes what was typed there.
fn enter(model: &mut Model) {
    model.lock = Some(Box::new(Locked::new()));
    model.overlay = None;
    if let Some(page) = &mut model.operation {
        page.wipe();
    }
    if model.operation.as_ref().is_some_and(|page| page.lines == [["swarm", "lock"]]) {
        model.operation = None;
    }
    model.wants_frame(Dirty::Now);
}

/// This console has locked the manager, and the manager has confirmed it.
pub fn closed(model: &mut Model, facts: LockStatus) {
    enter(model);
    model.show_message(Level::Good, "the manager is locked, and has wiped its keys");
    apply_facts(model, facts);
}

/// Asks for the state of the lock, unless a request is running.
fn request_facts(model: &mut Model) {
    let request_id = model.request_id();
    let Some(locked) = model.lock.as_mut().filter(|locked| locked.pending.is_none()) else { return };
    locked.pending = Some(PendingRequest::Facts(request_id));
    model.effects.push(Effect::Call(request_id, Call::GetLock));
}

/// Connected. The console shows the cluster's data from now on.
pub fn connected(model: &mut Model) {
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

/// Closes the unlock screen if the manager is gone, unless the manager is just being unlocked.
pub fn lost(model: &mut Model) {
    if model.lock.as_ref().is_some_and(|locked| !locked.opened) {
        model.lock = None;
    }
}

/// Wipes the typed key, so that another person at the terminal cannot find it.
pub fn wipe(model: &mut Model) {
    if let Some(locked) = &mut model.lock {
        locked.input.clear();
    }
}

/// Redraws when the wait after wrong keys is over.
pub fn tick(model: &mut Model) {
    let now_ms = model.now_ms;
    let over = |locked: &&mut Box<Locked>| locked.until_ms > 0 && now_ms >= locked.until_ms;
    if let Some(locked) = model.lock.as_mut().filter(over) {
        locked.until_ms = 0;
        model.wants_frame(Dirty::Now);
    }
}

pub fn key(model: &mut Model, action: Option<Action>, key: Key) {
    if action == Some(Action::Accept) {
        return send(model);
    }
    let Some(locked) = &mut model.lock else { return };
    locked.note = None;
    match action {
        Some(Action::Erase) => locked.input.erase(),
        Some(Action::Clear) => locked.input.clear(),
        _ => match key.typed() {
            Some(character) if character.is_ascii_graphic() => {
                let pushed = locked.input.push(character);
                let too_long = "the text is too long for an unlock key";
                locked.note = pushed.err().map(|_too_long| (Level::Warn, too_long.to_owned()));
            }
            Some(_) => {
                locked.set_note(Level::Warn, "an unlock key has only ASCII letters, digits and symbols, and no spaces");
            }
            None => {}
        },
    }
}

pub fn paste(model: &mut Model, pasted: Vec<u8>) {
    let Some(locked) = &mut model.lock else { return };
    locked.note = match locked.input.replace_trimmed(pasted) {
        Ok(()) => None,
        Err(error) => Some((Level::Warn, error.to_string())),
    };
}

/// Sends the typed key to the manager, and wipes it here.
fn send(model: &mut Model) {
    let request_id = model.request_id();
    let now_ms = model.now_ms;
    let read_only = model.read_only();
    let Some(locked) = model.lock.as_mut().filter(|locked| !locked.is_sending() && !locked.opened) else { return };
    if read_only {
        locked.input.clear();
        locked.set_note(
            Level::Warn,
            "this session is read-only: run `wardroom swarm unlock` on this machine, then continue here",
        );
        return;
    }
    if let Some(text) = locked.refusal(now_ms) {
        // Keep a key that is sent too early. Wipe other input.
        if now_ms >= locked.until_ms {
            locked.input.clear();
        }
        locked.set_note(Level::Warn, text);
        return;
    }
    let key = Confidential::new(locked.input.copy(false));
    locked.input.clear();
    locked.note = None;
    // Ignore an answer about the lock's state that is still on its way.
    locked.pending = Some(PendingRequest::Try(request_id));
    model.effects.push(Effect::Call(request_id, Call::Unlock(UnlockRequest { key: Some(key) })));
}

/// Whether the screen waits for this answer.
pub fn awaits(model: &Model, request_id: RequestId) -> bool {
    let pending = model.lock.as_ref().and_then(|locked| locked.pending);
    matches!(pending, Some(PendingRequest::Facts(it) | PendingRequest::Try(it)) if it == request_id)
}

pub fn on_response(model: &mut Model, response: Result<Response, CallError>) {
    let Some(locked) = &mut model.lock else { return };
    let tried = locked.is_sending();
    locked.pending = None;
    match response {
        Ok(Response::Lock(facts)) => {
            if tried {
                describe_attempt(locked, &facts);
            }
            apply_facts(model, facts);
        }
        Ok(_) => {}
        Err(error) if tried => {
            model.wants_frame(Dirty::Now);
            failed(model, &error);
        }
        // The watch stream reports in the end whether the manager is unlocked. Until then, show the manager's error.
        Err(error) => {
            let known = locked.facts.is_some();
            if !known {
                let text = format!("{}; run `wardroom swarm unlock` on its machine", error_text(&error));
                locked.set_note(Level::Bad, text);
                model.wants_frame(Dirty::Now);
            }
        }
    }
}

/// Describes the result of an accepted attempt.
fn describe_attempt(locked: &mut Locked, facts: &LockStatus) {
    let before = locked.facts.as_ref().map_or(0, |facts| facts.managers.len());
    let left = facts.managers.len();
    let text = if !facts.locked || left == 0 {
        "unlocked: loading the log".to_owned()
    } else if left < before {
        let opened = format::count(before - left, "manager");
        format!("{opened} unlocked; {left} more need a different key")
    } else if facts.shares_have > 0 {
        format!("share accepted: {} of {}", facts.shares_have, facts.shares_need)
    } else {
        "accepted".to_owned()
    };
    locked.set_note(Level::Good, text);
}

fn apply_facts(model: &mut Model, facts: LockStatus) {
    let now_ms = model.now_ms;
    let Some(locked) = &mut model.lock else { return };
    let was_opened = locked.opened;
    locked.opened = !facts.locked;
    let opens = locked.opened && !was_opened;
    if locked.apply_facts(facts, now_ms) || opens {
        model.wants_frame(Dirty::Now);
    }
    if opens {
        model.effects.push(Effect::Reconnect);
    }
}

/// An attempt was refused. Shows the reason, and when the next attempt is allowed.
fn failed(model: &mut Model, error: &CallError) {
    let Some(locked) = &mut model.lock else { return };
    if error.kind() == CallKind::Precondition {
        // The manager was unlocked by another client meanwhile.
        locked.set_note(Level::Good, error_text(error));
        locked.opened = true;
        return model.effects.push(Effect::Reconnect);
    }
    locked.set_note(Level::Bad, error_text(error));
    request_facts(model);
}

/// Returns the manager's own message, without the general advice about accounts and connections, which does not apply
/// here.
fn error_text(error: &CallError) -> String {
    match error.kind() {
        CallKind::PermissionDenied | CallKind::Unavailable | CallKind::Invalid | CallKind::Precondition => {
            error.to_string()
        }
        _ => feed::error_with_hint(error),
    }
}
